//! Statistics on the duration of a core's event loop iterations (*turns*) and of log flushes. A slow turn or
//! flush is called a *stall*, and is recorded with its cause.
//!
//! What must hold: the cause is determined only for stalls, not for every turn or flush. Causes are names
//! from the source code, so their number is small.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// An event loop iteration or a flush that takes longer than this counts as a stall.
pub(crate) const STALL_AFTER: Duration = Duration::from_millis(10);
/// The upper bounds of a histogram's buckets, in microseconds. An additional bucket counts all longer
/// durations.
const BOUNDS_US: [u64; 12] =
    [100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000];
/// Once the longest recorded stall of a cause is older than this, a newer stall replaces it even if the newer
/// stall is shorter.
const LONGEST_KEPT_MS: u64 = 3_600_000;

/// A histogram of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BOUNDS_US.len() + 1],
    sum: Duration,
}

impl Histogram {
    fn note(&mut self, took: Duration) {
        let bucket = BOUNDS_US.iter().position(|bound| took <= Duration::from_micros(*bound));
        self.counts[bucket.unwrap_or(BOUNDS_US.len())] += 1;
        self.sum += took;
    }

    /// Returns each bucket's upper bound with the cumulative number of durations that did not exceed that
    /// bound.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        BOUNDS_US.into_iter().zip(self.counts).scan(0, |below, (bound, count)| {
            *below += count;
            Some((Duration::from_micros(bound), *below))
        })
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the sum of all recorded durations.
    pub fn sum(&self) -> Duration {
        self.sum
    }
}

/// The reason why an event loop iteration or a flush was slow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// The name of the work that took most of the time ([`crate::Env::spawn_as`]), or one of the constants of
    /// `Cause`.
    pub name: &'static str,
    /// A description of the work that ran, or the I/O that was in flight, during the stall.
    pub details: String,
}

impl Cause {
    /// The core's thread did not run for most of an event loop iteration: another process had the CPU, or a
    /// system call blocked.
    pub const OFF_CPU: &str = "off CPU";
    /// The core noticed the completion of a flush late, because its event loop was busy.
    pub(crate) const LONG_TURN: &str = "long turn";
    /// A flush was slow although the core gave the device little else to do.
    pub(crate) const DEVICE: &str = "device";
    /// A flush waited for room in the log. This is also the work name of the tasks that add that room.
    pub const LOG_SEGMENT: &str = "next log segment";
}

/// One stall.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Stall {
    /// When the stall ended, in Unix milliseconds.
    pub unix_ms: u64,
    /// The duration of the stall, in microseconds.
    pub us: u64,
    /// The name of the core, or the directory of the disk.
    pub location: String,
    /// A description of the work that ran, or the I/O that was in flight, during the stall. See
    /// [`Cause::details`].
    pub details: String,
}

/// Statistics on all stalls that have the same cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Stalls {
    /// The number of stalls.
    pub count: u64,
    /// The total duration of the stalls, in microseconds.
    pub total_us: u64,
    /// The longest recent stall. A stall that comes more than an hour later replaces it even if it is
    /// shorter.
    pub longest: Stall,
}

impl Stalls {
    fn add(&mut self, other: Stalls) {
        self.count += other.count;
        self.total_us += other.total_us;
        let replaces = if other.longest.unix_ms.abs_diff(self.longest.unix_ms) > LONGEST_KEPT_MS {
            other.longest.unix_ms > self.longest.unix_ms
        } else {
            other.longest.us > self.longest.us
        };
        if replaces {
            self.longest = other.longest;
        }
    }
}

/// Duration statistics for either the event loop iterations of cores or the flushes of logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Durations {
    /// A histogram of all durations. It is not serialized, because other nodes do not need it.
    #[serde(skip)]
    pub histogram: Histogram,
    /// The stalls, keyed by the name of their cause.
    pub stalls: BTreeMap<String, Stalls>,
}

impl Durations {
    /// Records the duration of an event loop iteration or a flush. Returns true if the duration is a stall,
    /// in which case the caller reports the cause with [`Durations::note_stall`].
    #[must_use]
    pub fn note(&mut self, took: Duration) -> bool {
        self.histogram.note(took);
        took > STALL_AFTER
    }

    /// Records a stall that ended at `unix_ms`, with its cause.
    pub fn note_stall(&mut self, took: Duration, cause: Cause, location: &str, unix_ms: u64) {
        let us = took.as_micros() as u64;
        let longest = Stall { unix_ms, us, location: location.to_owned(), details: cause.details };
        self.stalls.entry(cause.name.to_owned()).or_default().add(Stalls { count: 1, total_us: us, longest });
    }

    /// Adds the durations of another core or disk.
    pub fn add(&mut self, other: Durations) {
        for (count, more) in self.histogram.counts.iter_mut().zip(other.histogram.counts) {
            *count += more;
        }
        self.histogram.sum += other.histogram.sum;
        for (cause, stalls) in other.stalls {
            self.stalls.entry(cause).or_default().add(stalls);
        }
    }

    /// Whether no stall was recorded.
    pub fn has_no_stalls(&self) -> bool {
        self.stalls.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(ms: u64, unix_ms: u64) -> Durations {
        let mut durations = Durations::default();
        let took = Duration::from_millis(ms);
        if durations.note(took) {
            durations.note_stall(took, Cause { name: "scrub", details: String::new() }, "core-0", unix_ms);
        }
        durations
    }

    #[test]
    fn stalls_are_the_durations_above_the_bucket_of_ten_milliseconds() {
        let mut sum = Durations::default();
        for ms in [0, 10, 11, 5000] {
            sum.add(one(ms, 0));
        }
        let buckets: BTreeMap<Duration, u64> = sum.histogram.buckets().collect();
        assert_eq!((buckets[&STALL_AFTER], buckets[&Duration::from_secs(1)]), (2, 3));
        assert_eq!((sum.histogram.count(), sum.histogram.sum().as_millis()), (4, 5021));
        assert_eq!((sum.stalls["scrub"].count, sum.stalls["scrub"].total_us), (2, 5_011_000));
    }

    #[test]
    fn the_longest_stall_makes_way_after_an_hour() {
        let mut sum = Durations::default();
        for (ms, minute, longest_ms) in [(20, 0, 20), (90, 1, 90), (30, 60, 90), (15, 62, 15), (99, 0, 15)] {
            sum.add(one(ms, minute * 60_000));
            assert_eq!(sum.stalls["scrub"].longest.us, longest_ms * 1000);
        }
    }
}
