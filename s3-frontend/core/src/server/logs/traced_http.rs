//! The query and the headers of a request and its response, as shown in the live trace.
//!
//! What must hold: no secret is shown. Proxies add their own headers, so a value is hidden even if its name
//! or format merely suggests a secret.

use crate::protocol::http::head::Head;
use crate::protocol::http::target::{Slash, Target, encode};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

const HIDDEN: &str = "REDACTED";
/// A header or parameter is treated as a secret if its name contains one of these words.
const SECRET_WORDS: &[&str] = &[
    "assertion",
    "auth",
    "bearer",
    "cookie",
    "credential",
    "csrf",
    "hmac",
    "jwt",
    "key",
    "mfa",
    "oidc",
    "otp",
    "pass",
    "private",
    "pwd",
    "secret",
    "session",
    "sig",
    "ticket",
    "token",
    "verify",
    "xsrf",
];
/// Suffixes of names that contain one of `SECRET_WORDS`, but whose values are not secret.
const HARMLESS_ENDS: &[&str] = &[
    "bucket-key-enabled",
    "bypass-governance-retention",
    "continuation-token",
    "key-marker",
    "kms-key-id",
    "max-keys",
    "signedheaders",
];
/// The size limit for the traced query, request headers and response headers, each counted separately.
/// Name-value pairs that do not fit are omitted.
const PAIRS_BYTES_MAX: usize = 3 << 10;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TracedHttp {
    protocol: &'static str,
    query: String,
    request_headers: BTreeMap<String, Vec<String>>,
    response_headers: BTreeMap<String, Vec<String>>,
    first_byte_us: Option<u64>,
}

impl TracedHttp {
    /// `first_byte` is the time from the start of the request to the start of the response.
    pub(super) fn new(
        head: &Head,
        target: &Target,
        response_head: Option<&[u8]>,
        first_byte: Option<Duration>,
    ) -> TracedHttp {
        let received = head.sent_headers().chain(head.ignored_headers());
        let received = received.map(|(name, value)| (name, shown(name, &String::from_utf8_lossy(value))));
        let response_head = String::from_utf8_lossy(response_head.unwrap_or_default());
        let sent = response_head.lines().filter_map(|line| line.split_once(": "));
        // A query that was encoded twice is parsed as one long parameter name, so names can contain secrets
        // too.
        let parameters = target.query_pairs().filter(|(name, _)| !has_secret_parameter(name));
        let parameters = parameters.map(|(name, value)| (name, encode(&shown(name, value), Slash::Encode)));
        let parameters =
            fitting(parameters).map(|(name, value)| format!("{}={value}", encode(name, Slash::Encode)));
        TracedHttp {
            protocol: if head.is_version_1_0() { "HTTP/1.0" } else { "HTTP/1.1" },
            query: parameters.collect::<Vec<_>>().join("&"),
            request_headers: by_name(received),
            response_headers: by_name(sent.map(|(name, value)| (name, shown(name, value)))),
            first_byte_us: first_byte.and_then(|time| time.as_micros().try_into().ok()),
        }
    }
}

fn by_name<'a>(headers: impl Iterator<Item = (&'a str, String)>) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in fitting(headers) {
        all.entry(name.to_ascii_lowercase()).or_default().push(value);
    }
    all
}

fn fitting<'a>(pairs: impl Iterator<Item = (&'a str, String)>) -> impl Iterator<Item = (&'a str, String)> {
    let mut room = PAIRS_BYTES_MAX;
    pairs.filter(move |(name, value)| {
        let left = room.checked_sub(name.len() + value.len() + 2);
        room = left.unwrap_or(room);
        left.is_some()
    })
}

/// Returns the value of a header or parameter as the trace may show it, with secrets redacted.
fn shown(name: &str, value: &str) -> String {
    let name = name.to_ascii_lowercase();
    let is_secret = SECRET_WORDS.iter().any(|word| name.contains(word))
        && !HARMLESS_ENDS.iter().any(|end| name.ends_with(end));
    let text = match name.as_str() {
        "authorization" => without_keys(value),
        // The redirect that adds the last slash to the URL of a link contains the link's secret.
        "location" if value.starts_with("./") => None,
        _ if is_secret || has_secret_parameter(value) || is_credential(value) => None,
        _ => Some(value.to_owned()),
    };
    // Control characters are replaced, because the operator's terminal would interpret them.
    text.as_deref().unwrap_or(HIDDEN).replace(char::is_control, " ")
}

/// Whether `value` looks like a copy of the `Authorization` header, a JSON Web Token, or a URL with a
/// password.
fn is_credential(value: &str) -> bool {
    let scheme = value.split_once(' ').map_or("", |(scheme, _)| scheme);
    let authority = value.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    ["aws", "basic", "bearer", "negotiate"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
        || (value.contains("eyJ") && value.contains('.'))
        || authority.is_some_and(|authority| authority.contains('@'))
}

/// Whether `text` may contain a presigned URL, as `Referer` and `X-Original-URI` can.
fn has_secret_parameter(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    text.contains(['=', '%']) && SECRET_WORDS.iter().any(|word| text.contains(word))
}

/// Redacts a version 4 `Authorization` header, keeping only the scope and the signed headers. The access key
/// is hidden too, because people sometimes enter the secret key in its place.
fn without_keys(authorization: &str) -> Option<String> {
    let fields = authorization.strip_prefix("AWS4-HMAC-SHA256 ")?;
    let field = |name: &str| fields.split([',', ' ']).find_map(|field| field.strip_prefix(name));
    let credential = field("Credential=").filter(|text| text.ends_with("/aws4_request"))?;
    let (scope_start, _) = credential.rmatch_indices('/').nth(3)?;
    let scope = &credential[scope_start..];
    let headers = field("SignedHeaders=").filter(|names| !names.contains('='))?;
    Some(format!("AWS4-HMAC-SHA256 Credential={HIDDEN}{scope}, SignedHeaders={headers}, Signature={HIDDEN}"))
}
