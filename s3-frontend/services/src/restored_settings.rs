//! The checks before writing a former version again, from a snapshot or from an object's history.

use buckets_engine::api::{ACL, EncryptionScheme, ObjectInfo, TAGGING};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::protocol::s3::object_headers::header_of;
use buckets_s3_core::protocol::s3::tags::Tags;
use buckets_s3_core::server::access::acl::Acl;
use buckets_s3_core::server::access::bucket::{BlockedEncryption, BucketAccess};
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::acl;

/// Fails unless the caller may give a new version the tags, the ACL and the encryption of `object`, and that
/// version would not expire at once. `writing` is the already authorized PutObject.
pub(crate) async fn check_restored_settings(
    writing: &Call<'_>,
    bucket: &BucketAccess,
    object: &ObjectInfo,
) -> S3Result<()> {
    let ObjectInfo { headers, encryption, .. } = object;
    let target = Subject { bucket: writing.bucket(), key: writing.key(), version: None, is_new: true };
    if !Tags::of_object(headers).is_empty() {
        writing.check(Action::PutObjectTagging, target).await?;
    }
    if let Some(list) = header_of(headers, ACL).and_then(Acl::from_stored)
        && bucket.has_acls()
    {
        writing.check(Action::PutObjectAcl, target).await?;
        acl::check_public(writing, bucket, &list)?;
    }
    check_not_expired(writing, writing.key(), object, writing.context.unix_ms).await?;
    match (encryption, bucket.blocked_encryption) {
        (Some(EncryptionScheme::Customer { .. }), Some(BlockedEncryption::CustomerKeys)) => {
            Err(Code::AccessDenied.with_message("The bucket no longer accepts objects with customer keys."))
        }
        _ => Ok(()),
    }
}

/// Fails if a lifecycle rule would at once expire `object`, if `object` became the current version of `key` with
/// the date `modified_unix_ms`.
pub(crate) async fn check_not_expired(
    call: &Call<'_>,
    key: &str,
    object: &ObjectInfo,
    modified_unix_ms: u64,
) -> S3Result<()> {
    let tagging = header_of(&object.headers, TAGGING);
    match call.store.expiration(call.bucket(), key, object.size, tagging, modified_unix_ms).await {
        Some((due_unix_ms, rule)) if is_at_once(call, due_unix_ms) => {
            Err(Code::InvalidRequest.with_message(format!(
                "The lifecycle rule {rule} would expire the restored object within a day. Disable or change that rule first."
            )))
        }
        _ => Ok(()),
    }
}

/// Whether an expiry at `due_unix_ms` counts as immediate. A rule whose date has passed expires a new object at
/// the end of the day, and a rule for one day expires it later than that.
pub(crate) fn is_at_once(call: &Call<'_>, due_unix_ms: u64) -> bool {
    due_unix_ms < call.context.unix_ms + call.store.day_ms()
}
