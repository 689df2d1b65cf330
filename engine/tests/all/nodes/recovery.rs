//! Half of the disks are permanently lost. An operator declares them lost, and the deployment continues.

use super::{
    counters, run, run_fixed, run_nodes, run_partition, wait_until, wait_until_complete, with_bucket,
};
use crate::model::nodes::{Nodes, PORT, Plan};
use crate::model::{BUCKET, Content, HEAL_AFTER, check_content, put, read, upload};
use buckets_engine::api::{BucketInfo, IdentityChange, ObjectError, WriteCondition};
use buckets_engine::object::store::Store;
use buckets_engine::report::HealDelay;
use buckets_env::sim::{DiskFaults, Simulation, sweep};
use buckets_env::{Env, OpenMode};
use buckets_ring::coding::Coding;
use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::plan::Change;
use buckets_ring::topology::{FailureDomain, Partition, Throttle, TopologyJson};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const OBJECTS: u64 = 24;

fn four_nodes() -> Plan {
    Plan { nodes: 4, cores: 1, disks_per_node: 1, coding: Coding::new(2, 2).unwrap() }
}

fn content(number: u64) -> Content {
    Content { seed: number, len: [100, 20_000, 300_000][number as usize % 3] }
}

async fn put_all(store: &Store) {
    for number in 0..OBJECTS {
        put(store, &format!("k{number}"), content(number), WriteCondition::Always).await.unwrap();
    }
}

async fn check_all(store: &Store) {
    for number in 0..OBJECTS {
        check_content(store, &format!("k{number}"), content(number)).await;
    }
}

/// Adds a second disk to each of the first `count` nodes.
async fn add_second_disks(nodes: &Nodes, store: &Store, count: usize) {
    let mut disks = Vec::new();
    for node in 0..count {
        disks.extend(nodes.format_added(node, &["/d2"]).await);
    }
    store.change_topology(Change::AddDisks { set: 0, disks }).await.unwrap();
}

/// As [`with_bucket`], but also adds a second disk to each of the first `count` nodes, and waits until these
/// disks are complete.
async fn with_second_disks(nodes: &Nodes, env: &Env, count: usize) -> Store {
    let store = with_bucket(nodes, env).await;
    add_second_disks(nodes, &store, count).await;
    wait_until_complete(env, nodes).await;
    store
}

/// Retries a PUT until it succeeds.
async fn put_with_retries(env: &Env, store: &Store, key: &str, content: Content) {
    let began = env.now();
    while let Err(error) = put(store, key, content, WriteCondition::Always).await {
        let waited = env.now().since(began);
        assert!(waited < Duration::from_secs(60), "cannot write {key} after {waited:?}: {error}");
        env.sleep(Duration::from_millis(200)).await;
    }
}

/// Writes objects and stops two nodes. Once the other nodes have noticed, returns the stopped nodes and the
/// store of a remaining node.
async fn lose_two(nodes: &Nodes, env: &Env, seed: u64) -> ([usize; 2], Store) {
    let store = with_bucket(nodes, env).await;
    put_all(&store).await;
    let lost = [seed as usize % 4, (seed as usize + 1 + seed as usize / 4 % 3) % 4];
    lost.iter().for_each(|node| nodes.crash(*node));
    env.sleep(Duration::from_secs(5)).await;
    let left = (0..4).find(|node| !lost.contains(node)).unwrap();
    (lost, nodes.store(env, left, 0).await)
}

fn numbers(nodes: &[usize]) -> Change {
    // Each node has one disk, so a node's number is also the number of its disk.
    Change::LoseDisks { disks: nodes.iter().map(|node| *node as u16).collect() }
}

/// Before an operator discards disks, the topology determines whether the other disks are enough. While
/// places move, older objects need the former disks, and newer objects need the new disks. The test checks
/// every subset of the six disks.
#[test]
fn the_topology_knows_which_disks_objects_need_while_places_move() {
    const DISKS: u16 = 6;
    let plan = Plan { nodes: 1, cores: 1, disks_per_node: DISKS.into(), coding: Coding::new(2, 2).unwrap() };
    sweep(0..2, |seed| {
        run_partition(seed, plan, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let content = Content { seed, len: 22_000 };
            put(&store, "before", content, WriteCondition::Always).await.unwrap();
            let paused = Throttle { paused: true, ..Throttle::default() };
            store.change_topology(Change::SetThrottle(paused)).await.unwrap();
            let former = store.topology().partitions[0].places[..2].iter().map(|place| place.disk).collect();
            store.change_topology(Change::RemoveDisks { disks: former }).await.unwrap();
            env.sleep(Duration::from_secs(5)).await;
            put(&store, "after", content, WriteCondition::Always).await.unwrap();
            env.sleep(Duration::from_secs(5)).await;

            let mut holders: BTreeMap<_, BTreeSet<u16>> = BTreeMap::new();
            for disk in 0..DISKS {
                for chunk in store.list_chunks(disk, None).await.unwrap().0 {
                    holders.entry(chunk.object).or_default().insert(disk);
                }
            }
            assert_eq!(holders.len(), 2);
            for choice in 0_u32..1 << DISKS {
                let gone: Vec<u16> = (0..DISKS).filter(|disk| choice >> disk & 1 == 1).collect();
                let is_readable =
                    |disks: &BTreeSet<u16>| disks.iter().filter(|disk| !gone.contains(disk)).count() >= 2;
                let is_enough = store.topology().shortage_without(&gone, &BTreeSet::new()).is_none();
                assert_eq!(is_enough, holders.values().all(is_readable), "without {gone:?}: {holders:?}");
            }
        });
    });
}

