//! Applies log records to the chunk table, in order.
//!
//! What must hold: a record is applied only when it, all earlier chunk records and the data of their chunks
//! are durable. Until then, an in-memory overlay holds the state of the record's chunk.

use super::space::{FlushTicket, Space};
use super::{Chunks, State};
use crate::chunk_entry::{
    ChunkEntry, ChunkId, Extent, chunk_key, encode_objects, free_key, lost_rows_key, pending_key,
};
use crate::limits::DIRTY_FREE_PAGES_MAX;
use buckets_index::{IndexError, Position, WriteBatch};
use buckets_ring::id::ObjectId;
use bytes::Bytes;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// How long a flush of the table waits for space before it is retried.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

/// The units and rows of a chunk version that a record replaces or deletes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replaced {
    pub(crate) extents: Vec<Extent>,
    pub(crate) rows: u32,
    /// Whether the rows of the replaced version could not be read, so that it may own more units than
    /// `extents` lists. Those units are freed at the next start.
    pub(crate) is_unread: bool,
}

/// The change that a log record makes to the chunk table.
pub(crate) enum Change {
    Finish { entry: Rc<ChunkEntry>, owner: Bytes, replaced: Replaced },
    Confirm,
    Delete { replaced: Replaced },
}

/// A record that is not in the table yet.
pub(crate) struct Unapplied {
    pub(crate) lsn: u64,
    pub(crate) chunk: ChunkId,
    pub(crate) change: Change,
    /// The flushes that make the data of a finished chunk durable.
    pub(crate) flushes: Vec<FlushTicket>,
    /// The value of [`Space::losses`] (the number of flushes that failed for lack of space) when the chunk
    /// was begun. `Some` only while the record is waiting for `flushes`.
    pub(crate) losses: Option<u64>,
    /// Whether the record can be applied as soon as it is durable itself. For a finish record, this is set
    /// once the chunk's data is durable or the chunk has been withdrawn. For other records it is true from
    /// the start.
    pub(crate) ready: Rc<Cell<bool>>,
}

/// The versions of one chunk that result from its unapplied log records, oldest first.
#[derive(Default)]
pub(crate) struct Overlay {
    versions: Vec<Version>,
}

struct Version {
    lsn: u64,
    /// The chunk's position and checksums, or `None` if the record deletes the chunk.
    entry: Option<Rc<ChunkEntry>>,
    ready: Rc<Cell<bool>>,
}

/// The state of a chunk in the overlay.
pub(crate) enum Lookup {
    Found(Rc<ChunkEntry>, u64),
    Deleted,
    /// The chunk is not in the overlay, so its state must be looked up in the chunk table.
    InTable,
}

impl Overlay {
    /// The state after the last record.
    fn newest(&self) -> Lookup {
        match self.versions.last() {
            Some(Version { lsn, entry: Some(entry), .. }) => Lookup::Found(entry.clone(), *lsn),
            Some(_) => Lookup::Deleted,
            None => Lookup::InTable,
        }
    }

    /// Returns the chunk's state as readers see it. A new version is visible once its record and data are
    /// durable, and a deletion is visible immediately.
    fn readable(&self, durable_lsn: u64) -> Lookup {
        for version in self.versions.iter().rev() {
            match &version.entry {
                None => return Lookup::Deleted,
                Some(entry) if version.ready.get() && version.lsn <= durable_lsn => {
                    return Lookup::Found(entry.clone(), version.lsn);
                }
                Some(_) => {}
            }
        }
        Lookup::InTable
    }
}

impl State {
    pub(crate) fn newest(&self, chunk: ChunkId) -> Lookup {
        self.overlay.get(&chunk).map_or(Lookup::InTable, Overlay::newest)
    }

    pub(crate) fn readable(&self, chunk: ChunkId, durable_lsn: u64) -> Lookup {
        self.overlay.get(&chunk).map_or(Lookup::InTable, |overlay| overlay.readable(durable_lsn))
    }

    /// Queues a logged record.
    pub(crate) fn queue(&mut self, record: Unapplied) {
        let entry = match &record.change {
            Change::Finish { entry, .. } => Some(Some(entry.clone())),
            Change::Delete { .. } => Some(None),
            Change::Confirm => None,
        };
        if let Some(entry) = entry {
            let version = Version { lsn: record.lsn, entry, ready: record.ready.clone() };
            self.overlay.entry(record.chunk).or_default().versions.push(version);
        }
        self.chain = record.lsn;
        self.unapplied.push_back(record);
    }
}

