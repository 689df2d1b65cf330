//! The one list of everything that lets somebody reach objects or their names. An entry of the list is a *way*.

use serde::{Deserialize, Serialize};

/// GET: one page of [`Ways`]. The parameters are those of a [`WayQuery`], and [`crate::FROM_PARAMETER`].
pub const WAYS_PATH: &str = "/buckets/admin/v1/access/ways";

macro_rules! way_kinds {
    ($($(#[$doc:meta])* $kind:ident $parameter:literal $noun:literal;)+) => {
        /// The kinds of ways. Code that treats the kinds differently matches them without a wildcard, so that a
        /// new kind does not compile until each report, message and restore has decided what to do with it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[cfg_attr(test, derive(ts_rs::TS))]
        #[serde(rename_all = "camelCase")]
        pub enum WayKind {
            $($(#[$doc])* $kind,)+
        }

        impl WayKind {
            /// All kinds, in the order of the list.
            pub const ALL: &[WayKind] = &[$(WayKind::$kind),+];

            /// The name of the kind in JSON and in the parameter `kinds`.
            pub fn name(self) -> &'static str {
                match self {
                    $(WayKind::$kind => $parameter,)+
                }
            }

            /// What a sentence calls one way of this kind.
            pub fn noun(self) -> &'static str {
                match self {
                    $(WayKind::$kind => $noun,)+
                }
            }
        }
    };
}

way_kinds! {
    Key "key" "access key";
    /// Sessions and presigned URLs. They are not stored, so one entry stands for all of them.
    Session "session" "sessions and presigned URLs";
    Link "link" "link";
    Role "role" "role";
    /// A batch job that runs, or that can be resumed.
    BatchJob "batchJob" "batch job";
    BucketPolicy "bucketPolicy" "bucket policy";
    /// The access control lists of a bucket and of its objects.
    Acl "acl" "access control lists";
    Website "website" "website";
    /// The access log of a bucket, which is written into another bucket.
    AccessLog "accessLog" "access log";
    /// The replication rules of one bucket for one target.
    Replication "replication" "replication";
    /// The notification rules of one bucket for one target.
    Notification "notification" "notifications";
    Tier "tier" "tier";
    Site "site" "site";
}

/// Selects ways. Without any field, the query selects all ways that its sender administers.
#[derive(Clone, Copy, Debug, Default)]
pub struct WayQuery<'a> {
    /// The name or id of an account.
    pub account: Option<&'a str>,
    /// A user of `account`. Selects the ways of that user, and all ways whose creator is not recorded.
    pub user: Option<&'a str>,
    /// An access key. Selects the ways that were made with that key, and all ways whose creator is not recorded.
    pub key: Option<&'a str>,
    pub bucket: Option<&'a str>,
    /// Sent as the names of the kinds, separated by commas. Empty means all kinds.
    pub kinds: &'a [WayKind],
}

/// One page of the list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Ways {
    pub ways: Vec<Way>,
    /// Sentences about what the sender may not see. Several pages can have the same note.
    pub notes: Vec<String>,
    /// Where the next page begins; `null` on the last page. A page without ways need not be the last.
    pub next: Option<String>,
}

/// One thing that lets somebody reach objects or their names. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Way {
    pub kind: WayKind,
    /// The name of the key, link, role, job, target, tier or site. Empty for the other kinds.
    pub name: String,
    /// The account of a key or role.
    pub account: Option<String>,
    /// The bucket that the way leads into; `null` if the way is not limited to one bucket.
    pub bucket: Option<String>,
    /// A phrase that says who gets what.
    pub reaches: String,
    /// The ARN of the creator; `null` if the creator is not recorded.
    pub creator: Option<String>,
    /// The long-lived access key with which the way was made, if that key is recorded.
    pub creator_key: Option<String>,
    pub created_unix_ms: Option<u64>,
    /// Why the way gives no access at present; `null` if it may.
    pub closed_because: Option<String>,
    /// Whether a role's trust policy or a bucket's policy is public.
    pub is_public: bool,
    /// Whether the way stops working when the user or key of the query is disabled or removed.
    pub ends_with_subject: bool,
    /// The shell commands that end the way for good, in the order in which they are run.
    pub end_commands: Vec<String>,
}

impl Way {
    /// Returns a way that is open, whose creator is not recorded, and that `end_command` ends.
    pub fn new(kind: WayKind, name: &str, reaches: String, end_command: String) -> Way {
        Way {
            kind,
            name: name.to_owned(),
            account: None,
            bucket: None,
            reaches,
            creator: None,
            creator_key: None,
            created_unix_ms: None,
            closed_because: None,
            is_public: false,
            ends_with_subject: false,
            end_commands: vec![end_command],
        }
    }

    pub fn is_open(&self) -> bool {
        self.closed_because.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_has_the_same_name_in_json_and_in_a_query() {
        for kind in WayKind::ALL {
            assert_eq!(serde_json::json!(kind), kind.name());
        }
    }
}
