//! Formats a disk, and reads and writes the files that identify the disk.
//!
//! What must hold: `format.json` is written last, so a disk that has this file is complete. `format.json`
//! names the same disk as the superblock. A formatted disk is reformatted only if the caller explicitly
//! requests it.
//!
//! ```text
//! <disk>/.buckets.sys/format.json      identity, immutable (see `ring`)
//! <disk>/.buckets.sys/rebuilding.json  progress, while lost chunks are written again (see `ring`)
//! <disk>/.buckets.sys/scrub.json       how far its data was verified (see `ring`)
//! <disk>/.buckets.sys/topology.json    the last topology that the disk was given (see `ring`)
//! <disk>/.buckets.sys/old-copy         no data: the disk was found to be an old copy of itself
//! <disk>/.buckets.sys/background-flush see `background_flush`
//! <disk>/.buckets.sys/root-copy        on some disks: a copy of the root group's rows (see `engine`)
//! <disk>/.buckets.sys/superblock       see `superblock`
//! <disk>/.buckets.sys/*.copy           see `second_copies`
//! <disk>/.buckets.sys/checkpoint, log-end           see `wal::stored_end`
//! <disk>/.buckets.sys/reserve          no data, see `reserve`
//! <disk>/.buckets.sys/wal/00000000.wal ...          segments of the log, see `wal`
//! <disk>/.buckets.sys/chunks.0/                     index: the chunk table, see `chunk_entry`
//! <disk>/.buckets.sys/space/00000000.space ...      chunk space
//! <disk>/.buckets.sys/groups/00000001.0/ ...        index of one Raft group: number, generation
//! ```
//!
//! If `format.json` names a fast device, then `reserve`, `wal` with its stored end, `chunks.0` and `groups`
//! are in `<fast device>/<disk uuid>/.buckets.sys`, with a copy of the superblock that identifies their disk.
//! Only formatting creates that folder, and the disk is not opened without it. The disk and the folder each
//! have a file `use-count` (see `use_count`).

use crate::error::{DiskFormatError, DiskOpenError};
use crate::limits::{DiskOptions, WAL_SEGMENTS_INITIAL, wal_step_bytes};
use crate::removal::remove_durably;
use crate::superblock::{SUPERBLOCK_BYTES, SUPERBLOCK_FILE, Superblock};
use crate::wal::batch::{BatchHeader, BatchKind, BatchSeal, HEADER_BYTES, empty_batch};
use crate::wal::record::Checkpoint;
use crate::wal::segment;
use buckets_env::{ALIGNMENT, Env, OpenMode, WriteMode};
use buckets_ring::format::{FORMAT_FILE, FormatJson, SYSTEM_DIR};
use buckets_ring::id::{DiskUuid, GroupId};
use buckets_ring::rebuild_progress::{REBUILD_FILE, RebuildProgress};
use buckets_ring::scrub::{SCRUB_FILE, ScrubJson, ScrubOrder};
use buckets_ring::topology::{TOPOLOGY_FILE, TopologyJson};
use bytes::BufMut;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Whether a formatted disk may be formatted again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormatMode {
    /// Refuse to format a disk that is already formatted.
    New,
    /// Format the disk even if it is already formatted. All its data is destroyed.
    Overwrite,
}

/// The contents of the files that identify a disk: `format.json` and the superblock.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(crate) format: Rc<FormatJson>,
    /// The bytes that `format` was parsed from.
    pub(crate) format_file: Vec<u8>,
    pub(crate) superblock: Superblock,
    /// The path of the fast device, as given in `format.json`.
    pub(crate) fast_device: Option<PathBuf>,
    /// Whether `format.json` or the superblock had to be read from its second copy.
    has_used_copy: bool,
}

impl Identity {
    /// The disk's folder on the fast device.
    pub(crate) fn fast_folder(&self) -> Option<PathBuf> {
        self.fast_device.as_deref().map(|device| fast_folder(device, self.format.disk))
    }
}

/// Where a disk keeps its log and indexes on a fast device.
pub fn fast_folder(fast_device: &Path, disk: DiskUuid) -> PathBuf {
    fast_device.join(disk.to_string())
}

