//! A list of trusted certificates, interpreted as Go programs such as MinIO interpret it: each listed
//! certificate acts as a CA, and is also accepted directly.
//!
//! What must hold: in every handshake, the peer proves that it has the key of its certificate, and the
//! certificate's validity period is checked. If the peer is a server, its name is checked as well.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use std::sync::Arc;
use std::time::Duration;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::time::ASN1Time;

/// Verifies server and client certificates against a trust list. A client may present a certificate that was
/// issued for a server.
#[derive(Debug)]
pub struct TrustedCertificates {
    listed: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    of_clients: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustedCertificates {
    /// Creates a verifier that trusts the `listed` certificates. Returns `None` if none of them can be
    /// parsed.
    pub fn new(listed: Vec<CertificateDer<'static>>) -> Option<TrustedCertificates> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());
        let roots = Arc::new(roots);
        let provider = Arc::new(crate::provider());
        let algorithms = provider.signature_verification_algorithms;
        let of_clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider).build().ok()?;
        Some(TrustedCertificates { listed, roots, of_clients, algorithms })
    }

    /// Whether a server with this certificate chain is currently trusted, regardless of its name.
    pub fn accepts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let [certificate, intermediates @ ..] = chain else { return false };
        self.verify_chain(certificate, intermediates, UnixTime::now()).is_ok()
    }

    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        if self.listed.iter().any(|known| known[..] == certificate[..]) {
            return verify_period(certificate, now);
        }
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )
        .map_err(unknown_if_self_signed)
    }
}

/// `openssl` marks a self-signed certificate as a CA, and webpki refuses that mark before it looks for an issuer.
/// Listing such a certificate is enough to trust it, so the real fault is that the certificate is unknown.
pub fn unknown_if_self_signed(error: Error) -> Error {
    match error {
        Error::InvalidCertificate(CertificateError::Other(why))
            if format!("{why:?}").contains("CaUsedAsEndEntity") =>
        {
            CertificateError::UnknownIssuer.into()
        }
        error => error,
    }
}

fn verify_period(certificate: &CertificateDer<'_>, time: UnixTime) -> Result<(), Error> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let unix_time = |at: ASN1Time| {
        UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(at.timestamp()).unwrap_or(0)))
    };
    let not_before = unix_time(parsed.validity().not_before);
    let not_after = unix_time(parsed.validity().not_after);
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before }.into());
    }
    if time > not_after {
        return Err(CertificateError::ExpiredContext { time, not_after }.into());
    }
    Ok(())
}

/// Returns the other spelling of a Kubernetes service name: `x.svc` is short for `x.svc.cluster.local`.
/// Certificates often contain only one of the two spellings.
fn other_kubernetes_name(name: &ServerName<'_>) -> Option<ServerName<'static>> {
    let name = name.to_str();
    let other = match name.strip_suffix(".svc.cluster.local") {
        Some(start) => format!("{start}.svc"),
        None => format!("{}.svc.cluster.local", name.strip_suffix(".svc")?),
    };
    ServerName::try_from(other).ok()
}

impl ServerCertVerifier for TrustedCertificates {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(certificate, intermediates, now)?;
        let parsed = ParsedCertificate::try_from(certificate)?;
        if other_kubernetes_name(name).is_none_or(|other| verify_server_name(&parsed, &other).is_err()) {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for TrustedCertificates {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.verify_chain(certificate, intermediates, now) {
            Ok(()) => Ok(ClientCertVerified::assertion()),
            Err(error) => self.of_clients.verify_client_cert(certificate, intermediates, now).or(Err(error)),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
