mod classes;
mod divert;
mod lost_partitions;
mod nodes;
mod space;
mod splits;

use super::*;
use crate::id::DeploymentId;
use crate::topology::{FailureDomain, PLACES_MAX, RecodePhase};
use proptest::prelude::*;

pub(crate) fn deployment() -> DeploymentId {
    DeploymentId::from_bytes([0xd0; 16])
}

pub(crate) fn disk_uuid(set: u8, disk: u8) -> DiskUuid {
    let mut bytes = [0xaa; 16];
    bytes[0] = set;
    bytes[1] = disk;
    DiskUuid::from_bytes(bytes)
}

/// Returns disk number `disk` of `set`, at the path `/disk<set>-<disk>`.
pub(crate) fn new_disk(set: u8, disk: u8) -> NewDisk {
    let endpoint = format!("/disk{set}-{disk}").parse().unwrap();
    NewDisk { uuid: disk_uuid(set, disk), endpoint, capacity_bytes: 1 << 40 }
}

/// `sets` sets of 2+2 with four disks and four partitions each.
pub(crate) fn topology(sets: u8) -> TopologyJson {
    let set =
        |set| TopologySet::new(0, "2+2".parse().unwrap(), (0..4).map(|disk| new_disk(set, disk)).collect());
    TopologyJson::found(deployment(), (0..sets).map(set).collect(), Some(4 * u16::from(sets)))
}

pub(crate) fn found_with(sets: Vec<TopologySet>, partitions: Option<u16>) -> TopologyJson {
    TopologyJson::found(deployment(), sets, partitions)
}

/// The disks of a partition, by place.
fn disks(topology: &TopologyJson, partition: usize) -> Vec<u16> {
    topology.partitions[partition].places.iter().map(|place| place.disk).collect()
}

/// The partitions whose code is being changed, each with the generation and the phase of the change.
fn recoded(topology: &TopologyJson) -> Vec<(u16, u64, RecodePhase)> {
    let former = |(partition, of): (u16, &Partition)| {
        of.former.as_ref().map(|former| (partition, former.since, former.phase))
    };
    (0u16..).zip(&topology.partitions).filter_map(former).collect()
}

/// Finishes all moves and changes of erasure codes, in an order that `seed` chooses.
fn finished(topology: TopologyJson, seed: usize) -> TopologyJson {
    after_phases(topology, seed, usize::MAX)
}

/// Finishes up to `count` phases of moves and of changes of erasure codes, in an order that `seed` chooses.
fn after_phases(mut topology: TopologyJson, mut seed: usize, count: usize) -> TopologyJson {
    for _ in 0..count {
        let moves: Vec<(u16, u8, Move)> = topology.moves().collect();
        let recoded = recoded(&topology);
        let left = moves.len() + recoded.len();
        if left == 0 {
            break;
        }
        let (partition, next) = match moves.get(seed % left) {
            Some((partition, place, moving)) => {
                (*partition, topology.after_phase(*partition, *place, moving.since, moving.phase))
            }
            None => {
                let (partition, since, phase) = recoded[seed % left - moves.len()];
                (partition, topology.after_recode_phase(partition, since, phase))
            }
        };
        seed = seed / left + 7 * partition as usize;
        topology = next.unwrap();
        topology.check().unwrap();
    }
    topology
}

/// Returns the disks that have at least one place.
fn disks_used(topology: &TopologyJson) -> BTreeSet<u16> {
    (0..topology.partitions.len()).flat_map(|partition| disks(topology, partition)).collect()
}

fn new_disks(set: u8, disks: std::ops::Range<u8>) -> Vec<NewDisk> {
    disks.map(|disk| new_disk(set, disk)).collect()
}

/// Returns the topology after `change` and its moves. New disks cause no splits.
fn changed(topology: &TopologyJson, change: Change) -> TopologyJson {
    let next = topology.after_with_splits(&change, false).unwrap();
    assert_eq!((next.generation, next.founding), (topology.generation + 1, topology.founding));
    finished(next, 0)
}

#[test]
fn replacing_a_disk_that_is_copied_leaves_the_others_their_sources() {
    let mut moving = topology(2).after(&Change::RemoveSet { set: 0 }).unwrap();
    let partition = usize::from(moving.moves().next().unwrap().0);
    let before = moving.partitions[partition].clone();
    let source = |topology: &TopologyJson, place: usize| {
        topology.partitions[partition].places[place].moving.unwrap().from
    };
    let copied = |topology: &TopologyJson, place: usize| {
        let since = before.places[place].moving.unwrap().since;
        let number = before.first_place + place as u8;
        topology.after_phase(partition as u16, number, since, MovePhase::Copying).unwrap()
    };
    let replace = |topology: &TopologyJson, place: usize| {
        let old = topology.disk(before.places[place].disk).unwrap().uuid;
        topology.after(&Change::ReplaceDisk { old, new: new_disk(1, 10 + place as u8) }).unwrap()
    };
    for place in 0..3 {
        moving = copied(&moving, place);
    }
    let mut replaced = replace(&moving, 3);
    for (place, former) in before.places.iter().enumerate().take(3) {
        replaced = replace(&replaced, place);
        assert_eq!(source(&replaced, place), former.moving.unwrap().from);
    }
    // Once all places are complete, their former disks are being emptied and cannot serve as a source.
    let emptied = replace(&copied(&moving, 3), 3);
    assert_eq!(source(&replace(&emptied, 0), 0), None);
}

#[test]
fn the_first_topology_never_changes() {
    let of_two_sets = topology(2);
    assert_eq!(of_two_sets.check(), Ok(()));
    for partition in 0..8 {
        let expected = if partition < 4 { [0, 1, 2, 3] } else { [4, 5, 6, 7] };
        assert_eq!(disks(&of_two_sets, partition), expected);
    }
    let set = |set, count| TopologySet::new(0, "2+2".parse().unwrap(), new_disks(set, 0..count));
    let uneven = found_with(vec![set(0, 6), set(1, 4)], Some(10));
    assert_eq!(uneven.check(), Ok(()));
    let expected =
        [[0, 1, 2, 3], [0, 1, 4, 5], [2, 3, 4, 5], [0, 1, 2, 3], [5, 0, 1, 4], [5, 2, 3, 4], [6, 7, 8, 9]];
    for (partition, expected) in expected.into_iter().enumerate() {
        assert_eq!(disks(&uneven, partition), expected);
    }
}

#[test]
fn what_cannot_be_founded_is_found_out_by_its_check() {
    let small = TopologySet::new(0, "2+2".parse().unwrap(), new_disks(0, 0..3));
    let cannot =
        [found_with(Vec::new(), None), found_with(vec![small], None), found_with(topology(1).sets, Some(0))];
    assert!(cannot.iter().all(|topology| topology.check().is_err()));
}

#[test]
fn a_new_set_takes_its_share_and_leaders_stay_spread() {
    let before = topology(2);
    let next = before.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let moved: Vec<usize> = (0..8).filter(|p| next.partitions[*p] != before.partitions[*p]).collect();
    // The new set's share is a third of eight partitions, so one partition moves from each old set.
    assert_eq!(moved, [3, 7]);
    for partition in moved {
        let was = disks(&before, partition);
        for (place, was) in next.partitions[partition].places.iter().zip(was) {
            let moving = Move::begin(Some(was), 2);
            assert_eq!((place.disk / 4, place.moving), (2, Some(moving)));
        }
    }
    let leaders: BTreeSet<u16> = (0..8).map(|partition| next.leader(partition)).collect();
    assert_eq!(leaders.len(), 8);
    assert_eq!(next.sets[2].pool, 1);
}

#[test]
fn a_set_that_is_added_to_n_gets_one_in_n_plus_one_partitions() {
    for sets in 1..=6u8 {
        for partitions in [12, 25, 39] {
            let before = found_with(topology(sets).sets, Some(partitions));
            let next =
                before.after_with_splits(&Change::AddSet { disks: new_disks(sets, 0..4) }, false).unwrap();
            let pairs = before.partitions.iter().zip(&next.partitions);
            let moved = pairs.filter(|(was, now)| was != now).count();
            let all = usize::from(partitions);
            let of_new_set = usize::from(sets);
            assert_eq!(moved, next.partitions_of_sets()[of_new_set], "nothing moves between the other sets");
            let share = all / (of_new_set + 1)..=all.div_ceil(of_new_set + 1);
            assert!(share.contains(&moved), "{moved} of {all} partitions move from {sets} sets");
        }
    }
}

#[test]
fn a_place_that_stays_keeps_its_slot() {
    let before = topology(1);
    let next =
        before.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 4..5) }, false).unwrap();
    // The new disk gets 3 of the 16 places, which are now spread over five disks.
    assert_eq!(next.moves().count(), 3);
    for partition in 0..4 {
        for (slot, disk) in disks(&next, partition).into_iter().enumerate() {
            assert!(disk == 4 || usize::from(disk) == slot);
        }
    }
    let leaders: BTreeSet<u16> = (0..4).map(|partition| next.leader(partition)).collect();
    assert_eq!(leaders.len(), 4);
}

/// A cluster file does not contain the sizes of its disks.
#[test]
fn a_set_of_larger_disks_gets_more_once_all_sizes_are_known() {
    let disk = |number| NewDisk { capacity_bytes: 0, ..new_disk(0, number) };
    let set = TopologySet::new(0, "2+2".parse().unwrap(), (0..4).map(disk).collect());
    let founded = found_with(vec![set], Some(10));
    let larger = || (0..4).map(|number| NewDisk { capacity_bytes: 16 << 40, ..new_disk(1, number) });
    let share = |topology: &TopologyJson| {
        let added = topology.after_with_splits(&Change::AddSet { disks: larger().collect() }, false).unwrap();
        added.homes().into_iter().filter(|home| *home == 1).count()
    };
    assert_eq!(share(&founded), 5);
    let note = |bytes| Change::NoteSizes { sizes: (0..4).map(|disk| (disk, bytes)).collect() };
    let sized = founded.after(&note(4 << 40)).unwrap();
    assert_eq!(share(&sized), 8);
    assert_eq!(sized.after(&note(1 << 40)).unwrap().sets, sized.sets);
}

