//! SelectObjectContent: checks the request and its SQL. The query runs while the response is sent.

use crate::protocol::limits::RULES_XML_BYTES_MAX;
use crate::protocol::s3::error::S3Result;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::server::call::{Call, version_header};
use crate::server::op::encryption;
use crate::server::op::get_object::is_missing;
use crate::server::op::read_event::ReadEvent;
use crate::server::request_body::RequestBody;
use crate::server::response::{Response, ResponseBody, StreamedBody};
use crate::server::services::fetch_missing;
use crate::server::streams::object_ranges::ObjectRanges;
use crate::server::streams::select::SelectStream;
use buckets_engine::api::ReadKind;
use buckets_select::{Dialect, Request, RequestReader};

pub(crate) async fn select_object(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let dialect = if call.is_minio_compatible() { Dialect::Minio } else { Dialect::Aws };
    let request = read_request(&call.read_xml(body, RULES_XML_BYTES_MAX).await?, dialect)?;
    let requested = call.version()?;
    let key = encryption::key_for_read(call)?;
    let info = match call.allowed_object().await {
        Err(error) if is_missing(&error) && fetch_missing(call).await? => call.allowed_object().await?,
        found => found?,
    };
    encryption::check_key(info.encryption.as_ref(), key.as_ref())?;
    let object = ObjectRanges::new(call.allowed_store()?, (call.bucket(), call.key()), &info, requested, key);
    let stream = SelectStream::begin(call.shared, request, object).await?;
    let mut head = call.start_response(200);
    head.header("Content-Type", "application/vnd.amazon.eventstream");
    version_header(&mut head, info.version);
    ReadEvent::new(call, ReadKind::Get, &info).send(call);
    Ok(Response { head, body: ResponseBody::Streamed(StreamedBody::Select(Box::new(stream))) })
}

fn read_request(document: &[u8], dialect: Dialect) -> S3Result<Request> {
    let mut request = RequestReader::default();
    reader::read(document, |path, text| {
        let (root, below) = path.split_once('/').unwrap_or((path, ""));
        request.add(below, text);
        if root == "SelectObjectContentRequest" { Ok(()) } else { Err(MalformedXml) }
    })?;
    Ok(request.finish(dialect)?)
}
