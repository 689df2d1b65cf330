//! The errors of STS and IAM, with the codes and HTTP statuses that AWS documents.

use crate::admin::identity_change::ChangeError;
use buckets_engine::api::ObjectError;
use buckets_identity::{IdentityError, Problem};
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use std::borrow::Cow;

/// The error of a failed STS or IAM request.
#[derive(Debug)]
pub(super) struct QueryError {
    pub(super) status: u16,
    pub(super) code: &'static str,
    pub(super) message: Cow<'static, str>,
}

pub(super) type QueryResult<T> = Result<T, QueryError>;

impl QueryError {
    pub(super) fn new(status: u16, code: &'static str, message: impl Into<Cow<'static, str>>) -> QueryError {
        QueryError { status, code, message: message.into() }
    }

    /// Returns the error for a missing or invalid parameter.
    pub(super) fn invalid(message: impl Into<Cow<'static, str>>) -> QueryError {
        QueryError::new(400, "ValidationError", message)
    }

    pub(super) fn denied(message: impl Into<Cow<'static, str>>) -> QueryError {
        QueryError::new(403, "AccessDenied", message)
    }

    pub(super) fn missing(message: impl Into<Cow<'static, str>>) -> QueryError {
        QueryError::new(404, "NoSuchEntity", message)
    }

    pub(super) fn unsigned() -> QueryError {
        QueryError::new(403, "MissingAuthenticationToken", "Request is missing Authentication Token")
    }

    pub(super) fn unknown_action(action: &str, version: &str) -> QueryError {
        let message = format!("Could not find operation {action} for version {version}");
        QueryError::new(400, "InvalidAction", message)
    }
}

impl From<IdentityError> for QueryError {
    fn from(IdentityError { problem, message }: IdentityError) -> QueryError {
        match problem {
            Problem::AccessDenied => QueryError::new(403, "AccessDenied", message),
            Problem::NoSuchEntity => QueryError::missing(message),
            Problem::EntityAlreadyExists => QueryError::new(409, "EntityAlreadyExists", message),
            Problem::DeleteConflict => QueryError::new(409, "DeleteConflict", message),
            Problem::LimitExceeded => QueryError::new(409, "LimitExceeded", message),
            Problem::MalformedPolicyDocument => QueryError::new(400, "MalformedPolicyDocument", message),
            Problem::InvalidInput => QueryError::invalid(message),
            Problem::Unreadable => QueryError::new(500, "ServiceFailure", message),
        }
    }
}

impl From<ChangeError> for QueryError {
    fn from(error: ChangeError) -> QueryError {
        match error {
            ChangeError::Refused(error) => error.into(),
            ChangeError::Store(error) => error.into(),
        }
    }
}

impl From<ObjectError> for QueryError {
    fn from(error: ObjectError) -> QueryError {
        match error {
            // A conflict here means that a limit was reached: on the number of identity records, on their
            // total size, or on the size of one record.
            ObjectError::Conflict(message) => QueryError::new(409, "LimitExceeded", message),
            error => S3Error::from(error).into(),
        }
    }
}

impl From<Code> for QueryError {
    fn from(code: Code) -> QueryError {
        S3Error::from(code).into()
    }
}

/// Maps S3's error codes to the names that STS and IAM use for the same errors.
impl From<S3Error> for QueryError {
    fn from(error: S3Error) -> QueryError {
        const INVALID_TOKEN: &str = "The security token included in the request is invalid.";
        const EXPIRED_TOKEN: &str = "The security token included in the request is expired";
        let (status, code) = match error.code {
            // A message that differs from the usual one says why the key is refused.
            Code::InvalidAccessKeyId if error.message != S3Error::from(error.code).message => {
                (403, "InvalidClientTokenId")
            }
            Code::InvalidAccessKeyId | Code::InvalidToken => {
                return QueryError::new(403, "InvalidClientTokenId", INVALID_TOKEN);
            }
            Code::ExpiredToken => return QueryError::new(403, "ExpiredToken", EXPIRED_TOKEN),
            Code::AuthorizationHeaderMalformed | Code::AuthorizationQueryParametersError => {
                (400, "IncompleteSignature")
            }
            Code::SlowDown | Code::ServiceUnavailable => (503, "ServiceUnavailable"),
            Code::InternalError => (500, "ServiceFailure"),
            Code::InvalidRequest | Code::InvalidArgument | Code::MaxMessageLengthExceeded => {
                (400, "ValidationError")
            }
            code => (code.status(), code.name()),
        };
        QueryError { status, code, message: error.message }
    }
}
