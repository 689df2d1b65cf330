//! The server options that are set through MinIO's environment variables. With the default values, none has
//! any effect.

use super::console::address::ConsoleAddress;
use crate::protocol::s3::error::{Code, S3Result};
use buckets_engine::api::CompressionRules;
use buckets_identity::Caller;
use std::sync::Arc;

/// The options that `bucketsd server` reads from MinIO's environment variables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MinioOptions {
    /// The origins that are allowed where a bucket has no CORS rules, with the wildcards `*` and `?`.
    pub cors_origins: Vec<String>,
    /// Whether the default account's root user is refused, with its access keys and sessions. Requests
    /// between sites that are signed with a site's access key are exempt.
    pub refuses_root: bool,
    /// Who may read the metrics at the port for clients.
    pub metrics: MetricsAccess,
    /// Which new objects are compressed in buckets without a setting of their own.
    pub compression: Option<Arc<CompressionRules>>,
    /// Where browsers find the console.
    pub console: ConsoleAddress,
}

/// Who may read the metrics at the port for clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetricsAccess {
    /// All paths need a token.
    #[default]
    Token,
    /// No path needs a token.
    Public,
}

impl MinioOptions {
    /// Fails if the caller is root and root access is disabled. Jobs that root has started are not requests,
    /// so they keep running.
    pub fn check_root_access(&self, caller: &Caller) -> S3Result<()> {
        if self.refuses_root && caller.descends_from_default_root() {
            let message = "The root user is disabled by MINIO_API_ROOT_ACCESS=off.";
            return Err(Code::InvalidAccessKeyId.with_message(message));
        }
        Ok(())
    }
}
