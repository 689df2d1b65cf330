//! One simulated node: several cores, four disks with 2+2, many clients, and crashes at any write or flush.
//!
//! The model is a map. An acknowledged write must exist after every crash, with the same bytes; an interrupted write
//! exists completely or not at all; listings match reads.

use crate::model::{
    self, BUCKET, Body, Cluster, Content, INLINE_BYTES_MAX, Layout, check_content, complete, path, put,
    put_into, put_request, read, upload,
};
use crate::renames::rename;
use buckets_engine::api::{
    BodySource, Filling, IdentityChange, ListEntry, ListRequest, ObjectError, PutRequest, WriteCondition,
};
use buckets_engine::encryption::{GivenMasterKeys, MasterKeys};
use buckets_engine::map::DiskState;
use buckets_engine::node::NodeOptions;
use buckets_engine::object::get::CopySource;
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{DiskFaults, Fault, SimNode, Simulation, sweep, sweep_with_found};
use buckets_ring::coding::Coding;
use buckets_ring::id::GroupId;
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::Shared;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const CORES: usize = 2;
const DISKS: u8 = 4;

/// The possible contents of a key.
#[derive(Clone, Debug, Default)]
pub(crate) struct Key {
    acknowledged: Option<Content>,
    /// While a write is in doubt, the content that the key has if the write succeeded.
    attempt: Option<Option<Content>>,
}

pub(crate) type Model = Rc<RefCell<BTreeMap<String, Key>>>;

fn layout() -> Layout {
    Layout { cores: CORES, coding: Coding::new(2, 2).unwrap(), partitions: 4 }
}

fn start(node: &SimNode) -> Cluster {
    model::start(node, layout())
}

async fn put_multipart(store: &Store, key: &str, content: Content) -> Result<(), ObjectError> {
    let (upload, parts) = upload(store, key, content).await?;
    complete(store, key, upload, parts, WriteCondition::Always).await
}

/// The seed of an object's content, read from its headers; `None` if there is no object.
async fn version(store: &Store, key: &str) -> Result<Option<u64>, ObjectError> {
    match store.head(BUCKET, key, None).await {
        Ok(info) => Ok(info.headers.iter().find_map(|(_, value)| value.parse().ok())),
        Err(ObjectError::NoSuchKey) => Ok(None),
        Err(error) => Err(error),
    }
}

/// A client that writes, deletes and reads its own keys.
pub(crate) async fn client(store: Store, number: u64, seed: u64, model: Model, operations: u64) {
    let mut state = seed ^ (number + 1).wrapping_mul(0x2545_f491_4f6c_dd1d);
    let mut random = move |below: u64| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state % below
    };
    for _ in 0..operations {
        let key = format!("c{number}/k{}", random(4));
        let len = match random(6) {
            0 => 0,
            1 => random(200),
            2 | 3 => random(2 * INLINE_BYTES_MAX as u64),
            4 => random(100_000),
            _ => random(700_000),
        };
        let content = Content { seed: random(u64::MAX >> 1), len };
        let before = model.borrow().get(&key).cloned().unwrap_or_default();
        assert!(before.attempt.is_none());
        let attempt = |after: Option<Content>| {
            model.borrow_mut().entry(key.clone()).or_default().attempt = Some(after);
        };
        let record = |outcome: &Result<(), ObjectError>, after: Option<Content>| {
            let mut model = model.borrow_mut();
            let key = model.entry(key.clone()).or_default();
            match outcome {
                Ok(()) => {
                    key.acknowledged = after;
                    key.attempt = None;
                }
                Err(ObjectError::PreconditionFailed | ObjectError::NoSuchKey) => key.attempt = None,
                // The write may have taken effect; the next read decides.
                Err(_) => {}
            }
        };
        match random(10) {
            0..=4 => {
                attempt(Some(content));
                let outcome = put(&store, &key, content, WriteCondition::Always).await;
                record(&outcome, Some(content));
            }
            5 => {
                attempt(Some(content));
                let outcome = put(&store, &key, content, WriteCondition::IfAbsent).await;
                match before.acknowledged {
                    Some(_) => assert!(outcome.is_err(), "{key} existed"),
                    None => assert_ne!(outcome, Err(ObjectError::PreconditionFailed), "{key} did not exist"),
                }
                record(&outcome, Some(content));
            }
            6 => {
                attempt(Some(content));
                let outcome = put_multipart(&store, &key, content).await;
                record(&outcome, Some(content));
            }
            7 => {
                attempt(None);
                let outcome = store.delete(BUCKET, &key, None, WriteCondition::Always).await.map(drop);
                record(&outcome, None);
            }
            _ => check(&store, &key, &model).await,
        }
        let undecided = model.borrow().get(&key).is_some_and(|key| key.attempt.is_some());
        if undecided {
            check(&store, &key, &model).await;
        }
    }
}

/// Compares a key with the model, and decides whether an interrupted write took effect.
async fn check(store: &Store, key: &str, model: &Model) {
    let found = read(store, key).await.unwrap_or_else(|error| panic!("{key} cannot be read: {error}"));
    let mut model = model.borrow_mut();
    let expected = model.entry(key.to_owned()).or_default();
    let mut possible = vec![expected.acknowledged];
    possible.extend(expected.attempt.take());
    let is = |content: &Option<Content>| match (content, &found) {
        (None, None) => true,
        (Some(content), Some(found)) => content.seed == found.seed && content.bytes() == found.bytes,
        _ => false,
    };
    let Some(content) = possible.iter().copied().find(is) else {
        let found = found.map(|found| (found.seed, found.bytes.len()));
        panic!("{key} is {found:?}, expected one of {possible:?}");
    };
    expected.acknowledged = content;
}

pub(crate) async fn check_all(store: Store, model: Model) {
    let keys: Vec<String> = model.borrow().keys().cloned().collect();
    for key in &keys {
        check(&store, key, &model).await;
    }
    let mut listed = Vec::new();
    let mut after = None;
    loop {
        let request = ListRequest { after, max_keys: 3, ..ListRequest::default() };
        let page = store.list(BUCKET, request).await.unwrap();
        for entry in page.entries {
            match entry {
                ListEntry::Object(object) => listed.push((object.key.to_string(), object.size)),
                ListEntry::Prefix(prefix) => panic!("{prefix} without a delimiter"),
            }
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    let expected: Vec<(String, u64)> = model
        .borrow()
        .iter()
        .filter_map(|(key, state)| Some((key.clone(), state.acknowledged?.len)))
        .collect();
    assert_eq!(listed, expected);
}

fn crash_run(seed: u64, rounds: u64, clients: u64, operations: u64) {
    let (simulation, node) = model::new_node(seed, layout());
    let model: Model = Rc::default();
    let mut random = simulation.rng();
    start(&node).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
    });
    node.crash();
    for round in 0..rounds {
        let cluster = start(&node);
        if round + 1 < rounds {
            node.crash_at_io(1 + random.next_u64() % 400);
        }
        let for_clients = model.clone();
        let work = cluster.try_run((seed % CORES as u64) as usize, async |store| {
            check_all(store.clone(), for_clients.clone()).await;
            let tasks = (0..clients).map(|number| {
                client(store.clone(), number, seed.wrapping_add(round), for_clients.clone(), operations)
            });
            futures::future::join_all(tasks).await;
            check_all(store, for_clients.clone()).await;
        });
        if work.is_ok() {
            node.cancel_crash();
            node.crash();
        }
    }
    let cluster = start(&node);
    let last = model.clone();
    cluster.run(1, async |store| check_all(store, last).await);
}

#[test]
fn acknowledged_writes_survive_crashes_at_any_write_or_flush() {
    // `test.sh sweep` runs more seeds.
    sweep(0..60, |seed| crash_run(seed, 4, 4, 12));
}

