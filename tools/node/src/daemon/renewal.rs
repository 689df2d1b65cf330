//! The keys and certificates of a node: read at its start, and again after SIGHUP.
//!
//! What must hold: if something cannot be read again, the former one stays in use.

use crate::cluster::ClusterFile;
use crate::config::{ConfigFile, NodeCluster, NodeConfig};
use crate::keys::credentials::{self, Credentials, CredentialsError, CredentialsSection, Origin};
use crate::keys::https::{self, CertificateFiles, HttpsFilesError};
use crate::keys::tls::TlsFilesError;
use crate::text::age::unix_ms;
use arc_swap::{ArcSwap, ArcSwapOption};
use buckets_peer::{SharedSecrets, Tls};
use buckets_ring::format::SYSTEM_DIR;
use buckets_s3::server::RootKey;
use buckets_s3::text_file;
use buckets_tls::ServedCertificates;
use std::error::Error;
use std::sync::Arc;

/// If a certificate expires in fewer days, a warning is logged.
const DAYS_LEFT_MIN: u64 = 14;

/// Loads the certificates for connections to other nodes.
pub(crate) fn tls(config: &NodeConfig) -> Result<Option<Tls>, TlsFilesError> {
    let Some(files) = &config.tls else { return Ok(None) };
    if let Some(exposure) = files.exposure() {
        tracing::warn!("{exposure}");
    }
    let own = config.cluster.as_ref().and_then(|cluster| cluster.node.as_ref());
    let tls = files.load(own.map(|node| node.host.as_str()))?;
    if let Some(days) = days_left(&tls).filter(|days| *days < DAYS_LEFT_MIN) {
        tracing::warn!(
            "tls.certificate: {} or an intermediate certificate expires in {days} days; issue a new one and send SIGHUP",
            files.certificate.display()
        );
    }
    Ok(Some(tls))
}

/// Root's credentials. `of_cluster`: those of the cluster file, which all nodes have. Only keys in this node's own configuration come before them.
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

/// Whether a node without configured master keys makes its own. Only where its credentials are in a file: a container that gets them from
/// elsewhere may lose everything but its disks, and encrypted objects with the keys.
pub(crate) fn may_create_master_keys(config: &NodeConfig, origin: &Origin) -> bool {
    let is_on_disk = config.disks.iter().any(|disk| config.credentials_file.starts_with(disk.path()));
    config.cluster.is_none() && matches!(origin, Origin::File(_) | Origin::Generated(_)) && !is_on_disk
}

pub(crate) fn root_key(root: &Credentials) -> RootKey {
    RootKey { access_key: root.access_key.clone(), secret_key: root.secret_key.clone() }
}

/// Reads root's credentials again. If that fails, the former ones stay in use.
pub(crate) fn renew_root_key(config: &NodeConfig, current: &ArcSwap<RootKey>) {
    match newest_root_credentials(config) {
        Ok((root, _)) if root_key(&root) == **current.load() => {}
        Ok((root, origin)) => {
            current.store(Arc::new(root_key(&root)));
            tracing::info!(access_key = root.access_key, %origin, "root has new keys, and the old ones are rejected");
        }
        Err(error) => tracing::error!("root's old keys stay in use: {error}"),
    }
}

/// As [`root_credentials`], from the files as they are now. New ones are only generated at the start.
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

/// Reads the secrets of the cluster file again. If that fails, the former ones stay in use.
pub(crate) fn renew_secrets(cluster: &NodeCluster, current: &SharedSecrets) {
    match ClusterFile::load(&cluster.file.path) {
        Ok(file) if file.secrets == *current.load() => {}
        Ok(file) => {
            let accepts_other = file.secrets.other.is_some();
            current.replace(file.secrets);
            tracing::info!(
                accepts_other,
                "new connections between nodes use the new secret from the cluster file"
            );
        }
        Err(error) => tracing::error!("the deployment's old secret stays in use: {error}"),
    }
}

/// Reads the text of the cluster file if the node keeps that on its disks: a node that has lost all of them needs it from another one. No other
/// cluster file is handed out, because its secret must not be on the disks.
pub(crate) fn renew_cluster_text(config: &NodeConfig, current: &ArcSwapOption<String>) {
    let Some(path) = config.cluster.as_ref().map(|cluster| &cluster.file.path) else { return };
    if path.parent().is_some_and(|directory| directory.ends_with(SYSTEM_DIR))
        && let Ok(text) = text_file::read(path)
        && ClusterFile::parse(path, &text).is_ok()
    {
        current.store(Some(Arc::new(text)));
    }
}

/// Reloads the certificates. If that fails, the former ones stay in use.
pub(crate) fn renew(config: &NodeConfig, current: &Tls) {
    match tls(config) {
        Ok(Some(newer)) => {
            current.renew(&newer);
            tracing::info!(
                days_left = days_left(current),
                "new connections between nodes use the reloaded files of [tls]"
            );
        }
        Ok(None) => {}
        Err(error) => tracing::error!("the old files of [tls] stay in use: {error}"),
    }
}

/// Reloads the certificates for clients. If that fails, the former ones stay in use.
pub(crate) fn renew_https(files: &[CertificateFiles], current: &ServedCertificates) {
    match load_https(files) {
        Ok(newer) => {
            current.renew(&newer);
            tracing::info!("new HTTPS connections use the reloaded certificates");
        }
        Err(error) => tracing::error!("the old certificates stay in use: {error}"),
    }
}

/// Days until the first certificate of the chain expires.
pub(crate) fn days_left(tls: &Tls) -> Option<u64> {
    Some(days_until(tls.expires_unix_s()?))
}

pub(crate) fn days_until(unix_s: u64) -> u64 {
    unix_s.saturating_sub(unix_ms() / 1000) / 86_400
}

/// Loads the certificates for clients.
pub(crate) fn load_https(files: &[CertificateFiles]) -> Result<ServedCertificates, HttpsFilesError> {
    let certificates = https::load(files)?;
    if let Some((number, expires)) = certificates.first_expiry()
        && days_until(expires) < DAYS_LEFT_MIN
    {
        tracing::warn!(
            "https: {} expires in {} days; renew it and send SIGHUP",
            files[number].certificate.display(),
            days_until(expires)
        );
    }
    Ok(certificates)
}
