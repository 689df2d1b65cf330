//! Several simulated nodes: any of them serves all requests, and any M disks or their nodes may fail.

mod cached_reads;
mod clocks;
mod clones;
mod connections;
mod deployment_key;
mod drain;
mod dry_recovery;
mod empty_disks;
mod faults;
mod grow;
mod hard_disks;
mod hot_objects;
mod identities;
mod joins;
mod key_reload;
mod links;
mod listings;
mod long_uploads;
mod lost_chunks;
mod lost_root;
mod lost_sets;
mod many;
mod master_keys;
mod moved;
mod narrow_parts;
mod needed_disks;
mod old_copy;
mod pace;
mod packs;
mod raising;
mod rebalance;
mod recode;
mod recovery;
mod removals;
mod renames;
mod repairs;
mod shared_reads;
mod sharing;
mod slow;
mod slow_uploads;
mod splits;
mod status;
mod suspended;
mod throttle;
mod unavailable;
mod unreferenced_chunks;
mod upgrade;
mod usage;
mod versions;
mod widening;

use crate::model::nodes::{Nodes, Plan};
use crate::model::{BUCKET, Body, Content, check_content, complete, put, put_request, read, upload};
use buckets_engine::api::{
    BucketDocument, ListEntry, ListRequest, ListUploadsRequest, ObjectError, PutRequest, SettingsChange,
    WriteCondition,
};
use buckets_engine::counters::CoreCounters;
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{Fault, Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::id::GroupId;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{join, join_all};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

fn three_nodes() -> Plan {
    Plan { nodes: 3, cores: 2, disks_per_node: 2, coding: Coding::new(4, 2).unwrap() }
}

/// Runs a deployment, and `drive` on a separate machine.
fn run(seed: u64, plan: Plan, drive: impl AsyncFnOnce(&Simulation, &Nodes, Env)) {
    let simulation = Simulation::new(seed);
    let nodes = Nodes::format(&simulation, plan);
    run_nodes(simulation, nodes, drive);
}

/// As [`run`], with partitions that do not split when disks are added.
fn run_fixed(seed: u64, plan: Plan, drive: impl AsyncFnOnce(&Simulation, &Nodes, Env)) {
    let simulation = Simulation::new(seed);
    let nodes = Nodes::format_fixed(&simulation, plan, 0);
    run_nodes(simulation, nodes, drive);
}

/// As [`run`], with one partition in one set.
fn run_partition(seed: u64, plan: Plan, drive: impl AsyncFnOnce(&Simulation, &Nodes, Env)) {
    run_partitions(seed, plan, 1, drive);
}

/// As [`run`], with the given number of partitions in one set.
fn run_partitions(seed: u64, plan: Plan, partitions: u16, drive: impl AsyncFnOnce(&Simulation, &Nodes, Env)) {
    let simulation = Simulation::new(seed);
    let topology = plan.with_one_set(partitions, &mut simulation.rng());
    let nodes = Nodes::format_as(&simulation, plan, topology, 0);
    run_nodes(simulation, nodes, drive);
}

fn run_nodes(simulation: Simulation, nodes: Nodes, drive: impl AsyncFnOnce(&Simulation, &Nodes, Env)) {
    nodes.start_all();
    let operator = simulation.node("operator");
    operator.run(0, async |env: Env| drive(&simulation, &nodes, env).await);
    drop((nodes, operator));
    assert_eq!(simulation.end(), 0, "stopped cores are kept alive by reference cycles");
}

/// Creates the bucket, and returns the store of the first node.
async fn with_bucket(nodes: &Nodes, env: &Env) -> Store {
    let store = nodes.store(env, 0, 0).await;
    store.create_bucket(BUCKET, "here").await.unwrap();
    store
}

#[test]
fn objects_written_to_one_node_are_readable_from_all() {
    sweep(0..5, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let first = nodes.store(&env, 0, 0).await;
            first.create_bucket(BUCKET, "here").await.unwrap();
            let lens = [0, 1, 5000, 20_000, 300_000, 3_000_000];
            for (number, len) in lens.into_iter().enumerate() {
                let content = Content { seed: number as u64, len };
                let store = nodes.store(&env, number % 3, number % 2).await;
                put(&store, &format!("k{number}"), content, WriteCondition::Always).await.unwrap();
            }
            for node in 0..3 {
                let store = nodes.store(&env, node, 1).await;
                for (number, len) in lens.into_iter().enumerate() {
                    check_content(&store, &format!("k{number}"), Content { seed: number as u64, len }).await;
                }
                let page = store.list(BUCKET, ListRequest { max_keys: 100, ..Default::default() }).await;
                let keys = |entry: ListEntry| match entry {
                    ListEntry::Object(object) => object.key.to_string(),
                    ListEntry::Prefix(prefix) => panic!("{prefix} without a delimiter"),
                };
                let keys: Vec<String> = page.unwrap().entries.into_iter().map(keys).collect();
                assert_eq!(keys, ["k0", "k1", "k2", "k3", "k4", "k5"]);
            }
        });
    });
}

