//! Remote stores: tiers, the buckets behind gateway buckets, and the servers from which buckets are migrated.

use super::{
    Checksum, ChecksumAlgorithm, ChecksumKind, ObjectError, ObjectHeaders, ObjectLock, RemoteParts,
    RemoteWritten, S3Content, S3Request,
};
use buckets_ring::id::BucketId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;
use std::ops::Range;

/// The storage class of objects that move to colder storage when they are not read, and move back when they
/// are read.
pub const INTELLIGENT_TIERING: &str = "INTELLIGENT_TIERING";

/// The storage classes that every deployment accepts. Unless a set or a tier is configured with such a class,
/// the class is only a label.
pub const LABELLED_CLASSES: [&str; 5] =
    ["REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", INTELLIGENT_TIERING, "GLACIER_IR"];

/// A body shorter than this is not stored on the erasure sets of its storage class, because its chunks would
/// be mostly padding. This limit does not apply to tiers. It is also the default minimum size for a
/// transition by a lifecycle rule that has no size filter.
pub const CLASS_BODY_BYTES_MIN: u64 = 128 << 10;

/// The header that identifies the original of an object that `bucketsctl migrate` has copied.
pub const MIGRATED_FROM: &str = "x-buckets-migrated-from";

/// The name prefix of the identity records that describe replication targets.
pub const REPLICATION_TARGET_PREFIX: &str = "replication-target/";

/// The maximum total number of tiers, gateway buckets and migrations.
pub const REMOTES_MAX: usize = 1000;

/// The permanent id of a remote store. It is random, and never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RemoteId(pub u64);

impl RemoteId {
    /// Returns the id of the hidden bucket that holds the records of the bodies in this remote store. Clients
    /// cannot access that bucket.
    pub(crate) fn bucket(self) -> BucketId {
        BucketId(uuid::Uuid::from_u64_pair(1, self.0))
    }

    /// Returns the id of the hidden bucket that counts the changes waiting to be mirrored to this remote
    /// store.
    pub(crate) fn bucket_of_changes(self) -> BucketId {
        BucketId(uuid::Uuid::from_u64_pair(2, self.0))
    }

    /// The reverse of [`RemoteId::bucket`].
    pub(crate) fn of_bucket(bucket: BucketId) -> Option<RemoteId> {
        let (kind, id) = bucket.0.as_u64_pair();
        (kind == 1).then_some(RemoteId(id))
    }
}

/// The relationship between a bucket and its remote store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketRemote {
    /// The bucket is a caching proxy for the remote store.
    Gateway(Gateway),
    /// The bucket is being migrated from the remote store.
    Origin(MigrationSource),
}

impl BucketRemote {
    /// Returns the id of the remote store.
    pub fn remote(self) -> RemoteId {
        let (BucketRemote::Gateway(Gateway { remote, .. })
        | BucketRemote::Origin(MigrationSource { remote, .. })) = self;
        remote
    }
}

impl super::BucketSettings {
    /// Fails for a bucket that cannot be deleted because of its remote store.
    pub fn check_has_no_remote(&self) -> Result<(), ObjectError> {
        match self.remote() {
            Some(BucketRemote::Gateway(_)) => Err(ObjectError::not_of_gateways(
                "DeleteBucket; `bucketsctl gateway remove` removes it, and leaves its objects where they are",
            )),
            Some(BucketRemote::Origin(_)) => Err(ObjectError::not_while_migrated("its removal")),
            None => Ok(()),
        }
    }
}

/// The settings of a gateway bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gateway {
    /// The remote store that holds the bucket's objects.
    pub remote: RemoteId,
    /// The size of the bucket's cache in bytes, or 0 for no cache.
    pub cache_bytes: u64,
    /// How long a cached object is served without checking whether it has changed.
    pub cache_seconds: u64,
}

/// The server from which a bucket is being migrated, and the state of the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MigrationSource {
    /// The source server.
    pub remote: RemoteId,
    /// Whether changes to the bucket are also written to the source server.
    pub mirrors: bool,
    /// Whether all keys of the source have been migrated. From then on, the source is only contacted to fetch
    /// bodies.
    pub has_all_keys: bool,
}

/// When objects of [`INTELLIGENT_TIERING`] move, and where to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntelligentTiering {
    /// The storage class, of a set or a tier, to which the objects move.
    pub class: String,
    /// An object moves once it has not been read for 1 to 1.5 times this number of days.
    pub days: u32,
}

