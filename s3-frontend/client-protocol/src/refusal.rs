//! Parses S3 errors, and classifies what an HTTP status and an error code mean for the request.

use crate::xml::element;
use buckets_admin_api::AdminError;

/// Extracts the code and message from an S3 error in XML, such as the response to a wrong signature. Missing
/// elements get default values.
pub fn s3_error(body: &[u8]) -> AdminError {
    let reason = match body {
        [] => "the server gave no reason",
        _ if body.starts_with(b"This port speaks HTTPS") => "this port speaks HTTPS: use an https:// URL",
        _ => "this is not the answer of an S3 server; check the address",
    };
    AdminError {
        code: element(body, "Code").unwrap_or_else(|| "UnknownError".to_owned()),
        message: element(body, "Message").unwrap_or_else(|| reason.to_owned()),
    }
}

/// Returns whether the body of a response with status 200 is an error. A server may send that status before a
/// long copy has finished, and can then report a failure only in the body.
pub fn is_late_error(body: &[u8]) -> bool {
    body.windows(7).any(|bytes| bytes == b"<Error>")
}

/// Returns whether the store is temporarily busy or failing, so that the request is worth retrying after a
/// short pause. Nginx's status 499 and Cloudflare's 520 to 525 mean that a proxy got no valid response.
pub fn is_transient(status: u16, code: &str) -> bool {
    matches!(status, 408 | 429 | 499 | 500 | 502..=504 | 520..=525) || code == "RequestTimeout"
}

/// Like [`is_transient`], but also true for a conflict (409) and for any status from 505 up, such as a full
/// store (507). Such conditions can last much longer.
pub fn may_succeed_later(status: u16, code: &str) -> bool {
    is_transient(status, code) || matches!(status, 409 | 505..)
}

/// Whether the store has no space left, or a quota is used up.
pub fn is_full(status: u16, code: &str) -> bool {
    status == 507 || code.contains("Quota") || code.contains("StorageFull")
}

/// Whether the bucket is in another region or at another endpoint.
pub fn is_elsewhere(status: u16, code: &str) -> bool {
    matches!(status, 300..=399)
        || matches!(code, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_at_most_one_meaning() {
        for (status, code, expected) in [
            (503, "SlowDown", "transient"),
            (400, "RequestTimeout", "transient"),
            (408, "", "transient"),
            (520, "", "transient"),
            (403, "QuotaExceeded", "full"),
            (400, "XMinioAdminBucketQuotaExceeded", "full"),
            (507, "XMinioStorageFull", "full"),
            (301, "PermanentRedirect", "elsewhere"),
            (400, "AuthorizationHeaderMalformed", "elsewhere"),
            (403, "AccessDenied", ""),
            (501, "NotImplemented", ""),
        ] {
            assert_eq!(is_transient(status, code), expected == "transient", "{status} {code}");
            assert_eq!(is_full(status, code), expected == "full", "{status} {code}");
            assert_eq!(is_elsewhere(status, code), expected == "elsewhere", "{status} {code}");
        }
    }
}
