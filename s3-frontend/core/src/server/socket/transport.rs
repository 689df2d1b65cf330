//! The connection of a client: a TCP stream, TLS over one, or a socket pair within this process.

use buckets_env::{DetachedStream, Env, Stream};
use buckets_tls::{HandshakeFailed, ServedCertificates, TlsStream};
use std::io::{self, IoSlice};
use std::net::SocketAddr;

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;
/// The response to plain HTTP on an HTTPS port.
const NOT_HTTPS: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: 46\r\nConnection: close\r\n\r\n\
                           This port speaks HTTPS: use an https:// URL.\r\n";

/// The connection of a client.
pub(crate) enum Transport {
    Plain(Stream),
    // Boxed because the TLS state is large.
    Tls(Box<TlsStream<Stream>>),
    /// A connection from another thread of this process. That thread has its own encrypted connection to the
    /// client, whose address is the second field.
    Local(Stream, SocketAddr),
}

/// A [`Transport`] that can be sent to another core.
pub(crate) enum DetachedTransport {
    Plain(DetachedStream),
    Tls(Box<TlsStream<DetachedStream>>),
    Local(DetachedStream, SocketAddr),
}

impl DetachedTransport {
    /// Attaches the connection to the current core, like [`Env::attach`].
    pub(crate) fn attach(self, env: &Env) -> Transport {
        match self {
            DetachedTransport::Plain(stream) => Transport::Plain(env.attach(stream)),
            DetachedTransport::Local(stream, client) => Transport::Local(env.attach(stream), client),
            DetachedTransport::Tls(tls) => {
                Transport::Tls(Box::new(tls.map_stream(|stream| env.attach(stream))))
            }
        }
    }
}

impl Transport {
    /// Wraps an accepted stream. The connection uses TLS if `certificates` are given.
    pub(crate) fn new(stream: Stream, certificates: Option<&ServedCertificates>) -> io::Result<Transport> {
        let Some(certificates) = certificates else { return Ok(Transport::Plain(stream)) };
        let connection = rustls::ServerConnection::new(certificates.config()).map_err(io::Error::other)?;
        Ok(Transport::Tls(Box::new(TlsStream::new(stream, connection))))
    }

    /// Detaches the connection so that it can be sent to another core, like [`Stream::detach`].
    pub(crate) fn detach(self) -> io::Result<DetachedTransport> {
        Ok(match self {
            Transport::Plain(stream) => DetachedTransport::Plain(stream.detach()?),
            Transport::Local(stream, client) => DetachedTransport::Local(stream.detach()?, client),
            Transport::Tls(tls) => DetachedTransport::Tls(Box::new(tls.try_map_stream(Stream::detach)?)),
        })
    }

    /// Does the TLS handshake, if this is HTTPS.
    pub(crate) async fn handshake(&mut self) -> Result<(), HandshakeFailed> {
        let Transport::Tls(stream) = self else { return Ok(()) };
        let handshake = stream.secure(|first| first[0] == TLS_HANDSHAKE).await;
        if let Err(HandshakeFailed::NoTls) = handshake {
            let _ = stream.write_plain(NOT_HTTPS).await;
        }
        handshake
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        matches!(self, Transport::Tls(_) | Transport::Local(..))
    }

    pub(crate) fn is_local(&self) -> bool {
        matches!(self, Transport::Local(..))
    }

