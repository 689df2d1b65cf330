//! The memtable, which holds the newest rows in memory.
//!
//! What must hold:
//! - A reader that pinned sequence number `s` sees, for each key, the newest change with a number up to `s`,
//!   whatever is applied later. Older changes that a pinned reader needs are kept in a chain behind the newer
//!   change.
//! - A frozen memtable never changes.
//! - `bytes` counts keys, values and a fixed cost for each row, so a limit on `bytes` bounds the memory.
//!   Short values still count after they were replaced, because they share their buffers with other values.

use crate::limits::{MEMTABLE_ROWS_IN_PLACE, MEMTABLE_ROWS_PER_STEP};
use crate::row_map::{RowKey, RowMap};
use buckets_env::prefetch;
use bytes::{Bytes, BytesMut};
use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::ops::Bound;
use std::rc::Rc;

/// Memory overhead of one row in addition to its key and value, in bytes (its share of a tree node, handles,
/// counters).
const ROW_BYTES: usize = 128;
/// Values of up to this many bytes are copied into the memtable. Values arrive as slices of log entries, most
/// of which also contain an object's body. Without the copy, each row would keep its whole log entry alive,
/// and a listing would touch the memory of thousands of entries.
const SHORT_VALUE_BYTES_MAX: usize = 512;
/// Short values are copied to buffers of this size, one after the other.
const VALUE_BUFFER_BYTES: usize = 8 << 10;
/// A scan prefetches up to this many bytes of each value into the CPU cache, which covers most manifests.
const PREFETCHED_VALUE_BYTES: usize = 128;

/// The sequence number of a batch of changes. Batches are counted from the opening of the index.
pub(crate) type Sequence = u64;

pub(crate) struct Change {
    sequence: Sequence,
    pub(crate) value: Option<Bytes>,
    older: Option<Box<Change>>,
}

/// Frees the chain of older changes iteratively. A chain can have tens of thousands of changes, so a
/// recursive drop would overflow the stack.
impl Drop for Change {
    fn drop(&mut self) {
        let mut older = self.older.take();
        while let Some(mut change) = older {
            older = change.older.take();
        }
    }
}

/// A sorted in-memory map from keys to their newest values. A value of `None` is a deletion.
#[derive(Default)]
pub(crate) struct Memtable {
    rows: RefCell<RowMap<Change>>,
    /// The buffer into which the next short values are copied.
    buffer: RefCell<BytesMut>,
    bytes: Cell<usize>,
    changed_bytes: Cell<usize>,
    tombstones: Cell<u64>,
    skipped_tombstones: Cell<u64>,
}

impl Memtable {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Returns the total size of the keys and values of all applied changes, including changes that were
    /// later overwritten.
    pub(crate) fn changed_bytes(&self) -> usize {
        self.changed_bytes.get()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.borrow().is_empty()
    }

    /// Number of rows, including deleted ones.
    pub(crate) fn entries(&self) -> u64 {
        self.rows.borrow().len() as u64
    }

    /// Number of deleted rows.
    pub(crate) fn tombstones(&self) -> u64 {
        self.tombstones.get()
    }

    /// Returns roughly how many times scans have skipped a tombstone of this memtable, counting only long
    /// runs of tombstones.
    pub(crate) fn skipped_tombstones(&self) -> u64 {
        self.skipped_tombstones.get()
    }

    /// Sets `key` to `value`, or deletes the key if `value` is `None`. The previous value is kept if a reader
    /// pinned at `newest_pin` or earlier can see it.
    pub(crate) fn apply(
        &self,
        key: Bytes,
        value: Option<Bytes>,
        sequence: Sequence,
        newest_pin: Option<Sequence>,
    ) {
        let value = value.map(|value| self.copy_if_short(value));
        let value_bytes = value.as_ref().map_or(0, Bytes::len);
        let key_bytes = key.len();
        let mut tombstones = self.tombstones.get() + u64::from(value.is_none());
        let mut bytes = self.bytes.get();
        match self.rows.borrow_mut().try_insert(&key, Change { sequence, value, older: None }) {
            None => bytes += ROW_BYTES + key_bytes + value_bytes,
            Some((row, mut change)) => {
                tombstones -= u64::from(row.value.is_none());
                if newest_pin.is_some_and(|pin| row.sequence <= pin) && row.sequence < sequence {
                    bytes += ROW_BYTES + value_bytes;
                    std::mem::swap(row, &mut change);
                    row.older = Some(Box::new(change));
                } else {
                    let freed = row.value.as_ref().map(Bytes::len).filter(|len| *len > SHORT_VALUE_BYTES_MAX);
                    bytes = bytes + value_bytes - freed.unwrap_or(0);
                    row.sequence = sequence;
                    row.value = change.value.take();
                }
            }
        }
        self.bytes.set(bytes);
        self.changed_bytes.set(self.changed_bytes.get() + key_bytes + value_bytes);
        self.tombstones.set(tombstones);
    }

