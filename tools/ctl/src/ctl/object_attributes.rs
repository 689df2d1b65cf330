//! The tags, the lock and the metadata of a version, which can change after the version was written.

use super::copy_headers::{RETENTION, is_metadata};
use buckets_client::sigv4::escape;
use buckets_text::date::parse_rfc3339;
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Attributes {
    pub(super) tags: BTreeMap<String, String>,
    pub(super) tags_shown: TagsShown,
    /// The headers that are metadata, by their lowercase names, in a form that is the same on all servers.
    pub(super) metadata: BTreeMap<String, String>,
    pub(super) is_held: bool,
    /// The retention, even if it has ended.
    pub(super) retention: Option<Retention>,
    /// The value of `x-amz-server-side-encryption`, which decides whether the ETag is a hash of the body.
    pub(super) encryption: Option<String>,
}

/// Whether the tags that MinIO has listed for a version are all its tags.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum TagsShown {
    #[default]
    All,
    /// The entry has no tags, and comes from a MinIO that lists tags to callers who may read them.
    IfPermitted,
    /// The entry has no tags, and may come from a MinIO before March 2023, which lists none.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Retention {
    pub(super) is_compliance: bool,
    /// The end of the retention, in Unix milliseconds.
    pub(super) until: i64,
}

impl Attributes {
    /// Reads the attributes from the headers of a version, and from its tags in the form of a query string.
    pub(super) fn new<'h>(
        headers: impl Iterator<Item = (&'h str, &'h str)> + Clone,
        tags: &str,
    ) -> Attributes {
        let header = |wanted: &str| {
            headers.clone().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
        };
        let retention = || {
            let is_compliance =
                header(RETENTION[0]).filter(|mode| !mode.is_empty())?.eq_ignore_ascii_case("COMPLIANCE");
            Some(Retention { is_compliance, until: parse_rfc3339(header(RETENTION[1])?)? })
        };
        let text = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
        let pairs =
            tags.split('&').filter(|tag| !tag.is_empty()).map(|tag| tag.split_once('=').unwrap_or((tag, "")));
        Attributes {
            tags: pairs.map(|(name, value)| (text(name), text(value))).collect(),
            tags_shown: TagsShown::All,
            metadata: headers.clone().filter_map(comparable).collect(),
            is_held: header("x-amz-object-lock-legal-hold")
                .is_some_and(|status| status.eq_ignore_ascii_case("ON")),
            retention: retention(),
            encryption: header("x-amz-server-side-encryption").map(str::to_owned),
        }
    }

    /// Returns whether `copy` has the metadata of this version.
    pub(super) fn has_metadata_of(&self, copy: &Attributes) -> bool {
        // Some servers send a value that is not ASCII in the encoding of RFC 2047.
        let may_encode = |one: &str, other: &str| one.contains("=?") && !other.is_ascii();
        let is_kept = |(name, value): (&String, &String)| {
            let kept = copy.metadata.get(name);
            kept.is_some_and(|kept| kept == value || may_encode(kept, value) || may_encode(value, kept))
        };
        // The copy of an object without a content type gets a default type.
        let is_from_here = |name: &String| name == "content-type" || self.metadata.contains_key(name);
        self.metadata.iter().all(is_kept) && copy.metadata.keys().all(is_from_here)
    }

    /// Returns the retention, unless it has ended.
    pub(super) fn lasting_retention(&self) -> Option<Retention> {
        self.retention.filter(|retention| retention.until > Timestamp::now().as_millisecond())
    }

    /// Returns the tags as the value of an `x-amz-tagging` header.
    pub(super) fn tagging(&self) -> String {
        Vec::from_iter(self.tags.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value))))
            .join("&")
    }
}

/// Returns a header of metadata without what servers change in it, or `None` for any other header. `Expires` is left
/// out, because MinIO rewrites or drops its date.
fn comparable((name, value): (&str, &str)) -> Option<(String, String)> {
    let name = name.to_ascii_lowercase();
    let value = match name.as_str() {
        "expires" => return None,
        "content-encoding" => {
            Vec::from_iter(value.split(',').map(str::trim).filter(|one| *one != "aws-chunked")).join(",")
        }
        name if is_metadata(name) => Vec::from_iter(value.split_whitespace()).join(" "),
        _ => return None,
    };
    (!value.is_empty()).then_some((name, value))
}
