//! `[replication]`: the other deployments or S3 servers to which objects are copied.

use crate::http::{self, causes, parse_url};
use crate::url::{last_part, parameter, user};
use crate::{IntegrationsError, start_pool};
use buckets_s3_core::server::{HttpClient, HttpRequest, HttpResponse, Replication, ReplicationTarget};
use bytes::Bytes;
use futures::Stream;
use futures::channel::mpsc::UnboundedReceiver;
use futures::channel::oneshot;
use futures::future::{Either, select};
use http_body::{Body, Frame, SizeHint};
use reqwest::header::{HeaderName, HeaderValue};
use reqwest::{Client, Method};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Reading a response body stops once it has this many bytes, even if the request allows more.
const ANSWER_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ReplicationSection {
    /// URLs of buckets, with their keys, by the names that replication rules use.
    /// Example: `{ backup = "https://ACCESS_KEY:SECRET_KEY@backup.example.com/photos" }`.
    pub targets: BTreeMap<String, String>,
}

impl ReplicationSection {
    /// Returns the configured targets, and an HTTP client that serves both them and targets added at run
    /// time. Never returns `None`.
    pub fn start(&self) -> Result<Option<Replication>, IntegrationsError> {
        let target = |(name, url): (&String, &String)| {
            Ok((name.clone(), parse_target(&format!("replication.targets.{name}"), url)?))
        };
        let targets = self.targets.iter().map(target).collect::<Result<_, IntegrationsError>>()?;
        let client = S3Client { runtime: start_pool("replication")?, http: Mutex::default() };
        Ok(Some(Replication { targets, http: Arc::new(client) }))
    }
}

/// Parses a target from `https://ACCESS_KEY:SECRET_KEY@HOST:PORT/BUCKET?region=REGION`. `setting` is the name
/// of the setting, for error messages.
fn parse_target(setting: &str, url: &str) -> Result<ReplicationTarget, IntegrationsError> {
    let url = parse_url(setting, url).map_err(|IntegrationsError(what)| {
        IntegrationsError(format!("{what}; in keys, / is written as %2F"))
    })?;
    let wrong = |what: &str| IntegrationsError(format!("{setting}: {what}"));
    let bucket = last_part(&url, "a bucket").map_err(|what| wrong(&what))?;
    let (access_key, secret_key) = user(&url).ok_or_else(|| {
        wrong("expected the keys before the host: https://ACCESS_KEY:SECRET_KEY@HOST/BUCKET")
    })?;
    let host = url.host_str().unwrap_or_default();
    Ok(ReplicationTarget {
        scheme: format!("{}://", url.scheme()),
        host: url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}")),
        bucket,
        access_key,
        secret_key,
        region: parameter(&url, "region").unwrap_or_else(|| "us-east-1".to_owned()),
        allows_permanent_deletes: parameter(&url, "allow-permanent-deletes").as_deref() == Some("true"),
    })
}

/// Sends replication requests from a dedicated thread pool.
#[derive(Debug)]
struct S3Client {
    runtime: Handle,
    /// The HTTP client, built lazily for the first request.
    http: Mutex<Option<Client>>,
}

impl S3Client {
    /// Returns the HTTP client, building it on first use. If that fails, the next request tries again.
    fn http(&self) -> Result<Client, String> {
        let mut built = self.http.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(http) = &*built {
            return Ok(http.clone());
        }
        let http = http::build(Client::builder().connect_timeout(CONNECT_TIMEOUT), None)?;
        Ok(built.insert(http).clone())
    }
}

impl HttpClient for S3Client {
    fn send(&self, mut request: HttpRequest, answer: Box<dyn FnOnce(Result<HttpResponse, String>) + Send>) {
        let http = match self.http() {
            Ok(http) => http,
            Err(why) => return answer(Err(why)),
        };
        self.runtime.spawn(async move {
            let (_, never) = oneshot::channel();
            let is_awaited = std::mem::replace(&mut request.is_awaited, never);
            if let Either::Left((answered, _)) = select(Box::pin(exchange(http, request)), is_awaited).await {
                answer(answered);
            }
        });
    }
}

async fn exchange(http: Client, request: HttpRequest) -> Result<HttpResponse, String> {
    let HttpRequest { method, url, headers, length, body, taken, answer_bytes_max, .. } = request;
    let method = Method::from_bytes(method.as_bytes()).map_err(|error| error.to_string())?;
    let has_body = method == Method::PUT || method == Method::POST;
    let mut request = http.request(method, url);
    for (name, value) in headers {
        request = request.header(name, value.into_bytes());
    }
    if has_body {
        // Set the header explicitly, because an empty body would otherwise be sent without a length.
        request = request.header("content-length", length);
        request = request.body(reqwest::Body::wrap(Blocks { blocks: Mutex::new(body), left: length, taken }));
    }
    let failed = |error: reqwest::Error| causes(&error.without_url());
    let mut response = request.send().await.map_err(failed)?;
    let text = |(name, value): (&HeaderName, &HeaderValue)| {
        (name.as_str().to_owned(), String::from_utf8_lossy(value.as_bytes()).into_owned())
    };
    let headers = response.headers().iter().map(text).collect();
    let status = response.status().as_u16();
    let mut body = Vec::new();
    while body.len() < answer_bytes_max.min(ANSWER_BYTES_MAX)
        && let Some(block) = response.chunk().await.map_err(failed)?
    {
        body.extend_from_slice(&block);
    }
    Ok(HttpResponse { status, headers, body })
}

/// A request body of known length whose blocks are produced while it is being sent.
struct Blocks {
    blocks: Mutex<UnboundedReceiver<Result<Bytes, String>>>,
    left: u64,
    taken: Box<dyn Fn() + Send + Sync>,
}

impl Body for Blocks {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let blocks = self.blocks.get_mut().unwrap_or_else(PoisonError::into_inner);
        let block = ready!(Pin::new(blocks).poll_next(cx));
        Poll::Ready(match block {
            Some(Ok(block)) => {
                self.left = self.left.saturating_sub(block.len() as u64);
                (self.taken)();
                Some(Ok(Frame::data(block)))
            }
            Some(Err(why)) => Some(Err(why.into())),
            None if self.left > 0 => Some(Err("the body has ended early".into())),
            None => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_buckets_and_keys() {
        let parse = |url: &str| parse_target("replication.targets.a", url);
        let found = parse("https://KEY:se%2Fcret@s3.example.com:9000/photos?region=eu-west-1").unwrap();
        assert_eq!(format!("{found:?}"), "https://s3.example.com:9000/photos");
        assert_eq!((found.secret_key.as_str(), found.region.as_str()), ("se/cret", "eu-west-1"));
        for (url, expected) in [
            ("https://s3.example.com/photos", "expected the keys before the host"),
            ("https://KEY:secret@s3.example.com", "expected a bucket after the host"),
            ("https://KEY:/secret@s3.example.com/photos", "expected a bucket after the host"),
            ("ftp://KEY:secret@s3.example.com/photos", "expected a URL"),
        ] {
            let error = parse(url).unwrap_err().to_string();
            assert!(error.starts_with("replication.targets.a: ") && error.contains(expected), "{error}");
            assert!(!error.contains("secret@"), "{error}");
        }
    }
}
