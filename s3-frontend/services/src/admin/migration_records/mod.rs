//! Records the migration of each bucket: the identity of its source, and whether it has finished.
//!
//! What must hold:
//! - A record is named after the bucket's id, so a new bucket with the same name has no record.
//! - A live migration counts as finished as soon as its bucket has no source any more. So no crash can end such
//!   a migration without the record showing that.
//! - Whoever may write copies into a bucket may read and change its record. The size of a record is limited, so
//!   that the records of all buckets leave room for users and keys.

pub(super) mod notes;

use super::identity_change::with_newest_records;
use super::{AdminResult, CHANGE_BYTES_MAX, Refused, read_json};
use crate::batch::record::JobRecord;
use buckets_admin_api::{
    BatchAction, BucketMigration, MigrationRecord, MigrationRecordChange, RemoteLocation, SourceIdentity,
};
use buckets_engine::api::{BucketInfo, IdentityChange, ObjectError};
use buckets_identity::Records;
use buckets_policy::Action;
use buckets_ring::id::BucketId;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The first part of the names of the records.
pub(super) const KIND: &str = "migration";
/// The names of the records about a bucket continue with the bucket's id.
const OF_BUCKETS: &str = "migration/bucket/";
/// The format level that introduced the records.
const LEVEL: u16 = 12;
const SOURCE_BYTES_MAX: usize = 2 << 10;
/// Records are written in batches. A batch ends with the record that brings it to this many bytes.
const BATCH_BYTES: usize = 256 << 10;

pub(super) fn keeps_records(call: &Call<'_>) -> bool {
    call.store.topology().level >= LEVEL
}

fn check_level(call: &Call<'_>) -> Result<(), ObjectError> {
    let why = "the deployment can record migrations only after `bucketsctl upgrade finish`";
    if keeps_records(call) { Ok(()) } else { Err(ObjectError::Conflict(why.to_owned())) }
}

fn record_name(bucket: &BucketInfo) -> String {
    format!("{OF_BUCKETS}{}", bucket.id)
}

fn named<'r>(records: &'r Records, prefix: &'r str) -> impl Iterator<Item = (&'r String, &'r Bytes)> {
    let from = records.range((Bound::Included(prefix.to_owned()), Bound::Unbounded));
    from.take_while(move |(name, _)| name.starts_with(prefix))
}

/// Decodes a record. A damaged record is an error, because a finished migration could otherwise run again.
fn decode<T: DeserializeOwned>(record: &Bytes) -> Result<T, ObjectError> {
    serde_json::from_slice(record)
        .map_err(|_| ObjectError::Conflict("the record of a migration cannot be read".to_owned()))
}

fn change(records: &Records, name: String, next: Option<Vec<u8>>) -> IdentityChange {
    let present = records.get(&name).cloned();
    IdentityChange { name, present, next: next.map(Bytes::from), needs_no_buckets_of: None }
}

