//! Computes the first topology of a deployment, and the next topology when sets and disks are added, removed
//! or replaced.
//!
//! What must hold:
//! - The next topology depends only on the current one and the change, so that all nodes compute the same
//!   result.
//! - A new set gets its share of the partitions, according to its capacity. No other partitions move, unless
//!   moves are waiting for space: see [`divert`].
//! - [`crate::spread`] assigns the partitions of a set to its disks. A place that stays on its disk keeps its
//!   slot.
//! - The same rule spreads each set over its disks, whatever has changed: see [`shares`].
//! - Only one change runs at a time. While places are moving, no other places start to move, except the
//!   places of lost disks and in the cases that this list describes.
//! - New disks wait for their share until the current moves have finished, and until there is space for all
//!   data of lost disks ([`Change::LevelSet`]). Until then, they only take places from lost disks
//!   ([`Change::RelieveDisks`]) and from fuller disks ([`Change::Rebalance`]).
//! - A new set does take partitions while other places are moving, because the other sets may need the space
//!   that these partitions occupy ([`TopologyJson::can_take_more`]).
//! - [`recode`] describes what happens when a set gets another erasure code.
//! - If there are too few partitions for new disks, the disks wait until the partitions have [`split`].

mod cancel;
mod classes;
mod divert;
mod error;
mod lost_disks;
mod lost_partitions;
mod lost_root;
mod rebalance;
mod recode;
mod shares;
mod split;

use crate::coding::Coding;
use crate::endpoint::NodeAddress;
use crate::id::GroupId;
use crate::id::{DeploymentId, DiskUuid};
use crate::topology::{
    DISKS_MAX, LEVEL_NEWEST, MemberState, Move, MovePhase, NewDisk, NodeLabels, Partition, Place, SETS_MAX,
    Throttle, TopologyDisk, TopologyJson, TopologySet, partitions_default,
};
use crate::topology::{Groups, Splits};
pub use error::PlanError;
pub use lost_root::GENERATIONS_SKIPPED;
pub use rebalance::{DiskUse, PlaceMove, Rebalancing, Step, Stored, first_moves};
use std::collections::{BTreeMap, BTreeSet};

/// The weight of each disk if the size of any disk is not known. It is divisible by every K+M, so that shares are exact.
const WEIGHT_ALIKE: u64 = 144_403_552_893_600;

/// The value of [`TopologyDisk::since`] for a disk that is still waiting for its share of the data.
const WAITS: u64 = 0;

