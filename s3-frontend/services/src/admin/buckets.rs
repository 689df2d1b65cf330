//! The admin API for the usage, quotas, compression and ETags of buckets.

use super::{AdminResult, Refused, check_deployment, read_json};
use crate::usage_reports;
use buckets_admin_api::{BucketUsage, Compression, ETags, KEEP_PARAMETER, Quota, UsageSample};
use buckets_engine::api::{BucketDocument, DocumentId, ObjectError, Usage};
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::access::usage::QuotaUsages;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::rc::Rc;

/// The maximum number of attempts to change a document that another request changes concurrently.
const ATTEMPTS_MAX: usize = 10;

/// Returns the usage of the bucket that the request names, or of all buckets. Members of the default account
/// see the buckets of all accounts, as far as their policies allow.
pub(super) async fn list(call: &Call<'_>) -> AdminResult<Vec<BucketUsage>> {
    let (buckets, counted) = if let Some(bucket) = named_bucket(call).await? {
        let buckets = vec![(bucket.info.clone(), call.store.usage(&bucket.info.name).await?)];
        let counted = QuotaUsages::count(&call.store, &buckets).await.ok();
        (buckets, counted)
    } else {
        call.check_admin(Action::DataUsageInfo)?;
        let buckets = usage_reports::administered_buckets(call, Action::DataUsageInfo).await?;
        let counted = usage_reports::count_under_quota(&call.store, &call.access, &buckets).await;
        (buckets, counted)
    };
    let mut listed = Vec::new();
    for (bucket, usage) in buckets {
        let quota_usage = counted.as_ref().and_then(|counted| counted.of_bucket(bucket.id));
        listed.push(BucketUsage { quota_usage, ..usage_reports::bucket_usage(call, &bucket, usage).await? });
        call.env.yield_if_needed().await;
    }
    Ok(listed)
}

/// Returns the usage history of the bucket that the request names, or of all buckets together. The last
/// sample is the present usage, unless a partition does not answer.
pub(super) async fn history(call: &Call<'_>) -> AdminResult<Vec<UsageSample>> {
    let bucket = named_bucket(call).await?;
    if bucket.is_none() {
        check_deployment(call, Action::DataUsageInfo)?;
        call.check_admin_on_all(Action::DataUsageInfo).await?;
    }
    let mut history = call.store.usage_history(bucket.as_ref().map(|bucket| bucket.info.id)).await?;
    let present = match &bucket {
        Some(bucket) => call.store.usage(&bucket.info.name).await,
        None => call.store.buckets_with_usage().await.map(|buckets| {
            let mut sum = Usage::default();
            buckets.into_iter().for_each(|(_, usage)| sum += usage);
            sum
        }),
    };
    if let Ok(usage) = present {
        let now_unix_ms = call.env.unix_millis();
        // A sample from the future was recorded while a clock was wrong.
        history.retain(|(unix_ms, _)| *unix_ms < now_unix_ms);
        history.push((now_unix_ms, usage));
    }
    Ok(history
        .into_iter()
        .map(|(unix_ms, usage)| UsageSample {
            unix_ms,
            objects: usage.objects,
            noncurrent_versions: usage.noncurrent_versions,
            bytes: usage.bytes,
        })
        .collect())
}

/// Returns the bucket that the request names, if it names one. Only members of the default account may query
/// the buckets of other accounts.
async fn named_bucket(call: &Call<'_>) -> AdminResult<Option<Rc<BucketAccess>>> {
    let Some(name) = call.query("bucket").filter(|name| !name.is_empty()) else { return Ok(None) };
    Ok(Some(call.administered_bucket(Action::DataUsageInfo, name).await?))
}

/// Replaces the quota of a bucket.
pub(super) async fn set_quota(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    let new: Quota = read_json(body, SMALL_XML_BYTES_MAX).await?;
    let call = &call.with_newest_caller()?;
    let text = (new != Quota::default()).then(|| to_json(&new));
    let name = set_document(call, Action::SetBucketQuota, BucketDocument::Quota, text).await?;
    log_quota(call, name, new);
    Ok(())
}

/// Changes a bucket's quota for bytes, and keeps its quota for objects.
pub(crate) async fn set_quota_bytes(call: &Call<'_>, name: &str, bytes: Option<u64>) -> S3Result<()> {
    call.check_deployment_admin()?;
    let bucket = call.administered_bucket(Action::SetBucketQuota, name).await?;
    let new =
        change_document(call, &bucket, BucketDocument::Quota, |present| Quota { bytes, ..present }).await?;
    log_quota(call, name, new);
    Ok(())
}

