//! Copies the objects of buckets with replication rules to other deployments or other S3 servers.
//!
//! Each change is an event in the queue of its partition, like a notification (see `partition/events` in
//! `buckets_engine`). So nothing is lost, and the changes of one key arrive in order.
//!
//! What must hold:
//! - A former leader does not undo what was copied after it lost leadership. So each write is conditional on
//!   the key at the target still having the content that was found before the write. A write begins only if
//!   the sender still led the partition after it had found that content.
//! - Writes and deletions that clients made at the target after a change are preserved: this deployment may
//!   come back after the clients had to fail over to the target. If two deployments replicate to each other,
//!   they agree on which of two changes is the later one ([`is_newer`]).
//! - A copy of a newer version is preserved too, and so is an object whose deletion was undone locally.
//! - A deletion only hides the object at the target. A deletion that would destroy the object is skipped.
//!   Only [`removal`] destroys copies.
//! - An object that cannot be copied does not block other objects. If a target refuses an object, the later
//!   versions of that object wait for at most a day.
//! - A checksum that the target does not support is omitted.
//! - A multipart copy resumes where it was interrupted, even under a new partition leader, because the queue
//!   stores the upload id.
//! - A version is not copied twice after a lost response, because each copy names its source. This holds only
//!   if the other server is Buckets.
//! - A version is marked as copied only if the targets have received it. The status is recorded before the
//!   change leaves the queue, so that the change is not repeated after a crash.

pub(super) mod copies;
mod encryption;
pub(super) mod existing;
pub(super) mod failure;
mod locks;
mod older_versions;
pub(super) mod removal;
pub(super) mod rule_changes;
pub(super) mod rules;
mod send;
pub(super) mod stored_targets;
pub(super) mod target;

use buckets_engine::api::{
    ChangeableHeader, ConfirmLead, EventDetails, EventKind, FormerVersion, LockEdit, ObjectError, ObjectInfo,
    REPLICATION_QUEUE, TAGGING, VersionId, WriteCondition, is_in_future,
};
use buckets_engine::replication::{Amount, Replicated};
use buckets_ring::id::BucketId;
use buckets_s3_core::protocol::date;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::object_headers::{
    FAILED, NO_VERSION, ORIGINAL, REPLICA, REPLICATION_STATUS, SOURCE_VERSION, WRITTEN, header_of,
    tie_breaker,
};
use buckets_s3_core::protocol::s3::replication::{ReplicationRule, ReplicationRules};
use buckets_s3_core::server::HttpResponse;
use buckets_s3_core::server::Shared;
use bytes::Bytes;
use copies::{completed, confirms, copies_at, has_etag, id_in, is_completed, names, status_at};
use failure::{Failure, FailureKind};
use older_versions::{Need, OlderVersions};
use serde::{Deserialize, Serialize};
use target::{Body, RemoteObject, UNREADABLE, replica};

/// Objects of at least this size count as large. Only a few large objects are copied concurrently, so that
/// smaller ones do not have to wait for them.
pub(super) const LARGE_BYTES_MIN: u64 = 16 << 20;
/// How long a change is retried while a working target refuses it, in milliseconds. The target's operators
/// may need time to add a permission.
const REFUSED_MS_MAX: u64 = 24 * 3600 * 1000;
/// The shorter retry period for a refused change, in milliseconds. It applies to:
/// - changes of a batch job, which reports the object and continues;
/// - older versions that are sent before another change;
/// - removals, which the target may forbid on purpose;
/// - tag or lock changes that lack a permission and [give way](Replicator::gives_way) to a more urgent
///   change.
const REFUSED_TO_JOB_MS_MAX: u64 = 15_000;
/// The prefix of a failure's reason if the user at the target is missing a permission.
const DENIED: &str = "AccessDenied";
/// Maximum length, in characters, of the reason that is stored with the status `FAILED`.
const WHY_CHARS_MAX: usize = 300;

