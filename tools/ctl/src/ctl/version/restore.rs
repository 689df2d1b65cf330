//! Makes an old version of an object the current one, by copying it on the server.

use crate::ctl::copy_headers::{Headers, RETENTION, borrowed, is_metadata, retained_until, tagging};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, Response, S3Connection, S3Request};
use buckets_client_protocol::{PartList, element};
use jiff::Timestamp;

/// The largest object that a single CopyObject request can copy, as in AWS.
const COPY_BYTES_MAX: u64 = 5 << 30;
const PART_BYTES: u64 = 1 << 30;
const PART_BYTES_MIN: u64 = 5 << 20;
const PARTS_MAX: u64 = 10_000;

/// Headers that a server-side copy does not inherit, so the copy request has to repeat them.
const KEPT_HEADERS: [&str; 8] = [
    "x-amz-object-lock-legal-hold",
    RETENTION[0],
    RETENTION[1],
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
];

/// A version to copy.
struct Original<'a> {
    /// `/BUCKET/KEY`, escaped.
    path: &'a str,
    version: &'a str,
    /// The value of the `x-amz-copy-source` header that identifies this version.
    source: &'a str,
}

pub(super) fn restore(
    client: &AdminClient,
    bucket: &str,
    key: &str,
    version: &str,
) -> Result<(), AdminClientError> {
    let path = escape_path(&format!("/{bucket}/{key}"));
    let source = format!("{path}?versionId={}", escape_path(version));
    let query = [("versionId", version)];
    let head = S3Request { method: "HEAD", path: &path, query: &query, ..S3Request::default() };
    let mut headers = match S3Connection::new(client).exchange(&head) {
        // A failed HEAD is ignored, because the copy request will fail too, and its response contains the
        // reason.
        Err(AdminClientError::Refused { status: 400..=404, .. }) => Headers::new(),
        found => {
            let found = found?;
            let original = Original { path: &path, version, source: &source };
            let headers = kept_headers(client, bucket, &found)?;
            if found.length > COPY_BYTES_MAX {
                return copy_in_parts(client, &original, &found, headers);
            }
            headers
        }
    };
    headers.push(("x-amz-copy-source".to_owned(), source));
    client.send_long("PUT", &path, &[], &borrowed(&headers), b"").map(drop)
}

/// Returns the headers that give a copy the same encryption, storage class, redirect location and Object Lock
/// as the original version. The original's retention is kept only if it ends later than the bucket's default
/// retention would for a new version.
fn kept_headers(client: &AdminClient, bucket: &str, found: &Response) -> Result<Headers, AdminClientError> {
    let keeps_retention = match retained_until(found) {
        Some(until) => until > protected_by_default(client, bucket)?,
        None => false,
    };
    let is_kept =
        |name: &str| KEPT_HEADERS.contains(&name) && (keeps_retention || !RETENTION.contains(&name));
    Ok(found.headers.iter().filter(|(name, _)| is_kept(name)).cloned().collect())
}

/// Returns the Unix milliseconds until which the bucket's default retention would protect a new version.
/// Returns the current time if there is no default retention, or if the caller may not read the setting.
fn protected_by_default(client: &AdminClient, bucket: &str) -> Result<i64, AdminClientError> {
    let path = escape_path(&format!("/{bucket}"));
    let lock = match client.send("GET", &path, &[("object-lock", "")], b"") {
        Err(AdminClientError::Refused { status: 403 | 404, .. }) => Vec::new(),
        lock => lock?,
    };
    let count = |unit: &str| element(&lock, unit).and_then(|count| count.parse::<i64>().ok());
    let days = count("Days").or_else(|| count("Years").map(|years| 365 * years));
    Ok(Timestamp::now().as_millisecond() + days.unwrap_or(0) * 86_400_000)
}

/// Copies a large version with a multipart upload. `headers` are the copy's headers other than its metadata
/// and tags.
fn copy_in_parts(
    client: &AdminClient,
    original: &Original<'_>,
    found: &Response,
    mut headers: Headers,
) -> Result<(), AdminClientError> {
    let Original { path, version, .. } = *original;
    // Unlike CopyObject, a multipart upload inherits no metadata or tags, so they are sent explicitly.
    headers.extend(found.headers.iter().filter(|(name, _)| is_metadata(name)).cloned());
    headers.extend(tagging(client, path, &[("versionId", version)], found)?);
    let query = [("uploads", "")];
    let headers = borrowed(&headers);
    let create = S3Request { method: "POST", path, query: &query, headers: &headers, ..S3Request::default() };
    let created = S3Connection::new(client).exchange(&create)?;
    let id = element(&created.body, "UploadId");
    let id = id.ok_or_else(|| client.answer("it does not name the new upload".to_owned()))?;
    let query = [("uploadId", id.as_str())];
    let copied = copy_parts(client, original, found, &id)
        .and_then(|parts| client.send_long("POST", path, &query, &[], parts.document().as_bytes()));
    if copied.is_err() {
        // Aborts the multipart upload. A failure of the abort is ignored, because by default the server
        // removes incomplete uploads after 7 days.
        drop(client.send("DELETE", path, &query, b""));
    }
    copied.map(drop)
}

