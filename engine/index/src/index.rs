//! The index itself: apply, get, flush.
//!
//! What must hold:
//! - A change is visible to every read that starts after [`Index::apply`] has returned.
//! - [`Index::flushed`] advances to a position only when all changes up to that position are in durable
//!   tables under a durable root. The index keeps no log: its owner replays everything after `flushed()`, in
//!   order.
//! - A write or flush that fails for a reason other than a full disk poisons the index: `flushed()` never
//!   changes again, but reads still work.
//! - If the owner waits for [`Index::back_pressure`], there are at most [`FROZEN_MEMTABLES_MAX`] + 1
//!   memtables. Further memory is used by flushed memtables that are still being read or freed, by the
//!   buffers of flushes, compactions and scans, by the tail (footer) of each table, and by the shared cache.

use crate::cache::BlockCache;
use crate::checksum::key_hash;
use crate::compaction_levels::{Levels, ROWS_PER_TOMBSTONE_MAX, Shape};
use crate::compaction_slots::{CompactionSlots, Lag};
use crate::cursor::verify_rows;
use crate::error::IndexError;
use crate::limits::{
    BYTES_PER_SKIPPED_TOMBSTONE, COMPACTIONS_AT_ONCE, FROZEN_MEMTABLES_MAX, KEY_BYTES_MAX,
    LONG_VALUE_BYTES_MIN, LONG_VALUES_COST_FACTOR, REST_LONG_VALUES_SHARE_MAX, SKIPPED_TOMBSTONES_PER_CHECK,
};
use crate::memtable::{Memtable, Sequence};
use crate::root::{Position, Root, RootFiles};
use crate::table::Table;
use crate::table_writer::TableShape;
use buckets_env::{Env, NotifyAll};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

/// Settings of one index. The defaults suit a partition on a disk; tests use smaller ones.
#[derive(Clone)]
pub struct IndexOptions {
    /// The core's block cache, shared by all its indexes.
    pub cache: BlockCache,
    /// A memtable that grows beyond this many bytes is frozen and flushed.
    pub memtable_bytes_max: usize,
    /// A memtable is also flushed when all changes applied to it exceed this many bytes, even if later
    /// changes have overwritten most of them, because the owner must keep every change in its log until the
    /// flush. Above three quarters of this limit, the memtable is flushed right after a batch that removes
    /// many rows.
    pub changed_bytes_max: usize,
    /// While disk space is short, memtables of at least this many bytes are flushed early, because their
    /// deletions may free more space than the flush uses.
    pub short_memtable_bytes_min: usize,
    /// Size of data, index and filter blocks. Blocks with long rows are up to twice as large, and a larger row gets a block of its own.
    pub block_bytes: usize,
    /// Bloom filter bits for each key. 10 bits give one false positive in a hundred look-ups.
    pub filter_bits_per_key: usize,
    /// Compactions begin a new table at this size.
    pub table_bytes_max: u64,
    /// A compaction is triggered when level 0 has this many tables.
    pub level0_tables_trigger: usize,
    /// [`Index::back_pressure`] waits while level 0 has at least this many tables.
    pub level0_tables_max: usize,
    /// Largest size of level 1.
    pub level1_bytes: u64,
    /// The ratio between the maximum sizes of a level and of the level above it. While the deepest level in
    /// use is far from full, the levels above it are normally compacted before they reach their maximum
    /// sizes.
    pub level_ratio: u64,
    /// The limiter for the compactions of one disk, shared by all indexes on that disk.
    pub compactions: CompactionSlots,
}

impl IndexOptions {
    /// Returns the default options with this cache. Create the options once for each disk, and clone them for
    /// the disk's indexes, so that these indexes share one `CompactionSlots`.
    pub fn new(cache: BlockCache) -> IndexOptions {
        IndexOptions {
            cache,
            memtable_bytes_max: 8 << 20,
            changed_bytes_max: 18 << 20,
            short_memtable_bytes_min: 64 << 10,
            block_bytes: 16 << 10,
            filter_bits_per_key: 10,
            table_bytes_max: 32 << 20,
            level0_tables_trigger: 4,
            level0_tables_max: 16,
            level1_bytes: 64 << 20,
            level_ratio: 10,
            compactions: CompactionSlots::new(COMPACTIONS_AT_ONCE),
        }
    }

