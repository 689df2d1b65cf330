//! The configuration of a node: `node.toml`, overridden by flags.
//!
//! Invariants: unknown names and impossible values are errors that name the setting. A [`NodeConfig`] is
//! complete and checked.

mod args;
mod disks;
mod error;
mod file;
mod flush;
mod placeholders;
mod plain_http;
mod public_url;
mod redirects;
pub(crate) mod sftp;
#[cfg(test)]
mod tests;

pub use args::NodeArgs;
pub use disks::at_node;
pub use disks::{DiskSettings, NodeCluster, directories};
pub use error::ConfigError;
pub use file::{ConfigFile, LimitsSection, LogFormat, LogSection, WebsitesSection};
pub(crate) use flush::FLUSH_VARIABLE;
pub use flush::wanted_flush;
pub use public_url::PublicUrl;
pub use redirects::RedirectsSection;

use crate::audit::AuditSection;
use crate::keys::credentials::{self, CREDENTIALS_FILE, CredentialsSection};
use crate::keys::https::CertificateFiles;
use crate::keys::master_keys::{ACCEPT_STORED_VARIABLE, KeySource, MASTER_KEYS_FILE, MASTER_KEYS_VARIABLE};
use crate::keys::tls::{TlsFiles, TlsSection};
use crate::telemetry::TelemetrySection;
use crate::text::age::AgeLimit;
use crate::text::size::ByteSize;
use buckets_admin_api::FlushMode;
use buckets_engine::map::{INLINE_BYTES_DEFAULT, INLINE_BYTES_MAX};
use buckets_engine::node::{DAY, ScrubOptions};
use buckets_env::real::IoSetting;
use buckets_integrations::{
    EventsSection, KmsSection, LdapSection, OpenIdSection, ReplicationSection, WhenFull,
};
use buckets_ring::Endpoint;
use buckets_s3_core::Network;
use buckets_s3_core::server::{AllowedHttp, Compatibility, MinioOptions, PathPrefix, Redirects};
use buckets_sftp::SftpSection;
use disks::absolute;
use public_url::PUBLIC_URL_VARIABLE;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;
use tracing::level_filters::LevelFilter;

const LISTEN_DEFAULT: &str = ":9000";
const LISTEN_DEV_DEFAULT: &str = "127.0.0.1:9000";
pub const REGION_DEFAULT: &str = "us-east-1";
/// Age at which incomplete multipart uploads are removed.
const UPLOAD_AGE_DEFAULT: AgeLimit = AgeLimit(Some(Duration::from_secs(7 * 86_400)));
/// How long a disk may be missing before its data is rebuilt on other disks.
const HEAL_AFTER_DEFAULT: AgeLimit = AgeLimit(Some(Duration::from_secs(600)));
/// Age at which small bodies are moved into packs. Most short-lived objects have been deleted or replaced by
/// then.
const PACK_AFTER_DEFAULT: AgeLimit = AgeLimit(Some(Duration::from_secs(180)));
/// Time for requests in progress to finish after SIGTERM. It is long, because large uploads take minutes. It
/// must stay below `TimeoutStopSec` of the systemd unit.
pub const SHUTDOWN_DEFAULT: Duration = Duration::from_secs(300);
/// The period within which a scrub verifies all data of a disk.
const SCRUB_EVERY_DEFAULT: AgeLimit = AgeLimit(Some(Duration::from_secs(14 * 86_400)));
/// Maximum number of bytes per second that a scrub verifies on one disk.
const SCRUB_RATE_DEFAULT: ByteSize = ByteSize(100 << 20);
/// Maximum number of cores of one node.
const CORES_MAX: usize = 1024;
/// The disks of `--dev`.
const DEV_DISKS: &str = "disk{1...4}";

