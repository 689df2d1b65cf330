//! The messages that sites exchange, as JSON.

use super::group::Site;
use super::history::Greeting;
use super::lww_map::Item;
use buckets_engine::api::{ObjectError, RemovedVersion, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The error for a message whose history marks the receiver does not know. The sender must send a greeting
/// first.
pub(super) const GREET_FIRST: &str = "one of the sites has just started";
/// The error for a message that is not sent or served, although its history marks are known, because one of
/// the sites was restored.
pub(super) const HELD_BACK: &str = "changes wait, because one of the sites was restored from a backup";

/// The stamps of a bucket's access settings, by field.
pub(super) type AccessStamps = BTreeMap<String, Timestamp>;

/// A request to another site. The comment on each variant describes its response.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum Message {
    /// Asks a deployment to describe itself. The response is a [`Description`].
    Describe,
    /// Tells the receiver to join a group, or to add new sites to its group. The response is empty.
    Join(Membership),
    /// Asks whether the receiver can reach its other sites. The response is the reason why it cannot reach
    /// one, or `None` if it reaches all.
    Reach,
    /// Asks a deployment that is about to join whether it reaches the sender, which has this id, at `url`
    /// (level 13). The response is the reason why it does not, or `None`.
    Probe { url: String, deployment_id: String },
    /// Tells the receiver to reach the sender at this URL from now on (level 12). The receiver refuses a URL
    /// at which the sender does not respond. The response is empty.
    Moved(String),
    /// Exchanges history marks. The response is a [`Greeting`].
    Greet(Greeting),
    /// Announces that the sites with these numbers were removed. The response is empty.
    Removed(BTreeSet<u8>),
    /// Sends one digest for each group of the sender's items, counting removals since `since_unix_ms`. The
    /// response is the [`Differences`], starting at the group `from`.
    Survey { digests: Vec<u64>, since_unix_ms: u64, from: usize },
    /// Requests items by name. The response contains the items, and the number of names that were processed.
    Items(Vec<String>),
    /// Offers identities by name and digest. The response lists the names of the identities that differ at
    /// the receiver.
    Offer(Vec<(String, u64)>),
    /// Pushes identities. The empty response is sent after the receiver has merged each identity, or has
    /// refused the change and blocked (denied) the identity.
    Identities(Vec<Item>),
    /// Reports identity changes whose stamps the sender has no room to record. The empty response is sent
    /// after the receiver has blocked (denied) these identities.
    Deny(Vec<Item>),
    /// Asks how far the sender lags behind the receiver. The response is a [`Behind`], or `None` before the
    /// first comparison has finished and while the sender has not caught up after a restore.
    BehindByBucket,
    /// Asks whether the receiver still has changes of a removed bucket queued for the sender. The response is
    /// a boolean.
    Waits { bucket: String, born: Timestamp },
    /// Sends the digest of the keys after `after`, up to `until`. The response is the receiver's [`Keys`] in
    /// that range, or `None` if the receiver's digest is the same or the bucket was removed.
    Compare { bucket: NamedBucket, after: String, until: Option<String>, digest: u64 },
    /// A request about one object key. `about` determines the response.
    Key {
        bucket: NamedBucket,
        key: String,
        about: AboutKey,
        /// The stamps of the access settings that the receiver must have merged first.
        access: AccessStamps,
    },
}

/// The direction in which a message, or its response, transfers a site's state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    /// The message is a greeting or an operator's command. It carries no history marks, because it must work
    /// whatever the histories of the two sites are.
    Unmarked,
    ToReceiver,
    ToSender,
}

impl Message {
    pub(super) fn flow(&self) -> Flow {
        match self {
            Message::Describe
            | Message::Join(_)
            | Message::Reach
            | Message::Probe { .. }
            | Message::Moved(_)
            | Message::Greet(_)
            | Message::Removed(_) => Flow::Unmarked,
            Message::Survey { .. }
            | Message::Items(_)
            | Message::BehindByBucket
            | Message::Waits { .. }
            | Message::Key { about: AboutKey::Find(_) | AboutKey::Send(_), .. } => Flow::ToSender,
            Message::Offer(_)
            | Message::Identities(_)
            | Message::Deny(_)
            | Message::Compare { .. }
            | Message::Key { .. } => Flow::ToReceiver,
        }
    }

