//! Applies the topology: adds and removes replicas on the disks of a core, and changes the members of the groups that it leads.
//!
//! What must hold:
//! - Every step follows from the topology and the state of the disks; no progress is recorded.
//! - An unneeded replica is stopped first. Then its group is asked once more whether the replica is a member, and only
//!   if not its log is removed. So no member ever loses what it has acknowledged.
//! - A new disk starts with empty replicas, which their groups add as learners. A new group starts on one disk, and adds its
//!   other voters in the same way. That disk keeps its replica until the group serves requests, so that it never founds it twice.
//! - Replicas of groups that have left the topology are removed without asking.

use crate::core::Core;
use crate::core::groups::{Lead, advance_members, preference};
use crate::disks::topology_files::TopologyFiles;
use crate::disks::{new_root, replacement};
use crate::map::{DiskIndex, DiskState};
use crate::net::message::results::Membership;
use crate::net::message::{EndedPhase, Refusal, partition_op, root_op};
use crate::placement::recovery;
use crate::{partition, times};
use buckets_disk::Disk;
use buckets_meta::{AddReplicaError, AddReplicaErrorKind};
use buckets_ring::id::GroupId;
use buckets_ring::topology::NewGroup;
use buckets_ring::topology::RecodePhase;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::task::Poll;

/// If nothing has changed, only every n-th check does the full work.
const IDLE_CHECK_PERIOD: u64 = 8;

/// Brings the replicas on this core's disks, and the members of the groups that it leads, in line with the topology.
pub(crate) fn apply_topology(core: &Rc<Core>) {
    let (mut followed, mut is_done) = (0, false);
    let (mut files, updates) = (TopologyFiles::default(), Rc::default());
    let mut checks = 0u64;
    core.work_every("replica placement", times::POLL_FOR_OPERATORS, async move |core| {
        core.nodes.tidy();
        let generation = core.map.generation();
        let is_due = checks.is_multiple_of(IDLE_CHECK_PERIOD);
        checks += 1;
        if is_done && followed == generation && !is_due {
            return;
        }
        if followed != generation || is_due {
            files.update(core);
        }
        if followed != generation {
            core.forget_left_groups();
            for group in core.host.groups() {
                core.host.prefer(group, &preference(core, group));
            }
            followed = generation;
        }
        is_done = true;
        let disks = core.disks.borrow().clone();
        for (index, disk) in disks {
            if core.map.disk(index).is_removed() {
                core.retire(index, DiskState::Absent, "it was removed from the deployment");
                // A disk that hangs must not delay the others.
                core.env.spawn(async move {
                    if let Err(error) = disk.close().await {
                        tracing::debug!(%error, "a removed disk was not closed properly");
                    }
                });
            } else if core.map.in_service(index) {
                replacement::readmit(core, index).await;
                is_done &= update_replicas_aside(core, &updates, index, disk).await;
            }
        }
        recovery::recover_all(core).await;
        is_done &= update_members(core).await;
    });
}

/// Why a replica cannot be used.
pub(crate) struct NoReplica {
    pub(crate) why: String,
    /// The group's data on the disk is damaged, so that a retry would not help.
    pub(crate) is_damaged: bool,
}

impl From<AddReplicaError> for NoReplica {
    fn from(error: AddReplicaError) -> NoReplica {
        NoReplica {
            why: error.to_string(),
            is_damaged: !matches!(error.kind, AddReplicaErrorKind::Disk(_) | AddReplicaErrorKind::Present),
        }
    }
}

