//! ListObjects, ListObjectsV2 and ListObjectVersions, which are one listing with three response formats.

use crate::protocol::limits::LIST_KEYS_MAX;
use crate::protocol::s3::boolean::is_true;
use crate::protocol::s3::checksum;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::{USER_METADATA, capitalized, header_of, storage_class};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::acl::Owner;
use crate::server::call::{Call, parse_version};
use crate::server::op::list_parts::page_size;
use crate::server::op::listed_restores;
use crate::server::options::Options;
use crate::server::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use buckets_engine::api::{
    ACL, ChecksumAlgorithm, ChecksumKind, ETAG_CHARS_MAX, ListEntry, ListPage, ListRequest, ObjectHeaders,
    ObjectSummary, RestoreStatus, STORAGE_CLASS, TAGGING, rolled_up,
};
use buckets_policy::Action;

/// The approximate size of one object's entry in the response, in bytes, assuming a key of a few dozen bytes.
/// Used to reserve the buffer.
const ENTRY_BYTES: usize = 384;

/// Returns the position after which a listing continues for `marker`. If the marker lies inside a common
/// prefix, that prefix is returned, so that the listing skips the prefix and all keys under it.
pub(super) fn behind_prefix<'m>(marker: &'m str, prefix: &str, delimiter: Option<&str>) -> &'m str {
    let common = if marker.starts_with(prefix) { rolled_up(marker, prefix, delimiter) } else { None };
    common.unwrap_or(marker)
}

/// ListObjects.
pub(crate) async fn list_objects(call: &Call<'_>) -> S3Result<Response> {
    let parameters = ListParameters::read(call, true)?;
    refuse(
        call,
        "continuation-token",
        "continuation-token only supported in REST.GET.BUCKET with list-type=2",
    )?;
    refuse(call, "start-after", "startAfter only supported in REST.GET.BUCKET with list-type=2")?;
    let marker = call.query("marker").unwrap_or_default();
    let after = behind_prefix(marker, parameters.prefix, parameters.delimiter);
    let page = parameters.page(call, parameters.request(after)).await?;

    let mut xml = XmlWriter::with_root("ListBucketResult");
    xml.text("Name", call.bucket());
    parameters.keys.write(&mut xml, "Prefix", parameters.prefix);
    parameters.keys.write(&mut xml, "Marker", marker);
    // `NextMarker` is only sent if the request has a delimiter. Without a delimiter, the client uses the last
    // listed key as its next marker.
    if let Some(next) = page.next.as_deref()
        && parameters.delimiter.is_some()
    {
        parameters.keys.write(&mut xml, "NextMarker", next);
    }
    parameters.write_limits(&mut xml, page.next.is_some());
    parameters.write_entries(&mut xml, &page, &listed_restores::of_page(call, &page).await?);
    with_region(call, xml)
}

/// ListObjectsV2.
pub(crate) async fn list_objects_v2(call: &Call<'_>) -> S3Result<Response> {
    let parameters = ListParameters::read(call, is_true(call.query("fetch-owner")))?;
    refuse(call, "marker", "Marker unsupported with REST.GET.BUCKET in list-type=2")?;
    let token = call.query("continuation-token");
    let start_after = call.query("start-after").unwrap_or_default();
    let after = match token.filter(|token| !token.is_empty()) {
        Some(token) => read_token(token)?,
        None => behind_prefix(start_after, parameters.prefix, parameters.delimiter).to_owned(),
    };
    let page = parameters.page(call, parameters.request(&after)).await?;

    let mut xml = XmlWriter::with_root("ListBucketResult");
    xml.text("Name", call.bucket());
    parameters.keys.write(&mut xml, "Prefix", parameters.prefix);
    if let Some(token) = token {
        xml.text("ContinuationToken", token);
    }
    if let Some(next) = &page.next {
        xml.text("NextContinuationToken", &write_token(next));
    }
    if !start_after.is_empty() {
        parameters.keys.write(&mut xml, "StartAfter", start_after);
    }
    xml.number("KeyCount", page.entries.len() as u64);
    parameters.write_limits(&mut xml, page.next.is_some());
    parameters.write_entries(&mut xml, &page, &listed_restores::of_page(call, &page).await?);
    with_region(call, xml)
}

