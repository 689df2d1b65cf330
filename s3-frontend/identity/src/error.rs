//! Why a change of identities is refused.

use buckets_policy::PolicyError;

/// The kinds of errors, by the names that IAM gives them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The sender may not make this change to the record in its present state.
    AccessDenied,
    NoSuchEntity,
    EntityAlreadyExists,
    /// The entity cannot be removed because something still depends on it.
    DeleteConflict,
    MalformedPolicyDocument,
    /// A name or value that is not allowed.
    InvalidInput,
    /// A limit on a count or a size would be exceeded.
    LimitExceeded,
    /// A stored record cannot be decoded, presumably because a later version wrote it.
    Unreadable,
}

/// Why a change is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct IdentityError {
    pub problem: Problem,
    /// What is wrong, in a sentence.
    pub message: String,
}

impl Problem {
    pub(crate) fn because(self, message: impl Into<String>) -> IdentityError {
        IdentityError { problem: self, message: message.into() }
    }
}

impl From<PolicyError> for IdentityError {
    fn from(error: PolicyError) -> IdentityError {
        let problem = match error.problem {
            buckets_policy::Problem::PolicyTooLarge(_) => Problem::LimitExceeded,
            _ => Problem::MalformedPolicyDocument,
        };
        problem.because(error.to_string())
    }
}
