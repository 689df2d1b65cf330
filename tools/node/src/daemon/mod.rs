//! `bucketsd`: starts a node and stops it on a signal.
//!
//! Invariants:
//! - If the node cannot start, it exits with one sentence that explains what is wrong and what to do. The
//!   configuration is checked before the cores open the disks.
//! - A disk that another process uses prevents the start. Later, each core locks its disks for as long as it
//!   has them open.
//! - The port for clients is opened only when a core can answer on it.
//! - When a running node gets SIGTERM or SIGINT, its requests in progress and the uploads that need it get up to
//!   `shutdown_seconds_max` to finish, disks are flushed, and the exit code is 0. A second Ctrl-C
//!   terminates the process immediately.

mod addresses;
mod automatic_encryption;
mod certificates;
mod cluster_secret;
mod console;
mod disk_faults;
mod disks;
mod empty_disks;
mod empty_start;
mod gateway_key;
mod greeting;
mod joining;
mod key_reload;
mod log_writer;
mod network;
mod new_folders;
mod path_prefix;
mod private_files;
mod recent_warnings;
mod refused_start;
mod reload;
mod renewal;
mod restart;
mod servers;
pub mod set_up;
mod sftp;
mod shown_settings;
mod sizing;
mod stored_keys;
mod superseded;
mod systemd;

use crate::audit::{AuditError, AuditWriter};
use crate::cluster::ClusterError;
use crate::config::{ConfigError, LogFormat, NodeArgs, NodeConfig, SHUTDOWN_DEFAULT, WebsitesConfig};
use crate::format::FormatDisksError;
use crate::keys::credentials::{CredentialsError, Origin};
use crate::keys::https::HttpsFilesError;
use crate::keys::master_keys::{self, MASTER_KEYS_VARIABLE, MasterKeysError};
use crate::keys::tls::TlsFilesError;
use crate::local_disks::LockError;
use crate::minio_cli::{self, Environment, Prepared, Server, ServerError};
use crate::status::last_answer::LastAnswer;
use crate::status::minio_metrics::SharedFigures;
use crate::status::node_admin::StoreAdminOptions;
use crate::status::replace_command::OwnAccess;
use crate::{bucket_folders, flush_mode};
use arc_swap::{ArcSwap, ArcSwapOption};
use buckets_engine::format::DiskSizes;
use buckets_engine::map::NodeMap;
use buckets_engine::node::{self, NodeOptions};
use buckets_engine::sizing::Sizing;
use buckets_env::real::StartError;
use buckets_identity::IdentityProviders;
use buckets_integrations::{Integrations, IntegrationsError, RemoteClients, Vault, WhenFull};
use buckets_ring::assembly::{Assembly, AssemblyError};
use buckets_s3_core::server::{ConsoleFiles, Limits, Options, RootKey, Serves, Trace};
use buckets_tls::ServedCertificates;
use certificates::Certificates;
use cluster_secret::ClusterSecret;
use console::Files;
use disk_faults::DiskFaultsError;
use empty_disks::EmptyDisks;
use greeting::print_greeting;
use joining::Joining;
use log_writer::{LogStyle, LogWriter};
use network::{gateway_address, network, renew_addresses};
use recent_warnings::RecentWarnings;
use reload::{Report, Requests, StartSettings};
use renewal::{RootSources, may_create_master_keys, root_credentials, root_key};
use restart::{Program, Signalled};
use rustix::process::{Resource, getrlimit};
use servers::{Service, Shared};
use set_up::{Plan, Progress, SetUp};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::ffi::OsString;
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

pub use reload::request_reload;

