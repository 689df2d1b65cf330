//! Sends messages to the core that owns a disk or leads a group, on this node or another one. Callers use
//! [`super::requests`], which knows the type of each result.
//!
//! What must hold: a request that may change something is retried only if it is certain that the request was
//! not executed.

use crate::api::{ObjectError, SharedUsage};
use crate::core::Core;
use crate::map::KeyRange;
use crate::map::{CoreId, DiskIndex, NodeIndex, Voters};
use crate::net::message::results::EpochSums;
use crate::net::message::{
    Answer, Leadership, PartitionOp, ReadFrom, Refusal, Request, RootOp, partition_op, root_op,
};
use crate::records::manifest::SHARED_PARTS;
use crate::stats::counters::count;
use crate::stats::timings::GroupTime;
use crate::times;
use buckets_env::Instant;
use buckets_env::panics::never_contain;
use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::plan::Change as TopologyChange;
use futures::channel::oneshot;
use futures::future::{Either, select};
use futures::{StreamExt, stream};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// One out of this many attempts rotates through the possible voters instead of going to the known leader,
/// because the message about a new leader may have been lost.
const ATTEMPTS_PER_OTHER_VOTER: usize = 4;

impl Core {
    /// Sends a request to a core of any node.
    pub(in crate::core) async fn send_at(self: &Rc<Self>, to: CoreId, request: Request) -> Answer {
        if to.node == self.map.own {
            self.send(to.core, request).await
        } else {
            self.nodes.send_request(to, &request, times::REQUEST_TIMEOUT).await
        }
    }

    /// Sends a request to a core of this node, which may be this core.
    pub(crate) async fn send(self: &Rc<Self>, core: usize, request: Request) -> Answer {
        if core == self.number && request.must_complete() {
            // The request runs to completion even if the caller is cancelled: the latch of a key must be held
            // until the proposal made under that latch is applied. Otherwise the next decision about the key
            // would miss the proposal.
            let (answer_tx, answer_rx) = oneshot::channel();
            let serving = self.clone();
            self.env.spawn(async move {
                let _ = answer_tx.send((serving.serve)(&serving, request).await);
            });
            return answer_rx.await.unwrap_or(Err(Refusal::Unknown));
        }
        if core == self.number {
            let waits_for_disk = matches!(
                request,
                Request::ChunkRead { .. }
                    | Request::ChunkAppend { .. }
                    | Request::ChunkAppendWithGaps { .. }
                    | Request::ChunkFinish { .. }
                    | Request::MeasureDisk { .. }
            );
            let mut answer = (self.serve)(self, request);
            let answer = poll_fn(move |cx| never_contain(|| answer.as_mut().poll(cx)));
            return if waits_for_disk {
                // A timeout is needed, because a hanging disk never completes these requests, not even after
                // it was taken out of service.
                self.env.timeout(times::REQUEST_TIMEOUT, answer).await.unwrap_or(Err(Refusal::Unknown))
            } else {
                answer.await
            };
        }
        self.exchange.ask(core, request, times::REQUEST_TIMEOUT).await
    }

    /// Sends a request to the core that owns a disk. Fails with `DiskFailed` if the disk is not in service,
    /// or, for requests that read or list chunks, if the disk is not readable.
    pub(in crate::core) async fn send_to_disk(self: &Rc<Self>, disk: DiskIndex, request: Request) -> Answer {
        let takes = match request {
            Request::ChunkRead { .. } | Request::ChunkSizes { .. } | Request::ListChunks { .. } => {
                self.map.is_readable(disk)
            }
            _ => self.map.in_service(disk),
        };
        if !takes {
            return Err(Refusal::DiskFailed);
        }
        self.send_to_owner(disk, request).await
    }

