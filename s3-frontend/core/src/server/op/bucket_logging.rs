//! GetBucketLogging and PutBucketLogging.

use crate::protocol::json::to_json;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::logging::Logging;
use crate::server::authorize::Subject;
use crate::server::call::Call;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::BucketDocument;
use buckets_policy::Action;

pub(crate) async fn get_bucket_logging(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    Ok(call.document(Logging::to_xml(bucket.logging.as_ref())))
}

pub(crate) async fn put_bucket_logging(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    let logging = Logging::from_xml(&document)?;
    if let Some(logging) = &logging {
        check_target(call, logging).await?;
    }
    let text = logging.map(|logging| to_json(&logging).into());
    call.set_document(BucketDocument::Logging, text).await?;
    Ok(call.empty(200))
}

pub(super) fn missing_target(target: &str) -> S3Error {
    Code::InvalidTargetBucketForLogging.with_detail("TargetBucket", target)
}

/// Checks that the target bucket has the same owner, and that the caller may write to it. At AWS, the target
/// must instead grant access to the logging service. Here the deployment writes the logs itself, so the
/// caller who directs them to a bucket needs the permission.
async fn check_target(call: &Call<'_>, Logging { target, prefix, .. }: &Logging) -> S3Result<()> {
    let owner = call.allowed_bucket()?.info.owner;
    match call.bucket_access(target).await {
        Ok(bucket) if bucket.info.owner == owner => {}
        Err(error) if error.code != Code::NoSuchBucket => return Err(error),
        _ => return Err(missing_target(target)),
    }
    call.check(Action::PutObject, Subject { bucket: target, key: prefix, version: None, is_new: true }).await
}
