//! A preview of the objects that new lifecycle rules would remove.

use serde::{Deserialize, Serialize};

/// POST: rules in S3's XML, for the bucket that the parameter `bucket` names. Changes nothing, and returns a [`LifecyclePreview`].
pub const LIFECYCLE_PREVIEW_PATH: &str = "/buckets/admin/v1/buckets/lifecycle-preview";

/// The data that new lifecycle rules would remove earlier than the bucket's current rules. Locked versions
/// are counted, although they would not be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LifecyclePreview {
    /// The data that is already due for removal.
    pub at_once: LifecycleRemovals,
    /// The existing data that becomes due for removal later.
    pub later: LifecycleRemovals,
    /// Whether the counts are incomplete, because the bucket is too large to scan in a few seconds.
    pub is_partial: bool,
    /// Whether versioning is enabled, so that a removed object becomes an old version.
    pub is_versioned: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LifecycleRemovals {
    pub objects: u64,
    /// The number of noncurrent versions, excluding delete markers.
    pub old_versions: u64,
    /// Incomplete uploads.
    pub uploads: u64,
    /// The total size of the objects and versions.
    pub bytes: u64,
    /// The key of one of the objects or versions.
    pub example_key: Option<String>,
}
