//! Tests the client address and protocol that policies see for a client behind trusted proxies.

use crate::access::user_with;
use crate::client::Request;
use crate::fixture::with_options;
use buckets_policy::Network;
use buckets_s3_core::server::Options;
use serde_json::{Value, json};

const FOR: &str = "x-forwarded-for";
const PROTO: &str = "x-forwarded-proto";

/// Sends a request with the headers of each case, and checks its status. The sender is a user whose policy
/// allows the request only under `condition`.
fn check(condition: &Value, cases: &[(&[(&str, &str)], u16)]) {
    let trusted_proxies = vec![Network::parse("10.0.0.0/8").unwrap()];
    with_options(0, Options { trusted_proxies, ..Options::default() }, async |fixture| {
        let allow = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*", "Condition": condition });
        let mut user = user_with(&fixture, "user", [allow]).await;
        for (headers, status) in cases {
            let request = headers
                .iter()
                .fold(Request::new("GET", "/"), |request, (name, value)| request.header(name, value));
            assert_eq!(user.send(request).await.status, *status, "{headers:?}");
        }
    });
}

#[test]
fn no_client_gets_the_address_of_a_proxy_or_one_that_it_claims() {
    check(
        &json!({ "IpAddress": { "aws:SourceIp": ["10.0.0.0/8", "192.0.2.0/24"] } }),
        &[
            (&[], 200),
            (&[(FOR, "192.0.2.1, 10.0.1.7, 10.0.1.8:80")], 200),
            (&[(FOR, "10.0.1.7"), ("x-real-ip", "10.0.1.7"), ("forwarded", "for=\"10.0.1.7:80\"")], 200),
            (&[(FOR, "203.0.113.9, 10.0.1.7")], 403),
            (&[(FOR, "203.0.113.9, ::ffff:10.0.1.7")], 403),
            (&[(FOR, "192.0.2.1, 203.0.113.9, 10.0.1.7")], 403),
            (&[(FOR, "192.0.2.1, unknown, 10.0.1.7")], 403),
            (&[(FOR, "203.0.113.9"), ("x-real-ip", "192.0.2.1")], 403),
            (&[("x-real-ip", "203.0.113.9")], 403),
            (&[(FOR, "10.0.1.7"), ("forwarded", "proto=http;For=203.0.113.9")], 403),
        ],
    );
}

#[test]
fn tls_between_proxies_does_not_count_for_the_client() {
    check(
        &json!({ "Bool": { "aws:SecureTransport": "true" } }),
        &[
            (&[(FOR, "192.0.2.1, 10.0.1.7"), (PROTO, "https")], 200),
            (&[(FOR, "192.0.2.1, 10.0.1.7"), (PROTO, "http, https, https")], 200),
            (&[(FOR, "192.0.2.1, 10.0.1.7"), (PROTO, "http, https")], 403),
            (&[(FOR, "192.0.2.1"), (PROTO, "https, http")], 403),
            (&[("forwarded", "proto=https")], 403),
        ],
    );
}
