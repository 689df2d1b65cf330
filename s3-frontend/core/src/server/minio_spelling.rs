//! Requests that MinIO interprets differently from AWS: extra slashes in keys, plus signs in the source of
//! a copy, unsigned grant headers, and checksums that are announced but not sent.
//!
//! What must hold:
//! - A request is reinterpreted before it is authorized, so that policies see the same keys as the operation.
//! - An object whose key really begins with a slash stays reachable by that key. While the object exists, no
//!   request for that key is routed to another object, except a request that continues a multipart upload of
//!   the other key. The same holds for an object `a//b` and the key `/a//b`.

use super::Shared;
use super::call::{Call, FormSender};
use super::repeated_removals::no_exact_key;
use crate::protocol::http::head::Head;
use crate::protocol::http::target::Target;
use crate::protocol::s3::auth;
use crate::protocol::s3::boolean::is_true;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::names::{CopySourceSyntax, Resource, Slashes, check_key, is_bucket_name};
use crate::protocol::s3::object_headers::{MIGRATED_FROM, is_replica};
use crate::protocol::s3::request_headers::FORCE_DELETE;
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::upload_id::parse_upload_id;
use buckets_engine::api::{BucketDocument, BucketInfo, ObjectError};
use std::borrow::Cow;

/// The readings of a key, in the order in which they are tried.
const READINGS: [Slashes; 3] = [Slashes::Kept, Slashes::LeadingDropped, Slashes::Merged];

/// Removes unsigned ACL headers from object requests to a bucket without ACLs, where signed ACL headers would
/// be ignored too. Elsewhere the headers stay, and the request is rejected.
pub(super) fn ignore_unsigned_grants(shared: &Shared, head: &mut Head, target: &Target) {
    let is_grant = |name: &str| name == "x-amz-acl" || name.starts_with("x-amz-grant-");
    let is_unsigned = |name: &&str| is_grant(name) && auth::signs_header(head, target, name) == Some(false);
    let unsigned: Vec<String> =
        head.headers().map(|(name, _)| name).filter(is_unsigned).map(str::to_owned).collect();
    if unsigned.is_empty() || target.has_query("acl") {
        return;
    }
    let Resource::Object { bucket, .. } = Resource::locate(shared.options.bucket_of(head), target.path())
    else {
        return;
    };
    let has_acls = |bucket: &BucketInfo| bucket.document(BucketDocument::Ownership).is_some();
    if shared.store.look_at_bucket(bucket, has_acls) != Some(true) {
        head.ignore_headers(|name, _| unsigned.iter().any(|known| known == name));
    }
}

/// Removes `x-amz-sdk-checksum-algorithm`, because MinIO accepts a request that announces a checksum but
/// sends none. A checksum that is sent is still verified.
pub(super) fn ignore_announced_checksum(head: &mut Head, target: &Target) {
    const NAME: &str = "x-amz-sdk-checksum-algorithm";
    // Keep the header if the query also has it. Otherwise the query's value would be added in its place, and
    // the canonical request would contain both values.
    if head.header_bytes(NAME).is_some()
        && !target.query_pairs().any(|(name, _)| name.eq_ignore_ascii_case(NAME))
    {
        head.ignore_headers(|name, _| name == NAME);
    }
}

impl Call<'_> {
    /// Returns whether [`Call::read_keys_as_minio`] could change how this request is interpreted.
    pub(super) fn has_keys_of_minio(&self) -> bool {
        let is_copy = matches!(self.operation, Operation::CopyObject | Operation::UploadPartCopy);
        self.options.is_as_minio() && (is_copy || self.key().starts_with('/'))
    }

    /// Determines, by MinIO's rules, which objects the request's path and its copy source refer to.
    pub(super) async fn read_keys_as_minio(&mut self) -> S3Result<()> {
        let bucket = self.bucket();
        let sent = self.key();
        let key = match self.query("uploadId").and_then(parse_upload_id) {
            // A multipart upload keeps the key with which it was created, even if an object with the other
            // spelling of the key has appeared since.
            Some(upload) => {
                let slashes = READINGS.into_iter().find(|slashes| upload.is_of_key(&slashes.read(sent)));
                slashes.unwrap_or(Slashes::Merged).read(sent).into_owned()
            }
            None => self.meant_key(bucket, sent).await?,
        };
        if key != sent {
            // Reject a force delete whose leading slash would be dropped, because it is ambiguous. The key
            // may name a folder (a prefix) whose objects really begin with the slash, even though no object
            // has exactly this key.
            if is_true(self.header(FORCE_DELETE)) {
                let message = format!("With {FORCE_DELETE}, write the key without the slashes before it.");
                return Err(Code::InvalidRequest.with_message(message));
            }
            if self.operation == Operation::DeleteObject && self.version_text() == Some("null") {
                return Err(no_exact_key());
            }
            let decisions = self.decisions;
            let key = decisions.meant_key.get_or_init(|| key);
            self.resource = Resource::Object { bucket, key };
            // Record the effective key for the logs.
            self.notes.form.replace(Some(FormSender { caller: self.caller.clone(), key: key.to_owned() }));
        }
        let syntax = &self.decisions.copy_source_syntax;
        syntax.set(CopySourceSyntax::Minio(Slashes::Kept));
        if let Some((source, _)) = self.copy_source()
            && let Some((bucket, key)) = source.split_once('/')
        {
            syntax.set(CopySourceSyntax::Minio(self.meant_reading(bucket, key).await?));
        }
        Ok(())
    }

    /// Returns the different keys that `sent` can mean, each with its reading. The request means the first of
    /// these keys that has an object or a delete marker, or else the last key.
    pub(super) fn spellings<'k>(&self, bucket: &str, sent: &'k str) -> Vec<(Slashes, Cow<'k, str>)> {
        // Keys from replication and migration are taken literally, because the other server may have objects
        // both with and without the extra slashes.
        let is_of_server = is_replica(self.head) || self.header(MIGRATED_FROM).is_some();
        let is_invalid = || !is_bucket_name(bucket) || check_key(sent).is_err();
        if !self.options.is_as_minio() || is_of_server || is_invalid() {
            return vec![(Slashes::Kept, sent.into())];
        }
        let mut spellings = Vec::from(READINGS.map(|slashes| (slashes, slashes.read(sent))));
        spellings.dedup_by(|later, earlier| later.1 == earlier.1);
        spellings
    }

    /// Returns the key that the client means.
    pub(crate) async fn meant_key(&self, bucket: &str, sent: &str) -> S3Result<String> {
        Ok(self.meant_reading(bucket, sent).await?.read(sent).into_owned())
    }

    async fn meant_reading(&self, bucket: &str, sent: &str) -> S3Result<Slashes> {
        let mut spellings = self.spellings(bucket, sent);
        let last = spellings.pop().map_or(Slashes::Kept, |(slashes, _)| slashes);
        for (slashes, key) in spellings {
            match Box::pin(self.store.head(bucket, &key, None)).await {
                Ok(_) | Err(ObjectError::DeleteMarker { .. }) => return Ok(slashes),
                Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(last)
    }
}
