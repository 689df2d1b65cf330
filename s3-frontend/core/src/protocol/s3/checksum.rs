//! `x-amz-checksum-*` and `Content-MD5` in requests and responses. The engine computes the checksums of
//! objects. This module computes checksums only of bodies that are held in memory, such as XML documents and
//! uploaded tar archives.

use crate::protocol::http::head::Head;
use crate::protocol::s3::error::{Cause, Code, S3Error, S3Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_engine::api::{Checksum, ChecksumAlgorithm, ChecksumKind, ChecksumRequest};
use buckets_engine::digest::ChecksumHasher;
use md5::{Digest, Md5};

/// Number of bytes of a document that are hashed before yielding to other tasks. Hashing them takes about 100
/// µs.
const HASH_SLICE_BYTES: usize = 64 << 10;

pub struct Names {
    pub algorithm: ChecksumAlgorithm,
    /// The algorithm's name in `x-amz-checksum-algorithm` and in XML values.
    pub name: &'static str,
    /// The header that carries a checksum of this algorithm.
    pub header: &'static str,
    /// The XML element that carries a checksum of this algorithm.
    pub element: &'static str,
}

/// The names of all checksum algorithms.
pub const ALL: &[Names] = &[
    Names {
        algorithm: ChecksumAlgorithm::Crc32,
        name: "CRC32",
        header: "x-amz-checksum-crc32",
        element: "ChecksumCRC32",
    },
    Names {
        algorithm: ChecksumAlgorithm::Crc32c,
        name: "CRC32C",
        header: "x-amz-checksum-crc32c",
        element: "ChecksumCRC32C",
    },
    Names {
        algorithm: ChecksumAlgorithm::Crc64Nvme,
        name: "CRC64NVME",
        header: "x-amz-checksum-crc64nvme",
        element: "ChecksumCRC64NVME",
    },
    Names {
        algorithm: ChecksumAlgorithm::Sha1,
        name: "SHA1",
        header: "x-amz-checksum-sha1",
        element: "ChecksumSHA1",
    },
    Names {
        algorithm: ChecksumAlgorithm::Sha256,
        name: "SHA256",
        header: "x-amz-checksum-sha256",
        element: "ChecksumSHA256",
    },
    Names {
        algorithm: ChecksumAlgorithm::Sha512,
        name: "SHA512",
        header: "x-amz-checksum-sha512",
        element: "ChecksumSHA512",
    },
    Names {
        algorithm: ChecksumAlgorithm::Md5,
        name: "MD5",
        header: "x-amz-checksum-md5",
        element: "ChecksumMD5",
    },
    Names {
        algorithm: ChecksumAlgorithm::Xxhash64,
        name: "XXHASH64",
        header: "x-amz-checksum-xxhash64",
        element: "ChecksumXXHASH64",
    },
    Names {
        algorithm: ChecksumAlgorithm::Xxhash3,
        name: "XXHASH3",
        header: "x-amz-checksum-xxhash3",
        element: "ChecksumXXHASH3",
    },
    Names {
        algorithm: ChecksumAlgorithm::Xxhash128,
        name: "XXHASH128",
        header: "x-amz-checksum-xxhash128",
        element: "ChecksumXXHASH128",
    },
];

pub fn names(algorithm: ChecksumAlgorithm) -> &'static Names {
    match algorithm {
        ChecksumAlgorithm::Crc32 => &ALL[0],
        ChecksumAlgorithm::Crc32c => &ALL[1],
        ChecksumAlgorithm::Crc64Nvme => &ALL[2],
        ChecksumAlgorithm::Sha1 => &ALL[3],
        ChecksumAlgorithm::Sha256 => &ALL[4],
        ChecksumAlgorithm::Sha512 => &ALL[5],
        ChecksumAlgorithm::Md5 => &ALL[6],
        ChecksumAlgorithm::Xxhash64 => &ALL[7],
        ChecksumAlgorithm::Xxhash3 => &ALL[8],
        ChecksumAlgorithm::Xxhash128 => &ALL[9],
    }
}

