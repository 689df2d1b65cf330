//! The server side: accepts connections from other nodes and serves their requests.
//!
//! What must hold:
//! - Every core listens on the single inter-node port and accepts connections for all cores. An authenticated
//!   connection is handed to its target core, whose [`Service`] serves it.
//! - The numbers of unfinished handshakes, connections and requests in progress are bounded. A connection
//!   over the limit is closed and counted as refused, and a request over the limit is declined immediately.
//!   If there are too many handshakes, the oldest is evicted. Nodes finish a handshake in milliseconds, so
//!   unauthenticated clients that hold all slots cannot lock them out.
//! - The requests of one connection are passed to the service in order.

use crate::channel::{Channel, ConnectError, DetachedChannel};
use crate::gate::{Gate, PeerProcess, Permit};
use crate::handshake::{nonce, run_handshake};
use crate::link::{Link, LinkEnd, LinkHandler, now};
use crate::options::PeerOptions;
use crate::{HandshakeError, Identity, Message, Remote, Verdict};
use buckets_env::{CoreReceiver, CoreSender, Env, Instant, Listener, Stream, WakeCore, core_queue};
use buckets_rpc::connection::ServedRequest;
use buckets_rpc::handshake::Handshake;
use buckets_rpc::session::Session;
use futures::channel::oneshot;
use futures::future::{LocalBoxFuture, select};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of connections that are queued for handoff to one core.
const HANDED_MAX: usize = 1024;
/// The pause after a failed accept, which may mean that the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const FINISHED_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The maximum number of refused connections that one core logs per `LOG_INTERVAL`.
const LOG_LINES_MAX: u32 = 20;
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Serves the requests of other nodes on one core.
pub trait Service {
    /// Starts serving a request. Requests of one connection arrive in order. The future returns the response,
    /// or `None` if the request was refused and not executed. The remote caller stops waiting at `deadline`,
    /// but the future runs to completion even if the caller is gone.
    fn serve(
        &self,
        from: Remote,
        message: Message,
        deadline: Option<Instant>,
    ) -> LocalBoxFuture<'static, Option<Message>>;

    /// Handles a one-way message. Messages of one connection arrive in order.
    fn take(&self, from: Remote, message: Message);

    /// Returns the gate that decides which processes may connect. `None` admits every process that knows the
    /// secret.
    fn gate(&self) -> Option<Rc<dyn Gate>> {
        None
    }
}

/// An authenticated connection on its way to another core.
pub struct HandedConnection {
    channel: DetachedChannel,
    session: Session,
    remote: Remote,
    permit: Permit,
}

/// The queues through which one core hands accepted connections to the other cores, and receives connections
/// from them.
pub struct Handoff {
    to_cores: Vec<CoreSender<HandedConnection>>,
    handed: CoreReceiver<HandedConnection>,
}

/// A [`Handoff`] for each core. `wakers` wake the cores.
pub fn handoffs(wakers: &[Arc<dyn WakeCore>]) -> Vec<Handoff> {
    let (to_cores, handed): (Vec<_>, Vec<_>) =
        wakers.iter().map(|waker| core_queue(HANDED_MAX, waker.clone())).unzip();
    handed.into_iter().map(|handed| Handoff { to_cores: to_cores.clone(), handed }).collect()
}

/// Counters of one core's server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerCounts {
    /// The number of connections accepted from the listener, including those that were refused afterwards.
    pub accepted: u64,
    /// The number of authenticated connections that this core currently has.
    pub connected: u64,
    /// The number of connections that failed their handshake or were closed because the server was busy,
    /// indexed as in [`HandshakeError::kind_name`].
    pub refused: [u64; HandshakeError::KINDS],
}

/// One core's server.
#[derive(Clone)]
pub struct PeerServer {
    server: Rc<Server>,
}

struct Server {
    env: Env,
    core: u16,
    identity: Arc<Identity>,
    options: Rc<PeerOptions>,
    service: Rc<dyn Service>,
    to_cores: Vec<CoreSender<HandedConnection>>,
    /// Unfinished handshakes, oldest first. Dropping a sender cancels its handshake.
    handshakes: RefCell<BTreeMap<u64, oneshot::Sender<()>>>,
    next_handshake: Cell<u64>,
    /// The start of the current log interval, and the number of failed handshakes since then.
    logged: Cell<(Instant, u32)>,
    serving: RequestCounts,
    links: RefCell<BTreeMap<u64, Rc<Link>>>,
    next_link: Cell<u64>,
    counts: RefCell<ServerCounts>,
    closed: Cell<bool>,
}

