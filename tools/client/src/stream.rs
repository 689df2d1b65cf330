//! The connection of a client to a server: plain, or with TLS.
//!
//! Invariant: with TLS, no data is sent before the server has presented a certificate that the `TlsConfig`
//! accepts. Except with `Trust::Everybody`, that is a trusted certificate for the server's name.

use buckets_tls::TrustedCertificates;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, Stream, StreamOwned};
use std::io::{self, IoSlice, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A client's TLS configuration, which determines the certificates that it trusts.
pub type TlsConfig = Arc<ClientConfig>;

#[derive(Debug)]
pub enum ClientStream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl ClientStream {
    /// Wraps `stream` in TLS for the server `host`, which is a name or an IP address. The handshake is not
    /// performed yet.
    pub fn with_tls(stream: TcpStream, host: &str, config: &TlsConfig) -> io::Result<ClientStream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connection = ClientConnection::new(config.clone(), name).map_err(io::Error::other)?;
        Ok(ClientStream::Tls(Box::new(StreamOwned::new(connection, stream))))
    }

    /// Performs the TLS handshake, if any. On a non-blocking socket this takes several calls, and all but the
    /// last return `WouldBlock`.
    pub fn handshake(&mut self) -> io::Result<()> {
        let ClientStream::Tls(stream) = self else { return Ok(()) };
        let StreamOwned { conn, sock } = &mut **stream;
        while conn.is_handshaking() {
            conn.complete_io(sock)?;
        }
        Ok(())
    }

    /// Whether the server has neither closed the connection nor sent anything. The call does not wait. Use it
    /// only on a blocking socket, because it leaves the socket in blocking mode.
    pub(crate) fn is_silent(&self) -> bool {
        let socket = self.socket();
        let peeked = socket.set_nonblocking(true).and_then(|()| socket.peek(&mut [0]));
        socket.set_nonblocking(false).is_ok()
            && peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            ClientStream::Plain(stream) => stream,
            ClientStream::Tls(stream) => stream.get_ref(),
        }
    }
}

impl Read for ClientStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            ClientStream::Plain(stream) => stream.read(buffer),
            // `rustls` flushes pending writes before it reads. If that fails because the server has closed
            // the connection, the server's final response may still be readable.
            ClientStream::Tls(stream) => match stream.read(buffer) {
                Err(error) if is_closed_by_peer(&error) && stream.conn.wants_write() => {
                    read_without_sending(stream, buffer).ok().filter(|count| *count > 0).ok_or(error)
                }
                read => read,
            },
        }
    }
}

pub(crate) fn is_closed_by_peer(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

fn read_without_sending(
    stream: &mut StreamOwned<ClientConnection, TcpStream>,
    buffer: &mut [u8],
) -> io::Result<usize> {
    loop {
        match stream.conn.reader().read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return read,
        }
        stream.conn.read_tls(&mut stream.sock)?;
        stream.conn.process_new_packets().map_err(io::Error::other)?;
    }
}

impl Write for ClientStream {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match self {
            ClientStream::Plain(stream) => stream.write(data),
            ClientStream::Tls(stream) => stream.write(data),
        }
    }

    fn write_vectored(&mut self, data: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            ClientStream::Plain(stream) => stream.write_vectored(data),
            ClientStream::Tls(stream) => {
                let StreamOwned { conn, sock } = &mut **stream;
                Stream::new(conn, sock).write_vectored(data)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            ClientStream::Plain(stream) => stream.flush(),
            ClientStream::Tls(stream) => stream.flush(),
        }
    }
}

/// Opens a blocking socket to the first of `addresses` that accepts a connection. `timeout` applies to each
/// read and write.
pub fn connect(
    addresses: impl ToSocketAddrs,
    connect_timeout: Duration,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    for address in addresses.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, connect_timeout) {
            Ok(socket) => {
                socket.set_nodelay(true)?;
                socket.set_read_timeout(Some(timeout))?;
                socket.set_write_timeout(Some(timeout))?;
                return Ok(socket);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Returns a TLS configuration that trusts the CA or server certificates in the PEM file `ca`, or else the
/// CAs that this machine trusts. An error is a message for the user, and names `flag`, the flag that sets `ca`.
pub fn tls_config(ca: Option<&Path>, flag: &str) -> Result<TlsConfig, String> {
    let Some(path) = ca else {
        let none = format!(
            "this machine trusts no CA: install the package ca-certificates, or name one with {flag}"
        );
        return trusting(TrustedCertificates::new(machine_certificates()).ok_or(none)?);
    };
    let unusable = |error: &dyn std::fmt::Display| format!("{flag} {}: {error}", path.display());
    let pem = buckets_text::pem_file::read(path).map_err(|error| unusable(&error))?;
    let listed = buckets_tls::certificates(&pem).map_err(|error| unusable(&error))?;
    trusting(TrustedCertificates::new(listed).ok_or_else(|| unusable(&"its certificates are damaged"))?)
}

/// Returns the certificates that this machine trusts. The environment variable `SSL_CERT_FILE` overrides the
/// system's certificates.
pub fn machine_certificates() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Returns a TLS configuration that trusts only this self-signed certificate, given in DER.
pub(crate) fn pinned_tls_config(certificate: &[u8]) -> Result<TlsConfig, String> {
    trusting(TrustedCertificates::new(vec![certificate.to_vec().into()]).ok_or("the certificate is damaged")?)
}

fn trusting(trusted: TrustedCertificates) -> Result<TlsConfig, String> {
    let config = ClientConfig::builder_with_provider(Arc::new(buckets_tls::provider()));
    let config = config.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    // `rustls` requires `dangerous()` for any custom verifier. Certificates are still verified, by `trusted`.
    Ok(Arc::new(config.dangerous().with_custom_certificate_verifier(Arc::new(trusted)).with_no_client_auth()))
}
