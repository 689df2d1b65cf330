//! The part of the admin API for live migrations.
//!
//! What must hold: the access keys for the source server are passed only to the engine. They appear in no
//! job, log, audit entry or error.

use super::batch_jobs::{self, starter};
use super::{AdminResult, check_deployment, migration_records, read_json};
use crate::batch::migration::{is_on_volume, job_id, new_record};
use crate::batch::record::{JobRecord, add, update};
use buckets_admin_api::{
    BatchAction, BatchState, CatchUp, CatchUpRequest, FORMER_VERSIONS_MAX, FormerServer, LeftToMigrate,
    LiveMigration, MigratedVersion, MigrationRequest, RemoteKeys, RemoteLocation, RemoteService,
    SourceIdentity,
};
use buckets_engine::api::{self, BucketInfo, ObjectError, RemoteAccess, RemoteUsage, VersionId};
use buckets_engine::object;
use buckets_policy::Action;
use buckets_s3_core::protocol::limits::{KEY_BYTES_MAX, SMALL_XML_BYTES_MAX};
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;
use std::rc::Rc;
use std::sync::Arc;

/// The maximum size of a `CatchUpRequest`.
const CATCH_UP_BYTES_MAX: usize = 256 << 10;

/// Lists the buckets that are being migrated, and the buckets that still have the job of a finished
/// migration.
pub(super) async fn list(call: &Call<'_>) -> AdminResult<Vec<LiveMigration>> {
    check_deployment(call, Action::ListTier)?;
    let buckets = call.store.buckets().await?;
    let has_any = buckets.iter().any(|bucket| bucket.settings.migration_source().is_some());
    let statuses = if has_any { call.store.remote_statuses(true).await } else { Vec::new() };
    let mut jobs: Vec<JobRecord> =
        call.store.jobs().values().filter_map(|record| JobRecord::decode(record)).collect();
    jobs.retain(|job| job.shown.task.action == BatchAction::Migrate {});
    let of = |bucket: &Arc<BucketInfo>| {
        let origin = bucket.settings.migration_source();
        let job = jobs.iter().find(|job| match origin {
            Some(origin) => job.shown.id == job_id(origin),
            None => job.buckets.get(&bucket.name) == Some(&bucket.id.to_string()),
        });
        let from = origin.map(|origin| {
            let status = statuses.iter().find(|status| status.id == origin.remote);
            let left = |RemoteUsage { bodies, bytes, changes }| LeftToMigrate { bodies, bytes, changes };
            FormerServer {
                location: status
                    .and_then(|status| RemoteLocation::from_address(&status.address))
                    .unwrap_or_default(),
                source: migration_records::live_source(call, bucket).unwrap_or_default(),
                mirror: origin.mirrors,
                has_all_keys: origin.has_all_keys,
                left: status.and_then(|status| status.usage).map(left),
                failure: status.and_then(|status| status.failure.clone()),
            }
        });
        let job = job.map(|job| job.shown.clone());
        (from.is_some() || job.is_some()).then(|| LiveMigration { bucket: bucket.name.clone(), from, job })
    };
    let mut shown = Vec::new();
    for migration in buckets.iter().filter_map(of) {
        if call.is_admin_on(Action::ListTier, &migration.bucket).await? {
            shown.push(migration);
        }
    }
    Ok(shown)
}

