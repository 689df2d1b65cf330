//! The tags and the lock of a version, which can change after the version was written.

use super::copy_headers::RETENTION;
use buckets_client::sigv4::escape;
use buckets_text::date::parse_rfc3339;
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Attributes {
    pub(super) tags: BTreeMap<String, String>,
    pub(super) tags_shown: TagsShown,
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
            is_held: header("x-amz-object-lock-legal-hold")
                .is_some_and(|status| status.eq_ignore_ascii_case("ON")),
            retention: retention(),
            encryption: header("x-amz-server-side-encryption").map(str::to_owned),
        }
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
