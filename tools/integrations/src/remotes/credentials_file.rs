//! Reads a local file that contains credentials or a token.

use buckets_text::text_file;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Maximum size of a credentials or token file. Real files are only a few KiB.
const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(text_file::decode(&bytes)?)
}
