//! Tracks whether the other nodes accept this process as the node that it claims to be. Unless they do, the
//! process is *fenced*: it writes no chunk to its own disks, and its replicas neither send messages nor serve
//! requests. A process is also fenced while it waits for the format level: see [`super::old_level`].
//!
//! What must hold:
//! - A process that most other nodes have accepted is fenced again only if it is superseded, which means that
//!   a node has accepted another process in its place. It then stays fenced permanently.
//! - Until most other nodes have accepted it, the process is fenced if any node knows a second process with
//!   the same identity. It is also fenced unless most of the nodes that answer accept it. The process counts
//!   itself as accepting.
//! - Unavailable nodes do not count, because otherwise no deployment could recover from a lost majority. This
//!   is safe because a write still needs a majority of the voters of its group, and the nodes of these voters
//!   only talk to the process that they have accepted.

use super::{NodeIndex, NodeMap, NodeState};
use crate::times;
use buckets_env::Instant;
use buckets_peer::Verdict;
use buckets_ring::id::GroupId;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Default)]
pub(super) struct Acceptance {
    /// Whether this process is fenced. The flag is derived from the state in `tally`, and stored separately
    /// so that each request can read it without a lock.
    is_fenced: AtomicBool,
    tally: Mutex<Tally>,
}

#[derive(Default)]
struct Tally {
    state: State,
    /// The last verdict of each node, and when it arrived.
    verdicts: BTreeMap<NodeIndex, (Verdict, Instant)>,
}

/// Whether the other nodes accept this process. The `NodeIndex` in a variant is a node whose verdict has led
/// to that state.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// The given node has neither answered nor been found unreachable yet.
    Awaits(NodeIndex),
    Unconfirmed(NodeIndex),
    Duplicate(NodeIndex),
    /// The process is accepted by the nodes that answer, but not yet by most of the other nodes.
    Provisional,
    #[default]
    Accepted,
    Superseded(NodeIndex),
}

impl State {
    fn is_final(self) -> bool {
        matches!(self, State::Accepted | State::Superseded(_))
    }
}

impl NodeMap {
    /// Fences this process until the other nodes have accepted it. Must be called before the cores start.
    pub(crate) fn await_acceptance(&self) {
        if let Some(node) = self.other_nodes().next() {
            self.set_acceptance(&mut self.tally(), State::Awaits(node));
        }
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.is_refused() || self.awaits_raised_level()
    }

    /// Returns whether the replicas of `group` are fenced. The root group works at an old format level,
    /// because that group has to record the new level.
    pub(crate) fn is_fenced_in(&self, group: GroupId) -> bool {
        if group == GroupId::ROOT { self.is_refused() } else { self.is_fenced() }
    }

    /// Returns whether this process is fenced because the other nodes do not accept it.
    fn is_refused(&self) -> bool {
        self.acceptance.is_fenced.load(Ordering::Acquire)
    }

    /// Returns whether most of all other nodes have accepted this process, and not just most of the nodes
    /// that answer.
    pub(crate) fn is_accepted(&self) -> bool {
        self.tally().state == State::Accepted
    }

    /// Returns why this process is fenced, with advice for the operator, or `None` if there is no
    /// such advice.
    pub(crate) fn why_fenced(&self) -> Option<String> {
        let refusal = || if self.is_refused() { self.explain(self.tally().state) } else { None };
        self.why_level_is_not_raised().or_else(refusal)
    }

    /// Returns why this process has to stop, if another process has superseded it.
    pub fn why_superseded(&self) -> Option<String> {
        let state = self.tally().state;
        if matches!(state, State::Superseded(_)) { self.explain(state) } else { None }
    }

    /// Records another node's verdict on this process.
    pub(crate) fn note_verdict(&self, node: NodeIndex, verdict: Verdict, now: Instant) {
        let mut tally = self.tally();
        if verdict == Verdict::Superseded {
            return self.set_acceptance(&mut tally, State::Superseded(node));
        }
        let before = tally.verdicts.get(&node).map(|(verdict, _)| *verdict);
        // `Unconfirmed` only means that the other node reaches no process at this node's address. That adds
        // no information, so its earlier verdict stays.
        if verdict == Verdict::Unconfirmed && matches!(before, Some(Verdict::Accepted | Verdict::Duplicate)) {
            return;
        }
        tally.verdicts.insert(node, (verdict, now));
        drop(tally);
        if before != Some(verdict) {
            self.review_acceptance(now);
        }
    }

