//! What cannot be combined with a catalog. Whichever of the two comes second is refused.

use super::COPY_KEY;
use buckets_engine::api::{BucketDocument, BucketInfo, ObjectError};
use buckets_engine::lifecycle::{Lifecycle, LifecycleRule};
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::Shared;

/// Fails unless the bucket may have a catalog. Only drops need not ask.
pub(crate) fn check_bucket(shared: &Shared, bucket: &BucketInfo) -> S3Result<()> {
    Ok(shared.store.check_may_have_catalog(bucket)?)
}

/// Fails unless a table or a view may have its files in this folder.
pub(crate) async fn check_folder(shared: &Shared, bucket: &BucketInfo, folder: &str) -> S3Result<()> {
    let folder = folder.trim_end_matches('/');
    if folder.is_empty() || COPY_KEY.starts_with(&format!("{folder}/")) {
        let why =
            format!("The folder of a table must not contain {COPY_KEY}, which is the copy of the catalog.");
        return Err(Code::InvalidBucketState.with_message(why));
    }
    if bucket.settings.lifecycle.is_none() {
        return Ok(());
    }
    let text = shared.store.only(bucket.id).document(&bucket.name, BucketDocument::Lifecycle).await?;
    let rules = text.map(|text| Lifecycle::of_text(&text)).transpose().map_err(ObjectError::Internal)?;
    match rules.as_ref().and_then(|rules| expiring_rule(rules, folder)) {
        Some(rule) => Err(Code::InvalidBucketState.with_message(format!(
            "The lifecycle rule {:?} expires current objects in {folder}/, and would delete files that the table needs. Give the rule a prefix \
             outside this folder.",
            rule.id
        ))),
        None => Ok(()),
    }
}

/// A rule that may expire current objects in a folder.
fn expiring_rule<'a>(rules: &'a Lifecycle, folder: &str) -> Option<&'a LifecycleRule> {
    let folder = format!("{folder}/");
    rules.rules.iter().find(|rule| {
        let prefix = rule.filter.prefix.as_deref().unwrap_or_default();
        let expires = rule.expiration.is_some_and(|when| when.days.is_some() || when.date.is_some());
        rule.is_enabled && expires && (folder.starts_with(prefix) || prefix.starts_with(&folder))
    })
}

/// Fails with `Conflict` if any bucket has a catalog with names, so that this deployment cannot become a site.
pub(crate) async fn check_has_none(shared: &Shared) -> Result<(), ObjectError> {
    let (catalogs, error) = shared.store.list_catalogs().await;
    error.map_or(Ok(()), Err)?;
    let buckets = shared.store.buckets().await?;
    let has_names =
        |bucket: &BucketInfo| catalogs.iter().any(|found| found.bucket == bucket.id && found.bytes > 0);
    match buckets.iter().find(|bucket| has_names(bucket)) {
        Some(bucket) => Err(ObjectError::Conflict(format!(
            "the bucket {} has an Iceberg catalog, whose commits each site would decide alone: drop its namespaces, or use bucket replication",
            bucket.name
        ))),
        None => Ok(()),
    }
}
