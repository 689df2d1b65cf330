//! Tests that opening a disk with a missing or damaged file changes nothing that is needed once the file is
//! restored.

#![allow(clippy::unwrap_used, reason = "a failed step is a failed test")]

use crate::damage::{Shared, check, fill};
use crate::rig::{self, Content, chunk, holds, open, open_damaged, write};
use buckets_disk::{Condition, Disk, DiskOptions};
use buckets_env::sim::{SimNode, Simulation, sweep};
use buckets_env::{Env, OpenMode, WriteMode};
use std::path::{Path, PathBuf};
use std::time::Duration;

const PAGE: usize = 4096;
const CONTENT: Content = Content { seed: 1, blocks: 2, block_bytes: 5000, last_block_bytes: 70 };

/// Replaces the content of the file at `path`. If `content` is `None`, removes the file.
pub(crate) async fn set_file(env: &Env, path: &Path, content: Option<&[u8]>) {
    let _ = env.remove_file(path).await;
    if let Some(content) = content {
        let file = env.open(path, OpenMode::CreateNew).await.unwrap();
        for (number, part) in content.chunks(1 << 20).enumerate() {
            file.write_at((number as u64) << 20, rig::padded(part), WriteMode::Flushed).await.unwrap();
        }
    }
    env.sync_dir(path.parent().unwrap()).await.unwrap();
}

/// The files of the log, the indexes and the chunk space.
fn files(node: &SimNode) -> Vec<PathBuf> {
    let is_in_folder = |file: &PathBuf| !file.parent().unwrap().ends_with(".buckets.sys");
    node.files(rig::PATH).into_iter().filter(is_in_folder).filter(|file| !file.ends_with("holes")).collect()
}

/// Removes or truncates one file at a time. If the disk then counts as damaged, the error must name the file,
/// nothing may be written, and restoring the file must restore all data.
#[test]
fn a_damaged_disk_is_whole_again_when_the_file_is_put_back() {
    sweep(0..12, |seed| {
        let options = DiskOptions { grows_on_demand: seed % 4 >= 2, ..rig::options() };
        let (simulation, node) = rig::formatted_with(Simulation::new(seed), &options);
        let model = Shared::default();
        let mut rng = simulation.rng();
        node.run(0, async |env| {
            let disk = Disk::open(&env, rig::path(), options.clone()).await.unwrap();
            fill(&env, &disk, &model, &mut rng, 10 + 20 * (seed % 3)).await.unwrap();
            env.sleep(Duration::from_millis(100)).await;
            if seed % 2 == 0 {
                disk.close().await.unwrap();
            }
        });
        node.crash();
        let blocks = node.run(0, async |env| {
            let inspected = Disk::inspect(&env, rig::path(), options.clone(), None).await.unwrap();
            check(&inspected.open_read_only().await.unwrap(), &model).await
        });
        let mut refusals = 0;
        for file in files(&node) {
            let original = node.peek_file(&file).unwrap();
            let used_pages = original.iter().rposition(|byte| *byte != 0).map_or(0, |last| last / PAGE + 1);
            let cut = &original[..rng.below(used_pages as u64 + 1) as usize * PAGE];
            for harmed in [None, Some(&[][..]), Some(cut)] {
                node.run(0, async |env| {
                    set_file(&env, &file, harmed).await;
                    let changes = node.changing_ios();
                    let inspected = Disk::inspect(&env, rig::path(), options.clone(), None).await.unwrap();
                    if let Condition::Damaged(damage) = inspected.condition().clone() {
                        refusals += 1;
                        let name = file.file_name().unwrap().to_str().unwrap();
                        assert!(damage.to_string().contains(name), "{file:?}: {damage}");
                        assert!(Disk::open(&env, rig::path(), options.clone()).await.is_err());
                        if let Ok(disk) = inspected.open_read_only().await {
                            check(&disk, &model).await;
                            env.sleep(Duration::from_secs(1)).await;
                            disk.close().await.unwrap();
                        }
                    } else {
                        let disk = inspected.open_read_only().await.unwrap();
                        assert_eq!(check(&disk, &model).await, blocks, "{file:?} is needed");
                    }
                    assert_eq!(node.changing_ios(), changes, "{file:?}");
                    set_file(&env, &file, Some(&original)).await;
                });
            }
        }
        assert!(refusals >= 4, "{refusals}");
        node.run(0, async |env| {
            let disk = Disk::open(&env, rig::path(), options.clone()).await.unwrap();
            assert_eq!(check(&disk, &model).await, blocks);
        });
    });
}

