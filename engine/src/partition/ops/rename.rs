//! Renames: a current object gets another key, which is usually in another partition.
//!
//! What must hold:
//! - While an object is being renamed, clients cannot change it.
//! - The partition of the new key alone decides the outcome: it either writes the new version and records the
//!   rename in one batch, or abandons this attempt. Once the partition of the old key knows the decision, it
//!   removes or unlocks the object. So the object always has at least one key, and only one in the end.
//! - The node that performs the rename passes the decision on if it knows the outcome for certain. Otherwise
//!   the partition of the old key requests the decision from the partition of the new key.
//! - A decision is remembered for a day, for repeated requests, and in any case until the partition of the
//!   old key knows it.
//! - The chunks of an object stay where they are. The partition of the key for which they were written keeps
//!   them, and exactly one version refers to them. Renaming that version again passes the reference on. Any
//!   operation that removes that version lists the chunks in its garbage.
//! - In a bucket that has had snapshots, the new version borrows the body instead and counts as a copy,
//!   because snapshots may need the body of the old version. An object that already borrows from a lender
//!   whose data may move (a copy by reference, or an object in a tier) borrows again under the new key,
//!   because the lender must be able to notify that key.
//! - Small bodies are copied, because a reference would cost each read more than it saves. The decision
//!   records whether the new version is a copy.
//! - Removing the old key adds an event even if the event queue is full, because the rename can no longer be
//!   rejected. So there must be room for the event when the rename begins.
//!
//! [`damaged_renames`] describes what holds if a record is damaged. `engine/tests/all/models/renames.rs`
//! checks every order of the steps.

use super::damaged_renames;
use crate::api::{BucketSettings, ObjectError, Versioning, WriteCondition};
use crate::core::{Core, View};
use crate::net::message::results::{RenameOutcome, RowsPage};
use crate::net::message::{ReadFrom, Refusal, partition_op};
use crate::partition::damaged_rows::note_kept;
use crate::partition::lock_clock::are_ages_known;
use crate::partition::proposal::Proposal;
use crate::partition::scan::{count_rows, is_damage, next_row, read_page, read_record, read_row, read_rows};
use crate::partition::transition::{Cause, NewVersion, Transition};
use crate::partition::version::{FoundVersion, KeyView, check_condition, check_not_being_renamed};
use crate::partition::{abandoned_parts, latch, moves, references};
use crate::records::manifest::{Body, ChunkOwner, Lending, Manifest, RenameRecord};
use crate::records::rows::{self, RowKind};
use crate::times;
use buckets_index::WriteBatch;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::rc::Rc;
use std::sync::Arc;

/// The number of unfinished renames that are finished concurrently, per destination partition.
const ENDED_AT_ONCE: usize = 64;
/// The number of rows that are read at once when old rename records are deleted, or the kept bodies of a
/// removed bucket are freed.
const FORGOTTEN_AT_ONCE: usize = 256;

/// Begins a rename by locking the object at its old key. Returns the object's manifest.
pub(in crate::partition) async fn begin(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    rename: &RenameRecord,
) -> Result<Arc<Manifest>, Refusal> {
    let lead = core.lead(group)?;
    let key = KeyView::new(core, group, &lead.view, bucket, &rename.from).begin(&lead).await?;
    let open = key.open_bucket().await?;
    check_not_versioned(&open.settings)?;
    let manifest = key.current().await?.ok_or(ObjectError::NoSuchKey)?;
    check_not_being_renamed(&manifest)?;
    key.check_nothing_kept(manifest.object).await?;
    if let Some(rules) = open.settings.notification
        && (!core.options.drops_events || open.settings.feed.is_some())
        && let Err(full) = core.partitions.events.check_room(group, lead.term, bucket, rules)
    {
        return Err(full.refusal().into());
    }
    let mut locked = FoundVersion::current(manifest);
    let mut proposal = Proposal::default();
    key.rewrite(&mut proposal, &mut locked, |manifest| manifest.is_being_renamed = true)?;
    let row = rows::being_renamed(bucket, rename.from.as_bytes());
    proposal.batch.put(row.clone(), rename.encode());
    // If the outcome of this commit is unknown, the next leader finds the rename by scanning for its row.
    key.commit(&mut proposal).await?;
    core.partitions.begun_renames.borrow_mut().insert((group, row), core.env.now());
    Ok(Arc::new(locked.manifest))
}

