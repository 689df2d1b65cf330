use super::*;
use crate::plan::Change;
use crate::plan::tests::{disk_uuid, found_with};
use crate::topology::{NewDisk, PLACES_MAX, Partition, RecodePhase, Throttle, TopologySet};
use proptest::prelude::*;

/// Founds a topology. Each entry of `sets` lists the node of each disk of one set. Node 0 means a local disk
/// without a node.
fn founded(coding: &str, sets: &[&[u8]], partitions: u16) -> TopologyJson {
    let set = |(set, nodes): (u8, &&[u8])| {
        let disk = |(disk, node): (u8, &u8)| {
            let path = format!("/disk{set}-{disk}");
            let endpoint = if *node == 0 { path } else { format!("http://n{node}:9100{path}") };
            NewDisk { uuid: disk_uuid(set, disk), endpoint: endpoint.parse().unwrap(), capacity_bytes: 0 }
        };
        TopologySet::new(0, coding.parse().unwrap(), (0..).zip(*nodes).map(disk).collect())
    };
    found_with((0..).zip(sets).map(set).collect(), Some(partitions))
}

/// The actual contents of the disks.
#[derive(Clone, Debug)]
struct Data {
    /// The size of each disk.
    sizes: Vec<u64>,
    /// The space that unrelated files use on each disk.
    others: Vec<u64>,
    /// The size of one place of each partition.
    of_places: Vec<u64>,
}

impl Data {
    fn stored(&self, topology: &TopologyJson) -> Stored {
        let mut used = self.others.clone();
        for (partition, bytes) in topology.partitions.iter().zip(&self.of_places) {
            partition.places.iter().for_each(|place| used[usize::from(place.disk)] += bytes);
        }
        let disks = used.into_iter().zip(&self.sizes);
        let disks = disks.map(|(used_bytes, total)| DiskUse { used_bytes, total_bytes: *total });
        Stored { disks: (0..).zip(disks).collect(), of_places: self.of_places.clone() }
    }

    fn fullness(&self, topology: &TopologyJson) -> Vec<f64> {
        let of_disk = |disk: &DiskUse| disk.used_bytes as f64 / disk.total_bytes as f64;
        self.stored(topology).disks.values().map(of_disk).collect()
    }

    /// Returns the difference between the used fractions of the fullest and the emptiest disk.
    fn difference(&self, topology: &TopologyJson) -> f64 {
        let fullness = self.fullness(topology);
        fullness.iter().fold(0.0, |most: f64, one| most.max(*one))
            - fullness.iter().fold(1.0, |least: f64, one| least.min(*one))
    }
}

fn moved(topology: &TopologyJson, moves: Vec<PlaceMove>) -> TopologyJson {
    let change = Rebalancing { generation: topology.generation, is_automatic: true, moves };
    let mut next = topology.after(&Change::Rebalance(change)).unwrap();
    let moves: Vec<_> = next.moves().collect();
    for phase in [MovePhase::Copying, MovePhase::Dropping] {
        for (partition, place, moving) in &moves {
            next = next.after_phase(*partition, *place, moving.since, phase).unwrap();
        }
    }
    assert_eq!(next.check(), Ok(()));
    next
}

/// Rebalances until no move helps any more. Returns the resulting topology and the number of moved places.
fn levelled(mut topology: TopologyJson, data: &Data) -> (TopologyJson, usize) {
    let mut moves = 0;
    for _ in 0..100 {
        let steps = topology.rebalance(&data.stored(&topology), &BTreeSet::new());
        if steps.is_empty() {
            return (topology, moves);
        }
        moves += steps.iter().map(Vec::len).sum::<usize>();
        topology = moved(&topology, steps.into_iter().flatten().collect());
    }
    panic!("it never ends");
}

