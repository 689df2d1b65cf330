//! Disks of a format level below `LEVEL_OLDEST` are raised to that level before any client is served.

use super::{three_nodes, wait_until};
use crate::model::nodes::{Nodes, PORT};
use crate::model::{BUCKET, Content, check_content, put};
use buckets_engine::api::{KEYS_OF_PEOPLE_FORBIDDEN, WriteCondition};
use buckets_engine::node::VERSIONS;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::topology::{LEVEL_OLDEST, TOPOLOGY_FILE, TopologyJson};
use std::time::Duration;

/// The first format level at which people from an identity provider could create lasting keys.
const LEVEL_OF_LASTING_KEYS: u16 = 10;
/// The time within which the nodes would raise the level and store it.
const NOTICED: Duration = Duration::from_secs(10);

/// Runs `drive` with three stopped nodes that have run at an old level.
fn with_old_disks(seed: u64, level: u16, drive: impl AsyncFnOnce(&Simulation, &Nodes, &Env)) {
    let simulation = Simulation::new(seed);
    let plan = three_nodes();
    let topology = TopologyJson { level, ..plan.topology(&mut simulation.rng()) };
    let nodes = Nodes::format_as(&simulation, plan, topology, 0);
    let operator = simulation.node("operator");
    operator.run(0, async |env: Env| {
        (0..3).for_each(|node| start_release(&nodes, node, LEVEL_OLDEST));
        env.sleep(NOTICED).await;
        (0..3).for_each(|node| nodes.kill(node));
        drive(&simulation, &nodes, &env).await;
    });
    drop((nodes, operator));
    assert_eq!(simulation.end(), 0, "stopped cores are kept alive by reference cycles");
}

/// Starts a node that stands for the earlier release with this newest level. Like that release, a node without
/// maintenance elects leaders and loads the buckets at any level.
fn start_release(nodes: &Nodes, node: usize, newest_level: u16) {
    nodes.versions.replace(1..=newest_level);
    nodes.maintains.set(false);
    nodes.start(node);
    nodes.versions.replace(VERSIONS);
    nodes.maintains.set(true);
}

/// Returns the levels in the topology files of a node's two disks.
fn stored_levels(nodes: &Nodes, node: usize) -> [u16; 2] {
    ["d1", "d2"].map(|disk| {
        let file = nodes.nodes[node].peek_file(format!("/{disk}/.buckets.sys/{TOPOLOGY_FILE}")).unwrap();
        TopologyJson::parse(&file).unwrap().level
    })
}

/// Checks that a node has users only at the raised level, and that raising has not allowed lasting keys.
fn check_access(nodes: &Nodes, node: usize) {
    let Some(store) = nodes.life(node).and_then(|life| life.started(0)) else { return };
    if store.has_loaded_identities() || store.ready().is_ok() {
        assert_eq!(store.topology().level, LEVEL_OLDEST);
        let identities = store.newer_identities(&Default::default()).unwrap();
        let is_forbidden = identities.contains_key(KEYS_OF_PEOPLE_FORBIDDEN);
        assert_eq!(is_forbidden, nodes.topology.level < LEVEL_OF_LASTING_KEYS);
    }
}

/// Checks that the running nodes serve, and have stored the raised level.
async fn check_raised(nodes: &Nodes, env: &Env, running: &[usize]) {
    let content = Content { seed: running.len() as u64, len: 30_000 };
    let key = format!("key{}", running.len());
    for node in running {
        wait_until(env, "the node is ready", async || nodes.life(*node).unwrap().ready(0).is_some()).await;
    }
    env.sleep(NOTICED).await;
    let store = nodes.store(env, running[0], 0).await;
    if store.buckets().await.unwrap().is_empty() {
        store.create_bucket(BUCKET, "here").await.unwrap();
    }
    put(&store, &key, content, WriteCondition::Always).await.unwrap();
    for node in running {
        check_content(&nodes.store(env, *node, 1).await, &key, content).await;
        check_access(nodes, *node);
        assert_eq!(stored_levels(nodes, *node), [LEVEL_OLDEST; 2]);
    }
}

