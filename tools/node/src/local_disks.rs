//! Inspects and locks the directories of this machine's disks, before any core runs.
//!
//! Invariants: inspecting a directory changes nothing. Only one process at a time uses a disk ([`DiskLock`]).

use buckets_env::real::{self, StartError, Warning};
use buckets_env::{DirectoryId, FileLock};
use buckets_ring::Endpoint;
use buckets_ring::assembly::{FoundDisk, FoundFile};
use buckets_ring::format::{FORMAT_FILE, FormatError, FormatJson, SYSTEM_DIR};
use buckets_ring::topology::{TOPOLOGY_FILE, TopologyError, TopologyJson};
use rustix::fs::{Mode, OFlags};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How long the start of a node waits for its disks.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of bytes that are read from an identity file, such as `format.json`.
const IDENTITY_BYTES_MAX: u64 = 64 << 20;
/// A directory that mkfs creates.
const HARMLESS_NAME: &str = "lost+found";
/// The name prefix of the files that an interrupted check of direct I/O leaves behind.
const PREFLIGHT_PREFIX: &str = ".buckets-preflight-";
/// The file name of the mark that [`first_start_mark`] describes.
const FIRST_START_MARK: &str = ".buckets-first-start";
/// Maximum number of foreign file names that an error message lists.
const EXAMPLES_MAX: usize = 3;

pub fn system_dir(disk: &Endpoint) -> PathBuf {
    Path::new(disk.path()).join(SYSTEM_DIR)
}

/// Returns the path of the file with which `bucketsd server` marks a directory that it formats. The file
/// exists until a node starts with the disk. A marked directory may contain other files, as MinIO's
/// directories may.
pub(crate) fn first_start_mark(disk: &Endpoint) -> PathBuf {
    Path::new(disk.path()).join(FIRST_START_MARK)
}

/// Durably removes the disk's first-start mark, if there is one.
pub(crate) fn remove_first_start_mark(disk: &Endpoint) -> io::Result<()> {
    let mark = first_start_mark(disk);
    // Check first, because a read-only file system refuses even to remove a missing file. An error must not
    // count as absence: if the mark remained, the next start would format the disk.
    if matches!(mark.try_exists(), Ok(false)) {
        return Ok(());
    }
    match fs::remove_file(mark) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| File::open(disk.path())?.sync_all()),
    }
}

/// Reads the identity files of a disk. If a file is missing or damaged, its second copy is used instead.
pub fn identify(disk: &Endpoint) -> FoundDisk {
    let system = system_dir(disk);
    let (format, topology) = match fs::read_dir(disk.path()) {
        Ok(_) => (format_file(&system), topology_file(&system)),
        Err(error) => (FoundFile::Unreadable(error.to_string()), FoundFile::Unreadable(error.to_string())),
    };
    FoundDisk { endpoint: disk.clone(), format, topology }
}

/// Returns the fast device that a disk's `format.json` names, and the disk's folder on that device.
pub(crate) fn fast_device(disk: &Endpoint) -> Option<(PathBuf, PathBuf)> {
    let FoundFile::Bytes(bytes) = format_file(&system_dir(disk)) else { return None };
    let (format, device) = FormatJson::parse_with_fast_device(&bytes).ok()?;
    device.map(|device| (device.clone(), buckets_disk::fast_folder(&device, format.disk)))
}

/// Runs [`identify`] for all disks of a node. A disk that hangs is reported as unreadable.
pub fn identify_all(disks: &[Endpoint]) -> Vec<FoundDisk> {
    let found = ask_each(disks, identify, RESPONSE_TIMEOUT).into_iter().zip(disks);
    let or_unreadable = |(found, disk): (Option<FoundDisk>, &Endpoint)| {
        found.unwrap_or_else(|| {
            let file = FoundFile::Unreadable(not_responding().to_string());
            FoundDisk { endpoint: disk.clone(), format: file.clone(), topology: file }
        })
    };
    found.map(or_unreadable).collect()
}

