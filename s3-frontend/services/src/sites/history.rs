//! Detects that a site has gone back in time, because it was restored from a backup. This module does no I/O.
//!
//! The *history* of a site is a list of *marks*, like the timelines of PostgreSQL. Each process adds a mark
//! before it talks to another site, and the other sites remember the marks. A restored site is missing the
//! marks that were added after its backup, and cannot recreate them. A false alarm, caused for example by a
//! very late greeting, is handled like a real restore: the site catches up through a comparison.
//!
//! What must hold:
//! - A message is served only if the receiving site has recorded a mark that was added after the sending
//!   process started, and the sending site has recorded a mark that was added after the receiving process
//!   started. The exceptions are the kinds of messages that carry no marks (`Flow::Unmarked`).
//! - The write that records the new marks of a restored site also records that the site was restored.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Number of its own history marks that a site keeps. If it adds more than this while another site is
/// unreachable, it appears to that site to have been restored from a backup.
const OWN_MARKS_MAX: usize = 200;
/// Number of another site's history marks that are remembered. All but the last are needed only for messages
/// that are still in flight.
const PEER_MARKS_MAX: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mark {
    /// The sequence number of the mark, starting at 1.
    pub(super) number: u64,
    /// The random id of the process that added the mark.
    pub(super) process: u64,
    pub(super) unix_ms: u64,
}

/// One site's conclusion about whether another site was restored from a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Verdict {
    #[default]
    Current,
    /// The site was restored from a backup, and has not yet received everything that it lost.
    CatchingUp,
    /// The site was restored from a backup that is older than the oldest removals that are still remembered.
    /// Such a site could bring removed data back, so no data is exchanged with it.
    TooOld,
}

/// The message that two sites exchange whenever one of them has a new history mark.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Greeting {
    pub(super) marks: Vec<Mark>,
    /// The sender's format level.
    pub(super) level: u16,
    /// An age in milliseconds: the sender has all of the receiver's changes that are older than this.
    pub(super) lacks_ms: u64,
    /// The sender's value of [`Ours::has_settings`] for the receiver.
    pub(super) has_settings: bool,
    /// The sender's verdict on the receiver's history. It is valid only in a response, because only then does
    /// it reflect the marks in the request.
    pub(super) verdict: Verdict,
    /// The names of the sender's other sites, keyed by site number.
    pub(super) sites: BTreeMap<u8, String>,
}

/// This site's knowledge of another site's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Theirs {
    pub(super) marks: Vec<Mark>,
    pub(super) verdict: Verdict,
    /// How many times the other site was restored from a backup.
    pub(super) restores: u64,
    /// After its latest restore, the other site may be missing the changes from this time on.
    pub(super) lacks_since_unix_ms: u64,
    /// Whether the comparison that resends the missing changes to the restored site has been scheduled.
    pub(super) is_comparison_wanted: bool,
    /// The value of [`Ours::has_settings`] that the other site last reported.
    pub(super) has_settings: bool,
    /// The format level that the other site last reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) level: Option<u16>,
}