impl Chunks {
    /// Called when a flush of a space file has finished, because the data of some chunks may now be durable.
    pub(crate) fn data_flushed(&self) {
        let inner = &self.inner;
        self.withdraw_lost_chunks();
        for record in &mut inner.state.borrow_mut().unapplied {
            if record.losses.is_some() && record.flushes.iter().all(|&ticket| inner.space.is_flushed(ticket))
            {
                record.losses = None;
                record.ready.set(true);
                inner.wal.data_durable(crate::wal::Lsn(record.lsn));
            }
        }
        self.apply_durable();
        inner.progress.reach_all();
    }

    /// Applies records to the chunk table in order, up to the first record that is not durable yet or still
    /// waits for its chunk's data.
    pub(crate) fn apply_durable(&self) {
        let inner = &self.inner;
        let durable = inner.wal.durable_lsn().0;
        let mut batch = WriteBatch::new();
        let mut last = None;
        {
            let mut state = inner.state.borrow_mut();
            while state.unapplied.front().is_some_and(|first| first.lsn <= durable && first.ready.get()) {
                let Some(record) = state.unapplied.pop_front() else { break };
                last = Some(record.lsn);
                self.apply_one(&mut state, record, &mut batch);
            }
            // With no chunk records pending, advance the table's position past the durable replica records
            // too, because the table needs none of them.
            if state.unapplied.is_empty() && durable > inner.table.applied().index {
                last = Some(durable);
            }
        }
        let Some(last) = last else { return };
        let position = Position { index: last, term: 0 };
        if last > inner.table.applied().index {
            inner.table.apply(batch, position);
        }
        self.add_free_rows_if_many();
        if inner.table.memtable_bytes() > inner.options.chunk_memtable_bytes_max {
            self.start_table_flush();
        }
        inner.progress.reach_all();
    }

    /// Adds the changed pages of the free map to the memtable once there are `DIRTY_FREE_PAGES_MAX` of them.
    /// Otherwise scattered deletions, which each change another page, would build up a backlog that is added
    /// without yielding when the memtable is frozen. The added rows reflect only applied records, and a page
    /// that changes again is added again.
    pub(super) fn add_free_rows_if_many(&self) {
        let inner = &self.inner;
        if inner.space.free.borrow().dirty_pages() >= DIRTY_FREE_PAGES_MAX {
            let rows = changed_free_rows(&inner.state.borrow(), &inner.space);
            inner.table.apply(rows, inner.table.applied());
        }
    }

    /// Marks a page of the free map to be stored with the next flush, and yields if necessary. Meant for
    /// loops over pages, because a large disk has a million pages.
    pub(super) async fn store_free_page(&self, page: u32) {
        self.inner.space.free.borrow_mut().mark_page_dirty(page);
        self.add_free_rows_if_many();
        self.inner.env.yield_if_needed().await;
    }

    fn apply_one(&self, state: &mut State, record: Unapplied, batch: &mut WriteBatch) {
        let Unapplied { lsn, chunk, change, .. } = record;
        if let std::collections::btree_map::Entry::Occupied(mut overlay) = state.overlay.entry(chunk) {
            overlay.get_mut().versions.retain(|version| version.lsn > lsn);
            if overlay.get().versions.is_empty() {
                overlay.remove();
            }
        }
        write_change(batch, lsn, chunk, &change, &state.lost_objects);
        let mut free = self.inner.space.free.borrow_mut();
        let replaced = match &change {
            Change::Finish { entry, replaced, .. } => {
                entry.extents.iter().for_each(|&extent| free.mark_dirty(extent));
                replaced
            }
            Change::Delete { replaced } => replaced,
            Change::Confirm => return,
        };
        state.failed_reads.remove(&chunk);
        replaced.extents.iter().for_each(|&extent| free.mark_dirty(extent));
        if state.readers.contains_key(&chunk) {
            state.pending_free.entry(chunk).or_default().extend(&replaced.extents);
        } else {
            replaced.extents.iter().for_each(|&extent| release(&mut free, extent));
        }
    }

