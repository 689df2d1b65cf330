//! Events on the objects of buckets that have notifications.

use super::{
    DocumentId, ObjectHeaders, ObjectInfo, REPLICATION_SOURCE, REPLICATION_TO, STORAGE_CLASS, TAGGING,
    VersionId,
};
use buckets_ring::id::BucketId;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};
use std::rc::Rc;

/// An object or a version that a lifecycle rule has deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiration {
    /// The bucket that has the rule.
    pub bucket: BucketId,
    /// The object's key.
    pub key: String,
    /// The version that was removed, or the delete marker that was added. `None` in a bucket without versions.
    pub version: Option<VersionId>,
}

/// Receives the expirations of one proposal, and whether the proposal is known to be committed. A proposal whose
/// leader has failed may still be committed by the next leader.
pub type ReportExpirations = Rc<dyn Fn(&[Expiration], bool)>;

/// The operation that wrote a new version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Created {
    /// PutObject.
    #[default]
    Put,
    /// An upload from an HTML form (POST).
    Post,
    /// CopyObject.
    Copy,
}

impl Created {
    /// Returns the initiator of a multipart upload that the node runs itself for such a request. The
    /// initiators of clients' uploads are JSON objects.
    pub(crate) fn as_initiator(self) -> &'static str {
        match self {
            Created::Put => "PutObject",
            Created::Post => "PostObject",
            Created::Copy => "CopyObject",
        }
    }

    /// The inverse of [`Created::as_initiator`]. Returns `None` for the upload of a client.
    pub(crate) fn from_initiator(initiator: &str) -> Option<Created> {
        [Created::Put, Created::Post, Created::Copy].into_iter().find(|one| one.as_initiator() == initiator)
    }
}

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// See [`Created::Put`].
    Put,
    /// See [`Created::Post`].
    Post,
    /// See [`Created::Copy`].
    Copy,
    /// CompleteMultipartUpload.
    Complete,
    /// An object or a version was removed.
    Removed,
    /// A delete marker was created in a versioned bucket.
    DeleteMarker,
    /// A lifecycle rule removed an object or a version.
    Expired,
    /// A lifecycle rule created a delete marker in a versioned bucket.
    ExpiredWithMarker,
    /// Tags were set.
    Tagged,
    /// Tags were removed.
    Untagged,
    /// The access control list was set.
    Acl,
    /// A batch job requests replication of the version to [`EventDetails::target`], or the version's lock has
    /// changed: see [`EventDetails::lock_edit`]. Clients are not notified of this event.
    ToReplicate,
    /// A client has read the object. Such an event is never stored: see
    /// [`Store::report_read`](crate::object::store::Store::report_read).
    #[serde(skip)]
    Read(ReadKind),
}

/// What a client has read of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// The body, with GetObject or SelectObjectContent.
    Get,
    /// The headers, with HeadObject.
    Head,
    /// The attributes, with GetObjectAttributes.
    Attributes,
    /// The retention, with GetObjectRetention.
    Retention,
    /// The legal hold, with GetObjectLegalHold.
    LegalHold,
}

impl EventKind {
    /// The name in S3, without `s3:`. Only MinIO has names for reads.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Put => "ObjectCreated:Put",
            EventKind::Post => "ObjectCreated:Post",
            EventKind::Copy => "ObjectCreated:Copy",
            EventKind::Complete => "ObjectCreated:CompleteMultipartUpload",
            EventKind::Removed => "ObjectRemoved:Delete",
            EventKind::DeleteMarker => "ObjectRemoved:DeleteMarkerCreated",
            EventKind::Expired => "LifecycleExpiration:Delete",
            EventKind::ExpiredWithMarker => "LifecycleExpiration:DeleteMarkerCreated",
            EventKind::Tagged => "ObjectTagging:Put",
            EventKind::Untagged => "ObjectTagging:Delete",
            EventKind::Acl => "ObjectAcl:Put",
            EventKind::ToReplicate => "Replication:Requested",
            EventKind::Read(ReadKind::Get) => "ObjectAccessed:Get",
            EventKind::Read(ReadKind::Head) => "ObjectAccessed:Head",
            EventKind::Read(ReadKind::Attributes) => "ObjectAccessed:Attributes",
            EventKind::Read(ReadKind::Retention) => "ObjectAccessed:GetRetention",
            EventKind::Read(ReadKind::LegalHold) => "ObjectAccessed:GetLegalHold",
        }
    }
}

impl From<Created> for EventKind {
    fn from(created: Created) -> EventKind {
        match created {
            Created::Put => EventKind::Put,
            Created::Post => EventKind::Post,
            Created::Copy => EventKind::Copy,
        }
    }
}

