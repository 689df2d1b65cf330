//! TCP listeners and streams.
//!
//! What must hold: a stream belongs to one core. Only a [`DetachedStream`] can be sent to another core, and
//! it cannot be read or written. A connection is closed when its stream or detached stream is dropped or,
//! after a split, when both halves are dropped.

use crate::{dispatch, real};
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

/// A listening socket of one core.
pub enum Listener {
    /// A real TCP socket.
    Real(real::RealListener),
    /// A listener of the simulator.
    #[cfg(feature = "sim")]
    Sim(crate::sim::SimListener),
}

impl Listener {
    /// Waits for the next connection. Fails after the listener was closed. Dropping the future before it
    /// completes may leak a socket, so accept in a dedicated task.
    pub async fn accept(&self) -> io::Result<Stream> {
        match self {
            Self::Real(l) => Ok(Stream::Real(l.accept().await?)),
            #[cfg(feature = "sim")]
            Self::Sim(l) => Ok(Stream::Sim(l.accept().await?)),
        }
    }

    /// Stops listening in a way that avoids resetting connections. New connections are refused. Connections
    /// that have already begun are still returned by [`Listener::accept`], which must be called until it
    /// fails. Connections that are not accepted within about a second are reset.
    pub async fn close(&self) -> io::Result<()> {
        dispatch!(self, l => l.close().await)
    }

    /// The bound address, with its port.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        dispatch!(self, l => l.local_address())
    }
}

/// A connected byte stream with TCP_NODELAY, for one reader and one writer at a time.
pub enum Stream {
    /// A real TCP connection.
    Real(real::RealStream),
    /// A connection of the simulator.
    #[cfg(feature = "sim")]
    Sim(crate::sim::SimStream),
}

impl Stream {
    /// Waits until the stream may be readable (data, end of stream or an error), so that the caller needs no
    /// buffer while it waits. May return spuriously, in which case the following read waits.
    pub async fn readable(&mut self) -> io::Result<()> {
        dispatch!(self, s => s.reading.readable().await)
    }

    /// Reads at least one byte into `buf` and returns the count, or returns 0 at the end of the stream.
    pub async fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        dispatch!(self, s => s.reading.read(buf).await)
    }

    /// Hints that the peer is about to send at least `bytes` bytes. If `bytes` is 128 KiB or more, a read
    /// that has to wait may wait up to 20 ms for a larger batch, instead of waking the core for each TCP
    /// segment. The hint applies until the next call, so a call with 0 cancels it.
    pub fn expect_bytes(&mut self, bytes: u64) {
        match self {
            Self::Real(s) => s.reading.expect_bytes(bytes),
            #[cfg(feature = "sim")]
            Self::Sim(_) => {}
        }
    }

    /// Writes all of `data`.
    pub async fn write_all(&mut self, data: &[u8]) -> io::Result<()> {
        dispatch!(self, s => s.writing.write_all(data).await)
    }

    /// Writes all of the slices in order, with as few system calls as possible (writev).
    pub async fn write_all_vectored(&mut self, data: &[&[u8]]) -> io::Result<()> {
        dispatch!(self, s => s.writing.write_all_vectored(data).await)
    }

    /// Lets `write` write directly to the socket, without a buffer in between, and returns its result. `write` is called again whenever the socket
    /// accepts more, until it has written something.
    pub async fn write_with(
        &mut self,
        write: impl FnMut(&mut dyn io::Write) -> io::Result<usize>,
    ) -> io::Result<usize> {
        dispatch!(self, s => s.writing.write_with(write).await)
    }

    /// Closes the writing direction (FIN). The stream can still be read.
    pub async fn shutdown_write(&mut self) -> io::Result<()> {
        dispatch!(self, s => s.writing.shutdown_write().await)
    }

    /// The peer's address.
    pub fn peer_address(&self) -> io::Result<SocketAddr> {
        dispatch!(self, s => s.peer_address())
    }
}

