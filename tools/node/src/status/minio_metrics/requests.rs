//! The series of one node about requests, traffic and repairs.

use super::page::{Names, Samples};
use buckets_engine::figures::Totals;
use buckets_s3_core::server::telemetry::tally::{RequestCounts, RequestFigures};
use std::collections::BTreeMap;

/// Returns MinIO's name for an operation, or `None` if MinIO does not count such requests.
fn api_name(operation: &str) -> Option<&str> {
    Some(match operation {
        "Iam" | "Preflight" | "S3Control" | "Sts" | "Unknown" => return None,
        "CreateBucket" => "PutBucket",
        "CreateMultipartUpload" => "NewMultipartUpload",
        "DeleteBucketReplication" => "DeleteBucketReplicationConfig",
        "DeleteObjects" => "DeleteMultipleObjects",
        "GetBucketAcl" => "GetBucketACL",
        "GetBucketLifecycleConfiguration" => "GetBucketLifecycle",
        "GetBucketNotificationConfiguration" => "GetBucketNotification",
        "GetBucketReplication" => "GetBucketReplicationConfig",
        "GetObjectAcl" => "GetObjectACL",
        "GetObjectLockConfiguration" => "GetBucketObjectLockConfig",
        "ListObjects" => "ListObjectsV1",
        "ListParts" => "ListObjectParts",
        "ListenBucketNotification" => "ListenNotification",
        "PostObject" => "PostPolicyBucket",
        "PutBucketAcl" => "PutBucketACL",
        "PutBucketLifecycleConfiguration" => "PutBucketLifecycle",
        "PutBucketNotificationConfiguration" => "PutBucketNotification",
        "PutBucketReplication" => "PutBucketReplicationConfig",
        "PutObjectAcl" => "PutObjectACL",
        "PutObjectLockConfiguration" => "PutBucketObjectLockConfig",
        "RestoreObject" => "PostRestoreObject",
        "UploadPart" => "PutObjectPart",
        "UploadPartCopy" => "CopyObjectPart",
        same => same,
    })
}

fn of_operation<'a>(out: &'a mut Samples<'_>, operation: &str) -> Option<Samples<'a>> {
    let name = api_name(operation)?;
    Some(out.with(["api", ""], name.to_ascii_lowercase()).and(["", "name"], name))
}

pub(super) fn write_node(out: &mut Samples<'_>, figures: &RequestFigures) {
    let mut out = out.with(["", "type"], "s3");
    write_counts(&mut out, ["s3", "api_requests"], &figures.operations);
    for (operation, count) in &figures.in_flight {
        let Some(mut out) = of_operation(&mut out, operation) else { continue };
        out.gauge(
            ["s3_requests_inflight_total", "api_requests_inflight_total"],
            "Requests in progress.",
            count,
        );
    }
    let names = ["s3_requests_rejected_auth_total", "api_requests_rejected_auth_total"];
    out.counter(names, "Requests with an invalid signature.", figures.wrong_signatures);
    let names = ["s3_requests_rejected_timestamp_total", "api_requests_rejected_timestamp_total"];
    out.counter(names, "Requests whose time was too far from the node's.", figures.wrong_times);
}

pub(super) fn write_buckets(out: &mut Samples<'_>, figures: &RequestFigures) {
    for (bucket, operations) in &figures.buckets {
        let mut out = out.with(["bucket"; 2], bucket).and(["", "type"], "s3");
        write_counts(&mut out, ["bucket", "bucket_api"], operations);
    }
}

fn write_counts(out: &mut Samples<'_>, prefixes: Names<'_>, operations: &BTreeMap<String, RequestCounts>) {
    let [v2, v3] = prefixes;
    let write = |out: &mut Samples<'_>, name: &str, help: &str, value: u64| {
        out.counter([&format!("{v2}_requests_{name}"), &format!("{v3}_{name}")], help, value);
    };
    let mut received = 0;
    let mut sent = 0;
    for (operation, counts) in operations {
        let Some(mut out) = of_operation(out, operation) else { continue };
        received += counts.received_bytes;
        sent += counts.sent_bytes;
        write(&mut out, "total", "Requests that have ended.", counts.total());
        if v2 == "s3" {
            let errors = counts.client_errors + counts.server_errors;
            write(&mut out, "errors_total", "Requests with a status from 400 on.", errors);
        }
        write(&mut out, "4xx_errors_total", "Requests with a status from 400 to 499.", counts.client_errors);
        write(&mut out, "5xx_errors_total", "Requests with a status from 500 on.", counts.server_errors);
        write(&mut out, "canceled_total", "Responses that were not sent to their end.", counts.canceled);
        let bounds = RequestCounts::FIRST_BYTE_BOUNDS_MS.map(|ms| format!("{:.3}", ms as f64 / 1000.0));
        let mut cumulative = 0;
        for (bound, count) in bounds.iter().map(String::as_str).chain(["+Inf"]).zip(counts.first_bytes) {
            cumulative += count;
            let help = "Requests whose response began within the number of seconds in the label le.";
            write(&mut out.with(["le"; 2], bound), "ttfb_seconds_distribution", help, cumulative);
        }
    }
    for (direction, bytes) in [("received", received), ("sent", sent)] {
        let [v2, v3] = prefixes.map(|prefix| format!("{prefix}_traffic_{direction}_bytes"));
        out.counter([&v2, &v3], &format!("Bytes of bodies {direction}."), bytes);
    }
}

pub(super) fn write_traffic_between_nodes(out: &mut Samples<'_>, totals: &Totals) {
    let names = ["inter_node_traffic_sent_bytes", "system_network_internode_sent_bytes_total"];
    out.counter(names, "Bytes of messages to other nodes.", totals.sent_bytes);
    let names = ["inter_node_traffic_received_bytes", "system_network_internode_recv_bytes_total"];
    out.counter(names, "Bytes of messages from other nodes.", totals.received_bytes);
}

pub(super) fn write_repairs(out: &mut Samples<'_>, totals: &Totals, now_unix_ms: u64) {
    if let Some(last) = totals.last_repair_unix_ms {
        let nanoseconds = now_unix_ms.saturating_sub(last).saturating_mul(1_000_000);
        out.gauge(["heal_time_last_activity_nano_seconds", ""], "Time since the last repair.", nanoseconds);
    }
    let mut out = out.with(["type"; 2], "object");
    let attempts = totals.repairs_done + totals.repairs_failed;
    out.counter(["heal_objects_total", ""], "Attempts to repair a part.", attempts);
    out.counter(["heal_objects_heal_total", ""], "Parts that were repaired.", totals.repairs_done);
    out.counter(
        ["heal_objects_errors_total", ""],
        "Failed attempts to repair a part.",
        totals.repairs_failed,
    );
}
