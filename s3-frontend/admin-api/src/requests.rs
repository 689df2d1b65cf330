//! Client requests: a live trace of all requests, and the slow requests with a breakdown of their waits.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// GET: [`LiveRequests`]. Requests are recorded only while a client polls this path at least every ten
/// seconds.
pub const REQUESTS_PATH: &str = "/buckets/admin/v1/requests";
/// Query parameter of [`REQUESTS_PATH`]: the [`LiveRequests::position`] of the previous response.
pub const AFTER_PARAMETER: &str = "after";
/// Query parameter of [`REQUESTS_PATH`]: a [`TraceFilter`] as JSON. A position from an earlier response is
/// valid only with the same filter.
pub const FILTER_PARAMETER: &str = "filter";
/// The maximum number of requests from one node in one response.
pub const LIVE_REQUESTS_MAX: usize = 1000;
/// GET: a list of [`SlowRequest`], slowest first. Each node remembers its most recent slow requests, and
/// keeps the slowest of them for longer.
pub const SLOW_REQUESTS_PATH: &str = "/buckets/admin/v1/requests/slow";
/// Query parameter of [`SLOW_REQUESTS_PATH`]: only the request with this id.
pub const REQUEST_PARAMETER: &str = "request";

/// Requests that have ended since the last poll.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LiveRequests {
    /// The requests, ordered by time. If a node had more than [`LIVE_REQUESTS_MAX`], the rest come with the
    /// next response.
    pub requests: Vec<LiveRequest>,
    /// The position to send with the next poll.
    pub position: String,
    /// The number of matching requests since the last poll that were dropped. Each node buffers only the
    /// newest 2000 requests for each filter.
    pub lost: u64,
}

/// Selects the requests to trace. A request must meet all conditions, and the nodes record no other requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct TraceFilter {
    /// If true, only requests with a status of 400 or higher match, and DeleteObjects if it failed for a key.
    pub errors: bool,
    /// Only requests that took at least this many milliseconds match.
    pub slow_ms: u64,
    /// Only requests to this bucket match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// Only requests for this operation match. The comparison ignores case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// Only requests whose `BUCKET/KEY`, caller, access key, client address or error code contains this text
    /// match, and requests whose id or status is this text. The `failedKeys` of a request count too. The
    /// comparison ignores case.
    pub text: String,
}

/// A request, as in the audit log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", default)]
pub struct LiveRequest {
    /// When the request arrived, in ISO 8601.
    pub time: String,
    /// The name of the node that served the request; empty if the deployment has local disks only.
    pub node: String,
    /// The request id, which the client receives in `x-amz-request-id`.
    pub request_id: String,
    /// The client's address and port.
    pub client: Option<String>,
    /// The ARN of the sender; `null` for an anonymous request.
    pub caller: Option<String>,
    /// The name of the operation in the S3 API.
    pub operation: String,
    /// The bucket of the request; empty if the request names no bucket.
    pub bucket: String,
    /// The object key of the request; empty if the request names no key.
    pub key: String,
    pub status: u16,
    /// The S3 error code, if the request failed. For DeleteObjects, also the code of the first key that failed.
    pub error: Option<String>,
    /// Bytes of the request's body.
    pub received_bytes: u64,
    /// Bytes of the response's body.
    pub sent_bytes: u64,
    /// The time from the request head to the last byte sent, in microseconds.
    pub duration_us: u64,
    /// The request's longest wait; `null` if the request was fast. A specific kind of wait is preferred to
    /// `WaitKind::Other` if it took at least half as long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub longest_wait: Option<Wait>,
    /// All waits of the request, longest first. Waits may overlap.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<Wait>,
    /// The remaining fields of the audit log entry, the `errorMessage` of a failed request, and the first
    /// `failedKeys` of DeleteObjects, each with its `key`, `status` and `error`.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The kinds of things that a request can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum WaitKind {
    /// Waiting because of the bandwidth limit of an account, a user or a bucket.
    RateLimit,
    /// Waiting for memory for the body on the node that serves the request.
    Memory,
    /// Waiting for the client to send the body.
    Receive,
    /// Waiting for the client to receive the response.
    Send,
    /// Waiting for the leader of a partition to read metadata.
    Metadata,
    /// Waiting for the leader of a partition to commit a metadata change.
    Commit,
    /// Waiting for disks to read chunks.
    ReadChunks,
    /// Waiting for disks to write chunks.
    WriteChunks,
    /// Any other time, such as when the node was busy or a computation took long.
    #[serde(other)]
    Other,
}

impl WaitKind {
    /// Returns a human-readable label for this kind of wait.
    pub fn label(self) -> &'static str {
        match self {
            WaitKind::RateLimit => "limit of bytes per second",
            WaitKind::Memory => "memory for the body",
            WaitKind::Receive => "client sends the body",
            WaitKind::Send => "client receives the response",
            WaitKind::Metadata => "read metadata",
            WaitKind::Commit => "commit",
            WaitKind::ReadChunks => "read chunks",
            WaitKind::WriteChunks => "write chunks",
            WaitKind::Other => "everything else",
        }
    }
}

/// How long a request waited for something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Wait {
    /// What the request waited for.
    #[serde(rename = "for")]
    pub kind: WaitKind,
    /// The duration of the wait, in microseconds.
    pub us: u64,
}

/// A slow request that a node remembers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct SlowRequest {
    /// One sentence that explains why the request was slow.
    pub reason: String,
    /// When the request arrived, in ISO 8601.
    pub time: String,
    /// The name of the node that served the request; empty if the deployment has local disks only.
    pub node: String,
    /// The request id, which the client receives in `x-amz-request-id`.
    pub request_id: String,
    /// The name of the operation in the S3 API.
    pub operation: String,
    /// The bucket of the request; empty if the request names no bucket.
    pub bucket: String,
    /// The object key of the request; empty if the request names no key.
    pub key: String,
    pub status: u16,
    /// Bytes of the request's body.
    pub received_bytes: u64,
    /// Bytes of the response's body.
    pub sent_bytes: u64,
    /// The time from the request head to the last byte sent, in microseconds.
    pub duration_us: u64,
    /// The waits of the request, longest first. Waits may overlap, because the next block is received while a
    /// block is being written.
    pub waits: Vec<Wait>,
    /// The slowest disks that the request used, slowest first.
    pub disks: Vec<DiskTime>,
    /// The slowest request to the leader of a partition.
    pub slowest_partition: Option<PartitionTime>,
}

/// The time that one disk spent on the operations of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct DiskTime {
    /// The disk's directory, preceded by the name of its node if the node has a name.
    pub disk: String,
    /// True if the disk wrote chunks, false if it read chunks.
    pub writes: bool,
    /// How many operations took a millisecond or more.
    pub count: u32,
    /// The total duration of the counted operations, in microseconds.
    pub total_us: u64,
    pub longest_us: u64,
}

/// The timing of one request to the leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct PartitionTime {
    /// The partition, or `root` for the root group, which stores the state of the whole deployment.
    pub partition: String,
    /// The disk of the partition's leader; `null` if there was no leader.
    pub leader: Option<String>,
    /// True if the request was a write, false if it was a read.
    pub writes: bool,
    /// How long the request to the leader took, in microseconds.
    pub us: u64,
    /// The part of `us` during which the partition had no leader, or no leader that responded.
    pub leaderless_us: u64,
    /// The last disk whose flush the write had to wait for, if the leader still remembers it.
    pub last_flush: Option<String>,
}
