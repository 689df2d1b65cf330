//! A full disk refuses new chunks and nothing else.

#![allow(clippy::unwrap_used, reason = "a failed step is a failed test")]

use crate::rig::{Content, chunk, entry, holds, open, write};
use buckets_disk::{ChunkWriteError, Disk, DiskOptions};
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_index::{BlockCache, IndexOptions, Position, WriteBatch};
use buckets_ring::id::GroupId;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

const CONTENT: Content = Content { seed: 1, blocks: 8, block_bytes: 30_000, last_block_bytes: 9 };

#[test]
fn reads_deletes_and_the_log_work_and_freed_space_is_reused() {
    let (_simulation, node) = crate::rig::formatted(1);
    let disk_size: u64 = 12 << 20;
    node.disk(crate::rig::PATH).set_capacity(disk_size);
    let count = node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let content = |object| Content { seed: object, ..CONTENT };
        let mut count = 0;
        let error = loop {
            match write(&disk, chunk(count, 0), &content(count), b"").await {
                Ok(()) => count += 1,
                Err(error) => break error,
            }
        };
        assert_eq!(error, ChunkWriteError::NoSpace);
        assert!(count > 20, "{count} chunks");
        assert_eq!(disk.check_writable(), Ok(()));
        // Refused chunks take no space.
        assert_eq!(disk.chunks().open_writers(), 0);
        let audit = disk.chunks().audit().await.unwrap();
        assert_eq!(audit.claimed_units, audit.used_units);
        for object in 0..count {
            assert!(holds(&disk, chunk(object, 0), &content(object)).await);
        }
        // The log and the indexes still have space.
        for index in 1..200 {
            let lsn = replica.append(&[entry(index, 1, 3000)], None, None).unwrap();
            disk.wal().durable(lsn).await.unwrap();
            let mut batch = WriteBatch::new();
            batch.put(&b"one key"[..], entry(index, 1, 3000).data);
            replica.index().apply(batch, Position { index, term: 1 });
        }
        for object in (0..count).step_by(2) {
            assert!(disk.chunks().delete(chunk(object, 0)).await.unwrap());
        }
        for object in (0..count).step_by(2) {
            write(&disk, chunk(1000 + object, 0), &content(1000 + object), b"").await.unwrap();
        }
        assert!(disk.counters().refused_no_space > 0);
        count
    });
    node.crash();
    node.run(0, |env| async move {
        let disk = open(&env).await;
        for object in 0..count {
            let there = if object % 2 == 0 { 1000 + object } else { object };
            assert!(holds(&disk, chunk(there, 0), &Content { seed: there, ..CONTENT }).await, "{object}");
        }
        let audit = disk.chunks().audit().await.unwrap();
        assert_eq!((audit.claimed_units, audit.overlapping_units), (audit.used_units, 0));
        assert_eq!(disk.existing_replica(GroupId(1)).unwrap().last_index(), 199);
    });
}

#[test]
fn one_step_of_chunk_space_takes_little_of_a_small_file_system() {
    let (_simulation, node) = crate::rig::formatted(4);
    node.disk(crate::rig::PATH).set_capacity(64 << 20);
    node.run(0, |env| async move {
        let greedy = DiskOptions { space_step_bytes: 16 << 20, ..crate::rig::options() };
        let disk = Disk::open(&env, crate::rig::path(), greedy).await.unwrap();
        let before = disk.chunks().space_use().await.unwrap();
        write(&disk, chunk(1, 0), &CONTENT, b"").await.unwrap();
        let reserved = disk.chunks().space_use().await.unwrap().reserved_bytes;
        assert_eq!(before.reserved_bytes, 0);
        assert!(reserved > 0 && reserved <= before.reservable_bytes / 32, "{reserved} of {before:?}");
    });
}

