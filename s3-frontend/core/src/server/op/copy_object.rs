//! CopyObject: copies an existing object to another key, or onto itself.

use crate::protocol::http::response::ResponseHead;
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::{
    self, MIGRATED_FROM, REDIRECT_LOCATION, REPLICATION_STATUS, RESTORED_FOR, SOURCE_VERSION,
};
use crate::protocol::s3::tags::Tags;
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::authorize::Subject;
use crate::server::call::{Call, NewValues, version_header};
use crate::server::local_headers::{NEW_CONTENT_TYPE, local_header};
use crate::server::logs::requester::requester;
use crate::server::op::bucket_lifecycle::expiration_header;
use crate::server::op::bucket_replication::add_targets;
use crate::server::op::copy_source::CopySource;
use crate::server::op::{acl, encryption, object_lock, write_condition};
use crate::server::quota::check_quota;
use crate::server::response::Response;
use buckets_engine::api::{
    ACL, Checksum, ChecksumKind, ChecksumRequest, Created, ObjectError, ObjectHeaders, ObjectInfo,
    PutRequest, REPLICATION_TO, STORAGE_CLASS, SeenVersion, TAGGING, VersionId, Versioning, WriteCondition,
};
use buckets_policy::Action;

pub(crate) async fn copy_object(call: &Call<'_>) -> S3Result<Response> {
    copy_object_if(call, None, write_condition::for_write(call).await?).await
}

/// Performs CopyObject with `condition` instead of the write conditions in the headers. If `seen` is given,
/// the source must still be that version.
pub async fn copy_object_if(
    call: &Call<'_>,
    seen: Option<SeenVersion>,
    condition: WriteCondition,
) -> S3Result<Response> {
    let source = CopySource::of_request(call)?;
    let replaces = is_replaced(call, "x-amz-metadata-directive")?;
    let replaces_tags = is_replaced(call, "x-amz-tagging-directive")?;
    object_headers::refuse_write_offset(call.head)?;
    let kept = object_headers::stored_headers(call.head, |class| call.store.has_class(class))?;
    let bucket = call.allowed_bucket()?;
    let mut encryption = encryption::for_new_object(call)?;
    let changes_encryption = encryption.is_some() || encryption::copy_source_key(call)?.is_some();
    let changes_others = [STORAGE_CLASS, REDIRECT_LOCATION].iter().any(|name| call.header(name).is_some());
    let changes_something = replaces || changes_encryption || changes_others;
    // With default encryption, an unchanged copy onto itself is allowed: it encrypts an object that was
    // stored before the default was set.
    let is_encrypted_by_default = call.store.default_encryption(&bucket.info.settings).is_some();
    if source.is(&call.resource) && !changes_something && !is_encrypted_by_default {
        if call.options.is_as_minio() {
            // MinIO reports a missing source before it reports an illegal copy.
            source.open(call).await?;
        }
        return Err(Code::InvalidRequest.with_message(
            "This copy request is illegal because it is trying to copy an object to itself without changing the object's \
             metadata, storage class, website redirect location or encryption attributes.",
        ));
    }
    let object = source.open(call).await?;
    let info = object.info();
    if seen.is_some_and(|seen| seen != info.seen) {
        return Err(Code::PreconditionFailed.into());
    }
    check_copied_bytes(info.size, call.options.object_bytes_max())?;
    // A copy onto itself takes additional space only if it becomes a new version.
    let takes_space = !source.is(&call.resource) || bucket.info.settings.versioning != Versioning::Off;
    if takes_space {
        check_quota(call, Some(info.size)).await?;
    }

    if !replaces_tags && !Tags::of_object(&info.headers).is_empty() {
        let of_version = source.version.is_some();
        let action = if of_version { Action::GetObjectVersionTagging } else { Action::GetObjectTagging };
        source.check(call, action, info).await?;
        let target = Subject { bucket: call.bucket(), key: call.key(), version: None, is_new: true };
        let values = NewValues { tags: Some(Tags::of_object(&info.headers)), ..NewValues::default() };
        call.with_values(&values).check(Action::PutObjectTagging, target).await?;
    }
    if encryption.is_none() {
        encryption = encryption::for_copy_of(call, info.encryption.as_ref())?;
    }
    let mut headers = headers_of_copy(kept, replaces, &info.headers, replaces_tags);
    if let Some(content_type) = local_header(call, NEW_CONTENT_TYPE) {
        headers.retain(|(name, _)| name != "content-type");
        headers.push(("content-type".to_owned(), content_type.to_owned()));
    }
    acl::add_to_new_object(call, &mut headers)?;
    add_targets(call, &mut headers).await;
    let tagging = Tags::of_object(&headers).to_stored();
    // A copy onto itself could undo a concurrent write. So it requires the source to be unchanged, unless the
    // caller has set its own condition.
    let needs_same_source = source.is(&call.resource) && condition == WriteCondition::Always;
    let request = PutRequest {
        bucket: call.bucket().to_owned(),
        key: call.key().to_owned(),
        headers,
        created_by: Created::Copy,
        requester: requester(call),
        // The lock of the source is not copied.
        lock: object_lock::for_new_version(call.head, call.env.unix_millis())?,
        encryption,
        length: Some(info.size),
        condition: if needs_same_source { WriteCondition::IfUnchanged(info.seen) } else { condition },
        content_md5: None,
        checksum: checksum_of_copy(call, info)?,
        compression: bucket.compression.clone(),
        etags: bucket.etags,
    };
    let source_version = info.version;
    // A client that names an algorithm wants a checksum of the whole object, which some remote stores do not compute.
    let needs_new_checksum =
        has_composite_checksum(info) && call.header("x-amz-checksum-algorithm").is_some();
    let object = if replaces_tags || needs_new_checksum { object.without_remote_copy() } else { object };
    let stored = call.allowed_store()?.copy(request, object).await;
    let stored = write_condition::after_write(call, stored).await.map_err(|error| match error {
        // The condition that failed was added by this function, not by the client, so the error becomes
        // `SlowDown`, which makes the client retry.
        ObjectError::PreconditionFailed if needs_same_source => ObjectError::SlowDown,
        error => error,
    })?;

    let mut xml = XmlWriter::with_root("CopyObjectResult");
    copy_result(
        &mut xml,
        &stored.etag,
        call.options.listed_unix_ms(stored.modified_unix_ms),
        stored.checksum.as_ref(),
    );
    let mut head = call.start_response(200);
    if call.options.is_as_minio() {
        head.etag(&stored.etag);
    }
    version_header(&mut head, stored.version);
    source_version_header(&mut head, source_version);
    expiration_header(call, &mut head, stored.size, tagging.as_deref(), stored.modified_unix_ms).await;
    encryption::add_headers_of_new(&mut head, stored.encryption.as_ref());
    Ok(call.document_with(head, xml))
}

