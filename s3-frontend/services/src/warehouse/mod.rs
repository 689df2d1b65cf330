//! How the Iceberg catalog of a bucket is stored: as one hidden object, and as a [copy] in the bucket.
//!
//! What must hold:
//! - Only the hidden object decides. The copy is believed only when an administrator restores it.
//! - A copy without a catalog is an error, and never an empty catalog: clients would create their tables again.

pub(crate) mod copy;
mod refusals;
pub(crate) mod reports;
mod restore;
mod worker;

pub(crate) use copy::COPY_KEY;
pub(crate) use refusals::{check_bucket, check_has_none, check_lifecycle, check_place};
pub(crate) use restore::restore;
pub(crate) use worker::maintain_catalogs;

use buckets_engine::api::{BucketInfo, ObjectError};
use buckets_engine::object::catalogs::{CatalogRead, CatalogVersion, Swap};
use buckets_iceberg::{Catalog, Entry, METADATA_BYTES_MAX};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::op::as_caller::read_whole;
use buckets_s3_core::server::services::catalog::compute;
use bytes::Bytes;

/// The current catalog of a bucket, unless it is the version `cached`. One without bytes has no namespaces.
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
    // Another request may have created both meanwhile.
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

/// The current catalog, for what is too rare to keep it.
pub(crate) async fn current(shared: &Shared, bucket: &BucketInfo) -> S3Result<Catalog> {
    match read(shared, bucket, None).await? {
        CatalogRead::Changed(_, bytes) => parse(&bytes),
        CatalogRead::Absent | CatalogRead::Unchanged => Ok(Catalog::default()),
    }
}

fn parse(bytes: &[u8]) -> S3Result<Catalog> {
    if bytes.is_empty() {
        return Ok(Catalog::default());
    }
    Catalog::parse(bytes).map_err(|error| Code::InternalError.with_message(error.to_string()))
}

/// Reads the metadata file of a table, and gives it to `work`. `None` if it is missing or was changed.
pub(crate) async fn read_file<T: Send + 'static>(
    shared: &Shared,
    bucket: &BucketInfo,
    entry: &Entry,
    work: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> S3Result<Option<T>> {
    let object = match shared.store.only(bucket.id).open(&bucket.name, &entry.file, None).await {
        Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => return Ok(None),
        opened => opened?,
    };
    let bytes = match read_whole(object, METADATA_BYTES_MAX as u64).await {
        Err(error) if error.code == Code::EntityTooLarge => return Ok(None),
        bytes => bytes?,
    };
    let entry = entry.clone();
    compute(shared, bytes.len(), move || entry.matches(&bytes).then(|| work(&bytes))).await
}

/// Writes the catalog of a bucket, if it is still the version `replaces`. `next` has no bytes if the last namespace goes.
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
        // The client may try to remove the bucket next. If this fails, the worker repeats it.
        drop(Box::pin(copy::update(shared, bucket)).await);
    }
    swap
}

/// The error for a metadata file that is missing, or is not what the catalog has committed.
pub(crate) fn damaged_file(bucket: &str, key: &str) -> S3Error {
    Code::InvalidBucketState.with_message(format!(
        "The metadata file {key} is missing or was changed. Put it back, drop the table, or go back to a copy of the catalog with `bucketsctl \
         catalog restore {bucket}`."
    ))
}
