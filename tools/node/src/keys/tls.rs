//! The certificate files for TLS between nodes.
//!
//! Invariant: an error is one sentence that names the setting and the file, and explains what was expected
//! and what to do. No error contains the key.

use crate::text::escape::shell_path;
use buckets_client::stream::machine_certificates;
use buckets_peer::{Pem, Tls, TlsError, TlsFile};
use buckets_text::pem_file;
use serde::Deserialize;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The permission bits of users who are neither the owner nor in the group.
const MODE_OTHERS: u32 = 0o007;
/// Name of the certificate file in MinIO's certificates folder.
pub(crate) const CERTIFICATE_FILE: &str = "public.crt";
/// Name of the subfolder for CA certificates in MinIO's certificates folder.
pub(crate) const CA_DIR: &str = "CAs";

/// The `[tls]` section of the configuration file, before validation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TlsSection {
    /// As `--tls-ca`. Example: `"ca.pem"`.
    pub ca: Option<PathBuf>,
    /// As `--tls-certificate`. Example: `"node1.pem"`.
    pub certificate: Option<PathBuf>,
    /// As `--tls-key`. Example: `"node1.key"`.
    pub key: Option<PathBuf>,
}

/// The three PEM files that TLS between nodes requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificates of the CA that signed the certificates of all nodes.
    pub ca: PathBuf,
    /// This node's certificate, followed by its intermediate certificates.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub enum TlsFilesError {
    #[error("{}: {} cannot be read: {error}; name a PEM file that bucketsd may read", setting(*file), path.display())]
    Read { file: TlsFile, path: PathBuf, error: io::Error },
    #[error("{}: {} {error}", setting(error.file()), path.display())]
    Unusable { path: PathBuf, error: TlsError },
}

fn setting(file: TlsFile) -> &'static str {
    match file {
        TlsFile::Ca => "tls.ca",
        TlsFile::Certificate => "tls.certificate",
        TlsFile::Key => "tls.key",
    }
}

impl TlsSection {
    /// Resolves relative paths against `directory`.
    pub(crate) fn resolve_in(&mut self, directory: &Path) {
        for path in [&mut self.ca, &mut self.certificate, &mut self.key].into_iter().flatten() {
            *path = directory.join(&*path);
        }
    }

    /// Returns these settings, with unset fields taken from `other`.
    pub(crate) fn or(self, other: TlsSection) -> TlsSection {
        TlsSection {
            ca: self.ca.or(other.ca),
            certificate: self.certificate.or(other.certificate),
            key: self.key.or(other.key),
        }
    }

    /// Returns all three files, or `None` if none is set. If only some are set, the error is the name of the
    /// first missing setting.
    pub(crate) fn complete(self) -> Result<Option<TlsFiles>, &'static str> {
        match self {
            TlsSection { ca: None, certificate: None, key: None } => Ok(None),
            TlsSection { ca: Some(ca), certificate: Some(certificate), key: Some(key) } => {
                Ok(Some(TlsFiles { ca, certificate, key }))
            }
            TlsSection { ca: None, .. } => Err("ca"),
            TlsSection { certificate: None, .. } => Err("certificate"),
            TlsSection { .. } => Err("key"),
        }
    }
}

impl TlsFiles {
    /// Reads the files and verifies them as other nodes will. `own_host` is the host name that other nodes
    /// connect to, or `None` for a gateway.
    pub fn load(&self, own_host: Option<&str>) -> Result<Tls, TlsFilesError> {
        let read = |file: TlsFile| {
            let path = self.path(file).to_owned();
            let pem = match file {
                TlsFile::Ca if self.is_minio_folder() => read_minio_cas(&path),
                TlsFile::Ca => pem_file::read_file_or_folder(&path),
                TlsFile::Certificate | TlsFile::Key => pem_file::read(&path),
            };
            pem.map_err(|error| TlsFilesError::Read { file, path, error })
        };
        let ca = read(TlsFile::Ca)?;
        let certificate = read(TlsFile::Certificate)?;
        let key = read(TlsFile::Key)?;
        let pem = Pem { ca: &ca, certificate: &certificate, key: &key };
        let loaded = if self.is_minio_folder() {
            Tls::with_https_certificate(pem, own_host, machine_certificates())
        } else {
            Tls::new(pem, own_host)
        };
        loaded.map_err(|error| TlsFilesError::Unusable { path: self.path(error.file()).to_owned(), error })
    }

