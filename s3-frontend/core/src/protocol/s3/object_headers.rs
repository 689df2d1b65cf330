//! The headers of objects: which headers of an upload are stored, and which response headers a reader can
//! override.

use crate::protocol::http::head::Head;
use crate::protocol::http::target::Target;
use crate::protocol::limits::USER_METADATA_BYTES_MAX;
use crate::protocol::s3::boolean::is_true;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::tags::Tags;
use buckets_engine::api::{ObjectHeaders, REPLICATION_PENDING, REPLICATION_TO, STORAGE_CLASS, TAGGING};
use buckets_ring::id::BucketId;
use ring::digest::{SHA256, digest};
use std::borrow::Cow;

/// The request headers that are stored with an object, apart from user metadata, tags, the storage class and
/// the replication headers.
const STORED_HEADERS: &[&str] = &[
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    REDIRECT_LOCATION,
    MIGRATED_FROM,
];

/// The value of `x-amz-server-side-encryption` for SSE-S3. `KMS` and `KMS_DSSE` are the values for SSE-KMS
/// and dual-layer SSE-KMS.
pub const AES256: &str = "AES256";
pub(crate) const KMS: &str = "aws:kms";
pub(crate) const KMS_DSSE: &str = "aws:kms:dsse";

/// Returns [`KMS`], or [`KMS_DSSE`] for dual-layer encryption.
pub(crate) fn kms_method(has_two_layers: bool) -> &'static str {
    if has_two_layers { KMS_DSSE } else { KMS }
}

/// The header with the location to which a website endpoint redirects requests for the object.
pub const REDIRECT_LOCATION: &str = "x-amz-website-redirect-location";
const REDIRECT_LOCATION_BYTES_MAX: usize = 2048;

/// The replication status header. In requests and responses, the value `REPLICA` marks an object as a copy
/// from another deployment.
pub const REPLICATION_STATUS: &str = "x-amz-replication-status";
pub const REPLICA: &str = "REPLICA";
/// Replication status of an object that a client wrote in this deployment, as opposed to a replica. Sent only
/// in responses to other deployments.
pub const ORIGINAL: &str = "ORIGINAL";
/// Replication status of an object that has yet to be copied to a target. A status is stored for each target:
/// see [`REPLICATION_TO`].
pub const PENDING: &str = REPLICATION_PENDING;
/// Replication status of an object that has been copied. In the stored status, it may be followed by a colon
/// and the ids that the target assigned to the copies.
pub const COMPLETED: &str = "COMPLETED";
/// Replication status of an object whose replication was abandoned, for example because the target rejected
/// the object or already has a newer change. In the stored status, it may be followed by a colon and the
/// reason.
pub const FAILED: &str = "FAILED";
/// The prefix of this server's own headers. A SigV4 signature must cover these headers, like the `x-amz-`
/// headers.
pub(crate) const OWN_HEADERS: &str = "x-buckets-";
/// The header of a replica that contains the version id of its original in the other deployment. Other S3
/// servers ignore it.
pub const SOURCE_VERSION: &str = buckets_engine::api::REPLICATION_SOURCE;
/// Response header for reads made by replication, sent if a client wrote the object or delete marker in this
/// deployment. It contains the time of the write in Unix milliseconds, a space, and the bucket's
/// [`tie_breaker`].
pub const WRITTEN: &str = "x-buckets-written";
/// Precondition that another deployment's replication sends with a write or a deletion: the key's newest
/// version or delete marker must have this id. `write_condition::with_newest` decides whether the header is
/// checked or ignored.
pub const IF_NEWEST: &str = "x-buckets-if-newest";
/// The value of `x-buckets-if-newest` for a key that has neither a version nor a delete marker.
pub const NO_VERSION: &str = "none";

