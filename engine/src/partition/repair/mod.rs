//! Repairs parts: reconstructs missing and damaged chunks as soon as their disks accept writes.
//!
//! What must hold:
//! - Repairs work from rows that record the missing chunks. A write that omitted a chunk records that in its
//!   own batch, and a reader or a background check that finds a bad chunk reports it to the partition.
//! - A chunk is durable on its disk before the manifest records it as present. A crash in between leaves an
//!   unused chunk, and the row that requests its repair.
//! - A repair row is removed only when all its chunks are written, or when nothing refers to the part any
//!   more. Failed repairs are retried, also by later leaders.
//! - Several parts are repaired concurrently, because each mostly waits for reads, flushes and a commit. A
//!   part is never repaired twice at the same time.
//! - While the core serves clients, parts that only have to move yield to the clients: few move at a time,
//!   with pauses. Parts with missing chunks do not yield.
//! - Each row stores how many chunks are lost, so that a new leader also repairs the most endangered parts
//!   first.
//! - The row of a part with more damage than its code tolerates is kept, and the part is retried: see
//!   [`damaged_parts`]. If such a part has missed a change to a code with more parity, the part is rewritten
//!   with that code before its row is removed.
//! - Each part is charged to the throttle (the operator's limit on bytes per second) before it is written.

mod damaged_parts;
mod kept_chunks;
pub(super) mod lost_chunks;
pub(super) mod needed_chunks;
pub(super) mod order;
pub(super) mod paged_scan;
pub(super) mod rebuild;
pub(super) mod replicas;
mod unavailable;
pub(super) mod verify;
mod without_disks;

use super::damaged_rows::note_kept;
use super::moves::check_generation;
use super::proposal::{Proposal, bytes_of, repair_work};
use super::references::{self, find_with_chunks};
use super::rewrite::check_may_rewrite;
use super::rewrite::recode::write_parts;
use super::scan::{read_page, read_repair};
use super::version::KeyView;
use crate::api::ObjectError;
use crate::chunk::{is_intact, reconstruct};
use crate::core::Core;
use crate::core::background::backlog::Work;
use crate::core::background::priority::{Class, Pacer, pause_after_failure};
use crate::map::DiskIndex;
use crate::marks::{self, Mark};
use crate::net::message::{ChunkId, Refusal, request};
use crate::records::manifest::{ChunkOwner, Part, Placement, RepairRecord, RepairWork};
use crate::records::rows;
use crate::stats::counters::count;
use crate::times;
use buckets_index::WriteBatch;
use buckets_ring::id::{GroupId, ObjectId};
use buckets_ring::topology::Place;
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use futures::{FutureExt, select_biased};
use std::collections::BTreeMap;
use std::rc::Rc;
use unavailable::Wait;

/// The maximum number of parts that one core repairs in parallel. The repair of a small part mostly waits for
/// flushes, and many repairs can share one flush.
const AT_ONCE: usize = 32;
/// The number of parts that one core repairs in parallel while the operator has set a throttle. It is lower
/// than `AT_ONCE`, because a repair that has begun may wait long for the throttle, and may be obsolete by the
/// time it can write.
const AT_ONCE_THROTTLED: usize = 8;
/// While a core serves clients, a part that only has to move (no chunk is lost) begins only if fewer than
/// this many parts are in progress.
const MOVES_AT_ONCE: usize = 2;
/// The maximum number of times that the retry pause of a part is doubled. The pause doubles after each
/// attempt that ends in `Outcome::Lost`, because only an operator can help in that case.
const DOUBLINGS_MAX: u32 = 4;
/// Moves that were put on hold are retried after at most this many milliseconds.
const HOLD_MS_MAX: u64 = 600_000;

/// Records chunks of a part that a reader found missing or damaged.
pub(super) async fn report_bad_chunk(
    core: &Rc<Core>,
    group: GroupId,
    owner: ChunkOwner,
    object: ObjectId,
    chunks: u32,
) -> Result<(), Refusal> {
    let _latches = references::lock(core, group, &owner).await;
    let _row_latch = core.partitions.latches.lock(group, rows::repair(object)).await;
    let lead = core.lead(group)?;
    let Some((_, part)) = find_with_chunks(core, &lead.view, group, &owner, object).await? else {
        return Ok(());
    };
    let before = read_repair(core, &lead, group, object).await?;
    let bad_chunks = before.as_ref().map_or(0, |record| record.bad_chunks) | chunks;
    let unrepairable = before.as_ref().map_or(0, |record| record.unrepairable);
    let work = repair_work(core, &part, part.placement.missing | bad_chunks, true);
    let record = RepairRecord { owner, bad_chunks, is_damaged: true, unrepairable, work };
    if before.as_ref() != Some(&record) {
        let mut batch = WriteBatch::new();
        batch.put(rows::repair(object), record.encode());
        core.propose(group, lead.term, batch).await?;
        core.partitions.repairs.count_rows(group, added_bytes(before.as_ref(), Some(work)));
    }
    core.partitions.repairs.add(group, [(object, work)]);
    Ok(())
}

