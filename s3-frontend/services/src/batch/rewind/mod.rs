//! Rewinds: batch jobs that make each key of a versioned bucket what it was at an earlier time.
//!
//! For each key, the job compares the present state with the newest version that is not newer than that time
//! (`history`, `comparison`). If they differ, the job writes that version again, or adds a delete marker.
//!
//! What must hold:
//! - A rewind only adds versions and delete markers, so it needs no lock to be lifted, and can be undone.
//! - Each write is conditional on the newest version that the job has listed.
//! - A key that already has the wanted state is not written, so a repeated step or job changes nothing. That
//!   also holds after a lifecycle rule has removed the former version, because the restored version has a mark.
//! - Unless the job's settings allow it, no write widens access or makes a lifecycle rule remove a version.

pub(crate) mod comparison;
mod history;

use super::job::Job;
use super::object_action::look;
use super::objects::Item;
use crate::restored_settings::check_restored_settings;
use buckets_admin_api::{PlannedChange, Rewind, RewindChanges};
use buckets_engine::api::{
    BucketInfo, ChecksumRequest, Created, Deletion, ETagDigest, ETagKind, ObjectError, ObjectInfo,
    ObjectLock, PutRequest, STORAGE_CLASS, UploadSettings, Versioning, WriteCondition,
};
use buckets_engine::object::expiry_forecast::ExpiryForecast;
use buckets_engine::object::get::ObjectReader;
use buckets_engine::object::store::Store;
use buckets_env::FairLock;
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::object_headers::header_of;
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::protocol::s3::tags::Tags;
use buckets_s3_core::server::access::widening::TagPolicies;
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::{Call, NewValues};
use buckets_s3_core::server::op::as_caller::{AsCaller, InnerRequest};
use buckets_s3_core::server::op::bucket_replication::add_targets;
use buckets_s3_core::server::op::put_object::new_object;
use comparison::{is_restored, is_restored_from_removed, restored_for};
use history::{History, Version};
use serde_json::json;
use std::cell::OnceCell;

/// Unencrypted bodies up to this size, in bytes, are copied, which is cheaper than sharing them with the former
/// version.
const COPIED_BYTES_MAX: u64 = 64 << 10;

const CHANGED: &str = "A client changed the object after the job was planned.";
const LATER: &str = "The key was written or deleted after the end time of the job, and stays as it is.";
const WIDER: &str =
    "The ACL or the tags of the former version may allow more than those of the newest version.";
const EXPIRES: &str =
    "A lifecycle rule would remove old versions of the object, which the job may not cause.";

/// Fails unless `bucket` can be rewound.
pub(crate) fn check_bucket(bucket: &BucketInfo) -> S3Result<()> {
    let name = &bucket.name;
    let why = if bucket.settings.gateway().is_some() {
        format!("The gateway bucket {name} cannot go back to a time.")
    } else if bucket.settings.versioning != Versioning::Enabled {
        // While versioning is suspended, a write would replace the version `null` for good.
        format!("The bucket {name} cannot go back to a time, because its versioning is not enabled.")
    } else if bucket.settings.migration_source().is_some() {
        format!("The bucket {name} cannot go back to a time until its migration has finished.")
    } else {
        return Ok(());
    };
    Err(Code::InvalidRequest.with_message(why))
}

/// Returns the name that a report gives to the change of one key, or `None` if the key needed no change.
pub(super) fn change_name(changes: &RewindChanges, settings: Rewind) -> Option<&'static str> {
    let RewindChanges { replaced, undeleted, deleted, added, later, .. } = *changes;
    let counts = [
        (replaced, "replaced"),
        (undeleted, "undeleted"),
        (deleted, "deleted"),
        (added, if settings.hide_added { "hidden" } else { "kept" }),
        (later, "later"),
    ];
    counts.into_iter().find(|(count, _)| *count > 0).map(|(_, name)| name)
}