/// The state of a version whose body is temporarily kept on the disks, although its storage class places it
/// elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreStatus {
    /// When the restored copy expires, in Unix milliseconds.
    pub until_unix_ms: u64,
    /// Whether the restore is still in progress, so that part of the body is still in a tier.
    pub is_on_its_way: bool,
}

/// The address and credentials of a remote store. The engine interprets neither string.
#[derive(Clone, PartialEq, Eq)]
pub struct RemoteAccess {
    /// The address of the store.
    pub address: String,
    /// The credentials for the store. They are stored encrypted.
    pub keys: String,
}

impl Debug for RemoteAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.address)
    }
}

/// A remote store, as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteStatus {
    /// The store's id.
    pub id: RemoteId,
    /// The storage class of a tier, or the name of the bucket that uses it.
    pub name: String,
    /// How a bucket uses the store, or `None` if the store is a tier.
    pub of_bucket: Option<BucketRemote>,
    /// See [`RemoteAccess::address`].
    pub address: String,
    /// Whether the store is a tier that is being emptied.
    pub is_draining: bool,
    /// Why the store currently cannot be used, if it is failing.
    pub failure: Option<String>,
    /// See [`Remotes::unfreed_space`].
    pub unfreed_space: Option<String>,
    /// The usage of the store, or `None` if a partition does not answer.
    pub usage: Option<RemoteUsage>,
}

/// The amount of data that the deployment has in a remote store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteUsage {
    /// For a tier, the number of bodies and packs, including those that are being written or deleted. For a
    /// migration source, the number of bodies that have yet to be fetched. For a gateway bucket, the number
    /// of cache entries.
    pub bodies: u64,
    /// The total length of the counted bodies.
    pub bytes: u64,
    /// The number of changes that are waiting to be mirrored.
    pub changes: u64,
}

/// A client for remote stores. Its methods do not block.
pub trait Remotes: Debug + Send + Sync {
    /// Sends a request, and calls `answer` exactly once, on any thread. The possible errors are `NoSuchKey`,
    /// `DeleteMarker`, `PreconditionFailed`, `Unsupported`, `InvalidPart`, `Unavailable`, and `Conflict` for
    /// a request that can never succeed. Clients may see the error messages.
    fn send(&self, remote: RemoteId, access: RemoteAccess, request: RemoteRequest, answer: RemoteAnswer);

    /// Whether the store at this [`RemoteAccess::address`] supports [`RemoteRequest::S3`].
    fn is_s3(&self, _address: &str) -> bool {
        false
    }

    /// Whether the migration source at this [`RemoteAccess::address`] may have given an intact object from
    /// `modified_unix_ms` an ETag with these bytes that is not the MD5 of the object.
    fn may_have_false_etag(&self, _address: &str, _etag: &[u8], _modified_unix_ms: u64) -> bool {
        false
    }

    /// Like [`RemoteRequest::Delete`], but for a tier. It also deletes the versions of the key that the store
    /// keeps.
    fn erase(&self, tier: RemoteId, access: RemoteAccess, key: String, answer: RemoteAnswer) {
        self.send(tier, access, RemoteRequest::Delete(key), answer);
    }

    /// Returns a description of deleted data that still takes space in a folder of a tier, if any is known.
    /// Calling this regularly keeps the information up to date.
    fn unfreed_space(&self, _tier: RemoteId, _access: RemoteAccess, _folder: String) -> Option<String> {
        None
    }

    /// Returns the migration source whose files are on this node's own disks, if there is one.
    fn volume(&self) -> Option<&dyn SourceVolume> {
        None
    }

    /// Notifies the `SourceVolume` at this address that the migrating bucket has copied up these keys, which
    /// means that it has recorded them with these versions. Calls `done` once the volume has recorded this,
    /// or has failed to record it.
    fn note_taken_over(&self, _address: &str, _keys: Vec<RemoteEntry>, done: Box<dyn FnOnce(()) + Send>) {
        done(());
    }

    /// Asks the `SourceVolume` at this address in which form the copy of one of its bodies is to be stored.
    fn plan_copy(&self, _address: &str, _key: String, _version: Option<String>, answer: CopyFormAnswer) {
        answer(Ok(CopyForm::Plain));
    }
}

/// How the copy of a body from a `SourceVolume` is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyForm {
    /// The body is copied without being compressed.
    Plain,
    /// The copy is compressed, like the original.
    Compressed {
        /// The space to reserve for the copy, in bytes.
        bytes: u64,
    },
}

/// See [`Remotes::plan_copy`].
pub type CopyFormAnswer = Box<dyn FnOnce(Result<CopyForm, ObjectError>) + Send>;

