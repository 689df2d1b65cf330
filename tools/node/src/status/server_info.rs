//! Builds [`ServerInfo`] from what the engine reports.
//!
//! Invariant: nothing is reported as healthy unless it is known to be healthy.

use crate::status::partitions::partitions_info;
use crate::status::{damaged_files, free_space, stored_space};
use crate::topology::node_loss::FailureDomains;
use crate::topology::recode::recoded_sets;
use crate::verdict::{SetHealth, accepts_writes, overall};
use buckets_admin_api::{
    AfterLoss, BacklogInfo, ConnectionsInfo, DamageInfo, DeploymentKeyInfo, DiskCondition, DiskInfo,
    ExpirationInfo, FailingWork, FlushMode, FullnessInfo, HealDelay, HealthInfo, KeyServiceFailure,
    LateTarget, LatencyInfo, MachineInfo, NodeCondition, NodeInfo, PartitionsInfo, Placements, RepairInfo,
    ScrubInfo, ScrubState, ServerInfo, SetInfo, SpaceInfo, Verdict,
};
use buckets_engine::api::SITE_QUEUE;
use buckets_engine::counters::{CoreCounters, RefusedConnections};
use buckets_engine::map::{DiskState, NodeState};
use buckets_engine::object::status::{DiskStatus, NodeStatus, PeerStatus, SetStatus};
use buckets_engine::report::{self, FileSystem, Fullness, NodeReport, PaceReport, WaitingEvents};
use buckets_engine::reserve::{DiskUsage, Reserve, kept_free};
use buckets_env::DiskSpace;
use buckets_ring::id::DiskUuid;
use buckets_ring::topology::{Move, MovePhase, Partition, TopologyDisk};
use buckets_ring::{MemberState, TopologyJson};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The disk counters that count damage. `chunks_missing` is not among them, because a new disk is missing
/// chunks until they are rebuilt.
const DISK_DAMAGE: [&str; 6] = [
    "blocks_damaged",
    "chunk_chain_breaks",
    "read_errors",
    "table_damages",
    "wal_damages",
    "replicas_damaged",
];

/// The lag behind the Raft leaders, in log entries, at which a disk is reported as behind. A smaller lag is
/// normal.
const NORMAL_LAG_ENTRIES: u64 = 1000;

/// How long events may wait before their target is reported as late. This is long enough that a mere restart
/// of the target is not reported.
const NORMAL_WAIT_MS: u64 = 60_000;

/// Returns the state of the deployment, without the summary and concerns that
/// [`crate::status::health_summary::explained`] adds.
pub(crate) fn server_info(status: &NodeStatus) -> ServerInfo {
    let topology = &*status.topology;
    let repairs = repairs(status, topology);
    let mut sets = set_infos(status, topology);
    // The verdict ignores the damage counters, which accumulate since the start and mostly count repaired
    // damage. Unrepaired damage is either queued for repair, or a scrub is still looking for the affected
    // object.
    let mut scrubs = sets.iter().flat_map(|set| &set.disks).filter_map(|disk| disk.scrub.as_ref());
    if repairs.parts_lacking() > 0 || scrubs.any(|scrub| scrub.damaged_chunks > 0) {
        sets.iter_mut().for_each(|set| set.verdict = set.verdict.max(Verdict::Degraded));
    } else if repairs.is_complete() && repairs.places_in_doubt() == 0 {
        // Report zero degraded objects only for sets whose disks are all healthy, because the number of
        // objects with chunks on an unhealthy disk is unknown.
        let is_well = |set: &&mut SetInfo| set.disks.iter().all(|disk| disk.condition == DiskCondition::Ok);
        sets.iter_mut().filter(is_well).for_each(|set| set.degraded_objects = Some(0));
    }
    let nodes = status.nodes.iter().filter(|node| !node.name.is_empty());
    let nodes: Vec<NodeInfo> = nodes.map(|node| node_info(node, topology)).collect();
    let unreadable: Vec<String> = reports(status).flat_map(|report| report.unreadable.clone()).collect();
    let may_lack_chunks = repairs.partitions_unknown > 0 || repairs.places_in_doubt() > 0;
    let failing_work = failing_work(status);
    let of_objects = if !unreadable.is_empty() || damaged_files::among(&failing_work).is_some() {
        Verdict::AtRisk
    } else if may_lack_chunks {
        Verdict::Degraded
    } else {
        Verdict::Safe
    };
    // Disks whose state is still unknown after a start do not count as missing.
    let is_missing =
        |disk: &&DiskInfo| !disk.condition.is_in_service() && disk.condition != DiskCondition::Unknown;
    let missing: BTreeSet<u16> =
        sets.iter().flat_map(|set| &set.disks).filter(is_missing).map(|disk| disk.number).collect();
    let root = status.groups.iter().find(|of| of.group.as_partition().is_none());
    let is_root_unavailable = root.is_some_and(|root| !root.voters.intersects_every_quorum());
    ServerInfo {
        version: buckets_env::release::version().to_owned(),
        deployment_id: status.deployment,
        generation: topology.generation,
        level: Some(topology.level),
        can_finish_upgrade: status.nodes.iter().all(|node| node.newest_level > Some(topology.level)),
        deployment_key: status.deployment_key.map(|key| DeploymentKeyInfo {
            number: key.number,
            replaced_unix_ms: key.replaced_unix_ms,
            master_keys: key.master_keys,
        }),
        uptime_seconds: status.uptime.as_secs(),
        verdict: overall(sets.iter().map(|set| set.verdict)).max(of_objects),
        summary: String::new(),
        attention: Vec::new(),
        not_ready: None,
        nodes,
        machines: status.nodes.iter().filter_map(machine_info).collect(),
        sets,
        partitions: PartitionsInfo { is_root_unavailable, ..partitions_info(topology, &missing) },
        moves: topology.moves_under_way().count() as u64,
        waiting_disks: topology.waiting_disks().len() as u64,
        moves_wait_for: moves_wait_for(status, topology),
        moves_lack_space_on: moves_lack_space_on(status, topology),
        moves_wait_until: None,
        recoded: recoded_sets(topology, None),
        recoding_waits_for: recoding_waits_for(status, topology),
        throttle: topology.throttle,
        keeps_reserve: topology.keeps_reserve,
        damage: damage(status),
        repairs: Some(repairs),
        unreadable,
        key_service_failures: key_service_failures(status),
        events_dropped: reports(status).map(|report| report.counters.events_dropped).sum(),
        late_targets: late_targets(status),
        set_aside_events: set_aside_events(status),
        failing_work,
        expirations: expirations(status),
        backlogs: backlogs(status),
        cached_bytes: reports(status).map(|report| report.counters.block_cache_bytes).sum(),
        remotes: Vec::new(),
        sites: Vec::new(),
        flush: FlushMode::Always,
        lacks_only_flushes: false,
        last_backup: None,
        sftp: None,
        is_as_minio: None,
        judgement: None,
        migrations: BTreeMap::new(),
    }
}

/// Whether the only open question is that some partitions have not reported their repairs: all nodes have
/// responded, all disks are in service, and no part is known to be missing chunks.
pub(crate) fn awaits_only_leaders(status: &NodeStatus) -> bool {
    let repairs = repairs(status, &status.topology);
    let mut disks = status.sets.iter().flat_map(|set| &set.disks);
    repairs.partitions_unknown > 0
        && repairs.nodes_unknown == 0
        && repairs.parts_lacking() == 0
        && disks.all(|disk| disk.state == DiskState::InService)
}

fn key_service_failures(status: &NodeStatus) -> Vec<KeyServiceFailure> {
    let of_node = |node: &PeerStatus| {
        Some(KeyServiceFailure {
            node: node.name.clone(),
            why: node.report.as_ref()?.key_service_failure.clone()?,
        })
    };
    status.nodes.iter().filter_map(of_node).collect()
}

