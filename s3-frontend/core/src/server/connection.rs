//! One client connection: its requests are answered in order until either side closes it.
//!
//! ```text
//! idle --first byte--> head --whole head--> exchange --response sent, body read--> idle
//!   |                   |                      |
//!   timeout, end        timeout: 400           close requested, body unread, failure
//!   v                   v                      v
//! closed <----------- linger <-----------------'
//! ```
//!
//! What must hold: pipelined requests are answered in order; a response is sent completely or the connection is
//! closed; after an error that hides where the next request starts, the connection is closed.

use super::admission::{
    LongResponse, RequestPermit, SHORT_RESPONSE_BYTES_MAX, SenderId, Throttle, sender_of,
};
use super::balance::{History, Reservation, Stay};
use super::default_cors;
use super::early_response::EarlyResponse;
use super::logs::audit;
use super::logs::outcome::Outcome;
use super::logs::record::{record, tally};
use super::request_body::{RequestBody, UnreadBody};
use super::response::{RequestContext, Response, error_response};
use super::response_writer::{ResponseWriter, SendFailed};
use super::services::{catalog, control};
use super::socket::connection_table::{ConnectionState, TableEntry};
use super::socket::proxy::{behind_proxy, untrusted_proxy};
use super::socket::read_buffer::ReadBuffer;
use super::socket::transport::Transport;
use super::telemetry::tally::RequestCounts;
use super::{Shared, dispatch, link};
use crate::protocol::http::head::Head;
use crate::protocol::http::target::Target;
use crate::protocol::limits::HEAD_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Error};
use crate::protocol::s3::names::Resource;
use crate::protocol::s3::route::Operation;
use buckets_engine::in_place::pin_in_place;
use buckets_engine::timings::Timings;
use buckets_env::Instant;
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// An idle connection keeps its buffers for request and response heads only if they are at most this large.
const KEPT_HEAD_BYTES: usize = 4 << 10;
/// An idle connection keeps its parsed target only if it has at most this many query parameters. Each
/// parameter takes memory in addition to its text.
const KEPT_PARAMETERS: usize = 64;
/// Number of bytes that a lingering connection reads and discards at a time.
const LINGER_READ_BYTES: usize = 8 << 10;

pub(super) struct Connection {
    shared: Rc<Shared>,
    stream: Transport,
    read_buffer: ReadBuffer,
    head: Head,
    target: Target,
    entry: TableEntry,
    /// Reused for the heads of responses.
    buffer: Cell<Vec<u8>>,
    /// The address of the connection's peer, which may be a proxy.
    client: Option<SocketAddr>,
    /// How long to wait for the next request.
    request_timeout: Duration,
    /// Whether the connection has not received any request yet.
    is_new: bool,
    /// The sender of the most recent request on this connection that was subject to fair scheduling, or
    /// `None` if there has been no such request.
    last_sender: Option<SenderId>,
    /// The sender id derived from the client's address. Fair scheduling queues this connection's requests
    /// under this id while `last_sender` is `None`.
    opened_by: SenderId,
    stay: Stay,
}

/// The result of reading a request's head.
enum HeadRead {
    Request,
    /// The client closed the connection or was idle for too long.
    Closed,
    Invalid(S3Error),
}

/// What to do after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextStep {
    NextRequest,
    /// Close the connection after the client has received the response.
    Close,
    /// Close the connection immediately, because the response could not be sent completely.
    Abort,
}

impl Connection {
    pub(super) fn new(shared: Rc<Shared>, stream: Transport, client: Option<SocketAddr>) -> Connection {
        let entry = shared.connection_table.add(shared.env.now());
        let request_timeout = shared.options.limits.idle_timeout;
        Connection {
            read_buffer: ReadBuffer::new(shared.read_buffers.clone()),
            opened_by: sender_of(&shared, None, client),
            shared,
            client,
            stream,
            head: Head::default(),
            target: Target::default(),
            entry,
            buffer: Cell::new(Vec::new()),
            request_timeout,
            is_new: true,
            last_sender: None,
            stay: Stay::default(),
        }
    }

    /// Restores the state of a connection that has moved here from another core.
    pub(super) fn resume(&mut self, history: History) {
        self.is_new = false;
        self.entry.end_request(history.idle_since);
        self.last_sender = history.last_sender;
        self.stay = history.stay;
    }

