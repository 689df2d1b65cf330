//! The rows of one Raft group, merged from all its replicas that were found.
//!
//! What must hold:
//! - A replica is *current* if it has all committed entries. This is known if the replicas whose logs have a
//!   known end include a member of every quorum, and none of these replicas is ahead of the replica in
//!   question.
//! - Only the rows of a current replica are certain.
//! - Log entries that are not known to be committed are applied too, as they would be if their replica were
//!   elected.

use buckets_disk::salvage::SalvagedReplica;
use buckets_index::salvage::{Page, Row, SalvagedIndex};
use buckets_meta::salvage::{changes_of, have_all_commits};
use buckets_ring::id::DiskUuid;
use bytes::Bytes;
use std::cmp::Reverse;
use std::ops::Range;

#[derive(Default)]
pub(super) struct Group {
    /// The replicas, starting with the replica that has the newest log.
    replicas: Vec<Replica>,
}

struct Replica {
    index: SalvagedIndex,
    is_current: bool,
}

impl Group {
    pub(super) fn new(mut found: Vec<(DiskUuid, SalvagedReplica)>) -> Group {
        let rank = |replica: &SalvagedReplica| (replica.last.term, replica.last.index);
        found.sort_by_key(|(_, replica)| Reverse((rank(replica), replica.is_end_known)));
        let witnesses = || found.iter().filter(|(_, replica)| replica.is_end_known);
        let disks: Vec<DiskUuid> = witnesses().map(|(disk, _)| *disk).collect();
        let newest = witnesses().next().filter(|(_, newest)| have_all_commits(&newest.conf, &disks));
        let committed = newest.map(|(_, newest)| rank(newest));
        let replicas = found.into_iter().map(|(_, replica)| Replica {
            is_current: committed.is_some_and(|committed| rank(&replica) >= committed),
            index: with_entries(replica),
        });
        Group { replicas: replicas.collect() }
    }

    /// Whether no replica was found.
    pub(super) fn is_missing(&self) -> bool {
        self.replicas.is_empty()
    }

    /// Marks all rows of this group as possibly outdated.
    pub(super) fn doubt(&mut self) {
        self.replicas.iter_mut().for_each(|replica| replica.is_current = false);
    }

    pub(super) fn faults(&self) -> impl Iterator<Item = String> {
        self.replicas.iter().flat_map(|replica| replica.index.faults())
    }

    pub(super) async fn get(&self, key: &[u8]) -> Row {
        let mut best = Row::default();
        for replica in &self.replicas {
            let row = replica.index.get(key).await;
            if row.is_certain && replica.is_current {
                return row;
            }
            best.value = best.value.or(row.value);
        }
        best
    }

    /// Reads a range page by page.
    pub(super) fn pages(&self, range: Range<Bytes>) -> Pages<'_> {
        Pages { group: self, left: range }
    }

    /// Reads the first page of a range, merged from the replicas. The page is marked as damaged unless at
    /// least one replica has intact tables for it.
    async fn page(&self, Range { start, end }: &Range<Bytes>) -> Page {
        let mut merged = Page { is_damaged: true, end: end.clone(), ..Page::default() };
        for replica in &self.replicas {
            let page = replica.index.page(start, &merged.end).await;
            if page.is_complete && replica.is_current {
                return page;
            }
            merged.is_damaged &= page.is_damaged;
            merged.end_at(&page.end);
            for (key, mut row) in page.rows {
                row.is_certain &= replica.is_current;
                if merged.rows.get(&key).is_none_or(|known| row.is_certain && !known.is_certain) {
                    merged.rows.insert(key, row);
                }
            }
        }
        merged
    }
}

pub(super) struct Pages<'a> {
    group: &'a Group,
    left: Range<Bytes>,
}

impl Pages<'_> {
    /// Reads the next page. Returns the row key at which the page starts and the page, or `None` at the end
    /// of the range.
    pub(super) async fn next(&mut self) -> Option<(Bytes, Page)> {
        if self.left.is_empty() {
            return None;
        }
        let page = self.group.page(&self.left).await;
        Some((std::mem::replace(&mut self.left.start, page.end.clone()), page))
    }

    /// Reads all rows of a short range, except for deleted rows. Also returns whether the result is known to
    /// be complete.
    pub(super) async fn collect(mut self) -> (Vec<(Bytes, Bytes)>, bool) {
        let mut rows = Vec::new();
        let mut is_complete = true;
        while let Some((_, page)) = self.next().await {
            is_complete &= page.is_complete;
            rows.extend(page.rows.into_iter().filter_map(|(key, row)| Some((key, row.value?))));
        }
        (rows, is_complete)
    }
}

/// Returns the index of a replica after applying the entries in its log.
fn with_entries(replica: SalvagedReplica) -> SalvagedIndex {
    let SalvagedReplica { mut index, entries, doubtful_index, last, .. } = replica;
    let mut applied = index.flushed().index;
    for entry in entries {
        if entry.index != applied + 1 {
            index.note_lost_changes();
        }
        let changes = changes_of(&entry);
        changes.iter().for_each(|changes| index.apply(changes));
        if changes.is_none() || entry.index == doubtful_index {
            index.note_lost_changes();
        }
        applied = entry.index;
    }
    if applied < last.index {
        index.note_lost_changes();
    }
    index
}