/// Returns the events that are waiting for webhooks, brokers and replication targets. The queues for other
/// sites are excluded, because they block no writes and are reported per site.
pub(crate) fn events_of_targets(
    events: &BTreeMap<String, WaitingEvents>,
) -> impl Iterator<Item = (&String, &WaitingEvents)> {
    events.iter().filter(|(queue, _)| !queue.starts_with(SITE_QUEUE))
}

fn late_targets(status: &NodeStatus) -> Vec<LateTarget> {
    let mut of_targets: BTreeMap<String, WaitingEvents> = BTreeMap::new();
    for (target, waiting) in reports(status).flat_map(|report| events_of_targets(&report.events)) {
        of_targets.entry(target.clone()).or_default().add(waiting.clone());
    }
    let late = |(name, waiting): (String, WaitingEvents)| {
        let oldest_ms = waiting.oldest_ms.filter(|age| *age >= NORMAL_WAIT_MS)?;
        let why = Some(waiting.why).filter(|why| !why.is_empty());
        Some(LateTarget { name, waiting: waiting.count, oldest_seconds: oldest_ms / 1000, why })
    };
    of_targets.into_iter().filter_map(late).collect()
}

fn set_aside_events(status: &NodeStatus) -> BTreeMap<String, u64> {
    let mut of_targets = BTreeMap::new();
    let queues = reports(status).flat_map(|report| &report.events);
    for (target, waiting) in queues.filter(|(_, waiting)| waiting.set_aside > 0) {
        *of_targets.entry(target.clone()).or_default() += waiting.set_aside;
    }
    of_targets
}

fn failing_work(status: &NodeStatus) -> Vec<FailingWork> {
    let mut of_work: BTreeMap<&str, (&str, report::FailingWork)> = BTreeMap::new();
    for node in &status.nodes {
        for (work, failing) in node.report.iter().flat_map(|report| &report.failing) {
            let (longest_on, sum) = of_work.entry(work).or_default();
            if failing.seconds > sum.seconds {
                *longest_on = &node.name;
            }
            sum.add(failing.clone());
        }
    }
    let shown = |(work, (node, failing)): (&str, (&str, report::FailingWork))| {
        let report::FailingWork { subjects, subject, seconds, error } = failing;
        FailingWork { work: work.to_owned(), subjects, subject, node: node.to_owned(), seconds, error }
    };
    of_work.into_iter().map(shown).collect()
}

fn expirations(status: &NodeStatus) -> Option<ExpirationInfo> {
    let sum = |counter: fn(&CoreCounters) -> u64| -> u64 {
        reports(status).map(|report| counter(&report.counters)).sum()
    };
    let objects_due = sum(|counters| counters.objects_due);
    let per_second = sum(|counters| counters.expirations_per_second);
    (objects_due > 0).then_some(ExpirationInfo { objects_due, per_second })
}

fn backlogs(status: &NodeStatus) -> Vec<BacklogInfo> {
    let mut largest: BTreeMap<&str, PaceReport> = BTreeMap::new();
    for (work, pace) in reports(status).flat_map(|report| &report.paces) {
        let known = largest.entry(work).or_default();
        *known = (*known).max(*pace);
    }
    let shown = |(work, PaceReport { backlog_percent, share_percent }): (&str, PaceReport)| {
        (backlog_percent > 0).then(|| BacklogInfo { work: work.to_owned(), backlog_percent, share_percent })
    };
    largest.into_iter().filter_map(shown).collect()
}

/// Returns the reports of the nodes that answered in time.
fn reports(status: &NodeStatus) -> impl Iterator<Item = &NodeReport> {
    status.nodes.iter().filter_map(|node| node.report.as_ref())
}

fn machine_info(node: &PeerStatus) -> Option<MachineInfo> {
    let report::Machine { io, io_reason, concessions } = node.report.as_ref()?.machine.clone()?;
    Some(MachineInfo {
        node: Some(node.name.clone()).filter(|name| !name.is_empty()),
        io,
        io_reason,
        concessions,
    })
}

fn node_info(node: &PeerStatus, topology: &TopologyJson) -> NodeInfo {
    let is_up = node.state == NodeState::Up;
    let report = if is_up { node.report.as_ref() } else { None };
    NodeInfo {
        name: node.name.clone(),
        labels: topology.labels.get(&node.name).cloned().unwrap_or_default(),
        own: node.is_own,
        condition: match node.state {
            NodeState::Up if report.is_some_and(|report| report.is_draining) => NodeCondition::Draining,
            NodeState::Up => NodeCondition::Up,
            NodeState::Awaited => NodeCondition::Awaited,
            NodeState::Unreachable => NodeCondition::Unreachable,
        },
        heal_delay: node.heal_delay.map(|delay| match delay {
            report::HealDelay::Drained => HealDelay::Drained,
            report::HealDelay::ManyNodesGone => HealDelay::ManyNodesGone,
        }),
        slow: report.is_some_and(|report| report.is_node_slow),
        clock_error_seconds: report.map(|report| report.clock_error_ms / 1000),
        leads: node.report.as_ref().and_then(|report| report.leads),
        needed_by_uploads: report.map_or(0, |report| report.needed_by_uploads),
        cores: node.cores,
        newest_level: node.newest_level,
        version: report.map(|report| report.version.clone()).filter(|version| !version.is_empty()),
        uptime_seconds: report.map(|report| report.activity.uptime_ms / 1000),
        disks_in_service: node.disks_in_service as u32,
        disks_total: node.disks as u32,
        round_trip_micros: round_trip(node).map(micros),
        connections: node.link.as_ref().map(|link| ConnectionsInfo {
            made: link.connected,
            lost: link.lost,
            unreachable: link.unreachable,
            refused: occurred(&link.refused),
        }),
        refused: node.report.as_ref().map(|report| occurred(&report.refused)),
        repairs: node.report.as_ref().map(|report| repairs_of(&report.counters)),
    }
}

