//! The keys of a node, which are read at startup and again after SIGHUP.
//!
//! What must hold: if a key cannot be reloaded, the previous key stays in use.

use crate::cluster::ClusterFile;
use crate::config::{ConfigFile, NodeConfig};
use crate::keys::credentials::{self, Credentials, CredentialsError, CredentialsSection, Origin};
use crate::minio_cli;
use arc_swap::ArcSwap;
use buckets_s3_core::server::RootKey;
use buckets_text::text_file::placeholder;
use std::fmt::Display;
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

/// The keys that each source of root's keys had when the node last read them without a problem. A reload
/// compares with these keys, to notice new keys in a source that the node does not use.
pub(crate) struct RootSources {
    /// Where the start has found root's keys.
    origin: Origin,
    known: WrittenKeys,
}

/// The keys in the configuration, the cluster file, the credentials file and MinIO's variables.
type WrittenKeys = [Option<Credentials>; 4];
const SOURCE_NAMES: [&str; 4] =
    ["the configuration", "the cluster file", "the credentials file", "MinIO's variables"];

impl RootSources {
    pub(crate) fn at_start(config: &NodeConfig, root: &Credentials, origin: &Origin) -> RootSources {
        let of_cluster = config.cluster.as_ref().map(|cluster| &cluster.file.credentials);
        let of_minio = (*origin == Origin::MinioEnvironment).then(|| root.clone());
        RootSources {
            origin: origin.clone(),
            known: written_keys(config, &config.credentials, of_cluster, of_minio),
        }
    }

    /// Reloads root's keys. Fails if the previous keys stay in use although a source has other keys now, or
    /// cannot be read. Never generates keys, which happens only at startup.
    pub(crate) fn renew(&mut self, config: &NodeConfig, current: &ArcSwap<RootKey>) -> Result<(), String> {
        let old_keys_stay = |error: &dyn Display| format!("root's old keys stay in use: {error}");
        let own = config.path.as_deref().map(ConfigFile::load).transpose();
        let own = own.map_err(|error| old_keys_stay(&error))?.unwrap_or_default().credentials;
        let cluster =
            config.cluster.as_ref().map(|cluster| ClusterFile::load(&cluster.file.path)).transpose();
        let of_cluster = cluster.map_err(|error| old_keys_stay(&error))?.map(|file| file.credentials);
        let of_minio = if config.is_server && self.origin != Origin::Environment {
            minio_cli::newest_root_keys().map_err(|error| old_keys_stay(&error))?
        } else {
            None
        };
        let reason = if self.origin == Origin::MinioEnvironment {
            "the node takes root's keys from MinIO's variables, and only when it starts".to_owned()
        } else {
            let section = if own.has_keys() { &own } else { of_cluster.as_ref().unwrap_or(&own) };
            let file = own.file.as_ref().unwrap_or(&config.credentials_file);
            let (root, origin) = credentials::find(|name: &str| std::env::var(name).ok(), section, file)
                .map_err(|error| old_keys_stay(&error))?;
            if root_key(&root) != **current.load() {
                if placeholder::is_in(&root.secret_key) && !config.placeholders().is_empty() {
                    return Err(old_keys_stay(
                        &"the new secret key is a placeholder, and placeholders are not expanded",
                    ));
                }
                current.store(Arc::new(root_key(&root)));
                tracing::info!(access_key = root.access_key, %origin, "root has new keys, and the old ones are rejected");
            }
            match origin {
                Origin::Configuration if own.has_keys() => {
                    "the node takes root's keys from its configuration".to_owned()
                }
                Origin::Configuration => "the node takes root's keys from its cluster file".to_owned(),
                origin => format!("the node takes root's keys from {origin}"),
            }
        };
        let newest = written_keys(config, &own, of_cluster.as_ref(), of_minio);
        let mut unused = Vec::new();
        for ((known, newest), name) in self.known.iter_mut().zip(newest).zip(SOURCE_NAMES) {
            if newest != *known && newest.as_ref().is_some_and(|keys| root_key(keys) != **current.load()) {
                unused.push(name);
            } else {
                *known = newest;
            }
        }
        if unused.is_empty() {
            Ok(())
        } else {
            Err(format!("root's new keys in {} are not in use, because {reason}", unused.join(" and ")))
        }
    }
}

/// Returns the keys of each source. `own` and `of_cluster` are the sections of the configuration and of the
/// cluster file.
fn written_keys(
    config: &NodeConfig,
    own: &CredentialsSection,
    of_cluster: Option<&CredentialsSection>,
    of_minio: Option<Credentials>,
) -> WrittenKeys {
    let keys_in = |section: &CredentialsSection| {
        Some(Credentials { access_key: section.access_key.clone()?, secret_key: section.secret_key.clone()? })
    };
    // A pipe is skipped, because it can be read only once.
    let file = Some(own.file.as_ref().unwrap_or(&config.credentials_file)).filter(|file| file.is_file());
    [keys_in(own), of_cluster.and_then(keys_in), file.and_then(|file| credentials::load(file).ok()), of_minio]
}
