//! Tracks which process this node accepts as each other node, and which processes it has refused. A *probe*
//! asks which process answers at a node's address. [`crate::net::process_gate`] performs the probes.
//!
//! What must hold:
//! - Only a process that has answered at the address of the node is accepted.
//! - There is one probe of a node at a time, so the late answer of a process that has exited cannot supersede
//!   its successor.
//! - A process counts as a duplicate only if a probe that began after the process was first seen is answered
//!   by a different process. So a restarted process is never a duplicate, because its predecessor no longer
//!   answers.
//! - Nothing is stored on disk, and each start has a new id. So a restart clears every mistaken refusal.

use crate::times;
use buckets_env::Instant;
use buckets_peer::{PeerProcess, Permit, StartId, Verdict};
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The maximum length of two lists that are kept for each node: its superseded processes, and its processes
/// that wait to be accepted.
const REMEMBERED_MAX: usize = 256;

/// The processes of one other node.
#[derive(Default)]
pub(crate) struct Processes {
    accepted: Option<(Answer, Permit)>,
    superseded: VecDeque<StartId>,
    candidates: VecDeque<Candidate>,
    is_probing: bool,
    /// The start time of the last finished probe.
    probed_at: Option<Instant>,
}

/// A process that has answered at an address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) start: Option<StartId>,
    pub(crate) address: SocketAddr,
}

/// A process that is not accepted.
struct Candidate {
    start: Option<StartId>,
    ip: Option<IpAddr>,
    first_seen: Instant,
    last_seen: Instant,
    duplicate_since: Option<Instant>,
}

impl Processes {
    pub(crate) fn accepted(&self) -> Option<Answer> {
        self.accepted.as_ref().map(|(answer, _)| *answer)
    }

    /// Returns the verdict on a process that is already accepted or superseded, and so needs no probe.
    pub(crate) fn known(&self, start: Option<StartId>) -> Option<(Verdict, Permit)> {
        if let Some((accepted, permit)) = &self.accepted
            && accepted.start == start
        {
            return Some((Verdict::Accepted, permit.clone()));
        }
        self.superseded.contains(&start?).then(|| (Verdict::Superseded, Permit::default()))
    }

    /// The verdict on a process that is not [known](Processes::known).
    pub(crate) fn refusal(&self, start: Option<StartId>) -> Verdict {
        let is_duplicate = |other: &Candidate| other.start == start && other.duplicate_since.is_some();
        if self.candidates.iter().any(is_duplicate) { Verdict::Duplicate } else { Verdict::Unconfirmed }
    }

    /// Records a handshake with a process. `address` is the address of the process's node.
    pub(crate) fn note_seen(&mut self, process: PeerProcess, address: Option<SocketAddr>, now: Instant) {
        let PeerProcess { start, ip, is_incoming, .. } = process;
        if let Some(address) = address
            && !is_incoming
            && self.accepted.is_none()
            && !self.is_probing
        {
            // No process is accepted yet, so none would be superseded, and this outgoing connection is as
            // good as a probe.
            self.accept(Answer { start, address });
        }
        if self.known(start).is_some() {
            return;
        }
        self.candidates.retain(|other| now.since(other.last_seen) < times::CLONE_FORGOTTEN_AFTER);
        match self.candidates.iter_mut().find(|other| other.start == start) {
            Some(candidate) => candidate.last_seen = now,
            None => remember(
                &mut self.candidates,
                Candidate { start, ip, first_seen: now, last_seen: now, duplicate_since: None },
            ),
        }
    }

    /// Returns the most recent time at which a process was seen that still waits to be accepted and is not
    /// known to be a duplicate.
    pub(crate) fn unconfirmed_seen_at(&self) -> Option<Instant> {
        let unconfirmed = self.candidates.iter().filter(|candidate| candidate.duplicate_since.is_none());
        unconfirmed.map(|candidate| candidate.last_seen).max()
    }

    pub(crate) fn was_probed_since(&self, time: Instant) -> bool {
        self.probed_at >= Some(time)
    }

    /// Marks a probe as started. Returns false if a probe is already in progress.
    pub(crate) fn begin_probe(&mut self) -> bool {
        !std::mem::replace(&mut self.is_probing, true)
    }

    pub(crate) fn end_probe(&mut self, answer: Option<Answer>, began: Instant, now: Instant) {
        self.is_probing = false;
        self.probed_at = Some(began);
        let Some(answer) = answer else { return };
        if answer.start.is_some_and(|start| self.superseded.contains(&start)) {
            return;
        }
        self.accept(answer);
        for candidate in self.candidates.iter_mut().filter(|candidate| candidate.first_seen <= began) {
            candidate.duplicate_since.get_or_insert(now);
        }
    }

    fn accept(&mut self, answer: Answer) {
        let permit = match self.accepted.take() {
            Some((former, permit)) if former.start == answer.start => permit,
            Some((former, permit)) => {
                permit.revoke();
                if let Some(start) = former.start {
                    remember(&mut self.superseded, start);
                }
                Permit::default()
            }
            None => Permit::default(),
        };
        self.accepted = Some((answer, permit));
        self.candidates.retain(|candidate| candidate.start != answer.start);
    }

    /// Returns the IP address of a duplicate process that keeps connecting, and for how long it has been
    /// connecting.
    pub(crate) fn running_clone(&self, now: Instant) -> Option<(Option<IpAddr>, Duration)> {
        let clone = self.candidates.iter().find(|candidate| {
            candidate.duplicate_since.is_some_and(|since| candidate.last_seen > since)
                && now.since(candidate.last_seen) < times::CLONE_FORGOTTEN_AFTER
        })?;
        Some((clone.ip, now.since(clone.first_seen)))
    }
}

fn remember<T>(list: &mut VecDeque<T>, item: T) {
    list.push_front(item);
    list.truncate(REMEMBERED_MAX);
}