#[test]
fn half_of_the_disks_can_be_replaced_without_loss() {
    sweep(0..8, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let (lost, store) = lose_two(nodes, &env, seed).await;
            assert!(put(&store, "new", content(1), WriteCondition::Always).await.is_err());
            let refused = store.change_topology(numbers(&[0, 1, 2, 3])).await.map(drop);
            assert!(matches!(refused, Err(ObjectError::Conflict(_))), "{refused:?}");
            assert_eq!(store.check_change(&numbers(&[0, 1, 2, 3])), refused, "a dry run says the same");
            store.change_topology(numbers(&lost)).await.unwrap();
            // Lost chunks are rebuilt even if moves are paused.
            let throttle =
                Throttle { paused: seed % 2 == 0, bytes_per_second: Some(1 << 20), ..Throttle::default() };
            store.change_topology(Change::SetThrottle(throttle)).await.unwrap();
            for node in lost {
                nodes.replace(node, "/d1").await;
                nodes.start(node);
            }
            put_with_retries(&env, &store, "new", content(1)).await;
            wait_until_complete(&env, nodes).await;
            check_all(&store).await;
            // The new disks are complete, so the surviving old disks may fail now.
            let others: Vec<usize> = (0..4).filter(|node| !lost.contains(node)).collect();
            nodes.crash(others[0]);
            put_with_retries(&env, &nodes.store(&env, lost[0], 0).await, "newer", content(2)).await;
            nodes.crash(others[1]);
            env.sleep(Duration::from_secs(5)).await;
            check_all(&nodes.store(&env, lost[1], 0).await).await;
        });
    });
}

/// Two nodes fail while the root group commits `change`, and the other two nodes restart. Returns the store of
/// a remaining node, and the failed nodes.
async fn leave_undecided(
    nodes: &Nodes,
    env: &Env,
    change: impl AsyncFnOnce(&Store) -> Result<(), ObjectError>,
) -> (Store, [usize; 2]) {
    let map = nodes.life(0).unwrap().map;
    let preferred = map.voters(GroupId::ROOT).next().unwrap();
    let leader = usize::from(map.core_of(preferred).unwrap().node);
    // Wait until the preferred leader leads.
    env.sleep(Duration::from_secs(10)).await;
    let store = nodes.store(env, leader, 0).await;
    let [lost, also_lost, left] = [1, 2, 3].map(|next| (leader + next) % 4);
    nodes.crash(lost);
    nodes.crash(also_lost);
    assert!(change(&store).await.is_err());
    for node in [leader, left] {
        nodes.crash(node);
        nodes.start(node);
    }
    (nodes.store(env, leader, 0).await, [lost, also_lost])
}

fn names(buckets: Vec<Arc<BucketInfo>>) -> Vec<String> {
    buckets.iter().map(|bucket| bucket.name.clone()).collect()
}

#[test]
fn without_a_majority_no_bucket_is_taken_for_removed() {
    sweep(0..3, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            with_bucket(nodes, &env).await;
            let create = async |store: &Store| store.create_bucket("new", "here").await;
            let (store, lost) = leave_undecided(nodes, &env, create).await;
            let found = store.bucket_with_id(BucketId::from_random([7; 16])).await;
            assert!(matches!(found, Err(ObjectError::Unavailable(_))), "{found:?}");
            let listed = store.buckets().await.map(names);
            assert!(matches!(listed, Err(ObjectError::Unavailable(_))), "{listed:?}");
            store.refresh().await.unwrap();
            assert_eq!(names(store.known_buckets().possibly_incomplete()), [BUCKET]);

            for node in lost {
                nodes.start(node);
            }
            wait_until(&env, "the list is complete", async || store.buckets().await.is_ok()).await;
            let exists = store.bucket("new").await.is_ok();
            assert_eq!(store.buckets().await.unwrap().len(), 1 + usize::from(exists));
        });
    });
}

/// Clients cause such changes all the time, and an operator needs the list for a last backup.
#[test]
fn without_a_majority_an_undecided_last_use_keeps_the_list_of_buckets_complete() {
    sweep(0..3, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let name = "key/default/alice".to_owned();
            let record = IdentityChange {
                name: name.clone(),
                present: None,
                next: Some("{}".into()),
                needs_no_buckets_of: None,
            };
            with_bucket(nodes, &env).await.change_identities(vec![record]).await.unwrap();
            let uses = [(name, env.unix_millis())];
            let record_use = async |store: &Store| store.record_last_uses(&uses).await;
            let (store, _) = leave_undecided(nodes, &env, record_use).await;
            assert_eq!(store.buckets().await.map(names), Ok(vec![BUCKET.to_owned()]));
        });
    });
}

