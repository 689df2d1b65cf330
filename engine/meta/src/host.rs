//! Drives the Raft replicas of one core.
//!
//! What must hold:
//! - One task drives all replicas. It collects all pending input of a replica (messages, proposals, flushes)
//!   and then runs Raft once, so that the work is batched.
//! - Ticks are at least [`TICK`] apart, and missed ticks are skipped. A core without replicas stops ticking
//!   once no served snapshots or reads remain. On an idle core, ticks may be about a second late, but only if
//!   each of its replicas leads a group without other members. While all its groups only exchange heartbeats,
//!   a core ticks once per [`QUIET_TICK`].
//! - Every queue has a limit. Messages over the limit are dropped, and their senders resend them.

mod flush_queue;
mod quorum_loss;
mod read_index;
mod recovery;
mod snapshot;

use crate::error::{AddReplicaError, AddReplicaErrorKind, ProposeError};
use crate::limits::{INBOX_MESSAGES_MAX, Options, PROPOSE_TIMEOUT, QUIET_TICK, START_CAMPAIGN_EVERY, TICK};
use crate::members::Members;
use crate::message::{GroupBody, GroupMessage, RaftMessage};
use crate::payload;
use crate::replica::{CoreContext, Effects, OLD_COPY, Proposal, Replica};
use crate::status::{GroupStatus, LeaderChange, MembersState, ReplicaFailure};
use crate::sums::{SumChange, SumsInProgress};
use crate::terms::{UNKNOWN, VoterTerms};
use crate::view::{RowsId, View};
use buckets_disk::ReplicaStore;
use buckets_env::{Env, NotifyAll};
use buckets_index::{Index, Position, WriteBatch};
use buckets_ring::id::{DiskUuid, GroupId};
use bytes::Bytes;
use flush_queue::FlushQueue;
use futures::channel::oneshot;
use quorum_loss::LogPositionRounds;
use read_index::Reads;
pub use recovery::Recovery;
use snapshot::Snapshots;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Carries messages to replicas on other cores and nodes.
pub trait Transport {
    /// Sends without waiting. Messages may be lost, delayed, repeated and reordered.
    fn send(&self, message: GroupMessage);

    /// Returns the number of the remote process that owns `disk`, or `None` if the disk belongs to this
    /// process or is unknown.
    fn process_of(&self, disk: DiskUuid) -> Option<u64>;
}

/// Drives all Raft replicas of one core. Clones share the same state.
#[derive(Clone)]
pub struct GroupHost {
    core: Rc<Core>,
}

type LeaderWatcher = Rc<dyn Fn(LeaderChange)>;
type FailureWatcher = Rc<dyn Fn(ReplicaFailure)>;
type RowsPause = Rc<dyn Fn(GroupId, u64) -> Option<Duration>>;

type ReplicaKey = (GroupId, DiskUuid);
type Replicas = BTreeMap<ReplicaKey, Rc<ReplicaHandle>>;

/// A replica and its pending input.
struct ReplicaHandle {
    key: ReplicaKey,
    replica: RefCell<Replica>,
    inbox: RefCell<VecDeque<(DiskUuid, RaftMessage)>>,
    /// Whether the replica is queued in [`Core::due`].
    is_due: Cell<bool>,
    is_removed: Cell<bool>,
    flushes: FlushQueue,
    /// The number of the last flush that is known to be durable ([`Effects::flushes`]).
    flushed: Cell<u64>,
    /// Whether a task is already waiting for the replica's index to accept changes again.
    is_stalled: Cell<bool>,
    /// The term that was last published for this replica in [`VoterTerms`].
    term: Cell<u64>,
}

struct Core {
    env: Env,
    options: Rc<Options>,
    context: RefCell<CoreContext>,
    transport: Rc<dyn Transport>,
    terms: Arc<VoterTerms>,
    replicas: RefCell<Replicas>,
    /// Replicas that have pending work.
    due: RefCell<VecDeque<Rc<ReplicaHandle>>>,
    due_added: NotifyAll,
    /// Notified when a replica is added or starts to vote.
    replica_started: NotifyAll,
    /// Whether ticks are being left out, because all replicas are quiet ([`Replica::is_quiet`]).
    skips_ticks: Cell<bool>,
    /// Notified when a replica stops being quiet while ticks are being left out.
    quiet_ended: NotifyAll,
    leader_watchers: RefCell<Vec<LeaderWatcher>>,
    failure_watcher: RefCell<Option<FailureWatcher>>,
    rows_pause: RefCell<Option<RowsPause>>,
    snapshots: Snapshots,
    log_positions: LogPositionRounds,
    reads: Reads,
}