/// Returns a node with a cleanly closed disk that has 40 chunks and no replica.
fn with_chunks() -> (Simulation, SimNode) {
    let (simulation, node) = rig::formatted(1);
    node.run(0, async |env| {
        let disk = open(&env).await;
        for object in 0..40 {
            write(&disk, chunk(object, 0), &CONTENT, b"").await.unwrap();
        }
        disk.close().await.unwrap();
    });
    (simulation, node)
}

/// An interrupted copy that has copied only the chunk space leaves this state. With a new, empty chunk table,
/// all of that space would count as free.
#[test]
fn a_disk_without_log_and_chunk_table_is_not_taken_for_a_new_one() {
    for folders in [&["chunks.0"][..], &["chunks.0", "wal"]] {
        let (_simulation, node) = with_chunks();
        node.run(0, async |env| {
            for folder in folders {
                for file in node.files(rig::path().join(".buckets.sys").join(folder)) {
                    set_file(&env, &file, None).await;
                }
            }
            let refusal = Disk::open(&env, rig::path(), rig::options()).await.err().unwrap();
            assert!(refusal.to_string().contains("chunks.0 is missing"), "{refusal}");
        });
    }
}

#[test]
fn a_chunk_table_is_given_up_with_a_proof_whenever_the_node_crashes() {
    for crash_at in 1.. {
        let (_simulation, node) = with_chunks();
        let table = files(&node).into_iter().find(|file| file.extension().is_some_and(|kind| kind == "tbl"));
        node.run(0, async |env| set_file(&env, &table.unwrap(), None).await);
        node.crash_at_io(crash_at);
        let has_crashed = node.try_run(0, async |env| drop(open_damaged(&env).await)).is_err();
        node.crash();
        node.cancel_crash();
        node.run(0, async |env| {
            let disk = open_damaged(&env).await.unwrap();
            assert!(disk.read_rebuild().await.unwrap().is_some());
            disk.close().await.unwrap();
            open(&env).await.close().await.unwrap();
        });
        if !has_crashed {
            return;
        }
    }
}

#[test]
fn damaged_rows_of_the_chunk_table_are_kept_without_a_proof() {
    let (_simulation, node) = with_chunks();
    let table =
        files(&node).into_iter().find(|file| file.extension().is_some_and(|kind| kind == "tbl")).unwrap();
    assert!(node.disk(rig::PATH).flip_byte(&table, 100, 1));
    node.run(0, async |env| {
        let disk = open(&env).await;
        assert!(disk.chunks().table().verify().await.is_err());
        assert!(disk.chunks().find_lost_rows().await.unwrap().unwrap().damage().unwrap().is_damage());
        // 800 chunks cause several flushes, which would trigger compactions in an undamaged table.
        for object in 100..900 {
            write(&disk, chunk(object, 0), &CONTENT, b"").await.unwrap();
        }
        disk.close().await.unwrap();
    });
    assert!(node.disk(rig::PATH).flip_byte(&table, 100, 1));
    node.run(0, async |env| {
        let disk = open(&env).await;
        for object in (0..40).chain(100..900) {
            assert!(holds(&disk, chunk(object, 0), &CONTENT).await, "{object}");
        }
    });
}
