//! Remembers what a migration has applied, so that the next run can tell a change at the source from a change
//! at the destination.
//!
//! An *item* is a bucket, policy, group, user or access key. A *part* of an item is a setting, a field, an
//! attached policy or a membership. The record has a digest of each part, and no secret.
//!
//! What must hold: a run records what it intends before it changes anything. So the next run recognizes the
//! changes of a run that was killed, and does not take them for the operator's.

use super::super::export::patiently;
use buckets_admin_api::Notes;
use buckets_client::{AdminClient, AdminClientError, NotesOf};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const KEPT: &str = "it differs from the source only by a change here, and stays as it is";
pub(super) const CHANGED_ON_BOTH_SIDES: &str = "it was changed both here and at the source, and stays as it is; \
    make both sides equal, or undo the change that you do not want";
pub(super) const NOT_RECORDED: &str = "it differs from the source, no run has recorded which side was changed, \
    and it stays as it is; make both sides equal";

/// How a part at the destination relates to the same part at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The destination has what the source has.
    Settled,
    ChangedAtSource,
    ChangedHere,
    ChangedOnBothSides,
    /// The two sides differ, and have never been seen equal.
    NotRecorded,
}

/// What the absence of a user, group, policy or key at the destination means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Absence {
    /// Somebody has removed the item, so it is not copied again.
    #[default]
    Removed,
    /// A run was about to create or replace the item.
    NotYetCreated,
    /// The destination has refused this key of a person, which is no problem.
    LeftOut,
    /// A run has advised removing the item so that the source's secret is copied.
    Advised,
    /// A run has advised removing the user of this key. The key is copied again only together with its user.
    AdvisedForUser,
}

/// The record of one item. Each map has the digests of parts, keyed by the names of the parts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Applied {
    /// The source's parts when they were last applied or found equal. A missing part was not set.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    source: BTreeMap<String, String>,
    /// The destination's parts at the same time, where the destination shows another form than the source.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    here: BTreeMap<String, String>,
    /// The forms that a run was about to apply.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pending: BTreeMap<String, String>,
    /// The parts that existed before the record, and that have not been seen equal since.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    unknown: BTreeSet<String>,
    #[serde(skip_serializing_if = "is_removed")]
    pub(super) absence: Absence,
    /// The creation time of a user or key that the migration has created. An item with the same name and
    /// another creation time is the operator's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) created_unix_ms: Option<u64>,
}

fn is_removed(absence: &Absence) -> bool {
    *absence == Absence::Removed
}

/// Returns the digest of a part, which is empty if the part is not set. Stored records depend on this function.
fn digest(part: Option<&Value>) -> String {
    match part {
        None => String::new(),
        Some(Value::Bool(value)) => value.to_string(),
        Some(value) => {
            let mut value = value.clone();
            value.sort_all_objects();
            hex::encode(&Sha256::digest(value.to_string())[..8])
        }
    }
}

impl Applied {
    /// Compares a part three ways, and records the part if both sides are equal.
    pub(super) fn compare(&mut self, part: &str, source: Option<&Value>, here: Option<&Value>) -> Verdict {
        self.resolve_pending(part, here);
        let [source, here] = [source, here].map(digest);
        if source == here {
            self.set_digests(part, source, here);
            return Verdict::Settled;
        }
        if self.is_unknown(part) {
            return Verdict::NotRecorded;
        }
        let last_here = self.here.get(part).map_or(self.last_source(part), String::as_str);
        match (source != self.last_source(part), here != last_here) {
            (false, false) => Verdict::Settled,
            (true, false) => Verdict::ChangedAtSource,
            (false, true) => Verdict::ChangedHere,
            (true, true) => Verdict::ChangedOnBothSides,
        }
    }

    /// Records a pending form as applied if the destination has that form, and otherwise forgets the form.
    pub(super) fn resolve_pending(&mut self, part: &str, here: Option<&Value>) {
        if let Some(pending) = self.pending.remove(part)
            && pending == digest(here)
        {
            self.set_digests(part, pending.clone(), pending);
        }
    }

    pub(super) fn intend(&mut self, part: &str, form: Option<&Value>) {
        self.pending.insert(part.to_owned(), digest(form));
    }

    /// Records that the destination shows the source's form `source` as `here`.
    pub(super) fn set(&mut self, part: &str, source: Option<&Value>, here: Option<&Value>) {
        self.set_digests(part, digest(source), digest(here));
    }

    /// Records that all pending forms were applied, and that the destination now has the parts `here`.
    pub(super) fn confirm(&mut self, here: &BTreeMap<String, Value>) {
        for (part, pending) in std::mem::take(&mut self.pending) {
            self.set_digests(&part, pending, digest(here.get(&part)));
        }
    }

