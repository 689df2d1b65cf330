//! One authenticated connection, driven by one task.
//!
//! What must hold:
//! - When the connection closes, every request on it fails immediately, with an error that reports whether
//!   the request may have been executed.
//! - While the peer does not read its responses, nothing more is read from it. A silent peer is disconnected,
//!   unless the connection is resting, which means idle without pings ([`buckets_rpc::connection`]).
//! - If the peer has reset the connection or let it time out while this process was paused, the requests that
//!   still wait in the socket are not served.
//! - No frame is delivered once the node no longer accepts the connection's secret. Before that, the connecting
//!   side ends the connection between two requests, so that the next one opens with the new secret.
//! - The frames that are queued when the task runs are sent in one write, up to the size limit of a batch.
//! - A connection that carries one-way messages gets long time slices. One-way messages are Raft messages,
//!   and their senders do not slow down when the receiver falls behind. Other connections carry client
//!   requests, and get normal time slices.

use crate::channel::{Channel, ChannelWriteHalf};
use crate::frame_reader::{FrameReadError, FrameReader, IncomingFrame};
use crate::gate::Permit;
use crate::options::PeerOptions;
use crate::{AlignedBytes, Message};
use buckets_env::{Env, Notify};
use buckets_rpc::connection::{Batch, Connection, Event, Failure, SendError, ServedRequest};
use buckets_rpc::frame::TooLong;
use buckets_rpc::secrets::{SecretStatus, SecretWatch, SharedSecrets};
use buckets_rpc::session::{Opener, Session};
use futures::channel::oneshot;
use futures::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// The interval between pings.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// How often a resting connection (idle, without pings) checks whether it is still in use.
const REST_CHECK_INTERVAL: Duration = Duration::from_secs(150);
/// If a resting connection (idle, without pings) has received nothing for this long, sending a one-way
/// message wakes it, to check that messages still arrive. Behind a proxy, TCP would not report that they are
/// lost.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(5);
/// The number of frames that are handled before the connection's task yields to other tasks of the core.
const FRAMES_PER_SLICE: u32 = 64;
/// The connection's task also yields once request handlers have used this much time. Most requests are
/// answered inline, as soon as they are read.
const COMPUTED_PER_SLICE: Duration = Duration::from_micros(200);
/// How long to wait for a test write to reveal that the peer has reset the connection. A write to a reset
/// connection fails immediately, even if it had been blocked for a long time.
const RESET_SHOWS_WITHIN: Duration = Duration::from_millis(100);

/// Why a request has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Too many requests or bytes are in flight. The request was not sent.
    #[error("too many requests to this peer are in progress")]
    Overloaded,
    /// The peer refused the request, for example because the peer is overloaded or does not know the request
    /// type. The request was not executed.
    #[error("the peer declined the request")]
    Declined,
    /// There is no connection, and none could be established in time. The request was not sent.
    #[error("the peer cannot be reached")]
    Unreachable,
    /// The request was still queued when its deadline passed or the connection was lost. It was not sent.
    #[error("the request could not be sent in time")]
    NotSent,
    /// The request exceeds the maximum frame size, and was not sent.
    #[error(transparent)]
    TooLong(#[from] TooLong),
    /// No response arrived in time, or the connection was lost. The request may have been executed.
    #[error("the outcome is unknown")]
    Unknown,
}

impl RequestError {
    /// Returns true if the request was definitely not executed, so that it is safe to retry.
    pub fn is_definite(&self) -> bool {
        !matches!(self, RequestError::Unknown)
    }
}

impl From<SendError> for RequestError {
    fn from(error: SendError) -> RequestError {
        match error {
            SendError::Overloaded => RequestError::Overloaded,
            SendError::TooLong(lengths) => RequestError::TooLong(lengths),
        }
    }
}

