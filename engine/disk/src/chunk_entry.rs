//! The position and checksums of a chunk, and its rows in the chunk table.
//!
//! What must hold:
//! - Rows are decoded only from bytes that the index has verified, and an inconsistent row is rejected.
//! - The units (4 KiB pages) of an entry's extents, taken in order, hold the chunk's blocks in order.
//! - Each block is padded with zeroes to whole units. The block's checksum does not cover the padding.
//!
//! ```text
//! key    'C' | object id 16 | chunk number u8 | row u32 BE           value (little-endian):
//!        version u8 = 1 | checksum kind u8 | extents u16 | blocks of the chunk u32 | block bytes u32
//!        | last block bytes u32 | lsn of the finish record u64 | (first unit u64 | units u32)* | checksum*
//! key    'P' | object id 16 | chunk number u8                        value: the owner of an unconfirmed chunk
//! key    'F' | page u32 BE                                           value: version u8 = 1 | u8 1: all used,
//!        2: bitmap follows | [bitmap 512, one bit a unit, 1 = used]; no row: all free
//! key    'L'                                                         value: (first object id 16 | last object id 16)*: these may have lost
//!        chunks with rows of this table, or with records of the log; while the row is there, the free map may have the units of rows that
//!        are gone
//! ```

use crate::checksum_scheme::ChecksumScheme;
use crate::limits::{BLOCK_BYTES_MAX, CHUNK_BLOCKS_MAX, ROW_BLOCKS_MAX, UNIT_BYTES};
use buckets_fields::{BadField, Fields};
use buckets_ring::id::ObjectId;
use buckets_stripe::checksum::ChunkIdentity;
use bytes::{BufMut, Bytes};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

const ROW_VERSION: u8 = 1;
/// The size of a row's header, which precedes its extents.
const ROW_HEAD_BYTES: usize = 24;
const CHUNK_PREFIX: u8 = b'C';
const PENDING_PREFIX: u8 = b'P';
const FREE_PREFIX: u8 = b'F';

/// One erasure-coded piece of a part, on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkId {
    /// The id that the part is stored under.
    pub object: ObjectId,
    /// `0..k` are data chunks, `k..k+m` parity.
    pub number: u8,
}

/// A run of consecutive units (4 KiB pages) of chunk space. Units are numbered across all space files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent {
    pub(crate) start: u64,
    pub(crate) units: u32,
}

/// Size of an extent in a record or row.
pub(crate) const EXTENT_BYTES: usize = 8 + 4;

impl Extent {
    pub(crate) fn end(&self) -> u64 {
        self.start.saturating_add(u64::from(self.units))
    }

    pub(crate) fn get(fields: &mut Fields<'_>) -> Result<Extent, BadField> {
        Ok(Extent { start: fields.u64()?, units: fields.u32()? })
    }

    pub(crate) fn put(&self, out: &mut impl BufMut) {
        out.put_u64_le(self.start);
        out.put_u32_le(self.units);
    }
}

/// Position and checksums of a whole chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChunkEntry {
    pub(crate) scheme: ChecksumScheme,
    /// Bytes of every block but the last.
    pub(crate) block_bytes: u32,
    pub(crate) last_block_bytes: u32,
    pub(crate) blocks: u32,
    pub(crate) extents: Vec<Extent>,
    /// The checksums of all blocks, concatenated.
    pub(crate) checksums: Bytes,
}

/// Number of units of a block of `bytes`.
pub(crate) fn units_of(bytes: u32) -> u32 {
    bytes.div_ceil(UNIT_BYTES as u32)
}

