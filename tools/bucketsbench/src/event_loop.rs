//! Runs the connections of one thread: non-blocking sockets with one request at a time each, and one epoll
//! instance for all of them.
//!
//! Invariants:
//! - The client uses little CPU time, because it shares the machine with the server. A request is one write,
//!   a response is usually one read, and the thread sleeps when nothing is ready.
//! - A large body on one connection does not delay the other connections.
//! - Failed connections are counted and reopened.
//! - No request takes longer than the timeout.

use crate::exchange::{Endpoint, Exchange, Requests, Server};
use crate::measure::{Account, Live, Tally, Verdict};
use crate::workload::{Picker, Window};
use buckets_client::stream::ClientStream;
use buckets_tools_node::content::Slices;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fd::OwnedFd;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::time::{Duration, Instant};

/// Size of the read buffer, small enough to stay in the CPU's cache.
const READ_BYTES_MAX: usize = 256 << 10;
/// The most reads and writes on one connection before the other connections are served.
const STEPS_MAX: usize = 16;
const EVENTS_MAX: usize = 256;
/// Pause before the next attempt to connect.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// How often timeouts are checked.
const TICK: Duration = Duration::from_millis(100);

/// The work that is assigned to one thread.
pub(crate) struct Assignment<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) picker: Picker<'a>,
    /// The numbers of this thread's connections. Connections are numbered across all threads.
    pub(crate) connections: Range<usize>,
    pub(crate) window: Window,
    pub(crate) timeout: Duration,
    pub(crate) live: &'a Live,
}

enum Phase {
    Down {
        retry_at: Instant,
    },
    Connecting {
        since: Instant,
    },
    /// The connection is open, and its next request is not due yet.
    Waiting,
    Busy {
        /// The time from which the request's latency is measured.
        began: Instant,
        deadline: Instant,
        sent: u64,
    },
    Retired,
}

struct Connection {
    stream: Option<ClientStream>,
    phase: Phase,
    exchange: Exchange,
    /// When the next request is due, if it has already been scheduled.
    due: Option<Instant>,
    /// The time from which a multipart upload's latency is measured. Only set between two requests of the
    /// upload.
    upload_began: Option<Instant>,
    opened: bool,
    /// The time of the first failure since the connection was last opened successfully.
    failing_since: Option<Instant>,
}

/// What a connection waits for.
#[derive(PartialEq, Eq)]
enum Wait {
    /// The connection waits for the next epoll event on its socket.
    Event,
    /// The connection has more to read or write, and continues in the next iteration of the event loop.
    Turn,
}

struct Thread<'a> {
    given: Assignment<'a>,
    requests: Requests<'a>,
    epoll: OwnedFd,
    scratch: Vec<u8>,
    account: Account<'a>,
    /// The connections whose next request is not due yet, each with its due time.
    waiting: BinaryHeap<Reverse<(Instant, usize)>>,
    /// The number of connections that are not retired.
    connections: usize,
}

/// Runs the connections until the measurement ends or nothing is left to do. Returns an error if epoll fails.
pub(crate) fn run(given: Assignment<'_>) -> io::Result<Tally> {
    let servers = given.endpoint.servers.len();
    let numbers = given.connections.clone();
    let mut connections: Vec<Connection> = numbers
        .map(|number| Connection {
            stream: None,
            phase: Phase::Down { retry_at: Instant::now() },
            exchange: Exchange::new(number % servers),
            due: None,
            upload_began: None,
            opened: false,
            failing_since: None,
        })
        .collect();
    let mut thread = Thread {
        requests: Requests::new(given.endpoint, given.picker.workload),
        epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
        scratch: vec![0; READ_BYTES_MAX],
        account: Account::new(given.window, given.live),
        waiting: BinaryHeap::new(),
        connections: connections.len(),
        given,
    };
    thread.run(&mut connections)?;
    Ok(thread.account.tally)
}

