//! The rows of a group as a reader sees them.
//!
//! What must hold: a view returns what the index contains, except for undecided keys, whose last change may
//! or may not have been committed ([`crate::GroupHost::quorum_loss_view`]). Reading an undecided key, or a
//! range that contains one, is an error, except through `scan_shown`. A scan reads the
//! state at a single point in time.

use crate::error::ViewError;
use buckets_index::{Index, Position, Scan};
use buckets_ring::id::DiskUuid;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;

/// Identifies the rows of one replica until a snapshot replaces them or the replica stops. The id is unique
/// on its core. A cache that includes the id in its keys and follows every change
/// ([`crate::GroupHost::on_change`]) stays valid across changes of leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowsId(pub u64);

/// A handle for reading a replica's rows. Cheap to clone. It reads the current state, not the state at the
/// time of its creation. Take a new view for each request.
#[derive(Clone)]
pub struct View {
    /// The disk of the replica whose rows are read.
    disk: DiskUuid,
    index: Index,
    id: RowsId,
    undecided: Option<Rc<BTreeSet<Bytes>>>,
}

impl View {
    pub(crate) fn new(disk: DiskUuid, index: Index, id: RowsId) -> View {
        View { disk, index, id, undecided: None }
    }

    /// Returns this view with the given keys marked as undecided. It is unknown whether their last change was
    /// committed, so reading them fails.
    pub(crate) fn with_undecided(self, undecided: Rc<BTreeSet<Bytes>>) -> View {
        View { undecided: (!undecided.is_empty()).then_some(undecided), ..self }
    }

    /// Returns the id of the rows, or `None` if some keys are undecided, which means that it is unknown
    /// whether their last change was committed.
    pub fn rows_id(&self) -> Option<RowsId> {
        self.undecided.is_none().then_some(self.id)
    }

    /// The disk of the replica.
    pub fn disk(&self) -> DiskUuid {
        self.disk
    }

    /// The log position of the last entry that was applied to the rows.
    pub fn applied(&self) -> Position {
        self.index.applied()
    }

    /// The value of `key`.
    pub async fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        match &self.undecided {
            Some(undecided) if undecided.contains(key) => Err(ViewError::Undecided),
            _ => self.index.get(key).await.map_err(|error| ViewError::Index { disk: self.disk, error }),
        }
    }

    /// The rows between two bounds, in key order.
    pub fn scan(&self, start: Bound<Bytes>, end: Bound<Bytes>) -> ViewScan {
        let range = (start, end);
        let mut undecided = self.undecided.iter().flat_map(|keys| keys.iter());
        let is_undecided = undecided.any(|key| range.contains(key));
        let (start, end) = range;
        ViewScan { disk: self.disk, rows: self.index.scan(start, end), is_undecided }
    }

    /// Like [`View::scan`], but returns only the rows whose last change is in a memtable or in the newest
    /// level-0 table ([`Index::scan_newest`]).
    pub fn scan_newest(&self, start: Bound<Bytes>, end: Bound<Bytes>) -> ViewScan {
        ViewScan { rows: self.index.scan_newest(start.clone(), end.clone()), ..self.scan(start, end) }
    }

    /// Like [`View::scan`], but skips blocks that are damaged or unreadable ([`Index::scan_intact`]).
    pub fn scan_intact(&self, start: Bound<Bytes>, end: Bound<Bytes>) -> ViewScan {
        ViewScan { rows: self.index.scan_intact(start.clone(), end.clone()), ..self.scan(start, end) }
    }

    /// Scans the rows from `start` to `end`. Unlike `scan`, it does not fail on undecided keys (whose last
    /// change might be uncommitted), but returns them as they are in the index. The returned `bool` is true if the
    /// scanned range has any undecided keys.
    pub fn scan_shown(&self, start: Bytes, end: Bound<Bytes>) -> (ViewScan, bool) {
        let scan = self.scan(Bound::Included(start), end);
        let has_undecided = scan.is_undecided;
        (ViewScan { is_undecided: false, ..scan }, has_undecided)
    }
}

/// Iterates over rows of a view.
pub struct ViewScan {
    disk: DiskUuid,
    rows: Scan,
    /// Whether the range contains a key whose last change might be uncommitted. If so, the scan returns an
    /// error.
    is_undecided: bool,
}

impl ViewScan {
    /// The next row; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        if self.is_undecided {
            Err(ViewError::Undecided)
        } else {
            self.rows.next().await.map_err(|error| ViewError::Index { disk: self.disk, error })
        }
    }

    /// Passes the remaining rows to `read` until it returns `Some`, and returns that value. Returns `None` at
    /// the end of the scan. Copies neither keys nor values.
    pub async fn find_map<T>(
        &mut self,
        read: impl FnMut(&[u8], &[u8]) -> Option<T>,
    ) -> Result<Option<T>, ViewError> {
        if self.is_undecided {
            Err(ViewError::Undecided)
        } else {
            self.rows.find_map(read).await.map_err(|error| ViewError::Index { disk: self.disk, error })
        }
    }

    /// Continues at the first row at or after `key`. Never moves backwards.
    pub fn seek(&mut self, key: &[u8]) {
        self.rows.seek(key);
    }
}
