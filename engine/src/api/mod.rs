//! The requests that the S3 front end sends to the engine, and their results.
//!
//! What must hold:
//! - Names follow S3's terminology.
//! - Nothing here depends on HTTP or XML.
//! - Keys are UTF-8 strings of 1 to 1,024 bytes, which the front end checks.
//! - ETags have no quotes.

mod bucket;
mod bucket_features;
mod checksum;
mod encryption;
mod epoch;
mod error;
mod etag;
mod event;
mod listing;
mod lock;
mod order;
mod remote;
mod remote_s3;
mod sites;
mod snapshot;
mod timestamp;
mod uploaded_parts;
mod version_id;

pub use bucket::{
    AccountId, BucketDocument, BucketInfo, BucketSettings, CompressionRules, DEFAULT_CONTENT_TYPE,
    DefaultEncryption, DocumentId, ETagDigest, NewBucket, SettingsChange, SharedUsage, Usage, Versioning,
};
pub use bucket_features::{BucketFeatures, FeatureChange};
pub use checksum::{Checksum, ChecksumAlgorithm, ChecksumKind};
pub use encryption::{
    CustomerKey, DeploymentKeyStatus, Encryption, EncryptionScheme, ReplacedKey, SealState, SecretState,
};
pub use epoch::Epoch;
pub use error::ObjectError;
pub use etag::{ETAG_CHARS_MAX, ETag, ETagKind};
pub use event::{
    ConfirmLead, Created, EVENT_QUEUE_FULL, Event, EventDetails, EventHandler, EventKind, Expiration,
    FeedPage, FeedPosition, FormerVersion, LockEdit, Notifications, ReadKind, Release, ReportExpirations,
    Requester, Undelivered,
};
pub use listing::{ListEntry, ListPage, ListRequest, ListedVersion, LostKeys, ObjectSummary, rolled_up};
pub use lock::{
    BucketLock, DefaultRetention, LockChange, ObjectLock, Retention, RetentionMode, RetentionPeriod,
};
pub use order::Order;
pub(crate) use order::OrderKind;
pub use remote::{
    BucketRemote, CLASS_BODY_BYTES_MIN, CatchUp, CopyForm, CopyFormAnswer, Gateway, INTELLIGENT_TIERING,
    IntelligentTiering, LABELLED_CLASSES, MIGRATED_FROM, MigrationSource, REMOTES_MAX,
    REPLICATION_TARGET_PREFIX, RemoteAccess, RemoteAnswer, RemoteCondition, RemoteEntry, RemoteId,
    RemoteListing, RemoteObject, RemoteReply, RemoteRequest, RemoteStatus, RemoteUsage, RemoteVersion,
    RemoteWrite, Remotes, ReservedSpace, RestoreStatus, SourceVolume,
};
pub use remote_s3::{ReadNeeds, RemoteParts, RemoteWritten, S3Body, S3Content, S3Request, StreamedBody};
pub(crate) use sites::{BACKUP_AS_SITE, queue_of_site, queue_to_compare};
pub use sites::{
    BucketSites, ChangeStamps, Heard, LockStamps, NULL_REMOVAL, RemovedVersion, SITE_HISTORY_RECORD,
    SITE_NUMBER_MAX, SITE_NUMBERS_RECORD, SITE_QUEUE, SiteBacklog, SiteChange, SiteChangeKind, heard_record,
    heard_until_unix_ms, site_of_queue,
};
pub use snapshot::{
    Difference, DifferencePage, FORK_DEPTH_MAX, Layer, SNAPSHOT_NAME_BYTES_MAX, SNAPSHOTS_MAX, Snapshot,
    SnapshotKind, SnapshotSchedule, SnapshotUsage,
};
pub use timestamp::{Timestamp, is_in_future};
pub use uploaded_parts::{StoredPart, UploadedParts};
pub use version_id::VersionId;

use buckets_env::AlignedBytes;
use buckets_ring::id::{ObjectId, UploadId};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::borrow::Cow;
use std::ops::Deref;
use std::sync::Arc;

/// The maximum size of the body of a [`PutRequest`] whose length is known, in bytes: 5 TiB, as at MinIO.
pub const LONG_PUT_BYTES_MAX: u64 = 5 << 40;

/// Headers stored with an object, with names in lower case: the standard headers (`content-type`,
/// `cache-control`, ...), `x-amz-meta-*`, and some with special meanings, such as the tags and the storage
/// class.
pub type ObjectHeaders = Vec<(String, String)>;

