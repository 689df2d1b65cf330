//! Explains why a parser rejected a file.
//!
//! What must hold: no message quotes a value from the file, because any value could be a secret.

/// The longest field name that an error message quotes, in bytes.
const NAME_BYTES_MAX: usize = 32;
/// Prefixes of the serde messages that quote a value between the prefix and [`EXPECTED`].
const QUOTING_VALUES: [&str; 3] = ["invalid type: ", "invalid value: ", "unknown variant "];
const EXPECTED: &str = ", expected ";

/// Removes the quoted value from a serde error message. The name of an unknown field is kept if it looks like
/// the name of a setting.
pub fn without_values(message: &str) -> String {
    let (found, expected) = message.split_at(message.rfind(EXPECTED).unwrap_or(message.len()));
    let is_hidden = match found.strip_prefix("unknown field `") {
        Some(name) => !looks_like_name(name.trim_end_matches('`')),
        None => QUOTING_VALUES.iter().any(|start| found.starts_with(start)),
    };
    if !is_hidden {
        return message.to_owned();
    }
    let kind = found.split(['`', '"']).next().unwrap_or_default().trim_end();
    let is_rust_type = expected.trim_start_matches(EXPECTED).starts_with("struct ");
    format!("{kind}{}", if is_rust_type { ", expected named fields" } else { expected })
}

fn looks_like_name(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_')
}

/// If `text` starts with a character that was probably pasted from a web page or word processor, returns a
/// description of the character and how to fix it.
pub fn pasted(text: &str) -> Option<&'static str> {
    match text.chars().next()? {
        '\u{a0}' | '\u{202f}' | '\u{200b}' => Some("a no-break or invisible space; type an ordinary one"),
        '\u{2018}'..='\u{201f}' => Some("a typographic quote; type \""),
        '`' if text.starts_with("```") => Some("the ``` of Markdown; remove the line"),
        _ => None,
    }
}
