//! The responses of MinIO's admin API. Errors are JSON documents with a code. Programs compare these codes,
//! so some of MinIO's codes are reproduced here.

use super::encryption::BodyKey;
use crate::admin::Refused;
use crate::admin::identity_change::ChangeError;
use crate::terminal_text;
use buckets_engine::api::ObjectError;
use buckets_identity::{IdentityError, Problem};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::response::{RequestContext, Response};
use buckets_s3_core::server::streams::live_requests::RequestStream;
use buckets_text::text_file::json::check_names;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The answer to a request that succeeds.
pub(super) enum Answer {
    /// An empty response with status 200.
    Done,
    /// An empty response with status 204, which some clients require.
    NoContent,
    /// An empty response with a header which reports that a setting took effect without a restart.
    Applied,
    Json(Vec<u8>),
    Zip(Vec<u8>),
    /// JSON that clients expect to be encrypted with the sender's secret key. If a key was derived for the
    /// request body, it is reused, because key derivation is slow.
    Encrypted(Vec<u8>, Option<Box<BodyKey>>),
    /// A stream of traced client requests or other lines. It is sent until its source has no more lines, the
    /// sender disconnects or loses permission, or the time limit for streams is reached.
    Requests(Box<RequestStream>),
    /// A JSON body, and the value of the `Set-Cookie` header.
    JsonWithCookie(Vec<u8>, String),
}

impl Answer {
    pub(super) fn json(answer: &impl Serialize) -> Answer {
        Answer::Json(to_json(answer))
    }

    pub(super) fn encrypted(answer: &impl Serialize, key: Option<Box<BodyKey>>) -> Answer {
        Answer::Encrypted(to_json(answer), key)
    }
}

/// Why a request is refused.
#[derive(Debug)]
pub(super) struct Refusal {
    status: u16,
    code: &'static str,
    message: String,
}

pub(super) type MinioResult<T = Answer> = Result<T, Refusal>;

/// Status and code of an error.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ErrorCode(u16, &'static str);

pub(super) const INVALID_ARGUMENT: ErrorCode = ErrorCode(400, "XMinioAdminInvalidArgument");
pub(super) const NO_SUCH_USER: ErrorCode = ErrorCode(404, "XMinioAdminNoSuchUser");
pub(super) const NO_SUCH_GROUP: ErrorCode = ErrorCode(404, "XMinioAdminNoSuchGroup");
pub(super) const NO_SUCH_POLICY: ErrorCode = ErrorCode(404, "XMinioAdminNoSuchPolicy");
pub(super) const NO_SUCH_SERVICE_ACCOUNT: ErrorCode = ErrorCode(404, "XMinioInvalidIAMCredentials");
pub(super) const NO_SUCH_CONFIGURATION: ErrorCode = ErrorCode(404, "XMinioAdminNoSuchConfigTarget");
pub(super) const CONFIG_ERROR: ErrorCode = ErrorCode(400, "XMinioConfigError");
pub(super) const NO_SUCH_TIER: ErrorCode = ErrorCode(404, "XMinioAdminTierNotFound");
pub(super) const NO_SUCH_TARGET: ErrorCode = ErrorCode(404, "XMinioAdminRemoteTargetNotFoundError");
pub(super) const TIER_EXISTS: ErrorCode = ErrorCode(409, "XMinioAdminTierAlreadyExists");
pub(super) const KEY_NOT_ALLOWED: ErrorCode = ErrorCode(400, "XMinioIAMServiceAccountNotAllowed");
pub(super) const GROUP_NOT_EMPTY: ErrorCode = ErrorCode(400, "XMinioAdminGroupNotEmpty");
pub(super) const POLICY_IN_USE: ErrorCode = ErrorCode(400, "XMinioIAMPolicyInUse");
pub(super) const POLICY_UNCHANGED: ErrorCode = ErrorCode(400, "XMinioAdminPolicyChangeAlreadyApplied");
/// The operation is valid, but conflicts with the current state.
pub(super) const CONFLICT: ErrorCode = ErrorCode(409, "OperationAborted");
/// Clients that receive this error retry with an older version of the protocol.
pub(super) const VERSION_MISMATCH: ErrorCode = ErrorCode(426, "XMinioAdminVersionMismatch");
pub(super) const NOT_IMPLEMENTED: ErrorCode = ErrorCode(501, "NotImplemented");

impl ErrorCode {
    pub(super) fn with_message(self, message: impl Into<String>) -> Refusal {
        let ErrorCode(status, code) = self;
        let message = match self.compared_text() {
            Some(text) => format!("{text} {}", message.into()).trim_end().to_owned(),
            None => message.into(),
        };
        Refusal { status, code, message }
    }

