//! Classifies the error responses of another server, to decide whether a change is retried.
//!
//! What must hold: a change is retried indefinitely only for problems that affect the whole target, such as
//! its network, its credentials or its free space. A refusal with an unknown error code is classified by its
//! HTTP status, and is final if that status has no special meaning either.

use buckets_client_protocol::refusal;
use buckets_engine::api::ObjectError;
use buckets_s3_core::server::HttpResponse;

/// Error codes, or their suffixes, that any request can get until the server has recovered or somebody has
/// corrected a setting. A full store and a bucket in another region are treated the same way.
const OF_TARGET: [&str; 19] = [
    "AccountProblem",
    "AllAccessDisabled",
    "ExpiredToken",
    "IncorrectEndpoint",
    "InvalidAccessKeyId",
    "InvalidBucketName",
    "InvalidRegion",
    "InvalidToken",
    "InvalidTokenId",
    "NoSuchBucket",
    "NotSignedUp",
    "OperationAborted",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "ServiceUnavailable",
    "SignatureDoesNotMatch",
    "SlowDown",
    "ThrottlingException",
    "TokenRefreshRequired",
];
/// Error codes for a body that was damaged in transit. They are retried for a limited time, because an error
/// that occurs on every attempt has another cause.
const OF_TRANSFER: [&str; 4] =
    ["BadDigest", "IncompleteBody", "XAmzContentChecksumMismatch", "XAmzContentSHA256Mismatch"];
/// Error codes that identify a property of the object, other than a checksum, that the server does not
/// accept.
const OF_OBJECT: [&str; 7] = [
    "EntityTooLarge",
    "EntityTooSmall",
    "InvalidRedirectLocation",
    "InvalidTag",
    "KeyTooLongError",
    "MetadataTooLarge",
    "XMinioInvalidObjectName",
];
/// Messages that Buckets and MinIO return with `NotImplemented` if they do not have the key that encrypts
/// their objects. The failure is temporary, because their operators will add the key.
const MISSING_KEYS: [&str; 2] = ["does not have the deployment's master key", "KMS is not configured"];
/// Prefixes of the error codes after which a multipart upload cannot continue, although a new upload may
/// succeed: the key that encrypts the parts is no longer usable, or a concurrent write interfered.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html>
const OF_UPLOAD: [&str; 2] = ["KMS.", "ConditionalRequestConflict"];

/// Phrases in the error messages of Buckets, AWS and MinIO for a locked version. The error codes alone are
/// ambiguous.
const LOCKED: [&str; 2] = ["protected by object lock", LOCKED_AT_MINIO];
pub(super) const LOCKED_AT_MINIO: &str = "WORM protected";

/// Why a request has failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The same request may succeed later.
    Passing,
    /// The request may succeed later, but the refusal may concern only this object and may be permanent: a
    /// missing permission, for example.
    Doubtful,
    /// The refusal may be permanent, as for `Doubtful`. The current multipart upload cannot continue, but a
    /// new upload may succeed.
    OfUpload,
    /// The server does not have the upload any more.
    NoUpload,
    /// The request would always fail, but perhaps only because of a checksum. Servers have no common error
    /// code for an unsupported checksum algorithm.
    NotUnderstood,
    /// The request would always fail.
    Lasting,
}

impl FailureKind {
    pub(crate) fn because(self, why: impl Into<String>) -> Failure {
        Failure { kind: self, why: why.into() }
    }

    /// Whether the same request would always fail.
    pub(crate) fn is_final(self) -> bool {
        matches!(self, FailureKind::NotUnderstood | FailureKind::Lasting)
    }
}

impl Failure {
    /// Whether the request was refused because the version at the target is locked.
    pub(super) fn is_about_lock(&self) -> bool {
        LOCKED.iter().any(|locked| self.why.contains(locked))
    }

    /// Whether the request was refused because the target has no key with which it may encrypt.
    pub(super) fn is_about_missing_key(&self) -> bool {
        MISSING_KEYS.iter().any(|missing| self.why.contains(missing))
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Failure {
        FailureKind::Passing.because(error.to_string())
    }
}

impl From<String> for Failure {
    fn from(why: String) -> Failure {
        FailureKind::Passing.because(why)
    }
}

/// Extracts the outcome of a request from another server's response.
pub(crate) trait RequestOutcome {
    /// Returns the ETag of the response, including its quotes.
    fn etag(&self) -> Result<String, Failure>;
    /// Returns why the request failed. A response with status 200 can also contain an error.
    fn failure(&self) -> Failure;
}

impl RequestOutcome for HttpResponse {
    fn etag(&self) -> Result<String, Failure> {
        let etag = self.header("etag").map(str::to_owned);
        etag.ok_or_else(|| FailureKind::Doubtful.because("the response has no ETag"))
    }

