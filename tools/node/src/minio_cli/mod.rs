//! `bucketsd server`: translates MinIO's command line and environment variables into a [`NodeConfig`], and
//! formats the folders at the first start.
//!
//! Invariants:
//! - The command line determines the layout only at the first start. Afterwards the layout is read from the
//!   disks.
//! - By default, nothing that the node needs is written outside the folders, so that a container needs no
//!   other volume.
//! - Root's keys can be changed, because they are not needed to read stored data. They only authenticate the
//!   nodes at the first start, and the stored secret between the nodes is random.

mod args;
mod certificates;
mod cluster_domain;
mod defaults_mark;
mod environment;
mod error;
mod first_start;
mod formerly_ignored;
mod ignored_flags;
mod key_files;
mod layout;
mod minio_volume;
mod moved_nodes;
mod own_node;
mod rendezvous;
mod running_nodes;
mod secret;
mod settings;
#[cfg(test)]
mod tests;
mod unused_variables;
mod variables;
mod volume_checks;

pub use args::server_arguments;
pub use defaults_mark::DefaultsMark;
pub use environment::Environment;
pub(crate) use environment::newest_root_keys;
pub use error::ServerError;
pub(crate) use key_files::{
    copy_to_new_disks, master_key_on_disks, master_keys_on_disks, remove_master_keys, report_disk_changes,
    restore_master_key, rewrite_cluster_files,
};
pub(crate) use minio_volume::{former_volume, open_volume};
pub use minio_volume::{ignored_settings, static_key};
pub use settings::{Server, local_access};
pub use variables::master_key_of_variables;
pub(crate) use variables::{apply_without_server, client_options, newest_master_key};

use crate::cluster::{Addresses, CLUSTER_FILE, ClusterFile};
use crate::config::{DiskSettings, NodeConfig, tls_files};
use crate::flush_mode;
use crate::keys::credentials::{self, CREDENTIALS_FILE, Credentials, CredentialsError, Origin};
use crate::keys::master_keys::{KeySource, MASTER_KEYS_FILE};
use crate::local_disks::{self, system_dir};
use buckets_admin_api::FlushMode;
use buckets_engine::format::DiskSizes;
use buckets_ring::Endpoint;
use buckets_ring::assembly::Assembly;
use buckets_ring::endpoint::NodeAddress;
use buckets_text::text_file;
use running_nodes::{Fetched, RunningNodes};
use std::time::Duration;

/// The delay before the next attempt if no running node has sent the cluster file.
const FETCH_INTERVAL: Duration = Duration::from_secs(2);

/// The results of `Server::prepare` that are not stored in the configuration.
#[derive(Default)]
pub(crate) struct Prepared {
    /// The cluster file and topology fetched from a running node. Set if this node's folders are empty and
    /// the deployment is already running.
    pub(crate) fetched: Option<Fetched>,
    /// The new addresses of the nodes that have moved, as derived from the URLs on the command line.
    pub(crate) moved: Addresses,
}

