//! Reads text files as editors save them: in UTF-8, or in UTF-16 with a byte order mark, and with the line
//! endings of any system.
//!
//! What must hold:
//! - Every text file that a user supplies must be read with [`decode`], or with [`Layout`] if it is a list of
//!   object keys.
//! - An error names the cause, but never quotes the file, which may contain a secret.

pub mod cause;
pub mod json;
pub mod placeholder;
pub mod variables;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::borrow::Cow;
use std::io;
use std::path::Path;
use zeroize::{Zeroize, Zeroizing};

/// Number of bytes at the start of a file that determine its [`Layout`].
pub const HEAD_BYTES: usize = 8 << 10;
/// The byte order mark.
pub const MARK: char = '\u{feff}';

/// Why a file cannot be read as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    #[error("it is rich text (RTF); save it as plain text in UTF-8")]
    RichText,
    /// The line with this number has an invalid byte sequence.
    #[error(
        "line {0} is neither UTF-8 nor UTF-16: the file is not plain text, or is in a code page of Windows; save it as UTF-8"
    )]
    Encoding(usize),
    /// The line with this number contains a zero byte.
    #[error(
        "line {0} has a zero byte: the file is not plain text, or has UTF-16 without a byte order mark; save it as UTF-8"
    )]
    Zero(usize),
}

impl From<TextError> for io::Error {
    fn from(error: TextError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Reads a text file and normalizes it with [`decode`].
pub fn read(path: &Path) -> io::Result<String> {
    Ok(decode(&std::fs::read(path)?)?)
}

/// Decodes a text file, removes byte order marks, and converts every line ending to `\n`. Leaves no other
/// copy of the text in memory.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let (mut text, error) = decode_lossy(bytes);
    error.map_or_else(|| Ok(std::mem::take(&mut *text)), Err)
}

/// Like [`decode`], for a file whose comments may be in any encoding. Returns the text, with U+FFFD for each
/// invalid byte sequence, and the error that [`decode`] would return.
pub fn decode_lossy(bytes: &[u8]) -> (Zeroizing<String>, Option<TextError>) {
    let (decoded, _, is_malformed) = UTF_8.decode(bytes);
    // The string never reallocates, and so leaves no copy behind.
    let mut text = Zeroizing::new(String::with_capacity(decoded.len()));
    for (index, line) in decoded.split("\r\n").flat_map(|part| part.split(['\r', '\n'])).enumerate() {
        text.push_str(if index == 0 { "" } else { "\n" });
        // Concatenated files, such as certificate chains, can have a byte order mark at the start of any line.
        text.push_str(line.trim_start_matches(MARK));
    }
    if let Cow::Owned(mut copy) = decoded {
        copy.zeroize();
    }
    let malformed = || first_line_with(&text, char::REPLACEMENT_CHARACTER).map(TextError::Encoding);
    let error = check_plain(&text).err().or_else(|| is_malformed.then(malformed)?);
    (text, error)
}

/// Fails if `text` is not plain text, even though its encoding may be valid.
fn check_plain(text: &str) -> Result<(), TextError> {
    if text.starts_with("{\\rtf") {
        return Err(TextError::RichText);
    }
    first_line_with(text, '\0').map_or(Ok(()), |line| Err(TextError::Zero(line)))
}

fn first_line_with(text: &str, character: char) -> Option<usize> {
    text.lines().position(|line| line.contains(character)).map(|index| index + 1)
}

/// The encoding and line ending of a file that lists one name per line. With the layout, the file can be read
/// in parts.
///
/// A name may contain a carriage return, and splitting the name there could produce two other valid names. A
/// carriage return therefore ends a line only before a line feed, or in a file without line feeds.
#[derive(Clone, Debug)]
pub struct Layout {
    encoding: &'static Encoding,
    line_end: Vec<u8>,
}

/// A line of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The text of the line, without its line ending. Invalid byte sequences are replaced by U+FFFD.
    pub text: String,
    /// Whether the line decoded without any invalid byte sequence.
    pub is_valid: bool,
    /// Length of the line in the file, in bytes, including its line ending.
    pub bytes: usize,
    pub has_end: bool,
}

