//! Copies by reference, spread bodies, deduplication, snapshots and forks. This module tests each feature by
//! itself. The model in `s3-frontend/tests/server/model` tests all of them together and under faults.

mod fork_listings;
mod lost_set;
mod mending;
mod remotes;
mod snapshots;

use super::{counters, run_nodes, wait_until, with_bucket};
use crate::joins::stored_part_ids;
use crate::model::nodes::{Nodes, Plan};
use crate::model::{
    BUCKET, Body, Content, PACK_AFTER, complete_in, compression, customer_key, etags, put_into, put_request,
    read_in,
};
use crate::verify::{check_clean, verify};
use buckets_engine::api::{
    AccountId, CompletePart, CreateUploadRequest, FeatureChange, ListEntry, ListRequest, NewBucket,
    ObjectError, ObjectLock, SettingsChange, SharedUsage, UploadPartRequest, WriteCondition,
};
use buckets_engine::object::get::ObjectReader;
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::id::UploadId;
use buckets_ring::plan::Change;
use std::time::Duration;

/// A body that is neither compressed nor encrypted, and long enough to be copied by reference.
const LARGE: Content = Content { seed: 2, len: 100_000 };
const SPREAD_BYTES_MIN: u64 = 120_000;
const DAY: Duration = Duration::from_secs(240);

/// Runs three nodes with six disks in total. Each partition uses three of the disks.
fn run(seed: u64, drive: impl AsyncFnOnce(&Simulation, &Nodes, Env)) {
    let plan = Plan { nodes: 3, cores: 1, disks_per_node: 2, coding: Coding::new(2, 1).unwrap() };
    let simulation = Simulation::new(seed);
    let topology = plan.with_one_set(3, &mut simulation.rng());
    let nodes = Nodes::format_as(&simulation, plan, topology, 0);
    nodes.pack_after.set(Some(20 * PACK_AFTER));
    nodes.spread_from(SPREAD_BYTES_MIN);
    nodes.day.set(DAY);
    run_nodes(simulation, nodes, drive);
}

async fn put(store: &Store, bucket: &str, key: &str, content: Content) {
    put_into(store, bucket, key, content, WriteCondition::Always).await.unwrap();
}

async fn delete(store: &Store, bucket: &str, key: &str) {
    store.delete(bucket, key, None, WriteCondition::Always).await.unwrap();
}

async fn check(store: &Store, bucket: &str, key: &str, content: Option<Content>) {
    let found = read_in(store, bucket, key, None).await.unwrap();
    assert_eq!(found.as_ref().map(|found| found.seed), content.map(|content| content.seed), "{bucket}/{key}");
    assert!(
        found.map(|found| found.bytes) == content.map(|content| content.bytes()),
        "{bucket}/{key} has other bytes"
    );
}

/// Opens the source of a copy, and returns its reader and its content.
async fn open(store: &Store, bucket: &str, key: &str) -> Result<(ObjectReader, Content), ObjectError> {
    let source = store.open_to_copy(bucket, key, None).await?;
    let seed = source.info().headers.iter().find(|(name, _)| name == "x-amz-meta-seed").unwrap();
    let content = Content { seed: seed.1.parse().unwrap(), len: source.info().size };
    Ok(match customer_key(content) {
        Some(key) => (source.unlocked_by(key), content),
        None => (source, content),
    })
}

async fn copy(store: &Store, from: (&str, &str), to: (&str, &str)) -> Result<Content, ObjectError> {
    let (source, content) = open(store, from.0, from.1).await?;
    store.copy(put_request(to.0, to.1, content), source).await.map(|_| content)
}

fn part_request((bucket, key): (&str, &str), upload: UploadId, content: Content) -> UploadPartRequest {
    UploadPartRequest {
        bucket: bucket.into(),
        key: key.into(),
        upload,
        number: 3,
        length: Some(content.len),
        content_md5: None,
        checksum: None,
        customer_key: customer_key(content),
        compression: compression(content),
        etags: etags(content),
    }
}

