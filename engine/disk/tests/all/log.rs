//! Tests of the write-ahead log: group commit, reuse of segments, telling damage from a torn tail, and
//! fencing.

#![allow(clippy::unwrap_used, reason = "a failed step is a failed test")]

use crate::rig::{Content, chunk, entry, holds, open, open_damaged, write};
use buckets_disk::{ChunkWriteError, Condition, Disk, DiskError, DiskOptions, HardState, ReplicaStore};
use buckets_env::sim::{Fault, SimNode, sweep};
use buckets_env::{Env, OpenMode, WriteMode};
use buckets_index::{Position, WriteBatch};
use buckets_ring::id::GroupId;
use bytes::Bytes;
use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

const CONTENT: Content = Content { seed: 5, blocks: 3, block_bytes: 5000, last_block_bytes: 77 };

async fn append(disk: &Disk, replica: &ReplicaStore, from: u64, to: u64, len: usize) {
    for index in from..to {
        let lsn = replica.append(&[entry(index, 1, len)], None, None).unwrap();
        disk.wal().durable(lsn).await.unwrap();
    }
}

fn apply(replica: &ReplicaStore, from: u64, to: u64) {
    for index in from..to {
        let mut batch = WriteBatch::new();
        batch
            .put(index.to_be_bytes().to_vec(), replica.entries(index..index + 1, usize::MAX)[0].data.clone());
        replica.index().apply(batch, Position { index, term: 1 });
    }
}

#[test]
fn one_write_commits_all_waiting_records() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let mut replicas = Vec::new();
        for group in 0..8 {
            replicas.push(disk.replica(GroupId(group)).await.unwrap());
        }
        let before = disk.counters();
        let done = Rc::new(Cell::new(0));
        for client in 0..64u64 {
            let disk = disk.clone();
            let replica = replicas[client as usize % 8].clone();
            let done = done.clone();
            env.spawn(async move {
                for _ in 0..10 {
                    let index = replica.last_index() + 1;
                    let lsn = replica.append(&[entry(index, 1, 300)], None, None).unwrap();
                    disk.wal().durable(lsn).await.unwrap();
                }
                done.set(done.get() + 1);
            });
        }
        while done.get() < 64 {
            env.sleep(Duration::from_millis(1)).await;
        }
        let after = disk.counters();
        assert_eq!(after.wal_records - before.wal_records, 640);
        let batches = after.wal_batches - before.wal_batches;
        assert!(batches <= 40, "{batches} batches for 10 rounds of 64");
        let bytes = after.wal_bytes - before.wal_bytes;
        let payload = after.wal_payload_bytes - before.wal_payload_bytes;
        assert!(bytes < payload + batches * 4200, "{bytes} bytes for {payload}");
    });
}

/// Without group commit, each of the two writers would wait for two writes per record: the other writer's,
/// and its own.
#[test]
fn whoever_has_waited_for_a_write_shares_the_next_one() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let first = disk.replica(GroupId(1)).await.unwrap();
        let second = disk.replica(GroupId(2)).await.unwrap();
        let before = disk.counters().wal_batches;
        let later = async {
            // Start the second writer while the first write is in flight.
            env.sleep(Duration::from_micros(20)).await;
            append(&disk, &second, 1, 11, 300).await;
        };
        futures::join!(append(&disk, &first, 1, 11, 300), later);
        let batches = disk.counters().wal_batches - before;
        assert!(batches <= 12, "{batches} batches for 10 records of each");
    });
}

/// If the log did not wait for the other busy writers, the fastest writer would get a write of its own each
/// time.
#[test]
fn writers_that_keep_the_core_busy_share_a_write() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let before = disk.counters().wal_batches;
        let env = &env;
        let disk = &disk;
        let replica = &replica;
        let writers = (0..8).map(|writer| async move {
            for _ in 0..10 {
                for _ in 0..4 * writer {
                    env.yield_now().await;
                }
                let index = replica.last_index() + 1;
                append(disk, replica, index, index + 1, 100).await;
            }
        });
        futures::future::join_all(writers).await;
        let batches = disk.counters().wal_batches - before;
        assert!(batches <= 13, "{batches} batches for 10 records of each");
    });
}

#[test]
fn a_core_that_is_never_idle_still_writes_its_log() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let append_eight = || {
            for _ in 0..8 {
                replica.append(&[entry(replica.last_index() + 1, 1, 100)], None, None).unwrap();
            }
        };
        append_eight();
        replica.all_durable().await.unwrap();
        let before = disk.counters().wal_batches;
        for _ in 0..2 {
            append_eight();
            for _ in 0..200 {
                env.yield_now().await;
            }
        }
        replica.all_durable().await.unwrap();
        assert!(disk.counters().wal_batches - before >= 2, "the first records have waited for the last");
    });
}

#[test]
fn a_single_writer_does_not_wait_for_others_because_of_its_lazy_records() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(GroupId(1)).await.unwrap();
        for _ in 0..8 {
            replica.note_hard_state(HardState { term: 1, vote: 0, commit: 0 }).unwrap();
        }
        append(&disk, &replica, 1, 2, 100).await;
        let before = disk.counters().wal_batches;
        replica.append(&[entry(2, 1, 100)], None, None).unwrap();
        for _ in 0..16 {
            env.yield_now().await;
        }
        append(&disk, &replica, 3, 4, 100).await;
        assert_eq!(disk.counters().wal_batches - before, 2);
    });
}

