//! Plus signs in the path of a request. AWS reads them as spaces, and the links that AWS shows for objects
//! rely on that. Other clients mean a plus sign. So a plus sign is first taken literally, and as a space only
//! if the request fails.
//!
//! What must hold:
//! - The second reading is authenticated and authorized like a request of its own.
//! - The second reading of an unsigned request only reads. A signed request gets a second reading only if its
//!   signature did not match, so the signature decides which key a write means.
//! - If both readings fail, the client gets the first error, which tells nothing about the second key.

use super::authenticate::is_signed;
use super::logs::outcome::Outcome;
use super::options::Options;
use crate::protocol::http::head::Head;
use crate::protocol::http::target::Target;
use crate::protocol::s3::error::Code;
use crate::protocol::s3::names::Resource;
use crate::protocol::s3::route::Operation;

/// Returns the target with spaces for the plus signs in its key, if the request is to be served again with
/// that target. MinIO always takes a plus sign literally.
pub(super) fn second_reading(
    options: &Options,
    head: &Head,
    target: &Target,
    outcome: &Outcome<'_>,
) -> Option<Target> {
    if !may_be_misread(head, target, outcome) || options.is_as_minio() {
        return None;
    }
    let is_object =
        matches!(Resource::locate(options.bucket_of(head), target.path()), Resource::Object { .. });
    let is_of_s3 = !matches!(
        outcome.operation,
        Operation::Unknown | Operation::Admin | Operation::S3Control | Operation::Metrics
    );
    if is_object && is_of_s3 { with_spaces(head.target()) } else { None }
}

/// Whether a request has failed as it would if its path had been decoded in the wrong way.
pub(super) fn may_be_misread(head: &Head, target: &Target, outcome: &Outcome<'_>) -> bool {
    let Err(error) = &outcome.result else { return false };
    match error.code {
        // With a sender, the signature that failed is that of the body.
        Code::SignatureDoesNotMatch => outcome.sender.is_none(),
        Code::NoSuchKey | Code::AccessDenied => {
            matches!(outcome.operation, Operation::GetObject | Operation::HeadObject)
                && outcome.permit.is_none()
                && !is_signed(head, target)
        }
        _ => false,
    }
}

/// Decodes a request target with a space for each plus sign in its path. Returns `None` if the path has no
/// plus sign. `%2B` stays a plus sign.
pub(super) fn with_spaces(raw: &[u8]) -> Option<Target> {
    let (path, query) = raw.split_at(memchr::memchr(b'?', raw).unwrap_or(raw.len()));
    if !path.contains(&b'+') {
        return None;
    }
    let path = Vec::from_iter(path.split(|byte| *byte == b'+')).join(&b"%20"[..]);
    let mut target = Target::default();
    target.parse(&[&path, query].concat()).ok()?;
    Some(target)
}
