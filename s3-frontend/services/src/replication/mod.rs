//! Copies the objects of buckets with replication rules to other deployments, or other servers of S3.
//!
//! Each change is an event in the queue of its partition, as notifications are (`buckets_engine`'s `partition/events`). So nothing is lost,
//! and the changes of one key arrive in their order.
//!
//! What must hold:
//! - A former leader does not undo what was copied since. So each write has the condition that the key there has the same content as when the
//!   write began, and begins only if whoever sends it still led the partition after it had found that content.
//! - What clients have written or deleted there since a change stays: this side may come back after they had to move to the other one. Of
//!   two changes at two deployments that copy to each other, both take the same one for the later ([`is_newer`]).
//! - A copy of a newer version stays, too, and an object whose deletion was undone here.
//! - A deletion only hides the object there. One that would destroy it is skipped.
//! - An object that cannot be copied does not hold up the others. A target that refuses it holds up its later versions for a day at most.
//! - A checksum that the target does not know is left out.
//! - A copy in parts goes on where it was interrupted, also if the partition has another leader: the queue has the id of its upload.
//! - What was copied is not copied again if the answer was lost, unless the other server is not Buckets: each copy names its source.
//! - A version says that it was copied only if the targets have got it. That is noted before the change leaves the queue, so that it is not made
//!   again after a crash.

pub(super) mod existing;
pub(super) mod failure;
pub(super) mod rules;
pub(super) mod stored_targets;
pub(super) mod target;

use buckets_engine::api::{
    ACL, ChangeableHeader, Checksum, ChecksumKind, ConfirmLead, EncryptionScheme, EventDetails, EventKind,
    ObjectError, ObjectInfo, REPLICATION_QUEUE, REPLICATION_TO, STORAGE_CLASS, TAGGING, VersionId,
    WriteCondition,
};
use buckets_ring::id::BucketId;
use buckets_s3_core::protocol::date;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::{CLOCK_SKEW_SECONDS_MAX, PUT_BYTES_MAX};
use buckets_s3_core::protocol::s3::object_headers::{
    COMPLETED, FAILED, IF_NEWEST, MIGRATED_FROM, NO_VERSION, ORIGINAL, REPLICATION_STATUS, SOURCE_VERSION,
    WRITTEN, header_of, tie_breaker,
};
use buckets_s3_core::protocol::s3::replication::{ReplicationRule, ReplicationRules};
use buckets_s3_core::protocol::s3::tags::Tags;
use buckets_s3_core::protocol::s3::xml::writer::XmlWriter;
use buckets_s3_core::protocol::s3::{checksum, lock_headers};
use buckets_s3_core::server::HttpResponse;
use buckets_s3_core::server::Shared;
use bytes::Bytes;
use failure::{Failure, FailureKind, RequestOutcome};
use serde::{Deserialize, Serialize};
use target::{Body, RemoteObject, SentParts, replica};

/// Of these only a few are copied at the same time, so that others do not wait for them.
pub(super) const LARGE_BYTES_MIN: u64 = 16 << 20;
/// Of a part of an upload, unless it is the last one.
const PART_BYTES_MIN: u64 = 5 << 20;
/// By so much the clock of the other server may be ahead, in milliseconds: it refuses all requests if there is a larger difference.
const SKEW_MS: u64 = CLOCK_SKEW_SECONDS_MAX.unsigned_abs() * 1000;
/// For so long a change is repeated that a working target refuses, in milliseconds. Its operators may have to add a permission.
const REFUSED_MS_MAX: u64 = 24 * 3600 * 1000;
/// The same for a batch job, which reports the object and goes on.
const REFUSED_TO_JOB_MS_MAX: u64 = 15_000;
/// Of the reason that is stored with the status `FAILED`.
const WHY_CHARS_MAX: usize = 300;