#[test]
fn a_full_disk_gives_few_places_to_the_emptiest_ones() {
    let topology = founded("2+1", &[&[0; 8]], 80);
    // Each disk of size 100 has 30 places of size 2. Then one disk also gets unrelated files, and another
    // disk is replaced by a larger disk.
    let mut data = Data { sizes: vec![100; 8], others: vec![0; 8], of_places: vec![2; 80] };
    assert_eq!(data.fullness(&topology), [0.6; 8]);
    (data.others[3], data.sizes[6]) = (30, 200);
    let (level, moves) = levelled(topology.clone(), &data);
    assert!(data.difference(&level) <= DIFFERENCE_MIN + 0.02, "{:?}", data.fullness(&level));
    // 34 more places fit on the larger disk.
    assert!((20..40).contains(&moves), "{moves}");
    // Small differences cause no moves.
    let data = Data { sizes: vec![100; 8], others: vec![0, 4, 0, 0, 0, 0, 0, 0], ..data };
    assert_eq!(levelled(topology, &data).1, 0);
}

#[test]
fn places_too_large_to_move_alone_are_exchanged() {
    let mut topology = founded("1+1", &[&[0; 4]], 4);
    for (partition, disks) in [[0, 2], [0, 3], [1, 2], [1, 3]].into_iter().enumerate() {
        let places = disks.map(|disk| Place { disk, moving: None });
        topology.partitions[partition].places = places.to_vec();
    }
    topology.generation = 2;
    let data = Data { sizes: vec![100; 4], others: vec![0; 4], of_places: vec![30, 35, 20, 25] };
    assert_eq!(data.fullness(&topology), [0.65, 0.45, 0.5, 0.6]);
    let (level, moves) = levelled(topology, &data);
    assert_eq!((moves, data.fullness(&level)), (2, vec![0.55, 0.55, 0.5, 0.6]));
}

/// Once the smallest disks of a set are full, the space on its other disks cannot be used.
#[test]
fn partitions_stay_in_their_sets() {
    let topology = founded("2+2", &[&[0; 4], &[0; 4]], 16);
    let of_places = (0..16).map(|partition| if partition < 8 { 60 } else { 15 }).collect();
    let data = Data { sizes: vec![800, 800, 800, 800, 200, 200, 1600, 1600], others: vec![0; 8], of_places };
    assert_eq!(data.fullness(&topology), [0.6, 0.6, 0.6, 0.6, 0.6, 0.6, 0.075, 0.075]);
    let stored = data.stored(&topology);
    assert_eq!(topology.rebalance(&stored, &BTreeSet::new()), Vec::<Step>::new());
    assert!(topology.is_level(&stored.disks));
}

#[test]
fn what_would_not_help_stays() {
    let topology = founded("2+1", &[&[0; 4]], 8);
    let level = Data { sizes: vec![100; 4], others: vec![0; 4], of_places: vec![10; 8] };
    let full = Data { others: vec![35, 0, 0, 0], ..level.clone() };
    let steps = |data: &Data| topology.rebalance(&data.stored(&topology), &BTreeSet::new()).len();
    assert!(steps(&full) > 0);
    let table = [
        ("all are level", level.clone()),
        ("there is no room for what moves", Data { others: vec![39, 28, 28, 28], ..level.clone() }),
        ("it has nothing that could move", Data { of_places: vec![0; 8], ..full.clone() }),
        ("its places are too large", Data { others: vec![8, 0, 0, 0], ..level }),
    ];
    for (why, data) in table {
        assert_eq!(steps(&data), 0, "{why}");
    }
    let mut unknown = full.stored(&topology);
    unknown.disks.remove(&2);
    assert_eq!(topology.rebalance(&unknown, &BTreeSet::new()), Vec::<Step>::new());
    // A tiny disk keeps one place.
    let tiny = Data { sizes: vec![100, 100, 100, 4], others: vec![0; 4], of_places: vec![1; 8] };
    let (level, _) = levelled(founded("2+1", &[&[0; 4]], 8), &tiny);
    let has_tiny = |partition: &&Partition| partition.places.iter().any(|place| place.disk == 3);
    assert!(level.partitions.iter().filter(has_tiny).count() >= 1);
}

/// The partitions could be spread over racks, but are not: the moves after the last label were cancelled.
#[test]
fn a_move_within_a_rack_puts_no_second_chunk_on_a_node() {
    let mut topology = founded("2+1", &[&[1, 1, 2, 2, 3, 3, 4, 4, 5, 5, 6, 6]], 48);
    for node in 0..6 {
        let labels = crate::topology::NodeLabels { zone: None, rack: Some(format!("r{}", node / 2)) };
        topology.labels.insert(format!("n{}:9100", node + 1), labels);
    }
    let mut data = Data { sizes: vec![100; 12], others: vec![30; 12], of_places: vec![2; 48] };
    (data.others[0], data.others[3]) = (60, 0);
    let steps = topology.rebalance(&data.stored(&topology), &BTreeSet::new());
    assert!(!steps.is_empty());
    for partition in moved(&topology, steps.into_iter().flatten().collect()).partitions {
        let nodes: BTreeSet<u16> = partition.places.iter().map(|place| place.disk / 2).collect();
        assert_eq!(nodes.len(), 3, "{partition:?}");
    }
}

