//! Limits how fast a node writes for moves and repairs.
//!
//! What must hold: on average all cores together write as much as the limit permits, whichever of them have something to write. Shorter
//! periods are the concern of `chunk/pace.rs`.

use buckets_env::Instant;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Parts that wait for the limit ask this often, so they may write ahead what is permitted in that time.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Blocks of a part that has begun are written at least this fast, in bytes per second: disks give up a chunk whose next block is late. A lower
/// limit holds on average.
const BLOCK_BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// What the cores of a node have written beyond the limit.
#[derive(Default)]
pub(crate) struct WriteLimit {
    /// In bytes: the bits of an `f64`.
    ahead_bytes: AtomicU64,
    /// When that was last updated, in nanoseconds of the clock.
    counted_at: AtomicU64,
}

impl WriteLimit {
    /// Whether the next part may be written; `None` means no limit.
    pub(crate) fn may_write(&self, bytes_per_second: Option<u64>, now: Instant) -> bool {
        self.pause(bytes_per_second, now) <= CHECK_INTERVAL
    }

    /// How long it takes until the limit permits all that was written.
    pub(crate) fn pause(&self, bytes_per_second: Option<u64>, now: Instant) -> Duration {
        let since = Instant(self.counted_at.fetch_max(now.0, Ordering::AcqRel));
        let Some(limit) = bytes_per_second.map(|bytes| bytes.max(1) as f64) else {
            self.add(f64::NEG_INFINITY);
            return Duration::ZERO;
        };
        let ahead = self.add(-limit * now.since(since).as_secs_f64());
        Duration::try_from_secs_f64(ahead / limit).unwrap_or(Duration::MAX)
    }

    /// Counts a block of a part that has begun. Returns how long it has to wait for earlier ones.
    pub(crate) fn pause_before_block(
        &self,
        bytes_per_second: Option<u64>,
        bytes: u64,
        now: Instant,
    ) -> Duration {
        let pause = self.pause(bytes_per_second.map(|limit| limit.max(BLOCK_BYTES_PER_SECOND_MIN)), now);
        if bytes_per_second.is_some() {
            self.note_written(bytes);
        }
        pause
    }

    pub(crate) fn note_written(&self, bytes: u64) {
        self.add(bytes as f64);
    }

    /// Takes back bytes given to [`WriteLimit::note_written`] that were not written after all.
    pub(crate) fn note_unwritten(&self, bytes: u64) {
        self.add(-(bytes as f64));
    }

    /// Returns the new sum.
    fn add(&self, bytes: f64) -> f64 {
        let sum = |ahead: u64| (f64::from_bits(ahead) + bytes).max(0.0);
        let (Ok(before) | Err(before)) =
            self.ahead_bytes
                .fetch_update(Ordering::AcqRel, Ordering::Acquire, |ahead| Some(sum(ahead).to_bits()));
        sum(before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_do_not_wait_long_with_a_tiny_limit() {
        let limit = WriteLimit::default();
        let pause = || limit.pause_before_block(Some(1000), 1 << 20, Instant(0));
        assert_eq!([pause(), pause()], [Duration::ZERO, Duration::from_secs(1)]);
    }

    #[test]
    fn the_limit_applies_while_it_is_set() {
        let (limit, at) = (WriteLimit::default(), |seconds: u64| Instant(seconds * 1_000_000_000));
        assert!(limit.may_write(Some(10), at(1)));
        limit.note_written(1000);
        assert!(!limit.may_write(Some(10), at(2)) && !limit.may_write(Some(10), at(100)));
        assert!(limit.may_write(Some(10), at(101)));
        // Short waits would leave most of the time unused.
        limit.note_written(4);
        assert!(limit.may_write(Some(10), at(101)));
        limit.note_written(1000);
        assert!(!limit.may_write(Some(10), at(102)) && limit.may_write(None, at(102)));
        assert!(limit.may_write(Some(10), at(102)));
        limit.note_written(1000);
        limit.note_unwritten(996);
        assert!(limit.may_write(Some(10), at(102)));
    }
}