#[test]
fn confirmations_join_the_next_write() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, async |env| {
        let options = DiskOptions { wal_seal_delay: Duration::from_secs(1), ..crate::rig::options() };
        let disk = Disk::open(&env, crate::rig::path(), options).await.unwrap();
        write(&disk, chunk(0, 0), &CONTENT, b"who").await.unwrap();
        let before = disk.counters().wal_batches;
        for object in 1..=20 {
            assert!(disk.chunks().confirm(chunk(object - 1, 0)).unwrap());
            env.sleep(Duration::from_millis(10)).await;
            write(&disk, chunk(object, 0), &CONTENT, b"who").await.unwrap();
        }
        assert_eq!(disk.counters().wal_batches - before, 20);
    });
    node.crash();
    node.run(0, async |env| {
        let pending = open(&env).await.chunks().pending();
        assert_eq!(pending.iter().map(|found| found.chunk).collect::<Vec<_>>(), [chunk(20, 0)]);
    });
}

#[test]
fn an_idle_log_writes_lazy_records_together_and_seals_them() {
    const DELAY: Duration = Duration::from_secs(1);
    let hard_state = HardState { term: 1, vote: 0, commit: 1 };
    for is_sealed in [false, true] {
        let (_simulation, node) = crate::rig::formatted(1);
        node.run(0, async move |env| {
            let options = DiskOptions { wal_seal_delay: DELAY, ..crate::rig::options() };
            let disk = Disk::open(&env, crate::rig::path(), options).await.unwrap();
            let replica = disk.replica(GroupId(1)).await.unwrap();
            write(&disk, chunk(1, 0), &CONTENT, b"who").await.unwrap();
            append(&disk, &replica, 1, 2, 100).await;
            if is_sealed {
                env.sleep(2 * DELAY).await;
            }
            let before = disk.counters();
            let written = || {
                let after = disk.counters();
                (after.wal_batches - before.wal_batches, after.wal_seals - before.wal_seals)
            };
            assert!(disk.chunks().confirm(chunk(1, 0)).unwrap());
            env.sleep(DELAY * 3 / 4).await;
            assert_eq!(written(), (0, 0));
            // A second lazy record does not restart the delay.
            replica.note_hard_state(hard_state).unwrap();
            env.sleep(DELAY / 2).await;
            assert_eq!(written(), (1, 0));
            env.sleep(5 * DELAY).await;
            assert_eq!(written(), (2, 1));
        });
        node.crash();
        node.run(0, async move |env| {
            let disk = open(&env).await;
            assert!(disk.chunks().pending().is_empty());
            assert_eq!(disk.existing_replica(GroupId(1)).unwrap().hard_state(), hard_state);
        });
    }
}

#[test]
fn waiting_for_a_lazy_record_starts_its_write() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, async |env| {
        let options = DiskOptions { wal_seal_delay: Duration::from_secs(60), ..crate::rig::options() };
        let disk = Disk::open(&env, crate::rig::path(), options).await.unwrap();
        for object in [1, 2, 3] {
            write(&disk, chunk(object, 0), &CONTENT, b"who").await.unwrap();
        }
        let began = env.now();
        assert!(disk.chunks().confirm(chunk(1, 0)).unwrap());
        env.sleep(Duration::from_millis(10)).await;
        disk.wal().durable(disk.wal().last_lsn()).await.unwrap();
        assert!(disk.chunks().confirm(chunk(2, 0)).unwrap());
        // `audit` waits until all records are applied, so it must start the write too.
        disk.chunks().audit().await.unwrap();
        assert!(disk.chunks().confirm(chunk(3, 0)).unwrap());
        disk.close().await.unwrap();
        assert!(env.now().since(began) < Duration::from_secs(10));
    });
    node.crash();
    node.run(0, async |env| assert!(open(&env).await.chunks().pending().is_empty()));
}

#[test]
fn segments_are_reused_in_spite_of_idle_replicas() {
    let (_simulation, node) = crate::rig::formatted(2);
    let idle = GroupId(1);
    let small = GroupId(2);
    let busy = GroupId(3);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        // One replica with many applied, unflushed entries, and one with a few uncommitted ones.
        let idle = disk.replica(idle).await.unwrap();
        append(&disk, &idle, 1, 5, 5000).await;
        apply(&idle, 1, 4);
        let small = disk.replica(small).await.unwrap();
        append(&disk, &small, 1, 3, 100).await;
        write(&disk, chunk(1, 0), &CONTENT, b"who").await.unwrap();
        let busy = disk.replica(busy).await.unwrap();
        for index in 1..1500 {
            append(&disk, &busy, index, index + 1, 3000).await;
            apply(&busy, index, index + 1);
        }
        let (live, all) = disk.wal_segments();
        assert!(live <= 6 && all <= 8, "{live} of {all} segments in use");
        let counters = disk.counters();
        assert!(counters.wal_segments_started > 10, "{counters:?}");
        assert!(counters.wal_relogs > 0 && counters.wal_forced_flushes > 0, "{counters:?}");
    });
    node.crash();
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let idle = disk.existing_replica(idle).unwrap();
        let small = disk.existing_replica(small).unwrap();
        assert_eq!(idle.last_index(), 4);
        assert_eq!(idle.entries(4..5, usize::MAX), [entry(4, 1, 5000)]);
        assert_eq!(idle.index().flushed().index, 3);
        assert_eq!(small.entries(1..3, usize::MAX), [entry(1, 1, 100), entry(2, 1, 100)]);
        let busy = disk.existing_replica(busy).unwrap();
        assert_eq!(busy.last_index(), 1499);
        assert!(busy.first_index() > 1000, "the tail is bounded");
        assert!(holds(&disk, chunk(1, 0), &CONTENT).await);
        assert_eq!(disk.chunks().pending().len(), 1);
    });
}