impl GroupHost {
    /// Creates a host without replicas, for one core. `terms` is shared by all cores of the process. Call
    /// [`GroupHost::run`] once.
    pub fn new(
        env: Env,
        options: Options,
        transport: Rc<dyn Transport>,
        terms: Arc<VoterTerms>,
    ) -> GroupHost {
        let options = Rc::new(options);
        let context = CoreContext {
            options: options.clone(),
            is_draining: Rc::new(|| false),
            is_away: Rc::new(|_| false),
            on_change: None,
            next_transfer_at: Rc::new(Cell::new(env.now())),
            last_rows_id: Rc::default(),
        };
        let reads = Reads::new(env.random_u64());
        GroupHost {
            core: Rc::new(Core {
                env,
                options,
                context: RefCell::new(context),
                transport,
                terms,
                replicas: RefCell::default(),
                due: RefCell::default(),
                due_added: NotifyAll::default(),
                replica_started: NotifyAll::default(),
                skips_ticks: Cell::new(false),
                quiet_ended: NotifyAll::default(),
                leader_watchers: RefCell::default(),
                failure_watcher: RefCell::default(),
                rows_pause: RefCell::default(),
                snapshots: Snapshots::default(),
                log_positions: LogPositionRounds::default(),
                reads,
            }),
        }
    }

    /// Starts the tasks that drive the replicas. The tasks run until the core shuts down.
    pub fn run(&self) {
        let env = &self.core.env;
        // Every write waits for the driver task several times, so that task gets long time slices.
        let core = self.core.clone();
        env.spawn_as("Raft", async move { core.env.with_long_slices(core.clone().drive_all()).await });
        // The tick task gets long time slices: leaders send heartbeats every few ticks, so late ticks cause
        // elections.
        let core = self.core.clone();
        env.spawn_as("Raft", async move { core.env.with_long_slices(core.clone().tick_all()).await });
        env.spawn_as("Raft", Core::campaign_all(self.core.clone()));
        env.spawn_as("Raft", Core::confirm_reads(self.core.clone()));
    }

    /// Adds a replica that [`crate::bootstrap`] or [`crate::prepare`] initialised. For `preference` see [`GroupHost::prefer`].
    /// The disk of the replica may belong to another core.
    pub async fn add_replica(
        &self,
        store: ReplicaStore,
        preference: &[DiskUuid],
    ) -> Result<(), AddReplicaError> {
        let core = &self.core;
        let group = store.group();
        let disk = store.disk();
        let key = (group, disk);
        let refused = |kind| AddReplicaError { group, disk, kind };
        // If the replica was removed earlier, the end of its log may not be durable yet, so wait until it is.
        store.all_durable().await.map_err(|error| refused(error.into()))?;
        if core.replicas.borrow().contains_key(&key) {
            return Err(refused(AddReplicaErrorKind::Present));
        }
        if store.damaged() {
            return Err(refused(AddReplicaErrorKind::Damaged));
        }
        if store.conf().is_empty() {
            return Err(refused(AddReplicaErrorKind::Uninitialised));
        }
        let members = Members::decode(&store.conf()).map_err(|error| refused(error.into()))?;
        let context = core.context.borrow().clone();
        let seed = core.env.random_u64();
        let now = core.env.now();
        let replica = Replica::new(context, disk, store, members, preference.to_vec(), seed, now)
            .map_err(|what| refused(AddReplicaErrorKind::Unreadable(what)))?;
        let handle = Rc::new(ReplicaHandle {
            key,
            replica: RefCell::new(replica),
            inbox: RefCell::default(),
            is_due: Cell::new(false),
            is_removed: Cell::new(false),
            flushes: FlushQueue::default(),
            flushed: Cell::new(0),
            is_stalled: Cell::new(false),
            term: Cell::new(UNKNOWN),
        });
        core.replicas.borrow_mut().insert(key, handle.clone());
        core.env.spawn_as("Raft", core.clone().follow_flushes(handle.clone()));
        handle.replica.borrow_mut().campaign_at_start(core.env.now());
        core.mark_due(&handle);
        core.replica_started.notify();
        Ok(())
    }

