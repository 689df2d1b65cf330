//! Reads the records of Parquet: the footer, and then of each row group that may have matches only the columns that the query names.

mod budget;
mod column;
mod damage;
mod footer;
mod pages;
mod pruning;
mod shape;
mod types;

use crate::error::{Code, Result};
use crate::evaluate::Record;
use crate::limits::{EXPANSION_MAX, FOOTER_BYTES_MAX, expanded_max};
use crate::names::NameIndex;
use crate::query::Query;
use crate::run::{Next, Run};
use crate::value::Value;
use ::parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use budget::{Budget, Held};
use bytes::Bytes;
use column::Column;
use damage::invalid;
use shape::Field;
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

/// The length of the footer, and `PAR1`.
const TAIL_BYTES: u64 = 8;
/// Columns with less between them are read together.
const GAP_BYTES_MAX: u64 = 64 << 10;
/// The most memory that a byte of the footer becomes: a column of a row group takes 17 bytes there, and over 400 when it is decoded.
const FOOTER_FACTOR: u64 = 28;
/// The work for a byte of a record. A value counts only a few bytes.
const WORK_OF_RECORD_BYTE: usize = 4;
/// The work of making the reader of a column.
const WORK_OF_READER: usize = 2 << 10;

pub(crate) struct Reader {
    size: u64,
    /// The row groups that begin there are wanted.
    range: Range<u64>,
    budget: Arc<Budget>,
    /// The ranges that are needed next, with what has arrived of each.
    wanted: Vec<(Range<u64>, Vec<u8>)>,
    file: Option<File>,
    group: Group,
    /// Of the last record that was begun, in the whole file.
    number: u64,
}

struct File {
    metadata: ParquetMetaData,
    /// The fields of a record that the query needs.
    fields: Vec<Field>,
    /// For each of [`Query::columns`]: which of these it is.
    columns: Vec<Option<usize>>,
    next_group: usize,
    _memory: Held,
}

/// The row group that is being read.
#[derive(Default)]
struct Group {
    rows: u64,
    /// By their numbers in the file; empty until all have arrived.
    columns: Vec<Option<Box<Column>>>,
    _memory: Option<Held>,
}

impl Group {
    /// Decodes the next record in the columns of these fields. Returns false if the step is over before.
    fn decode(&mut self, fields: &[Field], budget: &Budget, run: &mut Run) -> Result<bool> {
        for field in fields {
            for column in self.columns[field.leaves.clone()].iter_mut().flatten() {
                while !column.is_ready() {
                    if run.pause().is_some() {
                        return Ok(false);
                    }
                    let work = column.decode()?;
                    run.spend(work + budget.take_work());
                }
            }
        }
        Ok(true)
    }
}

impl Reader {
    pub(crate) fn new(size: u64, range: Range<u64>, memory_bytes: u64) -> Reader {
        let wanted = vec![(size.saturating_sub(TAIL_BYTES)..size, Vec::new())];
        Reader {
            size,
            range,
            budget: Budget::new(memory_bytes),
            wanted,
            file: None,
            group: Group::default(),
            number: 0,
        }
    }

    pub(crate) fn processed(&self) -> u64 {
        self.budget.processed()
    }

    fn lacking(&mut self) -> Option<&mut (Range<u64>, Vec<u8>)> {
        self.wanted.iter_mut().find(|(range, bytes)| range.start + (bytes.len() as u64) < range.end)
    }

    pub(crate) fn feed(&mut self, fed: &[u8]) {
        if let Some((range, bytes)) = self.lacking() {
            bytes.reserve_exact((range.end - range.start) as usize - bytes.len());
            bytes.extend_from_slice(fed);
        }
    }

    pub(crate) fn step(&mut self, run: &mut Run) -> Result<Next> {
        let query = run.query.clone();
        loop {
            if let Some(next) = run.pause() {
                return Ok(next);
            }
            if let Some((range, bytes)) = self.lacking() {
                return Ok(Next::Read(range.start + bytes.len() as u64..range.end));
            }
            let Some(file) = &mut self.file else {
                run.spend(self.open(&query)?);
                continue;
            };
            if self.group.rows == 0 {
                if file.next_group == file.metadata.num_row_groups() {
                    return Ok(Next::Done);
                }
                run.spend(self.begin_group(&query)?);
            } else if self.group.columns.is_empty() {
                self.group.columns = file.open_columns(std::mem::take(&mut self.wanted), &self.budget)?;
                run.spend(WORK_OF_READER * self.group.columns.iter().flatten().count());
            } else {
                let is_decoded = self.group.decode(&file.fields, &self.budget, run);
                if !is_decoded.map_err(|error| error.in_record(self.number + 1))? {
                    continue;
                }
                (self.group.rows, self.number) = (self.group.rows - 1, self.number + 1);
                let mut bytes = 0;
                let values: Result<Vec<_>> =
                    file.fields.iter().map(|field| field.read(&mut self.group.columns, &mut bytes)).collect();
                values
                    .and_then(|values| run.add(&Row { file, values }))
                    .map_err(|error| error.in_record(self.number))?;
                run.spend(WORK_OF_RECORD_BYTE * bytes);
            }
        }
    }

