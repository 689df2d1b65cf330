//! Disks, nodes and sets are added and removed, while all requests are served.

use super::{counters, run_nodes, three_nodes, wait_until_complete, with_bucket};
use crate::model::nodes::{Nodes, Plan, format_of_new};
use crate::model::{BUCKET, Body, Content, check_content, put, put_request, read};
use crate::verify::try_verify;
use buckets_disk::FormatMode;
use buckets_engine::api::{BodySource, Filling, ListEntry, ListRequest, WriteCondition};
use buckets_engine::map::DiskState;
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{DiskFaults, Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::format::FormatJson;
use buckets_ring::id::DeploymentId;
use buckets_ring::plan::Change;
use buckets_ring::topology::{MemberState, NewDisk, Partition, Throttle, TopologyJson};
use futures::future::{join, join_all};
use std::cell::Cell;
use std::io::{self, Write};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Objects of various sizes, inline and in chunks.
pub(super) fn content(number: usize) -> Content {
    const LENS: [u64; 5] = [0, 5000, 22_000, 100_000, 300_000];
    Content { seed: number as u64, len: LENS[number % LENS.len()] }
}

pub(super) fn key(number: usize) -> String {
    format!("k{number:03}")
}

/// Runs a deployment of three nodes whose partitions do not split. Three more nodes exist, but do not belong
/// to the deployment yet.
pub(super) fn run(seed: u64, drive: impl AsyncFnOnce(&Nodes, Env)) {
    let simulation = Simulation::new(seed);
    let nodes = Nodes::format_fixed(&simulation, Plan { cores: 1, ..three_nodes() }, 3);
    run_nodes(simulation, nodes, async |_, nodes, env| drive(nodes, env).await);
}

/// Formats the disks of new nodes, adds the disks to the deployment, and starts the nodes. Each new node has
/// as many disks as a founding node.
pub(super) async fn add(
    nodes: &Nodes,
    store: &Store,
    added: &[usize],
    change: impl Fn(Vec<NewDisk>) -> Change,
) -> Arc<TopologyJson> {
    let mut disks = Vec::new();
    for node in added {
        for disk in 1..=nodes.plan.disks_per_node {
            disks.extend(nodes.format_added(*node, &[&format!("/d{disk}")]).await);
        }
    }
    let topology = store.change_topology(change(disks)).await.unwrap();
    for node in added {
        nodes.write_topology(*node, &topology).await;
        nodes.start(*node);
    }
    nodes.resolve_all();
    topology
}

async fn check_all(store: &Store, count: usize) {
    for number in 0..count {
        check_content(store, &key(number), content(number)).await;
    }
    let page = store.list(BUCKET, ListRequest { max_keys: 1000, ..Default::default() }).await.unwrap();
    let keys = |entry: ListEntry| match entry {
        ListEntry::Object(object) => object.key.to_string(),
        ListEntry::Prefix(prefix) => panic!("{prefix} without a delimiter"),
    };
    let keys: Vec<String> = page.entries.into_iter().map(keys).filter(|key| key.starts_with('k')).collect();
    assert_eq!(keys, (0..count).map(key).collect::<Vec<_>>());
}

/// Starts a client that writes and reads until the returned flag is set. The client panics on any failure.
pub(super) fn start_load(env: &Env, store: Store, name: &str) -> Rc<Cell<bool>> {
    start_load_with(env, store, name, content)
}

/// Like `start_load`, with the bodies that `content` returns.
pub(super) fn start_load_with(
    env: &Env,
    store: Store,
    name: &str,
    content: fn(usize) -> Content,
) -> Rc<Cell<bool>> {
    let stop = Rc::new(Cell::new(false));
    let inside = env.clone();
    let stopped = stop.clone();
    let name = name.to_owned();
    env.spawn(async move {
        for number in 0.. {
            if stopped.get() {
                return;
            }
            let key = format!("{name}{}", number % 7);
            let content = content(number);
            let began = inside.now();
            put(&store, &key, content, WriteCondition::Always).await.unwrap();
            check_content(&store, &key, content).await;
            let took = inside.now().since(began);
            assert!(took < Duration::from_secs(1), "{took:?} for a write and a read");
            inside.sleep(Duration::from_millis(200)).await;
        }
    });
    stop
}

/// Writes 40 objects, then keeps all three nodes busy.
async fn with_load(nodes: &Nodes, env: &Env) -> (Store, Vec<Rc<Cell<bool>>>) {
    let store = with_bucket(nodes, env).await;
    for number in 0..40 {
        put(&store, &key(number), content(number), WriteCondition::Always).await.unwrap();
    }
    let mut stops = Vec::new();
    for node in 0..3 {
        stops.push(start_load(env, nodes.store(env, node, 0).await, &format!("busy{node}-")));
    }
    (store, stops)
}

fn partitions_of(topology: &TopologyJson, set: usize) -> usize {
    let disks: Vec<u16> = topology.sets[set].disks.iter().map(|disk| disk.number).collect();
    topology.partitions.iter().filter(|partition| disks.contains(&partition.places[0].disk)).count()
}

#[test]
fn a_disk_that_was_prepared_for_another_deployment_is_not_used() {
    run(0, async |nodes, env| {
        let store = nodes.store(&env, 0, 0).await;
        let disks = nodes.format_added(0, &["/d3"]).await;
        let uuid = disks[0].uuid;
        let deployment = DeploymentId::from_random([9; 16]);
        let format = FormatJson { deployment, ..format_of_new(&nodes.topology, uuid, None) };
        nodes.format_new(0, "/d3", format, FormatMode::Overwrite).await;
        let topology = store.change_topology(Change::AddDisks { set: 0, disks }).await.unwrap();
        env.sleep(Duration::from_secs(10)).await;
        let number = topology.disks().find(|(.., disk)| disk.uuid == uuid).unwrap().2.number;
        let map = nodes.life(0).unwrap().map;
        assert_eq!(map.disk(number).state(), DiskState::Absent);
        assert!(map.disk(number).reason().contains("another deployment"), "{}", map.disk(number).reason());
    });
}

#[test]
fn sets_are_added_and_removed_while_requests_are_served() {
    sweep(0..2, |seed| {
        run(seed, async |nodes, env| {
            let (store, stops) = with_load(nodes, &env).await;
            let before = store.topology();
            add(nodes, &store, &[3, 4, 5], |disks| Change::AddSet { disks }).await;
            wait_until_complete(&env, nodes).await;
            let after = store.topology();
            assert_eq!(
                (partitions_of(&before, 0), partitions_of(&after, 0), partitions_of(&after, 1)),
                (6, 3, 3)
            );
            check_all(&nodes.store(&env, 4, 0).await, 40).await;
            check_all(&store, 40).await;

            // The third set is on the same nodes as the first two sets.
            let mut disks = Vec::new();
            for node in 0..6 {
                disks.extend(nodes.format_added(node, &["/d3"]).await);
            }
            disks.iter_mut().for_each(|disk| disk.capacity_bytes = 1 << 40);
            store.change_topology(Change::AddSet { disks }).await.unwrap();
            wait_until_complete(&env, nodes).await;
            assert_eq!([0, 1, 2].map(|set| partitions_of(&store.topology(), set)), [2; 3]);
            check_all(&store, 40).await;
            store.change_topology(Change::RemoveSet { set: 2 }).await.unwrap();
            wait_until_complete(&env, nodes).await;
            let after = store.topology();
            assert_eq!([0, 1, 2].map(|set| partitions_of(&after, set)), [3, 3, 0]);

            let topology = store.change_topology(Change::RemoveSet { set: 0 }).await.unwrap();
            assert!(topology.generation > after.generation);
            wait_until_complete(&env, nodes).await;
            let after: Arc<TopologyJson> = store.topology();
            assert_eq!(partitions_of(&after, 1), 6);
            check_all(&store, 40).await;
            check_all(&nodes.store(&env, 5, 0).await, 40).await;
            // The nodes have filled in all disk sizes, although the test specified none for the founding
            // disks or for the second set.
            assert!(after.sets.iter().flat_map(|set| &set.disks).all(|disk| disk.capacity_bytes > 0));
            stops.iter().for_each(|stop| stop.set(true));
        });
    });
}

/// The body of a client that sends nothing until `may_send` is set.
struct LateBody {
    body: Body,
    env: Env,
    may_send: Rc<Cell<bool>>,
}

impl BodySource for LateBody {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            while !self.may_send.get() {
                self.env.sleep(Duration::from_millis(100)).await;
            }
            self.body.fill(buf).await
        })
    }
}

