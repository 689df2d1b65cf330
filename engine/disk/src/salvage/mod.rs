//! Reads what is left of a disk, regardless of what is damaged.
//!
//! What must hold: no file is changed, and this module does not lock the disk. A damaged file causes the loss
//! of only the data that depends on it, and is listed in the faults.

mod chunks;
mod log;

pub use chunks::SalvagedChunks;

use crate::identity;
use crate::raft_log::LogEntry;
use crate::replica::{group_key, index_identity};
use crate::superblock::{SUPERBLOCK_FILE, Superblock};
use crate::use_count;
use crate::wal::stored_end::FoundEnd;
use buckets_env::{ALIGNMENT, Env, OpenMode};
use buckets_index::salvage::SalvagedIndex;
use buckets_index::{BlockCache, Position};
use buckets_ring::format::{FORMAT_FILE, FormatJson};
use buckets_ring::id::GroupId;
use buckets_ring::topology::TopologyJson;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The data that can still be read from a disk.
pub struct SalvagedDisk {
    /// The disk's chunks, together with the disk's identity.
    pub chunks: SalvagedChunks,
    /// The disk's replicas, keyed by Raft group.
    pub replicas: BTreeMap<GroupId, SalvagedReplica>,
    /// The disk's copy of the topology, which may be outdated.
    pub topology: Option<TopologyJson>,
    /// The disk's copy of the root group's rows, which may be outdated and has not been verified yet.
    pub root_copy: Option<Bytes>,
    /// One sentence for each damaged file. Damage in the indexes and the space files is not included, because
    /// it is found only while they are read.
    pub faults: Vec<String>,
}

/// The data that can still be read from a replica.
pub struct SalvagedReplica {
    /// The replica's flushed index. The changes in `entries` are not applied to it.
    pub index: SalvagedIndex,
    /// The Raft entries after the index's flushed position, in order. Some may be missing.
    pub entries: Vec<LogEntry>,
    /// Entries up to this Raft index may have been replaced by other entries that are lost.
    pub doubtful_index: u64,
    /// The position of the last entry that the replica is known to have had.
    pub last: Position,
    /// False if the replica may have had entries after `last`.
    pub is_end_known: bool,
    /// The encoded membership of the replica's group. Empty if it is unknown.
    pub conf: Bytes,
}

impl SalvagedDisk {
    /// Reads the disk's identity, its log and the roots of its indexes. Fails with an error message if no
    /// file identifies the disk.
    pub async fn read(env: &Env, path: &Path, cache: &BlockCache) -> Result<SalvagedDisk, String> {
        let env = &env.for_reading();
        let mut faults = Vec::new();
        let (superblock, metadata) = read_identity(env, path, &mut faults).await?;
        let read_index = async |dir: PathBuf, key: &[u8]| {
            SalvagedIndex::read(env, &dir, index_identity(superblock.disk, key), cache).await
        };
        let generations = identity::chunk_table_generations(env, &metadata).await.unwrap_or_default();
        let table_dir = |generation| identity::chunk_table_dir(&metadata, generation);
        let newest = with_files(env, &generations, table_dir).await.pop();
        let table = read_index(newest.unwrap_or_else(|| table_dir(0)), identity::CHUNK_TABLE_KEY).await;
        let mut indexes = BTreeMap::new();
        for (group, generations) in identity::group_generations(env, &metadata).await.unwrap_or_default() {
            let dir = |generation| identity::group_dir(&metadata, group, generation);
            let mut dirs = with_files(env, &generations, dir).await.into_iter();
            if let Some(first) = dirs.next() {
                let mut index = read_index(first, &group_key(group)).await;
                // A second generation means that an older release abandoned the first generation and started
                // an empty one, so the first is missing later changes.
                if dirs.next().is_some() {
                    index.note_lost_changes();
                }
                indexes.insert(group, index);
            }
        }
        let flushed = indexes.iter().map(|(group, index)| (*group, index.flushed())).collect();
        let log_dir = identity::wal_dir(&metadata);
        let metadata_dir = identity::system_dir(&metadata);
        let names = env.list_dir(&metadata_dir).await.unwrap_or_default();
        let stored_end = FoundEnd::read(env, &metadata_dir, &names, superblock.disk).await;
        let log = log::read(env, &log_dir, &superblock, &stored_end, flushed, table.flushed().index).await;
        faults.extend(stored_end.faults.iter().map(|(path, what)| format!("{} {what}", path.display())));
        faults.extend(log.fault);
        let system = identity::system_dir(path);
        let mut is_old_copy = env.read_file(&system.join(identity::OLD_COPY_FILE)).await.is_ok();
        if metadata != path
            && let Err(mismatch) = use_count::check(env, path, &metadata).await
        {
            is_old_copy = true;
            faults.push(mismatch.to_string());
        }
        let mut replicas = BTreeMap::new();
        for (group, logged) in log.replicas {
            let index = match indexes.remove(&group) {
                Some(index) => index,
                None => read_index(identity::group_dir(&metadata, group, 0), &group_key(group)).await,
            };
            let replica = SalvagedReplica {
                index,
                last: logged.last(),
                is_end_known: logged.is_end_known() && !is_old_copy,
                doubtful_index: logged.doubtful_index,
                conf: logged.conf,
                entries: logged.entries.into_values().collect(),
            };
            replicas.insert(group, replica);
        }
        let topology = identity::read_topology(env, path).await.unwrap_or_else(|error| {
            faults.push(format!("the topology in {} cannot be used: {error}", system.display()));
            None
        });
        let root_copy = env.read_file(&system.join(identity::ROOT_COPY_FILE)).await.ok().map(Bytes::from);
        let chunks = SalvagedChunks::new(env, identity::space_dir(path), superblock, table, log.chunks);
        Ok(SalvagedDisk { chunks, replicas, topology, root_copy, faults })
    }
}

