//! Heartbeats between nodes.
//!
//! What must hold:
//! - Every node periodically asks every other node for its state: its disks, the groups it leads, and its
//!   version of the root group's state. If a node does not reply, only the node that asked considers its
//!   disks absent.
//! - A node keeps a heartbeat task and a connection only for the nodes that it watches: its neighbours, and
//!   the nodes that [`Core::must_watch`] selects. It polls the remaining nodes round-robin, about three per
//!   second.
//! - The work for one heartbeat does not grow with the number of nodes, disks or groups of the deployment.
//! - A node's report is trusted only for that node's own disks.

use super::links::LinkWatch;
use crate::core::{Core, root_view};
use crate::health::slow_nodes::RoundTrips;
use crate::health::wrong_clocks::{ClockVerdict, Clocks};
use crate::map::{CoreId, DiskState, NodeIndex, NodeState};
use crate::net::exchange::CoreMessage;
use crate::net::message::{DiskHeartbeat, Heartbeat, TypedRequest, request};
use crate::times;
use buckets_peer::RequestError;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Starts the heartbeats to other nodes, if this core sends them.
pub(crate) fn start(core: &Rc<Core>) {
    if core.number == 0 {
        core.env.spawn(send_all_heartbeats(core.clone()));
    }
}

/// Returns the state of this node, for the reply to a heartbeat request.
pub(crate) fn own_heartbeat(core: &Core) -> Heartbeat {
    let map = &core.map;
    let disks = map.disks_of(map.own).map(|(disk, mapped)| DiskHeartbeat {
        disk,
        state: mapped.state(),
        reason: mapped.reason(),
        is_nearly_full: mapped.is_nearly_full(),
    });
    Heartbeat {
        cores: map.own_node().cores().unwrap_or(0),
        root_version: core.root.version(),
        disks: disks.collect(),
        leaders: core.own_leaders(),
        median_round_trip: core.nodes.round_trips.borrow().median_round_trip(),
        unix_ms: core.env.unix_millis(),
        is_draining: map.own_node().is_draining(),
        newest_level: map.own_node().newest_level(),
    }
}

/// The state shared by the tasks that send this node's heartbeats.
struct Heartbeats {
    core: Rc<Core>,
    /// The nodes that are always watched in a large cluster: see [`Core::neighbours`]. Empty in a small
    /// cluster.
    neighbours: RefCell<BTreeSet<NodeIndex>>,
    /// The nodes for which a heartbeat task is running.
    asked: RefCell<BTreeSet<NodeIndex>>,
    links: Rc<LinkWatch>,
}

/// Sends heartbeats to every other node, including nodes added later.
async fn send_all_heartbeats(core: Rc<Core>) {
    let heartbeats = Rc::new(Heartbeats {
        core: core.clone(),
        neighbours: RefCell::default(),
        asked: RefCell::default(),
        links: LinkWatch::new(&core),
    });
    let mut followed = None;
    let mut in_turn = core.map.own;
    loop {
        let present = Some((core.map.generation(), core.watches_all()));
        let has_changed = std::mem::replace(&mut followed, present) != present;
        if has_changed {
            let neighbours = if core.has_many_nodes() { core.neighbours() } else { BTreeSet::new() };
            heartbeats.neighbours.replace(neighbours.clone());
            neighbours.into_iter().for_each(|node| heartbeats.begin(node));
        }
        if core.map.take_new_uses() || has_changed {
            heartbeats.begin_watching().await;
        }
        if core.has_many_nodes() {
            in_turn = core.map.node_after(in_turn);
            heartbeats.begin(in_turn);
        }
        heartbeats.links.judge();
        core.env.sleep_periodic(times::HEARTBEAT_INTERVAL).await;
    }
}