/// No disk has received any data of these writes, so the moves do not wait for them.
#[test]
fn writes_succeed_whose_clients_send_nothing_while_data_moves() {
    sweep(0..2, |seed| {
        run(seed, async |nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let may_send = Rc::new(Cell::new(false));
            let writes = (0..16).map(async |number| {
                let body = Body::new(large(number), 1 << 20);
                let mut body = LateBody { body, env: env.clone(), may_send: may_send.clone() };
                store.put(put_request(BUCKET, &key(number), large(number)), &mut body).await.unwrap();
            });
            let grows = async {
                env.sleep(Duration::from_secs(1)).await;
                add(nodes, &store, &[3, 4, 5], |disks| Change::AddSet { disks }).await;
                wait_until_complete(&env, nodes).await;
                may_send.set(true);
            };
            join(join_all(writes), grows).await;
            for number in 0..16 {
                check_content(&store, &key(number), large(number)).await;
            }
        });
    });
}

/// A disk fails while data moves from it to another set. The disk never removes the moved chunks, because it
/// fails again soon after each reopening.
#[test]
fn a_set_with_a_failed_disk_is_removed() {
    let plan = Plan { nodes: 1, cores: 1, disks_per_node: 3, coding: Coding::new(2, 1).unwrap() };
    super::run_fixed(1, plan, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        for number in 0..40 {
            put(&store, &key(number), content(number), WriteCondition::Always).await.unwrap();
        }
        let disks = nodes.format_added(0, &["/d4", "/d5", "/d6"]).await;
        store.change_topology(Change::AddSet { disks }).await.unwrap();
        let failing = nodes.nodes[0].disk("/d1");
        failing.remove();
        env.sleep(Duration::from_secs(60)).await;
        let waits_for: Vec<_> = store.topology().moves().map(|(.., moving)| moving.from).collect();
        assert_eq!(waits_for, [Some(0)]);
        store.change_topology(Change::RemoveSet { set: 0 }).await.unwrap();
        let began = env.now();
        while store.topology().sets[0].state != MemberState::Removed {
            let left: Vec<_> = store.topology().moves().collect();
            assert!(env.now().since(began) < Duration::from_secs(900), "still moving: {left:?}");
            failing.restore();
            env.sleep(Duration::from_secs(4)).await;
            failing.remove();
            env.sleep(Duration::from_secs(50)).await;
        }
        check_all(&store, 40).await;
    });
}