/// Begins or finishes a migration.
pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    let client = call.context.client.map(tracing::field::display);
    let document = body.read_document(SMALL_XML_BYTES_MAX).await?;
    let call = &call.with_newest_caller()?;
    call.check_deployment_admin()?;
    // Report only the position, because the parser's error message may quote a secret.
    let request = serde_json::from_slice(&document).map_err(|error| {
        let line = error.line();
        let column = error.column();
        Code::InvalidRequest.with_message(format!(
            "The JSON is not a valid MigrationRequest: see line {line}, column {column}."
        ))
    })?;
    match request {
        MigrationRequest::Begin { bucket, location, keys, mirror, paused, source, replace_source } => {
            let refuse = |why: String| Code::InvalidRequest.with_message(why);
            let location = location.checked_with(&keys).map_err(refuse)?;
            call.note_details(|| json!({ "migration": { "begin": { "bucket": bucket, "location": location, "mirror": mirror } } }));
            if location.service != RemoteService::S3 {
                return Err(refuse("The source of a migration must be an S3 server.".to_owned()).into());
            }
            let present = migrated_bucket(call, &bucket).await?;
            let address = address_to_store(call, &present.info, &location, source, replace_source)?;
            let source = SourceIdentity { false_etags: None, ..RemoteLocation::source_in(&address) };
            let access = RemoteAccess { address, keys: keys.to_text() };
            // Mirroring stays on even if a repeated request omits it. Otherwise a forgotten option would
            // leave the source server out of date, and the operator could no longer switch back to that
            // server.
            let mirror =
                mirror || present.info.settings.migration_source().is_some_and(|origin| origin.mirrors);
            // The source server determines which objects the bucket shows, so the caller needs write access.
            // A mirror receives everything that is written, so mirroring also needs read access.
            call.check_all_objects(Action::PutObject, &present)?;
            if mirror {
                call.check_all_objects(Action::GetObject, &present)?;
            }
            call.store.begin_migration(&present.info, access, mirror).await?;
            migration_records::record_live(call, &present.info, source).await?;
            tracing::info!(by = call.caller_name(), client, bucket, %location, mirror, "a live migration has begun");
            run_job(
                call,
                &*newest(call, &bucket).await?,
                if paused { BatchState::Paused } else { BatchState::Running },
            )
            .await
        }
        MigrationRequest::BeginOnVolume { bucket, source } => begin_on_volume(call, &bucket, source).await,
        MigrationRequest::Finish { bucket, ignore_problems } => {
            call.note_details(|| json!({ "migration": { "finish": { "bucket": bucket, "ignoreProblems": ignore_problems } } }));
            let present = migrated_bucket(call, &bucket).await?;
            if ignore_problems {
                // The caller needs permission to delete, because objects that were not copied vanish from the
                // bucket.
                call.check_all_objects(Action::DeleteObject, &present)?;
                // The bucket must first be marked as abandoned on the volume. Otherwise
                // `bucketsctl volume free` of an earlier release would treat the uncopied objects as deleted,
                // and remove their only copy.
                if is_on_volume(&call.store, &present.info)
                    && !call.node_admin.is_abandoned_on_volume(&bucket)
                {
                    let why = "This bucket is on MinIO's volume. Give up its keys with `bucketsctl volume abandon`, which keeps their files.";
                    return Err(Code::InvalidRequest.with_message(why).into());
                }
            }
            migration_records::record_before_end(call, &present.info).await?;
            call.store.end_migration(&present.info, ignore_problems).await?;
            tracing::info!(
                by = call.caller_name(),
                client,
                bucket,
                ignore_problems,
                "a live migration was finished"
            );
            let cancel = |record: &mut JobRecord| {
                let is_done = record.shown.state == BatchState::Done;
                record.end(BatchState::Cancelled, None, call.context.unix_ms);
                !is_done
            };
            if let Some(origin) = present.info.settings.migration_source() {
                update(&call.store, &job_id(origin), cancel).await?;
            }
            Ok(())
        }
    }
}

/// Returns the address that the nodes are to use for the source of `bucket`. Fails if the bucket is being
/// migrated from another store, unless `replace_source` is set.
fn address_to_store(
    call: &Call<'_>,
    bucket: &BucketInfo,
    location: &RemoteLocation,
    mut source: SourceIdentity,
    replace_source: bool,
) -> AdminResult<String> {
    let invalid = |why: String| Code::InvalidRequest.with_message(why);
    let conflict = |why: &str| Err(ObjectError::Conflict(why.to_owned()).into());
    let named = RemoteLocation::source_in(&location.to_address_with(source.clone()).map_err(invalid)?);
    if let Some(stored) = call.store.source_address(bucket) {
        let former = RemoteLocation::from_address(&stored).unwrap_or_default();
        let former_source = RemoteLocation::source_in(&stored);
        let is_same_store =
            named.is_same(&former_source) || (former == *location && named.addresses.is_empty());
        let is_same_folder = (former.service, &former.bucket, &former.prefix)
            == (location.service, &location.bucket, &location.prefix);
        if !is_same_folder || !(is_same_store || replace_source) {
            return conflict("the bucket uses another remote store");
        }
        if !replace_source {
            source = source.completed_by(&former_source);
        }
    }
    migration_records::check_size(&source)?;
    if migration_records::keeps_records(call) {
        Ok(location.to_address_with(source).map_err(invalid)?)
    } else if named.addresses.len() > 1 {
        conflict("a source can have several addresses only after `bucketsctl upgrade finish`")
    } else {
        Ok(location.to_address())
    }
}

/// Begins the migration of a bucket from a MinIO volume. The job for it is added by [`crate::batch::volume`].
async fn begin_on_volume(call: &Call<'_>, bucket: &str, source: SourceIdentity) -> AdminResult<()> {
    call.note_details(|| json!({ "migration": { "beginOnVolume": { "bucket": bucket } } }));
    let present = migrated_bucket(call, bucket).await?;
    call.check_all_objects(Action::PutObject, &present)?;
    // Allowed only during the initial import. A later migration from the volume would bring back deleted
    // objects, perhaps into another account's bucket.
    if !call.store.source_volume().is_some_and(|volume| volume.is_being_imported()) {
        let why = "Only the first start on a volume of MinIO begins its migrations.";
        return Err(Code::InvalidRequest.with_message(why).into());
    }
    let address = RemoteLocation::on_volume(bucket).to_address();
    let access = RemoteAccess { address, keys: RemoteKeys::Anonymous.to_text() };
    migration_records::check_size(&source)?;
    call.store.begin_migration(&present.info, access, false).await?;
    Ok(migration_records::record_live(call, &present.info, source).await?)
}