/// Adds the replicas that a disk should have. One that fails does not keep the others from starting; damage is reported first.
pub(crate) async fn add_replicas(core: &Rc<Core>, index: DiskIndex, disk: &Disk) -> Result<(), NoReplica> {
    let mut failed: Option<NoReplica> = None;
    let topology = core.map.topology();
    let mut groups = BTreeSet::from([GroupId::ROOT]);
    let partitions = core
        .map
        .partitions_of(index)
        .into_iter()
        .filter(|partition| usize::from(*partition) < topology.partitions.len());
    groups.extend(partitions.map(|partition| topology.group_of(partition)));
    groups.extend(topology.groups.new.iter().map(|new| new.group));
    groups.extend(disk.groups());
    for group in groups.into_iter().filter(|group| !core.map.has_left(*group)) {
        let mut _one_at_a_time = None;
        if group == GroupId::ROOT && topology.groups.refounded.era > 0 {
            _one_at_a_time = Some(new_root::lock_replica(core, disk).await);
            if let Err(refusal) = new_root::remove_former_replica(core, disk).await {
                failed = Some(NoReplica { why: refusal.to_string(), is_damaged: false });
                continue;
            }
        }
        let is_voter = core.map.voters(group).any(|voter| voter == index);
        // The place of a founder may have moved away before it has begun the group. No other disk would.
        let is_founder = topology.new_group(group).is_some_and(|new| new.founder == index);
        let is_due = is_voter || is_founder || disk.existing_replica(group).is_some();
        // A replica that was started a moment ago may have found the disk to be an old copy.
        if is_due
            && !disk.is_old_copy()
            && !core.host.has_replica(group, disk.uuid())
            && let Err(error) = add_replica(core, group, disk).await
            && failed.as_ref().is_none_or(|failed| error.is_damaged && !failed.is_damaged)
        {
            failed = Some(error);
        }
    }
    failed.map_or(Ok(()), Err)
}

async fn add_replica(core: &Rc<Core>, group: GroupId, disk: &Disk) -> Result<(), NoReplica> {
    let is_founder = |new: &NewGroup| core.map.uuid_of(new.founder) == Some(disk.uuid());
    let founded = core.map.topology().new_group(group).filter(is_founder);
    let is_empty = disk.existing_replica(group).is_none_or(|store| store.conf().is_empty());
    if founded.is_some() && is_empty && (core.root.version().is_none() || core.root.state.load().is_partial) {
        // The topology on the disks may be old: the group may exist, and have moved away from this disk.
        return Ok(());
    }
    let store = disk.replica(group).await;
    let store = store.map_err(|error| NoReplica { why: format!("{group}: {error}"), is_damaged: false })?;
    if store.conf().is_empty() {
        match founded {
            Some(new) => buckets_meta::found_alone(disk, &store, new.term).await?,
            None if group == GroupId::ROOT => {
                buckets_meta::prepare_in_era(disk, &store, core.map.topology().groups.refounded.era).await?
            }
            None => buckets_meta::prepare(disk, &store).await?,
        }
    }
    Ok(core.host.add_replica(disk, store, &preference(core, group)).await?)
}

/// Makes a disk read-only if a replica on it is damaged. Other failures are retried.
fn note_failure(core: &Core, index: DiskIndex, disk: &Disk, failed: &NoReplica) {
    // The disk may have been opened again meanwhile.
    if failed.is_damaged && core.is_open(index, disk) {
        core.make_read_only(index, &failed.why);
    }
}

/// Disks whose replicas do not follow the topology at once.
#[derive(Default)]
struct Updates {
    /// Those with a task that changes their replicas.
    under_way: BTreeSet<DiskIndex>,
    /// Those on which a replica cannot be started. It is tried again several times a second, and reported once.
    failed: BTreeSet<DiskIndex>,
}

/// As [`update_replicas`]. What takes long goes on in a task of its own: a disk that hangs must not delay the others.
async fn update_replicas_aside(
    core: &Rc<Core>,
    updates: &Rc<RefCell<Updates>>,
    index: DiskIndex,
    disk: Disk,
) -> bool {
    if updates.borrow().under_way.contains(&index) {
        return false;
    }
    let (inside, known) = (core.clone(), updates.clone());
    let mut update = Box::pin(async move { update_replicas(&inside, &known, index, &disk).await });
    if let Poll::Ready(is_done) = futures::poll!(&mut update) {
        return is_done;
    }
    updates.borrow_mut().under_way.insert(index);
    let updates = updates.clone();
    core.env.spawn(async move {
        update.await;
        updates.borrow_mut().under_way.remove(&index);
    });
    false
}

