//! The Raft groups of a topology: the current group of each partition, the groups that are being
//! bootstrapped, and the location of the root group's voters.
//!
//! What must hold: a group that has left the topology never returns to it. The replicas of such a group can
//! therefore be removed.

use serde::{Deserialize, Serialize};

use super::{TopologyError, TopologyJson, contradiction};
use crate::id::GroupId;

/// The maximum number of voters in the root group.
pub const ROOT_VOTERS_MAX: usize = 32;
/// Incarnation numbers wrap around, so this many numbers after the last allocated one are treated as
/// belonging to future groups rather than to former ones. A disk may have a replica of a future group if the
/// disk failed to store the newest topology before a restart.
const INCARNATIONS_AHEAD_MAX: u16 = 4096;
/// The number of eras that can be encoded in a Raft term. A group starts a new era when it is recovered
/// without its lost voters.
const ERAS_MAX: u64 = 1 << 24;

/// The progress of partition splits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Splits {
    /// The number of splits since the deployment was created. Each split has added one partition.
    pub done: u16,
    /// The number of splits that are still pending.
    pub left: u16,
}

/// The topology's information about Raft groups, other than the current group of each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Groups {
    /// The most recently allocated incarnation number.
    pub last_incarnation: u16,
    /// Raft groups that serve no requests yet: the halves of splitting partitions, the replacement groups of
    /// lost partitions, and the groups of a storage class's new partitions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub new: Vec<NewGroup>,
    /// The partitions whose voter disks also hold the root group's voters. Empty means partition 0. See
    /// [`TopologyJson::root_partitions`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub root: Vec<u16>,
    /// The partitions that were added with a storage class, in ascending order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keyless: Vec<u16>,
    /// The generation and era in which the root group was last bootstrapped again after being lost.
    #[serde(skip_serializing_if = "Refounded::is_never")]
    pub refounded: Refounded,
}

/// The point at which the root group was bootstrapped again to replace a lost root group. Both fields are 0
/// if that has never happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refounded {
    /// A root state whose topology is older than this generation belongs to a former root group.
    pub generation: u64,
    /// Replicas and leaders from an era (recovery epoch) before this one belong to a former root group.
    pub era: u64,
}

impl Refounded {
    fn is_never(&self) -> bool {
        *self == Refounded::default()
    }
}

/// A Raft group that is being bootstrapped. It starts with one voter, which adds the other voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewGroup {
    /// The id of the new group.
    pub group: GroupId,
    /// The disk of the group's first voter.
    pub founder: u16,
    /// The leaders of the new group use Raft terms greater than this one. Event numbers are based on terms,
    /// so this makes them continue after the event numbers of the former group.
    pub term: u64,
}

impl TopologyJson {
    /// The group of a partition. Panics if there is no such partition.
    pub fn group_of(&self, partition: u16) -> GroupId {
        GroupId::incarnation(partition, self.partitions[usize::from(partition)].incarnation)
    }

    /// Whether `group` is the root group or the current group of a partition.
    pub fn is_current(&self, group: GroupId) -> bool {
        match group.as_partition() {
            Some(partition) => {
                usize::from(partition) < self.partitions.len() && self.group_of(partition) == group
            }
            None => group == GroupId::ROOT,
        }
    }

    /// Whether `group` was in an earlier generation of the topology, and is not in this generation. Returns
    /// false for a group that only a later generation contains.
    pub fn has_left(&self, group: GroupId) -> bool {
        let age = self.groups.last_incarnation.wrapping_sub(group.as_incarnation());
        let is_known = group.as_incarnation() == 0 || age <= u16::MAX - INCARNATIONS_AHEAD_MAX;
        is_known && !self.is_current(group) && self.new_group(group).is_none()
    }

    /// Returns the bootstrap record of `group`, if the group serves no requests yet.
    pub fn new_group(&self, group: GroupId) -> Option<NewGroup> {
        self.groups.new.iter().copied().find(|new| new.group == group)
    }

    /// The groups that the lower and the upper half of a partition are being copied to.
    pub fn halves(&self, partition: u16) -> Option<[NewGroup; 2]> {
        let is_half = |new: &&NewGroup| !self.is_current(new.group);
        let of = |number| {
            self.groups.new.iter().filter(is_half).find(|new| new.group.as_partition() == Some(number))
        };
        Some([*of(partition)?, *of(self.upper_half(partition)?)?])
    }

    /// The partitions whose voters are also those of the root group.
    pub fn root_partitions(&self) -> &[u16] {
        if self.groups.root.is_empty() { &[0] } else { &self.groups.root }
    }

    pub(super) fn check_groups(&self) -> Result<(), TopologyError> {
        let count = self.partitions.len();
        let Splits { done, left } = self.splits;
        if usize::from(done) >= count || (count as u16).checked_add(left).is_none() {
            return Err(contradiction(format!(
                "it has {count} partitions after {done} splits, with {left} left"
            )));
        }
        let Refounded { generation, era } = self.groups.refounded;
        let is_possible = generation <= self.generation.min(u32::MAX.into()) && era < ERAS_MAX;
        if !self.groups.refounded.is_never() && !is_possible {
            return Err(contradiction(format!(
                "its root group cannot have begun in generation {generation} and era {era}"
            )));
        }
        if let Some(partition) = self.groups.root.iter().find(|partition| usize::from(**partition) >= count) {
            return Err(contradiction(format!(
                "the root group votes in partition {partition}, which is not in the topology"
            )));
        }
        let numbers = self.key_ranges().after_round().map_or(count as u16, |after| self.partition_at(after));
        let is_wrong = |new: &&NewGroup| {
            new.group.as_partition().is_none_or(|partition| partition >= numbers)
                || self.disk(new.founder).is_none()
        };
        match self.groups.new.iter().find(is_wrong) {
            Some(new) => Err(contradiction(format!("{:?} has no partition or no founder", new.group))),
            None => Ok(()),
        }
    }
}
