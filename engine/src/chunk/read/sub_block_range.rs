//! Reads a range that is shorter than a block as slices. Falls back to whole blocks whenever data would have
//! to be reconstructed.

use super::{PartReader, PartStream, ReadTimer, slice_of, until_late};
use crate::api::{BodyBlock, ObjectError};
use crate::chunk::blocks::has_slices;
use crate::chunk::slices::Slices;
use crate::net::message::{Block, ClientRead, Refusal};
use buckets_disk::SLICE_BYTES;
use buckets_stripe::Piece;
use futures::{FutureExt, select_biased};
use std::ops::Range;
use std::pin::pin;

impl PartStream {
    /// Reads the whole range as slices. Returns false if whole blocks have to be read instead.
    pub(super) async fn queue_slices(&mut self) -> Result<bool, ObjectError> {
        let reader = &self.reader;
        // The first and the last slice may reach beyond the range.
        let slices_bytes = (self.range.end - self.range.start) as usize + 2 * SLICE_BYTES as usize;
        let bytes = self.window_bytes().min(slices_bytes + self.decompressed_bytes);
        let held = reader.core.reserve_body_memory(bytes, self.has_begun).await?;
        let reads = reader.pieces(self.stripes.clone(), &self.range).map(|piece| reader.read_slices(piece));
        let Ok(pieces) = reader.wait_for(futures::future::try_join_all(reads)).await else {
            return Ok(false);
        };
        self.ready.extend(pieces.into_iter().flatten());
        self.ready_held = Some(held);
        self.stripes.start = self.stripes.end;
        Ok(true)
    }
}

impl PartReader {
    /// Whether `range` should be read as slices: it is a client's range that is shorter than a block by more
    /// than a slice, and slice checksums are in use.
    pub(super) fn is_short(&self, range: &Range<u64>) -> bool {
        let longest = self.first_block_bytes().saturating_sub(SLICE_BYTES);
        (1..u64::from(longest)).contains(&(range.end - range.start))
            && self.client != ClientRead::BACKGROUND
            && has_slices(&self.core)
    }

    /// Reads the bytes of a piece from slices. Fails if the piece's disk is slow or does not return them,
    /// because only whole blocks can be reconstructed.
    async fn read_slices(&self, piece: Piece) -> Result<Vec<BodyBlock>, Refusal> {
        let disk = match self.disk_of(piece.chunk) {
            Some(disk) if !self.may_be_missing(piece.chunk) => Some(disk),
            _ => None,
        };
        let (disk, shape) =
            disk.zip(self.layout.stripe(self.part.size, piece.stripe)).ok_or(Refusal::ChunkMissing)?;
        let end = piece.offset + piece.len;
        let wanted = Slices {
            disk,
            chunk: self.chunk_id(piece.chunk),
            block: piece.stripe,
            block_len: shape.block_bytes,
            numbers: piece.offset / SLICE_BYTES..end.div_ceil(SLICE_BYTES),
        };
        let slices = match wanted.find_all_cached(&self.core, self.client) {
            Some(cached) => cached,
            None => Box::pin(self.read_unless_late(&wanted)).await?,
        };
        let starts = wanted.numbers.map(|slice| slice * SLICE_BYTES);
        let within = starts.zip(&slices).map(|(start, slice)| {
            let offset = piece.offset.saturating_sub(start);
            slice_of(slice, &Piece { offset, len: (end - start).min(SLICE_BYTES) - offset, ..piece })
        });
        within.collect::<Option<_>>().ok_or(Refusal::ChunkDamaged)
    }

    async fn read_unless_late(&self, wanted: &Slices) -> Result<Vec<Block>, Refusal> {
        let core = &self.core;
        if self.slow_disks().contains(&wanted.disk) {
            return Err(Refusal::Overloaded);
        }
        let mut noted = ReadTimer { core, disk: wanted.disk, start: core.env.now(), answered: false };
        let mut read = pin!(wanted.read(core, self.first_block_bytes(), self.client).fuse());
        core.budgets.hedges.save();
        let answer = loop {
            select_biased! {
                answer = read => break answer,
                () = until_late(core).fuse() => {}
            }
            if self.codec.m() == 0 {
                break read.await;
            }
            if self.slow_disks().contains(&wanted.disk) || core.budgets.hedges.take() {
                return Err(Refusal::Overloaded);
            }
        };
        noted.note_answer(&answer);
        Ok(answer?.blocks)
    }
}
