//! Tests that moves between the disks of one simulated node finish although clients keep deleting older
//! objects, and that moves yield to clients.

use crate::model::nodes::format_of_new;
use crate::model::{self, BUCKET, Content, Layout, check_content, path, put};
use crate::verify::stop;
use buckets_disk::FormatMode;
use buckets_engine::api::WriteCondition;
use buckets_engine::format::{DiskSizes, format_disk};
use buckets_engine::object::store::Store;
use buckets_ring::coding::Coding;
use buckets_ring::id::DiskUuid;
use buckets_ring::plan::Change;
use buckets_ring::topology::NewDisk;
use std::time::Duration;

async fn add_fourth_disk(store: &Store) {
    let uuid = DiskUuid::from_random(store.env().random_id());
    let format = format_of_new(&store.topology(), uuid, None);
    let path = path(3);
    let sizes = DiskSizes::Tiny;
    format_disk(store.env(), path.as_ref(), None, &format, None, FormatMode::New, sizes).await.unwrap();
    let disks = vec![NewDisk { uuid, endpoint: path.parse().unwrap(), capacity_bytes: 1 << 40 }];
    store.change_topology(Change::AddDisks { set: 0, disks }).await.unwrap();
}

/// A deleted object remains as garbage for ten seconds, so some garbage exists at all times.
#[test]
fn a_move_ends_while_old_objects_are_deleted() {
    const OBJECTS: u64 = 100;
    const CHUNKS_PER_OBJECT: u64 = 3;
    let founded = Layout { cores: 1, coding: Coding::new(2, 1).unwrap(), partitions: 4 };
    let (_simulation, node) = model::new_node(1, founded);
    node.disk(path(3));
    let cluster = model::start(&node, founded);
    let content = |seed| Content { seed, len: 30_000 };
    let left = cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for number in 0..OBJECTS {
            put(&store, &number.to_string(), content(number), WriteCondition::Always).await.unwrap();
        }
        add_fourth_disk(&store).await;
        let mut deleted = 0;
        while deleted == 0 || store.topology().moves().next().is_some() {
            assert!(deleted < OBJECTS / 2, "the moves have not ended after {deleted} s");
            store.delete(BUCKET, &deleted.to_string(), None, WriteCondition::Always).await.unwrap();
            deleted += 1;
            store.env().sleep(Duration::from_secs(1)).await;
        }
        for number in deleted..OBJECTS {
            check_content(&store, &number.to_string(), content(number)).await;
        }
        // Wait until the last garbage is removed.
        store.env().sleep(Duration::from_secs(20)).await;
        stop(&store, &cluster).await;
        OBJECTS - deleted
    });
    node.crash();
    // This layout includes the new disk. The count shows that the old disks have kept no moved chunks.
    let grown = Layout { coding: Coding::new(2, 2).unwrap(), ..founded };
    assert_eq!(model::chunks(&node, grown).len() as u64, left * CHUNKS_PER_OBJECT);
}

/// One chunk of each part moves. A simulated disk needs at least 1/3 ms to read and write one block of that
/// chunk, and a pause follows each block.
#[test]
fn large_parts_move_one_stripe_at_a_time_beside_clients() {
    const OBJECTS: u64 = 8;
    const BLOCK_BYTES: u64 = 256 << 10;
    let founded = Layout { cores: 1, coding: Coding::new(2, 1).unwrap(), partitions: 4 };
    let (_simulation, node) = model::new_node(1, founded);
    node.disk(path(3));
    let cluster = model::start(&node, founded);
    // The object has four stripes.
    let large = Content { seed: 2, len: 8 * BLOCK_BYTES };
    let small = Content { seed: 2, len: 10 };
    let bytes_read = || (0..3).map(|disk| node.disk(path(disk)).io_counts().bytes_read).sum::<u64>();
    let most_per_millisecond = cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for number in 0..OBJECTS {
            put(&store, &number.to_string(), large, WriteCondition::Always).await.unwrap();
        }
        add_fourth_disk(&store).await;
        let began = store.env().now();
        let is_moving = || store.topology().moves().next().is_some();
        let client = async {
            while is_moving() {
                assert!(store.env().now().since(began) < Duration::from_secs(60), "the moves have not ended");
                put(&store, "small", small, WriteCondition::Always).await.unwrap();
                store.env().sleep(Duration::from_millis(20)).await;
            }
        };
        let watcher = async {
            let mut most = 0_u64;
            while is_moving() {
                let before = bytes_read();
                store.env().sleep(Duration::from_millis(1)).await;
                most = most.max(bytes_read() - before);
            }
            most
        };
        let ((), most) = futures::future::join(client, watcher).await;
        for number in 0..OBJECTS {
            check_content(&store, &number.to_string(), large).await;
        }
        most
    });
    assert!((BLOCK_BYTES..2 * BLOCK_BYTES).contains(&most_per_millisecond), "{most_per_millisecond} bytes");
}