/// Returns what a dry run says about one key, or `None` if the key needs no change.
pub(super) fn planned_change(changes: &RewindChanges, settings: Rewind) -> Option<PlannedChange> {
    let RewindChanges { replaced, undeleted, deleted, added, later, wider_access, .. } = *changes;
    let counts = [
        (replaced, PlannedChange::Replace),
        (undeleted, PlannedChange::Restore),
        (deleted, PlannedChange::Delete),
        (added, if settings.hide_added { PlannedChange::Delete } else { PlannedChange::Keep }),
        (later + wider_access, PlannedChange::Keep),
    ];
    counts.into_iter().find(|(count, _)| *count > 0).map(|(_, change)| change)
}

/// Rewinds the keys of one step of a job.
pub(super) struct Rewinder<'a> {
    job: &'a Job<'a>,
    settings: Rewind,
    bucket: &'a str,
    /// Bound to the bucket's id, so that no other bucket with the same name is read.
    store: Store,
    /// A forecast to which no version has been added.
    forecast: ExpiryForecast,
    /// Looked up when the first version with other tags is met.
    tag_policies: OnceCell<TagPolicies>,
    /// Held while `tag_policies` is looked up, so that only one key does that.
    policy_lookup: FairLock,
}

/// What has to be written to give a key its former version back.
struct Restoration {
    /// The former version.
    source: ObjectInfo,
    condition: WriteCondition,
    is_wider: bool,
}

