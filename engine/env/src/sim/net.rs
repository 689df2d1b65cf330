//! The simulated network: links between nodes, and connections over those links.
//!
//! What must hold:
//! - A connection is a pair of ordered byte streams, in which bytes are never lost, duplicated or reordered.
//!   A fault that TCP could not repair causes a reset or a timeout.
//! - Each direction of a link can be cut separately. Data sent over a cut link waits, as if TCP were
//!   retransmitting it, until the link is healed or the sender times out. If only the opposite direction is
//!   cut, the data arrives, but the sender still times out, because no acknowledgements come back.
//! - In each direction, the number of bytes that were sent but not yet read by the peer is limited.

use super::clock::{draw_nanos, nanos};
use super::executor::{CrashKind, Process};
use super::rng::SimRng;
use super::timeline::{Arrival, EndKey, Event, Segment, Timeline, Trace, What};
use bytes::{Buf, Bytes};
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::Waker;
use std::time::Duration;

/// Settings of the network.
#[derive(Clone, Debug)]
pub struct NetworkOptions {
    /// The delay of a segment between two nodes, unless their link has its own options.
    pub delay: Range<Duration>,
    /// How long a segment takes within one node.
    pub loopback_delay: Range<Duration>,
    /// Probability that a segment is lost, in millionths. A lost segment resets the connection.
    pub loss_per_million: u32,
    /// Limit on bytes that were sent and not yet read, for each direction of a connection.
    pub buffer_bytes_max: usize,
    /// A sender breaks off its connection if it receives no acknowledgement for about this time. Each timeout
    /// varies at random by up to 25%.
    pub send_timeout: Duration,
    /// A connection attempt over a cut link fails at its first retry after this time.
    pub connect_timeout: Duration,
    /// Whether to simulate TCP's exponential backoff. If true, data held up by a cut link arrives at the next
    /// retransmission after the link heals, instead of immediately. The intervals between retransmissions
    /// double, as do the intervals between connection attempts.
    pub backs_off: bool,
}

impl Default for NetworkOptions {
    fn default() -> Self {
        NetworkOptions {
            delay: Duration::from_micros(50)..Duration::from_micros(300),
            loopback_delay: Duration::from_micros(5)..Duration::from_micros(30),
            loss_per_million: 0,
            buffer_bytes_max: 256 << 10,
            send_timeout: Duration::from_secs(15),
            connect_timeout: Duration::from_secs(10),
            backs_off: false,
        }
    }
}

/// Settings of the link from one node to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkOptions {
    /// The delay of a segment on this link.
    pub delay: Range<Duration>,
    /// Probability that a segment is lost, in millionths. A lost segment resets the connection.
    pub loss_per_million: u32,
}

/// Counters of the simulated network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkCounts {
    /// Number of connections that currently exist.
    pub connections: u64,
    /// Number of data segments sent. A segment carries the data of one write, up to 64 KiB.
    pub segments: u64,
    /// Bytes sent.
    pub bytes: u64,
}

/// Limit on connections that wait to be accepted by one listener.
const BACKLOG_CONNECTIONS_MAX: usize = 1024;
/// Largest segment, in bytes.
const SEGMENT_BYTES_MAX: usize = 64 << 10;
/// Initial TCP retransmission timeout.
const RETRANSMIT_AFTER: Duration = Duration::from_millis(200);
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

struct End {
    process: Process,
    address: SocketAddr,
    /// Whether this end of the connection is still open, meaning that its stream has not been dropped and its
    /// process has not crashed.
    open: bool,
    /// Whether dropping the stream resets the connection. A reset may discard data that the peer has not read
    /// yet.
    resets: bool,
    /// The error with which reads and writes fail once the connection is broken.
    broken: Option<ErrorKind>,
    reader: Option<Waker>,
    writer: Option<Waker>,

    received: VecDeque<Bytes>,
    /// Whether the peer's end of stream (FIN) has been received.
    finished: bool,

    /// Bytes that were sent and not yet read by the peer.
    outstanding_bytes: usize,
    end_sent: bool,
    segments_sent: u64,
    segments_arrived: u64,
    segments_acknowledged: u64,
    last_arrival: u64,
    /// Segments that are held up by a cut link.
    delayed: VecDeque<Segment>,
    /// The virtual time at which the first segment in `delayed` was held up.
    delayed_since: u64,
    has_timeout: bool,
}

