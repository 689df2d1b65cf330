//! The parameters of a query: the elements of `SelectObjectContentRequest`.

use crate::csv_signs::Signs;
use crate::error::{Code, Result};
use crate::limits::{
    FRAMES_MEMORY_BYTES, MINIO_RECORD_BYTES_MAX, PARQUET_MEMORY_BYTES, RECORD_BYTES_MAX, TEXT_MEMORY_BYTES,
    ZSTD_WINDOW_LOG_MAX, sql_memory_bytes,
};
use std::collections::BTreeMap;
use std::ops::Range;

/// Selects whether a query behaves as at AWS or as at MinIO, where the two differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// The behavior that AWS documents.
    #[default]
    Aws,
    /// MinIO's behavior, except where MinIO returns a wrong result.
    Minio,
}

impl Dialect {
    /// Returns the maximum size of a CSV or JSON record in the queried object.
    pub(crate) fn record_bytes_max(self) -> usize {
        match self {
            Dialect::Aws => RECORD_BYTES_MAX,
            Dialect::Minio => MINIO_RECORD_BYTES_MAX,
        }
    }
}

/// A request whose elements have been validated. The SQL is checked later, when the query starts. In the
/// MinIO dialect, the check that the object's format allows a scan range is deferred too.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) expression: String,
    pub(crate) dialect: Dialect,
    pub(crate) input: Format,
    pub(crate) compression: Compression,
    pub(crate) output: Output,
    /// The `Start` and `End` of the request's `ScanRange`.
    scan_range: (Option<u64>, Option<u64>),
    /// Whether the client requested progress messages.
    pub has_progress: bool,
    /// The memory that the node allows for one query. A Parquet query limits itself to this amount.
    pub memory_bytes_max: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Format {
    Csv(CsvInput),
    Json { is_lines: bool },
    Parquet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    None,
    Gzip,
    Bzip2,
    Zstd,
    Lz4,
    /// S2, and also Snappy's framed format, which is a subset of S2.
    S2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Header {
    None,
    Ignore,
    Use,
}

#[derive(Clone, Debug)]
pub(crate) struct CsvInput {
    pub(crate) header: Header,
    pub(crate) signs: Signs,
    /// Whether a reader that starts anywhere can tell where the next record begins.
    pub(crate) is_seekable: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub(crate) dialect: Dialect,
    pub(crate) record_delimiter: String,
    /// The options for CSV output, or `None` for JSON output.
    pub(crate) csv: Option<CsvOutput>,
}

#[derive(Clone, Debug)]
pub(crate) struct CsvOutput {
    pub(crate) field_delimiter: String,
    pub(crate) quote: String,
    pub(crate) escape: String,
    pub(crate) quotes_always: bool,
}

impl Request {
    /// Returns the scan range for an object of `size` bytes. The query covers the records that begin in this
    /// byte range.
    pub(crate) fn range(&self, size: u64) -> Result<Range<u64>> {
        let range = match self.scan_range {
            (None, Some(last_bytes)) => size.saturating_sub(last_bytes)..u64::MAX,
            (start, last) => start.unwrap_or(0)..last.map_or(u64::MAX, |last| last.saturating_add(1)),
        };
        if range.start == 0 && range.end >= size {
            return Ok(0..u64::MAX);
        }
        self.check_divisible().map(|()| range)
    }

    /// Fails if the object's format or compression does not allow scanning only a part of the object.
    fn check_divisible(&self) -> Result<()> {
        let why = match &self.input {
            _ if self.compression != Compression::None => {
                "A ScanRange needs an object that is not compressed."
            }
            Format::Json { is_lines: false } => "A ScanRange of JSON needs the Type LINES.",
            Format::Csv(csv) if !csv.is_seekable && self.dialect == Dialect::Aws => {
                "With a RecordDelimiter that may be quoted or overlaps itself, a ScanRange cannot tell where its first record begins."
            }
            _ => return Ok(()),
        };
        Err(Code::UnsupportedScanRangeInput.because(why))
    }

    /// Returns the approximate peak memory of the query, which does not depend on the size of the object.
    pub fn memory_bytes(&self, _size: u64) -> u64 {
        match (&self.input, self.compression) {
            (Format::Parquet, _) => PARQUET_MEMORY_BYTES.min(self.memory_bytes_max),
            (_, Compression::Zstd) => self.text_bytes() + self.sql_bytes() + (1 << ZSTD_WINDOW_LOG_MAX),
            (_, Compression::Lz4 | Compression::S2) => {
                self.text_bytes() + self.sql_bytes() + FRAMES_MEMORY_BYTES
            }
            _ => self.text_bytes() + self.sql_bytes(),
        }
    }

    /// Returns the share of `memory_bytes` that is for buffering CSV or JSON text.
    fn text_bytes(&self) -> u64 {
        TEXT_MEMORY_BYTES + (self.dialect.record_bytes_max() - RECORD_BYTES_MAX) as u64
    }

    /// Returns the share of `memory_bytes` that is for the query's SQL.
    pub(crate) fn sql_bytes(&self) -> u64 {
        sql_memory_bytes(self.expression.len())
    }
}

/// Collects the XML elements of a request. Unknown elements are ignored, as at AWS.
#[derive(Default)]
pub struct RequestReader(BTreeMap<String, String>);

const CSV_IN: &str = "InputSerialization/CSV";
const CSV_OUT: &str = "OutputSerialization/CSV";
/// The maximum length of a delimiter, quote or other CSV marker.
const SIGN_BYTES_MAX: usize = 8;

impl RequestReader {
    /// Adds an element by its path below the root, such as `InputSerialization/CSV/Comments`.
    pub fn add(&mut self, path: &str, text: &str) {
        self.0.insert(path.to_owned(), text.to_owned());
    }

    fn has(&self, path: &str) -> bool {
        let below = format!("{path}/");
        self.0.keys().any(|known| known == path || known.starts_with(&below))
    }

    /// Looks up the text of the element at `path` in `choices`, ignoring case. Returns the first choice if
    /// the element is missing or empty.
    fn choice<T: Copy>(&self, path: &str, code: Code, choices: &[(&str, T)]) -> Result<T> {
        let word = self.0.get(path).map(|text| text.trim()).filter(|word| !word.is_empty());
        let found =
            choices.iter().find(|(known, _)| word.is_none_or(|word| known.eq_ignore_ascii_case(word)));
        found.map(|(_, value)| *value).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
            code.because(format!("{path} must be one of {}.", words.join(", ")))
        })
    }

    fn is_on(&self, path: &str) -> Result<bool> {
        self.choice(
            path,
            Code::InvalidRequestParameter,
            &[("FALSE", false), ("TRUE", true), ("0", false), ("1", true)],
        )
    }

    /// Returns the CSV marker at `path`, or `default` if the element is missing. An empty element disables
    /// the marker.
    fn optional_sign(&self, path: &str, default: &str) -> Result<String> {
        self.sign(path, if self.has(path) { "" } else { default })
    }

    fn sign(&self, path: &str, default: &str) -> Result<String> {
        match self.0.get(path).filter(|sign| !sign.is_empty()) {
            Some(sign) if sign.len() > SIGN_BYTES_MAX => {
                Err(Code::InvalidRequestParameter.because(format!("{path} is too long.")))
            }
            sign => Ok(sign.map_or(default, String::as_str).to_owned()),
        }
    }

    /// Returns the entry of `formats` that occurs as an element below `parent`. Fails if the request contains
    /// none of the formats there, or more than one.
    fn format<'a>(&self, parent: &str, formats: &[&'a str]) -> Result<&'a str> {
        let found: Vec<_> = formats.iter().filter(|format| self.has(&format!("{parent}/{format}"))).collect();
        let code =
            if found.is_empty() { Code::MissingRequiredParameter } else { Code::ObjectSerializationConflict };
        match found[..] {
            [only] => Ok(only),
            _ => Err(code.because(format!("{parent} must have one of {}.", formats.join(", ")))),
        }
    }

    fn csv_input(&self, dialect: Dialect) -> Result<CsvInput> {
        let path = |name: &str| format!("{CSV_IN}/{name}");
        let headers = [("NONE", Header::None), ("IGNORE", Header::Ignore), ("USE", Header::Use)];
        let header = self.choice(&path("FileHeaderInfo"), Code::InvalidFileHeaderInfo, &headers)?;
        let record_delimiter = self.sign(&path("RecordDelimiter"), "\n")?;
        let is_line_break = ["\n", "\r", "\r\n"].contains(&record_delimiter.as_str());
        let signs = Signs {
            field_delimiter: self.sign(&path("FieldDelimiter"), ",")?,
            record_delimiter: if is_line_break { String::new() } else { record_delimiter },
            has_lines: is_line_break || dialect == Dialect::Minio,
            quote: self.optional_sign(&path("QuoteCharacter"), "\"")?,
            escape: self.sign(&path("QuoteEscapeCharacter"), "")?,
            comment: match dialect {
                Dialect::Aws => self.optional_sign(&path("Comments"), "#")?,
                Dialect::Minio => self.sign(&path("Comments"), "#")?,
            },
        };
        let is_seekable = !self.is_on(&path("AllowQuotedRecordDelimiter"))? && signs.allow_scan_range();
        Ok(CsvInput { header, signs: signs.checked()?, is_seekable })
    }

    fn output(&self, dialect: Dialect) -> Result<Output> {
        let format = self.format("OutputSerialization", &["CSV", "JSON"])?;
        let quote = self.sign(&format!("{CSV_OUT}/QuoteCharacter"), "\"")?;
        let csv = CsvOutput {
            field_delimiter: self.sign(&format!("{CSV_OUT}/FieldDelimiter"), ",")?,
            escape: self.sign(&format!("{CSV_OUT}/QuoteEscapeCharacter"), &quote)?,
            quotes_always: self
                .choice(
                    &format!("{CSV_OUT}/QuoteFields"),
                    Code::InvalidQuoteFields,
                    &[("ASNEEDED", false), ("ALWAYS", true)],
                )
                .or_else(|error| if dialect == Dialect::Minio { Ok(false) } else { Err(error) })?,
            quote,
        };
        let record_delimiter = self.sign(&format!("OutputSerialization/{format}/RecordDelimiter"), "\n")?;
        Ok(Output { dialect, record_delimiter, csv: (format == "CSV").then_some(csv) })
    }

    fn scan_range(&self) -> Result<(Option<u64>, Option<u64>)> {
        let invalid = || {
            Code::InvalidScanRange.because("ScanRange needs a Start, an End that is not before it, or both.")
        };
        let number = |path: &str| {
            self.0.get(path).map(|text| text.trim().parse::<u64>().map_err(|_| invalid())).transpose()
        };
        match (number("ScanRange/Start")?, number("ScanRange/End")?) {
            (Some(start), Some(end)) if end < start => Err(invalid()),
            (None, None) if self.has("ScanRange") => Err(invalid()),
            range => Ok(range),
        }
    }

    /// Builds the request for `dialect`. Fails if an element is missing or invalid, or if elements conflict.
    pub fn finish(mut self, dialect: Dialect) -> Result<Request> {
        let missing = |name| Code::MissingRequiredParameter.because(format!("The request has no {name}."));
        let expression = self.0.remove("Expression").ok_or_else(|| missing("Expression"))?;
        self.has("ExpressionType").then_some(()).ok_or_else(|| missing("ExpressionType"))?;
        self.choice("ExpressionType", Code::InvalidExpressionType, &[("SQL", ())])?;
        let input = match self.format("InputSerialization", &["CSV", "JSON", "Parquet"])? {
            "CSV" => Format::Csv(self.csv_input(dialect)?),
            "JSON" => Format::Json {
                is_lines: self.choice(
                    "InputSerialization/JSON/Type",
                    Code::InvalidJsonType,
                    &[("DOCUMENT", false), ("LINES", true)],
                )?,
            },
            _ => Format::Parquet,
        };
        let all = [
            ("NONE", Compression::None),
            ("GZIP", Compression::Gzip),
            ("BZIP2", Compression::Bzip2),
            ("ZSTD", Compression::Zstd),
            ("LZ4", Compression::Lz4),
            ("S2", Compression::S2),
            ("SNAPPY", Compression::S2),
        ];
        let compression =
            self.choice("InputSerialization/CompressionType", Code::InvalidCompressionFormat, &all)?;
        if matches!(input, Format::Parquet) && compression != Compression::None {
            return Err(Code::InvalidCompressionFormat
                .because("Parquet compresses its columns, and does not accept a CompressionType."));
        }
        let scan_range = self.scan_range()?;
        let request = Request {
            expression,
            dialect,
            input,
            compression,
            output: self.output(dialect)?,
            scan_range,
            has_progress: self.is_on("RequestProgress/Enabled")?,
            memory_bytes_max: u64::MAX,
        };
        if dialect == Dialect::Aws && scan_range != (None, None) {
            request.check_divisible()?;
        }
        Ok(request)
    }
}
