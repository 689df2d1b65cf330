//! Uploads that take longer than the restarts of other nodes.

use super::{run, run_nodes, three_nodes, with_bucket};
use crate::model::nodes::{Nodes, PORT, Plan};
use crate::model::{BUCKET, Body, Content, check_content, put_request};
use buckets_engine::api::{BodySource, Filling, ObjectError};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::topology::TopologyJson;
use futures::future::{join, join_all};
use std::time::Duration;

/// With this seed, the body is plain and has a known length. So with `Pace::Even`, the first stripe is written
/// after 12 seconds.
const CONTENT: Content = Content { seed: 2, len: 6_000_000 };
const PIECE_BYTES: usize = 100_000;
const PIECES: u32 = (CONTENT.len / PIECE_BYTES as u64) as u32;
const SECOND: Duration = Duration::from_secs(1);
const STOP_LIMIT: Duration = Duration::from_secs(300);

/// How a client spreads its body over about a minute.
#[derive(Clone, Copy)]
enum Pace {
    Even,
    /// The client sends half of the body, and the rest a minute later. So the upload does not notice a restart
    /// by a failed write.
    WithPause,
}

struct SlowBody<'a> {
    body: Body,
    env: &'a Env,
    pace: Pace,
    pieces: u32,
}

impl BodySource for SlowBody<'_> {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            self.pieces += 1;
            match self.pace {
                Pace::Even => self.env.sleep(SECOND).await,
                Pace::WithPause if self.pieces == PIECES / 2 => self.env.sleep(SECOND * PIECES).await,
                Pace::WithPause => {}
            }
            self.body.fill(buf).await
        })
    }
}

async fn upload(env: &Env, store: &Store, pace: Pace) -> Result<(), ObjectError> {
    let mut body = SlowBody { body: Body::new(CONTENT, PIECE_BYTES), env, pace, pieces: 0 };
    store.put(put_request(BUCKET, "long", CONTENT), &mut body).await.map(drop)
}

/// Stops a node as the daemon does. Returns how long the node has waited for uploads.
async fn stop(env: &Env, nodes: &Nodes, node: usize, limit: Duration) -> Duration {
    let stores = join_all([0, 1].map(|core| nodes.store(env, node, core))).await;
    let began = env.now();
    join_all(stores.iter().map(|store| store.wait_for_uploads(limit))).await;
    let waited = env.now().since(began);
    join_all(stores.iter().map(Store::retire)).await;
    join_all(stores.iter().map(Store::close)).await;
    drop(stores);
    nodes.kill(node);
    env.sleep(SECOND / 2).await;
    waited
}

async fn start(env: &Env, nodes: &Nodes, node: usize) {
    nodes.start(node);
    nodes.store(env, node, 0).await;
    env.sleep(SECOND).await;
}

async fn restart(env: &Env, nodes: &Nodes, node: usize, limit: Duration) -> Duration {
    let waited = stop(env, nodes, node, limit).await;
    start(env, nodes, node).await;
    waited
}

async fn needed_by_uploads(store: &Store) -> Vec<u64> {
    let nodes = store.status_of_all().await.unwrap().nodes;
    nodes.into_iter().map(|node| node.report.unwrap().needed_by_uploads).collect()
}

#[test]
fn a_rolling_restart_fails_no_upload_through_another_node_or_a_gateway() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let observer = with_bucket(nodes, &env).await;
            let pace = if seed % 2 == 0 { Pace::Even } else { Pace::WithPause };
            let is_gateway = seed % 4 >= 2;
            let store = if is_gateway {
                let gateway = nodes.start_gateway(&simulation.node("gateway"));
                env.sleep(SECOND * 5).await;
                gateway.ready(1).unwrap()
            } else {
                nodes.store(&env, 0, 1).await
            };
            let maintenance = async {
                env.sleep(SECOND * 15).await;
                assert_eq!(needed_by_uploads(&observer).await, [0, 0, 0]);
                assert_eq!(restart(&env, nodes, 1, STOP_LIMIT).await, Duration::ZERO);
                assert_eq!(needed_by_uploads(&observer).await, [u64::from(is_gateway), 0, 1]);
                let waited = restart(&env, nodes, 2, STOP_LIMIT).await;
                assert!(SECOND * 30 < waited && waited < SECOND * 60, "{waited:?}");
            };
            join(upload(&env, &store, pace), maintenance).await.0.unwrap();
            assert_eq!(needed_by_uploads(&observer).await, [0, 0, 0]);
            check_content(&nodes.store(&env, 2, 0).await, "long", CONTENT).await;
        });
    });
}

/// No heartbeat fails, and the upload writes nothing meanwhile.
#[test]
fn an_upload_needs_the_other_nodes_after_a_node_has_restarted_at_once() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let maintenance = async {
                env.sleep(SECOND * 15).await;
                nodes.kill(1);
                nodes.start(1);
                nodes.store(&env, 1, 0).await;
                env.sleep(SECOND).await;
                assert!(restart(&env, nodes, 2, STOP_LIMIT).await > SECOND * 30);
            };
            join(upload(&env, &store, Pace::WithPause), maintenance).await.0.unwrap();
        });
    });
}

