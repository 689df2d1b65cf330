//! Redirects the URL of a linked folder that lacks its last slash, as when a chat program has cut the slash off.
//! The relative URLs on a folder's page need that slash.

use super::listing::is_visible_folder;
use super::{PATH_START, last_segment};
use crate::protocol::http::target::{Slash, Target, encode};
use crate::protocol::s3::error::S3Result;
use crate::protocol::s3::route::Operation;
use crate::server::call::Call;
use crate::server::response::Response;
use buckets_identity::LinkScope;

/// Returns the relative URL that adds the slash to `sent`, the visitor's target. Returns `None` if the path ends
/// with a slash, or the link is for a file.
pub(super) fn corrected_url(scope: &LinkScope, sent: &Target) -> Option<String> {
    let name = last_segment(sent.path().strip_prefix(PATH_START)?);
    let query = if sent.has_query("zip") { "?zip" } else { "" };
    (scope.is_folder() && !name.is_empty()).then(|| format!("./{}/{query}", encode(name, Slash::Encode)))
}

/// Replaces the `result` of a request by a redirect to `url`, if the request has named a folder that the visitor
/// may see.
pub(in crate::server) async fn redirect(call: &Call<'_>, url: &str, result: &mut S3Result<Response>) {
    let is_folder = match &*result {
        Ok(_) => call.operation == Operation::ListObjectsV2,
        Err(error) if matches!(error.code.status(), 403 | 404) && !call.key().is_empty() => {
            is_visible_folder(call, &format!("{}/", call.key())).await.unwrap_or(false)
        }
        Err(_) => false,
    };
    if is_folder {
        let mut response = call.empty(302);
        response.head.header("Location", url);
        *result = Ok(response);
    }
}