#[test]
fn the_smallest_disks_limit_what_fits() {
    let disk = |number: u8| NewDisk {
        endpoint: format!("http://n{number}:9100/disk").parse().unwrap(),
        ..new_disk(0, number)
    };
    let set = TopologySet::new(0, "2+1".parse().unwrap(), (0..4).map(disk).collect());
    let topology = found_with(vec![set], Some(4));
    let numbered = |space: &[u64]| -> BTreeMap<u16, u64> { (0..).zip(space.iter().copied()).collect() };
    // Each disk has a place in three of the four partitions.
    let fits = |space: &[u64]| topology.fitting_bytes(&numbered(space))[0];
    assert_eq!((fits(&[6, 6, 6, 60]), fits(&[6, 6]), fits(&[6, 0, 6, 6])), (16, 16, 0));
    // Places cannot be divided, so even the large last disk holds at most one place of each partition.
    let fits_on = |space: &[u64]| topology.fitting_bytes_on(0, 4, &numbered(space));
    assert_eq!((fits_on(&[200, 200, 200, 2000]), fits_on(&[200, 200, 200])), (532, 400));
    assert_eq!((fits_on(&[5, 5]), fits_on(&[5, 5, 0]), fits_on(&[5, 5, 0, 5])), (0, 0, 10));
    // The objects must still fit after the loss of any node.
    let after_loss = |space: &[u64]| topology.fitting_bytes_after_loss(0, 4, &numbered(space));
    assert_eq!((after_loss(&[200, 200, 200, 2000]), after_loss(&[200; 3])), (Ok(400), Err(1)));
}

#[test]
fn a_set_is_full_only_as_long_as_a_reserve_is_kept() {
    let note = |sets: &[u16]| Change::NoteFull { sets: sets.to_vec() };
    let full =
        |topology: &TopologyJson| -> Vec<bool> { topology.sets.iter().map(|set| set.is_full).collect() };
    assert_eq!(full(&topology(2).after(&note(&[1])).unwrap()), [false, false]);
    let kept = topology(2).after(&Change::KeepReserve(true)).unwrap();
    let noted = kept.after(&note(&[1])).unwrap();
    assert_eq!(TopologyJson::parse(&noted.to_bytes()), Ok(noted.clone()));
    assert_eq!(
        (full(&noted), full(&noted.after(&note(&[0])).unwrap())),
        (vec![false, true], vec![true, false])
    );
    assert_eq!(full(&noted.after(&Change::KeepReserve(false)).unwrap()), [false, false]);
}

/// Returns one new disk for each entry of `nodes`, on that node. The disks are numbered from `first`.
fn disks_at(nodes: &[u8], first: u8) -> Vec<NewDisk> {
    let disk = |(number, node): (u8, &u8)| NewDisk {
        endpoint: format!("http://n{node}:9100/disk{number}").parse().unwrap(),
        ..new_disk(0, number)
    };
    (first..).zip(nodes).map(disk).collect()
}

/// How many GiB of objects fit on the disks.
fn usable_gib(topology: &TopologyJson) -> u64 {
    let sizes: BTreeMap<u16, u64> =
        topology.disks().map(|(.., disk)| (disk.number, disk.capacity_bytes)).collect();
    topology.fitting_bytes(&sizes).into_iter().sum::<u64>() >> 30
}

/// The most places that a partition has at one node.
fn most_at_a_node(topology: &TopologyJson) -> usize {
    let domains = topology.failure_domains(FailureDomain::Node);
    let most_of = |partition: usize| {
        let nodes: Vec<usize> = disks(topology, partition).iter().map(|disk| domains[disk]).collect();
        nodes.iter().map(|node| nodes.iter().filter(|other| *other == node).count()).max().unwrap()
    };
    (0..topology.partitions.len()).map(most_of).max().unwrap()
}

#[test]
fn added_disks_never_reduce_the_usable_space() {
    // Each row lists the code, the nodes of the first disks, the nodes of the new disks, and the maximum
    // number of an object's chunks on one node afterwards.
    let table: [(&str, &[u8], &[u8], usize); 6] = [
        // With two chunks on each node, the new node would be full when the first node is only a quarter
        // full.
        ("2+2", &[1; 8], &[2; 2], 4),
        ("4+2", &[1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2], &[3; 2], 3),
        // Once the new node is large enough, the chunks are spread so that any node may be lost.
        ("2+2", &[1; 8], &[2; 8], 2),
        ("2+1", &[1, 1, 2], &[3], 1),
        // Any node may still be lost if the nodes grow unevenly.
        ("4+2", &[1, 1, 1, 2, 2, 2, 3, 3, 3], &[1; 3], 2),
        ("4+2", &[1, 1, 1, 1, 1, 1, 2, 2, 2, 3, 3, 3], &[2; 3], 2),
    ];
    for (coding, nodes, new, expected) in table {
        let set = TopologySet::new(0, coding.parse().unwrap(), disks_at(nodes, 0));
        let before = found_with(vec![set], Some(24));
        let add = Change::AddDisks { set: 0, disks: disks_at(new, 50) };
        let after = changed(&before, add.clone());
        assert!(usable_gib(&after) >= usable_gib(&before), "{coding} {nodes:?} {new:?}");
        assert!(most_at_a_node(&after) <= expected, "{coding} {nodes:?} {new:?}");
        assert_eq!(TopologyJson::parse(&after.to_bytes()), Ok(after.clone()));
        // The usable space must not shrink either if the new disks have to wait for other moves.
        let busy = before
            .after_with_splits(&Change::AddDisks { set: 0, disks: disks_at(&nodes[..1], 40) }, false)
            .unwrap();
        let waiting = finished(busy.after_with_splits(&add, false).unwrap(), 1);
        let levelled = changed(&waiting, Change::LevelSet { set: 0 });
        assert!(usable_gib(&levelled) >= usable_gib(&waiting), "{coding} {nodes:?} {new:?}");
    }
}

#[test]
fn disks_that_leave_again_leave_the_places_as_they_were() {
    let set = TopologySet::new(0, "2+2".parse().unwrap(), disks_at(&[1; 8], 0));
    let founded = found_with(vec![set], Some(24));
    let small = changed(&founded, Change::AddDisks { set: 0, disks: disks_at(&[2; 2], 8) });
    let growing =
        small.after_with_splits(&Change::AddDisks { set: 0, disks: disks_at(&[2; 6], 10) }, false).unwrap();
    assert_eq!(most_at_a_node(&growing), 2);
    let back = finished(growing.after(&Change::CancelMoves).unwrap(), 1);
    assert_eq!(usable_gib(&back), usable_gib(&small));
    // Levelling must move nothing. Otherwise half of each object would be on the two disks of the second
    // node.
    assert_eq!(back.after(&Change::LevelSet { set: 0 }).unwrap().moves().count(), 0);
}

#[test]
fn labels_of_single_nodes_cost_little_space() {
    let nodes: Vec<u8> = (0..20).map(|disk| disk / 2).collect();
    let set = TopologySet::new(0, "4+2".parse().unwrap(), disks_at(&nodes, 0));
    let founded = found_with(vec![set], Some(30));
    let mut topology = founded.clone();
    for node in 0..10 {
        let rack = Some(format!("r{}", node / 5));
        let labels = NodeLabels { zone: None, rack };
        topology = changed(&topology, Change::LabelNode { node: format!("n{node}:9100"), labels });
        let now = usable_gib(&topology);
        let before = usable_gib(&founded);
        assert!(now * 100 >= before * 89, "{now} of {before} GiB are usable after {node} has a label");
    }
    // A third rack with only one node does not reduce the usable space either.
    let labels = NodeLabels { zone: None, rack: Some("r2".to_owned()) };
    let labelled = topology.after(&Change::LabelNode { node: "n10:9100".to_owned(), labels }).unwrap();
    assert_eq!(labelled.partitions, topology.partitions);
    let grown = changed(&labelled, Change::AddDisks { set: 0, disks: disks_at(&[10, 10], 20) });
    assert!(usable_gib(&grown) >= usable_gib(&topology));
}

#[test]
fn a_drained_disk_is_removed_when_nothing_is_left_on_it() {
    let five = changed(&topology(1), Change::AddDisks { set: 0, disks: new_disks(0, 4..5) });
    let mut next = five.after(&Change::RemoveDisks { disks: vec![1] }).unwrap();
    let since = next.generation;
    while let Some((partition, place, moving)) = next.clone().moves().next() {
        assert_eq!((next.disk(1).unwrap().state, moving.from), (MemberState::Draining, Some(1)));
        next = next.after_phase(partition, place, moving.since, moving.phase).unwrap();
    }
    assert_eq!(next.disk(1).unwrap().state, MemberState::Removed);
    assert!(next.partitions.iter().any(|partition| partition.settled == since));
    // The number and the identity of a removed disk are never reused, but its endpoint may be.
    let known = next.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 1..2) }, false);
    assert_eq!(known, Err(PlanError::RemovedDisk(disk_uuid(0, 1))));
    let again = NewDisk { uuid: disk_uuid(0, 9), ..new_disk(0, 1) };
    assert_eq!(changed(&next, Change::AddDisks { set: 0, disks: vec![again] }).sets[0].disks[5].number, 5);
}