    /// Removes a replica, and returns once this host has stopped writing to the replica's store. The store
    /// may be deleted only if the group's leader afterwards confirms that the disk is not a member
    /// ([`GroupHost::is_member`]). Otherwise the replica has to be added again.
    pub async fn remove_replica(&self, group: GroupId, disk: DiskUuid) {
        let core = &self.core;
        let key = (group, disk);
        if let Some(handle) = core.replica(key) {
            core.remove(&handle);
        }
        while core.snapshots.is_fetching_for(key) {
            core.env.sleep(TICK).await;
        }
    }

    /// Whether the replica is on this core.
    pub fn has_replica(&self, group: GroupId, disk: DiskUuid) -> bool {
        self.core.replica((group, disk)).is_some()
    }

    /// Whether any replica is on this core.
    pub fn has_replicas(&self) -> bool {
        !self.core.replicas.borrow().is_empty()
    }

    /// The groups with a replica on this core, in ascending order.
    pub fn groups(&self) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> = self.core.replicas.borrow().keys().map(|(group, _)| *group).collect();
        groups.dedup();
        groups
    }

    /// Sets the order in which the group's voters are preferred as leader. Does not change the members.
    /// `preference` must be the same on all cores, except briefly after a change.
    pub fn prefer(&self, group: GroupId, preference: &[DiskUuid]) {
        for handle in self.core.replicas_of(group) {
            handle.replica.borrow_mut().prefer(preference.to_vec());
        }
    }

    /// Delivers an incoming message to a replica on this core.
    pub fn deliver(&self, message: GroupMessage) {
        self.core.deliver(message);
    }

    /// Writes `batch` through the group's leader, which must be on this core and in `term`. Returns once the entry is committed and applied
    /// here.
    pub async fn propose(
        &self,
        group: GroupId,
        term: u64,
        batch: &WriteBatch,
    ) -> Result<Position, ProposeError> {
        self.propose_with_sums(group, term, batch, None).await
    }

    /// Like [`GroupHost::propose`], but the entry also applies `sums`, which are increments to counter rows
    /// such as a bucket's usage.
    pub async fn propose_with_sums(
        &self,
        group: GroupId,
        term: u64,
        batch: &WriteBatch,
        sums: impl IntoIterator<Item = SumChange>,
    ) -> Result<Position, ProposeError> {
        let core = &self.core;
        let sums = Vec::from_iter(sums);
        let payload = payload::encode(batch, sums.iter().map(SumChange::row));
        let payload = payload.map_err(|_| ProposeError::TooLarge)?;
        let leader = core
            .leading_replica(group)
            .ok_or_else(|| ProposeError::NotLeader { leader: core.leader(group) })?;
        // A leader is read-only while damaged tables keep its index from being compacted. Such a leader still
        // accepts an empty entry, which adds no table to the index, because a new leader may need an empty
        // entry before it serves reads.
        if leader.replica.borrow().is_read_only() && !(batch.is_empty() && sums.is_empty()) {
            return Err(ProposeError::Overloaded);
        }
        let (answer, outcome) = oneshot::channel();
        let deadline = core.env.now().after(PROPOSE_TIMEOUT);
        leader.replica.borrow_mut().propose(Proposal { payload, sums, term, deadline, answer });
        core.mark_due(&leader);
        // A replica answers its proposals before it is removed, so the channel is not expected to close
        // without a result.
        outcome.await.unwrap_or(Err(ProposeError::Unknown))
    }

    /// Whether the group has a single voter, on this core, whose log has been waiting for free disk space for
    /// at least two seconds.
    pub fn is_out_of_space(&self, group: GroupId) -> bool {
        let replicas = self.core.replicas.borrow();
        let now = self.core.env.now();
        of_group(&replicas, group).any(|handle| handle.replica.borrow().is_out_of_space(now))
    }

    /// Returns the disk whose flush was the last one that the recently committed `entry` had to wait for.
    /// Returns `None` if the group's leader is not on this core, if `entry` is from another term, or if the
    /// leader has no record of that flush.
    pub fn last_flush(&self, group: GroupId, entry: Position) -> Option<DiskUuid> {
        self.core.leading_replica(group)?.replica.borrow().last_flush(entry)
    }

    /// Returns the term of the group's leader, if the leader is on this core and has applied everything that
    /// was committed before its term.
    pub fn leader_term(&self, group: GroupId) -> Option<u64> {
        self.core.leading_replica(group)?.replica.borrow().leader_term()
    }

    /// Returns the term of the group's leader and a view of the rows that the leader has applied. Use it to
    /// prepare a change that is then passed to [`GroupHost::propose`] with that term. Do not use it to answer
    /// reads, which need [`GroupHost::read_barrier`].
    pub fn leader_view(&self, group: GroupId) -> Option<(u64, View)> {
        let leader = self.core.leading_replica(group)?;
        let replica = leader.replica.borrow();
        Some((replica.leader_term()?, replica.view()))
    }

    /// Begins an update of a counter row, such as a bucket's usage. Returns `None` if the leader of `term` is
    /// not on this core.
    pub fn begin_sums(&self, group: GroupId, term: u64, row: Bytes) -> Option<SumsInProgress> {
        let leader = self.core.leading_replica(group)?;
        let mut replica = leader.replica.borrow_mut();
        (replica.leader_term() == Some(term)).then(|| replica.begin_sums(term, row))
    }

    /// Returns a view of the rows of one replica on this core, regardless of its role. The view may be stale,
    /// so use it for checks and not to answer reads.
    pub fn replica_view(&self, group: GroupId, disk: DiskUuid) -> Option<View> {
        let handle = self.core.replica((group, disk))?;
        let view = handle.replica.borrow().view();
        Some(view)
    }

    /// The group's leader, as far as the replicas of this core know.
    pub fn leader(&self, group: GroupId) -> Option<DiskUuid> {
        self.core.leader(group)
    }

    /// The state of a group's replicas on this core.
    pub fn status(&self, group: GroupId) -> Vec<GroupStatus> {
        self.core.replicas_of(group).iter().map(|handle| handle.replica.borrow().status()).collect()
    }

    /// The state of all replicas on this core.
    pub fn statuses(&self) -> Vec<GroupStatus> {
        self.core.replicas.borrow().values().map(|handle| handle.replica.borrow().status()).collect()
    }

    /// Number of leaders on this core that slow down writes so that a follower can catch up.
    pub fn groups_slowed_down(&self) -> usize {
        self.core.replicas.borrow().values().filter(|handle| handle.replica.borrow().slows_writes()).count()
    }

    /// Sends heartbeats immediately, if the group's leader is on this core. Heartbeats carry the commit
    /// index, which some voters would otherwise learn only with the next entry or the next regular heartbeat.
    pub fn send_heartbeats(&self, group: GroupId) {
        if let Some(leader) = self.core.leading_replica(group) {
            leader.replica.borrow_mut().send_heartbeats();
            self.core.mark_due(&leader);
        }
    }

    /// Starts a transfer of leadership to `to`, if the leader is on this core. Returns false if no transfer
    /// was started. Meant for tests: a drained node transfers leadership by itself
    /// ([`GroupHost::drain_while`]).
    pub fn transfer_leadership(&self, group: GroupId, to: DiskUuid) -> bool {
        let Some(leader) = self.core.leading_replica(group) else { return false };
        let is_begun = leader.replica.borrow_mut().transfer_leadership(to);
        self.core.mark_due(&leader);
        is_begun
    }

    /// Takes the next step in changing the group's voters to `wanted`, if the group's leader is on this core.
    /// Has to be called repeatedly until the change is complete. If the leader changes, the new leader
    /// continues the change. New voters need a replica that [`crate::prepare`] initialised.
    pub fn change_voters(&self, group: GroupId, wanted: &[DiskUuid]) -> MembersState {
        let Some(leader) = self.core.leading_replica(group) else { return MembersState::LedElsewhere };
        let state = leader.replica.borrow_mut().change_voters(wanted);
        self.core.mark_due(&leader);
        state
    }

    /// Whether `disk` must be treated as a member of the group, according to the leader on this core: the
    /// disk is a member, may soon become one, or a majority of the voters may not know of its removal yet.
    /// Returns false if the leader is not on this core. The result is valid only if
    /// [`GroupHost::read_barrier`] afterwards confirms the leader.
    pub fn is_member(&self, group: GroupId, disk: DiskUuid) -> bool {
        self.core.leading_replica(group).is_some_and(|leader| leader.replica.borrow().is_member(disk))
    }

    /// Removes all replicas on a disk that is out of service. Each removed leader asks another voter to start
    /// an election immediately.
    pub fn stop_disk(&self, disk: DiskUuid) {
        self.core.stop_disk(disk);
    }

    /// Calls `watcher` once immediately for each known leader, and then for each change of leader or term
    /// that a replica of this core notices. Several replicas may notice the same change. `watcher` must not
    /// call the host.
    pub fn on_leader_change(&self, watcher: impl Fn(LeaderChange) + 'static) {
        for status in self.statuses() {
            if status.leader.is_some() {
                watcher(LeaderChange { group: status.group, term: status.term, leader: status.leader });
            }
        }
        self.core.leader_watchers.borrow_mut().push(Rc::new(watcher));
    }

    /// Calls `watcher` for each batch that a replica of this core applies, before anybody can read the change. `watcher` must not call the
    /// host.
    pub fn on_change(&self, watcher: impl Fn(RowsId, &WriteBatch) + 'static) {
        self.configure(|context| context.on_change = Some(Rc::new(watcher)));
    }

    /// Calls `watcher` when a replica fails and leaves its group, for example because its log has lost
    /// entries, its disk was wiped, or its index accepts no changes. From then on, the disk must not count as
    /// a voter in service. `watcher` must not call the host.
    pub fn on_failure(&self, watcher: impl Fn(ReplicaFailure) + 'static) {
        self.core.failure_watcher.replace(Some(Rc::new(watcher)));
    }

    /// Sets the function that throttles the first snapshot of a new group member. Given the group and the
    /// number of bytes of rows just received, `pause` returns how long to wait before requesting more. It
    /// returns `None` to disable throttling, for example if the group needs the member soon. The member does
    /// not vote until it has all rows.
    pub fn pause_new_members(&self, pause: impl Fn(GroupId, u64) -> Option<Duration> + 'static) {
        self.core.rows_pause.replace(Some(Rc::new(pause)));
    }

    /// While `is_draining` returns true, the replicas of this core transfer leadership as soon as another
    /// voter can lead. They still vote, but use a longer election timeout, so that other voters normally
    /// stand for election first. `is_draining` is called often, so it must be cheap.
    pub fn drain_while(&self, is_draining: impl Fn() -> bool + 'static) {
        self.configure(|context| context.is_draining = Rc::new(is_draining));
    }

    /// Sets the function that reports whether a disk is out of service. Leaders use it so that they do not
    /// mistake a returning disk, which is behind on the log, for a slow disk.
    pub fn away_while(&self, is_away: impl Fn(DiskUuid) -> bool + 'static) {
        self.configure(|context| context.is_away = Rc::new(is_away));
    }

    fn configure(&self, change: impl FnOnce(&mut CoreContext)) {
        assert!(
            self.core.replicas.borrow().is_empty(),
            "replicas keep the context with which they were added"
        );
        change(&mut self.core.context.borrow_mut());
    }

    /// Whether the replica on `disk` is on this core and is the only voter of its group, in which case no
    /// other replica can replace its rows.
    pub fn is_sole_voter(&self, group: GroupId, disk: DiskUuid) -> bool {
        self.core.replica((group, disk)).is_some_and(|handle| handle.replica.borrow().has_only_rows())
    }

    /// Returns the disk and the index of each replica on this core that is the only voter of its group.
    pub fn indexes_of_sole_voters(&self) -> Vec<(DiskUuid, Index)> {
        let replicas = self.core.replicas.borrow();
        let sole = replicas.values().filter(|handle| handle.replica.borrow().has_only_rows());
        sole.map(|handle| (handle.key.1, handle.replica.borrow().index().clone())).collect()
    }

    /// Whether the group's leader is on this core and refuses changes with [`ProposeError::Overloaded`] until
    /// its damaged tables are repaired.
    pub fn is_read_only(&self, group: GroupId) -> bool {
        self.core.leading_replica(group).is_some_and(|leader| leader.replica.borrow().is_read_only())
    }

    /// Reports that some rows of a replica are damaged. If the replica leads, it tries to transfer
    /// leadership. As a follower, it fetches all rows again. The replica continues to vote, because its log
    /// is intact.
    pub fn index_damaged(&self, group: GroupId, disk: DiskUuid) {
        if let Some(handle) = self.core.replica((group, disk)) {
            handle.replica.borrow_mut().rows_damaged(self.core.env.now());
        }
    }

    /// Like [`GroupHost::index_damaged`], but for a read error of the disk. If no other voter can supply the
    /// rows, the replica later retries its own rows.
    pub fn index_unreadable(&self, group: GroupId, disk: DiskUuid) {
        if let Some(handle) = self.core.replica((group, disk)) {
            handle.replica.borrow_mut().rows_unreadable(self.core.env.now());
        }
    }
}