#[test]
fn listings_over_many_partitions_equal_one_sorted_list() {
    sweep(0..3, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            // The keys of a common prefix are in one partition, in some partitions, or in all partitions.
            let mut keys: Vec<String> = (0..360)
                .map(|n| match n % 3 {
                    0 => format!("{}/{n}", n % 7),
                    1 => format!("{n}/{}/{n}", n % 5),
                    _ => format!("{n}"),
                })
                .collect();
            keys.sort();
            join_all(keys.iter().map(async |key| {
                let content = Content { seed: 2, len: 0 };
                put(&store, key, content, WriteCondition::Always).await.unwrap();
            }))
            .await;
            for (prefix, delimiter) in
                [("", None), ("", Some("/")), ("1/", Some("/")), ("1", Some("/")), ("2", None)]
            {
                let rolled_up = |key: &String| {
                    let rest = key.strip_prefix(prefix)?;
                    let cut = delimiter.and_then(|delimiter| rest.find(delimiter));
                    Some(cut.map_or(key.clone(), |at| key[..=prefix.len() + at].to_owned()))
                };
                let mut expected: Vec<String> = keys.iter().filter_map(rolled_up).collect();
                expected.dedup();
                for max_keys in [1, 2, 7, 50, 1000] {
                    let mut listed = Vec::new();
                    let mut after = None;
                    loop {
                        let request = ListRequest {
                            prefix: prefix.to_owned(),
                            delimiter: delimiter.map(str::to_owned),
                            after,
                            max_keys,
                            ..ListRequest::default()
                        };
                        let page = store.list(BUCKET, request).await.unwrap();
                        assert!(page.entries.len() == max_keys || page.next.is_none());
                        listed.extend(page.entries.into_iter().map(|entry| match entry {
                            ListEntry::Object(object) => object.key.to_string(),
                            ListEntry::Prefix(prefix) => prefix,
                        }));
                        after = page.next;
                        if after.is_none() {
                            break;
                        }
                    }
                    assert_eq!(listed, expected, "{prefix:?}, {delimiter:?}, pages of {max_keys}");
                }
            }
        });
    });
}

/// For each listing, a core collects the entries of all partitions.
#[test]
fn many_listings_take_little_memory() {
    const HEADER_BYTES: usize = 500;
    let plan = Plan { nodes: 3, cores: 1, disks_per_node: 8, coding: Coding::new(4, 2).unwrap() };
    run(1, plan, async |simulation, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        join_all((0..480).map(async |number| {
            let content = Content { seed: 2, len: 0 };
            let headers = vec![("x-amz-meta-a".to_owned(), "v".repeat(HEADER_BYTES))];
            let request = PutRequest { headers, ..put_request(BUCKET, &format!("{number}"), content) };
            store.put(request, &mut Body::new(content, 1)).await.unwrap();
        }))
        .await;
        env.sleep(Duration::from_secs(1)).await;

        // Only the entries that fit into the page are sent, rather than a full page from each partition.
        let before = simulation.network_counts().bytes;
        let request = ListRequest { max_keys: 1000, with_metadata: true, ..ListRequest::default() };
        let page = store.list(BUCKET, request).await.unwrap();
        let bytes = simulation.network_counts().bytes - before;
        assert!(page.entries.len() > 30 && page.next.is_some());
        assert!(bytes < 128 << 10, "{bytes} bytes");

        // Only 64 listings run concurrently on a core, so five times as many listings take much longer.
        let list = async |count: usize| {
            let began = env.now();
            let request = || ListRequest { max_keys: 1, ..ListRequest::default() };
            join_all((0..count).map(async |_| store.list(BUCKET, request()).await.unwrap())).await;
            env.now().since(began)
        };
        let few = list(64).await;
        let many = list(320).await;
        assert!(many > 3 * few, "{few:?}, {many:?}");
    });
}