#[test]
fn a_log_that_grows_on_demand_waits_for_space_and_gets_spare_segments() {
    let options = || DiskOptions { grows_on_demand: true, ..crate::rig::options() };
    let (_simulation, node) = crate::rig::formatted_with(Simulation::new(1), &options());
    let sim_disk = node.disk(crate::rig::PATH);
    node.run(0, |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), options()).await.unwrap();
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let append = |index| replica.append(&[entry(index, 1, 30_000)], None, None).unwrap();
        disk.wal().durable(append(1)).await.unwrap();
        env.sleep(Duration::from_secs(1)).await;
        assert_eq!(disk.wal_segments(), (1, 1));
        let space = env.disk_space(crate::rig::path()).await.unwrap();
        sim_disk.set_capacity(space.total_bytes - space.free_bytes);
        assert_eq!(env.timeout(Duration::from_secs(1), disk.wal().durable(append(2))).await, None);
        sim_disk.set_capacity(space.total_bytes);
        // The log needs a spare segment only after it has reached the second half of its first segment.
        for index in 3..=6 {
            disk.wal().durable(append(index)).await.unwrap();
        }
        env.sleep(Duration::from_secs(1)).await;
        let (used, all) = disk.wal_segments();
        assert!(used < all && all == 2, "{used} of {all} segments are used");
    });
    node.crash();
    node.run(0, |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), options()).await.unwrap();
        let entries = disk.existing_replica(GroupId(1)).unwrap().entries(1..4, usize::MAX);
        assert_eq!(entries, [1, 2, 3].map(|index| entry(index, 1, 30_000)));
        assert_eq!(disk.counters().wal_damages, 0);
    });
}

#[test]
fn the_second_segment_is_ready_before_the_first_has_grown_to_its_size() {
    let housekeeping_interval = Duration::from_secs(60);
    let options =
        move || DiskOptions { grows_on_demand: true, housekeeping_interval, ..crate::rig::options() };
    let (_simulation, node) = crate::rig::formatted_with(Simulation::new(1), &options());
    node.run(0, move |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), options()).await.unwrap();
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let quarter = options().wal_segment_bytes as usize / 4;
        for (index, segments) in [(1, 1), (2, 2)] {
            let appended = replica.append(&[entry(index, 1, quarter)], None, None).unwrap();
            disk.wal().durable(appended).await.unwrap();
            env.sleep(Duration::from_secs(1)).await;
            assert_eq!(disk.wal_segments(), (1, segments));
        }
    });
}

#[test]
fn a_chunk_may_be_fragmented() {
    let (_simulation, node) = crate::rig::formatted(2);
    node.disk(crate::rig::PATH).set_capacity(6 << 20);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let one = |seed| Content { seed, blocks: 1, block_bytes: 4000, last_block_bytes: 4000 };
        let mut count = 0;
        while write(&disk, chunk(count, 0), &one(count), b"").await.is_ok() {
            count += 1;
        }
        // Every other unit is free, so a block of many units is fragmented.
        for object in (0..count).step_by(2) {
            disk.chunks().delete(chunk(object, 0)).await.unwrap();
        }
        disk.chunks().audit().await.unwrap();
        let large = Content { seed: 77, blocks: 3, block_bytes: 100_000, last_block_bytes: 50_000 };
        write(&disk, chunk(5000, 1), &large, b"").await.unwrap();
        assert!(holds(&disk, chunk(5000, 1), &large).await);
        for object in (1..count).step_by(2) {
            assert!(holds(&disk, chunk(object, 0), &one(object)).await);
        }
        disk.close().await.unwrap();
        let disk = open(&env).await;
        assert!(holds(&disk, chunk(5000, 1), &large).await);
        assert_eq!(disk.chunks().audit().await.unwrap().overlapping_units, 0);
    });
}