/// The header in [`ObjectHeaders`] that holds the tags.
pub const TAGGING: &str = "x-amz-tagging";

/// The header in [`ObjectHeaders`] that holds the access control list. Clients get it only from GetObjectAcl.
pub const ACL: &str = "x-amz-acl";

/// The header in [`ObjectHeaders`] that holds the storage class. Without it the class is `STANDARD`.
pub const STORAGE_CLASS: &str = "x-amz-storage-class";

/// The name prefix of the headers in [`ObjectHeaders`] that record whether other deployments have a replica.
/// The prefix is followed by the name of a target. Clients see one combined status for all targets.
pub const REPLICATION_TO: &str = "x-amz-replication-to-";

/// The value of a `REPLICATION_TO` header while the target does not have the replica yet.
pub const REPLICATION_PENDING: &str = "PENDING";

/// The header of a replica that holds the version id of its original in another deployment.
pub const REPLICATION_SOURCE: &str = "x-buckets-source-version";

/// The name prefix of replication targets in [`Notifications`]. The prefix is followed by the name of the
/// target.
pub const REPLICATION_QUEUE: &str = "replication/";

/// The identity record that exists while people from an identity provider may not create keys.
pub const KEYS_OF_PEOPLE_FORBIDDEN: &str = "person-keys/forbidden";

/// The maximum total number of accounts, users, policies and keys. Every node holds all of them in memory.
pub const IDENTITIES_MAX: usize = 200_000;

/// A header in [`ObjectHeaders`] that can change without a new version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeableHeader {
    /// See [`TAGGING`].
    Tagging,
    /// See [`ACL`].
    Acl,
    /// The replication status for the target with this name: see [`REPLICATION_TO`]. Only setting it to
    /// [`REPLICATION_PENDING`] causes an event: [`EventKind::ToReplicate`].
    ReplicationTo(String),
}

impl ChangeableHeader {
    /// Returns the header's name in [`ObjectHeaders`].
    pub fn name(&self) -> Cow<'static, str> {
        match self {
            ChangeableHeader::Tagging => TAGGING.into(),
            ChangeableHeader::Acl => ACL.into(),
            ChangeableHeader::ReplicationTo(target) => format!("{REPLICATION_TO}{target}").into(),
        }
    }
}

/// The records of accounts, users, policies and keys, by name. The engine does not interpret them.
pub type IdentityRecords = rpds::RedBlackTreeMapSync<String, Bytes>;

/// The records of jobs, by id. The engine does not interpret them.
pub type JobRecords = rpds::RedBlackTreeMapSync<String, Bytes>;

/// The maximum size of a job record, in bytes. Every node holds all job records in memory.
pub const JOB_BYTES_MAX: usize = 32 << 10;

/// The maximum number of jobs that are remembered, including finished jobs. The job records that hold the
/// queues for other sites do not count.
pub const JOBS_MAX: usize = 100;

/// A change of one identity record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityChange {
    /// The record's name.
    pub name: String,
    /// The value that the record must currently have. `None` means that the record must not exist.
    pub present: Option<Bytes>,
    /// The new value of the record. `None` removes the record. It equals `present` if the record was only
    /// read to decide on the change.
    pub next: Option<Bytes>,
    /// The change aborts if this account has a bucket.
    pub needs_no_buckets_of: Option<AccountId>,
}

/// The metadata of an object, as HEAD returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// The size of the body in bytes.
    pub size: u64,
    /// The ETag, without quotes.
    pub etag: String,
    /// The version id, or `None` if the bucket was never versioned.
    pub version: Option<VersionId>,
    /// The modification time in Unix milliseconds.
    pub modified_unix_ms: u64,
    /// See [`ObjectHeaders`].
    pub headers: ObjectHeaders,
    /// The retention and legal hold that protect the object from removal.
    pub lock: ObjectLock,
    /// How the object's body is encrypted.
    pub encryption: Option<EncryptionScheme>,
    /// The checksum with the algorithm that the upload requested, or CRC64NVME by default.
    pub checksum: Option<Checksum>,
    /// The object's parts, in order. Empty if the object was not uploaded in parts, or if its manifest does
    /// not list the parts, as for a body in a remote store. Only a read of the object fills in this field.
    pub parts: UploadedParts,
    /// Identifies this exact state of the object, for use in [`WriteCondition::IfUnchanged`].
    pub seen: SeenVersion,
    /// The restore status, if the object was restored from a tier, or has the class [`INTELLIGENT_TIERING`]
    /// and was read.
    pub warm: Option<RestoreStatus>,
}

