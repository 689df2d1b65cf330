//! Drops tables, views and namespaces from a catalog for an administrator, regardless of who created them. No
//! file of a table is deleted.

use super::error::CatalogError;
use super::group_commit;
use buckets_admin_api::catalogs::{CatalogDrop, DroppedNames};
use buckets_engine::api::BucketInfo;
use buckets_engine::object::catalogs::{CatalogRead, Swap};
use buckets_iceberg::{Author, Catalog, Change, Namespace, Replacement};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::services::catalog::compute;
use bytes::Bytes;

/// Maximum number of attempts for a drop while clients keep changing the names that it drops.
const ATTEMPTS_MAX: usize = 20;

pub(crate) async fn drop_names(
    shared: &Shared,
    bucket: &BucketInfo,
    what: &CatalogDrop,
) -> S3Result<DroppedNames> {
    for _ in 0..ATTEMPTS_MAX {
        let dropped = match what {
            CatalogDrop::Table(name) => drop_table(shared, bucket, name).await?,
            CatalogDrop::Namespace(name) => drop_namespace(shared, bucket, name).await?,
            CatalogDrop::All => drop_all(shared, bucket).await?,
        };
        if let Some(dropped) = dropped {
            return Ok(dropped);
        }
    }
    Err(Code::SlowDown.with_message("Clients keep changing the catalog. Stop the writers, and try again."))
}

async fn drop_table(shared: &Shared, bucket: &BucketInfo, wanted: &str) -> S3Result<Option<DroppedNames>> {
    let catalog = group_commit::current(shared, bucket).await?;
    let candidates = catalog.entries().map(|(name, entry)| {
        ([name.namespace.levels(), std::slice::from_ref(&name.name)].concat(), (name, entry))
    });
    let (name, entry) = find("table or view", wanted, candidates)?;
    let change = Change::Replace(vec![Replacement::new(name.clone(), Some(entry.clone()), None)]);
    commit(shared, bucket, change, counts(0, 1)).await
}

async fn drop_namespace(
    shared: &Shared,
    bucket: &BucketInfo,
    wanted: &str,
) -> S3Result<Option<DroppedNames>> {
    let catalog = group_commit::current(shared, bucket).await?;
    let candidates = catalog.namespaces().map(|(namespace, _)| (namespace.levels().to_vec(), namespace));
    let namespace = find("namespace", wanted, candidates)?;
    let is_inside = |other: &Namespace| other.levels().starts_with(namespace.levels());
    let dropped = counts(
        catalog.namespaces().filter(|(other, _)| is_inside(other)).count(),
        catalog.entries().filter(|(name, _)| is_inside(&name.namespace)).count(),
    );
    commit(shared, bucket, Change::DropNamespaceWithContents(namespace.clone()), dropped).await
}

/// Drops everything in the catalog. This also works for a catalog that cannot be parsed.
async fn drop_all(shared: &Shared, bucket: &BucketInfo) -> S3Result<Option<DroppedNames>> {
    let CatalogRead::Changed(version, stored) = super::read(shared, bucket, None).await? else {
        return Ok(Some(counts(0, 0)));
    };
    let count = |catalog: Catalog| counts(catalog.namespaces().count(), catalog.entries().count());
    let dropped =
        compute(shared, stored.len(), move || Catalog::parse(&stored).map(count).unwrap_or_default()).await?;
    match super::swap(shared, bucket, Some(version), Bytes::new()).await {
        Swap::Committed(_) => Ok(Some(dropped)),
        Swap::Lost => Ok(None),
        Swap::Refused(error) => Err(error.into()),
        Swap::Unknown => Err(unknown_outcome()),
    }
}

/// Finds the only candidate whose name levels match `wanted`, which is either the levels joined with dots or
/// a JSON list of them.
fn find<T>(noun: &str, wanted: &str, candidates: impl Iterator<Item = (Vec<String>, T)>) -> S3Result<T> {
    let listed: Option<Vec<String>> = serde_json::from_str(wanted).ok();
    let is_wanted = |levels: &Vec<String>| {
        listed.as_ref().map_or_else(|| levels.join(".") == wanted, |listed| listed == levels)
    };
    let mut found = candidates.filter(|(levels, _)| is_wanted(levels));
    match (found.next(), found.next()) {
        (Some((_, only)), None) => Ok(only),
        (Some((levels, _)), Some(_)) => Err(Code::InvalidRequest.with_message(format!(
            "More than one {noun} is called {wanted}. Give the name as a JSON list, such as {}.",
            serde_json::Value::from(levels)
        ))),
        (None, _) => Err(Code::NoSuchKey.with_message(format!("The catalog has no {noun} {wanted}."))),
    }
}

/// Commits a drop. Returns `None` if a client has changed the dropped name in the meantime.
async fn commit(
    shared: &Shared,
    bucket: &BucketInfo,
    change: Change,
    dropped: DroppedNames,
) -> S3Result<Option<DroppedNames>> {
    match group_commit::change(shared, bucket, change, Author::of_whole_bucket()).await {
        Ok(()) => Ok(Some(dropped)),
        Err(error) if error.is_stale() => Ok(None),
        Err(error) if error.may_be_committed() => Err(unknown_outcome()),
        Err(CatalogError { status: 500.., message, .. }) => {
            Err(Code::ServiceUnavailable.with_message(message))
        }
        Err(error) => Err(Code::InvalidBucketState.with_message(error.message)),
    }
}

fn counts(namespaces: usize, tables: usize) -> DroppedNames {
    DroppedNames { namespaces, tables }
}

fn unknown_outcome() -> S3Error {
    Code::ServiceUnavailable
        .with_message("It is not known whether the names were dropped. Repeat the command.")
}
