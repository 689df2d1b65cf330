//! Decides when a voter stands for election.

use super::Replica;
use crate::limits::{ELECTION_TICKS_MAX, ELECTION_TICKS_MIN, START_PERIOD, START_RANK_DELAY};
use crate::status::RowsState;
use buckets_env::Instant;
use raft::StateRole;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) struct Elections {
    /// The number of elections that this voter has started because its election timeout expired.
    pub(super) count: u64,
    /// The value of `count` when this replica last knew a leader.
    count_with_leader: u64,
    /// When this replica started, entered a new era (range of Raft terms), or began to vote after the other
    /// voters had reported their founding stages.
    pub(super) started: Instant,
    /// Whether this replica has known a leader at any time since `started`.
    pub(super) has_had_leader: bool,
    /// Set when the replica starts to vote, and then reported through [`super::Effects::has_started`].
    pub(super) has_started: bool,
    /// When a message from the leader last restarted the election timer.
    pub(super) heard_leader_at: Instant,
}

impl Elections {
    pub(super) fn new(started: Instant) -> Elections {
        Elections {
            count: 0,
            count_with_leader: 0,
            started,
            has_had_leader: false,
            has_started: false,
            heard_leader_at: started,
        }
    }
}

impl Replica {
    /// Sets the election timeout from the replica's rank in the leader preference and from its seed. Raft
    /// would otherwise use the operating system's randomness.
    pub(super) fn set_election_timeout(&mut self) {
        let min = ELECTION_TICKS_MIN;
        let max = ELECTION_TICKS_MAX;
        // Each rank in the leader preference adds one tick to the timeout, up to a limit, so the preferred
        // leader has the shortest timeout. If several voters stood for election at once, the vote might be
        // split, and the group would wait for another timeout.
        let delay = self.leadership.election_rank(self.should_not_lead()).min(max - min - 1);
        let elections = &mut self.elections;
        if self.node.raft.leader_id != 0 {
            elections.count_with_leader = elections.count;
        }
        // After an inconclusive election, a random delay is added to the timeout.
        let random_delay = if elections.count > elections.count_with_leader {
            let draw = [self.node.raft.term.to_le_bytes(), elections.count.to_le_bytes()].concat();
            xxh3_64_with_seed(&draw, self.seed) as usize % (max - min)
        } else {
            0
        };
        self.node.raft.set_randomized_election_timeout(min + delay + random_delay);
    }

    /// Makes a non-voter forget its leader after an election timeout without messages. Raft forgets a leader
    /// only when it starts an election, so a non-voter would report a lost leader forever. That would block
    /// recovery, which starts only if the replica knows no leader.
    pub(super) fn forget_silent_leader(&mut self) {
        if !self.leads() && !self.node.raft.promotable() && self.node.raft.pass_election_timeout() {
            self.node.raft.leader_id = 0;
        }
    }

    /// Whether the group has at most one voter, counting outgoing voters.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.state.members.borrow().all_voters().nth(1).is_none()
    }

    /// Whether this voter may stand for election. There are two restrictions:
    /// - A sole voter must wait until its whole log is durable, because Raft elects it immediately and
    ///   assumes that the log is durable.
    /// - A voter without an entry of its current era (range of terms) may be missing entries that were
    ///   committed in earlier eras, so it may stand only if its log is the newest.
    pub(super) fn can_stand(&self) -> bool {
        let log = &self.node.raft.raft_log;
        let is_durable = log.persisted == log.last_index() || !self.is_sole_voter();
        is_durable && (self.knows_its_era() || self.founding.is_newest() || self.is_sole_voter())
    }

    /// Stands for election if no leader is known and this voter has waited for the delay that its rank
    /// requires. Called shortly after the replica starts, to avoid waiting for a full election timeout.
    pub(crate) fn campaign_at_start(&mut self, now: Instant) {
        self.request_stages(now);
        let waited = now.since(self.elections.started);
        let rank = u32::try_from(self.leadership.rank).unwrap_or(u32::MAX);
        let is_allowed = !self.is_inactive() && self.can_stand();
        let raft = &self.node.raft;
        let is_idle =
            matches!(raft.state, StateRole::Follower | StateRole::PreCandidate) && raft.promotable();
        if raft.leader_id == 0
            && is_idle
            && is_allowed
            && waited >= START_RANK_DELAY * rank
            && self.rows.state() == RowsState::Whole
        {
            let _ = self.node.campaign();
            self.set_election_timeout();
        }
    }

    /// Whether the host should still call [`Replica::campaign_at_start`]. Returns false once any leader has
    /// been known, because another voter may then be standing for election already, and a split vote would
    /// cost the group another timeout.
    pub(crate) fn is_starting(&self, now: Instant) -> bool {
        self.node.raft.leader_id == 0
            && !self.elections.has_had_leader
            && now.since(self.elections.started) < START_PERIOD
    }
}
