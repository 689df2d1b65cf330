//! Files with trusted certificates, which may be replaced while the node runs.
//!
//! What must hold: if a file is half written or unreadable, the certificates last read from it stay trusted.
//! If a file is removed from a folder, its certificates are dropped.

use buckets_text::pem_file;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub(crate) type Certificates = Vec<CertificateDer<'static>>;

#[derive(Debug)]
pub(crate) struct CaFile {
    path: PathBuf,
    certificates: Certificates,
    /// Why the last read failed, or `None` if it succeeded. Kept so that a repeated failure is logged only
    /// once.
    failure: Option<String>,
}

impl CaFile {
    pub(crate) fn unread(path: PathBuf) -> CaFile {
        CaFile { path, certificates: Vec::new(), failure: None }
    }

    /// Opens a CA file. Fails unless it currently contains certificates.
    pub(crate) fn open(path: &Path) -> Result<CaFile, String> {
        Ok(CaFile { path: path.to_owned(), certificates: read(path)?, failure: None })
    }

    /// Rereads the file and returns its certificates. If the read fails, returns the previous certificates.
    pub(crate) fn current(&mut self) -> Certificates {
        match read(&self.path) {
            Ok(certificates) => {
                self.certificates = certificates;
                self.failure = None;
            }
            Err(why) if self.failure.as_ref() == Some(&why) => {}
            Err(why) => {
                let path = self.path.display();
                if self.certificates.is_empty() {
                    tracing::warn!("{path} is not trusted as a CA: {why}")
                } else {
                    tracing::warn!("the old CAs of {path} stay in use: {why}")
                }
                self.failure = Some(why);
            }
        }
        self.certificates.clone()
    }
}

/// A CA file, or a folder of CA files. The path does not have to exist yet.
pub(crate) struct CaSource {
    path: PathBuf,
    files: BTreeMap<PathBuf, CaFile>,
}

impl CaSource {
    pub(crate) fn new(path: PathBuf) -> CaSource {
        CaSource { path, files: BTreeMap::new() }
    }

    /// Rereads the files of this source and returns their certificates.
    pub(crate) fn current(&mut self) -> Certificates {
        let listed = match pem_file::entries(&self.path) {
            Ok(entries) => entries.into_iter().filter(|entry| !entry.is_dir()).collect(),
            Err(error) if error.kind() == ErrorKind::NotADirectory => vec![self.path.clone()],
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(_) => self.files.keys().cloned().collect(),
        };
        self.files.retain(|path, _| listed.contains(path));
        for path in listed {
            self.files.entry(path.clone()).or_insert_with(|| CaFile::unread(path));
        }
        self.files.values_mut().flat_map(CaFile::current).collect()
    }
}

fn read(file: &Path) -> Result<Certificates, String> {
    let text = pem_file::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    let found: Result<Certificates, _> = CertificateDer::pem_slice_iter(&text).collect();
    let mut found = found.unwrap_or_default();
    // Skip unusable certificates: the CA bundles of some machines contain a few that are too old to be
    // parsed.
    found.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
    if found.is_empty() {
        return Err(format!("expected certificates in PEM format in {}", file.display()));
    }
    Ok(found)
}
