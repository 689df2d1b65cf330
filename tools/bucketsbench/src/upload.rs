//! The steps of a multipart upload, whose requests follow each other on one connection. No I/O.
//!
//! Invariant: the parts cover the body in order, and the last request lists each with the ETag that the server gave it.

use buckets_client::sigv4::escape;
use buckets_client_protocol::PartList;
use std::ops::Range;

/// S3's limit on the number of parts in an upload.
pub(crate) const PARTS_MAX: u64 = 10_000;

/// A request of an upload.
pub(crate) enum Step {
    Create,
    /// Sends these bytes of the body.
    Part(Range<u64>),
    Complete,
}

pub(crate) struct Upload {
    body_bytes: u64,
    part_bytes: u64,
    /// The upload id, escaped for a query string. `None` until the server has created the upload.
    id: Option<String>,
    /// The parts that the server has stored.
    parts: PartList,
}

impl Upload {
    pub(crate) fn new(body_bytes: u64, part_bytes: u64) -> Upload {
        assert!(part_bytes > 0);
        Upload { body_bytes, part_bytes, id: None, parts: PartList::default() }
    }

    pub(crate) fn step(&self) -> Step {
        let start = self.parts.count() as u64 * self.part_bytes;
        if self.id.is_none() {
            Step::Create
        } else if start < self.body_bytes {
            Step::Part(start..self.body_bytes.min(start + self.part_bytes))
        } else {
            Step::Complete
        }
    }

    /// Returns the query string of the current step, in the form in which it is signed.
    pub(crate) fn query(&self) -> String {
        let id = self.id.as_deref().unwrap_or_default();
        match self.step() {
            Step::Create => "uploads=".to_owned(),
            Step::Part(_) => format!("partNumber={}&uploadId={id}", self.parts.count() + 1),
            Step::Complete => format!("uploadId={id}"),
        }
    }

    pub(crate) fn created(&mut self, id: &str) {
        self.id = Some(escape(id));
    }

    pub(crate) fn stored(&mut self, etag: &str, crc32: Option<&str>) {
        self.parts.push_with_checksum(etag, crc32.map(|value| ("ChecksumCRC32", value)));
    }

    /// Returns the body of the CompleteMultipartUpload request.
    pub(crate) fn document(&self) -> String {
        self.parts.document()
    }
}
