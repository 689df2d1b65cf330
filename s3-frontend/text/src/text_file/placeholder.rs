//! Recognizes placeholders that a shell or a template should have replaced. If a placeholder is used as a
//! secret, the secret is easy to guess.
//!
//! What must hold: a generated password that merely contains `$`, `%` or braces is not treated as a
//! placeholder.

/// Whether the value contains `${NAME}`, or is one of `$SOME_NAME`, `%SOME_NAME%`, `$(command)` and `{{ expression }}`.
pub fn is_in(value: &str) -> bool {
    let between = |start: &str, end: &str| value.strip_prefix(start)?.strip_suffix(end);
    value.split("${").skip(1).any(is_expansion)
        || between("$", "").or(between("%", "%")).is_some_and(is_usual_name)
        || between("$(", ")").or(between("{{", "}}")).or(between("${{", "}}")).is_some()
}

/// Whether the text after `${` is a variable name, optionally with a default value, followed by the closing
/// brace.
fn is_expansion(text: &str) -> bool {
    let Some((inner, _)) = text.split_once('}') else { return false };
    inner.split([':', '-', '?', '.']).next().is_some_and(is_name)
}

/// Whether a shell accepts `text` as a variable name.
pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| !first.is_ascii_digit())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn is_usual_name(text: &str) -> bool {
    let has_one_case = text == text.to_ascii_uppercase() || text == text.to_ascii_lowercase();
    text.bytes().all(|byte| byte.is_ascii_uppercase()) && !text.is_empty()
        || is_name(text) && has_one_case && text.contains('_')
}
