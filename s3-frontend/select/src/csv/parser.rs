//! Splits a CSV record into its fields. The record may arrive in pieces.

use crate::csv_signs::{Signs, leading};
use crate::error::{Code, Error, Result};

/// The maximum number of bytes after a `BareQuote` that can be parsed a second time, if that quote turns out
/// to close the field.
const REREAD_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    FieldStart,
    Unquoted,
    Quoted,
    AfterEscape,
    /// The parser has just read a quote in a quoted field. The quote closes the field unless a second quote
    /// follows.
    AfterQuote,
}

/// How the parser treats fields that do not conform to RFC 4180.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Any text after the closing quote is part of the field.
    Plain,
    /// Only a quote that precedes a delimiter closes the field, as at MinIO. If the line has no such quote,
    /// the rest of the line is parsed in the `Plain` style.
    LazyQuotes,
    /// Spaces around a field are trimmed.
    Padded,
}

/// The first quote inside a quoted field that is neither escaped nor followed by a delimiter.
struct BareQuote {
    /// The offset of the quote in [`Parser::bytes`].
    at: usize,
    /// The raw input that follows the quote.
    following: Vec<u8>,
}

pub(super) struct Parser {
    pub(super) signs: Signs,
    pub(super) style: Style,
    /// For each byte value, whether a delimiter, a quote, an escape character, a comment marker or a line
    /// break begins with that byte.
    begins_sign: [bool; 256],
    state: State,
    /// The current field's first `BareQuote`, if any. A field that contains such a quote cannot continue on
    /// the next line.
    bare_quote: Option<BareQuote>,
    /// The length of the prefix of `bytes` that belongs to earlier fields or was quoted, and so is never
    /// trimmed.
    kept: usize,
    /// Whether the record has a quoted field.
    has_quotes: bool,
    /// The concatenated fields without their quotes. `ends` contains the end offset of each field.
    pub(super) bytes: Vec<u8>,
    pub(super) ends: Vec<usize>,
}

fn unclosed() -> Error {
    Code::CSVParsingError.because("A quote is not closed.")
}

impl Parser {
    pub(super) fn new(signs: Signs, style: Style) -> Parser {
        let mut begins_sign = [false; 256];
        for first in signs.all().iter().filter_map(|sign| sign.bytes().next()).chain(*b"\r\n") {
            begins_sign[usize::from(first)] = true;
        }
        Parser {
            signs,
            style,
            begins_sign,
            state: State::FieldStart,
            bare_quote: None,
            kept: 0,
            has_quotes: false,
            bytes: Vec::new(),
            ends: Vec::new(),
        }
    }

    pub(super) fn begin_record(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.kept = 0;
        self.has_quotes = false;
    }

    /// Whether the record that has been read is a line of only spaces and tabs, without delimiters and quotes.
    pub(super) fn is_blank(&self) -> bool {
        self.ends.len() == 1 && !self.has_quotes && self.bytes.iter().all(|byte| matches!(byte, b' ' | b'\t'))
    }

    /// Parses the text and markers that begin within the first `decidable` bytes of `input`, stopping at the
    /// end of the record. Returns the number of bytes consumed, and whether the record has ended.
    pub(super) fn read(&mut self, input: &[u8], decidable: usize) -> Result<(usize, bool)> {
        let mut at = 0;
        while at < decidable {
            let start = at;
            let rest = &input[at..];
            if let State::Quoted | State::AfterEscape = self.state {
                at += self.read_quoted(rest, decidable - at)?;
            } else if let Some(length) = self.signs.record_end(rest) {
                self.end_field();
                return Ok((at + length, true));
            } else if let Some(length) = leading(&self.signs.field_delimiter, rest) {
                self.end_field();
                at += length;
            } else {
                at += self.read_unquoted(rest, decidable - at);
            }
            if let Some(bare) = &mut self.bare_quote
                && bare.following.len() <= REREAD_BYTES_MAX
            {
                bare.following.extend_from_slice(&input[start..at]);
            }
        }
        Ok((at, false))
    }

