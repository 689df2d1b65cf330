//! Tests that damage any file of a disk. Wrong bytes must never be returned, nothing may panic, and undamaged
//! data must remain usable.

#![allow(clippy::unwrap_used, reason = "a failed step is a failed test")]

use crate::rig::{Content, chunk, discard_damaged_rows, entry, holds, open, open_damaged, write};
use buckets_disk::{ChunkId, ChunkReadError, Disk, DiskOpenError, DiskOptions, HardState, LogEntry};
use buckets_env::Env;
use buckets_env::sim::{DiskFaults, SimNode, SimRng, sweep, sweep_with_found};
use buckets_index::{BlockCache, IndexOptions, Position, WriteBatch};
use buckets_ring::id::GroupId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const GROUPS: u32 = 3;

/// The acknowledged data.
#[derive(Default)]
pub(crate) struct Model {
    logs: BTreeMap<u32, (Vec<LogEntry>, HardState)>,
    /// The last append of each group, if it was not acknowledged. After a fence, the append may or may not be
    /// on the disk.
    attempted: BTreeMap<u32, (Vec<LogEntry>, HardState)>,
    applied: BTreeMap<u32, u64>,
    /// The content of every chunk whose write was started, including chunks that were deleted later.
    chunks: BTreeMap<ChunkId, Content>,
    deleted: Vec<ChunkId>,
}

pub(crate) type Shared = Rc<RefCell<Model>>;

/// Writes entries and chunks for `rounds` rounds, so that log segments are reused and indexes are flushed.
/// Stops and returns `None` if the disk is fenced.
pub(crate) async fn fill(
    env: &Env,
    disk: &Disk,
    model: &Shared,
    rng: &mut SimRng,
    rounds: u64,
) -> Option<()> {
    for _ in 0..rounds {
        let group = rng.below(u64::from(GROUPS)) as u32;
        let replica = disk.replica(GroupId(group)).await.ok()?;
        let next = replica.last_index() + 1;
        let entries: Vec<LogEntry> =
            (next..next + 1 + rng.below(3)).map(|index| entry(index, 1, rng.below(3000) as usize)).collect();
        let hard_state = HardState { term: 1, vote: rng.below(5), commit: next - 1 };
        let lsn = replica.append(&entries, Some(hard_state), None).ok()?;
        model.borrow_mut().attempted.insert(group, (entries.clone(), hard_state));
        disk.wal().durable(lsn).await.ok()?;
        let last = {
            let mut model = model.borrow_mut();
            let log = model.logs.entry(group).or_default();
            log.0.extend(entries);
            log.1 = hard_state;
            let last = log.0.len() as u64;
            model.attempted.remove(&group);
            last
        };
        let applied = model.borrow().applied.get(&group).copied().unwrap_or(0);
        for index in applied + 1..=last {
            let data = model.borrow().logs[&group].0[index as usize - 1].data.clone();
            let mut batch = WriteBatch::new();
            batch.put((index % 20).to_be_bytes().to_vec(), data);
            replica.index().apply(batch, Position { index, term: 1 });
        }
        model.borrow_mut().applied.insert(group, last);
        let object = model.borrow().chunks.len() as u64;
        let content = Content {
            seed: rng.next_u64() >> 24,
            blocks: 1 + rng.below(4) as u32,
            block_bytes: 4000 + rng.below(9000) as u32,
            last_block_bytes: 4000,
        };
        let content = Content {
            last_block_bytes: if content.blocks == 1 { content.block_bytes } else { 4000 },
            ..content
        };
        model.borrow_mut().chunks.insert(chunk(object, 0), content);
        write(disk, chunk(object, 0), &content, b"owner").await.ok()?;
        if rng.one_in(4) {
            let victim = chunk(rng.below(object + 1), 0);
            disk.chunks().delete(victim).await.ok()?;
            model.borrow_mut().deleted.push(victim);
        }
        if rng.one_in(10) {
            env.sleep(Duration::from_millis(60)).await;
        }
    }
    Some(())
}

