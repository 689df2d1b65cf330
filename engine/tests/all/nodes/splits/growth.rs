//! Partitions split by themselves when disks are added, and when they are large.

use super::{check_all, check_records, one_node, put_all, small_nodes};
use crate::model::nodes::{Nodes, Plan};
use crate::model::{BUCKET, Content, customer_key, put};
use crate::nodes::grow::{key, start_load_with};
use crate::nodes::{list_keys, pages_of, run, run_partition, wait_until, wait_until_complete, with_bucket};
use buckets_engine::api::WriteCondition;
use buckets_engine::object::get::ObjectReader;
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::sweep;
use buckets_ring::coding::Coding;
use buckets_ring::plan::Change;
use buckets_ring::topology::Splits;
use futures::stream::{self, StreamExt};
use std::time::Duration;

/// Makes a topology change under load. Afterwards each disk must have its share of the places, within 10%.
async fn grow(nodes: &Nodes, env: &Env, store: &Store, change: Change) {
    let stop = start_load_with(env, store.clone(), "busy", super::content);
    let partitions = store.topology().partitions.len();
    store.change_topology(change).await.unwrap();
    // Extend the wait with the number of disks, because hundreds of disks take minutes.
    let began = env.now();
    let time_max = Duration::from_secs(2) * store.topology().disks().count() as u32;
    while !nodes.are_complete() && env.now().since(began) < time_max {
        env.sleep(Duration::from_millis(200)).await;
    }
    wait_until_complete(env, nodes).await;
    stop.set(true);
    let topology = store.topology();
    assert!(topology.partitions.len() > partitions);
    let places = || topology.partitions.iter().flat_map(|partition| &partition.places);
    let share = places().count() as f64 / topology.disks().count() as f64;
    for (.., disk) in topology.disks() {
        let count = places().filter(|place| place.disk == disk.number).count();
        assert!((count as f64 / share - 1.0).abs() <= 0.1, "disk {} has {count} of {share}", disk.number);
    }
    check_all(store, 0).await;
    check_records(store).await;
}

#[test]
fn a_fifth_disk_gets_its_share() {
    let plan = Plan { disks_per_node: 4, coding: Coding::new(2, 2).unwrap(), ..one_node() };
    run(0, plan, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        put_all(&store, 0).await;
        let disks = nodes.format_added(0, &["/d5"]).await;
        grow(nodes, &env, &store, Change::AddDisks { set: 0, disks }).await;
    });
}

#[test]
fn one_partition_grows_to_three_sets() {
    run_partition(0, small_nodes(), async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        put_all(&store, 0).await;
        for path in ["/d2", "/d3"] {
            let mut disks = Vec::new();
            for node in 0..3 {
                disks.extend(nodes.format_added(node, &[path]).await);
            }
            grow(nodes, &env, &store, Change::AddSet { disks }).await;
        }
    });
}

/// The garbage record of an object stays with the partition that had its key, while the halves of that
/// partition move to different sets. Leaders change too.
#[test]
fn downloads_of_replaced_objects_go_on_while_a_set_is_added() {
    const DOWNLOADS: usize = 24;
    let old = |number: usize| Content { seed: 2 + 6 * number as u64, len: 60_000 };
    sweep(0..3, |seed| {
        run_partition(seed, small_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let reader = nodes.store(&env, 1, 0).await;
            let mut random = simulation.rng();
            let mut streams = Vec::new();
            for number in 0..DOWNLOADS {
                put(&store, &key(number), old(number), WriteCondition::Always).await.unwrap();
                let opened = reader.open(BUCKET, &key(number), None).await.unwrap();
                let opened = customer_key(old(number)).into_iter().fold(opened, ObjectReader::unlocked_by);
                streams.push(opened.read(0..old(number).len));
            }
            // Replace only a few objects, so that some halves have no garbage. Garbage would keep the former
            // disks of a half from being emptied.
            let early = random.below(DOWNLOADS as u64) as usize;
            for number in [early, (early + 1) % DOWNLOADS, (early + 2) % DOWNLOADS] {
                put_empty(&store, number).await;
            }
            let mut disks = Vec::new();
            for node in 0..3 {
                disks.extend(nodes.format_added(node, &["/d2"]).await);
            }
            store.change_topology(Change::AddSet { disks }).await.unwrap();
            for _ in 0..4 {
                env.sleep(Duration::from_millis(random.below(3000))).await;
                put_empty(&store, random.below(DOWNLOADS as u64) as usize).await;
            }
            nodes.kill(2);
            env.sleep(Duration::from_millis(random.below(5000))).await;
            nodes.start(2);
            env.sleep(Duration::from_secs(60)).await;
            assert!(store.topology().splits.done > 0);
            for (number, mut stream) in streams.into_iter().enumerate() {
                let mut bytes = Vec::new();
                while let Some(block) = stream.next().await.unwrap() {
                    bytes.extend_from_slice(&block);
                }
                assert!(bytes == old(number).bytes(), "{number}");
            }
            wait_until_complete(&env, nodes).await;
            check_records(&store).await;
        });
    });
}

async fn put_empty(store: &Store, number: usize) {
    put(store, &key(number), Content { seed: 2, len: 0 }, WriteCondition::Always).await.unwrap();
}

#[test]
fn a_partition_with_too_many_versions_splits_by_itself() {
    /// The number of versions per partition that `Limits::SMALL` allows before a split.
    const VERSIONS_MAX: usize = 3000;
    let plan = Plan { disks_per_node: 2, coding: Coding::new(1, 1).unwrap(), ..one_node() };
    run_partition(0, plan, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        stream::iter(0..VERSIONS_MAX).for_each_concurrent(64, |number| put_empty(&store, number)).await;
        env.sleep(Duration::from_secs(65)).await;
        assert_eq!(store.topology().splits, Splits::default());
        put_empty(&store, VERSIONS_MAX).await;
        wait_until(&env, "the partition has split", async || store.topology().splits.done > 0).await;
        env.sleep(Duration::from_secs(65)).await;
        assert_eq!(store.topology().splits, Splits { done: 1, left: 0 });
        assert_eq!(list_keys(&store, pages_of(1000)).await.unwrap().len(), VERSIONS_MAX + 1);
        assert_eq!(store.usage(BUCKET).await.unwrap().objects, VERSIONS_MAX as u64 + 1);
    });
}

/// The test grows to 20 disks, or to `BUCKETS_GROWN_DISKS`. With 400 disks it takes seven simulated minutes,
/// 11 GB of memory and half an hour of real time.
#[test]
fn a_deployment_grows_set_by_set() {
    let goal = std::env::var("BUCKETS_GROWN_DISKS").map_or(20, |disks| disks.parse().unwrap());
    let plan = Plan { disks_per_node: 4, coding: Coding::new(2, 2).unwrap(), ..one_node() };
    run(0, plan, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        put_all(&store, 0).await;
        let mut count: usize = 4;
        while count < goal {
            let added = (4 * count).min(goal - count);
            let paths: Vec<String> = (count..count + added).map(|disk| format!("/added{disk}")).collect();
            let disks = nodes.format_added(0, &paths.iter().map(String::as_str).collect::<Vec<_>>()).await;
            grow(nodes, &env, &store, Change::AddSet { disks }).await;
            count += added;
        }
        assert_eq!(store.topology().disks().count(), goal);
    });
}
