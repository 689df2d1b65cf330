//! The token bucket, and the throttle that a node's moves, repairs and erasure code changes share.
//!
//! What must hold:
//! - On average, all cores together write as much as the throttle permits, regardless of which cores have
//!   something to write. To achieve this, the size of a part is charged to the throttle before the part is
//!   written.
//! - The throttle also holds while a large part is written: blocks are charged before they are written, and
//!   proceed in order of arrival.
//! - No block waits for long, because its part begins only after the throttle has permitted nearly all
//!   earlier parts.

use super::NodeMap;
use crate::times;
use buckets_env::Instant;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Blocks of a part that has begun are written at least this fast, in bytes per second, because disks abandon
/// a chunk whose next block is late. A lower throttle limit still holds on average.
const BLOCK_BYTES_PER_SECOND_MIN: u64 = 1 << 20;

/// Limits a rate of bytes. Callers take tokens on credit, and later callers wait until the debt is paid back.
/// Idle time accumulates no tokens.
#[derive(Default)]
pub(crate) struct TokenBucket {
    /// The current debt in bytes, stored as the bits of an `f64`.
    owed_bytes: AtomicU64,
    /// When the bucket was last refilled, in nanoseconds of the monotonic clock.
    refilled_at: AtomicU64,
}

impl TokenBucket {
    /// Refills the bucket, and returns the time until the debt is paid back. A rate of `None` means no limit,
    /// and cancels the debt.
    pub(crate) fn refill(&self, bytes_per_second: Option<u64>, now: Instant) -> Duration {
        let since = Instant(self.refilled_at.fetch_max(now.0, Ordering::AcqRel));
        let Some(limit) = bytes_per_second.map(|bytes| bytes.max(1) as f64) else {
            self.add(f64::NEG_INFINITY);
            return Duration::ZERO;
        };
        let owed = self.add(-limit * now.since(since).as_secs_f64());
        Duration::try_from_secs_f64(owed / limit).unwrap_or(Duration::MAX)
    }

    pub(crate) fn take(&self, bytes: u64) {
        self.add(bytes as f64);
    }

    /// Gives back tokens that were taken but not used.
    pub(crate) fn give_back(&self, bytes: u64) {
        self.add(-(bytes as f64));
    }

    /// Adds `bytes`, which may be negative, to the debt, and returns the new debt.
    fn add(&self, bytes: f64) -> f64 {
        let sum = |owed: u64| (f64::from_bits(owed) + bytes).max(0.0);
        let update = |owed| Some(sum(owed).to_bits());
        let (Ok(before) | Err(before)) =
            self.owed_bytes.try_update(Ordering::AcqRel, Ordering::Acquire, update);
        sum(before)
    }
}

impl NodeMap {
    /// The bytes per second that operators permit; `None` means no limit.
    pub(crate) fn throttle(&self) -> Option<u64> {
        self.topology.load().throttle.bytes_per_second
    }

    /// Returns whether the throttle permits the next part to be written.
    pub(crate) fn may_write(&self, now: Instant) -> bool {
        self.write_limit.refill(self.throttle(), now) <= times::REPAIR_INTERVAL
    }

    /// Charges one block of a part that has begun to the throttle. Returns how long the block has to wait for
    /// earlier blocks.
    pub(crate) fn pause_before_block(&self, bytes: u64, now: Instant) -> Duration {
        let limit = self.throttle().map(|limit| limit.max(BLOCK_BYTES_PER_SECOND_MIN));
        let pause = self.block_limit.refill(limit, now);
        self.block_limit.take(limit.map_or(0, |_| bytes));
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For how many seconds something is owed at a time, in seconds.
    fn owed(bucket: &TokenBucket, bytes_per_second: Option<u64>, at: u64) -> f64 {
        bucket.refill(bytes_per_second, Instant(at * 1_000_000_000)).as_secs_f64()
    }

    #[test]
    fn a_debt_is_paid_back_at_the_rate_and_unused_time_earns_nothing() {
        let bucket = TokenBucket::default();
        assert_eq!(owed(&bucket, Some(10), 1), 0.0);
        bucket.take(1000);
        assert_eq!([1, 2, 100, 101, 500].map(|at| owed(&bucket, Some(10), at)), [100.0, 99.0, 1.0, 0.0, 0.0]);
        bucket.take(5);
        assert_eq!(owed(&bucket, Some(10), 500), 0.5);
    }

    #[test]
    fn a_new_rate_applies_to_the_debt_and_no_limit_cancels_it() {
        let bucket = TokenBucket::default();
        bucket.take(1000);
        let rates = [Some(10), Some(100), Some(0), None, Some(10)];
        assert_eq!(rates.map(|rate| owed(&bucket, rate, 0)), [100.0, 10.0, 1000.0, 0.0, 0.0]);
    }

    #[test]
    fn tokens_that_are_given_back_only_reduce_the_debt() {
        let bucket = TokenBucket::default();
        bucket.take(1000);
        bucket.give_back(980);
        assert_eq!(owed(&bucket, Some(10), 0), 2.0);
        bucket.give_back(1000);
        bucket.take(10);
        assert_eq!(owed(&bucket, Some(10), 0), 1.0);
    }

    /// The cores of a node read the clock before they refill, so they may come out of order.
    #[test]
    fn no_time_counts_twice() {
        let bucket = TokenBucket::default();
        bucket.take(1000);
        assert_eq!([50, 40, 50, 51].map(|at| owed(&bucket, Some(10), at)), [50.0, 50.0, 50.0, 49.0]);
    }
}
