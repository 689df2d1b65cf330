//! What becomes of the data of files that are deleted from a target.
//!
//! In a bucket with versioning, a deletion only hides a file. The hidden versions are never destroyed here,
//! because they are the last defence against somebody who has overwritten or deleted the backup.

use buckets_client_protocol::Element;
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
        let is_empty = |part: &Element| part.children.is_empty() && part.text.is_empty();
        let expires_all = |rule: &Element| {
            let filter = rule.child("Filter").map(|filter| filter.child("And").unwrap_or(filter));
            let rule_prefix = rule.text_of("Prefix").or_else(|| filter?.text_of("Prefix"));
            let expiration = rule.child("NoncurrentVersionExpiration");
            // With a condition on tags or sizes, or with a number of versions to keep, a rule spares some versions.
            filter.is_none_or(|filter| {
                filter.children.iter().all(|part| part.name == "Prefix" || is_empty(part))
            }) && expiration.is_some_and(|expiration| expiration.text_of("NewerNoncurrentVersions").is_none())
                && rule.text_of("Status") == Some("Enabled")
                && prefix.starts_with(rule_prefix.unwrap_or_default())
        };
        if Element::parse(document).is_some_and(|rules| rules.children_named("Rule").any(expires_all)) {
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
            ("Enabled", "<And><Prefix>weekly/</Prefix></And>", noncurrent, DeletedData::Kept),
            (
                "Enabled",
                "<And><Prefix/><ObjectSizeLessThan>9</ObjectSizeLessThan></And>",
                noncurrent,
                DeletedData::Kept,
            ),
            ("Disabled", "", noncurrent, DeletedData::Kept),
            ("Enabled", "", "<Expiration><Days>7</Days></Expiration>", DeletedData::Kept),
        ] {
            let rule = format!("<Rule><Status>{status}</Status><Filter>{filter}</Filter>{action}</Rule>");
            let document = format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>");
            assert_eq!(DeletedData::under_rules(document.as_bytes(), "daily/"), expected, "{rule}");
        }
    }
}