/// What is to be done at a target.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Change {
    bucket: [u8; 16],
    key: String,
    version: Option<String>,
    kind: ChangeKind,
    /// Bytes of the body.
    size: u64,
    /// The tags that the version had then.
    #[serde(skip_serializing_if = "Option::is_none")]
    tagging: Option<String>,
    /// The id of an upload there, which may have some parts already.
    #[serde(skip_serializing_if = "Option::is_none")]
    upload: Option<String>,
    /// The target has refused the object with its checksums. A node that does not know this field sends them, as it always does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    omits_checksums: bool,
    /// When the target first refused it in a way that may never end. A node that does not know this field goes on waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    refused_unix_ms: Option<u64>,
    /// When it happened.
    unix_ms: u64,
    /// The time of the version or delete marker itself. Changes that earlier builds have queued lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    modified_unix_ms: Option<u64>,
    /// A batch job copies an existing version: it replaces only copies of older ones. Stored from format level 6 on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_of_job: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum ChangeKind {
    Write,
    Delete,
    Tag,
}

impl ChangeKind {
    fn is_copied_by(self, rule: &ReplicationRule) -> bool {
        self != ChangeKind::Delete || rule.copies_delete_markers
    }
}

/// The targets that an event concerns, as names of queues, and what is to be done there.
pub(super) fn changes(
    rules: &ReplicationRules,
    bucket: BucketId,
    event: &EventDetails,
) -> Vec<(String, Bytes)> {
    let kind = match event.kind {
        EventKind::Put | EventKind::Post | EventKind::Copy | EventKind::Complete => ChangeKind::Write,
        EventKind::ToReplicate => ChangeKind::Write,
        EventKind::DeleteMarker => ChangeKind::Delete,
        EventKind::Tagged | EventKind::Untagged => ChangeKind::Tag,
        // As at AWS: what lifecycle rules delete, and versions that somebody removes for good, stay at the target.
        EventKind::Removed | EventKind::Expired | EventKind::ExpiredWithMarker | EventKind::Acl => {
            return Vec::new();
        }
    };
    if event.requester.as_ref().is_some_and(|requester| requester.is_replication) {
        return Vec::new();
    }
    let change = Change {
        bucket: *bucket.as_bytes(),
        key: event.key.clone(),
        version: event.version.clone(),
        kind,
        size: event.size,
        tagging: event.tagging.clone(),
        upload: None,
        omits_checksums: false,
        refused_unix_ms: None,
        unix_ms: event.unix_ms,
        modified_unix_ms: (kind != ChangeKind::Tag).then_some(event.modified_unix_ms),
        is_of_job: event.target.is_some(),
    };
    let json = Bytes::from(to_json(&change));
    let rules = rules.of_object(&event.key, event.tagging.as_deref());
    let is_meant = |rule: &ReplicationRule| event.target.as_ref().is_none_or(|target| *target == rule.target);
    let rules = rules.filter(|rule| kind.is_copied_by(rule) && is_meant(rule));
    rules.map(|rule| (format!("{REPLICATION_QUEUE}{}", rule.target), json.clone())).collect()
}

/// The name of the target whose queue this is; `None` if it is one of notifications.
pub(super) fn target_of_queue(queue: &str) -> Option<&str> {
    queue.strip_prefix(REPLICATION_QUEUE)
}