impl ChunkEntry {
    /// Returns whether the fields are within their limits and consistent with each other.
    pub(crate) fn is_consistent(&self) -> bool {
        let blocks_fit = (1..=CHUNK_BLOCKS_MAX).contains(&self.blocks)
            && (1..=BLOCK_BYTES_MAX as u32).contains(&self.block_bytes)
            && (1..=self.block_bytes).contains(&self.last_block_bytes)
            && (self.blocks > 1 || self.block_bytes == self.last_block_bytes);
        blocks_fit
            && self.extents.iter().all(|extent| extent.units > 0 && extent.end() < u64::MAX)
            && self.checksums.len()
                == self.scheme.bytes_for_blocks(self.blocks, self.block_bytes, self.last_block_bytes)
            && self.units() == self.extents.iter().map(|extent| u64::from(extent.units)).sum::<u64>()
    }

    /// Returns the number of units that all blocks of the chunk occupy.
    pub(crate) fn units(&self) -> u64 {
        u64::from(self.blocks - 1) * u64::from(units_of(self.block_bytes))
            + u64::from(units_of(self.last_block_bytes))
    }

    /// Number of rows of this chunk in the chunk table.
    pub(crate) fn rows(&self) -> u32 {
        self.blocks.div_ceil(ROW_BLOCKS_MAX)
    }

    /// Builds the chunk table row that describes up to 64 blocks, starting at block `number * 64`.
    pub(crate) fn row(&self, number: u32, lsn: u64) -> Row {
        assert!(number < self.rows());
        let first_block = number * ROW_BLOCKS_MAX;
        let row = Row {
            scheme: self.scheme,
            block_bytes: self.block_bytes,
            last_block_bytes: self.last_block_bytes,
            blocks: self.blocks,
            lsn,
            first_block,
            extents: Vec::new(),
            checksums: Bytes::new(),
        };
        let skip = u64::from(first_block) * u64::from(units_of(self.block_bytes));
        let extents = cut(&self.extents, skip, row.units());
        let sums = first_block as usize * self.scheme.bytes_for(self.block_bytes);
        Row { extents, checksums: self.checksums.slice(sums..sums + row.checksum_bytes()), ..row }
    }
}

/// A row of the chunk table: up to 64 blocks of a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) scheme: ChecksumScheme,
    pub(crate) block_bytes: u32,
    pub(crate) last_block_bytes: u32,
    /// Number of blocks of the whole chunk.
    pub(crate) blocks: u32,
    /// The LSN of the log record that finished the chunk.
    pub(crate) lsn: u64,
    pub(crate) first_block: u32,
    pub(crate) extents: Vec<Extent>,
    pub(crate) checksums: Bytes,
}

impl Row {
    /// The number of the block after the last one of this row.
    pub(crate) fn end_block(&self) -> u32 {
        self.blocks.min(self.first_block + ROW_BLOCKS_MAX)
    }

    /// Length of a block without padding.
    pub(crate) fn bytes_of(&self, block: u32) -> u32 {
        if block + 1 == self.blocks { self.last_block_bytes } else { self.block_bytes }
    }

    /// Returns the number of units that the blocks `first..end` occupy. All of these blocks must be in this
    /// row.
    pub(crate) fn units_between(&self, first: u32, end: u32) -> u64 {
        (first..end).map(|block| u64::from(units_of(self.bytes_of(block)))).sum()
    }

    fn units(&self) -> u64 {
        self.units_between(self.first_block, self.end_block())
    }

    /// Returns the total length of the checksums of this row's blocks.
    fn checksum_bytes(&self) -> usize {
        let end = self.end_block();
        self.scheme.bytes_for_blocks(end - self.first_block, self.block_bytes, self.bytes_of(end - 1))
    }

    /// Returns the extents that store the blocks `first..end` of this row.
    pub(crate) fn extents_of(&self, first: u32, end: u32) -> Vec<Extent> {
        assert!(self.first_block <= first && first < end && end <= self.end_block());
        cut(&self.extents, self.units_between(self.first_block, first), self.units_between(first, end))
    }

    /// The first unit of a block of this row.
    pub(crate) fn first_unit_of(&self, block: u32) -> u64 {
        assert!(self.first_block <= block && block < self.end_block());
        let before = u64::from(block - self.first_block) * u64::from(units_of(self.block_bytes));
        cut(&self.extents, before, 1)[0].start
    }

