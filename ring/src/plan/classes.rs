//! Adds sets with a storage class.
//!
//! What must hold: such a set comes with new, empty partitions, so no data moves. These partitions only ever
//! move to a set of the same class or, when the last set of the class is removed, to sets without a class. A
//! partition is empty until it has been opened for requests, so before that a topology change gives it a new
//! Raft group instead of moving it.

use super::PlanError;
use crate::coding::Coding;
use crate::placement::voters;
use crate::topology::{
    MemberState, NewDisk, NewGroup, PARTITIONS_MAX, Partition, TopologyJson, check_class_name,
};

/// The minimum number of partitions of a set with a storage class, which otherwise gets one partition per
/// disk. The minimum leaves places for disks that are added later.
const PARTITIONS_MIN: usize = 8;

impl TopologyJson {
    pub(super) fn add_class_set(
        &mut self,
        disks: &[NewDisk],
        class: &str,
        coding: Option<Coding>,
    ) -> Result<(), PlanError> {
        check_class_name(class).map_err(PlanError::ClassName)?;
        let coding = coding.or_else(|| self.newest_coding(Some(class))).or_else(|| self.newest_coding(None));
        let coding = coding.unwrap_or(self.founding_coding);
        if coding == Coding::SINGLE {
            return Err(PlanError::NoParity);
        }
        let mut homes = self.homes();
        let first = homes.len();
        let end = homes.len() + disks.len().max(PARTITIONS_MIN);
        if end + usize::from(self.splits.left) > PARTITIONS_MAX {
            return Err(PlanError::TooMany);
        }
        let set = self.append_set(disks, coding)?;
        self.sets[set].class = Some(class.to_owned());
        // Splits in progress are abandoned, because their upper halves would get the partition numbers that
        // the new set's partitions take.
        let halves: Vec<_> =
            self.groups.new.iter().copied().filter(|new| !self.is_current(new.group)).collect();
        self.groups.new.retain(|new| !halves.contains(new));
        let generation = self.generation;
        let incarnation = self.next_incarnation();
        let empty = Partition {
            coding,
            first_place: 0,
            places: Vec::new(),
            settled: generation,
            emptied: generation,
            former: None,
            incarnation,
        };
        self.partitions.resize(end, empty);
        self.groups.keyless.extend(first as u16..end as u16);
        homes.resize(end, set);
        self.spread(set, &homes);
        (first as u16..end as u16)
            .for_each(|partition| self.add_group(self.group_of(partition), partition, 0));
        Ok(())
    }

    /// Gives a new Raft group to each storage-class partition that is not open for requests yet, and whose
    /// places are moving or whose first voter is lost. A move would wait for the former group, which may
    /// never start.
    pub(super) fn restart_unopened_partitions(&mut self) {
        for new in self.groups.new.clone() {
            let Some(number) = new.group.as_partition() else { continue };
            if !self.is_current(new.group) || !self.is_keyless(number) {
                continue;
            }
            let partition = &self.partitions[usize::from(number)];
            let is_there = |disk: &u16| self.disk(*disk).is_some_and(|disk| !disk.is_lost);
            let is_moving =
                partition.former.is_some() || partition.places.iter().any(|place| place.moving.is_some());
            if !is_moving && is_there(&new.founder) {
                continue;
            }
            let voters = voters(partition.coding, number);
            let mut disks = voters.as_slice().iter().map(|place| partition.places[usize::from(*place)].disk);
            let Some(founder) = disks.find(is_there) else { continue };
            let incarnation = self.next_incarnation();
            let partition = &mut self.partitions[usize::from(number)];
            partition.places.iter_mut().for_each(|place| place.moving = None);
            partition.former = None;
            partition.settled = self.generation;
            partition.emptied = self.generation;
            partition.incarnation = incarnation;
            self.groups.new.retain(|other| *other != new);
            self.groups.new.push(NewGroup { group: self.group_of(number), founder, term: new.term });
        }
    }

    /// Returns the erasure code of the newest active set with the storage class `class`. `None` selects the
    /// sets without a class.
    pub(super) fn newest_coding(&self, class: Option<&str>) -> Option<Coding> {
        let mut active = self.sets.iter().filter(|set| set.state == MemberState::Active);
        active.rfind(|set| set.class.as_deref() == class).map(|set| set.coding)
    }

    /// Returns the sets among `sets` that may take over the partitions of `set`: the sets of the same storage
    /// class or, if there are none, the sets without a class.
    pub(super) fn heirs(&self, set: usize, sets: impl Iterator<Item = usize> + Clone) -> Vec<usize> {
        let of =
            |class: &Option<String>| sets.clone().filter(|other| self.sets[*other].class == *class).collect();
        let of_class: Vec<usize> = of(&self.sets[set].class);
        if of_class.is_empty() { of(&None) } else { of_class }
    }
}
