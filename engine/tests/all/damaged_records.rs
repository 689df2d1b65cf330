//! Tests with damaged records on one simulated node. A damaged record must not prevent the repair of other
//! objects, or the cleanup of anything else.

use crate::model::nodes::format_of_new;
use crate::model::{
    self, BUCKET, Cluster, Content, Layout, PACK_AFTER, check_content, keep_versions, path, put, read,
    upload_into,
};
use crate::packs;
use crate::renames::rename;
use crate::verify::{change, check_clean, count_rows, damage_records, stop, verify};
use buckets_disk::FormatMode;
use buckets_engine::api::WriteCondition;
use buckets_engine::format::{DiskSizes, format_disk};
use buckets_engine::manifest::{BucketState, RenameRecord};
use buckets_engine::map::DiskState;
use buckets_engine::node::NodeOptions;
use buckets_engine::object::store::Store;
use buckets_engine::rows;
use buckets_env::sim::{SimNode, Simulation};
use buckets_index::WriteBatch;
use buckets_ring::coding::Coding;
use buckets_ring::id::{BucketId, DiskUuid, GroupId, ObjectId};
use buckets_ring::plan::Change;
use buckets_ring::rebuild_progress::RebuildProgress;
use buckets_ring::topology::NewDisk;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

fn layout() -> Layout {
    Layout { cores: 2, coding: Coding::new(2, 2).unwrap(), partitions: 2 }
}

/// Removes all chunks from a disk of a stopped node.
fn remove_chunks(node: &SimNode, disk: u8) {
    change(node, disk, async |disk| {
        for chunk in disk.chunks().list(None, usize::MAX).await.unwrap() {
            assert!(disk.chunks().delete(chunk).await.unwrap());
        }
    });
}

#[test]
fn an_emptied_disk_gets_the_chunks_of_all_other_objects() {
    const OBJECTS: u64 = 20;
    const LOST: u64 = 6;
    let (_simulation, node) = model::new_node(1, layout());
    let write = async |store: &Store, key: &str, seed: u64| {
        put(store, key, Content { seed, len: 100_000 }, WriteCondition::Always).await.unwrap();
    };
    let cluster = model::start(&node, layout());
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        keep_versions(&store).await;
        for number in 0..LOST {
            write(&store, &format!("lost{number}"), number).await;
        }
        stop(&store, &cluster).await;
    });
    node.crash();
    (1..4).for_each(|disk| remove_chunks(&node, disk));
    let cluster = model::start(&node, layout());
    cluster.run(0, async |store| {
        // The repairs of the lost objects stay queued.
        for number in 0..LOST {
            assert!(read(&store, &format!("lost{number}")).await.is_err());
        }
        // The record of this older version of `k07` will stay intact.
        write(&store, "k07", 1).await;
        for number in 0..OBJECTS {
            write(&store, &format!("k{number:02}"), number).await;
        }
        stop(&store, &cluster).await;
    });
    node.crash();
    let mut is_first_repair = true;
    damage_records(&node, layout(), move |row| match row[0] {
        b'o' => row[17..].starts_with(b"lost") || row.ends_with(b"k07"),
        b'r' => std::mem::take(&mut is_first_repair),
        _ => false,
    });
    remove_chunks(&node, 1);
    change(&node, 1, async |disk| disk.write_rebuild(Some(&RebuildProgress::default())).await.unwrap());
    let cluster = model::start(&node, layout());
    cluster.run(0, async |store| {
        let began = store.env().now();
        while cluster.map.disk(1).state() != DiskState::InService {
            assert!(store.env().now().since(began) < Duration::from_secs(120), "it still lacks chunks");
            store.env().sleep(Duration::from_millis(100)).await;
        }
        stop(&store, &cluster).await;
    });
    node.crash();
    // Remove two other disks, so that reads need the rebuilt chunks of disk 1.
    for disk in [2, 3] {
        node.disk(path(disk)).remove();
    }
    model::start(&node, layout()).run(0, async |store| {
        for number in (0..OBJECTS).filter(|number| *number != 7) {
            check_content(&store, &format!("k{number:02}"), Content { seed: number, len: 100_000 }).await;
        }
    });
}

