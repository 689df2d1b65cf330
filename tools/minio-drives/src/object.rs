//! An object version (not a delete marker), as a client of MinIO would see it.
//!
//! What must hold: the last byte of a part is only returned if the part has exactly the size that was
//! uploaded.

use crate::encryption::{self, Method, PACKAGE_BYTES, PACKAGE_CONTENT_BYTES, Sealed, Secret, StaticKey};
use crate::erasure::{self, Shard, Spare};
use crate::s2;
use crate::stored_file::StoredFile;
use crate::xl_meta::{Layout, Part, Record};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;

/// The number of hex digits in an MD5 ETag. An encrypted (sealed) ETag is longer.
const ETAG_DIGITS: usize = 32;
/// For each checksum algorithm: its bit in MinIO's checksum type, its name, and the checksum length in bytes.
const CHECKSUMS: [(usize, &str, usize); 5] =
    [(2, "sha256", 32), (4, "sha1", 20), (8, "crc32", 4), (16, "crc32c", 4), (256, "crc64nvme", 8)];

/// The metadata of an object and the location of its body.
pub struct Object {
    /// The ETag, without quotes. A file whose MD5 is not known has a text instead that changes whenever the
    /// file changes.
    pub etag: String,
    /// Whether `etag` is such a text, and so says nothing about the bytes of the body.
    pub lacks_etag: bool,
    /// The sizes of the object's parts in bytes, as they were uploaded.
    pub parts: Vec<u64>,
    /// The object's metadata, tags, locks, encryption and checksum, keyed by lowercase S3 header name.
    pub headers: BTreeMap<String, String>,
    /// Why the body cannot be read, if that is known before trying.
    pub obstacle: Option<String>,
    /// The name of the remote tier that stores the body, if the body was moved to a tier.
    pub tier: Option<String>,
    stored_parts: Vec<Part>,
    store: Store,
    key: Option<Secret>,
    has_key_per_part: bool,
    /// A frame index for each part if the body is compressed. Empty otherwise.
    frames: Vec<s2::Index>,
}

/// Where the parts of a body are stored, after compression and encryption.
pub(crate) enum Store {
    Shards(Layout, Vec<Shard>),
    /// One file has all parts, one after the other.
    File(StoredFile),
    /// The object stands for a folder, and has no parts.
    Nothing,
}

/// A reader for the body of an object.
pub struct Body {
    object: Arc<Object>,
    next_part: usize,
    part: Box<dyn Read>,
    left_in_part: u64,
}

impl Object {
    pub(crate) fn new(
        (bucket, name): (&str, &str),
        record: &Record,
        stored_parts: Vec<Part>,
        store: Store,
        static_key: Option<&StaticKey>,
    ) -> Object {
        let sealed = Sealed(&record.internal);
        let method = sealed.method();
        let (key, mut obstacle) =
            match method.map(|_| sealed.object_key(static_key, bucket, name)).transpose() {
                Ok(key) => (key, None),
                Err(error) => (None, Some(error.to_string())),
            };
        let compression = record.internal.get("compression").map(Vec::as_slice);
        if !matches!(compression, None | Some(b"klauspost/compress/s2" | b"golang/snappy/LZ77")) {
            obstacle = Some("it is compressed in an unknown way".to_owned());
        }
        let parts = part_sizes(record, &stored_parts, compression.is_some(), method.is_some());
        if parts.is_none() {
            obstacle = Some("the sizes of its parts are not known".to_owned());
        }
        if record.is_tiered() {
            obstacle = Some("its body is in a remote tier; start MinIO, and migrate from its URL".to_owned());
        }
        let mut headers = record.headers.clone();
        // A form upload can store metadata under any name. MinIO does not send a name that HTTP does not allow.
        headers.retain(|name, _| {
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
        });
        let key_of_etag = if method == Some(Method::S3) { key } else { None };
        let (etag, lacks_etag) = match (headers.remove("etag"), &store) {
            (None, Store::File(file)) => (file.state.fingerprint(), true),
            (stored, _) => (etag(stored.unwrap_or_default(), key_of_etag), false),
        };
        if let Some(method) = method {
            let name = if method == Method::Kms { "aws:kms" } else { "AES256" };
            headers.insert("x-amz-server-side-encryption".to_owned(), name.to_owned());
        }
        if method == Some(Method::Kms) {
            let name = format!("arn:aws:kms:{}", sealed.key_name().trim_start_matches("arn:aws:kms:"));
            headers.insert("x-amz-server-side-encryption-aws-kms-key-id".to_owned(), name);
        }
        if !etag.contains('-') {
            headers.extend(checksum(record, key));
        }
        Object {
            etag,
            lacks_etag,
            parts: parts.unwrap_or_default(),
            headers,
            obstacle,
            tier: record.tier(),
            key,
            has_key_per_part: record.internal.contains_key("encrypted-multipart"),
            frames: compression.iter().flat_map(|_| &stored_parts).map(|_| s2::Index::default()).collect(),
            stored_parts,
            store,
        }
    }

