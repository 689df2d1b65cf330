//! Orders the repairs of a rebuild or a move by the position of the parts' chunks on a hard disk.
//!
//! The chunks of many partitions are interleaved on a disk, and their leaders are on many cores. If each
//! leader went at its own pace, the disk would still seek for each chunk. So one disk makes a *sweep* over
//! its chunks: it sends a page of object ids to all leaders, and continues when each leader has accepted the
//! page. The reads of all leaders then stay within a few regions of each disk, which the disks read ahead.
//!
//! What must hold:
//! - The progress of a sweep is not stored. Parts that a sweep misses stay in the repair queue, and are
//!   repaired by the next sweep, or in any order after the last sweep.
//! - A partition gets one whole sweep for each new move. A partition whose leader fails is left out for a
//!   while, and does not hold up the other partitions.
//! - If another disk is lost, the sweep continues from its current position, because the parts that it has
//!   not reached yet have lost the most chunks.

use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::{Refusal, Request, TypedRequest, request};
use crate::{partition, times};
use buckets_disk::{Disk, ObjectsInOrder, REGIONS_KEPT};
use buckets_env::Instant;
use buckets_ring::id::{GroupId, ObjectId};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A page of a sweep covers the chunks of this many read-ahead regions. The number is much smaller than the
/// `REGIONS_KEPT` regions that a disk caches, because leaders are up to three pages apart, and the order on
/// other disks differs a little.
const PAGE_REGIONS: usize = REGIONS_KEPT / 8;

/// Starts the worker that orders the repairs for a hard disk. The worker also enables read-ahead while the
/// disk's partitions are being copied.
pub(crate) fn order_repairs(core: &Rc<Core>, index: DiskIndex, disk: Disk) {
    let mut sweeps = Sweeps::default();
    core.work_on_disk("repair order", index, disk, async move |core, disk| {
        let is_read =
            core.map.partitions_of(index).into_iter().any(|partition| core.map.is_copying(partition));
        disk.chunks().set_read_ahead(if is_read { read_ahead_bytes(core) } else { 0 });
        sweeps.find_followers(core, index);
        Some(core.env.with_long_slices(Box::pin(sweeps.advance(core, disk))).await)
    });
}

fn read_ahead_bytes(core: &Core) -> usize {
    core.of_hard_disk(core.limits.read_ahead_bytes_max)
}

#[derive(Default)]
struct Sweeps {
    followers: BTreeMap<GroupId, Follower>,
    /// The iterator of the current sweep over the disk's objects, if a sweep is in progress.
    objects: Option<ObjectsInOrder>,
    /// The current page of the sweep.
    page: Vec<ObjectId>,
}

/// A partition that repairs its parts in the order of the disk's sweep.
struct Follower {
    /// The topology generation in which the partition's newest move began.
    since: u32,
    state: State,
    has_page: bool,
    fails_since: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The partition joins the sweeps at this time. Before that, its new disks may not have begun to queue
    /// repairs for their missing chunks.
    New(Instant),
    /// The partition's leader has failed, and is contacted again at this time.
    LeftOut(Instant),
    /// The partition needs a whole sweep, and waits for the next sweep to begin. Meanwhile it receives the
    /// pages of any sweep that is in progress.
    Joined,
    /// The partition has received every page of the current sweep so far.
    Following,
    Done,
}

impl Follower {
    fn takes_part(&self) -> bool {
        matches!(self.state, State::Joined | State::Following)
    }
}

impl Sweeps {
    fn find_followers(&mut self, core: &Core, index: DiskIndex) {
        let now = core.env.now();
        let mut known = std::mem::take(&mut self.followers);
        let partitions = core.map.partitions_ordered_by(index, core.env.unix_millis());
        if partitions.is_empty() {
            (self.objects, self.page) = (None, Vec::new());
        }
        for partition in partitions {
            // Skips a partition whose new disk is not in service, because a sweep would pass all its parts
            // without repairing them.
            if core
                .map
                .places(partition)
                .any(|(_, place)| place.moving.is_some() && !core.map.in_service(place.disk))
            {
                continue;
            }
            let group = core.map.group_of(partition);
            let moves = core.map.places(partition).filter_map(|(_, place)| place.moving);
            let since = moves.map(|moving| moving.since).max().unwrap_or(0);
            let state = State::New(now.after(times::REPAIR_ORDER_DELAY));
            let new = Follower { since, state, has_page: false, fails_since: None };
            let mut follower = known.remove(&group).filter(|known| known.since >= since).unwrap_or(new);
            if matches!(follower.state, State::New(at) | State::LeftOut(at) if at <= now) {
                follower.state = State::Joined;
            }
            self.followers.insert(group, follower);
        }
    }