/// Starts the worker that repairs and moves the queued parts.
pub(crate) fn repair_chunks(core: &Rc<Core>) {
    core.work_every("repair", times::REPAIR_INTERVAL, async |core| {
        // Repairs run in long time slices. With short slices, each block would have to wait for one request
        // of every busy connection.
        core.env.with_long_slices(Box::pin(repair_due_parts(core))).await;
    });
}

/// Returns how many parts may be repaired concurrently, unless `MOVES_AT_ONCE` applies. Additional parts
/// would only wait for the I/O budgets of disks, and delay more urgent parts.
fn parts_at_once(core: &Core) -> usize {
    if core.map.throttle().is_some() {
        return AT_ONCE_THROTTLED;
    }
    let depth = core.background_depth(core.backlogs.for_work(Work::Repair, core.env.now()));
    (AT_ONCE as f64 * depth).ceil() as usize
}

/// Repairs the queued parts that are due. Returns when no repair is in progress, none may begin, and no hard
/// disk currently dictates the order of a partition's repairs.
async fn repair_due_parts(core: &Rc<Core>) {
    let mut under_way = FuturesUnordered::new();
    loop {
        while under_way.len() < AT_ONCE && core.map.may_write(core.env.now()) {
            let now = core.env.now();
            let has_clients = core.current.has_clients(now);
            let yields = has_clients
                && core.partitions.repairs.next_move(now).is_some_and(|group| has_sources(core, group));
            if under_way.len() >= if yields { MOVES_AT_ONCE } else { parts_at_once(core) } {
                break;
            }
            let Some(part) = core.partitions.repairs.begin(now) else { break };
            under_way.push(async move {
                let class = if yields { Class::Maintenance(Work::Move) } else { Class::Repair };
                let pacer = Pacer::begin(core, class);
                let outcome = repair(core, part.0, part.1, &pacer).await;
                let took = pacer.took();
                if matches!(outcome, Ok(Outcome::Done)) {
                    pacer.pause_at_most(times::MOVE_PART_PAUSE_MAX).await;
                }
                (part, outcome, took)
            });
        }
        if under_way.is_empty() && !core.partitions.repairs.follows_order(core.env.now()) {
            return;
        }
        let ended_or_named = async {
            select_biased! {
                ended = under_way.select_next_some() => Some(ended),
                () = core.partitions.repairs.until_named().fuse() => None,
            }
        };
        // The wait has a timeout, so that newly queued parts do not have to wait for a slow repair.
        let Some(Some((part, outcome, took))) =
            core.env.timeout(times::REPAIR_INTERVAL, ended_or_named).await
        else {
            continue;
        };
        // Yield explicitly, because thousands of parts may be postponed for the same disk without ever
        // awaiting anything.
        core.env.yield_if_needed().await;
        let (group, _) = part;
        // Only a finished or failed repair is reported in the task's status. A postponed or lost part does
        // not show whether the other parts can be repaired.
        if matches!(outcome, Ok(Outcome::Done) | Err(_)) {
            core.attempted("repair parts of objects", group, outcome.as_ref());
        }
        let pause = times::RETRY.max(times::REPAIR_RETRY_EACH * core.partitions.repairs.len() as u32);
        let later = Some(core.env.now().after(pause));
        let next = match outcome {
            Ok(Outcome::Done) => None,
            Err(Refusal::NotLeader) if core.leader_term(group).is_none() => None,
            Ok(Outcome::Later) => later,
            Ok(Outcome::GaveWay) => Some(core.env.now()),
            Ok(Outcome::Held) => {
                core.partitions.repairs.hold(part);
                continue;
            }
            Ok(Outcome::Lost) => {
                let lost = core.partitions.repairs.unreadable_attempts(part);
                let pause = (pause * (1 << lost.min(DOUBLINGS_MAX))).max(pause_after_failure(took));
                core.partitions.repairs.end_unreadable(part, core.env.now().after(pause));
                continue;
            }
            Err(_) => later,
        };
        core.partitions.repairs.end(part, next);
    }
}

