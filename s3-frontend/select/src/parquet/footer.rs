//! Decodes the footer. The library follows its schema by recursion and believes its counts, so these are checked first.

use super::damage::invalid;
use crate::error::{Code, Result};
use crate::limits::{COLUMNS_MAX, DEPTH_MAX};
use ::parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

/// The types of Thrift's compact protocol.
const INT: u8 = 5;
const LIST: u8 = 9;
const STRUCT: u8 = 12;
/// The numbers of `FileMetaData.schema`, and of `SchemaElement.num_children`.
const SCHEMA: i64 = 2;
const CHILDREN: i64 = 5;
/// Of the structures of Thrift.
const NESTING_MAX: usize = 16;

/// Bytes that are being read from their start.
pub(super) struct Compact<'a>(pub(super) &'a [u8]);

impl Compact<'_> {
    pub(super) fn skip(&mut self, count: u64) -> Option<()> {
        self.0 = self.0.get(usize::try_from(count).ok()?..)?;
        Some(())
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(super) fn unsigned(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn signed(&mut self) -> Option<i64> {
        self.unsigned().map(|number| (number >> 1) as i64 ^ -((number & 1) as i64))
    }

    /// The type and the number of its items.
    fn list(&mut self) -> Option<(u8, u64)> {
        let head = self.byte()?;
        Some((head & 15, if head >> 4 == 15 { self.unsigned()? } else { (head >> 4).into() }))
    }

    /// Calls `read` with the number and the type of each field.
    fn fields(&mut self, mut read: impl FnMut(&mut Self, i64, u8) -> Option<()>) -> Option<()> {
        let mut number = 0;
        loop {
            let head = self.byte()?;
            if head & 15 == 0 {
                return Some(());
            }
            number = Some(if head >> 4 == 0 { self.signed()? } else { number + i64::from(head >> 4) })
                .filter(|number| (0..1 << 15).contains(number))?;
            read(self, number, head & 15)?;
        }
    }

    fn skip_value(&mut self, kind: u8, depth: usize) -> Option<()> {
        match kind {
            _ if depth > NESTING_MAX => None,
            1 | 2 => Some(()),
            3 => self.skip(1),
            4..=6 => self.unsigned().map(drop),
            7 => self.skip(8),
            8 => self.unsigned().and_then(|length| self.skip(length)),
            LIST => match self.list()? {
                (1 | 2, count) => self.skip(count),
                (kind, count) => (0..count).try_for_each(|_| self.skip_value(kind, depth + 1)),
            },
            STRUCT => self.fields(|this, _, kind| this.skip_value(kind, depth + 1)),
            _ => None,
        }
    }

    /// The depth of the schema, and the number of its elements.
    fn schema(&mut self) -> Option<(usize, u64)> {
        let (STRUCT, count) = self.list()? else { return None };
        // For each open group: how many of its children are still to come.
        let (mut open, mut depth) = (Vec::<u64>::new(), 0);
        for _ in 0..count {
            let mut children = 0;
            self.fields(|this, number, kind| match number {
                CHILDREN => this
                    .signed()
                    .and_then(|found| u64::try_from(found).ok())
                    .filter(|found| kind == INT && *found < count)
                    .map(|found| children = found),
                _ => this.skip_value(kind, 0),
            })?;
            open.last_mut().into_iter().for_each(|left| *left -= 1);
            open.push(children);
            depth = depth.max(open.len());
            while open.pop_if(|left| *left == 0).is_some() {}
        }
        Some((depth, count))
    }
}

pub(super) fn decode(footer: &[u8]) -> Result<ParquetMetaData> {
    let mut largest = (0, 0);
    let checked = Compact(footer).fields(|this, number, kind| match number {
        SCHEMA => this
            .schema()
            .filter(|_| kind == LIST)
            .map(|(depth, count)| largest = (depth.max(largest.0), count.max(largest.1))),
        _ => this.skip_value(kind, 0),
    });
    checked.ok_or_else(|| invalid("its footer is damaged."))?;
    if largest.0 > DEPTH_MAX || largest.1 > COLUMNS_MAX as u64 {
        return Err(Code::OverMaxColumn.because(format!(
            "The file has more than {COLUMNS_MAX} columns, or they are nested more than {DEPTH_MAX} times."
        )));
    }
    ParquetMetaDataReader::decode_metadata(footer).map_err(invalid)
}
