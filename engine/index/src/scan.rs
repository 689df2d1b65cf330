//! Ordered scans.
//!
//! What must hold: a scan sees exactly the changes that had been applied when it began, whatever is applied,
//! flushed, compacted or replaced later. The scan keeps the memtables, tables and table files that it needs
//! alive.

use crate::cursor::{Merge, RunCursor, Source};
use crate::error::IndexError;
use crate::index::Index;
use crate::memtable::{MemtableCursor, Sequence};
use crate::root::Position;
use crate::table::Table;
use bytes::Bytes;
use std::ops::Bound;
use std::rc::Rc;

/// Number of consecutive tombstones that a scan skips before it yields to other tasks. This many tombstones
/// in a row count as a long run, which is charged to the memtable or table that holds the last of them.
const TOMBSTONES_PER_SLICE: usize = 64;
/// After this many consecutive tombstones, a scan skips the following tombstones of a memtable without copying
/// them. That costs a search of the memtable, which a short run of tombstones would not repay.
const TOMBSTONES_IN_PLACE_MIN: usize = 16;

type NewCursor = fn(Rc<[Rc<Table>]>) -> RunCursor;

/// An iterator over rows in key order. After an error, the next call retries the same row. A scan keeps
/// memory and files in use, so drop it soon.
pub struct Scan {
    index: Index,
    pin: Sequence,
    position: Position,
    merge: Merge,
}

impl Index {
    /// Returns a scan over a snapshot of the rows between two bounds, in key order.
    pub fn scan(&self, start: Bound<Bytes>, end: Bound<Bytes>) -> Scan {
        self.scan_all_runs(RunCursor::cached, start, end)
    }

    /// Like [`Index::scan`], but skips blocks that are damaged or cannot be read. A skipped block may have
    /// replaced or deleted a row that this scan returns, so confirm each row with [`Index::get`].
    pub fn scan_intact(&self, start: Bound<Bytes>, end: Bound<Bytes>) -> Scan {
        self.scan_all_runs(RunCursor::intact, start, end)
    }

    fn scan_all_runs(&self, new_cursor: NewCursor, start: Bound<Bytes>, end: Bound<Bytes>) -> Scan {
        let view = self.state.view.borrow();
        let level0 = view.levels.level0().iter().map(|table| Rc::from([table.clone()]));
        let deeper = view.levels.deeper().iter().filter(|level| !level.is_empty());
        self.scan_runs(level0.chain(deeper.cloned()).map(new_cursor), start, end)
    }

    /// Like `scan`, but returns only rows whose last change is in a memtable or in the newest level-0 table.
    /// No other table is read.
    pub fn scan_newest(&self, start: Bound<Bytes>, end: Bound<Bytes>) -> Scan {
        let view = self.state.view.borrow();
        let newest = view.levels.level0().first().map(|table| Rc::from([table.clone()]));
        self.scan_runs(newest.into_iter().map(RunCursor::cached), start, end)
    }

    /// Returns a scan over the memtables and `runs`. `runs` must be ordered newest first.
    fn scan_runs(
        &self,
        runs: impl Iterator<Item = RunCursor>,
        start: Bound<Bytes>,
        end: Bound<Bytes>,
    ) -> Scan {
        let state = &self.state;
        let pin = state.sequence.get();
        *state.pins.borrow_mut().entry(pin).or_insert(0) += 1;
        state.newest_pin.set(Some(pin));
        let active = state.active.borrow();
        let view = state.view.borrow();
        let frozen = view.frozen.iter().rev().map(|frozen| &frozen.memtable);
        let memtables = std::iter::once(&*active).chain(frozen).filter(|memtable| !memtable.is_empty());
        let memtables =
            memtables.map(|memtable| Source::Memtable(MemtableCursor::new(memtable.clone(), pin)));
        // Appending a zero byte yields the smallest key that is greater than `key`.
        let after = |key: Bytes| [&key[..], &[0]].concat();
        let start = match start {
            Bound::Unbounded => Vec::new(),
            Bound::Included(key) => key.to_vec(),
            Bound::Excluded(key) => after(key),
        };
        let end = match end {
            Bound::Unbounded => None,
            Bound::Included(key) => Some(after(key)),
            Bound::Excluded(key) => Some(key.to_vec()),
        };
        let runs = runs.map(|run| Source::Run(Box::new(run.before(end.as_deref()))));
        let sources = memtables.chain(runs).collect();
        let merge = Merge::new(sources, start, end);
        Scan { index: self.clone(), pin, position: state.applied.get(), merge }
    }
}

impl Drop for Scan {
    fn drop(&mut self) {
        let state = &self.index.state;
        let mut pins = state.pins.borrow_mut();
        if let Some(count) = pins.get_mut(&self.pin) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&self.pin);
            }
        }
        state.newest_pin.set(pins.last_key_value().map(|(&pin, _)| pin));
    }
}

impl Scan {
    /// Returns the next row, or `None` at the end. Dropping the future loses no row.
    pub async fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, IndexError> {
        if !self.step()? && !self.advance().await? {
            return Ok(None);
        }
        Ok(self.merge.row().and_then(|(key, value)| Some((Bytes::copy_from_slice(key), value?))))
    }

    /// Passes the following rows to `read` until it returns `Some`, and returns that result. Returns `None`
    /// at the end of the scan. Neither keys nor values are copied. `read` must not change the index.
    pub async fn find_map<T>(
        &mut self,
        mut read: impl FnMut(&[u8], &[u8]) -> Option<T>,
    ) -> Result<Option<T>, IndexError> {
        while self.step()? || self.advance().await? {
            let row = self.merge.key().zip(self.merge.value());
            let mut found = row.and_then(|(key, value)| read(key, value));
            if found.is_none() {
                found = self.merge.find_map(&mut read);
            }
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Fast path: moves to the next row if that needs no disk read, and returns true if that row is not a
    /// tombstone. In every other case, including the end, returns false, and the caller continues with
    /// [`Scan::advance`].
    #[inline]
    fn step(&mut self) -> Result<bool, IndexError> {
        match self.merge.step() {
            Ok(is_at_row) => Ok(is_at_row && self.merge.value().is_some()),
            failed => self.index.count_damage(failed),
        }
    }

    /// Moves to the next row that is not a tombstone. Returns false at the end.
    async fn advance(&mut self) -> Result<bool, IndexError> {
        let mut tombstones = 0usize;
        loop {
            let advanced = self.merge.advance().await;
            if !self.index.count_damage(advanced)? {
                return Ok(false);
            }
            if self.merge.value().is_some() {
                return Ok(true);
            }
            tombstones += 1;
            if tombstones >= TOMBSTONES_IN_PLACE_MIN {
                let left_in_slice = tombstones.next_multiple_of(TOMBSTONES_PER_SLICE) - tombstones;
                tombstones += self.merge.skip_tombstones(left_in_slice);
            }
            if tombstones.is_multiple_of(TOMBSTONES_PER_SLICE) {
                self.merge.note_skipped(TOMBSTONES_PER_SLICE as u64);
                self.index.note_skipped(TOMBSTONES_PER_SLICE as u64);
                self.index.state.env.yield_if_needed().await;
            }
        }
    }

    /// Makes [`Scan::next`] continue at the first row at or after `key`. A scan never moves backwards.
    pub fn seek(&mut self, key: &[u8]) {
        self.merge.seek(key);
    }

    /// The position of the last change that the scan sees.
    pub fn position(&self) -> Position {
        self.position
    }
}