    pub(crate) fn table_shape(&self) -> TableShape {
        TableShape { block_bytes: self.block_bytes, filter_bits_per_key: self.filter_bits_per_key }
    }

    pub(crate) fn level_shape(&self) -> Shape {
        Shape {
            level0_tables_trigger: self.level0_tables_trigger,
            level0_tables_max: self.level0_tables_max,
            level1_bytes: self.level1_bytes,
            level_ratio: self.level_ratio,
            overlap_bytes_max: self.level_ratio * self.table_bytes_max,
        }
    }
}

/// Changes that are applied in order and become visible together. The index does not copy long values, so
/// they keep the caller's buffers alive.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    changes: Vec<(Bytes, Option<Bytes>)>,
    bytes: usize,
}

impl WriteBatch {
    /// Creates an empty batch.
    pub fn new() -> WriteBatch {
        WriteBatch::default()
    }

    /// Sets `key` to `value`. Panics if the key is longer than [`KEY_BYTES_MAX`]. An index does not support
    /// values longer than [`VALUE_BYTES_MAX`](crate::VALUE_BYTES_MAX), so callers that receive values from
    /// clients must reject longer values first.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let key = key.into();
        let value = value.into();
        assert!(key.len() <= KEY_BYTES_MAX, "a key of {} bytes", key.len());
        self.bytes += key.len() + value.len();
        self.changes.push((key, Some(value)));
    }

    /// Removes `key`, whether or not it exists. Panics if the key is longer than [`KEY_BYTES_MAX`].
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        let key = key.into();
        assert!(key.len() <= KEY_BYTES_MAX, "a key of {} bytes", key.len());
        self.bytes += key.len();
        self.changes.push((key, None));
    }

    /// The changes in order: each key with its new value, or `None` where it is removed.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, Option<&Bytes>)> {
        self.changes.iter().map(|(key, value)| (key, value.as_ref()))
    }

    /// Number of changes.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns the total size of the batch's keys and values, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the batch contains no changes.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}

/// Size and counters of an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexCounters {
    /// Number of times a damaged block or file was found since the index was opened.
    pub damages: u64,
    /// Number of live tables.
    pub tables: u64,
    /// Total size of the live tables, in bytes.
    pub table_bytes: u64,
    /// Number of rows in the live tables, including tombstones and overwritten rows.
    pub table_rows: u64,
    /// Memtables flushed since the index was opened.
    pub flushes: u64,
    /// Compactions since the index was opened.
    pub compactions: u64,
    /// Bytes written by flushes since the index was opened.
    pub flushed_bytes: u64,
    /// Bytes written by compactions since the index was opened.
    pub compacted_bytes: u64,
}

/// A frozen memtable, and the log position up to which the index is durable once that memtable is flushed.
#[derive(Clone)]
pub(crate) struct Frozen {
    pub(crate) memtable: Rc<Memtable>,
    pub(crate) position: Position,
}

/// A snapshot of all data that is older than the active memtable: the frozen memtables and the tables.
#[derive(Clone)]
pub(crate) struct View {
    /// The frozen memtables that are waiting to be flushed, oldest first.
    pub(crate) frozen: VecDeque<Frozen>,
    pub(crate) levels: Levels,
}