/// A migration source on the same file systems as the node's disks. Until the originals are removed, each
/// copied object takes space twice, which leaves less space for clients. The methods of this trait do not
/// block.
pub trait SourceVolume {
    /// Whether this [`RemoteAccess::address`] refers to one of the volume's buckets.
    fn has(&self, address: &str) -> bool;

    /// Whether the buckets for the volume's data are still being created. Their migrations can only begin
    /// during that phase, and only copy data after it.
    fn is_being_imported(&self) -> bool;

    /// Reserves `bytes` of space for copies. Returns `None` if the remaining space is needed for clients.
    fn reserve(&self, bytes: u64) -> Option<ReservedSpace>;
}

/// A space reservation, which is dropped once the copies have been written.
pub type ReservedSpace = Box<dyn Send>;

/// See [`Remotes::send`].
pub type RemoteAnswer = Box<dyn FnOnce(Result<RemoteReply, ObjectError>) + Send>;

/// A request to a remote store. Each request needs a bounded amount of memory, so a long body takes several
/// requests or is streamed.
#[derive(Clone, Debug)]
pub enum RemoteRequest {
    /// Fetches an object's metadata. The reply is [`RemoteReply::Object`].
    Describe {
        /// The key, relative to the prefix of the store.
        key: String,
        /// The version id, or `None` for the current version.
        version: Option<String>,
        /// The reply includes the body if the body is at most this long.
        body_bytes_max: u64,
        /// Whether to also fetch the object's tags and the sizes of its parts, which a migration needs.
        is_migrated: bool,
    },
    /// Reads a range of a body. The reply is [`RemoteReply::Bytes`].
    Read {
        /// The key, relative to the prefix of the store.
        key: String,
        /// The version id, or `None` for the current version.
        version: Option<String>,
        /// The request fails unless the object has this [`RemoteObject::token`].
        token: Option<String>,
        /// The byte range to read. It must be non-empty and lie within the body.
        range: Range<u64>,
    },
    /// Writes a whole object. The reply is the token (ETag) of the new object.
    Write(RemoteWrite, Bytes),
    /// Begins a multipart upload. The reply is the id of the upload.
    BeginUpload(RemoteWrite),
    /// Writes one part of an upload. The reply identifies the part for [`RemoteRequest::CompleteUpload`].
    WritePart {
        /// The key, relative to the prefix of the store.
        key: String,
        /// The id of the upload.
        upload: String,
        /// The index of the part, starting at 0.
        index: usize,
        /// The content of the part.
        body: Bytes,
    },
    /// Completes an upload, given its id and its parts. The reply is the token (ETag) of the new object.
    CompleteUpload(RemoteWrite, String, Vec<String>),
    /// Removes the parts of an upload.
    AbortUpload {
        /// The key, relative to the prefix of the store.
        key: String,
        /// The id of the upload.
        upload: String,
    },
    /// Deletes a key. It also succeeds if the key does not exist.
    Delete(String),
    /// Lists keys. The reply is [`RemoteReply::Page`].
    List(RemoteListing),
    /// An S3-specific request, only allowed if [`Remotes::is_s3`] is true. A read uses only the key of the
    /// `RemoteWrite`.
    S3(RemoteWrite, Box<S3Request>),
}

impl RemoteRequest {
    /// The body of an [`S3Request`].
    pub(crate) fn s3_content(&self) -> Option<&S3Content> {
        let RemoteRequest::S3(_, request) = self else { return None };
        match &**request {
            S3Request::Put(body) | S3Request::PutPart { body, .. } => Some(&body.content),
            _ => None,
        }
    }

    /// Whether the request's body is streamed, so that the request lasts as long as the body takes to arrive.
    /// Such a request does not count against the limit on concurrent requests. It is limited by the memory
    /// that it reserves, which senders share fairly.
    pub fn is_streamed(&self) -> bool {
        matches!(self.s3_content(), Some(S3Content::Streamed(_)))
    }
}

/// An object to be written.
#[derive(Clone, Debug, Default)]
pub struct RemoteWrite {
    /// The object's key.
    pub key: String,
    /// The object's headers, as in S3.
    pub headers: ObjectHeaders,
    /// The precondition of the write.
    pub condition: RemoteCondition,
    /// Whether [`RemoteRequest::Write`] fails if the store announces that a lifecycle rule will delete the
    /// object.
    pub must_not_expire: bool,
}

