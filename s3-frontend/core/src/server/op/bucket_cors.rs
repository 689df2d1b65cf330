//! GetBucketCors, PutBucketCors, and CORS preflight requests.

use crate::protocol::http::head::{Head, Method};
use crate::protocol::json::to_json;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::cors::CorsRules;
use crate::protocol::s3::error::{Code, S3Result};
use crate::server::Shared;
use crate::server::access::Access;
use crate::server::call::Call;
use crate::server::default_cors;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{BucketDocument, BucketInfo};

pub(crate) async fn get_bucket_cors(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    let rules = bucket.cors.as_ref().ok_or(Code::NoSuchCORSConfiguration)?;
    Ok(call.document(rules.to_xml()))
}

pub(crate) async fn put_bucket_cors(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    let rules = CorsRules::from_xml(&document)?;
    call.set_document(BucketDocument::Cors, Some(to_json(&rules).into())).await?;
    Ok(call.empty(200))
}

/// Answers a CORS preflight request. The CORS headers are added to this response later, as to every other
/// response.
pub(crate) async fn preflight(call: &Call<'_>) -> S3Result<Response> {
    let method = call.header("access-control-request-method");
    let resource_type = if call.key().is_empty() { "BUCKET" } else { "OBJECT" };
    let refused = |why: &str| {
        Code::AccessForbidden
            .with_message(format!("CORSResponse: {why}"))
            .with_detail("Method", method.unwrap_or_default())
            .with_detail("ResourceType", resource_type)
    };
    if call.header("origin").is_none() {
        return Err(Code::BadRequest.with_message("Insufficient information. Origin request header needed."));
    }
    let Some(method) = method else {
        return Err(Code::BadRequest.with_message("Invalid Access-Control-Request-Method: null"));
    };
    let bucket = call.bucket_access(call.bucket()).await.map_err(|_| refused("Bucket not found"))?;
    if bucket.cors.is_none() {
        return Err(refused("CORS is not enabled for this bucket."));
    }
    if cors_headers(&call.access, call.head, call.bucket(), method).await.is_empty() {
        // The message matches AWS's exactly, including the typo, because AWS's tools compare it.
        return Err(refused(
            "This CORS request is not allowed. This is usually because the evalution of Origin, request method / \
             Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec.",
        ));
    }
    Ok(call.empty(200))
}

/// Adds the CORS headers that let a browser show the response to the requesting website. Error responses get
/// the headers too, even after a failed authentication, because a website has to see that its signature has
/// expired.
pub(crate) async fn add_cors_headers(
    shared: &Shared,
    head: &Head,
    bucket: &str,
    result: &mut S3Result<Response>,
) {
    let method = head.header("access-control-request-method").unwrap_or(head.method_text());
    let headers = cors_headers(&shared.access, head, bucket, method).await;
    if headers.is_empty() {
        add_vary(shared, head, bucket, result);
    }
    for (name, value) in headers {
        add_header(result, name, value);
    }
}

/// Adds `Vary: Origin` to a response that has no CORS headers although its bucket has CORS rules. Otherwise a
/// cache could serve that response to a website that the rules allow, and the browser would hide it.
pub(crate) fn add_vary(shared: &Shared, head: &Head, bucket: &str, result: &mut S3Result<Response>) {
    let has_rules = |info: &BucketInfo| info.document(BucketDocument::Cors).is_some();
    // With server-wide origins, `default_cors` adds the header to every response.
    if matches!(head.method(), Method::Get | Method::Head)
        && shared.options.minio.cors_origins.is_empty()
        && shared.store.look_at_bucket(bucket, has_rules) == Some(true)
    {
        add_header(result, "Vary", "Origin".to_owned());
    }
}

fn add_header(result: &mut S3Result<Response>, name: &'static str, value: String) {
    match result {
        Ok(response) => response.head.header(name, &value),
        Err(error) => error.headers.push((name, value)),
    }
}

/// Returns the CORS headers for a response that may begin before its operation has finished.
pub(crate) async fn headers_of_answer(call: &Call<'_>) -> Vec<(&'static str, String)> {
    let of_bucket = cors_headers(&call.access, call.head, call.bucket(), call.head.method_text()).await;
    if of_bucket.is_empty() {
        default_cors::headers(call.shared, call.head, call.bucket())
    } else {
        of_bucket
    }
}

/// Returns the CORS headers that the bucket's rules give to a request with this method. The list is empty if
/// no rule applies, or if the request has no `Origin` header.
async fn cors_headers(
    access: &Access,
    head: &Head,
    bucket: &str,
    method: &str,
) -> Vec<(&'static str, String)> {
    if bucket.is_empty() {
        return Vec::new();
    }
    let Some(origin) = head.header("origin") else { return Vec::new() };
    let Ok(bucket) = access.buckets.get(bucket).await else { return Vec::new() };
    let headers = head.header("access-control-request-headers");
    bucket.cors.as_ref().map(|rules| rules.answer(origin, method, headers)).unwrap_or_default()
}
