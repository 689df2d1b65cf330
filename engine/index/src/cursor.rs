//! Iterates over runs (sequences of tables with disjoint key ranges) in key order, and merges several runs
//! with memtables.
//!
//! What must hold:
//! - If several sources have a row with the same key, the merge returns the row of the newest source, even if
//!   it is a tombstone.
//! - The future of any `async` step may be dropped and the step called again, because a cursor changes only
//!   after its read has completed.
//! - The keys of each source must be strictly ascending. The merge relies on that order and does not check
//!   it.

use crate::block::{Block, BlockIter, BlockKind, KeyLimit, Malformed, Place, claimed_pages};
use crate::error::IndexError;
use crate::limits::{BLOCK_PAGES_MAX, PAGE_BYTES, STREAM_BYTES};
use crate::memtable::MemtableCursor;
use crate::table::{LostPart, Table};
use buckets_env::Env;
use bytes::Bytes;
use futures::future::join_all;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Not positioned yet.
    Unpositioned,
    /// At a row of the current data block.
    AtRow,
    /// The current data block is exhausted, and the next block has not been read yet.
    NeedsBlock,
    /// After the last row.
    Done,
}

/// How the next data block is found and read.
enum Blocks {
    /// Finds data blocks through the index blocks and reads them through the cache, with read-ahead after
    /// several consecutive cache misses.
    Cached { partition: usize, index: Option<BlockIter>, pending: Option<Place>, ahead: Ahead },
    /// Reads data blocks in large sequential chunks, bypassing the cache.
    Streaming { next_page: u32, chunk: Bytes, chunk_page: u32 },
}

/// The state of read-ahead.
#[derive(Default)]
struct Ahead {
    chunk: Bytes,
    chunk_page: u32,
    /// Consecutive blocks that were not cached.
    misses: u32,
}

/// Read-ahead starts only after this many consecutive uncached blocks were read individually, because many
/// scans end within those blocks.
const SINGLE_READS: u32 = 2;
/// After this many consecutive uncached blocks, a scan stops adding blocks to the cache, where they would
/// only evict more useful blocks.
const CACHED_MISSES_MAX: u32 = 128;

impl Blocks {
    fn start(streaming: bool) -> Blocks {
        if streaming {
            Blocks::Streaming { next_page: 0, chunk: Bytes::new(), chunk_page: 0 }
        } else {
            Blocks::Cached { partition: 0, index: None, pending: None, ahead: Ahead::default() }
        }
    }

    fn misses(&self) -> u32 {
        match self {
            Blocks::Cached { ahead, .. } => ahead.misses,
            Blocks::Streaming { .. } => 0,
        }
    }
}

/// A cursor over a run, which is a sequence of tables in key order whose key ranges do not overlap.
pub(crate) struct RunCursor {
    tables: Rc<[Rc<Table>]>,
    /// Tables at this index and beyond are not read.
    tables_end: usize,
    table: usize,
    state: State,
    blocks: Blocks,
    data: Option<BlockIter>,
    /// The lost parts of a damaged table, which the cursor skips. See [`RunCursor::without`].
    lost: Rc<[LostPart]>,
    /// Whether the cursor skips damaged or unreadable blocks. See [`RunCursor::intact`].
    skips_damage: bool,
}

impl RunCursor {
    /// Creates a cursor that reads through the cache, for reading some of the rows.
    pub(crate) fn cached(tables: Rc<[Rc<Table>]>) -> RunCursor {
        RunCursor::new(tables, Blocks::start(false))
    }

    /// Like [`RunCursor::cached`], but skips the rows of blocks that are damaged or cannot be read.
    pub(crate) fn intact(tables: Rc<[Rc<Table>]>) -> RunCursor {
        RunCursor { skips_damage: true, ..RunCursor::cached(tables) }
    }

    /// Creates a cursor that bypasses the cache, for reading all rows.
    pub(crate) fn streaming(tables: Rc<[Rc<Table>]>) -> RunCursor {
        RunCursor::new(tables, Blocks::start(true))
    }

