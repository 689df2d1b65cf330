//! GetBucketWebsite and PutBucketWebsite.

use crate::protocol::json::to_json;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::website::Website;
use crate::server::call::Call;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::BucketDocument;

pub(crate) async fn get_bucket_website(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    let website = bucket.website.as_ref().ok_or(Code::NoSuchWebsiteConfiguration)?;
    Ok(call.document(website.to_xml()))
}

pub(crate) async fn put_bucket_website(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    let website = Website::from_xml(&document)?;
    call.set_document(BucketDocument::Website, Some(to_json(&website).into())).await?;
    // The request is not refused, because another node may have the port.
    if !call.options.has_website_port {
        tracing::warn!(
            bucket = call.bucket(),
            "the bucket is a website, but this node has no port for websites; set `listen` in the section [websites] of its configuration file"
        );
    }
    Ok(call.empty(200))
}