    /// Reads the tail, or the footer before it. Returns the work that this took.
    fn open(&mut self, query: &Query) -> Result<usize> {
        let (range, bytes) = self.wanted.pop().unwrap_or_default();
        if range.end == self.size {
            let length = match bytes.split_first_chunk() {
                Some((length, b"PAR1")) => u64::from(u32::from_le_bytes(*length)),
                Some((_, b"PARE")) => {
                    return Err(
                        Code::UnsupportedParquetType.because("The file has the encryption of Parquet.")
                    );
                }
                _ => return Err(invalid("it does not end with PAR1.")),
            };
            let start = range
                .start
                .checked_sub(length)
                .ok_or_else(|| invalid("its footer is longer than the file."))?;
            if length > FOOTER_BYTES_MAX {
                return Err(Code::OverMaxParquetBlockSize
                    .because(format!("The footer is longer than {} MiB.", FOOTER_BYTES_MAX >> 20)));
            }
            self.wanted.push((start..range.start, Vec::new()));
            return Ok(0);
        }
        let mut memory = self.budget.take(FOOTER_FACTOR * bytes.len() as u64)?;
        let metadata = footer::decode(&bytes)?;
        let all = shape::fields_of(metadata.file_metadata().schema_descr());
        // The fields repeat the names of the schema.
        let schema = metadata.file_metadata().schema_descr();
        let decoded_bytes = metadata.memory_size() + bytes.len() + size_of::<Field>() * schema.num_columns();
        memory.resize(decoded_bytes as u64)?;
        let found = NameIndex::of(&query.columns)
            .find(&query.columns, all.iter().map(|field| field.name.as_str()))?;
        let needed: Vec<usize> =
            (0..all.len()).filter(|at| query.needs_all || found.contains(&Some(*at))).collect();
        let columns = found.iter().map(|at| needed.binary_search(&(*at)?).ok()).collect();
        let fields = all
            .into_iter()
            .enumerate()
            .filter(|(at, _)| needed.binary_search(at).is_ok())
            .map(|(_, field)| field)
            .collect();
        self.file = Some(File { metadata, fields, columns, next_group: 0, _memory: memory });
        Ok(decoded_bytes)
    }

    /// Asks for the columns of the next row group, unless it is not needed. Returns the work that this took.
    fn begin_group(&mut self, query: &Query) -> Result<usize> {
        const WORK_OF_COLUMN: usize = 64;
        self.group = Group::default();
        let Some(file) = &mut self.file else { return Ok(0) };
        let group = file.metadata.row_group(file.next_group);
        file.next_group += 1;
        let rows = u64::try_from(group.num_rows()).map_err(invalid)?;
        let starts = group
            .columns()
            .iter()
            .map(|column| Ok(range_of(column, self.size)?.start))
            .collect::<Result<Vec<_>>>();
        let (may_match, work) =
            pruning::may_match(query, group, |at| file.columns[at].map(|at| &file.fields[at]));
        if rows == 0 || !may_match || !self.range.contains(&starts?.into_iter().min().unwrap_or(0)) {
            self.number = self.number.saturating_add(rows);
            return Ok(work + WORK_OF_COLUMN * group.num_columns());
        }
        if self.number.saturating_add(rows) > expanded_max(self.size) {
            let why = format!("The file claims more than {EXPANSION_MAX} records for each of its bytes.");
            return Err(Code::OverMaxParquetBlockSize.because(why));
        }
        let needed = file
            .fields
            .iter()
            .flat_map(|field| field.leaves.clone())
            .map(|at| range_of(group.column(at), self.size));
        let mut ranges = needed.collect::<Result<Vec<_>>>()?;
        ranges.sort_by_key(|range| range.start);
        for range in ranges {
            match self.wanted.last_mut() {
                Some((last, _)) if range.start <= last.end + GAP_BYTES_MAX => {
                    last.end = last.end.max(range.end)
                }
                _ => self.wanted.push((range, Vec::new())),
            }
        }
        let memory = self.budget.take(self.wanted.iter().map(|(range, _)| range.end - range.start).sum())?;
        self.group = Group { rows, columns: Vec::new(), _memory: Some(memory) };
        Ok(work + WORK_OF_COLUMN * group.num_columns())
    }
}

fn range_of(column: &ColumnChunkMetaData, size: u64) -> Result<Range<u64>> {
    let start = u64::try_from(column.dictionary_page_offset().unwrap_or(column.data_page_offset())).ok();
    let range =
        start.zip(u64::try_from(column.compressed_size()).ok()).map(|(start, length)| start..start + length);
    range
        .filter(|range| range.end <= size && column.file_path().is_none())
        .ok_or_else(|| invalid("a column is not within the file."))
}

impl File {
    /// One for each column of the last row group that was begun, and never none.
    fn open_columns(
        &self,
        arrived: Vec<(Range<u64>, Vec<u8>)>,
        budget: &Arc<Budget>,
    ) -> Result<Vec<Option<Box<Column>>>> {
        let arrived: Vec<(u64, Bytes)> =
            arrived.into_iter().map(|(range, bytes)| (range.start, bytes.into())).collect();
        let group = self.metadata.row_group(self.next_group - 1);
        let mut columns: Vec<_> = (0..=group.num_columns()).map(|_| None).collect();
        let count = self.fields.iter().map(|field| field.leaves.len()).sum();
        for at in self.fields.iter().flat_map(|field| field.leaves.clone()) {
            let start = range_of(group.column(at), u64::MAX)?.start;
            let (start, bytes) = arrived[arrived.partition_point(|(first, _)| *first <= start) - 1].clone();
            let chunk = pages::Chunk::new(start, bytes);
            columns[at] = Some(Box::new(Column::new(group.column(at), chunk, count, budget)?));
        }
        Ok(columns)
    }
}

struct Row<'a> {
    file: &'a File,
    values: Vec<Value<'static>>,
}

impl Record for Row<'_> {
    fn column(&self, at: usize) -> Result<Value<'_>> {
        Ok(self.file.columns[at].map_or(Value::Missing, |at| self.values[at].borrowed()))
    }

    fn whole(&self) -> Result<Value<'_>> {
        let fields = self.file.fields.iter().zip(&self.values);
        Ok(Value::Object(
            fields.map(|(field, value)| (Cow::Borrowed(field.name.as_str()), value.borrowed())).collect(),
        ))
    }
}
