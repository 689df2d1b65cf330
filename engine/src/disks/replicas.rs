//! Applies the topology: adds and removes replicas on the disks of a core, and changes the members of the
//! groups that the core leads.
//!
//! What must hold:
//! - Every step follows from the topology and the state of the disks. No progress is recorded.
//! - Before a replica is removed, its group is asked twice whether the replica is a member: before and after
//!   the replica is stopped. The log is removed only if both answers are no. So no member ever loses what it
//!   has acknowledged.
//! - A new disk starts with empty replicas, which their groups add as learners. A new group starts on one
//!   disk, and adds its other voters in the same way. That disk keeps its replica until the group serves
//!   requests, so that it never bootstraps the group twice.
//! - Replicas of groups that have left the topology are removed without consulting the group.

use crate::core::Core;
use crate::core::raft::groups::{Lead, advance_members, preference};
use crate::disks::topology_files::TopologyFiles;
use crate::disks::{new_root, replacement};
use crate::map::{DiskIndex, DiskState};
use crate::net::message::results::Membership;
use crate::net::message::{EndedPhase, Refusal, partition_op, root_op};
use crate::placement::recovery;
use crate::{partition, times};
use buckets_disk::{Disk, NotStarted, ReplicaPlace, ReplicaStore};
use buckets_meta::{AddReplicaError, AddReplicaErrorKind};
use buckets_ring::id::GroupId;
use buckets_ring::topology::RecodePhase;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::task::Poll;

/// While the topology is unchanged and no work is left, the `apply_topology` worker examines the replicas and
/// the members of the groups only once in this many runs.
const IDLE_CHECK_PERIOD: u64 = 8;

/// Brings the replicas on this core's disks, and the members of the groups that it leads, in line with the topology.
pub(crate) fn apply_topology(core: &Rc<Core>) {
    let mut followed = 0;
    let mut is_done = false;
    let mut files = TopologyFiles::default();
    let updates = Rc::default();
    let mut checks = 0u64;
    let mut hosted = Vec::new();
    core.work_every("replica placement", times::POLL_FOR_OPERATORS, async move |core| {
        core.nodes.tidy();
        let generation = core.map.generation();
        let is_due = checks.is_multiple_of(IDLE_CHECK_PERIOD);
        checks += 1;
        // A disk of another core may have handed this core a new replica, in which case there is work to do.
        is_done &= std::mem::replace(&mut hosted, core.host.groups()) == hosted;
        if is_done && followed == generation && !is_due {
            return;
        }
        if (followed != generation || is_due) && !core.map.has_old_level() {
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
                if core.map.is_own_node_removed() {
                    tracing::warn!("this node was removed from the deployment, and can be stopped");
                }
                // The disk is closed in a separate task, because a hanging disk must not delay the other
                // disks.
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

fn not_started(error: AddReplicaError) -> NotStarted {
    match error.kind {
        AddReplicaErrorKind::Disk(_) | AddReplicaErrorKind::Present => NotStarted::for_now(error),
        _ => NotStarted::damaged(error),
    }
}

/// Adds the replicas that a disk should have. A replica that fails does not prevent the others from starting.
/// If several fail, an error that indicates damage takes precedence.
pub(crate) async fn add_replicas(core: &Rc<Core>, index: DiskIndex, disk: &Disk) -> Result<(), NotStarted> {
    let mut failed: Option<NotStarted> = None;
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
                failed = Some(NotStarted::for_now(refusal));
                continue;
            }
        }
        let is_voter = core.map.voters(group).any(|voter| voter == index);
        // The place of the disk that is to bootstrap a new group may have moved away before the group was
        // created. The disk must still create the group, because no other disk would.
        let is_founder = topology.new_group(group).is_some_and(|new| new.founder == index);
        let is_due = match disk.find_replica(group) {
            ReplicaPlace::Absent => is_voter || is_founder,
            ReplicaPlace::OnOtherCore => false,
            _ => true,
        };
        // `is_old_copy` is checked for each group, because a replica that was started a moment ago may have
        // found the disk to be an old copy of itself.
        if is_due
            && !disk.is_old_copy()
            && !core.host.has_replica(group, disk.uuid())
            && let Err(error) = add_replica(core, group, index, disk).await
            && failed.as_ref().is_none_or(|failed| error.is_damaged && !failed.is_damaged)
        {
            failed = Some(error);
        }
    }
    failed.map_or(Ok(()), Err)
}

/// Starts a replica on its core, and creates it first if there is none.
async fn add_replica(
    core: &Rc<Core>,
    group: GroupId,
    index: DiskIndex,
    disk: &Disk,
) -> Result<(), NotStarted> {
    let store = match disk.find_replica(group) {
        ReplicaPlace::Here(store) if !store.conf().is_empty() => Some(store),
        ReplicaPlace::Absent | ReplicaPlace::Here(_) => match create_replica(core, group, index, disk).await?
        {
            None => return Ok(()),
            created => created,
        },
        _ => None,
    };
    core.map.assign_replicas([(group, index)].into());
    let number = core.map.own_core_of_replica(group, index).unwrap_or(core.number);
    match store {
        Some(store) if number == core.number => start_replica(core, store).await,
        _ => disk.run_replica_on(group, &core.replica_cores[number]).await,
    }
}

/// Creates and initializes the store of a replica. Returns `None` if the disk is to bootstrap the group but
/// this node does not have the complete root state yet.
async fn create_replica(
    core: &Core,
    group: GroupId,
    index: DiskIndex,
    disk: &Disk,
) -> Result<Option<ReplicaStore>, NotStarted> {
    let founded = core.map.topology().new_group(group).filter(|new| new.founder == index);
    if founded.is_some() && (core.root.version().is_none() || core.root.state.load().is_partial) {
        // Without the complete root state, the topology may be an outdated copy from the disks. The group may
        // already exist and have moved away from this disk, so it must not be bootstrapped yet.
        return Ok(None);
    }
    let store =
        disk.replica(group).await.map_err(|error| NotStarted::for_now(format!("{group}: {error}")))?;
    if store.conf().is_empty() {
        let initialised = match founded {
            Some(new) => buckets_meta::found_alone(disk, &store, new.term).await,
            None if group == GroupId::ROOT => {
                buckets_meta::prepare_in_era(disk, &store, core.map.topology().groups.refounded.era).await
            }
            None => buckets_meta::prepare(disk, &store).await,
        };
        initialised.map_err(not_started)?;
    }
    Ok(Some(store))
}

/// Starts a replica whose store is on this core.
pub(crate) async fn start_replica(core: &Core, store: ReplicaStore) -> Result<(), NotStarted> {
    let preference = preference(core, store.group());
    core.host.add_replica(store, &preference).await.map_err(not_started)
}

/// Stops a replica, and returns once no core writes anything for it.
async fn stop_replica(core: &Core, group: GroupId, disk: &Disk) {
    core.host.remove_replica(group, disk.uuid()).await;
    disk.recall_replica(group).await;
}

/// Makes a disk read-only if a replica on it is damaged. Other failures are retried.
fn note_failure(core: &Core, index: DiskIndex, disk: &Disk, failed: &NotStarted) {
    // `is_open` is checked because the disk may have been reopened meanwhile, in which case the failure
    // belongs to the earlier opening.
    if failed.is_damaged && core.is_open(index, disk) {
        core.make_read_only(index, &failed.why);
    }
}

/// The disks whose replicas could not be adjusted to the topology immediately.
#[derive(Default)]
struct Updates {
    /// The disks on which a task is currently changing replicas.
    under_way: BTreeSet<DiskIndex>,
    /// The disks on which a replica cannot be started. The start is retried several times a second, but the
    /// failure is logged only once.
    failed: BTreeSet<DiskIndex>,
}

/// Like [`update_replicas`], but an update that cannot finish immediately continues in a separate task,
/// because a hanging disk must not delay the other disks.
async fn update_replicas_aside(
    core: &Rc<Core>,
    updates: &Rc<RefCell<Updates>>,
    index: DiskIndex,
    disk: Disk,
) -> bool {
    if updates.borrow().under_way.contains(&index) {
        return false;
    }
    let inside = core.clone();
    let known = updates.clone();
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
            stop_replica(core, group, disk).await;
            core.failures.forget(&group);
            is_done &= core.attempted("remove a replica", group, disk.remove_replica(group).await).is_some();
        } else if is_serving && !core.map.replicas(group).any(|of_group| of_group == index) {
            is_done &= remove_replica(core, index, disk, group).await;
        }
    }
    is_done
}