/// The nodes agree even after the leader of the root group was lost. This includes the node that was down
/// during the changes.
#[test]
fn all_nodes_have_the_same_buckets_and_documents() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            with_bucket(nodes, &env).await;
            let mut names = vec![BUCKET.to_owned()];
            for round in 0..4 {
                let away = (round + seed as usize) % 3;
                nodes.crash(away);
                let writer = nodes.store(&env, (away + 1) % 3, 0).await;
                let text = Bytes::from(format!("round={round}"));
                let bucket = writer.bucket(BUCKET).await.unwrap();
                while writer.set_document(&bucket, BucketDocument::Tagging, Some(text.clone())).await.is_err()
                {
                    env.sleep(Duration::from_millis(200)).await;
                }
                for number in 0..3 {
                    names.push(format!("b{round}-{number}"));
                    while !matches!(
                        writer.create_bucket(&names[names.len() - 1], "here").await,
                        Ok(_) | Err(ObjectError::BucketExists)
                    ) {
                        env.sleep(Duration::from_millis(200)).await;
                    }
                }
                names.sort();
                let removed = names.swap_remove(1);
                while !matches!(writer.delete_bucket(&removed).await, Ok(()) | Err(ObjectError::NoSuchBucket))
                {
                    env.sleep(Duration::from_millis(200)).await;
                }
                names.sort();
                nodes.start(away);
                for node in [away, (away + 1) % 3, (away + 2) % 3] {
                    let reader = nodes.store(&env, node, 1).await;
                    let found = reader.document(BUCKET, BucketDocument::Tagging).await;
                    assert_eq!(found.as_ref(), Ok(&Some(text.clone())));
                    let mut listed: Vec<String> =
                        reader.buckets().await.unwrap().iter().map(|bucket| bucket.name.clone()).collect();
                    listed.sort();
                    assert_eq!(listed, names);
                }
            }
            let store = nodes.store(&env, 0, 0).await;
            store.delete_bucket(BUCKET).await.unwrap();
            store.create_bucket(BUCKET, "here").await.unwrap();
            assert_eq!(store.document(BUCKET, BucketDocument::Tagging).await, Ok(None));
        });
    });
}

/// Returns the sum of the counters of all nodes that are ready.
async fn counters(nodes: &Nodes) -> CoreCounters {
    let mut sum = CoreCounters::default();
    for node in 0..nodes.plan.nodes {
        if let Some(store) = nodes.life(node).and_then(|life| life.ready(0)) {
            sum.add(store.status().await.unwrap().own.counters);
        }
    }
    sum
}

/// Waits until every disk is complete.
async fn wait_until_complete(env: &Env, nodes: &Nodes) {
    for _ in 0..600 {
        if nodes.are_complete() {
            return;
        }
        env.sleep(Duration::from_millis(200)).await;
    }
    let states = |node: usize| {
        let map = nodes.life(node).unwrap().map;
        map.disks_of(map.own).map(|(_, disk)| (disk.state(), disk.reason())).collect::<Vec<_>>()
    };
    panic!("still incomplete: {:?}", (0..nodes.plan.nodes).map(states).collect::<Vec<_>>());
}

/// Waits until `is_done`. Panics after two minutes.
async fn wait_until(env: &Env, what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let began = env.now();
    while !is_done().await {
        assert!(env.now().since(began) < Duration::from_secs(120), "waited in vain until {what}");
        env.sleep(Duration::from_millis(200)).await;
    }
}

/// Returns the names of the background work that keeps failing on any node.
async fn failing_work(nodes: &Nodes, env: &Env) -> Vec<String> {
    let mut failing = Vec::new();
    for node in 0..nodes.plan.nodes {
        failing.extend(nodes.store(env, node, 0).await.status().await.unwrap().own.failing.into_keys());
    }
    failing
}

/// The entries of all pages of a listing.
async fn list_all(store: &Store, mut request: ListRequest) -> Result<Vec<ListEntry>, ObjectError> {
    let mut entries = Vec::new();
    loop {
        let page = store.list(BUCKET, request.clone()).await?;
        assert!(page.entries.len() == request.max_keys || page.next.is_none());
        entries.extend(page.entries);
        if page.next.is_none() {
            return Ok(entries);
        }
        (request.after, request.after_version) = (page.next, page.next_version);
    }
}