/// Only the two replicas together exceed the limit on retained entries.
#[test]
fn the_replica_that_retains_most_drops_its_oldest_entries() {
    let (_simulation, node) = crate::rig::formatted(9);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let few = disk.replica(GroupId(1)).await.unwrap();
        let many = disk.replica(GroupId(2)).await.unwrap();
        for (replica, last) in [(&few, 90), (&many, 150)] {
            replica.retain_log(Some(0));
            for index in 1..=last {
                append(&disk, replica, index, index + 1, 3000).await;
                apply(replica, index, index + 1);
            }
            replica.index().flush().await.unwrap();
        }
        env.sleep(Duration::from_secs(1)).await;
        assert_eq!(few.first_index(), 1);
        assert!((30..70).contains(&many.first_index()), "{}", many.first_index());
    });
}

/// If the replaced entries were logged again after the snapshot's record, they would count as newer than the
/// snapshot.
#[test]
fn entries_that_a_snapshot_replaces_do_not_return() {
    let (_simulation, node) = crate::rig::formatted(8);
    let group = GroupId(1);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(group).await.unwrap();
        let busy = disk.replica(GroupId(2)).await.unwrap();
        append(&disk, &replica, 1, 11, 100).await;
        let position = Position { index: 5, term: 3 };
        replica.begin_snapshot(position, Bytes::new()).await.unwrap();
        // Another group writes enough that the segment with the replaced entries is needed for reuse.
        for index in 1..440 {
            append(&disk, &busy, index, index + 1, 3000).await;
            apply(&busy, index, index + 1);
        }
        env.sleep(Duration::from_secs(5)).await;
        assert_eq!(disk.counters().wal_relogs, 0);
        let mut loader = replica.index().load();
        loader.push(b"row", b"1").await.unwrap();
        loader.finish(position).await.unwrap();
        replica.end_snapshot();
        let lsn = replica.append(&[entry(6, 3, 5)], None, None).unwrap();
        disk.wal().durable(lsn).await.unwrap();
    });
    node.crash();
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.existing_replica(group).unwrap();
        assert_eq!((replica.truncated(), replica.last_index()), ((5, 3), 6));
        assert_eq!(replica.entries(6..7, usize::MAX), [entry(6, 3, 5)]);
    });
}

/// A leader of term 3 may have been missing an entry of term 2 that is committed later (figure 8 of the Raft
/// paper). The replica's log is long enough that the replay drops the entry at the snapshot's position.
#[test]
fn entries_of_a_later_term_stay_after_a_snapshot_only_if_they_continue_it() {
    sweep(0..30, |seed| {
        let (_simulation, node) = crate::rig::formatted(seed);
        let group = GroupId(1);
        let continues = seed % 2 == 1;
        let power = node.clone();
        let io = 1 + seed % 3;
        let crashed = node.try_run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.replica(group).await.unwrap();
            let term = |index: u64| if continues && index <= 5 { 2 } else { 3 };
            let entries: Vec<_> = (1..=300).map(|index| entry(index, term(index), 10)).collect();
            replica.append(&entries, None, None).unwrap();
            let position = Position { index: 5, term: 2 };
            replica.begin_snapshot(position, Bytes::new()).await.unwrap();
            let mut loader = replica.index().load();
            loader.push(b"row", b"1").await.unwrap();
            loader.finish(position).await.unwrap();
            replica.end_snapshot();
            let busy = disk.replica(GroupId(2)).await.unwrap();
            append(&disk, &busy, 1, 44, 3000).await;
            // The new entries do not fit into the rest of the segment, so a checkpoint with their commit
            // index is written before them.
            let newer: Vec<_> = (6..13).map(|index| entry(index, 4, 9000)).collect();
            power.crash_at_io(io);
            replica.append(&newer, Some(HardState { term: 4, vote: 0, commit: 12 }), None).unwrap();
            env.sleep(Duration::from_secs(1)).await;
        });
        assert!(crashed.is_err(), "three writes: the checkpoint, the end of the segment, the records");
        node.run(0, |env| async move {
            let replica = open(&env).await.existing_replica(group).unwrap();
            let commit = replica.hard_state().commit;
            assert!(commit <= 5 || replica.term(commit) == Some(4), "{commit} was never committed");
            if replica.term(6) != Some(4) {
                assert_eq!(replica.last_index(), if continues { 300 } else { 5 });
            }
        });
    });
}