/// One event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The bucket.
    pub bucket: BucketId,
    /// What happened to which object.
    pub details: EventDetails,
    /// The id of the notification rules that the bucket had at the time of the event.
    pub rules: DocumentId,
    /// The number of the change feed that the bucket had at the time of the event: see
    /// [`BucketSettings::feed`](super::BucketSettings::feed).
    pub feed: Option<u64>,
    /// The event's sequence number. It increases among the changes of one key. The number of a read is lower than
    /// that of any change.
    pub number: u128,
}

/// The sender of the request that caused an event, as reported in the event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Requester {
    /// `userIdentity.principalId`
    pub principal: String,
    /// The IP address that the request came from.
    pub address: String,
    /// `x-amz-request-id`
    pub request_id: String,
    /// Whether the request came from another deployment that replicates its objects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_replication: bool,
}

/// What happened to an object. Stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EventDetails {
    /// The type of the event.
    pub kind: EventKind,
    /// The key.
    pub key: String,
    /// The version, if the bucket was ever versioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The size of the body in bytes, or 0 for a removed object.
    pub size: u64,
    /// The object's ETag, or an empty string for a removed object.
    pub etag: String,
    /// The tags, in the format of [`TAGGING`](super::TAGGING). `None` if the object has no tags or was
    /// removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tagging: Option<String>,
    /// The object's user metadata and standard headers, such as `content-type`. Empty for a removed object.
    /// Readers may ignore these headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: ObjectHeaders,
    /// When the version was written (its `LastModified`), in Unix milliseconds.
    pub modified_unix_ms: u64,
    /// When the event happened, in Unix milliseconds.
    pub unix_ms: u64,
    /// The sender of the request, or `None` if no sender was recorded, as for an event that a lifecycle rule
    /// caused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requester: Option<Requester>,
    /// For [`EventKind::ToReplicate`] only: the one replication target that receives the event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The version's state before the event. It is only set for [`EventKind::Removed`] of a version and for
    /// [`EventKind::ToReplicate`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Box<FormerVersion>>,
}

/// The state of a version before an event, which replication needs but cannot look up afterwards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FormerVersion {
    /// Whether the version is a delete marker.
    pub is_delete_marker: bool,
    /// The size of the body in bytes.
    pub size: u64,
    /// The ETag, without quotes.
    pub etag: String,
    /// The version's headers for which [`FormerVersion::keeps`] returns true.
    pub headers: ObjectHeaders,
}

impl FormerVersion {
    /// Whether the header `name` holds a version's tags, its replication status or the id of its original.
    pub fn keeps(name: &str) -> bool {
        name == TAGGING || name == REPLICATION_SOURCE || name.starts_with(REPLICATION_TO)
    }
}

/// The kind of change that was made to the lock of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum LockEdit {
    /// A retention was set or extended.
    Extension,
    /// An active retention was shortened, removed or given another mode. This is only possible by bypassing
    /// governance mode.
    Bypass,
    /// A legal hold was set or released.
    LegalHold,
}

impl LockEdit {
    /// Returns the name under which the edit is stored in events.
    fn name(self) -> &'static str {
        match self {
            LockEdit::Extension => "extension",
            LockEdit::Bypass => "bypass",
            LockEdit::LegalHold => "legalHold",
        }
    }
}

/// The name of the only header in an event about a lock change. Its value is the kind of `LockEdit`.
const LOCK_EDIT: &str = "lock";

impl EventDetails {
    /// Builds the details of a read of `object` at the time `unix_ms`, without a requester.
    pub fn of_read(kind: ReadKind, key: &str, object: &ObjectInfo, unix_ms: u64) -> EventDetails {
        EventDetails {
            kind: EventKind::Read(kind),
            key: key.to_owned(),
            version: object.version.map(|version| version.to_string()),
            size: object.size,
            etag: object.etag.clone(),
            tagging: None,
            headers: EventDetails::headers_of(&object.headers),
            modified_unix_ms: object.modified_unix_ms,
            unix_ms,
            requester: None,
            target: None,
            former: None,
        }
    }

    /// Converts this event into an event about a lock change. Such an event is stored as `ToReplicate` with
    /// an empty target name.
    pub(crate) fn about_lock(self, edit: LockEdit) -> EventDetails {
        let headers = vec![(LOCK_EDIT.to_owned(), edit.name().to_owned())];
        EventDetails { kind: EventKind::ToReplicate, target: Some(String::new()), headers, ..self }
    }

    /// Returns the kind of lock change, if this event is about a lock. Only replication receives such events.
    pub fn lock_edit(&self) -> Option<LockEdit> {
        let (Some(""), [(_, name)]) = (self.target.as_deref(), &self.headers[..]) else { return None };
        [LockEdit::Extension, LockEdit::Bypass, LockEdit::LegalHold]
            .into_iter()
            .find(|edit| edit.name() == name)
    }

