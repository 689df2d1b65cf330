//! Converts topology changes between the admin API and the planner ([`buckets_ring::plan`]).

use crate::text::size::ByteSize;
use crate::topology::file_systems::FileSystems;
use crate::topology::node_loss::{self, FailureDomains, live_sets};
use crate::topology::recode::{FULL_PERCENT_MAX, recoded_sets};
use buckets_admin_api::{
    AddedDisk, DiskMoves, DomainFailures, NodeFailures, Outcome, Placements, TopologyChange, TopologyMoves,
};
use buckets_engine::api::ObjectError;
use buckets_engine::object::topology::SALVAGE_THEN_RESTORE;
use buckets_engine::report::Fullness;
use buckets_engine::reserve::{DiskUsage, lacking_bytes};
use buckets_env::DiskSpace;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::id::DiskUuid;
use buckets_ring::plan::{Change, Rebalancing};
use buckets_ring::topology::{FailureDomain, Move, MovePhase, NewDisk, Place, Throttle, TopologyDisk};
use buckets_ring::{MemberState, TopologyJson};
use std::collections::{BTreeMap, BTreeSet};

/// Converts a change from the admin API into the planner's form. `throttle` holds the current limits for
/// moves. An error is one sentence.
pub(crate) fn planned(change: TopologyChange, throttle: Throttle) -> Result<Change, String> {
    Ok(match change {
        TopologyChange::AddSet { disks } => Change::AddSet { disks: new_disks(disks)? },
        TopologyChange::AddClassSet { disks, class, erasure } => {
            Change::AddClassSet { disks: new_disks(disks)?, class, coding: erasure }
        }
        TopologyChange::AddDisks { set, disks } => Change::AddDisks { set, disks: new_disks(disks)? },
        TopologyChange::RemoveDisks { disks, accept_loss: _ } => Change::RemoveDisks { disks },
        TopologyChange::RemoveSet { set } => Change::RemoveSet { set },
        TopologyChange::LoseDisks { disks, accept_loss: _ } => Change::LoseDisks { disks },
        TopologyChange::Recode { set, erasure } => Change::Recode { set, coding: erasure },
        TopologyChange::CancelMoves {} => Change::CancelMoves,
        TopologyChange::Rebalance {} | TopologyChange::FinishUpgrade {} => {
            unreachable!("only the engine knows what is stored where, and the versions of the nodes")
        }
        TopologyChange::SetThrottle(change) => Change::SetThrottle(change.apply(throttle)),
        TopologyChange::KeepReserve(is_kept) => Change::KeepReserve(is_kept),
        TopologyChange::NameNode { node } => {
            Change::NameNode { node: node.parse().map_err(|error| format!("{error}"))? }
        }
        TopologyChange::LabelNode { node, labels } => {
            let address = node.parse::<NodeAddress>().map_err(|_| {
                format!("`{node}` is not the name of a node; write host:port as the cluster file does")
            })?;
            Change::LabelNode { node: address.name(), labels }
        }
    })
}

fn new_disks(added: Vec<AddedDisk>) -> Result<Vec<NewDisk>, String> {
    let new_disk = |AddedDisk { uuid, endpoint, capacity_bytes }| {
        let endpoint = endpoint.parse().map_err(|error| format!("{error}"))?;
        Ok(NewDisk { uuid, endpoint, capacity_bytes })
    };
    added.into_iter().map(new_disk).collect()
}

/// If the disks that `change` adds have to wait for partition splits, returns the topology in which the
/// splits have finished and the disks start to receive their share of the data.
pub(crate) fn after_splits_and_share(change: &Change, after: &TopologyJson) -> Option<TopologyJson> {
    let set = match change {
        Change::AddSet { .. } => after.sets.len() as u16 - 1,
        Change::AddDisks { set, .. } => *set,
        _ => return None,
    };
    after.is_splitting().then(|| after.after_splits().after(&Change::LevelSet { set }).ok())?
}

/// Returns the moves caused by the change that produced the topology `after`. `stored` holds the bytes used
/// by chunks on each disk, and `missing` the disks that are out of service.
pub(crate) fn moves_of_change(
    after: &TopologyJson,
    stored: &BTreeMap<DiskUuid, u64>,
    missing: &BTreeSet<u16>,
) -> TopologyMoves {
    let caused = after.moves().filter(|(.., moving)| moving.since == after.generation);
    let moves = moves(after, caused, stored, Some(after.generation));
    TopologyMoves {
        nodes_may_fail: if moves.moves.is_empty() { None } else { nodes_may_fail(after, missing) },
        ..moves
    }
}

/// Returns the node failures that the topology tolerates, or `None` if all disks belong to one node.
fn nodes_may_fail(topology: &TopologyJson, missing: &BTreeSet<u16>) -> Option<NodeFailures> {
    let nodes = node_loss::nodes_of(topology);
    let sets = live_sets(topology).collect::<Vec<_>>();
    (nodes.len() > 1).then(|| node_loss::failures_in(topology, &nodes, &sets, missing))
}

/// Returns whether a change adds or removes disks or sets, or labels a node, and so alters the disks' shares
/// of the data. `check_moves` skips all other changes: they have their own space checks, or only move data
/// back to disks that still hold it.
fn is_resizing(change: &Change) -> bool {
    matches!(change, Change::AddSet { .. } | Change::AddClassSet { .. } | Change::AddDisks { .. })
        || is_taking_away(change)
}

/// Returns whether the change removes disks or a set, or labels a node. Such a change can move data onto
/// existing disks and make them fuller.
fn is_taking_away(change: &Change) -> bool {
    matches!(change, Change::RemoveDisks { .. } | Change::RemoveSet { .. } | Change::LabelNode { .. })
}

/// Returns the capacity and fault tolerance that a change leads to once all moves have finished. Returns
/// `None` if the change does not alter the disks' shares of the data, or if the outcome is undecided because
/// new disks are still waiting.
pub(crate) fn outcome(
    change: &Change,
    before: &TopologyJson,
    after: &TopologyJson,
    file_systems: &FileSystems,
) -> Option<Outcome> {
    if !is_resizing(change) || !after.waiting_disks().is_empty() {
        return None;
    }
    let mut settled = after.clone();
    let places = settled.partitions.iter_mut().flat_map(|partition| &mut partition.places);
    places.for_each(|place| place.moving = None);
    let domains = FailureDomains::from_topology(&settled);
    let sets = live_sets(&settled).filter(|set| settled.sets[*set].state == MemberState::Active);
    let tolerated = sets.filter_map(|set| domains.tolerated(&settled, set, &Placements::of(&settled, set)));
    let smaller = |one: Option<FailureDomain>, other: Option<FailureDomain>| Some(one?.max(other?));
    let worst = tolerated.reduce(|one, other| DomainFailures {
        reads_and_writes: smaller(one.reads_and_writes, other.reads_and_writes),
        reads: smaller(one.reads, other.reads),
        is_limited_by_space: one.is_limited_by_space || other.is_limited_by_space,
    });
    Some(Outcome {
        capacity_before: capacity(before, file_systems),
        capacity_after: capacity(after, file_systems),
        tolerates: worst,
    })
}