#[test]
fn where_space_is_short_the_log_keeps_few_segments() {
    // Hold up to almost one segment of uncommitted entries, which cannot be flushed.
    for held_count in [0, 1, 20, 50] {
        let (_simulation, node) = crate::rig::formatted(3);
        node.run(0, |env| async move {
            let short = DiskOptions { floor_bytes: u64::MAX, ..crate::rig::options() };
            let disk = Disk::open(&env, crate::rig::path(), short).await.unwrap();
            let held = disk.replica(GroupId(1)).await.unwrap();
            let mut lsn = disk.wal().last_lsn();
            for index in 1..=held_count {
                lsn = held.append(&[entry(index, 1, 5000)], None, None).unwrap();
            }
            disk.wal().durable(lsn).await.unwrap();
            let busy = disk.replica(GroupId(2)).await.unwrap();
            for index in 1..1500 {
                let lsn = busy.append(&[entry(index, 1, 3000)], None, None).unwrap();
                disk.wal().durable(lsn).await.unwrap();
                let mut batch = WriteBatch::new();
                batch.put(&b"one key"[..], entry(index, 1, 3000).data);
                busy.index().apply(batch, Position { index, term: 1 });
                env.sleep(Duration::from_millis(1)).await;
            }
            assert!(disk.is_short_of_space());
            env.sleep(Duration::from_secs(1)).await;
            let (live, all) = disk.wal_segments();
            assert!(live <= 2 && all <= 4, "{live} of {all} segments in use beside {held_count} entries");
            // An idle disk must eventually stop logging entries again and starting new segments.
            let before = disk.counters();
            env.sleep(Duration::from_secs(5)).await;
            assert_eq!(disk.counters(), before);
        });
        node.crash();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let held = disk.existing_replica(GroupId(1)).unwrap();
            assert_eq!(held.last_index(), held_count);
            for index in 1..=held_count {
                assert_eq!(held.entries(index..index + 1, usize::MAX), [entry(index, 1, 5000)]);
            }
            assert_eq!(disk.existing_replica(GroupId(2)).unwrap().last_index(), 1499);
        });
    }
}

/// Returns the content of a chunk with a single block that fits into one page.
fn page(object: u64) -> Content {
    Content { seed: object, blocks: 1, block_bytes: 4000, last_block_bytes: 4000 }
}

/// Returns options in which the chunk table and the log are as large, relative to the written data, as on a
/// real disk.
fn large_options() -> DiskOptions {
    DiskOptions { chunk_memtable_bytes_max: 16 << 20, wal_segment_bytes: 16 << 20, ..crate::rig::options() }
}

#[test]
fn chunks_written_while_space_is_short_keep_their_space_after_a_crash() {
    let options = || DiskOptions { floor_bytes: u64::MAX, ..large_options() };
    let (_simulation, node) = crate::rig::formatted_with(Simulation::new(1), &options());
    let count = 800;
    node.run(0, |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), options()).await.unwrap();
        for object in 0..count {
            write(&disk, chunk(object, 0), &page(object), b"owner").await.unwrap();
        }
        env.sleep(Duration::from_secs(2)).await;
        assert!(disk.is_short_of_space() && disk.chunk_table_counters().flushes > 0);
    });
    node.crash();
    node.run(0, |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), options()).await.unwrap();
        assert_eq!(disk.chunks().audit().await.unwrap().unprotected_units, 0);
        for object in 0..count {
            write(&disk, chunk(10_000 + object, 0), &page(10_000 + object), b"owner").await.unwrap();
        }
        for object in 0..count {
            assert!(holds(&disk, chunk(object, 0), &page(object)).await, "chunk {object} was overwritten");
        }
    });
}

/// Returns the default options with their size limits divided by 256.
fn scaled_options() -> DiskOptions {
    const SCALE: u64 = 256;
    let scaled = |bytes: usize| bytes / SCALE as usize;
    let index = IndexOptions::new(BlockCache::new(256 << 10));
    let real = DiskOptions::new(index.clone());
    DiskOptions {
        wal_segment_bytes: real.wal_segment_bytes / SCALE,
        relog_bytes_max: scaled(real.relog_bytes_max),
        space_file_bytes: real.space_file_bytes / SCALE,
        space_step_bytes: real.space_step_bytes / SCALE,
        space_reserve_bytes: real.space_reserve_bytes / SCALE,
        floor_bytes: real.floor_bytes / SCALE,
        chunk_memtable_bytes_max: scaled(real.chunk_memtable_bytes_max),
        index: IndexOptions {
            memtable_bytes_max: scaled(index.memtable_bytes_max),
            changed_bytes_max: scaled(index.changed_bytes_max),
            short_memtable_bytes_min: scaled(index.short_memtable_bytes_min),
            block_bytes: 4 << 10,
            table_bytes_max: index.table_bytes_max / SCALE,
            level1_bytes: index.level1_bytes / SCALE,
            ..index
        },
        ..real
    }
}