/// Maximum number of connections to the `/metrics` address. Above the limit, the connection that has been
/// idle longest is closed.
const METRICS_CONNECTIONS_MAX: usize = 64;
/// Interval between checks of whether all disks are evenly full.
const REBALANCE_EVERY: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Tls(#[from] TlsFilesError),
    #[error(transparent)]
    Https(#[from] HttpsFilesError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// An error in one of the sections `[events]`, `[kms]`, `[ldap]`, `[openid]`, `[replication]` or
    /// `[telemetry]`.
    #[error(transparent)]
    Integrations(#[from] IntegrationsError),
    #[error(transparent)]
    DiskFaults(#[from] DiskFaultsError),
    #[error(transparent)]
    MasterKeys(#[from] MasterKeysError),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error(transparent)]
    Machine(#[from] StartError),
    #[error(transparent)]
    Format(#[from] FormatDisksError),
    #[error(transparent)]
    Assembly(#[from] AssemblyError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Server(#[from] ServerError),
    /// An error that consists only of a message. For example, a directory cannot be written at the first
    /// start, the flush mode or the SFTP settings are refused, a step of [`set_up`] has failed, or another process
    /// has taken over this node's identity.
    #[error("{0}")]
    Setup(String),
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error(
        "the disks of this machine belong to a deployment of {0} nodes: start with --cluster FILE, and without --disks"
    )]
    HasNodes(usize),
    #[error(
        "the cluster file names a node, but the topology on the disks of this machine has none: start with --disks instead of --cluster, \
         and run `bucketsctl node name` (again)"
    )]
    NoNodeYet,
    #[error(
        "{0}; if the disks are lost, `bucketsctl info` at another node shows the command that replaces them"
    )]
    NoneFormatted(AssemblyError),
    #[error(
        "all disks of this node are replacements, and neither they nor the cluster file name another node: run the command `bucketsctl disk \
         replace` that `bucketsctl info` shows at another node, and start again"
    )]
    NoOtherNode,
    /// Contains the name of the node.
    #[error(
        "node {0} was removed from the deployment, so do not start it again. To use the machine as a new node, empty its disks, \
         and add it as docs/reference/scaling.md describes"
    )]
    Removed(String),
    #[error("the deployment has no active erasure set: format disks with `bucketsctl format`")]
    NoSets,
    #[error("cannot listen on {address}: {error}; {advice}")]
    Listen { address: SocketAddr, error: std::io::Error, advice: String },
    /// The daemon runs as root, but a disk belongs to another user. Root would leave files on the disk that
    /// the service cannot open.
    #[error(
        "bucketsd runs as root, but {} belongs to user {owner}: run `systemctl start bucketsd`, or start it as that user",
        disk.display()
    )]
    ForeignDisk { disk: PathBuf, owner: u32 },
    #[error("a core cannot start: {0}")]
    Core(std::io::Error),
    #[error("bucketsd cannot restart itself: {0}; start it again")]
    Restart(std::io::Error),
    #[error("log level: {0}")]
    Log(String),
}

/// Runs a node until a signal stops it. The node is ready only after the steps of `plan`.
pub fn run(args: NodeArgs, plan: Plan) -> Result<(), DaemonError> {
    let env = |name: &str| std::env::var(name).ok();
    let mut config = args.resolve(env)?;
    minio_cli::apply_without_server(&Environment::load(&env)?, &variable_names(), &mut config)?;
    run_node(config, None, plan)
}

fn variable_names() -> Vec<String> {
    std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).collect()
}

/// Runs `bucketsd server` with the result of [`minio_cli::server_arguments`]. `--help` and invalid flags exit
/// the process.
pub fn run_server(arguments: Vec<OsString>, plan: Plan) -> Result<(), DaemonError> {
    let names = variable_names();
    match Server::configure(arguments, &Environment::load(&|name| std::env::var(name).ok())?, &names) {
        Ok((server, config)) => run_node(config, Some(&server), plan),
        Err(ServerError::Usage(error)) => error.exit(),
        Err(error) => Err(error.into()),
    }
}

fn refuse_placeholders(config: &NodeConfig) -> Result<(), DaemonError> {
    config.placeholders().into_iter().next().map_or(Ok(()), |message| Err(DaemonError::Setup(message)))
}

