//! Bootstraps the root group again after it has lost more than half of its voters, from the state on the
//! remaining disks and nodes.
//!
//! What must hold:
//! - Only an operator who accepts the loss starts this recovery, and every disk that is not declared lost
//!   must respond.
//! - The new group gets the newest topology and the newest state that any remaining disk or node has. Later
//!   changes of the former group are lost.
//! - The steps run in this order: the state is saved on some disks; every remaining node stores a topology
//!   that fences off the former group
//!   ([`TopologyJson::with_new_root`](buckets_ring::topology::TopologyJson::with_new_root)); one disk
//!   bootstraps the new group.
//! - No step is retried on its own. The next attempt starts from the beginning. It finds the topology of
//!   every earlier attempt that may have bootstrapped a group, and so fences off that group too.
//! - No node accepts two concurrent attempts unless one of them fences off the other.

use crate::api::ObjectError;
use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::request::OnDisk;
use crate::net::message::results::TopologyFile;
use crate::net::message::{RefoundStep, RootRemains, TypedRequest, refound_step};
use buckets_ring::id::GroupId;
use buckets_ring::plan::{GENERATIONS_SKIPPED, PlanError};
use buckets_ring::topology::TopologyJson;
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, stream};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// Number of disks that save the root state before the replicas of the former root group are removed.
const SAVED_COPIES: usize = 3;
/// Number of disks that are queried concurrently.
const ASKED_AT_ONCE: usize = 64;

/// Instructions for rescuing the data of a deployment that cannot continue, worded as the end of a sentence
/// in an error message.
pub const SALVAGE_THEN_RESTORE: &str = "stop all nodes, save what their folders still have with \
    `bucketsctl salvage FOLDER... --to-backup TARGET --passphrase-file FILE --include-outdated` (add --cluster if they have a cluster file), and \
    restore the generation that it names to a new server with `bucketsctl backup restore TARGET --passphrase-file FILE --generation ID`";

type RemainsByDisk = Vec<(DiskIndex, RootRemains)>;

/// The initial state of a new root group that would replace a lost one.
pub(super) struct NewRoot {
    /// The generation of the newest topology that the remaining nodes have.
    generation: u64,
    remains: RemainsByDisk,
    /// The new topology, which fences off the former root group.
    next: TopologyJson,
}

/// Decides whether the root group has to be bootstrapped again without the `lost` disks, but does not store
/// anything for the new group. Returns `None` if enough voters remain for the root group to continue.
pub(super) async fn decide(core: &Rc<Core>, lost: &[DiskIndex]) -> Result<Option<NewRoot>, ObjectError> {
    if !core.map.is_founding_root()
        && core.map.surely_has_majority(GroupId::ROOT)
        && core.refresh_root().await.is_ok()
    {
        return Ok(None);
    }
    loop {
        let topology = core.map.topology();
        let remains = survey(core, lost).await?;
        check_not_overtaken(core, &remains)?;
        if learn_topology(core, &remains).await? > topology.generation {
            continue;
        }
        if can_continue(&topology, &remains) {
            return Ok(None);
        }
        let known_era = remains.iter().filter_map(|(_, of_disk)| of_disk.replica_era).max().unwrap_or(0);
        let next = match topology.with_new_root(lost, known_era, core.env.random_u64()) {
            Ok(next) => next,
            Err(PlanError::NoSetLeft) => {
                return Err(dead_end("every partition has lost most of its replicas"));
            }
            Err(error) => return Err(ObjectError::Conflict(error.to_string())),
        };
        choose_copies(core, &remains)?;
        return Ok(Some(NewRoot { generation: topology.generation, remains, next }));
    }
}

/// Returns the error for a deployment whose root group can neither continue nor be bootstrapped again.
fn dead_end(why: &str) -> ObjectError {
    ObjectError::Conflict(format!(
        "the deployment cannot continue without these disks, not even with an accepted loss, because {why}. Bring the disks back if you can. \
         Otherwise, {SALVAGE_THEN_RESTORE}"
    ))
}