/// A stopped node with objects of all sizes.
fn filled(seed: u64) -> (Simulation, SimNode, Model) {
    let (simulation, node) = model::new_node(seed, layout());
    let model: Model = Rc::default();
    let for_clients = model.clone();
    start(&node).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let tasks = (0..3).map(|number| client(store.clone(), number, seed, for_clients.clone(), 12));
        futures::future::join_all(tasks).await;
        check_all(store.clone(), for_clients.clone()).await;
        // Wait until the voters have stored the commit index, which cannot be determined later without a
        // majority.
        store.env().sleep(Duration::from_secs(2)).await;
    });
    node.crash();
    (simulation, node, model)
}

/// Two of the four disks.
fn pair(seed: u64) -> [u8; 2] {
    let pairs = [[0, 1], [0, 2], [0, 3], [1, 2], [1, 3], [2, 3]];
    pairs[(seed % 6) as usize]
}

#[test]
fn any_two_disks_may_be_removed_wiped_or_rot_while_stopped() {
    sweep(0..24, |seed| {
        let (simulation, node, model) = filled(seed);
        let mut random = simulation.rng();
        for disk in pair(seed) {
            let disk = node.disk(path(disk));
            match random.next_u64() % 3 {
                0 => disk.remove(),
                1 => disk.wipe(),
                _ => drop(disk.rot(40)),
            }
        }
        start(&node).run(0, async |store| check_all(store, model.clone()).await);
    });
}

#[test]
fn any_two_disks_may_be_removed_wiped_or_rot_while_running() {
    sweep(0..24, |seed| {
        let (simulation, node, model) = filled(seed);
        let mut random = simulation.rng();
        let cluster = start(&node);
        cluster.run(0, async |store| check_all(store, model.clone()).await);
        for disk in pair(seed) {
            let disk = node.disk(path(disk));
            match random.next_u64() % 3 {
                0 => disk.remove(),
                1 => disk.wipe(),
                _ => drop(disk.rot(40)),
            }
        }
        for core in [1, 0] {
            cluster.run(core, async |store| check_all(store, model.clone()).await);
        }
    });
}

/// Hedged reads are limited, so a disk that is always late must be detected.
#[test]
fn a_slow_disk_is_soon_read_last() {
    sweep(0..4, |seed| {
        let (_simulation, node, _) = filled(seed);
        // More data than fits into the cache.
        let keys: Vec<String> = (0..8).map(|number| format!("in-chunks-{number}")).collect();
        start(&node).run(0, async |store| {
            for key in &keys {
                put(&store, key, Content { seed, len: 600_000 }, WriteCondition::Always).await.unwrap();
            }
            node.disk(path((seed % 4) as u8))
                .faults(DiskFaults { slow_factor: 1000, ..DiskFaults::default() });
            let mut late = 0;
            for key in keys.iter().cycle().take(300) {
                let begun = store.env().now();
                assert!(read(&store, key).await.unwrap().is_some());
                late += u32::from(store.env().now().since(begun) >= Duration::from_millis(20));
                store.env().sleep(Duration::from_millis(50)).await;
            }
            assert!(late <= 30, "{late} of 300 reads waited for the slow disk");
        });
    });
}

/// Once a slow disk is detected, writes do not wait for it, neither for its chunks nor for its replica as the leader.
#[test]
fn a_slow_disk_soon_delays_no_writes() {
    sweep(0..4, |seed| {
        let (_simulation, node, _) = filled(seed);
        start(&node).run(0, async |store| {
            node.disk(path((seed % 4) as u8))
                .faults(DiskFaults { slow_factor: 1000, ..DiskFaults::default() });
            let mut late = 0;
            for number in 0..400_u64 {
                let len = if number.is_multiple_of(2) { 100 } else { 100_000 };
                let begun = store.env().now();
                let key = format!("key-{}", number % 40);
                put(&store, &key, Content { seed: number, len }, WriteCondition::Always).await.unwrap();
                late += u32::from(store.env().now().since(begun) >= Duration::from_millis(50));
                store.env().sleep(Duration::from_millis(20)).await;
            }
            assert!(late <= 60, "{late} of 400 writes waited for the slow disk");
        });
    });
}

/// Small objects are written only to the log, so no chunk write reveals that the disk is slow.
#[test]
fn a_disk_that_flushes_its_log_slowly_is_reported() {
    let (_simulation, node, _) = filled(0);
    let slow = start(&node).run(0, async |store| {
        // Use a fixed delay. With a slowdown factor, a single flush could outlast the test, and no latency
        // would be measured.
        node.disk(path(1)).faults(DiskFaults { delay_ms: 200, ..DiskFaults::default() });
        for number in 0..200 {
            let content = Content { seed: number, len: 100 };
            put(&store, &format!("key-{number}"), content, WriteCondition::Always).await.unwrap();
            store.env().sleep(Duration::from_millis(20)).await;
        }
        let status = store.status().await.unwrap();
        let late = Some(Duration::from_millis(20));
        status.sets[0].disks.iter().map(|disk| (disk.is_slow, disk.latency.flush > late)).collect::<Vec<_>>()
    });
    assert_eq!(slow, [false, true, false, false].map(|is_slow| (is_slow, is_slow)));
}

/// Without further writes, no leader learns that the disk is fast again.
#[test]
fn a_disk_that_flushed_slowly_long_ago_is_not_reported() {
    sweep_with_found(0..4, &[455, 2_876_012_784], |seed| {
        let (_simulation, node, _) = filled(seed);
        start(&node).run(0, async |store| {
            let number = (seed % 4) as u8;
            let is_reported =
                async || store.status().await.unwrap().sets[0].disks[usize::from(number)].is_slow;
            node.disk(path(number)).faults(DiskFaults { slow_factor: 1000, ..DiskFaults::default() });
            for key in 0.. {
                // After 200 writes, other disks lead the groups and observe the slow disk.
                if key >= 200 && is_reported().await {
                    break;
                }
                assert!(key < 2000, "the disk is not reported");
                let content = Content { seed: key, len: 100 };
                put(&store, &format!("key-{key}"), content, WriteCondition::Always).await.unwrap();
                store.env().sleep(Duration::from_millis(20)).await;
            }
            node.disk(path(number)).heal();
            // A flush that is already in progress may take many more seconds.
            let healed = store.env().now();
            while store.status().await.unwrap().sets[0].disks[usize::from(number)].entries_behind > 0 {
                assert!(store.env().now().since(healed) < Duration::from_secs(60), "it does not catch up");
                store.env().sleep(Duration::from_secs(1)).await;
            }
            store.env().sleep(Duration::from_secs(31)).await;
            assert!(!is_reported().await);
        });
    });
}

/// A write takes 0.3 s, so the writes of all clients in sequence would take longer than any client waits.
#[test]
fn some_clients_of_a_key_succeed_however_many_there_are() {
    const CLIENTS: u64 = 60;
    let (_simulation, node, _) = filled(0);
    let cluster = start(&node);
    // Run once on each core, so that the clients are on the core of the partition's leader in one run.
    for core in 0..CORES {
        let written = cluster.run(core, async |store| {
            for disk in 0..DISKS {
                node.disk(path(disk)).faults(DiskFaults { delay_ms: 300, ..DiskFaults::default() });
            }
            let begun = store.env().now();
            let written = Cell::new(0);
            let client = async |seed: u64| loop {
                let outcome = put(&store, "key", Content { seed, len: 100 }, WriteCondition::Always).await;
                let elapsed = store.env().now().since(begun);
                written.update(|count| count + u32::from(outcome.is_ok() && elapsed.as_secs() >= 30));
                if elapsed.as_secs() >= 60 {
                    return;
                }
                store.env().sleep(Duration::from_millis(100)).await;
            };
            futures::future::join_all((0..CLIENTS).map(client)).await;
            written.get()
        });
        assert!(written >= 15, "{written} writes succeeded in 30 s");
    }
}

