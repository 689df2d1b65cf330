//! The servers on each core of this node, their start and their end.

use super::DaemonError;
use crate::cores::Cores;
use crate::status::node_admin::{StoreAdmin, StoreAdminOptions};
use buckets_engine::api::ObjectError;
use buckets_engine::map::NodeMap;
use buckets_engine::node::{self, CoreSetup, NodeOptions};
use buckets_engine::object::store::Store;
use buckets_engine::peers::Network;
use buckets_env::{CoreReceiver, Env};
use buckets_profiler::{ProfileError, Profiler};
use buckets_s3::server::{Metrics, Options, Server, Serves};
use buckets_tls::ServedCertificates;
use futures::future::join_all;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// A server that each core has.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) options: Options,
    /// With certificates, connections there are HTTPS.
    pub(super) addresses: Vec<(SocketAddr, Option<ServedCertificates>)>,
}

/// What is the same on all cores.
#[derive(Clone)]
pub(super) struct Shared {
    /// The last one is that for S3.
    pub(super) services: Vec<Service>,
    /// How long requests in progress may take to finish at the end.
    pub(super) shutdown: Duration,
    pub(super) node_admin: StoreAdminOptions,
}

pub(super) struct Running {
    /// Each core gets two messages. After the first it accepts no more connections, and finishes requests in progress. After the second it flushes
    /// and closes the disks: only after all cores have finished their requests, because these may need the disks of any core.
    cores: Cores<()>,
    /// From each core whether it has started, then that its requests are finished.
    reports: mpsc::Receiver<io::Result<()>>,
}

impl Running {
    pub(super) fn stop(self) {
        // A core that failed to start reports immediately that its requests are finished.
        self.next_step();
        for _ in &self.cores.queues {
            let _ = self.reports.recv();
        }
        self.next_step();
        self.cores.join();
    }

    fn next_step(&self) {
        for core in &self.cores.queues {
            let _ = core.send(());
        }
    }
}

/// Starts all cores, and waits until they serve.
pub(super) fn start(
    map: Arc<NodeMap>,
    options: &NodeOptions,
    network: Option<&Network>,
    shared: Shared,
) -> Result<Running, DaemonError> {
    let count = usize::from(map.own_node().cores().unwrap_or(1));
    let metrics = Arc::new(Metrics::new(count));
    let profiler = Profiler::new(map.own_node().name.clone());
    let (reports, received) = mpsc::channel();
    let serve = move |index, env, setup, steps| {
        Core { index, shared, metrics, profiler, steps, reports }.run(env, setup)
    };
    // The queues have space for both steps.
    let cores = Cores::start(map, options, network, 2, serve).map_err(DaemonError::Core)?;
    let running = Running { cores, reports: received };
    // A core that panics instead of answering ends the process.
    let started: Vec<io::Result<()>> = running.reports.iter().take(count).collect();
    if let Some(error) = started.into_iter().find_map(Result::err) {
        running.stop();
        return Err(DaemonError::Core(error));
    }
    Ok(running)
}

struct Core {
    index: usize,
    shared: Shared,
    metrics: Arc<Metrics>,
    profiler: Arc<Profiler>,
    steps: CoreReceiver<()>,
    reports: mpsc::Sender<io::Result<()>>,
}

impl Core {
    async fn run(self, env: Env, setup: CoreSetup) {
        let started = node::start(env.clone(), setup).await;
        let (servers, store) = match started.and_then(|store| Ok((self.serve(&env, &store)?, store))) {
            Ok(started) => started,
            Err(error) => {
                let _ = self.reports.send(Err(error));
                self.steps.recv().await;
                let _ = self.reports.send(Ok(()));
                self.steps.recv().await;
                return;
            }
        };
        let _ = self.reports.send(Ok(()));
        self.steps.recv().await;
        join_all(servers.iter().map(|server| server.drain(self.shared.shutdown))).await;
        store.retire().await;
        let _ = self.reports.send(Ok(()));
        self.steps.recv().await;
        store.close().await;
    }

    fn serve(&self, env: &Env, store: &Store) -> io::Result<Vec<Server>> {
        // One core is enough to serve metrics.
        let is_served = |service: &&Service| self.index == 0 || service.options.serves != Serves::Metrics;
        let mut listening = Vec::new();
        for service in self.shared.services.iter().filter(is_served) {
            let listeners = service.addresses.iter().map(|(address, certificates)| {
                env.listen(*address).map(|listener| (listener, certificates.clone()))
            });
            listening.push((service.options.clone(), listeners.collect::<io::Result<Vec<_>>>()?));
        }
        let profiler = self.profiler.clone();
        store.profile_cpu_with(Rc::new(move |number, duration| {
            profiler.profile(number, duration).map_err(|error| match error {
                ProfileError::Busy => ObjectError::Conflict(error.to_string()),
                ProfileError::Failed(_) => ObjectError::Unavailable(error.to_string()),
            })
        }));
        let mut servers = Vec::new();
        for (options, listeners) in listening {
            let node_admin = Box::new(StoreAdmin::new(store.clone(), self.shared.node_admin.clone()));
            let metrics = self.metrics.clone();
            let server = Server::new(env.clone(), store.clone(), node_admin, metrics, self.index, options);
            for (listener, certificates) in listeners {
                server.spawn(listener, certificates);
            }
            servers.push(server);
        }
        if let Some(s3) = servers.last() {
            s3.work_on_jobs();
        }
        Ok(servers)
    }
}
