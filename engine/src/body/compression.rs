//! Compression of bodies.
//!
//! What must hold:
//! - A body is compressed with zstd in independent blocks of [`BLOCK_BYTES`], so a range read needs only the
//!   blocks that it touches. A block that does not shrink is stored uncompressed.
//! - Each block is preceded by its stored length. The last block is followed by an index, which holds the end
//!   offset of every block except the last. A whole body is read without the index, while a range read looks
//!   up its start and end there.
//! - Damaged lengths, blocks and index entries cause errors. A block never needs more memory than its
//!   uncompressed size.
//! - The digests and lengths that clients see are those of the uncompressed body.

use crate::api::{BodyBlock, BodyError, BodySource, ObjectError};
use crate::body::block_reader::{BlockReader, BlockStream};
use crate::digest::BodyDigest;
use crate::digest::lanes::{BodyHash, Lanes};
use buckets_env::{AlignedBuf, AlignedBytes};
use buckets_md5::Md5;
use bytes::{BufMut, Bytes};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, Read};
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;
use zstd::bulk::{Compressor, Decompressor};

/// The uncompressed size of a block. Compressing a block takes less than a millisecond, after which other
/// tasks may run.
pub(crate) const BLOCK_BYTES: u64 = 128 << 10;
/// The memory needed to compress or decompress a body: the block being processed, plus the previous or next
/// block.
pub(crate) const MEMORY_BYTES: usize = 2 * BLOCK_BYTES as usize;
/// The size of the length field that precedes each block.
const LENGTH_BYTES: u64 = 4;
/// The size of one index entry.
const ENTRY_BYTES: u64 = 8;
/// The fastest of zstd's normal levels.
const LEVEL: i32 = 1;

/// Compresses and decompresses blocks. Each core has a single instance, because the zstd tables take a
/// megabyte.
pub(crate) struct Zstd {
    compressor: RefCell<Compressor<'static>>,
    decompressor: RefCell<Decompressor<'static>>,
}

impl Default for Zstd {
    fn default() -> Zstd {
        let mut compressor = Compressor::default();
        if compressor.set_compression_level(LEVEL).is_err() {
            unreachable!("zstd has this level");
        }
        Zstd { compressor: RefCell::new(compressor), decompressor: RefCell::default() }
    }
}

impl Zstd {
    /// Compresses a block. Returns `None` if the block does not shrink.
    fn compress(&self, block: &[u8]) -> Option<AlignedBytes> {
        let mut compressed = AlignedBuf::with_len(block.len().saturating_sub(1));
        let len = self.compressor.borrow_mut().compress_to_buffer(block, &mut compressed[..]).ok()?;
        compressed.set_len(len);
        Some(compressed.freeze())
    }

    /// Compresses the first block of a body. Returns `None` if the block shrinks by less than 1/8, because
    /// the rest of the body is then unlikely to compress well.
    pub(crate) fn compress_first(&self, block: &[u8]) -> Option<AlignedBytes> {
        self.compress(block).filter(|compressed| compressed.len() <= block.len() - block.len() / 8)
    }

    /// Decompresses a block whose uncompressed size is `len`.
    fn decompress(&self, stored: &[u8], len: usize) -> Result<AlignedBytes, ObjectError> {
        let mut block = AlignedBuf::with_len(len);
        match self.decompressor.borrow_mut().decompress_to_buffer(stored, &mut block[..]) {
            Ok(filled) if filled == len => Ok(block.freeze()),
            _ => Err(damaged()),
        }
    }
}

/// Returns the length that a body would have if it were stored compressed. This function blocks, so it must
/// not run on a core.
pub fn compressed_len(mut body: impl Read) -> io::Result<u64> {
    let zstd = Zstd::default();
    let mut block = Vec::new();
    let mut len = 0;
    while body.by_ref().take(BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        let stored = zstd.compress(&block).map_or(block.len(), |compressed| compressed.len());
        len += LENGTH_BYTES + stored as u64 + ENTRY_BYTES;
        block.clear();
    }
    Ok(len.saturating_sub(ENTRY_BYTES))
}

fn damaged() -> ObjectError {
    ObjectError::Internal("a compressed part is damaged".into())
}

