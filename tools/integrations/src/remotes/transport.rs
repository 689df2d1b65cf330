//! Sends HTTP requests to a remote store, both our own requests and those of the `object_store` library.
//!
//! What must hold:
//! - A response is read completely, within size and time limits that are derived from the request.
//! - A conditional write is never retried: if the first attempt had succeeded, the retry would fail its
//!   condition.

mod streamed;

use super::encoding;
use super::failure::Failure;
use crate::http;
use buckets_admin_api::RemoteLocation;
use buckets_client_protocol::Element;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, RetryConfig};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use reqwest::header::{CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue, RANGE};
use std::error::Error;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The base timeout of a request. Time is added for long request and response bodies.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The assumed minimum upload speed: the timeout of a request grows by its body length divided by this rate.
const WRITTEN_BYTES_PER_SECOND: u64 = 64 << 10;
const READ_BYTES_PER_SECOND: u64 = 256 << 10;
/// The timeout for completing a multipart upload or a copy. S3 may take minutes to join the parts of an
/// upload.
const COMPLETE_TIMEOUT: Duration = Duration::from_secs(600);
/// How long an idle connection is kept. S3 closes a connection after about 20 seconds without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before each retry. The last delay is one second because Google accepts only one write per second
/// to a key.
const PAUSES: [Duration; 3] = [Duration::from_millis(50), Duration::from_millis(250), Duration::from_secs(1)];
/// The maximum size of a response that is not a byte range of an object. A listing of 1000 long keys can take
/// 4 MiB.
const DOCUMENT_BYTES_MAX: u64 = 16 << 20;
const CONDITIONS: [&str; 3] = ["if-match", "if-none-match", "x-goog-if-generation-match"];

/// The characters that are percent-encoded in a query string, as request signatures require.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// One HTTP client in two forms: wrapped for `object_store`, and as the plain `reqwest` client. The wrapped
/// form cannot stream a request body.
#[derive(Clone, Debug)]
pub(super) struct Transport(HttpClient, reqwest::Client);

