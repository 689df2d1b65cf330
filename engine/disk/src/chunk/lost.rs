//! Drops damaged blocks of the chunk table, so that the table can be compacted again, and remembers which
//! chunks may have been lost with them.
//!
//! What must hold:
//! - Rows are dropped only with a [`DiscardProof`]. Until then the table accepts new rows, but is not
//!   compacted.
//! - Before rows are dropped, a marker row in the table lists the objects that may lose chunks. The list is
//!   kept until the objects' partitions know which chunks are missing. No loss is therefore forgotten after a
//!   crash, regardless of what was readable before. The marker row also lists objects whose chunks were found
//!   to be lost when the disk was opened.
//! - The units of lost rows count as in use until the disk is reopened. If the marker row exists at that
//!   time, the free map is rebuilt. Pages of the free map that may be lost are stored again.

use super::Chunks;
use crate::chunk_entry::{encode_objects, free_pages_between, lost_rows_key, objects_between};
use crate::damage::DiscardProof;
use buckets_index::{IndexError, LostRows, WriteBatch};
use buckets_ring::id::ObjectId;
use std::collections::BTreeSet;

/// If there are more ranges of objects than this, they are merged into one, so that the row that stores them
/// does not get too long.
const LOST_RANGES_MAX: usize = 1024;

impl Chunks {
    /// Returns the rows that were lost to damage, if any damage was found. A table file that has lost only
    /// its lookup structures, and no rows, is rewritten instead.
    pub async fn find_lost_rows(&self) -> Result<Option<LostRows>, IndexError> {
        match self.inner.table.find_lost_rows().await? {
            Some(lost) if lost.damage().is_none() => {
                self.inner.table.drop_lost_rows(lost);
                Ok(None)
            }
            lost => Ok(lost),
        }
    }

    /// Permanently drops the `lost` rows from the chunk table. Fails if the disk is full or closed. Panics if
    /// the proof is for another disk.
    pub async fn discard_rows(&self, lost: LostRows, proof: &DiscardProof) -> Result<(), IndexError> {
        let inner = &self.inner;
        proof.assert_covers(inner.uuid);
        tracing::error!(
            dir = %inner.space.dir().display(), parts = lost.keys().count(), %proof,
            "parts of the chunk table are damaged and were dropped"
        );
        let ranges: Vec<_> = lost.keys().filter_map(free_pages_between).collect();
        let page_count = inner.space.free.borrow().page_count();
        for page in ranges.into_iter().flat_map(|pages| pages.take_while(move |page| *page < page_count)) {
            self.store_free_page(page).await;
            if inner.table.memtable_bytes() > inner.options.chunk_memtable_bytes_max {
                self.flush_table().await?;
            }
        }
        self.add_lost_objects(lost.keys().filter_map(objects_between));
        self.flush_table().await?;
        inner.table.drop_lost_rows(lost);
        Ok(())
    }

    /// Returns the ranges of objects that may have lost chunks, as the first and last id of each range. Such
    /// losses come from dropped rows of the chunk table, or are found by recovery. Returns an empty list
    /// while rows are still being dropped, because lookups may still find some of those rows.
    pub fn lost_objects(&self) -> Vec<(ObjectId, ObjectId)> {
        if self.inner.table.is_dropping_rows() {
            Vec::new()
        } else {
            self.inner.state.borrow().lost_objects.iter().copied().collect()
        }
    }

    /// Returns the number of ranges of objects that may have lost chunks without their partitions knowing
    /// yet. A damaged chunk table counts as one range until its losses are determined.
    pub fn unreported_losses(&self) -> u64 {
        let inner = &self.inner;
        inner.state.borrow().lost_objects.len() as u64 + u64::from(inner.table.may_have_lost_rows())
    }

    /// Removes `ranges` from [`Chunks::lost_objects`], once it is known which chunks of these objects are
    /// lost. If this call fails, the ranges may be listed again after a restart.
    pub async fn forget_lost_objects(&self, ranges: &[(ObjectId, ObjectId)]) -> Result<(), IndexError> {
        self.inner.state.borrow_mut().lost_objects.retain(|range| !ranges.contains(range));
        self.put_lost_objects();
        self.flush_table().await
    }

    /// Adds ranges to [`Chunks::lost_objects`]. They are durable after the next flush of the table.
    pub(super) fn add_lost_objects(&self, ranges: impl Iterator<Item = (ObjectId, ObjectId)>) {
        add_ranges(&mut self.inner.state.borrow_mut().lost_objects, ranges);
        self.put_lost_objects();
    }

    pub(super) fn put_lost_objects(&self) {
        let inner = &self.inner;
        let mut batch = WriteBatch::new();
        batch.put(lost_rows_key(), encode_objects(&inner.state.borrow().lost_objects));
        inner.table.apply(batch, inner.table.applied());
    }
}

fn add_ranges(
    known: &mut BTreeSet<(ObjectId, ObjectId)>,
    ranges: impl Iterator<Item = (ObjectId, ObjectId)>,
) {
    known.extend(ranges);
    let first = known.first().map(|(first, _)| *first);
    let last = known.iter().map(|(_, last)| *last).max();
    if known.len() > LOST_RANGES_MAX {
        *known = first.zip(last).into_iter().collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_ranges_become_one() {
        let id = |number: usize| ObjectId::from_bytes((number as u128).to_be_bytes());
        let mut known = BTreeSet::new();
        add_ranges(&mut known, (1..=LOST_RANGES_MAX).map(|number| (id(number), id(number))));
        assert_eq!(known.len(), LOST_RANGES_MAX);
        add_ranges(&mut known, std::iter::once((id(2), id(5000))));
        assert_eq!(known, BTreeSet::from([(id(1), id(5000))]));
    }
}