impl End {
    fn new(process: Process, address: SocketAddr) -> End {
        End {
            process,
            address,
            open: true,
            resets: false,
            broken: None,
            reader: None,
            writer: None,
            received: VecDeque::new(),
            finished: false,
            outstanding_bytes: 0,
            end_sent: false,
            segments_sent: 0,
            segments_arrived: 0,
            segments_acknowledged: 0,
            last_arrival: 0,
            delayed: VecDeque::new(),
            delayed_since: 0,
            has_timeout: false,
        }
    }

    fn wake(&mut self, wakes: &mut Vec<Waker>) {
        wakes.extend(self.reader.take());
        wakes.extend(self.writer.take());
    }

    fn break_off(&mut self, kind: ErrorKind, wakes: &mut Vec<Waker>) {
        self.broken.get_or_insert(kind);
        self.wake(wakes);
    }
}

struct Connection {
    generation: u32,
    /// The two ends of the connection, or `None` if this slot is free.
    ends: Option<[End; 2]>,
}

struct ListenerState {
    address: SocketAddr,
    process: Process,
    backlog: VecDeque<EndKey>,
    waker: Option<Waker>,
    refuses_new: bool,
}

/// The result of an operation of a listener or a stream.
pub(super) enum Attempt<T> {
    Done(T),
    Wait,
    Failed(ErrorKind),
}

/// All links, listeners and connections.
pub(super) struct Network {
    options: NetworkOptions,
    rng: SimRng,
    links: BTreeMap<(u32, u32), LinkOptions>,
    cuts: BTreeMap<(u32, u32), ()>,
    listeners: BTreeMap<u32, ListenerState>,
    next_listener: u32,
    next_port: u16,
    connections: Vec<Connection>,
    free: Vec<u32>,
    segments: u64,
    bytes: u64,
}

impl Network {
    pub(super) fn new(options: NetworkOptions, rng: SimRng) -> Network {
        Network {
            options,
            rng,
            links: BTreeMap::new(),
            cuts: BTreeMap::new(),
            listeners: BTreeMap::new(),
            next_listener: 0,
            next_port: FIRST_EPHEMERAL_PORT,
            connections: Vec::new(),
            free: Vec::new(),
            segments: 0,
            bytes: 0,
        }
    }

    pub(super) fn counts(&self) -> NetworkCounts {
        let connections = (self.connections.len() - self.free.len()) as u64;
        NetworkCounts { connections, segments: self.segments, bytes: self.bytes }
    }

    pub(super) fn options(&self) -> &NetworkOptions {
        &self.options
    }

    // Operations on the links between nodes.

    pub(super) fn set_link(&mut self, from: u32, to: u32, options: LinkOptions) {
        self.links.insert((from, to), options);
    }

    pub(super) fn cut(&mut self, from: u32, to: u32) {
        self.cuts.insert((from, to), ());
    }

    pub(super) fn is_cut(&self, from: u32, to: u32) -> bool {
        !self.cuts.is_empty() && self.cuts.contains_key(&(from, to))
    }

    pub(super) fn cuts(&self) -> Vec<(u32, u32)> {
        self.cuts.keys().copied().collect()
    }

    /// Restores a cut link. Delayed segments arrive after the usual delay, or later with
    /// [`NetworkOptions::backs_off`].
    pub(super) fn heal(&mut self, timeline: &Timeline, from: u32, to: u32) {
        if self.cuts.remove(&(from, to)).is_none() {
            return;
        }
        for index in 0..self.connections.len() {
            for side in 0..2u8 {
                let connection = &mut self.connections[index];
                let key = EndKey { connection: index as u32, generation: connection.generation, side };
                let Some(ends) = &mut connection.ends else { continue };
                let link = (ends[side as usize].process.node, ends[1 - side as usize].process.node);
                let end = &mut ends[side as usize];
                if link == (to, from) {
                    end.segments_acknowledged = end.segments_arrived;
                }
                if link == (from, to) && !end.delayed.is_empty() {
                    let sent_at = if self.options.backs_off {
                        next_attempt(end.delayed_since, timeline.now())
                    } else {
                        timeline.now()
                    };
                    let at = sent_at + self.draw_delay(from, to);
                    timeline.schedule(at, Event::Network(Arrival { from: key, what: What::Resumes }));
                }
            }
        }
    }

