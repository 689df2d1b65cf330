//! Changes the tags or the access control list of a version, or what it says about its replication.

use crate::api::{ChangeableHeader, EventDetails, EventKind, REPLICATION_PENDING, VersionId, WriteCondition};
use crate::core::Core;
use crate::net::message::{Answer, Reply};
use crate::partition::bucket::open_bucket;
use crate::partition::change::Change;
use crate::partition::version::{Attribute, Key, check_condition, deleted};
use crate::partition::{latch, next_check};
use crate::records::lifecycle_rules::Written;
use crate::records::rows;
use buckets_ring::id::{BucketId, GroupId};
use std::rc::Rc;

/// Replaces a header of a version. Fails with `NoSuchKey`, `NoSuchVersion` or `DeleteMarker`.
pub(in crate::partition) async fn set_header(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    (key, version): (&str, Option<VersionId>),
    (header, value): (ChangeableHeader, Option<String>),
    condition: &WriteCondition,
    mut change: Change,
) -> Answer {
    let lead = core.lead(group)?;
    let _latch = latch(core, group, rows::object(bucket, key.as_bytes())).await?;
    let open = open_bucket(core, &lead, group, bucket).await?;
    let key = Key { core, group, view: &lead.view, bucket, key };
    let mut found = key.version_or_current(version).await?;
    if found.manifest.is_delete_marker() {
        return Err(deleted(&found.manifest).into());
    }
    check_condition(condition, Some(&found.manifest))?;
    let event = match (&header, &value) {
        (ChangeableHeader::Acl, _) => Some(EventKind::Acl),
        (ChangeableHeader::Tagging, Some(_)) => Some(EventKind::Tagged),
        (ChangeableHeader::Tagging, None) => Some(EventKind::Untagged),
        (ChangeableHeader::ReplicationTo(_), _) => None,
    };
    if event.is_some() {
        key.before_change(&mut change, &open, &mut found);
    }
    let is_pending = value.as_deref() == Some(REPLICATION_PENDING);
    let name = header.name();
    found.manifest.headers.retain(|(known, _)| *known != name);
    found.manifest.headers.extend(value.map(|value| (name.into_owned(), value)));
    let version = found.manifest.shown_version(open.settings.versioning);
    if let Some(event) = event {
        let attribute = if event == EventKind::Acl { Attribute::Acl } else { Attribute::Tags };
        key.note_changed(&mut change, &open, (found.manifest.lock, &mut found.manifest), attribute);
    }
    key.rewrite(&mut change, &found);
    if let Some(event) = event {
        change.add_event(&open.settings, bucket, || key.event(event, &found.manifest, version));
        // Lifecycle rules can ask for tags.
        next_check::schedule(&mut change.batch, &key, &lead, &open.settings, Written::Versions).await?;
    }
    if is_pending && let ChangeableHeader::ReplicationTo(target) = header {
        change.add_event(&open.settings, bucket, || EventDetails {
            target: Some(target),
            ..key.event(EventKind::ToReplicate, &found.manifest, version)
        });
    }
    change.commit(core, group, lead.term).await?;
    Ok(Reply::Stored(version))
}
