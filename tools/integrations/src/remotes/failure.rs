//! Classifies the failures of requests to a remote store.
//!
//! What must hold: a key counts as missing only if the store returns an error code that says so. A bare 404
//! may refer to the bucket, or come from a proxy.

use buckets_admin_api::{LEADS_TO_ITSELF, OWN_SOURCE_STATUS};
use buckets_client_protocol::{Malformed, refusal};
use buckets_engine::api::{ObjectError, RemoteReply};
use std::error::Error;

/// Maximum length of an error code. Anything longer is not treated as a code.
const CODE_BYTES_MAX: usize = 64;

/// Error codes of a 403 that mean that the store rejects the credentials or the account as a whole, rather
/// than one particular request.
const OF_ALL_REQUESTS: [&str; 11] = [
    "AccountIsDisabled",
    "AccountProblem",
    "AllAccessDisabled",
    "AuthenticationFailed",
    "ContainerDisabled",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidSecurity",
    "InvalidTokenId",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    /// The HTTP status and the store's error code. The code is empty if the store did not send one.
    #[error("{0} {1}")]
    Refused(u16, String),
    /// The connection could not be made, or it broke.
    #[error("{0}")]
    Connection(String),
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Unsupported(String),
    /// The object has changed: it is not the version that the request expected.
    #[error("the object has changed")]
    Changed,
}

impl From<Malformed> for Failure {
    fn from(_: Malformed) -> Failure {
        Failure::malformed()
    }
}

impl Failure {
    pub(super) fn refused(status: u16, code: &str) -> Failure {
        let is_code = code.len() <= CODE_BYTES_MAX && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
        Failure::Refused(status, if is_code { code.to_owned() } else { String::new() })
    }

    pub(super) fn unavailable(why: &str) -> Failure {
        Failure::Unavailable(why.to_owned())
    }

    pub(super) fn unsupported(what: &str) -> Failure {
        Failure::Unsupported(format!("The remote store of this bucket does not support {what}."))
    }

    pub(super) fn malformed() -> Failure {
        Failure::unavailable("its answer is not one of this kind of store")
    }

    pub(super) fn too_long() -> Failure {
        Failure::unavailable("it sends more than was asked for")
    }

    /// The failure to report instead of an error from a client builder, whose message may quote the
    /// credentials.
    pub(super) fn unusable_keys() -> Failure {
        Failure::unavailable("its keys are malformed, or are for another kind of store")
    }

    /// Converts an error from a service that issues temporary credentials.
    pub(super) fn of_sign_in(error: object_store::Error) -> Failure {
        let cause = Failure::within(&error).map(|cause| format!(": {}", cause.to_string().trim_end()));
        Failure::Unavailable(format!(
            "this node cannot obtain credentials for it{}",
            cause.unwrap_or_default()
        ))
    }

    fn within(error: &(dyn Error + 'static)) -> Option<Failure> {
        std::iter::successors(Some(error), |error| (*error).source())
            .find_map(|error| error.downcast_ref().cloned())
    }

    pub(super) fn has_status(&self, wanted: u16) -> bool {
        matches!(self, Failure::Refused(status, _) if *status == wanted)
    }

    /// Returns whether the store sent a 400, 403 or 404 without an error code. This happens for HEAD, whose
    /// response has no body to explain the error.
    pub(super) fn lacks_code(&self) -> bool {
        matches!(self, Failure::Refused(400 | 403 | 404, code) if code.is_empty())
    }

    /// Returns whether MinIO rejected the key or prefix as an invalid name.
    pub(super) fn is_invalid_name(&self) -> bool {
        matches!(self, Failure::Refused(400, code) if matches!(&**code, "XMinioInvalidObjectName" | "XMinioInvalidResourceName"))
    }

    /// Returns whether the store reported that the key, version or upload does not exist.
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Failure::Refused(_, code) if matches!(&**code, "NoSuchKey" | "NoSuchVersion" | "BlobNotFound" | "NoSuchUpload"))
    }

    /// Returns whether this failure could be the store's reaction to a header that it does not know.
    pub(super) fn may_be_about_a_header(&self) -> bool {
        match self {
            Failure::Refused(400, code) => {
                code.is_empty() || matches!(meaning(400, code), ObjectError::Conflict(_))
            }
            failure => failure.has_status(501),
        }
    }

    /// Converts the failure into a result for the engine. A refusal that concerns only this request becomes
    /// `RemoteReply::Refused`, so that it does not count as a failure of the store.
    pub(super) fn into_reply(self) -> Result<RemoteReply, ObjectError> {
        let Failure::Refused(status @ 400..=499, code) = self else { return Err(self.into()) };
        let meaning = meaning(status, &code);
        let is_of_request = match &meaning {
            ObjectError::Conflict(_) => true,
            ObjectError::PreconditionFailed => code == "ConditionalRequestConflict",
            ObjectError::Unavailable(_) => match status {
                400 => code.is_empty() || code.contains("Quota"),
                403 => !OF_ALL_REQUESTS.contains(&&*code),
                409 => code != "ContainerBeingDeleted",
                status => !matches!(status, 401 | 404 | 407 | 408 | OWN_SOURCE_STATUS | 429),
            },
            _ => false,
        };
        if is_of_request {
            Ok(RemoteReply::Refused { passed_on: ObjectError::RemoteRefusal { status, code }, meaning })
        } else {
            Err(meaning)
        }
    }

    /// Whether the same request may succeed in a moment.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Failure::Refused(status, code) => refusal::is_transient(*status, code),
            failure => matches!(failure, Failure::Connection(_)),
        }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Failure {
        Failure::within(&error).unwrap_or_else(Failure::malformed)
    }
}

