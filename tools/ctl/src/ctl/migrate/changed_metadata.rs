//! Finds the objects whose metadata MinIO has replaced without giving them a new time or ETag.
//!
//! When a client copies an object onto itself, MinIO's FS mode rewrites only the object's `fs.json`. The copy then
//! still names its original correctly, so the metadata itself has to be compared.
//!
//! What must hold: listings only select the candidates. The headers of both sides decide.

use super::Migration;
use super::attributes::attributes_of;
use super::compare::{Key, Step, second};
use super::copy::Links;
use super::key_plan::Mode;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::Version;
use buckets_client::{AdminClientError, S3Request};

impl<'a> Migration<'a> {
    /// Returns the current object in `there` if the listings leave open that its copy in `here` has other metadata.
    /// The key must need no other work. In a bucket with versioning, new metadata makes a new version.
    pub(super) fn may_differ_in_metadata<'k>(
        &self,
        (bucket, mode): (&SourceBucket, Mode),
        there: &'k Key,
        here: &Key,
    ) -> Option<&'k Version> {
        let (original, copy) = there.current().zip(here.current())?;
        let is_unchanged_copy = match mode {
            Mode::Copy | Mode::Compare => copy.follows_source(),
            // An imported object keeps its time, and gets another time if a client replaces its metadata.
            Mode::CatchUp(_) => {
                copy.etag == original.etag && second(&copy.last_modified) == second(&original.last_modified)
            }
        };
        if !bucket.is_of_minio() || bucket.has_versions() || !is_unchanged_copy {
            return None;
        }
        let may_differ = match (&original.attributes, &copy.attributes) {
            (Some(there), Some(here)) => !there.has_metadata_of(here),
            _ => self.is_final,
        };
        may_differ.then_some(original)
    }

    /// Returns the step that copies the current object again, if its copy has other metadata.
    pub(super) fn step_for_metadata(
        &self,
        links: &mut Links<'a>,
        (bucket, mode): (&SourceBucket, Mode),
        path: &str,
        there: &Key,
        here: &Key,
    ) -> Result<Option<Step>, AdminClientError> {
        let Some(original) = self.may_differ_in_metadata((bucket, mode), there, here) else {
            return Ok(None);
        };
        let head = S3Request { method: "HEAD", path, ..S3Request::default() };
        let is_same = self.attempt(links, |links| {
            let there = attributes_of(&links.source.head(path, original)?, None);
            Ok(there.has_metadata_of(&attributes_of(&links.destination.exchange(&head)?, None)))
        })?;
        Ok((!is_same).then(|| Step { missing: vec![original.clone()], deletes: false, is_repeated: true }))
    }
}
