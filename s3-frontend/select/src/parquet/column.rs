//! The levels and values of one column, one after the other.

use super::budget::{Budget, Held};
use super::damage::invalid;
use super::pages::{Chunk, HeldValues, Pages, is_pause, unwrapped};
use super::types::Stored;
use crate::error::{Error, Result};
use ::parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use ::parquet::data_type::DataType;
use ::parquet::file::metadata::ColumnChunkMetaData;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, PoisonError};

/// Records of a column that are decoded at once, and values of all columns together.
const RECORDS_AT_ONCE: usize = 128;
const VALUES_AT_ONCE: usize = 32 << 10;
/// The memory of a column beside its pages and values: its reader, and three decoders. One of these has a buffer of 4 KiB.
const COLUMN_BYTES: u64 = 7 << 10;
/// The work of a decoded value.
const WORK_OF_VALUE: usize = 16;

pub(super) struct Column {
    reader: ColumnReader,
    records_at_once: usize,
    held: HeldValues,
    batch: Batch,
    _memory: Held,
}

#[derive(Default)]
struct Batch {
    /// Empty if the column has no such levels.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// Only those that are not null.
    values: VecDeque<Stored>,
    /// The levels that are left.
    left: std::ops::Range<usize>,
    /// Whether decoding has paused, perhaps within a record.
    is_partial: bool,
}

impl Batch {
    /// Adds so many records. After a pause, it only completes one.
    fn fill<T: DataType>(&mut self, reader: &mut ColumnReaderImpl<T>, records: usize) -> Result<()>
    where
        Stored: From<T::T>,
    {
        let (mut values, records) = (Vec::new(), if self.is_partial { 1 } else { records });
        let levels = (Some(&mut self.definitions), Some(&mut self.repetitions));
        let read = || reader.read_records(records, levels.0, levels.1, &mut values);
        // The library's decoders panic at some damage. The reader is not used after an error.
        let read = catch_unwind(AssertUnwindSafe(read)).map_err(|_| invalid("a page is damaged."))?;
        // The library asks for a page only when it has decoded all of the last one, so it can go on after a pause.
        self.is_partial = match read {
            Ok(_) => false,
            Err(error) if is_pause(&error) => true,
            Err(error) => return Err(unwrapped(error)),
        };
        self.values.extend(values.into_iter().map(Stored::from));
        self.left = 0..self.definitions.len().max(self.values.len());
        Ok(())
    }
}

fn too_few_values() -> Error {
    invalid("a column has fewer values than its row group.")
}

impl Column {
    /// `columns`: how many are read side by side.
    pub(super) fn new(
        column: &ColumnChunkMetaData,
        chunk: Chunk,
        columns: usize,
        budget: &Arc<Budget>,
    ) -> Result<Column> {
        let records_at_once = (VALUES_AT_ONCE / columns).clamp(1, RECORDS_AT_ONCE);
        let memory = budget.take(COLUMN_BYTES + (records_at_once * size_of::<Stored>()) as u64)?;
        let held = HeldValues::default();
        let pages = Box::new(Pages::new(column, chunk, budget, held.clone())?);
        Ok(Column {
            reader: get_column_reader(column.column_descr_ptr(), pages),
            records_at_once,
            held,
            batch: Batch::default(),
            _memory: memory,
        })
    }

    /// Whether the next record is decoded.
    pub(super) fn is_ready(&self) -> bool {
        !self.batch.left.is_empty() && !self.batch.is_partial
    }

    /// Decodes the next records, or does a step's work for them. Returns the work beside that of the pages.
    pub(super) fn decode(&mut self) -> Result<usize> {
        let Column { reader, records_at_once, held, batch, .. } = self;
        if !batch.is_partial {
            *batch = Batch::default();
            let mut held = held.lock().unwrap_or_else(PoisonError::into_inner);
            // The last page may have more.
            *held = held.pop().into_iter().collect();
        }
        let before = batch.left.end;
        match reader {
            ColumnReader::BoolColumnReader(reader) => batch.fill(reader, *records_at_once),
            ColumnReader::Int32ColumnReader(reader) => batch.fill(reader, *records_at_once),
            ColumnReader::Int64ColumnReader(reader) => batch.fill(reader, *records_at_once),
            ColumnReader::Int96ColumnReader(reader) => batch.fill(reader, *records_at_once),
            ColumnReader::FloatColumnReader(reader) => batch.fill(reader, *records_at_once),
            ColumnReader::DoubleColumnReader(reader) => batch.fill(reader, *records_at_once),
            ColumnReader::ByteArrayColumnReader(reader) => batch.fill(reader, *records_at_once),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => batch.fill(reader, *records_at_once),
        }?;
        if batch.left.is_empty() && !batch.is_partial {
            return Err(too_few_values());
        }
        Ok(WORK_OF_VALUE * (batch.left.end - before))
    }

    /// The definition level of what comes next.
    pub(super) fn definition(&self) -> Result<i16> {
        match self.batch.left.is_empty() {
            true => Err(too_few_values()),
            false => Ok(self.batch.definitions.get(self.batch.left.start).copied().unwrap_or(0)),
        }
    }

    /// The repetition level of what comes next; 0 at the end of a record.
    pub(super) fn repetition(&self) -> i16 {
        self.batch.repetitions.get(self.batch.left.start).copied().unwrap_or(0)
    }

    /// Passes over a null or an empty list.
    pub(super) fn skip(&mut self) -> Result<()> {
        self.definition()?;
        self.batch.left.start += 1;
        Ok(())
    }

    pub(super) fn take(&mut self) -> Result<Stored> {
        self.skip()?;
        self.batch.values.pop_front().ok_or_else(|| invalid("the levels of a column do not fit its values."))
    }
}