#[test]
fn everything_else_is_cleaned_up() {
    const OBJECTS: u64 = 8;
    let layout = Layout { cores: 1, coding: Coding::new(1, 1).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let start = |pack_after| {
        let upload_age_max = Some(Duration::from_secs(60));
        let lifecycle_day = Duration::from_secs(300);
        let options = NodeOptions { pack_after, upload_age_max, lifecycle_day, ..model::options() };
        model::start_with(&node, layout, &options)
    };
    start(Some(PACK_AFTER)).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        packs::write(&store, 0..OBJECTS).await;
        packs::packed(&store, OBJECTS - 1).await;
    });
    node.crash();
    let cluster = start(None);
    cluster.run(0, async |store| {
        let [small, large] = [1000, 100_000].map(|len| Content { seed: 1, len });
        for number in 0..OBJECTS {
            store.delete(BUCKET, &format!("k{number:02}"), None, WriteCondition::Always).await.unwrap();
        }
        for to in ["to1", "to2", "to3"] {
            put(&store, "from", large, WriteCondition::Always).await.unwrap();
            rename(&store, "from", to, large).await.unwrap();
        }
        for bucket in [BUCKET, "removed1", "removed2"] {
            if bucket != BUCKET {
                store.create_bucket(bucket, "").await.unwrap();
            }
            for key in ["damaged", "good"] {
                // Each upload replaces a part, which leaves garbage.
                upload_into(&store, bucket, key, large).await.unwrap();
            }
            if bucket != BUCKET {
                store.delete_bucket(bucket).await.unwrap();
            }
        }
        for key in ["damaged", "good"] {
            put(&store, key, small, WriteCondition::Always).await.unwrap();
        }
        stop(&store, &cluster).await;
    });
    node.crash();
    // Each of these kinds has more than one row. The count includes both disks.
    assert!([b"g", b"y", b"Y"].into_iter().all(|kind| count_rows(&node, layout, kind) > 2));
    let mut seen = BTreeSet::new();
    damage_records(&node, layout, move |row| match row[0] {
        b'u' => row[17..].starts_with(b"damaged"),
        b'o' => row.ends_with(b"damaged"),
        // Damage only the first row of each of these kinds.
        b'g' | b'y' | b'Y' => seen.insert(row[0]),
        _ => false,
    });
    let cluster = start(Some(Duration::from_secs(60)));
    cluster.run(0, async |store| {
        // Renames are remembered for ten minutes.
        store.env().sleep(Duration::from_secs(720)).await;
        stop(&store, &cluster).await;
    });
    node.crash();
    // Only the rows with damaged records are left: an upload in each bucket, a small body, a rename, and a
    // garbage row.
    let left = [b"u", b"i", b"Y", b"g", b"y"].map(|kind| count_rows(&node, layout, kind));
    assert_eq!(left, [3, 1, 1, 1, 0].map(|rows| 2 * rows));
}

