//! Listings, which merge the ordered entries of all partitions. Where possible, a core gets one request for
//! all the partitions that it leads.
//!
//! What must hold:
//! - Entries are in byte order without duplicates. A common prefix that occurs in several partitions is
//!   returned once.
//! - A page ends only at a point up to which every partition has been read.
//! - If a partition does not reply, the request fails instead of returning a shorter page.

use super::invariants;
use crate::in_place::pin_in_place;
use futures::future::LocalBoxFuture;

use super::store::Store;
use crate::api::{
    BucketRemote, ListEntry, ListPage, ListRequest, ListUploadsRequest, ObjectError, PartsPage, UploadInfo,
    UploadsPage, rolled_up,
};
use crate::map::{CoreId, DiskIndex, KeyRange};
use crate::net::message::results::Listed;
use crate::net::message::{LayerRows, ReadFrom, Refusal, partition_op, request};
use crate::partition::classes::hide_removed_class;

use buckets_ring::id::{BucketId, UploadId};
use futures::future::{join_all, try_join_all};
use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;
use std::vec::IntoIter;

/// The longest key of an object, in bytes (AWS: 1,024).
pub(super) const KEY_BYTES_MAX: usize = 1024;
/// A local core merges the listings of its partitions itself if it leads at least this many. With fewer
/// partitions, the extra merge costs more than the requests that it saves.
const MERGED_HERE_MIN: usize = 4;

impl Store {
    /// A page of a bucket's listing.
    pub async fn list(&self, bucket: &str, request: ListRequest) -> Result<ListPage, ObjectError> {
        self.list_boxed(bucket, request).await
    }