impl Core {
    fn replica(&self, key: ReplicaKey) -> Option<Rc<ReplicaHandle>> {
        self.replicas.borrow().get(&key).cloned()
    }

    fn replicas_of(&self, group: GroupId) -> Vec<Rc<ReplicaHandle>> {
        of_group(&self.replicas.borrow(), group).cloned().collect()
    }

    /// The group's leader, as far as the replicas of this core know.
    fn leader(&self, group: GroupId) -> Option<DiskUuid> {
        let replicas = self.replicas_of(group);
        let newest = replicas.iter().max_by_key(|handle| {
            let replica = handle.replica.borrow();
            (replica.term(), replica.leader().is_some())
        })?;
        newest.replica.borrow().leader()
    }

    /// The group's leader, if it is on this core.
    fn leading_replica(&self, group: GroupId) -> Option<Rc<ReplicaHandle>> {
        of_group(&self.replicas.borrow(), group)
            .filter(|handle| handle.replica.borrow().leads())
            .max_by_key(|handle| handle.replica.borrow().term())
            .cloned()
    }

    fn mark_due(&self, handle: &Rc<ReplicaHandle>) {
        if !handle.is_due.replace(true) {
            self.due.borrow_mut().push_back(handle.clone());
            self.due_added.notify();
        }
    }

