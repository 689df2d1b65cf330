//! The options of a server and their defaults.

use super::admission::NodeUsage;
use super::console::ConsoleFiles;
use super::event_targets::EventTargets;
use super::minio_options::MinioOptions;
use super::path_prefix::PathPrefix;
use super::plain_http::AllowedHttp;
use super::redirect_options::Redirects;
use super::replication_options::Replication;
use super::telemetry::audit_log::AuditLog;
use super::telemetry::log_lines::PooledLogLines;
use super::telemetry::span_queue::Spans;
use super::telemetry::trace::Trace;
use crate::protocol::http::head::Head;
use crate::protocol::limits::PUT_BYTES_MAX;
use crate::protocol::s3::error::S3Result;
use crate::protocol::s3::names::{bucket_of_host, host_name};
use arc_swap::ArcSwap;
use buckets_engine::api::BucketInfo;
use buckets_engine::api::LONG_PUT_BYTES_MAX;
use buckets_identity::IdentityProviders;
use buckets_policy::Network;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// The access key of the default account's root user, from the configuration.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct RootKey {
    /// The access key.
    pub access_key: String,
    /// The secret key.
    pub secret_key: String,
}

impl RootKey {
    /// Returns a hash that distinguishes secret keys. The hash is quick to compute, so it helps to guess a
    /// secret key: see [`super::access::root_proofs`].
    pub fn fingerprint(&self) -> u64 {
        let hash = digest(&SHA256, self.secret_key.as_bytes());
        hash.as_ref().iter().take(8).fold(0, |bits, byte| bits << 8 | u64::from(*byte))
    }
}

impl std::fmt::Debug for RootKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RootKey").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// The process of the node.
pub trait Process: Debug + Send + Sync {
    /// Schedules a restart of the process, and returns immediately. Requests in progress get a limited time
    /// to finish before the restart.
    fn restart(&self);
    /// Returns the settings with which the process runs, as the keys and values of each `mc admin config`
    /// subsystem. Passwords and tokens are left out.
    fn settings(&self) -> Vec<(String, Vec<(&'static str, String)>)> {
        Vec::new()
    }
    /// The name that the operator has given to the default key of SSE-KMS.
    fn default_key_name(&self) -> Option<&str> {
        None
    }
}

/// The options of a server.
#[derive(Clone, Debug)]
pub struct Options {
    /// The root user's key. It is replaced at run time when the configuration changes.
    pub root_key: Arc<ArcSwap<RootKey>>,
    /// The region of buckets that were created without one.
    pub region: String,
    /// Whether signatures may name any region. Otherwise they must name `region` or the region of the bucket,
    /// except in a few requests whose clients cannot know the region (see `authenticate.rs`).
    pub accepts_any_region: bool,
    /// Domains whose subdomains name a bucket (`bucket.s3.example.com`).
    pub domains: Vec<String>,
    /// The path below which a proxy serves this server, if any.
    pub path_prefix: Option<PathPrefix>,
    /// The address with which the URLs of links begin, including the path prefix and without a slash at its end.
    pub public_url: Option<String>,
    /// Whether requests may have an `Authorization` header of Signature Version 2.
    pub accepts_signature_v2: bool,
    /// Whether requests may have bearer tokens or simple HMACs, which do not cover the body.
    pub accepts_simple_signatures: bool,
    /// Whether clients may send their encryption keys (SSE-C) over plain HTTP.
    pub accepts_sse_c_over_http: bool,
    /// The kinds of servers that may be added with a URL without TLS.
    pub allowed_http: AllowedHttp,
    /// Whether new buckets have access control lists if the client does not choose.
    pub new_buckets_have_acls: bool,
    /// Whether the server behaves like AWS or like MinIO. See [`Compatibility`].
    pub compatibility: Compatibility,
    /// The options from MinIO's environment variables. See [`MinioOptions`].
    pub minio: MinioOptions,
    /// Which endpoints are served.
    pub serves: Serves,
    /// Whether this node has a port on which it serves buckets as websites.
    pub has_website_port: bool,
    /// Proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` headers are trusted to identify the origin of
    /// a request.
    pub trusted_proxies: Vec<Network>,
    /// Which downloads are redirected to the node that stores their data. `None` disables redirects.
    pub redirects: Option<Redirects>,
    /// The audit log of requests. `None` disables it.
    pub audit: Option<AuditLog>,
    /// The external identity providers that sign in people who have no access key, if any are configured.
    pub identity_providers: Option<Arc<dyn IdentityProviders>>,
    /// A handle for restarting the node's process. `None` if the node cannot be restarted this way.
    pub process: Option<Arc<dyn Process>>,
    /// Locked by a request that restarts the node. All cores of a node share this lock.
    #[expect(clippy::disallowed_types, reason = "no task waits for it")]
    pub restart: Arc<futures::lock::Mutex<()>>,
    /// The files of the web console, or `None` if there is no console.
    pub console: Option<Arc<dyn ConsoleFiles>>,
    /// The targets that receive the events of buckets, if any.
    pub event_targets: Option<Arc<dyn EventTargets>>,
    /// The targets to which objects can be replicated, if any.
    pub replication: Option<Replication>,
    /// The most recent requests, collected while someone is tracing. All cores of a node share this trace.
    pub trace: Arc<Trace>,
    /// The queue that receives the tracing spans of requests. `None` disables spans.
    pub spans: Option<Spans>,
    /// The current usage of the accounts, users and buckets that have limits. All cores of a node share it.
    pub usage: Arc<NodeUsage>,
    /// The lines of access logs that are not written yet. All cores of a node share them.
    pub log_lines: Arc<PooledLogLines>,
    /// The limits and timeouts of the server. See [`Limits`].
    pub limits: Limits,
}

/// Whether the server behaves like AWS or like MinIO where the two differ. The differences are listed in
/// docs/reference/minio-differences.md.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compatibility {
    /// Behave like AWS.
    #[default]
    Aws,
    /// Behave like MinIO, for applications that were written for it.
    Minio,
}