/// Returns the directories of the `generations` that are not empty.
async fn with_files(env: &Env, generations: &[u32], dir: impl Fn(u32) -> PathBuf) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for dir in generations.iter().copied().map(dir) {
        if env.list_dir(&dir).await.is_ok_and(|names| !names.is_empty()) {
            found.push(dir);
        }
    }
    found
}

/// Returns the superblock, and the folder with the log and the indexes. It is enough if either the superblock
/// or `format.json` is readable.
async fn read_identity(
    env: &Env,
    path: &Path,
    faults: &mut Vec<String>,
) -> Result<(Superblock, PathBuf), String> {
    let fault = match identity::read(env, path, None).await {
        Ok(found) => return Ok((found.superblock, found.fast_folder().unwrap_or_else(|| path.to_owned()))),
        Err(error) => error.to_string(),
    };
    let system = identity::system_dir(path);
    let format = env.read_file(&system.join(FORMAT_FILE)).await.unwrap_or_default();
    let (format, fast_device) = FormatJson::parse_with_fast_device(&format).ok().unzip();
    let folder = fast_device.flatten().zip(format.as_ref());
    let folder = folder.map(|(device, format)| identity::fast_folder(&device, format.disk));
    let metadata = folder.unwrap_or_else(|| path.to_owned());
    let superblock = match (read_superblock(env, &system).await, format) {
        (Some(superblock), _) => superblock,
        (None, Some(format)) => Superblock {
            deployment: format.deployment,
            disk: format.disk,
            wal_segment_bytes: longest_file(env, &identity::wal_dir(&metadata)).await,
            space_file_bytes: longest_file(env, &identity::space_dir(path)).await,
        },
        (None, None) => return Err(fault),
    };
    faults.push(fault);
    Ok((superblock, metadata))
}

async fn read_superblock(env: &Env, system: &Path) -> Option<Superblock> {
    let file = env.open(&system.join(SUPERBLOCK_FILE), OpenMode::Existing).await.ok()?;
    for offset in [0, ALIGNMENT as u64] {
        if let Ok(page) = file.read_at(offset, ALIGNMENT).await
            && let Ok(superblock) = Superblock::decode(&page)
        {
            return Some(superblock);
        }
    }
    None
}

/// Returns the size of the longest file in `dir`, as an estimate of the full size of a log segment or space
/// file. Only a file that is still growing is shorter than the full size.
async fn longest_file(env: &Env, dir: &Path) -> u64 {
    let mut longest = ALIGNMENT as u64;
    for name in env.list_dir(dir).await.unwrap_or_default() {
        if let Ok(file) = env.open(&dir.join(name), OpenMode::Existing).await {
            longest = longest.max(file.size().await.unwrap_or(0));
        }
    }
    longest
}