/// Builds the response to ListObjects with the `x-amz-bucket-region` header, from which some clients learn
/// the bucket's region.
fn with_region(call: &Call<'_>, xml: XmlWriter) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    let mut head = call.start_response(200);
    head.header("x-amz-bucket-region", call.options.region_of(&bucket.info));
    Ok(call.document_with(head, xml))
}

/// Refuses a paging parameter that belongs to the other version of ListObjects. If it were ignored, the
/// client would get the first page again and again.
fn refuse(call: &Call<'_>, parameter: &str, message: &'static str) -> S3Result<()> {
    // An empty value is accepted, because some clients send every parameter that they know.
    match call.query(parameter).filter(|value| !value.is_empty()) {
        Some(_) => Err(Code::InvalidArgument.with_message(message).with_detail("ArgumentName", parameter)),
        None => Ok(()),
    }
}

/// ListObjectVersions: lists all versions and delete markers, newest first within each key.
pub(crate) async fn list_object_versions(call: &Call<'_>) -> S3Result<Response> {
    let parameters = ListParameters::read(call, true)?;
    let key_marker = call.query("key-marker").unwrap_or_default();
    let version_marker = call.query("version-id-marker").unwrap_or_default();
    if key_marker.is_empty() && !version_marker.is_empty() {
        let message = "A version-id marker cannot be specified without a key marker.";
        return Err(S3Error::invalid_argument(message, "version-id-marker", version_marker));
    }
    let after_version = match version_marker {
        "" => None,
        text => Some(parse_version(text)?),
    };
    let after = behind_prefix(key_marker, parameters.prefix, parameters.delimiter);
    let request = ListRequest { versions: true, after_version, ..parameters.request(after) };
    let page = parameters.page(call, request).await?;

    let mut xml = XmlWriter::with_root("ListVersionsResult");
    xml.text("Name", call.bucket());
    parameters.keys.write(&mut xml, "Prefix", parameters.prefix);
    parameters.keys.write(&mut xml, "KeyMarker", key_marker);
    xml.text("VersionIdMarker", version_marker);
    if let Some(next) = &page.next {
        parameters.keys.write(&mut xml, "NextKeyMarker", next);
    }
    if let Some(next) = &page.next_version {
        xml.text("NextVersionIdMarker", &next.marker_text());
    }
    parameters.write_limits(&mut xml, page.next.is_some());
    parameters.write_entries(&mut xml, &page, &listed_restores::of_page(call, &page).await?);
    Ok(call.document(xml))
}

/// How keys are written in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyEncoding {
    Plain,
    Url,
}

impl KeyEncoding {
    pub(crate) fn parse(encoding_type: Option<&str>) -> S3Result<KeyEncoding> {
        match encoding_type {
            None | Some("") => Ok(KeyEncoding::Plain),
            Some(name) if name.eq_ignore_ascii_case("url") => Ok(KeyEncoding::Url),
            Some(other) => Err(S3Error::invalid_argument(
                "Invalid Encoding Method specified in Request",
                "encoding-type",
                other,
            )),
        }
    }

    /// Writes a key, or a part of one.
    pub(crate) fn write(self, xml: &mut XmlWriter, element: &str, key: &str) {
        xml.open(element);
        self.write_content(xml, key);
        xml.close(element);
    }

    /// Writes a key as the text of the currently open element.
    fn write_content(self, xml: &mut XmlWriter, key: &str) {
        match self {
            KeyEncoding::Plain => xml.content(key),
            KeyEncoding::Url => xml.url_encoded_content(key),
        }
    }

    /// Writes the name of the encoding, if there is one.
    pub(crate) fn write_name(self, xml: &mut XmlWriter) {
        if self == KeyEncoding::Url {
            xml.text("EncodingType", "url");
        }
    }
}

/// The parameters that all three listings share.
struct ListParameters<'a> {
    prefix: &'a str,
    delimiter: Option<&'a str>,
    max_keys: u32,
    keys: KeyEncoding,
    /// The prebuilt `Owner` element for the bucket's owner, if the response includes owners.
    owner: Option<XmlWriter>,
    /// Whether the listing needs the objects' ACLs, which can name an owner other than the bucket's.
    with_acls: bool,
    /// Whether the listing includes metadata and tags, which is a MinIO extension.
    with_metadata: bool,
    options: &'a Options,
}

