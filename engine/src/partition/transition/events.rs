//! The events of a transition, for notifications, replication and the change feed.

use super::{Actor, Attribute, Cause, Step, Transition};
use crate::api::{BucketSettings, EventDetails, EventKind, LockEdit, ObjectLock, TAGGING, Versioning};
use crate::partition::lock::may_change;
use crate::partition::proposal::Proposal;
use crate::partition::version::{KeyTransaction, former_version};
use crate::records::manifest::Manifest;

pub(super) fn derive(
    key: &KeyTransaction<'_>,
    proposal: &mut Proposal,
    settings: &BucketSettings,
    transition: &Transition,
) {
    if settings.notification.is_none() {
        return;
    }
    let is_removal =
        transition.cause == Cause::Remove(Actor::Client) && settings.versioning == Versioning::Enabled;
    for step in &transition.steps {
        let Some(version) = step.after.as_ref().or(step.before.as_ref()) else { continue };
        let has_object = step.after.is_some() && !version.manifest.is_delete_marker();
        let version = &version.manifest;
        for kind in kinds(step, transition.cause, settings.versioning).into_iter().flatten() {
            proposal.add_event(settings, key.bucket, || {
                let event = key.event(kind, version, version.shown_version(settings.versioning));
                if has_object {
                    event
                } else {
                    EventDetails {
                        size: 0,
                        etag: String::new(),
                        tagging: None,
                        headers: Vec::new(),
                        former: is_removal.then(|| former_version(version)),
                        ..event
                    }
                }
            });
        }
        if let (Some(before), Cause::Edit(_) | Cause::Merge(_)) = (&step.before, transition.cause)
            && before.manifest.lock != version.lock
        {
            let edits = lock_edits(before.manifest.lock, version.lock, key.core.wall_unix_ms());
            for edit in edits.into_iter().flatten() {
                proposal.add_event(settings, key.bucket, || {
                    let shown = version.shown_version(settings.versioning);
                    key.event(EventKind::ToReplicate, version, shown).about_lock(edit)
                });
            }
        }
    }
}

/// Returns the edits of the retention and the legal hold that have to be replicated. Releasing a legal hold
/// that was never set does not count as an edit, because a replica may have a hold of its own.
fn lock_edits(before: ObjectLock, after: ObjectLock, now_unix_ms: u64) -> [Option<LockEdit>; 2] {
    let retention = if may_change(before.retention, after.retention, now_unix_ms, false) {
        LockEdit::Extension
    } else {
        LockEdit::Bypass
    };
    let is_held = |lock: ObjectLock| lock.legal_hold == Some(true);
    [
        (before.retention != after.retention).then_some(retention),
        (is_held(before) != is_held(after)).then_some(LockEdit::LegalHold),
    ]
}

/// Returns the kinds of events that a step causes. A version that is only replaced, or that only becomes
/// current or noncurrent, causes no event of its own.
fn kinds(step: &Step, cause: Cause, versioning: Versioning) -> [Option<EventKind>; 2] {
    let removal = |actor| if actor == Actor::Rule { EventKind::Expired } else { EventKind::Removed };
    let kind = match (&step.before, &step.after) {
        (None, Some(new)) => match cause {
            Cause::Write(kind) => Some(kind),
            Cause::RenameTo => Some(EventKind::Copy),
            Cause::Delete(Actor::Rule) => Some(EventKind::ExpiredWithMarker),
            Cause::Delete(_) => Some(EventKind::DeleteMarker),
            Cause::Merge(_) if new.manifest.is_delete_marker() => Some(EventKind::DeleteMarker),
            Cause::Merge(_) => Some(EventKind::Put),
            _ => None,
        },
        (Some(_), None) => match cause {
            Cause::Delete(actor) if versioning == Versioning::Off => Some(removal(actor)),
            Cause::Remove(actor) => Some(removal(actor)),
            Cause::RenameFrom { .. } => Some(EventKind::Removed),
            _ => None,
        },
        (Some(before), Some(after)) => match cause {
            Cause::Append => Some(EventKind::Put),
            Cause::Edit(Attribute::Tags) => Some(tagging(&after.manifest)),
            Cause::Edit(Attribute::Acl) => Some(EventKind::Acl),
            Cause::Merge(_) => {
                let former = before.manifest.stamps();
                let merged = after.manifest.stamps();
                let tags = (merged.tags != former.tags).then(|| tagging(&after.manifest));
                return [tags, (merged.acl != former.acl).then_some(EventKind::Acl)];
            }
            _ => None,
        },
        (None, None) => None,
    };
    [kind, None]
}

fn tagging(version: &Manifest) -> EventKind {
    if version.headers.iter().any(|(name, _)| name == TAGGING) {
        EventKind::Tagged
    } else {
        EventKind::Untagged
    }
}