    /// Returns the extents of an encoded row without validating the rest of the row. Returns `None` if the
    /// row has no extents or is truncated.
    pub(crate) fn peek_extents(value: &[u8]) -> Option<impl Iterator<Item = Extent>> {
        let (head, rest) = value.split_first_chunk::<ROW_HEAD_BYTES>()?;
        let count = usize::from(u16::from_le_bytes([head[2], head[3]]));
        let extents = rest.get(..count * EXTENT_BYTES)?.as_chunks::<EXTENT_BYTES>().0.iter();
        (count > 0).then(|| extents.filter_map(|bytes| Extent::get(&mut Fields::new(bytes)).ok()))
    }

    /// The stored checksums of a block of this row.
    pub(crate) fn checksums_of(&self, block: u32) -> &[u8] {
        let at = (block - self.first_block) as usize * self.scheme.bytes_for(self.block_bytes);
        &self.checksums[at..at + self.scheme.bytes_for(self.bytes_of(block))]
    }

    /// Whether a block of this row matches its checksums, and is padded with zeroes.
    pub(crate) fn verifies(&self, identity: &ChunkIdentity, block: u32, padded: &[u8]) -> bool {
        let data = without_padding(padded, self.bytes_of(block));
        data.is_some_and(|data| self.scheme.verifies(identity, block, data, self.checksums_of(block)))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(ROW_HEAD_BYTES + self.extents.len() * 12 + self.checksums.len());
        out.put_u8(ROW_VERSION);
        out.put_u8(self.scheme.code());
        out.put_u16_le(self.extents.len() as u16);
        for field in [self.blocks, self.block_bytes, self.last_block_bytes] {
            out.put_u32_le(field);
        }
        out.put_u64_le(self.lsn);
        self.extents.iter().for_each(|extent| extent.put(&mut out));
        out.put_slice(&self.checksums);
        Bytes::from(out)
    }

    /// Decodes row `number` of a chunk. Fails if the row is malformed or inconsistent.
    pub(crate) fn decode(number: u32, value: &Bytes) -> Result<Row, BadField> {
        let contradiction = BadField::Invalid("a row of the chunk table");
        let mut fields = Fields::of(value);
        fields.expect("row version", ROW_VERSION)?;
        let scheme = fields.variant("checksum kind", ChecksumScheme::of_code)?;
        let extent_count = fields.u16()?;
        let blocks = fields.u32()?;
        let block_bytes = fields.u32()?;
        let last_block_bytes = fields.u32()?;
        let lsn = fields.u64()?;
        let first_block = number.checked_mul(ROW_BLOCKS_MAX).ok_or(contradiction)?;
        if !(1..=CHUNK_BLOCKS_MAX).contains(&blocks)
            || first_block >= blocks
            || !(1..=BLOCK_BYTES_MAX as u32).contains(&block_bytes)
            || !(1..=block_bytes).contains(&last_block_bytes)
        {
            return Err(contradiction);
        }
        let extents = fields.items(extent_count.into(), Extent::get)?;
        let mut row = Row {
            scheme,
            block_bytes,
            last_block_bytes,
            blocks,
            lsn,
            first_block,
            extents,
            checksums: Bytes::new(),
        };
        row.checksums = fields.take_shared(row.checksum_bytes())?;
        fields.end()?;
        let stored: u64 = row.extents.iter().map(|extent| u64::from(extent.units)).sum();
        let bounded = row.extents.iter().all(|extent| extent.units > 0 && extent.end() < u64::MAX);
        if stored == row.units() && bounded { Ok(row) } else { Err(contradiction) }
    }
}

