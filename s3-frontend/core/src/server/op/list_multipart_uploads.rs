//! ListMultipartUploads.

use crate::protocol::limits::LIST_KEYS_MAX;
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{S3Error, S3Result};
use crate::protocol::s3::object_headers::{header_of, storage_class};
use crate::protocol::s3::upload_id::{format_upload_id, parse_upload_id};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::acl::Owner;
use crate::server::access::initiator::Initiator;
use crate::server::call::Call;
use crate::server::op::list_objects::{KeyEncoding, behind_prefix};
use crate::server::op::list_parts::page_size;
use crate::server::options::Compatibility;
use crate::server::response::Response;
use buckets_engine::api::{ACL, ListUploadsRequest};

pub(crate) async fn list_multipart_uploads(call: &Call<'_>) -> S3Result<Response> {
    let is_as_minio = call.options.compatibility == Compatibility::Minio;
    let keys = KeyEncoding::parse(call.query("encoding-type"))?;
    let prefix = call.query("prefix").unwrap_or_default();
    let delimiter = call.query("delimiter").filter(|delimiter| !delimiter.is_empty());
    let key_marker = call.query("key-marker").unwrap_or_default();
    let upload_marker = call.query("upload-id-marker").unwrap_or_default();
    let max = page_size(call, "max-uploads")?.map_or(LIST_KEYS_MAX, |max| max.min(LIST_KEYS_MAX));
    // `upload-id-marker` is ignored without `key-marker`.
    let after_upload = Some(upload_marker).filter(|marker| !marker.is_empty() && !key_marker.is_empty());
    let after_upload = after_upload.map(|marker| {
        let upload = parse_upload_id(marker).filter(|upload| upload.is_of_key(key_marker));
        upload.ok_or_else(|| S3Error::invalid_argument("Invalid uploadId marker", "upload-id-marker", marker))
    });
    let after_upload = after_upload.transpose()?;
    let after = match behind_prefix(key_marker, prefix, delimiter) {
        "" => None,
        // MinIO lists the uploads of the key that equals `prefix`, even if `key-marker` names that key.
        // Ignoring the marker cannot make pagination loop, because no page returns `prefix` as a marker
        // without an upload id: a key always comes with an upload id, and a common prefix is longer than
        // `prefix`.
        key if is_as_minio && key == prefix && after_upload.is_none() => None,
        key if key == key_marker => Some((key.to_owned(), after_upload)),
        common => Some((common.to_owned(), None)),
    };
    let request = ListUploadsRequest {
        prefix: prefix.to_owned(),
        delimiter: delimiter.map(str::to_owned),
        after,
        max_uploads: max as usize,
    };
    let page = call.allowed_store()?.list_uploads(call.bucket(), request).await?;

    let bucket = call.allowed_bucket()?;
    let of_bucket = Owner::new(bucket.info.owner.as_str());
    let may_know_people = call.may_know_people(&bucket.info);
    let mut xml = XmlWriter::with_root("ListMultipartUploadsResult");
    xml.text("Bucket", call.bucket());
    keys.write(&mut xml, "KeyMarker", key_marker);
    xml.text("UploadIdMarker", upload_marker);
    let is_truncated = page.next.is_some();
    // As at AWS, the last page also has `NextKeyMarker` and `NextUploadIdMarker`. MinIO leaves them empty on
    // the last page.
    let last = || {
        if is_as_minio { None } else { page.uploads.last().map(|last| (last.key.clone(), Some(last.upload))) }
    };
    let (next_key, next_upload) = page.next.or_else(last).unwrap_or_default();
    keys.write(&mut xml, "NextKeyMarker", &next_key);
    xml.text("NextUploadIdMarker", &next_upload.map(format_upload_id).unwrap_or_default());
    if !prefix.is_empty() {
        keys.write(&mut xml, "Prefix", prefix);
    }
    if let Some(delimiter) = delimiter {
        keys.write(&mut xml, "Delimiter", delimiter);
    }
    keys.write_name(&mut xml);
    xml.number("MaxUploads", u64::from(max));
    xml.boolean("IsTruncated", is_truncated);
    for upload in &page.uploads {
        xml.open("Upload");
        keys.write(&mut xml, "Key", &upload.key);
        xml.text("UploadId", &format_upload_id(upload.upload));
        if is_as_minio {
            // MinIO includes `Initiator`, `Owner` and `StorageClass`, but leaves them empty.
            Owner::default().write(&mut xml, "Initiator");
            Owner::default().write(&mut xml, "Owner");
        } else if call.caller.is_some() {
            // As in other listings, anonymous callers do not learn who the owners are.
            Initiator::from_stored(&upload.initiator).shown(may_know_people).write(&mut xml, "Initiator");
            let owner =
                Owner::of_stored(if bucket.has_acls() { header_of(&upload.headers, ACL) } else { None });
            owner.as_ref().unwrap_or(&of_bucket).write(&mut xml, "Owner");
        }
        xml.text("StorageClass", if is_as_minio { "" } else { storage_class(&upload.headers) });
        xml.exact_date("Initiated", call.options.listed_unix_ms(upload.initiated_unix_ms));
        if let Some((algorithm, kind)) = upload.checksum {
            xml.text("ChecksumAlgorithm", checksum::names(algorithm).name);
            xml.text("ChecksumType", checksum::kind_name(kind));
        }
        xml.close("Upload");
    }
    for prefix in &page.prefixes {
        xml.open("CommonPrefixes");
        keys.write(&mut xml, "Prefix", prefix);
        xml.close("CommonPrefixes");
    }
    Ok(call.document(xml))
}