/// Writes the version at the new key, which is the commit point of the rename.
pub(in crate::partition) async fn put(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    rename: &RenameRecord,
    mut new: NewVersion,
    condition: &WriteCondition,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let key = KeyView::new(core, group, &lead.view, bucket, &rename.to).begin(&lead).await?;
    if let Some(done) = find_done(core, &lead.view, group, bucket, rename).await? {
        return if done.object == rename.object {
            Ok(())
        } else {
            // Another attempt of the same request has already performed the rename.
            Err(ObjectError::OperationAborted.into())
        };
    }
    abandoned_parts::check_id_not_abandoned(core, group, &lead, rename.object).await?;
    // The part of a copied body may have a different id than the version, so the parts are checked too.
    abandoned_parts::check_not_abandoned(core, group, &lead, new.manifest.parts()).await?;
    moves::check_new_parts(core, &lead, group, new.manifest.parts()).await?;
    let open = key.open_bucket().await?;
    check_not_versioned(&open.settings)?;
    if open.settings.epoch().is_after_a_snapshot() && matches!(new.manifest.body, Body::Renamed(_)) {
        let why = "a snapshot of the bucket was taken in the meantime; retry the rename";
        return Err(ObjectError::Unavailable(why.into()).into());
    }
    let current = key.current().await?;
    if current.as_ref().is_some_and(|current| current.is_being_renamed) {
        // The destination is itself being renamed. Waiting could deadlock, because that rename may be waiting
        // for this one.
        return Err(ObjectError::SlowDown.into());
    }
    check_condition(condition, current.as_ref())?;
    let mut proposal = Proposal::requested_by(rename.requester.clone());
    let owner = || ChunkOwner { bucket, key: rename.to.clone(), version: rename.object, upload: None };
    proposal.add_parts(new.manifest.parts(), owner);
    // The renamed object normally keeps its modification time. If that time, in whole seconds, is not later
    // than the replaced object's, HTTP caches would keep serving the replaced content, and lifecycle rules
    // would remove the key early. In that case the renamed object gets the current time, like a write.
    let own_unix_s = new.manifest.modified_unix_ms / 1000;
    if current.as_ref().is_some_and(|current| current.modified_unix_ms / 1000 >= own_unix_s) {
        new.manifest.modified_unix_ms = core.wall_unix_ms().max(open.least_unix_ms);
    }
    let transition = key.write(&open, current, new, Cause::RenameTo).await?;
    key.apply(&mut proposal, &open, transition).await?;
    let row = rows::renamed(rename.id, bucket, rename.to.as_bytes());
    proposal.batch.put(rows::renamed_at(core.wall_unix_ms(), &row), Bytes::new());
    proposal.batch.put(row, RenameRecord { requester: None, ..rename.clone() }.encode());
    key.commit(&mut proposal).await
}

/// Finishes a rename at the old key: removes the object if the rename has happened, and unlocks it otherwise.
/// May be repeated at any time.
pub(in crate::partition) async fn end(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    rename: &RenameRecord,
    has_happened: Option<bool>,
) -> Result<RenameOutcome, Refusal> {
    // No latch is held while the other partition is asked, because two partitions that wait for each other
    // would deadlock.
    let done = match has_happened {
        Some(has_happened) => has_happened.then(|| rename.clone()),
        None => {
            let decide = partition_op::DecideRename { bucket, rename: rename.clone() };
            match core.ask_group(core.map.group_for(bucket, &rename.to), decide).await {
                Ok(done) => done.map(|done| *done),
                Err(refusal) => {
                    if is_damage(&refusal) {
                        mark_damaged(core, group, bucket, rename).await?;
                    }
                    return Err(refusal);
                }
            }
        }
    };
    let outcome = if done.is_some() { RenameOutcome::Renamed } else { RenameOutcome::Aborted };
    let lead = core.lead(group)?;
    let key = KeyView::new(core, group, &lead.view, bucket, &rename.from).begin(&lead).await?;
    let row = rows::being_renamed(bucket, rename.from.as_bytes());
    let begun = read_record(core, &lead.view, group, &row, RenameRecord::decode).await?;
    let Some(begun) = begun.filter(|begun| begun.object == rename.object) else {
        // This rename has already been finished.
        core.confirm_leader(group, lead.term).await?;
        return Ok(outcome);
    };
    let Some(locked) = key.current().await?.filter(|current| current.is_being_renamed) else {
        // The object's record was damaged and has been deleted, so only the rename's row is removed. The key
        // may have another object by now, and the bucket may be gone.
        let mut batch = WriteBatch::new();
        batch.delete(row);
        core.propose(group, lead.term, batch).await?;
        return Ok(outcome);
    };
    let open = key.open_bucket().await?;
    let mut proposal = Proposal::requested_by(begun.requester);
    proposal.adds_all_events = true;
    match &done {
        Some(done) => {
            let is_late = has_happened.is_none() || core.is_unconfirmed_site();
            let transition = Transition::rename_from(locked, done.is_copied, is_late);
            key.apply(&mut proposal, &open, transition).await?;
        }
        None => {
            proposal.batch.delete(row.clone());
            let mut locked = FoundVersion::current(locked);
            key.rewrite(&mut proposal, &mut locked, |manifest| manifest.is_being_renamed = false)?;
        }
    }
    key.commit(&mut proposal).await?;
    core.partitions.begun_renames.borrow_mut().remove(&(group, row));
    Ok(outcome)
}

