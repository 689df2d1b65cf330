//! Reads CSV records. Empty lines, lines of only spaces and tabs, and comments are not records. If a record has
//! too few fields, the remaining fields have the value `MISSING`, or null in the MinIO dialect.

mod parser;
mod split;

use crate::csv_signs::leading;
use crate::error::{Code, Error, Result};
use crate::evaluate::Record;
use crate::limits::{COLUMNS_MAX, RECORD_BYTES_MAX};
use crate::names::NameIndex;
use crate::query::{Name, Query};
use crate::request::{CsvInput, Header};
use crate::run::{Next, Run, WORK_OF_LINE};
use crate::text::Text;
use crate::value::Value;
use parser::{Parser, Style};
use split::{Splitter, unquoted};
use std::borrow::Cow;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    BetweenRecords,
    /// The reader is skipping a comment line, or a record that begins before the scan range.
    InSkippedLine,
    InRecord,
}

pub(crate) struct Reader {
    parser: Parser,
    /// The fast path for splitting simple records. `None` if every record needs the full parser.
    splitter: Option<Splitter>,
    /// The number of bytes that must follow the first byte of a delimiter, quote, escape or comment marker
    /// before it can be identified.
    lookahead: usize,
    header: Header,
    /// The raw bytes of the header, collected while the header is being read.
    header_text: Vec<u8>,
    place: Place,
    /// Whether the reader can jump to the start of the scan range. Otherwise, the records before the range
    /// are parsed and dropped.
    is_seekable: bool,
    drops_record: bool,
    expects_header: bool,
    /// The column names from the header.
    names: Vec<String>,
    columns: Columns,
    /// The end offsets of the needed fields, in a record that the splitter handled without the parser.
    delimiters: Vec<usize>,
    /// The number of the most recently started record.
    number: u64,
}

/// Resolves a name that matches no header column as a positional name such as `_1`, and returns the field
/// index. Fails for any other name.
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
    /// The field index for each entry of [`Query::columns`].
    positions: Vec<usize>,
    /// The number of leading fields that the query needs from each record.
    fields_needed: usize,
    /// Whether the fields beyond the end of a short record are null, as at MinIO, rather than missing.
    fills_with_null: bool,
}

impl Columns {
    fn for_query(query: &Query, names: Option<&[String]>) -> Result<Columns> {
        let found = NameIndex::new(&query.columns)
            .find(&query.columns, names.into_iter().flatten().map(String::as_str))?;
        let positions = std::iter::zip(&query.columns, found)
            .map(|(name, found)| found.map_or_else(|| position_of(name, names), Ok))
            .collect::<Result<Vec<_>>>()?;
        let named = positions.iter().max().map_or(0, |last| last + 1);
        Ok(Columns {
            positions,
            fields_needed: if query.needs_all { usize::MAX } else { named },
            fills_with_null: query.is_minio(),
        })
    }
}

impl Reader {
    pub(crate) fn new(options: &CsvInput, query: &Query) -> Result<Reader> {
        let signs = &options.signs;
        Ok(Reader {
            parser: Parser::new(
                signs.clone(),
                if query.is_minio() { Style::LazyQuotes } else { Style::Plain },
            ),
            splitter: Splitter::new(signs),
            lookahead: signs.all().iter().fold(1, |longest, sign| sign.len().max(longest)) - 1,
            header: options.header,
            header_text: Vec::new(),
            place: Place::BetweenRecords,
            is_seekable: options.is_seekable,
            drops_record: false,
            expects_header: options.header != Header::None,
            names: Vec::new(),
            columns: if options.header == Header::Use {
                Columns::default()
            } else {
                Columns::for_query(query, None)?
            },
            delimiters: Vec::new(),
            number: 0,
        })
    }