/// The deleted rows are spread over all tables, so a compaction writes a dozen tables before it frees anything.
#[test]
fn deletes_free_the_space_of_scattered_rows_on_a_full_disk() {
    let (_simulation, node) = crate::rig::formatted_with(Simulation::new(7), &scaled_options());
    node.disk(crate::rig::PATH).set_capacity(8 << 20);
    node.run(0, |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), scaled_options()).await.unwrap();
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let mut index = 0;
        let mut apply = async |batch| {
            index += 1;
            let lsn = replica.append(&[entry(index, 1, 100)], None, None).unwrap();
            disk.wal().durable(lsn).await.unwrap();
            replica.index().apply(batch, Position { index, term: 1 });
            env.sleep(Duration::from_millis(5)).await;
        };
        let key = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes().to_vec();
        let mut rows = 0;
        let mut is_full = false;
        while !is_full {
            let mut batch = WriteBatch::new();
            (rows..rows + 20).for_each(|number| batch.put(key(number), vec![7; 900]));
            rows += 20;
            apply(batch).await;
            if disk.is_short_of_space() {
                // Wait for the log to release some segments, which may end the shortage.
                env.sleep(Duration::from_secs(2)).await;
                is_full = disk.is_short_of_space();
            }
        }
        for first in (0..rows).step_by(40) {
            let mut batch = WriteBatch::new();
            (first..first + 40).step_by(2).for_each(|number| batch.delete(key(number)));
            apply(batch).await;
        }
        env.sleep(Duration::from_secs(20)).await;
        let left = (replica.index().counters(), disk.wal_segments(), disk.is_full(), disk.check_writable());
        assert!(!disk.is_short_of_space(), "{left:?} of {rows} rows");
    });
}

/// Returns the content of a 4 MiB chunk, which is 1/4 of the space that one page of the free map covers.
fn large(object: u64) -> Content {
    Content { seed: object, blocks: 8, block_bytes: 512 << 10, last_block_bytes: 512 << 10 }
}

/// Writes large chunks until the disk is full. Returns the number of chunks written.
async fn fill(disk: &Disk, first: u64) -> u64 {
    for object in first.. {
        match write(disk, chunk(object, 0), &large(object), b"").await {
            Ok(()) => {}
            Err(ChunkWriteError::NoSpace) => return object - first,
            Err(error) => panic!("{error:?}"),
        }
    }
    unreachable!("a disk has an end")
}

/// Index rows take over the space that deleted chunks have left, and later chunks allocate space again. With
/// some seeds, the node crashes while the rows are written.
#[test]
fn free_chunk_space_is_given_back_for_rows() {
    sweep(0..3, |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let sim_disk = node.disk(crate::rig::PATH);
        sim_disk.set_capacity(23 << 20);
        let count = node.run(0, |env| async move {
            let disk = open(&env).await;
            let count = fill(&disk, 0).await;
            for object in 0..count {
                assert!(disk.chunks().delete(chunk(object, 0)).await.unwrap());
            }
            disk.close().await.unwrap();
            count
        });
        if seed > 0 {
            node.crash_at_io(1 + simulation.rng().below(2500));
        }
        let added = node.try_run(0, |env| async move {
            let disk = open(&env).await;
            let before = disk.chunks().space_use().await.unwrap().reserved_bytes;
            let replica = disk.replica(GroupId(1)).await.unwrap();
            for index in 1..=700 {
                let lsn = replica.append(&[entry(index, 1, 100)], None, None).unwrap();
                disk.wal().durable(lsn).await.unwrap();
                let mut batch = WriteBatch::new();
                batch.put(index.to_be_bytes().to_vec(), vec![7; 8 << 10]);
                replica.index().apply(batch, Position { index, term: 1 });
                env.sleep(Duration::from_millis(2)).await;
                assert!(!disk.is_short_of_space(), "after {index} rows");
            }
            let after = disk.chunks().space_use().await.unwrap();
            assert!(
                after.reserved_bytes + (16 << 20) <= before && after.used_bytes == 0,
                "{after:?} of {before}"
            );
        });
        if added.is_ok() {
            node.cancel_crash();
            node.crash();
        }
        // This capacity has room for the rows and for all chunks that one page of the free map covers.
        sim_disk.set_capacity(35 << 20);
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let again = fill(&disk, 1000).await;
            assert!(again >= count, "{again} chunks instead of {count}");
            for object in 1000..1000 + again {
                assert!(holds(&disk, chunk(object, 0), &large(object)).await);
            }
            let audit = disk.chunks().audit().await.unwrap();
            assert_eq!((audit.claimed_units, audit.overlapping_units), (audit.used_units, 0));
        });
    });
}

