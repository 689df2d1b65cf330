//! Reads and writes the zip archives of `mc admin cluster`. It also reads archives that somebody has
//! unpacked, edited and repacked.
//!
//! What must hold: an archive is read completely or not at all, and the file sizes that it declares are not
//! trusted.

use buckets_text::text_file;
use std::collections::BTreeMap;
use std::io::{Cursor, Read, Write};
use zip::result::ZipResult;
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

/// File contents, keyed by path.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Unpacks an archive, and converts its files to UTF-8. `place` receives each file's parent folder name and
/// file name, and returns the file's path in the result, or `None` to skip the file.
pub fn unpack(
    archive: &[u8],
    bytes_max: usize,
    place: fn(&str, &str) -> Option<String>,
) -> Result<Files, String> {
    let damaged = |error| format!("it is not a complete zip file without a password ({error})");
    let mut archive = ZipArchive::new(Cursor::new(archive)).map_err(damaged)?;
    let mut files = Files::new();
    let mut bytes_left = bytes_max;
    for index in 0..archive.len() {
        let file = archive.by_index(index).map_err(damaged)?;
        let written = String::from_utf8_lossy(file.name_raw()).into_owned();
        // Some Windows programs use backslashes as path separators.
        let mut names = written.rsplit(['/', '\\']);
        let name = names.next().unwrap_or_default();
        let Some(path) = place(names.next().unwrap_or_default(), name) else { continue };
        let mut content = Vec::new();
        let read = file.take(bytes_left as u64 + 1).read_to_end(&mut content);
        read.map_err(|error| format!("{written} is damaged ({error})"))?;
        let too_large = || format!("its files have more than {} MiB", bytes_max >> 20);
        bytes_left = bytes_left.checked_sub(content.len()).ok_or_else(too_large)?;
        let text = text_file::decode(&content).map_err(|error| format!("{written}: {error}"))?;
        if files.insert(path.clone(), text.into_bytes()).is_some() {
            return Err(format!("it has {path} twice"));
        }
    }
    Ok(files)
}

pub(crate) fn pack(files: &Files) -> ZipResult<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (path, content) in files {
        archive.start_file(path, SimpleFileOptions::default().unix_permissions(0o600))?;
        archive.write_all(content)?;
    }
    Ok(archive.finish()?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archives_are_read_completely_or_not_at_all() {
        let files = Files::from([("a/b".to_owned(), vec![b'x'; 100]), ("a/c".to_owned(), b"y".to_vec())]);
        let archive = pack(&files).unwrap();
        let read =
            |bytes: &[u8], limit| unpack(bytes, limit, |folder, name| Some(format!("{folder}/{name}")));
        assert_eq!(read(&archive, 101), Ok(files));
        assert!(read(&archive, 100).is_err());
        // The last two bytes are the length of a comment.
        assert!((0..archive.len() - 2).all(|length| read(&archive[..length], 101).is_err()));
    }
}
