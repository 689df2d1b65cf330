//! Errors of a disk, one enum for each kind of operation.

use buckets_index::IndexError;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// The suffix of the message of a [`DiskOpenError`] that is caused by the mount or the machine rather than by
/// damage. Other nodes receive only the message text.
pub const NOT_DAMAGE: &str = "; this is no sign of damage, so keep the disk: check that it is mounted read-write, that this user owns its \
                              files, and that no other process uses it";

/// ENFILE and EMFILE, which have no [`io::ErrorKind`].
const TOO_MANY_OPEN_FILES: [i32; 2] = [23, 24];

/// Returns whether an error, or its cause, comes from the environment (mount, permissions, resources) and so
/// does not indicate a fault of the device or its data.
fn is_of_environment(error: &io::Error) -> bool {
    if let Some(IndexError::Io { source, .. }) =
        error.get_ref().and_then(|cause| cause.downcast_ref::<IndexError>())
    {
        return is_of_environment(source);
    }
    matches!(
        error.kind(),
        io::ErrorKind::ReadOnlyFilesystem
            | io::ErrorKind::PermissionDenied
            | io::ErrorKind::ResourceBusy
            | io::ErrorKind::OutOfMemory
            | io::ErrorKind::StorageFull
            | io::ErrorKind::QuotaExceeded
            | io::ErrorKind::StaleNetworkFileHandle
            | io::ErrorKind::NotConnected
    ) || error.raw_os_error().is_some_and(|code| TOO_MANY_OPEN_FILES.contains(&code))
}

/// Why the disk accepts no writes. This state lasts until the disk is reopened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// A write or a flush failed. Data that was not acknowledged before may be lost, and nothing is acknowledged afterwards.
    #[error("disk is fenced: {reason}")]
    Fenced {
        /// The failed operation and its error.
        reason: Arc<str>,
    },
    /// The disk was closed, or the replica was removed.
    #[error("disk is closed")]
    Closed,
}

/// Why a disk could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum DiskOpenError {
    /// The directory has no `format.json`.
    #[error(
        "{path} is not a formatted disk (no .buckets.sys/format.json): mount it or, if it is lost, replace it with an empty one \
         (`bucketsctl disk replace`)"
    )]
    NotFormatted {
        /// The disk's directory.
        path: PathBuf,
    },
    /// The content of `format.json` is not valid.
    #[error(
        "{path}: format.json is damaged ({what}): restore .buckets.sys/format.json from a backup or, \
         if other disks have the data, replace the disk"
    )]
    FormatDamaged {
        /// The disk's directory.
        path: PathBuf,
        /// What is wrong with `format.json`.
        what: String,
    },
    /// Neither copy of the superblock is valid.
    #[error(
        "{path}: both copies of the superblock are damaged ({what}): restore .buckets.sys/superblock from a backup or, \
         if other disks have the data, replace the disk"
    )]
    SuperblockDamaged {
        /// The disk's directory.
        path: PathBuf,
        /// What is wrong with the superblock.
        what: String,
    },
    /// `format.json` and superblock name different disks.
    #[error(
        "{path}: format.json names disk {format}, its superblock names disk {superblock}: files of two disks are mixed; restore the \
         right ones, or replace the disk"
    )]
    Swapped {
        /// The disk's directory.
        path: PathBuf,
        /// The disk's UUID in `format.json`.
        format: String,
        /// The disk's UUID in the superblock.
        superblock: String,
    },
    /// The disk's folder on the fast device is missing, belongs to another disk, or is older or newer than
    /// the disk.
    #[error(
        "{path}: its log and indexes belong in {folder}, which {what}: mount the right fast device and the right disk; only if one of them \
         is lost, and other disks have all data (`bucketsctl info`), empty the disk and replace it"
    )]
    FastDevice {
        /// The disk's directory.
        path: PathBuf,
        /// The disk's folder on the fast device.
        folder: PathBuf,
        /// What is wrong with the folder.
        what: String,
    },
    /// The options are invalid or contradict each other.
    #[error("disk options: {what}")]
    Options {
        /// What is wrong with the options.
        what: String,
    },
    /// Reading or writing failed.
    #[error("{path}: cannot {doing}: {source}{}", if is_of_environment(source) { NOT_DAMAGE } else { "" })]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operation.
        doing: &'static str,
        /// The error.
        source: io::Error,
    },
}

