//! TCP: system calls are tried first; the core's reactor is used only to wait until a socket is ready.
//!
//! What must hold: every socket has TCP_NODELAY. A slow or flooding peer cannot keep the core busy, because each call yields when the time
//! slice is used up. Writing to a closed connection returns an error and raises no signal.

use super::core::Core;
use super::kernel;
use futures::future::{Either, select};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::{
    set_ipv6_v6only, set_socket_keepalive, set_socket_linger, set_socket_recv_buffer_size,
    set_socket_reuseaddr, set_socket_reuseport, set_socket_send_buffer_size, set_tcp_keepcnt,
    set_tcp_keepidle, set_tcp_keepintvl, set_tcp_nodelay, set_tcp_user_timeout, socket_error,
};
use rustix::net::{
    AddressFamily, RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, SocketFlags, SocketType, accept_with,
    bind, connect, getpeername, getsockname, listen, recv, send, sendmsg, shutdown, socket_with,
};
use std::cell::Cell;
use std::io::{self, IoSlice, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::rc::Rc;
use std::sync::OnceLock;
use std::time::Duration;

/// Maximum number of slices passed to one vectored write. Linux accepts up to 1024.
const SLICES_PER_CALL_MAX: usize = 64;
/// The listen backlog: how many connections the kernel queues until the listener accepts them.
const BACKLOG: i32 = 1024;
/// The number of keep-alive probes (`TCP_KEEPCNT`) that are spread over the second half of a silent
/// connection's time limit.
const KEEPALIVE_PROBES: u32 = 3;
/// Time allowed for a client's TCP handshake to finish once it has begun. This covers one round trip, even to
/// a distant client.
const HANDSHAKE_MAX: Duration = Duration::from_millis(250);
/// A closing listener checks at this interval whether all queued connections were accepted, at most
/// `QUEUE_CHECKS_MAX` times.
const QUEUE_CHECK_INTERVAL: Duration = Duration::from_millis(1);
const QUEUE_CHECKS_MAX: usize = 1000;
/// Initial delay before retrying a write to a full socket whose peer has shut down writing. The delay doubles
/// with each retry, up to `HALF_CLOSED_PAUSE_MAX`.
const HALF_CLOSED_PAUSE_FIRST: Duration = Duration::from_millis(1);
const HALF_CLOSED_PAUSE_MAX: Duration = Duration::from_millis(500);
/// Lower and upper bounds on the number of bytes that a reader lets the kernel collect before the core is
/// woken (`SO_RCVLOWAT`).
const GATHERED_BYTES_MIN: u64 = 64 << 10;
const GATHERED_BYTES_MAX: u64 = 256 << 10;
/// A reader waits at most this long for a full batch of bytes, and then takes whatever arrives.
const GATHER_TIME_MAX: Duration = Duration::from_millis(20);

static BUFFER_BYTES: OnceLock<usize> = OnceLock::new();

/// Sets a fixed size for the kernel's send and receive buffers of accepted connections. The size applies only
/// to listeners that are created after this call. By default, each buffer grows to several MB, which counts
/// towards a cgroup's memory limit. Only the first call has an effect.
pub fn limit_socket_buffers(bytes: usize) {
    BUFFER_BYTES.get_or_init(|| bytes);
}

/// A listening TCP socket of one core. Other cores listen on the same address with their own sockets.
pub struct RealListener {
    core: Rc<Core>,
    socket: Rc<OwnedFd>,
    is_ipv6: bool,
    is_closing: Cell<bool>,
}

impl RealListener {
    pub(super) fn bind(core: &Rc<Core>, address: SocketAddr) -> io::Result<RealListener> {
        let socket = new_socket(address)?;
        if address.is_ipv6() {
            // Make the IPv6 wildcard address accept IPv4 connections too, whatever the machine's default is
            // (net.ipv6.bindv6only).
            set_ipv6_v6only(&socket, false)?;
        }
        set_socket_reuseport(&socket, true)?;
        // Connections left by a killed process must not prevent its successor from binding the port. Accepted
        // sockets inherit this option.
        set_socket_reuseaddr(&socket, true)?;
        if let Some(bytes) = BUFFER_BYTES.get() {
            // Request half the size, because the kernel doubles the requested buffer sizes.
            set_socket_recv_buffer_size(&socket, bytes / 2)?;
            set_socket_send_buffer_size(&socket, bytes / 2)?;
        }
        bind(&socket, &address)?;
        listen(&socket, BACKLOG)?;
        let is_ipv6 = address.is_ipv6();
        let is_closing = Cell::new(false);
        Ok(RealListener { core: core.clone(), socket: Rc::new(socket), is_ipv6, is_closing })
    }

    pub(crate) async fn accept(&self) -> io::Result<RealStream> {
        loop {
            self.core.yield_if_needed().await;
            let socket = match accept_with(&self.socket, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK) {
                Ok(socket) => socket,
                Err(rustix::io::Errno::AGAIN) => {
                    self.core.reactor.ready(&self.socket, libc::POLLIN).await?;
                    continue;
                }
                // The peer closed the connection while it waited to be accepted, or a signal interrupted the
                // call, so try again.
                Err(rustix::io::Errno::CONNABORTED | rustix::io::Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            };
            if self.is_closing.get() {
                // The accepted socket has inherited the closing listener's minimum TTL, which drops all
                // packets, so clear it. The peer retransmits the packets that were dropped.
                kernel::set_time_to_live_min(&socket, self.is_ipv6, 0)?;
            }
            // Setting TCP_NODELAY fails if the peer has already reset the connection. The failure is only
            // logged, because the first read returns that error.
            if let Err(error) = set_tcp_nodelay(&socket, true) {
                tracing::debug!(%error, "no TCP_NODELAY on a new connection");
            }
            return Ok(RealStream::new(&self.core, socket));
        }
    }

    /// Stops listening in a way that avoids resetting connections. Closing a socket makes the kernel reset
    /// the connections that were not accepted yet. This function therefore first ignores new connection
    /// attempts, then waits up to about a second for the accept queue to empty, and only then stops
    /// listening. An ignored client retries after a second and is refused.
    ///
    /// New attempts are ignored by requiring the highest possible time to live (255). No routed packet has
    /// that value, and Linux and Windows do not send it. The kernel does not apply this check to handshakes
    /// that have already begun. A socket filter would be exact, but recent kernels allow one only with
    /// `CAP_NET_ADMIN`.
    pub(crate) async fn close(&self) -> io::Result<()> {
        let ignored = kernel::set_time_to_live_min(&self.socket, self.is_ipv6, u8::MAX);
        if ignored.is_ok() {
            self.is_closing.set(true);
            self.core.timers.sleep(HANDSHAKE_MAX).await;
        }
        for _ in 0..QUEUE_CHECKS_MAX {
            if !self.has_queued()? {
                break;
            }
            self.core.timers.sleep(QUEUE_CHECK_INTERVAL).await;
        }
        // Shutting down the socket also makes a waiting `accept` fail.
        shutdown(&self.socket, Shutdown::Both)?;
        ignored
    }

    fn has_queued(&self) -> io::Result<bool> {
        let mut sockets = [PollFd::new(&self.socket, PollFlags::IN)];
        Ok(poll(&mut sockets, Some(&Timespec::default()))? > 0)
    }

    pub(crate) fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::try_from(getsockname(&self.socket)?)?)
    }
}

