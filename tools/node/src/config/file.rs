//! The configuration file, `node.toml`.
//!
//! `tools/reference.py` generates the list of settings in docs/reference/configuration.md from the doc
//! comments of the fields in this file. The script also describes the format that the comments must follow.

use super::disks::DiskSettings;
use super::error::ConfigError;
use super::redirects::RedirectsSection;
use crate::audit::AuditSection;
use crate::cluster::ClusterFile;
use crate::keys::credentials::CredentialsSection;
use crate::keys::https::CertificateFiles;
use crate::keys::tls::TlsSection;
use crate::telemetry::TelemetrySection;
use crate::text::age::AgeLimit;
use crate::text::size::ByteSize;
use crate::text::toml_file;
use buckets_admin_api::FlushMode;
use buckets_env::real::IoSetting;
use buckets_integrations::{EventsSection, KmsSection, LdapSection, OpenIdSection, ReplicationSection};
use buckets_s3_core::server::Compatibility;
use buckets_sftp::SftpSection;
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// Format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Human,
    /// One JSON object per line.
    Json,
}

/// The contents of `node.toml`, before flags and defaults are applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConfigFile {
    /// As `--listen`. Example: `":9000"`.
    pub listen: Option<String>,
    /// As `--https-listen`. Example: `":9443"`.
    pub https_listen: Option<String>,
    /// One section for each certificate for HTTPS: see docs/reference/tls.md.
    pub https: Vec<CertificateFiles>,
    /// As `--metrics-listen`. Example: `":9001"`.
    pub metrics_listen: Option<String>,
    /// As `--cores`. Example: `4`.
    pub cores: Option<usize>,
    /// As `--io`. Example: `"auto"`.
    pub io: Option<IoSetting>,
    /// As `--disks`. Example: `["/mnt/disk{1...4}"]`.
    pub disks: Vec<String>,
    /// The configuration file that specifies `disks`, or `None` if `disks` comes from flags.
    #[serde(skip)]
    pub disks_named_in: Option<PathBuf>,
    /// As `--fast-device`. Example: `"/mnt/ssd"`.
    pub fast_device: Option<PathBuf>,
    /// As `--hard-disks`. Example: `true`.
    pub hard_disks: Option<bool>,
    /// As `--cluster`. Example: `"cluster.toml"`.
    pub cluster: Option<PathBuf>,
    /// As `--node`. Example: `"node1:9100"`.
    pub node: Option<String>,
    /// As `--gateway`.
    pub gateway: bool,
    /// As `--apply`. Example: `"buckets.json"`.
    pub apply: Option<PathBuf>,
    /// As `--cache`. Example: `"1GiB"`.
    pub cache_bytes: Option<ByteSize>,
    /// As `--region`. Example: `"us-east-1"`.
    pub region: Option<String>,
    /// As `--domains`. Example: `["s3.example.com"]`.
    pub domains: Vec<String>,
    /// Whether the node serves the web console. Default: `true`.
    pub console: Option<bool>,
    /// Serves the web console only at this address, over HTTPS if `https_listen` is set. Example: `"10.0.0.5:9002"`.
    pub console_listen: Option<String>,
    /// Accepts signature version 2, which old tools use. It is based on HMAC-SHA1 and does not sign the
    /// request body. Default: `true`.
    pub signature_v2: Option<bool>,
    /// Accepts bearer tokens and simple HMACs, for programs without an S3 client. Default: `false`.
    pub simple_signatures: bool,
    /// Enables access control lists on new buckets, unless the client specifies otherwise. Default: `false`.
    pub access_control_lists: bool,
    /// As `--trusted-proxies`. Example: `["10.0.0.5", "10.0.1.0/24"]`.
    pub trusted_proxies: Vec<String>,
    /// As `--path-prefix`. Example: `"/s3"`.
    pub path_prefix: Option<String>,
    /// As `--public-url`. Example: `"https://example.com"`.
    pub public_url: Option<String>,
    /// As `--master-keys`. Example: `"master.keys"`.
    pub master_keys: Option<PathBuf>,
    /// As `--master-keys-command`. Example: `"..."`.
    pub master_keys_command: Option<String>,
    /// As `--accept-stored-master-key`.
    pub accept_stored_master_key: bool,
    /// As `--sse-c-over-http`.
    pub sse_c_over_http: bool,
    /// As `--allow-http-to`. Example: `["replication", "sites"]`.
    pub allow_http_to: Vec<String>,
    /// As `--compatibility`.
    pub compatibility: Option<Compatibility>,
    /// The log goes to stderr. If nothing reads stderr, log lines are dropped.
    pub log: LogSection,
    /// The audit log records who did what: see "Audit log" in docs/reference/monitoring.md.
    pub audit: AuditSection,
    /// Notifications of buckets: see docs/reference/notifications.md.
    pub events: EventsSection,
    pub replication: ReplicationSection,
    /// Traces for OpenTelemetry.
    pub telemetry: Option<TelemetrySection>,
    /// Buckets as websites: see "Websites" in docs/reference/links.md.
    pub websites: Option<WebsitesSection>,
    /// Sends large downloads to the node that has their data: see "Redirect large downloads" in docs/reference/proxies.md.
    pub redirects: Option<RedirectsSection>,
    /// Sign-in with OpenID Connect: see docs/reference/sso.md. For a single provider, `[openid]` works, too.
    #[serde(deserialize_with = "toml_file::one_or_more")]
    pub openid: Vec<OpenIdSection>,
    /// Keys for SSE-KMS: see docs/reference/encryption.md. Nodes sign in with one of `token_file`, `approle` and `kubernetes`.
    pub kms: Option<KmsSection>,
    /// Sign-in with an LDAP directory: see docs/reference/sso.md.
    pub ldap: Option<LdapSection>,
    /// Root's keys, or the file that contains them.
    pub credentials: CredentialsSection,
    /// TLS for connections between nodes.
    pub tls: TlsSection,
    pub limits: LimitsSection,
    /// As `--flush`. Example: `"always"`.
    pub flush: Option<FlushMode>,
    /// As `--admit-empty-disks`.
    pub admit_empty_disks: bool,
    /// Serves buckets over SFTP: see docs/reference/sftp.md.
    pub sftp: Option<SftpSection>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogSection {
    /// As `--log-format`.
    pub format: Option<LogFormat>,
    /// As `--log-level`.
    pub level: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebsitesSection {
    /// Address and port for browsers. Example: `":9080"`.
    pub listen: String,
    /// Domains whose subdomains are the websites of buckets. Example: `["web.example.com"]`.
    #[serde(default)]
    pub domains: Vec<String>,
}

/// The `[limits]` section. Each limit has a default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsSection {
    /// Maximum number of client connections per core. Above this limit, the connection that has gone longest
    /// without a signed request is closed. A low `LimitNOFILE` lowers the limit. Default: `8192`.
    pub connections_per_core_max: Option<u32>,
    /// Maximum number of requests in progress per core; further requests get 503 `SlowDown`. Default: `1024`.
    pub requests_per_core_max: Option<u32>,
    /// The percentage of a core's time that remains for busy callers (callers with many outstanding requests)
    /// while other callers have priority: see "Fair shares" in docs/reference/quotas.md. Default: `10`.
    pub busy_caller_percent_min: Option<u32>,
    /// Objects up to this size, at most 1 MiB, are stored with their metadata. A lower value saves disk writes, but costs CPU time.
    /// Default: `"8KiB"`.
    pub inline_bytes_max: Option<ByteSize>,
    /// How long a node waits after SIGTERM for its open requests, and for uploads through other nodes that would
    /// fail without it. Keep it below `TimeoutStopSec` of the systemd unit.
    /// Default: `300`.
    pub shutdown_seconds_max: Option<u32>,
    /// As `--upload-age-max`. A wrong clock or a long downtime does not cause uploads to be removed early.
    pub upload_age_max: Option<AgeLimit>,
    /// As `--heal-after`.
    pub heal_after: Option<AgeLimit>,
    /// As `--pack-after`.
    pub pack_after: Option<AgeLimit>,
    /// As `--scrub-every`.
    pub scrub_every: Option<AgeLimit>,
    /// As `--scrub-rate-max`.
    pub scrub_rate_max: Option<ByteSize>,
    /// How often the access logs of buckets are written. Default: `"10s"`.
    pub access_log_every: Option<AgeLimit>,
}

