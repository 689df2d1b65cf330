//! GetObject and HeadObject. They evaluate the conditions, resolve the range, write the headers, and finally
//! send verified bytes.

use crate::protocol::date;
use crate::protocol::http::conditions::{ConditionResult, Conditions, if_range_matches};
use crate::protocol::http::range::ByteRange;
use crate::protocol::http::response::ResponseHead;
use crate::protocol::s3::checksum;
use crate::protocol::s3::copy_ids::{COPIES, fingerprints};
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::lock_headers::add_lock;
use crate::protocol::s3::object_error::error_of_object;
use crate::protocol::s3::object_headers::{
    self, ORIGINAL, REDIRECT_LOCATION, REPLICATION_STATUS, WRITTEN, header_of, is_replica, status_of_copies,
};
use crate::protocol::s3::tags::Tags;
use crate::server::authorize::VisibleDetails;
use crate::server::call::{Call, last_modified, version_header};
use crate::server::console;
use crate::server::op::bucket_lifecycle::add_expiration;
use crate::server::op::copy_object::parts_in;
use crate::server::op::encryption;
use crate::server::op::fork_tables;
use crate::server::op::gateway::requested_part;
use crate::server::op::put_object::checksum_headers;
use crate::server::op::read_event::ReadEvent;
use crate::server::op::redirect;
use crate::server::op::restore_object::add_restore_state;
use crate::server::op::upload_part::part_number;
use crate::server::response::{Response, ResponseBody};
use crate::server::services::fetch_missing;
use buckets_engine::api::{
    ACL, DEFAULT_CONTENT_TYPE, ObjectError, ObjectInfo, ObjectLock, REPLICATION_TO, ReadKind, RemoteParts,
    StoredPart, TAGGING, VersionId,
};
use std::ops::Range;

pub(crate) async fn get_object(call: &Call<'_>) -> S3Result<Response> {
    check_overrides(call)?;
    let requested = call.version()?;
    let key = encryption::key_for_read(call)?;
    let s3_error = |error| error_of_object(call.key(), requested, error);
    let store = call.store_for_read()?;
    let mut may_fetch = true;
    loop {
        let object = match store.open(call.bucket(), call.key(), requested).await.map_err(s3_error) {
            Err(error)
                if is_missing(&error) && std::mem::take(&mut may_fetch) && fetch_missing(call).await? =>
            {
                continue;
            }
            opened => opened?,
        };
        call.authorize_found(object.info()).await?;
        if fork_tables::is_metadata_file(call.key()) {
            Box::pin(fork_tables::check_read(call, object.info())).await?;
        }
        let seen = object.info().seen;
        encryption::check_key(object.info().encryption.as_ref(), key.as_ref())?;
        let visible = call.visible_details(object.info()).await?;
        let remote = requested_part(call, object.info()).await?;
        let (mut response, range) = describe(call, object.info(), remote.as_ref(), visible)?;
        add_restore_state(call, &mut response.head, object.info());
        if requested.is_none() {
            add_expiration(call, &mut response.head, object.info()).await;
        }
        let Some(range) = range else { return Ok(response) };
        let event = ReadEvent::new(call, ReadKind::Get, object.info());
        if range.is_empty() {
            event.send(call);
            return Ok(response);
        }
        // Requests with an SSE-C key are never redirected, because the client would send its key to another
        // host.
        if key.is_none()
            && let Some(redirect) = redirect::to_nearer_node(call, &object, &range).await
        {
            return Ok(redirect);
        }
        let length = range.end - range.start;
        let object = match key.clone() {
            Some(key) => object.unlocked_by(key),
            None => object,
        };
        let mut blocks = object.read(range);
        // The first block is read before the response is sent, while an error can still be reported to the
        // client.
        match blocks.next().await {
            Ok(Some(first)) => {
                let is_all = first.len() as u64 == length && blocks.has_ended();
                let rest = if is_all { None } else { Some(Box::new(blocks)) };
                response.body = ResponseBody::Blocks { length, first, rest };
                event.send(call);
                return Ok(response);
            }
            Ok(None) => {
                return Err(ObjectError::Internal("the body is shorter than its size".into()).into());
            }
            // The object might have been replaced, and its data freed, before this node had registered the
            // read. If the key has a different object by now, the read is retried.
            Err(error) => match Box::pin(store.head(call.bucket(), call.key(), requested)).await {
                Ok(info) if info.seen != seen => {}
                // The object is gone. Either it was deleted concurrently, or it was in the cache of a gateway
                // bucket but is missing at the remote store.
                Err(gone @ ObjectError::NoSuchKey) => return Err(s3_error(gone)),
                Err(gone @ (ObjectError::NoSuchBucket | ObjectError::NoSuchSnapshot)) => {
                    return Err(gone.into());
                }
                _ => return Err(error.into()),
            },
        }
    }
}