#[test]
fn partitions_of_a_removed_set_go_to_the_others() {
    let before = topology(3);
    let next = before.after(&Change::RemoveSet { set: 1 }).unwrap();
    assert_eq!(next.sets[1].state, MemberState::Draining);
    assert_eq!(next.moves().count(), 16);
    let next = finished(next, 3);
    assert_eq!(next.sets[1].state, MemberState::Removed);
    let homes = next.homes();
    assert_eq!([0, 1, 2].map(|set| homes.iter().filter(|home| **home == set).count()), [6, 0, 6]);
}

/// A disk fails while data moves from it to another set, so it never removes the moved chunks.
#[test]
fn a_set_with_a_failed_disk_can_be_removed() {
    let growing =
        topology(1).after_with_splits(&Change::AddSet { disks: new_disks(1, 0..4) }, false).unwrap();
    let remove = Change::RemoveSet { set: 0 };
    assert!(matches!(growing.after(&remove), Err(PlanError::Moving { .. })));
    let mut stuck = growing.clone();
    for (partition, place, moving) in growing.moves() {
        stuck = stuck.after_phase(partition, place, moving.since, MovePhase::Copying).unwrap();
        if moving.from != Some(1) {
            stuck = stuck.after_phase(partition, place, moving.since, MovePhase::Dropping).unwrap();
        }
    }
    assert!(stuck.moves().count() > 0);
    let lost = stuck.after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    for topology in [stuck, lost] {
        assert!(topology.after(&Change::RemoveSet { set: 1 }).is_err(), "the disk is not one of its own");
        let removed = topology.after(&remove).unwrap();
        assert_eq!(finished(removed, 1).sets[0].state, MemberState::Removed);
    }
}

#[test]
fn a_lost_disk_is_replaced_while_its_places_move() {
    let before = topology(2);
    let growing = before.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let replace = |old, new| Change::ReplaceDisk { old, new };
    // For a move to the lost disk, the former disk still has all chunks and stays the source.
    let towards = growing.after(&replace(disk_uuid(2, 0), new_disk(2, 9))).unwrap();
    let is_new = |(partition, place, _): &(u16, u8, Move)| {
        towards.partitions[usize::from(*partition)].places[usize::from(*place)].disk == 12
    };
    let moves: Vec<Move> = towards.moves().filter(is_new).map(|(_, _, moving)| moving).collect();
    assert_eq!(moves.len(), 2);
    assert!(moves.iter().all(|moving| moving.from.is_some() && moving.since == 3));
    // A move from the lost disk loses its source. That disk also has three places of its own to rebuild.
    let from = growing.after(&replace(disk_uuid(0, 3), new_disk(0, 9))).unwrap();
    let lost = from.moves().filter(|(_, _, moving)| moving.from.is_none());
    let since: Vec<u64> = lost.map(|(_, _, moving)| moving.since).collect();
    assert_eq!(since, [3, 3, 3, 2]);
    // If the lost disk was only being emptied, the move is finished.
    let (partition, place, moving) = growing.moves().find(|(_, _, moving)| moving.from == Some(3)).unwrap();
    let dropping = growing.after_phase(partition, place, moving.since, moving.phase).unwrap();
    let ended = dropping.after(&replace(disk_uuid(0, 3), new_disk(0, 9))).unwrap();
    let of_partition = &ended.partitions[usize::from(partition)];
    assert_eq!((of_partition.places[usize::from(place)].moving, of_partition.settled), (None, moving.since));
}

#[test]
fn a_lost_disk_is_found_again_or_replaced() {
    let growing =
        topology(2).after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let lost = growing.after(&Change::LoseDisks { disks: vec![1, 6] }).unwrap();
    let of = |topology: &TopologyJson| [1, 6].map(|disk| topology.disk(disk).unwrap().is_lost);
    // No new moves begin, because a partition needs four disks and no set has more.
    assert_eq!((of(&lost), lost.moves().count()), ([true; 2], growing.moves().count()));
    let found = lost.after(&Change::ReadmitDisk { disk: 6 }).unwrap();
    assert_eq!(of(&found), [true, false]);
    let replaced = found.after(&Change::ReplaceDisk { old: disk_uuid(0, 1), new: new_disk(0, 9) }).unwrap();
    assert_eq!(replaced.disk(1).unwrap().state, MemberState::Removed);
    let again = replaced.after(&Change::LoseDisks { disks: vec![1] });
    assert_eq!(again, Err(PlanError::NotActiveDisk(1)));
}

#[test]
fn others_take_the_places_of_a_lost_disk_until_it_is_back() {
    let before = changed(&topology(1), Change::AddDisks { set: 0, disks: new_disks(0, 4..6) });
    let held: Vec<usize> = (0..4).filter(|partition| disks(&before, *partition).contains(&1)).collect();
    let lost = before.after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let moves: Vec<_> = lost.moves().collect();
    assert_eq!(moves.iter().map(|(partition, ..)| usize::from(*partition)).collect::<Vec<_>>(), held);
    assert!(moves.iter().all(|(.., moving)| moving.from == Some(1)));
    // The disk returns while the other disks are still copying, so all its places go back.
    let returned = lost.after(&Change::ReadmitDisk { disk: 1 }).unwrap();
    assert!((0..4).all(|partition| disks(&returned, partition) == disks(&before, partition)));
    assert_eq!(returned.moves().filter(|(.., moving)| moving.goes_back).count(), held.len());
    // The disk is lost again. The same disks stand in for it, because they have the chunks that were written
    // during its first absence.
    let again = returned.after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    assert!((0..4).all(|partition| disks(&again, partition) == disks(&lost, partition)));
    assert_eq!(finished(returned.clone(), 1).after(&Change::LevelSet { set: 0 }).unwrap().moves().count(), 0);
    // A late duplicate of `ReadmitDisk` does not reverse moves that have another cause.
    let growing =
        before.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 6..7) }, false).unwrap();
    let disk = growing.moves().next().and_then(|(.., moving)| moving.from).unwrap();
    assert_eq!(growing.after(&Change::ReadmitDisk { disk }).unwrap().partitions, growing.partitions);
    // After the copying, the chunks on the lost disk cannot be removed yet. No move is under way, but other
    // changes are refused.
    let mut copied = lost.clone();
    for (partition, place, moving) in moves {
        copied = copied.after_phase(partition, place, moving.since, moving.phase).unwrap();
    }
    assert_eq!((copied.moves_under_way().count(), copied.moves().count()), (0, held.len()));
    assert_eq!(copied.after(&Change::RemoveDisks { disks: vec![2] }), Err(PlanError::Lost(1)));
    // As an exception, disks can still be added.
    let add = Change::AddDisks { set: 0, disks: new_disks(0, 8..9) };
    assert!(disks_used(&copied.after_with_splits(&add, false).unwrap()).contains(&6));
    // First outcome: the lost disk is gone for good, and is removed.
    let removed = copied.after(&Change::RemoveDisks { disks: vec![1] }).unwrap();
    assert_eq!((removed.moves().count(), removed.disk(1).unwrap().state), (0, MemberState::Removed));
    assert!(removed.after_with_splits(&add, false).is_ok());
    // Second outcome: the lost disk returns.
    let found = copied.after(&Change::ReadmitDisk { disk: 1 }).unwrap();
    assert_eq!(found.moves_under_way().count(), held.len());
    let level = finished(found, 1).after(&Change::LevelSet { set: 0 }).unwrap();
    assert!(level.moves().count() > 0);
    assert!(
        finished(level, 2)
            .partitions
            .iter()
            .any(|partition| partition.places.iter().any(|place| place.disk == 1))
    );
}

#[test]
fn a_move_may_lack_chunks_once_its_new_disk_was_lost() {
    let after = |topology: &TopologyJson, change: Change| topology.after_with_splits(&change, false).unwrap();
    let marked =
        |topology: &TopologyJson| topology.moves().filter(|(.., moving)| moving.may_lack_chunks).count();
    // One place moves, and another disk is free.
    let mut moving = six_disks();
    let used = disks(&moving, 0);
    let source = used[0];
    let target = (0..6).find(|disk| !used.contains(disk)).unwrap();
    moving.partitions[0].places[0] =
        Place { disk: target, moving: Some(Move::begin(Some(source), moving.generation)) };
    let of_place = |topology: &TopologyJson| topology.partitions[0].places[0].moving.unwrap();
    let cancelled = after(&moving, Change::CancelMoves);
    assert_eq!(marked(&cancelled), 0);

    let replace = Change::ReplaceDisk { old: moving.disk(target).unwrap().uuid, new: new_disk(0, 9) };
    let replaced = after(&moving, replace);
    let lost = after(&moving, Change::LoseDisks { disks: vec![target] });
    let removed = after(&lost, Change::RemoveDisks { disks: vec![target] });
    let returned = after(&lost, Change::ReadmitDisk { disk: target });
    let reversed = after(&replaced, Change::CancelMoves);
    assert!(of_place(&reversed).goes_back);
    for topology in [&replaced, &lost, &removed, &returned, &reversed] {
        assert!(of_place(topology).from.is_some() && of_place(topology).may_lack_chunks);
    }
    assert_eq!(TopologyJson::parse(&replaced.to_bytes()), Ok(replaced.clone()));
    let copied = replaced.after_phase(0, 0, replaced.generation, MovePhase::Copying).unwrap();
    assert!(!of_place(&copied).may_lack_chunks);

    // A complete disk that returns and the disk that stood in for it together have all chunks.
    let away = after(&six_disks(), Change::LoseDisks { disks: vec![1] });
    assert_eq!(marked(&after(&away, Change::ReadmitDisk { disk: 1 })), 0);
}

