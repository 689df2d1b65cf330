//! Moves places of partitions so that the disks of each set are evenly full. [`buckets_ring::plan`] says which.
//!
//! What must hold:
//! - Nothing starts while anything else moves, unless new disks wait for the end of that, nor in a set with a disk that is out of service.
//! - Moves that nobody has asked for start, and go on, only at the times that [`Throttle::rebalance`] names. If an operator takes moves back, that is
//!   never, until it is set again. Moves to new disks that wait for other moves are asked for by whoever has added the disks.
//! - They are few at a time: each disk takes part in one at most. Then what is on the disks is compared again, so a wrong estimate does little harm.
//! - A place that has moved stays for a week, while the root group keeps its leader. So the sizes of partitions may be as wrong as they like, and
//!   nothing moves back and forth.
//!
//! [`Throttle::rebalance`]: buckets_ring::topology::Throttle::rebalance

use crate::api::{ObjectError, Usage};
use crate::core::Core;
use crate::core::workers::Next;
use crate::map::{DiskState, NodeState};
use crate::message::{PartitionOp, Refusal, Reply, USAGES_MAX};
use buckets_env::{DiskSpace, Instant};
use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::plan::{self, Change, DiskUse, PlaceMove, Rebalancing, Step, Stored};
use buckets_ring::topology::TopologyJson;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long a place stays on its disk after it has moved.
const REST: Duration = Duration::from_secs(7 * 86_400);
/// Where nothing can be done about a difference, the next look is so many times later.
const IDLE_INTERVALS: u32 = 6;
/// How often it is checked whether the moves have ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after them, in which disks free the space.
const SETTLE_PAUSE: Duration = Duration::from_secs(5);

/// `every`: how often the leader of the root group compares the disks.
pub(crate) fn level_disks(core: &Rc<Core>, every: Duration) {
    let mut moved: BTreeMap<(u16, u8), Instant> = BTreeMap::new();
    core.start_worker("rebalance", Next::After(every), async move |core| {
        if core.host.leader_term(GroupId::ROOT).is_none() || !may_begin(core) {
            return Next::After(every);
        }
        let now = core.env.now();
        moved.retain(|_, at| now.since(*at) < REST);
        let begun = match begin(core, &moved.keys().copied().collect()).await {
            // Nothing may move now.
            Err(ObjectError::Conflict(why)) => {
                tracing::debug!(why, "disks are not levelled out now");
                return Next::After(every);
            }
            begun => begun,
        };
        match core.attempted("rebalance disks", "", begun) {
            Some(moves) if moves.is_empty() && !core.map.topology().is_rebalancing() => {
                Next::After(every * IDLE_INTERVALS)
            }
            Some(moves) => {
                moved.extend(moves.iter().map(|moved| ((moved.partition, moved.place), now)));
                while are_awaited(&core.map.topology(), core.env.now().since(now), every) {
                    core.env.sleep(CHECK_INTERVAL).await;
                }
                Next::After(SETTLE_PAUSE)
            }
            None => Next::After(every),
        }
    });
}

/// Whether other moves wait for the last ones, which have taken so long. If these lack space, they may never end without new disks, which wait for that.
fn are_awaited(topology: &TopologyJson, took: Duration, every: Duration) -> bool {
    topology.is_rebalancing() && (took < every || topology.waiting_disks().is_empty())
}

/// Whether this is a time for moves.
fn may_begin(core: &Core) -> bool {
    let topology = core.map.topology();
    let is_their_time = topology.throttle.rebalance.include(core.env.unix_millis());
    // A drained node will be stopped. While it is away, nothing moves in its sets.
    let mut up = core.map.nodes().filter(|(_, node)| node.state() == NodeState::Up);
    !topology.throttle.paused
        && (is_their_time || topology.relieves_full_disks())
        && !up.any(|(_, node)| node.is_draining())
}

/// Begins the first moves of a plan.
async fn begin(core: &Rc<Core>, resting: &BTreeSet<(u16, u8)>) -> Result<Vec<PlaceMove>, ObjectError> {
    let is_automatic = !core.map.topology().relieves_full_disks();
    let (generation, steps) = plan(core, resting).await?;
    let moves = plan::first_moves(steps);
    if !moves.is_empty() {
        let plan = Rebalancing { generation, is_automatic, moves: moves.clone() };
        core.change_topology(Change::Rebalance(plan)).await?;
        let bytes: u64 = moves.iter().map(|moved| moved.bytes).sum();
        tracing::info!(places = moves.len(), bytes, "data moves from fuller disks to emptier ones");
    }
    Ok(moves)
}