/// Reads the next block of a body. Only the last block is shorter than `BLOCK_BYTES`.
pub(crate) async fn read_block(body: &mut dyn BodySource) -> Result<AlignedBytes, BodyError> {
    let mut block = AlignedBuf::with_len(BLOCK_BYTES as usize);
    let mut filled = 0;
    while filled < block.len() {
        match body.fill(&mut block[filled..]).await? {
            0 => break,
            count => filled += count,
        }
    }
    block.set_len(filled);
    Ok(block.freeze())
}

/// Compresses a client's body as it is read, and computes its digests.
pub(crate) struct CompressingStream<'a> {
    zstd: &'a Zstd,
    body: &'a mut dyn BodySource,
    digest: &'a mut BodyDigest,
    /// The running MD5, or `None` if no MD5 is needed.
    md5: Option<BodyHash<Md5>>,
    /// The number of uncompressed bytes read so far. `sizes` is the allowed range for the total.
    size: u64,
    sizes: RangeInclusive<u64>,
    has_ended: bool,
    /// Output blocks that are waiting to be returned.
    ready: VecDeque<BodyBlock>,
    /// The offset in the compressed body at which the most recent block ends.
    end: u64,
    index: Vec<u8>,
}

impl<'a> CompressingStream<'a> {
    /// Starts compressing a body of `size` bytes, even if its first block does not shrink.
    pub(crate) async fn with_known_size(
        zstd: &'a Zstd,
        md5_lanes: &Rc<Lanes<Md5>>,
        size: u64,
        body: &'a mut dyn BodySource,
        digest: &'a mut BodyDigest,
    ) -> Result<CompressingStream<'a>, ObjectError> {
        let first = read_block(body).await?;
        let stored = zstd.compress(&first).unwrap_or_else(|| first.clone());
        CompressingStream::start(zstd, md5_lanes, (first, stored), size..=size, body, digest).await
    }

    /// Starts compressing a body whose first block has already been read. `first` holds that block in
    /// uncompressed and in compressed form. The length of the body must be within `sizes`.
    pub(crate) async fn start(
        zstd: &'a Zstd,
        md5_lanes: &Rc<Lanes<Md5>>,
        first: (AlignedBytes, AlignedBytes),
        sizes: RangeInclusive<u64>,
        body: &'a mut dyn BodySource,
        digest: &'a mut BodyDigest,
    ) -> Result<CompressingStream<'a>, ObjectError> {
        let mut stream = CompressingStream {
            zstd,
            body,
            md5: digest
                .needs_md5()
                .then(|| md5_lanes.begin((sizes.start() == sizes.end()).then_some(*sizes.end()))),
            digest,
            size: 0,
            sizes,
            has_ended: false,
            ready: VecDeque::new(),
            end: 0,
            index: Vec::new(),
        };
        stream.add(first.0, Some(first.1)).await?;
        Ok(stream)
    }

    /// Returns the number of uncompressed bytes read so far.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// The length of the compressed body, if its end was already read.
    pub(crate) fn stored_len(&self) -> Option<u64> {
        self.has_ended.then_some(self.end + self.index.len() as u64)
    }

    async fn add(
        &mut self,
        block: AlignedBytes,
        compressed: Option<AlignedBytes>,
    ) -> Result<(), ObjectError> {
        self.has_ended = (block.len() as u64) < BLOCK_BYTES;
        self.size += block.len() as u64;
        if self.size > *self.sizes.end() {
            return Err(ObjectError::TooLarge);
        }
        if self.has_ended && self.size < *self.sizes.start() {
            return Err(BodyError::Incomplete.into());
        }
        if !block.is_empty() {
            self.digest.update_all_but_md5(&block);
            if let Some(md5) = &self.md5 {
                md5.update(vec![block.clone()], self.has_ended).await;
            }
            if self.end > 0 {
                self.index.put_u64_le(self.end);
            }
            let stored = compressed.unwrap_or(block);
            self.end += LENGTH_BYTES + stored.len() as u64;
            let length = Bytes::copy_from_slice(&(stored.len() as u32).to_le_bytes());
            self.ready.extend([BodyBlock::Inline(length), BodyBlock::Chunk(stored)]);
        }
        if self.has_ended {
            if let Some(md5) = self.md5.take() {
                self.digest.set_md5(md5.finish().await);
            }
            if !self.index.is_empty() {
                self.ready.push_back(BodyBlock::Inline(self.index.clone().into()));
            }
        }
        Ok(())
    }
}

