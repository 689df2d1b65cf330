//! Builds the topology with which a root group that has lost most of its voters is recreated.
//!
//! What must hold: the former root group may have assigned generations, incarnations and eras that no
//! remaining disk knows about, and it assigns more if its voters return while isolated from the other nodes.
//! So the new group starts far beyond all of these numbers.

use super::PlanError;
use crate::placement::voters;
use crate::topology::{Refounded, TopologyJson};

/// The number of topology generations that a recreated root group skips. It cannot be much larger, because
/// parts store generations in 32 bits.
pub const GENERATIONS_SKIPPED: u64 = 1 << 20;
/// The number of Raft group incarnations that a recreated root group skips. Groups with a skipped incarnation
/// count as having left the topology, so their replicas are removed.
const INCARNATIONS_SKIPPED: u16 = 1024;
/// The number of eras (ranges of Raft terms) that a recreated root group skips, out of 2^24 in total. This is
/// the most that 64 ordinary recoveries of the root group can use.
const ERAS_SKIPPED: u64 = 1 << 16;
/// The exclusive upper bound of the random offset that is added to a recreated root group's era (range of
/// Raft terms). Two groups that were created without knowing of each other must not share an era, or they
/// would exchange entries.
const ERAS_RANDOM: u64 = 1 << 10;

impl TopologyJson {
    /// Returns the topology in which the disks `lost` are declared lost, and the root group is recreated on
    /// the remaining disks. `known_era` is the latest era (range of Raft terms) among the group's remaining
    /// replicas. No place moves.
    pub fn with_new_root(
        &self,
        lost: &[u16],
        known_era: u64,
        random: u64,
    ) -> Result<TopologyJson, PlanError> {
        let mut next = self.clone();
        next.set_lost(lost, true)?;
        next.generation += GENERATIONS_SKIPPED;
        next.groups.last_incarnation = next.groups.last_incarnation.wrapping_add(INCARNATIONS_SKIPPED);
        let era = known_era.max(self.groups.refounded.era) + ERAS_SKIPPED + random % ERAS_RANDOM;
        next.groups.refounded = Refounded { generation: next.generation, era };
        next.groups.root = vec![next.soundest_partition().ok_or(PlanError::NoSetLeft)?];
        next.check().map_err(PlanError::Invalid)?;
        Ok(next)
    }

    /// Returns the partition with the fewest lost voters, or `None` if all partitions are lost.
    fn soundest_partition(&self) -> Option<u16> {
        let lost = self.lost_partitions();
        let disks = self.numbered_disks();
        let lost_voters = |number: &u16| {
            let partition = &self.partitions[usize::from(*number)];
            let voters = voters(partition.coding, *number);
            let places = voters.as_slice().iter().map(|place| partition.places[usize::from(*place)]);
            places.filter(|place| disks[usize::from(place.disk)].1.is_lost).count()
        };
        let numbers = 0..self.partitions.len() as u16;
        numbers.filter(|number| lost.binary_search(number).is_err()).min_by_key(lost_voters)
    }
}
