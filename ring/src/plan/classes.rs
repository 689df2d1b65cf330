//! Adds sets with a storage class.
//!
//! What must hold: such a set comes with new, empty partitions, so nothing moves. They only ever move to a set of the same class, or, when its
//! last one is removed, to sets without a class.

use super::PlanError;
use crate::coding::Coding;
use crate::topology::{
    LEVEL_OF_CLASSES, MemberState, NewDisk, PARTITIONS_MAX, Partition, TopologyJson, check_class_name,
};

/// A set gets a partition for each disk, and at least so many: disks that are added later get a share of their places.
const PARTITIONS_MIN: usize = 8;

impl TopologyJson {
    pub(super) fn add_class_set(
        &mut self,
        disks: &[NewDisk],
        class: &str,
        coding: Option<Coding>,
    ) -> Result<(), PlanError> {
        if self.level < LEVEL_OF_CLASSES {
            return Err(PlanError::NeedsLevel {
                what: "a set with a storage class",
                level: LEVEL_OF_CLASSES,
            });
        }
        check_class_name(class).map_err(PlanError::ClassName)?;
        let coding = coding.or_else(|| self.newest_coding(Some(class))).or_else(|| self.newest_coding(None));
        let coding = coding.unwrap_or(self.founding_coding);
        if coding == Coding::SINGLE {
            return Err(PlanError::NoParity);
        }
        let mut homes = self.homes();
        let (first, end) = (homes.len(), homes.len() + disks.len().max(PARTITIONS_MIN));
        if end + usize::from(self.splits.left) > PARTITIONS_MAX {
            return Err(PlanError::TooMany);
        }
        let set = self.append_set(disks, coding)?;
        self.sets[set].class = Some(class.to_owned());
        // The upper halves of splits that are under way have the numbers that these partitions get.
        let halves: Vec<_> =
            self.groups.new.iter().copied().filter(|new| !self.is_current(new.group)).collect();
        self.groups.new.retain(|new| !halves.contains(new));
        let (generation, incarnation) = (self.generation, self.next_incarnation());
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

    /// The code of the newest active set of a class.
    pub(super) fn newest_coding(&self, class: Option<&str>) -> Option<Coding> {
        let mut active = self.sets.iter().filter(|set| set.state == MemberState::Active);
        active.rfind(|set| set.class.as_deref() == class).map(|set| set.coding)
    }

    /// Those of `sets` that may take the partitions of a set: the ones of its class, or else the ones without a class.
    pub(super) fn heirs(&self, set: usize, sets: impl Iterator<Item = usize> + Clone) -> Vec<usize> {
        let of =
            |class: &Option<String>| sets.clone().filter(|other| self.sets[*other].class == *class).collect();
        let of_class: Vec<usize> = of(&self.sets[set].class);
        if of_class.is_empty() { of(&None) } else { of_class }
    }
}
