//! `mc admin trace`: streams client requests as they complete, in MinIO's JSON format.

use super::answer::{INVALID_ARGUMENT, MinioResult};
use super::live;
use super::policies::time_text;
use super::traced_work::{HEALING, SCANNER, TracedWork};
use crate::terminal_text::shown;
use buckets_admin_api::{LiveRequest, TraceFilter};
use buckets_policy::Action;
use buckets_s3_core::protocol::date::parse_iso8601_millis;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::streams::live_requests::{Again, LineSource, WatchedRequests};
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};
use std::time::Duration;

/// The bit for S3 requests in MinIO's mask of trace types.
const S3: u64 = 1 << 2;
/// The trace type bit under which admin, STS and IAM requests are reported.
const INTERNAL: u64 = 1 << 3;

const OTHER_CALLS: &str = "Only --call s3,internal,scanner,healing is traced. For other work, use `bucketsctl job list` or `bucketsctl worker list`.";

pub(super) fn trace(call: &Call<'_>) -> MinioResult {
    live::with_visible_refusal(call, start(call), failure)
}

/// Builds a trace line that reports an error. The message goes into the time field, because `mc` then exits
/// with an error that quotes the unparsable time. The filters of `mc` could hide any other kind of line.
fn failure(message: &str) -> Value {
    json!({ "error": message, "time": message })
}

fn start(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::ServerTrace)?;
    call.check_deployment_admin()?;
    let kinds = wanted_kinds(call);
    if kinds & (S3 | INTERNAL | SCANNER | HEALING) == 0 {
        return Err(INVALID_ARGUMENT.with_message(OTHER_CALLS));
    }
    let threshold = duration(call, "threshold")?;
    let filter = TraceFilter {
        errors: call.query("err") == Some("true"),
        slow_ms: u64::try_from(threshold.as_millis()).unwrap_or(u64::MAX),
        ..TraceFilter::default()
    };
    let host = live::host(call);
    // Trace lines for scrubs and repairs have no errors or durations, so they are omitted if the client
    // filters by either.
    let wants_work = kinds & (SCANNER | HEALING) != 0 && !filter.errors && threshold.is_zero();
    let work = wants_work.then(|| TracedWork::new(kinds, host.clone()));
    if work.is_none() && kinds & (S3 | INTERNAL) == 0 {
        return Err(INVALID_ARGUMENT
            .with_message("Only requests can be filtered by errors or duration. Use `mc admin logs`."));
    }
    let write = move |request: &LiveRequest| {
        let kind = if matches!(&*request.operation, "Admin" | "Iam" | "Sts") { INTERNAL } else { S3 };
        let is_wanted = kinds & kind != 0 && Duration::from_micros(request.duration_us) >= threshold;
        is_wanted.then(|| shown(&trace_info(request, kind, &host)).to_string().into_bytes())
    };
    let requests = (kinds & (S3 | INTERNAL) != 0).then(|| WatchedRequests::new(filter, Box::new(write)));
    live::answer(call, Calls { requests, work })
}

struct Calls {
    requests: Option<WatchedRequests>,
    work: Option<TracedWork>,
}

impl LineSource for Calls {
    fn read<'a>(&'a mut self, shared: &'a Shared, lines: &'a mut Vec<u8>) -> LocalBoxFuture<'a, Again> {
        Box::pin(async move {
            let again = match &mut self.requests {
                Some(requests) => requests.read(shared, lines).await,
                None => Again::Later,
            };
            if let Some(work) = &mut self.work {
                work.read(shared, lines).await;
            }
            again
        })
    }

    fn interrupt(&self, lines: &mut Vec<u8>) {
        live::push(lines, &failure(live::INTERRUPTED));
    }
}