    /// Sends a request to the core that owns a disk, regardless of the state of the disk.
    pub(in crate::core) async fn send_to_owner(self: &Rc<Self>, disk: DiskIndex, request: Request) -> Answer {
        let mut to = self.map.core_of(disk).ok_or(Refusal::Unreachable)?;
        let has_blocks = matches!(
            request,
            Request::ChunkAppend { .. } | Request::ChunkAppendWithGaps { .. } | Request::ChunkRead { .. }
        );
        if has_blocks && to.node == self.map.own && self.cores_with_disks() < self.cores() {
            // Serve the request on this core: it processes the bytes, and calls the disk's core only for the
            // remaining steps. That takes load off the disk's core. If all cores have disks, there is nothing
            // to gain.
            to.core = self.number;
        }
        self.send_at(to, request).await
    }

    /// Sends a request to the leader of a partition. Reads are also served without a majority. If the group
    /// has split, a request for a single key is redirected to the half with that key, and other requests fail
    /// with [`Refusal::Split`].
    pub(crate) async fn send_to_group(self: &Rc<Self>, mut group: GroupId, op: PartitionOp) -> Answer {
        if let Some((BucketId::CLASS_PARTS, key)) = op.key() {
            group = Box::pin(self.group_of_class_part(key)).await?;
        }
        let request = |group, without_majority| {
            let from = if without_majority || !op.is_read() {
                ReadFrom::leader_or_newest_log(without_majority)
            } else {
                // The leader counts the terms of this node's voters towards confirming its leadership. They
                // must be sampled after the read began, so they are collected anew for each attempt.
                ReadFrom::Leader(self.own_voter_terms(group))
            };
            Request::Partition { group, op: op.clone(), from }
        };
        let answer = self.follow_key(group, &op, op.is_read(), request).await;
        // `Store::read_bucket` retries these operations itself after `NoSuchBucket`, so that error is passed
        // on unchanged.
        let is_repeated = matches!(
            op,
            PartitionOp::Get { .. }
                | PartitionOp::List { .. }
                | PartitionOp::GetAt { .. }
                | PartitionOp::ListLayer { .. }
        );
        match answer {
            Err(Refusal::Object(ObjectError::NoSuchBucket)) if !is_repeated => {
                Err(self.removed_meanwhile().await.into())
            }
            answer => answer,
        }
    }

    /// Reads from a partition to learn the effect of a write whose outcome is unknown. Like a write, this
    /// requires a majority, because data that is read without a majority may still be lost.
    pub(in crate::core) async fn send_with_majority(
        self: &Rc<Self>,
        group: GroupId,
        op: PartitionOp,
    ) -> Answer {
        debug_assert!(op.is_read());
        let request =
            |group, _| Request::Partition { group, op: op.clone(), from: ReadFrom::Leader(Vec::new()) };
        self.follow_key(group, &op, false, request).await
    }

    /// Like [`Core::find_leader`]. After a split, it sends the request to the half that contains the key of
    /// `op`.
    async fn follow_key(
        self: &Rc<Self>,
        mut group: GroupId,
        op: &PartitionOp,
        is_read: bool,
        request: impl Fn(GroupId, bool) -> Request,
    ) -> Answer {
        loop {
            let answer =
                self.find_leader(group, is_read, |without_majority| request(group, without_majority)).await;
            match (&answer, op.key()) {
                (Err(Refusal::Split), Some((bucket, key))) => group = self.map.group_for(bucket, key),
                _ => return answer,
            }
        }
    }

    /// Runs `work` for all key ranges, in up to `at_once` partitions concurrently. If `work` fails with
    /// [`Refusal::Split`], it is run for the two halves instead. Any other failure is returned after all
    /// calls have finished.
    pub(crate) async fn in_all_partitions<T>(
        &self,
        at_once: usize,
        work: impl AsyncFn(KeyRange) -> Result<T, Refusal>,
    ) -> Result<Vec<T>, Refusal> {
        debug_assert!(at_once > 0, "nothing would ever begin");
        let mut ranges = self.map.all_ranges();
        let mut done = Vec::new();
        while !ranges.is_empty() {
            let results =
                stream::iter(std::mem::take(&mut ranges)).map(async |range| (range, work(range).await));
            for (range, result) in results.buffered(at_once).collect::<Vec<_>>().await {
                match result {
                    Err(Refusal::Split) => ranges.extend(self.map.successors(range)),
                    result => done.push(result?),
                }
            }
        }
        Ok(done)
    }

