//! Stops a migration before it begins if the destination would refuse to encrypt its objects.

use super::Migration;
use super::copy::ENCRYPTION;
use crate::ctl::CtlError;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::{Listing, Page};
use buckets_client::sigv4::escape_path;

impl Migration<'_> {
    /// Fails if the destination refuses to encrypt with its stored key, and one of `buckets` has a
    /// default encryption or begins with an encrypted object. Listings do not show the encryption, so other
    /// encrypted objects are noticed only when the destination refuses their copies.
    pub(super) fn check_encryption<'b>(
        &self,
        buckets: impl IntoIterator<Item = &'b SourceBucket>,
    ) -> Result<(), CtlError> {
        let Some(why) = self.destination.refusal_of_stored_key() else { return Ok(()) };
        for bucket in buckets {
            if bucket.encrypts() || self.is_first_object_encrypted(&bucket.name) == Some(true) {
                let name = &bucket.name;
                return Err(CtlError::Other(format!(
                    "nothing was copied, because the bucket {name} needs encryption: {why}"
                )));
            }
        }
        Ok(())
    }

    /// Detects a server that encrypts all objects without showing a setting, as MinIO does with
    /// MINIO_KMS_AUTO_ENCRYPTION. Returns `None` if the bucket is empty or cannot be read from a server.
    fn is_first_object_encrypted(&self, bucket: &str) -> Option<bool> {
        let listing = Listing { bucket, ..Listing::default() };
        let page = Page::fetch(self.source.server().ok()?, &listing, None).ok()?;
        let first = page.versions.first()?;
        let found =
            self.source.reader().head(&escape_path(&format!("/{bucket}/{}", first.key)), first).ok()?;
        Some(found.header(ENCRYPTION).is_some())
    }
}
