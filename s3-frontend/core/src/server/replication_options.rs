//! The targets of replication, and the client that sends requests to them and to other sites.

use crate::protocol::s3::xml::reader::{self};
use buckets_admin_api::{RemoteKeys, RemoteLocation};
use bytes::Bytes;
use futures::channel::mpsc::UnboundedReceiver;
use futures::channel::oneshot;
use std::collections::BTreeMap;
use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;

/// A bucket of another server.
#[derive(Clone)]
pub struct ReplicationTarget {
    /// `http://` or `https://`.
    pub scheme: String,
    /// The host, with its port unless that is the scheme's default port.
    pub host: String,
    /// The name of the bucket on the other server.
    pub bucket: String,
    /// The access key for the other server.
    pub access_key: String,
    /// The secret key for the other server.
    pub secret_key: String,
    /// The region for which requests are signed.
    pub region: String,
    /// Whether a new rule may replicate permanent deletions to this target.
    pub allows_permanent_deletes: bool,
}

impl ReplicationTarget {
    /// Creates a target. Returns `None` unless `location` has an endpoint without a path and `keys` is an S3
    /// access key.
    pub fn new(location: &RemoteLocation, keys: RemoteKeys) -> Option<ReplicationTarget> {
        let RemoteKeys::AccessKey { access_key, secret_key } = keys else { return None };
        let (scheme, host) = location.endpoint.as_ref()?.split_once("://")?;
        // Drop the default port, because the signature must cover the host as the HTTP client sends it.
        let host = host.strip_suffix(if scheme == "https" { ":443" } else { ":80" }).unwrap_or(host);
        (!host.contains('/')).then(|| ReplicationTarget {
            scheme: format!("{scheme}://"),
            host: host.to_ascii_lowercase(),
            bucket: location.bucket.clone(),
            access_key,
            secret_key,
            region: location.region.clone().unwrap_or_else(|| "us-east-1".to_owned()),
            allows_permanent_deletes: false,
        })
    }

    pub fn location(&self) -> RemoteLocation {
        RemoteLocation {
            endpoint: Some(format!("{}{}", self.scheme, self.host)),
            region: Some(self.region.clone()),
            bucket: self.bucket.clone(),
            ..RemoteLocation::default()
        }
    }
}

impl Debug for ReplicationTarget {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}/{}", self.scheme, self.host, self.bucket)
    }
}

/// The replication targets, keyed by name, and the HTTP client that sends requests to them.
#[derive(Clone, Debug)]
pub struct Replication {
    /// The targets in the configuration, keyed by name.
    pub targets: BTreeMap<String, ReplicationTarget>,
    /// The client that sends requests to the targets.
    pub http: Arc<dyn HttpClient>,
}

/// Sends requests to other servers.
pub trait HttpClient: Debug + Send + Sync {
    /// Sends a request. `answer` is called later, on any thread, with the response or with an error if there
    /// is no response.
    fn send(&self, request: HttpRequest, answer: Box<dyn FnOnce(Result<HttpResponse, String>) + Send>);
}

/// A request to another server.
pub struct HttpRequest {
    /// The HTTP method.
    pub method: &'static str,
    /// The full URL, including the percent-encoded path and query.
    pub url: String,
    /// All headers except `Host` and `Content-Length`.
    pub headers: Vec<(String, String)>,
    /// The length of the body, in bytes.
    pub length: u64,
    /// The blocks of the body. If the stream yields an error or ends early, the request must be aborted
    /// instead of being sent as if it were complete.
    pub body: UnboundedReceiver<Result<Bytes, String>>,
    /// A callback that the HTTP client must call after it takes each block from `body`.
    pub taken: Box<dyn Fn() + Send + Sync>,
    /// Resolves when nobody is waiting for the response any more. The request should then be cancelled.
    pub is_awaited: oneshot::Receiver<()>,
    /// Reading of the response body stops once it has reached this many bytes. The limit is capped at 16 MiB.
    pub answer_bytes_max: usize,
}

/// The response of another server.
#[derive(Clone, Debug, Default)]
pub struct HttpResponse {
    /// The HTTP status.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body, which may be truncated after `HttpRequest::answer_bytes_max` bytes.
    pub body: Vec<u8>,
}

impl HttpResponse {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns the trimmed text of the element at the path `wanted` in the XML body.
    pub fn element(&self, wanted: &str) -> Option<String> {
        let mut found = None;
        let read = reader::read(&self.body, |path, text| {
            if path == wanted {
                found = Some(text.trim().to_owned());
            }
            Ok(())
        });
        read.ok().and(found)
    }
}