impl Change {
    pub(super) fn read(json: &[u8]) -> Result<Change, String> {
        serde_json::from_slice(json)
            .map_err(|_| "this version cannot read the change to be copied".to_owned())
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

    /// Whether it takes long to make this change.
    pub(super) fn is_large(&self) -> bool {
        self.kind == ChangeKind::Write && self.size >= LARGE_BYTES_MIN
    }

    /// Whether the present rules of the bucket still copy it to the target.
    pub(super) fn is_wanted(&self, rules: Option<&ReplicationRules>, target: &str) -> bool {
        let copies = |rule: &ReplicationRule| rule.target == target && self.kind.is_copied_by(rule);
        rules.is_some_and(|rules| rules.of_object(&self.key, self.tagging.as_deref()).any(copies))
    }
}

/// Makes a change at a target, or a part of it, and returns the rest. An error means that it is to be tried again.
pub(super) async fn replicate(
    shared: &Shared,
    bucket: &str,
    target: &str,
    change: &Change,
    confirm_lead: &ConfirmLead,
) -> Result<Option<Bytes>, String> {
    let replicator = Replicator::new(shared, bucket, target, change)?;
    if change.kind == ChangeKind::Write
        && let Ok(object) = shared.store.head(bucket, &change.key, replicator.version).await
        && status_at(&object, target) == Some(COMPLETED)
    {
        // Before a crash. By now something newer may be there, or nothing.
        replicator.remote.abort(change.upload.as_deref()).await;
        shared.counters().replicated_total.add(1);
        return Ok(None);
    }
    let attempt = replicator.attempt(change, confirm_lead).await;
    let status = match attempt.map_err(|why| format!("{}: {why}", change.key))? {
        Attempt::Rest(rest) => return Ok(Some(to_json(&rest).into())),
        Attempt::Made => COMPLETED.to_owned(),
        Attempt::Outdated => FAILED.to_owned(),
        Attempt::GivenUp(why) => {
            shared.counters().replication_failures_total.add(1);
            tracing::warn!(bucket, target, key = change.key, why, "an object is not replicated");
            match change.is_of_job {
                true => format!("{FAILED}: {why:.WHY_CHARS_MAX$}"),
                false => FAILED.to_owned(),
            }
        }
    };
    if change.kind == ChangeKind::Write {
        let noted = replicator.note_status(target, &status).await;
        noted.map_err(|error| format!("{}: {error}", change.key))?;
    }
    Ok(None)
}

/// Removes what was begun of a change that is not wanted any more.
pub(super) async fn abandon(shared: &Shared, target: &str, change: &Change) {
    if let Some(remote) = RemoteObject::of(shared, target, &change.key) {
        remote.abort(change.upload.as_deref()).await;
    }
}

/// Whether the target of a rule answers nothing at the moment, whatever it is asked.
pub(super) async fn is_away(shared: &Shared, rule: &ReplicationRule) -> bool {
    let Some(bucket) = RemoteObject::of(shared, &rule.target, "") else { return false };
    let answer = bucket.exchange("HEAD", vec![], vec![], Body::Empty).await;
    !answer.is_ok_and(|answer| answer.status < 500)
}

fn check_path(key: &str) -> Result<(), Failure> {
    match key.split('/').any(|part| matches!(part, "." | "..")) {
        true => Err(FailureKind::Lasting.because("programs cannot send a path with . or ..")),
        false => Ok(()),
    }
}

/// What has become of a change.
enum Attempt {
    Made,
    /// This is to be done next.
    Rest(Change),
    /// It is not made, because the target has something newer.
    Outdated,
    /// It is not made for this reason.
    GivenUp(String),
}

/// Copies an object of a bucket to a target.
struct Replicator<'a> {
    shared: &'a Shared,
    bucket: &'a str,
    key: &'a str,
    /// `None` in a bucket without versions.
    version: Option<VersionId>,
    /// What has the key there.
    remote: RemoteObject<'a>,
}

impl<'a> Replicator<'a> {
    fn new(shared: &'a Shared, bucket: &'a str, target: &str, change: &'a Change) -> Result<Self, String> {
        let remote = RemoteObject::of(shared, target, &change.key);
        let remote = remote.ok_or("it is missing in the configuration of this node")?;
        let version = change.version.as_deref().and_then(VersionId::parse);
        Ok(Replicator { shared, bucket, key: &change.key, version, remote })
    }

