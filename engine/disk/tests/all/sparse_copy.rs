//! A disk that was copied with `cp --sparse=always` or `rsync -S` has holes where its files had zeroes.

#![allow(clippy::unwrap_used, reason = "a failed step is a failed test")]

use crate::rig::{self, Content, PATH, chunk, entry, holds, open, write};
use buckets_env::sim::SimNode;
use buckets_env::{ALIGNMENT, OpenMode};
use buckets_index::{Position, WriteBatch};
use buckets_ring::id::GroupId;
use std::path::PathBuf;
use std::time::Duration;

const CHUNKS: u64 = 60;

fn content(object: u64) -> Content {
    Content { seed: object, blocks: 8, block_bytes: 30_000, last_block_bytes: 9 }
}

/// Turns each page of zeroes into a hole.
fn make_sparse(node: &SimNode) {
    node.run(0, |env| async move {
        for path in node.files(PATH) {
            let bytes = node.peek_file(&path).unwrap();
            let file = env.open(&path, OpenMode::Existing).await.unwrap();
            for (number, page) in bytes.as_chunks::<ALIGNMENT>().0.iter().enumerate() {
                if page.iter().all(|byte| *byte == 0) {
                    file.punch_hole((number * ALIGNMENT) as u64, ALIGNMENT as u64).await.unwrap();
                }
            }
            file.sync_data().await.unwrap();
        }
    });
}

/// Returns the files that are overwritten in place and have holes. Space files are excluded, because they may
/// stay sparse.
fn files_with_holes(node: &SimNode) -> Vec<PathBuf> {
    node.run(0, |env| async move {
        let mut found = Vec::new();
        for path in node.files(PATH) {
            let is_rewritten = path.extension().is_some_and(|extension| extension == "wal")
                || ["reserve", "root-a", "root-b"].iter().any(|name| path.ends_with(name));
            let size = node.peek_file(&path).unwrap().len() as u64;
            if is_rewritten && env.allocated_bytes(&path).await.unwrap() < size {
                found.push(path);
            }
        }
        found
    })
}

fn write_and_copy(node: &SimNode) {
    node.run(0, |env| async move {
        let disk = open(&env).await;
        disk.replica(GroupId(1)).await.unwrap();
        for object in 0..CHUNKS {
            write(&disk, chunk(object, 0), &content(object), b"").await.unwrap();
        }
        env.sleep(Duration::from_secs(1)).await;
        disk.close().await.unwrap();
    });
    assert_eq!(files_with_holes(node), Vec::<PathBuf>::new());
    make_sparse(node);
    let sparse = files_with_holes(node);
    for name in ["reserve", "root-a", "00000001.wal"] {
        assert!(sparse.iter().any(|path| path.ends_with(name)), "{name} is not among {sparse:?}");
    }
}

#[test]
fn a_sparse_copy_gets_its_space_back_and_survives_a_full_disk() {
    let (_simulation, node) = rig::formatted(1);
    write_and_copy(&node);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        env.sleep(Duration::from_secs(1)).await;
        disk.close().await.unwrap();
    });
    assert_eq!(files_with_holes(&node), Vec::<PathBuf>::new());

    make_sparse(&node);
    let sim_disk = node.disk(PATH);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        let replica = disk.replica(GroupId(1)).await.unwrap();
        env.sleep(Duration::from_secs(1)).await;
        sim_disk.leave_free(0);
        for index in 1..CHUNKS {
            let lsn = replica.append(&[entry(index, 1, 100)], None, None).unwrap();
            let durable = env.timeout(Duration::from_secs(20), disk.wal().durable(lsn)).await;
            assert!(durable.is_some(), "the log has stopped at {index}");
            replica.index().apply(WriteBatch::new(), Position { index, term: 1 });
            assert!(disk.chunks().delete(chunk(index, 0)).await.unwrap());
        }
        env.sleep(Duration::from_secs(10)).await;
        write(&disk, chunk(CHUNKS, 0), &content(CHUNKS), b"").await.unwrap();
        assert!(holds(&disk, chunk(0, 0), &content(0)).await);
    });
}

#[test]
fn a_sparse_copy_opens_without_room_for_its_holes() {
    let (_simulation, node) = rig::formatted(2);
    write_and_copy(&node);
    node.disk(PATH).leave_free(0);
    node.run(0, |env| async move {
        let disk = open(&env).await;
        for object in 0..CHUNKS {
            assert!(holds(&disk, chunk(object, 0), &content(object)).await);
        }
    });
}