    pub(super) fn draw_delay(&mut self, from: u32, to: u32) -> u64 {
        let range = match self.links.get(&(from, to)) {
            Some(link) => &link.delay,
            None if from == to => &self.options.loopback_delay,
            None => &self.options.delay,
        };
        draw_nanos(&mut self.rng, range)
    }

    fn draw_loss(&mut self, from: u32, to: u32) -> bool {
        let loss = match self.links.get(&(from, to)) {
            Some(link) => link.loss_per_million,
            None if from == to => 0,
            None => self.options.loss_per_million,
        };
        self.rng.per_million(loss)
    }

    // Operations on listeners.

    pub(super) fn listen(&mut self, process: Process, address: SocketAddr) -> Result<u32, ErrorKind> {
        let mut address = address;
        if address.ip().is_unspecified() {
            address.set_ip(ip_of(process.node));
        } else if !address.ip().is_loopback() && address.ip() != ip_of(process.node) {
            return Err(ErrorKind::AddrNotAvailable);
        }
        if address.port() == 0 {
            address.set_port(self.draw_port());
        }
        self.next_listener += 1;
        let state =
            ListenerState { address, process, backlog: VecDeque::new(), waker: None, refuses_new: false };
        self.listeners.insert(self.next_listener, state);
        Ok(self.next_listener)
    }

    fn draw_port(&mut self) -> u16 {
        self.next_port = self.next_port.checked_add(1).unwrap_or(FIRST_EPHEMERAL_PORT);
        self.next_port
    }

    pub(super) fn listener_address(&self, listener: u32) -> Option<SocketAddr> {
        Some(self.listeners.get(&listener)?.address)
    }

    pub(super) fn accept(&mut self, listener: u32, waker: &Waker) -> Attempt<EndKey> {
        let Some(state) = self.listeners.get_mut(&listener) else {
            return Attempt::Failed(ErrorKind::NotConnected);
        };
        match state.backlog.pop_front() {
            Some(end) => Attempt::Done(end),
            None => {
                state.waker = Some(waker.clone());
                Attempt::Wait
            }
        }
    }

    /// Refuses new connections to the listener.
    pub(super) fn refuse_new(&mut self, listener: u32) {
        if let Some(state) = self.listeners.get_mut(&listener) {
            state.refuses_new = true;
        }
    }

    pub(super) fn has_queued(&self, listener: u32) -> bool {
        self.listeners.get(&listener).is_some_and(|state| !state.backlog.is_empty())
    }

    /// Removes a listener and closes the connections in its queue. Returns the waker of a waiting `accept`.
    pub(super) fn close_listener(&mut self, timeline: &Timeline, listener: u32) -> Option<Waker> {
        let state = self.listeners.remove(&listener)?;
        for end in state.backlog {
            self.close(timeline, end);
        }
        state.waker
    }

    // Operations on connections.

    /// Connects `process` to a listener at `to`. If several listeners share the address, one is chosen at
    /// random.
    pub(super) fn connect(
        &mut self,
        process: Process,
        to: SocketAddr,
        wakes: &mut Vec<Waker>,
    ) -> Result<EndKey, ErrorKind> {
        let here = |state: &ListenerState| {
            state.address == to
                && !state.refuses_new
                && (!to.ip().is_loopback() || state.process.node == process.node)
        };
        let open: Vec<u32> =
            self.listeners.iter().filter(|(_, state)| here(state)).map(|(listener, _)| *listener).collect();
        if open.is_empty() {
            return Err(ErrorKind::ConnectionRefused);
        }
        let listener = *self.rng.pick(&open);
        let own_ip = if to.ip().is_loopback() { to.ip() } else { ip_of(process.node) };
        let own = SocketAddr::new(own_ip, self.draw_port());
        let Some(state) = self.listeners.get_mut(&listener) else { return Err(ErrorKind::ConnectionRefused) };
        if state.backlog.len() >= BACKLOG_CONNECTIONS_MAX {
            return Err(ErrorKind::ConnectionRefused);
        }
        let ends = [End::new(process, own), End::new(state.process, to)];
        let connection = self.free.pop().unwrap_or_else(|| {
            self.connections.push(Connection { generation: 0, ends: None });
            (self.connections.len() - 1) as u32
        });
        let place = &mut self.connections[connection as usize];
        place.ends = Some(ends);
        let key = EndKey { connection, generation: place.generation, side: 0 };
        state.backlog.push_back(key.peer());
        wakes.extend(state.waker.take());
        Ok(key)
    }

