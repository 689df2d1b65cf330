//! Copies the objects of buckets with replication rules to other deployments, or other servers of S3.
//!
//! Each change is an event in the queue of its partition, as notifications are (`buckets_engine`'s `partition/events`). So nothing is lost,
//! and the changes of one key arrive in their order.
//!
//! What must hold:
//! - A former leader does not undo what was copied since. So each write has the condition that the key there has the same content as when the
//!   write began, and begins only if whoever sends it still led the partition after it had found that content.
//! - What clients have written there since a change stays: this side may come back after they had to move to the other one.
//! - So does a copy of a newer version, which a batch job has made while older changes waited, and an object whose deletion was undone here.
//! - A deletion only hides the object there. One that would destroy it is skipped.
//! - An object that cannot be copied does not hold up the others. A target that refuses it holds up its later versions for a day at most.
//! - A checksum that the target does not know is left out.
//! - A copy in parts goes on where it was interrupted, also if the partition has another leader: the queue has the id of its upload.
//! - What was copied is not copied again if the answer was lost, unless the other server is not Buckets: each copy names its source.
//! - A version says that it was copied only if the targets have got it. That is noted before the change leaves the queue, so that it is not made
//!   again after a crash.

pub(super) mod failure;
pub(super) mod response;
pub(super) mod stored_targets;
pub(super) mod target;