/// A queued change that is to be applied at a replication target.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Change {
    bucket: [u8; 16],
    key: String,
    version: Option<String>,
    kind: ChangeKind,
    /// Size of the body in bytes.
    size: u64,
    /// The tags that the version had at the time of the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    tagging: Option<String>,
    /// The id of a multipart upload at the target, which may already have some parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    upload: Option<String>,
    /// Set once the target has refused the object with its checksums.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    omits_checksums: bool,
    /// Start of the limited period during which a refused change is retried. Set when the target first
    /// refuses the change with an error that may be permanent, and set again if the period ends while the
    /// target's whole bucket is unusable.
    #[serde(skip_serializing_if = "Option::is_none")]
    refused_unix_ms: Option<u64>,
    /// When the change happened.
    unix_ms: u64,
    /// The modification time of the version or delete marker itself. A step in `older` has the value of the
    /// change that contains it, or `None` if that change belongs to a batch job. Also `None` for a tag
    /// change, and in changes that earlier builds have queued. If the field is `None`, `unix_ms` is used
    /// instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    modified_unix_ms: Option<u64>,
    /// Whether a batch job is copying an existing version. Such a change does not replace an object at the
    /// target that is newer or unknown locally.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_of_job: bool,
    /// The ETag of the version, without quotes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    etag: String,
    /// The state of the version before it was removed, or before it was queued again.
    #[serde(skip_serializing_if = "Option::is_none")]
    former: Option<Box<FormerVersion>>,
    /// Older versions of the key that must be sent first. The field remains `Some` after all of them were
    /// sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    older: Option<OlderVersions>,
    /// Whether this change is one of the steps in the `older` field of another change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_older: bool,
    /// The id of the target's newest version before the copy was sent. Used to recognize a copy whose
    /// response was lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_after: Option<String>,
    /// The kind of lock change. Set only for [`ChangeKind::Lock`].
    #[serde(skip_serializing_if = "Option::is_none")]
    lock: Option<LockEdit>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum ChangeKind {
    #[default]
    Write,
    Delete,
    Tag,
    /// The removal of a version. Stored as `Tag` with [`Change::former`] set.
    #[serde(rename(serialize = "tag"))]
    Remove,
    /// A change of retention or legal hold. Stored as `Tag` with [`Change::lock`] set.
    #[serde(rename(serialize = "tag"))]
    Lock,
}

impl ChangeKind {
    fn is_copied_by(self, rule: &ReplicationRule) -> bool {
        match self {
            ChangeKind::Write | ChangeKind::Tag | ChangeKind::Lock => true,
            ChangeKind::Delete => rule.copies_delete_markers,
            ChangeKind::Remove => rule.copies_removals(),
        }
    }
}

/// Returns a queue name and a serialized `Change` for each target to which `event` must be replicated.
pub(super) fn changes(
    rules: &ReplicationRules,
    bucket: BucketId,
    event: &EventDetails,
) -> Vec<(String, Bytes)> {
    let Some(change) = change_of(bucket, event) else { return Vec::new() };
    let rules = rules.of_object(&change.key, change.tagging.as_deref());
    let rules = rules.filter(|rule| change.kind.is_copied_by(rule) && change.is_for(event, &rule.target));
    change.queued_for(rules.map(|rule| rule.target.as_str()))
}

/// Returns the change that `event` causes at replication targets, or `None` if such an event is never replicated.
fn change_of(bucket: BucketId, event: &EventDetails) -> Option<Change> {
    let former = event.former.as_deref();
    let lock = event.lock_edit();
    let kind = match event.kind {
        EventKind::ToReplicate if lock.is_some() => ChangeKind::Lock,
        EventKind::Put | EventKind::Post | EventKind::Copy | EventKind::Complete => ChangeKind::Write,
        EventKind::ToReplicate if former.is_some_and(|former| former.is_delete_marker) => ChangeKind::Delete,
        EventKind::ToReplicate => ChangeKind::Write,
        EventKind::DeleteMarker => ChangeKind::Delete,
        EventKind::Tagged | EventKind::Untagged => ChangeKind::Tag,
        EventKind::Removed if former.is_some() => ChangeKind::Remove,
        EventKind::Read(_) => return None,
        // As in AWS and MinIO, deletions by lifecycle rules are not replicated.
        EventKind::Removed | EventKind::Expired | EventKind::ExpiredWithMarker | EventKind::Acl => {
            return None;
        }
    };
    // Changes that arrived through replication are not replicated again, except for locks: a copy follows the
    // lock of its original even if that lock was changed at another site.
    if lock.is_none() && event.requester.as_ref().is_some_and(|requester| requester.is_replication) {
        return None;
    }
    let tagging = former.map_or(event.tagging.as_deref(), |former| header_of(&former.headers, TAGGING));
    Some(Change {
        lock,
        bucket: *bucket.as_bytes(),
        key: event.key.clone(),
        version: event.version.clone(),
        kind,
        size: event.size,
        tagging: tagging.map(str::to_owned),
        unix_ms: event.unix_ms,
        modified_unix_ms: (kind != ChangeKind::Tag).then_some(event.modified_unix_ms),
        is_of_job: lock.is_none() && event.target.is_some(),
        etag: event.etag.clone(),
        former: event.former.clone(),
        ..Change::default()
    })
}

