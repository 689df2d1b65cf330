//! Epochs: the periods into which snapshots divide the history of a bucket.

/// A period in a bucket's history. Each snapshot begins a new epoch, and later epochs have higher numbers.
/// Records and messages hold the plain number.
///
/// A snapshot contains the versions that became current in an earlier epoch than its own, and were not
/// replaced in an earlier epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(u64);

impl Epoch {
    /// The epoch before the first snapshot of a bucket.
    pub(crate) const FIRST: Epoch = Epoch(0);
    /// An epoch after all snapshots. A reader in this epoch sees the bucket as it is now.
    pub(crate) const PRESENT: Epoch = Epoch(u64::MAX);

    /// Whether this epoch was begun by a snapshot. That snapshot may have been removed since.
    pub(crate) fn is_after_a_snapshot(self) -> bool {
        self > Epoch::FIRST
    }

    /// Whether the snapshot that began this epoch contains a version that became current in the epoch `from`
    /// and was replaced in the epoch `until`.
    pub(crate) fn sees(self, from: Epoch, until: Epoch) -> bool {
        from < self && self <= until
    }

    /// Returns the lowest possible later epoch, for use as the end of a range.
    pub(crate) fn next(self) -> Epoch {
        Epoch(self.0.saturating_add(1))
    }

    /// Returns the plain number, as used in records and messages.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl From<u64> for Epoch {
    fn from(number: u64) -> Epoch {
        Epoch(number)
    }
}