/// Whether all source disks of the partition's moving places are readable. If a source disk has failed since
/// the parts were queued, these parts have missing chunks and do not merely move.
fn has_sources(core: &Core, group: GroupId) -> bool {
    let Some(partition) = group.as_partition() else { return true };
    let topology = core.map.topology();
    let is_missing = |(place, _): (u8, &Place)| core.map.may_be_missing(partition, place, 0);
    !topology.partitions[usize::from(partition)].numbered_places().any(is_missing)
}

/// Queues the parts of all existing repair rows when this core becomes the leader in `term`. If there are too
/// many, the queue keeps the most urgent parts.
pub(crate) async fn rescan_repairs(core: &Rc<Core>, group: GroupId, term: u64) -> Result<(), Refusal> {
    let mut next = Some(rows::all_repairs().start);
    core.partitions.repairs.begin_count(group);
    order::expect_order(core, group);
    while let Some(from) = next {
        let page = core.env.with_long_slices(queue_rows(core, group, from)).await?;
        // Stop if the term has changed, because a later term counts all rows again from the start.
        if core.leader_term(group) != Some(term) {
            return Err(Refusal::NotLeader);
        }
        core.partitions.repairs.count_rows(group, page.bytes as i64);
        next = page.next;
    }
    core.partitions.repairs.end_count(group, term);
    Ok(())
}

/// A page of repair rows.
struct Rows {
    /// The total bytes that the repairs of this page have to write.
    bytes: u64,
    /// The row to continue from, or `None` after the last page.
    next: Option<Bytes>,
}

/// Queues the parts of one page of rows.
async fn queue_rows(core: &Rc<Core>, group: GroupId, from: Bytes) -> Result<Rows, Refusal> {
    let lead = core.lead(group)?;
    let end = rows::all_repairs().end;
    let (found, next) = read_page(core, &lead, group, from..end, core.limits.queued_page_rows_max).await?;
    let mut bytes = 0;
    for (row, record) in found {
        if let (Some(object), Ok(record)) = (rows::parse_part_of(&row), RepairRecord::decode(&record)) {
            core.partitions.repairs.add_found(group, object, record.work);
            bytes += record.work.bytes;
        } else {
            note_kept(core, group, "a repair", &row, &record);
        }
        core.env.yield_if_needed().await;
    }
    Ok(Rows { bytes, next })
}

/// Starts the worker that queues the repair rows that are missing from the queue, resumes held moves when
/// they may continue, and measures the repair rate. Each scan continues where the previous one stopped, so
/// that all rows are reached.
pub(crate) fn find_repairs(core: &Rc<Core>) {
    let mut next: BTreeMap<GroupId, Bytes> = BTreeMap::new();
    let mut last_scan = core.env.now();
    let mut held_in = None;
    core.work_every("repair queue", times::REPAIR_INTERVAL, async move |core| {
        core.partitions.progress.repair_rate.note(core.counters.bytes_repaired.get(), core.env.now());
        core.partitions.progress.recode_rate.note(core.counters.bytes_recoded.get(), core.env.now());
        core.partitions.repairs.retain_counts(|group| core.leader_term(group).is_some());
        let topology = core.map.topology();
        let unix_ms = core.env.unix_millis();
        let is_late = !topology.throttle.rebalance.include(unix_ms);
        let now_in = Some((topology.generation, is_late, unix_ms / HOLD_MS_MAX));
        if held_in != now_in {
            held_in = now_in;
            core.partitions.repairs.resume_moves();
        }
        let now = core.env.now();
        if now.since(last_scan) < times::HOUSEKEEPING_INTERVAL && !core.partitions.repairs.wants_more(now) {
            return;
        }
        last_scan = now;
        core.partitions.repairs.begin_scan();
        for group in core.led_groups() {
            let from = next.remove(&group).unwrap_or_else(|| rows::all_repairs().start);
            if let Ok(Rows { next: Some(following), .. }) =
                core.env.with_long_slices(queue_rows(core, group, from)).await
            {
                next.insert(group, following);
            }
        }
        next.retain(|group, _| core.leader_term(*group).is_some());
        if !next.is_empty() {
            core.partitions.repairs.set_incomplete();
        }
    });
}