    /// Whether this message changes no bucket, object, identity or site at the receiver.
    pub(super) fn only_reads(&self) -> bool {
        match self {
            Message::Join(_)
            | Message::Moved(_)
            | Message::Removed(_)
            | Message::Identities(_)
            | Message::Deny(_) => false,
            Message::Key { about, .. } => matches!(about, AboutKey::Entries(_) | AboutKey::Find(_)),
            Message::Describe
            | Message::Reach
            | Message::Probe { .. }
            | Message::Greet(_)
            | Message::Survey { .. }
            | Message::Items(_)
            | Message::Offer(_)
            | Message::BehindByBucket
            | Message::Waits { .. }
            | Message::Compare { .. } => true,
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NamedBucket {
    pub(super) name: String,
    /// The stamp of the bucket's creation. See [`super::lww_map::LwwMap::born`].
    pub(super) born: Timestamp,
    /// Whether the sender has removed the bucket.
    pub(super) is_gone: bool,
}

/// A request about one object key. Descriptions of versions are encoded in Base64. Every response is `None`
/// if the receiver has removed the bucket.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum AboutKey {
    /// Sends the sequence numbers and digests of the key's versions and removals. The response lists the
    /// sequence numbers that differ, and whether each is missing at the receiver.
    Entries(Vec<(u64, u64)>),
    /// Sends a version without its body. The response lists the numbers of the parts that the receiver needs.
    Version(String),
    /// Sends a version whose whole body follows the message. No parts are needed afterwards.
    Whole(String),
    /// Sends one part of a multipart version. The bytes of the part follow the message.
    Part { number: u16, part: String },
    /// Announces that the remaining parts of this version will not be sent. The response is empty.
    Abandon(String),
    /// Sends the removal of a version. The response is empty.
    Removed(RemovedVersion),
    /// Looks up a version id, or the current version if the id is `None`. The response is the version's
    /// sequence number, if the version exists.
    Find(Option<String>),
    /// Asks the receiver to send the version with this sequence number and all later versions. The empty
    /// response follows after they were sent.
    Send(u64),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Description {
    pub(super) deployment_id: String,
    /// The id of the deployment's group of sites, and its site number in that group.
    pub(super) group: Option<(String, u8)>,
    /// The names of the deployment's buckets and identities. Empty if it is already in a group.
    pub(super) names: Vec<String>,
    /// Whether the deployment has encrypted objects, or has a setting that encrypts them.
    #[serde(default)]
    pub(super) uses_encryption: bool,
    /// Whether the deployment refuses to encrypt because its master key lies in a data folder.
    #[serde(default)]
    pub(super) refuses_stored_key: bool,
}

/// A group of sites, in the form in which one of its members should record it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Membership {
    pub(super) group: String,
    pub(super) own: Site,
    /// The other sites, each with its secret key if the key is new. The receiver already knows the sites that
    /// come without a secret.
    pub(super) others: Vec<(Site, Option<String>)>,
    pub(super) removed: BTreeSet<u8>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Differences {
    pub(super) is_same: bool,
    /// Always true. Without this member, version 0.4.0 warns that objects can overtake changes of access.
    pub(super) orders_access: bool,
    /// Always true. Without this member, version 0.4.0 sends a greeting after each survey.
    pub(super) checks_marks: bool,
    /// The names and digests of the items in the groups that differ.
    pub(super) items: Vec<(String, u64)>,
    /// The group of items at which the next request should continue, if the list is incomplete.
    pub(super) next: Option<usize>,
    /// The sites that were removed.
    pub(super) removed: BTreeSet<u8>,
}

/// How far a site lags behind in receiving changes of objects, in milliseconds.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Behind {
    /// The largest lag in any bucket, not counting the changes that the site refuses.
    pub(super) all_ms: u64,
    /// The lag in each bucket whose changes the site refuses, keyed by bucket name.
    pub(super) held_ms: BTreeMap<String, u64>,
}

pub(super) type Items = (Vec<Item>, usize);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Keys {
    pub(super) keys: Vec<(String, u64)>,
    /// Whether the range contains more keys after `keys`.
    pub(super) has_more: bool,
}

/// Why an operation failed, at this site or at the other one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Failure {
    pub(crate) why: String,
    /// Whether the failure is permanent, so that a retry cannot help.
    pub(super) is_lasting: bool,
    /// Whether the cause concerns only this bucket or object, and may persist until an operator acts. See
    /// [`super::paused_buckets`].
    pub(super) is_refusal: bool,
}

impl Failure {
    pub(super) fn refusal(why: String) -> Failure {
        Failure { is_refusal: true, ..why.into() }
    }
}

/// Refuses a request to change the sites.
pub(super) fn refused<T>(why: impl Into<String>) -> Result<T, ObjectError> {
    Err(ObjectError::Conflict(why.into()))
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        Failure { why, is_lasting: false, is_refusal: false }
    }
}

impl From<&str> for Failure {
    fn from(why: &str) -> Failure {
        why.to_owned().into()
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Failure {
        Failure {
            is_lasting: matches!(error, ObjectError::Unsupported(_)),
            is_refusal: matches!(
                error,
                ObjectError::NoMasterKey
                    | ObjectError::KeyRefused(_)
                    | ObjectError::InvalidBucketState(_)
                    | ObjectError::NoObjectLock
                    | ObjectError::Locked
                    | ObjectError::Internal(_)
            ),
            why: error.to_string(),
        }
    }
}