impl PeerServer {
    /// Starts the server on the current core, whose number is `core`.
    pub fn start(
        env: &Env,
        core: u16,
        identity: Arc<Identity>,
        listener: Listener,
        handoff: Handoff,
        service: Rc<dyn Service>,
        options: PeerOptions,
    ) -> PeerServer {
        assert_eq!(handoff.to_cores.len(), usize::from(identity.cores), "a handoff for each core");
        let Handoff { to_cores, handed } = handoff;
        let server = Rc::new(Server {
            env: env.clone(),
            core,
            identity,
            options: Rc::new(options),
            service,
            to_cores,
            handshakes: RefCell::default(),
            next_handshake: Cell::new(0),
            logged: Cell::new((env.now(), 0)),
            serving: RequestCounts::default(),
            links: RefCell::default(),
            next_link: Cell::new(0),
            counts: RefCell::default(),
            closed: Cell::new(false),
        });
        env.spawn_as("other nodes", server.clone().accept(listener));
        let taking = server.clone();
        env.spawn(async move {
            loop {
                let HandedConnection { channel, session, remote, permit } = handed.recv().await;
                let channel = channel.attach(&taking.env);
                taking.clone().take_over(channel, session, remote, permit);
            }
        });
        PeerServer { server }
    }

    /// Returns the current values of this server's connection counters.
    pub fn counts(&self) -> ServerCounts {
        let connected = self.server.links.borrow().len() as u64;
        ServerCounts { connected, ..self.server.counts.borrow().clone() }
    }

    /// Waits until all requests that were being served at the time of this call have been answered.
    pub async fn finish_requests(&self) {
        let Server { env, serving, .. } = &*self.server;
        serving.wait_for_present(env).await;
    }

    /// Closes all connections and accepts no more.
    pub fn close(&self) {
        self.server.closed.set(true);
        self.server.links.borrow().values().for_each(|link| link.close());
    }
}

