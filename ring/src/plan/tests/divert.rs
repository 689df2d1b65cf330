//! When moves wait for space, whole partitions are diverted to another set to make room.

use super::{finished, found_with, new_disks};
use crate::plan::{Change, DiskUse, PlanError, Stored};
use crate::topology::{MemberState, MovePhase, TopologyJson, TopologySet};
use std::collections::BTreeSet;

/// The capacity of each disk of a 1+1 deployment, in places, indexed by disk number.
struct Sizes(Vec<u64>);

const PLACE_BYTES: u64 = 1000;

impl Sizes {
    /// Returns how many complete places a disk stores, including places that are moving away.
    fn held(topology: &TopologyJson, disk: u16) -> u64 {
        let places = topology.partitions.iter().flat_map(|partition| &partition.places);
        let held = places.filter(|place| match place.moving {
            Some(moving) if moving.goes_back => place.disk == disk,
            Some(moving) if moving.phase == MovePhase::Copying => moving.from == Some(disk),
            _ => place.disks().any(|other| other == disk),
        });
        held.count() as u64
    }

    fn full(&self, topology: &TopologyJson) -> BTreeSet<u16> {
        let full = (0..).zip(&self.0).filter(|(disk, size)| Sizes::held(topology, *disk) >= **size);
        full.map(|(disk, _)| disk).collect()
    }

    fn stored(&self, topology: &TopologyJson) -> Stored {
        let used = |(disk, size): (u16, &u64)| {
            let used_bytes = Sizes::held(topology, disk) * PLACE_BYTES;
            (disk, DiskUse { used_bytes, total_bytes: size * PLACE_BYTES })
        };
        let disks = (0..).zip(&self.0).map(used).collect();
        Stored { disks, of_places: vec![PLACE_BYTES; topology.partitions.len()] }
    }

    /// Finishes one phase of a move that is not blocked by a full disk. Returns `None` if there is no such
    /// phase.
    fn progress(&self, topology: &TopologyJson) -> Option<TopologyJson> {
        let full = self.full(topology);
        topology.moves().find_map(|(partition, place, moving)| {
            let of = &topology.partitions[usize::from(partition)];
            let mut phases = of.places.iter().filter_map(|place| Some(place.moving?.phase));
            let can_end = match moving.phase {
                MovePhase::Copying => moving.goes_back || !full.contains(&of.place(place)?.disk),
                MovePhase::Dropping => phases.all(|phase| phase == MovePhase::Dropping),
            };
            let next = topology.after_phase(partition, place, moving.since, moving.phase)?;
            can_end.then_some(next)
        })
    }

    /// Applies the changes that the nodes would make, until nothing changes any more.
    fn settle(&self, mut topology: TopologyJson) -> TopologyJson {
        for _ in 0..1000 {
            let diverted = || {
                let blocking = topology.blocking_disks(&self.full(&topology))?;
                Some(topology.after(&topology.diversion(&blocking, &self.stored(&topology))?).unwrap())
            };
            let levelled = |set: u16| {
                let is_due = topology.sets[usize::from(set)].is_uneven || topology.can_take_more(set);
                let next = topology.after(&Change::LevelSet { set }).ok()?;
                is_due.then_some(next)
            };
            match self.progress(&topology).or_else(|| levelled(1)).or_else(diverted).or_else(|| levelled(0)) {
                Some(next) => topology = next,
                None => return topology,
            }
        }
        panic!("it never ends: {:?}", topology.moves().collect::<Vec<_>>());
    }
}

/// Returns a set of four disks, of which `disks` are being removed, and a newly added set of two disks.
fn removing(partitions: u16, disks: &[u16]) -> TopologyJson {
    let set = TopologySet::new(0, "1+1".parse().unwrap(), new_disks(0, 0..4));
    let founded = found_with(vec![set], Some(partitions));
    let removing = founded.after(&Change::RemoveDisks { disks: disks.to_vec() }).unwrap();
    removing.after_with_splits(&Change::AddSet { disks: new_disks(1, 0..2) }, false).unwrap()
}

fn is_removed(topology: &TopologyJson, disk: u16) -> bool {
    topology.disk(disk).unwrap().state == MemberState::Removed
}

#[test]
fn a_new_set_takes_more_than_its_share_if_moves_need_that() {
    for disk in 0..4 {
        let ended = Sizes(vec![6, 6, 6, 6, 99, 99]).settle(removing(12, &[disk]));
        assert!(is_removed(&ended, disk) && ended.moves().next().is_none(), "{disk}");
        assert!(ended.partitions_of_sets()[1] <= 7, "{:?}", ended.partitions_of_sets());
    }
}

#[test]
fn a_partition_that_is_too_large_for_its_new_disk_goes_to_the_other_set() {
    let ended = Sizes(vec![1, 0, 1, 0, 9, 9]).settle(removing(2, &[0, 2]));
    assert!(is_removed(&ended, 0) && is_removed(&ended, 2) && ended.moves().next().is_none());
    assert_eq!(ended.partitions_of_sets(), [0, 2]);
}

#[test]
fn nothing_is_diverted_to_a_set_without_space() {
    let ended = Sizes(vec![1, 0, 1, 0, 2, 2]).settle(removing(2, &[0, 2]));
    assert_eq!((ended.partitions_of_sets(), ended.moves().count()), (vec![1, 1], 1));
}

#[test]
fn nothing_is_diverted_while_a_move_can_go_on() {
    let moving = removing(2, &[0, 2]);
    assert_eq!(moving.blocking_disks(&[1].into()), None);
    assert_eq!(moving.blocking_disks(&[0, 1, 3].into()), Some([1, 3].into()));
}

#[test]
fn one_partition_returns_at_a_time() {
    let sizes = Sizes(vec![1, 0, 1, 0, 2, 2]);
    let next =
        |of: &TopologyJson| of.diversion(&of.blocking_disks(&sizes.full(of)).unwrap(), &sizes.stored(of));
    let moving = removing(2, &[0, 2]);
    let returning = moving.after(&next(&moving).unwrap()).unwrap();
    assert_eq!(next(&returning), None);
}

#[test]
fn a_diversion_is_made_once_and_only_of_a_partition_that_does_not_move() {
    let moving = removing(2, &[0, 2]);
    let divert = |of: &TopologyJson, set| Change::Divert { generation: of.generation, partition: 0, set };
    assert_eq!(moving.after(&divert(&moving, Some(1))), Err(PlanError::Outdated));
    let returning = moving.after(&divert(&moving, None)).unwrap();
    assert_eq!(returning.after(&divert(&moving, None)), Err(PlanError::Outdated));
    // If no other set takes the partition, the removal of its disk still finishes.
    let back = finished(returning, 0);
    assert!(back.has_stranded_partition() && back.sets[0].is_uneven);
    assert!(is_removed(&finished(back.after(&Change::LevelSet { set: 0 }).unwrap(), 0), 0));
}
