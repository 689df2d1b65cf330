//! Stalls, which are iterations of a core's event loop or flushes of a disk's log that took more than 10 ms.

use serde::{Deserialize, Serialize};

/// GET: [`Stalls`].
pub const STALLS_PATH: &str = "/buckets/admin/v1/stalls";

/// The stalls of all nodes since they started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Stalls {
    /// The cause with the longest total time comes first.
    pub causes: Vec<StallCause>,
    /// The nodes that did not answer.
    pub unreported: Vec<String>,
}

/// The kind of operation that stalled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum StallKind {
    /// One iteration of a core's event loop, in which each runnable task runs once.
    Turn,
    /// A flush of a disk's log.
    Flush,
}

/// The stalls of one node that have the same kind and cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct StallCause {
    /// The name of the node; empty if the deployment has local disks only.
    pub node: String,
    /// The kind of operation that stalled.
    pub kind: StallKind,
    /// The cause of the stalls, as it appears in the label `cause` of the metrics.
    pub cause: String,
    /// The number of stalls with this kind and cause.
    pub count: u64,
    /// The total duration of the stalls, in microseconds.
    pub total_us: u64,
    /// The longest stall. A stall that occurs more than an hour later replaces it, even if it is shorter.
    pub longest: Stall,
}

/// One stall.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Stall {
    /// When the stall ended, in ISO 8601.
    pub time: String,
    /// The duration of the stall, in microseconds.
    pub us: u64,
    /// The name of the core, or the directory of the disk.
    pub location: String,
    /// A description of the work that was running or in flight during the stall.
    pub details: String,
}
