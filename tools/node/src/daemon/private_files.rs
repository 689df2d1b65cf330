//! Refuses a start while every user of the machine can read a file with which nodes authenticate each other.

use super::DaemonError;
use crate::config::NodeConfig;
use buckets_ring::format::SYSTEM_DIR;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The permission bit that lets every user enter a folder.
const MODE_OTHERS_ENTER: u32 = 0o001;

/// Checks the cluster file and the key for TLS between nodes. Two kinds of files are left out: a cluster file
/// in a data folder, whose file system may have no permissions, and a key in MinIO's folder of certificates,
/// which containers usually get as a mount that only they see.
pub(super) fn check(config: &NodeConfig) -> Result<(), DaemonError> {
    let cluster = config.cluster.as_ref().map(|cluster| &cluster.file);
    let cluster =
        cluster.filter(|file| !file.path.parent().is_some_and(|folder| folder.ends_with(SYSTEM_DIR)));
    let tls = config.tls.as_ref().filter(|files| !files.is_minio_folder());
    let files =
        [cluster.map(|file| (&file.path, file.exposure())), tls.map(|tls| (&tls.key, tls.exposure()))];
    for (path, exposure) in files.into_iter().flatten() {
        if let Some(exposure) = exposure
            && is_reachable_by_others(path)
        {
            return Err(DaemonError::Setup(exposure));
        }
    }
    Ok(())
}

/// Returns whether every user may enter all folders above the file.
fn is_reachable_by_others(file: &Path) -> bool {
    let may_enter = |folder: &Path| {
        folder.metadata().is_ok_and(|metadata| metadata.permissions().mode() & MODE_OTHERS_ENTER != 0)
    };
    file.canonicalize().is_ok_and(|file| file.ancestors().skip(1).all(may_enter))
}
