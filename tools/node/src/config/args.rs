//! The flags of `bucketsd`.

use super::error::ConfigError;
use super::file::{ConfigFile, LimitsSection, LogFormat, LogSection};
use crate::keys::https::CertificateFiles;
use crate::keys::tls::TlsSection;
use crate::text::age::AgeLimit;
use crate::text::size::ByteSize;
use buckets_admin_api::FlushMode;
use buckets_env::real::IoSetting;
use buckets_s3_core::server::Compatibility;
use std::path::PathBuf;

/// The flags of `bucketsd`. A flag overrides the same setting of the configuration file.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct NodeArgs {
    /// Configuration file (TOML); docs/reference/configuration.md describes every setting
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// To try out Buckets: create four disks with the erasure code 2+2 below DIR unless they exist, and
    /// listen on 127.0.0.1
    #[arg(long, value_name = "DIR", conflicts_with_all = ["config", "disks", "cluster", "node", "gateway"])]
    pub dev: Option<PathBuf>,
    /// Directories of the formatted disks, as patterns such as '/mnt/disk{1...4}'; may be repeated. With --cluster: only for a node that
    /// is not in the file
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    pub disks: Vec<String>,
    /// Directory on an SSD for the logs and indexes of disks that are formatted from now on; if the SSD is
    /// lost, these disks are lost, too
    #[arg(long, value_name = "DIR")]
    pub fast_device: Option<PathBuf>,
    /// Treat the disks as rotating hard disks: read and write in large pieces, which uses more memory
    /// [default: on if there is a fast device]
    #[arg(long)]
    pub hard_disks: bool,
    /// Cluster file of a deployment of several nodes (see `bucketsctl topology new`); it names the disks of its nodes
    #[arg(long, value_name = "FILE")]
    pub cluster: Option<PathBuf>,
    /// This node's name in the cluster file [default: the node whose host is an address of this machine]
    #[arg(long, value_name = "HOST:PORT")]
    pub node: Option<String>,
    /// Run as a gateway: a node without disks that serves S3 as a proxy for the nodes of the cluster file
    #[arg(long, conflicts_with_all = ["disks", "node"])]
    pub gateway: bool,
    /// File in the format of `bucketsctl apply`; what is new in its buckets, users, policies and keys is
    /// applied before the node is ready [default: BUCKETS_APPLY]
    #[arg(long, value_name = "FILE")]
    pub apply: Option<PathBuf>,
    /// PEM file of the CA that signed the certificates of all nodes; required if the cluster file says https
    #[arg(long, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// PEM file of this node's certificate
    #[arg(long, value_name = "FILE")]
    pub tls_certificate: Option<PathBuf>,
    /// PEM file of the certificate's private key
    #[arg(long, value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// Address and port for S3 clients [default: :9000, which means every address]
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Address and port for S3 clients that use HTTPS, in addition to `listen`
    #[arg(long, value_name = "HOST:PORT")]
    pub https_listen: Option<String>,
    /// PEM file of a certificate for HTTPS, followed by its intermediate certificates; may be repeated for other host names
    #[arg(long, value_name = "FILE")]
    pub https_certificate: Vec<PathBuf>,
    /// PEM file of a certificate's private key; one for each --https-certificate, in the same order
    #[arg(long, value_name = "FILE")]
    pub https_key: Vec<PathBuf>,
    /// Address and port for metrics only, which need no token there; the port for S3 clients serves metrics only with a token
    #[arg(long, value_name = "HOST:PORT")]
    pub metrics_listen: Option<String>,
    /// Number of cores to use, with one thread each, but at most one for each 256 MiB of memory; the threads
    /// are pinned to CPUs only if they use all available CPUs [default: all that this process may use]
    #[arg(long, value_name = "N")]
    pub cores: Option<usize>,
    /// How to do I/O: io_uring, epoll, or auto for io_uring where it is allowed [default: BUCKETS_IO, or auto]
    #[arg(long, value_name = "BACKEND")]
    pub io: Option<IoSetting>,
    /// Total memory for the caches of all cores, for example 1GiB [default: depends on the available memory]
    #[arg(long, value_name = "SIZE")]
    pub cache: Option<ByteSize>,
    /// Remove incomplete multipart uploads at this age, for example 36h; or never [default: 7d]
    #[arg(long, value_name = "AGE")]
    pub upload_age_max: Option<AgeLimit>,
    /// Rebuild a disk's data on other disks of its set after the disk has been missing for this long, for
    /// example 30min; or never [default: 10min]
    #[arg(long, value_name = "TIME")]
    pub heal_after: Option<AgeLimit>,
    /// Move small objects to erasure-coded packs when they are between this age and about twice this age
    /// (earlier if there are many small objects), for example 10min; or never [default: 3min]
    #[arg(long, value_name = "AGE")]
    pub pack_after: Option<AgeLimit>,
    /// Verify all data of each disk within this time, for example 7d; or never [default: 14d]
    #[arg(long, value_name = "TIME")]
    pub scrub_every: Option<AgeLimit>,
    /// Maximum number of bytes per second that a scrub verifies on each disk [default: 100MiB]
    #[arg(long, value_name = "SIZE")]
    pub scrub_rate_max: Option<ByteSize>,
    /// Region that signatures must name [default: any; buckets are in us-east-1]
    #[arg(long, value_name = "NAME")]
    pub region: Option<String>,
    /// Domain whose subdomains are buckets: with s3.example.com, photos.s3.example.com is the bucket photos; may be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub domains: Vec<String>,
    /// Address or range, such as 10.0.0.0/24, of a proxy whose X-Forwarded-For and X-Forwarded-Proto are believed; may be repeated
    /// [default: BUCKETS_TRUSTED_PROXIES, or none]
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub trusted_proxies: Vec<String>,
    /// Path below which a proxy serves S3 and the console, such as /s3 [default: BUCKETS_PATH_PREFIX, or none]
    #[arg(long, value_name = "PATH")]
    pub path_prefix: Option<String>,
    /// URL at which visitors reach this deployment; the URLs of links begin with it [default: BUCKETS_PUBLIC_URL,
    /// or the address that the link's creator uses]
    #[arg(long, value_name = "URL")]
    pub public_url: Option<String>,
    /// File with the master keys for server-side encryption, one per line, 64 hexadecimal digits each; all of them can decrypt. Keep a
    /// copy: encrypted objects and the secret keys of users are lost without it [default: master.keys next to the root credentials; with a cluster file, a key derived
    /// from its secret]
    #[arg(long, value_name = "FILE")]
    pub master_keys: Option<PathBuf>,
    /// Command that prints the master keys when the node starts, for example from a key service: "vault kv
    /// get -field=keys secret/buckets"
    #[arg(long, value_name = "COMMAND", conflicts_with = "master_keys")]
    pub master_keys_command: Option<String>,
    /// Encrypt objects even if the master key lies in a data folder, or follows from a cluster file there, so that anybody who has
    /// the disk can decrypt them [default: BUCKETS_ACCEPT_STORED_MASTER_KEY=on, or --dev]
    #[arg(long)]
    pub accept_stored_master_key: bool,
    /// Accept clients' encryption keys (SSE-C) over plain HTTP, where others on the network can read them
    #[arg(long)]
    pub sse_c_over_http: bool,
    /// Kind of server that may be reached over plain HTTP, where others on the network can read and change the traffic: gateways, kms,
    /// openid, replication, sites or tiers; may be repeated, and adds to BUCKETS_ALLOW_HTTP_TO
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub allow_http_to: Vec<String>,
    /// Whether to answer as aws or as minio where the two differ: see docs/reference/minio-differences.md. `server` changes the
    /// default to minio [default: aws]
    #[arg(long, value_name = "SERVER")]
    pub compatibility: Option<Compatibility>,
    /// Format of log lines [default: human]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
    /// What to log: error, warn, info, debug, trace, or a filter such as info,buckets_disk=debug [default: info]
    #[arg(long, value_name = "FILTER")]
    pub log_level: Option<String>,
    /// For tests: the length of a day for lifecycle rules, for example 2s
    #[arg(long, value_name = "TIME")]
    pub lifecycle_day: Option<AgeLimit>,
    /// For tests: inject the disk faults that FILE describes (JSON: {"/mnt/disk1": {"slow_factor": 100}}; see docs/reference/configuration.md)
    #[arg(long, value_name = "FILE")]
    pub disk_faults: Option<PathBuf>,
    /// When to flush writes: always, or background, which acknowledges writes before they are flushed. Use
    /// background only for a single node whose data can be recreated, because a power failure can lose or
    /// damage anything. Only a new deployment can choose background, and a start with the value always turns
    /// background off permanently [default: BUCKETS_FLUSH, or the deployment's current mode; always for a new
    /// one]
    #[arg(long, value_name = "WHEN")]
    pub flush: Option<FlushMode>,
    /// If this node's disk directories are empty, format them as replacements without `bucketsctl node
    /// admit`. This happens on one node at a time, and only if the other disks can rebuild everything
    /// [default: BUCKETS_ADMIT_EMPTY_DISKS, or off]
    #[arg(long)]
    pub admit_empty_disks: bool,
    /// With `server` or --dev, create a new deployment in empty folders even if their disks seem not to be
    /// mounted; needed for one start only
    #[arg(long)]
    pub format_unmounted: bool,
    /// Use the fast device although it serves more disks than may fail, because it is a mirror (RAID 1); needed
    /// for the first start only
    #[arg(long)]
    pub fast_device_is_mirrored: bool,
    /// Serve SFTP, with MinIO's keys such as address=:8022 and ssh-private-key=FILE; may be repeated: see docs/reference/sftp.md
    #[arg(long, value_name = "KEY=VALUE")]
    pub sftp: Vec<String>,
}