/// Returns the path of the `use-count` file. A disk with a fast device, and its folder on that device, each
/// have this file once the disk has been in service.
pub fn use_count_file(disk_or_folder: &Path) -> PathBuf {
    system_dir(disk_or_folder).join("use-count")
}

/// Returns the path of the second copy of a small file in the system directory. A disk begins to keep second
/// copies when it is the deployment's only disk, because no other disk can rebuild it then.
pub fn copy_of(file: &Path) -> PathBuf {
    let mut path = file.as_os_str().to_owned();
    path.push(".copy");
    path.into()
}

pub(crate) fn system_dir(disk: &Path) -> PathBuf {
    disk.join(SYSTEM_DIR)
}

pub(crate) fn groups_dir(disk: &Path) -> PathBuf {
    system_dir(disk).join(GROUPS_DIR)
}

pub(crate) fn wal_dir(disk: &Path) -> PathBuf {
    system_dir(disk).join(WAL_DIR)
}

pub(crate) fn space_dir(disk: &Path) -> PathBuf {
    system_dir(disk).join(SPACE_DIR)
}

/// Returns the path of the reserve file. See [`crate::reserve`].
pub(crate) fn reserve_file(disk: &Path) -> PathBuf {
    system_dir(disk).join("reserve")
}

/// The marker file of a disk that was restored from an old copy. See [`crate::Disk::mark_old_copy`].
pub(crate) const OLD_COPY_FILE: &str = "old-copy";
/// The file with a copy of the root group's rows. See [`crate::Disk::read_root_copy`].
pub(crate) const ROOT_COPY_FILE: &str = "root-copy";
const WAL_DIR: &str = "wal";
const SPACE_DIR: &str = "space";
const CHUNK_TABLE: &str = "chunks";
/// The key that is hashed with the disk's UUID to form the identity of the chunk table's index (see
/// `index_identity`). The identity is an input to the checksums of the index.
pub(crate) const CHUNK_TABLE_KEY: &[u8] = b"chunk table";
const GROUPS_DIR: &str = "groups";

/// Directory of one generation of the chunk table.
pub(crate) fn chunk_table_dir(disk: &Path, generation: u32) -> PathBuf {
    system_dir(disk).join(format!("{CHUNK_TABLE}.{generation}"))
}

/// Directory of one generation of a group's index.
pub(crate) fn group_dir(disk: &Path, group: GroupId, generation: u32) -> PathBuf {
    groups_dir(disk).join(format!("{:08x}.{generation}", group.0))
}

/// Generations of the chunk table, oldest first.
pub(crate) async fn chunk_table_generations(env: &Env, disk: &Path) -> io::Result<Vec<u32>> {
    Ok(chunk_table_generations_among(&env.list_dir(&system_dir(disk)).await?))
}

/// Returns the generations of the chunk table, oldest first, given the names of the entries in the system
/// directory.
pub(crate) fn chunk_table_generations_among(names: &[String]) -> Vec<u32> {
    let mut found: Vec<u32> = names
        .iter()
        .filter_map(|name| name.strip_prefix(CHUNK_TABLE)?.strip_prefix('.')?.parse().ok())
        .collect();
    found.sort_unstable();
    found
}

/// Generations of the index of each group, oldest first.
pub(crate) async fn group_generations(env: &Env, disk: &Path) -> io::Result<BTreeMap<GroupId, Vec<u32>>> {
    let mut found: BTreeMap<GroupId, Vec<u32>> = BTreeMap::new();
    for name in env.list_dir(&groups_dir(disk)).await? {
        let parsed = name.split_once('.').and_then(|(group, generation)| {
            Some((GroupId(u32::from_str_radix(group, 16).ok()?), generation.parse().ok()?))
        });
        if let Some((group, generation)) = parsed {
            found.entry(group).or_default().push(generation);
        }
    }
    found.values_mut().for_each(|generations| generations.sort_unstable());
    Ok(found)
}