    fn list_boxed<'a>(
        &'a self,
        bucket: &'a str,
        request: ListRequest,
    ) -> LocalBoxFuture<'a, Result<ListPage, ObjectError>> {
        pin_in_place(|| async move {
            let list = async |id, _| {
                let remote = self.look_at_bucket(bucket, |bucket| bucket.settings.remote()).flatten();
                let remote = if request.max_keys > 0 && !self.is_local { remote } else { None };
                match remote {
                    Some(BucketRemote::Gateway(gateway)) => {
                        return Box::pin(self.list_through(gateway, &request)).await;
                    }
                    Some(BucketRemote::Origin(origin)) if !origin.has_all_keys => {
                        let page = Box::pin(self.list_over_origin(id, origin, &request)).await?;
                        return Ok(self.without_removed_classes(page));
                    }
                    _ => {}
                }
                let lower = self.lower_of(bucket, id)?;
                let page = if lower.is_empty() && self.epoch.is_none() || request.max_keys == 0 {
                    self.list_in((id, None), &request).await?
                } else {
                    self.list_over(id, self.epoch, &lower, request.clone()).await?
                };
                // The order is checked only in debug builds, because the check compares every key once more.
                if cfg!(debug_assertions) {
                    self.core.enforce(invariants::is_in_order(&page.entries, request.versions), &bucket)?;
                }
                Ok(self.without_removed_classes(page))
            };
            self.read_bucket(bucket, list).await
        })
    }

    fn without_removed_classes(&self, mut page: ListPage) -> ListPage {
        for entry in &mut page.entries {
            if let ListEntry::Object(object) = entry {
                hide_removed_class(&self.core, &mut object.headers);
            }
        }
        page
    }

    pub(super) async fn list_in(
        &self,
        listed: ListedRows,
        request: &ListRequest,
    ) -> Result<ListPage, ObjectError> {
        if request.max_keys == 0 {
            return Ok(ListPage { entries: Vec::new(), next: None, next_version: None });
        }
        let _turn = self.core.reserve_listing().await?;
        let ranges = self.core.map.all_ranges();
        let partitions = ranges.len();
        let run = |source: Source| {
            let limit = first_share(request.max_keys, source.partitions(), partitions);
            Run { source, entries: Vec::new().into_iter(), more: true, limit }
        };
        let sources = match listed.1 {
            None => self.sources(ranges),
            Some(_) => ranges.into_iter().map(Source::Partition).collect(),
        };
        let mut runs: Vec<Run> = sources.into_iter().map(run).collect();
        let mut entries: Vec<ListEntry> = Vec::new();
        let mut header_bytes = 0;
        loop {
            // Refill the runs (the buffered entries of each source) that are empty. Runs with only one entry
            // left are refilled too, to save round trips.
            let dry = runs.iter_mut().filter(|run| run.entries.len() <= 1 && run.more);
            let others = try_join_all(dry.map(|run| self.refill(listed, run, &entries, request))).await?;
            runs.extend(others.into_iter().flatten().map(|range| run(Source::Partition(range))));
            let ready: usize = runs.iter().map(|run| run.entries.len()).sum();
            entries.reserve(ready.min(request.max_keys - entries.len()));
            let mut merged = BinaryHeap::from(runs);
            loop {
                let Some(mut least) = merged.peek_mut() else {
                    return Ok(ListPage { entries, next: None, next_version: None });
                };
                let Some(entry) = least.entries.next() else {
                    // The source of this run has more entries, and one of them may be the next entry of the
                    // page. So the run must be refilled before merging continues.
                    if least.more {
                        break;
                    }
                    PeekMut::pop(least);
                    continue;
                };
                // Several partitions may have keys with the same common prefix.
                if matches!(entry, ListEntry::Prefix(_)) && entries.last() == Some(&entry) {
                    continue;
                }
                if entries.len() == request.max_keys
                    || header_bytes > self.core.limits.listed_headers_bytes_max
                {
                    let next = entries.last().map(|last| last.text().to_owned());
                    let next_version = entries.last().and_then(ListEntry::marker);
                    return Ok(ListPage { entries, next, next_version });
                }
                header_bytes += entry.header_bytes();
                entries.push(entry);
            }
            runs = merged.into_vec();
        }
    }

    /// Decides where to send the requests for `ranges`: to single partitions, or to cores that list several
    /// partitions at once.
    fn sources(&self, ranges: Vec<KeyRange>) -> Vec<Source> {
        let map = &self.core.map;
        let mut sources = Vec::new();
        let mut of_cores: BTreeMap<CoreId, (DiskIndex, Vec<KeyRange>)> = BTreeMap::new();
        for range in ranges {
            match self.core.leading_core(range.group) {
                Some((core, disk)) => of_cores.entry(core).or_insert((disk, Vec::new())).1.push(range),
                None => sources.push(Source::Partition(range)),
            }
        }
        for (core, (disk, ranges)) in of_cores {
            if ranges.len() < if core.node == map.own { MERGED_HERE_MIN } else { 2 } {
                sources.extend(ranges.into_iter().map(Source::Partition))
            } else {
                sources.push(Source::Core(disk, ranges))
            }
        }
        sources
    }

    /// Requests more entries for `run`. `page` contains the entries merged so far, including those from this
    /// run. If the run's source cannot continue, ends the run and returns the partitions that must be queried
    /// individually instead.
    async fn refill(
        &self,
        (bucket, rows): ListedRows,
        run: &mut Run,
        page: &[ListEntry],
        request: &ListRequest,
    ) -> Result<Vec<KeyRange>, ObjectError> {
        let (after, after_version) = match run.entries.as_slice().last().or(page.last()) {
            Some(last) => (Some(last.text().to_owned()), last.marker()),
            None => (request.after.clone(), request.after_version),
        };
        debug_assert!(page.len() <= request.max_keys);
        // One extra entry reveals whether another page follows.
        let max_keys = run.limit.min(request.max_keys - page.len() + 1);
        let request = ListRequest { after, after_version, max_keys, ..request.clone() };
        let core = &self.core;
        let answer = match &run.source {
            Source::Partition(range) => match rows {
                None => core.ask_group(range.group, partition_op::List { bucket, request }).await,
                Some(rows) => {
                    core.ask_group(range.group, partition_op::ListLayer { bucket, rows, request }).await
                }
            },
            Source::Core(disk, ranges) => {
                let from =
                    |range: &KeyRange| (range.group, ReadFrom::Leader(core.own_voter_terms(range.group)));
                let request = request::List { groups: ranges.iter().map(from).collect(), bucket, request };
                let began = core.env.now();
                let answer = core.ask_leader(ranges[0].group, *disk, request, Duration::ZERO).await;
                core.note_answer(ranges[0].group, Some(*disk), false, began, began);
                answer
            }
        };
        let others = match (&answer, &run.source) {
            (Err(Refusal::Split), Source::Partition(range)) => core.map.successors(*range),
            // Do not fall back to other partitions here: the request succeeded, or more requests would not
            // help.
            (Ok(_) | Err(Refusal::Overloaded), _) | (Err(_), Source::Partition(_)) => Vec::new(),
            (Err(_), Source::Core(_, ranges)) => ranges.clone(),
        };
        if !others.is_empty() {
            (run.entries, run.more) = (Vec::new().into_iter(), false);
            return Ok(others);
        }
        let Listed { mut entries, more } = answer?;
        if let Some(next) = run.entries.next() {
            entries.insert(0, next);
        }
        (run.entries, run.more) = (entries.into_iter(), more);
        // Double the next request. A source that needs a refill has more than its expected share of the page,
        // for example because of common prefixes that occur in many partitions.
        run.limit *= 2;
        Ok(others)
    }

    /// A page of an upload's parts. Fails with `NoSuchUpload`.
    pub async fn list_parts(
        &self,
        bucket: &str,
        key: &str,
        upload: UploadId,
        after: u16,
        max: usize,
    ) -> Result<PartsPage, ObjectError> {
        let bucket = self.known_bucket(bucket).await?;
        let group = self.core.map.group_for(bucket, key);
        let op = partition_op::ListParts { bucket, key: key.to_owned(), upload, after, max };
        Ok(*self.core.ask_group(group, op).await?)
    }

    /// Returns a page of a bucket's multipart uploads and their common prefixes, sorted by key and upload id.
    pub async fn list_uploads(
        &self,
        bucket: &str,
        mut request: ListUploadsRequest,
    ) -> Result<UploadsPage, ObjectError> {
        let is_rolled_up =
            |key: &String| rolled_up(key, &request.prefix, request.delimiter.as_deref()) == Some(key);
        if let Some((key, None)) =
            request.after.take_if(|(key, upload)| upload.is_none() && is_rolled_up(key))
        {
            // The marker is a common prefix, which the previous page returned in place of all its keys.
            // Continue after the greatest possible key with that prefix.
            let greatest = char::MAX.to_string().repeat(KEY_BYTES_MAX / char::MAX.len_utf8());
            request.after = Some((format!("{key}{greatest}"), None));
        }
        let bucket = self.known_bucket(bucket).await?;
        let _turn = self.core.reserve_listing().await?;
        let ranges = self.core.map.all_ranges();
        let mut of_each = first_share(request.max_uploads, 1, ranges.len());
        let mut uploads: Vec<UploadInfo> = Vec::new();
        // The partitions that may have more uploads for this page, each with the marker to continue after.
        // All uploads of a key are in one partition, so a partition can have more than its share. The page
        // must not end early in that case, because some clients, such as Elasticsearch, read only the first
        // page.
        let mut unread: Vec<_> = ranges.into_iter().map(|keys| (keys, request.after.clone())).collect();
        while !unread.is_empty() {
            let requests = unread.iter().map(|(keys, after)| {
                let request =
                    ListUploadsRequest { after: after.clone(), max_uploads: of_each, ..request.clone() };
                self.core.ask_group(keys.group, partition_op::ListUploads { bucket, request })
            });
            let replies = join_all(requests).await;
            let mut truncated = Vec::new();
            for ((keys, after), reply) in unread.iter().zip(replies) {
                if matches!(reply, Err(Refusal::Split)) {
                    truncated.extend(
                        self.core.map.successors(*keys).into_iter().map(|half| (half, after.clone())),
                    );
                    continue;
                }
                let page = reply?;
                uploads.extend(page.uploads);
                truncated.extend(page.next.map(|next| (*keys, Some(next))));
            }
            uploads.sort_by(|a, b| (&a.key, a.upload).cmp(&(&b.key, b.upload)));
            if let Some(beyond) = uploads.get(request.max_uploads) {
                let beyond = Some((beyond.key.clone(), Some(beyond.upload)));
                truncated.retain(|(_, after)| *after < beyond);
            }
            unread = truncated;
            of_each = (2 * of_each).min(request.max_uploads + 1);
        }
        let more = uploads.len() > request.max_uploads;
        uploads.truncate(request.max_uploads);
        uploads.iter_mut().for_each(|upload| hide_removed_class(&self.core, &mut upload.headers));
        let next = if more {
            uploads.last().map(|last| {
                match rolled_up(&last.key, &request.prefix, request.delimiter.as_deref()) {
                    Some(prefix) => (prefix.to_owned(), None),
                    None => (last.key.clone(), Some(last.upload)),
                }
            })
        } else {
            None
        };
        let mut page = UploadsPage { uploads: Vec::new(), prefixes: Vec::new(), next };
        for upload in uploads {
            match rolled_up(&upload.key, &request.prefix, request.delimiter.as_deref()) {
                None => page.uploads.push(upload),
                Some(prefix) if page.prefixes.last().map(String::as_str) == Some(prefix) => {}
                Some(prefix) => page.prefixes.push(prefix.to_owned()),
            }
        }
        Ok(page)
    }
}

