//! Writes missing chunks to the disks of this core, and removes chunks that have moved to other disks.
//!
//! What must hold:
//! - The topology records which places a disk has taken over without having all their chunks yet. If the
//!   disk's chunk table was damaged, a file on the disk records the unfinished rebuild until all chunks are
//!   restored. So any later process continues the work, and repeating some of it does no harm.
//! - The state of a disk is `Rebuilding` until all chunks that a damaged table has lost are restored. Taking
//!   over places does not set that state: the topology alone shows that the disk is missing their chunks.
//! - A move finishes copying once no repair for it is queued and no writer still uses the former disk.
//! - Moves do not wait for each other. If one partition has no space to queue repairs for the missing chunks,
//!   the other partitions continue, and its scan resumes later where it has stopped.

use crate::core::Core;
use crate::core::background::priority::Class;
use crate::disks::kept_chunks;
use crate::map::{DiskIndex, DiskState, PlaceMove};
use crate::net::message::results::PendingRepairs;
use crate::net::message::{EndedPhase, Refusal, partition_op, root_op};
use crate::partition::{self, PagedScan};
use crate::stats::report::work;
use crate::times;
use buckets_disk::Disk;
use buckets_env::Instant;
use buckets_meta::{GroupStatus, Stage};
use buckets_ring::id::GroupId;
use buckets_ring::rebuild_progress::RebuildProgress;
use buckets_ring::topology::MovePhase;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// The progress of queueing repairs for the missing chunks of a place.
struct Queued {
    /// The scan that queues the repairs. After an error it resumes where it stopped, because restarting it
    /// would queue the first chunks twice.
    scan: PagedScan,
    /// When the last attempt to finish the scan began. Writes that started earlier must finish before the
    /// move can end.
    began: Instant,
}

/// The progress of removing the chunks of a place that has moved away.
struct Dropped {
    /// When the disk learned that the chunks are to be removed.
    known_since: Instant,
    /// The scan that finds the chunks to remove. After an error it resumes where it stopped, because scanning
    /// a large partition takes hours and may never complete without an error.
    scan: PagedScan,
}

/// Describes the finished phase of a move, to be reported to the root group.
fn ended(place: &PlaceMove) -> EndedPhase {
    let phase = if place.moving.is_copying { MovePhase::Copying } else { MovePhase::Dropping };
    let PlaceMove { partition, place, moving } = *place;
    EndedPhase::Move { partition, place, since: moving.since.into(), phase }
}

/// Puts a disk into service once its replicas are ready, then rebuilds its missing chunks for as long as the
/// disk is open.
pub(crate) async fn maintain(
    core: &Rc<Core>,
    index: DiskIndex,
    disk: Disk,
    damaged: Option<RebuildProgress>,
) {
    // The first phase is determined before the worker starts, because usually the disk can go into service
    // immediately.
    let mut phase = Phase::first(core, index, &disk, damaged).await;
    let mut queued = BTreeMap::new();
    let mut outgoing = BTreeMap::new();
    let mut unavailable = BTreeMap::new();
    core.work_on_disk("rebuild", index, disk, async move |core, disk| {
        match &mut phase {
            Phase::Starting(damaged) => {
                phase = Phase::first(core, index, disk, damaged.take()).await;
                return Some(times::POLL_DISK_START);
            }
            Phase::Restoring(restore) => {
                if restore.advance(core, index, disk).await.is_some() {
                    tracing::info!(disk = %disk.path().display(), "all chunks of the disk are rebuilt");
                    phase = Phase::InService;
                    return Some(Duration::ZERO);
                }
            }
            Phase::InService => {
                let mapped = core.map.disk(index);
                if mapped.state() != DiskState::InService {
                    mapped.set_state(DiskState::InService, "");
                }
                rebuild_missing(core, index, &core.map.incoming_moves(index), &mut queued).await;
                drop_moved(core, index, &mut outgoing).await;
                end_unavailable_moves(core, index, &mut unavailable).await;
            }
        }
        Some(times::POLL)
    });
}

