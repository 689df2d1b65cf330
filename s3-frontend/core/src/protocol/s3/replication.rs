//! Replication rules of a bucket: which objects are copied to which other deployments.
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/replication-add-config.html>
//!
//! What must hold: a configuration that requests an unsupported feature is rejected. The exception is
//! `ReplicaModifications` in rules whose destination is an ARN in MinIO's form, because `mc` enables that
//! setting by default. The setting has no effect, and is returned as it was sent.

use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::tags::Tags;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The prefix of a destination ARN in AWS's form. The name of a target follows, in place of AWS's bucket
/// name.
const ARN_BEGIN: &str = "arn:aws:s3:::";
/// The prefix of a destination ARN in MinIO's form. It is followed by a region, the name of a target and the
/// target's bucket, separated by colons.
const MINIO_ARN_BEGIN: &str = "arn:minio:replication:";

const EXISTING_OBJECTS: &str = "ExistingObjectReplication";
/// MinIO's XML element that enables replicating the removal of versions. Earlier builds always stored it as
/// disabled.
const REMOVALS: &str = "DeleteReplication";
/// The XML element that requests replication of changes made to replicas, which this server does not do.
const NOT_COPIED: &str = "SourceSelectionCriteria/ReplicaModifications";

/// Returns the ARN by which MinIO's clients refer to a target.
pub fn minio_arn(target: &str, bucket: &str) -> String {
    format!("{MINIO_ARN_BEGIN}:{target}:{bucket}")
}

/// Extracts the name of the target from an ARN in AWS's or MinIO's form.
pub fn target_of_arn(arn: &str) -> &str {
    let of_minio = || arn.strip_prefix(MINIO_ARN_BEGIN)?.split(':').nth(1);
    arn.strip_prefix(ARN_BEGIN).or_else(of_minio).unwrap_or(arn)
}

/// The replication rules of a bucket, in the order in which the client sent them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplicationRules {
    /// The IAM role that performs replication in AWS. It has no effect here, and is stored only to be
    /// returned to clients.
    role: String,
    rules: Vec<ReplicationRule>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplicationRule {
    id: String,
    priority: Option<i32>,
    is_enabled: bool,
    prefix: String,
    /// The tags that an object must all have. Each is `name=value`, encoded like the stored tags of objects.
    tags: Vec<String>,
    /// Whether the client wrapped the filter's conditions in `And`. They are returned in the same form.
    has_and: bool,
    /// Whether delete markers are replicated, so that deleting an object here also deletes it at the target.
    pub copies_delete_markers: bool,
    /// The name of the target.
    pub target: String,
    /// The target's ARN, if the client sent it in MinIO's form. Stored to be returned to clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    minio_arn: Option<String>,
    /// The destination's storage class, stored only to be returned to clients.
    storage_class: Option<String>,
    /// The rule's XML elements that have a `Status`, and whether each is enabled, as they were sent.
    /// Terraform expects to read them back even if they have no effect.
    statuses: Vec<(String, bool)>,
    /// Whether the rule was sent in the original schema, which has no `Filter`. It is returned in the same
    /// schema.
    is_first_version: bool,
}

impl ReplicationRule {
    fn arn(&self) -> String {
        self.minio_arn.clone().unwrap_or_else(|| format!("{ARN_BEGIN}{}", self.target))
    }

    fn selection(&self) -> (&str, &str, &[String]) {
        (&self.target, &self.prefix, &self.tags)
    }

