//! The TLS certificates used between nodes: this node's own certificate, and the rules for accepting other
//! nodes' certificates.
//!
//! What must hold:
//! - Only TLS 1.3 is used. Both sides present a certificate on every connection, and sessions are never
//!   resumed.
//! - Certificate files that would make other nodes refuse this node are rejected at startup.
//! - The private key never appears in an error or in `Debug` output.

use crate::HandshakeError;
use buckets_tls::{BadPem, TrustedCertificates};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

/// How far into the future `expiry` searches.
const EXPIRY_HORIZON: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The contents of a node's three TLS files, each in PEM format.
#[derive(Clone, Copy)]
pub struct Pem<'a> {
    /// The CA's certificates.
    pub ca: &'a [u8],
    /// The node's certificate, followed by any intermediate certificates up to the CA.
    pub certificate: &'a [u8],
    /// The private key of the certificate.
    pub key: &'a [u8],
}

/// The TLS settings of one node. Cheap to clone; `renew` applies to all clones.
#[derive(Clone)]
pub struct Tls {
    current: Arc<RwLock<Configs>>,
}

#[derive(Clone)]
struct Configs {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    expires_unix_s: Option<u64>,
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls")
    }
}

/// Identifies one of a node's three TLS files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsFile {
    /// The file with the CA's certificates ([`Pem::ca`]).
    Ca,
    /// The file with the node's certificate ([`Pem::certificate`]).
    Certificate,
    /// The file with the node's private key ([`Pem::key`]).
    Key,
}

/// Why a node's TLS files cannot be used. Each error message continues a sentence that begins with the name
/// of the faulty file ([`TlsError::file`]).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// The CA file contains no PEM certificate.
    #[error("holds no certificate; expected the PEM of the CA, beginning with -----BEGIN CERTIFICATE-----")]
    NoCa,
    /// The CA file contains something other than a CA certificate.
    #[error(
        "holds something that is not a CA certificate ({0}); use the certificate that signed those of the nodes"
    )]
    BadCa(String),
    /// The certificate or its key is unusable.
    #[error(transparent)]
    Pem(#[from] BadPem),
    /// The certificate has expired.
    #[error("expired {0} ago; issue a new certificate")]
    Expired(String),
    /// The certificate is not valid yet.
    #[error("is valid only in {0}; set the clock of this machine, or issue a new certificate")]
    NotYetValid(String),
    /// The certificate is signed by another CA.
    #[error(
        "is not signed by the CA; use the certificate that the CA issued, followed by the intermediate certificates"
    )]
    OtherCa,
    /// The certificate is for another host.
    #[error(
        "is for {found}, but others connect to `{expected}`; issue one whose subjectAltName has {expected}"
    )]
    OtherName {
        /// The node's host name in the cluster file.
        expected: String,
        /// The names in the certificate.
        found: String,
    },
    /// The certificate is missing an extended key usage. It needs both `serverAuth` and `clientAuth`, because
    /// a node acts as a client and as a server.
    #[error(
        "may not be used as {0}; issue one whose extendedKeyUsage has serverAuth and clientAuth, or that has none"
    )]
    Purpose(&'static str),
}

impl TlsError {
    /// Returns which of the TLS files caused the error.
    pub fn file(&self) -> TlsFile {
        match self {
            TlsError::NoCa | TlsError::BadCa(_) => TlsFile::Ca,
            TlsError::Pem(error) if error.is_of_key() => TlsFile::Key,
            _ => TlsFile::Certificate,
        }
    }
}

impl Tls {
    /// Builds the TLS settings, after checking the files in the same way as other nodes will. `own_host` is
    /// the host name that other nodes connect to, or `None` if no node connects to this one.
    pub fn new(pem: Pem<'_>, own_host: Option<&str>) -> Result<Tls, TlsError> {
        let provider = Arc::new(buckets_tls::provider());
        let roots = Arc::new(roots(pem.ca)?);
        let bad_ca = |error: rustls::server::VerifierBuilderError| TlsError::BadCa(error.to_string());
        let of_servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(bad_ca)?;
        let of_clients =
            WebPkiClientVerifier::builder_with_provider(roots, provider).build().map_err(bad_ca)?;
        Tls::with_verifiers(pem, own_host, of_servers, of_clients)
    }

    /// Like [`Tls::new`], but for a certificate that was issued for HTTPS. The certificates in the node's own
    /// certificate file are trusted too, so [`Pem::ca`] may be empty. The system CAs in `of_machine` are
    /// trusted only if one of them issued the node's certificate and no CA in [`Pem::ca`] did.
    pub fn with_https_certificate(
        pem: Pem<'_>,
        own_host: Option<&str>,
        of_machine: Vec<CertificateDer<'static>>,
    ) -> Result<Tls, TlsError> {
        let own = buckets_tls::certificates(pem.certificate)?;
        let mut listed = match buckets_tls::certificates(pem.ca) {
            Err(BadPem::BadCertificate(what)) => return Err(TlsError::BadCa(what)),
            found => found.unwrap_or_default(),
        };
        let has_issued = |cas: &[CertificateDer<'static>]| {
            TrustedCertificates::new(cas.to_vec()).is_some_and(|trusted| trusted.accepts(&own))
        };
        if !has_issued(&listed) && has_issued(&of_machine) {
            listed.extend(of_machine);
        }
        listed.extend(own);
        let trusted =
            TrustedCertificates::new(listed).ok_or_else(|| bad_certificate("damaged".to_owned()))?;
        let trusted = Arc::new(trusted);
        Tls::with_verifiers(pem, own_host, trusted.clone(), trusted)
    }