/// The log record of a snapshot takes effect once the index has passed the snapshot's position. That must not
/// happen for an abandoned snapshot.
#[test]
fn a_snapshot_that_was_given_up_brings_no_old_members_back() {
    async fn flush_all(replica: &ReplicaStore) {
        replica.all_durable().await.unwrap();
        apply(replica, 1, 11);
        replica.index().flush().await.unwrap();
    }
    for ends_with_crash in [false, true] {
        let (_simulation, node) = crate::rig::formatted(16);
        let group = GroupId(1);
        node.run(0, async |env| {
            let disk = open(&env).await;
            let replica = disk.replica(group).await.unwrap();
            append(&disk, &replica, 1, 11, 100).await;
            replica.append(&[], None, Some(Bytes::from_static(b"new"))).unwrap();
            let position = Position { index: 5, term: 1 };
            replica.begin_snapshot(position, Bytes::from_static(b"old")).await.unwrap();
            if !ends_with_crash {
                replica.abandon_snapshot();
                flush_all(&replica).await;
            }
        });
        node.crash();
        if ends_with_crash {
            node.run(0, async |env| {
                let disk = open(&env).await;
                flush_all(&disk.existing_replica(group).unwrap()).await;
            });
            node.crash();
        }
        node.run(0, async |env| {
            let replica = open(&env).await.existing_replica(group).unwrap();
            assert_eq!((replica.conf(), replica.damaged()), (Bytes::from_static(b"new"), false));
        });
    }
}

/// The checkpoint of a new segment is written before the records with the replacing entries, but already
/// contains the commit index of those records.
#[test]
fn entries_that_were_about_to_be_replaced_do_not_count_as_committed() {
    sweep(0..30, |seed| {
        let (_simulation, node) = crate::rig::formatted(seed);
        let group = GroupId(1);
        let power = node.clone();
        let io = 1 + seed % 3;
        let crashed = node.try_run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.replica(group).await.unwrap();
            append(&disk, &replica, 1, 11, 100).await;
            let busy = disk.replica(GroupId(2)).await.unwrap();
            append(&disk, &busy, 1, 41, 3000).await;
            assert_eq!(disk.wal_segments().0, 1);
            // The new entries do not fit into the rest of the segment.
            let newer: Vec<_> = (6..13).map(|index| entry(index, 2, 9000)).collect();
            power.crash_at_io(io);
            let hard_state = HardState { term: 2, vote: 0, commit: 12 };
            replica.append(&newer, Some(hard_state), None).unwrap();
            env.sleep(Duration::from_secs(1)).await;
        });
        assert!(crashed.is_err(), "three writes: the checkpoint, the end of the segment, the records");
        node.run(0, |env| async move {
            let replica = open(&env).await.existing_replica(group).unwrap();
            let commit = replica.hard_state().commit;
            assert!(commit <= 5 || replica.term(commit) == Some(2), "{commit} was never committed");
        });
    });
}

#[test]
fn overwriting_one_key_fills_neither_log_nor_memory() {
    let (_simulation, node) = crate::rig::formatted(6);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(GroupId(1)).await.unwrap();
        for index in 1..1500 {
            append(&disk, &replica, index, index + 1, 3000).await;
            let mut batch = WriteBatch::new();
            batch.put(&b"one key"[..], entry(index, 1, 3000).data);
            replica.index().apply(batch, Position { index, term: 1 });
            env.sleep(Duration::from_millis(1)).await;
            assert!(
                index - replica.first_index() < 200,
                "the log holds {} to {index}",
                replica.first_index()
            );
        }
        let (live, all) = disk.wal_segments();
        assert!(live <= 3 && all <= 6, "{live} of {all} segments in use");
    });
    node.crash();
    node.run(0, |env| async move {
        let disk = open(&env).await;
        assert_eq!(disk.existing_replica(GroupId(1)).unwrap().last_index(), 1499);
    });
}

/// Returns the segment files of the log. In a new log, the files that contain records come first.
fn log_files(node: &SimNode) -> Vec<PathBuf> {
    node.files(crate::rig::path().join(".buckets.sys/wal"))
}

/// Returns the segment file that contains `needle`, and the offset in that file.
fn find(node: &SimNode, needle: &[u8]) -> (PathBuf, u64) {
    for file in log_files(node) {
        let content = node.peek_file(&file).unwrap();
        if let Some(at) = content.windows(needle.len()).position(|window| window == needle) {
            return (file, at as u64);
        }
    }
    panic!("not in the log");
}

/// Writes three replicas and a chunk. The record with entry 3 of replica 2 is alone in its batch.
fn three_replicas(node: &SimNode) {
    node.run(0, |env| async move {
        let disk = open(&env).await;
        for group in 1..4 {
            let replica = disk.replica(GroupId(group)).await.unwrap();
            append(&disk, &replica, 1, 3, 200).await;
        }
        let replica = disk.existing_replica(GroupId(2)).unwrap();
        let hard_state = HardState { term: 1, vote: 7, commit: 0 };
        let lsn = replica.append(&[entry(3, 1, 333)], Some(hard_state), None).unwrap();
        disk.wal().durable(lsn).await.unwrap();
        for group in [1, 3] {
            let replica = disk.existing_replica(GroupId(group)).unwrap();
            append(&disk, &replica, 3, 4, 200).await;
        }
        write(&disk, chunk(1, 0), &CONTENT, b"").await.unwrap();
    });
}