/// Returns the number of blocks that can be read, and asserts that none of them has wrong bytes.
pub(crate) async fn readable_blocks(disk: &Disk, model: &Shared) -> usize {
    let chunks = model.borrow().chunks.clone();
    let mut good = 0;
    for (id, content) in &chunks {
        for block in 0..content.blocks {
            match disk.chunks().read(*id, block, 1).await {
                Ok(blocks) => {
                    assert!(
                        blocks[0].data[..blocks[0].len as usize] == content.block(block),
                        "wrong bytes of {id:?} block {block}"
                    );
                    good += 1;
                }
                Err(
                    ChunkReadError::Missing
                    | ChunkReadError::Damaged { .. }
                    | ChunkReadError::TableDamaged { .. }
                    | ChunkReadError::Io { .. },
                ) => {}
            }
        }
    }
    good
}

/// Checks that every read from a newly opened disk returns either correct data or an error. Returns the
/// number of readable blocks.
pub(crate) async fn check(disk: &Disk, model: &Shared) -> usize {
    let good = readable_blocks(disk, model).await;
    let (logs, attempted) = {
        let model = model.borrow();
        (model.logs.clone(), model.attempted.clone())
    };
    for (group, (mut acked, mut hard_state)) in logs {
        let Some(replica) = disk.existing_replica(GroupId(group)) else {
            assert!(disk.check_writable().is_err(), "group {group} is forgotten");
            continue;
        };
        if replica.damaged() {
            continue;
        }
        let first = replica.first_index();
        let last = replica.last_index();
        if last > acked.len() as u64
            && let Some((entries, state)) = attempted.get(&group)
        {
            acked.extend(entries.iter().cloned());
            hard_state = *state;
        }
        assert_eq!(last, acked.len() as u64, "group {group} has lost entries without being damaged");
        assert!(replica.entries(first..last + 1, usize::MAX)[..] == acked[first as usize - 1..]);
        let found = replica.hard_state();
        assert_eq!((found.term, found.vote), (hard_state.term, hard_state.vote), "group {group}");
        let flushed = replica.index().flushed().index;
        for key in 0..20u64 {
            let expected = (1..=flushed).rev().find(|index| index % 20 == key);
            let expected = expected.map(|index| acked[index as usize - 1].data.clone());
            match replica.index().get(&key.to_be_bytes()).await {
                Ok(value) => assert!(value == expected, "wrong value of key {key} in group {group}"),
                Err(error) => assert!(matches!(
                    error,
                    buckets_index::IndexError::Damaged { .. } | buckets_index::IndexError::Io { .. }
                )),
            }
        }
    }
    good
}

/// Returns whether `error` is an acceptable reason for a damaged disk not to open. Opening may fail only if
/// the disk's identity is damaged, if reads fail, or if the disk has lost both a replica and its chunks.
fn is_identity(error: &DiskOpenError) -> bool {
    matches!(
        error,
        DiskOpenError::FormatDamaged { .. }
            | DiskOpenError::SuperblockDamaged { .. }
            | DiskOpenError::NotFormatted { .. }
            | DiskOpenError::Io { .. }
    )
}

/// Opens a damaged disk, checks it, writes to it, and checks it again. Repeats these steps after two
/// restarts.
fn check_and_go_on(node: &SimNode, model: &Shared) {
    for start in 0..3 {
        let model = model.clone();
        let opened = node.run(0, |env| async move {
            let disk = match open_damaged(&env).await {
                Ok(disk) => disk,
                Err(error) => {
                    assert!(is_identity(&error), "{error}");
                    return false;
                }
            };
            let good = check(&disk, &model).await;
            for object in 0..8 {
                let content =
                    Content { seed: 1000 + object, blocks: 3, block_bytes: 9000, last_block_bytes: 1 };
                let id = chunk(1_000_000 + start * 100 + object, 1);
                if write(&disk, id, &content, b"").await.is_err() {
                    break;
                }
                assert!(holds(&disk, id, &content).await);
            }
            assert!(check(&disk, &model).await >= good, "new chunks have overwritten old ones");
            let _ = disk.chunks().audit().await;
            let mut scrub = disk.chunks().scrub();
            let mut errors = 0;
            loop {
                match scrub.next().await {
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    Err(_) => errors += 1,
                }
                assert!(errors < 2000, "the scrubber does not get past damage");
            }
            if start == 1 {
                let _ = disk.close().await;
            }
            true
        });
        node.crash();
        if !opened {
            return;
        }
    }
}

