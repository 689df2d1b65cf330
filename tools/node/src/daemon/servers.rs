//! Starts and stops the servers on each core of this node.

use super::DaemonError;
use super::addresses::{Setting, free_address};
use super::automatic_encryption;
use super::new_folders::NewFolders;
use crate::cores::Cores;
use crate::status::certificates;
use crate::status::minio_metrics::{MinioMetrics, SharedFigures};
use crate::status::node_admin::{StoreAdmin, StoreAdminOptions};
use buckets_engine::api::ObjectError;
use buckets_engine::map::NodeMap;
use buckets_engine::node::{self, CoreSetup, NodeOptions};
use buckets_engine::object::store::Store;
use buckets_engine::peers::Network;
use buckets_env::{CoreReceiver, Env};
use buckets_profiler::{ProfileError, Profiler};
use buckets_s3_core::server::{Balancer, Metrics, Options, Serves};
use buckets_s3_services::{LastResponseKey, Server};
use buckets_sftp::LocalClients;
use buckets_tls::ServedCertificates;
use futures::future::join_all;
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Listen addresses. An address that is paired with certificates serves HTTPS.
type Addresses = Vec<(SocketAddr, Option<ServedCertificates>)>;

/// The options and listen addresses of one server that the cores run.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) options: Options,
    pub(super) addresses: Addresses,
}

/// Settings and state that are the same on all cores.
#[derive(Clone)]
pub(super) struct Shared {
    /// The servers for clients. The last entry is the S3 server.
    pub(super) services: Vec<Service>,
    /// The server for the steps of [`super::set_up`]. If it is set, the servers in `services` listen only
    /// after `Command::Listen`.
    pub(super) set_up: Option<Service>,
    /// Takes the result of [`automatic_encryption::check`], if the node encrypts all uploads.
    pub(super) has_key_for_uploads: Option<mpsc::Sender<bool>>,
    /// Set on a gateway.
    pub(super) key_check: Option<super::gateway_key::KeyCheck>,
    /// Checks that no bucket has the name of the path prefix, if a bucket could have that name.
    pub(super) prefix_check: Option<super::path_prefix::NameCheck>,
    pub(super) node_admin: StoreAdminOptions,
    /// Where S3 clients reach this node.
    pub(super) address: SocketAddr,
    pub(super) figures: SharedFigures,
    /// The watcher that turns new folders into buckets. Set only for `bucketsd server`.
    pub(super) new_folders: Option<NewFolders>,
    /// Wakes the thread that copies the key files of `bucketsd server` to new disks.
    pub(super) disk_changes: Option<mpsc::SyncSender<()>>,
    /// Set if the node serves SFTP.
    pub(super) local_clients: Option<Arc<LocalClients>>,
}

/// A message to all cores. Each core answers it with a report, except for `Close`.
#[derive(Clone, Copy)]
enum Command {
    /// Opens the ports for clients, unless they are already open.
    Listen,
    /// Closes the loopback port that the set-up steps use.
    EndSetUp,
    /// Stops accepting connections, and waits until the requests in progress and the uploads that need this
    /// node have finished, or the shutdown time limit has passed.
    Drain,
    /// Flushes and closes the disks. All cores must have drained, because their requests may need the disks of any core.
    Close,
}

pub(super) struct Running {
    cores: Cores<Command>,
    /// Receives from each core first the result of its start, then the result of each command.
    reports: mpsc::Receiver<io::Result<()>>,
    is_setting_up: Arc<AtomicBool>,
    /// The addresses for clients, until [`Running::admit_clients`] opens them.
    closed: Cell<Vec<SocketAddr>>,
    sftp: Option<buckets_sftp::Server>,
    shutdown: Duration,
}

impl Running {
    pub(super) fn admit_clients(&self) -> Result<(), DaemonError> {
        // Check the ports again: another node may have bound one during the set-up, and the cores would then
        // share the port with that node.
        for address in self.closed.take() {
            free_address(address, Setting::Changeable("its flag or setting"))?;
        }
        self.send(Command::Listen);
        self.wait()?;
        self.admit_sftp_clients()
    }

    fn admit_sftp_clients(&self) -> Result<(), DaemonError> {
        self.sftp.as_ref().map_or(Ok(()), super::sftp::listen)
    }

    pub(super) fn end_set_up(&self) -> Result<(), DaemonError> {
        self.send(Command::EndSetUp);
        self.wait()?;
        self.become_ready()
    }

