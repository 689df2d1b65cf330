//! Holds metrics, traces and audit entries until they are read.

pub(super) mod audit_log;
pub mod log_limit;
pub(super) mod log_lines;
pub mod metrics;
pub mod slow_requests;
pub(super) mod span_queue;
pub mod tally;
pub(super) mod trace;
