//! The cryptography behind every TLS connection of the programs.

use rustls::crypto::CryptoProvider;

/// Returns the provider of rustls that is based on the crate ring. docs/design/dependencies.md gives the
/// reasons for ring.
#[expect(
    deprecated,
    reason = "rustls deprecates this provider only because it has no post-quantum key exchange"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