async fn write(call: &Call<'_>, changes: Vec<IdentityChange>) -> Result<(), ObjectError> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for change in changes.into_iter().filter(|change| change.present != change.next) {
        bytes += change.name.len() + change.present.iter().chain(&change.next).map(Bytes::len).sum::<usize>();
        batch.push(change);
        if bytes >= BATCH_BYTES {
            call.store.change_identities(std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
    }
    if batch.is_empty() { Ok(()) } else { call.store.change_identities(batch).await }
}

/// Returns the source of a bucket's running live migration.
pub(super) fn live_source(call: &Call<'_>, bucket: &BucketInfo) -> Option<SourceIdentity> {
    bucket.settings.migration_source()?;
    Some(RemoteLocation::source_in(&call.store.source_address(bucket).unwrap_or_default()))
}

fn stored(records: &Records, bucket: &BucketInfo) -> Result<Option<MigrationRecord>, ObjectError> {
    let record: Option<MigrationRecord> = records.get(&record_name(bucket)).map(decode).transpose()?;
    let has_source = bucket.settings.migration_source().is_some();
    Ok(record.map(|record| MigrationRecord {
        is_finished: if record.is_live { !has_source } else { record.is_finished },
        ..record
    }))
}

/// Returns the record of a bucket, or else what the bucket and the jobs reveal about a live migration.
fn find(
    call: &Call<'_>,
    records: &Records,
    bucket: &BucketInfo,
) -> Result<Option<MigrationRecord>, ObjectError> {
    let stored = stored(records, bucket)?;
    if let Some(source) = live_source(call, bucket) {
        // The address of a bucket on MinIO's volume has no identity, so only the stored record has one.
        let stored = stored.filter(|record| record.is_live && source.addresses.is_empty());
        return Ok(stored.or(Some(MigrationRecord { source, is_live: true, ..MigrationRecord::default() })));
    }
    let had_job = || {
        let id = bucket.id.to_string();
        call.store.jobs().values().filter_map(|record| JobRecord::decode(record)).any(|job| {
            job.shown.task.action == BatchAction::Migrate {} && job.buckets.get(&bucket.name) == Some(&id)
        })
    };
    let ended = || MigrationRecord { is_live: true, is_finished: true, ..MigrationRecord::default() };
    Ok(stored.or_else(|| had_job().then(ended)))
}

/// Returns the stored records of all buckets whose sources the caller may see, by the names of the buckets.
pub(super) async fn list_known(call: &Call<'_>) -> BTreeMap<String, MigrationRecord> {
    let records = call.access.callers.records();
    let mut shown = BTreeMap::new();
    if named(&records, OF_BUCKETS).next().is_none() {
        return shown;
    }
    for bucket in call.store.known_buckets().possibly_incomplete() {
        if let Ok(Some(record)) = stored(&records, &bucket)
            && call.is_admin_on(Action::ListTier, &bucket.name).await.unwrap_or(false)
        {
            shown.insert(bucket.name.clone(), record);
        }
    }
    shown
}

/// Returns the bucket `name` if the caller may migrate into it, or `None` if there is no such bucket.
async fn destination(call: &Call<'_>, name: &str) -> AdminResult<Option<Arc<BucketInfo>>> {
    let bucket = match call.bucket_access(name).await {
        Err(error) if error.code == Code::NoSuchBucket => return Ok(None),
        bucket => bucket?,
    };
    let may_migrate_live =
        call.check_deployment_admin().is_ok() && call.is_admin_on(Action::SetTier, name).await?;
    if !may_migrate_live {
        call.check_all_objects(Action::ReplicateObject, &bucket)?;
    }
    Ok(Some(bucket.info.clone()))
}

async fn existing_destination(call: &Call<'_>, name: &str) -> AdminResult<Arc<BucketInfo>> {
    let missing = || S3Error::from(Code::NoSuchBucket).with_detail("BucketName", name);
    Ok(destination(call, name).await?.ok_or_else(missing)?)
}

/// Fetches the newest records. Fails for anonymous callers.
async fn with_records<'a>(call: &Call<'a>) -> AdminResult<Call<'a>> {
    let call = with_newest_records::<Refused>(call).await?;
    call.access.callers.check_loaded()?;
    if call.caller.is_none() { Err(S3Error::from(Code::AccessDenied).into()) } else { Ok(call) }
}