    /// Creates a streaming cursor over one table that skips the table's `lost` parts.
    pub(crate) fn without(lost: Rc<[LostPart]>, table: Rc<Table>) -> RunCursor {
        RunCursor { lost, ..RunCursor::streaming([table].into()) }
    }

    fn new(tables: Rc<[Rc<Table>]>, blocks: Blocks) -> RunCursor {
        RunCursor {
            tables_end: tables.len(),
            tables,
            table: 0,
            state: State::Unpositioned,
            blocks,
            data: None,
            lost: Rc::default(),
            skips_damage: false,
        }
    }

    /// Leaves out the tables that begin at or after `end`, so that their damage does not matter.
    pub(crate) fn before(self, end: Option<&[u8]>) -> RunCursor {
        let is_needed = |table: &Rc<Table>| end.is_none_or(|end| table.first_key() < end);
        RunCursor { tables_end: self.tables.partition_point(is_needed), ..self }
    }

    /// Returns the current key, or `None` if the cursor is not at a row.
    #[inline]
    pub(crate) fn key(&self) -> Option<&[u8]> {
        match (&self.data, self.state) {
            (Some(data), State::AtRow) => Some(data.key()),
            _ => None,
        }
    }

    /// Returns the current value, or `None` for a tombstone.
    #[inline]
    pub(crate) fn value(&self) -> Option<&[u8]> {
        self.data.as_ref().and_then(BlockIter::value)
    }