/// Each disk operation takes 10 ms.
#[test]
fn operations_of_a_large_body_overlap() {
    let content = Content { seed: 1, len: 16 << 20 };
    let (_simulation, node) = model::new_node(1, layout());
    start(&node).run(0, async |store| {
        let env = store.env();
        let write = async || {
            let request = PutRequest { length: Some(content.len), ..put_request(BUCKET, "key", content) };
            let begun = env.now();
            store.put(request, &mut Body::new(content, 1 << 20)).await.unwrap();
            env.now().since(begun)
        };
        store.create_bucket(BUCKET, "").await.unwrap();
        // Write and delete the object once, so that the disks have allocated space for the measured write.
        write().await;
        store.delete(BUCKET, "key", None, WriteCondition::Always).await.unwrap();
        env.sleep(Duration::from_secs(60)).await;
        for disk in 0..DISKS {
            node.disk(path(disk)).faults(DiskFaults { delay_ms: 10, ..DiskFaults::default() });
        }
        let took = write().await;
        assert!(took < Duration::from_millis(300), "32 stripes were written in {took:?}");
        let reader = store.open(BUCKET, "key", None).await.unwrap();
        let begun = env.now();
        let mut stream = reader.read(0..content.len);
        while stream.next().await.unwrap().is_some() {}
        let took = env.now().since(begun);
        assert!(took < Duration::from_millis(130), "16 windows were read in {took:?}");
    });
}

/// Several stripes are written concurrently. The only disk with free space completes them in any order.
#[test]
fn full_disks_are_the_reason_whichever_stripe_fails_first() {
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    sweep(0..8, |seed| {
        let (_simulation, node) = model::new_node(seed, layout);
        model::start(&node, layout).run(0, async |store| {
            store.create_bucket(BUCKET, "").await.unwrap();
            for disk in 1..DISKS {
                // This leaves enough space for rows, but not for chunks.
                node.disk(path(disk)).leave_free(1536 << 10);
            }
            let content = Content { seed: 1, len: 4 << 20 };
            let request = PutRequest { length: Some(content.len), ..put_request(BUCKET, "key", content) };
            let refused = store.put(request, &mut Body::new(content, 1 << 20)).await;
            assert_eq!(refused.err(), Some(ObjectError::NoSpace));
        });
    });
}

/// More stripes in flight would only lengthen the disks' queues. Only an upload with many stripes in flight
/// writes them in pairs, in which case each upload would take 17 writes.
#[test]
fn disks_with_a_queue_get_few_stripes_at_the_same_time() {
    const UPLOADS: u64 = 3;
    let content = Content { seed: 2, len: 24 << 19 };
    let (_simulation, node) = model::new_node(1, layout());
    start(&node).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        // Create the first space file beforehand. Otherwise the quickest measured write would be one that
        // waits for that file.
        put(&store, "first", Content { seed: 2, len: 1 << 20 }, WriteCondition::Always).await.unwrap();
        let writes = async || store.status().await.unwrap().own.counters.disks[&0].block_writes;
        let before = writes().await;
        (0..DISKS).for_each(|disk| node.disk(path(disk)).rotate(Duration::ZERO, 50_000_000));
        let upload = async |number: u64| {
            put(&store, &number.to_string(), content, WriteCondition::Always).await.unwrap();
        };
        futures::future::join_all((0..UPLOADS).map(upload)).await;
        let each = (writes().await - before) / UPLOADS;
        assert!(each >= 20, "{each} writes for 24 stripes");
    });
}

/// The pause delays all eight stripes of the body.
#[test]
fn a_short_pause_during_an_upload_does_not_make_a_disk_slow() {
    let content = Content { seed: 1, len: 4 << 20 };
    let (_simulation, node) = model::new_node(1, layout());
    start(&node).run(0, async |store| {
        let write = async || {
            let request = PutRequest { length: Some(content.len), ..put_request(BUCKET, "key", content) };
            store.put(request, &mut Body::new(content, 1 << 20)).await.unwrap();
        };
        store.create_bucket(BUCKET, "").await.unwrap();
        for delay_ms in [0, 0, 20, 0] {
            node.disk(path(0)).faults(DiskFaults { delay_ms, ..DiskFaults::default() });
            write().await;
            store.env().sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(store.status().await.unwrap().own.counters.slow_disks_left_out, 0);
    });
}

/// The body has 20 stripes. The first eight are written singly, and the next ten in pairs. The last stripe is
/// never part of a pair, so the stripe before it is written singly too.
#[test]
fn small_stripes_of_a_large_upload_are_written_in_pairs() {
    let content = Content { seed: 1, len: (19 << 19) + 1000 };
    let (_simulation, node) = model::new_node(1, layout());
    start(&node).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let request = PutRequest { length: Some(content.len), ..put_request(BUCKET, "key", content) };
        store.put(request, &mut Body::new(content, 100_000)).await.unwrap();
        let disks = store.status().await.unwrap().own.counters.disks;
        let writes: Vec<u64> = disks.values().map(|counters| counters.block_writes).collect();
        assert_eq!(writes, [8 + 5 + 2; DISKS as usize]);
        check_content(&store, "key", content).await;
    });
}

/// If writes did not avoid the full disk, every object would be missing a chunk until that disk has space.
#[test]
fn objects_keep_their_parity_while_a_disk_is_full() {
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let (_simulation, node) = model::new_node(1, layout);
    model::start(&node, layout).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        // This leaves enough space for rows, but not for chunks.
        node.disk(path(0)).leave_free(1536 << 10);
        for number in 0..20 {
            let content = Content { seed: 2, len: 100_000 };
            put(&store, &format!("key-{number}"), content, WriteCondition::Always).await.unwrap();
        }
        // Only the first object loses a chunk, which reveals that the disk is full.
        assert_eq!(store.status().await.unwrap().own.counters.chunks_unplaced, 1);
    });
}

/// All disks run on the same core. One disk hangs, and another disk fails meanwhile.
#[test]
fn a_hanging_disk_does_not_hold_up_the_others() {
    let layout = Layout { cores: 1, coding: Coding::new(4, 2).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        let env = store.env();
        store.create_bucket(BUCKET, "").await.unwrap();
        node.disk(path(0)).faults(DiskFaults { delay_ms: 3_600_000, ..DiskFaults::default() });
        env.sleep(Duration::from_secs(1)).await;
        node.disk(path(1)).inject_fault(Fault::Flush, 0);
        let writes = async {
            let content = Content { seed: 1, len: 100_000 };
            while put(&store, "key", content, WriteCondition::Always).await.is_err() {
                env.sleep(Duration::from_millis(100)).await;
            }
        };
        let becomes = async |disk: u16, state: DiskState, seconds: u64| {
            let start = env.now();
            while cluster.map.disk(disk).state() != state {
                assert!(
                    env.now().since(start) < Duration::from_secs(seconds),
                    "disk {disk} is not {state:?}"
                );
                env.sleep(Duration::from_millis(50)).await;
            }
        };
        let checks = async {
            let begun = env.now();
            assert!(store.status().await.is_ok());
            assert!(env.now().since(begun) < Duration::from_secs(1));
            becomes(1, DiskState::Fenced, 2).await;
            becomes(1, DiskState::InService, 6).await;
            // The hanging disk becomes absent, so that other disks may replace it after some time.
            becomes(0, DiskState::Absent, 60).await;
        };
        futures::future::join(writes, checks).await;
    });
}

