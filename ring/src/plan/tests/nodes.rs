//! Changes that happen while moves are under way leave no more chunks of an object on one node than
//! necessary.

use super::{after_phases, disks_at, found_with, most_at_a_node};
use crate::plan::Change;
use crate::topology::{FailureDomain, Move, MovePhase, Place, TopologyJson, TopologySet};

fn founded(coding: &str, nodes: &[u8]) -> TopologyJson {
    let set = TopologySet::new(0, coding.parse().unwrap(), disks_at(nodes, 0));
    found_with(vec![set], Some(6))
}

/// Any of the moves may be reversed while the other moves finish.
#[test]
fn no_place_leaves_a_node_that_gets_another_place_of_its_partition() {
    let disks = disks_at(&[1, 2, 3], 3);
    let growing =
        founded("2+1", &[0, 1, 2]).after_with_splits(&Change::AddDisks { set: 0, disks }, false).unwrap();
    let nodes = growing.failure_domains(FailureDomain::Node);
    for partition in &growing.partitions {
        let is_alone = |place: &Place| {
            let mut others = partition.places.iter().filter(|other| *other != place);
            others.all(|other| nodes[&other.former_disk()] != nodes[&place.disk])
        };
        assert!(partition.places.iter().all(is_alone), "{partition:?}");
    }
}

#[test]
fn a_new_node_leads_partitions_of_a_set_that_is_also_on_the_old_nodes() {
    let set = TopologySet::new(0, "4+2".parse().unwrap(), disks_at(&[0, 0, 1, 1, 2, 2, 3, 3], 0));
    let before = found_with(vec![set], Some(48));
    let after =
        before.after_with_splits(&Change::AddSet { disks: disks_at(&[0, 1, 2, 3, 4, 4], 8) }, false).unwrap();
    assert!((8..14).all(|disk| (0..48).any(|partition| after.leader(partition) == disk)));
}

#[test]
fn no_place_goes_back_to_a_node_that_has_taken_one_of_a_lost_disk() {
    let disks = disks_at(&[3, 1, 4], 6);
    let growing = founded("2+1", &[0, 0, 1, 1, 2, 2])
        .after_with_splits(&Change::AddDisks { set: 0, disks }, false)
        .unwrap();
    let room = vec![(0, 3), (1, 3)];
    let mut relieved = growing.after(&Change::RelieveDisks { disks: vec![6], room }).unwrap();
    let since = relieved.generation;
    for (partition, place, _) in relieved.clone().moves().filter(|(.., moving)| moving.since == since) {
        for phase in [MovePhase::Copying, MovePhase::Dropping] {
            relieved = relieved.after_phase(partition, place, since, phase).unwrap();
        }
    }
    assert_eq!(most_at_a_node(&relieved.after(&Change::CancelMoves).unwrap()), 1);
}

/// The disk that the place was moving to is lost, and no other disk has space.
#[test]
fn a_set_is_spread_again_if_a_place_returns_to_a_node_that_has_another() {
    let mut moving = founded("2+1", &[0, 0, 1, 2, 2]);
    moving.generation = 2;
    let places = &mut moving.partitions[0].places;
    *places = [4, 1, 2].map(|disk| Place { disk, moving: None }).to_vec();
    places[0].moving = Some(Move::begin(Some(0), 2));
    let relieved = moving.after(&Change::RelieveDisks { disks: vec![4], room: Vec::new() }).unwrap();
    assert_eq!((most_at_a_node(&relieved), relieved.sets[0].is_uneven), (2, true));
}

/// A small seeded generator of random numbers.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }
}

fn any_change(topology: &TopologyJson, random: &mut Random) -> Change {
    let disk = topology.disks().nth(random.below(topology.disks().count())).unwrap().2;
    let nodes = [(); 3].map(|()| random.below(5) as u8);
    let mut new = disks_at(&nodes, topology.disk_count() as u8);
    match random.below(10) {
        0 | 1 => Change::AddDisks { set: 0, disks: new },
        2 | 3 => Change::RemoveDisks { disks: vec![disk.number] },
        4 => Change::LoseDisks { disks: vec![disk.number] },
        5 => {
            let room =
                topology.disks().map(|(.., other)| (other.number, 3 * random.below(2) as u16)).collect();
            Change::RelieveDisks { disks: vec![disk.number], room }
        }
        6 => Change::ReadmitDisk { disk: disk.number },
        7 => Change::CancelMoves,
        8 if topology.sets[0].is_uneven => Change::LevelSet { set: 0 },
        _ => {
            new[0].endpoint = disk.endpoint.clone();
            Change::ReplaceDisk { old: disk.uuid, new: new.remove(0) }
        }
    }
}

#[test]
fn after_any_changes_a_node_may_be_lost_or_the_set_is_spread_again() {
    let sets: [(&str, &[u8]); 4] = [
        ("2+1", &[0, 1, 2]),
        ("2+1", &[0, 1, 2, 3]),
        ("2+1", &[0, 0, 1, 1, 2, 2]),
        ("4+2", &[0, 0, 1, 1, 2, 2, 3]),
    ];
    for seed in 0..500 {
        let mut random = Random(seed);
        let (coding, nodes) = sets[random.below(sets.len())];
        let mut now = founded(coding, nodes);
        for _ in 0..12 {
            let change = any_change(&now, &mut random);
            let Ok(next) = now.after_with_splits(&change, false) else { continue };
            if most_at_a_node(&next) > usize::from(next.sets[0].coding.m()) {
                assert!(next.sets[0].is_uneven || !next.could_be_spread_better(0), "seed {seed}: {change:?}");
                break;
            }
            let count = [0, 1, 3, 6, 12, usize::MAX][random.below(6)];
            now = after_phases(next, random.below(1 << 30), count);
        }
    }
}
