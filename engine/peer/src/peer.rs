//! The client side: sends requests to one core of another node.
//!
//! What must hold:
//! - There is at most one connection. It is opened on first use, and reopened whenever it is lost, with
//!   exponential backoff and jitter. A connection that was closed for being unused is reopened on the next
//!   use.
//! - A request waits while a connection is being established, but not during the backoff after a failed
//!   attempt. In that case the caller learns immediately that the request was not sent, and can try another
//!   node.

use crate::channel::{Channel, ConnectError};
use crate::gate::{Gate, PeerProcess, Permit};
use crate::handshake::{nonce, read_verdict, run_handshake};
use crate::link::{Link, LinkEnd, LinkHandler, RequestError, now};
use crate::options::PeerOptions;
use crate::{HandshakeError, Identity, Message, Remote, Target, Verdict};
use buckets_env::{Env, Notify, NotifyAll, Stream};
use buckets_rpc::connection::ServedRequest;
use buckets_rpc::handshake::Handshake;
use buckets_rpc::session::Session;
use futures::future::select;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The initial backoff after a failed connection attempt. It doubles with each further failure, and the
/// actual pause is a random 50 to 100 % of the backoff.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The maximum number of messages that [`Peer::send_once_connected`] queues before the first connection. Each
/// message can carry a batch of Raft messages, so the limit is enough for the votes and heartbeats of
/// hundreds of Raft groups.
const EARLY_MESSAGES_MAX: usize = 64;
const EARLY_BYTES_MAX: usize = 64 << 10;
/// Consecutive connection refusals of the same kind are logged at most once per this interval.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The address of a core of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The address on which the node listens for other nodes.
    pub address: SocketAddr,
    /// The host name of `address`. If TLS is enabled, the node's certificate must be valid for this name.
    pub host: String,
    /// The node and its core.
    pub target: Target,
}

/// Counters of one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerCounts {
    /// Connections made.
    pub connected: u64,
    /// Connections that have ended, except those that were closed for being unused.
    pub lost: u64,
    /// Connection attempts that failed before the handshake.
    pub unreachable: u64,
    /// Handshakes that failed, by [`HandshakeError::kind_name`].
    pub refused: [u64; HandshakeError::KINDS],
}

/// A client connection to one core of another node. Cheap to clone. The connection closes when the last clone
/// is dropped.
#[derive(Clone)]
pub struct Peer {
    handle: Rc<Handle>,
}

/// Closes the connection when the last clone of a `Peer` is dropped. A separate type is needed because the
/// connection's task holds its own `Rc` of the state.
struct Handle {
    state: Rc<PeerState>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.state.close();
    }
}

impl Peer {
    /// Creates a client on core `core` of this node for the remote core at `to`. Does not connect yet.
    pub fn new(env: &Env, core: u16, identity: Arc<Identity>, to: PeerAddress, options: PeerOptions) -> Peer {
        let state = PeerState {
            env: env.clone(),
            core,
            identity,
            to,
            options: Rc::new(options),
            gate: RefCell::default(),
            is_started: Cell::new(false),
            connection: RefCell::new(ConnectionState::Connecting),
            changed: NotifyAll::default(),
            retrying: Notify::default(),
            closing: Notify::default(),
            is_closed: Cell::new(false),
            remote: Cell::new(None),
            may_rest: Cell::new(false),
            last_refusal: Cell::new(None),
            logged_refusal: Cell::new(None),
            waiting: Cell::new(0),
            early: RefCell::new(Some(Vec::new())),
            counts: RefCell::default(),
        };
        Peer { handle: Rc::new(Handle { state: Rc::new(state) }) }
    }

    /// Sets the gate, which decides for each later connection whether the remote process is admitted.
    pub fn set_gate(&self, gate: Rc<dyn Gate>) {
        self.handle.state.gate.replace(Some(gate));
    }

    /// Opens a separate connection to find out which process responds at the address. The probe does not wait
    /// for the remote gate's verdict, so the gates of two nodes can probe each other without deadlock.
    pub async fn probe(&self) -> Option<PeerProcess> {
        let state = &self.handle.state;
        let authenticated = state.authenticate(state.open().await?).await.ok()?;
        Some(state.process_of(&authenticated))
    }

    /// Lets later connections rest, which means to stop sending pings while they have no requests. The caller
    /// must then monitor the node itself, and call [`Peer::reset`] when the node is unreachable. The first
    /// request after a rest takes one extra round trip.
    pub fn allow_rest(&self) {
        self.handle.state.may_rest.set(true);
    }