    /// Delivers the message directly if the receiving replica is on this core, and otherwise sends it through
    /// the transport.
    fn send(self: &Rc<Core>, message: GroupMessage) {
        match self.replica((message.group, message.to)) {
            None => self.transport.send(message),
            replica => self.deliver_to(replica, message),
        }
    }

    fn deliver(self: &Rc<Core>, message: GroupMessage) {
        self.deliver_to(self.replica((message.group, message.to)), message);
    }

    fn deliver_to(self: &Rc<Core>, replica: Option<Rc<ReplicaHandle>>, message: GroupMessage) {
        let GroupMessage { group, from, to, body } = message;
        let answer = |body| self.send(GroupMessage { group, from: to, to: from, body });
        match (body, replica) {
            (GroupBody::TermsRequest(request), _) => answer(self.answer_terms(&request)),
            (GroupBody::Terms { round, voters }, _) => self.terms_answered(from, round, voters),
            (_, None) => {}
            (GroupBody::Raft(message), Some(handle)) => {
                let mut inbox = handle.inbox.borrow_mut();
                if inbox.len() < INBOX_MESSAGES_MAX {
                    inbox.push_back((from, message));
                }
                drop(inbox);
                self.mark_due(&handle);
            }
            (GroupBody::LogPositionRequest { round }, Some(handle)) => {
                let position = handle.replica.borrow().log_position(round, self.env.now());
                if let Some(position) = position {
                    answer(GroupBody::LogPosition(position));
                }
            }
            (GroupBody::LogPosition(position), Some(handle)) => {
                if !self.log_positions.answered(from, position) {
                    handle.replica.borrow_mut().candidate_answered(from, position, self.env.now());
                    self.mark_due(&handle);
                }
            }
            (GroupBody::StageRequest(request), Some(handle)) => {
                let (stage, last) = {
                    let mut replica = handle.replica.borrow_mut();
                    (replica.stage_for(&request, self.env.now()), replica.last())
                };
                if let Some(stage) = stage {
                    answer(GroupBody::Stage { round: request.round, stage, last });
                }
                self.mark_due(&handle);
            }
            (GroupBody::Stage { round, stage, last }, Some(handle)) => {
                handle.replica.borrow_mut().stage_answered(from, round, (stage, last), self.env.now());
                self.mark_due(&handle);
            }
            (GroupBody::SnapshotRequest(request), Some(handle)) => self.serve_page(&handle, from, request),
            (GroupBody::SnapshotPage(page), Some(_)) => self.snapshots.page_arrived(page.session, Some(page)),
            (GroupBody::SnapshotRefused { session }, Some(_)) => self.snapshots.page_arrived(session, None),
        }
    }