impl BlockStream for CompressingStream<'_> {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        while self.ready.is_empty() && !self.has_ended {
            let block = read_block(self.body).await?;
            let compressed = self.zstd.compress(&block);
            self.add(block, compressed).await?;
        }
        Ok(self.ready.pop_front())
    }
}

/// Reads a range of a compressed part.
pub(crate) struct DecompressingStream<S> {
    zstd: Rc<Zstd>,
    stored: BlockReader<S>,
    /// The number of the next block.
    number: u64,
    /// The range of the uncompressed body that has yet to be returned.
    wanted: Range<u64>,
    size: u64,
    /// The stored size of the block that was returned last, with its length field.
    last_stored_bytes: usize,
}

impl<S: BlockStream> DecompressingStream<S> {
    /// Opens a stream over `range` of the uncompressed body, which has `size` bytes and must contain `range`.
    /// The callback `open` reads a range of the compressed body, which has `stored_len` bytes.
    pub(crate) async fn open(
        zstd: Rc<Zstd>,
        range: Range<u64>,
        size: u64,
        stored_len: u64,
        open: impl Fn(Range<u64>) -> Result<S, ObjectError>,
    ) -> Result<DecompressingStream<S>, ObjectError> {
        let blocks = size.div_ceil(BLOCK_BYTES);
        let index_bytes = blocks.saturating_sub(1) * ENTRY_BYTES;
        let index = stored_len.checked_sub(index_bytes).ok_or_else(damaged)?;
        let end_of = async |count: u64| {
            if count == 0 || count == blocks {
                return Ok::<u64, ObjectError>(if count == 0 { 0 } else { index });
            }
            let entry = index + (count - 1) * ENTRY_BYTES;
            let entry = open(entry..entry + ENTRY_BYTES)?;
            let end = BlockReader::new(entry).read_exact(ENTRY_BYTES as usize).await?;
            Ok(u64::from_le_bytes(end.try_into().map_err(|_| damaged())?))
        };
        let number = range.start / BLOCK_BYTES;
        let start = end_of(number).await?;
        let end = end_of(range.end.div_ceil(BLOCK_BYTES)).await?;
        if start > end || end > index {
            return Err(damaged());
        }
        Ok(DecompressingStream {
            zstd,
            stored: BlockReader::new(open(start..end)?),
            number,
            wanted: range,
            size,
            last_stored_bytes: 0,
        })
    }
}