/// The part of `extents` that begins after `skip` units and is `take` units long.
pub(crate) fn cut(extents: &[Extent], mut skip: u64, mut take: u64) -> Vec<Extent> {
    let mut parts = Vec::with_capacity(1);
    for extent in extents {
        let units = u64::from(extent.units);
        if skip >= units {
            skip -= units;
            continue;
        }
        if take == 0 {
            break;
        }
        let part = (units - skip).min(take);
        parts.push(Extent { start: extent.start + skip, units: part as u32 });
        skip = 0;
        take -= part;
    }
    parts
}

/// Returns the first `len` bytes of `padded`, or `None` if `padded` is too short or any later byte is not
/// zero.
pub(crate) fn without_padding(padded: &[u8], len: u32) -> Option<&[u8]> {
    let (data, padding) = padded.split_at_checked(len as usize)?;
    padding.iter().all(|&byte| byte == 0).then_some(data)
}

fn get_chunk(fields: &mut Fields<'_>) -> Result<ChunkId, BadField> {
    Ok(ChunkId { object: ObjectId::from_bytes(fields.array()?), number: fields.u8()? })
}

/// The key of one row of a chunk.
pub(crate) fn chunk_key(chunk: ChunkId, row: u32) -> Bytes {
    let mut key = Vec::with_capacity(22);
    key.push(CHUNK_PREFIX);
    key.extend_from_slice(chunk.object.as_bytes());
    key.push(chunk.number);
    key.extend(row.to_be_bytes());
    Bytes::from(key)
}

/// Decodes the key of a chunk's row into the chunk id and the row number. Fails for any other kind of key.
pub(crate) fn chunk_of_key(key: &[u8]) -> Result<(ChunkId, u32), BadField> {
    let mut fields = Fields::new(key);
    fields.expect("key", CHUNK_PREFIX)?;
    let found = (get_chunk(&mut fields)?, u32::from_be_bytes(fields.array()?));
    fields.end()?;
    Ok(found)
}

/// Returns the exclusive upper bound of the keys of all chunk rows.
pub(crate) fn chunk_keys_end() -> Bytes {
    Bytes::from_static(&[CHUNK_PREFIX + 1])
}

/// Returns the key of the row that stores the owner of an unconfirmed chunk.
pub(crate) fn pending_key(chunk: ChunkId) -> Bytes {
    let mut key = Vec::with_capacity(18);
    key.push(PENDING_PREFIX);
    key.extend_from_slice(chunk.object.as_bytes());
    key.push(chunk.number);
    Bytes::from(key)
}

/// Decodes a key created by `pending_key`.
pub(crate) fn chunk_of_pending_key(key: &[u8]) -> Result<ChunkId, BadField> {
    let mut fields = Fields::new(key);
    fields.expect("key", PENDING_PREFIX)?;
    let chunk = get_chunk(&mut fields)?;
    fields.end()?;
    Ok(chunk)
}

/// Returns the key range of all rows that store the owners of unconfirmed chunks.
pub(crate) fn pending_keys() -> (Bytes, Bytes) {
    (Bytes::from_static(&[PENDING_PREFIX]), Bytes::from_static(&[PENDING_PREFIX + 1]))
}

/// The key of one page of the free map.
pub(crate) fn free_key(page: u32) -> Bytes {
    let mut key = vec![FREE_PREFIX];
    key.extend(page.to_be_bytes());
    Bytes::from(key)
}

/// Decodes the key of a free map page into the page number.
pub(crate) fn page_of_free_key(key: &[u8]) -> Result<u32, BadField> {
    let mut fields = Fields::new(key);
    fields.expect("key", FREE_PREFIX)?;
    let page = u32::from_be_bytes(fields.array()?);
    fields.end()?;
    Ok(page)
}

/// Returns the key range of all pages of the free map.
pub(crate) fn free_keys() -> (Bytes, Bytes) {
    (Bytes::from_static(&[FREE_PREFIX]), Bytes::from_static(&[FREE_PREFIX + 1]))
}

/// Returns the key of the marker row that the chunk table contains after it has lost rows.
pub(crate) fn lost_rows_key() -> Bytes {
    Bytes::from_static(b"L")
}

