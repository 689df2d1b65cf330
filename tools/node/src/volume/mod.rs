//! Serves the data that a single MinIO server has left in this node's folders. That data is the source of a
//! live migration for each bucket.
//!
//! 1. The first start formats the folders alongside MinIO's files, and stores a [`Record`].
//! 2. A setup step of `bucketsctl` imports buckets, settings and users before any client is admitted. The
//!    import is then noted in the record, so that later starts do not repeat it. Only the import of users is
//!    retried if they could not be read.
//! 3. The engine converts keys and bodies as long as enough space remains for clients. Each converted version
//!    gets its [`Receipts`].
//! 4. `bucketsctl volume free` removes MinIO's files of the converted objects.
//!
//! What must hold:
//! - The node never changes a file of MinIO.
//! - A key may be reported as absent only while MinIO's drives are present and MinIO has not run on them
//!   again.

mod answers;
mod audit;
mod copy_sizes;
mod history;
pub mod last_write;
mod objects;
mod readers;
mod receipts;
mod record;
mod report;
pub mod running_minio;
mod source;
mod space;
mod start_report;
pub(crate) mod stopped;
pub mod unmodified_mark;
mod watch;

pub use copy_sizes::CopySizes;
pub use history::History;
pub use objects::{headers_of, is_copy_at, unix_ms};
pub use receipts::Receipts;
pub use record::{Import, Record};
pub use space::room_in_each;

use crate::local_disks::system_dir;
use arc_swap::ArcSwap;
use audit::Audit;
use buckets_admin_api::RemoteLocation;
use buckets_engine::api::{ReservedSpace, SourceVolume};
use buckets_engine::map::NodeMap;
use buckets_minio_drives::{Drives, StaticKey, may_exist};
use buckets_ring::Endpoint;
pub(crate) use readers::with_volume;
use receipts::ReceiptWriter;
use source::Source;
use space::Space;
pub(crate) use space::bytes_for_clients;
pub(crate) use start_report::FormerVolume;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

/// The folder of MinIO's own files on each drive.
pub const MINIO_DIR: &str = ".minio.sys";
/// The settings of `mc admin config` that limit access, each paired with its environment variable. These
/// settings are not imported, so if MinIO has stored one, the first start requires the variable to be set.
pub(crate) const ACCESS_SETTINGS: [(&str, &str); 2] =
    [("api root_access", "MINIO_API_ROOT_ACCESS"), ("api cors_allow_origin", "MINIO_API_CORS_ALLOW_ORIGIN")];

/// MinIO's files in the folders of this node.
pub struct Volume {
    folders: Vec<Endpoint>,
    record: Mutex<Record>,
    history: Mutex<History>,
    seen: Arc<ArcSwap<watch::Seen>>,
    /// Whether the marker file of [`unmodified_mark`] is known to have been removed.
    is_touched: AtomicBool,
    source: Source,
    space: Arc<Space>,
    receipts: ReceiptWriter,
    copy_sizes: CopySizes,
    audit: Audit,
}

impl Volume {
    /// Opens the volume. `folders` must be all folders of the node, including those without MinIO files.
    pub(crate) fn open(
        folders: &[Endpoint],
        record: Record,
        static_key: Option<StaticKey>,
        map: Arc<NodeMap>,
    ) -> io::Result<Volume> {
        Ok(Volume {
            folders: folders.to_vec(),
            history: Mutex::new(History::find(folders).unwrap_or_default()),
            seen: watch::start(paths_of(folders))?,
            is_touched: AtomicBool::new(!unmodified_mark::may_hold(folders)),
            source: Source::new(paths_of(folders), static_key),
            space: Space::watch(map, record.bytes_for_clients)?,
            record: Mutex::new(record),
            receipts: ReceiptWriter::new(folders),
            copy_sizes: CopySizes::default(),
            audit: Audit::default(),
        })
    }

    pub fn drives(&self) -> Result<Arc<Drives>, String> {
        self.source.drives()
    }

    /// Returns the record of the import from MinIO, or `None` if no import has completed yet.
    pub fn import(&self) -> Option<Import> {
        self.record().import.clone()
    }

    /// Records an import durably. Clients may be admitted afterwards.
    pub fn set_import(&self, import: Import) -> Result<(), String> {
        let record = Record { import: Some(import), ..self.record().clone() };
        record.store(&self.folders)?;
        *self.record() = record;
        Ok(())
    }