#[test]
fn disks_declared_lost_are_used_again_when_they_return() {
    sweep(0..8, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let (lost, store) = lose_two(nodes, &env, seed).await;
            store.change_topology(numbers(&lost)).await.unwrap();
            env.sleep(Duration::from_millis(400 * (seed % 16))).await;
            for node in lost {
                nodes.start(node);
            }
            put_with_retries(&env, &store, "new", content(1)).await;
            wait_until_complete(&env, nodes).await;
            while store.topology().disks().any(|(_, _, disk)| disk.is_lost) {
                env.sleep(Duration::from_millis(200)).await;
            }
            for node in 0..4 {
                check_all(&nodes.store(&env, node, 0).await).await;
            }
            // The returned disks must be voters again: without them there would be no majority after this
            // crash.
            let left = (0..4).find(|node| !lost.contains(node)).unwrap();
            env.sleep(Duration::from_secs(5)).await;
            nodes.crash(left);
            put_with_retries(&env, &nodes.store(&env, lost[0], 0).await, "newer", content(2)).await;
        });
    });
}

/// Half of the voters are lost, the other half continues, and then one of the remaining voters fails too. The
/// lost voters return, and have only the data from before their loss.
#[test]
fn returned_voters_answer_no_reads_while_the_others_have_no_majority() {
    let plan = Plan { nodes: 8, ..four_nodes() };
    sweep(0..8, |seed| {
        run(seed, plan, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let topology = store.topology();
            let node_of = |disk: u16| {
                let host = &topology.disk(disk).unwrap().endpoint.node().unwrap().host;
                nodes.nodes.iter().position(|node| node.name() == *host).unwrap()
            };
            // The root group is in the first set.
            let mut disks: Vec<u16> = topology.sets[1].disks.iter().map(|disk| disk.number).collect();
            disks.rotate_left(seed as usize % 4);
            let root = node_of(topology.sets[0].disks[seed as usize % 4].number);
            let store = nodes.store(&env, root, 0).await;
            let small = |version: u64| Content { seed: version, len: 100 };
            for number in 0..OBJECTS {
                put(&store, &format!("k{number}"), small(1), WriteCondition::Always).await.unwrap();
            }
            disks[..2].iter().for_each(|disk| nodes.crash(node_of(*disk)));
            env.sleep(Duration::from_secs(5)).await;
            store.change_topology(Change::LoseDisks { disks: disks[..2].to_vec() }).await.unwrap();
            for number in 0..OBJECTS {
                put_with_retries(&env, &store, &format!("k{number}"), small(2)).await;
            }
            nodes.crash(node_of(disks[2]));
            disks[..2].iter().for_each(|disk| drop(nodes.start(node_of(*disk))));
            let began = env.now();
            let mut answered = 0;
            while env.now().since(began) < Duration::from_secs(20) {
                for number in 0..OBJECTS {
                    let key = format!("k{number}");
                    if let Some(Ok(found)) = env.timeout(Duration::from_secs(5), read(&store, &key)).await {
                        assert_eq!(found.map(|found| found.seed), Some(2), "{key}");
                        answered += 1;
                    }
                }
            }
            assert!(answered > 0, "the first set answers");
        });
    });
}

/// A replica began a later era (the range of Raft terms that a recovery starts), but crashed before the group
/// joined that era.
#[test]
fn a_group_continues_after_a_later_era_was_begun_without_members() {
    sweep(0..6, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let (lost, store) = lose_two(nodes, &env, seed).await;
            store.change_topology(numbers(&lost)).await.unwrap();
            let partitions = 0..store.topology().partitions.len() as u16;
            let mut left: Vec<u16> = partitions.collect();
            let mut unwritten = 0;
            while !left.is_empty() {
                env.sleep(Duration::from_millis(1)).await;
                for partition in left.clone() {
                    let eras = store.topology().eras_of(partition);
                    if eras.begun > 0 {
                        let next = Change::BeginEra { partition, from: eras.begun, era: eras.begun + 1 };
                        let topology = store.change_topology(next).await.unwrap();
                        unwritten += usize::from(topology.eras_of(partition).written == 0);
                        left.retain(|other| *other != partition);
                    }
                }
            }
            assert!(unwritten > 0, "every era has been written in");
            for number in 0..OBJECTS {
                put_with_retries(&env, &store, &format!("new{number}"), content(number)).await;
            }
            for node in lost {
                nodes.replace(node, "/d1").await;
                nodes.start(node);
            }
            wait_until_complete(&env, nodes).await;
            check_all(&store).await;
        });
    });
}

/// The number of a node's disks with a place in a partition.
fn used_disks(store: &Store, node: usize) -> usize {
    let topology = store.topology();
    let name = format!("n{}", node + 1);
    let is_used = |number: u16| {
        topology.partitions.iter().flat_map(|partition| &partition.places).any(|place| place.disk == number)
    };
    let of_node = |disk: &&buckets_ring::topology::TopologyDisk| {
        disk.endpoint.node().is_some_and(|address| address.host == name)
    };
    topology.sets[0].disks.iter().filter(of_node).filter(|disk| is_used(disk.number)).count()
}