/// The result of an attempt to repair a part.
enum Outcome {
    /// The repair is complete, and its row has been removed.
    Done,
    /// Some chunks could not be written yet, for example because a disk is not in service or has no space to
    /// spare. The part is retried after a pause.
    Later,
    /// The repair was waiting for the throttle, and gave way to a more urgent part. It is due again at once,
    /// behind that part.
    GaveWay,
    /// No chunk is lost, so the part only has to move, and moves are on hold at this time.
    Held,
    /// Too few chunks are left, although every disk that should store one is either readable or permanently
    /// gone.
    Lost,
}

async fn repair(
    core: &Rc<Core>,
    group: GroupId,
    object: ObjectId,
    pacer: &Pacer<'_>,
) -> Result<Outcome, Refusal> {
    let lead = core.lead(group)?;
    let Some(record) = read_repair(core, &lead, group, object).await? else { return Ok(Outcome::Done) };
    let latches = references::lock(core, group, &record.owner).await;
    let found = find_with_chunks(core, &lead.view, group, &record.owner, object).await?;
    drop(latches);
    let Some((found, part)) = &found else {
        let left = record_written(core, group, object, &record.owner, &[]).await?;
        if left.is_none() {
            damaged_parts::drop_strays(core, group, object).await;
        }
        return Ok(outcome_of(left));
    };
    let wanted = part.placement.missing | record.bad_chunks;
    let work = repair_work(core, part, wanted, record.is_damaged);
    core.partitions.repairs.set_work((group, object), work);
    // A repair may wait for disk space only if the part still has redundancy, that is, more than the K chunks
    // that are needed to read it.
    let may_wait =
        !record.is_damaged && part.placement.k + work.lost_chunks < part.placement.disks.len() as u8;
    let chunks: Vec<(u8, DiskIndex)> = (0..part.placement.disks.len() as u8)
        .filter(|chunk| wanted >> chunk & 1 == 1)
        .filter(|chunk| {
            let place = part.placement.disks[usize::from(*chunk)];
            !(may_wait && core.map.waits_for_space(&part.placement, place))
        })
        .filter_map(|chunk| Some((chunk, disk_of(core, part, chunk)?)))
        .collect();
    if chunks.is_empty() && wanted != 0 {
        if record.is_damaged {
            Box::pin(unavailable::examine(core, group, (found, part), &record, Wait::ForTarget)).await;
        }
        return Ok(Outcome::Later);
    }
    // The chunks whose places have moved. The former disk may still have such a chunk, and so may the new
    // disk if an earlier repair row requested it.
    let moving = core.map.left_behind(&part.placement) & !part.placement.missing;
    let is_waiting = core.map.topology().are_moves_waiting(part.placement.partition, core.env.unix_millis());
    if is_waiting && !record.is_damaged && are_elsewhere(core, part, &chunks, moving).await {
        // Only a pure move is put on hold. A part with lost chunks is retried, so that these are written as
        // soon as their disks accept them.
        return Ok(if work.lost_chunks == 0 { Outcome::Held } else { Outcome::Later });
    }
    let mut written = Vec::new();
    let mut lacking = Vec::new();
    for (chunk, disk) in chunks.iter().copied() {
        let name = ChunkId { object, number: chunk };
        let confirm = request::ChunkConfirm { disk, chunk: name };
        // The destination disk may already have a moving chunk, for example if the place is moving back. Such
        // a chunk is read and verified, because the disk does not know whether it is damaged, and the only
        // good copy may be on the other disk.
        let has_it = moving >> chunk & 1 == 1
            && core.ask_disk(disk, confirm).await.is_ok()
            && is_intact(core, part, chunk, disk).await?;
        if has_it { written.push(chunk) } else { lacking.push((chunk, disk)) }
    }
    let bytes_to_write = bytes_of(part, bits_of(lacking.iter().map(|(chunk, _)| *chunk)));
    // The operator's throttle is checked again, because several repairs may have begun when it had budget for
    // only one.
    while bytes_to_write > 0 && !core.map.may_write(core.env.now()) {
        if core.partitions.repairs.has_more_urgent(work.lost_chunks) {
            return Ok(Outcome::GaveWay);
        }
        core.env.sleep(times::REPAIR_INTERVAL).await;
        // Stop if leadership was lost: the new leader repairs the part too, and two writers of a chunk make
        // each other fail.
        core.lead(group)?;
    }
    core.map.write_limit.take(bytes_to_write);
    let owner = record.owner.encode();
    let pacer = (work.lost_chunks == 0).then_some(pacer);
    let reconstructed = match reconstruct(core, part, wanted & !moving, &lacking, owner.clone(), pacer).await
    {
        // The chunks that were reported as bad may be intact, so try again with them as sources. Every block
        // is verified when it is read.
        Err(_) if record.bad_chunks != 0 => {
            reconstruct(core, part, part.placement.missing, &lacking, owner, None).await
        }
        reconstructed => reconstructed,
    };
    if (work.lost_chunks > 0 || record.is_damaged) && !lacking.is_empty() {
        let is_done = reconstructed.as_ref().is_ok_and(|chunks| chunks.len() == lacking.len());
        core.nodes.totals.borrow_mut().count_repair(is_done, core.env.unix_millis());
    }
    let bytes_written =
        reconstructed.as_ref().map_or(0, |chunks| bytes_of(part, bits_of(chunks.iter().copied())));
    core.map.write_limit.give_back(bytes_to_write - bytes_written);
    let reconstructed = match reconstructed {
        Ok(reconstructed) => {
            if !reconstructed.is_empty() {
                core.partitions.repairs.note_readable((group, object));
            }
            reconstructed
        }
        Err(refusal) => {
            let damaged = damaged_parts::DamagedPart { core, group, found, part, owner: &record.owner };
            let repaired = Box::pin(damaged.repair(&lacking, refusal)).await;
            if record.is_damaged && matches!(repaired, Err(Refusal::Object(ObjectError::Unavailable(_)))) {
                Box::pin(unavailable::examine(core, group, (found, part), &record, Wait::ForSources)).await;
            }
            let repaired = repaired?;
            // The part counts as lost only if there is no progress to record. Chunks that are already on
            // their disks must be recorded first, or their moves would never finish.
            if repaired.is_empty() && written.is_empty() {
                return Ok(Outcome::Lost);
            }
            repaired
        }
    };
    tracing::debug!(%group, %object, present = ?written, ?reconstructed, ?chunks, "repaired chunks of a part");
    written.extend(reconstructed);
    let bits = bits_of(written.iter().copied());
    if record.is_damaged && wanted & !bits == 0 && !core.map.has_all_parity(&part.placement) {
        check_may_rewrite(core, group)?;
        let pacer = Pacer::begin(core, Class::Repair);
        Box::pin(write_parts(core, group, &record.owner, std::slice::from_ref(part), &pacer)).await?;
        // The next attempt finds that nothing refers to the part any more, and removes the row.
        return Ok(Outcome::Later);
    }
    marks::reach(Mark::ChunksAreRepaired);
    count(&core.counters.chunks_repaired, written.len() as u64);
    count(&core.counters.bytes_repaired, bytes_of(part, bits));
    let written: Vec<(u8, DiskIndex)> =
        chunks.into_iter().filter(|(chunk, _)| bits >> chunk & 1 == 1).collect();
    // If this fails, the written chunks stay pending, and their disks later check whether the owner refers to
    // them.
    let left = record_written(core, group, object, &record.owner, &written).await?;
    for (chunk, disk) in written {
        let name = ChunkId { object, number: chunk };
        if left.is_none() {
            // Nothing refers to the part any more, and its garbage was freed before this chunk was written,
            // so the chunk is dropped here.
            let _ = core.ask_disk(disk, request::ChunkDrop { disk, chunk: name }).await;
        } else if let Err(Refusal::ChunkMissing) =
            core.ask_disk(disk, request::ChunkConfirm { disk, chunk: name }).await
        {
            // The chunk's disk was emptied in the meantime, so the chunk needs another repair.
            core.report_bad_chunk(&record.owner, object, chunk);
        }
    }
    Ok(outcome_of(left))
}

