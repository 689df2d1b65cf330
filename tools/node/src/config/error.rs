//! Errors of the configuration.

use super::CORES_MAX;
use crate::cluster::ClusterError;
use crate::text::size::ByteSize;
use crate::text::toml_file::TomlFileError;
use buckets_engine::map::INLINE_BYTES_MAX;
use buckets_ring::endpoint::EndpointError;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("master_keys and master_keys_command are both set; remove one of them")]
    TwoKeySources,
    #[error("BUCKETS_EVENTS_WHEN_FULL: expected refuse or drop, found {0:?}")]
    EventsWhenFull(String),
    #[error("{0} is neither on nor off")]
    Switch(&'static str),
    #[error("{0}")]
    Flush(String),
    #[error("--sftp: {0}")]
    SftpFlag(String),
    #[error("the configuration {0}")]
    File(#[from] TomlFileError),
    #[error("the directory {} cannot be found: {error}", path.display())]
    Directory { path: PathBuf, error: std::io::Error },
    #[error(
        "{} is a cluster file, not the configuration of a node, which names it with `cluster = \"...\"`",
        .0.display()
    )]
    IsClusterFile(PathBuf),
    #[error(
        "no disks: name them with --disks '/mnt/disk{{1...4}}' or in the configuration, or try --dev DIR"
    )]
    NoDisks,
    #[error("disks: {0}")]
    Disks(#[from] EndpointError),
    #[error(
        "disks: `{0}` is a URL; name directories of this node, for example /mnt/disk1, or the disks of all nodes in a cluster file"
    )]
    RemoteDisk(String),
    #[error(
        "disks: a relative path in {} means {}, but the working directory has the disk {}, which former versions used; write the absolute paths \
         of this node's disks",
        file.display(),
        path.display(),
        former.display()
    )]
    DiskInWorkingDirectory { file: PathBuf, path: PathBuf, former: PathBuf },
    /// The cluster file cannot be used, or this node cannot be identified in the file.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("{0}: it requires a cluster file; name it with --cluster FILE, or remove `{0}`")]
    WithoutCluster(&'static str),
    #[error("tls.{0}: it is missing; `ca`, `certificate` and `key` are required together")]
    TlsIncomplete(&'static str),
    #[error(
        "tls: the endpoints in {} are https; name `ca`, `certificate` and `key` in [tls] of the configuration, or with --tls-ca, \
         --tls-certificate and --tls-key",
        .0.display()
    )]
    TlsMissing(PathBuf),
    #[error(
        "tls: the endpoints in {} are http, so nothing would be encrypted; change them to https on all nodes, or remove `tls`",
        .0.display()
    )]
    TlsUnused(PathBuf),
    #[error("gateway: a gateway is not in the cluster file; remove `node` or `gateway`")]
    GatewayNode,
    #[error(
        "listen: port {0} is the port between nodes in the cluster file; choose another one for S3 clients"
    )]
    NodePort(u16),
    #[error("{0}: port {1} is used already; choose another one")]
    UsedPort(&'static str, u16),
    #[error("trusted_proxies: `{0}` is neither an address nor a range such as 10.0.0.0/24")]
    TrustedProxy(String),
    #[error("path_prefix: `{0}` cannot be used: {1}")]
    PathPrefix(String, &'static str),
    #[error("public_url: write a URL such as https://s3.example.com, without a user or a query")]
    PublicUrl,
    /// Contains the name of the setting, and what is wrong with it.
    #[error("{0}: {1}")]
    PlainHttp(String, String),
    #[error("redirects: {0}")]
    Redirects(&'static str),
    #[error(
        "https: `https_listen` and at least one certificate with its key are required together; for a test, `bucketsctl tls self-signed` \
         creates a certificate"
    )]
    HttpsIncomplete,
    #[error("{setting}: `{text}` is not HOST:PORT ({what})")]
    Listen { setting: &'static str, text: String, what: String },
    #[error("cores: {0} is not a number from 1 to {CORES_MAX}")]
    Cores(usize),
    /// `limits.inline_bytes_max` is larger than what fits into a row of the index.
    #[error("limits.inline_bytes_max: {0} is more than {max}", max = ByteSize(INLINE_BYTES_MAX as u64))]
    Inline(ByteSize),
    /// `limits.scrub_rate_max` is 0, so no data would ever be verified.
    #[error("limits.scrub_rate_max: must not be 0; to switch off scrubs, write scrub_every = \"never\"")]
    ScrubRate,
    /// The named setting is 0, which is rejected because it does not mean "no limit" or "off".
    #[error("{0}: must not be 0; leave it out for the default")]
    Zero(&'static str),
    #[error("limits.access_log_every: must not be \"never\"; switch logging off for each bucket instead")]
    AccessLogNever,
    #[error("limits.busy_caller_percent_min: {0} is not a number from 1 to 100")]
    BusyCallerPercent(u32),
    #[error(
        "log.level: `{0}` is neither a level (error, warn, info, debug, trace or off) nor a filter such as info,buckets_disk=debug"
    )]
    LogLevel(String),
    #[error("log.level: no module begins with {former} any more; write {present}")]
    LogPath { former: &'static str, present: &'static str },
    #[error("limits.body_bytes_per_core_max: this setting had no effect and was removed; delete it from {}", .0.display())]
    BodyBytesLimit(PathBuf),
    #[error("region: `{0}` is not a name of letters, digits, `-` and `_`")]
    Region(String),
    #[error("domains: `{0}` is not a domain such as s3.example.com, without a port")]
    Domain(String),
}