/// Returns the end offset of each part of the copy. The original's part boundaries are used where possible,
/// because the server can then share the parts of an unencrypted original instead of copying their bytes.
fn ends_of_parts(
    client: &AdminClient,
    original: &Original<'_>,
    found: &Response,
) -> Result<Vec<u64>, AdminClientError> {
    let count =
        found.header("etag").and_then(|etag| etag.trim_matches('"').rsplit_once('-')?.1.parse::<u64>().ok());
    let mut connection = S3Connection::new(client);
    let mut ends = Vec::new();
    let mut end = 0;
    for number in 1..=count.unwrap_or(0) {
        let query = [("partNumber", &*number.to_string()), ("versionId", original.version)];
        let head = S3Request { method: "HEAD", path: original.path, query: &query, ..S3Request::default() };
        let length = connection.exchange(&head)?.length;
        end += length;
        ends.push(end);
        if end == found.length {
            return Ok(ends);
        }
        // Appending to an object can create parts that are too small for a multipart upload. The original's
        // boundaries cannot be used in that case, so new ones are chosen below.
        if length < PART_BYTES_MIN {
            break;
        }
    }
    let part_bytes = PART_BYTES.max(found.length.div_ceil(PARTS_MAX));
    Ok((1..=found.length.div_ceil(part_bytes)).map(|number| found.length.min(number * part_bytes)).collect())
}

/// Copies all parts into the upload `id`, and returns the part list for CompleteMultipartUpload.
fn copy_parts(
    client: &AdminClient,
    original: &Original<'_>,
    found: &Response,
    id: &str,
) -> Result<PartList, AdminClientError> {
    let mut parts = PartList::default();
    let mut start = 0;
    for (end, number) in ends_of_parts(client, original, found)?.into_iter().zip(1u32..) {
        let range = format!("bytes={start}-{}", end - 1);
        let number = number.to_string();
        start = end;
        let headers = [
            ("x-amz-copy-source", original.source),
            ("x-amz-copy-source-if-match", found.header("etag").unwrap_or_default()),
            ("x-amz-copy-source-range", range.as_str()),
        ];
        let query = [("partNumber", number.as_str()), ("uploadId", id)];
        let copied = client.send_long("PUT", original.path, &query, &headers, b"")?;
        let etag = element(&copied, "ETag");
        let etag = etag.ok_or_else(|| client.answer("it does not name the ETag of a part".to_owned()))?;
        parts.push(&etag);
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::{ok, serve};
    use buckets_tools_node::keys::credentials::Credentials;

    #[test]
    fn a_version_too_large_for_one_request_is_copied_in_parts() {
        let head = "HTTP/1.1 200 OK\r\ncontent-length: 5368709121\r\netag: \"e\"\r\ncontent-type: text/plain\r\n\
                    x-amz-meta-a: 1\r\nx-amz-storage-class: STANDARD_IA\r\nx-amz-tagging-count: 1\r\nx-other: 1\r\n\r\n";
        let mut answers = vec![
            head.to_owned(),
            ok("<Tagging><TagSet><Tag><Key>t</Key><Value>2</Value></Tag></TagSet></Tagging>"),
            ok("<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>"),
        ];
        let part = ok("<CopyPartResult><ETag>&quot;p&quot;</ETag></CopyPartResult>");
        answers.extend(std::iter::repeat_n(part, 6));
        answers.push(ok("<CompleteMultipartUploadResult/>"));
        let (endpoint, requests) = serve(answers);
        let credentials = Credentials { access_key: "root".to_owned(), secret_key: "secret".to_owned() };
        let client = AdminClient::new(&endpoint, credentials, "us-east-1").unwrap();
        restore(&client, "b", "k", "v").unwrap();
        let requests: Vec<String> = requests.try_iter().collect();
        let has = |request: usize, line: &str| assert!(requests[request].contains(line), "{requests:#?}");
        has(2, "POST /b/k?uploads= ");
        for kept in ["content-type: text/plain", "x-amz-meta-a: 1", "x-amz-storage-class: STANDARD_IA"] {
            has(2, &format!("\r\n{kept}\r\n"));
        }
        has(2, "\r\nx-amz-tagging: t=2\r\n");
        assert!(!requests[2].contains("x-other"));
        has(3, "PUT /b/k?partNumber=1&uploadId=u ");
        has(3, "\r\nx-amz-copy-source: /b/k?versionId=v\r\n");
        has(3, "\r\nx-amz-copy-source-range: bytes=0-1073741823\r\n");
        has(8, "\r\nx-amz-copy-source-range: bytes=5368709120-5368709120\r\n");
        has(9, "<Part><PartNumber>6</PartNumber><ETag>\"p\"</ETag></Part></CompleteMultipartUpload>");
    }
}
