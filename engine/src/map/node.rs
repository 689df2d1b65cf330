//! A node, as all cores of this node see it.

use super::processes::Processes;
use super::{DiskIndex, NodeIndex};
use crate::times;
use arc_swap::ArcSwapOption;
use buckets_env::Instant;
use buckets_peer::NodeId;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Whether a node replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// The node has not replied since this process started.
    Awaited,
    /// The node replies.
    Up,
    /// The node does not reply.
    Unreachable,
}

impl NodeState {
    /// The name in logs and the admin API.
    pub fn name(self) -> &'static str {
        match self {
            NodeState::Awaited => "awaited",
            NodeState::Up => "up",
            NodeState::Unreachable => "unreachable",
        }
    }
}

/// A node's conclusions about the links between nodes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LinkVerdict {
    /// Pairs of running nodes of which the first cannot reach the second.
    pub(crate) broken: Vec<(NodeIndex, NodeIndex)>,
    /// Whether this node must not lead groups because of the broken links.
    pub(crate) is_excluded: bool,
    /// The reason why this node should get no client requests, if there is one.
    pub(crate) not_ready: Option<String>,
}

/// One node of the deployment.
pub struct MappedNode {
    /// The id with which the node authenticates to other nodes.
    pub id: NodeId,
    /// Host and port from the topology; empty if the deployment has only local disks.
    pub name: String,
    /// The node's number of cores, or 0 until the node has reported it.
    cores: AtomicU16,
    passes_on: AtomicBool,
    newest_level: AtomicU16,
    refuses_version: AtomicBool,
    state: AtomicU8,
    /// When the node was last found to be reachable again, in nanoseconds of the monotonic clock. A change
    /// makes connections to the node retry without waiting.
    found_at: AtomicU64,
    /// When the first unanswered heartbeat was sent, in nanoseconds of the monotonic clock, or 0 if no
    /// heartbeat is unanswered.
    silent_since: AtomicU64,
    /// Until when the node counts as in use, in nanoseconds of the monotonic clock.
    in_use_until: AtomicU64,
    /// When the node's disks were last needed, in seconds. Set only for the local node: see
    /// [`crate::core::Core::note_disk_use`].
    pub(crate) disks_used_at_seconds: AtomicU64,
    watched: AtomicBool,
    draining: AtomicBool,
    ending: AtomicBool,
    node_slow: AtomicBool,
    link_verdict: ArcSwapOption<LinkVerdict>,
    clock_error_ms: AtomicI64,
    /// Whether no majority of nodes agrees on the time.
    clocks_differ: AtomicBool,
    /// The node's resolved address, which is read for each request to the node.
    address: ArcSwapOption<SocketAddr>,
    processes: Mutex<Processes>,
    /// The node's `host:port` from the local configuration, if any: see [`MappedNode::location`].
    configured: ArcSwapOption<String>,
    announced: ArcSwapOption<String>,
    /// The id of the last process that announced a different location for this node while the node was still
    /// answering at its known location, or 0 if there is none. That process is taken for a clone, and its
    /// announcements are ignored.
    pub(crate) announcing_clone: AtomicU64,
    /// The disks of the node, indexed by their `ordinal`.
    pub(super) disks: boxcar::Vec<DiskIndex>,
}

impl MappedNode {
    pub(super) fn new(id: NodeId, name: String) -> MappedNode {
        MappedNode {
            id,
            name,
            cores: AtomicU16::new(0),
            passes_on: AtomicBool::new(false),
            newest_level: AtomicU16::new(0),
            refuses_version: AtomicBool::new(false),
            state: AtomicU8::new(NodeState::Awaited as u8),
            found_at: AtomicU64::new(0),
            silent_since: AtomicU64::new(0),
            in_use_until: AtomicU64::new(0),
            disks_used_at_seconds: AtomicU64::new(0),
            watched: AtomicBool::new(true),
            draining: AtomicBool::new(false),
            ending: AtomicBool::new(false),
            node_slow: AtomicBool::new(false),
            link_verdict: ArcSwapOption::empty(),
            clock_error_ms: AtomicI64::new(0),
            clocks_differ: AtomicBool::new(false),
            address: ArcSwapOption::empty(),
            processes: Mutex::default(),
            configured: ArcSwapOption::empty(),
            announced: ArcSwapOption::empty(),
            announcing_clone: AtomicU64::new(0),
            disks: boxcar::Vec::new(),
        }
    }