/// There are more reads than may be hedged. Two of the disks have a data chunk.
#[test]
fn all_reads_end_although_a_disk_of_their_core_hangs() {
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let content = Content { seed: 1, len: 100_000 };
    for hanging in 0..DISKS {
        let (_simulation, node) = model::new_node(1, layout);
        model::start(&node, layout).run(0, async |store| {
            store.create_bucket(BUCKET, "").await.unwrap();
            let request = PutRequest { length: Some(content.len), ..put_request(BUCKET, "key", content) };
            store.put(request, &mut Body::new(content, 1 << 20)).await.unwrap();
            let mut streams = Vec::new();
            for _ in 0..100 {
                streams.push(store.open(BUCKET, "key", None).await.unwrap().read(0..content.len));
            }
            node.disk(path(hanging)).faults(DiskFaults { delay_ms: 3_600_000, ..DiskFaults::default() });
            let reads = streams.into_iter().map(|mut stream| async move {
                let mut body: Vec<u8> = Vec::new();
                while let Some(block) = stream.next().await.unwrap() {
                    body.extend_from_slice(&block);
                }
                body
            });
            let read = store.env().timeout(Duration::from_secs(120), futures::future::join_all(reads)).await;
            let Some(bodies) = read else { panic!("some reads still wait for disk {hanging}") };
            let expected = content.bytes();
            assert!(bodies.iter().all(|body| *body == expected));
        });
    }
}

/// Fewer than K disks reply, so the wait for late chunks does not begin.
#[test]
fn a_write_fails_if_too_many_disks_of_its_core_hang() {
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let content = Content { seed: 1, len: 100_000 };
    let (_simulation, node) = model::new_node(1, layout);
    model::start(&node, layout).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for disk in 1..DISKS {
            node.disk(path(disk)).faults(DiskFaults { delay_ms: 3_600_000, ..DiskFaults::default() });
        }
        let request = PutRequest { length: Some(content.len), ..put_request(BUCKET, "key", content) };
        let mut body = Body::new(content, 1 << 20);
        let written = store.env().timeout(Duration::from_secs(30), store.put(request, &mut body)).await;
        assert!(matches!(written, Some(Err(ObjectError::Unavailable(_)))));
    });
}

const IN_TABLES: u64 = 100;

/// Writes enough objects that the rows of the first ones are flushed from memory to tables.
async fn fill_tables(store: &Store) {
    store.create_bucket(BUCKET, "").await.unwrap();
    for number in 0..IN_TABLES {
        let content = Content { seed: number, len: 2000 };
        put(store, &format!("key-{number}"), content, WriteCondition::Always).await.unwrap();
    }
}

/// Runs `work`, which must not take long, while the disk of the partition's leader hangs.
fn while_leader_hangs(work: impl AsyncFnOnce(&Store)) {
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let (_simulation, node) = model::new_node(1, layout);
    let options = NodeOptions { cache_bytes: Some(0), ..model::options() };
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        let env = store.env();
        fill_tables(&store).await;
        // Wait until the preferred voter leads.
        env.sleep(Duration::from_secs(10)).await;
        let leader = cluster.map.voters(GroupId::partition(0)).next().unwrap();
        node.disk(path(leader as u8)).faults(DiskFaults { delay_ms: 3_600_000, ..DiskFaults::default() });
        let begun = env.now();
        work(&store).await;
        let took = env.now().since(begun);
        assert!(took < Duration::from_secs(5), "{took:?}");
    });
}

/// There are no writes, which would reveal that the disk hangs.
#[test]
fn reads_wait_only_briefly_for_a_leader_whose_disk_hangs() {
    while_leader_hangs(async |store| {
        let all = ListRequest { max_keys: 1000, ..ListRequest::default() };
        let (found, listed) = futures::future::join(read(store, "key-0"), store.list(BUCKET, all)).await;
        assert!(found.unwrap().is_some());
        assert_eq!(listed.unwrap().entries.len() as u64, IN_TABLES);
    });
}

/// One disk hangs and another is lost, so there is no majority. The erasure code allows two disks to fail.
#[test]
fn reads_without_a_majority_avoid_a_voter_whose_disk_hangs() {
    for hanging in 1..4 {
        let layout = Layout { cores: 1, partitions: 1, ..layout() };
        let (_simulation, node) = model::new_node(1, layout);
        let options = NodeOptions { cache_bytes: Some(0), ..model::options() };
        let cluster = model::start_with(&node, layout, &options);
        cluster.run(0, async |store| {
            let env = store.env();
            fill_tables(&store).await;
            // Wait until the preferred voter leads.
            env.sleep(Duration::from_secs(10)).await;
            let voters: Vec<u8> = cluster.map.voters(GroupId::partition(0)).map(|disk| disk as u8).collect();
            node.disk(path(voters[0])).remove();
            let hangs = DiskFaults { delay_ms: 3_600_000, ..DiskFaults::default() };
            node.disk(path(voters[hanging])).faults(hangs);
            // Wait while the remaining voters try to elect a leader.
            env.sleep(Duration::from_secs(5)).await;
            let begun = env.now();
            assert!(read(&store, "key-0").await.unwrap().is_some());
            let took = env.now().since(begun);
            assert!(took < Duration::from_secs(5), "{took:?} while voter {hanging} hangs");
        });
    }
}

/// The first write of a key waits for the disk, and the other writes wait for the first write.
#[test]
fn writes_of_a_key_wait_only_briefly_for_a_leader_whose_disk_hangs() {
    while_leader_hangs(async |store| {
        let content = Content { seed: 1, len: 2000 };
        let writes = (0..3).map(|_| put(store, "key-0", content, WriteCondition::Always));
        let deletions = (0..3).map(|_| store.delete(BUCKET, "key-1", None, WriteCondition::Always));
        let writes = futures::future::join_all(writes);
        let deletions = futures::future::join_all(deletions);
        let (written, deleted) = futures::future::join(writes, deletions).await;
        assert!(written.iter().all(Result::is_ok), "{written:?}");
        assert!(deleted.iter().all(Result::is_ok), "{deleted:?}");
    });
}

/// Several objects are renamed to each key, so their renames are waiting for one another when the disk begins
/// to hang.
#[test]
fn renames_wait_only_briefly_for_a_leader_whose_disk_hangs() {
    const KEYS: u32 = 20;
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let (_simulation, node) = model::new_node(1, layout);
    let options = NodeOptions { cache_bytes: Some(0), ..model::options() };
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        let env = store.env();
        fill_tables(&store).await;
        // Wait until the preferred voter leads.
        env.sleep(Duration::from_secs(10)).await;
        let leader = cluster.map.voters(GroupId::partition(0)).next().unwrap();
        let hangs = async {
            env.sleep(Duration::from_millis(5)).await;
            node.disk(path(leader as u8)).faults(DiskFaults { delay_ms: 3_600_000, ..DiskFaults::default() });
        };
        let begun = env.now();
        let renames = (KEYS..4 * KEYS).map(async |number| {
            let from = format!("key-{number}");
            let to = format!("key-{}", number % KEYS);
            env.sleep(Duration::from_micros(300) * (number % KEYS)).await;
            // Some renames finish with an unknown outcome.
            let _ = rename(&store, &from, &to, Content { seed: number.into(), len: 2000 }).await;
        });
        futures::future::join(hangs, futures::future::join_all(renames)).await;
        let took = env.now().since(begun);
        assert!(took < Duration::from_secs(40), "{took:?}");
    });
}

/// A read that times out is no evidence that the rows are damaged.
#[test]
fn a_disk_that_hangs_does_not_count_as_damaged() {
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let (_simulation, node) = model::new_node(1, layout);
    let options = NodeOptions { cache_bytes: Some(0), ..model::options() };
    model::start_with(&node, layout, &options).run(0, async |store| {
        let env = store.env();
        fill_tables(&store).await;
        env.sleep(Duration::from_secs(1)).await;
        for disk in 0..DISKS {
            node.disk(path(disk)).faults(DiskFaults { delay_ms: 3_600_000, ..DiskFaults::default() });
        }
        let begun = env.now();
        assert!(store.head(BUCKET, "key-0", None).await.is_err());
        assert!(env.now().since(begun) > Duration::from_secs(60), "the disk was not asked");
        assert_eq!(store.status().await.unwrap().own.counters.rows_damaged, 0);
    });
}

