//! Escapes text from users and other servers, so that it cannot control an operator's terminal.
//!
//! What must hold:
//! - All text that the programs print passes through [`Escaped`], or [`line`] or [`document`]. Binary output
//!   is not escaped, and must not go to a terminal.
//! - One `writeln!` produces one line. A line feed inside it is shown as `\n`, so that no name can forge a
//!   line of our output.
//! - Escaping does not change the value of a JSON document.

use crate::random;
use buckets_s3_services::terminal_text;
pub use buckets_s3_services::terminal_text::shell_word;
use std::fmt::{self, Display};
use std::io::{self, Write};
use std::path::Path;
use std::sync::LazyLock;

/// A random marker that represents ESC in this process's own colour codes. Other parties cannot guess the
/// marker, so their text cannot contain colours.
static OWN_ESC: LazyLock<String> = LazyLock::new(|| format!("\x1b{}", hex::encode(random::bytes::<8>())));

/// Marks `text` so that [`line`] shows it with the SGR attribute `code`, for example 31 for red.
pub fn coloured(code: u8, text: &str) -> String {
    let esc = &*OWN_ESC;
    format!("{esc}[{code}m{text}{esc}[m")
}

/// Escapes `text` for display on one line: control characters become `\n`, `\u{1b}` and so on.
pub fn line(text: &str) -> String {
    text.split(OWN_ESC.as_str()).map(terminal_text::line).collect::<Vec<_>>().join("\x1b")
}

/// Escapes JSON or a script for display. Line feeds and tabs are kept, and other control characters are
/// escaped as in JSON.
pub fn document(text: &str) -> String {
    terminal_text::document(text)
}

/// Quotes a path as one shell word, for a command that a message suggests.
pub fn shell_path(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}

/// A writer that escapes output for people. Text from `write!` and `writeln!` is escaped as a [`line`], and
/// raw bytes as a [`document`].
pub struct Escaped<W>(pub W);

impl<W: Write> Write for Escaped<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(document(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) -> io::Result<()> {
        let text = text.to_string();
        let shown = text.strip_suffix('\n').map_or_else(|| line(&text), |text| line(text) + "\n");
        self.0.write_all(shown.as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Writes a line to standard error, with passwords in URLs hidden. Write errors are ignored, because nobody
/// reads a closed stream.
pub fn tell(text: impl Display) {
    let _ = writeln!(Escaped(io::stderr()), "{}", without_passwords(&text.to_string()));
}

/// Hides the password in each URL, because an error may quote a setting that should not have contained one.
/// Placeholder passwords in examples, such as `PASSWORD`, are kept.
fn without_passwords(text: &str) -> String {
    let hidden = |word: &str| {
        let (scheme, rest) = word.split_once("://")?;
        let (keys, host) = rest.rsplit_once('@')?;
        let (user, password) = keys.split_once(':')?;
        let is_port = password.split_once('/').is_some_and(|(port, _)| port.parse::<u16>().is_ok());
        let is_harmless =
            is_port || user.contains(['/', '[']) || matches!(password, "PASSWORD" | "SECRET_KEY");
        (!is_harmless).then(|| format!("{scheme}://{user}:***@{host}"))
    };
    text.split_inclusive(' ').map(|word| hidden(word).unwrap_or_else(|| word.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::written;

    const HOSTILE: &str = "a\x1b[31m\r\n\t\x07\x7f\u{9b}2J\u{85}\u{202e}\u{2066}\u{2028}z\n";

    #[test]
    fn a_name_neither_controls_the_terminal_nor_adds_a_line() {
        let shown = r"a\u{1b}[31m\r\n\t\u{7}\u{7f}\u{9b}2J\u{85}\u{202e}\u{2066}\u{2028}z\n";
        assert_eq!(written(|out| writeln!(out, "rule {HOSTILE}")), format!("rule {shown}\n"));
        let ordinary = "Anna's \"grün\" e\u{301} 写真 👩\u{200d}💻 C:\\new";
        assert_eq!(line(ordinary), ordinary);
    }

    #[test]
    fn only_our_own_colours_are_shown() {
        assert_eq!(line(&coloured(32, "safe\x1b[m")), "\x1b[32msafe\\u{1b}[m\x1b[m");
    }

    #[test]
    fn json_keeps_its_value() {
        let value = serde_json::json!({ HOSTILE: [HOSTILE] });
        let text = written(|out| Ok(serde_json::to_writer_pretty(out, &value)?));
        assert!(text.is_ascii() && !text.contains(['\x1b', '\x7f']), "{text:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), value);
    }
}
