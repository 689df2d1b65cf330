//! Why a document is refused.

use std::fmt;

/// The problem with a policy, worded as in AWS's error responses (`MalformedPolicy` from S3,
/// `MalformedPolicyDocument` from IAM).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// Not a JSON object.
    #[error("Policies must be valid JSON and the first byte must be '{{'")]
    NotAnObject,
    /// The text begins like a JSON object, but is not valid JSON.
    #[error("This policy contains invalid Json")]
    InvalidJson,
    /// A bucket policy exceeds the given limit in bytes.
    #[error("Normalized policy document exceeds the maximum allowed size of {0} bytes")]
    BucketPolicyTooLarge(usize),
    /// A managed policy has too many characters, or too many bytes including white space. In both cases, the
    /// field is the limit in characters.
    #[error("Cannot exceed quota for PolicySize: {0}")]
    ManagedPolicyTooLarge(usize),
    /// A policy exceeds the general size limit, and the field is that limit in characters. Or a policy from
    /// MinIO is too long to be translated, and the field is the limit in bytes.
    #[error("Maximum policy size of {0} bytes exceeded")]
    PolicyTooLarge(usize),
    /// Nodes of the last release could not read the policy. The field is the format level that the policy needs.
    #[error("This policy needs format level {0}")]
    NeedsLevel(u16),
    /// A value of the wrong JSON type.
    #[error("Invalid policy syntax.")]
    Syntax,
    /// A field that policies do not have.
    #[error("Unknown field {0}")]
    UnknownField(String),
    /// A field appears twice, or together with its `Not...` form.
    #[error("Statement/policy already has instance of {0}")]
    Duplicate(String),
    /// A required field is missing.
    #[error("Missing required field {0}")]
    Missing(&'static str),
    /// A list without values.
    #[error("Missing required field {0} cannot be empty!")]
    Empty(&'static str),
    /// A field that this kind of policy must not have.
    #[error("Policy document should not specify a {0}.")]
    Prohibited(&'static str),
    /// The version is neither 2012-10-17 nor 2008-10-17.
    #[error("The policy must contain a valid version string")]
    Version,
    /// No statements.
    #[error("Could not parse the policy: Statement is empty!")]
    NoStatement,
    /// Two statements have the same `Sid`. This is allowed only in bucket policies.
    #[error("Statement IDs (SID) in a single policy must be unique.")]
    DuplicateSid,
    /// The effect is neither `Allow` nor `Deny`.
    #[error("Invalid effect: {0}")]
    Effect(String),
    /// A principal is malformed, does not exist, or could never match a request.
    #[error("Invalid principal in policy")]
    Principal,
    /// A statement combines `Allow` with `NotPrincipal`, which would grant access to everybody except the
    /// named principals.
    #[error("Allow with NotPrincipal is not allowed.")]
    AllowNotPrincipal,
    /// An action that does not exist, or not for this kind of policy.
    #[error("Policy has invalid action")]
    Action,
    /// A resource is not a valid ARN for this policy.
    #[error("Policy has invalid resource")]
    Resource,
    /// An object action is combined with the ARN of a bucket, or a bucket action with the ARN of an object.
    #[error("Action does not apply to any resource(s) in statement")]
    NotApplicable,
    /// A condition operator that does not exist.
    #[error("Invalid Condition type : {0}")]
    Operator(String),
    /// A condition key does not exist, is not allowed in this kind of policy, or could never be present in a
    /// request.
    #[error("Policy has an invalid condition key")]
    ConditionKey,
    /// A condition key that an action does not support.
    #[error("Conditions do not apply to combination of actions and resources in statement")]
    ConditionNotApplicable,
    /// A value is neither an IP address nor a range in CIDR notation.
    #[error("Invalid IP address in Conditions")]
    IpAddress,
    /// A value that the operator cannot compare with.
    #[error("Invalid value in Conditions for operator {0}")]
    ConditionValue(String),
}

/// Why a document is refused, and where the problem is. It is displayed as, for example: `Policy has invalid
/// action (statement 2, Action): expected an action such as s3:GetObject, found "s3:GetObjects"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyError {
    /// The problem, in AWS's wording.
    pub problem: Problem,
    /// The number of the faulty statement, starting at 1; `None` if the problem concerns the whole document.
    pub statement: Option<usize>,
    /// The name of the faulty field.
    pub field: Option<&'static str>,
    /// A description of what was expected.
    pub expected: &'static str,
    /// The value that was found instead of the expected one.
    pub found: String,
}

/// The offending text in an error message is truncated to this many characters.
const FOUND_CHARS_MAX: usize = 100;

impl Problem {
    pub(crate) fn expected(self, expected: &'static str, found: impl fmt::Display) -> PolicyError {
        let found = found.to_string().chars().take(FOUND_CHARS_MAX).collect();
        PolicyError { problem: self, statement: None, field: None, expected, found }
    }
}

impl PolicyError {
    pub(crate) fn in_field(mut self, field: &'static str) -> PolicyError {
        self.field.get_or_insert(field);
        self
    }
}

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.problem)?;
        match (self.statement, self.field) {
            (Some(statement), Some(field)) => write!(f, " (statement {statement}, {field})")?,
            (Some(statement), None) => write!(f, " (statement {statement})")?,
            (None, Some(field)) => write!(f, " ({field})")?,
            (None, None) => {}
        }
        write!(f, ": expected {}, found {}", self.expected, self.found)
    }
}

impl std::error::Error for PolicyError {}