/// Returns the keys and common prefixes of all pages of a listing.
async fn list_keys(store: &Store, request: ListRequest) -> Result<Vec<String>, ObjectError> {
    let text = |entry: ListEntry| match entry {
        ListEntry::Object(object) => object.key.to_string(),
        ListEntry::Prefix(prefix) => prefix,
    };
    Ok(list_all(store, request).await?.into_iter().map(text).collect())
}

/// Returns a request for pages of `max_keys` entries.
fn pages_of(max_keys: usize) -> ListRequest {
    ListRequest { max_keys, ..ListRequest::default() }
}

/// Starts to read the object `key` like a client that takes a block every half second. Returns a channel that
/// receives the bytes.
fn read_slowly(store: Store, env: Env, len: u64) -> oneshot::Receiver<Vec<u8>> {
    let (done, received) = oneshot::channel();
    env.clone().spawn(async move {
        let mut stream = store.open(BUCKET, "key", None).await.unwrap().read(0..len);
        let mut bytes = Vec::new();
        while let Some(block) = stream.next().await.unwrap() {
            bytes.extend_from_slice(&block);
            env.sleep(Duration::from_millis(500)).await;
        }
        done.send(bytes).unwrap();
    });
    received
}

/// The gateway reads slowly, like its client.
#[test]
fn chunks_read_by_a_gateway_are_removed_afterwards() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let old = Content { seed: 8, len: 20_000_000 };
            let new = Content { seed: 9, len: 1000 };
            put(&store, "key", old, WriteCondition::Always).await.unwrap();
            let sim = simulation.node("gateway");
            let life = nodes.start_gateway(&sim);
            let gateway = loop {
                match life.ready(0) {
                    Some(gateway) => break gateway,
                    None => env.sleep(Duration::from_millis(5)).await,
                }
            };
            let received = read_slowly(gateway, sim.env(0), old.len);
            env.sleep(Duration::from_secs(2)).await;
            put(&store, "key", new, WriteCondition::Always).await.unwrap();
            assert!(received.await.unwrap() == old.bytes());
            let freed = || async { counters(nodes).await.chunks_freed };
            let mut waited = 0;
            while freed().await < 6 {
                waited += 1;
                assert!(waited < 300, "chunks that are no longer read were not removed");
                env.sleep(Duration::from_secs(1)).await;
            }
        });
    });
}

/// During a read, the connection to one of the other nodes fails. If that node leads the key's partition, the
/// reader cannot ask it to keep the chunks.
#[test]
fn a_read_of_a_replaced_object_returns_the_old_bytes_or_fails() {
    let read_to_end = AtomicUsize::new(0);
    // With the first seed the reader can reach the leader.
    sweep(4..6, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let old = Content { seed: 8, len: 20_000_000 };
            let new = Content { seed: 9, len: 1000 };
            put(&store, "key", old, WriteCondition::Always).await.unwrap();
            let reader = nodes.store(&env, 2, 0).await;
            let (done, received) = oneshot::channel();
            let inside = nodes.nodes[2].env(0);
            nodes.nodes[2].env(0).spawn(async move {
                let mut stream = reader.open(BUCKET, "key", None).await.unwrap().read(0..old.len);
                let mut bytes = Vec::new();
                let outcome = loop {
                    match stream.next().await {
                        Ok(Some(block)) => bytes.extend_from_slice(&block),
                        ended => break ended.map(drop),
                    }
                    inside.sleep(Duration::from_secs(1)).await;
                };
                done.send((bytes, outcome)).unwrap();
            });
            env.sleep(Duration::from_secs(2)).await;
            let cut_off = seed as usize % 2;
            simulation.partition(&[&nodes.nodes[2]], &[&nodes.nodes[cut_off]]);
            env.sleep(Duration::from_secs(3)).await;
            // Write through the node that is connected to both other nodes, because the reader's own node may
            // lead the key's partition.
            let writer = nodes.store(&env, 1 - cut_off, 0).await;
            while put(&writer, "key", new, WriteCondition::Always).await.is_err() {
                env.sleep(Duration::from_millis(200)).await;
            }
            let (bytes, outcome) = received.await.unwrap();
            assert!(old.bytes().starts_with(&bytes));
            assert!(outcome.is_err() || bytes.len() as u64 == old.len);
            read_to_end.fetch_add(usize::from(outcome.is_ok()), Ordering::Relaxed);
        });
    });
    assert!(read_to_end.into_inner() > 0);
}