    fn ends(&mut self, key: EndKey) -> Option<(&mut End, &mut End)> {
        let connection = &mut self.connections[key.connection as usize];
        if connection.generation != key.generation {
            return None;
        }
        let [connector, acceptor] = connection.ends.as_mut()?;
        Some(if key.side == 0 { (connector, acceptor) } else { (acceptor, connector) })
    }

    pub(super) fn peer_address(&mut self, key: EndKey) -> Option<SocketAddr> {
        Some(self.ends(key)?.1.address)
    }

    pub(super) fn read(
        &mut self,
        key: EndKey,
        buffer: &mut [u8],
        waker: &Waker,
        wakes: &mut Vec<Waker>,
    ) -> Attempt<usize> {
        // Like a real stream, a read sometimes returns fewer bytes than are available.
        let partial = self.rng.one_in(8);
        let limit =
            if partial { self.rng.below(buffer.len().max(1) as u64) as usize + 1 } else { buffer.len() };
        let Some((end, peer)) = self.ends(key) else { return Attempt::Failed(ErrorKind::NotConnected) };
        let limit = limit.min(buffer.len());
        let mut filled = 0;
        while filled < limit {
            let Some(front) = end.received.front_mut() else { break };
            let part = front.len().min(limit - filled);
            buffer[filled..filled + part].copy_from_slice(&front[..part]);
            front.advance(part);
            if front.is_empty() {
                end.received.pop_front();
            }
            filled += part;
        }
        if filled > 0 || buffer.is_empty() {
            peer.outstanding_bytes -= filled;
            wakes.extend(peer.writer.take());
            return Attempt::Done(filled);
        }
        match (end.broken, end.finished) {
            (Some(kind), _) => Attempt::Failed(kind),
            (None, true) => Attempt::Done(0),
            (None, false) => {
                end.reader = Some(waker.clone());
                Attempt::Wait
            }
        }
    }

    /// Sends as many leading bytes of `data` as fit into one segment and into the connection's buffer.
    pub(super) fn write(
        &mut self,
        timeline: &Timeline,
        key: EndKey,
        data: &[u8],
        waker: &Waker,
    ) -> Attempt<usize> {
        let buffer_bytes_max = self.options.buffer_bytes_max;
        let Some((end, _)) = self.ends(key) else { return Attempt::Failed(ErrorKind::NotConnected) };
        if let Some(kind) = end.broken {
            return Attempt::Failed(kind);
        }
        if end.end_sent {
            return Attempt::Failed(ErrorKind::BrokenPipe);
        }
        let part =
            data.len().min(SEGMENT_BYTES_MAX).min(buffer_bytes_max.saturating_sub(end.outstanding_bytes));
        if part == 0 && !data.is_empty() {
            end.writer = Some(waker.clone());
            return Attempt::Wait;
        }
        end.outstanding_bytes += part;
        if part > 0 {
            self.send(timeline, key, Segment::Data(Bytes::copy_from_slice(&data[..part])));
        }
        Attempt::Done(part)
    }

    pub(super) fn shutdown_write(&mut self, timeline: &Timeline, key: EndKey) -> Result<(), ErrorKind> {
        let Some((end, _)) = self.ends(key) else { return Err(ErrorKind::NotConnected) };
        if let Some(kind) = end.broken {
            return Err(kind);
        }
        if !std::mem::replace(&mut end.end_sent, true) {
            self.send(timeline, key, Segment::End);
        }
        Ok(())
    }

    /// Chooses whether [`Network::close`] resets the connection.
    pub(super) fn reset_on_close(&mut self, key: EndKey, resets: bool) {
        if let Some((end, _)) = self.ends(key) {
            end.resets = resets;
        }
    }