pub(crate) struct State {
    pub(crate) env: Env,
    pub(crate) dir: PathBuf,
    pub(crate) identity: [u8; 16],
    pub(crate) options: IndexOptions,
    pub(crate) active: RefCell<Rc<Memtable>>,
    pub(crate) view: RefCell<Rc<View>>,
    pub(crate) sequence: Cell<Sequence>,
    /// The sequence numbers of the open scans, with the number of scans at each.
    pub(crate) pins: RefCell<BTreeMap<Sequence, usize>>,
    pub(crate) newest_pin: Cell<Option<Sequence>>,
    pub(crate) applied: Cell<Position>,
    pub(crate) flushed: Cell<Position>,
    pub(crate) failure: RefCell<Option<Arc<IndexError>>>,
    /// The out-of-space error of a flush or root write that is waiting to be retried, if any.
    pub(crate) flush_lacks_space: RefCell<Option<IndexError>>,
    /// Whether a compaction is waiting for disk space.
    pub(crate) compaction_lacks_space: Cell<bool>,
    /// The callback whose rows are added to each memtable when it is frozen. See [`Index::add_when_frozen`].
    pub(crate) rows_when_frozen: RefCell<Option<Box<dyn Fn() -> WriteBatch>>>,
    /// The error that blocks compactions, if any: either damage, which stops them, or a failed read of a
    /// table, which they keep retrying.
    pub(crate) compaction_error: RefCell<Option<IndexError>>,
    /// The duration of the latest series of failed table reads by compactions, measured from its first failed
    /// attempt to its last. The value is not reset when a read succeeds.
    pub(crate) unreadable_for: Cell<Duration>,
    pub(crate) counters: Cell<IndexCounters>,
    pub(crate) lag: Lag,
    /// Whether the disk is short of space, so that compactions should soon reclaim the space of deleted rows.
    pub(crate) space_is_short: Cell<bool>,
    /// The applied position at the last call of [`Index::reclaim_at_rest`].
    pub(crate) checked_for_rest: Cell<Option<Position>>,
    /// The last position that two consecutive calls of `reclaim_at_rest` have both seen. The index counts as
    /// idle while its applied position equals this.
    pub(crate) rested_at: Cell<Option<Position>>,
    /// Number of tombstones that scans have skipped in long runs of tombstones. See
    /// [`Index::skipped_tombstones`].
    skipped_tombstones: Cell<u64>,
    pub(crate) changed: NotifyAll,
    pub(crate) background: Background,
}

/// State of the background work of one index.
pub(crate) struct Background {
    /// The files that store the root, or `None` for a read-only index, whose background work counts as closed
    /// from the start.
    pub(crate) root_files: Option<RootFiles>,
    pub(crate) root_generation: Cell<u64>,
    pub(crate) next_table: Cell<u64>,
    /// Number of times the whole content was replaced since the index was opened. Work that began at an
    /// earlier epoch is discarded.
    pub(crate) epoch: Cell<u64>,
    pub(crate) editing: Cell<bool>,
    pub(crate) flushing: Cell<bool>,
    pub(crate) compacting: Cell<bool>,
    pub(crate) sweeping: Cell<bool>,
    pub(crate) closed: Cell<bool>,
    /// Tables that are no longer listed in the root. Their files are removed once no reader uses them.
    pub(crate) retired: RefCell<Vec<Rc<Table>>>,
    /// Numbers of tables that were not written completely.
    pub(crate) unfinished: RefCell<Vec<u64>>,
}

impl Background {
    fn new(root_files: Option<RootFiles>, root: &Root) -> Background {
        Background {
            closed: Cell::new(root_files.is_none()),
            root_files,
            root_generation: Cell::new(root.generation),
            next_table: Cell::new(root.next_table),
            epoch: Cell::new(0),
            editing: Cell::new(false),
            flushing: Cell::new(false),
            compacting: Cell::new(false),
            sweeping: Cell::new(false),
            retired: RefCell::default(),
            unfinished: RefCell::default(),
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.get()
    }

    pub(crate) fn take_table_number(&self) -> u64 {
        let number = self.next_table.get();
        self.next_table.set(number + 1);
        number
    }

    /// Queues tables that the root does not list, and optionally an unfinished table, for removal by the next
    /// sweep.
    pub(crate) fn discard(&self, tables: impl Iterator<Item = Rc<Table>>, unfinished: Option<u64>) {
        self.retired.borrow_mut().extend(tables);
        self.unfinished.borrow_mut().extend(unfinished);
    }
}

/// The environment, directory, identity and options with which an index is opened.
#[derive(Clone)]
pub(crate) struct IndexPlace {
    pub(crate) env: Env,
    pub(crate) dir: PathBuf,
    pub(crate) identity: [u8; 16],
    pub(crate) options: IndexOptions,
}

/// An open index of one core. Clones refer to the same index.
#[derive(Clone)]
pub struct Index {
    pub(crate) state: Rc<State>,
}

impl Index {
    /// Creates an index with the tables in `levels`, at the position of `root`. Without `root_files`, the
    /// index is read-only.
    pub(crate) fn new(
        place: IndexPlace,
        root: &Root,
        levels: Levels,
        root_files: Option<RootFiles>,
    ) -> Index {
        let IndexPlace { env, dir, identity, options } = place;
        let damaged = levels.tables().filter(|(_, table)| table.is_damaged()).count() as u64;
        let counters = IndexCounters { damages: damaged, ..IndexCounters::default() };
        let state = State {
            env,
            dir,
            identity,
            background: Background::new(root_files, root),
            active: RefCell::default(),
            view: RefCell::new(Rc::new(View { frozen: VecDeque::new(), levels })),
            sequence: Cell::new(0),
            pins: RefCell::default(),
            newest_pin: Cell::new(None),
            applied: Cell::new(root.position),
            flushed: Cell::new(root.position),
            failure: RefCell::new(None),
            flush_lacks_space: RefCell::new(None),
            compaction_lacks_space: Cell::new(false),
            rows_when_frozen: RefCell::new(None),
            compaction_error: RefCell::new(None),
            unreadable_for: Cell::new(Duration::ZERO),
            counters: Cell::new(counters),
            changed: NotifyAll::default(),
            lag: options.compactions.register(),
            space_is_short: Cell::new(false),
            checked_for_rest: Cell::new(None),
            rested_at: Cell::new(None),
            skipped_tombstones: Cell::new(0),
            options,
        };
        Index { state: Rc::new(state) }
    }

