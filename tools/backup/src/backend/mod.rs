//! The storage locations of a repository, and the back end through which `rustic_core` accesses them.
//!
//! What must hold:
//! - After a failed write, nothing more is written or removed, except for locks and leases. The back end
//!   enforces this, because `rustic_core` continues after some errors.
//! - A file other than `config` that is read in full is checked against its name, which is its hash, so that
//!   an error can identify the damaged file.

mod bucket;
mod damage;
mod deleted_data;
mod folder;
mod lease;
mod objects;
mod restic_lock;
mod spares;

pub use bucket::BucketTarget;
pub(crate) use damage::Condition;
pub use deleted_data::DeletedData;
pub(crate) use restic_lock::LockKind;

use crate::cipher::Cipher;
use crate::error::{BackupError, Result, fail};
use crate::locked;
use crate::retry_policy::ask_first;
use buckets_admin_api::backup::{self as api, BucketPage};
use buckets_client::{AdminClient, AdminClientError};
use bytes::Bytes;
use folder::FolderTarget;
use restic_lock::ResticLock;
use rustic_core::{BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};

const CONFIG_FILE: &str = "config";
/// A repository may lack these folders, which then count as empty.
const OPTIONAL_FOLDERS: &[&str] = &[restic_lock::FOLDER, damage::MARKS_FOLDER, spares::FOLDER];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Only lists the generations. This takes no lock, so it also works while a backup is running.
    List,
    Read,
    Write,
    /// Like `Write`, but creates the repository if it does not exist.
    Create,
}

pub enum Target {
    Folder(PathBuf),
    Bucket(Box<BucketTarget>),
}

/// The file operations of a target. Paths are relative to the repository. Errors are messages for the
/// operator.
trait Files: Send + Sync {
    fn name(&self) -> String;
    /// Takes the lock that `access` requires. The lock excludes conflicting commands until `self` is dropped.
    fn lock(&self, access: Access) -> Result<(), String>;
    /// Whether the lock taken by `lock` also makes readers and writers exclude each other, and is released
    /// when its process exits.
    fn lock_excludes_readers(&self) -> bool {
        false
    }
    /// Returns the size of a file, or `None` if the file does not exist.
    fn size(&self, path: &str) -> Result<Option<u64>, String>;
    /// The names and sizes of the files in a folder and its subfolders.
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>, String>;
    fn read(&self, path: &str, bytes_max: u64) -> Result<Bytes, String>;
    fn read_range(&self, path: &str, offset: u64, length: usize) -> Result<Bytes, String>;
    /// Writes a file atomically and durably.
    fn write(&self, path: &str, content: &[Bytes]) -> Result<(), String>;
    fn remove(&self, path: &str) -> Result<(), String>;
    /// Whether the target permits deleting files, tested with a path at which no file exists.
    fn may_remove(&self, _unused_path: &str) -> Result<bool, String> {
        Ok(true)
    }
    /// Returns what has become of the data of the files that were removed so far.
    fn deleted_data(&self) -> DeletedData {
        DeletedData::Freed
    }
    /// Returns the bucket and key of the lease object that this process has written. Returns `None` if the
    /// target is a folder, or if no lease is held.
    fn own_object(&self) -> Option<(String, String)> {
        None
    }
}

pub(crate) struct Backend {
    /// Declared before `files`, so that the restic lock is released before the lock that `files` holds.
    restic_lock: OnceLock<ResticLock>,
    files: Arc<dyn Files>,
    state: Mutex<BackendState>,
}

#[derive(Default)]
struct BackendState {
    failed_write: Option<String>,
    bytes_written: u64,
    last_snapshot: Option<Id>,
    /// Files that are hidden from `rustic_core`: damaged indexes, and the files that it asked to remove from
    /// an append-only target.
    hidden: BTreeSet<Id>,
    is_append_only: bool,
    reads_spare_config: bool,
    drops_snapshots: bool,
}

fn path_of(kind: FileType, id: &Id) -> String {
    let hex = id.to_hex();
    let name = hex.as_str();
    match kind {
        FileType::Config => CONFIG_FILE.to_owned(),
        FileType::Pack => format!("data/{}/{name}", &name[..2]),
        _ => format!("{}/{name}", kind.dirname()),
    }
}

/// Returns the size limit for reading a file of this kind. The limit is many times what restic and
/// `rustic_core` write.
fn bytes_max(kind: FileType) -> u64 {
    match kind {
        FileType::Config | FileType::Key => 1 << 20,
        FileType::Snapshot => 16 << 20,
        FileType::Index => 256 << 20,
        FileType::Pack => u32::MAX.into(),
    }
}