/// Encodes the value of the row at `lost_rows_key`: the ranges of object ids that may have lost chunks.
pub(crate) fn encode_objects(ranges: &BTreeSet<(ObjectId, ObjectId)>) -> Bytes {
    let ids = ranges.iter().flat_map(|(first, last)| [*first.as_bytes(), *last.as_bytes()]);
    Bytes::from(ids.flatten().collect::<Vec<u8>>())
}

/// Decodes the ranges of object ids that `encode_objects` has encoded.
pub(crate) fn decode_objects(value: &[u8]) -> Result<BTreeSet<(ObjectId, ObjectId)>, BadField> {
    let mut fields = Fields::new(value);
    let mut ranges = BTreeSet::new();
    while !fields.is_empty() {
        ranges.insert((ObjectId::from_bytes(fields.array()?), ObjectId::from_bytes(fields.array()?)));
    }
    Ok(ranges)
}

/// The first and the last object that may have chunks in a range of keys.
pub(crate) fn objects_between(keys: &Range<Bytes>) -> Option<(ObjectId, ObjectId)> {
    let (first, last) = names_between(CHUNK_PREFIX, keys)?;
    Some((ObjectId::from_bytes(first), ObjectId::from_bytes(last)))
}

/// The pages of the free map that may be in a range of keys.
pub(crate) fn free_pages_between(keys: &Range<Bytes>) -> Option<RangeInclusive<u32>> {
    let (first, last) = names_between(FREE_PREFIX, keys)?;
    Some(u32::from_be_bytes(first)..=u32::from_be_bytes(last))
}

