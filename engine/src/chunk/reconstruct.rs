//! Reconstructs chunks of a part from its other chunks.
//!
//! What must hold:
//! - Chunks are reconstructed only from verified blocks. A chunk is reported as written only after it has
//!   been flushed and recorded. Until then, an older chunk with the same name stays readable.
//! - While a core serves clients and no repair of lost chunks is waiting, the large parts that it merely
//!   moves are written one write at a time, with a pause after each write. The reason is that a client
//!   request waits for its disks several times in a row, each time behind whatever a move has queued or left
//!   unflushed there.

use super::partial_recovery::Remains;
use super::read::{PartReader, WINDOW_BYTES, Window};
use crate::api::ObjectError;
use crate::core::Core;
use crate::core::background::backlog::Work;
use crate::core::background::priority::{Class, Pacer};
use crate::map::DiskIndex;
use crate::net::message::{Block, ChunkId, Refusal, request};
use crate::records::manifest::Part;
use crate::times;
use buckets_env::{ALIGNMENT, AlignedBuf, AlignedBytes};
use bytes::{BufMut, Bytes};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

/// Short blocks, such as those of packs, are combined into one write of up to this size, which is the largest
/// block size of ordinary parts.
const APPEND_BYTES_MAX: u32 = 256 << 10;

/// Pads a block for writing to disk. A block that was received from another node has no padding.
fn for_disk(data: AlignedBytes) -> AlignedBytes {
    if data.is_aligned() { data } else { AlignedBuf::padded_copy(&data).freeze() }
}

