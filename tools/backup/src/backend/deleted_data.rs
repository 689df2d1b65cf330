//! What becomes of the data of files that are deleted from a target.
//!
//! In a bucket with versioning, a deletion only hides a file. The hidden versions are never destroyed here,
//! because they are the last defence against somebody who has overwritten or deleted the backup.

use buckets_client::s3::{element, unescaped_element};
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DeletedData {
    Freed,
    /// The bucket keeps the data as noncurrent versions, until a lifecycle rule expires them.
    Expiring,
    /// The bucket keeps the data as noncurrent versions, and its lifecycle rules cannot be read.
    Hidden,
    /// The bucket keeps the data as noncurrent versions, and no lifecycle rule expires them.
    Kept,
}

impl DeletedData {
    /// Judges the lifecycle configuration of a bucket with versioning, for the keys that begin with `prefix`.
    pub(super) fn under_rules(document: &[u8], prefix: &str) -> DeletedData {
        let expires_all = |rule: &str| {
            // With any of these conditions, a rule spares some versions.
            let has_exceptions =
                ["<Tag>", "<ObjectSize", "<NewerNoncurrentVersions>"].iter().any(|name| rule.contains(name));
            !has_exceptions
                && rule.contains("<NoncurrentVersionExpiration>")
                && element(rule.as_bytes(), "Status").as_deref() == Some("Enabled")
                && prefix.starts_with(&unescaped_element(rule.as_bytes(), "Prefix").unwrap_or_default())
        };
        if String::from_utf8_lossy(document).split("</Rule>").any(expires_all) {
            DeletedData::Expiring
        } else {
            DeletedData::Kept
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_enabled_rule_for_all_files_frees_them() {
        let noncurrent =
            "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>";
        for (status, filter, action, expected) in [
            ("Enabled", "", noncurrent, DeletedData::Expiring),
            ("Enabled", "<Prefix>daily/</Prefix>", noncurrent, DeletedData::Expiring),
            ("Enabled", "<Prefix>weekly/</Prefix>", noncurrent, DeletedData::Kept),
            ("Enabled", "<Tag><Key>a</Key><Value>b</Value></Tag>", noncurrent, DeletedData::Kept),
            ("Disabled", "", noncurrent, DeletedData::Kept),
            ("Enabled", "", "<Expiration><Days>7</Days></Expiration>", DeletedData::Kept),
        ] {
            let rule = format!("<Rule><Status>{status}</Status><Filter>{filter}</Filter>{action}</Rule>");
            assert_eq!(DeletedData::under_rules(rule.as_bytes(), "daily/"), expected, "{rule}");
        }
    }
}
