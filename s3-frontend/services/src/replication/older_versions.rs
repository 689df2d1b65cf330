//! Copies the older versions of a key before the version that a change refers to.
//!
//! A target puts each copy on top of the existing versions. So the change itself sends the older versions,
//! one per step, and keeps its position in the queue meanwhile.
//!
//! What must hold:
//! - Only versions that are newer than the target's newest version are sent.
//! - Once an older version was sent, the newest version follows, even if the job is cancelled or a node
//!   crashes. If the target refuses the newest version, a key that had no object at the target gets a delete
//!   marker.

use super::copies::{NULL, OwnVersion, confirms, copies_at, has_etag, id_in, is_completed, names, status_at};
use super::failure::Failure;
use super::{Change, ChangeKind, Replicator, is_of_client};
use buckets_engine::api::{ConfirmLead, FormerVersion, TAGGING, VersionId};
use buckets_s3_core::protocol::s3::object_headers::{PENDING, SOURCE_VERSION, header_of};
use buckets_s3_core::protocol::s3::replication::{ReplicationRule, ReplicationRules};
use buckets_s3_core::server::HttpResponse;
use buckets_s3_core::server::op::bucket_replication::source_of;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Maximum number of older versions that one row of the queue lists.
const STEPS_MAX: usize = 32;
/// The replication status of an older version that is not sent, because the user of the job may not read the
/// version. This status is not shown to clients.
pub(super) const WITHHELD: &str = "WITHHELD";

/// The older versions of a key that must be sent before the version that a change refers to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct OlderVersions {
    /// The changes for the next versions to send, oldest first. Their `key` fields are left empty.
    pub(super) steps: Vec<Change>,
    /// The sequence numbers (`order`) of the versions that remain to be sent after `steps`.
    pub(super) rest: Range<u64>,
    /// Whether the key had no current object at the target before the older versions were sent.
    pub(super) was_absent: bool,
}

/// The work needed to make a given version the newest one at a target.
pub(super) enum Need {
    /// Nothing has to be sent, normally because the target already has the version.
    Nothing,
    /// The target needs the versions from this index of the key's history onward.
    From(usize),
    /// The target has a newer version, or one that is unknown locally. The target is left unchanged.
    Conflict,
}

impl OwnVersion {
    fn kind(&self) -> ChangeKind {
        if self.listed.is_delete_marker { ChangeKind::Delete } else { ChangeKind::Write }
    }

    /// Returns the rules that replicate this version, one for each target.
    pub(super) fn rules<'a>(
        &'a self,
        rules: &'a ReplicationRules,
        key: &'a str,
    ) -> impl Iterator<Item = &'a ReplicationRule> {
        rules.of_object(key, header_of(&self.headers, TAGGING)).filter(|rule| self.kind().is_copied_by(rule))
    }

    /// Builds the change that copies this version. The `key` of the change is left empty.
    pub(super) fn change(&self, bucket: [u8; 16], unix_ms: u64) -> Change {
        let mut headers = self.headers.clone();
        headers.retain(|(name, _)| FormerVersion::keeps(name) && name != TAGGING);
        Change {
            bucket,
            version: Some(self.listed.id().to_string()),
            kind: self.kind(),
            size: self.size,
            etag: self.etag.clone(),
            unix_ms,
            modified_unix_ms: Some(self.modified_unix_ms),
            former: (!headers.is_empty())
                .then(|| Box::new(FormerVersion { headers, ..FormerVersion::default() })),
            ..Change::default()
        }
    }

    /// Whether the remote version in `there` is the copy or the original of this version, trusting the ids
    /// that their writers supplied. That is enough to decide which versions to add.
    pub(super) fn is_same_as(&self, there: &HttpResponse) -> bool {
        let source = there.header(SOURCE_VERSION).filter(|source| *source != NULL);
        id_in(there).is_some_and(|id| names(&self.headers, id))
            || source.is_some_and(|source| {
                source == self.listed.id().to_string() || Some(source) == source_of(&self.headers)
            })
    }
}

