//! `mc mb` for a local path. The real `mc` only creates the folder, and MinIO treats any folder in its data
//! folder as a bucket.
//!
//! A node cannot rely on the folder alone, because the folder may be left over from a deleted bucket. This
//! command therefore also creates a request file that asks the node to create the bucket. The node removes
//! that file once the bucket exists.

use super::arguments::Arguments;
use super::refused;
use crate::ctl::CtlError;
use buckets_ring::format::SYSTEM_DIR;
use buckets_s3_core::protocol::s3::names::is_bucket_name;
use buckets_tools_node::bucket_folders::REQUEST_PREFIX;
use buckets_tools_node::text::escape::tell;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

/// How long to wait for the node to create the bucket. The wait is limited because the node may be started
/// only after this command exits.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns whether an operand without a known alias is meant as a local path. For example, `typo/bucket` is
/// not a path unless the folder `typo` exists.
pub(super) fn is_path(operand: &str) -> bool {
    match operand.trim_end_matches('/').split_once('/') {
        Some((first, _)) => first.is_empty() || Path::new(first).is_dir(),
        None => !operand.is_empty(),
    }
}

pub(super) fn make(arguments: &Arguments, operand: &str) -> Result<(), CtlError> {
    if arguments.has("with-lock") || arguments.has("with-versioning") {
        return Err(refused("a folder has neither object lock nor versioning; write ALIAS/BUCKET"));
    }
    let failed = |error: io::Error| refused(format!("the folder cannot be created: {error}"));
    let path = std::path::absolute(operand).map_err(failed)?;
    let Some((data, name)) = bucket_of(&path) else {
        fs::create_dir_all(&path).map_err(failed)?;
        tell(format_args!(
            "mc: `{operand}` does not begin with an alias, so it is a local folder; it becomes a bucket only in the data folder of a new server"
        ));
        return Ok(());
    };
    if !is_bucket_name(name) {
        return Err(refused(format!("`{name}` is not a valid name of a bucket")));
    }
    // The folder is not created if the data folder also contains MinIO's data, because the new folder would
    // then look like one of MinIO's buckets.
    if !data.join(".minio.sys").exists() {
        fs::create_dir_all(&path).map_err(failed)?;
    }
    let request = data.join(format!("{REQUEST_PREFIX}{name}"));
    match fs::File::create_new(&request) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(failed(error)),
        _ => {}
    }
    let began = Instant::now();
    while request.exists() && began.elapsed() < WAIT_MAX {
        std::thread::sleep(POLL_INTERVAL);
    }
    if request.exists() {
        tell(format_args!("mc: `{name}` becomes a bucket as soon as `bucketsd server` is ready"));
    }
    Ok(())
}

/// Returns the node's data folder that contains `path`, and the name of the top-level subfolder on the way to
/// `path`.
fn bucket_of(path: &Path) -> Option<(&Path, &str)> {
    let folder =
        path.ancestors().find(|folder| folder.parent().is_some_and(|data| data.join(SYSTEM_DIR).is_dir()))?;
    Some((folder.parent()?, folder.file_name()?.to_str()?))
}
