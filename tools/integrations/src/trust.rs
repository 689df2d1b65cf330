//! The certificates that outgoing connections trust.
//!
//! What must hold:
//! - The host name and the validity period of a server's certificate are checked, unless the operator has
//!   relaxed or switched off verification.
//! - A new connection uses CA files that were read at most a few seconds ago, however old its client is.

use crate::ca_files::{CaFile, CaSource, Certificates};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_platform_verifier::Verifier;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// A TLS handshake rereads the CAs if the cached ones are older than this.
const TIME_TO_LIVE: Duration = Duration::from_secs(3);

/// If `SSL_CERT_FILE` has more certificates than this, the file is taken for a bundle of public CAs. Such
/// bundles have over a hundred certificates.
const OWN_CAS_MAX: usize = 16;

/// The CA files and folders added by `trust_certificates`. Like the machine's own CAs, they apply to the
/// whole process.
static ADDED: OnceLock<Mutex<Vec<CaSource>>> = OnceLock::new();

/// Makes all clients trust the certificates in these files and folders, including later changes to them. Only
/// the first call has an effect. A warning is logged for each file without certificates.
pub fn trust_certificates(files: &[PathBuf]) {
    ADDED.get_or_init(|| Mutex::new(files.iter().cloned().map(CaSource::new).collect()));
    // Read the files once here, so that any warnings are logged at startup.
    added();
}

/// Reads the certificates that were added with `trust_certificates`.
pub(crate) fn added() -> Certificates {
    let Some(sources) = ADDED.get() else { return Vec::new() };
    sources.lock().unwrap_or_else(PoisonError::into_inner).iter_mut().flat_map(CaSource::current).collect()
}

/// Returns the added certificates as PEM, for a library that does not accept a rustls configuration. Returns
/// `None` if no certificates were added.
pub(crate) fn added_as_pem() -> Option<String> {
    let block = |certificate: &CertificateDer<'_>| {
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64.encode(certificate))
    };
    added().iter().map(block).reduce(|all, next| all + &next)
}

/// Returns a TLS configuration that trusts the machine's CAs, the added certificates, and `more`.
pub(crate) fn client_config(more: Option<CaFile>) -> Result<ClientConfig, Error> {
    verifying_config(more, HostName::Checked)
}

/// Like [`client_config`], but a certificate from one of the operator's own CAs may be for any host. These are
/// the added CAs, and those of a short `SSL_CERT_FILE`. A certificate from a public CA must still name the
/// host, because anybody can obtain such a certificate for some host.
pub(crate) fn client_config_for_any_host() -> Result<ClientConfig, Error> {
    verifying_config(None, HostName::IgnoredForOwnCas)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HostName {
    Checked,
    IgnoredForOwnCas,
}

fn verifying_config(more: Option<CaFile>, host_name: HostName) -> Result<ClientConfig, Error> {
    let provider = Arc::new(buckets_tls::provider());
    // The machine's CAs already include `SSL_CERT_FILE`, but would miss its certificates while the file is
    // half written. A `CaFile` keeps the last good contents.
    let of_machine = std::env::var_os("SSL_CERT_FILE").map(|path| CaFile::unread(path.into()));
    let cache = Cache { files: more.into_iter().chain(of_machine).collect(), trusted: None };
    let verifier =
        Arc::new(RenewingVerifier { provider: provider.clone(), cache: Mutex::new(cache), host_name });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    // `rustls` requires `dangerous()` for any custom verifier.
    let mut config = builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    // Resumption is disabled, because a resumed session is not verified again and would outlive the removal
    // of its CA.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Returns a TLS configuration that encrypts but accepts any certificate. Use it only if the operator has
/// explicitly asked for that.
pub(crate) fn unverified_client_config() -> Result<ClientConfig, Error> {
    let provider = Arc::new(buckets_tls::provider());
    let verifier = Arc::new(AnyCertificate(provider.clone()));
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// A verifier that checks neither the certificate nor the handshake's signature. The signature proves nothing
/// if any key is accepted, and checking it would reject the self-signed X.509 version 1 certificates of old
/// servers.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

/// A certificate verifier that rereads the trusted CAs periodically. It also accepts a server whose own
/// certificate was added as trusted and is marked as a CA, as certificates from `openssl req -x509` are.
#[derive(Debug)]
struct RenewingVerifier {
    provider: Arc<CryptoProvider>,
    cache: Mutex<Cache>,
    host_name: HostName,
}

#[derive(Debug)]
struct Cache {
    files: Vec<CaFile>,
    trusted: Option<Arc<Trusted>>,
}

#[derive(Debug)]
struct Trusted {
    verifier: Verifier,
    /// The certificates that the operator has chosen, as opposed to the public CAs.
    own: Certificates,
    read_at: Instant,
}

impl RenewingVerifier {
    fn trusted(&self) -> Result<Arc<Trusted>, Error> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(trusted) = &cache.trusted
            && trusted.read_at.elapsed() < TIME_TO_LIVE
        {
            return Ok(trusted.clone());
        }
        let mut own = added();
        let of_files = Vec::from_iter(cache.files.iter_mut().flat_map(CaFile::current));
        let verifier =
            Verifier::new_with_extra_roots(of_files.iter().chain(&own).cloned(), self.provider.clone())?;
        if self.host_name == HostName::IgnoredForOwnCas && of_files.len() <= OWN_CAS_MAX {
            own.extend(of_files);
        }
        Ok(cache.trusted.insert(Arc::new(Trusted { verifier, own, read_at: Instant::now() })).clone())
    }
}

impl ServerCertVerifier for RenewingVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let trusted = self.trusted()?;
        if self.host_name == HostName::IgnoredForOwnCas {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted.own.iter().cloned());
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.provider.signature_verification_algorithms.all;
            if verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, algorithms)
                .is_ok()
            {
                return Ok(ServerCertVerified::assertion());
            }
        }
        match trusted.verifier.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The server's own certificate is marked as a CA; accept it if it was added as trusted. webpki
            // has already checked the validity period when it returns this error.
            Err(Error::InvalidCertificate(CertificateError::Other(why)))
                if format!("{why:?}").contains("CaUsedAsEndEntity")
                    && trusted.own.iter().any(|known| known[..] == certificate[..]) =>
            {
                if self.host_name == HostName::Checked {
                    verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                }
                Ok(ServerCertVerified::assertion())
            }
            verified => verified.map_err(buckets_tls::unknown_if_self_signed),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
