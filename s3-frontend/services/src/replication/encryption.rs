//! The encryption of copies at the target.
//!
//! What must hold: the copy of an encrypted version counts as complete only if the target reports that the
//! copy is encrypted. A plain copy is removed only by the version id that the target returned for it, and only
//! if the target shows that very version without encryption.

use super::copies::id_in;
use super::failure::{Failure, FailureKind};
use super::target::{Body, RemoteObject};
use buckets_s3_core::protocol::s3::object_headers::AES256;
use buckets_s3_core::server::HttpResponse;

const METHOD: &str = "x-amz-server-side-encryption";
const DEFAULT: &str = "ServerSideEncryptionConfiguration/Rule/ApplyServerSideEncryptionByDefault";

/// Returns the headers that make the target encrypt a copy. They repeat the default encryption of the
/// target's bucket, which a request for SSE-S3 would override. If the bucket has no default, or the target
/// does not show it, the headers ask for SSE-S3, because the source's KMS keys mean nothing at the target.
pub(super) async fn headers(remote: &RemoteObject<'_>) -> Result<Vec<(String, String)>, Failure> {
    let response = match remote.bucket().request("GET", vec![("encryption", "")], vec![], Body::Empty).await {
        Err(failure) if failure.kind == FailureKind::Passing => return Err(failure),
        response => response.ok(),
    };
    let element = |path: &str| response.as_ref()?.element(path).filter(|text| !text.is_empty());
    let method = element(&format!("{DEFAULT}/SSEAlgorithm")).unwrap_or_else(|| AES256.to_owned());
    let key = if method == AES256 { None } else { element(&format!("{DEFAULT}/KMSMasterKeyID")) };
    let key = key.map(|key| (format!("{METHOD}-aws-kms-key-id"), key));
    Ok([(METHOD.to_owned(), method)].into_iter().chain(key).collect())
}

/// Fails unless the copy that `written` acknowledges is encrypted. Some servers ignore the request to
/// encrypt, and others report the encryption only when the object is read.
pub(super) async fn confirm(remote: &RemoteObject<'_>, written: &HttpResponse) -> Result<(), Failure> {
    if written.header(METHOD).is_some() {
        return Ok(());
    }
    let newest = remote.newest().await?;
    if newest.header(METHOD).is_some() {
        return Ok(());
    }
    let plain_copy = id_in(written).filter(|id| newest.status == 200 && id_in(&newest) == Some(*id));
    let outcome = match plain_copy {
        Some(id) => match remote.request("DELETE", vec![("versionId", id)], vec![], Body::Empty).await {
            Ok(_) => "the plain copy was removed".to_owned(),
            Err(failure) => format!("delete the plain copy there, version {id}: {}", failure.why),
        },
        None => "delete the plain copy there".to_owned(),
    };
    Err(FailureKind::Lasting.because(format!("the target ignores the request to encrypt; {outcome}")))
}
