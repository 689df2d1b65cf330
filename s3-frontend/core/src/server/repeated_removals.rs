//! Refuses a removal that would hit another object if the client repeated it.
//!
//! With MinIO's spelling, `/a` means the object `/a` while that object exists, and `a` afterwards. Clients
//! repeat a request whose response was lost, so a removal of `/a` could remove both objects.
//!
//! What must hold: no sequence of equal requests removes both objects.

use super::authorize::Subject;
use super::call::Call;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_engine::api::{ObjectError, Versioning};
use buckets_policy::Action;

impl Call<'_> {
    /// Fails if a removal of the object `key`, without a version ID, would remove another object when it is
    /// repeated. `is_wanted` says whether the request also asks to remove or replace the object with a key.
    pub(crate) async fn check_repeated_removal(
        &self,
        key: &str,
        is_wanted: impl Fn(&str) -> bool,
    ) -> S3Result<()> {
        let Some(other) = self.other_spelling(self.bucket(), key) else { return Ok(()) };
        let other = &*other;
        let bucket = self.bucket_access(self.bucket()).await?;
        // With versioning, the removal leaves a delete marker, to which the key then refers.
        if bucket.info.settings.versioning != Versioning::Off || is_wanted(other) {
            return Ok(());
        }
        match self.store.only(bucket.info.id).head(self.bucket(), other, None).await {
            Ok(_) => {}
            Err(ObjectError::NoSuchKey) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
        // A caller who may not delete the other object cannot harm that object, and must not learn that it
        // exists.
        let subject = Subject { bucket: self.bucket(), key: other, version: None, is_new: false };
        match self.check(Action::DeleteObject, subject).await {
            Ok(()) => Err(Code::InvalidRequest.with_message(
                "This key exists both with and without its extra slashes, so a repeated request would remove both objects. \
                 To delete only the object with exactly this key, add the version ID null.",
            )),
            Err(error) if error.code == Code::AccessDenied => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The error for a deletion of the version `null`, if no object has exactly the key that was sent. Such a
/// deletion never goes to the other spelling, because both objects can have that version.
pub(crate) fn no_exact_key() -> S3Error {
    Code::InvalidRequest.with_message(
        "No object has exactly this key. With the version ID null, write the key without its extra slashes.",
    )
}