/// Reconstructs `chunks` of a part without reading the chunks in `unread` (bit `i` is chunk `i`). Returns the
/// numbers of the chunks that are now durable.
///
/// `moving` is the pacer of the move, if the part is only being moved. While moves yield to clients, this
/// function pauses after each write. It excludes that time from the work that `moving` measures, so that the
/// caller does not pause for it again.
pub(crate) async fn reconstruct(
    core: &Rc<Core>,
    part: &Part,
    unread: u32,
    chunks: &[(u8, DiskIndex)],
    owner: Bytes,
    moving: Option<&Pacer<'_>>,
) -> Result<Vec<u8>, Refusal> {
    debug_assert!(chunks.iter().all(|(number, _)| usize::from(*number) < part.placement.disks.len()));
    let mut readable = part.clone();
    readable.placement.missing |= unread;
    let reader = PartReader::new(core, &readable, None)?;
    let mut left: Vec<(u8, DiskIndex)> = chunks.to_vec();
    let stripes = reader.stripes(&(0..part.size));
    let per_window = reader.stripes_per(core.large_window_bytes(part.placement.k).unwrap_or(WINDOW_BYTES));
    let mut start = stripes.start;
    while start < stripes.end && !left.is_empty() {
        // Check for missing chunks again before each window, because the source disk of the move may have
        // failed since the last stripe.
        let lacks_chunks = (0..part.placement.disks.len() as u8).any(|number| reader.may_be_missing(number));
        let requested = core.env.now();
        let takes_turn =
            moving.is_some() && stripes.len() > 1 && !lacks_chunks && core.must_yield(Work::Move);
        let turn = if takes_turn { Some(core.wait_for(&core.budgets.moving_stripes, 1).await) } else { None };
        let pacer =
            Pacer::begin(core, if takes_turn { Class::Maintenance(Work::Move) } else { Class::Repair });
        let at_once = if takes_turn { blocks_per_append(part) } else { per_window };
        let window = start..stripes.end.min(start + at_once);
        start = window.end;
        // Reserve memory for both the blocks that are read and the blocks that are reconstructed.
        let bytes = 2 * reader.bytes_of(&window);
        let held = core.repair_memory(bytes).await;
        let wanted: BTreeSet<u8> = left.iter().map(|(chunk, _)| *chunk).collect();
        let missing_redundancy =
            (reader.lacking_chunks() as f64 / f64::from(part.placement.m.max(1))).min(1.0);
        core.backlogs.report(Work::Repair, missing_redundancy, core.env.now());
        let chunk_bytes = reader.bytes_of(&window) / usize::from(part.placement.k);
        let read = Box::pin(reader.read_chunks(window.clone(), &wanted));
        let blocks =
            core.within_disk_budgets(reader.sources(&wanted), chunk_bytes, missing_redundancy, read).await?;
        for run in runs(window, blocks_per_append(part), stripes.end - 1) {
            let appends = left.iter().map(|(number, disk)| {
                let Block { data, len } = join_blocks(&blocks, *number, run.clone())?;
                let chunk = ChunkId { object: part.object, number: *number };
                Some(request::ChunkAppend { disk: *disk, chunk, block: run.start, len, data, finish: None })
            });
            let appends: Option<Vec<_>> = appends.collect();
            let appends =
                appends.ok_or_else(|| ObjectError::Internal("a block was not reconstructed".into()))?;
            let bytes_each = appends.first().map_or(0, |append| append.len as usize * run.len());
            pacer.wait_to_write((bytes_each * appends.len()) as u64).await;
            let writes = appends.into_iter().map(|append| {
                let disk = append.disk;
                core.within_disk_budgets(
                    [disk].into(),
                    bytes_each,
                    missing_redundancy,
                    core.ask_disk(disk, append),
                )
            });
            let answers = join_all(writes).await;
            let failed = answers.iter().filter(|answer| answer.is_err()).count();
            core.map.block_limit.give_back((bytes_each * failed) as u64);
            left = written(core, part, left, answers);
        }
        // Release the memory before pausing, because repairs of parts with missing chunks need it.
        drop((blocks, held));
        if let (Some(_turn), Some(moving)) = (turn, moving) {
            pacer.pause_at_most(times::MOVE_STRIPE_PAUSE_MAX).await;
            moving.leave_out(requested);
        }
    }
    if !stripes.is_empty() {
        // Finishing a chunk does not count against the disk budgets, so that many parts can share one flush.
        let finishes = left.iter().map(|&(number, disk)| {
            let chunk = ChunkId { object: part.object, number };
            core.ask_disk(
                disk,
                request::ChunkFinish { disk, chunk, blocks: stripes.end, owner: owner.clone() },
            )
        });
        let answers = join_all(finishes).await;
        left = written(core, part, left, answers);
    }
    Ok(left.into_iter().map(|(chunk, _)| chunk).collect())
}

/// Returns how many blocks to write at once. A disk accepts several blocks in one write only if they need no
/// padding.
fn blocks_per_append(part: &Part) -> u32 {
    let block_bytes = part.placement.block_bytes;
    if (block_bytes as usize).is_multiple_of(ALIGNMENT) { (APPEND_BYTES_MAX / block_bytes).max(1) } else { 1 }
}

/// Splits a window into runs of stripes that are written together. The `last` stripe of the part gets its own
/// run, because it may be shorter.
fn runs(window: Range<u32>, stripes_max: u32, last: u32) -> impl Iterator<Item = Range<u32>> {
    let end = window.end.min(last);
    let full = (window.start..end)
        .step_by(stripes_max as usize)
        .map(move |start| start..end.min(start + stripes_max));
    full.chain(window.contains(&last).then_some(last..last + 1))
}

/// Joins the blocks of a chunk into one buffer. The result's `len` is the length of a single block. Returns
/// `None` if a block is missing from the window.
fn join_blocks(window: &Window, chunk: u8, stripes: Range<u32>) -> Option<Block> {
    let Block { data, len } = window.get(&(chunk, stripes.start))?.clone();
    if stripes.len() == 1 {
        return Some(Block { data: for_disk(data), len });
    }
    let mut joined = AlignedBuf::with_len(stripes.len() * len as usize);
    joined.set_len(0);
    for stripe in stripes {
        joined.put_slice(&window.get(&(chunk, stripe))?.data[..len as usize]);
    }
    Some(Block { data: joined.freeze(), len })
}

