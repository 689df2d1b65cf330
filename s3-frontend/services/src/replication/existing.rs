//! Copies objects that were there before their rule, for a batch job.
//!
//! What must hold: the copy takes its place among the changes of its key. So the job only has the partition queue the version, on the condition
//! that it is still the current one, and waits for its status. Below format level 6 partitions cannot do that: see [`copy_beside_queue`].

use super::failure::{Failure, FailureKind};
use super::{Attempt, Change, ChangeKind, Replicator, check_path, is_away, is_copied, status_at};
use buckets_engine::api::{ChangeableHeader, ObjectError, ObjectInfo, TAGGING, VersionId, WriteCondition};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::object_headers::{COMPLETED, FAILED, PENDING, header_of};
use buckets_s3_core::protocol::s3::replication::ReplicationRule;
use buckets_s3_core::server::Shared;
use futures::FutureExt;
use futures::future::ready;
use std::time::Duration;

/// Between two looks at the status. The pause grows with the time that has passed.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A job that is interrupted still waits so long. Otherwise its next step would queue the version again.
const WAIT_MIN: Duration = Duration::from_secs(5);
/// How often a job that waits checks that the rule and the target are still there.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// For so long a job waits, and for as long as the body takes at this rate. An earlier change of the key may hold up the copy for ever.
const WAIT_MAX: Duration = Duration::from_secs(600);
const BYTES_PER_SECOND_MIN: u64 = 20_000;

/// Copies the current version of a key to a target that does not have the key, or only a copy of an older version. `goes_on`: whether to keep
/// waiting. After a temporary error, look at the object again.
pub(crate) async fn copy_missing(
    shared: &Shared,
    (bucket, key): (&str, &str),
    object: &ObjectInfo,
    rule: &ReplicationRule,
    goes_on: &dyn Fn() -> bool,
) -> S3Result<()> {
    let change = Change {
        bucket: *shared.store.bucket(bucket).await?.id.as_bytes(),
        key: key.to_owned(),
        version: object.version.map(|version| version.to_string()),
        kind: ChangeKind::Write,
        size: object.size,
        tagging: header_of(&object.headers, TAGGING).map(str::to_owned),
        upload: None,
        omits_checksums: false,
        refused_unix_ms: None,
        unix_ms: shared.env.unix_millis(),
        modified_unix_ms: Some(object.modified_unix_ms),
        is_of_job: true,
    };
    let replicator = Replicator::new(shared, bucket, &rule.target, &change).map_err(|_| {
        Code::InvalidRequest
            .with_message(format!("The target {} is missing in the configuration of this node.", rule.target))
    })?;
    let is_missing = async || is_missing(&replicator, &change, object, &rule.target).await.map_err(to_error);
    if !is_missing().await? {
        return Ok(());
    }
    if !shared.store.orders_replication() {
        return copy_beside_queue(&replicator, &change, object, rule).await.map_err(to_error);
    }
    let pending = (ChangeableHeader::ReplicationTo(rule.target.clone()), Some(PENDING.to_owned()));
    let condition = WriteCondition::IfUnchanged(object.seen);
    match shared.store.set_header(bucket, key, None, pending, condition, None).await {
        // If only its tags have changed, it still has to be copied.
        Err(ObjectError::PreconditionFailed) => {
            return Err(Code::OperationAborted.with_message("It is being changed."));
        }
        queued => queued?,
    };
    let status = wait_for_status(&replicator, &change, rule, goes_on).await?;
    match status.as_deref().and_then(|status| status.strip_prefix(FAILED)) {
        None => Ok(()),
        // Something else has been written there meanwhile.
        Some("") if !is_missing().await? => Ok(()),
        Some(why) => Err(Code::InvalidRequest
            .with_message(why.strip_prefix(": ").unwrap_or("The target has refused it.").to_owned())),
    }
}

fn to_error(Failure { kind, why }: Failure) -> S3Error {
    match kind.is_final() {
        true => Code::InvalidRequest.with_message(why),
        false => Code::ServiceUnavailable.with_message(why),
    }
}