/// A change of the topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a set of at least K+M disks, and moves partitions to it. While other data is moving, the set does
    /// not get its full share yet: see [`Change::LevelSet`].
    AddSet {
        /// The disks of the new set.
        disks: Vec<NewDisk>,
    },
    /// Adds a set of at least K+M disks that stores only the bodies of objects with a given storage class. No
    /// data moves.
    AddClassSet {
        /// The disks of the new set.
        disks: Vec<NewDisk>,
        /// The name of the new set's storage class.
        class: String,
        /// The new set's erasure code. `None` selects the code of the newest set of the same class, or else
        /// of the newest set without a class.
        coding: Option<Coding>,
    },
    /// Adds disks to a set. The disks get their share of the data once no other data is moving.
    AddDisks {
        /// The set.
        set: u16,
        /// The disks.
        disks: Vec<NewDisk>,
    },
    /// Drains disks, and removes them when they are empty.
    RemoveDisks {
        /// The numbers of the disks to remove.
        disks: Vec<u16>,
    },
    /// Drains all disks of a set, and removes them when they are empty.
    RemoveSet {
        /// The set.
        set: u16,
    },
    /// Changes the erasure code for new objects, and rewrites existing objects with the new code.
    Recode {
        /// The set to change. `None` selects all active sets without a storage class.
        set: Option<u16>,
        /// The new code.
        coding: Coding,
    },
    /// Replaces a disk that has failed permanently. Its chunks are reconstructed from the other disks.
    ReplaceDisk {
        /// The lost disk.
        old: DiskUuid,
        /// The replacement.
        new: NewDisk,
    },
    /// Declares disks lost until they return. Raft groups continue without the replicas on these disks. If a
    /// set has enough other disks, these take over the places of the lost disks.
    LoseDisks {
        /// The numbers of the lost disks.
        disks: Vec<u16>,
    },
    /// Like [`Change::LoseDisks`], but other disks take only as many places as they have space for. The
    /// remaining places stay on the lost disks until these are replaced or return, disks are added, or space
    /// becomes free.
    RelieveDisks {
        /// The numbers of the lost disks.
        disks: Vec<u16>,
        /// Pairs of a disk number and the number of places that the disk has space for. Disks that are not
        /// listed take no places.
        room: Vec<(u16, u16)>,
    },
    /// Readmits a lost disk that has returned. Places that are still moving away from the disk move back to
    /// it.
    ReadmitDisk {
        /// The number of the disk that has returned.
        disk: u16,
    },
    /// Records the sizes of disks whose sizes are still unknown, because a cluster file does not contain
    /// them.
    NoteSizes {
        /// Pairs of a disk number and the disk's size in bytes.
        sizes: Vec<(u16, u64)>,
    },
    /// Changes the limits on moves.
    SetThrottle(Throttle),
    /// Changes [`TopologyJson::keeps_reserve`].
    KeepReserve(bool),
    /// Records which sets are full, meaning that only the space reserved for rebuilds is left. All other sets
    /// are marked as not full. No set is marked as full unless `TopologyJson::keeps_reserve` is set.
    NoteFull {
        /// The numbers of the full sets.
        sets: Vec<u16>,
    },
    /// Changes the location labels of a node, which may not exist yet.
    LabelNode {
        /// The node's host and port.
        node: String,
        /// The new labels. They replace the previous ones.
        labels: NodeLabels,
    },
    /// Starts or ends the maintenance of a node.
    MaintainNode {
        /// The node's host and port.
        node: String,
        /// Whether the node is in maintenance.
        is_drained: bool,
    },
    /// Records that the remaining replicas of a partition's Raft group continue without the lost ones, in a
    /// new era (range of Raft terms).
    BeginEra {
        /// The partition.
        partition: u16,
        /// The current era (range of Raft terms) of the remaining replicas.
        from: u64,
        /// The new era (range of Raft terms).
        era: u64,
    },
    /// Records that a partition's Raft group is about to write an entry in a new era (range of Raft terms).
    NoteEra {
        /// The partition.
        partition: u16,
        /// The era (range of Raft terms) in which the entry will be written.
        era: u64,
    },
    /// Assigns all disks of a single-machine deployment to `node`. As long as the deployment has only one
    /// node, this also renames that node.
    NameNode {
        /// The node.
        node: NodeAddress,
    },
    /// Gives the disks of a set their share of the data. This is needed if disks were added while other data
    /// was moving, or if lost disks have returned or were replaced. While any data is moving, only a new set
    /// can be levelled, and it gets only part of its share.
    LevelSet {
        /// The set.
        set: u16,
    },
    /// Cancels the current moves, and returns the places to their previous disks. Disks that were to be
    /// removed stay, and new disks are removed unless a partition has already moved to them. If the moves
    /// were a rebalancing, automatic rebalancing stays off until [`Throttle::rebalance`] is set again.
    CancelMoves,
    /// Finishes an upgrade by raising the format level. From then on, builds that do not support this level
    /// are refused.
    RaiseLevel {
        /// The new level, which every node understands.
        level: u16,
    },
    /// Moves places within sets so that disks are evenly full.
    Rebalance(Rebalancing),
    /// Moves a partition to another set, because moves are blocked by a lack of space. See
    /// [`TopologyJson::diversion`].
    Divert {
        /// The generation of the topology for which this change was planned.
        generation: u64,
        /// The partition.
        partition: u16,
        /// The target set. `None` means that the partition is currently moving, and first has to return to
        /// its former disks.
        set: Option<u16>,
    },
    /// Begins a round of splits, which doubles the number of partitions, because the partitions have grown
    /// large.
    SplitPartitions {
        /// The number of partitions with keys when the change was requested. The change has no effect if that
        /// number is different by the time the change is applied.
        partitions: u16,
    },
    /// Gives a partition two new Raft groups for its halves, replacing the groups of any earlier attempt to
    /// split it.
    BeginSplit {
        /// The partition's current Raft group.
        group: GroupId,
        /// The term of the leader of the partition's current Raft group.
        term: u64,
    },
    /// Ensures that no earlier attempt to split a partition can be completed. Fails if an attempt has already
    /// been completed.
    CancelSplit {
        /// The partition's current Raft group.
        group: GroupId,
    },
    /// Completes a split: the two halves of a partition take over its keys.
    FinishSplit {
        /// The group of the lower half.
        lower: GroupId,
    },
    /// Moves the root group's voters to the disks of the partitions in
    /// [`TopologyJson::wanted_root_partitions`].
    SpreadRoot,
    /// Recreates partitions that have lost too many voters as empty partitions. All their objects are
    /// discarded, so that their keys can be written again.
    RefoundPartitions {
        /// The current Raft groups of the lost partitions.
        groups: Vec<GroupId>,
    },
    /// Lets the new Raft group of a recreated partition, or of a new partition of a storage class, serve
    /// requests. By then, the group has its voters and the settings of all buckets.
    OpenGroup {
        /// The group.
        group: GroupId,
    },
}

