//! Replaces stored bytes with a copy in new parts: reads the bytes, writes the copy, and commits it if the
//! record is unchanged.
//!
//! What must hold:
//! - A copy has the full redundancy of the current erasure code: it has at least M parity chunks, and all its
//!   chunks are durable before a record refers to it.
//! - No latch is held while the copy is written. Afterwards, one batch changes the records under their
//!   latches, in the Raft term in which the records were compared, and marks the former chunks as garbage.
//!   Readers can retain the former chunks, as they retain the chunks of a replaced version.
//! - No record refers to a copy that was abandoned, or that was placed with an outdated topology.
//! - A copy is removed if no record refers to it, but never while its batch might still be committed.

mod damaged_part;
pub(super) mod deduplication;
pub(super) mod joining;
pub(super) mod packing;
pub(super) mod part_replacement;
pub(super) mod recode;
pub(super) mod relocation;

use super::proposal::Proposal;
use super::references::{self, Found};
use super::version::KeyView;
use super::{abandoned_parts, borrowing, moves};
use crate::api::ObjectError;
use crate::body::block_reader::BlockReader;
use crate::chunk::{PartStream, drop_part};
use crate::core::Core;
use crate::core::invariants::require;
use crate::core::led_partitions::latches::KeyLatch;
use crate::core::raft::groups::Lead;
use crate::net::message::results::NewLoan;
use crate::net::message::{ClientRead, Refusal, partition_op};
use crate::records::manifest::{Body, BodyPart, Borrowed, ChunkOwner, Manifest, Part, Parts};
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// Fails while any disk that receives chunks under the partition's current erasure code is out of service. A
/// copy written in that state would be coded with fewer data chunks, and would therefore take more space.
pub(super) fn check_disks(core: &Core, group: GroupId) -> Result<(), Refusal> {
    let disks = core.map.disks_for(group.as_partition().unwrap_or_default()).disks;
    let Some(disk) = disks.into_iter().find(|disk| !core.map.in_service(*disk)) else { return Ok(()) };
    Err(ObjectError::Unavailable(format!("{} is not in service", core.map.disk_name(disk))).into())
}

/// Fails unless this core leads the partition, all disks of the partition are in service, and there is space
/// for new index rows.
pub(super) fn check_may_rewrite(core: &Core, group: GroupId) -> Result<(), Refusal> {
    core.lead(group)?;
    check_disks(core, group)?;
    core.check_space(group)
}

/// Reads a byte range of a part in its stored form, without decrypting or decompressing it.
pub(super) async fn read(
    core: &Rc<Core>,
    part: &Part,
    range: Range<u64>,
    owner: &Rc<ChunkOwner>,
) -> Result<Vec<u8>, ObjectError> {
    if range.end > part.size {
        return Err(ObjectError::Internal("a part is shorter than a record says".into()));
    }
    let bytes = (range.end - range.start) as usize;
    BlockReader::new(PartStream::new(core, part, range, owner, ClientRead::BACKGROUND)?)
        .read_exact(bytes)
        .await
}

/// Replaces each run of adjacent parts of one record with the single part that `write` produces from the run.
/// Returns the new parts that the record refers to.
pub(super) async fn rewrite_parts<'a, P: Clone + Into<BodyPart> + 'a>(
    core: &Rc<Core>,
    group: GroupId,
    owner: &ChunkOwner,
    runs: impl IntoIterator<Item = &'a [P]>,
    mut write: impl AsyncFnMut(&[P]) -> Result<BodyPart, ObjectError>,
) -> Result<Vec<BodyPart>, Refusal> {
    let mut copied = Vec::new();
    let mut copies = Vec::new();
    let written = async {
        for run in runs {
            let former: Vec<BodyPart> = run.iter().cloned().map(P::into).collect();
            // Skips the run if its first part was removed after the caller read the record.
            if references::find(core, &core.lead(group)?.view, group, owner, former[0].id()).await?.is_some()
            {
                copies.push(write(run).await?);
                copied.push(former);
            }
        }
        Ok::<_, Refusal>(())
    };
    if let Err(refusal) = written.await {
        settle(core, owner, &copies, &[]).await;
        return Err(refusal);
    }
    let Some(first) = copied.first().map(|run| run[0].id()) else { return Ok(Vec::new()) };
    let refer = async |lead: &Lead, latches: &[KeyLatch], proposal: &mut Proposal| {
        let found = references::find(core, &lead.view, group, owner, first).await?;
        let Some(mut found) = found else { return Ok(Vec::new()) };
        let was_to_be_packed =
            matches!(&found, Found::OfVersion(version, _) if version.manifest.is_to_be_packed());
        let mut former = Vec::new();
        let mut used = Vec::new();
        let mut are_whole = true;
        let key = KeyView::of_owner(core, group, &lead.view, owner).under(lead, latches);
        found.rewrite(proposal, &key, owner, |found| {
            for (run, copy) in copied.iter().zip(&copies) {
                if let Some(replaced) = replace_run(found, run, copy) {
                    are_whole &= is_as_long(&replaced, copy);
                    former.extend(replaced);
                    used.push(copy.clone());
                }
            }
        })?;
        core.enforce(require("a copy is as long as the parts that it replaces", are_whole), &owner.version)?;
        if let Found::OfVersion(version, _) = &found
            && owner.bucket != BucketId::PACKS
        {
            key.update_small_body(proposal, was_to_be_packed, &version.manifest);
        }
        proposal.add_replaced_parts(ObjectId::from_random(core.env.random_id()), owner.version, former);
        Ok(used)
    };
    commit_copies(core, group, owner, &copies, references::lock(core, group, owner), refer).await
}

