//! MinIO's folder of certificates: `public.crt` and `private.key`, more such pairs in subfolders, and `CAs`.

use super::error::ServerError;
use crate::keys::https::CertificateFiles;
use crate::keys::tls::{CA_DIR, CERTIFICATE_FILE, TlsSection};
use buckets_text::pem_file;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const KEY_FILE: &str = "private.key";

/// Returns the certificates in the folder, with the default certificate first. Fails if a certificate may be
/// present but cannot be used, because the node must not fall back to plain HTTP in that case.
pub(super) fn find(folder: &Path) -> Result<Vec<CertificateFiles>, ServerError> {
    let invalid = |what: String| ServerError::setting("--certs-dir", what);
    let unreadable = |error: io::Error| invalid(format!("{} cannot be read: {error}", folder.display()));
    let mut folders: Vec<PathBuf> = match pem_file::entries(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(unreadable)?,
    };
    folders.retain(|path| path.is_dir() && !path.ends_with(CA_DIR) && !path.ends_with("lost+found"));
    folders.insert(0, folder.to_owned());
    let exists =
        |path: &Path| path.try_exists().map(|exists| exists || path.is_symlink()).map_err(unreadable);
    let mut found = Vec::new();
    for folder in folders {
        let certificate = folder.join(CERTIFICATE_FILE);
        let key = folder.join(KEY_FILE);
        match (exists(&certificate)?, exists(&key)?) {
            (true, true) => found.push(CertificateFiles { certificate, key }),
            (false, false) => {}
            _ => {
                return Err(invalid(format!(
                    "{} needs both {CERTIFICATE_FILE} and {KEY_FILE}",
                    folder.display()
                )));
            }
        }
    }
    Ok(found)
}

/// Fails if a folder in which [`find`] has found nothing holds a private key under another name, such as the
/// `tls.key` of Kubernetes or the `privkey.pem` of certbot. Whoever put the key there expects HTTPS.
pub(super) fn check_no_misnamed_key(folder: &Path) -> Result<(), ServerError> {
    let is_key = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        path.is_file() && (name.ends_with(".key") || name.ends_with("key.pem"))
    };
    let Some(key) = pem_file::entries(folder).unwrap_or_default().into_iter().find(is_key) else {
        return Ok(());
    };
    let what = format!(
        "{} is not used, so clients would use plain HTTP; name the certificate {CERTIFICATE_FILE} and its key {KEY_FILE}, or for \
         plain HTTP, remove the flag or the key",
        key.display()
    );
    Err(ServerError::setting("--certs-dir", what))
}

/// Returns the CA folder and the certificate files that outgoing connections trust. As in MinIO, these
/// include the node's own certificates.
pub(super) fn trusted(folder: &Path) -> Result<Vec<PathBuf>, ServerError> {
    let authorities = folder.join(CA_DIR);
    if let Err(error) = pem_file::entries(&authorities)
        && error.kind() != ErrorKind::NotFound
    {
        let what = format!("{} cannot be read: {error}", authorities.display());
        return Err(ServerError::setting("--certs-dir", what));
    }
    let mut files = vec![authorities];
    files.extend(find(folder)?.into_iter().map(|own| own.certificate));
    Ok(files)
}

/// Fills in the files for TLS between nodes that `given` leaves unset, from MinIO's certificates folder. The
/// `CAs` subfolder may still be empty and be populated later.
pub(super) fn between_nodes(folder: &Path, own: &CertificateFiles, given: TlsSection) -> TlsSection {
    let cas = folder.join(CA_DIR);
    let has_cas = pem_file::entries(&cas).is_ok_and(|files| !files.is_empty());
    // An explicitly configured certificate cannot be loaded without a CA. If `CAs` is empty, the default
    // certificate of the folder serves as the CA.
    let ca = if given.certificate.is_some() && !has_cas { own.certificate.clone() } else { cas };
    given.or(TlsSection {
        ca: Some(ca),
        certificate: Some(own.certificate.clone()),
        key: Some(own.key.clone()),
    })
}