#[test]
fn other_disks_replace_those_of_a_missing_node_until_it_returns() {
    sweep(0..4, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            // The set has twice as many disks as an object needs.
            let store = with_second_disks(nodes, &env, 4).await;
            put_all(&store).await;
            let gone = 1 + seed as usize % 3;
            nodes.crash(gone);
            // The disks are not replaced before `HEAL_AFTER` has passed.
            env.sleep(HEAL_AFTER * 4 / 5).await;
            assert_eq!(used_disks(&store, gone), 2);
            env.sleep(HEAL_AFTER).await;
            assert_eq!(used_disks(&store, gone), 0);
            if seed % 2 == 0 {
                // With even seeds, the node returns after the replacement disks are complete. With odd seeds,
                // it returns while they still copy.
                while store.topology().moves_under_way().next().is_some() {
                    env.sleep(Duration::from_secs(1)).await;
                }
                // Reads survive the failure of another node. Writes are not tested: one of the three
                // remaining nodes has two of the four chunks, and no write is possible without that node.
                let other = 1 + (gone % 3);
                nodes.crash(other);
                env.sleep(Duration::from_secs(5)).await;
                check_all(&store).await;
                nodes.start(other);
            }
            nodes.start(gone);
            nodes.store(&env, gone, 0).await;
            let began = env.now();
            while used_disks(&store, gone) < 2 || !nodes.are_complete() {
                let moves: Vec<_> = store.topology().moves().collect();
                assert!(
                    env.now().since(began) < Duration::from_secs(300),
                    "the node did not get its places back: {moves:?}"
                );
                env.sleep(Duration::from_secs(1)).await;
            }
            for node in 0..4 {
                check_all(&nodes.store(&env, node, 0).await).await;
            }
        });
    });
}

/// Nothing is written to a lost disk, so it seems to work whenever it is opened again.
#[test]
fn other_disks_replace_one_that_fails_to_write() {
    run(1, four_nodes(), async |_, nodes, env| {
        let store = with_second_disks(nodes, &env, 4).await;
        put_all(&store).await;
        let failing = nodes.nodes[3].disk("/d2");
        failing.faults(DiskFaults { write_error_per_million: 1_000_000, ..DiskFaults::default() });
        for number in 0..OBJECTS {
            put_with_retries(&env, &store, &format!("k{number}"), content(number)).await;
        }
        let began = env.now();
        while used_disks(&store, 3) == 2 || store.topology().moves_under_way().next().is_some() {
            assert!(env.now().since(began) < Duration::from_secs(300), "others do not take over its chunks");
            env.sleep(Duration::from_secs(1)).await;
        }
        // Watch for longer than the pause after which the failed disk is opened again.
        for _ in 0..150 {
            env.sleep(Duration::from_secs(1)).await;
            assert_eq!(used_disks(&store, 3), 1);
        }
        check_all(&store).await;
        failing.heal();
        while used_disks(&store, 3) == 1 || !nodes.are_complete() {
            assert!(env.now().since(began) < Duration::from_secs(900), "it is not used again");
            env.sleep(Duration::from_secs(1)).await;
        }
    });
}

/// Each time the disk is opened again, a write to it fails after a few seconds. Once the disk is declared
/// lost, nothing is written to it, so it seems to work while other disks copy its chunks.
#[test]
fn other_disks_replace_one_that_works_only_for_moments() {
    // This is longer than a disk stays closed after a failure.
    const HEAL_LATE: Duration = Duration::from_secs(300);
    let simulation = Simulation::new(1);
    let nodes = Nodes::format(&simulation, four_nodes());
    nodes.heal_after.set(Some(HEAL_LATE));
    run_nodes(simulation, nodes, async |_, nodes, env| {
        let store = with_second_disks(nodes, &env, 4).await;
        put_all(&store).await;
        // With this throttle, copying the disk's chunks takes longer than the disk stays closed.
        let throttle = Throttle { bytes_per_second: Some(2000), ..Throttle::default() };
        store.change_topology(Change::SetThrottle(throttle)).await.unwrap();
        let failing = nodes.nodes[3].disk("/d2");
        let map = nodes.life(3).unwrap().map;
        let number = 7;
        let is_lost = || store.topology().disk(number).unwrap().is_lost;
        let began = env.now();
        while !is_lost() {
            assert!(env.now().since(began) < HEAL_LATE * 2, "it is not declared lost");
            if map.in_service(number) {
                env.sleep(Duration::from_secs(10)).await;
                failing.faults(DiskFaults { write_error_per_million: 1_000_000, ..DiskFaults::default() });
                while map.in_service(number) {
                    for small in 0..8 {
                        put_with_retries(&env, &store, &format!("small{small}"), content(0)).await;
                    }
                    env.sleep(Duration::from_millis(100)).await;
                }
                failing.heal();
            }
            env.sleep(Duration::from_secs(1)).await;
        }
        let began = env.now();
        while is_lost() {
            assert!(env.now().since(began) < Duration::from_secs(1500), "it is not used again");
            env.sleep(Duration::from_millis(50)).await;
        }
        let goes_back = store.topology().moves().any(|(.., moving)| moving.goes_back);
        assert!(!goes_back, "it gets its places back before others have its chunks");
        check_all(&store).await;
    });
}