/// Returns a value that orders buckets, to break the tie between two writes with the same timestamp. It is a
/// hash that hides the bucket id, because anyone who knows the id can choose keys that all land in one
/// partition.
pub fn tie_breaker(bucket: BucketId) -> String {
    let hash = digest(&SHA256, format!("written {bucket}").as_bytes());
    hash.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The header that identifies the version on another server from which `bucketsctl migrate` copied the
/// object. Further copies of the object do not inherit it.
pub const MIGRATED_FROM: &str = buckets_engine::api::MIGRATED_FROM;

/// The header of a version that a batch job has restored to an earlier time. It states for which times the
/// version is the right one. Clients cannot set it, and copies do not inherit it.
pub const RESTORED_FOR: &str = "x-buckets-restored-for";

/// The prefix of user metadata headers.
pub(crate) const USER_METADATA: &str = "x-amz-meta-";

/// The default storage class. It is neither stored nor returned in headers.
const STANDARD: &str = "STANDARD";

const WRITE_OFFSET: &str = "x-amz-write-offset-bytes";

/// The metadata header that makes MinIO extract an uploaded tar archive into separate objects. An upload that
/// sets it to true is rejected unless the archive is extracted, because the client would not notice if only
/// the archive were stored.
pub(crate) const AUTO_EXTRACT: &str = "x-amz-meta-snowball-auto-extract";

/// Returns the headers to store with a new object. `has_class` reports whether the storage class with a given
/// name is available.
pub(crate) fn stored_headers(head: &Head, has_class: impl Fn(&str) -> bool) -> S3Result<ObjectHeaders> {
    let mut headers = ObjectHeaders::new();
    if let Some(class) = head.header(STORAGE_CLASS).filter(|class| *class != STANDARD) {
        if !has_class(class) {
            return Err(Code::InvalidStorageClass.with_detail("StorageClassRequested", class));
        }
        headers.push((STORAGE_CLASS.to_owned(), class.to_owned()));
    }
    let mut metadata_bytes = 0;
    for (name, value) in head.headers() {
        let metadata = name.strip_prefix(USER_METADATA);
        if metadata.is_none() && !STORED_HEADERS.contains(&name) {
            continue;
        }
        // A value that is not UTF-8 is read as Latin-1, because browsers send characters up to U+00FF as
        // single bytes.
        let value = match std::str::from_utf8(value) {
            Ok(value) => Cow::Borrowed(value),
            // A redirect location that is not UTF-8 is rejected. Policies see only UTF-8 values, so such a
            // location would escape their conditions.
            Err(_) if name == REDIRECT_LOCATION => return Err(Code::InvalidRedirectLocation.into()),
            Err(_) => value.iter().copied().map(char::from).collect(),
        };
        if let Some(metadata) = metadata {
            metadata_bytes += metadata.len() + value.len();
            if name == AUTO_EXTRACT && is_true(Some(&value)) {
                return Err(Code::NotImplemented.with_message(
                    "An archive is only extracted with compatibility = \"minio\", and from a single PutObject: use `mc cp \
                     --disable-multipart`, or upload the files separately.",
                ));
            }
        }
        let value = match name {
            "content-encoding" => without_aws_chunked(&value),
            _ => value.into_owned(),
        };
        match headers.iter_mut().find(|(known, _)| known == name) {
            _ if value.is_empty() && metadata.is_none() => {}
            Some((_, known)) => {
                known.push(',');
                known.push_str(&value);
            }
            None => headers.push((name.to_owned(), value)),
        }
    }
    if let Some(location) = header_of(&headers, REDIRECT_LOCATION) {
        let is_valid = ["/", "http://", "https://"].iter().any(|start| location.starts_with(start));
        if !is_valid || location.len() > REDIRECT_LOCATION_BYTES_MAX {
            return Err(Code::InvalidRedirectLocation.into());
        }
    }
    if is_replica(head) {
        headers.push((REPLICATION_STATUS.to_owned(), REPLICA.to_owned()));
        let source = head.header(SOURCE_VERSION);
        headers.extend(source.map(|version| (SOURCE_VERSION.to_owned(), version.to_owned())));
    }
    if let Some(tagging) = head.header_bytes(TAGGING) {
        let tagging = std::str::from_utf8(tagging)
            .map_err(|_| S3Error::invalid_argument("The tags are not UTF-8", TAGGING, ""))?;
        headers.extend(Tags::from_header(tagging)?.to_stored().map(|text| (TAGGING.to_owned(), text)));
    }
    if metadata_bytes > USER_METADATA_BYTES_MAX {
        return Err(S3Error::from(Code::MetadataTooLarge)
            .with_detail("Size", metadata_bytes.to_string())
            .with_detail("MaxSizeAllowed", USER_METADATA_BYTES_MAX.to_string()));
    }
    Ok(headers)
}

/// Returns whether the request comes from another deployment's replication.
pub(crate) fn is_replica(head: &Head) -> bool {
    head.header(REPLICATION_STATUS) == Some(REPLICA)
}

/// Returns an object's replication status, combined over all targets. Returns `None` if the object was never
/// selected for replication.
pub(crate) fn status_of_copies(headers: &ObjectHeaders) -> Option<&'static str> {
    let has = |wanted: &str| {
        headers.iter().any(|(name, status)| status.starts_with(wanted) && name.starts_with(REPLICATION_TO))
    };
    [FAILED, PENDING, COMPLETED].into_iter().find(|status| has(status))
}