/// Removes the files in `dir`, but not `dir` itself. An index directory may stay behind, because an empty
/// directory does not count as a generation of the index.
pub(crate) async fn clear_dir(env: &Env, dir: &Path) -> io::Result<()> {
    let names = match env.list_dir(dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    for name in &names {
        env.remove_file(&dir.join(name)).await?;
    }
    if names.is_empty() { Ok(()) } else { env.sync_dir(dir).await }
}

/// Removes all generations of a group's index.
pub(crate) async fn remove_group_files(env: &Env, disk: &Path, group: GroupId) -> io::Result<()> {
    let found = group_generations(env, disk).await?;
    for generation in found.get(&group).into_iter().flatten() {
        clear_index_dir(env, &group_dir(disk, group, *generation)).await?;
    }
    Ok(())
}

/// Removes the files of an index, and the second copies of its tables.
pub(crate) async fn clear_index_dir(env: &Env, dir: &Path) -> io::Result<()> {
    clear_dir(env, &buckets_index::table_copies_dir(dir)).await?;
    clear_dir(env, dir).await
}

/// Reads a file, falling back to its second copy, and also returns whether the copy was used. If both reads
/// fail, returns the error for the original file.
async fn read_either<T, E>(file: &Path, read: impl AsyncFn(&Path) -> Result<T, E>) -> Result<(T, bool), E> {
    match read(file).await {
        Ok(found) => Ok((found, false)),
        Err(error) => read(&copy_of(file)).await.map(|found| (found, true)).or(Err(error)),
    }
}

/// Formats the directory `path` as a disk with this identity.
pub(crate) async fn format(
    env: &Env,
    path: &Path,
    format: &FormatJson,
    mode: FormatMode,
    options: &DiskOptions,
) -> Result<(), DiskFormatError> {
    options.check().map_err(|error| DiskFormatError::Options { what: error.to_string() })?;
    let failed =
        |doing: &'static str| move |source| DiskFormatError::Io { path: path.to_owned(), doing, source };
    let folder = options.fast_device.as_deref().map(|device| fast_folder(device, format.disk));
    if let Some(folder) = &folder {
        match env.read_file(&use_count_file(folder)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed("read its folder on the fast device")(error)),
            Ok(_) => return Err(DiskFormatError::FastFolderInUse { folder: folder.clone() }),
        }
        // Create the folder before anything is destroyed, so that a failure leaves the disk intact.
        env.create_dir_all(folder).await.map_err(failed("create its folder on the fast device"))?;
    }
    let old = system_dir(path).join(FORMAT_FILE);
    match read_either(&old, async |file| env.read_file(file).await).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Ok((bytes, _)) if mode == FormatMode::New => {
            let old = FormatJson::parse(&bytes).ok();
            let name = |id: Option<String>| id.unwrap_or_else(|| "unknown".to_owned());
            return Err(DiskFormatError::AlreadyFormatted {
                path: path.to_owned(),
                disk: name(old.as_ref().map(|old| old.disk.to_string())),
                deployment: name(old.as_ref().map(|old| old.deployment.to_string())),
            });
        }
        Ok(_) => {
            // The identity is removed first: a partly destroyed disk must not count as formatted.
            for file in [&copy_of(&old), &old] {
                remove_durably(env, file).await.map_err(failed("remove the old format.json"))?;
            }
        }
        Err(error) => return Err(failed("read format.json")(error)),
    }
    let places = || std::iter::once(path).chain(folder.as_deref());
    for place in places() {
        clear(env, place).await.map_err(failed("remove old files"))?;
    }
    let metadata = folder.as_deref().unwrap_or(path);
    for dir in [system_dir(path), wal_dir(metadata), space_dir(path), groups_dir(metadata)] {
        env.create_dir_all(&dir).await.map_err(failed("create directories"))?;
    }
    let superblock = Superblock {
        deployment: format.deployment,
        disk: format.disk,
        wal_segment_bytes: options.wal_segment_bytes,
        space_file_bytes: options.space_file_bytes,
    };
    for place in places() {
        write_superblock(env, place, &superblock).await.map_err(failed("write the superblock"))?;
    }
    create_log(env, metadata, format, options).await.map_err(failed("create the log"))?;
    let file = format.to_bytes_with(options.fast_device.as_deref());
    env.write_file_durably(&old, &file).await.map_err(failed("write format.json"))
}

