//! Decides when the empty directories of this node are *admitted*, which permits formatting them as
//! replacements for its disks.
//!
//! An empty directory does not prove that a disk is lost, because the disk may just not be mounted. And a
//! disk that was replaced is never read again. So:
//! - Disks are admitted by an operator's command, or automatically if a setting enables that.
//! - In both cases the Raft groups must have majorities, and every object must be readable without the former
//!   disks ([`dispensable`]).
//! - Automatic admission also waits until no other disk is out of service or being rebuilt, and no other disk
//!   of the affected partitions is missing a chunk.
//! - If several nodes have empty disks, automatic admission begins on the node with the lowest number. The
//!   other nodes see its disks as empty, then as missing, then as being rebuilt, and wait in each of these
//!   states.

use crate::api::ObjectError;
use crate::core::Core;
use crate::disks::dispensable;
use crate::disks::rebuild::are_repairs_pending;
use crate::map::{DiskIndex, DiskState, NodeIndex, NodeMap};
use crate::times;
use buckets_ring::id::GroupId;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Permits formatting the empty directories of this node as replacements for its disks, on an operator's
/// command. Fails if objects may need the former disks, or if an affected Raft group has no majority.
pub(crate) async fn admit(core: &Rc<Core>) -> Result<(), ObjectError> {
    let disks = refreshed_empty_disks(core).await?;
    if disks.is_empty() {
        return Err(ObjectError::Conflict(format!(
            "node {} has no empty directory in the place of a disk; `bucketsctl info` says why a disk is not in service",
            core.map.own_node().name
        )));
    }
    check_readable(&core.map, &disks).map_err(ObjectError::Conflict)?;
    check_chunks(core, &disks).await.map_err(ObjectError::Conflict)?;
    core.map.admit(disks);
    Ok(())
}

/// Starts the worker that admits empty disks automatically, if this node is configured for that.
pub(crate) fn admit_when_safe(core: &Rc<Core>) {
    if core.number != 0 || !core.map.admits_automatically() {
        return;
    }
    core.work_every("disks", times::ADMISSION_INTERVAL, async |core| {
        let disks = empty_disks(&core.map, core.map.own);
        if disks.is_empty() {
            return;
        }
        match check_safe(core, &disks).await {
            Ok(()) => core.map.admit(disks),
            Err(why) => disks.iter().for_each(|disk| core.map.disk(*disk).explain_wait(&why)),
        }
    });
}

fn empty_disks(map: &NodeMap, node: NodeIndex) -> Vec<DiskIndex> {
    map.disks_of(node).filter(|(_, disk)| disk.awaits_admission()).map(|(index, _)| index).collect()
}

/// Returns the empty disks of this node, after refreshing the topology and the states of all nodes. A node
/// whose disks are all empty starts with an old topology, and knows nothing about the other nodes.
async fn refreshed_empty_disks(core: &Rc<Core>) -> Result<Vec<DiskIndex>, ObjectError> {
    core.refresh_root().await?;
    core.watch_all_nodes().await;
    Ok(empty_disks(&core.map, core.map.own))
}

/// Checks whether the disks can be admitted automatically. The error describes what they are waiting for.
async fn check_safe(core: &Rc<Core>, disks: &[DiskIndex]) -> Result<(), String> {
    check_turn(core, disks).await?;
    // If another node has begun an admission at the same time, its heartbeats reveal that during this pause.
    core.env.sleep(times::ADMISSION_INTERVAL).await;
    check_others_complete(core, disks).await?;
    check_chunks(core, disks).await?;
    check_turn(core, disks).await
}

async fn check_turn(core: &Rc<Core>, disks: &[DiskIndex]) -> Result<(), String> {
    if refreshed_empty_disks(core).await.map_err(|error| error.to_string())? != disks {
        return Err("the disks of this node have just changed".to_owned());
    }
    let map = &core.map;
    check_readable(map, disks)?;
    for (index, disk) in map.disks().filter(|(_, disk)| !disk.is_removed()) {
        if disk.awaits_admission() {
            if disk.node < map.own {
                return Err(format!("node {} is admitted first", map.node(disk.node).name));
            }
        } else if disk.state() != DiskState::InService {
            return Err(format!("disk {} has to be in service, or removed, first", map.disk_name(index)));
        }
    }
    for (partition, place, moving) in map.topology().moves_under_way() {
        if moving.may_lack_chunks
            && let Some(taker) = map.disk_at(partition, place)
            && map.in_service(taker)
        {
            return Err(format!("disk {} has to finish rebuilding first", map.disk_name(taker)));
        }
    }
    Ok(())
}

fn check_readable(map: &NodeMap, disks: &[DiskIndex]) -> Result<(), String> {
    dispensable::check_topology(map, disks).map_err(with_advice)?;
    check_majorities(map, disks)
}

/// Fails unless all objects are known to be readable without `disks`, which are about to be replaced.
async fn check_chunks(core: &Rc<Core>, disks: &[DiskIndex]) -> Result<(), String> {
    dispensable::check(core, disks).await.map_err(|error| with_advice(dispensable::reason(error)))
}

fn with_advice(why: String) -> String {
    format!(
        "{why}; bring disks back, or give up the objects that cannot be read with `bucketsctl disk replace --accept-loss` on the node"
    )
}

/// Fails if an affected Raft group has no majority, because the group could not add the new disks as voters.
fn check_majorities(map: &NodeMap, disks: &[DiskIndex]) -> Result<(), String> {
    let mut groups =
        disks.iter().flat_map(|disk| map.partitions_with_chunks_on(*disk)).chain([GroupId::ROOT]);
    match groups.find(|group| !map.voters_in_service(*group).are_majority()) {
        Some(group) => Err(format!(
            "{group} has no majority of its voters; bring disks back, or first run the `bucketsctl recover` that `bucketsctl info` shows"
        )),
        None => Ok(()),
    }
}

async fn check_others_complete(core: &Rc<Core>, disks: &[DiskIndex]) -> Result<(), String> {
    let map = &core.map;
    let groups: BTreeSet<_> = disks.iter().flat_map(|disk| map.partitions_with_chunks_on(*disk)).collect();
    for group in groups {
        let places = map.places(group.as_partition().unwrap_or_default());
        let others: Vec<DiskIndex> =
            places.map(|(_, place)| place.disk).filter(|disk| map.in_service(*disk)).collect();
        for other in others {
            if are_repairs_pending(core, group, other).await {
                return Err(format!(
                    "disk {} may lack chunks, and their repair may need the former disk",
                    map.disk_name(other)
                ));
            }
        }
    }
    Ok(())
}