/// Returns how many bytes of objects fit on the disks if the disks hold nothing else, or `None` if the size
/// of a disk is unknown. The size of a file system is divided among the disks on it.
fn capacity(topology: &TopologyJson, file_systems: &FileSystems) -> Option<u64> {
    let mut disks_on: BTreeMap<&String, u64> = BTreeMap::new();
    let active = topology.disks().filter(|(.., disk)| disk.state == MemberState::Active && !disk.is_lost);
    for id in active.filter_map(|(.., disk)| file_systems.get(&disk.number)) {
        *disks_on.entry(id).or_default() += 1;
    }
    let share = |disk: &TopologyDisk| {
        let sharers = file_systems.get(&disk.number).and_then(|id| disks_on.get(id));
        disk.capacity_bytes / sharers.copied().unwrap_or(1)
    };
    let are_known = topology.disks().all(|(.., disk)| disk.capacity_bytes > 0);
    // Storage classes fill up independently of each other.
    let classes: BTreeSet<&Option<String>> = topology.sets.iter().map(|set| &set.class).collect();
    let of_class = |class: &Option<String>| -> u64 {
        let disks = topology.disks().filter(|(set, ..)| topology.sets[*set].class == *class);
        let fitting = topology.fitting_bytes(&disks.map(|(.., disk)| (disk.number, share(disk))).collect());
        fitting
            .into_iter()
            .zip(&topology.sets)
            .filter(|(_, set)| set.class == *class)
            .map(|(bytes, _)| bytes)
            .sum()
    };
    are_known.then(|| classes.into_iter().map(of_class).sum())
}

/// Fails if the target disks have no room for the data that moves to them. `spaces` holds the free and total
/// space for chunks on each disk, and `missing` the disks that are out of service.
pub(crate) fn check_moves(
    change: &Change,
    moves: &TopologyMoves,
    after: &TopologyJson,
    spaces: &BTreeMap<DiskUuid, DiskSpace>,
    missing: &BTreeSet<u16>,
) -> Result<(), String> {
    if is_taking_away(change) {
        check_targets(moves, after, missing)?;
        check_room(moves.moves.iter(), after, spaces, |_| true)?;
        // Check the target disks again with the moves of earlier changes included, because lost disks can be
        // removed while other data is still moving.
        let targets: BTreeSet<&str> = moves.moves.iter().map(|moved| moved.to.as_str()).collect();
        let is_target = |disk: &TopologyDisk| targets.contains(disk.endpoint.to_string().as_str());
        let all = moves_left(after, &stored_in(spaces));
        return check_room(all.moves.iter(), after, spaces, is_target).map_err(|why| {
            format!("{why}. This includes all that earlier changes move there: this change may fit when those moves have ended")
        });
    }
    if !is_resizing(change) {
        return Ok(());
    }
    // Check only the new disks, because the existing disks do not get fuller.
    let is_new = |disk: &TopologyDisk| disk.since == after.generation;
    // Ignore moves from missing disks, because rebuilding part of their data is better than rebuilding none.
    let missing: BTreeSet<String> = missing.iter().map(|disk| endpoint(after, *disk)).collect();
    let is_there = |moved: &&DiskMoves| moved.from.as_ref().is_some_and(|from| !missing.contains(from));
    check_room(moves.moves.iter().filter(is_there), after, spaces, is_new)
}

/// Fails if data would move to a disk whose space is unknown, because [`check_moves`] cannot tell whether the
/// data fits.
pub(crate) fn check_reported(
    change: &Change,
    moves: &TopologyMoves,
    after: &TopologyJson,
    spaces: &BTreeMap<DiskUuid, DiskSpace>,
) -> Result<(), String> {
    let intact = moves.moves.iter().filter(|moved| is_taking_away(change) && moved.from.is_some());
    let targets: BTreeSet<&str> = intact.map(|moved| moved.to.as_str()).collect();
    let unknown = after.disks().filter(|(.., disk)| !spaces.contains_key(&disk.uuid));
    match unknown.map(|(.., disk)| disk.endpoint.to_string()).find(|disk| targets.contains(disk.as_str())) {
        Some(disk) => Err(format!(
            "it is not known how full {disk} is, so the data may not fit there: try again when its node answers"
        )),
        None => Ok(()),
    }
}

/// Returns the bytes used by chunks on each disk.
fn stored_in(spaces: &BTreeMap<DiskUuid, DiskSpace>) -> BTreeMap<DiskUuid, u64> {
    spaces.iter().map(|(disk, space)| (*disk, space.total_bytes.saturating_sub(space.free_bytes))).collect()
}

/// Runs the space checks whose result a concurrent topology change can invalidate. The root group's leader
/// repeats these checks.
pub(crate) fn check_space(
    change: &Change,
    before: &TopologyJson,
    after: &TopologyJson,
    usages: &BTreeMap<u16, DiskUsage>,
) -> Result<(), String> {
    check_reserve(change, before, after, usages)?;
    let space = |(disk, usage): (&u16, &DiskUsage)| {
        let free_bytes = usage.space.free_bytes;
        Some((
            after.disk(*disk)?.uuid,
            DiskSpace { free_bytes, total_bytes: free_bytes + usage.stored_bytes },
        ))
    };
    let spaces = usages.iter().filter_map(space).collect();
    let missing = BTreeSet::new();
    check_moves(change, &moves_of_change(after, &stored_in(&spaces), &missing), after, &spaces, &missing)
}

/// Fails if a change would certainly make a set refuse uploads, because the set would lack the space to
/// rebuild after a loss. Adding disks can cause this too: once a set has its first spare node, it begins to
/// reserve space for the chunks of a lost node.
pub(crate) fn check_reserve(
    change: &Change,
    before: &TopologyJson,
    after: &TopologyJson,
    usages: &BTreeMap<u16, DiskUsage>,
) -> Result<(), String> {
    let advice = match change {
        Change::KeepReserve(true) => "first delete objects or add disks",
        Change::AddDisks { set, .. } if needs_disks(before, *set, usages) => return Ok(()),
        Change::AddDisks { .. } => {
            "add more disks at once, or keep no space free: bucketsctl set reserve off"
        }
        Change::Recode { .. } if !is_newly_recoded(before, after) => return Ok(()),
        Change::RemoveDisks { .. } | Change::RemoveSet { .. } | Change::Recode { .. } => {
            "first delete objects or add disks, or keep no space free: bucketsctl set reserve off"
        }
        _ => return Ok(()),
    };
    let lacking = |topology: &TopologyJson| lacking_bytes(before, topology, usages);
    let mut of_sets = lacking(before).into_iter().zip(lacking(after)).enumerate();
    match of_sets.find(|(_, (now, then))| *now == 0 && *then > 0) {
        Some((set, (_, bytes))) => Err(format!(
            "set {set} would lack {} of the space that it needs to be rebuilt after a loss, so uploads would be refused; {advice}",
            ByteSize(bytes)
        )),
        None => Ok(()),
    }
}