    /// Returns whether this rule and `other` have the same target and overlapping prefixes. Tags are not
    /// compared, so the rules may still select different objects.
    fn overlaps(&self, other: &ReplicationRule) -> bool {
        self.target == other.target
            && (self.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&self.prefix))
    }

    /// Whether the rule's filter matches an object with this key and these tags.
    fn selects(&self, key: &str, tagging: Option<&str>) -> bool {
        let has_tag =
            |tag: &String| tagging.is_some_and(|tagging| tagging.split('&').any(|present| present == tag));
        key.starts_with(&self.prefix) && self.tags.iter().all(has_tag)
    }

    fn has_setting(&self, wanted: &str) -> bool {
        self.statuses.iter().any(|(element, is_on)| element == wanted && *is_on)
    }

    /// Returns whether versions that existed before the rule are to be replicated.
    pub fn asks_for_existing_objects(&self) -> bool {
        self.is_enabled && self.has_setting(EXISTING_OBJECTS)
    }

    /// Whether the copy of a version or delete marker is removed when a client removes the original,
    /// provided that the rule is enabled.
    pub fn copies_removals(&self) -> bool {
        self.has_setting(REMOVALS)
    }

    /// If the destination is an ARN in MinIO's form, extracts the target's name from it. Otherwise, rejects
    /// the settings that only rules with such an ARN may enable.
    fn settle(&mut self, has_target: impl Fn(&str) -> bool) -> S3Result<()> {
        if self.target.starts_with(MINIO_ARN_BEGIN) && !has_target(&self.target) {
            let name = target_of_arn(&self.target).to_owned();
            self.minio_arn = Some(std::mem::replace(&mut self.target, name));
        }
        for (element, _) in self.statuses.iter().filter(|(_, is_enabled)| *is_enabled) {
            if self.minio_arn.is_none() && (element == NOT_COPIED || element == EXISTING_OBJECTS) {
                return Err(S3Error::not_implemented(&format!(
                    "ReplicationConfiguration/Rule/{element}/Status"
                )));
            }
        }
        Ok(())
    }
}

impl ReplicationRules {
    /// Returns the ARN by which the rules refer to `target`, or `None` if no rule uses that target.
    pub fn arn_of(&self, target: &str) -> Option<String> {
        self.rules.iter().find(|rule| rule.target == target).map(ReplicationRule::arn)
    }

    /// Returns whether a rule requests replication of existing objects for a target and filter for which
    /// `earlier` did not.
    pub fn asks_for_more_existing_objects(&self, earlier: &ReplicationRules) -> bool {
        let asks = ReplicationRule::asks_for_existing_objects;
        !self.selections(asks).is_subset(&earlier.selections(asks))
    }

    /// Disables `ExistingObjectReplication` in each rule whose target and filter did not have it enabled in
    /// `earlier`.
    pub fn ask_for_no_more_existing_objects(&mut self, earlier: &ReplicationRules) {
        let mut alone = ReplicationRules::default();
        for rule in &mut self.rules {
            alone.rules = vec![rule.clone()];
            if alone.asks_for_more_existing_objects(earlier) {
                for (element, is_on) in &mut rule.statuses {
                    *is_on &= element.as_str() != EXISTING_OBJECTS;
                }
            }
        }
    }

    /// Returns the targets to which these rules may replicate version removals that the `earlier` rules did not.
    pub fn targets_with_more_removals(&self, earlier: &ReplicationRules) -> BTreeSet<&str> {
        let has_more = |target: &&str| {
            let rules = self.rules.iter().filter(|rule| rule.target == *target).cloned().collect();
            ReplicationRules { rules, ..ReplicationRules::default() }
                .applies_to_more(earlier, ReplicationRule::copies_removals)
        };
        self.targets().into_iter().filter(has_more).collect()
    }

    /// Returns whether these rules may replicate delete markers that the `earlier` rules did not.
    pub fn copies_more_delete_markers(&self, earlier: &ReplicationRules) -> bool {
        self.applies_to_more(earlier, |rule| rule.copies_delete_markers)
    }

