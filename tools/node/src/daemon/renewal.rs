//! The keys of a node, which are read at startup and again after SIGHUP.
//!
//! What must hold: if a key cannot be reloaded, the previous key stays in use.

use crate::cluster::ClusterFile;
use crate::config::{ConfigFile, NodeConfig};
use crate::keys::credentials::{self, Credentials, CredentialsError, CredentialsSection, Origin};
use arc_swap::ArcSwap;
use buckets_s3::server::RootKey;
use std::error::Error;
use std::sync::Arc;

/// Returns root's credentials from the first source that has them: the environment, keys written in this
/// node's configuration, `of_cluster` (the credentials section of the shared cluster file), this node's
/// credentials file. Credentials are generated only if there is no cluster file.
pub(crate) fn root_credentials(
    config: &NodeConfig,
    of_cluster: Option<&CredentialsSection>,
) -> Result<(Credentials, Origin), CredentialsError> {
    let environment = |name: &str| std::env::var(name).ok();
    match of_cluster {
        Some(section) => {
            let section = if config.credentials.has_keys() { &config.credentials } else { section };
            credentials::find(environment, section, &config.credentials_file)
        }
        None => credentials::find_or_generate(environment, &config.credentials, &config.credentials_file),
    }
}

/// Returns whether a node without configured master keys may generate its own. The node must have no cluster
/// file, and root's credentials must be in a file outside the disks, next to which the keys are stored. A
/// container that gets its credentials from elsewhere may lose everything except its disks, and losing the
/// master keys would lose the encrypted objects.
pub(crate) fn may_create_master_keys(config: &NodeConfig, origin: &Origin) -> bool {
    let is_on_disk = config.disks.iter().any(|disk| config.credentials_file.starts_with(disk.path()));
    config.cluster.is_none() && matches!(origin, Origin::File(_) | Origin::Generated(_)) && !is_on_disk
}

pub(crate) fn root_key(root: &Credentials) -> RootKey {
    RootKey { access_key: root.access_key.clone(), secret_key: root.secret_key.clone() }
}

/// Reloads root's credentials. If that fails, the previous credentials stay in use.
pub(crate) fn renew_root_key(config: &NodeConfig, current: &ArcSwap<RootKey>) {
    match newest_root_credentials(config) {
        Ok((root, _)) if root_key(&root) == **current.load() => {}
        Ok((root, _))
            if buckets_s3::text_file::placeholder::is_in(&root.secret_key)
                && !config.placeholders().is_empty() =>
        {
            tracing::error!(
                "root's old keys stay in use: the new secret key is a placeholder, and placeholders are not expanded"
            );
        }
        Ok((root, origin)) => {
            current.store(Arc::new(root_key(&root)));
            tracing::info!(access_key = root.access_key, %origin, "root has new keys, and the old ones are rejected");
        }
        Err(error) => tracing::error!("root's old keys stay in use: {error}"),
    }
}

/// Like [`root_credentials`], but rereads the configuration files. Never generates credentials, which happens
/// only at startup.
fn newest_root_credentials(config: &NodeConfig) -> Result<(Credentials, Origin), Box<dyn Error>> {
    let own = config.path.as_deref().map(ConfigFile::load).transpose()?.unwrap_or_default().credentials;
    let cluster = config.cluster.as_ref().map(|cluster| ClusterFile::load(&cluster.file.path)).transpose()?;
    let section = match &cluster {
        Some(cluster) if !own.has_keys() => &cluster.credentials,
        _ => &own,
    };
    let file = own.file.as_ref().unwrap_or(&config.credentials_file);
    Ok(credentials::find(|name: &str| std::env::var(name).ok(), section, file)?)
}
