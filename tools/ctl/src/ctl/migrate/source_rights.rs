//! Finds out what the keys for the source may read. A server leaves tags and locks out of its listings and
//! headers, without an error, if the caller may not read them.

use super::Migration;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::Version;
use buckets_client::AdminClientError;
use buckets_client::sigv4::escape_path;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

const TAGGING: &str = "tagging";
const HIDDEN_LOCKS: &str = "the keys for the source may not read its retentions or legal holds, so the copies may lack them; \
                            allow s3:GetObjectRetention and s3:GetObjectLegalHold";

/// Whether the source shows a subresource of objects, by bucket and subresource.
#[derive(Default)]
pub(super) struct SourceRights(Mutex<HashMap<(String, &'static str), bool>>);

impl SourceRights {
    fn lock(&self) -> MutexGuard<'_, HashMap<(String, &'static str), bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that the listing of `bucket` has left out the tags of a version.
    pub(super) fn note_hidden_tags(&self, bucket: &SourceBucket) {
        self.lock().insert((bucket.name.clone(), TAGGING), false);
    }
}

impl Migration<'_> {
    /// Returns whether the source shows the tags of the objects in `bucket`, of which `version` is one.
    pub(super) fn are_tags_shown(&self, bucket: &SourceBucket, version: &Version) -> bool {
        self.may_read(bucket, version, TAGGING).unwrap_or(false)
    }

    /// Reports `bucket` if the headers of its objects, of which `version` is one, may lack their locks.
    pub(super) fn check_locks_are_shown(
        &self,
        bucket: &SourceBucket,
        version: &Version,
    ) -> Result<(), AdminClientError> {
        if bucket.has_object_lock()
            && !(self.may_read(bucket, version, "retention")?
                && self.may_read(bucket, version, "legal-hold")?)
        {
            self.report(&bucket.name, HIDDEN_LOCKS);
        }
        Ok(())
    }

    /// Requests a subresource of `version`, unless the source has answered that for another object of `bucket`.
    fn may_read(
        &self,
        bucket: &SourceBucket,
        version: &Version,
        subresource: &'static str,
    ) -> Result<bool, AdminClientError> {
        let name = (bucket.name.clone(), subresource);
        if let Some(known) = self.source_rights.lock().get(&name) {
            return Ok(*known);
        }
        let client = self.source.server()?;
        let path = escape_path(&format!("/{}/{}", bucket.name, version.key));
        let query = [&version.query()[..], &[(subresource, "")]].concat();
        let is_allowed = match self.retry(|| client.send("GET", &path, &query, b"")) {
            Err(AdminClientError::Refused { status: 403, .. }) => false,
            // Servers check the permission before they look for the object or its lock.
            Ok(_) | Err(AdminClientError::Refused { status: 400 | 404 | 405 | 501, .. }) => true,
            Err(error) => return Err(error),
        };
        Ok(*self.source_rights.lock().entry(name).or_insert(is_allowed))
    }
}
