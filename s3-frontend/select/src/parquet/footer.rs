//! Decodes the footer. The library follows its schema by recursion and believes its counts, so the schema is checked first,
//! and decoded from nothing but the checked bytes.

use super::damage::invalid;
use crate::error::{Code, Result};
use crate::limits::{COLUMNS_MAX, DEPTH_MAX};
use ::parquet::file::metadata::{ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader};

/// The types of Thrift's compact protocol.
const BYTE: u8 = 3;
const INT: u8 = 5;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const STRUCT: u8 = 12;
/// The numbers of `FileMetaData.schema`, and of `name` and `num_children` in its elements.
const SCHEMA: u8 = 2;
const NAME: i64 = 4;
const CHILDREN: i64 = 5;
/// Of the structures of Thrift.
const NESTING_MAX: usize = 16;
/// Of the paths of all fields together: the library keeps a copy of each.
const PATHS_BYTES_MAX: u64 = 16 << 20;

/// Whether a field in an element of the schema has its type. The library reads a field that it knows whatever type it claims.
fn has_its_type(numbers: &[i64], kind: u8) -> bool {
    // 10 is the logical type. In it, 5 is a decimal, 7 and 8 are times, 10 an integer, 16 a variant, and 17 and 18 are shapes.
    match numbers {
        [NAME] | [10, 17 | 18, 1] => kind == BINARY,
        [1..=9] | [10, 5, 1 | 2] | [10, 18, 2] => kind == INT,
        [10] | [10, _] | [10, 7 | 8, 2] | [10, 7 | 8, 2, _] => kind == STRUCT,
        [10, 10 | 16, 1] => kind == BYTE,
        [10, 7 | 8, 1] | [10, 10, 2] => kind == 1 || kind == 2,
        _ => kind != LIST && numbers.len() <= NESTING_MAX,
    }
}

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
            BYTE => self.skip(1),
            4..=6 => self.unsigned().map(drop),
            7 => self.skip(8),
            BINARY => self.unsigned().and_then(|length| self.skip(length)),
            LIST => match self.list()? {
                (1 | 2, count) => self.skip(count),
                (kind, count) => (0..count).try_for_each(|_| self.skip_value(kind, depth + 1)),
            },
            STRUCT => self.fields(|this, _, kind| this.skip_value(kind, depth + 1)),
            _ => None,
        }
    }

    fn skip_in_schema(&mut self, numbers: &[i64], kind: u8) -> Option<()> {
        match kind {
            _ if !has_its_type(numbers, kind) => None,
            STRUCT => {
                self.fields(|this, number, kind| this.skip_in_schema(&[numbers, &[number]].concat(), kind))
            }
            _ => self.skip_value(kind, 0),
        }
    }

    /// Whether the schema is within the limits.
    fn schema(&mut self) -> Option<bool> {
        let (STRUCT, count) = self.list()? else { return None };
        // For each open group: how many of its children are still to come, and the bytes of its path.
        let (mut open, mut paths_bytes) = (Vec::<(u64, u64)>::new(), 0);
        for _ in 0..count {
            let (mut children, mut path_bytes) = (0, size_of::<String>() as u64);
            self.fields(|this, number, kind| {
                match (number, kind) {
                    (CHILDREN, INT) => {
                        children = u64::try_from(this.signed()?).ok().filter(|found| *found < count)?
                    }
                    (NAME, BINARY) => {
                        path_bytes += this.unsigned().filter(|length| this.skip(*length).is_some())?
                    }
                    _ => this.skip_in_schema(&[number], kind)?,
                }
                Some(())
            })?;
            if let Some((left, above)) = open.last_mut() {
                (*left, path_bytes) = (*left - 1, path_bytes + *above);
            }
            open.push((children, path_bytes));
            paths_bytes += path_bytes;
            if open.len() > DEPTH_MAX || paths_bytes > PATHS_BYTES_MAX {
                return Some(false);
            }
            while open.pop_if(|(left, _)| *left == 0).is_some() {}
        }
        Some(count <= COLUMNS_MAX as u64)
    }
}

pub(super) fn decode(footer: &[u8]) -> Result<ParquetMetaData> {
    let mut schema = None;
    // Ends at the schema.
    Compact(footer).fields(|this, number, kind| {
        if (number, kind) != (SCHEMA.into(), LIST) {
            return this.skip_value(kind, 0);
        }
        let start = this.0;
        schema = this.schema().map(|is_small| is_small.then(|| &start[..start.len() - this.0.len()]));
        None
    });
    let Some(schema) = schema.ok_or_else(|| invalid("its footer is damaged."))? else {
        return Err(Code::OverMaxColumn.because(format!(
            "The file has more than {COLUMNS_MAX} columns, they are nested more than {DEPTH_MAX} times, or their names are too long."
        )));
    };
    let schema =
        ParquetMetaDataReader::decode_schema(&[&[SCHEMA << 4 | LIST], schema].concat()).map_err(invalid)?;
    let options = ParquetMetaDataOptions::new().with_schema(schema);
    ParquetMetaDataReader::decode_metadata_with_options(footer, Some(&options)).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unsigned(number: usize) -> Vec<u8> {
        if number < 0x80 {
            vec![number as u8]
        } else {
            [vec![number as u8 | 0x80], unsigned(number >> 7)].concat()
        }
    }

    /// A required group, or a required integer if it has no children.
    fn element(name: &str, children: usize) -> Vec<u8> {
        let (start, end) = match children {
            0 => (vec![0x15, 2, 0x25, 0], vec![]),
            _ => (vec![0x35, 0], [vec![0x15], unsigned(2 * children)].concat()),
        };
        [start, vec![0x18], unsigned(name.len()), name.into(), end, vec![0]].concat()
    }

    /// What follows the version, without row groups.
    fn with_schema(elements: &[Vec<u8>]) -> Vec<u8> {
        [vec![0x19, 0xfc], unsigned(elements.len()), elements.concat(), vec![0x16, 0, 0x19, 0x0c, 0]].concat()
    }

    #[test]
    fn no_schema_reaches_the_library_unchecked() {
        let code = |footer: &[&[u8]]| decode(&footer.concat()).err().map(|error| error.code);
        let nested = |depth| with_schema(&[vec![element("g", 1); depth], vec![element("a", 0)]].concat());
        assert_eq!(code(&[&[0x15, 2], &nested(3)]), None);
        let deep = nested(100_000);
        assert_eq!(code(&[&[0x15, 2], &deep]), Some(Code::OverMaxColumn));
        // The version claims to be bytes, which have the schema.
        assert_eq!(code(&[&[0x18], &unsigned(deep.len()), &deep, &[0]]), Some(Code::ParquetParsingError));
        let wide =
            [vec![element("root", 1), element(&"g".repeat(100_000), 1000)], vec![element("a", 0); 1000]];
        assert_eq!(code(&[&[0x15, 2], &with_schema(&wide.concat())]), Some(Code::OverMaxColumn));
    }
}
