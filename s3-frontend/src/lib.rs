//! The S3 interface of a node, re-exported under names that are stable across releases.
//!
//! The request path is in `buckets-s3-core`. The admin APIs, batch jobs, replication and sites are in
//! `buckets-s3-services`.

#[cfg(feature = "bench")]
pub use buckets_s3_core::bench;
#[cfg(feature = "fuzz")]
pub use buckets_s3_core::fuzz;
pub use buckets_s3_core::protocol::s3::auth::metrics_token;
pub use buckets_s3_core::protocol::s3::names::is_bucket_name;
pub use buckets_s3_core::server::{op::setting_checks, unfinished_buckets};
pub use buckets_s3_core::{Network, outgoing, parse_lifecycle_xml, write_lifecycle_xml};
pub use buckets_s3_services::{MinioKeys, TargetKind};
pub use buckets_s3_services::{
    backup_format, declared_format, decrypt_minio_answer, encrypt_minio_request, minio_format, setting_list,
    terminal_text,
};

/// The S3 server of one core, and its options.
pub mod server {
    pub use buckets_s3_core::server::event_targets::TargetAddress;
    pub use buckets_s3_core::server::telemetry::tally::{RequestCounts, RequestFigures};
    pub use buckets_s3_core::server::{
        AuditEntries, AuditEntry, AuditLog, AuditScope, Compatibility, ConsoleFiles, Delivered, EventTarget,
        EventTargets, HttpClient, HttpRequest, HttpResponse, Limits, Metrics, NodeAdmin, NodeUrl, NodeUsage,
        Options, Process, Redirects, Replication, ReplicationTarget, RequestKind, RootKey, Serves, Spans,
        Trace, Undelivered, duration_bounds, metric_header, operation_actions,
    };
    pub use buckets_s3_core::server::{Balancer, ConsoleAddress, MetricsAccess, MinioOptions};
    pub use buckets_s3_services::{Server, answer_verification, decrypt_new_disk_settings};
}