/// Identifies a version in the state that a reader saw. It differs for every other version, and changes when
/// the version is appended to or gets other tags or another ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeenVersion {
    /// The id of the write that created the version.
    pub object: ObjectId,
    /// The size of the body in bytes. It grows with each append.
    pub size: u64,
    /// A hash of the version's tags and access control list, both of which can be replaced.
    pub tagging: u64,
}

/// A precondition of a write, checked by the partition's leader.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum WriteCondition {
    /// The write is unconditional.
    #[default]
    Always,
    /// `If-None-Match: *`: the key must have no current object.
    IfAbsent,
    /// `If-Match: etag` (without quotes; `*` for any current object).
    IfMatch(String),
    /// For appends: the current object must have been created by the write with this id. The new object's
    /// body begins with the current body, and the new object keeps the current headers.
    Extends(ObjectId),
    /// Like `Extends`, but the current object must also still have the given length. The id alone is not
    /// enough: once a body has been moved, a concurrent append may add a part to it without changing the
    /// object's id.
    ExtendsAt(ObjectId, u64),
    /// The current object must still be exactly as a reader saw it: not replaced or appended to, and with the
    /// same tags and ACL.
    IfUnchanged(SeenVersion),
    /// `If-Match`, extended with further properties that the current object must have.
    IfSame {
        /// The required ETag, as in `IfMatch`.
        etag: Option<String>,
        /// The required size of the body, in bytes.
        size: Option<u64>,
        /// The required modification time, in Unix seconds.
        modified_unix_s: Option<i64>,
    },
    /// `If-Modified-Since` and `If-Unmodified-Since`, in Unix seconds. A missing object counts as not
    /// modified.
    IfModified {
        /// The current object must have been modified after this time.
        after: Option<i64>,
        /// The current object must not have been modified after this time.
        until: Option<i64>,
    },
    /// Like `IfMatch` or `IfAbsent`, but in addition nothing may have been written to or deleted from the key
    /// since a reader looked at it.
    IfNewest {
        /// The required ETag, as in `IfMatch`. `None` requires that there is no current object.
        etag: Option<String>,
        /// The id of the write that created the newest version or delete marker, or `None` if the key had
        /// neither.
        newest: Option<ObjectId>,
    },
}

impl WriteCondition {
    /// Checks the condition against the current object, given as (ETag, size, modification time in Unix
    /// milliseconds). Following RFC 9110 section 13.1 and S3, `If-Match` on a missing key fails with
    /// `NoSuchKey`. `IfSame` without an ETag also matches a missing key.
    pub fn check(&self, current: Option<(&str, u64, u64)>) -> Result<(), ObjectError> {
        let is_tag = |wanted: &str, etag: &str| wanted == "*" || wanted == etag;
        let holds = match (self, current) {
            (WriteCondition::Always, _)
            | (WriteCondition::IfAbsent | WriteCondition::IfSame { etag: None, .. }, None) => true,
            // Only the ETag is checked here. The key's partition checks `newest`.
            (WriteCondition::IfNewest { etag, .. }, _) => {
                return etag.clone().map_or(WriteCondition::IfAbsent, WriteCondition::IfMatch).check(current);
            }
            // Only the key's partition can evaluate these conditions, so they fail here.
            (WriteCondition::Extends(_) | WriteCondition::ExtendsAt(..), _)
            | (WriteCondition::IfUnchanged(_), Some(_)) => false,
            (WriteCondition::IfAbsent, Some(_)) => false,
            (
                WriteCondition::IfMatch(_) | WriteCondition::IfSame { .. } | WriteCondition::IfUnchanged(_),
                None,
            ) => return Err(ObjectError::NoSuchKey),
            (WriteCondition::IfMatch(wanted), Some((etag, ..))) => is_tag(wanted, etag),
            (WriteCondition::IfModified { after, .. }, None) => after.is_none(),
            (WriteCondition::IfModified { after, until }, Some((.., unix_ms))) => {
                let modified = i64::try_from(unix_ms / 1000).unwrap_or(i64::MAX);
                after.is_none_or(|after| modified > after) && until.is_none_or(|until| modified <= until)
            }
            (
                WriteCondition::IfSame { etag: wanted, size, modified_unix_s },
                Some((etag, bytes, unix_ms)),
            ) => {
                wanted.as_deref().is_none_or(|wanted| is_tag(wanted, etag))
                    && size.is_none_or(|size| size == bytes)
                    && modified_unix_s.is_none_or(|seconds| u64::try_from(seconds) == Ok(unix_ms / 1000))
            }
        };
        if holds { Ok(()) } else { Err(ObjectError::PreconditionFailed) }
    }
}

