//! Compares a version from a backup with the current object of its key.
//!
//! What must hold: somebody who may overwrite an object cannot make different content pass as the backup's.
//! Equal CRCs therefore prove nothing.

use crate::batch::rewind::comparison::is_restored;
use buckets_admin_api::backup::RestoredVersion;
use buckets_engine::api::{ACL, ETagDigest, ObjectError, ObjectHeaders, ObjectInfo, STORAGE_CLASS, TAGGING};
use buckets_engine::object::sites::{KeyState, Receiver, SiteVersion, Standing};
use buckets_s3_core::protocol::s3::object_headers::{RESTORED_FOR, header_of};
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::access::widening::{TagPolicies, acl_allows_more};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::copy_object::is_ever_copied;

/// The value of the header that marks an object which a restore has written anew from `version`. Clients
/// cannot set that header.
fn mark_of(version: &SiteVersion) -> String {
    format!("backup-{:x}", version.content_id())
}

/// Returns the headers of the object that a restore writes anew from `version`. A copy, which goes to another
/// key or bucket, gets no ACL.
pub(super) fn new_headers(version: &SiteVersion, is_copy: bool) -> ObjectHeaders {
    let mut headers = version.headers().clone();
    headers.retain(|(name, _)| if is_copy { is_ever_copied(name) } else { is_restored(name) });
    headers.push((RESTORED_FOR.to_owned(), mark_of(version)));
    headers
}

/// Returns the headers that only a new write of an object can change, sorted.
fn written_headers(headers: &ObjectHeaders) -> Vec<&(String, String)> {
    let is_written = |name: &str| is_ever_copied(name) && ![ACL, TAGGING, STORAGE_CLASS].contains(&name);
    let mut headers: Vec<_> = headers.iter().filter(|(name, _)| is_written(name)).collect();
    headers.sort_unstable();
    headers
}

/// Whether `current`, which comes from another write than `version`, has the same body and metadata.
fn has_same_content(bucket: &BucketAccess, current: &ObjectInfo, version: &SiteVersion) -> bool {
    let former = version.info();
    if (&current.etag, current.size) != (&former.etag, former.size) {
        return false;
    }
    header_of(&current.headers, RESTORED_FOR) == Some(&mark_of(version))
        || version.has_md5_etag(bucket.etags == ETagDigest::Md5)
            && written_headers(&current.headers) == written_headers(&former.headers)
}

/// Returns what a restore of `version` finds in its key, and the key's state. Changes nothing.
pub(super) async fn compare(
    restorer: Receiver<'_>,
    bucket: &BucketAccess,
    version: &SiteVersion,
    is_copy: bool,
) -> Result<(RestoredVersion, KeyState), ObjectError> {
    let state = restorer.key_state().await?;
    let current = state.current();
    let is_same = current.as_ref().is_some_and(|current| has_same_content(bucket, current, version));
    let mut answer = RestoredVersion::default();
    if is_copy {
        answer.was_present = is_same;
        answer.differs = current.is_some() && !is_same;
        return Ok((answer, state));
    }
    let standing = restorer.standing(&state, version).await?;
    let is_newest =
        matches!(standing, Standing::Present { is_newest: true } | Standing::Missing { is_newest: true });
    answer.was_present = matches!(standing, Standing::Present { .. });
    answer.is_displaced = standing == Standing::Displaced;
    answer.differs = !is_newest && !is_same;
    Ok((answer, state))
}

/// Whether the ACL or the tags in `headers` may allow more than those of `current`.
pub(super) async fn allows_more(
    call: &Call<'_>,
    bucket: &BucketAccess,
    headers: &ObjectHeaders,
    current: &ObjectInfo,
) -> bool {
    if acl_allows_more(bucket, headers, &current.headers) {
        return true;
    }
    if header_of(headers, TAGGING) == header_of(&current.headers, TAGGING) {
        return false;
    }
    let policies = TagPolicies::find(&call.env, &call.access.callers.records()).await;
    policies.may_allow_more(bucket, headers, &current.headers)
}