/// Whether a partition has more than two chunks of each object on one node.
fn needs_each_node(topology: &TopologyJson) -> bool {
    let nodes = topology.failure_domains(FailureDomain::Node);
    topology.partitions.iter().any(|partition| {
        let of = || partition.places.iter().map(|place| nodes[&place.disk]);
        of().any(|node| of().filter(|other| *other == node).count() > 2)
    })
}

/// When the node returns, other disks have replaced its disks in only some partitions. Each of these
/// partitions then has three of its six chunks on one node.
#[test]
fn chunks_are_spread_again_when_a_node_returns_halfway() {
    let plan = Plan { nodes: 3, cores: 1, disks_per_node: 4, coding: Coding::new(4, 2).unwrap() };
    let simulation = Simulation::new(1);
    let topology = plan.with_one_set(12, &mut simulation.rng());
    let nodes = Nodes::format_as(&simulation, plan, topology, 0);
    run_nodes(simulation, nodes, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        for number in 0..2 * OBJECTS {
            put(&store, &format!("k{number}"), content(number), WriteCondition::Always).await.unwrap();
        }
        let throttle =
            |bytes_per_second| Change::SetThrottle(Throttle { bytes_per_second, ..Throttle::default() });
        store.change_topology(throttle(Some(20_000))).await.unwrap();
        nodes.crash(2);
        env.sleep(HEAL_AFTER + Duration::from_secs(10)).await;
        let left = || store.topology().moves_under_way().count();
        let all = left();
        while left() > all * 3 / 4 {
            env.sleep(Duration::from_millis(50)).await;
        }
        nodes.start(2);
        nodes.store(&env, 2, 0).await;
        while (0..12).any(|disk| store.topology().disk(disk).unwrap().is_lost) {
            env.sleep(Duration::from_millis(50)).await;
        }
        assert!(used_disks(&store, 2) == 4 && needs_each_node(&store.topology()));
        store.change_topology(throttle(None)).await.unwrap();
        let began = env.now();
        while needs_each_node(&store.topology()) || !nodes.are_complete() {
            assert!(env.now().since(began) < Duration::from_secs(120), "too many chunks stay on one node");
            env.sleep(Duration::from_secs(1)).await;
        }
        for node in 0..3 {
            check_all(&nodes.store(&env, node, 0).await).await;
        }
    });
}

/// Loses the node `n4` while the disks of the other nodes are nearly full. These disks take none of the lost
/// chunks, because clients need the space.
async fn lose_node_of_nearly_full_set(nodes: &Nodes, env: &Env) -> Store {
    let store = with_second_disks(nodes, env, 4).await;
    put_all(&store).await;
    nodes.crash(3);
    leave_free(nodes, 1 << 20);
    let before = counters(nodes).await.chunks_repaired;
    env.sleep(HEAL_AFTER * 3).await;
    assert!(store.topology().disk(3).unwrap().is_lost);
    assert_eq!((used_disks(&store, 3), counters(nodes).await.chunks_repaired), (2, before));
    store
}

fn leave_free(nodes: &Nodes, bytes: u64) {
    for node in &nodes.nodes[..3] {
        ["/d1", "/d2"].iter().for_each(|disk| node.disk(disk).leave_free(bytes));
    }
}

/// Allocates an unrelated 2 GiB file on each disk, so that 1/20 of a disk is more than the space that is left
/// on a full disk.
async fn add_other_files(nodes: &Nodes) {
    for node in &nodes.nodes {
        for path in ["/d1/other", "/d2/other"] {
            let file = node.env(0).open(Path::new(path), OpenMode::CreateNew).await.unwrap();
            file.allocate(0, 2 << 30).await.unwrap();
        }
    }
}

/// Waits until other disks have all chunks of the lost disks 3 and 7.
async fn wait_until_rebuilt(env: &Env, store: &Store) {
    let began = env.now();
    let is_on_lost = |topology: &TopologyJson| {
        let mut places = topology.partitions.iter().flat_map(|partition| &partition.places);
        places.any(|place| [3, 7].contains(&place.disk))
    };
    while is_on_lost(&store.topology()) || store.topology().moves_under_way().next().is_some() {
        let moves: Vec<_> = store.topology().moves().collect();
        assert!(env.now().since(began) < Duration::from_secs(120), "the set does not heal: {moves:?}");
        env.sleep(Duration::from_secs(1)).await;
    }
}

#[test]
fn nearly_full_disks_take_chunks_of_lost_ones_when_they_have_space() {
    run(1, four_nodes(), async |_, nodes, env| {
        let store = lose_node_of_nearly_full_set(nodes, &env).await;
        leave_free(nodes, 1 << 30);
        wait_until_rebuilt(&env, &store).await;
        check_all(&store).await;
    });
}

