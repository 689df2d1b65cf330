//! Verifies all blocks in the order of their positions, for hard disks. The blocks and their checksums are
//! collected from the chunk table in batches (see `order`).
//!
//! What must hold: a block that matches its collected checksum is not looked up in the chunk table again,
//! because each lookup could cost a seek. Any other block counts as damaged only if a normal read also fails,
//! because the block may have been deleted or rewritten elsewhere since its batch was collected.

use super::Chunks;
use super::order::{BlocksInOrder, PlacedBlock};
use super::span::{Span, copy_units};
use crate::chunk_entry::without_padding;
use crate::counters::add;
use crate::error::ChunkReadError;
use crate::limits::UNIT_BYTES;
use buckets_ring::id::ObjectId;

/// The maximum number of units that are read at once. On a hard disk, such a read takes three times as long
/// as a seek.
const READ_UNITS_MAX: u64 = (4 << 20) / UNIT_BYTES;
/// Gaps between blocks that are longer than this many units are skipped instead of read.
const GAP_UNITS_MAX: u64 = (1 << 20) / UNIT_BYTES;

/// Verifies the finished chunks in the order of their blocks' positions on the disk. May miss chunks that are
/// written or deleted during the scrub.
pub struct OrderedScrub {
    blocks: BlocksInOrder,
}

/// The result of one step of an `OrderedScrub`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubbedSpan {
    /// Bytes read from the chunk space. Zero for a step that only scans the chunk table for the next blocks.
    pub bytes: u64,
    /// The objects with blocks that failed verification.
    pub damaged: Vec<ObjectId>,
    /// The first and the last object whose rows in the chunk table may be damaged.
    pub unreadable: Option<(ObjectId, ObjectId)>,
}

impl Chunks {
    /// Starts a scrub in position order at the unit `from_unit`. Sorting the blocks uses at most
    /// `memory_bytes` of memory.
    pub fn scrub_in_order(&self, from_unit: u64, memory_bytes: usize) -> OrderedScrub {
        OrderedScrub { blocks: BlocksInOrder::new(self, from_unit, memory_bytes, false) }
    }
}

impl OrderedScrub {
    /// Returns the scrub's position: all blocks that begin before this unit have been verified. Pass the
    /// position to [`Chunks::scrub_in_order`] to resume after a restart.
    pub fn position(&self) -> u64 {
        self.blocks.position()
    }

    /// Performs the next step of the scrub. Returns `None` once all blocks that begin before the unit `end`
    /// are verified. `end` may increase from call to call.
    pub async fn next(&mut self, end: u64) -> Option<ScrubbedSpan> {
        let first = self.position();
        if first >= end {
            return None;
        }
        if !self.blocks.has_batch() {
            let unreadable = self.blocks.search(end).await.err();
            return Some(ScrubbedSpan { unreadable, ..ScrubbedSpan::default() });
        }
        let mut blocks = Vec::new();
        let mut until = first;
        while let Some(block) = self.blocks.take_if(|block| {
            block.unit <= until + GAP_UNITS_MAX && block.units().end <= first + READ_UNITS_MAX
        }) {
            until = until.max(block.units().end);
            blocks.push(block);
        }
        let chunks = &self.blocks.chunks;
        let span = chunks.read_span(first..until).await;
        let mut scrubbed = ScrubbedSpan { bytes: (until - first) * UNIT_BYTES, ..ScrubbedSpan::default() };
        for block in &blocks {
            if chunks.is_damaged(block, &span).await {
                scrubbed.damaged.push(block.chunk.object);
            }
            chunks.inner.env.yield_if_needed().await;
        }
        scrubbed.damaged.dedup();
        Some(scrubbed)
    }
}

impl Chunks {
    /// Verifies a block, updates the scrub counters, and returns whether the block is damaged.
    async fn is_damaged(&self, block: &PlacedBlock, span: &Span) -> bool {
        let PlacedBlock { chunk, number, len, scheme, .. } = *block;
        let is_in_span = copy_units([span], block.units()).is_some_and(|padded| {
            let Some(data) = without_padding(&padded, len) else { return false };
            let mut checksums = Vec::new();
            scheme.put(&self.identity(chunk), number, data, &mut checksums);
            scheme.fold(&checksums) == block.checksum
        });
        let counters = &self.inner.counters;
        let bytes = (block.units().end - block.unit) * UNIT_BYTES;
        let is_damaged = if is_in_span {
            add(&counters.block_reads, 1);
            add(&counters.block_read_bytes, bytes);
            false
        } else {
            match self.read_blocks(chunk, number, 1).await {
                Err(ChunkReadError::Missing) => return false,
                read => read.is_err(),
            }
        };
        add(&counters.scrubbed_blocks, 1);
        add(&counters.scrubbed_bytes, bytes);
        add(&counters.scrubbed_chunks, block.is_last.into());
        add(&counters.scrub_damaged_blocks, is_damaged.into());
        is_damaged
    }
}

const _: () = assert!(crate::limits::BLOCK_BYTES_MAX as u64 <= READ_UNITS_MAX * UNIT_BYTES);