    fn copy_if_short(&self, value: Bytes) -> Bytes {
        if value.len() > SHORT_VALUE_BYTES_MAX {
            return value;
        }
        let mut buffer = self.buffer.borrow_mut();
        if buffer.capacity() < value.len() {
            *buffer = BytesMut::with_capacity(VALUE_BUFFER_BYTES);
        }
        buffer.extend_from_slice(&value);
        buffer.split().freeze()
    }

    /// Borrows all rows with their newest changes. No change can be applied while the borrow exists, so this
    /// is meant for frozen memtables.
    pub(crate) fn rows(&self) -> Ref<'_, RowMap<Change>> {
        self.rows.borrow()
    }

    /// Looks up the newest change of `key`. Returns `Some(Some(value))` for a value, `Some(None)` for a
    /// deletion, and `None` if the memtable does not have the key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.rows.borrow().get(key).map(|change| change.value.clone())
    }

    /// Frees a memtable incrementally, calling `pause` after each batch of rows, because freeing tens of
    /// thousands of rows takes milliseconds. If the memtable still has readers, it is instead freed when the
    /// last reader drops it.
    pub(crate) async fn free(self: Rc<Self>, pause: impl AsyncFn()) {
        let Some(memtable) = Rc::into_inner(self) else { return };
        memtable.rows.into_inner().free(pause).await;
    }

    /// Appends the rows from `from` onwards, as seen at sequence number `pin`, until `rows` has `count`
    /// entries. Returns false if no more rows follow.
    fn copy_rows(
        &self,
        from: Bound<&[u8]>,
        pin: Sequence,
        count: usize,
        rows: &mut VecDeque<(RowKey, Option<Bytes>)>,
    ) -> bool {
        for (key, change) in self.rows.borrow().iter_from(from) {
            if rows.len() >= count {
                return true;
            }
            if let Some(change) = visible(change, pin) {
                if let Some(value) = &change.value {
                    // Prefetch the value, because it will be read soon and is seldom adjacent in memory to
                    // the previous value.
                    prefetch(&value[..value.len().min(PREFETCHED_VALUE_BYTES)]);
                }
                rows.push_back((key.clone(), change.value.clone()));
            }
        }
        false
    }
}

fn visible(change: &Change, pin: Sequence) -> Option<&Change> {
    let mut change = change;
    while change.sequence > pin {
        change = change.older.as_deref()?;
    }
    Some(change)
}

/// Iterates over a snapshot of a memtable in key order. The cursor copies a few rows at a time, because the
/// memtable may change between two steps.
pub(crate) struct MemtableCursor {
    memtable: Rc<Memtable>,
    pin: Sequence,
    rows: VecDeque<(RowKey, Option<Bytes>)>,
    more: bool,
    step_rows: usize,
}

impl MemtableCursor {
    /// Creates an unpositioned cursor. Call [`MemtableCursor::seek`] before using it.
    pub(crate) fn new(memtable: Rc<Memtable>, pin: Sequence) -> MemtableCursor {
        MemtableCursor { memtable, pin, rows: VecDeque::new(), more: true, step_rows: 4 }
    }

    /// Adds `tombstones` to the memtable's count of [`Memtable::skipped_tombstones`].
    pub(crate) fn note_skipped(&self, tombstones: u64) {
        self.memtable.skipped_tombstones.set(self.memtable.skipped_tombstones() + tombstones);
    }

