//! Decides whether other disks can rebuild the chunks of a disk, so that it may give up those that it has lost.
//!
//! What must hold: the answer is yes only if each partition of the disk has K other places that are known to have all their chunks. A disk that is
//! not in service, has found damage or waits for repairs counts as empty, and so does one that does not answer. So disks that are damaged alike
//! prove nothing for each other.

use crate::core::Core;
use crate::disks::rebuild::are_repairs_pending;
use crate::map::{DiskIndex, DiskState};
use buckets_disk::DiscardProof;
use buckets_ring::id::GroupId;
use buckets_ring::topology::{MovePhase, Partition, Place};
use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;

/// `None` unless it is known that the others can. Asks all nodes, and all partitions of the disk.
pub(crate) async fn prove(core: &Rc<Core>, disk: DiskIndex) -> Option<DiscardProof> {
    let map = &core.map;
    // Its places may have moved on without the chunks that only it has.
    if map.disk(disk).is_lost() {
        return None;
    }
    let topology = map.topology();
    let partition = |group: GroupId| topology.partitions.get(usize::from(group.as_partition()?));
    let groups = map.partitions_with_chunks_on(disk).into_iter();
    let partitions: Vec<_> = groups.map(|group| Some((group, partition(group)?))).collect::<Option<_>>()?;
    let is_in_service = |other: DiskIndex| other != disk && map.disk(other).state() == DiskState::InService;
    if !partitions.iter().all(|(_, partition)| has_enough(partition, is_in_service)) {
        return None;
    }
    // Before the partitions are asked: a disk reports its damage until they have queued the repairs.
    let scrubs = core.deployment_report().await.ok()?.scrubs;
    let is_undamaged = |other: &DiskIndex| scrubs.get(other).is_some_and(|scrub| scrub.damaged_chunks == 0);
    for (group, partition) in &partitions {
        let disks = partition.layouts().flat_map(|(_, places)| places).flat_map(Place::disks);
        let candidates: BTreeSet<_> =
            disks.filter(|other| is_in_service(*other)).filter(is_undamaged).collect();
        let mut complete = BTreeSet::new();
        for other in candidates {
            if !are_repairs_pending(core, *group, other).await {
                complete.insert(other);
            }
        }
        if !has_enough(partition, |other| complete.contains(&other) && is_in_service(other)) {
            return None;
        }
    }
    #[expect(clippy::disallowed_methods, reason = "this is the function that decides")]
    (map.generation() == topology.generation).then(|| DiscardProof::others_can_rebuild(map.disk(disk).uuid))
}

/// What an operator can do for a disk that has lost chunks, while there is no proof.
pub(crate) fn way_on(disk: &Path) -> String {
    format!(
        "nothing is given up unless other disks are known to have the data: put the file back, or stop the node and run `bucketsctl disk check {}`",
        disk.display()
    )
}

/// Whether each erasure code of a partition has K places whose disks have all chunks.
fn has_enough(partition: &Partition, is_complete: impl Fn(DiskIndex) -> bool) -> bool {
    let has_all = |place: &&Place| {
        let copying = place.moving.filter(|moving| moving.phase == MovePhase::Copying);
        is_complete(place.disk)
            && copying.is_none_or(|moving| !moving.may_lack_chunks && moving.from.is_some_and(&is_complete))
    };
    partition
        .layouts()
        .all(|(coding, places)| places.iter().filter(has_all).count() >= usize::from(coding.k()))
}
