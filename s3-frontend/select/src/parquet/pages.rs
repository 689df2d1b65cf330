//! The pages of a column. They are decompressed here, because the library would allocate whatever a page claims.
//!
//! What must hold: however large or empty the pages are, a call ends with a pause when it has done the work of a step. The next call goes on.

use super::budget::{Budget, Held};
use super::damage::invalid;
use super::footer::Compact;
use super::types::Stored;
use crate::decompressor::Decompressor;
use crate::error::{Code, Error, Result};
use crate::limits::ZSTD_WINDOW_LOG_MAX;
use crate::request;
use ::parquet::basic::{Compression, Encoding, Type};
use ::parquet::column::page::{Page, PageMetadata, PageReader};
use ::parquet::data_type::ByteArray;
use ::parquet::errors::{ParquetError, Result as ParquetResult};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::reader::{ChunkReader, Length, SerializedPageReader};
use bytes::{Buf, Bytes};
use std::io::{self, Read};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

/// What a decoded value of a repeated column takes, with its levels.
const VALUE_BYTES: u64 = size_of::<Stored>() as u64 + 4;
/// The headers that are read to find one page. The library skips pages of unknown kinds without a pause.
const HEADERS_BYTES_MAX: usize = 4 << 20;
/// The work of a page beside its bytes, which is mostly setting up a decompressor, and of each byte of its header.
const WORK_OF_PAGE: usize = 16 << 10;
const WORK_OF_HEADER_BYTE: usize = 16;
/// The least and the most that is added to a decompressed page at once.
const PIECE_BYTES_MIN: usize = 1 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;

/// A part of the file that has a whole column.
pub(super) struct Chunk {
    start: u64,
    bytes: Bytes,
    /// What was read of headers since the last page.
    header_bytes: Arc<AtomicUsize>,
}

impl Chunk {
    pub(super) fn new(start: u64, bytes: Bytes) -> Chunk {
        Chunk { start, bytes, header_bytes: Arc::default() }
    }
}

/// Reads the header of a page, and counts its bytes.
pub(super) struct HeaderReader(bytes::buf::Reader<Bytes>, Arc<AtomicUsize>);

impl Read for HeaderReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        match self.1.fetch_add(count, Relaxed) > HEADERS_BYTES_MAX {
            true => Err(io::Error::other("the header of a page is too long")),
            false => Ok(count),
        }
    }
}

impl Length for Chunk {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Chunk {
    type T = HeaderReader;