/// Disk 0 has returned after disk 4 stood in for it. Meanwhile another place has begun to move from disk 1 to
/// disk 5.
#[test]
fn objects_of_all_times_need_their_disks_while_places_move() {
    let mut topology = changed(&topology(1), Change::AddDisks { set: 0, disks: new_disks(0, 4..6) });
    let moving = |from, since, goes_back| Some(Move { goes_back, ..Move::begin(Some(from), since) });
    let places = [(0, moving(4, 9, true)), (5, moving(1, 8, false)), (2, None), (3, None)];
    topology.partitions.truncate(1);
    topology.partitions[0].places = places.map(|(disk, moving)| Place { disk, moving }).to_vec();
    let table: [(&[u16], _); 5] = [
        (&[0, 1], None),
        (&[0, 1, 2], Some((1, 2))),
        (&[4, 5], None),
        (&[4, 5, 2], Some((1, 2))),
        (&[1, 5, 2], None),
    ];
    for (gone, shortage) in table {
        assert_eq!(topology.shortage_without(gone, &BTreeSet::new()), shortage, "{gone:?}");
    }
}

#[test]
fn what_a_replaced_disk_had_counts_as_lost_until_it_is_written_again() {
    let shortage = |topology: &TopologyJson, gone: &[u16]| topology.shortage_without(gone, &BTreeSet::new());
    // Partitions move to a new set, and one disk of that set is lost with the chunks that were written to it
    // during the move.
    let moving = topology(1).after_with_splits(&Change::AddSet { disks: new_disks(1, 0..4) }, false).unwrap();
    assert_eq!(shortage(&moving, &[5, 6]), None);
    let replaced = moving.after(&Change::ReplaceDisk { old: disk_uuid(1, 0), new: new_disk(1, 9) }).unwrap();
    assert_eq!([shortage(&replaced, &[5]), shortage(&replaced, &[5, 6])], [None, Some((1, 2))]);
    // Disk 1 has returned, and is then lost for good while the disk that stood in for it has only a few of
    // its chunks.
    let lost = six_disks().after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let returned = lost.after(&Change::ReadmitDisk { disk: 1 }).unwrap();
    let (partition, place, _) = returned.moves().next().unwrap();
    let mut others = disks(&returned, partition.into());
    others.remove(place.into());
    let replace = Change::ReplaceDisk { old: disk_uuid(0, 1), new: new_disk(0, 9) };
    assert_eq!(shortage(&returned, &others[..2]), None);
    let replaced = returned.after(&replace).unwrap();
    assert_eq!([&others[..1], &others[..2]].map(|gone| shortage(&replaced, gone)), [None, Some((1, 2))]);
}

#[test]
fn places_of_a_lost_disk_wait_for_new_disks_where_the_others_have_no_space() {
    let before = six_disks();
    let held = (0..4).filter(|partition| disks(&before, *partition).contains(&1)).count();
    let relieved =
        |room: Vec<(u16, u16)>| before.after(&Change::RelieveDisks { disks: vec![1], room }).unwrap();
    let waiting = relieved(Vec::new());
    assert!(waiting.disk(1).unwrap().is_lost && waiting.partitions == before.partitions);
    // First only one disk has space, for one place. Then all disks have enough space.
    let moves = |topology: &TopologyJson| topology.moves().count();
    assert!(moves(&relieved(vec![(0, 1)])) <= 1);
    assert_eq!(moves(&relieved([0, 2, 3, 4, 5].map(|disk| (disk, 4)).to_vec())), held);
    let replaced = waiting.after(&Change::ReplaceDisk { old: disk_uuid(0, 1), new: new_disk(0, 9) }).unwrap();
    let to = |(partition, place, _): (u16, u8, Move)| {
        replaced.partitions[usize::from(partition)].place(place).unwrap().disk
    };
    assert_eq!(replaced.moves().map(to).collect::<Vec<_>>(), vec![6; held]);
    let added =
        waiting.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 9..10) }, false).unwrap();
    let used = disks_used(&added);
    assert!(used.contains(&6) && !used.contains(&1));
}

/// A node returns after other nodes have replaced it in some partitions. These partitions then have more than
/// M places on one node.
#[test]
fn partitions_are_spread_again_after_a_lost_node_has_returned() {
    let disk = |number: u8| NewDisk {
        endpoint: format!("http://n{}:9100/disk{number}", number / 4).parse().unwrap(),
        ..new_disk(0, number)
    };
    let set = TopologySet::new(0, "4+2".parse().unwrap(), (0..12).map(disk).collect());
    let founded = found_with(vec![set], Some(12));
    let lost = founded.after(&Change::LoseDisks { disks: (8..12).collect() }).unwrap();
    // With only two nodes left, three of the six places on one node are unavoidable.
    assert_eq!([&founded, &lost].map(most_at_a_node), [2, 3]);
    let moves: Vec<_> = lost.moves().collect();
    let mut topology = lost;
    for (partition, place, moving) in &moves[..moves.len() / 2] {
        topology = topology.after_phase(*partition, *place, moving.since, moving.phase).unwrap();
    }
    for disk in 8..12 {
        topology = topology.after(&Change::ReadmitDisk { disk }).unwrap();
    }
    let returned = finished(topology, 1);
    assert!(returned.sets[0].is_uneven && most_at_a_node(&returned) > 2);
    let level = returned.after(&Change::LevelSet { set: 0 }).unwrap();
    assert_eq!(most_at_a_node(&finished(level, 1)), 2);
}

#[test]
fn a_place_goes_back_where_no_other_disk_is_free() {
    let on_nodes = |range: std::ops::Range<u8>| -> Vec<NewDisk> {
        let disk = |number: u8| NewDisk {
            endpoint: format!("http://n{}:9100/disk{number}", number % 4).parse().unwrap(),
            ..new_disk(0, number)
        };
        range.map(disk).collect()
    };
    let set = TopologySet::new(0, "2+2".parse().unwrap(), on_nodes(0..4));
    let founded = found_with(vec![set], Some(4));
    // Double the number of disks. In some partitions, every disk is then either the source or the target of a
    // move.
    let growing =
        founded.after_with_splits(&Change::AddDisks { set: 0, disks: on_nodes(4..8) }, false).unwrap();
    let of = |topology: &TopologyJson, partition: usize, disk: u16| {
        let of_partition = &topology.partitions[partition].places;
        of_partition.iter().position(|place| place.disk == disk).map(|place| of_partition[place])
    };
    let is_full =
        |partition: &usize| growing.partitions[*partition].places.iter().all(|place| place.moving.is_some());
    let full = (0..4).find(is_full).expect("a partition that moves as a whole");
    let source = of(&growing, full, 4).and_then(|place| place.moving?.from).unwrap();
    let lost = growing.after(&Change::LoseDisks { disks: vec![4] }).unwrap();
    let back = of(&lost, full, source).unwrap();
    assert_eq!(back.moving.map(|moving| (moving.from, moving.since)), Some((None, lost.generation)));
    finished(lost, 3);
    // With three of the new disks lost, the newest objects cannot be rebuilt from the remaining disks, so the
    // places do not move.
    let new = &growing.partitions[full].places;
    let lost = growing
        .after(&Change::LoseDisks { disks: new[..3].iter().map(|place| place.disk).collect() })
        .unwrap();
    assert_eq!(lost.partitions[full], growing.partitions[full]);
    // If both the new disk and its source are lost, only the places of other partitions find another disk.
    let lost = growing.after(&Change::LoseDisks { disks: vec![4, source] }).unwrap();
    assert!(of(&lost, full, 4).is_some());
    assert!((0..4).filter(|partition| *partition != full).all(|partition| of(&lost, partition, 4).is_none()));
}

#[test]
fn partitions_are_spread_over_zones_and_racks_where_one_of_them_may_be_lost() {
    let disk = |number: u8| NewDisk {
        endpoint: format!("http://n{number}:9100/disk").parse().unwrap(),
        ..new_disk(0, number)
    };
    let set = TopologySet::new(0, "2+2".parse().unwrap(), (0..8).map(disk).collect());
    let founded = found_with(vec![set], Some(16));
    // Labels a node with a zone and a rack, and finishes the resulting moves.
    let label = |topology: TopologyJson, node: u8, zone: &str, rack: &str| {
        let labels = NodeLabels { zone: Some(zone.to_owned()), rack: Some(rack.to_owned()) };
        let next = topology.after(&Change::LabelNode { node: format!("n{node}:9100"), labels }).unwrap();
        finished(next, usize::from(node) + 1)
    };
    let most = |topology: &TopologyJson, nodes: std::ops::Range<u16>| {
        let of =
            |partition: usize| disks(topology, partition).iter().filter(|disk| nodes.contains(*disk)).count();
        (0..16).map(of).max().unwrap()
    };
    assert!(most(&founded, 0..2) == 2 && most(&founded, 0..4) > 2);
    // Label two zones with two racks each. The set cannot tolerate the loss of one of the two zones, but it
    // can tolerate the loss of one of the four racks.
    let racks = (0..8).fold(founded.clone(), |topology, node| {
        label(topology, node, if node < 4 { "a" } else { "b" }, ["1", "2"][usize::from(node / 2 % 2)])
    });
    assert_eq!([0..2, 2..4, 4..6, 6..8].map(|rack| most(&racks, rack)), [1; 4]);
    assert!(most(&racks, 0..4) <= 2);
    assert_eq!(TopologyJson::parse(&racks.to_bytes()), Ok(racks));
    // With a lost disk, a set may have too few disks for all places, so a change of labels is refused.
    let lost = topology(1).after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let refused = lost.after(&Change::LabelNode { node: "n1:9100".into(), labels: NodeLabels::default() });
    assert!(matches!(refused, Err(PlanError::TooFewLeft { .. })), "{refused:?}");
}

