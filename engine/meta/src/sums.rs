//! Counter rows, such as the usage of a bucket. Many changes can add to the same row without waiting for each
//! other.
//!
//! What must hold: the value of a counter row in a log entry is the row's value in the last earlier entry
//! that wrote the row, plus what the new entry adds. The value is therefore computed when the entry is
//! appended, and every replica ends up with the same sums.

use bytes::Bytes;
use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;

/// The number of counters in a counter row.
pub const SUMS: usize = 4;

/// The value of a counter row. It is stored as consecutive little-endian numbers.
pub type Sums = [u64; SUMS];

/// Unused counter rows are evicted from `AppendedSums` only once it holds at least this many rows.
const ROWS_KEPT: usize = 256;

/// An update of a counter row that is in progress. As long as this handle exists, the leader remembers the
/// last value that it appended for the row.
#[derive(Clone, Debug)]
pub struct SumsInProgress {
    row: Bytes,
    appended: Rc<Appended>,
}

#[derive(Debug, Default)]
struct Appended {
    /// The last value appended for the row, or `None` if the leader remembers none from this term.
    value: Cell<Option<Sums>>,
    /// An upper bound on the index of the last entry that changed the row.
    index: Cell<u64>,
}

impl SumsInProgress {
    /// Returns the last value that the leader appended for the row. If the result is `None`, the stored row
    /// contains the current value, and the caller must read that row after obtaining this handle.
    pub fn appended(&self) -> Option<Sums> {
        self.appended.value.get()
    }

    /// Builds the change that adds `added` to the row. `known` is the row's current value, which is used only
    /// if the leader has appended no value for the row.
    pub fn add(self, known: Sums, added: [i64; SUMS]) -> SumChange {
        SumChange { row: self, known, added }
    }
}

/// An increment to a counter row.
#[derive(Clone, Debug)]
pub struct SumChange {
    row: SumsInProgress,
    known: Sums,
    added: [i64; SUMS],
}

impl SumChange {
    pub(crate) fn row(&self) -> &Bytes {
        &self.row.row
    }

    /// Applies this change to the leader's remembered value of the row, and returns the new value. Called
    /// when the entry is appended.
    pub(crate) fn append(&self) -> Sums {
        self.change(|sum, added| sum.wrapping_add_signed(added))
    }

    /// Reverts `append`, for a change whose entry was not appended after all.
    pub(crate) fn undo(&self) {
        self.change(|sum, added| sum.wrapping_add_signed(added.wrapping_neg()));
    }

    /// Records that the entry with this change has an index of at most `index`.
    pub(crate) fn appended_before(&self, index: u64) {
        self.row.appended.index.set(index);
    }

    fn change(&self, change: impl Fn(u64, i64) -> u64) -> Sums {
        let value = &self.row.appended.value;
        let mut sums = value.get().unwrap_or(self.known);
        for (sum, added) in sums.iter_mut().zip(self.added) {
            *sum = change(*sum, added);
        }
        value.set(Some(sums));
        sums
    }
}

/// The size of a counter row's encoded value.
pub(crate) const SUMS_BYTES: usize = SUMS * 8;

/// The counter rows that this leader has changed in its term. A row is remembered at least until its last
/// entry is applied and no update of it is in progress. After that, the next update can read the value from
/// the stored row.
#[derive(Default)]
pub(crate) struct AppendedSums {
    term: u64,
    rows: HashMap<Bytes, Rc<Appended>>,
    /// The number of rows that remained after the last eviction.
    kept: usize,
}

impl AppendedSums {
    /// Begins an update of the counter row `row` in `term`. `applied` is the index of the last applied entry.
    pub(crate) fn begin(&mut self, term: u64, row: Bytes, applied: u64) -> SumsInProgress {
        if self.term != term {
            *self = AppendedSums { term, ..AppendedSums::default() };
        }
        if self.rows.len() >= ROWS_KEPT.max(2 * self.kept) {
            self.rows.retain(|_, appended| Rc::strong_count(appended) > 1 || appended.index.get() > applied);
            self.kept = self.rows.len();
        }
        let appended = match self.rows.get(&row) {
            Some(appended) => appended.clone(),
            None => self.rows.entry(row.clone()).or_default().clone(),
        };
        SumsInProgress { row, appended }
    }
}

/// Encodes `sums` into `to` as little-endian numbers.
pub(crate) fn put_sums(sums: Sums, to: &mut [u8]) {
    for (number, bytes) in sums.iter().zip(to.as_chunks_mut().0) {
        *bytes = number.to_le_bytes();
    }
}

/// Decodes the value of a counter row. Returns `None` if `value` has the wrong length.
pub fn parse_sums(value: &[u8]) -> Option<Sums> {
    let (numbers, []) = value.as_chunks::<8>() else { return None };
    let numbers: [[u8; 8]; SUMS] = numbers.try_into().ok()?;
    Some(numbers.map(u64::from_le_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_follow_the_order_of_the_log() {
        let row = || Bytes::from_static(b"q");
        let mut sums = AppendedSums::default();
        let first = sums.begin(1, row(), 0);
        let second = sums.begin(1, row(), 0);
        assert_eq!(first.appended(), None);
        assert_eq!(first.add([5, 0, 100, 0], [1, 0, 10, 0]).append(), [6, 0, 110, 0]);
        // Decided before the first one was applied.
        let second = second.add([5, 0, 100, 0], [1, 1, -20, 3]);
        assert_eq!(second.append(), [7, 1, 90, 3]);
        second.undo();
        assert_eq!(sums.begin(1, row(), 0).appended(), Some([6, 0, 110, 0]));
        // Another leader may have changed it between the two terms.
        let later = sums.begin(2, row(), 0);
        assert_eq!(later.appended(), None);
        assert_eq!(later.add([9; SUMS], [-9, 0, 0, 0]).append(), [0, 9, 9, 9]);
        let mut value = [0; SUMS_BYTES];
        put_sums([1, u64::MAX, 3, 4], &mut value);
        assert_eq!(parse_sums(&value), Some([1, u64::MAX, 3, 4]));
        assert_eq!(parse_sums(&value[1..]), None);
    }

    #[test]
    fn rows_are_forgotten_once_they_are_applied_and_unused() {
        let row = |number: usize| Bytes::from(number.to_be_bytes().to_vec());
        let mut sums = AppendedSums::default();
        let in_use = sums.begin(1, row(0), 0);
        for number in 0..10 * ROWS_KEPT {
            let change = sums.begin(1, row(number), number as u64).add([0; SUMS], [1, 0, 0, 0]);
            change.append();
            // Some entries are not applied yet.
            change.appended_before(number as u64 + 10);
        }
        assert!(sums.rows.len() <= 2 * ROWS_KEPT, "{}", sums.rows.len());
        assert_eq!(in_use.appended(), Some([1, 0, 0, 0]));
        assert_eq!(sums.begin(1, row(0), 0).appended(), Some([1, 0, 0, 0]));
        assert_eq!(sums.begin(1, row(10 * ROWS_KEPT - 1), 0).appended(), Some([1, 0, 0, 0]));
        assert_eq!(sums.begin(1, row(1), 0).appended(), None);
    }
}