/// Returns the name of the replication target that `queue` belongs to, or `None` for a notification queue.
pub(super) fn target_of_queue(queue: &str) -> Option<&str> {
    queue.strip_prefix(REPLICATION_QUEUE)
}

impl Change {
    pub(super) fn read(json: &[u8]) -> Result<Change, String> {
        let mut change: Change = serde_json::from_slice(json)
            .map_err(|_| "this version cannot read the change to be copied".to_owned())?;
        if change.kind == ChangeKind::Tag && change.former.is_some() {
            change.kind = ChangeKind::Remove;
        }
        if change.lock.is_some() {
            change.kind = ChangeKind::Lock;
        }
        Ok(change)
    }

    /// Whether this change, which `event` has caused, may go to `target`. A batch job names one target.
    fn is_for(&self, event: &EventDetails, target: &str) -> bool {
        !self.is_of_job || event.target.as_deref() == Some(target)
    }

    /// Returns the name of the queue of each target, with this change in serialized form.
    fn queued_for<'a>(&self, targets: impl Iterator<Item = &'a str>) -> Vec<(String, Bytes)> {
        let json = Bytes::from(to_json(self));
        targets.map(|target| (format!("{REPLICATION_QUEUE}{target}"), json.clone())).collect()
    }

    pub(super) fn bucket(&self) -> BucketId {
        BucketId::from_bytes(self.bucket)
    }

    pub(super) fn into_key(self) -> String {
        self.key
    }

    pub(super) fn unix_ms(&self) -> u64 {
        self.unix_ms
    }

    /// Whether this change writes a large object, and so takes long to apply.
    pub(super) fn is_large(&self) -> bool {
        self.kind == ChangeKind::Write && self.size >= LARGE_BYTES_MIN
    }

    /// Whether the target has refused this change, or its next step, with an error that may be permanent.
    pub(super) fn is_refused(&self) -> bool {
        let step = self.older.as_ref().and_then(|older| older.steps.first());
        step.unwrap_or(self).refused_unix_ms.is_some()
    }

    /// Returns what this change adds to the statistics: a count of one, and the bytes that it sends.
    pub(super) fn amount(&self) -> Amount {
        Amount { count: 1, bytes: if self.kind == ChangeKind::Write { self.size } else { 0 } }
    }

    /// Returns the rule that replicates this change to `target`, if the bucket still has one.
    pub(super) fn rule<'a>(
        &'a self,
        rules: &'a ReplicationRules,
        target: &str,
    ) -> Option<&'a ReplicationRule> {
        rules
            .of_object(&self.key, self.tagging.as_deref())
            .find(|rule| rule.target == target && self.kind.is_copied_by(rule))
    }

    /// Whether this change belongs to a sequence of versions of one key that are sent together.
    fn is_in_sequence(&self) -> bool {
        self.is_older || self.older.is_some()
    }
}

/// Applies a change, or one step of it, at a target. Returns the remaining work as a serialized `Change`, if
/// there is any. After an error, the change must be retried.
pub(super) async fn replicate(
    shared: &Shared,
    bucket: &str,
    rules: &ReplicationRules,
    rule: &ReplicationRule,
    change: &Change,
    confirm_lead: &ConfirmLead,
) -> Result<Option<Bytes>, String> {
    let replicator = Replicator::new(shared, bucket, rules, rule, change)?;
    let rest = replicator.advance(change, confirm_lead).await;
    let rest = rest.map_err(|failure| format!("{}: {}", change.key, failure.why))?;
    Ok(rest.map(|rest| to_json(&rest).into()))
}

/// Aborts the multipart uploads that were started for a change that is no longer needed.
pub(super) async fn abandon(shared: &Shared, target: &str, change: &Change) {
    if let Some(remote) = RemoteObject::for_target(shared, target, &change.key) {
        let step = change.older.as_ref().and_then(|older| older.steps.first());
        remote.abort(change.upload.as_deref()).await;
        remote.abort(step.and_then(|step| step.upload.as_deref())).await;
    }
}

/// Whether the rule's target is down: a HEAD request for its bucket gets no response, or a server error.
pub(super) async fn is_away(shared: &Shared, rule: &ReplicationRule) -> bool {
    let Some(bucket) = RemoteObject::for_target(shared, &rule.target, "") else { return false };
    let answer = bucket.exchange("HEAD", vec![], vec![], Body::Empty).await;
    !answer.is_ok_and(|answer| answer.status < 500)
}

fn check_path(key: &str) -> Result<(), Failure> {
    if key.split('/').any(|part| matches!(part, "." | "..")) {
        Err(FailureKind::Lasting.because("HTTP clients cannot send a path with a . or .. segment"))
    } else {
        Ok(())
    }
}