/// A complete, checked configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// The configuration file, if there is one.
    pub path: Option<PathBuf>,
    /// Where S3 clients connect.
    pub listen: SocketAddr,
    /// Whether `listen` serves plain HTTP. If not, `listen` is the same address as in `https`.
    pub serves_http: bool,
    /// HTTPS for S3 clients.
    pub https: Option<HttpsConfig>,
    /// The address that serves only `/metrics`. Metrics need no token there.
    pub metrics_listen: Option<SocketAddr>,
    /// Settings for serving buckets as websites.
    pub websites: Option<WebsitesConfig>,
    /// The number of cores. If `None`, the node uses as many of the available CPUs as its CPU quota and its
    /// memory allow.
    pub cores: Option<usize>,
    /// The I/O back end. If `None`, `BUCKETS_IO` selects it.
    pub io: Option<IoSetting>,
    /// This node's disks, as absolute paths or, with a cluster file, as URLs whose paths are the directories.
    pub disks: Vec<Endpoint>,
    /// MinIO's files on this node's disks. The daemon sets this field after it has opened the disks.
    pub minio_volume: Option<std::sync::Arc<crate::volume::Volume>>,
    /// The folder for the logs and indexes of disks that this process formats.
    pub fast_device: Option<PathBuf>,
    /// Whether the disks are rotating hard disks. If `None`, they count as rotating if there is a fast
    /// device.
    pub hard_disks: Option<bool>,
    /// The cluster file; `None` if the deployment has local disks only.
    pub cluster: Option<NodeCluster>,
    /// TLS between nodes. Set if and only if the endpoints in the cluster file use https.
    pub tls: Option<TlsFiles>,
    /// The file that lists the buckets and identities to create at startup.
    pub apply: Option<PathBuf>,
    /// The value of `MINIO_DEFAULT_BUCKETS`, for `bucketsd server`.
    pub default_buckets: Option<String>,
    /// The empty folders that are to become buckets. Filled in once the disks are open.
    pub bucket_folders: crate::bucket_folders::Recorded,
    /// Memory for the caches of all cores together. If `None`, the size depends on the available memory.
    pub cache_bytes: Option<u64>,
    /// Region of buckets that were created without one.
    pub region: String,
    /// Whether signatures may name any region, because none is configured.
    pub accepts_any_region: bool,
    /// Domains whose subdomains are buckets.
    pub domains: Vec<String>,
    pub console: bool,
    /// The separate address of the web console. If `None`, the console is served at the same addresses as S3,
    /// unless `console` is false.
    pub console_listen: Option<SocketAddr>,
    /// Whether requests may be signed with the older signature version 2 in a header.
    pub signature_v2: bool,
    /// Whether requests may authenticate with bearer tokens or simple HMACs.
    pub simple_signatures: bool,
    /// Whether new buckets have access control lists if the client does not choose.
    pub access_control_lists: bool,
    /// Proxies that are trusted to identify the client in their headers.
    pub trusted_proxies: Vec<Network>,
    /// The path below which a proxy serves this node, if any.
    pub path_prefix: Option<PathPrefix>,
    /// The address at which visitors reach the deployment, if the operator has named it.
    pub public_url: Option<PublicUrl>,
    /// Which downloads are redirected to the node that has their data. If `None`, no download is redirected.
    pub redirects: Option<Redirects>,
    /// The source of the master keys for server-side encryption. If it is still `None` after the disks are
    /// opened, [`crate::keys::master_keys::load_own`] looks for a key file next to the root credentials.
    pub master_keys: Option<KeySource>,
    /// Whether objects may be encrypted under a master key that the disks reveal.
    pub accepts_stored_master_key: bool,
    /// Whether clients may send encryption keys over plain HTTP.
    pub sse_c_over_http: bool,
    /// The kinds of servers on other machines that the node may reach without TLS.
    pub allowed_http: AllowedHttp,
    /// Whether the node behaves like AWS or like MinIO where the two differ.
    pub compatibility: Compatibility,
    /// The options for the S3 servers that `bucketsd server` takes from MinIO's environment variables.
    pub minio: MinioOptions,
    /// Whether new objects are encrypted even without a default encryption.
    pub always_encrypts: bool,
    pub log_format: LogFormat,
    /// Log level or filter.
    pub log_level: String,
    pub audit: AuditSection,
    pub telemetry: Option<TelemetrySection>,
    pub events: EventsSection,
    pub replication: ReplicationSection,
    /// The OpenID providers, from one `[openid]` section or several `[[openid]]` sections.
    pub openid: Vec<OpenIdSection>,
    pub kms: Option<KmsSection>,
    pub ldap: Option<LdapSection>,
    /// The `[credentials]` section of the configuration file. Keys in it take precedence over those in the
    /// cluster file. Without a cluster file, it is passed to [`credentials::find_or_generate`].
    pub credentials: CredentialsSection,
    /// The file with the root credentials, used if neither the environment, the `[credentials]` section nor
    /// the cluster file provides them.
    pub credentials_file: PathBuf,
    /// Longest body that is stored beside its manifest instead of in chunks.
    pub inline_bytes_max: usize,
    /// Age at which incomplete multipart uploads are removed. If `None`, they are never removed.
    pub upload_age_max: Option<Duration>,
    /// How long a disk may be missing before its data is rebuilt on other disks. If `None`, a rebuild starts
    /// only at an operator's request.
    pub heal_after: Option<Duration>,
    /// Age at which small bodies are moved into packs. If `None`, they are never packed.
    pub pack_after: Option<Duration>,
    /// How often and how fast all data is verified.
    pub scrub: ScrubOptions,
    /// Length of a day for lifecycle rules.
    pub lifecycle_day: Duration,
    /// Further limits. A limit that is `None` takes its default.
    pub limits: LimitsSection,
    /// File with injected disk faults.
    pub disk_faults: Option<PathBuf>,
    /// Create and format the disks if they do not exist.
    pub dev: bool,
    /// Whether the node was started with `bucketsd server`, or its disks contain a master key file that
    /// `bucketsd server` has stored there.
    pub is_server: bool,
    /// Whether a first start formats its folders even if their disks seem not to be mounted.
    pub formats_unmounted: bool,
    /// Whether a first start may let all data depend on the fast device.
    pub is_fast_device_mirrored: bool,
    /// The flush mode that the operator asks for. If `None`, the deployment keeps its mode.
    pub flush: Option<FlushMode>,
    /// Whether the node formats its empty disk directories as replacements without `bucketsctl node admit`.
    pub admits_empty_disks: bool,
    /// The settings of the SFTP server; `None` if the node does not serve SFTP.
    pub sftp: Option<SftpSection>,
}

