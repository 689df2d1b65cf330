//! Writes down what a request did, for the logs and the traces.

pub(super) mod access_log;
pub(super) mod audit;
pub(super) mod outcome;
pub(super) mod record;
pub(super) mod refused_signatures;
pub(super) mod requester;
pub(super) mod spans;
