//! The errors of the admin API, with their statuses and codes.

use super::identity_change::ChangeError;
use buckets_admin_api::AdminError;
use buckets_engine::api::ObjectError;
use buckets_identity::{IdentityError, Problem};
use buckets_s3_core::protocol::s3::error::{Code, S3Error};

/// Why a request was refused.
pub(crate) struct Refused {
    pub(super) status: u16,
    pub(super) error: AdminError,
}

pub(super) type AdminResult<T> = Result<T, Refused>;

impl Refused {
    pub(crate) fn message(self) -> String {
        self.error.message
    }
}

impl From<S3Error> for Refused {
    fn from(error: S3Error) -> Refused {
        let status = error.code.status();
        let code = error.code.name().to_owned();
        Refused { status, error: AdminError { code, message: error.message.to_string() } }
    }
}

impl From<ObjectError> for Refused {
    fn from(error: ObjectError) -> Refused {
        // Return only the reason. The conversion to `S3Error` would prefix it with AWS's standard message,
        // which is meant for S3 clients.
        if let ObjectError::Unavailable(message) = error {
            let code = Code::ServiceUnavailable;
            let error = AdminError { code: code.name().to_owned(), message };
            return Refused { status: code.status(), error };
        }
        let is_conflict = matches!(error, ObjectError::Conflict(_));
        let refused = Refused::from(S3Error::from(error));
        Refused { status: if is_conflict { 409 } else { refused.status }, ..refused }
    }
}

impl From<ChangeError> for Refused {
    fn from(error: ChangeError) -> Refused {
        let error = match error {
            ChangeError::Store(error) => return error.into(),
            ChangeError::Refused(error) => error,
        };
        let (status, code) = match error.problem {
            Problem::AccessDenied => (403, "AccessDenied"),
            Problem::NoSuchEntity => (404, "NoSuchEntity"),
            Problem::EntityAlreadyExists => (409, "EntityAlreadyExists"),
            Problem::DeleteConflict => (409, "DeleteConflict"),
            Problem::LimitExceeded => (409, "LimitExceeded"),
            Problem::MalformedPolicyDocument => (400, "MalformedPolicyDocument"),
            Problem::InvalidInput => (400, "InvalidInput"),
            Problem::Unreadable => (500, "InternalError"),
        };
        Refused { status, error: AdminError { code: code.to_owned(), message: error.message } }
    }
}

pub(super) fn missing(message: String) -> Refused {
    ChangeError::Refused(IdentityError { problem: Problem::NoSuchEntity, message }).into()
}

/// The error for a name that is taken, in the words that IAM uses. `noun` begins the sentence.
pub(super) fn name_taken(noun: &str, name: &str) -> Refused {
    let message = format!("{noun} with name {name} already exists.");
    ChangeError::Refused(IdentityError { problem: Problem::EntityAlreadyExists, message }).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn administrators_only_get_the_reason() {
        let refused = Refused::from(ObjectError::Unavailable("start node n1".to_owned()));
        let AdminError { code, message } = refused.error;
        assert_eq!((refused.status, &*code, &*message), (503, "ServiceUnavailable", "start node n1"));
    }
}