/// HTTPS for S3 clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpsConfig {
    /// Address for HTTPS connections.
    pub listen: SocketAddr,
    /// At least one certificate with its key.
    pub files: Vec<CertificateFiles>,
}

/// Settings for serving buckets as websites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebsitesConfig {
    /// The address at which browsers reach the websites.
    pub listen: SocketAddr,
    /// Domains whose subdomains are the websites of buckets.
    pub domains: Vec<String>,
}

impl NodeConfig {
    /// Returns a message for each of this node's TOML files that contains a placeholder such as `${SECRET}`.
    pub fn placeholders(&self) -> Vec<String> {
        let cluster = self.cluster.as_ref().map(|cluster| &cluster.file);
        let has_keys = self.credentials.has_keys()
            || cluster.is_some_and(|file| file.credentials.has_keys())
            || std::env::var(credentials::SECRET_KEY_VARIABLE).is_ok_and(|key| !key.is_empty());
        let files = [
            self.path.as_ref(),
            cluster.map(|file| &file.path),
            (!has_keys).then_some(&self.credentials_file),
        ];
        files.into_iter().flatten().filter_map(|path| placeholders::find(path)).collect()
    }
}

impl NodeArgs {
    /// Combines the flags with the configuration file, if one is named, and checks the result. `env` returns environment variables.
    pub fn resolve(self, env: impl Fn(&str) -> Option<String>) -> Result<NodeConfig, ConfigError> {
        let dev = self.dev.as_deref().map(absolute).transpose()?;
        let file = self.clone().merge(self.load_file()?)?;
        let settings = match &dev {
            Some(directory) => DiskSettings {
                disks: vec![format!("{}/{DEV_DISKS}", directory.display())],
                ..DiskSettings::default()
            },
            None => file.disk_settings(),
        };
        self.complete(file, settings.resolve()?, env)
    }

