//! Troubleshooting data: log warnings, disk and network speed tests, and CPU profiles.

use serde::{Deserialize, Serialize};

/// GET: a list of [`LogWarning`] with the newest warnings of each node.
pub const WARNINGS_PATH: &str = "/buckets/admin/v1/warnings";
/// POST: measures all disks at the same time, and returns a list of [`DiskSpeed`]. This slows down clients
/// for a few seconds.
pub const DISK_SPEED_PATH: &str = "/buckets/admin/v1/disks/speed";
/// Query parameter of [`DISK_SPEED_PATH`]: the maximum number of bytes to write to each disk.
pub const BYTES_PARAMETER: &str = "bytes";
/// POST: makes all nodes send data to each other for two seconds, which slows down clients. Returns a list of
/// [`NetworkSpeed`], which is empty if there is only one node.
pub const NETWORK_SPEED_PATH: &str = "/buckets/admin/v1/network/speed";

/// A warning or an error in the log of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct LogWarning {
    /// The name of the node; empty if the deployment has local disks only.
    pub node: String,
    /// Time, level, module and text.
    pub text: String,
}

/// The measured performance of a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DiskSpeed {
    /// The disk's directory, preceded by the name of its node if the node has a name.
    pub disk: String,
    /// Bytes written in a second, in large blocks, and flushed at the end.
    pub written_per_second: u64,
    /// Bytes read in a second, in large blocks.
    pub read_per_second: u64,
    /// The mean duration of a small flushed write, in microseconds.
    pub flush_micros: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The measured network throughput between one node and all other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NetworkSpeed {
    pub node: String,
    /// Bytes that the node sent per second.
    pub sent_per_second: u64,
    /// Bytes that the node received per second.
    pub received_per_second: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// POST: samples the CPU activity of a node for some seconds, and returns a [`CpuProfile`]. The parameter
/// `node` selects the node, and defaults to the node that receives the request.
pub const PROFILE_PATH: &str = "/buckets/admin/v1/nodes/profile";
/// Query parameter of [`PROFILE_PATH`]: 1 to [`PROFILE_SECONDS_MAX`] (default: [`PROFILE_SECONDS`]).
pub const SECONDS_PARAMETER: &str = "seconds";
/// The default duration of a CPU profile.
pub const PROFILE_SECONDS: u64 = 10;
/// The maximum duration of a CPU profile.
pub const PROFILE_SECONDS_MAX: u64 = 60;

/// A profile of how a node spent its CPU time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct CpuProfile {
    /// The name of the node; empty if the deployment has local disks only.
    pub node: String,
    pub seconds: f64,
    /// The number of thread samples that were taken.
    pub samples: u64,
    /// Samples that are missing because the machine was too busy.
    pub lost_samples: u64,
    /// Threads that used CPU time, the busiest one first.
    pub threads: Vec<ThreadTime>,
    /// The busiest functions, ranked by self time (excluding the functions that they call).
    pub functions: Vec<FunctionTime>,
    /// The flame graph as an SVG for a browser. It shows which functions called which, each with a width
    /// proportional to its time.
    pub flame_graph: String,
    /// A file for `pprof`, in base64.
    pub pprof: String,
}

/// The CPU time of a thread.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ThreadTime {
    /// The name of the thread, such as `core-0`.
    pub name: String,
    /// The fraction of one CPU that the thread used, from 0 to 1.
    pub cpu: f64,
}

/// The CPU time of a function, as a fraction (0 to 1) of the CPU time of all threads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct FunctionTime {
    pub name: String,
    /// The fraction of CPU time spent in the function itself.
    pub own: f64,
    /// The fraction of CPU time spent in the function and in all functions that it called.
    pub total: f64,
}