fn run_node(mut config: NodeConfig, server: Option<&Server>, plan: Plan) -> Result<(), DaemonError> {
    refuse_placeholders(&config)?;
    flush_mode::check_settings(config.flush, &config).map_err(DaemonError::Setup)?;
    let program = Program::running();
    let start_settings = config.path.as_deref().and_then(StartSettings::read);
    let trace = Arc::<Trace>::default();
    start_log(&config, trace.clone())?;
    let io = buckets_env::real::choose_io(config.io)?;
    tracing::info!(
        version = buckets_env::release::version(),
        "starting with {}, because {}",
        io.backend,
        io.reason
    );
    if !std::io::stderr().is_terminal() {
        // Ignore SIGHUP for now, because a reload request during startup would kill the process. Startup
        // reads the newest files anyway.
        signal_hook::flag::register(SIGHUP, Arc::default()).map_err(DaemonError::Core)?;
    }
    let is_starting = Arc::new(AtomicBool::new(true));
    if server.is_some() || config.cluster.is_some() {
        // Exit on these signals explicitly: startup may wait for other nodes, and PID 1 of a container
        // ignores signals for which it has no handler.
        for signal in [SIGTERM, SIGINT] {
            signal_hook::flag::register_conditional_shutdown(signal, 0, is_starting.clone())
                .map_err(DaemonError::Core)?;
        }
    }
    let sftp = config.sftp.clone().map(sftp::prepare).transpose()?;
    let Prepared { fetched, moved } =
        server.map(|server| server.prepare(&mut config)).transpose()?.unwrap_or_default();
    // The cluster file of `bucketsd server` is known only now.
    refuse_placeholders(&config)?;
    private_files::check(&config)?;
    disks::check_not_removed(&config)?;
    let certificates = Certificates::load(&config)?;
    let empty = empty_start::prepare(
        &mut config,
        fetched.as_ref().map(|fetched| &fetched.topology),
        certificates.between_nodes.clone(),
    )?;
    let joining = Joining::from_config(&config);
    if let (Some(_), Some(cluster)) = (&joining, &mut config.cluster) {
        tracing::warn!(
            "this node runs as a gateway until other nodes know its disks: new ones have to be added (`bucketsctl set add` or `disk add`)"
        );
        cluster.node = None;
    }
    if let Some(path) = &config.disk_faults {
        disk_faults::watch(path.clone())?;
    }
    let (assembly, locks) = match &empty {
        Some(empty) => (empty.assembly.clone(), Vec::new()),
        None => disks::open(&config)?,
    };
    let (disk_changes, changed_disks) = std::sync::mpsc::sync_channel(1);
    let new_folders = config.is_server.then(|| new_folders::NewFolders::from_now(&assembly));
    let flush = flush_mode::decide(&config, &assembly).map_err(DaemonError::Setup)?;
    config.bucket_folders = bucket_folders::Recorded::read(&assembly);
    addresses::choose(&mut config)?;
    disks::restore_master_key(&config, &assembly);
    if let Some(server) = server {
        server.adopt(&mut config, &assembly)?;
    }
    disks::adopt_master_key(&mut config, &assembly);
    disks::adopt_fast_device(&mut config, &assembly);
    let (root, origin) = match server.and_then(|server| server.root.clone()) {
        Some(root) => (root, Origin::MinioEnvironment),
        None => root_credentials(&config, config.cluster.as_ref().map(|cluster| &cluster.file.credentials))?,
    };
    let root_key = Arc::new(ArcSwap::from_pointee(root_key(&root)));
    let mut root_sources = RootSources::at_start(&config, &root, &origin);

    let (cores, sizing) = sizing::choose(&config);
    // Without a cluster file, this is the only node. The topology may already contain a name for it.
    let own = match &config.cluster {
        Some(cluster) => Some(cluster.node.clone().unwrap_or_else(gateway_address)),
        None => assembly.topology.only_node().cloned(),
    };
    let map = NodeMap::new(&assembly, own.as_ref(), cores, config.inline_bytes_max);
    let map = Arc::new(map.ok_or(DaemonError::NoSets)?);
    if let Some(boot) = flush.background_boot {
        map.flush_in_background(boot);
    }
    if config.admits_empty_disks {
        map.admit_automatically();
    }
    config.minio_volume = minio_cli::open_volume(&config.disks, &assembly, &map)?;
    let node_addresses = Arc::new(ArcSwap::default());
    let cluster_text = Arc::new(ArcSwapOption::from_pointee(fetched.map(|fetched| fetched.text)));
    let secret = config
        .cluster
        .as_ref()
        .map(|cluster| ClusterSecret::new(&cluster.file, map.clone(), cluster_text.clone()));
    let network = match config.cluster.as_ref().zip(secret.as_ref()) {
        Some((cluster, secret)) => {
            Some(network(cluster, secret, &map, certificates.between_nodes.clone(), node_addresses.clone())?)
        }
        None => None,
    };
    for name in config.redirects.iter().flat_map(|redirects| redirects.urls.keys()) {
        if !map.nodes().any(|(_, node)| node.name == *name) {
            tracing::warn!(node = %name, "redirects.urls names a node that the deployment does not have");
        }
    }
    let options = node_options(&config, &assembly, &origin, sizing)?;
    key_reload::start(&config, &assembly, &options).map_err(DaemonError::Core)?;
    let event_targets = config.events.start()?;
    let replication = config.replication.start()?;
    let audit = config.audit.start(&map.own_node().name)?;
    let spans =
        config.telemetry.as_ref().map(|telemetry| telemetry.start(&map.own_node().name)).transpose()?;
    let is_gateway = config.cluster.as_ref().is_some_and(|cluster| cluster.node.is_none());
    let accepts_other_sessions = is_gateway && joining.is_none();
    let identity_providers: Arc<dyn IdentityProviders> =
        Arc::new(Integrations::start(&config.openid, config.ldap.as_ref(), accepts_other_sessions)?);
    // From here on, SIGTERM and SIGINT start a graceful shutdown instead of terminating the process at once.
    let mut signals = Signals::new([SIGTERM, SIGINT]).map_err(DaemonError::Core)?;
    is_starting.store(false, Ordering::SeqCst);
    // SIGHUP reloads certificates, root's keys, master keys, the deployment's secret and the nodes' addresses,
    // and reopens the audit log. A process that runs on a terminal and has no cluster file, HTTPS or audit log
    // does not handle SIGHUP, so it exits when the terminal closes.
    let has_files = network.is_some() || config.https.is_some() || audit.is_some();
    let reload_requests = if has_files || !std::io::stderr().is_terminal() {
        signals.add_signal(SIGHUP).map_err(DaemonError::Core)?;
        Requests::listen()
    } else {
        None
    };
    let s3_options = Options {
        audit: audit.as_ref().map(|writer| writer.log.clone()),
        identity_providers: Some(identity_providers),
        process: Some(Arc::new(Signalled {
            signals: signals.handle(),
            settings: shown_settings::from_config(&config),
            default_key_name: shown_settings::default_key_name(&config),
        })),
        event_targets,
        replication,
        trace,
        spans,
        ..server_options(&config, &root_key, cores, &options.sizing)
    };
    // Skip the set-up steps if the node starts with empty disks, because the steps would keep the port for
    // clients closed. They run after the node has restarted with formatted disks.
    let mut steps = if empty.is_some() { Vec::new() } else { plan(&config).map_err(DaemonError::Setup)? };
    let checks_key = config.always_encrypts && empty.is_none();
    let (has_key_for_uploads, verdict) = checks_key.then(std::sync::mpsc::channel).unzip();
    if let Some(verdict) = verdict {
        steps.insert(0, Box::new(move |node| node.await_verdict(&verdict, automatic_encryption::REFUSAL)));
    }
    let mut prefix_check = None;
    if empty.is_none()
        && let Some((check, verdict)) = config.path_prefix.as_ref().and_then(path_prefix::NameCheck::new)
    {
        let refusal = check.refusal();
        steps.insert(0, Box::new(move |node| node.await_verdict(&verdict, &refusal)));
        prefix_check = Some(check);
    }
    let (set_up_service, set_up_client) =
        (!steps.is_empty()).then(|| set_up::service(&s3_options)).transpose()?.unzip();
    let sftp = sftp.map(|settings| sftp::start(settings, &config, cores)).transpose()?;
    let key_check = (is_gateway && joining.is_none()).then(|| gateway_key::KeyCheck::new(signals.handle()));
    let shared = Shared {
        key_check: key_check.clone(),
        local_clients: sftp.as_ref().map(buckets_sftp::Server::local_clients),
        set_up: set_up_service,
        has_key_for_uploads,
        prefix_check,
        address: config.https.as_ref().map_or(config.listen, |https| https.listen),
        figures: SharedFigures::default(),
        new_folders,
        disk_changes: config.is_server.then_some(disk_changes),
        services: services(&config, certificates.for_clients.as_ref(), s3_options),
        node_admin: StoreAdminOptions {
            shutdown: config
                .limits
                .shutdown_seconds_max
                .map_or(SHUTDOWN_DEFAULT, |seconds| Duration::from_secs(seconds.into())),
            last_status: LastAnswer::default(),
            tls: certificates.between_nodes.clone(),
            https: certificates.for_clients.clone(),
            is_setting_up: Arc::new(AtomicBool::new(set_up_client.is_some())),
            serves_set_up: false,
            set_up_concerns: Arc::default(),
            is_joining: joining.is_some(),
            empty_start: empty.as_ref().map(|empty| empty.advice.clone()),
            map: map.clone(),
            is_after_crash: flush.is_after_crash,
            block_checksum: assembly.block_checksum,
            cluster_text: cluster_text.clone(),
            sftp: sftp.as_ref().map(buckets_sftp::Server::status),
            own_access: OwnAccess::new(&config, &origin),
            is_gateway: key_check.is_some(),
            stored_root_keys: stored_keys::find_root_keys(&config, &assembly, &origin),
            volume: config.minio_volume.clone(),
            former_volume: if config.minio_volume.is_none() {
                minio_cli::former_volume(&assembly)
            } else {
                None
            },
        },
    };
    let concerns = shared.node_admin.set_up_concerns.clone();
    let running = servers::start(map.clone(), &options, network.as_ref(), shared, sftp)?;
    // The cores hold the disk locks from here on. Dropping this reference lets a core release the lock of a
    // failed disk, so that the disk can be unmounted.
    drop(locks);
    if config.is_server {
        minio_cli::copy_to_new_disks(map.clone(), changed_disks).map_err(DaemonError::Core)?;
    }
    if let Some(joining) = &joining {
        joining.watch(map.clone(), signals.handle()).map_err(DaemonError::Core)?;
    }
    if network.is_some() {
        superseded::watch(map.clone(), signals.handle()).map_err(DaemonError::Core)?;
    }
    if config.cluster.is_some() || config.admits_empty_disks {
        let empty_disks = EmptyDisks {
            map: map.clone(),
            configured: config.disks.clone(),
            block_checksum: assembly.block_checksum,
            fast_device: config.fast_device.clone(),
            cluster_text: cluster_text.clone(),
            restart: empty.is_some().then(|| signals.handle()),
        };
        empty_disks.watch().map_err(DaemonError::Core)?;
    }
    let own_disks: Vec<_> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    let announce = || {
        tracing::info!(
            deployment = %assembly.deployment,
            disks = assembly.members.len(),
            absent = map.disks_of(map.own).filter(|(_, disk)| !disk.is_member).count(),
            nodes = map.node_count(),
            cores,
            node_tls = config.tls.is_some(),
            address = %config.listen,
            https = config.https.as_ref().map(|https| tracing::field::display(https.listen)),
            websites = config.websites.as_ref().map(|websites| tracing::field::display(websites.listen)),
            "serving S3"
        );
        if server.is_none_or(|server| !server.is_quiet) || matches!(origin, Origin::Generated(_)) {
            print_greeting(&config, &root, &origin);
        }
        systemd::notify_started();
        refused_start::forget(&own_disks);
    };
    let announced = Once::new();
    let mut set_up =
        set_up_client.map(|client| SetUp::start(steps, client, &own_disks, concerns)).transpose()?;
    // The loop yields the signal that stops the node, `None` if the node is to restart, or the error of a
    // failed set-up.
    let ended = loop {
        let progress = match &set_up {
            Some(set_up) => set_up.wait(&running, &mut signals),
            None => {
                announced.call_once(announce);
                Ok(Progress::Signal(signals.forever().next()))
            }
        };
        match progress {
            Ok(Progress::Admitted) => announced.call_once(announce),
            Ok(Progress::Done) => set_up = None,
            Ok(Progress::Signal(Some(SIGHUP))) => {
                let mut report = Report::begin(reload_requests.as_ref());
                reload_in_background(&mut report, &options, &certificates, audit.as_ref());
                if let Some(cluster) = &config.cluster {
                    report.add(renew_addresses(cluster, &moved, &node_addresses));
                }
                report.add(root_sources.renew(&config, &root_key));
                if let Some(secret) = &secret {
                    report.add(secret.reload());
                }
                if let Some(settings) = &start_settings {
                    report.add(settings.check_unchanged());
                }
                report.send();
            }
            Ok(Progress::Signal(other)) => break Ok(other),
            Err(error) => break Err(error),
        }
    };
    tracing::info!("stopping: finishing requests in progress and flushing disks");
    // A second Ctrl-C exits without waiting for requests in progress. Acknowledged writes have already been
    // flushed, unless the node flushes in the background.
    let impatient = Arc::new(AtomicBool::new(true));
    if let Err(error) = signal_hook::flag::register_conditional_shutdown(SIGINT, 1, impatient) {
        tracing::debug!(%error, "a second Ctrl-C will not end the process");
    }
    running.stop();
    if let Some(writer) = audit {
        writer.end();
    }
    if let Some(reason) = map.why_superseded() {
        return Err(DaemonError::Setup(reason));
    }
    if key_check.is_some_and(|check| check.has_failed()) {
        return Err(DaemonError::Setup(gateway_key::REFUSAL.to_owned()));
    }
    if ended?.is_some() || signals.pending().any(|signal| signal != SIGHUP) {
        return Ok(());
    }
    if let Some(joining) = joining {
        joining.save(&map.topology()).map_err(DaemonError::Restart)?;
    }
    tracing::info!("restarting");
    Err(DaemonError::Restart(program.execute()))
}

