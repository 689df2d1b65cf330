//! Replicates, for a batch job, objects that existed before their replication rule.
//!
//! What must hold: the copy is ordered with the other changes of its key. So the job sends nothing itself. It
//! sets the status of the newest version to pending, which adds a change to the partition's queue, and waits
//! until that status changes. A current version is queued only if it is still current. The queued change
//! sends the [older versions](super::older_versions) first.

use super::copies::{OwnVersion, VERSIONS_MAX, completed, id_in, is_completed, status_at, target_with_copy};
use super::failure::Failure;
use super::older_versions::{Need, WITHHELD};
use super::{Change, Replicator, check_path, is_away};
use buckets_engine::api::{ChangeableHeader, ObjectError, TAGGING, WriteCondition};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::object_headers::{FAILED, PENDING, header_of};
use buckets_s3_core::protocol::s3::replication::{ReplicationRule, ReplicationRules};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::op::bucket_replication::source_of;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Bounds of the pause between two polls of a version's status. The pause grows with the time already waited.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// An interrupted job still waits at least this long for a version's status. Otherwise the job's next step
/// would queue the version again.
const WAIT_MIN: Duration = Duration::from_secs(5);
/// How often a waiting job checks that the rule still exists and that the target responds.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// A job waits for a copy at most this long, plus the time to transfer the bodies at `BYTES_PER_SECOND_MIN`.
/// Without a limit, an earlier change of the key could block the job forever.
const WAIT_MAX: Duration = Duration::from_secs(600);
const BYTES_PER_SECOND_MIN: u64 = 20_000;

/// The versions of a key, and the rules of its bucket.
#[derive(Clone, Copy)]
pub(crate) struct ExistingKey<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) bucket: &'a str,
    pub(crate) key: &'a str,
    pub(crate) history: &'a [OwnVersion],
    pub(crate) rules: &'a ReplicationRules,
    /// Indices in `history` of the older versions that the job's user may not read.
    pub(crate) denied: &'a BTreeSet<usize>,
}

