//! Copies the bodies whose ETags look like an MD5, but are not the MD5 of the body.
//!
//! MinIO with `--no-compat` makes up random ETags. Until February 2021, the ETag of a compressed object was the MD5
//! of the compressed stream.
//!
//! What must hold: a body that does not match its ETag is kept only if two reads yield the same MD5, and if there is
//! evidence against damage at the source, which both reads would see. For a server, [`FalseETags`] has the rule. On
//! MinIO's drives, the checksums of the stored form must confirm the body.

use super::Migration;
use super::copy::{Links, Original, stated_md5};
use super::drive_reader::unreadable;
use super::source::Reader;
use crate::ctl::listing::Version;
use buckets_admin_api::FalseETags;
use buckets_client::{AdminClientError, BodyBlocks, Response};
use buckets_engine::api::ChecksumAlgorithm;
use buckets_engine::digest::ChecksumHasher;
use buckets_text::date::parse_rfc3339;
use std::sync::atomic::Ordering;

const UNEXPLAINED: &str =
    "it may be damaged at the source; replace it there, or copy it as it is with --accept-etag-mismatch";

impl<'a> Migration<'a> {
    /// Returns the ETags of the source server that may be false.
    pub(super) fn false_etags(&self) -> Result<Option<FalseETags>, AdminClientError> {
        if self.accepts_etag_mismatch {
            return Ok(Some(FalseETags::All));
        }
        Ok(self.server_identity(self.source.server()?)?.false_etags)
    }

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
    /// another MD5, and fails if the body may then be damaged.
    pub(super) fn md5_unless_etag(
        &self,
        source: &mut Reader<'_>,
        version: &Version,
        found: &Response,
    ) -> Result<Option<Vec<u8>>, AdminClientError> {
        let md5 = self.read_md5(source)?;
        let Some(stated) = stated_md5(found).filter(|stated| *stated != md5) else { return Ok(None) };
        let doubt = match source {
            Reader::Drives(_) => source.check_stored_form(version).err().map(|why| why.to_string()),
            Reader::Server(..) => {
                let modified = parse_rfc3339(&version.last_modified).unwrap_or(0).max(0).cast_unsigned();
                let is_false = self.false_etags()?.is_some_and(|kinds| kinds.include(&stated, modified));
                (!is_false).then(|| UNEXPLAINED.to_owned())
            }
        };
        if let Some(why) = doubt {
            return Err(unreadable(format!(
                "its bytes do not have the MD5 that its ETag specifies, and {why}"
            )));
        }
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
