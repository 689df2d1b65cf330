//! The part of the admin API for snapshots and deduplication.
//!
//! What must hold: a restore changes a key only if the caller may read the object in the snapshot, and may
//! write or delete the current object. With a [`RestorePlan`], the dry run must also have counted the change,
//! and the key must still be in the state that the dry run saw.

use super::buckets::changed_bucket;
use super::restore_plan::{RestorePlan, fingerprint};
use super::{AdminResult, check_deployment, needs_free_name, read_json};
use crate::restored_settings::check_restored_settings;
use crate::sharing;
use buckets_admin_api::{
    ChangedKey, KeyChange, KeySelection, REMOVE_OLDER_PARAMETER, SharingInfo, SnapshotChanges, SnapshotRange,
    SnapshotRequest, SnapshotSchedule, Snapshots,
};
use buckets_engine::api::{
    self, Created, Difference, FeatureChange, ObjectInfo, ObjectLock, PutRequest, REPLICATION_TO,
    SettingsChange, SnapshotUsage, UploadSettings, WriteCondition,
};
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::Resource;
use buckets_s3_core::protocol::s3::object_headers::{REPLICATION_STATUS, SOURCE_VERSION};
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::protocol::s3::tags::Tags;
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::{Call, NewValues};
use buckets_s3_core::server::logs::audit::ObjectLines;
use buckets_s3_core::server::op::as_caller::InnerRequest;
use buckets_s3_core::server::op::bucket_replication::add_targets;
use buckets_s3_core::server::op::put_object::new_object;
use buckets_s3_core::server::op::snapshots::{check_removal, managed_bucket, own_bucket, remove, take_named};
use buckets_s3_core::server::request_body::RequestBody;
use futures::{StreamExt, stream};
use serde_json::json;
use std::time::Duration;

/// The number of keys that a restore changes concurrently.
const RESTORED_AT_ONCE: usize = 64;
/// The timeout for summing up shared bytes. `bucketsctl info` requests these sums, and must not wait for
/// partitions without a leader.
const SHARING_TIMEOUT: Duration = Duration::from_secs(1);

const UNCOUNTED: &str =
    "The key was changed after the preview, or the preview has refused it. So it stays as it is.";

fn missing_bucket() -> S3Error {
    Code::InvalidRequest.with_message("The bucket is missing: add ?bucket=NAME.")
}

pub(super) async fn list(call: &Call<'_>) -> AdminResult<Snapshots> {
    let name = call.query("bucket").filter(|name| !name.is_empty()).ok_or_else(missing_bucket)?;
    let bucket = match own_bucket(call, name, Action::ManageSnapshots).await {
        Ok(bucket) => bucket,
        Err(error) if error.code == Code::NoSuchBucket => return Err(error.into()),
        Err(_) => call.administered_bucket(Action::DataUsageInfo, name).await?,
    };
    let bucket = &bucket.info;
    Ok(Snapshots {
        snapshots: sharing::snapshots_of(&call.store, bucket).await?,
        schedule: sharing::schedule_of(bucket),
    })
}

pub(super) async fn sharing(call: &Call<'_>) -> AdminResult<SharingInfo> {
    check_deployment(call, Action::DataUsageInfo)?;
    let info = async {
        let buckets = call.store.buckets_with_usage().await?;
        call.check_admin_on_all(Action::DataUsageInfo).await?;
        Ok(sharing::info(&call.store, &buckets).await?)
    };
    let late = || Err(Code::ServiceUnavailable.with_message("Some partitions do not answer.").into());
    call.env.timeout(SHARING_TIMEOUT, info).await.unwrap_or_else(late)
}

pub(super) async fn set_deduplication(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    let is_on: bool = read_json(body, SMALL_XML_BYTES_MAX).await?;
    let call = &call.with_newest_caller()?;
    let (name, bucket) = changed_bucket(call, Action::ConfigUpdate).await?;
    if is_on || bucket.info.settings.sharing.is_some() {
        call.store
            .change_settings(&bucket.info, SettingsChange::Sharing(FeatureChange::Deduplication(is_on)))
            .await?;
    }
    tracing::info!(
        by = call.caller_name(),
        bucket = name,
        is_on,
        "the deduplication of a bucket was changed"
    );
    Ok(())
}

