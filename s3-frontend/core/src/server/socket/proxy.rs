//! Determines the real client of a request that came through a proxy.
//!
//! What must hold:
//! - Each proxy appends the address of its peer to `X-Forwarded-For`, and a client can forge earlier entries.
//!   So the list is read from its end, and the first address that is not a trusted proxy is the client.
//! - A request that an untrusted sender has forwarded does not get that sender's address in policies.
//! - `X-Real-IP`, `X-Forwarded-Scheme` and `Forwarded` may have been set by the client. These headers can
//!   make an address count as unknown or a request as unencrypted, but never the reverse.

use crate::protocol::http::head::Head;
use buckets_policy::Network;
use std::net::{IpAddr, SocketAddr};
use std::sync::Once;

/// Returns the address of the client, and whether the client uses TLS. If the peer is a trusted proxy, the
/// values come from the proxy's headers.
pub(in crate::server) fn behind_proxy(
    head: &Head,
    trusted: &[Network],
    peer: Option<SocketAddr>,
    is_encrypted: bool,
) -> (Option<SocketAddr>, bool) {
    let is_trusted = |address: IpAddr| trusted.iter().any(|proxies| proxies.contains(address));
    let is_proxy = |sender: Option<SocketAddr>| sender.is_some_and(|sender| is_trusted(sender.ip()));
    if !is_proxy(peer) {
        return (peer, is_encrypted);
    }
    let mut client = peer;
    let mut hops = 0;
    for entry in entries(head, "x-forwarded-for").into_iter().rev() {
        // An unparsable entry makes the address unknown. It must not fall back to the proxy's address, which
        // policies may give more permissions.
        client = address_in(entry).map(|address| SocketAddr::new(address, 0));
        hops += 1;
        if !is_proxy(client) {
            break;
        }
    }
    if is_proxy(client) {
        let mut others = entries(head, "x-real-ip").into_iter().chain(forwarded(head, "for="));
        if others.any(|entry| !address_in(entry).is_some_and(is_trusted)) {
            client = None;
        }
    }
    (client, uses_tls(head, hops.max(1), is_encrypted))
}

/// Whether the client uses TLS, given that the request has passed through `hops` trusted proxies. Some
/// proxies append to `X-Forwarded-Proto`, and others pass it on unchanged. So any of the last `hops` entries
/// may describe the client's connection, and all of them must be `https`.
fn uses_tls(head: &Head, hops: usize, is_encrypted: bool) -> bool {
    let is_https = |scheme: &[u8]| scheme.eq_ignore_ascii_case(b"https");
    let schemes = entries(head, "x-forwarded-proto");
    if schemes.is_empty() {
        let mut others = entries(head, "x-forwarded-scheme").into_iter().chain(forwarded(head, "proto="));
        return is_encrypted && others.all(is_https);
    }
    schemes.into_iter().rev().take(hops).all(is_https)
}

/// Returns the comma-separated entries from all lines of the header `wanted`. They are bytes, because entries
/// from a client need not be valid text.
fn entries<'a>(head: &'a Head, wanted: &str) -> Vec<&'a [u8]> {
    let lines = head.sent_headers().filter(|(name, _)| *name == wanted);
    lines.flat_map(|(_, line)| line.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii).collect()
}

/// Returns the unquoted values of the parameters in `Forwarded` (RFC 7239) that begin with `start`.
fn forwarded<'a>(head: &'a Head, start: &'static str) -> impl Iterator<Item = &'a [u8]> {
    let pairs = entries(head, "forwarded").into_iter().flat_map(|entry| entry.split(|byte| *byte == b';'));
    pairs.filter_map(move |pair| {
        let (name, value) = pair.trim_ascii().split_at_checked(start.len())?;
        let unquoted = value.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
        name.eq_ignore_ascii_case(start.as_bytes()).then_some(unquoted.unwrap_or(value))
    })
}

/// Whether any forwarding header claims that the client uses HTTPS. Anybody can send these headers, so no
/// permission may depend on the result.
pub(in crate::server) fn claims_https(head: &Head) -> bool {
    head.sent_headers().any(|(name, value)| {
        matches!(name, "x-forwarded-proto" | "x-forwarded-scheme" | "forwarded")
            && value.windows(5).any(|word| word.eq_ignore_ascii_case(b"https"))
    })
}

/// Returns the address of `peer` if it has forwarded the request for somebody else, but is not trusted. The
/// client's address is then unknown. Warns about the first such request of the process, because MinIO trusts
/// every proxy, so its users have never had to list their proxies.
pub(in crate::server) fn untrusted_proxy(
    head: &Head,
    trusted: &[Network],
    peer: Option<SocketAddr>,
) -> Option<IpAddr> {
    static WARNED: Once = Once::new();
    let sender = peer?.ip();
    let is_forwarded =
        head.sent_headers().any(|(name, _)| matches!(name, "x-forwarded-for" | "x-real-ip" | "forwarded"));
    if !is_forwarded || trusted.iter().any(|proxies| proxies.contains(sender)) {
        return None;
    }
    WARNED.call_once(|| {
        tracing::warn!(
            sender = %sender.to_canonical(),
            "a request was forwarded by a sender that is not in trusted_proxies, so policies do not know the client's \
             address, and events and logs have the sender's address: if the sender is your proxy, let it set \
             X-Forwarded-For, and name it with --trusted-proxies"
        );
    });
    Some(sender)
}

/// Parses an address from a forwarding header. Some proxies add the port: `192.0.2.1:5000`,
/// `[2001:db8::1]:5000`.
fn address_in(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?;
    text.trim_matches(['[', ']'])
        .parse()
        .ok()
        .or_else(|| text.parse::<SocketAddr>().ok().map(|address| address.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_name_the_client() {
        let mut head = Head::default();
        let text = "GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 1.1.1.1, 2.2.2.2\r\nX-Forwarded-For: 3.3.3.3\r\n\
                    X-Forwarded-Proto: https\r\n\r\n";
        head.parse(text.as_bytes()).unwrap();
        let trusted = [Network::parse("10.0.0.0/24").unwrap()];
        let seen = |peer: &str| {
            let (client, is_encrypted) = behind_proxy(&head, &trusted, Some(peer.parse().unwrap()), false);
            (client.unwrap().ip().to_string(), is_encrypted)
        };
        assert_eq!(seen("10.0.0.7:5000"), ("3.3.3.3".to_owned(), true));
        assert_eq!(seen("10.0.1.7:5000"), ("10.0.1.7".to_owned(), false));
    }

    #[test]
    fn nobody_seems_to_have_the_address_of_the_proxy() {
        let trusted = [Network::parse("10.0.0.0/24").unwrap()];
        let peer: SocketAddr = "10.0.0.7:5000".parse().unwrap();
        let client = |forwarded: &[u8]| {
            let mut head = Head::default();
            let begin = &b"GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: "[..];
            head.parse(&[begin, forwarded, b"\r\n\r\n"].concat()).unwrap();
            let (client, _) = behind_proxy(&head, &trusted, Some(peer), false);
            client.map(|client| client.ip().to_string())
        };
        // What the client has sent is before the comma.
        assert_eq!(client(b"\xff, 2.2.2.2").as_deref(), Some("2.2.2.2"));
        assert_eq!(client(b"1.1.1.1, 2.2.2.2:5000").as_deref(), Some("2.2.2.2"));
        assert_eq!(client(b"[2001:db8::1]:5000").as_deref(), Some("2001:db8::1"));
        assert_eq!(client(b"unknown"), None);
    }
}
