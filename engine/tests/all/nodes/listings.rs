//! A listing asks each core once, however many partitions it leads.

use super::{list_keys, pages_of, run_partitions, with_bucket};
use crate::model::nodes::Plan;
use crate::model::{BUCKET, Content, put};
use buckets_engine::api::{ListRequest, WriteCondition};
use buckets_engine::object::store::Store;
use buckets_ring::coding::Coding;
use futures::future::join_all;
use std::time::Duration;

const PARTITIONS: u16 = 64;

/// `keys` are sorted.
async fn check_listings(store: &Store, keys: &[String]) {
    let rolled_up = |key: &String| key.split_inclusive('/').next().unwrap().to_owned();
    let mut prefixes: Vec<String> = keys.iter().map(rolled_up).collect();
    prefixes.dedup();
    for max_keys in [7, 50, 1000] {
        assert_eq!(list_keys(store, pages_of(max_keys)).await.unwrap(), keys);
        let request = ListRequest { delimiter: Some("/".to_owned()), ..pages_of(max_keys) };
        assert_eq!(list_keys(store, request).await.unwrap(), prefixes);
    }
}

#[test]
fn listings_over_many_partitions_need_few_messages_and_survive_the_loss_of_a_node() {
    let plan = Plan { nodes: 3, cores: 1, disks_per_node: 1, coding: Coding::new(2, 1).unwrap() };
    run_partitions(0, plan, PARTITIONS, async |simulation, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        // Common prefixes with keys in many partitions, and keys between them.
        let key = |n: usize| if n % 4 == 3 { n.to_string() } else { format!("{}/{n}", n % 7) };
        let mut keys: Vec<String> = (0..200).map(key).collect();
        keys.sort();
        join_all(keys.iter().map(async |key| {
            put(&store, key, Content { seed: 2, len: 0 }, WriteCondition::Always).await.unwrap();
        }))
        .await;
        env.sleep(Duration::from_secs(3)).await;
        check_listings(&store, &keys).await;

        // Heartbeats are sent during some of them.
        let mut fewest = u64::MAX;
        for _ in 0..5 {
            let before = simulation.network_counts().segments;
            assert_eq!(store.list(BUCKET, pages_of(10)).await.unwrap().entries.len(), 10);
            fewest = fewest.min(simulation.network_counts().segments - before);
            env.sleep(Duration::from_millis(37)).await;
        }
        assert!(fewest < u64::from(PARTITIONS) / 2, "{fewest} segments for a page");

        // At first the others still take it for the leader of a third of the partitions.
        nodes.kill(2);
        check_listings(&store, &keys).await;
        env.sleep(Duration::from_secs(3)).await;
        check_listings(&nodes.store(&env, 1, 0).await, &keys).await;
    });
}
