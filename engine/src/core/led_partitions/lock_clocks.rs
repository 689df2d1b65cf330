//! The lock clocks of the partitions that a core leads. A lock clock determines when object locks and objects
//! expire. See `partition::lock_clock` for how it advances.

use buckets_env::Instant;
use buckets_ring::id::GroupId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct LockClocks {
    pub(crate) clocks: RefCell<BTreeMap<GroupId, LockClock>>,
    /// For each partition: the term in which it was found to have no stored clock. A clock may have been
    /// added to `clocks` since then.
    pub(crate) absent: RefCell<BTreeMap<GroupId, u64>>,
    pub(crate) write_lags: RefCell<BTreeMap<GroupId, WriteLags>>,
    pub(crate) jumps: RefCell<BTreeMap<GroupId, ClockJumps>>,
    /// How far the wall clock is ahead of the monotonic clock, in milliseconds, and since when this offset
    /// has been free of jumps.
    pub(crate) wall: Cell<Option<(u64, Instant)>>,
    /// How far the wall clock was ahead of the monotonic clock when it had last been steady for a day, or
    /// else at the start of the process. In milliseconds.
    pub(crate) usual_ahead_ms: Cell<u64>,
}

#[derive(Clone, Copy)]
pub(crate) struct LockClock {
    /// The term in which the clock was read.
    pub(crate) term: u64,
    /// The value of the clock at `since`, in Unix milliseconds.
    pub(crate) unix_ms: u64,
    pub(crate) since: Instant,
    /// Whether the clock was started in this term after a forward jump of the wall clock, which may yet be
    /// undone.
    pub(crate) began_in_jump: bool,
    /// The total time that the clock has gained by catching up with the wall clock, in milliseconds.
    pub(crate) gained_ms: u64,
    /// How far the clock is known to be behind, in milliseconds, as confirmed by a wall clock that was steady
    /// for days.
    pub(crate) confirmed_lag_ms: u64,
}

/// An in-memory copy of a partition's write lags, including changes that are still being proposed. See
/// `partition::write_lags`.
pub(crate) struct WriteLags {
    /// The term in which the rows were read.
    pub(crate) term: u64,
    /// The lag of each day's writes in milliseconds, keyed by the end of the day in Unix milliseconds. The
    /// lag is how far the running time (`LockClock::running_ms_at`) was behind the date of the day's last
    /// write.
    pub(crate) by_day: BTreeMap<u64, u64>,
}

/// The forward jumps of the date that a partition gives to new writes. See `partition::clock_jumps`.
pub(crate) struct ClockJumps {
    /// The term in which the row was read.
    pub(crate) term: u64,
    /// The total length of the jumps that began on a day, in milliseconds. The key is the end of that day, in
    /// Unix milliseconds.
    pub(crate) by_day: BTreeMap<u64, u64>,
    /// How far the date was ahead of the monotonic clock at the last check, in milliseconds.
    pub(crate) ahead_ms: u64,
    /// Whether the row of the partition has all of `by_day`.
    pub(crate) is_stored: bool,
}

impl LockClock {
    pub(crate) fn unix_ms_at(&self, now: Instant) -> u64 {
        self.unix_ms + now.since(self.since).as_millis() as u64
    }

    /// Returns the value of the clock minus the time that it has gained by catching up. The result never
    /// advances faster than real time.
    pub(crate) fn running_ms_at(&self, now: Instant) -> u64 {
        self.unix_ms_at(now).saturating_sub(self.gained_ms)
    }

    pub(crate) fn confirmed_unix_ms_at(&self, now: Instant) -> u64 {
        self.unix_ms_at(now).saturating_add(self.confirmed_lag_ms)
    }
}