/// The checksum that the client announced for a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChecksumRequest {
    /// The algorithm to compute and store.
    pub algorithm: ChecksumAlgorithm,
    /// The value from the header; `None` if a trailer carries it or the server computes it.
    pub expected: Option<Vec<u8>>,
}

/// The future that [`BodySource::fill`] returns.
pub type Filling<'a> = LocalBoxFuture<'a, Result<usize, BodyError>>;

/// The decoded body of an upload. It is used as a trait object: bodies wrap each other, and generic code would be compiled for each combination.
pub trait BodySource {
    /// Reads bytes into `buf` and returns their number. Returns 0 only at the end of a complete and verified
    /// body.
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a>;

    /// Returns the checksum from the trailer. It is valid once `fill` has returned 0.
    fn trailing_checksum(&self) -> Option<(ChecksumAlgorithm, Vec<u8>)> {
        None
    }

    /// Returns whether a client sends the bytes. Only such a body can count as a slow upload.
    fn is_from_client(&self) -> bool {
        false
    }

    /// Asks the source to hold as little memory as possible from now on, because the client is slow.
    fn use_small_buffers(&mut self) {}

    /// Offers that the caller computes the SHA-256 with which the body is signed. Call this before the first
    /// `fill`. Returns true if the offer is accepted. The body is then not verified until
    /// [`BodySource::verify_sha256`] has succeeded.
    fn delegate_sha256(&mut self) -> bool {
        false
    }

    /// Compares the SHA-256 of the whole body with the signed one, after [`BodySource::delegate_sha256`] has returned true.
    fn verify_sha256(&mut self, _computed: [u8; 32]) -> Result<(), BodyError> {
        Err(BodyError::Invalid("the body has no SHA-256 to compare with".into()))
    }
}

/// An in-memory body. As with [`std::io::Read`], the bytes that were read are removed from the front of the
/// slice.
impl BodySource for &[u8] {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            let (now, later) = self.split_at(self.len().min(buf.len()));
            buf[..now.len()].copy_from_slice(now);
            *self = later;
            Ok(now.len())
        })
    }
}

/// Why a body could not be read to its end. The upload is discarded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The connection ended before the announced length.
    #[error("the body ended early")]
    Incomplete,
    /// The client was too slow.
    #[error("the body did not arrive in time")]
    Timeout,
    /// The front end rejected the body (chunk signature, payload hash, framing) and knows the S3 error.
    #[error("the body is invalid: {0}")]
    Invalid(String),
    /// Reading the source object of a copy failed.
    #[error("the source could not be read: {0}")]
    Source(Box<ObjectError>),
}

/// A PutObject request.
#[derive(Clone, Debug, Default)]
pub struct PutRequest {
    /// Bucket name.
    pub bucket: String,
    /// Key.
    pub key: String,
    /// The headers to store with the object.
    pub headers: ObjectHeaders,
    /// The operation that writes the object, as reported in notifications.
    pub created_by: Created,
    /// The sender of the request. It is only set if the bucket has notifications.
    pub requester: Option<Box<Requester>>,
    /// The lock of the new version.
    pub lock: ObjectLock,
    /// The requested encryption. `None` selects the default encryption of the bucket.
    pub encryption: Option<Encryption>,
    /// The decoded length of the body in bytes, if known. The actual length is checked against it.
    pub length: Option<u64>,
    /// The precondition of the write.
    pub condition: WriteCondition,
    /// `Content-MD5`.
    pub content_md5: Option<[u8; 16]>,
    /// The checksum from `x-amz-checksum-*`. If it is `None`, the server computes CRC64NVME, as AWS does.
    pub checksum: Option<ChecksumRequest>,
    /// The bucket's compression rules.
    pub compression: Option<Arc<CompressionRules>>,
    /// The bucket's setting for how ETags are computed.
    pub etags: ETagDigest,
}

