//! Handles a disk that was replaced by an old copy of itself. The disk is brought up to date by formatting it
//! as its own replacement ([`crate::disks::replacement`]).
//!
//! Only a leader that remembers what the disk had acknowledged notices an old copy. A counter that increases
//! each time a disk is opened would not help, because a copy made since the last opening has the latest
//! number.
//!
//! What must hold:
//! - An old copy may have forgotten votes. Once a leader has noticed the copy, the copy never votes again
//!   under its identity, not even after restarts.
//! - The chunks of an old copy can be read until it is formatted. It is formatted only while all other disks
//!   of its partitions are in service, and only if these partitions have two or more parity chunks: with a
//!   single parity chunk, damage on another disk could no longer be repaired. This rule also applies to a
//!   former erasure code, as long as parts use that code.
//! - An old copy is not formatted while chunks of other disks wait for repair, because the repairs may need
//!   its chunks. This includes objects that cannot be repaired.

use crate::core::Core;
use crate::disks::dispensable;
use crate::disks::rebuild::are_repairs_pending;
use crate::format::format_disk;
use crate::map::{DiskIndex, DiskState, NodeMap};
use buckets_disk::{Disk, FormatMode, fast_folder};
use buckets_ring::format::FormatJson;
use buckets_ring::id::{DiskUuid, GroupId};
use std::rc::Rc;

/// The reason, shown to operators, why a disk that is an old copy is not in service.
pub(crate) const REASON: &str =
    "it is an old copy of itself; replace it, unless its node does so once all other disks are in service";

/// Records on a disk that it is an old copy.
pub(crate) async fn mark(core: &Core, index: DiskIndex) {
    let Ok(disk) = core.own_disk(index) else { return };
    if disk.is_old_copy() {
        return;
    }
    tracing::warn!(disk = %disk.path().display(), reason = REASON, "a disk lacks writes that it had confirmed");
    if let Err(error) = disk.mark_old_copy().await {
        tracing::error!(disk = %disk.path().display(), %error, "cannot record that a disk is an old copy: replace it");
    }
}

/// Returns whether other disks can rebuild everything that a disk stores. A disk that was declared lost is
/// never dispensable, because it may have the last chunks of objects that could not be rebuilt.
pub(crate) fn is_dispensable(map: &NodeMap, disk: DiskIndex) -> bool {
    let topology = map.topology();
    let are_others_complete = |group: GroupId| {
        let partition = group.as_partition().unwrap_or_default();
        let mut layouts = topology.partitions[usize::from(partition)].layouts();
        layouts.all(|(coding, places)| coding.m() >= 2 || places.iter().all(|place| place.disk != disk))
            && map.places(partition).all(|(_, place)| {
                place.moving.is_none()
                    && (place.disk == disk || map.disk(place.disk).state() == DiskState::InService)
            })
    };
    map.disk(disk).state() == DiskState::ReadOnly
        && !map.disk(disk).is_lost()
        && map.groups().all(|group| map.surely_has_majority(group))
        && map.partitions_with_chunks_on(disk).into_iter().all(are_others_complete)
}

/// Returns whether other disks in the partitions of `disk` are known to be missing chunks. Also returns true
/// if a partition does not answer.
async fn do_others_lack_chunks(core: &Rc<Core>, disk: DiskIndex) -> bool {
    for group in core.map.partitions_with_chunks_on(disk) {
        let places = core.map.places(group.as_partition().unwrap_or_default());
        let others: Vec<DiskIndex> =
            places.map(|(_, place)| place.disk).filter(|other| *other != disk).collect();
        for other in others {
            if are_repairs_pending(core, group, other).await {
                return true;
            }
        }
    }
    false
}

/// Closes a disk and formats it with a new identity, unless its chunks may be needed. The formatted disk is
/// then discovered like any other replacement.
pub(crate) async fn format_as_replacement(core: &Rc<Core>, index: DiskIndex, disk: &Disk) {
    // The partitions may take a long time to answer. They are queried first, so that the result of the local
    // check `is_dispensable` is still current when the disk is formatted.
    if do_others_lack_chunks(core, index).await {
        return;
    }
    let checked = dispensable::check(core, &[index]).await;
    let checked = core.attempted("format an old copy of a disk", core.map.disk_name(index), checked);
    if checked.is_none() || !is_dispensable(&core.map, index) {
        return;
    }
    let mapped = core.map.disk(index);
    core.retire(index, DiskState::Absent, "it was an old copy of itself, and is being formatted");
    disk.chunks().end_grants().await;
    let _ = disk.close().await;
    // The original disk may have been put back at this path meanwhile, and must not be formatted by mistake.
    // `disk.env()` prevents that, because it still resolves the path to the directory of the old copy.
    let found = Disk::identify(disk.env(), &mapped.path).await.ok();
    let Some(old) = found.filter(|found| found.disk == mapped.uuid) else { return };
    let new = DiskUuid::from_random(core.env.random_id());
    let format = FormatJson { disk: new, sets: Vec::new(), replaces: Some(mapped.uuid), ..old };
    let sizes = core.options.disk_sizes;
    let fast_device = disk.fast_device();
    if let Err(error) =
        format_disk(disk.env(), &mapped.path, fast_device, &format, None, FormatMode::Overwrite, sizes).await
    {
        tracing::error!(disk = %mapped.path.display(), %error, "cannot format an old copy of a disk: replace it");
        mapped.set_state(DiskState::Absent, &error.to_string());
    } else if let Some(device) = fast_device {
        let folder = fast_folder(device, mapped.uuid);
        tracing::warn!(folder = %folder.display(), "the old copy of a disk has left its log and indexes on the fast device: remove them");
    }
}