#[test]
fn bit_rot_anywhere_gives_errors_but_never_wrong_data() {
    sweep_with_found(0..50, &[224], |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let model: Shared = Rc::default();
        let mut rng = simulation.rng();
        let shared = model.clone();
        let mut fork = rng.fork();
        let close = rng.one_in(2);
        node.run(0, |env| async move {
            let disk = open(&env).await;
            fill(&env, &disk, &shared, &mut fork, 60).await.unwrap();
            // Wait until the last batch is sealed, so that damage cannot be mistaken for a torn write.
            env.sleep(Duration::from_millis(100)).await;
            if close {
                disk.close().await.unwrap();
            }
        });
        node.crash();
        let sim_disk = node.disk(crate::rig::PATH);
        match rng.below(4) {
            0..2 => {
                sim_disk.rot(1 + rng.below(6) as usize);
            }
            2 => {
                // Damage a page outside the chunk space, such as one of the log or an index. A random page
                // would usually hit chunk data, which has far more pages.
                let files = node.files(crate::rig::PATH);
                let files: Vec<_> =
                    files.into_iter().filter(|file| !file.starts_with("/disk/.buckets.sys/space")).collect();
                let file = rng.pick(&files).clone();
                let len = node.peek_file(&file).unwrap().len() as u64;
                let offset = rng.below(len.max(1));
                if rng.one_in(2) {
                    sim_disk.flip_byte(&file, offset, 1 << rng.below(8));
                } else {
                    sim_disk.make_unreadable(&file, offset / 4096 * 4096);
                }
            }
            _ => {
                let files = node.files(crate::rig::PATH);
                let file = rng.pick(&files).clone();
                node.run(0, |env| async move { env.remove_file(&file).await.unwrap() });
            }
        }
        check_and_go_on(&node, &model);
    });
}

#[test]
fn lost_misdirected_and_damaged_writes_give_errors_but_never_wrong_data() {
    sweep_with_found(0..50, &[307], |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let model: Shared = Rc::default();
        let mut rng = simulation.rng();
        let shared = model.clone();
        let mut fork = rng.fork();
        let sim_disk = node.disk(crate::rig::PATH);
        let kind = rng.below(3);
        let faults = DiskFaults {
            lost_write_per_million: if kind == 0 { 5000 } else { 0 },
            misdirected_write_per_million: if kind == 1 { 5000 } else { 0 },
            bit_rot_per_million: if kind == 2 { 20_000 } else { 0 },
            read_error_per_million: if rng.one_in(3) { 2000 } else { 0 },
            ..DiskFaults::default()
        };
        let faulty = sim_disk.clone();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            faulty.faults(faults);
            let _ = fill(&env, &disk, &shared, &mut fork, 60).await;
            faulty.heal();
            env.sleep(Duration::from_millis(100)).await;
        });
        node.crash();
        check_and_go_on(&node, &model);
    });
}

#[test]
fn a_damaged_log_is_left_behind_while_the_disk_is_open() {
    sweep(0..10, |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let model: Shared = Rc::default();
        let mut rng = simulation.rng();
        let shared = model.clone();
        let running = node.clone();
        let mut fork = rng.fork();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            fill(&env, &disk, &shared, &mut fork, 20 + 10 * (seed % 5)).await.unwrap();
            let sim_disk = running.disk(crate::rig::PATH);
            let files = running.files(crate::rig::PATH).into_iter();
            for file in files.filter(|file| file.extension().is_some_and(|kind| kind == "wal")) {
                let content = running.peek_file(&file).unwrap();
                let is_written = |page: &usize| content[*page..*page + 4096].iter().any(|byte| *byte != 0);
                for page in (0..content.len()).step_by(4096).filter(is_written) {
                    sim_disk.flip_byte(&file, page as u64 + fork.below(4096), 1 << fork.below(8));
                }
            }
            let mut log = disk.scrub_log();
            let mut damaged = 0;
            while let Some(segment) = log.next().await {
                damaged += u32::from(segment.is_damaged);
            }
            assert!(damaged > 0 && disk.is_log_damaged());
            if fork.one_in(2) {
                fill(&env, &disk, &shared, &mut fork, 10).await.unwrap();
            }
            let freed = async {
                while disk.is_log_damaged() {
                    env.sleep(Duration::from_millis(10)).await;
                }
            };
            assert!(env.timeout(Duration::from_secs(2), freed).await.is_some());
            let mut log = disk.scrub_log();
            while let Some(segment) = log.next().await {
                assert!(!segment.is_damaged);
            }
        });
        node.crash();
        let shared = model.clone();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            assert_eq!(disk.counters().replicas_damaged, 0);
            assert!(check(&disk, &shared).await > 0);
            let audit = disk.chunks().audit().await.unwrap();
            assert_eq!((audit.claimed_units, audit.overlapping_units), (audit.used_units, 0));
        });
    });
}