    /// Returns the node's number of cores, or `None` until the node has reported it.
    pub fn cores(&self) -> Option<u16> {
        Some(self.cores.load(Ordering::Acquire)).filter(|cores| *cores > 0)
    }

    /// Returns whether each local core sends its messages for the node to a single core there, its partner,
    /// which forwards them to the right core within that node.
    pub(crate) fn passes_on(&self) -> bool {
        self.passes_on.load(Ordering::Acquire)
    }

    pub(crate) fn set_passes_on(&self, passes_on: bool) {
        self.passes_on.store(passes_on, Ordering::Release);
    }

    /// Returns the newest format level that the node understands.
    pub(crate) fn newest_level(&self) -> u16 {
        self.newest_level.load(Ordering::Acquire)
    }

    /// Returns whether the node is running, but has no protocol version in common with the local node.
    pub(crate) fn refuses_version(&self) -> bool {
        self.refuses_version.load(Ordering::Acquire)
    }

    /// Returns the node's host in the form used by certificates, in which an IPv6 address has no brackets.
    pub fn host(&self) -> &str {
        host_of(&self.name)
    }

    /// Returns the `host:port` at which the node listens. An announced location takes precedence over the
    /// local configuration, and the node's name is the fallback.
    pub fn location(&self) -> String {
        self.announced.load().as_deref().cloned().unwrap_or_else(|| self.configured_location())
    }

    /// Returns the node's location, ignoring any location that it has announced.
    pub fn configured_location(&self) -> String {
        self.configured.load().as_deref().unwrap_or(&self.name).clone()
    }

    /// Returns the host of the node's location, which the node's certificate has to name.
    pub(crate) fn location_host(&self) -> String {
        host_of(&self.location()).to_owned()
    }

    /// Sets the configured location of the node. A changed value replaces any location that the node has
    /// announced. The local node announces its own location if that is set before the cores start.
    pub fn set_configured_location(&self, location: &str) {
        if self.configured_location() != location {
            self.announced.store(None);
        }
        self.configured.store(Some(Arc::new(location.to_owned())));
    }

    pub(crate) fn has_configured_location(&self) -> bool {
        self.configured.load().is_some()
    }

    pub(crate) fn set_announced_location(&self, location: &str) {
        self.announced.store(Some(Arc::new(location.to_owned())));
    }

    /// Returns whether the node replies.
    pub fn state(&self) -> NodeState {
        match self.state.load(Ordering::Acquire) {
            0 => NodeState::Awaited,
            1 => NodeState::Up,
            _ => NodeState::Unreachable,
        }
    }

    /// Returns whether the node is drained, so that it can be stopped. For a remote node, this is the last
    /// reported value.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Returns whether the node must not lead groups, because it is drained, stopping, slow, or excluded by a
    /// broken link. Known only for the local node.
    pub(crate) fn must_not_lead(&self) -> bool {
        self.is_draining()
            || self.ending.load(Ordering::Acquire)
            || self.is_node_slow()
            || self.link_verdict.load().as_ref().is_some_and(|verdict| verdict.is_excluded)
    }

    /// Returns the node's conclusions about broken links, or `None` before the first heartbeats. Known only
    /// for the local node.
    pub(crate) fn link_verdict(&self) -> Option<Arc<LinkVerdict>> {
        self.link_verdict.load_full()
    }

    pub(crate) fn set_link_verdict(&self, verdict: LinkVerdict) {
        self.link_verdict.store(Some(Arc::new(verdict)));
    }

    /// Marks the node's process as stopping.
    pub(crate) fn end(&self) {
        self.ending.store(true, Ordering::Release);
    }

    /// Returns whether the node is slow, or far from the other nodes. Known only for the local node.
    pub(crate) fn is_node_slow(&self) -> bool {
        self.node_slow.load(Ordering::Acquire)
    }

