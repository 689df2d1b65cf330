//! Removes a small file so that no crash brings it back.

use buckets_env::Env;
use std::io;
use std::path::Path;

/// Removes a file, if it exists.
pub(crate) async fn remove_durably(env: &Env, file: &Path) -> io::Result<()> {
    match env.remove_file(file).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => env.sync_dir(file.parent().unwrap_or(file)).await,
    }
}