/// The round-trip time to a node; `None` if the node does not answer.
pub(crate) fn round_trip(node: &PeerStatus) -> Option<Duration> {
    if node.state != NodeState::Up {
        return None;
    }
    node.link.as_ref()?.round_trip
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn occurred(refused: &RefusedConnections) -> BTreeMap<String, u64> {
    let nonzero = refused.values().into_iter().filter(|(_, count)| *count > 0);
    nonzero.map(|(kind, count)| (kind.to_owned(), count)).collect()
}

fn repairs_of(counters: &CoreCounters) -> RepairInfo {
    RepairInfo {
        parts_to_repair: counters.parts_to_repair,
        parts_to_move: counters.parts_to_move,
        more_parts: counters.repairs_uncounted + counters.places_unlisted > 0,
        places_unlisted: counters.places_unlisted,
        places_only_moving: counters.places_only_moving,
        bytes_to_repair: counters.bytes_to_repair,
        bytes_per_second: counters.repair_bytes_per_second,
        chunks_repaired: counters.chunks_repaired,
        bytes_repaired: counters.bytes_repaired,
        bytes_to_recode: counters.bytes_to_recode,
        bytes_recoded: counters.bytes_recoded,
        recoded_bytes_per_second: counters.recode_bytes_per_second,
        recodes_awaiting_uploads: counters.recodes_awaiting_uploads,
        recodes_awaiting_readers: counters.recodes_awaiting_readers,
        moves_awaiting_uploads: counters.moves_awaiting_uploads,
        ..RepairInfo::default()
    }
}

fn repairs(status: &NodeStatus, topology: &TopologyJson) -> RepairInfo {
    let mut sum = CoreCounters::default();
    reports(status).for_each(|report| sum.add(report.counters.clone()));
    let partitions = topology.partitions.len() as u64;
    let disks = status.sets.iter().flat_map(|set| &set.disks);
    RepairInfo {
        entries_behind: disks.map(entries_behind).sum(),
        nodes_unknown: status.nodes.iter().filter(|node| node.report.is_none()).count() as u32,
        partitions_unknown: partitions.saturating_sub(sum.partitions_counted) as u32,
        ..repairs_of(&sum)
    }
}

/// Returns how many Raft log entries a disk lags behind its leaders, or 0 if the lag is normal.
fn entries_behind(disk: &DiskStatus) -> u64 {
    if disk.entries_behind >= NORMAL_LAG_ENTRIES { disk.entries_behind } else { 0 }
}

/// Returns the out-of-service disks that moves need, either as a target or as a source that has to be
/// emptied.
fn moves_wait_for(status: &NodeStatus, topology: &TopologyJson) -> Vec<String> {
    let emptied = topology.moves_under_way().filter(|(.., moving)| moving.phase == MovePhase::Dropping);
    let sources = emptied.filter_map(|(.., moving)| moving.from);
    out_of_service(status, topology, sources.chain(move_targets(topology, |_| true)))
}

/// Returns the endpoints of the disks on which moves wait for space. These are the full target disks and, if
/// the deployment keeps no reserve, also the nearly full disks that receive the chunks of a lost disk that
/// may return.
fn moves_lack_space_on(status: &NodeStatus, topology: &TopologyJson) -> Vec<String> {
    let has = |wanted: Fullness| move |disk: &DiskStatus| disk.space.map(Fullness::of) == Some(wanted);
    let may_wait = |moving: &Move| {
        let from = moving.from.and_then(|from| topology.disk(from));
        !topology.keeps_reserve && from.is_some_and(|from| from.is_lost)
    };
    let full = names_of(status, topology, move_targets(topology, |_| true), has(Fullness::Full));
    let nearly_full = names_of(status, topology, move_targets(topology, may_wait), has(Fullness::NearlyFull));
    [full, nearly_full].concat()
}

/// Returns the target disks of the moves that are still copying and satisfy `wanted`.
fn move_targets(topology: &TopologyJson, wanted: impl Fn(&Move) -> bool) -> impl Iterator<Item = u16> {
    let copied = topology
        .moves_under_way()
        .filter(move |(.., moving)| moving.phase == MovePhase::Copying && wanted(moving));
    copied.filter_map(|(partition, place, _)| {
        topology.partitions[usize::from(partition)].place(place).map(|place| place.disk)
    })
}

/// Returns the out-of-service disks that a change of the erasure code needs: the disks that receive the new
/// chunks, and the disks that hold the old chunks, even if their partition slots have been reassigned.
fn recoding_waits_for(status: &NodeStatus, topology: &TopologyJson) -> Vec<String> {
    let recoded = topology.partitions.iter().filter(|partition| partition.former.is_some());
    out_of_service(
        status,
        topology,
        recoded.flat_map(Partition::numbered_places).flat_map(|(_, place)| place.disks()),
    )
}

/// Returns the endpoints of the disks in `disks` that are not in service.
fn out_of_service(
    status: &NodeStatus,
    topology: &TopologyJson,
    disks: impl Iterator<Item = u16>,
) -> Vec<String> {
    names_of(status, topology, disks, |disk| !disk.state.is_in_service())
}

/// Returns the endpoints of the disks in `disks` that satisfy `chosen`.
fn names_of(
    status: &NodeStatus,
    topology: &TopologyJson,
    disks: impl Iterator<Item = u16>,
    chosen: impl Fn(&DiskStatus) -> bool,
) -> Vec<String> {
    let numbers: BTreeSet<u16> = disks.collect();
    let needed: BTreeSet<DiskUuid> =
        numbers.into_iter().filter_map(|number| topology.disk(number).map(|disk| disk.uuid)).collect();
    let disks = status.sets.iter().flat_map(|set| &set.disks);
    let is_chosen = |disk: &&DiskStatus| needed.contains(&disk.uuid) && chosen(disk);
    disks.filter(is_chosen).map(|disk| disk.endpoint.clone()).collect()
}

/// Whether a disk gets new chunks.
fn takes_chunks(disk: &&DiskInfo) -> bool {
    disk.condition.is_in_service() && !disk.draining && !disk.lost
}

/// Returns the reported usage of each disk in `disks` that is in service, keyed by disk number.
pub(crate) fn disk_usages<'a>(
    topology: &TopologyJson,
    disks: impl IntoIterator<Item = &'a DiskStatus>,
) -> BTreeMap<u16, DiskUsage> {
    let numbers: BTreeMap<DiskUuid, u16> =
        topology.disks().map(|(.., disk)| (disk.uuid, disk.number)).collect();
    let usage = |disk: &DiskStatus| {
        let usage = DiskUsage { space: disk.space?, share: disk.share?, stored_bytes: disk.stored_bytes? };
        Some((*numbers.get(&disk.uuid)?, usage))
    };
    disks.into_iter().filter(|disk| disk.state.is_in_service()).filter_map(usage).collect()
}

/// Returns how many more bytes of objects fit in each set. `of_disks` holds the free bytes of each disk, and
/// `reserves` is indexed by set number.
fn free_for_objects(
    topology: &TopologyJson,
    sets: &[SetInfo],
    of_disks: &BTreeMap<u16, u64>,
    reserves: &[Option<Reserve>],
) -> Vec<u64> {
    // Storage classes fill up independently of each other.
    let classes: BTreeSet<&Option<String>> = topology.sets.iter().map(|set| &set.class).collect();
    let free_in = |class: &Option<String>| {
        let of_class: Vec<&SetInfo> = sets.iter().filter(|set| set.class == *class).collect();
        free_in_class(topology, &of_class, of_disks, reserves)
    };
    let free: BTreeMap<_, _> = classes.into_iter().map(|class| (class, free_in(class))).collect();
    topology.sets.iter().enumerate().map(|(number, set)| free[&set.class][number]).collect()
}

/// Returns how many more bytes of objects fit in each set of one storage class, whose sets are `sets`. The
/// result is indexed by set number, and its entries for sets of other classes are meaningless.
fn free_in_class(
    topology: &TopologyJson,
    sets: &[&SetInfo],
    of_disks: &BTreeMap<u16, u64>,
    reserves: &[Option<Reserve>],
) -> Vec<u64> {
    let disks = sets.iter().flat_map(|set| &set.disks);
    let known = disks.filter_map(|disk| Some((disk.number, *of_disks.get(&disk.number)?)));
    let mut free = topology.fitting_bytes(&known.collect());
    let partitions = topology.partitions_of_sets();
    // Objects are spread over all partitions, so the set that is full first limits the others.
    let in_partition = |set: &SetInfo| {
        let number = usize::from(set.set);
        let reserve = reserves[number]?;
        let free_bytes = if set.full { 0 } else { reserve.free_bytes() };
        free_bytes.checked_div(partitions[number] as u64)
    };
    if let Some(in_partition) = sets.iter().copied().filter_map(in_partition).min() {
        let limited = free.iter_mut().zip(partitions);
        limited.for_each(|(free, partitions)| *free = (*free).min(in_partition * partitions as u64));
    }
    free
}

fn space(disk: &DiskInfo) -> Option<DiskSpace> {
    Some(DiskSpace { free_bytes: disk.free_bytes?, total_bytes: disk.total_bytes? })
}

