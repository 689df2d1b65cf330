//! TLS over the streams of `buckets_env`, used between nodes and for S3 clients.
//!
//! What must hold: the callers decide which certificates a peer must present. A private key never appears in
//! an error or in `Debug` output.

mod pem;
mod provider;
mod served;
mod stream;
mod trusted;

pub use pem::{BadPem, certificates, certified_key, key};
pub use provider::provider;
pub use served::ServedCertificates;
pub use stream::{HandshakeFailed, TlsReadHalf, TlsStream, TlsWriteHalf, tls_error};
pub use trusted::{TrustedCertificates, unknown_if_self_signed};
