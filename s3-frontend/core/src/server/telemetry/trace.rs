//! Keeps a node's most recent requests for live tracing, its slow requests for later queries, and its recent
//! warnings.
//!
//! What must hold: a fast request is only recorded while a watcher's filter matches it. The number of lines
//! for each filter is bounded, so new lines evict the oldest lines.

use super::slow_requests::{self, SlowEntry, SlowRequests};
use buckets_admin_api::{LIVE_REQUESTS_MAX, TraceFilter};
use buckets_engine::activity::{TraceQuery, TracedRequests};
use buckets_env::Env;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// How long requests continue to be recorded after a watcher's last poll.
const WATCHED_MS: u64 = 10_000;
/// The maximum number of active filters. The least recently used filter is evicted.
const WATCHES_MAX: usize = 16;
/// The maximum number of lines that are kept for one filter.
const LINES_MAX: usize = 2000;
/// The maximum size of the lines in one reply. The remaining lines follow in the next reply.
const ANSWER_BYTES_MAX: usize = 4 << 20;

const WARNINGS_MAX: usize = 200;
/// The maximum number of warnings that are kept from one source location. Without this limit, a frequent
/// warning would evict all others: a client with an outdated key triggers several per second.
const WARNINGS_ALIKE_MAX: usize = 20;
const WARNING_BYTES_MAX: usize = 4 << 10;

/// A node's recent requests, slow requests and warnings. All cores of the node share it.
#[derive(Debug, Default)]
pub struct Trace {
    watched_until_ms: AtomicU64,
    /// The active watches, with the most recently used last.
    watches: Mutex<Vec<Watch>>,
    slow: Mutex<SlowRequests>,
    /// The most recent warnings of the log, each with its source location.
    warnings: Mutex<VecDeque<(&'static str, Bytes)>>,
}

/// The requests that match one filter. All watchers who use the filter read the same lines.
#[derive(Debug, Default)]
struct Watch {
    filter: TraceFilter,
    until_ms: u64,
    /// The number of the newest line.
    last: u64,
    lines: VecDeque<Bytes>,
}

impl Watch {
    fn push(&mut self, line: Bytes) {
        if self.lines.len() >= LINES_MAX {
            self.lines.pop_front();
        }
        self.last += 1;
        self.lines.push_back(line);
    }

    /// Returns the lines whose sequence number is greater than `after`.
    fn read(&self, after: u64) -> TracedRequests {
        let first = self.last - self.lines.len() as u64;
        // If `after` is beyond the newest line, it predates a restart or the expiry of the watch, so reading
        // starts at the oldest line.
        let after = if after > self.last { first } else { after.max(first) };
        let mut bytes = 0;
        let fits = |line: &&Bytes| {
            bytes += line.len();
            bytes <= ANSWER_BYTES_MAX
        };
        let lines = self.lines.iter().skip((after - first) as usize).take(LIVE_REQUESTS_MAX);
        let lines: Vec<Bytes> = lines.take_while(fits).cloned().collect();
        TracedRequests { last: after + lines.len() as u64, lines }
    }
}

impl Trace {
    /// Records a warning of the log. `place` identifies the source location that logged the warning.
    pub fn warn(&self, place: &'static str, line: &str) {
        // Replace control characters: text from clients can contain line feeds, and escape codes that an
        // operator's terminal would execute.
        let mut line = line.replace(char::is_control, " ");
        line.truncate(line.floor_char_boundary(WARNING_BYTES_MAX));
        let mut warnings = self.warnings.lock().unwrap_or_else(PoisonError::into_inner);
        let alike: Vec<usize> = (0..warnings.len()).filter(|at| warnings[*at].0 == place).collect();
        if alike.len() == WARNINGS_ALIKE_MAX {
            warnings.remove(alike[0]);
        } else if warnings.len() == WARNINGS_MAX {
            warnings.pop_front();
        }
        warnings.push_back((place, line.into()));
    }

    pub(in crate::server) fn is_watched(&self, unix_ms: u64) -> bool {
        unix_ms < self.watched_until_ms.load(Ordering::Relaxed)
    }

    /// Records a request for each watch whose filter matches it.
    pub(in crate::server) fn push(
        &self,
        is_wanted: impl Fn(&TraceFilter) -> bool,
        write: impl FnOnce() -> Vec<u8>,
    ) {
        if !self.watches().iter().any(|watch| is_wanted(&watch.filter)) {
            return;
        }
        // Format the line without holding the lock, because requests on other cores would have to wait.
        let line = Bytes::from(write());
        for watch in self.watches().iter_mut().filter(|watch| is_wanted(&watch.filter)) {
            watch.push(line.clone());
        }
    }

    fn watches(&self) -> MutexGuard<'_, Vec<Watch>> {
        self.watches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a slow request.
    pub(in crate::server) fn remember(&self, entry: SlowEntry) {
        self.slow.lock().unwrap_or_else(PoisonError::into_inner).push(entry);
    }