    pub(super) fn become_ready(&self) -> Result<(), DaemonError> {
        self.is_setting_up.store(false, Ordering::SeqCst);
        self.admit_clients()
    }

    pub(super) fn stop(mut self) {
        // Stop the SFTP server first, because its transfers need the cores.
        if let Some(sftp) = self.sftp.take() {
            sftp.stop(self.shutdown);
        }
        // The wait below also works after a failed start, because a core that failed to start answers `Drain`
        // immediately.
        self.send(Command::Drain);
        let _ = self.wait();
        self.send(Command::Close);
        self.cores.join();
    }

    fn send(&self, command: Command) {
        for core in &self.cores.queues {
            let _ = core.send(command);
        }
    }

    /// Waits for one report from each core. A core that panics instead of answering terminates the process.
    fn wait(&self) -> Result<(), DaemonError> {
        let reports = self.reports.iter().take(self.cores.queues.len());
        reports.filter_map(Result::err).last().map_or(Ok(()), |error| Err(DaemonError::Core(error)))
    }
}

/// Starts all cores, and waits until they serve.
pub(super) fn start(
    map: Arc<NodeMap>,
    options: &NodeOptions,
    network: Option<&Network>,
    shared: Shared,
    sftp: Option<buckets_sftp::Server>,
) -> Result<Running, DaemonError> {
    let count = usize::from(map.own_node().cores().unwrap_or(1));
    let metrics = Arc::new(Metrics::new(count));
    let profiler = Profiler::new(map.own_node().name.clone());
    let (reports, received) = mpsc::channel();
    let is_setting_up = shared.node_admin.is_setting_up.clone();
    let closed =
        shared.services.iter().flat_map(|service| &service.addresses).map(|(address, _)| *address).collect();
    let balancer = |service: &Service| {
        (count > 1 && service.options.serves != Serves::Metrics).then(|| Arc::new(Balancer::new(count)))
    };
    let balancers: Vec<_> = shared.services.iter().map(balancer).collect();
    let response_key = LastResponseKey::default();
    let has_set_up = shared.set_up.is_some();
    let shutdown = shared.node_admin.shutdown;
    let serve = move |index, env, setup, commands| {
        Core { index, shared, balancers, response_key, metrics, profiler, commands, reports }.run(env, setup)
    };
    let cores = Cores::start(map, options, network, 2, serve).map_err(DaemonError::Core)?;
    let running =
        Running { cores, reports: received, is_setting_up, closed: Cell::new(closed), sftp, shutdown };
    let started =
        running.wait().and_then(|()| if has_set_up { Ok(()) } else { running.admit_sftp_clients() });
    if let Err(error) = started {
        running.stop();
        return Err(error);
    }
    Ok(running)
}

/// The servers of one core.
struct Servers {
    /// The servers for clients, each with the addresses at which it does not listen yet.
    for_clients: Vec<(Server, Addresses)>,
    set_up: Option<Server>,
}

impl Servers {
    /// Binds all pending addresses and starts accepting connections. If any address cannot be bound, none of
    /// them accepts connections.
    fn listen(&mut self, env: &Env) -> io::Result<()> {
        let mut bound = Vec::new();
        for (server, addresses) in &mut self.for_clients {
            for (address, certificates) in addresses.drain(..) {
                bound.push((&*server, env.listen(address)?, certificates));
            }
        }
        for (server, listener, certificates) in bound {
            server.spawn(listener, certificates);
        }
        Ok(())
    }
}

struct Core {
    index: usize,
    shared: Shared,
    /// The connection balancer of each service, or `None` for a service that runs on only one core.
    balancers: Vec<Option<Arc<Balancer>>>,
    response_key: LastResponseKey,
    metrics: Arc<Metrics>,
    profiler: Arc<Profiler>,
    commands: CoreReceiver<Command>,
    reports: mpsc::Sender<io::Result<()>>,
}

