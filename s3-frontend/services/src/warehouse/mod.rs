//! Reads, [changes](group_commit) and stores the Iceberg catalog of a bucket. The catalog is stored as one hidden
//! object, and as a [copy] in the bucket.
//!
//! What must hold:
//! - Only the hidden object is authoritative. The copy is trusted only when an administrator restores it.
//! - If a bucket has a copy but no hidden object, reading the catalog fails. The catalog must not be reported
//!   as empty, because clients would create their tables again.

pub(crate) mod copy;
mod dropping;
pub(crate) mod error;
pub(crate) mod files;
pub(crate) mod group_commit;
mod refusals;
pub(crate) mod reports;
mod restore;
pub(crate) mod table_turns;
pub(crate) mod uuid_mark;
mod worker;

pub(crate) use copy::COPY_KEY;
pub(crate) use dropping::drop_names;
pub(crate) use refusals::{check_bucket, check_has_none, check_lifecycle, check_place};
pub(crate) use restore::restore;
pub(crate) use worker::maintain_catalogs;

use buckets_engine::api::BucketInfo;
use buckets_engine::object::catalogs::{CatalogRead, CatalogVersion, Swap};
use buckets_iceberg::Catalog;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::Shared;
use bytes::Bytes;

/// Reads the current catalog of a bucket, unless the catalog's version still equals `cached`. A catalog of
/// zero bytes has no namespaces. Fails if the bucket has a copy of a catalog, but no catalog.
pub(crate) async fn read(
    shared: &Shared,
    bucket: &BucketInfo,
    cached: Option<CatalogVersion>,
) -> S3Result<CatalogRead> {
    let found = shared.store.read_catalog(bucket.id, cached).await?;
    if !matches!(found, CatalogRead::Absent) {
        return Ok(found);
    }
    if bucket.settings.gateway().is_some() || copy::find(shared, bucket).await?.is_none() {
        return Ok(CatalogRead::Absent);
    }
    // Read the catalog again, because another request may have created the catalog and its copy in the
    // meantime.
    match shared.store.read_catalog(bucket.id, None).await? {
        CatalogRead::Absent => {
            check_bucket(shared, bucket)?;
            Err(Code::InvalidBucketState.with_message(format!(
                "The bucket {0} has a copy of a catalog, but no catalog. Run `bucketsctl catalog restore {0}`, or delete {COPY_KEY} to begin anew.",
                bucket.name
            )))
        }
        found => Ok(found),
    }
}

fn parse(bytes: &[u8]) -> S3Result<Catalog> {
    if bytes.is_empty() {
        return Ok(Catalog::default());
    }
    Catalog::parse(bytes).map_err(|error| Code::InternalError.with_message(error.to_string()))
}

/// Writes the catalog of a bucket if its version is still `replaces`. `next` is empty if the last namespace
/// is being removed.
pub(crate) async fn swap(
    shared: &Shared,
    bucket: &BucketInfo,
    replaces: Option<CatalogVersion>,
    next: Bytes,
) -> Swap {
    let is_first_or_last = replaces.is_none_or(|replaced| replaced.is_empty()) || next.is_empty();
    let swap = shared.store.swap_catalog(bucket.id, replaces, next).await;
    match swap {
        Swap::Committed(_) => shared.counters().catalog_writes_total.add(1),
        Swap::Lost => shared.counters().catalog_lost_writes_total.add(1),
        Swap::Unknown => shared.counters().catalog_unknown_writes_total.add(1),
        Swap::Refused(_) => {}
    }
    if is_first_or_last && matches!(swap, Swap::Committed(_)) {
        // Create or delete the catalog's copy in the bucket at once. After dropping the last namespace, the
        // client may try to remove the bucket, which must be empty for that. If the update fails, the
        // background worker repeats it.
        drop(Box::pin(copy::update(shared, bucket)).await);
    }
    swap
}

/// The error for a metadata file that is missing, or differs from what the catalog has committed.
pub(crate) fn damaged_file(bucket: &str, key: &str) -> S3Error {
    Code::InvalidBucketState.with_message(format!(
        "The metadata file {key} is missing or was changed. Put it back, drop the table, or go back to a copy of the catalog with `bucketsctl \
         catalog restore {bucket}`."
    ))
}