/// The phase that an open disk is in.
enum Phase {
    /// The disk waits for its replicas. Contains the stored rebuild progress if its chunk table was damaged.
    Starting(Option<RebuildProgress>),
    /// The disk rebuilds the chunks that its damaged chunk table has lost.
    Restoring(Restore),
    /// The disk is in service, and carries out the moves of its places.
    InService,
}

impl Phase {
    /// Returns the phase of a disk that is not in service yet, and sets the state of the disk accordingly.
    async fn first(
        core: &Rc<Core>,
        index: DiskIndex,
        disk: &Disk,
        damaged: Option<RebuildProgress>,
    ) -> Phase {
        let mapped = core.map.disk(index);
        let Ok(replicas) = core.replica_statuses(index).await else { return Phase::Starting(damaged) };
        // A disk that has failed meanwhile has no replicas left to wait for, and keeps its state.
        if !core.is_open(index, disk) {
            return Phase::Starting(damaged);
        }
        if !are_replicas_ready(&replicas) {
            mapped.set_state(DiskState::Starting, &why_new(core, replicas));
            return Phase::Starting(damaged);
        }
        let Some(progress) = damaged else {
            note_unlisted(core, index, 0);
            mapped.set_state(DiskState::InService, "");
            return Phase::InService;
        };
        mapped.set_state(DiskState::Rebuilding, "its chunk table was damaged: its chunks are being rebuilt");
        tracing::warn!(disk = %disk.path().display(), "the disk is missing chunks: rebuilding them");
        // All partitions with chunks on the disk are scanned, even if the disk's place in them is moving
        // away. Lost chunks of such a place are written to its new disk.
        let unlisted = unlisted_partitions(core, index, &progress);
        note_unlisted(core, index, unlisted.len());
        Phase::Restoring(Restore { progress, unlisted, awaited: None })
    }
}

/// The progress of rebuilding a disk whose chunk table was damaged.
struct Restore {
    progress: RebuildProgress,
    /// The scans of the partitions that have not yet queued repairs for all chunks of the disk.
    unlisted: VecDeque<PagedScan>,
    /// The partitions whose repairs for the disk may not be finished yet. `None` until all partitions have
    /// queued their repairs.
    awaited: Option<VecDeque<GroupId>>,
}

fn unlisted_partitions(core: &Core, index: DiskIndex, progress: &RebuildProgress) -> VecDeque<PagedScan> {
    let groups = core.map.partitions_with_chunks_on(index).into_iter();
    let unlisted = groups.filter(|group| !progress.listed.contains(&as_listed(*group)));
    unlisted.map(|group| PagedScan::of_records(group, Class::Repair)).collect()
}

/// Returns the id under which the stored rebuild progress lists a group. The id depends only on the partition
/// number, so it survives a split. That is correct because the lower half of a split partition keeps its
/// queued repairs.
fn as_listed(group: GroupId) -> GroupId {
    GroupId::partition(group.as_partition().unwrap_or_default())
}

impl Restore {
    /// Advances the rebuild as far as possible. Returns `None` until all chunks are rebuilt and the
    /// completion is stored.
    async fn advance(&mut self, core: &Rc<Core>, index: DiskIndex, disk: &Disk) -> Option<()> {
        let mut groups =
            self.unlisted.iter().map(|scan| scan.group).chain(self.awaited.iter().flatten().copied());
        if groups.any(|group| core.map.has_left(group)) {
            (self.unlisted, self.awaited) = (unlisted_partitions(core, index, &self.progress), None);
        }
        let path = disk.path().display();
        while let Some(scan) = self.unlisted.front_mut() {
            let noted = match enqueue_repairs(core, scan, index).await {
                Ok(()) => {
                    self.progress.listed.insert(as_listed(scan.group));
                    disk.write_rebuild(Some(&self.progress)).await.map_err(|error| error.to_string())
                }
                Err(refusal) => Err(refusal.to_string()),
            };
            core.attempted("queue the missing chunks of a disk", &path, noted)?;
            if !core.is_open(index, disk) {
                return None;
            }
            self.unlisted.pop_front();
            note_unlisted(core, index, self.unlisted.len());
        }
        let awaited = self.awaited.get_or_insert_with(|| core.map.partitions_on(index).into());
        while let Some(group) = awaited.front() {
            if are_repairs_pending(core, *group, index).await {
                return None;
            }
            awaited.pop_front();
        }
        core.attempted("record the end of a rebuild", &path, disk.write_rebuild(None).await)
    }
}

