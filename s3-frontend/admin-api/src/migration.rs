//! Live migrations, in which a bucket serves the objects of its former server while a batch job copies them.

use crate::batch::BatchJob;
use crate::migration_records::SourceIdentity;
use crate::remote_location::{RemoteKeys, RemoteLocation};
use serde::{Deserialize, Serialize};

/// GET: a list of [`LiveMigration`]. POST: [`MigrationRequest`].
pub const MIGRATIONS_PATH: &str = "/buckets/admin/v1/migrations";
/// GET with the parameters `bucket`, `key` and `version`: [`MigratedVersion`].
pub const MIGRATED_VERSION_PATH: &str = "/buckets/admin/v1/migrated-version";
/// POST: [`CatchUpRequest`], answered with [`CatchUp`].
pub const CATCH_UP_PATH: &str = "/buckets/admin/v1/migrations/catch-up";

/// [`BatchJob::why`] of a live migration that is paused for lack of space.
pub const MIGRATION_LACKS_SPACE: &str = "the space that is left is kept for clients; all objects are served as long as the former server runs; \
    the copying goes on by itself once you delete objects, or add disks: bucketsctl disk add";

/// What to do with the migration of a bucket, for example `{"finish":{"bucket":"photos"}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum MigrationRequest {
    /// Makes an empty bucket serve the objects of another server. If the bucket already does so, its
    /// addresses and credentials are replaced, and its unfinished job is resumed unless `paused` is set.
    Begin {
        bucket: String,
        /// The bucket of the former server.
        location: Box<RemoteLocation>,
        keys: RemoteKeys,
        /// Whether changes are also written to the former server. Mirroring cannot be enabled later, and
        /// lasts until the migration ends.
        #[serde(default)]
        mirror: bool,
        /// Whether the job starts paused, because applications may still be writing to the former server.
        #[serde(default)]
        paused: bool,
        /// The identity of the former server. The nodes use its addresses besides the endpoint of `location`.
        #[serde(default)]
        source: SourceIdentity,
        /// Whether a running migration continues even if `source` is not known to be the same store.
        #[serde(default)]
        replace_source: bool,
    },
    /// Makes an empty bucket serve the objects that MinIO has stored under the same bucket name in the node's
    /// folders. This request is allowed only during the initial import of these folders. The migration
    /// finishes automatically.
    BeginOnVolume {
        bucket: String,
        #[serde(default)]
        source: SourceIdentity,
    },
    /// Disconnects the bucket from its former server. Changes that have not been mirrored yet will never be
    /// mirrored.
    Finish {
        bucket: String,
        /// Whether to abandon the keys that were not migrated. If false, the request is refused while keys or
        /// bodies remain to be migrated.
        #[serde(default)]
        ignore_problems: bool,
    },
}

/// A bucket that is being migrated, or whose migration has finished and whose job is still on record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LiveMigration {
    pub bucket: String,
    /// The server that the bucket is being migrated from; `null` once the migration is finished.
    pub from: Option<FormerServer>,
    /// The migration's batch job; `null` if its record was evicted to make room for other jobs.
    pub job: Option<BatchJob>,
}

/// The server that a bucket is being migrated from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FormerServer {
    pub location: RemoteLocation,
    /// The identity of the former server, with all its addresses.
    #[serde(default)]
    pub source: SourceIdentity,
    /// Whether changes are also written to the former server.
    pub mirror: bool,
    /// Whether all keys of the former server have been imported.
    pub has_all_keys: bool,
    /// The remaining work of the migration; `null` if a partition does not respond.
    pub left: Option<LeftToMigrate>,
    /// Why the former server cannot be used at present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The remaining work for the keys that a migration has already imported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeftToMigrate {
    /// Bodies that are still to be fetched.
    pub bodies: u64,
    /// The total size of the bodies that are still to be fetched.
    pub bytes: u64,
    /// Changes that wait to be mirrored.
    pub changes: u64,
}

/// The migration state of an object version from the former server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum MigratedVersion {
    /// The version must be kept on the former server, because the deployment still needs to read it from
    /// there.
    AtSource,
    /// The deployment stores an object with this version id, including its body. For the version id `null`,
    /// the stored object may be newer than the version on the former server.
    Here { modified_unix_ms: u64 },
    /// The version is a delete marker, or was removed from this deployment, possibly together with its
    /// bucket.
    NoObject,
}

/// Compares one key of a bucket that is being migrated with the former server, and copies what only the former
/// server has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CatchUpRequest {
    pub bucket: String,
    pub key: String,
    /// The milliseconds by which the former server's clock is ahead of the deployment's clock.
    #[serde(default)]
    pub clock_offset_ms: i64,
    /// At most [`FORMER_VERSIONS_MAX`] versions of the key, newest first. They count only if the former server
    /// does not list the key.
    #[serde(default)]
    pub versions: Vec<FormerVersion>,
}

/// The maximum number of versions in a [`CatchUpRequest`].
pub const FORMER_VERSIONS_MAX: usize = 1000;

/// A version or delete marker on the former server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FormerVersion {
    pub id: String,
    pub is_delete_marker: bool,
    pub modified_unix_ms: u64,
}

/// The outcome of a [`CatchUpRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "camelCase")]
pub enum CatchUp {
    /// The former server has no change that the bucket lacks. Clients may have changed the key in the bucket.
    Settled,
    /// The changes of the former server were copied. Their bodies are fetched in the background.
    Copied,
    /// The former server has removed the key's newest version without a delete marker, and no client has
    /// changed the key in the bucket. The bucket keeps the version.
    Removed,
    /// Both sides have changed the key. The bucket's current version stays current.
    Conflict,
    /// No record tells which side has changed the key, because the key was migrated below format level 12.
    Unknown,
}
