//! Reads the passphrase, and reads and writes backup files.

use crate::ctl::CtlError;
use buckets_backup::unicode_forms;
use buckets_s3_services::backup_format::{Backup, MAGIC};
use buckets_text::text_file;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

const PASSPHRASE_BYTES_MAX: u64 = 4 << 10;
/// Maximum size of a backup file. The limit is several times the maximum total size of the identities that a
/// deployment can store.
const BACKUP_BYTES_MAX: u64 = 4 << 30;

fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    Ok(if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path)?) })
}

/// Reads a passphrase from a file. The encoding, the line ending and surrounding whitespace are ignored, so
/// the result does not depend on which editor saved the file.
pub(super) fn read_passphrase(path: &Path) -> Result<String, CtlError> {
    let refusal = |why: &dyn Display| CtlError::Other(format!("{} has no passphrase: {why}", path.display()));
    let mut bytes = Vec::new();
    open(path)
        .and_then(|file| file.take(PASSPHRASE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| refusal(&error))?;
    if bytes.len() as u64 > PASSPHRASE_BYTES_MAX {
        return Err(refusal(&format!("it has more than {PASSPHRASE_BYTES_MAX} bytes")));
    }
    match text_file::decode(&bytes).map_err(|error| refusal(&error))?.trim() {
        "" => Err(refusal(&"it is empty")),
        text if text.contains('\n') => Err(refusal(&"it has several lines")),
        text => Ok(text.to_owned()),
    }
}

pub(super) fn read_backup(path: &Path, passphrase: &str) -> Result<Backup, CtlError> {
    let refusal =
        |why: &dyn Display| CtlError::Other(format!("{} cannot be restored: {why}", path.display()));
    let mut bytes = Vec::new();
    let read = open(path).and_then(|mut file| {
        file.by_ref().take(MAGIC.len() as u64).read_to_end(&mut bytes)?;
        // Read the rest only if the magic bytes match, because another kind of file may be huge.
        if bytes == MAGIC { file.take(BACKUP_BYTES_MAX).read_to_end(&mut bytes) } else { Ok(0) }
    });
    read.map_err(|error| refusal(&error))?;
    // Try each Unicode form of the passphrase, because earlier releases used it as typed, without normalizing
    // it.
    let mut decrypted = Err("");
    for form in unicode_forms(passphrase) {
        decrypted = decrypted.or_else(|_| Backup::decrypt(&bytes, &form));
    }
    decrypted.map_err(|why| refusal(&why))
}

/// Atomically replaces a file with a new one that only its owner can read. If writing fails, the previous
/// file is left intact. A device or a pipe is written to directly instead.
pub(super) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    // A device or a pipe must not be replaced by a regular file, so write to it directly.
    if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        return fs::write(path, content);
    }
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let temporary = path.with_file_name(format!(".backup-{}", uuid::Uuid::new_v4()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written =
        file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, &path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}