/// Checks the size of a copy, which has the same limit as a single upload.
pub(super) fn check_copied_bytes(bytes: u64, bytes_max: u64) -> S3Result<()> {
    if bytes > bytes_max {
        Err(Code::InvalidRequest.with_message(format!(
            "The specified copy source is larger than the maximum allowable size for a copy source: {bytes_max}"
        )))
    } else {
        Ok(())
    }
}

/// Adds the header that names the source version of a copy.
pub(crate) fn source_version_header(head: &mut ResponseHead, version: Option<VersionId>) {
    if let Some(version) = version {
        head.header("x-amz-copy-source-version-id", &version.to_string());
    }
}

/// Writes the result elements of CopyObject and UploadPartCopy.
pub(crate) fn copy_result(xml: &mut XmlWriter, etag: &str, modified_unix_ms: u64, stored: Option<&Checksum>) {
    xml.exact_date("LastModified", modified_unix_ms);
    xml.etag(etag);
    if let Some(stored) = stored {
        xml.text(checksum::names(stored.algorithm).element, &checksum::to_text(stored, parts_in(etag)));
        xml.text("ChecksumType", checksum::kind_name(stored.kind));
    }
}

/// Returns the number of parts from the suffix of an ETag, or 0 if it has no suffix. The ETag of a copy can
/// have a suffix, because a copy by reference keeps the part count of its source.
pub(super) fn parts_in(etag: &str) -> usize {
    etag.rsplit_once('-').and_then(|(_, parts)| parts.parse().ok()).unwrap_or(0)
}

/// Whether a copy can inherit the header `name` from its source.
pub fn is_ever_copied(name: &str) -> bool {
    !matches!(
        name,
        ACL | REDIRECT_LOCATION
            | REPLICATION_STATUS
            | MIGRATED_FROM
            | RESTORED_FOR
            | SOURCE_VERSION
            | STORAGE_CLASS
    ) && !name.starts_with(REPLICATION_TO)
}

/// Returns the headers of a copy, each taken either from the request or from the source.
fn headers_of_copy(
    of_request: ObjectHeaders,
    replaces: bool,
    of_source: &ObjectHeaders,
    replaces_tags: bool,
) -> ObjectHeaders {
    let comes_from_request = |(name, _): &(String, String)| match name.as_str() {
        name if !is_ever_copied(name) => true,
        TAGGING => replaces_tags,
        _ => replaces,
    };
    let given = of_request.into_iter().filter(comes_from_request);
    of_source.iter().filter(|header| !comes_from_request(header)).cloned().chain(given).collect()
}

/// Whether the directive header `name` is `REPLACE` rather than `COPY`.
fn is_replaced(call: &Call<'_>, name: &str) -> S3Result<bool> {
    match call.header(name) {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(other) => Err(S3Error::invalid_argument("Unknown directive.", name, other)),
    }
}

fn has_composite_checksum(object: &ObjectInfo) -> bool {
    object.checksum.as_ref().is_some_and(|known| known.kind == ChecksumKind::Composite)
}

/// Returns the checksum to compute for a copy, with the requested algorithm or else the source's algorithm. As at
/// AWS, it is a checksum of the whole object, even if the source has a composite checksum.
fn checksum_of_copy(call: &Call<'_>, source: &ObjectInfo) -> S3Result<Option<ChecksumRequest>> {
    let algorithm = match call.header("x-amz-checksum-algorithm") {
        Some(name) => Some(checksum::algorithm_named(name)?),
        // A copy that is too large for AWS would be written in parts, and could then get no checksum of the whole
        // object but a CRC. Such a copy rather shares the bytes and the checksum of its source.
        None => {
            let algorithm = source.checksum.as_ref().map(|stored| stored.algorithm);
            algorithm.filter(|algorithm| algorithm.is_crc() || !call.store.puts_in_parts(source.size))
        }
    };
    Ok(algorithm.map(|algorithm| ChecksumRequest { algorithm, expected: None }))
}