    /// Starts a flush of the chunk table unless one is in progress. On a full disk, the flush is retried
    /// until there is space.
    pub(crate) fn start_table_flush(&self) {
        if std::mem::replace(&mut self.inner.state.borrow_mut().flushing, true) {
            return;
        }
        let chunks = self.clone();
        self.inner.env.spawn_as("memtable flush", async move {
            let inner = &chunks.inner;
            while !inner.fence.is_closed() {
                match chunks.flush_table().await {
                    Ok(()) if inner.table.memtable_bytes() > inner.options.chunk_memtable_bytes_max => {}
                    Err(error) if error.is_full_disk() => {
                        inner.progress.reach_all();
                        inner.env.sleep(FULL_DISK_RETRY).await;
                    }
                    _ => break,
                }
            }
            inner.state.borrow_mut().flushing = false;
            inner.progress.reach_all();
        });
    }

    /// Flushes all applied records. Fails if the disk is full ([`IndexError::is_full_disk`]), in which case
    /// nothing is lost because the log keeps the records. Any other error fences the disk.
    pub(crate) async fn flush_table(&self) -> Result<(), IndexError> {
        let flushed = self.inner.table.flush().await;
        if let Err(error) = &flushed
            && !error.is_full_disk()
        {
            self.inner.fence.fail("flush of the chunk table", error);
        }
        let flushed_lsn = self.inner.table.flushed().index;
        let discarded = self.inner.state.borrow_mut().discarded.take_if(|lsn| *lsn <= flushed_lsn);
        if let Some(lsn) = discarded {
            self.inner.wal.data_durable(crate::wal::Lsn(lsn));
        }
        flushed
    }

    /// Returns the size of the unflushed rows, as a multiple of `chunk_memtable_bytes_max`.
    pub(crate) fn unflushed_memtables(&self) -> usize {
        self.inner.table.memtable_bytes() / self.inner.options.chunk_memtable_bytes_max
    }
}

/// Returns a batch that stores the pages of the free map that have changed since the last call. The stored
/// pages reflect only the applied records.
pub(crate) fn changed_free_rows(state: &State, space: &Space) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for (page, value) in space.free.borrow_mut().take_dirty_rows(state.transient().into_iter()) {
        match value {
            Some(value) => batch.put(free_key(page), value),
            None => batch.delete(free_key(page)),
        }
    }
    batch
}

impl State {
    /// Returns the units that are in use in memory, but that no row of the chunk table refers to: the units
    /// of unfinished and aborted chunks, of unapplied finish records, and of deleted chunks that are still
    /// being read.
    pub(crate) fn transient(&self) -> Vec<Extent> {
        let mut extents: Vec<Extent> = self.pending_free.values().flatten().copied().collect();
        for writer in self.writers.values().chain(&self.aborted_writers) {
            extents.extend(writer.extents());
        }
        for record in &self.unapplied {
            if let Change::Finish { entry, .. } = &record.change {
                extents.extend(&entry.extents);
            }
        }
        extents
    }
}

/// Adds the chunk table rows for a change to `batch`. `lost_objects` is the field of the same name in
/// [`State`].
pub(crate) fn write_change(
    batch: &mut WriteBatch,
    lsn: u64,
    chunk: ChunkId,
    change: &Change,
    lost_objects: &BTreeSet<(ObjectId, ObjectId)>,
) {
    if let Change::Finish { replaced, .. } | Change::Delete { replaced } = change
        && replaced.is_unread
    {
        // As long as this marker row exists, the next start rebuilds the free map, which frees the units of
        // the unreadable rows.
        batch.put(lost_rows_key(), encode_objects(lost_objects));
    }
    match change {
        Change::Finish { entry, owner, replaced } => {
            for number in 0..entry.rows() {
                batch.put(chunk_key(chunk, number), entry.row(number, lsn).encode());
            }
            for number in entry.rows()..replaced.rows {
                batch.delete(chunk_key(chunk, number));
            }
            batch.put(pending_key(chunk), owner.clone());
        }
        Change::Confirm => batch.delete(pending_key(chunk)),
        Change::Delete { replaced } => {
            for number in 0..replaced.rows.max(1) {
                batch.delete(chunk_key(chunk, number));
            }
            batch.delete(pending_key(chunk));
        }
    }
}

