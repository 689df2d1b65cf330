//! Opens the disks of a core, and watches them: a disk that fails, hangs or disappears is taken out of
//! service, and opened again later.
//!
//! What must hold:
//! - A disk is in service only after its log was replayed and its replicas were started. The exception is a
//!   replica that cannot start for a reason other than damage, which is retried later.
//! - A disk that fails or hangs is out of service for all cores at once. The node continues, or starts, with
//!   its other disks.
//! - No disk is opened while an earlier attempt to open it is in progress, because the writes of that attempt
//!   may still take effect.
//! - A disk that was missing at the start, or disappeared later, is opened as soon as it is found again. But
//!   if this process has had the disk open, it does not accept a copy in place of the original directory.
//! - A damaged disk stays unchanged, unless it has only lost chunks that other disks can rebuild. The disk is
//!   read-only until that is known, and also if it has a damaged replica.
//! - Unreadable data counts as damaged only while other disks can rebuild it, because read errors may stop,
//!   however long they have lasted.
//! - A disk with the only copies of its data stays in service if it cannot read blocks of its tables, because
//!   nothing else could serve its other objects.

use crate::core::Core;
use crate::core::background::priority::REPEAT_PAUSE_FACTOR;
use crate::core::background::workers::Next;
use crate::disks::replicas;
use crate::disks::{
    background_flush, dispensable, old_copy, pending_chunks, rebuild, replacement, root_copy, scrub,
};
use crate::map::{DiskIndex, DiskState};
use crate::net::message::Leadership;
use crate::stats::report::Fullness;
use crate::times;
use buckets_disk::{
    Condition, Damage, Disk, DiskDirectories, DiskError, DiskOpenError, DiskOptions, InspectedDisk,
    NOT_DAMAGE, NotStarted,
};
use buckets_env::Env;
use buckets_index::{IndexOptions, WriteBatch};
use buckets_ring::format::FormatJson;
use buckets_ring::id::DiskUuid;
use buckets_ring::rebuild_progress::RebuildProgress;
use futures::FutureExt;
use futures::future::{Either, LocalBoxFuture, join_all, select};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The free space of a disk is examined once in this many disk checks.
const SPACE_CHECK_PERIOD: u64 = 10;
/// An absent disk is searched for once in this many disk checks.
const ABSENT_CHECK_PERIOD: u64 = 4;

/// The memory in which the blocks of chunks are buffered before they are written to a hard disk, in bytes. A
/// hard disk writes this amount in a fifth of a second.
const GATHERED_BYTES_MAX: usize = 32 << 20;

/// Advice for the operator about a disk that cannot be opened and may have the last copy of some data.
const NOT_GIVEN_UP: &str = "other disks may not have its data, so none of it is given up; if it has bad sectors, copy it to a healthy \
 disk with ddrescue, and mount the copy here";

/// Advice for the operator about a disk with a damaged replica.
const NOTHING_GIVEN_UP: &str = "nothing was given up, so the disk is intact again if you put the file back as it was last written (not \
 from an earlier backup) and restart the node";

/// The situation in which a disk is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Opening {
    /// The node is starting, so a damaged disk does not wait for a proof that other disks can rebuild its
    /// chunks. `is_alone` means that this is the only node, so no write is in progress.
    AtStart { is_alone: bool },
    /// The node is running. With `gives_up`, data that the disk still cannot read counts as damaged, provided
    /// that other disks can rebuild it. `was_fenced` means that the disk has failed to write.
    Again { gives_up: bool, was_fenced: bool },
}

/// The unfinished attempts to open hanging disks. These futures still have to be awaited.
pub(crate) type HangingDisks = BTreeMap<DiskIndex, LocalBoxFuture<'static, ()>>;

pub(crate) fn own_disks(core: &Core) -> impl Iterator<Item = DiskIndex> + '_ {
    core.map.disks_of(core.map.own).map(|(index, _)| index).filter(|index| core.owns(*index))
}

/// Watches the disks of this core. Each disk has its own worker, so that a hanging disk does not hold up the
/// other disks.
pub(crate) fn watch_disks(core: &Rc<Core>, mut hanging: HangingDisks) {
    let mut watched = BTreeSet::new();
    core.start_worker("disks", Next::at_once(), async move |core| {
        for index in own_disks(core).filter(|index| watched.insert(*index)) {
            let inside = core.clone();
            let opening = hanging.remove(&index);
            core.spawn_part_of_step(async move {
                if let Some(opening) = opening {
                    opening.await;
                }
                watch_disk(&inside, index);
            });
        }
        Next::After(times::DISK_CHECK_INTERVAL)
    });
}

