//! The bearer token that `bucketsctl prometheus` and `mc admin prometheus` generate: a JSON Web Token (RFC 7519) for an access key,
//! signed with its secret key.
//!
//! What must hold: the token must grant access to nothing but metrics. A leak is likely and lasting, because
//! the token is stored in the configuration of Prometheus and is valid for 100 years.

use crate::protocol::http::head::Head;
use crate::protocol::json::to_json;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// HMAC with SHA-512, the only algorithm that `mc` uses.
const ALGORITHM: &str = "HS512";

#[derive(Serialize, Deserialize)]
struct Header {
    alg: String,
}

#[derive(Serialize, Deserialize)]
struct Claims {
    /// The access key.
    sub: String,
    /// When the token expires, in Unix seconds.
    exp: i64,
}

/// Returns a token for an access key. The token is valid until `expires_unix_seconds`.
pub fn create(access_key: &str, secret_key: &str, expires_unix_seconds: i64) -> String {
    let header = URL_SAFE_NO_PAD.encode(to_json(&Header { alg: ALGORITHM.to_owned() }));
    let claims = Claims { sub: access_key.to_owned(), exp: expires_unix_seconds };
    let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(to_json(&claims)));
    let key = hmac::Key::new(hmac::HMAC_SHA512, secret_key.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes())))
}

/// Returns whether a request has a JSON Web Token, which begins with `{"` in Base64.
pub(crate) fn is_sent(head: &Head) -> bool {
    head.header("authorization").is_some_and(|value| value.starts_with("Bearer eyJ"))
}

/// Returns the error for a request whose token is missing or not valid.
pub(crate) fn invalid() -> S3Error {
    Code::AccessDenied.with_message(
        "Metrics need a token on this port: `bucketsctl prometheus` prints a scrape job that has one.",
    )
}

/// Verifies the token of a request, and returns its sender.
pub(crate) fn authenticate<U>(
    head: &Head,
    unix_seconds: i64,
    look_up: impl FnOnce(&str) -> S3Result<(U, String)>,
) -> S3Result<U> {
    let token = head.header("authorization").and_then(|value| value.strip_prefix("Bearer "));
    let (signed, signature) = token.and_then(|token| token.trim().rsplit_once('.')).ok_or_else(invalid)?;
    let (header, claims) = signed.split_once('.').ok_or_else(invalid)?;
    let is_known = decode::<Header>(header).is_some_and(|header| header.alg == ALGORITHM);
    let claims = if is_known { decode(claims) } else { None };
    let Claims { sub, exp } = claims.ok_or_else(invalid)?;
    let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| invalid())?;
    let (user, secret_key) = look_up(&sub)?;
    let key = hmac::Key::new(hmac::HMAC_SHA512, secret_key.as_bytes());
    hmac::verify(&key, signed.as_bytes(), &signature).map_err(|_| invalid())?;
    if exp <= unix_seconds { Err(Code::ExpiredToken.into()) } else { Ok(user) }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}