/// Otherwise data would move back to the disks that it came from, and would then be rebalanced again.
#[test]
fn later_changes_keep_what_was_levelled_out() {
    let data = Data { sizes: vec![100; 8], others: vec![30, 0, 0, 0, 0, 20, 0, 0], of_places: vec![2; 80] };
    let (level, moves) = levelled(founded("2+1", &[&[1, 2, 3, 4, 1, 2, 3, 4]], 80), &data);
    assert!(moves > 10);
    let labels = crate::topology::NodeLabels { zone: Some("a".to_owned()), rack: None };
    let labelled = level.after(&Change::LabelNode { node: "n9:9100".to_owned(), labels }).unwrap();
    assert_eq!(labelled.partitions, level.partitions);
    let endpoint = "http://n5:9100/new".parse().unwrap();
    let new = NewDisk { uuid: disk_uuid(7, 7), endpoint, capacity_bytes: 0 };
    let grown = level.after_with_splits(&Change::AddDisks { set: 0, disks: vec![new] }, false).unwrap();
    let disk_of = |(partition, place, _): (u16, u8, Move)| {
        grown.partitions[usize::from(partition)].place(place).unwrap().disk
    };
    // The new disk gets its share of the 240 places, and nothing else moves.
    assert!((25..28).contains(&grown.moves().count()) && grown.moves().all(|moved| disk_of(moved) == 8));
    let shrunk = level.after(&Change::RemoveDisks { disks: vec![2] }).unwrap();
    // A few other places move to make room, because a node may have only one place of each partition.
    let others = shrunk.moves().filter(|(.., moving)| moving.from != Some(2)).count();
    assert!(others * 4 < shrunk.moves().count(), "{others} of {}", shrunk.moves().count());
}

#[test]
fn disks_stay_level_after_one_has_returned() {
    let others = vec![180, 0, 0, 0, 0, 140, 0, 0];
    let data = Data { sizes: vec![1000; 8], others, of_places: vec![24; 80] };
    let (mut topology, moves) = levelled(founded("2+1", &[&[0; 8]], 80), &data);
    assert!(moves > 5);
    let lose = Change::LoseDisks { disks: vec![2] };
    let find = Change::ReadmitDisk { disk: 2 };
    for change in [lose, find, Change::LevelSet { set: 0 }] {
        topology = topology.after_with_splits(&change, false).unwrap();
        while let Some((partition, place, moving)) = topology.clone().moves_under_way().next() {
            topology = topology.after_phase(partition, place, moving.since, moving.phase).unwrap();
        }
    }
    assert!(topology.partitions.iter().flat_map(|of| &of.places).any(|place| place.disk == 2));
    assert!(levelled(topology, &data).1 < 4);
}

/// The returned disks have few places only because other disks have taken over the rest.
#[test]
fn disks_that_return_with_some_places_count_like_others() {
    let mut topology = founded("2+1", &[&[0; 8]], 80);
    topology.rebalanced = vec![Rebalanced { since: 1, automatic: true }];
    topology.sets[0].is_uneven = true;
    let weights = topology.weights_to_spread(0, &[45, 45, 45, 45, 15, 15, 15, 15]);
    assert!(weights[0].abs_diff(weights[7]) < weights[7] / 1000, "{weights:?}");
}

