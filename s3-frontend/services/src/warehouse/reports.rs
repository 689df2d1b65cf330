//! Reports the sizes of Iceberg catalogs to administrators and in metrics.

use buckets_admin_api::catalogs::CatalogUsage;
use buckets_engine::api::ObjectError;
use buckets_engine::object::store::Store;
use buckets_s3_core::server::metric_header;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

/// Time limit for listing the catalogs, so that admin requests and metric scrapes do not wait for partitions
/// without a leader.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of buckets in the catalog metrics. The buckets with the largest catalogs are chosen.
const NAMED_MAX: usize = 1000;

/// Returns the size of each non-empty catalog, sorted by bucket name. Fails if a partition does not respond.
pub(crate) async fn usages(store: &Store) -> Result<Vec<CatalogUsage>, ObjectError> {
    let (catalogs, error) = store.list_catalogs().await;
    error.map_or(Ok(()), Err)?;
    let with_names = catalogs.iter().filter(|catalog| catalog.bytes > 0);
    let lengths: BTreeMap<_, _> = with_names.map(|catalog| (catalog.bucket, catalog.bytes)).collect();
    if lengths.is_empty() {
        return Ok(Vec::new());
    }
    let usages = store.buckets().await?.into_iter().filter_map(|bucket| {
        let usage = CatalogUsage { bytes: *lengths.get(&bucket.id)?, bucket: bucket.name.clone() };
        Some(usage)
    });
    Ok(usages.collect())
}

/// Like [`usages`], but fails if the result takes more than a second.
pub(crate) async fn usages_in_time(store: &Store) -> Result<Vec<CatalogUsage>, ObjectError> {
    let late = || Err(ObjectError::Unavailable("some partitions do not answer".into()));
    store.env().timeout(TIMEOUT, Box::pin(usages(store))).await.unwrap_or_else(late)
}

/// Returns the catalog sizes in Prometheus' text format, or an empty string if they cannot be listed in time.
/// The values cover the whole deployment, not only this node.
pub(crate) async fn metrics(store: &Store) -> String {
    const NAME: &str = "buckets_bucket_catalog_bytes";
    let mut out = String::new();
    let Ok(mut usages) = usages_in_time(store).await else { return out };
    usages.sort_by_key(|usage| Reverse(usage.bytes));
    let help = "Length of the Iceberg catalog of a bucket. From 1 MiB on, it takes no new names.";
    metric_header(&mut out, NAME, help, "gauge");
    for CatalogUsage { bucket, bytes, .. } in usages.iter().take(NAMED_MAX) {
        let _ = writeln!(out, "{NAME}{{bucket=\"{bucket}\"}} {bytes}");
    }
    out
}