/// Returns how many entries to request at first from `some` of `all` partitions: an even share of the page,
/// plus a margin of three standard deviations, which the random distribution of keys rarely exceeds. A margin
/// of two standard deviations would read a few percent fewer rows, but 3% to 10% of pages would need a second
/// request and take twice as long.
pub(crate) fn first_share(max_keys: usize, some: usize, all: usize) -> usize {
    let even = max_keys.saturating_mul(some).div_ceil(all);
    (even + 3 * even.isqrt() + 4).min(max_keys + 1)
}

/// The bucket to list, and optionally the layer rows to list instead of its current objects.
pub(super) type ListedRows = (BucketId, Option<LayerRows>);

/// The recipient of a request for listing entries.
enum Source {
    Partition(KeyRange),
    /// A core that leads several partitions, identified by the leader disk of the first partition.
    Core(DiskIndex, Vec<KeyRange>),
}

impl Source {
    fn partitions(&self) -> usize {
        match self {
            Source::Partition(_) => 1,
            Source::Core(_, ranges) => ranges.len(),
        }
    }
}

/// The buffered entries of one source. Runs are ordered in reverse by their next entry, because `BinaryHeap`
/// returns the greatest element. So an empty run comes first, and then the run with the next entry of the
/// page.
struct Run {
    source: Source,
    entries: IntoIter<ListEntry>,
    more: bool,
    /// The number of entries to request next, unless the page needs fewer.
    limit: usize,
}

impl Run {
    fn front(&self) -> Option<&str> {
        self.entries.as_slice().first().map(ListEntry::text)
    }
}

impl Ord for Run {
    fn cmp(&self, other: &Run) -> Ordering {
        other.front().cmp(&self.front())
    }
}

impl PartialOrd for Run {
    fn partial_cmp(&self, other: &Run) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Run {
    fn eq(&self, other: &Run) -> bool {
        self.front() == other.front()
    }
}

impl Eq for Run {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_partitions_read_few_more_rows_than_a_page_needs() {
        assert_eq!(first_share(1000, 1, 1), 1001);
        assert_eq!(first_share(1000, 1, 6), 207);
        assert_eq!(first_share(1000, 1, 1000), 8);
        assert_eq!([first_share(1, 1, 6), first_share(2, 1, 1000)], [2, 3]);
    }
}