    /// Serves requests until the connection is closed, or moves to another core.
    pub(super) async fn run(mut self) {
        if self.is_new && !self.handshake().await {
            return;
        }
        let shared = self.shared.clone();
        loop {
            if !self.read_buffer.is_empty() {
                // The client has pipelined another request. Fair scheduling among senders must admit that
                // request too, although it has already been read from the socket.
                self.shared.turns.wait(&self.shared.env, self.last_sender, self.opened_by).await;
            }
            match self.next_head().await {
                HeadRead::Request => {}
                HeadRead::Closed if self.stream.is_encrypted() => return Box::pin(self.end_tls()).await,
                HeadRead::Closed => return,
                HeadRead::Invalid(error) => return Box::pin(self.answer_and_close(&error)).await,
            }
            let next = self.exchange().await;
            if let Some(membership) = shared.membership.get() {
                let can_move =
                    next == NextStep::NextRequest && self.read_buffer.is_empty() && !self.entry.is_evicted();
                if let Some(place) =
                    membership.end_request(shared.env.now(), can_move.then_some(&mut self.stay))
                {
                    return self.move_to(place);
                }
            }
            match next {
                NextStep::NextRequest if !is_kept(&self.head, &self.target) => {
                    (self.head, self.target) = Default::default();
                }
                NextStep::NextRequest => {}
                NextStep::Close => return Box::pin(self.linger()).await,
                NextStep::Abort => return,
            }
        }
    }

    fn move_to(self, place: Reservation<'_>) {
        self.shared.counters().moved_total.add(1);
        let idle_since = self.entry.idle_since().unwrap_or_else(|| self.shared.env.now());
        place.send(self.stream, Some(History { idle_since, last_sender: self.last_sender, stay: self.stay }));
    }

    /// Serves a connection that exceeds the connection limit: responds to its first request with 503, and
    /// closes it.
    pub(super) async fn reject(mut self) {
        self.request_timeout = self.shared.options.limits.head_timeout;
        if !self.handshake().await {
            return;
        }
        match self.next_head().await {
            HeadRead::Closed => {}
            HeadRead::Request | HeadRead::Invalid(_) => {
                Box::pin(self.answer_and_close(&Code::SlowDown.into())).await;
            }
        }
    }

    /// Performs the TLS handshake if the connection is HTTPS. Returns false if the handshake fails.
    async fn handshake(&mut self) -> bool {
        if !self.stream.is_encrypted() {
            return true;
        }
        let deadline = self.shared.env.now().after(self.shared.options.limits.head_timeout);
        // The handshake future is boxed so that idle connections do not hold its memory.
        let handshake =
            self.entry.with_deadline(deadline, ConnectionState::New, Box::pin(self.stream.handshake())).await;
        if let Ok(Err(error)) = &handshake {
            tracing::debug!(client = ?self.stream.peer_address().ok(), %error, "TLS handshake failed");
        }
        matches!(handshake, Ok(Ok(())))
    }

    /// Reads and parses the next head.
    async fn next_head(&mut self) -> HeadRead {
        let head_timeout = self.shared.options.limits.head_timeout;
        let mut started: Option<Instant> = None;
        let mut searched = 0;
        loop {
            let unread = self.read_buffer.unread();
            // Parse after the first bytes, to reject input that is not HTTP early, and again once the end of
            // the head has arrived. A head that arrives byte by byte is therefore not parsed after every
            // read.
            let may_parse = searched == 0 || has_head_end(unread, searched) || unread.len() >= HEAD_BYTES_MAX;
            if !unread.is_empty() && may_parse {
                match self.head.parse(unread) {
                    Ok(Some(used)) => {
                        self.read_buffer.consume(used);
                        self.is_new = false;
                        return HeadRead::Request;
                    }
                    Ok(None) => {}
                    Err(error) => return HeadRead::Invalid(error.into()),
                }
            }
            searched = unread.len();

            let now = self.shared.env.now();
            let (deadline, state) = if self.read_buffer.is_empty() {
                let state = if self.is_new { ConnectionState::New } else { ConnectionState::Idle };
                let drain_timeout = if self.shared.draining.get() { state.drain_timeout() } else { None };
                let timeout =
                    drain_timeout.map_or(self.request_timeout, |timeout| timeout.min(self.request_timeout));
                (now.after(timeout), state)
            } else {
                (started.get_or_insert(now).after(head_timeout), ConnectionState::Active)
            };
            let turn = self.shared.turns.wait(&self.shared.env, self.last_sender, self.opened_by);
            let read = pin!(self.read_buffer.read_after(&mut self.stream, turn));
            match self.entry.with_deadline(deadline, state, read).await {
                Ok(Ok(count)) if count > 0 => {}
                Err(_) if state == ConnectionState::Active => {
                    return HeadRead::Invalid(Code::RequestTimeout.into());
                }
                // The connection was closed, possibly in the middle of a head, or was idle for too long.
                // Nobody is waiting for a response.
                Ok(_) | Err(_) => return HeadRead::Closed,
            }
        }
    }

