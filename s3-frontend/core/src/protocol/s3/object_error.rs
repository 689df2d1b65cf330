//! Maps the engine's errors to S3 errors.

use crate::protocol::date;
use crate::protocol::limits::PUT_BYTES_MAX;
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{Cause, Code, S3Error};
use crate::protocol::s3::lock_headers::BUCKET_WITHOUT_LOCK;
use buckets_engine::api::{BodyError, ObjectError, VersionId};

impl From<ObjectError> for S3Error {
    fn from(error: ObjectError) -> S3Error {
        match error {
            ObjectError::NoSuchBucket => Code::NoSuchBucket.into(),
            ObjectError::BucketExists => Code::BucketAlreadyOwnedByYou.into(),
            ObjectError::TooManyBuckets => Code::TooManyBuckets.into(),
            ObjectError::BucketNotEmpty => Code::BucketNotEmpty.into(),
            ObjectError::OperationAborted => Code::OperationAborted.into(),
            ObjectError::NoSuchKey => Code::NoSuchKey.into(),
            ObjectError::NoSuchVersion => Code::NoSuchVersion.into(),
            ObjectError::NoSuchSnapshot => Code::NoSuchSnapshot.into(),
            ObjectError::WrongOffset => Code::InvalidWriteOffset.into(),
            ObjectError::TooManyParts => Code::TooManyParts.into(),
            ObjectError::OtherRename => Code::IdempotencyParameterMismatch.into(),
            ObjectError::WrongKey => Code::InvalidRequest
                .with_message("The provided encryption parameters did not match the ones used originally."),
            ObjectError::NoMasterKey => Code::NotImplemented.with_message(
                "This node cannot encrypt or decrypt objects, because it does not have the deployment's master key, or because that key \
                 lies in a data folder, where it protects nothing. If the master key was replaced, the operator must put the former key \
                 back; `bucketsctl info` says more. Otherwise the operator must set MINIO_KMS_SECRET_KEY (with `bucketsd server`), \
                 BUCKETS_MASTER_KEYS or master_keys, or accept the stored key with --accept-stored-master-key \
                 (BUCKETS_ACCEPT_STORED_MASTER_KEY=on).",
            ),
            ObjectError::KeyRefused(why) => Code::KmsNotFoundException.with_message(why),
            ObjectError::Locked => {
                Code::AccessDenied.with_message("Access Denied because object protected by object lock.").caused_by(Cause::Locked)
            }
            ObjectError::NoObjectLock => {
                Code::InvalidRequest.with_message(BUCKET_WITHOUT_LOCK)
            }
            ObjectError::InvalidBucketState(why) => Code::InvalidBucketState.with_message(why),
            ObjectError::DeleteMarker { version, .. } => S3Error::from(Code::NoSuchKey)
                .with_header("x-amz-delete-marker", "true")
                .with_header("x-amz-version-id", version.to_string()),
            ObjectError::PreconditionFailed => Code::PreconditionFailed.into(),
            ObjectError::NoSuchUpload => Code::NoSuchUpload.into(),
            ObjectError::InvalidPart { number } => {
                Code::InvalidPart.with_detail("PartNumber", number.to_string())
            }
            ObjectError::InvalidPartOrder => Code::InvalidPartOrder.into(),
            ObjectError::PartTooSmall { number, size, minimum } => S3Error::from(Code::EntityTooSmall)
                .with_detail("ProposedSize", size.to_string())
                .with_detail("MinSizeAllowed", minimum.to_string())
                .with_detail("PartNumber", number.to_string()),
            ObjectError::BadDigest => {
                Code::BadDigest.with_message("The Content-MD5 you specified did not match what we received.")
            }
            ObjectError::BadChecksum { algorithm } => checksum::mismatch(algorithm),
            ObjectError::TooLarge => {
                Code::EntityTooLarge.with_detail("MaxSizeAllowed", PUT_BYTES_MAX.to_string())
            }
            ObjectError::Body(BodyError::Incomplete) => Code::IncompleteBody.into(),
            ObjectError::Body(BodyError::Timeout) => Code::RequestTimeout.into(),
            ObjectError::Body(BodyError::Invalid(what)) => Code::InvalidRequest.with_message(what),
            ObjectError::Body(BodyError::Source(error)) => S3Error::from(*error),
            ObjectError::SlowDown => Code::SlowDown.into(),
            ObjectError::Unavailable(what) if what.starts_with(buckets_engine::api::EVENT_QUEUE_FULL) => {
                Code::SlowDown.with_message(what)
            }
            ObjectError::Unavailable(what) => Code::ServiceUnavailable
                .with_message(format!("{} ({what})", Code::ServiceUnavailable.message())),
            ObjectError::NoSpace => Code::InsufficientStorage.into(),
            ObjectError::Conflict(what) => Code::InvalidRequest.with_message(what),
            ObjectError::Unsupported(what) => Code::NotImplemented.with_message(what),
            ObjectError::RemoteRefusal { status, code } => S3Error::of_remote_store(status, &code),
            ObjectError::Internal(what) => {
                tracing::error!(what, "a request has failed because of a bug or damaged metadata (InternalError)");
                Code::InternalError.into()
            }
        }
    }
}

/// Converts an engine error into the S3 error for a request on an object. `version` is the version id that
/// the request specified, if any.
pub(crate) fn error_of_object(key: &str, version: Option<VersionId>, error: ObjectError) -> S3Error {
    match (&error, version) {
        (ObjectError::DeleteMarker { modified_unix_ms, .. }, Some(version)) => {
            S3Error::from(Code::MethodNotAllowed)
                .with_detail("ResourceType", "DeleteMarker")
                .with_header("Allow", "DELETE")
                .with_header("x-amz-delete-marker", "true")
                .with_header("x-amz-version-id", version.to_string())
                .with_header("Last-Modified", date::imf_fixdate(modified_unix_ms / 1000).as_str())
        }
        (ObjectError::DeleteMarker { .. } | ObjectError::NoSuchKey, _) => {
            S3Error::from(error).with_detail("Key", key)
        }
        (ObjectError::NoSuchVersion, Some(version)) => {
            S3Error::from(error).with_detail("Key", key).with_detail("VersionId", version.to_string())
        }
        _ => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_of_an_internal_error_are_not_shown() {
        let error = S3Error::from(ObjectError::Internal("secret detail".to_owned()));
        assert_eq!((error.code, error.code.status()), (Code::InternalError, 500));
        assert!(!String::from_utf8(error.to_xml("/b/k", "1", "host")).unwrap().contains("secret detail"));
    }
}