#[test]
fn disks_stay_level_with_another_code() {
    let others = vec![60, 0, 0, 0, 0, 40, 0, 0];
    let data = Data { sizes: vec![200; 8], others, of_places: vec![3; 80] };
    let (level, moves) = levelled(founded("2+1", &[&[0; 8]], 80), &data);
    assert!(moves > 10);
    let mut next = level.after(&Change::Recode { set: None, coding: "3+1".parse().unwrap() }).unwrap();
    // Rebalancing is refused during the change, because the future usage of the disks is unknown until all
    // objects have the new code.
    let plan = Rebalancing { generation: next.generation, is_automatic: true, moves: Vec::new() };
    assert!(matches!(next.after(&Change::Rebalance(plan)), Err(PlanError::Recoding { .. })));
    let since = next.generation;
    for partition in 0..80 {
        for phase in [RecodePhase::Joining, RecodePhase::Writing, RecodePhase::Ending] {
            next = next.after_recode_phase(partition, since, phase).unwrap();
        }
    }
    let data = Data { of_places: vec![2; 80], ..data };
    assert!(data.difference(&next) <= DIFFERENCE_MIN + 0.02, "{:?}", data.fullness(&next));
    // Rebalancing must use the place numbers of the new code, which start at `PLACES_MAX`.
    let data = Data { others: vec![0, 90, 0, 0, 0, 0, 0, 0], ..data };
    let steps = next.rebalance(&data.stored(&next), &BTreeSet::new());
    let moves: Vec<PlaceMove> = steps.into_iter().flatten().collect();
    assert!(!moves.is_empty() && moves.iter().all(|moved| moved.place >= PLACES_MAX));
    assert!(data.difference(&moved(&next, moves)) < data.difference(&next));
}

/// After rebalancing, a disk has few places because it stores unrelated files, so it must not get most of the
/// lost disk's places.
#[test]
fn levelled_disks_share_the_places_of_a_lost_one() {
    let others = vec![300, 0, 0, 0, 0, 200, 0, 0];
    let data = Data { sizes: vec![1000; 8], others, of_places: vec![24; 80] };
    let topology = founded("2+1", &[&[0; 8]], 80);
    assert!(!topology.is_level(&data.stored(&topology).disks));
    let (level, _) = levelled(topology, &data);
    assert!(data.difference(&level) < 0.07, "{:?}", data.fullness(&level));
    let lost = level.after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let fullness = data.fullness(&lost);
    assert!(fullness[1] == 0.0 && fullness.iter().all(|disk| *disk < 0.97), "{fullness:?}");
}

/// It may take weeks until the lost disk is replaced or removed.
#[test]
fn disks_level_out_while_a_lost_one_still_has_former_places() {
    let mut topology = founded("2+1", &[&[0; 8]], 80).after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let taken_over: Vec<_> = topology.moves().collect();
    for (partition, place, moving) in taken_over {
        topology = topology.after_phase(partition, place, moving.since, MovePhase::Copying).unwrap();
    }
    let data = Data { sizes: vec![1000; 8], others: vec![0, 0, 400, 0, 0, 0, 0, 0], of_places: vec![10; 80] };
    let steps = topology.rebalance(&data.stored(&topology), &BTreeSet::new());
    let moves: Vec<PlaceMove> = steps.into_iter().flatten().collect();
    assert!(!moves.is_empty());
    let plan = Rebalancing { generation: topology.generation, is_automatic: true, moves };
    let next = topology.after(&Change::Rebalance(plan)).unwrap();
    assert!(next.moves_under_way().next().is_some());
}

/// The disks that take over the places of a lost disk are full, so their moves would never finish without a
/// new disk.
#[test]
fn new_disks_relieve_full_ones_whose_moves_lack_space() {
    let lost = founded("2+1", &[&[0; 8]], 80).after(&Change::LoseDisks { disks: vec![1] }).unwrap();
    let data = Data { sizes: vec![1000; 9], others: vec![0; 9], of_places: vec![27; 80] };
    let plan = |topology: &TopologyJson| Rebalancing {
        generation: topology.generation,
        is_automatic: true,
        moves: first_moves(topology.rebalance(&data.stored(topology), &BTreeSet::new())),
    };
    assert!(matches!(lost.after(&Change::Rebalance(plan(&lost))), Err(PlanError::Moving { .. })));
    let new = NewDisk { uuid: disk_uuid(7, 7), endpoint: "/new".parse().unwrap(), capacity_bytes: 0 };
    let waiting = lost.after_with_splits(&Change::AddDisks { set: 0, disks: vec![new] }, false).unwrap();
    let plan = plan(&waiting);
    let [moved] = plan.moves[..] else { panic!("{plan:?}") };
    assert!(moved.to == 8 && lost.moves().all(|(partition, ..)| partition != moved.partition));
    let next = waiting.after(&Change::Rebalance(plan)).unwrap();
    assert!(next.is_rebalancing() && !waiting.is_rebalancing());
}