#[test]
fn uploads_leave_space_for_the_chunks_of_a_lost_node() {
    const DISK_BYTES: u64 = 16 << 20;
    const CHECKED_AFTER: Duration = Duration::from_secs(12);
    let simulation = Simulation::new(1);
    let plan = Plan { coding: Coding::new(2, 1).unwrap(), ..four_nodes() };
    let topology = plan.with_one_set(16, &mut simulation.rng());
    let nodes = Nodes::format_as(&simulation, plan, topology, 0);
    let resize =
        |nodes: &Nodes, bytes: u64| nodes.nodes.iter().for_each(|node| node.disk("/d1").set_capacity(bytes));
    resize(&nodes, DISK_BYTES);
    run_nodes(simulation, nodes, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        store.change_topology(Change::KeepReserve(true)).await.unwrap();
        put_all(&store).await;
        let is_full = || store.topology().sets[0].is_full;
        // This content is neither compressed nor encrypted.
        let filler = Content { seed: 1, len: 100_000 };
        let put_more = async |round: usize| {
            for number in 0..8 {
                let result =
                    put(&store, &format!("more{round}/{number}"), filler, WriteCondition::Always).await;
                assert!(result.is_ok() || is_full(), "{result:?}");
            }
            env.sleep(CHECKED_AFTER).await;
        };
        let mut rounds = 0;
        while !is_full() {
            rounds += 1;
            put_more(rounds).await;
        }
        let status = store.status_of_all().await.unwrap();
        let stored: u64 = status.sets[0].disks.iter().map(|disk| disk.stored_bytes.unwrap()).sum();
        let free: u64 = status.sets[0].disks.iter().map(|disk| disk.space.unwrap().free_bytes).sum();
        assert!(free < stored && free > stored / 4, "{stored} bytes are stored, and {free} are free");
        for node in 0..4 {
            let store = nodes.store(&env, node, 0).await;
            for number in 0..3 {
                let refused = put(&store, "new", content(number), WriteCondition::Always).await;
                assert_eq!(refused, Err(ObjectError::NoSpace));
            }
            assert_eq!(upload(&store, "new", content(1)).await.map(drop), Err(ObjectError::NoSpace));
        }
        store.delete(BUCKET, "k0", None, WriteCondition::Always).await.unwrap();
        resize(nodes, 2 * DISK_BYTES);
        env.sleep(CHECKED_AFTER).await;
        put(&store, "k0", content(0), WriteCondition::Always).await.unwrap();
        put_more(rounds + 1).await;
        put_more(rounds + 2).await;

        resize(nodes, DISK_BYTES);
        env.sleep(CHECKED_AFTER).await;
        assert!(is_full());
        store.change_topology(Change::KeepReserve(false)).await.unwrap();
        put_with_retries(&env, &store, "k1", content(1)).await;
        check_all(&store).await;
    });
}

#[test]
fn nearly_full_disks_take_the_chunks_for_which_clients_have_left_space() {
    run(1, four_nodes(), async |_, nodes, env| {
        let store = with_second_disks(nodes, &env, 4).await;
        put_all(&store).await;
        add_other_files(nodes).await;
        leave_free(nodes, 150 << 20);
        nodes.crash(3);
        env.sleep(HEAL_AFTER * 3).await;
        assert_eq!(used_disks(&store, 3), 2);
        store.change_topology(Change::KeepReserve(true)).await.unwrap();
        wait_until_rebuilt(&env, &store).await;
        // The loss of a node stops no uploads.
        put(&store, "k0", content(0), WriteCondition::Always).await.unwrap();
        check_all(&store).await;
    });
}

#[test]
fn new_disks_get_the_chunks_for_which_the_others_have_no_space() {
    sweep(0..2, |seed| {
        run_fixed(seed, four_nodes(), async |_, nodes, env| {
            let store = lose_node_of_nearly_full_set(nodes, &env).await;
            let before = written_blocks(nodes).await;
            if seed % 2 == 0 {
                nodes.replace(3, "/d1").await;
                nodes.replace(3, "/d2").await;
                nodes.start(3);
            } else {
                // Add the new disks on another node. The lost disks never return.
                let disks = nodes.format_added(2, &["/d3", "/d4"]).await;
                store.change_topology(Change::AddDisks { set: 0, disks }).await.unwrap();
            }
            wait_until_rebuilt(&env, &store).await;
            let after = written_blocks(nodes).await;
            assert!(before.iter().all(|(disk, blocks)| after[disk] == *blocks), "{before:?}, {after:?}");
            check_all(&store).await;
        });
    });
}

