//! Jobs: defined by flags, or by job files with the same flags.
//!
//! Invariants: a [`Job`] is complete and checked. Job files support exactly the flags of the command line. Unknown flags are errors.

use crate::exchange::{Checksum, Server, Signing};
use crate::upload::PARTS_MAX;
use crate::workload::{Access, Action, Flow, Mix};
use buckets_client::stream::{self, TlsConfig};
use buckets_text::HttpUrl;
use buckets_tools_node::config::REGION_DEFAULT;
use buckets_tools_node::content::SizeRange;
use buckets_tools_node::keys::credentials;
use buckets_tools_node::keys::credentials::{Credentials, CredentialsError, CredentialsSection, Origin};
use buckets_tools_node::text::size::ByteSize;
use clap::Parser;
use std::ffi::OsString;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Limit of connections of one job, in all threads.
const CONNECTIONS_MAX: usize = 65_536;
const THREADS_MAX: usize = 256;
/// The default number of objects. It is reduced if their total size would exceed `OBJECTS_BYTES_DEFAULT`.
const OBJECTS_DEFAULT: u64 = 10_000;
const OBJECTS_BYTES_DEFAULT: u64 = 1 << 30;
/// The default number of objects for DELETE, which is higher because each request needs a new object.
const OBJECTS_DELETE_DEFAULT: u64 = 100_000;

/// Measures S3 servers (or the engine in this process), like fio does for disks
#[derive(Clone, Debug, Parser)]
#[command(name = "bucketsbench", version = buckets_env::release::version(), args_override_self = true, after_help = AFTER_HELP)]
pub(crate) struct Cli {
    /// Job file: sections of flags without dashes, with [global] for all jobs. The jobs run one after the other. Flags on the command line take
    /// precedence
    #[arg(value_name = "JOBFILE")]
    pub(crate) job_file: Option<PathBuf>,
    /// Print JSON instead of tables
    #[arg(long)]
    pub(crate) json: bool,
    /// Measure the client instead: answer S3 requests on HOST:PORT with minimal work
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) null_server: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) args: JobArgs,
}

const AFTER_HELP: &str = "Exit codes:
  0  all jobs ran, every request succeeded
  1  a job could not run
  2  wrong usage
  3  all jobs ran, but requests failed or answers were wrong

A job file:
  [global]
  endpoint=http://127.0.0.1:9000
  size=4KiB
  runtime=10s

  [put-32]
  rw=put
  iodepth=32

  [get-32]
  rw=get
  iodepth=32
  verify";

/// The value parser for a flag that is set with `--flag` and unset with `--flag=no`.
macro_rules! switch {
    () => {
        clap::builder::BoolishValueParser::new()
    };
}