impl ExistingKey<'_> {
    /// Returns, for each target, the index of the newest version that the target should receive, and the rule
    /// that selects this version.
    fn targets(&self) -> BTreeMap<&str, (usize, &ReplicationRule)> {
        let mut targets = BTreeMap::new();
        for (at, version) in self.history.iter().enumerate() {
            targets
                .extend(version.rules(self.rules, self.key).map(|rule| (rule.target.as_str(), (at, rule))));
        }
        targets
    }

    /// Whether any target of this key is down.
    pub(crate) async fn is_target_away(&self) -> bool {
        for (_, rule) in self.targets().into_values() {
            if is_away(self.shared, rule).await {
                return true;
            }
        }
        false
    }

    /// Copies the versions that are missing at the targets. `goes_on` returns whether to keep waiting. Fails
    /// with `PreconditionFailed` and the reason if some versions were skipped on purpose. After a temporary
    /// error, the caller should examine the key again.
    pub(crate) async fn copy_missing(&self, goes_on: &dyn Fn() -> bool) -> S3Result<()> {
        let mut errors = Vec::new();
        for (last, rule) in self.targets().into_values() {
            errors.extend(self.copy_to(last, rule, goes_on).await.err());
        }
        errors.into_iter().min_by_key(|error| error.code == Code::PreconditionFailed).map_or(Ok(()), Err)
    }

    async fn copy_to(&self, last: usize, rule: &ReplicationRule, goes_on: &dyn Fn() -> bool) -> S3Result<()> {
        let ExistingKey { shared, bucket, key, history, rules, denied } = *self;
        let version = &history[last];
        let change = Change {
            key: key.to_owned(),
            tagging: header_of(&version.headers, TAGGING).map(str::to_owned),
            is_of_job: true,
            ..version.change(*shared.store.bucket(bucket).await?.id.as_bytes(), shared.env.unix_millis())
        };
        let replicator = Replicator::new(shared, bucket, rules, rule, &change).map_err(|_| {
            Code::InvalidRequest.with_message(format!(
                "The target {} is missing in the configuration of this node.",
                rule.target
            ))
        })?;
        check_path(key).map_err(to_error)?;
        let current = if version.listed.is_latest && !version.listed.is_delete_marker {
            Some(shared.store.head(bucket, key, replicator.version).await.map_err(changed)?)
        } else {
            None
        };
        let newest = replicator.remote.newest().await.map_err(to_error)?;
        let former_name =
            id_in(&newest).and_then(|id| history.iter().find_map(|own| target_with_copy(&own.headers, id)));
        let first = match replicator.need(history, last, &newest) {
            Need::Conflict => return Err(skipped(HAS_OTHER)),
            Need::From(first) => first,
            Need::Nothing => {
                if version.is_same_as(&newest)
                    && source_of(&version.headers).is_none()
                    && !is_completed(&version.headers, &rule.target)
                {
                    // The target has the copy, but the status does not show it: an earlier attempt was
                    // interrupted, or the target had another name.
                    replicator.note_status(&completed(id_in(&newest))).await?;
                }
                return check_older(&replicator, &history[..last], former_name);
            }
        };
        if !version.listed.is_latest && !rule.asks_for_existing_objects() {
            return Err(skipped(WOULD_REAPPEAR));
        }
        if current.is_none() && !denied.is_empty() {
            return Err(skipped(OLDER_DENIED));
        }
        self.withhold_denied(&replicator, last).await.map_err(changed)?;
        let pending = (ChangeableHeader::ReplicationTo(rule.target.clone()), Some(PENDING.to_owned()));
        let (id, condition) = match current {
            Some(object) => (None, WriteCondition::IfUnchanged(object.seen)),
            None => (replicator.version, WriteCondition::Always),
        };
        shared.store.set_header(bucket, key, id, pending, condition, None).await.map_err(changed)?;
        let seconds = history[first..=last].iter().map(|own| 1 + own.size / BYTES_PER_SECOND_MIN).sum();
        let status = wait_for_status(&replicator, &change, Duration::from_secs(seconds), goes_on).await?;
        check_status(&status)?;
        if last == 0 {
            return Ok(());
        }
        let mut older = replicator.history().await?;
        older.retain(|own| own.listed.order < version.listed.order);
        if older.iter().any(|own| status_at(&own.headers, &rule.target) == Some(WITHHELD)) {
            return Err(skipped(OLDER_DENIED));
        }
        check_older(&replicator, &older, former_name)
    }

    /// Marks the versions before `last` that the job's user may not read as `WITHHELD`, so that the queue
    /// skips them, and clears that mark on versions that the user may read. A version with another status is
    /// left alone, because it was meant for the target before this job.
    async fn withhold_denied(&self, replicator: &Replicator<'_>, last: usize) -> Result<(), ObjectError> {
        for (at, own) in self.history[..last].iter().enumerate() {
            let status = match (status_at(&own.headers, replicator.target), self.denied.contains(&at)) {
                (None, true) if replicator.is_selected(own) => Some(WITHHELD.to_owned()),
                (Some(WITHHELD), false) => None,
                _ => continue,
            };
            let header = (ChangeableHeader::ReplicationTo(replicator.target.to_owned()), status);
            let store = &self.shared.store;
            let id = Some(own.listed.id());
            store.set_header(self.bucket, self.key, id, header, WriteCondition::Always, None).await?;
        }
        Ok(())
    }
}

const WOULD_REAPPEAR: &str =
    "No rule copies its delete marker or newest version, so an older one would be current at the target.";
const OLDER_DENIED: &str = "Its older versions are not copied without s3:GetObjectVersion.";
const HAS_OTHER: &str =
    "The target has another object or a deletion under this key, which is left unchanged.";

fn skipped(why: &str) -> S3Error {
    Code::PreconditionFailed.with_message(why.to_owned())
}