#[test]
fn the_usage_is_exact_again_after_damaged_records_were_deleted() {
    let layout = Layout { cores: 1, coding: Coding::new(1, 1).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let write = async |store: &Store, key: &str, len: u64| {
        put(store, key, Content { seed: 1, len }, WriteCondition::Always).await.unwrap();
    };
    let usage = async |store: &Store| {
        let usage = store.usage(BUCKET).await.unwrap();
        (usage.objects, usage.bytes)
    };
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for (key, len) in [("1-damaged", 100_000), ("2-damaged", 2000), ("good", 300)] {
            write(&store, key, len).await;
        }
        stop(&store, &cluster).await;
    });
    node.crash();
    damage_records(&node, layout, |row| row[0] == b'o' && row.ends_with(b"damaged"));
    model::start(&node, layout).run(0, async |store| {
        store.delete(BUCKET, "1-damaged", None, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_secs(70)).await;
        // The usage cannot be corrected yet, because the size of the other damaged object is unknown.
        assert_eq!(usage(&store).await, (2, 102_300));
        store.delete(BUCKET, "2-damaged", None, WriteCondition::Always).await.unwrap();
    });
    // The next leader corrects the usage.
    node.crash();
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        write(&store, "new", 40).await;
        store.env().sleep(Duration::from_secs(70)).await;
        assert_eq!(usage(&store).await, (2, 340));
        stop(&store, &cluster).await;
    });
    node.crash();
    assert_eq!(count_rows(&node, layout, b"Q"), 0);
    // Only the bodies of the two intact objects are left, on both disks.
    assert_eq!(count_rows(&node, layout, b"i"), 2 * 2);
}

/// Clients cannot delete a pack, and its damaged record would prevent moves between disks from finishing.
#[test]
fn a_damaged_record_of_a_pack_is_removed_after_its_last_object() {
    let layout = Layout { cores: 1, coding: Coding::new(1, 1).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let options = NodeOptions { pack_after: Some(Duration::from_secs(2)), ..model::options() };
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for key in ["first", "last"] {
            put(&store, key, Content { seed: 1, len: 1000 }, WriteCondition::Always).await.unwrap();
        }
        packs::packed(&store, 2).await;
        stop(&store, &cluster).await;
    });
    node.crash();
    damage_records(&node, layout, |row| row[0] == b'o' && row[1..].starts_with(BucketId::PACKS.as_bytes()));
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        for (key, removed) in [("first", 0), ("last", 1)] {
            store.delete(BUCKET, key, None, WriteCondition::Always).await.unwrap();
            store.env().sleep(Duration::from_secs(10)).await;
            assert_eq!(packs::counters(&store).await.packs_removed, removed);
        }
        // Wait until the usage is corrected. The chunks stay until the next scrub.
        store.env().sleep(Duration::from_secs(70)).await;
        check_clean(&(verify(&store).await.0, 0));
        stop(&store, &cluster).await;
    });
    node.crash();
    assert_eq!(count_rows(&node, layout, b"oyQ"), 0);
}

/// An object with a damaged record does not reveal which pack held its body, so deleting the object releases
/// nothing in the pack.
#[test]
fn a_damaged_record_of_a_pack_is_removed_if_those_of_its_objects_were_damaged_too() {
    const KEYS: [&str; 2] = ["first", "last"];
    let layout = Layout { cores: 1, coding: Coding::new(1, 1).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let options = NodeOptions { pack_after: Some(Duration::from_secs(2)), ..model::options() };
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for key in KEYS {
            put(&store, key, Content { seed: 1, len: 1000 }, WriteCondition::Always).await.unwrap();
        }
        packs::packed(&store, 2).await;
        stop(&store, &cluster).await;
    });
    node.crash();
    damage_records(&node, layout, |row| row[0] == b'o');
    let cluster = model::start_with(&node, layout, &options);
    cluster.run(0, async |store| {
        for (key, removed) in KEYS.into_iter().zip([0, 1]) {
            store.delete(BUCKET, key, None, WriteCondition::Always).await.unwrap();
            store.env().sleep(Duration::from_secs(70)).await;
            assert_eq!(packs::counters(&store).await.packs_removed, removed);
        }
        // Wait until the usage of the packs is corrected. The chunks stay until the next scrub.
        store.env().sleep(Duration::from_secs(70)).await;
        check_clean(&(verify(&store).await.0, 0));
        stop(&store, &cluster).await;
    });
    node.crash();
    assert_eq!(count_rows(&node, layout, b"oyQ"), 0);
}