/// The groups whose replicas may have lost records.
fn damaged_replicas(disk: &Disk) -> Vec<GroupId> {
    let is_damaged = |group: &GroupId| disk.existing_replica(*group).unwrap().damaged();
    let damaged: Vec<_> = disk.groups().into_iter().filter(is_damaged).collect();
    assert_eq!(disk.check_writable().is_ok(), damaged.is_empty());
    damaged
}

fn damaged_groups(node: &SimNode) -> Vec<u32> {
    node.run(0, |env| async move {
        let disk = open_damaged(&env).await.unwrap();
        assert!(holds(&disk, chunk(1, 0), &CONTENT).await);
        env.sleep(Duration::from_millis(100)).await;
        damaged_replicas(&disk).iter().map(|group| group.0).collect()
    })
}

#[test]
fn damage_marks_the_replicas_that_lost_records() {
    let (_simulation, node) = crate::rig::formatted(3);
    three_replicas(&node);
    node.crash();
    let (file, at) = find(&node, &entry(3, 1, 333).data);
    assert!(node.disk(crate::rig::PATH).flip_byte(&file, at + 10, 4));
    // Later records of replicas 1 and 3 prove that they have lost nothing.
    assert_eq!(damaged_groups(&node), [2]);
    node.crash();
    assert_eq!(damaged_groups(&node), [2], "and it stays damaged");
    node.crash();
    node.run(0, |env| async move {
        let disk = open_damaged(&env).await.unwrap();
        assert!(disk.counters().wal_damages > 0);
        assert_eq!(disk.existing_replica(GroupId(2)).unwrap().last_index(), 2);
    });
    assert!(node.disk(crate::rig::PATH).flip_byte(&file, at + 10, 4));
    assert_eq!(damaged_groups(&node), [0; 0], "until the byte is put back");
}

/// A new log begins with a checkpoint that contains no replicas yet.
#[test]
fn damage_at_the_beginning_of_a_new_log_costs_nothing() {
    let (_simulation, node) = crate::rig::formatted(13);
    three_replicas(&node);
    node.crash();
    assert!(node.disk(crate::rig::PATH).flip_byte(&log_files(&node)[0], 100, 1));
    assert_eq!(damaged_groups(&node), [0; 0]);
}

/// The index has the entries, and the checkpoint of the next segment has the hard state.
#[test]
fn damage_before_a_checkpoint_costs_nothing_that_was_flushed() {
    let (_simulation, node) = crate::rig::formatted(15);
    three_replicas(&node);
    node.crash();
    node.run(0, async |env| {
        let disk = open(&env).await;
        let replica = disk.existing_replica(GroupId(2)).unwrap();
        // The record of this entry reveals that the replica's previous record is lost.
        append(&disk, &replica, 4, 5, 200).await;
        apply(&replica, 1, 5);
        replica.index().flush().await.unwrap();
        let busy = disk.replica(GroupId(4)).await.unwrap();
        append(&disk, &busy, 1, 80, 3000).await;
        assert_eq!(disk.wal_segments().0, 2);
    });
    node.crash();
    let (file, at) = find(&node, &entry(3, 1, 333).data);
    assert!(node.disk(crate::rig::PATH).flip_byte(&file, at, 1));
    node.run(0, async |env| {
        let disk = open(&env).await;
        assert!(disk.counters().wal_damages > 0);
        assert_eq!(damaged_replicas(&disk), []);
        assert_eq!(disk.existing_replica(GroupId(2)).unwrap().hard_state().vote, 7);
    });
}

/// The indexes have all entries, and the last checkpoint has the hard state.
#[test]
fn any_one_page_of_the_log_of_a_closed_disk_can_be_lost() {
    let (_simulation, node) = crate::rig::formatted(16);
    three_replicas(&node);
    node.crash();
    node.run(0, async |env| {
        let disk = open(&env).await;
        (1..4).for_each(|group| apply(&disk.existing_replica(GroupId(group)).unwrap(), 1, 4));
        disk.close().await.unwrap();
    });
    let (file, _) = find(&node, &entry(3, 1, 333).data);
    let end = node.peek_file(&file).unwrap().iter().rposition(|byte| *byte != 0).unwrap() as u64;
    for at in (20..end).step_by(4096) {
        assert!(node.disk(crate::rig::PATH).flip_byte(&file, at, 1));
        node.run(0, async |env| {
            let inspected =
                Disk::inspect(&env, crate::rig::path(), crate::rig::options(), None).await.unwrap();
            assert!(!matches!(inspected.condition(), Condition::Damaged(_)), "{:?}", inspected.condition());
            let disk = inspected.open_read_only().await.unwrap();
            let replica = disk.existing_replica(GroupId(2)).unwrap();
            assert_eq!((replica.last_index(), replica.hard_state().vote), (3, 7));
            assert!(holds(&disk, chunk(1, 0), &CONTENT).await);
        });
        assert!(node.disk(crate::rig::PATH).flip_byte(&file, at, 1));
    }
}

