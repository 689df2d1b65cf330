//! Loads, registers, renames and drops tables and views. None of these writes a metadata file.

use super::credentials;
use super::error::{CatalogError, CatalogResult};
use super::scope::Scope;
use buckets_engine::api::{ListEntry, ListRequest};
use buckets_iceberg::{Catalog, Change, Entry, Kind, Name, Namespace, Registration, Replacement};
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::response::Response;
use buckets_s3_core::server::services::catalog::compute;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;

/// Keys that a purge lists at a time, and deletes at a time.
const PURGE_PAGE_KEYS: usize = 1000;
const PURGE_DELETES_MAX: usize = 32;

pub(super) async fn load(scope: &Scope<'_>, kind: Kind, name: &Name) -> CatalogResult<Response> {
    let load = async |catalog: &Catalog| {
        let entry = scope.reveal(name, catalog.require(kind, name)).await?;
        let file = scope.read_metadata(name, entry, 0).await?;
        let fields = credentials::fields(scope, name, entry).await?;
        Ok(scope.answer_with_metadata(Some(&entry.file), &file.bytes, fields))
    };
    scope.with_catalog(load).await
}

pub(super) async fn register(
    scope: &Scope<'_>,
    kind: Kind,
    namespace: Namespace,
    body: &[u8],
) -> CatalogResult<Response> {
    scope.check_namespace(Operation::PutObject, &namespace).await?;
    scope.check_bucket()?;
    let bucket = scope.bucket.name.clone();
    let registration =
        scope.parse(body, move |body| Registration::parse(kind, &bucket, namespace, body)).await?;
    let Registration { name, file: key, overwrites, .. } = &registration;
    scope.call.note_details(|| json!({ "name": name.to_string(), "file": key }));
    let register = async |catalog: &Catalog| {
        let old = catalog.require(kind, name).ok().filter(|_| *overwrites);
        match old {
            Some(old) => scope.check_table(Operation::DeleteObject, &old.folder).await?,
            None => catalog.check_vacant(kind, name)?,
        }
        let file = scope.read(key, 0).await.map_err(|error| match error.code {
            Code::NoSuchKey => CatalogError::invalid(format!("There is no file {}.", scope.location(key))),
            _ => error.into(),
        })?;
        let bucket = scope.bucket.name.clone();
        let key = key.clone();
        let file_bytes = file.bytes.len();
        let check = move || Entry::of_file(kind, &bucket, &key, &file.bytes).map(|entry| (entry, file));
        let (entry, file) = compute(scope.call, file_bytes, check).await??;
        scope.check_new_place(&entry).await?;
        let fields = credentials::fields(scope, name, &entry).await?;
        scope
            .change(Change::Replace(vec![Replacement::new(name.clone(), old.cloned(), Some(entry.clone()))]))
            .await?;
        Ok(scope.answer_with_metadata(Some(&entry.file), &file.bytes, fields))
    };
    scope.with_catalog(register).await
}

pub(super) async fn rename(scope: &Scope<'_>, kind: Kind, body: &[u8]) -> CatalogResult<Response> {
    let (from, to) = scope.parse(body, Change::parse_rename).await?;
    scope.call.note_details(|| json!({ "name": from.to_string(), "newName": to.to_string() }));
    scope.check_namespace(Operation::PutObject, &to.namespace).await?;
    scope.check_bucket()?;
    let rename = async |catalog: &Catalog| {
        let entry = scope.reveal(&from, catalog.require(kind, &from)).await?;
        scope.check_table(Operation::DeleteObject, &entry.folder).await?;
        scope.change(catalog.rename(kind, &from, &to)?).await
    };
    scope.with_catalog(rename).await?;
    Ok(scope.call.empty(204))
}

pub(super) async fn drop(scope: &Scope<'_>, kind: Kind, name: &Name) -> CatalogResult<Response> {
    // Python writes `True`.
    let purges =
        scope.call.query("purgeRequested").map_or(Ok(false), |text| text.to_ascii_lowercase().parse());
    let purges = purges.map_err(|_| CatalogError::invalid("purgeRequested must be true or false."))?
        && kind == Kind::Table;
    scope.call.note_details(|| json!({ "purge": purges }));
    let remove = async |catalog: &Catalog| {
        let entry = scope.reveal(name, catalog.require(kind, name)).await?;
        scope.check_table(Operation::DeleteObject, &entry.folder).await?;
        let prefix = format!("{}/", entry.folder);
        if purges {
            scope.check(Operation::ListObjectsV2, &prefix).await?;
            scope.check(Operation::DeleteObject, &prefix).await?;
            scope.change(catalog.purge(name)?).await?;
        } else {
            scope
                .change(Change::Replace(vec![Replacement::new(name.clone(), Some(entry.clone()), None)]))
                .await?;
        }
        Ok(prefix)
    };
    let prefix = scope.with_catalog(remove).await?;
    if purges && let Err(error) = delete_all(scope, &prefix).await {
        let location = scope.location(&prefix);
        return Err(CatalogError::internal(format!(
            "{name} is dropped, but files remain in {location}: {}",
            error.message
        )));
    }
    Ok(scope.call.empty(204))
}

/// Deletes only keys that were listed while no table used the folder. So a new table keeps the new keys that it gets after its creation.
async fn delete_all(scope: &Scope<'_>, prefix: &str) -> CatalogResult<()> {
    let as_caller = scope.as_caller().logged();
    let bucket = &scope.bucket.name;
    let mut after = None;
    loop {
        let request = ListRequest {
            prefix: prefix.to_owned(),
            after,
            max_keys: PURGE_PAGE_KEYS,
            ..ListRequest::default()
        };
        let page = as_caller.list(bucket, request).await?;
        if let Some(user) = scope.catalog().await?.users_of(prefix.trim_end_matches('/')).next() {
            return Err(CatalogError::invalid(format!("{user} uses this folder now.")));
        }
        let deletions = page.entries.iter().filter_map(|entry| match entry {
            ListEntry::Object(object) => Some(as_caller.delete(bucket, &object.key)),
            ListEntry::Prefix(_) => None,
        });
        stream::iter(deletions).buffer_unordered(PURGE_DELETES_MAX).try_collect::<()>().await?;
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}