    /// Returns how far the node's wall clock is ahead of the clocks of most nodes, in milliseconds. The value
    /// is negative if the clock is behind, and 0 if the clocks agree or there is no majority. Known only for
    /// the local node.
    pub(crate) fn clock_error_ms(&self) -> i64 {
        self.clock_error_ms.load(Ordering::Acquire)
    }

    /// Returns whether the clocks of the nodes differ too much for a majority to agree on the time. Known
    /// only for the local node.
    pub(crate) fn clocks_differ(&self) -> bool {
        self.clocks_differ.load(Ordering::Acquire)
    }

    /// Returns the address at which other nodes reach the node, once its name is resolved.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address.load().as_deref().copied()
    }

    /// Locks the record of which of the node's processes the local node accepts. Handshakes take this lock,
    /// and requests do not.
    pub(crate) fn processes(&self) -> MutexGuard<'_, Processes> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the node's resolved address. Called by the thread that resolves names.
    pub fn set_address(&self, address: SocketAddr) {
        self.address.store(Some(Arc::new(address)));
    }

    pub(crate) fn set_cores(&self, cores: u16) {
        self.cores.store(cores, Ordering::Release);
    }

    pub(crate) fn set_newest_level(&self, level: u16) {
        self.newest_level.store(level, Ordering::Release);
    }

    pub(crate) fn set_refuses_version(&self, refuses: bool) {
        self.refuses_version.store(refuses, Ordering::Release);
    }

    pub(crate) fn set_state(&self, state: NodeState) {
        self.state.store(state as u8, Ordering::Release);
    }

    /// Records that the node is reachable again, so that connections to it are retried without waiting.
    pub(crate) fn set_found(&self, now: Instant) {
        self.found_at.store(now.0, Ordering::Release);
    }

    pub(crate) fn found_at(&self) -> Instant {
        Instant(self.found_at.load(Ordering::Acquire))
    }

    /// Records that a heartbeat is being sent to the node.
    pub(crate) fn expect_answer(&self, now: Instant) {
        let _ = self.silent_since.compare_exchange(0, now.0.max(1), Ordering::AcqRel, Ordering::Acquire);
    }

    /// Records that the node has replied.
    pub(crate) fn set_answered(&self) {
        self.silent_since.store(0, Ordering::Release);
    }

    /// Returns how long the oldest unanswered heartbeat to the node has been waiting, or zero if there is
    /// none.
    pub(crate) fn silent_for(&self, now: Instant) -> Duration {
        match self.silent_since.load(Ordering::Acquire) {
            0 => Duration::ZERO,
            since => now.since(Instant(since)),
        }
    }

    /// Returns whether the node receives heartbeats continuously, so that the information about it is recent.
    pub fn is_watched(&self) -> bool {
        self.watched.load(Ordering::Acquire)
    }

    pub(crate) fn set_watched(&self, watched: bool) {
        self.watched.store(watched, Ordering::Release);
    }

    /// Returns whether the node was recently marked as in use by `note_use`. Heartbeats and Raft messages do
    /// not count as use.
    pub(crate) fn is_in_use(&self, now: Instant) -> bool {
        now.0 < self.in_use_until.load(Ordering::Acquire)
    }

    /// Marks the node as in use. Returns false without writing if a use was recorded a moment ago: all cores
    /// call this for each data request, so writes must be rare.
    pub(super) fn note_use(&self, now: Instant) -> bool {
        let is_news = !self.is_in_use(now.after(times::USED_NODE_WATCHED_FOR - times::POLL));
        if is_news {
            self.in_use_until.store(now.after(times::USED_NODE_WATCHED_FOR).0, Ordering::Release);
        }
        is_news
    }

    pub(crate) fn set_draining(&self, draining: bool) {
        self.draining.store(draining, Ordering::Release);
    }

    pub(crate) fn set_clock_error(&self, ahead_ms: i64, clocks_differ: bool) {
        self.clock_error_ms.store(ahead_ms, Ordering::Release);
        self.clocks_differ.store(clocks_differ, Ordering::Release);
    }

    pub(crate) fn set_node_slow(&self, node_slow: bool) {
        self.node_slow.store(node_slow, Ordering::Release);
    }
}

fn host_of(name: &str) -> &str {
    let host = name.rsplit_once(':').map_or(name, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}