fn new_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    Ok(socket_with(family, SocketType::STREAM, flags, None)?)
}

/// Converts an IPv4-mapped IPv6 address to plain IPv4. A dual-stack socket reports IPv4 peers in the mapped
/// form, which an operator would not find when searching a log.
fn without_mapping(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => SocketAddr::new(ip.into(), address.port()),
        IpAddr::V6(_) => address,
    }
}

/// A connected TCP socket.
pub struct RealStream {
    pub(crate) reading: RealReadHalf,
    pub(crate) writing: RealWriteHalf,
}

/// The reading direction of a TCP socket.
pub struct RealReadHalf {
    core: Rc<Core>,
    socket: Rc<OwnedFd>,
    /// Whether the socket is believed to be readable, for example because the last read filled its buffer. If
    /// so, the next read does not wait first.
    readable: bool,
    /// Number of bytes that must arrive before the next wait returns, or 0 if any amount is enough.
    gathered_bytes: u32,
}

/// A guard for a raised `SO_RCVLOWAT`, with which a socket becomes readable only once many bytes have
/// arrived. Dropping the guard resets the option to 1.
struct LowWater<'a>(&'a OwnedFd);

impl Drop for LowWater<'_> {
    fn drop(&mut self) {
        // Resetting `SO_RCVLOWAT` cannot fail, because raising it has succeeded.
        let _ = kernel::set_receive_low_water(self.0, 1);
    }
}