impl Options {
    /// Returns whether the server behaves like MinIO where MinIO differs from AWS.
    pub fn is_as_minio(&self) -> bool {
        self.compatibility == Compatibility::Minio
    }

    /// Returns the maximum size of the object of a PutObject or CopyObject, in bytes.
    pub(crate) fn object_bytes_max(&self) -> u64 {
        if self.is_as_minio() { LONG_PUT_BYTES_MAX } else { PUT_BYTES_MAX }
    }

    /// Returns the time of a write as listings show it. AWS lists whole seconds. MinIO lists milliseconds, and
    /// `mc mirror` needs them to notice a second write within one second.
    pub(crate) fn listed_unix_ms(&self, unix_ms: u64) -> u64 {
        if self.is_as_minio() { unix_ms } else { unix_ms / 1000 * 1000 }
    }
}

impl FromStr for Compatibility {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Compatibility, &'static str> {
        match name {
            "aws" => Ok(Compatibility::Aws),
            "minio" => Ok(Compatibility::Minio),
            _ => Err("expected `aws` or `minio`"),
        }
    }
}

/// The endpoints of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Serves {
    /// S3, `/health`, `/ready` and `/metrics`.
    #[default]
    Everything,
    /// For a node whose metrics have a port of their own: without a token, `/metrics` names a bucket.
    AllButMetrics,
    /// Only metrics, which need no token.
    Metrics,
    /// Buckets as websites.
    Websites,
}

impl Options {
    /// The region that a bucket was created with, or the server's.
    pub(crate) fn region_of<'a>(&'a self, bucket: &'a BucketInfo) -> &'a str {
        match bucket.location.as_str() {
            "" => &self.region,
            // `EU` is the only location constraint whose name differs from its region.
            "EU" => "eu-west-1",
            location => location,
        }
    }

    /// Returns whether this server authenticates requests. A server for websites never does.
    pub(crate) fn has_users(&self) -> bool {
        self.serves != Serves::Websites
    }

    /// Fails with `InvalidBucketName` if the path prefix has taken the name `bucket`.
    #[inline]
    pub fn check_not_path_prefix(&self, bucket: &str) -> S3Result<()> {
        match &self.path_prefix {
            Some(prefix) if prefix.name() == bucket => Err(prefix.refusal()),
            _ => Ok(()),
        }
    }

    /// The bucket that the host of a request names.
    pub(crate) fn bucket_of<'a>(&self, head: &'a Head) -> Option<&'a str> {
        if self.domains.is_empty() && self.serves != Serves::Websites {
            return None;
        }
        let host = head.header("host").unwrap_or_default();
        let bucket = bucket_of_host(host, &self.domains);
        match self.serves {
            // A website can have its own host name, which is then also the name of its bucket.
            Serves::Websites => bucket.or_else(|| Some(host_name(host))),
            _ => bucket,
        }
    }
}