impl Heartbeats {
    /// Begins the heartbeats to the nodes that have to be watched.
    async fn begin_watching(self: &Rc<Self>) {
        let core = &self.core;
        let is_due = |node: &NodeIndex| !self.asked.borrow().contains(node) && core.must_watch(*node);
        let mut due: Vec<NodeIndex> = core.map.other_nodes().filter(is_due).collect();
        // Each node starts at a different position, so that nodes that start together do not all connect to
        // the same node at once.
        due.sort_by_key(|node| node.wrapping_sub(core.map.own));
        for node in due {
            self.begin(node);
            if core.has_many_nodes() && core.map.node(node).state() == NodeState::Awaited {
                core.env.sleep(times::FIRST_HEARTBEAT_PAUSE).await;
            }
        }
    }

    /// Starts a task that sends one heartbeat to `node`, and keeps sending for as long as that node has to be
    /// watched.
    fn begin(self: &Rc<Self>, node: NodeIndex) {
        if self.core.map.is_other_node(node) && self.asked.borrow_mut().insert(node) {
            self.core.env.spawn(self.clone().send(node));
        }
    }

    async fn send(self: Rc<Self>, node: NodeIndex) {
        let core = &self.core;
        let mapped = self.core.map.node(node);
        for turn in (0..).take_while(|_| core.map.is_other_node(node)) {
            send_heartbeat(core, node).await;
            self.links.after_heartbeat(node);
            if !self.neighbours.borrow().contains(&node) && !core.must_watch(node) {
                break;
            }
            let is_silent = mapped.silent_for(core.env.now()) > Duration::ZERO;
            if !is_silent || mapped.state() == NodeState::Unreachable {
                mapped.set_watched(true);
            }
            let nodes = if is_silent { 0 } else { core.map.other_node_count() };
            core.env.sleep(heartbeat_pause(turn, nodes, core.limits.watched_nodes_max)).await;
        }
        mapped.set_watched(false);
        self.asked.borrow_mut().remove(&node);
        core.nodes.end_heartbeats(node);
        // Discard the measurements of the node that is no longer watched. They would become stale, and
        // outvote the recent measurements of the watched nodes.
        core.note_round_trips(|round_trips| round_trips.remove(node));
        core.note_clocks(|clocks| clocks.remove(node));
    }
}

/// Asks a node for its state, and records the reply, or that there is none.
async fn send_heartbeat(core: &Rc<Core>, node: NodeIndex) {
    let to = CoreId { node, core: 0 };
    let mapped = core.map.node(node);
    let sent = core.env.now();
    mapped.expect_answer(sent);
    let answer = core.nodes.try_ask(to, &request::Heartbeat.into_message(), times::HEARTBEAT_TIMEOUT).await;
    let now = core.env.now();
    mapped.set_refuses_version(core.nodes.refuses_version(node));
    match answer.map(request::Heartbeat::result_of) {
        Ok(Ok(heartbeat)) => {
            mapped.set_answered();
            core.note_round_trips(|round_trips| {
                round_trips.note_heartbeat(node, now.since(sent), heartbeat.median_round_trip)
            });
            let own_unix_ms = core.env.unix_millis();
            core.note_clocks(|clocks| clocks.record(node, heartbeat.unix_ms, own_unix_ms));
            apply_heartbeat(core, node, *heartbeat).await;
            report_slow_node(core, node).await;
        }
        // A node that declines the request is overloaded but alive, so this counts as an answer. In contrast,
        // `RequestError::Overloaded` concerns the local node, and reveals nothing about the other node.
        Err(RequestError::Declined) => mapped.set_answered(),
        other => {
            let limit = match other {
                Err(RequestError::Unreachable) => {
                    // The node may be restarting, and may be back before it counts as unreachable.
                    core.map.disks_of(node).for_each(|(_, disk)| disk.note_interruption());
                    times::UNREACHABLE_AFTER
                }
                _ => times::SILENT_AFTER,
            };
            if mapped.silent_for(now) >= limit {
                mark_unreachable(core, node);
            }
        }
    }
}