    async fn drive_all(self: Rc<Core>) {
        loop {
            let due_added = self.due_added.notified();
            while let Some(handle) = self.next_due() {
                self.drive(&handle);
                self.env.yield_if_needed().await;
            }
            due_added.await;
        }
    }

    fn next_due(&self) -> Option<Rc<ReplicaHandle>> {
        self.due.borrow_mut().pop_front()
    }

    /// Lets one replica process all of its pending input.
    fn drive(self: &Rc<Core>, handle: &Rc<ReplicaHandle>) {
        handle.is_due.set(false);
        if handle.is_removed.get() {
            return;
        }
        let now = self.env.now();
        let effects = {
            let mut replica = handle.replica.borrow_mut();
            for (from, RaftMessage(message)) in handle.inbox.borrow_mut().drain(..) {
                replica.step(from, *message, now);
            }
            replica.flushed(handle.flushed.get());
            replica.advance(now)
        };
        // The replica's term is published first, because other cores must see a term before any message of
        // that term is sent.
        self.publish_term(handle, handle.replica.borrow().voter_term());
        if self.skips_ticks.get() && !handle.replica.borrow().is_quiet() {
            self.quiet_ended.notify();
        }
        self.perform(handle, effects);
    }

    fn publish_term(&self, handle: &ReplicaHandle, term: u64) {
        if handle.term.replace(term) != term {
            self.terms.set(handle.key.0, handle.key.1, term);
        }
    }