/// Returns the `BYTES` bytes after `prefix` in the first and in the last key with this prefix that can lie in
/// the range `keys`. Returns `None` if the range cannot contain such keys.
fn names_between<const BYTES: usize>(prefix: u8, keys: &Range<Bytes>) -> Option<([u8; BYTES], [u8; BYTES])> {
    let name = |key: &Bytes| match key.first()?.cmp(&prefix) {
        Ordering::Less => Some([0; BYTES]),
        Ordering::Equal => key.get(1..=BYTES)?.try_into().ok(),
        Ordering::Greater => Some([u8::MAX; BYTES]),
    };
    let has_some = *keys.start.first()? <= prefix && *keys.end.first()? >= prefix;
    has_some.then_some((name(&keys.start)?, name(&keys.end)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(blocks: u32) -> ChunkEntry {
        // Blocks of three units, the last of one. Extents of seven units with gaps between them.
        let units = u64::from(blocks - 1) * 3 + 1;
        let mut extents = Vec::new();
        let mut left = units;
        while left > 0 {
            let take = left.min(7);
            extents.push(Extent { start: extents.len() as u64 * 10, units: take as u32 });
            left -= take;
        }
        let sums: Vec<u8> = (0..blocks * 16).map(|i| i as u8).collect();
        let entry = ChunkEntry {
            scheme: ChecksumScheme::of_blocks(buckets_ring::format::BlockChecksum::Xxh3),
            block_bytes: 12_000,
            last_block_bytes: 5,
            blocks,
            extents,
            checksums: Bytes::from(sums),
        };
        assert!(entry.is_consistent());
        entry
    }

    #[test]
    fn rows_decode_as_encoded_and_cover_every_block_once() {
        let entry = entry(150);
        let mut extents = Vec::new();
        let mut sums = Vec::new();
        for number in 0..entry.rows() {
            let row = entry.row(number, 9);
            assert_eq!(Row::decode(number, &row.encode()), Ok(row.clone()));
            assert!(Row::peek_extents(&row.encode()).unwrap().eq(row.extents.iter().copied()));
            for block in row.first_block..row.end_block() {
                assert_eq!(row.first_unit_of(block), row.extents_of(block, block + 1)[0].start);
                extents.extend(row.extents_of(block, block + 1));
                sums.extend_from_slice(row.checksums_of(block));
            }
        }
        let unit = |list: &[Extent]| -> Vec<u64> { list.iter().flat_map(|e| e.start..e.end()).collect() };
        assert_eq!(unit(&extents), unit(&entry.extents));
        assert_eq!(sums, entry.checksums);
    }

    #[test]
    fn rows_have_the_checksums_of_their_slices() {
        // Three slices in each block, and two in the last.
        let entry = ChunkEntry {
            scheme: ChecksumScheme::of_code(3).unwrap(),
            block_bytes: 86_016,
            last_block_bytes: 32_769,
            blocks: 66,
            extents: vec![Extent { start: 5, units: 65 * 21 + 9 }],
            checksums: (0..65 * 3 + 2).flat_map(|slice| [slice; 16]).collect(),
        };
        assert!(entry.is_consistent());
        let [first, second] =
            [0, 1].map(|number| Row::decode(number, &entry.row(number, 9).encode()).unwrap());
        assert_eq!(first.checksums_of(63), [[189; 16], [190; 16], [191; 16]].concat());
        assert_eq!(second.checksums_of(64), [[192; 16], [193; 16], [194; 16]].concat());
        assert_eq!(second.checksums_of(65), [[195; 16], [196; 16]].concat());
    }

    #[test]
    fn inconsistent_rows_are_refused() {
        let value = entry(10).row(0, 9).encode();
        assert!(Row::decode(1, &value).is_err());
        for end in 0..value.len() {
            assert!(Row::decode(0, &value.slice(..end)).is_err(), "cut at {end}");
        }
        for at in [0, 1, 2, 4, 10, 14, 32] {
            let mut wrong = value.to_vec();
            wrong[at] ^= 0x81;
            assert!(Row::decode(0, &Bytes::from(wrong)).is_err(), "byte {at}");
        }
    }

    #[test]
    fn keys_sort_by_object_number_row() {
        let id = |object: u8, number| ChunkId { object: ObjectId::from_bytes([object; 16]), number };
        let keys = [
            chunk_key(id(1, 0), 0),
            chunk_key(id(1, 0), 256),
            chunk_key(id(1, 1), 0),
            chunk_key(id(2, 0), 0),
        ];
        assert!(keys.is_sorted() && keys[3] < chunk_keys_end());
        assert_eq!(chunk_of_key(&keys[1]), Ok((id(1, 0), 256)));
        assert_eq!(chunk_of_pending_key(&pending_key(id(3, 4))), Ok(id(3, 4)));
        assert_eq!(page_of_free_key(&free_key(70_000)), Ok(70_000));
        assert!(chunk_of_key(&free_key(1)).is_err());
    }

    #[test]
    fn a_range_of_keys_has_objects_and_pages() {
        let object = |byte| ObjectId::from_bytes([byte; 16]);
        let key = |byte| chunk_key(ChunkId { object: object(byte), number: 7 }, 1);
        assert_eq!(objects_between(&(key(3)..key(5))), Some((object(3), object(5))));
        assert_eq!(free_pages_between(&(key(3)..key(5))), None);
        assert_eq!(objects_between(&(key(3)..free_key(9))), Some((object(3), object(255))));
        assert_eq!(free_pages_between(&(key(3)..free_key(9))), Some(0..=9));
        let pending = pending_key(ChunkId { object: object(1), number: 0 });
        assert_eq!(objects_between(&(free_key(9)..pending.clone())), None);
        assert_eq!(free_pages_between(&(free_key(9)..pending)), Some(9..=u32::MAX));
    }

    #[test]
    fn ranges_of_objects_decode_as_encoded() {
        let object = |byte| ObjectId::from_bytes([byte; 16]);
        let ranges = BTreeSet::from([(object(1), object(1)), (object(3), object(255))]);
        let value = encode_objects(&ranges);
        assert_eq!(decode_objects(&value), Ok(ranges));
        assert!(decode_objects(&value[1..]).is_err());
    }
}