/// The identity is checked twice per second and its size grows with the deployment, so parsing it each time
/// would be expensive.
#[test]
fn an_unchanged_identity_is_not_parsed_again() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let first = disk.check_identity().await.unwrap();
        let second = disk.check_identity().await.unwrap();
        assert!(Rc::ptr_eq(&first, &second));
    });
}

#[test]
fn a_damaged_identity_is_written_again_while_the_other_one_is_intact() {
    let (_simulation, node) = crate::rig::formatted(1);
    let sim_disk = node.disk(crate::rig::PATH);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let flip_format = || assert!(sim_disk.flip_byte("/disk/.buckets.sys/format.json", 0, 0x20));
        let flip_superblock = || {
            for copy in [0, 4096] {
                assert!(sim_disk.flip_byte("/disk/.buckets.sys/superblock", copy + 20, 1));
            }
        };
        for flip in [&flip_format as &dyn Fn(), &flip_superblock] {
            flip();
            assert!(Disk::identify(&env, crate::rig::path()).await.is_err());
            assert_eq!(disk.check_identity().await.unwrap().disk, disk.uuid());
            assert!(Disk::identify(&env, crate::rig::path()).await.is_ok());
        }
        // With both identity files damaged, nothing proves that this is still the same disk.
        flip_format();
        flip_superblock();
        assert!(disk.check_identity().await.is_err());
        assert!(Disk::identify(&env, crate::rig::path()).await.is_err());
    });
}

#[test]
fn reads_and_scrubs_detect_a_flipped_bit_in_a_block_or_its_padding() {
    let (_simulation, node) = crate::rig::formatted(1);
    let content = Content { seed: 3, blocks: 5, block_bytes: 6000, last_block_bytes: 123 };
    node.run(0, |env| async move {
        let disk = open(&env).await;
        for object in 0..3 {
            write(&disk, chunk(object, 0), &Content { seed: object, ..content }, b"").await.unwrap();
        }
        disk.close().await.unwrap();
    });
    let file = std::path::Path::new("/disk/.buckets.sys/space/00000000.space");
    let space = node.peek_file(file).unwrap();
    let place = |object: u64, block: u32| {
        let data = Content { seed: object, ..content }.block(block);
        space.windows(data.len()).position(|window| window == data).unwrap() as u64
    };
    // The offsets hit data bytes as well as padding bytes.
    for (block, offset) in [(0, 0), (1, 5999), (2, 6000), (4, 4095), (4, 122)] {
        let at = place(1, block) + offset;
        assert!(node.disk(crate::rig::PATH).flip_byte(file, at, 0x20));
        node.run(0, |env| async move {
            let disk = open(&env).await;
            for object in [0, 2] {
                assert!(holds(&disk, chunk(object, 0), &Content { seed: object, ..content }).await);
            }
            let whole = disk.chunks().read(chunk(1, 0), 0, 5).await;
            assert_eq!(whole.unwrap_err(), ChunkReadError::Damaged { block });
            for other in (0..5).filter(|other| *other != block) {
                assert!(disk.chunks().read(chunk(1, 0), other, 1).await.is_ok());
            }
            let mut scrub = disk.chunks().scrub();
            let mut blocks = 0;
            let mut damaged = Vec::new();
            while let Some(step) = scrub.next().await.unwrap() {
                blocks += step.blocks;
                damaged.extend(step.damaged.into_iter().map(|number| (step.chunk, number)));
            }
            assert_eq!((blocks, damaged), (15, vec![(chunk(1, 0), block)]));
            assert!(disk.counters().blocks_damaged >= 2);
            disk.close().await.unwrap();
        });
        assert!(node.disk(crate::rig::PATH).flip_byte(file, at, 0x20));
    }
}

