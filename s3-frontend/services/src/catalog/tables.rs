//! Loads, registers, renames and drops tables and views. None of these operations writes a metadata file.

use super::scope::Scope;
use super::{credentials, purge};
use crate::warehouse::error::{CatalogError, CatalogResult};
use crate::warehouse::files::Purpose;
use buckets_iceberg::{
    Catalog, Change, Entry, Kind, MetadataFile, Name, Namespace, Places, Registration, Replacement,
};
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::response::Response;
use serde_json::json;

pub(super) async fn load(scope: &Scope<'_>, kind: Kind, name: &Name) -> CatalogResult<Response> {
    let load = async |catalog: &Catalog| {
        let entry = scope.reveal(name, catalog.require(kind, name)).await?;
        let mut file = scope.read_metadata(name, entry, Purpose::Text).await?;
        let mut entry = entry.clone();
        if credentials::are_wanted(scope, &entry) {
            file = credentials::learn_paths(scope, &mut entry, file).await?;
        }
        let fields = credentials::fields(scope, name, &entry).await?;
        Ok(scope.answer_with_metadata(Some(&entry.file), &file.content.json, fields))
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
        let old = if *overwrites { catalog.require(kind, name).ok() } else { None };
        match old {
            Some(old) => scope.check_table(Operation::DeleteObject, &old.folder).await?,
            None => catalog.check_vacant(kind, name)?,
        }
        let file = scope.read(key, Purpose::PARSE_ALONE).await.map_err(|error| match error.code {
            Code::NoSuchKey => CatalogError::invalid(format!("There is no file {}.", scope.location(key))),
            _ => error.into(),
        })?;
        let bucket = scope.bucket.name.clone();
        let key = key.clone();
        let check = move |content: &MetadataFile| {
            let entry = Entry::of_unpacked(kind, &bucket, &key, content)?;
            Places::of(&bucket, &content.json).map(|places| (entry, places))
        };
        let (checked, file) = file.work(scope.call, check).await?;
        let (mut entry, places) = checked?;
        // The registered file is often an earlier state of the table that it replaces, so that table's paths
        // are kept. Other tables may share the files that it refers to, so the new entry never owns its
        // folder.
        if let Some(old) = old {
            entry.follow(old);
        }
        entry.disown_folder();
        scope.add_paths(&mut entry, &places).await?;
        scope.check_new_place(&entry).await?;
        let fields = credentials::fields(scope, name, &entry).await?;
        let replacement = Replacement::new(name.clone(), old.cloned(), Some(entry.clone()));
        scope.change(Change::Replace(vec![replacement])).await?;
        Ok(scope.answer_with_metadata(Some(&entry.file), &file.content.json, fields))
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
    // The value is parsed case-insensitively, because Python clients send `True`.
    let purges =
        scope.call.query("purgeRequested").map_or(Ok(false), |text| text.to_ascii_lowercase().parse());
    let purges = purges.map_err(|_| CatalogError::invalid("purgeRequested must be true or false."))?
        && kind == Kind::Table;
    scope.call.note_details(|| json!({ "purge": purges }));
    let remove = async |catalog: &Catalog| {
        let entry = scope.reveal(name, catalog.require(kind, name)).await?;
        scope.check_table(Operation::DeleteObject, &entry.folder).await?;
        let mut reason_to_keep = None;
        if purges {
            let prefix = format!("{}/", entry.folder);
            scope.check(Operation::ListObjectsV2, &prefix).await?;
            scope.check(Operation::DeleteObject, &prefix).await?;
            reason_to_keep = purge::reason_to_keep(scope, entry).await?;
        }
        scope
            .change(Change::Replace(vec![Replacement::new(name.clone(), Some(entry.clone()), None)]))
            .await?;
        Ok((entry.clone(), reason_to_keep))
    };
    let (entry, reason_to_keep) = scope.with_catalog(remove).await?;
    if purges {
        Box::pin(purge::purge(scope, name, &entry, reason_to_keep)).await?;
    }
    Ok(scope.call.empty(204))
}