pub fn kind_name(kind: ChecksumKind) -> &'static str {
    match kind {
        ChecksumKind::FullObject => "FULL_OBJECT",
        ChecksumKind::Composite => "COMPOSITE",
    }
}

/// The algorithm that an upload's `x-amz-checksum-algorithm` names.
pub(crate) fn algorithm_named(name: &str) -> S3Result<ChecksumAlgorithm> {
    ALL.iter().find(|names| names.name.eq_ignore_ascii_case(name)).map(|names| names.algorithm).ok_or_else(|| {
        Code::InvalidRequest.with_message("Checksum algorithm provided is unsupported. Please try again with any of the valid types: [CRC32, CRC32C, CRC64NVME, MD5, SHA1, SHA256, SHA512, XXHASH128, XXHASH3, XXHASH64]")
    })
}

/// Formats a checksum for clients: in base64, followed by `-` and the number of parts if the checksum is
/// composite.
pub fn to_text(checksum: &Checksum, parts: usize) -> String {
    let mut text = encode(&checksum.value);
    if checksum.kind == ChecksumKind::Composite {
        text.push_str(&format!("-{parts}"));
    }
    text
}

/// Encodes a checksum value in base64.
pub fn encode(value: &[u8]) -> String {
    BASE64.encode(value)
}

/// Decodes a base64 checksum from a client. Returns `None` if the text is not a valid checksum for
/// `algorithm`.
pub fn decode(algorithm: ChecksumAlgorithm, text: &str) -> Option<Vec<u8>> {
    let value = BASE64.decode(text.trim()).ok()?;
    (value.len() == algorithm.value_bytes()).then_some(value)
}

/// Returns the checksum in a request's headers. See [`signed_in_url`] for a checksum in the query.
pub(crate) fn header_value(head: &Head) -> S3Result<Option<(ChecksumAlgorithm, Vec<u8>)>> {
    let mut found = None;
    for names in ALL {
        let Some(text) = head.sent_header(names.header) else { continue };
        if found.is_some() {
            return Err(Code::InvalidRequest.with_message(
                "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
            ));
        }
        let value = decode(names.algorithm, text).ok_or_else(|| invalid_value(names))?;
        found = Some((names.algorithm, value));
    }
    // Reject a checksum with an unknown algorithm instead of ignoring it, because the client relies on its
    // verification.
    if found.is_none() && head.sent_headers().any(|(name, _)| has_value(name)) {
        return Err(Code::InvalidRequest
            .with_message("The algorithm type you specified in x-amz-checksum- header is invalid."));
    }
    Ok(found)
}

/// Returns the checksum in the query of a presigned URL, unless it is the checksum of an empty body. SDKs put
/// that value there by themselves, because they do not have the body when they sign.
fn signed_in_url(head: &Head) -> S3Result<Option<(ChecksumAlgorithm, Vec<u8>)>> {
    for names in ALL {
        let Some(text) = head.header(names.header) else { continue };
        let value = decode(names.algorithm, text).ok_or_else(|| invalid_value(names))?;
        if value != ChecksumHasher::new(names.algorithm).finish() {
            return Ok(Some((names.algorithm, value)));
        }
    }
    Ok(None)
}

/// Returns whether the header called `name` carries a checksum value, even of an unknown algorithm.
fn has_value(name: &str) -> bool {
    let algorithm = name.strip_prefix("x-amz-checksum-");
    algorithm.is_some_and(|algorithm| !["algorithm", "mode", "type"].contains(&algorithm))
}

