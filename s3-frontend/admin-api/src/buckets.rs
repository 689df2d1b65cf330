//! The usage of buckets, and their settings for compression, ETags and encryption.

use crate::{ForkSource, Quota, QuotaUsage, SnapshotSchedule};
use serde::{Deserialize, Serialize};

/// GET: a list of [`BucketUsage`]. The parameter `bucket` restricts the list to one bucket.
/// POST: sets a new [`Quota`] for the bucket named by `bucket`.
pub const BUCKETS_PATH: &str = "/buckets/admin/v1/buckets";
/// GET: a list of [`UsageSample`], oldest first, of all buckets or of the one that the parameter `bucket` names.
/// The last sample is the present usage, unless a partition does not answer.
pub const USAGE_HISTORY_PATH: &str = "/buckets/admin/v1/buckets/history";
/// POST: a new [`Compression`] for the bucket that the parameter `bucket` names.
pub const COMPRESSION_PATH: &str = "/buckets/admin/v1/buckets/compression";
/// Query parameter of POST on [`COMPRESSION_PATH`]: the part of the settings to leave unchanged, regardless
/// of the request body. Either `objects` (the suffixes and types) or `gzip`.
pub const KEEP_PARAMETER: &str = "keep";
/// POST: new [`ETags`] for the bucket that the parameter `bucket` names.
pub const ETAGS_PATH: &str = "/buckets/admin/v1/buckets/etags";
/// GET: whether new objects are encrypted (SSE-S3) even in buckets without a default encryption. POST enables
/// this setting, and DELETE disables it.
pub const DEFAULT_ENCRYPTION_PATH: &str = "/buckets/admin/v1/buckets/default-encryption";

/// A bucket with its usage and settings. Incomplete multipart uploads are not counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct BucketUsage {
    pub name: String,
    /// The account that owns the bucket.
    pub account: String,
    /// The name of that account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub account_name: Option<String>,
    pub created_unix_ms: u64,
    /// Current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total size of all objects and versions.
    pub bytes: u64,
    pub quota: Quota,
    pub compression: Compression,
    /// How the ETags of new objects are computed.
    pub etags: ETags,
    /// Whether identical parts of the bucket's objects are stored only once.
    pub deduplication: bool,
    /// The number of snapshots of the bucket.
    pub snapshots: usize,
    pub snapshot_schedule: Option<SnapshotSchedule>,
    /// The source of the bucket, if it is a fork. The usage of a fork counts only the data written to the
    /// fork itself.
    pub fork_of: Option<ForkSource>,
    /// Whether the bucket is a caching proxy for a bucket of another store. If so, the usage counts only its
    /// cache.
    pub is_gateway: bool,
    /// The usage that counts towards the quota; absent if not known. A list of all buckets includes it only
    /// where a quota applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub quota_usage: Option<QuotaUsage>,
}

/// The usage of one bucket, or of all buckets, at one point in time. Samples are kept for every hour of the
/// last week, and for the start of each of the last 400 days.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct UsageSample {
    pub unix_ms: u64,
    /// Current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total size of all objects and versions.
    pub bytes: u64,
}

/// Selects the new objects of a bucket that are compressed: objects that match one of `suffixes` or one of
/// `types`. If both lists are empty, no object is compressed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Compression {
    /// Key suffixes, such as `.log`.
    pub suffixes: Vec<String>,
    /// Content types, such as `application/json`. `text/*` means all that begin with `text/`, and `*` all objects.
    pub types: Vec<String>,
    /// Whether the S3 API sends objects and listings with gzip to clients that accept it, regardless of how
    /// the objects are stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gzip: bool,
}

/// How the ETags of a bucket's new objects are computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum ETags {
    /// The MD5 of the object.
    #[default]
    Md5,
    /// The CRC64NVME of the object, unless the request contains an MD5. A CRC-based ETag ends with `-1`.
    #[serde(rename = "crc64nvme")]
    Crc64Nvme,
}