    /// Returns the group that stores a part of a storage class. Refreshes the root state if necessary,
    /// because another node may have written the part to an erasure set that this node does not know yet.
    async fn group_of_class_part(self: &Rc<Self>, key: &str) -> Result<GroupId, Refusal> {
        let find = || self.map.topology().partition_of(BucketId::CLASS_PARTS, key.as_bytes());
        if find().is_none() {
            self.refresh_root().await?;
        }
        let unknown =
            || ObjectError::Unavailable("this node does not know the set of a storage class yet".into());
        Ok(self.map.group_of(find().ok_or_else(unknown)?))
    }

    /// Returns the usage totals that a partition stores for the snapshots of `bucket`, or for shared bytes if
    /// `bucket` is `SHARED_PARTS`.
    pub(crate) async fn sums_in(
        self: &Rc<Self>,
        group: GroupId,
        bucket: BucketId,
    ) -> Result<Vec<EpochSums>, Refusal> {
        self.ask_group(group, partition_op::GetSums { bucket }).await
    }

    /// Returns the number of bytes that a partition's objects borrow, and the number that the partition keeps
    /// for borrowers.
    pub(crate) async fn shared_usage_in(self: &Rc<Self>, group: GroupId) -> Result<SharedUsage, Refusal> {
        let (_, (borrowed_bytes, kept_bytes)) =
            self.sums_in(group, SHARED_PARTS).await?.pop().unwrap_or_default();
        Ok(SharedUsage { borrowed_bytes, kept_bytes })
    }

    /// Returns the core and the disk of the known leader of a group, if that disk is in service.
    pub(crate) fn leading_core(&self, group: GroupId) -> Option<(CoreId, DiskIndex)> {
        let disk = self.leaders.borrow().get(&group)?.disk;
        let core = self.map.core_of_replica(group, disk)?;
        self.map.in_service(disk).then_some((core, disk))
    }

    /// Returns the error for a request to a bucket that was removed without this node knowing. Another bucket
    /// may have the name by now, so the root state is refreshed and the client is told to retry.
    pub(crate) async fn removed_meanwhile(self: &Rc<Self>) -> ObjectError {
        match Box::pin(self.refresh_root()).await {
            Ok(()) => ObjectError::Unavailable("the bucket was removed meanwhile; retry the request".into()),
            Err(error) => error,
        }
    }

    /// Returns the terms of a group's voters on this node. They are sent with a read, so that the leader can
    /// confirm its leadership without querying those voters. Empty in a single-node deployment, where the
    /// leader already knows the terms.
    pub(crate) fn own_voter_terms(&self, group: GroupId) -> Vec<(DiskIndex, u64)> {
        if !self.map.has_others() {
            return Vec::new();
        }
        let terms = self.host.voter_terms(group);
        terms.filter_map(|(disk, term)| Some((self.map.disk_of(disk)?, term))).collect()
    }

    /// Sends a request to the leader of the root group.
    pub(in crate::core) async fn send_to_root(self: &Rc<Self>, op: RootOp) -> Answer {
        let reply = self.find_leader(GroupId::ROOT, false, |_| Request::Root(op.clone())).await?;
        if self.map.disks_of(self.map.own).next().is_none() {
            // A node without disks (a proxy node) is not sent updates of the root state, so it has to fetch
            // the result of its own change.
            self.fetch_root().await;
        }
        Ok(reply)
    }

    /// Asks the root group to change the topology.
    pub(crate) async fn change_topology(self: &Rc<Self>, change: TopologyChange) -> Result<(), Refusal> {
        self.ask_root(root_op::ChangeTopology(Box::new(change))).await
    }