impl Thread<'_> {
    fn run(&mut self, connections: &mut [Connection]) -> io::Result<()> {
        let mut events = Vec::with_capacity(EVENTS_MAX);
        let mut again: Vec<usize> = Vec::new();
        let mut next_tick = Instant::now();
        while self.connections > 0 {
            let now = Instant::now();
            if now >= next_tick {
                next_tick = now + TICK;
                for (index, connection) in connections.iter_mut().enumerate() {
                    self.tick(index, connection, now);
                }
            }
            let next = self.waiting.peek().map_or(next_tick, |Reverse((due, _))| next_tick.min(*due));
            let wait = if again.is_empty() { next.saturating_duration_since(now) } else { Duration::ZERO };
            match self.wait_for_events(&mut events, wait) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            self.begin_due(connections, &mut again);
            // A connection that yielded gets no new event for data that has already arrived. So it reads
            // until nothing is left, as after a hang-up.
            let turns: Vec<(usize, bool)> = again.drain(..).map(|index| (index, true)).collect();
            let ready = events.drain(..).map(|event| {
                let flags = event.flags;
                let hangup = flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR);
                (event.data.u64() as usize, hangup)
            });
            for (index, to_the_end) in turns.into_iter().chain(ready) {
                let wait = self.advance(index, &mut connections[index], to_the_end);
                if wait == Wait::Turn && !again.contains(&index) {
                    again.push(index);
                }
            }
        }
        Ok(())
    }

    /// Waits up to `limit` for events. While requests are waiting to become due, this sleeps in `poll`,
    /// because the milliseconds of `epoll_wait` are too coarse for `--rate`, and `epoll_pwait2` is missing in
    /// old kernels and sandboxes.
    fn wait_for_events(&self, events: &mut Vec<epoll::Event>, limit: Duration) -> rustix::io::Result<usize> {
        let mut limit = Timespec { tv_sec: 0, tv_nsec: i64::from(limit.subsec_nanos()) };
        if !self.waiting.is_empty() {
            poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], Some(&limit))?;
            limit.tv_nsec = 0;
        }
        epoll::wait(&self.epoll, spare_capacity(events), Some(&limit))
    }

    /// Sends the requests that are due now. Connections that have more to send are added to `again`.
    fn begin_due(&mut self, connections: &mut [Connection], again: &mut Vec<usize>) {
        while let Some(Reverse((due, index))) = self.waiting.peek().copied()
            && due <= Instant::now()
        {
            self.waiting.pop();
            let connection = &mut connections[index];
            // The request is not sent here if the server has closed the connection and it is being reopened.
            if matches!(connection.phase, Phase::Waiting) && connection.due == Some(due) {
                self.begin(index, connection);
                if connection.has_unsent() && !again.contains(&index) {
                    again.push(index);
                }
            }
        }
    }

    /// Reopens the connection if it is closed, and checks its timeouts.
    fn tick(&mut self, index: usize, connection: &mut Connection, now: Instant) {
        match connection.phase {
            Phase::Down { retry_at } if now >= retry_at => {
                let timed_out = |since: Instant| now >= since + self.given.timeout;
                let over = match self.given.window.until {
                    Some(until) => now >= until,
                    None => connection.failing_since.is_some_and(timed_out),
                };
                if over {
                    self.retire(connection);
                } else if let Err(error) = self.connect(index, connection, now) {
                    self.broken(index, connection, &format!("connect: {}", error.kind()));
                }
            }
            Phase::Connecting { since } if now >= since + self.given.timeout => {
                self.broken(index, connection, "connect: timeout");
            }
            Phase::Busy { deadline, .. } if now >= deadline => {
                self.broken(index, connection, "timeout");
            }
            _ => {}
        }
    }

    fn connect(&mut self, index: usize, connection: &mut Connection, now: Instant) -> io::Result<()> {
        let Server { address, tls, .. } = &self.given.endpoint.servers[connection.exchange.server];
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = TcpStream::from(rustix::net::socket_with(family, SocketType::STREAM, flags, None)?);
        socket.set_nodelay(true)?;
        if let Some(name) = &self.given.endpoint.congestion {
            rustix::net::sockopt::set_tcp_congestion(&socket, name)?;
        }
        match rustix::net::connect(&socket, address) {
            Ok(()) | Err(rustix::io::Errno::INPROGRESS) => {}
            Err(error) => return Err(error.into()),
        }
        // Edge-triggered for reads and writes, so that the socket is registered only once.
        let flags = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        epoll::add(&self.epoll, &socket, EventData::new_u64(index as u64), flags)?;
        connection.stream = Some(match tls {
            Some((host, config)) => ClientStream::with_tls(socket, host, config)?,
            None => ClientStream::Plain(socket),
        });
        connection.phase = Phase::Connecting { since: now };
        self.account.tally.reconnects += u64::from(connection.opened);
        connection.opened = true;
        Ok(())
    }

    /// Reads and writes on the connection while its socket is ready, and returns what the connection waits
    /// for next.
    fn advance(&mut self, index: usize, connection: &mut Connection, to_the_end: bool) -> Wait {
        if let (Phase::Connecting { .. }, Some(stream)) = (&connection.phase, &mut connection.stream) {
            match open(stream) {
                Ok(()) => {
                    connection.failing_since = None;
                    self.begin(index, connection);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Wait::Event,
                // The full error text is kept, because it explains what is wrong with a TLS certificate.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    self.broken(index, connection, &error.to_string());
                }
                Err(error) => self.broken(index, connection, &format!("connect: {}", error.kind())),
            }
        } else if matches!(connection.phase, Phase::Waiting) && to_the_end {
            // The server has closed the idle connection. A server with too many connections closes another
            // connection for each new one, so reopening at once could cause a busy loop. The connection is
            // therefore reopened at the next tick.
            connection.stream = None;
            connection.phase = Phase::Down { retry_at: Instant::now() };
            return Wait::Event;
        }
        for _ in 0..STEPS_MAX {
            let moved = match self.step(connection, to_the_end) {
                Ok(moved) => moved,
                Err(name) => {
                    self.broken(index, connection, &name);
                    return Wait::Event;
                }
            };
            if connection.exchange.parser.done() && matches!(connection.phase, Phase::Busy { .. }) {
                self.end(index, connection);
                // The next request has only just been started, so there is no response to read yet. If the
                // request did not fit into one write, writing continues in the next iteration, because the
                // socket may accept more.
                return if connection.has_unsent() { Wait::Turn } else { Wait::Event };
            }
            if !moved {
                return Wait::Event;
            }
        }
        Wait::Turn
    }

    /// Performs one write or read, and returns whether the caller should call again without waiting for an
    /// epoll event. After a short read the caller normally waits, but with `to_the_end` it reads on until the
    /// socket has no more data. An error is the name under which the failure is counted.
    fn step(&mut self, connection: &mut Connection, to_the_end: bool) -> Result<bool, String> {
        let (Phase::Busy { sent, .. }, Some(stream)) = (&mut connection.phase, &mut connection.stream) else {
            return Ok(false);
        };
        let exchange = &mut connection.exchange;
        if *sent < exchange.request_bytes() {
            match send(stream, exchange, *sent, &self.given) {
                Ok(written) => {
                    *sent += written as u64;
                    return Ok(true);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // A broken pipe is ignored here, because the server may have sent a response before it closed
                // the connection.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
                Err(error) => return Err(error.kind().to_string()),
            }
        }
        if let Some(unread) = exchange.unread()
            && self.given.endpoint.discard
        {
            let len = usize::try_from(unread).unwrap_or(usize::MAX).min(READ_BYTES_MAX);
            // On TCP sockets, `MSG_TRUNC` discards the data without copying it.
            return match rustix::net::recv(stream.socket(), &mut self.scratch[..len], RecvFlags::TRUNC) {
                Ok((_, 0)) => Err("connection closed".to_owned()),
                Ok((_, dropped)) => {
                    exchange.skip(dropped as u64);
                    Ok(dropped == READ_BYTES_MAX || to_the_end)
                }
                Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => Ok(false),
                Err(error) => Err(io::Error::from(error).kind().to_string()),
            };
        }
        let read = match stream.read(&mut self.scratch) {
            Ok(0) if exchange.parser.closed() => return Ok(true),
            Ok(0) => return Err("connection closed".to_owned()),
            Ok(read) => read,
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                return Ok(false);
            }
            Err(error) => return Err(error.kind().to_string()),
        };
        // The TLS layer may have buffered more data from the socket, for which no event will follow.
        let may_have_more = read == READ_BYTES_MAX || matches!(stream, ClientStream::Tls(_));
        let verify = self.given.endpoint.verify.then_some(&self.given.picker.workload.content);
        exchange
            .feed(&self.scratch[..read], verify)
            .map_err(|error| format!("malformed response: {error}"))?;
        Ok(may_have_more || to_the_end)
    }

    /// Sends the next request if it is due, or closes the connection if there is none.
    fn begin(&mut self, index: usize, connection: &mut Connection) {
        if let Some(began) = connection.upload_began.take() {
            connection.exchange.begin_request(&mut self.requests);
            return self.start_sending(connection, Some(began));
        }
        let now = Instant::now();
        let due = connection.due.take().unwrap_or_else(|| self.given.picker.workload.next_due(now));
        if due > now {
            connection.due = Some(due);
            connection.phase = Phase::Waiting;
            self.waiting.push(Reverse((due, index)));
            return;
        }
        let Some(operation) = self.given.picker.next(index, now) else {
            self.account.nothing_left();
            return self.retire(connection);
        };
        // A connection that was idle and waiting for the due time does not count as late, because such a
        // delay is caused by this client.
        let is_late = due < now && !matches!(connection.phase, Phase::Waiting);
        connection.exchange.begin(operation, &mut self.requests);
        // If all connections were busy when the request was due, its latency is measured from the due time.
        self.start_sending(connection, is_late.then_some(due));
    }

    /// Starts to send the encoded request. `began` is the time from which latency is measured, or `None` for
    /// the current time.
    fn start_sending(&self, connection: &mut Connection, began: Option<Instant>) {
        let Some(stream) = &mut connection.stream else { unreachable!("the connection is open") };
        let now = Instant::now();
        // Whatever this write does not send is sent on the socket's next event. A write error is also
        // reported at that point.
        let sent = send(stream, &connection.exchange, 0, &self.given).unwrap_or(0) as u64;
        let began = began.unwrap_or(now);
        connection.phase = Phase::Busy { began, deadline: now + self.given.timeout, sent };
    }

    /// Records a complete response, and sends the next request.
    fn end(&mut self, index: usize, connection: &mut Connection) {
        let Phase::Busy { began, sent, .. } = connection.phase else {
            unreachable!("an answer was received")
        };
        let exchange = &mut connection.exchange;
        let whole = sent == exchange.request_bytes();
        let close = exchange.parser.head().is_some_and(|head| head.close) || !whole;
        if whole && exchange.advance_upload() {
            connection.upload_began = Some(began);
        } else {
            let verdict = match exchange.verdict(self.given.picker.workload, self.given.endpoint.verify) {
                Verdict::Good { .. } if !whole => {
                    Verdict::Refused("answered before the request was sent".to_owned())
                }
                verdict => verdict,
            };
            let ending = self.account.ended(exchange.operation.action, began, verdict);
            self.given.picker.ended(index, &exchange.operation, ending);
        }
        if close {
            let now = Instant::now();
            connection.stream = None;
            connection.phase = Phase::Down { retry_at: now };
            self.tick(index, connection, now);
        } else {
            self.begin(index, connection);
        }
    }

    /// Closes a connection after an error, which also fails its current request.
    fn broken(&mut self, index: usize, connection: &mut Connection, name: &str) {
        let now = Instant::now();
        let ending = self.account.broken(name);
        if let Phase::Busy { .. } = connection.phase {
            self.given.picker.ended(index, &connection.exchange.operation, ending);
        }
        connection.stream = None;
        connection.failing_since.get_or_insert(now);
        connection.phase = Phase::Down { retry_at: now + RETRY_AFTER };
    }

    fn retire(&mut self, connection: &mut Connection) {
        connection.stream = None;
        connection.phase = Phase::Retired;
        self.connections -= 1;
    }
}