/// The last two disks that are added are twice as large as the other disks.
#[test]
fn disks_can_be_added_while_data_moves() {
    sweep(0..2, |seed| {
        run(seed, async |nodes, env| {
            let (store, stops) = with_load(nodes, &env).await;
            // Wait until all sizes are known. While the size of any disk is unknown, all disks have the same
            // weight.
            while store.topology().disks().any(|(.., disk)| disk.capacity_bytes == 0) {
                env.sleep(Duration::from_secs(1)).await;
            }
            for (node, capacity_bytes) in [(3, 1 << 40), (4, 2 << 40)] {
                let change = |mut disks: Vec<NewDisk>| {
                    disks.iter_mut().for_each(|disk| disk.capacity_bytes = capacity_bytes);
                    Change::AddDisks { set: 0, disks }
                };
                add(nodes, &store, &[node], change).await;
                assert!(store.topology().moves().next().is_some());
            }
            let places = |disk: u16| {
                let topology = store.topology();
                let places = topology.partitions.iter().flat_map(|partition| &partition.places);
                places.filter(|place| place.disk == disk).count()
            };
            assert!((8..10).all(|disk| places(disk) == 0));
            let began = env.now();
            while (0..10).any(|disk| places(disk) == 0) {
                assert!(env.now().since(began) < Duration::from_secs(300), "the new disks stay empty");
                env.sleep(Duration::from_secs(1)).await;
                // The first new node may have learned of the second new node only now.
                nodes.resolve_all();
            }
            wait_until_complete(&env, nodes).await;
            let places: Vec<usize> = (0..10).map(places).collect();
            assert!(places[8..].iter().min() > places[..8].iter().max(), "{places:?}");
            check_all(&store, 40).await;
            check_all(&nodes.store(&env, 4, 0).await, 40).await;
            stops.iter().for_each(|stop| stop.set(true));
        });
    });
}