/// After a rename, a record under the old key keeps the chunks. No client can delete that record, and its
/// damage would prevent moves between disks from finishing.
#[test]
fn a_damaged_record_of_kept_chunks_is_removed_with_the_renamed_object() {
    let layout = Layout { cores: 1, coding: Coding::new(1, 1).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        let large = Content { seed: 1, len: 100_000 };
        store.create_bucket(BUCKET, "").await.unwrap();
        put(&store, "from", large, WriteCondition::Always).await.unwrap();
        rename(&store, "from", "to", large).await.unwrap();
        stop(&store, &cluster).await;
    });
    node.crash();
    // Each of the two disks has one such row.
    assert_eq!(count_rows(&node, layout, b"z"), 2);
    damage_records(&node, layout, |row| row[0] == b'z');
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        assert!(read(&store, "to").await.is_err());
        store.delete(BUCKET, "to", None, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_secs(30)).await;
        stop(&store, &cluster).await;
    });
    node.crash();
    assert_eq!(count_rows(&node, layout, b"zg"), 0);
}

/// Adds the row of a rename that has begun to a disk of a stopped node. The node has one partition and one object, with the key `from`.
fn add_begun_rename(node: &SimNode, disk: u8) {
    change(node, disk, async |disk| {
        let replica = disk.existing_replica(GroupId::partition(0)).unwrap();
        let index = replica.index();
        let position = index.applied();
        let mut scan = index.scan(Bound::Unbounded, Bound::Unbounded);
        let mut all = BTreeMap::new();
        while let Some((row, value)) = scan.next().await.unwrap() {
            all.insert(row, value);
        }
        let bucket = rows::parse_bucket(all.keys().find(|row| row[0] == b'o').unwrap()).unwrap();
        let rename = RenameRecord {
            id: [1; 16],
            from: "from".into(),
            to: "to".into(),
            object: ObjectId::from_bytes([2; 16]),
            is_copied: false,
            requester: None,
        };
        all.insert(rows::being_renamed(bucket, b"from"), rename.encode());
        let mut changed = index.load();
        for (row, value) in &all {
            changed.push(row, value).await.unwrap();
        }
        changed.finish(position).await.unwrap();
    });
}

#[test]
fn a_rename_ends_after_the_damaged_record_of_its_object_was_deleted() {
    let layout = Layout { cores: 1, coding: Coding::new(1, 1).unwrap(), partitions: 1 };
    let [old, new] = [1, 2].map(|seed| Content { seed, len: 100_000 });
    for is_bucket_removed in [false, true] {
        let (_simulation, node) = model::new_node(1, layout);
        let cluster = model::start(&node, layout);
        cluster.run(0, async |store| {
            store.create_bucket(BUCKET, "").await.unwrap();
            put(&store, "from", old, WriteCondition::Always).await.unwrap();
            stop(&store, &cluster).await;
        });
        node.crash();
        (0..layout.disks()).for_each(|disk| add_begun_rename(&node, disk));
        damage_records(&node, layout, |row| row[0] == b'o');
        // Each of the two disks has one such row.
        assert_eq!(count_rows(&node, layout, b"Z"), 2);
        let cluster = model::start(&node, layout);
        cluster.run(0, async |store| {
            store.delete(BUCKET, "from", None, WriteCondition::Always).await.unwrap();
            if is_bucket_removed {
                store.delete_bucket(BUCKET).await.unwrap();
            } else {
                put(&store, "from", new, WriteCondition::Always).await.unwrap();
            }
            store.env().sleep(Duration::from_secs(10)).await;
            if !is_bucket_removed {
                check_content(&store, "from", new).await;
            }
            stop(&store, &cluster).await;
        });
        node.crash();
        assert_eq!(count_rows(&node, layout, b"Z"), 0);
    }
}

