//! Disks are lost, return, are added and are removed. No disk gets fuller than necessary, the data is as safe
//! as possible, and all moves eventually stop.

use super::{changed, disk_uuid, disks, disks_at, found_with, most_at_a_node, new_disk, usable_gib};
use crate::plan::{Change, PlanError};
use crate::topology::{MovePhase, NewDisk, NodeLabels, Rebalanced, TopologyJson, TopologySet};

/// Returns a 2+2 set on four nodes with `disks_per_node` disks each.
fn four_nodes(disks_per_node: u8) -> TopologyJson {
    let nodes: Vec<u8> = (0..4 * disks_per_node).map(|disk| disk / disks_per_node).collect();
    founded("2+2", &nodes, 48)
}

fn founded(coding: &str, nodes: &[u8], partitions: u16) -> TopologyJson {
    let set = TopologySet::new(0, coding.parse().unwrap(), disks_at(nodes, 0));
    found_with(vec![set], Some(partitions))
}

/// Applies `change`, and finishes all moves that can proceed. Lost disks still have their former chunks
/// afterwards.
fn rested(before: &TopologyJson, change: Change) -> TopologyJson {
    let mut topology = before.after_with_splits(&change, false).unwrap();
    while let Some((partition, place, moving)) = topology.clone().moves_under_way().next() {
        topology = topology.after_phase(partition, place, moving.since, moving.phase).unwrap();
    }
    topology
}

fn add(node: u8, number: u8) -> Change {
    Change::AddDisks { set: 0, disks: disks_at(&[node], number) }
}

/// Returns the change that moves places off the `lost` disks. `room` is the number of further places that fit
/// on each disk, indexed by disk number.
fn relieve(lost: &[u16], room: &[u16]) -> Change {
    let room = (0..).zip(room.iter().copied()).collect();
    Change::RelieveDisks { disks: lost.to_vec(), room }
}

const LEVEL: Change = Change::LevelSet { set: 0 };

#[test]
fn a_node_that_returns_with_half_of_its_disks_gets_only_their_share() {
    let lost = rested(&four_nodes(2), Change::LoseDisks { disks: vec![6, 7] });
    let returned = rested(&lost, Change::ReadmitDisk { disk: 6 });
    // If every object had a chunk on each node, the returned disk would have 48 places.
    let level = rested(&returned, LEVEL);
    assert_eq!(level.count_places(), [28, 28, 28, 27, 27, 27, 27, 0]);
    // Once the second lost disk is replaced, each object has a chunk on every node again.
    let new = NewDisk { endpoint: "http://n3:9100/new".parse().unwrap(), ..new_disk(0, 8) };
    let replaced = rested(&level, Change::ReplaceDisk { old: disk_uuid(0, 7), new });
    assert!(replaced.sets[0].is_uneven);
    let level = rested(&replaced, LEVEL);
    assert_eq!((most_at_a_node(&level), level.sets[0].is_uneven), (1, false));
    assert_eq!(TopologyJson::parse(&replaced.to_bytes()), Ok(replaced));
}

#[test]
fn a_new_disk_does_not_have_to_take_all_that_a_node_had() {
    let full = rested(&four_nodes(2), relieve(&[6, 7], &[]));
    let waiting = full.after_with_splits(&add(4, 8), false).unwrap();
    assert_eq!((&waiting.partitions, waiting.waiting_disks().len()), (&full.partitions, 1));
    // Levelling is refused, so the other disks do not get fuller either.
    assert!(matches!(waiting.after(&LEVEL), Err(PlanError::Lost(_))));
    let taken = rested(&waiting, relieve(&[6, 7], &[0, 0, 0, 0, 0, 0, 0, 0, 24]));
    let places = taken.count_places();
    assert_eq!((&places[..6], places[6] + places[7], places[8]), (&[24; 6][..], 24, 24));
    // With a second new disk there is space for all places, and no disk has to wait.
    let enough = taken.after_with_splits(&add(4, 9), false).unwrap();
    assert_eq!(enough.count_places(), [24, 24, 24, 24, 24, 24, 0, 0, 24, 24]);
    assert!(enough.waiting_disks().is_empty() && !enough.sets[0].is_uneven);
}

