//! The traffic of S3 clients on each node.

use serde::{Deserialize, Serialize};

/// GET: [`Activity`].
pub const ACTIVITY_PATH: &str = "/buckets/admin/v1/activity";

/// Counters of the requests of S3 clients, excluding the requests of operators and monitoring. To compute
/// rates, query the counters twice and take the difference.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Activity {
    /// How long ago the nodes reported these counters.
    pub age_ms: u64,
    /// The counters of the nodes that responded.
    pub nodes: Vec<NodeActivity>,
    /// The names of the nodes that did not respond.
    pub silent_nodes: Vec<String>,
}

/// The request counters of one node, counted since the node started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct NodeActivity {
    /// [`crate::NodeInfo::name`]; `null` if the deployment has local disks only.
    pub node: Option<String>,
    /// Seconds since the node started.
    pub uptime_seconds: u64,
    /// CPU time used since the node started; `null` if not known.
    pub cpu_micros: Option<u64>,
    /// The number of the node's cores that serve requests; `null` if not known.
    pub cores: Option<u16>,
    /// The number of finished requests.
    pub requests: u64,
    /// The number of requests with a status from 400 to 499.
    pub client_errors: u64,
    /// The number of requests with a status of 500 or above.
    pub server_errors: u64,
    /// Bytes of request bodies.
    pub bytes_received: u64,
    /// Bytes of response bodies.
    pub bytes_sent: u64,
    /// A histogram of request latency, measured from the request head to the last byte sent.
    pub latency_micros: Vec<LatencyCount>,
}

/// One bucket of a latency histogram: the requests that took longer than the previous bucket's bound, and at
/// most `up_to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LatencyCount {
    /// The upper bound in microseconds; `null` for the last bucket, which has no bound.
    pub up_to: Option<u64>,
    /// The number of requests in this histogram bucket.
    pub count: u64,
}
