//! The usage that quotas are compared with.

use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

/// The usage that counts towards the quota of a bucket, a user or an account.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct QuotaUsage {
    /// Objects, old versions, delete markers, and the objects that only snapshots hold.
    pub objects: u64,
    /// The total size of everything counted in `objects`, plus the parts of unfinished uploads.
    pub bytes: u64,
    /// The part of `bytes` that is in unfinished uploads.
    pub upload_bytes: u64,
    /// The part of `bytes` that only snapshots hold.
    pub snapshot_bytes: u64,
}

impl AddAssign for QuotaUsage {
    fn add_assign(&mut self, other: QuotaUsage) {
        self.objects += other.objects;
        self.bytes += other.bytes;
        self.upload_bytes += other.upload_bytes;
        self.snapshot_bytes += other.snapshot_bytes;
    }
}