#[test]
fn local_disks_become_those_of_a_node_and_nothing_moves() {
    let node = |name: &str| name.parse::<NodeAddress>().unwrap();
    let growing =
        topology(1).after_with_splits(&Change::AddSet { disks: new_disks(1, 0..4) }, false).unwrap();
    let named = growing.after(&Change::NameNode { node: node("n1:9100") }).unwrap();
    assert_eq!((&named.partitions, named.founding), (&growing.partitions, growing.founding));
    assert!(named.disks().all(|(.., disk)| disk.endpoint.to_string().starts_with("http://n1:9100/disk")));
    assert_eq!(named.only_node(), Some(&node("n1:9100")));
    let renamed = named.after(&Change::NameNode { node: node("n2:9100") }).unwrap();
    assert_eq!(renamed.only_node(), Some(&node("n2:9100")));
    let other = NewDisk { endpoint: "http://n3:9100/d".parse().unwrap(), ..new_disk(0, 9) };
    let grown = finished(renamed, 1)
        .after_with_splits(&Change::AddDisks { set: 0, disks: vec![other] }, false)
        .unwrap();
    let refused = grown.after(&Change::NameNode { node: node("n1:9100") });
    assert_eq!(refused, Err(PlanError::HasNodes("n2:9100".to_owned())));
}

#[test]
fn a_later_era_is_begun_from_the_last_that_was_written_in() {
    let begin = |from, era| Change::BeginEra { partition: 1, from, era };
    let write = |era| Change::NoteEra { partition: 1, era };
    let refused = Err(PlanError::LaterEra(1));
    let first = topology(1).after(&begin(0, 1)).unwrap();
    assert_eq!(first.after(&begin(0, 1)), refused, "somebody else has begun it");
    // Nothing has been written in era 1 yet (an era is the range of Raft terms that a recovery starts). So
    // the replicas of era 0 may begin era 2, and then nothing can be written in era 1.
    let second = first.after(&begin(0, 2)).unwrap();
    assert_eq!(second.after(&write(1)), refused);
    let written = second.after(&write(2)).unwrap();
    assert_eq!((written.eras_of(1).written, written.eras_of(0).written), (2, 0));
    assert_eq!([written.after(&begin(0, 3)), written.after(&begin(1, 3))], [refused.clone(), refused]);
    assert!(written.after(&begin(2, 3)).is_ok());
    assert_eq!(TopologyJson::parse(&written.to_bytes()), Ok(written));
}

#[test]
fn who_is_drained_is_known_until_it_leaves() {
    let named = topology(2).after(&Change::NameNode { node: "n1:9100".parse().unwrap() }).unwrap();
    let drain = |node: &str, is_drained| Change::MaintainNode { node: node.to_owned(), is_drained };
    let drained = named.after(&drain("n1:9100", true)).unwrap();
    assert_eq!(TopologyJson::parse(&drained.to_bytes()), Ok(drained.clone()));
    assert!(drained.maintained.contains("n1:9100"));
    assert!(drained.after(&drain("n1:9100", false)).unwrap().maintained.is_empty());
    assert!(drained.after(&drain("n2:9100", true)).unwrap().maintained.len() == 1);
}

#[test]
fn the_level_only_goes_up_also_while_disks_move() {
    let raise = |level| Change::RaiseLevel { level };
    let founded = TopologyJson { level: 3, ..topology(2) };
    let growing = founded.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let raised = growing.after(&raise(5)).unwrap();
    assert_eq!(TopologyJson { generation: 2, level: 3, ..raised.clone() }, growing);
    assert_eq!((raised.level, raised.after(&raise(5)).unwrap().level), (5, 5));
    assert_eq!(raised.after(&raise(4)), Err(PlanError::EarlierLevel(5)));
}

/// Partitions were moving to a set, and two disks of that set are lost for good. No machine takes over their
/// endpoints, so new disks are added instead of replacements.
#[test]
fn new_disks_take_what_lost_ones_were_getting() {
    let moving = topology(2).after(&Change::RemoveSet { set: 0 }).unwrap();
    let lost = moving.after(&Change::LoseDisks { disks: vec![4, 5] }).unwrap();
    let add = |disks| lost.after_with_splits(&Change::AddDisks { set: 1, disks: new_disks(1, disks) }, false);
    assert!(matches!(add(4..5), Err(PlanError::TooFewLeft { .. })));
    let added = add(4..6).unwrap();
    assert_eq!(added.partitions, lost.partitions);
    let relieve = Change::RelieveDisks { disks: vec![4, 5], room: vec![(8, 8), (9, 8)] };
    let relieved = added.after(&relieve).unwrap();
    assert!(!disks_used(&relieved).iter().any(|disk| [4, 5].contains(disk)));
    for topology in [added, relieved] {
        let removed = topology.after(&Change::RemoveDisks { disks: vec![4, 5] }).unwrap();
        let ended = finished(removed, 3);
        assert_eq!((ended.sets[0].state, ended.check_idle()), (MemberState::Removed, Ok(())));
    }
}

/// The former disk of a completed place keeps its chunks while other places of the partition are still being
/// copied.
#[test]
fn what_was_complete_on_a_lost_disk_is_taken_from_its_former_disk() {
    let moving = topology(2).after(&Change::RemoveSet { set: 0 }).unwrap();
    let is_new = |(.., moving): &(u16, u8, Move)| moving.phase == MovePhase::Copying;
    let (partition, place, Move { from, since, phase, .. }) = moving.moves().find(is_new).unwrap();
    let place_of =
        |topology: &TopologyJson| *topology.partitions[usize::from(partition)].place(place).unwrap();
    let complete = moving.after_phase(partition, place, since, phase).unwrap();
    let first = place_of(&complete).disk;
    let lost = vec![first, if first == 4 { 5 } else { 4 }];
    let without = complete.after(&Change::LoseDisks { disks: lost.clone() }).unwrap();
    let added =
        without.after_with_splits(&Change::AddDisks { set: 1, disks: new_disks(1, 4..6) }, false).unwrap();
    assert_eq!(place_of(&added), place_of(&complete));
    let removed = added.after(&Change::RemoveDisks { disks: lost }).unwrap();
    assert_eq!(
        place_of(&removed).moving.map(|moving| (moving.from, moving.phase)),
        Some((from, MovePhase::Copying))
    );
    finished(removed, 2);
}

#[test]
fn disks_are_added_though_every_partition_has_half_moved_to_lost_ones() {
    let mut growing =
        topology(1).after_with_splits(&Change::AddSet { disks: new_disks(1, 0..4) }, false).unwrap();
    for (partition, place, moving) in growing.moves().collect::<Vec<_>>() {
        if growing.partitions[usize::from(partition)].place(place).unwrap().disk == 4 {
            growing = growing.after_phase(partition, place, moving.since, moving.phase).unwrap();
        }
    }
    let lost = growing.after(&Change::LoseDisks { disks: vec![4, 5] }).unwrap();
    let added =
        lost.after_with_splits(&Change::AddDisks { set: 1, disks: new_disks(1, 4..6) }, false).unwrap();
    let removed = added.after(&Change::RemoveDisks { disks: vec![4, 5] }).unwrap();
    assert_eq!(finished(removed, 1).check_idle(), Ok(()));
}

#[test]
fn a_new_set_is_cancelled_with_the_disks_that_it_got_since() {
    let growing =
        topology(1).after_with_splits(&Change::AddSet { disks: new_disks(1, 0..4) }, false).unwrap();
    let waiting =
        growing.after_with_splits(&Change::AddDisks { set: 1, disks: new_disks(1, 4..5) }, false).unwrap();
    let ended = finished(waiting.after(&Change::CancelMoves).unwrap(), 1);
    assert_eq!(ended.sets[1].state, MemberState::Removed);
}

#[test]
fn a_replaced_disk_gets_nothing_from_one_that_is_being_emptied() {
    let mut moving = topology(2).after(&Change::RemoveSet { set: 0 }).unwrap();
    let partition = moving.moves().next().unwrap().0;
    let places = moving.partitions[usize::from(partition)].places.clone();
    for (place, left) in (0..places.len()).zip((0..places.len()).rev()) {
        let Move { since, phase, .. } = places[place].moving.unwrap();
        let number = moving.partitions[usize::from(partition)].first_place + place as u8;
        moving = moving.after_phase(partition, number, since, phase).unwrap();
        // The first place is complete. Its former disk keeps its chunks until the other places are complete
        // too.
        let old = moving.disk(places[0].disk).unwrap().uuid;
        let replaced = moving.after(&Change::ReplaceDisk { old, new: new_disk(1, 9) }).unwrap();
        let source = replaced.partitions[usize::from(partition)].places[0].moving.unwrap().from;
        assert_eq!(source.is_some(), left > 0);
    }
}

#[test]
fn a_disk_that_is_lost_for_good_leaves_while_others_move() {
    let growing = topology(1)
        .after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 4..9) }, false)
        .unwrap();
    let refused = growing.after(&Change::RemoveDisks { disks: vec![2] });
    assert!(matches!(refused, Err(PlanError::Moving { .. })));
    let lost = growing.after(&Change::LoseDisks { disks: vec![2] }).unwrap();
    let removed = lost.after(&Change::RemoveDisks { disks: vec![2] }).unwrap();
    assert_eq!(removed.disk(2).unwrap().state, MemberState::Removed);
    assert!(removed.moves().any(|(.., moving)| moving.from.is_none()));
    finished(removed, 5);
}

