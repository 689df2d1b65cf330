//! Exchanges reachability reports with other nodes, and decides whether a broken link excludes this node from
//! leading groups and receiving clients. [`crate::health::broken_links`] contains the rules.
//!
//! What must hold:
//! - In a small cluster, no reports are sent while all heartbeats succeed in both directions.
//! - Nodes notice a start or a stop at different times, so a link counts as broken only after some seconds.
//! - A node that has just started becomes ready only once no suspected broken link excludes it. It does not
//!   wait for nodes that are not running.
//! - No node connects to a proxy node, or gives up leadership because of one. A proxy node is not ready while
//!   it needs a node that only other nodes can reach.

use crate::core::Core;
use crate::health::broken_links::{Link, LinkReport, REPORTED_NODES_MAX, excluding};
use crate::map::{DiskIndex, LinkVerdict, NodeIndex, NodeMap, NodeState};
use crate::times;
use buckets_env::Instant;
use buckets_peer::NodeId;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// Watches the network links between nodes. Runs on the core that sends the heartbeats.
pub(super) struct LinkWatch {
    core: Rc<Core>,
    /// Whether the link checks have allowed this node to be ready at least once since it started.
    has_joined: Cell<bool>,
    /// When each node was last asked for a report.
    asked_at: RefCell<BTreeMap<NodeIndex, Instant>>,
    /// The nodes that this node listed as unreachable in its last answered request for a link report.
    compared: RefCell<Vec<NodeIndex>>,
    broken_since: RefCell<BTreeMap<Link, Instant>>,
    excluded_since: Cell<Option<Instant>>,
}

impl LinkWatch {
    pub(super) fn new(core: &Rc<Core>) -> Rc<LinkWatch> {
        Rc::new(LinkWatch {
            core: core.clone(),
            has_joined: Cell::new(false),
            asked_at: RefCell::default(),
            compared: RefCell::default(),
            broken_since: RefCell::default(),
            excluded_since: Cell::new(None),
        })
    }

    /// Records whether `node` is reachable, and exchanges link reports with it if they are due. Must be
    /// called after each heartbeat to `node`, with or without a reply.
    pub(super) fn after_heartbeat(self: &Rc<Self>, node: NodeIndex) {
        let core = &self.core;
        let is_reachable = core.map.node(node).state() != NodeState::Unreachable;
        core.nodes.reachability.borrow_mut().set_reachable(node, is_reachable);
        if answers(core, node) && self.is_report_due(node) {
            self.asked_at.borrow_mut().insert(node, core.env.now());
            // The comparison runs in its own task, so that it does not delay any heartbeat.
            core.env.spawn(self.clone().compare_with(node));
        }
        if !self.has_joined.get() && !core.has_many_nodes() {
            self.judge();
        }
    }

    fn is_report_due(&self, node: NodeIndex) -> bool {
        let core = &self.core;
        let now = core.env.now();
        let known = core.nodes.reachability.borrow();
        if known.has_news_with(node) {
            return true;
        }
        // A node that cannot reach this node can report the broken link only in a reply. So a report is
        // requested from any node whose heartbeats have not arrived recently.
        let is_quiet = now.since(known.heard_at(node).unwrap_or(core.started)) > self.report_age_max();
        // In a large cluster, a node that sends no heartbeats probably just does not watch this node, so it
        // is queried less often.
        let asked_at = self.asked_at.borrow().get(&node).copied();
        let is_time = asked_at.is_none_or(|at| now.since(at) > times::QUIET_NODE_ASKED_EVERY);
        has_disks(&core.map) && is_quiet && (is_time || !core.has_many_nodes())
    }

    async fn compare_with(self: Rc<Self>, node: NodeIndex) {
        let core = &self.core;
        let unreachable = core.nodes.reachability.borrow().unreachable();
        if let Some(reply) = core.nodes.compare_links(node, unreachable.clone()).await {
            core.nodes.reachability.borrow_mut().note_reply(node, reply, core.env.now());
            self.compared.replace(unreachable);
        }
    }