/// Chunks that were recorded only in the log are lost. Their owners can learn of the loss only if the disk
/// reports the affected objects.
#[test]
fn after_the_loss_of_the_log_all_objects_are_named_and_the_free_map_is_right() {
    let (_simulation, node) = crate::rig::formatted(2);
    let content = Content { seed: 1, blocks: 3, block_bytes: 9000, last_block_bytes: 1 };
    node.run(0, async |env| {
        let disk = open(&env).await;
        for object in 0..150 {
            write(&disk, chunk(object, 0), &content, b"").await.unwrap();
        }
        for object in 0..50 {
            disk.chunks().delete(chunk(object * 3, 0)).await.unwrap();
        }
    });
    node.crash();
    node.run(0, async |env| {
        let log = crate::rig::path().join(".buckets.sys/wal");
        for name in env.list_dir(&log).await.unwrap() {
            env.remove_file(&log.join(name)).await.unwrap();
        }
        let disk = open_damaged(&env).await.unwrap();
        assert_eq!(disk.counters().free_map_rebuilds, 1);
        for object in 200..250 {
            write(&disk, chunk(object, 0), &content, b"").await.unwrap();
        }
        disk.close().await.unwrap();
    });
    // The lost objects are reported even after a restart, until `forget_lost_objects` is called.
    node.run(0, async |env| {
        let disk = open(&env).await;
        let lost = disk.chunks().lost_objects();
        let is_named = |id: ChunkId| lost.iter().any(|(first, last)| (*first..=*last).contains(&id.object));
        assert!((0..150).all(|object| is_named(chunk(object, 0))));
        disk.chunks().forget_lost_objects(&lost).await.unwrap();
        disk.close().await.unwrap();
    });
    for rebuilds in [1, 0] {
        node.run(0, async |env| {
            let disk = open(&env).await;
            assert_eq!(disk.counters().free_map_rebuilds, rebuilds);
            assert!(disk.chunks().lost_objects().is_empty());
            let audit = disk.chunks().audit().await.unwrap();
            assert_eq!((audit.claimed_units, audit.unprotected_units), (audit.used_units, 0));
            disk.close().await.unwrap();
        });
    }
}

#[test]
fn a_bad_page_at_the_end_of_the_chunk_table_costs_no_chunk() {
    let (_simulation, node) = crate::rig::formatted(1);
    let content = |object| Content { seed: object, blocks: 2, block_bytes: 5000, last_block_bytes: 70 };
    node.run(0, async |env| {
        let disk = open(&env).await;
        for object in 0..40 {
            write(&disk, chunk(object, 0), &content(object), b"").await.unwrap();
        }
        disk.close().await.unwrap();
    });
    let files = node.files(crate::rig::path().join(".buckets.sys/chunks.0"));
    for table in files.iter().filter(|file| file.extension().is_some_and(|kind| kind == "tbl")) {
        let last_page = node.peek_file(table).unwrap().len() as u64 - 4096;
        assert!(node.disk(crate::rig::PATH).flip_byte(table, last_page, 1));
    }
    node.run(0, async |env| {
        let disk = open(&env).await;
        assert!(disk.chunk_table_counters().damages > 0);
        for object in 0..40 {
            assert!(holds(&disk, chunk(object, 0), &content(object)).await);
        }
    });
}

/// Damage loses only the chunks whose rows were in the damaged blocks. Their space stays allocated only until
/// the next start.
#[test]
fn a_damaged_chunk_table_is_repaired_while_the_disk_is_open() {
    sweep(0..8, |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let model: Shared = Rc::default();
        let mut rng = simulation.rng();
        // Each of these chunks has several rows in the chunk table.
        let large = [500, 501, 502].map(|object| chunk(object, 1));
        node.run(0, async |env| {
            let disk = open(&env).await;
            fill(&env, &disk, &model, &mut rng, 120).await.unwrap();
            for id in large {
                let content = Content { seed: 1, blocks: 200, block_bytes: 100, last_block_bytes: 100 };
                write(&disk, id, &content, b"owner").await.unwrap();
                model.borrow_mut().chunks.insert(id, content);
            }
            disk.close().await.unwrap();
            let disk = open(&env).await;
            let files = node.files(crate::rig::path().join(".buckets.sys/chunks.0"));
            for table in files.iter().filter(|file| file.extension().is_some_and(|kind| kind == "tbl")) {
                // Damage the rows in the first half of the file, not the filter and index that locate them.
                let tail = node.peek_file(table).unwrap().len() as u64 - 4096;
                for _ in 0..2 {
                    assert!(node.disk(crate::rig::PATH).flip_byte(table, rng.below(tail / 2), 1));
                }
            }
            while disk.chunks().table().verify().await.is_err() {
                discard_damaged_rows(&disk).await;
                env.sleep(Duration::from_secs(1)).await;
            }
            env.sleep(Duration::from_secs(1)).await;
            let lost = disk.chunks().lost_objects();
            disk.chunks().forget_lost_objects(&lost).await.unwrap();
            disk.chunks().delete(large[0]).await.unwrap();
            model.borrow_mut().deleted.push(large[0]);
            let chunks = model.borrow().chunks.clone();
            let deleted = model.borrow().deleted.clone();
            for (id, content) in &chunks {
                if deleted.contains(id) {
                    assert_eq!(disk.chunks().shape(*id).await, Ok(None), "a deleted chunk is back");
                } else if !holds(&disk, *id, content).await {
                    assert!(lost.iter().any(|(first, last)| (*first..=*last).contains(&id.object)), "{id:?}");
                    write(&disk, *id, content, b"owner").await.unwrap();
                }
            }
            if seed % 2 == 0 {
                disk.close().await.unwrap();
            }
        });
        node.crash();
        let chunks = model.borrow().chunks.clone();
        let deleted = model.borrow().deleted.clone();
        for rebuilds in [1, 0] {
            node.run(0, async |env| {
                let disk = open(&env).await;
                assert_eq!(disk.counters().free_map_rebuilds, rebuilds);
                let listed = disk.chunks().list(None, usize::MAX).await.unwrap();
                assert_eq!(listed.len(), chunks.keys().filter(|id| !deleted.contains(id)).count());
                for id in listed {
                    assert!(holds(&disk, id, &chunks[&id]).await);
                }
                let audit = disk.chunks().audit().await.unwrap();
                assert_eq!((audit.claimed_units, audit.overlapping_units), (audit.used_units, 0));
                disk.close().await.unwrap();
            });
        }
    });
}