impl Replicator<'_> {
    pub(super) fn is_selected(&self, version: &OwnVersion) -> bool {
        version.rules(self.rules, self.key).any(|rule| rule.target == self.target)
    }

    /// Returns the index in `history` of the target's newest version. If the ids are inconclusive, the
    /// content is compared, which is enough to decide what to copy.
    fn position(&self, history: &[OwnVersion], last: usize, newest: &HttpResponse) -> Option<usize> {
        let proven = history.iter().rposition(|version| version.is_same_as(newest));
        if proven.is_some() || newest.status != 200 {
            return proven;
        }
        history.iter().enumerate().rposition(|(at, version)| {
            let has_content = has_etag(newest, &version.etag);
            let was_copied = is_completed(&version.headers, self.target);
            match newest.header(SOURCE_VERSION) {
                _ if version.listed.is_delete_marker => false,
                Some(source) => source == NULL && version.listed.is_null && (has_content || was_copied),
                None if is_of_client(newest) => {
                    has_content && id_in(newest).is_none() && source_of(&version.headers) == Some(NULL)
                }
                None => {
                    has_content
                        && (at == last || was_copied && copies_at(&version.headers, self.target).is_empty())
                }
            }
        })
    }

    /// Determines which versions a job must send so that the target has `history[last]`.
    pub(super) fn need(&self, history: &[OwnVersion], last: usize, newest: &HttpResponse) -> Need {
        match self.position(history, last, newest) {
            Some(at) if at == last => Need::Nothing,
            Some(at) if at < last => Need::From(at + 1),
            None if is_empty(newest) => Need::From(0),
            None if newest.status != 200 => self.need_above_marker(&history[..=last]),
            _ => Need::Conflict,
        }
    }

    /// Determines which versions a job must send if the target's newest version is a delete marker that is
    /// unknown locally. The local replication statuses show which versions lie below that marker.
    fn need_above_marker(&self, history: &[OwnVersion]) -> Need {
        let is_there =
            |own: &OwnVersion| is_completed(&own.headers, self.target) || source_of(&own.headers).is_some();
        let from = history.iter().rposition(is_there).map_or(0, |at| at + 1);
        let is_missing =
            |at: &usize| !history[*at].listed.is_delete_marker && self.is_selected(&history[*at]);
        if let Some(first) = (from..history.len()).find(is_missing) {
            return Need::From(first);
        }
        match history.last().filter(|last| last.listed.is_latest && !last.listed.is_delete_marker) {
            None => Need::Nothing,
            // The current version is itself a copy. Adding a rule for the reverse direction must not bring
            // back an object that was deleted at its source.
            Some(current)
                if source_of(&current.headers).is_some() && self.rule.asks_for_existing_objects() =>
            {
                Need::Conflict
            }
            // The object was restored locally, or was deleted only at the target, so send the current version
            // again.
            Some(_) => Need::From(history.len() - 1),
        }
    }

    /// Decides what the target needs for `change`, and returns the older versions that must be sent first. A
    /// client's change also needs older versions if it reaches the target before the job for existing objects
    /// does.
    pub(super) async fn plan(
        &self,
        change: &Change,
        newest: &HttpResponse,
    ) -> Result<Option<(Need, Option<OlderVersions>)>, Failure> {
        let may_have_older = !matches!(self.version, Some(VersionId::Id { order: 0, .. }));
        let overtakes_job = may_have_older && self.rule.asks_for_existing_objects() && is_empty(newest);
        if change.is_in_sequence() || change.kind == ChangeKind::Tag || !(change.is_of_job || overtakes_job) {
            return Ok(None);
        }
        let mut history = self.history().await?;
        let found = history.iter().rposition(|own| Some(own.listed.id().to_string()) == change.version);
        let end = match (found, self.version) {
            (Some(at), _) => history[at].listed.order,
            // The version was removed, but the job may have skipped the key because of that version. So the
            // older versions may still have to be sent.
            (None, Some(VersionId::Id { order, .. })) if !change.is_of_job => order,
            (None, _) => return Ok(change.is_of_job.then_some((Need::Conflict, None))),
        };
        let last = found.unwrap_or_else(|| history.partition_point(|own| own.listed.order < end));
        if let (Some(at), Some(former)) = (found, &change.former) {
            history[at].headers.clone_from(&former.headers);
        }
        let need = if change.is_of_job {
            self.need(&history, last, newest)
        } else {
            let was_tried = |own: &OwnVersion| {
                status_at(&own.headers, self.target).is_some_and(|status| status != PENDING)
                    || source_of(&own.headers).is_some()
            };
            Need::From(history[..last].iter().rposition(was_tried).map_or(0, |at| at + 1))
        };
        let older = match need {
            Need::From(first) if first < last => {
                let rest = history[first].listed.order..end;
                let mut older = OlderVersions { steps: Vec::new(), rest, was_absent: newest.status != 200 };
                self.add_steps(&mut older, &history, change);
                Some(older).filter(|older| !older.steps.is_empty())
            }
            _ => None,
        };
        Ok(Some((need, older)))
    }

    /// Moves the next versions from `older.rest` to `older.steps`.
    pub(super) fn add_steps(&self, older: &mut OlderVersions, history: &[OwnVersion], change: &Change) {
        let Range { start, end } = older.rest;
        let mut wanted = history.iter().filter(|own| {
            (start..end).contains(&own.listed.order)
                && self.is_selected(own)
                && status_at(&own.headers, self.target) != Some(WITHHELD)
        });
        let step = |own: &OwnVersion| Change {
            is_older: true,
            // Each step uses the time of the whole change, so that a client's write at the target is compared
            // with that time and not with the older version's.
            modified_unix_ms: if change.is_of_job { None } else { change.modified_unix_ms },
            ..own.change(change.bucket, change.unix_ms)
        };
        older.steps.extend(wanted.by_ref().take(STEPS_MAX).map(step));
        older.rest.start = wanted.next().map_or(end, |own| own.listed.order);
    }

    /// Adds a delete marker at the target if the target's current object is the copy of an older version.
    pub(super) async fn hide_older(&self, confirm_lead: &ConfirmLead) -> Result<(), Failure> {
        let newest = self.look(confirm_lead).await?;
        let history = self.history().await?;
        let is_copied = |own: &OwnVersion| {
            confirms(&newest, &own.listed.id().to_string())
                || id_in(&newest).is_some_and(|id| copies_at(&own.headers, self.target).contains(&id))
        };
        if newest.status == 200 && history.iter().any(|own| !own.listed.is_latest && is_copied(own)) {
            self.delete(&newest, None).await?;
        }
        Ok(())
    }
}

/// Whether the key has neither an object nor a delete marker at the target.
fn is_empty(newest: &HttpResponse) -> bool {
    newest.status != 200 && newest.header("x-amz-delete-marker") != Some("true")
}
