//! The root group's state: buckets, identities, the operations that change them, and the documents of
//! buckets.
//!
//! What must hold: before a change is acknowledged, it is sent to every node that is up, and the leader waits
//! for each reply up to a timeout. So the next request sees the change on every node that has replied. The
//! other nodes fetch the change when a heartbeat shows a newer version, and before they reply that a bucket
//! does not exist.

pub(crate) mod bucket_changes;
mod change;
pub(crate) mod deployment_key;
mod invariants;
pub(crate) mod key_proofs;
pub(crate) mod key_reload;
mod key_replacement;
pub(crate) mod seal;
pub(crate) mod secret_replacement;
pub(crate) mod snapshot_promises;
mod snapshot_schedule;
pub(crate) mod snapshots;
mod space;
mod stored_key;

use crate::api::{BucketDocument, ObjectError, Usage, is_in_future};
use crate::core::raft::groups::{Lead, advance_members};
use crate::core::{Core, View};
use crate::net::message::results::{Document, LastUses};
use crate::net::message::{Answer, ReadFrom, Refusal, RootOp, TypedRequest, root_op};
use crate::records::root_state::records::{self, UsageSample};
use crate::records::root_state::{RootQuery, RootState, RootUpdate};
use crate::records::rows::{self, RowKind};
use buckets_index::WriteBatch;
use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::plan::Change as TopologyChange;
use buckets_ring::topology::{LEVEL_OLDEST, MemberState, TopologyDisk};
use bytes::Bytes;
use change::change;
use space::SpaceCheck;
use std::ops::Bound;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

/// Executes an operation on the root group's leader.
pub(crate) async fn serve(core: &Rc<Core>, op: RootOp) -> Answer {
    let op = match op {
        RootOp::GetNewer { query, without_majority } => {
            return root_op::GetNewer::answer(get_newer(core, &query, without_majority).await);
        }
        RootOp::GetDocument { name, id, document, without_majority } => {
            return root_op::GetDocument::answer(
                get_document(core, &name, id, document, without_majority).await,
            );
        }
        RootOp::GetUsageHistory { bucket, without_majority } => {
            return root_op::GetUsageHistory::answer(get_usage_history(core, bucket, without_majority).await);
        }
        RootOp::GetLastUses { names, without_majority } => {
            return root_op::GetLastUses::answer(get_last_uses(core, &names, without_majority).await);
        }
        op => op,
    };
    if core.map.has_old_level() {
        return Err(ObjectError::Unavailable("the format level has to be raised first".into()).into());
    }
    if core.host.is_out_of_space(GroupId::ROOT) {
        return Err(Refusal::NoSpace);
    }
    let RootOp::ChangeIdentities(changes) = &op else { return commit(core, op).await };
    core.lead(GroupId::ROOT)?;
    let turn = core.root.identity_turns.wait(&core.env, changes).await?;
    let answer = commit(core, op).await;
    let is_repeated = matches!(answer, Err(Refusal::Object(ObjectError::OperationAborted)));
    core.root.identity_turns.end(turn, is_repeated, core.env.now());
    answer
}

/// Raises the format level to [`LEVEL_OLDEST`], on the root group's leader. Below that level, this is the only
/// change that the group accepts.
pub(crate) async fn raise_old_level(core: &Rc<Core>) -> Result<(), Refusal> {
    let raise = TopologyChange::RaiseLevel { level: LEVEL_OLDEST };
    let committed = commit(core, RootOp::ChangeTopology(Box::new(raise))).await;
    // The leader's log may have had a later level than its topology file, in which case the change is refused.
    if core.map.has_old_level() { committed.map(drop) } else { Ok(()) }
}

/// Executes an operation that changes the state.
async fn commit(core: &Rc<Core>, op: RootOp) -> Answer {
    let space = Box::pin(SpaceCheck::prepare(core, &op)).await?;
    let _one_at_a_time = core.root.operation_lock.lock().await;
    let state = newest(core, &core.lead(GroupId::ROOT)?).await?;
    if let Some(first) = core.first_seal(&state) {
        Box::pin(commit_locked(core, RootOp::ChangeIdentities(vec![first]), None)).await?;
    }
    commit_locked(core, op, space).await
}

