//! The part of the admin API that is about what buckets hold.

use super::{AdminResult, Refused};
use crate::json::to_json;
use crate::s3::error::Code;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::Call;
use crate::server::quota;
use buckets_admin_api::{BucketUsage, Compression, ETags, Quota, UsageSample};
use buckets_engine::api::BucketDocument;
use buckets_policy::Action;
use std::rc::Rc;

/// What a bucket holds, or all of them. People of the default account see the buckets of all accounts that their policies allow.
pub(super) async fn list(call: &Call<'_>) -> AdminResult<Vec<BucketUsage>> {
    call.check_admin(Action::DataUsageInfo)?;
    if let Some(bucket) = named_bucket(call).await? {
        let usage = call.store.usage(&bucket.info.name).await?;
        return Ok(vec![quota::bucket_usage(call, &bucket.info, usage).await?]);
    }
    Ok(quota::usages(call, Action::DataUsageInfo).await?)
}

/// What a bucket held in the past, or all of them.
pub(super) async fn history(call: &Call<'_>) -> AdminResult<Vec<UsageSample>> {
    call.check_admin(Action::DataUsageInfo)?;
    let bucket = named_bucket(call).await?.map(|bucket| bucket.info.id);
    if bucket.is_none() {
        call.check_deployment_admin()?;
        // The sum cannot leave out any account.
        for bucket in call.store.buckets().await? {
            call.check_admin_in(bucket.owner.as_str(), Action::DataUsageInfo)?;
            call.env.yield_if_needed().await;
        }
    }
    let history = call.store.usage_history(bucket).await?.into_iter();
    Ok(history
        .map(|(unix_ms, usage)| UsageSample {
            unix_ms,
            objects: usage.objects,
            noncurrent_versions: usage.noncurrent_versions,
            bytes: usage.bytes,
        })
        .collect())
}

/// The bucket that the request names, if it names one. Only people of the default account may ask about those of other accounts.
async fn named_bucket(call: &Call<'_>) -> AdminResult<Option<Rc<BucketAccess>>> {
    let Some(name) = call.query("bucket").filter(|name| !name.is_empty()) else { return Ok(None) };
    let bucket = call.bucket_access(name).await?;
    call.check_admin_in(bucket.info.owner.as_str(), Action::DataUsageInfo)?;
    Ok(Some(bucket))
}

/// Replaces the quota of a bucket.
pub(in crate::server) async fn set_quota(call: &Call<'_>, new: Quota) -> AdminResult<()> {
    call.check_admin(Action::SetBucketQuota)?;
    let text = (new != Quota::default()).then(|| to_json(&new));
    let name = set_document(call, Action::SetBucketQuota, BucketDocument::Quota, text).await?;
    tracing::info!(
        by = call.caller_name(),
        bucket = name,
        bytes = new.bytes,
        objects = new.objects,
        "the quota of a bucket was changed"
    );
    Ok(())
}

/// Replaces what says which new objects of a bucket are compressed, and whether answers are.
pub(super) async fn set_compression(call: &Call<'_>, new: &Compression) -> AdminResult<()> {
    call.check_admin(Action::ConfigUpdate)?;
    if new.suffixes.iter().chain(&new.types).any(String::is_empty) {
        let message = "A suffix or type is empty. The type * compresses all objects.";
        return Err(Code::InvalidRequest.with_message(message).into());
    }
    let text = (*new != Compression::default()).then(|| to_json(new));
    let name = set_document(call, Action::ConfigUpdate, BucketDocument::Compression, text).await?;
    tracing::info!(
        by = call.caller_name(),
        bucket = name,
        suffixes = new.suffixes.join(" "),
        types = new.types.join(" "),
        gzip = new.gzip,
        "the compression of a bucket was changed"
    );
    Ok(())
}

/// Sets what the ETags of new objects of a bucket are made of.
pub(super) async fn set_etags(call: &Call<'_>, new: ETags) -> AdminResult<()> {
    call.check_admin(Action::ConfigUpdate)?;
    let text = (new != ETags::default()).then(|| to_json(&new));
    let name = set_document(call, Action::ConfigUpdate, BucketDocument::ETags, text).await?;
    tracing::info!(
        by = call.caller_name(),
        bucket = name,
        etags = serde_json::json!(new).as_str(),
        "the ETags of a bucket's new objects were changed"
    );
    Ok(())
}

/// Sets or removes a document of the bucket that the request names, and returns its name.
async fn set_document<'a>(
    call: &Call<'a>,
    action: Action,
    document: BucketDocument,
    text: Option<Vec<u8>>,
) -> AdminResult<&'a str> {
    // People of an account must not lift what the operator has set.
    call.check_deployment_admin()?;
    let name = call.query("bucket").filter(|name| !name.is_empty());
    let name =
        name.ok_or_else(|| Code::InvalidRequest.with_message("The bucket is missing: add ?bucket=NAME."))?;
    let bucket = call.bucket_access(name).await?;
    call.check_admin_in(bucket.info.owner.as_str(), action)?;
    call.store.set_document(&bucket.info, document, text.map(Into::into)).await.map_err(Refused::from)?;
    Ok(name)
}
