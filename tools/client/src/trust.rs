//! Lets a user trust servers whose certificates this machine does not trust.
//!
//! What must hold: the server must always prove that it holds the private key of the certificate that it
//! presents.

use crate::stream::{TlsConfig, machine_certificates};
use buckets_tls::TrustedCertificates;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug)]
pub enum Trust {
    /// Trusts this machine's CAs, and the certificates in the given folder. The folder need not exist.
    Folder(PathBuf),
    /// Trusts every certificate. A man in the middle can then read and change requests.
    Everybody,
}

impl Trust {
    pub(crate) fn tls_config(&self) -> Result<TlsConfig, String> {
        let listed = match self {
            Trust::Folder(folder) => Some(certificates_in(folder)?),
            Trust::Everybody => None,
        };
        let mut all = machine_certificates();
        all.extend(listed.iter().flatten().cloned());
        let usual = TrustedCertificates::new(all).ok_or("this machine trusts no CA")?;
        let verifier = Arc::new(Verifier { usual, listed });
        let provider = Arc::new(buckets_tls::provider());
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        Ok(Arc::new(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()))
    }
}

fn certificates_in(folder: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut certificates = Vec::new();
    let paths = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    for path in paths.filter(|path| path.is_file()) {
        let pem =
            buckets_text::pem_file::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        // Files without valid certificates are ignored, because users mount the server's certificate folder
        // here, which also contains its private key.
        certificates.extend(buckets_tls::certificates(&pem).unwrap_or_default());
    }
    Ok(certificates)
}

#[derive(Debug)]
struct Verifier {
    usual: TrustedCertificates,
    /// The certificates from the trusted folder, or `None` if every certificate is trusted.
    listed: Option<Vec<CertificateDer<'static>>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(listed) = &self.listed else { return Ok(ServerCertVerified::assertion()) };
        // If the folder contains the server's own certificate, only the host name is checked. So that
        // certificate is accepted even if it has expired.
        if listed.iter().any(|known| known[..] == certificate[..])
            && verify_server_name(&ParsedCertificate::try_from(certificate)?, name).is_ok()
        {
            return Ok(ServerCertVerified::assertion());
        }
        self.usual.verify_server_cert(certificate, intermediates, name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}