fn node_options(
    config: &NodeConfig,
    assembly: &Assembly,
    origin: &Origin,
    sizing: Sizing,
) -> Result<NodeOptions, DaemonError> {
    Ok(NodeOptions {
        cache_bytes: config
            .cache_bytes
            .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
            .or(sizing.cache_bytes()),
        // Scaled down on machines with little memory, because the small bodies that are not yet packed should
        // fit into a memtable.
        unpacked_bytes_max: sizing.of_core(node::UNPACKED_BYTES_MAX, 1),
        sizing,
        disk_sizes: match &config.cluster {
            Some(cluster) => cluster.file.disk_sizes,
            None if config.dev => DiskSizes::Dev,
            None if config.is_server => DiskSizes::OnDemand,
            None => DiskSizes::Full,
        },
        hard_disks: config.hard_disks == Some(true),
        upload_age_max: config.upload_age_max,
        heal_after: config.heal_after,
        pack_after: config.pack_after,
        rebalance_every: Some(REBALANCE_EVERY),
        scrub: config.scrub,
        lifecycle_day: config.lifecycle_day,
        versions: node::VERSIONS,
        limits: buckets_engine::limits::Limits::USUAL,
        master_keys: match &config.master_keys {
            Some(source) => Some(master_keys::load(source, config.dev)?),
            None => {
                let creates = may_create_master_keys(config, origin);
                let own = master_keys::load_own(&config.credentials_file, creates)?;
                if own.is_none() && config.cluster.is_none() {
                    tracing::info!(
                        "without a master key, requests for encrypted objects are refused: set {MASTER_KEYS_VARIABLE} or master_keys"
                    );
                }
                own
            }
        },
        stored_keys: stored_keys::find(config, assembly),
        key_service: match &config.kms {
            Some(kms) => Some(Arc::new(Vault::start(kms)?)),
            None => None,
        },
        remotes: Some(
            crate::volume::with_volume(Arc::new(RemoteClients::start()?), config.minio_volume.as_ref())
                .map_err(DaemonError::Core)?,
        ),
        events_waiting_max: node::EVENTS_WAITING_MAX,
        drops_events: config.events.when_full == WhenFull::Drop,
        always_encrypts: config.always_encrypts,
        maintains: true,
    })
}

