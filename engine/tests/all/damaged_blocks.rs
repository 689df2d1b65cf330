//! Tests that, with a single disk, a bad block fails only the operations that depend on it. The damaged file
//! is reported until it is repaired, and nothing is lost once the block is restored.

use crate::model::bad_sectors::{BadSector, Harm, PAGE_BYTES, files_in, used_pages};
use crate::model::{self, BUCKET, Cluster, Content, Layout, check_content, path, put, read, read_in};
use crate::verify::{check_clean, stop, verify};
use buckets_engine::api::{BucketDocument, ListRequest, NewBucket, ObjectError, VersionId, WriteCondition};
use buckets_engine::message::ScrubChange;
use buckets_engine::object::backup::VersionPage;
use buckets_engine::object::store::Store;
use buckets_engine::report::work;
use buckets_env::sim::{SimNode, Simulation};
use buckets_ring::coding::Coding;
use std::path::{Path, PathBuf};
use std::time::Duration;

const LAYOUT: Layout = Layout { cores: 2, coding: Coding::SINGLE, partitions: 1 };
const OBJECTS: u64 = 200;
const HARMS: [Harm; 2] = [Harm::WrongByte, Harm::Unreadable];
const ROOT: &str = "groups/00000000.0";
const PARTITION: &str = "groups/00000001.0";

fn key(number: u64) -> String {
    format!("key{number:04}")
}

/// Returns content that is large enough to be stored in a chunk.
fn content(number: u64) -> Content {
    Content { seed: number * 15 + 1, len: 11_000 }
}

/// Starts the node, runs `steps`, and stops the node.
fn run<T>(node: &SimNode, steps: impl AsyncFnOnce(&Store) -> T) -> T {
    let cluster = model::start(node, LAYOUT);
    let result = cluster.run(0, async |store| {
        let result = steps(&store).await;
        stop(&store, &cluster).await;
        result
    });
    node.crash();
    result
}

/// Returns a stopped node on which each object has overwritten an older object.
fn filled() -> (Simulation, SimNode) {
    let (simulation, node) = model::new_node(1, LAYOUT);
    run(&node, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for number in 0..OBJECTS {
            put(store, &key(number), Content { seed: 0, len: 1 }, WriteCondition::Always).await.unwrap();
        }
        for number in 0..OBJECTS {
            put(store, &key(number), content(number), WriteCondition::Always).await.unwrap();
        }
        sleep(store, 30).await;
    });
    (simulation, node)
}

async fn sleep(store: &Store, seconds: u64) {
    store.env().sleep(Duration::from_secs(seconds)).await;
}

fn largest_table(node: &SimNode, folder: &str) -> PathBuf {
    files_in(node, folder, "tbl").into_iter().max_by_key(|file| used_pages(node, file).len()).unwrap()
}

/// Returns the newest table in `folder` that contains `wanted`, and the number of the page with those bytes.
fn find(node: &SimNode, folder: &str, wanted: &[u8]) -> (PathBuf, usize) {
    let in_file = |file: PathBuf| {
        let at = node.peek_file(&file).unwrap().windows(wanted.len()).position(|bytes| bytes == wanted)?;
        Some((file, at / PAGE_BYTES))
    };
    files_in(node, folder, "tbl").into_iter().rev().find_map(in_file).unwrap()
}

/// Damages a page of a table of the root group, and of its second copy.
fn damage_root(node: &SimNode, file: &Path, page: usize) -> Vec<BadSector> {
    let mut files = files_in(node, &format!("{ROOT}.copy"), "tbl");
    files.retain(|copy| copy.file_name() == file.file_name());
    files.push(file.to_owned());
    files.iter().map(|file| BadSector::new(node, file, page, Harm::WrongByte)).collect()
}

