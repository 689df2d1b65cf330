//! `bucketsctl disk check`: examines a disk whose node is stopped, and discards its lost chunks if the
//! operator accepts that.

use crate::format::DiskSizes;
use crate::times;
use buckets_disk::{Condition, DiscardProof, Disk, DiskOpenError, InspectedDisk};
use buckets_env::Env;
use buckets_index::{BlockCache, Index, IndexError, IndexOptions};
use buckets_ring::format::SYSTEM_DIR;
use buckets_ring::topology::TOPOLOGY_FILE;
use futures::future::LocalBoxFuture;
use std::path::Path;

/// Cache for index blocks, in bytes.
const CACHE_BYTES: usize = 16 << 20;

/// The damage found in a disk's identity, log, indexes and space files. The bytes of its chunks are not read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// One sentence for each damaged file, without a full stop.
    pub faults: Vec<String>,
    /// The chunks that [`give_up_lost_chunks`] would discard. `None` if discarding chunks would not help.
    pub lost_chunks: Option<LostChunks>,
    /// One sentence for each damaged file that causes no loss of data. The node repairs these files when it
    /// runs.
    pub harmless_faults: Vec<String>,
}

/// Which chunks a disk has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostChunks {
    /// The chunks that were stored in, or listed by, the damaged parts of the disk's files.
    Some,
    /// All chunks, because the disk's chunk table cannot be opened.
    All,
}

/// Why a disk could not be examined or changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CheckFailed(String);

impl From<DiskOpenError> for CheckFailed {
    fn from(error: DiskOpenError) -> CheckFailed {
        CheckFailed(error.to_string())
    }
}

impl From<IndexError> for CheckFailed {
    fn from(error: IndexError) -> CheckFailed {
        CheckFailed(format!("cannot repair the chunk table: {error}"))
    }
}

/// Reads the log and all tables of the disk in `path`, and changes nothing.
///
/// Boxed, so that disks and indexes are not compiled again in the caller's crate.
pub fn examine<'a>(
    env: &'a Env,
    path: &'a Path,
    sizes: DiskSizes,
) -> LocalBoxFuture<'a, Result<Findings, CheckFailed>> {
    Box::pin(async move {
        let inspected = match inspect(env, path, sizes).await {
            Err(error) if is_damaged_identity(env, path, &error).await => {
                return Ok(Findings { faults: vec![error.to_string()], ..Findings::default() });
            }
            inspected => inspected?,
        };
        let mut harmless_faults = inspected.harmless_faults().to_vec();
        let mut of_topology = damaged_topology(env, path).await;
        if !Disk::identify(env, path).await.is_ok_and(|format| format.sets.concat().len() == 1) {
            harmless_faults.extend(of_topology.take());
        }
        if let Condition::Damaged(damage) = inspected.condition() {
            let lost = if damage.costs_all_chunks() { LostChunks::All } else { LostChunks::Some };
            return Ok(Findings {
                faults: damage.faults().chain(of_topology).collect(),
                lost_chunks: damage.costs_only_chunks().then_some(lost),
                harmless_faults,
            });
        }
        let disk = inspected.open_read_only().await?;
        let mut faults = damaged_tables(disk.chunks().table()).await;
        let lost_chunks = (!faults.is_empty()).then_some(LostChunks::Some);
        for replica in disk.groups().into_iter().filter_map(|group| disk.existing_replica(group)) {
            faults.extend(damaged_tables(replica.index()).await);
        }
        faults.extend(of_topology);
        Ok(Findings { faults, lost_chunks, harmless_faults })
    })
}

/// Returns whether `error` means that the disk's identity is damaged. Returns false for a directory that
/// never was a disk.
async fn is_damaged_identity(env: &Env, path: &Path, error: &DiskOpenError) -> bool {
    match error {
        DiskOpenError::FormatDamaged { .. }
        | DiskOpenError::SuperblockDamaged { .. }
        | DiskOpenError::Swapped { .. } => true,
        DiskOpenError::NotFormatted { .. } => {
            env.list_dir(&path.join(SYSTEM_DIR)).await.is_ok_and(|names| !names.is_empty())
        }
        _ => false,
    }
}

async fn damaged_topology(env: &Env, path: &Path) -> Option<String> {
    let file = path.join(SYSTEM_DIR).join(TOPOLOGY_FILE);
    let fault =
        "is missing, damaged or of a later release; a node takes it from any other disk of the deployment";
    (!Disk::has_topology(env, path).await).then(|| format!("{} {fault}", file.display()))
}

/// Discards the chunks that the damaged disk in `path` has lost, so that the disk can be used again. An
/// object whose remaining chunks do not suffice can never be read again.
pub fn give_up_lost_chunks<'a>(
    env: &'a Env,
    path: &'a Path,
    sizes: DiskSizes,
) -> LocalBoxFuture<'a, Result<(), CheckFailed>> {
    Box::pin(async move {
        let inspected = inspect(env, path, sizes).await?;
        #[expect(clippy::disallowed_methods, reason = "this is the operator's command")]
        let proof = DiscardProof::loss_accepted(inspected.uuid());
        let disk = inspected.open_discarding(&proof).await?;
        let dropped = drop_lost_rows(&disk, &proof).await;
        let closed = disk.close().await;
        dropped?;
        closed.map_err(|error| CheckFailed(error.to_string()))
    })
}

async fn inspect(env: &Env, path: &Path, sizes: DiskSizes) -> Result<InspectedDisk, DiskOpenError> {
    let options = sizes.options_at(env, path, IndexOptions::new(BlockCache::new(CACHE_BYTES))).await;
    Disk::inspect(env, path, options, None).await
}

async fn damaged_tables(index: &Index) -> Vec<String> {
    let mut scrub = index.scrub();
    let mut faults = Vec::new();
    while let Some(verified) = scrub.next().await {
        faults.extend(verified.err().map(|error| format!("{}: {error}", index.dir().display())));
    }
    faults
}

/// Discards the lost rows of the chunk table, and returns when its damaged tables have been replaced.
async fn drop_lost_rows(disk: &Disk, proof: &DiscardProof) -> Result<(), CheckFailed> {
    let chunks = disk.chunks();
    let table = disk.chunks().table();
    while let Err(error) = table.verify().await {
        if !error.is_damage() {
            return Err(CheckFailed(format!(
                "{error}; copy the disk to a healthy one with ddrescue, and repeat this there"
            )));
        }
        if let Some(lost) = chunks.find_lost_rows().await? {
            chunks.discard_rows(lost, proof).await?;
        }
        disk.env().sleep(times::POLL).await;
        table.failure().map_or(Ok(()), Err)?;
        if table.lacks_space() {
            return Err(CheckFailed(
                "the disk has no space for a new chunk table: free some space, and repeat this command"
                    .to_owned(),
            ));
        }
    }
    Ok(())
}
