//! Permissions in a bucket, from which the console decides which actions to offer and which labels to show.
//! They are never used to authorize a request.

use serde::{Deserialize, Serialize};

/// GET: [`BucketRights`] in the bucket that the parameter `bucket` names, for the keys that begin with the parameter `prefix`.
pub const BUCKET_RIGHTS_PATH: &str = "/buckets/admin/v1/buckets/rights";

/// What the sender and the public may do in a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct BucketRights {
    /// False only if the sender may upload no object with the prefix.
    pub may_upload: bool,
    /// False only if the sender may delete no object and no version with the prefix.
    pub may_delete: bool,
    /// The public access to the whole bucket; `null` if the sender is not allowed to see it.
    pub public: Option<PublicAccess>,
    /// The origins whose web pages may use the bucket as long as it has no CORS rules, with the wildcards `*`
    /// and `?`; `null` if the sender is not allowed to read the bucket's CORS rules.
    pub default_origins: Option<Vec<String>>,
    /// Whether the bucket's policy may let strangers read something in the folder of the prefix. This field and
    /// the following ones are set only with the parameter `exposure=true`, for a sender who may upload there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_public: bool,
    /// The files and folders through whose links, of any user, an upload into that folder could be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub linked_paths: Vec<String>,
    /// Whether there are more such links, whose names the sender may not list or which are too many.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unnamed_links: bool,
}

/// The highest level of access that a bucket's policy or access control list grants to everybody. Grants do
/// not count while public access is blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum PublicAccess {
    None,
    Read,
    Write,
}