/// More disks than the code tolerates are marked as emptied, although they still have all their chunks.
#[test]
fn chunks_of_unknown_state_are_read_if_no_others_are_left() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let content = Content { seed: 3, len: 300_000 };
            for number in 0..8 {
                put(&store, &format!("k{number}"), content, WriteCondition::Always).await.unwrap();
            }
            for node in [1, 2] {
                nodes.crash(node);
                for path in ["/d1", "/d2"] {
                    nodes.mark_emptied(node, path).await;
                }
                nodes.start(node);
                nodes.store(&env, node, 0).await;
            }
            assert!(!nodes.are_complete());
            wait_until_complete(&env, nodes).await;
            for number in 0..8 {
                check_content(&store, &format!("k{number}"), content).await;
            }
        });
    });
}

#[test]
fn a_write_survives_the_loss_of_a_node() {
    sweep(0..24, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let content = Content { seed: 2, len: 3_000_000 };
            let gone = async {
                env.sleep(Duration::from_micros(seed % 128 * 1500)).await;
                nodes.kill(1);
            };
            let write = put(&store, "key", content, WriteCondition::Always);
            let (written, ()) = join(write, gone).await;
            match written {
                Ok(()) => {
                    check_content(&store, "key", content).await;
                }
                // The manifest was being sent to the lost node.
                Err(error) => assert_eq!(error.to_string(), "unavailable: the outcome is unknown"),
            }
        });
    });
}

/// The other voters receive each entry before the leader's disk fails to flush it.
#[test]
fn an_upload_survives_the_loss_of_the_disk_that_leads() {
    sweep(0..2, |seed| {
        let cores = 1 + seed as usize % 2;
        let plan = Plan { nodes: 1, cores, disks_per_node: 4, coding: Coding::new(2, 2).unwrap() };
        for flushes in 0..8 {
            run_partition(seed, plan, async |_, nodes, env| {
                let store = with_bucket(nodes, &env).await;
                // Wait until the preferred leader leads.
                env.sleep(Duration::from_secs(10)).await;
                let leader = store.topology().partitions[0].places[0].disk;
                nodes.nodes[0].disk(format!("/d{}", leader + 1)).inject_fault(Fault::Flush, flushes);
                let content = Content { seed: 2, len: 20_000 };
                let (upload, parts) = upload(&store, "key", content).await.unwrap();
                complete(&store, "key", upload, parts, WriteCondition::Always).await.unwrap();
                check_content(&store, "key", content).await;
            });
        }
    });
}

/// A core must not skip the disks of the restarted node just because its last attempt to connect failed.
#[test]
fn all_cores_use_a_node_as_soon_as_it_is_back() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            with_bucket(nodes, &env).await;
            let store = nodes.store(&env, 0, 1).await;
            let content = Content { seed: 1, len: 300_000 };
            put(&store, "before", content, WriteCondition::Always).await.unwrap();
            nodes.kill(2);
            env.sleep(Duration::from_secs(10)).await;
            nodes.start(2);
            let map = nodes.life(0).unwrap().map;
            while !map.disks().all(|(disk, _)| map.in_service(disk)) {
                env.sleep(Duration::from_millis(1)).await;
            }
            let before = counters(nodes).await.chunks_unplaced;
            put(&store, "after", content, WriteCondition::Always).await.unwrap();
            assert_eq!(counters(nodes).await.chunks_unplaced, before);
        });
    });
}

/// A gateway is connected to all nodes, but the nodes are split into two halves. So all disks are in service,
/// but there is no leader.
#[test]
fn reads_succeed_if_two_halves_have_no_leader() {
    let four = Plan { nodes: 4, cores: 1, disks_per_node: 1, coding: Coding::new(2, 2).unwrap() };
    sweep(0..6, |seed| {
        run(seed, four, async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let content = Content { seed, len: 30_000 };
            put(&store, "key", content, WriteCondition::Always).await.unwrap();
            let gateway = nodes.start_gateway(&simulation.node("gateway"));
            // Wait until the voters have stored the committed entries.
            env.sleep(Duration::from_secs(3)).await;
            let gateway = gateway.ready(0).unwrap();
            let [a, b, c, d] = [0, 1, 2, 3].map(|node| &nodes.nodes[node]);
            simulation.partition(&[a, b], &[c, d]);
            env.sleep(Duration::from_secs(5)).await;
            check_content(&gateway, "key", content).await;
            let other = Content { seed, len: 10 };
            assert!(put(&gateway, "key", other, WriteCondition::Always).await.is_err());
        });
    });
}