impl Server {
    async fn accept(self: Rc<Self>, listener: Listener) {
        let mut has_failed = false;
        while !self.closed.get() {
            let stream = match listener.accept().await {
                Ok(stream) => {
                    has_failed = false;
                    stream
                }
                Err(error) => {
                    // Only the first of consecutive failures is logged, because `accept` is retried several
                    // times a second.
                    if !std::mem::replace(&mut has_failed, true) {
                        tracing::warn!(%error, "connections of other nodes cannot be accepted now");
                    }
                    self.env.sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            self.counts.borrow_mut().accepted += 1;
            let full = self.links.borrow().len() >= self.options.connections_max;
            if full || self.closed.get() {
                self.count_refusal(HandshakeError::Busy);
                continue;
            }
            let number = self.next_handshake.replace(self.next_handshake.get() + 1);
            let (keep, ended) = oneshot::channel();
            let evicted = {
                let mut handshakes = self.handshakes.borrow_mut();
                handshakes.insert(number, keep);
                (handshakes.len() > self.options.handshakes_max).then(|| handshakes.pop_first())
            };
            if evicted.is_some() {
                self.count_refusal(HandshakeError::Busy);
            }
            let server = self.clone();
            self.env.spawn(async move {
                select(pin!(server.clone().admit(stream)), ended).await;
                server.handshakes.borrow_mut().remove(&number);
            });
        }
    }

    async fn admit(self: Rc<Self>, stream: Stream) {
        let from = stream.peer_address().ok();
        let gate = self.service.gate();
        let own_start = gate.as_ref().map(|gate| gate.own_start());
        let mut handshake = Handshake::accept(self.identity.clone(), own_start, nonce(&self.env));
        let (mut channel, session, remote) = match self.authenticate(stream, &mut handshake).await {
            Ok(authenticated) => authenticated,
            Err(refusal) => {
                self.log_refusal(from, &refusal);
                return self.count_refusal(refusal.error);
            }
        };
        let ip = from.map(|from| from.ip());
        let process = PeerProcess { node: remote.node, start: handshake.peer_start(), ip, is_incoming: true };
        let (verdict, permit) = match &gate {
            Some(gate) => gate.judge(process).await,
            None => (Verdict::Accepted, Permit::default()),
        };
        if let Some(frame) = handshake.verdict_frame(verdict)
            && channel.write_all(&frame).await.is_err()
        {
            // A failed write is not reported, because a probing peer closes the connection without waiting
            // for the verdict.
            return;
        }
        if !verdict.admits() {
            tracing::debug!(?process, ?verdict, "refused a process of another node");
            return;
        }
        if remote.for_core == self.core {
            return self.take_over(channel, session, remote, permit);
        }
        let handed = channel.detach().map(|channel| {
            let connection = HandedConnection { channel, session, remote, permit };
            self.to_cores[usize::from(remote.for_core)].send(connection)
        });
        if !matches!(handed, Ok(Ok(()))) {
            self.count_refusal(HandshakeError::Busy);
        }
    }

    async fn authenticate(
        &self,
        stream: Stream,
        handshake: &mut Handshake,
    ) -> Result<(Channel, Session, Remote), ConnectError> {
        let mut channel = Channel::accepting(stream, self.options.tls.as_ref())?;
        let (session, remote) = run_handshake(&self.env, &mut channel, handshake, None).await?;
        Ok((channel, session, remote))
    }

    fn take_over(self: Rc<Self>, channel: Channel, session: Session, remote: Remote, permit: Permit) {
        if self.closed.get() || self.links.borrow().len() >= self.options.connections_max {
            return self.count_refusal(HandshakeError::Busy);
        }
        let (link, opener) = Link::new(&self.env, &self.options, session, &self.identity.secrets, permit);
        let number = self.next_link.replace(self.next_link.get() + 1);
        self.links.borrow_mut().insert(number, link.clone());
        tracing::debug!(node = %remote.node, core = remote.core, "another node has connected");
        self.env.clone().spawn(async move {
            let end = {
                let handler = RemoteHandler { server: &self, remote };
                link.run(channel, opener, &handler, false).await
            };
            self.links.borrow_mut().remove(&number);
            match end {
                LinkEnd::Closed => {}
                end => tracing::debug!(node = %remote.node, core = remote.core, %end, "another node has disconnected"),
            }
        });
    }

    /// Logs a refused connection. The logging is rate-limited, so that unauthenticated clients cannot fill
    /// the log.
    fn log_refusal(&self, from: Option<SocketAddr>, refusal: &ConnectError) {
        let now = self.env.now();
        let (mut since, mut lines) = self.logged.get();
        if now.since(since) >= LOG_INTERVAL {
            (since, lines) = (now, 0);
        }
        lines = lines.saturating_add(1);
        self.logged.set((since, lines));
        if lines <= LOG_LINES_MAX {
            let from = from.map(tracing::field::display);
            tracing::warn!(from, error = %refusal, "refused a connection between nodes");
        }
        if lines == LOG_LINES_MAX {
            tracing::warn!(
                "further refused connections are counted, not logged, for up to {} s",
                LOG_INTERVAL.as_secs()
            );
        }
    }

    fn count_refusal(&self, error: HandshakeError) {
        self.counts.borrow_mut().refused[error.kind()] += 1;
    }
}

/// Counts the requests being served, in two generations. `wait_for_present` switches generations, so that it
/// waits only for requests that began before the call.
#[derive(Default)]
struct RequestCounts {
    counts: [Cell<usize>; 2],
    present: Cell<usize>,
}

impl RequestCounts {
    fn total(&self) -> usize {
        self.counts.iter().map(Cell::get).sum()
    }

    /// Counts a new request, and returns its generation, which has to be passed to [`RequestCounts::end`].
    fn begin(&self) -> usize {
        let present = self.present.get();
        self.counts[present].update(|count| count + 1);
        present
    }

    fn end(&self, counted: usize) {
        self.counts[counted].update(|count| count - 1);
    }

    async fn wait_for_present(&self, env: &Env) {
        let before = self.present.get();
        self.present.set(1 - before);
        while self.counts[before].get() > 0 {
            env.sleep(FINISHED_CHECK_INTERVAL).await;
        }
    }
}

/// Handles the connection of one remote core.
struct RemoteHandler<'a> {
    server: &'a Rc<Server>,
    remote: Remote,
}

impl LinkHandler for RemoteHandler<'_> {
    fn request(&self, link: &Rc<Link>, serving: ServedRequest, message: Message, deadline: Option<Duration>) {
        let server = self.server;
        if !server.identity.allowed_versions().contains(&self.remote.version) {
            // The deployment was upgraded beyond the peer's protocol version after the peer connected. The
            // peer gets a version error when it reconnects.
            return link.close();
        }
        if server.serving.total() >= server.options.core_serving_max {
            return link.decline(serving);
        }
        let counted = server.serving.begin();
        let deadline = deadline.map(|at| server.env.now().after(at.saturating_sub(now(&server.env))));
        let response = server.service.serve(self.remote, message, deadline);
        let server = server.clone();
        let link = link.clone();
        let remote = self.remote;
        // The future is polled inline before a task is spawned, because most reads complete immediately.
        self.server.env.run_at_once(async move {
            let response = response.await;
            server.serving.end(counted);
            match response {
                Some(message) => {
                    if let Err(error) = link.respond(serving, message) {
                        tracing::error!(node = %remote.node, %error, "a response is too long to be sent");
                    }
                }
                None => link.decline(serving),
            }
        });
    }

    fn one_way(&self, message: Message) {
        self.server.service.take(self.remote, message);
    }
}