/// Checks with [`real::preflight_disk`] whether each disk can be written.
pub(crate) fn preflight_all(disks: &[Endpoint]) -> Vec<Result<Option<Warning>, StartError>> {
    let check = |disk: &Endpoint| real::preflight_disk(Path::new(disk.path()));
    let checked = ask_each(disks, check, RESPONSE_TIMEOUT).into_iter().zip(disks);
    let or_failed = |(checked, disk): (Option<_>, &Endpoint)| {
        checked.unwrap_or_else(|| Err(StartError::Disk { path: disk.path().into(), error: not_responding() }))
    };
    checked.map(or_failed).collect()
}

fn not_responding() -> io::Error {
    let what = format!("it has not responded for {} s", RESPONSE_TIMEOUT.as_secs());
    io::Error::new(io::ErrorKind::TimedOut, what)
}

/// Runs [`ask_each`] with the timeout that a starting node allows its disks.
pub(crate) fn ask_all<T: Send + 'static>(
    disks: &[Endpoint],
    ask: impl Fn(&Endpoint) -> T + Copy + Send + 'static,
) -> Vec<Option<T>> {
    ask_each(disks, ask, RESPONSE_TIMEOUT)
}

/// Calls `ask` for each disk on a separate thread, because a system call on a hanging disk never returns. The
/// result is `None` for a disk that has not responded in time.
fn ask_each<T: Send + 'static>(
    disks: &[Endpoint],
    ask: impl Fn(&Endpoint) -> T + Copy + Send + 'static,
    timeout: Duration,
) -> Vec<Option<T>> {
    let begin = |disk: &Endpoint| {
        let disk = disk.clone();
        let (sender, answer) = mpsc::channel();
        std::thread::spawn(move || {
            let _ = sender.send(ask(&disk));
        });
        answer
    };
    let answers: Vec<mpsc::Receiver<T>> = disks.iter().map(begin).collect();
    let deadline = Instant::now() + timeout;
    let left = || deadline.saturating_duration_since(Instant::now());
    answers.into_iter().map(|answer| answer.recv_timeout(left()).ok()).collect()
}

/// The `format.json` of a disk, if it is intact.
pub fn format_on(disk: &FoundDisk) -> Option<FormatJson> {
    let FoundFile::Bytes(bytes) = &disk.format else { return None };
    FormatJson::parse(bytes).ok()
}

/// The topology that is stored on a disk.
pub fn topology_on(disk: &FoundDisk) -> Option<TopologyJson> {
    parse_topology(disk)?.ok()
}

/// Whether the topology on a disk was written by a later release, with a format level that this release does
/// not support.
pub(crate) fn is_upgraded(disk: &FoundDisk) -> bool {
    matches!(parse_topology(disk), Some(Err(TopologyError::LaterLevel { .. })))
}

fn parse_topology(disk: &FoundDisk) -> Option<Result<TopologyJson, TopologyError>> {
    let FoundFile::Bytes(bytes) = &disk.topology else { return None };
    Some(TopologyJson::parse(bytes))
}

fn format_file(system: &Path) -> FoundFile {
    let is_damaged = |bytes: &[u8]| matches!(FormatJson::parse(bytes), Err(FormatError::Seal(_)));
    file_or_copy(&system.join(FORMAT_FILE), is_damaged)
}

fn topology_file(system: &Path) -> FoundFile {
    let is_damaged = |bytes: &[u8]| matches!(TopologyJson::parse(bytes), Err(TopologyError::Seal(_)));
    file_or_copy(&system.join(TOPOLOGY_FILE), is_damaged)
}