    /// Returns the index's directory.
    pub fn dir(&self) -> &Path {
        &self.state.dir
    }

    /// Returns the log position up to which all changes are durable. The owner replays later changes after a
    /// restart, and may truncate its log up to this position.
    pub fn flushed(&self) -> Position {
        self.state.flushed.get()
    }

    /// Returns the log position of the last [`Index::apply`] or, if nothing was applied since, the position
    /// at which the index was opened or loaded.
    pub fn applied(&self) -> Position {
        self.state.applied.get()
    }

    /// Makes the changes of `batch` visible. `position` is the owner's log position after these changes, and
    /// must never decrease. An empty batch only advances the position.
    pub fn apply(&self, batch: WriteBatch, position: Position) {
        let state = &self.state;
        assert!(position.index >= state.applied.get().index, "positions never go back");
        state.applied.set(position);
        let bytes_before = state.active.borrow().bytes();
        self.add_to_active(batch);
        if self.is_flush_due(bytes_before) {
            self.freeze();
        }
    }

    /// Whether the active memtable should be flushed. `bytes_before` is the memtable's size before the last
    /// batch.
    fn is_flush_due(&self, bytes_before: usize) -> bool {
        let active = self.state.active.borrow();
        let options = &self.state.options;
        // When small objects move into a pack, one batch removes thousands of rows. Flushing right after such
        // a batch is cheap, because little is left to write, so the threshold is lowered.
        let has_shrunk = bytes_before.saturating_sub(active.bytes()) > options.memtable_bytes_max / 8;
        let quarters = if has_shrunk { 3 } else { 4 };
        active.bytes() > options.memtable_bytes_max
            || active.changed_bytes() > options.changed_bytes_max / 4 * quarters
    }

    pub(crate) fn add_to_active(&self, batch: WriteBatch) {
        let state = &self.state;
        let sequence = state.sequence.get() + 1;
        state.sequence.set(sequence);
        let active = state.active.borrow();
        let newest_pin = state.newest_pin.get();
        for (key, value) in batch.changes {
            active.apply(key, value, sequence, newest_pin);
        }
    }

    /// Registers a callback for derived rows, such as totals, that are needed only when the index is next
    /// opened. `rows` is called whenever a memtable is frozen, and its result is added to that memtable, so
    /// the durable derived rows always match [`Index::flushed`]. `rows` must not use the index.
    pub fn add_when_frozen(&self, rows: impl Fn() -> WriteBatch + 'static) {
        *self.state.rows_when_frozen.borrow_mut() = Some(Box::new(rows));
    }

    /// The value of `key`.
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>, IndexError> {
        if let Some(change) = self.state.active.borrow().get(key) {
            return Ok(change);
        }
        let view = self.state.view.borrow().clone();
        for frozen in view.frozen.iter().rev() {
            if let Some(change) = frozen.memtable.get(key) {
                return Ok(change);
            }
        }
        let found = view.levels.get(key, key_hash(key)).await;
        Ok(self.count_damage(found)?.flatten())
    }

    /// Memory of all memtables, in bytes.
    pub fn memtable_bytes(&self) -> usize {
        let frozen: usize =
            self.state.view.borrow().frozen.iter().map(|frozen| frozen.memtable.bytes()).sum();
        self.state.active.borrow().bytes() + frozen
    }