    /// Returns how long a link report stays valid. The period is long enough to tolerate a late heartbeat.
    fn report_age_max(&self) -> Duration {
        let core = &self.core;
        let interval = times::heartbeat_interval(core.map.other_node_count(), core.limits.watched_nodes_max);
        times::SILENT_AFTER + 2 * interval
    }

    /// Returns whether a condition that began at `since` has lasted too long to be explained by a node
    /// starting or stopping.
    fn has_lasted(&self, since: Instant) -> bool {
        self.core.env.now().since(since) > self.report_age_max() + times::SILENT_AFTER
    }

    /// Evaluates the state of the links and publishes the verdict to all cores. Must be called frequently.
    pub(super) fn judge(&self) {
        let map = &self.core.map;
        let suspected = self.suspected_links();
        let broken = self.lasting_links(&suspected);

        // In a cluster of two nodes, a node that has already been ready is never excluded from leading and
        // serving, because the other node is unreachable, and this node may be the only one that can serve.
        let can_be_excluded = has_disks(map) && (map.other_node_count() > 1 || !self.has_joined.get());
        let excluded_by = if can_be_excluded { excluding(&suspected, map.own) } else { None };
        let since = self.excluded_since.get().unwrap_or(self.core.env.now());
        self.excluded_since.set(excluded_by.and(Some(since)));
        // A starting node is excluded sooner, so that it gives up leadership before other nodes become
        // unready because they cannot reach its leaders.
        let is_start_late = !self.has_joined.get() && self.core.env.now().since(since) > times::SILENT_AFTER;
        let is_excluded = excluded_by.is_some() && (is_start_late || self.has_lasted(since));

        let not_ready = if is_excluded {
            excluded_by.map(|link| describe(map, link))
        } else if self.has_joined.get() {
            self.needed_link(&broken).map(|link| describe(map, link))
        } else {
            let link = excluded_by.or_else(|| self.needed_link(&suspected));
            link.map(|link| describe(map, link)).or_else(|| self.start_waits_for())
        };
        self.has_joined.set(self.has_joined.get() || not_ready.is_none());
        let broken = broken.iter().map(|link| (link.from, link.to)).collect();
        publish(map, LinkVerdict { broken, is_excluded, not_ready });
    }

    fn suspected_links(&self) -> BTreeSet<Link> {
        let core = &self.core;
        let map = &core.map;
        let mut known = core.nodes.reachability.borrow_mut();
        known.expire(core.env.now(), self.report_age_max(), |node| map.is_other_node(node));
        let mut links = known.broken_links(map.own, |node| answers(core, node));
        // A restarted node may be able to reach this node, but is refused until this node can connect back to
        // it. Such a refusal is not a broken link.
        let is_refused = |node: NodeIndex| {
            let seen_at = map.node(node).processes().unconfirmed_seen_at();
            seen_at.is_some_and(|at| !self.has_lasted(at))
        };
        links.retain(|link| link.to != map.own || !is_refused(link.from));
        if !has_disks(map) {
            links.retain(|link| link.to != map.own);
        } else if !self.has_joined.get() {
            // A starting node detects broken incoming links by missing heartbeats. Link reports are not
            // enough, because after a quick restart the reports describe the previous process.
            let watchers: BTreeSet<NodeIndex> = if core.has_many_nodes() {
                core.nodes_with_shared_partitions()
            } else {
                map.other_nodes().collect()
            };
            let is_unheard = |node: &NodeIndex| answers(core, *node) && known.heard_at(*node).is_none();
            links.extend(watchers.into_iter().filter(is_unheard).map(|from| Link { from, to: map.own }));
        }
        links
    }

    fn lasting_links(&self, suspected: &BTreeSet<Link>) -> BTreeSet<Link> {
        let now = self.core.env.now();
        let mut since = self.broken_since.borrow_mut();
        since.retain(|link, _| suspected.contains(link));
        suspected.iter().copied().filter(|link| self.has_lasted(*since.entry(*link).or_insert(now))).collect()
    }

    /// Returns a link from `links` that this node needs in order to serve some keys, and whose target another
    /// node can still reach.
    fn needed_link(&self, links: &BTreeSet<Link>) -> Option<Link> {
        let map = &self.core.map;
        let known = self.core.nodes.reachability.borrow();
        known.reached_only_by_others().find_map(|(to, leads)| {
            let link = Link { from: map.own, to };
            (links.contains(&link) && (leads || needs_disks_of(map, to))).then_some(link)
        })
    }

