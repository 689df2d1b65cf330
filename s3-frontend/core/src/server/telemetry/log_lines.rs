//! Holds the lines of access logs until they are written.

use buckets_env::Instant;
use buckets_ring::id::BucketId;
use std::collections::BTreeMap;
use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Once this many bytes are buffered, the lines are written before the regular interval is over.
pub(in crate::server) const EARLY_BYTES: usize = 1 << 20;

/// Log lines that are not written yet.
#[derive(Debug, Default)]
pub(in crate::server) struct Lines {
    /// The lines, keyed by bucket and day, because with some settings a log object covers a single day.
    pub(in crate::server) by_bucket: BTreeMap<(BucketId, u64), Vec<u8>>,
    pub(in crate::server) bytes: usize,
    /// When the oldest line was added.
    since: Option<Instant>,
}

impl Lines {
    pub(in crate::server) fn add(&mut self, of: (BucketId, u64), lines: &[u8], now: Instant) {
        self.bytes += lines.len();
        self.since.get_or_insert(now);
        self.by_bucket.entry(of).or_default().extend_from_slice(lines);
    }
}

/// The lines that the servers of a node have handed over. The server that finds them due writes them all.
#[derive(Debug, Default)]
pub struct PooledLogLines(Mutex<Lines>);

impl PooledLogLines {
    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::server) fn bytes(&self) -> usize {
        self.lines().bytes
    }

    /// Adds `new` to the pool. Returns all lines if they are many, or if the oldest has waited for `every`.
    pub(in crate::server) fn exchange(&self, new: Lines, now: Instant, every: Duration) -> Lines {
        let mut pooled = self.lines();
        for (of, lines) in &new.by_bucket {
            pooled.add(*of, lines, new.since.unwrap_or(now));
        }
        let is_old = pooled.since.is_some_and(|since| now.since(since) >= every);
        if is_old || pooled.bytes >= EARLY_BYTES { mem::take(&mut *pooled) } else { Lines::default() }
    }
}