    /// Advances the sweep for a short time. Returns the pause before the next call.
    async fn advance(&mut self, core: &Rc<Core>, disk: &Disk) -> Duration {
        if !self.followers.values().any(Follower::takes_part) {
            return times::POLL;
        }
        if self.objects.is_none() && !self.begin(core, disk).await {
            return times::POLL;
        }
        let began = core.env.now();
        while core.env.now().since(began) < times::POLL && self.followers.values().any(Follower::takes_part) {
            if self.page.is_empty() {
                let Some(objects) = &mut self.objects else { break };
                let Some(page) = objects.next(read_ahead_bytes(core) / REGIONS_KEPT * PAGE_REGIONS).await
                else {
                    self.end(core).await;
                    break;
                };
                self.page = page;
                self.followers.values_mut().for_each(|follower| follower.has_page = false);
                continue;
            }
            if self.send_page(core).await.is_err() {
                return times::POLL;
            }
        }
        Duration::ZERO
    }

    /// Begins a sweep, and returns whether it has begun. Does not begin while repairs are still being queued,
    /// because the sweep would miss them.
    async fn begin(&mut self, core: &Rc<Core>, disk: &Disk) -> bool {
        if self.followers.values().any(|follower| matches!(follower.state, State::New(_))) {
            return false;
        }
        let answers = self.ask_all(core, |group, _| request::AwaitRepairRows { group }).await;
        if answers.iter().any(|(_, answer)| *answer != Ok(true)) {
            return false;
        }
        for follower in self.followers.values_mut().filter(|follower| follower.takes_part()) {
            follower.state = State::Following;
        }
        let memory_bytes = core.of_hard_disk(core.limits.sorted_blocks_bytes_max);
        self.objects = Some(disk.chunks().objects_in_order(memory_bytes));
        true
    }

    /// Offers the current page to the partitions that have not accepted it yet, and notifies the other
    /// partitions that the sweep continues. Clears the page once all partitions have accepted it.
    async fn send_page(&mut self, core: &Rc<Core>) -> Result<(), Refusal> {
        let page = std::mem::take(&mut self.page);
        let request = |group, follower: &Follower| {
            let objects = if follower.has_page { Vec::new() } else { page.clone() };
            request::RepairNext { group, objects }
        };
        let mut result = Ok(());
        for (group, answer) in self.ask_all(core, request).await {
            match (answer, self.followers.get_mut(&group)) {
                (Ok(is_taken), Some(follower)) => follower.has_page |= is_taken,
                (Ok(_), None) => {}
                (Err(refusal), _) => result = Err(refusal),
            }
        }
        if self.followers.values().any(|follower| follower.takes_part() && !follower.has_page) {
            self.page = page;
        }
        result
    }

    async fn end(&mut self, core: &Rc<Core>) {
        self.objects = None;
        let mut done = Vec::new();
        for (group, follower) in &mut self.followers {
            if follower.state == State::Following {
                follower.state = State::Done;
                done.push(ask_leader(core, *group, request::EndRepairOrder { group: *group }));
            }
        }
        // Errors are ignored: a leader that misses this request stops waiting for the sweep when
        // `REPAIR_ORDER_LEASE` runs out, and then repairs its remaining parts in any order.
        join_all(done).await;
    }

    /// Sends a request to the leaders of all partitions that take part in the sweep, and leaves out
    /// partitions that have been failing for too long.
    async fn ask_all<Q: TypedRequest<Message = Request, Result = bool>>(
        &mut self,
        core: &Rc<Core>,
        request: impl Fn(GroupId, &Follower) -> Q,
    ) -> Vec<(GroupId, Result<bool, Refusal>)> {
        let followers = self.followers.iter_mut().filter(|(_, follower)| follower.takes_part());
        let requests = followers.map(async |(group, follower)| {
            let asked_at = core.env.now();
            let answer = ask_leader(core, *group, request(*group, follower)).await;
            let now = core.env.now();
            follower.fails_since = answer.is_err().then(|| follower.fails_since.unwrap_or(asked_at));
            if let Err(refusal) = &answer
                && follower.fails_since.is_some_and(|since| now.since(since) >= times::RETRY)
            {
                tracing::debug!(%group, %refusal, "a partition does not follow the order of a disk");
                follower.state = State::LeftOut(now.after(times::RETRY_MAX));
            }
            (*group, answer)
        });
        join_all(requests.collect::<Vec<_>>()).await
    }
}

async fn ask_leader<Q: TypedRequest<Message = Request>>(
    core: &Rc<Core>,
    group: GroupId,
    request: Q,
) -> Result<Q::Result, Refusal> {
    let (_, leader) = core.leading_core(group).ok_or(Refusal::NotLeader)?;
    partition::ask_replica(core, group, leader, request).await
}