/// Whether the target needs the version. If it has it, the version says so afterwards.
async fn is_missing(
    replicator: &Replicator<'_>,
    change: &Change,
    object: &ObjectInfo,
    target: &str,
) -> Result<bool, Failure> {
    check_path(replicator.key)?;
    let newest = replicator.remote.newest().await?;
    let is_copy =
        object.version != Some(VersionId::Null) && newest.status == 200 && is_copied(&newest, change);
    if is_copy && status_at(object, target) != Some(COMPLETED) {
        // An earlier attempt was interrupted.
        replicator.note_status(target, COMPLETED).await?;
    }
    Ok(!replicator.is_outdated(change, &newest).await?)
}

/// The status of a version once it is no longer pending; `None` if the version was removed.
async fn wait_for_status(
    replicator: &Replicator<'_>,
    change: &Change,
    rule: &ReplicationRule,
    goes_on: &dyn Fn() -> bool,
) -> S3Result<Option<String>> {
    let Replicator { shared, bucket, key, version, .. } = *replicator;
    let (began, mut next_check) = (shared.env.now(), CHECK_INTERVAL);
    loop {
        let waited = shared.env.now().since(began);
        shared.env.sleep((waited / 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        let object = match shared.store.head(bucket, key, version).await {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion) => return Ok(None),
            object => object?,
        };
        match status_at(&object, &rule.target) {
            Some(PENDING) => {}
            status => return Ok(status.map(str::to_owned)),
        }
        if waited > WAIT_MIN && !goes_on() {
            return Err(Code::ServiceUnavailable.with_message("The job was interrupted."));
        }
        if waited < next_check {
            continue;
        }
        next_check = waited + CHECK_INTERVAL;
        if let Ok(known) = shared.event_rules(change.bucket(), None).await
            && !known.is_some_and(|known| change.is_wanted(known.rules.replication.as_ref(), &rule.target))
        {
            return Err(Code::OperationAborted.with_message("The rules of the bucket have changed."));
        }
        if is_away(shared, rule).await {
            return Err(Code::ServiceUnavailable.with_message("The target does not answer."));
        }
        if waited > WAIT_MAX + Duration::from_secs(change.size / BYTES_PER_SECOND_MIN) {
            let why = "It still waits to be copied: `bucketsctl info` says why.";
            return Err(Code::InvalidRequest.with_message(why));
        }
    }
}

/// Makes the copy itself, and then repeats a deletion or new tags, which the queue may have sent before the copy was there. If this is interrupted
/// in between, they do not reach the copy.
async fn copy_beside_queue(
    replicator: &Replicator<'_>,
    change: &Change,
    object: &ObjectInfo,
    rule: &ReplicationRule,
) -> Result<(), Failure> {
    let Replicator { shared, bucket, key, .. } = *replicator;
    if !make_at_once(replicator, change.clone()).await? {
        return Ok(());
    }
    replicator.note_status(&rule.target, COMPLETED).await?;
    let (kind, version, modified_unix_ms) = match shared.store.head(bucket, key, None).await {
        Err(ObjectError::DeleteMarker { version, modified_unix_ms }) if rule.copies_delete_markers => {
            (ChangeKind::Delete, Some(version.to_string()), Some(modified_unix_ms))
        }
        Ok(now) if now.seen.tagging != object.seen.tagging => (ChangeKind::Tag, change.version.clone(), None),
        _ => return Ok(()),
    };
    let missed = Change { kind, version, modified_unix_ms, is_of_job: false, ..change.clone() };
    make_at_once(&Replicator::new(shared, bucket, &rule.target, &missed)?, missed.clone()).await.map(drop)
}

/// Returns whether the change was made.
async fn make_at_once(replicator: &Replicator<'_>, mut change: Change) -> Result<bool, Failure> {
    loop {
        match replicator.attempt(&change, &|| ready(true).boxed_local()).await {
            Ok(Attempt::Rest(rest)) => change = rest,
            Ok(Attempt::Made) => return Ok(true),
            Ok(Attempt::Outdated) => return Ok(false),
            Ok(Attempt::GivenUp(why)) => return Err(FailureKind::Lasting.because(why)),
            Err(why) => {
                replicator.remote.abort(change.upload.as_deref()).await;
                return Err(why.into());
            }
        }
    }
}
