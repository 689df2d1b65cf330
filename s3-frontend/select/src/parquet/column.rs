//! The levels and values of one column, one after the other.

use super::damage::invalid;
use super::pages::{Budget, Chunk, HeldValues, Pages, unwrapped};
use super::types::Stored;
use crate::error::Result;
use ::parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use ::parquet::data_type::DataType;
use ::parquet::file::metadata::ColumnChunkMetaData;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, PoisonError};

/// Records that are decoded at once.
const RECORDS_AT_ONCE: usize = 128;

pub(super) struct Column {
    reader: ColumnReader,
    held: HeldValues,
    batch: Batch,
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
}

impl Batch {
    fn fill<T: DataType>(&mut self, reader: &mut ColumnReaderImpl<T>) -> Result<()>
    where
        Stored: From<T::T>,
    {
        let mut values = Vec::new();
        self.definitions.clear();
        self.repetitions.clear();
        let levels = (Some(&mut self.definitions), Some(&mut self.repetitions));
        let read = || reader.read_records(RECORDS_AT_ONCE, levels.0, levels.1, &mut values);
        // The library's decoders panic at some damage. The reader is not used after an error.
        let read = catch_unwind(AssertUnwindSafe(read)).map_err(|_| invalid("a page is damaged."))?;
        self.left = 0..read.map_err(unwrapped)?.2;
        self.values = values.into_iter().map(Stored::from).collect();
        Ok(())
    }
}

impl Column {
    pub(super) fn new(column: &ColumnChunkMetaData, chunk: Chunk, budget: &Arc<Budget>) -> Result<Column> {
        let held = HeldValues::default();
        let pages = Box::new(Pages::new(column, chunk, budget, held.clone())?);
        Ok(Column {
            reader: get_column_reader(column.column_descr_ptr(), pages),
            held,
            batch: Batch::default(),
        })
    }

    /// The definition level of what comes next.
    pub(super) fn definition(&mut self) -> Result<i16> {
        if self.batch.left.is_empty() {
            let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
            // The last page may have more.
            *held = held.pop().into_iter().collect();
            drop(held);
            match &mut self.reader {
                ColumnReader::BoolColumnReader(reader) => self.batch.fill(reader),
                ColumnReader::Int32ColumnReader(reader) => self.batch.fill(reader),
                ColumnReader::Int64ColumnReader(reader) => self.batch.fill(reader),
                ColumnReader::Int96ColumnReader(reader) => self.batch.fill(reader),
                ColumnReader::FloatColumnReader(reader) => self.batch.fill(reader),
                ColumnReader::DoubleColumnReader(reader) => self.batch.fill(reader),
                ColumnReader::ByteArrayColumnReader(reader) => self.batch.fill(reader),
                ColumnReader::FixedLenByteArrayColumnReader(reader) => self.batch.fill(reader),
            }?;
        }
        match self.batch.left.is_empty() {
            true => Err(invalid("a column has fewer values than its row group.")),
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