    /// Sends a request to the leader of a group. Searches for the leader if it is not known, and retries
    /// while there is no leader. `request` builds the request for each attempt. Its argument is true for a
    /// read without a majority, which the voter with the newest log serves.
    pub(in crate::core) async fn find_leader(
        self: &Rc<Self>,
        group: GroupId,
        is_read: bool,
        request: impl Fn(bool) -> Request,
    ) -> Answer {
        let start = self.env.now();
        let mut leader = None;
        let mut found_at = start;
        // When this core last learned of a new leader.
        let mut elected_at = start;
        let mut pause = times::LEADER_SEARCH_PAUSE;
        let mut pause_max = times::LEADER_SEARCH_PAUSE_MAX;
        let note = |leader, found_at| self.note_answer(group, leader, !is_read, start, found_at);
        for attempt in 0.. {
            // The timeout is checked right before each retry, so that no write is sent late. This node may
            // have been paused long enough for the chunks of its write to be removed as abandoned.
            if attempt > 0 && self.env.now().since(start) > times::LEADER_SEARCH_TIMEOUT {
                note(None, found_at);
                let Voters { in_service, majority, .. } = self.map.voters_in_service(group);
                return Err(ObjectError::Unavailable(format!(
                    "{group} has had no leader for {} s; {in_service} of its voters are in service, and {majority} are needed",
                    times::LEADER_SEARCH_TIMEOUT.as_secs()
                ))
                .into());
            }
            if self.map.has_left(group) {
                return Err(Refusal::Split);
            }
            let voters = self.map.voters_in_service(group);
            if !(voters.are_majority() || is_read && voters.intersects_every_quorum()) {
                return Err(voters.too_few(group).into());
            }
            let known = self.leaders.borrow().get(&group).copied();
            // Voters in service may fail to elect a leader: emptied disks do not vote, some voters may not
            // reach each other, and full disks may be unable to store a vote. In that case, every second
            // attempt of a read bypasses the leader.
            let is_leaderless = is_read
                && attempt > 0
                && attempt % 2 == 0
                && (self.env.now().since(elected_at) > times::NO_LEADER_TIMEOUT
                    || self.map.are_voters_nearly_full(group));
            let answer = match self.leader_of(group, attempt) {
                // Boxed so that this rare path does not enlarge the future of every request.
                _ if !voters.are_majority() || is_leaderless => {
                    Box::pin(self.read_newest_log(group, &request)).await
                }
                Some(disk) => {
                    leader = Some(disk);
                    let timeout = if is_read { Duration::ZERO } else { times::DEPOSED_LEADER_TIMEOUT };
                    self.send_to_leader(group, disk, request(false), timeout).await
                }
                None => Err(Refusal::NotLeader),
            };
            match answer {
                // The read without a leader has failed, but a majority is in service. A leader could still
                // answer the read, so it is retried.
                Err(Refusal::Object(ObjectError::Unavailable(_)))
                    if is_leaderless && voters.are_majority() => {}
                Err(Refusal::NotLeader | Refusal::DiskFailed | Refusal::Unreachable) => {}
                // If the reported leader is new to this core, the wait before the next attempt ends
                // immediately.
                Err(Refusal::LedBy(leadership)) => drop(self.note_leader(leadership)),
                Err(Refusal::Unknown) if is_read => {}
                Err(Refusal::BeingRenamed) if self.env.now().since(start) < times::RENAME_TIMEOUT => {
                    pause_max = times::RENAME_PAUSE_MAX;
                }
                answer => {
                    note(leader, found_at);
                    return answer;
                }
            }
            count(&self.counters.leader_requests_retried, 1);
            // Boxed so that this rare path does not enlarge the future of every request.
            let is_elected = Box::pin(self.wait_for_other_leader(group, known, pause)).await;
            found_at = self.env.now();
            if is_elected {
                (elected_at, pause) = (found_at, times::LEADER_SEARCH_PAUSE);
            } else {
                pause = (2 * pause).min(pause_max);
            }
        }
        unreachable!("attempts do not end")
    }

