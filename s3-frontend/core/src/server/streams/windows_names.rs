//! File names that Windows accepts. What Windows forbids in a name is percent-encoded.
//!
//! What must hold: two names that have to be encoded never get the same result.

use std::borrow::Cow;
use std::fmt::Write;

const FORBIDDEN: [char; 7] = ['<', '>', ':', '"', '|', '?', '*'];

/// Returns a segment of a path in a form that Windows accepts. The result is borrowed if the segment needs no
/// change.
pub(super) fn encoded(segment: &str) -> Cow<'_, str> {
    let stem = segment.split('.').next().unwrap_or_default();
    let device_end = is_device(stem).then_some(stem.len());
    let is_forbidden = |(at, letter): (usize, char)| {
        // Windows drops dots and spaces at the end of a name.
        let is_dropped = at + 1 == segment.len() && matches!(letter, '.' | ' ');
        FORBIDDEN.contains(&letter) || is_dropped || device_end == Some(at + 1)
    };
    if !segment.char_indices().any(is_forbidden) {
        return segment.into();
    }
    let mut name = String::new();
    for (at, letter) in segment.char_indices() {
        if letter == '%' || is_forbidden((at, letter)) {
            let _ = write!(name, "%{:02X}", u32::from(letter));
        } else {
            name.push(letter);
        }
    }
    name.into()
}

/// Whether Windows takes a name with this part before its first dot for a device.
fn is_device(stem: &str) -> bool {
    let is_any =
        |text: &[u8], names: &[&str]| names.iter().any(|name| name.as_bytes().eq_ignore_ascii_case(text));
    match stem.as_bytes() {
        [port @ .., b'1'..=b'9'] => is_any(port, &["COM", "LPT"]),
        name => is_any(name, &["CON", "PRN", "AUX", "NUL"]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_windows_forbids_is_encoded() {
        for (segment, expected) in [
            ("12:30.log", "12%3A30.log"),
            ("<ä>\"|?*", "%3Cä%3E%22%7C%3F%2A"),
            ("5%: a", "5%25%3A a"),
            ("etc.", "etc%2E"),
            ("a ", "a%20"),
            ("nul", "nu%6C"),
            ("COM1.tar.gz", "COM%31.tar.gz"),
        ] {
            assert_eq!(encoded(segment), expected);
        }
        for segment in ["", "100%.txt", "a%3Ab", "null", "com10", ".aux", "a b.c"] {
            assert!(matches!(encoded(segment), Cow::Borrowed(_)), "{segment}");
        }
    }
}