/// Takes a disk out of service when it fails or disappears, and opens it when it is found again.
fn watch_disk(core: &Rc<Core>, index: DiskIndex) {
    let mut reopen_at = core.env.now();
    let mut reopen_pause = times::REOPEN_FIRST;
    let mut opened_at = core.env.now();
    let mut fullness = Fullness::default();
    // Since when the disk has been present but has failed to open.
    let mut fails_since = None;
    // The earliest time of the next search for an absent disk. A failed attempt to open the disk postpones
    // it, because inspecting a damaged disk reads its whole log.
    let mut look_at = core.env.now();
    let mut was_fenced = false;
    // The time since which the disk has been an old copy of itself whose data other disks can rebuild, so
    // that it can be formatted.
    let mut dispensable_since = None;
    // The directories that the disk had when it was last open.
    let mut former = None;
    let mut checks = 0u64;
    core.work_every("disks", times::DISK_CHECK_INTERVAL, async move |core| {
        let mapped = core.map.disk(index);
        checks += 1;
        let gives_up = fails_since.is_some_and(|since| core.env.now().since(since) >= times::UNREADABLE_FOR);
        let again = Opening::Again { gives_up, was_fenced };
        if mapped.is_removed() {
            return;
        }
        let disk = core.disks.borrow().get(&index).cloned();
        let is_dispensable = core.options.heals
            && disk.as_ref().is_some_and(Disk::is_old_copy)
            && old_copy::is_dispensable(&core.map, index);
        dispensable_since = is_dispensable.then(|| dispensable_since.unwrap_or(core.env.now()));
        match (mapped.state(), disk) {
            (DiskState::Absent | DiskState::Fenced, Some(_)) => {}
            (_, Some(disk)) => {
                let gone = why_gone(core, index, &disk).await;
                former = Some(disk.directories());
                let copied = disk.second_copy_failure().map_or(Ok(()), Err);
                core.attempted("write the second copy of a file", mapped.path.display(), copied);
                was_fenced = matches!(disk.check_writable(), Err(DiskError::Fenced { .. }));
                if let Some(reason) = gone {
                    core.retire(index, DiskState::Absent, &reason);
                    disk.fence(&reason);
                    disk.chunks().end_grants().await;
                    let _ = disk.close().await;
                } else if let Err(DiskError::Fenced { reason }) = disk.check_writable() {
                    core.retire(index, DiskState::Fenced, &reason);
                    if core.env.now().since(opened_at) >= times::DISK_WORKS_AFTER {
                        reopen_pause = times::REOPEN_FIRST;
                    }
                    reopen_at = core.env.now().after(reopen_pause);
                    reopen_pause = (reopen_pause * 2).min(times::REOPEN_PAUSE_MAX);
                    disk.chunks().end_grants().await;
                    let _ = disk.close().await;
                } else if disk.damage().is_some_and(Damage::costs_only_chunks)
                    && checks.is_multiple_of(ABSENT_CHECK_PERIOD)
                    && dispensable::prove(core, index).await.is_some()
                {
                    core.retire(index, DiskState::Absent, "it has lost chunks that other disks can rebuild, and is opened again");
                    disk.chunks().end_grants().await;
                    drop(disk);
                    open_disk(core, index, again, former.as_ref()).await;
                } else if dispensable_since
                    .is_some_and(|since| core.env.now().since(since) >= times::OLD_COPY_FORMAT_AFTER)
                {
                    dispensable_since = None;
                    old_copy::format_as_replacement(core, index, &disk).await;
                } else if mapped.state() != DiskState::ReadOnly
                    && let Some(error) = disk.chunk_table_failure(times::UNREADABLE_FOR)
                    && !core.map.has_only_copies(index)
                {
                    core.make_read_only(index, &format!("its chunk table cannot be read: {error}"));
                } else if checks.is_multiple_of(SPACE_CHECK_PERIOD) {
                    note_fullness(core, index, &disk, &mut fullness).await;
                } else {
                    background_flush::end_if_off(core, &disk).await;
                }
            }
            (DiskState::Starting, None) if mapped.is_new() => {
                tracing::info!(disk = %mapped.path.display(), "a disk of this node was added to the deployment");
                if let Some((_, opening)) = open_unless_it_hangs(core, index, again).await {
                    opening.await;
                }
            }
            (DiskState::Absent, None) if checks.is_multiple_of(ABSENT_CHECK_PERIOD) && core.env.now() >= look_at => {
                let began = core.env.now();
                let fails = look_for_disk(core, index, again, former.as_ref()).await;
                if fails {
                    let pause = core.env.now().since(began) * REPEAT_PAUSE_FACTOR;
                    look_at = core.env.now().after(pause.min(times::REOPEN_PAUSE_MAX));
                }
                fails_since = fails.then(|| fails_since.unwrap_or(core.env.now()));
            }
            (DiskState::Fenced, None) if core.env.now() >= reopen_at => {
                // The disk is reopened as after a restart: only the contents of its log count, and state that
                // was only in memory is discarded.
                tracing::info!(disk = %mapped.path.display(), "trying to use the disk again");
                opened_at = core.env.now();
                reopen_at = opened_at.after(reopen_pause);
                open_disk(core, index, again, former.as_ref()).await;
                if mapped.state() == DiskState::Fenced {
                    reopen_pause = (reopen_pause * 2).min(times::REOPEN_PAUSE_MAX);
                }
            }
            _ => {}
        }
    });
}