fn is_as_long(replaced: &[BodyPart], copy: &BodyPart) -> bool {
    match (replaced, copy) {
        // A copy of a single part inherits the compression and encryption fields of that part, so the stored
        // sizes are compared.
        ([BodyPart::Own(part)], BodyPart::Own(copy)) => part.size == copy.size,
        _ => replaced.iter().map(BodyPart::body_len).sum::<u64>() == copy.body_len(),
    }
}

/// Replaces `run` with `copy` in the record. Returns the replaced parts, or `None` if the record no longer
/// contains the run.
fn replace_run(found: &mut Found, run: &[BodyPart], copy: &BodyPart) -> Option<Vec<BodyPart>> {
    let body = match (found, run) {
        // For a run of one part, only the id and the placement of the part change.
        (found, [part]) => return found.replace_part(part.id(), copy).map(|former| vec![former]),
        // A run of several parts comes from appends, which have already removed the per-part checksums from
        // the manifest. So only the manifest's `body` needs to change.
        (Found::OfVersion(version, _), _) => &mut version.manifest.body,
        (Found::Kept(kept, _), _) => &mut kept.body,
        (Found::OfUpload(_), _) => return None,
    };
    let Body::Chunked(Parts { all: parts }) = body else { return None };
    let at = parts.windows(run.len()).position(|there| there == run)?;
    Some(parts.splice(at..at + run.len(), [copy.clone()]).collect())
}

/// Commits copies that were written for `owner`, and removes the unused copies.
///
/// `lock` takes the latches of the owner and of all records that change. `refer` runs under these latches. It
/// updates the records that still contain the copied data, and returns the copies that the records refer to.
/// If `refer` returns no copy, nothing is committed.
pub(super) async fn commit_copies(
    core: &Rc<Core>,
    group: GroupId,
    owner: &ChunkOwner,
    copies: &[BodyPart],
    lock: impl Future<Output = Vec<KeyLatch>>,
    refer: impl AsyncFnOnce(&Lead, &[KeyLatch], &mut Proposal) -> Result<Vec<BodyPart>, Refusal>,
) -> Result<Vec<BodyPart>, Refusal> {
    let commit = async {
        // The erasure code may have changed since the write began, so the copies are checked against the
        // current code.
        let planned = core.map.disks_for(group.as_partition().unwrap_or_default()).coding;
        let is_weaker = |copy: &Part| copy.placement.missing != 0 || copy.placement.m < planned.m();
        if copies.iter().filter_map(BodyPart::own).any(is_weaker) {
            return Err(ObjectError::Unavailable("a disk of the partition is not available".into()).into());
        }
        let latches = lock.await;
        let lead = core.lead(group)?;
        let mut proposal = Proposal::default();
        let used = refer(&lead, &latches, &mut proposal).await?;
        if !used.is_empty() {
            abandoned_parts::check_not_abandoned(core, group, &lead, &used).await?;
            moves::check_new_parts(core, &lead, group, &used).await?;
            proposal.add_parts(&used, || owner.clone());
            proposal.commit(core, group, lead.term).await?;
        }
        Ok::<_, Refusal>(used)
    };
    // The commit gets long time slices, because clients wait for the latches that it holds.
    let used = core.env.with_long_slices(commit).await;
    match &used {
        Ok(used) => settle(core, owner, copies, used).await,
        Err(refusal) if refusal.is_definite() => settle(core, owner, copies, &[]).await,
        // The batch may have been committed, so the chunks stay. `pending_chunks` decides later whether to
        // keep them.
        Err(_) => {}
    }
    used
}

/// Hands a copy that was written for `lender` over to the lender's partition, and borrows the copy from
/// there. The inner `Err` is the manifest of a part with the same digest that another writer has added
/// meanwhile.
pub(super) async fn leave_at(
    core: &Rc<Core>,
    lender: &ChunkOwner,
    copy: Part,
    digest: Option<&str>,
    borrower: &ChunkOwner,
) -> Result<Result<Borrowed, Arc<Manifest>>, Refusal> {
    let (id, loan, borrowed) = borrowing::new_loan(core, lender, 0..copy.body_len(), borrower);
    let manifest = Box::new(Manifest::of_shared_part(lender.version, copy.clone().into(), digest));
    let coding = core.map.disks_for_key(lender.bucket, &lender.key).coding;
    let answer = if copy.placement.missing == 0 && copy.placement.m >= coding.m() {
        borrowing::ask(core, partition_op::LendNew { lender: lender.clone(), manifest, id, loan }).await
    } else {
        Err(ObjectError::Unavailable("a disk of the partition is not available".into()).into())
    };
    match &answer {
        Ok(NewLoan::Added) => core.confirm_chunks(&copy, lender),
        // The lender may have added the copy, so the chunks stay. `pending_chunks` decides later whether to
        // keep them.
        Err(refusal) if !refusal.is_definite() => {}
        _ => drop(drop_part(core, &copy).await),
    }
    Ok(if let NewLoan::HasEqual(equal) = answer? { Err(equal) } else { Ok(borrowed) })
}

/// Confirms the chunks of the copies in `used`. For every other copy, removes its chunks or ends its loan.
async fn settle(core: &Rc<Core>, owner: &ChunkOwner, copies: &[BodyPart], used: &[BodyPart]) {
    let mut unused_loans = Vec::new();
    for copy in copies {
        match (copy.own(), used.iter().any(|used| used.id() == copy.id())) {
            (Some(own), true) => core.confirm_chunks(own, owner),
            (Some(own), false) => drop(drop_part(core, own).await),
            (None, true) => {}
            (None, false) => unused_loans.push(copy.clone()),
        }
    }
    // A lender that does not respond discovers later that its loan is unused, so failures are ignored.
    borrowing::give_back(core, &unused_loans, &borrowing::Silent::default()).await;
}