/// A set has no spare disk. A disk is added instead of replacing the missing disk, so the new disk also gets
/// places from the healthy disks. Versions that were overwritten meanwhile still have chunks on the missing
/// disk.
#[test]
fn an_added_disk_lets_a_set_without_spare_disks_heal() {
    sweep(0..3, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            for number in 0..OBJECTS {
                put(&store, &format!("k{number}"), content(number + 1), WriteCondition::Always)
                    .await
                    .unwrap();
            }
            let gone = 1 + seed as usize % 3;
            nodes.crash(gone);
            for number in 0..OBJECTS {
                put_with_retries(&env, &store, &format!("k{number}"), content(number)).await;
            }
            let disks = nodes.format_added(1 + gone % 3, &["/d2"]).await;
            store.change_topology(Change::AddDisks { set: 0, disks }).await.unwrap();
            let began = env.now();
            while used_disks(&store, gone) > 0 || store.topology().moves_under_way().next().is_some() {
                let moves: Vec<_> = store.topology().moves().collect();
                assert!(
                    env.now().since(began) < Duration::from_secs(300),
                    "the set does not heal: {moves:?}"
                );
                env.sleep(Duration::from_secs(1)).await;
            }
            check_all(&store).await;
        });
    });
}

/// All other nodes restart while a drained node is stopped.
#[test]
fn the_disks_of_a_drained_node_are_declared_lost_later() {
    sweep(0..2, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let store = with_second_disks(nodes, &env, 4).await;
            let drained = 1 + seed as usize % 3;
            let name = format!("n{}:{PORT}", drained + 1);
            store.drain(&name, true).await.unwrap();
            // Wait until the drained node leads no group.
            env.sleep(Duration::from_secs(3)).await;
            nodes.crash(drained);
            env.sleep(Duration::from_secs(10)).await;
            for other in (0..4).filter(|other| *other != drained) {
                nodes.crash(other);
                nodes.start(other);
                env.sleep(Duration::from_secs(10)).await;
            }
            env.sleep(HEAL_AFTER * 2).await;
            let store = nodes.store(&env, 0, 0).await;
            let delay = store.status().await.unwrap().nodes[drained].heal_delay;
            assert_eq!((used_disks(&store, drained), delay), (2, Some(HealDelay::Drained)));
            // The drained node does not return. Either the delay expires, or an operator ends the drain
            // earlier.
            if seed % 2 == 0 {
                env.sleep(HEAL_AFTER * 5).await;
            } else {
                store.drain(&name, false).await.unwrap();
                env.sleep(Duration::from_secs(10)).await;
            }
            assert_eq!(used_disks(&store, drained), 0);
            // Starting the node ends its drain.
            nodes.start(drained);
            env.sleep(Duration::from_secs(10)).await;
            assert!(store.topology().maintained.is_empty());
        });
    });
}

/// More than a third of the nodes is missing, which suggests a network problem rather than lost disks.
#[test]
fn the_disks_of_many_missing_nodes_are_declared_lost_later() {
    let plan = Plan { nodes: 5, cores: 1, disks_per_node: 1, coding: Coding::new(1, 2).unwrap() };
    run_partition(1, plan, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        // Crash one of the three nodes that store the partition, and one node that does not. Each node has
        // one disk.
        let places = store.topology().partitions[0].places.clone();
        let has_place = |node: usize| places.iter().any(|place| usize::from(place.disk) == node);
        let gone = [true, false].map(|is_used| (1..5).find(|node| has_place(*node) == is_used).unwrap());
        gone.iter().for_each(|node| nodes.crash(*node));
        let missing = async || {
            let status = store.status().await.unwrap();
            gone.map(|node| (used_disks(&store, node), status.nodes[node].heal_delay))
        };
        env.sleep(HEAL_AFTER * 4).await;
        let delay = Some(HealDelay::ManyNodesGone);
        assert_eq!(missing().await, [(1, delay), (0, delay)]);
        env.sleep(HEAL_AFTER * 4).await;
        assert_eq!(missing().await, [(0, None); 2]);
    });
}

/// Two of six disks fail and are replaced before they are declared lost. Some groups have half of their
/// voters on these disks, but the root group does not.
#[test]
fn groups_continue_without_replaced_voters() {
    sweep(0..6, |seed| {
        run_fixed(seed, four_nodes(), async |_, nodes, env| {
            let store = with_second_disks(nodes, &env, 2).await;
            put_all(&store).await;
            let topology = store.topology();
            let shared = |partition: &Partition, pair: [u16; 2]| {
                partition.places.iter().filter(|place| pair.contains(&place.disk)).count()
            };
            // The two disks of each pair are on different nodes.
            let pairs = [[2, 3], [1, 2], [1, 3]];
            let is_wanted = |pair: &[u16; 2]| {
                shared(&topology.partitions[0], *pair) < 2
                    && topology.partitions.iter().any(|partition| shared(partition, *pair) == 2)
            };
            let lost = pairs
                .into_iter()
                .find(is_wanted)
                .expect("two disks that have half of the voters of only some groups");
            lost.iter().for_each(|disk| nodes.crash(usize::from(*disk)));
            for disk in lost {
                nodes.replace(usize::from(disk), "/d1").await;
                nodes.start(usize::from(disk));
            }
            for number in 0..OBJECTS {
                put_with_retries(&env, &store, &format!("new{number}"), content(number)).await;
            }
            wait_until_complete(&env, nodes).await;
            check_all(&store).await;
        });
    });
}