#[test]
fn the_partitions_that_lack_most_get_the_space_first() {
    let before = founded("2+2", &[0, 1, 2, 3, 4, 5], 12);
    let lacking = |topology: &TopologyJson, partition: usize| {
        disks(topology, partition).into_iter().filter(|disk| [1, 4].contains(disk)).count()
    };
    let endangered: Vec<usize> = (0..12).filter(|partition| lacking(&before, *partition) == 2).collect();
    assert_eq!(endangered.len(), 4);
    let relieved = before.after(&relieve(&[1, 4], &[2; 6])).unwrap();
    assert!(endangered.iter().all(|partition| lacking(&relieved, *partition) == 1));
}

#[test]
fn new_disks_get_their_share_after_they_have_taken_a_few_places_of_lost_ones() {
    for rebalanced in [vec![], vec![Rebalanced { since: 1, automatic: true }]] {
        let before = TopologyJson { rebalanced, ..four_nodes(2) };
        let busy = before.after(&relieve(&[7], &[3; 6])).unwrap();
        let waiting =
            busy.after_with_splits(&Change::AddDisks { set: 0, disks: disks_at(&[4, 4], 8) }, false).unwrap();
        let taken = rested(&waiting, relieve(&[7], &[0, 0, 0, 0, 0, 0, 0, 0, 20, 20]));
        let places = taken.count_places();
        assert!(places[7] == 0 && places[8] < 10 && places[9] < 10, "{places:?}");
        assert_eq!(taken.waiting_disks().len(), 2);
        let places = rested(&taken, LEVEL).count_places();
        assert!(places[8] > 20 && places[9] > 20, "{places:?}");
    }
}

#[test]
fn a_node_may_have_one_chunk_more_if_no_other_has_space_and_it_may_still_be_lost() {
    let room = [9, 9, 9, 9, 9, 9, 10];
    let relieved = four_nodes(2).after(&relieve(&[7], &room)).unwrap();
    assert_eq!((relieved.count_places()[7], most_at_a_node(&relieved)), (0, 2));
    // With 4+2 no node may have three chunks. So the places wait for a new disk on the lost disk's node, or
    // on a new node.
    let nodes = [0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2];
    let waiting = rested(&founded("4+2", &nodes, 48), relieve(&[11], &[9, 9, 9, 9, 9, 9, 9, 9, 2, 2, 2]));
    assert!(waiting.count_places()[11] > 0 && most_at_a_node(&waiting) == 2);
    assert!(!waiting.after_with_splits(&add(0, 12), false).unwrap().waiting_disks().is_empty());
    for node in [2, 3] {
        let healed = waiting.after_with_splits(&add(node, 12), false).unwrap();
        assert_eq!((healed.count_places()[11], most_at_a_node(&healed)), (0, 2));
    }
}

#[test]
fn another_code_does_not_fill_small_nodes_first() {
    let mut before = founded("2+2", &[1; 8], 48);
    for (node, number) in [(2, 8), (3, 10)] {
        let disks = disks_at(&[node; 2], number);
        before = changed(&before, Change::AddDisks { set: 0, disks });
    }
    let recode = |coding: &str| Change::Recode { set: None, coding: coding.parse().unwrap() };
    let wider = changed(&before, recode("4+2"));
    assert!(usable_gib(&wider) > usable_gib(&before));
    assert_eq!(usable_gib(&changed(&wider, recode("2+2"))), usable_gib(&before));
}

/// With the wider code, the small nodes are fuller than they would be if the large node had three chunks of
/// each object.
#[test]
fn any_node_may_still_be_lost_with_a_wider_code() {
    let before = founded("4+2", &[0, 0, 0, 0, 0, 0, 1, 1, 2, 2, 3, 3], 48);
    let wider = changed(&before, Change::Recode { set: None, coding: "6+2".parse().unwrap() });
    assert_eq!([&before, &wider].map(most_at_a_node), [2, 2]);
}