fn too_large(name: &str, bytes_max: u64) -> String {
    format!("{name} has more than {bytes_max} bytes, so it is damaged or is not a file of this backup")
}

/// Carries our error message through `rustic_core`, which wraps errors in its own type.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct TargetError(String);

/// Whether `error` means that data failed its MAC check. For a block of a pack, `rustic_core` gives that
/// error no code, so its text is matched.
fn is_damage(error: &RusticError) -> bool {
    error.is_code("C001") || error.display_log().contains("error processing Pack")
}

fn for_library(why: String) -> Box<RusticError> {
    RusticError::with_source(ErrorKind::Backend, why.clone(), TargetError(why))
}

impl Backend {
    pub(crate) fn new(target: Target) -> Backend {
        let files: Box<dyn Files> = match target {
            Target::Folder(path) => Box::new(FolderTarget::new(path)),
            Target::Bucket(bucket) => bucket,
        };
        Backend { restic_lock: OnceLock::new(), files: files.into(), state: Mutex::default() }
    }

    pub(crate) fn lock(&self, access: Access) -> Result<()> {
        self.files.lock(access).map_err(BackupError::Other)?;
        if matches!(access, Access::Write | Access::Create) {
            let unused_path = path_of(FileType::Snapshot, &Id::default());
            let may_remove = self.files.may_remove(&unused_path).map_err(BackupError::Other)?;
            locked(&self.state).is_append_only = !may_remove;
        }
        Ok(())
    }

    /// Whether the target's access key may add files but not remove them.
    pub(crate) fn is_append_only(&self) -> bool {
        locked(&self.state).is_append_only
    }

    pub(crate) fn deleted_data(&self) -> DeletedData {
        self.files.deleted_data()
    }

    /// Runs a `rustic_core` step that ends by writing an unfinished snapshot. On an append-only target that
    /// snapshot is discarded, because it could never be removed.
    pub(crate) fn with_checkpoint<T>(&self, step: impl FnOnce() -> T) -> T {
        let is_append_only = self.is_append_only();
        locked(&self.state).drops_snapshots = is_append_only;
        let result = step();
        locked(&self.state).drops_snapshots = false;
        result
    }

    /// Takes a lock in restic's format, or changes the kind of the lock that is already held. The lock is
    /// held until [`Backend::unlock_for_restic`].
    pub(crate) fn lock_for_restic(&self, cipher: Cipher, kind: LockKind) -> Result<()> {
        if let Some(lock) = self.restic_lock.get() {
            return lock.change_to(kind).map_err(BackupError::Other);
        }
        let lock = ResticLock::take(self.files.clone(), cipher, kind).map_err(BackupError::Other)?;
        self.restic_lock.get_or_init(|| lock);
        Ok(())
    }

    /// Releases the restic lock explicitly. Dropping the back end is not enough, because after a failure,
    /// threads of `rustic_core` may keep it alive until the process exits.
    pub(crate) fn unlock_for_restic(&self) {
        if let Some(lock) = self.restic_lock.get() {
            lock.end();
        }
    }