/// Notifies a node that its replies are slow. A stalled node cannot measure this itself, because its own
/// requests have already been answered by the time it runs again.
async fn report_slow_node(core: &Core, node: NodeIndex) {
    let measured = core.nodes.round_trips.borrow().measured(node);
    let Some(took) = measured.filter(|took| *took > times::ROUND_TRIP_REPORTED_MIN) else { return };
    let query = request::ReportSlowNode { by: core.map.own, took };
    if let Err(refusal) = core.nodes.ask(CoreId { node, core: 0 }, query, times::HEARTBEAT_TIMEOUT).await {
        // The report is repeated while the node stays slow, so a failure is only logged at debug level.
        tracing::debug!(node = core.map.node(node).name, %refusal, "cannot inform a node that it is slow");
    }
}

/// Returns the pause before the next heartbeat, evenly distributed between 2/3 and 4/3 of the interval. With
/// a fixed interval, heartbeats could synchronize with other periodic work and always reach a slow node while
/// it happens to be responsive.
fn heartbeat_pause(turn: u32, nodes: usize, watched_max: usize) -> Duration {
    let interval = times::heartbeat_interval(nodes, watched_max);
    // Multiples of the golden ratio give an evenly spread sequence of values from 0 to 1023.
    let part = turn.wrapping_mul(0x9e37_79b9) >> 22;
    interval * 2 / 3 + interval * part / (1024 * 3 / 2)
}

async fn apply_heartbeat(core: &Rc<Core>, node: NodeIndex, heartbeat: Heartbeat) {
    let map = &core.map;
    let mapped = map.node(node);
    // Record whether the node forwards messages between its cores before recording its core count, because
    // the other local cores start sending to the node as soon as the count is known.
    mapped.set_passes_on(usize::from(heartbeat.cores) > core.limits.direct_cores_max);
    mapped.set_cores(heartbeat.cores);
    mapped.set_newest_level(heartbeat.newest_level);
    // Fetch the root state before marking the node's disks as usable, because chunks may have moved while the
    // node was unreachable.
    catch_up_with(core, node, heartbeat.root_version).await;
    mapped.set_draining(heartbeat.is_draining);
    for DiskHeartbeat { disk, state, reason, is_nearly_full } in heartbeat.disks {
        if !map.is_disk_of(disk, node) {
            // This is not an error, because the reporting node may know a newer topology.
            tracing::debug!(
                node = mapped.name,
                disk,
                "ignoring a node's report about a disk that it does not own in this topology"
            );
            continue;
        }
        let known = map.disk(disk);
        known.set_nearly_full(is_nearly_full);
        if known.state() != state {
            tracing::info!(
                disk = map.disk_name(disk),
                in_service = state.is_in_service(),
                reason,
                "disk of another node changed its state"
            );
        }
        // Update even if the state is unchanged, because the reason may differ: for example, the disk is
        // still absent but its node is back.
        known.set_state(state, &reason);
    }
    if mapped.state() != NodeState::Up {
        tracing::info!(node = mapped.name, cores = heartbeat.cores, "node is up");
        mapped.set_state(NodeState::Up);
        mapped.set_found(core.env.now());
    }
    for leadership in heartbeat.leaders {
        if map.is_disk_of(leadership.disk, node) && core.note_leader(leadership) {
            core.broadcast(|| CoreMessage::Leader(leadership));
        }
    }
}

/// Fetches the root group's state from a node that has a newer version.
async fn catch_up_with(core: &Rc<Core>, node: NodeIndex, version: Option<u64>) {
    if !core.lacks_root_version(version) {
        return;
    }
    // After a start all other nodes may have a newer version; one fetch is enough.
    let _one_at_a_time = core.root.fetch_lock.lock().await;
    if !core.lacks_root_version(version) {
        return;
    }
    let ask = async |query| {
        core.nodes.ask(CoreId { node, core: 0 }, request::GetRoot(query), times::HEARTBEAT_TIMEOUT).await
    };
    core.attempted(
        "fetch changes of buckets and users",
        &core.map.node(node).name,
        root_view::catch_up(core, ask).await,
    );
}

