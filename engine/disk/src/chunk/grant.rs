//! Reads and verifies blocks that the disk's core has looked up, on any core.
//!
//! What must hold: only verified bytes are returned. An error names the block that does not verify.

use super::pins::{FailedRead, ReadPin};
use super::space::{Part, SpaceView};
use crate::chunk_entry::Row;
use crate::counters::add;
use crate::error::ChunkReadError;
use crate::limits::{IO_BYTES_MAX, UNIT_BYTES};
use buckets_env::{AlignedBuf, AlignedBytes, Env};
use buckets_ring::format::BlockChecksum;
use buckets_stripe::checksum::{ChunkIdentity, checksum};
use std::io;
use std::ops::Range;

/// A verified block.
#[derive(Clone, Debug)]
pub struct Block {
    /// At least `len` bytes. What a disk returns is padded with zeroes to whole pages.
    pub data: AlignedBytes,
    /// Length without padding, in bytes.
    pub len: u32,
}

/// The right to read some blocks of a chunk, which can be sent to another core. Their space is not reused until it is dropped.
pub struct ReadGrant {
    pub(super) identity: ChunkIdentity,
    pub(super) space: SpaceView,
    /// The positions and checksums of `blocks`.
    pub(super) rows: Vec<Row>,
    pub(super) blocks: Range<u32>,
    pub(super) pin: ReadPin,
    /// The verified blocks, if the disk has read them ahead.
    pub(super) read_ahead: Option<Vec<Block>>,
}

/// Consecutive blocks that one read can get.
struct Group {
    first: u32,
    end: u32,
    part: Part,
}

impl ReadGrant {
    /// Reads and verifies the blocks on the core of `env`. The disk counts them, and any damage.
    pub async fn read(self, env: &Env) -> Result<Vec<Block>, ChunkReadError> {
        if let Some(blocks) = self.read_ahead {
            return Ok(blocks);
        }
        let mut blocks = Vec::with_capacity(self.blocks.len());
        for row in &self.rows {
            let first = self.blocks.start.max(row.first_block);
            let end = self.blocks.end.min(row.end_block());
            blocks.extend(self.read_row(env, row, first, end).await?);
        }
        Ok(blocks)
    }

    /// Reads the blocks `first..end` of a row, with one read for up to 1 MiB of adjacent blocks, and all reads at once.
    async fn read_row(
        &self,
        env: &Env,
        row: &Row,
        first: u32,
        end: u32,
    ) -> Result<Vec<Block>, ChunkReadError> {
        let (groups, scattered) =
            self.groups(row, first, end).ok_or(ChunkReadError::Damaged { block: first })?;
        let together = futures::future::join_all(groups.iter().map(|group| self.read_group(env, row, group)));
        let apart = futures::future::join_all(
            scattered.into_iter().map(|block| self.read_scattered(env, row, block)),
        );
        let (together, apart) = futures::future::join(together, apart).await;
        let mut blocks: Vec<(u32, Block)> = Vec::with_capacity((end - first) as usize);
        for (group, read) in groups.iter().zip(together) {
            blocks.extend((group.first..).zip(read?));
        }
        for read in apart {
            blocks.push(read?);
        }
        blocks.sort_by_key(|(number, _)| *number);
        Ok(blocks.into_iter().map(|(_, block)| block).collect())
    }

    /// Separates blocks that adjacent reads can get from those that are scattered themselves. `None` where a unit does not exist.
    fn groups(&self, row: &Row, first: u32, end: u32) -> Option<(Vec<Group>, Vec<u32>)> {
        let mut groups: Vec<Group> = Vec::with_capacity(1);
        let mut scattered = Vec::new();
        for block in first..end {
            let parts = self.space.parts(&row.extents_of(block, block + 1))?;
            let [part] = parts[..] else {
                scattered.push(block);
                continue;
            };
            match groups.last_mut() {
                Some(group)
                    if group.end == block
                        && group.part.file == part.file
                        && group.part.offset + group.part.bytes as u64 == part.offset
                        && group.part.bytes + part.bytes <= IO_BYTES_MAX =>
                {
                    group.end += 1;
                    group.part.bytes += part.bytes;
                }
                _ => groups.push(Group { first: block, end: block + 1, part }),
            }
        }
        Some((groups, scattered))
    }