/// Serves a request about snapshots. Returns the JSON of the response, if it has a body.
pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<Option<Vec<u8>>> {
    let mut request: SnapshotRequest = read_json(body, SMALL_XML_BYTES_MAX).await?;
    // The plan is taken out of the request, because a plan is too long for the audit log.
    let plan = match &mut request {
        SnapshotRequest::Compare(range) | SnapshotRequest::Restore(range) => range.plan.take(),
        _ => None,
    };
    let plan = plan.as_deref().map(RestorePlan::parse).transpose()?;
    let call = &call.with_newest_caller()?;
    call.note_details(|| json!(request));
    let name = call.query("bucket").filter(|name| !name.is_empty()).ok_or_else(missing_bucket)?;
    let bucket = match request {
        // A comparison or restore needs no permission to list the whole bucket, because `compare` checks that
        // the caller may list the prefix.
        SnapshotRequest::Compare(_) | SnapshotRequest::Restore(_) => {
            own_bucket(call, name, Action::ManageSnapshots).await?
        }
        _ => managed_bucket(call, name, Action::ManageSnapshots).await?,
    };
    let info = &bucket.info;
    let removes_older = call.query(REMOVE_OLDER_PARAMETER) == Some("true");
    if removes_older {
        if !matches!(request, SnapshotRequest::Schedule(Some(_))) {
            let message = format!("{REMOVE_OLDER_PARAMETER} needs a schedule.");
            return Err(Code::InvalidRequest.with_message(message).into());
        }
        check_removal_of_scheduled(call, &bucket).await?;
    }
    Ok(match request {
        SnapshotRequest::Take { name } => {
            let snapshot = take_named(call, info, &name, needs_free_name(call)).await?;
            Some(to_json(&sharing::describe(info, &snapshot, SnapshotUsage::default(), Vec::new())))
        }
        SnapshotRequest::Remove { snapshot } => {
            check_removal(call, &bucket, &snapshot).await?;
            remove(call, info, &snapshot).await.map(|()| None)?
        }
        SnapshotRequest::Schedule(None) if info.settings.sharing.is_none() => None,
        SnapshotRequest::Schedule(schedule) => {
            let schedule = schedule.map(|SnapshotSchedule { every_seconds, keep }| api::SnapshotSchedule {
                every_seconds,
                keep,
            });
            call.store
                .change_settings(info, SettingsChange::Sharing(FeatureChange::Schedule(schedule)))
                .await?;
            if removes_older {
                call.store.end_snapshot_promises(info).await?;
            }
            tracing::info!(
                by = call.caller_name(),
                bucket = name,
                removes_older,
                every_seconds = schedule.map(|schedule| schedule.every_seconds),
                keep = schedule.map(|schedule| schedule.keep),
                "the schedule of snapshots was changed"
            );
            None
        }
        SnapshotRequest::Compare(range) => {
            call.notes.only_reads.set(Some(true));
            Some(to_json(&compare(call, &bucket, range, plan.as_ref()).await?.1))
        }
        SnapshotRequest::Restore(range) => {
            Some(to_json(&restore(call, &bucket, range, plan.as_ref()).await?))
        }
    })
}

/// Restores one page of keys, or with `dry_run` says what that would do.
async fn restore(
    call: &Call<'_>,
    bucket: &BucketAccess,
    range: SnapshotRange,
    plan: Option<&RestorePlan>,
) -> S3Result<SnapshotChanges> {
    let dry_run = range.dry_run;
    if dry_run {
        call.notes.only_reads.set(Some(true));
    }
    let (epoch, page) = compare(call, bucket, range, plan).await?;
    let lines = if dry_run { None } else { ObjectLines::of_changes(call) };
    let undone = stream::iter(page.changes).map(async |changed| {
        let (counted, error) = match restore_key(call, bucket, epoch, &changed, dry_run, plan).await {
            Ok(counted) => (counted, None),
            Err(error) => (None, Some(error)),
        };
        if let Some(lines) = &lines {
            let is_added = changed.change == KeyChange::Added;
            let operation = if is_added { Operation::DeleteObject } else { Operation::PutObject };
            lines.add(
                operation,
                &bucket.info.name,
                &changed.key,
                None,
                error.as_ref().map(|error| error.code),
            );
        }
        let error = error.map(|error| format!("{}: {}", error.code.name(), error.message));
        (ChangedKey { error, ..changed }, counted)
    });
    let undone: Vec<(ChangedKey, Option<u64>)> = undone.buffered(RESTORED_AT_ONCE).collect().await;
    let counted = undone.iter().filter_map(|(_, counted)| *counted);
    let text = dry_run.then(|| RestorePlan::text_of(counted, page.next.as_deref()));
    let changes = undone.into_iter().map(|(changed, _)| changed).collect();
    Ok(SnapshotChanges { changes, plan: text, ..page })
}