/// Returns the `chunks` whose disks accepted the write, and records which disks are full.
fn written(
    core: &Core,
    part: &Part,
    chunks: Vec<(u8, DiskIndex)>,
    answers: Vec<Result<(), Refusal>>,
) -> Vec<(u8, DiskIndex)> {
    let mut written = Vec::new();
    for ((chunk, disk), answer) in chunks.into_iter().zip(answers) {
        match answer {
            Ok(()) => written.push((chunk, disk)),
            Err(refusal) => {
                if refusal == Refusal::NoSpace {
                    core.partitions.repairs.note_full(disk, core.env.now());
                }
                tracing::debug!(object = %part.object, chunk, %refusal, "writing a reconstructed chunk failed");
            }
        }
    }
    written
}

/// Writes a chunk to `disk` from what is left of its part. With `allows_gaps`, lost slices are written as
/// gaps. Aborts the write and returns false if a slice might still be recovered later (is in doubt), or if a
/// slice is lost and gaps are not allowed.
pub(crate) async fn copy_remains(
    core: &Rc<Core>,
    remains: &Remains<'_>,
    (number, disk): (u8, DiskIndex),
    allows_gaps: bool,
    owner: Bytes,
) -> Result<bool, Refusal> {
    let chunk = ChunkId { object: remains.part.object, number };
    let copy = async {
        for stripe in remains.stripes() {
            let _memory = core.repair_memory(remains.stripe_memory()).await;
            let Some(block) = remains.read_stripe(stripe, 1 << number).await?.remove(&number) else {
                return Ok(false);
            };
            let gaps = block.gaps;
            if block.in_doubt != 0 || gaps != 0 && !allows_gaps {
                return Ok(false);
            }
            let Block { data, len } = block.into_block();
            Pacer::begin(core, Class::Repair).wait_to_write(len.into()).await;
            if gaps == 0 {
                core.ask_disk(
                    disk,
                    request::ChunkAppend { disk, chunk, block: stripe, len, data, finish: None },
                )
                .await?;
            } else {
                core.ask_owner(
                    disk,
                    request::ChunkAppendWithGaps { disk, chunk, block: stripe, len, data, gaps },
                )
                .await?;
            }
        }
        core.ask_disk(disk, request::ChunkFinish { disk, chunk, blocks: remains.stripes().end, owner })
            .await?;
        Ok(true)
    };
    let copied = copy.await;
    if copied == Err(Refusal::NoSpace) {
        core.partitions.repairs.note_full(disk, core.env.now());
    }
    if copied != Ok(true) {
        let _ = core.ask_disk(disk, request::ChunkAbort { disk, chunk }).await;
    }
    copied
}

/// Reads all blocks of a chunk from a disk, and returns whether they are intact. Any failed read, including
/// one that the disk does not answer, also yields false.
pub(crate) async fn is_intact(
    core: &Rc<Core>,
    part: &Part,
    number: u8,
    disk: DiskIndex,
) -> Result<bool, Refusal> {
    let reader = PartReader::new(core, part, None)?;
    let chunk = ChunkId { object: part.object, number };
    let stripes = reader.stripes(&(0..part.size));
    let per_window = reader.stripes_per(core.large_window_bytes(part.placement.k).unwrap_or(WINDOW_BYTES));
    let mut start = stripes.start;
    while start < stripes.end {
        let window = start..stripes.end.min(start + per_window);
        start = window.end;
        let _held = core.repair_memory(reader.bytes_of(&window)).await;
        let count = window.end - window.start;
        let read = core.ask_disk(disk, request::ChunkRead { disk, chunk, block: window.start, count });
        let bytes = reader.bytes_of(&window) / usize::from(part.placement.k);
        match core.within_disk_budgets([disk].into(), bytes, 0.0, read).await {
            Ok(blocks) if reader.fits(&window, &blocks) => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}
