//! PutObject. The body is read from the socket into the engine's buffers, and the response is sent after the
//! engine has stored the object.

use crate::protocol::http::response::ResponseHead;
use crate::protocol::limits::PUT_BYTES_MAX;
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::{self, USER_METADATA};
use crate::protocol::s3::tags::Tags;
use crate::server::authorize::Subject;
use crate::server::call::{Call, NewValues, new_version_header};
use crate::server::logs::requester::requester;
use crate::server::op::bucket_lifecycle::{add_expiration_of_current, expiration_header};
use crate::server::op::bucket_replication::add_targets;
use crate::server::op::checked_body::CheckedBody;
use crate::server::op::{acl, encryption, object_lock, write_condition};
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{Checksum, Created, ObjectError, PutOutcome, PutRequest, TAGGING, WriteCondition};
use buckets_policy::Action;

pub(crate) async fn put_object(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let is_append = call.header("x-amz-write-offset-bytes").is_some();
    check_length(call, body, if is_append { PUT_BYTES_MAX } else { call.options.object_bytes_max() })?;
    let mut request = new_object(call, Created::Put, body.length()).await?;
    let offset = object_headers::write_offset(call.head)?;
    if matches!(offset, Some(1..)) && request.headers.iter().any(|(name, _)| name.starts_with(USER_METADATA))
    {
        return Err(Code::InvalidRequest.with_message(
            "Cannot specify both a write offset value and user-defined object metadata for existing objects.",
        ));
    }
    let may_only_create = offset == Some(0)
        && request.condition != WriteCondition::IfAbsent
        && !Box::pin(may_append_to_empty(call)).await?;
    if may_only_create {
        if request.condition != WriteCondition::Always {
            return Err(Code::AccessDenied.into());
        }
        request.condition = WriteCondition::IfAbsent;
    }
    let store = call.allowed_store()?;
    let mut checked = CheckedBody::new(call, body);
    let stored = match offset {
        Some(offset) => Box::pin(store.append(request, offset, &mut checked)).await,
        None => store.put(request, &mut checked).await,
    };
    let stored = write_condition::after_write(call, stored).await.map_err(|error| match error {
        ObjectError::WrongKey if offset.is_some() => Code::EncryptionTypeMismatch.into(),
        ObjectError::PreconditionFailed if may_only_create => Code::AccessDenied.into(),
        error => checked.error(error),
    })?;

    let mut response = call.empty(200);
    if offset.is_some() {
        response.head.number("x-amz-object-size", stored.size);
        Box::pin(add_expiration_of_current(call, &mut response.head)).await;
    } else {
        add_expiration_of_new(call, &mut response.head, &stored).await;
    }
    response.head.etag(&stored.etag);
    new_version_header(&mut response.head, stored.version);
    encryption::add_headers_of_new(&mut response.head, stored.encryption.as_ref());
    checksum_headers(&mut response.head, stored.checksum.as_ref(), 0);
    Ok(response)
}

/// Whether a request with write offset 0 may append to an existing empty object. So far the request was only
/// authorized for creating an object. Appending needs a separate decision, because the empty object keeps its
/// own tags and ACL, which need not be those that a policy required in the request's headers.
async fn may_append_to_empty(call: &Call<'_>) -> S3Result<bool> {
    let bucket = call.allowed_bucket()?;
    let values = NewValues { appends_to_empty: true, ..NewValues::default() };
    let subject = Subject { bucket: call.bucket(), key: call.key(), version: None, is_new: true };
    let decided = call.with_values(&values).simulate(Action::PutObject, subject, Some(&*bucket)).await?;
    Ok(decided.decision.is_allowed())
}

/// Builds the `PutRequest` for the object that the request headers describe. `length` is the length of the
/// body, if known.
pub async fn new_object(call: &Call<'_>, created_by: Created, length: Option<u64>) -> S3Result<PutRequest> {
    let mut headers = object_headers::stored_headers(call.head, |class| call.store.has_class(class))?;
    acl::add_to_new_object(call, &mut headers)?;
    add_targets(call, &mut headers).await;
    let bucket = call.allowed_bucket()?;
    Ok(PutRequest {
        bucket: call.bucket().to_owned(),
        key: call.key().to_owned(),
        headers,
        created_by,
        requester: requester(call),
        lock: object_lock::for_new_version(call.head, call.env.unix_millis())?,
        encryption: encryption::for_new_object(call)?,
        length,
        condition: write_condition::for_write(call).await?,
        content_md5: checksum::content_md5(call.head)?,
        checksum: checksum::for_new_object(call.head)?,
        compression: bucket.compression.clone(),
        etags: bucket.etags,
    })
}

/// Adds the `x-amz-expiration` header for a new object, if a lifecycle rule applies. The object's tags are
/// taken from the request.
pub(super) async fn add_expiration_of_new(call: &Call<'_>, head: &mut ResponseHead, stored: &PutOutcome) {
    let tagging = call.header(TAGGING).and_then(|tagging| Tags::from_header(tagging).ok()?.to_stored());
    expiration_header(call, head, stored.size, tagging.as_deref(), stored.modified_unix_ms).await;
}

/// Fails if an upload specifies no length, or is longer than `bytes_max`.
pub(crate) fn check_length(call: &Call<'_>, body: &RequestBody<'_>, bytes_max: u64) -> S3Result<()> {
    // HTTP and MinIO treat a request without a length as having an empty body, so MinIO compatibility mode
    // accepts it.
    if !call.head.has_length() && !call.options.is_as_minio() {
        return Err(Code::MissingContentLength.into());
    }
    match body.length() {
        Some(length) if length > bytes_max => Err(S3Error::from(Code::EntityTooLarge)
            .with_detail("ProposedSize", length.to_string())
            .with_detail("MaxSizeAllowed", bytes_max.to_string())),
        _ => Ok(()),
    }
}

/// Adds the response headers for a stored checksum.
pub(crate) fn checksum_headers(head: &mut ResponseHead, stored: Option<&Checksum>, parts: usize) {
    if let Some(stored) = stored {
        head.header(checksum::names(stored.algorithm).header, &checksum::to_text(stored, parts));
        head.header("x-amz-checksum-type", checksum::kind_name(stored.kind));
    }
}
