//! Replication statistics for each bucket and target: the amount that a node has replicated since its start,
//! and the backlog.

use buckets_env::Instant;
use buckets_ring::id::BucketId;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Failures within an interval of this length are merged into one entry of the failure history.
const FAILURES_STEP: Duration = Duration::from_secs(5);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// The pseudo bucket id under which site replication counts the traffic of all buckets. With one entry per
/// bucket, a node's report could exceed the maximum message size.
pub const ALL_BUCKETS: BucketId = BucketId::PACKS;

/// A number of object versions or changes, and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Amount {
    /// The number of versions or changes.
    pub count: u64,
    /// The total size of the object bodies.
    pub bytes: u64,
}

impl Amount {
    /// Adds `other` to this amount.
    pub fn add(&mut self, other: Amount) {
        self.count += other.count;
        self.bytes += other.bytes;
    }
}

/// Replication statistics of one bucket for one target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct TargetFigures {
    /// Versions that were copied.
    pub copied: Amount,
    /// Changes that are waiting to be replicated. For a long queue, the amount is extrapolated from the first
    /// rows.
    pub waiting: Amount,
    /// Changes that were abandoned, plus changes that are still queued because the target rejects them.
    pub failed: Amount,
    /// The part of `failed` that was abandoned in the last hour, plus all changes that are still queued
    /// because the target rejects them.
    pub failed_last_hour: Amount,
    /// The part of `failed` that was abandoned in the last minute, plus all changes that are still queued
    /// because the target rejects them.
    pub failed_last_minute: Amount,
}

impl TargetFigures {
    /// Adds the figures of another core, node or target.
    pub fn add(&mut self, other: TargetFigures) {
        self.copied.add(other.copied);
        self.waiting.add(other.waiting);
        self.failed.add(other.failed);
        self.failed_last_hour.add(other.failed_last_hour);
        self.failed_last_minute.add(other.failed_last_minute);
    }
}

/// Replication statistics of one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct BucketFigures {
    /// Replicas received from other deployments.
    pub received: Amount,
    /// The statistics for each target, keyed by target name.
    pub targets: BTreeMap<String, TargetFigures>,
}

/// Replication statistics of all buckets, keyed by bucket id in text form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct ReplicationReport(BTreeMap<String, BucketFigures>);

impl ReplicationReport {
    /// Returns the replication statistics of `bucket`, if there are any.
    pub fn of(&self, bucket: BucketId) -> Option<&BucketFigures> {
        self.0.get(&bucket.to_string())
    }

    pub(crate) fn target_mut(&mut self, bucket: BucketId, target: &str) -> &mut TargetFigures {
        self.0.entry(bucket.to_string()).or_default().targets.entry(target.to_owned()).or_default()
    }

    pub(crate) fn add(&mut self, other: ReplicationReport) {
        for (bucket, BucketFigures { received, targets }) in other.0 {
            let sum = self.0.entry(bucket).or_default();
            sum.received.add(received);
            for (target, figures) in targets {
                sum.targets.entry(target).or_default().add(figures);
            }
        }
    }
}

/// The kind of replication event to count.
#[derive(Clone, Copy, Debug)]
pub enum Replicated<'a> {
    /// A version was copied to this target.
    Copied(&'a str),
    /// A change for this target was abandoned.
    Failed(&'a str),
    /// A replica was received from another deployment.
    Received,
}

/// The replication counters of one core, for each bucket.
#[derive(Default)]
pub(crate) struct ReplicationCounters(RefCell<BTreeMap<BucketId, BucketCounters>>);

#[derive(Default)]
struct BucketCounters {
    totals: BucketFigures,
    /// The recent failures of each target, oldest first. Each list spans at most one hour.
    failures: BTreeMap<String, VecDeque<(Instant, Amount)>>,
}

impl ReplicationCounters {
    pub(crate) fn count(&self, bucket: BucketId, what: Replicated<'_>, amount: Amount, now: Instant) {
        let mut buckets = self.0.borrow_mut();
        let BucketCounters { totals, failures } = buckets.entry(bucket).or_default();
        match what {
            Replicated::Received => totals.received.add(amount),
            Replicated::Copied(target) => {
                totals.targets.entry(target.to_owned()).or_default().copied.add(amount)
            }
            Replicated::Failed(target) => {
                totals.targets.entry(target.to_owned()).or_default().failed.add(amount);
                let failures = failures.entry(target.to_owned()).or_default();
                match failures.back_mut() {
                    Some((began, sum)) if now.since(*began) < FAILURES_STEP => sum.add(amount),
                    _ => {
                        failures.retain(|(began, _)| now.since(*began) < HOUR);
                        failures.push_back((now, amount));
                    }
                }
            }
        }
    }

    /// Returns the statistics of the `existing` buckets and of `ALL_BUCKETS`. Discards the counters of all
    /// other buckets.
    pub(crate) fn report(&self, existing: impl Iterator<Item = BucketId>, now: Instant) -> ReplicationReport {
        let mut buckets = self.0.borrow_mut();
        let mut unmatched = std::mem::take(&mut *buckets);
        let mut ids = std::iter::once(ALL_BUCKETS).chain(existing);
        // Most cores have no counters, and need not go through the buckets.
        while !unmatched.is_empty()
            && let Some(id) = ids.next()
        {
            buckets.extend(unmatched.remove_entry(&id));
        }
        let mut report = ReplicationReport::default();
        for (bucket, counters) in buckets.iter() {
            report.0.insert(bucket.to_string(), counters.totals.clone());
            for (target, failures) in &counters.failures {
                let figures = report.target_mut(*bucket, target);
                for (began, amount) in failures.iter().filter(|(began, _)| now.since(*began) < HOUR) {
                    figures.failed_last_hour.add(*amount);
                    if now.since(*began) < MINUTE {
                        figures.failed_last_minute.add(*amount);
                    }
                }
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_stops_going_through_the_buckets_once_all_counters_are_matched() {
        let now = Instant(0);
        let id = |number: u8| BucketId::from_bytes([number; 16]);
        let counters = ReplicationCounters::default();
        // Returns how many of 100 existing buckets the report has looked at, and how many entries it has.
        let report = || {
            let mut visited = 0;
            let entries = counters.report((1..=100).map(id).inspect(|_| visited += 1), now).0.len();
            (visited, entries)
        };
        assert_eq!(report(), (0, 0));
        for bucket in [ALL_BUCKETS, id(3), id(200)] {
            counters.count(bucket, Replicated::Received, Amount::default(), now);
        }
        // The first report discards the counters of the bucket that does not exist.
        assert_eq!(report(), (100, 2));
        assert_eq!(report(), (3, 2));
    }
}