    /// Handles one request and sends its response.
    async fn exchange(&mut self) -> NextStep {
        let shared = self.shared.clone();
        let timings = shared.timings.take();
        // The future is constructed directly on the heap, so that it is never copied and an idle connection
        // does not hold its memory.
        let exchange = pin_in_place(|| self.exchange_timed(&timings));
        let next = shared.store.timed(timings.clone(), exchange).await;
        shared.timings.put_back(timings);
        next
    }

    /// Handles one request and sends its response, recording in `timings` what the request waits for.
    async fn exchange_timed(&mut self, timings: &RefCell<Timings>) -> NextStep {
        let Connection {
            shared, stream, read_buffer, head, target, entry, buffer, client, last_sender, ..
        } = self;
        let started = shared.env.now();
        let unix_ms = shared.env.unix_millis();
        let number = shared.next_request_number();
        let digits = id_digits(number);
        let request_id = std::str::from_utf8(&digits).unwrap_or_default();
        head.is_local = stream.is_local();
        let trusted = &shared.options.trusted_proxies;
        let untrusted_proxy = untrusted_proxy(head, trusted, *client);
        let (client, is_encrypted) = behind_proxy(head, trusted, *client, stream.is_encrypted());
        let context = RequestContext {
            request_id,
            host_id: &shared.host_id,
            unix_ms,
            date: shared.date(unix_ms),
            buffer,
            is_encrypted,
            tls_version: stream.tls_version(),
            client,
            untrusted_proxy,
        };

        let env = &shared.env;
        let limits = &shared.options.limits;
        let documents = &shared.documents;
        let mut body = RequestBody::new(head, stream, read_buffer, entry, env, limits, documents);
        body.note_waits(timings);
        let Outcome { operation, mut result, mut permit, sender } =
            dispatch::dispatch(shared, entry, head, target, &context, &mut body).await;
        let unread_body = body.unread_body();
        let early_response = body.early_response();
        let received_bytes = body.received();
        // Reset the number of bytes that the socket waits for before it wakes a read. After a cancelled read
        // of the body, that number would otherwise stay high and delay the next requests.
        stream.expect_bytes(0);
        if let Some(delay) = entry.take_response_delay() {
            // Release the admission permit while the response is delayed. The connection may be evicted
            // meanwhile, which ends the delay.
            permit = None;
            let wait = Box::pin(env.sleep(delay));
            let _ = entry.with_deadline(Instant(u64::MAX), ConnectionState::Active, wait).await;
        }

        let mut long_answer = None;
        if let Ok(response) = &result {
            match LongResponse::begin(shared, permit.as_ref(), client, response.held_bytes()) {
                Ok(counted) => long_answer = counted,
                // The memory budget has no room for the large response, so an error is sent instead. The
                // operation's changes stay in effect, and clients retry the request.
                Err(error) => result = Err(error),
            }
        }
        default_cors::add_headers(shared, head, target, operation, &mut result);
        let (response, mut error) = match result {
            Ok(response) => (response, None),
            Err(mut error) => {
                (short_error_response(operation, &context, &mut error, target.path()), Some(error))
            }
        };
        let status = response.head.status();
        if status >= 400 {
            link::hide_misplaced_secret(head, target, error.as_mut());
        }
        // A short unread body is drained to keep the connection only if the request holds a permit or is
        // signed, so that rejected anonymous clients cannot keep the connection busy. A signed request that
        // hit a limit has no permit, but a new connection would cost more than draining its body.
        let is_signed = sender.as_ref().is_some_and(audit::Sender::is_signed);
        let is_reusable = match unread_body {
            UnreadBody::None => true,
            UnreadBody::Short(_) => permit.is_some() || is_signed,
            UnreadBody::Long => false,
        };
        // A drain or an eviction closes the connection after this response. The exception is an early
        // response (one whose head was sent while the operation was still running), because its head has
        // already announced whether the connection stays open.
        let is_last = shared.draining.get() || entry.is_evicted();
        let will_close = is_last && early_response != EarlyResponse::Started;
        let keep_alive =
            head.keep_alive() && is_reusable && !will_close && !response.ends_with_connection(head);
        let throttle = permit.as_ref().map(RequestPermit::throttle).unwrap_or_default();
        let mut writer = ResponseWriter::new(shared, stream, entry, throttle, timings, target.path());
        let sent = match early_response {
            EarlyResponse::Started => writer.write_rest(response).await,
            EarlyResponse::Failed => Err(SendFailed),
            _ => writer.write(head, response, keep_alive).await,
        };
        let sent_bytes = writer.sent_bytes();
        // If sending failed, the request ends at the current time instead of at the last write, because a
        // read of the object may fail long after that write.
        let now = if sent.is_ok() { writer.ended() } else { shared.env.now() };
        let first_byte = writer.first_byte().unwrap_or(now).since(started);
        // Release the permit here. The remaining work depends only on the client, and no other request should
        // have to wait for it.
        let had_permit = permit.is_some();
        let sent_by = permit.map_or_else(|| sender_of(shared, None, client), |permit| permit.end(now));
        drop(long_answer);
        if operation.takes_turns() {
            *last_sender = Some(sent_by);
            shared.turns.note(sent_by, now);
        }
        let took = now.since(started);
        let resource = Resource::locate(shared.options.bucket_of(head), target.path());
        let counts = RequestCounts::of_one(status, first_byte, sent.is_err());
        tally(shared, operation, resource.bucket(), &RequestCounts { received_bytes, sent_bytes, ..counts });
        // Borrow the timings only for this call to `record`, so that the borrow is not held while the rest of
        // the request body is awaited.
        record(
            shared,
            stream,
            number,
            now,
            had_permit,
            first_byte,
            audit::Ended {
                head,
                target,
                context: &context,
                resource,
                operation,
                sender: sender.as_ref(),
                took,
                timings: &timings.borrow(),
                status,
                error: error.as_ref(),
                response_head: sent.as_deref().ok(),
                received_bytes,
                sent_bytes,
                cipher_suite: None,
            },
        );

        match sent {
            Err(SendFailed) => NextStep::Abort,
            Ok(spare) => {
                buffer.set(kept(spare));
                self.next_step(keep_alive, unread_body).await
            }
        }
    }