    /// Returns whether the setting that `has_setting` tests may apply to more objects than under the
    /// `earlier` rules. That happens if a rule with the setting is new, or if a rule without the setting
    /// overrode it in `earlier` but does not in these rules.
    fn applies_to_more(&self, earlier: &ReplicationRules, has_setting: fn(&ReplicationRule) -> bool) -> bool {
        let mut earlier = earlier.by_precedence();
        for rule in self.by_precedence() {
            let is_same = |other: &ReplicationRule| other.selection() == rule.selection();
            if !has_setting(rule) {
                // This rule does not have the setting, and shields its objects from lower-priority rules. An
                // `earlier` rule with the same target and filter and without the setting shielded the same
                // objects, so that rule is left out of the comparison.
                earlier.retain(|other| has_setting(other) || !is_same(other));
                continue;
            }
            let deciding = earlier
                .iter()
                .find(|other| if has_setting(other) { is_same(other) } else { other.overlaps(rule) });
            if !deciding.is_some_and(|other| has_setting(other)) {
                return true;
            }
        }
        false
    }

    /// Returns the enabled rules, highest priority first. For each target, the first rule that selects an
    /// object applies.
    fn by_precedence(&self) -> Vec<&ReplicationRule> {
        let mut rules: Vec<_> = self.rules.iter().filter(|rule| rule.is_enabled).collect();
        rules.sort_by_key(|rule| Reverse(rule.priority.unwrap_or(0)));
        rules
    }

    /// The names of the targets of all rules.
    pub fn targets(&self) -> BTreeSet<&str> {
        self.rules.iter().map(|rule| rule.target.as_str()).collect()
    }

    /// Returns whether an enabled rule has a combination of target and filter that no enabled rule in
    /// `earlier` had.
    pub fn copies_other_objects(&self, earlier: &ReplicationRules) -> bool {
        !self.selections(|rule| rule.is_enabled).is_subset(&earlier.selections(|rule| rule.is_enabled))
    }

    /// Returns the target, prefix and tags of each rule for which `is_chosen` is true.
    fn selections(&self, is_chosen: fn(&ReplicationRule) -> bool) -> BTreeSet<(&str, &str, &[String])> {
        let chosen = self.rules.iter().filter(|rule| is_chosen(rule));
        chosen.map(ReplicationRule::selection).collect()
    }

