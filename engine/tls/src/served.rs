//! The certificates that are served to S3 clients.
//!
//! What must hold: a client gets the first certificate that is valid for the host name that it requests
//! (SNI). If it sends no name, or no certificate matches, it gets the first certificate in the list. Renewed
//! certificates apply to new connections.

use crate::pem::{self, BadPem};
use rustls::client::verify_server_name;
use rustls::crypto::ring;
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, ServerConfig};
use std::sync::{Arc, PoisonError, RwLock};

/// This node's certificates for clients. Cheap to clone; `renew` applies to all clones.
#[derive(Clone)]
pub struct ServedCertificates {
    current: Arc<RwLock<Served>>,
}

#[derive(Clone)]
struct Served {
    config: Arc<ServerConfig>,
    first_expiry: Option<(usize, u64)>,
}

impl std::fmt::Debug for ServedCertificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ServedCertificates")
    }
}

impl ServedCertificates {
    /// Loads the certificates from pairs of PEM files: a certificate followed by its intermediate
    /// certificates, and its key. On failure, returns the index of the faulty pair and the error. Panics if
    /// `pairs` is empty.
    pub fn new(pairs: &[(&[u8], &[u8])]) -> Result<ServedCertificates, (usize, BadPem)> {
        assert!(!pairs.is_empty(), "a server without a certificate");
        let mut provider = crate::provider();
        // AES-128 is preferred, because it takes less work per byte than AES-256 and all clients support it.
        provider.cipher_suites.sort_by_key(|suite| match suite.suite() {
            CipherSuite::TLS13_AES_128_GCM_SHA256 => 0,
            CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256
            | CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 => 1,
            _ => 2,
        });
        let mut served = Vec::with_capacity(pairs.len());
        for (number, (certificate, key)) in pairs.iter().enumerate() {
            let pair = || pem::certified_key(&provider, pem::certificates(certificate)?, pem::key(key)?);
            served.push(Arc::new(pair().map_err(|error| (number, error))?));
        }
        let expiries = served.iter().map(|served| pem::expires_unix_s(served.cert.first()?));
        let first_expiry =
            expiries.enumerate().filter_map(|(number, at)| Some((number, at?))).min_by_key(|(_, at)| *at);
        let unusable = |error: rustls::Error| (0, BadPem::BadCertificate(error.to_string()));
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(unusable)?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(ByName { served }));
        config.ignore_client_order = true;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        config.ticketer = ring::Ticketer::new().map_err(unusable)?;
        let served = Served { config: Arc::new(config), first_expiry };
        Ok(ServedCertificates { current: Arc::new(RwLock::new(served)) })
    }

    /// Returns the index of the certificate that expires first, and its expiry time in seconds since 1970.
    /// Intermediate certificates are ignored, because clients may know another path to the CA.
    pub fn first_expiry(&self) -> Option<(usize, u64)> {
        self.current().first_expiry
    }

    /// Replaces the certificates in this value and all its clones.
    pub fn renew(&self, newer: &ServedCertificates) {
        let served = newer.current();
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = served;
    }

    /// The settings for a new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.current().config
    }

    fn current(&self) -> Served {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[derive(Debug)]
struct ByName {
    served: Vec<Arc<CertifiedKey>>,
}

impl ByName {
    fn find(&self, host: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let name = host.and_then(|host| ServerName::try_from(host).ok());
        let is_for = |served: &&Arc<CertifiedKey>| {
            let Some(name) = &name else { return false };
            let parsed = served.cert.first().and_then(|own| ParsedCertificate::try_from(own).ok());
            parsed.is_some_and(|own| verify_server_name(&own, name).is_ok())
        };
        self.served.iter().find(is_for).or(self.served.first()).cloned()
    }
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.find(hello.server_name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(names: &[&str]) -> (String, String) {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let made = rcgen::generate_simple_self_signed(names).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    #[test]
    fn a_client_gets_the_certificate_of_the_host_that_it_names() {
        let provider = crate::provider();
        let made = [pair(&["s3.example.com", "*.s3.example.com"]), pair(&["files.example.org"])];
        let certified = made.iter().map(|(certificate, key)| {
            let certificates = pem::certificates(certificate.as_bytes()).unwrap();
            Arc::new(pem::certified_key(&provider, certificates, pem::key(key.as_bytes()).unwrap()).unwrap())
        });
        let by_name = ByName { served: certified.collect() };
        let number = |host: Option<&str>| {
            let found = by_name.find(host).unwrap();
            by_name.served.iter().position(|served| Arc::ptr_eq(served, &found))
        };
        for (host, expected) in [
            (Some("s3.example.com"), 0),
            (Some("photos.s3.example.com"), 0),
            (Some("files.example.org"), 1),
            (Some("elsewhere.net"), 0),
            (None, 0),
        ] {
            assert_eq!(number(host), Some(expected), "{host:?}");
        }
    }

    #[test]
    fn the_first_certificate_to_expire_is_known() {
        let until = |year| {
            let mut parameters = rcgen::CertificateParams::new(["a.example".to_owned()]).unwrap();
            parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
            let key = rcgen::KeyPair::generate().unwrap();
            (parameters.self_signed(&key).unwrap().pem(), key.serialize_pem())
        };
        let made = [until(2101), until(2100), until(2102)];
        let pairs = made.each_ref().map(|(certificate, key)| (certificate.as_bytes(), key.as_bytes()));
        let served = ServedCertificates::new(&pairs).unwrap();
        assert_eq!(served.first_expiry(), Some((1, 4_102_444_800)));
        served.renew(&ServedCertificates::new(&pairs[..1]).unwrap());
        assert_eq!(served.first_expiry(), Some((0, 4_133_980_800)));
    }

    #[test]
    fn the_faulty_pair_is_named() {
        let one = pair(&["a.example"]);
        let other = pair(&["b.example"]);
        let refused = |pairs: &[(&[u8], &[u8])]| ServedCertificates::new(pairs).unwrap_err();
        let good = (one.0.as_bytes(), one.1.as_bytes());
        assert_eq!(refused(&[good, (one.0.as_bytes(), other.1.as_bytes())]), (1, BadPem::OtherKey));
        assert_eq!(refused(&[(b"", good.1)]), (0, BadPem::NoCertificate));
        assert_eq!(refused(&[(good.0, b"")]), (0, BadPem::NoKey));
        assert_eq!(refused(&[(good.1, good.0)]), (0, BadPem::NoCertificate));
    }
}