/// Returns the checksum that a CompleteMultipartUpload request gives for the assembled object. A composite
/// checksum ends with `-` and the number of parts, which must equal `parts`.
pub(crate) fn for_completed_upload(
    head: &Head,
    parts: usize,
) -> S3Result<Option<(ChecksumAlgorithm, Vec<u8>)>> {
    for names in ALL {
        let Some((text, count)) = head.sent_header(names.header).and_then(|text| text.rsplit_once('-'))
        else {
            continue;
        };
        let value = if count.parse() == Ok(parts) { decode(names.algorithm, text) } else { None };
        return value.map(|value| Some((names.algorithm, value))).ok_or_else(|| invalid_value(names));
    }
    header_value(head)
}

fn invalid_value(names: &Names) -> S3Error {
    Code::InvalidRequest
        .with_message(format!("Value for {} header is invalid.", names.header))
        .caused_by(Cause::InvalidChecksum)
}

/// The checksum to verify over an uploaded body. Its value comes in a header or in a trailer.
pub(crate) fn for_upload(head: &Head) -> S3Result<Option<ChecksumRequest>> {
    let in_header = match header_value(head)? {
        None => signed_in_url(head)?,
        sent => sent,
    };
    let in_trailer = match head.header("x-amz-trailer") {
        Some(names) => Some(trailer_algorithm(names)?),
        None => None,
    };
    match (in_header, in_trailer.flatten()) {
        (Some(_), Some(_)) => Err(Code::InvalidRequest.with_message(
            "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
        )),
        (Some((algorithm, value)), None) => Ok(Some(ChecksumRequest { algorithm, expected: Some(value) })),
        (None, Some(algorithm)) => Ok(Some(ChecksumRequest { algorithm, expected: None })),
        (None, None) => refuse_missing(head).map(|()| None),
    }
}

/// Like `for_upload`, but for a new object also accepts an algorithm without a value. MinIO's Go SDK sends
/// only the algorithm, as it would for a copy, and expects the server to compute the checksum.
pub(crate) fn for_new_object(head: &Head) -> S3Result<Option<ChecksumRequest>> {
    match (for_upload(head)?, head.sent_header("x-amz-checksum-algorithm")) {
        (None, Some(name)) => Ok(Some(ChecksumRequest { algorithm: algorithm_named(name)?, expected: None })),
        (with_value, _) => Ok(with_value),
    }
}

/// Called for a request without a checksum. Fails if `x-amz-sdk-checksum-algorithm` announced one.
fn refuse_missing(head: &Head) -> S3Result<()> {
    match head.sent_header("x-amz-sdk-checksum-algorithm") {
        Some(_) => Err(Code::InvalidRequest.with_message(
            "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer headers were found.",
        )),
        None => Ok(()),
    }
}

fn trailer_algorithm(trailer: &str) -> S3Result<Option<ChecksumAlgorithm>> {
    let mut found = None;
    for name in trailer.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let known = ALL.iter().find(|names| names.header.eq_ignore_ascii_case(name));
        match known {
            Some(names) if found.is_none() => found = Some(names.algorithm),
            _ => {
                return Err(Code::InvalidRequest
                    .with_message("The value specified in the x-amz-trailer header is not supported"));
            }
        }
    }
    Ok(found)
}

/// Parses the `Content-MD5` header.
pub(crate) fn content_md5(head: &Head) -> S3Result<Option<[u8; 16]>> {
    let Some(text) = head.header_bytes("content-md5") else { return Ok(None) };
    let value = BASE64.decode(text).ok().and_then(|value| <[u8; 16]>::try_from(value).ok());
    value
        .map(Some)
        .ok_or_else(|| Code::InvalidDigest.with_detail("Content-MD5", String::from_utf8_lossy(text)))
}

/// The `Content-MD5` of a short document.
pub fn md5_text(document: &[u8]) -> String {
    BASE64.encode(Md5::digest(document))
}

