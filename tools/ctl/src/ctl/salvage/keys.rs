//! Finds the master keys for a salvage, in all places where a node may have stored them.

use super::super::CtlError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_engine::encryption::MasterKeys;
use buckets_engine::salvage::Request;
use buckets_ring::format::SYSTEM_DIR;
use buckets_tools_node::cluster::ClusterFile;
use buckets_tools_node::keys::master_keys::{self, KeySource, MASTER_KEYS_FILE, MASTER_KEYS_VARIABLE};
use buckets_tools_node::minio_cli::master_key_of_variables;
use std::path::{Path, PathBuf};

const MINIO_VARIABLE: &str = "MINIO_KMS_SECRET_KEY";
/// The name under which `bucketsd server` stores the cluster file in the node's folders.
const CLUSTER_FILE: &str = "cluster.toml";

/// Adds all available master keys and cluster secrets to `request`. Fails if keys that the operator supplied
/// are unusable. Returns the errors for unusable key files in the node's folders.
pub(super) fn add_to(
    request: &mut Request,
    file: Option<PathBuf>,
    cluster: Option<&Path>,
) -> Result<Vec<String>, CtlError> {
    let is_set = |name| std::env::var(name).ok().filter(|text| !text.is_empty());
    let load = |source| master_keys::load(&source, false).map(|keys| keys.get());
    let given = [file.map(KeySource::File), is_set(MASTER_KEYS_VARIABLE).map(|_| KeySource::Environment)];
    for source in given.into_iter().flatten() {
        request.master_keys.extend(load(source).map_err(|error| CtlError::Other(error.to_string()))?);
    }
    if let Some(text) = is_set(MINIO_VARIABLE) {
        let invalid =
            || CtlError::Other(format!("{MINIO_VARIABLE} must be NAME:KEY, with 32 bytes in Base64"));
        request.master_keys.push(parse_minio_key(&text).ok_or_else(invalid)?);
    }
    // The variables can also name a file with the key.
    request.master_keys.extend(master_key_of_variables());
    if let Some(path) = cluster {
        request.secrets.push(ClusterFile::load(path)?.secrets);
    }
    let mut faults = Vec::new();
    for system in request.folders.iter().map(|folder| folder.join(SYSTEM_DIR)) {
        let keys = system.join(MASTER_KEYS_FILE);
        let cluster = system.join(CLUSTER_FILE);
        for keys in [buckets_disk::copy_of(&keys), keys].into_iter().filter(|keys| keys.exists()) {
            match load(KeySource::OnDisk(keys)) {
                Ok(keys) => request.master_keys.extend(keys),
                Err(error) => faults.push(error.to_string()),
            }
        }
        // The cluster file's permissions are not checked, because the folder may have been copied to a USB
        // disk whose file system does not store permissions.
        if let Ok(text) = std::fs::read_to_string(&cluster) {
            request.secrets.extend(ClusterFile::parse(&cluster, &text).ok().map(|file| file.secrets));
        }
    }
    Ok(faults)
}

fn parse_minio_key(text: &str) -> Option<MasterKeys> {
    let (_name, encoded) = text.trim().trim_matches(['"', '\'']).split_once(':')?;
    MasterKeys::new(vec![STANDARD.decode(encoded).ok()?.try_into().ok()?])
}