/// A successful response.
pub(super) struct Response {
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Response {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(super) fn token(&self) -> Result<String, Failure> {
        self.header("etag").map(token_of).ok_or_else(Failure::malformed)
    }
}

/// Converts an ETag to a token by removing its quotes.
pub(super) fn token_of(etag: &str) -> String {
    etag.trim_matches('"').to_owned()
}

/// Converts a token to an ETag by adding quotes.
pub(super) fn etag_of(token: &str) -> String {
    format!("\"{token}\"")
}

pub(super) fn in_path(text: &str) -> String {
    utf8_percent_encode(text, IN_PATH).to_string()
}

/// Encodes names and values as the query string of a URL.
pub(super) fn query_of(pairs: &[(&str, &str)]) -> String {
    let pair = |(name, value): &(&str, &str)| {
        format!("{}={}", utf8_percent_encode(name, IN_QUERY), utf8_percent_encode(value, IN_QUERY))
    };
    pairs.iter().map(pair).collect::<Vec<_>>().join("&")
}

/// Returns the endpoint URL of a store, without a trailing slash. `of_cloud` is the default if the location
/// specifies no endpoint.
pub(super) fn endpoint(location: &RemoteLocation, of_cloud: String) -> Result<String, Failure> {
    let url = http::parse_url("", location.endpoint.as_ref().unwrap_or(&of_cloud)).ok();
    let is_plain = |url: &reqwest::Url| {
        url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    };
    let url = url
        .filter(is_plain)
        .ok_or(Failure::unavailable("its endpoint is not of the form https://HOST[:PORT][/PATH]"))?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

/// Fails unless the node's own credentials may be sent to this store. These credentials may only go to the
/// cloud provider's default endpoint, or to the endpoint named in the environment variable `variable`.
pub(super) fn check_own_keys(location: &RemoteLocation, variable: &str) -> Result<(), Failure> {
    let Some(endpoint) = &location.endpoint else { return Ok(()) };
    if std::env::var(variable)
        .is_ok_and(|named| named.trim_end_matches('/') == endpoint.trim_end_matches('/'))
    {
        Ok(())
    } else {
        Err(Failure::Unavailable(format!(
            "a node sends its own keys to an endpoint only if its variable {variable} names it; \
             give keys with --remote-secret-file, --sas-file or --credentials-file, or use --anonymous"
        )))
    }
}

/// Builds an unsigned request.
pub(super) fn request(
    method: Method,
    url: &str,
    query: &[(&str, &str)],
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<HttpRequest, Failure> {
    let length = body.len();
    let mut request = HttpRequest::new(body.into());
    let url = if query.is_empty() { url.to_owned() } else { format!("{url}?{}", query_of(query)) };
    *request.uri_mut() =
        url.parse().map_err(|_| Failure::unsupported("a URL as long as that of this request"))?;
    for (name, value) in headers {
        let header =
            HeaderName::from_bytes(name.as_bytes()).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
        let (name, value) = header.ok_or_else(|| Failure::unsupported(&format!("this value of {name}")))?;
        request.headers_mut().append(name, value);
    }
    if method == Method::PUT || method == Method::POST {
        request.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
    *request.method_mut() = method;
    Ok(request)
}

/// Disables the retries of `object_store`, because `Transport` retries requests itself.
pub(super) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

impl Transport {
    /// Creates a transport. `headers` are defaults, which are added to every request that does not set them.
    /// They are not signed.
    pub(super) fn new(headers: &[(&'static str, &'static str)]) -> Result<Transport, Failure> {
        let headers = headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        // Use only HTTP/1: with HTTP/2, all requests would share the bandwidth of one connection.
        let builder = reqwest::Client::builder()
            .timeout(COMPLETE_TIMEOUT)
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT);
        let client = http::build(builder.default_headers(headers.collect()), None);
        let failed = |why| Failure::Unavailable(format!("this node has no HTTP client: {why}"));
        let client = client.map_err(failed)?;
        Ok(Transport(HttpClient::new(client.clone()), client))
    }

    pub(super) async fn send(&self, request: HttpRequest) -> Result<Response, Failure> {
        let (head, body) = self.repeat(request).await?.into_parts();
        Ok(Response { headers: head.headers, body: body.bytes().await.map_err(broken)? })
    }

    async fn repeat(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let is_conditional = is_conditional_write(&request);
        let range_bytes = range_bytes(&request);
        let seconds = request.body().content_length() as u64 / WRITTEN_BYTES_PER_SECOND
            + range_bytes / READ_BYTES_PER_SECOND;
        let timeout =
            if is_completion(&request) { COMPLETE_TIMEOUT } else { TIMEOUT + Duration::from_secs(seconds) };
        let mut pauses = if is_conditional { [].iter() } else { PAUSES.iter() };
        loop {
            let result = tokio::time::timeout(timeout, self.exchange(request.clone(), range_bytes)).await;
            match (result.map_err(|_| Failure::unavailable("it does not answer in time"))?, pauses.next()) {
                (Err(failure), Some(pause)) if failure.is_transient() => tokio::time::sleep(*pause).await,
                (result, _) => return result,
            }
        }
    }

    async fn exchange(&self, request: HttpRequest, range_bytes: u64) -> Result<HttpResponse, Failure> {
        let is_completion = is_completion(&request);
        let (head, blocks) = encoding::execute(&self.0, request).await.map_err(broken)?.into_parts();
        let mut blocks = blocks.bytes_stream();
        let mut body = Vec::new();
        let is_range = head.status.is_success() && range_bytes > 0;
        let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        if is_range {
            body.reserve_exact(
                header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0).min(range_bytes)
                    as usize,
            );
        }
        while let Some(block) = blocks.next().await {
            body.extend_from_slice(&block.map_err(broken)?);
            if body.len() as u64 > if is_range { range_bytes } else { DOCUMENT_BYTES_MAX } {
                return Err(Failure::too_long());
            }
        }
        let body = encoding::decoded(head.status, &head.headers, body, DOCUMENT_BYTES_MAX);
        let may_be_error = !head.status.is_success() || is_completion;
        let error = may_be_error.then(|| Element::parse(&body)).flatten().filter(|root| root.name == "Error");
        if head.status.is_success() && error.is_none() {
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        let of_marker =
            header("x-amz-delete-marker").filter(|is_marker| *is_marker == "true").map(|_| "NoSuchKey");
        let code = of_marker.or(error.as_ref().and_then(|error| error.text_of("Code")));
        let code = code.or(header("x-ms-error-code")).or(header("x-minio-error-code")).unwrap_or_default();
        // S3 sends the status of a completion or copy before it knows the result. An error document under a
        // success status is therefore reported as 500.
        Err(Failure::refused(if head.status.is_success() { 500 } else { head.status.as_u16() }, code))
    }
}

pub(super) fn is_conditional_write(request: &HttpRequest) -> bool {
    !request.method().is_safe() && CONDITIONS.iter().any(|name| request.headers().contains_key(*name))
}

/// Returns whether the request is a CompleteMultipartUpload or a CopyObject. These requests take long, and
/// can fail after the store has sent a success status.
fn is_completion(request: &HttpRequest) -> bool {
    request.method() == Method::POST
        && request.uri().query().is_some_and(|query| query.starts_with("uploadId="))
        || request.headers().contains_key("x-amz-copy-source")
}

/// Returns the length of the byte range that the request asks for, or 0 if it has no range.
fn range_bytes(request: &HttpRequest) -> u64 {
    let length = |range: &HeaderValue| {
        let (first, last) = range.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
        (last.parse::<u64>().ok()? + 1).checked_sub(first.parse().ok()?)
    };
    request.headers().get(RANGE).and_then(length).unwrap_or(0)
}

fn broken(error: HttpError) -> Failure {
    let first: &(dyn Error + 'static) = &error;
    let cause = std::iter::successors(Some(first), |error| (*error).source())
        .last()
        .map(ToString::to_string)
        .unwrap_or_default();
    match error.kind() {
        HttpErrorKind::Timeout => Failure::unavailable("it cannot be reached: it does not answer in time"),
        // Replace the text of a certificate error, because it would reveal the host names in the certificate.
        _ if cause.contains("certificate") => {
            Failure::unavailable("it cannot be reached: this node does not accept its certificate")
        }
        HttpErrorKind::Connect => Failure::Connection(format!("it cannot be reached: {cause}")),
        _ => Failure::Connection(format!("the connection to it broke: {cause}")),
    }
}

impl HttpService for Transport {
    fn call<'a, 'b>(&'a self, request: HttpRequest) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async move {
            self.repeat(request).await.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
        })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