/// The first of two new disks is nearly empty only because its share is still on the way.
#[test]
fn disks_that_are_getting_their_share_get_no_more() {
    let founded = founded("2+1", &[&[0; 8]], 80);
    let add = |topology: &TopologyJson, number: u8| {
        let endpoint = format!("/new{number}").parse().unwrap();
        let new = NewDisk { uuid: disk_uuid(7, number), endpoint, capacity_bytes: 0 };
        topology.after_with_splits(&Change::AddDisks { set: 0, disks: vec![new] }, false).unwrap()
    };
    let waiting = add(&add(&founded, 1), 2);
    // Nothing has arrived yet.
    let data = Data { sizes: vec![1000; 10], others: vec![0; 10], of_places: vec![20; 80] };
    let stored = data.stored(&founded);
    let steps = waiting.rebalance(&stored, &BTreeSet::new());
    let moves: Vec<PlaceMove> = steps.into_iter().flatten().collect();
    assert!(!moves.is_empty() && moves.iter().all(|moved| moved.to == 9), "{moves:?}");
    // A new leader plans again, and must add no further moves.
    let plan = Rebalancing { generation: waiting.generation, is_automatic: true, moves };
    let next = waiting.after(&Change::Rebalance(plan)).unwrap();
    assert_eq!(next.rebalance(&stored, &BTreeSet::new()), Vec::<Step>::new());
}

#[test]
fn only_steps_with_different_disks_are_taken_at_once() {
    let of = |partition, from, to| PlaceMove { partition, place: 0, from, to, bytes: 1 };
    let steps = vec![
        vec![of(0, 1, 2)],
        vec![of(1, 2, 3)],
        vec![of(2, 3, 4)],
        vec![of(3, 5, 6), of(4, 6, 5)],
        vec![of(5, 7, 1)],
    ];
    let partitions: Vec<u16> = first_moves(steps).iter().map(|moved| moved.partition).collect();
    assert_eq!(partitions, [0, 3, 4]);
}

#[test]
fn moves_of_another_generation_are_refused() {
    let topology = founded("2+1", &[&[0; 4]], 8);
    let free =
        (0..4).find(|disk| topology.partitions[0].places.iter().all(|place| place.disk != *disk)).unwrap();
    let from = topology.partitions[0].places[1].disk;
    let moved = PlaceMove { partition: 0, place: 1, from, to: free, bytes: 7 };
    let plan = Rebalancing { generation: 1, is_automatic: true, moves: vec![moved] };
    let next = topology.after(&Change::Rebalance(plan.clone())).unwrap();
    assert_eq!(next.partitions[0].places[1].disk, free);
    assert_eq!(TopologyJson::parse(&next.to_bytes()), Ok(next.clone()));
    assert!(matches!(next.after(&Change::Rebalance(plan.clone())), Err(PlanError::Moving { .. })));
    // `has_begun` recognizes a request that is repeated because its reply was lost.
    assert!(next.has_begun(&Change::Rebalance(plan.clone())));
    assert!(!topology.has_begun(&Change::Rebalance(plan.clone())) && !next.has_begun(&Change::CancelMoves));
    assert!(!next.has_begun(&Change::Rebalance(Rebalancing { is_automatic: false, ..plan.clone() })));
    let renamed = topology.after(&Change::RaiseLevel { level: topology.level }).unwrap();
    assert_eq!(renamed.after(&Change::Rebalance(plan.clone())), Err(PlanError::Outdated));
    let elsewhere = PlaceMove { from: free, to: from, ..moved };
    let plan = Rebalancing { moves: vec![elsewhere], ..plan };
    assert_eq!(topology.after(&Change::Rebalance(plan)), Err(PlanError::Outdated));
}