#[test]
fn damage_of_the_last_batch_is_detected_by_its_seal() {
    for sealed in [true, false] {
        let (simulation, node) = crate::rig::formatted(4);
        three_replicas(&node);
        node.crash();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.existing_replica(GroupId(1)).unwrap();
            append(&disk, &replica, 4, 5, 444).await;
            if sealed {
                env.sleep(Duration::from_millis(60)).await;
            }
        });
        node.crash();
        let (file, at) = find(&node, &entry(4, 1, 444).data);
        assert!(node.disk(crate::rig::PATH).flip_byte(&file, at, 1));
        // Without the seal, the damage looks like a torn write.
        let expected: &[u32] = if sealed { &[1, 2, 3] } else { &[] };
        assert_eq!(damaged_groups(&node), expected);
        drop(simulation);
    }
}

/// Opens the disk with `gives_up_unreadable` off, so that unreadable data causes a panic instead of counting
/// as damage.
async fn open_whole(env: &Env) -> Disk {
    let options = DiskOptions { gives_up_unreadable: false, ..crate::rig::options() };
    Disk::open(env, crate::rig::path(), options).await.unwrap()
}

/// The page must not be read repeatedly either, because a drive may take seconds to report each failure.
#[test]
fn an_unreadable_page_behind_the_log_is_no_damage() {
    let (_simulation, node) = crate::rig::formatted(10);
    three_replicas(&node);
    node.crash();
    let (file, _) = find(&node, &entry(3, 1, 333).data);
    let last_page = node.peek_file(&file).unwrap().len() as u64 - 4096;
    let disk = node.disk(crate::rig::PATH);
    assert!(disk.make_unreadable(&file, last_page));
    let before = disk.io_counts().bytes_read;
    node.run(0, async |env| assert_eq!(damaged_replicas(&open_whole(&env).await), []));
    let bytes_read = disk.io_counts().bytes_read - before;
    assert!(bytes_read < 4 << 20, "{bytes_read} bytes read");
}

/// The segment is removed, because a later start might be able to read records in it that this start does not
/// know about.
#[test]
fn an_unused_segment_that_cannot_be_read_is_no_damage() {
    let (_simulation, node) = crate::rig::formatted(12);
    three_replicas(&node);
    node.crash();
    let (used, _) = find(&node, &entry(3, 1, 333).data);
    let unused = log_files(&node).into_iter().find(|file| *file != used).unwrap();
    assert!(node.disk(crate::rig::PATH).make_unreadable(&unused, 0));
    node.run(0, async |env| assert_eq!(damaged_replicas(&open_whole(&env).await), []));
    assert!(!log_files(&node).contains(&unused));
}

/// A bad cable may make the end of the log unreadable only temporarily.
#[test]
fn an_unreadable_end_of_the_log_is_not_given_up() {
    let (_simulation, node) = crate::rig::formatted(11);
    let group = GroupId(1);
    node.run(0, async |env| {
        let disk = open(&env).await;
        let replica = disk.replica(group).await.unwrap();
        append(&disk, &replica, 1, 6, 100).await;
    });
    node.crash();
    let sim_disk = node.disk(crate::rig::PATH);
    for index in 2..6 {
        let (file, at) = find(&node, &entry(index, 1, 100).data);
        assert!(sim_disk.make_unreadable(&file, at));
    }
    let file = find(&node, &entry(2, 1, 100).data).0;
    node.run(0, async |env| {
        let options = DiskOptions { gives_up_unreadable: false, ..crate::rig::options() };
        let refusal = Disk::open(&env, crate::rig::path(), options).await.err().unwrap().to_string();
        assert!(refusal.contains(&format!("{}: cannot read the log", file.display())), "{refusal}");
        let disk = open_damaged(&env).await.unwrap();
        assert_eq!(damaged_replicas(&disk), [group]);
        assert!(disk.existing_replica(group).unwrap().append(&[entry(2, 2, 50)], None, None).is_err());
        env.sleep(Duration::from_secs(2)).await;
    });
    node.crash();
    sim_disk.make_readable();
    node.run(0, async |env| {
        let disk = open_whole(&env).await;
        assert_eq!(damaged_replicas(&disk), []);
        assert_eq!(disk.existing_replica(group).unwrap().last_index(), 5);
    });
}

#[test]
fn the_loss_of_the_log_damages_every_replica() {
    let (_simulation, node) = crate::rig::formatted(5);
    three_replicas(&node);
    node.crash();
    node.run(0, |env| async move {
        for name in env.list_dir(&crate::rig::path().join(".buckets.sys/wal")).await.unwrap() {
            env.remove_file(&crate::rig::path().join(".buckets.sys/wal").join(name)).await.unwrap();
        }
        let disk = open_damaged(&env).await.unwrap();
        assert_eq!(damaged_replicas(&disk).len(), 3);
        assert!(write(&disk, chunk(9, 0), &CONTENT, b"").await.is_err());
        disk.close().await.unwrap();
    });
}

