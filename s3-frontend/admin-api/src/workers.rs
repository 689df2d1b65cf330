//! The background workers of the nodes.

use serde::{Deserialize, Serialize};

/// GET: [`Workers`] of all nodes, or of the one that [`crate::NODE_PARAMETER`] names.
pub const WORKERS_PATH: &str = "/buckets/admin/v1/workers";

/// The workers of some nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Workers {
    /// The workers, ordered by name. Workers with the same name on all cores and nodes are merged into one
    /// entry.
    pub workers: Vec<Worker>,
    /// The nodes that did not answer.
    pub unreported: Vec<String>,
}

/// One kind of background work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Worker {
    pub name: String,
    pub state: WorkerState,
    /// How long ago the worker's last step finished; `null` if no step has finished yet.
    pub last_run_seconds: Option<u64>,
    /// The number of errors since the nodes started. Failed work is retried.
    pub errors: u64,
    pub last_error: Option<WorkerError>,
}

/// Whether a worker is busy or idle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum WorkerState {
    /// A step is under way.
    Busy,
    /// The worker is waiting for its next step.
    Idle,
}

/// An error of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct WorkerError {
    /// The node on which the error occurred; empty if the deployment has local disks only.
    pub node: String,
    /// How long ago the error occurred.
    pub seconds: u64,
    /// A description of the work that failed, and why.
    pub text: String,
}