#[test]
fn only_moves_that_nobody_asked_for_wait_for_their_time() {
    const NOON: u64 = 12 * 3_600_000;
    let topology = founded("2+1", &[&[0; 4]], 8);
    let data = Data { sizes: vec![100; 4], others: vec![35, 0, 0, 0], of_places: vec![10; 8] };
    let moves = first_moves(topology.rebalance(&data.stored(&topology), &BTreeSet::new()));
    let moving = moves[0].partition;
    let at_rest = (0..8).find(|partition| moves.iter().all(|moved| moved.partition != *partition)).unwrap();
    let waiting = |is_automatic: bool, times: &str| {
        let plan = Rebalancing { generation: 1, is_automatic, moves: moves.clone() };
        let next = topology.after(&Change::Rebalance(plan)).unwrap();
        let throttle = Throttle { rebalance: times.parse().unwrap(), ..Throttle::default() };
        let next = next.after(&Change::SetThrottle(throttle)).unwrap();
        assert_eq!(TopologyJson::parse(&next.to_bytes()), Ok(next.clone()));
        assert!(!next.are_moves_waiting(at_rest, NOON));
        let until = next.moves_wait_until(NOON).map(|minute| minute.to_string());
        assert_eq!(until.is_some(), next.are_moves_waiting(moving, NOON));
        let new = NewDisk { uuid: disk_uuid(7, 7), endpoint: "/new".parse().unwrap(), capacity_bytes: 0 };
        let grown = next.after_with_splits(&Change::AddDisks { set: 0, disks: vec![new] }, false).unwrap();
        assert!(!grown.waiting_disks().is_empty() && !grown.are_moves_waiting(moving, NOON));
        // Moves that begin later wait for the rebalancing hours again, even while the new disk still waits
        // for its share.
        let from = grown.partitions[usize::from(at_rest)].places[0].disk;
        let moved = PlaceMove { partition: at_rest, place: 0, from, to: 4, bytes: 1 };
        let plan = Rebalancing { generation: grown.generation, is_automatic: true, moves: vec![moved] };
        let later = grown.after(&Change::Rebalance(plan)).unwrap();
        assert_eq!(later.are_moves_waiting(at_rest, NOON), times == "22:00-06:00");
        until
    };
    assert_eq!(waiting(true, "22:00-06:00"), Some("22:00".to_owned()));
    assert_eq!(waiting(false, "22:00-06:00"), None);
    assert_eq!(
        [waiting(true, "06:00-22:00"), waiting(true, "always"), waiting(true, "never")],
        [None, None, None]
    );
}

#[test]
fn cancelled_moves_do_not_begin_again_by_themselves() {
    let topology = founded("2+1", &[&[0; 4]], 8);
    let data = Data { sizes: vec![100; 4], others: vec![35, 0, 0, 0], of_places: vec![10; 8] };
    let moves = first_moves(topology.rebalance(&data.stored(&topology), &BTreeSet::new()));
    let plan =
        |is_automatic| Change::Rebalance(Rebalancing { generation: 1, is_automatic, moves: moves.clone() });
    let new = NewDisk { uuid: disk_uuid(7, 7), endpoint: "/new".parse().unwrap(), capacity_bytes: 0 };
    let grow = Change::AddDisks { set: 0, disks: vec![new] };
    let times = [plan(true), plan(false), grow].map(|change| {
        let moving = topology.after_with_splits(&change, false).unwrap();
        moving.after(&Change::CancelMoves).unwrap().throttle.rebalance
    });
    assert_eq!(times, [TimesOfDay::Never, TimesOfDay::Never, TimesOfDay::Always]);
}

#[test]
fn the_length_of_bodies_is_scaled_to_what_is_used() {
    let topology = founded("2+1", &[&[0; 3], &[0; 3]], 4);
    let used = |used_bytes| DiskUse { used_bytes, total_bytes: 1000 };
    let disks = (0..).zip([50, 50, 50, 0, 0, 0].map(used)).collect();
    // The bodies of the first set are compressed to a tenth of their length. The second set is empty.
    let stored = Stored::estimate(&topology, disks, &[800, 200, 0, 0]);
    assert_eq!(stored.of_places, [40, 10, 0, 0]);
}

