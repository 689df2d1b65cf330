//! The errors that terminate a backup command.

use buckets_client::AdminClientError;

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// An error from a request to the deployment that is being backed up or restored.
    #[error(transparent)]
    Server(#[from] AdminClientError),
    /// Any other error, as a message that tells the user what to do.
    #[error("{0}")]
    Other(String),
}

pub(crate) type Result<T, E = BackupError> = std::result::Result<T, E>;

pub(crate) fn fail<T>(why: impl Into<String>) -> Result<T> {
    Err(BackupError::Other(why.into()))
}