/// The outcome of one attempt to apply a change.
enum Attempt {
    /// A copy was created. Contains the id of the copy, if that id is known for certain.
    Made(Option<String>),
    /// The change is finished, and created no new version at the target.
    Done,
    /// The change is not finished. Contains the remaining work.
    Rest(Box<Change>),
    /// The change was not applied, because the target has something newer.
    Outdated,
    /// The change was abandoned for the given reason.
    GivenUp(String),
}

impl Attempt {
    fn rest(change: Change) -> Attempt {
        Attempt::Rest(Box::new(change))
    }

    /// Builds `Attempt::Made` from a response that describes the copy.
    fn made(response: &HttpResponse) -> Attempt {
        Attempt::Made(id_in(response).map(str::to_owned))
    }
}

/// Copies an object of a bucket to a target.
struct Replicator<'a> {
    shared: &'a Shared,
    bucket: &'a str,
    key: &'a str,
    rules: &'a ReplicationRules,
    /// The rule under which the change is replicated.
    rule: &'a ReplicationRule,
    target: &'a str,
    /// The version to replicate, or `None` in an unversioned bucket.
    version: Option<VersionId>,
    /// The object with the same key at the target.
    remote: RemoteObject<'a>,
}

impl<'a> Replicator<'a> {
    fn new(
        shared: &'a Shared,
        bucket: &'a str,
        rules: &'a ReplicationRules,
        rule: &'a ReplicationRule,
        change: &'a Change,
    ) -> Result<Self, String> {
        let target = &rule.target;
        let remote = RemoteObject::for_target(shared, target, &change.key);
        let remote = remote.ok_or_else(|| match shared.store.check_seal() {
            Ok(()) => "it is missing in the configuration of this node".to_owned(),
            Err(error) => error.to_string(),
        })?;
        let remote = remote.copying(shared, bucket);
        let version = change.version.as_deref().and_then(VersionId::parse);
        Ok(Replicator { shared, bucket, rules, rule, target, key: &change.key, version, remote })
    }

    /// Performs the next step of a change, and returns the remaining work, if any.
    async fn advance(&self, change: &Change, confirm_lead: &ConfirmLead) -> Result<Option<Change>, Failure> {
        if matches!(change.kind, ChangeKind::Delete | ChangeKind::Remove)
            && self.shared.store.is_unconfirmed_site()
        {
            return Err(FailureKind::Passing
                .because("deletions wait until another site confirms that this one is current"));
        }
        if self.was_made(change).await? {
            // The change was already applied before a crash. Do not repeat it: by now the target may have
            // something newer, or nothing.
            abandon(self.shared, self.target, change).await;
            self.shared.counters().replicated_total.add(1);
            return Ok(None);
        }
        let Some(mut older) =
            change.older.clone().filter(|older| !older.steps.is_empty() || !older.rest.is_empty())
        else {
            return self.attempt_and_note(change, confirm_lead).await;
        };
        if older.steps.is_empty() {
            self.add_steps(&mut older, &self.history().await?, change);
        } else {
            let step = Change { key: change.key.clone(), ..older.steps.remove(0) };
            let replicator = Replicator::new(self.shared, self.bucket, self.rules, self.rule, &step)?;
            if let Some(rest) = Box::pin(replicator.advance(&step, confirm_lead)).await? {
                older.steps.insert(0, rest);
            }
        }
        Ok(Some(Change { older: Some(older), ..change.clone() }))
    }

    /// Whether the version's replication status shows that this change has already copied the version.
    async fn was_made(&self, change: &Change) -> Result<bool, ObjectError> {
        if matches!(change.kind, ChangeKind::Tag | ChangeKind::Remove | ChangeKind::Lock) {
            return Ok(false);
        }
        // Reading the status of a delete marker requires a listing, so skip it where a repetition is
        // harmless. Resending the newest delete marker hides no later version, and a duplicate matters only
        // if the rule replicates removals.
        if change.kind == ChangeKind::Delete
            && !self.rule.copies_removals()
            && !change.is_of_job
            && !change.is_in_sequence()
            && let Err(ObjectError::DeleteMarker { version, .. }) =
                self.shared.store.head(self.bucket, self.key, None).await
            && Some(version) == self.version
        {
            return Ok(false);
        }
        let Some(headers) = self.own_headers().await? else { return Ok(false) };
        // The status of an older version is not reset to pending before the version is sent. If the status is
        // still the same as when the step was planned, it may refer to a copy that the target has lost.
        let former = change.former.as_ref().and_then(|former| status_at(&former.headers, self.target));
        let is_stale = change.is_older && former == status_at(&headers, self.target);
        Ok(is_completed(&headers, self.target) && !is_stale)
    }

