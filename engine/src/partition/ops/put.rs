//! Writes a new version of an object: checks its condition against the current one, and replaces that in one batch.

use crate::api::{EventKind, ObjectError, PutOutcome, Versioning, WriteCondition};
use crate::core::Core;
use crate::net::message::{Answer, Reply};
use crate::partition::bucket::{check_encrypted, open_bucket};
use crate::partition::change::Change;
use crate::partition::rewrite::deduplication;
use crate::partition::version::{Key, NewVersion, check_condition};
use crate::partition::{abandoned_parts, latch, lock, moves, next_check};
use crate::records::lifecycle_rules::Written;
use crate::records::manifest::ChunkOwner;
use crate::records::rows;
use buckets_ring::id::{BucketId, GroupId};
use std::rc::Rc;

pub(in crate::partition) async fn put(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    NewVersion { mut manifest, inline, event }: NewVersion,
    condition: &WriteCondition,
    mut change: Change,
) -> Answer {
    let lead = core.lead(group)?;
    let _latch = latch(core, group, rows::object(bucket, key.as_bytes())).await?;
    let open = open_bucket(core, &lead, group, bucket).await?;
    let versioning = open.settings.versioning;
    let versions = Key { core, group, view: &lead.view, bucket, key };
    let current = versions.current().await?;
    if let Some(current) = &current
        && current.object == manifest.object
    {
        // A repeated request that was already executed.
        return Ok(Reply::Stored(current.shown_version(versioning)));
    }
    check_encrypted(&open.settings, manifest.encryption.as_ref())?;
    abandoned_parts::check_not_abandoned(core, group, &lead, manifest.parts()).await?;
    moves::check_new_parts(core, &lead, group, manifest.parts()).await?;
    match (condition, &current) {
        (WriteCondition::ExtendsAt(_, size), Some(current)) if current.size != *size => {
            return Err(ObjectError::WrongOffset.into());
        }
        (WriteCondition::Extends(object) | WriteCondition::ExtendsAt(object, _), Some(current))
            if current.object == *object =>
        {
            // They may have changed since the writer has read the object.
            manifest.headers.clone_from(&current.headers);
        }
        (WriteCondition::Extends(_) | WriteCondition::ExtendsAt(..), _) => {
            return Err(ObjectError::WrongOffset.into());
        }
        _ => check_condition(condition, current.as_ref())?,
    }
    versions.check_newest(condition, current.as_ref()).await?;
    lock::lock_new(core, &lead, group, &open.settings, &mut manifest, &mut change).await?;
    let owner = || ChunkOwner { bucket, key: key.to_owned(), version: manifest.object, upload: None };
    change.add_parts(manifest.parts(), owner);
    deduplication::schedule(core, &mut change, &open.settings, &manifest, owner);
    let said_unix_ms = manifest.modified_unix_ms;
    let next = Some(NewVersion { manifest, inline, event });
    let version = versions.replace(&mut change, &open, current.as_ref(), next).await?;
    let written = Written::Object { leaves_older: versioning != Versioning::Off };
    next_check::schedule(&mut change.batch, &versions, &lead, &open.settings, written).await?;
    change.commit(core, group, lead.term).await?;
    // Clients are told the time of a copy.
    if event == EventKind::Copy
        && let Ok(Some(stored)) = versions.current().await
        && stored.modified_unix_ms != said_unix_ms
    {
        return Ok(Reply::Completed(Box::new(PutOutcome { version, ..PutOutcome::of(&stored) })));
    }
    Ok(Reply::Stored(version))
}
