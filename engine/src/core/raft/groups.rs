//! Proposes changes to, and reads from, the Raft groups of this core.

use crate::api::ObjectError;
use crate::core::raft::splits::Stage;
use crate::core::{Core, damage::damaged_files};
use crate::map::DiskIndex;
use crate::net::message::{ReadFrom, Refusal};
use buckets_index::{IndexError, Position, WriteBatch};
use buckets_meta::{MembersState, ProposeError, QuorumLossError, ReadError, SumChange, View, ViewError};
use buckets_ring::id::{BucketId, DiskUuid, GroupId};
use futures::future::{Either, select};
use std::pin::{Pin, pin};
use std::rc::Rc;

/// Maximum length of the repair queue at which nearly full disks still accept rows for further repairs.
const REPAIRS_WHEN_FULL_MAX: usize = 256;

/// The leadership of a Raft group for one term. Only the leader may decide on changes.
pub(crate) struct Lead {
    pub(crate) term: u64,
    /// A view of the leader's rows, which includes everything that was committed before this term.
    pub(crate) view: View,
}

impl Core {
    /// Returns the leadership of a group. Fails with `NotLeader` if the leader is not on this core, if the
    /// group does not serve requests, or if this process is fenced (not accepted by the other nodes).
    pub(crate) fn lead(&self, group: GroupId) -> Result<Lead, Refusal> {
        if self.map.is_serving(group) { self.lead_any(group) } else { Err(Refusal::NotLeader) }
    }

    /// Returns the leadership of a group like `lead`, but also for a group that does not serve requests yet.
    pub(crate) fn lead_any(&self, group: GroupId) -> Result<Lead, Refusal> {
        if self.map.is_fenced_in(group) {
            return Err(Refusal::NotLeader);
        }
        let led = self.host.leader_view(group).filter(|(term, _)| !self.map.is_former_root(group, *term));
        let (term, view) = led.ok_or(Refusal::NotLeader)?;
        Ok(Lead { term, view })
    }

    /// Returns the Raft term in which this core leads a group. Returns `None` if the leader is not on this
    /// core, or if the group does not serve requests. Unlike [`Core::lead`], it creates no view of the rows.
    pub(crate) fn leader_term(&self, group: GroupId) -> Option<u64> {
        let term = self.host.leader_term(group)?;
        self.map.is_serving(group).then_some(term)
    }

    /// Fails if a group may not write in this term. After a success, an immediate second call returns without
    /// waiting.
    pub(crate) async fn check_may_write(self: &Rc<Self>, group: GroupId, term: u64) -> Result<(), Refusal> {
        let lead = self.lead(group)?;
        self.record_era(group, term).await?;
        self.check_open(group, &lead.view).await?;
        if self.splits.stage(group) == Some(Stage::Closed) { Err(Refusal::NotLeader) } else { Ok(()) }
    }

    /// Fails with `NotLeader` if a group is closed for a split, because its two halves may have taken over,
    /// or if the group does not serve requests. The sender of the request retries until it learns of the
    /// halves, or until the group is open again.
    async fn check_open(&self, group: GroupId, view: &View) -> Result<(), Refusal> {
        if group == GroupId::ROOT {
            return Ok(());
        }
        let is_closed = self.unless_deposed(group, pin!(self.splits.is_closed(view))).await?;
        if is_closed || !self.map.is_serving(group) { Err(Refusal::NotLeader) } else { Ok(()) }
    }

    /// Succeeds if no other replica has been the leader since `term`. A decision that proposes no change is
    /// final only after this check.
    pub(crate) async fn confirm_leader(self: &Rc<Self>, group: GroupId, term: u64) -> Result<(), Refusal> {
        self.read_view(group, &ReadFrom::leader_or_newest_log(false)).await?;
        // The read may have succeeded because this core was elected again in a later term, so the term is
        // compared too.
        if self.host.leader_term(group) == Some(term) { Ok(()) } else { Err(Refusal::NotLeader) }
    }

    /// Replicates a batch that was decided in `term`. On success, the batch is durable and applied.
    pub(crate) async fn propose(
        self: &Rc<Self>,
        group: GroupId,
        term: u64,
        batch: WriteBatch,
    ) -> Result<Position, Refusal> {
        self.propose_with_sums(group, term, batch, Vec::new()).await
    }

    /// Like [`Core::propose`], for a batch that also adds to rows that store sums.
    pub(crate) async fn propose_with_sums(
        self: &Rc<Self>,
        group: GroupId,
        term: u64,
        batch: WriteBatch,
        sums: Vec<SumChange>,
    ) -> Result<Position, Refusal> {
        self.check_may_write(group, term).await?;
        self.replicate(group, term, batch, sums).await
    }