/// Three of eight disks are lost, which is more than two parity chunks can replace. Each read in this test
/// needs only a single block.
#[test]
fn blocks_on_slow_disks_are_read_even_if_too_few_others_are_left() {
    let layout = Layout { cores: 1, coding: Coding::new(6, 2).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let options = NodeOptions { cache_bytes: Some(0), ..model::options() };
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        let content = Content { seed: 2, len: 3_000_000 };
        store.create_bucket(BUCKET, "").await.unwrap();
        put(&store, "key", content, WriteCondition::Always).await.unwrap();
        // Remove the disks that have no voter, so that the partition keeps its majority.
        let voters: Vec<u8> = cluster.map.voters(GroupId::partition(0)).map(|disk| disk as u8).collect();
        for disk in (0..layout.disks()).filter(|disk| !voters.contains(disk)) {
            node.disk(path(disk)).remove();
        }
        store.env().sleep(Duration::from_secs(2)).await;
        let read_all = async || {
            let mut are_readable = Vec::new();
            for at in (0..content.len).step_by(32 << 10) {
                let mut stream = store.open(BUCKET, "key", None).await.unwrap().read(at..at + 1);
                are_readable.push(stream.next().await.is_ok());
            }
            are_readable
        };
        let are_readable = read_all().await;
        assert!(are_readable.contains(&true) && are_readable.contains(&false));
        for disk in voters {
            node.disk(path(disk)).faults(DiskFaults { delay_ms: 30, ..DiskFaults::default() });
        }
        assert_eq!(read_all().await, are_readable);
    });
}

/// The core of the hanging disk also runs another disk.
#[test]
fn a_node_starts_and_stops_without_waiting_for_a_disk_that_hangs() {
    let (_simulation, node, _) = filled(0);
    let hang = || node.disk(path(1)).faults(DiskFaults { delay_ms: 30_000, ..DiskFaults::default() });
    hang();
    let cluster = start(&node);
    cluster.run(1, async |store| {
        let mapped = cluster.map.disk(1);
        assert_eq!(mapped.state(), DiskState::Absent);
        put(&store, "key", Content { seed: 1, len: 100_000 }, WriteCondition::Always).await.unwrap();
        node.disk(path(1)).heal();
        let env = store.env();
        env.sleep(Duration::from_secs(60)).await;
        assert_eq!(mapped.state(), DiskState::InService);
        hang();
        let begun = env.now();
        store.close().await;
        assert!(env.now().since(begun) < Duration::from_secs(15));
    });
}

/// The damaged topology file is rewritten when the disk is opened.
#[test]
fn a_disk_with_a_damaged_topology_returns_after_it_was_gone() {
    let (_simulation, node, _) = filled(0);
    let cluster = start(&node);
    cluster.run(0, async |store| {
        let env = store.env();
        let disk = node.disk(path(1));
        let mapped = cluster.map.disk(1);
        assert!(disk.flip_byte(format!("{}/.buckets.sys/topology.json", path(1)), 10, 0x80));
        disk.remove();
        while mapped.state() != DiskState::Absent {
            env.sleep(Duration::from_millis(100)).await;
        }
        disk.restore();
        env.sleep(Duration::from_secs(10)).await;
        assert_eq!(mapped.state(), DiskState::InService);
    });
}

/// The disk's chunk table can be written but not compacted, so the number of tables would grow forever.
#[test]
fn a_disk_that_cannot_read_its_chunk_table_becomes_read_only() {
    let (_simulation, node, _) = filled(0);
    let cluster = start(&node);
    cluster.run(0, async |store| {
        let env = store.env();
        let fill = async |keys: std::ops::Range<u64>| {
            for number in keys {
                let content = Content { seed: number, len: 22_000 };
                put(&store, &format!("key-{number}"), content, WriteCondition::Always).await.unwrap();
            }
        };
        fill(0..200).await;
        // Wait until no compaction is running.
        env.sleep(Duration::from_secs(1)).await;
        let tables = || {
            let mut files = node.files(path(1));
            files.retain(|file| {
                let file = file.to_string_lossy();
                file.contains("/chunks.") && file.ends_with(".tbl")
            });
            files
        };
        assert!(!tables().is_empty());
        for table in tables() {
            assert!(node.disk(path(1)).make_unreadable(table, 0));
        }
        let began = env.now();
        let mut next = 200;
        while cluster.map.disk(1).state() == DiskState::InService {
            assert!(env.now().since(began) < Duration::from_secs(600), "the disk is still in service");
            fill(next..next + 150).await;
            next += 150;
            // A write that looks up its chunk in an unreadable page is slow, and a slow disk gets no chunks
            // for 30 s. Wait until the disk gets chunks again.
            env.sleep(Duration::from_secs(40)).await;
        }
        assert_eq!(cluster.map.disk(1).state(), DiskState::ReadOnly);
        // The disk must stay in service for at least a minute, because a shorter failure may be only a fault
        // of the controller.
        assert!(env.now().since(began) >= Duration::from_secs(60));
        // The read-only disk does not retry the compaction.
        let before = tables();
        node.disk(path(1)).make_readable();
        env.sleep(Duration::from_secs(60)).await;
        let after = tables();
        assert!(before.iter().all(|table| after.contains(table)));
    });
}

/// Each copy holds memory for its writes while it waits for memory for its reads, which could cause a
/// deadlock.
#[test]
fn many_copies_at_once_do_not_block_each_other() {
    sweep(0..1, |seed| {
        let (_simulation, node, _) = filled(seed);
        start(&node).run(0, async |store| {
            let content = Content { seed: 5, len: 3_000_000 };
            put(&store, "source", content, WriteCondition::Always).await.unwrap();
            let copy = async |number: u64| {
                let object = store.open(BUCKET, "source", None).await.unwrap();
                let mut body = CopySource::new(object.read(0..content.len)).await;
                let request = put_request(BUCKET, &format!("copy{}", number % 8), content);
                store.put(request, &mut body).await.unwrap();
            };
            let begun = store.env().now();
            futures::future::join_all((0..100).map(copy)).await;
            assert!(store.env().now().since(begun) < Duration::from_secs(9));
        });
    });
}

/// How long a slow client holds on to one buffer, which is 1 MiB when the client downloads and one stripe
/// when it uploads.
const SLOW: Duration = Duration::from_secs(11);

/// A body whose client sends slowly.
struct SlowBody {
    left: usize,
    env: Env,
}

impl BodySource for SlowBody {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            let n = buf.len().min(self.left);
            self.env.sleep(SLOW * n as u32 / (512 << 10)).await;
            buf[..n].fill(self.left as u8);
            self.left -= n;
            Ok(n)
        })
    }
}

/// The slow clients use up all memory for bodies, so some of them are refused. The others are served to the
/// end.
#[test]
fn slow_clients_are_refused_only_before_their_bodies_begin() {
    sweep(0..1, |seed| {
        let (_simulation, node, _) = filled(seed);
        start(&node).run(0, async |store| {
            let env = store.env();
            let content = Content { seed: 5, len: 2 << 20 };
            put(&store, "source", content, WriteCondition::Always).await.unwrap();
            // `receive` and `send` each return the number of bytes that were transferred.
            let receive = async |number: u32| {
                env.sleep(Duration::from_millis(200) * number).await;
                let mut stream = store.open(BUCKET, "source", None).await.unwrap().read(0..content.len);
                let mut received = 0;
                loop {
                    let block = match stream.next().await {
                        Ok(Some(block)) => block,
                        Ok(None) => return received,
                        Err(error) => {
                            assert_eq!(error, ObjectError::SlowDown);
                            return received;
                        }
                    };
                    received += block.len();
                    env.sleep(SLOW * block.len() as u32 / (1 << 20)).await;
                }
            };
            let send = async |number: u32| {
                env.sleep(Duration::from_millis(200) * number).await;
                let mut body = SlowBody { left: content.len as usize, env: env.clone() };
                let request = put_request(BUCKET, &format!("copy{}", number % 8), content);
                let request = PutRequest { length: Some(content.len), ..request };
                match store.put(request, &mut body).await {
                    Ok(_) => assert_eq!(body.left, 0),
                    Err(error) => assert_eq!(error, ObjectError::SlowDown),
                }
                content.len as usize - body.left
            };
            let check = |transferred: Vec<usize>| {
                assert!(transferred.iter().all(|bytes| [0, content.len as usize].contains(bytes)));
                assert!(transferred.iter().any(|bytes| *bytes > 0));
            };
            check(futures::future::join_all((0..200).map(receive)).await);
            check(futures::future::join_all((0..200).map(send)).await);
        });
    });
}