    /// Attempts a change once, and returns the remaining work. If no work remains, records the result in the
    /// version's status and in the counters.
    async fn attempt_and_note(
        &self,
        change: &Change,
        confirm_lead: &ConfirmLead,
    ) -> Result<Option<Change>, Failure> {
        let Replicator { shared, bucket, key, target, .. } = *self;
        let count = |what| shared.store.count_replicated(change.bucket(), what, change.amount());
        let is_write = change.kind == ChangeKind::Write;
        let former =
            change.former.as_ref().map(|former| copies_at(&former.headers, target)).unwrap_or_default();
        match self.attempt(change, confirm_lead).await? {
            Attempt::Rest(rest) => return Ok(Some(*rest)),
            Attempt::Done if change.is_of_job => drop(self.note_status(&completed(former)).await?),
            Attempt::Done => {}
            Attempt::Made(id) => {
                let is_noted = self.note_status(&completed(id.as_deref().into_iter().chain(former))).await?;
                if let Some(id) = id
                    && !is_noted
                    && self.rule.copies_removals()
                {
                    self.remember_late_copy(change, &id);
                }
                if is_write {
                    count(Replicated::Copied(target));
                }
            }
            Attempt::Outdated if is_write || change.is_of_job => {
                // If the version was copied earlier, that copy still lies below the target's newer version,
                // so the status stays `COMPLETED`.
                let status = if former.is_empty() { FAILED.to_owned() } else { completed(former) };
                if self.note_status(&status).await? && status == FAILED {
                    count(Replicated::Failed(target));
                }
            }
            Attempt::Outdated => {}
            Attempt::GivenUp(why) => {
                if is_write && change.older.as_ref().is_some_and(|older| older.was_absent) {
                    match self.hide_older(confirm_lead).await {
                        Err(failure) if failure.kind == FailureKind::Passing => return Err(failure),
                        Err(Failure { why, .. }) => tracing::warn!(
                            bucket,
                            target,
                            key,
                            why,
                            "an older version stays current at the target"
                        ),
                        Ok(()) => {}
                    }
                }
                if change.is_of_job || change.is_older {
                    self.note_status(&format!("{FAILED}: {why:.WHY_CHARS_MAX$}")).await?;
                } else if is_write {
                    self.note_status(FAILED).await?;
                }
                shared.counters().replication_failures_total.add(1);
                count(Replicated::Failed(target));
                tracing::warn!(
                    bucket,
                    target,
                    key,
                    version = change.version,
                    why,
                    "an object is not replicated"
                );
            }
        }
        Ok(None)
    }

    /// Attempts a change once. After an error, the change must be retried later.
    async fn attempt(&self, change: &Change, confirm_lead: &ConfirmLead) -> Result<Attempt, String> {
        let Failure { kind, why } = match self.make(change, confirm_lead).await {
            Ok(rest @ Attempt::Rest(_)) => return Ok(rest),
            Ok(ended) => {
                self.shared.counters().replicated_total.add(1);
                return Ok(ended);
            }
            Err(failure) => failure,
        };
        let now = self.shared.env.unix_millis();
        let upload = change.upload.as_deref();
        if kind == FailureKind::OfUpload {
            // Abort the upload, so that the next attempt starts a new upload instead of resuming this one.
            self.remote.abort(upload).await;
        }
        let is_existing = change.is_of_job || change.is_older;
        let gives_way = why.starts_with(DENIED) && self.gives_way(change).await;
        let refused_ms_max = if is_existing || gives_way || change.kind == ChangeKind::Remove {
            REFUSED_TO_JOB_MS_MAX
        } else {
            REFUSED_MS_MAX
        };
        // Decide whether to retry temporary failures indefinitely:
        // - A client's change is always retried.
        // - An existing version in a sequence is retried unless its body is unreadable, because a skipped
        //   version cannot be inserted later.
        // - A single version of a batch job is retried only if its multipart upload has begun.
        let waits = !is_existing
            || if change.is_in_sequence() { !why.starts_with(UNREADABLE) } else { upload.is_some() };
        match (kind, change.refused_unix_ms.filter(|since| !is_in_future(*since, now))) {
            (FailureKind::Passing, _) if waits => return Err(why),
            (FailureKind::NotUnderstood, _)
                if change.kind == ChangeKind::Write && !change.omits_checksums =>
            {
                self.remote.abort(upload).await;
                return Ok(Attempt::rest(Change { upload: None, omits_checksums: true, ..change.clone() }));
            }
            (FailureKind::NotUnderstood | FailureKind::Lasting, _) => {}
            (_, Some(since)) if now.saturating_sub(since) < refused_ms_max => return Err(why),
            (_, Some(_)) if self.remote.is_bucket_usable().await => {}
            _ => return Ok(Attempt::rest(Change { refused_unix_ms: Some(now), ..change.clone() })),
        }
        // Only the leader may abort the upload: a new leader may be continuing it.
        if !confirm_lead().await {
            return Err(why);
        }
        self.remote.abort(upload).await;
        Ok(Attempt::GivenUp(why))
    }

