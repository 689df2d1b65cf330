//! Restores the catalog of a bucket from a copy.
//!
//! What must hold:
//! - A copy in the bucket is not trusted, because anybody who may write to the bucket can write one. A table
//!   is restored only if its metadata file is valid, matches the hash in the copy, and lies in this bucket.
//! - A forged copy must not make a purge delete a folder that the table does not own, and must not hide a
//!   path that the table's metadata names. Additional paths in a copy do no harm, because vended credentials
//!   never exceed the permissions of their caller.

use super::files::{self, Purpose};
use super::uuid_mark::is_marked;
use super::{COPY_KEY, check_bucket, check_place, copy, parse};
use buckets_admin_api::catalogs::{CatalogRestore, CopySource, RestoredCatalog};
use buckets_engine::api::{BucketInfo, ObjectError, VersionId};
use buckets_engine::object::catalogs::{CATALOG_BYTES_MAX, CatalogRead, Swap};
use buckets_iceberg::{Catalog, Entry, MetadataFile, Places};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::op::as_caller::read_whole;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};

/// Number of metadata files that are checked concurrently. Each file is held in memory in full.
const CHECKED_AT_ONCE: usize = 4;
/// Maximum number of tables that an error message lists.
const NAMED_MAX: usize = 5;

fn refused(why: impl Into<String>) -> S3Error {
    Code::InvalidBucketState.with_message(why.into())
}

pub(crate) async fn restore(
    shared: &Shared,
    bucket: &BucketInfo,
    request: CatalogRestore,
) -> S3Result<RestoredCatalog> {
    check_bucket(shared, bucket)?;
    let (version, present) = match shared.store.read_catalog(bucket.id, None).await? {
        // A catalog that cannot be parsed is not an error, so that a restore can replace it.
        CatalogRead::Changed(version, bytes) => (Some(version), parse(&bytes).ok()),
        CatalogRead::Absent | CatalogRead::Unchanged => (None, Some(Catalog::default())),
    };
    // A copy that is sent as text in the request is trusted. Its sender may delete all objects anyway. The
    // text in a backup comes from the hidden catalog object, not from the copy that clients can overwrite.
    let is_from_sender = matches!(request.from, CopySource::Text(_));
    let text = read_copy(shared, bucket, request.from).await?;
    let mut catalog =
        Catalog::parse(&text).map_err(|error| refused(format!("The copy is not valid. {error}")))?;
    if version.is_none() && !request.replaces {
        check_no_later_copy(shared, bucket, &catalog).await?;
    }
    let skipped = check_entries(shared, bucket, &mut catalog, present.as_ref(), is_from_sender).await?;
    if !skipped.is_empty() && !request.skips_damaged {
        return Err(refused(format!(
            "Tables that cannot be restored: {}. {} Choose another copy, or add --skip-damaged.",
            skipped.len(),
            skipped[..skipped.len().min(NAMED_MAX)].join(" ")
        )));
    }
    let mut restored = RestoredCatalog {
        namespaces: catalog.namespaces().count(),
        tables: catalog.entries().count(),
        skipped,
        ..RestoredCatalog::default()
    };
    let present_counter = present.as_ref().map_or(0, Catalog::counter);
    // The new counter also exceeds the copy's counter, so that a later state always has a higher counter.
    let next_counter = present_counter.max(catalog.counter()).wrapping_add(1);
    catalog.set_counter(present_counter);
    if present.as_ref() == Some(&catalog) {
        return Ok(restored);
    }
    if !request.replaces && !present.is_some_and(|present| present.is_empty()) {
        return Err(refused(
            "The bucket has a catalog that differs from the copy. To discard the catalog's later commits and tables, add --replace.",
        ));
    }
    catalog.set_counter(next_counter);
    let next = if catalog.is_empty() { Bytes::new() } else { catalog.to_bytes().into() };
    match shared.store.swap_catalog(bucket.id, version, next).await {
        Swap::Committed(_) => {}
        Swap::Lost => {
            return Err(refused(
                "A client has changed the catalog meanwhile. Stop the writers, and try again.",
            ));
        }
        Swap::Refused(error) => return Err(error.into()),
        Swap::Unknown => {
            let why = "It is not known whether the catalog was restored. Repeat the command.";
            return Err(Code::ServiceUnavailable.with_message(why));
        }
    }
    // If updating the copy fails, the background worker repeats it.
    drop(copy::update(shared, bucket).await);
    restored.changed = true;
    Ok(restored)
}

