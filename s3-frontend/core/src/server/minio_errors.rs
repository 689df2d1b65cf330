//! MinIO's statuses, error codes and messages for requests that both MinIO and this server reject.
//!
//! What must hold: translating an error never turns it into a success. `test_minio_answers.py` compares these
//! rules with a real MinIO.

use super::call::Call;
use crate::protocol::http::head::{Framing, Method};
use crate::protocol::s3::error::{CLOSER_CODE, Cause, Code, S3Error};
use crate::protocol::s3::lock_headers::{BUCKET_WITHOUT_LOCK, UNTIL};
use crate::protocol::s3::route::Operation;

/// Maximum length of an error message in a header. Proxies reject responses with long heads.
const DESCRIPTION_BYTES_MAX: usize = 512;

const ACCESS_DENIED: &str = "Access Denied.";

/// Translates an error into MinIO's form if the server is in MinIO mode. Otherwise returns it unchanged.
#[cold]
pub(super) fn translate(call: &Call<'_>, mut error: S3Error) -> S3Error {
    let is_of_s3 = !matches!(call.operation, Operation::Admin | Operation::S3Control | Operation::Metrics);
    if !call.options.is_as_minio() || !is_of_s3 || error.detail(CLOSER_CODE).is_some() {
        return error;
    }
    // Form uploads and preflight requests do not count as anonymous: a form has its signature in the body,
    // and a preflight request is never signed.
    let is_anonymous =
        call.signature.is_none() && !matches!(call.operation, Operation::PostObject | Operation::Preflight);
    if error.code == Code::NoSuchBucket && is_anonymous {
        return Code::AccessDenied.with_message(ACCESS_DENIED);
    }
    replace_message(call, &mut error);
    match own_code(call, &error) {
        Some((code, name)) => S3Error { code, ..error }.with_detail(CLOSER_CODE, name),
        None => S3Error { code: usual_code(call, &error), ..error },
    }
}

/// Replaces an error's message with MinIO's wording where programs depend on that wording. Programs that use
/// MinIO's Go SDK often match on the message, because an error prints as just its message there.
fn replace_message(call: &Call<'_>, error: &mut S3Error) {
    error.message = match (error.cause, error.code) {
        // `mc rm` continues with the remaining objects only if it sees exactly this message.
        (Some(Cause::Locked), _) => "Object is WORM protected and cannot be overwritten.".into(),
        // Programs test credentials with ListBuckets and compare the whole message, so the reason goes into a
        // separate element.
        (Some(Cause::Denied), _) if call.operation == Operation::ListBuckets || call.is_from_sdk_of_minio() => {
            error.details.push(("Reason", error.message.to_string()));
            ACCESS_DENIED.into()
        }
        (Some(Cause::Denied | Cause::DeniedUnlikeMinio), _) => format!("{ACCESS_DENIED} {}", error.message).into(),
        // Terraform's MinIO provider searches the message for `ObjectLockConfiguration`, written as one word.
        _ if error.message == BUCKET_WITHOUT_LOCK => "Bucket is missing ObjectLockConfiguration".into(),
        (_, code) if error.message != code.message() => return,
        (_, Code::AccessDenied) => ACCESS_DENIED.into(),
        (_, Code::InvalidAccessKeyId) => "The Access Key Id you provided does not exist in our records.".into(),
        (_, Code::NoSuchUpload) => {
            "The specified multipart upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed.".into()
        }
        _ => return,
    };
}

/// Handles errors for which MinIO uses a code that AWS does not have, or has with a different status. Returns
/// a `Code` with the right status, and MinIO's name for the error.
fn own_code(call: &Call<'_>, error: &S3Error) -> Option<(Code, &'static str)> {
    Some(match (error.code, call.operation) {
        _ if error.cause == Some(Cause::WrongChecksum) => (Code::BadDigest, "XAmzContentChecksumMismatch"),
        (Code::InvalidPolicyDocument, _) => (Code::AccessDenied, "PostPolicyInvalidKeyName"),
        (Code::InvalidToken, _) => (Code::AccessDenied, "InvalidTokenId"),
        (Code::NoSuchObjectLockConfiguration, _)
        | (Code::InvalidBucketState, Operation::PutBucketVersioning) => {
            (Code::InvalidRequest, error.code.name())
        }
        _ => return None,
    })
}

