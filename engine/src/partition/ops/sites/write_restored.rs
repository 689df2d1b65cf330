//! Writes an object from a backup as a new current version, instead of at its former place among the versions
//! of its key.
//!
//! What must hold: the write has the effects of a client's copy, including the bucket's default retention,
//! events and replication. The former object stays until the new body is complete.

use super::{gather, restored};
use crate::api::{EventKind, ObjectError, WriteCondition};
use crate::core::raft::groups::Lead;
use crate::net::message::Refusal;
use crate::net::message::results::Merged;
use crate::partition::bucket::check_encrypted;
use crate::partition::proposal::Proposal;
use crate::partition::transition::{Cause, NewVersion};
use crate::partition::version::{KeyView, check_condition};
use crate::partition::{abandoned_parts, latch, lock, moves};
use crate::records::manifest::{BodyPart, ChunkOwner, Manifest};
use buckets_ring::id::UploadId;

/// Serves [`crate::net::message::SiteOp::WriteRestored`]. Fails with `Conflict` if `condition` does not hold,
/// and with `PreconditionFailed` if an earlier attempt has written the version with other chunks.
pub(super) async fn write(
    key: KeyView<'_>,
    lead: &Lead,
    NewVersion { mut manifest, inline }: NewVersion,
    parts: Option<&[u64]>,
    condition: &WriteCondition,
    mut proposal: Proposal,
) -> Result<Merged, Refusal> {
    let KeyView { core, group, bucket, .. } = key;
    let upload =
        if parts.is_some_and(|parts| parts.len() > 1) { UploadId::of_copy(manifest.object) } else { None };
    let _upload_latch = match upload {
        Some(upload) => Some(latch(core, group, gather::row(key, upload)).await?),
        None => None,
    };
    let key = key.begin(lead).await?;
    let open = key.open_bucket().await?;
    restored::check_kind_of_bucket(&open.settings)?;
    if let Some(written) = key.indexed_version(manifest.object).await? {
        key.commit_or_confirm(&mut proposal).await?;
        let chunks = |manifest: &Manifest| manifest.parts().first().map(BodyPart::id);
        let has_other_chunks = chunks(&manifest).is_some_and(|new| chunks(&written.manifest) != Some(new));
        return if has_other_chunks { Err(ObjectError::PreconditionFailed.into()) } else { Ok(Merged::Done) };
    }
    let current = key.current().await?;
    let checked = match check_condition(condition, current.as_ref()) {
        Ok(()) => key.check_newest(condition, current.as_ref()).await,
        Err(error) => Err(error.into()),
    };
    if let Err(Refusal::Object(ObjectError::PreconditionFailed | ObjectError::NoSuchKey)) = checked {
        return Err(ObjectError::Conflict("a client has changed the key meanwhile".into()).into());
    }
    checked?;
    match (parts, upload) {
        (Some(sizes), Some(upload)) => {
            let lacking = gather::complete(*key, upload, sizes, &mut manifest, &mut proposal).await?;
            if !lacking.is_empty() {
                return Ok(Merged::Lacking(lacking));
            }
        }
        (Some(_), None) => return Ok(Merged::Lacking(vec![1])),
        (None, _) => {
            check_encrypted(&open.settings, manifest.encryption.as_ref())?;
            abandoned_parts::check_not_abandoned(core, group, lead, manifest.parts()).await?;
            moves::check_new_parts(core, lead, group, manifest.parts()).await?;
            proposal.add_parts(manifest.parts(), || ChunkOwner::of_version(bucket, key.key, manifest.object));
        }
    }
    lock::lock_new(&key, &open.settings, &mut manifest, &mut proposal).await?;
    let new = NewVersion { manifest, inline };
    let transition = key.write(&open, current, new, Cause::Write(EventKind::Copy)).await?;
    key.apply(&mut proposal, &open, transition).await?;
    key.commit(&mut proposal).await?;
    Ok(Merged::Done)
}