/// The flags of one job.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct JobArgs {
    /// Type of the requests
    #[arg(long, value_name = "OPERATION", default_value = "get", help_heading = "Workload")]
    rw: Rw,
    /// Size of the objects, or a range of sizes: 4KiB, 1KiB-1MiB
    #[arg(long, value_name = "SIZE", default_value = "4KiB", help_heading = "Workload")]
    pub(crate) size: SizeRange,
    /// Number of objects. Without it, put writes only new keys; with it, put overwrites the same keys repeatedly [default: 10000, or fewer if they
    /// would exceed 1 GiB; delete: 100000]
    #[arg(long, value_name = "N", help_heading = "Workload")]
    objects: Option<u64>,
    /// Number of the key with which put begins, to add objects to those of an earlier run
    #[arg(long, value_name = "N", default_value = "0", help_heading = "Workload")]
    first: u64,
    /// Name the objects by hashes of their numbers, so that new keys sort between existing keys. Listings are
    /// then not checked for specific keys
    #[arg(long, value_name = "YES", num_args = 0..=1, require_equals = true, default_value = "no",
          default_missing_value = "yes", value_parser = switch!(), help_heading = "Workload")]
    scatter: bool,
    /// Put the objects before measuring (get, head, list, walk, delete, mixed), unless an earlier job of this
    /// run has already stored them
    #[arg(long, value_name = "YES", num_args = 0..=1, require_equals = true, default_value = "yes",
          default_missing_value = "yes", value_parser = switch!(), help_heading = "Workload")]
    prepare: bool,
    /// Delete the objects afterwards
    #[arg(long, value_name = "YES", num_args = 0..=1, require_equals = true, default_value = "no",
          default_missing_value = "yes", value_parser = switch!(), help_heading = "Workload")]
    cleanup: bool,
    /// Check every byte of every body, and every key of every listing
    #[arg(long, value_name = "YES", num_args = 0..=1, require_equals = true, default_value = "no",
          default_missing_value = "yes", value_parser = switch!(), help_heading = "Workload")]
    verify: bool,
    /// Shares of the requests of --rw mixed, in percent
    #[arg(
        long,
        value_name = "SHARES",
        default_value = "get=60,put=25,head=5,list=5,delete=5",
        help_heading = "Workload"
    )]
    mix: Mix,
    /// Order in which get and head access the keys
    #[arg(long, value_name = "ORDER", default_value = "random", help_heading = "Workload")]
    access: Access,
    /// Get a random range of this size instead of the whole object
    #[arg(long, value_name = "SIZE", help_heading = "Workload")]
    range: Option<ByteSize>,
    /// Put objects that are larger than this in parts of this size, one after the other. A whole upload counts as one put; a failed one is not
    /// aborted
    #[arg(long, value_name = "SIZE", conflicts_with = "engine", help_heading = "Workload")]
    part_size: Option<ByteSize>,
    /// Send the CRC32 of each body, as the SDKs of AWS do
    #[arg(long, value_name = "WHERE", conflicts_with = "engine", help_heading = "Workload")]
    checksum: Option<Checksum>,
    /// Keys per page of a listing
    #[arg(long, value_name = "N", default_value = "1000", value_parser = clap::value_parser!(u64).range(1..=1000),
          help_heading = "Workload")]
    page_keys: u64,
    /// Seed for the contents and the order of random keys
    #[arg(long, value_name = "N", default_value = "1", help_heading = "Workload")]
    seed: u64,
    /// Prefix of all keys
    #[arg(long, value_name = "TEXT", default_value = "bucketsbench/", help_heading = "Workload")]
    prefix: String,
    /// Name of the bucket, which is created if it does not exist
    #[arg(long, value_name = "NAME", default_value = "bucketsbench", help_heading = "Workload")]
    bucket: String,

    /// Connections per thread, with one request at a time on each
    #[arg(long, value_name = "N", default_value = "1", help_heading = "Load")]
    iodepth: usize,
    /// Number of threads
    #[arg(long, value_name = "N", default_value = "1", help_heading = "Load")]
    numjobs: usize,
    /// Number of requests per second, at regular intervals. A request that is due while all connections are
    /// busy waits for a free connection, and its latency includes the wait [default: each connection sends
    /// its next request as soon as the last one is answered]
    #[arg(long, value_name = "N", help_heading = "Load")]
    rate: Option<u64>,
    /// Duration of the measurement, for example 10s, 500ms, 2m [default: 10s, unless --ops is given]
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = "Load")]
    runtime: Option<Duration>,
    /// Number of operations to measure
    #[arg(long, value_name = "N", help_heading = "Load")]
    ops: Option<u64>,
    /// Duration of the load before the measurement [default: 1s, with --ops 0s]
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = "Load")]
    warmup: Option<Duration>,
    /// Timeout of a request
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration, help_heading = "Load")]
    timeout: Duration,
    /// Pin the threads to these CPUs, in turn
    #[arg(long, value_name = "CPU,...", value_delimiter = ',', help_heading = "Load")]
    cpus: Vec<usize>,

    /// Measure the engine in this process instead of a server: on --numjobs cores with --iodepth concurrent operations each, and on four disks
    /// with 2+2, which are formatted below DIR and kept
    #[arg(long, value_name = "DIR", help_heading = "Server")]
    engine: Option<PathBuf>,
    /// Total memory for the caches of all cores of the engine
    #[arg(long, value_name = "SIZE", default_value = "256MiB", help_heading = "Server")]
    cache: ByteSize,
    /// URL of the server, with http or https. The connections are spread over several URLs, which are separated by commas [default:
    /// http://127.0.0.1:9000, or AWS_ENDPOINT_URL with AWS_ACCESS_KEY_ID]
    #[arg(long, value_name = "URL", env = "BUCKETS_ENDPOINT", help_heading = "Server")]
    endpoint: Option<String>,
    /// PEM file with the CA of https servers [default: the CAs that this machine trusts]
    #[arg(long, value_name = "FILE", help_heading = "Server")]
    ca: Option<PathBuf>,
    /// Region that signatures name
    #[arg(long, value_name = "NAME", default_value = REGION_DEFAULT, help_heading = "Server")]
    region: String,
    /// Access key [default: like bucketsctl, from BUCKETS_ROOT_ACCESS_KEY, the credentials file or AWS_ACCESS_KEY_ID]
    #[arg(long, value_name = "KEY", requires = "secret_key", help_heading = "Server")]
    access_key: Option<String>,
    /// Secret key. Other users of this machine can see it in the process list; the environment is safer
    #[arg(long, value_name = "SECRET", requires = "access_key", help_heading = "Server")]
    secret_key: Option<String>,
    /// File with the credentials
    #[arg(long, value_name = "FILE", help_heading = "Server")]
    credentials: Option<PathBuf>,
    /// Which part of a request is signed
    #[arg(long, value_name = "WHAT", default_value = "head", help_heading = "Server")]
    sign: Signing,
    /// Let the kernel discard the bodies of GETs instead of copying them to this process, which leaves more CPU time to the server
    #[arg(long, value_name = "YES", num_args = 0..=1, require_equals = true, default_value = "no",
          default_missing_value = "yes", value_parser = switch!(), help_heading = "Server")]
    discard: bool,
    /// TCP congestion control of the client's sockets, or of the server's with --null-server [default: that of the system]
    #[arg(long, value_name = "NAME", help_heading = "Server")]
    pub(crate) congestion: Option<String>,
    /// Process id of the server, to show its CPU time, memory and disk traffic; may be repeated
    #[arg(long, value_name = "PID", help_heading = "Server")]
    server_pid: Vec<u32>,
}

