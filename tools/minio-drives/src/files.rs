//! File system queries that distinguish an error from a missing file, which `Path::exists` and similar
//! methods do not.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::path::Path;

/// The folder of MinIO's own files.
pub(crate) const SYSTEM: &str = ".minio.sys";

/// Returns whether the error means that the file does not exist.
pub(crate) fn is_absence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Converts an error that means "no such file" into `Ok(None)`, and passes other errors on.
pub(crate) fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_absence(&error) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns false only if the file system reports that the path does not exist. Any other error returns true.
pub fn may_exist(path: &Path) -> bool {
    !matches!(found(fs::metadata(path)), Ok(None))
}

pub(crate) fn is_file(path: &Path) -> io::Result<bool> {
    Ok(found(fs::metadata(path))?.as_ref().is_some_and(Metadata::is_file))
}

pub(crate) fn is_dir(path: &Path) -> io::Result<bool> {
    Ok(found(fs::metadata(path))?.as_ref().is_some_and(Metadata::is_dir))
}

pub(crate) fn is_link(path: &Path) -> io::Result<bool> {
    Ok(found(fs::symlink_metadata(path))?.as_ref().is_some_and(Metadata::is_symlink))
}
