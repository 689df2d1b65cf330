//! The machine of a node is cloned. Only one of the two processes may act as the node.

use super::{run, three_nodes, wait_until_complete, with_bucket};
use crate::model::nodes::{Life, Nodes, PORT, Plan};
use crate::model::{Content, check_content, put};
use buckets_engine::api::WriteCondition;
use buckets_engine::map::NodeState;
use buckets_engine::object::store::Store;
use buckets_engine::report::work;
use buckets_env::Env;
use buckets_env::sim::{SimNode, sweep};
use buckets_ring::coding::Coding;
use std::net::SocketAddr;
use std::time::Duration;

/// Long enough for all timeouts of connections, and for elections.
const SETTLE: Duration = Duration::from_secs(12);
const LARGE: Content = Content { seed: 1, len: 300_000 };
const INLINE: Content = Content { seed: 2, len: 10 };

fn plan(nodes: usize, disks_per_node: usize) -> Plan {
    Plan { nodes, cores: 2, disks_per_node, coding: Coding::new(2, 1).unwrap() }
}

/// Checks that writes to several partitions fail through the process `life`.
pub(super) async fn check_writes_fail(life: &Life) {
    let store = life.started(0).unwrap();
    for (number, content) in [LARGE, INLINE].repeat(4).into_iter().enumerate() {
        let written = put(&store, &format!("cloned{number}"), content, WriteCondition::Always).await;
        assert!(written.is_err(), "a second process of a node has acknowledged a write");
    }
}

async fn check_refused(life: &Life, expected: &str) {
    check_writes_fail(life).await;
    let reason = life.why_not(0).unwrap();
    assert!(reason.contains(expected), "{reason}");
}

async fn check_serves(nodes: &Nodes, env: &Env, node: usize) {
    let store = env.timeout(SETTLE, nodes.store(env, node, 0)).await.unwrap();
    put(&store, "k", LARGE, WriteCondition::Always).await.unwrap();
    check_content(&store, "k", LARGE).await;
}

/// Returns the message of the first node that reports a clone, if any.
async fn reported_clone(store: &Store) -> Option<String> {
    let status = store.status_of_all().await.unwrap();
    let mut reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    let clone = reports.find_map(|report| report.failing.get(work::ACCEPT_CLONE))?;
    Some(format!("{}: {}", clone.subject, clone.error))
}

/// Makes the first two nodes resolve the name of the third node to `machine`.
fn resolve_third_to(nodes: &Nodes, machine: &SimNode) {
    (0..2).filter_map(|node| nodes.life(node)).for_each(|life| resolve_third_at(&life, machine));
}

fn resolve_third_at(life: &Life, machine: &SimNode) {
    let (_, third) = life.map.nodes().find(|(_, node)| node.host() == "n3").unwrap();
    third.set_address(SocketAddr::new(machine.ip(), PORT));
}

/// In the plan with two nodes, each node alone holds a majority of the voters of some groups.
#[test]
fn a_clone_is_refused_and_reported_while_its_original_serves() {
    sweep(0..4, |seed| {
        for plan in [plan(3, 1), plan(2, 3)] {
            run(seed, plan, async |simulation, nodes, env| {
                let store = with_bucket(nodes, &env).await;
                wait_until_complete(&env, nodes).await;
                let node = seed as usize % plan.nodes;
                let machine = simulation.node("clone");
                let clone = nodes.start_clone(node, &machine).await;
                env.sleep(SETTLE).await;
                check_refused(&clone, "refused as a clone").await;
                check_serves(nodes, &env, node).await;
                let report = reported_clone(&store).await.unwrap();
                let expected = format!("n{}:{PORT}: a process at {} ", node + 1, machine.ip());
                assert!(report.starts_with(&expected), "{report}");

                machine.crash();
                env.sleep(SETTLE).await;
                assert_eq!(reported_clone(&store).await, None);
            });
        }
    });
}

#[test]
fn a_clone_does_not_take_the_place_of_an_original_that_is_paused_or_off() {
    sweep(0..4, |seed| {
        run(seed, plan(3, 1), async |simulation, nodes, env| {
            with_bucket(nodes, &env).await;
            nodes.nodes[2].pause(SETTLE * 2);
            let clone = nodes.start_clone(2, &simulation.node("clone")).await;
            env.sleep(SETTLE).await;
            check_refused(&clone, "to reach this process").await;

            // After a restart, the other nodes have forgotten which process they accepted, and the clone
            // connects to them first.
            (0..3).for_each(|node| nodes.crash(node));
            (0..2).for_each(|node| drop(nodes.start(node)));
            env.sleep(SETTLE).await;
            check_refused(&clone, "to reach this process").await;

            nodes.start(2);
            env.sleep(SETTLE).await;
            check_refused(&clone, "refused as a clone").await;
            check_serves(nodes, &env, 2).await;
        });
    });
}

#[test]
fn a_process_that_gets_the_name_supersedes_the_former_one_only_once_that_is_silent() {
    sweep(0..4, |seed| {
        run(seed, plan(3, 1), async |simulation, nodes, env| {
            with_bucket(nodes, &env).await;
            wait_until_complete(&env, nodes).await;
            let original = nodes.life(2).unwrap();
            let machine = simulation.node("clone");
            let clone = nodes.start_clone(2, &machine).await;
            resolve_third_to(nodes, &machine);
            env.sleep(SETTLE).await;
            check_refused(&clone, "refused as a clone").await;
            assert_eq!(original.map.why_superseded(), None);

            nodes.nodes[2].suspend(SETTLE);
            env.sleep(SETTLE * 2).await;
            assert_eq!(clone.why_not(0), None);
            assert!(original.map.why_superseded().is_some());

            machine.crash();
            resolve_third_to(nodes, &nodes.nodes[2]);
            env.sleep(SETTLE).await;
            check_refused(&original, "superseded").await;

            nodes.kill(2);
            nodes.start(2);
            env.sleep(SETTLE).await;
            check_serves(nodes, &env, 2).await;
        });
    });
}

#[test]
fn a_restart_waits_for_no_timeout_and_is_no_clone() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            for stop in [Nodes::kill, Nodes::crash].repeat(3) {
                stop(nodes, 2);
                let life = nodes.start(2);
                env.sleep(Duration::from_millis(100)).await;
                assert!(life.map.nodes().all(|(_, node)| node.state() == NodeState::Up));
            }
            env.sleep(SETTLE / 2).await;
            assert_eq!(reported_clone(&store).await, None);
            check_serves(nodes, &env, 2).await;
        });
    });
}

#[test]
fn a_restarted_node_is_accepted_while_one_of_the_others_cannot_reach_it() {
    sweep(0..4, |seed| {
        run(seed, plan(3, 1), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            wait_until_complete(&env, nodes).await;
            nodes.crash(2);
            resolve_third_to(nodes, &simulation.node("former"));
            let life = nodes.start(2);
            env.sleep(SETTLE).await;
            check_refused(&life, "to reach this process").await;

            resolve_third_at(&nodes.life(0).unwrap(), &nodes.nodes[2]);
            env.sleep(SETTLE).await;
            assert_eq!(life.why_not(0), None);
            assert_eq!(reported_clone(&store).await, None);
        });
    });
}
