//! Recognizes a migrated bucket by its objects, which needs neither a record nor admin permissions.

use super::listing::{Listing, Page, Version};
use buckets_client::{AdminClient, AdminClientError};
use buckets_client_protocol::listing;

/// Returns whether a bucket has objects that have `migrated_from` metadata or are older than the bucket.
pub(super) fn has_migrated_objects(client: &AdminClient, bucket: &str) -> Result<bool, AdminClientError> {
    let buckets = match client.send("GET", "/", &[], b"") {
        Err(AdminClientError::Refused { code, .. }) if code == "AccessDenied" => Vec::new(),
        buckets => buckets?,
    };
    let entry = listing::buckets(&buckets).into_iter().flatten().find(|(name, _)| name == bucket);
    let created = entry.and_then(|(_, created)| created).unwrap_or_default();
    // Truncates the bucket's creation time to whole seconds, because times in listings may have no fraction.
    let second = created.split(['.', 'Z']).next().unwrap_or_default();
    let is_migrated =
        |object: &Version| object.migrated_from.is_some() || object.last_modified.as_str() < second;
    let listing = Listing { bucket, has_metadata: true, ..Listing::default() };
    let mut marker = None;
    loop {
        let page = Page::fetch(client, &listing, marker.as_ref())?;
        let is_found = page.versions.iter().any(is_migrated);
        if is_found || page.next.is_none() {
            return Ok(is_found);
        }
        marker = page.next;
    }
}