/// `--rw`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Rw {
    /// PutObject
    Put,
    /// GetObject
    Get,
    /// HeadObject
    Head,
    /// ListObjectsV2, a page from a random key
    List,
    /// ListObjectsV2, page after page over all keys
    Walk,
    /// DeleteObject, each key once
    Delete,
    /// All of them, with the shares of --mix
    Mixed,
}

/// The condition that ends the measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    After(Duration),
    Operations(u64),
}

/// The target of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The S3 servers that are listed in the job's `endpoint`.
    Servers,
    /// The engine, in this process.
    Engine { dir: PathBuf, cores: usize, cache_bytes: usize },
}

/// One job, ready to run.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) flow: Flow,
    /// Prefix of all keys of the job.
    pub(crate) stem: String,
    pub(crate) objects: u64,
    /// Number of the first key that is put.
    pub(crate) first: u64,
    pub(crate) is_scattered: bool,
    pub(crate) sizes: SizeRange,
    pub(crate) prepare: bool,
    pub(crate) cleanup: bool,
    pub(crate) seed: u64,
    pub(crate) iodepth: usize,
    pub(crate) numjobs: usize,
    /// Requests per second.
    pub(crate) rate: Option<u64>,
    pub(crate) until: Until,
    pub(crate) warmup: Duration,
    pub(crate) timeout: Duration,
    pub(crate) cpus: Vec<usize>,
    pub(crate) target: Target,
    pub(crate) endpoint: crate::exchange::Endpoint,
    pub(crate) server_pids: Vec<u32>,
}

