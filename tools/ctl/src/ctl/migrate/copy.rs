//! Copies one version of an object, and deletes objects that were deleted at the source.
//!
//! What must hold:
//! - A version is written only if the destination's current object is still the one that was listed, or the
//!   one that this run wrote last.
//! - A body that is copied in one request becomes an object only if it matches the MD5 ETag or checksum that
//!   the source reports, if the source reports one. [`false_etags`](super::false_etags) has the exception.
//! - A multipart copy is completed only if its ETag equals the source's ETag, or if two reads of the source
//!   yield the same ETag. Copies with SSE-KMS are exempt from this check.
//! - A file for which no ETag is known is read once, and each request has a checksum of what was read.
//! - No whole body is held in memory.

use super::Migration;
use super::source::Reader;
use super::trailer::forward_checked;
use crate::ctl::copy_headers::{Headers, RETENTION, borrowed, is_metadata, retained_until};
use crate::ctl::listing::Version;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_client::{AdminClientError, BodyBlocks, Response, S3Connection, S3Request};
use buckets_client_protocol::{PartList, element};
use buckets_engine::api::{ChecksumAlgorithm, MIGRATED_FROM};
use buckets_engine::digest::ChecksumHasher;
use jiff::Timestamp;

/// The largest body of one request.
const PUT_BYTES_MAX: u64 = 5 << 30;
/// The minimum size of every part of a multipart upload except the last.
const PART_BYTES_MIN: u64 = 5 << 20;
const PARTS_MAX: u64 = 10_000;
/// The part size for objects whose original part sizes are unknown or are not valid for an upload.
const NEW_PART_BYTES: u64 = 64 << 20;

/// Headers that are copied from the original in addition to its metadata.
const KEPT_HEADERS: [&str; 6] = [
    "x-amz-object-lock-legal-hold",
    RETENTION[0],
    RETENTION[1],
    ENCRYPTION,
    KMS_KEY,
    "x-amz-website-redirect-location",
];
pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub(super) const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// One worker thread's connections to the source and the destination.
pub(super) struct Links<'a> {
    pub(super) source: Reader<'a>,
    pub(super) destination: S3Connection<'a>,
    /// Whether the last body that was copied in one request did not match its ETag. The next body is then hashed
    /// before it is sent, which saves a request that would probably fail.
    pub(super) expects_false_etag: bool,
}

/// A version to copy. Its key is the same on both sides.
pub(super) struct Original<'o> {
    /// `/BUCKET/KEY`, escaped.
    pub(super) path: &'o str,
    pub(super) version: &'o Version,
    /// The ETag that the destination's current object is expected to have, or `None` if the destination is
    /// expected to have no current object.
    pub(super) current: Option<&'o str>,
    /// Whether the original is removed from the source after it is copied (`--free-source`).
    pub(super) is_moved: bool,
}