impl Connection {
    /// Whether part of the current request has not been written to the socket yet.
    fn has_unsent(&self) -> bool {
        matches!(self.phase, Phase::Busy { sent, .. } if sent < self.exchange.request_bytes())
    }
}

/// Continues opening a connection, including the TLS handshake. Returns `WouldBlock` if the caller must wait
/// for the next event.
fn open(stream: &mut ClientStream) -> io::Result<()> {
    if let Some(error) = stream.socket().take_error()? {
        return Err(error);
    }
    if stream.socket().peer_addr().is_err() {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    stream.handshake()
}

/// Writes the request after its first `sent` bytes, as much as the stream accepts.
fn send(
    stream: &mut ClientStream,
    exchange: &Exchange,
    sent: u64,
    given: &Assignment<'_>,
) -> io::Result<usize> {
    let head_len = exchange.head.len() as u64;
    if exchange.payload.bytes() == 0 {
        return stream.write(&exchange.head.as_bytes()[sent as usize..]);
    }
    let mut slices = Slices::default();
    if sent < head_len {
        slices.push(&exchange.head.as_bytes()[sent as usize..]);
    }
    let from = sent.saturating_sub(head_len);
    exchange.payload.slices(&given.picker.workload.content, from, &mut slices);
    stream.write_vectored(slices.as_slice())
}

/// Checks that the server accepts connections.
pub(crate) fn reach(address: SocketAddr) -> io::Result<()> {
    TcpStream::connect_timeout(&address, Duration::from_secs(5)).map(drop)
}