/// Returns the offset at which an append begins, or `None` if the request writes a new object.
pub(crate) fn write_offset(head: &Head) -> S3Result<Option<u64>> {
    let parse = |text: &str| {
        let message = "The write offset is not a number.";
        text.parse().map_err(|_| S3Error::invalid_argument(message, WRITE_OFFSET, text))
    };
    // Read the raw bytes, so that a value that is not UTF-8 is an error. If it counted as absent, the body
    // would replace the object.
    let text = head.header_bytes(WRITE_OFFSET).map(String::from_utf8_lossy);
    // Some clients send `false` in this header with every upload, which means that the upload is not an
    // append.
    text.as_deref().filter(|text| !text.eq_ignore_ascii_case("false")).map(parse).transpose()
}

/// Rejects a request with a write offset, because only PutObject can append.
pub(crate) fn refuse_write_offset(head: &Head) -> S3Result<()> {
    match write_offset(head)? {
        Some(_) => Err(S3Error::unsupported_header(WRITE_OFFSET)),
        None => Ok(()),
    }
}

/// Whether the client wants to bypass a retention in governance mode.
pub(crate) fn bypasses_governance(head: &Head) -> bool {
    is_true(head.header("x-amz-bypass-governance-retention"))
}

/// Whether a new bucket gets object lock.
pub(crate) fn enables_object_lock(head: &Head) -> bool {
    is_true(head.header("x-amz-bucket-object-lock-enabled"))
}

/// Returns the value of a header that is stored with an object.
pub fn header_of<'h>(headers: &'h ObjectHeaders, name: &str) -> Option<&'h str> {
    headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// Returns the conventional capitalization of a stored header's name, for responses. HTTP header names are
/// case-insensitive, but some clients recognize only this spelling.
pub(crate) fn usual_spelling(name: &str) -> &str {
    match name {
        "cache-control" => "Cache-Control",
        "content-disposition" => "Content-Disposition",
        "content-encoding" => "Content-Encoding",
        "content-language" => "Content-Language",
        "content-type" => "Content-Type",
        "expires" => "Expires",
        _ => name,
    }
}

/// Capitalizes each word of a header name, turning `x-amz-meta-name` into `X-Amz-Meta-Name`. MinIO's clients
/// expect this spelling.
pub(crate) fn capitalized(name: &str) -> String {
    let mut begins_word = true;
    let capitalize = |character: char| {
        let begins = std::mem::replace(&mut begins_word, character == '-');
        if begins { character.to_ascii_uppercase() } else { character }
    };
    name.chars().map(capitalize).collect()
}

pub(crate) fn storage_class(headers: &ObjectHeaders) -> &str {
    header_of(headers, STORAGE_CLASS).unwrap_or(STANDARD)
}

/// Removes `aws-chunked` from a `Content-Encoding` value, because it is the encoding of the request, not of
/// the object.
fn without_aws_chunked(value: &str) -> String {
    let codings = || value.split(',').map(str::trim);
    let is_of_request = |coding: &&str| coding.eq_ignore_ascii_case("aws-chunked");
    if !codings().any(|coding| is_of_request(&coding)) {
        return value.to_owned();
    }
    codings().filter(|coding| !is_of_request(coding)).collect::<Vec<_>>().join(",")
}

/// Query parameters that override headers of the response.
const OVERRIDES: &[(&str, &str)] = &[
    ("response-cache-control", "cache-control"),
    ("response-content-disposition", "content-disposition"),
    ("response-content-encoding", "content-encoding"),
    ("response-content-language", "content-language"),
    ("response-content-type", "content-type"),
    ("response-expires", "expires"),
];

/// Returns whether the query overrides any response header.
pub(crate) fn has_overrides(target: &Target) -> bool {
    !target.query_is_empty() && OVERRIDES.iter().any(|(parameter, _)| target.has_query(parameter))
}

/// Returns the name and value of the first `response-*` query parameter that S3 does not define.
pub(crate) fn unknown_override(target: &Target) -> Option<(&str, &str)> {
    let is_known = |name: &str| OVERRIDES.iter().any(|(parameter, _)| *parameter == name);
    target.query_pairs().find(|(name, _)| name.starts_with("response-") && !is_known(name))
}

/// Returns the value with which the query overrides the response header `name`, if any.
pub(crate) fn response_override<'a>(target: &'a Target, name: &str) -> Option<&'a str> {
    let (parameter, _) = OVERRIDES.iter().find(|(_, header)| *header == name)?;
    target.query(parameter)
}