    /// Replicates a batch without the checks of `check_may_write`, so it also works for a group that is
    /// closed or does not serve requests yet.
    pub(crate) async fn replicate(
        &self,
        group: GroupId,
        term: u64,
        batch: WriteBatch,
        sums: impl IntoIterator<Item = SumChange>,
    ) -> Result<Position, Refusal> {
        self.note_disk_use();
        let start = self.env.now();
        let proposed = self.host.propose_with_sums(group, term, &batch, sums).await;
        if let Ok(entry) = proposed {
            debug_assert_eq!(entry.term, term, "a batch is committed in the term that decided it");
            let last_flush = || self.map.disk_of(self.host.last_flush(group, entry)?);
            self.partitions.slow_commits.note(group, start, self.env.now(), last_flush);
        }
        proposed.map_err(|error| match error {
            ProposeError::NotLeader { .. } | ProposeError::StaleTerm { .. } | ProposeError::Lost => {
                Refusal::NotLeader
            }
            ProposeError::Overloaded if self.host.is_read_only(group) => {
                damaged_files::damaged_rows(group).into()
            }
            ProposeError::Overloaded => Refusal::Overloaded,
            ProposeError::TooLarge => {
                ObjectError::Internal("the change exceeds the maximum size of a log entry".into()).into()
            }
            ProposeError::Unknown => Refusal::Unknown,
        })
    }

    /// Returns a view of a group's rows that includes every acknowledged write.
    pub(crate) async fn read_view(self: &Rc<Self>, group: GroupId, from: &ReadFrom) -> Result<View, Refusal> {
        if self.map.is_fenced_in(group) {
            return Err(Refusal::NotLeader);
        }
        let ReadFrom::Leader(asker) = from else {
            self.check_era(group, self.host.era(group, None))?;
            let view = self.host.quorum_loss_view(group).await.map_err(|error| match error {
                QuorumLossError::Elsewhere { disk } => {
                    self.map.disk_of(disk).map_or(Refusal::NotLeader, Refusal::NewerLogOn)
                }
                // A voter has not replied yet, or its rows are still being transferred.
                QuorumLossError::TooFew { .. } | QuorumLossError::Unusable | QuorumLossError::NoReplica => {
                    Refusal::NotLeader
                }
            })?;
            return self.check_open(group, &view).await.map(|()| view);
        };
        let uuid_of = |(disk, term): &(DiskIndex, u64)| Some((self.map.uuid_of(*disk)?, *term));
        let asker: Vec<_> = asker.iter().filter_map(uuid_of).collect();
        let view = self.host.read_barrier(group, &asker).await.map_err(|error| match error {
            ReadError::Overloaded => Refusal::Overloaded,
            ReadError::NotLeader { .. } | ReadError::Timeout => Refusal::NotLeader,
        })?;
        self.check_view(group, &view)?;
        match self.check_open(group, &view).await {
            // The row that records whether the group is closed for a split cannot be read. A read on a
            // single-node deployment does not need that row: see `own_view`.
            Err(Refusal::Object(_)) if !self.map.has_others() && self.map.is_serving(group) => Ok(view),
            checked => checked.map(|()| view),
        }
    }

    /// Like [`Core::read_view`], for a read that begins on this core, but never waits. Returns `None` unless
    /// the deployment has a single node, and this core leads the group and can confirm its leadership without
    /// sending requests.
    pub(crate) fn own_view(&self, group: GroupId) -> Option<View> {
        // In a cluster, other nodes also have voters and may know a newer topology, so this shortcut is
        // unsafe.
        if self.map.has_others() || !self.map.is_serving(group) {
            return None;
        }
        // The group may be closed for a split. The read is still safe, because the halves write nothing
        // before this node knows that they have taken over.
        let view = self.host.view_without_requests(group)?;
        self.check_view(group, &view).ok().map(|()| view)
    }

    /// Fails if other voters have recovered the group without this leader, and may have written since. Each
    /// such recovery begins a new era (a range of Raft terms).
    fn check_view(&self, group: GroupId, view: &View) -> Result<(), Refusal> {
        match buckets_meta::era(view.applied().term) {
            // Era 0 lasts until the group is first recovered from lost voters. The voters that a recovery
            // excludes are never a majority, so they cannot confirm a leader of era 0, and no check is
            // needed.
            0 => Ok(()),
            era => self.check_era(group, Some(era)),
        }
    }

    /// Fails if other voters have recovered the group without the replicas of this core, and may have written
    /// since. Each such recovery begins a new era, and `era` is the era of this core's replicas.
    fn check_era(&self, group: GroupId, era: Option<u64>) -> Result<(), Refusal> {
        let written = group.as_partition().map(|partition| self.map.topology().eras_of(partition).written);
        if era < written { Err(Refusal::NotLeader) } else { Ok(()) }
    }