impl<'a> Rewinder<'a> {
    pub(super) async fn new(job: &'a Job<'a>, settings: Rewind) -> S3Result<Rewinder<'a>> {
        let bucket = job.task().objects.bucket.as_str();
        let info = job.shared.store.bucket(bucket).await?;
        check_bucket(&info)?;
        let store = job.shared.store.only(info.id);
        let forecast = store.expiry_forecast(bucket).await?;
        Ok(Rewinder {
            job,
            settings,
            bucket,
            store,
            forecast,
            tag_policies: OnceCell::new(),
            policy_lookup: FairLock::default(),
        })
    }

    /// Gives one key its former state, and counts that in `changes`. Fails with `PreconditionFailed` and the
    /// reason if the key is skipped.
    pub(super) async fn rewind(&self, item: &Item, changes: &mut RewindChanges) -> S3Result<()> {
        let key = item.key.as_str();
        let history = self.history(item).await?;
        let newest = history.newest.ok_or(Code::NoSuchKey)?;
        if history.former.is_some_and(|former| former.listed == newest.listed) {
            return Ok(());
        }
        let current = self.current(key).await?;
        if let Some(current) = &current
            && is_restored_from_removed(current, history.former, self.settings.at_unix_ms)
        {
            return Ok(());
        }
        match history.former {
            Some(former) if !former.listed.is_delete_marker => {
                let Some(needed) = self.examine(key, &history, former, newest, current.as_ref()).await?
                else {
                    return Ok(());
                };
                self.check_end_time(newest, changes)?;
                changes.wider_access = u64::from(needed.is_wider);
                if needed.is_wider && !self.settings.allow_wider_access {
                    changes.expiring_if_wider = history.expiry.at_once + history.expiry.later;
                    return Err(skip(WIDER));
                }
                self.check_expiry(&history)?;
                self.restore(key, former, history.former_until_unix_ms, &needed)
                    .await
                    .map_err(explain_failed_condition)?;
                changes.undeleted = u64::from(newest.listed.is_delete_marker);
                changes.replaced = 1 - changes.undeleted;
                count_expiry(&history, changes);
                Ok(())
            }
            _ if newest.listed.is_delete_marker => Ok(()),
            former => {
                self.check_end_time(newest, changes)?;
                if former.is_none() && !self.settings.hide_added {
                    changes.added = 1;
                    return Ok(());
                }
                self.check_expiry(&history)?;
                self.hide(key, newest).await.map_err(explain_failed_condition)?;
                changes.added = u64::from(former.is_none());
                changes.deleted = 1 - changes.added;
                count_expiry(&history, changes);
                Ok(())
            }
        }
    }

    /// Skips a key whose newest version or delete marker is later than the end time, and counts that key.
    fn check_end_time(&self, newest: Version, changes: &mut RewindChanges) -> S3Result<()> {
        match self.job.check_age(newest.modified_unix_ms) {
            Err(error) if error.code == Code::PreconditionFailed => {
                changes.later = 1;
                Err(skip(LATER))
            }
            checked => checked,
        }
    }

    fn check_expiry(&self, history: &History) -> S3Result<()> {
        let expiring = history.expiry.at_once + history.expiry.later;
        if expiring > 0 && !self.settings.allow_expiry { Err(skip(EXPIRES)) } else { Ok(()) }
    }

    /// Returns the metadata of the key's current version, or `None` if a delete marker hides the key.
    async fn current(&self, key: &str) -> S3Result<Option<ObjectInfo>> {
        let head = async |_: AsCaller<'_>| match self.store.head(self.bucket, key, None).await {
            Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => Ok(None),
            found => Ok(Some(found?)),
        };
        self.job.repeat(head).await
    }

    /// Compares the version `former` with `current`, the key's current version if it has one. Returns `None` if
    /// they are the same.
    async fn examine(
        &self,
        key: &str,
        history: &History,
        former: Version,
        newest: Version,
        current: Option<&ObjectInfo>,
    ) -> S3Result<Option<Restoration>> {
        let examine = async |call: &Call<'_>| {
            let source = self.store.head(self.bucket, key, Some(former.listed.marker())).await?;
            self.check_readable(call, former, &source).await?;
            if let Some(current) = current
                && self.is_same(call, former, &source, current).await?
            {
                return Ok(None);
            }
            let hidden;
            let (condition, newest_object) = match (current, history.newest_object) {
                (Some(current), _) if current.seen.object == newest.listed.object => {
                    (WriteCondition::IfUnchanged(current.seen), current)
                }
                (None, Some(object)) if newest.listed.is_delete_marker => {
                    let condition =
                        WriteCondition::IfNewest { etag: None, newest: Some(newest.listed.object) };
                    hidden = self.store.head(self.bucket, key, Some(object.listed.marker())).await?;
                    (condition, &hidden)
                }
                _ => return Err(Code::PreconditionFailed.into()),
            };
            let is_wider = self.allows_more(call, &source, newest_object).await?;
            Ok(Some(Restoration { source, condition, is_wider }))
        };
        let examined = self.job.request(Operation::GetObject, self.job.object(key), &[], examine).await;
        examined.map_err(explain_failed_condition)
    }

    /// Fails unless the caller may read the version `former` with its tags. `source` is its metadata.
    async fn check_readable(&self, call: &Call<'_>, former: Version, source: &ObjectInfo) -> S3Result<()> {
        let version = Some(former.listed.id());
        let subject = Subject { bucket: self.bucket, key: call.key(), version, is_new: false };
        let reading = call.about(&source.headers);
        reading.check(Action::GetObjectVersion, subject).await?;
        if !Tags::of_object(&source.headers).is_empty() {
            reading.check(Action::GetObjectVersionTagging, subject).await?;
        }
        Ok(())
    }

    /// Writes the version `former` again, as a PutObject of the user who started the job. `until_unix_ms` is
    /// when that version was replaced.
    async fn restore(
        &self,
        key: &str,
        former: Version,
        until_unix_ms: u64,
        needed: &Restoration,
    ) -> S3Result<()> {
        let Restoration { source, condition, .. } = needed;
        let mut headers = source.headers.clone();
        headers.retain(|(name, _)| is_restored(name));
        let write = async |put: &Call<'_>| {
            let bucket = put.allowed_bucket()?;
            check_bucket(&bucket.info)?;
            check_restored_settings(put, &bucket, source).await?;
            put.note_details(|| json!({ "restoredVersion": former.listed.id().to_string() }));
            if self.job.task().dry_run {
                return Ok(());
            }
            let reader = self.store.open_to_copy(self.bucket, key, Some(former.listed.marker())).await?;
            if reader.info().seen != source.seen {
                // The tags or the ACL of the former version have changed since they were checked.
                return Err(Code::PreconditionFailed.into());
            }
            let mut request = new_object(put, Created::Copy, Some(source.size)).await?;
            request.headers.clone_from(&headers);
            request.headers.push(restored_for(former.modified_unix_ms..until_unix_ms, source.size));
            request.condition = condition.clone();
            add_targets(put, &mut request.headers).await;
            write_again(&put.allowed_store()?, request, former, reader).await
        };
        self.job
            .repeat(async |sender| {
                let restored = UploadSettings {
                    headers: headers.clone(),
                    lock: ObjectLock::default(),
                    encryption: source.encryption.clone(),
                    has_late_key: false,
                    initiator: String::new(),
                };
                let tags = Some(Tags::of_object(&headers));
                let values = NewValues { tags, restored: Some(restored), ..NewValues::default() };
                let request = InnerRequest::put(self.bucket, key, Some(source.size)).with_values(values);
                sender.request(request.only_reading(self.job.task().dry_run), &write).await
            })
            .await
    }

    /// Adds a delete marker, provided that `newest` is still the key's current version.
    async fn hide(&self, key: &str, newest: Version) -> S3Result<()> {
        let hide = async |call: &Call<'_>| {
            check_bucket(&call.allowed_bucket()?.info)?;
            // Without a current object, an earlier attempt or a client has already added a marker.
            let Some(current) = look(call, self.bucket, key).await? else { return Ok(()) };
            if current.seen.object != newest.listed.object {
                return Err(Code::PreconditionFailed.into());
            }
            let condition = WriteCondition::IfUnchanged(current.seen);
            let deletion = Deletion { key: key.to_owned(), condition, ..Deletion::default() };
            self.job.delete_all(call, vec![deletion]).await
        };
        self.job.request(Operation::DeleteObject, self.job.object(key), &[], hide).await
    }
}