/// Begins the steps of a reload that run on other threads: reading the master keys and the certificates, and
/// reopening the audit log.
fn reload_in_background(
    report: &mut Report,
    options: &NodeOptions,
    certificates: &Certificates,
    audit: Option<&AuditWriter>,
) {
    if let Some(is_read) = options.master_keys.as_ref().and_then(|keys| keys.reload()) {
        report.add_running(move || match is_read.recv() {
            Ok(true) => Vec::new(),
            _ => vec!["the former master keys stay in use, and the node's log says why".to_owned()],
        });
    }
    let problems = certificates.reload();
    report.add_running(move || problems.into_iter().collect());
    if let Some(writer) = audit {
        let check = writer.reopen();
        report.add_running(move || Vec::from_iter(check().err()));
    }
}

fn start_log(config: &NodeConfig, trace: Arc<Trace>) -> Result<(), DaemonError> {
    // The logs of these libraries are off by default. rustls and russh warn about each unusual handshake
    // without naming the client, so anybody could flood the log. The rustls verifier logs each rejected
    // certificate without naming the server, and its callers already report the rejection.
    let directives = format!("russh=off,rustls=off,rustls_platform_verifier=off,{}", config.log_level);
    let filter = tracing_subscriber::EnvFilter::try_new(directives)
        .map_err(|error| DaemonError::Log(error.to_string()))?;
    let style = match config.log_format {
        LogFormat::Json => LogStyle::Json,
        LogFormat::Human if std::io::stderr().is_terminal() => LogStyle::Coloured,
        LogFormat::Human => LogStyle::Plain,
    };
    let writer = Mutex::new(LogWriter::new(std::io::stderr(), style));
    // ANSI colours are disabled, because the writer could not distinguish the subscriber's colour codes from
    // escape codes in text that a client sent.
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(writer);
    // This fails only in tests, where the log is initialized already.
    let _ = match config.log_format {
        LogFormat::Json => log.json().finish().with(RecentWarnings(trace)).try_init(),
        LogFormat::Human => log.finish().with(RecentWarnings(trace)).try_init(),
    };
    Ok(())
}

