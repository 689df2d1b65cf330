//! Finds the keys that have changed since the time of a rewind, and the versions that matter for each key.

use super::Rewinder;
use crate::batch::job::Job;
use crate::batch::objects::{FOUND_MAX, Found, Item, object};
use crate::batch::record::Position;
use buckets_engine::api::{ETag, ListRequest, ListedVersion, ObjectSummary};
use buckets_engine::object::expiry_forecast::ExpiryForecast;
use buckets_s3_core::protocol::s3::error::S3Result;

/// The page size for listing the versions of one key.
const VERSIONS_MAX: usize = 200;

/// A version or a delete marker, as it was listed.
#[derive(Clone, Copy)]
pub(super) struct Version {
    pub(super) listed: ListedVersion,
    pub(super) etag: ETag,
    pub(super) modified_unix_ms: u64,
}

/// A summary of a key's versions, whose size does not depend on their number.
pub(super) struct History {
    /// The newest version or delete marker.
    pub(super) newest: Option<Version>,
    /// The newest version that is not a delete marker.
    pub(super) newest_object: Option<Version>,
    /// The version or delete marker that was current at the time of the rewind.
    pub(super) former: Option<Version>,
    /// When the oldest version or delete marker that is newer than `former` was written.
    pub(super) former_until_unix_ms: u64,
    pub(super) expiry: ExpiryForecast,
}

impl History {
    /// Takes the next older version into account. `at_unix_ms` is the time of the rewind.
    fn add(&mut self, summary: &ObjectSummary, at_unix_ms: u64) {
        let Some(listed) = summary.version else { return };
        let version = Version { listed, etag: summary.etag, modified_unix_ms: summary.modified_unix_ms };
        self.newest.get_or_insert(version);
        if !listed.is_delete_marker {
            self.newest_object.get_or_insert(version);
        }
        if version.modified_unix_ms <= at_unix_ms {
            self.former.get_or_insert(version);
        } else if self.former.is_none() {
            self.former_until_unix_ms = version.modified_unix_ms;
        }
        self.expiry.add(summary);
    }
}

impl Job<'_> {
    /// Lists the next keys whose newest version or delete marker is newer than `at_unix_ms`.
    pub(in crate::batch) async fn find_changed_keys(
        &self,
        position: &Position,
        at_unix_ms: u64,
    ) -> S3Result<Found> {
        let request = ListRequest {
            after: position.after.clone(),
            max_keys: FOUND_MAX,
            ..self.listing_of_versions(&self.task().objects.prefix)
        };
        let page = self.list_selected(&request).await?;
        let mut items: Vec<Item> = Vec::new();
        for version in page.entries.into_iter().filter_map(object) {
            match items.last_mut() {
                Some(item) if *item.key == *version.key => item.versions.push(version),
                _ => {
                    let key = version.key.to_string();
                    let next = Position { after: Some(key.clone()), ..Position::default() };
                    items.push(Item { key, fault: None, next, versions: vec![version] });
                }
            }
        }
        items.retain(|item| item.versions[0].modified_unix_ms > at_unix_ms);
        if let Some(last) = items.last_mut().filter(|last| page.next.as_ref() == Some(&last.key)) {
            // The page may end before the oldest version of its last key.
            last.versions.clear();
        }
        let is_last = page.next.is_none();
        Ok(Found { items, is_last, end: Position { after: page.next, ..Position::default() } })
    }

    fn listing_of_versions(&self, prefix: &str) -> ListRequest {
        let bucket = self.shared.store.cached_bucket(&self.task().objects.bucket);
        ListRequest {
            prefix: prefix.to_owned(),
            versions: true,
            // Lifecycle rules can select versions by their tags.
            with_metadata: bucket.is_none_or(|bucket| bucket.settings.lifecycle.is_some()),
            ..ListRequest::default()
        }
    }
}

impl Rewinder<'_> {
    /// Summarizes the versions of a key, and lists them first if `item` does not have them.
    pub(super) async fn history(&self, item: &Item) -> S3Result<History> {
        let at_unix_ms = self.settings.at_unix_ms;
        let mut history = History {
            newest: None,
            newest_object: None,
            former: None,
            former_until_unix_ms: 0,
            expiry: self.forecast.clone(),
        };
        if !item.versions.is_empty() {
            item.versions.iter().for_each(|version| history.add(version, at_unix_ms));
            return Ok(history);
        }
        let mut request = ListRequest { max_keys: VERSIONS_MAX, ..self.job.listing_of_versions(&item.key) };
        loop {
            let page = self.job.list_page(&request).await?;
            for version in page.entries.into_iter().filter_map(object).filter(|found| *found.key == *item.key)
            {
                history.add(&version, at_unix_ms);
            }
            // The listing is by prefix, and so continues with longer keys.
            if page.next.as_ref() != Some(&item.key) || page.next_version.is_none() {
                return Ok(history);
            }
            request.after = page.next;
            request.after_version = page.next_version;
        }
    }
}
