//! The errors of engine operations.

use super::{BodyError, ChecksumAlgorithm, VersionId};

/// Why an operation failed. The front end maps each to an S3 error code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// No bucket of that name.
    #[error("the bucket does not exist")]
    NoSuchBucket,
    /// CreateBucket was called with a name that already exists.
    #[error("the bucket exists already")]
    BucketExists,
    /// CreateBucket would exceed the maximum number of buckets.
    #[error("the maximum number of buckets is reached")]
    TooManyBuckets,
    /// DeleteBucket was called on a bucket that still contains objects.
    #[error("the bucket is not empty")]
    BucketNotEmpty,
    /// The operation conflicts with a concurrent change, such as the removal of the bucket or a change of the
    /// same settings or record. A retry may succeed.
    #[error("another operation on this bucket is in progress")]
    OperationAborted,
    /// No current object of that key.
    #[error("the key does not exist")]
    NoSuchKey,
    /// No such version of that key.
    #[error("the version does not exist")]
    NoSuchVersion,
    /// The snapshot does not exist, or has been removed.
    #[error("the snapshot does not exist")]
    NoSuchSnapshot,
    /// The current version of the key, or the requested version, is a delete marker.
    #[error("the version is a delete marker")]
    DeleteMarker {
        /// The version id of the delete marker.
        version: VersionId,
        /// The creation time of the delete marker, in Unix milliseconds.
        modified_unix_ms: u64,
    },
    /// The body is not encrypted as the request specifies, or the request's customer key (SSE-C) is missing
    /// or wrong.
    #[error("the key is not the one that the body was encrypted with")]
    WrongKey,
    /// No master key is configured, the configured key is not the one that encrypted the data, or the request
    /// would encrypt with a key that the disks reveal.
    #[error(
        "the master key is not configured, or lies in a data folder: set MINIO_KMS_SECRET_KEY or BUCKETS_MASTER_KEYS, or accept the \
         stored key with --accept-stored-master-key; if the master key was replaced, put the former key back instead"
    )]
    NoMasterKey,
    /// The key service does not have the key that the client named, or denies access to it.
    #[error("the key service does not provide the key: {0}")]
    KeyRefused(String),
    /// The version is under retention or legal hold.
    #[error("the version is locked")]
    Locked,
    /// The request sets a lock in a bucket without object lock.
    #[error("the bucket has no object lock")]
    NoObjectLock,
    /// The other settings of the bucket do not permit this change.
    #[error("{0}")]
    InvalidBucketState(String),
    /// The precondition of the write does not hold.
    #[error("the condition does not hold")]
    PreconditionFailed,
    /// The upload never existed, or was completed or aborted.
    #[error("the upload does not exist")]
    NoSuchUpload,
    /// The part was not uploaded, or its ETag or checksum differs.
    #[error("part {number} was not uploaded or its ETag or checksum differs")]
    InvalidPart {
        /// The part number.
        number: u16,
    },
    /// Part numbers are not ascending.
    #[error("the parts are not in ascending order")]
    InvalidPartOrder,
    /// A part other than the last is smaller than 5 MiB.
    #[error("part {number} has {size} bytes, fewer than {minimum}")]
    PartTooSmall {
        /// The part number.
        number: u16,
        /// The part's size in bytes.
        size: u64,
        /// The minimum size of a part, in bytes.
        minimum: u64,
    },
    /// An append does not begin at the end of the object.
    #[error("the write offset does not match the object's size")]
    WrongOffset,
    /// An append to an object with the maximum number of parts.
    #[error("the object has the maximum number of parts")]
    TooManyParts,
    /// The idempotency token of a rename was already used for a different rename.
    #[error("the token was already used for another rename")]
    OtherRename,
    /// `Content-MD5` differs from the body's.
    #[error("the Content-MD5 differs from the body's")]
    BadDigest,
    /// `x-amz-checksum-*` differs from the body's.
    #[error("the {algorithm:?} checksum differs from the body's")]
    BadChecksum {
        /// The algorithm.
        algorithm: ChecksumAlgorithm,
    },
    /// The data exceeds a size limit, such as 5 GiB for one part or PutObject, or 48.8 TiB for one object.
    #[error("the object is larger than allowed")]
    TooLarge,
    /// The body could not be read.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// A limit is reached; the client should retry later (503 SlowDown).
    #[error("too many requests at once")]
    SlowDown,
    /// No quorum, no leader, or too many disks out of service (503 ServiceUnavailable).
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// The disks are full (507).
    #[error("no space left on the disks")]
    NoSpace,
    /// An administrative request conflicts with the current state.
    #[error("{0}")]
    Conflict(String),
    /// The bucket, or the remote store behind it, does not support the operation (501).
    #[error("{0}")]
    Unsupported(String),
    /// The store behind a gateway bucket is working, but rejects this request. The client gets the same
    /// error.
    #[error("the remote store refuses the request (HTTP {status} {code})")]
    RemoteRefusal {
        /// The HTTP status, from 400 to 499.
        status: u16,
        /// The store's error code: letters and digits.
        code: String,
    },
    /// A bug or damaged metadata (500).
    #[error("internal error: {0}")]
    Internal(String),
}

impl ObjectError {
    /// Returns the error for an attempt to remove a bucket that has snapshots.
    pub fn has_snapshots() -> ObjectError {
        let why = "The bucket has snapshots. Remove its forks and its snapshots first (`bucketsctl snapshot remove`).";
        ObjectError::InvalidBucketState(why.into())
    }

    /// Returns the error for a feature or operation that gateway buckets do not support.
    pub(crate) fn not_of_gateways(what: &str) -> ObjectError {
        ObjectError::Unsupported(format!("A gateway bucket does not support {what}."))
    }

    /// The refusal to compare checksums with those of an SSE-C upload for a client that lacks the key.
    pub(crate) fn checksums_need_key() -> ObjectError {
        ObjectError::Conflict(
            "To complete an upload with SSE-C and checksums, send its key in the headers \
             x-amz-server-side-encryption-customer-algorithm, -key and -key-MD5."
                .to_owned(),
        )
    }

    /// Returns the error for an operation that is not allowed until a live migration has finished.
    pub(crate) fn not_while_migrated(what: &str) -> ObjectError {
        ObjectError::InvalidBucketState(format!(
            "The bucket is being migrated, which does not allow {what} before `bucketsctl migrate --finish`, or on a volume of MinIO before \
             it is converted."
        ))
    }

    /// Returns the error for an append to an object in a versioned bucket.
    pub(crate) fn versions_never_change() -> ObjectError {
        let why = "Versions never change: objects of a versioned bucket cannot be appended to.";
        ObjectError::InvalidBucketState(why.into())
    }
}