    /// Waits until this core learns of a leader other than `known`. Returns false if that takes longer than
    /// `limit`.
    async fn wait_for_other_leader(
        &self,
        group: GroupId,
        known: Option<Leadership>,
        limit: Duration,
    ) -> bool {
        let is_found = || (self.leaders.borrow().get(&group).copied() != known).then_some(());
        self.env.timeout(limit, self.leader_found.until(is_found)).await.is_some()
    }

    /// Records in the current request's timings that it has waited for a group since `start`, and that the
    /// group's leader was found at `found_at`.
    pub(crate) fn note_answer(
        &self,
        group: GroupId,
        leader: Option<DiskIndex>,
        is_write: bool,
        start: Instant,
        found_at: Instant,
    ) {
        let ended = self.env.now();
        let took = ended.since(start);
        let searched = found_at.since(start);
        let answered = GroupTime { group, leader, is_write, ended, took, searched };
        self.current.note(|timings| timings.group_answered(answered));
    }

    /// Sends a request to the leader on `disk`. If that leader is on another node and does not reply, the
    /// wait ends with `Refusal::Unknown` once this core learns of a new leader, or the disk is out of
    /// service. The request may have been executed in that case. `timeout` is how long to keep waiting for a
    /// deposed leader whose node still responds.
    pub(in crate::core) async fn send_to_leader(
        self: &Rc<Self>,
        group: GroupId,
        disk: DiskIndex,
        request: Request,
        timeout: Duration,
    ) -> Answer {
        let to = self.map.core_of_replica(group, disk).ok_or(Refusal::Unreachable)?;
        if to.node == self.map.own {
            self.send(to.core, request).await
        } else {
            // Boxed, so that the futures of requests within this node stay small.
            Box::pin(self.send_to_other_node(group, disk, to, request, timeout)).await
        }
    }

    async fn send_to_other_node(
        self: &Rc<Self>,
        group: GroupId,
        disk: DiskIndex,
        to: CoreId,
        request: Request,
        timeout: Duration,
    ) -> Answer {
        debug_assert_ne!(to.node, self.map.own);
        let reply = pin!(self.nodes.send_request(to, &request, times::REQUEST_TIMEOUT));
        let known = || self.leaders.borrow().get(&group).copied();
        let before = known();
        let timed_out = pin!(async {
            let mut deposed_at = None;
            while self.map.in_service(disk) {
                let now = self.env.now();
                // The new leader may be `disk` itself, in which case the wait continues.
                if known() != before && known().is_some_and(|known| known.disk != disk) {
                    let is_silent = self.map.node(to.node).silent_for(now) > times::SILENT_LEADER_TIMEOUT;
                    if is_silent || now.since(*deposed_at.get_or_insert(now)) >= timeout {
                        return;
                    }
                }
                self.env.sleep(times::POLL_FAST).await;
            }
        });
        match select(reply, timed_out).await {
            Either::Left((answer, _)) => answer,
            Either::Right(((), _)) => {
                self.nodes.tidy();
                Err(Refusal::Unknown)
            }
        }
    }

    /// Sends a read that needs no majority to the voter with the newest log.
    async fn read_newest_log(self: &Rc<Self>, group: GroupId, request: &impl Fn(bool) -> Request) -> Answer {
        let mut last = Refusal::NotLeader;
        for disk in self.map.possible_voters(group) {
            let mut at = disk;
            // The first voter may redirect the read to a voter with a newer log, so up to two voters are
            // tried.
            for _ in 0..2 {
                let answer = match self.map.core_of_replica(group, at) {
                    Some(to) => self.send_at(to, request(true)).await,
                    None => Err(Refusal::Unreachable),
                };
                match answer {
                    Err(Refusal::NewerLogOn(disk)) if self.map.uuid_of(disk).is_some() => at = disk,
                    Err(
                        refusal @ (Refusal::NotLeader
                        | Refusal::LedBy(_)
                        | Refusal::NewerLogOn(_)
                        | Refusal::DiskFailed
                        | Refusal::Unreachable
                        | Refusal::Unknown),
                    ) => {
                        last = refusal;
                        break;
                    }
                    answer => {
                        count(&self.counters.quorum_loss_reads, 1);
                        return answer;
                    }
                }
            }
        }
        Err(last)
    }