async fn create_upload(
    store: &Store,
    (bucket, key): (&str, &str),
    content: Content,
) -> Result<UploadId, ObjectError> {
    let put = put_request(bucket, key, content);
    let request = CreateUploadRequest {
        bucket: bucket.into(),
        key: key.into(),
        headers: put.headers,
        lock: ObjectLock::default(),
        encryption: put.encryption,
        checksum: None,
        initiator: String::new(),
    };
    Ok(store.create_upload(request).await?.0)
}

/// Copies the source as the only part of a new upload, and completes the upload.
async fn copy_as_part(
    store: &Store,
    (source, content): (ObjectReader, Content),
    (bucket, key): (&str, &str),
) -> Result<(), ObjectError> {
    let upload = create_upload(store, (bucket, key), content).await?;
    let (part, _) =
        store.copy_part(part_request((bucket, key), upload, content), source, 0..content.len).await?;
    let parts = vec![CompletePart { number: 3, etag: part.etag, checksum: None }];
    complete_in(store, bucket, key, upload, parts, WriteCondition::Always).await.map(drop)
}

async fn change(store: &Store, bucket: &str, change: FeatureChange) -> Result<(), ObjectError> {
    store.change_settings(&*store.bucket(bucket).await?, SettingsChange::Sharing(change)).await
}

/// Takes a snapshot of `bucket`, and returns the snapshot's epoch.
async fn snapshot(store: &Store, bucket: &str) -> Result<u64, ObjectError> {
    Ok(store.take_snapshot(&*store.bucket(bucket).await?, "").await?.epoch)
}

async fn fork(store: &Store, (source, epoch): (&str, Option<u64>), name: &str) -> Result<(), ObjectError> {
    store
        .add_fork(
            NewBucket { name: name.to_owned(), ..NewBucket::default() },
            &*store.bucket(source).await?,
            epoch,
        )
        .await
}

/// The keys and common prefixes of all pages.
async fn list(store: &Store, bucket: &str, mut request: ListRequest) -> Result<Vec<String>, ObjectError> {
    let mut keys = Vec::new();
    loop {
        let page = store.list(bucket, request.clone()).await?;
        keys.extend(page.entries.into_iter().map(|entry| match entry {
            ListEntry::Object(object) => object.key.to_string(),
            ListEntry::Prefix(prefix) => prefix,
        }));
        if page.next.is_none() {
            return Ok(keys);
        }
        request.after = page.next;
    }
}

/// Waits until no chunks and no shared usage are left, and then verifies all records. All objects and
/// snapshots must already be deleted.
async fn check_nothing_stays(store: &Store) {
    let began = store.env().now();
    loop {
        let left = (stored_part_ids(store).await.len(), store.shared_usage().await.unwrap());
        if left == (0, SharedUsage::default()) {
            break;
        }
        assert!(store.env().now().since(began) < Duration::from_secs(400), "left: {left:?}");
        store.env().sleep(Duration::from_secs(2)).await;
    }
    check_clean(&verify(store).await);
}

async fn used_disks(store: &Store) -> usize {
    let mut count = 0;
    for disk in store.readable_disks() {
        count += usize::from(!store.list_chunks(disk, None).await.unwrap().0.is_empty());
    }
    count
}

async fn stored_bytes(store: &Store, used_bytes: u64) -> u64 {
    store.shared_usage().await.unwrap().stored_bytes(used_bytes)
}

#[test]
fn copies_write_no_chunks_and_outlive_their_source() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        store.create_bucket("other", "").await.unwrap();
        // The seeds select a plain body, a CRC-based ETag, SSE-S3, SSE-C and compression.
        for seed in [2, 1, 8, 4, 30] {
            let content = Content { seed, ..LARGE };
            put(&store, BUCKET, "source", content).await;
            let parts = stored_part_ids(&store).await;
            copy(&store, (BUCKET, "source"), ("other", "copy")).await.unwrap();
            assert_eq!(stored_part_ids(&store).await, parts, "{seed}");
            delete(&store, BUCKET, "source").await;
            env.sleep(Duration::from_secs(90)).await;
            check(&nodes.store(&env, 1, 0).await, "other", "copy", Some(content)).await;
            check_clean(&verify(&store).await);
            delete(&store, "other", "copy").await;
            check_nothing_stays(&store).await;
        }
        assert_eq!(counters(nodes).await.bytes_copied_by_reference, 5 * LARGE.len);
    });
}