/// Determines whether a set with `partitions` partitions can be rebuilt after the worst-case loss of one node
/// (or of one disk if all disks are local).
fn after_loss(topology: &TopologyJson, set: usize, partitions: usize, disks: &[DiskInfo]) -> AfterLoss {
    // A disk's size here is its stored plus its free bytes, because all objects must fit on the remaining
    // disks, wherever their chunks are now.
    let size = |disk: &DiskInfo| {
        let space = space(disk)?;
        let kept_free = kept_free(space.total_bytes, topology.keeps_reserve);
        Some((disk.number, (disk.stored_bytes? + space.free_bytes).saturating_sub(kept_free)))
    };
    let sizes: Option<BTreeMap<u16, u64>> = disks.iter().filter(takes_chunks).map(size).collect();
    let Some(sizes) = sizes.filter(|sizes| !sizes.is_empty()) else { return AfterLoss::Unknown };
    let fitting = match topology.fitting_bytes_after_loss(set, partitions, &sizes) {
        Ok(fitting) => fitting,
        Err(disks_to_add) => return AfterLoss::TooFewDisks { disks_to_add },
    };
    if disks.iter().any(|disk| !disk.lost && disk.stored_bytes.is_none()) {
        return AfterLoss::Unknown;
    }
    let coding = topology.sets[set].coding;
    let stored: u64 = disks.iter().filter_map(|disk| disk.stored_bytes).sum();
    let stored = stored / u64::from(coding.n()) * u64::from(coding.k());
    match fitting.checked_sub(stored) {
        Some(free_bytes) => AfterLoss::Possible { free_bytes },
        None => AfterLoss::TooLittleSpace { lacking_bytes: stored - fitting },
    }
}

fn set_infos(status: &NodeStatus, topology: &TopologyJson) -> Vec<SetInfo> {
    let domains = FailureDomains::from_topology(topology);
    let partitions = topology.partitions_of_sets();
    let known: BTreeMap<DiskUuid, &TopologyDisk> =
        topology.disks().map(|(_, _, disk)| (disk.uuid, disk)).collect();
    let disks = || status.sets.iter().flat_map(|set| &set.disks);
    let in_state = |counts: fn(DiskState) -> bool| -> BTreeSet<u16> {
        let disks = disks().filter(|disk| counts(disk.state));
        disks.filter_map(|disk| known.get(&disk.uuid)).map(|disk| disk.number).collect()
    };
    // `well` holds the disks in the state `InService`. It includes disks that are receiving the chunks of a
    // lost disk, because their other chunks are complete. The partition slots that are still being rebuilt do
    // not count as readable anyway.
    let well = in_state(|state| state == DiskState::InService);
    let in_service = in_state(DiskState::is_in_service);
    let places = topology.partitions.iter().flat_map(Partition::numbered_places).map(|(_, place)| place);
    let lacking = places.filter(|place| place.moving.is_some_and(|moving| moving.from.is_none()));
    let take_over: BTreeSet<u16> = lacking.map(|place| place.disk).collect();
    let usages = disk_usages(topology, disks());
    let reserves = Reserve::of_sets(topology, &usages);
    let set_info = |set: &SetStatus| {
        let number = usize::from(set.set);
        let coding = topology.sets[number].coding;
        let placements = Placements::of(topology, number);
        let of_code = |coding, placements: &Placements| {
            SetHealth::of(coding, placements.readable(coding, |disk| well.contains(&disk)))
        };
        let former_codes = Placements::of_former_codes(topology, number);
        let former = former_codes.iter().map(|former| of_code(former.erasure, &former.placements));
        let health = former.fold(of_code(coding, &placements), SetHealth::with_former);
        let disks = set.disks.iter().enumerate().filter_map(|(slot, disk)| {
            let known = known.get(&disk.uuid)?;
            let mut info = disk_info(disk, known, slot);
            if info.condition == DiskCondition::Ok && take_over.contains(&known.number) {
                info.condition = DiskCondition::Rebuilding;
                info.reason = Some("the chunks of a lost disk are being rebuilt on it".to_owned());
            }
            Some(info)
        });
        let disks: Vec<DiskInfo> = disks.collect();
        SetInfo {
            set: set.set,
            erasure: coding,
            class: topology.sets[number].class.clone(),
            state: topology.sets[number].state,
            verdict: health.verdict,
            failures_tolerated: health.failures_tolerated,
            device_failures_tolerated: None,
            no_redundancy: false,
            writable: accepts_writes(topology, number, |disk| in_service.contains(&disk)),
            keeps_reserve: reserves[number].is_some(),
            full: topology.sets[number].is_full,
            degraded_objects: None,
            space: SpaceInfo {
                stored_bytes: stored_space::of_set(topology, &disks, &well),
                // Filled in below, because the free space depends on all sets.
                free_bytes: 0,
                unknown_disks: disks.iter().filter(|disk| disk.stored_bytes.is_none()).count() as u32,
            },
            after_loss: after_loss(topology, number, partitions[number], &disks),
            tolerates: domains.tolerated(topology, number, &placements),
            disks,
            placements,
            former_codes,
        }
    };
    let mut sets: Vec<SetInfo> = status.sets.iter().map(set_info).collect();
    let free = free_for_objects(topology, &sets, &free_space::of_disks(status, &usages), &reserves);
    sets.iter_mut().for_each(|set| set.space.free_bytes = free[usize::from(set.set)]);
    note_devices(status, &mut sets, &well);
    sets
}

/// Returns a device id for each disk. Disks get the same id if they share a file system for their chunks or
/// as their fast device, directly or through other disks.
fn devices<'a>(file_systems: &BTreeMap<&u16, &'a FileSystem>) -> BTreeMap<u16, &'a str> {
    let mut joined: BTreeMap<&'a str, &'a str> = BTreeMap::new();
    let last = |joined: &BTreeMap<&'a str, &'a str>, mut id: &'a str| -> &'a str {
        while let Some(next) = joined.get(id) {
            id = *next;
        }
        id
    };
    for file_system in file_systems.values().copied() {
        let Some(fast_device) = file_system.fast_device.as_deref() else { continue };
        let own = last(&joined, file_system.id.as_str());
        let fast = last(&joined, fast_device);
        if own != fast {
            joined.insert(own, fast);
        }
    }
    file_systems.iter().map(|(&&disk, &file_system)| (disk, last(&joined, file_system.id.as_str()))).collect()
}

/// Records how many failures each set tolerates if all disks of a device fail together. `well` holds the
/// numbers of the disks in the state `InService`.
fn note_devices(status: &NodeStatus, sets: &mut [SetInfo], well: &BTreeSet<u16>) {
    let file_systems: BTreeMap<_, _> = reports(status).flat_map(|report| &report.file_systems).collect();
    let device_ids = devices(&file_systems);
    // A disk that has not reported its file system counts as a separate device.
    let device_of = |disk: u16| Some(device_ids.get(&disk).ok_or(disk));
    let if_well = |disk: u16| if well.contains(&disk) { device_of(disk) } else { None };
    for set in sets {
        set.device_failures_tolerated = set.failures_tolerated;
        let former = set.former_codes.iter().map(|former| (former.erasure, &former.placements));
        for (coding, placements) in former.chain([(set.erasure, &set.placements)]) {
            let places = coding.read_failures_tolerated();
            let devices = placements.devices_tolerated(places, if_well);
            set.device_failures_tolerated = set.device_failures_tolerated.min(Some(devices));
            set.no_redundancy |= placements.settled().devices_tolerated(places, device_of) == 0;
        }
    }
}