    /// Returns the reason why a newly started node cannot yet know whether its links work, or `None` if there
    /// is nothing left to wait for.
    fn start_waits_for(&self) -> Option<String> {
        let core = &self.core;
        let map = &core.map;
        if let Err(error) = core.check_root() {
            return Some(error.to_string());
        }
        if self.has_lasted(core.started) {
            return None;
        }
        let can_ask = map.other_nodes().any(|node| answers(core, node));
        let is_in_doubt = |node: &NodeIndex| match map.node(*node).state() {
            NodeState::Awaited => true,
            NodeState::Unreachable => can_ask && !self.compared.borrow().contains(node),
            NodeState::Up => false,
        };
        map.other_nodes().find(is_in_doubt).map(|node| format!("waiting for node {}", map.node(node).name))
    }
}

/// Records that a heartbeat request has arrived from the node `from`.
pub(super) fn note_heartbeat(core: &Core, from: NodeId) {
    if let Some(node) = core.map.index_of_node(from) {
        core.nodes.reachability.borrow_mut().note_heartbeat(node, core.env.now());
    }
}

/// Records the link report of another node, and returns this node's own report.
pub(super) fn serve(core: &Core, from: NodeId, unreachable: Vec<NodeIndex>) -> LinkReport {
    let named = unreachable.iter().copied().take(REPORTED_NODES_MAX);
    let reached: Vec<NodeIndex> = named.filter(|node| answers(core, *node)).collect();
    let leading = reached.iter().copied().filter(|node| core.has_leader_on(*node)).collect();
    let mut known = core.nodes.reachability.borrow_mut();
    if let Some(node) = core.map.index_of_node(from) {
        known.note_report(node, unreachable, core.env.now());
    }
    LinkReport { unreachable: known.unreachable(), reached, leading }
}

/// Returns whether `node` answers this node's heartbeats. The index may come from a newer topology and be
/// unknown here.
fn answers(core: &Core, node: NodeIndex) -> bool {
    let map = &core.map;
    map.is_other_node(node) && map.node(node).state() == NodeState::Up && map.node(node).is_watched()
}

fn has_disks(map: &NodeMap) -> bool {
    map.disks_of(map.own).next().is_some()
}

/// Whether a partition with a disk on `node` has too few voters or disks in service for writes.
fn needs_disks_of(map: &NodeMap, node: NodeIndex) -> bool {
    let is_in_service = |disk: &&DiskIndex| map.in_service(**disk);
    let partitions = map.disks_of(node).flat_map(|(disk, _)| map.partitions_of(disk));
    // A newer topology may be only partly applied, so skip the partitions that the current topology does not
    // contain.
    let known = map.topology().partitions.len();
    partitions.filter(|partition| usize::from(*partition) < known).any(|partition| {
        let placement = map.disks_for(partition);
        placement.disks.iter().filter(is_in_service).count() < usize::from(placement.coding.needed_for_data())
            || !map.voters_in_service(map.group_of(partition)).are_majority()
    })
}

fn describe(map: &NodeMap, link: Link) -> String {
    if link.to == map.own {
        let from = &map.node(link.from).name;
        format!(
            "node {from} does not reach this node: check the network, and how that node resolves this node's name"
        )
    } else {
        let to = &map.node(link.to).name;
        format!(
            "this node does not reach node {to}, which is running: check the network, and how that node's name resolves"
        )
    }
}

fn publish(map: &NodeMap, verdict: LinkVerdict) {
    let before = map.own_node().link_verdict();
    if before.as_deref() == Some(&verdict) {
        return;
    }
    match (before.is_some_and(|before| before.is_excluded), verdict.is_excluded) {
        (false, true) => tracing::warn!(
            reason = verdict.not_ready.as_deref(),
            "a link between nodes is broken: this node is not ready, and others take over its partitions"
        ),
        (true, false) => {
            tracing::info!("this node is no longer kept from leading partitions by a broken link")
        }
        _ => {}
    }
    map.own_node().set_link_verdict(verdict);
}