    /// Returns the current value as `Bytes` that share the block's memory, or `None` for a tombstone.
    #[inline]
    fn value_bytes(&self) -> Option<Bytes> {
        self.data.as_ref().and_then(BlockIter::value_bytes)
    }

    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        self.state != State::NeedsBlock
    }

    /// Moves to the next row or to the end. Returns false if [`RunCursor::load`] must be called next.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<bool, IndexError> {
        if self.state != State::AtRow {
            return Ok(self.is_ready());
        }
        let Some(data) = &mut self.data else { return Ok(true) };
        match data.advance() {
            Ok(true) => Ok(true),
            Ok(false) => {
                self.state = State::NeedsBlock;
                Ok(false)
            }
            Err(malformed) => Err(self.malformed(malformed)),
        }
    }

    /// Reads the next data block and moves to its first row, or to the end.
    pub(crate) async fn load(&mut self) -> Result<(), IndexError> {
        while self.state == State::NeedsBlock {
            let Some(table) = self.tables[..self.tables_end].get(self.table).cloned() else {
                self.state = State::Done;
                self.data = None;
                return Ok(());
            };
            let block = match &mut self.blocks {
                Blocks::Cached { partition, index, pending, ahead } => {
                    match next_cached(&table, partition, index, pending, ahead).await {
                        Err(error) if self.skips_damage && error.is_lost(true) => {
                            // If no data block was pending, the damaged block is the partition's index block,
                            // so skip the whole partition of the table.
                            if pending.take().is_none() {
                                *index = None;
                                *partition += 1;
                            }
                            continue;
                        }
                        block => block?,
                    }
                }
                Blocks::Streaming { next_page, chunk, chunk_page } => {
                    if let Some(lost) = self.lost.iter().find(|lost| lost.pages.start == *next_page) {
                        *next_page = lost.pages.end;
                    }
                    next_streamed(&table, next_page, chunk, chunk_page).await?
                }
            };
            match block {
                Some(block) => {
                    self.set_block(block);
                    if !self.data_step(BlockIter::advance)? {
                        return Err(self.malformed(Malformed));
                    }
                    self.state = State::AtRow;
                }
                None => {
                    self.table += 1;
                    let misses = self.blocks.misses();
                    self.blocks = Blocks::start(matches!(self.blocks, Blocks::Streaming { .. }));
                    if let Blocks::Cached { ahead, .. } = &mut self.blocks {
                        ahead.misses = misses;
                    }
                }
            }
        }
        Ok(())
    }

    /// Moves to the next row if that row is in the current block and before `limit`. The cursor must be at a
    /// row.
    #[inline]
    fn advance_before(&mut self, limit: &mut KeyLimit) -> bool {
        self.data.as_mut().is_some_and(|data| data.advance_before(limit))
    }

    /// Moves forward to the first row at or after `target`. A streaming cursor can only go to the first row.
    pub(crate) async fn seek(&mut self, target: &[u8]) -> Result<(), IndexError> {
        match self.state {
            State::Done => return Ok(()),
            State::AtRow => {
                if self.key().is_some_and(|key| key >= target) || self.data_step(|data| data.seek(target))? {
                    return Ok(());
                }
            }
            State::Unpositioned | State::NeedsBlock => {}
        }
        self.state = State::Unpositioned;
        if let Blocks::Streaming { .. } = self.blocks {
            assert!(target.is_empty() && self.table == 0, "a streaming cursor starts at the first row");
            self.blocks = Blocks::start(true);
            self.state = State::NeedsBlock;
            return self.load().await;
        }
        self.table = self.tables.partition_point(|table| table.last_key() < target);
        self.blocks = Blocks::start(false);
        let Some(table) = self.tables[..self.tables_end].get(self.table).cloned() else {
            self.state = State::Done;
            return Ok(());
        };
        let partition = table.partition_at(target);
        if let Some(place) = table.partitions().get(partition).map(|partition| partition.index) {
            let index = match table.block(place, BlockKind::Index).await {
                Err(error) if self.skips_damage && error.is_lost(true) => {
                    return self.load_from(partition + 1, None).await;
                }
                index => index?,
            };
            let mut index = BlockIter::new(index);
            let found = index.seek(target).map_err(|malformed| table.malformed(place, malformed))?;
            let pending = if found { Some(table.data_place(index.value(), place)?) } else { None };
            if let Some(data) = pending {
                let block = match table.block(data, BlockKind::Data).await {
                    Err(error) if self.skips_damage && error.is_lost(true) => {
                        return self.load_from(partition, Some(index)).await;
                    }
                    block => block?,
                };
                self.blocks =
                    Blocks::Cached { partition, index: Some(index), pending: None, ahead: Ahead::default() };
                self.set_block(block);
                if self.data_step(|data| data.seek(target))? {
                    self.state = State::AtRow;
                    return Ok(());
                }
            }
        }
        // All rows of the current block are before `target`, so continue with the first row of the next
        // block.
        self.state = State::NeedsBlock;
        self.load().await
    }

    /// Continues with the data block after the one that `index` points to or, if `index` is `None`, with the
    /// first data block of `partition`.
    async fn load_from(&mut self, partition: usize, index: Option<BlockIter>) -> Result<(), IndexError> {
        self.blocks = Blocks::Cached { partition, index, pending: None, ahead: Ahead::default() };
        self.state = State::NeedsBlock;
        // Boxed, so that the futures of ordinary scans do not grow.
        Box::pin(self.load()).await
    }

    fn set_block(&mut self, block: Block) {
        match &mut self.data {
            Some(data) => data.restart(block),
            None => self.data = Some(BlockIter::new(block)),
        }
    }

    fn data_step(
        &mut self,
        step: impl FnOnce(&mut BlockIter) -> Result<bool, Malformed>,
    ) -> Result<bool, IndexError> {
        let stepped = self.data.as_mut().map_or(Ok(false), step);
        stepped.map_err(|malformed| self.malformed(malformed))
    }

    fn malformed(&self, malformed: Malformed) -> IndexError {
        match self.tables.get(self.table) {
            Some(table) => table.malformed(Place { page: 0, pages: 1 }, malformed),
            None => unreachable!("blocks come from tables"),
        }
    }
}

