//! Reads what is left of a part that has more damage than its erasure code tolerates.
//!
//! An ordinary read requests whole blocks from the disk of each chunk. This reader is the last resort. It
//! queries every disk that has the chunk, including a former disk that has kept it, and evaluates each
//! *slice* (`SLICE_BYTES` of a block) separately.
//!
//! What must hold:
//! - Every returned slice was verified by a disk, or was reconstructed from K verified slices. All other
//!   slices are reported as gaps.
//! - A slice counts as lost only if each of its disks has answered or is not expected to return. While a disk
//!   is only out of service or unresponsive, the slice is *in doubt*: it may still be recovered later.
//! - Nothing is read from a cache, and nothing is put into a cache.

use super::inventory::chunk_sizes;
use super::slices::read_uncached;
use crate::api::ObjectError;
use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::{Block, ChunkId, Refusal, request};
use crate::records::manifest::Part;
use crate::times;
use buckets_disk::SLICE_BYTES;
use buckets_env::{ALIGNMENT, AlignedBuf};
use buckets_ring::coding::Coding;
use buckets_stripe::{Codec, Piece, StripeLayout};
use futures::future::join_all;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

const _: () =
    assert!(buckets_disk::BLOCK_BYTES_MAX <= (u32::BITS * SLICE_BYTES) as usize, "a bit for each slice");

/// How to classify a slice that an open disk fails to read. The cause may be a bad sector, or just a loose
/// cable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadErrors {
    /// The error may be transient, so the slice does not count as lost yet.
    MayPass,
    /// The slice counts as lost, because the errors have persisted over several attempts.
    AreDamage,
}

/// The surviving chunks of a part, on whichever disks they are found.
pub(crate) struct Remains<'a> {
    core: &'a Rc<Core>,
    pub(super) part: &'a Part,
    layout: StripeLayout,
    codec: Rc<Codec>,
    /// The disks that may have each chunk, indexed by chunk number. The disks assigned to the chunk's place
    /// come first.
    holders: Vec<Vec<DiskIndex>>,
    read_errors: ReadErrors,
    has_met_silence: Cell<bool>,
}

/// What is left of one block. Bit `i` of each mask is slice `i`.
pub(super) struct PartialBlock {
    /// The block's bytes, padded to whole pages, with zeroes in the gaps.
    data: AlignedBuf,
    len: u32,
    /// The slices that could be neither read nor reconstructed.
    pub(super) gaps: u32,
    /// The gaps that a disk may still be able to fill.
    pub(super) in_doubt: u32,
    /// The slices that the disk assigned to the chunk's place did not return.
    gaps_in_place: u32,
    /// Whether any disk has reported that it has the chunk, even in damaged form.
    is_on_a_disk: bool,
}

/// The result of checking how much of some chunks can be recovered. Bit `i` of each mask is chunk `i`. For a
/// chunk in none of the masks, the outcome is not known yet.
#[derive(Default)]
pub(crate) struct RecoverableChunks {
    /// The chunks of which every slice can be read or reconstructed.
    pub(crate) whole: u32,
    /// The chunks of which some slices are lost.
    pub(crate) unrepairable: u32,
    /// The chunks that exist on a disk in some form, or of which some slices can be reconstructed.
    pub(crate) worth_copying: u32,
}