    /// Selects the headers of an object that are included in its events.
    pub(crate) fn headers_of(object: &ObjectHeaders) -> ObjectHeaders {
        /// Headers with longer values are omitted, to keep events small. User metadata never exceeds this
        /// length.
        const VALUE_BYTES_MAX: usize = 2 << 10;
        let is_shown =
            |name: &str| !name.starts_with("x-") || name.starts_with("x-amz-meta-") || name == STORAGE_CLASS;
        object
            .iter()
            .filter(|(name, value)| is_shown(name) && value.len() <= VALUE_BYTES_MAX)
            .cloned()
            .collect()
    }
}

/// The names of targets, and the notification for each.
pub type Notifications = Vec<(String, Bytes)>;

/// Checks whether this node, which sends a notification, still leads the notification's partition. If it
/// does, no newer leader had sent any notification when the check began.
pub type ConfirmLead = dyn Fn() -> LocalBoxFuture<'static, bool>;

/// Why a target did not accept a notification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undelivered {
    /// A temporary failure: the target may accept the notification later.
    #[error("{0}")]
    ForNow(String),
    /// The target cannot store this particular notification, for example because it is too large. The
    /// notification is set aside until an operator sends it again or discards it.
    #[error("{0}")]
    ForGood(String),
}

/// What an operator does with the notifications that are set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The notifications go to the end of their target's queue.
    Resend,
    /// The notifications are deleted.
    Discard,
}

/// The start of the text of [`ObjectError::Unavailable`](super::ObjectError::Unavailable) for a write that is
/// refused because of a full event queue. S3 clients get such an error as `SlowDown`.
pub const EVENT_QUEUE_FULL: &str = "Too many events are waiting";

/// Routes events to targets according to the notification rules, and delivers them.
pub trait EventHandler {
    /// Returns the notifications that the bucket's rules produce for an event, or `None` if the rules cannot
    /// be read at the moment.
    fn route<'a>(&'a self, event: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>>;
    /// Whether the `rules` of a bucket may call for an event about this read. Must be cheap, and return true if
    /// the rules would have to be loaded.
    fn may_want_read(&self, _bucket: BucketId, _rules: DocumentId, _kind: ReadKind, _key: &str) -> bool {
        false
    }
    /// Sends a notification to a target. An error explains why the target did not accept it. If only part of
    /// the work is done, returns a notification for the rest. That notification replaces the original, even
    /// if the node crashes, and is sent next.
    fn notify<'a>(
        &'a self,
        target: &'a str,
        notification: &'a [u8],
        confirm_lead: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>>;
    /// Whether sending a notification can take long, because it transfers an object. Only a few large
    /// notifications are sent at a time, and other notifications do not wait for them.
    fn is_large(&self, _target: &str, _notification: &[u8]) -> bool {
        false
    }
    /// Whether the target has rejected a notification for a reason that may concern only its key. Rejected
    /// notifications take turns being retried, and other notifications do not wait for them.
    fn is_refused(&self, _target: &str, _notification: &[u8]) -> bool {
        false
    }
    /// Whether a notification is held back until a setting changes. Such notifications are retried like
    /// rejected ones, but do not count as failed.
    fn is_paused(&self, _target: &str, _notification: &[u8]) -> bool {
        false
    }
    /// Returns the key of the object that a notification is about. When a partition splits, the notification
    /// moves with this key, so that later notifications for the key cannot overtake it.
    fn object_key(&self, _target: &str, _notification: &[u8]) -> Option<String> {
        None
    }
    /// For a change that is queued for a replication target, returns its bucket and the number of bytes that
    /// it will send.
    fn bucket_and_size(&self, _change: &[u8]) -> Option<(BucketId, u64)> {
        None
    }
    /// Returns when the event of a notification happened, in Unix milliseconds, or `None` if the notification
    /// does not contain the time.
    fn time_of(&self, _target: &str, _notification: &[u8]) -> Option<u64> {
        None
    }
}

/// A position in the change feed of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedPosition {
    /// The number of the feed.
    pub feed: u64,
    /// A lower bound for the time of all entries after this position, in Unix milliseconds.
    pub unix_ms: u64,
    /// The last entry that was read, for each partition.
    pub last: Vec<u128>,
}

/// A page of entries from a change feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedPage {
    /// The changes. For each key, they are in the order of the writes.
    pub changes: Vec<EventDetails>,
    /// Where to continue.
    pub next: FeedPosition,
    /// Whether more entries are already available.
    pub has_more: bool,
}