    /// Tries a change once. An error means that it is to be tried again later.
    async fn attempt(&self, change: &Change, confirm_lead: &ConfirmLead) -> Result<Attempt, String> {
        let Failure { kind, why } = match self.make(change, confirm_lead).await {
            Ok(rest @ Attempt::Rest(_)) => return Ok(rest),
            Ok(ended) => {
                self.shared.counters().replicated_total.add(1);
                return Ok(ended);
            }
            Err(failure) => failure,
        };
        let (now, upload) = (self.shared.env.unix_millis(), change.upload.as_deref());
        if kind == FailureKind::OfUpload {
            // The next attempt does not find it, and begins another one.
            self.remote.abort(upload).await;
        }
        let refused_ms_max = if change.is_of_job { REFUSED_TO_JOB_MS_MAX } else { REFUSED_MS_MAX };
        match (kind, change.refused_unix_ms) {
            (FailureKind::Passing, _) if !change.is_of_job || upload.is_some() => return Err(why),
            (FailureKind::NotUnderstood, _)
                if change.kind == ChangeKind::Write && !change.omits_checksums =>
            {
                self.remote.abort(upload).await;
                return Ok(Attempt::Rest(Change { upload: None, omits_checksums: true, ..change.clone() }));
            }
            (FailureKind::NotUnderstood | FailureKind::Lasting, _) => {}
            (_, Some(since)) if now.saturating_sub(since) < refused_ms_max => return Err(why),
            (_, Some(_)) if self.remote.is_bucket_usable().await => {}
            _ => return Ok(Attempt::Rest(Change { refused_unix_ms: Some(now), ..change.clone() })),
        }
        // Its successor may be at work on the upload.
        if !confirm_lead().await {
            return Err(why);
        }
        self.remote.abort(upload).await;
        Ok(Attempt::GivenUp(why))
    }

    async fn make(&self, change: &Change, confirm_lead: &ConfirmLead) -> Result<Attempt, Failure> {
        check_path(self.key)?;
        let upload = change.upload.as_deref();
        let newest = self.remote.newest().await?;
        if !confirm_lead().await {
            return Err("this node may not lead the partition any more".to_owned().into());
        }
        let present = Some(&newest).filter(|newest| newest.status == 200);
        let done = match present {
            Some(present) if is_copied(present, change) => Some(Attempt::Made),
            // It may have been queued twice.
            Some(present) if change.is_of_job && self.has_same_content(present).await? => Some(Attempt::Made),
            _ => self.is_outdated(change, &newest).await?.then_some(Attempt::Outdated),
        };
        if let Some(done) = done {
            self.remote.abort(upload).await;
            return Ok(done);
        }
        match (change.kind, present) {
            (ChangeKind::Write, _) => {
                if let Some(begun) = self.write(&newest, upload, change.omits_checksums).await? {
                    return Ok(Attempt::Rest(Change { upload: Some(begun), ..change.clone() }));
                }
            }
            (_, None) => self.remote.confirm_absence().await?,
            (ChangeKind::Delete, Some(present)) => self.delete(present).await?,
            (ChangeKind::Tag, Some(present)) => self.tag(present).await?,
        }
        Ok(Attempt::Made)
    }

    /// Whether what the key has there stays instead of a change.
    async fn is_outdated(&self, change: &Change, newest: &HttpResponse) -> Result<bool, Failure> {
        if newest.status != 200 {
            // A job also copies objects that were restored here, so only a deletion after it counts.
            let modified_unix_ms = change.modified_unix_ms.filter(|_| !change.is_of_job);
            let change = Change { modified_unix_ms, ..change.clone() };
            return Ok(change.kind == ChangeKind::Write && is_newer(newest, &change));
        }
        if change.is_of_job {
            return Ok(!self.is_copy_of_older(change, newest).await?);
        }
        Ok(is_newer(newest, change)
            || self.is_overtaken(newest).await?
            || change.kind == ChangeKind::Delete && self.is_undone(newest).await?)
    }