impl<S: BlockStream> BlockStream for DecompressingStream<S> {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        if self.wanted.is_empty() {
            return Ok(None);
        }
        let start = self.number * BLOCK_BYTES;
        let len = BLOCK_BYTES.min(self.size - start) as usize;
        let length = self.stored.read_exact(LENGTH_BYTES as usize).await?;
        let stored_len = u32::from_le_bytes(length.try_into().map_err(|_| damaged())?) as usize;
        if stored_len > len {
            return Err(damaged());
        }
        let stored = self.stored.read_exact(stored_len).await?;
        self.last_stored_bytes = LENGTH_BYTES as usize + stored_len;
        self.number += 1;
        let end = self.wanted.end.min(start + len as u64);
        let wanted = (self.wanted.start - start) as usize..(end - start) as usize;
        self.wanted.start = end;
        Ok(Some(if stored_len == len {
            BodyBlock::Inline(Bytes::from(stored).slice(wanted))
        } else {
            BodyBlock::Chunk(self.zstd.decompress(&stored, len)?.slice(wanted))
        }))
    }

    fn read_ahead(&mut self, before: usize) -> Option<usize> {
        self.stored.read_ahead(before)
    }

    /// The `unused` bytes must belong to the last block, which is read and decompressed again.
    fn release_buffers(&mut self, unused: usize) -> bool {
        let is_released = self.stored.release_buffers(if unused == 0 { 0 } else { self.last_stored_bytes });
        if is_released && unused > 0 {
            self.number -= 1;
            self.wanted.start -= unused as u64;
        }
        is_released
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Filling;
    use crate::api::{ChecksumAlgorithm, ETagDigest};
    use buckets_env::Env;
    use buckets_env::sim::{SimRng, Simulation};
    use std::cell::Cell;

    const BLOCK: usize = BLOCK_BYTES as usize;

    struct Body(Vec<u8>);

    impl BodySource for Body {
        fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
            Box::pin(async move {
                let count = self.0.len().min(buf.len()).min(50_007);
                buf[..count].copy_from_slice(&self.0[..count]);
                self.0.drain(..count);
                Ok(count)
            })
        }
    }

    /// Stored bytes in pieces.
    struct Pieces(VecDeque<Bytes>);

    impl BlockStream for Pieces {
        async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
            Ok(self.0.pop_front().map(BodyBlock::Inline))
        }
    }

    /// Text, and in some blocks random bytes. The first block is text.
    fn body(random: &mut SimRng, len: usize) -> Vec<u8> {
        let mut body: Vec<u8> = (0..len).map(|at| b"a line of a log\n"[(at + at / 1000) % 16]).collect();
        for block in body.chunks_mut(BLOCK).skip(1) {
            if random.one_in(2) {
                block.iter_mut().for_each(|byte| *byte = random.below(256) as u8);
            }
        }
        body
    }

    async fn compressed(env: &Env, zstd: &Zstd, plain: &[u8]) -> Vec<u8> {
        let lanes = Lanes::local(env.clone());
        let mut source = Body(plain.to_vec());
        let mut digest = BodyDigest::new(ETagDigest::Md5, None, ChecksumAlgorithm::Crc32);
        let first = read_block(&mut source).await.unwrap();
        let first = (first.clone(), zstd.compress_first(&first).unwrap());
        let sizes = plain.len() as u64..=plain.len() as u64;
        let stream = CompressingStream::start(zstd, &lanes, first, sizes, &mut source, &mut digest);
        let mut stream = stream.await.unwrap();
        let mut stored = Vec::new();
        while let Some(block) = stream.next().await.unwrap() {
            assert!(!block.is_empty());
            stored.extend_from_slice(&block);
        }
        assert_eq!((stream.size(), stream.stored_len()), (plain.len() as u64, Some(stored.len() as u64)));
        let digested = digest.finish(None, None).unwrap();
        let mut md5 = Md5::new();
        md5.update(plain);
        assert_eq!((digested.size, digested.etag.digest), (plain.len() as u64, md5.finish()));
        stored
    }

    /// Reads a range, and counts the stored bytes that this takes.
    async fn read(
        zstd: &Rc<Zstd>,
        stored: &[u8],
        size: usize,
        range: Range<usize>,
    ) -> Result<(Vec<u8>, u64), ObjectError> {
        let opened = Cell::new(0);
        let open = |range: Range<u64>| {
            opened.set(opened.get() + range.end - range.start);
            let bytes = &stored[range.start as usize..range.end as usize];
            Ok(Pieces(bytes.chunks(33_333).map(Bytes::copy_from_slice).collect()))
        };
        let range = range.start as u64..range.end as u64;
        let stored_len = stored.len() as u64;
        let mut stream =
            DecompressingStream::open(zstd.clone(), range, size as u64, stored_len, open).await?;
        let mut read = Vec::new();
        while let Some(block) = stream.next().await? {
            read.extend_from_slice(&block);
        }
        Ok((read, opened.get()))
    }

    fn run(seed: u64, test: impl AsyncFnOnce(Env, Rc<Zstd>, SimRng)) {
        let simulation = Simulation::new(seed);
        let random = simulation.rng();
        simulation.node("a").run(0, |env| test(env, Rc::default(), random));
    }

    #[test]
    fn every_range_of_every_body_is_read_back() {
        run(1, async |env, zstd, mut random| {
            let edges = [1, 2, 1000, BLOCK - 1, BLOCK, BLOCK + 1, 2 * BLOCK, 3 * BLOCK - 1, 4 * BLOCK + 7];
            let others: Vec<usize> = (0..10).map(|_| 1000 + random.below(600_000) as usize).collect();
            for len in edges.into_iter().skip(2).chain(others) {
                let plain = body(&mut random, len);
                let stored = compressed(&env, &zstd, &plain).await;
                assert!(stored.len() <= plain.len(), "{} of {len}", stored.len());
                let mut ends: Vec<usize> = edges.into_iter().chain([0, len - 1, len]).collect();
                ends.extend((0..5).map(|_| random.below(len as u64) as usize));
                ends.retain(|end| *end <= len);
                for (start, end) in ends.iter().flat_map(|start| ends.iter().map(move |end| (*start, *end))) {
                    if start < end {
                        let (read, _) = read(&zstd, &stored, len, start..end).await.unwrap();
                        assert!(read == plain[start..end], "{start}..{end} of {len}");
                    }
                }
            }
        });
    }

    #[test]
    fn a_range_reads_only_its_blocks() {
        run(2, async |env, zstd, _| {
            let plain: Vec<u8> = (0..20 * BLOCK).map(|at| (at / 10) as u8).collect();
            let stored = compressed(&env, &zstd, &plain).await;
            let (_, all) = read(&zstd, &stored, plain.len(), 0..plain.len()).await.unwrap();
            // A whole body is read without the index.
            assert_eq!(all, stored.len() as u64 - 19 * ENTRY_BYTES);
            let (_, one) = read(&zstd, &stored, plain.len(), 7 * BLOCK..7 * BLOCK + 1).await.unwrap();
            assert!(one < all / 15, "{one} of {all}");
        });
    }

    #[test]
    fn damaged_lengths_are_errors_and_nothing_panics() {
        run(3, async |env, zstd, mut random| {
            let plain = body(&mut random, 5 * BLOCK + 1000);
            let stored = compressed(&env, &zstd, &plain).await;
            let index = stored.len() - 5 * ENTRY_BYTES as usize;
            for _ in 0..300 {
                let mut damaged = stored.clone();
                let is_in_index = random.one_in(2);
                let from = if is_in_index { index } else { 0 };
                damaged[from + random.below((stored.len() - from) as u64) as usize] ^=
                    1 + random.below(255) as u8;
                let start = random.below(plain.len() as u64) as usize;
                if let Ok((read, _)) = read(&zstd, &damaged, plain.len(), start..plain.len()).await {
                    assert_eq!(read.len(), plain.len() - start);
                    assert!(!is_in_index || read == plain[start..]);
                }
                let cut = random.below(stored.len() as u64) as usize;
                assert!(read(&zstd, &stored[..cut], plain.len(), 0..plain.len()).await.is_err());
            }
            // A length that does not belong to the body.
            assert!(read(&zstd, &stored, 6 * BLOCK, 0..6 * BLOCK).await.is_err());
            // A frame that decompresses to more than its block.
            let bomb = zstd::bulk::compress(&vec![0; 1 << 20], 1).unwrap();
            assert!(zstd.decompress(&bomb, BLOCK).is_err());
        });
    }

    #[test]
    fn a_body_of_the_wrong_length_is_refused() {
        run(4, async |env, zstd, mut random| {
            let plain = body(&mut random, 2 * BLOCK);
            let lanes = Lanes::local(env);
            for (sizes, expected) in [
                (0..=2 * BLOCK_BYTES - 1, ObjectError::TooLarge),
                (2 * BLOCK_BYTES + 1..=u64::MAX, ObjectError::Body(BodyError::Incomplete)),
            ] {
                let mut source = Body(plain.clone());
                let mut digest = BodyDigest::new(ETagDigest::Md5, None, ChecksumAlgorithm::Crc32);
                let first = read_block(&mut source).await.unwrap();
                let first = (first.clone(), zstd.compress_first(&first).unwrap());
                let stream = CompressingStream::start(&zstd, &lanes, first, sizes, &mut source, &mut digest);
                let mut stream = stream.await.unwrap();
                let error = loop {
                    match stream.next().await {
                        Ok(block) => assert!(block.is_some()),
                        Err(error) => break error,
                    }
                };
                assert_eq!(error, expected);
            }
        });
    }
}