/// The result of a successful PutObject or CompleteMultipartUpload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutOutcome {
    /// The ETag, without quotes.
    pub etag: String,
    /// The checksum that was stored with the object.
    pub checksum: Option<Checksum>,
    /// The object's size in bytes.
    pub size: u64,
    /// The modification time in Unix milliseconds.
    pub modified_unix_ms: u64,
    /// The new version; `None` if the bucket was never versioned.
    pub version: Option<VersionId>,
    /// How the body is encrypted.
    pub encryption: Option<EncryptionScheme>,
}

/// A RenameObject request.
#[derive(Clone, Debug)]
pub struct RenameRequest {
    /// Bucket name.
    pub bucket: String,
    /// The object's current key.
    pub from: String,
    /// The new key.
    pub to: String,
    /// A precondition on the object that currently has the destination key.
    pub condition: WriteCondition,
    /// The customer key, if the object is encrypted with SSE-C.
    pub customer_key: Option<CustomerKey>,
    /// An idempotency token. Requests with the same token are retries of one request.
    pub token: Option<String>,
    /// The content type of the renamed object. If `None`, the object keeps its content type.
    pub content_type: Option<String>,
    /// The sender of the request, as in [`PutRequest`].
    pub requester: Option<Box<Requester>>,
}

/// One object to delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deletion {
    /// The key.
    pub key: String,
    /// The version to remove permanently. `None` deletes the key, which keeps the key's versions in a
    /// versioned bucket.
    pub version: Option<VersionId>,
    /// A precondition, checked against `version` if that is set, and otherwise against the current version.
    pub condition: WriteCondition,
    /// The client asks to bypass governance mode.
    pub bypasses_governance: bool,
}

/// The result of a deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// The delete marker that was created, or removed if the request named its version.
    pub marker: Option<VersionId>,
}

/// A piece of a response body. Stored bytes have been verified, and may be shared with the cache.
#[derive(Clone, Debug)]
pub enum BodyBlock {
    /// Bytes in ordinary memory, such as an inline body from the metadata partition, or output that the front
    /// end has generated.
    Inline(Bytes),
    /// Bytes that were read from chunks.
    Chunk(AlignedBytes),
}

impl Deref for BodyBlock {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match self {
            BodyBlock::Inline(bytes) => bytes,
            BodyBlock::Chunk(bytes) => bytes,
        }
    }
}

impl From<BodyBlock> for Bytes {
    /// Shares the block's memory instead of copying it.
    fn from(block: BodyBlock) -> Bytes {
        match block {
            BodyBlock::Inline(bytes) => bytes,
            BodyBlock::Chunk(bytes) => Bytes::from_owner(bytes),
        }
    }
}

/// The object settings that the client specified in CreateMultipartUpload.
#[derive(Clone, Debug)]
pub struct UploadSettings {
    /// The headers of the resulting object.
    pub headers: ObjectHeaders,
    /// The lock of the resulting object.
    pub lock: ObjectLock,
    /// The encryption of the resulting object.
    pub encryption: Option<EncryptionScheme>,
    /// Whether the upload was created without encryption, and got `encryption` for a copy of an encrypted object.
    pub has_late_key: bool,
    /// The creator of the upload, as identified by the front end.
    pub initiator: String,
}

/// A CreateMultipartUpload request.
#[derive(Clone, Debug)]
pub struct CreateUploadRequest {
    /// Bucket name.
    pub bucket: String,
    /// Key.
    pub key: String,
    /// The headers to store with the object when the upload is completed.
    pub headers: ObjectHeaders,
    /// The lock of the completed object.
    pub lock: ObjectLock,
    /// The requested encryption. `None` selects the default encryption of the bucket.
    pub encryption: Option<Encryption>,
    /// From `x-amz-checksum-algorithm` and `x-amz-checksum-type`.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The creator of the upload, as identified by the front end.
    pub initiator: String,
}