/// Frees the units of `extent`. Logs an error if some are already free, because that indicates damage.
pub(crate) fn release(free: &mut super::free::FreeMap, extent: Extent) {
    let wrong = free.release(extent);
    if wrong > 0 {
        tracing::error!(
            first = extent.start,
            units = extent.units,
            wrong,
            "space was freed twice: the free map of a disk is damaged"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{FREE_PAGE_UNITS, UNIT_BYTES};
    use crate::{Disk, DiskOptions, FormatMode};
    use buckets_env::AlignedBuf;
    use buckets_env::sim::Simulation;
    use buckets_index::{BlockCache, IndexOptions};
    use buckets_ring::coding::Coding;
    use buckets_ring::format::{BlockChecksum, FormatJson};
    use buckets_ring::id::{DeploymentId, DiskUuid};
    use std::path::Path;

    /// More than twice `DIRTY_FREE_PAGES_MAX`.
    const PAGES: u64 = 600;

    /// With memtables and a log so large that only the test flushes the table.
    fn options() -> DiskOptions {
        let index = IndexOptions::new(BlockCache::new(1 << 20));
        let space_step_bytes = u64::from(FREE_PAGE_UNITS) * UNIT_BYTES;
        DiskOptions { wal_segment_bytes: 4 << 20, space_step_bytes, ..DiskOptions::new(index) }
    }

    fn format_json() -> FormatJson {
        let disks = [1, 2].map(|byte| DiskUuid::from_random([byte; 16]));
        FormatJson {
            deployment: DeploymentId::from_random([7; 16]),
            disk: disks[0],
            sets: vec![disks.to_vec()],
            replaces: None,
            coding: Coding::new(1, 1).unwrap(),
            block_checksum: BlockChecksum::Xxh3,
        }
    }

    fn chunk(page: u64, number: u8) -> ChunkId {
        ChunkId { object: ObjectId::from_bytes(u128::from(page + 1).to_be_bytes()), number }
    }

    /// Writes two chunks of one unit for each page of the free map, and stores the map.
    async fn write_scattered(chunks: &Chunks) {
        let space = &chunks.inner.space;
        let mut gaps = Vec::new();
        for page in 0..PAGES {
            for number in 0..2 {
                let block = AlignedBuf::padded_copy(&[1]).freeze();
                chunks.append(chunk(page, number), 0, block, 1).await.unwrap();
                chunks.finish(chunk(page, number), 1, Bytes::from_static(b"owner")).await.unwrap();
            }
            let rest = space.free.borrow().free() as u32;
            gaps.extend(space.allocate_now(rest, None).unwrap());
        }
        for gap in gaps {
            let mut free = space.free.borrow_mut();
            release(&mut free, gap);
            free.mark_dirty(gap);
        }
        chunks.all_applied().await.unwrap();
        chunks.flush_table().await.unwrap();
    }

    #[test]
    fn scattered_deletions_leave_few_pages_of_the_free_map_to_a_flush() {
        let simulation = Simulation::new(1);
        let path = Path::new("/disk");
        let node = simulation.node("n");
        node.disk(path);
        node.run(0, |env| async move {
            Disk::format(&env, path, &format_json(), FormatMode::New, &options()).await.unwrap();
            let disk = Disk::open(&env, path, options()).await.unwrap();
            let chunks = disk.chunks();
            write_scattered(chunks).await;
            for page in 0..PAGES {
                assert!(chunks.delete(chunk(page, 0)).await.unwrap());
            }
            chunks.all_applied().await.unwrap();
            let inner = &chunks.inner;
            let left = changed_free_rows(&inner.state.borrow(), &inner.space);
            assert!(left.len() < PAGES as usize / 2, "{} pages", left.len());
            inner.table.apply(left, inner.table.applied());
            chunks.flush_table().await.unwrap();
        });
        node.crash();
        node.run(0, |env| async move {
            let disk = Disk::open(&env, path, options()).await.unwrap();
            assert_eq!(disk.counters().free_map_rebuilds, 0);
            assert_eq!(disk.chunks().used_bytes(), PAGES * UNIT_BYTES);
        });
    }

    #[test]
    fn a_rebuilt_free_map_leaves_few_pages_to_a_flush() {
        let simulation = Simulation::new(1);
        let path = Path::new("/disk");
        let node = simulation.node("n");
        node.disk(path);
        node.run(0, |env| async move {
            Disk::format(&env, path, &format_json(), FormatMode::New, &options()).await.unwrap();
            let disk = Disk::open(&env, path, options()).await.unwrap();
            let chunks = disk.chunks();
            write_scattered(chunks).await;
            let mut stored = WriteBatch::new();
            (0..PAGES as u32).for_each(|page| stored.delete(free_key(page)));
            chunks.inner.table.apply(stored, chunks.inner.table.applied());
            chunks.rebuild_free_map(false).await.unwrap();
            assert!(chunks.inner.space.free.borrow().dirty_pages() < DIRTY_FREE_PAGES_MAX);
            chunks.flush_table().await.unwrap();
        });
        node.crash();
        node.run(0, |env| async move {
            let disk = Disk::open(&env, path, options()).await.unwrap();
            assert_eq!(disk.counters().free_map_rebuilds, 0);
            assert_eq!(disk.chunks().used_bytes(), 2 * PAGES * UNIT_BYTES);
        });
    }

    #[test]
    fn a_known_free_map_is_stored_again_only_where_its_rebuild_differs() {
        let simulation = Simulation::new(1);
        let path = Path::new("/disk");
        let node = simulation.node("n");
        node.disk(path);
        node.run(0, |env| async move {
            Disk::format(&env, path, &format_json(), FormatMode::New, &options()).await.unwrap();
            let disk = Disk::open(&env, path, options()).await.unwrap();
            let chunks = disk.chunks();
            let inner = &disk.chunks().inner;
            write_scattered(chunks).await;
            // No chunk has this unit.
            let leaked = Extent { start: 3 * u64::from(FREE_PAGE_UNITS) + 100, units: 1 };
            assert_eq!(inner.space.free.borrow_mut().take(leaked), 0);
            chunks.rebuild_free_map(true).await.unwrap();
            let rows = changed_free_rows(&inner.state.borrow(), &inner.space);
            let pages: Vec<_> = rows.iter().map(|(key, _)| key.clone()).collect();
            assert!(pages.contains(&free_key(3)) && !pages.contains(&free_key(2)));
        });
    }

    #[test]
    fn a_damaged_block_leaves_few_pages_of_the_free_map_to_a_flush() {
        let simulation = Simulation::new(1);
        let path = Path::new("/disk");
        let node = &simulation.node("n");
        let medium = node.disk(path);
        node.run(0, |env| async move {
            Disk::format(&env, path, &format_json(), FormatMode::New, &options()).await.unwrap();
            let disk = Disk::open(&env, path, options()).await.unwrap();
            let chunks = disk.chunks();
            let inner = &disk.chunks().inner;
            chunks.append(chunk(0, 0), 0, AlignedBuf::padded_copy(&[1]).freeze(), 1).await.unwrap();
            chunks.finish(chunk(0, 0), 1, Bytes::from_static(b"owner")).await.unwrap();
            chunks.all_applied().await.unwrap();
            chunks.flush_table().await.unwrap();
            for _ in 0..PAGES {
                inner.space.allocate(FREE_PAGE_UNITS, None).await.unwrap();
            }
            // Its only block has rows before and after those of the free map, so any page may be lost with it.
            let files = node.files(crate::identity::chunk_table_dir(path, 0));
            let table = files.iter().find(|file| file.extension().is_some_and(|end| end == "tbl")).unwrap();
            assert!(medium.flip_byte(table, 50, 1));
            assert!(inner.table.verify().await.is_err());
            let most = Rc::new(Cell::new(0));
            let state = inner.state.clone();
            let space = inner.space.clone();
            let seen = most.clone();
            inner.table.add_when_frozen(move || {
                let rows = changed_free_rows(&state.borrow(), &space);
                seen.set(rows.len().max(seen.get()));
                rows
            });
            let lost = chunks.find_lost_rows().await.unwrap().unwrap();
            let proof = crate::DiscardProof::loss_accepted(disk.uuid());
            chunks.discard_rows(lost, &proof).await.unwrap();
            assert!(most.get() < DIRTY_FREE_PAGES_MAX, "{} pages", most.get());
            for page in 1..PAGES as u32 {
                assert!(inner.table.get(&free_key(page)).await.unwrap().is_some(), "page {page}");
            }
        });
    }
}