/// Waits until no place is being moved, and all disks that were not removed are in service.
async fn wait_for_moves(cluster: &Cluster, store: &Store) {
    let began = store.env().now();
    let are_complete = || {
        let mut used = cluster.map.disks().filter(|(_, disk)| !disk.is_removed());
        used.all(|(_, disk)| disk.state() == DiskState::InService)
    };
    while store.topology().moves().next().is_some() || !are_complete() {
        assert!(store.env().now().since(began) < Duration::from_secs(120), "the moves do not end");
        store.env().sleep(Duration::from_millis(100)).await;
    }
}

/// Returns a stopped node with one disk more than its erasure code needs. The key `damaged` has an object
/// with a damaged record, and an upload in progress.
fn node_with_damaged_object() -> (Simulation, SimNode, Layout) {
    let founded = Layout { cores: 1, coding: Coding::new(2, 1).unwrap(), partitions: 4 };
    // A layout with one more disk.
    let layout = Layout { coding: Coding::new(2, 2).unwrap(), ..founded };
    let (simulation, node) = model::new_node(1, founded);
    node.disk(path(3));
    let cluster = model::start(&node, founded);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let uuid = DiskUuid::from_random(store.env().random_id());
        let format = format_of_new(&store.topology(), uuid, None);
        let path = path(3);
        let sizes = DiskSizes::Tiny;
        format_disk(store.env(), path.as_ref(), None, &format, None, FormatMode::New, sizes).await.unwrap();
        let disks = vec![NewDisk { uuid, endpoint: path.parse().unwrap(), capacity_bytes: 1 << 40 }];
        store.change_topology(Change::AddDisks { set: 0, disks }).await.unwrap();
        wait_for_moves(&cluster, &store).await;
        for key in ["damaged", "good"] {
            put(&store, key, Content { seed: 1, len: 100_000 }, WriteCondition::Always).await.unwrap();
        }
        upload_into(&store, BUCKET, "damaged", Content { seed: 1, len: 100_000 }).await.unwrap();
        stop(&store, &cluster).await;
    });
    node.crash();
    damage_records(&node, layout, |row| row[0] == b'o' && row.ends_with(b"damaged"));
    (simulation, node, layout)
}

/// With a damaged record, it is unknown which of the object's chunks are on the old disk, so that disk is not
/// released.
#[test]
fn an_object_that_keeps_a_move_from_ending_is_named() {
    let (_simulation, node, layout) = node_with_damaged_object();
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        let named = async || store.status().await.unwrap().own.unreadable;
        assert_eq!(named().await, Vec::<String>::new());
        let group = cluster.map.group_for(store.bucket(BUCKET).await.unwrap().id, "damaged");
        let partition = usize::from(group.as_partition().unwrap());
        let removed = store.topology().partitions[partition].places[0].disk;
        store.change_topology(Change::RemoveDisks { disks: vec![removed] }).await.unwrap();
        store.env().sleep(Duration::from_secs(60)).await;
        assert!(store.topology().moves().next().is_some(), "its chunks were given up");
        let why = "its record is damaged, and moves between disks cannot end until it is deleted";
        assert_eq!(named().await, [format!("{BUCKET}/damaged: {why}")]);
        store.delete(BUCKET, "damaged", None, WriteCondition::Always).await.unwrap();
        wait_for_moves(&cluster, &store).await;
        assert_eq!(named().await, Vec::<String>::new());
        check_content(&store, "good", Content { seed: 1, len: 100_000 }).await;
    });
}