    /// Returns the TLS version, such as `1.3`.
    pub(crate) fn tls_version(&self) -> Option<&'static str> {
        match self {
            Transport::Plain(_) | Transport::Local(..) => None,
            Transport::Tls(stream) => stream.version(),
        }
    }

    /// Returns the name of the TLS cipher suite, as spelled in the RFC.
    pub(crate) fn cipher_suite(&self) -> Option<String> {
        let Transport::Tls(stream) = self else { return None };
        Some(format!("{:?}", stream.cipher_suite()?).replace("TLS13_", "TLS_"))
    }

    /// Waits until the connection is readable, like [`Stream::readable`].
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        match self {
            Transport::Plain(stream) | Transport::Local(stream, _) => stream.readable().await,
            Transport::Tls(stream) => stream.readable().await,
        }
    }

    /// Announces that the client is about to send at least `bytes` bytes, so that reads can be batched. See
    /// [`Stream::expect_bytes`].
    pub(crate) fn expect_bytes(&mut self, bytes: u64) {
        match self {
            Transport::Plain(stream) | Transport::Local(stream, _) => stream.expect_bytes(bytes),
            Transport::Tls(stream) => stream.expect_bytes(bytes),
        }
    }

    /// Reads bytes into `buf`, like [`Stream::read`].
    pub(crate) async fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match self {
            Transport::Plain(stream) | Transport::Local(stream, _) => stream.read(buf).await,
            Transport::Tls(stream) => stream.read(buf).await,
        }
    }

    /// Writes all of `data`, like [`Stream::write_all`].
    pub(crate) async fn write_all(&mut self, data: &[u8]) -> io::Result<()> {
        match self {
            Transport::Plain(stream) | Transport::Local(stream, _) => stream.write_all(data).await,
            Transport::Tls(stream) => stream.write_all(data).await,
        }
    }

    /// Writes all of `head` and then all of `body`, and adds the bytes to `accepted` as they are written. So
    /// after the future is dropped, the caller can continue with the first byte that was not accepted.
    pub(crate) async fn write_counting(
        &mut self,
        mut head: &[u8],
        mut body: &[u8],
        accepted: &mut usize,
    ) -> io::Result<()> {
        let stream = match self {
            Transport::Plain(stream) | Transport::Local(stream, _) => stream,
            Transport::Tls(stream) => return stream.write_counting(&[head, body], accepted).await,
        };
        while !head.is_empty() || !body.is_empty() {
            let write = stream.write_with(|socket| match (head, body) {
                ([], only) | (only, []) => socket.write(only),
                _ => socket.write_vectored(&[IoSlice::new(head), IoSlice::new(body)]),
            });
            let written = write.await?;
            *accepted += written;
            (head, body) = after(head, body, written);
        }
        Ok(())
    }

    /// Limits the unsent bytes that the kernel and TLS each keep in memory. `None` restores the usual limits.
    pub(crate) fn limit_unsent_bytes(&mut self, bytes: Option<u32>) {
        let limited = match self {
            Transport::Plain(stream) => stream.limit_unsent_bytes(bytes),
            Transport::Tls(stream) => {
                stream.limit_unsent_bytes(bytes);
                stream.stream().limit_unsent_bytes(bytes)
            }
            // The buffer of a socket pair does not grow.
            Transport::Local(..) => Ok(()),
        };
        if let Err(error) = limited {
            tracing::debug!(%error, "the unsent bytes of a connection cannot be limited");
        }
    }

    /// Chooses whether closing resets the connection, like [`Stream::reset_on_close`].
    pub(crate) fn reset_on_close(&self, resets: bool) -> io::Result<()> {
        match self {
            Transport::Plain(stream) | Transport::Local(stream, _) => stream.reset_on_close(resets),
            Transport::Tls(stream) => stream.stream().reset_on_close(resets),
        }
    }

    /// Closes the sending direction, like [`Stream::shutdown_write`].
    pub(crate) async fn shutdown_write(&mut self) -> io::Result<()> {
        match self {
            Transport::Plain(stream) | Transport::Local(stream, _) => stream.shutdown_write().await,
            Transport::Tls(stream) => stream.shutdown_write().await,
        }
    }

    /// Returns the address of the client, like [`Stream::peer_address`].
    pub(crate) fn peer_address(&self) -> io::Result<SocketAddr> {
        match self {
            Transport::Plain(stream) => stream.peer_address(),
            Transport::Tls(stream) => stream.stream().peer_address(),
            Transport::Local(_, client) => Ok(*client),
        }
    }
}

/// Returns what is left of `head` and `body` after the first `count` bytes of both together.
pub(crate) fn after<'h, 'b>(head: &'h [u8], body: &'b [u8], count: usize) -> (&'h [u8], &'b [u8]) {
    (&head[count.min(head.len())..], &body[count.saturating_sub(head.len())..])
}