/// Another site's assessment of this site's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Ours {
    pub(super) verdict: Verdict,
    /// The number of this site's latest mark for which the other site has returned a verdict.
    pub(super) answered: u64,
    /// The time of this site's earliest start that the other site has not confirmed as current. Everything
    /// that clients wrote after a restore is later than this.
    pub(super) doubted_since_unix_ms: Option<u64>,
    /// Whether this site, while catching up after a restore, has merged the other site's buckets and
    /// identities. Cleared whenever a process starts, and when the other site's verdict is `Current`.
    pub(super) has_settings: bool,
    /// The names of the sites in [`Greeting::sites`] that this site has forgotten because it was restored
    /// from a backup.
    pub(super) unknown_sites: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Peer {
    pub(super) theirs: Theirs,
    pub(super) ours: Ours,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct History {
    /// The id of the group of sites. An older release leaves this record behind when it leaves a group, so a
    /// record with another id than the current group's is ignored.
    pub(super) group: String,
    /// This site's marks, oldest first.
    pub(super) marks: Vec<Mark>,
    /// A process whose first mark has at most this number is confirmed not to have started from a backup.
    pub(super) confirmed: u64,
    pub(super) peers: BTreeMap<u8, Peer>,
    /// Whether this site was restored from a backup, and has not yet verified that all its tiered bodies
    /// still exist.
    pub(super) doubts_tiers: bool,
    /// A sample of the objects that need an operator's attention after a restore.
    pub(super) named_objects: Vec<String>,
}

fn last_of(marks: &[Mark], count: usize) -> Vec<Mark> {
    marks[marks.len().saturating_sub(count)..].to_vec()
}

impl Theirs {
    /// Updates the other site's history from its greeting. This site has forgotten the removals before
    /// `forgotten_unix_ms`.
    pub(super) fn learn(&mut self, greeting: &Greeting, now_unix_ms: u64, forgotten_unix_ms: u64) {
        let goes_on = self.marks.last().is_none_or(|last| greeting.marks.contains(last));
        if !goes_on {
            if greeting.marks.last().is_none_or(|last| self.marks.contains(last)) {
                // Ignore this greeting, because a later one has already arrived.
                return;
            }
            self.restores += 1;
            self.lacks_since_unix_ms = now_unix_ms.saturating_sub(greeting.lacks_ms);
            self.is_comparison_wanted = false;
            let is_too_old = self.lacks_since_unix_ms < forgotten_unix_ms;
            self.verdict = if is_too_old { Verdict::TooOld } else { Verdict::CatchingUp };
        }
        self.marks = last_of(&greeting.marks, PEER_MARKS_MAX);
        self.has_settings = greeting.has_settings;
        self.level = Some(greeting.level);
    }
}

impl History {
    pub(super) fn peer(&self, site: u8) -> Peer {
        self.peers.get(&site).cloned().unwrap_or_default()
    }

    pub(super) fn peer_mut(&mut self, site: u8) -> &mut Peer {
        self.peers.entry(site).or_default()
    }

    pub(super) fn last_number(&self) -> u64 {
        self.marks.last().map_or(0, |mark| mark.number)
    }

    pub(super) fn add_mark(&mut self, process: u64, unix_ms: u64) {
        self.marks.push(Mark { number: self.last_number() + 1, process, unix_ms });
        self.marks = last_of(&self.marks, OWN_MARKS_MAX);
    }

    /// Adds the first mark of a process, unless another core of that process has already added it.
    pub(super) fn add_start(&mut self, process: u64, started_unix_ms: u64, now_unix_ms: u64) {
        if self.marks.iter().any(|mark| mark.process == process) {
            return;
        }
        self.add_mark(process, now_unix_ms);
        for Peer { ours, .. } in self.peers.values_mut() {
            ours.has_settings = false;
            let since = ours.doubted_since_unix_ms.get_or_insert(started_unix_ms);
            *since = started_unix_ms.min(*since);
        }
    }

    /// Records the verdict that `site` has returned for this site's marks up to `number`.
    pub(super) fn note_verdict(&mut self, site: u8, number: u64, verdict: Verdict) {
        let is_last = number == self.last_number();
        self.doubts_tiers |= verdict != Verdict::Current;
        let ours = &mut self.peer_mut(site).ours;
        ours.verdict = verdict;
        ours.answered = ours.answered.max(number);
        if verdict == Verdict::Current {
            ours.has_settings = false;
            if is_last {
                ours.doubted_since_unix_ms = None;
            }
        }
    }

    /// Whether the latest verdict of any other site on this site's history is `verdict`.
    pub(super) fn is_found(&self, verdict: Verdict) -> bool {
        self.peers.values().any(|peer| peer.ours.verdict == verdict)
    }

    /// Whether this site is known to have been restored from a backup, and has not caught up.
    pub(super) fn went_back(&self) -> bool {
        self.is_found(Verdict::CatchingUp) || self.is_found(Verdict::TooOld)
    }

    /// Returns a time at or before which this site began to serve requests after it was restored from a
    /// backup.
    pub(super) fn restored_unix_ms(&self) -> u64 {
        let doubting = self.peers.values().filter(|peer| peer.ours.verdict != Verdict::Current);
        doubting.filter_map(|peer| peer.ours.doubted_since_unix_ms).min().unwrap_or(0)
    }

    /// Whether this site may send its data to `site`. Two sites that were both restored may send to each
    /// other, because they would otherwise wait forever.
    pub(super) fn may_give(&self, site: u8) -> bool {
        match self.peer(site).theirs.verdict {
            Verdict::Current => !self.went_back(),
            Verdict::CatchingUp => !self.is_found(Verdict::TooOld),
            Verdict::TooOld => false,
        }
    }

    /// Whether this site may accept data from `site`.
    pub(super) fn may_take(&self, site: u8) -> bool {
        let Peer { theirs, ours } = self.peer(site);
        match theirs.verdict {
            Verdict::Current => true,
            Verdict::CatchingUp => ours.verdict == Verdict::CatchingUp,
            Verdict::TooOld => false,
        }
    }
}
