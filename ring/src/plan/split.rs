//! Decides when partitions split, and records each split.
//!
//! What must hold:
//! - Partitions split in complete rounds, so that all partitions are equally large whenever new disks get
//!   their share of the data. New disks normally wait for the end of the round. They do not wait if the
//!   splits cannot proceed, or if a disk is nearly full.
//! - A partition splits only while it is otherwise idle. Both halves get its places, so no chunk moves. Any
//!   change to the partition cancels the attempt to split it.
//! - Each attempt has its own Raft groups. So an attempt completes at most once, and never after it was
//!   cancelled.

use super::PlanError;
use crate::id::GroupId;
use crate::placement::voters;
use crate::topology::{MemberState, NewGroup, PARTITIONS_MAX, Partition, TopologyJson};

/// Partitions are added until no disk has to deviate from its share of the places by more than this fraction.
const DEVIATION_MAX: f64 = 0.07;
/// Once there are this many partitions per disk, no more are added to spread the data more evenly over the
/// disks. Each partition costs memory and CPU time.
const FOR_SHARES_PER_DISK_MAX: usize = 8;
/// Large partitions are not split any further once there are this many partitions per disk.
const FOR_SIZE_PER_DISK_MAX: usize = 16;
/// The maximum number of splitting partitions that may be copied at the same time. The splits finish in
/// order.
const AT_ONCE: u16 = 128;

impl TopologyJson {
    /// Schedules as many splits as are needed to give each disk an even share of the places.
    pub(super) fn want_enough_partitions(&mut self) {
        let mut weights = self.set_weights();
        let count = self.key_ranges().count;
        weights
            .iter_mut()
            .zip(&self.sets)
            .filter(|(_, set)| set.class.is_some())
            .for_each(|(weight, _)| *weight = 0);
        let mut wanted = count + self.splits.left;
        while !self.are_enough(wanted.into(), &weights)
            && let Some(doubled) = wanted.checked_mul(2).filter(|doubled| self.can_number(*doubled))
        {
            wanted = doubled;
        }
        self.splits.left = wanted - count;
    }

    /// Whether there are enough partition numbers for `partitions` partitions with keys, in addition to the
    /// keyless partitions.
    fn can_number(&self, partitions: u16) -> bool {
        usize::from(partitions) + self.groups.keyless.len() <= PARTITIONS_MAX
    }

    /// Whether `partitions` partitions are enough to be distributed evenly over sets with these `weights` and
    /// over their disks, and for at least half of the disks to lead a partition. Also true once the limit of
    /// partitions per disk is reached.
    fn are_enough(&self, partitions: usize, weights: &[u128]) -> bool {
        let with_keys = (0..self.sets.len()).filter(|set| self.sets[*set].class.is_none());
        let disks: usize = with_keys.map(|set| self.active_disks(set).count()).sum();
        let total = weights.iter().sum::<u128>() as f64;
        let weight = self.disk_weight();
        // Returns `exact` rounded down and rounded up. With the tolerance, a whole number that has a small
        // floating-point error rounds to itself in both directions.
        let rounded = |exact: f64| [(exact + 1e-6).floor(), (exact - 1e-6).ceil()];
        let is_even = |set: usize| {
            let share = partitions as f64 * weights[set] as f64 / total;
            let n = f64::from(self.sets[set].coding.n());
            let of_set = || self.active_disks(set).map(&weight);
            let of_all: f64 = of_set().map(|weight| weight as f64).sum();
            of_set().all(|weight| {
                // The fraction of the set's partitions that have a place on this disk. It is capped at 1,
                // because a disk has at most one place of each partition.
                let part = (n * weight as f64 / of_all).min(1.0);
                let mut places = rounded(share).into_iter().flat_map(|count| rounded(count * part));
                places.all(|places| (places / (share * part) - 1.0).abs() <= DEVIATION_MAX)
            })
        };
        partitions >= FOR_SHARES_PER_DISK_MAX * disks
            || 2 * partitions >= disks && (0..self.sets.len()).filter(|set| weights[*set] > 0).all(is_even)
    }

    /// Whether a round of splits may begin because partitions are large.
    pub fn may_split_for_size(&self) -> bool {
        self.splits.left == 0
            && self.key_ranges().after_round().is_some_and(|after| self.can_number(after))
            && self.partitions.len() < FOR_SIZE_PER_DISK_MAX * self.disks().count()
    }

    /// Begins a round of splits, unless the number of partitions with keys is no longer `partitions`.
    pub(super) fn split_for_size(&mut self, partitions: u16) {
        if self.key_ranges().count == partitions && self.may_split_for_size() {
            self.splits.left = partitions;
        }
    }

    /// Whether splits are pending and nothing in the topology prevents them from finishing. While this is
    /// true, new disks wait for their share of the data, unless a disk is nearly full.
    pub fn is_splitting(&self) -> bool {
        let is_full = self.sets.iter().any(|set| set.is_full);
        self.splits.left > 0 && !is_full && self.unsettled_partitions().next().is_none()
    }

    /// Returns the partitions that are moving, are changing their erasure code, have a lost disk, or have a
    /// new Raft group that serves no requests yet.
    fn unsettled_partitions(&self) -> impl Iterator<Item = u16> {
        let disks = self.numbered_disks();
        let is_settled = move |number: u16, of: &Partition| {
            of.former.is_none()
                && of
                    .places
                    .iter()
                    .all(|place| place.moving.is_none() && !disks[usize::from(place.disk)].1.is_lost)
                && self.new_group(self.group_of(number)).is_none()
        };
        (0u16..)
            .zip(&self.partitions)
            .filter(move |(number, of)| !is_settled(*number, of))
            .map(|(number, _)| number)
    }