    /// Decides what follows a response. If the connection stays open, discards the unread rest of the request
    /// body first.
    async fn next_step(&mut self, keep_alive: bool, unread_body: UnreadBody) -> NextStep {
        if !keep_alive {
            return NextStep::Close;
        }
        if let UnreadBody::Short(bytes) = unread_body {
            return match self.discard(bytes).await {
                Ok(()) => NextStep::NextRequest,
                Err(SendFailed) => NextStep::Abort,
            };
        }
        NextStep::NextRequest
    }

    /// Reads and drops the rest of a body.
    async fn discard(&mut self, mut bytes: u64) -> Result<(), SendFailed> {
        // If the engine has refused a slow upload in the middle of a read, the stream still expects the body.
        self.stream.expect_bytes(0);
        let deadline = self.shared.env.now().after(self.shared.options.limits.body_timeout);
        while bytes > 0 {
            let unread = self.read_buffer.unread().len();
            if unread > 0 {
                let count = unread.min(usize::try_from(bytes).unwrap_or(usize::MAX));
                self.read_buffer.consume(count);
                bytes -= count as u64;
                continue;
            }
            let read = pin!(self.read_buffer.read(&mut self.stream));
            match self.entry.with_deadline(deadline, ConnectionState::Active, read).await {
                Ok(Ok(count)) if count > 0 => {}
                _ => return Err(SendFailed),
            }
        }
        Ok(())
    }

    /// Sends an error response to a request that is not processed, such as one with an invalid head, and
    /// closes the connection.
    async fn answer_and_close(mut self, error: &S3Error) {
        let digits = id_digits(self.shared.next_request_number());
        let request_id = std::str::from_utf8(&digits).unwrap_or_default();
        let unix_ms = self.shared.env.unix_millis();
        let context = RequestContext {
            request_id,
            host_id: &self.shared.host_id,
            unix_ms,
            date: self.shared.date(unix_ms),
            buffer: &self.buffer,
            is_encrypted: self.stream.is_encrypted(),
            tls_version: self.stream.tls_version(),
            client: self.client,
            untrusted_proxy: None,
        };
        let response = error_response(&context, error, "/");
        let status = response.head.status();
        // The request's method is unknown, so a default GET head is used, which makes the writer send the
        // error document.
        let head = Head::default();
        let timings = RefCell::default();
        let shared = &self.shared;
        let stream = &mut self.stream;
        let entry = &self.entry;
        let mut writer = ResponseWriter::new(shared, stream, entry, Throttle::default(), &timings, "/");
        let sent = writer.write(&head, response, false).await;
        let took = Duration::ZERO;
        self.shared.counters().request(Operation::Unknown, status, Some(error.code), took);
        if sent.is_ok() {
            self.linger().await;
        }
    }

