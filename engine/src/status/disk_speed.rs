//! Measures how fast the disks write, read and flush, to help operators find the bottleneck of a deployment.
//!
//! What must hold: a measurement takes a few seconds and a few megabytes of memory. It leaves no data behind,
//! even after a crash, because the test file is unlinked while it is in use.

use crate::api::ObjectError;
use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::{Refusal, request};
use crate::object::store::Store;
use crate::stats::report::DiskSpeed;
use crate::times;
use buckets_env::{ALIGNMENT, AlignedBuf, AlignedBytes, Env, OpenMode, WriteMode};
use futures::future::{join_all, try_join_all};
use std::cell::Cell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// Size of one read or write.
const BLOCK_BYTES: usize = 1 << 20;
/// The number of concurrent reads or writes.
const DEPTH: u64 = 8;
/// The maximum number of bytes that a measurement writes.
const BYTES_MAX: u64 = 4 << 30;
/// The maximum number of consecutive flushed writes in the flush test. `DISK_TEST_FLUSHES_TIME_MAX` also
/// limits the test.
const FLUSHES_MAX: u32 = 64;
const FILE_NAME: &str = ".speedtest";
/// A measurement uses at most 1/16 of the free space.
const FREE_PART: u64 = 16;
const NOT_IN_TIME: &str = "no result in time: all disks write, flush and read a file at once, which takes a long time on slow disks, \
 or if several disks share a device. `bucketsctl disk list` shows how long each disk takes, and a smaller \
 --disk-size takes less time";

impl Store {
    /// Measures the speed of all disks in service. The disks are measured concurrently, because client
    /// requests also use them concurrently. The test file of each disk has at most `bytes` bytes.
    pub async fn measure_disks(&self, bytes: u64) -> Vec<(DiskIndex, Result<DiskSpeed, ObjectError>)> {
        let core = &self.core;
        let map = &self.core.map;
        let disks = map.disks().map(|(disk, _)| disk).filter(|disk| map.in_service(*disk));
        let measure = |disk| async move {
            match core.ask_disk(disk, request::MeasureDisk { disk, bytes }).await {
                Ok(speed) => (disk, Ok(speed)),
                Err(Refusal::Unknown) => (disk, Err(ObjectError::Unavailable(NOT_IN_TIME.to_owned()))),
                Err(refusal) => (disk, Err(refusal.into())),
            }
        };
        join_all(disks.map(measure).collect::<Vec<_>>()).await
    }
}

pub(crate) async fn measure(core: &Rc<Core>, disk: DiskIndex, bytes: u64) -> Result<DiskSpeed, Refusal> {
    let own = core.own_disk(disk)?;
    let path = &core.map.disk(disk).path;
    let failed = |error: io::Error| {
        tracing::warn!(disk = %path.display(), %error, "the speed of a disk cannot be measured");
        Refusal::from(ObjectError::Unavailable(format!("the disk cannot be measured: {error}")))
    };
    // Exclude the space freed by deleted chunks: it is inside the chunk files, so the test file cannot use
    // it.
    let free = own.chunks().space_use().await.map_err(failed)?.reservable_bytes;
    // Use only a fraction of the free space, because clients continue to write, and other disks may be
    // directories on the same file system.
    let bytes = bytes.min(BYTES_MAX).min(free / FREE_PART) / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
    if bytes == 0 {
        return Err(Refusal::NoSpace);
    }
    measure_in(own.env(), path, bytes).await.map_err(failed)
}

async fn measure_in(env: &Env, directory: &Path, bytes: u64) -> io::Result<DiskSpeed> {
    let path = directory.join(FILE_NAME);
    // A crash between creating and unlinking the test file leaves an empty file behind, so remove any such
    // file first.
    let _ = env.remove_file(&path).await;
    let file = env.open(&path, OpenMode::CreateNew).await?;
    // Unlink the file right away. It continues to exist until it is closed.
    env.remove_file(&path).await?;
    file.allocate(0, bytes).await?;

    let block = noise(env);
    let write = |at| {
        let file = file.clone();
        let block = block.clone();
        async move { file.write_at(at, block, WriteMode::Unflushed).await }
    };
    let start = env.now();
    let written = in_parallel(env, bytes, write).await?;
    file.sync_data().await?;
    let written_per_second = per_second(written, env.now().since(start));

    let start = env.now();
    let read = |at| {
        let file = file.clone();
        async move { file.read_at(at, BLOCK_BYTES).await.map(drop) }
    };
    let read = in_parallel(env, written, read).await?;
    let read_per_second = per_second(read, env.now().since(start));

    let start = env.now();
    let mut flushes = 0;
    while flushes == 0 || flushes < FLUSHES_MAX && env.now().since(start) < times::DISK_TEST_FLUSHES_TIME_MAX
    {
        file.write_at(0, block.slice(0..ALIGNMENT), WriteMode::Flushed).await?;
        flushes += 1;
    }
    Ok(DiskSpeed { written_per_second, read_per_second, flush: env.now().since(start) / flushes })
}

/// Runs `work` on consecutive blocks, `DEPTH` at a time, until `bytes` bytes are processed or the time limit
/// is reached. Returns the number of bytes processed, which form a contiguous range from offset 0.
async fn in_parallel<F: Future<Output = io::Result<()>>>(
    env: &Env,
    bytes: u64,
    work: impl Fn(u64) -> F,
) -> io::Result<u64> {
    let start = env.now();
    let next = Cell::new(0);
    let lane = || async {
        while next.get() < bytes && env.now().since(start) < times::DISK_TEST_TIME_MAX {
            let at = next.replace(next.get() + BLOCK_BYTES as u64);
            work(at).await?;
        }
        Ok::<(), io::Error>(())
    };
    try_join_all((0..DEPTH).map(|_| lane())).await?;
    Ok(next.get())
}

/// Returns a block of random bytes, because some disks store zeros faster than real data.
fn noise(env: &Env) -> AlignedBytes {
    let mut state = env.random_u64() | 1;
    let mut block = AlignedBuf::with_len(BLOCK_BYTES);
    for word in block.as_chunks_mut().0 {
        // Xorshift64.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        *word = state.to_le_bytes();
    }
    block.freeze()
}

fn per_second(bytes: u64, took: Duration) -> u64 {
    (bytes as f64 / took.as_secs_f64().max(1e-6)) as u64
}
