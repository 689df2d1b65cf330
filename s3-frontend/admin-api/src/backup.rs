//! The routes through which `bucketsctl backup` reads and restores objects, and whatever else is not part of
//! the export of the deployment's identities and bucket settings. Only the deployment's root user may use
//! these routes.

use crate::Objects;
use serde::{Deserialize, Serialize};

/// The common prefix of all backup paths.
pub const PATH_START: &str = "/buckets/admin/v1/backup/";
/// GET, with [`AFTER`]: [`BucketPage`].
pub const BUCKETS_PATH: &str = "/buckets/admin/v1/backup/buckets";
/// GET, with [`BUCKET`], [`BUCKET_ID`] and optionally [`AFTER`], [`VERSION`] and [`SKIP_DAMAGE`]: returns a
/// page of versions in the engine's encoding.
pub const VERSIONS_PATH: &str = "/buckets/admin/v1/backup/versions";
/// GET, with [`BUCKET`], [`BUCKET_ID`], [`KEY`], [`VERSION`], [`CONTENT`] and optionally [`OFFSET`]: returns
/// the body of a version, or `NoSuchVersion`.
pub const BODY_PATH: &str = "/buckets/admin/v1/backup/body";
/// GET, with [`BUCKET`], [`BUCKET_ID`] and [`KEY`]: returns the newest version of the key, or `NoSuchKey`.
/// The response consists of the length of a page (4 bytes, little-endian), the page that describes the
/// version, and the version's body. If [`PART`] is [`NO_BODY`], the body is left out.
pub const NEWEST_PATH: &str = "/buckets/admin/v1/backup/newest";
/// PUT, with [`BUCKET`], [`BUCKET_ID`], [`KEY`], [`PART`] and [`DESCRIPTION_HASH`]: restores a version or one
/// of its parts, and returns [`RestoredVersion`]. The request body consists of the length of a description (4
/// bytes, little-endian), the description of the version or part, and the bytes of the part.
pub const VERSION_PATH: &str = "/buckets/admin/v1/backup/version";
/// POST: prepares or finishes the restore of one bucket. The request is encrypted with the sender's secret key.
pub const BUCKET_PATH: &str = "/buckets/admin/v1/backup/bucket";
/// GET, with [`BUCKET`] and [`BUCKET_ID`]: returns the bucket's Iceberg catalog as a string, which is empty
/// if the bucket has no stored catalog.
pub const CATALOG_PATH: &str = "/buckets/admin/v1/backup/catalog";
/// POST: a [`LaterKeysRequest`], which is encrypted with the sender's secret key. The answer is [`LaterKeys`].
pub const LATER_KEYS_PATH: &str = "/buckets/admin/v1/backup/later-keys";
/// GET, optionally with [`AFTER`]: [`RenamePage`]. Refused with 409 until the upgrade of a cluster is finished.
pub const RENAMES_PATH: &str = "/buckets/admin/v1/backup/renames";
/// POST, with [`BUCKET`]: finds the lifecycle rules that would expire restored versions at once, or disables
/// rules.
pub const EXPIRY_PATH: &str = "/buckets/admin/v1/backup/expiry";
/// POST: a [`LastBackup`].
pub const LAST_PATH: &str = "/buckets/admin/v1/backup/last_backup";

pub const AFTER: &str = "after";
pub const BUCKET: &str = "bucket";
/// Query parameter with the id of the bucket. It prevents reading or writing a new bucket that has reused the
/// name of a removed one.
pub const BUCKET_ID: &str = "bucketId";
pub const KEY: &str = "key";
pub const VERSION: &str = "version";
/// Query parameter with the id of the version's content, in hexadecimal digits.
pub const CONTENT: &str = "content";
/// Query parameter with the SHA-256 of the version's description, in Base64. The request signature does not
/// cover the body, so this hash is what authenticates the tags, the ACL and the lock in the description.
pub const DESCRIPTION_HASH: &str = "descriptionHash";
/// If this query parameter is present, a listing of versions continues past damaged metadata, and may omit
/// versions.
pub const SKIP_DAMAGE: &str = "skipDamage";
pub const OFFSET: &str = "offset";
/// Query parameter that specifies what is sent: the number of a part, [`WHOLE`], or [`NO_BODY`], which
/// completes a version whose parts were already sent. [`COMPARE`] stores nothing.
pub const PART: &str = "part";
/// If this query parameter is present, the bytes sent replace the damaged part whose number is in `PART`. The
/// request must contain the description of the whole version.
pub const MEND: &str = "mend";
pub const WHOLE: &str = "whole";
pub const NO_BODY: &str = "none";
/// The value of [`PART`] that only asks what a restore of the version would find.
pub const COMPARE: &str = "compare";
/// Query parameter with [`RestoredVersion::new_write`]. The version is then written as a new current object,
/// and not at its former place among the versions of its key.
pub const NEW_WRITE: &str = "newWrite";
/// If this query parameter is present, the key or the bucket is not the one in the backup. Only the key's
/// current object is compared with the version, and a new write gets no ACL.
pub const AS_COPY: &str = "asCopy";