/// Bootstraps the root group again without the `lost` disks. Returns false if that is unnecessary, because
/// enough voters remain for the group to continue.
pub(crate) async fn refound(core: &Rc<Core>, lost: &[DiskIndex]) -> Result<bool, ObjectError> {
    let (remains, next, founder) = loop {
        let Some(NewRoot { generation, remains, next }) = decide(core, lost).await? else { return Ok(false) };
        let (disks, newest) = choose_copies(core, &remains)?;
        let saved = ask_all(core, disks, refound_step::Save { newest }).await?;
        // Saving the state may reveal a newer topology in a replica that no node knew about. In that case,
        // the loop starts over.
        if learn_topology(core, &saved).await? == generation {
            break (remains, next, saved[0].0);
        }
    };
    let era = next.groups.refounded.era;
    let file = Bytes::from(next.to_short_bytes());
    // One disk per node is enough, because a node starts with the newest topology on any of its disks.
    let in_service = remains.iter().map(|(disk, _)| *disk).filter(|disk| core.map.in_service(*disk));
    let of_nodes: BTreeMap<_, _> = in_service.map(|disk| (core.map.disk(disk).node, disk)).collect();
    ask_all(core, of_nodes.into_values(), refound_step::Fence { topology: file }).await?;
    ask_all(core, [founder], refound_step::Found { era }).await?;
    // The topology is applied directly, because this node may have no disks, and then did not take part in
    // the previous steps.
    core.map.apply_topology(&Arc::new(next));
    tracing::warn!(
        founder = core.map.disk_name(founder),
        "the root group was founded again: the last changes of buckets, users, keys and jobs may be undone"
    );
    Ok(true)
}

/// Asks every disk that is neither lost nor removed what it still stores of the root group.
async fn survey(core: &Rc<Core>, lost: &[DiskIndex]) -> Result<RemainsByDisk, ObjectError> {
    let disks = core.map.disks();
    let left = disks.filter(|(index, disk)| !lost.contains(index) && !disk.is_lost() && !disk.is_removed());
    ask_all(core, left.map(|(index, _)| index), refound_step::Survey { lost: lost.to_vec() }).await
}

/// Fails if an earlier recovery attempt reached only some nodes, and the former root group has since returned
/// and changed the topology together with the other nodes.
fn check_not_overtaken(core: &Core, remains: &RemainsByDisk) -> Result<(), ObjectError> {
    let newest = remains.iter().map(|(_, of_disk)| of_disk.generation).fold(core.map.generation(), u64::max);
    // A recovery attempt advances the generation by whole multiples of `GENERATIONS_SKIPPED`, so the
    // generation modulo `GENERATIONS_SKIPPED` counts only the topology changes that a root group has
    // committed.
    let is_ahead = |other: u64| other % GENERATIONS_SKIPPED > newest % GENERATIONS_SKIPPED;
    match remains.iter().find(|(_, of_disk)| is_ahead(of_disk.generation)) {
        Some((disk, _)) => Err(ObjectError::Conflict(format!(
            "the former root group has continued with {} since a recovery was interrupted, and repeating \
             the recovery would lose objects: stop the nodes that show generation {newest}, and replace \
             their disks",
            core.map.disk_name(*disk)
        ))),
        None => Ok(()),
    }
}

/// Returns whether, according to the newest remaining replica, enough voters are left to recover the root
/// group without bootstrapping it again.
fn can_continue(topology: &TopologyJson, remains: &RemainsByDisk) -> bool {
    let replicas = remains.iter().map(|(_, of_disk)| of_disk);
    let current = replicas.filter(|of_disk| of_disk.replica_era >= Some(topology.groups.refounded.era));
    let newest = current.max_by_key(|of_disk| (of_disk.replica_version, of_disk.has_enough_voters));
    newest.is_some_and(|newest| newest.has_enough_voters)
}