    fn set_digests(&mut self, part: &str, source: String, here: String) {
        self.pending.remove(part);
        self.unknown.remove(part);
        self.here.remove(part);
        self.source.remove(part);
        if here != source {
            self.here.insert(part.to_owned(), here);
        }
        if !source.is_empty() {
            self.source.insert(part.to_owned(), source);
        }
    }

    pub(super) fn mark_unknown(&mut self, part: &str) {
        self.unknown.insert(part.to_owned());
    }

    pub(super) fn is_unknown(&self, part: &str) -> bool {
        self.unknown.contains(part)
    }

    fn last_source(&self, part: &str) -> &str {
        self.source.get(part).map_or("", String::as_str)
    }

    /// Returns the names of all parts that the record mentions.
    pub(super) fn parts(&self) -> impl Iterator<Item = &String> {
        self.source.keys().chain(self.here.keys()).chain(self.pending.keys()).chain(&self.unknown)
    }

    /// Returns whether one of the recorded parts has changed at the source, or a part was added there.
    pub(super) fn has_source_changed(&self, source: &BTreeMap<String, Value>) -> bool {
        let mut parts = source.keys().chain(self.source.keys()).filter(|part| !self.is_unknown(part));
        parts.any(|part| digest(source.get(part)) != self.last_source(part))
    }
}

/// The records of a bucket, or of all identities from one source, which the deployment stores as notes.
pub(super) struct Record<'a> {
    client: &'a AdminClient,
    of: NotesOf<'a>,
    /// The notes that the deployment has, or `None` if the deployment keeps no notes for this caller.
    stored: Option<Notes>,
    pub(super) items: BTreeMap<String, Applied>,
}

impl<'a> Record<'a> {
    pub(super) fn read(client: &'a AdminClient, of: NotesOf<'a>) -> Result<Record<'a>, AdminClientError> {
        let stored = match patiently(|| client.migration_notes(of)) {
            // The server is older, or the caller lacks a permission. All parts then count as not recorded.
            Err(error @ AdminClientError::Refused { .. }) if !error.is_temporary() => None,
            notes => Some(notes?),
        };
        let items = serde_json::from_value(json!(stored.clone().unwrap_or_default()))
            .map_err(|error| client.answer(format!("the record of the migration cannot be read: {error}")))?;
        Ok(Record { client, of, stored, items })
    }

    /// Stores the items that have changed. Fails if another run has changed one of them meanwhile.
    pub(super) fn save(&mut self) -> Result<(), AdminClientError> {
        let Some(stored) = &self.stored else { return Ok(()) };
        let next: Notes = self.items.iter().map(|(name, item)| (name.clone(), json!(item))).collect();
        let is_stored = patiently(|| self.client.set_migration_notes(self.of, stored, &next))?;
        self.stored = is_stored.then_some(next);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the forms with these names. An empty name means that the part is not set.
    fn compare(applied: &mut Applied, source: &str, here: &str) -> Verdict {
        let [source, here] = [source, here].map(|form| (!form.is_empty()).then(|| json!(form)));
        applied.compare("policy", source.as_ref(), here.as_ref())
    }

    #[test]
    fn the_record_tells_which_side_has_changed() {
        let mut applied = Applied::default();
        applied.set("policy", Some(&json!("written")), Some(&json!("shown")));
        for (source, here, expected) in [
            ("written", "shown", Verdict::Settled),
            ("new", "new", Verdict::Settled),
            ("new", "shown", Verdict::ChangedAtSource),
            ("", "shown", Verdict::ChangedAtSource),
            ("written", "", Verdict::ChangedHere),
            ("new", "own", Verdict::ChangedOnBothSides),
        ] {
            assert_eq!(compare(&mut applied.clone(), source, here), expected, "{source}, {here}");
        }
        applied.mark_unknown("policy");
        assert_eq!(compare(&mut applied, "new", "shown"), Verdict::NotRecorded);
        assert_eq!(compare(&mut applied, "new", "new"), Verdict::Settled);
        assert_eq!(compare(&mut applied, "new", "shown"), Verdict::ChangedHere);
    }

    #[test]
    fn the_change_of_a_killed_run_is_not_taken_for_the_operators() {
        let mut applied = Applied::default();
        compare(&mut applied, "old", "old");
        applied.intend("policy", Some(&json!("new")));
        for (source, here, expected) in [
            ("new", "old", Verdict::ChangedAtSource),
            ("newer", "new", Verdict::ChangedAtSource),
            ("old", "new", Verdict::ChangedAtSource),
            ("new", "own", Verdict::ChangedOnBothSides),
        ] {
            let mut stored: Applied = serde_json::from_value(json!(applied)).unwrap();
            assert_eq!(compare(&mut stored, source, here), expected, "{source}, {here}");
        }
    }
}