/// Empties the record of a rename in progress, because the record of its decision is damaged. The emptied
/// record then counts as damaged too.
async fn mark_damaged(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    rename: &RenameRecord,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let _latch = latch(core, group, rows::object(bucket, rename.from.as_bytes())).await?;
    let row = rows::being_renamed(bucket, rename.from.as_bytes());
    let begun = read_record(core, &lead.view, group, &row, RenameRecord::decode).await?;
    if begun.is_some_and(|begun| begun.object == rename.object) {
        let mut batch = WriteBatch::new();
        batch.put(row, Bytes::new());
        core.propose(group, lead.term, batch).await?;
    }
    Ok(())
}

/// Returns the record of the rename if this attempt has renamed the object. Otherwise abandons the attempt,
/// so that it can never succeed.
pub(in crate::partition) async fn decide(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    rename: &RenameRecord,
) -> Result<Option<Box<RenameRecord>>, Refusal> {
    let lead = core.lead(group)?;
    let key = KeyView::new(core, group, &lead.view, bucket, &rename.to).begin(&lead).await?;
    let done = match find_done(core, &lead.view, group, bucket, rename).await {
        // The record of the decision is damaged. As long as the new version still exists, it proves that the
        // rename has happened.
        Err(refusal) if is_damage(&refusal) => {
            let new =
                key.current().await?.filter(|current| current.object == rename.object).ok_or(refusal)?;
            Some(RenameRecord { is_copied: !matches!(new.body, Body::Renamed(_)), ..rename.clone() })
        }
        done => done?.filter(|done| done.object == rename.object),
    };
    match done {
        Some(_) => core.confirm_leader(group, lead.term).await?,
        None => abandoned_parts::abandon(core, group, &lead, rename.object).await?,
    }
    Ok(done.map(Box::new))
}

/// Returns the record of the attempt that has renamed the object, if there is one. Fails with `OtherRename`
/// if that attempt had a different source key.
pub(in crate::partition) async fn find(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    rename: &RenameRecord,
    from: &ReadFrom,
) -> Result<Option<Box<RenameRecord>>, Refusal> {
    let view = core.read_view(group, from).await?;
    match find_done(core, &view, group, bucket, rename).await? {
        Some(done) if done.from != rename.from => Err(ObjectError::OtherRename.into()),
        done => Ok(done.map(Box::new)),
    }
}

/// Returns a page of the rows of finished renames, beginning at the row `from`.
pub(in crate::partition) async fn list(
    core: &Rc<Core>,
    group: GroupId,
    from: Option<Bytes>,
    max: usize,
) -> Result<RowsPage, Refusal> {
    let lead = core.lead(group)?;
    let Range { start, end } = rows::all_renamed();
    let start = from.unwrap_or_default().clamp(start, end.clone());
    let (rows, next) = read_page(core, &lead, group, start..end, max).await?;
    core.confirm_leader(group, lead.term).await?;
    Ok(RowsPage { rows, next })
}

async fn find_done(
    core: &Rc<Core>,
    view: &View,
    group: GroupId,
    bucket: BucketId,
    rename: &RenameRecord,
) -> Result<Option<RenameRecord>, Refusal> {
    let row = rows::renamed(rename.id, bucket, rename.to.as_bytes());
    read_record(core, view, group, &row, RenameRecord::decode).await
}

fn check_not_versioned(settings: &BucketSettings) -> Result<(), ObjectError> {
    match settings.versioning {
        Versioning::Off => Ok(()),
        _ => {
            let why = "Versions never change: objects of a versioned bucket cannot be renamed.";
            Err(ObjectError::InvalidBucketState(why.into()))
        }
    }
}