/// Opens an absent disk if it has reappeared. Returns true if the disk is present but fails to open.
async fn look_for_disk(
    core: &Rc<Core>,
    index: DiskIndex,
    again: Opening,
    former: Option<&DiskDirectories>,
) -> bool {
    let mapped = core.map.disk(index);
    let found = Disk::identify(&core.env, &mapped.path).await;
    if let Ok(format) = &found
        && format.replaces == Some(mapped.uuid)
    {
        replacement::replace(core, index, format.disk).await;
        return false;
    }
    // Updates the reported reason if the disk has changed between being unusable for a reason that is not
    // damage (`NOT_DAMAGE`), such as a read-only mount, and being missing or wrong. The advice for the
    // operator differs between the two cases.
    if let Some(reason) = wrong_disk(found.as_ref(), mapped.uuid)
        && reason.contains(NOT_DAMAGE) != mapped.reason().contains(NOT_DAMAGE)
    {
        note_not_opened(core, index, &reason);
    }
    // A disk that was added later has no topology before it is opened for the first time.
    let came_later = found.as_ref().is_ok_and(|format| format.sets.is_empty());
    // The disk counts as present only once formatting is complete, because it may be being formatted right
    // now.
    let is_there = wrong_disk(found.as_ref(), mapped.uuid).is_none()
        && (came_later || Disk::is_formatted(&core.env, &mapped.path).await);
    let is_foreign = found.as_ref().is_ok_and(|format| format.deployment != core.map.deployment);
    if !is_there || is_foreign {
        return false;
    }
    // If the directory is a copy of the disk, no failure is returned: the time during which a copy is mounted
    // must not count as time in which the disk is unreadable.
    if let Some(former) = former
        && let Err(error) = former.check_returned(&core.env).await
    {
        note_not_opened(core, index, &error.to_string());
        return false;
    }
    open_disk(core, index, again, former).await;
    let is_open = mapped.state() != DiskState::Absent;
    if is_open {
        tracing::info!(disk = %mapped.path.display(), "found the disk again");
    }
    !is_open
}

/// Opens a disk that was not open before. If the disk hangs, it counts as absent until it responds, and the
/// unfinished work is returned as a future.
pub(crate) async fn open_unless_it_hangs(
    core: &Rc<Core>,
    index: DiskIndex,
    opening: Opening,
) -> Option<(DiskIndex, LocalBoxFuture<'static, ()>)> {
    let inside = core.clone();
    let mut open = async move { open_disk(&inside, index, opening, None).await }.boxed_local();
    let mapped = core.map.disk(index);
    if let Either::Left(_) = select(&mut open, pin!(until_it_hangs(&core.env, &mapped.path))).await {
        return None;
    }
    let reason = not_responding(times::DISK_UNRESPONSIVE_AFTER);
    tracing::error!(disk = %mapped.path.display(), reason, "cannot open a disk yet");
    mapped.set_state(DiskState::Absent, &reason);
    let path = mapped.path.clone();
    let rest = async move {
        open.await;
        tracing::info!(disk = %path.display(), "the disk responds again");
    };
    Some((index, rest.boxed_local()))
}