    /// Returns the fixed text with which messages for this error code must begin, if any. Programs such as
    /// MinIO's Terraform provider recognize the error by this text, not by the code.
    fn compared_text(self) -> Option<&'static str> {
        Some(match self {
            NO_SUCH_USER => "The specified user does not exist.",
            NO_SUCH_GROUP => "The specified group does not exist.",
            NO_SUCH_POLICY => "The canned policy does not exist.",
            NO_SUCH_TIER => "Specified remote tier was not found.",
            NO_SUCH_TARGET => "The remote target does not exist.",
            KEY_NOT_ALLOWED => "Specified service account action is not allowed:",
            NO_SUCH_SERVICE_ACCOUNT => {
                "The specified service account is not found (Specified service account does not exist)"
            }
            _ => return None,
        })
    }
}

impl Refusal {
    /// Converts a `NoSuchEntity` error into MinIO's error for a missing user. Use it for requests in which
    /// only a user can be missing.
    pub(super) fn about_user(self) -> Refusal {
        if self.code == "NoSuchEntity" { NO_SUCH_USER.with_message(self.message) } else { self }
    }
}

impl From<S3Error> for Refusal {
    fn from(error: S3Error) -> Refusal {
        let code = ErrorCode(error.code.status(), error.code.name());
        // Programs look for the words "Access Denied", so the message must begin with them.
        if error.code == Code::AccessDenied && !error.message.starts_with("Access Denied") {
            code.with_message(format!("Access Denied. {}", error.message))
        } else {
            code.with_message(error.message)
        }
    }
}

impl From<ObjectError> for Refusal {
    fn from(error: ObjectError) -> Refusal {
        S3Error::from(error).into()
    }
}

impl From<Refused> for Refusal {
    fn from(Refused { status, error }: Refused) -> Refusal {
        match status {
            400 | 404 => INVALID_ARGUMENT.with_message(error.message),
            403 => Code::AccessDenied.with_message(error.message).into(),
            409 => CONFLICT.with_message(error.message),
            _ => Code::ServiceUnavailable.with_message(error.message).into(),
        }
    }
}

impl From<ChangeError> for Refusal {
    fn from(error: ChangeError) -> Refusal {
        let error = match error {
            ChangeError::Store(error) => return error.into(),
            ChangeError::Refused(error) => error,
        };
        let code = match error.problem {
            Problem::AccessDenied => ErrorCode(403, "AccessDenied"),
            Problem::NoSuchEntity => ErrorCode(404, "NoSuchEntity"),
            Problem::EntityAlreadyExists => ErrorCode(409, "EntityAlreadyExists"),
            Problem::DeleteConflict => ErrorCode(409, "DeleteConflict"),
            Problem::LimitExceeded => ErrorCode(409, "LimitExceeded"),
            Problem::MalformedPolicyDocument => ErrorCode(400, "MalformedPolicyDocument"),
            Problem::InvalidInput => INVALID_ARGUMENT,
            Problem::Unreadable => ErrorCode(500, "InternalError"),
        };
        code.with_message(error.message)
    }
}

/// Returns an error converter that reports `problem` with MinIO's error code `code`, and converts other
/// errors as usual.
pub(super) fn coded(problem: Problem, code: ErrorCode) -> impl Fn(ChangeError) -> Refusal {
    move |error| match error {
        ChangeError::Refused(IdentityError { problem: found, message }) if found == problem => {
            code.with_message(message)
        }
        error => error.into(),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ErrorDocument<'a> {
    code: &'a str,
    message: &'a str,
    resource: &'a str,
    request_id: &'a str,
    host_id: &'a str,
}

impl Refusal {
    pub(super) fn message(&self) -> &str {
        &self.message
    }

    /// Builds the JSON error response. `path` is the path of the request.
    pub(super) fn response(&self, context: &RequestContext<'_>, path: &str) -> Response {
        let document = ErrorDocument {
            code: self.code,
            message: &terminal_text::line(&self.message),
            resource: path,
            request_id: context.request_id,
            host_id: context.host_id,
        };
        Response::document(context.start_response(self.status), "application/json", to_json(&document))
    }
}

/// Reads the JSON of a request.
pub(super) fn parse<T: DeserializeOwned>(json: &[u8]) -> MinioResult<T> {
    // `mc` embeds a key's policy file verbatim in the request. Parsing would silently drop one of two fields
    // with the same name in that policy, so duplicate field names are rejected first.
    let parsed = check_names(json).and_then(|()| serde_json::from_slice(json));
    parsed.map_err(|error| INVALID_ARGUMENT.with_message(format!("The JSON is not valid: {error}.")))
}

/// Whether a user, group or key is enabled, as requests and responses express it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    #[default]
    #[serde(alias = "", alias = "on")]
    Enabled,
    #[serde(alias = "off")]
    Disabled,
}

impl Status {
    pub(super) fn from_disabled(is_disabled: bool) -> Status {
        if is_disabled { Status::Disabled } else { Status::Enabled }
    }

    pub(super) fn parse(text: &str) -> MinioResult<Status> {
        match text {
            "enabled" | "on" => Ok(Status::Enabled),
            "disabled" | "off" => Ok(Status::Disabled),
            _ => Err(INVALID_ARGUMENT
                .with_message(format!("The status is either enabled or disabled (found {text:?})."))),
        }
    }
}
