//! The pages of a column. They are decompressed here, because the library would allocate whatever a page claims.

use super::damage::invalid;
use super::footer::Compact;
use crate::error::{Code, Error, Result};
use crate::limits::ZSTD_WINDOW_LOG_MAX;
use ::parquet::basic::{Compression, Encoding};
use ::parquet::column::page::{Page, PageMetadata, PageReader};
use ::parquet::errors::{ParquetError, Result as ParquetResult};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::reader::{ChunkReader, Length, SerializedPageReader};
use bytes::{Buf, Bytes};
use std::io::Read;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

/// What a decoded value takes at most, with its levels.
const VALUE_BYTES: u64 = 40;

/// The memory that a query may still take, and how much it has decompressed.
pub(super) struct Budget {
    all: u64,
    left: AtomicU64,
    processed: AtomicU64,
    /// The same when the last record was begun.
    before_record: AtomicU64,
}

/// Memory that is given back with the drop.
pub(super) struct Held(Arc<Budget>, u64);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.left.fetch_add(self.1, Relaxed);
    }
}

impl Budget {
    pub(super) fn new(bytes: u64) -> Arc<Budget> {
        Arc::new(Budget { all: bytes, left: bytes.into(), processed: 0.into(), before_record: 0.into() })
    }

    pub(super) fn processed(&self) -> u64 {
        self.processed.load(Relaxed)
    }

    pub(super) fn begin_record(&self) {
        self.before_record.store(self.processed(), Relaxed);
    }

    /// What was decompressed since then.
    pub(super) fn of_record(&self) -> u64 {
        self.processed() - self.before_record.load(Relaxed)
    }

    pub(super) fn take(self: &Arc<Self>, bytes: u64) -> Result<Held> {
        match self.left.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(bytes)) {
            Ok(_) => Ok(Held(self.clone(), bytes)),
            Err(_) => Err(Code::OverMaxParquetBlockSize
                .because(format!("The columns of one row group take more than {} MiB. Name fewer columns, or write smaller row groups.", self.all >> 20))),
        }
    }
}

/// A part of the file that has a whole column.
pub(super) struct Chunk {
    pub(super) start: u64,
    pub(super) bytes: Bytes,
}

impl Length for Chunk {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Chunk {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> ParquetResult<Self::T> {
        self.get_bytes(start, Length::len(self).saturating_sub(start) as usize).map(Buf::reader)
    }

    fn get_bytes(&self, start: u64, length: usize) -> ParquetResult<Bytes> {
        let from = start.checked_sub(self.start).and_then(|from| usize::try_from(from).ok());
        let bytes = from.and_then(|from| self.bytes.get(from..)?.get(..length));
        bytes
            .map(|bytes| self.bytes.slice_ref(bytes))
            .ok_or_else(|| ParquetError::EOF("a page is not within its column".to_owned()))
    }
}

/// A decompressed page, which counts as long as a value refers to it.
struct Counted {
    bytes: Vec<u8>,
    _held: Held,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The memory for the values of the pages that the last records of a repeated column were in.
pub(super) type HeldValues = Arc<Mutex<Vec<Held>>>;

pub(super) struct Pages {
    stored: SerializedPageReader<Chunk>,
    compression: Compression,
    budget: Arc<Budget>,
    /// How many kinds of levels come before the values, and whether one record can have any number of these.
    levels: usize,
    is_repeated: bool,
    dictionary: Option<Held>,
    values: HeldValues,
}

/// The error of a page, after it has passed through the library.
pub(super) fn unwrapped(error: ParquetError) -> Error {
    match error {
        ParquetError::External(inner) => inner.downcast().map_or_else(invalid, |error| *error),
        other => invalid(other),
    }
}

impl Pages {
    pub(super) fn new(
        column: &ColumnChunkMetaData,
        chunk: Chunk,
        budget: &Arc<Budget>,
        values: HeldValues,
    ) -> Result<Pages> {
        let as_stored = column
            .clone()
            .into_builder()
            .set_compression(Compression::UNCOMPRESSED)
            .build()
            .map_err(invalid)?;
        let stored = SerializedPageReader::new(Arc::new(chunk), &as_stored, 0, None).map_err(invalid)?;
        let (is_repeated, is_optional) =
            (column.column_descr().max_rep_level() > 0, column.column_descr().max_def_level() > 0);
        let levels = usize::from(is_repeated) + usize::from(is_optional);
        Ok(Pages {
            stored,
            compression: column.compression(),
            budget: budget.clone(),
            levels,
            is_repeated,
            dictionary: None,
            values,
        })
    }