/// Whether a file sets `limits.body_bytes_per_core_max`. The usual error for an unknown setting would suggest
/// another limit with a similar name.
fn has_removed_limit(text: &str) -> bool {
    let file: toml::Table = text.parse().unwrap_or_default();
    file.get("limits").is_some_and(|limits| limits.get("body_bytes_per_core_max").is_some())
}

/// Marks each of `providers` whose section in `text` leaves `policy_claim` or `group_claim` to its default.
fn mark_unnamed_claims(providers: &mut [OpenIdSection], text: &str) {
    let file: toml::Table = text.parse().unwrap_or_default();
    let Some(openid) = file.get("openid") else { return };
    let sections = openid.as_array().map_or(std::slice::from_ref(openid), Vec::as_slice);
    for (provider, section) in providers.iter_mut().zip(sections) {
        provider.has_unnamed_claim =
            section.get("policy_claim").is_none() || section.get("group_claim").is_none();
    }
}

impl ConfigFile {
    /// Reads the configuration file at `path`. Relative paths of the files that it names are resolved against
    /// the directory of `path`.
    pub fn load(path: &Path) -> Result<ConfigFile, ConfigError> {
        let text = toml_file::read(path)?;
        let mut file: ConfigFile = match toml_file::parse(path, &text) {
            Err(_) if ClusterFile::parse(path, &text).is_ok() => {
                return Err(ConfigError::IsClusterFile(path.to_owned()));
            }
            Err(_) if has_removed_limit(&text) => return Err(ConfigError::BodyBytesLimit(path.to_owned())),
            parsed => parsed?,
        };
        file.disks_named_in = Some(path.to_owned());
        mark_unnamed_claims(&mut file.openid, &text);
        if let Some(directory) = path.parent() {
            let files =
                [&mut file.cluster, &mut file.fast_device, &mut file.master_keys, &mut file.credentials.file];
            files.into_iter().flatten().for_each(|path| *path = directory.join(&*path));
            file.apply = file.apply.map(|path| directory.join(path));
            file.audit.resolve_in(directory);
            file.ldap.iter_mut().for_each(|ldap| ldap.resolve_in(directory));
            file.openid.iter_mut().for_each(|openid| openid.resolve_in(directory));
            file.kms.iter_mut().for_each(|kms| kms.resolve_in(directory));
            file.tls.resolve_in(directory);
            file.https.iter_mut().for_each(|files| files.resolve_in(directory));
            file.sftp = file.sftp.map(|section| super::sftp::resolved_in(section, directory));
        }
        Ok(file)
    }

    /// Returns the settings that specify where the node's disks are.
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