    /// The configuration file, or the defaults if none is named.
    pub(crate) fn load_file(&self) -> Result<ConfigFile, ConfigError> {
        Ok(self.config.as_deref().map(ConfigFile::load).transpose()?.unwrap_or_default())
    }

    /// Checks the settings, into which the flags were merged, and adds the defaults.
    pub(crate) fn complete(
        &self,
        mut file: ConfigFile,
        (disks, cluster): (Vec<Endpoint>, Option<NodeCluster>),
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<NodeConfig, ConfigError> {
        let dev = self.dev.as_deref().map(absolute).transpose()?;
        let allowed_http = plain_http::resolve(&mut file, &env)?;
        let tls = tls_files(file.tls, cluster.as_ref())?;
        let listen_default = if dev.is_some() { LISTEN_DEV_DEFAULT } else { LISTEN_DEFAULT };
        if let Some(cores) = file.cores.filter(|cores| !(1..=CORES_MAX).contains(cores)) {
            return Err(ConfigError::Cores(cores));
        }
        let accepts_any_region = file.region.is_none();
        let region = file.region.unwrap_or_else(|| REGION_DEFAULT.to_owned());
        if region.is_empty() || !region.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_') {
            return Err(ConfigError::Region(region));
        }
        let website_domains = file.websites.iter().flat_map(|websites| &websites.domains);
        if let Some(invalid) = file.domains.iter().chain(website_domains).find(|domain| !is_domain(domain)) {
            return Err(ConfigError::Domain(invalid.clone()));
        }
        let scrub_rate_max = file.limits.scrub_rate_max.unwrap_or(SCRUB_RATE_DEFAULT);
        if scrub_rate_max.0 == 0 {
            return Err(ConfigError::ScrubRate);
        }
        if let Some(percent @ (0 | 101..)) = file.limits.busy_caller_percent_min {
            return Err(ConfigError::BusyCallerPercent(percent));
        }
        for (setting, count) in [
            ("limits.connections_per_core_max", file.limits.connections_per_core_max),
            ("limits.requests_per_core_max", file.limits.requests_per_core_max),
            ("telemetry.one_in", file.telemetry.as_ref().and_then(|telemetry| telemetry.one_in)),
        ] {
            if count == Some(0) {
                return Err(ConfigError::Zero(setting));
            }
        }
        if file.limits.access_log_every == Some(AgeLimit(None)) {
            return Err(ConfigError::AccessLogNever);
        }
        let inline = file.limits.inline_bytes_max.unwrap_or(ByteSize(INLINE_BYTES_DEFAULT as u64));
        let inline_bytes_max = usize::try_from(inline.0).unwrap_or(usize::MAX);
        if inline_bytes_max > INLINE_BYTES_MAX {
            return Err(ConfigError::Inline(inline));
        }
        let credentials_file = match (&file.credentials.file, &dev) {
            (Some(path), _) => path.clone(),
            (None, Some(directory)) => directory.join(CREDENTIALS_FILE),
            (None, None) => credentials::default_file(&env),
        };
        let listen = listen_address("listen", file.listen.as_deref().unwrap_or(listen_default))?;
        let metrics_listen =
            file.metrics_listen.map(|text| listen_address("metrics_listen", &text)).transpose()?;
        let console = file.console.unwrap_or(true);
        let console_listen = if console { file.console_listen } else { None };
        let console_listen =
            console_listen.map(|text| listen_address("console_listen", &text)).transpose()?;
        let websites = match file.websites {
            Some(WebsitesSection { listen, domains }) => {
                Some(WebsitesConfig { listen: listen_address("websites.listen", &listen)?, domains })
            }
            None => None,
        };
        let node = cluster.as_ref().and_then(NodeCluster::location);
        if node.is_some_and(|node| node.port == listen.port()) {
            return Err(ConfigError::NodePort(listen.port()));
        }
        let https = match (file.https_listen, file.https) {
            (None, files) if files.is_empty() => None,
            (Some(text), files) if !files.is_empty() => {
                Some(HttpsConfig { listen: listen_address("https_listen", &text)?, files })
            }
            _ => return Err(ConfigError::HttpsIncomplete),
        };
        let mut used = vec![Some(listen.port()), node.map(|node| node.port)];
        let others = [
            ("https_listen", https.as_ref().map(|https| https.listen)),
            ("metrics_listen", metrics_listen),
            ("console_listen", console_listen),
            ("websites.listen", websites.as_ref().map(|websites| websites.listen)),
        ];
        for (setting, port) in
            others.map(|(setting, address)| (setting, address.map(|address| address.port())))
        {
            match port {
                Some(port) if port != 0 && used.contains(&Some(port)) => {
                    return Err(ConfigError::UsedPort(setting, port));
                }
                port => used.push(port),
            }
        }
        Ok(NodeConfig {
            path: self.config.clone(),
            listen,
            serves_http: true,
            https,
            metrics_listen,
            websites,
            cores: file.cores,
            io: file.io,
            disks,
            fast_device: file.fast_device,
            hard_disks: file.hard_disks,
            cluster,
            tls,
            apply: self
                .apply
                .clone()
                .or(env("BUCKETS_APPLY").filter(|path| !path.is_empty()).map(PathBuf::from))
                .or(file.apply),
            default_buckets: None,
            bucket_folders: Default::default(),
            cache_bytes: file.cache_bytes.map(|size| size.0),
            region,
            accepts_any_region,
            domains: file.domains,
            console,
            console_listen,
            signature_v2: file.signature_v2.unwrap_or(true),
            simple_signatures: file.simple_signatures,
            access_control_lists: file.access_control_lists,
            trusted_proxies: trusted_proxies(
                &self.trusted_proxies,
                env(TRUSTED_PROXIES_VARIABLE),
                &file.trusted_proxies,
            )?,
            path_prefix: path_prefix([
                self.path_prefix.clone(),
                env(PATH_PREFIX_VARIABLE),
                file.path_prefix,
            ])?,
            public_url: PublicUrl::of_first([
                self.public_url.clone(),
                env(PUBLIC_URL_VARIABLE),
                file.public_url,
            ])?,
            redirects: file.redirects.map(RedirectsSection::complete).transpose()?,
            master_keys: match (file.master_keys, file.master_keys_command) {
                (Some(_), Some(_)) => return Err(ConfigError::TwoKeySources),
                (Some(path), None) => Some(KeySource::File(path)),
                (None, Some(command)) => Some(KeySource::Command(command)),
                (None, None) if env(MASTER_KEYS_VARIABLE).is_some() => Some(KeySource::Environment),
                // With `--dev`, the master key file is created at the first start.
                (None, None) => {
                    dev.as_ref().map(|directory| KeySource::File(directory.join(MASTER_KEYS_FILE)))
                }
            },
            accepts_stored_master_key: file.accept_stored_master_key
                || dev.is_some()
                || env(ACCEPT_STORED_VARIABLE).is_some_and(|value| value == "on"),
            sse_c_over_http: file.sse_c_over_http,
            allowed_http,
            compatibility: file.compatibility.unwrap_or_default(),
            minio: MinioOptions::default(),
            always_encrypts: false,
            log_format: file.log.format.unwrap_or_default(),
            log_level: log_filter(file.log.level)?,
            audit: file.audit,
            telemetry: file.telemetry,
            events: events(file.events, env(EVENTS_WHEN_FULL_VARIABLE))?,
            replication: file.replication,
            openid: file.openid,
            kms: file.kms,
            ldap: file.ldap,
            credentials: file.credentials,
            credentials_file,
            inline_bytes_max,
            upload_age_max: file.limits.upload_age_max.unwrap_or(UPLOAD_AGE_DEFAULT).0,
            heal_after: file.limits.heal_after.unwrap_or(HEAL_AFTER_DEFAULT).0,
            pack_after: file.limits.pack_after.unwrap_or(PACK_AFTER_DEFAULT).0,
            scrub: ScrubOptions {
                every: file.limits.scrub_every.unwrap_or(SCRUB_EVERY_DEFAULT).0,
                bytes_per_second_max: scrub_rate_max.0,
            },
            lifecycle_day: self.lifecycle_day.and_then(|day| day.0).unwrap_or(DAY),
            limits: file.limits,
            disk_faults: self.disk_faults.clone(),
            dev: dev.is_some(),
            minio_volume: None,
            is_server: false,
            formats_unmounted: self.format_unmounted,
            is_fast_device_mirrored: self.fast_device_is_mirrored,
            flush: wanted_flush(self.flush, file.flush, &env).map_err(ConfigError::Flush)?,
            admits_empty_disks: admits_empty_disks(file.admit_empty_disks, env(ADMIT_EMPTY_DISKS_VARIABLE))?
                || self.admit_empty_disks,
            sftp: sftp::with_flags(file.sftp, &self.sftp).map_err(ConfigError::SftpFlag)?,
        })
    }
}