async fn clear(env: &Env, path: &Path) -> io::Result<()> {
    let system = system_dir(path);
    let names = match env.list_dir(&system).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    for dir in [wal_dir(path), space_dir(path)] {
        clear_dir(env, &dir).await?;
    }
    for generation in chunk_table_generations(env, path).await? {
        clear_index_dir(env, &chunk_table_dir(path, generation)).await?;
    }
    if names.iter().any(|name| name == GROUPS_DIR) {
        for (group, generations) in group_generations(env, path).await? {
            for generation in generations {
                clear_index_dir(env, &group_dir(path, group, generation)).await?;
            }
        }
    }
    for name in names.iter().filter(|name| !is_directory_name(name)) {
        env.remove_file(&system.join(name)).await?;
    }
    env.sync_dir(&system).await
}

/// Returns whether `name` is one of the subdirectories of the system directory. All other entries there are
/// files.
fn is_directory_name(name: &str) -> bool {
    [WAL_DIR, SPACE_DIR, GROUPS_DIR].contains(&name)
        || name.strip_prefix(CHUNK_TABLE).is_some_and(|generation| generation.starts_with('.'))
}

async fn write_superblock(env: &Env, path: &Path, superblock: &Superblock) -> io::Result<()> {
    let dir = system_dir(path);
    let file = env.open(&dir.join(SUPERBLOCK_FILE), OpenMode::CreateNew).await?;
    file.write_at(0, superblock.encode(), WriteMode::Unflushed).await?;
    file.sync_data().await?;
    env.sync_dir(&dir).await
}

/// Creates the first segments. The log begins with an empty checkpoint.
async fn create_log(env: &Env, path: &Path, format: &FormatJson, options: &DiskOptions) -> io::Result<()> {
    let dir = wal_dir(path);
    let (count, bytes) = if options.grows_on_demand {
        (1, wal_step_bytes(options.wal_segment_bytes))
    } else {
        (WAL_SEGMENTS_INITIAL, options.wal_segment_bytes)
    };
    for slot in 0..count {
        let segment = segment::create(env, &dir, slot, bytes).await?;
        if slot > 0 {
            continue;
        }
        let mut batch = empty_batch(ALIGNMENT);
        Checkpoint { oldest_segment: 1, ..Checkpoint::default() }.write(&mut batch);
        let header = BatchHeader {
            kind: BatchKind::Checkpoint,
            record_count: 0,
            segment: 1,
            number: 1,
            first_lsn: 1,
            data_lsn: 0,
            page: 0,
            payload_bytes: (batch.len() - HEADER_BYTES) as u32,
        };
        batch.put_bytes(0, header.batch_bytes() - batch.len());
        BatchSeal::new(format.disk).close(&header, &mut batch);
        segment.file.write_at(0, batch.freeze(), WriteMode::Flushed).await?;
    }
    Ok(())
}

/// Reads the disk's identity, and checks that its files belong together. `format.json` lists all founding
/// disks of the deployment and can be large, so it is not parsed again if it has not changed since `known`
/// was read. If a file is missing or damaged, its second copy is used.
pub(crate) async fn read(
    env: &Env,
    path: &Path,
    known: Option<&Identity>,
) -> Result<Identity, DiskOpenError> {
    let file = system_dir(path).join(FORMAT_FILE);
    let read_format = async |file: &Path| {
        let bytes = env.read_file(file).await.map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => DiskOpenError::NotFormatted { path: path.to_owned() },
            _ => DiskOpenError::Io { path: file.to_owned(), doing: "read it", source },
        })?;
        if let Some(known) = known.filter(|known| known.format_file == bytes) {
            return Ok((bytes, known.format.clone(), known.fast_device.clone()));
        }
        match FormatJson::parse_with_fast_device(&bytes) {
            Ok((format, fast_device)) => Ok((bytes, Rc::new(format), fast_device)),
            Err(error) => {
                Err(DiskOpenError::FormatDamaged { path: path.to_owned(), what: error.to_string() })
            }
        }
    };
    let ((bytes, format, fast_device), is_format_copy) = read_either(&file, read_format).await?;
    let read_superblock_at = async |file: &Path| read_superblock_file(env, path, file.to_owned()).await;
    let (superblock, is_superblock_copy) =
        read_either(&system_dir(path).join(SUPERBLOCK_FILE), read_superblock_at).await?;
    if (superblock.disk, superblock.deployment) != (format.disk, format.deployment) {
        return Err(DiskOpenError::Swapped {
            path: path.to_owned(),
            format: format.disk.to_string(),
            superblock: superblock.disk.to_string(),
        });
    }
    let has_used_copy = is_format_copy || is_superblock_copy;
    let identity = Identity { format, format_file: bytes, superblock, fast_device, has_used_copy };
    let Some(folder) = identity.fast_folder() else { return Ok(identity) };
    let what = match read_superblock(env, &folder).await {
        Ok(found) if found == superblock => return Ok(identity),
        Ok(found) => format!("has those of disk {} of deployment {}", found.disk, found.deployment),
        Err(DiskOpenError::SuperblockDamaged { what, .. }) => {
            format!("is missing or damaged ({what})")
        }
        Err(error) => return Err(error),
    };
    Err(DiskOpenError::FastDevice { path: path.to_owned(), folder, what })
}