/// Writes a chunk with `blocks` blocks, then damages page number `page` of the chunk table and drops the rows
/// in that page.
async fn lose_rows(env: &Env, node: &SimNode, blocks: u32, page: u64) -> Disk {
    let disk = open(env).await;
    let content = Content { seed: 1, blocks, block_bytes: 100, last_block_bytes: 100 };
    write(&disk, chunk(1, 0), &content, b"").await.unwrap();
    disk.close().await.unwrap();
    let disk = open(env).await;
    let files = node.files(crate::rig::path().join(".buckets.sys/chunks.0")).into_iter();
    let tables = files.filter(|file| file.extension().is_some_and(|kind| kind == "tbl"));
    let table = tables.max_by_key(|file| node.peek_file(file).unwrap().len()).unwrap();
    assert!(node.disk(crate::rig::PATH).flip_byte(&table, page * 4096 + 100, 1));
    assert!(disk.chunks().table().verify().await.is_err());
    discard_damaged_rows(&disk).await;
    env.sleep(Duration::from_secs(1)).await;
    assert_eq!(disk.chunks().shape(chunk(1, 0)).await, Ok(None));
    disk
}

/// A chunk is pending while its owner has not been asked yet whether the chunk is needed.
#[test]
fn a_pending_chunk_without_rows_can_be_deleted() {
    let (_simulation, node) = crate::rig::formatted(1);
    node.run(0, async |env| {
        let disk = lose_rows(&env, &node, 1, 0).await;
        assert!(disk.chunks().is_pending(chunk(1, 0)));
        assert_eq!(disk.chunks().delete(chunk(1, 0)).await, Ok(true));
        assert!(!disk.chunks().is_pending(chunk(1, 0)));
    });
}

/// A chunk with many blocks has several rows, and may lose only some of them.
#[test]
fn the_other_rows_of_a_partly_lost_chunk_free_their_space() {
    let (_simulation, node) = crate::rig::formatted(1);
    let lost = chunk(1, 0);
    node.run(0, async |env| lose_rows(&env, &node, 1000, 2).await.close().await.unwrap());
    for _ in 0..2 {
        // `forget_lost_objects` has not been called yet, so each start must report the loss again.
        node.run(0, async |env| {
            let disk = open(&env).await;
            assert_eq!(disk.chunks().shape(lost).await, Ok(None));
            let objects = disk.chunks().lost_objects();
            assert!(objects.iter().any(|(first, last)| (*first..=*last).contains(&lost.object)));
            disk.close().await.unwrap();
        });
    }
    node.run(0, async |env| {
        let disk = open(&env).await;
        let objects = disk.chunks().lost_objects();
        disk.chunks().forget_lost_objects(&objects).await.unwrap();
        disk.close().await.unwrap();
    });
    for rebuilds in [1, 0] {
        node.run(0, async |env| {
            let disk = open(&env).await;
            assert_eq!(disk.counters().free_map_rebuilds, rebuilds);
            assert!(disk.chunks().lost_objects().is_empty());
            assert_eq!(disk.chunks().delete(lost).await, Ok(rebuilds == 1));
            let audit = disk.chunks().audit().await.unwrap();
            assert_eq!((audit.claimed_units, audit.used_units), (0, 0));
            disk.close().await.unwrap();
        });
    }
}