impl TopologyJson {
    /// Builds generation 1 of a new deployment's topology. Disks are numbered in order, and each set gets
    /// consecutive partitions. `partitions` defaults to [`partitions_default`]. The caller must check the
    /// result with [`TopologyJson::check`].
    pub fn found(
        deployment: DeploymentId,
        mut sets: Vec<TopologySet>,
        partitions: Option<u16>,
    ) -> TopologyJson {
        let mut disks = 0u16;
        for disk in sets.iter_mut().flat_map(|set| &mut set.disks) {
            disk.number = disks;
            disks = disks.saturating_add(1);
        }
        let count = partitions.map_or_else(|| partitions_default(disks.into()), usize::from);
        let founding_coding = sets.first().map_or(Coding::TWO_COPIES, |set| set.coding);
        let unplaced = Partition {
            coding: founding_coding,
            first_place: 0,
            places: Vec::new(),
            settled: 1,
            emptied: 1,
            former: None,
            incarnation: 0,
        };
        let partitions = vec![unplaced; count];
        let throttle = Throttle::default();
        let mut topology = TopologyJson {
            deployment,
            generation: 1,
            founding: 0,
            founding_coding,
            level: LEVEL_NEWEST,
            sets,
            partitions,
            throttle,
            keeps_reserve: false,
            rebalanced: Vec::new(),
            labels: BTreeMap::new(),
            maintained: BTreeSet::new(),
            eras: BTreeMap::new(),
            splits: Splits::default(),
            groups: Groups::default(),
        };
        if topology.check_sets().is_err() {
            return topology;
        }
        let mut total = 0;
        let weights = topology.set_weights().into_iter();
        let ends: Vec<u128> = weights
            .map(|weight| {
                total += weight;
                total
            })
            .collect();
        let home = |partition| ends.partition_point(|end| *end <= partition as u128 * total / count as u128);
        let homes: Vec<usize> = (0..count).map(home).collect();
        (0..topology.sets.len()).for_each(|set| topology.spread(set, &homes));
        topology.founding = topology.founding_hash();
        topology
    }

    /// Returns the next generation of the topology, with `change` applied and the moves that the change
    /// requires.
    pub fn after(&self, change: &Change) -> Result<TopologyJson, PlanError> {
        self.after_with_splits(change, true)
    }