    /// Notes at the version whether a target has a copy of it.
    async fn note_status(&self, target: &str, status: &str) -> Result<(), ObjectError> {
        let header = (ChangeableHeader::ReplicationTo(target.to_owned()), Some(status.to_owned()));
        let store = &self.shared.store;
        let noted =
            store.set_header(self.bucket, self.key, self.version, header, WriteCondition::Always, None);
        match noted.await {
            // It was removed meanwhile.
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
                Ok(())
            }
            noted => noted.map(drop),
        }
    }

    /// The version here that the object there is a copy of; `None` if it was removed. It may be a copy of another bucket's object.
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

    /// Whether a server that does not say where its objects come from has the ETag of the version.
    async fn has_same_content(&self, present: &HttpResponse) -> Result<bool, Failure> {
        if is_of_client(present) || present.header(SOURCE_VERSION).is_some() {
            return Ok(false);
        }
        let own = self.shared.store.head(self.bucket, self.key, self.version).await;
        let etag = present.etag()?;
        Ok(own.is_ok_and(|own| etag == format!("\"{}\"", own.etag)))
    }

    /// Whether the object there is a copy of an older version. Rules leave it there if they were disabled when a newer one was written.
    async fn is_copy_of_older(&self, change: &Change, present: &HttpResponse) -> Result<bool, Failure> {
        let copied = self.copied(present).await?;
        Ok(copied.is_some_and(|copied| Some(copied.modified_unix_ms) < change.modified_unix_ms))
    }

    /// Whether the object there is a copy of a newer version than the one that the change is about.
    async fn is_overtaken(&self, present: &HttpResponse) -> Result<bool, Failure> {
        let copied = self.copied(present).await?.and_then(|copied| copied.version);
        Ok(copied.zip(self.version).is_some_and(|(copied, of_change)| copied.is_newer_than(&of_change)))
    }

    /// Whether a deletion was undone here: the key has an object again, and either the delete marker is gone, or a batch job of the other side
    /// has copied back what is there.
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

    /// Copies a version. For one in parts, begins an upload and returns its id, or continues with such an upload.
    async fn write(
        &self,
        newest: &HttpResponse,
        upload: Option<&str>,
        omits_checksums: bool,
    ) -> Result<Option<String>, Failure> {
        let object = match self.shared.store.open(self.bucket, self.key, self.version).await {
            // Another event tells what has happened to it.
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
                self.remote.abort(upload).await;
                return Ok(None);
            }
            object => object?,
        };
        let mut info = object.info().clone();
        if omits_checksums {
            info.checksum = None;
        }
        if matches!(info.encryption, Some(EncryptionScheme::Customer { .. })) {
            return Err(FailureKind::Lasting.because("it is encrypted with a key of its writer (SSE-C)"));
        }
        let conditions = conditions(newest)?;
        let now = self.shared.env.unix_millis();
        let mut headers = headers(&info, now);
        // By the clock there it may have ended, and such a lock is refused. Soon it has ended here, too, and the copy needs none.
        let lock_ends_soon = info
            .lock
            .retention
            .is_some_and(|retention| (now + 1..=now + SKEW_MS).contains(&retention.until_unix_ms));
        let failed = |failure: Failure| match failure.kind.is_final() && lock_ends_soon {
            true => FailureKind::Passing.because(failure.why),
            false => failure,
        };
        // Appends make parts that no upload may have.
        let has_small_parts = info.parts.iter().rev().skip(1).any(|part| part.size < PART_BYTES_MIN);
        if info.parts.is_empty() || (has_small_parts && info.size <= PUT_BYTES_MAX) {
            headers.extend(conditions);
            if let Some(sum) = info.checksum.as_ref().filter(|sum| sum.kind == ChecksumKind::FullObject) {
                let names = checksum::names(sum.algorithm);
                headers.push((names.header.to_owned(), checksum::to_text(sum, 0)));
            }
            let body = Body::Object(Box::new(object.read(0..info.size)), info.size);
            self.remote.request("PUT", vec![], headers, body).await.map_err(failed)?;
            return Ok(None);
        }
        // In the same parts, so that the ETag is the same.
        drop(object);
        if let Some(upload) = upload
            && let Some(sent) = self.remote.parts_of(upload).await?
        {
            let is_unseen = sent.is_empty();
            match self.upload_parts(&info, upload, sent, conditions).await {
                // Whoever cannot list its parts learns only now that it is gone.
                Err(Failure { kind: FailureKind::NoUpload, .. }) if is_unseen => {}
                sent => return sent.map(|()| None),
            }
        }
        let has_sums = info.parts.iter().all(|part| part.checksum.is_some());
        let sums = info.checksum.as_ref().filter(|_| has_sums);
        if let Some(Checksum { algorithm, kind, .. }) = sums {
            headers
                .push(("x-amz-checksum-algorithm".to_owned(), checksum::names(*algorithm).name.to_owned()));
            headers.push(("x-amz-checksum-type".to_owned(), checksum::kind_name(*kind).to_owned()));
        }
        let created = self.remote.request("POST", vec![("uploads", "")], headers, Body::Empty).await;
        let created = created.map_err(failed)?;
        let upload = created.element("InitiateMultipartUploadResult/UploadId");
        Ok(Some(upload.ok_or(FailureKind::Doubtful.because("its response has no upload id"))?))
    }

    /// Sends the parts that an upload lacks, and completes it.
    async fn upload_parts(
        &self,
        info: &ObjectInfo,
        upload: &str,
        mut sent: SentParts,
        conditions: Vec<(String, String)>,
    ) -> Result<(), Failure> {
        let mut xml = XmlWriter::document();
        xml.open("CompleteMultipartUpload");
        let mut start = 0;
        for part in &info.parts {
            let range = start..start + part.size;
            start = range.end;
            let names = info.checksum.as_ref().map(|sum| checksum::names(sum.algorithm));
            let sum = names.zip(part.checksum.as_ref().map(|value| checksum::encode(value)));
            let number = part.number.to_string();
            let etag = match sent.remove(&part.number) {
                Some((size, etag)) if size == part.size => etag,
                _ => {
                    let object = self.shared.store.open(self.bucket, self.key, self.version).await?;
                    if object.info().seen.object != info.seen.object {
                        return Err("it was replaced in the meantime".to_owned().into());
                    }
                    let headers =
                        sum.iter().map(|(names, value)| (names.header.to_owned(), value.clone())).collect();
                    let parameters = vec![("partNumber", number.as_str()), ("uploadId", upload)];
                    let body = Body::Object(Box::new(object.read(range)), part.size);
                    self.remote.request("PUT", parameters, headers, body).await?.etag()?
                }
            };
            xml.open("Part");
            xml.text("PartNumber", &number);
            xml.text("ETag", &etag);
            if let Some((names, value)) = &sum {
                xml.text(names.element, value);
            }
            xml.close("Part");
        }
        xml.close("CompleteMultipartUpload");
        let list = String::from_utf8_lossy(&xml.into_bytes()).into_owned();
        let headers = [conditions, vec![replica()]].concat();
        let completed =
            self.remote.request("POST", vec![("uploadId", upload)], headers, Body::Text(list)).await?;
        // The status is sent before the work is done, and a proxy may hide that the rest is missing.
        match completed.element("CompleteMultipartUploadResult/ETag") {
            Some(_) => Ok(()),
            None => Err(completed.failure()),
        }
    }

    async fn delete(&self, present: &HttpResponse) -> Result<(), Failure> {
        self.remote.confirm_versioning().await?;
        let headers = [conditions(present)?, vec![replica()]].concat();
        self.remote.request("DELETE", vec![], headers, Body::Empty).await?;
        Ok(())
    }

    /// Only of the current version: a client can name no other one there.
    async fn tag(&self, present: &HttpResponse) -> Result<(), Failure> {
        let info = match self.shared.store.head(self.bucket, self.key, None).await {
            Ok(info) if self.version.is_none() || info.version == self.version => info,
            Ok(_) | Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        // Rules with tags may not have copied this version. Then an older one is there, or what a client has written.
        let source = present.header(SOURCE_VERSION);
        let own = info.version.map(|version| version.to_string());
        // The object here may be a copy itself: of that one, or of the same version elsewhere. Or another program has copied it.
        let origin = header_of(&info.headers, SOURCE_VERSION);
        let is_same = source == own.as_deref()
            || origin.is_some() && (origin == source || origin == present.header("x-amz-version-id"))
            || source.is_none() && present.etag()? == format!("\"{}\"", info.etag);
        if (source.is_some() || is_of_client(present)) && !is_same {
            return Ok(());
        }
        let document = Tags::of_object(&info.headers).to_xml().into_bytes();
        let headers = vec![("content-md5".to_owned(), checksum::md5_text(&document)), replica()];
        let body = Body::Text(String::from_utf8_lossy(&document).into_owned());
        let version = present.header("x-amz-version-id").map(|version| ("versionId", version));
        let parameters = [("tagging", "")].into_iter().chain(version).collect();
        self.remote.request("PUT", parameters, headers, body).await?;
        Ok(())
    }
}