#[test]
fn new_disks_get_their_share_when_nothing_else_moves() {
    let founded = found_with(topology(2).sets, Some(16));
    let busy = founded.after(&Change::RemoveDisks { disks: vec![1] });
    assert!(matches!(busy, Err(PlanError::TooFewLeft { .. })));
    let busy =
        founded.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 4..5) }, false).unwrap();
    let grown =
        busy.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 5..6) }, false).unwrap();
    let grown = grown.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    assert_eq!(grown.partitions, busy.partitions);
    let replaced = grown.after(&Change::ReplaceDisk { old: disk_uuid(0, 5), new: new_disk(0, 6) }).unwrap();
    assert!(replaced.waiting_disks().contains(&14), "the replacement of a disk that waits stays empty");
    assert!(
        busy.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 5..99) }, false).is_err(),
        "too many disks"
    );
    // Disks and sets that are still waiting for their share can be removed at once.
    let fewer = grown.after(&Change::RemoveDisks { disks: vec![9] }).unwrap();
    let fewer = fewer.after(&Change::RemoveSet { set: 2 }).unwrap();
    // A waiting disk can be removed even while another set has too few disks.
    let short = grown.after(&Change::LoseDisks { disks: vec![6] }).unwrap();
    assert!(short.after(&Change::RemoveDisks { disks: vec![9] }).is_ok());
    assert!((9..14).all(|disk| fewer.disk(disk).unwrap().state == MemberState::Removed));
    assert_eq!(fewer.partitions, busy.partitions);
    let ended = finished(grown.clone(), 1);
    let levelled = ended.after(&Change::LevelSet { set: 0 }).unwrap();
    let cancelled = finished(levelled.after(&Change::CancelMoves).unwrap(), 1);
    assert_eq!(cancelled.disk(9).unwrap().state, MemberState::Removed);
    let mut ended = finished(grown, 1);
    for (set, disk) in [(0, 9), (2, 10)] {
        ended = finished(ended.after(&Change::LevelSet { set }).unwrap(), 1);
        assert!((0..16).any(|partition| disks(&ended, partition).contains(&disk)), "disk {disk}");
    }
}

/// If the new set waited for the other moves to finish, it could not help a full set whose moves are stuck
/// for lack of space.
#[test]
fn a_new_set_gets_what_does_not_move_while_other_data_moves() {
    let founded = found_with(topology(1).sets, Some(10));
    let five = changed(&founded, Change::AddDisks { set: 0, disks: new_disks(0, 4..5) });
    // Two of the partitions have no place on this disk.
    let busy = five.after(&Change::RemoveDisks { disks: vec![0] }).unwrap();
    let waiting = busy.after_with_splits(&Change::AddSet { disks: new_disks(1, 0..4) }, false).unwrap();
    let level = Change::LevelSet { set: 1 };
    let begun = waiting.after(&level).unwrap();
    let of_new_set = |topology: &TopologyJson| topology.homes().into_iter().filter(|home| *home == 1).count();
    assert_eq!((of_new_set(&begun), begun.waiting_disks().len()), (2, 4));
    let is_moving = |partition: &Partition| partition.places.iter().any(|place| place.moving.is_some());
    for (now, was) in begun.partitions.iter().zip(&waiting.partitions) {
        assert!(is_moving(now) && (now == was) == is_moving(was));
    }
    assert!(matches!(begun.after(&level), Err(PlanError::Moving { .. })));
    let back = finished(begun.after(&Change::CancelMoves).unwrap(), 1);
    assert_eq!((back.sets[1].state, back.disks().count()), (MemberState::Removed, 5));
    // When the other moves have finished, the new set gets the rest of its share.
    let ended = changed(&finished(begun, 1), level);
    assert_eq!((of_new_set(&ended), ended.waiting_disks().len()), (5, 0));
}

/// Returns a set of six disks with 2+2, of which two are being removed, so that every partition moves. A
/// second set with the disks `new` waits for its share.
fn all_moving(new: std::ops::Range<u8>) -> TopologyJson {
    let set = TopologySet::new(0, "2+2".parse().unwrap(), new_disks(0, 0..6));
    let founded = found_with(vec![set], Some(12));
    let busy = founded.after(&Change::RemoveDisks { disks: vec![0, 3] }).unwrap();
    let moving: BTreeSet<u16> = busy.moves().map(|(partition, ..)| partition).collect();
    assert_eq!(moving.len(), 12);
    busy.after_with_splits(&Change::AddSet { disks: new_disks(1, new) }, false).unwrap()
}

/// Finishes the moves of one partition of a set.
fn one_arrived(mut topology: TopologyJson, set: usize) -> TopologyJson {
    let homes = topology.homes();
    let first = topology.moves().map(|(partition, ..)| partition).find(|of| homes[usize::from(*of)] == set);
    let is_first = |(partition, ..): &(u16, u8, Move)| Some(*partition) == first;
    while let Some((partition, place, moving)) = topology.clone().moves().find(is_first) {
        topology = topology.after_phase(partition, place, moving.since, moving.phase).unwrap();
    }
    topology
}

fn partitions_of(topology: &TopologyJson, set: usize) -> usize {
    topology.homes().into_iter().filter(|home| *home == set).count()
}

/// The remaining disks of the old set may be too full for all the data that moves to them.
#[test]
fn a_new_set_gets_more_as_soon_as_other_data_has_moved() {
    let level = |topology: &TopologyJson| topology.after(&Change::LevelSet { set: 1 });
    let mut now = one_arrived(all_moving(0..4), 0);
    for count in 1..4 {
        now = level(&now).unwrap();
        assert_eq!((partitions_of(&now, 1), now.waiting_disks().len()), (count, 4));
        now = one_arrived(now, 0);
        assert!(matches!(level(&now), Err(PlanError::Moving { .. })), "its own partition is still moving");
        now = one_arrived(now, 1);
    }
    // After a cancellation, the new set keeps the partitions that have arrived, and no further partitions
    // begin to move.
    let back = finished(level(&now).unwrap().after(&Change::CancelMoves).unwrap(), 1);
    assert_eq!((partitions_of(&back, 1), back.waiting_disks().len(), back.sets[1].is_uneven), (3, 0, false));
}

/// If the disks are full, none of the running moves can finish without the new set.
#[test]
fn partitions_go_back_if_all_that_a_new_set_could_take_is_moving() {
    let level = |topology: &TopologyJson| topology.after(&Change::LevelSet { set: 1 });
    let mut now = level(&all_moving(0..4)).unwrap();
    let returning: BTreeSet<u16> =
        now.moves().filter(|(.., moving)| moving.goes_back).map(|(partition, ..)| partition).collect();
    assert_eq!((returning.len(), partitions_of(&now, 1)), (6, 0));
    assert!(matches!(level(&now), Err(PlanError::Moving { .. })), "they are not back yet");
    let is_returning = |(.., moving): &(u16, u8, Move)| moving.goes_back;
    while let Some((partition, place, moving)) = now.clone().moves().find(is_returning) {
        now = now.after_phase(partition, place, moving.since, moving.phase).unwrap();
    }
    let homes = level(&now).unwrap().homes();
    assert!(
        (0..12).all(|partition| homes[partition] == usize::from(returning.contains(&(partition as u16))))
    );
    // The new set may be removed again before it gets any partition. The removal of the disks 0 and 3 then
    // still finishes.
    let without = now.after(&Change::RemoveSet { set: 1 }).unwrap();
    let left = changed(&finished(without, 1), Change::LevelSet { set: 0 });
    assert!([0, 3].iter().all(|disk| left.disk(*disk).unwrap().state == MemberState::Removed));
}

/// When the moves are cancelled, one partition has arrived on four of the new set's six disks, and a second
/// partition is on its way to the set.
#[test]
fn a_new_set_that_is_cancelled_keeps_no_empty_disks() {
    let level = |topology: &TopologyJson| topology.after(&Change::LevelSet { set: 1 }).unwrap();
    let first = one_arrived(level(&one_arrived(all_moving(0..6), 0)), 1);
    let growing = level(&one_arrived(first, 0));
    assert_eq!((partitions_of(&growing, 1), growing.waiting_disks().len()), (2, 6));
    let back = finished(growing.after(&Change::CancelMoves).unwrap(), 1);
    let used = disks_used(&back);
    assert_eq!(partitions_of(&back, 1), 1);
    assert!(back.disks().all(|(.., disk)| used.contains(&disk.number)), "{used:?}");
}

/// After the loss of a node with disks of both sets, the lost disks are replaced one after the other.
#[test]
fn a_set_keeps_its_partitions_while_its_lost_disk_is_not_replaced() {
    let lost = topology(2).after(&Change::LoseDisks { disks: vec![3, 7] }).unwrap();
    let replaced = changed(&lost, Change::ReplaceDisk { old: disk_uuid(0, 3), new: new_disk(0, 9) });
    assert!(replaced.sets[0].is_uneven);
    assert_eq!(changed(&replaced, Change::LevelSet { set: 0 }).homes(), lost.homes());
}

#[test]
fn a_phase_ends_once() {
    let growing =
        topology(2).after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let (partition, place, moving) = growing.moves().next().unwrap();
    let dropping = growing.after_phase(partition, place, moving.since, MovePhase::Copying).unwrap();
    assert_eq!(dropping.after_phase(partition, place, moving.since, MovePhase::Copying), None);
    let ended = dropping.after_phase(partition, place, moving.since, MovePhase::Dropping).unwrap();
    assert_eq!(ended.after_phase(partition, place, moving.since, MovePhase::Dropping), None);
    assert_eq!(growing.after_phase(partition, place, 1, MovePhase::Copying), None);
    assert_eq!(growing.after_phase(99, 0, 2, MovePhase::Copying), None);
}