/// The name of the identity record that stores the [`LastBackup`].
pub const LAST_BACKUP_RECORD: &str = "backup";

/// One page of the buckets of all accounts, ordered by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BucketPage {
    pub deployment_id: String,
    /// The time at the server.
    pub unix_ms: u64,
    pub buckets: Vec<BackupBucket>,
    pub has_more: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupBucket {
    pub name: String,
    pub id: String,
    /// A value that changes whenever a setting changes that controls who may read the bucket's objects.
    pub access: String,
    pub is_gateway: bool,
    pub snapshots: usize,
    /// Whether the bucket has an Iceberg catalog. Also true if that is not known.
    pub may_have_catalog: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoredVersion {
    /// The numbers of the parts that still have to be sent; empty if the version is stored completely.
    pub lacking: Vec<u16>,
    /// Whether the restore conflicts with different content that the key already has. The existing content is
    /// kept.
    pub is_displaced: bool,
    /// The numbers of the parts that the deployment stores but cannot read. These parts must be sent with
    /// [`MEND`].
    pub damaged: Vec<u16>,
    /// Whether the key had the version before this request.
    #[serde(default)]
    pub was_present: bool,
    /// Whether clients that read the key get something else than the content of this version, even once the
    /// version is restored. With [`AS_COPY`]: whether the key has an object with other content.
    #[serde(default)]
    pub differs: bool,
    /// For [`COMPARE`]: whether the version's ACL or tags may allow more than those of the current object.
    #[serde(default)]
    pub is_wider: bool,
    /// For [`COMPARE`]: the value for [`NEW_WRITE`]. That write is refused, with `is_displaced`, if a client
    /// has changed the key since the comparison.
    #[serde(default)]
    pub new_write: String,
}

/// How the objects of one bucket are restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RestoreOptions {
    /// Whether nothing is changed. A missing bucket is not created, and has an empty id.
    pub dry_run: bool,
    /// Whether the backup's objects take the place of current objects that differ.
    pub replaces: bool,
    /// The existing bucket, and the path in that bucket, to which the backup's current objects are copied.
    pub to: Option<Objects>,
}

impl RestoreOptions {
    pub fn is_default(&self) -> bool {
        *self == RestoreOptions::default()
    }
}

/// One page of the renames of the last day, in all buckets and in no particular order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenamePage {
    pub renames: Vec<Rename>,
    /// The value of [`AFTER`] for the next page; `null` on the last page.
    pub next: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rename {
    /// A text that no other rename has.
    pub id: String,
    pub bucket_id: String,
    pub from: String,
    pub to: String,
}

/// The last complete backup generation that `bucketsctl backup` has made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LastBackup {
    pub generation: String,
    /// When the backup began, by the server's clock.
    pub unix_ms: u64,
    /// The number of versions that the backup left out, because they are encrypted with customer-provided
    /// keys (SSE-C).
    pub left_out: u64,
}

/// Requests the enabled access keys, in all accounts, that a backup does not contain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LaterKeysRequest {
    /// The access keys that the backup contains.
    pub known: Vec<String>,
    /// Whether to disable the access keys that are not in `known`, except for the key that signed this
    /// request.
    pub disables: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LaterKeys {
    pub keys: Vec<LaterKey>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LaterKey {
    pub access_key: String,
    /// A human-readable description of the key's owner.
    pub owner: String,
    /// Whether this request has disabled the access key.
    pub is_disabled: bool,
}