impl Default for Options {
    fn default() -> Options {
        Options {
            root_key: Arc::default(),
            region: "us-east-1".to_owned(),
            accepts_any_region: false,
            domains: Vec::new(),
            path_prefix: None,
            public_url: None,
            accepts_signature_v2: true,
            accepts_simple_signatures: false,
            accepts_sse_c_over_http: false,
            allowed_http: AllowedHttp::default(),
            new_buckets_have_acls: false,
            compatibility: Compatibility::default(),
            minio: MinioOptions::default(),
            trusted_proxies: Vec::new(),
            redirects: None,
            serves: Serves::default(),
            has_website_port: false,
            audit: None,
            identity_providers: None,
            process: None,
            restart: Arc::default(),
            console: None,
            event_targets: None,
            replication: None,
            trace: Arc::default(),
            spans: None,
            usage: Arc::default(),
            log_lines: Arc::default(),
            limits: Limits::default(),
        }
    }
}

/// The limits of one core's server.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of open connections. At the limit, the connection that has been idle longest is closed,
    /// or else the new connection gets 503 `SlowDown`.
    pub connections_max: usize,
    /// Maximum number of requests in progress. Further requests get 503 `SlowDown`. A single caller may use
    /// at most 4/5 of this limit.
    pub in_flight_max: usize,
    /// Maximum number of further requests that are in progress, but wait for their clients. Beyond this limit,
    /// such a request counts against `in_flight_max`. The limit on connections may lower this limit.
    pub slow_transfers_max: usize,
    /// The minimum share of a core, in percent (1 to 100), that callers with many requests still get while
    /// callers with few requests are served first.
    pub busy_caller_percent_min: u32,
    /// Memory limit for request documents larger than 64 KiB, such as lists of keys to delete or lists of
    /// parts. Requests beyond the limit get 503 `SlowDown`.
    pub document_bytes_max: usize,
    /// Memory limit for responses that clients have not read yet. It counts documents (pages of listings) and
    /// lists of an object's parts, if they are larger than 64 KiB. An ordinary page takes 400 KB. Requests
    /// beyond the limit get 503 `SlowDown`. A single caller may use about 4/5 of the limit.
    pub response_bytes_max: usize,
    /// Memory limit that S3 Select queries, the extraction of uploaded archives and the Iceberg catalog share
    /// on all cores of the node. Requests beyond the limit wait. Archives and catalog requests fail if the
    /// wait takes too long.
    pub query_bytes_max: u64,
    /// Timeout for receiving a request's head, from its first byte to its last.
    pub head_timeout: Duration,
    /// How long a connection may stay idle between requests.
    pub idle_timeout: Duration,
    /// Timeout for receiving the next bytes of a request's body.
    pub body_timeout: Duration,
    /// Timeout for one write of a response. It is much longer than `body_timeout`, because a full socket
    /// accepts no more data until the client has read a third of the socket's buffer, which can be over a
    /// megabyte. The minimum transfer rate still applies.
    pub response_timeout: Duration,
    /// Minimum average rate of a body, in either direction, after [`Limits::body_grace`].
    pub body_bytes_per_second_min: u64,
    /// The grace period before the minimum transfer rate of a body applies.
    pub body_grace: Duration,
    /// How long to wait for a client to close the connection after the last response.
    pub linger_timeout: Duration,
    /// The interval between checkpoints of a batch job. Work since the last checkpoint is repeated after a
    /// crash.
    pub batch_step: Duration,
    /// How often the access logs of buckets are written.
    pub access_log_every: Duration,
    /// How often the last-use times of access keys are recorded.
    pub last_uses_every: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections_max: 8192,
            in_flight_max: 1024,
            slow_transfers_max: 4096,
            busy_caller_percent_min: 10,
            document_bytes_max: 32 << 20,
            response_bytes_max: 128 << 20,
            query_bytes_max: 768 << 20,
            head_timeout: Duration::from_secs(15),
            idle_timeout: Duration::from_secs(75),
            body_timeout: Duration::from_secs(30),
            response_timeout: Duration::from_secs(600),
            body_bytes_per_second_min: 4 << 10,
            body_grace: Duration::from_secs(60),
            linger_timeout: Duration::from_secs(2),
            batch_step: Duration::from_secs(1),
            access_log_every: Duration::from_secs(10),
            last_uses_every: Duration::from_secs(3600),
        }
    }
}

impl Limits {
    /// Returns the longest time that transferring a body of `bytes` may take.
    pub(crate) fn body_allowance(&self, bytes: u64) -> Duration {
        self.body_grace + Duration::from_secs(bytes / self.body_bytes_per_second_min.max(1))
    }
}