/// Restores one key, unless `plan` has not counted the key in its current state. Returns the change's
/// [`fingerprint`], which only a dry run and a restore with a plan need.
async fn restore_key(
    call: &Call<'_>,
    bucket: &BucketAccess,
    epoch: u64,
    changed: &ChangedKey,
    dry_run: bool,
    plan: Option<&RestorePlan>,
) -> S3Result<Option<u64>> {
    if !dry_run && plan.is_none() {
        return undo(call, bucket, epoch, changed, false, WriteCondition::Always).await.map(|()| None);
    }
    let subject = Subject { bucket: &bucket.info.name, key: &changed.key, version: None, is_new: false };
    let current = call.existing_object(bucket, subject).await?.map(|object| object.seen);
    let found = fingerprint(epoch, changed, current);
    let is_counted = plan.is_none_or(|plan| plan.has_counted(found));
    // The condition protects a write that arrives between this look at the key and the change.
    let condition = current.map_or(WriteCondition::IfAbsent, WriteCondition::IfUnchanged);
    // An uncounted change is still checked, because a missing permission may be why it was not counted.
    undo(call, bucket, epoch, changed, dry_run || !is_counted, condition).await?;
    if is_counted { Ok(Some(found)) } else { Err(Code::PreconditionFailed.with_message(UNCOUNTED)) }
}

/// Fails if a policy keeps the caller from removing one of the bucket's scheduled snapshots.
async fn check_removal_of_scheduled(call: &Call<'_>, bucket: &BucketAccess) -> S3Result<()> {
    let Some(features) = &bucket.info.settings.sharing else { return Ok(()) };
    for snapshot in
        features.complete_snapshots().filter(|snapshot| snapshot.kind == api::SnapshotKind::Scheduled)
    {
        match check_removal(call, bucket, &snapshot.version.to_string()).await {
            // The snapshot has been removed in the meantime, for example by its schedule, so no permission is
            // needed for it.
            Err(error) if error.code == Code::NoSuchSnapshot => {}
            checked => checked?,
        }
    }
    Ok(())
}

/// Whether a restore keeps the header `name`. It keeps the headers of the object, but not those that track
/// the replication of one particular write.
fn is_restored(name: &str) -> bool {
    !name.starts_with(REPLICATION_TO) && ![REPLICATION_STATUS, SOURCE_VERSION].contains(&name)
}

/// Lists one page of the keys that differ between a snapshot and the current bucket. Also returns the
/// snapshot's epoch, the number by which the engine identifies the snapshot.
async fn compare(
    call: &Call<'_>,
    bucket: &BucketAccess,
    range: SnapshotRange,
    plan: Option<&RestorePlan>,
) -> S3Result<(u64, SnapshotChanges)> {
    let store = call.store.only(bucket.info.id);
    let name = bucket.info.name.as_str();
    let listed = Subject { bucket: name, key: &range.prefix, version: None, is_new: false };
    call.may_list_key(listed).await?;
    let epoch = store.snapshot_named(name, &range.snapshot).await?.epoch;
    let values = NewValues { source_snapshot: Some(epoch), ..NewValues::default() };
    let in_snapshot = call.with_values(&values);
    own_bucket(&in_snapshot, name, Action::ManageSnapshots).await?;
    in_snapshot.may_list_key(listed).await?;
    let page = store.differences((name, epoch), &range.prefix, range.after, is_restored).await?;
    let selection = KeySelection::new(&range.prefix, range.is_path);
    let is_selected = |key: &str| selection.contains(key) && plan.is_none_or(|plan| plan.covers(key));
    let continues_after =
        |key: &str| selection.continues_after(key) && plan.is_none_or(|plan| plan.continues_after(key));
    let mut found = SnapshotChanges {
        changes: Vec::new(),
        unchanged: page.unchanged.iter().filter(|key| is_selected(key)).count() as u64,
        kept: Vec::new(),
        next: page.next.filter(|next| continues_after(next)),
        plan: None,
    };
    for (key, difference) in page.keys.into_iter().filter(|(key, _)| is_selected(key)) {
        let change = match difference {
            Difference::Added if range.keep_added => {
                found.kept.push(key);
                continue;
            }
            Difference::Added => KeyChange::Added,
            Difference::Changed => KeyChange::Changed,
            Difference::Deleted => KeyChange::Deleted,
        };
        found.changes.push(ChangedKey { key, change, error: None });
    }
    Ok((epoch, found))
}

