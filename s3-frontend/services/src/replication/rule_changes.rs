//! Decides what becomes of waiting changes when their rule is disabled or removed.
//!
//! What must hold:
//! - A disabled rule sends nothing. Its waiting changes stay in the queue, and are sent once the rule is
//!   enabled again. They delay no change of another key.
//! - A version that was marked as pending for a rule waits in the same way if the rule is disabled before the
//!   version is queued. Other writes under a disabled rule are not replicated.
//! - A waiting version whose rule is removed gets the status `FAILED`, because nothing will send it.

use super::copies::status_at;
use super::{Change, ChangeKind, abandon, change_of};
use buckets_engine::api::{
    BucketInfo, ChangeableHeader, EventDetails, ObjectError, ObjectHeaders, VersionId, WriteCondition,
};
use buckets_s3_core::protocol::s3::object_headers::{FAILED, PENDING};
use buckets_s3_core::protocol::s3::replication::ReplicationRules;
use buckets_s3_core::server::Shared;
use bytes::Bytes;
use std::collections::BTreeSet;

/// Whether a change for `target` has to wait, because only a disabled rule calls for it.
pub(crate) fn is_paused(rules: &ReplicationRules, target: &str, change: &Change) -> bool {
    let mut disabled = rules.disabled_of_object(&change.key, change.tagging.as_deref());
    disabled.any(|rule| rule.target == target && change.kind.is_copied_by(rule))
        && change.rule(rules, target).is_none()
}

/// Returns a queue name and a serialized `Change` for each target that has a disabled rule for the version of
/// `event`, and for which the version is pending. A version is marked as pending when its upload begins, which
/// can be long before its event.
pub(crate) async fn paused_changes(
    shared: &Shared,
    bucket: &BucketInfo,
    rules: &ReplicationRules,
    event: &EventDetails,
) -> Vec<(String, Bytes)> {
    if !rules.has_disabled() {
        return Vec::new();
    }
    let change = change_of(bucket.id, event).filter(|change| change.kind == ChangeKind::Write);
    let Some(change) = change else { return Vec::new() };
    let mut targets: BTreeSet<&str> = rules.targets();
    targets.retain(|target| change.is_for(event, target) && is_paused(rules, target, &change));
    // If the status cannot be read, the change is queued, because a needless copy does less harm than a missing
    // copy.
    if !targets.is_empty()
        && let Ok(headers) = headers_of_version(shared, bucket, &change).await
    {
        targets.retain(|target| status_at(&headers, target) == Some(PENDING));
    }
    change.queued_for(targets.into_iter())
}

/// Ends a waiting change that no rule of `bucket` calls for any more. After an error, the caller must try again.
pub(crate) async fn give_up(
    shared: &Shared,
    bucket: &BucketInfo,
    target: &str,
    change: &Change,
) -> Result<(), String> {
    abandon(shared, target, change).await;
    if change.kind != ChangeKind::Write {
        return Ok(());
    }
    match mark_as_failed(shared, bucket, target, change).await {
        Ok(false) => return Ok(()),
        Err(error @ (ObjectError::Unavailable(_) | ObjectError::SlowDown)) => return Err(error.to_string()),
        // A version whose status cannot be changed must not stay in the queue forever.
        Ok(true) | Err(_) => {}
    }
    shared.counters().replication_failures_total.add(1);
    let Change { key, version, .. } = change;
    let why = "its replication rule was removed while it waited";
    tracing::warn!(bucket = bucket.name, target, key, version, why, "an object is not replicated");
    Ok(())
}

/// Changes the status of the version from `PENDING` to `FAILED`. Returns false if the version is not pending.
async fn mark_as_failed(
    shared: &Shared,
    bucket: &BucketInfo,
    target: &str,
    change: &Change,
) -> Result<bool, ObjectError> {
    if status_at(&headers_of_version(shared, bucket, change).await?, target) != Some(PENDING) {
        return Ok(false);
    }
    let header = (ChangeableHeader::ReplicationTo(target.to_owned()), Some(FAILED.to_owned()));
    let store = shared.store.only(bucket.id);
    store
        .set_header(&bucket.name, &change.key, version_of(change), header, WriteCondition::Always, None)
        .await?;
    Ok(true)
}

fn version_of(change: &Change) -> Option<VersionId> {
    change.version.as_deref().and_then(VersionId::parse)
}

/// Returns the headers of the version that `change` writes, or no headers if the version is gone.
async fn headers_of_version(
    shared: &Shared,
    bucket: &BucketInfo,
    change: &Change,
) -> Result<ObjectHeaders, ObjectError> {
    match shared.store.only(bucket.id).head(&bucket.name, &change.key, version_of(change)).await {
        Ok(version) => Ok(version.headers),
        Err(
            ObjectError::NoSuchBucket
            | ObjectError::NoSuchKey
            | ObjectError::NoSuchVersion
            | ObjectError::DeleteMarker { .. },
        ) => Ok(ObjectHeaders::new()),
        Err(error) => Err(error),
    }
}