/// Returns the connection limit for each of `servers` servers, at most `wanted`. Clients get at most half of
/// the process's file descriptors, because disks and connections to other nodes need the rest.
fn connections_max(wanted: usize, open_files: Option<u64>, servers: usize) -> usize {
    let possible = open_files.map_or(usize::MAX, |files| usize::try_from(files / 2).unwrap_or(usize::MAX));
    wanted.min((possible / servers).max(1))
}

fn server_options(
    config: &NodeConfig,
    root_key: &Arc<ArcSwap<RootKey>>,
    cores: usize,
    sizing: &Sizing,
) -> Options {
    let serves = if config.metrics_listen.is_some() { Serves::AllButMetrics } else { Serves::Everything };
    let domains = config.domains.clone();
    let mut options = Options {
        root_key: root_key.clone(),
        region: config.region.clone(),
        accepts_any_region: config.accepts_any_region,
        domains,
        path_prefix: config.path_prefix.clone(),
        public_url: config.public_url.as_ref().map(|url| url.with_prefix(config.path_prefix.as_ref())),
        accepts_signature_v2: config.signature_v2,
        accepts_simple_signatures: config.simple_signatures,
        trusted_proxies: config.trusted_proxies.clone(),
        redirects: config.redirects.clone(),
        accepts_sse_c_over_http: config.sse_c_over_http,
        allowed_http: config.allowed_http.clone(),
        new_buckets_have_acls: config.access_control_lists,
        compatibility: config.compatibility,
        serves,
        limits: sizing::limits(sizing, cores),
        console: config.console.then(|| Arc::new(Files) as Arc<dyn ConsoleFiles>),
        ..Options::default()
    };
    if let Some(connections) = config.limits.connections_per_core_max {
        options.limits.connections_max = connections as usize;
    }
    let open_files = getrlimit(Resource::Nofile).current;
    // Number of servers on each core: one for S3, plus one each for websites and the console if they have
    // their own addresses.
    let per_core = 1 + usize::from(config.websites.is_some()) + usize::from(config.console_listen.is_some());
    options.limits.connections_max =
        connections_max(options.limits.connections_max, open_files, cores * per_core);
    if let Some(requests) = config.limits.requests_per_core_max {
        options.limits.in_flight_max = requests as usize;
    }
    if let Some(percent) = config.limits.busy_caller_percent_min {
        options.limits.busy_caller_percent_min = percent;
    }
    if let Some(every) = config.limits.access_log_every.and_then(|every| every.0) {
        options.limits.access_log_every = every;
    }
    options
}