#[test]
fn a_whole_object_becomes_a_part_without_new_chunks() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        put(&store, BUCKET, "source", LARGE).await;
        let parts = stored_part_ids(&store).await;
        copy_as_part(&store, open(&store, BUCKET, "source").await.unwrap(), (BUCKET, "copy")).await.unwrap();
        assert_eq!(stored_part_ids(&store).await, parts);
        assert_eq!(stored_bytes(&store, 2 * LARGE.len).await, LARGE.len);
        delete(&store, BUCKET, "source").await;
        env.sleep(Duration::from_secs(90)).await;
        check(&store, BUCKET, "copy", Some(LARGE)).await;
        delete(&store, BUCKET, "copy").await;
        check_nothing_stays(&store).await;
    });
}

#[test]
fn the_end_of_a_chain_of_a_thousand_copies_reads_like_the_first_copy() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        put(&store, BUCKET, "0", LARGE).await;
        for number in 0..1000 {
            let from = number.to_string();
            let to = (number + 1).to_string();
            copy(&store, (BUCKET, &from), (BUCKET, &to)).await.unwrap();
            if number != 1 {
                delete(&store, BUCKET, &from).await;
            }
        }
        env.sleep(Duration::from_secs(90)).await;
        let mut times = Vec::new();
        for (node, key) in [(1, "1"), (2, "1000")] {
            let store = nodes.store(&env, node, 0).await;
            let began = env.now();
            check(&store, BUCKET, key, Some(LARGE)).await;
            times.push(env.now().since(began));
        }
        assert!(times[1] < 3 * times[0], "{times:?} of simulated time");
        assert_eq!(stored_bytes(&store, 2 * LARGE.len).await, LARGE.len);
    });
}

#[test]
fn large_bodies_of_one_key_reach_all_disks() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        for number in 0..12 {
            put(&store, BUCKET, "temporary", Content { seed: 10 * number, len: SPREAD_BYTES_MIN }).await;
            copy(&store, (BUCKET, "temporary"), (BUCKET, &number.to_string())).await.unwrap();
        }
        assert_eq!(used_disks(&store).await, 6);
        delete(&store, BUCKET, "temporary").await;
        for number in 0..12 {
            check(
                &store,
                BUCKET,
                &number.to_string(),
                Some(Content { seed: 10 * number, len: SPREAD_BYTES_MIN }),
            )
            .await;
            delete(&store, BUCKET, &number.to_string()).await;
        }
        check_nothing_stays(&store).await;
    });
}

#[test]
fn the_parts_of_one_upload_go_to_other_disks_than_those_of_its_key() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let content = Content { len: 5 << 20, ..LARGE };
        let upload = create_upload(&store, (BUCKET, "key"), content).await.unwrap();
        let mut parts = Vec::new();
        let mut disks = 0;
        // Step by 16, because sixteen adjacent parts are stored together.
        for number in (1..200).step_by(16) {
            let request = UploadPartRequest { number, ..part_request((BUCKET, "key"), upload, content) };
            let (part, _) = store.upload_part(request, &mut Body::new(content, 1 << 20)).await.unwrap();
            parts.push(CompletePart { number, etag: part.etag, checksum: None });
            disks = used_disks(&store).await;
            if disks > 3 {
                break;
            }
        }
        let expected = content.bytes().repeat(parts.len());
        complete_in(&store, BUCKET, "key", upload, parts, WriteCondition::Always).await.unwrap();
        assert!(disks > 3 && read_in(&store, BUCKET, "key", None).await.unwrap().unwrap().bytes == expected);
        delete(&store, BUCKET, "key").await;
        check_nothing_stays(&store).await;
    });
}