/// The writing direction of a TCP socket.
pub struct RealWriteHalf {
    core: Rc<Core>,
    socket: Rc<OwnedFd>,
}

impl RealStream {
    pub(super) fn new(core: &Rc<Core>, socket: OwnedFd) -> RealStream {
        let socket = Rc::new(socket);
        RealStream {
            reading: RealReadHalf {
                core: core.clone(),
                socket: socket.clone(),
                readable: false,
                gathered_bytes: 0,
            },
            writing: RealWriteHalf { core: core.clone(), socket },
        }
    }

    pub(super) async fn connect(core: &Rc<Core>, address: SocketAddr) -> io::Result<RealStream> {
        let stream = RealStream::new(core, new_socket(address)?);
        let socket = &stream.writing.socket;
        set_tcp_nodelay(socket, true)?;
        match connect(socket, &address) {
            Ok(()) => {}
            // The connection attempt continues in the kernel, so wait for its result.
            Err(rustix::io::Errno::INPROGRESS | rustix::io::Errno::INTR) => {
                core.reactor.ready(socket, libc::POLLOUT).await?;
                socket_error(socket)??;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(stream)
    }

    /// Returns the socket's descriptor, so that it can be sent to another core.
    pub(crate) fn detach(self) -> io::Result<OwnedFd> {
        let RealStream { reading, writing } = self;
        drop(writing);
        match Rc::try_unwrap(reading.socket) {
            Ok(socket) => Ok(socket),
            // An abandoned wait holds a reference to the socket until the kernel has completed that wait, so
            // duplicate the descriptor.
            Err(shared) => shared.try_clone(),
        }
    }

    pub(crate) fn keep_alive(&self, limit: Duration) -> io::Result<()> {
        let socket = &self.writing.socket;
        // The connection is idle for the first half of `limit`, and probes are sent during the second half.
        // The kernel takes these times in whole seconds.
        let half = Duration::from_secs((limit.as_secs() / 2).max(1));
        let between = Duration::from_secs((half.as_secs() / u64::from(KEEPALIVE_PROBES)).max(1));
        set_socket_keepalive(socket, true)?;
        set_tcp_keepidle(socket, half)?;
        set_tcp_keepintvl(socket, between)?;
        set_tcp_keepcnt(socket, KEEPALIVE_PROBES)?;
        Ok(set_tcp_user_timeout(socket, u32::try_from(limit.as_millis()).unwrap_or(u32::MAX))?)
    }

    pub(crate) fn probe_after(&self, idle: Duration) -> io::Result<()> {
        Ok(set_tcp_keepidle(&self.writing.socket, idle)?)
    }

    pub(crate) fn reset_on_close(&self, resets: bool) -> io::Result<()> {
        Ok(set_socket_linger(&self.writing.socket, resets.then_some(Duration::ZERO))?)
    }

    pub(crate) fn limit_unsent_bytes(&self, bytes: Option<u32>) -> io::Result<()> {
        kernel::set_unsent_bytes_max(&self.writing.socket, bytes.unwrap_or(0))
    }

    pub(crate) fn peer_address(&self) -> io::Result<SocketAddr> {
        match getpeername(&self.writing.socket)? {
            Some(address) => Ok(without_mapping(SocketAddr::try_from(address)?)),
            None => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

impl RealReadHalf {
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        if !self.readable {
            if self.gathered_bytes > 0 {
                // Boxed to keep the future small for reads that do not call `gather`.
                Box::pin(self.gather()).await?;
            } else {
                self.core.reactor.ready(&self.socket, libc::POLLIN).await?;
            }
            self.readable = true;
        }
        Ok(())
    }

    pub(crate) fn expect_bytes(&mut self, bytes: u64) {
        // Wait for only half of the expected bytes, so that the last bytes are not processed all at once, and
        // because a higher layer may already hold some of them.
        let gathered = (bytes / 2).min(GATHERED_BYTES_MAX);
        self.gathered_bytes = if gathered < GATHERED_BYTES_MIN { 0 } else { gathered as u32 };
    }

    /// Waits until `gathered_bytes` bytes have arrived or, once [`GATHER_TIME_MAX`] has passed, until any
    /// byte has arrived.
    async fn gather(&self) -> io::Result<()> {
        if kernel::set_receive_low_water(&self.socket, self.gathered_bytes).is_ok() {
            let _low_water = LowWater(&self.socket);
            let ready = pin!(self.core.reactor.ready(&self.socket, libc::POLLIN));
            if let Either::Left((ready, _)) =
                select(ready, pin!(self.core.timers.sleep(GATHER_TIME_MAX))).await
            {
                return ready.map(drop);
            }
        }
        // Start a new wait, because some kernels do not complete an existing wait when `SO_RCVLOWAT` is
        // lowered.
        self.core.reactor.ready(&self.socket, libc::POLLIN).await.map(drop)
    }

    pub(crate) async fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            self.core.yield_if_needed().await;
            self.readable().await?;
            match recv(&self.socket, &mut *buf, RecvFlags::DONTWAIT) {
                Ok((read, _)) => {
                    // The socket is assumed to stay readable if this read filled the buffer or reached the
                    // end of the stream.
                    self.readable = read == 0 || read == buf.len();
                    return Ok(read);
                }
                Err(rustix::io::Errno::AGAIN) => self.readable = false,
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl RealWriteHalf {
    pub(crate) fn reset_on_drop(&self) {
        if let Err(error) = set_socket_linger(&self.socket, Some(Duration::ZERO)) {
            tracing::debug!(%error, "a connection cannot be reset");
        }
    }

    pub(crate) async fn write_all(&mut self, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            let written = self.write_once(&[IoSlice::new(data)]).await?;
            data = &data[written..];
        }
        Ok(())
    }

    pub(crate) async fn write_all_vectored(&mut self, data: &[&[u8]]) -> io::Result<()> {
        let mut slices: Vec<IoSlice<'_>> =
            data.iter().filter(|part| !part.is_empty()).map(|part| IoSlice::new(part)).collect();
        let mut rest: &mut [IoSlice<'_>] = &mut slices;
        while !rest.is_empty() {
            let written = self.write_once(&rest[..rest.len().min(SLICES_PER_CALL_MAX)]).await?;
            IoSlice::advance_slices(&mut rest, written);
        }
        Ok(())
    }

    /// Sends as many bytes as the socket accepts, at least one.
    async fn write_once(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.write_with(|socket| socket.write_vectored(parts)).await
    }

    pub(crate) async fn write_with(
        &mut self,
        mut write: impl FnMut(&mut dyn Write) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let mut pause = HALF_CLOSED_PAUSE_FIRST;
        loop {
            self.core.yield_if_needed().await;
            match write(&mut NoWait(&self.socket)) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let events = self.core.reactor.ready(&self.socket, libc::POLLOUT).await?;
                    if events & libc::POLLOUT == 0 {
                        // The peer has shut down writing, so io_uring completes every wait on this socket
                        // immediately. Sleep with backoff instead of spinning.
                        self.core.timers.sleep(pause).await;
                        pause = (pause * 2).min(HALF_CLOSED_PAUSE_MAX);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                done => return done,
            }
        }
    }

    pub(crate) async fn shutdown_write(&mut self) -> io::Result<()> {
        Ok(shutdown(&self.socket, Shutdown::Write)?)
    }
}

/// A non-blocking writer that sends only as much as fits into the socket's buffer.
struct NoWait<'a>(&'a OwnedFd);

const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

impl Write for NoWait<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        Ok(send(self.0, data, SEND_FLAGS)?)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match parts {
            [part] => self.write(part),
            _ => Ok(sendmsg(self.0, parts, &mut SendAncillaryBuffer::default(), SEND_FLAGS)?),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
