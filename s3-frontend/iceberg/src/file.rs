//! Metadata files as they are stored: JSON, which may be compressed with gzip.

use crate::error::{Result, invalid};
use crate::limits::METADATA_BYTES_MAX;
use flate2::bufread::MultiGzDecoder;
use ring::digest::{SHA256, digest};
use std::io::{self, Read, Write};

/// The content of a metadata file.
#[derive(Debug)]
pub struct MetadataFile {
    /// The JSON, which is not checked yet.
    pub json: Vec<u8>,
    /// Whether the stored file is compressed.
    pub is_compressed: bool,
    /// The SHA-256 of the stored bytes, in hexadecimal.
    pub(crate) sha256: String,
}

impl MetadataFile {
    /// Whether the stored bytes of a file begin with the magic number of gzip.
    pub fn is_gzip(stored: &[u8]) -> bool {
        stored.starts_with(&[0x1f, 0x8b])
    }

    /// Returns the uncompressed length of the JSON in a stored file, without holding the JSON in memory.
    pub fn json_bytes(stored: &[u8]) -> Result<usize> {
        if MetadataFile::is_gzip(stored) { decompress(stored, &mut io::sink()) } else { Ok(stored.len()) }
    }

    /// Hashes a stored file, and decompresses the file if necessary.
    pub fn unpack(stored: Vec<u8>) -> Result<MetadataFile> {
        let sha256 = sha256(&stored);
        if !MetadataFile::is_gzip(&stored) {
            return Ok(MetadataFile { json: stored, is_compressed: false, sha256 });
        }
        let mut json = Vec::with_capacity(MetadataFile::json_bytes(&stored)?);
        decompress(&stored, &mut json)?;
        Ok(MetadataFile { json, is_compressed: true, sha256 })
    }
}

/// Decompresses `stored` into `json`, and returns the length of the JSON.
fn decompress(stored: &[u8], json: &mut impl Write) -> Result<usize> {
    let mut decoder = MultiGzDecoder::new(stored).take(METADATA_BYTES_MAX as u64 + 1);
    match io::copy(&mut decoder, json) {
        Ok(length) if length <= METADATA_BYTES_MAX as u64 => Ok(length as usize),
        Ok(_) => Err(invalid(format!(
            "The metadata file has more than {} MiB when it is decompressed.",
            METADATA_BYTES_MAX >> 20
        ))),
        Err(error) => Err(invalid(format!("The metadata file is not valid gzip: {error}"))),
    }
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}
