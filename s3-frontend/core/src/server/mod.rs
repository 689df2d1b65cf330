//! The S3 server of one core: it accepts connections, enforces the limits, and drains before a shutdown.

pub mod access;
pub mod admission;
mod authenticate;
pub mod authorize;
mod balance;
pub mod call;
mod clock_cache;
mod compressed_pages;
mod connection;
pub mod console;
mod default_cors;
mod dispatch;
pub(crate) mod document;
mod early_response;
pub mod event_rules;
pub mod event_targets;
pub(crate) mod form;
pub mod link;
pub mod link_creator;
pub mod local_clients;
pub mod local_headers;
pub mod logs;
mod minio_errors;
mod minio_options;
mod minio_spelling;
mod node_admin;
pub mod op;
mod options;
pub mod own_requests;
mod path_prefix;
mod plain_http;
mod plus_signs;
pub mod quota;
mod redirect_options;
mod repeated_removals;
mod replication_options;
pub mod request_body;
pub mod response;
mod response_writer;
pub mod room;
pub mod services;
mod slow_downloads;
mod snapshot_names;
pub mod socket;
pub mod streams;
pub mod telemetry;
pub mod unfinished_buckets;
mod website;

pub use admission::NodeUsage;
pub use balance::Balancer;
pub use buckets_admin_api::EventTarget;
pub use console::ConsoleFiles;
pub use console::address::ConsoleAddress;
pub use event_targets::{Delivered, EventTargets, Undelivered};
pub use minio_options::{MetricsAccess, MinioOptions};
pub use node_admin::NodeAdmin;
pub use options::{Compatibility, Limits, Options, Process, RootKey, Serves};
pub use path_prefix::PathPrefix;
pub use plain_http::{AllowedHttp, ServerKind};
pub use redirect_options::{NodeUrl, Redirects, RequestKind};
pub use replication_options::{HttpClient, HttpRequest, HttpResponse, Replication, ReplicationTarget};
pub use telemetry::audit_log::{AuditEntries, AuditEntry, AuditLog, AuditScope};
pub use telemetry::metrics::{Metrics, duration_bounds, metric_header};
pub use telemetry::span_queue::Spans;
pub use telemetry::trace::Trace;

