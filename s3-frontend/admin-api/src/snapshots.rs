//! Snapshots, forks and deduplication.

use serde::{Deserialize, Serialize};

/// GET: returns the [`Snapshots`] of the bucket named by the parameter `bucket`. POST: applies a
/// [`SnapshotRequest`] to that bucket.
pub const SNAPSHOTS_PATH: &str = "/buckets/admin/v1/buckets/snapshots";
/// Query parameter for setting a snapshot schedule. With the value `true`, the new schedule's retention also
/// applies to the snapshots that former schedules took, so these may be removed earlier than planned.
pub const REMOVE_OLDER_PARAMETER: &str = "removeOlder";
/// POST: enables (`true`) or disables (`false`) deduplication for the bucket named by the parameter `bucket`.
pub const DEDUPLICATION_PATH: &str = "/buckets/admin/v1/buckets/deduplication";
/// GET: [`SharingInfo`].
pub const SHARING_PATH: &str = "/buckets/admin/v1/buckets/sharing";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Snapshots {
    /// The snapshots of the bucket, oldest first.
    pub snapshots: Vec<SnapshotInfo>,
    pub schedule: Option<SnapshotSchedule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotInfo {
    pub bucket: String,
    /// The version that identifies the snapshot, as a string of digits. As a number, it would be too large
    /// for some JSON parsers.
    pub version: String,
    /// The name of the snapshot, which may be empty. A scheduled snapshot has a name only while it is
    /// retained under a former schedule, and that name states for how long.
    pub name: String,
    pub kind: SnapshotKind,
    pub created_unix_ms: u64,
    /// The number of objects that were replaced or deleted between this snapshot and the next one. These
    /// objects are retained for this snapshot, and for earlier snapshots that contain them.
    pub held_objects: u64,
    /// The total size of the objects counted in `held_objects`.
    pub held_bytes: u64,
    /// The buckets that were forked from this snapshot.
    pub forks: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "kebab-case")]
pub enum SnapshotKind {
    Manual,
    Scheduled,
    /// The snapshot was taken to create a fork, and is removed together with its last fork.
    OfFork,
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SnapshotSchedule {
    pub every_seconds: u64,
    /// The number of scheduled snapshots to keep. Older scheduled snapshots are removed, unless they have
    /// forks.
    pub keep: u16,
}

/// A request about the snapshots of a bucket. A `snapshot` field contains either a version or a name that
/// matches exactly one snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum SnapshotRequest {
    /// Takes a snapshot. The response is a [`SnapshotInfo`].
    Take {
        #[serde(default)]
        name: String,
    },
    Remove {
        snapshot: String,
    },
    /// Sets the snapshot schedule, or removes it if `null`. Existing snapshots keep the retention of the
    /// schedule that took them, unless [`REMOVE_OLDER_PARAMETER`] is set.
    Schedule(Option<SnapshotSchedule>),
    /// Lists the changes since a snapshot, without changing anything. The response is [`SnapshotChanges`].
    Compare(SnapshotRange),
    /// Undoes the changes that `Compare` would return. The answer is [`SnapshotChanges`].
    Restore(SnapshotRange),
}

/// Selects a snapshot, and the next page of keys with a prefix to compare with it or restore from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SnapshotRange {
    pub snapshot: String,
    #[serde(default)]
    pub prefix: String,
    /// Whether `prefix` names only a key and a folder. See [`KeySelection::new`](crate::KeySelection::new).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_path: bool,
    /// [`SnapshotChanges::next`] of the last answer.
    #[serde(default)]
    pub after: Option<String>,
    /// Whether to leave out the objects that were added since the snapshot. A restore then deletes nothing.
    #[serde(default)]
    pub keep_added: bool,
    /// Whether a restore only checks the permissions for each change, and changes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// [`SnapshotChanges::plan`] of the dry run with the same `after`. A restore then covers only the keys of
    /// that page of the dry run, and reports each change that the dry run has not counted as a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
}

/// The changes since a snapshot, within one page of about a thousand keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct SnapshotChanges {
    pub changes: Vec<ChangedKey>,
    /// The number of objects that are as in the snapshot.
    #[serde(default)]
    pub unchanged: u64,
    /// The keys of the objects that were added since the snapshot, if [`SnapshotRange::keep_added`] has left
    /// them out of `changes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<String>,
    /// The value of `after` for the next page; `null` on the last page.
    pub next: Option<String>,
    /// Only after a dry run: the value of [`SnapshotRange::plan`] that restores what this page has counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct ChangedKey {
    pub key: String,
    pub change: KeyChange,
    /// Why a restore could not undo the change.
    pub error: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "kebab-case")]
pub enum KeyChange {
    Added,
    Changed,
    Deleted,
}

/// The snapshot that a bucket was made from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct ForkSource {
    pub bucket: String,
    /// The version of the source snapshot.
    pub snapshot: String,
}

/// The space that copies and deduplication save, and the space that snapshots retain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct SharingInfo {
    /// The total size of all objects, versions and parts of uploads, as clients see them.
    pub used_bytes: u64,
    /// The size of the data that is stored for all objects, versions, uploads and snapshots, before
    /// compression and parity.
    pub stored_bytes: u64,
    /// The snapshots of the 100 largest buckets that have snapshots.
    pub snapshots: Vec<SnapshotInfo>,
}