impl<'a> Remains<'a> {
    /// Queries all readable disks to find out which chunks of the part they have.
    pub(crate) async fn find(
        core: &'a Rc<Core>,
        part: &'a Part,
        read_errors: ReadErrors,
    ) -> Result<Remains<'a>, ObjectError> {
        let placement = &part.placement;
        let invalid = || ObjectError::Internal("a part's placement is not valid".into());
        let codec = core.codecs.for_coding(Coding::new(placement.k, placement.m).ok_or_else(invalid)?);
        let layout = StripeLayout::from_stored(placement.k, placement.block_bytes).ok_or_else(invalid)?;
        let disks_of_place = |place: &u8| {
            let Some(place) = core.map.place(placement.partition, *place) else { return Vec::new() };
            std::iter::once(place.disk).chain(place.moving.and_then(|moving| moving.from)).collect()
        };
        let mut holders: Vec<Vec<DiskIndex>> = placement.disks.iter().map(disks_of_place).collect();
        let names: Vec<ChunkId> =
            (0..holders.len() as u8).map(|number| ChunkId { object: part.object, number }).collect();
        let readable = core.map.disks().map(|(disk, _)| disk).filter(|disk| core.map.is_readable(*disk));
        let answers = readable.map(async |disk| {
            let sizes = core.env.timeout(times::POLL, chunk_sizes(core, disk, names.clone())).await;
            (disk, sizes.and_then(Result::ok).unwrap_or_default())
        });
        for (disk, sizes) in join_all(answers).await {
            for (of_chunk, size) in holders.iter_mut().zip(sizes) {
                if size.is_some() && !of_chunk.contains(&disk) {
                    of_chunk.push(disk);
                }
            }
        }
        Ok(Remains { core, part, layout, codec, holders, read_errors, has_met_silence: Cell::new(false) })
    }

    /// Returns the copies of chunks that are on a disk which is not assigned to their place.
    pub(crate) fn strays(&self) -> impl Iterator<Item = (ChunkId, DiskIndex)> {
        let placement = &self.part.placement;
        let chunks = (0u8..).zip(&self.holders).zip(&placement.disks);
        chunks.flat_map(move |((number, holders), place)| {
            let place = self.core.map.place(placement.partition, *place);
            let is_stray = move |disk: &DiskIndex| {
                place.is_none_or(|place| {
                    place.disk != *disk && place.moving.and_then(|moving| moving.from) != Some(*disk)
                })
            };
            holders.iter().copied().filter(is_stray).map(move |disk| (self.chunk_id(number), disk))
        })
    }

    /// All stripes of the part.
    pub(super) fn stripes(&self) -> Range<u32> {
        self.layout.stripes_of(self.part.size, &(0..self.part.size))
    }

    /// The memory that reading one stripe takes, in bytes.
    pub(super) fn stripe_memory(&self) -> usize {
        2 * self.part.size.min(self.layout.stripe_bytes().into()) as usize
    }

    /// Reads the part until it is known how much of each of the `chunks` can be recovered. Bit `i` of
    /// `chunks` is chunk `i`.
    pub(crate) async fn survey(&self, chunks: u32) -> Result<RecoverableChunks, ObjectError> {
        let mut survey = RecoverableChunks { whole: chunks, ..RecoverableChunks::default() };
        // The unrepairable chunks that no disk has, but of which some slices may still be reconstructed in a
        // later stripe.
        let mut searched = 0;
        for stripe in self.stripes() {
            let wanted = survey.whole | searched;
            if wanted == 0 {
                break;
            }
            let _memory = self.core.repair_memory(self.stripe_memory()).await;
            let blocks = self.read_stripe(stripe, wanted).await?;
            let on_disks = blocks.values().filter(|block| block.is_on_a_disk).count();
            for (number, block) in blocks.iter().filter(|(number, _)| wanted >> **number & 1 == 1) {
                let bit = 1 << number;
                if block.gaps != 0 && survey.whole & bit != 0 {
                    survey.whole &= !bit;
                    if block.in_doubt == 0 {
                        survey.unrepairable |= bit;
                        searched |= bit;
                    }
                }
                if block.is_on_a_disk || block.gaps != first_slices(block.len) {
                    survey.worth_copying |= bit;
                }
                if survey.worth_copying & bit != 0 || on_disks < self.codec.k() {
                    searched &= !bit;
                }
            }
        }
        Ok(survey)
    }

    /// Returns the disks that may have a chunk, other than the disk assigned to its place.
    pub(crate) fn other_holders(&self, number: u8) -> &[DiskIndex] {
        self.holders[usize::from(number)].get(1..).unwrap_or_default()
    }

    /// Whether a disk returns all blocks of a chunk exactly as they were written. The chunk may have been
    /// written with gaps (slices that were already lost), but it has no bad sector that a recovery tool could
    /// rescue.
    pub(crate) async fn is_undamaged_on(&self, number: u8, disk: DiskIndex) -> bool {
        let chunk = self.chunk_id(number);
        for block in self.stripes() {
            let request = request::ChunkVerify { disk, chunk, block, count: 1 };
            if self.core.ask_owner(disk, request).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Whether other disks can supply a slice of the chunk that is missing on the disk assigned to its place.
    pub(crate) async fn can_improve(&self, number: u8) -> Result<bool, ObjectError> {
        for stripe in self.stripes() {
            let _memory = self.core.repair_memory(self.stripe_memory()).await;
            let blocks = self.read_stripe(stripe, 1 << number).await?;
            if blocks.get(&number).is_some_and(|block| block.gaps != block.gaps_in_place) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a disk that counts as readable has failed to answer a read. The disk's node may have just
    /// failed.
    pub(crate) fn has_met_silence(&self) -> bool {
        self.has_met_silence.get()
    }

    /// Whether every byte in a range of the part can be read now.
    pub(crate) async fn has_range(&self, range: Range<u64>) -> Result<bool, ObjectError> {
        for stripe in self.layout.stripes_of(self.part.size, &range) {
            let _memory = self.core.repair_memory(self.stripe_memory()).await;
            if self.read_range(stripe, range.clone()).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the blocks of a stripe that contain bytes of `range`, with their chunk numbers. Returns `None`
    /// if the range touches a gap. Bytes outside the range must not be used.
    pub(super) async fn read_range(
        &self,
        stripe: u32,
        range: Range<u64>,
    ) -> Result<Option<Vec<(u8, Block)>>, ObjectError> {
        let shape = self.layout.stripe(self.part.size, stripe).ok_or_else(outside_part)?;
        let pieces: Vec<Piece> = self.layout.pieces_of(shape, range).collect();
        let wanted = pieces.iter().fold(0, |chunks, piece| chunks | 1 << piece.chunk);
        let mut blocks = self.read_stripe(stripe, wanted).await?;
        let block_of = |piece: &Piece| {
            let block = blocks.remove(&piece.chunk)?;
            let mut slices = piece.offset / SLICE_BYTES..(piece.offset + piece.len).div_ceil(SLICE_BYTES);
            slices.all(|slice| block.has(slice)).then(|| (piece.chunk, block.into_block()))
        };
        Ok(pieces.iter().map(block_of).collect())
    }

    /// Returns the blocks of a stripe, keyed by chunk number. The result includes at least the `wanted`
    /// chunks, in which every recoverable slice has been reconstructed.
    pub(super) async fn read_stripe(
        &self,
        stripe: u32,
        wanted: u32,
    ) -> Result<BTreeMap<u8, PartialBlock>, ObjectError> {
        let len = self.layout.stripe(self.part.size, stripe).ok_or_else(outside_part)?.block_bytes;
        let read_chunks = async |chunks: u32| {
            let numbers = (0..self.holders.len() as u8).filter(|number| chunks >> number & 1 == 1);
            join_all(numbers.map(async |number| (number, self.read_block(number, stripe, len).await))).await
        };
        let mut blocks: BTreeMap<u8, PartialBlock> = read_chunks(wanted).await.into_iter().collect();
        if blocks.values().all(|block| block.gaps == 0) {
            return Ok(blocks);
        }
        blocks.extend(read_chunks(!wanted).await);
        for slice in 0..len.div_ceil(SLICE_BYTES) {
            self.reconstruct_slice(&mut blocks, wanted, slice)?;
            self.core.env.yield_if_needed().await;
        }
        Ok(blocks)
    }

    /// Reconstructs one slice in the `wanted` blocks of a stripe, if K blocks have that slice. If fewer
    /// blocks have it, but the blocks in which it is in doubt would bring the number to K, the slice is
    /// marked as in doubt in the wanted blocks that are missing it.
    fn reconstruct_slice(
        &self,
        blocks: &mut BTreeMap<u8, PartialBlock>,
        wanted: u32,
        slice: u32,
    ) -> Result<(), ObjectError> {
        let bit = 1 << slice;
        let in_doubt = blocks.values().filter(|block| block.in_doubt & bit != 0).count();
        let (present, mut lacking): (Vec<_>, Vec<_>) =
            blocks.iter_mut().partition(|(_, block)| block.has(slice));
        lacking.retain(|(number, _)| wanted >> **number & 1 == 1);
        if present.len() < self.codec.k() || lacking.is_empty() {
            if present.len() + in_doubt >= self.codec.k() {
                lacking.iter_mut().for_each(|(_, block)| block.in_doubt |= bit);
            }
            return Ok(());
        }
        let bytes = present[0].1.bytes_of(slice);
        let sources: Vec<(u8, &[u8])> =
            present.iter().map(|(number, block)| (**number, &block.data[bytes.clone()])).collect();
        let numbers: Vec<u8> = lacking.iter().map(|(number, _)| **number).collect();
        let mut out: Vec<&mut [u8]> =
            lacking.iter_mut().map(|(_, block)| &mut block.data[bytes.clone()]).collect();
        self.codec
            .reconstruct(&sources, &numbers, &mut out)
            .map_err(|error| ObjectError::Internal(error.to_string()))?;
        for (_, block) in lacking {
            block.gaps &= !bit;
            block.in_doubt &= !bit;
        }
        Ok(())
    }

    /// Collects the slices of one block from all disks that may have its chunk.
    async fn read_block(&self, number: u8, stripe: u32, len: u32) -> PartialBlock {
        let chunk = self.chunk_id(number);
        let holders = &self.holders[usize::from(number)];
        let mut block = PartialBlock::empty(len);
        // If the chunk has no disk at all, its place is unknown to this node's topology, so the chunk cannot
        // be declared lost.
        let mut is_in_doubt = holders.is_empty();
        for &disk in holders {
            if block.gaps == 0 {
                break;
            }
            let whole =
                self.core.ask_disk(disk, request::ChunkRead { disk, chunk, block: stripe, count: 1 }).await;
            match whole {
                Ok(read) => {
                    block.is_on_a_disk = true;
                    block.fill(0, len, &read);
                }
                Err(Refusal::ChunkMissing) => {}
                Err(Refusal::ChunkDamaged) => {
                    is_in_doubt |= !self.read_slices(disk, chunk, stripe, &mut block).await
                }
                Err(_) if !self.core.map.is_readable(disk) => is_in_doubt |= !self.core.map.is_given_up(disk),
                Err(Refusal::DiskFailed) if self.is_open(disk).await => {
                    is_in_doubt |= !self.read_slices(disk, chunk, stripe, &mut block).await;
                    is_in_doubt |= self.read_errors == ReadErrors::MayPass;
                }
                Err(_) => {
                    self.has_met_silence.set(true);
                    is_in_doubt = true;
                }
            }
            if disk == holders[0] {
                block.gaps_in_place = block.gaps;
            }
        }
        if is_in_doubt {
            block.in_doubt = block.gaps;
        }
        block
    }

    /// Fills the gaps of `block` with the intact slices of a damaged block on a disk. Returns whether the
    /// disk gave an answer for every slice.
    async fn read_slices(
        &self,
        disk: DiskIndex,
        chunk: ChunkId,
        stripe: u32,
        block: &mut PartialBlock,
    ) -> bool {
        block.is_on_a_disk = true;
        if block.len <= SLICE_BYTES {
            return true;
        }
        for slice in 0..block.len.div_ceil(SLICE_BYTES) {
            if block.has(slice) {
                continue;
            }
            match read_uncached(self.core, disk, chunk, stripe, slice..slice + 1).await {
                Ok(read) => block.fill(slice, block.bytes_of(slice).len() as u32, &read),
                Err(Refusal::ChunkDamaged | Refusal::DiskFailed) if self.core.map.is_readable(disk) => {}
                Err(_) => {
                    self.has_met_silence.set(true);
                    return false;
                }
            }
        }
        true
    }

    /// Whether a disk is still open after a failed read. An open disk answers a query for an empty list of
    /// chunks, even if it cannot read anything.
    async fn is_open(&self, disk: DiskIndex) -> bool {
        self.core.ask_disk(disk, request::ChunkSizes { disk, chunks: Vec::new() }).await.is_ok()
    }

    fn chunk_id(&self, number: u8) -> ChunkId {
        ChunkId { object: self.part.object, number }
    }
}

impl PartialBlock {
    /// Creates a block of `len` bytes in which every slice is a gap.
    fn empty(len: u32) -> PartialBlock {
        let data = AlignedBuf::zeroed((len as usize).next_multiple_of(ALIGNMENT));
        PartialBlock {
            data,
            len,
            gaps: first_slices(len),
            gaps_in_place: first_slices(len),
            in_doubt: 0,
            is_on_a_disk: false,
        }
    }

    fn has(&self, slice: u32) -> bool {
        self.gaps >> slice & 1 == 0
    }

    fn bytes_of(&self, slice: u32) -> Range<usize> {
        (slice * SLICE_BYTES) as usize..self.len.min((slice + 1) * SLICE_BYTES) as usize
    }

    /// Copies `len` verified bytes into the block, starting at the slice `first`. Does nothing if the disk
    /// returned a different length than the part's record specifies.
    fn fill(&mut self, first: u32, len: u32, read: &[Block]) {
        let [read] = read else { return };
        let Some(bytes) = read.data.get(..len as usize) else { return };
        if read.len == len {
            let start = (first * SLICE_BYTES) as usize;
            self.data[start..start + bytes.len()].copy_from_slice(bytes);
            self.gaps &= !(first_slices(len) << first);
        }
    }

    /// Converts into a plain block, with zeroes in the gaps.
    pub(super) fn into_block(self) -> Block {
        Block { data: self.data.freeze(), len: self.len }
    }
}

/// Returns the mask of the slices that cover the first `len` bytes of a block.
fn first_slices(len: u32) -> u32 {
    ((1_u64 << len.div_ceil(SLICE_BYTES)) - 1) as u32
}

fn outside_part() -> ObjectError {
    ObjectError::Internal("a stripe is outside its part".into())
}