    /// `plain`: so many bytes at its start are not compressed.
    fn decompress(&self, page: &Bytes, plain: usize) -> Result<Bytes> {
        let (levels, compressed) =
            page.split_at_checked(plain).ok_or_else(|| invalid("the levels of a page are too long."))?;
        let (mut bytes, left) = (levels.to_vec(), self.budget.left.load(Relaxed));
        match self.compression {
            Compression::UNCOMPRESSED => return Ok(page.clone()),
            _ if compressed.is_empty() => {}
            Compression::SNAPPY => {
                let length = snap::raw::decompress_len(compressed).map_err(invalid)?;
                drop(self.budget.take(length as u64)?);
                bytes.resize(plain + length, 0);
                snap::raw::Decoder::new().decompress(compressed, &mut bytes[plain..]).map_err(invalid)?;
            }
            Compression::GZIP(_) => drop(
                flate2::bufread::MultiGzDecoder::new(compressed)
                    .take(left + 1)
                    .read_to_end(&mut bytes)
                    .map_err(invalid)?,
            ),
            Compression::ZSTD(_) => {
                let mut decoder = zstd::Decoder::with_buffer(compressed).map_err(invalid)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX + 2).map_err(invalid)?;
                decoder.take(left + 1).read_to_end(&mut bytes).map_err(invalid)?;
            }
            _ => {
                return Err(Code::ParquetUnsupportedCompressionCodec
                    .because("Columns can be compressed with Snappy, gzip or Zstandard."));
            }
        }
        bytes.shrink_to_fit();
        Ok(Bytes::from_owner(Counted { _held: self.budget.take(bytes.len() as u64)?, bytes }))
    }

    /// The same page, decompressed.
    fn open(&mut self, mut page: Page) -> Result<Page> {
        let (count, encoding) = (u64::from(page.num_values()), page.encoding());
        // Where the values begin; `None` if the levels say that.
        let start = match &mut page {
            Page::DictionaryPage { buf, .. } => {
                self.dictionary = Some(self.budget.take(count * VALUE_BYTES)?);
                *buf = self.decompress(buf, 0)?;
                Some(0)
            }
            Page::DataPage { buf, .. } => {
                *buf = self.decompress(buf, 0)?;
                None
            }
            Page::DataPageV2 { buf, def_levels_byte_len, rep_levels_byte_len, is_compressed, .. } => {
                let levels = *def_levels_byte_len as usize + *rep_levels_byte_len as usize;
                if std::mem::take(is_compressed) {
                    *buf = self.decompress(buf, levels)?;
                }
                Some(levels)
            }
        };
        self.budget.processed.fetch_add(page.buffer().len() as u64, Relaxed);
        if self.budget.of_record() > self.budget.all {
            let why = format!("Its pages have more than {} MiB.", self.budget.all >> 20);
            return Err(Code::OverMaxParquetBlockSize.because(why));
        }
        if encoding == Encoding::DELTA_BYTE_ARRAY {
            return Err(Code::UnsupportedParquetType.because("A column has the encoding DELTA_BYTE_ARRAY."));
        }
        let has_lengths = encoding == Encoding::DELTA_LENGTH_BYTE_ARRAY;
        if has_lengths && self.count_of_lengths(&page, start).is_none_or(|lengths| lengths > count) {
            return Err(invalid("a page has more lengths than values."));
        }
        if (self.is_repeated || has_lengths) && page.is_data_page() {
            let held = self
                .budget
                .take(count * if self.is_repeated { VALUE_BYTES } else { size_of::<u32>() as u64 })?;
            self.values.lock().unwrap_or_else(PoisonError::into_inner).push(held);
        }
        Ok(page)
    }

    /// The third number in the header of the lengths.
    fn count_of_lengths(&self, page: &Page, start: Option<usize>) -> Option<u64> {
        let mut rest = Compact(page.buffer().get(start.unwrap_or(0)..)?);
        if let Page::DataPage { def_level_encoding, rep_level_encoding, .. } = page {
            for encoding in &[def_level_encoding, rep_level_encoding][..self.levels] {
                let length =
                    u32::from_le_bytes(*rest.0.first_chunk().filter(|_| **encoding == Encoding::RLE)?);
                rest.skip(size_of::<u32>() as u64 + u64::from(length))?;
            }
        }
        rest.unsigned().and(rest.unsigned()).and(rest.unsigned())
    }
}

impl Iterator for Pages {
    type Item = ParquetResult<Page>;

    fn next(&mut self) -> Option<ParquetResult<Page>> {
        self.get_next_page().transpose()
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> ParquetResult<Option<Page>> {
        self.stored
            .get_next_page()?
            .map(|page| self.open(page).map_err(|error| ParquetError::External(Box::new(error))))
            .transpose()
    }

    fn peek_next_page(&mut self) -> ParquetResult<Option<PageMetadata>> {
        self.stored.peek_next_page()
    }

    fn skip_next_page(&mut self) -> ParquetResult<()> {
        self.stored.skip_next_page()
    }
}