impl<'a> Migration<'a> {
    /// Creates the connections for one thread. Each is opened by its first request.
    pub(super) fn links(&self) -> Links<'a> {
        Links {
            source: self.source.reader(),
            destination: S3Connection::new(self.destination),
            expects_false_etag: false,
        }
    }

    /// Deletes the destination's object if it has this ETag, after confirming that the source has no such
    /// key. In a versioned bucket, this adds a delete marker.
    pub(super) fn delete(
        &self,
        links: &mut Links<'a>,
        path: &str,
        etag: &str,
    ) -> Result<(), AdminClientError> {
        if self.is_at_source(links, path)? {
            return Err(links.source.invalid("it has an object that it did not list".to_owned()));
        }
        let etag = format!("\"{etag}\"");
        let mut headers = vec![("if-match", etag.as_str())];
        // With this header, a destination that behaves like MinIO takes the key's slashes literally.
        headers.extend(path.contains("//").then_some((MIGRATED_FROM, "deleted")));
        let delete = S3Request { method: "DELETE", path, headers: &headers, ..S3Request::default() };
        match self.attempt(links, |links| links.destination.exchange(&delete)) {
            // The object is already gone, for example because an earlier attempt succeeded but its response
            // was lost.
            Err(AdminClientError::Refused { status: 404, .. }) => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    /// Whether the source has a current object with this key.
    pub(super) fn is_at_source(&self, links: &mut Links<'a>, path: &str) -> Result<bool, AdminClientError> {
        self.attempt(links, |links| links.source.has_object(path))
    }

    /// Retries `request` with `Migration::retry`. After each error, the connections to the source and the
    /// destination are closed, and the next request reopens them.
    pub(super) fn attempt<T>(
        &self,
        links: &mut Links<'a>,
        request: impl Fn(&mut Links<'a>) -> Result<T, AdminClientError>,
    ) -> Result<T, AdminClientError> {
        self.retry(|| {
            request(links).inspect_err(|_| {
                links.source.close();
                links.destination.close();
            })
        })
    }

    /// Copies a version, provided that the destination still matches `original.current`. Returns the ETag of
    /// the copy.
    pub(super) fn copy(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
    ) -> Result<String, AdminClientError> {
        let error = match self.write_copy(links, original) {
            Err(error) => error,
            copied => return copied,
        };
        // An attempt may have succeeded although its response was lost, so check whether the copy exists.
        let head = S3Request { method: "HEAD", path: original.path, ..S3Request::default() };
        let is_written = |name: &str| {
            if original.is_moved {
                name == original.version.moved_name()
            } else {
                original.version.has_name(name)
            }
        };
        match self.attempt(links, |links| links.destination.exchange(&head)) {
            Ok(found) if found.header(MIGRATED_FROM).is_some_and(is_written) => {
                Ok(etag_of(&found).to_owned())
            }
            _ => Err(error),
        }
    }

    /// Like [`Migration::copy`], but does not search for the copy after an error. That search would mistake an
    /// earlier copy of the same version for the new copy.
    pub(super) fn write_copy(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
    ) -> Result<String, AdminClientError> {
        if original.is_in_parts() {
            self.copy_in_parts(links, original)
        } else {
            self.copy_checked(links, original)
        }
    }

    /// Copies a body in one request. The body must have the MD5 `md5`, or by default the MD5 in its ETag.
    pub(super) fn copy_whole(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
        md5: Option<&[u8]>,
    ) -> Result<String, AdminClientError> {
        let path = original.path;
        let found = links.source.begin(path, original.version)?;
        let mut headers = original.describe(&links.source, &found)?;
        headers.push(original.condition());
        let checksums = checksums(&found, md5);
        let has_checksum = !checksums.is_empty();
        headers.extend(checksums);
        let headers = borrowed(&headers);
        let put = S3Request { method: "PUT", path, headers: &headers, ..S3Request::default() };
        let length = original.length(&found);
        Ok(etag_of(&self.send_body(links, &put, length, has_checksum)?).to_owned())
    }

    /// Sends `put` with the body that the source has opened. A file gets a checksum in a trailer, unless `put`
    /// already `has_checksum`.
    fn send_body(
        &self,
        links: &mut Links<'a>,
        put: &S3Request<'_>,
        length: u64,
        has_checksum: bool,
    ) -> Result<Response, AdminClientError> {
        let pass = |bytes| self.pass(bytes);
        if self.source.has_files() && !has_checksum && length > 0 {
            forward_checked(&mut links.destination, put, &mut links.source, length, pass)
        } else {
            links.destination.forward(put, &mut links.source, length, pass)
        }
    }

    /// Copies a body with a multipart upload. The original part sizes are used where possible, so that the
    /// ETag stays the same.
    fn copy_in_parts(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
    ) -> Result<String, AdminClientError> {
        let found = self.attempt(links, |links| links.source.head(original.path, original.version))?;
        let parts = self.parts(links, original, &found)?;
        let mut expected = etag_of(&found).to_owned();
        for _ in 0..2 {
            match self.upload(links, original, &found, &parts, &expected)? {
                Ok(copied) => return Ok(copied),
                // Some servers compute ETags differently. In that case the body is copied a second time, and
                // both reads must yield the same ETag.
                Err(computed) => expected = computed,
            }
        }
        Err(links.source.invalid("an object had other bytes when it was read again".to_owned()))
    }

    /// Returns the part sizes with which an object was uploaded. Chooses new sizes if the source does not
    /// report the original ones, or if they are not valid for an upload.
    pub(super) fn parts(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
        found: &Response,
    ) -> Result<Vec<u64>, AdminClientError> {
        let count = etag_of(found).rsplit_once('-').and_then(|(_, count)| count.parse::<u64>().ok());
        let count = count.filter(|count| *count <= PARTS_MAX).unwrap_or(0);
        let mut parts = Vec::new();
        for number in 1..=count {
            match self
                .attempt(links, |links| links.source.part_bytes(original.path, original.version, number))?
            {
                Some(bytes) => parts.push(bytes),
                None => break,
            }
        }
        let can_be_uploaded = parts.split_last().is_some_and(|(last, others)| {
            (1..=PUT_BYTES_MAX).contains(last)
                && others.iter().all(|bytes| (PART_BYTES_MIN..=PUT_BYTES_MAX).contains(bytes))
        });
        let length = original.length(found);
        let is_complete = parts.len() as u64 == count && parts.iter().sum::<u64>() == length;
        Ok(if can_be_uploaded && is_complete { parts } else { new_parts(length) })
    }

    /// Uploads an object in parts. The inner result is `Ok` with the ETag of the copy. If the ETag computed
    /// from the parts differs from `expected`, the upload is aborted and the inner result is `Err` with the
    /// computed ETag. The ETags are not compared if the copy uses SSE-KMS, or if the original has no ETag.
    fn upload(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
        found: &Response,
        parts: &[u64],
        expected: &str,
    ) -> Result<Result<String, String>, AdminClientError> {
        let path = original.path;
        let headers = self.retry(|| original.describe(&links.source, found))?;
        let query = [("uploads", "")];
        let headers = borrowed(&headers);
        let create =
            S3Request { method: "POST", path, query: &query, headers: &headers, ..S3Request::default() };
        let created = self.attempt(links, |links| links.destination.exchange(&create))?;
        let id = element(&created.body, "UploadId");
        let id = id.ok_or_else(|| self.destination.answer("it does not name the new upload".to_owned()))?;
        let uploaded = self.upload_parts(links, original, found, parts, &id).and_then(|etags| {
            let computed = etag_of_parts(&etags);
            if computed == expected || has_kms_key(&created) || links.source.lacks_etag(original.version) {
                self.complete(original, &id, &etags).map(Ok)
            } else {
                Ok(Err(computed))
            }
        });
        if !matches!(uploaded, Ok(Ok(_))) {
            // Aborts the multipart upload. A failure of the abort is ignored, because by default the
            // destination removes incomplete uploads after seven days.
            drop(self.destination.send("DELETE", path, &[("uploadId", id.as_str())], b""));
        }
        uploaded
    }

    /// Copies each part from the source into the upload `id`, and returns the ETags of the parts.
    fn upload_parts(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
        found: &Response,
        parts: &[u64],
        id: &str,
    ) -> Result<Vec<String>, AdminClientError> {
        let path = original.path;
        let mut etags = Vec::new();
        let mut start = 0_u64;
        for (at, &bytes) in parts.iter().enumerate() {
            let range = start..start + bytes;
            start += bytes;
            let number = (at + 1).to_string();
            let query = [("partNumber", number.as_str()), ("uploadId", id)];
            let put = S3Request { method: "PUT", path, query: &query, ..S3Request::default() };
            let written = self.attempt(links, |links| {
                links.source.begin_range(path, original.version, etag_of(found), range.clone())?;
                self.send_body(links, &put, bytes, false)
            });
            etags.push(etag_of(&written?).to_owned());
        }
        Ok(etags)
    }

    /// Completes the multipart upload and returns the object's ETag. The request is idempotent, so it can be
    /// retried.
    fn complete(
        &self,
        original: &Original<'_>,
        id: &str,
        etags: &[String],
    ) -> Result<String, AdminClientError> {
        let document = etags.iter().collect::<PartList>().document();
        let headers = [original.condition()];
        let query = [("uploadId", id)];
        let headers = borrowed(&headers);
        self.retry(|| {
            let client = self.destination;
            let answer = client.send_with("POST", original.path, &query, &headers, document.as_bytes())?;
            // CompleteMultipartUpload can return an error in the body of a 200 response, so a missing ETag
            // counts as a failure.
            let etag = element(&answer, "ETag").ok_or_else(|| client.refusal(500, &answer))?;
            Ok(etag.trim_matches('"').to_owned())
        })
    }
}

impl Original<'_> {
    /// Returns whether this version is copied with a multipart upload.
    pub(super) fn is_in_parts(&self) -> bool {
        let bytes = self.version.size.unwrap_or_default();
        // The ETag of a multipart object ends with `-` and the number of parts.
        bytes > PUT_BYTES_MAX || (bytes > 0 && self.version.etag.contains('-'))
    }

    /// Returns the headers for the copy: the original's metadata, tags and object locks, and the name that
    /// identifies the original.
    pub(super) fn describe(
        &self,
        source: &Reader<'_>,
        found: &Response,
    ) -> Result<Headers, AdminClientError> {
        let mut headers = kept_headers(found);
        headers.push((MIGRATED_FROM.to_owned(), self.name_for_copy(found)));
        headers.extend(source.tagging(self.path, self.version, found)?);
        Ok(headers)
    }

    /// Returns the size of the body in the response `found`. A chunked response states no size, so the listed
    /// size is the fallback.
    fn length(&self, found: &Response) -> u64 {
        found.stated_length().or(self.version.size).unwrap_or_default()
    }

    /// Returns the original's name to store with the copy, using the size in the response `found`. In an
    /// unversioned bucket, the object may have been replaced since it was listed. With the listed size, the
    /// copy would then look as if a client had appended to it.
    fn name_for_copy(&self, found: &Response) -> String {
        let version = Version { size: Some(self.length(found)), ..self.version.clone() };
        if self.is_moved { version.moved_name() } else { version.copied_name() }
    }

    /// Returns the precondition header which requires that the destination still has the object `current`, or
    /// still has no object.
    fn condition(&self) -> (String, String) {
        match self.current {
            Some(etag) => ("if-match".to_owned(), format!("\"{etag}\"")),
            None => ("if-none-match".to_owned(), "*".to_owned()),
        }
    }
}

/// Returns the headers of the original that are carried over to its copy.
pub(super) fn kept_headers(found: &Response) -> Headers {
    let is_kept = |(name, _): &&(String, String)| KEPT_HEADERS.contains(&name.as_str()) || is_metadata(name);
    let mut headers: Headers = found.headers.iter().filter(is_kept).cloned().collect();
    if retained_until(found).is_some_and(|until| until <= Timestamp::now().as_millisecond()) {
        // An expired retention is dropped, because the destination would reject it.
        headers.retain(|(name, _)| !RETENTION.contains(&name.as_str()));
    }
    headers
}

fn new_parts(bytes: u64) -> Vec<u64> {
    let part_bytes = NEW_PART_BYTES.max(bytes.div_ceil(PARTS_MAX));
    (0..bytes.div_ceil(part_bytes)).map(|part| part_bytes.min(bytes - part * part_bytes)).collect()
}

/// Returns the ETag of a response, without quotes.
pub(super) fn etag_of(answer: &Response) -> &str {
    answer.header("etag").unwrap_or_default().trim_matches('"')
}

/// Computes the ETag of a multipart object from the ETags of its parts.
pub(super) fn etag_of_parts(etags: &[String]) -> String {
    let mut md5 = ChecksumHasher::new(ChecksumAlgorithm::Md5);
    for etag in etags {
        // An ETag that is not a hex digest still identifies its part, so its text is hashed instead.
        md5.update(&hex::decode(etag).unwrap_or_else(|_| etag.clone().into_bytes()));
    }
    format!("{}-{}", hex::encode(md5.finish()), etags.len())
}

/// Returns whether the object is encrypted with SSE-KMS, in which case its ETag does not depend on the body
/// alone.
pub(super) fn has_kms_key(found: &Response) -> bool {
    found.header(ENCRYPTION).is_some_and(|method| method.starts_with("aws:kms"))
}

/// Returns the MD5 of the body, if the response's ETag is a plain MD5.
pub(super) fn stated_md5(found: &Response) -> Option<Vec<u8>> {
    hex::decode(etag_of(found)).ok().filter(|md5| md5.len() == 16 && !has_kms_key(found))
}

/// Returns the checksums that the source reports for a whole body, as headers for an upload. `md5` replaces the
/// MD5 in the ETag.
fn checksums(found: &Response, md5: Option<&[u8]>) -> Headers {
    let is_checksum = |(name, value): &&(String, String)| {
        name.starts_with("x-amz-checksum-") && name != "x-amz-checksum-type" && !value.contains('-')
    };
    let mut checksums: Headers = found.headers.iter().find(is_checksum).cloned().into_iter().collect();
    let md5 = md5.map(<[u8]>::to_vec).or_else(|| stated_md5(found));
    checksums.extend(md5.map(|md5| ("content-md5".to_owned(), STANDARD.encode(md5))));
    checksums
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_etag_of_parts_is_the_md5_of_theirs() {
        // Of two parts with the bytes `a` and `b`.
        let etags =
            ["0cc175b9c0f1b6a831c399e269772661", "92eb5ffee6ae2fec3ad71c777531578f"].map(str::to_owned);
        assert_eq!(etag_of_parts(&etags), "96e024ba2074fe77e8e965ba43a704be-2");
    }

    #[test]
    fn a_copy_names_the_size_that_it_has() {
        let version = Version { size: Some(7), etag: "e".to_owned(), ..Version::default() };
        let original = Original { path: "/b/a", version: &version, current: None, is_moved: false };
        let headers = vec![("content-length".to_owned(), "9".to_owned())];
        let found = Response { status: 200, length: 9, headers, body: Vec::new() };
        assert_eq!(original.name_for_copy(&found), "9///copied/e");
    }

    #[test]
    fn new_parts_cover_the_object() {
        for bytes in [1, NEW_PART_BYTES, NEW_PART_BYTES + 1, 50 << 40] {
            let parts = new_parts(bytes);
            assert!(parts.len() as u64 <= PARTS_MAX && !parts.contains(&0), "{bytes}");
            assert_eq!(parts.iter().sum::<u64>(), bytes);
        }
    }
}
