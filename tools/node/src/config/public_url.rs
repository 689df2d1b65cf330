//! The address at which visitors reach the deployment. The URLs of links begin with it.

use super::error::ConfigError;
use buckets_s3_core::server::PathPrefix;
use buckets_text::HttpUrl;

pub(super) const PUBLIC_URL_VARIABLE: &str = "BUCKETS_PUBLIC_URL";

/// An HTTP or HTTPS URL that does not end with a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicUrl {
    text: String,
    has_path: bool,
}

impl PublicUrl {
    pub(crate) fn parse(text: &str) -> Option<PublicUrl> {
        let text = text.trim_end_matches('/');
        Some(PublicUrl { has_path: !HttpUrl::parse(text)?.path.is_empty(), text: text.to_owned() })
    }

    /// Returns the URL of the first source that is not empty.
    pub(super) fn of_first(sources: [Option<String>; 3]) -> Result<Option<PublicUrl>, ConfigError> {
        let chosen = sources.into_iter().flatten().find(|text| !text.is_empty());
        chosen.map(|text| PublicUrl::parse(&text).ok_or(ConfigError::PublicUrl)).transpose()
    }

    /// Returns the URL, followed by the node's path prefix unless the URL has a path of its own.
    pub(crate) fn with_prefix(&self, prefix: Option<&PathPrefix>) -> String {
        match prefix {
            Some(prefix) if !self.has_path => format!("{}{}", self.text, prefix.as_str()),
            _ => self.text.clone(),
        }
    }
}
