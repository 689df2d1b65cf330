//! The queue of the audit log: all cores put lines into it, and one thread of the process writes them.
//!
//! What must hold: a request never waits for the log. Lines that find the queue full are counted, and go to
//! the node's own log.

use super::metrics::metric_header;
use std::fmt::Write;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

/// Which requests are logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditScope {
    /// All requests except reads.
    Changes,
    /// All requests.
    All,
}

/// A message to the thread that writes the audit log.
#[derive(Debug, PartialEq, Eq)]
pub enum AuditEntry {
    /// JSON that ends with a line feed.
    Line(Vec<u8>),
    /// Asks the writer to reopen the log file, which may have been renamed by log rotation.
    Reopen,
    /// The process is shutting down.
    End,
}

/// The sending end of the audit queue, used by the cores.
#[derive(Clone, Debug)]
pub struct AuditLog {
    pub(crate) scope: AuditScope,
    /// The name of this node.
    pub(crate) node: Arc<str>,
    entries: mpsc::Sender<AuditEntry>,
    counters: Arc<Counters>,
}

/// The receiving end of the audit queue, used by the writer thread.
#[derive(Debug)]
pub struct AuditEntries {
    entries: mpsc::Receiver<AuditEntry>,
    counters: Arc<Counters>,
}

#[derive(Debug)]
struct Counters {
    queued_bytes: AtomicUsize,
    queued_bytes_max: usize,
    dropped_total: AtomicU64,
    is_ending: AtomicBool,
}

impl AuditLog {
    /// Creates a queue that holds at most `queued_bytes_max` bytes of lines in total.
    pub fn new(scope: AuditScope, node: &str, queued_bytes_max: usize) -> (AuditLog, AuditEntries) {
        let (sender, receiver) = mpsc::channel();
        let counters = Arc::new(Counters {
            queued_bytes: AtomicUsize::new(0),
            queued_bytes_max,
            dropped_total: AtomicU64::new(0),
            is_ending: AtomicBool::new(false),
        });
        let log = AuditLog { scope, node: node.into(), entries: sender, counters: counters.clone() };
        (log, AuditEntries { entries: receiver, counters })
    }

    /// Tells the writer to reopen the log file after it has written the lines that are already queued.
    pub fn reopen(&self) {
        let _ = self.entries.send(AuditEntry::Reopen);
    }

    /// Tells the writer to stop after it has written the lines that are already queued.
    pub fn end(&self) {
        self.counters.is_ending.store(true, Ordering::Relaxed);
        let _ = self.entries.send(AuditEntry::End);
    }

    pub(crate) fn push(&self, line: Vec<u8>) {
        let Counters { queued_bytes, queued_bytes_max, .. } = &*self.counters;
        let bytes = line.len();
        let is_full = queued_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > *queued_bytes_max;
        if is_full {
            log_missing_line(line.trim_ascii_end());
        }
        if is_full || self.entries.send(AuditEntry::Line(line)).is_err() {
            queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
            self.counters.dropped_total.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the number of dropped audit lines, in Prometheus' text format.
    pub(crate) fn metrics(&self) -> String {
        const NAME: &str = "buckets_audit_dropped_total";
        let mut out = String::new();
        metric_header(&mut out, NAME, "Dropped lines of the audit log.", "counter");
        let _ = writeln!(out, "{NAME} {}", self.counters.dropped_total.load(Ordering::Relaxed));
        out
    }
}

impl AuditEntries {
    /// Waits for the next entry.
    pub fn wait(&self) -> AuditEntry {
        self.taken(self.entries.recv().unwrap_or(AuditEntry::End))
    }

    /// Returns the next entry without blocking, or `None` if the queue is empty.
    pub fn next_queued(&self) -> Option<AuditEntry> {
        self.entries.try_recv().ok().map(|entry| self.taken(entry))
    }

    fn taken(&self, entry: AuditEntry) -> AuditEntry {
        if let AuditEntry::Line(line) = &entry {
            self.counters.queued_bytes.fetch_sub(line.len(), Ordering::Relaxed);
        }
        entry
    }

    /// Whether the process is shutting down, in which case there is no time to retry a failed write.
    pub fn is_ending(&self) -> bool {
        self.counters.is_ending.load(Ordering::Relaxed)
    }

    /// Counts a line that could not be written, and writes that line to the node's own log.
    pub fn divert(&self, line: &[u8]) {
        log_missing_line(line);
        self.counters.dropped_total.fetch_add(1, Ordering::Relaxed);
    }
}

fn log_missing_line(line: &[u8]) {
    tracing::error!(line = %String::from_utf8_lossy(line), "a line is missing from the audit log");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_find_the_queue_full_are_dropped_and_counted() {
        let (log, entries) = AuditLog::new(AuditScope::All, "", 10);
        for line in [b"12345\n", b"67890\n", b"abcde\n"] {
            log.push(line.to_vec());
        }
        log.reopen();
        assert_eq!(entries.next_queued(), Some(AuditEntry::Line(b"12345\n".to_vec())));
        assert_eq!(entries.wait(), AuditEntry::Reopen);
        assert!(log.metrics().ends_with("buckets_audit_dropped_total 2\n"));
        log.push(b"fghij\n".to_vec());
        assert_eq!(entries.wait(), AuditEntry::Line(b"fghij\n".to_vec()));
        drop(log);
        assert_eq!(entries.wait(), AuditEntry::End);
    }
}