    fn failure(&self) -> Failure {
        let code = self.element("Error/Code");
        let why = match &code {
            Some(code) => format!("{code}: {}", self.element("Error/Message").unwrap_or_default()),
            None if self.body.starts_with(b"This port speaks HTTPS") => {
                "it speaks HTTPS: use an https:// URL".to_owned()
            }
            None => format!("it answers with status {}", self.status),
        };
        let said = code.as_deref().unwrap_or_default();
        let kind = match (self.status, code.as_deref()) {
            (status, _) if refusal::is_full(status, said) || refusal::is_elsewhere(status, said) => {
                FailureKind::Passing
            }
            (_, Some(code)) if OF_TARGET.iter().any(|end| code.ends_with(end)) => FailureKind::Passing,
            (_, Some(code)) if OF_OBJECT.contains(&code) => FailureKind::Lasting,
            (_, Some(code)) if OF_TRANSFER.contains(&code) => FailureKind::Doubtful,
            (_, Some("NoSuchUpload")) => FailureKind::NoUpload,
            (501, _) if MISSING_KEYS.iter().any(|missing| why.contains(missing)) => FailureKind::Passing,
            (501, _) | (_, Some("InvalidArgument" | "InvalidPart" | "InvalidRequest" | "NotImplemented")) => {
                FailureKind::NotUnderstood
            }
            (401 | 407 | 408 | 429 | 502.., _) => FailureKind::Passing,
            (_, Some(code)) if OF_UPLOAD.iter().any(|begin| code.starts_with(begin)) => FailureKind::OfUpload,
            // The request is too large for the server, or for a proxy in front of it.
            (413 | 414 | 431, _) => FailureKind::Lasting,
            (..300 | 403 | 404 | 412 | 500, _) | (_, None) => FailureKind::Doubtful,
            _ => FailureKind::NotUnderstood,
        };
        kind.because(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_s3_core::protocol::s3::error::{Code, S3Error};

    #[test]
    fn only_a_missing_key_is_a_feature_that_a_server_will_have_later() {
        let failure = |error: S3Error| {
            let body = error.to_xml("/photos/key", "", "");
            HttpResponse { status: 501, body, ..HttpResponse::default() }.failure()
        };
        let of_minio = "Server side encryption specified but KMS is not configured";
        for error in [Code::NotImplemented.with_message(of_minio), ObjectError::NoMasterKey.into()] {
            assert_eq!(failure(error).kind, FailureKind::Passing);
        }
        // As Cloudflare R2, which has no tags, refuses objects with some.
        assert!(failure(S3Error::unsupported_header("x-amz-tagging")).kind.is_final());
    }

    #[test]
    fn only_what_concerns_the_whole_target_is_waited_for_without_an_end() {
        for (status, code, expected) in [
            (400, "InvalidRequestParameter", FailureKind::NotUnderstood),
            (405, "MethodNotAllowed", FailureKind::NotUnderstood),
            (409, "ExistingObjectIsFile", FailureKind::NotUnderstood),
            (413, "", FailureKind::Lasting),
            (400, "BadDigest", FailureKind::Doubtful),
            (400, "", FailureKind::Doubtful),
            (403, "AccessDenied", FailureKind::Doubtful),
            (412, "PreconditionFailed", FailureKind::Doubtful),
            (200, "InternalError", FailureKind::Doubtful),
            (400, "KMS.NotFoundException", FailureKind::OfUpload),
            (400, "KMS.ThrottlingException", FailureKind::Passing),
            (400, "XMinioAdminBucketQuotaExceeded", FailureKind::Passing),
            (403, "InvalidAccessKeyId", FailureKind::Passing),
            (403, "InvalidTokenId", FailureKind::Passing),
            (404, "NoSuchBucket", FailureKind::Passing),
            (301, "PermanentRedirect", FailureKind::Passing),
            (503, "", FailureKind::Passing),
        ] {
            let body = if code.is_empty() {
                "<html/>".to_owned()
            } else {
                format!("<Error><Code>{code}</Code></Error>")
            };
            let response = HttpResponse { status, body: body.into(), ..HttpResponse::default() };
            assert_eq!(response.failure().kind, expected, "{status} {code}");
        }
    }
}
