//! The answer to a request that has failed.

use serde::{Deserialize, Serialize};

/// The body of every error response. Errors of MinIO's admin protocol have the same fields, with capitalized
/// names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminError {
    /// An S3 error code, such as `AccessDenied`.
    #[serde(alias = "Code")]
    pub code: String,
    /// What went wrong, in one sentence.
    #[serde(alias = "Message")]
    pub message: String,
}