/// Returns the node's servers: first the metrics, website and console servers that have their own addresses,
/// and last the S3 server, which uses `options`.
fn services(
    config: &NodeConfig,
    certificates: Option<&ServedCertificates>,
    mut options: Options,
) -> Vec<Service> {
    let mut services = Vec::new();
    options.has_website_port = config.websites.is_some();
    if let Some(address) = config.metrics_listen {
        let limits = Limits { connections_max: METRICS_CONNECTIONS_MAX, ..Limits::default() };
        // The metrics server needs the audit log, because it also serves that log's metrics.
        let audit = options.audit.clone();
        let options = Options { serves: Serves::Metrics, limits, audit, ..Options::default() };
        services.push(Service { options, addresses: vec![(address, None)] });
    }
    if let Some(WebsitesConfig { listen, domains }) = config.websites.clone() {
        // The console is not served at the websites' address. Website pages therefore do not share its
        // origin, and need no browser sandbox.
        let options =
            Options { serves: Serves::Websites, domains, console: None, redirects: None, ..options.clone() };
        services.push(Service { options, addresses: vec![(listen, None)] });
    }
    options.minio = minio_cli::client_options(config);
    if let Some(address) = config.console_listen {
        // The console's pages send S3 requests to their own origin, so this server handles S3 too. If
        // certificates are configured, it uses only HTTPS, so that passwords are never sent unencrypted.
        let addresses = vec![(address, certificates.cloned())];
        services.push(Service { options: Options { redirects: None, ..options.clone() }, addresses });
        options.console = None;
    }
    let mut addresses = Vec::from_iter(config.serves_http.then_some((config.listen, None)));
    addresses.extend(config.https.as_ref().map(|https| (https.listen, certificates.cloned())));
    services.push(Service { options, addresses });
    services
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_half_of_the_open_files_to_disks_and_nodes() {
        assert_eq!(connections_max(8192, Some(1 << 20), 16), 8192);
        assert_eq!(connections_max(8192, Some(4096), 4), 512);
        assert_eq!(connections_max(8192, None, 4), 8192);
        assert_eq!(connections_max(8192, Some(64), 64), 1);
    }
}