    /// Like [`TopologyJson::after`]. But unless `may_split` is set, new disks get their share of the present
    /// partitions at once, however uneven that share is.
    pub fn after_with_splits(&self, change: &Change, may_split: bool) -> Result<TopologyJson, PlanError> {
        let mut next = self.clone();
        next.generation += 1;
        // Update `Partition::emptied` first, because a topology written by an older build does not record it.
        next.note_emptied();
        let is_moving = self.moves_under_way().next().is_some();
        self.check_may_begin(change, is_moving)?;
        match change {
            Change::AddSet { disks } => {
                let set = next.append_set(disks, self.newest_coding(None).unwrap_or(self.founding_coding))?;
                next.grow_or_wait(set, is_moving, may_split)?;
            }
            Change::AddClassSet { disks, class, coding } => next.add_class_set(disks, class, *coding)?,
            Change::AddDisks { set, disks } => {
                let set = next.active_set(*set)?;
                next.append_disks(set, disks, WAITS)?;
                next.grow_or_wait(set, is_moving, may_split)?;
            }
            Change::RemoveDisks { disks } if self.are_lost(disks) => next.remove_lost(disks)?,
            // Disks and sets that are still waiting for their share, and have no places yet, can be removed
            // without moving data.
            Change::RemoveDisks { disks } if self.are_waiting(disks) => drop(next.drain_disks(disks)?),
            Change::RemoveSet { set } if self.is_waiting_set(*set) => {
                let set = next.active_set(*set)?;
                next.sets[set].drain();
            }
            Change::RemoveDisks { disks } => next.remove_disks(disks)?,
            Change::RemoveSet { set } => next.remove_set(*set)?,
            Change::Recode { set, coding } => next.recode(*set, *coding)?,
            Change::ReplaceDisk { old, new } => next.replace_disk(*old, new)?,
            Change::LoseDisks { disks } => {
                next.set_lost(disks, true)?;
                // The error is ignored: if there are too few other disks, the lost disks simply keep their
                // places.
                let _ = next.relieve(disks, true, None);
            }
            Change::RelieveDisks { disks, room } => {
                next.set_lost(disks, true)?;
                let _ = next.relieve(disks, true, Some(room.iter().copied().collect()));
            }
            Change::ReadmitDisk { disk } => {
                next.set_lost(&[*disk], false)?;
                if self.are_lost(&[*disk]) {
                    next.return_places(*disk);
                }
            }
            Change::NoteSizes { sizes } => {
                let unknown = next.sets.iter_mut().flat_map(|set| &mut set.disks);
                for disk in unknown.filter(|disk| disk.capacity_bytes == 0) {
                    let size = sizes.iter().find(|(number, _)| *number == disk.number);
                    disk.capacity_bytes = size.map_or(0, |(_, bytes)| *bytes);
                }
            }
            Change::SetThrottle(throttle) => next.throttle = *throttle,
            Change::KeepReserve(is_kept) => {
                next.keeps_reserve = *is_kept;
                next.sets.iter_mut().for_each(|set| set.is_full &= is_kept);
            }
            Change::NoteFull { sets } => {
                for (number, set) in (0u16..).zip(&mut next.sets) {
                    set.is_full = self.keeps_reserve && sets.contains(&number);
                }
            }
            Change::LabelNode { node, labels } => next.label_node(node, labels)?,
            Change::MaintainNode { node, is_drained: true } => drop(next.maintained.insert(node.clone())),
            Change::MaintainNode { node, is_drained: false } => drop(next.maintained.remove(node)),
            Change::BeginEra { partition, from, era } => {
                let eras = next.eras.entry(*partition).or_default();
                if eras.written > *from || eras.begun >= *era {
                    return Err(PlanError::LaterEra(*partition));
                }
                eras.begun = *era;
            }
            Change::NoteEra { partition, era } => {
                let eras = next.eras.entry(*partition).or_default();
                if eras.begun != *era {
                    return Err(PlanError::LaterEra(*partition));
                }
                eras.written = *era;
            }
            Change::NameNode { node } => next.name_node(node)?,
            Change::LevelSet { set } => {
                let set = next.active_set(*set)?;
                next.grow(set)?;
            }
            Change::CancelMoves => next.cancel_moves()?,
            Change::RaiseLevel { level } if *level < self.level => {
                return Err(PlanError::EarlierLevel(self.level));
            }
            Change::RaiseLevel { level } => next.level = *level,
            Change::Rebalance(rebalancing) => next.move_places(rebalancing)?,
            Change::Divert { generation, partition, set } => next.divert(*generation, *partition, *set)?,
            Change::SplitPartitions { partitions } => next.split_for_size(*partitions),
            Change::BeginSplit { group, term } => next.begin_split(*group, *term)?,
            Change::CancelSplit { group } => drop(next.cancel_split(*group)?),
            Change::FinishSplit { lower } => next.finish_split(*lower)?,
            Change::SpreadRoot if self.wanted_root_partitions() == self.root_partitions() => {}
            Change::SpreadRoot => next.groups.root = self.wanted_root_partitions(),
            Change::RefoundPartitions { groups } => next.refound(groups)?,
            Change::OpenGroup { group } => {
                next.groups.new.retain(|new| new.group != *group || !self.is_current(*group))
            }
        }
        let codes = self.partitions.iter().zip(&next.partitions).map(|(was, now)| (was.coding, now.coding));
        if !matches!(change, Change::Recode { .. } | Change::RefoundPartitions { .. })
            && let Some((partition, (from, to))) = codes.enumerate().find(|(_, (from, to))| from != to)
        {
            return Err(PlanError::OtherCode { partition, from, to });
        }
        next.restart_unopened_partitions();
        next.remove_drained();
        next.note_emptied();
        next.end_disturbed_splits(self);
        let nodes: BTreeSet<String> =
            next.disks().filter_map(|(.., disk)| disk.endpoint.node()).map(NodeAddress::name).collect();
        next.maintained.retain(|node| nodes.contains(node));
        // Check the result before it can be committed, because every node has to accept a committed topology.
        next.check().map_err(PlanError::Invalid)?;
        Ok(next)
    }