/// Fails if the bucket's own copy is newer than `restored`. After the catalog was lost, that copy is the only
/// record of the commits since the backup, and a restore would overwrite it.
async fn check_no_later_copy(shared: &Shared, bucket: &BucketInfo, restored: &Catalog) -> S3Result<()> {
    let present = copy::find(shared, bucket).await?;
    if !present.is_some_and(|found| found.size <= CATALOG_BYTES_MAX as u64 && copy::is_own(bucket, &found)) {
        return Ok(());
    }
    let text = read_copy(shared, bucket, CopySource::default()).await?;
    if Catalog::parse(&text).is_ok_and(|own| own.counter() > restored.counter()) {
        return Err(refused(format!(
            "The bucket has a later copy of its catalog. Restore it with `bucketsctl catalog restore {}`, or delete {COPY_KEY} to discard it.",
            bucket.name
        )));
    }
    Ok(())
}

async fn read_copy(shared: &Shared, bucket: &BucketInfo, from: CopySource) -> S3Result<Vec<u8>> {
    let store = shared.store.only(bucket.id);
    let (epoch, version) = match from {
        CopySource::Text(text) => return Ok(text.into_bytes()),
        CopySource::Snapshot(name) => (Some(store.snapshot_named(&bucket.name, &name).await?.epoch), None),
        CopySource::Version(id) => {
            let invalid = || Code::InvalidRequest.with_message("The given value is not the id of a version.");
            (None, Some(VersionId::parse(&id).ok_or_else(invalid)?))
        }
        _ => (None, None),
    };
    match store.at(epoch).open(&bucket.name, COPY_KEY, version).await {
        Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
            Err(Code::NoSuchKey
                .with_message(format!("There is no such copy: the object {COPY_KEY} is missing.")))
        }
        opened => read_whole(opened?, CATALOG_BYTES_MAX as u64).await,
    }
}

/// Corrects the entries of a copy, and removes those that cannot be restored. Returns a sentence about each removed table.
async fn check_entries(
    shared: &Shared,
    bucket: &BucketInfo,
    catalog: &mut Catalog,
    present: Option<&Catalog>,
    is_from_sender: bool,
) -> S3Result<Vec<String>> {
    let checks = stream::iter(catalog.entries()).map(async |(name, entry)| {
        let is_believed = is_from_sender || present.is_some_and(|present| present.entry(name) == Some(entry));
        let places = check_file(shared, bucket, entry).await?;
        let checked = places.map(|places| {
            let mut entry = entry.clone();
            if !is_believed && entry.knows_paths() {
                entry.learn_paths(&places);
            }
            entry.was_empty &= is_believed || is_marked(shared, bucket, &entry.folder, places.uuid);
            entry
        });
        if let Ok(entry) = &checked {
            check_place(shared, bucket, entry).await?;
        }
        S3Result::Ok((name.clone(), checked))
    });
    let checked: Vec<_> = checks.buffered(CHECKED_AT_ONCE).try_collect().await?;
    let mut sentences = Vec::new();
    for (name, entry) in checked {
        let entry = entry.inspect_err(|why| sentences.push(format!("{name}: {why}"))).ok();
        catalog
            .correct_entry(&name, entry)
            .map_err(|error| refused(format!("The copy is not valid. {error}")))?;
    }
    Ok(sentences)
}

/// Checks a table's metadata file. Returns the locations of the table's files, or a sentence that explains
/// why the table cannot be restored.
async fn check_file(shared: &Shared, bucket: &BucketInfo, entry: &Entry) -> S3Result<Result<Places, String>> {
    let Some(file) = files::read_of_entry(shared, bucket, entry, Purpose::PARSE_ALONE).await? else {
        return Ok(Err(format!("Its metadata file {} is missing or was changed.", entry.file)));
    };
    let bucket = bucket.name.clone();
    let named = entry.clone();
    let check = move |content: &MetadataFile| {
        let found = Entry::of_unpacked(named.kind, &bucket, &named.file, content)
            .map_err(|error| error.to_string())?;
        if found.folder != named.folder {
            return Err(format!("Its metadata file names the folder {}.", found.folder));
        }
        if named.is_chosen() && !found.is_chosen() {
            return Err("The copy is wrong about who has chosen its folder.".to_owned());
        }
        Places::of(&bucket, &content.json).map_err(|error| error.to_string())
    };
    Ok(file.work(shared, check).await?.0)
}