/// Why a disk could not be formatted.
#[derive(Debug, thiserror::Error)]
pub enum DiskFormatError {
    /// A disk with the same UUID has already used the fast device. That disk may merely be unmounted.
    #[error("{folder} has the log and the indexes of a disk that was in service: mount that disk")]
    FastFolderInUse {
        /// The folder on the fast device.
        folder: PathBuf,
    },
    /// The disk is already formatted.
    #[error(
        "{path} is already formatted as disk {disk} of deployment {deployment}: formatting destroys its data"
    )]
    AlreadyFormatted {
        /// The disk's directory.
        path: PathBuf,
        /// The UUID of the existing disk, or "unknown" if `format.json` is damaged.
        disk: String,
        /// The deployment of the existing disk, or "unknown" if `format.json` is damaged.
        deployment: String,
    },
    /// The options are invalid or contradict each other.
    #[error("disk options: {what}")]
    Options {
        /// What is wrong with the options.
        what: String,
    },
    /// Reading or writing failed.
    #[error("{path}: cannot {doing}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operation.
        doing: &'static str,
        /// The error.
        source: io::Error,
    },
}

/// Why a chunk could not be written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkWriteError {
    /// The disk accepts no writes.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// There is no chunk space left.
    #[error("disk is full")]
    NoSpace,
    /// Too many chunks are being written.
    #[error("too many chunks are being written on this disk")]
    TooManyWriters,
    /// The chunk was never begun, was aborted, or has expired.
    #[error("chunk is not being written (aborted or expired)")]
    NotOpen,
    /// The request is malformed, which indicates a bug in the sender. For example, a block is not a valid
    /// next block of the chunk, or the chunk is finished without any blocks.
    #[error("invalid block: {0}")]
    Invalid(&'static str),
    /// The chunk's rows in the chunk table are damaged and cannot be read.
    #[error("chunk table is damaged: {what}")]
    TableDamaged {
        /// The index's error.
        what: Arc<str>,
    },
    /// The chunk's rows in the chunk table cannot be read at the moment, but a retry may succeed.
    #[error("chunk table cannot be read: {what}")]
    TableUnreadable {
        /// The index's error.
        what: Arc<str>,
    },
}

/// Why blocks of a chunk could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkReadError {
    /// The chunk, or the requested block of the chunk, is not on this disk.
    #[error("chunk is not on this disk")]
    Missing,
    /// A block fails checksum verification.
    #[error("block {block} fails checksum verification")]
    Damaged {
        /// The number of the first damaged block.
        block: u32,
    },
    /// The chunk's rows in the chunk table cannot be read.
    #[error("chunk table is damaged: {what}")]
    TableDamaged {
        /// The index's error.
        what: Arc<str>,
    },
    /// The disk reports an error.
    #[error("read error: {what}")]
    Io {
        /// The error.
        what: Arc<str>,
    },
}

/// Why a replica could not be created or removed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The disk accepts no writes.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The replica's index cannot be opened.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// The replica's files cannot be removed.
    #[error("cannot remove the index of a group: {what}")]
    Remove {
        /// The error.
        what: Arc<str>,
    },
}

/// Why a replica does not run.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{why}")]
pub struct NotStarted {
    /// The reason, worded for operators.
    pub why: String,
    /// The group's data on the disk is damaged, so that a retry would not help.
    pub is_damaged: bool,
}

impl NotStarted {
    /// Creates a temporary failure, after which a retry may succeed.
    pub fn for_now(why: impl ToString) -> NotStarted {
        NotStarted { why: why.to_string(), is_damaged: false }
    }

    /// Creates a failure that is caused by damaged data.
    pub fn damaged(why: impl ToString) -> NotStarted {
        NotStarted { why: why.to_string(), is_damaged: true }
    }
}