/// Returns the numbers of the objects whose reads fail. Asserts that all other objects have the right bytes.
async fn failing_objects(store: &Store) -> Vec<u64> {
    let mut failing = Vec::new();
    for number in 0..OBJECTS {
        match read(store, &key(number)).await {
            Ok(found) => {
                assert!(found.is_some_and(|found| found.bytes == content(number).bytes()), "{number}")
            }
            Err(ObjectError::Unavailable(_)) => failing.push(number),
            Err(error) => panic!("{number}: {error:?}"),
        }
    }
    failing
}

async fn named_file(store: &Store) -> Option<PathBuf> {
    store
        .status()
        .await
        .unwrap()
        .own
        .failing
        .get(work::READ_ONLY_COPY)
        .map(|files| files.subject.clone().into())
}

/// Writes `count` times to other keys, which forces compactions if `count` is large. Returns the number of
/// refused writes.
async fn write_others(store: &Store, count: u64) -> u64 {
    let mut refused = 0;
    for number in 0..count {
        let content = Content { seed: 1, len: if number % 2 == 0 { 8000 } else { 11_000 } };
        match put(store, &format!("other{}", number % 50), content, WriteCondition::Always).await {
            Ok(()) => {}
            Err(ObjectError::Unavailable(_) | ObjectError::SlowDown) => refused += 1,
            Err(error) => panic!("{error:?}"),
        }
    }
    refused
}

/// Damages a page, and checks that the same few objects fail throughout writes, scrubs and restarts. No
/// object may fail after the damage is undone.
fn check_bad_sector(node: &SimNode, file: &Path, page: usize, harm: Harm) {
    let bad = BadSector::new(node, file, page, harm);
    let failing = run(node, async |store| {
        let failing = failing_objects(store).await;
        assert!((1..OBJECTS as usize / 3).contains(&failing.len()), "{harm:?}: {failing:?}");
        assert_eq!(named_file(store).await.as_deref(), Some(file));
        write_others(store, 300).await;
        store.change_scrubs(ScrubChange::Start).await;
        sleep(store, 150).await;
        assert_eq!(failing_objects(store).await, failing, "{harm:?}");
        failing
    });
    run(node, async |store| {
        sleep(store, 10).await;
        assert_eq!(named_file(store).await.as_deref(), Some(file), "{harm:?}: before any read");
        assert_eq!(failing_objects(store).await, failing, "{harm:?}");
    });
    bad.undo(node);
    run(node, async |store| {
        assert_eq!(failing_objects(store).await, [0u64; 0]);
        assert_eq!(write_others(store, 20).await, 0);
        sleep(store, 60).await;
        let report = store.status().await.unwrap().own;
        assert!(report.failing.is_empty() && report.unreadable.is_empty(), "{report:?}");
        check_clean(&verify(store).await);
    });
}

/// Returns the table and page in which the partition stores the current versions of some objects.
fn block_of_objects(node: &SimNode) -> (PathBuf, usize) {
    find(node, PARTITION, content(OBJECTS / 2).seed.to_string().as_bytes())
}

#[test]
fn a_bad_block_of_a_partition_fails_only_its_objects() {
    for harm in HARMS {
        let (_simulation, node) = filled();
        let (file, page) = block_of_objects(&node);
        check_bad_sector(&node, &file, page, harm);
    }
}

#[test]
fn a_bad_block_of_the_chunk_table_fails_only_its_objects() {
    for harm in HARMS {
        let (_simulation, node) = filled();
        // Remove the second copy, to simulate a large chunk table, which has none.
        node.run(0, async |env| {
            for copy in files_in(&node, "chunks.0.copy", "tbl") {
                env.remove_file(&copy).await.unwrap();
            }
        });
        check_bad_sector(&node, &largest_table(&node, "chunks.0"), 1, harm);
    }
}