    /// Starts connecting immediately instead of on first use.
    pub fn connect(&self) {
        self.handle.state.start();
    }

    /// Cuts short the backoff after a failed connection attempt. Call it when the node is known to be back.
    /// If an attempt is in progress and fails, the next one follows immediately. Requests wait for the new
    /// attempt instead of failing.
    pub fn retry(&self) {
        let state = &self.handle.state;
        if !matches!(*state.connection.borrow(), ConnectionState::Connected(_)) {
            state.set_connection(ConnectionState::Connecting);
            state.retrying.notify();
        }
    }

    /// Sends a request and waits for the response for up to `timeout`. If the future is dropped, the request may still be executed.
    pub async fn request(&self, message: Message, timeout: Duration) -> Result<Message, RequestError> {
        let state = &self.handle.state;
        let deadline = now(&state.env) + timeout;
        let link = state.link(deadline).await?;
        link.request(message, deadline).await
    }

    /// Sends a one-way message, which gets no response. The message may be lost, and is dropped if there is
    /// no connection.
    pub fn send(&self, message: Message) -> Result<(), RequestError> {
        let state = &self.handle.state;
        state.start();
        match &*state.connection.borrow() {
            ConnectionState::Connected(link) => link.send_one_way(message),
            ConnectionState::Connecting | ConnectionState::Pausing => Err(RequestError::Unreachable),
        }
    }

    /// Like [`Peer::send`], but queues a few small messages until the first connection attempt has finished.
    /// The first message from one Raft follower to another is about an election, which would fail if that
    /// message were dropped.
    pub fn send_once_connected(&self, message: Message) -> Result<(), RequestError> {
        let state = &self.handle.state;
        state.start();
        if let Some(early) = &mut *state.early.borrow_mut()
            && early.len() < EARLY_MESSAGES_MAX
            && early.iter().chain([&message]).map(Message::bytes).sum::<usize>() <= EARLY_BYTES_MAX
        {
            early.push(message);
            return Ok(());
        }
        self.send(message)
    }

    /// The address of the remote core.
    pub fn address(&self) -> &PeerAddress {
        &self.handle.state.to
    }

    /// The node that answered, and its number of cores; `None` before the first connection.
    pub fn remote(&self) -> Option<Remote> {
        self.handle.state.remote.get()
    }

    /// Returns why the handshake of the last attempt to connect has failed. Returns `None` if that handshake
    /// has succeeded, or if the attempt has not reached the node.
    pub fn last_refusal(&self) -> Option<HandshakeError> {
        self.handle.state.last_refusal.get()
    }

    /// Returns the current values of this peer's connection counters.
    pub fn counts(&self) -> PeerCounts {
        self.handle.state.counts.borrow().clone()
    }

    /// Closes the current connection with a TCP reset. Requests that are still in the socket's send buffer
    /// are discarded, so that the peer cannot receive and execute them later.
    pub fn reset(&self) {
        if let ConnectionState::Connected(link) = &*self.handle.state.connection.borrow() {
            link.reset();
        }
    }

    /// Closes the connection for good. Later requests are refused.
    pub fn close(&self) {
        self.handle.state.close();
    }
}

enum ConnectionState {
    /// A connection is being established, or will be on first use.
    Connecting,
    Connected(Rc<Link>),
    /// The peer is in the backoff after a failed attempt or a short-lived connection, or has been closed.
    /// Requests fail immediately.
    Pausing,
}

/// A connection whose handshake is done.
struct Authenticated {
    channel: Channel,
    session: Session,
    remote: Remote,
    handshake: Handshake,
}

struct PeerState {
    env: Env,
    core: u16,
    identity: Arc<Identity>,
    to: PeerAddress,
    options: Rc<PeerOptions>,
    gate: RefCell<Option<Rc<dyn Gate>>>,
    is_started: Cell<bool>,
    connection: RefCell<ConnectionState>,
    /// Notified when `connection` or `is_closed` changes.
    changed: NotifyAll,
    /// Notified by [`Peer::retry`] to cut the backoff short.
    retrying: Notify,
    closing: Notify,
    is_closed: Cell<bool>,
    remote: Cell<Option<Remote>>,
    /// Whether idle connections may stop sending pings. See [`Peer::allow_rest`].
    may_rest: Cell<bool>,
    /// The kind of the last connection refusal that was logged, and when it was logged.
    logged_refusal: Cell<Option<(usize, Duration)>>,
    last_refusal: Cell<Option<HandshakeError>>,
    /// The number of requests that are waiting for a connection.
    waiting: Cell<usize>,
    /// Messages queued until the first connection attempt has finished. `None` afterwards.
    early: RefCell<Option<Vec<Message>>>,
    /// The connection counters that `Peer::counts` returns.
    counts: RefCell<PeerCounts>,
}

