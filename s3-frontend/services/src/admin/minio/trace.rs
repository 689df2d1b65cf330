//! `mc admin trace`: the requests of clients as they end, in MinIO's JSON.

use super::answer::{Answer, INVALID_ARGUMENT, MinioResult};
use super::policies::time_text;
use buckets_admin_api::{LiveRequest, TraceFilter};
use buckets_policy::Action;
use buckets_s3_core::protocol::date::parse_iso8601_millis;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::streams::live_requests::RequestStream;
use serde_json::{Value, json};
use std::time::Duration;

/// MinIO's bits for what can be traced. It also has some for calls inside its servers.
const S3: u64 = 1 << 2;
/// Requests of administrators, and for STS and IAM.
const INTERNAL: u64 = 1 << 3;

pub(super) fn trace(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::ServerTrace)?;
    call.check_deployment_admin()?;
    if call.head.is_version_1_0() {
        return Err(INVALID_ARGUMENT.with_message("Watching needs HTTP/1.1."));
    }
    let kinds = wanted_kinds(call);
    if kinds & (S3 | INTERNAL) == 0 {
        return Err(INVALID_ARGUMENT.with_message("Only requests are traced: --call s3,internal."));
    }
    let threshold = call.query("threshold").unwrap_or_default();
    let invalid = || INVALID_ARGUMENT.with_message(format!("{threshold:?} is not a duration such as 5ms."));
    let threshold = parse_duration(threshold).ok_or_else(invalid)?;
    let filter = TraceFilter {
        errors: call.query("err") == Some("true"),
        slow_ms: u64::try_from(threshold.as_millis()).unwrap_or(u64::MAX),
        ..TraceFilter::default()
    };
    let host = call.header("host").unwrap_or_default().to_owned();
    let write = move |request: &LiveRequest| {
        let kind = if matches!(&*request.operation, "Admin" | "Iam" | "Sts") { INTERNAL } else { S3 };
        let is_wanted = kinds & kind != 0 && Duration::from_micros(request.duration_us) >= threshold;
        is_wanted.then(|| trace_info(request, kind, &host).to_string().into_bytes())
    };
    let stream =
        RequestStream::new(&call.live_streams.of_requests, call.receiver(None), filter, Box::new(write));
    Ok(Answer::Requests(Box::new(stream.ok_or_else(|| S3Error::from(Code::SlowDown))?)))
}

/// Clients send the bits, older ones a parameter for each, and the oldest want all requests to S3.
fn wanted_kinds(call: &Call<'_>) -> u64 {
    let is_set = |name: &str| call.query(name) == Some("true");
    match call.query("types").and_then(|bits| bits.parse().ok()) {
        Some(bits) if bits != 0 => bits,
        _ => {
            let s3 = if is_set("s3") || call.query("s3").is_none() { S3 } else { 0 };
            let internal = if is_set("internal") || is_set("all") { INTERNAL } else { 0 };
            s3 | internal
        }
    }
}

/// Reads a duration as Go writes it: `1m0.5s`, `20ms`.
fn parse_duration(text: &str) -> Option<Duration> {
    let (mut rest, mut seconds) = (text, 0.0);
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let unit_seconds = match unit {
            "h" => 3600.0,
            "m" => 60.0,
            "s" => 1.0,
            "ms" => 1e-3,
            "us" | "µs" => 1e-6,
            "ns" => 1e-9,
            _ => return None,
        };
        seconds += number.parse::<f64>().ok()? * unit_seconds;
        rest = after;
    }
    Duration::try_from_secs_f64(seconds).ok()
}

/// `TraceInfo` of MinIO. Without a name of its own, a node is called as the client calls it.
fn trace_info(request: &LiveRequest, kind: u64, host: &str) -> Value {
    let LiveRequest { time, node, operation, bucket, key, duration_us, .. } = request;
    let path = if key.is_empty() { format!("/{bucket}") } else { format!("/{bucket}/{key}") };
    let nanoseconds = duration_us.saturating_mul(1000);
    let ended = parse_iso8601_millis(time).and_then(|time| u64::try_from(time).ok());
    let client = request.client.as_deref().and_then(|client| client.rsplit_once(':'));
    let user_agent: Vec<&Value> = request.other.get("userAgent").into_iter().collect();
    json!({
        "type": kind,
        "nodename": if node.is_empty() { host } else { node.as_str() },
        "funcname": if kind == S3 { format!("s3.{operation}") } else { operation.to_lowercase() },
        "time": time,
        "path": path,
        "dur": nanoseconds,
        "error": request.error,
        "http": {
            "request": {
                "time": time,
                "proto": "HTTP/1.1",
                "method": request.other.get("method"),
                "path": path,
                "headers": { "User-Agent": user_agent },
                "client": client.map(|(address, _)| address),
            },
            "response": {
                "time": ended.map(|time| time_text(time + duration_us / 1000)),
                "headers": { "X-Amz-Request-Id": [request.request_id] },
                "statuscode": request.status,
            },
            "stats": {
                "inputbytes": request.received_bytes,
                "outputbytes": request.sent_bytes,
                // For older clients.
                "latency": nanoseconds,
            },
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_writes_them() {
        for (text, expected) in [
            ("", Some(0)),
            ("0s", Some(0)),
            ("1h1m0.5s", Some(3_660_500_000)),
            ("20ms", Some(20_000)),
            ("1.5µs", Some(1)),
            ("-5ms", None),
            ("5", None),
            ("5 days", None),
        ] {
            assert_eq!(parse_duration(text).map(|duration| duration.as_micros()), expected, "{text}");
        }
    }
}