/// The part of [`commit`] for which the caller holds the operation lock.
async fn commit_locked(core: &Rc<Core>, op: RootOp, space: Option<SpaceCheck>) -> Answer {
    let lead = core.lead(GroupId::ROOT)?;
    let state = newest(core, &lead).await?;
    let op = match op {
        RootOp::SetKey { present, sealed } => {
            let sealed = core.with_own_copies(&sealed)?;
            // The leader checks, too, because a gateway cannot know what the disks of the nodes contain.
            if present.is_none() {
                core.check_stored_key_of(Some(&sealed))?;
            }
            RootOp::SetKey { present, sealed }
        }
        RootOp::ChangeTopology(change) => {
            // Older disks are raised whatever their master key is, because their data would stay closed.
            let present = core.map.topology().level.max(LEVEL_OLDEST);
            if matches!(*change, TopologyChange::RaiseLevel { level } if level > present) {
                core.check_stored_key_for_upgrade()?;
            }
            RootOp::ChangeTopology(change)
        }
        RootOp::RecordLastUses(uses) => {
            // While the disks are idle, the time of last use is updated only once a day. An access key that
            // only requests metrics must not wake the disks every hour.
            let precision_ms = if core.do_disks_rest() { core.options.day_ms } else { 0 };
            let mut newer = Vec::new();
            for (name, unix_ms) in uses.into_iter().filter(|(name, _)| state.identities.contains_key(name)) {
                let stored = last_use(core, &lead.view, &name).await?;
                if stored.is_none_or(|stored| {
                    stored.saturating_add(precision_ms) < unix_ms || is_in_future(stored, core.wall_unix_ms())
                }) {
                    newer.push((name, unix_ms));
                }
            }
            if newer.is_empty() {
                return root_op::RecordLastUses::answer(core.confirm_leader(GroupId::ROOT, lead.term).await);
            }
            RootOp::RecordLastUses(newer)
        }
        op => op,
    };
    if let RootOp::ChangeTopology(change) = &op
        && let TopologyChange::ReadmitDisk { disk } = **change
        && !core.map.in_service(disk)
    {
        // An unreachable disk is not readmitted, because other nodes could not read from it, and it would be
        // declared lost again.
        return Err(ObjectError::Unavailable("this node cannot reach the disk yet".into()).into());
    }
    if let RootOp::EndPhases(ended) = &op
        && ended.iter().any(|ended| may_have_root_voters(core, ended.partition()))
        && !advance_members(core, GroupId::ROOT)
    {
        // Ending a phase of a data move can remove a disk that the root group still needs. So the request is
        // refused until the root group has finished changing its members.
        return Err(
            ObjectError::Unavailable("the members of the root group are still changing".into()).into()
        );
    }
    let topology = state.topology.clone().unwrap_or_else(|| core.map.topology());
    let fits = space.map_or(Ok(()), |space| space.check(&topology));
    let decided =
        fits.and_then(|()| change(&state, &topology, &core.limits, op)).and_then(|(batch, reply)| {
            for (subject, violation) in invariants::violations(&state, &batch) {
                core.enforce(Err(violation), &subject)?;
            }
            Ok((batch, reply))
        });
    let (batch, reply) = match decided {
        Ok(change) => change,
        Err(error) => {
            // A refusal makes no proposal that would confirm the leadership, so the leadership is confirmed
            // explicitly.
            core.confirm_leader(GroupId::ROOT, lead.term).await?;
            return Err(error.into());
        }
    };
    // Only rows that every node keeps in memory are published to the nodes. Documents are not among them.
    let shown = batch.iter().filter(|(row, _)| rows::is_on_every_node(row));
    let changes: Vec<_> = shown.map(|(row, record)| (row.clone(), record.cloned())).collect();
    let position = match core.propose(GroupId::ROOT, lead.term, batch).await {
        Ok(position) => position,
        Err(refusal) => {
            // The outcome of the proposal is unknown: the batch might still get committed. The leader's
            // cached state is therefore discarded.
            core.root.of_leader.replace(None);
            return Err(refusal);
        }
    };
    debug_assert!(position.index > state.version, "the state was newer than the log");
    // An empty entry informs every voter that the previous entry is committed. Without it, no bucket could be
    // read if the majority were lost before the next heartbeat.
    let _ = core.propose(GroupId::ROOT, lead.term, WriteBatch::new()).await;
    if changes.is_empty() {
        return Ok(reply);
    }
    let update =
        RootUpdate { since: state.version, version: position.index, is_partial: false, changes, next: None };
    let newer = state.updated(&update).map(Arc::new);
    core.root.of_leader.replace(newer.clone().map(|newer| (lead.term, newer)));
    if let Some(newer) = newer {
        core.set_root(newer);
    }
    core.publish_root_update(update).await;
    Ok(reply)
}

