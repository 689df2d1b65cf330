//! The part of the admin API that shows, restores and drops Iceberg catalogs.
//!
//! What must hold: a caller sees a table only if they may read its metadata file. A restore or a drop needs
//! permissions on all objects of the bucket, because either operation can remove any table.

use super::{AdminResult, read_json};
use crate::warehouse::files::{self, Purpose};
use crate::warehouse::{self, group_commit};
use buckets_admin_api::catalogs::{
    CatalogContents, CatalogDrop, CatalogRestore, CatalogTable, CatalogUsage, CopySource, DroppedNames,
    RestoredCatalog, TableColumn, TableDetails, TableSnapshot,
};
use buckets_engine::object::catalogs::CATALOG_BYTES_MAX;
use buckets_iceberg::{Kind, Summary};
use buckets_policy::Action;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::snapshots::{about, own_bucket};
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;
use std::rc::Rc;

/// The maximum size of a restore request. It is twice the limit for a catalog, because escaping makes the
/// catalog's text longer inside a JSON string.
const RESTORE_BYTES_MAX: usize = 2 * CATALOG_BYTES_MAX;

fn parameter<'a>(call: &Call<'a>, name: &str) -> S3Result<&'a str> {
    let missing = || Code::InvalidRequest.with_message(format!("The parameter `{name}` is missing."));
    call.query(name).filter(|value| !value.is_empty()).ok_or_else(missing)
}

pub(super) async fn list(call: &Call<'_>) -> AdminResult<Vec<CatalogUsage>> {
    call.check_admin(Action::DataUsageInfo)?;
    let mut allowed = Vec::new();
    for usage in warehouse::reports::usages_in_time(&call.store).await? {
        if call.is_admin_on(Action::DataUsageInfo, &usage.bucket).await? {
            allowed.push(usage);
        }
    }
    Ok(allowed)
}

/// Decides which tables of a bucket the caller may see.
struct Reader<'a> {
    call: &'a Call<'a>,
    bucket: Rc<BucketAccess>,
    sees_all: bool,
}

impl<'a> Reader<'a> {
    async fn for_call(call: &'a Call<'a>) -> S3Result<Reader<'a>> {
        call.caller.as_ref().ok_or(Code::AccessDenied)?;
        let name = parameter(call, "bucket")?;
        let bucket = call.bucket_access(name).await?;
        let sees_all = call.is_admin_on(Action::DataUsageInfo, name).await?
            && call.check_all_objects(Action::GetObject, &bucket).is_ok();
        Ok(Reader { call, bucket, sees_all })
    }

    async fn check(&self, key: &str) -> S3Result<()> {
        self.call.env.yield_if_needed().await;
        let subject = Subject { bucket: &self.bucket.info.name, key, version: None, is_new: false };
        if self.sees_all { Ok(()) } else { self.call.check(Action::GetObject, subject).await }
    }
}

pub(super) async fn contents(call: &Call<'_>) -> AdminResult<CatalogContents> {
    let reader = Reader::for_call(call).await?;
    let mut contents = CatalogContents::default();
    let catalog = group_commit::current(call, &reader.bucket.info).await?;
    if reader.sees_all {
        contents.namespaces =
            catalog.namespaces().map(|(namespace, _)| namespace.levels().to_vec()).collect();
    }
    for (name, entry) in catalog.entries() {
        match reader.check(&entry.file).await {
            Err(error) if error.code == Code::AccessDenied => continue,
            checked => checked?,
        }
        let table = CatalogTable {
            namespace: name.namespace.levels().to_vec(),
            name: name.name.clone(),
            is_view: entry.kind == Kind::View,
            folder: entry.folder.clone(),
            metadata_file: entry.file.clone(),
        };
        contents.tables.push(table);
    }
    Ok(contents)
}