    fn perform(self: &Rc<Core>, handle: &Rc<ReplicaHandle>, effects: Effects) {
        let (group, disk) = handle.key;
        for message in effects.messages {
            self.send(message);
        }
        handle.flushes.extend(effects.flushes);
        if let Some(change) = effects.leader_change {
            let watchers = self.leader_watchers.borrow().clone();
            for watcher in watchers {
                watcher(change);
            }
        }
        if effects.has_started {
            self.replica_started.notify();
        }
        if effects.again {
            self.mark_due(handle);
        }
        if effects.is_stalled && !handle.is_stalled.replace(true) {
            self.env.spawn(Core::wait_for_index(self.clone(), handle.clone()));
        }
        if effects.is_fenced {
            self.stop_disk(disk);
        } else if let Some(why) = effects.failed {
            tracing::debug!(%group, %disk, why, "replica failed and leaves its group");
            self.remove(handle);
            if let Some(watcher) = &*self.failure_watcher.borrow() {
                let reason = format!("its replica of {group} failed: {why}");
                watcher(ReplicaFailure { disk, reason, is_old_copy: why == OLD_COPY });
            }
        }
    }

    async fn wait_for_index(self: Rc<Core>, handle: Rc<ReplicaHandle>) {
        let index = handle.replica.borrow().index().clone();
        if let Err(error) = index.back_pressure().await {
            let mut replica = handle.replica.borrow_mut();
            match index.failure() {
                Some(_) => replica.fail(INDEX_FAILED),
                None if replica.is_read_only() => {}
                None => replica.rows_stuck(error.is_damage(), self.env.now()),
            }
        }
        handle.is_stalled.set(false);
        self.mark_due(&handle);
    }