impl<'a> ListParameters<'a> {
    fn read(call: &Call<'a>, with_owner: bool) -> S3Result<ListParameters<'a>> {
        let max_keys = page_size(call, "max-keys")?.unwrap_or(LIST_KEYS_MAX);
        let bucket = call.allowed_bucket()?;
        // As at AWS, anonymous callers do not learn who the owners are.
        let with_owner = with_owner && call.caller.is_some();
        let owner = with_owner.then(|| {
            let mut element = XmlWriter::part();
            Owner::new(bucket.info.owner.as_str()).write(&mut element, "Owner");
            element
        });
        Ok(ListParameters {
            prefix: call.query("prefix").unwrap_or_default(),
            delimiter: call.query("delimiter").filter(|delimiter| !delimiter.is_empty()),
            max_keys: max_keys.min(LIST_KEYS_MAX),
            keys: KeyEncoding::parse(call.query("encoding-type"))?,
            owner,
            with_acls: with_owner && bucket.has_acls(),
            with_metadata: is_true(call.query("metadata")) && call.signs_all_parameters(),
            options: &call.shared.options,
        })
    }

    fn request(&self, after: &str) -> ListRequest {
        ListRequest {
            prefix: self.prefix.to_owned(),
            delimiter: self.delimiter.map(str::to_owned),
            after: (!after.is_empty()).then(|| after.to_owned()),
            max_keys: self.max_keys as usize,
            with_acls: self.with_acls,
            with_metadata: self.with_metadata,
            ..ListRequest::default()
        }
    }

    async fn page(&self, call: &Call<'_>, request: ListRequest) -> S3Result<ListPage> {
        let mut page = call.allowed_store()?.list(call.bucket(), request).await?;
        if self.with_metadata {
            // Boxed to keep the future small, since this path is rare.
            Box::pin(hide_unreadable(call, &mut page)).await?;
        }
        Ok(page)
    }

    fn write_limits(&self, xml: &mut XmlWriter, is_truncated: bool) {
        xml.number("MaxKeys", u64::from(self.max_keys));
        if let Some(delimiter) = self.delimiter {
            self.keys.write(xml, "Delimiter", delimiter);
        }
        self.keys.write_name(xml);
        xml.boolean("IsTruncated", is_truncated);
    }

    /// Writes the objects (or the versions and delete markers), followed by the common prefixes.
    fn write_entries(&self, xml: &mut XmlWriter, page: &ListPage, restores: &[Option<RestoreStatus>]) {
        xml.reserve(page.entries.len() * ENTRY_BYTES);
        // The checksum elements are cached, and only rebuilt when an object's checksum algorithm or type
        // differs from the previous object's.
        let mut checksum = (None, XmlWriter::part());
        for (at, entry) in page.entries.iter().enumerate() {
            if let ListEntry::Object(object) = entry {
                if object.checksum != checksum.0 {
                    checksum = (object.checksum, checksum_elements(object.checksum));
                }
                self.write_object(xml, object, &checksum.1, restores.get(at).copied().flatten());
            }
        }
        for entry in &page.entries {
            if let ListEntry::Prefix(prefix) = entry {
                xml.open("CommonPrefixes");
                self.keys.write(xml, "Prefix", prefix);
                xml.close("CommonPrefixes");
            }
        }
    }

    fn write_object(
        &self,
        xml: &mut XmlWriter,
        object: &ObjectSummary,
        checksum: &XmlWriter,
        restore: Option<RestoreStatus>,
    ) {
        let (start, end, has_body) = match object.version {
            None => ("<Contents><Key>", "</Contents>", true),
            Some(version) if version.is_delete_marker => ("<DeleteMarker><Key>", "</DeleteMarker>", false),
            Some(_) => ("<Version><Key>", "</Version>", true),
        };
        xml.markup([start]);
        self.keys.write_content(xml, &object.key);
        xml.markup(["</Key>"]);
        if let Some(version) = &object.version {
            xml.plain("VersionId", &version.id().to_string());
            xml.boolean("IsLatest", version.is_latest);
        }
        xml.markup(["<LastModified>"]);
        xml.date_content(self.options.listed_unix_ms(object.modified_unix_ms));
        xml.markup(["</LastModified>"]);
        if has_body {
            xml.etag(object.etag.encode(&mut [0; ETAG_CHARS_MAX]));
        }
        xml.add(checksum);
        if has_body {
            xml.markup(["<Size>"]);
            xml.number_content(object.size);
            xml.markup(["</Size>"]);
        }
        if let Some(of_bucket) = &self.owner {
            let acl = if self.with_acls { header_of(&object.headers, ACL) } else { None };
            match Owner::of_stored(acl) {
                Some(of_object) => of_object.write(xml, "Owner"),
                None => xml.add(of_bucket),
            }
        }
        if has_body {
            xml.markup(["<StorageClass>", storage_class(&object.headers), "</StorageClass>"]);
            if let Some(restore) = restore {
                listed_restores::write(xml, restore);
            }
            if self.with_metadata {
                write_metadata(xml, &object.headers);
            }
        }
        xml.markup([end]);
    }
}

/// Builds the `ChecksumAlgorithm` and `ChecksumType` elements of an object.
fn checksum_elements(of_object: Option<(ChecksumAlgorithm, ChecksumKind)>) -> XmlWriter {
    let mut elements = XmlWriter::part();
    if let Some((algorithm, kind)) = of_object {
        elements.plain("ChecksumAlgorithm", checksum::names(algorithm).name);
        elements.plain("ChecksumType", checksum::kind_name(kind));
    }
    elements
}

/// Removes the metadata and tags that the caller may not read.
async fn hide_unreadable(call: &Call<'_>, page: &mut ListPage) -> S3Result<()> {
    let bucket = call.allowed_bucket()?;
    for entry in &mut page.entries {
        let ListEntry::Object(object) = entry else { continue };
        let (read, read_tags) = match object.version {
            Some(_) => (Action::GetObjectVersion, Action::GetObjectVersionTagging),
            None => (Action::GetObject, Action::GetObjectTagging),
        };
        let shows_metadata = call.is_allowed_on_listed(read, &bucket, object).await?;
        let shows_tags = call.is_allowed_on_listed(read_tags, &bucket, object).await?;
        object.headers.retain(|(name, _)| match name.as_str() {
            ACL | STORAGE_CLASS => true,
            TAGGING => shows_tags,
            _ => shows_metadata,
        });
        call.env.yield_if_needed().await;
    }
    Ok(())
}

/// Writes user metadata and the standard headers as MinIO does, and the tags.
fn write_metadata(xml: &mut XmlWriter, headers: &ObjectHeaders) {
    xml.open("UserMetadata");
    for (name, value) in headers {
        match name.strip_prefix(USER_METADATA) {
            // Metadata with unusual names is skipped, because an XML element name cannot contain every
            // character that a header name can.
            Some(own) if own.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) => {
                xml.text(&capitalized(name), value);
            }
            None if !name.starts_with("x-amz-") => xml.text(name, value),
            _ => {}
        }
    }
    xml.close("UserMetadata");
    if let Some(tags) = header_of(headers, TAGGING) {
        xml.text("UserTags", tags);
    }
}