#[test]
fn equal_parts_of_one_account_are_stored_once() {
    sweep(0..2, |seed| {
        run(seed, async |_, nodes, env| {
            let store = nodes.store(&env, 0, 0).await;
            // With odd seeds, the bodies are large enough to be spread to other partitions before they are
            // deduplicated.
            let content = Content { len: LARGE.len + seed % 2 * SPREAD_BYTES_MIN, ..LARGE };
            let encrypted = Content { seed: 8, ..content };
            let mut objects = Vec::new();
            for (bucket, owner) in
                [("one", "111111111111"), ("two", "111111111111"), ("foreign", "222222222222")]
            {
                let owner = AccountId::parse(owner).unwrap();
                store
                    .add_bucket(NewBucket { name: bucket.to_owned(), owner, ..NewBucket::default() })
                    .await
                    .unwrap();
                change(&store, bucket, FeatureChange::Deduplication(true)).await.unwrap();
                objects.extend((0..5).map(|number| (bucket, number.to_string(), content)));
                objects.push((bucket, "encrypted".to_owned(), encrypted));
            }
            store.create_bucket(BUCKET, "").await.unwrap();
            objects.push((BUCKET, "not asked for".to_owned(), content));
            for (bucket, key, content) in &objects {
                put(&store, bucket, key, *content).await;
            }
            wait_until(&env, "equal parts are gone", async || stored_part_ids(&store).await.len() == 6).await;
            env.sleep(Duration::from_secs(90)).await;
            assert_eq!(stored_part_ids(&store).await.len(), 6);
            assert_eq!(stored_bytes(&store, objects.len() as u64 * content.len).await, 6 * content.len);
            assert_eq!(store.usage("one").await.unwrap().bytes, 6 * content.len);
            check_clean(&verify(&store).await);
            for (bucket, key, content) in objects {
                check(&store, bucket, &key, Some(content)).await;
                delete(&store, bucket, &key).await;
            }
            check_nothing_stays(&store).await;
        });
    });
}

#[test]
fn objects_from_before_deduplication_was_switched_on_are_included() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        for key in ["a", "b", "c"] {
            put(&store, BUCKET, key, LARGE).await;
        }
        change(&store, BUCKET, FeatureChange::Deduplication(true)).await.unwrap();
        wait_until(&env, "one part is left", async || stored_part_ids(&store).await.len() == 1).await;
        check(&store, BUCKET, "b", Some(LARGE)).await;
    });
}

/// Before the client has read a spread body, deduplication replaces its parts, and the lenders check whether
/// the loans are still needed.
#[test]
fn a_slow_reader_keeps_the_parts_that_deduplication_replaces() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let content = Content { len: SPREAD_BYTES_MIN, ..LARGE };
        put(&store, BUCKET, "key", content).await;
        let mut stream = store.open(BUCKET, "key", None).await.unwrap().read(0..content.len);
        change(&store, BUCKET, FeatureChange::Deduplication(true)).await.unwrap();
        env.sleep(Duration::from_secs(120)).await;
        let mut bytes = Vec::new();
        while let Some(block) = stream.next().await.unwrap() {
            bytes.extend_from_slice(&block);
        }
        assert!(bytes == content.bytes());
    });
}

/// The lender checks whether its new loans are still needed after a split has separated the garbage records
/// of the copies from their keys.
#[test]
fn a_slow_reader_of_a_deleted_copy_keeps_its_loan_after_a_split() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let mut streams = Vec::new();
        for number in 0..6 {
            let [source, key] = ["source", "copy"].map(|name| format!("{name}{number}"));
            put(&store, BUCKET, &source, LARGE).await;
            copy(&store, (BUCKET, &source), (BUCKET, &key)).await.unwrap();
            streams.push(store.open(BUCKET, &key, None).await.unwrap().read(0..LARGE.len));
            delete(&store, BUCKET, &source).await;
            delete(&store, BUCKET, &key).await;
        }
        store.change_topology(Change::SplitPartitions { partitions: 3 }).await.unwrap();
        env.sleep(Duration::from_secs(120)).await;
        assert_eq!(store.topology().splits.done, 3);
        for mut stream in streams {
            let mut bytes = Vec::new();
            while let Some(block) = stream.next().await.unwrap() {
                bytes.extend_from_slice(&block);
            }
            assert!(bytes == LARGE.bytes());
        }
        wait_until(&env, "all chunks are removed", async || stored_part_ids(&store).await.is_empty()).await;
    });
}
