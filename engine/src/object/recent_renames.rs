//! Lists the renames that the partitions remember. A listing of keys can miss an object that is renamed
//! meanwhile, so a backup looks for such objects under their new keys.
//!
//! What must hold: a series of pages contains every rename that was done before the first page and is still
//! remembered, even if partitions split. All partitions therefore share one position, which is a row key.

use super::store::Store;
use crate::api::ObjectError;
use crate::net::message::partition_op;
use crate::records::format_level::LISTED_RENAMES;
use crate::records::manifest::RenameRecord;
use crate::records::rows;
use buckets_ring::id::{BucketId, ObjectId};
use bytes::Bytes;

const PARTITIONS_AT_ONCE: usize = 16;
/// The approximate number of rows that all partitions together return for one page.
const PAGE_ROWS: usize = 4096;
/// The limits on the rows that one partition returns. A row with its value has up to 3 KiB.
const PARTITION_ROWS_MIN: usize = 8;
const PARTITION_ROWS_MAX: usize = 256;

/// A rename that has taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentRename {
    /// The bucket of both keys.
    pub bucket: BucketId,
    /// The id of the version at the new key, which identifies the rename.
    pub object: ObjectId,
    /// The former key.
    pub from: String,
    /// The new key.
    pub to: String,
}

impl Store {
    /// Returns a page of the renames of the last day, and the position of the next page. Records that are
    /// damaged are skipped. Fails with `Conflict` if other nodes may not know the request yet.
    pub async fn recent_renames(
        &self,
        from: Option<Bytes>,
    ) -> Result<(Vec<RecentRename>, Option<Bytes>), ObjectError> {
        let core = &self.core;
        if core.map.has_others() {
            LISTED_RENAMES.check(&self.topology())?;
        }
        let partitions = usize::from(self.topology().key_ranges().count).max(1);
        let max = (PAGE_ROWS / partitions).clamp(PARTITION_ROWS_MIN, PARTITION_ROWS_MAX);
        let pages = core
            .in_all_partitions(PARTITIONS_AT_ONCE, async |range| {
                core.ask_group(range.group, partition_op::ListRenames { from: from.clone(), max }).await
            })
            .await?;
        let next = pages.iter().filter_map(|page| page.next.clone()).min();
        let found = pages.into_iter().flat_map(|page| page.rows);
        let renames = found.filter(|(row, _)| next.as_ref().is_none_or(|next| row < next)).filter_map(
            |(row, record)| {
                let RenameRecord { object, from, to, .. } = RenameRecord::decode(&record).ok()?;
                Some(RecentRename { bucket: rows::parse_renamed(&row)?, object, from, to })
            },
        );
        Ok((renames.collect(), next))
    }
}
