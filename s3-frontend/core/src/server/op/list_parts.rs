//! ListParts.

use crate::protocol::limits::LIST_KEYS_MAX;
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{S3Error, S3Result};
use crate::protocol::s3::object_headers::{header_of, storage_class};
use crate::protocol::s3::upload_id::format_upload_id;
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::acl::Owner;
use crate::server::access::initiator::Initiator;
use crate::server::call::Call;
use crate::server::op::bucket_lifecycle::abort_headers;
use crate::server::op::create_multipart_upload::requested_upload;
use crate::server::op::encryption;
use crate::server::response::Response;
use buckets_engine::api::ACL;

pub(crate) async fn list_parts(call: &Call<'_>) -> S3Result<Response> {
    let upload = requested_upload(call)?;
    let after = number(call.query("part-number-marker"), "part-number-marker")?.unwrap_or(0);
    let max = page_size(call, "max-parts")?.map_or(LIST_KEYS_MAX, |max| max.min(LIST_KEYS_MAX));
    // Part numbers are far below 65,535: a larger marker is past the end.
    let marker = u16::try_from(after).unwrap_or(u16::MAX);
    let store = call.allowed_store()?;
    let page = store.list_parts(call.bucket(), call.key(), upload, marker, max as usize).await?;
    encryption::check_of_upload(call, upload).await?;
    let settings = store.upload_settings(call.bucket(), call.key(), upload).await?;
    let shows_checksums = encryption::shows_checksums(call, settings.encryption.as_ref())?;
    let bucket = call.allowed_bucket()?;
    let acl = if bucket.has_acls() { header_of(&settings.headers, ACL) } else { None };
    let owner = Owner::of_stored(acl);

    let mut xml = XmlWriter::with_root("ListPartsResult");
    xml.text("Bucket", call.bucket());
    xml.text("Key", call.key());
    xml.text("UploadId", &format_upload_id(upload));
    let initiator = Initiator::from_stored(&settings.initiator);
    let is_own = call.caller.as_ref().is_some_and(|caller| initiator.is(&caller.identity));
    let may_know_people = is_own || call.may_know_people(&bucket.info);
    initiator.shown(may_know_people).write(&mut xml, "Initiator");
    owner.unwrap_or_else(|| Owner::new(bucket.info.owner.as_str())).write(&mut xml, "Owner");
    xml.text("StorageClass", storage_class(&settings.headers));
    xml.number("PartNumberMarker", u64::from(after));
    let last = page.parts.last().map_or(0, |part| part.number);
    xml.number("NextPartNumberMarker", u64::from(page.next.unwrap_or(last)));
    xml.number("MaxParts", u64::from(max));
    xml.boolean("IsTruncated", page.next.is_some());
    if let Some((algorithm, kind)) = page.checksum {
        xml.text("ChecksumAlgorithm", checksum::names(algorithm).name);
        xml.text("ChecksumType", checksum::kind_name(kind));
    }
    for part in &page.parts {
        xml.open("Part");
        xml.number("PartNumber", u64::from(part.number));
        xml.exact_date("LastModified", call.options.listed_unix_ms(part.modified_unix_ms));
        xml.etag(&part.etag);
        xml.number("Size", part.size);
        if shows_checksums && let Some(stored) = &part.checksum {
            xml.text(checksum::names(stored.algorithm).element, &checksum::to_text(stored, 0));
        }
        xml.close("Part");
    }
    let mut head = call.start_response(200);
    abort_headers(call, &mut head, upload).await;
    Ok(call.document_with(head, xml))
}

/// Parses the parameter `name`, which limits the size of a page. MinIO accepts 64-bit numbers, which
/// applications send to mean "all". So in MinIO compatibility mode, a number from 2^31 to 2^63 - 1 counts as
/// absent.
pub(crate) fn page_size(call: &Call<'_>, name: &str) -> S3Result<Option<u32>> {
    let is_huge = |text: &str| text.parse::<i64>().is_ok_and(|count| count > i64::from(i32::MAX));
    number(call.query(name).filter(|text| !(call.options.is_as_minio() && is_huge(text))), name)
}

/// Parses a listing parameter that must be a number from 0 to 2^31 - 1. An empty value counts as absent.
pub(crate) fn number(text: Option<&str>, name: &str) -> S3Result<Option<u32>> {
    match text {
        None | Some("") => Ok(None),
        Some(text) => match text.parse::<u32>() {
            Ok(number) if i32::try_from(number).is_ok() && !text.starts_with('+') => Ok(Some(number)),
            _ => {
                let message = format!("Provided {name} not an integer or within integer range");
                Err(S3Error::invalid_argument(message, name, text))
            }
        },
    }
}