/// The rows are intact, but the filter that look-ups consult first is damaged or unreadable.
#[test]
fn chunks_whose_rows_are_not_found_keep_their_space_only_until_the_next_start() {
    for is_damaged in [true, false] {
        let (_simulation, node) = crate::rig::formatted(1);
        let content = Content { seed: 1, blocks: 2, block_bytes: 5000, last_block_bytes: 70 };
        node.run(0, async |env| {
            let disk = open(&env).await;
            for object in 0..40 {
                write(&disk, chunk(object, 0), &content, b"").await.unwrap();
            }
            disk.close().await.unwrap();
            // Without a block cache, every look-up reads the filter from the disk.
            let options = DiskOptions::small(IndexOptions::new(BlockCache::new(0)));
            let disk = Disk::open(&env, crate::rig::path(), options).await.unwrap();
            let chunks = disk.chunks();
            let sim_disk = node.disk(crate::rig::PATH);
            let files = node.files(crate::rig::path().join(".buckets.sys/chunks.0")).into_iter();
            for table in files.filter(|file| file.extension().is_some_and(|kind| kind == "tbl")) {
                // The filter is in the second-to-last page of the file.
                let filter = node.peek_file(&table).unwrap().len() as u64 - 2 * 4096;
                assert!(if is_damaged {
                    sim_disk.flip_byte(&table, filter + 100, 1)
                } else {
                    sim_disk.make_unreadable(&table, filter)
                });
            }
            write(&disk, chunk(0, 0), &content, b"").await.unwrap();
            // The delete succeeds if the filter is damaged. If the filter is only unreadable, the delete
            // fails, because it can be retried later.
            assert_eq!(chunks.delete(chunk(1, 0)).await.is_ok(), is_damaged);
            sim_disk.make_readable();
            assert!(chunks.find_lost_rows().await.unwrap().is_none());
            env.sleep(Duration::from_secs(1)).await;
            assert!(chunks.lost_objects().is_empty());
            disk.close().await.unwrap();
        });
        for rebuilds in [1, 0] {
            node.run(0, async |env| {
                let disk = open(&env).await;
                assert_eq!(disk.counters().free_map_rebuilds, rebuilds);
                let audit = disk.chunks().audit().await.unwrap();
                assert_eq!(audit.chunks, 40 - u64::from(is_damaged));
                assert_eq!((audit.claimed_units, audit.overlapping_units), (audit.used_units, 0));
                disk.close().await.unwrap();
            });
        }
    }
}

/// While pages of the free map cannot be read, their units count as in use.
#[test]
fn free_space_is_found_again_when_the_chunk_table_can_be_read_again() {
    let (_simulation, node) = crate::rig::formatted(1);
    let content = Content { seed: 1, blocks: 1, block_bytes: 100, last_block_bytes: 100 };
    node.run(0, async |env| {
        let disk = open(&env).await;
        write(&disk, chunk(1, 0), &content, b"").await.unwrap();
        disk.close().await.unwrap();
        let files = node.files(crate::rig::path().join(".buckets.sys/chunks.0"));
        let table = files.iter().find(|file| file.extension().is_some_and(|kind| kind == "tbl")).unwrap();
        // The first block of the table contains the chunk's row and the free map.
        assert!(node.disk(crate::rig::PATH).make_unreadable(table, 0));
        let disk = open(&env).await;
        assert_eq!(disk.chunks().free_bytes(), 0);
        write(&disk, chunk(2, 0), &content, b"").await.unwrap();
        disk.close().await.unwrap();
        node.disk(crate::rig::PATH).make_readable();
        let disk = open(&env).await;
        let audit = disk.chunks().audit().await.unwrap();
        assert_eq!((audit.claimed_units, audit.used_units), (2, 2));
    });
}