    /// Notifies the index whether its disk is short of space. While space is short, deletions are compacted
    /// early to reclaim the space of the deleted rows. Call this periodically for as long as space is short.
    pub fn note_space(&self, is_short: bool) {
        self.state.space_is_short.set(is_short);
        if is_short {
            if self.state.active.borrow().bytes() >= self.state.options.short_memtable_bytes_min {
                self.freeze();
            }
            self.start_compaction();
        }
    }

    /// Flushes the memtable if it has enough deletions to make a compaction worthwhile, because only a
    /// compaction reclaims the space of deleted rows. Also flushes and compacts tombstones that scans keep
    /// skipping. Call this periodically.
    pub fn flush_deletions(&self) {
        let state = &self.state;
        let older = state.view.borrow().levels.upper_entries();
        let is_worth = {
            let active = state.active.borrow();
            active.bytes() >= state.options.short_memtable_bytes_min
                && active.tombstones() * ROWS_PER_TOMBSTONE_MAX >= active.entries() + older
        };
        if older > 0 && is_worth || self.is_flush_worth_for_scans() {
            self.freeze();
        }
        self.start_compaction();
    }

    /// Whether scans have spent more effort skipping the tombstones of the active memtable than flushing the
    /// memtable would cost.
    fn is_flush_worth_for_scans(&self) -> bool {
        let worth_bytes = self.state.active.borrow().skipped_tombstones() * BYTES_PER_SKIPPED_TOMBSTONE;
        // The cost is the memtable's size limit. An owner that triggers all flushes itself sets that limit to
        // the maximum, so the multiplication below must saturate.
        let cost_bytes = self.state.options.memtable_bytes_max as u64;
        worth_bytes >= cost_bytes.saturating_mul(LONG_VALUES_COST_FACTOR)
            || worth_bytes >= cost_bytes && !self.has_many_long_values()
    }

    /// Records that a scan has skipped a long run of tombstones, and starts removing tombstones as soon as
    /// that pays off. Otherwise the consumer of a queue would skip the same tombstones thousands of times
    /// before the next [`Index::flush_deletions`].
    pub(crate) fn note_skipped(&self, tombstones: u64) {
        let state = &self.state;
        let before = state.skipped_tombstones.replace(state.skipped_tombstones.get() + tombstones);
        let is_check_due = before % SKIPPED_TOMBSTONES_PER_CHECK + tombstones >= SKIPPED_TOMBSTONES_PER_CHECK;
        if !is_check_due || self.is_stopped() {
            return;
        }
        // Scans do not wait for back pressure, so they may freeze the memtable only if no flush is pending
        // and level 0 is not full.
        let view = state.view.borrow().clone();
        let has_room = view.frozen.is_empty() && view.levels.level0().len() < state.options.level0_tables_max;
        if has_room && self.is_flush_worth_for_scans() {
            self.freeze();
        }
        self.start_compaction();
    }

    /// Returns how many tombstones scans have skipped in long runs of tombstones since the index was opened.
    /// Tests use this to bound the cost of scans.
    pub fn skipped_tombstones(&self) -> u64 {
        self.state.skipped_tombstones.get()
    }

    /// Reclaims the space of deleted rows in a small index that is *at rest*, meaning that nothing was
    /// applied since the last call. Call this periodically.
    ///
    /// Other compactions weigh tombstones as if all rows had the same size, but the deleted row of an inline
    /// body that has moved to a pack can be forty times as long as the object's manifest. Once writes have
    /// stopped, no other compaction would remove such a row.
    pub fn reclaim_at_rest(&self) {
        let state = &self.state;
        let applied = Some(state.applied.get());
        if state.checked_for_rest.replace(applied) != applied || self.is_at_rest() {
            return;
        }
        state.rested_at.set(applied);
        let tombstones = state.active.borrow().tombstones();
        let is_worth = tombstones > 0 && state.view.borrow().levels.is_worth_at_rest_with(tombstones);
        if is_worth && !self.has_many_long_values() {
            self.freeze();
        }
        self.start_compaction();
    }

    /// Whether the index is idle: [`Index::reclaim_at_rest`] has found it unchanged, and nothing has been
    /// applied since.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.state.rested_at.get() == Some(self.state.applied.get())
    }

