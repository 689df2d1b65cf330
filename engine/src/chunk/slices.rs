//! Serves a client's short range by reading only the slices that contain it, instead of whole blocks.
//!
//! What must hold:
//! - Slices are read and cached on the home core of their block, as in [`super::shared`].
//! - This module neither reports damage nor reconstructs data. After any failure the caller reads whole
//!   blocks, and that path does both.

use super::blocks;
use super::homes::Homes;
use crate::core::Core;
use crate::core::caches::block_cache::key_of_slice;
use crate::map::DiskIndex;
use crate::net::message::results::SharedBlocks;
use crate::net::message::{Block, ChunkId, ClientRead, Refusal, request};
use crate::stats::counters::count;
use crate::times;
use buckets_disk::{SLICE_BYTES, slices_of};
use std::ops::Range;
use std::rc::Rc;

/// A range of slices within one block.
#[derive(Clone)]
pub(super) struct Slices {
    pub(super) disk: DiskIndex,
    pub(super) chunk: ChunkId,
    pub(super) block: u32,
    /// The length of the block.
    pub(super) block_len: u32,
    pub(super) numbers: Range<u32>,
}

impl Slices {
    /// Looks up each slice in this core's cache, where it may be stored by itself or as part of its whole
    /// block.
    fn find_cached(&self, core: &Core, client: ClientRead) -> Vec<Option<Block>> {
        let mut cache = core.caches.blocks.borrow_mut();
        if let Some(whole) =
            cache.get(self.chunk, self.block, client).filter(|whole| whole.len == self.block_len)
        {
            return slices_of(&whole, self.numbers.clone()).map(Some).collect();
        }
        let find = |slice| {
            let (chunk, number) = key_of_slice(self.chunk, self.block, slice);
            cache.get(chunk, number, client)
        };
        self.numbers.clone().map(find).collect()
    }

    /// Returns the slices if all of them are in this core's cache.
    pub(super) fn find_all_cached(&self, core: &Core, client: ClientRead) -> Option<Vec<Block>> {
        self.find_cached(core, client).into_iter().collect()
    }

    /// Whether `read` contains the requested number of slices, each with the expected length.
    fn fit(&self, read: &[Block]) -> bool {
        let len_of = |slice: u32| self.block_len.saturating_sub(slice * SLICE_BYTES).min(SLICE_BYTES);
        read.iter().map(|slice| slice.len).eq(self.numbers.clone().map(len_of))
    }

    /// Reads the slices on the core that caches their block. `block_bytes` is the length of the chunk's first
    /// block.
    pub(super) async fn read(
        &self,
        core: &Rc<Core>,
        block_bytes: u32,
        client: ClientRead,
    ) -> Result<SharedBlocks, Refusal> {
        let owner = core.map.core_of(self.disk).ok_or(Refusal::Unreachable)?;
        let home = Homes::new(core, owner, self.chunk, block_bytes).of_block(self.block);
        let wanted = self.clone();
        let read = core.call(home, async move |core| wanted.read_at_home(core, client).await).await??;
        if read.were_shared && home != core.number {
            let mut cache = core.caches.blocks.borrow_mut();
            for (slice, data) in self.numbers.clone().zip(&read.blocks) {
                let (chunk, number) = key_of_slice(self.chunk, self.block, slice);
                cache.insert_copy(chunk, number, data.clone(), client);
            }
        }
        Ok(read)
    }

    async fn read_at_home(self, core: &Rc<Core>, client: ClientRead) -> Result<SharedBlocks, Refusal> {
        core.current.note_client_work();
        core.note_disk_use();
        let mut found = self.find_cached(core, client);
        let mut were_shared = true;
        if let Some((first, last)) =
            found.iter().position(Option::is_none).zip(found.iter().rposition(Option::is_none))
        {
            let numbers = self.numbers.start + first as u32..self.numbers.start + last as u32 + 1;
            let read = Slices { numbers, ..self }.read_with_others(core, client).await?;
            were_shared = read.were_shared;
            found.splice(first..=last, read.blocks.into_iter().map(Some));
        }
        Ok(SharedBlocks { blocks: found.into_iter().flatten().collect(), were_shared })
    }

    /// Joins a read in flight that covers all of these slices, or starts a new read.
    async fn read_with_others(self, core: &Rc<Core>, client: ClientRead) -> Result<SharedBlocks, Refusal> {
        let (chunk, first) = key_of_slice(self.chunk, self.block, self.numbers.start);
        let keys = first..first + self.numbers.len() as u32;
        let blocks = match core.reads_in_flight.find(self.disk, chunk, first) {
            Some(read) if read.blocks.end >= keys.end => {
                let all = read.result.await?.into_iter();
                count(&core.counters.block_reads_coalesced, 1);
                // The cache has only seen the client that started the read, so look the slices up to register
                // this client's access too.
                self.find_cached(core, client);
                let blocks = all.skip((first - read.blocks.start) as usize).take(keys.len()).collect();
                return Ok(SharedBlocks { blocks, were_shared: true });
            }
            _ if keys.clone().any(|key| core.reads_in_flight.find(self.disk, chunk, key).is_some()) => {
                Box::pin(self.read_from_disk(core.clone(), client)).await
            }
            _ => {
                let disk = self.disk;
                let read = self.read_from_disk(core.clone(), client);
                core.reads_in_flight.add(disk, chunk, keys, read).result.await
            }
        };
        Ok(SharedBlocks { blocks: blocks?, were_shared: false })
    }

    async fn read_from_disk(self, core: Rc<Core>, client: ClientRead) -> Result<Vec<Block>, Refusal> {
        let Slices { disk, chunk, block, .. } = self;
        let read = read_uncached(&core, disk, chunk, block, self.numbers.clone()).await?;
        let mut cache = core.caches.blocks.borrow_mut();
        if let [whole] = &read[..]
            && whole.len == self.block_len
        {
            // The disk returned the whole block, as it always does for a chunk without slice checksums.
            cache.insert(chunk, block, whole.clone(), client);
            return Ok(slices_of(whole, self.numbers).collect());
        }
        if !self.fit(&read) {
            return Err(Refusal::ChunkDamaged);
        }
        for (slice, data) in self.numbers.zip(&read) {
            let (chunk, number) = key_of_slice(chunk, block, slice);
            cache.insert(chunk, number, data.clone(), client);
        }
        Ok(read)
    }
}

/// Reads slices of a block from a disk of any node. The result is the whole block if its chunk has no checksums for slices.
pub(super) async fn read_uncached(
    core: &Rc<Core>,
    disk: DiskIndex,
    chunk: ChunkId,
    block: u32,
    slices: Range<u32>,
) -> Result<Vec<Block>, Refusal> {
    if !core.map.is_readable(disk) {
        return Err(Refusal::DiskFailed);
    }
    let owner = core.map.core_of(disk).ok_or(Refusal::DiskFailed)?;
    let request = request::ChunkReadSlices { disk, chunk, block, first: slices.start, end: slices.end };
    if owner.node == core.map.own {
        return blocks::read_slices(core, request).await;
    }
    core.nodes.ask(owner, request, times::REQUEST_TIMEOUT).await
}