#[test]
fn restarts_with_a_damaged_free_map_take_no_more_space() {
    let (_simulation, node) = crate::rig::formatted(1);
    let content = Content { seed: 1, blocks: 1, block_bytes: 100, last_block_bytes: 100 };
    node.run(0, async |env| {
        let disk = open(&env).await;
        write(&disk, chunk(1, 0), &content, b"").await.unwrap();
        disk.close().await.unwrap();
        let files = node.files(crate::rig::path().join(".buckets.sys/chunks.0"));
        let table = files.iter().find(|file| file.extension().is_some_and(|kind| kind == "tbl")).unwrap();
        assert!(node.disk(crate::rig::PATH).flip_byte(table, 100, 1));
        let mut used = Vec::new();
        for number in 2..8 {
            let disk = open(&env).await;
            write(&disk, chunk(number, 0), &content, b"").await.unwrap();
            used.push(disk.chunks().used_bytes());
            disk.close().await.unwrap();
        }
        assert!(used.is_sorted_by(|before, after| after - before == 4096), "{used:?}");
        assert!(node.disk(crate::rig::PATH).flip_byte(table, 100, 1));
        let audit = open(&env).await.chunks().audit().await.unwrap();
        assert_eq!((audit.claimed_units, audit.used_units, audit.overlapping_units), (7, 7, 0));
    });
}

/// A damaged chunk table cannot be compacted, so additional tables would pile up.
#[test]
fn rare_writes_add_no_tables_to_a_damaged_chunk_table() {
    let (_simulation, node) = crate::rig::formatted(1);
    let content = Content { seed: 1, blocks: 1, block_bytes: 100, last_block_bytes: 100 };
    node.run(0, async |env| {
        let disk = open(&env).await;
        write(&disk, chunk(1, 0), &content, b"").await.unwrap();
        env.sleep(crate::rig::REST).await;
        let files = node.files(crate::rig::system("chunks.0"));
        let table = files.iter().find(|file| file.extension().is_some_and(|kind| kind == "tbl")).unwrap();
        assert!(node.disk(crate::rig::PATH).flip_byte(table, 100, 1));
        assert!(disk.chunks().table().verify().await.is_err());
        for number in 2..12 {
            write(&disk, chunk(number, 0), &content, b"").await.unwrap();
            env.sleep(crate::rig::REST).await;
        }
        assert_eq!(disk.chunk_table_counters().tables, 1);
        // Once the damage is undone, the next idle period performs the flush that was skipped.
        assert!(node.disk(crate::rig::PATH).flip_byte(table, 100, 1));
        disk.chunks().table().verify_damaged_tables().await;
        env.sleep(crate::rig::REST).await;
        assert_eq!(disk.chunk_table_counters().flushes, 2);
    });
}

/// Reads can fail temporarily, for example while the disk's controller is reset. With `gives_up_unreadable`
/// off, the disk either fails to open or opens with all its data.
#[test]
fn a_disk_that_cannot_read_for_a_while_loses_nothing() {
    let refused = AtomicU32::new(0);
    sweep(0..20, |seed| {
        let (simulation, node) = crate::rig::formatted(seed);
        let model: Shared = Rc::default();
        let mut rng = simulation.rng();
        let shared = model.clone();
        let mut fork = rng.fork();
        node.run(0, |env| async move {
            let disk = open(&env).await;
            fill(&env, &disk, &shared, &mut fork, 60).await.unwrap();
        });
        // Crash while the last records of the log have not been flushed to the tables yet.
        node.crash();
        let filled = node.run(0, async |env| check(&open(&env).await, &model).await);
        node.crash();
        let sim_disk = node.disk(crate::rig::PATH);
        let checked = node.run(0, async |env| {
            let options = DiskOptions { gives_up_unreadable: false, ..crate::rig::options() };
            for _ in 0..6 {
                let read_error_per_million = rng.below(500_000) as u32;
                sim_disk.faults(DiskFaults { read_error_per_million, ..DiskFaults::default() });
                let opened = Disk::open(&env, crate::rig::path(), options.clone()).await;
                sim_disk.heal();
                match opened {
                    Ok(disk) => disk.close().await.unwrap(),
                    Err(_) => drop(refused.fetch_add(1, Ordering::Relaxed)),
                }
            }
            let disk = open(&env).await;
            for group in model.borrow().logs.keys() {
                assert!(!disk.existing_replica(GroupId(*group)).unwrap().damaged());
            }
            let blocks = check(&disk, &model).await;
            disk.close().await.unwrap();
            blocks
        });
        assert_eq!(checked, filled);
    });
    assert!(refused.into_inner() > 0, "no read failed");
}