    /// Recounts the other nodes' verdicts on this process. Returns false once the process is accepted by most
    /// other nodes or superseded, because further recounts then change nothing.
    pub(crate) fn review_acceptance(&self, now: Instant) -> bool {
        let mut tally = self.tally();
        if !tally.state.is_final() {
            let state = self.count_verdicts(&tally, now);
            self.set_acceptance(&mut tally, state);
        }
        !tally.state.is_final()
    }

    fn count_verdicts(&self, tally: &Tally, now: Instant) -> State {
        let with = |wanted: Verdict| {
            let found = tally.verdicts.iter().filter(move |(_, (verdict, _))| *verdict == wanted);
            found.map(|(node, (_, at))| (*node, *at))
        };
        let accepting = with(Verdict::Accepted).count();
        if accepting * 2 > self.other_node_count() {
            return State::Accepted;
        }
        if let Some((node, _)) = with(Verdict::Duplicate).next() {
            return State::Duplicate(node);
        }
        let is_awaited = |node: &NodeIndex| {
            self.node(*node).state() == NodeState::Awaited && !tally.verdicts.contains_key(node)
        };
        if let State::Awaits(last) = tally.state
            && let Some(node) = self.other_nodes().skip_while(|node| *node < last).find(is_awaited)
        {
            return State::Awaits(node);
        }
        let mut unconfirmed = with(Verdict::Unconfirmed).filter(|(node, at)| {
            self.node(*node).state() == NodeState::Up || now.since(*at) < times::VERDICT_EXPIRES_AFTER
        });
        unconfirmed.nth(accepting).map_or(State::Provisional, |(node, _)| State::Unconfirmed(node))
    }

    fn set_acceptance(&self, tally: &mut Tally, state: State) {
        let before = std::mem::replace(&mut tally.state, state);
        let is_fenced = !matches!(state, State::Provisional | State::Accepted);
        self.acceptance.is_fenced.store(is_fenced, Ordering::Release);
        if std::mem::discriminant(&before) == std::mem::discriminant(&state) {
            return;
        }
        match (state, self.explain(state)) {
            (State::Duplicate(_) | State::Superseded(_), Some(reason)) => tracing::error!("{reason}"),
            // Being unconfirmed is normal for a moment, for example until a host name resolves to its new
            // address.
            (State::Unconfirmed(_), Some(reason)) => tracing::info!("{reason}"),
            (_, None) if matches!(before, State::Unconfirmed(_) | State::Duplicate(_)) => {
                tracing::info!("the other nodes no longer refuse this process");
            }
            _ => {}
        }
    }

    fn explain(&self, state: State) -> Option<String> {
        let own = &self.own_node().name;
        let name = |node| &self.node(node).name;
        Some(match state {
            State::Provisional | State::Accepted => return None,
            State::Awaits(node) => {
                // Names the first node that is not up, so that the readiness check names the same node later,
                // regardless of which node fails to answer first.
                let first = self.other_nodes().find(|other| self.node(*other).state() != NodeState::Up);
                format!("waiting for node {}", name(first.unwrap_or(node)))
            }
            State::Unconfirmed(node) => format!(
                "waiting for node {} to reach this process at {}. If this persists, check the configured \
                 address, and name resolution and the firewall on that node, or switch this machine off if \
                 it is a clone",
                name(node),
                self.own_node().location()
            ),
            State::Duplicate(node) => format!(
                "this process is refused as a clone: node {} reaches another process as {own}. If this machine is the copy, switch it off; \
                 if it is the real node, stop the other process and restart this one",
                name(node)
            ),
            State::Superseded(node) => format!(
                "this process is superseded: node {} has accepted another process as {own}. If that one is a clone, switch it off, \
                 and then start this node again",
                name(node)
            ),
        })
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.acceptance.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
