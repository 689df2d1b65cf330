//! Checks the bucket to which a restore copies objects under other names.
//!
//! What must hold: the copies become readable through no bucket policy or bucket ACL, and by no other
//! account, unless the operator passes `--force`.

use super::format::{Bucket, PreparedBucket};
use crate::admin::AdminResult;
use buckets_engine::api::{BucketDocument, ObjectError};
use buckets_s3_core::server::call::Call;

/// Checks that the bucket `name` may receive the objects of the backup's bucket `source`. Changes nothing.
pub(super) async fn check(
    call: &Call<'_>,
    source: &Bucket,
    name: &str,
    force: bool,
) -> AdminResult<PreparedBucket> {
    let bucket = match call.store.bucket(name).await {
        Err(ObjectError::NoSuchBucket) => {
            return Err(ObjectError::Conflict(format!("there is no bucket {name}; create it first")).into());
        }
        found => found?,
    };
    let reasons = [
        (bucket.owner.as_str() != source.owner, "belongs to another account"),
        (bucket.document(BucketDocument::Policy).is_some(), "has a policy"),
        (bucket.document(BucketDocument::Acl).is_some(), "has an ACL"),
    ];
    if !force && let Some((_, why)) = reasons.into_iter().find(|(holds, _)| *holds) {
        return Err(ObjectError::Conflict(format!(
            "the bucket {name} {why}, so other people might read the copies; to make them anyway, add --force"
        ))
        .into());
    }
    Ok(PreparedBucket {
        id: bucket.id.to_string(),
        is_new: false,
        differing: Vec::new(),
        has_lifecycle: bucket.settings.lifecycle.is_some(),
    })
}