/// Stores the body of `source`, which is the version `former`, as a new version with the same ETag.
async fn write_again(
    store: &Store,
    mut request: PutRequest,
    former: Version,
    source: ObjectReader,
) -> S3Result<()> {
    let info = source.info();
    // `etags` and `checksum` matter only if the bytes are written again: for a small body, or if the bucket
    // encrypts by default and the former version is not encrypted.
    request.etags =
        if former.etag.kind == ETagKind::Crc64Nvme { ETagDigest::Crc64Nvme } else { ETagDigest::Md5 };
    request.checksum =
        info.checksum.as_ref().map(|stored| ChecksumRequest { algorithm: stored.algorithm, expected: None });
    let is_copied = info.size <= COPIED_BYTES_MAX
        && info.encryption.is_none()
        && former.etag.parts() == 0
        && header_of(&info.headers, STORAGE_CLASS).is_none();
    if is_copied {
        store.copy(request, source).await?;
    } else {
        store.restore(request, source).await?;
    }
    Ok(())
}

fn count_expiry(history: &History, changes: &mut RewindChanges) {
    changes.expiring_now = history.expiry.at_once;
    changes.expiring_later = history.expiry.later;
}

fn skip(why: &'static str) -> S3Error {
    Code::PreconditionFailed.with_message(why)
}

/// Gives a failed write condition the reason that the user sees. A condition also fails with `NoSuchKey` if a
/// client has deleted the object.
fn explain_failed_condition(error: S3Error) -> S3Error {
    if matches!(error.code, Code::PreconditionFailed | Code::NoSuchKey) { skip(CHANGED) } else { error }
}