/// Reads an identity file, or its second copy if only the copy is intact. A damaged file is reported and
/// restored later, when the disk is opened.
fn file_or_copy(path: &Path, is_damaged: impl Fn(&[u8]) -> bool) -> FoundFile {
    let is_intact = |file: &FoundFile| matches!(file, FoundFile::Bytes(bytes) if !is_damaged(bytes));
    let file = identity_file(path);
    let copy = identity_file(&buckets_disk::copy_of(path));
    if is_intact(&copy) && !is_intact(&file) { copy } else { file }
}

fn identity_file(path: &Path) -> FoundFile {
    let read = || -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(path)?.take(IDENTITY_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    match read() {
        Ok(bytes) => FoundFile::Bytes(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => FoundFile::Absent,
        Err(error) => FoundFile::Unreadable(error.to_string()),
    }
}

/// What a directory contains, as far as formatting is concerned.
#[derive(Debug)]
pub enum DirectoryState {
    /// The directory does not exist, but its parent does.
    Missing,
    /// The directory has no Buckets system directory, and no foreign files that prevent formatting. Harmless
    /// entries, such as `lost+found` from mkfs, may exist.
    Empty,
    /// A formatted disk.
    Formatted {
        /// The disk's `format.json`, or the reason why it cannot be parsed.
        format: Result<FormatJson, FormatError>,
        /// The number of bytes stored on the disk.
        stored_bytes: u64,
    },
    /// The directory contains the Buckets system directory, but no `format.json`: formatting did not finish,
    /// or the file was lost.
    Unfinished {
        /// The number of bytes stored on the disk.
        stored_bytes: u64,
    },
    /// Files that do not belong to Buckets.
    Foreign {
        /// The names of a few of the foreign files.
        examples: Vec<String>,
        /// The total number of foreign files.
        names: usize,
    },
    /// The directory cannot be read.
    Unreadable(io::Error),
}

pub fn inspect(disk: &Endpoint) -> DirectoryState {
    match try_inspect(disk) {
        Ok(state) => state,
        Err(error) => DirectoryState::Unreadable(error),
    }
}

fn try_inspect(disk: &Endpoint) -> io::Result<DirectoryState> {
    let path = Path::new(disk.path());
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound && path.parent().is_some_and(Path::is_dir) => {
            return Ok(DirectoryState::Missing);
        }
        Err(error) => return Err(error),
    };
    let mut names = Vec::new();
    for entry in entries {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    let ours = names.iter().any(|name| name == SYSTEM_DIR);
    let mut foreign: Vec<String> =
        names.into_iter().filter(|name| !is_harmless(name) && name != SYSTEM_DIR).collect();
    if !foreign.is_empty() && !first_start_mark(disk).exists() {
        foreign.sort();
        let names = foreign.len();
        foreign.truncate(EXAMPLES_MAX);
        return Ok(DirectoryState::Foreign { examples: foreign, names });
    }
    if !ours {
        return Ok(DirectoryState::Empty);
    }
    let system = system_dir(disk);
    let stored_bytes = allocated_bytes(&system)?;
    match format_file(&system) {
        FoundFile::Bytes(bytes) => {
            Ok(DirectoryState::Formatted { format: FormatJson::parse(&bytes), stored_bytes })
        }
        FoundFile::Absent => Ok(DirectoryState::Unfinished { stored_bytes }),
        FoundFile::Unreadable(why) => Err(io::Error::other(why)),
    }
}

pub(crate) fn is_harmless(name: &str) -> bool {
    name == HARMLESS_NAME || name.starts_with(PREFLIGHT_PREFIX) || name.starts_with(FIRST_START_MARK)
}

/// Space allocated by the files below a directory, in bytes.
fn allocated_bytes(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    let mut waiting = vec![directory.to_owned()];
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                waiting.push(entry.path());
            } else {
                bytes += metadata.blocks() * 512;
            }
        }
    }
    Ok(bytes)
}

/// Size of a directory's file system, in bytes.
pub fn capacity_bytes(disk: &Endpoint) -> io::Result<u64> {
    let stats = rustix::fs::statvfs(disk.path())?;
    Ok(stats.f_blocks.saturating_mul(stats.f_frsize))
}