impl Server {
    /// Finds this node's folders, formats them if this is the first start, and sets the disks and the cluster file of `config`. May wait for
    /// name servers and other nodes.
    pub(crate) fn prepare(&self, config: &mut NodeConfig) -> Result<Prepared, ServerError> {
        buckets_integrations::trust_certificates(&self.trusted);
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
        // A line that a shell would read differently could leave a guessable password, or no protection.
        if let Some(line) = self.unclear_lines.first() {
            return Err(ServerError::setting(environment::FILE_VARIABLE, line));
        }
        let node = own_node::find(&self.layout, config.listen, self.node.as_deref())?;
        let folders = self.layout.folders_of(node.as_ref());
        let is_single = self.cluster.is_none() && node.is_none();
        let refusal = |why| ServerError::setting("--flush", why);
        if !is_single {
            flush_mode::refuse_beside(config.flush, "other nodes").map_err(refusal)?;
        } else if config.flush == Some(FlushMode::Background) && minio_volume::find(&folders).is_some() {
            flush_mode::refuse_beside(config.flush, "MinIO's data in the folders").map_err(refusal)?;
        }
        let start = minio_volume::Start { folders: &folders, is_single, has_root: self.root.is_some() };
        let minio = start.prepare(|| first_start::is_due(&folders))?;
        let (mut cluster, fetched) = match (&self.cluster, &node) {
            (Some(file), _) => (Some(ClusterFile::load(file)?), None),
            (None, Some(node)) => {
                let (file, fetched) = self.prepare_cluster(config, node, &folders)?;
                (Some(file), fetched)
            }
            (None, None) => {
                if first_start::is_due(&folders) {
                    first_start::format_local(&folders, config, self.layout.coding()?, minio)?;
                    flush_mode::record(config.flush, &folders).map_err(refusal)?;
                }
                (None, None)
            }
        };
        let mark = self.defaults_mark(&folders, fetched.as_ref())?;
        self.formerly_ignored.check(mark, &folders)?;
        if mark == DefaultsMark::Missing && !self.names_origins {
            // Such a deployment has never allowed an origin by default, and an upgrade must not allow more.
            config.minio.cors_origins.clear();
        }
        let disks = folders.iter().map(|folder| folder.path().to_owned()).collect();
        let mut settings = DiskSettings { disks, node: self.node.clone(), ..DiskSettings::default() };
        let mut moved = Addresses::new();
        if let (Some(file), Some(node)) = (&mut cluster, &node) {
            let topology = match &fetched {
                Some(fetched) => fetched.topology.clone(),
                None => file.newest_topology(&folders).unwrap_or_else(|| file.topology()),
            };
            let name;
            (name, moved) = moved_nodes::find(&self.layout, node, file, &topology)?;
            settings.node = Some(name.name());
            file.addresses.extend(moved.clone());
        }
        (config.disks, config.cluster) = match cluster {
            Some(file) => settings.resolve_in(file)?,
            None => settings.resolve()?,
        };
        if let Some(cluster) = config.cluster.as_mut() {
            cluster.file.tls |= self.layout.is_https;
            cluster.file.disk_sizes = DiskSizes::OnDemand;
        }
        config.tls = tls_files(self.tls.clone(), config.cluster.as_ref())?;
        Ok(Prepared { fetched, moved })
    }

    /// Returns the deployment's mark. Marks the folders first, if this start has formatted them.
    fn defaults_mark(
        &self,
        folders: &[Endpoint],
        fetched: Option<&Fetched>,
    ) -> Result<DefaultsMark, ServerError> {
        if first_start::is_due(folders) {
            key_files::store(folders, key_files::DEFAULTS_FILE, &DefaultsMark::Third.lines())?;
        }
        // The folders of a node that joins have no mark, but the cluster file of that node has one.
        let given = self.cluster.as_ref().and_then(|file| text_file::read(file).ok());
        let cluster_text = fetched.map(|fetched| fetched.text.as_str()).or(given.as_deref());
        Ok(DefaultsMark::in_folders(folders).max(DefaultsMark::in_text(cluster_text.unwrap_or_default())))
    }

