//! The configuration file, `node.toml`.

use super::disks::DiskSettings;
use super::error::ConfigError;
use crate::age::AgeLimit;
use crate::audit::AuditSection;
use crate::cluster::ClusterFile;
use crate::credentials::CredentialsSection;
use crate::https::CertificateFiles;
use crate::size::ByteSize;
use crate::telemetry::TelemetrySection;
use crate::tls::TlsSection;
use crate::toml_file;
use buckets_env::real::IoSetting;
use buckets_integrations::{EventsSection, KmsSection, LdapSection, OpenIdSection, ReplicationSection};
use buckets_s3::server::Compatibility;
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// Format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Human,
    /// One JSON object per line.
    Json,
}

/// `node.toml` as written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConfigFile {
    /// Address and port for S3 clients.
    pub listen: Option<String>,
    /// Address and port for S3 clients that use HTTPS.
    pub https_listen: Option<String>,
    /// `[[https]]`: the certificates for HTTPS.
    pub https: Vec<CertificateFiles>,
    /// Address and port for `/metrics` only.
    pub metrics_listen: Option<String>,
    pub cores: Option<usize>,
    /// The I/O back end.
    pub io: Option<IoSetting>,
    /// Directories of the disks, as patterns.
    pub disks: Vec<String>,
    /// The file that names `disks`; `None` if flags do.
    #[serde(skip)]
    pub disks_named_in: Option<PathBuf>,
    /// The cluster file, instead of `disks`.
    pub cluster: Option<PathBuf>,
    /// Which node of the cluster file this is.
    pub node: Option<String>,
    /// Serve S3 without disks, and without being a node of the cluster file.
    pub gateway: bool,
    /// Memory for the caches of all cores together.
    pub cache_bytes: Option<ByteSize>,
    /// Region that signatures must name; any if it is not set.
    pub region: Option<String>,
    /// Domains whose subdomains are buckets.
    pub domains: Vec<String>,
    pub console: Option<bool>,
    /// Address that serves the web console, so that `listen` does not.
    pub console_listen: Option<String>,
    /// Whether requests may have the older signature version 2 in a header.
    pub signature_v2: Option<bool>,
    /// Whether requests may have bearer tokens or simple HMACs.
    pub simple_signatures: bool,
    /// Whether new buckets have access control lists if the client does not choose.
    pub access_control_lists: bool,
    /// Addresses of proxies whose headers name the client.
    pub trusted_proxies: Vec<String>,
    /// File with the master keys for server-side encryption.
    pub master_keys: Option<PathBuf>,
    /// Command that prints the master keys.
    pub master_keys_command: Option<String>,
    /// Whether clients may send encryption keys over plain HTTP.
    pub sse_c_over_http: bool,
    /// Whose behaviour the node has where AWS and MinIO differ.
    pub compatibility: Option<Compatibility>,
    pub log: LogSection,
    pub audit: AuditSection,
    pub events: EventsSection,
    pub replication: ReplicationSection,
    pub telemetry: Option<TelemetrySection>,
    pub websites: Option<WebsitesSection>,
    /// `[openid]`, or several times `[[openid]]`
    #[serde(deserialize_with = "toml_file::one_or_more")]
    pub openid: Vec<OpenIdSection>,
    pub kms: Option<KmsSection>,
    pub ldap: Option<LdapSection>,
    pub credentials: CredentialsSection,
    pub tls: TlsSection,
    pub limits: LimitsSection,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogSection {
    /// `human` or `json`.
    pub format: Option<LogFormat>,
    /// A level or a filter.
    pub level: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebsitesSection {
    /// Address and port for browsers.
    pub listen: String,
    /// Domains whose subdomains are the websites of buckets.
    #[serde(default)]
    pub domains: Vec<String>,
}

/// `[limits]`. Each has a default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsSection {
    /// Client connections per core. With more, the one that has gone longest without a signed request is closed.
    pub connections_per_core_max: Option<u32>,
    /// Requests in progress per core; further ones get 503 `SlowDown`.
    pub requests_per_core_max: Option<u32>,
    /// Has no effect. Older files may have it.
    pub body_bytes_per_core_max: Option<ByteSize>,
    /// The part of a core that busy callers keep while quiet ones have priority.
    pub busy_caller_percent_min: Option<u32>,
    /// Longest body that is stored beside its manifest instead of in chunks.
    pub inline_bytes_max: Option<ByteSize>,
    /// Seconds that requests in progress may take to finish after SIGTERM.
    pub shutdown_seconds_max: Option<u32>,
    /// Age at which incomplete multipart uploads are removed.
    pub upload_age_max: Option<AgeLimit>,
    /// How long a disk may be missing before its data is rebuilt on other disks.
    pub heal_after: Option<AgeLimit>,
    /// Age at which small bodies move from their manifests to erasure-coded packs.
    pub pack_after: Option<AgeLimit>,
    /// In which time all data of a disk is verified.
    pub scrub_every: Option<AgeLimit>,
    /// How many bytes of a disk are verified per second at most.
    pub scrub_rate_max: Option<ByteSize>,
    /// How often the logs of buckets are written.
    pub access_log_every: Option<AgeLimit>,
}

impl ConfigFile {
    /// Reads a file. Relative paths of other files are resolved against its directory.
    pub fn load(path: &Path) -> Result<ConfigFile, ConfigError> {
        let text = toml_file::read(path)?;
        let mut file: ConfigFile = match toml_file::parse(path, &text) {
            Err(_) if ClusterFile::parse(path, &text).is_ok() => {
                return Err(ConfigError::IsClusterFile(path.to_owned()));
            }
            parsed => parsed?,
        };
        file.disks_named_in = Some(path.to_owned());
        if let Some(directory) = path.parent() {
            let files = [&mut file.cluster, &mut file.master_keys, &mut file.credentials.file];
            files.into_iter().flatten().for_each(|path| *path = directory.join(&*path));
            file.audit.resolve_in(directory);
            file.ldap.iter_mut().for_each(|ldap| ldap.resolve_in(directory));
            file.openid.iter_mut().for_each(|openid| openid.resolve_in(directory));
            file.kms.iter_mut().for_each(|kms| kms.resolve_in(directory));
            file.tls.resolve_in(directory);
            file.https.iter_mut().for_each(|files| files.resolve_in(directory));
        }
        Ok(file)
    }

    /// The settings that say where the node's disks are.
    pub fn disk_settings(&self) -> DiskSettings {
        DiskSettings {
            disks: self.disks.clone(),
            named_in: self.disks_named_in.clone(),
            cluster: self.cluster.clone(),
            node: self.node.clone(),
            gateway: self.gateway,
        }
    }
}