/// The device number of a directory's file system and its free space in bytes. A file system without a size (ramfs) counts as unlimited.
pub fn free_bytes(disk: &Endpoint) -> io::Result<(u64, u64)> {
    let stats = rustix::fs::statvfs(disk.path())?;
    let free = if stats.f_blocks == 0 { u64::MAX / 2 } else { stats.f_bavail.saturating_mul(stats.f_frsize) };
    Ok((fs::metadata(disk.path())?.dev(), free))
}

/// Returns the owner of `directory` if this process runs as root and the owner is another user. Root would
/// leave files there that this user cannot open.
pub fn foreign_owner(directory: &Path) -> Option<u32> {
    let owner = fs::metadata(directory).map_or(0, |metadata| metadata.uid());
    (rustix::process::geteuid().is_root() && owner != 0).then_some(owner)
}

/// The device number of a directory's file system. `None` if it cannot be read.
pub(crate) fn device(directory: &Path) -> Option<u64> {
    Some(fs::metadata(directory).ok()?.dev())
}

/// An exclusive lock on a disk. The lock is released when this value is dropped or the process exits. Cores
/// of this process that have opened the disk in the meantime keep the lock.
#[derive(Debug)]
pub struct DiskLock {
    _locked: FileLock,
    /// The device and the inode of the directory.
    directory: (u64, u64),
    /// The path of the lock file, if a file is locked instead of the directory. The file is removed when the
    /// lock is dropped.
    stand_in: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error("{0} is in use by another process; stop the bucketsd that serves it first")]
    InUse(Endpoint),
    #[error("{disk} cannot be opened: {error}")]
    Io { disk: Endpoint, error: io::Error },
}

impl DiskLock {
    /// Locks a disk, without waiting.
    pub fn acquire(disk: &Endpoint) -> Result<DiskLock, LockError> {
        let directory = File::open(disk.path()).map_err(|error| not_opened(disk, error))?;
        DiskLock::from_file(disk, directory, None)
    }

    /// Locks an empty directory that a running server has already locked, because the server's former disk
    /// was there. This lock only excludes other callers of this function.
    pub(crate) fn acquire_beside_server(disk: &Endpoint) -> Result<DiskLock, LockError> {
        let stand_in = Path::new(disk.path()).join(format!("{PREFLIGHT_PREFIX}replace"));
        // Use `NOFOLLOW`, because root must not follow a symbolic link that the directory's owner has put
        // there.
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = rustix::fs::open(&stand_in, flags, Mode::RUSR | Mode::WUSR);
        let file = file.map_err(|error| not_opened(disk, error.into()))?.into();
        DiskLock::from_file(disk, file, Some(stand_in))
    }

    /// Whether `directory` is the directory that was locked.
    pub(crate) fn is_of(&self, directory: DirectoryId) -> bool {
        self.directory == (directory.device, directory.inode)
    }

    fn from_file(disk: &Endpoint, file: File, stand_in: Option<PathBuf>) -> Result<DiskLock, LockError> {
        let found = if stand_in.is_some() { fs::metadata(disk.path()) } else { file.metadata() };
        let directory =
            found.map(|found| (found.dev(), found.ino())).map_err(|error| not_opened(disk, error))?;
        match real::try_lock(file.into()).map_err(|error| not_opened(disk, error))? {
            Some(locked) => Ok(DiskLock { _locked: locked, directory, stand_in }),
            None => Err(LockError::InUse(disk.clone())),
        }
    }
}

impl Drop for DiskLock {
    fn drop(&mut self) {
        if let Some(stand_in) = &self.stand_in {
            // Ignore errors, because a leftover lock file is harmless.
            let _ = fs::remove_file(stand_in);
        }
    }
}