impl Core {
    async fn run(self, env: Env, setup: CoreSetup) {
        let store = match node::start(env.clone(), setup).await {
            Ok(store) => store,
            Err(error) => return self.fail_to_start(error).await,
        };
        let mut servers = match self.serve(&env, &store) {
            Ok(servers) => servers,
            Err(error) => {
                self.fail_to_start(error).await;
                // Close the store anyway, because the disks of other cores wait until this core has closed
                // their replicas.
                return store.close().await;
            }
        };
        let _ = self.reports.send(Ok(()));
        loop {
            let result = match self.commands.recv().await {
                Command::Listen => servers.listen(&env),
                Command::EndSetUp => {
                    if let Some(server) = servers.set_up.take() {
                        server.drain(self.shared.node_admin.shutdown).await;
                    }
                    Ok(())
                }
                Command::Drain | Command::Close => break,
            };
            let _ = self.reports.send(result);
        }
        let all = servers.for_clients.iter().map(|(server, _)| server).chain(&servers.set_up);
        let shutdown = self.shared.node_admin.shutdown;
        let began = env.now();
        join_all(all.map(|server| server.drain(shutdown))).await;
        store.wait_for_uploads(shutdown.saturating_sub(env.now().since(began))).await;
        store.retire().await;
        let _ = self.reports.send(Ok(()));
        self.commands.recv().await;
        store.close().await;
    }

    /// Reports the error, and waits for [`Command::Close`].
    async fn fail_to_start(&self, error: io::Error) {
        let _ = self.reports.send(Err(error));
        self.commands.recv().await;
        let _ = self.reports.send(Ok(()));
        self.commands.recv().await;
    }

    fn serve(&self, env: &Env, store: &Store) -> io::Result<Servers> {
        let profiler = self.profiler.clone();
        store.profile_cpu_with(Rc::new(move |number, duration| {
            profiler.profile(number, duration).map_err(|error| match error {
                ProfileError::Busy => ObjectError::Conflict(error.to_string()),
                ProfileError::Failed(_) => ObjectError::Unavailable(error.to_string()),
            })
        }));
        let StoreAdminOptions { tls, https, .. } = self.shared.node_admin.clone();
        store.read_certificates_with(Box::new(move || certificates::expiry(tls.as_ref(), https.as_ref())));
        let map = self.shared.node_admin.map.clone();
        let minio_metrics = MinioMetrics::start(
            store,
            map,
            self.metrics.clone(),
            self.shared.address,
            self.shared.figures.clone(),
        );
        let new_server = |service: &Service, node_admin: StoreAdminOptions| {
            let node_admin = Box::new(StoreAdmin::new(store.clone(), node_admin, minio_metrics.clone()));
            let options = service.options.clone();
            Server::new(env.clone(), store.clone(), node_admin, self.metrics.clone(), self.index, options)
        };
        let mut servers = Servers { for_clients: Vec::new(), set_up: None };
        if self.index == 0
            && let Some(verdict) = &self.shared.has_key_for_uploads
        {
            env.spawn(automatic_encryption::check(store.clone(), verdict.clone()));
        }
        if self.index == 0
            && let Some(check) = &self.shared.prefix_check
        {
            env.spawn(check.clone().run(store.clone()));
        }
        if self.index == 0
            && let Some(check) = &self.shared.key_check
        {
            env.spawn(check.clone().run(store.clone()));
        }
        // One core is enough for the set-up and for metrics.
        if self.index == 0
            && let Some(service) = &self.shared.set_up
        {
            // On the set-up port, readiness ignores the running set-up, so the steps can use it to learn
            // whether the deployment is available.
            let node_admin = StoreAdminOptions {
                is_setting_up: Arc::default(),
                serves_set_up: true,
                ..self.shared.node_admin.clone()
            };
            let server = new_server(service, node_admin);
            let (address, certificates) = service.addresses[0].clone();
            server.spawn(env.listen(address)?, certificates);
            servers.set_up = Some(server);
        }
        for (service, balancer) in self.shared.services.iter().zip(&self.balancers) {
            if self.index != 0 && service.options.serves == Serves::Metrics {
                continue;
            }
            let server = new_server(service, self.shared.node_admin.clone());
            server.share_response_key(self.response_key.clone());
            if let Some(balancer) = balancer {
                server.balance_with(balancer.clone());
            }
            servers.for_clients.push((server, service.addresses.clone()));
        }
        if self.shared.set_up.is_none() {
            servers.listen(env)?;
        }
        if self.index == 0
            && let Some(changes) = self.shared.disk_changes.clone()
        {
            let map = self.shared.node_admin.map.clone();
            env.spawn(crate::minio_cli::report_disk_changes(env.clone(), map, changes));
        }
        if let Some((s3, _)) = servers.for_clients.last() {
            s3.work_on_jobs();
            if let Some(clients) = &self.shared.local_clients {
                s3.serve_local_clients(clients);
            }
            if self.index == 0
                && let Some(new_folders) = self.shared.new_folders.clone()
            {
                new_folders.watch(env, s3.clone())?;
            }
        }
        Ok(servers)
    }
}
