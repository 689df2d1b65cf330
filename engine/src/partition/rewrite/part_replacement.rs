//! Replaces a damaged part with a part that a restore has written.
//!
//! What must hold:
//! - The sender of the request must have verified that the new part has the same plaintext and data key as
//!   the former part. So the replacement counts as a rewrite, which object locks allow, and all borrowers of
//!   the body read the new part.
//! - The request is idempotent.

use crate::api::ObjectError;
use crate::core::Core;
use crate::core::invariants::require;
use crate::net::message::Refusal;
use crate::partition::proposal::Proposal;
use crate::partition::references::{self, Found};
use crate::partition::version::{KeyView, check_not_being_renamed};
use crate::partition::{abandoned_parts, moves};
use crate::records::manifest::{Body, BodyPart, ChunkOwner, Extent, FormerPart};
use buckets_ring::id::{GroupId, ObjectId};
use std::rc::Rc;

/// Serves [`crate::net::message::Request::MendPart`]: replaces the damaged part `former` with `new`.
/// Returns false if the record of `owner` no longer contains `former`.
pub(in crate::partition) async fn replace(
    core: &Rc<Core>,
    group: GroupId,
    owner: &ChunkOwner,
    former: ObjectId,
    new: BodyPart,
) -> Result<bool, Refusal> {
    core.check_space(group)?;
    let latches = references::lock(core, group, owner).await;
    let lead = core.lead(group)?;
    let is_placed_here = new.own().is_none_or(|part| Some(part.placement.partition) == group.as_partition());
    if core.map.group_for(owner.bucket, &owner.key) != group || !is_placed_here {
        return Err(ObjectError::Unavailable("the partition of the key was split meanwhile".into()).into());
    }
    if references::find(core, &lead.view, group, owner, new.id()).await?.is_some() {
        return core.confirm_leader(group, lead.term).await.map(|()| true);
    }
    let key = KeyView::of_owner(core, group, &lead.view, owner).under(&lead, &latches);
    let mut proposal = Proposal::default();
    let new = if let Some(mut found) = references::find(core, &lead.view, group, owner, former).await? {
        let damaged = found.part().clone();
        let is_as_long = damaged.body_len() == new.body_len();
        core.enforce(require("a mended part is as long as the damaged one", is_as_long), &owner.version)?;
        let mut was_to_be_packed = false;
        if let Found::OfVersion(version, _) = &found {
            check_not_being_renamed(&version.manifest)?;
            was_to_be_packed = version.manifest.is_to_be_packed();
        }
        let new = in_place_of(&damaged, new).ok_or_else(|| {
            ObjectError::Unsupported(
                "a repaired part cannot replace the several parts that clients see".into(),
            )
        })?;
        found.rewrite(&mut proposal, &key, owner, |found| *found.part_mut() = new.clone())?;
        if let Found::OfVersion(version, _) = &found {
            key.update_small_body(&mut proposal, was_to_be_packed, &version.manifest);
        }
        proposal.add_replaced_parts(
            ObjectId::from_random(core.env.random_id()),
            owner.version,
            vec![damaged],
        );
        new
    } else {
        let Some(mut version) = key.version_of_write(owner.version).await? else { return Ok(false) };
        let is_in_that_pack = matches!(version.manifest.body, Body::Packed(at) if at.pack == former);
        if !is_in_that_pack || version.manifest.size != new.body_len() {
            return Ok(false);
        }
        check_not_being_renamed(&version.manifest)?;
        let new = new.with_number(version.manifest.etag.parts().min(1));
        key.free_small_body(&mut proposal, &version.manifest);
        key.rewrite(&mut proposal, &mut version, |manifest| {
            manifest.body = Body::of_part(new.clone());
            manifest.former_part = FormerPart::default();
        })?;
        key.update_small_body(&mut proposal, false, &version.manifest);
        new
    };
    let added = [new];
    abandoned_parts::check_not_abandoned(core, group, &lead, &added).await?;
    moves::check_new_parts(core, &lead, group, &added).await?;
    proposal.add_parts(&added, || owner.clone());
    proposal.commit(core, group, lead.term).await?;
    Ok(true)
}

/// Adjusts `new` so that clients see the same part numbers and sizes as in `damaged`. Returns `None` if `new`
/// cannot record these sizes.
fn in_place_of(damaged: &BodyPart, mut new: BodyPart) -> Option<BodyPart> {
    if damaged.shown_count() > 1 {
        match &mut new {
            BodyPart::Own(part) if part.extent() == Extent::plain(part.size) => {
                let sizes = damaged.shown_sizes().map(|size| u32::try_from(size).ok());
                part.joined_sizes = sizes.collect::<Option<_>>()?;
            }
            BodyPart::Borrowed(part) => part.shown_sizes = damaged.shown_sizes().collect(),
            BodyPart::Own(_) | BodyPart::Gap(_) => return None,
        }
    }
    Some(new.with_number(damaged.number()))
}