    pub(crate) fn step(&mut self, text: &mut Text, run: &mut Run) -> Result<Next> {
        loop {
            if let Some(next) = run.pause() {
                return Ok(next);
            }
            if self.place == Place::BetweenRecords && !self.expects_header {
                self.drops_record = text.is_before_range();
                if self.is_seekable && text.go_to_range(self.parser.signs.record_delimiter.len().max(1)) {
                    self.place = Place::InSkippedLine;
                } else if text.is_past_range() {
                    return Ok(Next::Done);
                }
            }
            let unread = text.unread();
            let decidable = unread.len().saturating_sub(if text.is_at_end() { 0 } else { self.lookahead });
            match (self.place, decidable) {
                (_, 0) if !text.is_at_end() => {
                    if let Some(next) = text.read_more(run)? {
                        return Ok(next);
                    }
                }
                (Place::InRecord, 0) => {
                    self.parser
                        .finish()
                        .and_then(|()| self.add(run))
                        .map_err(|error| error.in_record(self.number))?;
                }
                (_, 0) => return Ok(Next::Done),
                (Place::InRecord, _) => {
                    let count =
                        self.parse(unread, decidable, run).map_err(|error| error.in_record(self.number))?;
                    text.consume(count);
                }
                (Place::InSkippedLine, _) => {
                    let end =
                        (0..decidable).find_map(|at| Some(at + self.parser.signs.record_end(&unread[at..])?));
                    run.spend(WORK_OF_LINE);
                    text.consume(end.unwrap_or(decidable));
                    if end.is_some() && (self.expects_header || !self.is_seekable || !text.is_before_range())
                    {
                        self.place = Place::BetweenRecords;
                    }
                }
                (Place::BetweenRecords, _) => {
                    let count = self.begin_line(unread, run).map_err(|error| error.in_record(self.number))?;
                    text.consume(count);
                }
            }
        }
    }

    /// Begins reading the line at the start of `input`, which is empty, a comment or a record. Returns the
    /// number of bytes consumed.
    #[inline]
    fn begin_line(&mut self, input: &[u8], run: &mut Run) -> Result<usize> {
        if let Some(length) = self.parser.signs.record_end(input) {
            run.spend(WORK_OF_LINE);
            return Ok(length);
        }
        if leading(&self.parser.signs.comment, input).is_some() {
            self.place = Place::InSkippedLine;
            return Ok(0);
        }
        self.number += 1;
        if let Some(length) = self.add_plain(input, run)? {
            return Ok(length);
        }
        self.place = Place::InRecord;
        self.parser.begin_record();
        Ok(0)
    }

    /// Adds the record at the start of `input` to the query and returns the record's length. Returns `None`
    /// if the record needs the full parser.
    fn add_plain(&mut self, input: &[u8], run: &mut Run) -> Result<Option<usize>> {
        let (Some(splitter), false) = (self.splitter, self.expects_header) else { return Ok(None) };
        let Some(end) = splitter.split(input, self.columns.fields_needed, &mut self.delimiters) else {
            return Ok(None);
        };
        let is_blank = splitter.is_blank(&input[..end]);
        if self.drops_record || is_blank {
            self.number -= u64::from(is_blank);
            run.spend(WORK_OF_LINE);
            return Ok(Some(end + 1));
        }
        let text = str::from_utf8(&input[..end]).map_err(|_| Error::not_utf8())?;
        run.add(&Row {
            text,
            ends: &self.delimiters,
            gap: 1,
            quote: splitter.quote,
            names: &self.names,
            columns: &self.columns,
        })?;
        Ok(Some(end + 1))
    }

    /// Parses `input` up to the end of the current record at most, and returns the number of bytes consumed.
    fn parse(&mut self, input: &[u8], decidable: usize, run: &mut Run) -> Result<usize> {
        let (count, has_ended) = self.parser.read(input, decidable)?;
        if self.expects_header {
            self.header_text.extend_from_slice(&input[..count]);
        }
        let (bytes, bytes_max) = if self.expects_header {
            (self.header_text.len(), RECORD_BYTES_MAX)
        } else {
            (self.parser.bytes.len(), run.query.dialect.record_bytes_max())
        };
        if bytes > bytes_max {
            return Err(Error::longer_than(
                bytes_max,
                " A quote may not be closed, or the RecordDelimiter may be wrong.",
            ));
        }
        if has_ended { self.add(run) } else { self.check_width() }.map(|()| count)
    }

