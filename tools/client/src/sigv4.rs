//! Signs requests of our own clients with AWS Signature Version 4, in the header.

use crate::credentials::Credentials;
use buckets_s3_core::outgoing::{canonical_query, payload_hash};
use jiff::Timestamp;

pub use buckets_s3_core::outgoing::{
    EMPTY_PAYLOAD, SignedParts, Signer, UNSIGNED_PAYLOAD, escape, escape_path,
};

/// The parts of a request that are signed. The signature also covers `x-amz-content-sha256` and `x-amz-date`,
/// which the signer computes.
pub struct Request<'a> {
    pub method: &'a str,
    pub host: &'a str,
    /// The request path, already URL-escaped.
    pub path: &'a str,
    /// The names and values of the query parameters, not escaped.
    pub query: &'a [(&'a str, &'a str)],
    /// Additional headers to sign, with lowercase names. The caller must send them.
    pub headers: &'a [(&'a str, &'a str)],
    pub body: &'a [u8],
}

/// The target of the request and the headers that the signature adds.
pub struct Signed {
    pub target: String,
    /// `x-amz-content-sha256`, `x-amz-date` and `authorization`.
    pub headers: [(&'static str, String); 3],
}

/// Signs a request at the time `now`.
pub fn sign(request: &Request<'_>, credentials: &Credentials, region: &str, now: Timestamp) -> Signed {
    sign_with(request, &payload_hash(request.body), credentials, region, now)
}

/// Signs a request at the time `now`, but leaves its body unsigned. If the request has `x-amz-trailer`, the
/// body must have the framing `aws-chunked`.
pub(crate) fn sign_head(
    request: &Request<'_>,
    credentials: &Credentials,
    region: &str,
    now: Timestamp,
) -> Signed {
    let has_trailer = request.headers.iter().any(|(name, _)| *name == "x-amz-trailer");
    let payload = if has_trailer { "STREAMING-UNSIGNED-PAYLOAD-TRAILER" } else { UNSIGNED_PAYLOAD };
    sign_with(request, payload, credentials, region, now)
}

fn sign_with(
    request: &Request<'_>,
    payload: &str,
    credentials: &Credentials,
    region: &str,
    now: Timestamp,
) -> Signed {
    let Request { method, host, path, query, headers, .. } = *request;
    let parts = SignedParts { method, host, path, query: &canonical_query(query), headers, payload };
    let mut signer = Signer::new(&credentials.access_key, &credentials.secret_key, region, now.as_second());
    Signed {
        target: parts.target(),
        headers: signer.sign(&parts).map(|(name, value)| (name, value.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_example_of_a_listing_has_its_documented_signature() {
        // "GET Bucket (List Objects)" in Amazon's documentation of Signature Version 4, which signs the same three headers.
        let credentials = Credentials {
            access_key: "AKIAIOSFODNN7EXAMPLE".to_owned(),
            secret_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned(),
        };
        let request = Request {
            method: "GET",
            host: "examplebucket.s3.amazonaws.com",
            path: "/",
            query: &[("prefix", "J"), ("max-keys", "2")],
            headers: &[],
            body: b"",
        };
        let now = "2013-05-24T00:00:00Z".parse().unwrap();
        let signed = sign(&request, &credentials, "us-east-1", now);
        assert_eq!(signed.target, "/?max-keys=2&prefix=J");
        let authorization = &signed.headers[2].1;
        let expected = "Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7";
        assert!(authorization.ends_with(expected), "{authorization}");
    }

    #[test]
    fn spaces_in_headers_are_signed_once() {
        let credentials = Credentials { access_key: "key".to_owned(), secret_key: "secret".to_owned() };
        let signed = |value| {
            let headers = &[("x-amz-meta-a", value)];
            let request = Request { method: "PUT", host: "h", path: "/b/k", query: &[], headers, body: b"" };
            sign(&request, &credentials, "us-east-1", Timestamp::UNIX_EPOCH).headers[2].1.clone()
        };
        assert_eq!(signed("two  words "), signed("two words"));
        assert_ne!(signed("two words"), signed("twowords"));
    }
}