pub(super) async fn show(call: &Call<'_>) -> AdminResult<BucketMigration> {
    let call = &with_records(call).await?;
    let name =
        call.query("bucket").ok_or_else(|| Code::InvalidRequest.with_message("A bucket is needed."))?;
    let bucket = destination(call, name).await?;
    let record = match &bucket {
        Some(bucket) => find(call, &call.access.callers.records(), bucket)?,
        None => None,
    };
    Ok(BucketMigration { keeps_records: keeps_records(call), bucket_exists: bucket.is_some(), record })
}

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    let request: MigrationRecordChange = read_json(body, CHANGE_BYTES_MAX).await?;
    let call = &with_records(call).await?;
    call.note_details(|| json!({ "migrationRecord": request }));
    check_level(call)?;
    let records = call.access.callers.records();
    match request {
        MigrationRecordChange::Begin { bucket, source, present } => {
            check_size(&source)?;
            let info = existing_destination(call, &bucket).await?;
            let former = present.clone().unwrap_or_default();
            let is_other = former.source != SourceIdentity::default() && !former.source.is_same(&source);
            let next = MigrationRecord {
                source,
                is_live: false,
                is_finished: false,
                was_rehearsed: former.was_rehearsed || former.is_finished,
                had_other_source: former.had_other_source || is_other,
            };
            let found = find(call, &records, &info)?;
            // A repeated request finds the record that it has written.
            let is_expected = found == present || found.as_ref() == Some(&next);
            if !is_expected || info.settings.migration_source().is_some() {
                let why = format!("another run has begun or finished a migration of {bucket} meanwhile");
                return Err(ObjectError::Conflict(why).into());
            }
            Ok(store(call, &records, &info, &next).await?)
        }
        MigrationRecordChange::Finish { buckets } => {
            let mut changes = Vec::new();
            for name in buckets.iter().collect::<BTreeSet<_>>() {
                let info = existing_destination(call, name).await?;
                let Some(record) = stored(&records, &info)?.filter(|record| !record.is_live) else {
                    return Err(ObjectError::Conflict(format!("no copying into {name} has begun")).into());
                };
                let finished = MigrationRecord { is_finished: true, ..record };
                changes.push(change(&records, record_name(&info), Some(to_json(&finished))));
            }
            Ok(write(call, changes).await?)
        }
    }
}

pub(super) fn check_size(source: &SourceIdentity) -> Result<(), S3Error> {
    if to_json(source).len() <= SOURCE_BYTES_MAX {
        return Ok(());
    }
    let why = format!("The addresses of a source may have at most {SOURCE_BYTES_MAX} bytes together.");
    Err(Code::InvalidRequest.with_message(why))
}

/// Records the live migration of a bucket that has a source already, if the format level allows that.
pub(super) async fn record_live(
    call: &Call<'_>,
    bucket: &BucketInfo,
    source: SourceIdentity,
) -> Result<(), ObjectError> {
    if !keeps_records(call) {
        return Ok(());
    }
    let record = MigrationRecord { source, is_live: true, ..MigrationRecord::default() };
    store(call, &call.access.callers.records(), bucket, &record).await
}

/// Gives a running live migration its record before it ends. The record is missing if the migration began at an
/// earlier format level, or if a crash followed its beginning.
pub(super) async fn record_before_end(call: &Call<'_>, bucket: &BucketInfo) -> Result<(), ObjectError> {
    match find(call, &call.access.callers.records(), bucket)? {
        Some(MigrationRecord { source, is_live: true, is_finished: false, .. }) => {
            record_live(call, bucket, source).await
        }
        _ => Ok(()),
    }
}

async fn store(
    call: &Call<'_>,
    records: &Records,
    bucket: &BucketInfo,
    record: &MigrationRecord,
) -> Result<(), ObjectError> {
    remove_orphans(call, records).await?;
    write(call, vec![change(records, record_name(bucket), Some(to_json(record)))]).await
}

/// Removes the records of the buckets that the root group confirms to be deleted.
async fn remove_orphans(call: &Call<'_>, records: &Records) -> Result<(), ObjectError> {
    let known: BTreeSet<BucketId> =
        call.store.known_buckets().possibly_incomplete().iter().map(|bucket| bucket.id).collect();
    let mut removals = Vec::new();
    for (name, _) in named(records, OF_BUCKETS) {
        if let Some(id) = name.split('/').nth(2).and_then(|id| id.parse().ok()).map(BucketId)
            && !known.contains(&id)
            && call.store.bucket_with_id(id).await?.is_none()
        {
            removals.push(change(records, name.clone(), None));
        }
    }
    write(call, removals).await
}