    /// Whether a partition is among the next ones to split. This does not check that the partition is idle,
    /// which a split also requires.
    pub fn is_due_to_split(&self, partition: u16) -> bool {
        let ranges = self.key_ranges();
        let upper = self.index_of(partition).and_then(|index| ranges.upper_half(index));
        upper.is_some_and(|upper| upper - ranges.count < self.splits.left.min(AT_ONCE))
    }

    /// Begins another attempt to split the partition of a group, whose leader is in `term`.
    pub(super) fn begin_split(&mut self, group: GroupId, term: u64) -> Result<(), PlanError> {
        let partition = self.cancel_split(group)?;
        let is_due =
            self.is_due_to_split(partition) && self.unsettled_partitions().all(|other| other != partition);
        let upper = if is_due { self.upper_half(partition) } else { None };
        let upper = upper.ok_or(PlanError::NoSplit(partition))?;
        let incarnation = self.next_incarnation();
        for half in [partition, upper] {
            self.add_group(GroupId::incarnation(half, incarnation), partition, term);
        }
        Ok(())
    }

    /// Cancels the attempt to split the partition of `group`, if there is one, and returns the partition.
    /// Fails if `group` is not the partition's current group.
    pub(super) fn cancel_split(&mut self, group: GroupId) -> Result<u16, PlanError> {
        let partition = group.as_partition().unwrap_or_default();
        if group == GroupId::ROOT || !self.is_current(group) {
            return Err(PlanError::NoSplit(partition));
        }
        if let Some(halves) = self.halves(partition) {
            self.groups.new.retain(|new| !halves.contains(new));
        }
        Ok(partition)
    }

    /// Completes a split by handing the keys of a partition over to its two halves. `lower` is the group of
    /// the lower half. Does nothing if the split is already complete.
    pub(super) fn finish_split(&mut self, lower: GroupId) -> Result<(), PlanError> {
        let partition = lower.as_partition().unwrap_or_default();
        if self.is_current(lower) {
            return Ok(());
        }
        let is_next = self.splits.left > 0 && self.next_to_split() == partition;
        let halves = self.halves(partition).filter(|[first, _]| is_next && first.group == lower);
        let halves = halves.ok_or(PlanError::NoSplit(partition))?;
        self.groups.new.retain(|new| !halves.contains(new));
        self.partitions[usize::from(partition)].incarnation = lower.as_incarnation();
        self.add_upper_half();
        if self.splits.left == 0 && self.waiting_disks().is_empty() {
            // New disks that could not wait for the splits received their data while the partitions were
            // larger, and thus less evenly. Mark the sets so that their places are spread again.
            let active = self.sets.iter_mut().filter(|set| set.state == MemberState::Active);
            active.for_each(|set| set.is_uneven = true);
        }
        Ok(())
    }

    fn add_upper_half(&mut self) {
        let partition = self.next_to_split();
        if let Some(eras) = self.eras.get(&partition).copied() {
            self.eras.insert(self.partitions.len() as u16, eras);
        }
        self.partitions.push(self.partitions[usize::from(partition)].clone());
        (self.splits.done, self.splits.left) = (self.splits.done + 1, self.splits.left - 1);
    }

    /// Returns the topology with the places as they will be after all pending splits. Use it for planning
    /// only, because its Raft groups are not the ones that the partitions will have.
    pub fn after_splits(&self) -> TopologyJson {
        let mut later = self.clone();
        later.groups.new.clear();
        while later.splits.left > 0 {
            later.add_upper_half();
        }
        later
    }

    /// Cancels the attempts to split partitions that have changed since `before`.
    pub(super) fn end_disturbed_splits(&mut self, before: &TopologyJson) {
        if self.groups.new.is_empty() {
            return;
        }
        let of = |topology: &TopologyJson, partition: u16| {
            (topology.partitions.get(usize::from(partition)).cloned(), topology.eras_of(partition))
        };
        let unsettled: Vec<u16> = self.unsettled_partitions().collect();
        let splitting = self.groups.new.iter().filter_map(|new| new.group.as_partition());
        let is_disturbed =
            |partition: &u16| unsettled.contains(partition) || of(self, *partition) != of(before, *partition);
        let ended: Vec<NewGroup> =
            splitting.filter(is_disturbed).filter_map(|of| self.halves(of)).flatten().collect();
        self.groups.new.retain(|new| !ended.contains(new));
    }

    /// Allocates an incarnation number that no Raft group is using.
    pub(super) fn next_incarnation(&mut self) -> u16 {
        loop {
            let next = self.groups.last_incarnation.wrapping_add(1);
            self.groups.last_incarnation = next;
            let of_new = self.groups.new.iter().map(|new| new.group.as_incarnation());
            if next != 0
                && !self.partitions.iter().map(|of| of.incarnation).chain(of_new).any(|used| used == next)
            {
                return next;
            }
        }
    }

    /// Adds a new Raft group on the places of a partition. The group's preferred leader bootstraps it.
    pub(super) fn add_group(&mut self, group: GroupId, partition: u16, term: u64) {
        let of_partition = &self.partitions[usize::from(partition)];
        let first = voters(of_partition.coding, group.as_partition().unwrap_or_default()).as_slice()[0];
        let founder = of_partition.places[usize::from(first)].disk;
        self.groups.new.push(NewGroup { group, founder, term });
    }
}