    /// Fails if `change` has to wait until all moves have finished, or until all parts have been rewritten
    /// with their partition's erasure code.
    fn check_may_begin(&self, change: &Change, is_moving: bool) -> Result<(), PlanError> {
        let is_always_possible = match change {
            Change::AddSet { .. } | Change::AddDisks { .. } => is_moving,
            Change::RemoveSet { set } => self.is_waiting_set(*set),
            Change::AddClassSet { .. }
            | Change::ReplaceDisk { .. }
            | Change::LoseDisks { .. }
            | Change::RelieveDisks { .. }
            | Change::ReadmitDisk { .. }
            | Change::NoteSizes { .. }
            | Change::CancelMoves
            | Change::NameNode { .. }
            | Change::MaintainNode { .. }
            | Change::BeginEra { .. }
            | Change::NoteEra { .. }
            | Change::RaiseLevel { .. }
            | Change::KeepReserve(_)
            | Change::NoteFull { .. }
            | Change::SplitPartitions { .. }
            | Change::BeginSplit { .. }
            | Change::CancelSplit { .. }
            | Change::FinishSplit { .. }
            | Change::SpreadRoot
            | Change::RefoundPartitions { .. }
            | Change::OpenGroup { .. }
            | Change::SetThrottle(_) => true,
            Change::RemoveDisks { disks } => self.are_lost(disks) || self.are_waiting(disks),
            _ => false,
        };
        if is_always_possible {
            return Ok(());
        }
        let is_idle_enough = match change {
            // Moves that only wait to delete old chunks from a lost disk do not count in `is_moving`, so they
            // do not block adding disks.
            Change::AddSet { .. } | Change::AddDisks { .. } => !is_moving,
            Change::LevelSet { set } => !is_moving || self.can_take_more(*set),
            // Rebalancing is allowed during moves if new disks are waiting, because moves that are short of
            // space would never finish without those disks.
            Change::Rebalance(_) => !is_moving || !self.waiting_disks().is_empty(),
            // A set may be removed while its own disks are still deleting chunks that have moved away,
            // because a failed disk would never finish deleting them.
            Change::RemoveSet { set } => self.is_only_emptied(*set),
            Change::Divert { .. } => true,
            _ => false,
        };
        if !is_idle_enough {
            self.check_idle()?;
        }
        self.check_recoded(change)
    }

    /// Fails if any active set has fewer than K+M usable disks.
    fn check_sizes(&self) -> Result<(), PlanError> {
        let is_active = |set: &usize| self.sets[*set].state == MemberState::Active;
        (0..self.sets.len()).filter(is_active).try_for_each(|set| self.check_size(set))
    }

    /// Fails if the set has fewer than K+M usable disks, which is too few to spread its partitions again.
    fn check_size(&self, set: usize) -> Result<(), PlanError> {
        let disks = self.active_disks(set).count();
        let coding = self.sets[set].coding;
        if disks < usize::from(coding.n()) {
            Err(PlanError::TooFewLeft { set, disks, coding })
        } else {
            Ok(())
        }
    }