fn bits_of(chunks: impl Iterator<Item = u8>) -> u32 {
    chunks.fold(0, |bits, chunk| bits | 1 << chunk)
}

/// Whether other disks have all of these chunks, so that writing them is only part of a move. `moving` are the chunks
/// whose places have moved.
async fn are_elsewhere(core: &Rc<Core>, part: &Part, chunks: &[(u8, DiskIndex)], moving: u32) -> bool {
    let Placement { partition, generation, disks, .. } = &part.placement;
    for (number, wanted) in chunks {
        let holder = core.map.disk_with(*partition, disks[usize::from(*number)], *generation);
        let is_other = |disk: &DiskIndex| disk != wanted && moving >> number & 1 == 1;
        let Some(disk) = holder.filter(is_other) else { return false };
        let chunk = ChunkId { object: part.object, number: *number };
        if core.ask_disk(disk, request::ChunkConfirm { disk, chunk }).await.is_err() {
            return false;
        }
    }
    !chunks.is_empty()
}

fn outcome_of(left: Option<u32>) -> Outcome {
    match left {
        Some(0) | None => Outcome::Done,
        Some(_) => Outcome::Later,
    }
}

/// Records that the chunks in `written` are on their disks. Returns a bit mask of the chunks that are still
/// missing or bad, or `None` if nothing refers to the part any more.
async fn record_written(
    core: &Rc<Core>,
    group: GroupId,
    object: ObjectId,
    owner: &ChunkOwner,
    written: &[(u8, DiskIndex)],
) -> Result<Option<u32>, Refusal> {
    let lead = core.lead(group)?;
    let latches = references::lock(core, group, owner).await;
    let _row_latch = core.partitions.latches.lock(group, rows::repair(object)).await;
    // With an outdated topology, a former disk would be mistaken for the chunk's current disk.
    check_generation(core, &lead, group).await?;
    let before = read_repair(core, &lead, group, object).await?;
    let mut proposal = Proposal::default();
    let mut left = None;
    let mut work = None;
    if let Some((mut found, mut part)) = find_with_chunks(core, &lead.view, group, owner, object).await? {
        let placement = &part.placement;
        // A chunk counts as written only if its place is still on the same disk. The place may have moved in
        // the meantime, to a disk that does not have the chunk.
        let is_in_place = |(chunk, disk): &&(u8, DiskIndex)| place_of(core, placement, *chunk) == Some(*disk);
        let written = written.iter().filter(is_in_place).fold(0, |bits, (chunk, _)| bits | 1 << chunk);
        let missing = &mut part.placement.missing;
        let was_missing = *missing & written != 0;
        *missing &= !written;
        let missing = *missing;
        let is_damaged = before.as_ref().is_some_and(|record| record.is_damaged);
        let bad_chunks = before.as_ref().map_or(0, |record| record.bad_chunks) & !written;
        left = Some(missing | bad_chunks);
        if left != Some(0) {
            let left_to_do = repair_work(core, &part, missing | bad_chunks, is_damaged);
            // The `unrepairable` marks are cleared, because the newly written chunks may make the remaining
            // chunks repairable.
            let unrepairable = 0;
            let record =
                RepairRecord { owner: owner.clone(), bad_chunks, is_damaged, unrepairable, work: left_to_do };
            proposal.batch.put(rows::repair(object), record.encode());
            work = Some(left_to_do);
        }
        if was_missing {
            let key = KeyView::of_owner(core, group, &lead.view, owner).under(&lead, &latches);
            found.rewrite(&mut proposal, &key, owner, |found| *found.part_mut() = part.into())?;
        }
    }
    if left.is_none_or(|left| left == 0) {
        proposal.batch.delete(rows::repair(object));
    }
    proposal.commit(core, group, lead.term).await?;
    core.partitions.repairs.count_rows(group, added_bytes(before.as_ref(), work));
    Ok(left)
}

/// Returns the change in bytes to be written when the repair row `before` is replaced by a row that requests
/// `work`. `work` is `None` if the row is removed.
pub(super) fn added_bytes(before: Option<&RepairRecord>, work: Option<RepairWork>) -> i64 {
    let before = before.map_or(0, |record| record.work.bytes);
    work.map_or(0, |work| work.bytes) as i64 - before as i64
}

/// The disk of a chunk, if it accepts writes.
fn disk_of(core: &Core, part: &Part, chunk: u8) -> Option<DiskIndex> {
    let takes = |disk: &DiskIndex| {
        core.map.in_service(*disk) && !core.partitions.repairs.is_full(*disk, core.env.now())
    };
    place_of(core, &part.placement, chunk).filter(takes)
}

/// Returns the disk on which a chunk belongs. Returns `None` if this node does not yet know the topology with
/// which the part was written, because the place may have moved.
fn place_of(core: &Core, placement: &Placement, chunk: u8) -> Option<DiskIndex> {
    let place = *placement.disks.get(usize::from(chunk))?;
    let is_known = u64::from(placement.generation) <= core.map.generation();
    if is_known { core.map.disk_at(placement.partition, place) } else { None }
}
