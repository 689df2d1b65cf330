//! The request and result types of a salvage.

use crate::api::{AccountId, ObjectInfo};
use crate::body::encryption::MasterKeys;
use buckets_peer::DeploymentSecrets;
use serde::Serialize;
use std::fmt;
use std::io;
use std::path::PathBuf;

/// Specifies what a salvage reads.
#[derive(Default)]
pub struct Request {
    /// The folders of the disks to read.
    pub folders: Vec<PathBuf>,
    /// Whether to also read noncurrent versions, and versions that only snapshots contain.
    pub has_versions: bool,
    /// The master keys with which to decrypt the deployment key. All of them are tried.
    pub master_keys: Vec<MasterKeys>,
    /// The secrets from cluster files. A node without configured master keys derives a master key from such a
    /// secret.
    pub secrets: Vec<DeploymentSecrets>,
}

/// Receives the salvaged objects, one after the other. An error from any method aborts the salvage.
pub trait Destination {
    /// Announces that about `bytes` bytes will follow. Called once, before any other method.
    fn expect(&mut self, bytes: u64);

    /// Receives the next plaintext bytes of the object that the next call of [`Destination::finish`] will
    /// describe.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Completes an object. If the object is lost, the bytes appended for it must be discarded.
    fn finish(&mut self, object: &SalvagedObject) -> io::Result<()>;

    /// Reports a range of keys in which objects may be missing.
    fn unlisted(&mut self, keys: &UnlistedKeys) -> io::Result<()>;
}

/// The outcome of salvaging an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The object was verified, and is exactly what a server would have returned.
    Whole,
    /// The object was verified, but a lost change may have replaced or deleted it.
    MaybeOutdated,
    /// The object's body cannot be read.
    Lost,
}

/// A version of an object.
pub struct SalvagedObject {
    /// The name of the object's bucket, or the bucket's id if the name is lost.
    pub bucket: String,
    /// The owner of the bucket. `None` if the bucket's name is lost.
    pub account: Option<AccountId>,
    /// The S3 key of the object.
    pub key: String,
    /// The object's metadata, or `None` if its record cannot be decoded. The metadata always includes a
    /// version id.
    pub info: Option<ObjectInfo>,
    /// Whether this is the current version. False for a noncurrent version, and for a version that only a
    /// snapshot contains.
    pub is_current: bool,
    /// Whether this version is a delete marker, which has no body.
    pub is_delete_marker: bool,
    /// The name of the newest snapshot that contains this version, if the version was replaced or deleted
    /// after that snapshot. A snapshot that is unnamed or scheduled is identified by its version number, and
    /// one whose record is lost by `epoch-N`.
    pub snapshot: Option<String>,
    /// The outcome of salvaging this version.
    pub state: State,
    /// If the state is not `Whole`, the reason.
    pub reason: Option<String>,
}

/// A range of keys in which objects may be missing.
pub struct UnlistedKeys {
    /// The affected bucket, or `None` if any bucket may be affected.
    pub bucket: Option<String>,
    /// The lower bound of the affected keys, or `None` if the range begins with the first key.
    pub from: Option<String>,
    /// The upper bound of the affected keys, or `None` if the range extends to the last key.
    pub to: Option<String>,
    /// Why the keys could not be listed.
    pub reason: String,
}

/// An item that is missing or altered when a salvage is restored.
#[derive(Clone, Debug, Serialize)]
pub struct Omission {
    /// What happened to the item.
    pub state: Fate,
    /// The kind of item, such as `object`, `bucket`, `snapshot`, `user` or `key`.
    pub kind: String,
    /// The bucket that the item belongs to, or the item's own name if it is a bucket.
    pub bucket: Option<String>,
    /// The key of an object, or the name of any other item. Empty for a whole bucket, and for items whose
    /// names are not known.
    pub name: String,
    /// The version id of an object.
    pub version: Option<String>,
    /// Why the item is omitted, and what the operator can do about it.
    pub reason: String,
}

impl Omission {
    /// Creates an omission of an item that belongs to no bucket.
    pub fn new(state: Fate, kind: &str, name: &str, reason: &str) -> Omission {
        Omission {
            state,
            kind: kind.to_owned(),
            bucket: None,
            name: name.to_owned(),
            version: None,
            reason: reason.to_owned(),
        }
    }

    /// Sets the bucket that the omitted item belongs to.
    #[must_use]
    pub fn in_bucket(self, bucket: &str) -> Omission {
        Omission { bucket: Some(bucket.to_owned()), ..self }
    }
}

impl fmt::Display for Omission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.kind)?;
        match (&self.bucket, self.name.as_str()) {
            (None, "") => {}
            (None, name) => write!(f, " {name}")?,
            (Some(bucket), "") => write!(f, " {bucket}")?,
            (Some(bucket), name) => write!(f, " {bucket}/{name}")?,
        }
        if let Some(version) = &self.version {
            write!(f, ", version {version}")?;
        }
        write!(f, ": {}", self.reason)
    }
}

/// What happened to the item that an [`Omission`] describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// The item cannot be read, or may be missing.
    Lost,
    /// The item is left out, because a lost change may have replaced or removed it.
    Outdated,
    /// The item may be outdated, but is included in the backup generation because the operator has requested
    /// that.
    OutdatedIncluded,
    /// An intact version that a restore leaves out, because the newest version of its key is lost.
    HeldBack,
    /// The item is restored with fewer permissions, or admits fewer callers, because something that limited
    /// it is lost.
    Restricted,
    /// Backups cannot contain items of this kind.
    NotCopied,
}

/// Why a salvage could not start, or could not finish.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// No folder can be read as a disk. Contains the fault of each folder.
    #[error("no folder can be read as a disk: {}", .0.join("; "))]
    NoDisk(Vec<String>),
    /// Two folders cannot be salvaged together.
    #[error("{} and {} {what}; leave out one of them", .first.display(), .second.display())]
    Mismatch {
        /// The folder that was named first.
        first: PathBuf,
        /// The folder that was named later.
        second: PathBuf,
        /// How the two folders conflict, such as "belong to different deployments".
        what: &'static str,
    },
    /// The error of the [`Destination`].
    #[error(transparent)]
    Destination(io::Error),
}