/// Returns the next data block of `table`, located through the table's index blocks, or `None` after the last
/// block.
async fn next_cached(
    table: &Rc<Table>,
    partition: &mut usize,
    index: &mut Option<BlockIter>,
    pending: &mut Option<Place>,
    ahead: &mut Ahead,
) -> Result<Option<Block>, IndexError> {
    loop {
        if let Some(place) = *pending {
            let block = match table.cached(place) {
                Some(block) => {
                    ahead.misses = 0;
                    block
                }
                None => read_ahead(table, place, ahead).await?,
            };
            *pending = None;
            return Ok(Some(block));
        }
        let Some(place) = table.partitions().get(*partition).map(|partition| partition.index) else {
            return Ok(None);
        };
        match index {
            None => *index = Some(BlockIter::new(table.block(place, BlockKind::Index).await?)),
            Some(blocks) => {
                if blocks.advance().map_err(|malformed| table.malformed(place, malformed))? {
                    *pending = Some(table.data_place(blocks.value(), place)?);
                } else {
                    *index = None;
                    *partition += 1;
                }
            }
        }
    }
}

/// Reads a data block that is not cached.
async fn read_ahead(table: &Rc<Table>, place: Place, ahead: &mut Ahead) -> Result<Block, IndexError> {
    const STREAM_PAGES: u32 = (STREAM_BYTES / PAGE_BYTES) as u32;
    if ahead.misses < SINGLE_READS {
        let block = table.block(place, BlockKind::Data).await?;
        ahead.misses += 1;
        return Ok(block);
    }
    let held = |ahead: &Ahead| {
        let at = place.page.checked_sub(ahead.chunk_page)? as usize * PAGE_BYTES;
        (at + place.bytes() <= ahead.chunk.len()).then(|| ahead.chunk.slice(at..at + place.bytes()))
    };
    let bytes = match held(ahead) {
        Some(bytes) => bytes,
        None => {
            // The read-ahead size grows with the scan, because a scan that has been long is likely to
            // continue.
            let wanted = (place.pages * ahead.misses).min(STREAM_PAGES).max(place.pages);
            let pages = wanted.min(table.data_pages() - place.page);
            ahead.chunk = match table.read_pages(Place { page: place.page, pages }).await {
                // If the read-ahead hits a bad sector, read only the requested block, because the scan may
                // end before that sector.
                Err(error) if error.is_unreadable() && pages > place.pages => table.read_pages(place).await?,
                read => read?,
            };
            ahead.chunk_page = place.page;
            ahead.chunk.slice(..place.bytes())
        }
    };
    if ahead.misses < CACHED_MISSES_MAX {
        ahead.misses += 1;
        table.insert_data(place, &bytes)
    } else {
        table.verify_data(bytes, place.page)
    }
}

/// Returns the next data block of `table` in file order, or `None` after the last block. After an error,
/// `next_page` still points to the block that failed.
pub(crate) async fn next_streamed(
    table: &Rc<Table>,
    next_page: &mut u32,
    chunk: &mut Bytes,
    chunk_page: &mut u32,
) -> Result<Option<Block>, IndexError> {
    const STREAM_PAGES: u32 = (STREAM_BYTES / PAGE_BYTES) as u32;
    let rest_pages = table.data_pages() - *next_page;
    if rest_pages == 0 {
        return Ok(None);
    }
    let mut wanted = 1;
    loop {
        let at = (*next_page - *chunk_page) as usize * PAGE_BYTES;
        let held = chunk.get(at..).unwrap_or_default();
        if held.len() >= PAGE_BYTES {
            wanted = claimed_pages(held).unwrap_or(0);
            if wanted == 0 || wanted > rest_pages || wanted as usize > BLOCK_PAGES_MAX {
                let place = Place { page: *next_page, pages: 1 };
                return Err(table.damage(place, "the block's size is impossible"));
            }
        }
        let bytes = wanted as usize * PAGE_BYTES;
        if held.len() >= bytes {
            let block = table.verify_data(chunk.slice(at..at + bytes), *next_page)?;
            *next_page += wanted;
            return Ok(Some(block));
        }
        let place = Place { page: *next_page, pages: wanted.max(STREAM_PAGES.min(rest_pages)) };
        *chunk = table.read_pages(place).await?;
        *chunk_page = place.page;
    }
}