use crate::protocol::date::{self, DateText};
use crate::protocol::s3::route::Operation;
use access::Access;
use admission::Pool;
use admission::{Admission, Turns};
use balance::{Arrival, History, Membership};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_engine::core::Next;
use buckets_engine::object::store::Store;
use buckets_env::panics::{self, Panic};
use buckets_env::{CoreReceiver, Env, Listener};
use buckets_tls::ServedCertificates;
use connection::Connection;
use event_rules::KnownRules;
use futures::FutureExt;
use futures::future::join_all;
use logs::access_log::AccessLog;
use services::Services;
use socket::connection_table::{ConnectionTable, SWEEP_INTERVAL};
use socket::read_buffer::ReadBufferPool;
use socket::transport::Transport;
use std::cell::{Cell, OnceCell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use streams::gzip::GzipStreams;
use streams::live_streams::LiveStreams;
use telemetry::log_limit::LogLimit;
use telemetry::metrics::CoreMetrics;
use telemetry::slow_requests::TimingsPool;

/// Returns pairs of an S3 operation and a policy action that some request for that operation needs. Actions
/// that an operation checks by itself, such as a copy's access to its source, are not included.
pub fn operation_actions() -> impl Iterator<Item = (&'static str, &'static str)> {
    Operation::ALL.iter().flat_map(|operation| {
        let actions = authorize::permissions::needed_by_any(*operation);
        actions.into_iter().map(move |action| (operation.name(), action.name()))
    })
}

/// How long to pause after `accept` fails, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How often a drain checks whether all connections have ended.
const DRAIN_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum number of connections beyond the limit that still receive a 503. Further connections are closed
/// without a response.
const REFUSALS_MAX: usize = 64;

/// The state that all connections of a core share.
pub struct Shared {
    pub env: Env,
    pub store: Store,
    pub node_admin: Box<dyn NodeAdmin>,
    pub services: Box<dyn Services>,
    pub options: Options,
    pub access: Access,
    access_log: AccessLog,
    metrics: Arc<Metrics>,
    core: usize,
    pub refused_signatures: LogLimit,
    logged_panics: LogLimit,
    connection_table: Rc<ConnectionTable>,
    read_buffers: Rc<ReadBufferPool>,
    connections: Cell<usize>,
    /// Set if this server balances its connections with the servers of other cores.
    membership: OnceCell<Membership>,
    admission: Admission,
    /// The number of downloads in progress that have given back their memory at least once.
    slow_downloads: Cell<usize>,
    turns: Rc<Turns>,
    /// The memory budget for large documents in requests. `response_bytes` is the budget for large responses.
    documents: Pool,
    response_bytes: Pool,
    archives: Pool,
    pub live_streams: LiveStreams,
    gzip_streams: GzipStreams,
    known_rules: KnownRules,
    /// The listening sockets, which are closed when the server drains.
    listeners: RefCell<Vec<Rc<Listener>>>,
    pub draining: Cell<bool>,
    date: Cell<(u64, DateText<29>)>,
    request_number: Cell<u64>,
    /// Identifies the responding node to clients, in `x-amz-id-2`.
    pub host_id: String,
    timings: TimingsPool,
}

impl Shared {
    /// Returns whether this server serves S3 clients, as opposed to only metrics or websites.
    pub fn serves_clients(&self) -> bool {
        matches!(self.options.serves, Serves::Everything | Serves::AllButMetrics)
    }

    pub fn counters(&self) -> &CoreMetrics {
        self.metrics.core(self.core)
    }

    fn count_connection(&self, opens: bool) {
        let open = if opens { self.connections.get() + 1 } else { self.connections.get() - 1 };
        self.connections.set(open);
        self.counters().connection(opens);
        if let Some(membership) = self.membership.get() {
            membership.note_open(open);
        }
    }

    /// Counts and logs a panic that has terminated a connection.
    fn note_panic(&self, panic: &Panic, client: Option<SocketAddr>) {
        self.counters().panics_total.add(1);
        if let Some(line) = self.logged_panics.line(self.env.now()) {
            tracing::error!(
                location = panic.location,
                panic = panic.message,
                client = client.map(tracing::field::display),
                suppressed = line.suppressed,
                "a request panicked and its connection was closed: this is a bug"
            );
        }
    }

    /// Returns the `Date` header for a response. The text is cached, so it is formatted only once a second.
    pub fn date(&self, unix_ms: u64) -> DateText<29> {
        let second = unix_ms / 1000;
        let (known, date) = self.date.get();
        if known == second {
            return date;
        }
        let date = date::imf_fixdate(second);
        self.date.set((second, date));
        date
    }

    /// A request id that no other request of this deployment is likely to have.
    pub(crate) fn next_request_number(&self) -> u64 {
        let number = self.request_number.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.request_number.set(number);
        number
    }
}

/// How a connection begins on a core.
enum Start {
    New,
    /// The connection exceeds the limit on connections, and gets a 503.
    Refused,
    Moved(History),
}

/// One core's S3 server. A clone is a handle to the same server.
#[derive(Clone)]
pub struct Server {
    shared: Rc<Shared>,
}

impl Server {
    /// Creates the server for core number `core`. It records its counters in that core's part of `metrics`.
    pub fn new(
        env: Env,
        store: Store,
        node_admin: Box<dyn NodeAdmin>,
        services: Box<dyn Services>,
        metrics: Arc<Metrics>,
        core: usize,
        options: Options,
    ) -> Server {
        let second = env.unix_millis() / 1000;
        let date = date::imf_fixdate(second);
        let access = Access::new(&store, &options, services.slow_hash());
        let shared = Rc::new(Shared {
            request_number: Cell::new(env.random_u64()),
            host_id: BASE64.encode(store.node_id()),
            refused_signatures: LogLimit::default(),
            logged_panics: LogLimit::default(),
            env,
            store,
            node_admin,
            services,
            documents: Pool::new(options.limits.document_bytes_max),
            response_bytes: Pool::new(options.limits.response_bytes_max),
            admission: Admission::new(&options.limits),
            turns: Rc::new(Turns::new(options.limits.busy_caller_percent_min)),
            options,
            access,
            access_log: AccessLog::default(),
            metrics,
            core,
            connection_table: Rc::new(ConnectionTable::default()),
            read_buffers: Rc::default(),
            connections: Cell::new(0),
            membership: OnceCell::new(),
            slow_downloads: Cell::new(0),
            archives: Pool::new(streams::tar::STREAMS_MAX),
            live_streams: LiveStreams::default(),
            gzip_streams: GzipStreams::default(),
            known_rules: KnownRules::default(),
            listeners: RefCell::default(),
            draining: Cell::new(false),
            date: Cell::new((second, date)),
            timings: TimingsPool::default(),
        });
        if shared.serves_clients() {
            let metrics = shared.metrics.clone();
            shared.store.count_activity_with(Rc::new(move || metrics.core(core).activity()));
            let trace = shared.options.trace.clone();
            let env = shared.env.clone();
            shared.store.read_trace_with(Rc::new(move |query| trace.answer(query, &env)));
            logs::audit::log_expirations(&shared);
        }
        if shared.options.serves != Serves::Metrics {
            logs::access_log::write_logs(&shared);
            access::last_uses::report_last_uses(&shared);
        }
        sweep_deadlines(&shared);
        Server { shared }
    }

    /// Starts accepting connections, until the server drains. The connections use HTTPS if `certificates` is
    /// given.
    pub fn spawn(&self, listener: Listener, certificates: Option<ServedCertificates>) {
        self.shared.env.spawn_as("requests", self.clone().serve(listener, certificates));
    }

    /// Shares connections with the servers of the other cores, which must have the same options. Only the first call has an effect.
    pub fn balance_with(&self, balancer: Arc<Balancer>) {
        let Shared { env, core, options, membership, .. } = &*self.shared;
        membership.get_or_init(|| {
            let (membership, arrivals) = Membership::join(balancer, env, *core, &options.limits);
            env.spawn_as("requests", self.clone().receive_connections(arrivals));
            membership
        });
    }

    async fn receive_connections(self, arrivals: CoreReceiver<Arrival>) {
        loop {
            let Arrival { stream, history } = arrivals.recv().await;
            let stream = stream.attach(&self.shared.env);
            match history {
                Some(history) => self.run_connection(stream, Start::Moved(history)),
                None => self.start_connection(stream),
            }
            if let Some(membership) = self.shared.membership.get() {
                membership.note_arrived();
            }
        }
    }

    /// Returns the state that the server's connections and services share.
    pub fn shared(&self) -> &Rc<Shared> {
        &self.shared
    }

    /// Runs the accept loop. The future must not be dropped before the server drains (see
    /// [`Listener::accept`]).
    async fn serve(self, listener: Listener, certificates: Option<ServedCertificates>) {
        let listener = Rc::new(listener);
        self.shared.listeners.borrow_mut().push(listener.clone());
        let mut has_failed = false;
        loop {
            let accepted = match listener.accept().await {
                Ok(stream) => Transport::new(stream, certificates.as_ref()),
                Err(error) => Err(error),
            };
            match accepted {
                Ok(stream) => {
                    has_failed = false;
                    match self.shared.membership.get().and_then(Membership::place_new) {
                        Some(place) => place.send(stream, None),
                        None => self.start_connection(stream),
                    }
                }
                Err(_) if self.shared.draining.get() => return,
                Err(error) => {
                    // Log only the first of consecutive failures, because `accept` is retried many times a
                    // second.
                    if !std::mem::replace(&mut has_failed, true) {
                        tracing::warn!(%error, "connections cannot be accepted now");
                    }
                    self.shared.env.sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn start_connection(&self, stream: Transport) {
        let shared = &self.shared;
        let connections_max = shared.options.limits.connections_max;
        let open = shared.connections.get();
        let is_refused = open >= connections_max && !shared.connection_table.evict_longest_idle();
        if is_refused {
            shared.counters().refused_total.add(1);
            if open >= connections_max + REFUSALS_MAX {
                return;
            }
        } else if open >= connections_max {
            shared.counters().evicted_total.add(1);
        }
        shared.counters().connections_total.add(1);
        self.run_connection(stream, if is_refused { Start::Refused } else { Start::New });
    }

    fn run_connection(&self, stream: Transport, start: Start) {
        let shared = self.shared.clone();
        shared.count_connection(true);
        self.shared.env.spawn_as("requests", async move {
            let client = stream.peer_address().ok();
            // The future is boxed so that an idle connection holds only one copy of its state in memory.
            let serving = {
                let mut connection = Connection::new(shared.clone(), stream, client);
                match start {
                    Start::New => connection.run().boxed_local(),
                    Start::Refused => connection.reject().boxed_local(),
                    Start::Moved(history) => {
                        connection.resume(history);
                        connection.run().boxed_local()
                    }
                }
            };
            if let Err(panic) = panics::contain(serving).await {
                shared.note_panic(&panic, client);
            }
            shared.count_connection(false);
        });
    }

    /// Stops accepting connections, closes each open connection after its current request, and returns
    /// whether all were closed within `timeout`. To avoid resetting connections, a newly accepted connection
    /// gets up to 5 seconds to send its first request.
    pub async fn drain(&self, timeout: Duration) -> bool {
        let shared = &self.shared;
        let deadline = shared.env.now().after(timeout);
        shared.draining.set(true);
        if let Some(membership) = shared.membership.get() {
            membership.drain();
        }
        shared.connection_table.drain(shared.env.now());
        let listeners = shared.listeners.take();
        for closed in join_all(listeners.iter().map(|listener| listener.close())).await {
            if let Err(error) = closed {
                tracing::warn!(%error, "a listener was not closed cleanly: new connections may have been reset");
            }
        }
        while self.connections() > 0 && shared.env.now() < deadline {
            shared.env.sleep(DRAIN_INTERVAL).await;
        }
        let are_closed = self.connections() == 0;
        shared.store.send_last_read_events().await;
        logs::access_log::write_last(shared).await;
        access::last_uses::report_at_end(shared).await;
        are_closed
    }

    /// Returns the number of open connections, including those that are being transferred to this core.
    pub fn connections(&self) -> usize {
        self.shared.connections.get() + self.shared.membership.get().map_or(0, Membership::arriving)
    }
}

impl Shared {
    /// Starts a worker that ends when the server is dropped.
    pub fn start_worker(
        self: &Rc<Self>,
        name: &'static str,
        first: Next,
        mut step: impl AsyncFnMut(&Rc<Shared>) -> Next + 'static,
    ) {
        let shared = Rc::downgrade(self);
        self.store.start_worker(name, first, async move || match shared.upgrade() {
            Some(shared) => step(&shared).await,
            None => Next::End,
        });
    }
}

/// Starts a worker that periodically checks the deadlines of all connections, and looks for slow transfers.
fn sweep_deadlines(shared: &Rc<Shared>) {
    shared.start_worker("connection deadlines", Next::After(SWEEP_INTERVAL), async |shared| {
        shared.connection_table.sweep(shared.env.now());
        admission::free_slots_of_slow_transfers(shared);
        Next::After(SWEEP_INTERVAL)
    });
}