impl NodeArgs {
    /// Returns the settings of the configuration file, overridden by the flags that were given.
    pub(crate) fn merge(self, file: ConfigFile) -> Result<ConfigFile, ConfigError> {
        let tls = TlsSection { ca: self.tls_ca, certificate: self.tls_certificate, key: self.tls_key };
        let https = https_files(self.https_certificate, self.https_key)?;
        Ok(ConfigFile {
            listen: self.listen.or(file.listen),
            https_listen: self.https_listen.or(file.https_listen),
            https: if https.is_empty() { file.https } else { https },
            metrics_listen: self.metrics_listen.or(file.metrics_listen),
            cores: self.cores.or(file.cores),
            io: self.io.or(file.io),
            disks_named_in: if self.disks.is_empty() { file.disks_named_in } else { None },
            disks: if self.disks.is_empty() { file.disks } else { self.disks },
            fast_device: self.fast_device.or(file.fast_device),
            hard_disks: self.hard_disks.then_some(true).or(file.hard_disks),
            cluster: self.cluster.or(file.cluster),
            node: self.node.or(file.node),
            gateway: self.gateway || file.gateway,
            apply: self.apply.or(file.apply),
            cache_bytes: self.cache.or(file.cache_bytes),
            region: self.region.or(file.region),
            domains: if self.domains.is_empty() { file.domains } else { self.domains },
            master_keys: self.master_keys.or(file.master_keys),
            master_keys_command: self.master_keys_command.or(file.master_keys_command),
            accept_stored_master_key: self.accept_stored_master_key || file.accept_stored_master_key,
            sse_c_over_http: self.sse_c_over_http || file.sse_c_over_http,
            allow_http_to: [self.allow_http_to, file.allow_http_to].concat(),
            compatibility: self.compatibility.or(file.compatibility),
            log: LogSection {
                format: self.log_format.or(file.log.format),
                level: self.log_level.or(file.log.level),
            },
            tls: tls.or(file.tls),
            limits: LimitsSection {
                upload_age_max: self.upload_age_max.or(file.limits.upload_age_max),
                heal_after: self.heal_after.or(file.limits.heal_after),
                pack_after: self.pack_after.or(file.limits.pack_after),
                scrub_every: self.scrub_every.or(file.limits.scrub_every),
                scrub_rate_max: self.scrub_rate_max.or(file.limits.scrub_rate_max),
                ..file.limits
            },
            ..file
        })
    }
}

/// Pairs each certificate with its key.
fn https_files(certificates: Vec<PathBuf>, keys: Vec<PathBuf>) -> Result<Vec<CertificateFiles>, ConfigError> {
    if certificates.len() != keys.len() {
        return Err(ConfigError::HttpsIncomplete);
    }
    Ok(certificates
        .into_iter()
        .zip(keys)
        .map(|(certificate, key)| CertificateFiles { certificate, key })
        .collect())
}