impl PeerState {
    fn start(self: &Rc<Self>) {
        if !self.is_started.replace(true) {
            self.env.spawn_as("other nodes", self.clone().keep_connected());
        }
    }

    fn close(&self) {
        self.is_closed.set(true);
        self.closing.notify();
        if let ConnectionState::Connected(link) = &*self.connection.borrow() {
            link.close();
        }
        self.changed.notify();
    }

    fn set_connection(&self, new: ConnectionState) {
        match &new {
            ConnectionState::Connecting => {}
            ConnectionState::Pausing => drop(self.early.take()),
            ConnectionState::Connected(link) => {
                for message in self.early.take().unwrap_or_default() {
                    // The error is ignored, because any one-way message may be lost.
                    let _ = link.send_one_way(message);
                }
            }
        }
        let old = self.connection.replace(new);
        drop(old);
        self.changed.notify();
    }

    /// Waits until the peer is connected, at most until `deadline`. Fails immediately if the peer is closed,
    /// if it is in the pause after a failure, or if too many requests are already waiting.
    async fn link(self: &Rc<Self>, deadline: Duration) -> Result<Rc<Link>, RequestError> {
        loop {
            self.start();
            let refusal = match &*self.connection.borrow() {
                ConnectionState::Connected(link) if link.end_if_secret_is_former() => None,
                ConnectionState::Connected(link) => return Ok(link.clone()),
                _ if self.is_closed.get() => Some(RequestError::Unreachable),
                ConnectionState::Pausing => Some(RequestError::Unreachable),
                ConnectionState::Connecting if self.waiting.get() >= self.options.limits.pending_max => {
                    Some(RequestError::Overloaded)
                }
                ConnectionState::Connecting => None,
            };
            let left = deadline.saturating_sub(now(&self.env));
            if let Some(refusal) = refusal.or(left.is_zero().then_some(RequestError::Unreachable)) {
                return Err(refusal);
            }
            let _waiting = Waiting::begin(&self.waiting);
            let _ = self.env.timeout(left, self.changed.notified()).await;
        }
    }

    /// Connects, and reconnects after each failure, until the peer is closed or the connection is no longer
    /// used.
    async fn keep_connected(self: Rc<Self>) {
        let mut pause = RETRY_AFTER;
        while !self.is_closed.get() {
            let attempt = pin!(self.attempt());
            // `closing` is polled first, so that it wins if both futures are ready. Otherwise a connection
            // could be established after the peer was closed, and nothing would ever close that connection.
            let attempted = match select(pin!(self.closing.notified()), attempt).await {
                futures::future::Either::Left(_) => break,
                futures::future::Either::Right((attempted, _)) => attempted,
            };
            if let Some((Authenticated { channel, session, remote, .. }, permit)) = attempted {
                let since = now(&self.env);
                if let LinkEnd::Unused = self.run_connection(channel, session, remote, permit).await {
                    self.is_started.set(false);
                    // A request that waits for a new connection starts this task again.
                    return self.changed.notify();
                }
                if now(&self.env).saturating_sub(since) >= self.options.retry_after_max {
                    // The connection was stable for a while, so reset the backoff and reconnect immediately.
                    pause = RETRY_AFTER;
                    self.set_connection(ConnectionState::Connecting);
                    continue;
                }
            }
            self.set_connection(ConnectionState::Pausing);
            let drawn = pause / 2 + pause / 2 * (self.env.random_u64() % 1000) as u32 / 1000;
            let closing = pin!(self.closing.notified());
            let retrying = pin!(self.retrying.notified());
            select(select(closing, retrying), pin!(self.env.sleep(drawn))).await;
            pause = (pause * 2).min(self.options.retry_after_max);
            self.set_connection(ConnectionState::Connecting);
        }
        self.set_connection(ConnectionState::Pausing);
    }

    async fn open(&self) -> Option<Stream> {
        let PeerAddress { address, .. } = self.to;
        let connecting = self.env.timeout(self.options.connect_timeout, self.env.connect(address));
        match connecting.await.unwrap_or(Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => Some(stream),
            Err(error) => {
                tracing::debug!(%address, %error, "a node cannot be reached");
                self.counts.borrow_mut().unreachable += 1;
                None
            }
        }
    }