/// Files owned by root have used more space than was free for other users, so removing the reserve file frees
/// no block.
#[test]
fn deleted_chunks_make_room_although_no_file_can_be_written() {
    for is_crashed in [false, true] {
        let (_simulation, node) = crate::rig::formatted(3);
        let sim_disk = node.disk(crate::rig::PATH);
        sim_disk.set_capacity(40 << 20);
        let recover = async move |env: &Env, disk: &Disk| {
            env.sleep(Duration::from_secs(5)).await;
            assert!(!disk.is_short_of_space());
            let count = fill(disk, 1000).await;
            assert!(count > 0 && disk.check_writable().is_ok(), "{count} chunks");
        };
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let count = fill(&disk, 0).await;
            sim_disk.set_capacity(32 << 20);
            env.sleep(Duration::from_secs(1)).await;
            assert!(disk.is_short_of_space());
            for object in 0..count {
                assert!(disk.chunks().delete(chunk(object, 0)).await.unwrap());
            }
            if is_crashed { env.sleep(Duration::from_secs(1)).await } else { recover(&env, &disk).await }
        });
        node.crash();
        if is_crashed {
            // After the restart, the disk must know where its space files have holes, because a write into a
            // hole would find no space.
            node.run(0, |env| async move { recover(&env, &open(&env).await).await });
        }
    }
}

/// Other files use up all space. The reserve file provides enough space for changes to continue.
#[test]
fn a_disk_without_a_free_byte_serves_reads_and_deletes_and_recovers() {
    let (_simulation, node) = crate::rig::formatted(5);
    let sim_disk = node.disk(crate::rig::PATH);
    let kept = 40;
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(GroupId(1)).await.unwrap();
        for object in 0..kept + 500 {
            write(&disk, chunk(object, 0), &page(object), b"").await.unwrap();
        }
        // Wait until the reserve file exists, then let other files use up all remaining space.
        env.sleep(Duration::from_secs(1)).await;
        sim_disk.leave_free(0);
        for index in 1..5000 {
            // Rows are added and removed, as when objects are deleted.
            let lsn = replica.append(&[entry(index, 1, 100)], None, None).unwrap();
            let durable = env.timeout(Duration::from_secs(20), disk.wal().durable(lsn)).await;
            assert!(durable.is_some(), "the log has stopped at {index}");
            let mut batch = WriteBatch::new();
            batch.put(index.to_be_bytes().to_vec(), entry(index, 1, 100).data);
            batch.delete((index - 1).to_be_bytes().to_vec());
            replica.index().apply(batch, Position { index, term: 1 });
            if index <= 500 {
                assert!(disk.chunks().delete(chunk(kept + index - 1, 0)).await.unwrap());
            }
        }
        assert_eq!(disk.check_writable(), Ok(()));
        for object in 0..kept {
            assert!(holds(&disk, chunk(object, 0), &page(object)).await);
        }
        sim_disk.set_capacity(1 << 40);
        env.sleep(Duration::from_secs(5)).await;
        assert!(!disk.is_full());
        replica.index().flush().await.unwrap();
        write(&disk, chunk(9999, 0), &page(9999), b"").await.unwrap();
        disk.close().await.unwrap();
    });
}

