//! The restrictions that a new fork inherits from its source. The fork gets its own copies of these settings,
//! which its owner can change.

use crate::protocol::json::to_json;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::tags::Tags;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::Call;
use buckets_engine::api::BucketDocument;
use buckets_identity::ResourcePolicy;
use buckets_policy::PolicyError;
use bytes::Bytes;

const RESTRICTIONS: [BucketDocument; 7] = [
    BucketDocument::Abac,
    BucketDocument::BlockedEncryption,
    // CORS rules count as a restriction: without them, the server-wide default origins would be allowed.
    BucketDocument::Cors,
    BucketDocument::Limits,
    BucketDocument::Policy,
    BucketDocument::PublicAccessBlock,
    BucketDocument::Quota,
];

/// Returns the configuration documents that the new fork inherits from `source`, apart from its [`tags`].
pub(super) async fn inherited(
    call: &Call<'_>,
    source: &BucketAccess,
) -> S3Result<Vec<(BucketDocument, Bytes)>> {
    let store = call.store.only(source.info.id);
    let mut documents = Vec::new();
    for kind in RESTRICTIONS {
        let Some(stored) = store.document(&source.info.name, kind).await? else { continue };
        let inherited = match kind {
            BucketDocument::Policy => policy_of_fork(&stored, &source.info.name, call.bucket())?,
            _ => Some(stored),
        };
        documents.extend(inherited.map(|document| (kind, document)));
    }
    Ok(documents)
}

/// Returns the tags of the new fork: the tags of `source`, which denials can test, and the `requested` tags.
pub(super) fn tags(source: &BucketAccess, requested: &Tags) -> S3Result<Tags> {
    let replaces =
        |key: &str| source.tags.get_in_any_case(key).is_some() && source.tags.get(key) != requested.get(key);
    // With ABAC, a further tag can also give access.
    if requested.keys().any(|key| source.has_abac() || replaces(key)) {
        return Err(Code::InvalidRequest.with_message(
            "A fork begins with the tags of its source, because policies can test those tags. Change the tags after \
             creating the fork.",
        ));
    }
    source.tags.with(requested)
}

fn policy_of_fork(stored: &[u8], source: &str, fork: &str) -> S3Result<Option<Bytes>> {
    let refused = |error: PolicyError| {
        Code::InvalidRequest.with_message(format!(
            "The fork cannot inherit the Deny statements in the policy of {source}: {error}"
        ))
    };
    let policy: ResourcePolicy = serde_json::from_slice(stored)
        .map_err(|error| Code::InternalError.with_message(error.to_string()))?;
    Ok(policy.for_fork(source, fork).map_err(refused)?.map(|denials| to_json(&denials).into()))
}
