//! Reports of who can reach what. A report may call something open that is not, but never the reverse.

use crate::Way;
use serde::{Deserialize, Serialize};

/// GET: an [`AccessReport`] of what strangers can reach in the buckets that the sender administers.
pub const PUBLIC_ACCESS_PATH: &str = "/buckets/admin/v1/access/public";
/// GET: an [`AccessReport`] of who can reach the bucket that the parameter `bucket` names.
pub const BUCKET_ACCESS_PATH: &str = "/buckets/admin/v1/access/bucket";
/// Query parameter of both reports: the [`AccessReport::next`] of the previous page.
pub const FROM_PARAMETER: &str = "from";

/// One page of a report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccessReport {
    pub entries: Vec<AccessEntry>,
    /// Where objects and their names are copied to, and what can have issued presigned URLs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ways: Vec<Way>,
    /// Sentences about what the entries do not show. Several pages can have the same note.
    pub notes: Vec<String>,
    /// Where the next page begins; `null` on the last page. A page without entries need not be the last.
    pub next: Option<String>,
}

/// What somebody may do in one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccessEntry {
    pub bucket: String,
    /// Whether the bucket is also served as a website. True only in the entry for `anybody`.
    pub is_website: bool,
    pub kind: AccessHolder,
    /// The name of the user, group, role, policy or link, or the id of the account. Empty for strangers.
    pub name: String,
    /// The name of the account whose id is `name`, if the sender may know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub account_name: Option<String>,
    /// `null` unless the entry is for a link.
    pub link: Option<AccessLink>,
    /// Only a link repeats the grants of `anybody`, and an `account` does not repeat those of `anyAccount`.
    pub grants: Vec<AccessGrant>,
}

/// A lasting link, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccessLink {
    /// The key of an object. A key that is empty or ends with a slash means a folder.
    pub key: String,
    /// The ARN of the creator.
    pub creator: String,
    pub expires_unix_ms: Option<u64>,
}

/// The kinds of senders that have access, in the order of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum AccessHolder {
    /// The senders of unsigned requests.
    Anybody,
    /// Everybody who has an access key of another account.
    AnyAccount,
    /// Another account, and those of its users and roles to whom it passes the access on.
    Account,
    /// The root user of the bucket's account.
    Root,
    /// Everybody in the bucket's account, including the people who sign in through a provider.
    Members,
    User,
    Group,
    Role,
    /// The people to whom an identity provider gives this policy.
    Policy,
    /// Everybody who has the URL of this lasting link. The grants are those of the link's creator.
    Link,
}

/// The access that one statement or access control list gives to one resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccessGrant {
    pub ability: Ability,
    /// The bucket or its objects, as a pattern such as `photos/public/*`.
    pub resource: String,
    /// What gives the access, such as `statement 2 of the bucket policy`.
    pub by: String,
    /// The actions, such as `s3:GetObject`.
    pub actions: Vec<String>,
    /// Phrases that state the conditions and exceptions. Without any, the access is unconditional.
    pub limits: Vec<String>,
}

/// A kind of access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum Ability {
    Read,
    List,
    /// Uploading, deleting and tagging objects.
    Write,
    /// Removing data for good.
    Destroy,
    /// Changing who has access.
    Manage,
    /// Any other action, such as reading tags or changing settings. Reported only for senders outside the
    /// bucket's account.
    Other,
}