/// Whether a change gives any partition a new erasure code. Returns false if the change only reverts an
/// earlier code change that no partition has finished.
fn is_newly_recoded(before: &TopologyJson, after: &TopologyJson) -> bool {
    (0..after.sets.len() as u16).any(|set| after.newly_recoded_partitions(before, set).next().is_some())
}

/// Whether an active disk of `set` is out of service or full, so that repairs, moves or uploads are waiting
/// for new disks. Adding disks must then not be refused for lack of a reserve. Nodes can only be added one at
/// a time, and the first one alone may not provide the reserve.
fn needs_disks(topology: &TopologyJson, set: u16, usages: &BTreeMap<u16, DiskUsage>) -> bool {
    let mut active =
        topology.sets[usize::from(set)].disks.iter().filter(|disk| disk.state == MemberState::Active);
    active
        .any(|disk| usages.get(&disk.number).is_none_or(|usage| Fullness::of(usage.space) == Fullness::Full))
}

/// Fails if data would move to a disk that is `missing` (out of service). The change could not finish, and
/// other disks could not take over the missing disk's data.
fn check_targets(
    moves: &TopologyMoves,
    topology: &TopologyJson,
    missing: &BTreeSet<u16>,
) -> Result<(), String> {
    // Moves without a source disk are not checked: they rebuild the chunks of lost disks, which must be
    // rewritten in any case.
    let intact = moves.moves.iter().filter(|moved| moved.from.is_some());
    let targets: BTreeSet<&str> = intact.map(|moved| moved.to.as_str()).collect();
    let mut missing = missing.iter().map(|disk| endpoint(topology, *disk));
    match missing.find(|endpoint| targets.contains(endpoint.as_str())) {
        Some(endpoint) => Err(format!(
            "{endpoint} would get some of the data, but is out of service: wait until it is back or declared lost, or replace it first"
        )),
        None => Ok(()),
    }
}

/// Fails if a change abandons disks that may still be needed to read objects. `silent` contains the disks
/// that cannot be read at the moment.
pub(crate) fn check_given_up(
    change: &TopologyChange,
    topology: &TopologyJson,
    silent: &BTreeSet<u16>,
) -> Result<(), String> {
    let is_lost = |disk: &u16| topology.disk(*disk).is_some_and(|disk| disk.is_lost);
    match change {
        TopologyChange::LoseDisks { disks, accept_loss: false } => match shortage(topology, disks, silent) {
            Some(why) => Err(format!("{why}. {}", ways_on_after_loss())),
            None => Ok(()),
        },
        // Only lost disks are checked. All other disks are emptied before they are removed.
        TopologyChange::RemoveDisks { disks, accept_loss: false } => {
            let lost: Vec<u16> = disks.iter().copied().filter(is_lost).collect();
            check_readable(topology, &lost, silent)
        }
        _ => Ok(()),
    }
}

/// Returns the disks that a change abandons without `--accept-loss`, so that the caller can check whether
/// objects need their chunks. `missing` contains the disks that are out of service. Disks that are in service
/// and not declared lost are never returned, because they are emptied before they are removed.
pub(crate) fn given_up(
    change: &TopologyChange,
    topology: &TopologyJson,
    missing: &BTreeSet<u16>,
) -> Vec<u16> {
    let is_given_up = |set: usize, disk: &TopologyDisk| {
        let is_missing = missing.contains(&disk.number);
        match change {
            TopologyChange::LoseDisks { disks, accept_loss: false } => {
                disks.contains(&disk.number) && is_missing && !disk.is_lost
            }
            TopologyChange::RemoveDisks { disks, accept_loss: false } => {
                disks.contains(&disk.number) && (is_missing || disk.is_lost)
            }
            TopologyChange::RemoveSet { set: removed } => {
                set == usize::from(*removed) && (is_missing || disk.is_lost)
            }
            _ => false,
        }
    };
    topology.disks().filter(|(set, _, disk)| is_given_up(*set, disk)).map(|(.., disk)| disk.number).collect()
}

/// Whether the disks that a change abandons would be used again if they came back. Replacing or removing
/// these disks later has its own check.
pub(crate) fn is_reversible(change: &TopologyChange, topology: &TopologyJson) -> bool {
    let stays = |disk: &u16| topology.disk(*disk).is_some_and(|disk| disk.state == MemberState::Active);
    matches!(change, TopologyChange::LoseDisks { disks, .. } if disks.iter().all(stays))
}

/// Builds the error message for a change that is refused because objects may need the disks that it abandons.
/// The message tells the operator how to proceed.
pub(crate) fn with_way_on(change: &TopologyChange, error: ObjectError) -> String {
    let why = match error {
        ObjectError::Conflict(why) | ObjectError::Unavailable(why) => why,
        other => other.to_string(),
    };
    let why = format!(
        "{why}: bring back the disks that are out of service, or try again when the repairs have ended"
    );
    let way = match change {
        TopologyChange::LoseDisks { .. } => return format!("{why}. {}", ways_on_after_loss()),
        TopologyChange::RemoveSet { .. } => "first replace or remove them",
        _ => "repeat the command",
    };
    format!(
        "{why}. If the disks are permanently lost, {way} with --accept-loss to give up the objects that cannot be read"
    )
}

/// Returns the advice that `bucketsctl recover` prints if objects need the lost disks.
fn ways_on_after_loss() -> String {
    format!(
        "If the disks are permanently lost, either {SALVAGE_THEN_RESTORE}. Or repeat the command with --accept-loss to give up the objects \
         that cannot be read"
    )
}

/// Fails if some objects may be unreadable without the disks in `gone`. The disks in `silent` may come back,
/// but do not count as readable either.
pub fn check_readable(topology: &TopologyJson, gone: &[u16], silent: &BTreeSet<u16>) -> Result<(), String> {
    match shortage(topology, gone, silent) {
        Some(why) => Err(format!(
            "{why}. If all of these disks are permanently lost, repeat the command with --accept-loss to give up the objects that cannot be read"
        )),
        None => Ok(()),
    }
}

