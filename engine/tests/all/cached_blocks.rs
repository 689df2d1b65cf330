//! Tests that blocks reach the cache of their home core (the core responsible for caching them) without being
//! read from their disks. This happens when blocks are written, and when a slow disk is bypassed.

use crate::model::{self, BUCKET, Body, Content, Layout, check_content, path, put, put_request};
use crate::packs::counters;
use buckets_engine::api::{MIGRATED_FROM, PutRequest, VersionId, WriteCondition};
use buckets_engine::format::DiskSizes;
use buckets_engine::limits::Limits;
use buckets_engine::node::NodeOptions;
use buckets_engine::object::backup::VersionPage;
use buckets_engine::object::get::health::{ChunkState, HealthCheck};
use buckets_engine::object::store::Store;
use buckets_env::sim::SimNode;
use buckets_ring::coding::Coding;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const CACHES_WRITES: usize = 256 << 20;
const TOO_SMALL_FOR_WRITES: usize = 120 << 20;

fn run(cores: usize, (k, m): (u8, u8), cache_bytes: usize, drive: impl AsyncFnOnce(&SimNode, &[Store])) {
    let layout = Layout { cores, coding: Coding::new(k, m).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node_with_sizes(1, layout, false, DiskSizes::Dev);
    let options = NodeOptions {
        disk_sizes: DiskSizes::Dev,
        cache_bytes: Some(cache_bytes),
        limits: Limits::USUAL,
        ..model::options()
    };
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        drive(&node, &cluster.all_stores().await).await;
    });
}

/// Reads an object, checks its bytes, and returns the number of block bytes that this read took from the
/// disks.
async fn bytes_from_disks(store: &Store, key: &str, content: Content) -> u64 {
    let total = async || counters(store).await.disks.values().map(|disk| disk.block_read_bytes).sum::<u64>();
    let before = total().await;
    check_content(store, key, content).await;
    total().await - before
}

#[test]
fn an_object_is_read_from_memory_right_after_its_upload() {
    // The length is known in advance for even seeds. In order, the bodies are plain, plain, encrypted,
    // compressed, and long enough to be cached on two cores and to have stripes that share a disk write.
    let bodies = [(2, 200_001), (1, MIB + 77), (8, 700_000), (21, 2 * MIB), (10, 5 * MIB + 1)];
    for (cores, coding) in [(1, (1, 0)), (3, (1, 0)), (2, (2, 2)), (2, (6, 2))] {
        run(cores, coding, CACHES_WRITES, async |_, stores| {
            for (number, (seed, len)) in bodies.into_iter().enumerate() {
                let content = Content { seed, len };
                put(&stores[number % cores], "key", content, WriteCondition::Always).await.unwrap();
                let read = bytes_from_disks(&stores[(number + 1) % cores], "key", content).await;
                assert_eq!(read, 0, "{content:?} with {coding:?} on {cores} cores");
            }
        });
    }
}

#[test]
fn no_upload_is_cached_if_it_is_large_or_multipart_or_the_cache_is_small() {
    for (cache_bytes, len) in [(CACHES_WRITES, 16 * MIB + 1), (TOO_SMALL_FOR_WRITES, MIB)] {
        run(1, (1, 0), cache_bytes, async |_, stores| {
            put(&stores[0], "key", Content { seed: 2, len }, WriteCondition::Always).await.unwrap();
            model::upload(&stores[0], "multipart", Content { seed: 2, len: MIB }).await.unwrap();
            assert_eq!(counters(&stores[0]).await.block_cache_bytes, 0);
        });
    }
}

#[test]
fn the_blocks_of_a_failed_upload_are_never_served() {
    run(2, (1, 0), CACHES_WRITES, async |_, stores| {
        let stored = Content { seed: 2, len: MIB };
        let failing = Content { seed: 10, len: MIB };
        put(&stores[0], "key", stored, WriteCondition::Always).await.unwrap();
        let too_long = PutRequest { length: Some(2 * MIB), ..put_request(BUCKET, "key", failing) };
        assert!(stores[0].put(too_long, &mut Body::new(failing, usize::MAX)).await.is_err());
        assert!(put(&stores[0], "key", failing, WriteCondition::IfAbsent).await.is_err());
        assert!(counters(&stores[0]).await.block_cache_bytes > 2 * MIB);
        for store in stores {
            assert_eq!(bytes_from_disks(store, "key", stored).await, 0);
        }
    });
}