    /// Returns the cluster file, which the first start stores in the folders. If the folders are new but the
    /// deployment already exists, the file is fetched from a running node.
    fn prepare_cluster(
        &self,
        config: &NodeConfig,
        node: &NodeAddress,
        folders: &[Endpoint],
    ) -> Result<(ClusterFile, Option<Fetched>), ServerError> {
        let root = self.shared_root(config)?;
        let path = system_dir(&folders[0]).join(CLUSTER_FILE);
        let trusted = (!config.serves_http).then_some(&self.trusted[..]);
        let running =
            RunningNodes { layout: &self.layout, own: node, root: &root, region: &config.region, trusted };
        loop {
            if first_start::is_due(folders) {
                match first_start::format_node(&self.layout, node, config, &root) {
                    Ok(()) | Err(ServerError::AlreadyFounded(_)) => {}
                    // The URLs and the parity of a deployment that has grown need not suit a first start.
                    Err(ServerError::NoLayout(_)) if running.fetch(&path).is_ok() => {
                        first_start::create(folders, minio_volume::MinioData::Refuse)?;
                    }
                    Err(error) => return Err(error),
                }
            }
            if let Some(stored) = key_files::find(folders, CLUSTER_FILE) {
                return Ok((ClusterFile::load(&stored)?, None));
            }
            let formats: Vec<_> =
                local_disks::identify_all(folders).iter().filter_map(local_disks::format_on).collect();
            if formats.iter().any(|format| !format.sets.is_empty()) {
                return Err(ServerError::NoClusterFile(path));
            }
            match running.fetch(&path) {
                Ok(fetched) if formats.is_empty() => return Ok((fetched.file.clone(), Some(fetched))),
                // The node was stopped right after it formatted its new disks, so the cluster file still has
                // to be stored.
                Ok(fetched) if formats.iter().all(|format| format.deployment == fetched.file.deployment) => {
                    key_files::store(folders, CLUSTER_FILE, &fetched.text)?;
                }
                Ok(_) => return Err(ServerError::NoClusterFile(path)),
                Err(why) => {
                    tracing::warn!(
                        "this node has no data, and waits until a running node sends it the cluster file: {why}"
                    );
                    std::thread::sleep(FETCH_INTERVAL);
                }
            }
        }
    }

    /// Returns root's keys, if they were explicitly given to this node. The default credentials file is not
    /// accepted, because this node may have generated it, and the other nodes would then not have its keys.
    fn shared_root(&self, config: &NodeConfig) -> Result<Credentials, ServerError> {
        if let Some(root) = &self.root {
            return Ok(root.clone());
        }
        match credentials::find(
            |name| std::env::var(name).ok(),
            &config.credentials,
            &config.credentials_file,
        ) {
            Ok((_, Origin::File(_)))
            | Err(CredentialsError::NotFound { .. } | CredentialsError::Io { .. })
                if config.credentials.file.is_none() =>
            {
                Err(ServerError::NoRoot)
            }
            found => Ok(found?.0),
        }
    }

    /// Compares the command line with the disks that were found, and points `config` to the key files on
    /// these disks or, with MINIO_KMS_SECRET_KEY, to a master key that was generated earlier outside the disks.
    pub(crate) fn adopt(&self, config: &mut NodeConfig, assembly: &Assembly) -> Result<(), ServerError> {
        let topology = &assembly.topology;
        if let Some(node) = config.cluster.as_ref().and_then(|cluster| cluster.node.as_ref())
            && !topology.disks().any(|(.., disk)| disk.endpoint.node() == Some(node))
        {
            return Err(ServerError::RenamedNode(node.name()));
        }
        let moved = config.cluster.as_ref().map(|cluster| cluster.file.addresses.clone()).unwrap_or_default();
        for difference in self.layout.differences(topology, &moved) {
            tracing::warn!("{difference}");
        }
        let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
        let master_keys = key_files::find(&disks, MASTER_KEYS_FILE);
        // A node that was first started without `server` keeps its keys in the directory of the default
        // credentials file.
        let default = &config.credentials_file;
        let has_keys_elsewhere =
            master_keys.is_none() && (default.exists() || default.with_file_name(MASTER_KEYS_FILE).exists());
        let new = if has_keys_elsewhere {
            None
        } else {
            disks.first().map(|disk| system_dir(disk).join(CREDENTIALS_FILE))
        };
        if let Some(KeySource::Minio { stored, .. }) = &mut config.master_keys {
            *stored = Some(default.with_file_name(MASTER_KEYS_FILE))
                .filter(|path| master_keys.is_none() && path.exists());
        }
        if config.credentials.file.is_none()
            && let Some(file) = key_files::find(&disks, CREDENTIALS_FILE).or(new)
        {
            config.credentials_file = file;
        }
        Ok(())
    }
}