/// The reason why [`check_readable`] fails, if it does.
fn shortage(topology: &TopologyJson, gone: &[u16], silent: &BTreeSet<u16>) -> Option<String> {
    let (left, needed) = topology.shortage_without(gone, silent)?;
    Some(format!(
        "some objects would have {left} of their disks left, and {needed} are needed to read them: start the nodes of disks that still work, or \
         wait until others are rebuilt"
    ))
}

/// Fails if the moves would fill a disk beyond `FULL_PERCENT_MAX`. The remaining space is a margin for
/// clients, which keep writing during the moves. The limit is raised to the fill level of the fullest active
/// disk from which data moves away. Only disks for which `is_checked` is true are checked.
fn check_room<'a>(
    moves: impl Iterator<Item = &'a DiskMoves>,
    topology: &TopologyJson,
    spaces: &BTreeMap<DiskUuid, DiskSpace>,
    is_checked: impl Fn(&TopologyDisk) -> bool,
) -> Result<(), String> {
    let mut incoming: BTreeMap<&str, u64> = BTreeMap::new();
    let mut outgoing: BTreeMap<&str, u64> = BTreeMap::new();
    for moved in moves {
        let bytes = moved.bytes_at_most.unwrap_or(0);
        *incoming.entry(&moved.to).or_default() += bytes;
        if let Some(from) = &moved.from {
            *outgoing.entry(from).or_default() += bytes;
        }
    }
    let space_of = |disk: &TopologyDisk| {
        let is_new = disk.since == topology.generation && disk.capacity_bytes > 0;
        let empty = DiskSpace { free_bytes: disk.capacity_bytes, total_bytes: disk.capacity_bytes };
        spaces.get(&disk.uuid).copied().or(is_new.then_some(empty))
    };
    let active = topology.disks().map(|(.., disk)| disk).filter(|disk| disk.state == MemberState::Active);
    let known: Vec<(String, &TopologyDisk, DiskSpace)> =
        active.filter_map(|disk| Some((disk.endpoint.to_string(), disk, space_of(disk)?))).collect();
    let used = |space: &DiskSpace| space.total_bytes.saturating_sub(space.free_bytes);
    let percent =
        |bytes: u64, space: &DiskSpace| u128::from(bytes) * 100 / u128::from(space.total_bytes.max(1));
    let relieved = known.iter().filter(|(endpoint, ..)| outgoing.contains_key(endpoint.as_str()));
    let fullest = relieved.map(|(.., space)| percent(used(space), space)).max().unwrap_or(0);
    for (endpoint, _, space) in known.iter().filter(|(_, disk, _)| is_checked(disk)) {
        let Some(bytes) = incoming.get(endpoint.as_str()).copied() else { continue };
        let left = outgoing.get(endpoint.as_str()).copied().unwrap_or(0);
        if percent((used(space) + bytes).saturating_sub(left), space) > fullest.max(FULL_PERCENT_MAX) {
            return Err(format!(
                "the disks have too little space: {endpoint} would get about {} and has {} free, but a tenth of each disk must stay free; \
                 add more disks, or larger ones, to the same node or to a new one (bucketsctl disk add), or delete objects",
                ByteSize(bytes),
                ByteSize(space.free_bytes)
            ));
        }
    }
    Ok(())
}

/// Summarizes the moves of a rebalancing, which makes the disks evenly full. The byte counts come from
/// `plan`, which has them for each partition.
pub(crate) fn moves_of_plan(
    after: &TopologyJson,
    plan: &Rebalancing,
    missing: &BTreeSet<u16>,
) -> TopologyMoves {
    let mut sums: BTreeMap<(u16, u16), (u64, u64)> = BTreeMap::new();
    for moved in &plan.moves {
        let (places, bytes) = sums.entry((moved.from, moved.to)).or_default();
        *places += 1;
        *bytes += moved.bytes;
    }
    let moves = sums.into_iter().map(|((from, to), (places, bytes))| DiskMoves {
        from: Some(endpoint(after, from)),
        to: endpoint(after, to),
        places,
        bytes_at_most: Some(bytes),
    });
    TopologyMoves {
        // A plan without moves is not committed, so the generation stays the same.
        generation: if plan.moves.is_empty() { plan.generation } else { after.generation },
        partitions: plan.moves.iter().map(|moved| moved.partition).collect::<BTreeSet<_>>().len() as u64,
        moves: moves.collect(),
        recoded: Vec::new(),
        nodes_may_fail: if plan.moves.is_empty() { None } else { nodes_may_fail(after, missing) },
        outcome: None,
        partitions_after_splits: None,
    }
}

fn endpoint(topology: &TopologyJson, disk: u16) -> String {
    topology.disk(disk).map_or(String::new(), |disk| disk.endpoint.to_string())
}

/// Returns the data that is rebuilt on new disks which replace lost disks, or `None` if the lost disks can no
/// longer be replaced.
pub fn moves_to_replacements(
    topology: &TopologyJson,
    replacements: impl Iterator<Item = (DiskUuid, NewDisk)>,
    stored: &BTreeMap<DiskUuid, u64>,
    missing: &BTreeSet<u16>,
) -> Option<TopologyMoves> {
    let mut after = topology.clone();
    let mut targets = BTreeSet::new();
    for (old, new) in replacements {
        targets.insert(new.endpoint.to_string());
        after = after.after(&Change::ReplaceDisk { old, new }).ok()?;
    }
    let mut moves = moves_left(&after, stored);
    moves.moves.retain(|moved| targets.contains(&moved.to));
    Some(TopologyMoves { recoded: Vec::new(), nodes_may_fail: nodes_may_fail(&after, missing), ..moves })
}

/// Summarizes the moves that are still copying data.
pub(crate) fn moves_left(topology: &TopologyJson, stored: &BTreeMap<DiskUuid, u64>) -> TopologyMoves {
    let copied = topology.moves_under_way().filter(|(.., moving)| moving.phase == MovePhase::Copying);
    moves(topology, copied, stored, None)
}