    /// Completes the last record of a file that does not end with a record delimiter.
    pub(super) fn finish(&mut self) -> Result<()> {
        if self.state == State::Quoted {
            self.close_at_bare_quote()?;
        }
        if let State::Quoted | State::AfterEscape = self.state {
            return Err(unclosed());
        }
        self.end_field();
        Ok(())
    }

    /// Handles a line that ends inside a quoted field, by treating the field's `BareQuote` as the closing
    /// quote and parsing the text after that quote again. Fails if the field has no `BareQuote`, or if the
    /// text after it has an odd number of quotes or exceeds `REREAD_BYTES_MAX`.
    #[cold]
    fn close_at_bare_quote(&mut self) -> Result<()> {
        let BareQuote { at, following } = self.bare_quote.take().ok_or_else(unclosed)?;
        let quotes = memchr::memmem::find_iter(&following, self.signs.quote.as_bytes()).count();
        if following.len() > REREAD_BYTES_MAX || !quotes.is_multiple_of(2) {
            return Err(unclosed());
        }
        self.bytes.truncate(at);
        self.state = State::Unquoted;
        self.style = Style::Plain;
        let (_, has_ended) = self.read(&following, following.len())?;
        self.style = Style::LazyQuotes;
        if has_ended { Err(unclosed()) } else { Ok(()) }
    }

    #[inline]
    fn read_quoted(&mut self, rest: &[u8], decidable: usize) -> Result<usize> {
        if self.state == State::AfterEscape {
            self.state = State::Quoted;
        } else if let Some(length) = leading(&self.signs.quote, rest) {
            self.state = State::AfterQuote;
            self.kept = self.bytes.len();
            return Ok(length);
        } else if let Some(length) = leading(&self.signs.escape, rest) {
            self.state = State::AfterEscape;
            return Ok(length);
        } else if self.bare_quote.is_some() && self.signs.record_end(rest).is_some() {
            return self.close_at_bare_quote().map(|()| 0);
        }
        Ok(self.copy(&rest[..decidable]))
    }

    #[inline]
    fn read_unquoted(&mut self, rest: &[u8], decidable: usize) -> usize {
        match (self.state, leading(&self.signs.quote, rest)) {
            (State::FieldStart, Some(length)) => {
                self.has_quotes = true;
                self.state = State::Quoted;
                length
            }
            (State::FieldStart, None) if self.style == Style::Padded && matches!(rest[0], b' ' | b'\t') => 1,
            (State::AfterQuote, second) if second.is_some() || self.style == Style::LazyQuotes => {
                if second.is_none() {
                    self.bare_quote.get_or_insert(BareQuote { at: self.bytes.len(), following: Vec::new() });
                }
                self.bytes.extend_from_slice(self.signs.quote.as_bytes());
                self.state = State::Quoted;
                second.unwrap_or(0)
            }
            _ => {
                self.state = State::Unquoted;
                self.copy(&rest[..decidable])
            }
        }
    }

    /// Appends the first byte of `text` to the field, and all following bytes up to the next one that may
    /// begin a marker. Returns the number of bytes appended.
    #[inline]
    fn copy(&mut self, text: &[u8]) -> usize {
        let next_sign = text[1..].iter().position(|byte| self.begins_sign[usize::from(*byte)]);
        let count = next_sign.map_or(text.len(), |at| at + 1);
        self.bytes.extend_from_slice(&text[..count]);
        count
    }

    #[inline]
    fn end_field(&mut self) {
        if self.style == Style::Padded {
            self.bytes.truncate(self.kept + self.bytes[self.kept..].trim_ascii_end().len());
        }
        self.kept = self.bytes.len();
        self.ends.push(self.kept);
        self.state = State::FieldStart;
        self.bare_quote = None;
    }
}