/// Encodes a continuation token. The first character is the version of the token's format. Clients must treat
/// the token as opaque.
fn write_token(after: &str) -> String {
    format!("1{}", URL_SAFE_NO_PAD.encode(after))
}

fn read_token(token: &str) -> S3Result<String> {
    let after = token.strip_prefix('1').and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
    after.and_then(|after| String::from_utf8(after).ok()).ok_or_else(|| {
        S3Error::invalid_argument("The continuation token provided is incorrect", "continuation-token", token)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_back_and_others_are_refused() {
        for key in ["", "a", "a/b\u{1}\u{20ac}"] {
            assert_eq!(read_token(&write_token(key)), Ok(key.to_owned()));
        }
        for token in ["", "2YQ", "1?", "1/w", "key"] {
            assert!(read_token(token).is_err(), "{token}");
        }
    }

    #[test]
    fn keys_are_written_as_the_client_asks() {
        for (encoding, expected) in
            [(None, "<K>a b/&amp;+%\u{20ac}</K>"), (Some("url"), "<K>a%20b/%26%2B%25%E2%82%AC</K>")]
        {
            let mut xml = XmlWriter::document();
            KeyEncoding::parse(encoding).unwrap().write(&mut xml, "K", "a b/&+%\u{20ac}");
            let document = String::from_utf8(xml.into_bytes()).unwrap();
            assert!(document.ends_with(expected), "{document}");
        }
        assert!(KeyEncoding::parse(Some("base64")).is_err());
    }
}