/// Why a job is not valid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    #[error("the job file {}: {error}", path.display())]
    Read { path: PathBuf, error: std::io::Error },
    #[error("the job file {}, line {line}: {what}", path.display())]
    Line { path: PathBuf, line: usize, what: &'static str },
    #[error("the job file {} has no jobs; a job is a [name] with flags below it", path.display())]
    NoJobs { path: PathBuf },
    #[error("job {name}: {what}")]
    Flags { name: String, what: String },
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

impl Job {
    /// Describes where the job's objects are stored: the engine's directory, or the servers' URLs.
    pub(crate) fn place(&self) -> String {
        match &self.target {
            Target::Engine { dir, .. } => format!("engine on {}", dir.display()),
            Target::Servers => {
                let servers: Vec<String> = self.endpoint.servers.iter().map(Server::to_string).collect();
                servers.join(",")
            }
        }
    }
}

impl Cli {
    /// The jobs that the command line and the job file define.
    pub(crate) fn jobs(
        &self,
        raw: &[OsString],
        env: impl Fn(&str) -> Option<String> + Copy,
        run_id: u64,
    ) -> Result<Vec<Job>, JobError> {
        let Some(path) = &self.job_file else {
            let name = format!("{:?}", self.args.rw).to_lowercase();
            return Ok(vec![self.args.clone().checked(name, env, run_id)?]);
        };
        let text = buckets_text::text_file::read(path)
            .map_err(|error| JobError::Read { path: path.clone(), error })?;
        let file = JobFile::parse(&text).map_err(|(line, what)| JobError::Line {
            path: path.clone(),
            line,
            what,
        })?;
        if file.jobs.is_empty() {
            return Err(JobError::NoJobs { path: path.clone() });
        }
        let mut jobs = Vec::new();
        for (index, (name, flags)) in file.jobs.into_iter().enumerate() {
            let program = raw.first().cloned().unwrap_or_default();
            let flags = file.global.iter().chain(&flags).map(OsString::from);
            let all = std::iter::once(program).chain(flags).chain(raw.iter().skip(1).cloned());
            let cli = Cli::try_parse_from(all).map_err(|error| JobError::Flags {
                name: name.clone(),
                // Only the first line of the error is kept, because clap appends its usage text.
                what: error.to_string().lines().next().unwrap_or_default().replacen("error: ", "", 1),
            })?;
            jobs.push(cli.args.checked(name, env, run_id.wrapping_add(index as u64))?);
        }
        Ok(jobs)
    }
}

/// The flags in a job file, by section.
#[derive(Debug, Default, PartialEq, Eq)]
struct JobFile {
    global: Vec<String>,
    jobs: Vec<(String, Vec<String>)>,
}

impl JobFile {
    /// Parses a job file. An error consists of the line number, starting at 1, and the problem.
    fn parse(text: &str) -> Result<JobFile, (usize, &'static str)> {
        let mut file = JobFile::default();
        let mut in_section = false;
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some(name) = line.strip_prefix('[') {
                let name = name.strip_suffix(']').ok_or((number, "a section ends with `]`"))?.trim();
                if name.is_empty() {
                    return Err((number, "a section needs a name"));
                }
                if name == "global" && !file.jobs.is_empty() {
                    return Err((number, "[global] must be the first section"));
                }
                if name != "global" {
                    file.jobs.push((name.to_owned(), Vec::new()));
                }
                in_section = true;
                continue;
            }
            if !in_section {
                return Err((number, "a flag must be in a [section]"));
            }
            let flags = file.jobs.last_mut().map_or(&mut file.global, |(_, flags)| flags);
            let (name, value) = line.split_once('=').unwrap_or((line, ""));
            if name.trim().starts_with('-') {
                return Err((number, "flags are written without dashes here"));
            }
            let name = name.trim().replace('_', "-");
            flags.push(if line.contains('=') {
                format!("--{name}={}", value.trim())
            } else {
                format!("--{name}")
            });
        }
        Ok(file)
    }
}

