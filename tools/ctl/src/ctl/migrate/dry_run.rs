//! `bucketsctl migrate --dry-run`: finds the versions that cannot be copied.
//!
//! What must hold: the source receives the same kinds of requests as in a real run, and each body that would
//! be copied in one request is compared with the MD5 in its ETag, if the ETag looks like an MD5. Nothing is
//! written.

use super::Migration;
use super::compare::Step;
use super::copy::{ENCRYPTION, Links, Original, etag_of, etag_of_parts};
use super::source::Reader;
use crate::ctl::listing::Version;
use buckets_client::AdminClientError;
use std::sync::atomic::Ordering;

/// A copy that a real run would have made.
pub(super) struct Foreseen {
    pub(super) original: Version,
    /// The ETag that the copy would have, if it is a multipart object and is not encrypted.
    pub(super) etag_of_parts: Option<String>,
}

impl<'a> Migration<'a> {
    /// Reads and counts the versions that `step` would copy. An error contains the id of the failed version
    /// and the reason.
    pub(super) fn foresee(
        &self,
        links: &mut Links<'a>,
        path: &str,
        step: Step,
    ) -> Result<Vec<Foreseen>, (String, String)> {
        let mut copies = Vec::new();
        for version in step.missing {
            let original = Original { path, version: &version, current: None, is_moved: self.frees_source };
            let read = if original.is_in_parts() {
                self.read_parts(links, &original)
            } else {
                self.attempt(links, |links| self.read_whole(&mut links.source, &original)).map(|()| None)
            };
            let etag_of_parts = read.map_err(|error| (version.version_id.clone(), error.to_string()))?;
            self.tally.versions.fetch_add(1, Ordering::Relaxed);
            copies.push(Foreseen { original: version, etag_of_parts });
        }
        self.tally.deleted.fetch_add(u64::from(step.deletes), Ordering::Relaxed);
        Ok(copies)
    }

    fn read_whole(&self, source: &mut Reader<'_>, original: &Original<'_>) -> Result<(), AdminClientError> {
        let found = source.begin(original.path, original.version)?;
        original.describe(source, &found)?;
        let md5 = self.md5_unless_etag(source, original.version, &found)?;
        self.tally.false_etags.fetch_add(u64::from(md5.is_some()), Ordering::Relaxed);
        Ok(())
    }

    /// Reads a multipart object part by part, and returns the value for [`Foreseen::etag_of_parts`].
    fn read_parts(
        &self,
        links: &mut Links<'a>,
        original: &Original<'_>,
    ) -> Result<Option<String>, AdminClientError> {
        let Original { path, version, .. } = *original;
        let found = self.attempt(links, |links| links.source.head(path, version))?;
        self.retry(|| original.describe(&links.source, &found))?;
        let mut etags = Vec::new();
        let mut start = 0;
        for bytes in self.parts(links, original, &found)? {
            etags.push(self.attempt(links, |links| {
                links.source.begin_range(path, version, etag_of(&found), start..start + bytes)?;
                self.read_md5(&mut links.source).map(hex::encode)
            })?);
            start += bytes;
        }
        Ok(found.header(ENCRYPTION).is_none().then(|| etag_of_parts(&etags)))
    }
}