/// A body whose client sends the last KiB only after `resumed` has fired.
struct Interrupted {
    left: usize,
    resumed: Shared<oneshot::Receiver<()>>,
}

impl BodySource for Interrupted {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            if self.left <= 1 << 10 {
                self.resumed.clone().await.unwrap();
            }
            let n = buf.len().min(self.left);
            buf[..n].fill(self.left as u8);
            self.left -= n;
            Ok(n)
        })
    }
}

/// A disk fails while many bodies are being written. Without that disk the bodies have no redundancy, so all
/// of them are copied at the same time.
#[test]
fn many_writes_succeed_that_lose_their_redundancy_at_once() {
    let layout = Layout { cores: 1, coding: Coding::new(4, 1).unwrap(), partitions: 4 };
    sweep(0..1, |seed| {
        let (_simulation, node) = model::new_node(seed, layout);
        let cluster = model::start(&node, layout);
        cluster.run(0, async |store| {
            store.create_bucket(BUCKET, "").await.unwrap();
            let (resume, resumed) = oneshot::channel();
            let resumed = resumed.shared();
            // The last KiB, which is sent later, falls into the second stripe.
            let content = Content { seed: 5, len: (1 << 20) + (1 << 10) };
            let write = async |number: u64| {
                let mut body = Interrupted { left: content.len as usize, resumed: resumed.clone() };
                let request = put_request(BUCKET, &format!("key{number}"), content);
                store.put(PutRequest { length: Some(content.len), ..request }, &mut body).await.unwrap();
            };
            let fail = async {
                let env = store.env();
                env.sleep(Duration::from_secs(1)).await;
                node.disk(path(4)).remove();
                // Wait until the partitions of the removed disk have other leaders.
                env.sleep(Duration::from_secs(5)).await;
                assert_ne!(cluster.map.disk(4).state(), DiskState::InService);
                resume.send(()).unwrap();
                env.now()
            };
            let writes = futures::future::join_all((0..150).map(write));
            let (resumed_at, _) = futures::future::join(fail, writes).await;
            assert!(store.env().now().since(resumed_at) < Duration::from_secs(9));
        });
    });
}

/// This resembles a long upload during a rolling restart. There is one data chunk, so two disks must each
/// store the whole body.
#[test]
fn a_write_survives_if_another_disk_is_missing_once_the_first_is_back() {
    let layout = Layout { cores: 1, coding: Coding::new(1, 2).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        let env = store.env();
        store.create_bucket(BUCKET, "").await.unwrap();
        node.disk(path(0)).remove();
        // Wait until the partition has another leader.
        env.sleep(Duration::from_secs(5)).await;
        assert_ne!(cluster.map.disk(0).state(), DiskState::InService);
        let (resume, resumed) = oneshot::channel();
        let content = Content { seed: 5, len: (1 << 20) + (1 << 10) };
        let mut body = Interrupted { left: content.len as usize, resumed: resumed.shared() };
        let request = PutRequest { length: Some(content.len), ..put_request(BUCKET, "key", content) };
        let change_disks = async {
            env.sleep(Duration::from_secs(1)).await;
            node.disk(path(0)).restore();
            env.sleep(Duration::from_secs(10)).await;
            assert_eq!(cluster.map.disk(0).state(), DiskState::InService);
            node.disk(path(1)).remove();
            env.sleep(Duration::from_secs(5)).await;
            resume.send(()).unwrap();
        };
        let (written, ()) = futures::future::join(store.put(request, &mut body), change_disks).await;
        written.unwrap();
    });
}

#[test]
fn all_requests_succeed_while_one_disk_is_missing_and_after_its_return() {
    sweep(0..24, |seed| {
        let (_simulation, node, model) = filled(seed);
        let disk = node.disk(path((seed % 4) as u8));
        let cluster = start(&node);
        cluster.run(0, async |store| {
            disk.remove();
            let tasks = (0..3).map(|number| client(store.clone(), number, seed + 1, model.clone(), 12));
            futures::future::join_all(tasks).await;
            check_all(store.clone(), model.clone()).await;
            disk.restore();
            store.env().sleep(Duration::from_secs(10)).await;
            check_all(store.clone(), model.clone()).await;
            let tasks = (0..3).map(|number| client(store.clone(), number, seed + 2, model.clone(), 12));
            futures::future::join_all(tasks).await;
        });
        node.crash();
        // Fail another disk. The writes that were made while the first disk was missing must not depend on
        // this second disk alone.
        node.disk(path(((seed + 1) % 4) as u8)).remove();
        start(&node).run(1, async |store| check_all(store, model.clone()).await);
    });
}

#[test]
fn requests_fail_while_three_disks_are_missing_and_nothing_is_lost() {
    sweep(0..12, |seed| {
        let (_simulation, node, model) = filled(seed);
        let cluster = start(&node);
        let gone =
            || (0..DISKS).filter(|disk| u64::from(*disk) != seed % 4).map(|disk| node.disk(path(disk)));
        cluster.run(0, async |store| {
            check_all(store.clone(), model.clone()).await;
            gone().for_each(|disk| disk.remove());
            store.env().sleep(Duration::from_secs(3)).await;
            let keys: Vec<String> = model.borrow().keys().cloned().collect();
            for key in &keys {
                let found = read(&store, key).await;
                assert!(
                    matches!(found, Err(ObjectError::Unavailable(_))),
                    "{key}: {:?}",
                    found.map(|f| f.map(|f| f.seed))
                );
            }
            let content = Content { seed: 1, len: 100 };
            let refused = put(&store, &keys[0], content, WriteCondition::Always).await;
            assert!(matches!(refused, Err(ObjectError::Unavailable(_))), "{refused:?}");
            let listed = store.list(BUCKET, ListRequest { max_keys: 10, ..ListRequest::default() }).await;
            assert!(matches!(listed, Err(ObjectError::Unavailable(_))), "{listed:?}");
            gone().for_each(|disk| disk.restore());
            store.env().sleep(Duration::from_secs(10)).await;
            check_all(store, model.clone()).await;
        });
    });
}