    async fn read_group(&self, env: &Env, row: &Row, group: &Group) -> Result<Vec<Block>, ChunkReadError> {
        let whole = self.read_part(env, group.part, group.first).await?.freeze();
        let mut at = 0;
        let mut blocks = Vec::with_capacity((group.end - group.first) as usize);
        for block in group.first..group.end {
            let bytes = row.units_between(block, block + 1) as usize * UNIT_BYTES as usize;
            let padded = whole.slice(at..at + bytes);
            at += bytes;
            blocks.push(self.verify(row, block, padded)?);
            env.yield_if_needed().await;
        }
        Ok(blocks)
    }

    /// Reads a block in several pieces, and joins them in memory.
    async fn read_scattered(&self, env: &Env, row: &Row, block: u32) -> Result<(u32, Block), ChunkReadError> {
        let damaged = || ChunkReadError::Damaged { block };
        let parts = self.space.parts(&row.extents_of(block, block + 1)).ok_or_else(damaged)?;
        let mut whole = AlignedBuf::with_len(parts.iter().map(|part| part.bytes).sum());
        let mut at = 0;
        for part in parts {
            let piece = self.read_part(env, part, block).await?;
            whole[at..at + piece.len()].copy_from_slice(&piece);
            at += piece.len();
        }
        Ok((block, self.verify(row, block, whole.freeze())?))
    }

    async fn read_part(&self, env: &Env, part: Part, block: u32) -> Result<AlignedBuf, ChunkReadError> {
        let read =
            self.space.read(env, part).await.inspect_err(|_| self.note_failure(self.blocks.clone(), part));
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                add(&self.pin.counters.blocks_damaged, 1);
                ChunkReadError::Damaged { block }
            }
            _ => {
                add(&self.pin.counters.read_errors, 1);
                ChunkReadError::Io { what: error.to_string().into() }
            }
        })
    }

    fn note_failure(&self, blocks: Range<u32>, part: Part) {
        let failure = FailedRead { first: blocks.start, count: blocks.end - blocks.start, file: part.file };
        self.pin.counters.failure.set(Some(failure));
    }

    fn verify(&self, row: &Row, block: u32, padded: AlignedBytes) -> Result<Block, ChunkReadError> {
        let identity = &self.identity;
        let counters = &self.pin.counters;
        if !is_intact(row.kind, identity, block, &padded, row.bytes_of(block), row.checksum(block)) {
            add(&counters.blocks_damaged, 1);
            if let Some(&[part, ..]) = self.space.parts(&row.extents_of(block, block + 1)).as_deref() {
                self.note_failure(block..block + 1, part);
            }
            tracing::debug!(disk = %identity.disk, object = %identity.object, chunk = identity.chunk, block, "a block does not verify");
            return Err(ChunkReadError::Damaged { block });
        }
        add(&counters.block_reads, 1);
        add(&counters.block_read_bytes, padded.len() as u64);
        Ok(Block { data: padded, len: row.bytes_of(block) })
    }
}

/// Whether a block of `len` bytes is padded with zeroes, and its checksum begins with `expected`.
pub(crate) fn is_intact(
    kind: BlockChecksum,
    identity: &ChunkIdentity,
    block: u32,
    padded: &[u8],
    len: u32,
    expected: &[u8],
) -> bool {
    assert!(!expected.is_empty());
    let (data, padding) = padded.split_at(len as usize);
    checksum(kind, identity, block, data).as_bytes().starts_with(expected)
        && padding.iter().all(|&byte| byte == 0)
}
