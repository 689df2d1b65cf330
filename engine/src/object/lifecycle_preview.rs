//! Counts what new lifecycle rules would remove, before they are set.
//!
//! What must hold: nothing is changed, and the rules are evaluated by the same functions as in `partition/lifecycle`.

use super::store::Store;
use crate::api::{
    BucketDocument, ListEntry, ListRequest, ListUploadsRequest, ObjectError, ObjectSummary, TAGGING,
};
use crate::records::lifecycle_rules::{Calendar, Lifecycle, LifecycleRule, Subject};
use buckets_env::Instant;
use std::time::Duration;

/// A client is waiting for the preview, so counting stops after this time and a partial result is returned.
const COUNTING_TIME_MAX: Duration = Duration::from_secs(5);
const PAGE_ENTRIES: usize = 1000;

/// Counts of the data that new lifecycle rules would remove earlier than the bucket's current rules. Locked
/// versions are counted, although they would not be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovalPreview {
    /// The data that would be due for removal immediately.
    pub at_once: RemovalCounts,
    /// The existing data that would become due for removal later.
    pub later: RemovalCounts,
    /// Whether a part of the bucket was not counted.
    pub is_partial: bool,
}

/// The amount of data that lifecycle rules would remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovalCounts {
    /// Current objects.
    pub objects: u64,
    /// Noncurrent versions, without delete markers.
    pub old_versions: u64,
    /// Incomplete uploads.
    pub uploads: u64,
    /// The total size of the objects and versions, in bytes.
    pub bytes: u64,
    /// The key of one of the objects or versions.
    pub example_key: Option<String>,
}

/// Compares the current and the new lifecycle rules, one version or upload at a time.
struct Comparison<'a> {
    present: &'a Lifecycle,
    new: &'a Lifecycle,
    calendar: Calendar,
    now_unix_ms: u64,
    deadline: Instant,
    /// When the previous (newer) version in the listing was written, in Unix milliseconds.
    newer_written_unix_ms: u64,
    /// The number of noncurrent versions of the current key that were listed so far, excluding delete
    /// markers.
    newer_versions: u32,
    preview: RemovalPreview,
}

impl Comparison<'_> {
    /// Returns the counters for an item whose expiry time under a set of rules is given by `due`. Returns
    /// `None` unless the new rules remove the item earlier than the current rules.
    fn counts_for(&mut self, due: impl Fn(&Lifecycle) -> Option<u64>) -> Option<&mut RemovalCounts> {
        let new_due = due(self.new)?.max(self.now_unix_ms);
        if due(self.present).is_some_and(|present_due| present_due <= new_due) {
            return None;
        }
        Some(if new_due == self.now_unix_ms { &mut self.preview.at_once } else { &mut self.preview.later })
    }

    /// Counts one version. Versions must be added in listing order.
    fn add_version(&mut self, version: &ObjectSummary) {
        let is_current = version.version.is_none_or(|listed| listed.is_latest);
        let replaced_unix_ms = std::mem::replace(&mut self.newer_written_unix_ms, version.modified_unix_ms);
        if is_current {
            self.newer_versions = 0;
        }
        if version.version.is_some_and(|listed| listed.is_delete_marker) {
            return;
        }
        let newer = self.newer_versions;
        self.newer_versions = newer.saturating_add(u32::from(!is_current));
        let tagging = version.headers.iter().find(|(name, _)| name == TAGGING).map(|(_, tags)| tags.as_str());
        let subject = Subject {
            key: &version.key,
            size: version.size,
            tagging,
            modified_unix_ms: version.modified_unix_ms,
        };
        let calendar = self.calendar;
        let due = |rules: &Lifecycle| {
            if is_current {
                rules.expires(&subject, calendar).map(|(at, _)| at)
            } else {
                rules.noncurrent_expires(&subject, replaced_unix_ms, newer, calendar)
            }
        };
        let Some(counts) = self.counts_for(due) else { return };
        counts.objects += u64::from(is_current);
        counts.old_versions += u64::from(!is_current);
        counts.bytes += version.size;
        counts.example_key.get_or_insert_with(|| version.key.to_string());
    }
}

