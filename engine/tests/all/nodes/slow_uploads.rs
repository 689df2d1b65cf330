//! An upload may need longer for one stripe than a disk keeps the chunks of a writer that has crashed.

use super::{run, run_nodes, three_nodes, with_bucket};
use crate::model::nodes::{Nodes, Plan};
use crate::model::{BUCKET, Body, Content, check_content, put_request};
use buckets_engine::api::{BodySource, Filling, ObjectError};
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::coding::Coding;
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

async fn upload_with_pause(nodes: &Nodes, env: Env) -> Result<(), ObjectError> {
    let store = with_bucket(nodes, &env).await;
    let mut body = Pausing { body: Body::new(CONTENT, 100_000), env, sent: 0 };
    store.put(put_request(BUCKET, "key", CONTENT), &mut body).await?;
    check_content(&store, "key", CONTENT).await;
    Ok(())
}

#[test]
fn the_disks_of_all_nodes_keep_the_chunks_of_an_upload_that_waits_for_a_stripe() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| upload_with_pause(nodes, env).await.unwrap());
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
            let uploaded = upload_with_pause(nodes, env).await;
            assert_eq!(uploaded.is_ok(), succeeds, "{uploaded:?}");
        });
    }
}