#[test]
fn cancelled_moves_do_not_begin_again() {
    let before = founded("2+2", &[1; 8], 24);
    let growing =
        before.after_with_splits(&Change::AddDisks { set: 0, disks: disks_at(&[2; 8], 8) }, false).unwrap();
    // Some partitions have arrived, so the new disks stay.
    let mut half = growing.clone();
    for (partition, place, moving) in growing.moves().filter(|(partition, ..)| *partition < 8) {
        half = half.after_phase(partition, place, moving.since, MovePhase::Copying).unwrap();
    }
    let back = rested(&half, Change::CancelMoves);
    assert!(back.count_places()[8..].iter().all(|places| (1..5).contains(places)));
    assert!(!back.sets[0].is_uneven);
    let label = |node: u8| {
        let labels = NodeLabels { zone: None, rack: Some("r".to_owned()) };
        Change::LabelNode { node: format!("n{node}:9100"), labels }
    };
    let labelled = changed(&founded("2+2", &[0, 1, 2, 3, 4, 5, 6, 7], 16), label(0));
    let moving = labelled.after(&label(1)).unwrap();
    assert!(moving.moves().count() > 0 && !rested(&moving, Change::CancelMoves).sets[0].is_uneven);
}

/// Half of the partitions have left a node when its removal is cancelled.
#[test]
fn after_a_cancelled_removal_any_node_may_be_lost_again() {
    let before = founded("4+2", &[0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2], 48);
    let leaving = before.after(&Change::RemoveDisks { disks: (8..12).collect() }).unwrap();
    let mut half = leaving.clone();
    for (partition, place, moving) in leaving.moves().filter(|(partition, ..)| *partition < 24) {
        half = half.after_phase(partition, place, moving.since, MovePhase::Copying).unwrap();
    }
    let back = rested(&half, Change::CancelMoves);
    assert_eq!((most_at_a_node(&back), back.sets[0].is_uneven), (3, true));
    assert_eq!(most_at_a_node(&rested(&back, LEVEL)), 2);
}

#[test]
fn a_node_that_loses_half_of_its_disks_does_not_halve_the_space() {
    let before = four_nodes(4);
    let smaller = changed(&before, Change::RemoveDisks { disks: vec![14, 15] });
    assert!(usable_gib(&smaller) * 100 > usable_gib(&before) * 80);
    // Any node may still be lost, which takes priority over space.
    assert_eq!(most_at_a_node(&smaller), 2);
    let before = founded("4+2", &[0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 2, 2], 48);
    assert_eq!(most_at_a_node(&changed(&before, Change::RemoveDisks { disks: vec![10, 11] })), 2);
}

#[test]
fn a_returned_disk_gets_its_share_although_data_was_rebalanced() {
    let before = TopologyJson { rebalanced: vec![Rebalanced { since: 1, automatic: true }], ..four_nodes(2) };
    let mut lost = before.after(&relieve(&[7], &[11; 7])).unwrap();
    let moves: Vec<_> = lost.moves().take(22).collect();
    for (partition, place, moving) in moves {
        lost = lost.after_phase(partition, place, moving.since, MovePhase::Copying).unwrap();
    }
    let level = rested(&rested(&lost, Change::ReadmitDisk { disk: 7 }), LEVEL);
    assert!(level.count_places().iter().all(|places| *places < 30), "{:?}", level.count_places());
}

/// Only the disks of one node have space for the places of a lost disk.
#[test]
fn chunks_that_are_too_many_on_a_node_move_when_there_is_space() {
    let nodes = [0, 0, 1, 1, 2, 2, 3, 3, 4, 4];
    let lost = rested(&founded("2+2", &nodes, 60), relieve(&[9], &[40, 40, 0, 0, 0, 0, 0, 0, 0]));
    assert!(lost.sets[0].is_uneven && most_at_a_node(&lost) > 1);
    let removed = rested(&lost, Change::RemoveDisks { disks: vec![9] });
    assert_eq!(most_at_a_node(&rested(&removed, LEVEL)), 1);
}