    fn get_read(&self, start: u64) -> ParquetResult<Self::T> {
        let rest = self.get_bytes(start, Length::len(self).saturating_sub(start) as usize)?;
        Ok(HeaderReader(rest.reader(), self.header_bytes.clone()))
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

/// A page that is being decompressed.
struct Opening {
    page: Page,
    /// `None` once the page has its bytes.
    inflating: Option<Box<Inflating>>,
}

struct Inflating {
    decompressor: Decompressor,
    /// The most that the decompressor keeps of its output.
    window_bytes: usize,
    bytes: Vec<u8>,
    held: Held,
}

impl Inflating {
    /// Adds a piece. Returns whether that was the end.
    fn advance(&mut self, budget: &Budget) -> Result<bool> {
        let filled = self.bytes.len();
        let length = filled + filled.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
        self.held.resize((length + length.min(self.window_bytes)) as u64)?;
        self.bytes.resize(length, 0);
        let (count, work) = self.decompressor.read(&mut self.bytes[filled..]).map_err(invalid)?;
        self.bytes.truncate(filled + count.unwrap_or(0));
        // Clearing the piece counts, too.
        budget.spend(work + (length - filled) / 16);
        Ok(count == Some(0))
    }
}

/// The window that the first frame of Zstandard needs at most, as a power of two.
fn window_log_of(frame: &[u8]) -> u32 {
    const IS_SINGLE_SEGMENT: u8 = 1 << 5;
    let log = match frame {
        [0x28, 0xb5, 0x2f, 0xfd, flags, window, ..] if flags & IS_SINGLE_SEGMENT == 0 => {
            11 + u32::from(window >> 3)
        }
        _ => u32::MAX,
    };
    // Later frames may have the usual 8 MiB.
    log.clamp(23, ZSTD_WINDOW_LOG_MAX + 2)
}

fn counted(mut bytes: Vec<u8>, mut held: Held) -> Result<Bytes> {
    bytes.shrink_to_fit();
    held.resize(bytes.len() as u64)?;
    Ok(Bytes::from_owner(Counted { bytes, _held: held }))
}

fn buffer_of(page: &mut Page) -> &mut Bytes {
    let (Page::DictionaryPage { buf, .. } | Page::DataPage { buf, .. } | Page::DataPageV2 { buf, .. }) = page;
    buf
}

/// Where the values of a page begin; `None` if its levels say that.
fn start_of_values(page: &Page) -> Option<usize> {
    match page {
        Page::DictionaryPage { .. } => Some(0),
        Page::DataPage { .. } => None,
        Page::DataPageV2 { def_levels_byte_len, rep_levels_byte_len, .. } => {
            Some(*def_levels_byte_len as usize + *rep_levels_byte_len as usize)
        }
    }
}

pub(super) struct Pages {
    stored: SerializedPageReader<Chunk>,
    header_bytes: Arc<AtomicUsize>,
    compression: Compression,
    budget: Arc<Budget>,
    opening: Option<Box<Opening>>,
    /// How many kinds of levels come before the values, and whether one record can have any number of these.
    levels: usize,
    is_repeated: bool,
    /// What a decoded value of the dictionary takes.
    entry_bytes: usize,
    dictionary: Option<Held>,
    values: HeldValues,
}

#[derive(Debug, thiserror::Error)]
#[error("the step is over")]
struct Pause;

/// Whether a column has only stopped because it has done the work of a step.
pub(super) fn is_pause(error: &ParquetError) -> bool {
    matches!(error, ParquetError::External(inner) if inner.is::<Pause>())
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
        let header_bytes = chunk.header_bytes.clone();
        let stored = SerializedPageReader::new(Arc::new(chunk), &as_stored, 0, None).map_err(invalid)?;
        let (is_repeated, is_optional) =
            (column.column_descr().max_rep_level() > 0, column.column_descr().max_def_level() > 0);
        let levels = usize::from(is_repeated) + usize::from(is_optional);
        let entry_bytes = match column.column_type() {
            Type::BOOLEAN | Type::INT32 | Type::FLOAT => 4,
            Type::INT64 | Type::DOUBLE => 8,
            Type::INT96 => 12,
            Type::BYTE_ARRAY | Type::FIXED_LEN_BYTE_ARRAY => size_of::<ByteArray>(),
        };
        Ok(Pages {
            stored,
            header_bytes,
            compression: column.compression(),
            budget: budget.clone(),
            opening: None,
            levels,
            is_repeated,
            entry_bytes,
            dictionary: None,
            values,
        })
    }

    /// Begins to decompress a page. Snappy is fast and has no input that yields nothing, so that is done at once.
    fn begin(&self, mut page: Page) -> Result<Opening> {
        let is_compressed = match &mut page {
            Page::DataPageV2 { is_compressed, .. } => std::mem::take(is_compressed),
            _ => true,
        };
        let plain = start_of_values(&page).unwrap_or(0);
        let stored = page.buffer().clone();
        let (levels, compressed) =
            stored.split_at_checked(plain).ok_or_else(|| invalid("the levels of a page are too long."))?;
        let (compression, window_log) = match self.compression {
            Compression::UNCOMPRESSED => return Ok(Opening { page, inflating: None }),
            _ if !is_compressed || compressed.is_empty() => return Ok(Opening { page, inflating: None }),
            Compression::SNAPPY => {
                let length = plain + snap::raw::decompress_len(compressed).map_err(invalid)?;
                let held = self.budget.take(length as u64)?;
                let mut bytes = vec![0; length];
                bytes[..plain].copy_from_slice(levels);
                snap::raw::Decoder::new().decompress(compressed, &mut bytes[plain..]).map_err(invalid)?;
                self.budget.spend(length);
                *buffer_of(&mut page) = counted(bytes, held)?;
                return Ok(Opening { page, inflating: None });
            }
            Compression::GZIP(_) => (request::Compression::Gzip, 15),
            Compression::ZSTD(_) => (request::Compression::Zstd, window_log_of(compressed)),
            _ => {
                return Err(Code::ParquetUnsupportedCompressionCodec
                    .because("Columns can be compressed with Snappy, gzip or Zstandard."));
            }
        };
        let held = self.budget.take(plain as u64)?;
        let decompressor =
            Decompressor::new(compression, stored.slice(plain..), 0..0, window_log).map_err(invalid)?;
        let inflating =
            Inflating { decompressor, window_bytes: 1 << window_log, bytes: levels.to_vec(), held };
        Ok(Opening { page, inflating: Some(Box::new(inflating)) })
    }

    /// Does a part of the work for the next page, and returns it when it is whole.
    fn advance(&mut self, mut opening: Box<Opening>) -> Result<Option<Page>> {
        if let Some(mut inflating) = opening.inflating.take() {
            if !inflating.advance(&self.budget)? {
                opening.inflating = Some(inflating);
                self.opening = Some(opening);
                return Ok(None);
            }
            *buffer_of(&mut opening.page) = counted(inflating.bytes, inflating.held)?;
        }
        self.check(opening.page).map(Some)
    }

    /// Checks a decompressed page, and counts the memory that its values will take.
    fn check(&mut self, page: Page) -> Result<Page> {
        let (count, encoding, start) =
            (u64::from(page.num_values()), page.encoding(), start_of_values(&page));
        if page.is_dictionary_page() {
            let bytes = count * self.entry_bytes as u64;
            self.dictionary = Some(self.budget.take(bytes)?);
            self.budget.spend(bytes as usize);
        }
        self.budget.add_processed(page.buffer().len());
        if encoding == Encoding::DELTA_BYTE_ARRAY {
            return Err(Code::UnsupportedParquetType.because("A column has the encoding DELTA_BYTE_ARRAY."));
        }
        let has_lengths = encoding == Encoding::DELTA_LENGTH_BYTE_ARRAY;
        if has_lengths && self.count_of_lengths(&page, start).is_none_or(|lengths| lengths > count) {
            return Err(invalid("a page has more lengths than values."));
        }
        if (self.is_repeated || has_lengths) && page.is_data_page() {
            let bytes = count * if self.is_repeated { VALUE_BYTES } else { size_of::<u32>() as u64 };
            let held = self.budget.take(bytes)?;
            self.budget.spend(count as usize);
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
        let wrapped = |error: Error| ParquetError::External(Box::new(error));
        while !self.budget.is_step_over() {
            let opening = match self.opening.take() {
                Some(opening) => opening,
                None => {
                    let Some(page) = self.stored.get_next_page()? else { return Ok(None) };
                    self.budget
                        .spend(WORK_OF_PAGE + WORK_OF_HEADER_BYTE * self.header_bytes.swap(0, Relaxed));
                    // The library would take it for the end of the column.
                    if page.is_data_page() && page.num_values() == 0 {
                        continue;
                    }
                    Box::new(self.begin(page).map_err(wrapped)?)
                }
            };
            if let Some(page) = self.advance(opening).map_err(wrapped)? {
                return Ok(Some(page));
            }
        }
        Err(ParquetError::External(Box::new(Pause)))
    }

    fn peek_next_page(&mut self) -> ParquetResult<Option<PageMetadata>> {
        self.stored.peek_next_page()
    }

    fn skip_next_page(&mut self) -> ParquetResult<()> {
        self.stored.skip_next_page()
    }
}