/// A client writes keys that others read all the time, so that their manifests are cached when they change. Every read
/// must include all writes acknowledged before it, whichever replica leads the partition.
#[test]
fn a_cached_manifest_is_never_outdated() {
    const KEYS: u64 = 3;
    const STEPS: u64 = 60;
    // Steps that delete the key.
    let is_removal = |step: u64| step % 20 == 7;
    sweep(0..24, |seed| {
        let (_simulation, node) = model::new_node(seed, layout());
        let disk = node.disk(path((seed % 4) as u8));
        let counted = start(&node).run((seed % CORES as u64) as usize, async |store| {
            store.create_bucket(BUCKET, "").await.unwrap();
            // For each key: the last step that was acknowledged, and the last one that began.
            let steps: Vec<Cell<(u64, u64)>> = (0..KEYS).map(|_| Cell::default()).collect();
            let over = Cell::new(false);
            let writer = async {
                for step in 1..=STEPS {
                    let key = format!("k{}", step % KEYS);
                    let known = &steps[(step % KEYS) as usize];
                    known.set((known.get().0, step));
                    let written = if is_removal(step) {
                        store.delete(BUCKET, &key, None, WriteCondition::Always).await.map(drop)
                    } else {
                        // Memtables are flushed all the time, so that rows are also read from tables.
                        let len = if step.is_multiple_of(5) { 20_000 } else { 7000 + step };
                        put(&store, &key, Content { seed: step, len }, WriteCondition::Always).await
                    };
                    if written.is_ok() {
                        known.set((step, step));
                    }
                    match step {
                        20 => disk.remove(),
                        40 => disk.restore(),
                        _ => {}
                    }
                    store.env().sleep(Duration::from_millis(step % 4 * 10)).await;
                }
                over.set(true);
            };
            let reader = async |first: u64| {
                for at in first.. {
                    let number = at % KEYS;
                    if over.get() {
                        return;
                    }
                    let (acknowledged, _) = steps[number as usize].get();
                    let found = version(&store, &format!("k{number}")).await;
                    let (_, begun) = steps[number as usize].get();
                    let Ok(found) = found else { continue };
                    let mut possible =
                        (acknowledged..=begun).filter(|step| step % KEYS == number || *step == 0);
                    let is = |step| found == Some(step) || found.is_none() && (is_removal(step) || step == 0);
                    assert!(possible.any(is), "k{number}: {found:?}, of {acknowledged} to {begun}");
                    store.env().sleep(Duration::from_micros(200 * (at % 20))).await;
                }
            };
            futures::join!(writer, reader(0), reader(1), reader(2));
            store.status().await.unwrap().own.counters
        });
        let hits = counted.manifest_cache_hits;
        let misses = counted.manifest_cache_misses;
        assert!(hits > 100 && misses > STEPS / 2, "{hits} hits and {misses} misses");
    });
}

/// Clients remove buckets concurrently, and time out or crash at any point.
#[test]
fn a_bucket_is_removed_empty_or_keeps_accepting_writes() {
    const BUCKETS: u64 = 4;
    const KEYS: u64 = 12;
    let small = |seed| Content { seed, len: 100 };
    sweep_with_found(0..12, &[30], |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let mut random = simulation.rng();
        // Acknowledged keys with their buckets, and buckets whose removal was acknowledged.
        let acked: Rc<RefCell<Vec<(String, String)>>> = Rc::default();
        let removed: Rc<RefCell<Vec<String>>> = Rc::default();
        let names: Vec<String> = (0..BUCKETS).map(|number| format!("bucket-{number}")).collect();
        let cluster = start(&node);
        cluster.run(0, async |store| {
            for name in &names {
                store.create_bucket(name, "").await.unwrap();
            }
        });
        if random.one_in(2) {
            node.crash_at_io(1 + random.next_u64() % 200);
        }
        let ended = cluster.try_run(1, async |store| {
            let mut tasks: Vec<futures::future::LocalBoxFuture<'_, ()>> = Vec::new();
            for name in &names {
                let begins = random.next_u64() % 20_000;
                let count = random.next_u64() % 3;
                for number in 0..count {
                    let store = &store;
                    let acked = acked.clone();
                    tasks.push(Box::pin(async move {
                        store.env().sleep(Duration::from_micros(begins + number * 3000)).await;
                        let key = format!("key-{number}");
                        if put_into(store, name, &key, small(number), WriteCondition::Always).await.is_ok() {
                            acked.borrow_mut().push((name.clone(), key));
                        }
                    }));
                }
                for _ in 0..2 {
                    let begins = random.next_u64() % 20_000;
                    let timeout = random.next_u64() % 20_000;
                    let store = &store;
                    let removed = removed.clone();
                    tasks.push(Box::pin(async move {
                        store.env().sleep(Duration::from_micros(begins)).await;
                        let removal = store.delete_bucket(name);
                        let removal = store.env().timeout(Duration::from_micros(timeout), removal).await;
                        if matches!(removal, Some(Ok(()))) {
                            removed.borrow_mut().push(name.clone());
                        }
                    }));
                }
            }
            futures::future::join_all(tasks).await;
        });
        let cluster = if ended.is_ok() {
            node.cancel_crash();
            cluster
        } else {
            start(&node)
        };
        cluster.run(0, async |store| {
            for name in &names {
                let kept: Vec<String> = {
                    let acked = acked.borrow();
                    acked.iter().filter(|(of, _)| of == name).map(|(_, key)| key.clone()).collect()
                };
                let found = store.bucket(name).await.map(drop);
                if found == Err(ObjectError::NoSuchBucket) {
                    assert!(kept.is_empty(), "{name} was removed with {kept:?}");
                    continue;
                }
                assert_eq!(found, Ok(()));
                assert!(!removed.borrow().contains(name), "{name} was removed but still exists");
                model::wait_for_removals(&store, name).await;
                for number in 0..KEYS {
                    let key = format!("after-{number}");
                    put_into(&store, name, &key, small(number), WriteCondition::Always).await.unwrap();
                    store.delete(name, &key, None, WriteCondition::Always).await.unwrap();
                }
                for key in &kept {
                    store.delete(name, key, None, WriteCondition::Always).await.unwrap();
                }
            }
        });
    });
}

/// Clients of a non-empty bucket must not notice that another client tries to remove the bucket.
#[test]
fn a_refused_removal_of_a_bucket_disturbs_nobody() {
    const BUCKETS: u64 = 8;
    let small = Content { seed: 1, len: 100 };
    sweep(0..8, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let mut random = simulation.rng();
        let cluster = start(&node);
        cluster.run(0, async |store| {
            let other = cluster.store(1).await;
            for number in 0..BUCKETS {
                let bucket = format!("bucket-{number}");
                store.create_bucket(&bucket, "").await.unwrap();
                // The first object may be written just after the removal has found the bucket empty.
                let write_begins = random.below(5000);
                let removal_begins = random.below(5000);
                let is_removing = Cell::new(true);
                let write = async {
                    store.env().sleep(Duration::from_micros(write_begins)).await;
                    let written = put_into(&store, &bucket, "first", small, WriteCondition::Always).await;
                    while written.is_ok() && is_removing.get() {
                        assert_eq!(store.head(&bucket, "first", None).await.map(drop), Ok(()));
                        store.env().sleep(Duration::from_micros(50)).await;
                    }
                    written
                };
                let remove = async {
                    store.env().sleep(Duration::from_micros(removal_begins)).await;
                    let removed = other.delete_bucket(&bucket).await;
                    is_removing.set(false);
                    removed
                };
                match futures::future::join(write, remove).await {
                    (Ok(_), Err(ObjectError::BucketNotEmpty)) => {}
                    (Err(_), Ok(())) => continue,
                    ended => panic!("{bucket}: {ended:?}"),
                }
                let write = async {
                    for number in 0..16 {
                        let key = format!("key-{number}");
                        put_into(&store, &bucket, &key, small, WriteCondition::Always).await.unwrap();
                    }
                };
                let remove = async {
                    for _ in 0..4 {
                        assert_eq!(other.delete_bucket(&bucket).await, Err(ObjectError::BucketNotEmpty));
                    }
                };
                futures::future::join(write, remove).await;
            }
        });
    });
}

/// The new bucket may belong to another account.
#[test]
fn a_request_for_a_removed_bucket_does_not_change_a_new_one_of_its_name() {
    let (_simulation, node) = model::new_node(0, layout());
    start(&node).run(0, async |store| {
        let content = Content { seed: 1, len: 100 };
        let always = || WriteCondition::Always;
        store.create_bucket(BUCKET, "").await.unwrap();
        let of_first = store.only(store.bucket(BUCKET).await.unwrap().id);
        put(&of_first, "key", content, always()).await.unwrap();
        of_first.delete(BUCKET, "key", None, always()).await.unwrap();
        of_first.delete_bucket(BUCKET).await.unwrap();
        store.create_bucket(BUCKET, "").await.unwrap();
        assert_eq!(put(&of_first, "key", content, always()).await, Err(ObjectError::NoSuchBucket));
        assert_eq!(of_first.delete_bucket(BUCKET).await, Err(ObjectError::NoSuchBucket));
        put(&store, "key", content, always()).await.unwrap();
        let deleted = of_first.delete(BUCKET, "key", None, always()).await;
        assert_eq!(deleted, Err(ObjectError::NoSuchBucket));
    });
}