/// Generates the node and the size of each disk of a set.
fn disks() -> impl Strategy<Value = Vec<(u8, u64)>> {
    proptest::collection::vec((1u8..6, prop_oneof![Just(1000u64), 300..4000u64]), 6..14)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn every_step_keeps_the_rules_and_brings_disks_together(
        coding in prop_oneof![Just("1+1"), Just("2+1"), Just("2+2"), Just("4+2")],
        sets in proptest::collection::vec(disks(), 1..3),
        weights in proptest::collection::vec(0u64..100, 6..60),
        fill in 0.1f64..0.8,
        is_gradual in any::<bool>(),
    ) {
        let nodes: Vec<Vec<u8>> = sets.iter().map(|set| set.iter().map(|(node, _)| *node).collect()).collect();
        let nodes: Vec<&[u8]> = nodes.iter().map(Vec::as_slice).collect();
        let mut topology = founded(coding, &nodes, weights.len() as u16);
        let sizes: Vec<u64> = sets.iter().flatten().map(|(_, size)| *size * 1000).collect();
        let n = u64::from(topology.sets[0].coding.n());
        let unit = sizes.iter().sum::<u64>() as f64 * fill / (weights.iter().sum::<u64>() * n).max(1) as f64;
        let of_places = weights.iter().map(|weight| (*weight as f64 * unit) as u64).collect();
        let data = Data { others: vec![0; sizes.len()], sizes, of_places };

        let of_domain = |topology: &TopologyJson, partition: usize| {
            let mut counts: BTreeMap<String, usize> = BTreeMap::new();
            for place in &topology.partitions[partition].places {
                *counts.entry(topology.disk(place.disk).unwrap().endpoint.node().unwrap().name()).or_default() += 1;
            }
            counts.into_values().max().unwrap()
        };
        let limit_of = |set: usize| topology.best_spread(set, topology.sets[set].coding).1.of_domain_max();
        let limit = (0..sets.len()).map(limit_of).max().unwrap();
        // Each round must reduce the sum of used²/size over all disks.
        let potential = |topology: &TopologyJson| {
            let of_disk = |disk: &DiskUse| (disk.used_bytes as f64).powi(2) / disk.total_bytes as f64;
            data.stored(topology).disks.values().map(of_disk).sum::<f64>()
        };
        let began = data.difference(&topology);
        let mut rounds = 0;
        loop {
            let steps = topology.rebalance(&data.stored(&topology), &BTreeSet::new());
            if steps.is_empty() {
                break;
            }
            let moves = if is_gradual { first_moves(steps) } else { steps.into_iter().flatten().collect() };
            prop_assert!(!moves.is_empty());
            let mut most: Vec<u64> = data.stored(&topology).disks.values().map(|disk| disk.used_bytes).collect();
            moves.iter().for_each(|moved| most[usize::from(moved.to)] += moved.bytes);
            for moved in &moves {
                let to = usize::from(moved.to);
                prop_assert!(most[to] as f64 <= data.sizes[to] as f64 * USED_MAX);
            }
            let next = moved(&topology, moves);
            prop_assert!(potential(&next) < potential(&topology));
            prop_assert_eq!(next.homes(), topology.homes());
            for partition in 0..weights.len() {
                prop_assert!(of_domain(&next, partition) <= of_domain(&topology, partition).max(limit));
            }
            topology = next;
            rounds += 1;
            prop_assert!(rounds < 1000);
        }
        prop_assert!(data.difference(&topology) <= began + 1e-9, "{} {}", began, data.difference(&topology));
    }

    /// Sizes of partitions may be wrong by any factor, for example because of large uploads that are not finished.
    #[test]
    fn wrong_estimates_move_no_place_twice(
        sizes in proptest::collection::vec((1u64..100, 1u64..100), 8..40),
    ) {
        let mut topology = founded("2+1", &[&[1, 1, 2, 2, 3, 3, 4, 4]], sizes.len() as u16);
        let total = sizes.iter().map(|(real, _)| real).sum::<u64>();
        let of_places = sizes.iter().map(|(real, _)| *real).collect();
        let data = Data { sizes: vec![total; 8], others: vec![0; 8], of_places };
        let mut resting = BTreeSet::new();
        loop {
            let stored = Stored { of_places: sizes.iter().map(|(_, wrong)| *wrong).collect(), ..data.stored(&topology) };
            let moves = first_moves(topology.rebalance(&stored, &resting));
            if moves.is_empty() {
                break;
            }
            prop_assert!(moves.iter().all(|moved| resting.insert((moved.partition, moved.place))));
            topology = moved(&topology, moves);
        }
    }
}