/// The precondition of a write to a remote store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RemoteCondition {
    /// The write is unconditional.
    #[default]
    Always,
    /// The key must not exist.
    IfAbsent,
    /// The existing object must have this token (ETag).
    IfToken(String),
}

/// A listing request to a remote store, like [`super::ListRequest`].
#[derive(Clone, Debug, Default)]
pub struct RemoteListing {
    /// Only keys with this prefix.
    pub prefix: String,
    /// The delimiter that groups keys into common prefixes.
    pub delimiter: Option<String>,
    /// Only keys and common prefixes after this one.
    pub after: Option<String>,
    /// Whether deleted keys are listed, too, and each key with all its versions.
    pub versions: bool,
    /// Whether only the key that equals the prefix is wanted. The store may then omit the other keys.
    pub is_one_key: bool,
    /// Whether all headers of the objects are wanted. Only stores with MinIO's extension list them.
    pub with_metadata: bool,
    /// The maximum number of entries. A page has at least one entry, unless there are none to list.
    pub max_keys: usize,
}

/// The answer of a remote store.
#[derive(Clone, Debug)]
pub enum RemoteReply {
    /// The request succeeded, and there is no result.
    Done,
    /// A token (ETag), or the id of an upload or a part.
    Text(String),
    /// A range of a body.
    Bytes(Bytes),
    /// An object.
    Object(Box<RemoteObject>),
    /// Entries in byte order, and whether more may follow.
    Page(Vec<RemoteEntry>, bool),
    /// A new object or part.
    Written(RemoteWritten),
    /// The id of a new upload, and the algorithm of the checksums that its parts need.
    Upload(String, Option<ChecksumAlgorithm>),
    /// The parts of an object, or `None` if the store does not track parts.
    Parts(Option<RemoteParts>),
    /// The store rejects this request, but may accept others.
    Refused {
        /// An [`ObjectError::RemoteRefusal`], for the client of a gateway bucket.
        passed_on: ObjectError,
        /// The error to use if the deployment itself sent the request.
        meaning: ObjectError,
    },
}

/// An object of a remote store.
#[derive(Clone, Debug, Default)]
pub struct RemoteObject {
    /// The size of the body in bytes.
    pub size: u64,
    /// The object's ETag in the remote store, without quotes. It changes when the body changes.
    pub token: String,
    /// The modification time in Unix milliseconds.
    pub modified_unix_ms: u64,
    /// The object's headers, as in S3.
    pub headers: ObjectHeaders,
    /// The object's version id, if it has one.
    pub version: Option<String>,
    /// The retention and legal hold that protect the object from removal.
    pub lock: ObjectLock,
    /// Whether the remote store encrypts the object.
    pub is_encrypted: bool,
    /// With SSE-KMS, the id of the object's key in the remote store.
    pub kms_key_id: Option<String>,
    /// The sizes of the parts in which the object was uploaded. Empty if the request did not ask for the sizes,
    /// or if the store does not report them.
    pub part_sizes: Vec<u64>,
    /// The object's checksum, if it has one and the request asked for it.
    pub checksum: Option<Checksum>,
    /// The algorithm and kind of the object's checksum, as reported by a listing.
    pub listed_checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The whole body, if it is short enough.
    pub body: Option<Bytes>,
}

/// An entry of the listing of a remote store.
#[derive(Clone, Debug, Default)]
pub struct RemoteEntry {
    /// The key, or the common prefix.
    pub text: String,
    /// The object, or `None` for a common prefix. Its only header is the storage class, unless the listing
    /// was requested with metadata.
    pub object: Option<RemoteObject>,
    /// In a listing of versions, all versions of the key, newest first.
    pub versions: Vec<RemoteVersion>,
}

/// A version in a remote store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteVersion {
    /// The version id, or `None` in an unversioned bucket.
    pub id: Option<String>,
    /// Whether it is a delete marker.
    pub is_delete_marker: bool,
    /// The modification time in Unix milliseconds.
    pub modified_unix_ms: u64,
}

/// What a live migration has found and done when it compared one key with its source once more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUp {
    /// The source has no change that the bucket lacks. Clients may have changed the key in the bucket.
    Settled,
    /// The source had changes that the bucket lacked. The bucket has them now, but may still be fetching
    /// bodies.
    Copied,
    /// The source has removed the key's newest version without a delete marker, and no client has changed the
    /// key in the bucket. The bucket keeps the version.
    Removed,
    /// Both sides have changed the key. The bucket's current version stays current.
    Conflict,
    /// No record tells which side has changed the key, because the key was migrated below format level 12.
    Unknown,
}