fn usual_code(call: &Call<'_>, error: &S3Error) -> Code {
    match error.cause {
        Some(Cause::Locked | Cause::NoParts) => return Code::InvalidRequest,
        Some(Cause::InvalidChecksum) => return Code::InvalidArgument,
        Some(Cause::CopiedDeleteMarker) => return Code::MethodNotAllowed,
        Some(Cause::CopiedRangeAfterEnd) => return Code::InvalidRange,
        Some(Cause::NotXml)
            if matches!(
                call.operation,
                Operation::PutBucketLifecycleConfiguration | Operation::PutBucketVersioning
            ) =>
        {
            return error.code;
        }
        Some(Cause::NotXml | Cause::WrongChecksum | Cause::Denied | Cause::DeniedUnlikeMinio) | None => {}
    }
    let is_empty = call.head.framing() == Framing::None;
    let has_locks = call.look_at_bucket(|bucket| bucket.settings.lock.is_some()) == Some(true);
    match (call.operation, error.code) {
        (Operation::PutBucketPolicy, Code::MalformedPolicy) if is_empty => Code::MissingContentLength,
        (Operation::CompleteMultipartUpload, Code::MalformedXML) if is_empty => Code::InvalidRequest,
        (Operation::PutObjectLegalHold | Operation::PutObjectRetention, Code::MalformedXML) if !has_locks => {
            Code::InvalidRequest
        }
        (Operation::PutObjectRetention, Code::InvalidArgument)
            if has_locks && error.detail("ArgumentName") == Some(UNTIL) =>
        {
            Code::MalformedXML
        }
        (Operation::Unknown, Code::MethodNotAllowed) | (Operation::PostObject, Code::PreconditionFailed) => {
            Code::BadRequest
        }
        (Operation::PutBucketNotificationConfiguration, Code::MissingRequestBodyError) => {
            Code::MissingContentLength
        }
        (Operation::PutObjectLockConfiguration, Code::MalformedXML | Code::MissingRequestBodyError)
        | (Operation::PutBucketLifecycleConfiguration, Code::MalformedXML | Code::InvalidRequest) => {
            Code::InvalidArgument
        }
        (Operation::PutBucketVersioning, Code::MalformedXML) => Code::IllegalVersioningConfigurationException,
        (Operation::PutBucketTagging, Code::InvalidTag | Code::BadRequest)
        | (Operation::PutBucketAcl | Operation::PutObjectAcl, Code::MissingSecurityHeader)
        | (_, Code::MissingRequestBodyError) => Code::MalformedXML,
        (Operation::GetObject | Operation::HeadObject, Code::KeyTooLongError) => Code::NoSuchKey,
        (Operation::GetObjectAttributes, Code::InvalidRequest)
            if call.header("x-amz-object-attributes").is_none() =>
        {
            Code::InvalidArgument
        }
        (operation, Code::InvalidArgument) => of_argument(operation, error),
        (_, code) => code,
    }
}

fn of_argument(operation: Operation, error: &S3Error) -> Code {
    let value = error.detail("ArgumentValue").unwrap_or_default();
    match (operation, error.detail("ArgumentName").unwrap_or_default()) {
        (Operation::UploadPart | Operation::UploadPartCopy, "partNumber")
            if !matches!(value.parse::<u64>(), Ok(1..)) =>
        {
            Code::InvalidPart
        }
        (Operation::CopyObject | Operation::UploadPartCopy, "versionId") => Code::NoSuchVersion,
        (Operation::GetObject | Operation::HeadObject, "x-amz-server-side-encryption")
            if !value.is_empty() =>
        {
            Code::BadRequest
        }
        (Operation::PostObject, "key") => Code::MalformedPOSTRequest,
        (_, "x-amz-tagging") => Code::InvalidTag,
        (_, name) if name.contains("-object-lock-") => Code::InvalidRequest,
        _ => Code::InvalidArgument,
    }
}

/// Adds MinIO's error headers to the response to a HEAD. That response has no body, so MinIO's SDKs read the
/// code and the message from headers.
#[cold]
pub(super) fn with_headers(call: &Call<'_>, error: S3Error) -> S3Error {
    // An error about a MinIO extension gets the headers even in AWS mode, so that `mc` can show what to do
    // instead.
    let is_about_extension = error.detail("Header").is_some_and(|name| name.starts_with("x-minio-"));
    if call.head.method() != Method::Head || !(call.options.is_as_minio() || is_about_extension) {
        return error;
    }
    // MinIO describes no failed condition. Its SDK then supplies a message of its own, which programs compare.
    if error.code == Code::PreconditionFailed {
        return error;
    }
    let code = error.code_for_client().to_owned();
    let message: String = error.message.chars().filter(char::is_ascii).take(DESCRIPTION_BYTES_MAX).collect();
    error.with_header("x-minio-error-code", code).with_header("x-minio-error-desc", format!("\"{message}\""))
}