impl JobArgs {
    fn checked(
        self,
        name: String,
        env: impl Fn(&str) -> Option<String>,
        run_id: u64,
    ) -> Result<Job, JobError> {
        let invalid = |what: String| JobError::Flags { name: name.clone(), what };
        let JobArgs { size, iodepth, numjobs, .. } = self;
        if numjobs == 0 || numjobs > THREADS_MAX {
            return Err(invalid(format!("--numjobs must be from 1 to {THREADS_MAX}")));
        }
        if iodepth == 0 || iodepth.saturating_mul(numjobs) > CONNECTIONS_MAX {
            return Err(invalid(format!("--iodepth x --numjobs must be from 1 to {CONNECTIONS_MAX}")));
        }
        if [self.objects, self.ops, self.rate].contains(&Some(0)) {
            return Err(invalid("--objects, --ops and --rate must be at least 1".to_owned()));
        }
        if self.rate.is_some() && self.ops.is_some() {
            return Err(invalid("--rate needs --runtime, not --ops".to_owned()));
        }
        if self.range.is_some() && self.rw != Rw::Get {
            return Err(invalid("--range requires --rw get".to_owned()));
        }
        if self.first > 0 && self.rw != Rw::Put {
            return Err(invalid("--first requires --rw put".to_owned()));
        }
        if self.scatter && self.rw == Rw::Walk {
            return Err(invalid("--scatter or --rw walk, not both".to_owned()));
        }
        if self.range == Some(ByteSize(0)) {
            return Err(invalid("--range must be at least 1 byte".to_owned()));
        }
        let part_bytes = self.part_size.map(|part| part.0);
        if part_bytes.is_some_and(|part| part == 0 || size.most.div_ceil(part) > PARTS_MAX) {
            return Err(invalid(format!(
                "--part-size is too small: an upload has at most {PARTS_MAX} parts"
            )));
        }
        if self.checksum == Some(Checksum::Trailer) && self.sign != Signing::Head {
            return Err(invalid("--checksum trailer requires --sign head".to_owned()));
        }
        let page_keys = self.page_keys;
        let read =
            |action| Flow::Read { action, access: self.access, range: self.range.map(|range| range.0) };
        let flow = match self.rw {
            Rw::Put if self.objects.is_none() => Flow::PutNew,
            Rw::Put => Flow::PutAround,
            Rw::Get => read(Action::Get),
            Rw::Head => read(Action::Head),
            Rw::List => Flow::List { page_keys },
            Rw::Walk => Flow::Walk { page_keys },
            Rw::Delete => Flow::DeleteOnce,
            Rw::Mixed => Flow::Mixed { mix: self.mix, page_keys },
        };
        let fit = (OBJECTS_BYTES_DEFAULT / size.most.max(1)).clamp(1, OBJECTS_DEFAULT);
        let objects =
            self.objects.unwrap_or(if self.rw == Rw::Delete { OBJECTS_DELETE_DEFAULT } else { fit });
        if self.rw == Rw::Mixed && objects < (iodepth * numjobs) as u64 {
            return Err(invalid("--rw mixed needs at least one object for each connection".to_owned()));
        }
        // The run id makes new keys differ between runs and jobs.
        let stem = match flow {
            Flow::PutNew => format!("{}new-{run_id:x}/", self.prefix),
            _ if self.scatter => format!("{}{size}-scattered/", self.prefix).replace(' ', "-"),
            _ => format!("{}{size}/", self.prefix).replace(' ', "-"),
        };
        if stem.len() > 1000 {
            return Err(invalid("--prefix is too long for a key".to_owned()));
        }
        let until = match (self.runtime, self.ops) {
            (Some(_), Some(_)) => return Err(invalid("--runtime or --ops, not both".to_owned())),
            (None, Some(operations)) => Until::Operations(operations),
            (runtime, None) => Until::After(runtime.unwrap_or(Duration::from_secs(10))),
        };
        let warmup_default = Duration::from_secs(u64::from(self.ops.is_none()));
        let (credentials, origin) = match (&self.engine, self.sign) {
            // Without credentials, the default endpoint is the one that S3 clients would take from the
            // environment.
            (Some(_), _) | (_, Signing::None) => (None, Origin::ClientEnvironment),
            _ => self.credentials(&env).map(|(credentials, origin)| (Some(credentials), origin))?,
        };
        let (servers, target) = match &self.engine {
            Some(dir) => {
                let cache_bytes = usize::try_from(self.cache.0).unwrap_or(usize::MAX);
                (Vec::new(), Target::Engine { dir: dir.clone(), cores: numjobs, cache_bytes })
            }
            None => {
                let of_clients = || credentials::client_endpoint(&env, &origin);
                let endpoint = self.endpoint.clone().or_else(of_clients);
                if endpoint.is_none() {
                    check_default_endpoint(&env).map_err(invalid)?;
                }
                let endpoint = endpoint.as_deref().unwrap_or(DEFAULT_ENDPOINT);
                (servers(endpoint, self.ca.as_deref()).map_err(invalid)?, Target::Servers)
            }
        };
        if self.discard && self.verify {
            return Err(invalid("--discard or --verify, not both".to_owned()));
        }
        if self.discard && servers.iter().any(|server| server.tls.is_some()) {
            return Err(invalid("--discard needs http: the kernel cannot decrypt".to_owned()));
        }
        let endpoint = crate::exchange::Endpoint {
            servers,
            discard: self.discard,
            congestion: self.congestion,
            bucket: self.bucket,
            credentials,
            region: self.region,
            signing: self.sign,
            checksum: self.checksum,
            part_bytes,
            verify: self.verify,
        };
        Ok(Job {
            name,
            flow,
            stem,
            objects,
            first: self.first,
            is_scattered: self.scatter,
            sizes: size,
            prepare: self.prepare && !matches!(flow, Flow::PutNew | Flow::PutAround),
            cleanup: self.cleanup,
            seed: self.seed,
            iodepth,
            numjobs,
            rate: self.rate,
            until,
            warmup: self.warmup.unwrap_or(warmup_default),
            timeout: self.timeout,
            cpus: self.cpus,
            target,
            endpoint,
            server_pids: self.server_pid,
        })
    }