/// Damages the first MiB of the chunks on each of four disks.
fn damage_all_chunks(node: &SimNode) {
    for disk in (0..4).map(path) {
        for file in node.files(&disk).iter().filter(|file| file.extension() == Some("space".as_ref())) {
            for page in (0..MIB).step_by(4096) {
                node.disk(&disk).flip_byte(file, page + 77, 0xff);
            }
        }
    }
}

#[test]
fn a_check_finds_damage_in_an_object_that_is_cached_since_its_upload() {
    run(1, (2, 2), CACHES_WRITES, async |node, stores| {
        let content = Content { seed: 2, len: MIB };
        put(&stores[0], "key", content, WriteCondition::Always).await.unwrap();
        damage_all_chunks(node);
        assert_eq!(bytes_from_disks(&stores[0], "key", content).await, 0);
        let check = HealthCheck { reads: true, ..HealthCheck::default() };
        let health = stores[0].health(BUCKET, "key", VersionId::Null, check).await.unwrap();
        assert_eq!(health.count(ChunkState::Damaged), 4, "{health:?}");
    });
}

#[test]
fn a_restore_mends_an_object_that_is_cached_since_its_upload() {
    run(1, (2, 2), CACHES_WRITES, async |node, stores| {
        let store = &stores[0];
        let content = Content { seed: 2, len: MIB };
        put(store, "key", content, WriteCondition::Always).await.unwrap();
        let bucket = store.bucket(BUCKET).await.unwrap();
        let mut page = VersionPage::decode(&store.backup_page(&bucket, None).await.unwrap()).unwrap();
        let version = page.versions.remove(0).described.unwrap().for_restore(&bucket, "key");
        damage_all_chunks(node);
        let restorer = store.restorer(&bucket, None, "key");
        let damaged = restorer.damaged_parts(&version).await.unwrap();
        assert_eq!(damaged.len(), 1);
        restorer.mend(damaged[0], &version, &mut &content.bytes()[..]).await.unwrap();
        assert!(bytes_from_disks(store, "key", content).await >= MIB);
    });
}

#[test]
fn the_copy_of_a_migration_is_read_back_from_the_disks() {
    run(1, (1, 0), CACHES_WRITES, async |_, stores| {
        let content = Content { seed: 2, len: MIB };
        let mut request = put_request(BUCKET, "key", content);
        request.headers.push((MIGRATED_FROM.to_owned(), "original".to_owned()));
        stores[0].put(request, &mut Body::new(content, usize::MAX)).await.unwrap();
        assert_eq!(counters(&stores[0]).await.block_cache_bytes, 0);
    });
}

#[test]
fn blocks_of_a_slow_disk_are_found_in_memory_by_all_cores() {
    const OBJECTS: usize = 12;
    let content = |number: usize| Content { seed: 1 + 60 * number as u64, len: MIB / 8 };
    run(4, (2, 2), TOO_SMALL_FOR_WRITES, async |node, stores| {
        for number in 0..OBJECTS {
            put(&stores[0], &number.to_string(), content(number), WriteCondition::Always).await.unwrap();
        }
        let pass = async |turn: usize| {
            let mut bytes = 0;
            for number in 0..OBJECTS {
                bytes += bytes_from_disks(&stores[turn], &number.to_string(), content(number)).await;
            }
            bytes
        };
        node.disk(path(0)).delay_large_reads(200);
        pass(0).await;
        assert!(counters(&stores[0]).await.blocks_reconstructed > 0);
        stores[0].env().sleep(Duration::from_millis(300)).await;
        // The first core knows that the disk is slow, and the second core does not.
        let reconstructed = counters(&stores[0]).await.blocks_reconstructed;
        assert_eq!(pass(0).await, 0);
        assert_eq!(pass(1).await, 0);
        assert_eq!(counters(&stores[0]).await.blocks_reconstructed, reconstructed);
    });
}