/// Returns the mask of trace types that the client requests. Current clients send the mask, older clients
/// send one parameter per type, and the oldest clients send nothing and expect all S3 requests.
fn wanted_kinds(call: &Call<'_>) -> u64 {
    let is_set = |name: &str| call.query(name) == Some("true");
    match call.query("types").and_then(|bits| bits.parse().ok()) {
        Some(bits) if bits != 0 => bits,
        _ => {
            let s3 = if is_set("s3") || call.query("s3").is_none() { S3 } else { 0 };
            let internal = if is_set("internal") || is_set("all") { INTERNAL } else { 0 };
            let scanner = if is_set("scanner") { SCANNER } else { 0 };
            let healing = if is_set("healing") { HEALING } else { 0 };
            s3 | internal | scanner | healing
        }
    }
}

/// Parses the duration in the query parameter `name`. Returns zero if the parameter is missing.
pub(super) fn duration(call: &Call<'_>, name: &str) -> MinioResult<Duration> {
    let text = call.query(name).filter(|text| !text.is_empty()).unwrap_or("0s");
    buckets_text::duration::parse(text)
        .ok_or_else(|| INVALID_ARGUMENT.with_message(format!("{text:?} is not a duration such as 5ms.")))
}

/// Converts a request to MinIO's `TraceInfo`. If the node has no name, `host` is used instead.
fn trace_info(request: &LiveRequest, kind: u64, host: &str) -> Value {
    let LiveRequest { time, node, operation, bucket, key, duration_us, .. } = request;
    let path = if key.is_empty() { format!("/{bucket}") } else { format!("/{bucket}/{key}") };
    let nanoseconds = duration_us.saturating_mul(1000);
    let ended = parse_iso8601_millis(time).and_then(|time| u64::try_from(time).ok());
    let client = request.client.as_deref().and_then(|client| client.rsplit_once(':'));
    let user_agent: Vec<&Value> = request.other.get("userAgent").into_iter().collect();
    let http = request.other.get("http").unwrap_or(&Value::Null);
    json!({
        "type": kind,
        "nodename": if node.is_empty() { host } else { node.as_str() },
        "funcname": if kind == S3 { format!("s3.{}", minio_name(operation)) } else { operation.to_lowercase() },
        "time": time,
        "path": path,
        "dur": nanoseconds,
        "bytes": request.received_bytes + request.sent_bytes,
        "error": request.error,
        "http": {
            "request": {
                "time": time,
                "proto": http["protocol"],
                "method": request.other.get("method"),
                "path": path,
                "rawquery": http["query"],
                "headers": capitalized(&http["requestHeaders"]).unwrap_or_else(|| json!({ "User-Agent": user_agent })),
                "client": client.map(|(address, _)| address),
            },
            "response": {
                "time": ended.map(|time| time_text(time + duration_us / 1000)),
                "headers": capitalized(&http["responseHeaders"]).unwrap_or_else(|| json!({ "X-Amz-Request-Id": [request.request_id] })),
                "statuscode": request.status,
            },
            "stats": {
                "inputbytes": request.received_bytes,
                "outputbytes": request.sent_bytes,
                "timetofirstbyte": http["firstByteUs"].as_u64().map(|micros| micros.saturating_mul(1000)),
                // Older clients read the duration from this field.
                "latency": nanoseconds,
            },
        },
    })
}

/// Returns MinIO's name for an S3 operation, which users pass to `--funcname`.
fn minio_name(operation: &str) -> &str {
    match operation {
        "CreateBucket" => "PutBucket",
        "CreateMultipartUpload" => "NewMultipartUpload",
        "DeleteObjects" => "DeleteMultipleObjects",
        "ListObjects" => "ListObjectsV1",
        "ListParts" => "ListObjectParts",
        "PostObject" => "PostPolicyBucket",
        "UploadPart" => "PutObjectPart",
        "UploadPartCopy" => "CopyObjectPart",
        same => same,
    }
}

/// Returns the headers with their names in Go's canonical form, such as `X-Amz-Date`, because `mc` looks them
/// up in that form.
fn capitalized(headers: &Value) -> Option<Value> {
    let spelled = |name: &str| -> String {
        let before = std::iter::once('-').chain(name.chars());
        before
            .zip(name.chars())
            .map(|(before, letter)| if before == '-' { letter.to_ascii_uppercase() } else { letter })
            .collect()
    };
    Some(headers.as_object()?.iter().map(|(name, values)| (spelled(name), values.clone())).collect())
}