    fn with_verifiers(
        pem: Pem<'_>,
        own_host: Option<&str>,
        of_servers: Arc<dyn ServerCertVerifier>,
        of_clients: Arc<dyn ClientCertVerifier>,
    ) -> Result<Tls, TlsError> {
        let provider = Arc::new(buckets_tls::provider());
        let certificates = buckets_tls::certificates(pem.certificate)?;
        let key = buckets_tls::key(pem.key)?;
        buckets_tls::certified_key(&provider, certificates.clone(), key.clone_key())?;
        check_own_certificate(&certificates, own_host, &*of_servers, &*of_clients)?;
        let expires_unix_s = expiry(&certificates, &*of_clients);

        let bad = |error: Error| bad_certificate(error.to_string());
        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(bad)?
            .dangerous()
            .with_custom_certificate_verifier(of_servers)
            .with_client_auth_cert(certificates.clone(), key.clone_key())
            .map_err(bad)?;
        client.resumption = Resumption::disabled();
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(bad)?
            .with_client_cert_verifier(of_clients)
            .with_single_cert(certificates, key)
            .map_err(bad)?;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let configs = Configs { client: Arc::new(client), server: Arc::new(server), expires_unix_s };
        Ok(Tls { current: Arc::new(RwLock::new(configs)) })
    }

    /// Replaces the settings in this value and all its clones. The new settings apply to new connections, and
    /// existing connections stay open.
    pub fn renew(&self, newer: &Tls) {
        let configs = newer.current();
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = configs;
    }

    /// Returns when the node's certificate or an intermediate certificate expires, in seconds since 1970.
    /// Returns `None` if the expiry is more than a hundred years away.
    pub fn expires_unix_s(&self) -> Option<u64> {
        self.current().expires_unix_s
    }

    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        self.current().client
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        self.current().server
    }

    fn current(&self) -> Configs {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The name that the certificate of `host` must have: a DNS name or an IP address.
    pub(crate) fn server_name(host: &str) -> Result<ServerName<'static>, HandshakeError> {
        ServerName::try_from(host.to_owned()).map_err(|_| HandshakeError::Certificate)
    }
}

fn roots(pem: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    let certificates = buckets_tls::certificates(pem).map_err(|error| match error {
        BadPem::BadCertificate(what) => TlsError::BadCa(what),
        _ => TlsError::NoCa,
    });
    for certificate in certificates? {
        roots.add(certificate).map_err(|error| TlsError::BadCa(error.to_string()))?;
    }
    Ok(roots)
}

fn bad_certificate(what: String) -> TlsError {
    BadPem::BadCertificate(what).into()
}

/// Verifies this node's own certificate as other nodes will, both as a client certificate and as a server
/// certificate.
fn check_own_certificate(
    certificates: &[CertificateDer<'static>],
    own_host: Option<&str>,
    of_servers: &dyn ServerCertVerifier,
    of_clients: &dyn ClientCertVerifier,
) -> Result<(), TlsError> {
    let [own, intermediates @ ..] = certificates else { return Err(BadPem::NoCertificate.into()) };
    let now = UnixTime::now();
    of_clients
        .verify_client_cert(own, intermediates, now)
        .map_err(|error| refused(error, now, "a client"))?;
    let Some(host) = own_host else { return Ok(()) };
    let name = ServerName::try_from(host).map_err(|_| TlsError::OtherName {
        expected: host.to_owned(),
        found: "hosts with names".to_owned(),
    })?;
    of_servers
        .verify_server_cert(own, intermediates, &name, &[], now)
        .map_err(|error| refused(error, now, "a server"))?;
    Ok(())
}

/// Returns the earliest expiry time in the certificate chain, in seconds since 1970.
fn expiry(certificates: &[CertificateDer<'static>], of_clients: &dyn ClientCertVerifier) -> Option<u64> {
    let [own, intermediates @ ..] = certificates else { return None };
    let mut expires = None;
    let mut at = Duration::from_secs(UnixTime::now().as_secs()) + EXPIRY_HORIZON;
    // The verifier reports only one expired certificate, and another may expire earlier. So verify again at
    // the reported time until the chain is accepted.
    for _ in 0..=certificates.len() {
        let refusal = of_clients.verify_client_cert(own, intermediates, UnixTime::since_unix_epoch(at)).err();
        let Some(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) = refusal
        else {
            break;
        };
        expires = Some(not_after.as_secs());
        at = Duration::from_secs(not_after.as_secs());
    }
    expires
}

fn refused(error: Error, now: UnixTime, role: &'static str) -> TlsError {
    let between = |from: UnixTime, to: UnixTime| duration_text(to.as_secs().saturating_sub(from.as_secs()));
    match error {
        Error::InvalidCertificate(error) => match error {
            CertificateError::ExpiredContext { not_after, .. } => TlsError::Expired(between(not_after, now)),
            CertificateError::NotValidYetContext { not_before, .. } => {
                TlsError::NotYetValid(between(now, not_before))
            }
            CertificateError::UnknownIssuer | CertificateError::BadSignature => TlsError::OtherCa,
            CertificateError::NotValidForNameContext { expected, presented } => TlsError::OtherName {
                expected: expected.to_str().into_owned(),
                found: if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") },
            },
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                TlsError::Purpose(role)
            }
            error => bad_certificate(error.to_string()),
        },
        error => bad_certificate(error.to_string()),
    }
}

/// Formats a duration for people, rounded down to a suitable unit.
fn duration_text(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} seconds"),
        120..7200 => format!("{} minutes", seconds / 60),
        7200..172_800 => format!("{} hours", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}