/// Returns whether the root group has voters on the disks of `partition`, or still has a voter on a disk that
/// is being removed and that the partition is moving away from.
fn may_have_root_voters(core: &Core, partition: u16) -> bool {
    let topology = core.map.topology();
    let votes = |disk: &TopologyDisk| {
        disk.state == MemberState::Draining && core.host.is_member(GroupId::ROOT, disk.uuid)
    };
    let mut left = core.map.places(partition).filter_map(|(_, place)| topology.disk(place.moving?.from?));
    core.map.root_partitions().any(|root| root == partition) || left.any(votes)
}

/// Returns the state that includes every committed change, on which the leader bases its decisions.
async fn newest(core: &Rc<Core>, lead: &Lead) -> Result<Arc<RootState>, Refusal> {
    if let Some(state) = core.root.leader_state(lead.term) {
        return Ok(state);
    }
    // Commits an empty entry as a barrier. Once it is applied, every earlier proposal with an unknown outcome
    // has either been applied or never will be.
    let position = core.propose(GroupId::ROOT, lead.term, WriteBatch::new()).await?;
    let state =
        Arc::new(load(core, &lead.view, position.index).await?.with_recent_changes(&core.root.state.load()));
    core.set_root(state.clone());
    core.root.of_leader.replace(Some((lead.term, state.clone())));
    Ok(state)
}

async fn get_newer(
    core: &Rc<Core>,
    query: &RootQuery,
    without_majority: bool,
) -> Result<Option<Box<RootUpdate>>, Refusal> {
    let view = core.read_view(GroupId::ROOT, &ReadFrom::leader_or_newest_log(without_majority)).await?;
    let version = view.applied().index;
    let held = core.root.state.load_full();
    let lead = if without_majority { None } else { core.lead(GroupId::ROOT).ok() };
    // A large state is sent in pages. After the first page, this node's cached state may be used if it is
    // complete and not older than the state of the first page.
    let fits = query.from.is_some() && held.version >= query.known && !held.is_partial;
    let is_known = version <= query.known && query.from.is_none() && (without_majority || !query.is_partial);
    // The requester's version may be higher than the leader's, if the requester's state was read without a
    // majority and includes an entry that changed nothing. So the versions are compared only if the requester
    // needs a later page or has a partial state.
    let suits =
        |state: &Arc<RootState>| state.version >= query.known || query.from.is_none() && !query.is_partial;
    let state = match lead.and_then(|lead| core.root.leader_state(lead.term)).filter(suits) {
        Some(state) => state,
        None if fits => held,
        None if is_known => return Ok(None),
        None => {
            let state = Arc::new(load(core, &view, version).await?.with_recent_changes(&held));
            if !without_majority {
                core.set_root(state.clone());
            }
            state
        }
    };
    Ok(state.newer(query).map(Box::new))
}