/// Frees the chunks that were kept for a renamed object, after that object has been removed.
pub(in crate::partition) async fn release_kept(
    core: &Rc<Core>,
    group: GroupId,
    owner: &ChunkOwner,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let latches = references::lock(core, group, owner).await;
    let key = KeyView::of_owner(core, group, &lead.view, owner).under(&lead, &latches);
    let mut proposal = Proposal::default();
    match key.kept(owner.version).await {
        Err(refusal) if is_damage(&refusal) => {
            // The record of the body that was kept for the renamed object is damaged. If copies or snapshots
            // still refer to the body (loans), keep the record. The record is deleted when the last loan
            // ends.
            let loans = rows::loans_of(owner.bucket, owner.key.as_bytes(), owner.version);
            if count_rows(core, &lead, group, loans, 1).await? > 0 {
                return core.confirm_leader(group, lead.term).await;
            }
            // The damaged record is deleted anyway, because there is no other way to remove it. Its chunks
            // are later removed like any unreferenced chunks.
            proposal.removes_damage = true;
        }
        Err(refusal) => return Err(refusal),
        Ok(Some(kept)) if kept.sharing.lending != Lending::None => {
            match kept.sharing.lending {
                Lending::Lent => key.keep_for_loans(&mut proposal, &kept, false).await?,
                _ => return core.confirm_leader(group, lead.term).await,
            }
            return key.commit(&mut proposal).await;
        }
        Ok(Some(kept)) => proposal.add_garbage(kept.object, kept.parts()),
        Ok(None) => {
            if key.version_of_write(owner.version).await?.is_some() {
                // The original version still exists, so the rename has not been finished in this partition
                // yet.
                return Err(ObjectError::OperationAborted.into());
            }
            core.confirm_leader(group, lead.term).await?;
            return Ok(());
        }
    }
    proposal.batch.delete(rows::kept(owner.bucket, owner.key.as_bytes(), owner.version));
    key.commit(&mut proposal).await
}

/// Frees all chunks that are kept for objects of a removed bucket. Nothing else frees the kept chunks of
/// objects whose records were damaged.
pub(in crate::partition) async fn release_all_kept(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let first = rows::bucket_start(RowKind::KeptBody, bucket);
    let end = rows::after_prefix(&first).unwrap_or_default();
    let mut start = Bound::Included(first);
    loop {
        let found = read_rows(core, &lead, group, start, &end, FORGOTTEN_AT_ONCE).await?;
        let Some((last, _)) = found.last().cloned() else { return Ok(()) };
        start = Bound::Excluded(last);
        let released = found.iter().filter_map(|(row, _)| {
            let key = String::from_utf8(rows::parse_kept(row)?).ok()?;
            let owner =
                ChunkOwner { bucket, key, version: ObjectId::from_bytes(*row.last_chunk()?), upload: None };
            Some(async move { release_kept(core, group, &owner).await })
        });
        join_all(released).await.into_iter().try_for_each(|answer| answer.map(drop))?;
    }
}

/// Finds the renames that earlier leaders have left, when this core becomes the leader.
pub(crate) async fn rescan_renames(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let Range { start, end } = rows::all_being_renamed();
    let mut scan = lead.view.scan(Bound::Included(start), Bound::Excluded(end));
    while let Some((row, _)) = next_row(core, group, &mut scan).await? {
        core.partitions.begun_renames.borrow_mut().insert((group, row), core.env.now());
        core.env.yield_if_needed().await;
    }
    Ok(())
}

/// An unfinished rename, with the partition and the bucket of its old key.
type Unfinished = (GroupId, BucketId, RenameRecord);

/// Starts the worker that finishes overdue renames in the partitions that this core leads. A rename becomes
/// overdue if, for example, the node that performs it fails.
pub(crate) fn end_renames(core: &Rc<Core>) {
    // The destination partitions that are currently being asked for decisions. Each is asked from its own
    // task, so that a partition without a leader does not delay the renames into other partitions.
    let asked = Rc::new(RefCell::new(BTreeSet::new()));
    core.work_every("unfinished renames", times::UNFINISHED_RENAME_AFTER, async move |core| {
        let mut old: BTreeMap<GroupId, Vec<Unfinished>> = BTreeMap::new();
        for (group, row) in take_old_renames(core) {
            let found = find_unfinished(core, group, &row).await;
            if !matches!(found, Ok(None)) {
                // The rename is tracked again, so that it is retried until its row is gone.
                let mut begun = core.partitions.begun_renames.borrow_mut();
                begun.entry((group, row)).or_insert_with(|| core.env.now());
            }
            if let Ok(Some((bucket, rename))) = found {
                let of_new_key = core.map.group_for(bucket, &rename.to);
                old.entry(of_new_key).or_default().push((group, bucket, rename));
            }
        }
        for (of_new_key, renames) in old {
            if asked.borrow_mut().insert(of_new_key) {
                let inside = core.clone();
                let asked = asked.clone();
                core.spawn_part_of_step(async move {
                    end_all(&inside, renames).await;
                    asked.borrow_mut().remove(&of_new_key);
                });
            }
        }
    });
}