    /// Returns the next generation of the topology after a move has completed `phase`.
    /// [`MovePhase::Dropping`] follows [`MovePhase::Copying`], unless the move has no source disk because
    /// that disk is gone for good. Returns `None` if the place has no move that began in generation `since`
    /// and is in `phase`.
    pub fn after_phase(
        &self,
        partition: u16,
        place: u8,
        since: u64,
        phase: MovePhase,
    ) -> Option<TopologyJson> {
        let mut next = self.clone();
        next.generation += 1;
        let of_partition = next.partitions.get_mut(usize::from(partition))?;
        let moving = &mut of_partition.place_mut(place)?.moving;
        let over = moving.filter(|moving| moving.since == since && moving.phase == phase)?;
        let is_dropped = phase == MovePhase::Dropping || over.from.is_none();
        *moving =
            (!is_dropped).then_some(Move { phase: MovePhase::Dropping, may_lack_chunks: false, ..over });
        of_partition.settled = of_partition.settled.max(since);
        if is_dropped {
            next.remove_drained();
        }
        next.note_emptied();
        debug_assert_eq!(next.check(), Ok(()));
        Some(next)
    }

    /// Returns the active disks that are still waiting for their share of the data, except lost disks.
    pub fn waiting_disks(&self) -> BTreeSet<u16> {
        let waits =
            |disk: &TopologyDisk| disk.since == WAITS && disk.state == MemberState::Active && !disk.is_lost;
        self.disks().filter(|(.., disk)| waits(disk)).map(|(.., disk)| disk.number).collect()
    }

    /// Whether all of `disks` are still waiting for their share of the data and have no places yet.
    fn are_waiting(&self, disks: &[u16]) -> bool {
        let waiting = self.waiting_disks();
        let used = self.used_disks();
        !disks.is_empty() && disks.iter().all(|disk| waiting.contains(disk) && !used.contains(disk))
    }

    /// Whether all disks of a set are still waiting for their share of the data and have no places yet.
    fn is_waiting_set(&self, set: u16) -> bool {
        self.are_waiting(&self.disks_of(set))
    }

    /// Whether a new set can take over partitions while other partitions are moving. That requires that all
    /// its disks are still waiting for their full share, and that none of the partitions that it already has
    /// is moving.
    pub fn can_take_more(&self, set: u16) -> bool {
        let disks = self.disks_of(set);
        let waiting = self.waiting_disks();
        let homes = self.homes();
        let is_of_set = |partition: u16| homes[usize::from(partition)] == usize::from(set);
        !disks.is_empty()
            && disks.iter().all(|disk| waiting.contains(disk))
            && !self.moves_under_way().any(|(partition, ..)| is_of_set(partition))
    }

    /// Whether the only remaining moves are those in which disks of this set delete chunks that have already
    /// been copied elsewhere.
    fn is_only_emptied(&self, set: u16) -> bool {
        let disks = self.disks_of(set);
        let is_of_set = |moving: Move| moving.from.is_some_and(|from| disks.contains(&from));
        self.moves().all(|(.., moving)| moving.phase == MovePhase::Dropping && is_of_set(moving))
    }

    /// The numbers of the disks of a set that are not removed.
    fn disks_of(&self, set: u16) -> Vec<u16> {
        let disks = self.sets.get(usize::from(set)).into_iter().flat_map(|set| &set.disks);
        disks.filter(|disk| disk.state != MemberState::Removed).map(|disk| disk.number).collect()
    }

    /// Gives the new disks of a set their share of the data, unless they have to wait for moves, splits or a
    /// lost disk.
    fn grow_or_wait(&mut self, set: usize, is_moving: bool, may_split: bool) -> Result<(), PlanError> {
        if may_split {
            self.want_enough_partitions();
        }
        if !is_moving && !self.is_splitting() {
            match self.grow(set) {
                Err(PlanError::Lost(_)) => {}

                grown => return grown,
            }
        }
        // The new disks have to wait for any running rebalancing. An operator is therefore waiting for the
        // moves of that rebalancing, so they are no longer marked as automatic.
        self.rebalanced.iter_mut().for_each(|known| known.automatic = false);
        self.check_waiting()
    }

    /// Fails if the waiting disks could not get their share of the data even after all moves and splits have
    /// finished and no disk is lost.
    fn check_waiting(&self) -> Result<(), PlanError> {
        let at_rest = |mut topology: TopologyJson| {
            let places = topology.partitions.iter_mut().flat_map(Partition::all_places_mut);
            places.for_each(|place| place.moving = None);
            topology
        };
        let mut later = at_rest(self.after_splits());
        let waiting = self.waiting_disks();
        for set in 0..self.sets.len() as u16 {
            if self.disks_of(set).iter().any(|disk| waiting.contains(disk)) {
                later = match later.after(&Change::LevelSet { set }) {
                    Err(PlanError::Lost(_)) => continue,
                    next => at_rest(next?),
                };
            }
        }
        Ok(())
    }