    /// Returns the disk to try in this attempt, which is normally the known leader. If the leader's disk is
    /// not in service, and at every fourth attempt, it rotates through the possible voters instead.
    fn leader_of(&self, group: GroupId, attempt: usize) -> Option<DiskIndex> {
        let known = self.leaders.borrow().get(&group).map(|known| known.disk);
        let known = known.or_else(|| self.map.voters(group).next())?;
        let asks_other_voter = attempt % ATTEMPTS_PER_OTHER_VOTER == ATTEMPTS_PER_OTHER_VOTER - 1;
        if self.map.in_service(known) && !asks_other_voter {
            return Some(known);
        }
        let voters = self.map.possible_voters(group);
        voters.get(attempt / ATTEMPTS_PER_OTHER_VOTER % voters.len().max(1)).copied()
    }

    /// Records the leader of a group. A higher term replaces a lower one. Returns true if the known
    /// leadership has changed.
    pub(crate) fn note_leader(&self, leadership: Leadership) -> bool {
        if self.map.uuid_of(leadership.disk).is_none() || self.map.has_left(leadership.group) {
            // Either this node does not know the disk yet, or the sender does not know yet that the group has
            // left the topology.
            return false;
        }
        if self.map.is_former_root(leadership.group, leadership.term) {
            return false;
        }
        let mut leaders = self.leaders.borrow_mut();
        let known = leaders.get(&leadership.group);
        let is_news = known.is_none_or(|known| leadership.term > known.term);
        if is_news {
            leaders.insert(leadership.group, leadership);
            drop(leaders);
            if self.map.is_disk_of(leadership.disk, self.map.own) {
                self.leaders_here.borrow_mut().insert(leadership.group, leadership)
            } else {
                self.leaders_here.borrow_mut().remove(&leadership.group)
            };
            self.leader_found.notify();
            self.failures.forget(&leadership.group);
        }
        is_news
    }

    /// Forgets the leaders of groups that have left the topology.
    pub(crate) fn forget_left_groups(&self) {
        let topology = self.map.topology();
        for leaders in [&self.leaders, &self.leaders_here] {
            leaders.borrow_mut().retain(|group, _| !topology.has_left(*group));
        }
        self.leader_found.notify();
    }

    /// Returns whether `leadership` is the newest known leadership of its group.
    pub(crate) fn leads(&self, leadership: Leadership) -> bool {
        self.leaders.borrow().get(&leadership.group) == Some(&leadership)
    }

    /// Returns the partitions that serve requests and whose leader is on this core, as far as this core
    /// knows.
    pub(crate) fn led_groups(&self) -> Vec<GroupId> {
        let leaders = self.leaders_here.borrow();
        let is_here = |l: &&Leadership| self.hosts(l.group, l.disk);
        leaders
            .values()
            .filter(is_here)
            .map(|l| l.group)
            .filter(|g| *g != GroupId::ROOT && self.map.is_serving(*g))
            .collect()
    }

    /// Whether a node leads any group, as far as this core knows.
    pub(crate) fn has_leader_on(&self, node: NodeIndex) -> bool {
        self.leaders.borrow().values().any(|leader| self.map.is_disk_of(leader.disk, node))
    }

    /// Returns the leaderships held by disks of this node, as far as this core knows.
    pub(crate) fn own_leaders(&self) -> Vec<Leadership> {
        self.leaders_here.borrow().values().copied().collect()
    }

    /// Replaces a `NotLeader` refusal with `LedBy` if the leader is known to be on another core.
    pub(crate) fn with_leader(&self, group: GroupId, answer: Answer) -> Answer {
        if !matches!(answer, Err(Refusal::NotLeader)) {
            return answer;
        }
        match self.leaders.borrow().get(&group) {
            Some(leadership) if !self.hosts(group, leadership.disk) => Err(Refusal::LedBy(*leadership)),
            _ => answer,
        }
    }
}
