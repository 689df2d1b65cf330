//! Compares the version that a rewind would restore with the newest version of its key.
//!
//! What must hold: somebody who may overwrite an object cannot make different content pass as the same. Equal
//! CRCs therefore prove nothing.

use super::history::Version;
use super::{COPIED_BYTES_MAX, Rewinder};
use crate::batch::object_action::are_same;
use buckets_engine::api::{
    ACL, ETagDigest, ETagKind, EncryptionScheme, ObjectInfo, STORAGE_CLASS, TAGGING, VersionId,
};
use buckets_s3_core::protocol::s3::error::S3Result;
use buckets_s3_core::protocol::s3::object_headers::{REDIRECT_LOCATION, RESTORED_FOR, header_of};
use buckets_s3_core::server::access::widening::{TagPolicies, acl_allows_more};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::copy_object::is_ever_copied;
use std::ops::Range;

/// Whether the restored version gets the header `name` from the former version. Headers that describe one
/// particular write, such as its replication status, are left out.
pub(crate) fn is_restored(name: &str) -> bool {
    is_ever_copied(name) || [ACL, REDIRECT_LOCATION, STORAGE_CLASS].contains(&name)
}

/// Returns the headers in which two versions must agree, sorted. The storage class is not among them, because
/// lifecycle rules change it.
fn compared_headers(object: &ObjectInfo) -> Vec<&(String, String)> {
    let mut headers: Vec<_> =
        object.headers.iter().filter(|(name, _)| is_restored(name) && name != STORAGE_CLASS).collect();
    headers.sort_unstable();
    headers
}

/// Returns the header that marks a restored version of `size` bytes. `current_unix_ms` is the period in which the
/// former version was current. The size is included because an append keeps the headers of an object.
pub(super) fn restored_for(current_unix_ms: Range<u64>, size: u64) -> (String, String) {
    (RESTORED_FOR.to_owned(), format!("{} {} {size}", current_unix_ms.start, current_unix_ms.end))
}

/// Whether an earlier rewind has written `current` as the right version for the time `at_unix_ms`, from a version
/// that has been removed since. `former` is the version that the history shows for that time. As long as the
/// history has the restored version's source, or a later version, a comparison decides instead.
pub(super) fn is_restored_from_removed(
    current: &ObjectInfo,
    former: Option<Version>,
    at_unix_ms: u64,
) -> bool {
    // A rewind never writes the version `null`. Such a version got its mark in another bucket, from which it was
    // forked, and may have been renamed since.
    if matches!(current.version, None | Some(VersionId::Null)) {
        return false;
    }
    let mark = header_of(&current.headers, RESTORED_FOR).unwrap_or_default();
    let numbers: Vec<u64> = mark.split(' ').filter_map(|number| number.parse().ok()).collect();
    let [from, until, size] = numbers[..] else { return false };
    (from..until).contains(&at_unix_ms)
        && size == current.size
        && former.is_none_or(|former| former.modified_unix_ms < from)
}

impl Rewinder<'_> {
    /// Whether `current` is already what a restore of the version `former` would write. `source` is the
    /// metadata of `former`.
    pub(super) async fn is_same(
        &self,
        call: &Call<'_>,
        former: Version,
        source: &ObjectInfo,
        current: &ObjectInfo,
    ) -> S3Result<bool> {
        let bucket = call.allowed_bucket()?;
        let has_customer_key = matches!(current.encryption, Some(EncryptionScheme::Customer { .. }));
        let is_encrypted_by_default = source.encryption.is_none()
            && current.encryption.is_some()
            && !has_customer_key
            && self.store.default_encryption(&bucket.info.settings).is_some();
        if source.size != current.size
            || compared_headers(source) != compared_headers(current)
            || source.encryption != current.encryption && !is_encrypted_by_default
        {
            return Ok(false);
        }
        let is_of_md5 = match former.etag.kind {
            ETagKind::Md5 => true,
            ETagKind::Crc64Nvme => false,
            ETagKind::Parts(_) => bucket.etags == ETagDigest::Md5,
        };
        if source.etag == current.etag {
            // With a customer key, the ETag also depends on the data key, which only a restore or a copy keeps.
            if is_of_md5 || has_customer_key {
                return Ok(true);
            }
        } else {
            // A restore changes the ETag only if it writes the bytes again.
            let may_be_rewritten =
                is_encrypted_by_default || source.size <= COPIED_BYTES_MAX && !has_customer_key;
            let has_other_checksum =
                source.checksum.as_ref().zip(current.checksum.as_ref()).is_some_and(|(a, b)| {
                    a.algorithm == b.algorithm && a.kind == b.kind && a.value != b.value
                });
            if !may_be_rewritten || has_other_checksum {
                return Ok(false);
            }
        }
        let source = self.store.open(self.bucket, call.key(), Some(former.listed.marker())).await?;
        // If the current version cannot be read, restoring the former version can only help.
        let Ok(current) = self.store.open(self.bucket, call.key(), None).await else { return Ok(false) };
        Box::pin(are_same(source, current)).await
    }

    /// Whether the ACL or the tags of `source` may allow more than those of `newest`.
    pub(super) async fn allows_more(
        &self,
        call: &Call<'_>,
        source: &ObjectInfo,
        newest: &ObjectInfo,
    ) -> S3Result<bool> {
        let bucket = call.allowed_bucket()?;
        if acl_allows_more(&bucket, &source.headers, &newest.headers) {
            return Ok(true);
        }
        if header_of(&source.headers, TAGGING) == header_of(&newest.headers, TAGGING) {
            return Ok(false);
        }
        let _one_at_a_time = self.policy_lookup.lock().await;
        let policies = match self.tag_policies.get() {
            Some(policies) => policies,
            None => {
                let found = TagPolicies::find(&call.env, &call.access.callers.records()).await;
                self.tag_policies.get_or_init(|| found)
            }
        };
        Ok(policies.may_allow_more(&bucket, &source.headers, &newest.headers))
    }
}