    fn check_idle(&self) -> Result<(), PlanError> {
        let places = self.partitions.iter().flat_map(Partition::numbered_places).map(|(_, place)| place);
        let awaited: BTreeSet<u16> =
            places.filter(|place| place.moving.is_some()).map(|place| place.disk).collect();
        if let Some((.., lost)) =
            self.disks().find(|(.., disk)| disk.is_lost && awaited.contains(&disk.number))
        {
            return Err(PlanError::Lost(lost.number));
        }
        match (self.moves_under_way().count(), self.moves().next()) {
            (0, Some((.., Move { from: Some(lost), .. }))) => Err(PlanError::Lost(lost)),
            (0, _) => Ok(()),
            (moves, _) => Err(PlanError::Moving { moves }),
        }
    }

    fn append_set(&mut self, disks: &[NewDisk], coding: Coding) -> Result<usize, PlanError> {
        let set = self.sets.len();
        if disks.len() < usize::from(coding.n()) {
            return Err(PlanError::SmallSet { disks: disks.len(), coding });
        }
        if set == SETS_MAX {
            return Err(PlanError::TooMany);
        }
        let pool = self.sets[set - 1].pool.saturating_add(1);
        self.sets.push(TopologySet::new(pool, coding, Vec::new()));
        self.append_disks(set, disks, WAITS)?;
        Ok(set)
    }

    fn remove_disks(&mut self, disks: &[u16]) -> Result<(), PlanError> {
        let smaller = self.drain_disks(disks)?;
        self.shrink(&smaller);
        Ok(())
    }

    /// Marks `disks` as draining, and returns the sets that shrink as a result. Fails if one of these sets
    /// would have too few disks.
    fn drain_disks(&mut self, disks: &[u16]) -> Result<Vec<usize>, PlanError> {
        if disks.is_empty() {
            return Err(PlanError::NoDisks);
        }
        for number in disks {
            let mut all = self.sets.iter_mut().flat_map(|set| &mut set.disks);
            let disk = all.find(|disk| disk.number == *number && disk.state == MemberState::Active);
            disk.ok_or(PlanError::NotActiveDisk(*number))?.state = MemberState::Draining;
        }
        let is_smaller = |set: &TopologySet| set.disks.iter().any(|disk| disks.contains(&disk.number));
        let smaller: Vec<usize> = (0..self.sets.len()).filter(|set| is_smaller(&self.sets[*set])).collect();
        smaller.iter().try_for_each(|set| self.check_size(*set))?;
        Ok(smaller)
    }

    fn remove_set(&mut self, number: u16) -> Result<(), PlanError> {
        let set = self.active_set(number)?;
        let weights = self.set_weights();
        if self.heirs(set, (0..weights.len()).filter(|other| *other != set && weights[*other] > 0)).is_empty()
        {
            return Err(PlanError::LastSet(number));
        }
        self.sets[set].drain();
        self.shrink(&[set]);
        Ok(())
    }

    fn replace_disk(&mut self, old: DiskUuid, new: &NewDisk) -> Result<(), PlanError> {
        let (set, index) = self.place_of(old).ok_or(PlanError::NotReplaceable(old))?;
        let lost = &mut self.sets[set].disks[index];
        lost.state = MemberState::Removed;
        let was_lost = lost.is_lost;
        let had_share = lost.since != WAITS;
        let lost = lost.number;
        let since = if had_share { self.generation } else { WAITS };
        // If the old disk had been declared lost, other disks may have taken some of its places, so the set
        // has to be levelled again.
        self.sets[set].is_uneven |= was_lost;
        let number = self.append_disks(set, std::slice::from_ref(new), since)?;
        let generation = self.generation;
        for partition in 0..self.partitions.len() {
            let sources = self.sources(partition);
            let places = self.partitions[partition].all_places_mut().zip(sources);
            for (place, from) in places.filter(|(place, _)| place.disk == lost) {
                let moving = Move { may_lack_chunks: true, ..Move::begin(from, generation) };
                *place = Place { disk: number, moving: Some(moving) };
            }
        }
        self.forget_source(lost);
        Ok(())
    }

