//! GetObjectAttributes.

use crate::protocol::http::conditions::{ConditionResult, Conditions};
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::storage_class;
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::call::{Call, last_modified, version_header};
use crate::server::op::encryption;
use crate::server::op::read_event::ReadEvent;
use crate::server::response::{Response, ResponseBody};
use buckets_engine::api::{ObjectInfo, ReadKind, StoredPart};

const ATTRIBUTES: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];
/// The maximum number of parts in one response.
const PARTS_MAX: usize = 1000;

pub(crate) async fn get_object_attributes(call: &Call<'_>) -> S3Result<Response> {
    // Some SDKs send a separate header for each attribute name.
    let headers = call.head.headers().filter(|(name, _)| *name == "x-amz-object-attributes");
    let names: Vec<_> = headers.map(|(_, value)| String::from_utf8_lossy(value)).collect();
    let names = names.join(",");
    let requested = requested(&names)?;
    let info = call.allowed_object().await?;
    encryption::check_key(info.encryption.as_ref(), encryption::key_for_read(call)?.as_ref())?;
    let conditions = Conditions::of_request(call.head, call.context.unix_seconds());
    match conditions.evaluate(&info.etag, info.modified_unix_ms) {
        ConditionResult::Met => {}
        ConditionResult::NotModified(_) => {
            return Ok(Response { head: call.start_response(304), body: ResponseBody::NoContent });
        }
        ConditionResult::Failed(condition) => {
            return Err(Code::PreconditionFailed.with_detail("Condition", condition));
        }
    }

    let mut xml = XmlWriter::with_root("GetObjectAttributesResponse");
    if requested.contains(&"ETag") {
        // Here, and only here, S3 shows the ETag without quotes.
        xml.text("ETag", &info.etag);
    }
    if let Some(stored) = info.checksum.as_ref()
        && requested.contains(&"Checksum")
    {
        xml.open("Checksum");
        // Only in this operation does S3 omit the suffix with the number of parts from the checksum.
        xml.text(checksum::names(stored.algorithm).element, &checksum::encode(&stored.value));
        xml.text("ChecksumType", checksum::kind_name(stored.kind));
        xml.close("Checksum");
    }
    if requested.contains(&"ObjectParts") {
        if !info.parts.is_empty() {
            object_parts(call, &info, &info.parts, info.parts.len(), &mut xml)?;
        } else if let Some(remote) =
            call.allowed_store()?.remote_parts(call.bucket(), call.key(), &info, None).await?
        {
            object_parts(call, &info, &remote.parts, remote.count, &mut xml)?;
        }
    }
    if requested.contains(&"StorageClass") {
        xml.text("StorageClass", storage_class(&info.headers));
    }
    if requested.contains(&"ObjectSize") {
        xml.number("ObjectSize", info.size);
    }
    let mut head = call.start_response(200);
    head.header("Last-Modified", last_modified(info.modified_unix_ms).as_str());
    version_header(&mut head, info.version);
    ReadEvent::new(call, ReadKind::Attributes, &info).send(call);
    Ok(call.document_with(head, xml))
}

fn requested(header: &str) -> S3Result<Vec<&str>> {
    let names: Vec<_> = header.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    if names.is_empty() {
        return Err(Code::InvalidRequest.with_message(
            "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty",
        ));
    }
    if names.iter().any(|name| !ATTRIBUTES.contains(name)) {
        return Err(S3Error::invalid_argument(
            "Invalid attribute name specified.",
            "x-amz-object-attributes",
            header,
        ));
    }
    Ok(names)
}

/// Writes the `ObjectParts` element. `count` can exceed the number of `known` parts, because the remote store
/// of a gateway bucket may report only the count.
fn object_parts(
    call: &Call<'_>,
    info: &ObjectInfo,
    known: &[StoredPart],
    count: usize,
    xml: &mut XmlWriter,
) -> S3Result<()> {
    let number = |name: &str, default: usize| match call.header(name) {
        None => Ok(default),
        Some(text) => text
            .parse::<usize>()
            .map_err(|_| S3Error::invalid_argument("Provided value is not an integer", name, text)),
    };
    let after = number("x-amz-part-number-marker", 0)?;
    let max = number("x-amz-max-parts", PARTS_MAX)?.min(PARTS_MAX);
    let mut parts = known.iter().filter(|part| usize::from(part.number) > after);
    xml.open("ObjectParts");
    xml.number("PartsCount", count as u64);
    xml.number("PartNumberMarker", after as u64);
    xml.number("MaxParts", max as u64);
    let mut last = after;
    for part in parts.by_ref().take(max) {
        xml.open("Part");
        xml.number("PartNumber", u64::from(part.number));
        xml.number("Size", part.size);
        if let (Some(value), Some(whole)) = (&part.checksum, &info.checksum) {
            xml.text(checksum::names(whole.algorithm).element, &checksum::encode(value));
        }
        xml.close("Part");
        last = usize::from(part.number);
    }
    xml.number("NextPartNumberMarker", last as u64);
    xml.boolean("IsTruncated", parts.next().is_some());
    xml.close("ObjectParts");
    Ok(())
}