/// Reads and verifies all rows of a table, bypassing the cache.
pub(crate) async fn verify_rows(table: &Rc<Table>, env: &Env) -> Result<(), IndexError> {
    let mut rows = RunCursor::streaming([table.clone()].into());
    let mut count = 0u64;
    rows.seek(b"").await?;
    while rows.key().is_some() {
        count += 1;
        if !rows.advance()? {
            env.yield_if_needed().await;
            rows.load().await?;
        }
    }
    if count != table.entries() {
        return Err(table.damage(table.tail_place(), "the number of rows differs from that in the tail"));
    }
    Ok(())
}

/// One input of a merge.
pub(crate) enum Source {
    Memtable(MemtableCursor),
    Run(Box<RunCursor>),
}

impl Source {
    #[inline]
    fn key(&self) -> Option<&[u8]> {
        match self {
            Source::Memtable(cursor) => cursor.row().map(|(key, _)| &key[..]),
            Source::Run(cursor) => cursor.key(),
        }
    }

    #[inline]
    fn value(&self) -> Option<&[u8]> {
        match self {
            Source::Memtable(cursor) => cursor.row().and_then(|(_, value)| value.as_deref()),
            Source::Run(cursor) => cursor.value(),
        }
    }

    fn value_bytes(&self) -> Option<Bytes> {
        match self {
            Source::Memtable(cursor) => cursor.row().and_then(|(_, value)| value.clone()),
            Source::Run(cursor) => cursor.value_bytes(),
        }
    }

    #[inline]
    fn advance(&mut self) -> Result<bool, IndexError> {
        match self {
            Source::Memtable(cursor) => {
                cursor.advance();
                Ok(true)
            }
            Source::Run(cursor) => cursor.advance(),
        }
    }

    /// Returns false if [`Source::load`] must be called next.
    #[inline]
    fn is_ready(&self) -> bool {
        match self {
            Source::Memtable(_) => true,
            Source::Run(cursor) => cursor.is_ready(),
        }
    }

    async fn load(&mut self) -> Result<(), IndexError> {
        match self {
            Source::Memtable(_) => Ok(()),
            Source::Run(cursor) => cursor.load().await,
        }
    }

    async fn seek(&mut self, target: &[u8]) -> Result<(), IndexError> {
        match self {
            Source::Memtable(cursor) => {
                cursor.seek(target);
                Ok(())
            }
            Source::Run(cursor) => cursor.seek(target).await,
        }
    }
}

enum Phase {
    /// The next step goes to the first row at or after this key.
    Seeking(Vec<u8>),
    /// The merge is at a row, or at the end.
    AtRow,
    /// Sources are being moved past the last row that was returned.
    Skipping,
}

/// Merges a range of the rows of several sources.
pub(crate) struct Merge {
    /// The inputs of the merge, newest first.
    sources: Vec<Source>,
    /// The first key after the range, if it has an end.
    end: Option<Vec<u8>>,
    /// A min-heap of the indexes of the sources that are at a row within the range. The source with the
    /// smallest key is at the top, and the newest source wins a tie.
    heap: Vec<usize>,
    /// Whether the source at the top of the heap has advanced, so that the heap order has to be restored.
    top_moved: bool,
    phase: Phase,
    last_key: Vec<u8>,
    /// Fast path: the index of the heap's top source, if that source is a run and no other source has a row
    /// before `limit`. Its rows before `limit` need no merging.
    leading: Option<usize>,
    limit: KeyLimit,
}

impl Merge {
    /// Creates a merge that is positioned before the first row at or after `start`. `sources` must be ordered
    /// newest first.
    pub(crate) fn new(sources: Vec<Source>, start: Vec<u8>, end: Option<Vec<u8>>) -> Merge {
        Merge {
            sources,
            end,
            heap: Vec::new(),
            top_moved: false,
            phase: Phase::Seeking(start),
            last_key: Vec::new(),
            leading: None,
            limit: KeyLimit::default(),
        }
    }