/// What the object has besides its body. Encryption is up to the target, and access control lists name accounts of this deployment.
fn headers(info: &ObjectInfo, now_unix_ms: u64) -> Vec<(String, String)> {
    let mut headers: Vec<_> = info
        .headers
        .iter()
        // Not every server has the same storage classes.
        .filter(|(name, _)| {
            ![ACL, TAGGING, REPLICATION_STATUS, MIGRATED_FROM, SOURCE_VERSION, STORAGE_CLASS]
                .contains(&name.as_str())
                && !name.starts_with(REPLICATION_TO)
        })
        .cloned()
        .collect();
    headers.extend(info.version.map(|version| (SOURCE_VERSION.to_owned(), version.to_string())));
    headers.extend(Tags::of_object(&info.headers).to_stored().map(|tags| (TAGGING.to_owned(), tags)));
    let lock = lock_headers::lasting(&info.lock, now_unix_ms);
    lock_headers::add_lock(&lock, |name, value| headers.push((name.to_owned(), value.to_owned())));
    headers.push(replica());
    headers
}

/// Whether a client has written an object there. Only Buckets says so.
fn is_of_client(present: &HttpResponse) -> bool {
    present.header(REPLICATION_STATUS) == Some(ORIGINAL)
}

/// The headers with which a write succeeds only if the key there still has what was found. Other servers know only the first one.
fn conditions(newest: &HttpResponse) -> Result<Vec<(String, String)>, Failure> {
    let of_etag = match newest.status {
        200 => ("if-match".to_owned(), newest.etag()?),
        _ => ("if-none-match".to_owned(), "*".to_owned()),
    };
    let version = newest.header("x-amz-version-id").or((newest.status != 200).then_some(NO_VERSION));
    Ok([of_etag].into_iter().chain(version.map(|id| (IF_NEWEST.to_owned(), id.to_owned()))).collect())
}