/// Copies what only the source server has changed in one key.
pub(super) async fn catch_up(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<CatchUp> {
    call.check_deployment_admin()?;
    let CatchUpRequest { bucket, key, clock_offset_ms, versions } =
        read_json(body, CATCH_UP_BYTES_MAX).await?;
    call.note_details(|| json!({ "migration": { "catchUp": { "bucket": bucket, "key": key } } }));
    let present = call.administered_bucket(Action::SetTier, &bucket).await?;
    call.check_all_objects(Action::PutObject, &present)?;
    // Only `bucketsctl volume` accepts what MinIO has written to its volume since the conversion began.
    if is_on_volume(&call.store, &present.info) {
        return Err(Code::InvalidRequest.with_message("This bucket is on MinIO's volume.").into());
    }
    if versions.len() > FORMER_VERSIONS_MAX {
        return Err(Code::InvalidRequest.with_message("The request names too many versions.").into());
    }
    let unlisted = Vec::from_iter(versions.into_iter().map(|version| api::RemoteVersion {
        id: Some(version.id),
        is_delete_marker: version.is_delete_marker,
        modified_unix_ms: version.modified_unix_ms,
    }));
    Ok(match call.store.catch_up(&present.info, &key, unlisted, clock_offset_ms).await? {
        api::CatchUp::Settled => CatchUp::Settled,
        api::CatchUp::Copied => CatchUp::Copied,
        api::CatchUp::Removed => CatchUp::Removed,
        api::CatchUp::Conflict => CatchUp::Conflict,
        api::CatchUp::Unknown => CatchUp::Unknown,
    })
}

/// Reports where an object version is stored, so that the caller can tell whether the version may be removed
/// from the source server.
pub(super) async fn version(call: &Call<'_>) -> AdminResult<MigratedVersion> {
    check_deployment(call, Action::ListTier)?;
    let key = call.query("key").filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()));
    let version = call.query("version").and_then(VersionId::parse);
    let (Some(name), Some(key), Some(version)) = (call.query("bucket"), key, version) else {
        return Err(Code::InvalidRequest.with_message("A valid bucket, key and version are needed.").into());
    };
    if matches!(call.store.bucket(name).await, Err(ObjectError::NoSuchBucket)) {
        return Ok(MigratedVersion::NoObject);
    }
    let bucket = call.administered_bucket(Action::ListTier, name).await?;
    call.check_all_objects(Action::GetObject, &bucket)?;
    Ok(match call.store.migrated_version(bucket.info.id, key, version).await? {
        object::MigratedVersion::AtSource => MigratedVersion::AtSource,
        object::MigratedVersion::Here { modified_unix_ms } => MigratedVersion::Here { modified_unix_ms },
        object::MigratedVersion::NoObject => MigratedVersion::NoObject,
    })
}

/// The newest state of a bucket whose migration the caller may manage.
async fn migrated_bucket(call: &Call<'_>, name: &str) -> AdminResult<BucketAccess> {
    let allowed = call.administered_bucket(Action::SetTier, name).await?;
    let info = newest(call, name).await?;
    if info.id != allowed.info.id {
        return Err(ObjectError::OperationAborted.into());
    }
    let mut bucket = Rc::unwrap_or_clone(allowed);
    bucket.info = info;
    Ok(bucket)
}

/// Fetches the newest state of a bucket, including changes that other nodes have made.
async fn newest(call: &Call<'_>, name: &str) -> AdminResult<Arc<BucketInfo>> {
    let bucket = call.store.buckets().await?.into_iter().find(|bucket| bucket.name == name);
    Ok(bucket.ok_or_else(|| S3Error::from(Code::NoSuchBucket).with_detail("BucketName", name))?)
}

/// Sets the state of a migration's job, unless the job is done, and creates the job if needed. An existing
/// job continues from its previous position.
async fn run_job(call: &Call<'_>, bucket: &BucketInfo, state: BatchState) -> AdminResult<()> {
    let id = job_id(bucket.settings.migration_source().ok_or(ObjectError::OperationAborted)?);
    if batch_jobs::list(call).iter().any(|job| job.id == id) {
        let resume = |JobRecord { shown, .. }: &mut JobRecord| {
            let is_done = shown.state == BatchState::Done;
            (shown.state, shown.why, shown.ended_unix_ms) = (state, None, None);
            !is_done
        };
        update(&call.store, &id, resume).await?;
        return Ok(());
    }
    if bucket.settings.migration_source().is_some_and(|origin| origin.has_all_keys) {
        return Ok(());
    }
    let mut record = new_record(id, bucket, starter(call), call.env.unix_millis());
    record.shown.state = state;
    Ok(add(&call.store, &record).await?)
}