fn moves(
    topology: &TopologyJson,
    moves: impl Iterator<Item = (u16, u8, Move)>,
    stored: &BTreeMap<DiskUuid, u64>,
    recoded_since: Option<u64>,
) -> TopologyMoves {
    // Returns the disk that holds the chunks of a place, or `None` if that disk is lost.
    let holder = |place: &Place| match place.moving {
        Some(Move { phase: MovePhase::Copying, from, .. }) => from,
        _ => Some(place.disk),
    };
    let mut held: BTreeMap<u16, u64> = BTreeMap::new();
    let places = topology.partitions.iter().flat_map(|partition| &partition.places);
    places.filter_map(holder).for_each(|disk| *held.entry(disk).or_default() += 1);
    let of_disk = |disk: u16| Some(stored.get(&topology.disk(disk)?.uuid)? / held.get(&disk)?);
    // All places of a partition have chunks of the same size, so the average of the other places estimates
    // what a lost disk stored.
    let of_others = |partition: usize| {
        let places = &topology.partitions[partition].places;
        let known: Vec<u64> = places.iter().filter_map(holder).filter_map(of_disk).collect();
        known.iter().sum::<u64>().checked_div(known.len() as u64)
    };
    let mut sums: BTreeMap<(Option<u16>, u16), (u64, Option<u64>)> = BTreeMap::new();
    let mut partitions = BTreeSet::new();
    for (number, place, moving) in moves {
        let partition = usize::from(number);
        let Some(Place { disk: to, .. }) = topology.partitions[partition].place(place).copied() else {
            continue;
        };
        let of_place = moving.from.and_then(of_disk).or_else(|| of_others(partition));
        let sum = sums.entry((moving.from, to)).or_insert((0, Some(0)));
        *sum = (sum.0 + 1, sum.1.zip(of_place).map(|(bytes, of_place)| bytes + of_place));
        partitions.insert(number);
    }
    let moves = sums.into_iter().map(|((from, to), (places, bytes_at_most))| DiskMoves {
        from: from.map(|from| endpoint(topology, from)),
        to: endpoint(topology, to),
        places,
        bytes_at_most,
    });
    TopologyMoves {
        generation: topology.generation,
        partitions: partitions.len() as u64,
        moves: moves.collect(),
        recoded: recoded_sets(topology, recoded_since),
        nodes_may_fail: None,
        outcome: None,
        partitions_after_splits: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::topology;
    use buckets_admin_api::ThrottleChange;
    use buckets_ring::id::DeploymentId;
    use buckets_ring::plan::PlaceMove;
    use buckets_ring::topology::{NodeLabels, TopologySet};
    use std::ops::Range;

    fn added(number: u8) -> AddedDisk {
        let uuid = DiskUuid::from_bytes([number; 16]);
        AddedDisk { uuid, endpoint: format!("http://n{number}:9100/d"), capacity_bytes: 0 }
    }

    const GIB: u64 = 1 << 30;

    fn uuid(disk: u8) -> DiskUuid {
        DiskUuid::from_bytes([disk; 16])
    }

    /// What chunks take on the disks 0, 1 and so on.
    fn stored(disks: u8) -> BTreeMap<DiskUuid, u64> {
        (0..disks).map(|disk| (uuid(disk), 30 * GIB)).collect()
    }

    /// The same disks with so much free space.
    fn spaces(disks: u8, free_gib: u64) -> BTreeMap<DiskUuid, DiskSpace> {
        let space = DiskSpace { free_bytes: free_gib * GIB, total_bytes: (free_gib + 30) * GIB };
        (0..disks).map(|disk| (uuid(disk), space)).collect()
    }

    fn sized(number: u8, gib: u64) -> AddedDisk {
        AddedDisk { capacity_bytes: gib * GIB, ..added(number) }
    }

    /// One set with a disk of 60 GiB on each of these nodes.
    fn founded(coding: &str, nodes: u8, partitions: u16) -> TopologyJson {
        founded_with(coding, (0..nodes).map(|node| sized(node, 60)).collect(), partitions)
    }

    fn founded_with(coding: &str, disks: Vec<AddedDisk>, partitions: u16) -> TopologyJson {
        topology(coding, new_disks(disks).unwrap(), partitions)
    }

    #[test]
    fn disks_that_wait_for_splits_are_shown_with_what_they_get_afterwards() {
        let before = founded("2+2", 4, 4);
        let change = Change::AddDisks { set: 0, disks: new_disks(vec![sized(4, 60)]).unwrap() };
        let after = before.after(&change).unwrap();
        assert_eq!(moves_of_change(&after, &stored(4), &BTreeSet::new()).moves, []);
        let later = after_splits_and_share(&change, &after).unwrap();
        let moves = moves_of_change(&later, &stored(4), &BTreeSet::new()).moves;
        assert!(moves.iter().all(|moved| moved.to == "http://n4:9100/d"), "{moves:?}");
        // A fifth of the 120 GiB.
        let bytes: u64 = moves.iter().filter_map(|moved| moved.bytes_at_most).sum();
        assert!((22 * GIB..26 * GIB).contains(&bytes), "{moves:?}");
        assert!(
            outcome(&change, &before, &later, &FileSystems::new()).unwrap().capacity_after > Some(140 * GIB)
        );

        let change =
            Change::AddSet { disks: new_disks((4..8).map(|number| sized(number, 60)).collect()).unwrap() };
        assert!(after_splits_and_share(&change, &before.after(&change).unwrap()).is_none());
    }

    #[test]
    fn disks_that_are_needed_to_read_objects_are_not_declared_lost() {
        let founded = founded_with("2+2", (0..4).map(added).collect(), 4);
        let check = |topology: &TopologyJson, gone: &[u16]| check_readable(topology, gone, &BTreeSet::new());
        assert_eq!(check(&founded, &[1, 2]), Ok(()));
        let refusal = check(&founded, &[1, 2, 3]).unwrap_err();
        assert!(refusal.contains(" 1 of their disks left") && refusal.contains("--accept-loss"), "{refusal}");
        // The new disk is being rebuilt.
        let old = DiskUuid::from_bytes([0; 16]);
        let new = new_disks(vec![added(4)]).unwrap().remove(0);
        let replaced = founded.after(&Change::ReplaceDisk { old, new }).unwrap();
        assert!(check(&replaced, &[1, 2]).unwrap_err().contains(" 1 of their disks left"));
        assert_eq!(check(&replaced, &[1]), Ok(()));
        // Others that do not answer may never come back.
        assert_eq!(check_readable(&founded, &[1], &[2].into()), Ok(()));
        assert!(check_readable(&founded, &[1], &[2, 3].into()).is_err());
        assert_eq!(check_readable(&founded, &[], &[1, 2, 3].into()), Ok(()));
    }

    #[test]
    fn only_space_that_is_there_can_be_kept_free() {
        // So much is stored on each disk.
        let check = |before: &TopologyJson, change: Change, stored_gib: u64| {
            check_with(before, &change, before.disks().count() as u16, stored_gib)
        };
        let keep = || Change::KeepReserve(true);
        let four = founded("2+1", 4, 12);
        assert_eq!(check(&four, keep(), 40), Ok(()));
        let refusal = check(&four, keep(), 45).unwrap_err();
        assert!(refusal.starts_with("set 0 would lack 6 GiB of the space that it needs"), "{refusal}");

        let three = founded("2+1", 3, 12).after(&keep()).unwrap();
        let add = |gib| Change::AddDisks { set: 0, disks: new_disks(vec![sized(3, gib)]).unwrap() };
        assert_eq!(check(&three, add(60), 54), Ok(()));
        let refusal = check(&three, add(50), 54).unwrap_err();
        assert!(refusal.ends_with("bucketsctl set reserve off"), "{refusal}");
        let five = founded("2+1", 5, 12).after(&keep()).unwrap();
        let remove = || Change::RemoveDisks { disks: vec![4] };
        assert_eq!([30, 40].map(|stored_gib| check(&five, remove(), stored_gib).is_ok()), [true, false]);
    }

    /// The result of the check if so much is stored on each of the first `disks`, and the others are out of service.
    fn check_with(before: &TopologyJson, change: &Change, disks: u16, stored_gib: u64) -> Result<(), String> {
        let space = DiskSpace { free_bytes: (60 - stored_gib) * GIB, total_bytes: 60 * GIB };
        let usage = DiskUsage { space, share: space, stored_bytes: stored_gib * GIB };
        let usages = (0..disks).map(|disk| (disk, usage)).collect();
        check_reserve(change, before, &before.after(change).unwrap(), &usages)
    }

    #[test]
    fn a_dead_node_can_be_removed_while_its_chunks_are_rebuilt() {
        let five = founded("2+1", 5, 20).after(&Change::KeepReserve(true)).unwrap();
        let rebuilding = five.after(&Change::LoseDisks { disks: vec![4] }).unwrap();
        let remove = Change::RemoveDisks { disks: vec![4] };
        // Three disks have space for 171 GiB of chunks. The four that are left have nearly all of them by now.
        assert_eq!([40, 45].map(|gib| check_with(&rebuilding, &remove, 4, gib).is_ok()), [true, false]);
        // Nothing is rebuilt yet, so each of them has a fifth.
        let waiting = five.after(&Change::RelieveDisks { disks: vec![4], room: Vec::new() }).unwrap();
        assert_eq!([32, 36].map(|gib| check_with(&waiting, &remove, 4, gib).is_ok()), [true, false]);
    }

    #[test]
    fn a_removal_needs_space_beside_what_an_earlier_one_moves() {
        let lost = Change::RelieveDisks { disks: vec![4, 5], room: Vec::new() };
        let lost = founded("2+1", 6, 48).after(&lost).unwrap();
        let remove = |disk| Change::RemoveDisks { disks: vec![disk] };
        // Each of the other four has 30 GiB, and gets about a quarter of that from each lost disk.
        let check = |before: &TopologyJson, disk, free_gib| {
            let space = DiskSpace { free_bytes: free_gib * GIB, total_bytes: (30 + free_gib) * GIB };
            let usage = DiskUsage { space, share: space, stored_bytes: 30 * GIB };
            let usages = (0..4).map(|disk| (disk, usage)).collect();
            check_space(&remove(disk), before, &before.after(&remove(disk)).unwrap(), &usages)
        };
        assert_eq!([check(&lost, 4, 17), check(&lost, 5, 17)], [Ok(()), Ok(())]);
        let first = lost.after(&remove(4)).unwrap();
        let refusal = check(&first, 5, 17).unwrap_err();
        assert!(refusal.contains("too little space") && refusal.contains("earlier changes"), "{refusal}");
        assert_eq!(check(&first, 5, 25), Ok(()));
    }

    #[test]
    fn a_set_is_not_removed_if_the_others_would_take_no_uploads() {
        let set = |disks: Range<u8>| {
            let disks = new_disks(disks.map(|node| sized(node, 60)).collect()).unwrap();
            TopologySet::new(0, "2+1".parse().unwrap(), disks)
        };
        let two =
            TopologyJson::found(DeploymentId::from_bytes([1; 16]), vec![set(0..4), set(4..8)], Some(24));
        let two = two.after(&Change::KeepReserve(true)).unwrap();
        let remove = Change::RemoveSet { set: 0 };
        assert_eq!(check_with(&two, &remove, 8, 20), Ok(()));
        let refusal = check_with(&two, &remove, 8, 24).unwrap_err();
        assert!(refusal.starts_with("set 1 would lack ") && refusal.ends_with("reserve off"), "{refusal}");
    }

    #[test]
    fn a_code_is_refused_with_which_a_set_would_take_no_uploads() {
        let recode = |coding: &str| Change::Recode { set: None, coding: coding.parse().unwrap() };
        let six = |coding| founded(coding, 6, 30).after(&Change::KeepReserve(true)).unwrap();
        // Five disks have space for 285 GiB of chunks. These will take a third more.
        let is_accepted = |stored_gib| check_with(&six("2+1"), &recode("2+2"), 6, stored_gib).is_ok();
        assert_eq!([33, 38].map(is_accepted), [true, false]);
        // These will take less. That change can be taken back, even if the set was too full before.
        let full = six("2+2");
        let smaller = recode("2+1");
        assert_eq!([45, 50].map(|gib| check_with(&full, &smaller, 6, gib)), [Ok(()), Ok(())]);
        assert_eq!(check_with(&full.after(&smaller).unwrap(), &recode("2+2"), 6, 50), Ok(()));
    }

    #[test]
    fn disks_can_be_added_to_a_set_with_full_or_missing_disks() {
        let three = founded("2+1", 3, 12).after(&Change::KeepReserve(true)).unwrap();
        let add = Change::AddDisks { set: 0, disks: new_disks(vec![sized(3, 60)]).unwrap() };
        let is_accepted = |in_service, stored_gib| check_with(&three, &add, in_service, stored_gib).is_ok();
        assert_eq!([is_accepted(3, 58), is_accepted(3, 60), is_accepted(2, 58)], [false, true, true]);
    }

    #[test]
    fn disks_are_needed_for_what_was_written_while_places_move() {
        let check = |topology: &TopologyJson, gone: &[u16]| check_readable(topology, gone, &BTreeSet::new());
        let add = planned(TopologyChange::AddSet { disks: (4..8).map(added).collect() }, Throttle::default())
            .unwrap();
        let growing = founded("2+2", 4, 4).after_with_splits(&add, false).unwrap();
        assert_eq!([check(&growing, &[0, 1]), check(&growing, &[4, 5])], [Ok(()), Ok(())]);
        assert!(check(&growing, &[4, 5, 6]).unwrap_err().contains(" 1 of their disks left"));
        // Disk 0 has returned, and those that stood in for it have little of what it has.
        let lost = founded("2+2", 5, 5).after(&Change::LoseDisks { disks: vec![0] }).unwrap();
        let returned = lost.after(&Change::ReadmitDisk { disk: 0 }).unwrap();
        assert_eq!(check(&returned, &[1, 2]), Ok(()));
        assert!(check(&returned, &[0, 1, 2]).unwrap_err().contains(" 1 of their disks left"));
    }

    #[test]
    fn lost_disks_are_not_removed_while_they_may_be_needed() {
        // One partition lacks each disk. Another one takes the places of disk 0, and has no chunks yet.
        let lost = founded("2+2", 5, 5).after(&Change::LoseDisks { disks: vec![0] }).unwrap();
        let check = |disk, silent: &[u16], accept_loss| {
            let change = TopologyChange::RemoveDisks { disks: vec![disk], accept_loss };
            check_given_up(&change, &lost, &silent.iter().copied().collect())
        };
        assert_eq!(check(0, &[0, 1], false), Ok(()));
        assert!(check(0, &[0, 1, 2], false).unwrap_err().contains("--accept-loss"));
        assert_eq!(check(0, &[0, 1, 2], true), Ok(()));
        // It is emptied before it leaves.
        assert_eq!(check(4, &[0, 1, 2], false), Ok(()));
    }

    #[test]
    fn moves_are_summed_by_source_and_target() {
        let before = founded_with("2+2", (0..4).map(added).collect(), 4);
        let request = TopologyChange::AddSet { disks: (4..8).map(added).collect() };
        let change = planned(request, Throttle::default()).unwrap();
        let stored = BTreeMap::from([(DiskUuid::from_bytes([0; 16]), 4000)]);
        let moves =
            moves_of_change(&before.after_with_splits(&change, false).unwrap(), &stored, &BTreeSet::new());
        // Two of four partitions move, each with a place on every disk.
        assert_eq!((moves.generation, moves.partitions), (2, 2));
        assert_eq!(moves.moves.iter().map(|moved| moved.places).sum::<u64>(), 8);
        let of_first = moves.moves.iter().filter(|moved| moved.from.as_deref() == Some("http://n0:9100/d"));
        assert_eq!(of_first.filter_map(|moved| moved.bytes_at_most).sum::<u64>(), 2000);
        // The others have as much, since their chunks belong to the same objects.
        assert!(moves.moves.iter().all(|moved| moved.bytes_at_most == Some(1000 * moved.places)));
        let unknown = moves_of_change(
            &before.after_with_splits(&change, false).unwrap(),
            &BTreeMap::new(),
            &BTreeSet::new(),
        );
        assert!(unknown.moves.iter().all(|moved| moved.bytes_at_most.is_none()));
        // Each node has one chunk of an object at most, before and after.
        assert_eq!(moves.nodes_may_fail, Some(NodeFailures { reads_and_writes: 1, reads: 2 }));
        assert_eq!(moves_left(&before, &stored).moves, []);
        let left = moves_left(&before.after_with_splits(&change, false).unwrap(), &stored);
        assert_eq!(TopologyMoves { nodes_may_fail: moves.nodes_may_fail, ..left }, moves);
    }

    #[test]
    fn a_replacement_gets_what_the_lost_disk_had() {
        let topology = founded("2+2", 5, 10);
        let replacement = |old, new| (uuid(old), new_disks(vec![sized(new, 60)]).unwrap().remove(0));
        let rebuilt = |lost: &[u8], stored: &BTreeMap<DiskUuid, u64>| {
            let replacements = lost.iter().map(|disk| replacement(*disk, 10 + disk));
            moves_to_replacements(&topology, replacements, stored, &BTreeSet::new())
        };
        let moves = rebuilt(&[4], &stored(4)).unwrap();
        assert_eq!(moves.nodes_may_fail, Some(NodeFailures { reads_and_writes: 0, reads: 1 }));
        let [moved] = &moves.moves[..] else { panic!("{moves:?}") };
        assert_eq!((&moved.from, moved.to.as_str(), moved.places), (&None, "http://n14:9100/d", 8));
        assert_eq!(moved.bytes_at_most, Some(30 * GIB));
        assert_eq!(rebuilt(&[3, 4], &stored(3)).unwrap().moves.len(), 2);
        assert_eq!(rebuilt(&[9], &stored(4)), None);
    }

    #[test]
    fn disks_are_not_removed_if_the_others_would_be_too_full() {
        let before = founded("1+1", 4, 12);
        let after = before.after(&Change::RemoveDisks { disks: vec![3] }).unwrap();
        let moves = moves_of_change(&after, &stored(4), &BTreeSet::new());
        // The others get 10 GiB each.
        let check = |moves: &TopologyMoves, after: &TopologyJson, free_gib: u64| {
            check_room(moves.moves.iter(), after, &spaces(3, free_gib), |_| true)
        };
        assert_eq!(check(&moves, &after, 15), Ok(()));
        assert_eq!(check_room(moves.moves.iter(), &after, &BTreeMap::new(), |_| true), Ok(()));
        let refused = check(&moves, &after, 12).unwrap_err();
        assert!(refused.contains("would get about") && refused.contains("add more disks"), "{refused}");
        // The disk is gone, and nobody knows what it had.
        let lost = before.after(&Change::RelieveDisks { disks: vec![3], room: Vec::new() }).unwrap();
        let after = lost.after(&Change::RemoveDisks { disks: vec![3] }).unwrap();
        let moves = moves_of_change(&after, &stored(3), &BTreeSet::new());
        assert!(check(&moves, &after, 31).is_ok() && check(&moves, &after, 5).is_err());
    }

    #[test]
    fn a_disk_can_be_added_to_full_ones_unless_it_would_be_full_itself() {
        let add = |gib_before, gib| {
            let disks = (0..4).map(|number| sized(number, gib_before)).collect();
            let change = Change::AddDisks { set: 0, disks: new_disks(vec![sized(4, gib)]).unwrap() };
            let after = founded_with("1+1", disks, 40).after_with_splits(&change, false).unwrap();
            let moves = moves_of_change(&after, &stored(4), &BTreeSet::new());
            check_moves(&change, &moves, &after, &spaces(4, 1), &BTreeSet::new())
        };
        assert_eq!((add(60, 60), add(60, 20)), (Ok(()), Ok(())));
        // As long as the sizes of the others are not known, it gets as much as they have.
        let refused = add(0, 20).unwrap_err();
        assert!(refused.contains("http://n4:9100/d would get about 24 GiB"), "{refused}");
    }

    /// The sizes of the others are not known, or else it would get only as much as it has space for.
    #[test]
    fn a_small_disk_can_take_the_places_of_a_lost_one() {
        let before = founded_with("2+2", (0..4).map(|number| sized(number, 0)).collect(), 8);
        let lost = before.after(&Change::LoseDisks { disks: vec![3] }).unwrap();
        let change = Change::AddDisks { set: 0, disks: new_disks(vec![sized(4, 20)]).unwrap() };
        let after = lost.after_with_splits(&change, false).unwrap();
        let missing = BTreeSet::from([3]);
        let moves = moves_of_change(&after, &stored(3), &missing);
        assert_eq!(moves.moves.iter().filter_map(|moved| moved.bytes_at_most).sum::<u64>(), 30 * GIB);
        assert_eq!(check_moves(&change, &moves, &after, &spaces(3, 30), &missing), Ok(()));
    }

    #[test]
    fn data_does_not_move_to_disks_out_of_service() {
        let after = founded("2+2", 6, 12).after(&Change::RemoveDisks { disks: vec![3] }).unwrap();
        let moves = moves_of_change(&after, &BTreeMap::new(), &BTreeSet::new());
        let check = |missing: &[u16]| check_targets(&moves, &after, &missing.iter().copied().collect());
        assert_eq!((check(&[]), check(&[3])), (Ok(()), Ok(())));
        assert!(check(&[5]).unwrap_err().starts_with("http://n5:9100/d would get some of the data"));
    }

    #[test]
    fn the_outcome_says_what_fits_and_which_nodes_may_fail() {
        let add = |partitions| {
            let before = founded("2+2", 4, partitions);
            let disks = new_disks(vec![sized(4, 60)]).unwrap();
            let change = Change::AddDisks { set: 0, disks };
            let after = before.after_with_splits(&change, false).unwrap();
            outcome(&change, &before, &after, &FileSystems::new()).unwrap()
        };
        let few = add(4);
        assert_eq!((few.capacity_before, few.capacity_after), (Some(120 * GIB), Some(120 * GIB)));
        assert!(add(20).capacity_after > few.capacity_after);
        let node = Some(FailureDomain::Node);
        let tolerated = DomainFailures { reads_and_writes: node, reads: node, is_limited_by_space: false };
        assert_eq!(few.tolerates, Some(tolerated));
    }

    #[test]
    fn planned_moves_name_their_disks_and_bytes() {
        let topology = founded_with("1+1", (0..4).map(added).collect(), 4);
        let moved = |partition, to, bytes| PlaceMove { partition, place: 0, from: 0, to, bytes };
        let moves = vec![moved(0, 2, 10), moved(1, 2, 20), moved(2, 3, 40)];
        let plan = Rebalancing { generation: 1, is_automatic: false, moves };
        let shown = moves_of_plan(&topology, &plan, &BTreeSet::new());
        assert_eq!((shown.partitions, shown.moves.len()), (3, 2));
        let DiskMoves { from, to, places, bytes_at_most } = &shown.moves[0];
        assert_eq!((from.as_deref(), to.as_str()), (Some("http://n0:9100/d"), "http://n2:9100/d"));
        assert_eq!((*places, *bytes_at_most), (2, Some(30)));
    }

    /// With another name they would be those of no node.
    #[test]
    fn labels_are_those_of_a_host_and_port() {
        let label = |node: &str| {
            planned(
                TopologyChange::LabelNode { node: node.to_owned(), labels: NodeLabels::default() },
                Throttle::default(),
            )
        };
        let labelled = Change::LabelNode { node: "n4:9100".to_owned(), labels: NodeLabels::default() };
        assert_eq!(label("N4:9100").as_ref(), Ok(&labelled));
        assert_eq!(label("http://n4:9100"), Ok(labelled));
        assert!(label("n4").unwrap_err().contains("`n4` is not the name of a node"));
    }

    #[test]
    fn operators_do_not_undo_each_others_limits() {
        let limited = Throttle { bytes_per_second: Some(10 << 20), ..Throttle::default() };
        let change = |change, present| planned(TopologyChange::SetThrottle(change), present);
        let pause = ThrottleChange { paused: Some(true), ..ThrottleChange::default() };
        let paused = Throttle { paused: true, ..limited };
        assert_eq!(change(pause, limited), Ok(Change::SetThrottle(paused)));
        let unlimit = ThrottleChange { bytes_per_second: Some(0), ..ThrottleChange::default() };
        let unlimited = Throttle { bytes_per_second: None, ..paused };
        assert_eq!(change(unlimit, paused), Ok(Change::SetThrottle(unlimited)));
    }

    #[test]
    fn an_invalid_endpoint_is_named() {
        let nowhere = AddedDisk { endpoint: "ftp://n1/d".to_owned(), ..added(1) };
        let request = TopologyChange::AddSet { disks: vec![nowhere] };
        assert!(planned(request, Throttle::default()).unwrap_err().contains("ftp://n1/d"));
    }

    #[test]
    fn data_does_not_move_to_a_disk_whose_space_is_not_known() {
        let disks = (0..5).map(|number| crate::fixture::new_disk(number, &format!("/d{number}")));
        let change = Change::RemoveDisks { disks: vec![4] };
        let after = crate::fixture::topology("2+2", disks.collect(), 10).after(&change).unwrap();
        let moves = moves_of_change(&after, &BTreeMap::new(), &BTreeSet::new());
        let space = DiskSpace { free_bytes: 1, total_bytes: 1 };
        let mut spaces = after.disks().map(|(.., disk)| (disk.uuid, space)).collect();
        check_reported(&change, &moves, &after, &spaces).unwrap();
        spaces.remove(&DiskUuid::from_bytes([1; 16]));
        let error = check_reported(&change, &moves, &after, &spaces).unwrap_err();
        assert!(error.starts_with("it is not known how full /d1 is"), "{error}");
    }

    #[test]
    fn the_chunks_of_missing_disks_are_counted_before_they_leave() {
        let topology = founded("2+2", 5, 5);
        let missing = BTreeSet::from([1]);
        let lose = |accept_loss| TopologyChange::LoseDisks { disks: vec![1], accept_loss };
        let remove = |accept_loss| TopologyChange::RemoveDisks { disks: vec![0, 1], accept_loss };
        for change in [lose(false), remove(false), TopologyChange::RemoveSet { set: 0 }] {
            assert_eq!(given_up(&change, &topology, &missing), [1], "{change:?}");
        }
        for change in [lose(true), remove(true)] {
            assert!(given_up(&change, &topology, &missing).is_empty(), "{change:?}");
        }
        assert!(is_reversible(&lose(false), &topology) && !is_reversible(&remove(false), &topology));
        let draining = topology.after(&Change::RemoveDisks { disks: vec![1] }).unwrap();
        assert!(!is_reversible(&lose(false), &draining));
    }
}