/// With 1+2, the chunk on one node is enough, so no node waits. But the copy that gives the part its
/// redundancy back needs the disks on which chunks have failed.
#[test]
fn an_upload_that_is_left_with_one_disk_is_copied_to_the_disks_that_are_back() {
    let plan = Plan { nodes: 3, cores: 2, disks_per_node: 1, coding: Coding::new(1, 2).unwrap() };
    run(0, plan, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let maintenance = async {
            env.sleep(SECOND * 15).await;
            for node in [1, 2] {
                assert_eq!(restart(&env, nodes, node, STOP_LIMIT).await, Duration::ZERO);
            }
        };
        join(upload(&env, &store, Pace::Even), maintenance).await.0.unwrap();
        check_content(&nodes.store(&env, 2, 0).await, "long", CONTENT).await;
    });
}

#[test]
fn a_stop_waits_no_longer_than_its_limit() {
    run(0, three_nodes(), async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let maintenance = async {
            env.sleep(SECOND * 15).await;
            restart(&env, nodes, 1, STOP_LIMIT).await;
            assert_eq!(restart(&env, nodes, 2, SECOND * 10).await.as_secs(), 10);
        };
        let (uploaded, ()) = join(upload(&env, &store, Pace::Even), maintenance).await;
        assert!(matches!(uploaded, Err(ObjectError::Unavailable(_))), "{uploaded:?}");
    });
}

#[test]
fn a_stop_does_not_wait_for_the_uploads_of_a_node_that_has_failed() {
    run(0, three_nodes(), async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let of_node = nodes.nodes[0].env(0);
        of_node.clone().spawn(async move { drop(upload(&of_node, &store, Pace::Even).await) });
        env.sleep(SECOND * 15).await;
        restart(&env, nodes, 1, STOP_LIMIT).await;
        let last = nodes.store(&env, 2, 0).await;
        nodes.kill(0);
        let began = env.now();
        last.wait_for_uploads(STOP_LIMIT).await;
        assert!((1..=5).contains(&env.now().since(began).as_secs()));
    });
}

/// The last release cannot read the message.
#[test]
fn before_the_upgrade_is_finished_only_upgraded_nodes_are_told_about_uploads() {
    for newest_level in [12, 13] {
        let simulation = Simulation::new(0);
        let topology = TopologyJson { level: 12, ..three_nodes().topology(&mut simulation.rng()) };
        let nodes = Nodes::format_as(&simulation, three_nodes(), topology, 0);
        run_nodes(simulation, nodes, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let versions = nodes.versions.replace(1..=newest_level);
            restart(&env, nodes, 2, STOP_LIMIT).await;
            nodes.versions.replace(versions);
            let maintenance = async {
                env.sleep(SECOND * 15).await;
                restart(&env, nodes, 1, STOP_LIMIT).await;
                assert_eq!(needed_by_uploads(&store).await, [0, 0, u64::from(newest_level == 13)]);
            };
            join(upload(&env, &store, Pace::Even), maintenance).await.0.unwrap();
        });
    }
}

#[test]
fn a_drain_waits_for_the_uploads_that_began_on_its_node_before_the_drain() {
    run(0, three_nodes(), async |_, nodes, env| {
        let observer = with_bucket(nodes, &env).await;
        let store = nodes.store(&env, 1, 1).await;
        let maintenance = async {
            env.sleep(SECOND).await;
            assert_eq!(needed_by_uploads(&observer).await[1], 0);
            observer.drain(&format!("n2:{PORT}"), true).await.unwrap();
            assert_eq!(needed_by_uploads(&observer).await[1], 1);
            env.sleep(SECOND * 30).await;
            let check = async {
                env.sleep(SECOND * 50).await;
                assert_eq!(needed_by_uploads(&observer).await[1], 0);
            };
            join(upload(&env, &store, Pace::Even), check).await.0.unwrap();
        };
        join(upload(&env, &store, Pace::Even), maintenance).await.0.unwrap();
    });
}

/// With 3+3, the four chunks on two nodes are enough to acknowledge the upload, but not to read it while one
/// of these nodes is stopped. The upload ends either before or after the first node is back.
#[test]
fn an_upload_with_few_chunks_can_be_read_while_the_next_node_is_stopped() {
    for ends_during_restart in [false, true] {
        let plan = Plan { coding: Coding::new(3, 3).unwrap(), ..three_nodes() };
        run(0, plan, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let maintenance = async {
                env.sleep(SECOND * 15).await;
                stop(&env, nodes, 1, STOP_LIMIT).await;
                if !ends_during_restart {
                    start(&env, nodes, 1).await;
                    stop(&env, nodes, 2, STOP_LIMIT).await;
                }
            };
            join(upload(&env, &store, Pace::Even), maintenance).await.0.unwrap();
            if ends_during_restart {
                start(&env, nodes, 1).await;
                assert_eq!(needed_by_uploads(&store).await, [0, 0, 1]);
                stop(&env, nodes, 2, STOP_LIMIT).await;
            }
            check_content(&nodes.store(&env, 1, 0).await, "long", CONTENT).await;
        });
    }
}
