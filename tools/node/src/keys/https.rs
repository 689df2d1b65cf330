//! The certificates for HTTPS clients.
//!
//! Invariant: an error names the file, what was expected and what to do.

use buckets_text::pem_file;
use buckets_tls::{BadPem, ServedCertificates};
use serde::Deserialize;
use std::io;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// One entry of `[[https]]`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CertificateFiles {
    /// As `--https-certificate`. Example: `"fullchain.pem"`.
    pub certificate: PathBuf,
    /// As `--https-key`. Example: `"privkey.pem"`.
    pub key: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub enum HttpsFilesError {
    #[error("https: {} cannot be read: {error}; name a PEM file that bucketsd may read", path.display())]
    Read { path: PathBuf, error: io::Error },
    #[error("https: {} {error}", path.display())]
    Unusable { path: PathBuf, error: BadPem },
}

impl CertificateFiles {
    /// Resolves relative paths against `directory`.
    pub(crate) fn resolve_in(&mut self, directory: &Path) {
        for path in [&mut self.certificate, &mut self.key] {
            *path = directory.join(&*path);
        }
    }

    pub(crate) fn read(&self) -> Result<PemPair, HttpsFilesError> {
        let read = |path: &PathBuf| {
            pem_file::read(path).map_err(|error| HttpsFilesError::Read { path: path.clone(), error })
        };
        Ok(PemPair { certificate: read(&self.certificate)?, key: read(&self.key)? })
    }
}

/// The contents of [`CertificateFiles`].
#[derive(Clone)]
pub(crate) struct PemPair {
    certificate: Zeroizing<Vec<u8>>,
    key: Zeroizing<Vec<u8>>,
}

/// Reads and checks all certificate and key files. Panics if `files` is empty.
pub fn load(files: &[CertificateFiles]) -> Result<ServedCertificates, HttpsFilesError> {
    parse(files, &files.iter().map(CertificateFiles::read).collect::<Result<Vec<_>, _>>()?)
}

/// Parses and checks `texts`, the contents of `files`. The paths in `files` are used for error messages.
pub(crate) fn parse(
    files: &[CertificateFiles],
    texts: &[PemPair],
) -> Result<ServedCertificates, HttpsFilesError> {
    let pairs: Vec<(&[u8], &[u8])> =
        texts.iter().map(|PemPair { certificate, key }| (&certificate[..], &key[..])).collect();
    ServedCertificates::new(&pairs).map_err(|(number, error)| {
        let CertificateFiles { certificate, key } = &files[number];
        let path = if error.is_of_key() { key } else { certificate };
        HttpsFilesError::Unusable { path: path.clone(), error }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        std::fs::write(at("good.pem"), made.cert.pem()).unwrap();
        std::fs::write(at("good.key"), made.signing_key.serialize_pem()).unwrap();
        std::fs::write(at("empty"), "").unwrap();
        let loaded = |certificate: &str, key: &str| {
            load(&[CertificateFiles { certificate: at(certificate), key: at(key) }])
                .map_err(|e| e.to_string())
        };
        assert!(loaded("good.pem", "good.key").is_ok());
        for (certificate, key, expected) in [
            ("missing", "good.key", "missing cannot be read"),
            ("empty", "good.key", "empty holds no certificate"),
            ("good.pem", "empty", "empty holds no private key"),
        ] {
            let error = loaded(certificate, key).unwrap_err();
            assert!(error.starts_with("https: ") && error.contains(expected), "{error}");
        }
    }
}
