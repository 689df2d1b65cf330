//! An upgrade can be finished once every node supports the next format level. From then on, nodes that do not
//! support this level are refused.

use super::three_nodes;
use crate::model::nodes::{Nodes, PORT};
use crate::model::{BUCKET, Content, check_content, put, read};
use buckets_engine::api::WriteCondition;
use buckets_engine::map::NodeState;
use buckets_engine::object::status::PeerStatus;
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::plan::Change;
use buckets_ring::topology::{LEVEL_NEWEST, LEVEL_OLDEST};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The format level of the deployment before the upgrade.
const FORMER: u16 = LEVEL_OLDEST;
/// The protocol versions that the previous release supports.
const OLD: RangeInclusive<u16> = FORMER..=FORMER;
const NEW: RangeInclusive<u16> = FORMER..=LEVEL_NEWEST;
/// The time within which every node learns the state of the other nodes, and stores its topology on its
/// disks.
const NOTICED: Duration = Duration::from_secs(5);

fn start(nodes: &Nodes, node: usize, versions: RangeInclusive<u16>) {
    nodes.kill(node);
    nodes.versions.replace(versions);
    nodes.start(node);
}

fn level_of(nodes: &Nodes, node: usize) -> u16 {
    nodes.life(node).unwrap().map.topology().level
}

/// Returns the state of `node` as `asked` sees it, and how many connections between the two were refused
/// because of the version.
async fn refused(asked: &Store, node: usize) -> (NodeState, u64) {
    let PeerStatus { state, link, .. } = asked.status().await.unwrap().nodes.swap_remove(node);
    let kinds = link.unwrap().refused.values();
    (state, kinds.into_iter().find(|(kind, _)| *kind == "version").unwrap().1)
}

#[test]
fn an_upgrade_ends_when_all_nodes_are_new_and_then_old_ones_are_refused() {
    sweep(0..6, |seed| {
        let simulation = Simulation::new(seed);
        let mut nodes = Nodes::format(&simulation, three_nodes());
        nodes.topology.level = FORMER;
        let operator = simulation.node("operator");
        operator.run(0, async |env: Env| upgrade(&simulation, &nodes, &env, seed as usize % 3).await);
        drop((nodes, operator));
        assert_eq!(simulation.end(), 0, "cores that ended hold themselves");
    });
}

/// Upgrades the three nodes. `late` is the node that is upgraded last.
async fn upgrade(simulation: &Simulation, nodes: &Nodes, env: &Env, late: usize) {
    let asked = (late + 1) % 3;
    for node in 0..3 {
        nodes.write_topology(node, &nodes.topology).await;
    }
    (0..3).filter(|node| *node != late).for_each(|node| start(nodes, node, NEW));
    start(nodes, late, OLD);
    let gateway = nodes.start_gateway(&simulation.node("gateway"));
    let store = nodes.store(env, asked, 0).await;
    env.sleep(NOTICED).await;
    let name = format!("node n{}:{PORT} ", late + 1);
    let why = store.level_after_upgrade().await.unwrap_err().to_string();
    assert!(why.starts_with(&name) && why.contains("install the new version"), "{why}");
    // Until the upgrade is finished, old and new nodes work together.
    let content = Content { seed: 2, len: 30_000 };
    store.create_bucket(BUCKET, "here").await.unwrap();
    put(&nodes.store(env, late, 0).await, "key", content, WriteCondition::Always).await.unwrap();
    let gateway = gateway.ready(0).unwrap();
    check_content(&gateway, "key", content).await;

    nodes.kill(late);
    let why = store.level_after_upgrade().await.unwrap_err().to_string();
    assert!(why.starts_with(&name) && why.contains("does not answer"), "{why}");
    // The check waits for a node that has just started.
    start(nodes, late, NEW);
    assert_eq!(store.level_after_upgrade().await, Ok(LEVEL_NEWEST));
    assert_eq!(level_of(nodes, asked), FORMER);
    store.change_topology(Change::RaiseLevel { level: LEVEL_NEWEST }).await.unwrap();
    env.sleep(NOTICED).await;
    assert_eq!([0, 1, 2].map(|node| level_of(nodes, node)), [LEVEL_NEWEST; 3]);
    // The gateway runs the old version. It is refused although it was already connected.
    assert!(read(&gateway, "key").await.is_err());
    assert!(matches!(refused(&gateway, asked).await, (NodeState::Unreachable, 1..)));

    (0..3).for_each(|node| start(nodes, node, NEW));
    assert_eq!([0, 1, 2].map(|node| level_of(nodes, node)), [LEVEL_NEWEST; 3]);
    let store = nodes.store(env, asked, 0).await;
    check_content(&store, "key", content).await;
    env.sleep(NOTICED).await;
    assert_eq!(refused(&store, late).await, (NodeState::Up, 0));
    start(nodes, late, OLD);
    env.sleep(NOTICED).await;
    assert!(matches!(refused(&store, late).await, (NodeState::Unreachable, 1..)));
}