/// Whether `error` means that the key or version does not exist at all, not even as a delete marker.
pub(super) fn is_missing(error: &S3Error) -> bool {
    matches!(error.code, Code::NoSuchKey | Code::NoSuchVersion)
        && error.headers.iter().all(|(name, _)| *name != "x-amz-delete-marker")
}

/// Formats the value of the [`WRITTEN`] header: the time of the write, and a hash of the bucket's id that
/// breaks ties between writes with the same time.
fn written(call: &Call<'_>, unix_ms: u64) -> String {
    format!(
        "{unix_ms} {}",
        call.look_at_bucket(|bucket| object_headers::tie_breaker(bucket.id)).unwrap_or_default()
    )
}

/// If `error` names a delete marker that a client created, adds the marker's creation time to the error's
/// headers. This is for replication requests, which another deployment sends.
async fn with_time_of_marker(call: &Call<'_>, error: S3Error) -> S3Result<S3Error> {
    let named = error.headers.iter().find(|(name, _)| *name == "x-amz-version-id");
    let Some(marker) = named.and_then(|(_, id)| VersionId::parse(id)).filter(VersionId::is_marker_of_client)
    else {
        return Ok(error);
    };
    match call.allowed_store()?.head(call.bucket(), call.key(), Some(marker)).await {
        Err(ObjectError::DeleteMarker { modified_unix_ms, .. }) => {
            Ok(error.with_header(WRITTEN, written(call, modified_unix_ms)))
        }
        Ok(_) | Err(ObjectError::NoSuchVersion) => Ok(error),
        Err(other) => Err(other.into()),
    }
}

/// Validates the `response-*` parameters, which override response headers. Only signed requests may use them.
fn check_overrides(call: &Call<'_>) -> S3Result<()> {
    if let Some((name, value)) = object_headers::unknown_override(call.target) {
        let message = format!(
            "{name} is not in the set of overridable response headers. Please refer to the S3 API documentation for a complete \
             list of overridable response headers."
        );
        return Err(S3Error::invalid_argument(message, name, value));
    }
    if call.caller.is_none() && object_headers::has_overrides(call.target) {
        Err(Code::InvalidRequest
            .with_message("Request specific response headers cannot be used for anonymous GET requests."))
    } else {
        Ok(())
    }
}

pub(crate) async fn head_object(call: &Call<'_>) -> S3Result<Response> {
    check_overrides(call)?;
    let info = match call.allowed_object().await {
        Err(error) if is_missing(&error) => {
            if fetch_missing(call).await? {
                Box::pin(call.allowed_object()).await?
            } else {
                return Err(error);
            }
        }
        Err(error) if error.code == Code::MethodNotAllowed && is_replica(call.head) => {
            return Err(Box::pin(super::bucket_replication::with_source_of_marker(call, error)).await?);
        }
        Err(error) if error.code == Code::NoSuchKey && is_replica(call.head) => {
            return Err(Box::pin(with_time_of_marker(call, error)).await?);
        }
        found => found?,
    };
    encryption::check_key(info.encryption.as_ref(), encryption::key_for_read(call)?.as_ref())?;
    let visible = call.visible_details(&info).await?;
    let remote = requested_part(call, &info).await?;
    let (mut response, range) = describe(call, &info, remote.as_ref(), visible)?;
    add_restore_state(call, &mut response.head, &info);
    if call.version()?.is_none() {
        add_expiration(call, &mut response.head, &info).await;
    }
    if let Some(range) = range {
        response.body = ResponseBody::HeadOnly(range.end - range.start);
        ReadEvent::new(call, ReadKind::Head, &info).send(call);
    }
    Ok(response)
}

/// The parts of an object. In a gateway bucket, only the requested part is known.
#[derive(Clone, Copy)]
struct Parts<'a> {
    count: usize,
    known: &'a [StoredPart],
    /// The byte offset of the first known part in the object.
    offset: u64,
}

impl<'a> Parts<'a> {
    /// Builds the object's list of parts, which can be long. Call this only if the request needs the parts.
    fn new(info: &'a ObjectInfo, remote: Option<&'a RemoteParts>) -> Parts<'a> {
        match remote {
            Some(remote) => Parts { count: remote.count, known: &remote.parts, offset: remote.offset },
            None => Parts { count: info.parts.len(), known: &info.parts, offset: 0 },
        }
    }
}

type Described = (Response, Option<Range<u64>>);

