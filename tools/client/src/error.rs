//! The errors of a request, including the error responses of a server.

use buckets_client_protocol::refusal;
use std::io;

#[derive(Debug, thiserror::Error)]
pub enum AdminClientError {
    #[error("`{0}` is not an endpoint; write http://host:port or https://host:port")]
    Endpoint(String),
    #[error("{0}")]
    Ca(String),
    /// The caller did not send or complete the request, for example because a feature is not supported, or
    /// because the data to send cannot be read.
    #[error("{0}")]
    Unsuitable(String),
    /// One side has refused the TLS handshake. `ca_flag` is the flag that names a CA for this server.
    #[error("no HTTPS connection to {authority}: {error}{}", tls_advice(error, &format!("name the certificate with {ca_flag}")))]
    Tls { authority: String, error: io::Error, ca_flag: &'static str },
    #[error(
        "cannot connect to {authority}: {error}{}",
        match error.kind() {
            io::ErrorKind::ConnectionRefused => "; is the server running, and is this its port?",
            _ => "",
        }
    )]
    Connect { authority: String, error: io::Error },
    #[error(
        "no response from {authority}: {error}{}",
        match error.kind() {
            io::ErrorKind::ConnectionReset => "; is this the port between nodes? The S3 port is usually 9000",
            _ => "",
        }
    )]
    Exchange { authority: String, error: io::Error },
    /// The response is not HTTP, is truncated, or is not the expected JSON.
    #[error("the response of {authority} is not valid: {what}")]
    Answer { authority: String, what: String },
    #[error("{} ({status} {code} from {authority})", message.trim_end_matches('.'))]
    Refused { authority: String, status: u16, code: String, message: String },
}

/// Returns what to append to the error of a TLS handshake. `how_to_trust` says how the user names a certificate
/// to trust.
pub fn tls_advice(error: &io::Error, how_to_trust: &str) -> String {
    use rustls::CertificateError as Fault;
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
            "; the server seems to speak HTTP there".to_owned()
        }
        Some(rustls::Error::InvalidCertificate(fault)) => match fault {
            // `BadSignature` means that a trusted certificate has the same name as the unknown issuer.
            Fault::UnknownIssuer | Fault::BadSignature => format!(
                "; the server's certificate is not trusted: get that certificate if it is self-signed, or else the certificate \
                 of its CA, and {how_to_trust}"
            ),
            Fault::NotValidForName | Fault::NotValidForNameContext { .. } => {
                "; use a host name that the certificate has, or give the server a certificate for this name"
                    .to_owned()
            }
            Fault::Expired | Fault::ExpiredContext { .. } => {
                "; renew the server's certificate, or correct the clock of this machine".to_owned()
            }
            _ => String::new(),
        },
        _ => String::new(),
    }
}

impl AdminClientError {
    /// Whether a server was reached, but has cut off the connection or is busy. Unlike a connection that is
    /// refused or times out, such an error does not suggest a wrong address.
    pub fn is_interruption(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
        match self {
            AdminClientError::Connect { error, .. } | AdminClientError::Exchange { error, .. } => {
                matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
            }
            AdminClientError::Refused { status, code, .. } => refusal::is_transient(*status, code),
            _ => false,
        }
    }

    /// Whether the same request may succeed later. Returns true for every error except an error response that
    /// is known to be permanent. After a temporary error, it is unknown whether a write has taken effect.
    pub fn is_temporary(&self) -> bool {
        match self {
            AdminClientError::Refused { status, code, .. } => refusal::may_succeed_later(*status, code),
            _ => true,
        }
    }
}
