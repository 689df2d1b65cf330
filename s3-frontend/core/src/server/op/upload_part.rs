//! UploadPart and UploadPartCopy: one part of an upload, from the client or from an object of this store.

use crate::protocol::limits::PART_NUMBER_MAX;
use crate::protocol::limits::PUT_BYTES_MAX;
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{Cause, Code, S3Error, S3Result};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::call::Call;
use crate::server::op::checked_body::CheckedBody;
use crate::server::op::copy_object::{check_copied_bytes, copy_result, source_version_header};
use crate::server::op::copy_source::CopySource;
use crate::server::op::create_multipart_upload::requested_upload;
use crate::server::op::put_object::{check_length, checksum_headers};
use crate::server::op::{encryption, write_condition};
use crate::server::quota::check_quota;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::UploadPartRequest;
use std::ops::Range;

pub(crate) async fn upload_part(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    check_length(call, body, PUT_BYTES_MAX)?;
    let upload = requested_upload(call)?;
    encryption::check_of_upload(call, upload).await?;
    let target = call.allowed_bucket()?;
    let request = UploadPartRequest {
        bucket: call.bucket().to_owned(),
        key: call.key().to_owned(),
        number: part_number(call)?,
        upload,
        length: body.length(),
        content_md5: checksum::content_md5(call.head)?,
        checksum: checksum::for_upload(call.head)?,
        customer_key: encryption::key_of_part(call)?,
        compression: target.compression.clone(),
        etags: target.etags,
    };

    let mut checked = CheckedBody::new(call, body);
    let uploaded = call.allowed_store()?.upload_part(request, &mut checked).await;
    let (stored, scheme) = uploaded.map_err(|error| checked.error(error))?;

    let mut response = call.empty(200);
    response.head.etag(&stored.etag);
    encryption::add_headers(&mut response.head, scheme.as_ref());
    checksum_headers(&mut response.head, stored.checksum.as_ref(), 0);
    Ok(response)
}

pub(crate) async fn upload_part_copy(call: &Call<'_>) -> S3Result<Response> {
    let source = CopySource::of_request(call)?;
    let number = part_number(call)?;
    let upload = requested_upload(call)?;
    encryption::check_of_upload(call, upload).await?;
    let object = source.open(call).await?;
    let range = match write_condition::header(call.head, "x-amz-copy-source-range")? {
        None => 0..object.info().size,
        Some(text) => source_range(text, object.info().size)?,
    };
    let bytes = range.end - range.start;
    check_copied_bytes(bytes, PUT_BYTES_MAX)?;
    check_quota(call, Some(bytes)).await?;

    let target = call.allowed_bucket()?;
    let request = UploadPartRequest {
        bucket: call.bucket().to_owned(),
        key: call.key().to_owned(),
        upload,
        number,
        length: Some(bytes),
        content_md5: None,
        checksum: None,
        customer_key: encryption::key_of_part(call)?,
        compression: target.compression.clone(),
        etags: target.etags,
    };
    let store = call.allowed_store()?;
    // A part with an SSE-C key is encrypted with that key, or is refused.
    if request.customer_key.is_none()
        && let Some(encryption) = encryption::for_copy_of(call, object.info().encryption.as_ref())?
    {
        store.encrypt_upload(call.bucket(), call.key(), upload, encryption).await?;
    }
    let source_version = object.info().version;
    let (stored, scheme) = store.copy_part(request, object, range).await?;

    let mut xml = XmlWriter::with_root("CopyPartResult");
    copy_result(
        &mut xml,
        &stored.etag,
        call.options.listed_unix_ms(stored.modified_unix_ms),
        stored.checksum.as_ref(),
    );
    let mut head = call.start_response(200);
    source_version_header(&mut head, source_version);
    encryption::add_headers(&mut head, scheme.as_ref());
    Ok(call.document_with(head, xml))
}

/// Parses and validates the `partNumber` parameter.
pub(super) fn part_number(call: &Call<'_>) -> S3Result<u16> {
    let text = call.query("partNumber").unwrap_or_default();
    match text.parse() {
        Ok(number @ 1..=PART_NUMBER_MAX) => Ok(number),
        _ => {
            let message = "Part number must be an integer between 1 and 10000, inclusive";
            Err(S3Error::invalid_argument(message, "partNumber", text))
        }
    }
}

/// Parses a copy source range, `bytes=first-last`. The two offsets are required, and must lie inside the
/// source.
fn source_range(text: &str, size: u64) -> S3Result<Range<u64>> {
    let number = |digits: &str| if digits.starts_with('+') { None } else { digits.parse::<u64>().ok() };
    let parsed = text.strip_prefix("bytes=").and_then(|range| {
        let (first, last) = range.split_once('-')?;
        Some((number(first)?, number(last)?)).filter(|(first, last)| first <= last)
    });
    match parsed {
        Some((first, last)) if last < size => Ok(first..last + 1),
        Some((first, _)) if first >= size => Err(Code::InvalidRequest
            .with_message("The specified copy range is invalid for the source object size")
            .caused_by(Cause::CopiedRangeAfterEnd)),
        Some(_) => {
            let message = format!("Range specified is not valid for source object of size: {size}");
            Err(S3Error::invalid_argument(message, "x-amz-copy-source-range", text))
        }
        None => {
            let message = "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the \
                zero-based offsets of the first and last bytes to copy";
            Err(S3Error::invalid_argument(message, "x-amz-copy-source-range", text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_a_source_are_strict() {
        for (text, expected) in [
            ("bytes=0-9", Ok(0..10)),
            ("bytes=9-9", Ok(9..10)),
            ("bytes=0-10", Err(Code::InvalidArgument)),
            ("bytes=10-11", Err(Code::InvalidRequest)),
            ("bytes=5-4", Err(Code::InvalidArgument)),
            ("bytes=5-", Err(Code::InvalidArgument)),
            ("bytes=-5", Err(Code::InvalidArgument)),
            ("bytes=+1-2", Err(Code::InvalidArgument)),
            ("0-9", Err(Code::InvalidArgument)),
        ] {
            assert_eq!(source_range(text, 10).map_err(|error| error.code), expected, "{text}");
        }
    }
}
