//! Finds the master keys that a node's own disks reveal.

use crate::cluster::CLUSTER_FILE;
use crate::config::NodeConfig;
use crate::keys::credentials::Origin;
use crate::keys::master_keys::{self, KeySource, MASTER_KEYS_FILE};
use crate::local_disks::{self, system_dir};
use crate::minio_cli::master_keys_on_disks;
use buckets_engine::encryption::{MasterKeys, StoredKeys};
use buckets_ring::Endpoint;
use buckets_ring::assembly::Assembly;
use std::path::{Path, PathBuf};

/// The canonical paths of a node's data folders.
pub(super) struct DataFolders(Vec<PathBuf>);

impl DataFolders {
    pub(super) fn new(assembly: &Assembly) -> DataFolders {
        let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
        let folders = local_disks::ask_all(&disks, |disk| Path::new(disk.path()).canonicalize().ok());
        DataFolders(folders.into_iter().flatten().flatten().collect())
    }

    pub(super) fn contain(&self, path: &Path) -> bool {
        path.canonicalize().is_ok_and(|path| self.0.iter().any(|folder| path.starts_with(folder)))
    }
}

/// Returns the keys that `bucketsd server` has stored on the disks, and the keys of configured files that lie
/// in a data folder.
pub(super) fn find(config: &NodeConfig, assembly: &Assembly) -> StoredKeys {
    let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    let folders = DataFolders::new(assembly);
    let is_in_folder = |path: &Path| folders.contain(path);
    let configured = match &config.master_keys {
        Some(KeySource::File(path) | KeySource::OnDisk(path)) => Some(path.clone()),
        Some(KeySource::Minio { stored, .. }) => stored.clone(),
        Some(KeySource::Environment | KeySource::Command(_)) => None,
        None => Some(config.credentials_file.with_file_name(MASTER_KEYS_FILE)),
    };
    let mut files: Vec<_> = master_keys_on_disks(&disks).into_iter().map(|(_, keys)| keys).collect();
    let configured = configured.filter(|path| is_in_folder(path));
    files.extend(configured.and_then(|path| master_keys::read_with_any_mode(&path).ok()));
    if let Some(KeySource::Minio { key, .. }) = &config.master_keys
        && key.file.as_deref().is_some_and(is_in_folder)
    {
        files.extend(MasterKeys::new(vec![*key.bytes]));
    }
    let has_secret = config.cluster.as_ref().is_some_and(|cluster| is_in_folder(&cluster.file.path))
        || local_disks::ask_all(&disks, |disk| system_dir(disk).join(CLUSTER_FILE).exists())
            .contains(&Some(true));
    let has_file_of_operator = match &config.master_keys {
        Some(KeySource::File(path)) => is_in_folder(path),
        Some(KeySource::Minio { key, .. }) => key.file.as_deref().is_some_and(is_in_folder),
        _ => false,
    };
    StoredKeys {
        files,
        has_secret,
        has_only_id: config.cluster.is_none(),
        has_file_of_operator,
        are_accepted: config.accepts_stored_master_key,
    }
}

/// Returns the file in a data folder from which the node has taken root's keys, if there is one.
pub(super) fn find_root_keys(config: &NodeConfig, assembly: &Assembly, origin: &Origin) -> Option<PathBuf> {
    let file = match origin {
        Origin::File(path) | Origin::Generated(path) => path,
        Origin::Configuration if config.credentials.has_keys() => config.path.as_ref()?,
        Origin::Configuration => &config.cluster.as_ref()?.file.path,
        Origin::Environment | Origin::ClientEnvironment | Origin::MinioEnvironment => return None,
    };
    DataFolders::new(assembly).contain(file).then(|| file.clone())
}