fn not_opened(disk: &Endpoint, error: io::Error) -> LockError {
    LockError::Io { disk: disk.clone(), error }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(directory: &tempfile::TempDir, name: &str) -> Endpoint {
        directory.path().join(name).display().to_string().parse().unwrap()
    }

    #[test]
    fn directory_states_are_told_apart() {
        let directory = tempfile::tempdir().unwrap();
        let make = |name: &str| {
            fs::create_dir_all(directory.path().join(name)).unwrap();
            disk(&directory, name)
        };
        assert!(matches!(inspect(&disk(&directory, "absent")), DirectoryState::Missing));
        assert!(matches!(inspect(&disk(&directory, "absent/deeper")), DirectoryState::Unreadable(_)));
        assert!(matches!(inspect(&make("empty")), DirectoryState::Empty));
        make("fresh/lost+found");
        fs::write(directory.path().join("fresh/.buckets-preflight-7"), "").unwrap();
        assert!(matches!(inspect(&disk(&directory, "fresh")), DirectoryState::Empty));
        make("not-ours/wal");
        assert!(matches!(inspect(&disk(&directory, "not-ours")), DirectoryState::Foreign { names: 1, .. }));
        make("unfinished/.buckets.sys/wal");
        fs::write(directory.path().join("unfinished/.buckets.sys/wal/00000000.wal"), [1; 5000]).unwrap();
        let state = inspect(&disk(&directory, "unfinished"));
        assert!(matches!(state, DirectoryState::Unfinished { stored_bytes: 5000.. }), "{state:?}");
        fs::write(directory.path().join("unfinished/.buckets.sys/format.json"), "{}").unwrap();
        let state = inspect(&disk(&directory, "unfinished"));
        assert!(matches!(state, DirectoryState::Formatted { format: Err(_), .. }), "{state:?}");
        make("photos/2024");
        make("photos/.buckets.sys");
        let state = inspect(&disk(&directory, "photos"));
        assert!(matches!(state, DirectoryState::Foreign { names: 1, .. }), "{state:?}");
        fs::write(directory.path().join("file"), "x").unwrap();
        assert!(matches!(inspect(&disk(&directory, "file")), DirectoryState::Unreadable(_)));
    }

    #[test]
    fn a_disk_that_hangs_does_not_hold_up_the_others() {
        let ask = |disk: &Endpoint| {
            if disk.path() == "/hangs" {
                std::thread::sleep(Duration::from_secs(3600));
            }
            disk.path().len()
        };
        let disks: [Endpoint; 3] = ["/hangs", "/a", "/bc"].map(|path| path.parse().unwrap());
        assert_eq!(ask_each(&disks, ask, Duration::from_millis(200)), [None, Some(2), Some(3)]);
    }

    #[test]
    fn a_disk_is_locked_once() {
        let directory = tempfile::tempdir().unwrap();
        let disk: Endpoint = directory.path().display().to_string().parse().unwrap();
        let lock = DiskLock::acquire(&disk).unwrap();
        assert!(matches!(DiskLock::acquire(&disk), Err(LockError::InUse(_))));
        drop(lock);
        assert!(DiskLock::acquire(&disk).is_ok());
    }

    #[test]
    fn identity_files_are_found_absent_or_unreadable() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir_all(directory.path().join("d/.buckets.sys/topology.json")).unwrap();
        fs::write(directory.path().join("d/.buckets.sys/format.json"), "text").unwrap();
        let found = identify(&disk(&directory, "d"));
        assert_eq!(found.format, FoundFile::Bytes(b"text".to_vec()));
        assert!(matches!(found.topology, FoundFile::Unreadable(_)));
        assert!(matches!(identify(&disk(&directory, "absent")).format, FoundFile::Unreadable(_)));
        fs::create_dir(directory.path().join("e")).unwrap();
        assert_eq!(identify(&disk(&directory, "e")).format, FoundFile::Absent);
    }
}