/// Returns the three TLS files (CA, certificate and key) if the endpoints in the cluster file use https,
/// otherwise `None`. Fails if `section` and the cluster file disagree.
pub(crate) fn tls_files(
    section: TlsSection,
    cluster: Option<&NodeCluster>,
) -> Result<Option<TlsFiles>, ConfigError> {
    let files = section.complete().map_err(ConfigError::TlsIncomplete)?;
    match (files, cluster.map(|cluster| &cluster.file)) {
        (Some(_), None) => Err(ConfigError::WithoutCluster("tls")),
        (Some(_), Some(file)) if !file.tls => Err(ConfigError::TlsUnused(file.path.clone())),
        (None, Some(file)) if file.tls => Err(ConfigError::TlsMissing(file.path.clone())),
        (files, _) => Ok(files),
    }
}

/// Whether `name` is a valid host name. A name whose last label is a number is rejected, because it would be
/// an IP address.
pub(crate) fn is_domain(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let last = name.rsplit('.').next().unwrap_or_default();
    name.len() <= 253 && name.split('.').all(is_label) && !last.bytes().all(|byte| byte.is_ascii_digit())
}

/// The beginnings of module paths that a log filter could name until 0.4.0, each with what to write instead.
const REMOVED_LOG_PATHS: [(&str, &str); 8] = [
    ("buckets_s3::", "buckets_s3_core:: or buckets_s3_services::"),
    ("buckets_tools::server", "buckets_tools_node::minio_cli"),
    ("buckets_tools::", "buckets_tools_node::"),
    ("buckets_tools_node::server", "buckets_tools_node::minio_cli"),
    ("buckets_engine::core::failures", "buckets_engine::core::background::failures"),
    ("buckets_engine::core::groups", "buckets_engine::core::raft::groups"),
    ("buckets_engine::partition::ops::take_over", "buckets_engine::partition::ops::copy_up"),
    ("buckets_index::background", "buckets_index::flush_and_compaction"),
];