/// Returns the query's overrides for those response headers that are not stored with the object.
pub(crate) fn other_overrides<'a>(
    target: &'a Target,
    stored: &'a ObjectHeaders,
) -> impl Iterator<Item = (&'static str, &'a str)> {
    OVERRIDES
        .iter()
        .filter(move |(_, header)| !stored.iter().any(|(name, _)| name == header))
        .filter_map(|(parameter, header)| target.query(parameter).map(|value| (*header, value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored_headers(head: &Head) -> S3Result<ObjectHeaders> {
        super::stored_headers(head, |class| buckets_engine::api::LABELLED_CLASSES.contains(&class))
    }

    fn head(lines: &str) -> Head {
        let mut head = Head::default();
        head.parse(format!("PUT /b/k HTTP/1.1\r\nHost: h\r\n{lines}\r\n").as_bytes()).unwrap();
        head
    }

    #[test]
    fn standard_headers_and_metadata_are_kept() {
        let stored = stored_headers(&head(
            "Content-Type: text/plain\r\nX-Amz-Meta-A: 1\r\nContent-Encoding: aws-chunked, gzip\r\nX-Amz-Date: x\r\n\
             x-amz-meta-a: 2\r\nx-amz-meta-empty:\r\nUser-Agent: me\r\nCache-Control:\r\nx-amz-acl: private\r\n\
             x-amz-storage-class: STANDARD\r\nx-amz-tagging: b+c=d\r\nx-buckets-migrated-from: e\r\n",
        ))
        .unwrap();
        let stored: Vec<_> = stored.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(
            stored,
            [
                ("content-type", "text/plain"),
                ("x-amz-meta-a", "1,2"),
                ("content-encoding", "gzip"),
                ("x-amz-meta-empty", ""),
                ("x-buckets-migrated-from", "e"),
                ("x-amz-tagging", "b%20c=d"),
            ]
        );
        assert!(stored_headers(&head("Content-Encoding: aws-chunked\r\n")).unwrap().is_empty());
    }

    #[test]
    fn unsupported_headers_are_refused() {
        for (line, expected) in [
            ("x-amz-tagging: a=1&a=2", Code::InvalidArgument),
            ("x-amz-website-redirect-location: a", Code::InvalidRedirectLocation),
            ("x-amz-storage-class: GLACIER", Code::InvalidStorageClass),
            ("x-amz-storage-class: standard_ia", Code::InvalidStorageClass),
            ("x-amz-meta-snowball-auto-extract: true", Code::NotImplemented),
        ] {
            let stored = stored_headers(&head(&format!("{line}\r\n")));
            assert_eq!(stored.map_err(|error| error.code), Err(expected), "{line}");
        }
    }

    /// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/replication-status.html>
    #[test]
    fn an_object_is_copied_once_all_targets_have_it() {
        for (statuses, expected) in [
            (vec![], None),
            (vec![PENDING], Some(PENDING)),
            (vec![COMPLETED, PENDING], Some(PENDING)),
            (vec![COMPLETED, COMPLETED], Some(COMPLETED)),
            (vec![PENDING, FAILED, COMPLETED], Some(FAILED)),
        ] {
            let mut headers: ObjectHeaders = vec![("x-amz-meta-a".to_owned(), FAILED.to_owned())];
            for (target, status) in statuses.iter().enumerate() {
                headers.push((format!("{REPLICATION_TO}{target}"), (*status).to_owned()));
            }
            assert_eq!(status_of_copies(&headers), expected, "{statuses:?}");
        }
    }

    #[test]
    fn values_may_be_latin_1() {
        let mut latin = Head::default();
        latin.parse(b"PUT /b/k HTTP/1.1\r\nHost: h\r\nContent-Disposition: M\xfcller\r\n\r\n").unwrap();
        for head in [latin, head("Content-Disposition: M\u{fc}ller\r\n")] {
            assert_eq!(
                stored_headers(&head).unwrap(),
                [("content-disposition".into(), "M\u{fc}ller".into())]
            );
        }
        let mut redirect = Head::default();
        let lines = b"PUT /b/k HTTP/1.1\r\nHost: h\r\nx-amz-website-redirect-location: http://a/\xff\r\n\r\n";
        redirect.parse(lines).unwrap();
        let refused = stored_headers(&redirect).map_err(|error| error.code);
        assert_eq!(refused, Err(Code::InvalidRedirectLocation));
    }

    #[test]
    fn metadata_is_limited() {
        let line = |bytes: usize| format!("x-amz-meta-a: {}\r\n", "v".repeat(bytes));
        assert!(stored_headers(&head(&line(USER_METADATA_BYTES_MAX - 1))).is_ok());
        let error = stored_headers(&head(&line(USER_METADATA_BYTES_MAX))).unwrap_err();
        assert_eq!(error.code, Code::MetadataTooLarge);
    }

    #[test]
    fn tags_that_are_not_utf_8_are_not_dropped() {
        let mut head = Head::default();
        head.parse(b"PUT /b/k HTTP/1.1\r\nHost: h\r\nx-amz-tagging: class=secret&by=Zo\xeb\r\n\r\n").unwrap();
        assert_eq!(stored_headers(&head).map_err(|error| error.code), Err(Code::InvalidArgument));
    }
}
