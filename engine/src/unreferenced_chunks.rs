//! Removes chunks that nothing refers to any more. A disk has such chunks if it was declared lost, and returns after its data was rebuilt on other
//! disks.
//!
//! What must hold: a chunk is removed only if all partitions are complete, and none of them has a record that needs it on this disk.
//! - The chunks are listed first. Each of them had been confirmed, so its record existed, and is found by the search that follows if it still
//!   exists.
//! - A chunk is removed only while this core knows no newer topology than the partitions did, and no place moves to the disk. If the disk gets a
//!   place later, it looks for the missing chunks of that place only after it has learnt of that.

use crate::api::ObjectError;
use crate::core::Core;
use crate::counters::count;
use crate::limits::Limits;
use crate::map::DiskIndex;
use crate::message::{PartitionOp, Refusal, Reply};
use crate::partition;
use buckets_disk::{ChunkId, Disk};
use buckets_env::Instant;
use buckets_ring::id::{GroupId, ObjectId};
use bytes::Bytes;
use futures::future::join_all;
use std::rc::Rc;
use std::time::Duration;

/// A disk with many chunks has larger sections instead of more: otherwise the work would grow with the square of their number. A section then takes a
/// third of a byte of memory for each chunk of the disk.
const SECTIONS_MAX: u64 = 64;
/// Number of chunks that are removed at once. They share the flushes of the log.
const REMOVED_AT_ONCE: usize = 64;
/// The pause after each step takes this many times as long as the step, within these limits.
const PAUSE_FACTOR: u32 = 49;
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause before a new attempt, if a partition was not complete or did not answer, or the topology has changed.
const RETRY: Duration = Duration::from_secs(60);
/// How often to look whether all partitions are complete.
const REST_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum time until it is noticed that the disk was closed. Somebody may want to unmount it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Searches all chunks once. Ends earlier if the disk is closed.
pub(crate) async fn remove_unreferenced(core: &Rc<Core>, index: DiskIndex, disk: &Disk) {
    let mut search = Search { core, index, disk, after: None, removed: 0 };
    loop {
        let section = search.next_section().await;
        let pause =
            match core.attempted("remove chunks that nothing refers to", disk.path().display(), section) {
                Some(true) => continue,
                Some(false) => break,
                None => core.options.disk_sizes.long_wait(RETRY),
            };
        if search.sleep(pause).await.is_err() {
            return;
        }
    }
    if search.removed > 0 {
        let (disk, removed) = (disk.path().display(), search.removed);
        tracing::info!(%disk, removed, "removed chunks that nothing refers to");
    }
}

/// How many chunks are looked for at once, if the chunk table has so many rows. Each chunk has at least one.
fn section_chunks(limits: &Limits, table_rows: u64) -> usize {
    limits.section_chunks_min.max(table_rows.div_ceil(SECTIONS_MAX) as usize)
}

struct Search<'a> {
    core: &'a Rc<Core>,
    index: DiskIndex,
    disk: &'a Disk,
    /// The last chunk of the sections that are done.
    after: Option<ChunkId>,
    removed: u64,
}

impl Search<'_> {
    /// Returns whether there are more.
    async fn next_section(&mut self) -> Result<bool, Refusal> {
        let (core, index, chunks) = (self.core, self.index, self.disk.chunks());
        // The partitions decide. This only saves the search that one of them would end.
        while !core.map.all_partitions_are_at_rest() {
            self.sleep(core.options.disk_sizes.long_wait(REST_CHECK_INTERVAL)).await?;
        }
        let generation = core.map.generation();
        let (mut section, mut after, mut is_last) = (Vec::new(), self.after, false);
        let wanted = section_chunks(&core.limits, chunks.table().counters().table_rows);
        while section.len() < wanted && !is_last {
            let listed = chunks
                .list(after, core.limits.long_page_rows_max)
                .await
                .map_err(|_| Refusal::ChunkDamaged)?;
            is_last = listed.len() < core.limits.long_page_rows_max;
            after = listed.last().copied().or(after);
            section.extend(listed.into_iter().filter(|chunk| !chunks.is_pending(*chunk)));
            core.env.yield_if_needed().await;
        }
        let may_go = || core.map.generation() == generation && core.map.incoming_moves(index).is_empty();
        for some in self.unneeded(generation, section).await?.chunks(REMOVED_AT_ONCE) {
            let began = core.env.now();
            let removals = some
                .iter()
                .map(|chunk| chunks.delete_if(*chunk, move || may_go() && !chunks.is_pending(*chunk)));
            for removed in join_all(removals.collect::<Vec<_>>()).await {
                let removed = removed.map_err(|_| Refusal::DiskFailed)?;
                self.removed += u64::from(removed);
                count(&core.counters.unreferenced_chunks_removed, removed.into());
            }
            self.pause_after(began).await?;
        }
        if !may_go() {
            return Err(ObjectError::Unavailable("the topology has changed".into()).into());
        }
        self.after = after;
        Ok(!is_last)
    }

    /// Those of these chunks, which are in order, that no partition needs on the disk.
    async fn unneeded(&self, generation: u64, chunks: Vec<ChunkId>) -> Result<Vec<ChunkId>, Refusal> {
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else { return Ok(chunks) };
        let range = (first.object, last.object);
        let mut is_needed = vec![false; chunks.len()];
        for group in self.core.map.all_partitions() {
            let mut next = Some(partition::first_page());
            while let Some(from) = next {
                let began = self.core.env.now();
                let (needed, following) = self.needed(group, generation, range, from).await?;
                for chunk in needed {
                    if let Ok(found) = chunks.binary_search(&chunk) {
                        is_needed[found] = true;
                    }
                }
                next = following;
                self.pause_after(began).await?;
            }
        }
        let found = chunks.into_iter().zip(is_needed);
        Ok(found.filter(|(_, is_needed)| !is_needed).map(|(chunk, _)| chunk).collect())
    }

    /// The chunks of these objects that a partition needs on the disk, for one page of its records, and where to continue.
    async fn needed(
        &self,
        group: GroupId,
        generation: u64,
        objects: (ObjectId, ObjectId),
        from: Bytes,
    ) -> Result<(Vec<ChunkId>, Option<Bytes>), Refusal> {
        let op = PartitionOp::FindNeeded { disk: self.index, generation, objects, from };
        match self.core.ask_group(group, op).await? {
            Reply::Needed { chunks, next } => Ok((chunks, next)),
            _ => Err(Refusal::Unknown),
        }
    }

    /// Lets clients go first after a step.
    async fn pause_after(&self, began: Instant) -> Result<(), Refusal> {
        let took = self.core.env.now().since(began);
        self.sleep((took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await
    }

    /// Fails if the disk is closed.
    async fn sleep(&self, time: Duration) -> Result<(), Refusal> {
        let until = self.core.env.now().after(time);
        loop {
            if !self.core.is_open(self.index, self.disk) {
                return Err(Refusal::DiskFailed);
            }
            let now = self.core.env.now();
            if now >= until {
                return Ok(());
            }
            self.core.env.sleep(until.since(now).min(CHECK_INTERVAL)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_records_are_read_a_limited_number_of_times() {
        assert_eq!(section_chunks(&Limits::USUAL, 0), Limits::USUAL.section_chunks_min);
        for chunks in [100_000_000u64, 1_000_000_001] {
            assert_eq!(chunks.div_ceil(section_chunks(&Limits::USUAL, chunks) as u64), SECTIONS_MAX);
        }
    }
}
