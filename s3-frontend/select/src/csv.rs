//! Reads the records of CSV. Empty lines and comments are none, and the fields that a short record lacks are missing.

use crate::error::{Code, Error, Result};
use crate::evaluate::Record;
use crate::limits::{COLUMNS_MAX, RECORD_BYTES_MAX};
use crate::names::NameIndex;
use crate::query::{Name, Query};
use crate::request::{CsvInput, Header};
use crate::run::{Next, Run, WORK_OF_LINE};
use crate::text::Text;
use crate::value::Value;
use csv_core::{ReadRecordResult, ReaderBuilder, Terminator};
use std::borrow::Cow;

const UNCLOSED: &str = "A quote is not closed.";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    BetweenRecords,
    /// In a comment, or in the record before the scan range.
    InSkippedLine,
    InRecord,
}

pub(crate) struct Reader {
    parser: csv_core::Reader,
    options: CsvInput,
    place: Place,
    expects_header: bool,
    /// From the header.
    names: Vec<String>,
    columns: Columns,
    /// The fields of the record without their quotes, and where each ends. `filled`: how much of both is in use.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    filled: (usize, usize),
    /// Where the needed fields of a record without quotes end.
    delimiters: Vec<usize>,
    /// Of the last record that was begun.
    number: u64,
}

/// The position of a name that no column has.
fn position_of(name: &Name, names: Option<&[String]>) -> Result<usize> {
    match (name.position(), names) {
        (Some(0), _) => Err(Code::InvalidColumnIndex.because("The first column is _1.")),
        (Some(position), _) => Ok(position - 1),
        (None, None) => Err(Code::MissingHeaders.because(format!(
            "The column {} needs the FileHeaderInfo USE. Otherwise columns are _1, _2 and so on.",
            name.text
        ))),
        (None, Some(names)) => {
            let hint = if names.len() == 1 { " Is the FieldDelimiter right?" } else { "" };
            Err(Code::MissingHeaders.because(format!(
                "The header has no column {}.{hint} It has: {}",
                name.text,
                names.join(", ")
            )))
        }
    }
}

#[derive(Default)]
struct Columns {
    /// Of each of [`Query::columns`].
    positions: Vec<usize>,
    /// The query looks at no field after so many.
    fields_needed: usize,
}

impl Columns {
    fn of(query: &Query, names: Option<&[String]>) -> Result<Columns> {
        let found = NameIndex::of(&query.columns)
            .find(&query.columns, names.into_iter().flatten().map(String::as_str))?;
        let positions = std::iter::zip(&query.columns, found)
            .map(|(name, found)| found.map_or_else(|| position_of(name, names), Ok))
            .collect::<Result<Vec<_>>>()?;
        let named = positions.iter().max().map_or(0, |last| last + 1);
        Ok(Columns { positions, fields_needed: if query.needs_all { usize::MAX } else { named } })
    }
}

impl Reader {
    pub(crate) fn new(options: &CsvInput, query: &Query) -> Result<Reader> {
        let parser = ReaderBuilder::new()
            .delimiter(options.field_delimiter)
            .terminator(options.record_delimiter.map_or(Terminator::CRLF, Terminator::Any))
            .quoting(options.quote.is_some())
            .quote(options.quote.unwrap_or(b'"'))
            .escape(options.escape)
            .build();
        Ok(Reader {
            parser,
            options: options.clone(),
            place: Place::BetweenRecords,
            expects_header: options.header != Header::None,
            names: Vec::new(),
            columns: if options.header == Header::Use {
                Columns::default()
            } else {
                Columns::of(query, None)?
            },
            bytes: vec![0; 4 << 10],
            ends: vec![0; 64],
            filled: (0, 0),
            delimiters: Vec::new(),
            number: 0,
        })
    }

    fn ends_record(&self, byte: u8) -> bool {
        self.options.record_delimiter.map_or(byte == b'\n' || byte == b'\r', |end| byte == end)
    }

    pub(crate) fn step(&mut self, text: &mut Text, run: &mut Run) -> Result<Next> {
        loop {
            if let Some(next) = run.pause() {
                return Ok(next);
            }
            if self.place == Place::BetweenRecords && !self.expects_header {
                if text.go_to_range() {
                    self.place = Place::InSkippedLine;
                } else if text.is_past_range() {
                    return Ok(Next::Done);
                }
            }
            let unread = text.unread();
            match (self.place, unread.first()) {
                (_, None) if !text.is_at_end() => {
                    if let Some(next) = text.read_more(run)? {
                        return Ok(next);
                    }
                }
                (Place::InRecord, None) => {
                    // The last line has no end.
                    let end = [self.options.record_delimiter.unwrap_or(b'\n')];
                    while self.place == Place::InRecord {
                        if self.parse(&end, run)? > 0 && self.place == Place::InRecord {
                            return Err(Code::CSVParsingError.because(UNCLOSED).in_record(self.number));
                        }
                    }
                }
                (_, None) => return Ok(Next::Done),
                (Place::InRecord, _) => {
                    let count = self.parse(unread, run)?;
                    text.consume(count);
                }
                (Place::InSkippedLine, _) => match unread.iter().position(|byte| self.ends_record(*byte)) {
                    Some(end) => {
                        run.spend(WORK_OF_LINE);
                        text.consume(end + 1);
                        self.place = Place::BetweenRecords;
                    }
                    None => text.consume(unread.len()),
                },
                (Place::BetweenRecords, Some(first)) if self.ends_record(*first) => {
                    run.spend(WORK_OF_LINE);
                    text.consume(1);
                }
                (Place::BetweenRecords, Some(first)) if Some(*first) == self.options.comment => {
                    self.place = Place::InSkippedLine
                }
                (Place::BetweenRecords, _) => {
                    self.number += 1;
                    match self.add_plain(unread, run).map_err(|error| error.in_record(self.number))? {
                        Some(count) => text.consume(count),
                        None => self.place = Place::InRecord,
                    }
                }
            }
        }
    }