async fn open_disk(core: &Rc<Core>, index: DiskIndex, opening: Opening, former: Option<&DiskDirectories>) {
    let opened =
        async { open_inspected(core, index, inspect(core, index, opening, former).await?, opening).await };
    match opened.await {
        Ok(disk) => match disk.damage().map(|damage| format!("{damage}; {}", way_on(damage, disk.path()))) {
            None => take_into_service(core, index, disk, opening).await,
            Some(reason) => {
                add_open_disk(core, index, disk);
                core.make_read_only(index, &reason);
            }
        },
        Err(reason) => note_not_opened(core, index, &reason),
    }
}

/// Inspects a disk before it is opened. The error explains to operators why the disk cannot be opened.
async fn inspect(
    core: &Rc<Core>,
    index: DiskIndex,
    opening: Opening,
    former: Option<&DiskDirectories>,
) -> Result<InspectedDisk, String> {
    let mapped = core.map.disk(index);
    let of_index = IndexOptions::new(core.caches.index.clone());
    let is_overdue = matches!(opening, Opening::Again { gives_up: true, .. });
    let gives_up_unreadable = is_overdue && dispensable::prove(core, index).await.is_some();
    let mut options = DiskOptions {
        gives_up_unreadable,
        gathered_bytes_max: core.options.hard_disks.then_some(GATHERED_BYTES_MAX),
        ..core.options.disk_sizes.options_at(&core.env, &mapped.path, of_index).await
    };
    let disks = core.map.disks_of(core.map.own).count();
    let groups = core.map.groups().count();
    core.options.sizing.limit_disk(&mut options, disks, groups, core.map.partitions_of(index).len());
    let found = Disk::inspect(&core.env, &mapped.path, options, former).await;
    core.damaged_files.note_inspection(index, &found);
    match found {
        // The disk was prepared for another deployment. It is refused here, as it would be at the node's next
        // start.
        Ok(foreign) if foreign.deployment() != core.map.deployment => {
            Err(format!("it was formatted for another deployment, {}", foreign.deployment()))
        }
        Ok(disk) if disk.uuid() == mapped.uuid => Ok(disk),
        Ok(other) => Err(format!("found disk {}, expected {}", other.uuid(), mapped.uuid)),
        Err(error) if is_overdue && !gives_up_unreadable => {
            Err(format!("{error}; {NOT_GIVEN_UP}; {}", dispensable::SALVAGE_ADVICE))
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Opens a disk as far as its condition permits. The error explains to operators why the disk stays closed.
async fn open_inspected(
    core: &Rc<Core>,
    index: DiskIndex,
    inspected: InspectedDisk,
    opening: Opening,
) -> Result<Disk, String> {
    let Condition::Damaged(damage) = inspected.condition() else {
        return inspected.open().await.map_err(|error| error.to_string());
    };
    if damage.costs_only_chunks()
        && matches!(opening, Opening::Again { .. })
        && let Some(proof) = dispensable::prove(core, index).await
    {
        return inspected.open_discarding(&proof).await.map_err(|error| error.to_string());
    }
    // The damaged disk is opened read-only, because repairs of other disks may need its remaining chunks.
    let way_on = way_on(damage, &core.map.disk(index).path);
    inspected.open_read_only().await.map_err(|error| format!("{error}; {way_on}"))
}

fn way_on(damage: &Damage, disk: &Path) -> String {
    if damage.costs_only_chunks() {
        dispensable::way_on(disk)
    } else {
        format!("{NOTHING_GIVEN_UP}; {}", dispensable::SALVAGE_ADVICE)
    }
}

fn add_open_disk(core: &Core, index: DiskIndex, disk: Disk) {
    core.map.disk(index).openings.fetch_add(1, Ordering::SeqCst);
    core.disks.borrow_mut().insert(index, disk);
}

/// Starts the replicas and the workers of a disk that was opened for writing.
async fn take_into_service(core: &Rc<Core>, index: DiskIndex, disk: Disk, opening: Opening) {
    let mapped = core.map.disk(index);
    let was_fenced = matches!(opening, Opening::Again { was_fenced: true, .. });
    if let Err(reason) = begin_to_use_fast_device(core, &disk).await {
        let _ = disk.close().await;
        return mapped.set_state(if was_fenced { DiskState::Fenced } else { DiskState::Absent }, &reason);
    }
    // A replacement disk has no topology yet, and without one it would not be accepted after a restart.
    if (was_fenced || !Disk::has_topology(disk.env(), &mapped.path).await)
        && let Err(error) = disk.write_topology(&core.map.topology()).await
    {
        tracing::warn!(disk = %mapped.path.display(), %error, "cannot write the topology to a disk");
        // A disk that still cannot be written must stay fenced. Otherwise other disks would never take over
        // its chunks.
        if was_fenced && !buckets_env::is_out_of_space(&error) {
            let _ = disk.close().await;
            return mapped.set_state(DiskState::Fenced, &format!("it still fails to write: {error}"));
        }
    }
    if core.options.maintains {
        background_flush::apply_mode(core, &disk).await;
    }
    if was_fenced {
        core.failed_disks.borrow_mut().insert(index)
    } else {
        core.failed_disks.borrow_mut().remove(&index)
    };
    add_open_disk(core, index, disk.clone());
    if disk.is_old_copy() {
        return core.make_read_only(index, old_copy::REASON);
    }
    let damaged = disk.read_rebuild().await.unwrap_or_else(|error| {
        tracing::error!(disk = %mapped.path.display(), %error, "cannot read whether the disk is missing chunks, assuming that it is");
        Some(RebuildProgress::default())
    });
    // Only damage is handled here. Other failures are retried by the worker that applies the topology.
    if let Err(NotStarted { why, is_damaged: true, .. }) = replicas::add_replicas(core, index, &disk).await {
        // The disk's chunks may be intact, but its metadata is damaged, so the disk must not vote.
        return core.make_read_only(index, &why);
    }
    if !core.options.maintains {
        return mapped.set_state(DiskState::InService, "");
    }
    rebuild::maintain(core, index, disk.clone(), damaged).await;
    core.env.spawn(scrub::scrub_disk(core.clone(), index, disk.clone(), was_fenced));
    if core.options.hard_disks {
        super::repair_order::order_repairs(core, index, disk.clone());
    }
    root_copy::keep_current(core, index, disk.clone());
    let pending = match opening {
        Opening::AtStart { is_alone: true } => disk.chunks().pending(),
        // Pending chunks cannot be resolved yet: a write of this process, or of another node, may be about to
        // commit its manifest.
        _ => Vec::new(),
    };
    pending_chunks::resolve(core, index, disk, &pending);
}

fn note_not_opened(core: &Core, index: DiskIndex, reason: &str) {
    let mapped = core.map.disk(index);
    // Opening is retried every few seconds, so the error is logged only when the reason changes.
    if mapped.reason() != reason {
        tracing::error!(disk = %mapped.path.display(), reason, "cannot open a disk");
    }
    mapped.set_state(DiskState::Absent, reason);
}

/// Records that a disk's fast device is in use, and does nothing for a disk without one. The error explains
/// why the disk cannot go into service.
async fn begin_to_use_fast_device(core: &Core, disk: &Disk) -> Result<(), String> {
    // A node that only answers requests records nothing: it may be verifying a copy of the disk, which refers
    // to the same folder on the fast device.
    if disk.fast_device().is_none() || !core.options.maintains {
        return Ok(());
    }
    disk.record_use().await.map_err(|error| format!("cannot write to it, or to its fast device: {error}"))
}

/// Closes a disk. Fails if the disk hangs.
pub(crate) async fn close_unless_it_hangs(env: &Env, disk: &Disk) -> Result<(), String> {
    let hangs = pin!(until_it_hangs(env, disk.path()));
    match select(pin!(disk.close()), hangs).await {
        Either::Left((closed, _)) => closed.map_err(|error| error.to_string()),
        Either::Right(_) => Err(not_responding(times::DISK_UNRESPONSIVE_AFTER)),
    }
}

/// Closes the replicas that this core runs for disks of other cores. A hanging disk is reported by its own
/// core.
pub(crate) async fn close_mirrors(core: &Core) {
    core.mirrors.close();
    let disks = core.map.disks().filter(|(_, disk)| disk.node == core.map.own);
    join_all(disks.map(async |(_, disk)| {
        select(pin!(core.mirrors.closed(disk.uuid)), pin!(until_it_hangs(&core.env, &disk.path))).await;
    }))
    .await;
}

/// Completes once a disk stops responding. The disk is probed separately, because its actual work, such as a
/// recovery, may take a long time.
async fn until_it_hangs(env: &Env, disk: &Path) {
    loop {
        env.sleep(times::DISK_CHECK_INTERVAL).await;
        if env.timeout(times::DISK_UNRESPONSIVE_AFTER, Disk::identify(env, disk)).await.is_none() {
            return;
        }
    }
}

fn not_responding(time: Duration) -> String {
    format!("it has not responded for {} s", time.as_secs())
}

/// Returns why an open disk counts as gone (it has disappeared, was swapped, or hangs), or `None` if it is
/// still there. While the node's disks are idle, the identity file is read only if the disk's files are no
/// longer at their paths, so that the disk can sleep.
async fn why_gone(core: &Rc<Core>, index: DiskIndex, disk: &Disk) -> Option<String> {
    let mut check = pin!(async {
        if core.do_disks_rest() && disk.is_in_place().await {
            return None;
        }
        wrong_disk(disk.check_identity().await.as_deref(), core.map.disk(index).uuid)
    });
    let mut found = core.env.timeout(times::DISK_LATE_AFTER, check.as_mut()).await;
    if found.is_none() {
        compare_with_voters(core, index);
        found = core.env.timeout(times::DISK_HANGING_AFTER - times::DISK_LATE_AFTER, check).await;
    }
    found.unwrap_or_else(|| Some(not_responding(times::DISK_HANGING_AFTER)))
}

/// Proposes an empty entry in each group whose leader is on `disk`, so that the leader notices if the disk is
/// slow. A leader transfers leadership if its disk is slower than the disks of other voters, but only writes
/// reveal that, and clients may only be reading.
fn compare_with_voters(core: &Rc<Core>, disk: DiskIndex) {
    let leaders = core.own_leaders();
    for Leadership { group, term, .. } in leaders.into_iter().filter(|leader| leader.disk == disk) {
        let core = core.clone();
        core.env.clone().spawn(async move {
            let Some(leader) = core.map.own_core_of_replica(group, disk) else { return };
            let _ = core
                .call(leader, async move |core| core.host.propose(group, term, &WriteBatch::new()).await)
                .await;
        });
    }
}

/// Returns why the disk found at a path is not the expected disk, or `None` if it is the expected disk.
fn wrong_disk(found: Result<&FormatJson, &DiskOpenError>, expected: DiskUuid) -> Option<String> {
    match found {
        Ok(format) if format.disk == expected => None,
        Ok(format) => Some(format!(
            "disk {} of deployment {} is mounted here, expected disk {expected}; mount the right disk",
            format.disk, format.deployment
        )),
        Err(error) => Some(error.to_string()),
    }
}

/// Notes how full a disk is, and logs when it becomes full or has space again.
async fn note_fullness(core: &Core, index: DiskIndex, disk: &Disk, known: &mut Fullness) {
    // A new disk that waits for other nodes has no space to offer yet.
    if !core.map.in_service(index) {
        return;
    }
    let Ok(space) = core.space_of(index, disk).await else { return };
    let fullness = Fullness::after(*known, space);
    core.map.disk(index).set_nearly_full(fullness != Fullness::HasSpace);
    if std::mem::replace(known, fullness) == fullness {
        return;
    }
    if let Some(fast) = core.space_of_short_fast_device(disk).await {
        tracing::warn!(
            disk = %disk.path().display(), free_bytes = fast.free_bytes, total_bytes = fast.total_bytes,
            "the fast device of a disk is nearly full, and the disk counts as equally full"
        );
    }
    let disk = disk.path().display();
    let free_bytes = space.free_bytes;
    let total_bytes = space.total_bytes;
    match fullness {
        Fullness::Full => tracing::error!(
            %disk, free_bytes, total_bytes,
            "the disk is full: uploads are refused (507) if too few other disks have space; delete objects or add disks"
        ),
        Fullness::NearlyFull => tracing::warn!(
            %disk, free_bytes, total_bytes,
            "the disk is nearly full: uploads are refused (507) once too few disks have space; delete objects or add disks"
        ),
        Fullness::HasSpace => {
            tracing::info!(%disk, free_bytes, total_bytes, "the disk has space for objects again")
        }
    }
}