/// The replica has no entries in the log, because its rows came with a snapshot.
#[test]
fn a_replica_without_its_index_is_damaged_even_if_it_was_removed_before() {
    let (_simulation, node) = crate::rig::formatted(14);
    let group = GroupId(1);
    node.run(0, async |env| {
        let disk = open(&env).await;
        disk.replica(group).await.unwrap();
        disk.remove_replica(group).await.unwrap();
        let replica = disk.replica(group).await.unwrap();
        let position = Position { index: 5, term: 3 };
        replica.begin_snapshot(position, Bytes::new()).await.unwrap();
        let mut loader = replica.index().load();
        loader.push(b"row", b"1").await.unwrap();
        loader.finish(position).await.unwrap();
        replica.end_snapshot();
    });
    node.crash();
    node.run(0, async |env| {
        let index = crate::rig::path().join(".buckets.sys/groups/00000001.0");
        for root in ["root-a", "root-b"] {
            env.remove_file(&index.join(root)).await.unwrap();
        }
        let refusal = Disk::open(&env, crate::rig::path(), crate::rig::options()).await.err().unwrap();
        assert!(refusal.to_string().contains("00000001.0/root-a"), "{refusal}");
    });
}

/// A drive that ignores flushes may come back with an old root file of the index. By then, the log has
/// dropped the entries that the index is missing.
#[test]
fn an_index_that_went_back_in_time_damages_its_replica() {
    let (_simulation, node) = crate::rig::formatted(9);
    let group = GroupId(1);
    let index = crate::rig::path().join(".buckets.sys/groups/00000001.0");
    let roots = ["root-a", "root-b"].map(|name| index.join(name));
    let old = node.run(0, async |env| {
        let disk = open(&env).await;
        let replica = disk.replica(group).await.unwrap();
        let busy = disk.replica(GroupId(2)).await.unwrap();
        append(&disk, &replica, 1, 11, 100).await;
        apply(&replica, 1, 11);
        replica.index().flush().await.unwrap();
        let old = roots.each_ref().map(|root| node.peek_file(root).unwrap());
        append(&disk, &replica, 11, 21, 100).await;
        apply(&replica, 11, 21);
        replica.index().flush().await.unwrap();
        // Another group writes enough that the segments with the replica's entries are reused.
        for index in 1..700 {
            append(&disk, &busy, index, index + 1, 3000).await;
            apply(&busy, index, index + 1);
        }
        old
    });
    node.crash();
    node.run(0, async |env| {
        for (root, content) in roots.iter().zip(&old) {
            let file = env.open(root, OpenMode::Existing).await.unwrap();
            file.write_at(0, crate::rig::padded(content), WriteMode::Flushed).await.unwrap();
        }
        let disk = open_damaged(&env).await.unwrap();
        assert_eq!(disk.existing_replica(group).unwrap().last_index(), 10);
        assert_eq!(damaged_replicas(&disk), [group]);
    });
}

#[test]
fn one_failed_write_or_flush_fences_the_disk_for_ever() {
    sweep(0..60, |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let mut rng = simulation.rng();
        let fault = *rng.pick(&[Fault::Write, Fault::Flush]);
        let skip = rng.below(40);
        let sim_disk = node.disk(crate::rig::PATH);
        let (entries, chunks) = node.run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.replica(GroupId(1)).await.unwrap();
            sim_disk.inject_fault(fault, skip);
            let chunks = Rc::new(Cell::new(0));
            let writer = disk.clone();
            let count = chunks.clone();
            env.spawn(async move {
                while write(&writer, chunk(count.get(), 0), &CONTENT, b"").await.is_ok() {
                    count.set(count.get() + 1);
                }
            });
            let error = loop {
                let next = replica.last_index() + 1;
                match replica.append(&[entry(next, 1, 100)], None, None) {
                    Ok(lsn) => match disk.wal().durable(lsn).await {
                        Ok(()) => {}
                        Err(error) => break error,
                    },
                    Err(error) => break error,
                }
            };
            assert!(matches!(error, DiskError::Fenced { .. }), "{error}");
            let acked = disk.wal().durable_lsn();
            sim_disk.heal();
            env.sleep(Duration::from_secs(1)).await;
            assert!(matches!(disk.check_writable(), Err(DiskError::Fenced { .. })));
            assert_eq!(disk.wal().durable_lsn(), acked, "nothing is acknowledged after a failure");
            let refused = disk.chunks().append(chunk(99, 0), 0, crate::rig::padded(b"x"), 1).await;
            assert!(matches!(refused, Err(ChunkWriteError::Disk(DiskError::Fenced { .. }))));
            assert!(matches!(disk.chunks().delete(chunk(0, 0)).await, Err(ChunkWriteError::Disk(_))));
            assert!(replica.append(&[], None, Some(Bytes::new())).is_err());
            // Chunks that were written before the fence can still be read.
            for object in 0..chunks.get() {
                assert!(holds(&disk, chunk(object, 0), &CONTENT).await);
            }
            let in_flight = 1;
            (replica.last_index() - in_flight, chunks.get())
        });
        node.crash();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            assert_eq!(disk.check_writable(), Ok(()));
            let replica = disk.existing_replica(GroupId(1)).unwrap();
            assert!(replica.damaged() || replica.last_index() + 1 >= entries);
            for object in 0..chunks {
                assert!(holds(&disk, chunk(object, 0), &CONTENT).await, "{object} of {chunks}");
            }
        });
    });
}