impl From<Failure> for RequestError {
    fn from(failure: Failure) -> RequestError {
        match failure {
            Failure::NotSent => RequestError::NotSent,
            Failure::Declined => RequestError::Declined,
            Failure::Unknown => RequestError::Unknown,
        }
    }
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkEnd {
    #[error(transparent)]
    Reading(#[from] FrameReadError),
    #[error("writing failed: {0}")]
    Writing(#[source] io::Error),
    #[error("nothing was received for too long")]
    Silent,
    #[error("closed by this node")]
    Closed,
    #[error("idle")]
    Unused,
    #[error("the peer node now runs a different process")]
    Superseded,
    #[error("the secret with which the connection was opened has been replaced")]
    SecretReplaced,
}

/// Handles the requests and one-way messages that arrive on a connection. The client side and the server side
/// each have an implementation.
pub(crate) trait LinkHandler {
    fn request(&self, link: &Rc<Link>, serving: ServedRequest, message: Message, deadline: Option<Duration>);
    fn one_way(&self, message: Message);
}

type Response = Result<Message, RequestError>;

/// An authenticated connection.
pub(crate) struct Link {
    env: Env,
    options: Rc<PeerOptions>,
    permit: Permit,
    secret: RefCell<SecretWatch>,
    state: RefCell<Connection<AlignedBytes, oneshot::Sender<Response>>>,
    /// Notified when frames are queued for writing.
    output: Notify,
    /// Notified after each write, so that paused reading can resume.
    written: Notify,
    /// Wakes the timer loop when a request has an earlier deadline than `next_timer`, or when the connection
    /// stops resting and needs pings again.
    earlier_deadline: Notify,
    next_timer: Cell<Duration>,
    last_received: Cell<Duration>,
    /// When this side last sent a request or woke the connection from resting (idle without pings). At first,
    /// this is the time at which the connection was opened.
    last_request: Cell<Duration>,
    /// Whether this side lets the connection rest, which means to stop sending pings.
    may_rest: Cell<bool>,
    /// Set by [`Link::end_if_secret_is_former`]. The connection then ends even if a message wakes it first.
    ends_for_former_secret: Cell<bool>,
    /// Set if data arrives after a gap of at least `silence_max`, which happens when this process was paused.
    /// The peer must have closed the connection during the gap, so its requests have expired and must not be
    /// served.
    is_stale: Cell<bool>,
    /// Set on the accepting side if data arrives after a gap of at least 1.25 ping intervals. The peer may
    /// have reset the connection in that gap, although the data that it sent earlier can still be read. Only
    /// a write reveals the reset.
    is_doubtful: Cell<bool>,
    is_reset: Cell<bool>,
    /// Whether any one-way message has been sent or received on this connection.
    carries_one_way: Cell<bool>,
    closing: Notify,
    has_ended: Cell<bool>,
}

/// Returns the current time as a `Duration` since a fixed start, which is how `buckets_rpc` represents times.
pub(crate) fn now(env: &Env) -> Duration {
    Duration::from_nanos(env.now().0)
}

impl Link {
    /// Creates the link for a session. Also returns the session's `Opener`, which has to be passed to
    /// [`Link::run`].
    pub(crate) fn new(
        env: &Env,
        options: &Rc<PeerOptions>,
        session: Session,
        secrets: &SharedSecrets,
        permit: Permit,
    ) -> (Rc<Link>, Opener) {
        let Session { sealer, opener, secret, .. } = session;
        let link = Rc::new(Link {
            env: env.clone(),
            options: options.clone(),
            permit,
            secret: RefCell::new(SecretWatch::new(secret, secrets.clone())),
            state: RefCell::new(Connection::new(sealer, options.limits.clone())),
            output: Notify::default(),
            written: Notify::default(),
            earlier_deadline: Notify::default(),
            next_timer: Cell::new(Duration::ZERO),
            last_received: Cell::new(now(env)),
            last_request: Cell::new(now(env)),
            may_rest: Cell::new(false),
            ends_for_former_secret: Cell::new(false),
            is_stale: Cell::new(false),
            is_doubtful: Cell::new(false),
            is_reset: Cell::new(false),
            carries_one_way: Cell::new(false),
            closing: Notify::default(),
            has_ended: Cell::new(false),
        });
        (link, opener)
    }

    /// Allows the connection to rest, which means to stop sending pings, while this side has no requests.
    pub(crate) fn allow_rest(&self) {
        self.may_rest.set(true);
    }

    fn is_resting(&self) -> bool {
        self.state.borrow().is_resting()
    }

    /// Ends a resting connection whose secret has been replaced, and returns whether the connection is ending
    /// for that reason. Such a connection receives no frames, so it has not noticed the replacement, and the
    /// peer would refuse its next request.
    pub(crate) fn end_if_secret_is_former(&self) -> bool {
        if self.is_resting() && self.secret.borrow_mut().status() != SecretStatus::Current {
            self.ends_for_former_secret.set(true);
            self.earlier_deadline.notify();
        }
        self.ends_for_former_secret.get()
    }

    fn is_between_requests(&self) -> bool {
        let state = self.state.borrow();
        state.pending() == 0 && !state.has_output()
    }

    /// Restarts the silence timeout when the connection stops resting (idle without pings).
    fn note_end_of_rest(&self) {
        self.last_received.set(now(&self.env));
        self.earlier_deadline.notify();
    }

    /// Closes the connection.
    pub(crate) fn close(&self) {
        self.closing.notify();
    }

    /// Closes the connection with a TCP reset, so that data which is still in the socket's send buffer is
    /// discarded instead of being delivered later.
    pub(crate) fn reset(&self) {
        self.is_reset.set(true);
        self.close();
    }

    /// Sends a request and waits for the response until `deadline`. If the future is dropped, the request may still be executed.
    pub(crate) async fn request(&self, message: Message, deadline: Duration) -> Response {
        if self.has_ended.get() {
            return Err(RequestError::Unreachable);
        }
        let (to_caller, response) = oneshot::channel();
        let was_resting = self.is_resting();
        let id = self.state.borrow_mut().request(message, deadline, to_caller)?;
        if was_resting {
            self.note_end_of_rest();
        }
        self.last_request.set(now(&self.env));
        self.output.notify();
        if deadline < self.next_timer.get() {
            self.earlier_deadline.notify();
        }
        let _cancel = CancelOnDrop { link: self, id };
        response.await.unwrap_or(Err(RequestError::Unknown))
    }

    /// Sends a one-way message, which gets no response.
    pub(crate) fn send_one_way(&self, message: Message) -> Result<(), RequestError> {
        if self.has_ended.get() {
            return Err(RequestError::Unreachable);
        }
        if self.is_resting() && now(&self.env) >= self.last_received.get() + UNCONFIRMED_MAX {
            self.queue(Connection::wake);
            self.last_request.set(now(&self.env));
            self.note_end_of_rest();
        }
        self.state.borrow_mut().send_one_way(message)?;
        self.carries_one_way.set(true);
        self.output.notify();
        Ok(())
    }

    /// Responds to a request of the peer.
    pub(crate) fn respond(&self, serving: ServedRequest, message: Message) -> Result<(), TooLong> {
        self.queue(|state| state.respond(serving, message))
    }

    /// Declines a request of the peer, which tells the peer that the request was not executed.
    pub(crate) fn decline(&self, serving: ServedRequest) {
        self.queue(|state| state.decline(serving));
    }

    fn queue<T>(
        &self,
        push: impl FnOnce(&mut Connection<AlignedBytes, oneshot::Sender<Response>>) -> T,
    ) -> T {
        let pushed = push(&mut self.state.borrow_mut());
        self.output.notify();
        pushed
    }

    /// Runs the connection until it ends.
    pub(crate) async fn run(
        self: &Rc<Self>,
        channel: Channel,
        opener: Opener,
        handler: &dyn LinkHandler,
        sends_pings: bool,
    ) -> LinkEnd {
        let _end = EndOnDrop { link: self };
        channel.keep_alive(self.options.silence_max);
        let (reading, mut writing) = channel.split();
        // Only the accepting side needs to check for a reset after a gap in incoming frames, because only the
        // connecting side sends periodic pings and requests.
        let doubtful_after = if sends_pings { Duration::MAX } else { PING_INTERVAL * 5 / 4 };
        let on_received = || {
            if self.is_resting() {
                return;
            }
            let now = now(&self.env);
            let silence = now.saturating_sub(self.last_received.get());
            self.is_stale.set(self.is_stale.get() || silence >= self.options.silence_max);
            self.is_doubtful.set(self.is_doubtful.get() || silence >= doubtful_after);
            self.last_received.set(now);
        };
        let end = {
            let reads = pin!(self.read(FrameReader::new(reading, opener, on_received), handler, sends_pings));
            let writes = pin!(self.write(&mut writing));
            let timers = pin!(self.run_timers(sends_pings));
            let closes = pin!(self.closing.notified());
            // Reads, writes and timers share one task, so that the response to a frame can be written before
            // another task runs.
            let all = select(select(reads, writes), select(timers, closes));
            match self.in_slices(all).await {
                Either::Left((Either::Left((end, _)) | Either::Right((end, _)), _)) => end,
                Either::Right((Either::Left((end, _)), _)) => end,
                Either::Right((Either::Right(((), _)), _)) => LinkEnd::Closed,
            }
        };
        if self.is_reset.get() {
            writing.reset_on_drop();
        }
        end
    }

    /// Runs `work` with short time slices until the connection carries its first one-way message, and with
    /// long time slices from then on.
    async fn in_slices<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let in_short_slices = poll_fn(|cx| {
            if self.carries_one_way.get() { Poll::Ready(None) } else { work.as_mut().poll(cx).map(Some) }
        });
        let ended = in_short_slices.await;
        match ended {
            Some(result) => result,
            None => self.env.with_long_slices(work).await,
        }
    }

    async fn read(
        self: &Rc<Self>,
        mut frames: FrameReader<impl Fn()>,
        handler: &dyn LinkHandler,
        has_connected: bool,
    ) -> LinkEnd {
        let mut handled = 0_u32;
        let mut computed = Duration::ZERO;
        loop {
            while self.state.borrow().is_reading_paused() {
                self.written.notified().await;
            }
            let IncomingFrame { header, head, payload } = match frames.next().await {
                Ok(incoming) => incoming,
                Err(error) => return error.into(),
            };
            if self.is_stale.get() {
                return LinkEnd::Silent;
            }
            if self.is_doubtful.get() {
                self.state.borrow_mut().send_ping();
                self.output.notify();
                let written = async {
                    while self.is_doubtful.get() {
                        self.written.notified().await;
                    }
                };
                self.env.timeout(RESET_SHOWS_WITHIN, written).await;
                self.is_doubtful.set(false);
            }
            if self.permit.is_revoked() {
                return LinkEnd::Superseded;
            }
            let secret = self.secret.borrow_mut().status();
            if secret == SecretStatus::Refused {
                return LinkEnd::SecretReplaced;
            }
            let began = now(&self.env);
            let was_resting = self.is_resting();
            let event = self.state.borrow_mut().receive(header, Message { head, payload }, began);
            if was_resting && !self.is_resting() {
                self.note_end_of_rest();
            }
            match event {
                Event::Request(serving, message, deadline) => {
                    handler.request(self, serving, message, deadline);
                    computed += now(&self.env).saturating_sub(began);
                }
                Event::Response(caller, message) => drop(caller.send(Ok(message))),
                Event::Declined(caller) => drop(caller.send(Err(RequestError::Declined))),
                Event::OneWay(message) => {
                    self.carries_one_way.set(true);
                    handler.one_way(message);
                }
                // Wake the writer: a pong or a refusal may have been queued, or a pong may have released
                // requests that were held back while the connection was waking up.
                Event::Nothing => self.output.notify(),
            }
            if secret == SecretStatus::Accepted && has_connected && self.is_between_requests() {
                return LinkEnd::Unused;
            }
            handled += 1;
            if handled == FRAMES_PER_SLICE || computed >= COMPUTED_PER_SLICE {
                (handled, computed) = (0, Duration::ZERO);
                self.env.yield_if_needed().await;
            }
        }
    }

    async fn write(&self, writing: &mut ChannelWriteHalf) -> LinkEnd {
        let mut batch = Batch::default();
        loop {
            while !self.state.borrow().has_output() {
                self.output.notified().await;
            }
            while self.state.borrow().has_output() {
                self.state.borrow_mut().output(now(&self.env), &mut batch);
                if let Err(error) = writing.write_all_vectored(&batch.slices()).await {
                    return LinkEnd::Writing(error);
                }
                batch.clear();
                if self.state.borrow().is_reading_paused() {
                    // Reading is paused, so the fact that the peer accepts our output counts as proof that it
                    // is alive.
                    self.last_received.set(now(&self.env));
                }
                self.is_doubtful.set(false);
                self.written.notify();
            }
        }
    }

    /// Sends a ping if one is due, or lets an idle connection rest without pings if that is allowed. Returns
    /// the time of the next check.
    fn ping_or_rest(&self, now: Duration) -> Duration {
        // Recent requests and responses prove liveness just as pings and pongs do, so they postpone the next
        // ping.
        let due = self.last_request.get().min(self.last_received.get()) + PING_INTERVAL;
        if now < due {
            return due;
        }
        let mut state = self.state.borrow_mut();
        if self.may_rest.get() {
            state.rest();
        }
        if !state.is_resting() {
            state.send_ping();
        }
        self.output.notify();
        now + PING_INTERVAL
    }

    /// Fails expired requests and sends pings. Returns, which closes the connection, when the peer has been
    /// silent for `silence_max` or this side has not used the connection for `unused_max`.
    async fn run_timers(&self, sends_pings: bool) -> LinkEnd {
        let mut next_ping = now(&self.env);
        // The number of messages sent so far, and the last time at which the connection was seen in use.
        let mut last_use = (0, next_ping);
        loop {
            let now = now(&self.env);
            let expired = self.state.borrow_mut().expire(now);
            for (caller, failure) in expired {
                let _ = caller.send(Err(failure.into()));
            }
            let silent_at = self.last_received.get() + self.options.silence_max;
            if now >= silent_at && !self.is_resting() {
                return LinkEnd::Silent;
            }
            if sends_pings && self.end_if_secret_is_former() {
                return LinkEnd::Unused;
            }
            if sends_pings && let Some(unused_max) = self.options.unused_max {
                let state = self.state.borrow();
                let sent = state.messages();
                if state.pending() > 0 || sent != last_use.0 {
                    last_use = (sent, now);
                } else if now >= last_use.1 + unused_max {
                    return LinkEnd::Unused;
                }
            }
            if sends_pings && now >= next_ping {
                next_ping = self.ping_or_rest(now);
            }
            let mut next = if self.is_resting() {
                now + REST_CHECK_INTERVAL
            } else if sends_pings {
                silent_at.min(next_ping)
            } else {
                silent_at
            };
            if let Some(deadline) = self.state.borrow().next_deadline() {
                next = next.min(deadline);
            }
            self.next_timer.set(next);
            let earlier = pin!(self.earlier_deadline.notified());
            select(earlier, pin!(self.env.sleep(next.saturating_sub(now)))).await;
        }
    }
}

/// Fails all pending requests when the connection closes, including when the future of `Link::run` is
/// dropped.
struct EndOnDrop<'a> {
    link: &'a Link,
}

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.link.has_ended.set(true);
        let pending = self.link.state.borrow_mut().end();
        for (caller, failure) in pending {
            let _ = caller.send(Err(failure.into()));
        }
    }
}

/// Cancels a request when its caller's future is dropped.
struct CancelOnDrop<'a> {
    link: &'a Link,
    id: u64,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.link.state.borrow_mut().cancel(self.id);
    }
}
