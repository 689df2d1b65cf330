//! Limits and timeouts of Raft replication, and the relations that must hold between them.

use buckets_ring::id::GroupId;
use std::time::Duration;

/// Largest payload of one entry, in bytes: room for several rows of the largest size.
pub const ENTRY_BYTES_MAX: usize = 4 << 20;
/// Longest key in a payload, in bytes.
pub const KEY_BYTES_MAX: usize = buckets_index::KEY_BYTES_MAX;
/// Longest value in a payload, in bytes.
pub const VALUE_BYTES_MAX: usize = buckets_index::VALUE_BYTES_MAX;
/// The maximum number of voters in a group. A partition's group has min(K + M, 2 M + 1) voters, where K and M
/// are the numbers of data and parity chunks, each at most 16.
pub(crate) const VOTERS_MAX: usize = 32;

/// The interval between two Raft ticks of every group. Missed ticks are skipped.
pub(crate) const TICK: Duration = Duration::from_millis(50);
/// Shortest election timeout, in ticks.
pub(crate) const ELECTION_TICKS_MIN: usize = 20;
/// Exclusive upper bound of the timeout of a first election, in ticks. After an inconclusive election, the
/// timeout may be up to `ELECTION_TICKS_MAX - ELECTION_TICKS_MIN` ticks longer.
pub(crate) const ELECTION_TICKS_MAX: usize = 28;
/// The shortest time without a leader after which an election begins.
pub(crate) const ELECTION_TIMEOUT_MIN: Duration = TICK.saturating_mul(ELECTION_TICKS_MIN as u32);
/// The longest time without a leader after which a first election begins. The timeout may be longer after an
/// inconclusive election.
pub(crate) const ELECTION_TIMEOUT_MAX: Duration = TICK.saturating_mul(ELECTION_TICKS_MAX as u32);
/// Ticks between two heartbeats.
pub(crate) const HEARTBEAT_TICKS: usize = 4;
/// The interval between two ticks of a core whose groups only exchange heartbeats.
pub(crate) const QUIET_TICK: Duration = TICK.saturating_mul(HEARTBEAT_TICKS as u32);
/// The most ticks that a follower makes up for after a `QUIET_TICK`, which an idle core may oversleep.
pub(crate) const SKIPPED_TICKS_MAX: usize = HEARTBEAT_TICKS + 2;
/// A follower that has not heard from its leader for more than this many ticks needs every tick.
pub(crate) const QUIET_SILENCE_TICKS_MAX: usize = 2 * HEARTBEAT_TICKS;
/// The maximum number of unacknowledged append messages to one follower.
pub(crate) const INFLIGHT_MESSAGES_MAX: usize = 256;
/// The maximum total size of the uncommitted entries of one leader, in bytes.
pub(crate) const UNCOMMITTED_BYTES_MAX: u64 = 64 << 20;
/// The maximum number of pending proposals of one group.
pub(crate) const PROPOSALS_MAX: usize = 4096;
/// A proposal that is not applied within this time fails, and the outcome of its log entry is unknown.
pub(crate) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// While writes are throttled so that a follower can catch up, a proposal that has been queued for this long
/// is refused.
pub(crate) const PACED_WAIT_MAX: Duration = Duration::from_secs(2);
/// The maximum number of reads on one core that may wait for a majority to confirm their leaders.
pub(crate) const READS_MAX: usize = 65_536;
/// A read fails if its leader is not confirmed within this time.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Requests to confirm a leader for reads are resent after this time.
pub(crate) const READ_RETRY: Duration = Duration::from_millis(100);
/// The maximum number of messages queued for one replica. Further messages are dropped.
pub(crate) const INBOX_MESSAGES_MAX: usize = 4096;
/// The limit on the total size of the committed entries that one replica has not applied yet, in bytes. Above
/// the limit, a follower accepts no more entries and a leader no more proposals.
pub(crate) const APPLY_BACKLOG_BYTES_MAX: usize = 64 << 20;
/// A snapshot that is being served is released if no page of it is requested for this long.
pub(crate) const SNAPSHOT_IDLE: Duration = Duration::from_secs(10);
/// How long a replica that just started campaigns without waiting for an election timeout.
pub(crate) const START_PERIOD: Duration = Duration::from_secs(5);
/// The interval between the election attempts of a replica that has just started.
pub(crate) const START_CAMPAIGN_EVERY: Duration = Duration::from_millis(20);
/// A replica that has just started waits `r` times this duration before its first campaign, where `r` is its
/// position in the list of preferred leaders.
pub(crate) const START_RANK_DELAY: Duration = Duration::from_millis(150);
/// How long to wait for voters to report their last log positions, for a read without a majority or for a
/// recovery.
pub(crate) const LOG_POSITION_TIMEOUT: Duration = Duration::from_millis(150);