/// A gateway without a connection to the root group's leader does not learn that a bucket was removed and created again.
#[test]
fn a_removed_bucket_is_not_read_instead_of_its_successor() {
    sweep(0..6, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let cut_off = seed as usize % 3;
            let store = nodes.store(&env, (cut_off + 1) % 3, 0).await;
            store.create_bucket(BUCKET, "old").await.unwrap();
            upload(&store, "key", Content { seed, len: 100 }).await.unwrap();
            let sim = simulation.node("gateway");
            let life = nodes.start_gateway(&sim);
            env.sleep(Duration::from_secs(2)).await;
            let gateway = life.ready(0).unwrap();
            simulation.partition(&[&sim], &[&nodes.nodes[cut_off]]);
            env.sleep(Duration::from_secs(3)).await;
            store.delete_bucket(BUCKET).await.unwrap();
            store.create_bucket(BUCKET, "new").await.unwrap();
            for key in 0..6 {
                let content = Content { seed, len: 100 };
                put(&store, &format!("key-{key}"), content, WriteCondition::Always).await.unwrap();
            }
            // The gateway learns from the first answer that the bucket was removed.
            let uploads = ListUploadsRequest { max_uploads: 10, ..ListUploadsRequest::default() };
            if seed % 2 == 0
                && let Ok(page) = gateway.list_uploads(BUCKET, uploads).await
            {
                assert_eq!(page.uploads, []);
            }
            let page = ListRequest { max_keys: 10, ..ListRequest::default() };
            for key in 0..6 {
                let found = gateway.head(BUCKET, &format!("key-{key}"), None).await;
                assert!(matches!(found, Ok(_) | Err(ObjectError::Unavailable(_))), "{found:?}");
            }
            if let Ok(page) = gateway.list(BUCKET, page).await {
                assert_eq!(page.entries.len(), 6);
            }
        });
    });
}

/// A gateway is not notified at once that a bucket was removed and created again.
#[test]
fn a_gateway_writes_to_the_successor_of_a_removed_bucket() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let life = nodes.start_gateway(&simulation.node("gateway"));
            env.sleep(Duration::from_secs(2)).await;
            let gateway = life.ready(0).unwrap();
            let content = Content { seed, len: 100 };
            for number in 0..8 {
                store.delete_bucket(BUCKET).await.unwrap();
                store.create_bucket(BUCKET, "here").await.unwrap();
                let (id, parts) = upload(&store, "key", content).await.unwrap();
                let write = async || match number % 4 {
                    0 => put(&gateway, "key", content, WriteCondition::Always).await,
                    1 => complete(&gateway, "key", id, parts.clone(), WriteCondition::Always).await,
                    2 => {
                        let bucket = gateway.bucket(BUCKET).await?;
                        let tags = Bytes::from_static(b"a=b");
                        gateway.set_document(&bucket, BucketDocument::Tagging, Some(tags)).await
                    }
                    _ => {
                        let bucket = gateway.bucket(BUCKET).await?;
                        gateway.change_settings(&bucket, SettingsChange::Lifecycle(None)).await
                    }
                };
                while let Err(error) = write().await {
                    assert!(matches!(error, ObjectError::Unavailable(_)), "{error:?}");
                }
                store.delete(BUCKET, "key", None, WriteCondition::Always).await.unwrap();
            }
        });
    });
}