    /// Whether a more urgent change might be waiting in the queue behind this tag or lock change. A later
    /// write or deletion of the key is more urgent. For a tag change in a bucket with object lock, the result
    /// is always `true`, because the extension of a lock might be waiting.
    async fn gives_way(&self, change: &Change) -> bool {
        if !matches!(change.kind, ChangeKind::Tag | ChangeKind::Lock) {
            return false;
        }
        let store = &self.shared.store;
        if change.kind == ChangeKind::Tag
            && store.bucket(self.bucket).await.is_ok_and(|bucket| bucket.settings.lock.is_some())
        {
            return true;
        }
        match store.head(self.bucket, self.key, None).await {
            Ok(current) => current.version != self.version && current.modified_unix_ms >= change.unix_ms,
            Err(ObjectError::DeleteMarker { modified_unix_ms, .. }) => modified_unix_ms >= change.unix_ms,
            Err(_) => false,
        }
    }

    /// Fetches the key's current state at the target, and then confirms that this node still leads the
    /// partition. The confirmation proves that the fetched state contains nothing that a later leader has
    /// sent.
    async fn look(&self, confirm_lead: &ConfirmLead) -> Result<HttpResponse, Failure> {
        let newest = self.remote.newest().await?;
        if !confirm_lead().await {
            return Err("this node may not lead the partition any more".to_owned().into());
        }
        Ok(newest)
    }

    async fn make(&self, change: &Change, confirm_lead: &ConfirmLead) -> Result<Attempt, Failure> {
        check_path(self.key)?;
        if let (ChangeKind::Remove, Some(removed)) = (change.kind, &change.former) {
            return self.remove(change, removed).await.map(|()| Attempt::Done);
        }
        if let Some(edit) = change.lock {
            return self.copy_lock(edit, confirm_lead).await.map(|()| Attempt::Done);
        }
        let newest = self.look(confirm_lead).await?;
        if change.kind == ChangeKind::Tag && self.tag_known_copy().await? {
            return Ok(Attempt::Done);
        }
        if let Some(instead) = self.instead_of_sending(change, &newest).await? {
            self.remote.abort(change.upload.as_deref()).await;
            return Ok(instead);
        }
        // If removals are replicated or a sequence is being sent, each version needs exactly one copy. That
        // includes a delete marker on top of another delete marker.
        let is_exact = self.rule.copies_removals() || change.is_in_sequence();
        let is_sent = match change.kind {
            ChangeKind::Write => true,
            ChangeKind::Delete if newest.status != 200 => {
                let is_due = |headers| change.is_in_sequence() || !is_completed(&headers, self.target);
                (is_exact || change.is_of_job) && self.own_headers().await?.is_some_and(is_due)
            }
            _ => newest.status == 200,
        };
        if !is_sent {
            return self.remote.confirm_absence().await.map(|()| Attempt::Done);
        }
        if change.kind == ChangeKind::Tag {
            return self.tag(&newest).await.map(|()| Attempt::Done);
        }
        let names_source = change.kind == ChangeKind::Write && newest.header("server") == Some("Buckets");
        let sent_after = Some(id_in(&newest).unwrap_or(NO_VERSION).to_owned());
        if is_exact && !names_source && change.sent_after != sent_after {
            return Ok(Attempt::rest(Change { sent_after, ..change.clone() }));
        }
        match change.kind {
            ChangeKind::Write => self.write(change, &newest).await,
            _ => self.delete(&newest, change.version.as_deref()).await,
        }
    }