    pub(in crate::server) fn answer(&self, query: TraceQuery, env: &Env) -> TracedRequests {
        match query {
            TraceQuery::After { number, filter } if filter.is_empty() => {
                self.read(number, TraceFilter::default(), env.unix_millis())
            }
            TraceQuery::After { number, filter } => match serde_json::from_slice(&filter) {
                Ok(filter) => self.read(number, filter, env.unix_millis()),
                Err(error) => {
                    tracing::debug!(%error, "a newer node sent a request filter that this version cannot read");
                    TracedRequests::default()
                }
            },
            TraceQuery::Slow(number) => {
                // Release the lock before formatting the lines, because completing requests would have to
                // wait for it.
                let slow = self.slow.lock().unwrap_or_else(PoisonError::into_inner).find(number);
                TracedRequests { last: 0, lines: slow_requests::lines(&slow, env.now()) }
            }
            TraceQuery::Warnings => {
                let warnings = self.warnings.lock().unwrap_or_else(PoisonError::into_inner);
                TracedRequests { last: 0, lines: warnings.iter().map(|(_, line)| line.clone()).collect() }
            }
        }
    }

    /// Returns the lines whose sequence number is greater than `after`. Requests that match `filter` are
    /// recorded for the next `WATCHED_MS` milliseconds.
    fn read(&self, after: u64, filter: TraceFilter, unix_ms: u64) -> TracedRequests {
        let until_ms = unix_ms + WATCHED_MS;
        self.watched_until_ms.store(until_ms, Ordering::Relaxed);
        let mut watches = self.watches();
        watches.retain(|watch| watch.until_ms > unix_ms);
        let known = watches.iter().position(|watch| watch.filter == filter);
        let watch = match known {
            Some(at) => watches.remove(at),
            None => Watch { filter, ..Watch::default() },
        };
        let found = watch.read(after);
        if watches.len() == WATCHES_MAX {
            watches.remove(0);
        }
        watches.push(Watch { until_ms, ..watch });
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_once_and_the_oldest_are_lost() {
        let trace = Trace::default();
        let read = |after, unix_ms| trace.read(after, TraceFilter::default(), unix_ms);
        assert!(!trace.is_watched(5));
        assert_eq!(read(0, 5), TracedRequests::default());
        assert!(trace.is_watched(6) && !trace.is_watched(6 + WATCHED_MS));
        for number in 0..LINES_MAX + 500 {
            trace.push(|_| true, || number.to_string().into_bytes());
        }
        let first = read(0, 5);
        assert_eq!((first.last, &first.lines[0][..]), (1500, &b"500"[..]));
        let second = read(first.last, 5);
        assert_eq!((second.last, second.lines.len(), &second.lines[0][..]), (2500, 1000, &b"1500"[..]));
        assert!(read(2500, 5).lines.is_empty());
        assert_eq!(read(1 << 40, 5).lines.len(), 1000);
        // Nobody has watched for a while.
        assert!(read(0, 5 + 2 * WATCHED_MS).lines.is_empty());
    }

    #[test]
    fn a_warning_is_one_line_without_codes() {
        let trace = Trace::default();
        trace.warn("sign-in", "the token is not valid: a\n\u{1b}[2Jb");
        assert_eq!(trace.warnings.lock().unwrap()[0].1, "the token is not valid: a  [2Jb");
    }

    #[test]
    fn many_warnings_of_one_kind_leave_room_for_others() {
        let trace = Trace::default();
        trace.warn("disk", "the disk is full");
        for number in 0..1000 {
            trace.warn("signature", &number.to_string());
        }
        let warnings = trace.warnings.lock().unwrap();
        assert_eq!(warnings.len(), 1 + WARNINGS_ALIKE_MAX);
        assert_eq!((&warnings[0].1[..], &warnings[1].1[..]), (&b"the disk is full"[..], &b"980"[..]));
    }

    #[test]
    fn each_filter_has_lines_of_its_own() {
        let trace = Trace::default();
        let errors = || TraceFilter { errors: true, ..TraceFilter::default() };
        trace.read(0, errors(), 5);
        for number in 0..10_000 {
            let write = || {
                assert_eq!(number, 7000, "nobody wants the others");
                b"failed".to_vec()
            };
            trace.push(|filter| !filter.errors || number == 7000, write);
        }
        assert!(trace.read(0, TraceFilter::default(), 5).lines.is_empty());
        // Filters that nobody uses any more make way.
        for slow_ms in 1..WATCHES_MAX as u64 {
            trace.read(0, errors(), 5);
            trace.read(0, TraceFilter { slow_ms, ..TraceFilter::default() }, 5);
        }
        assert_eq!(trace.watches().len(), WATCHES_MAX);
        assert_eq!(trace.read(0, errors(), 5), TracedRequests { last: 1, lines: vec!["failed".into()] });
    }
}
