//! An upload may need longer for one stripe than a disk keeps the chunks of a writer that has crashed.

use super::{grow, run, run_nodes, three_nodes, wait_until_complete, with_bucket};
use crate::model::nodes::{Nodes, Plan};
use crate::model::{BUCKET, Body, Content, check_content, put_request};
use buckets_engine::api::{BodySource, Filling, ObjectError};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::plan::Change;
use futures::future::{join, join_all};
use std::time::Duration;

const CONTENT: Content = Content { seed: 10, len: 3_000_000 };
/// The first stripes have been written by then.
const PAUSE_AT_BYTES: usize = 2_500_000;
/// A simulated disk drops an idle chunk after 40 seconds.
const PAUSE: Duration = Duration::from_secs(70);

/// A body that yields no bytes for a while, like the compressed form of a slow client's body.
struct Pausing {
    body: Body,
    env: Env,
    sent: usize,
}

impl BodySource for Pausing {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            let count = self.body.fill(buf).await?;
            if (self.sent..self.sent + count).contains(&PAUSE_AT_BYTES) {
                self.env.sleep(PAUSE).await;
            }
            self.sent += count;
            Ok(count)
        })
    }
}

async fn upload_with_pause(store: &Store, key: &str) -> Result<(), ObjectError> {
    let mut body = Pausing { body: Body::new(CONTENT, 100_000), env: store.env().clone(), sent: 0 };
    store.put(put_request(BUCKET, key, CONTENT), &mut body).await?;
    check_content(store, key, CONTENT).await;
    Ok(())
}

#[test]
fn the_disks_of_all_nodes_keep_the_chunks_of_an_upload_that_waits_for_a_stripe() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            upload_with_pause(&with_bucket(nodes, &env).await, "key").await.unwrap();
        });
    });
}

#[test]
fn moves_wait_for_an_upload_that_waits_for_a_stripe() {
    grow::run(0, async |nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let uploads = (0..6).map(async |number| upload_with_pause(&store, &grow::key(number)).await.unwrap());
        let grows = async {
            env.sleep(Duration::from_secs(2)).await;
            grow::add(nodes, &store, &[3, 4, 5], |disks| Change::AddSet { disks }).await;
            env.sleep(PAUSE - Duration::from_secs(10)).await;
            assert!(!nodes.are_complete(), "no move has waited for an upload");
            let mut reports =
                store.status_of_all().await.unwrap().nodes.into_iter().filter_map(|node| node.report);
            assert!(reports.any(|report| report.counters.moves_awaiting_uploads > 0));
        };
        join(join_all(uploads), grows).await;
        wait_until_complete(&env, nodes).await;
        for number in 0..6 {
            check_content(&store, &grow::key(number), CONTENT).await;
        }
    });
}

/// Nodes of the last release do not know the request that keeps a chunk open.
#[test]
fn before_the_upgrade_is_finished_only_the_disks_of_the_own_node_keep_the_chunks() {
    let one_node = Plan { nodes: 1, cores: 2, disks_per_node: 4, coding: Coding::new(2, 2).unwrap() };
    for (plan, succeeds) in [(one_node, true), (three_nodes(), false)] {
        let simulation = Simulation::new(0);
        let mut nodes = Nodes::format(&simulation, plan);
        nodes.topology.level = 12;
        simulation.node("operator").run(0, async |_: Env| {
            for node in 0..nodes.nodes.len() {
                nodes.write_topology(node, &nodes.topology).await;
            }
        });
        run_nodes(simulation, nodes, async |_, nodes, env| {
            let uploaded = upload_with_pause(&with_bucket(nodes, &env).await, "key").await;
            assert_eq!(uploaded.is_ok(), succeeds, "{uploaded:?}");
        });
    }
}
