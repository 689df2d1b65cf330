//! Reads a version from the source and its copy from the destination, and compares them.

use super::Migration;
use super::copy::{ENCRYPTION, KMS_KEY, Links, has_kms_key, kept_headers};
use super::drive_reader::{TAGGING, unreadable};
use super::source::Reader;
use crate::ctl::copy_headers::{RETENTION, retained_until, tagging};
use crate::ctl::listing::Version;
use buckets_client::{AdminClientError, BodyBlocks, Response, S3Request};
use std::collections::BTreeSet;

impl<'a> Migration<'a> {
    /// Reads the copy back, and fails unless its headers, tags and bytes match the original. A dry run ignores
    /// tags and locks, because a real run has brought them up to date by now.
    pub(super) fn read_back(
        &self,
        links: &mut Links<'a>,
        path: &str,
        original: &Version,
        copy: &Version,
    ) -> Result<(), AdminClientError> {
        let expected = links.source.begin(path, original)?;
        let query = copy.query();
        let found = links.destination.begin(&S3Request {
            method: "GET",
            path,
            query: &query,
            ..S3Request::default()
        })?;
        if let Some(name) = differing_header(&expected, &found, !self.is_dry_run) {
            return Err(unreadable(format!("its copy has a different {name}")));
        }
        // If MinIO's drives have no redundant shard left, only the ETag reveals that a shard was decoded in
        // the wrong position. The byte comparison below would see the same wrong bytes on both sides.
        if expected.header(ENCRYPTION).is_none() && !has_kms_key(&found) {
            check_etag_of_parts(&links.source, original, &copy.etag)?;
        }
        let tags = |header: Option<(String, String)>| -> BTreeSet<String> {
            header.iter().flat_map(|(_, tags)| tags.split('&')).map(str::to_owned).collect()
        };
        if !self.is_dry_run
            && tags(links.source.tagging(path, original, &expected)?)
                != tags(tagging(self.destination, path, &query, &found)?)
        {
            return Err(unreadable(format!("its copy has a different {TAGGING}")));
        }
        self.compare_open_bodies(links)
    }

    /// Fails unless the copy has the bytes of the original.
    pub(super) fn read_both(
        &self,
        links: &mut Links<'a>,
        path: &str,
        original: &Version,
        copy: &Version,
    ) -> Result<(), AdminClientError> {
        links.source.begin(path, original)?;
        links.destination.begin(&S3Request {
            method: "GET",
            path,
            query: &copy.query(),
            ..S3Request::default()
        })?;
        self.compare_open_bodies(links)
    }

    fn compare_open_bodies(&self, links: &mut Links<'a>) -> Result<(), AdminClientError> {
        if have_same_bytes(&mut links.source, &mut links.destination, || self.is_stopped())? {
            Ok(())
        } else {
            Err(unreadable("its copy has other bytes"))
        }
    }
}

/// Fails if the multipart ETag `of_copy` contradicts the ETag of `original`, unless spare shards confirm the body.
pub(super) fn check_etag_of_parts(
    source: &Reader<'_>,
    original: &Version,
    of_copy: &str,
) -> Result<(), AdminClientError> {
    if !differ_in_content(&original.etag, of_copy) {
        return Ok(());
    }
    source
        .check_stored_form(original)
        .map_err(|why| unreadable(format!("its copy has another ETag, and {why}")))
}

/// Returns whether two multipart ETags have the same number of parts but different digests.
fn differ_in_content(one: &str, other: &str) -> bool {
    one.split_once('-')
        .zip(other.split_once('-'))
        .is_some_and(|(one, other)| one.1 == other.1 && one.0 != other.0)
}

/// Returns the name of a header that should have been copied from `original`, but is missing or different in
/// `copy`.
fn differing_header(original: &Response, copy: &Response, compares_locks: bool) -> Option<String> {
    let differs = |(name, value): &(String, String)| match name.as_str() {
        // The KMS key id is not compared, because servers format it differently.
        KMS_KEY => false,
        name if name.starts_with("x-amz-object-lock-") && !compares_locks => false,
        "x-amz-object-lock-legal-hold" if value == "OFF" => false,
        name if name == RETENTION[1] => {
            let until = |found| retained_until(found).map(|unix_ms| unix_ms / 1000);
            until(original).is_none() || until(copy) < until(original)
        }
        name => copy.header(name).map(str::trim) != Some(value.trim()),
    };
    kept_headers(original).into_iter().find(differs).map(|(name, _)| name)
}

/// Returns whether two bodies are identical. Reading stops at the first difference.
fn have_same_bytes(
    one: &mut impl BodyBlocks,
    other: &mut impl BodyBlocks,
    is_stopped: impl Fn() -> bool,
) -> Result<bool, AdminClientError> {
    let mut unmatched: &[u8] = &[];
    while !is_stopped() {
        let mut block = one.next_block()?;
        if block.is_empty() {
            return Ok(unmatched.is_empty() && other.next_block()?.is_empty());
        }
        while !block.is_empty() {
            if unmatched.is_empty() {
                unmatched = other.next_block()?;
            }
            let count = block.len().min(unmatched.len());
            if count == 0 || block[..count] != unmatched[..count] {
                return Ok(false);
            }
            (block, unmatched) = (&block[count..], &unmatched[count..]);
        }
    }
    Err(unreadable("interrupted"))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Text(std::str::Split<'static, char>);

    impl BodyBlocks for Text {
        fn next_block(&mut self) -> Result<&[u8], AdminClientError> {
            Ok(self.0.next().unwrap_or_default().as_bytes())
        }

        fn invalid(&self, what: String) -> AdminClientError {
            unreadable(what)
        }
    }

    #[test]
    fn bodies_are_compared_whatever_their_blocks_are() {
        let bodies = ["", "a", "abc", "a|bc", "ab|c", "ab|d", "abc|d", "a|bcd", "xbc"];
        for (one, other) in bodies.into_iter().flat_map(|one| bodies.map(|other| (one, other))) {
            let found = have_same_bytes(&mut Text(one.split('|')), &mut Text(other.split('|')), || false);
            assert_eq!(found.unwrap(), one.replace('|', "") == other.replace('|', ""), "{one} {other}");
        }
    }
}
