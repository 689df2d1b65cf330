//! The buckets of other servers that replication rules can name.

use crate::remote_location::{RemoteKeys, RemoteLocation};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// GET: a list of [`ReplicationTargetInfo`], ordered by name. POST: a [`ReplicationTargetChange`]. Each of
/// these values is wrapped in a [`WithSourceBuckets`].
pub const REPLICATION_TARGETS_PATH: &str = "/buckets/admin/v1/replication/targets";

/// A header of PutBucketReplication with which `bucketsctl apply` and `bucketsctl migrate` say that the rules come
/// from a file or from another server. Such rules may replicate permanent deletions to any target, because no
/// client's default has enabled that. The header has no effect unless the caller has `admin:SetBucketTarget`.
pub const STATED_RULES_HEADER: &str = "x-buckets-stated-rules";

/// A replication target, as the responding node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplicationTargetInfo {
    /// The name of the target. Replication rules refer to the target as `arn:aws:s3:::NAME`.
    pub name: String,
    pub location: RemoteLocation,
    /// Whether the target is defined in the node's configuration.
    pub is_configured: bool,
    /// Whether a new rule may replicate permanent deletions to the target.
    #[serde(default)]
    pub allows_permanent_deletes: bool,
    /// Why the target cannot be used; `null` if it responds.
    pub failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
#[expect(clippy::large_enum_variant, reason = "a request has one")]
pub enum ReplicationTargetChange {
    /// Adds a target. The remote bucket is tested first, and must have versioning. If a target with this name
    /// and location exists, its credentials are replaced.
    Add {
        name: String,
        location: RemoteLocation,
        keys: RemoteKeys,
        /// Whether a new rule may replicate permanent deletions to the target.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allows_permanent_deletes: bool,
    },
    /// Removes a target. Refused while a replication rule refers to the target.
    Remove { name: String },
}

/// A replication target or a change to one, together with the buckets whose rules may refer to the target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct WithSourceBuckets<T> {
    #[serde(flatten)]
    pub target: T,
    /// The buckets whose rules may refer to the target. In a change, an empty set keeps the target's current
    /// buckets. If a target has no source buckets, only administrators can give a bucket its first rule for
    /// that target.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub source_buckets: BTreeSet<String>,
}

impl<T> WithSourceBuckets<T> {
    pub fn new(target: T, source_buckets: BTreeSet<String>) -> Self {
        WithSourceBuckets { target, source_buckets }
    }
}