    fn credentials(
        &self,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<(Credentials, Origin), CredentialsError> {
        let section = CredentialsSection {
            access_key: self.access_key.clone(),
            secret_key: self.secret_key.clone(),
            file: None,
        };
        // Flags take precedence over the environment.
        let is_given = self.access_key.is_some() || self.credentials.is_some();
        let env = |name: &str| if is_given { None } else { env(name) };
        credentials::find_for_client(env, &section, self.credentials.as_deref())
    }
}

/// The URL of the server if nothing names another one.
const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:9000";

/// Fails if `AWS_ENDPOINT_URL` names another server than the default one, which would get the load.
fn check_default_endpoint(env: impl Fn(&str) -> Option<String>) -> Result<(), String> {
    let url = env("AWS_ENDPOINT_URL").unwrap_or_default();
    if ["", DEFAULT_ENDPOINT, "http://localhost:9000"].contains(&url.trim_end_matches('/')) {
        return Ok(());
    }
    Err(format!(
        "AWS_ENDPOINT_URL names another server than {DEFAULT_ENDPOINT}, but applies only to the keys in AWS_ACCESS_KEY_ID; to \
         choose the server, use --endpoint or BUCKETS_ENDPOINT"
    ))
}

/// Parses a comma-separated list of server URLs.
fn servers(endpoints: &str, ca: Option<&Path>) -> Result<Vec<Server>, String> {
    let is_https = |endpoint: &str| endpoint.starts_with("https://");
    let tls = endpoints.split(',').any(is_https).then(|| stream::tls_config(ca, "--ca")).transpose()?;
    endpoints
        .split(',')
        .map(|endpoint| server(endpoint, if is_https(endpoint) { tls.as_ref() } else { None }))
        .collect()
}

fn server(endpoint: &str, tls: Option<&TlsConfig>) -> Result<Server, String> {
    let refuse = || format!("`{endpoint}` is not an endpoint; write http://host:port or https://host:port");
    let url = if endpoint.contains("://") { endpoint.to_owned() } else { format!("http://{endpoint}") };
    let url = HttpUrl::parse_without_path(&url).ok_or_else(refuse)?;
    let mut addresses = url.address().to_socket_addrs().map_err(|error| format!("{endpoint}: {error}"))?;
    let address = addresses.next().ok_or_else(refuse)?;
    let tls = tls.map(|config| (url.host.trim_matches(['[', ']']).to_owned(), config.clone()));
    Ok(Server { authority: url.authority.to_owned(), address, tls })
}

/// Parses a duration. A number without a unit means seconds.
fn duration(text: &str) -> Result<Duration, &'static str> {
    let unit = if text.parse::<f64>().is_ok() { "s" } else { "" };
    buckets_text::duration::parse(&format!("{text}{unit}")).ok_or("write for example 10s, 500ms, 2m or 1h")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    fn env(name: &str) -> Option<String> {
        match name {
            credentials::ACCESS_KEY_VARIABLE => Some("envkey".to_owned()),
            credentials::SECRET_KEY_VARIABLE => Some("env-secret".to_owned()),
            _ => None,
        }
    }

