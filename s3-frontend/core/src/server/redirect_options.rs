//! Which downloads are redirected to the node that has their data, and where clients reach the nodes.

use buckets_text::HttpUrl;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The placeholder for a node's host in a URL.
const HOST: &str = "{host}";

/// The options of redirects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirects {
    /// The default URL, for nodes that are not listed in `urls`.
    pub url: Option<NodeUrl>,
    /// The URLs of individual nodes, keyed by node name.
    pub urls: BTreeMap<String, NodeUrl>,
    /// The kinds of requests that are redirected.
    pub requests: Vec<RequestKind>,
    /// The minimum number of requested bytes for a download to be redirected.
    pub bytes_min: u64,
}

impl Redirects {
    /// Returns whether clients reach a node over HTTPS, and the `Host` header for requests to it. `node` is
    /// the node's name, `HOST:PORT`. Returns `None` if no URL is configured for the node.
    pub(crate) fn address_of(&self, node: &str) -> Option<(bool, String)> {
        let url = self.urls.get(node).or(self.url.as_ref())?;
        let host = node.rsplit_once(':').map_or(node, |(host, _)| host);
        Some((url.is_https, url.authority.replace(HOST, &host.to_ascii_lowercase())))
    }
}

/// How a request is authenticated, which determines whether its client can follow a redirect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RequestKind {
    /// The signature is in the URL.
    Presigned,
    /// The request has no signature.
    Anonymous,
    /// The signature is in a header. The client has to sign again for the other node.
    Signed,
}

/// The URL at which clients reach a node: a scheme, a host and optionally a port. `{host}` is replaced by the
/// host in the node's name.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct NodeUrl {
    is_https: bool,
    /// The host and port, in lower case and without a default port. Clients send the `Host` header in this
    /// form, so a redirect must be signed for the same form.
    authority: String,
}

impl NodeUrl {
    /// Returns whether the URL's scheme is `https`.
    pub fn is_https(&self) -> bool {
        self.is_https
    }

    /// Returns whether the URL contains `{host}`, and therefore differs from host to host.
    pub fn depends_on_host(&self) -> bool {
        self.authority.contains(HOST)
    }
}

impl TryFrom<String> for NodeUrl {
    type Error = &'static str;

    fn try_from(text: String) -> Result<NodeUrl, &'static str> {
        const EXPECTED: &str = "expected a URL without a path, such as https://node1.example.com:9443";
        let text = text.to_ascii_lowercase();
        // A name of the same length stands in for the placeholder, so that the host has the same place in `text`.
        let example = text.replace(HOST, "a-host");
        let url = HttpUrl::parse_without_path(&example).ok_or(EXPECTED)?;
        let host = text.split_once("://").and_then(|(_, rest)| rest.get(..url.host.len())).ok_or(EXPECTED)?;
        let port = url.port.filter(|port| *port != url.default_port());
        let authority = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        Ok(NodeUrl { is_https: url.is_https, authority })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gives_the_host_header_that_clients_send() {
        for (url, node, is_https, host) in [
            ("https://{host}:9443", "Node1:9100", true, "node1:9443"),
            ("HTTPS://{host}.Example.com:443/", "node1:9100", true, "node1.example.com"),
            ("http://{host}:443", "[::1]:9100", false, "[::1]:443"),
            ("http://[::2]", "node1:9100", false, "[::2]"),
            ("http://10.0.0.1:80", "node1:9100", false, "10.0.0.1"),
        ] {
            let url = Some(NodeUrl::try_from(url.to_owned()).unwrap());
            let redirects = Redirects { url, urls: BTreeMap::new(), requests: Vec::new(), bytes_min: 0 };
            assert_eq!(redirects.address_of(node), Some((is_https, host.to_owned())));
        }
        for url in ["a:9000", "ftp://a", "http://", "http://a/b", "http://u@a", "http://a:0", "http://{node}"]
        {
            assert!(NodeUrl::try_from(url.to_owned()).is_err(), "{url}");
        }
    }
}