fn disk_info(disk: &DiskStatus, known: &TopologyDisk, slot: usize) -> DiskInfo {
    let is_well = disk.state == DiskState::InService;
    let damage_found = (!disk.counters.is_empty()).then(|| disk_damage(disk));
    DiskInfo {
        number: known.number,
        slot,
        draining: known.state == MemberState::Draining,
        lost: known.is_lost,
        uuid: disk.uuid,
        endpoint: disk.endpoint.clone(),
        node: Some(disk.node.clone()).filter(|node| !node.is_empty()),
        path: disk.path.display().to_string(),
        condition: condition(disk.state),
        table_damaged: disk.state == DiskState::Rebuilding,
        slow: is_well && disk.is_slow,
        latency: LatencyInfo {
            read_micros: disk.latency.read.map(micros),
            write_micros: disk.latency.write.map(micros),
            flush_micros: disk.latency.flush.map(micros),
        },
        reason: (!is_well).then(|| disk.reason.clone()).filter(|reason| !reason.is_empty()),
        total_bytes: disk.share.map(|share| share.total_bytes),
        free_bytes: disk.share.map(|share| share.free_bytes),
        stored_bytes: disk.stored_bytes,
        health: HealthInfo {
            temperature: disk.health.temperature,
            failing: disk.health.is_failing,
            wear_percent: disk.health.wear_percent,
            spare_percent: disk.health.spare_percent,
            media_errors: disk.health.media_errors,
        },
        fullness: match disk.space {
            Some(space) if disk.state.is_in_service() => match Fullness::of(space) {
                Fullness::HasSpace => FullnessInfo::HasSpace,
                Fullness::NearlyFull => FullnessInfo::NearlyFull,
                Fullness::Full => FullnessInfo::Full,
            },
            _ => FullnessInfo::Unknown,
        },
        entries_behind: entries_behind(disk),
        damage_found,
        corruptions: damage_found,
        scrub: scrub_info(disk),
    }
}

fn scrub_info(disk: &DiskStatus) -> Option<ScrubInfo> {
    let progress = disk.scrub?;
    let counted = |name| disk.counters.iter().find(|(of, _)| *of == name).map_or(0, |(_, value)| *value);
    Some(ScrubInfo {
        state: match progress.state {
            report::ScrubState::Off => ScrubState::Off,
            report::ScrubState::Paused => ScrubState::Paused,
            report::ScrubState::Scheduled => ScrubState::Scheduled,
            report::ScrubState::Requested => ScrubState::Running,
        },
        verified: progress.verified_ppm as f64 / 1e6,
        began_unix_ms: progress.began_unix_ms,
        completed_unix_ms: progress.completed_unix_ms,
        verified_bytes: counted("scrubbed_bytes"),
        damaged_blocks: counted("scrub_damaged_blocks"),
        repaired_chunks: progress.repaired_chunks,
        earlier_repairs: progress.earlier_repairs.unwrap_or(0),
        damaged_chunks: progress.damaged_chunks,
        error_days: progress.error_days,
    })
}

fn condition(state: DiskState) -> DiskCondition {
    match state {
        DiskState::InService => DiskCondition::Ok,
        DiskState::Rebuilding => DiskCondition::Rebuilding,
        DiskState::Absent => DiskCondition::Missing,
        DiskState::Fenced => DiskCondition::Fenced,
        DiskState::ReadOnly => DiskCondition::Damaged,
        DiskState::Starting => DiskCondition::Unknown,
    }
}

fn damage(status: &NodeStatus) -> DamageInfo {
    let sum = |of: fn(&CoreCounters) -> u64| reports(status).map(|report| of(&report.counters)).sum::<u64>();
    let of_disks = status.sets.iter().flat_map(|set| &set.disks).flat_map(|disk| &disk.counters);
    let is_of_metadata =
        |name: &str| DISK_DAMAGE.contains(&name) && !matches!(name, "blocks_damaged" | "read_errors");
    let on_disks: u64 = of_disks.filter(|(name, _)| is_of_metadata(name)).map(|(_, value)| value).sum();
    DamageInfo {
        corrupt_blocks: sum(|counters| counters.blocks_damaged + counters.chunks_missing),
        reconstructed_blocks: sum(|counters| counters.blocks_reconstructed),
        repaired_chunks: sum(|counters| counters.chunks_repaired),
        corrupt_metadata: sum(|counters| counters.rows_damaged) + on_disks,
    }
}