    /// Returns the current key and value, or `None` at the end. A value of `None` is a tombstone.
    #[inline]
    pub(crate) fn row(&self) -> Option<(&[u8], Option<Bytes>)> {
        let source = &self.sources[*self.heap.first()?];
        Some((source.key()?, source.value_bytes()))
    }

    /// Returns the current key, or `None` at the end.
    #[inline]
    pub(crate) fn key(&self) -> Option<&[u8]> {
        self.sources[*self.heap.first()?].key()
    }

    /// Returns the current value, or `None` for a tombstone or at the end.
    #[inline]
    pub(crate) fn value(&self) -> Option<&[u8]> {
        self.sources[*self.heap.first()?].value()
    }

    /// Adds `tombstones` to the count of skipped tombstones of the memtable or table that holds the current
    /// row.
    pub(crate) fn note_skipped(&self, tombstones: u64) {
        match self.heap.first().map(|&top| &self.sources[top]) {
            Some(Source::Memtable(cursor)) => cursor.note_skipped(tombstones),
            Some(Source::Run(run)) => {
                if let Some(table) = run.tables.get(run.table) {
                    table.note_skipped(tombstones);
                }
            }
            None => {}
        }
    }

    /// Makes the next [`Merge::advance`] move to the first row at or after `target`. A merge never moves
    /// backwards.
    pub(crate) fn seek(&mut self, target: &[u8]) {
        let forward = match &self.phase {
            Phase::Seeking(earlier) => earlier.as_slice() < target,
            Phase::AtRow => self.key().is_some_and(|key| key < target),
            Phase::Skipping => self.last_key.as_slice() < target,
        };
        if forward {
            self.phase = Phase::Seeking(target.to_vec());
            self.leading = None;
        }
    }

    /// Fast path for when a single memtable is the only source left: passes the rows after the current row to
    /// `read`, until `read` returns `Some`. The rows are not copied, which is much faster than
    /// [`Merge::step`]. Returns `None` if the fast path does not apply, or after `MEMTABLE_ROWS_IN_PLACE`
    /// rows without a result.
    #[inline]
    pub(crate) fn find_map<T>(&mut self, read: &mut impl FnMut(&[u8], &[u8]) -> Option<T>) -> Option<T> {
        debug_assert!(matches!(self.phase, Phase::AtRow));
        let [only] = self.heap[..] else { return None };
        match &mut self.sources[only] {
            Source::Memtable(cursor) => cursor.find_map(self.end.as_deref(), read),
            Source::Run(_) => None,
        }
    }

    /// Fast path for when a single memtable is the only source left: see [`MemtableCursor::skip_tombstones`].
    /// Returns 0 if the fast path does not apply.
    pub(crate) fn skip_tombstones(&mut self, rows_max: usize) -> usize {
        debug_assert!(matches!(self.phase, Phase::AtRow));
        let [only] = self.heap[..] else { return 0 };
        match &mut self.sources[only] {
            Source::Memtable(cursor) => cursor.skip_tombstones(self.end.as_deref(), rows_max),
            Source::Run(_) => 0,
        }
    }

    /// Moves to the next key. Returns false at the end.
    pub(crate) async fn advance(&mut self) -> Result<bool, IndexError> {
        if let Phase::Seeking(_) = self.phase {
            self.position().await?;
            return Ok(!self.heap.is_empty());
        }
        while !self.step()? {
            let Some(&top) = self.heap.first() else {
                // Free the sources and their buffered blocks. A finished merge never needs them again, but
                // its owner may keep it for a while.
                self.sources.clear();
                return Ok(false);
            };
            self.sources[top].load().await?;
        }
        Ok(true)
    }

    /// Moves to the next key if that needs no disk read. Returns false if a read is needed or the merge is at
    /// its end. The caller then continues with [`Merge::advance`].
    #[inline]
    pub(crate) fn step(&mut self) -> Result<bool, IndexError> {
        if let Some(top) = self.leading
            && let Source::Run(run) = &mut self.sources[top]
            && run.advance_before(&mut self.limit)
        {
            return Ok(true);
        }
        self.step_through_heap()
    }