/// Adds and removes replicas of a disk. Returns true if nothing is left to do.
async fn update_replicas(core: &Rc<Core>, updates: &RefCell<Updates>, index: DiskIndex, disk: &Disk) -> bool {
    if let Err(failed) = add_replicas(core, index, disk).await {
        if !failed.is_damaged && updates.borrow_mut().failed.insert(index) {
            tracing::error!(disk = %disk.path().display(), why = failed.why, "cannot start a replica yet");
        }
        note_failure(core, index, disk, &failed);
        return false;
    }
    updates.borrow_mut().failed.remove(&index);
    let mut is_done = true;
    for group in disk.groups() {
        let is_serving = core.map.is_serving(group);
        if core.map.has_left(group) {
            core.host.remove_replica(group, disk.uuid()).await;
            core.failures.forget(&group);
            is_done &= core.attempted("remove a replica", group, disk.remove_replica(group).await).is_some();
        } else if is_serving && !core.map.replicas(group).any(|of_group| of_group == index) {
            is_done &= remove_replica(core, index, disk, group).await;
        }
    }
    is_done
}

/// Returns true once the replica is removed.
async fn remove_replica(core: &Rc<Core>, index: DiskIndex, disk: &Disk, group: GroupId) -> bool {
    let is_needed = async || {
        let answer = core.ask_group(group, partition_op::HasReplica { disk: index }).await;
        answer != Ok(Membership::Removed)
    };
    if is_needed().await {
        return false;
    }
    core.host.remove_replica(group, disk.uuid()).await;
    let is_needed = is_needed().await;
    if !core.is_open(index, disk) {
        return false;
    }
    if is_needed {
        if let Err(failed) = add_replica(core, group, disk).await {
            note_failure(core, index, disk, &failed);
        }
        return false;
    }
    let is_removed = core.attempted("remove a replica", group, disk.remove_replica(group).await).is_some();
    if is_removed {
        tracing::info!(disk = %disk.path().display(), %group, "removed a replica from a disk");
    }
    is_removed
}

/// Changes the members of every group that this core leads by one step. Returns true if all groups have the right members.
async fn update_members(core: &Rc<Core>) -> bool {
    let (mut is_done, mut joined) = (true, Vec::new());
    let is_in_topology = |group| {
        let topology = core.map.topology();
        topology.is_current(group) || topology.new_group(group).is_some()
    };
    for group in core.host.groups() {
        let Some(lead) = core.lead_any(group).ok().filter(|_| is_in_topology(group)) else { continue };
        // With an older topology the members would move back.
        let is_known = match group {
            GroupId::ROOT => core.root.leader_state(lead.term).is_some(),
            group => {
                let check = partition::check_generation(core, &lead, group);
                matches!(core.env.timeout(times::MEMBERS_RECORD_TIMEOUT, check).await, Some(Ok(_)))
            }
        };
        is_done &= is_known && advance_members(core, group);
        if is_known {
            joined.extend(joined_voters(core, &lead, group).await);
        }
    }
    // Those in which the root group votes have to wait for it.
    let (first, others): (Vec<_>, Vec<_>) = joined
        .into_iter()
        .partition(|ended| core.map.root_partitions().any(|root| root == ended.partition()));
    for ended in [first, others].into_iter().filter(|ended| !ended.is_empty()) {
        is_done = false;
        let recorded =
            core.env.timeout(times::MEMBERS_RECORD_TIMEOUT, core.ask_root(root_op::EndPhases(ended))).await;
        core.attempted("record that groups have new voters", "", recorded.unwrap_or(Err(Refusal::Unknown)));
    }
    is_done
}

/// The end of the first phase of a change of the erasure code, if the group has its new voters.
async fn joined_voters(core: &Rc<Core>, lead: &Lead, group: GroupId) -> Option<EndedPhase> {
    let partition = group.as_partition()?;
    let code = core.map.former_code(partition).filter(|code| code.phase == RecodePhase::Joining)?;
    // Otherwise the former voters could return with a leader that does not know of the change.
    partition::record_generation(core, lead, group, code.since as u32).await.ok()?;
    let is_over = advance_members(core, group) && core.confirm_leader(group, lead.term).await.is_ok();
    is_over.then_some(EndedPhase::Recode { partition, since: code.since, phase: code.phase })
}