    /// Whether the core needs ticks. Even without replicas, ticks are needed to expire the snapshots and
    /// reads that a removed replica has left behind.
    fn needs_ticks(&self) -> bool {
        !self.replicas.borrow().is_empty() || self.snapshots.is_serving() || self.reads.has_rounds()
    }

    /// Whether ticks may be late. That is harmless if every replica on this core leads a group without other
    /// members, because then no heartbeats or elections are due.
    fn may_tick_late(&self) -> bool {
        self.replicas.borrow().values().all(|handle| handle.replica.borrow().leads_alone())
    }

    /// Whether no replica and no read needs a tick before the next heartbeats are due.
    fn is_quiet(&self) -> bool {
        !self.reads.has_rounds()
            && self.replicas.borrow().values().all(|handle| handle.replica.borrow().is_quiet())
    }

    async fn tick_all(self: Rc<Core>) {
        let mut last = self.env.now();
        loop {
            self.replica_started.until(|| self.needs_ticks().then_some(())).await;
            let may_tick_late = self.may_tick_late();
            let is_quiet = !may_tick_late && self.is_quiet();
            if may_tick_late {
                self.env.sleep_periodic(TICK).await;
            } else if is_quiet {
                self.skips_ticks.set(true);
                self.env.timeout(QUIET_TICK, self.quiet_ended.notified()).await;
                self.skips_ticks.set(false);
            } else {
                self.env.sleep(TICK).await;
            }
            let early = TICK.saturating_sub(self.env.now().since(last));
            if !early.is_zero() {
                self.env.sleep(early).await;
                continue;
            }
            let previous = std::mem::replace(&mut last, self.env.now());
            let replicas: Vec<_> = self.replicas.borrow().values().cloned().collect();
            for handle in replicas {
                if is_quiet {
                    handle.replica.borrow_mut().make_up_ticks(previous, self.env.now());
                }
                handle.replica.borrow_mut().tick(self.env.now());
                self.mark_due(&handle);
                self.fetch_if_wanted(&handle);
                self.env.yield_if_needed().await;
            }
            self.snapshots.expire(self.env.now(), &self.options);
            self.check_read_rounds(self.env.now());
        }
    }

    /// Lets replicas that have just started stand for election without waiting for an election timeout.
    async fn campaign_all(self: Rc<Core>) {
        loop {
            let replica_started = self.replica_started.notified();
            loop {
                let now = self.env.now();
                let replicas: Vec<_> = self.replicas.borrow().values().cloned().collect();
                let mut is_any_starting = false;
                for handle in replicas {
                    let mut replica = handle.replica.borrow_mut();
                    if replica.is_starting(now) {
                        is_any_starting = true;
                        replica.campaign_at_start(now);
                        drop(replica);
                        self.mark_due(&handle);
                    }
                }
                if !is_any_starting {
                    break;
                }
                self.env.sleep(START_CAMPAIGN_EVERY).await;
            }
            replica_started.await;
        }
    }

    fn stop_disk(self: &Rc<Core>, disk: DiskUuid) {
        let replicas = self.replicas.borrow();
        let of_disk: Vec<_> = replicas.values().filter(|handle| handle.key.1 == disk).cloned().collect();
        drop(replicas);
        for handle in of_disk {
            self.remove(&handle);
        }
    }

    fn remove(self: &Rc<Core>, handle: &Rc<ReplicaHandle>) {
        handle.is_removed.set(true);
        handle.flushes.changed.notify();
        self.replicas.borrow_mut().remove(&handle.key);
        self.publish_term(handle, UNKNOWN);
        let messages = handle.replica.borrow_mut().stop();
        for message in messages {
            self.send(message);
        }
    }
}

/// The failure reason of a replica whose index accepts no changes.
const INDEX_FAILED: &str = "its index accepts no changes any more";

/// Returns the replicas of `group`. Every request calls this to find the leader, so it scans forward from the
/// group's first replica, which is faster than a second search for the end of the range.
fn of_group(replicas: &Replicas, group: GroupId) -> impl Iterator<Item = &Rc<ReplicaHandle>> {
    let from_first = replicas.range((group, DiskUuid::from_bytes([0; 16]))..);
    from_first.take_while(move |((of, _), _)| *of == group).map(|(_, handle)| handle)
}
