//! Merges the versions that the partitions can still list after damage to their rows. Only a backup may use this listing, because it can lack
//! versions and show deleted ones.

use super::list::first_share;
use super::store::Store;
use crate::api::{ListEntry, ListPage, ListRequest, ObjectError};
use crate::net::message::{PrivateRequest, TypedRequest, partition_op};
use crate::partition::ask_leader_privately;
use buckets_ring::id::BucketId;
use futures::future::try_join_all;

impl Store {
    /// The next versions of a bucket, with all their headers. Only the markers and `max_keys` of the request count.
    pub(super) async fn list_intact(
        &self,
        bucket: BucketId,
        request: &ListRequest,
    ) -> Result<ListPage, ObjectError> {
        let ranges = self.core.map.all_ranges();
        let max_keys = first_share(request.max_keys, 1, ranges.len());
        let answers = ranges.iter().map(|range| async move {
            let group = range.group;
            let private = |replica| PrivateRequest::ListIntact {
                group,
                replica,
                bucket,
                after: request.after.clone(),
                after_version: request.after_version,
                max_keys,
            };
            partition_op::List::result_of(ask_leader_privately(&self.core, group, private).await)
        });
        let lists = try_join_all(answers).await?;
        // The page ends where the first partition has more to say. All versions of a key are in one partition.
        let ends = lists.iter().filter(|list| list.more).filter_map(|list| list.entries.last());
        let end = ends.min_by(|a, b| a.text().cmp(b.text()));
        let next = end.map(|entry| entry.text().to_owned());
        let next_version = end.and_then(ListEntry::marker);
        let mut entries: Vec<ListEntry> = lists.into_iter().flat_map(|list| list.entries).collect();
        entries.retain(|entry| next.as_deref().is_none_or(|last_key| entry.text() <= last_key));
        // The sort is stable, so the versions of a key keep their order.
        entries.sort_by(|a, b| a.text().cmp(b.text()));
        Ok(ListPage { entries, next, next_version })
    }
}
