//! Keeps obsolete `mc` commands from making a bucket public after it was migrated from MinIO. Current
//! releases of the real `mc` ignore these commands, so a set-up job that uses them left the objects private
//! on MinIO.

use super::remote::{Remote, tolerate, with_retries};
use crate::ctl::former_copies::has_migrated_objects;
use buckets_client::AdminClientError;

/// Stores a bucket's policy, unless the bucket was migrated from another server. Returns whether the policy
/// was stored.
pub(super) fn put_policy_unless_migrated(remote: &Remote, policy: &[u8]) -> Result<bool, AdminClientError> {
    if tolerate("AccessDenied", with_retries(|| has_migrated_objects(&remote.client, &remote.bucket)))?
        == Some(true)
    {
        return Ok(false);
    }
    let headers = [("x-buckets-unless-migrated", "true")];
    let put = || remote.client.send_with("PUT", &remote.bucket_path(), &[("policy", "")], &headers, policy);
    Ok(tolerate("PreconditionFailed", with_retries(put))?.is_some())
}