/// A small chunk table has very few blocks, so a single block may describe all chunks. Such a table therefore
/// has a second copy.
#[test]
fn a_bad_block_of_a_small_chunk_table_costs_nothing() {
    for harm in HARMS {
        let (_simulation, node) = filled();
        for table in files_in(&node, "chunks.0", "tbl") {
            BadSector::new(&node, &table, 0, harm);
        }
        run(&node, async |store| {
            assert_eq!(failing_objects(store).await, [0u64; 0]);
            assert_eq!(write_others(store, 20).await, 0);
            assert_eq!(named_file(store).await, None);
        });
    }
}

#[test]
fn a_bad_block_of_a_chunk_fails_only_its_object() {
    for harm in HARMS {
        let (_simulation, node) = filled();
        check_bad_sector(&node, &files_in(&node, "space", "space")[0], 1, harm);
    }
}

/// If each rare write were flushed to a table of its own, there would soon be too many tables, because none
/// can be compacted.
#[test]
fn rare_writes_go_on_beside_a_bad_block() {
    let (_simulation, node) = filled();
    let (file, page) = block_of_objects(&node);
    BadSector::new(&node, &file, page, Harm::WrongByte);
    run(&node, async |store| {
        assert!(!failing_objects(store).await.is_empty());
        for _ in 0..20 {
            assert_eq!(write_others(store, 1).await, 0);
            sleep(store, 70).await;
        }
    });
}

/// Changing an object whose row cannot be read would leak its chunks, or could remove its object lock.
#[test]
fn an_object_in_a_bad_block_is_neither_listed_nor_changed() {
    let (_simulation, node) = filled();
    let (file, page) = block_of_objects(&node);
    let bad = BadSector::new(&node, &file, page, Harm::WrongByte);
    let cluster = model::start(&node, LAYOUT);
    cluster.run(0, async |store| {
        let failing = failing_objects(&store).await;
        let first = key(failing[0]);
        let last = key(failing[failing.len() - 1] + 1);
        let list = async |after| {
            store.list(BUCKET, ListRequest { after, max_keys: 1000, ..Default::default() }).await
        };
        assert!(list(None).await.unwrap_err().to_string().contains("damaged"));
        assert!(list(Some(last)).await.is_ok());
        assert!(store.delete(BUCKET, &first, None, WriteCondition::Always).await.is_err());
        assert!(put(&store, &first, content(0), WriteCondition::IfAbsent).await.is_err());
        assert!(store.ready().is_ok());
        // The damage may be temporary, for example if a cable was at fault.
        bad.undo(&node);
        sleep(&store, 65).await;
        assert_eq!((failing_objects(&store).await, named_file(&store).await), (Vec::new(), None));
    });
}

#[test]
fn a_partition_that_cannot_compact_refuses_writes_and_says_why() {
    let (_simulation, node) = filled();
    let (file, page) = block_of_objects(&node);
    BadSector::new(&node, &file, page, Harm::WrongByte);
    run(&node, async |store| {
        assert!(write_others(store, 300).await > 0);
        let refusal = put(store, "new", content(0), WriteCondition::Always).await.unwrap_err();
        assert!(refusal.to_string().contains("damaged"), "{refusal}");
    });
}

#[test]
fn a_bad_block_of_documents_fails_only_these() {
    let (_simulation, node) = model::new_node(1, LAYOUT);
    let policy = "a policy ".repeat(10);
    run(&node, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        put(store, "key", content(0), WriteCondition::Always).await.unwrap();
        let bucket = store.bucket(BUCKET).await.unwrap();
        store.set_document(&bucket, BucketDocument::Policy, Some(policy.clone().into())).await.unwrap();
        // This large document fills the block that follows the bucket rows in the same table. A start reads
        // that block to find the end of the bucket rows, so the policy must not be in it.
        store.set_document(&bucket, BucketDocument::Tagging, Some("-".repeat(40_000).into())).await.unwrap();
    });
    let (file, page) = find(&node, ROOT, policy.as_bytes());
    damage_root(&node, &file, page);
    run(&node, async |store| {
        assert!(matches!(
            store.document(BUCKET, BucketDocument::Policy).await,
            Err(ObjectError::Unavailable(_))
        ));
        check_content(store, "key", content(0)).await;
        assert_eq!(named_file(store).await, Some(file));
    });
}

