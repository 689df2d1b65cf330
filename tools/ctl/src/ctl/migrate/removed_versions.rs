//! `bucketsctl migrate --delete-versions`: destroys the copies of versions that the source has removed.
//!
//! What must hold: a copy is destroyed only after the source has answered a request for its original with "no
//! such version", or has listed another version under the id `null`. A listing alone may omit versions.

use super::Migration;
use super::compare::Key;
use super::copy::Links;
use crate::ctl::listing::Version;
use buckets_client::{AdminClientError, S3Request};
use std::sync::atomic::Ordering;

impl<'a> Migration<'a> {
    /// Destroys `copies`, whose originals are missing from `there`, the source's listing of their key.
    pub(super) fn destroy_copies(
        &self,
        links: &mut Links<'a>,
        path: &str,
        there: &Key,
        copies: &[&Version],
    ) -> Result<(), String> {
        for copy in copies.iter().take_while(|_| !self.is_stopped()) {
            let id = copy.id_of_original();
            let destroyed = self.attempt(links, |links| {
                if !is_removed(links, path, there, id)? {
                    return Err(super::drive_reader::unreadable("the source has it, but did not list it"));
                }
                if !self.is_dry_run {
                    let query = copy.query();
                    links.destination.exchange(&S3Request {
                        method: "DELETE",
                        path,
                        query: &query,
                        ..S3Request::default()
                    })?;
                }
                Ok(())
            });
            destroyed.map_err(|error| format!("the copy of version {id} stays: {error}"))?;
            self.tally.deleted_versions.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

fn is_removed(links: &mut Links<'_>, path: &str, there: &Key, id: &str) -> Result<bool, AdminClientError> {
    if id == "null" && there.objects().iter().any(|version| version.version_id == id) {
        return Ok(true);
    }
    let found = links.source.begin(path, &Version { version_id: id.to_owned(), ..Version::default() });
    links.source.close();
    match found {
        Ok(_) => Ok(false),
        // Status 405 means that a delete marker has replaced the version `null`.
        Err(AdminClientError::Refused { status: 405, .. }) if id == "null" => Ok(true),
        Err(AdminClientError::Refused { status: 404, code, .. })
            if code == "NoSuchVersion" || code == "NoSuchKey" =>
        {
            Ok(true)
        }
        Err(error) => Err(error),
    }
}