    /// Adds the record at the start of `input` if it is all there and has no quote, which is faster than the parser. Returns its length.
    fn add_plain(&mut self, input: &[u8], run: &mut Run) -> Result<Option<usize>> {
        let (one, other) = self.options.record_delimiter.map_or((b'\n', b'\r'), |end| (end, end));
        let found = memchr::memchr3(one, other, self.options.quote.unwrap_or(one), input);
        // So short a record is within all limits.
        let Some(end) =
            found.filter(|end| *end < COLUMNS_MAX && self.ends_record(input[*end]) && !self.expects_header)
        else {
            return Ok(None);
        };
        self.delimiters.clear();
        let delimiters = memchr::memchr_iter(self.options.field_delimiter, &input[..end]);
        self.delimiters.extend(delimiters.take(self.columns.fields_needed));
        self.delimiters.push(end);
        let text = str::from_utf8(&input[..end]).map_err(|_| Error::not_utf8())?;
        run.add(&Row { text, ends: &self.delimiters, gap: 1, names: &self.names, columns: &self.columns })?;
        Ok(Some(end + 1))
    }

    /// Parses up to the end of the record, and returns how much that was.
    fn parse(&mut self, input: &[u8], run: &mut Run) -> Result<usize> {
        let (result, read, bytes, ends) =
            self.parser.read_record(input, &mut self.bytes[self.filled.0..], &mut self.ends[self.filled.1..]);
        self.filled = (self.filled.0 + bytes, self.filled.1 + ends);
        let number = self.number;
        match result {
            _ if self.filled.0 > RECORD_BYTES_MAX => {
                return Err(Error::record_too_long(
                    " A quote may not be closed, or the RecordDelimiter may be wrong.",
                )
                .in_record(number));
            }
            _ if self.filled.1 > COLUMNS_MAX => {
                return Err(Code::OverMaxColumn
                    .because(format!("It has more than {COLUMNS_MAX} fields."))
                    .in_record(number));
            }
            ReadRecordResult::OutputFull => {
                self.bytes.resize((2 * self.bytes.len()).min(RECORD_BYTES_MAX + 1), 0)
            }
            ReadRecordResult::OutputEndsFull => self.ends.resize(2 * self.ends.len(), 0),
            ReadRecordResult::InputEmpty | ReadRecordResult::End => {}
            ReadRecordResult::Record => self.add(run).map_err(|error| error.in_record(number))?,
        }
        Ok(read)
    }

    fn add(&mut self, run: &mut Run) -> Result<()> {
        let (bytes, ends) = std::mem::take(&mut self.filled);
        self.place = Place::BetweenRecords;
        let is_header = std::mem::take(&mut self.expects_header);
        if is_header && self.options.header == Header::Ignore {
            return Ok(());
        }
        let text = str::from_utf8(&self.bytes[..bytes]).map_err(|_| Error::not_utf8())?;
        let row = Row { text, ends: &self.ends[..ends], gap: 0, names: &self.names, columns: &self.columns };
        if !is_header {
            return run.add(&row);
        }
        self.names =
            (0..ends).map(|at| Ok(row.field(at)?.into_text().into_owned())).collect::<Result<_>>()?;
        self.columns = Columns::of(&run.query, Some(&self.names))?;
        Ok(())
    }
}

struct Row<'a> {
    text: &'a str,
    ends: &'a [usize],
    /// The bytes between two fields.
    gap: usize,
    names: &'a [String],
    columns: &'a Columns,
}

impl Row<'_> {
    fn field(&self, at: usize) -> Result<Value<'_>> {
        let Some(end) = self.ends.get(at) else { return Ok(Value::Missing) };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before] + self.gap);
        self.text.get(start..*end).map(|text| Value::Text(Cow::Borrowed(text))).ok_or_else(Error::not_utf8)
    }
}

impl Record for Row<'_> {
    fn column(&self, at: usize) -> Result<Value<'_>> {
        self.field(self.columns.positions[at])
    }

    fn whole(&self) -> Result<Value<'_>> {
        let name = |at: usize| {
            self.names
                .get(at)
                .map_or_else(|| Cow::Owned(format!("_{}", at + 1)), |name| Cow::Borrowed(name.as_str()))
        };
        (0..self.ends.len())
            .map(|at| Ok((name(at), self.field(at)?)))
            .collect::<Result<_>>()
            .map(Value::Object)
    }
}
