//! Reads files with certificates and private keys.

use crate::text_file;
use std::io;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Reads a file for a PEM parser. The comments around the PEM blocks may be in any encoding.
pub fn read(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    match text_file::decode_lossy(&Zeroizing::new(std::fs::read(path)?)) {
        (text, Some(_)) if !text.contains("-----BEGIN ") => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "it is not PEM in UTF-8, or in UTF-16 with a byte order mark; if it is binary (DER or PKCS #12), convert it with \
             `openssl x509`, `openssl pkey` or `openssl pkcs12`",
        )),
        (text, _) => Ok(Zeroizing::new(text.as_bytes().to_vec())),
    }
}

/// Like [`read`], but if `path` is a folder, returns the concatenated contents of its files.
pub fn read_file_or_folder(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    if !path.is_dir() {
        return read(path);
    }
    let mut all = Zeroizing::new(Vec::new());
    for file in entries(path)?.iter().filter(|entry| entry.is_file()) {
        all.extend(read(file)?.iter().chain(b"\n"));
    }
    Ok(all)
}

/// Returns the entries of a folder, sorted. Hidden entries are skipped, because Kubernetes keeps a second
/// copy of a mounted secret in them.
pub fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let all = std::fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    let visible = all.iter().filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    let mut paths: Vec<PathBuf> = visible.map(|entry| entry.path()).collect();
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_read_however_they_were_saved() {
        let certificate = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap().cert;
        let pem = certificate.pem();
        let file = tempfile::NamedTempFile::new().unwrap();
        let saved = |bytes: &[u8]| std::fs::write(&file, bytes).and_then(|()| read(file.path()));
        let marked = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let commented = [b"friendlyName: M\xfcller\n", pem.as_bytes()].concat();
        for (bytes, count) in [(marked.repeat(2).into_bytes(), 2), (utf16, 1), (commented, 1)] {
            let found = buckets_tls::certificates(&saved(&bytes).unwrap()).unwrap();
            assert_eq!(found, vec![certificate.der().clone(); count]);
        }
        assert!(saved(certificate.der()).unwrap_err().to_string().contains("DER"));
    }
}
