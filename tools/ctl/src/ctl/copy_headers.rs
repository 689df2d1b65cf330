//! Request headers that carry the metadata, tags and retention of an object over to its copy.

use buckets_client::sigv4::escape;
use buckets_client::{AdminClient, AdminClientError, Response};
use buckets_client_protocol::Element;
use buckets_text::date::parse_rfc3339;

pub(super) type Headers = Vec<(String, String)>;

/// The headers for the Object Lock mode and for the date until which the object is retained.
pub(super) const RETENTION: [&str; 2] = ["x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date"];

/// The headers that are object metadata, apart from user-defined metadata (`x-amz-meta-*`).
const METADATA: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

pub(super) fn is_metadata(name: &str) -> bool {
    METADATA.contains(&name) || name.starts_with("x-amz-meta-")
}

/// Returns the time at which an object's retention expires, in Unix milliseconds, from the response headers in `found`.
pub(super) fn retained_until(found: &Response) -> Option<i64> {
    parse_rfc3339(found.header(RETENTION[1])?)
}

pub(super) fn borrowed(headers: &[(String, String)]) -> Vec<(&str, &str)> {
    headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}

/// Returns the `x-amz-tagging` header that gives a copy the tags of the original object, or `None` if the
/// object has no tags. `found` is the response to a HEAD request for the object. `query` selects its version.
pub(super) fn tagging(
    client: &AdminClient,
    path: &str,
    query: &[(&str, &str)],
    found: &Response,
) -> Result<Option<(String, String)>, AdminClientError> {
    if found.header("x-amz-tagging-count").is_none_or(|count| count == "0") {
        return Ok(None);
    }
    Ok(Some(("x-amz-tagging".to_owned(), fetch_tags(client, path, query)?)))
}

/// Sends GetObjectTagging, and returns the tags as the value of an `x-amz-tagging` header.
pub(super) fn fetch_tags(
    client: &AdminClient,
    path: &str,
    query: &[(&str, &str)],
) -> Result<String, AdminClientError> {
    let mut query = query.to_vec();
    query.push(("tagging", ""));
    let document = client.send("GET", path, &query, b"")?;
    tags(&document).ok_or_else(|| client.answer("its tags cannot be read".to_owned()))
}

/// Converts an XML tagging document to the value of an `x-amz-tagging` header. Returns `None` if the tags
/// cannot be parsed.
fn tags(document: &[u8]) -> Option<String> {
    let tagging = Element::parse(document)?;
    let field = |tag: &Element, name| escape(tag.text_of(name).unwrap_or_default());
    let tags = tagging.children_named("TagSet").flat_map(|set| set.children_named("Tag"));
    Some(Vec::from_iter(tags.map(|tag| format!("{}={}", field(tag, "Key"), field(tag, "Value")))).join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_read_as_they_are() {
        let document = "<Tagging xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><TagSet><Tag><Key>b</Key><Value>1&amp;2 </Value></Tag>\
            <Tag><Key>a b</Key><Value/></Tag></TagSet></Tagging>";
        assert_eq!(tags(document.as_bytes()).as_deref(), Some("b=1%262%20&a%20b="));
        assert_eq!(tags(b"<Tagging><TagSet/></Tagging>").as_deref(), Some(""));
    }
}