/// Removes a replica if its group confirms that it is not a member. Returns true once the replica is removed.
async fn remove_replica(core: &Rc<Core>, index: DiskIndex, disk: &Disk, group: GroupId) -> bool {
    let is_needed = async || {
        let answer = core.ask_group(group, partition_op::HasReplica { disk: index }).await;
        answer != Ok(Membership::Removed)
    };
    if is_needed().await {
        return false;
    }
    stop_replica(core, group, disk).await;
    let is_needed = is_needed().await;
    if !core.is_open(index, disk) {
        return false;
    }
    if is_needed {
        if let Err(failed) = add_replica(core, group, index, disk).await {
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
    let mut is_done = true;
    let mut joined = Vec::new();
    let is_in_topology = |group| {
        let topology = core.map.topology();
        topology.is_current(group) || topology.new_group(group).is_some()
    };
    for group in core.host.groups() {
        let Some(lead) = core.lead_any(group).ok() else { continue };
        if !is_in_topology(group) {
            continue;
        }
        // The members are changed only if this node's topology is recent enough. Following an older topology
        // would undo a later membership change.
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
    // Partitions whose disks also provide the voters of the root group are reported in a separate request,
    // because it is refused while the root group's own members are still changing.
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

/// If the partition is in the first phase of an erasure code change and its group has the new voters, returns
/// that phase so that the caller can report it as finished.
async fn joined_voters(core: &Rc<Core>, lead: &Lead, group: GroupId) -> Option<EndedPhase> {
    let partition = group.as_partition()?;
    let code = core.map.former_code(partition).filter(|code| code.phase == RecodePhase::Joining)?;
    // The topology generation of the change is recorded in the partition first. Otherwise a new leader that
    // does not know of the change could restore the former voters.
    partition::record_generation(core, lead, group, code.since as u32).await.ok()?;
    let is_over = advance_members(core, group) && core.confirm_leader(group, lead.term).await.is_ok();
    is_over.then_some(EndedPhase::Recode { partition, since: code.since, phase: code.phase })
}