/// Returns the era (recovery generation) from which the remaining voters would recover the root group.
/// Returns `None` if too few voters remain to recover the group without bootstrapping it again.
pub(super) async fn era_to_continue(core: &Rc<Core>, lost: &[DiskIndex]) -> Option<u64> {
    let answers = core.map.possible_voters(GroupId::ROOT).into_iter().map(async |disk| {
        let request = OnDisk(disk, refound_step::Survey { lost: lost.to_vec() });
        Some((disk, core.ask_owner(disk, request).await.ok()?))
    });
    let remains: RemainsByDisk = join_all(answers).await.into_iter().flatten().collect();
    if !can_continue(&core.map.topology(), &remains) {
        return None;
    }
    remains.iter().filter_map(|(_, of_disk)| of_disk.replica_era).max()
}

/// Returns a list of the disks that should save the newest root state, and a disk whose node has the newest
/// state that any node holds in memory. The list contains at least one disk, and begins with the disk in
/// service that stores the newest version of the state.
fn choose_copies(core: &Core, remains: &RemainsByDisk) -> Result<(Vec<DiskIndex>, DiskIndex), ObjectError> {
    let stored = |of_disk: &RootRemains| of_disk.copy_version.max(of_disk.replica_version);
    let mut best: RemainsByDisk =
        remains.iter().filter(|(disk, _)| core.map.in_service(*disk)).copied().collect();
    best.sort_by_key(|(_, of_disk)| Reverse((stored(of_disk), of_disk.held_version)));
    let newest = remains.iter().max_by_key(|(_, of_disk)| of_disk.held_version);
    match (best.first(), newest) {
        (Some((_, first)), Some((newest, held))) if stored(first).max(held.held_version) > 0 => {
            Ok((best.iter().take(SAVED_COPIES).map(|(disk, _)| *disk).collect(), *newest))
        }
        _ => Err(dead_end("no remaining disk has a copy of the buckets, users and keys")),
    }
}

/// Adopts the newest topology among the nodes of the disks in `remains`. Returns this node's topology
/// generation afterwards.
async fn learn_topology(core: &Rc<Core>, remains: &RemainsByDisk) -> Result<u64, ObjectError> {
    let newest = remains.iter().max_by_key(|(_, of_disk)| of_disk.generation);
    if let Some((disk, _)) = newest.filter(|(_, of_disk)| of_disk.generation > core.map.generation()) {
        let TopologyFile(file) = core.ask_owner(*disk, OnDisk(*disk, refound_step::GetTopology)).await?;
        let topology =
            TopologyJson::parse(&file).map_err(|error| ObjectError::Internal(error.to_string()))?;
        core.map.apply_topology(&Arc::new(topology));
    }
    Ok(core.map.generation())
}

/// Sends `step` to all `disks`, and returns their replies in the same order. Fails unless every disk
/// completes the step.
async fn ask_all<Step: TypedRequest<Message = RefoundStep> + Clone>(
    core: &Rc<Core>,
    disks: impl IntoIterator<Item = DiskIndex>,
    step: Step,
) -> Result<Vec<(DiskIndex, Step::Result)>, ObjectError> {
    let disks: Vec<DiskIndex> = disks.into_iter().collect();
    let answers =
        stream::iter(disks).map(async |disk| (disk, core.ask_owner(disk, OnDisk(disk, step.clone())).await));
    let mut replies = Vec::new();
    let mut failures = Vec::new();
    for (disk, answer) in answers.buffered(ASKED_AT_ONCE).collect::<Vec<_>>().await {
        match answer {
            Ok(reply) => replies.push((disk, reply)),
            Err(refusal) => failures.push(format!("{} ({refusal})", core.map.disk_name(disk))),
        }
    }
    if failures.is_empty() {
        Ok(replies)
    } else {
        Err(ObjectError::Unavailable(format!(
            "the root group cannot continue without these disks: {}; start their nodes or declare them lost, too, and repeat the command",
            failures.join(", ")
        )))
    }
}
