//! The voters of Raft groups: which disks they are on, and whether enough of them are in service.

use super::places::{Code, MoveNow, PlaceNow};
use super::{DiskIndex, DiskState, MappedDisk, NodeMap};
use crate::api::ObjectError;
use buckets_env::Instant;
use buckets_ring::id::{DiskUuid, GroupId};
use buckets_ring::placement;
use buckets_ring::topology::TopologyJson;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl NodeMap {
    /// The disks whose replicas vote in a group, the preferred leader first.
    pub fn voters(&self, group: GroupId) -> impl Iterator<Item = DiskIndex> + '_ {
        self.voter_places(group, Code::Present).map(|place| place.disk)
    }

    /// Returns the partitions whose voters are also the voters of the root group. Each of these partitions is
    /// in a different erasure set.
    pub(crate) fn root_partitions(&self) -> impl Iterator<Item = u16> + use<> {
        unpack(self.root_partitions.load(Ordering::Acquire))
    }

    /// Returns the places of a group's voters under the given erasure code, except for disks that were
    /// declared lost.
    fn voter_places(&self, group: GroupId, code: Code) -> impl Iterator<Item = PlaceNow> + '_ {
        let numbers = match group.as_partition() {
            Some(number) => u64::from(number) + 1,
            None => self.root_partitions.load(Ordering::Acquire),
        };
        // While a partition splits, its upper half uses the places of the parent partition.
        let of_parent = |number| self.partitions.get(usize::from(self.topology.load().parent(number)?));
        // The root group takes its voters from several partitions. If only some of them are changing their
        // erasure code, its former voters include the current voters of the other partitions.
        let has_code = |number: u16| {
            self.partitions
                .get(usize::from(number))
                .is_some_and(|of| of.layout.get().voting_code(code).is_some())
        };
        let is_shared = group == GroupId::ROOT && code == Code::Former && unpack(numbers).any(has_code);
        let partitions = unpack(numbers).filter_map(move |number| {
            Some((number, self.partitions.get(usize::from(number)).or_else(|| of_parent(number))?))
        });
        let places = partitions.flat_map(move |(number, partition)| {
            let layout = partition.layout.get();
            let code = layout
                .voting_code(code)
                .or_else(|| if is_shared { layout.code(Code::Present) } else { None });
            code.into_iter().flat_map(move |(coding, first_place)| {
                let voters = placement::voters(coding, number);
                (0..voters.as_slice().len()).map(move |voter| {
                    partition.places[usize::from(first_place + voters.as_slice()[voter])].get()
                })
            })
        });
        places.filter(|place| !self.disks.get(usize::from(place.disk)).is_some_and(MappedDisk::is_lost))
    }

    /// The disks that should have a replica of a group: its voters, and the disks that they replace.
    pub(crate) fn replicas(&self, group: GroupId) -> impl Iterator<Item = DiskIndex> + '_ {
        self.replicas_of(group, Code::Present)
    }

    fn replicas_of(&self, group: GroupId, code: Code) -> impl Iterator<Item = DiskIndex> + '_ {
        self.voter_places(group, code)
            .flat_map(|place| [Some(place.disk), place.moving.and_then(|moving| moving.from)])
            .flatten()
    }

    /// Returns the disks in service that may be voters of a group. After a change of the erasure code, a
    /// group keeps its former voters until the new voters have its log.
    pub(crate) fn possible_voters(&self, group: GroupId) -> Vec<DiskIndex> {
        let mut voters: Vec<DiskIndex> = Vec::new();
        for disk in self.replicas(group).chain(self.replicas_of(group, Code::Former)) {
            if self.in_service(disk) && !voters.contains(&disk) {
                voters.push(disk);
            }
        }
        voters
    }

    /// Whether the disks of all voters of a group are nearly full.
    pub(crate) fn are_voters_nearly_full(&self, group: GroupId) -> bool {
        self.voters(group).all(|disk| self.disk(disk).is_nearly_full())
    }

    /// Counts the voters of a group that are in service. During a move, either the new or the former disk
    /// suffices. If the voters may belong to either of two erasure codes, the more available set of voters is
    /// counted.
    pub(crate) fn voters_in_service(&self, group: GroupId) -> Voters {
        self.voters_among(group, |disk| self.in_service(disk))
    }

    /// Like [`NodeMap::voters_in_service`], but `counts` decides which disks count as in service.
    pub(super) fn voters_among(&self, group: GroupId, counts: impl Fn(DiskIndex) -> bool) -> Voters {
        let present = self.count_among(group, Code::Present, &counts);
        if present.are_majority() {
            return present;
        }
        let former = self.count_among(group, Code::Former, &counts);
        let can_more =
            former.are_majority() || former.intersects_every_quorum() && !present.intersects_every_quorum();
        if can_more { former } else { present }
    }

    /// Returns whether a group has a majority of its voters in service under its current erasure code, and
    /// also under its former code if those voters may still vote.
    pub(crate) fn surely_has_majority(&self, group: GroupId) -> bool {
        let count = |code| self.count_among(group, code, |disk| self.in_service(disk));
        let former = count(Code::Former);
        count(Code::Present).are_majority() && (former.all == 0 || former.are_majority())
    }

    fn count_among(&self, group: GroupId, code: Code, counts: impl Fn(DiskIndex) -> bool) -> Voters {
        Voters::count(self.voter_places(group, code), |place| {
            let from = place.moving.and_then(|moving| moving.from);
            counts(place.disk) || from.is_some_and(&counts)
        })
    }

    /// Counts the reachable voters of a group, to decide whether the unreachable voters may have newer data.
    /// During a move, the former disk counts in place of the new disk only while the new disk is starting. If
    /// the voters may belong to either of two erasure codes, both sets must suffice: the former set is
    /// counted only if the current set has at least half of its voters.
    pub(crate) fn reachable_voters(&self, group: GroupId) -> Voters {
        let [present, former] = [Code::Present, Code::Former].map(|code| {
            Voters::count(self.voter_places(group, code), |place| {
                let is_starting = self.disk(place.disk).state() == DiskState::Starting;
                let from = if is_starting { place.moving.and_then(|moving| moving.from) } else { None };
                self.in_service(place.disk) || from.is_some_and(|from| self.in_service(from))
            })
        });
        let are_enough = present.are_majority() || present.intersects_every_quorum();
        if are_enough && former.all > 0 { former } else { present }
    }

    /// Returns how long a new voter of a group pauses after it has copied `bytes` bytes of rows. Rows get
    /// half of the throttle's rate, so that chunks are written too. Returns `None` if there is no limit, or
    /// if the group cannot afford to wait.
    pub(crate) fn pause_after_rows(&self, group: GroupId, bytes: u64, now: Instant) -> Option<Duration> {
        let limit = self.throttle()?;
        if !self.can_wait_for_voter(group) {
            return None;
        }
        let pause = self.rows_limit.refill(Some(limit / 2), now);
        self.rows_limit.take(bytes);
        self.write_limit.take(bytes);
        // The rows are also charged to the block throttle, so that blocks wait for them.
        self.pause_before_block(bytes, now);
        Some(pause)
    }

    /// Returns whether a group can afford to wait for a new voter. All voters must be in service and not
    /// nearly full, because they cannot remove old index tables until the new voter has copied them. For a
    /// place that is still being copied, the former disk counts as the voter.
    fn can_wait_for_voter(&self, group: GroupId) -> bool {
        let can_wait = |disk: DiskIndex| self.in_service(disk) && !self.disk(disk).is_nearly_full();
        self.voter_places(group, Code::Present).all(|place| match place.moving {
            Some(MoveNow { is_copying: true, from, .. }) => from.is_some_and(can_wait),
            _ => can_wait(place.disk),
        })
    }

    /// Returns the disks that do not count as voters because they are declared lost or have been removed.
    pub(crate) fn former_voters(&self) -> Vec<DiskIndex> {
        let former = self.disks().filter(|(_, disk)| disk.is_lost() || disk.is_removed());
        former.map(|(index, _)| index).collect()
    }
}

