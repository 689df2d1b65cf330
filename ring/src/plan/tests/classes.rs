//! Sets with a storage class get partitions of their own, to which no key hashes.

use super::{changed, new_disks, topology};
use crate::id::BucketId;
use crate::plan::{Change, PlanError};
use crate::topology::TopologyJson;

fn add_class(set: u8, class: &str) -> Change {
    Change::AddClassSet { disks: new_disks(set, 0..4), class: class.to_owned(), coding: "3+1".parse().ok() }
}

/// The partitions of some keys.
fn partitions(topology: &TopologyJson) -> Vec<u16> {
    (0u32..500)
        .map(|key| topology.partition_of(BucketId::from_bytes([7; 16]), &key.to_be_bytes()).unwrap())
        .collect()
}

#[test]
fn no_key_moves_to_such_a_set_not_even_by_splits() {
    let before = topology(1);
    let mut now = before.after(&add_class(1, "HDD")).unwrap();
    assert_eq!(
        (partitions(&now), now.moves().count(), now.partitions_of_sets()),
        (partitions(&before), 0, vec![4, 8])
    );
    let planned = before.after(&Change::SplitPartitions { partitions: 4 }).unwrap().after_splits();
    now = now.after(&Change::SplitPartitions { partitions: 4 }).unwrap();
    for partition in 0..4 {
        now = now.after(&Change::BeginSplit { group: now.group_of(partition), term: 7 }).unwrap();
        now = now.after(&Change::FinishSplit { lower: now.halves(partition).unwrap()[0].group }).unwrap();
        assert_eq!(TopologyJson::parse(&now.to_bytes()), Ok(now.clone()));
    }
    let indexes =
        Vec::from_iter(partitions(&now).into_iter().map(|partition| now.index_of(partition).unwrap()));
    assert_eq!((indexes, now.partitions_of_sets()), (partitions(&planned), vec![8, 8]));
}

#[test]
fn other_sets_share_only_the_partitions_with_keys_and_keep_their_code() {
    let with_class = changed(&topology(1), add_class(1, "HDD"));
    let now = changed(&with_class, Change::AddSet { disks: new_disks(2, 0..4) });
    assert_eq!((now.partitions_of_sets(), now.sets[2].coding), (vec![2, 8, 2], now.sets[0].coding));
    assert_eq!(with_class.after(&Change::RemoveSet { set: 0 }), Err(PlanError::LastSet(0)));
}

#[test]
fn the_partitions_of_a_removed_set_stay_in_its_class() {
    let two = changed(&changed(&topology(1), add_class(1, "HDD")), add_class(2, "HDD"));
    assert_eq!(changed(&two, Change::RemoveSet { set: 1 }).partitions_of_sets(), [4, 0, 16]);
}

#[test]
fn a_class_needs_a_name() {
    for name in ["", "cold", "STANDARD", "A B"] {
        assert!(matches!(topology(1).after(&add_class(1, name)), Err(PlanError::ClassName(_))), "{name}");
    }
}

#[test]
fn partitions_that_have_not_opened_get_new_groups_instead_of_moves() {
    let added = topology(1).after(&add_class(1, "HDD")).unwrap();
    let added = added.after(&Change::AddDisks { set: 1, disks: new_disks(1, 4..5) }).unwrap();
    let founder = added.groups.new[0].founder;
    for change in [
        Change::RemoveDisks { disks: vec![founder] },
        Change::LoseDisks { disks: vec![founder] },
        Change::Recode { set: Some(1), coding: "2+2".parse().unwrap() },
    ] {
        let now = added.after(&change).unwrap();
        assert!(now.moves().next().is_none() && now.partitions.iter().all(|of| of.former.is_none()));
        assert!(now.has_left(added.groups.new[0].group) && now.groups.new.len() == 8, "{change:?}");
        assert_eq!(TopologyJson::parse(&now.to_bytes()), Ok(now));
    }
}