/// Whether a client has written or deleted an object there after a change was made here. The other side compares the same two times, so
/// exactly one of two changes is newer. In a tie the buckets decide: unlike the ids of versions, they decide the same way for all
/// versions of one millisecond.
fn is_newer(newest: &HttpResponse, change: &Change) -> bool {
    let own_unix_ms = change.modified_unix_ms.unwrap_or(change.unix_ms);
    if let Some((unix_ms, bucket)) = newest.header(WRITTEN).and_then(|written| written.split_once(' '))
        && let Ok(unix_ms) = unix_ms.parse::<u64>()
    {
        return (unix_ms, bucket) > (own_unix_ms, tie_breaker(change.bucket()).as_str());
    }
    // Earlier builds tell only the second.
    let modified = newest.header("last-modified").and_then(date::parse_http_date);
    is_of_client(newest)
        && modified.is_some_and(|modified| modified > i64::try_from(own_unix_ms / 1000).unwrap_or(i64::MAX))
}

/// What an object says about its copy at a target.
fn status_at<'a>(object: &'a ObjectInfo, target: &str) -> Option<&'a str> {
    header_of(&object.headers, &format!("{REPLICATION_TO}{target}"))
}

/// Whether the version is there already, because the answer to an earlier attempt was lost.
fn is_copied(present: &HttpResponse, change: &Change) -> bool {
    // Several writes may have had the version `null`. A job has found no copy of any of them before it began.
    let source = present.header(SOURCE_VERSION).filter(|source| change.is_of_job || *source != "null");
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
            };
            let found = changes(&rules, BucketId::from_bytes([1; 16]), &event);
            let [(_, change)] = &found[..] else { panic!("expected one target: {found:?}") };
            assert_eq!(Change::read(change).unwrap().is_large(), expected, "{kind:?} {size}");
        }
    }
}