impl Stream {
    /// Splits the stream into a read half and a write half, for two tasks of this core. The connection closes
    /// when both halves are dropped.
    pub fn split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Real(s) => (ReadHalf::Real(s.reading), WriteHalf::Real(s.writing)),
            #[cfg(feature = "sim")]
            Self::Sim(s) => (ReadHalf::Sim(s.reading), WriteHalf::Sim(s.writing)),
        }
    }

    /// Makes the stream sendable to another core: see [`crate::Env::attach`]. Unread bytes stay in it.
    pub fn detach(self) -> io::Result<DetachedStream> {
        match self {
            Self::Real(s) => Ok(DetachedStream::Real(s.detach()?)),
            #[cfg(feature = "sim")]
            Self::Sim(s) => Ok(DetachedStream::Sim(s.detach())),
        }
    }

    /// Makes the kernel close the connection if the peer's machine has not responded, or has not accepted
    /// data, for `limit` (in whole seconds, at least two).
    pub fn keep_alive(&self, limit: Duration) -> io::Result<()> {
        match self {
            Self::Real(s) => s.keep_alive(limit),
            // Nothing to set up, because the simulated network has its own timeout.
            #[cfg(feature = "sim")]
            Self::Sim(_) => Ok(()),
        }
    }

    /// Chooses whether the connection is reset when the stream is dropped or the process ends. The peer then gets
    /// an error instead of the end of the stream, and may lose data that it has not read yet.
    pub fn reset_on_close(&self, resets: bool) -> io::Result<()> {
        match self {
            Self::Real(s) => s.reset_on_close(resets),
            #[cfg(feature = "sim")]
            Self::Sim(s) => {
                s.reset_on_close(resets);
                Ok(())
            }
        }
    }

    /// Makes writes wait while the kernel holds about `bytes` bytes that it could not send yet. By default, the
    /// kernel buffers several MiB for a peer that does not read. `None` restores that default.
    pub fn limit_unsent_bytes(&self, bytes: Option<u32>) -> io::Result<()> {
        match self {
            Self::Real(s) => s.limit_unsent_bytes(bytes),
            #[cfg(feature = "sim")]
            Self::Sim(_) => Ok(()),
        }
    }

    /// Makes the kernel send keep-alive probes only after the connection has been idle for `idle`. Call this
    /// after [`Stream::keep_alive`], whose timeout for sent data stays in effect.
    pub fn probe_after(&self, idle: Duration) -> io::Result<()> {
        match self {
            Self::Real(s) => s.probe_after(idle),
            #[cfg(feature = "sim")]
            Self::Sim(_) => Ok(()),
        }
    }
}

/// A stream that can be sent to another core of the same process.
pub enum DetachedStream {
    /// A real TCP socket.
    Real(OwnedFd),
    /// A connection of the simulator.
    #[cfg(feature = "sim")]
    Sim(crate::sim::SimDetached),
}

/// The reading direction of a stream.
pub enum ReadHalf {
    /// A real TCP connection.
    Real(real::RealReadHalf),
    /// A connection of the simulator.
    #[cfg(feature = "sim")]
    Sim(crate::sim::SimReadHalf),
}

impl ReadHalf {
    /// Waits until the connection may be readable, like [`Stream::readable`].
    pub async fn readable(&mut self) -> io::Result<()> {
        dispatch!(self, s => s.readable().await)
    }

    /// Reads at least one byte into `buf` and returns the count, or returns 0 at the end of the stream.
    /// Dropping the future loses no bytes.
    pub async fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        dispatch!(self, s => s.read(buf).await)
    }

    /// Hints that the peer is about to send at least `bytes` bytes, like [`Stream::expect_bytes`].
    pub fn expect_bytes(&mut self, bytes: u64) {
        match self {
            Self::Real(s) => s.expect_bytes(bytes),
            #[cfg(feature = "sim")]
            Self::Sim(_) => {}
        }
    }
}

/// The writing direction of a stream.
pub enum WriteHalf {
    /// A real TCP connection.
    Real(real::RealWriteHalf),
    /// A connection of the simulator.
    #[cfg(feature = "sim")]
    Sim(crate::sim::SimWriteHalf),
}

impl WriteHalf {
    /// Writes all of `data`. If the future is dropped, a part may have been written.
    pub async fn write_all(&mut self, data: &[u8]) -> io::Result<()> {
        dispatch!(self, s => s.write_all(data).await)
    }

    /// Writes all of the slices in order, like [`Stream::write_all_vectored`].
    pub async fn write_all_vectored(&mut self, data: &[&[u8]]) -> io::Result<()> {
        dispatch!(self, s => s.write_all_vectored(data).await)
    }

    /// Lets `write` write directly to the socket, like [`Stream::write_with`].
    pub async fn write_with(
        &mut self,
        write: impl FnMut(&mut dyn io::Write) -> io::Result<usize>,
    ) -> io::Result<usize> {
        dispatch!(self, s => s.write_with(write).await)
    }

    /// Closes the writing direction (FIN).
    pub async fn shutdown_write(&mut self) -> io::Result<()> {
        dispatch!(self, s => s.shutdown_write().await)
    }

    /// Makes the connection reset when both halves are dropped. Data that the peer has not received by then
    /// is discarded.
    pub fn reset_on_drop(&self) {
        dispatch!(self, s => s.reset_on_drop());
    }
}