    /// Moves to the first row at or after `target`.
    pub(crate) fn seek(&mut self, target: &[u8]) {
        while self.rows.len() > 1 && self.rows.front().is_some_and(|(key, _)| &key[..] < target) {
            self.rows.pop_front();
        }
        if self.rows.front().is_some_and(|(key, _)| &key[..] < target) || self.rows.is_empty() {
            self.rows.clear();
            self.step_rows = 4;
            self.fill(Bound::Included(target));
        }
    }

    /// Moves to the next row.
    pub(crate) fn advance(&mut self) {
        let Some((passed, _)) = self.rows.pop_front() else { return };
        if self.rows.is_empty() && self.more {
            self.fill(Bound::Excluded(&passed[..]));
        }
    }

    /// Passes the rows after the current row and before `end` to `read`, until `read` returns `Some`. The
    /// last row visited becomes the current row. Stops after `MEMTABLE_ROWS_IN_PLACE` rows, because a long
    /// series of rows may all be deleted.
    pub(crate) fn find_map<T>(
        &mut self,
        end: Option<&[u8]>,
        read: &mut impl FnMut(&[u8], &[u8]) -> Option<T>,
    ) -> Option<T> {
        let (current, _) = self.rows.front()?;
        let rows = self.memtable.rows.borrow();
        let mut passed = None;
        let mut found = None;
        let following = rows.iter_from(Bound::Excluded(&current[..]));
        let in_range = following.take_while(|(key, _)| end.is_none_or(|end| &key[..] < end));
        for (key, change) in in_range.take(MEMTABLE_ROWS_IN_PLACE) {
            let Some(change) = visible(change, self.pin) else { continue };
            passed = Some((key, change));
            found = change.value.as_deref().and_then(|value| read(key, value));
            if found.is_some() {
                break;
            }
        }
        if let Some((key, change)) = passed {
            self.rows.clear();
            self.rows.push_back((key.clone(), change.value.clone()));
            // Copy only one row in the next `fill`, because the next `find_map` call would discard any
            // further copied rows.
            (self.more, self.step_rows) = (true, 1);
        }
        found
    }

    /// Moves to the last of the tombstones that directly follow the current row and are before `end`, without
    /// copying the others. Examines at most `rows_max` rows. Returns the number of tombstones passed.
    pub(crate) fn skip_tombstones(&mut self, end: Option<&[u8]>, rows_max: usize) -> usize {
        let Some((current, _)) = self.rows.front() else { return 0 };
        let rows = self.memtable.rows.borrow();
        let mut count = 0;
        let mut last = None;
        for (key, change) in rows.iter_from(Bound::Excluded(&current[..])).take(rows_max) {
            let Some(change) = visible(change, self.pin) else { continue };
            if change.value.is_some() || end.is_some_and(|end| &key[..] >= end) {
                break;
            }
            last = Some(key);
            count += 1;
        }
        if let Some(key) = last {
            self.rows.clear();
            self.rows.push_back((key.clone(), None));
            // Copy only one row in the next `fill`, because more tombstones probably follow.
            (self.more, self.step_rows) = (true, 1);
        }
        count
    }

    fn fill(&mut self, from: Bound<&[u8]>) {
        self.more = self.memtable.copy_rows(from, self.pin, self.step_rows, &mut self.rows);
        self.step_rows = (self.step_rows * 2).min(MEMTABLE_ROWS_PER_STEP);
    }

