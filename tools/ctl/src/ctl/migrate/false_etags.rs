//! Copies the bodies whose ETags look like an MD5, but are not the MD5 of the body.
//!
//! MinIO with `--no-compat` makes up random ETags. Until February 2021, the ETag of a compressed object was the MD5
//! of the compressed stream. Nothing in a response tells such an ETag from a true one.
//!
//! What must hold: a body that does not match its ETag is kept only if two reads yield the same MD5. On MinIO's
//! drives, where two reads would see the same damage, the checksums of the stored form must confirm the body, too.

use super::Migration;
use super::copy::{Links, Original, stated_md5};
use super::drive_reader::unreadable;
use super::source::Reader;
use crate::ctl::listing::Version;
use buckets_client::{AdminClientError, BodyBlocks, Response};
use buckets_engine::api::ChecksumAlgorithm;
use buckets_engine::digest::ChecksumHasher;
use std::sync::atomic::Ordering;

impl<'a> Migration<'a> {
    /// Copies a body in one request, which the destination checks against the ETag or against an earlier read.
    pub(super) fn copy_checked(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
    ) -> Result<String, AdminClientError> {
        if !links.expects_false_etag {
            match self.attempt(links, |links| self.copy_whole(links, original, None)) {
                Err(AdminClientError::Refused { code, .. }) if code == "BadDigest" => {}
                copied => return copied,
            }
        }
        let md5 = self.attempt(links, |links| {
            let found = links.source.begin(original.path, original.version)?;
            self.md5_unless_etag(&mut links.source, original.version, &found)
        })?;
        links.expects_false_etag = md5.is_some();
        let etag = self.attempt(links, |links| self.copy_whole(links, original, md5.as_deref()))?;
        self.tally.false_etags.fetch_add(u64::from(md5.is_some()), Ordering::Relaxed);
        Ok(etag)
    }

    /// Reads the body that `source` has opened with the response `found`. Returns the body's MD5 if the ETag states
    /// another MD5.
    pub(super) fn md5_unless_etag(
        &self,
        source: &mut Reader<'_>,
        version: &Version,
        found: &Response,
    ) -> Result<Option<Vec<u8>>, AdminClientError> {
        let md5 = self.read_md5(source)?;
        if stated_md5(found).is_none_or(|stated| stated == md5) {
            return Ok(None);
        }
        source.check_stored_form(version).map_err(|why| {
            unreadable(format!("its bytes do not have the MD5 that its ETag specifies, and {why}"))
        })?;
        Ok(Some(md5))
    }

    /// Reads the body that `source` has opened, and returns its MD5. Only a dry run counts the bytes as copied.
    pub(super) fn read_md5(&self, source: &mut Reader<'_>) -> Result<Vec<u8>, AdminClientError> {
        let mut md5 = ChecksumHasher::new(ChecksumAlgorithm::Md5);
        loop {
            let block = source.next_block()?;
            if block.is_empty() {
                return Ok(md5.finish());
            }
            self.pass(if self.is_dry_run { block.len() } else { 0 }).map_err(unreadable)?;
            md5.update(block);
        }
    }
}