    /// Makes one attempt to connect and authenticate. Returns `None` if the attempt fails, or if either
    /// node's `Gate` refuses the other node's process.
    async fn attempt(&self) -> Option<(Authenticated, Permit)> {
        let admitted = match self.open().await {
            Some(stream) => self.admit(stream).await,
            None => Ok(None),
        };
        self.last_refusal.set(admitted.as_ref().err().map(|refusal| refusal.error));
        match admitted {
            Ok(admitted) => admitted,
            Err(refusal) => {
                self.counts.borrow_mut().refused[refusal.error.kind()] += 1;
                self.log_refusal(refusal);
                None
            }
        }
    }

    /// Logs a connection refusal, unless the last logged refusal was of the same kind and less than
    /// `LOG_INTERVAL` ago.
    fn log_refusal(&self, refusal: ConnectError) {
        let kind = refusal.error.kind();
        let now = now(&self.env);
        let is_recent =
            |(logged, at): (usize, Duration)| logged == kind && now.saturating_sub(at) < LOG_INTERVAL;
        if !self.logged_refusal.get().is_some_and(is_recent) {
            self.logged_refusal.set(Some((kind, now)));
            let PeerAddress { address, target, .. } = self.to;
            tracing::warn!(%address, core = target.core, error = %refusal, "cannot connect to another node");
        }
    }

    /// Authenticates the connection, and lets each node's `Gate` decide whether to admit the other node's
    /// process. Returns `None` if either gate refuses.
    async fn admit(&self, stream: Stream) -> Result<Option<(Authenticated, Permit)>, ConnectError> {
        let mut authenticated = self.authenticate(stream).await?;
        let gate = self.gate.borrow().clone();
        let Some(gate) = gate else { return Ok(Some((authenticated, Permit::default()))) };
        let (on_peer, permit) = gate.judge(self.process_of(&authenticated)).await;
        if !on_peer.admits() {
            return Ok(None);
        }
        let verdict = read_verdict(&self.env, &mut authenticated.channel, &authenticated.handshake).await?;
        gate.take_verdict(authenticated.remote.node, verdict);
        Ok(verdict.is_none_or(Verdict::admits).then_some((authenticated, permit)))
    }

    fn process_of(&self, authenticated: &Authenticated) -> PeerProcess {
        PeerProcess {
            node: authenticated.remote.node,
            start: authenticated.handshake.peer_start(),
            ip: Some(self.to.address.ip()),
            is_incoming: false,
        }
    }

    async fn authenticate(&self, stream: Stream) -> Result<Authenticated, ConnectError> {
        let own_start = self.gate.borrow().as_ref().map(|gate| gate.own_start());
        let mut channel = Channel::connecting(stream, self.options.tls.as_ref(), &self.to.host)?;
        let nonce = nonce(&self.env);
        let (mut handshake, hello) =
            Handshake::initiate(self.identity.clone(), own_start, self.core, self.to.target, nonce);
        let (session, remote) = run_handshake(&self.env, &mut channel, &mut handshake, Some(hello)).await?;
        Ok(Authenticated { channel, session, remote, handshake })
    }

    /// Runs one connection until it ends.
    async fn run_connection(
        &self,
        channel: Channel,
        session: Session,
        remote: Remote,
        permit: Permit,
    ) -> LinkEnd {
        let (link, opener) = Link::new(&self.env, &self.options, session, &self.identity.secrets, permit);
        if self.may_rest.get() {
            link.allow_rest();
        }
        self.remote.set(Some(remote));
        self.counts.borrow_mut().connected += 1;
        self.set_connection(ConnectionState::Connected(link.clone()));
        let end = link.run(channel, opener, self, true).await;
        self.counts.borrow_mut().lost += u64::from(!matches!(end, LinkEnd::Unused));
        // Clear the connection before any waiting task runs, so that no task picks up the closed link.
        *self.connection.borrow_mut() = ConnectionState::Connecting;
        if !matches!(end, LinkEnd::Closed | LinkEnd::Unused) {
            tracing::info!(address = %self.to.address, core = remote.core, %end, "lost the connection to another node");
        }
        end
    }
}

impl LinkHandler for PeerState {
    fn request(&self, link: &Rc<Link>, serving: ServedRequest, _: Message, _: Option<Duration>) {
        // Only the connecting side may send requests, so a request from the accepting side is declined.
        link.decline(serving);
    }

    fn one_way(&self, _: Message) {}
}

/// A guard that counts one request as waiting for a connection until the guard is dropped.
struct Waiting<'a>(&'a Cell<usize>);

impl<'a> Waiting<'a> {
    fn begin(count: &'a Cell<usize>) -> Waiting<'a> {
        count.set(count.get() + 1);
        Waiting(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}
