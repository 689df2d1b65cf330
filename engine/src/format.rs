//! Formats the disks of a deployment.

use crate::map;
use buckets_disk::{Disk, DiskFormatError, DiskOptions, FormatMode};
use buckets_env::Env;
use buckets_index::{BlockCache, IndexOptions};
use buckets_ring::format::FormatJson;
use buckets_ring::topology::TopologyJson;
use futures::future::LocalBoxFuture;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Cache for index blocks while a disk is formatted, in bytes.
const FORMAT_CACHE_BYTES: usize = 1 << 20;

/// On a file system smaller than this, the default log and reserves would take more than a fifth of the
/// space.
const LARGE_FILE_SYSTEM_BYTES_MIN: u64 = 8 << 30;

/// Sizes of logs, tables and space files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskSizes {
    /// For production.
    #[default]
    Full,
    /// For trying things out, with directories instead of real disks.
    Dev,
    /// For simulations: limits are reached within seconds.
    Tiny,
    /// For production on any volume. Files grow with use until they reach the sizes of `Full`, or smaller
    /// sizes on a small file system.
    OnDemand,
}

impl DiskSizes {
    /// The options for the disk in `path`.
    pub(crate) async fn options_at(self, env: &Env, path: &Path, index: IndexOptions) -> DiskOptions {
        // If the file system cannot be queried, the error is ignored here, because opening the disk reports
        // the cause.
        let space = if self == DiskSizes::Tiny { None } else { env.disk_space(path).await.ok() };
        let total_bytes = space.map_or(u64::MAX, |space| space.total_bytes);
        self.fitting(total_bytes).options(index, total_bytes)
    }

    /// Returns the sizes that a node uses on a file system of `total_bytes`. A disk that was added later may
    /// be too small for the node's usual sizes, and then gets `OnDemand`.
    fn fitting(self, total_bytes: u64) -> DiskSizes {
        match self {
            DiskSizes::Full | DiskSizes::Dev if total_bytes < bytes_needed(self, 1, u64::MAX) => {
                DiskSizes::OnDemand
            }
            sizes => sizes,
        }
    }

    /// The options for a disk on a file system of `total_bytes`.
    fn options(self, index: IndexOptions, total_bytes: u64) -> DiskOptions {
        match self {
            DiskSizes::Full => DiskOptions::new(index),
            DiskSizes::OnDemand if total_bytes < LARGE_FILE_SYSTEM_BYTES_MIN => of_small_file_system(index),
            DiskSizes::OnDemand => DiskOptions { grows_on_demand: true, ..DiskOptions::new(index) },
            DiskSizes::Dev => DiskOptions {
                grows_on_demand: true,
                wal_segment_bytes: 16 << 20,
                space_step_bytes: 64 << 20,
                ..DiskOptions::new(index)
            },
            DiskSizes::Tiny => DiskOptions::small(index),
        }
    }
}

/// Returns the options for a small file system. The reserves are 1/8 of their default size, and so are the
/// tables, whose compactions need those reserves. A log segment can still hold the longest record.
fn of_small_file_system(index: IndexOptions) -> DiskOptions {
    const DIVISOR: u64 = 8;
    let mut options = DiskOptions {
        grows_on_demand: true,
        wal_segment_bytes: 16 << 20,
        wal_segments_soft_max: 2,
        ..DiskOptions::new(index)
    };
    options.space_reserve_bytes /= DIVISOR;
    options.floor_bytes /= DIVISOR;
    options.chunk_memtable_bytes_max /= DIVISOR as usize;
    options.index.table_bytes_max /= DIVISOR;
    options.index.level1_bytes /= DIVISOR;
    // The memtable is only halved, so that it can still hold the inline bodies that are waiting to be packed.
    options.index.memtable_bytes_max /= 2;
    options
}

impl DiskSizes {
    /// Returns the space for an empty disk's log and reserve file, plus the space that the disk keeps free on
    /// its file system.
    pub(crate) fn overhead_bytes(self, total_bytes: u64) -> u64 {
        let options = self.fitting(total_bytes).options(IndexOptions::new(BlockCache::new(0)), total_bytes);
        options.own_bytes() + options.space_reserve_bytes
    }

    /// Returns the duration of a long background wait, such as the wait before cleaning up writes that have
    /// probably failed. This is `usual`, except in simulations, which wait less because virtual time costs
    /// CPU time. A short wait is still safe: if a write that was cleaned up is in fact still running, that
    /// write is rejected.
    pub(crate) fn long_wait(self, usual: Duration) -> Duration {
        match self {
            DiskSizes::Full | DiskSizes::Dev | DiskSizes::OnDemand => usual,
            DiskSizes::Tiny => usual / 10,
        }
    }
}

/// Returns the free space that a file system of `total_bytes` needs so that `disks` disks can be formatted on
/// it, in bytes.
pub fn bytes_needed(sizes: DiskSizes, disks: u64, total_bytes: u64) -> u64 {
    let options = sizes.options(IndexOptions::new(BlockCache::new(0)), total_bytes);
    options.reserved_bytes() + disks * options.own_bytes()
}

/// Formats a directory as a disk of a deployment. A founding disk, which is listed in the given `topology` of
/// the first generation, also gets an empty replica of each Raft group in which it votes. A disk that is
/// added later receives its replicas from their groups. Fails if the disk is already formatted, unless `mode`
/// allows overwriting it. If `fast_device` is given, the disk keeps its log and indexes under that folder.
///
/// The future is boxed so that the disk and index code is not compiled again in every crate that calls this
/// function.
pub fn format_disk<'a>(
    env: &'a Env,
    path: &'a Path,
    fast_device: Option<&'a Path>,
    format: &'a FormatJson,
    topology: Option<&'a TopologyJson>,
    mode: FormatMode,
    sizes: DiskSizes,
) -> LocalBoxFuture<'a, Result<(), FormatFailed>> {
    Box::pin(format_with_replicas(env, path, fast_device, format, topology, mode, sizes))
}

async fn format_with_replicas(
    env: &Env,
    path: &Path,
    fast_device: Option<&Path>,
    format: &FormatJson,
    topology: Option<&TopologyJson>,
    mode: FormatMode,
    sizes: DiskSizes,
) -> Result<(), FormatFailed> {
    let failed = |error: String| FormatFailed::Replicas { path: path.to_owned(), error };
    let options = sizes.options_at(env, path, IndexOptions::new(BlockCache::new(FORMAT_CACHE_BYTES))).await;
    let options = DiskOptions { fast_device: fast_device.map(Path::to_owned), ..options };
    Disk::format(env, path, format, mode, &options).await?;
    let Some(topology) = topology else { return Ok(()) };
    let disk = Disk::open(env, path, options).await.map_err(|error| failed(error.to_string()))?;
    for (group, voters) in map::founding_voters(topology) {
        if voters.contains(&format.disk) {
            let store = disk.replica(group).await.map_err(|error| failed(error.to_string()))?;
            let founded = buckets_meta::bootstrap(&disk, &store, &voters).await;
            founded.map_err(|error| failed(error.to_string()))?;
        }
    }
    disk.write_topology(topology).await.map_err(|error| failed(error.to_string()))?;
    disk.close().await.map_err(|error| failed(error.to_string()))
}

/// Why formatting failed.
#[derive(Debug, thiserror::Error)]
pub enum FormatFailed {
    /// Formatting the disk failed.
    #[error(transparent)]
    Disk(#[from] DiskFormatError),
    /// The disk's replicas could not be created.
    #[error("{path}: cannot create the replicas: {error}")]
    Replicas {
        /// The disk.
        path: PathBuf,
        /// The cause.
        error: String,
    },
}