/// Waits until no place moves and every disk is complete.
async fn wait_for_moves(env: &Env, nodes: &Nodes, store: &Store) {
    let start = env.now();
    while store.topology().moves().next().is_some() {
        let left = || store.topology().moves().collect::<Vec<_>>();
        assert!(env.now().since(start) < Duration::from_secs(120), "still moving: {:?}", left());
        env.sleep(Duration::from_millis(200)).await;
    }
    wait_until_complete(env, nodes).await;
}

/// Moves are cancelled halfway: the places move back, and nothing written meanwhile is lost.
#[test]
fn moves_to_a_new_set_can_be_cancelled() {
    sweep(1..3, |seed| {
        run(seed, async |nodes, env| {
            // With extra cores, the first election of a new voter needs new connections.
            nodes.further_cores_max.set(if seed % 2 == 1 { 6 } else { 0 });
            let (store, stops) = with_load(nodes, &env).await;
            add(nodes, &store, &[3, 4, 5], |disks| Change::AddSet { disks }).await;
            // Some partitions are still moving, others have arrived.
            env.sleep(Duration::from_millis(300 + 700 * (seed % 4))).await;
            let cancelled = store.change_topology(Change::CancelMoves).await;
            // With higher seeds, all moves may have finished already.
            assert!(cancelled.is_ok() || seed > 3, "{cancelled:?}");
            wait_for_moves(&env, nodes, &store).await;
            check_all(&store, 40).await;
            if partitions_of(&store.topology(), 1) > 0 {
                store.change_topology(Change::RemoveSet { set: 1 }).await.unwrap();
            }
            wait_for_moves(&env, nodes, &store).await;
            assert_eq!(partitions_of(&store.topology(), 0), 6);
            (3..6).for_each(|node| nodes.kill(node));
            check_all(&store, 40).await;
            stops.iter().for_each(|stop| stop.set(true));
        });
    });
}

/// Half of the disks of a partition are declared lost, and later the other half. When the first half returns,
/// its disks must not found a Raft group of their own.
#[test]
fn voters_declared_lost_do_not_found_their_group_again() {
    const WATCHED: Duration = Duration::from_secs(30);
    sweep(0..4, |seed| {
        let simulation = Simulation::new(seed);
        let plan = Plan { nodes: 4, cores: 1, disks_per_node: 1, coding: Coding::new(2, 2).unwrap() };
        let nodes = Nodes::format_beside(&simulation, plan, 4);
        run_nodes(simulation, nodes, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            add(nodes, &store, &[4, 5, 6, 7], |disks| Change::AddDisks { set: 0, disks }).await;
            wait_for_moves(&env, nodes, &store).await;
            let partition = seed as usize % 4;
            let first: Vec<u16> =
                store.topology().partitions[partition].places.iter().map(|place| place.disk).collect();
            let mut gone: Vec<usize> = Vec::new();
            for (round, lost) in [&first[2..], &first[..2]].into_iter().enumerate() {
                for disk in lost {
                    nodes.crash(usize::from(*disk));
                    gone.push(usize::from(*disk));
                }
                let left = (0..8).find(|node| !gone.contains(node)).unwrap();
                env.sleep(Duration::from_secs(5)).await;
                let store = nodes.store(&env, left, 0).await;
                store.change_topology(Change::LoseDisks { disks: lost.to_vec() }).await.unwrap();
                while store.topology().moves_under_way().next().is_some() {
                    env.sleep(Duration::from_secs(1)).await;
                }
                for number in 0..40 {
                    put(&store, &key(number), content(number + round + 1), WriteCondition::Always)
                        .await
                        .unwrap();
                }
            }
            gone[..2].iter().for_each(|node| drop(nodes.start(*node)));
            nodes.resolve_all();
            let left = (0..8).find(|node| !gone.contains(node)).unwrap();
            let store = nodes.store(&env, left, 0).await;
            let began = env.now();
            while env.now().since(began) < WATCHED {
                for number in 0..40 {
                    if let Ok(found) = read(&store, &key(number)).await {
                        assert!(found.unwrap().bytes == content(number + 2).bytes(), "{}", key(number));
                    }
                }
                env.sleep(Duration::from_secs(1)).await;
            }
            check_all_of(&store, 2).await;
        });
    });
}

async fn check_all_of(store: &Store, round: usize) {
    for number in 0..40 {
        check_content(store, &key(number), content(number + round)).await;
    }
}

