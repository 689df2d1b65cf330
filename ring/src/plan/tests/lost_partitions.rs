//! The root group votes in several sets, and only lost partitions are founded again.

use super::topology;
use crate::id::GroupId;
use crate::plan::{Change, PlanError};
use crate::topology::TopologyJson;

fn without(topology: &TopologyJson, disks: std::ops::Range<u16>) -> TopologyJson {
    topology.after(&Change::LoseDisks { disks: disks.collect() }).unwrap()
}

fn refound(partitions: std::ops::Range<u16>) -> Change {
    Change::RefoundPartitions { groups: partitions.map(GroupId::partition).collect() }
}

#[test]
fn the_root_group_votes_in_up_to_three_sets() {
    let spread = |of: TopologyJson| of.after(&Change::SpreadRoot).unwrap().root_partitions().to_vec();
    assert_eq!([1, 2, 5].map(|sets| spread(topology(sets))), [vec![0], vec![0, 4], vec![0, 4, 8]]);
}

#[test]
fn lost_partitions_get_new_groups_in_other_sets() {
    for disks in [4..7, 4..8] {
        let lost = without(&topology(3), disks);
        assert_eq!(lost.lost_partitions(), [4, 5, 6, 7]);
        let next = lost.after(&refound(4..8)).unwrap();
        assert_eq!((next.partitions_of_sets(), next.moves().count()), (vec![6, 0, 6], 0));
        assert!(next.lost_partitions().is_empty());
        for partition in 0..12 {
            let was_lost = (4..8).contains(&partition);
            assert_eq!(next.has_left(GroupId::partition(partition)), was_lost);
            assert_eq!(next.new_group(next.group_of(partition)).is_some(), was_lost);
        }
        let group = next.group_of(4);
        let opened = next.after(&Change::OpenGroup { group }).unwrap();
        assert!(opened.is_current(group) && opened.new_group(group).is_none());
        // A repeated request does not discard the objects that were written since the first request.
        let again = opened.after(&refound(4..8)).unwrap();
        assert_eq!((again.partitions, again.groups), (opened.partitions, opened.groups));
    }
}

#[test]
fn partitions_are_only_given_up_if_they_are_lost_and_have_a_set() {
    assert_eq!(without(&topology(2), 4..6).after(&refound(4..5)), Err(PlanError::NotLost(4)));
    assert_eq!(without(&topology(2), 4..8).after(&refound(3..8)), Err(PlanError::NotLost(3)));
    assert_eq!(without(&topology(1), 0..3).after(&refound(0..4)), Err(PlanError::NoSetLeft));
}