/// Starts the nodes in `new`, and checks that they write nothing, and why they are not ready.
async fn check_nothing_changes(nodes: &Nodes, env: &Env, new: &[usize], reasons: &[&str]) {
    let writes = || Vec::from_iter(new.iter().map(|node| nodes.nodes[*node].changing_ios()));
    let before = writes();
    new.iter().for_each(|node| drop(nodes.start(*node)));
    env.sleep(NOTICED).await;
    assert_eq!(writes(), before);
    for node in new {
        let why = nodes.life(*node).unwrap().why_not(0).unwrap();
        assert!(reasons.iter().all(|reason| why.contains(reason)), "{why}");
        check_access(nodes, *node);
    }
}

#[test]
fn a_majority_raises_the_level_in_spite_of_crashes_and_a_node_that_returns_follows() {
    sweep(0..60, |seed| {
        let level = 1 + (seed % 10) as u16;
        with_old_disks(seed, level, async |simulation, nodes, env| {
            let down = seed as usize % 3;
            let running = [(down + 1) % 3, (down + 2) % 3];
            for _ in 0..4 {
                for node in running {
                    nodes.start(node);
                    nodes.nodes[node].crash_at_io(1 + env.random_u64() % 80);
                }
                for _ in 0..env.random_u64() % 600 {
                    env.sleep(Duration::from_millis(5)).await;
                    running.iter().for_each(|node| check_access(nodes, *node));
                }
                for node in running {
                    nodes.nodes[node].cancel_crash();
                    nodes.crash(node);
                }
            }
            running.iter().for_each(|node| drop(nodes.start(*node)));
            check_raised(nodes, env, &running).await;

            assert_eq!(stored_levels(nodes, down), [level; 2]);
            nodes.start(down);
            check_raised(nodes, env, &[down, running[0], running[1]]).await;
            // A gateway starts with the level of the cluster file, which is never raised.
            let gateway = nodes.start_gateway(&simulation.node("gateway"));
            wait_until(env, "the gateway is ready", async || gateway.ready(0).is_some()).await;
            check_content(&gateway.ready(0).unwrap(), "key3", Content { seed: 3, len: 30_000 }).await;
        });
    });
}

#[test]
fn new_nodes_among_running_nodes_of_an_earlier_release_change_nothing_and_name_the_step() {
    sweep(0..16, |seed| {
        let (newest_level, step) = match seed % 2 {
            0 => (LEVEL_OLDEST, "version 0.4.0: run `bucketsctl upgrade finish`"),
            _ => (LEVEL_OLDEST - 1, "a version before 0.4.0: stop all nodes"),
        };
        // Two new nodes would be a majority.
        let (old, new) = [0, 1, 2].split_at(1 + seed as usize / 2 % 2);
        with_old_disks(seed, LEVEL_OLDEST - 2, async |_, nodes, env| {
            old.iter().for_each(|node| start_release(nodes, *node, newest_level));
            env.sleep(NOTICED).await;
            check_nothing_changes(nodes, env, new, &[&format!("node n1:{PORT} runs"), step]).await;
            for node in old {
                nodes.kill(*node);
                nodes.start(*node);
            }
            check_raised(nodes, env, &[0, 1, 2]).await;
        });
    });
}

#[test]
fn without_a_majority_nothing_changes_until_another_node_starts() {
    sweep(0..6, |seed| {
        with_old_disks(seed, 3, async |_, nodes, env| {
            let [first, second] = [seed as usize % 3, (seed as usize + 1) % 3];
            let ways_on = ["start the missing nodes", "0.4.0", "bucketsctl recover", "bucketsctl salvage"];
            check_nothing_changes(nodes, env, &[first], &ways_on).await;
            nodes.start(second);
            check_raised(nodes, env, &[first, second]).await;
        });
    });
}

/// A node with `MINIO_KMS_AUTO_ENCRYPTION` refuses to start if the fetched state has no deployment key.
#[test]
fn fetching_the_root_state_succeeds_only_once_the_node_has_that_state() {
    sweep(0..12, |seed| {
        with_old_disks(seed, 9, async |_, nodes, env| {
            nodes.start_all();
            let life = nodes.life(seed as usize % 3).unwrap();
            while life.started(0).is_none() {
                env.sleep(Duration::from_millis(5)).await;
            }
            let store = life.started(0).unwrap();
            let began = env.now();
            // This check fetches the root state whether or not the node is ready.
            while store.check_may_be_site().await.is_err() {
                assert!(env.now().since(began) < 6 * NOTICED, "the level is not raised");
                env.sleep(Duration::from_millis(5)).await;
            }
            assert!(store.has_loaded_identities());
        });
    });
}
