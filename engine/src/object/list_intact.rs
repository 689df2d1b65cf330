//! Merges the versions that the partitions can still list after damage to their rows. Only a backup may use
//! this listing, because it can omit versions and show deleted versions.

use super::forks::show_in_fork;
use super::list::{ListedRows, first_share};
use super::overlay::{self, Side};
use super::store::Store;
use crate::api::{Epoch, Layer, ListEntry, ListPage, ListRequest, ObjectError};
use crate::net::message::{LayerRows, request};
use crate::partition::ask_leader_among_voters;
use buckets_ring::id::BucketId;
use futures::future::{LocalBoxFuture, try_join_all};

impl Store {
    /// Like [`Store::list_over`], but every layer continues past damaged rows. Only the markers and
    /// `max_keys` of the request are used.
    pub(super) fn list_intact_over<'a>(
        &'a self,
        bucket: BucketId,
        epoch: Option<u64>,
        lower: &'a [Layer],
        request: ListRequest,
    ) -> LocalBoxFuture<'a, Result<ListPage, ObjectError>> {
        let own = (bucket, epoch.map(LayerRows::Snapshot));
        let Some((next, rest)) = lower.split_first() else {
            return Box::pin(async move { self.list_intact(own, &request).await });
        };
        let whiteouts = (bucket, Some(LayerRows::Covered(epoch.unwrap_or(Epoch::PRESENT.get()))));
        let side = move |side, request: ListRequest| -> LocalBoxFuture<'a, _> {
            Box::pin(async move {
                match side {
                    Side::Own => self.list_intact(own, &request).await,
                    Side::Whiteouts => self.list_intact(whiteouts, &request).await,
                    Side::Lower => {
                        let mut page =
                            self.list_intact_over(next.bucket, Some(next.epoch), rest, request).await?;
                        page.entries.iter_mut().for_each(|entry| show_in_fork(bucket, entry));
                        Ok(page)
                    }
                }
            })
        };
        // Pass no cache of hidden ranges, because that cache must not be filled from pages that may omit
        // keys.
        Box::pin(async move {
            overlay::list(&side, None, &request, self.core.limits.listed_headers_bytes_max).await
        })
    }

    /// The next versions of one layer, with all their headers.
    async fn list_intact(
        &self,
        (bucket, rows): ListedRows,
        request: &ListRequest,
    ) -> Result<ListPage, ObjectError> {
        let ranges = self.core.map.all_ranges();
        let max_keys = first_share(request.max_keys, 1, ranges.len());
        let answers = ranges.iter().map(|range| async move {
            let group = range.group;
            let of_replica = |replica| request::ListIntact {
                group,
                replica,
                bucket,
                rows,
                after: request.after.clone(),
                after_version: request.after_version,
                max_keys,
            };
            ask_leader_among_voters(&self.core, group, of_replica).await
        });
        let lists = try_join_all(answers).await?;
        // The page ends at the earliest last entry of any truncated partition. All versions of a key are in
        // one partition.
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