    pub fn history(&self) -> History {
        self.history.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Changes the history and stores it durably. Only the setup steps call this, and never concurrently.
    pub fn change_history(&self, change: impl FnOnce(&mut History)) -> Result<(), String> {
        let mut history = self.history();
        change(&mut history);
        history.store(&self.folders)?;
        *self.history.lock().unwrap_or_else(PoisonError::into_inner) = history;
        Ok(())
    }

    /// Whether the import or a merge has created a bucket of this name.
    pub(crate) fn has_brought(&self, bucket: &str) -> bool {
        self.history().merged_buckets.contains(bucket)
            || self.record().import.iter().flat_map(|import| &import.buckets).any(|name| name == bucket)
    }

    /// Whether a bucket is still the one that the import or a merge created, and not a later bucket with the
    /// same name.
    pub fn is_same_bucket(&self, bucket: &str, created_unix_ms: u64) -> bool {
        match self.history().created_unix_ms.get(bucket) {
            Some(recorded) => *recorded == created_unix_ms,
            None => {
                // No creation time is recorded, as after an import by an earlier release. The bucket then
                // counts as imported if it is not newer than the record file. The creation time is rounded
                // down, because file archives preserve only whole seconds of a file's modification time.
                let created = UNIX_EPOCH + Duration::from_secs(created_unix_ms / 1000);
                Record::written(&self.folders).is_some_and(|written| created <= written)
            }
        }
    }

    pub fn receipts_of(&self, bucket: &str) -> io::Result<Receipts> {
        Receipts::read(&self.folders, bucket)
    }

    /// Records that a client is about to change something, by durably removing the marker file of
    /// `unmodified_mark`. Once that has succeeded, later calls do no I/O.
    pub(crate) fn before_change(&self) -> Result<(), String> {
        if !self.is_touched.load(Ordering::Acquire) {
            unmodified_mark::end(&self.folders)?;
            self.is_touched.store(true, Ordering::Release);
        }
        Ok(())
    }

    pub(crate) fn is_abandoned(&self, bucket: &str) -> bool {
        is_abandoned(&self.folders, bucket)
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SourceVolume for Volume {
    fn has(&self, address: &str) -> bool {
        bucket_at(address).is_some()
    }

    fn is_being_imported(&self) -> bool {
        self.record().import.is_none()
    }

    fn reserve(&self, bytes: u64) -> Option<ReservedSpace> {
        Some(Box::new(self.space.reserve(bytes)?))
    }
}

impl std::fmt::Debug for Volume {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Volume").field(&self.folders).finish()
    }
}

impl PartialEq for Volume {
    fn eq(&self, other: &Volume) -> bool {
        self.folders == other.folders
    }
}

impl Eq for Volume {}

/// Returns the bucket name in the address of a remote store, or `None` unless the address refers to MinIO's
/// volume.
fn bucket_at(address: &str) -> Option<String> {
    RemoteLocation::from_address(address).filter(RemoteLocation::is_on_volume).map(|location| location.bucket)
}

/// Returns the path of the file `name` in the system directory of each formatted folder.
pub(crate) fn system_files(folders: &[Endpoint], name: &str) -> Vec<PathBuf> {
    let formatted = folders.iter().map(system_dir).filter(|system| system.is_dir());
    formatted.map(|system| system.join(name)).collect()
}

/// Returns the paths of the marker files which record that the conversion of `bucket` was abandoned before it
/// was complete.
pub fn marks_of_abandoned(folders: &[Endpoint], bucket: &str) -> Vec<PathBuf> {
    system_files(folders, &mark_of_abandoned(bucket))
}

fn mark_of_abandoned(bucket: &str) -> String {
    format!("minio-abandoned-{bucket}")
}

/// Whether the conversion of `bucket` may have been abandoned. Unlike [`is_abandoned`], this also returns
/// true if a folder cannot be checked for the marker file.
pub fn may_be_abandoned(folders: &[Endpoint], bucket: &str) -> bool {
    folders.iter().any(|folder| may_exist(&system_dir(folder).join(mark_of_abandoned(bucket))))
}

pub fn is_abandoned(folders: &[Endpoint], bucket: &str) -> bool {
    marks_of_abandoned(folders, bucket).iter().any(|mark| mark.exists())
}

pub fn paths_of(folders: &[Endpoint]) -> Vec<PathBuf> {
    folders.iter().map(|folder| folder.path().into()).collect()
}

/// Formats the folders as quoted arguments for a shell command.
fn as_arguments(folders: &[PathBuf]) -> String {
    let quoted = |folder: &Path| format!("'{}'", folder.display().to_string().replace('\'', "'\\''"));
    folders.iter().map(|folder| quoted(folder)).collect::<Vec<_>>().join(" ")
}
