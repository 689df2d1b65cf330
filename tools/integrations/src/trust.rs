//! The certificates that all outgoing connections trust besides the CAs of the machine.
//!
//! What must hold: the host name and the validity period of a server's certificate are always checked.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_s3_core::pem_file;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_platform_verifier::Verifier;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Like the CAs of the machine, they belong to the whole process.
static ADDED: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();

/// Makes clients that are created from now on trust the certificates in these files. Only the first call counts. Files without
/// certificates get a warning.
pub fn trust_certificates(files: &[PathBuf]) {
    let read_or_warn = |file: &PathBuf| {
        read(file).inspect_err(|why| tracing::warn!("{} is not trusted as a CA: {why}", file.display())).ok()
    };
    ADDED.get_or_init(|| files.iter().filter_map(read_or_warn).flatten().collect());
}

fn read(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = pem_file::read(file).map_err(|error| error.to_string())?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    let found = found.ok().filter(|found| !found.is_empty()).ok_or("expected certificates in PEM format")?;
    for certificate in &found {
        RootCertStore::empty().add(certificate.clone()).map_err(|error| error.to_string())?;
    }
    Ok(found)
}

fn added() -> &'static [CertificateDer<'static>] {
    ADDED.get().map_or(&[], Vec::as_slice)
}

/// For a library that takes no configuration of rustls. `None` if none were added.
pub(crate) fn added_as_pem() -> Option<String> {
    let block = |certificate: &CertificateDer<'_>| {
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64.encode(certificate))
    };
    added().iter().map(block).reduce(|all, next| all + &next)
}

/// Like [`client_config`], but `None` where the defaults of a library are enough.
pub(crate) fn custom_config(more: Vec<CertificateDer<'static>>) -> Result<Option<ClientConfig>, Error> {
    if more.is_empty() && added().is_empty() { Ok(None) } else { client_config(more).map(Some) }
}

/// Trusts the CAs of the machine, the added certificates, and `more`.
pub(crate) fn client_config(mut more: Vec<CertificateDer<'static>>) -> Result<ClientConfig, Error> {
    more.extend_from_slice(added());
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WithSelfSigned(Verifier::new_with_extra_roots(more, provider.clone())?);
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    // `rustls` calls every verifier dangerous that is not its own.
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

/// Also accepts a server whose own certificate was added and is marked as a CA. `openssl req -x509` makes such certificates.
#[derive(Debug)]
struct WithSelfSigned(Verifier);

impl ServerCertVerifier for WithSelfSigned {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.0.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // webpki has checked the validity period before it returns this error.
            Err(Error::InvalidCertificate(CertificateError::Other(why)))
                if format!("{why:?}").contains("CaUsedAsEndEntity")
                    && added().iter().any(|known| known[..] == certificate[..]) =>
            {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
