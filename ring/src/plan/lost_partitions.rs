//! Keeps the loss of a set from affecting the rest of the deployment: the root group has voters in several
//! sets, and lost partitions are recreated.
//!
//! What must hold:
//! - The root group's voters are on the voter disks of one partition from each of up to three sets. If at
//!   least two sets contribute voters, and each contributes the same number, at least half of the voters
//!   remain after the loss of any one whole set. If M is at most K, at least half also remain after the loss
//!   of M disks in every set.
//! - A recreated partition is empty, and has a new Raft group in a new era (range of terms). Replicas of the
//!   former group that return are removed.

use std::collections::BTreeSet;

use super::PlanError;
use crate::id::GroupId;
use crate::placement::voters;
use crate::spread::fullness;
use crate::topology::{Eras, MemberState, Move, MovePhase, Partition, Place, ROOT_VOTERS_MAX, TopologyJson};

/// The maximum number of sets in which the root group has voters.
const ROOT_SETS: usize = 3;
/// The number of Raft terms in one era. Each recovery of a group starts a new era.
const ERA_TERMS: u64 = 1 << 40;

impl TopologyJson {
    /// Returns the partitions on whose voter disks the root group should have its voters. The partitions that
    /// it currently uses are preferred.
    pub fn wanted_root_partitions(&self) -> Vec<u16> {
        let homes = self.homes();
        let mut wanted = Vec::new();
        let mut voters = 0;
        let mut sets = BTreeSet::new();
        for partition in self.root_partitions().iter().copied().chain(0..homes.len() as u16) {
            let more = usize::from(self.partitions[usize::from(partition)].coding.voters());
            if wanted.len() < ROOT_SETS
                && !self.is_keyless(partition)
                && voters + more <= ROOT_VOTERS_MAX
                && sets.insert(homes[usize::from(partition)])
            {
                wanted.push(partition);
                voters += more;
            }
        }
        wanted
    }

    /// Returns the partitions whose Raft groups may have too few voters left to contain every acknowledged
    /// write. A disk to which a place is still being copied is assumed not to vote yet.
    pub fn lost_partitions(&self) -> Vec<u16> {
        let disks = self.numbered_disks();
        let is_there = |disk: u16| {
            let (_, disk) = disks[usize::from(disk)];
            !disk.is_lost && disk.state != MemberState::Removed
        };
        let votes = |place: &Place| match place.moving {
            Some(Move { phase: MovePhase::Copying, from, .. }) => {
                is_there(place.disk) && from.is_some_and(is_there)
            }
            _ => is_there(place.disk),
        };
        let is_lost = |(number, partition): &(u16, &Partition)| match self.new_group(self.group_of(*number)) {
            Some(new) if !is_there(new.founder) => true,
            _ => partition.layouts().any(|(coding, places)| {
                let voters = voters(coding, *number);
                let left = voters.as_slice().iter().filter(|place| votes(&places[usize::from(**place)]));
                2 * left.count() < voters.as_slice().len()
            }),
        };
        (0u16..).zip(&self.partitions).filter(is_lost).map(|(number, _)| number).collect()
    }

    /// Replaces the given lost Raft groups with new, empty groups. Each partition stays in its set if that
    /// set has enough disks left, and moves to another set otherwise.
    pub(super) fn refound(&mut self, groups: &[GroupId]) -> Result<(), PlanError> {
        let lost = self.lost_partitions();
        // Groups that are no longer current are skipped, because an earlier request has already recreated
        // their partitions.
        let current =
            groups.iter().filter(|group| self.is_current(**group)).filter_map(|group| group.as_partition());
        let partitions: BTreeSet<u16> = current.collect();
        if let Some(partition) = partitions.iter().find(|partition| !lost.contains(partition)) {
            return Err(PlanError::NotLost(*partition));
        }
        if partitions.is_empty() {
            return Ok(());
        }
        let before = self.homes();
        let planned = self.with_new_places(&partitions)?;
        let incarnation = self.next_incarnation();
        for number in partitions.iter().copied() {
            self.groups.new.retain(|new| new.group.as_partition() != Some(number));
            let settled = self.generation;
            let emptied = self.generation;
            let planned = planned.partitions[usize::from(number)].clone();
            self.partitions[usize::from(number)] = Partition { settled, emptied, incarnation, ..planned };
            let era = self.eras_of(number).begun + 1;
            self.eras.insert(number, Eras { begun: era, written: era });
            self.add_group(self.group_of(number), number, era * ERA_TERMS);
        }
        let left: BTreeSet<usize> =
            partitions.iter().map(|partition| before[usize::from(*partition)]).collect();
        left.into_iter().for_each(|set| self.dissolve_if_too_small(set));
        Ok(())
    }

    /// Returns a copy of the topology in which `partitions` have new places on disks that are not lost. Only
    /// the places of these partitions should be used from the copy.
    fn with_new_places(&self, partitions: &BTreeSet<u16>) -> Result<TopologyJson, PlanError> {
        let mut planned = self.clone();
        let mut homes = self.homes();
        let weights = self.set_weights();
        let mut counts = self.partitions_of_sets();
        let is_usable =
            |set: &usize| self.sets[*set].state == MemberState::Active && self.check_size(*set).is_ok();
        let usable: Vec<usize> = (0..self.sets.len()).filter(is_usable).collect();
        let mut changed = BTreeSet::new();
        for partition in partitions.iter().map(|partition| usize::from(*partition)) {
            let home = &mut homes[partition];
            if !usable.contains(home) {
                let heirs = self.heirs(*home, usable.iter().copied()).into_iter();
                let emptiest = heirs.min_by_key(|set| fullness(counts[*set] + 1, weights[*set]));
                *home = emptiest.ok_or(PlanError::NoSetLeft)?;
                counts[*home] += 1;
            }
            let of_partition = &mut planned.partitions[partition];
            (of_partition.coding, of_partition.places, of_partition.former) =
                (self.sets[*home].coding, Vec::new(), None);
            changed.insert(*home);
        }
        changed.into_iter().for_each(|set| planned.spread(set, &homes));
        Ok(planned)
    }

    /// Drains a set that has fewer disks left than its erasure code needs, so that its remaining partitions
    /// move to other sets. If the set still has partitions, nothing is done while other data is moving.
    fn dissolve_if_too_small(&mut self, set: usize) {
        if self.sets[set].state != MemberState::Active || self.check_size(set).is_ok() {
            return;
        }
        let has_partitions = self.partitions_of_sets()[set] > 0;
        let mut without = self.clone();
        without.sets[set].drain();
        if has_partitions {
            without.shrink(&[set]);
        }
        let mut codes = self.partitions.iter().zip(&without.partitions);
        let may_move = self.moves().next().is_none()
            && codes.all(|(was, now)| was.coding == now.coding && was.former.is_none());
        if !has_partitions || may_move {
            *self = without;
        }
    }
}