    /// Returns whether the paths follow the layout of MinIO's certificates folder (`--certs-dir`), in which
    /// case MinIO's trust rules apply.
    pub(crate) fn is_minio_folder(&self) -> bool {
        self.certificate.ends_with(CERTIFICATE_FILE) && self.ca.ends_with(CA_DIR)
    }

    /// Returns a warning if every user of the machine can read or write the key file.
    pub fn exposure(&self) -> Option<String> {
        let path = self.key.display();
        let mode = std::fs::metadata(&self.key).ok()?.permissions().mode() & 0o777;
        (mode & MODE_OTHERS != 0).then(|| {
            format!(
                "tls.key: {path} is open to every user of this machine (mode {mode:03o}); make the user of bucketsd its owner, and run: \
                 chmod 600 {}",
shell_path(&self.key)
            )
        })
    }

    fn path(&self, file: TlsFile) -> &Path {
        match file {
            TlsFile::Ca => &self.ca,
            TlsFile::Certificate => &self.certificate,
            TlsFile::Key => &self.key,
        }
    }
}

/// Concatenates the PEM files in MinIO's `CAs` folder. The folder may be missing, and binary files, such as a
/// Java trust store, are skipped.
fn read_minio_cas(folder: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut all = Zeroizing::new(Vec::<u8>::new());
    if !folder.is_dir() {
        return Ok(all);
    }
    for file in pem_file::entries(folder)?.iter().filter(|entry| entry.is_file()) {
        match pem_file::read(file) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
            pem => all.extend(pem?.iter().chain(b"\n")),
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_setting_and_file() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let files = TlsFiles { ca: at("ca.pem"), certificate: at("node.pem"), key: at("node.key") };
        let refused = || files.load(Some("node1")).map(drop).unwrap_err().to_string();
        let missing = refused();
        assert!(missing.starts_with("tls.ca: ") && missing.contains("ca.pem cannot be read: "), "{missing}");
        std::fs::write(&files.ca, "something else").unwrap();
        assert!(refused().starts_with("tls.certificate: "), "{}", refused());
        std::fs::write(&files.certificate, "").unwrap();
        assert!(refused().starts_with("tls.key: "), "{}", refused());
        std::fs::write(&files.key, "").unwrap();
        assert!(refused().contains("ca.pem holds no certificate; expected the PEM"), "{}", refused());
    }

    #[test]
    fn a_key_that_every_user_can_read_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("node.key");
        std::fs::write(&key, "").unwrap();
        let files = TlsFiles { ca: "ca.pem".into(), certificate: "node.pem".into(), key };
        for (mode, is_exposed) in [(0o600, false), (0o640, false), (0o644, true)] {
            std::fs::set_permissions(&files.key, std::fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(files.exposure().is_some(), is_exposed, "{mode:o}");
        }
    }

    #[test]
    fn flags_override_the_file_and_all_three_are_required() {
        let section = |ca: Option<&str>, certificate: Option<&str>, key: Option<&str>| TlsSection {
            ca: ca.map(Into::into),
            certificate: certificate.map(Into::into),
            key: key.map(Into::into),
        };
        assert_eq!(TlsSection::default().complete(), Ok(None));
        let file = section(Some("a"), Some("b"), Some("c"));
        let both = section(None, Some("flag"), None).or(file).complete().unwrap().unwrap();
        let expected = TlsFiles { ca: "a".into(), certificate: "flag".into(), key: "c".into() };
        assert_eq!(both, expected);
        assert_eq!(section(None, Some("b"), Some("c")).complete(), Err("ca"));
        assert_eq!(section(Some("a"), None, Some("c")).complete(), Err("certificate"));
        assert_eq!(section(Some("a"), Some("b"), None).complete(), Err("key"));
    }
}