/// Advances the moves of the places that the disk has taken over. `queued` tracks how far their missing
/// chunks have been queued for repair.
async fn rebuild_missing(
    core: &Rc<Core>,
    index: DiskIndex,
    incoming: &[PlaceMove],
    queued: &mut BTreeMap<(u16, u8, u32), Queued>,
) {
    // Drops the scans of finished moves, and of groups that have left the topology. A scan can refer to such
    // a group if it began while a newer topology was only partly applied.
    queued.retain(|name, of| {
        !core.map.has_left(of.scan.group) && incoming.iter().any(|incoming| incoming.name() == *name)
    });
    let listed_moves = &core.partitions.progress.listed_moves;
    let listed = queued.iter().filter(|(_, queued)| queued.scan.has_ended()).map(|(name, _)| *name).collect();
    listed_moves.borrow_mut().insert(index, listed);
    // The partitions are scanned round-robin, one page at a time. A scan covers the packs first, and then the
    // records of the packed bodies, which need no repairs. Taking turns thus queues the repairs of all
    // partitions early.
    let mut turns: VecDeque<(&PlaceMove, bool)> = incoming.iter().map(|incoming| (incoming, true)).collect();
    while let Some((incoming, is_first_turn)) = turns.pop_front() {
        let group = core.map.group_of(incoming.partition);
        let first = || Queued { scan: PagedScan::of_records(group, Class::Repair), began: core.env.now() };
        let Queued { scan, began } = queued.entry(incoming.name()).or_insert_with(first);
        if scan.has_ended() {
            continue;
        }
        if is_first_turn {
            *began = core.env.now();
        }
        let before = Some(incoming.moving.since);
        let page =
            scan.next_page(core, |from| partition_op::EnqueueRepairs { disk: index, before, from }).await;
        if page.is_ok() && !scan.has_ended() {
            turns.push_back((incoming, false));
        } else if core.attempted(work::QUEUE_MOVES, group, page).is_some() {
            listed_moves.borrow_mut().entry(index).or_default().insert(incoming.name());
        }
    }
    let mut complete = Vec::new();
    let mut awaiting_uploads = 0;
    for incoming in incoming {
        let listed = queued.get_mut(&incoming.name()).filter(|queued| queued.scan.has_ended());
        let Some(Queued { began, .. }) = listed else { continue };
        // Until all new disks are in service, writes still go to the former disks, so the wait for writers
        // has to start again.
        if core.map.disks_for(incoming.partition).generation < incoming.moving.since {
            *began = core.env.now();
        }
        let group = core.map.group_of(incoming.partition);
        if are_repairs_pending(core, group, index).await {
            continue;
        }
        // A writer with an older topology reports the chunks that it put on the former disk only when it commits.
        // So the queue is checked again after all such writers have finished.
        if !partition::have_writers_ended(core, incoming.partition, *began).await {
            awaiting_uploads += 1;
        } else if !are_repairs_pending(core, group, index).await {
            complete.push(ended(incoming));
        }
    }
    core.partitions.progress.moves_awaiting_uploads.borrow_mut().insert(index, awaiting_uploads);
    end(core, complete).await;
}

/// Records how many places of a disk whose chunk table was damaged may be missing chunks that are not queued
/// for repair yet.
fn note_unlisted(core: &Core, index: DiskIndex, places: usize) {
    core.partitions.progress.unlisted.borrow_mut().insert(index, places as u64);
}

/// Records finished phases in the root group. If that fails, a later round detects the finished phases again.
async fn end(core: &Rc<Core>, ended: Vec<EndedPhase>) {
    if !ended.is_empty() {
        core.attempted("record the end of moves", "", core.ask_root(root_op::EndPhases(ended)).await);
    }
}

