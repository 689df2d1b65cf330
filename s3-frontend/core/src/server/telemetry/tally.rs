//! Counts client requests as MinIO's metrics require: by bucket, and by the time to the first byte of the
//! response.
//!
//! What must hold:
//! - Each core has its own tally. Only a scrape competes for the tally's lock.
//! - A bucket gets counters only if it exists, and a core keeps counters for at most `COUNTED_BUCKETS_MAX`
//!   buckets.

use crate::protocol::s3::route::Operation;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of buckets for which one core keeps counters.
const COUNTED_BUCKETS_MAX: usize = 1000;
/// The maximum number of buckets in one node's metrics. Each bucket adds about a dozen time series per
/// operation.
const SHOWN_BUCKETS_MAX: usize = 100;

/// Counts of the completed requests for one operation.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub struct RequestCounts {
    /// Non-cumulative histogram of the time to first byte. The last element counts the times above all of
    /// [`Self::FIRST_BYTE_BOUNDS_MS`].
    pub first_bytes: [u64; 9],
    pub client_errors: u64,
    pub server_errors: u64,
    /// The number of responses that could not be sent completely.
    pub canceled: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

impl RequestCounts {
    pub const FIRST_BYTE_BOUNDS_MS: [u64; 8] = [50, 100, 250, 500, 1000, 2500, 5000, 10_000];

    pub fn total(&self) -> u64 {
        self.first_bytes.iter().sum()
    }

    /// Returns the counts for a single request, with the byte counts left at zero.
    pub(crate) fn of_one(status: u16, first_byte: Duration, is_canceled: bool) -> RequestCounts {
        let mut counts = RequestCounts {
            client_errors: u64::from((400..500).contains(&status)),
            server_errors: u64::from(status >= 500),
            canceled: u64::from(is_canceled),
            ..RequestCounts::default()
        };
        let bounds = Self::FIRST_BYTE_BOUNDS_MS.iter();
        counts.first_bytes[bounds.take_while(|ms| Duration::from_millis(**ms) < first_byte).count()] = 1;
        counts
    }

    fn add(&mut self, other: &RequestCounts) {
        self.first_bytes.iter_mut().zip(&other.first_bytes).for_each(|(sum, more)| *sum += more);
        self.client_errors += other.client_errors;
        self.server_errors += other.server_errors;
        self.canceled += other.canceled;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
    }
}

/// Counts of the client requests to one node since it started. Operations are keyed by their names in the S3
/// API.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct RequestFigures {
    pub operations: BTreeMap<String, RequestCounts>,
    /// Request counts, keyed by bucket and then by operation.
    pub buckets: BTreeMap<String, BTreeMap<String, RequestCounts>>,
    pub in_flight: BTreeMap<String, u64>,
    pub wrong_signatures: u64,
    pub wrong_times: u64,
}

impl RequestFigures {
    pub(super) fn keep_busiest_buckets(&mut self) {
        let mut buckets = Vec::from_iter(std::mem::take(&mut self.buckets));
        buckets.sort_by_cached_key(|(_, counts)| {
            Reverse(counts.values().map(RequestCounts::total).sum::<u64>())
        });
        self.buckets = buckets.into_iter().take(SHOWN_BUCKETS_MAX).collect();
    }
}

/// Request counts per operation. Few operations are used, so a list is fast and small.
#[derive(Default)]
struct ByOperation(Vec<(Operation, RequestCounts)>);

impl ByOperation {
    fn count(&mut self, operation: Operation, request: &RequestCounts) {
        match self.0.iter_mut().find(|(known, _)| *known == operation) {
            Some((_, counts)) => counts.add(request),
            None => self.0.push((operation, *request)),
        }
    }

    fn add_to(&self, sums: &mut BTreeMap<String, RequestCounts>) {
        for (operation, counts) in &self.0 {
            sums.entry(operation.name().to_owned()).or_default().add(counts);
        }
    }
}

#[derive(Default)]
pub(crate) struct Tally {
    all: ByOperation,
    buckets: BTreeMap<String, ByOperation>,
}

impl Tally {
    pub(crate) fn count(
        &mut self,
        operation: Operation,
        bucket: &str,
        request: &RequestCounts,
        exists: impl FnOnce() -> bool,
    ) {
        self.all.count(operation, request);
        if let Some(counts) = self.buckets.get_mut(bucket) {
            counts.count(operation, request);
        } else if self.buckets.len() < COUNTED_BUCKETS_MAX && exists() {
            self.buckets.entry(bucket.to_owned()).or_default().count(operation, request);
        }
    }

    /// Drops the counters of deleted buckets, to make room for new buckets.
    pub(super) fn forget_deleted(&mut self, exists: &dyn Fn(&str) -> bool) {
        self.buckets.retain(|name, _| exists(name));
    }

    pub(super) fn add_to(&self, figures: &mut RequestFigures, is_wanted: &dyn Fn(&str) -> bool) {
        self.all.add_to(&mut figures.operations);
        for (name, counts) in self.buckets.iter().filter(|(name, _)| is_wanted(name)) {
            counts.add_to(figures.buckets.entry(name.clone()).or_default());
        }
    }
}