/// Fails if the log or the chunk table is missing from the fast-device folder of a disk that has been in
/// service. The folder may be an incomplete copy, and recovery would then discard the chunks of all disks
/// that use that device.
pub(crate) async fn check_complete(env: &Env, path: &Path, folder: &Path) -> Result<(), DiskOpenError> {
    let list = async |dir: PathBuf| match env.list_dir(&dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => {
            listed.map_err(|source| DiskOpenError::Io { path: dir.clone(), doing: "list its files", source })
        }
    };
    let has_log = !list(wal_dir(folder)).await?.is_empty();
    if has_log && !chunk_table_generations_among(&list(system_dir(folder)).await?).is_empty() {
        return Ok(());
    }
    let what = "is not complete".to_owned();
    Err(DiskOpenError::FastDevice { path: path.to_owned(), folder: folder.to_owned(), what })
}

/// Reads the identity in the directory of an open disk. `known` is the identity that was read when the disk
/// was opened. If either `format.json` or the superblock is damaged and the other file is unchanged, rewrites
/// the damaged file. But if the damaged file has a readable second copy, only calls `used_copy`.
pub(crate) async fn check(
    env: &Env,
    path: &Path,
    known: &Identity,
    used_copy: impl FnOnce(),
) -> Result<Rc<FormatJson>, DiskOpenError> {
    let damage = match read(env, path, Some(known)).await {
        Ok(found) => {
            if found.has_used_copy {
                used_copy();
            }
            return Ok(found.format);
        }
        Err(damage) => damage,
    };
    let Identity { format, superblock, .. } = known;
    let format_file = system_dir(path).join(FORMAT_FILE);
    let superblock_file = system_dir(path).join(SUPERBLOCK_FILE);
    let failed_file = match &damage {
        DiskOpenError::FormatDamaged { .. } => &format_file,
        DiskOpenError::SuperblockDamaged { .. } => &superblock_file,
        DiskOpenError::Io { path, .. } => path,
        _ => return Err(damage),
    };
    let written = if *failed_file == format_file {
        if read_superblock(env, path).await.ok().as_ref() != Some(superblock) {
            return Err(damage);
        }
        env.write_file_durably(&format_file, &known.format_file).await
    } else if *failed_file == superblock_file {
        let found = env.read_file(&format_file).await.ok();
        if found.and_then(|bytes| FormatJson::parse(&bytes).ok()).as_ref() != Some(&**format) {
            return Err(damage);
        }
        env.write_file_durably(&superblock_file, &superblock.encode()).await
    } else {
        return Err(damage);
    };
    match written {
        Ok(()) => {
            tracing::warn!(%damage, "rewrote a damaged file of the disk's identity");
            Ok(format.clone())
        }
        Err(error) => {
            tracing::error!(%damage, %error, "cannot rewrite a file of the disk's identity");
            Err(damage)
        }
    }
}

/// Rewrites `format.json` and the superblock as a precaution, because reading them cannot reveal all damage:
/// the kernel serves `format.json` from its cache, and one of the superblock's two identical pages may be
/// damaged unnoticed. Does nothing if another disk is at `path`, or if the identity cannot be read, which
/// [`check`] handles.
pub(crate) async fn rewrite(env: &Env, path: &Path, known: &Identity) -> io::Result<()> {
    match read(env, path, Some(known)).await {
        Ok(found) if found.format == known.format => {
            let dir = system_dir(path);
            env.write_file_durably(&dir.join(FORMAT_FILE), &known.format_file).await?;
            if let Some(folder) = known.fast_folder() {
                let file = system_dir(&folder).join(SUPERBLOCK_FILE);
                env.write_file_durably(&file, &known.superblock.encode()).await?;
            }
            env.write_file_durably(&dir.join(SUPERBLOCK_FILE), &known.superblock.encode()).await
        }
        _ => Ok(()),
    }
}

