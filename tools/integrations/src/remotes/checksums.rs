//! Checksums in the requests to a remote store, and in its responses.

use super::transport::Response;
use buckets_client_protocol::Element;
use buckets_client_protocol::listing::Entry;
use buckets_engine::api::{Checksum, ChecksumAlgorithm, ChecksumKind};
use buckets_s3_core::protocol::s3::checksum::{ALL, decode, encode, kind_name, names};

pub(super) const ALGORITHM: &str = "x-amz-checksum-algorithm";
/// The header that requests an object's checksum in the response.
pub(super) const ENABLED: (&str, &str) = ("x-amz-checksum-mode", "ENABLED");

/// Parses a checksum. A composite checksum ends with the number of parts, and is ignored unless the ETag in
/// `token` ends with the same number. This check is needed because MinIO keeps the source's composite
/// checksum in a copy that has no parts.
fn parse(algorithm: ChecksumAlgorithm, text: &str, token: &str) -> Option<Checksum> {
    let (value, kind) = match text.split_once('-') {
        None => (text, ChecksumKind::FullObject),
        Some((value, parts)) if token.split_once('-')?.1 == parts => (value, ChecksumKind::Composite),
        Some(_) => return None,
    };
    Some(Checksum { algorithm, kind, value: decode(algorithm, value)? })
}

pub(super) fn in_headers(response: &Response) -> Option<Checksum> {
    let token = response.token().ok()?;
    ALL.iter().find_map(|names| parse(names.algorithm, response.header(names.header)?, &token))
}

/// Returns the checksum in an XML element. `token` is the object's ETag.
pub(super) fn in_element(element: &Element, token: &str) -> Option<Checksum> {
    ALL.iter().find_map(|names| parse(names.algorithm, element.text_of(names.element)?, token))
}

/// Returns the algorithm and the kind of an object's checksum, as reported in a listing.
pub(super) fn listed_type(object: &Entry) -> Option<(ChecksumAlgorithm, ChecksumKind)> {
    let algorithm =
        ALL.iter().find(|names| object.checksum_algorithm.as_deref() == Some(names.name))?.algorithm;
    let mut kinds = [ChecksumKind::FullObject, ChecksumKind::Composite].into_iter();
    Some((algorithm, kinds.find(|kind| object.checksum_type.as_deref() == Some(kind_name(*kind)))?))
}

/// The name and the text of the XML element for a checksum.
pub(super) fn to_element(checksum: &Checksum) -> (&'static str, String) {
    (names(checksum.algorithm).element, encode(&checksum.value))
}
