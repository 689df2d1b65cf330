//! The metrics of the front end.
//!
//! What must hold: each core writes only its own counters, without atomic additions; a reader sums over the cores.

use super::tally::{RequestFigures, Tally};
use crate::protocol::http::response::STATUSES;
use crate::protocol::s3::error::Code;
use crate::protocol::s3::error::S3Error;
use crate::protocol::s3::route::Operation;
use crate::server::admission::Refusal;
use buckets_engine::activity::Activity;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Upper bounds of the histogram of durations, in microseconds.
const BUCKETS_US: [u64; 15] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    10_000_000, 60_000_000,
];

/// A counter that one core writes and other cores read. With a single writer, a load followed by a store can
/// replace an atomic addition.
#[derive(Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, by: u64) {
        self.0.store(self.read().wrapping_add(by), Ordering::Relaxed);
    }
    fn subtract(&self, by: u64) {
        self.0.store(self.read().wrapping_sub(by), Ordering::Relaxed);
    }
    fn read(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct OperationCounters {
    statuses: [Counter; STATUSES.len()],
    errors: [Counter; Code::ALL.len()],
    /// Non-cumulative histogram of durations. The last element counts the durations above the highest bound.
    durations: [Counter; BUCKETS_US.len() + 1],
    duration_us: Counter,
    in_flight: Counter,
}

impl OperationCounters {
    fn new() -> OperationCounters {
        OperationCounters {
            statuses: std::array::from_fn(|_| Counter::default()),
            errors: std::array::from_fn(|_| Counter::default()),
            durations: std::array::from_fn(|_| Counter::default()),
            duration_us: Counter::default(),
            in_flight: Counter::default(),
        }
    }
}

/// The counters of one core.
pub struct CoreMetrics {
    operations: Vec<OperationCounters>,
    tally: Mutex<Tally>,
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
    auth_success: Counter,
    auth_failure: Counter,
    in_flight: Counter,
    connections: Counter,
    pub(crate) connections_total: Counter,
    pub(crate) evicted_total: Counter,
    pub(crate) moved_total: Counter,
    pub(crate) refused_total: Counter,
    pub(crate) delayed_total: Counter,
    pub(crate) redirects_total: Counter,
    pub(crate) slow_downloads_total: Counter,
    pub(crate) panics_total: Counter,
    pub(crate) select_scanned_bytes_total: Counter,
    pub(crate) select_failures_total: Counter,
    pub(crate) log_lines_dropped_total: Counter,
    pub replicated_total: Counter,
    pub replication_failures_total: Counter,
    pub catalog_writes_total: Counter,
    pub catalog_lost_writes_total: Counter,
    pub catalog_unknown_writes_total: Counter,
    refusals: [Counter; Refusal::ALL.len()],
}

impl CoreMetrics {
    fn new() -> CoreMetrics {
        CoreMetrics {
            operations: Operation::ALL.iter().map(|_| OperationCounters::new()).collect(),
            tally: Mutex::default(),
            received_bytes: Counter::default(),
            sent_bytes: Counter::default(),
            auth_success: Counter::default(),
            auth_failure: Counter::default(),
            in_flight: Counter::default(),
            connections: Counter::default(),
            connections_total: Counter::default(),
            evicted_total: Counter::default(),
            moved_total: Counter::default(),
            refused_total: Counter::default(),
            delayed_total: Counter::default(),
            redirects_total: Counter::default(),
            slow_downloads_total: Counter::default(),
            panics_total: Counter::default(),
            select_scanned_bytes_total: Counter::default(),
            select_failures_total: Counter::default(),
            log_lines_dropped_total: Counter::default(),
            replicated_total: Counter::default(),
            replication_failures_total: Counter::default(),
            catalog_writes_total: Counter::default(),
            catalog_lost_writes_total: Counter::default(),
            catalog_unknown_writes_total: Counter::default(),
            refusals: std::array::from_fn(|_| Counter::default()),
        }
    }

    /// Records a completed request.
    pub(crate) fn request(&self, operation: Operation, status: u16, error: Option<Code>, took: Duration) {
        let counters = &self.operations[operation as usize];
        if let Some(at) = STATUSES.iter().position(|(known, _)| *known == status) {
            counters.statuses[at].add(1);
        }
        if let Some(code) = error {
            counters.errors[code as usize].add(1);
        }
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        counters.durations[BUCKETS_US.partition_point(|end| *end < took)].add(1);
        counters.duration_us.add(took);
    }

    pub fn authenticated(&self, success: bool) {
        if success { self.auth_success.add(1) } else { self.auth_failure.add(1) }
    }

    /// Counts an authentication as a success or a failure. An error with status 503 is not counted, because
    /// it does not indicate whether the credentials are valid.
    pub fn count_authentication(&self, error: Option<&S3Error>) {
        if error.is_none_or(|error| error.code.status() != 503) {
            self.authenticated(error.is_none());
        }
    }

    /// Records a request that was rejected because of a limit.
    pub(crate) fn refused(&self, refusal: Refusal) {
        self.refusals[refusal as usize].add(1);
        // `refused_total` only counts overload of the node. Reaching the limit of an account, user or bucket
        // is expected.
        if matches!(refusal, Refusal::CoreFull | Refusal::FairShare | Refusal::ResponseMemory) {
            self.refused_total.add(1);
        }
    }

    pub(crate) fn in_flight(&self, begins: bool) {
        if begins { self.in_flight.add(1) } else { self.in_flight.subtract(1) }
    }

    pub(crate) fn operation_in_flight(&self, operation: Operation, begins: bool) {
        let counter = &self.operations[operation as usize].in_flight;
        if begins { counter.add(1) } else { counter.subtract(1) }
    }

    pub(crate) fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns this core's totals over all client requests.
    pub(crate) fn activity(&self) -> Activity {
        let mut activity = Activity {
            received_bytes: self.received_bytes.read(),
            sent_bytes: self.sent_bytes.read(),
            durations: vec![0; BUCKETS_US.len() + 1],
            ..Activity::default()
        };
        for operation in Operation::ALL.iter().filter(|operation| operation.is_of_clients()) {
            let counters = &self.operations[*operation as usize];
            for ((status, _), count) in STATUSES.iter().zip(&counters.statuses) {
                let count = count.read();
                activity.requests += count;
                match status {
                    400..=499 => activity.client_errors += count,
                    500.. => activity.server_errors += count,
                    _ => {}
                }
            }
            for (sum, count) in activity.durations.iter_mut().zip(&counters.durations) {
                *sum += count.read();
            }
        }
        activity
    }

    pub(crate) fn connection(&self, opens: bool) {
        if opens { self.connections.add(1) } else { self.connections.subtract(1) }
    }
}

/// Returns the upper bound of each element of [`Activity::durations`], in microseconds. The last element has
/// no bound and yields `None`.
pub fn duration_bounds() -> impl Iterator<Item = Option<u64>> {
    BUCKETS_US.into_iter().map(Some).chain([None])
}

/// The counters of all cores of a node. They are created once, before the cores start.
pub struct Metrics {
    cores: Vec<CoreMetrics>,
}

impl Metrics {
    /// Creates counters for `cores` cores.
    pub fn new(cores: usize) -> Metrics {
        Metrics { cores: (0..cores).map(|_| CoreMetrics::new()).collect() }
    }

    pub(crate) fn core(&self, core: usize) -> &CoreMetrics {
        &self.cores[core]
    }

    fn sum(&self, counter: impl Fn(&CoreMetrics) -> &Counter) -> u64 {
        self.cores.iter().map(|core| counter(core).read()).fold(0, u64::wrapping_add)
    }

    /// Drops the counters of buckets that no longer exist.
    pub fn forget_deleted_buckets(&self, exists: &dyn Fn(&str) -> bool) {
        self.cores.iter().for_each(|core| core.tally().forget_deleted(exists));
    }

    /// Returns the counts of client requests, summed over all cores. Counts per bucket are included for the
    /// busiest buckets that `is_wanted` accepts.
    pub fn request_figures(&self, is_wanted: &dyn Fn(&str) -> bool) -> RequestFigures {
        let wrong_signatures = self.sum(|core| &core.auth_failure);
        let mut figures = RequestFigures { wrong_signatures, ..RequestFigures::default() };
        self.cores.iter().for_each(|core| core.tally().add_to(&mut figures, is_wanted));
        figures.keep_busiest_buckets();
        for operation in Operation::ALL.iter().filter(|operation| operation.is_of_clients()) {
            let at = *operation as usize;
            figures.wrong_times +=
                self.sum(|core| &core.operations[at].errors[Code::RequestTimeTooSkewed as usize]);
            let in_flight = self.sum(|core| &core.operations[at].in_flight);
            if in_flight > 0 || figures.operations.contains_key(operation.name()) {
                figures.in_flight.insert(operation.name().to_owned(), in_flight);
            }
        }
        figures
    }

    /// Returns all metrics, summed over the cores, in Prometheus' text format.
    pub fn to_text(&self) -> String {
        let mut out = String::with_capacity(16 << 10);
        self.write_requests(&mut out);
        self.write_durations(&mut out);
        let gauges: [SimpleMetric; 2] = [
            ("s3_requests_in_flight", "Requests in progress.", |core| &core.in_flight),
            ("s3_connections", "Open connections.", |core| &core.connections),
        ];
        let counters: &[SimpleMetric] = &[
            ("s3_upload_bytes_total", "Bytes of request bodies of S3 clients.", |core| &core.received_bytes),
            ("s3_download_bytes_total", "Bytes of response bodies to S3 clients.", |core| &core.sent_bytes),
            ("s3_auth_success_total", "Valid signatures.", |core| &core.auth_success),
            ("s3_auth_failure_total", "Invalid signatures.", |core| &core.auth_failure),
            ("s3_connections_total", "Connections accepted.", |core| &core.connections_total),
            ("s3_connections_evicted_total", "Idle connections closed at the limit.", |core| {
                &core.evicted_total
            }),
            ("s3_connections_moved_total", "Busy connections passed to a core with more time.", |core| {
                &core.moved_total
            }),
            ("s3_panics_total", "Connections closed because a request met a bug.", |core| &core.panics_total),
            ("s3_select_scanned_bytes_total", "Bytes of objects that queries have read.", |core| {
                &core.select_scanned_bytes_total
            }),
            (
                "s3_select_failures_total",
                "Queries that have failed after their response had begun.",
                |core| &core.select_failures_total,
            ),
            (
                "s3_catalog_writes_total",
                "Writes of Iceberg catalogs that were committed. One can have the changes of several requests.",
                |core| &core.catalog_writes_total,
            ),
            (
                "s3_catalog_lost_writes_total",
                "Writes of Iceberg catalogs that lost against another one, and were not committed.",
                |core| &core.catalog_lost_writes_total,
            ),
            (
                "s3_catalog_unknown_writes_total",
                "Writes of Iceberg catalogs whose outcome is not known. Their clients got status 500.",
                |core| &core.catalog_unknown_writes_total,
            ),
            ("s3_limited_total", "Connections and requests refused because the node is busy.", |core| {
                &core.refused_total
            }),
            (
                "s3_requests_delayed_total",
                "Requests of busy callers that were delayed because of an overload.",
                |core| &core.delayed_total,
            ),
            (
                "s3_slow_downloads_total",
                "Downloads that gave back their buffers because the client read slowly.",
                |core| &core.slow_downloads_total,
            ),
            ("s3_redirects_total", "Downloads redirected to the node that has their data.", |core| {
                &core.redirects_total
            }),
            ("s3_replicated_total", "Changes copied to other deployments.", |core| &core.replicated_total),
            ("s3_replication_failures_total", "Objects that other deployments do not accept.", |core| {
                &core.replication_failures_total
            }),
            ("s3_log_lines_dropped_total", "Dropped lines of the access logs of buckets.", |core| {
                &core.log_lines_dropped_total
            }),
        ];
        let kinds = [("gauge", gauges.as_slice()), ("counter", counters)];
        for (kind, plain) in kinds {
            for (name, help, counter) in plain {
                metric_header(&mut out, name, help, kind);
                let _ = writeln!(out, "{name} {}", self.sum(counter));
            }
        }
        const REFUSED: &str = "s3_requests_refused_total";
        metric_header(&mut out, REFUSED, "Requests refused with SlowDown, by reason.", "counter");
        for refusal in Refusal::ALL {
            let count = self.sum(|core| &core.refusals[refusal as usize]);
            let _ = writeln!(out, "{REFUSED}{{reason=\"{}\"}} {count}", refusal.name());
        }
        out
    }

    fn write_requests(&self, out: &mut String) {
        metric_header(out, "s3_requests_total", "Requests by operation and status.", "counter");
        for operation in Operation::ALL {
            for (at, (status, _)) in STATUSES.iter().enumerate() {
                let count = self.sum(|core| &core.operations[*operation as usize].statuses[at]);
                if count > 0 {
                    let method = operation.method();
                    let name = operation.name();
                    let _ = writeln!(
                        out,
                        "s3_requests_total{{method=\"{method}\",operation=\"{name}\",status=\"{status}\"}} {count}"
                    );
                }
            }
        }
        metric_header(out, "s3_errors_total", "Refused requests by error code.", "counter");
        for operation in Operation::ALL {
            for code in Code::ALL {
                let count = self.sum(|core| &core.operations[*operation as usize].errors[*code as usize]);
                if count > 0 {
                    let code = code.name();
                    let name = operation.name();
                    let _ = writeln!(
                        out,
                        "s3_errors_total{{error_type=\"{code}\",operation=\"{name}\"}} {count}"
                    );
                }
            }
        }
    }

    fn write_durations(&self, out: &mut String) {
        const NAME: &str = "s3_request_duration_seconds";
        metric_header(out, NAME, "Time from a request's head to its last byte sent.", "histogram");
        for operation in Operation::ALL {
            let counts: [u64; BUCKETS_US.len() + 1] = std::array::from_fn(|at| {
                self.sum(|core| &core.operations[*operation as usize].durations[at])
            });
            // Skip operations without requests: most operations are never used, and formatting numbers takes
            // time.
            if counts.iter().all(|count| *count == 0) {
                continue;
            }
            let name = operation.name();
            let mut cumulative = 0;
            for (at, count) in counts.into_iter().enumerate() {
                cumulative += count;
                let end = BUCKETS_US.get(at).map_or("+Inf".to_owned(), |end| (*end as f64 / 1e6).to_string());
                let _ = writeln!(out, "{NAME}_bucket{{operation=\"{name}\",le=\"{end}\"}} {cumulative}");
            }
            let sum = self.sum(|core| &core.operations[*operation as usize].duration_us) as f64 / 1e6;
            let _ = writeln!(out, "{NAME}_sum{{operation=\"{name}\"}} {sum}");
            let _ = writeln!(out, "{NAME}_count{{operation=\"{name}\"}} {cumulative}");
        }
    }
}

type SimpleMetric = (&'static str, &'static str, fn(&CoreMetrics) -> &Counter);

/// Writes the `HELP` and `TYPE` lines of a metric.
pub fn metric_header(out: &mut String, name: &str, help: &str, kind: &str) {
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_and_monitoring_are_no_clients() {
        let metrics = Metrics::new(1);
        let core = metrics.core(0);
        for operation in [Operation::Admin, Operation::Metrics, Operation::GetObject] {
            core.request(operation, 404, None, Duration::from_micros(300));
        }
        let Activity { requests, client_errors, durations, .. } = core.activity();
        assert_eq!((requests, client_errors, durations.iter().sum::<u64>()), (1, 1, 1));
    }

    #[test]
    fn cores_are_summed() {
        let metrics = Metrics::new(2);
        metrics.core(0).request(Operation::GetObject, 200, None, Duration::from_micros(300));
        metrics.core(1).request(Operation::GetObject, 200, None, Duration::from_secs(100));
        metrics.core(1).request(Operation::GetObject, 404, Some(Code::NoSuchKey), Duration::from_micros(250));
        metrics.core(0).received_bytes.add(7);
        metrics.core(1).in_flight(true);
        let text = metrics.to_text();
        for line in [
            "s3_requests_total{method=\"GET\",operation=\"GetObject\",status=\"200\"} 2",
            "s3_requests_total{method=\"GET\",operation=\"GetObject\",status=\"404\"} 1",
            "s3_errors_total{error_type=\"NoSuchKey\",operation=\"GetObject\"} 1",
            "s3_request_duration_seconds_bucket{operation=\"GetObject\",le=\"0.00025\"} 1",
            "s3_request_duration_seconds_bucket{operation=\"GetObject\",le=\"0.0005\"} 2",
            "s3_request_duration_seconds_bucket{operation=\"GetObject\",le=\"60\"} 2",
            "s3_request_duration_seconds_bucket{operation=\"GetObject\",le=\"+Inf\"} 3",
            "s3_request_duration_seconds_count{operation=\"GetObject\"} 3",
            "s3_upload_bytes_total 7",
            "s3_requests_in_flight 1",
        ] {
            assert!(text.lines().any(|known| known == line), "{line}\n{text}");
        }
        assert!(!text.contains("PutObject"));
    }
}