    /// Sends TLS `close_notify` before an idle connection is closed (RFC 8446, section 6.1). Otherwise some
    /// clients report an error.
    async fn end_tls(&mut self) {
        let deadline = self.shared.env.now().after(self.shared.options.limits.linger_timeout);
        self.shutdown_write(deadline).await;
    }

    /// Shuts down the sending side of the connection. Returns false if that fails or times out.
    async fn shutdown_write(&mut self, deadline: Instant) -> bool {
        // The shutdown needs a deadline, because over TLS it writes data that the client may never read.
        let ended =
            self.entry.with_deadline(deadline, ConnectionState::Active, self.stream.shutdown_write()).await;
        matches!(ended, Ok(Ok(())))
    }

    /// Waits for the client to close the connection. Closing it while the client is still sending would cause
    /// a reset, and the response could be lost.
    async fn linger(mut self) {
        let deadline = self.shared.env.now().after(self.shared.options.limits.linger_timeout);
        if !self.shutdown_write(deadline).await {
            return;
        }
        let mut scratch = [0; LINGER_READ_BYTES];
        loop {
            let read = self.stream.read(&mut scratch);
            let over = match self.entry.with_deadline(deadline, ConnectionState::Active, read).await {
                Ok(Ok(count)) => count == 0,
                Ok(Err(_)) | Err(_) => true,
            };
            // Check the deadline explicitly, because reads never time out while the client keeps sending.
            if over || self.shared.env.now() >= deadline {
                return;
            }
        }
    }
}

/// Returns whether the buffers of the last request are small enough for an idle connection to keep them.
fn is_kept(head: &Head, target: &Target) -> bool {
    head.len() <= KEPT_HEAD_BYTES && target.query_len() <= KEPT_PARAMETERS
}

/// Returns the response head buffer for reuse, or an empty buffer if it has grown too large. Response heads
/// can echo long text from requests.
fn kept(buffer: Vec<u8>) -> Vec<u8> {
    if buffer.capacity() > KEPT_HEAD_BYTES { Vec::new() } else { buffer }
}

/// Formats a request id as 16 hex digits. This runs for every request, and `format!` would take ten times as
/// long.
fn id_digits(number: u64) -> [u8; 16] {
    std::array::from_fn(|at| b"0123456789ABCDEF"[(number >> (60 - 4 * at)) as usize % 16])
}

/// Returns whether `bytes` contains the empty line that ends a head. The first `searched` bytes are known not
/// to contain it.
fn has_head_end(bytes: &[u8], searched: usize) -> bool {
    let from = searched.saturating_sub(3).min(bytes.len());
    bytes[from..].windows(4).any(|end| end == b"\r\n\r\n")
        || bytes[from..].windows(2).any(|end| end == b"\n\n")
}

/// Like [`error_response_to`], but limits the size, because error responses do not count against the memory
/// limit. An error that echoes long text from the request loses its message and details.
fn short_error_response(
    operation: Operation,
    context: &RequestContext<'_>,
    error: &mut S3Error,
    path: &str,
) -> Response {
    let response = error_response_to(operation, context, error, path);
    if response.held_bytes() <= SHORT_RESPONSE_BYTES_MAX {
        return response;
    }
    error.message = error.code.message().into();
    error.details.clear();
    error_response_to(operation, context, error, "/")
}

/// The response for an error, in the form that clients of this operation expect.
fn error_response_to(
    operation: Operation,
    context: &RequestContext<'_>,
    error: &S3Error,
    path: &str,
) -> Response {
    match operation {
        _ if operation.is_for_catalog(path) => catalog::unsent_response(context),
        Operation::S3Control => control::error_response(context, error),
        _ => error_response(context, error, if path.is_empty() { "/" } else { path }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_have_sixteen_digits() {
        for number in [0, 7, 0x0123_4567_89ab_cdef, u64::MAX] {
            assert_eq!(id_digits(number).as_slice(), format!("{number:016X}").as_bytes());
        }
    }

    #[test]
    fn idle_connections_keep_little_memory() {
        let keeps = |path: &str| {
            let mut head = Head::default();
            let mut target = Target::default();
            head.parse(format!("GET {path} HTTP/1.1\r\nHost: h\r\n\r\n").as_bytes()).unwrap();
            target.parse(head.target()).unwrap();
            is_kept(&head, &target)
        };
        assert!(keeps("/bucket/key?acl"));
        assert!(!keeps(&"/a".repeat(3000)) && !keeps(&format!("/?{}", "a&".repeat(1000))));
        assert_ne!(kept(Vec::with_capacity(1000)).capacity(), 0);
        assert_eq!(kept(Vec::with_capacity(30_000)).capacity(), 0);
    }
}