    /// Whether a flush would write many long values. Such values are probably inline bodies that will soon be
    /// deleted, and would then need a compaction of their own.
    fn has_many_long_values(&self) -> bool {
        let active = self.state.active.borrow();
        let rows = active.rows();
        let lengths = rows.iter().map(|(_, change)| change.value.as_ref().map_or(0, Bytes::len));
        let bytes: usize = lengths.filter(|len| *len >= LONG_VALUE_BYTES_MIN).sum();
        bytes > self.state.options.memtable_bytes_max / REST_LONG_VALUES_SHARE_MAX
    }

    /// Whether a flush or a compaction is waiting for disk space. The waiting operation is retried every
    /// second.
    pub fn lacks_space(&self) -> bool {
        self.state.flush_lacks_space.borrow().is_some() || self.state.compaction_lacks_space.get()
    }

    /// The last value given to [`Index::note_space`].
    pub fn is_short_of_space(&self) -> bool {
        self.state.space_is_short.get()
    }

    /// Makes all changes durable that were applied before this future is first polled. Fails if the index is
    /// poisoned or closed, or if the disk is full ([`IndexError::is_full_disk`]). On a full disk, the flush
    /// is retried in the background.
    pub async fn flush(&self) -> Result<(), IndexError> {
        let state = &self.state;
        self.freeze();
        // `freeze` leaves rows in the active memtable if an earlier flush is waiting for space, so that
        // memtable must be awaited too. An empty active memtable must not be awaited, because it stays active
        // and receives later rows.
        let active = Some(state.active.borrow().clone()).filter(|memtable| !memtable.is_empty());
        let newest = active.or_else(|| Some(state.view.borrow().frozen.back()?.memtable.clone()));
        let target = state.applied.get();
        let epoch = state.background.epoch.get();
        state
            .changed
            .until(|| match &*state.failure.borrow() {
                Some(cause) => Some(Err(IndexError::Poisoned { cause: cause.clone() })),
                None => {
                    let replaced = state.background.epoch.get() != epoch;
                    // Comparing positions is not enough, because the last rows may have been applied without
                    // advancing the position.
                    let is_newest_flushed = newest.as_ref().is_none_or(|newest| self.is_flushed(newest));
                    if replaced || state.flushed.get() >= target && is_newest_flushed {
                        return Some(Ok(()));
                    }
                    if state.background.is_closed() {
                        return Some(Err(IndexError::Closed));
                    }
                    state.flush_lacks_space.borrow().as_ref().map(|full| Err(full.clone()))
                }
            })
            .await
    }

    fn is_flushed(&self, memtable: &Rc<Memtable>) -> bool {
        let view = self.state.view.borrow();
        let is_frozen = view.frozen.iter().any(|frozen| Rc::ptr_eq(memtable, &frozen.memtable));
        !is_frozen && !Rc::ptr_eq(memtable, &self.state.active.borrow())
    }

    /// Waits while flushes or compactions lag too far behind, for example because the disk is full. Call this
    /// before each large batch, because this wait is what bounds the memory. Fails if the index is closed or
    /// poisoned ([`Index::failure`]). Also fails instead of waiting if compactions cannot read a table, in
    /// which case the owner may have to replace the rows ([`Index::load`]).
    pub async fn back_pressure(&self) -> Result<(), IndexError> {
        let state = &self.state;
        state
            .changed
            .until(|| {
                if let Some(cause) = &*state.failure.borrow() {
                    return Some(Err(IndexError::Poisoned { cause: cause.clone() }));
                }
                if state.background.is_closed() {
                    return Some(Err(IndexError::Closed));
                }
                match (&*state.compaction_error.borrow(), self.is_lagging()) {
                    (_, false) => Some(Ok(())),
                    (Some(error), true) => Some(Err(error.clone())),
                    (None, true) => None,
                }
            })
            .await
    }

    fn is_lagging(&self) -> bool {
        let view = self.state.view.borrow();
        view.frozen.len() >= FROZEN_MEMTABLES_MAX
            || view.levels.level0().len() >= self.state.options.level0_tables_max
    }

    /// Whether [`Index::back_pressure`] fails only because tables cannot be read. Changes that are applied
    /// anyway are still readable and are still flushed.
    pub fn is_stuck(&self) -> bool {
        self.state.compaction_error.borrow().is_some() && self.is_lagging() && !self.is_stopped()
    }