    /// The size of the body.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().fold(0, |sum, bytes| sum.saturating_add(*bytes))
    }

    /// Returns a reader for the body, starting at byte offset `start`. In a compressed part, decoding starts
    /// at the nearest preceding frame that an earlier read has indexed.
    pub fn read_from(self: &Arc<Object>, mut start: u64) -> io::Result<Body> {
        if let Some(obstacle) = &self.obstacle {
            return Err(io::Error::other(obstacle.clone()));
        }
        let mut next_part = 0;
        while let Some(rest) = self.parts.get(next_part).and_then(|bytes| start.checked_sub(*bytes)) {
            (start, next_part) = (rest, next_part + 1);
        }
        let mut body = Body { object: self.clone(), next_part, part: Box::new(io::empty()), left_in_part: 0 };
        body.begin_next_part(start)?;
        Ok(body)
    }

    /// Returns whether the object is encrypted with a key that is not available. In that case its ETag may be
    /// wrong, too.
    pub fn lacks_key(&self) -> bool {
        self.key.is_none() && self.headers.contains_key("x-amz-server-side-encryption")
    }

    /// Returns whether MinIO stored the body compressed.
    pub fn is_compressed(&self) -> bool {
        !self.frames.is_empty()
    }

    /// Fails unless a read that reaches the end of the body proves the body intact, whatever its ETag is.
    ///
    /// Shards are read once more. If they were stored with parity, a spare shard must confirm that the shards used
    /// have the right indexes. A file has checksums only if it is compressed or encrypted.
    pub fn check_without_etag(&self) -> io::Result<()> {
        let (layout, shards) = match &self.store {
            Store::Shards(layout, shards) => (layout, shards),
            Store::File(_) if !self.is_compressed() && self.key.is_none() => {
                return Err(io::Error::other("its file has no other checksum"));
            }
            Store::File(_) | Store::Nothing => return Ok(()),
        };
        let check = if layout.has_parity { Spare::Required } else { Spare::IfThereIsOne };
        for part in &layout.parts {
            io::copy(&mut erasure::read(layout, *part, shards, 0, check), &mut io::sink())?;
        }
        Ok(())
    }

    fn read_part(&self, at: usize, start: u64) -> io::Result<Box<dyn Read>> {
        let Some(index) = self.frames.get(at) else { return self.read_decrypted(at, start) };
        let frame = index.before(start);
        let compressed = self.read_decrypted(at, frame.compressed)?;
        skip(s2::decompress(compressed, frame, index.clone()), start - frame.plain)
    }

    fn read_decrypted(&self, at: usize, start: u64) -> io::Result<Box<dyn Read>> {
        let Some(mut key) = self.key else { return self.read_stored(at, start) };
        if self.has_key_per_part {
            key = encryption::derive(&key, &self.stored_parts[at].number.to_le_bytes());
        }
        let package = start / PACKAGE_CONTENT_BYTES;
        let stored = self.read_stored(at, package * PACKAGE_BYTES)?;
        skip(encryption::decrypt(key, stored, package as u32), start % PACKAGE_CONTENT_BYTES)
    }

    fn read_stored(&self, at: usize, start: u64) -> io::Result<Box<dyn Read>> {
        let part = self.stored_parts[at];
        match &self.store {
            Store::Shards(layout, shards) => skip(
                erasure::read(layout, part, shards, start / layout.block_bytes, Spare::IfThereIsOne),
                start % layout.block_bytes,
            ),
            Store::File(file) => {
                let offset: u64 = self.stored_parts[..at].iter().map(|part| part.stored_bytes).sum();
                Ok(Box::new(file.read(offset + start..offset + part.stored_bytes)?))
            }
            Store::Nothing => unreachable!("a folder has no parts"),
        }
    }
}

