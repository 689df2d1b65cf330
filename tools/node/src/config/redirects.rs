//! `[redirects]` of the configuration.

use super::error::ConfigError;
use crate::text::size::ByteSize;
use buckets_s3_core::server::{NodeUrl, Redirects, RequestKind};
use serde::Deserialize;
use std::collections::BTreeMap;

/// Default of `bytes_min`: the size of the ranges in which the AWS CLI downloads.
const BYTES_MIN_DEFAULT: ByteSize = ByteSize(8 << 20);
/// Lowest allowed `bytes_min`: about one stripe. Shorter ranges are not spread over all data chunks.
const BYTES_MIN_LOWEST: ByteSize = ByteSize(1 << 20);

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RedirectsSection {
    /// Where clients reach each node; `{host}` is its host in the cluster file. Example: `"https://{host}:9443"`.
    pub url: Option<NodeUrl>,
    /// Where clients reach individual nodes, by node name. Example:
    /// `{ "node1:9100" = "https://a.example.com" }`.
    pub urls: BTreeMap<String, NodeUrl>,
    /// Accepts `http` URLs. Behind a proxy that terminates TLS without reporting it in a header, clients are
    /// then redirected from HTTPS to HTTP. Default: `false`.
    pub allow_http: bool,
    /// Which of `presigned`, `anonymous` and `signed` requests are redirected. Most SDKs fail if `anonymous`
    /// or `signed` requests are redirected. Default: `["presigned"]`.
    pub requests: Option<Vec<RequestKind>>,
    /// Downloads smaller than this are not redirected. The value must be at least 1 MiB. Default: `"8MiB"`.
    pub bytes_min: Option<ByteSize>,
}

impl RedirectsSection {
    /// Checks the settings, and adds the defaults.
    pub(super) fn complete(self) -> Result<Redirects, ConfigError> {
        let RedirectsSection { url, urls, allow_http, requests, bytes_min } = self;
        let bytes_min = bytes_min.unwrap_or(BYTES_MIN_DEFAULT);
        if url.is_none() && urls.is_empty() {
            return Err(ConfigError::Redirects("name the nodes' addresses for clients with `url` or `urls`"));
        }
        if url.as_ref().is_some_and(|url| !url.depends_on_host()) {
            return Err(ConfigError::Redirects("`url` is for all nodes, so it must contain {host}"));
        }
        if bytes_min < BYTES_MIN_LOWEST {
            return Err(ConfigError::Redirects("`bytes_min` must be at least 1MiB"));
        }
        if !allow_http && !url.iter().chain(urls.values()).all(NodeUrl::is_https) {
            return Err(ConfigError::Redirects(
                "use https URLs, or set `allow_http = true` if clients may download without TLS",
            ));
        }
        let requests = requests.unwrap_or_else(|| vec![RequestKind::Presigned]);
        Ok(Redirects { url, urls, requests, bytes_min: bytes_min.0 })
    }
}