/// Validates the log filter, which defaults to `info`. Fails if a comma-separated part is neither a level nor
/// `MODULE=LEVEL`: such a part would be treated as a module name, and nothing else would be logged. Also fails
/// for a removed module path, which would select nothing.
fn log_filter(text: Option<String>) -> Result<String, ConfigError> {
    let text = text.unwrap_or_else(|| "info".to_owned());
    for (former, present) in REMOVED_LOG_PATHS {
        if text.split(',').any(|part| part.trim().starts_with(former)) {
            return Err(ConfigError::LogPath { former, present });
        }
    }
    let is_known = |part: &str| part.contains('=') || part.parse::<LevelFilter>().is_ok();
    if text.split(',').all(is_known) { Ok(text) } else { Err(ConfigError::LogLevel(text)) }
}

const EVENTS_WHEN_FULL_VARIABLE: &str = "BUCKETS_EVENTS_WHEN_FULL";

/// Returns the section `[events]`, in which the variable takes the place of `when_full`.
fn events(section: EventsSection, of_variable: Option<String>) -> Result<EventsSection, ConfigError> {
    let when_full = match of_variable.unwrap_or_default().as_str() {
        "" => section.when_full,
        "refuse" => WhenFull::Refuse,
        "drop" => WhenFull::Drop,
        other => return Err(ConfigError::EventsWhenFull(other.to_owned())),
    };
    Ok(EventsSection { when_full, ..section })
}

