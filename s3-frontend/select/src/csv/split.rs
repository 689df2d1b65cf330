//! A fast path that finds the fields of an ordinary CSV record without copying them. Records that are
//! incomplete, very long or unusually quoted are left to the slower `Parser`.

use crate::csv_signs::Signs;
use crate::limits::COLUMNS_MAX;
use std::borrow::Cow;

/// Splits the records of CSV files whose delimiters and quote are one byte each.
#[derive(Clone, Copy)]
pub(super) struct Splitter {
    field_delimiter: u8,
    record_ends: [u8; 2],
    pub(super) quote: Option<u8>,
    escape: Option<u8>,
}

impl Splitter {
    pub(super) fn new(signs: &Signs) -> Option<Splitter> {
        let record_ends = match (signs.record_delimiter.as_bytes(), signs.has_lines) {
            ([], _) => *b"\n\r",
            ([end], false) => [*end; 2],
            _ => return None,
        };
        let &[field_delimiter] = signs.field_delimiter.as_bytes() else { return None };
        let [quote, escape] = [&signs.quote, &signs.escape].map(|sign| sign.bytes().next());
        signs.quote.is_ascii().then_some(Splitter { field_delimiter, record_ends, quote, escape })
    }

    /// Returns the length of the record at the start of `input`, or `None` if the record is incomplete or
    /// needs the parser. Stores the end offsets of at least the first `needed` fields in `ends`.
    #[inline]
    pub(super) fn split(self, input: &[u8], needed: usize, ends: &mut Vec<usize>) -> Option<usize> {
        // A record of at most `COLUMNS_MAX` bytes cannot exceed any limit, so the limits need no further
        // check.
        let input = &input[..input.len().min(COLUMNS_MAX)];
        let [one, other] = self.record_ends;
        let end = memchr::memchr3(one, other, self.quote.unwrap_or(one), input)?;
        ends.clear();
        if Some(input[end]) == self.quote {
            return self.split_quoted(input, input[end], ends);
        }
        ends.extend(memchr::memchr_iter(self.field_delimiter, &input[..end]).take(needed));
        ends.push(end);
        Some(end)
    }

    /// Whether `line` has only spaces and tabs, none of which is the field delimiter or the quote.
    #[inline]
    pub(super) fn is_blank(self, line: &[u8]) -> bool {
        let is_sign = |byte: u8| byte == self.field_delimiter || Some(byte) == self.quote;
        line.iter().all(|byte| matches!(byte, b' ' | b'\t') && !is_sign(*byte))
    }

    /// Splits a record that contains quotes. Returns `None` at an escape character or at text after a closing
    /// quote, which need the parser.
    fn split_quoted(self, input: &[u8], quote: u8, ends: &mut Vec<usize>) -> Option<usize> {
        let [one, other] = self.record_ends;
        let escape = self.escape.unwrap_or(quote);
        let mut at = 0;
        loop {
            let is_quoted = *input.get(at)? == quote;
            // A doubled quote inside a field is handled as the end of one quoted piece and the start of the
            // next.
            while *input.get(at)? == quote {
                at += 1;
                while *input.get(at)? != quote {
                    if input[at] == escape {
                        return None;
                    }
                    at += 1;
                }
                at += 1;
            }
            while *input.get(at)? != self.field_delimiter && input[at] != one && input[at] != other {
                if is_quoted {
                    return None;
                }
                at += 1;
            }
            ends.push(at);
            if input[at] != self.field_delimiter {
                return Some(at);
            }
            at += 1;
        }
    }
}

/// Strips the surrounding quotes from a quoted field, and replaces each doubled quote with a single one.
pub(super) fn unquoted(field: &str) -> Cow<'_, str> {
    let (quote, text) = field[..field.len() - 1].split_at(1);
    if text.contains(quote) { text.replace(&quote.repeat(2), quote).into() } else { text.into() }
}
