//! A single disk with the code 1+0 keeps the writes that it has acknowledged. Adding disks and changing the
//! erasure code makes the data redundant.

use crate::model::nodes::format_of_new;
use crate::model::{self, BUCKET, Cluster, Content, HEAL_AFTER, Layout, check_content, path, put};
use crate::verify::{stop, wait_for_chunks};
use buckets_disk::FormatMode;
use buckets_engine::api::{ObjectError, WriteCondition};
use buckets_engine::format::{DiskSizes, format_disk};
use buckets_engine::node::NodeOptions;
use buckets_engine::object::store::Store;
use buckets_env::DiskFaults;
use buckets_env::sim::{SimNode, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::id::DiskUuid;
use buckets_ring::plan::Change;
use buckets_ring::topology::NewDisk;
use std::cell::Cell;
use std::time::Duration;

pub(crate) const SINGLE: Layout = Layout { cores: 2, coding: Coding::SINGLE, partitions: 4 };
pub(crate) const GROWN: Layout = Layout { coding: Coding::new(2, 2).unwrap(), ..SINGLE };

fn start(node: &SimNode, layout: Layout) -> Cluster {
    model::start_with(node, layout, &NodeOptions { pack_after: Some(model::PACK_AFTER), ..model::options() })
}

/// Returns the content of object `number`. The sizes cover empty, inline or packed, and chunked bodies.
fn content(number: u64) -> Content {
    Content { seed: number, len: [3000, 30_000, 5000, 0, 7000, 300_000, 2000][number as usize % 7] }
}

/// Writes the next object, and increments `written` once the write is acknowledged.
async fn write(store: &Store, written: &Cell<u64>) {
    let key = written.get().to_string();
    let content = content(written.get());
    if written.get() % 5 == 1 {
        let (upload, parts) = model::upload(store, &key, content).await.unwrap();
        model::complete(store, &key, upload, parts, WriteCondition::Always).await.unwrap();
    } else {
        put(store, &key, content, WriteCondition::Always).await.unwrap();
    }
    written.set(written.get() + 1);
}

async fn check(store: &Store, written: &Cell<u64>) {
    for number in 0..written.get() {
        check_content(store, &number.to_string(), content(number)).await;
    }
}

async fn fill(store: &Store, written: &Cell<u64>) {
    store.create_bucket(BUCKET, "").await.unwrap();
    while written.get() < 20 {
        write(store, written).await;
    }
}

pub(crate) async fn add_disks(node: &SimNode, store: &Store) {
    let mut disks = Vec::new();
    for path in (1..GROWN.disks()).map(path) {
        node.disk(&path);
        let uuid = DiskUuid::from_random(store.env().random_id());
        let format = format_of_new(&store.topology(), uuid, None);
        format_disk(store.env(), path.as_ref(), None, &format, None, FormatMode::New, DiskSizes::Tiny)
            .await
            .unwrap();
        disks.push(NewDisk { uuid, endpoint: path.parse().unwrap(), capacity_bytes: 1 << 40 });
    }
    store.change_topology(Change::AddDisks { set: 0, disks }).await.unwrap();
}

/// Waits until no partition is being moved or recoded. Writes one object per second during the first 8
/// seconds.
async fn write_until_settled(store: &Store, written: &Cell<u64>) {
    for second in 0..600_u64 {
        if second < 8 {
            write(store, written).await;
        }
        store.env().sleep(Duration::from_secs(1)).await;
        let topology = store.topology();
        if topology.moves().next().is_none() && topology.recoded_partitions(0).next().is_none() {
            return;
        }
    }
    panic!("the change does not end: {:?}", store.topology().partitions);
}

#[test]
fn a_single_disk_survives_crashes_and_after_a_recode_its_own_loss() {
    sweep(0..6, |seed| {
        let (simulation, node) = model::new_node(seed, SINGLE);
        let mut rng = simulation.rng();
        let written = &Cell::new(0);
        let mut crash_during = |cluster: Cluster, layout| {
            node.crash_at_io(1 + rng.below(300));
            if cluster.try_run(0, async |store| write_until_settled(&store, written).await).is_ok() {
                node.cancel_crash();
                node.kill();
            }
            start(&node, layout)
        };
        let cluster = start(&node, SINGLE);
        cluster.run(0, async |store| fill(&store, written).await);
        let cluster = crash_during(cluster, SINGLE);
        cluster.run(1, async |store| {
            store.env().sleep(3 * model::PACK_AFTER).await;
            check(&store, written).await;
            add_disks(&node, &store).await;
        });
        let cluster = crash_during(cluster, GROWN);
        cluster.run(0, async |store| {
            write_until_settled(&store, written).await;
            store.change_topology(Change::Recode { set: None, coding: GROWN.coding }).await.unwrap();
        });
        let cluster = crash_during(cluster, GROWN);
        cluster.run(0, async |store| {
            write_until_settled(&store, written).await;
            wait_for_chunks(&store, |_| false).await;
            let back = store.change_topology(Change::Recode { set: None, coding: Coding::SINGLE }).await;
            assert!(back.unwrap_err().to_string().contains("parity"));
            // Wait until all voters have logged the committed entries.
            store.env().sleep(Duration::from_secs(3)).await;
            stop(&store, &cluster).await;
        });
        node.crash();
        for disk in [0, 1 + (seed % 3) as u8] {
            node.disk(path(disk)).remove();
        }
        start(&node, GROWN).run(0, async |store| check(&store, written).await);
    });
}

/// The file system is copy-on-write, and another program takes every byte that becomes free. So not even the
/// log can be written.
#[test]
fn a_single_disk_that_takes_no_write_is_read_also_after_a_restart() {
    sweep(0..6, |seed| {
        let (_simulation, node) = model::new_node(seed, SINGLE);
        let disk = node.disk(path(0));
        let written = &Cell::new(0);
        disk.copy_on_write();
        let only_read = async |store: &Store| {
            check(store, written).await;
            store.env().sleep(Duration::from_secs(5)).await;
            let refused = put(store, "new", content(0), WriteCondition::Always).await;
            assert_eq!(refused.err(), Some(ObjectError::NoSpace));
            let began = store.env().now();
            check(store, written).await;
            assert!(store.env().now().since(began) < Duration::from_secs(5), "reads wait for a leader");
            assert!(model::read(store, "waiting").await.is_ok());
            assert_eq!(store.ready(), Ok(()));
        };
        let cluster = start(&node, SINGLE);
        cluster.run(0, async |store| {
            fill(&store, written).await;
            disk.faults(DiskFaults { full: true, ..DiskFaults::default() });
            // This write fails, but may still take effect later.
            assert!(put(&store, "waiting", content(0), WriteCondition::Always).await.is_err());
            only_read(&store).await;
            if seed % 3 == 0 {
                stop(&store, &cluster).await;
            }
        });
        if seed % 2 == 0 {
            node.crash()
        } else {
            node.kill()
        }
        start(&node, SINGLE).run(1, async |store| {
            only_read(&store).await;
            disk.faults(DiskFaults::default());
            store.env().sleep(Duration::from_secs(5)).await;
            for _ in 0..7 {
                write(&store, written).await;
            }
        });
        node.crash();
        start(&node, SINGLE).run(0, async |store| check(&store, written).await);
    });
}

/// A nearly full hard disk is slow precisely when deletions arrive, because it punches holes and compacts.
#[test]
fn a_slow_flush_on_a_nearly_full_disk_refuses_no_deletion() {
    let (_simulation, node) = model::new_node(1, SINGLE);
    let disk = node.disk(path(0));
    start(&node, SINGLE).run(0, async |store| {
        fill(&store, &Cell::new(0)).await;
        store.env().sleep(Duration::from_secs(5)).await;
        // Another program also takes the space that the disk releases.
        for _ in 0..8 {
            disk.leave_free(64 << 10);
            store.env().sleep(Duration::from_secs(1)).await;
        }
        let refused = put(&store, "new", content(0), WriteCondition::Always).await;
        assert_eq!(refused.err(), Some(ObjectError::NoSpace));
        disk.faults(DiskFaults { delay_ms: 3000, ..DiskFaults::default() });
        let delete_after = async |millis| {
            store.env().sleep(Duration::from_millis(millis)).await;
            store.delete(BUCKET, "0", None, WriteCondition::Always).await.err()
        };
        let (_, second) = futures::join!(delete_after(0), delete_after(2500));
        assert_ne!(second, Some(ObjectError::NoSpace));
    });
}

#[test]
fn a_disk_with_the_only_copies_is_not_given_up() {
    sweep(0..2, |seed| {
        let (_simulation, node) = model::new_node(seed, SINGLE);
        let written = &Cell::new(0);
        start(&node, SINGLE).run(0, async |store| {
            fill(&store, written).await;
            add_disks(&node, &store).await;
            write_until_settled(&store, written).await;
            let away = node.disk(path((seed % 4) as u8));
            away.remove();
            store.env().sleep(2 * HEAL_AFTER).await;
            assert!(store.topology().disks().all(|(.., disk)| !disk.is_lost));
            away.restore();
            store.env().sleep(2 * HEAL_AFTER).await;
            check(&store, written).await;
        });
    });
}