impl Layout {
    /// Returns the layout of a file that begins with `head`.
    pub fn of(head: &[u8]) -> Result<Layout, TextError> {
        let (text, encoding, _) = UTF_8.decode(&head[..head.len().min(HEAD_BYTES)]);
        check_plain(&text)?;
        let end = if text.contains('\r') && !text.contains('\n') { b'\r' } else { b'\n' };
        let line_end = match encoding {
            _ if encoding == UTF_16LE => vec![end, 0],
            _ if encoding == UTF_16BE => vec![0, end],
            _ => vec![end],
        };
        Ok(Layout { encoding, line_end })
    }

    /// Splits `part`, a section of the file that starts at the beginning of a line, into lines. `is_first` is
    /// true if `part` is the start of the file.
    pub fn lines(&self, mut part: &[u8], mut is_first: bool) -> impl Iterator<Item = Line> {
        std::iter::from_fn(move || {
            if part.is_empty() {
                return None;
            }
            let unit = self.line_end.len();
            let end = part.chunks(unit).position(|bytes| bytes == self.line_end).map(|at| at * unit);
            let bytes = end.map_or(part.len(), |end| end + unit);
            let (text, is_malformed) =
                self.encoding.decode_without_bom_handling(&part[..end.unwrap_or(bytes)]);
            let text = text.strip_suffix('\r').unwrap_or(&text);
            let text = if is_first { text.trim_start_matches(MARK) } else { text };
            (part, is_first) = (&part[bytes..], false);
            Some(Line { text: text.to_owned(), is_valid: !is_malformed, bytes, has_end: end.is_some() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// U+010A and U+0A0D have the bytes of line ends in UTF-16.
    const CLEAN: &str = "one\n\ngrün \u{10a}\u{a0d} 🐈\n";

    /// The text in each encoding, with each line end.
    fn saved() -> Vec<Vec<u8>> {
        let mut files = Vec::new();
        for end in ["\n", "\r\n", "\r"] {
            let text = CLEAN.replace('\n', end);
            let marked = format!("{MARK}{text}");
            files.push(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
            files.push(marked.encode_utf16().flat_map(u16::to_be_bytes).collect());
            files.extend([marked.into_bytes(), text.into_bytes()]);
        }
        files
    }

    fn lines(file: &[u8]) -> Vec<String> {
        Layout::of(file).unwrap().lines(file, true).map(|line| line.text).collect()
    }

    #[test]
    fn every_way_to_save_a_text_gives_the_same() {
        for file in saved() {
            assert_eq!(decode(&file).as_deref(), Ok(CLEAN), "{file:?}");
            assert_eq!(lines(&file), CLEAN.lines().collect::<Vec<_>>(), "{file:?}");
        }
        assert_eq!(decode("\u{feff}a\r\n\u{feff}b\rc".as_bytes()).as_deref(), Ok("a\nb\nc"));
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn a_name_is_not_cut_into_other_names() {
        assert_eq!(lines("a\rb\r\n\u{feff}c\n".as_bytes()), ["a\rb", "\u{feff}c"]);
    }

    #[test]
    fn what_is_no_text_is_refused_with_its_cause() {
        for (file, error) in [
            (&b"a\r\ngr\xfcn"[..], TextError::Encoding(2)),
            (b"\xff\xfea\0\n\0b", TextError::Encoding(2)),
            (b"\xff\xfe\x00\xd8a\0", TextError::Encoding(1)),
            (b"one\nt\0w\0o\0", TextError::Zero(2)),
        ] {
            assert_eq!(decode(file), Err(error), "{file:?}");
        }
        for (file, error) in [
            (&b"o\0n\0e\0"[..], TextError::Zero(1)),
            (b"\xff\xfe\0\0a\0\0\0", TextError::Zero(1)),
            (b"\x1f\x8b\x08\0\na\n", TextError::Zero(1)),
            (b"PK\x03\x04\n\0", TextError::Zero(2)),
            (b"{\\rtf1\na\n", TextError::RichText),
        ] {
            assert_eq!(decode(file), Err(error), "{file:?}");
            assert_eq!(Layout::of(file).unwrap_err(), error, "{file:?}");
        }
    }
}
