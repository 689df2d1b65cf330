//! Objects that cannot be read because some of their chunks are damaged while a disk is away.

use super::{counters, run_partition, with_bucket};
use crate::model::nodes::{Nodes, Plan};
use crate::model::{BUCKET, Content, PACK_AFTER, check_content, put, read};
use buckets_engine::api::WriteCondition;
use buckets_engine::message::ScrubChange;
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::sweep;
use buckets_ring::coding::Coding;
use std::time::Duration;

const LARGE: Content = Content { seed: 1, len: 300_000 };
const SMALL: Content = Content { seed: 2, len: 3000 };

fn six_nodes() -> Plan {
    Plan { nodes: 6, cores: 1, disks_per_node: 1, coding: Coding::new(4, 2).unwrap() }
}

async fn named(store: &Store) -> Vec<String> {
    let reports = store.status_of_all().await.unwrap().nodes.into_iter().filter_map(|node| node.report);
    reports.flat_map(|report| report.unreadable).collect()
}

async fn wait_until_named(env: &Env, store: &Store) -> Vec<String> {
    let began = env.now();
    while named(store).await.is_empty() {
        assert!(env.now().since(began) < Duration::from_secs(60), "no object is named");
        env.sleep(Duration::from_secs(1)).await;
    }
    named(store).await
}

/// Stops the last node, and damages all chunks on the first `damaged` nodes.
async fn break_disks(env: &Env, nodes: &Nodes, damaged: usize) {
    nodes.kill(5);
    env.sleep(Duration::from_secs(5)).await;
    (0..damaged).for_each(|node| nodes.damage_chunks(node, "/d1"));
}

#[test]
fn an_object_is_named_once_a_read_or_a_scrub_has_found_it_unreadable_and_until_its_disk_is_back() {
    sweep(0..4, |seed| {
        run_partition(seed, six_nodes(), async |_, nodes, env| {
            put(&with_bucket(nodes, &env).await, "key", LARGE, WriteCondition::Always).await.unwrap();
            // The node that has written the object may have it in its cache.
            let store = nodes.store(&env, 3, 0).await;
            break_disks(&env, nodes, 2).await;
            if seed % 2 == 0 {
                assert!(read(&store, "key").await.is_err());
            } else {
                store.change_scrubs(ScrubChange::Start).await;
            }
            let [name] = &wait_until_named(&env, &store).await[..] else { panic!("several names") };
            assert!(
                name.starts_with(&format!("{BUCKET}/key, version null: ")) && name.contains("n6:"),
                "{name}"
            );
            for _ in 0..100 {
                env.sleep(Duration::from_secs(1)).await;
                assert_eq!(named(&store).await.len(), 1);
            }
            assert_eq!(counters(nodes).await.parts_unrepairable, 0, "the disk may return");

            nodes.start(5);
            nodes.store(&env, 5, 0).await;
            env.sleep(Duration::from_secs(2)).await;
            assert_eq!(named(&store).await, [""; 0]);
            check_content(&store, "key", LARGE).await;
        });
    });
}

#[test]
fn an_object_that_can_be_read_without_the_disk_is_not_named() {
    run_partition(0, six_nodes(), async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        put(&store, "key", LARGE, WriteCondition::Always).await.unwrap();
        break_disks(&env, nodes, 1).await;
        store.change_scrubs(ScrubChange::Start).await;
        for _ in 0..60 {
            env.sleep(Duration::from_millis(500)).await;
            assert_eq!(named(&store).await, [""; 0]);
        }
        assert_eq!(counters(nodes).await.chunks_repaired, 1);
    });
}

#[test]
fn the_small_objects_in_a_pack_are_named_by_their_keys() {
    run_partition(0, six_nodes(), async |_, nodes, env| {
        nodes.pack_after.set(Some(PACK_AFTER));
        for node in 0..6 {
            nodes.kill(node);
            nodes.start(node);
        }
        let writer = with_bucket(nodes, &env).await;
        for number in 0..200 {
            put(&writer, &format!("small{number}"), SMALL, WriteCondition::Always).await.unwrap();
        }
        let began = env.now();
        while counters(nodes).await.bodies_packed == 0 {
            assert!(env.now().since(began) < Duration::from_secs(300), "nothing is packed");
            env.sleep(Duration::from_secs(1)).await;
        }
        env.sleep(Duration::from_secs(5)).await;
        break_disks(&env, nodes, 2).await;
        writer.change_scrubs(ScrubChange::Start).await;
        let names = wait_until_named(&env, &writer).await;
        assert!(names.iter().all(|name| name.starts_with(&format!("{BUCKET}/small"))), "{names:?}");
    });
}