pub(super) async fn table(call: &Call<'_>) -> AdminResult<TableDetails> {
    let reader = Reader::for_call(call).await?;
    let key = parameter(call, "metadataFile")?;
    reader.check(key).await?;
    let bucket = &reader.bucket.info;
    let catalog = group_commit::current(call, bucket).await?;
    let entry = catalog.entries().map(|(_, entry)| entry).find(|entry| entry.file == key).cloned();
    drop(catalog);
    let entry = entry.ok_or_else(|| {
        Code::NoSuchKey.with_message("The table was changed or dropped meanwhile. List the tables again.")
    })?;
    let file = files::read_of_entry(call, bucket, &entry, Purpose::PARSE_ALONE).await?;
    let file = file.ok_or_else(|| warehouse::damaged_file(&bucket.name, key))?;
    let (details, _file) = file.work(call, |content| Summary::of(&content.json).map(details)).await?;
    Ok(details.map_err(|error| Code::InternalError.with_message(error.to_string()))?)
}

fn details(summary: Summary) -> TableDetails {
    let mut details = TableDetails { format_version: summary.format_version, ..TableDetails::default() };
    for found in summary.columns {
        let column =
            TableColumn { name: found.name, type_name: found.type_name, is_required: found.is_required };
        details.columns.push(column);
    }
    for found in summary.snapshots.into_iter().rev() {
        let snapshot = TableSnapshot {
            id: found.id.to_string(),
            unix_ms: found.timestamp_ms,
            operation: found.operation,
            rows: found.total_records,
            is_current: summary.current_snapshot_id == Some(found.id),
        };
        details.snapshots.push(snapshot);
    }
    details
}

pub(super) async fn restore(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<RestoredCatalog> {
    wholly_administered_bucket(call).await?;
    let request: CatalogRestore = read_json(body, RESTORE_BYTES_MAX).await?;
    // Authorize again, because the caller may have lost the permission while the body arrived.
    let call = &call.with_newest_caller()?;
    let bucket = wholly_administered_bucket(call).await?;
    match &request.from {
        CopySource::Snapshot(name) => {
            own_bucket(call, &bucket.info.name, Action::ManageSnapshots).await?;
            call.check_all_objects(Action::GetObjectVersion, &bucket)?;
            // A policy can deny one snapshot by its name.
            let values = about(call, &bucket.info.name, name).await.map_err(S3Error::from)?;
            let in_snapshot = call.with_values(&values);
            in_snapshot.refuse_if_denied_on(Action::GetObject, &bucket)?;
            in_snapshot.check_all_objects(Action::GetObjectVersion, &bucket)?;
        }
        CopySource::Version(_) => call.check_all_objects(Action::GetObjectVersion, &bucket)?,
        _ => {}
    }
    call.note_details(|| json!({ "restoreCatalog": bucket.info.name, "replaces": request.replaces }));
    let restored = Box::pin(warehouse::restore(call, &bucket.info, request)).await?;
    if restored.changed {
        tracing::info!(
            by = call.caller_name(),
            bucket = bucket.info.name,
            tables = restored.tables,
            "a catalog was restored"
        );
    }
    Ok(restored)
}

pub(super) async fn drop_names(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<DroppedNames> {
    wholly_administered_bucket(call).await?;
    let request: CatalogDrop = read_json(body, SMALL_XML_BYTES_MAX).await?;
    // Authorize again, because the caller may have lost the permission while the body arrived.
    let call = &call.with_newest_caller()?;
    let bucket = wholly_administered_bucket(call).await?;
    call.note_details(|| json!({ "dropFromCatalog": bucket.info.name, "names": request }));
    let dropped = Box::pin(warehouse::drop_names(call, &bucket.info, &request)).await?;
    tracing::info!(
        by = call.caller_name(),
        bucket = bucket.info.name,
        namespaces = dropped.namespaces,
        tables = dropped.tables,
        "names were dropped from a catalog"
    );
    Ok(dropped)
}

async fn wholly_administered_bucket(call: &Call<'_>) -> S3Result<Rc<BucketAccess>> {
    let bucket = call.administered_bucket(Action::ConfigUpdate, parameter(call, "bucket")?).await?;
    for action in [Action::GetObject, Action::PutObject, Action::DeleteObject] {
        call.check_all_objects(action, &bucket)?;
    }
    Ok(bucket)
}