/// Restores one key to its state in the snapshot. This acts like a copy or a deletion by the caller, so
/// events, replication, quotas and locks apply. A dry run only checks the permissions and the quotas.
async fn undo(
    call: &Call<'_>,
    bucket: &BucketAccess,
    epoch: u64,
    changed: &ChangedKey,
    dry_run: bool,
    condition: WriteCondition,
) -> S3Result<()> {
    let name = bucket.info.name.as_str();
    let key = changed.key.as_str();
    let sender = call.as_caller().only(bucket.info.id);
    if changed.change == KeyChange::Added {
        // With `IfAbsent`, the added object has been deleted since the comparison.
        if dry_run || condition == WriteCondition::IfAbsent {
            let delete = InnerRequest::new(Operation::DeleteObject, Resource::Object { bucket: name, key });
            return sender.request(delete.only_reading(true), async |_| Ok(())).await;
        }
        return sender.delete_if(name, key, condition).await;
    }
    let snapshot = call.store.only(bucket.info.id).at(Some(epoch));
    let source = if dry_run { None } else { Some(snapshot.open_to_copy(name, key, None).await?) };
    let object = match &source {
        Some(source) => source.info().clone(),
        None => snapshot.head(name, key, None).await?,
    };
    let ObjectInfo { headers, encryption, size, .. } = object.clone();
    let tags = Some(Tags::of_object(&headers));
    let lock = ObjectLock::default();
    let initiator = String::new();
    let restored =
        Some(UploadSettings { headers: headers.clone(), lock, encryption, has_late_key: false, initiator });
    let values = NewValues { tags, restored, ..NewValues::default() };
    let restore = async move |put: &Call<'_>| {
        check_restore(put, bucket, epoch, &object).await?;
        let Some(source) = source else { return Ok(()) };
        let mut request = PutRequest { headers, ..new_object(put, Created::Copy, Some(size)).await? };
        if condition != WriteCondition::Always {
            request.condition = condition;
        }
        request.headers.retain(|(name, _)| is_restored(name));
        add_targets(put, &mut request.headers).await;
        Ok(put.allowed_store()?.restore(request, source).await.map(drop)?)
    };
    let request = InnerRequest::put(name, key, Some(size)).with_values(values);
    sender.request(request.only_reading(dry_run), restore).await
}

/// Fails unless the caller may read `object` in the snapshot, and may give the restored object the same tags
/// and ACL. `writing` is the already authorized PutObject.
async fn check_restore(
    writing: &Call<'_>,
    bucket: &BucketAccess,
    epoch: u64,
    object: &ObjectInfo,
) -> S3Result<()> {
    let headers = &object.headers;
    let subject = Subject { bucket: writing.bucket(), key: writing.key(), version: None, is_new: false };
    let has_tags = !Tags::of_object(headers).is_empty();
    let of_source = NewValues { source_snapshot: Some(epoch), ..NewValues::default() };
    let in_snapshot = writing.with_values(&of_source);
    let reading = in_snapshot.about(headers);
    reading.check(Action::GetObject, subject).await?;
    if has_tags {
        reading.check(Action::GetObjectTagging, subject).await?;
    }
    check_restored_settings(writing, bucket, object).await
}