    /// Parses the body of PutBucketReplication. `has_target` reports whether a target with a given name
    /// exists.
    pub fn from_xml(document: &[u8], has_target: impl Fn(&str) -> bool) -> S3Result<ReplicationRules> {
        let mut found = ReplicationRules::default();
        let mut rule = ReplicationRule::default();
        let mut unsupported = None;
        let mut status = None;
        let mut has_filter = false;
        let mut copies_delete_markers = None;
        let mut tag = (None, None);
        let mut tags = Vec::new();
        let mut tags_of_rules = Vec::new();
        reader::read(document, |path, text| {
            let Some(path) = path.strip_prefix("ReplicationConfiguration") else { return Err(MalformedXml) };
            let untrimmed = text;
            let text = text.trim();
            let Some(field) = path.strip_prefix("/Rule") else {
                match path {
                    "" => {}
                    "/Role" => text.clone_into(&mut found.role),
                    _ => return Err(MalformedXml),
                }
                return Ok(());
            };
            let is_enabled = || match text {
                "Enabled" => Ok(true),
                "Disabled" => Ok(false),
                _ => Err(MalformedXml),
            };
            let field = field.strip_prefix('/').unwrap_or(field);
            rule.has_and |= field.starts_with("Filter/And/");
            if let Some(element) = field.strip_suffix("/Status") {
                // MinIO's Go SDK writes empty `Status`, `And` and `Tag` elements for unset options, so an
                // empty status is ignored.
                if text.is_empty() {
                    return Ok(());
                }
                rule.statuses.push((element.to_owned(), is_enabled()?));
            }
            match field {
                "" => {
                    let rule = std::mem::take(&mut rule);
                    let is_enabled = status.take().ok_or(MalformedXml)?;
                    let is_first_version = !std::mem::take(&mut has_filter);
                    // In the original schema (without `Filter`), delete markers are replicated unless the
                    // rule disables that.
                    let copies_delete_markers = copies_delete_markers.take().unwrap_or(is_first_version);
                    let tags = std::mem::take(&mut tags);
                    if !rule.has_and && tags.len() + usize::from(!rule.prefix.is_empty()) > 1 {
                        return Err(MalformedXml);
                    }
                    tags_of_rules.push(tags);
                    found.rules.push(ReplicationRule {
                        is_enabled,
                        is_first_version,
                        copies_delete_markers,
                        ..rule
                    });
                }
                "ID" => text.clone_into(&mut rule.id),
                "Priority" => rule.priority = Some(text.parse().map_err(|_| MalformedXml)?),
                "Status" => status = Some(is_enabled()?),
                // Stray text and repeated elements are rejected. Ignoring them would replicate different
                // objects than the rule specifies, or to fewer targets.
                "Filter" | "Filter/And" if !text.is_empty() => return Err(MalformedXml),
                "Prefix" | "Filter/Prefix" | "Filter/And/Prefix" if !rule.prefix.is_empty() => {
                    return Err(MalformedXml);
                }
                "Filter/Tag/Key" | "Filter/And/Tag/Key" if tag.0.is_some() => return Err(MalformedXml),
                "Filter/Tag/Value" | "Filter/And/Tag/Value" if tag.1.is_some() => return Err(MalformedXml),
                "Destination/Bucket" if !rule.target.is_empty() => return Err(MalformedXml),
                "Filter" => has_filter = true,
                "Filter/And" => {}
                "Prefix" | "Filter/Prefix" | "Filter/And/Prefix" => untrimmed.clone_into(&mut rule.prefix),
                "Filter/Tag/Key" | "Filter/And/Tag/Key" => tag.0 = Some(untrimmed.to_owned()),
                "Filter/Tag/Value" | "Filter/And/Tag/Value" => tag.1 = Some(untrimmed.to_owned()),
                "Filter/Tag" | "Filter/And/Tag" => match std::mem::take(&mut tag) {
                    (Some(key), Some(value)) => tags.push((key, value)),
                    (None, None) if text.is_empty() => {}
                    _ => return Err(MalformedXml),
                },
                "DeleteMarkerReplication/Status" => copies_delete_markers = Some(is_enabled()?),
                "Destination/Bucket" => {
                    text.strip_prefix(ARN_BEGIN).unwrap_or(text).clone_into(&mut rule.target);
                }
                // Objects are replicated regardless of their encryption, so only `Enabled` is accepted here.
                "SourceSelectionCriteria/SseKmsEncryptedObjects/Status" if is_enabled()? => {}
                "Destination"
                | "DeleteMarkerReplication"
                | "SourceSelectionCriteria"
                | "SourceSelectionCriteria/SseKmsEncryptedObjects"
                | "SourceSelectionCriteria/ReplicaModifications"
                | "ExistingObjectReplication"
                | "DeleteReplication" => {}
                "Destination/StorageClass" if text == "STANDARD" => {
                    rule.storage_class = Some(text.to_owned())
                }
                "SourceSelectionCriteria/ReplicaModifications/Status"
                | "ExistingObjectReplication/Status"
                | "DeleteReplication/Status" => {}
                other => unsupported = unsupported.take().or(Some(other.to_owned())),
            }
            Ok(())
        })?;
        if let Some(what) = unsupported {
            return Err(S3Error::not_implemented(&format!("ReplicationConfiguration/Rule/{what}")));
        }
        if found.rules.is_empty() {
            return Err(S3Error::malformed_xml("a configuration needs a Rule"));
        }
        for ((number, rule), tags) in (1..).zip(&mut found.rules).zip(tags_of_rules) {
            rule.settle(&has_target)?;
            if rule.id.is_empty() {
                rule.id = format!("rule-{number}");
            }
            rule.tags = Tags::from_pairs(tags)?.to_stored_tags();
            if rule.copies_delete_markers && !rule.tags.is_empty() {
                return Err(Code::InvalidRequest.with_message(
                    "Delete marker replication is not supported if any Tag filter is specified. Please refer to S3 Developer \
                     Guide for more information.",
                ));
            }
            if !has_target(&rule.target) {
                let message = format!(
                    "Destination bucket must exist. Here it is the name of a target that `bucketsctl replication target list` \
                     shows, such as arn:aws:s3:::backup (found {:?}).",
                    rule.target
                );
                return Err(Code::InvalidRequest.with_message(message));
            }
        }
        Ok(found)
    }