/// The prefixes of the keys that these rules apply to. None of the returned prefixes begins with another one.
fn prefixes_of<'a>(rules: impl Iterator<Item = &'a LifecycleRule>) -> Vec<&'a str> {
    let mut prefixes: Vec<&str> = rules.map(|rule| rule.filter.prefix.as_deref().unwrap_or("")).collect();
    prefixes.sort_unstable();
    prefixes.dedup_by(|longer, shorter| longer.starts_with(*shorter));
    prefixes
}

impl Store {
    /// Counts what the rules `new` would remove earlier than the bucket's current rules do. Counting stops
    /// after 5 seconds, plus the time for the last page of the listing.
    pub async fn preview_lifecycle(
        &self,
        bucket: &str,
        new: &Lifecycle,
    ) -> Result<RemovalPreview, ObjectError> {
        let present = match self.document(bucket, BucketDocument::Lifecycle).await? {
            Some(text) => Lifecycle::of_text(&text).map_err(ObjectError::Internal)?,
            None => Lifecycle::default(),
        };
        let mut comparison = Comparison {
            present: &present,
            new,
            calendar: Calendar::new(self.core.options.day_ms),
            now_unix_ms: self.core.wall_unix_ms(),
            deadline: self.core.env.now().after(COUNTING_TIME_MAX),
            newer_written_unix_ms: 0,
            newer_versions: 0,
            preview: RemovalPreview::default(),
        };
        let changed = || new.rules.iter().filter(|rule| rule.is_enabled && !present.rules.contains(rule));
        let with_metadata = new.rules.iter().chain(&present.rules).any(|rule| !rule.filter.tags.is_empty());
        for prefix in
            prefixes_of(changed().filter(|rule| rule.expiration.is_some() || rule.noncurrent.is_some()))
        {
            let request = ListRequest {
                prefix: prefix.to_owned(),
                versions: true,
                with_metadata,
                max_keys: PAGE_ENTRIES,
                ..ListRequest::default()
            };
            self.compare_versions(bucket, request, &mut comparison).await?;
        }
        for prefix in prefixes_of(changed().filter(|rule| rule.abort_uploads_days.is_some())) {
            self.compare_uploads(bucket, prefix, &mut comparison).await?;
        }
        Ok(comparison.preview)
    }

    async fn compare_versions(
        &self,
        bucket: &str,
        mut request: ListRequest,
        comparison: &mut Comparison<'_>,
    ) -> Result<(), ObjectError> {
        while self.core.env.now() < comparison.deadline {
            let page = self.list(bucket, request.clone()).await?;
            for entry in &page.entries {
                if let ListEntry::Object(version) = entry {
                    comparison.add_version(version);
                }
                self.core.env.yield_if_needed().await;
            }
            if page.next.is_none() {
                return Ok(());
            }
            request.after = page.next;
            request.after_version = page.next_version;
        }
        comparison.preview.is_partial = true;
        Ok(())
    }

    async fn compare_uploads(
        &self,
        bucket: &str,
        prefix: &str,
        comparison: &mut Comparison<'_>,
    ) -> Result<(), ObjectError> {
        let calendar = comparison.calendar;
        let mut after = None;
        while self.core.env.now() < comparison.deadline {
            let request = ListUploadsRequest {
                prefix: prefix.to_owned(),
                delimiter: None,
                after,
                max_uploads: PAGE_ENTRIES,
            };
            let page = self.list_uploads(bucket, request).await?;
            for upload in &page.uploads {
                let due = |rules: &Lifecycle| {
                    rules.upload_expires(&upload.key, upload.initiated_unix_ms, calendar).map(|(at, _)| at)
                };
                if let Some(counts) = comparison.counts_for(due) {
                    counts.uploads += 1;
                }
                self.core.env.yield_if_needed().await;
            }
            if page.next.is_none() {
                return Ok(());
            }
            after = page.next;
        }
        comparison.preview.is_partial = true;
        Ok(())
    }
}