async fn get_document(
    core: &Rc<Core>,
    name: &str,
    id: BucketId,
    document: BucketDocument,
    without_majority: bool,
) -> Result<Document, Refusal> {
    let view = core.read_view(GroupId::ROOT, &ReadFrom::leader_or_newest_log(without_majority)).await?;
    let get = async |row: Bytes| core.unless_deposed(GroupId::ROOT, pin!(view.get(&row))).await;
    let record = get(rows::root_bucket(name)).await?;
    let bucket = record.map(|record| records::decode_bucket(name, &record)).transpose();
    let bucket = bucket.map_err(|bad| ObjectError::Internal(bad.to_string()))?;
    if bucket.is_none_or(|bucket| bucket.info.id != id) {
        return Err(ObjectError::NoSuchBucket.into());
    }
    Ok(Document(get(rows::bucket_document(id, document.code())).await?))
}

async fn get_usage_history(
    core: &Rc<Core>,
    bucket: Option<BucketId>,
    without_majority: bool,
) -> Result<Vec<(u64, Usage)>, Refusal> {
    let view = core.read_view(GroupId::ROOT, &ReadFrom::leader_or_newest_log(without_majority)).await?;
    let (mut scan, _) = view.scan_shown(rows::root_usage(0), Bound::Unbounded);
    let mut samples = Vec::new();
    while let Some((row, record)) =
        scan.next().await.map_err(|error| core.index_refusal(GroupId::ROOT, &error))?
        && let Some(unix_ms) = rows::parse_root_usage(&row)
    {
        match UsageSample::read(&record, bucket) {
            Ok(usage) => samples.extend(usage.map(|usage| (unix_ms, usage))),
            Err(error) => tracing::error!(unix_ms, %error, "a record of the usage of buckets cannot be read"),
        }
        core.env.yield_if_needed().await;
    }
    Ok(samples)
}

async fn get_last_uses(
    core: &Rc<Core>,
    names: &[String],
    without_majority: bool,
) -> Result<LastUses, Refusal> {
    let view = core.read_view(GroupId::ROOT, &ReadFrom::leader_or_newest_log(without_majority)).await?;
    let mut uses = Vec::new();
    for name in names {
        uses.push(last_use(core, &view, name).await?);
    }
    Ok(LastUses(uses))
}

/// When an identity record was last used, in Unix milliseconds.
async fn last_use(core: &Rc<Core>, view: &View, name: &str) -> Result<Option<u64>, Refusal> {
    let row = rows::root_last_use(name);
    let record = core.unless_deposed(GroupId::ROOT, pin!(view.get(&row))).await?;
    core.env.yield_if_needed().await;
    Ok(record.and_then(|unix_ms| Some(u64::from_le_bytes(unix_ms[..].try_into().ok()?))))
}

/// Runs when this core becomes the leader of the root group: loads the newest state, and adds copies of the
/// deployment key for this node's master keys.
pub(crate) async fn begin_leading(core: &Rc<Core>) -> Result<(), Refusal> {
    let state = {
        let _one_at_a_time = core.root.operation_lock.lock().await;
        newest(core, &core.lead(GroupId::ROOT)?).await?
    };
    deployment_key::renew(core, &state).await
}

/// Loads the root state without a majority, from the newest log among the reachable voters. Fails if the
/// voter with that log is not on this core.
pub(crate) async fn load_root_without_majority(core: &Rc<Core>) -> Result<(), Refusal> {
    let view = core.read_view(GroupId::ROOT, &ReadFrom::leader_or_newest_log(true)).await?;
    let state = load(core, &view, view.applied().index).await?;
    core.set_root(Arc::new(state));
    Ok(())
}

async fn load(core: &Rc<Core>, view: &View, version: u64) -> Result<RootState, Refusal> {
    let (mut scan, is_partial) =
        view.scan_shown(RowKind::RootBucket.start(), Bound::Excluded(RowKind::RootIdentity.end()));
    let mut changes = Vec::new();
    while let Some((row, record)) =
        scan.next().await.map_err(|error| core.index_refusal(GroupId::ROOT, &error))?
    {
        changes.push((row, Some(record)));
    }
    Ok(RootState::of_rows(version, is_partial, &changes))
}