/// Removes the chunks of the places that have moved away from the disk. `outgoing` tracks the progress for
/// each place.
async fn drop_moved(core: &Rc<Core>, index: DiskIndex, outgoing: &mut BTreeMap<(u16, u8, u32), Dropped>) {
    let places = core.map.outgoing_moves(index);
    outgoing.retain(|name, of| {
        !core.map.has_left(of.scan.group) && places.iter().any(|place| place.name() == *name)
    });
    let mut emptied = Vec::new();
    for place in places {
        let group = core.map.group_of(place.partition);
        let before = place.moving.since;
        let first =
            || Dropped { known_since: core.env.now(), scan: PagedScan::of_records(group, Class::Repair) };
        let Dropped { known_since, scan } = outgoing.entry(place.name()).or_insert_with(first);
        if core.env.now().since(*known_since) < times::MOVED_CHUNKS_KEPT {
            continue;
        }
        let request = |from| partition_op::DropMovedChunks { disk: index, place: place.place, before, from };
        while let Some(Some(_)) = core.attempted(work::DROP_MOVED, group, scan.next_page(core, request).await)
        {
        }
        if scan.has_ended() {
            emptied.push(ended(&place));
        }
    }
    if kept_chunks::may_end_moves(core, index, emptied.len()).await {
        end(core, emptied).await;
    }
}

/// Finishes the moves to this disk whose former disk is being removed but has been out of service for too
/// long, and so cannot be emptied. `unavailable` records when each former disk was first seen out of service.
/// That time is not reset if the disk is reopened and fails again with its next write.
async fn end_unavailable_moves(
    core: &Rc<Core>,
    index: DiskIndex,
    unavailable: &mut BTreeMap<DiskIndex, Instant>,
) {
    let kept = core.map.undropped_moves(index);
    unavailable.retain(|disk, _| kept.iter().any(|place| place.moving.from == Some(*disk)));
    let mut over = Vec::new();
    for place in kept {
        let Some(from) = place.moving.from.filter(|from| core.map.is_draining_unavailable(*from)) else {
            continue;
        };
        if core.env.now().since(*unavailable.entry(from).or_insert(core.env.now()))
            >= times::DRAINED_DISK_UNAVAILABLE_MAX
        {
            over.push(ended(&place));
        }
    }
    end(core, over).await;
}

/// Runs the rest of a scan, which queues repairs for the missing chunks of the disk.
async fn enqueue_repairs(core: &Rc<Core>, scan: &mut PagedScan, disk: DiskIndex) -> Result<(), Refusal> {
    while scan
        .next_page(core, |from| partition_op::EnqueueRepairs { disk, before: None, from })
        .await?
        .is_some()
    {}
    Ok(())
}

/// Returns whether a partition has queued repairs for missing chunks of a disk. Also returns true if that
/// cannot be determined.
pub(crate) async fn are_repairs_pending(core: &Rc<Core>, group: GroupId, disk: DiskIndex) -> bool {
    let mut scan = PagedScan::of_repairs(group);
    loop {
        let page = scan.next_page(core, |from| partition_op::RepairsPending { disk, from }).await;
        match core.attempted("find out whether a disk still lacks chunks", group, page) {
            Some(Some(PendingRepairs::NoneBefore(_))) => {}
            Some(None) => return false,
            Some(Some(PendingRepairs::Found)) | None => return true,
        }
    }
}

/// Returns whether each replica of the disk is either voting in its group or bootstrapping the group.
/// Bootstrapping counts as ready, because in a new deployment it can finish only with all disks of the
/// deployment.
fn are_replicas_ready(of_disk: &[GroupStatus]) -> bool {
    of_disk.iter().all(|status| matches!(status.stage, Stage::Founding | Stage::Voting))
}

/// Describes what a new disk is waiting for, for operators.
fn why_new(core: &Core, replicas: Vec<GroupStatus>) -> String {
    let mut awaited: Vec<DiskIndex> = replicas
        .into_iter()
        .flat_map(|status| status.awaits)
        .filter_map(|disk| core.map.disk_of(disk))
        .collect();
    awaited.sort_unstable();
    awaited.dedup();
    if awaited.is_empty() {
        return "it is new, and gets its metadata from other disks".to_owned();
    }
    let names: Vec<String> = awaited.iter().map(|disk| core.map.disk_name(*disk)).collect();
    format!(
        "it is new, and waits for {}; if one of them is lost before the deployment was ever ready, repeat `bucketsctl format` with --force",
        names.join(", ")
    )
}