    /// The slow path of `step`, for when the next key may be in any source.
    fn step_through_heap(&mut self) -> Result<bool, IndexError> {
        self.leading = None;
        match self.phase {
            Phase::Seeking(_) => return Ok(false),
            Phase::AtRow => {
                let Some(&top) = self.heap.first() else { return Ok(false) };
                self.last_key.clear();
                self.last_key.extend_from_slice(self.sources[top].key().unwrap_or_default());
                self.phase = Phase::Skipping;
                self.sources[top].advance()?;
                self.top_moved = true;
            }
            Phase::Skipping => {}
        }
        let mut is_same_source = false;
        while let Some(&top) = self.heap.first() {
            let source = &mut self.sources[top];
            if self.top_moved {
                if !source.is_ready() {
                    return Ok(false);
                }
                if !self.is_in_range(top) {
                    self.heap.swap_remove(0);
                }
                self.sift_down(0);
                self.top_moved = false;
                // If the source that has just advanced is still at the top, no duplicates remain: its keys
                // ascend, so it is past `last_key`.
                is_same_source = self.heap.first() == Some(&top);
                if is_same_source {
                    break;
                }
            } else if source.key() == Some(&self.last_key) {
                source.advance()?;
                self.top_moved = true;
            } else {
                break;
            }
        }
        self.phase = Phase::AtRow;
        let Some(&top) = self.heap.first() else { return Ok(false) };
        // Setting a fast-path limit only pays off if the next row is likely to come from the same source.
        // That is likely for the oldest source, which has the most rows.
        if is_same_source || top + 1 == self.sources.len() {
            self.set_limit(top);
        }
        Ok(true)
    }

    /// Enables the fast path (`leading`) for the heap's top source, if that source is a run and no other
    /// source is at the same key.
    fn set_limit(&mut self, top: usize) {
        let Source::Run(run) = &self.sources[top] else { return };
        // The next smallest key is in one of the two children of the heap's top. Sources in the heap are
        // always within the range.
        let others = self.heap.iter().skip(1).take(2).filter_map(|&other| self.sources[other].key());
        // With no other source and no end of the range, any limit is correct, because rows beyond the limit
        // just take the slow path through the heap.
        let limit = others.min().or(self.end.as_deref()).unwrap_or(&[u8::MAX]);
        if let Some(key) = run.key()
            && self.limit.set(key, limit)
        {
            self.leading = Some(top);
        }
    }

    async fn position(&mut self) -> Result<(), IndexError> {
        let Phase::Seeking(target) = &self.phase else { return Ok(()) };
        let seeks = self.sources.iter_mut().map(|source| source.seek(target));
        join_all(seeks).await.into_iter().collect::<Result<(), IndexError>>()?;
        self.heap = (0..self.sources.len()).filter(|&source| self.is_in_range(source)).collect();
        for at in (0..self.heap.len() / 2).rev() {
            self.sift_down(at);
        }
        self.top_moved = false;
        self.phase = Phase::AtRow;
        Ok(())
    }

    /// Whether a source is at a row of the range.
    #[inline]
    fn is_in_range(&self, source: usize) -> bool {
        let key = self.sources[source].key();
        key.is_some_and(|key| self.end.as_deref().is_none_or(|end| key < end))
    }

    #[inline]
    fn before(&self, a: usize, b: usize) -> bool {
        match self.sources[a].key().cmp(&self.sources[b].key()) {
            std::cmp::Ordering::Less => true,
            std::cmp::Ordering::Equal => a < b,
            std::cmp::Ordering::Greater => false,
        }
    }

    fn sift_down(&mut self, at: usize) {
        let mut at = at;
        loop {
            let mut child = at * 2 + 1;
            if child >= self.heap.len() {
                return;
            }
            if child + 1 < self.heap.len() && self.before(self.heap[child + 1], self.heap[child]) {
                child += 1;
            }
            if !self.before(self.heap[child], self.heap[at]) {
                return;
            }
            self.heap.swap(at, child);
            at = child;
        }
    }
}
