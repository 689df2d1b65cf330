//! Where metrics, traces and audit entries are kept until somebody reads them.

pub(super) mod audit_log;
pub(super) mod log_limit;
pub(super) mod metrics;
pub(super) mod slow_requests;
pub(super) mod span_queue;
pub(super) mod trace;
