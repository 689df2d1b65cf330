//! Parses the URL of a server.
//!
//! What must hold: every part stays as it was written, because the parts are signed, stored and shown. That
//! is why the parser is `http::Uri`: the crate `url` rewrites hosts and drops default ports.

use http::Uri;
use std::net::{IpAddr, Ipv6Addr};

/// An `http://` or `https://` URL without a user, a query or a fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpUrl<'a> {
    pub is_https: bool,
    /// The host, and the port if the URL has one.
    pub authority: &'a str,
    /// A name, an IPv4 address, or an IPv6 address in brackets.
    pub host: &'a str,
    pub port: Option<u16>,
    /// Empty, or a path that begins with a slash.
    pub path: &'a str,
}

impl<'a> HttpUrl<'a> {
    pub fn parse(text: &'a str) -> Option<HttpUrl<'a>> {
        let uri: Uri = text.parse().ok()?;
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
        let rest = text.strip_prefix(scheme)?.strip_prefix("://")?;
        let (authority, path) = rest.split_at_checked(uri.authority()?.as_str().len())?;
        let host = authority.get(..uri.host()?.len())?;
        // `Uri` also accepts a user, any text as a port, and many characters that no host name has.
        let is_port = match (uri.port_u16(), &authority[host.len()..]) {
            (None, "") => true,
            (Some(1..), port) => port.strip_prefix(':')?.bytes().all(|byte| byte.is_ascii_digit()),
            _ => false,
        };
        let is_valid = is_host(host) && is_port && (path.is_empty() || path == uri.path());
        is_valid.then_some(HttpUrl {
            is_https: scheme == "https",
            authority,
            host,
            port: uri.port_u16(),
            path,
        })
    }

    /// Like [`HttpUrl::parse`], but the URL must have no path other than `/`.
    pub fn parse_without_path(text: &'a str) -> Option<HttpUrl<'a>> {
        HttpUrl::parse(text).filter(|url| matches!(url.path, "" | "/"))
    }

    /// The port of the scheme: 443 or 80.
    pub fn default_port(&self) -> u16 {
        if self.is_https { 443 } else { 80 }
    }

    /// Returns `HOST:PORT`, with the default port if the URL has no port.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port.unwrap_or(self.default_port()))
    }

    /// Whether `host`, written as in a URL, leads every machine to itself.
    pub fn is_loopback(host: &str) -> bool {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost")
            || address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
    }
}

fn is_host(host: &str) -> bool {
    match host.strip_circumfix('[', ']') {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_stay_as_they_were_written() {
        for (text, authority, address, path) in [
            ("http://Node_1:80", "Node_1:80", "Node_1:80", ""),
            ("https://s3.example.com/", "s3.example.com", "s3.example.com:443", "/"),
            ("http://[::1]", "[::1]", "[::1]:80", ""),
            ("http://[::1]:9000/a/../b%20", "[::1]:9000", "[::1]:9000", "/a/../b%20"),
            ("http://0x7f.1", "0x7f.1", "0x7f.1:80", ""),
        ] {
            let url = HttpUrl::parse(text).unwrap();
            assert_eq!((url.authority, url.address().as_str(), url.path), (authority, address, path));
        }
    }

    #[test]
    fn anything_but_a_host_a_port_and_a_path_is_refused() {
        for text in ["", "a", "a:9000", "//a", "ftp://a", "HTTP://a", " http://a", "http:/a"] {
            assert_eq!(HttpUrl::parse(text), None, "{text}");
        }
        let hosts =
            ["", ":9", "a b", "a,b", "a\\b", "ü", "a%2eb", "::1", "[a]", "[::1", "[::1]x", "[::1]x:9"];
        let ports = ["a:", "a:0", "a:+80", "a:65536", "a:x", "a:1:2"];
        let others = ["@a", "a@a", "a:1@a", "a:1@a:1", "a?", "a?b", "a/?b", "a#", "a/#b", "a/b c", "a\n"];
        for rest in [&hosts[..], &ports, &others].concat() {
            assert_eq!(HttpUrl::parse(&format!("http://{rest}")), None, "{rest}");
        }
        assert_eq!(HttpUrl::parse_without_path("http://a/b"), None);
    }
}