    fn jobs(args: &[&str]) -> Result<Vec<Job>, String> {
        let raw: Vec<OsString> =
            std::iter::once("bucketsbench").chain(args.iter().copied()).map(OsString::from).collect();
        let cli = Cli::try_parse_from(&raw).map_err(|error| error.to_string())?;
        cli.jobs(&raw, env, 7).map_err(|error| error.to_string())
    }

    fn job_file(text: &str, args: &[&str]) -> Result<Vec<Job>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        jobs(&[&[file.path().to_str().unwrap()], args].concat())
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn defaults_make_a_whole_job() {
        let job = jobs(&[]).unwrap().remove(0);
        assert_eq!(job.flow, Flow::Read { action: Action::Get, access: Access::Random, range: None });
        assert_eq!(
            (job.objects, job.until, job.warmup),
            (10_000, Until::After(Duration::from_secs(10)), Duration::from_secs(1))
        );
        assert_eq!(job.place(), "http://127.0.0.1:9000");
        assert_eq!(job.endpoint.credentials.unwrap().access_key, "envkey");
        assert!(job.prepare && !job.cleanup);
        assert_eq!(jobs(&["--size=16MiB"]).unwrap()[0].objects, 64);
        assert_eq!(jobs(&["--rw=put", "--ops=5"]).unwrap()[0].flow, Flow::PutNew);
        assert_eq!(jobs(&["--rw=put", "--objects=5"]).unwrap()[0].flow, Flow::PutAround);
        let given = jobs(&["--access-key=mine", "--secret-key=my-secret"]).unwrap().remove(0);
        assert_eq!(given.endpoint.credentials.unwrap().access_key, "mine");
    }

    #[test]
    fn the_environment_of_s3_clients_is_enough() {
        let env = |name: &str| match name {
            "AWS_ACCESS_KEY_ID" => Some("of-client".to_owned()),
            "AWS_SECRET_ACCESS_KEY" => Some("secret-of-client".to_owned()),
            "AWS_ENDPOINT_URL" => Some("http://127.0.0.1:9123".to_owned()),
            _ => None,
        };
        let place = |args: &[&str]| {
            let raw: Vec<OsString> = args.iter().map(OsString::from).collect();
            Cli::parse_from(&raw).jobs(&raw, env, 7).map(|mut jobs| jobs.remove(0).place())
        };
        assert_eq!(place(&["bucketsbench"]).unwrap(), "http://127.0.0.1:9123");
        assert_eq!(place(&["bucketsbench", "--sign=none"]).unwrap(), "http://127.0.0.1:9123");
        // These keys may be of another server.
        let given = ["bucketsbench", "--access-key=mine", "--secret-key=my-secret"];
        assert!(place(&given).unwrap_err().to_string().contains("AWS_ENDPOINT_URL names another server"));
    }