async fn read_superblock(env: &Env, path: &Path) -> Result<Superblock, DiskOpenError> {
    read_superblock_file(env, path, system_dir(path).join(SUPERBLOCK_FILE)).await
}

async fn read_superblock_file(env: &Env, path: &Path, name: PathBuf) -> Result<Superblock, DiskOpenError> {
    let damaged = |what: String| DiskOpenError::SuperblockDamaged { path: path.to_owned(), what };
    let file = match env.open(&name, OpenMode::Existing).await {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(damaged(error.to_string())),
        Err(source) => return Err(DiskOpenError::Io { path: name, doing: "open it", source }),
    };
    let mut what = String::new();
    let mut read_error = None;
    for copy in 0..SUPERBLOCK_BYTES / ALIGNMENT {
        match file.read_at((copy * ALIGNMENT) as u64, ALIGNMENT).await {
            Ok(page) => match Superblock::decode(&page) {
                Ok(superblock) => return Ok(superblock),
                Err(why) => what = why.to_owned(),
            },
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => what = error.to_string(),
            Err(error) => read_error = Some(error),
        }
    }
    // After a read error, report an I/O error rather than damage, because the unread copy may be intact.
    Err(match read_error {
        Some(source) => DiskOpenError::Io { path: name, doing: "read it", source },
        None => damaged(what),
    })
}

/// Reads the topology from the disk's file, falling back to the second copy. Returns `None` if there is no
/// topology file. Fails if the file is damaged.
pub(crate) async fn read_topology(env: &Env, path: &Path) -> Result<Option<TopologyJson>, String> {
    let read = async |file: &Path| TopologyJson::parse(&env.read_file(file).await?).map_err(io::Error::other);
    match read_either(&system_dir(path).join(TOPOLOGY_FILE), read).await {
        Ok((topology, _)) => Ok(Some(topology)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// Reads the progress of the disk's rebuild. Returns `None` if no rebuild is in progress. If the file is
/// damaged, the rebuild starts from the beginning.
pub(crate) async fn read_rebuild(env: &Env, path: &Path) -> io::Result<Option<RebuildProgress>> {
    match env.read_file(&system_dir(path).join(REBUILD_FILE)).await {
        Ok(bytes) => Ok(Some(RebuildProgress::parse(&bytes).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), %error, "the progress of a rebuild cannot be read, so it starts again");
            RebuildProgress::default()
        }))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

pub(crate) async fn write_rebuild(
    env: &Env,
    path: &Path,
    rebuild: Option<&RebuildProgress>,
) -> io::Result<()> {
    let file = system_dir(path).join(REBUILD_FILE);
    match rebuild {
        Some(rebuild) => env.write_file_durably(&file, &rebuild.to_bytes()).await,
        None => remove_durably(env, &file).await,
    }
}

/// Reads the progress of the disk's scrub. Returns `None` if the progress is unknown.
pub(crate) async fn read_scrub(env: &Env, path: &Path, order: ScrubOrder) -> Option<ScrubJson> {
    let bytes = env.read_file(&system_dir(path).join(SCRUB_FILE)).await.ok()?;
    ScrubJson::parse(&bytes, order)
        .inspect_err(|error| tracing::warn!(path = %path.display(), %error, "the progress of a scrub cannot be read, so it starts again"))
        .ok()
}

pub(crate) async fn write_scrub(
    env: &Env,
    path: &Path,
    scrub: &ScrubJson,
    order: ScrubOrder,
) -> io::Result<()> {
    env.write_file_durably(&system_dir(path).join(SCRUB_FILE), &scrub.to_bytes(order)).await
}

pub(crate) async fn write_topology(env: &Env, path: &Path, file: &[u8]) -> io::Result<()> {
    env.write_file_durably(&system_dir(path).join(TOPOLOGY_FILE), file).await
}
