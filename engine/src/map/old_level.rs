//! The state of a node that knows its deployment only at a format level below [`LEVEL_OLDEST`].
//! [`crate::node`] raises such a level.
//!
//! What must hold: until the node knows that the level is raised, it is fenced (see [`super::acceptance`]) in
//! every Raft group but the root group, and has no state of the root group. So the node serves no client, and
//! no other code has to check for a level below [`LEVEL_OLDEST`].

use super::{DiskState, NodeIndex, NodeMap, NodeState, Voters};
use buckets_ring::id::GroupId;
use buckets_ring::topology::LEVEL_OLDEST;
use std::sync::atomic::Ordering;

/// The release whose newest format level is [`LEVEL_OLDEST`]. This release still runs at all earlier levels.
const LAST_RELEASE: &str = "0.4.0";

/// What keeps a node from raising the format level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// This node runs a version before the last release.
    OlderRelease(NodeIndex),
    /// This node runs the last release.
    LastRelease(NodeIndex),
    /// Some node has neither answered nor been found unreachable yet.
    AwaitedNode,
    /// Too few voters of the root group are in service or can still be opened.
    NoMajority(Voters),
}

impl NodeMap {
    /// Returns whether the format level, as far as this node knows, is too old for the node to serve.
    pub(crate) fn has_old_level(&self) -> bool {
        self.level.load(Ordering::Acquire) < LEVEL_OLDEST
    }

    /// Makes this node wait until an old format level is raised. Must be called before the cores start.
    pub(crate) fn require_raised_level(&self) {
        self.requires_raised_level.store(true, Ordering::Release);
    }

    /// Returns whether this node waits until the format level is raised.
    pub(crate) fn awaits_raised_level(&self) -> bool {
        self.has_old_level() && self.requires_raised_level.load(Ordering::Acquire)
    }

    /// Returns `None` if the format level may be raised now, or if this node does not wait for that.
    pub(crate) fn obstacle_to_raising(&self) -> Option<Obstacle> {
        if !self.awaits_raised_level() {
            return None;
        }
        if let Some((index, _)) = self.nodes().find(|(_, node)| node.refuses_version()) {
            return Some(Obstacle::OlderRelease(index));
        }
        let mut running = self.nodes().filter(|(_, node)| node.state() == NodeState::Up);
        if let Some((index, _)) = running.find(|(_, node)| node.newest_level() <= LEVEL_OLDEST) {
            return Some(Obstacle::LastRelease(index));
        }
        if self.nodes().any(|(_, node)| node.state() == NodeState::Awaited) {
            return Some(Obstacle::AwaitedNode);
        }
        let can_vote = |disk| self.in_service(disk) || self.disk(disk).state() == DiskState::Starting;
        let voters = self.voters_among(GroupId::ROOT, can_vote);
        (!voters.are_majority()).then_some(Obstacle::NoMajority(voters))
    }

    /// Returns why the format level is not raised yet, with advice for the operator. Returns `None` if this
    /// node does not wait for the level, or if it only waits to hear from other nodes.
    pub fn why_level_is_not_raised(&self) -> Option<String> {
        if !self.awaits_raised_level() {
            return None;
        }
        let if_lost = format!(
            "If disks are lost, start version {LAST_RELEASE} and run its `bucketsctl recover`, or stop all nodes and save what is intact with \
             `bucketsctl salvage FOLDER... --to-backup TARGET --passphrase-file FILE`"
        );
        let restart_all = "stop all nodes, install this version on each of them, and start them";
        let why = match self.obstacle_to_raising() {
            Some(Obstacle::OlderRelease(node)) => format!(
                "Nothing is changed while node {} runs a version before {LAST_RELEASE}: {restart_all}",
                self.node(node).name
            ),
            Some(Obstacle::LastRelease(node)) => format!(
                "Nothing is changed while node {} runs version {LAST_RELEASE}: run `bucketsctl upgrade finish` at that node, or {restart_all}",
                self.node(node).name
            ),
            Some(Obstacle::AwaitedNode) => return None,
            // A node without disks takes its level from the cluster file, which keeps the level of the
            // deployment's first start.
            _ if !self.disks_of(self.own).any(|(_, disk)| disk.is_member) => return None,
            Some(Obstacle::NoMajority(Voters { in_service, all, majority })) => format!(
                "Raising the level needs {majority} of the {all} disks with the buckets, users and keys, so nothing is changed while only \
                 {in_service} are available: start the missing nodes, or put the missing disks back and restart their nodes. {if_lost}"
            ),
            None => format!(
                "Raising the level takes a few seconds. If it takes longer, start the nodes that are down, because a running node may have \
                 missed the addition of disks, and read the logs of all nodes. {if_lost}"
            ),
        };
        Some(format!(
            "as far as this node knows, the deployment has format level {}, and this version serves it only from level {LEVEL_OLDEST} on. {why}",
            self.level.load(Ordering::Acquire)
        ))
    }
}