fn log_quota(call: &Call<'_>, name: &str, new: Quota) {
    tracing::info!(
        by = call.caller_name(),
        bucket = name,
        bytes = new.bytes,
        objects = new.objects,
        "the quota of a bucket was changed"
    );
}

/// Changes a bucket's compression settings: which new objects are compressed, and whether responses are
/// compressed with gzip. The `KEEP_PARAMETER` of the request can leave one of these two settings unchanged.
pub(super) async fn set_compression(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    let new = &read_json::<Compression>(body, SMALL_XML_BYTES_MAX).await?;
    let call = &call.with_newest_caller()?;
    let (name, bucket) = changed_bucket(call, Action::ConfigUpdate).await?;
    if new.suffixes.iter().chain(&new.types).any(String::is_empty) {
        let message = "A suffix or type is empty. The type * compresses all objects.";
        return Err(Code::InvalidRequest.with_message(message).into());
    }
    let (keeps_objects, keeps_gzip) = match call.query(KEEP_PARAMETER) {
        None => (false, false),
        Some("objects") => (true, false),
        Some("gzip") => (false, true),
        Some(other) => {
            let message = format!("{KEEP_PARAMETER} must be `objects` or `gzip` (found `{other}`).");
            return Err(Code::InvalidRequest.with_message(message).into());
        }
    };
    if call.options.minio.compression.is_some()
        && !keeps_objects
        && new.suffixes.is_empty()
        && new.types.is_empty()
    {
        let message =
            "This node compresses objects in all buckets: restart it without MINIO_COMPRESSION_ENABLE.";
        return Err(Code::InvalidRequest.with_message(message).into());
    }
    let change = |present: Compression| {
        let gzip = if keeps_gzip { present.gzip } else { new.gzip };
        Compression { gzip, ..if keeps_objects { present } else { new.clone() } }
    };
    let new = change_document(call, &bucket, BucketDocument::Compression, change).await?;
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

/// Sets the digest from which the ETags of a bucket's new objects are computed.
pub(super) async fn set_etags(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    let new: ETags = read_json(body, SMALL_XML_BYTES_MAX).await?;
    let call = &call.with_newest_caller()?;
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

/// Sets or removes a document of the bucket that the request names. Returns the bucket's name.
async fn set_document<'a>(
    call: &Call<'a>,
    action: Action,
    document: BucketDocument,
    text: Option<Vec<u8>>,
) -> AdminResult<&'a str> {
    let (name, bucket) = changed_bucket(call, action).await?;
    call.store.set_document(&bucket.info, document, text.map(Into::into)).await.map_err(Refused::from)?;
    Ok(name)
}

/// Returns the name and the `BucketAccess` of the bucket that the request names. Fails unless the caller may
/// change that bucket with `action`.
pub(super) async fn changed_bucket<'a>(
    call: &Call<'a>,
    action: Action,
) -> S3Result<(&'a str, Rc<BucketAccess>)> {
    // Only deployment administrators may change these settings, so that an account's members cannot remove
    // limits that the operator has set.
    call.check_deployment_admin()?;
    let name = call.query("bucket").filter(|name| !name.is_empty());
    let name =
        name.ok_or_else(|| Code::InvalidRequest.with_message("The bucket is missing: add ?bucket=NAME."))?;
    Ok((name, call.administered_bucket(action, name).await?))
}

/// Applies `change` to a bucket's document with compare-and-swap, so that concurrent changes are not lost.
/// Returns the new value.
async fn change_document<T: Default + PartialEq + Serialize + DeserializeOwned>(
    call: &Call<'_>,
    bucket: &BucketAccess,
    document: BucketDocument,
    change: impl Fn(T) -> T,
) -> S3Result<T> {
    for _ in 0..ATTEMPTS_MAX {
        let present = call.store.document(&bucket.info.name, document).await?;
        let value = present.as_deref().map(serde_json::from_slice::<T>).transpose();
        let value =
            value.map_err(|_| Code::InternalError.with_message("The present setting cannot be read."))?;
        let new = change(value.unwrap_or_default());
        let text = (new != T::default()).then(|| to_json(&new).into());
        match call
            .store
            .replace_document(&bucket.info, document, present.as_deref().map(DocumentId::of), text)
            .await
        {
            Ok(()) => return Ok(new),
            Err(ObjectError::OperationAborted) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(Code::OperationAborted.into())
}