/// A disk is added, and then lost while places move to it. The objects written in between are neither on the
/// disks that take these places next, nor on the disks that the places came from. So their parts need a
/// repair rather than a move.
#[test]
fn what_only_a_lost_new_disk_had_is_not_taken_for_a_move() {
    with_a_new_disk(Throttle { bytes_per_second: Some(1), ..Throttle::default() }, async |nodes, env, _| {
        let store = nodes.store(&env, 0, 0).await;
        nodes.crash(5);
        env.sleep(Duration::from_secs(5)).await;
        store.change_topology(Change::LoseDisks { disks: vec![5] }).await.unwrap();
        env.sleep(Duration::from_secs(10)).await;
        let counters = counters(nodes).await;
        assert!(counters.parts_to_repair > counters.parts_to_move, "{counters:?}");
    });
}

/// A new disk is declared lost while places move to it. A second disk is declared lost too, before the parts
/// written during the move are repaired. Then the new disk returns. It has no place any more, but has chunks
/// that no other disk has.
#[test]
fn chunks_that_only_a_returned_disk_has_are_found() {
    with_a_new_disk(Throttle { paused: true, ..Throttle::default() }, async |nodes, env, beside| {
        let store = nodes.store(&env, 0, 0).await;
        let lost = vec![5, beside];
        lost.iter().for_each(|disk| nodes.crash(usize::from(*disk)));
        env.sleep(Duration::from_secs(5)).await;
        store.change_topology(Change::LoseDisks { disks: lost }).await.unwrap();
        env.sleep(Duration::from_secs(20)).await;
        nodes.start(5);
        nodes.resolve_all();
        // Read through another node, because the first node has the objects that it wrote in its cache.
        let reader = nodes.store(&env, 5, 0).await;
        let began = env.now();
        for number in 0..50 {
            while let Err(error) = read(&reader, &key(number)).await {
                assert!(env.now().since(began) < Duration::from_secs(300), "{}: {error}", key(number));
                env.sleep(Duration::from_secs(1)).await;
            }
            check_content(&reader, &key(number), large(number)).await;
        }
    });
}

/// A new disk is declared lost while places move to it. When the disk returns, it has unneeded chunks, both
/// of objects that were deleted meanwhile and of live objects. These chunks are removed once all partitions
/// are complete.
#[test]
fn a_returned_disk_removes_what_nothing_refers_to() {
    with_a_new_disk(Throttle { paused: true, ..Throttle::default() }, async |nodes, env, _| {
        let store = nodes.store(&env, 0, 0).await;
        nodes.crash(5);
        env.sleep(Duration::from_secs(5)).await;
        store.change_topology(Change::LoseDisks { disks: vec![5] }).await.unwrap();
        store.change_topology(Change::SetThrottle(Throttle::default())).await.unwrap();
        while store.topology().moves_under_way().next().is_some() {
            env.sleep(Duration::from_secs(1)).await;
        }
        for number in (0..50).step_by(2) {
            store.delete(BUCKET, &key(number), None, WriteCondition::Always).await.unwrap();
        }
        env.sleep(Duration::from_secs(15)).await;
        nodes.start(5);
        nodes.resolve_all();
        nodes.store(&env, 5, 0).await;
        env.sleep(Duration::from_secs(5)).await;
        wait_for_moves(&env, nodes, &store).await;
        wait_for_removals(&env, &store).await;
        for number in (1..50).step_by(2) {
            check_content(&store, &key(number), large(number)).await;
        }
    });
}

/// A disk with all its chunks is declared lost, and other disks take its places. When the disk returns, it
/// gets different places of the same partitions.
#[test]
fn a_returned_disk_removes_the_chunks_of_its_former_places() {
    with_a_new_disk(Throttle::default(), async |nodes, env, lost| {
        let store = nodes.store(&env, 0, 0).await;
        wait_for_moves(&env, nodes, &store).await;
        nodes.crash(usize::from(lost));
        env.sleep(Duration::from_secs(5)).await;
        store.change_topology(Change::LoseDisks { disks: vec![lost] }).await.unwrap();
        while store.topology().moves_under_way().next().is_some() {
            env.sleep(Duration::from_secs(1)).await;
        }
        nodes.start(usize::from(lost));
        nodes.resolve_all();
        nodes.store(&env, usize::from(lost), 0).await;
        env.sleep(Duration::from_secs(5)).await;
        wait_for_moves(&env, nodes, &store).await;
        wait_for_removals(&env, &store).await;
        for number in 0..50 {
            check_content(&store, &key(number), large(number)).await;
        }
    });
}

