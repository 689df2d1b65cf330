//! Partitions split one after the other until new disks can get their share. Each attempt splits a partition
//! at most once.

use super::{new_disk, new_disks, topology};
use crate::id::GroupId;
use crate::plan::{Change, PlanError};
use crate::topology::{Splits, TopologyJson};

/// Adds disks to a set, lets the partitions split, and finishes the moves. Checks the share of each disk, and
/// how many places have moved.
fn grown(before: &TopologyJson, change: &Change, set: u16) -> TopologyJson {
    let mut after = before.after(change).unwrap();
    if after.splits.left > 0 {
        assert_eq!(after.moves().count(), 0, "new disks wait for the splits");
        after = after.after_splits().after(&Change::LevelSet { set }).unwrap();
    }
    assert!(after.waiting_disks().is_empty());
    let places = after.count_places();
    let disks = after.disks().count();
    let share = places.iter().sum::<usize>() as f64 / disks as f64;
    assert!(places.iter().all(|places| (*places as f64 / share - 1.0).abs() <= 0.1), "{places:?}");
    let moved = after.moves().count();
    let necessary = share * (disks - before.disks().count()) as f64;
    assert!(moved as f64 <= 1.2 * necessary, "{moved} places move instead of {necessary}");
    after.partitions.iter_mut().flat_map(|of| &mut of.places).for_each(|place| place.moving = None);
    after
}

fn in_round(topology: &TopologyJson) -> TopologyJson {
    topology.after(&Change::SplitPartitions { partitions: topology.key_ranges().count }).unwrap()
}

/// Begins an attempt to split `partition`. Returns the new topology and the groups of the two halves.
fn begun(topology: &TopologyJson, partition: u16) -> (TopologyJson, [GroupId; 2]) {
    let next = topology.after(&Change::BeginSplit { group: topology.group_of(partition), term: 7 }).unwrap();
    let halves = next.halves(partition).unwrap().map(|half| half.group);
    (next, halves)
}

#[test]
fn a_set_grows_from_four_disks_to_any_number() {
    for disks in [5u16, 40, 400] {
        let disks = (4..disks).map(|number| new_disk((number >> 8) as u8, number as u8)).collect();
        let after = grown(&topology(1), &Change::AddDisks { set: 0, disks }, 0);
        assert!(after.splits.done > 0);
    }
}

#[test]
fn sets_are_added_one_after_the_other() {
    let mut now = topology(1);
    for set in 1..10 {
        now = grown(&now, &Change::AddSet { disks: new_disks(set, 0..4) }, set.into());
    }
    assert!(now.partitions.len() <= 16 * 40, "{} partitions", now.partitions.len());
}

#[test]
fn nothing_splits_if_the_partitions_can_be_shared_evenly() {
    let next = topology(1).after(&Change::AddSet { disks: new_disks(1, 0..4) }).unwrap();
    assert_eq!((next.splits, next.partitions_of_sets()), (Splits::default(), vec![2, 2]));
}

#[test]
fn a_round_doubles_the_partitions_once_and_moves_nothing() {
    let mut now = in_round(&in_round(&topology(1)));
    let planned = now.after_splits();
    for partition in 0..4 {
        let (next, [lower, _]) = begun(&now, partition);
        now = next.after(&Change::FinishSplit { lower }).unwrap();
        assert_eq!(TopologyJson::parse(&now.to_bytes()), Ok(now.clone()));
    }
    assert_eq!(now.splits, Splits { done: 4, left: 0 });
    assert!(now.partitions.iter().zip(&planned.partitions).all(|(is, planned)| is.places == planned.places));
    assert_eq!((now.moves().count(), now.groups.new.len()), (0, 0));
    assert_eq!(now.after(&Change::SplitPartitions { partitions: 4 }).unwrap().splits, now.splits);
}

#[test]
fn splits_finish_in_order_and_once() {
    let (first, [lower, upper]) = begun(&in_round(&topology(1)), 0);
    let (both, [second, _]) = begun(&first, 1);
    assert_eq!(both.after(&Change::FinishSplit { lower: second }), Err(PlanError::NoSplit(1)));
    let done = both.after(&Change::FinishSplit { lower }).unwrap();
    assert_eq!([done.group_of(0), done.group_of(4)], [lower, upper]);
    assert_eq!(done.after(&Change::FinishSplit { lower }).unwrap().partitions, done.partitions);
    // After the split, the partition's former group must not be opened again.
    let group = GroupId::partition(0);
    assert_eq!(done.after(&Change::CancelSplit { group }), Err(PlanError::NoSplit(0)));
    assert_eq!(done.after(&Change::BeginSplit { group: lower, term: 8 }), Err(PlanError::NoSplit(0)));
    assert_eq!(done.after(&Change::FinishSplit { lower: second }).unwrap().partitions.len(), 6);
}

#[test]
fn an_attempt_that_has_ended_is_never_finished() {
    let (other, untouched) = begun(&in_round(&topology(2)), 4);
    let (before, [lower, upper]) = begun(&other, 0);
    let group = before.group_of(0);
    let endings = [
        Change::CancelSplit { group },
        Change::BeginSplit { group, term: 8 },
        Change::LoseDisks { disks: vec![1] },
        Change::Recode { set: Some(0), coding: "2+1".parse().unwrap() },
        Change::BeginEra { partition: 0, from: 0, era: 1 },
    ];
    for change in endings {
        let after = before.after(&change).unwrap();
        assert_eq!(after.after(&Change::FinishSplit { lower }), Err(PlanError::NoSplit(0)), "{change:?}");
        assert!(after.has_left(lower) && after.has_left(upper) && after.is_current(group), "{change:?}");
        assert_eq!(after.halves(4).unwrap().map(|half| half.group), untouched, "{change:?}");
    }
}

#[test]
fn only_groups_of_earlier_generations_have_left() {
    let before = in_round(&topology(1));
    let (during, [lower, upper]) = begun(&before, 0);
    let after = during.after(&Change::FinishSplit { lower }).unwrap();
    let groups = [GroupId::partition(0), lower, upper, GroupId::partition(1), GroupId::ROOT];
    let have_left = |topology: &TopologyJson| groups.map(|group| topology.has_left(group));
    assert_eq!([have_left(&before), have_left(&during)], [[false; 5]; 2]);
    assert_eq!(have_left(&after), [true, false, false, false, false]);
}