    /// Returns the outcome of a change that must not be sent now, or `None` if the change should be sent.
    async fn instead_of_sending(
        &self,
        change: &Change,
        newest: &HttpResponse,
    ) -> Result<Option<Attempt>, Failure> {
        if let Some(made) = self.find_unanswered(change, newest).await? {
            return Ok(Some(made));
        }
        let older = match self.plan(change, newest).await? {
            Some((Need::Nothing, _)) => return Ok(Some(Attempt::Done)),
            Some((Need::Conflict, _)) => return Ok(Some(Attempt::Outdated)),
            Some((Need::From(_), older)) => older,
            None => None,
        };
        if self.is_outdated(change, newest).await? {
            return Ok(Some(Attempt::Outdated));
        }
        Ok(older.is_some().then(|| {
            Attempt::rest(Change {
                older,
                upload: None,
                refused_unix_ms: None,
                sent_after: None,
                ..change.clone()
            })
        }))
    }

    /// Finds the copy that an earlier attempt created, if that attempt's response was lost.
    async fn find_unanswered(
        &self,
        change: &Change,
        newest: &HttpResponse,
    ) -> Result<Option<Attempt>, Failure> {
        if newest.status == 200 && is_copied(newest, change) {
            // The source version `null` proves nothing, because other buckets have versions with that id too.
            let is_proven = newest.header(SOURCE_VERSION) != Some(copies::NULL);
            return Ok(Some(if is_proven { Attempt::made(newest) } else { Attempt::Made(None) }));
        }
        let (Some(before), Some(id)) = (&change.sent_after, id_in(newest)) else { return Ok(None) };
        let is_alike = match change.kind {
            ChangeKind::Write => {
                has_etag(newest, &change.etag)
                    && newest.header(REPLICATION_STATUS) == Some(REPLICA)
                    && newest.header(SOURCE_VERSION).is_none()
            }
            _ => newest.status != 200 && newest.header(WRITTEN).is_none(),
        };
        if id == before || !is_alike || self.history().await?.iter().any(|own| names(&own.headers, id)) {
            return Ok(None);
        }
        if change.kind == ChangeKind::Delete && newest.header("server") == Some("Buckets") {
            // A delete marker at the target reports the id of its original only when the marker is requested
            // by version id.
            let marker =
                self.remote.exchange("HEAD", vec![("versionId", id)], vec![replica()], Body::Empty).await?;
            if change.version.as_deref().is_some_and(|own| confirms(&marker, own)) {
                return Ok(Some(Attempt::made(newest)));
            }
        }
        // The version found could also be a client's delete marker, or the copy of an identical object from
        // another bucket. So its id is not recorded.
        Ok(Some(Attempt::Made(None)))
    }

    /// Whether the key's current state at the target takes precedence over `change`.
    async fn is_outdated(&self, change: &Change, newest: &HttpResponse) -> Result<bool, Failure> {
        // A job must also copy an object that was restored locally, although the object may be older than a
        // delete marker at the target. So compare with the time when the job queued the change, not with the
        // version's own time.
        let modified_unix_ms = if change.is_of_job { None } else { change.modified_unix_ms };
        if is_newer(newest, &Change { modified_unix_ms, ..change.clone() }) {
            return Ok(true);
        }
        if newest.status != 200 {
            return Ok(false);
        }
        Ok(self.is_overtaken(newest).await?
            || change.kind == ChangeKind::Delete && self.is_undone(newest).await?)
    }