/// Checks that, after 20 seconds, the node is not ready, refuses reads, and reports `file` as damaged.
fn check_not_ready(node: &SimNode, cluster: &Cluster, file: Option<&Path>) {
    node.run(0, async |env| {
        env.sleep(Duration::from_secs(20)).await;
        let store = cluster.started_store(0).unwrap();
        assert!(store.ready().is_err());
        assert!(matches!(read(&store, &key(0)).await, Err(ObjectError::Unavailable(_))));
        assert_eq!(named_file(&store).await.as_deref(), file);
    });
}

/// Without all rows of buckets and users, a bucket or a policy that denies access might appear not to exist.
#[test]
fn a_node_that_cannot_read_its_buckets_and_users_is_not_ready() {
    let (_simulation, node) = filled();
    let (file, page) = find(&node, ROOT, BUCKET.as_bytes());
    let bad = damage_root(&node, &file, page);
    check_not_ready(&node, &model::start(&node, LAYOUT), Some(&file));
    node.crash();
    bad.into_iter().for_each(|bad| bad.undo(&node));
    assert_eq!(run(&node, failing_objects), [0u64; 0]);
}

#[test]
fn a_node_without_its_only_disk_is_not_ready() {
    let (_simulation, node) = filled();
    let cluster = model::start(&node, LAYOUT);
    cluster.run(0, async |_| node.disk(path(0)).remove());
    check_not_ready(&node, &cluster, None);
    node.disk(path(0)).restore();
    cluster.run(0, async |store| assert_eq!(failing_objects(&store).await, [0u64; 0]));
}

/// A backup reads an inherited object by the id `null`, and so looks for the fork's row that names the null
/// version. That row does not exist, and would lie just before the first object. For about one key in a
/// hundred, the table's Bloom filter sends the look-up to the block of the first object, which a client's
/// read of that key does not need.
#[test]
fn a_backup_of_a_fork_has_every_object_that_clients_can_read() {
    const KEYS: u64 = 1500;
    const FORK: &str = "fork";
    let (_simulation, node) = model::new_node(1, LAYOUT);
    run(&node, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for number in 0..KEYS {
            // The row of an inline body lies before the rows that name null versions. So the first object's body
            // keeps look-ups from skipping the object's table by its range of keys.
            let content = Content { seed: 1, len: (number == 0).into() };
            put(store, &key(number), content, WriteCondition::Always).await.unwrap();
        }
        let fork = NewBucket { name: FORK.to_owned(), ..NewBucket::default() };
        store.add_fork(fork, &store.bucket(BUCKET).await.unwrap(), None).await.unwrap();
        sleep(store, 30).await;
    });
    let (file, page) = find(&node, PARTITION, key(0).as_bytes());
    BadSector::new(&node, &file, page, Harm::WrongByte);
    run(&node, async |store| {
        let mut readable = Vec::new();
        let mut missed_by_id = 0;
        for key in (0..KEYS).map(key) {
            if read_in(store, FORK, &key, None).await.is_ok() {
                missed_by_id += u32::from(read_in(store, FORK, &key, Some(VersionId::Null)).await.is_err());
                readable.push(key);
            }
        }
        assert!(missed_by_id > 0, "none of {} look-ups by id needs the damaged block", readable.len());

        let fork = store.bucket(FORK).await.unwrap();
        let mut saved = Vec::new();
        let mut after = None;
        loop {
            let page = VersionPage::decode(&store.intact_backup_page(&fork, after).await.unwrap()).unwrap();
            for version in page.versions {
                let Some(described) = version.described else { continue };
                let body = store.open_for_backup(&fork, &version.key, version.id, described.content_id());
                assert!(body.await.unwrap().is_some(), "{}", version.key);
                saved.push(version.key);
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(saved, readable);
    });
}