    /// Returns the current row, or `None` at the end.
    pub(crate) fn row(&self) -> Option<&(RowKey, Option<Bytes>)> {
        self.rows.front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::MERGE_ROWS_PER_SLICE;
    use crate::row_map::SHORT_KEY_BYTES_MAX;
    use futures::FutureExt;

    fn bytes(text: &str) -> Bytes {
        Bytes::copy_from_slice(text.as_bytes())
    }

    fn all(memtable: &Rc<Memtable>, pin: Sequence) -> Vec<(Bytes, Option<Bytes>)> {
        let mut cursor = MemtableCursor::new(memtable.clone(), pin);
        cursor.seek(b"");
        let mut rows = Vec::new();
        while let Some((key, value)) = cursor.row() {
            rows.push((Bytes::copy_from_slice(key), value.clone()));
            cursor.advance();
        }
        rows
    }

    #[test]
    fn a_pinned_reader_does_not_see_later_changes() {
        let memtable = Rc::new(Memtable::default());
        memtable.apply(bytes("a"), Some(bytes("1")), 1, None);
        memtable.apply(bytes("b"), Some(bytes("1")), 1, None);
        let pin = Some(1);
        let then = all(&memtable, 1);
        memtable.apply(bytes("a"), None, 2, pin);
        memtable.apply(bytes("a"), Some(bytes("3")), 3, pin);
        memtable.apply(bytes("c"), Some(bytes("3")), 3, pin);
        assert_eq!(all(&memtable, 1), then);
        assert_eq!(memtable.get(b"a"), Some(Some(bytes("3"))));
        assert_eq!(all(&memtable, 3).len(), 3);
        assert_eq!((memtable.entries(), memtable.tombstones()), (3, 0));
        memtable.apply(bytes("b"), None, 4, pin);
        memtable.apply(bytes("b"), None, 5, pin);
        memtable.apply(bytes("d"), None, 5, pin);
        assert_eq!((memtable.entries(), memtable.tombstones()), (4, 2));
    }

    #[test]
    fn skipping_tombstones_stops_at_a_value_the_end_or_the_limit() {
        let memtable = Rc::new(Memtable::default());
        for key in ["a", "b", "c", "d", "f"] {
            memtable.apply(bytes(key), None, 1, None);
        }
        memtable.apply(bytes("e"), Some(bytes("1")), 1, None);
        // The cursors below are pinned at sequence number 1, and must not see these changes.
        memtable.apply(bytes("bb"), Some(bytes("2")), 2, Some(1));
        memtable.apply(bytes("e"), None, 2, Some(1));
        for (end, rows_max, skipped, next) in
            [(None, 9, 3, "e"), (Some("d"), 9, 2, "d"), (None, 1, 1, "c"), (None, 0, 0, "b")]
        {
            let mut cursor = MemtableCursor::new(memtable.clone(), 1);
            cursor.seek(b"");
            assert_eq!(cursor.skip_tombstones(end.map(str::as_bytes), rows_max), skipped);
            cursor.advance();
            assert_eq!(&cursor.row().unwrap().0[..], next.as_bytes());
        }
    }

    #[test]
    fn freeing_many_changes_of_a_row_needs_little_stack() {
        let memtable = Memtable::default();
        (1..300_000).for_each(|sequence| memtable.apply(bytes("a"), None, sequence, Some(sequence - 1)));
        assert_eq!(memtable.entries(), 1);
        drop(memtable);
    }

    #[test]
    fn short_and_long_keys_have_one_order() {
        let memtable = Rc::new(Memtable::default());
        let lens = [0, 1, 7, SHORT_KEY_BYTES_MAX - 1, SHORT_KEY_BYTES_MAX, SHORT_KEY_BYTES_MAX + 1, 4096];
        let starts = [7, 0, 255].into_iter().flat_map(|byte| lens.map(|len| vec![byte; len]));
        let ends: [&[u8]; 6] = [b"", b"\0", b"\0\0", b"\0\x01", b"\x01", b"\xff"];
        let mut keys: Vec<Bytes> =
            starts.flat_map(|start| ends.map(|end| Bytes::from([&start[..], end].concat()))).collect();
        keys.iter().for_each(|key| memtable.apply(key.clone(), Some(key.clone()), 1, None));
        keys.sort_unstable();
        keys.dedup();
        assert!(keys.iter().all(|key| memtable.get(key) == Some(Some(key.clone()))));
        assert_eq!(all(&memtable, 1).into_iter().map(|(key, _)| key).collect::<Vec<_>>(), keys);
    }

    #[test]
    fn keys_do_not_keep_the_memory_of_their_batch() {
        let memtable = Memtable::default();
        let entry = Bytes::from(vec![7; 4096]);
        memtable.apply(entry.slice(..SHORT_KEY_BYTES_MAX), None, 1, None);
        memtable.apply(entry.slice(..SHORT_KEY_BYTES_MAX + 1), None, 1, None);
        assert!(memtable.entries() == 2 && entry.is_unique());
    }

    #[test]
    fn only_long_values_keep_the_memory_of_their_batch() {
        let memtable = Memtable::default();
        let entry = (0..4096u32).map(|at| (at / 3) as u8).collect::<Bytes>();
        let key = |len: usize| Bytes::copy_from_slice(&len.to_be_bytes());
        for len in 0..=SHORT_VALUE_BYTES_MAX {
            memtable.apply(key(len), Some(entry.slice(len..2 * len)), 1, None);
        }
        assert!(entry.is_unique());
        for len in 0..=SHORT_VALUE_BYTES_MAX {
            assert_eq!(memtable.get(&key(len)).flatten().unwrap(), entry[len..2 * len]);
        }
        memtable.apply(bytes("long"), Some(entry.slice(..=SHORT_VALUE_BYTES_MAX)), 1, None);
        assert!(!entry.is_unique());
    }

    #[test]
    fn short_values_count_after_they_were_replaced() {
        for (len, left) in [(SHORT_VALUE_BYTES_MAX, SHORT_VALUE_BYTES_MAX), (SHORT_VALUE_BYTES_MAX + 1, 0)] {
            let memtable = Memtable::default();
            memtable.apply(bytes("a"), Some(vec![7; len].into()), 1, None);
            memtable.apply(bytes("a"), None, 2, None);
            assert_eq!(memtable.bytes(), ROW_BYTES + 1 + left);
        }
    }

    #[test]
    fn a_memtable_is_freed_in_slices_once_nobody_reads_it() {
        let memtable = Rc::new(Memtable::default());
        for number in 0..10 * MERGE_ROWS_PER_SLICE {
            memtable.apply(Bytes::copy_from_slice(&number.to_be_bytes()), Some(bytes("x")), 1, None);
        }
        let reader = memtable.clone();
        let pauses = Cell::new(0);
        assert!(memtable.free(async || pauses.set(pauses.get() + 1)).now_or_never().is_some());
        assert_eq!((pauses.get(), reader.entries()), (0, 10 * MERGE_ROWS_PER_SLICE as u64));
        assert!(reader.free(async || pauses.set(pauses.get() + 1)).now_or_never().is_some());
        assert_eq!(pauses.get(), 10);
    }

    #[test]
    fn a_batch_may_change_a_key_twice() {
        let memtable = Rc::new(Memtable::default());
        memtable.apply(bytes("a"), Some(bytes("0")), 1, None);
        memtable.apply(bytes("a"), Some(bytes("1")), 2, Some(1));
        memtable.apply(bytes("a"), Some(bytes("2")), 2, Some(1));
        assert_eq!(all(&memtable, 1), [(bytes("a"), Some(bytes("0")))]);
        assert_eq!(all(&memtable, 2), [(bytes("a"), Some(bytes("2")))]);
    }

    #[test]
    fn seeks_skip_forward() {
        let memtable = Rc::new(Memtable::default());
        for number in 0..1000u32 {
            memtable.apply(Bytes::copy_from_slice(&number.to_be_bytes()), Some(bytes("x")), 1, None);
        }
        let mut cursor = MemtableCursor::new(memtable, 1);
        for target in [0u32, 1, 2, 7, 300, 301, 999] {
            cursor.seek(&target.to_be_bytes());
            assert_eq!(&cursor.row().unwrap().0[..], target.to_be_bytes());
        }
        cursor.advance();
        assert!(cursor.row().is_none());
    }

    #[test]
    fn rows_are_passed_in_place() {
        let memtable = Rc::new(Memtable::default());
        for number in 0..1000u32 {
            let value = (number % 3 != 0).then(|| bytes("x"));
            memtable.apply(Bytes::copy_from_slice(&number.to_be_bytes()), value, 1, None);
        }
        memtable.apply(bytes("\0\0\0\x07 is newer"), Some(bytes("x")), 2, Some(1));
        let mut cursor = MemtableCursor::new(memtable, 1);
        cursor.seek(b"");
        let mut passed = Vec::new();
        let mut read = |key: &[u8], _: &[u8]| {
            passed.push(key.to_vec());
            (passed.len() == 100).then_some(passed.len())
        };
        let end = 900u32.to_be_bytes();
        let found: Vec<usize> = (0..5).filter_map(|_| cursor.find_map(Some(&end), &mut read)).collect();
        assert_eq!(found, [100]);
        let expected = (0..900u32).filter(|number| number % 3 != 0);
        assert_eq!(passed, expected.map(|number| number.to_be_bytes().to_vec()).collect::<Vec<_>>());
        assert_eq!(&cursor.row().unwrap().0[..], 899u32.to_be_bytes());
    }
}