/// Waits until each disk has only the chunks that objects need on that disk.
async fn wait_for_removals(env: &Env, store: &Store) {
    let start = env.now();
    loop {
        let found = try_verify(store).await;
        let count = count_chunks(store).await;
        if let Ok((found, 0)) = &found
            && found.chunks == count
        {
            return;
        }
        assert!(env.now().since(start) < Duration::from_secs(200), "{count} chunks, {found:?}");
        env.sleep(Duration::from_secs(5)).await;
    }
}

/// Returns the number of chunks on all readable disks.
async fn count_chunks(store: &Store) -> u64 {
    let mut count = 0;
    for disk in store.readable_disks() {
        let mut after = None;
        loop {
            let (chunks, next) = store.list_chunks(disk, after).await.unwrap();
            count += chunks.len() as u64;
            after = next;
            if after.is_none() {
                break;
            }
        }
    }
    count
}

fn large(number: usize) -> Content {
    Content { seed: number as u64, len: 100_000 }
}

/// Adds disk 5 to the disks 0 to 4, each on its own node, and writes 50 objects with the code 2+1. The last
/// 30 are written while places move to the new disk, at the rate that `throttle` allows. `drive` also
/// receives the number of another disk that shares a partition with the new disk.
fn with_a_new_disk(throttle: Throttle, drive: impl AsyncFn(&Nodes, Env, u16) + Sync) {
    sweep(0..3, |seed| {
        let simulation = Simulation::new(seed);
        let plan = Plan { nodes: 5, cores: 1, disks_per_node: 1, coding: Coding::new(2, 1).unwrap() };
        let nodes = Nodes::format_fixed(&simulation, plan, 1);
        run_nodes(simulation, nodes, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            for number in 0..20 {
                put(&store, &key(number), large(number), WriteCondition::Always).await.unwrap();
            }
            store.change_topology(Change::SetThrottle(throttle)).await.unwrap();
            let topology = add(nodes, &store, &[5], |disks| Change::AddDisks { set: 0, disks }).await;
            let has_new = |partition: &&Partition| partition.places.iter().any(|place| place.disk == 5);
            let partition = topology.partitions.iter().find(has_new).unwrap();
            let beside = partition.places.iter().map(|place| place.disk).find(|disk| (1..5).contains(disk));
            nodes.store(&env, 5, 0).await;
            env.sleep(Duration::from_secs(5)).await;
            for number in 20..50 {
                put(&store, &key(number), large(number), WriteCondition::Always).await.unwrap();
            }
            drop(store);
            drive(nodes, env, beside.unwrap()).await;
        });
    });
}

/// A buffer that collects the log output.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The disk may stay full for days, and its node tries to start the replicas of all its partitions several
/// times a second.
#[test]
fn replicas_that_do_not_fit_on_a_new_disk_are_reported_once() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
    // With only one subscriber, `tracing` disables a line for all threads if another test's thread reaches it first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    tracing::subscriber::with_default(subscriber, || {
        run(0, async |nodes, env| {
            let store = with_bucket(nodes, &env).await;
            // The disks of the second new node get no places while data moves to the first new node.
            for node in [3, 4] {
                add(nodes, &store, &[node], |disks| Change::AddDisks { set: 0, disks }).await;
            }
            let places = || {
                let topology = store.topology();
                let all = topology.partitions.iter().flat_map(|partition| &partition.places);
                all.filter(|place| [8, 9].contains(&place.disk)).count()
            };
            let map = nodes.life(4).unwrap().map;
            while !(8..10).all(|disk| map.in_service(disk)) {
                env.sleep(Duration::from_millis(20)).await;
            }
            assert_eq!(places(), 0);
            for disk in ["/d1", "/d2"] {
                nodes.nodes[4].disk(disk).faults(DiskFaults { full: true, ..DiskFaults::default() });
            }
            let began = env.now();
            while places() == 0 {
                assert!(env.now().since(began) < Duration::from_secs(300), "the new disks stay empty");
                env.sleep(Duration::from_secs(1)).await;
                nodes.resolve_all();
            }
            env.sleep(Duration::from_secs(10)).await;
        });
    });
    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("cannot start a replica")).collect();
    assert!((1..=2).contains(&lines.len()), "{lines:?}");
}
