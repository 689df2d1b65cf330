//! The series about the storage usage of buckets.

use super::page::Samples;
use buckets_admin_api::Quota;
use buckets_engine::api::{BucketDocument, BucketInfo, Usage, Versioning};
use buckets_engine::object::store::Store;
use futures::{StreamExt, stream};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// Only this many buckets, the largest ones, get their own series.
const BUCKETS_MAX: usize = 1000;
const QUOTAS_AT_ONCE: usize = 16;
/// How long loading the quotas may take, for example while the root group has no leader.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct BucketUsage {
    bucket: Arc<BucketInfo>,
    usage: Usage,
    quota_bytes: Option<u64>,
}

impl BucketUsage {
    /// Returns the number of versions as MinIO counts them: objects in a bucket that never had versioning do
    /// not count as versions.
    fn versions(&self) -> u64 {
        match self.bucket.settings.versioning {
            Versioning::Off => 0,
            _ => self.usage.objects + self.usage.noncurrent_versions,
        }
    }
}

/// Prepares `buckets` for their series. With `by_name`, the buckets are sorted largest first and the quotas of
/// the largest are loaded, for [`write_buckets`].
pub(super) async fn collect(
    store: &Store,
    buckets: &[(Arc<BucketInfo>, Usage)],
    by_name: bool,
) -> Vec<BucketUsage> {
    let mut buckets: Vec<BucketUsage> = buckets
        .iter()
        .map(|(bucket, usage)| BucketUsage { bucket: bucket.clone(), usage: *usage, quota_bytes: None })
        .collect();
    if by_name {
        buckets.sort_by_key(|bucket| Reverse(bucket.usage.bytes));
        let largest = stream::iter(buckets.iter_mut().take(BUCKETS_MAX));
        let read = largest.for_each_concurrent(QUOTAS_AT_ONCE, |usage| async move {
            usage.quota_bytes = quota_bytes(store, &usage.bucket).await;
        });
        store.env().timeout(TIMEOUT, Box::pin(read)).await;
    }
    buckets
}

async fn quota_bytes(store: &Store, bucket: &BucketInfo) -> Option<u64> {
    bucket.document(BucketDocument::Quota)?;
    let text = store.document(&bucket.name, BucketDocument::Quota).await.ok()??;
    serde_json::from_slice::<Quota>(&text).ok()?.bytes
}

pub(super) fn write_sums(out: &mut Samples<'_>, buckets: &[BucketUsage], age: Duration) {
    let sum = |of: fn(&BucketUsage) -> u64| buckets.iter().map(of).sum::<u64>();
    out.gauge(["cluster_bucket_total", "cluster_usage_objects_buckets_count"], "Buckets.", buckets.len());
    let names = ["cluster_usage_total_bytes", "cluster_usage_objects_total_bytes"];
    out.gauge(names, "Length of all objects and versions.", sum(|bucket| bucket.usage.bytes));
    let names = ["cluster_usage_object_total", "cluster_usage_objects_count"];
    out.gauge(names, "Current objects.", sum(|bucket| bucket.usage.objects));
    let names = ["cluster_usage_version_total", "cluster_usage_objects_versions_count"];
    out.gauge(names, "Versions and delete markers.", sum(BucketUsage::versions));
    out.gauge(["usage_last_activity_nano_seconds", ""], "Age of the usage.", age.as_nanos());
    out.gauge(
        ["", "cluster_usage_objects_since_last_update_seconds"],
        "Age of the usage.",
        age.as_secs_f64(),
    );
}

pub(super) fn write_buckets(out: &mut Samples<'_>, buckets: &[BucketUsage], age: Duration) {
    out.gauge(["bucket_usage_last_activity_nano_seconds", ""], "Age of the usage.", age.as_nanos());
    out.gauge(
        ["", "cluster_usage_buckets_since_last_update_seconds"],
        "Age of the usage.",
        age.as_secs_f64(),
    );
    for one in buckets.iter().take(BUCKETS_MAX) {
        let mut out = out.with(["bucket"; 2], &one.bucket.name);
        let names = ["bucket_usage_total_bytes", "cluster_usage_buckets_total_bytes"];
        out.gauge(names, "Length of all objects and versions.", one.usage.bytes);
        let names = ["bucket_usage_object_total", "cluster_usage_buckets_objects_count"];
        out.gauge(names, "Current objects.", one.usage.objects);
        let names = ["bucket_usage_version_total", "cluster_usage_buckets_versions_count"];
        out.gauge(names, "Versions and delete markers.", one.versions());
        if let Some(quota) = one.quota_bytes {
            out.gauge(
                ["bucket_quota_total_bytes", "cluster_usage_buckets_quota_total_bytes"],
                "Quota.",
                quota,
            );
        }
    }
}
