//! Reads the response to MinIO's admin request `inspect-data`, which `mc support inspect` sends.
//!
//! ```text
//! 1           the format
//! 32 bytes    a key for AES-256-GCM
//! fragments   a zip archive, encrypted with that key and a nonce of zeros
//! ```
//!
//! What must hold:
//! - The archive is read as a stream, and only one of its files is in memory at a time. The `zip` crate needs
//!   the directory at the end of the archive, because MinIO writes the size of a file after its content.
//! - The end of the archive is only reported after the last encrypted fragment has been authenticated, so a
//!   truncated response is an error.

use crate::encryption::decrypt_fragments;
use flate2::bufread::DeflateDecoder;
use ring::aead::AES_256_GCM;
use std::io::{self, BufRead, BufReader, Read};

/// The size of the largest file that is read. An `xl.meta` with 100,000 versions is smaller.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// The size of the header of a file in a zip archive, after the signature.
const HEADER_BYTES: usize = 26;
/// The size of the signature, the checksum and the two sizes that follow the content of a file.
const DESCRIPTOR_BYTES: usize = 16;

pub(crate) struct SupportArchive<'r> {
    zip: Box<dyn BufRead + 'r>,
    /// Whether the content of the file that `next_path` has returned is still to be read.
    is_before_content: bool,
}

fn unknown_format() -> io::Error {
    io::Error::other("the archive has an unknown format")
}

impl<'r> SupportArchive<'r> {
    pub(crate) fn open(mut response: impl Read + 'r) -> io::Result<SupportArchive<'r>> {
        let [1, key @ ..] = read_array::<33>(&mut response)? else { return Err(unknown_format()) };
        let zip = decrypt_fragments(&AES_256_GCM, key, vec![0; 8], BufReader::new(response));
        Ok(SupportArchive { zip: Box::new(BufReader::new(zip)), is_before_content: false })
    }

    /// Returns the path of the next entry, or `None` at the end of the archive. The path of a folder ends with
    /// a slash.
    pub(crate) fn next_path(&mut self) -> io::Result<Option<String>> {
        self.content()?;
        match &read_array(&mut self.zip)? {
            b"PK\x03\x04" => {}
            b"PK\x01\x02" | b"PK\x05\x06" => return io::copy(&mut self.zip, &mut io::sink()).map(|_| None),
            _ => return Err(unknown_format()),
        }
        let header: [u8; HEADER_BYTES] = read_array(&mut self.zip)?;
        let [path_bytes, extra_bytes] =
            [22, 24].map(|at| usize::from(u16::from_le_bytes([header[at], header[at + 1]])));
        let mut fields = vec![0; path_bytes + extra_bytes];
        self.zip.read_exact(&mut fields)?;
        let path = String::from_utf8_lossy(&fields[..path_bytes]).into_owned();
        self.is_before_content = !path.ends_with('/');
        Ok(Some(path))
    }

    /// Reads the content of the entry that `next_path` has returned. A folder has an empty content.
    pub(crate) fn content(&mut self) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        if std::mem::take(&mut self.is_before_content) {
            DeflateDecoder::new(&mut self.zip).take(FILE_BYTES_MAX).read_to_end(&mut content)?;
            if !read_array::<DESCRIPTOR_BYTES>(&mut self.zip)?.starts_with(b"PK\x07\x08") {
                return Err(unknown_format());
            }
        }
        Ok(content)
    }
}

fn read_array<const BYTES: usize>(stream: &mut impl Read) -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    stream.read_exact(&mut bytes)?;
    Ok(bytes)
}