/// In a large partition, removing the moved chunks takes hours. In this test, the first page of rows contains
/// the upload, and the second page fails. The first page would fail if it were repeated, because the new disk
/// can no longer confirm its chunks.
#[test]
fn the_removal_of_moved_chunks_continues_where_it_has_failed() {
    let (_simulation, node, layout) = node_with_damaged_object();
    let cluster = model::start_with(&node, layout, &NodeOptions { heal_after: None, ..model::options() });
    cluster.run(0, async |store| {
        let group = cluster.map.group_for(store.bucket(BUCKET).await.unwrap().id, "damaged");
        let partition = usize::from(group.as_partition().unwrap());
        let first_disk = || store.topology().partitions[partition].places[0].disk;
        store.change_topology(Change::RemoveDisks { disks: vec![first_disk()] }).await.unwrap();
        store.env().sleep(Duration::from_secs(60)).await;
        assert_eq!(store.topology().moves().count(), 1);
        node.disk(path(first_disk() as u8)).remove();
        // Wait until the groups of the removed disk have other leaders.
        store.env().sleep(Duration::from_secs(10)).await;
        assert!(!cluster.map.in_service(first_disk()));
        store.delete(BUCKET, "damaged", None, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_secs(20)).await;
        assert_eq!(store.topology().moves().count(), 0);
    });
}

/// A crash during the removal of a non-empty bucket, which would have been refused, leaves the bucket sealed
/// although it has objects.
#[test]
fn a_sealed_bucket_whose_record_is_damaged_does_not_count_as_removed() {
    let layout = Layout { cores: 1, coding: Coding::new(1, 1).unwrap(), partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        let large = Content { seed: 1, len: 100_000 };
        store.create_bucket(BUCKET, "").await.unwrap();
        put(&store, "from", large, WriteCondition::Always).await.unwrap();
        rename(&store, "from", "to", large).await.unwrap();
        stop(&store, &cluster).await;
    });
    node.crash();
    for disk in 0..layout.disks() {
        change(&node, disk, async |disk| {
            let partition = disk.existing_replica(GroupId::partition(0)).unwrap();
            let mut kept = partition.index().scan(Bound::Included(rows::all_kept().start), Bound::Unbounded);
            let bucket = rows::parse_bucket(&kept.next().await.unwrap().unwrap().0).unwrap();
            let sealed = BucketState { sealed_by: Some(1), ..BucketState::default() };
            let mut seal = WriteBatch::new();
            seal.put(rows::bucket_state(bucket), sealed.encode());
            seal.put(rows::sealed_bucket(bucket), Bytes::new());
            partition.index().apply(seal, partition.index().applied());
            let root = disk.existing_replica(GroupId::ROOT).unwrap();
            let mut damage = WriteBatch::new();
            damage.put(rows::root_bucket(BUCKET), Bytes::from_static(b"damaged"));
            root.index().apply(damage, root.index().applied());
        });
    }
    let cluster = model::start(&node, layout);
    cluster.run(0, async |store| {
        store.env().sleep(Duration::from_secs(70)).await;
        assert!(store.head(BUCKET, "to", None).await.is_err());
        stop(&store, &cluster).await;
    });
    node.crash();
    assert_eq!(count_rows(&node, layout, b"z"), 2);
}

#[test]
fn a_damaged_row_of_an_abandoned_part_does_not_count_as_old() {
    let layout = Layout { cores: 1, coding: Coding::SINGLE, partitions: 1 };
    let (_simulation, node) = model::new_node(1, layout);
    // Ages count only after the clock has been steady for 1/24 of `lifecycle_day`, so use a short day.
    let options = NodeOptions { lifecycle_day: Duration::from_secs(240), ..model::options() };
    let run_for = |seconds| {
        let cluster = model::start_with(&node, layout, &options);
        cluster.run(0, async |store| {
            store.env().sleep(Duration::from_secs(seconds)).await;
            stop(&store, &cluster).await;
        });
        node.crash();
    };
    run_for(0);
    change(&node, 0, async |disk| {
        let partition = disk.existing_replica(GroupId::partition(0)).unwrap();
        let mut batch = WriteBatch::new();
        batch.put(rows::abandoned(ObjectId::from_bytes([1; 16])), Bytes::new());
        batch.put(rows::abandoned(ObjectId::from_bytes([2; 16])), Bytes::from_static(&[0; 8]));
        partition.index().apply(batch, partition.index().applied());
    });
    run_for(130);
    assert_eq!(count_rows(&node, layout, b"x"), 1);
}
