//! Requests that MinIO interprets differently from AWS: extra slashes in keys, plus signs in the source of
//! a copy, unsigned grant headers, checksums that are announced but not sent, and `Authorization` headers that
//! are meant for somebody else.
//!
//! What must hold:
//! - A request is reinterpreted before it is authorized, so that policies see the same keys as the operation.
//! - An object whose key really begins with a slash stays reachable by that key. While the object exists, no
//!   request for that key is routed to another object, except a request that continues a multipart upload of
//!   the other key.
//! - `/a//b` never means an object `a//b`. A user who is denied the key `a/b` may be able to write `a//b`, and would
//!   then receive the writes that others address to `/a//b`.

use super::Shared;
use super::call::{Call, FormSender};
use super::repeated_removals::no_exact_key;
use super::services::catalog;
use crate::protocol::http::head::Head;
use crate::protocol::http::target::Target;
use crate::protocol::s3::auth;
use crate::protocol::s3::boolean::is_true;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::names::{
    CopySourceSyntax, MINIO_BUCKET, Resource, check_key, is_bucket_name, without_extra_slashes,
};
use crate::protocol::s3::object_headers::{MIGRATED_FROM, is_replica};
use crate::protocol::s3::request_headers::FORCE_DELETE;
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::upload_id::parse_upload_id;
use buckets_engine::api::{BucketDocument, BucketInfo, ObjectError};
use std::borrow::Cow;

/// Removes an `Authorization` header that no S3 client sends. A browser adds the password or token of a web site
/// to each request for that host, also to presigned URLs and public objects. The request is then authenticated by
/// its URL, or is anonymous.
pub(super) fn ignore_foreign_authorization(shared: &Shared, head: &mut Head, target: &Target) {
    let Some((scheme, proof)) = head.header("authorization").and_then(|value| value.split_once(' ')) else {
        return;
    };
    // The examples of load balancers in `deploy` recognize a signature by the same rule.
    if scheme.starts_with("AWS") || scheme == "HMAC-SHA256" || (scheme == "Bearer" && proof.contains(':')) {
        return;
    }
    // The Iceberg catalog and the metrics have passwords and tokens of their own.
    let is_read_by_endpoint = shared.options.bucket_of(head).is_none()
        && match Resource::locate(None, target.path()) {
            Resource::Object { bucket, .. } => [MINIO_BUCKET, catalog::FIRST_PART].contains(&bucket),
            _ => target.path() == "/metrics" && auth::metrics_token::is_sent(head),
        };
    if !is_read_by_endpoint {
        head.ignore_headers(|name, _| name == "authorization");
    }
}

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
            Some(upload) if upload.is_of_key(sent) => sent.into(),
            Some(_) => without_extra_slashes(sent),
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
            let key = decisions.meant_key.get_or_init(|| key.into_owned());
            self.resource = Resource::Object { bucket, key };
            // Record the effective key for the logs.
            self.notes.form.replace(Some(FormSender { caller: self.caller.clone(), key: key.to_owned() }));
        }
        let syntax = &self.decisions.copy_source_syntax;
        syntax.set(CopySourceSyntax::Minio { drops_slashes: false });
        if let Some((source, _)) = self.copy_source()
            && let Some((bucket, key)) = source.split_once('/')
        {
            syntax.set(CopySourceSyntax::Minio { drops_slashes: self.meant_key(bucket, key).await? != key });
        }
        Ok(())
    }

    /// Returns the key to which `sent` refers if no object has exactly that key, or `None` if `sent` has only
    /// one meaning.
    pub(super) fn other_spelling<'k>(&self, bucket: &str, sent: &'k str) -> Option<Cow<'k, str>> {
        let without = without_extra_slashes(sent);
        // Keys from replication and migration are taken literally, because the other server may have objects
        // both with and without the leading slash.
        let is_of_server = is_replica(self.head) || self.header(MIGRATED_FROM).is_some();
        let is_invalid = || !is_bucket_name(bucket) || check_key(sent).is_err();
        let is_literal = !self.options.is_as_minio() || without == sent || is_of_server || is_invalid();
        (!is_literal).then_some(without)
    }

    /// Returns the key that the client means. In MinIO mode, extra slashes are dropped unless an object or
    /// delete marker has the key as it was sent.
    pub async fn meant_key<'k>(&self, bucket: &str, sent: &'k str) -> S3Result<Cow<'k, str>> {
        let Some(without) = self.other_spelling(bucket, sent) else { return Ok(sent.into()) };
        match Box::pin(self.store.head(bucket, sent, None)).await {
            Ok(_) | Err(ObjectError::DeleteMarker { .. }) => Ok(sent.into()),
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket) => Ok(without),
            Err(error) => Err(error.into()),
        }
    }
}
