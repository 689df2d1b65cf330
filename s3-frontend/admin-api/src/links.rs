//! Lasting links, with which anybody can read one object or one folder.

use serde::{Deserialize, Serialize};

/// GET: returns [`Links`], with the optional parameters `bucket`, `after`, `all=true` for the links of other users,
/// and `accessKey` for the links of one [`LinkInfo::access_key`], whoever has that key. POST: [`NewLink`], returns
/// a [`LinkInfo`]. DELETE: revokes the link in the parameter `name`.
pub const LINKS_PATH: &str = "/buckets/admin/v1/links";
/// POST: ends the suspension of the link in the parameter `name`, and returns its [`LinkInfo`].
pub const RESUME_LINK_PATH: &str = "/buckets/admin/v1/links/resume";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewLink {
    pub bucket: String,
    /// The key of an object. A key that is empty or ends with a slash means a folder.
    pub key: String,
    /// How long the link works; 0 means until it is revoked. `null` means as long as the sender may choose, up to
    /// 30 days.
    pub expires_seconds: Option<u64>,
    /// Whether a file's link serves whatever is stored under the key, and not only the present content.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
}

/// One page of links.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Links {
    pub links: Vec<LinkInfo>,
    /// The parameter `after` for the next page, or `null` on the last page.
    pub next: Option<String>,
}

// `Debug` is not derived, because the path contains the link's secret.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LinkInfo {
    /// The name under which the logs show the link, and by which it is revoked.
    pub name: String,
    pub bucket: String,
    /// As in [`NewLink::key`].
    pub key: String,
    /// The ARN of the creator.
    pub creator: String,
    pub created_unix_ms: u64,
    pub expires_unix_ms: Option<u64>,
    /// The link's URL without the endpoint, such as `/_share/SECRET/NAME`. Only the access key or session that
    /// made the link gets it.
    pub path: Option<String>,
    /// The address that precedes `path` in the link's URL, if the node has been given its public address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub public_url: Option<String>,
    /// Whether the link also ends when the session that created it signs out.
    pub is_of_session: bool,
    /// Whether the link's bucket, or the access key or session that created the link, is gone or disabled.
    pub is_orphaned: bool,
    /// The access key that made the link, or that started the session that made the link. `null` for the session
    /// of a person from an identity provider, and if the sender does not administer the creator's account.
    #[serde(default)]
    pub access_key: Option<String>,
    /// Whether the link serves only the content that its file had when the link was created.
    #[serde(default)]
    pub shares_one_content: bool,
    /// Whether the link waits to be resumed. Such a link can also have the state `ended`.
    #[serde(default)]
    pub is_suspended: bool,
    #[serde(default)]
    pub state: LinkState,
    /// Why the link has its state. A link that works has a reason if some visitors or requests are refused.
    #[serde(default)]
    pub reason: Option<String>,
}

/// What the visitors of a link get now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum LinkState {
    Works,
    /// A restore has brought the link back, and no administrator has resumed the link.
    Suspended,
    /// The link shares one content, and its file has other content or was deleted.
    ContentChanged,
    /// The link lacks its credentials, a permission, its bucket or its file.
    Ended,
    /// The node cannot find out the state now, or its release reports no states.
    #[default]
    Unknown,
}

impl LinkState {
    /// Returns the state in words.
    pub fn name(self) -> &'static str {
        match self {
            LinkState::Works => "works",
            LinkState::Suspended => "suspended",
            LinkState::ContentChanged => "content changed",
            LinkState::Ended => "ended",
            LinkState::Unknown => "unknown",
        }
    }
}
