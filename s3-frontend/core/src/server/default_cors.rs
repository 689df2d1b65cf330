//! Server-wide CORS for buckets without CORS rules. MinIO allows cross-origin requests for the whole server,
//! so applications written for it set no rules.
//!
//! Invariant: if a bucket has CORS rules, only those rules apply to the bucket and its snapshots.

use super::response::Response;
use super::{Shared, snapshot_names};
use crate::protocol::http::head::{Head, Method};
use crate::protocol::http::target::Target;
use crate::protocol::s3::error::S3Result;
use crate::protocol::s3::names::Resource;
use crate::protocol::s3::route::Operation;
use buckets_engine::api::{BucketDocument, BucketInfo};

/// The value of `Access-Control-Expose-Headers`. Browsers ignore the wildcard in requests with cookies, so
/// the common headers are also listed by name.
const EXPOSED: &str = "Accept-Ranges, Content-Disposition, Content-Encoding, Content-Length, Content-Range, Date, ETag, \
    Location, Retry-After, X-Amz-Bucket-Region, X-Amz-Request-Id, X-Amz-Version-Id, *";

pub(super) fn is_allowed_preflight(shared: &Shared, head: &Head, bucket: &str) -> bool {
    preflight_method(head).is_some() && allowed_origin(shared, head, bucket).is_some()
}

/// Adds the server-wide CORS headers to a response or an error.
pub(super) fn add_headers(
    shared: &Shared,
    head: &Head,
    target: &Target,
    operation: Operation,
    result: &mut S3Result<Response>,
) {
    // Metrics and the console do not get the server-wide CORS headers. Public metrics can be read without a
    // signature, and a page of another origin must not read them through an operator's browser.
    if shared.options.minio.cors_origins.is_empty()
        || matches!(operation, Operation::Metrics | Operation::Console)
    {
        return;
    }
    let mut add = |name: &'static str, value: &str| match &mut *result {
        Ok(response) => response.head.header(name, value),
        Err(error) => error.headers.push((name, value.to_owned())),
    };
    // Without `Vary`, a cache could serve a script the response to a request that had no `Origin`.
    add("Vary", "Origin");
    if head.header_bytes("origin").is_some() {
        let resource = Resource::locate(shared.options.bucket_of(head), target.path());
        for (name, value) in headers(shared, head, resource.bucket()) {
            add(name, &value);
        }
    }
}

/// Returns the server-wide CORS headers for a request, or an empty list unless the server's list of origins
/// allows the request.
pub(super) fn headers(shared: &Shared, head: &Head, bucket: &str) -> Vec<(&'static str, String)> {
    let Some(origin) = allowed_origin(shared, head, bucket) else { return Vec::new() };
    let mut headers =
        vec![("Access-Control-Allow-Origin", origin), ("Access-Control-Allow-Credentials", "true")];
    match preflight_method(head) {
        Some(method) => {
            headers.push(("Access-Control-Allow-Methods", method));
            let requested = head.header("access-control-request-headers");
            headers.extend(requested.map(|names| ("Access-Control-Allow-Headers", names)));
            headers.push(("Vary", "Access-Control-Request-Method, Access-Control-Request-Headers"));
        }
        None => headers.push(("Access-Control-Expose-Headers", EXPOSED)),
    }
    headers.into_iter().map(|(name, value)| (name, value.to_owned())).collect()
}

fn preflight_method(head: &Head) -> Option<&str> {
    if head.method() == Method::Options { head.header("access-control-request-method") } else { None }
}

fn allowed_origin<'a>(shared: &Shared, head: &'a Head, bucket: &str) -> Option<&'a str> {
    let origin = head.header("origin")?;
    let is_listed = shared.options.minio.cors_origins.iter().any(|pattern| matches(pattern, origin));
    let bucket = snapshot_names::bucket_of(&shared.store, bucket);
    let has_rules = |info: &BucketInfo| info.document(BucketDocument::Cors).is_some();
    (is_listed && shared.store.look_at_bucket(bucket, has_rules) != Some(true)).then_some(origin)
}

/// Returns whether `origin` matches `pattern`, in which `*` matches any text and `?` matches one character.
fn matches(pattern: &str, origin: &str) -> bool {
    let fits = |piece: &[u8], text: &[u8]| {
        piece.len() == text.len()
            && piece.iter().zip(text).all(|(wanted, found)| *wanted == b'?' || wanted == found)
    };
    let mut pieces = pattern.split('*').map(str::as_bytes);
    let first = pieces.next().unwrap_or_default();
    let Some(last) = pieces.next_back() else { return fits(first, origin.as_bytes()) };
    let Some((start, mut rest)) = origin.as_bytes().split_at_checked(first.len()) else { return false };
    for piece in pieces.filter(|piece| !piece.is_empty()) {
        let Some(at) = rest.windows(piece.len()).position(|text| fits(piece, text)) else { return false };
        rest = &rest[at + piece.len()..];
    }
    fits(first, start) && fits(last, &rest[rest.len().saturating_sub(last.len())..])
}