/// Converts `error` to an S3 error. If the key has changed since the job read it, the result is the temporary
/// error `OperationAborted`.
fn changed(error: ObjectError) -> S3Error {
    match error {
        ObjectError::PreconditionFailed | ObjectError::NoSuchKey | ObjectError::NoSuchVersion => {
            Code::OperationAborted.with_message("It is being changed.")
        }
        error => error.into(),
    }
}

fn check_status(status: &str) -> S3Result<()> {
    match status.strip_prefix(FAILED).map(|why| why.strip_prefix(": ")) {
        None => Ok(()),
        Some(None) => Err(skipped(
            "The target has refused the object or has received a newer change in the meantime, or the rule was removed.",
        )),
        Some(Some(why)) => Err(Code::InvalidRequest.with_message(why.to_owned())),
    }
}

/// Fails unless every older object version that the rules select for the target was copied, or is itself a
/// copy. `former_name` is the name that the target had when it received its newest version.
fn check_older(replicator: &Replicator<'_>, older: &[OwnVersion], former_name: Option<&str>) -> S3Result<()> {
    if older.len() + 1 >= VERSIONS_MAX {
        return Err(skipped(&format!("Only its newest {VERSIONS_MAX} versions are copied.")));
    }
    let mut missing = 0;
    for own in older.iter().filter(|own| !own.listed.is_delete_marker && replicator.is_selected(own)) {
        let status = status_at(&own.headers, replicator.target);
        if let Some(why) = status.and_then(|status| status.strip_prefix(FAILED)?.strip_prefix(": ")) {
            return Err(Code::InvalidRequest.with_message(format!("Version {}: {why}", own.listed.id())));
        }
        let is_copied =
            former_name.into_iter().chain([replicator.target]).any(|name| is_completed(&own.headers, name));
        missing += usize::from(!is_copied && source_of(&own.headers).is_none());
    }
    if missing > 0 {
        return Err(skipped(&format!(
            "The target has the newest version, and cannot put older ones below it ({missing} not copied)."
        )));
    }
    Ok(())
}

fn to_error(Failure { kind, why }: Failure) -> S3Error {
    if kind.is_final() {
        Code::InvalidRequest.with_message(why)
    } else {
        Code::ServiceUnavailable.with_message(why)
    }
}

/// Waits until the version's status is no longer pending, and returns that status. `transfer` is the time
/// allowed for sending the bodies.
async fn wait_for_status(
    replicator: &Replicator<'_>,
    change: &Change,
    transfer: Duration,
    goes_on: &dyn Fn() -> bool,
) -> S3Result<String> {
    let Replicator { shared, rule, .. } = *replicator;
    let began = shared.env.now();
    let mut next_check = CHECK_INTERVAL;
    loop {
        let waited = shared.env.now().since(began);
        shared.env.sleep((waited / 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        let headers = replicator.own_headers().await?.unwrap_or_default();
        match status_at(&headers, &rule.target) {
            Some(PENDING) => {}
            Some(status) => return Ok(status.to_owned()),
            None => return Err(changed(ObjectError::NoSuchVersion)),
        }
        if waited > WAIT_MIN && !goes_on() {
            return Err(Code::ServiceUnavailable.with_message("The job was interrupted."));
        }
        if waited < next_check {
            continue;
        }
        next_check = waited + CHECK_INTERVAL;
        if let Ok(known) = shared.event_rules(change.bucket(), None).await
            && known
                .as_ref()
                .and_then(|known| change.rule(known.rules.replication.as_ref()?, &rule.target))
                .is_none()
        {
            return Err(Code::OperationAborted.with_message("The rules of the bucket have changed."));
        }
        if is_away(shared, rule).await {
            return Err(Code::ServiceUnavailable.with_message("The target does not answer."));
        }
        if waited > WAIT_MAX + transfer {
            let why = "The object still waits to be copied: `bucketsctl info` says why.";
            return Err(Code::InvalidRequest.with_message(why));
        }
    }
}
