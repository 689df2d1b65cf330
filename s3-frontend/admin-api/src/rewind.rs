//! Rewinds: batch jobs that make each key of a versioned bucket what it was at an earlier time.
//!
//! A rewind is a job with the action [`BatchAction::Restore`](crate::BatchAction::Restore) and with
//! additional settings. It only adds versions and delete markers.

use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

/// The settings of a rewind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(rename_all = "camelCase")]
pub struct Rewind {
    /// The time to go back to, in Unix milliseconds.
    pub at_unix_ms: u64,
    /// Whether objects that have no version as old as `at_unix_ms` get a delete marker.
    #[serde(default)]
    pub hide_added: bool,
    /// Whether the job may change a key although a lifecycle rule then removes old versions of that key.
    #[serde(default)]
    pub allow_expiry: bool,
    /// Whether the job may restore a version whose ACL or tags allow more than those of the newest version.
    #[serde(default)]
    pub allow_wider_access: bool,
    /// The end time, in Unix milliseconds: keys that were changed after this time are skipped. A client sets
    /// it to the start of the dry run that its user has confirmed, or to an earlier time that the user has
    /// chosen. The default is the start of the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planned_unix_ms: Option<u64>,
}

/// Counts what a rewind has changed, or what it would change if it is a dry run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", default)]
pub struct RewindChanges {
    /// Objects that get their former version back.
    pub replaced: u64,
    /// Deleted objects that return.
    pub undeleted: u64,
    /// Objects that get a delete marker, because their key had one at the time.
    pub deleted: u64,
    /// Objects without a version as old as the time. They are counted with and without
    /// [`Rewind::hide_added`].
    pub added: u64,
    /// Keys that are skipped, because they were written or deleted after [`Rewind::planned_unix_ms`].
    pub later: u64,
    /// Objects whose former ACL or tags allow more than those of their newest version. They are counted with
    /// and without [`Rewind::allow_wider_access`].
    pub wider_access: u64,
    /// Old versions that a lifecycle rule removes at once because of the rewind.
    pub expiring_now: u64,
    /// Like `expiring_now`, for versions that a rule removes later, but earlier than without the rewind.
    pub expiring_later: u64,
    /// Further old versions that a rule would remove, at once or later, if the keys that are skipped for wider
    /// access were restored.
    pub expiring_if_wider: u64,
}

impl AddAssign for RewindChanges {
    fn add_assign(&mut self, other: RewindChanges) {
        self.replaced += other.replaced;
        self.undeleted += other.undeleted;
        self.deleted += other.deleted;
        self.added += other.added;
        self.later += other.later;
        self.wider_access += other.wider_access;
        self.expiring_now += other.expiring_now;
        self.expiring_later += other.expiring_later;
        self.expiring_if_wider += other.expiring_if_wider;
    }
}