#[test]
fn what_cannot_be_is_refused_with_what_to_do() {
    let growing =
        topology(2).after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let add = |disks| Change::AddDisks { set: 0, disks };
    let two = || topology(2);
    let table = [
        (growing, Change::RemoveSet { set: 0 }, "8 pieces of data still have to move"),
        (two(), add(Vec::new()), "name at least one"),
        (two(), Change::RemoveDisks { disks: Vec::new() }, "name at least one"),
        (two(), Change::RemoveSet { set: 2 }, "set 2 is not an active set"),
        (two(), Change::RemoveDisks { disks: vec![8] }, "disk 8 is not an active disk"),
        (two(), Change::RemoveDisks { disks: vec![1, 1] }, "disk 1 is not an active disk"),
        (
            two(),
            Change::ReplaceDisk { old: disk_uuid(9, 9), new: new_disk(0, 9) },
            "add the new disk to a set",
        ),
        (two(), add(new_disks(1, 0..1)), "is in the deployment already"),
        (
            two(),
            add(vec![NewDisk { uuid: disk_uuid(9, 9), ..new_disk(1, 0) }]),
            "another disk at /disk1-0; if that one is lost, replace it (bucketsctl disk replace /disk1-0)",
        ),
        (
            two(),
            Change::AddSet { disks: new_disks(2, 0..3) },
            "a set of 2+2 needs 4 disks or more, and 3 are",
        ),
        (
            two(),
            Change::RemoveDisks { disks: vec![0, 1] },
            "2 disks left, and 2+2 needs 4; add 2 to it first",
        ),
        (topology(1), Change::RemoveSet { set: 0 }, "add another set first"),
        (topology(1), add(new_disks(0, 4..17)), "4 partitions, too few"),
    ];
    for (topology, change, what) in table {
        let refused = topology.after_with_splits(&change, false).unwrap_err().to_string();
        assert!(refused.contains(what), "{what}: {refused}");
    }
}

#[test]
fn what_is_cancelled_goes_back_and_what_has_moved_stays() {
    let before = topology(2);
    assert_eq!(before.after(&Change::CancelMoves), Err(PlanError::NothingToCancel));
    // Two of eight partitions move to the new set. One of them arrives before the cancellation.
    let mut growing = before.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let arrived: Vec<_> = growing.moves().filter(|(partition, ..)| *partition == 3).collect();
    for (partition, place, moving) in arrived {
        growing = growing.after_phase(partition, place, moving.since, MovePhase::Copying).unwrap();
    }
    let back = finished(growing.after(&Change::CancelMoves).unwrap(), 0);
    assert_eq!(disks(&back, 3), disks(&growing, 3));
    assert_eq!(disks(&back, 7), disks(&before, 7));
    assert_eq!(back.sets[2].state, MemberState::Active);
    let coming = before.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let back = finished(coming.after(&Change::CancelMoves).unwrap(), 0);
    assert_eq!(back.sets[2].state, MemberState::Removed);
    let coming =
        before.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(2, 0..1) }, false).unwrap();
    let back = finished(coming.after(&Change::CancelMoves).unwrap(), 0);
    assert_eq!((back.disks().count(), disks(&back, 0)), (8, disks(&before, 0)));

    // A former disk of one of the two moving partitions is lost, so only the other partition goes back.
    let coming = before.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    let lost = coming.after(&Change::LoseDisks { disks: vec![4] }).unwrap();
    let back = lost.after(&Change::CancelMoves).unwrap();
    assert_eq!((disks(&back, 3), disks(&back, 7)), (disks(&before, 3), disks(&coming, 7)));

    // If a disk is lost while its places move back to it, it still has nearly all their chunks. So it becomes
    // the source of the next moves.
    let spare = changed(&before, Change::AddDisks { set: 0, disks: new_disks(2, 0..2) });
    let back = spare.after(&Change::RemoveDisks { disks: vec![0] }).unwrap();
    let back = back.after(&Change::CancelMoves).unwrap();
    let lost = back.after(&Change::LoseDisks { disks: vec![0] }).unwrap();
    let returning = back.moves().filter(|(.., moving)| moving.goes_back).count();
    assert!(returning > 0);
    let from_lost = lost.moves().filter(|(.., moving)| moving.from == Some(0)).count();
    assert_eq!((from_lost, disks_used(&lost).contains(&0)), (returning, false));

    let leaving = before.after(&Change::RemoveSet { set: 0 }).unwrap();
    let back = finished(leaving.after(&Change::CancelMoves).unwrap(), 0);
    assert!((0..8).all(|partition| disks(&back, partition) == disks(&before, partition)));
    assert!(back.disks().all(|(.., disk)| disk.state == MemberState::Active));
}

/// Six disks in one set of 2+2.
fn six_disks() -> TopologyJson {
    changed(&topology(1), Change::AddDisks { set: 0, disks: new_disks(0, 4..6) })
}

fn recode(coding: &str) -> Change {
    Change::Recode { set: None, coding: coding.parse().unwrap() }
}

#[test]
fn another_code_gets_places_of_its_own_and_nothing_moves() {
    let before = six_disks();
    let wider = before.after(&recode("4+2")).unwrap();
    assert_eq!(wider.moves().count(), 0);
    for (now, was) in wider.partitions.iter().zip(&before.partitions) {
        let former = now.former.as_ref().unwrap();
        assert_eq!((&former.places, former.since), (&was.places, wider.generation));
        let numbers: Vec<u8> = now.numbered_places().map(|(number, _)| number).collect();
        assert_eq!(numbers, (PLACES_MAX..PLACES_MAX + 6).chain(0..4).collect::<Vec<_>>());
        assert!((0..PLACES_MAX).all(|number| now.is_former(number)) && !now.is_former(PLACES_MAX));
    }
    let wide = finished(wider.clone(), 3);
    let settled = |topology: &TopologyJson| topology.partitions.iter().map(|of| of.settled).min();
    assert_eq!((recoded(&wide), settled(&wide)), (Vec::new(), Some(wider.generation)));
    // After changing back to 2+2, all disks are still used, and the places are spread evenly over them.
    let narrow = finished(wide.after(&recode("2+2")).unwrap(), 5);
    let places = places_of_disks(&narrow, 0);
    assert_eq!(
        (places.iter().sum::<usize>(), places.iter().max(), places.iter().min()),
        (16, Some(&3), Some(&2))
    );
    assert_eq!(narrow.after(&recode("2+2")).unwrap().partitions, narrow.partitions);
}

#[test]
fn a_change_of_the_code_can_only_be_taken_back_while_it_is_under_way() {
    let before = six_disks();
    let wider = after_phases(before.after(&recode("4+2")).unwrap(), 0, 3);
    let done = (0..4).filter(|partition| wider.partitions[*partition].former.is_none()).count();
    assert!((1..4).contains(&done));
    let refused = wider.after(&recode("3+1"));
    assert!(matches!(refused, Err(PlanError::Recoding { set: 0, .. })), "{refused:?}");
    // Disks may be added during the change.
    let grown =
        wider.after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 6..7) }, false).unwrap();
    assert!(grown.moves().count() > 0);
    let back = wider.after(&recode("2+2")).unwrap();
    assert_eq!(back.moves().count(), 0);
    for (partition, of_partition) in back.partitions.iter().enumerate() {
        assert_eq!((of_partition.coding, of_partition.first_place), (before.sets[0].coding, 0));
        assert_eq!(of_partition.former.as_ref().unwrap().places, wider.partitions[partition].places);
        assert!(partition == 0 || disks(&back, partition) == disks(&before, partition));
    }
    assert_eq!(finished(back, 1).check(), Ok(()));
}

#[test]
fn a_disk_that_is_lost_while_the_code_changes_can_be_replaced_or_removed() {
    let narrower = finished(six_disks().after(&recode("4+2")).unwrap(), 0).after(&recode("2+2")).unwrap();
    let replaced =
        narrower.after(&Change::ReplaceDisk { old: disk_uuid(0, 1), new: new_disk(0, 9) }).unwrap();
    let is_new = |(partition, place, _): &(u16, u8, Move)| {
        replaced.partitions[usize::from(*partition)].place(*place).unwrap().disk == 6
    };
    // The new disk gets one place of each partition with the former code, and some places with the present
    // code.
    assert!(replaced.moves().filter(is_new).count() > 4);
    finished(replaced, 2);
    // No other disk is free for the former places.
    let lost = narrower.after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let removed = lost.after(&Change::RemoveDisks { disks: vec![1] }).unwrap();
    assert!(!disks_used(&removed).contains(&1) && removed.used_disks().contains(&1));
    assert_eq!(TopologyJson::parse(&removed.to_bytes()), Ok(removed.clone()));
    // Changing back to 4+2 requires adding a disk first.
    let refused = finished_moves(removed.clone()).after(&recode("4+2"));
    assert!(matches!(refused, Err(PlanError::TooFewDisks { disks: 5, .. })), "{refused:?}");
    let grown = finished_moves(removed)
        .after_with_splits(&Change::AddDisks { set: 0, disks: new_disks(0, 8..9) }, false)
        .unwrap();
    let back = finished_moves(grown).after(&recode("4+2")).unwrap();
    assert!(back.moves().any(|(.., moving)| moving.from.is_none()));
    assert!(!finished(back, 1).used_disks().contains(&1));
}

/// Finishes all moves, but no change of an erasure code.
fn finished_moves(mut topology: TopologyJson) -> TopologyJson {
    while let Some((partition, place, moving)) = topology.clone().moves().next() {
        topology = topology.after_phase(partition, place, moving.since, moving.phase).unwrap();
    }
    topology
}

#[test]
fn partitions_do_not_move_between_sets_with_different_codes() {
    let narrow = Change::Recode { set: Some(1), coding: "2+1".parse().unwrap() };
    let mixed = finished(topology(2).after(&narrow).unwrap(), 0);
    assert_eq!([0, 4].map(|partition| disks(&mixed, partition).len()), [4, 3]);
    let refused = mixed.after(&Change::RemoveSet { set: 0 }).unwrap_err();
    assert!(matches!(refused, PlanError::OtherCode { .. }), "{refused}");
    assert!(refused.to_string().contains("from a set with 2+2 to one with 2+1: give both the same code"));
    // Sets with the same code do exchange partitions. A new set gets the code of the newest set.
    let added = mixed.after_with_splits(&Change::AddSet { disks: new_disks(2, 0..4) }, false).unwrap();
    assert_eq!(added.sets[2].coding, "2+1".parse().unwrap());
    assert_eq!(added.homes(), [0, 0, 0, 0, 1, 1, 2, 2]);
    for set in [0, 1] {
        let grown =
            mixed.after_with_splits(&Change::AddDisks { set, disks: new_disks(2, 0..2) }, false).unwrap();
        assert_eq!(grown.homes(), mixed.homes());
        let shrunk = finished_moves(grown).after(&Change::RemoveDisks { disks: vec![4 * set] }).unwrap();
        assert_eq!(shrunk.homes(), mixed.homes());
        assert!(!disks_used(&finished_moves(shrunk)).contains(&(4 * set)));
    }
    let alike = finished(mixed.after(&recode("2+1")).unwrap(), 0);
    assert_eq!(changed(&alike, Change::RemoveSet { set: 0 }).sets[0].state, MemberState::Removed);
}

