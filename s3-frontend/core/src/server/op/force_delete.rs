//! MinIO's `x-minio-force-delete`, which deletes all versions of a key and of the keys in the folder of that
//! name, or all versions in a bucket.
//!
//! What must hold:
//! - Nothing is deleted unless the caller may delete everything that is affected.
//! - The oldest version of a key is deleted first, so that an interruption never makes an old version
//!   current.

use crate::protocol::limits::{DELETE_KEYS_MAX, FORCE_DELETE_VERSIONS_MAX, LIST_KEYS_MAX};
use crate::protocol::s3::auth;
use crate::protocol::s3::boolean::is_true;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::request_headers::FORCE_DELETE;
use crate::protocol::s3::route::Operation;
use crate::server::authorize::Subject;
use crate::server::call::Call;
use crate::server::logs::audit::ObjectLines;
use crate::server::logs::requester::requester;
use crate::server::op::write_condition;
use buckets_engine::api::{Deletion, ListEntry, ListRequest, VersionId, Versioning, WriteCondition};
use buckets_policy::Action;
use serde_json::json;

pub(super) fn is_requested(call: &Call<'_>) -> bool {
    is_true(call.header(FORCE_DELETE))
}

/// Whether the request removes a whole fork. In that case the objects that the fork inherits from its source
/// need not be deleted one by one.
pub(super) fn discards_fork(call: &Call<'_>) -> bool {
    call.key().is_empty() && call.look_at_bucket(|bucket| !bucket.settings.lower().is_empty()) == Some(true)
}

pub(super) async fn delete_all(call: &Call<'_>) -> S3Result<()> {
    // The header must be signed. Otherwise anyone with a presigned URL for deleting one object could delete
    // many.
    if auth::signs_header(call.head, call.target, FORCE_DELETE) != Some(true) {
        let message = format!("{FORCE_DELETE} must be covered by a signature of version 4.");
        return Err(Code::AccessDenied.with_message(message));
    }
    if call.version()?.is_some() || write_condition::for_delete(call.head)? != WriteCondition::Always {
        return Err(S3Error::not_implemented(&format!("{FORCE_DELETE} with a version or a condition")));
    }
    let key = call.key();
    let is_folder = key.is_empty() || key.ends_with('/');
    let folder = if is_folder { key.to_owned() } else { format!("{key}/") };
    let subject = Subject { bucket: call.bucket(), key: &folder, version: None, is_new: false };
    if key.is_empty() {
        call.check(Action::ForceDeleteBucket, subject).await?;
    }
    // The `ForkBucket` permission takes the place of delete permissions for the objects that the fork
    // inherits from its source.
    if discards_fork(call) {
        call.administered_bucket(Action::ForkBucket, call.bucket()).await?;
    }
    // The caller must be allowed to list the keys, because the errors below would reveal which keys exist.
    call.may_list_key(subject).await?;
    let mut versions = Vec::new();
    if !is_folder {
        find(call, key, |found| found == key, &mut versions).await?;
    }
    find(call, &folder, |_| true, &mut versions).await?;

    let bucket = call.allowed_bucket()?;
    if bucket.info.settings.lock.is_some() && !versions.is_empty() {
        let message = format!("{FORCE_DELETE} is not allowed in a bucket with object lock.");
        return Err(Code::InvalidRequest.with_message(message));
    }
    for (key, version) in &versions {
        call.check(Action::DeleteObject, Subject { key, ..subject }).await?;
        if bucket.info.settings.versioning != Versioning::Off {
            call.check(Action::DeleteObjectVersion, Subject { key, version: Some(*version), ..subject })
                .await?;
        }
        call.env.yield_if_needed().await;
    }
    call.note_details(|| json!({ "forceDelete": { "versions": versions.len() } }));
    let store = call.allowed_store()?;
    let lines = ObjectLines::of_changes(call);
    for batch in versions.rchunks(DELETE_KEYS_MAX) {
        let deletions = batch.iter().rev().map(|(key, version)| Deletion {
            key: key.clone(),
            version: Some(*version),
            condition: WriteCondition::Always,
            bypasses_governance: false,
        });
        let results = store.delete_many(call.bucket(), deletions.collect(), requester(call)).await;
        let errors: Vec<_> = results.into_iter().map(|deleted| deleted.err().map(S3Error::from)).collect();
        if let Some(lines) = &lines {
            for ((key, version), error) in batch.iter().rev().zip(&errors) {
                let code = error.as_ref().map(|error| error.code);
                lines.add(Operation::DeleteObject, call.bucket(), key, Some(*version), code);
                call.env.yield_if_needed().await;
            }
        }
        errors.into_iter().flatten().next().map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// Appends the versions of the keys with this prefix to `versions`, stopping at the first key that
/// `is_wanted` rejects.
async fn find(
    call: &Call<'_>,
    prefix: &str,
    is_wanted: impl Fn(&str) -> bool,
    versions: &mut Vec<(String, VersionId)>,
) -> S3Result<()> {
    let max_keys = LIST_KEYS_MAX as usize;
    let mut request =
        ListRequest { prefix: prefix.to_owned(), versions: true, max_keys, ..ListRequest::default() };
    loop {
        let page = if discards_fork(call) {
            call.allowed_store()?.list_own(call.bucket(), request.clone()).await?
        } else {
            call.allowed_store()?.list(call.bucket(), request.clone()).await?
        };
        for entry in page.entries {
            let ListEntry::Object(object) = entry else { continue };
            if !is_wanted(&object.key) {
                return Ok(());
            }
            versions.push((
                object.key.to_string(),
                object.version.map_or(VersionId::Null, |version| version.id()),
            ));
        }
        if versions.len() > FORCE_DELETE_VERSIONS_MAX {
            return Err(Code::InvalidRequest.with_message(format!(
                "{FORCE_DELETE} deletes at most {FORCE_DELETE_VERSIONS_MAX} versions, so nothing was deleted. Use `mc rm --recursive \
                 --versions --force` or `bucketsctl batch delete --all-versions`."
            )));
        }
        if page.next.is_none() {
            return Ok(());
        }
        (request.after, request.after_version) = (page.next, page.next_version);
    }
}