fn disk_damage(disk: &DiskStatus) -> u64 {
    disk.counters.iter().filter(|(name, _)| DISK_DAMAGE.contains(name)).map(|(_, value)| value).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, new_disk};
    use crate::status::metrics::metrics;
    use buckets_engine::map::Voters;
    use buckets_engine::object::status::GroupVoters;
    use buckets_engine::report::LinkStats;
    use buckets_env::DiskHealth;
    use buckets_ring::id::{DeploymentId, GroupId};
    use buckets_ring::plan::Change;
    use std::slice;
    use std::sync::Arc;

    const GIB: u64 = 1 << 30;

    /// The disks of [`status`].
    fn topology() -> TopologyJson {
        let disk = |number: u8| new_disk(number, &format!("http://n{}:9100/d{}", number % 2 + 1, number / 2));
        fixture::topology("2+2", (0..4).map(disk).collect(), 4)
    }

    /// Two nodes with two disks each, as seen by the first.
    fn status(second: NodeState, report: Option<NodeReport>) -> NodeStatus {
        let is_up = second == NodeState::Up;
        let link = LinkStats {
            round_trip: Some(Duration::from_micros(250)),
            connected: 3,
            lost: 1,
            unreachable: 0,
            refused: RefusedConnections::default(),
        };
        let node = |number: u16, state, link, report| PeerStatus {
            name: format!("n{number}:9100"),
            is_own: number == 1,
            state,
            cores: Some(4),
            newest_level: Some(1),
            link,
            disks_in_service: if state == NodeState::Up { 2 } else { 0 },
            disks: 2,
            heal_delay: None,
            report,
        };
        let disk = |slot: u8| {
            let node = u16::from(slot % 2);
            let path = format!("/d{}", slot / 2);
            let is_present = node == 0 || is_up;
            let space = is_present.then_some(DiskSpace { free_bytes: GIB, total_bytes: 2 * GIB });
            DiskStatus {
                uuid: DiskUuid::from_bytes([slot; 16]),
                endpoint: format!("n{}:9100{path}", node + 1),
                node: format!("n{}:9100", node + 1),
                path: path.into(),
                state: if is_present { DiskState::InService } else { DiskState::Absent },
                reason: if is_present { String::new() } else { "its node does not answer".to_owned() },
                is_slow: slot == 0,
                latency: report::DiskLatency {
                    write: (slot == 0).then_some(Duration::from_micros(125)),
                    ..report::DiskLatency::default()
                },
                entries_behind: 800 * u64::from(slot),
                scrub: is_present.then_some(report::ScrubProgress {
                    completed_unix_ms: (slot == 0).then_some(1_800_000_000_500),
                    began_unix_ms: 1_700_000_000_000,
                    verified_ppm: 250_000,
                    ..report::ScrubProgress::default()
                }),
                space,
                share: space,
                stored_bytes: is_present.then_some(GIB / 2),
                health: DiskHealth { wear_percent: (slot == 0).then_some(7), ..DiskHealth::default() },
                counters: Vec::new(),
            }
        };
        let voters = Voters { in_service: 3, all: 3, majority: 2 };
        let partitions_counted = topology().partitions.len() as u64;
        let counters = CoreCounters { partitions_counted, ..CoreCounters::default() };
        NodeStatus {
            deployment: DeploymentId::from_bytes([1; 16]),
            topology: Arc::new(topology()),
            deployment_key: None,
            uptime: Duration::from_secs(5),
            nodes: vec![
                node(1, NodeState::Up, None, Some(NodeReport { counters, ..NodeReport::default() })),
                node(2, second, Some(link), report),
            ],
            sets: vec![SetStatus { set: 0, disks: (0..4).map(disk).collect() }],
            groups: vec![GroupVoters { group: GroupId::ROOT, voters }],
            own: NodeReport::default(),
        }
    }

    #[test]
    fn other_files_on_a_disk_are_not_taken_for_objects() {
        let disks = &status(NodeState::Up, None).sets[0].disks;
        let space = DiskSpace { free_bytes: GIB, total_bytes: GIB + GIB / 2 };
        assert!(crate::status::node_admin::spaces_for_chunks(disks).into_values().eq([space; 4]));
    }

    #[test]
    fn disks_that_share_a_fast_device_fail_together() {
        // The file system and the fast device of each disk, and how many devices may fail with 2+2.
        for (disks, expected) in [
            ("a- b- c- d-", 2),
            ("ax bx cy dy", 1),
            ("ax bx cx dx", 0),
            ("ax bx x- d-", 0),
            ("ax ay cy d-", 0),
        ] {
            let file_system = |disk: &str| FileSystem {
                id: disk[..1].to_owned(),
                own_free_bytes: 0,
                fast_device: Some(disk[1..].to_owned()).filter(|id| id != "-"),
            };
            let file_systems = (0..).zip(disks.split(' ').map(file_system)).collect();
            let report = NodeReport { file_systems, ..NodeReport::default() };
            let set = server_info(&status(NodeState::Up, Some(report))).sets.remove(0);
            assert_eq!(
                (set.device_failures_tolerated, set.no_redundancy),
                (Some(expected), expected == 0),
                "{disks}"
            );
        }
    }

    #[test]
    fn a_disk_shows_its_share_of_the_file_system() {
        let mut status = status(NodeState::Up, None);
        // Uploads are not refused yet: the disk may use what is free for all.
        status.sets[0].disks[0].share = Some(DiskSpace { free_bytes: 5, total_bytes: GIB / 4 });
        let disk = server_info(&status).sets.remove(0).disks.remove(0);
        assert_eq!((disk.free_bytes, disk.total_bytes), (Some(5), Some(GIB / 4)));
        assert_eq!(disk.fullness, FullnessInfo::HasSpace);
        let text = metrics(&status);
        assert!(text.contains("path=\"n1:9100/d0\"} 268435456\n"), "{text}");
    }

    fn repairing(parts_to_repair: u64) -> NodeReport {
        let bytes_to_repair = parts_to_repair << 20;
        let counters = CoreCounters {
            parts_to_repair,
            bytes_to_repair,
            chunks_repaired: 4,
            blocks_damaged: 9,
            ..CoreCounters::default()
        };
        NodeReport { counters, ..NodeReport::default() }
    }

    #[test]
    fn disks_of_a_node_that_does_not_answer_are_missing() {
        let well = server_info(&status(NodeState::Up, Some(NodeReport::default())));
        assert_eq!((well.verdict, well.sets[0].failures_tolerated), (Verdict::Safe, Some(2)));
        assert_eq!(well.sets[0].degraded_objects, Some(0));
        let lost = server_info(&status(NodeState::Unreachable, None));
        assert_eq!((lost.verdict, lost.sets[0].failures_tolerated), (Verdict::AtRisk, Some(0)));
        assert_eq!((lost.sets[0].degraded_objects, lost.sets[0].space.unknown_disks), (None, 2));
        let disk = &lost.sets[0].disks[1];
        assert_eq!((disk.condition, disk.node.as_deref()), (DiskCondition::Missing, Some("n2:9100")));
        assert_eq!((disk.total_bytes, disk.reason.as_deref()), (None, Some("its node does not answer")));
        assert_eq!(
            (lost.nodes[1].condition, lost.nodes[1].refused.as_ref()),
            (NodeCondition::Unreachable, None)
        );
        assert!(lost.sets[0].disks[0].slow && !disk.slow);
        let latency = LatencyInfo { write_micros: Some(125), ..LatencyInfo::default() };
        assert_eq!(
            [&lost.sets[0].disks[0], disk].map(|disk| disk.latency),
            [latency, LatencyInfo::default()]
        );
    }

    #[test]
    fn the_stored_bytes_do_not_shrink_while_disks_are_missing_or_rebuilt() {
        let stored = |status: &NodeStatus| server_info(status).judge().capacities[0].stored_bytes;
        let mut replaced = status(NodeState::Up, None);
        assert_eq!([stored(&replaced), stored(&status(NodeState::Unreachable, None))], [GIB; 2]);
        let partitions = Arc::make_mut(&mut replaced.topology).partitions.iter_mut();
        for place in partitions.flat_map(|partition| &mut partition.places).filter(|place| place.disk == 0) {
            place.moving = Some(Move::begin(None, 1));
        }
        replaced.sets[0].disks[0].stored_bytes = Some(GIB / 8);
        assert_eq!(stored(&replaced), GIB);
    }

    #[test]
    fn a_set_accepts_writes_again_when_its_lost_disks_do_not_vote() {
        let mut status = status(NodeState::Unreachable, None);
        assert!(!server_info(&status).sets[0].writable);
        let topology = Arc::make_mut(&mut status.topology);
        topology.sets[0].disks.iter_mut().for_each(|disk| disk.is_lost = disk.number % 2 == 1);
        assert!(server_info(&status).sets[0].writable);
        status.sets[0].disks[0].state = DiskState::Absent;
        assert!(!server_info(&status).sets[0].writable);
    }

    #[test]
    fn chunks_that_a_new_disk_does_not_have_yet_are_no_damage() {
        let mut status = status(NodeState::Up, None);
        status.sets[0].disks[0].counters = vec![("chunks_missing", 3), ("blocks_damaged", 1)];
        assert_eq!(server_info(&status).sets[0].disks[0].damage_found, Some(1));
    }

    #[test]
    fn damage_is_summed_up() {
        let mut report = repairing(0);
        (report.counters.blocks_damaged, report.counters.rows_damaged) = (2, 3);
        let mut status = status(NodeState::Up, Some(report));
        let before = server_info(&status).damage;
        assert!(before.corrupt_blocks >= 2 && before.corrupt_metadata >= 3, "{before:?}");
        status.sets[0].disks[1].counters = vec![("wal_damages", 4), ("blocks_damaged", 1)];
        let info = server_info(&status);
        assert_eq!(info.damage.corrupt_metadata, before.corrupt_metadata + 4);
        assert_eq!((info.sets[0].disks[1].slot, info.sets[0].disks[1].corruptions), (1, Some(5)));
    }

    #[test]
    fn data_is_not_safe_while_any_node_has_repairs() {
        let waiting = server_info(&status(NodeState::Up, Some(repairing(3))));
        let repairs = waiting.repairs.unwrap();
        assert_eq!(
            (repairs.parts_to_repair, repairs.bytes_to_repair, repairs.nodes_unknown),
            (3, 3 << 20, 0)
        );
        assert_eq!((waiting.verdict, waiting.sets[0].degraded_objects), (Verdict::Degraded, None));
        let mut moving = repairing(3);
        moving.counters.parts_to_move = 3;
        let moving = server_info(&status(NodeState::Up, Some(moving)));
        assert_eq!((moving.verdict, moving.sets[0].degraded_objects), (Verdict::Safe, Some(0)));
        let done = server_info(&status(NodeState::Up, Some(repairing(0))));
        assert_eq!((done.verdict, done.repairs.unwrap().chunks_repaired), (Verdict::Safe, 4));
        let mut unread = status(NodeState::Up, Some(repairing(0)));
        unread.nodes[0].report = Some(NodeReport::default());
        let unread = server_info(&unread);
        assert!(!unread.repairs.unwrap().is_complete() && unread.sets[0].degraded_objects.is_none());
        let unreadable = vec!["photos/a.jpg: 1 of 2 needed chunks can be read".to_owned()];
        let lost = server_info(&status(NodeState::Up, Some(NodeReport { unreadable, ..repairing(1) })));
        assert_eq!(lost.verdict, Verdict::AtRisk);
        let unknown = server_info(&status(NodeState::Up, None));
        assert_eq!((unknown.repairs.unwrap().nodes_unknown, unknown.sets[0].degraded_objects), (1, None));
    }

    #[test]
    fn data_is_not_safe_while_it_is_unknown_what_has_to_be_repaired() {
        let mut unread = status(NodeState::Up, Some(NodeReport::default()));
        unread.nodes[0].report = Some(NodeReport::default());
        assert!(awaits_only_leaders(&unread));
        assert!(!awaits_only_leaders(&status(NodeState::Up, Some(NodeReport::default()))));
        let unread = crate::status::health_summary::explained(server_info(&unread));
        assert_eq!(unread.verdict, Verdict::Degraded);
        assert!(
            unread.summary.ends_with(", but 4 partitions did not report yet whether objects lack chunks")
        );

        let info = |places_unlisted, places_only_moving| {
            let counters = CoreCounters { places_unlisted, places_only_moving, ..CoreCounters::default() };
            let status = status(NodeState::Up, Some(NodeReport { counters, ..NodeReport::default() }));
            crate::status::health_summary::explained(server_info(&status))
        };
        // No disk is listed as lost: it was replaced or removed.
        let in_doubt = info(2, 1);
        assert_eq!((in_doubt.verdict, in_doubt.sets[0].degraded_objects), (Verdict::Degraded, None));
        assert!(in_doubt.summary.ends_with(", but disks still look for chunks that objects may lack"));
        assert_eq!([info(0, 0).verdict, info(2, 2).verdict], [Verdict::Safe; 2]);
    }

    /// Two disks take over places of a lost one, and the chunk table of the first is damaged.
    #[test]
    fn a_disk_that_may_lack_any_chunk_counts_as_lost() {
        let mut status = status(NodeState::Up, None);
        let topology = Arc::make_mut(&mut status.topology);
        for (partition, disk) in [(0, 0), (1, 1)] {
            let mut places = topology.partitions[partition].places.iter_mut();
            let taken_over = places.find(|place| place.disk == disk).unwrap();
            taken_over.moving = Some(Move::begin(None, 1));
        }
        let shown = |status: &NodeStatus| {
            let SetInfo { failures_tolerated, disks, .. } = server_info(status).sets.remove(0);
            (failures_tolerated, disks.iter().map(|disk| disk.condition).collect::<Vec<_>>())
        };
        let conditions =
            [DiskCondition::Rebuilding, DiskCondition::Rebuilding, DiskCondition::Ok, DiskCondition::Ok];
        assert_eq!(shown(&status), (Some(1), conditions.to_vec()));
        status.sets[0].disks[0].state = DiskState::Rebuilding;
        assert_eq!(shown(&status), (Some(0), conditions.to_vec()));
        let info = server_info(&status);
        let damaged = info.disks().filter(|disk| disk.table_damaged).map(|disk| disk.number);
        assert_eq!(damaged.collect::<Vec<_>>(), [0]);
    }

    /// Four nodes with a disk each, in one set of 2+1.
    #[test]
    fn what_fits_is_limited_by_the_smallest_disks() {
        const TIB: u64 = 1 << 40;
        let set = server_info(&status(NodeState::Up, None)).sets.remove(0);
        let known = set.disks[0].clone();
        let disk = |number: u8| new_disk(number, &format!("http://n{number}:9100/d"));
        let topology = fixture::topology("2+1", (0..4).map(disk).collect(), 4);
        let disks = |sizes: [(u64, u64); 4]| -> Vec<DiskInfo> {
            let disk = |(number, (stored, free)): (u16, (u64, u64))| DiskInfo {
                number,
                node: Some(format!("n{number}:9100")),
                stored_bytes: Some(stored * TIB),
                free_bytes: Some(free * TIB),
                total_bytes: Some((stored + free) * TIB),
                ..known.clone()
            };
            (0..).zip(sizes).map(disk).collect()
        };
        let empty = disks([(0, 1), (0, 1), (0, 1), (0, 10)]);
        // Each disk has three places of four partitions, and each partition has a K-th of its objects in each.
        let mut set = SetInfo { disks: empty.clone(), ..set };
        let of_disks = empty.iter().map(|disk| (disk.number, disk.free_bytes.unwrap())).collect();
        assert_eq!(free_for_objects(&topology, slice::from_ref(&set), &of_disks, &[None]), [8 * TIB / 3]);
        // An eighth of each disk is left to clients.
        assert_eq!(after_loss(&topology, 0, 4, &empty), AfterLoss::Possible { free_bytes: 7 * TIB / 4 });
        // 8 TiB of objects, of which 5.25 TiB fit on three of the disks.
        let full = disks([(3, 0); 4]);
        let lacking_bytes = 11 * TIB / 4;
        assert_eq!(after_loss(&topology, 0, 4, &full), AfterLoss::TooLittleSpace { lacking_bytes });
        // Clients get no more than what leaves space for a lost node, and then a twentieth is left.
        let keeps_reserve = topology.after(&Change::KeepReserve(true)).unwrap();
        let AfterLoss::Possible { free_bytes } = after_loss(&keeps_reserve, 0, 4, &empty) else { panic!() };
        let usage = |disk: &DiskInfo| {
            let space = space(disk).unwrap();
            (disk.number, DiskUsage { space, share: space, stored_bytes: 0 })
        };
        let reserves = Reserve::of_sets(&keeps_reserve, &empty.iter().map(usage).collect());
        let free =
            |set: &SetInfo| free_for_objects(&keeps_reserve, slice::from_ref(set), &of_disks, &reserves)[0];
        assert_eq!((free_bytes / GIB, free(&set) / GIB), (1945, 1945));
        set.full = true;
        assert_eq!(free(&set), 0);
        assert_eq!(after_loss(&topology, 0, 4, &full[1..]), AfterLoss::TooFewDisks { disks_to_add: 1 });
        let mut unknown = full;
        unknown[2].stored_bytes = None;
        assert_eq!(after_loss(&topology, 0, 4, &unknown), AfterLoss::Unknown);
    }

    #[test]
    fn full_disks_are_named_as_the_cause_of_a_stall() {
        let new = new_disk(9, "http://n1:9100/d9");
        let replaced =
            topology().after(&Change::ReplaceDisk { old: DiskUuid::from_bytes([0; 16]), new }).unwrap();
        let mut status = NodeStatus { topology: Arc::new(replaced.clone()), ..status(NodeState::Up, None) };
        status.sets[0].disks[0].uuid = DiskUuid::from_bytes([9; 16]);
        assert_eq!(server_info(&status).moves_lack_space_on, Vec::<String>::new());
        status.sets[0].disks.iter_mut().for_each(|disk| {
            disk.space = Some(DiskSpace { free_bytes: 0, total_bytes: GIB });
        });
        assert_eq!(server_info(&status).moves_lack_space_on, ["n1:9100/d0"]);
        let lacking = |topology: &TopologyJson, free_bytes| {
            let mut status = NodeStatus { topology: Arc::new(topology.clone()), ..status.clone() };
            status.sets[0].disks.iter_mut().for_each(|disk| {
                disk.space = Some(DiskSpace { free_bytes, total_bytes: 100 * GIB });
            });
            server_info(&status).moves_lack_space_on.len()
        };
        assert_eq!([9, 11].map(|free| lacking(&replaced, free * GIB)), [0, 0]);
    }

    #[test]
    fn background_work_that_keeps_failing_is_named_with_its_error() {
        let failing = |subjects, subject: &str, seconds, error: &str| {
            let failing =
                report::FailingWork { subjects, subject: subject.into(), seconds, error: error.into() };
            NodeReport { failing: [("end renames".to_owned(), failing)].into(), ..NodeReport::default() }
        };
        let mut status = status(NodeState::Up, Some(failing(2, "partition 7", 600, "a record is damaged")));
        status.own = failing(1, "partition 1", 70, "the disk is full");
        status.nodes[0].report = Some(status.own.clone());
        let info = crate::status::health_summary::explained(server_info(&status));
        let concern = info.attention.iter().find(|concern| concern.title.starts_with("background")).unwrap();
        assert_eq!(concern.title, "background work cannot end renames (partition 7 and 2 more)");
        let node = &status.nodes[1].name;
        let time = crate::text::age::duration(600);
        assert_eq!(
            concern.detail,
            format!("it has been failing on node {node} for {time}, and is tried again: a record is damaged")
        );
        assert!(metrics(&status).contains("\nbuckets_work_failing_seconds{work=\"end renames\"} 70\n"));
    }

    #[test]
    fn a_damaged_only_copy_is_named_with_the_next_command() {
        let subject = "/data/7.tbl".into();
        let error = "is damaged at byte 4096".into();
        let files = report::FailingWork { subjects: 2, subject, seconds: 1, error };
        let failing = [(report::work::READ_ONLY_COPY.to_owned(), files)].into();
        let mut status = status(NodeState::Up, Some(NodeReport::default()));
        status.own = NodeReport { failing, ..NodeReport::default() };
        status.nodes[0].report = Some(status.own.clone());
        let info = crate::status::health_summary::explained(server_info(&status));
        assert_eq!(info.verdict, Verdict::AtRisk);
        let detail = &info.attention[0].detail;
        assert!(detail.starts_with("/data/7.tbl") && detail.contains("bucketsctl salvage /"), "{detail}");
        assert!(metrics(&status).contains("\nbuckets_damaged_files{file=\"/data/7.tbl\"} 2\n"));
    }

    #[test]
    fn a_drained_node_is_shown_as_long_as_it_answers() {
        let drained = || Some(NodeReport { leads: Some(0), is_draining: true, ..NodeReport::default() });
        let shown = |state, report| {
            let node = server_info(&status(state, report)).nodes.remove(1);
            (node.condition, node.leads)
        };
        assert_eq!(shown(NodeState::Up, drained()), (NodeCondition::Draining, Some(0)));
        assert_eq!(shown(NodeState::Unreachable, None), (NodeCondition::Unreachable, None));
        let slow = || Some(NodeReport { is_node_slow: true, ..NodeReport::default() });
        let is_slow = |state, report| server_info(&status(state, report)).nodes.remove(1).slow;
        assert!(is_slow(NodeState::Up, slow()) && !is_slow(NodeState::Up, drained()));
        assert!(!is_slow(NodeState::Unreachable, slow()));
        // Older versions do not report it.
        assert_eq!(shown(NodeState::Up, Some(NodeReport::default())), (NodeCondition::Up, None));
        let mut own = status(NodeState::Up, None);
        own.own = NodeReport { leads: Some(3), ..NodeReport::default() };
        let text = metrics(&own);
        assert!(text.contains("\nbuckets_groups_led 3\n") && text.contains("\nbuckets_draining 0\n"));
    }

    #[test]
    fn targets_are_shown_once_events_wait_for_longer_than_usual() {
        let report = |count, oldest_ms, why: &str| {
            let waiting =
                WaitingEvents { count, oldest_ms: Some(oldest_ms), why: why.to_owned(), set_aside: 0 };
            NodeReport { events: [("orders".to_owned(), waiting)].into(), ..NodeReport::default() }
        };
        let mut status = status(NodeState::Up, Some(report(3, 59_000, "it is away")));
        assert!(server_info(&status).late_targets.is_empty());
        status.nodes[0].report = Some(report(4, 61_000, ""));
        let late = LateTarget {
            name: "orders".to_owned(),
            waiting: 7,
            oldest_seconds: 61,
            why: Some("it is away".to_owned()),
        };
        assert_eq!(server_info(&status).late_targets, [late]);
        status.own = report(2, 1500, "");
        let text = metrics(&status);
        assert!(text.contains("\nbuckets_events_waiting{target=\"orders\"} 2\n"), "{text}");
        assert!(text.contains("\nbuckets_events_oldest_seconds{target=\"orders\"} 1.5\n"), "{text}");
    }

    #[test]
    fn the_largest_backlog_and_the_sum_of_the_caches_are_shown() {
        let report = |backlog_percent, share_percent| {
            let on_time = PaceReport { backlog_percent: 0, share_percent: 5 };
            let behind = PaceReport { backlog_percent, share_percent };
            let paces = [("move".to_owned(), on_time), ("scrub".to_owned(), behind)].into();
            let counters = CoreCounters { block_cache_bytes: 7, ..CoreCounters::default() };
            Some(NodeReport { counters, paces, ..NodeReport::default() })
        };
        let mut status = status(NodeState::Up, report(50, 19));
        status.nodes[0].report = report(75, 26);
        let info = server_info(&status);
        let expected = BacklogInfo { work: "scrub".to_owned(), backlog_percent: 75, share_percent: 26 };
        assert_eq!((info.backlogs, info.cached_bytes), (vec![expected], 14));
    }

    #[test]
    fn expirations_are_shown_if_something_is_due() {
        let report = |objects_due| {
            let counters = CoreCounters { objects_due, expirations_per_second: 5, ..CoreCounters::default() };
            Some(NodeReport { counters, ..NodeReport::default() })
        };
        let mut status = status(NodeState::Up, report(0));
        assert_eq!(server_info(&status).expirations, None);
        status.nodes[0].report = report(8);
        let expected = ExpirationInfo { objects_due: 8, per_second: 10 };
        assert_eq!(server_info(&status).expirations, Some(expected));
    }

    #[test]
    fn an_upgrade_can_be_finished_once_all_nodes_understand_a_newer_level() {
        let mut status = status(NodeState::Up, None);
        let level = Some(status.topology.level);
        let newer = Some(status.topology.level + 1);
        let mut can_finish = |first, second| {
            (status.nodes[0].newest_level, status.nodes[1].newest_level) = (first, second);
            server_info(&status).can_finish_upgrade
        };
        assert!(can_finish(newer, newer) && !can_finish(newer, level) && !can_finish(newer, None));
        // A single node without a cluster file has no name.
        status.nodes.truncate(1);
        status.nodes[0].name.clear();
        assert!(server_info(&status).can_finish_upgrade);
    }

    #[test]
    fn a_normal_lag_is_not_reported() {
        let info = server_info(&status(NodeState::Up, Some(NodeReport::default())));
        let of_disks: Vec<u64> = info.sets[0].disks.iter().map(|disk| disk.entries_behind).collect();
        assert_eq!(of_disks, [0, 0, 1600, 2400]);
        assert_eq!(info.repairs.unwrap().entries_behind, 4000);
    }

    #[test]
    fn metrics_describe_other_nodes_and_have_the_right_type() {
        let text = metrics(&status(NodeState::Up, None));
        for line in [
            "# TYPE buckets_uptime_seconds gauge\nbuckets_uptime_seconds 5\n",
            "# TYPE buckets_memory_bytes gauge\nbuckets_memory_bytes ",
            "# TYPE buckets_parts_to_repair gauge\nbuckets_parts_to_repair 0\n",
            "# TYPE buckets_chunks_repaired_total counter\nbuckets_chunks_repaired_total 0\n",
            "# TYPE buckets_node_up gauge\nbuckets_node_up{node=\"n2:9100\"} 1\n# HELP",
            "\nbuckets_node_round_trip_seconds{node=\"n2:9100\"} 0.00025\n",
            "\nbuckets_peer_connections_refused_total{kind=\"wrong_secret\"} 0\n",
            "path=\"n1:9100/d0\"} 1800000000.5\n",
            // Not fully verified yet: since when it is tried.
            "path=\"n2:9100/d0\"} 1700000000\n",
            "path=\"n1:9100/d0\"} 0.25\n",
            "path=\"n1:9100/d0\"} 0.000125\n",
            "path=\"n1:9100/d0\"} 0.07\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        assert!(!text.contains("parts_to_repair_total"));
        // Of disks that were not used, nothing is known.
        assert_eq!(text.matches("\nbuckets_disk_slow{").count(), 1);
        let helped = text.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' '));
        assert_eq!(helped.filter(|(_, help)| help.len() > 10).count(), text.matches("# TYPE ").count());
        let lost = metrics(&status(NodeState::Unreachable, None));
        assert!(lost.contains("buckets_node_up{node=\"n2:9100\"} 0\n"));
        assert!(!lost.contains("buckets_node_round_trip_seconds{"));
    }
}