/// Removes two kinds of entries from `begun_renames`: renames that are overdue, and renames in partitions
/// that this core no longer leads. Returns the overdue renames.
fn take_old_renames(core: &Core) -> Vec<(GroupId, Bytes)> {
    let mut old = Vec::new();
    let now = core.env.now();
    core.partitions.begun_renames.borrow_mut().retain(|(group, row), since| {
        let leads = core.leader_term(*group).is_some();
        let is_old = now.since(*since) >= times::UNFINISHED_RENAME_AFTER;
        if leads && is_old {
            old.push((*group, row.clone()));
        }
        leads && !is_old
    });
    old
}

async fn find_unfinished(
    core: &Rc<Core>,
    group: GroupId,
    row: &Bytes,
) -> Result<Option<(BucketId, RenameRecord)>, Refusal> {
    let lead = core.lead(group)?;
    let rename = read_record(core, &lead.view, group, row, RenameRecord::decode).await;
    if rename.as_ref().is_err_and(is_damage) {
        damaged_renames::end_or_report(core, group, row).await?;
    }
    Ok(rows::parse_bucket(row).zip(rename?))
}

async fn end_all(core: &Rc<Core>, renames: Vec<Unfinished>) {
    let ended = stream::iter(renames).map(|(group, bucket, rename)| async move {
        core.attempted("end renames", group, end(core, group, bucket, &rename, None).await);
    });
    ended.buffer_unordered(ENDED_AT_ONCE).collect::<()>().await;
}

/// Starts the worker that deletes the records of old renames whose new keys are in partitions that this core
/// leads.
pub(crate) fn forget_renames(core: &Rc<Core>) {
    core.work_every("old renames", times::HOUSEKEEPING_INTERVAL, async move |core| {
        // The partitions of old keys that have failed to answer in this round. They are not asked again.
        let mut silent = BTreeSet::new();
        for group in core.led_groups() {
            core.attempted("forget old renames", group, forget_old(core, group, &mut silent).await);
        }
    });
}

/// Deletes the records of renames that are too old to be repeated, once the partitions of the old keys know
/// their outcome. Does nothing while the nodes' clocks differ or shortly after a clock jump, because the age
/// of the records is unknown.
async fn forget_old(core: &Rc<Core>, group: GroupId, silent: &mut BTreeSet<GroupId>) -> Result<(), Refusal> {
    if !are_ages_known(core) {
        return Ok(());
    }
    let lead = core.lead(group)?;
    let Range { start, end } =
        rows::renamed_before(core.wall_unix_ms().saturating_sub(core.limits.rename_remembered_ms));
    let mut start = Bound::Included(start);
    loop {
        let found = read_rows(core, &lead, group, start, &end, FORGOTTEN_AT_ONCE).await?;
        let Some((last, _)) = found.last().cloned() else { return Ok(()) };
        start = Bound::Excluded(last);
        let mut asked = Vec::new();
        for (due, _) in found {
            let Some(row) = rows::parse_renamed_at(&due) else { continue };
            let Some(bucket) = rows::parse_renamed(&row) else { continue };
            let Some(record) = read_row(core, &lead.view, group, &row).await? else { continue };
            let Ok(rename) = RenameRecord::decode(&record) else {
                note_kept(core, group, "a finished rename", &row, &record);
                continue;
            };
            let former = core.map.group_for(bucket, &rename.from);
            if !silent.contains(&former) {
                let end = partition_op::EndRename { bucket, rename, has_happened: Some(true) };
                asked.push(async move { (core.ask_group(former, end).await, former, [due, row]) });
            }
        }
        let mut batch = WriteBatch::new();
        for (answer, former, rows) in join_all(asked).await {
            match answer {
                Ok(_) => rows.into_iter().for_each(|row| batch.delete(row)),
                Err(refusal) if is_damage(&refusal) => {}
                Err(_) => drop(silent.insert(former)),
            }
        }
        if !batch.is_empty() {
            core.propose(group, lead.term, batch).await?;
        }
    }
}