fn skip(mut stream: impl Read + 'static, bytes: u64) -> io::Result<Box<dyn Read>> {
    io::copy(&mut (&mut stream).take(bytes), &mut io::sink())?;
    Ok(Box::new(stream))
}

impl Body {
    /// Opens the next part at offset `start`. Returns false if no part is left.
    fn begin_next_part(&mut self, start: u64) -> io::Result<bool> {
        let Some(bytes) = self.object.parts.get(self.next_part) else { return Ok(false) };
        self.part = self.object.read_part(self.next_part, start)?;
        self.left_in_part = bytes - start;
        self.next_part += 1;
        Ok(true)
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.left_in_part == 0 {
            if !self.begin_next_part(0)? {
                return Ok(0);
            }
        }
        let count = (&mut self.part).take(self.left_in_part).read(buffer)?;
        self.left_in_part -= count as u64;
        if (count == 0 && !buffer.is_empty()) || (self.left_in_part == 0 && self.part.read(&mut [0])? > 0) {
            return Err(io::Error::other("a part does not have the size that was uploaded"));
        }
        Ok(count)
    }
}

fn part_sizes(record: &Record, parts: &[Part], is_compressed: bool, is_encrypted: bool) -> Option<Vec<u64>> {
    if is_compressed
        && parts.len() == 1
        && let Some(bytes) =
            record.internal.get("actual-size").and_then(|text| str::from_utf8(text).ok()?.parse().ok())
    {
        return Some(vec![bytes]);
    }
    let sizes = parts.iter().map(|part| match (is_compressed, is_encrypted) {
        (true, _) => part.uploaded_bytes,
        (false, true) => encryption::decrypted_bytes(part.stored_bytes),
        (false, false) => Some(part.stored_bytes),
    });
    sizes.collect()
}

/// Returns the ETag that clients see. For an encrypted (sealed) ETag, this is the decrypted MD5 with SSE-S3,
/// and otherwise the last 32 digits of the stored value.
fn etag(stored: String, key: Option<Secret>) -> String {
    match hex::decode(&stored) {
        Ok(sealed) if stored.len() > ETAG_DIGITS => key
            .and_then(|key| encryption::unseal(&key, b"SSE-etag", &sealed))
            .map_or_else(|| stored[stored.len() - ETAG_DIGITS..].to_owned(), hex::encode),
        _ => stored,
    }
}

/// Returns the name and value of the `x-amz-checksum-*` header that the client sent with the upload.
fn checksum(record: &Record, key: Option<Secret>) -> Option<(String, String)> {
    let stored = record.internal.get("crc")?;
    let stored =
        key.map_or_else(|| Some(stored.clone()), |key| encryption::unseal(&key, b"object-checksum", stored))?;
    let mut value = stored.as_slice();
    let kind = buckets_s2::varint(&mut value)?;
    let (_, name, _) = CHECKSUMS.iter().find(|(bit, _, bytes)| kind & bit != 0 && value.len() == *bytes)?;
    Some((format!("x-amz-checksum-{name}"), STANDARD.encode(value)))
}
