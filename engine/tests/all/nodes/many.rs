//! Large deployments, in which each node watches only some of the other nodes, and each disk stores only some
//! generations of the topology.

use super::{run, run_nodes, with_bucket};
use crate::model::nodes::{Nodes, Plan};
use crate::model::{Content, check_content, put};
use buckets_engine::api::WriteCondition;
use buckets_engine::map::{NodeMap, NodeState};
use buckets_env::Env;
use buckets_env::sim::{SimNode, Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::plan::Change;
use buckets_ring::topology::{Throttle, TopologyJson};
use futures::future::{join, join_all};
use std::sync::Arc;
use std::time::Duration;

/// The number of nodes: six sets of four nodes. The root group has its voters in the first three sets.
const NODES: usize = 24;
/// `NEAR` and `FAR` are nodes of two different sets without voters of the root group.
const NEAR: usize = 12;
const FAR: usize = 20;
const KEYS: u64 = 48;
/// The time after which a watched node that hangs is considered unreachable.
const NOTICED_AFTER: Duration = Duration::from_secs(5);

/// Runs `drive` on `NODES` nodes, starting at a time when [`NEAR`] does not watch [`FAR`].
fn run_many(seed: u64, drive: impl AsyncFnOnce(&Simulation, &Nodes, Env)) {
    let simulation = Simulation::new(seed);
    let plan = Plan { nodes: NODES, cores: 2, disks_per_node: 1, coding: Coding::new(2, 2).unwrap() };
    let nodes = Nodes::format(&simulation, plan);
    nodes.watch_at_most(4);
    run_nodes(simulation, nodes, async |simulation, nodes, env| {
        let is_spread = || map_of(nodes, NEAR).topology().root_partitions().len() == 3;
        within(&env, Duration::from_secs(10), is_spread).await;
        env.sleep(Duration::from_secs(1)).await;
        assert!(!map_of(nodes, NEAR).node(FAR as u16).is_watched());
        drive(simulation, nodes, env).await;
    });
}

fn map_of(nodes: &Nodes, node: usize) -> Arc<NodeMap> {
    nodes.life(node).unwrap().map
}

/// Returns whether `node` considers the disk of [`FAR`] to be in service.
fn has_far_disk(nodes: &Nodes, node: usize) -> bool {
    map_of(nodes, node).in_service(FAR as u16)
}

async fn within(env: &Env, limit: Duration, is_done: impl Fn() -> bool) {
    let began = env.now();
    while !is_done() {
        assert!(env.now().since(began) < limit, "it takes more than {limit:?}");
        env.sleep(Duration::from_millis(20)).await;
    }
}

fn cut_off(simulation: &Simulation, nodes: &Nodes, is_cut_off: impl Fn(usize) -> bool) {
    let side = |which: bool| -> Vec<&SimNode> {
        (0..NODES).filter(|node| is_cut_off(*node) == which).map(|node| &nodes.nodes[node]).collect()
    };
    simulation.partition(&side(true), &side(false));
}

fn content(number: u64) -> Content {
    Content { seed: number, len: 20_000 }
}

async fn put_all(nodes: &Nodes, env: &Env, node: usize, core: usize) {
    let store = &nodes.store(env, node, core).await;
    let put_one = |number: u64| async move {
        let key = format!("k{number}");
        // Retry once, because the outcome is unknown if the leader is lost during the write.
        if put(store, &key, content(number), WriteCondition::Always).await.is_err() {
            put(store, &key, content(number), WriteCondition::Always).await.unwrap();
        }
    };
    join_all((0..KEYS).map(put_one)).await;
}

async fn check_all(nodes: &Nodes, env: &Env, node: usize, core: usize) {
    let store = &nodes.store(env, node, core).await;
    join_all(
        (0..KEYS).map(async |number| check_content(store, &format!("k{number}"), content(number)).await),
    )
    .await;
}

#[test]
fn a_node_is_watched_while_it_is_used_or_away() {
    sweep(1..2, |seed| {
        run_many(seed, async |simulation, nodes, env| {
            with_bucket(nodes, &env).await;
            cut_off(simulation, nodes, |node| node == FAR);
            let noticed = within(&env, Duration::from_secs(3), || !has_far_disk(nodes, NEAR));
            join(put_all(nodes, &env, NEAR, 1), noticed).await;
            check_all(nodes, &env, NEAR, 1).await;
            simulation.heal_all();
            within(&env, Duration::from_secs(2), || has_far_disk(nodes, NEAR)).await;
            let is_forgotten = || !map_of(nodes, NEAR).node(FAR as u16).is_watched();
            within(&env, Duration::from_secs(40), is_forgotten).await;
        });
    });
}

#[test]
fn a_lost_node_is_in_the_first_status_and_all_idle_nodes_notice_it_within_a_round() {
    run_many(1, async |_, nodes, env| {
        nodes.crash(FAR);
        let status = nodes.store(&env, NEAR, 1).await.status_of_all().await.unwrap();
        let away = (0..NODES).filter(|node| status.nodes[*node].state != NodeState::Up);
        assert_eq!(away.collect::<Vec<_>>(), [FAR]);
        let all_say = |has| (0..NODES).all(|node| node == FAR || has_far_disk(nodes, node) == has);
        within(&env, Duration::from_millis(300) * NODES as u32 + NOTICED_AFTER, || all_say(false)).await;
        nodes.start(FAR);
        within(&env, Duration::from_secs(4), || all_say(true)).await;
    });
}

#[test]
fn nodes_that_miss_a_change_refuse_requests_until_they_have_it() {
    run_many(1, async |simulation, nodes, env| {
        let near = nodes.life(NEAR).unwrap();
        cut_off(simulation, nodes, |node| node >= NEAR);
        let store = nodes.store(&env, 0, 0).await;
        let change =
            store.change_topology(Change::SetThrottle(Throttle { paused: true, ..Throttle::default() }));
        let (changed, ()) = join(change, within(&env, NOTICED_AFTER, || near.ready(0).is_none())).await;
        let generation = changed.unwrap().generation;
        assert!(near.map.generation() < generation);
        // The root group's leader watches all nodes.
        let has_noticed = |node| (NEAR..NODES).all(|disk| !map_of(nodes, node).in_service(disk as u16));
        within(&env, Duration::from_secs(2), || (0..NEAR).any(has_noticed)).await;
        simulation.heal_all();
        within(&env, Duration::from_secs(2), || near.ready(0).is_some()).await;
        assert_eq!(near.map.generation(), generation);
    });
}

#[test]
fn nodes_start_with_topologies_that_lack_the_splits_of_other_sets() {
    sweep(0..2, |seed| {
        let plan = Plan { nodes: 15, cores: 1, disks_per_node: 1, coding: Coding::new(2, 1).unwrap() };
        run(seed, plan, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            put_all(nodes, &env, 0, 0).await;
            within(&env, Duration::from_secs(10), || store.topology().root_partitions().len() == 3).await;
            // Each set has three partitions, which do not split while a disk of the set is down.
            nodes.crash(9);
            nodes.crash(12);
            env.sleep(Duration::from_secs(2)).await;
            store.change_topology(Change::SplitPartitions { partitions: 15 }).await.unwrap();
            within(&env, Duration::from_secs(60), || store.topology().splits.done == 9).await;
            env.sleep(Duration::from_secs(1)).await;
            nodes.start(9);
            within(&env, Duration::from_secs(60), || store.topology().splits.done == 12).await;
            env.sleep(Duration::from_secs(3)).await;
            let newest = store.topology();
            let mut older = 0;
            for (node, machine) in nodes.nodes.iter().enumerate().take(plan.nodes) {
                let file = machine.peek_file("/d1/.buckets.sys/topology.json").unwrap();
                let stored = TopologyJson::parse(&file).unwrap();
                older += usize::from(stored.generation < newest.generation);
                for (number, partition) in newest.partitions.iter().enumerate() {
                    let is_own = partition.places.iter().any(|place| usize::from(place.disk) == node);
                    assert!(!is_own || stored.partitions.get(number) == Some(partition));
                }
            }
            assert!(older >= 9, "{older} disks have an older topology");
            drop(store);
            (0..plan.nodes).filter(|node| *node != 12).for_each(|node| nodes.crash(node));
            nodes.start_all();
            check_all(nodes, &env, 0, 0).await;
            within(&env, Duration::from_secs(60), || map_of(nodes, 0).topology().splits.done == 15).await;
            check_all(nodes, &env, 12, 0).await;
        });
    });
}