#[test]
fn a_new_set_takes_over_from_one_that_has_too_few_disks_left() {
    let lost = topology(1).after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let grown = lost.after_with_splits(&Change::AddSet { disks: new_disks(1, 0..4) }, false).unwrap();
    assert!(grown.homes().iter().all(|home| *home == 1), "{:?}", grown.homes());
}

/// The places of the former code follow that code's limit of chunks per node, not the limit of the new code.
#[test]
fn former_places_on_lost_disks_go_to_nodes_without_a_chunk() {
    let node_of = |disk: u8| if disk == 6 { 0 } else { disk };
    let disk = |number: u8| NewDisk {
        endpoint: format!("http://n{}:9100/disk{number}", node_of(number)).parse().unwrap(),
        ..new_disk(0, number)
    };
    let set = TopologySet::new(0, "5+1".parse().unwrap(), (0..8).map(disk).collect());
    let recoded = found_with(vec![set], Some(8)).after(&recode("4+2")).unwrap();
    for lost in 0..8 {
        let next = recoded.after(&Change::LoseDisks { disks: vec![lost] }).unwrap();
        for partition in &next.partitions {
            let places = &partition.former.as_ref().unwrap().places;
            let nodes: BTreeSet<u8> = places.iter().map(|place| node_of(place.disk as u8)).collect();
            assert_eq!(nodes.len(), 6, "without disk {lost}: {places:?}");
        }
    }
}

/// No other disk is free to take the former places of a removed disk. One of these places had just moved to
/// that disk.
#[test]
fn a_former_place_does_not_move_to_a_removed_disk_for_ever() {
    let set = TopologySet::new(0, "5+1".parse().unwrap(), new_disks(0, 0..7));
    let recoded = found_with(vec![set], Some(7)).after(&recode("2+1")).unwrap();
    let mut now = recoded.after(&Change::LoseDisks { disks: vec![0] }).unwrap();
    for lost in 1..3 {
        now = now.after(&Change::LoseDisks { disks: vec![lost] }).unwrap();
        now = now.after(&Change::RemoveDisks { disks: vec![lost] }).unwrap();
    }
    let is_removed = |disk: u16| now.disk(disk).unwrap().state == MemberState::Removed;
    let to = |(partition, place, _): (u16, u8, Move)| {
        now.partitions[usize::from(partition)].place(place).unwrap().disk
    };
    assert!(now.moves().all(|moving| !is_removed(to(moving))));
}

#[test]
fn codes_that_a_set_cannot_carry_are_refused_with_what_is_needed() {
    let on_nodes = |nodes: u8, disks: u8| {
        let disk = |number: u8| NewDisk {
            endpoint: format!("http://n{}:9100/disk{number}", number % nodes).parse().unwrap(),
            ..new_disk(0, number)
        };
        let set = TopologySet::new(0, "2+2".parse().unwrap(), (0..disks).map(disk).collect());
        found_with(vec![set], Some(disks.into()))
    };
    let refused = |topology: &TopologyJson, coding| topology.after(&recode(coding)).unwrap_err().to_string();
    let few = refused(&topology(1), "4+2");
    assert!(
        few.starts_with("4+2 needs 6 disks, and set 0 has 4 that can be used; add 2 to it first"),
        "{few}"
    );
    let nodes = refused(&on_nodes(2, 8), "6+2");
    assert!(nodes.contains("at most 2 of the 8 chunks") && nodes.contains("can only take 4"), "{nodes}");
    assert!(on_nodes(4, 8).after(&recode("6+2")).is_ok());
    // Two of the three voters would be on one node.
    let voters = refused(&on_nodes(2, 4), "1+2");
    assert!(voters.contains("at most 1 of the 3 chunks") && voters.contains("can only take 2"), "{voters}");
    // With a single node, no code tolerates the loss of that node, so there is no limit per node.
    assert!(on_nodes(1, 8).after(&recode("6+2")).is_ok());
}

#[test]
fn disks_have_nodes_where_the_others_have() {
    let at_node = |disk: NewDisk| NewDisk {
        endpoint: format!("http://n1:9100{}", disk.endpoint.path()).parse().unwrap(),
        ..disk
    };
    let local = topology(1);
    let disks = (0..4).map(|disk| at_node(new_disk(0, disk))).collect();
    let set = TopologySet::new(0, "2+2".parse().unwrap(), disks);
    let of_nodes = found_with(vec![set], None);
    let new = new_disk(0, 4);
    let add = |disk: &NewDisk| Change::AddDisks { set: 0, disks: vec![disk.clone()] };
    assert_eq!(
        of_nodes.after_with_splits(&add(&new), false),
        Err(PlanError::WithoutNode(new.endpoint.clone()))
    );
    assert!(local.after_with_splits(&add(&new), false).is_ok());
    let new = at_node(new);
    assert_eq!(local.after_with_splits(&add(&new), false), Err(PlanError::WithNode(new.endpoint.clone())));
    assert!(of_nodes.after_with_splits(&add(&new), false).is_ok());
}

/// Returns the number of places on each active disk of a set.
fn places_of_disks(topology: &TopologyJson, set: usize) -> Vec<usize> {
    let places = |disk: &TopologyDisk| {
        (0..topology.partitions.len())
            .filter(|partition| disks(topology, *partition).contains(&disk.number))
            .count()
    };
    topology.active_disks(set).map(places).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn any_changes_keep_the_rules_and_every_move_ends(
        sets in 1u8..4,
        partitions in 12u16..40,
        steps in proptest::collection::vec((0u8..12, any::<u8>(), 1u8..5, any::<u16>()), 1..12),
    ) {
        let mut now = found_with(topology(sets).sets, Some(partitions));
        now.check().unwrap();
        let mut fresh = 100u8;
        for (kind, which, count, seed) in steps {
            let mut new = |count: u8| {
                let range = fresh..fresh + count;
                fresh += count;
                range.map(|disk| NewDisk { capacity_bytes: 0, ..new_disk(99, disk) }).collect::<Vec<_>>()
            };
            let set = usize::from(which) % now.sets.len();
            let disk = now.disks().nth(usize::from(which) % now.disks().count()).unwrap().2.clone();
            let change = match kind {
                0 => Change::AddSet { disks: new(count + 3) },
                1 => Change::AddDisks { set: set as u16, disks: new(count) },
                2 => Change::RemoveDisks { disks: vec![disk.number] },
                3 => Change::RemoveSet { set: set as u16 },
                4 if seed % 2 == 0 => Change::LoseDisks { disks: vec![disk.number] },
                4 => {
                    let room = now.disks().map(|(.., other)| (other.number, seed % 3)).collect();
                    Change::RelieveDisks { disks: vec![disk.number], room }
                }
                5 => Change::ReadmitDisk { disk: disk.number },
                6 => Change::LevelSet { set: set as u16 },
                7 => Change::CancelMoves,
                8 | 9 => {
                    let coding = Coding::new(1 + which % 5, count.min(3)).unwrap();
                    Change::Recode { set: (kind == 8).then_some(set as u16), coding }
                }
                _ => Change::ReplaceDisk { old: disk.uuid, new: new(1).remove(0) },
            };
            let is_lost = matches!(change, Change::ReplaceDisk { .. });
            let is_any_lost = now.disks().any(|(.., disk)| disk.is_lost);
            // Disks that wait get their share later.
            let is_busy = now.check_idle().is_err() || !now.waiting_disks().is_empty();
            let are_alike = now.sets.iter().all(|set| set.coding == now.sets[0].coding);
            let next = match now.after_with_splits(&change, false) {
                Ok(next) => next,
                Err(PlanError::Invalid(error)) => return Err(TestCaseError::fail(error.to_string())),
                Err(_) if !is_lost => continue,
                Err(error) => return Err(TestCaseError::fail(error.to_string())),
            };
            prop_assert_eq!(next.check(), Ok(()));
            let touched = match change {
                _ if is_any_lost || is_busy || !are_alike => None,
                Change::AddSet { .. } => {
                    let set = now.sets.len();
                    let disks: usize = (0..=set).map(|set| next.active_disks(set).count()).sum();
                    let share = next.partitions.len() * next.active_disks(set).count() / disks;
                    let homes = next.homes();
                    prop_assert_eq!(homes.iter().filter(|home| **home == set).count(), share);
                    for (partition, home) in homes.iter().enumerate() {
                        prop_assert!(*home == set || next.partitions[partition] == now.partitions[partition]);
                    }
                    Some(set)
                }
                Change::AddDisks { set, .. } => Some(usize::from(set)),
                Change::RemoveDisks { .. } => now.place_of(disk.uuid).map(|(set, _)| set),
                _ => None,
            };
            if let Some(set) = touched {
                let places = places_of_disks(&next, set);
                let least = places.iter().min().unwrap(); let most = places.iter().max().unwrap();
                prop_assert!(most - least <= 1, "{:?}", places);
            }
            // Leave some moves unfinished, so that many changes happen while moves are under way.
            let count = [usize::MAX, 0, 1 + usize::from(seed) % 20][usize::from(seed) % 3];
            now = after_phases(next, seed.into(), count);
        }
        let ended = finished(now, 1);
        prop_assert_eq!((ended.moves().count(), recoded(&ended)), (0, Vec::new()));
    }
}