/// Returns the response without its body, and the byte range to send. The range is `None` for
/// `304 Not Modified`.
fn describe(
    call: &Call<'_>,
    info: &ObjectInfo,
    remote: Option<&RemoteParts>,
    visible: VisibleDetails,
) -> S3Result<Described> {
    // An `If-Modified-Since` date in the future is normally ignored, but MinIO evaluates it.
    let latest = if call.options.is_as_minio() { i64::MAX } else { call.context.unix_seconds() };
    let conditions = Conditions::of_request(call.head, latest);
    match conditions.evaluate(&info.etag, info.modified_unix_ms) {
        ConditionResult::Met => {}
        ConditionResult::NotModified(_) => {
            let mut head = call.start_response(304);
            head.etag(&info.etag);
            version_header(&mut head, info.version);
            head.header("Last-Modified", last_modified(info.modified_unix_ms).as_str());
            // A 304 response repeats the headers that specify how long the client may keep using its copy, or
            // what to use instead.
            for name in ["cache-control", "expires", REDIRECT_LOCATION] {
                let kept = header_of(&info.headers, name);
                if let Some(value) = object_headers::response_override(call.target, name).or(kept) {
                    head.header(object_headers::usual_spelling(name), value);
                }
            }
            return Ok((Response { head, body: ResponseBody::NoContent }, None));
        }
        ConditionResult::Failed(condition) => {
            return Err(Code::PreconditionFailed.with_detail("Condition", condition));
        }
    }

    let requested = requested_range(call, info, remote)?;
    let is_range = requested.is_some();
    let range = requested.unwrap_or(0..info.size);
    // `Content-Range` cannot express an empty range.
    let is_partial = is_range && !range.is_empty();
    let mut head = call.start_response(if is_partial { 206 } else { 200 });
    if is_partial {
        let last = range.end.saturating_sub(1);
        head.header("Content-Range", &format!("bytes {}-{last}/{}", range.start, info.size));
    }
    object_headers(call, info, visible, &mut head);
    let parts = || Parts::new(info, remote);
    if call.query("partNumber").is_some() && parts().count > 0 {
        head.number("x-amz-mp-parts-count", parts().count as u64);
    }
    if call.header("x-amz-checksum-mode").is_some_and(|mode| mode.eq_ignore_ascii_case("ENABLED")) {
        let part = call.query("partNumber").and_then(|number| number.parse().ok());
        let part = part.and_then(|number: u16| parts().known.iter().find(|part| part.number == number));
        match (part, &info.checksum) {
            (Some(StoredPart { checksum: Some(value), .. }), Some(whole)) => {
                head.header(checksum::names(whole.algorithm).header, &checksum::encode(value));
                head.header("x-amz-checksum-type", checksum::kind_name(whole.kind));
            }
            // The object's checksum is only sent with the whole object, because a client compares it with the
            // bytes that it receives.
            (None, Some(whole)) if range == (0..info.size) => {
                let count = if parts().count == 0 { parts_in(&info.etag) } else { parts().count };
                checksum_headers(&mut head, Some(whole), count);
            }
            _ => {}
        }
    }
    Ok((Response { head, body: ResponseBody::Empty }, Some(range)))
}

/// Returns the requested byte range, or `None` if the whole object is requested. The range is empty for an
/// empty part or object.
fn requested_range(
    call: &Call<'_>,
    info: &ObjectInfo,
    remote: Option<&RemoteParts>,
) -> S3Result<Option<Range<u64>>> {
    let range = call.header("range").and_then(ByteRange::parse);
    let is_as_minio = call.options.is_as_minio();
    if range.is_none() && is_as_minio && call.header("range").is_some_and(ByteRange::is_reversed) {
        return Err(Code::InvalidRange.into());
    }
    if call.query("partNumber").is_some_and(|number| !number.is_empty() || !is_as_minio) {
        if range.is_some() {
            return Err(Code::InvalidRequest
                .with_message("Cannot specify both Range header and partNumber query parameter"));
        }
        return part_range(info, Parts::new(info, remote), part_number(call)?).map(Some);
    }
    let Some(range) = range else { return Ok(None) };
    let has_changed = |value: &str| !if_range_matches(value, &info.etag, info.modified_unix_ms);
    if call.header("if-range").is_some_and(has_changed) {
        return Ok(None);
    }
    range.resolve(info.size).map(Some).map_err(|_| {
        S3Error::from(Code::InvalidRange)
            .with_detail("RangeRequested", call.header("range").unwrap_or_default())
            .with_detail("ActualObjectSize", info.size.to_string())
            .with_header("Content-Range", format!("bytes */{}", info.size))
    })
}