/// Steps that make disks evenly full, and the generation that they are for. Errors: why nothing may move now.
pub(crate) async fn plan(
    core: &Rc<Core>,
    resting: &BTreeSet<(u16, u8)>,
) -> Result<(u64, Vec<Step>), ObjectError> {
    let refused = |why: String| Err(ObjectError::Conflict(why));
    let topology = core.map.topology();
    let generation = topology.generation;
    let nothing = Rebalancing { generation, is_automatic: false, moves: Vec::new() };
    if let Err(error) = topology.after(&Change::Rebalance(nothing)) {
        return refused(error.to_string());
    }
    let report = core.deployment_report().await?;
    let (mut disks, mut unknown) = (BTreeMap::new(), None);
    for (.., disk) in topology.disks().filter(|(.., disk)| !disk.is_lost) {
        match (core.map.disk(disk.number).state(), report.spaces.get(&disk.number)) {
            (DiskState::InService, Some(space)) => drop(disks.insert(disk.number, used(core, *space))),
            // Its set is left alone.
            _ => unknown = Some(core.map.disk_name(disk.number)),
        }
    }
    let mut steps = Vec::new();
    if !topology.is_level(&disks) {
        let stored = Stored::estimate(&topology, disks, &bytes_in_partitions(core).await?);
        let resting = resting.clone();
        // With thousands of disks this takes longer than a core may be busy.
        let planned = core.env.compute(0, move || topology.rebalance(&stored, &resting)).await;
        steps = planned.map_err(|_| ObjectError::SlowDown)?;
    }
    match unknown.filter(|_| steps.is_empty()) {
        Some(name) => refused(format!(
            "{name} is not in service, or its node did not answer, so nothing moves in its set, and nothing has to move in others; \
             wait until it is in service, or remove it"
        )),
        None => Ok((generation, steps)),
    }
}

/// How full a disk is with objects: what an empty one takes does not count.
pub(crate) fn used(core: &Core, DiskSpace { free_bytes, total_bytes }: DiskSpace) -> DiskUse {
    let total_bytes = total_bytes.saturating_sub(core.options.disk_sizes.overhead_bytes(total_bytes));
    DiskUse { used_bytes: total_bytes.saturating_sub(free_bytes), total_bytes }
}

/// See [`bytes_in`], for each partition.
pub(crate) async fn bytes_in_partitions(core: &Rc<Core>) -> Result<Vec<u64>, Refusal> {
    let mut bytes = Vec::new();
    for group in core.map.all_partitions() {
        bytes.push(bytes_in(core, group).await?);
    }
    Ok(bytes)
}

/// The length of all bodies in a partition, also of those that are parts of uploads in progress.
async fn bytes_in(core: &Rc<Core>, group: GroupId) -> Result<u64, Refusal> {
    let (mut sum, mut after) = (0, None);
    loop {
        let Reply::Usages(page) = core.ask_group(group, PartitionOp::GetUsages { only: None, after }).await?
        else {
            return Err(ObjectError::Internal("unexpected reply to GetUsages".into()).into());
        };
        sum += length_of_bodies(&page);
        after = page.last().map(|(bucket, _)| *bucket);
        if page.len() < USAGES_MAX {
            return Ok(sum);
        }
    }
}

/// Bodies in packs count in the buckets of their objects, so the packs do not count.
fn length_of_bodies(usages: &[(BucketId, Usage)]) -> u64 {
    let of_clients = usages.iter().filter(|(bucket, _)| *bucket != BucketId::PACKS);
    of_clients.map(|(_, usage)| usage.bytes + usage.upload_bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_ring::id::{DeploymentId, DiskUuid};
    use buckets_ring::topology::{NewDisk, TopologySet};

    #[test]
    fn new_disks_do_not_wait_for_ever_until_full_ones_are_level() {
        const EVERY: Duration = Duration::from_secs(600);
        let disk = |number: u8| NewDisk {
            uuid: DiskUuid::from_bytes([number; 16]),
            endpoint: format!("/d{number}").parse().unwrap(),
            capacity_bytes: 0,
        };
        let set = TopologySet::new(0, "1+1".parse().unwrap(), (0..3).map(disk).collect());
        let founded = TopologyJson::found(DeploymentId::from_bytes([1; 16]), vec![set], Some(8));
        let [from, other] = [0, 1].map(|place: usize| founded.partitions[0].places[place].disk);
        let moved = PlaceMove { partition: 0, place: 0, from, to: 3 - from - other, bytes: 1 };
        let plan = Rebalancing { generation: 1, is_automatic: true, moves: vec![moved] };
        let moving = founded.after(&Change::Rebalance(plan)).unwrap();
        assert!(are_awaited(&moving, EVERY * 9, EVERY) && !are_awaited(&founded, Duration::ZERO, EVERY));
        let waiting = moving.after(&Change::AddDisks { set: 0, disks: vec![disk(3)] }).unwrap();
        assert!(are_awaited(&waiting, EVERY / 2, EVERY) && !are_awaited(&waiting, EVERY, EVERY));
    }

    #[test]
    fn bodies_in_packs_count_once() {
        let usage = |bytes, upload_bytes| Usage { bytes, upload_bytes, ..Usage::default() };
        let usages = [(BucketId::PACKS, usage(900, 0)), (BucketId::from_random([1; 16]), usage(1000, 50))];
        assert_eq!(length_of_bodies(&usages), 1050);
    }
}