/// Marks a node as unreachable and its disks as absent, for this node only.
fn mark_unreachable(core: &Core, node: NodeIndex) {
    let mapped = core.map.node(node);
    if mapped.state() != NodeState::Unreachable {
        tracing::warn!(node = mapped.name, "node is unreachable");
        mapped.set_state(NodeState::Unreachable);
        core.note_round_trips(|round_trips| round_trips.remove(node));
        core.note_clocks(|clocks| clocks.remove(node));
    }
    for (_, disk) in core.map.disks_of(node) {
        if disk.state() != DiskState::Absent || disk.awaits_admission() {
            disk.set_state(DiskState::Absent, "its node is unreachable");
        }
    }
}

impl Core {
    /// Updates the round-trip measurements with `note`, and records whether this node is slow. A slow node
    /// must not lead groups.
    pub(crate) fn note_round_trips(&self, note: impl FnOnce(&mut RoundTrips)) {
        let mut round_trips = self.nodes.round_trips.borrow_mut();
        let was_slow = round_trips.is_node_slow();
        note(&mut round_trips);
        let is_node_slow = round_trips.is_node_slow();
        if is_node_slow != was_slow {
            let round_trip_us = round_trips.median_round_trip().map(|took| took.as_micros() as u64);
            if is_node_slow {
                tracing::warn!(
                    round_trip_us,
                    "this node is slow or far from the other nodes, which take over its partitions"
                )
            } else {
                tracing::info!(round_trip_us, "this node is no longer slow: it leads partitions again")
            }
            self.map.own_node().set_node_slow(is_node_slow);
        }
    }

    /// Updates the clock measurements with `note`. A node whose clock is wrong would reject the signatures of
    /// all clients, so it logs an error and reports itself as not ready.
    fn note_clocks(&self, note: impl FnOnce(&mut Clocks)) {
        let mut clocks = self.nodes.clocks.borrow_mut();
        let before = clocks.verdict();
        note(&mut clocks);
        let verdict = clocks.verdict();
        let ahead_ms = if let ClockVerdict::Wrong(ahead_ms) = verdict { ahead_ms } else { 0 };
        self.map.own_node().set_clock_error(ahead_ms, matches!(verdict, ClockVerdict::Undecided(_)));
        if std::mem::discriminant(&verdict) == std::mem::discriminant(&before) {
            return;
        }
        match verdict {
            ClockVerdict::Wrong(ahead_ms) => tracing::error!(
                ahead_seconds = ahead_ms / 1000,
                "the clock of this node is wrong: most other nodes agree on another time. Requests are refused (RequestTimeTooSkewed), \
                 and the node is not ready; correct the clock"
            ),
            ClockVerdict::Undecided(apart_ms) => tracing::warn!(
                apart_seconds = apart_ms / 1000,
                "the clocks of the nodes differ, and no majority agrees on the time; correct them"
            ),
            ClockVerdict::Right => {
                tracing::info!("the clock of this node agrees with most other nodes again")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limits;

    /// Otherwise, the cost of all nodes together would grow with the square of their number.
    #[test]
    fn a_node_that_watches_all_others_sends_at_most_64_heartbeats_a_second() {
        const TURNS: u32 = 1024;
        for others in [1, 19, 50, 99, 127] {
            let pauses: Duration =
                (0..TURNS).map(|turn| heartbeat_pause(turn, others, Limits::USUAL.watched_nodes_max)).sum();
            let per_second = others as f64 * f64::from(TURNS) / pauses.as_secs_f64();
            assert!(per_second < 65.0, "{per_second} heartbeats per second to {others} nodes");
        }
    }
}