/// Returns the byte range of one part. An object that was not uploaded in parts counts as its own part 1.
fn part_range(info: &ObjectInfo, parts: Parts<'_>, number: u16) -> S3Result<Range<u64>> {
    if parts.count == 0 && number == 1 {
        return Ok(0..info.size);
    }
    let mut start = parts.offset;
    for part in parts.known {
        if part.number == number {
            return Ok(start..start + part.size);
        }
        start += part.size;
    }
    Err(S3Error::from(Code::InvalidPartNumber)
        .with_detail("PartNumberRequested", number.to_string())
        .with_detail("ActualPartCount", parts.count.max(1).to_string()))
}

/// Adds the stored headers or the client's overrides, and the headers that every object has.
fn object_headers(call: &Call<'_>, info: &ObjectInfo, visible: VisibleDetails, head: &mut ResponseHead) {
    head.header("Last-Modified", last_modified(info.modified_unix_ms).as_str());
    head.etag(&info.etag);
    version_header(head, info.version);
    let lock = ObjectLock {
        retention: if visible.retention { info.lock.retention } else { None },
        legal_hold: if visible.legal_hold { info.lock.legal_hold } else { None },
    };
    add_lock(&lock, |name, value| head.header(name, value));
    encryption::add_headers(head, info.encryption.as_ref());
    head.header("Accept-Ranges", "bytes");
    let mut content_type = None;
    for (name, kept) in &info.headers {
        if name == TAGGING {
            if !visible.tags {
                continue;
            }
            head.number("x-amz-tagging-count", Tags::of_object(&info.headers).len() as u64);
            continue;
        }
        if name == ACL || name.starts_with(REPLICATION_TO) {
            continue;
        }
        let overriding = object_headers::response_override(call.target, name);
        // MinIO's SDKs refuse an object whose `Expires` is not an HTTP date, and MinIO leaves out such a value.
        // Other clients get the stored value, because `Expires: 0` tells a browser not to cache the object.
        if name == "expires" && overriding.is_none() && call.is_from_sdk_of_minio() {
            if let Some(unix_seconds) = date::parse_any_date(kept) {
                head.header("Expires", date::imf_fixdate(unix_seconds).as_str());
            }
            continue;
        }
        let value = overriding.unwrap_or(kept);
        if name == "content-type" {
            content_type = Some(value);
        }
        head.header(object_headers::usual_spelling(name), value);
    }
    if header_of(&info.headers, REPLICATION_STATUS).is_none() {
        let status = if is_replica(call.head) { Some(ORIGINAL) } else { status_of_copies(&info.headers) };
        status.iter().for_each(|status| head.header(REPLICATION_STATUS, status));
        if is_replica(call.head) {
            head.header(WRITTEN, &written(call, info.modified_unix_ms));
        }
    }
    if is_replica(call.head)
        && let Some(copies) = fingerprints(&info.headers)
    {
        head.header(COPIES, &copies);
    }
    if !call.target.query_is_empty() {
        for (name, value) in object_headers::other_overrides(call.target, &info.headers) {
            if name == "content-type" {
                content_type = Some(value);
            }
            head.header(object_headers::usual_spelling(name), value);
        }
    }
    let is_beside_console = call.options.console.is_some() || call.options.minio.console.shares_origin();
    match content_type {
        Some(content_type) if is_beside_console && console::may_run_scripts(content_type) => {
            head.header("Content-Security-Policy", console::SANDBOX);
        }
        Some(_) => {}
        None => head.header("Content-Type", DEFAULT_CONTENT_TYPE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_engine::api::{SeenVersion, UploadedParts};
    use buckets_ring::id::ObjectId;

    #[test]
    fn a_part_is_found_by_its_number() {
        let mut info = ObjectInfo {
            size: 30,
            etag: "e".to_owned(),
            version: None,
            modified_unix_ms: 0,
            headers: Vec::new(),
            lock: ObjectLock::default(),
            encryption: None,
            checksum: None,
            parts: UploadedParts::default(),
            warm: None,
            seen: SeenVersion { object: ObjectId::from_bytes([1; 16]), size: 30, tagging: 0 },
        };
        assert_eq!(part_range(&info, Parts::new(&info, None), 1), Ok(0..30));
        assert_eq!(part_range(&info, Parts::new(&info, None), 2).unwrap_err().code, Code::InvalidPartNumber);
        let part = |(number, size)| StoredPart { number, size, checksum: None };
        info.parts = UploadedParts::lazy(move || [(1, 20), (2, 10), (3, 0)].map(part).into());
        for (number, expected) in
            [(1, Ok(0..20)), (2, Ok(20..30)), (3, Ok(30..30)), (4, Err(Code::InvalidPartNumber))]
        {
            assert_eq!(
                part_range(&info, Parts::new(&info, None), number).map_err(|error| error.code),
                expected,
                "{number}"
            );
        }
    }
}