impl From<Failure> for ObjectError {
    fn from(failure: Failure) -> ObjectError {
        match failure {
            Failure::Refused(status, code) => meaning(status, &code),
            Failure::Connection(why) | Failure::Unavailable(why) => ObjectError::Unavailable(why),
            Failure::Unsupported(what) => ObjectError::Unsupported(what),
            Failure::Changed => ObjectError::PreconditionFailed,
        }
    }
}

fn meaning(status: u16, code: &str) -> ObjectError {
    let said = if code.is_empty() { format!("HTTP {status}") } else { format!("HTTP {status} {code}") };
    let why = match (status, code) {
        (OWN_SOURCE_STATUS, "" | "MisdirectedRequest") => LEADS_TO_ITSELF,
        (_, "NoSuchKey" | "NoSuchVersion" | "BlobNotFound") => return ObjectError::NoSuchKey,
        // Requested ranges lie within the object's known size, so a 416 (range not satisfiable) means that
        // the object has changed, just as a 412 does.
        (412 | 416, _) | (_, "BlobAlreadyExists" | "ConditionalRequestConflict") => {
            return ObjectError::PreconditionFailed;
        }
        (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => {
            return ObjectError::Conflict(format!(
                "the remote store has archived the object; restore it there ({said})"
            ));
        }
        // The error code does not identify the invalid part, so the part number is reported as 0.
        (_, "InvalidPart") => return ObjectError::InvalidPart { number: 0 },
        (501, _) => {
            return ObjectError::Unsupported(format!(
                "The remote store does not support this request ({said})."
            ));
        }
        (_, "NoSuchBucket" | "ContainerNotFound" | "ContainerBeingDeleted" | "ContainerDisabled") => {
            "its bucket does not exist"
        }
        _ if refusal::is_full(status, code) => "it is full",
        (429, _) | (_, "SlowDown" | "SlowDownRead" | "SlowDownWrite" | "ServerBusy") => {
            "it throttles requests"
        }
        (_, "RequestTimeTooSkewed") => "its clock and that of this node differ",
        _ if refusal::is_elsewhere(status, code) => "its bucket is in another region or at another endpoint",
        (401 | 403, _)
        | (_, "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired" | "InvalidAuthenticationInfo") => {
            "it refuses the keys"
        }
        // Azure discards the blocks of an upload when another write to the same key completes.
        (_, "NoSuchUpload" | "InvalidBlockList") => "it has lost the parts of the upload",
        (
            _,
            "BadDigest"
            | "XAmzContentChecksumMismatch"
            | "IncompleteBody"
            | "RequestTimeout"
            | "OperationAborted",
        ) => "the request did not arrive whole and in time",
        (400 | 405 | 409 | 411 | 413, _) if !code.is_empty() => {
            return ObjectError::Conflict(format!("the remote store refuses the request ({said})"));
        }
        (500.., _) => "it has failed",
        _ => "its answer is unexpected",
    };
    ObjectError::Unavailable(format!("{why} ({said})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_three_services_have_their_causes() {
        for (status, code, expected) in [
            (404, "NoSuchKey", "the key does not exist"),
            (404, "BlobNotFound", "the key does not exist"),
            (404, "", "unavailable: its answer is unexpected (HTTP 404)"),
            (404, "NoSuchBucket", "unavailable: its bucket does not exist"),
            (404, "ContainerNotFound", "unavailable: its bucket does not exist"),
            (421, "", "unavailable: its address leads to this deployment itself"),
            (503, "SlowDown", "unavailable: it throttles"),
            (503, "ServerBusy", "unavailable: it throttles"),
            (429, "", "unavailable: it throttles"),
            (507, "XMinioStorageFull", "unavailable: it is full"),
            (403, "QuotaExceeded", "unavailable: it is full"),
            (400, "ExpiredToken", "unavailable: it refuses the keys"),
            (400, "XAmzContentChecksumMismatch", "unavailable: the request did not arrive whole"),
            (301, "PermanentRedirect", "unavailable: its bucket is in another region"),
            (409, "BlobAlreadyExists", "the condition does not hold"),
            (409, "BlobArchived", "the remote store has archived"),
            (403, "InvalidObjectState", "the remote store has archived"),
            (400, "MetadataTooLarge", "the remote store refuses the request"),
            (500, "see http://a/?sig=b", "unavailable: it has failed (HTTP 500)"),
        ] {
            let text = ObjectError::from(Failure::refused(status, code)).to_string();
            assert!(text.starts_with(expected), "{status} {code}: {text}");
        }
    }
}