const _: () = {
    assert!(ELECTION_TICKS_MIN > 2 * HEARTBEAT_TICKS, "one lost heartbeat must not start an election");
    assert!(
        QUIET_SILENCE_TICKS_MAX + SKIPPED_TICKS_MAX + 1 < ELECTION_TICKS_MIN,
        "an election timeout must not end while ticks are left out"
    );
    assert!(ELECTION_TICKS_MAX > ELECTION_TICKS_MIN + 4, "the timeouts of voters must differ");
    assert!(
        2 * PACED_WAIT_MAX.as_secs() < PROPOSE_TIMEOUT.as_secs(),
        "a leader steps down if an entry expires"
    );
    assert!(UNCOMMITTED_BYTES_MAX >= ENTRY_BYTES_MAX as u64);
};

/// Limits and timeouts that tests can change, and callbacks through which the caller describes its rows and
/// groups.
#[derive(Clone, Debug)]
pub struct Options {
    /// The maximum total size of the entries in one append message, in bytes. A larger entry is sent in a
    /// message of its own.
    pub message_bytes_max: u64,
    /// The number of rows that are applied before other tasks of the core may run. An entry is always applied
    /// as a whole.
    pub apply_slice_rows: usize,
    /// The target size of the rows in one snapshot page, in bytes. The last row of a page may exceed it.
    pub snapshot_page_bytes: usize,
    /// The maximum number of snapshots that one core serves at the same time. The limit applies separately to
    /// normal snapshots and to throttled snapshots for new members.
    pub snapshots_served_max: usize,
    /// The maximum number of snapshots that one core fetches at the same time. The limit applies separately
    /// to normal snapshots and to throttled snapshots for new members.
    pub snapshots_fetched_max: usize,
    /// An unanswered request for a snapshot page is resent after this time.
    pub snapshot_retry: Duration,
    /// How long a leader keeps the entries that an absent voter is missing. After that, the voter needs a
    /// snapshot.
    pub absence_max: Duration,
    /// How long a newly elected leader waits before it transfers leadership to the preferred voter.
    pub leader_return_after: Duration,
    /// Returns true if an entry that changes `row` makes no difference to readers. The rows before such an
    /// entry are as valid as the rows after it, so reads need not know whether the entry was committed.
    pub keeps_meaning: fn(row: &[u8]) -> bool,
    /// Returns true if a single authority numbers the eras (ranges of Raft terms) of `group`, and lets only
    /// the latest era write. In such a group, a replica may abandon one recovery for a later recovery that
    /// excludes some voters of the first.
    pub has_numbered_eras: fn(group: GroupId) -> bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            message_bytes_max: 1 << 20,
            apply_slice_rows: 64,
            snapshot_page_bytes: 512 << 10,
            snapshots_served_max: 8,
            snapshots_fetched_max: 2,
            snapshot_retry: Duration::from_millis(300),
            absence_max: Duration::from_secs(600),
            leader_return_after: Duration::from_secs(5),
            keeps_meaning: |_| false,
            has_numbered_eras: |_| false,
        }
    }
}