/// Moves are paused. Parts that are written during the pause have chunks on the new disks but not on the
/// former disks. Then one of the new disks is lost.
#[test]
fn chunks_lost_with_a_new_disk_are_rebuilt_while_moves_are_paused() {
    sweep(0..3, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            for number in 0..OBJECTS {
                put(&store, &format!("old{number}"), content(number), WriteCondition::Always).await.unwrap();
            }
            let throttle = Throttle { paused: true, ..Throttle::default() };
            store.change_topology(Change::SetThrottle(throttle)).await.unwrap();
            add_second_disks(nodes, &store, 4).await;
            env.sleep(Duration::from_secs(10)).await;
            put_all(&store).await;
            let gone = 1 + seed as usize % 3;
            let waiting = counters(nodes).await.parts_to_repair;
            assert!(waiting > 0);
            // Remove the node's new disk, and keep its old disk.
            nodes.nodes[gone].disk("/d2").remove();
            env.sleep(HEAL_AFTER * 2).await;
            assert!(store.topology().disks().any(|(.., disk)| disk.is_lost));
            assert!(store.topology().moves_under_way().next().is_some());
            // Only chunks that wait for a move are left.
            let left = counters(nodes).await.parts_to_repair;
            assert!(left <= waiting, "{left} parts are left, {waiting} waited before");
            nodes.crash(1 + gone % 3);
            env.sleep(Duration::from_secs(5)).await;
            check_all(&store).await;
        });
    });
}

/// Number of blocks that each disk has written since its node started.
async fn written_blocks(nodes: &Nodes) -> BTreeMap<u16, u64> {
    counters(nodes).await.disks.into_iter().map(|(disk, counters)| (disk, counters.block_writes)).collect()
}

/// The node returns while other disks are still rebuilding its chunks.
#[test]
fn a_missing_node_that_returns_gets_only_what_it_lacks() {
    // Each chunk is one block. Even a compressed body is longer than a page, so every body has all four
    // chunks.
    let content = |number| Content { seed: number, len: 22_000 };
    sweep(0..2, |seed| {
        run(seed, four_nodes(), async |_, nodes, env| {
            let store = with_second_disks(nodes, &env, 4).await;
            // Each object has a chunk on every node.
            let put_some = async |numbers: std::ops::Range<u64>| {
                let puts = numbers.map(async |number| {
                    put(&store, &format!("k{number}"), content(number), WriteCondition::Always)
                        .await
                        .unwrap();
                });
                join_all(puts).await;
            };
            for some in 0..6 {
                put_some(20 * some..20 * some + 20).await;
            }
            let throttle =
                |bytes_per_second| Change::SetThrottle(Throttle { bytes_per_second, ..Throttle::default() });
            store.change_topology(throttle(Some(1))).await.unwrap();
            let gone = 1 + seed as usize % 3;
            nodes.crash(gone);
            env.sleep(HEAL_AFTER * 2).await;
            assert_eq!(used_disks(&store, gone), 0);
            put_some(120..126).await;

            nodes.start(gone);
            nodes.store(&env, gone, 0).await;
            let began = env.now();
            while used_disks(&store, gone) < 2 {
                assert!(env.now().since(began) < Duration::from_secs(60), "it did not get its places back");
                env.sleep(Duration::from_millis(200)).await;
            }
            let before = written_blocks(nodes).await;
            store.change_topology(throttle(None)).await.unwrap();
            wait_until_complete(&env, nodes).await;
            let mut written = written_blocks(nodes).await;
            written.iter_mut().for_each(|(disk, blocks)| *blocks -= before[disk]);
            let is_returned = |disk: &u16| usize::from(*disk) % 4 == gone;
            let (returned, others): (BTreeMap<u16, u64>, BTreeMap<u16, u64>) =
                written.into_iter().partition(|(disk, _)| is_returned(disk));
            assert_eq!(returned.values().sum::<u64>(), 6, "it only lacks what it missed: {returned:?}");
            // Allow for the repairs that each node had already begun when the throttle stopped them.
            assert!(others.values().sum::<u64>() <= 3 * 8, "others still copy: {others:?}");
            (1..4).filter(|node| *node != gone).for_each(|node| nodes.crash(node));
            env.sleep(Duration::from_secs(5)).await;
            let store = nodes.store(&env, gone, 0).await;
            for number in 0..126 {
                check_content(&store, &format!("k{number}"), content(number)).await;
            }
        });
    });
}

/// A disk fails before the first start of a deployment, which needs all disks.
#[test]
fn a_new_deployment_says_which_disk_it_waits_for() {
    let simulation = Simulation::new(1);
    let plan = Plan { nodes: 1, cores: 1, disks_per_node: 6, coding: Coding::new(3, 3).unwrap() };
    let nodes = Nodes::format(&simulation, plan);
    nodes.nodes[0].disk("/d2").remove();
    run_nodes(simulation, nodes, async |_, nodes, env| {
        env.sleep(Duration::from_secs(10)).await;
        let why = nodes.life(0).unwrap().why_not(0).unwrap();
        assert!(why.contains("/d2; if one of them is lost") && why.contains("with --force"), "{why}");
        nodes.nodes[0].disk("/d2").restore();
        with_bucket(nodes, &env).await;
    });
}