    /// Closes the connection end `key`. Called when the end's stream is dropped.
    pub(super) fn close(&mut self, timeline: &Timeline, key: EndKey) {
        let Some((end, peer)) = self.ends(key) else { return };
        end.open = false;
        if !peer.open {
            return self.release(key);
        }
        if end.broken.is_some() {
            return;
        }
        if end.received.is_empty() && !end.resets {
            if !std::mem::replace(&mut end.end_sent, true) {
                self.send(timeline, key, Segment::End);
            }
        } else {
            // Reset the connection, because received data was left unread or a reset on drop was requested.
            end.received.clear();
            end.delayed.clear();
            self.send(timeline, key, Segment::Reset);
        }
    }

    fn release(&mut self, key: EndKey) {
        let connection = &mut self.connections[key.connection as usize];
        connection.ends = None;
        connection.generation = connection.generation.wrapping_add(1);
        self.free.push(key.connection);
    }

    fn send(&mut self, timeline: &Timeline, from: EndKey, segment: Segment) {
        let Some((end, peer)) = self.ends(from) else { return };
        let link = (end.process.node, peer.process.node);
        end.segments_sent += 1;
        let sent = end.segments_sent;
        let delay = self.draw_delay(link.0, link.1);
        let segment = if self.draw_loss(link.0, link.1) { Segment::Reset } else { segment };
        let Some((end, _)) = self.ends(from) else { return };
        let at = (timeline.now() + delay).max(end.last_arrival);
        end.last_arrival = at;
        let size = if let Segment::Data(data) = &segment { data.len() as u64 } else { 0 };
        self.segments += u64::from(size > 0);
        self.bytes += size;
        timeline.trace(Trace::NetworkSend, from.trace_id(), sent << 32 ^ size);
        timeline.schedule(at, Event::Network(Arrival { from, what: What::Arrives(segment) }));
    }

    pub(super) fn arrive(&mut self, timeline: &Timeline, arrival: Arrival, wakes: &mut Vec<Waker>) {
        let from = arrival.from;
        let Some((end, peer)) = self.ends(from) else { return };
        let link = (end.process.node, peer.process.node);
        timeline.trace(Trace::NetworkArrival, from.trace_id(), end.segments_arrived);
        let cut = self.is_cut(link.0, link.1);
        let Some((end, _)) = self.ends(from) else { return };
        match arrival.what {
            What::Arrives(Segment::Reset) if cut => {}
            What::Arrives(_) if cut && end.resets && !end.open => {}
            What::Arrives(segment) if cut || !end.delayed.is_empty() => {
                if end.delayed.is_empty() {
                    end.delayed_since = timeline.now();
                }
                end.delayed.push_back(segment);
                self.start_timeout(timeline, from);
            }
            What::Arrives(segment) => self.deliver(timeline, from, segment, wakes),
            What::Resumes if cut => {}
            What::Resumes => {
                while let Some(segment) = self.ends(from).and_then(|(end, _)| end.delayed.pop_front()) {
                    self.deliver(timeline, from, segment, wakes);
                }
            }
            What::TimesOut { acknowledged } => {
                end.has_timeout = false;
                if end.segments_acknowledged == end.segments_sent {
                    return;
                }
                if end.segments_acknowledged > acknowledged {
                    return self.start_timeout(timeline, from);
                }
                end.delayed.clear();
                end.break_off(ErrorKind::TimedOut, wakes);
                self.send(timeline, from, Segment::Reset);
            }
        }
    }

    fn deliver(&mut self, timeline: &Timeline, from: EndKey, segment: Segment, wakes: &mut Vec<Waker>) {
        let discards = self.rng.one_in(2);
        let Some((end, peer)) = self.ends(from) else { return };
        let return_link = (peer.process.node, end.process.node);
        end.segments_arrived += 1;
        if !peer.open || peer.broken.is_some() {
            // The receiver's socket is closed, so the sender gets a reset.
            if !matches!(segment, Segment::Reset) && end.open {
                self.send(timeline, from.peer(), Segment::Reset);
            }
            return;
        }
        match segment {
            Segment::Data(data) => {
                peer.received.push_back(data);
                wakes.extend(peer.reader.take());
            }
            Segment::End => {
                peer.finished = true;
                wakes.extend(peer.reader.take());
            }
            Segment::Reset => {
                // A real reset may discard data that was received but not read, so discard that data at
                // random.
                if discards {
                    peer.received.clear();
                }
                peer.break_off(ErrorKind::ConnectionReset, wakes);
                // A lost segment arrives as a reset while the sender's end is still intact, so reset the
                // sender's end too.
                if end.open && end.broken.is_none() {
                    self.send(timeline, from.peer(), Segment::Reset);
                }
                return;
            }
        }
        if self.is_cut(return_link.0, return_link.1) {
            self.start_timeout(timeline, from);
        } else if let Some((end, _)) = self.ends(from) {
            end.segments_acknowledged = end.segments_arrived;
        }
    }