/// Checks a document against its `Content-MD5`. `pause` lets other tasks run.
pub(crate) async fn check_md5(head: &Head, document: &[u8], pause: impl AsyncFn()) -> S3Result<()> {
    match content_md5(head)? {
        Some(expected) if compute(ChecksumAlgorithm::Md5, document, pause).await != expected => {
            Err(Code::BadDigest.with_message("The Content-MD5 you specified did not match what we received."))
        }
        _ => Ok(()),
    }
}

/// Checks a document against the checksum in its headers or its trailer. `pause` lets other tasks run.
pub(crate) async fn check_document(
    head: &Head,
    trailing: Option<(ChecksumAlgorithm, Vec<u8>)>,
    document: &[u8],
    pause: impl AsyncFn(),
) -> S3Result<()> {
    match header_value(head)?.or(trailing) {
        Some((algorithm, expected)) if compute(algorithm, document, pause).await != expected => {
            Err(mismatch(algorithm))
        }
        Some(_) => Ok(()),
        // Some servers support only `Content-MD5`, so their users configure SDKs to send it instead of the
        // announced checksum. `check_md5` verifies it.
        None if head.header_bytes("content-md5").is_some() => Ok(()),
        None => refuse_missing(head),
    }
}

/// The error for a body that does not match its checksum.
pub(crate) fn mismatch(algorithm: ChecksumAlgorithm) -> S3Error {
    Code::BadDigest
        .with_message(format!(
            "The {} you specified did not match the calculated checksum.",
            names(algorithm).name
        ))
        .caused_by(Cause::WrongChecksum)
}

pub(crate) async fn compute(algorithm: ChecksumAlgorithm, data: &[u8], pause: impl AsyncFn()) -> Vec<u8> {
    let mut hasher = ChecksumHasher::new(algorithm);
    for slice in data.chunks(HASH_SLICE_BYTES) {
        hasher.update(slice);
        pause().await;
    }
    hasher.finish()
}

/// Parses the `x-amz-checksum-type` header.
pub(crate) fn requested_kind(head: &Head) -> S3Result<Option<ChecksumKind>> {
    let Some(name) = head.header("x-amz-checksum-type") else { return Ok(None) };
    let mut kinds = [ChecksumKind::FullObject, ChecksumKind::Composite].into_iter();
    let kind = kinds.find(|kind| name.eq_ignore_ascii_case(kind_name(*kind)));
    let invalid = || Code::InvalidRequest.with_message("Value for x-amz-checksum-type header is invalid.");
    kind.map(Some).ok_or_else(invalid)
}