use super::Shared;
use crate::protocol::date;
use crate::protocol::json::to_json;
use crate::protocol::limits::{CLOCK_SKEW_SECONDS_MAX, PUT_BYTES_MAX};
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::object_headers::{
    COMPLETED, FAILED, MIGRATED_FROM, ORIGINAL, REPLICATION_STATUS, SOURCE_VERSION, header_of,
};
use crate::protocol::s3::replication::{ReplicationRule, ReplicationRules};
use crate::protocol::s3::tags::Tags;
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::protocol::s3::{checksum, lock_headers};
use buckets_engine::api::{
    ACL, ChangeableHeader, Checksum, ChecksumKind, ConfirmLead, EncryptionScheme, EventDetails, EventKind,
    ObjectError, ObjectInfo, REPLICATION_QUEUE, REPLICATION_TO, STORAGE_CLASS, TAGGING, VersionId,
    WriteCondition,
};
use buckets_ring::id::BucketId;
use bytes::Bytes;
use failure::{Failure, FailureKind};
use response::HttpResponse;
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
    };
    let json = Bytes::from(to_json(&change));
    let rules = rules.of_object(&event.key, event.tagging.as_deref());
    let rules = rules.filter(|rule| kind.is_copied_by(rule));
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
    let remote = RemoteObject::of(shared, target, &change.key);
    let remote = remote.ok_or("it is missing in the configuration of this node")?;
    let version = change.version.as_deref().and_then(VersionId::parse);
    let replicator = Replicator { shared, bucket, key: &change.key, version, remote };
    let rest = |rest: Change| Ok(Some(to_json(&rest).into()));
    let status = match replicator.make(change, target, confirm_lead).await {
        Ok(Made::Upload(upload)) => return rest(Change { upload: Some(upload), ..change.clone() }),
        Ok(made) => {
            shared.counters().replicated_total.add(1);
            if matches!(made, Made::All) { COMPLETED } else { FAILED }
        }
        Err(Failure { kind, why }) => {
            let now = shared.env.unix_millis();
            if kind == FailureKind::OfUpload {
                // The next attempt does not find it, and begins another one.
                replicator.remote.abort(change.upload.as_deref()).await;
            }
            let waits = match (kind, change.refused_unix_ms) {
                (FailureKind::Passing, _) => true,
                (FailureKind::NotUnderstood, _)
                    if change.kind == ChangeKind::Write && !change.omits_checksums =>
                {
                    replicator.remote.abort(change.upload.as_deref()).await;
                    return rest(Change { upload: None, omits_checksums: true, ..change.clone() });
                }
                (FailureKind::NotUnderstood | FailureKind::Lasting, _) => false,
                (_, Some(since)) if now.saturating_sub(since) < REFUSED_MS_MAX => true,
                (_, Some(_)) if replicator.remote.is_bucket_usable().await => false,
                _ => return rest(Change { refused_unix_ms: Some(now), ..change.clone() }),
            };
            if waits {
                return Err(format!("{}: {why}", change.key));
            }
            shared.counters().replication_failures_total.add(1);
            tracing::warn!(bucket, target, key = change.key, why, "an object is not replicated");
            replicator.remote.abort(change.upload.as_deref()).await;
            FAILED
        }
    };
    if change.kind == ChangeKind::Write {
        let noted = replicator.note_status(target, status).await;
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

/// Copies a version to a target that does not have its key, or only an older version. What rules copy at the same time stays, unless it has
/// the ETag of that older version. If this is interrupted after the copy, a deletion or new tags that came meanwhile do not reach the copy.
pub(super) async fn copy_missing(
    shared: &Shared,
    bucket: &str,
    key: &str,
    object: &ObjectInfo,
    rule: &ReplicationRule,
) -> S3Result<()> {
    let remote = RemoteObject::of(shared, &rule.target, key).ok_or_else(|| {
        Code::InvalidRequest
            .with_message(format!("The target {} is missing in the configuration of this node.", rule.target))
    })?;
    let replicator = Replicator { shared, bucket, key, version: object.version, remote };
    let copy = async {
        check_path(key)?;
        let present = replicator.remote.present().await?;
        if let Some(present) = &present
            && !replicator.is_outdated(object, present).await?
        {
            let version = object.version.map(|version| version.to_string());
            if is_copy_of(present, version.as_deref()) && !says_copied(object, &rule.target) {
                // An earlier attempt was interrupted.
                replicator.note_status(&rule.target, COMPLETED).await?;
            }
            return Ok(());
        }
        replicator.write_at_once(present).await?;
        replicator.note_status(&rule.target, COMPLETED).await?;
        // What rules copied meanwhile did not find this version there.
        match shared.store.head(bucket, key, None).await {
            Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) if rule.copies_delete_markers => {
                let present = replicator.remote.present().await?.filter(|present| !is_of_client(present));
                // Until that answer came, rules may have copied a newer version.
                match shared.store.head(bucket, key, None).await {
                    Ok(_) => Ok(()),
                    Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => {
                        replicator.delete(present).await
                    }
                    Err(error) => Err(error.into()),
                }
            }
            Ok(now) if now.seen.tagging != object.seen.tagging => {
                replicator.tag(replicator.remote.present().await?).await
            }
            _ => Ok(()),
        }
    };
    copy.await.map_err(|Failure { kind, why }| match kind.is_final() {
        true => Code::InvalidRequest.with_message(why),
        false => Code::ServiceUnavailable.with_message(why),
    })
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

/// What was done for a change.
enum Made {
    /// Everything.
    All,
    /// An upload with this id was begun.
    Upload(String),
    /// Nothing, because the target has something newer.
    Nothing,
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

impl Replicator<'_> {
    async fn make(&self, change: &Change, target: &str, confirm_lead: &ConfirmLead) -> Result<Made, Failure> {
        check_path(self.key)?;
        let upload = change.upload.as_deref();
        if change.kind == ChangeKind::Write
            && let Ok(object) = self.shared.store.head(self.bucket, self.key, self.version).await
            && says_copied(&object, target)
        {
            // Before a crash. By now something newer may be there, or nothing.
            self.remote.abort(upload).await;
            return Ok(Made::All);
        }
        let present = self.remote.present().await?;
        if !confirm_lead().await {
            return Err("this node may not lead the partition any more".to_owned().into());
        }
        let done = match &present {
            Some(present) if is_copied(present, change) => Some(Made::All),
            Some(present) => {
                let is_outdated = is_newer(present, change)
                    || self.is_overtaken(present).await?
                    || change.kind == ChangeKind::Delete && self.is_undone().await?;
                is_outdated.then_some(Made::Nothing)
            }
            None => None,
        };
        if let Some(done) = done {
            self.remote.abort(upload).await;
            return Ok(done);
        }
        if present.is_none() && change.kind != ChangeKind::Write {
            self.remote.confirm_absence().await?;
            return Ok(Made::All);
        }
        match change.kind {
            ChangeKind::Write => {
                return Ok(self
                    .write(present, upload, change.omits_checksums)
                    .await?
                    .map_or(Made::All, Made::Upload));
            }
            ChangeKind::Delete => self.delete(present).await?,
            ChangeKind::Tag => self.tag(present).await?,
        }
        Ok(Made::All)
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

    /// Whether the object there is a copy of an older version. Rules leave it there if they were disabled when a newer one was written.
    async fn is_outdated(&self, object: &ObjectInfo, present: &HttpResponse) -> Result<bool, Failure> {
        let copied = self.copied(present).await?;
        Ok(copied.is_some_and(|copied| copied.modified_unix_ms < object.modified_unix_ms))
    }

    /// Whether the object there is a copy of a newer version than the one that the change is about.
    async fn is_overtaken(&self, present: &HttpResponse) -> Result<bool, Failure> {
        let copied = self.copied(present).await?.and_then(|copied| copied.version);
        Ok(copied.zip(self.version).is_some_and(|(copied, of_change)| copied.is_newer_than(&of_change)))
    }

    /// Whether a deletion was undone here: its delete marker is gone, and the key has an object again.
    async fn is_undone(&self) -> Result<bool, Failure> {
        let store = &self.shared.store;
        match store.head(self.bucket, self.key, self.version).await {
            Err(ObjectError::NoSuchVersion) => {}
            Ok(_) | Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        match store.head(self.bucket, self.key, None).await {
            Ok(_) => Ok(true),
            Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Copies a version. What fails begins again.
    async fn write_at_once(&self, present: Option<HttpResponse>) -> Result<(), Failure> {
        let (mut upload, mut omits_checksums) = (None::<String>, false);
        loop {
            match self.write(present.clone(), upload.as_deref(), omits_checksums).await {
                Ok(None) => return Ok(()),
                Ok(begun) => upload = begun,
                Err(failure) => {
                    self.remote.abort(upload.take().as_deref()).await;
                    if failure.kind != FailureKind::NotUnderstood || omits_checksums {
                        return Err(failure);
                    }
                    omits_checksums = true;
                }
            }
        }
    }

    /// Copies a version. For one in parts, begins an upload and returns its id, or continues with such an upload.
    async fn write(
        &self,
        present: Option<HttpResponse>,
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
        let condition = match present {
            Some(present) => ("if-match".to_owned(), present.etag()?),
            None => ("if-none-match".to_owned(), "*".to_owned()),
        };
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
            headers.push(condition);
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
            match self.upload_parts(&info, upload, sent, condition).await {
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
        condition: (String, String),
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
        let headers = vec![condition, replica()];
        let completed =
            self.remote.request("POST", vec![("uploadId", upload)], headers, Body::Text(list)).await?;
        // The status is sent before the work is done, and a proxy may hide that the rest is missing.
        match completed.element("CompleteMultipartUploadResult/ETag") {
            Some(_) => Ok(()),
            None => Err(completed.failure()),
        }
    }

    async fn delete(&self, present: Option<HttpResponse>) -> Result<(), Failure> {
        let Some(present) = present else { return Ok(()) };
        self.remote.confirm_versioning().await?;
        let headers = vec![("if-match".to_owned(), present.etag()?), replica()];
        self.remote.request("DELETE", vec![], headers, Body::Empty).await?;
        Ok(())
    }

    /// Only of the current version: a client can name no other one there.
    async fn tag(&self, present: Option<HttpResponse>) -> Result<(), Failure> {
        let info = match self.shared.store.head(self.bucket, self.key, None).await {
            Ok(info) if self.version.is_none() || info.version == self.version => info,
            Ok(_) | Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        let Some(present) = present else { return Ok(()) };
        // Rules with tags may not have copied this version. Then an older one is there, or what a client has written.
        let source = present.header(SOURCE_VERSION);
        let own = info.version.map(|version| version.to_string());
        // The object here may be a copy itself: of that one, or of the same version elsewhere. Or another program has copied it.
        let origin = header_of(&info.headers, SOURCE_VERSION);
        let is_same = source == own.as_deref()
            || origin.is_some() && (origin == source || origin == present.header("x-amz-version-id"))
            || source.is_none() && present.etag()? == format!("\"{}\"", info.etag);
        if (source.is_some() || is_of_client(&present)) && !is_same {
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

/// Whether a client has written an object there after a change was made here.
fn is_newer(present: &HttpResponse, change: &Change) -> bool {
    let modified = present.header("last-modified").and_then(date::parse_http_date);
    is_of_client(present)
        && modified
            .is_some_and(|modified| modified > i64::try_from(change.unix_ms / 1000).unwrap_or(i64::MAX))
}

/// Whether an object says that a target has a copy of it.
fn says_copied(object: &ObjectInfo, target: &str) -> bool {
    header_of(&object.headers, &format!("{REPLICATION_TO}{target}")) == Some(COMPLETED)
}

/// Whether the version is there already, because the answer to an earlier attempt was lost.
fn is_copied(present: &HttpResponse, change: &Change) -> bool {
    change.kind == ChangeKind::Write && is_copy_of(present, change.version.as_deref())
}

fn is_copy_of(present: &HttpResponse, version: Option<&str>) -> bool {
    // Several writes may have had the version `null`.
    let source = present.header(SOURCE_VERSION).filter(|source| *source != "null");
    source.is_some() && source == version
}

#[cfg(test)]
mod tests {
    use super::*;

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
            };
            let found = changes(&rules, BucketId::from_bytes([1; 16]), &event);
            let [(_, change)] = &found[..] else { panic!("expected one target: {found:?}") };
            assert_eq!(Change::read(change).unwrap().is_large(), expected, "{kind:?} {size}");
        }
    }
}