/// An UploadPart request.
#[derive(Clone, Debug)]
pub struct UploadPartRequest {
    /// Bucket name.
    pub bucket: String,
    /// Key.
    pub key: String,
    /// The upload.
    pub upload: UploadId,
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// Decoded length of the body in bytes, if known.
    pub length: Option<u64>,
    /// `Content-MD5`.
    pub content_md5: Option<[u8; 16]>,
    /// `x-amz-checksum-*`.
    pub checksum: Option<ChecksumRequest>,
    /// The customer key, if the upload uses SSE-C.
    pub customer_key: Option<CustomerKey>,
    /// The bucket's compression rules.
    pub compression: Option<Arc<CompressionRules>>,
    /// The bucket's setting for how ETags are computed.
    pub etags: ETagDigest,
}

/// A part in a CompleteMultipartUpload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompletePart {
    /// The part number, from 1 to 10,000. The numbers in a request must be ascending.
    pub number: u16,
    /// The part's ETag, without quotes.
    pub etag: String,
    /// The part's checksum, if the client sends one. It must match the stored checksum.
    pub checksum: Option<(ChecksumAlgorithm, Vec<u8>)>,
}

/// A CompleteMultipartUpload request.
#[derive(Clone, Debug)]
pub struct CompleteUploadRequest {
    /// Bucket name.
    pub bucket: String,
    /// Key.
    pub key: String,
    /// The upload.
    pub upload: UploadId,
    /// The client's list of parts. Each entry is checked against the stored part.
    pub parts: Vec<CompletePart>,
    /// The precondition of the write.
    pub condition: WriteCondition,
    /// The checksum of the whole object, if the client sent it.
    pub checksum: Option<(ChecksumAlgorithm, Vec<u8>)>,
    /// Whether the client sent a checksum of a part or of the object, but no SSE-C key. An upload with SSE-C
    /// refuses such a request, because the answer would confirm a guess of the content.
    pub has_checksums_without_key: bool,
    /// The sender of the request, as in [`PutRequest`].
    pub requester: Option<Box<Requester>>,
}

/// A stored part, as ListParts shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartInfo {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The part's size in bytes.
    pub size: u64,
    /// The part's ETag, without quotes.
    pub etag: String,
    /// The time of the part's upload, in Unix milliseconds.
    pub modified_unix_ms: u64,
    /// The checksum that was stored with the part.
    pub checksum: Option<Checksum>,
}

/// A page of ListParts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartsPage {
    /// The parts, in ascending order of their numbers.
    pub parts: Vec<PartInfo>,
    /// The `after` value for the next page, or `None` if this is the last page.
    pub next: Option<u16>,
    /// The upload's algorithm and kind, if the client chose one.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
}

/// A ListMultipartUploads request.
#[derive(Clone, Debug, Default)]
pub struct ListUploadsRequest {
    /// Only keys with this prefix.
    pub prefix: String,
    /// The delimiter that groups keys into common prefixes, as in [`ListRequest`].
    pub delimiter: Option<String>,
    /// Only uploads after this key, or after this upload of the key.
    pub after: Option<(String, Option<UploadId>)>,
    /// The maximum number of entries to return.
    pub max_uploads: usize,
}

/// An upload in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadInfo {
    /// The key of the object.
    pub key: String,
    /// The upload.
    pub upload: UploadId,
    /// When the upload was created, in Unix milliseconds.
    pub initiated_unix_ms: u64,
    /// The checksum algorithm and kind that were chosen when the upload was created.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The creator of the upload, as in [`CreateUploadRequest`].
    pub initiator: String,
    /// The object's [`STORAGE_CLASS`] and [`ACL`] headers, if it has them.
    pub headers: ObjectHeaders,
}

/// A page of ListMultipartUploads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadsPage {
    /// The uploads, sorted by key and then by upload id.
    pub uploads: Vec<UploadInfo>,
    /// Common prefixes.
    pub prefixes: Vec<String>,
    /// The markers for the next page, or `None` if this is the last page.
    pub next: Option<(String, Option<UploadId>)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_on_the_time_of_a_change_count_whole_seconds() {
        let at = |unix_ms| Some(("etag", 1, unix_ms));
        for (after, until, current, holds) in [
            (Some(5), None, at(5999), false),
            (Some(5), None, at(6000), true),
            (None, Some(5), at(5999), true),
            (None, Some(5), at(6000), false),
            (Some(5), Some(7), at(6000), true),
            (Some(5), Some(7), at(8000), false),
            (Some(5), None, None, false),
            (None, Some(5), None, true),
        ] {
            let condition = WriteCondition::IfModified { after, until };
            assert_eq!(condition.check(current).is_ok(), holds, "{condition:?} {current:?}");
        }
    }
}
