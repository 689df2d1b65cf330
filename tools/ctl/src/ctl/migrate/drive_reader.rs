//! Presents a key on MinIO's drives in the same way as MinIO's listings and responses would.
//!
//! What must hold: versions have the same names as in MinIO's listings, so a migration that began from the
//! server can be continued from the drives.

use super::compare;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::Version;
use crate::ctl::object_attributes::Attributes;
use buckets_client::{AdminClientError, Response, content_type};
use buckets_minio_drives::{Body, Drives, Key, Object};
use std::fmt::Display;
use std::io::Read;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

const BLOCK_BYTES: usize = 256 << 10;
pub(super) const TAGGING: &str = "x-amz-tagging";

pub(super) struct DriveReader<'a> {
    pub(super) drives: &'a Drives,
    /// The key that was loaded most recently.
    pub(super) key: Key,
    /// The name of `key`.
    name: String,
    reading: Option<Reading>,
    block: Vec<u8>,
}

struct Reading {
    object: Arc<Object>,
    body: Body,
    /// The part of the requested byte range that has not been read yet.
    range: Range<u64>,
}

/// Creates a permanent error, which is not retried, for example for unreadable drives.
pub(super) fn unreadable(why: impl Display) -> AdminClientError {
    AdminClientError::Unsuitable(why.to_string())
}

/// Formats a time as in S3 listings. The resulting strings sort chronologically.
pub(super) fn listed_time(unix_ns: i128) -> String {
    let time = buckets_text::date::utc(unix_ns.div_euclid(1_000_000));
    time.map(|time| format!("{time:.3}Z")).unwrap_or_default()
}

/// Returns the object's tier or storage class, or `None` for `STANDARD`.
fn storage_class(object: &Object) -> Option<String> {
    let class = object.tier.as_ref().or(object.headers.get("x-amz-storage-class"));
    class.filter(|class| !matches!(class.as_str(), "" | "STANDARD")).cloned()
}

/// Returns the content type for the extension of a key. The common extensions get the same types as with `mc`
/// and SFTP.
fn guessed_type(key: &str) -> &'static str {
    match content_type(Path::new(key)) {
        unknown @ "application/octet-stream" => mime_guess::from_path(key).first_raw().unwrap_or(unknown),
        common => common,
    }
}

/// Returns the versions of a key as MinIO lists them, but without the name of the key.
pub(super) fn listed_versions(key: &Key) -> Vec<Version> {
    let listed = |(at, version): (usize, &buckets_minio_drives::Version)| Version {
        version_id: version.id.clone(),
        is_latest: at == 0,
        last_modified: listed_time(version.modified_unix_ns.into()),
        size: version.object.as_deref().map(Object::bytes),
        etag: version.object.as_ref().map(|object| object.etag.clone()).unwrap_or_default(),
        storage_class: version.object.as_deref().and_then(storage_class),
        attributes: version.object.as_deref().map(|object| {
            let headers = object.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            Attributes::new(headers, object.headers.get(TAGGING).map_or("", String::as_str))
        }),
        ..Version::default()
    };
    key.versions.iter().enumerate().map(listed).collect()
}

impl<'a> DriveReader<'a> {
    pub(super) fn new(drives: &'a Drives) -> DriveReader<'a> {
        DriveReader {
            drives,
            key: Key::default(),
            name: String::new(),
            reading: None,
            block: vec![0; BLOCK_BYTES],
        }
    }

    /// Reads the versions of a key from the drives. The other methods then operate on this key.
    pub(super) fn load(&mut self, bucket: &SourceBucket, key: &str) -> Result<(), String> {
        (self.key, self.reading) = (Key::default(), None);
        key.clone_into(&mut self.name);
        let key = self.drives.key(&bucket.name, key).map_err(|error| error.to_string())?;
        if !bucket.has_versions() && key.versions.len() > 1 {
            return Err(
                "it has several versions, but the settings of its bucket have no versioning".to_owned()
            );
        }
        self.key = key;
        Ok(())
    }

    pub(super) fn listed(&self) -> compare::Key {
        compare::Key::from_versions(listed_versions(&self.key))
    }

    pub(super) fn has_object(&self) -> bool {
        self.key.versions.first().is_some_and(|version| version.object.is_some())
    }

    /// Returns the object for a version of the loaded key. Fails if the version is missing, or if its body is
    /// known to be unreadable.
    pub(super) fn object(&self, version: &Version) -> Result<&Arc<Object>, AdminClientError> {
        let found = self.key.versions.iter().find(|found| found.id == version.version_id);
        let object = found
            .and_then(|found| found.object.as_ref())
            .ok_or_else(|| unreadable("the drives do not have it"))?;
        object.obstacle.as_ref().map_or(Ok(object), |why| Err(unreadable(why)))
    }

    pub(super) fn head(&self, version: &Version) -> Result<Response, AdminClientError> {
        let object = self.object(version)?;
        let shown = |(name, value): (&String, &String)| {
            let value = value.replace(['\r', '\n'], " ");
            let value = match name.as_str() {
                // `aws-chunked` is removed, because it only describes how the upload was transferred.
                "content-encoding" => {
                    value.split(',').filter(|one| one.trim() != "aws-chunked").collect::<Vec<_>>().join(",")
                }
                _ => value,
            };
            // Empty headers other than user metadata are dropped, because MinIO removes a retention by
            // emptying its value.
            (!value.is_empty() || name.starts_with("x-amz-meta-")).then(|| (name.clone(), value))
        };
        let mut headers: Vec<_> = object.headers.iter().filter_map(shown).collect();
        if self.drives.has_files() && !object.headers.contains_key("content-type") {
            headers.push(("content-type".to_owned(), guessed_type(&self.name).to_owned()));
        }
        headers.push(("etag".to_owned(), format!("\"{}\"", object.etag)));
        Ok(Response { status: 200, length: object.bytes(), headers, body: Vec::new() })
    }

    /// Returns the `x-amz-tagging` header for a version, if it has tags. The tags are re-encoded, because
    /// MinIO stores them exactly as the client sent them.
    pub(super) fn tagging(&self, version: &Version) -> Result<Option<(String, String)>, AdminClientError> {
        let stored = self.object(version)?.headers.get(TAGGING).map_or("", String::as_str);
        let tags = Attributes::new(std::iter::empty(), stored).tagging();
        Ok((!tags.is_empty()).then(|| (TAGGING.to_owned(), tags)))
    }

    pub(super) fn begin(&mut self, version: &Version, range: Range<u64>) -> Result<(), AdminClientError> {
        let object = self.object(version)?.clone();
        let body = match self.reading.take() {
            // Reuses the open body if the new range continues the previous one. Otherwise a large part would
            // be decoded from its beginning for each range.
            Some(last) if Arc::ptr_eq(&last.object, &object) && last.range.start == range.start => last.body,
            _ => object.read_from(range.start).map_err(unreadable)?,
        };
        self.reading = Some(Reading { object, body, range });
        Ok(())
    }

    /// Returns the next block of the range, or an empty slice at the end of the range.
    pub(super) fn next_block(&mut self) -> Result<&[u8], AdminClientError> {
        let Some(Reading { body, range, .. }) = &mut self.reading else {
            unreachable!("a body is read after it was begun")
        };
        let count = body.take(range.end - range.start).read(&mut self.block).map_err(unreadable)?;
        range.start += count as u64;
        Ok(&self.block[..count])
    }

    pub(super) fn close(&mut self) {
        self.reading = None;
    }
}