/// Buckets are created one at a time. A waiting request must not be overtaken again and again.
#[test]
fn creators_of_buckets_take_turns() {
    const CREATORS: u32 = 24;
    const BUCKETS: u32 = 20;
    sweep(0..2, |seed| {
        let (_simulation, node) = model::new_node(seed, layout());
        let create = async |store: Store| {
            let env = store.env();
            let creators = (0..CREATORS).map(async |creator| {
                let mut longest = Duration::ZERO;
                for number in 0..BUCKETS {
                    let start = env.now();
                    store.create_bucket(&format!("bucket-{creator}-{number}"), "").await.unwrap();
                    longest = longest.max(env.now().since(start));
                }
                longest
            });
            let start = env.now();
            let longest = futures::future::join_all(creators).await.into_iter().max().unwrap();
            let round = env.now().since(start) / BUCKETS;
            assert!(longest < 3 * round, "{longest:?}, where all together need {round:?} for one each");
        };
        start(&node).run(0, create);
    });
}

#[test]
fn secret_keys_of_users_are_stored_encrypted() {
    const SECRET_KEY: &str = "nobody-finds-this-on-a-disk";
    let (_simulation, node) = model::new_node(1, layout());
    let added = start(&node).run(0, async |store| {
        let sealer = store.sealer().await;
        let next = Some(sealer.encrypt("alice", SECRET_KEY));
        let needs_no_buckets_of = None;
        let change = IdentityChange { name: "alice".into(), present: None, next, needs_no_buckets_of };
        sealer.commit(vec![change]).await
    });
    added.unwrap();
    node.crash();
    let holds = |text: &str| {
        let files: Vec<_> = (0..DISKS).flat_map(|disk| node.files(path(disk))).collect();
        let contents = files.into_iter().map(|file| node.peek_file(file).unwrap());
        contents.filter(|bytes| bytes.windows(text.len()).any(|found| found == text.as_bytes())).count()
    };
    assert!(holds("alice") > 0, "no disk has the user");
    assert_eq!(holds(SECRET_KEY), 0);
    let found = start(&node).run(1, async |store| {
        let records = store.newer_identities(&Default::default()).unwrap();
        store.decrypt_secret("alice", records.get("alice").unwrap())
    });
    assert_eq!(found.as_deref(), Some(SECRET_KEY));
}

#[test]
fn the_last_uses_of_identities_survive_crashes_and_end_with_them() {
    let change = |present: Option<&'static str>, next: Option<&'static str>| {
        let [present, next] = [present, next].map(|record| record.map(Into::into));
        vec![IdentityChange { name: "alice".into(), present, next, needs_no_buckets_of: None }]
    };
    let [alice, bob] = ["alice", "bob"].map(str::to_owned);
    let names = [bob.clone(), alice.clone()];
    let (_simulation, node) = model::new_node(1, layout());
    start(&node).run(0, async |store| {
        store.change_identities(change(None, Some("record"))).await.unwrap();
        assert_eq!(store.last_uses(&names).await, Ok(vec![None, None]));
        // Cores may report uses in any order, so an earlier use can be reported after a later one. No
        // identity is named bob.
        for unix_ms in [7, 9, 8] {
            let uses = [(alice.clone(), unix_ms), (bob.clone(), unix_ms)];
            store.record_last_uses(&uses).await.unwrap();
        }
    });
    node.crash();
    start(&node).run(1, async |store| {
        assert_eq!(store.last_uses(&names).await, Ok(vec![None, Some(9)]));
        store.change_identities(change(Some("record"), None)).await.unwrap();
        store.change_identities(change(None, Some("another"))).await.unwrap();
        assert_eq!(store.last_uses(&names).await, Ok(vec![None, None]));
    });
}

/// A key service may provide the master keys after the start. The deployment's key is then also encrypted with them.
#[test]
fn requests_without_a_master_key_succeed_before_the_keys_arrive() {
    let [plain, managed, customer] = [1, 3, 4].map(|seed| Content { seed, len: 30_000 });
    let masters = |keys: &[u8]| MasterKeys::new(keys.iter().map(|key| [*key; 32]).collect()).unwrap();
    let start = |node: &SimNode, keys: Arc<GivenMasterKeys>| {
        model::start_with(node, layout(), &NodeOptions { master_keys: Some(keys), ..model::options() })
    };
    sweep(0..2, |seed| {
        let (_simulation, node) = model::new_node(seed, layout());
        start(&node, Arc::new(masters(&[1]).into())).run(0, async |store| {
            store.create_bucket(BUCKET, "").await.unwrap();
            put(&store, "old", managed, WriteCondition::Always).await.unwrap();
        });
        node.crash();
        let keys = Arc::default();
        start(&node, Arc::clone(&keys)).run(1, async |store| {
            for content in [plain, customer] {
                put(&store, "new", content, WriteCondition::Always).await.unwrap();
                check_content(&store, "new", content).await;
            }
            let refused = put(&store, "new", managed, WriteCondition::Always).await;
            assert!(matches!(refused, Err(ObjectError::Unavailable(_))), "{refused:?}");
            assert!(matches!(read(&store, "old").await, Err(ObjectError::Unavailable(_))));
            assert!(keys.set(masters(&[2, 1])));
            put(&store, "new", managed, WriteCondition::Always).await.unwrap();
            check_content(&store, "old", managed).await;
            store.env().sleep(Duration::from_secs(5)).await;
        });
        node.crash();
        start(&node, Arc::new(masters(&[2]).into())).run(0, async |store| {
            check_content(&store, "old", managed).await;
        });
    });
}

/// A client disconnects when its write is proposed but not applied. The next decision about the key must take the write
/// into account.
#[test]
fn a_write_of_a_disconnected_client_is_not_ignored() {
    sweep(0..6, |seed| {
        let (_simulation, node, _) = filled(seed);
        start(&node).run((seed % CORES as u64) as usize, async |store| {
            let small = |seed| Content { seed, len: 100 };
            let mut random = node.env(0).random_id()[0];
            for number in 0..40u64 {
                let key = format!("given-up-{number}");
                let [first, gone, second] = [1, 2, 3].map(|version| 10 * number + version);
                put(&store, &key, small(first), WriteCondition::Always).await.unwrap();
                let etag = store.head(BUCKET, &key, None).await.unwrap().etag;
                let found_first = || WriteCondition::IfMatch(etag.clone());
                let seen = RefCell::new(Vec::new());
                let is_over = RefCell::new(false);
                let reader = async {
                    while !*is_over.borrow() {
                        let found = read(&store, &key).await.unwrap();
                        seen.borrow_mut().extend(found.map(|found| found.seed));
                        store.env().sleep(Duration::from_micros(20)).await;
                    }
                };
                random = random.wrapping_mul(77).wrapping_add(13);
                let timeout = Duration::from_micros(4 * u64::from(random));
                let writer = async {
                    let put_gone = put(&store, &key, small(gone), found_first());
                    let given_up = store.env().timeout(timeout, put_gone).await.is_none();
                    let outcome = put(&store, &key, small(second), found_first()).await;
                    *is_over.borrow_mut() = true;
                    (given_up, outcome)
                };
                let ((), (given_up, outcome)) = futures::join!(reader, writer);
                let both = outcome.is_ok() && seen.borrow().contains(&gone);
                assert!(!both, "{key}: both writes replaced the first version");
                assert!(given_up || outcome.is_err(), "{key}: the second write ignored the first one");
            }
        });
    });
}