/// A new bucket with the same name exists, so the answer must not be `NoSuchBucket`. The retried request is
/// then authorized against the new bucket.
#[test]
fn a_read_that_was_allowed_for_a_removed_bucket_is_to_be_repeated() {
    run(0, three_nodes(), async |simulation, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let life = nodes.start_gateway(&simulation.node("gateway"));
        env.sleep(Duration::from_secs(2)).await;
        let gateway = life.ready(0).unwrap();
        let mut outdated = 0;
        for _ in 0..8 {
            let removed = store.bucket(BUCKET).await.unwrap().id;
            // Brings the gateway up to date.
            gateway.buckets().await.unwrap();
            store.delete_bucket(BUCKET).await.unwrap();
            store.create_bucket(BUCKET, "here").await.unwrap();
            if gateway.cached_bucket(BUCKET).is_some_and(|known| known.id == removed) {
                outdated += 1;
                let found = gateway.only(removed).head(BUCKET, "key", None).await;
                assert!(matches!(found, Err(ObjectError::Unavailable(_))), "{found:?}");
            }
        }
        assert!(outdated > 0);
    });
}

#[test]
fn a_minority_returns_no_outdated_data() {
    sweep(0..6, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let content = Content { seed: 2, len: 30_000 };
            put(&store, "key", content, WriteCondition::Always).await.unwrap();
            let cut_off = nodes.store(&env, 2, 0).await;
            simulation.partition(&[&nodes.nodes[2]], &[&nodes.nodes[0], &nodes.nodes[1]]);
            let newer = Content { seed: 4, len: 40_000 };
            while put(&store, "key", newer, WriteCondition::Always).await.is_err() {
                env.sleep(Duration::from_millis(100)).await;
            }
            // Requests fail even before the node notices that the other nodes are unreachable.
            assert!(read(&cut_off, "key").await.is_err());
            assert!(put(&cut_off, "key", content, WriteCondition::Always).await.is_err());
            env.sleep(Duration::from_secs(4)).await;
            store.create_bucket("another", "here").await.unwrap();
            assert!(cut_off.buckets().await.is_err() && cut_off.bucket("another").await.is_err());
            let page = ListRequest { max_keys: 10, ..ListRequest::default() };
            assert!(cut_off.list(BUCKET, page).await.is_err());
            simulation.heal_all();
            env.sleep(Duration::from_secs(20)).await;
            assert_eq!(cut_off.buckets().await.unwrap().len(), 2);
            check_content(&cut_off, "key", newer).await;
        });
    });
}

/// The client received errors for its deletions, and has since written the keys again through another node.
#[test]
fn deletions_that_were_given_up_delete_nothing_later() {
    const KEYS: usize = 12;
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let old = Content { seed: 2, len: 30_000 };
            let new = Content { seed: 4, len: 40_000 };
            let keys: Vec<String> = (0..KEYS).map(|number| format!("k{number}")).collect();
            // Write through node 2, so that it has connections to all leaders when it is cut off.
            let cut_off = nodes.store(&env, 2, 0).await;
            for key in &keys {
                put(&cut_off, key, old, WriteCondition::Always).await.unwrap();
            }
            simulation.partition(&[&nodes.nodes[2]], &[&nodes.nodes[0], &nodes.nodes[1]]);
            let changes = keys.iter().map(async |key| {
                let deleted = cut_off.delete(BUCKET, key, None, WriteCondition::Always).await;
                while put(&store, key, new, WriteCondition::Always).await.is_err() {
                    env.sleep(Duration::from_millis(100)).await;
                }
                deleted.is_err()
            });
            let heals = async {
                env.sleep(Duration::from_secs(4)).await;
                simulation.heal_all();
            };
            let (given_up, ()) = join(join_all(changes), heals).await;
            assert!(given_up.contains(&true));
            env.sleep(Duration::from_secs(20)).await;
            for key in &keys {
                let found = read(&store, key).await.unwrap();
                assert!(found.is_some_and(|found| found.bytes == new.bytes()), "{key} was deleted");
            }
        });
    });
}

#[test]
fn a_hanging_node_with_m_disks_delays_requests_only_briefly() {
    sweep(0..6, |seed| {
        let plan = Plan { nodes: 3, cores: 1, disks_per_node: 4, coding: Coding::new(8, 4).unwrap() };
        run(seed, plan, async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let content = Content { seed: 2, len: 3_000_000 };
            put(&store, "key", content, WriteCondition::Always).await.unwrap();
            // Read through another node, because the first node has the object in its cache.
            let reader = nodes.store(&env, 1, 0).await;
            simulation.partition(&[&nodes.nodes[2]], &[&nodes.nodes[0], &nodes.nodes[1]]);
            let start = env.now();
            let reads = async {
                check_content(&reader, "key", content).await;
                env.now().since(start)
            };
            let writes = join_all((0..4).map(|number| {
                let env = &env;
                let store = &store;
                async move {
                    let outcome = put(store, &format!("new{number}"), content, WriteCondition::Always).await;
                    if let Err(error) = outcome {
                        assert_eq!(error.to_string(), "unavailable: the outcome is unknown");
                    }
                    env.now().since(start)
                }
            }));
            let (read_took, writes_took) = join(reads, writes).await;
            // If the hanging node led the partition, another node must be elected first.
            assert!(read_took < Duration::from_secs(5), "{read_took:?}");
            assert!(writes_took.iter().all(|took| *took < Duration::from_secs(6)), "{writes_took:?}");
        });
    });
}