    /// Awaits a read from a replica's index. Fails with `NotLeader` if the group's known leader changes while
    /// the read is waiting, because the replica's disk may hang.
    pub(crate) async fn unless_deposed<T>(
        &self,
        group: GroupId,
        read: Pin<&mut impl Future<Output = Result<T, ViewError>>>,
    ) -> Result<T, Refusal> {
        // The known leader at the moment when the read begins to wait.
        let mut before = None;
        let deposed = pin!(self.leader_found.until(|| {
            let leader = self.leaders.borrow().get(&group).copied();
            (*before.get_or_insert(leader) != leader).then_some(())
        }));
        match select(read, deposed).await {
            Either::Left((found, _)) => found.map_err(|error| self.index_refusal(group, &error)),
            Either::Right(_) => Err(Refusal::NotLeader),
        }
    }

    /// Converts a failed read of a replica's rows into a refusal. If the replica's index is damaged, the
    /// damage is reported and the result is `NotLeader`, so that another replica answers the request. If the
    /// replica is the only voter, the request fails. The error is never `Internal`, because callers take that
    /// to mean a damaged record, which they may remove.
    pub(crate) fn index_refusal(&self, group: GroupId, error: &ViewError) -> Refusal {
        let ViewError::Index { disk, error: cause } = error else {
            return ObjectError::Unavailable(format!("{group} has no majority of voters: {error}")).into();
        };
        if self.map.has_left(group)
            || self.map.disk_of(*disk).is_none_or(|disk| self.replica_store(group, disk).is_err())
        {
            // The replica was removed, or its disk is out of service, for example because it hangs. The error
            // therefore does not mean that the rows are damaged.
            return Refusal::NotLeader;
        }
        self.report_bad_rows(group, *disk, cause);
        if self.host.is_sole_voter(group, *disk) {
            damaged_files::damaged_rows(group).into()
        } else {
            Refusal::NotLeader
        }
    }

    /// Makes a replica on this core fetch its rows again from other replicas, because they are damaged or
    /// unreadable on its disk. A sole voter keeps its rows.
    pub(crate) fn report_bad_rows(&self, group: GroupId, disk: DiskUuid, error: &IndexError) {
        self.count_damaged_rows(disk);
        if self.host.is_sole_voter(group, disk) {
            return;
        }
        let name = self.map.disk_of(disk).map(|disk| self.map.disk_name(disk));
        tracing::error!(
            disk = name, %group, %error,
            "metadata on a disk is damaged or cannot be read: it is fetched again from other disks"
        );
        if error.is_damage() {
            self.host.index_damaged(group, disk)
        } else {
            self.host.index_unreadable(group, disk)
        }
    }

    /// Fails if this core has a replica of the group on a nearly full disk. Requests that add rows are then
    /// refused, to leave space for deletions.
    pub(crate) fn check_space(&self, group: GroupId) -> Result<(), Refusal> {
        let disks = self.disks.borrow();
        let is_short = |disk| match disks.get(&disk) {
            Some(own) => own.is_short_of_space(),
            None => self.replica_store(group, disk).is_ok_and(|store| store.index().is_short_of_space()),
        };
        if self.map.voters(group).any(is_short) { Err(Refusal::NoSpace) } else { Ok(()) }
    }

    /// Fails if the erasure set of a key has no space for new bodies, apart from its reserve
    /// ([`crate::placement::reserve`]).
    pub(crate) fn check_reserve(&self, bucket: BucketId, key: &str) -> Result<(), ObjectError> {
        if self.map.is_full(bucket, key) { Err(ObjectError::NoSpace) } else { Ok(()) }
    }

    /// Like [`Core::check_space`], for rows that request repairs. Such a row is removed after the repair, so
    /// nearly full disks accept a limited number of them. Otherwise a replacement disk in a full cluster
    /// would never receive its chunks. If the repair is for lost chunks (`is_lost`), queued repairs that only
    /// move chunks to another disk do not count against the limit.
    pub(crate) fn check_space_for_repair(&self, group: GroupId, is_lost: bool) -> Result<(), Refusal> {
        let queued =
            self.partitions.repairs.len() - if is_lost { self.partitions.repairs.moves() } else { 0 };
        if queued < REPAIRS_WHEN_FULL_MAX { Ok(()) } else { self.check_space(group) }
    }
}

/// The voters of a group, the preferred leader first.
pub(crate) fn preference(core: &Core, group: GroupId) -> Vec<DiskUuid> {
    core.map.voters(group).map(|voter| core.map.disk(voter).uuid).collect()
}

/// Takes the next step of the membership change towards the voters that the topology specifies, in a group
/// that this core leads. Returns true once the group has exactly these voters.
pub(crate) fn advance_members(core: &Core, group: GroupId) -> bool {
    core.host.change_voters(group, &preference(core, group)) == MembersState::AsWanted
}