    /// Returns the rules that apply to an object with this key and these tags: for each target, the matching
    /// rule with the highest priority.
    pub fn of_object<'a>(
        &'a self,
        key: &'a str,
        tagging: Option<&'a str>,
    ) -> impl Iterator<Item = &'a ReplicationRule> {
        let applies = move |rule: &&ReplicationRule| rule.is_enabled && rule.selects(key, tagging);
        // A single pass keeps the best rule for each target. There can be 1,000 rules, but `chosen` has at
        // most one entry for each configured target.
        let mut chosen: Vec<&ReplicationRule> = Vec::new();
        for rule in self.rules.iter().filter(applies) {
            let is_preferred = |earlier: &&ReplicationRule| {
                earlier.target == rule.target && earlier.priority.unwrap_or(0) >= rule.priority.unwrap_or(0)
            };
            if !chosen.iter().any(is_preferred) {
                chosen.retain(|earlier| earlier.target != rule.target);
                chosen.push(rule);
            }
        }
        chosen.into_iter()
    }

    /// Returns whether any rule is disabled.
    pub fn has_disabled(&self) -> bool {
        self.rules.iter().any(|rule| !rule.is_enabled)
    }

    /// Returns the disabled rules whose filters match an object with this key and these tags.
    pub fn disabled_of_object<'a>(
        &'a self,
        key: &'a str,
        tagging: Option<&'a str>,
    ) -> impl Iterator<Item = &'a ReplicationRule> {
        self.rules.iter().filter(move |rule| !rule.is_enabled && rule.selects(key, tagging))
    }

    pub(crate) fn to_xml(&self) -> XmlWriter {
        let status = |is_enabled| if is_enabled { "Enabled" } else { "Disabled" };
        let mut xml = XmlWriter::with_root("ReplicationConfiguration");
        xml.text("Role", &self.role);
        for rule in &self.rules {
            xml.open("Rule");
            xml.text("ID", &rule.id);
            // A rule with a `Filter` is always returned with a priority, which defaults to 0.
            let priority = rule.priority.or((!rule.is_first_version).then_some(0));
            priority.iter().for_each(|priority| xml.text("Priority", &priority.to_string()));
            if rule.is_first_version {
                xml.text("Prefix", &rule.prefix);
            } else {
                xml.open("Filter");
                if rule.has_and {
                    xml.open("And");
                }
                if !rule.prefix.is_empty() || rule.tags.is_empty() {
                    xml.text("Prefix", &rule.prefix);
                }
                Tags::from_stored(&rule.tags.join("&")).write(&mut xml);
                if rule.has_and {
                    xml.close("And");
                }
                xml.close("Filter");
            }
            let write = |xml: &mut XmlWriter, element: &str, is_enabled: bool| {
                xml.open(element);
                xml.text("Status", status(is_enabled));
                xml.close(element);
            };
            let mut selection = Vec::new();
            for (element, is_enabled) in &rule.statuses {
                match element.strip_prefix("SourceSelectionCriteria/") {
                    Some(element) => selection.push((element, *is_enabled)),
                    None => write(&mut xml, element, *is_enabled),
                }
            }
            if !selection.is_empty() {
                xml.open("SourceSelectionCriteria");
                selection.into_iter().for_each(|(element, is_enabled)| write(&mut xml, element, is_enabled));
                xml.close("SourceSelectionCriteria");
            }
            xml.text("Status", status(rule.is_enabled));
            xml.open("Destination");
            xml.text("Bucket", &rule.arn());
            rule.storage_class.iter().for_each(|class| xml.text("StorageClass", class));
            xml.close("Destination");
            xml.close("Rule");
        }
        xml
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(rules: &str) -> S3Result<ReplicationRules> {
        let text =
            format!("<ReplicationConfiguration xmlns='x'><Role>r</Role>{rules}</ReplicationConfiguration>");
        ReplicationRules::from_xml(text.as_bytes(), |name| name != "unknown")
    }

    fn rule(inner: &str, target: &str) -> String {
        format!("<Rule>{inner}<Destination><Bucket>arn:aws:s3:::{target}</Bucket></Destination></Rule>")
    }

    #[test]
    fn the_rule_with_the_highest_priority_counts_for_each_target() {
        let all = rule(
            "<ID>all</ID><Status>Enabled</Status><Priority>1</Priority><Filter/>\
             <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>",
            "backup",
        );
        let logs = rule(
            "<Status>Enabled</Status><Priority>2</Priority><Filter><Prefix>logs/</Prefix></Filter>",
            "backup",
        );
        let other = rule("<Status>Enabled</Status><Prefix>logs/</Prefix>", "other");
        let disabled = rule("<Status>Disabled</Status><Filter/><Priority>9</Priority>", "backup");
        let rules = read(&(all + &logs + &other + &disabled)).unwrap();
        let of_key = |key: &str| {
            let rules = rules.of_object(key, None);
            let found = rules.map(|rule| (rule.target.clone(), rule.copies_delete_markers));
            found.collect::<Vec<_>>()
        };
        assert_eq!(of_key("a"), [("backup".to_owned(), true)]);
        assert_eq!(of_key("logs/a"), [("backup".to_owned(), false), ("other".to_owned(), true)]);
        let again = ReplicationRules::from_xml(&rules.to_xml().into_bytes(), |_| true);
        assert_eq!(again.unwrap(), rules);
    }

    /// This would take minutes if each rule were compared with each other one.
    #[test]
    fn the_first_of_many_equal_rules_is_found_in_one_pass() {
        let numbered = |number: u32| ReplicationRule {
            id: number.to_string(),
            is_enabled: true,
            ..ReplicationRule::default()
        };
        let rules = ReplicationRules { role: String::new(), rules: (0..200_000).map(numbered).collect() };
        let ids: Vec<&str> = rules.of_object("key", None).map(|rule| rule.id.as_str()).collect();
        assert_eq!(ids, ["0"]);
    }

    #[test]
    fn statuses_are_returned_as_they_were_sent() {
        let sent = "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>\
                    <SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects>\
                    <ReplicaModifications><Status>Disabled</Status></ReplicaModifications></SourceSelectionCriteria>";
        let begin = "<Status>Enabled</Status><Filter><Prefix>logs </Prefix></Filter>";
        let rules = read(&rule(&format!("{begin}{sent}"), "backup")).unwrap();
        let text = String::from_utf8(rules.to_xml().into_bytes().to_vec()).unwrap();
        assert!(text.contains(sent), "{text}");
        let count = |key: &str| rules.of_object(key, None).count();
        assert_eq!((count("logs"), count("logs 1")), (0, 1));
    }

    #[test]
    fn empty_elements_of_minios_sdk_set_nothing() {
        let with = |filter: &str, more: &str| {
            read(&rule(
                &format!("<Status>Enabled</Status><Filter><Prefix>in/</Prefix>{filter}</Filter>{more}"),
                "backup",
            ))
        };
        let statuses = "<DeleteReplication><Status></Status></DeleteReplication>\
                        <SourceSelectionCriteria><ReplicaModifications><Status/></ReplicaModifications></SourceSelectionCriteria>";
        assert_eq!(with("<And></And><Tag></Tag>", statuses).unwrap(), with("", "").unwrap());
        assert!(with("<Tag>a=b</Tag>", "").is_err());
    }

    #[test]
    fn a_filter_with_tags_needs_all_of_them() {
        let tag = |key: &str, value: &str| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
        let both = tag("a b", "1") + &tag("c", "");
        let begin = "<Status>Enabled</Status>";
        for (filter, expected) in [
            (format!("<Filter>{}</Filter>", tag("c", "")), [true, true, false, false]),
            (format!("<Filter><And>{both}</And></Filter>"), [true, false, false, false]),
            (format!("<Filter><And><Prefix>x</Prefix>{both}</And></Filter>"), [false; 4]),
        ] {
            let rules = read(&rule(&format!("{begin}{filter}"), "backup")).unwrap();
            let applies = [Some("a%20b=1&c="), Some("c="), Some("c=1"), None]
                .map(|tagging| rules.of_object("key", tagging).count() == 1);
            assert_eq!(applies, expected, "{filter}");
            let text = String::from_utf8(rules.to_xml().into_bytes().to_vec()).unwrap();
            assert!(text.contains(&filter), "{text}");
        }
        let markers = "<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>";
        for (filter, code) in [
            (format!("<Filter><Prefix>x</Prefix>{}</Filter>", tag("c", "")), Code::MalformedXML),
            (format!("<Filter>{both}</Filter>"), Code::MalformedXML),
            ("<Filter><Tag><Key>a</Key></Tag></Filter>".to_owned(), Code::MalformedXML),
            (format!("<Filter>{}</Filter>{markers}", tag("c", "")), Code::InvalidRequest),
        ] {
            let refused = read(&rule(&format!("{begin}{filter}"), "backup"));
            assert_eq!(refused.map_err(|error| error.code), Err(code), "{filter}");
        }
    }

    #[test]
    fn no_condition_or_destination_is_dropped() {
        for inner in [
            "<Filter>logs/</Filter>",
            "<Filter><And>logs/</And></Filter>",
            "<Filter><Prefix>a/</Prefix><Prefix>b/</Prefix></Filter>",
            "<Prefix>logs/</Prefix><Filter><Prefix/></Filter>",
            "<Filter><Tag><Key>a</Key><Key>b</Key><Value>1</Value></Tag></Filter>",
            "<Filter><Tag><Key>a</Key><Value>1</Value><Value>2</Value></Tag></Filter>",
            "<Filter/><Destination><Bucket>arn:aws:s3:::other</Bucket></Destination>",
        ] {
            let refused = read(&rule(&format!("<Status>Enabled</Status>{inner}"), "backup"));
            assert_eq!(refused.map_err(|error| error.code), Err(Code::MalformedXML), "{inner}");
        }
    }

    #[test]
    fn what_does_not_happen_here_is_refused() {
        let begin = "<Status>Enabled</Status><Filter/>";
        let without_kms = "<SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Disabled</Status>\
                           </SseKmsEncryptedObjects></SourceSelectionCriteria>";
        for (rules, code) in [
            (rule(&format!("{begin}{without_kms}"), "backup"), Code::NotImplemented),
            (String::new(), Code::MalformedXML),
            (rule("<Filter/>", "backup"), Code::MalformedXML),
            (rule(begin, "unknown"), Code::InvalidRequest),
            (
                rule(
                    &format!(
                        "{begin}<ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>"
                    ),
                    "backup",
                ),
                Code::NotImplemented,
            ),
        ] {
            assert_eq!(read(&rules).map_err(|error| error.code), Err(code), "{rules}");
        }
        let without = "<ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>";
        assert!(read(&rule(&format!("{begin}{without}"), "backup")).is_ok());
    }
}