#[test]
fn data_found_after_a_failed_flush_survives_the_next_power_cut() {
    sweep(0..100, |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let skip = simulation.rng().below(60);
        let sim_disk = node.disk(crate::rig::PATH);
        let (last, chunks) = node.run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.replica(GroupId(1)).await.unwrap();
            sim_disk.inject_fault(Fault::Flush, skip);
            let writer = disk.clone();
            env.spawn(async move {
                let mut object = 0;
                while write(&writer, chunk(object, 0), &CONTENT, b"").await.is_ok() {
                    object += 1;
                }
            });
            while let Ok(lsn) = replica.append(&[entry(replica.last_index() + 1, 1, 100)], None, None)
                && disk.wal().durable(lsn).await.is_ok()
            {}
            let _ = disk.close().await;
            // The process uses the data that it can read, and reports it to others.
            let disk = open(&env).await;
            let replica = disk.existing_replica(GroupId(1)).unwrap();
            assert!(!replica.damaged());
            (replica.last_index(), disk.chunks().list(None, 1000).await.unwrap())
        });
        node.crash();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.existing_replica(GroupId(1)).unwrap();
            assert!(!replica.damaged());
            assert!(replica.last_index() >= last, "{} of {last} entries", replica.last_index());
            for found in chunks {
                assert!(holds(&disk, found, &CONTENT).await, "{found:?}");
            }
        });
    });
}

#[test]
fn a_chunk_whose_record_reuses_a_lost_number_is_verified() {
    sweep(0..200, |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let mut rng = simulation.rng();
        let power = node.clone();
        let io = 1 + rng.below(3);
        let crashed = node.try_run(0, |env| async move {
            let disk = open(&env).await;
            let replica = disk.replica(GroupId(1)).await.unwrap();
            power.crash_at_io(io);
            // Several batches wait. The crash loses all but the first.
            let entries: Vec<_> = (1..100).map(|index| entry(index, 1, 3000)).collect();
            let lsn =
                entries.iter().map(|entry| replica.append(std::slice::from_ref(entry), None, None).unwrap());
            disk.wal().durable(lsn.last().unwrap()).await.unwrap();
            std::future::pending::<()>().await;
        });
        assert!(crashed.is_err());
        let power = node.clone();
        let io = 1 + rng.below(60);
        let crashed = node.try_run(0, |env| async move {
            let disk = open(&env).await;
            power.crash_at_io(io);
            for writer in 0..4 {
                let disk = disk.clone();
                env.spawn(async move {
                    for object in 0..=u64::MAX {
                        write(&disk, chunk(object, writer), &CONTENT, b"").await.unwrap();
                    }
                });
            }
            std::future::pending::<()>().await;
        });
        assert!(crashed.is_err());
        node.run(0, |env| async move {
            let disk = open(&env).await;
            for found in disk.chunks().list(None, 1000).await.unwrap() {
                assert!(holds(&disk, found, &CONTENT).await, "{found:?} counts as written and is not");
            }
        });
    });
}

/// Filling the segment with zeroes at full speed would delay the flushes of the log.
#[test]
fn the_next_segment_is_filled_slowly_but_in_time() {
    let options = DiskOptions { wal_segment_bytes: 16 << 20, ..crate::rig::options() };
    let (_simulation, node) = crate::rig::formatted_with(buckets_env::sim::Simulation::new(1), &options);
    let node = &node;
    node.run(0, |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), options).await.unwrap();
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let append_until_segments = async |count: usize| {
            while node.files(crate::rig::path().join(".buckets.sys/wal")).len() < count {
                let index = replica.last_index() + 1;
                let began = env.now();
                append(&disk, &replica, index, index + 1, 200 << 10).await;
                assert!(env.now().since(began) < Duration::from_millis(200));
            }
        };
        let writes_in_a_while = async || {
            let before = node.changing_ios();
            env.sleep(Duration::from_millis(200)).await;
            node.changing_ios() - before
        };
        append_until_segments(4).await;
        env.sleep(Duration::from_millis(200)).await;
        assert!((4..=9).contains(&writes_in_a_while().await));

        append_until_segments(5).await;
        let began = env.now();
        disk.close().await.unwrap();
        assert!(env.now().since(began) < Duration::from_millis(500));
        assert_eq!(writes_in_a_while().await, 0);
    });
}

/// Filling the second segment starts when half of the first segment is used.
#[test]
fn the_second_segment_of_a_growing_disk_is_filled_in_step_with_the_log() {
    const SEGMENT_BYTES: u64 = 16 << 20;
    let options =
        DiskOptions { wal_segment_bytes: SEGMENT_BYTES, grows_on_demand: true, ..crate::rig::options() };
    let (_simulation, node) = crate::rig::formatted_with(buckets_env::sim::Simulation::new(1), &options);
    let written = || node.disk(crate::rig::PATH).io_counts().bytes_written;
    node.run(0, |env| async move {
        let disk = Disk::open(&env, crate::rig::path(), options).await.unwrap();
        let replica = disk.replica(GroupId(1)).await.unwrap();
        let mut most_bytes = 0;
        while disk.wal_segments().1 < 2 {
            let index = replica.last_index() + 1;
            let before = written();
            append(&disk, &replica, index, index + 1, 100 << 10).await;
            env.sleep(Duration::from_millis(20)).await;
            most_bytes = most_bytes.max(written() - before);
        }
        assert!(most_bytes < SEGMENT_BYTES / 4, "{most_bytes} bytes were written beside one append");
        assert_eq!(disk.wal_segments().0, 1, "the second segment was not ready before it was needed");
    });
}