/// Returns the checksum algorithm and checksum type that a CreateMultipartUpload requests.
pub(crate) fn for_multipart_upload(head: &Head) -> S3Result<Option<(ChecksumAlgorithm, ChecksumKind)>> {
    let kind = requested_kind(head)?;
    let Some(name) = head.header("x-amz-checksum-algorithm") else {
        return match kind {
            None => Ok(None),
            Some(_) => Err(Code::InvalidRequest.with_message(
                "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.",
            )),
        };
    };
    let algorithm = algorithm_named(name)?;
    let kinds: &[ChecksumKind] = match algorithm {
        ChecksumAlgorithm::Crc64Nvme => &[ChecksumKind::FullObject],
        ChecksumAlgorithm::Crc32 | ChecksumAlgorithm::Crc32c => {
            &[ChecksumKind::Composite, ChecksumKind::FullObject]
        }
        // With the other algorithms, the checksums of the parts cannot be combined into a full-object
        // checksum.
        _ => &[ChecksumKind::Composite],
    };
    match kind {
        None => Ok(Some((algorithm, kinds[0]))),
        Some(kind) if kinds.contains(&kind) => Ok(Some((algorithm, kind))),
        Some(kind) => Err(Code::InvalidRequest.with_message(format!(
            "The {} checksum type cannot be used with the {} checksum algorithm.",
            kind_name(kind),
            name.to_ascii_lowercase()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn sum(algorithm: ChecksumAlgorithm, data: &[u8]) -> Vec<u8> {
        compute(algorithm, data, async || {}).now_or_never().unwrap()
    }

    fn head(lines: &str) -> Head {
        let mut head = Head::default();
        head.parse(format!("PUT /b/k HTTP/1.1\r\nHost: h\r\n{lines}\r\n").as_bytes()).unwrap();
        head
    }

    #[test]
    fn every_algorithm_is_in_its_place_and_sums_the_check_string() {
        for names_of in ALL {
            assert_eq!(names(names_of.algorithm).name, names_of.name);
            assert_eq!(algorithm_named(&names_of.name.to_ascii_lowercase()), Ok(names_of.algorithm));
            assert_eq!(sum(names_of.algorithm, b"123456789").len(), names_of.algorithm.value_bytes());
        }
        for (algorithm, expected) in [
            (ChecksumAlgorithm::Crc32, "y/Q5Jg=="),
            (ChecksumAlgorithm::Crc32c, "4waSgw=="),
            (ChecksumAlgorithm::Crc64Nvme, "rosUhgp5mIg="),
            (ChecksumAlgorithm::Sha1, "98O8HYCOBHMq32eZZczDTKeuNEE="),
            (ChecksumAlgorithm::Sha256, "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU="),
        ] {
            let value = sum(algorithm, b"123456789");
            assert_eq!(decode(algorithm, expected).as_ref(), Some(&value));
            assert_eq!(to_text(&Checksum { algorithm, kind: ChecksumKind::FullObject, value }, 1), expected);
        }
    }

    #[test]
    fn a_composite_checksum_shows_its_parts() {
        let checksum = Checksum {
            algorithm: ChecksumAlgorithm::Crc32,
            kind: ChecksumKind::Composite,
            value: vec![0; 4],
        };
        assert_eq!(to_text(&checksum, 3), "AAAAAA==-3");
    }

    #[test]
    fn an_upload_says_how_it_is_summed() {
        let with_value =
            |algorithm, value: &[u8]| Ok(Some(ChecksumRequest { algorithm, expected: Some(value.to_vec()) }));
        let in_trailer = |algorithm| Ok(Some(ChecksumRequest { algorithm, expected: None }));
        for (lines, expected) in [
            ("", Ok(None)),
            ("x-amz-checksum-crc32: AAAAAA==\r\n", with_value(ChecksumAlgorithm::Crc32, &[0; 4])),
            ("x-amz-trailer: x-amz-checksum-crc32c\r\n", in_trailer(ChecksumAlgorithm::Crc32c)),
            ("x-amz-checksum-crc32: AAAA\r\n", Err(Code::InvalidRequest)),
            ("x-amz-checksum-crc32: ?\r\n", Err(Code::InvalidRequest)),
            ("x-amz-checksum-crc16: AAA=\r\n", Err(Code::InvalidRequest)),
            ("x-amz-checksum-type: FULL_OBJECT\r\n", Ok(None)),
            ("x-amz-trailer: x-amz-meta-a\r\n", Err(Code::InvalidRequest)),
            ("x-amz-sdk-checksum-algorithm: CRC32\r\n", Err(Code::InvalidRequest)),
            (
                "x-amz-checksum-crc32: AAAAAA==\r\nx-amz-checksum-crc32c: AAAAAA==\r\n",
                Err(Code::InvalidRequest),
            ),
            (
                "x-amz-checksum-crc32: AAAAAA==\r\nx-amz-trailer: x-amz-checksum-crc32\r\n",
                Err(Code::InvalidRequest),
            ),
        ] {
            assert_eq!(for_upload(&head(lines)).map_err(|error| error.code), expected, "{lines}");
        }
    }

    #[test]
    fn the_checksum_of_a_completed_object_may_be_one_over_its_parts() {
        let crc = Ok(Some((ChecksumAlgorithm::Crc32, vec![0; 4])));
        for (value, expected) in [
            ("AAAAAA==-3", crc.clone()),
            ("AAAAAA==", crc),
            ("AAAAAA==-2", Err(Code::InvalidRequest)),
            ("AAAA-3", Err(Code::InvalidRequest)),
        ] {
            let head = head(&format!("x-amz-checksum-crc32: {value}\r\n"));
            assert_eq!(for_completed_upload(&head, 3).map_err(|error| error.code), expected, "{value}");
        }
    }

    #[test]
    fn a_multipart_upload_chooses_algorithm_and_kind_that_fit() {
        use ChecksumAlgorithm::{Crc32, Crc64Nvme, Sha256};
        for (algorithm, kind, expected) in [
            ("", "", Ok(None)),
            ("CRC32", "", Ok(Some((Crc32, ChecksumKind::Composite)))),
            ("CRC32", "FULL_OBJECT", Ok(Some((Crc32, ChecksumKind::FullObject)))),
            ("CRC64NVME", "", Ok(Some((Crc64Nvme, ChecksumKind::FullObject)))),
            ("SHA256", "COMPOSITE", Ok(Some((Sha256, ChecksumKind::Composite)))),
            ("CRC64NVME", "COMPOSITE", Err(Code::InvalidRequest)),
            ("SHA256", "FULL_OBJECT", Err(Code::InvalidRequest)),
            ("MD5", "", Ok(Some((ChecksumAlgorithm::Md5, ChecksumKind::Composite)))),
            ("CRC16", "", Err(Code::InvalidRequest)),
            ("CRC32", "HALF", Err(Code::InvalidRequest)),
            ("", "COMPOSITE", Err(Code::InvalidRequest)),
        ] {
            let line = |name: &str, value: &str| {
                if value.is_empty() { String::new() } else { format!("{name}: {value}\r\n") }
            };
            let lines = line("x-amz-checksum-algorithm", algorithm) + &line("x-amz-checksum-type", kind);
            assert_eq!(for_multipart_upload(&head(&lines)).map_err(|error| error.code), expected, "{lines}");
        }
    }

    #[test]
    fn documents_are_checked_against_what_their_headers_say() {
        let md5 = |lines: &str, document: &[u8]| {
            let checked = check_md5(&head(lines), document, async || {}).now_or_never().unwrap();
            checked.map_err(|error| error.code)
        };
        assert_eq!(md5("Content-MD5: JfnnlDI7RTiF9RgfG2JNCw==\r\n", b"123456789"), Ok(()));
        assert_eq!(md5("Content-MD5: JfnnlDI7RTiF9RgfG2JNCw==\r\n", b"12345678"), Err(Code::BadDigest));
        assert_eq!(md5("Content-MD5: JfnnlDI7RTiF9RgfG2JN\r\n", b""), Err(Code::InvalidDigest));
        let checksum = |lines: &str, trailing, document: &[u8]| {
            let checked = check_document(&head(lines), trailing, document, async || {}).now_or_never();
            checked.unwrap().map_err(|error| error.code)
        };
        assert_eq!(checksum("x-amz-checksum-crc32: y/Q5Jg==\r\n", None, b"123456789"), Ok(()));
        assert_eq!(checksum("x-amz-checksum-crc32: y/Q5Jg==\r\n", None, b"12345678"), Err(Code::BadDigest));
        let trailing = Some((ChecksumAlgorithm::Crc32, vec![0; 4]));
        assert_eq!(checksum("", trailing, b"1"), Err(Code::BadDigest));
        let announced = "x-amz-sdk-checksum-algorithm: CRC32\r\n";
        assert_eq!(checksum(announced, None, b"1"), Err(Code::InvalidRequest));
        let with_md5 = format!("{announced}Content-MD5: xMpCOKC5I4INzFCab3WEmw==\r\n");
        assert_eq!(checksum(&with_md5, None, b"1"), Ok(()));
    }
}
