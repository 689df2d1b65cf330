//! Runs steps of `bucketsctl` against this node during its start, such as the creation of declared buckets.
//!
//! The steps are ordinary clients that sign as root. They connect to a dedicated server on a loopback port,
//! so they depend neither on the node's certificates nor on its addresses.
//!
//! Invariants:
//! - The node is not ready until all steps have succeeded, unless a step calls [`OwnNode::become_ready`]. If a step
//!   fails, the node stops with that step's error.
//! - The ports for clients stay closed until all steps have succeeded, unless a step calls
//!   [`OwnNode::admit_clients`].
//! - The loopback port is open only while steps run. It trusts no proxy, and root has a secret key there that
//!   only the steps know.
//! - The process may exit at any point during a step, so the next start must be able to repeat the step.

use super::DaemonError;
use super::addresses::{Setting, free_address};
use super::refused_start;
use super::servers::{Running, Service};
use crate::config::NodeConfig;
use crate::keys::credentials::Credentials;
use crate::random;
use arc_swap::ArcSwap;
use buckets_admin_api::Concern;
use buckets_client::AdminClient;
use buckets_ring::Endpoint;
use buckets_s3_core::server::{MinioOptions, Options, RootKey, Serves};
use buckets_tls::ServedCertificates;
use signal_hook::iterator::Signals;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the ports for clients stay closed while [`OwnNode::await_verdict`] waits for a majority.
const CLOSED_MAX: Duration = Duration::from_secs(10);

/// A function that returns the set-up steps for this start, in order. It is called once the disks are
/// formatted and locked. An error prevents the start.
pub type Plan = fn(&NodeConfig) -> Result<Vec<Step>, String>;

/// One set-up step. Steps run on a dedicated thread and may block. Their requests get 503 while the
/// deployment has no quorum.
pub type Step = Box<dyn FnOnce(&OwnNode) -> Result<(), String> + Send>;

/// The node that is starting, as a step sees it.
pub struct OwnNode {
    /// An admin client that signs its requests as root.
    pub client: AdminClient,
    events: mpsc::Sender<Event>,
    disks: Vec<Endpoint>,
}

impl OwnNode {
    /// Opens the ports for clients although the node is not ready yet. An operator needs these ports to fix
    /// the problem that a step is waiting on.
    pub fn admit_clients(&self) {
        // Fails only if the node is stopping.
        let _ = self.events.send(Event::AdmitClients);
    }

    /// Lets the node report that it is ready, while the last step goes on waiting for something that most requests
    /// do not need.
    pub fn become_ready(&self) {
        let _ = self.events.send(Event::BecomeReady);
    }

    /// Waits for the `verdict` of a check that needs a majority, and fails with `refusal` if the verdict is
    /// `false`. Admits clients if the verdict is late.
    pub(super) fn await_verdict(&self, verdict: &mpsc::Receiver<bool>, refusal: &str) -> Result<(), String> {
        let has_passed = verdict.recv_timeout(CLOSED_MAX).or_else(|_| {
            self.admit_clients();
            verdict.recv()
        });
        if has_passed == Ok(false) { Err(refusal.to_owned()) } else { Ok(()) }
    }

    /// Adds a concern to the output of `bucketsctl info` at this node. The concern is shown until the node
    /// stops.
    pub fn report(&self, concern: Concern) {
        let _ = self.events.send(Event::Report(concern));
    }

    /// Records on the disks that the deployment has not served any client yet. A set-up step calls this
    /// before it aborts the first start, so that the next start still treats the deployment as new.
    pub fn record_never_served(&self) {
        refused_start::record(&self.disks);
    }

    /// Returns whether an earlier start called `record_never_served`, and this node has admitted no clients
    /// since.
    pub fn has_never_served(&self) -> bool {
        refused_start::is_recorded(&self.disks)
    }
}

enum Event {
    AdmitClients,
    BecomeReady,
    Report(Concern),
    Ended(Result<(), String>),
}

/// Creates the loopback server for the set-up steps, and the client that the steps use. `options` are the
/// options of the server for S3 clients.
pub(super) fn service(options: &Options) -> Result<(Service, AdminClient), DaemonError> {
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let address = free_address(any_port, Setting::Loopback)?;
    // The loopback port uses a self-signed certificate, because many bucket policies deny requests without
    // TLS.
    let made = rcgen::generate_simple_self_signed([address.ip().to_string()]).map_err(port_error)?;
    let certificate = made.cert.pem();
    let key = made.signing_key.serialize_pem();
    let certificates = ServedCertificates::new(&[(certificate.as_bytes(), key.as_bytes())])
        .map_err(|(_, error)| port_error(error))?;
    let access_key = options.root_key.load().access_key.clone();
    let secret_key = hex::encode(random::bytes::<20>());
    let root = Credentials { access_key: access_key.clone(), secret_key: secret_key.clone() };
    let client = AdminClient::new(&address.to_string(), root, &options.region).map_err(port_error)?;
    let client = client.pinned_to(made.cert.der()).map_err(port_error)?;
    let options = Options {
        root_key: Arc::new(ArcSwap::from_pointee(RootKey { access_key, secret_key })),
        serves: Serves::AllButMetrics,
        minio: MinioOptions::default(),
        trusted_proxies: Vec::new(),
        console: None,
        redirects: None,
        domains: Vec::new(),
        ..options.clone()
    };
    Ok((Service { options, addresses: vec![(address, Some(certificates))] }, client))
}

fn port_error(error: impl std::fmt::Display) -> DaemonError {
    DaemonError::Setup(format!("the port for the set-up cannot be opened: {error}"))
}

/// Steps that are running.
pub(super) struct SetUp {
    events: mpsc::Receiver<Event>,
    concerns: Arc<ArcSwap<Vec<Concern>>>,
}

pub(super) enum Progress {
    /// A step has just opened the ports for clients.
    Admitted,
    Done,
    /// A signal has arrived. `None` means that the node is to restart.
    Signal(Option<i32>),
}

impl SetUp {
    pub(super) fn start(
        steps: Vec<Step>,
        client: AdminClient,
        disks: &[Endpoint],
        concerns: Arc<ArcSwap<Vec<Concern>>>,
    ) -> Result<SetUp, DaemonError> {
        tracing::info!(at = client.url(), "the set-up begins");
        let (events, received) = mpsc::channel();
        let node = OwnNode { client, events, disks: disks.to_vec() };
        let run = move || {
            let result = steps.into_iter().try_for_each(|step| step(&node));
            node.events.send(Event::Ended(result)).ok()
        };
        std::thread::Builder::new().name("set-up".to_owned()).spawn(run).map_err(DaemonError::Core)?;
        Ok(SetUp { events: received, concerns })
    }

    pub(super) fn wait(&self, running: &Running, signals: &mut Signals) -> Result<Progress, DaemonError> {
        loop {
            let signal = signals.pending().next();
            if signal.is_some() || signals.is_closed() {
                return Ok(Progress::Signal(signal));
            }
            match self.events.recv_timeout(SIGNAL_POLL_INTERVAL) {
                Ok(Event::AdmitClients) => return running.admit_clients().map(|()| Progress::Admitted),
                Ok(Event::BecomeReady) => return running.become_ready().map(|()| Progress::Admitted),
                Ok(Event::Report(concern)) => {
                    let all = self.concerns.load().iter().cloned().chain([concern]).collect();
                    self.concerns.store(Arc::new(all));
                }
                Ok(Event::Ended(result)) => {
                    result.map_err(DaemonError::Setup)?;
                    return running.end_set_up().map(|()| Progress::Done);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => unreachable!("a panic of a step ends the process"),
            }
        }
    }
}