/// Other files use up all remaining space, while new chunks keep reusing the space of deleted chunks.
#[test]
fn a_disk_without_a_free_byte_takes_no_space_of_its_chunks_when_it_is_opened_again() {
    for is_crashed in [false, true] {
        let (_simulation, node) = crate::rig::formatted(9);
        let sim_disk = node.disk(crate::rig::PATH);
        let kept = node.run(0, |env| async move {
            let disk = open(&env).await;
            let mut kept: Vec<u64> = (0..40).collect();
            for object in &kept {
                write(&disk, chunk(*object, 0), &page(*object), b"owner").await.unwrap();
            }
            // Wait until the reserve file exists.
            env.sleep(Duration::from_secs(1)).await;
            sim_disk.leave_free(0);
            for object in 40..600 {
                let body = page(object);
                let written = write(&disk, chunk(object, 0), &body, b"owner");
                match env.timeout(Duration::from_secs(20), written).await.unwrap() {
                    Ok(()) => {
                        kept.push(object);
                        disk.chunks().delete(chunk(kept.remove(0), 0)).await.unwrap();
                    }
                    Err(error) => assert_eq!(error, ChunkWriteError::NoSpace),
                }
            }
            assert_eq!(disk.check_writable(), Ok(()));
            if !is_crashed {
                disk.close().await.unwrap();
            }
            kept
        });
        node.crash();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let audit = disk.chunks().audit().await.unwrap();
            assert_eq!((audit.overlapping_units, audit.unprotected_units), (0, 0));
            for object in kept {
                assert!(holds(&disk, chunk(object, 0), &page(object)).await, "{object}");
            }
        });
    }
}

/// The node crashes or stops cleanly while the log is waiting for space.
#[test]
fn a_disk_whose_log_waits_for_space_can_be_closed_and_opened() {
    for is_crashed in [false, true] {
        let (_simulation, node) = crate::rig::formatted(6);
        let sim_disk = node.disk(crate::rig::PATH);
        let durable = node.run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.replica(GroupId(1)).await.unwrap();
            env.sleep(Duration::from_secs(1)).await;
            sim_disk.leave_free(0);
            let mut index = 0;
            // Entries that are not applied cannot be flushed, so they fill the log.
            loop {
                index += 1;
                let lsn = replica.append(&[entry(index, 1, 3000)], None, None).unwrap();
                if env.timeout(Duration::from_secs(20), disk.wal().durable(lsn)).await.is_none() {
                    break;
                }
            }
            if !is_crashed {
                assert!(disk.close().await.is_err(), "the waiting records are lost");
            }
            index - 1
        });
        assert!(durable > 100);
        node.crash();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.existing_replica(GroupId(1)).unwrap();
            assert!(replica.last_index() >= durable, "{} of {durable}", replica.last_index());
        });
    }
}

/// Counts the lines that `bucketsd` logs by default.
#[derive(Clone, Default)]
struct Lines(Arc<AtomicU64>);

impl Lines {
    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO
    }
    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// A disk may stay full for days. Logging each attempt could also fill the disk that stores the server's log
/// messages.
#[test]
fn a_disk_that_stays_full_does_not_log_each_attempt() {
    let lines = Lines::default();
    // With only one subscriber, `tracing` disables a line for all threads if another test's thread reaches it first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    tracing::subscriber::with_default(lines.clone(), || {
        let (_simulation, node) = crate::rig::formatted(8);
        let sim_disk = node.disk(crate::rig::PATH);
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.replica(GroupId(1)).await.unwrap();
            env.sleep(Duration::from_secs(1)).await;
            sim_disk.leave_free(0);
            for index in 1.. {
                let lsn = replica.append(&[entry(index, 1, 3000)], None, None).unwrap();
                if env.timeout(Duration::from_secs(20), disk.wal().durable(lsn)).await.is_none() {
                    break;
                }
                let mut batch = WriteBatch::new();
                batch.put(index.to_be_bytes().to_vec(), entry(index, 1, 3000).data);
                replica.index().apply(batch, Position { index, term: 1 });
            }
            let before = lines.count();
            assert!(before > 0 && disk.is_full());
            env.sleep(Duration::from_secs(60)).await;
            let more = lines.count() - before;
            assert!(more < 10, "{more} lines in a minute");
        });
    });
}