const ADMIT_EMPTY_DISKS_VARIABLE: &str = "BUCKETS_ADMIT_EMPTY_DISKS";

/// Returns the value of the variable, or else the value of the configuration file.
fn admits_empty_disks(of_file: bool, of_variable: Option<String>) -> Result<bool, ConfigError> {
    match of_variable.unwrap_or_default().to_ascii_lowercase().as_str() {
        "" => Ok(of_file),
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" => Ok(false),
        _ => Err(ConfigError::Switch(ADMIT_EMPTY_DISKS_VARIABLE)),
    }
}

const TRUSTED_PROXIES_VARIABLE: &str = "BUCKETS_TRUSTED_PROXIES";

/// Returns the proxies of the flag, or else those of the variable, or else those of the configuration file.
fn trusted_proxies(
    of_flag: &[String],
    of_variable: Option<String>,
    of_file: &[String],
) -> Result<Vec<Network>, ConfigError> {
    let of_variable = of_variable.filter(|list| !list.trim().is_empty());
    let chosen: Vec<&str> = match &of_variable {
        _ if !of_flag.is_empty() => of_flag.iter().map(String::as_str).collect(),
        Some(list) => list.split(',').collect(),
        None => of_file.iter().map(String::as_str).collect(),
    };
    let network =
        |text: &str| Network::parse(text.trim()).ok_or_else(|| ConfigError::TrustedProxy(text.to_owned()));
    chosen.into_iter().map(network).collect()
}

const PATH_PREFIX_VARIABLE: &str = "BUCKETS_PATH_PREFIX";

/// Returns the prefix of the first source that is not empty. The path `/` means no prefix.
fn path_prefix(sources: [Option<String>; 3]) -> Result<Option<PathPrefix>, ConfigError> {
    let chosen = sources.into_iter().flatten().find(|text| !text.is_empty()).filter(|text| text != "/");
    chosen
        .map(|text| text.parse::<PathPrefix>().map_err(|why| ConfigError::PathPrefix(text, why)))
        .transpose()
}

fn listen_address(setting: &'static str, text: &str) -> Result<SocketAddr, ConfigError> {
    let invalid = |what: String| ConfigError::Listen { setting, text: text.to_owned(), what };
    if let Some(port) = text.strip_prefix(':') {
        return port.parse::<u16>().map(every_address).map_err(|error| invalid(error.to_string()));
    }
    let mut addresses = text.to_socket_addrs().map_err(|error| invalid(error.to_string()))?;
    addresses.next().ok_or_else(|| invalid("it has no address".to_owned()))
}

/// Returns the wildcard address with this port. Prefers the IPv6 wildcard, which also accepts IPv4
/// connections, and falls back to the IPv4 wildcard if the kernel has no IPv6.
pub(crate) fn every_address(port: u16) -> SocketAddr {
    let has_v6 = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
    let all = if has_v6 { IpAddr::V6(Ipv6Addr::UNSPECIFIED) } else { IpAddr::V4(Ipv4Addr::UNSPECIFIED) };
    SocketAddr::new(all, port)
}