    /// Returns, for each place of the partition, the disk that the place is moving away from, if that disk
    /// still has all its earlier chunks. Such disks are emptied together, once no place of the partition is
    /// being copied.
    fn sources(&self, partition: usize) -> Vec<Option<u16>> {
        let partition = &self.partitions[partition];
        let is_there = |disk: &u16| self.disk(*disk).is_some_and(|disk| !disk.is_lost);
        let source = |moving: Move| match moving.phase {
            MovePhase::Copying => {
                if moving.goes_back {
                    None
                } else {
                    moving.from
                }
            }
            MovePhase::Dropping => {
                moving.from.filter(|from| partition.emptied < moving.since && is_there(from))
            }
        };
        partition.numbered_places().map(|(_, place)| place.moving.and_then(source)).collect()
    }

    /// Updates `Partition::emptied` for each partition that has no place left in the copying phase.
    fn note_emptied(&mut self) {
        for partition in &mut self.partitions {
            let moves = || partition.numbered_places().filter_map(|(_, place)| place.moving);
            if moves().all(|moving| moving.phase == MovePhase::Dropping) {
                let latest = moves().map(|moving| moving.since).max();
                partition.emptied = latest.map_or(partition.emptied, |latest| latest.max(partition.emptied));
            }
        }
    }

    /// Assigns all disks to `node`. No chunk moves.
    fn name_node(&mut self, node: &NodeAddress) -> Result<(), PlanError> {
        let known = self.disks().find_map(|(.., disk)| disk.endpoint.node());
        if let Some(known) = known
            && self.only_node().is_none()
        {
            return Err(PlanError::HasNodes(known.name()));
        }
        for disk in self.sets.iter_mut().flat_map(|set| &mut set.disks) {
            disk.endpoint = disk.endpoint.clone().at(node);
        }
        Ok(())
    }

    fn active_set(&self, number: u16) -> Result<usize, PlanError> {
        let set = self.sets.get(usize::from(number)).filter(|set| set.state == MemberState::Active);
        set.map(|_| usize::from(number)).ok_or(PlanError::NotActiveSet(number))
    }

    /// Adds disks to a set, in the same state (active or draining) as the set. Returns the number of the
    /// first new disk.
    fn append_disks(&mut self, set: usize, new: &[NewDisk], since: u64) -> Result<u16, PlanError> {
        if new.is_empty() {
            return Err(PlanError::NoDisks);
        }
        let first = self.disk_count();
        if first + new.len() > DISKS_MAX {
            return Err(PlanError::TooMany);
        }
        let has_nodes = self.sets[0].disks[0].endpoint.node().is_some();
        for (number, disk) in (first as u16..).zip(new) {
            match (has_nodes, disk.endpoint.node()) {
                (true, None) => return Err(PlanError::WithoutNode(disk.endpoint.clone())),
                (false, Some(_)) => return Err(PlanError::WithNode(disk.endpoint.clone())),
                _ => {}
            }
            let mut all = self.sets.iter().flat_map(|set| &set.disks);
            if let Some(known) = all.find(|known| known.uuid == disk.uuid) {
                let is_removed = known.state == MemberState::Removed;
                let error = if is_removed { PlanError::RemovedDisk } else { PlanError::KnownDisk };
                return Err(error(disk.uuid));
            }
            if self.disks().any(|(_, _, known)| known.endpoint == disk.endpoint) {
                return Err(PlanError::KnownEndpoint(disk.endpoint.clone()));
            }
            let state = self.sets[set].state;
            self.sets[set].disks.push(TopologyDisk::new(number, disk.clone(), state, since));
        }
        Ok(first as u16)
    }

    /// Marks draining disks that are empty as removed, and likewise sets whose disks are all removed.
    fn remove_drained(&mut self) {
        let used = self.used_disks();
        for set in &mut self.sets {
            let drained = set.disks.iter_mut().filter(|disk| disk.state == MemberState::Draining);
            drained
                .filter(|disk| !used.contains(&disk.number))
                .for_each(|disk| disk.state = MemberState::Removed);
            if set.disks.iter().all(|disk| disk.state == MemberState::Removed) {
                set.state = MemberState::Removed;
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