    /// Records in the version's metadata whether the target has a copy of it. Returns false if the version
    /// was removed in the meantime.
    async fn note_status(&self, status: &str) -> Result<bool, ObjectError> {
        let header = (ChangeableHeader::ReplicationTo(self.target.to_owned()), Some(status.to_owned()));
        let store = &self.shared.store;
        let noted =
            store.set_header(self.bucket, self.key, self.version, header, WriteCondition::Always, None);
        match noted.await {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
                Ok(false)
            }
            noted => noted.map(|_| true),
        }
    }

    /// Returns the local version of which the target's object is a copy. Returns `None` if the object names
    /// no original, if the original was removed, or if the object was copied from another bucket.
    async fn copied(&self, present: &HttpResponse) -> Result<Option<ObjectInfo>, Failure> {
        let Some(copied) = present.header(SOURCE_VERSION).and_then(VersionId::parse) else {
            return Ok(None);
        };
        match self.shared.store.head(self.bucket, self.key, Some(copied)).await {
            Ok(copied) => Ok(Some(copied)),
            Err(ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the target's object is a copy of a version that is newer than the one being replicated.
    async fn is_overtaken(&self, present: &HttpResponse) -> Result<bool, Failure> {
        let copied = self.copied(present).await?.and_then(|copied| copied.version);
        Ok(copied.zip(self.version).is_some_and(|(copied, of_change)| copied.is_newer_than(&of_change)))
    }

    /// Whether a deletion was undone locally: the key has an object again, and either the delete marker is
    /// gone, or a batch job at the target has copied the target's object back.
    async fn is_undone(&self, present: &HttpResponse) -> Result<bool, Failure> {
        let store = &self.shared.store;
        let current = match store.head(self.bucket, self.key, None).await {
            Ok(current) => current,
            Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let origin = header_of(&current.headers, SOURCE_VERSION);
        if origin.is_some() && origin == present.header("x-amz-version-id") {
            return Ok(true);
        }
        match store.head(self.bucket, self.key, self.version).await {
            Err(ObjectError::NoSuchVersion) => Ok(true),
            Ok(_) | Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

/// Whether the target's object was written by a client rather than by replication. Only a Buckets target
/// reports this.
fn is_of_client(present: &HttpResponse) -> bool {
    present.header(REPLICATION_STATUS) == Some(ORIGINAL)
}

/// Whether a client wrote or deleted the object at the target after `change` was made locally. If the target
/// replicates back, it compares the same two times, so both sides agree on which change is newer. Ties are
/// broken by a hash of the bucket id, which, unlike version ids, gives the same result for all versions
/// within one millisecond.
fn is_newer(newest: &HttpResponse, change: &Change) -> bool {
    let own_unix_ms = change.modified_unix_ms.unwrap_or(change.unix_ms);
    if let Some((unix_ms, bucket)) = newest.header(WRITTEN).and_then(|written| written.split_once(' '))
        && let Ok(unix_ms) = unix_ms.parse::<u64>()
    {
        return (unix_ms, bucket) > (own_unix_ms, tie_breaker(change.bucket()).as_str());
    }
    // Earlier builds report the time only in whole seconds, in `Last-Modified`.
    let modified = newest.header("last-modified").and_then(date::parse_http_date);
    is_of_client(newest)
        && modified.is_some_and(|modified| modified > i64::try_from(own_unix_ms / 1000).unwrap_or(i64::MAX))
}

/// Whether the target already has the version, because an earlier attempt succeeded but its response was
/// lost.
fn is_copied(present: &HttpResponse, change: &Change) -> bool {
    // Several writes may have had the version id `null`, so that id is normally ignored. It can be trusted
    // for a job's change or an older version, because the target was first found to have no copy of the
    // version.
    let source = present
        .header(SOURCE_VERSION)
        .filter(|source| change.is_of_job || change.is_older || *source != "null");
    change.kind == ChangeKind::Write && source.is_some() && source == change.version.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_of_two_changes_is_newer() {
        let wins = |(own_ms, own): (u64, u8), (unix_ms, other): (u64, u8)| {
            let bucket = [own; 16];
            let change = serde_json::json!({
                "bucket": bucket, "key": "key", "kind": "write", "size": 1, "unix_ms": 9000, "modified_unix_ms": own_ms,
            });
            let written = format!("{unix_ms} {}", tie_breaker(BucketId::from_bytes([other; 16])));
            let newest = HttpResponse { headers: vec![(WRITTEN.to_owned(), written)], ..Default::default() };
            !is_newer(&newest, &Change::read(change.to_string().as_bytes()).unwrap())
        };
        for (earlier, later) in [((999, 2), (1000, 1)), ((999, 1), (1000, 2)), ((1001, 2), (1002, 1))] {
            assert!(wins(later, earlier) && !wins(earlier, later), "{earlier:?} {later:?}");
        }
        assert_ne!(wins((1001, 1), (1001, 2)), wins((1001, 2), (1001, 1)));
    }

    #[test]
    fn only_writes_of_large_objects_take_long() {
        let rules = "<ReplicationConfiguration><Rule><Status>Enabled</Status><Filter/><Destination>\
                     <Bucket>backup</Bucket></Destination></Rule></ReplicationConfiguration>";
        let rules = ReplicationRules::from_xml(rules.as_bytes(), |_| true).unwrap();
        for (kind, size, expected) in [
            (EventKind::Put, LARGE_BYTES_MIN, true),
            (EventKind::Put, LARGE_BYTES_MIN - 1, false),
            (EventKind::Tagged, LARGE_BYTES_MIN, false),
        ] {
            let event = EventDetails {
                kind,
                key: "key".to_owned(),
                version: None,
                size,
                etag: String::new(),
                tagging: None,
                headers: Vec::new(),
                modified_unix_ms: 0,
                unix_ms: 0,
                requester: None,
                target: None,
                former: None,
            };
            let found = changes(&rules, BucketId::from_bytes([1; 16]), &event);
            let [(_, change)] = &found[..] else { panic!("expected one target: {found:?}") };
            assert_eq!(Change::read(change).unwrap().is_large(), expected, "{kind:?} {size}");
        }
    }
}