    /// The first failure of a write or a flush, after which nothing more becomes durable.
    pub fn failure(&self) -> Option<IndexError> {
        self.state.failure.borrow().as_ref().map(|cause| IndexError::Poisoned { cause: cause.clone() })
    }

    /// Returns the error that prevents compactions, if any. While the error lasts, the number of tables grows
    /// with each flush. The error is either damage, or a table that the disk has been failing to read for at
    /// least `unreadable_for` ([`IndexError::is_unreadable`]). An unreadable table may become readable again.
    /// Time since the last read attempt does not count towards `unreadable_for`.
    pub fn compaction_damage(&self, unreadable_for: Duration) -> Option<IndexError> {
        let is_lasting = self.state.unreadable_for.get() >= unreadable_for;
        let error = self.state.compaction_error.borrow().clone();
        error.filter(|error| error.is_damage() || error.is_unreadable() && is_lasting)
    }

    /// Size and counters of the index.
    pub fn counters(&self) -> IndexCounters {
        let mut counters = self.state.counters.get();
        for (_, table) in self.state.view.borrow().levels.tables() {
            counters.tables += 1;
            counters.table_bytes += table.bytes();
            counters.table_rows += table.entries();
        }
        counters
    }

    /// Reads and verifies every byte of every table, bypassing the cache. Returns the number of bytes read.
    /// Fails at the first table whose rows are damaged or unreadable. A table in which only the look-up
    /// metadata is damaged causes no error, and is scheduled for rewriting.
    pub async fn verify(&self) -> Result<u64, IndexError> {
        let mut scrub = self.scrub();
        let mut bytes = 0;
        while let Some(read) = scrub.next().await {
            bytes += read?;
        }
        Ok(bytes)
    }

    /// Returns a `Scrub` that verifies the current tables one by one, at the caller's pace.
    pub fn scrub(&self) -> Scrub {
        let tables =
            self.state.view.borrow().levels.tables().map(|(_, table)| Rc::downgrade(table)).collect();
        Scrub { index: self.clone(), tables }
    }

    /// Stops the background work, after which nothing in the directory changes. Changes that were not flushed
    /// are not durable, so call [`Index::flush`] first if that matters.
    pub async fn close(self) {
        self.stop_background().await;
    }

    pub(crate) fn count_damage<T>(&self, outcome: Result<T, IndexError>) -> Result<T, IndexError> {
        if let Err(error) = &outcome
            && (error.is_damage() || error.is_unreadable())
        {
            let mut counters = self.state.counters.get();
            counters.damages += u64::from(error.is_damage());
            self.state.counters.set(counters);
            // Log only a table's first error, because every later read finds the same damage until the table
            // is replaced.
            if !self.note_fault(error) {
                tracing::error!(dir = %self.state.dir.display(), %error, "an index is damaged");
            }
        }
        outcome
    }

    /// Verifies a table and returns its size in bytes. If the rows are intact and only the look-up metadata
    /// is damaged, the table is scheduled for rewriting and no error is returned.
    pub(crate) async fn verify_table(&self, table: &Rc<Table>) -> Result<u64, IndexError> {
        let env = &self.state.env;
        let metadata = table.verify_metadata(env).await;
        self.count_damage(verify_rows(table, env).await)?;
        match self.count_damage(metadata) {
            Err(error) if error.is_of_reading() => {
                tracing::warn!(
                    dir = %self.state.dir.display(), table = table.name(),
                    "all rows of the damaged table are intact and are rewritten"
                );
                table.replace_soon();
                self.start_compaction();
            }
            other => other?,
        }
        Ok(table.bytes())
    }
}

/// Reads and verifies tables, bypassing the cache. Skips tables that a compaction has removed in the
/// meantime, because the compaction verified their rows when it read them.
pub struct Scrub {
    index: Index,
    tables: Vec<Weak<Table>>,
}

impl Scrub {
    /// Verifies the next table, and returns its size in bytes (up to some tens of megabytes) or the damage
    /// found. Even after an error, the next call continues with the following table. Returns `None` when no
    /// table is left. A table whose rows are intact, and in which only the look-up metadata is damaged, is
    /// scheduled for rewriting and yields no error.
    pub async fn next(&mut self) -> Option<Result<u64, IndexError>> {
        loop {
            let table = self.tables.pop()?.upgrade();
            if let Some(table) = table {
                return Some(self.index.verify_table(&table).await);
            }
        }
    }
}
