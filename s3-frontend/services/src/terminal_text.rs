//! Escapes text from clients so that the text cannot control an operator's terminal. The server has to do
//! this too, because MinIO's client `mc` prints the texts in a response unchanged.

use serde_json::Value;

/// Whether a character controls a terminal, ends a line, changes the direction of the text, or is an invisible mark.
pub fn is_escaped(character: char) -> bool {
    let is_direction = matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control()
        || is_direction
        || matches!(character, '\u{2028}' | '\u{2029}' | '\u{200b}' | '\u{feff}')
}

/// Escapes `text` for display on one line, writing special characters as `\n`, `\u{1b}` and so on.
pub fn line(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_escaped(character) { shown.extend(character.escape_default()) } else { shown.push(character) }
    }
    shown
}

/// Escapes JSON or a script for display. Line feeds and tabs are kept, and other special characters are
/// escaped as in JSON.
pub fn document(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if is_escaped(character) && !matches!(character, '\n' | '\t') {
            shown += &format!("\\u{:04x}", u32::from(character));
        } else {
            shown.push(character)
        }
    }
    shown
}

/// Quotes `text`, if necessary, so that a shell reads it as one word.
pub fn shell_word(text: &str) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || "/:.,_-+@%=".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Returns a copy of the JSON value in which each string and each member name is escaped with [`line`].
pub(crate) fn shown(value: &Value) -> Value {
    match value {
        Value::String(text) => line(text).into(),
        Value::Array(items) => items.iter().map(shown).collect(),
        Value::Object(fields) => fields.iter().map(|(name, value)| (line(name), shown(value))).collect(),
        other => other.clone(),
    }
}