/// Packs the partition numbers for [`NodeMap::root_partitions`]. If two of the partitions that provide the
/// root group's voters have moved to the same erasure set, one of them is left out, because they may share
/// disks.
pub(super) fn pack_root_partitions(topology: &TopologyJson) -> u64 {
    let wanted = topology.wanted_root_partitions().into_iter();
    let voting = wanted.filter(|partition| topology.root_partitions().contains(partition));
    voting.rev().fold(0, |packed, partition| packed << 16 | (u64::from(partition) + 1))
}

fn unpack(packed: u64) -> impl Iterator<Item = u16> {
    (0..4).map_while(move |at| ((packed >> (16 * at)) as u16).checked_sub(1))
}

/// The number of voters of a group: in total, in service, and needed for a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters {
    /// Voters whose disks are in service.
    pub in_service: usize,
    /// All voters.
    pub all: usize,
    /// The number of voters that are needed to commit.
    pub majority: usize,
}

impl Voters {
    fn count(places: impl Iterator<Item = PlaceNow>, is_in_service: impl Fn(&PlaceNow) -> bool) -> Voters {
        let mut in_service = 0;
        let mut all = 0;
        for place in places {
            in_service += usize::from(is_in_service(&place));
            all += 1;
        }
        Voters { in_service, all, majority: all / 2 + 1 }
    }

    /// Whether the voters in service can commit.
    pub(crate) fn are_majority(self) -> bool {
        self.in_service >= self.majority
    }

    /// Returns whether at least one voter in service has every committed entry, which holds if the
    /// unavailable voters are not a majority.
    pub fn intersects_every_quorum(self) -> bool {
        self.in_service > 0 && self.all - self.in_service < self.majority
    }

    /// Returns the error for a group that has too few voters in service.
    pub(crate) fn too_few(self, group: GroupId) -> ObjectError {
        let Voters { in_service, majority, .. } = self;
        let of_reads = if self.intersects_every_quorum() {
            ""
        } else {
            "; it cannot be read either until more of its disks are back: `bucketsctl info` says what to do"
        };
        ObjectError::Unavailable(format!(
            "{group} has {in_service} voters in service, and {majority} are needed for writes{of_reads}"
        ))
    }
}

/// The voters of every group of a new deployment, the preferred leader first.
pub(crate) fn founding_voters(topology: &TopologyJson) -> BTreeMap<GroupId, Vec<DiskUuid>> {
    let mut groups = BTreeMap::new();
    let uuids: BTreeMap<u16, DiskUuid> =
        topology.disks().map(|(_, _, disk)| (disk.number, disk.uuid)).collect();
    for (number, partition) in (0u16..).zip(&topology.partitions) {
        let voters = placement::voters(partition.coding, number);
        let disks = voters.as_slice().iter().map(|place| partition.places[usize::from(*place)].disk);
        let voters: Vec<DiskUuid> = disks.filter_map(|disk| uuids.get(&disk).copied()).collect();
        if number == 0 {
            groups.insert(GroupId::ROOT, voters.clone());
        }
        groups.insert(GroupId::partition(number), voters);
    }
    groups
}