    /// Starts the send timeout, which breaks the sender's end of the connection unless a segment is
    /// acknowledged in the meantime.
    fn start_timeout(&mut self, timeline: &Timeline, from: EndKey) {
        let jitter = 75 + self.rng.below(50);
        let after = nanos(self.options.send_timeout) / 100 * jitter;
        let Some((end, _)) = self.ends(from) else { return };
        if end.broken.is_some() || std::mem::replace(&mut end.has_timeout, true) {
            return;
        }
        let what = What::TimesOut { acknowledged: end.segments_acknowledged };
        timeline.schedule(timeline.now() + after, Event::Network(Arrival { from, what }));
    }

    /// Closes all sockets of the node's earlier processes. After a process kill, a reset is sent to each peer
    /// immediately. After a power failure, a peer may get the reset only when it sends again.
    pub(super) fn crash(&mut self, timeline: &Timeline, current: Process, kind: CrashKind) {
        let dead = |process: Process| process.node == current.node && process.number != current.number;
        let listeners: Vec<u32> =
            self.listeners.iter().filter(|(_, state)| dead(state.process)).map(|(key, _)| *key).collect();
        for listener in listeners {
            self.listeners.remove(&listener);
        }
        for index in 0..self.connections.len() as u32 {
            for side in 0..2u8 {
                let generation = self.connections[index as usize].generation;
                let key = EndKey { connection: index, generation, side };
                let tells = kind == CrashKind::ProcessKill || self.rng.one_in(2);
                let Some((end, peer)) = self.ends(key) else { continue };
                if !dead(end.process) || !end.open {
                    continue;
                }
                end.open = false;
                end.received.clear();
                end.delayed.clear();
                if !peer.open {
                    self.release(key);
                } else if tells {
                    self.send(timeline, key, Segment::Reset);
                }
            }
        }
    }

    /// Removes all listeners and connections at the end of the simulation. Later operations on streams that
    /// still exist fail.
    pub(super) fn end(&mut self) {
        self.listeners.clear();
        for connection in &mut self.connections {
            connection.ends = None;
            connection.generation = connection.generation.wrapping_add(1);
        }
    }
}

/// Returns the time of the first TCP retransmission at or after `now`, for data that was first sent at
/// `since`.
fn next_attempt(since: u64, now: u64) -> u64 {
    let mut pause = nanos(RETRANSMIT_AFTER);
    let mut at = since + pause;
    while at < now {
        pause *= 2;
        at += pause;
    }
    at
}

/// A node's address.
pub(super) fn ip_of(node: u32) -> IpAddr {
    let [_, high, middle, low] = (node + 1).to_be_bytes();
    IpAddr::V4(Ipv4Addr::new(10, high, middle, low))
}

/// The node with this address.
pub(super) fn node_at(ip: IpAddr) -> Option<u32> {
    match ip {
        IpAddr::V4(v4) => match v4.octets() {
            [10, high, middle, low] => u32::from_be_bytes([0, high, middle, low]).checked_sub(1),
            _ => None,
        },
        IpAddr::V6(_) => None,
    }
}

/// Connection ends that were detached from one core and dropped before another core attached them. Each end
/// is closed after the poll in which it was dropped.
#[derive(Default)]
pub(super) struct DroppedEnds {
    /// Whether `ends` is non-empty. The flag lets the simulator check after each poll without taking the
    /// lock.
    any: AtomicBool,
    ends: Mutex<Vec<(Process, EndKey)>>,
}

impl DroppedEnds {
    pub(super) fn push(&self, process: Process, end: EndKey) {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner).push((process, end));
        self.any.store(true, Ordering::Relaxed);
    }

    pub(super) fn any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    pub(super) fn take(&self) -> Vec<(Process, EndKey)> {
        self.any.store(false, Ordering::Relaxed);
        std::mem::take(&mut *self.ends.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