    #[test]
    fn invalid_flags_are_refused_with_a_reason() {
        for (args, reason) in [
            (&["--iodepth=0"][..], "--iodepth"),
            (&["--numjobs=300"], "--numjobs"),
            (&["--ops=5", "--runtime=1s"], "not both"),
            (&["--ops=0"], "at least 1"),
            (&["--discard", "--verify"], "not both"),
            (&["--rw=put", "--range=4KiB"], "--range"),
            (&["--rw=mixed", "--objects=3", "--iodepth=4"], "each connection"),
            (&["--endpoint=ftp://localhost:1"], "endpoint"),
            (&["--endpoint=https://localhost:1", "--ca=/does/not/exist"], "--ca /does/not/exist"),
            (&["--part-size=0"], "too small"),
            (&["--size=1GiB", "--part-size=1KiB"], "too small"),
            (&["--checksum=trailer", "--sign=payload"], "--sign head"),
            (&["--first=5"], "--rw put"),
            (&["--rw=walk", "--scatter"], "not both"),
            (&["--rate=0"], "at least 1"),
            (&["--rate=5", "--ops=5"], "--runtime"),
            (&["--endpoint=http://localhost:1/path"], "endpoint"),
            (&["--runtime=5x"], "10s"),
            (&["--access-key=mine"], "secret"),
            (&["--page-keys=1001"], "1..=1000"),
            (&["/does/not/exist"], "job file"),
        ] {
            let error = jobs(args).unwrap_err();
            assert!(error.contains(reason), "{args:?}: {error}");
        }
    }

    #[test]
    fn an_endpoint_can_be_several_servers() {
        let endpoint = "--endpoint=http://127.0.0.1:9001,[::1]:9002,http://127.0.0.1/";
        let job = jobs(&[endpoint]).unwrap().remove(0);
        assert_eq!(job.place(), "http://127.0.0.1:9001,http://[::1]:9002,http://127.0.0.1");
        let addresses: Vec<String> =
            job.endpoint.servers.iter().map(|server| server.address.to_string()).collect();
        assert_eq!(addresses, ["127.0.0.1:9001", "[::1]:9002", "127.0.0.1:80"]);
    }

    #[test]
    fn the_command_line_overrides_the_job_file() {
        let text = "# comment\n[global]\nsize = 64KiB\niodepth=32\nserver_pid=1\n\n[a]\nrw=put\n[b]\nrw=head\niodepth=4\nverify\nprepare=no\n";
        let all = job_file(text, &["--runtime=2s", "--size=1KiB"]).unwrap();
        let names: Vec<_> = all
            .iter()
            .map(|job| (job.name.as_str(), job.iodepth, job.endpoint.verify, job.prepare))
            .collect();
        assert_eq!(names, [("a", 32, false, false), ("b", 4, true, false)]);
        for job in &all {
            assert_eq!((job.sizes.most, job.until), (1024, Until::After(Duration::from_secs(2))));
            assert_eq!(job.server_pids, [1]);
        }
        assert_ne!(all[0].stem, all[1].stem);
    }

    #[test]
    fn errors_in_a_job_file_have_a_line() {
        for (text, reason) in [
            ("rw=put\n", "line 1"),
            ("[a\n", "line 1"),
            ("[a]\n[global]\n", "line 2"),
            ("[a]\n--rw=put\n", "line 2"),
            ("# nothing\n", "no jobs"),
            ("[a]\nspeed=9\n", "job a: unexpected argument '--speed'"),
            ("[a]\nrw=fly\n", "job a: invalid value 'fly'"),
        ] {
            let error = job_file(text, &[]).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn durations_are_parsed() {
        for (text, millis) in
            [("10s", 10_000), ("500ms", 500), ("2m", 120_000), ("1.5", 1500), ("1h", 3_600_000)]
        {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)));
        }
        for bad in ["", "s", "1M", "-1s", "1e400"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