#[test]
fn writes_continue_soon_after_the_loss_of_a_leader() {
    sweep(0..24, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let content = Content { seed: 2, len: 3000 };
            put(&store, "first", content, WriteCondition::Always).await.unwrap();
            // Wait until each partition is led by its preferred leader.
            env.sleep(Duration::from_secs(10) + Duration::from_millis(37 * (seed % 128))).await;
            if seed % 2 == 1 {
                simulation.partition(&[&nodes.nodes[2]], &[&nodes.nodes[0], &nodes.nodes[1]])
            } else {
                nodes.kill(2)
            }
            let start = env.now();
            let writes = (0..40).map(|number| {
                let env = &env;
                let store = &store;
                async move {
                    let key = format!("k{number}");
                    while put(store, &key, content, WriteCondition::Always).await.is_err() {
                        env.sleep(Duration::from_millis(10)).await;
                    }
                    env.now().since(start)
                }
            });
            let slowest = join_all(writes).await.into_iter().max().unwrap();
            assert!(slowest < Duration::from_millis(1500), "{slowest:?}");
        });
    });
}

/// Each waiting write would otherwise query the other voters 200 times a second.
#[test]
fn writes_that_wait_for_a_new_leader_rarely_ask_for_it() {
    const WRITES: u64 = 40;
    sweep(0..2, |seed| {
        run_partition(seed, three_nodes(), async |_, nodes, env| {
            with_bucket(nodes, &env).await;
            // Wait until the preferred leader leads.
            env.sleep(Duration::from_secs(10)).await;
            let map = nodes.life(0).unwrap().map;
            let leader = map.core_of(map.voters(GroupId::partition(0)).next().unwrap()).unwrap();
            let leader = usize::from(leader.node);
            let store = nodes.store(&env, (leader + 1) % 3, 0).await;
            let attempts = async || store.status().await.unwrap().own.counters.leader_requests_retried;
            let before = attempts().await;
            nodes.kill(leader);
            let content = Content { seed: 2, len: 3000 };
            let writes = (0..WRITES).map(async |number| {
                while put(&store, &format!("k{number}"), content, WriteCondition::Always).await.is_err() {
                    env.sleep(Duration::from_millis(10)).await;
                }
            });
            join_all(writes).await;
            let attempts = attempts().await - before;
            assert!(attempts < 100 * WRITES, "{attempts} attempts");
        });
    });
}

/// A virtual machine is suspended, with its clock stopped, in the middle of a write. It resumes after the
/// other nodes have abandoned the write's chunks.
#[test]
fn abandoned_parts_are_not_committed() {
    sweep(0..3, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let writer = nodes.store(&env, 2, 0).await;
            env.sleep(Duration::from_secs(5)).await;
            let content = Content { seed, len: 300_000 };
            let (done, outcome) = oneshot::channel();
            nodes.nodes[2].env(0).spawn(async move {
                let _ = done.send(if seed % 2 == 0 {
                    put(&writer, "key", content, WriteCondition::Always).await.map(|()| None)
                } else {
                    upload(&writer, "key", content).await.map(Some)
                });
            });
            env.sleep(Duration::from_micros(500 * (seed % 128))).await;
            nodes.nodes[2].suspend(Duration::from_secs(60));
            let outcome = outcome.await.unwrap();
            env.sleep(Duration::from_secs(5)).await;
            if let Ok(Some((upload, parts))) = &outcome {
                complete(&store, "key", *upload, parts.clone(), WriteCondition::Always).await.unwrap();
            }
            let found = read(&store, "key").await.unwrap();
            assert!(found.is_some() || outcome.is_err());
            assert!(found.is_none_or(|found| found.bytes == content.bytes()));
        });
    });
}
