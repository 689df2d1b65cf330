//! A replica is *quiet* while its group only exchanges heartbeats. A core whose replicas are all quiet wakes
//! up once per heartbeat interval instead of once per tick, and then makes up for the ticks that it left out.
//!
//! What must hold:
//! - A quiet leader sends heartbeats as often as any other leader.
//! - A follower stops being quiet well before its election timeout, so its election begins on time.

use super::Replica;
use crate::limits::{HEARTBEAT_TICKS, QUIET_SILENCE_TICKS_MAX, SKIPPED_TICKS_MAX, TICK};
use crate::status::RowsState;
use buckets_env::Instant;
use std::time::Duration;

/// Returns the number of whole ticks in `time`.
fn ticks_in(time: Duration) -> usize {
    usize::try_from(time.as_nanos() / TICK.as_nanos()).unwrap_or(usize::MAX)
}

impl Replica {
    /// Whether the replica needs no tick before the next heartbeat is due. The commit index is stored only a
    /// second after the last entry, so a group with regular writes is never quiet.
    pub(crate) fn is_quiet(&self) -> bool {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        let is_settled = self.store.hard_state().commit >= last
            && self.applied().index >= last
            && self.proposals.len() == 0
            && self.rows.state() == RowsState::Whole
            && !self.is_inactive();
        if !is_settled {
            return false;
        }
        if !self.leads() {
            return raft.leader_id != 0 && raft.election_elapsed <= QUIET_SILENCE_TICKS_MAX;
        }
        let stays_leader =
            self.leadership.rank == 0 && raft.lead_transferee.is_none() && !self.should_not_lead();
        stays_leader && raft.prs().iter().all(|(_, progress)| progress.matched >= last)
    }

    /// Makes up for the ticks that a quiet core has left out since `last_tick`, except for the tick that is
    /// due `now`.
    pub(crate) fn make_up_ticks(&mut self, last_tick: Instant, now: Instant) {
        if self.leads() {
            // Further ticks would only send a second heartbeat together with the first.
            for _ in 1..ticks_in(now.since(last_tick)).min(HEARTBEAT_TICKS) {
                self.tick(now);
            }
        } else if self.node.raft.leader_id != 0 {
            // A message from the leader may have restarted the election timer since `last_tick`. The limit
            // keeps a follower whose process was paused from starting an election before it reads messages.
            let silent = ticks_in(now.since(self.elections.heard_leader_at));
            let elapsed = self.node.raft.election_elapsed;
            self.node.raft.election_elapsed = silent.clamp(elapsed, elapsed + SKIPPED_TICKS_MAX);
        }
    }
}