    fn check_width(&self) -> Result<()> {
        if self.parser.ends.len() > COLUMNS_MAX {
            return Err(Code::OverMaxColumn.because(format!("It has more than {COLUMNS_MAX} fields.")));
        }
        Ok(())
    }

    /// The record that the parser has read.
    fn row(&self) -> Result<Row<'_>> {
        self.check_width()?;
        let text = str::from_utf8(&self.parser.bytes).map_err(|_| Error::not_utf8())?;
        Ok(Row {
            text,
            ends: &self.parser.ends,
            gap: 0,
            quote: None,
            names: &self.names,
            columns: &self.columns,
        })
    }

    fn add(&mut self, run: &mut Run) -> Result<()> {
        self.place = Place::BetweenRecords;
        let is_blank = self.parser.is_blank();
        if self.drops_record || is_blank {
            self.number -= u64::from(is_blank);
            self.header_text.clear();
            run.spend(WORK_OF_LINE);
            return Ok(());
        }
        if !std::mem::take(&mut self.expects_header) {
            return run.add(&self.row()?);
        }
        let text = std::mem::take(&mut self.header_text);
        // Files for Excel may name their delimiter in a `sep=` line before the header. Such a line is skipped
        // if it names the request's field delimiter.
        let hint = text.trim_ascii_end().strip_prefix(b"sep=");
        if self.header == Header::Use
            && hint == Some(self.parser.signs.field_delimiter.as_bytes().trim_ascii_end())
        {
            self.expects_header = true;
            run.spend(WORK_OF_LINE);
            return Ok(());
        }
        if self.header == Header::Ignore {
            return Ok(());
        }
        match self.use_header(&run.query) {
            Err(error) if error.code == Code::MissingHeaders => self.use_padded_header(&text, &run.query),
            result => result,
        }
    }

    fn use_header(&mut self, query: &Query) -> Result<()> {
        let row = self.row()?;
        let name = |at| {
            let name = row.field(at)?.into_text();
            Ok(if self.parser.style == Style::Padded { name.trim() } else { &name }.to_owned())
        };
        self.names = (0..row.ends.len()).map(name).collect::<Result<_>>()?;
        self.columns = Columns::for_query(query, Some(&self.names))?;
        Ok(())
    }

    /// Switches the parser to trimming the spaces around fields, for all later records too, and parses the
    /// header again. AWS and MinIO keep these spaces, so this mode is only for queries that would otherwise
    /// fail.
    fn use_padded_header(&mut self, text: &[u8], query: &Query) -> Result<()> {
        self.splitter = None;
        self.parser.style = Style::Padded;
        self.parser.begin_record();
        let (_, has_ended) = self.parser.read(text, text.len())?;
        if !has_ended {
            self.parser.finish()?;
        }
        self.use_header(query)
    }
}

struct Row<'a> {
    text: &'a str,
    ends: &'a [usize],
    /// The number of bytes between two adjacent fields in `text`.
    gap: usize,
    /// The quote character, if the fields in `text` have not been unquoted yet.
    quote: Option<u8>,
    names: &'a [String],
    columns: &'a Columns,
}

impl Row<'_> {
    fn field(&self, at: usize) -> Result<Value<'_>> {
        let Some(end) = self.ends.get(at) else {
            return Ok(if self.columns.fills_with_null { Value::Null } else { Value::Missing });
        };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before] + self.gap);
        let text = self.text.get(start..*end).ok_or_else(Error::not_utf8)?;
        let is_quoted = matches!(text.as_bytes(), [first, ..] if Some(*first) == self.quote);
        Ok(Value::Text(if is_quoted { unquoted(text) } else { Cow::Borrowed(text) }))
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