    /// Converts a `rustic_core` error into a message that describes its root cause.
    pub(crate) fn explain<T>(&self, result: RusticResult<T>) -> Result<T> {
        result.or_else(|error| {
            self.check_written()?;
            let first: &(dyn std::error::Error + 'static) = &*error;
            let mut causes = std::iter::successors(Some(first), |error| error.source());
            match causes.find_map(|cause| cause.downcast_ref::<TargetError>()) {
                Some(cause) => fail(cause.to_string()),
                None if is_damage(&error) => fail(format!(
                    "a file of {} is damaged; `bucketsctl backup check` names it",
                    self.location()
                )),
                None => {
                    let text = error.display_log();
                    let first =
                        text.trim_start_matches("Error: ").split(" (kind: ").next().unwrap_or_default();
                    fail(format!("{}: {first}", self.location()))
                }
            }
        })
    }

    /// Fails if a write has failed.
    pub(crate) fn check_written(&self) -> Result<()> {
        locked(&self.state).failed_write.clone().map_or(Ok(()), fail)
    }

    pub(crate) fn bytes_written(&self) -> u64 {
        locked(&self.state).bytes_written
    }

    pub(crate) fn last_snapshot(&self) -> Option<Id> {
        locked(&self.state).last_snapshot
    }

    /// Hides the unreadable index files from `rustic_core`. Returns an error message for each such file.
    pub(crate) fn hide_damaged_indexes(&self) -> Result<Vec<String>> {
        let mut faults = Vec::new();
        for id in self.explain(self.list(FileType::Index))? {
            if let Err(why) = self.read_checked(FileType::Index, &id) {
                locked(&self.state).hidden.insert(id);
                faults.push(why);
            }
        }
        Ok(faults)
    }

    /// Returns an error message for each pack that is unreadable or damaged. `count` is called with the size
    /// of each pack that was checked.
    pub(crate) fn damaged_packs(&self, count: impl Fn(u64)) -> Result<Vec<String>> {
        let mut faults = Vec::new();
        for (id, size) in self.explain(self.list_with_size(FileType::Pack))? {
            faults.extend(self.read_checked(FileType::Pack, &id).err());
            count(size.into());
        }
        Ok(faults)
    }

    /// Fails if the target is a bucket of the deployment that is being backed up. Each run would then copy
    /// all earlier backups, and the backup would be lost together with its source.
    pub(crate) fn check_outside(&self, client: &AdminClient, all: &BucketPage) -> Result<()> {
        let Some((name, key)) = self.files.own_object() else { return Ok(()) };
        let Some(bucket) = all.buckets.iter().find(|bucket| bucket.name == name && !bucket.is_gateway) else {
            return Ok(());
        };
        let query = [(api::BUCKET, name.as_str()), (api::BUCKET_ID, &bucket.id), (api::KEY, &key)];
        match ask_first(|| client.send("GET", api::NEWEST_PATH, &query, b"")) {
            Ok(_) => fail(format!(
                "{} is in the deployment that is backed up; choose a place outside it",
                self.location()
            )),
            Err(AdminClientError::Refused { status: 404, .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn read_checked(&self, kind: FileType, id: &Id) -> Result<Bytes, String> {
        let path = path_of(kind, id);
        let bytes = self.files.read(&path, bytes_max(kind))?;
        if kind != FileType::Config && hex::encode(Sha256::digest(&bytes)) != id.to_hex().as_str() {
            return Err(format!("{}/{path} is damaged", self.location()));
        }
        Ok(bytes)
    }

    fn change(&self, change: impl FnOnce() -> Result<(), String>) -> RusticResult<()> {
        let earlier = locked(&self.state).failed_write.clone();
        let change_under_lock = || {
            self.restic_lock.get().map_or(Ok(()), ResticLock::check)?;
            change()
        };
        earlier.map_or_else(change_under_lock, Err).map_err(|why| {
            locked(&self.state).failed_write.get_or_insert_with(|| why.clone());
            for_library(why)
        })
    }
}

impl ReadBackend for Backend {
    fn location(&self) -> String {
        self.files.name()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let size_of = |size: u64| u32::try_from(size).unwrap_or(u32::MAX);
        if kind == FileType::Config {
            let size = self.size_of_config_or_spare().map_err(for_library)?;
            return Ok(size.map(|size| (Id::default(), size_of(size))).into_iter().collect());
        }
        let all = self.files.list(kind.dirname()).map_err(for_library)?;
        let hidden = &locked(&self.state).hidden;
        let with_ids =
            all.into_iter().filter_map(|(name, size)| Some((name.parse::<Id>().ok()?, size_of(size))));
        Ok(with_ids.filter(|(id, _)| !hidden.contains(id)).collect())
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        self.read_or_take_spare(kind, id).map_err(for_library)
    }

    fn read_partial(
        &self,
        kind: FileType,
        id: &Id,
        _: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        self.files.read_range(&path_of(kind, id), offset.into(), length as usize).map_err(for_library)
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        path_of(kind, id)
    }
}

impl WriteBackend for Backend {
    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, content: BytesList) -> RusticResult<()> {
        if kind == FileType::Snapshot && locked(&self.state).drops_snapshots {
            return Ok(());
        }
        self.change(|| self.files.write(&path_of(kind, id), content.slice()))?;
        let mut state = locked(&self.state);
        state.bytes_written += content.size() as u64;
        if kind == FileType::Snapshot {
            state.last_snapshot = Some(*id);
        }
        Ok(())
    }

    fn remove(&self, kind: FileType, id: &Id, _: bool) -> RusticResult<()> {
        if self.is_append_only() {
            locked(&self.state).hidden.insert(*id);
            return Ok(());
        }
        self.change(|| self.files.remove(&path_of(kind, id)))
    }
}
