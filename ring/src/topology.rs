//! The topology: the disks of each set and the disks of each partition. It is stored in
//! `<disk>/.buckets.sys/topology.json`.
//!
//! What must hold:
//! - The root group commits each change as a new generation, one higher than before. Only the recreation of a
//!   lost root group skips generations. Every disk has a copy of the topology in this file.
//! - Numbers of sets and disks are never reused. Partitions split, and never merge.
//! - A partition has places on K+M different disks of one set. None of these is a disk from which one of the
//!   places is moving.
//! - If the erasure code of a partition changes, the partition gets new places with different numbers. It
//!   keeps the former places as long as parts are stored there. So the place numbers recorded in a part
//!   always refer to the right disks.
//! - A [`TopologyJson`] in memory satisfies [`TopologyJson::check`].

mod classes;
mod difference;
mod groups;
mod rows;
mod v2;

pub use classes::{CLASS_BYTES_MAX, check_class_name, partition_of_class_part};
pub use groups::{Groups, NewGroup, ROOT_VOTERS_MAX, Refounded, Splits};

use crate::coding::Coding;
use crate::endpoint::{Endpoint, NodeAddress};
use crate::id::{DeploymentId, DiskUuid};
use crate::placement::SLOTS_MAX;
use crate::sealed_json::{self, SealError};
use crate::times_of_day::TimesOfDay;
use serde::{Deserialize, Serialize};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use xxhash_rust::xxh3::xxh3_64;

/// The file's name in the system directory.
pub const TOPOLOGY_FILE: &str = "topology.json";
/// Limit on sets, including removed ones.
pub(crate) const SETS_MAX: usize = 4096;
/// Limit on disks, including removed ones.
pub const DISKS_MAX: usize = u16::MAX as usize;
/// The maximum number of places that a partition has for one erasure code.
pub const PLACES_MAX: u8 = SLOTS_MAX as u8;
/// The maximum number of partitions of a deployment.
pub const PARTITIONS_MAX: usize = u16::MAX as usize;
/// The maximum number of partitions with which a deployment can be created.
const FOUNDED_PARTITIONS_MAX: usize = 8192;
/// The maximum number of partitions of a new deployment, unless it has more disks than this. With more
/// partitions, the topology record would become too large when all data on half of the disks has to move.
const PARTITIONS_OF_FEW_DISKS_MAX: usize = 512;
/// The newest format level that this build supports, which is also its newest version of the protocol between
/// nodes. It is increased with the first record or request that the previous build cannot read.
pub const LEVEL_NEWEST: u16 = 13;
/// The oldest format level at which this build serves, which is also its oldest version of the protocol between
/// nodes. It is the newest level of version 0.4.0. Older disks are raised to this level when a node starts.
pub const LEVEL_OLDEST: u16 = 11;
/// From this level on, a disk stores its checkpoint outside its log, and keeps second copies of its small files.
pub const LEVEL_OF_SECOND_COPIES: u16 = 10;

/// Returns the maximum number of partitions for a new deployment with `disks` disks.
pub fn partitions_max(disks: usize) -> usize {
    disks.clamp(PARTITIONS_OF_FEW_DISKS_MAX, FOUNDED_PARTITIONS_MAX)
}

/// Returns the default number of partitions for a new deployment with `disks` disks. There is one partition
/// per disk, so that all disks lead the same number of partitions and all sets fill evenly. With twice as
/// many partitions, a 4 KiB PUT takes 20 % more CPU time, because fewer PUTs share log writes and Raft
/// messages, and LIST has to query more partitions.
pub fn partitions_default(disks: usize) -> usize {
    disks.min(FOUNDED_PARTITIONS_MAX)
}

/// The state of a set or disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    /// The set or disk is in use.
    Active,
    /// The data of the set or disk is being moved elsewhere, so that it can be removed.
    Draining,
    /// The set or disk has been removed and has no data. Its number is never reused.
    Removed,
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MemberState::Active => "active",
            MemberState::Draining => "being removed",
            MemberState::Removed => "removed",
        })
    }
}

/// A disk to be added to the topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewDisk {
    /// The disk.
    pub uuid: DiskUuid,
    /// The location of the disk.
    pub endpoint: Endpoint,
    /// The size of the disk's file system in bytes, or 0 if it is not known.
    pub capacity_bytes: u64,
}

/// A disk in the topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologyDisk {
    /// The disk's number. Disks are numbered from 0, in the order in which they were added.
    pub number: u16,
    /// The disk.
    pub uuid: DiskUuid,
    /// The location of the disk.
    pub endpoint: Endpoint,
    /// The size of the disk's file system in bytes, or 0 if it is not known. It is recorded once, when the
    /// disk is added or when its size first becomes known.
    pub capacity_bytes: u64,
    /// Whether the disk is active, draining or removed.
    pub state: MemberState,
    /// Whether the disk was declared lost, so that its Raft replicas do not count. A lost disk may be
    /// replaced or removed, or may return.
    pub is_lost: bool,
    /// The topology generation in which the disk got its share of the places, or 0 while it is still waiting
    /// for its share.
    pub since: u64,
}

/// A kind of failure domain: a unit of hardware that may fail as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FailureDomain {
    /// The nodes of a zone.
    Zone,
    /// The nodes of a rack.
    Rack,
    /// One node.
    Node,
}

/// One erasure set. Its number is its index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologySet {
    /// The number of the pool with which the set was added.
    pub pool: u16,
    /// Whether the set is active, draining or removed.
    pub state: MemberState,
    /// The erasure code for new objects in this set.
    pub coding: Coding,
    /// Whether the set's places should be spread over its disks again, for example because a lost disk has
    /// returned or was replaced, moves were reverted, or a round of splits has finished. Adding a disk does
    /// not set this flag: a new disk has a `since` of 0 instead.
    pub is_uneven: bool,
    /// Whether the set accepts no uploads, because only the space reserved by [`TopologyJson::keeps_reserve`]
    /// is left.
    pub is_full: bool,
    /// The set's storage class. A set without a class stores keys, and the bodies of all objects whose
    /// storage class is not assigned to other storage.
    pub class: Option<String>,
    /// The set's disks in the order in which they were added, including removed ones. An active set has at
    /// least K+M active disks.
    pub disks: Vec<TopologyDisk>,
}

impl TopologySet {
    /// Creates a set to pass to [`TopologyJson::found`], which assigns the disk numbers.
    pub fn new(pool: u16, coding: Coding, disks: Vec<NewDisk>) -> TopologySet {
        let disks =
            disks.into_iter().map(|disk| TopologyDisk::new(0, disk, MemberState::Active, 1)).collect();
        TopologySet {
            pool,
            state: MemberState::Active,
            coding,
            is_uneven: false,
            is_full: false,
            class: None,
            disks,
        }
    }

    /// Marks the set and its active disks as draining, so that its data can be moved to other sets.
    pub(crate) fn drain(&mut self) {
        self.state = MemberState::Draining;
        let active = self.disks.iter_mut().filter(|disk| disk.state == MemberState::Active);
        active.for_each(|disk| disk.state = MemberState::Draining);
    }
}

impl TopologyDisk {
    pub(crate) fn new(number: u16, disk: NewDisk, state: MemberState, since: u64) -> TopologyDisk {
        let NewDisk { uuid, endpoint, capacity_bytes } = disk;
        TopologyDisk { number, uuid, endpoint, capacity_bytes, state, is_lost: false, since }
    }
}

/// The phase of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MovePhase {
    /// Chunks are being copied to the new disk.
    Copying,
    /// The new disk has all chunks, and the copies on the old disk are being deleted.
    Dropping,
}

/// The move of a place to another disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The disk that the place is leaving, or `None` if that disk is gone for good because it was replaced or
    /// removed. A disk that was only declared lost stays here, because it may return.
    pub from: Option<u16>,
    /// The generation that started the move.
    pub since: u64,
    /// The current phase of the move.
    pub phase: MovePhase,
    /// Whether this move reverts a cancelled move. If so, the target disk had the place before `from`, and is
    /// missing only the chunks written since.
    pub goes_back: bool,
    /// Whether some chunks may be on neither the old nor the new disk, because they were on a third disk that
    /// is lost. Can be true only in the copying phase.
    pub may_lack_chunks: bool,
}

impl Move {
    /// Creates a move that begins in generation `since`. The disk `from` is assumed to have all chunks of the
    /// place.
    pub fn begin(from: Option<u16>, since: u64) -> Move {
        Move { from, since, phase: MovePhase::Copying, goes_back: false, may_lack_chunks: false }
    }
}

/// One of the K+M slots of a partition. The place's disk stores at most one chunk of each of the partition's
/// parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Number of the disk to which new chunks are written.
    pub disk: u16,
    /// The move to this disk, until it is complete.
    pub moving: Option<Move>,
}

/// A partition, which covers a range of key hashes, and the disks that store it. Its number is its index in
/// `TopologyJson::partitions`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The partition's erasure code, which is always the code of its set.
    pub coding: Coding,
    /// The number of the first place: 0 or [`PLACES_MAX`].
    pub first_place: u8,
    /// The K+M places of the current erasure code.
    pub places: Vec<Place>,
    /// The generation that started the last move whose copying is complete, or that introduced the last
    /// erasure code that all parts have. Initially 1. New chunks that were placed according to an earlier
    /// generation may be on disks that have been emptied since.
    pub settled: u64,
    /// The source disks of moves that began in this generation or earlier may already have been emptied.
    /// Initially 1.
    pub emptied: u64,
    /// The places of the previous erasure code, as long as parts are still stored there.
    pub former: Option<FormerPlaces>,
    /// The number that distinguishes the partition's current Raft group from its earlier groups. See
    /// [`crate::id::GroupId::incarnation`].
    pub incarnation: u16,
}

/// The places of a partition's previous erasure code, which store the parts that still have to be rewritten
/// with the current code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerPlaces {
    /// The previous erasure code.
    pub coding: Coding,
    /// The K+M places of the previous erasure code. A place whose disk was lost may still refer to that disk
    /// after its removal, if no other disk was free.
    pub places: Vec<Place>,
    /// The generation that introduced the current erasure code.
    pub since: u64,
    /// The progress of the change of erasure code.
    pub phase: RecodePhase,
}

/// The phase of a change of the erasure code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RecodePhase {
    /// The partition's Raft group may still have its former voters, until the new voters have caught up with
    /// the log.
    Joining,
    /// Parts are being rewritten with the new code. Writers that started earlier may still add parts with the
    /// former code.
    Writing,
    /// New parts with the former code are refused. The last such parts, and the chunks that were replaced,
    /// are being removed.
    Ending,
}

impl Partition {
    /// The place with this number.
    pub fn place(&self, number: u8) -> Option<&Place> {
        self.numbered_places().find(|(known, _)| *known == number).map(|(_, place)| place)
    }

    pub(crate) fn place_mut(&mut self, number: u8) -> Option<&mut Place> {
        let at = self.numbered_places().position(|(known, _)| known == number)?;
        self.all_places_mut().nth(at)
    }

    /// Returns all places with their numbers, with the places of the former erasure code last.
    pub fn numbered_places(&self) -> impl Iterator<Item = (u8, &Place)> {
        let former = self.former.iter().flat_map(|former| &former.places);
        (self.first_place..).zip(&self.places).chain((self.other_first_place()..).zip(former))
    }

    /// Returns all places mutably, in the same order as [`Partition::numbered_places`].
    pub(crate) fn all_places_mut(&mut self) -> impl Iterator<Item = &mut Place> {
        self.places.iter_mut().chain(self.former.iter_mut().flat_map(|former| &mut former.places))
    }

    /// Whether the place with this number belongs to the partition's former erasure code.
    pub fn is_former(&self, number: u8) -> bool {
        (number < PLACES_MAX) != (self.first_place < PLACES_MAX)
    }

    /// The code of the parts at this place.
    pub fn coding_of(&self, number: u8) -> Coding {
        let former = match self.former.as_ref() {
            Some(former) if self.is_former(number) => Some(former),
            _ => None,
        };
        former.map_or(self.coding, |former| former.coding)
    }

    /// Returns the current erasure code with its places, followed by the former code with its places if there
    /// is one.
    pub fn layouts(&self) -> impl Iterator<Item = (Coding, &[Place])> {
        let former = self.former.iter().map(|former| (former.coding, &former.places[..]));
        [(self.coding, &self.places[..])].into_iter().chain(former)
    }

    /// Returns the partition's places for the erasure code `coding`, or its current places if it has none for
    /// that code.
    pub(crate) fn places_with(&self, coding: Coding) -> &[Place] {
        let mut layouts = self.layouts();
        layouts.find(|(known, _)| *known == coding).map_or(&self.places[..], |(_, places)| places)
    }

    /// Returns the number of the first place of the former erasure code. The next code will start at the same
    /// number.
    pub fn other_first_place(&self) -> u8 {
        PLACES_MAX - self.first_place
    }
}

/// Why a `topology.json` was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopologyError {
    /// The file is damaged, was edited, or is another kind of file.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The file has a format version that this build does not support.
    #[error("its version is {found}, this program supports {expected}")]
    Unsupported {
        /// The version found in the file.
        found: String,
        /// The version that this build supports.
        expected: u32,
    },
    /// The deployment was upgraded to a format level that this build does not support.
    #[error(
        "the deployment has format level {found}, this version supports levels up to {LEVEL_NEWEST}; install at least the version that \
         the deployment was upgraded to"
    )]
    LaterLevel {
        /// The format level found in the file.
        found: u64,
    },
    /// The file is intact and can be parsed, but its content is inconsistent.
    #[error("it contradicts itself: {0}")]
    Contradiction(String),
}

/// Limits on moving and reconstructing chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Throttle {
    /// Whether moves of intact chunks are paused, along with background rewrites such as a change of erasure
    /// code. Lost chunks are still reconstructed.
    pub paused: bool,
    /// The maximum rate at which each node writes for moves, repairs and changes of the erasure code, and
    /// reads for scrubs. `None` means that the operator has set no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The times of day at which automatic rebalancing may move data so that disks are evenly full.
    #[serde(skip_serializing_if = "TimesOfDay::are_always")]
    pub rebalance: TimesOfDay,
}

/// A record of one rebalancing, which is a batch of moves that make disks evenly full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalanced {
    /// The topology generation that started the rebalancing.
    pub since: u64,
    /// Whether the rebalancing was started automatically and not by an operator. See [`Throttle::rebalance`].
    pub automatic: bool,
}

/// The location of a node. Nodes with the same label may fail together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeLabels {
    /// For example a room, a building or a network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// A rack in the zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
}

/// The recovery history of a partition's Raft group. A group that continues without its lost voters starts a
/// new era (range of Raft terms). Once anything is written in an era, replicas of earlier eras cannot start
/// another recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eras {
    /// The last era (range of Raft terms) that may have been started.
    pub begun: u64,
    /// The last era (range of Raft terms) in which anything was written.
    pub written: u64,
}

/// All sets, disks and partitions of a deployment at one generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologyJson {
    /// The deployment.
    pub deployment: DeploymentId,
    /// The version number of the topology. It starts at 1, and each change increases it.
    pub generation: u64,
    /// A hash of the topology's generation 1. It never changes, and distinguishes this deployment from one
    /// that was created with a different layout.
    pub founding: u64,
    /// The erasure code of generation 1.
    pub founding_coding: Coding,
    /// The format level: every build that supports this level can read all data that is written. The level
    /// only increases, at the end of an upgrade.
    pub level: u16,
    /// All sets, including removed ones.
    pub sets: Vec<TopologySet>,
    /// All partitions.
    pub partitions: Vec<Partition>,
    /// Limits on moves.
    pub throttle: Throttle,
    /// Whether enough space is kept free to rebuild the chunks of a lost node on the other nodes.
    pub keeps_reserve: bool,
    /// The most recent rebalancing, preceded by any earlier ones whose moves have not finished.
    pub rebalanced: Vec<Rebalanced>,
    /// The location labels of nodes, keyed by [`crate::endpoint::NodeAddress::name`]. May include nodes that
    /// will be added later.
    pub labels: BTreeMap<String, NodeLabels>,
    /// The names (`host:port`) of the nodes in maintenance. The disks of such nodes are declared lost later
    /// than other disks.
    pub maintained: BTreeSet<String>,
    /// The eras (ranges of Raft terms) of partitions whose Raft groups have continued without lost voters,
    /// keyed by partition.
    pub eras: BTreeMap<u16, Eras>,
    /// How many partitions have split, and how many are still due to split.
    pub splits: Splits,
    /// The Raft groups that are being created, and the location of the root group's voters.
    pub groups: Groups,
}

impl TopologyJson {
    /// Returns the content of the `topology.json` file.
    pub fn to_bytes(&self) -> Vec<u8> {
        sealed_json::seal(&v2::File::from_checked(self))
    }

    /// Returns the content of the `topology.json` file without white space.
    pub fn to_short_bytes(&self) -> Vec<u8> {
        sealed_json::seal_short(&v2::File::from_checked(self))
    }

    /// Parses a file, and checks it with [`TopologyJson::check`].
    pub fn parse(bytes: &[u8]) -> Result<TopologyJson, TopologyError> {
        let content = sealed_json::open_value(bytes)?;
        // Check the format level first, because the topology of a later level may have a different structure.
        if let Some(found) = content["level"].as_u64().filter(|level| *level > LEVEL_NEWEST.into()) {
            return Err(TopologyError::LaterLevel { found });
        }
        let version = &content["version"];
        if *version != v2::VERSION {
            return Err(TopologyError::Unsupported { found: version.to_string(), expected: v2::VERSION });
        }
        let file: v2::File =
            serde_json::from_value(content).map_err(|error| SealError::Shape(error.to_string()))?;
        let topology = file.into_unchecked()?;
        topology.check()?;
        Ok(topology)
    }

    /// Checks that the topology is consistent in itself: its sets, disks, partitions, storage classes and
    /// Raft groups must not contradict each other.
    pub fn check(&self) -> Result<(), TopologyError> {
        if self.generation == 0 {
            return Err(contradiction("generations begin with 1, this is 0"));
        }
        self.check_sets()?;
        self.check_disks()?;
        self.check_partitions()?;
        self.check_classes()?;
        self.check_groups()?;
        if self.generation == 1 && self.founding != self.founding_hash() {
            return Err(contradiction("its founding hash is not that of its disks and partitions"));
        }
        Ok(())
    }

    /// Checks only the invariants that concern sets.
    pub(crate) fn check_sets(&self) -> Result<(), TopologyError> {
        let count = self.sets.len();
        if !(1..=SETS_MAX).contains(&count) {
            return Err(contradiction(format!("it has {count} sets, 1 to {SETS_MAX} are supported")));
        }
        for (index, set) in self.sets.iter().enumerate() {
            if index > 0 && set.pool < self.sets[index - 1].pool {
                let pool = set.pool;
                let before = self.sets[index - 1].pool;
                return Err(contradiction(format!(
                    "set {index} of pool {pool} is listed after pool {before}"
                )));
            }
            let of_state = |state| set.disks.iter().filter(|disk| disk.state == state).count();
            let active = of_state(MemberState::Active);
            let draining = of_state(MemberState::Draining);
            let fits = match set.state {
                MemberState::Active => active >= usize::from(set.coding.n()),
                MemberState::Draining => active == 0 && draining > 0,
                MemberState::Removed => active == 0 && draining == 0,
            };
            if !fits {
                let state = set.state;
                let coding = set.coding;
                let n = set.coding.n();
                return Err(contradiction(format!(
                    "set {index} is {state} and has {active} active disks and {draining} that are being removed; an active set of {coding} \
                     needs {n} active disks, any other has none"
                )));
            }
        }
        Ok(())
    }

    fn check_disks(&self) -> Result<(), TopologyError> {
        let disks = self.numbered_disks();
        if disks.len() > DISKS_MAX {
            return Err(contradiction(format!(
                "it has {} disks, at most {DISKS_MAX} are supported",
                disks.len()
            )));
        }
        // The used and needed disks are computed lazily, because they are required only for disks that are
        // not active, and usually all disks are active.
        let used = LazyCell::new(|| self.used_disks());
        let needed = LazyCell::new(|| self.needed_disks());
        let mut uuids = BTreeSet::new();
        let mut endpoints = BTreeSet::new();
        for (number, (_, disk)) in disks.iter().enumerate() {
            if usize::from(disk.number) != number {
                return Err(contradiction(format!("there is no disk {number}, or it is there twice")));
            }
            if !uuids.insert(disk.uuid) {
                return Err(contradiction(format!("disk {} is in it twice", disk.uuid)));
            }
            // The endpoint of a removed disk may be reused by another disk.
            if disk.state != MemberState::Removed && !endpoints.insert(&disk.endpoint) {
                return Err(contradiction(format!("{} is in it twice", disk.endpoint)));
            }
            let fits = match disk.state {
                MemberState::Active => true,
                MemberState::Draining => used.contains(&disk.number),
                MemberState::Removed => !needed.contains(&disk.number),
            };
            if !fits {
                let what = if disk.state == MemberState::Removed { "is used by" } else { "holds none of" };
                return Err(contradiction(format!(
                    "disk {number} is {} and {what} its partitions",
                    disk.state
                )));
            }
        }
        Ok(())
    }

    fn check_partitions(&self) -> Result<(), TopologyError> {
        let count = self.partitions.len();
        if !(1..=PARTITIONS_MAX).contains(&count) {
            return Err(contradiction(format!(
                "it has {count} partitions, 1 to {PARTITIONS_MAX} are supported"
            )));
        }
        let disks = self.numbered_disks();
        for (index, partition) in self.partitions.iter().enumerate() {
            for (coding, places) in partition.layouts() {
                self.check_places(index, coding, places, &disks)?;
            }
            let set = disks[usize::from(partition.places[0].disk)].0;
            let coding = partition.coding;
            let of_set = self.sets[set].coding;
            if coding != of_set {
                return Err(contradiction(format!("partition {index} has {coding}, its set has {of_set}")));
            }
            if ![0, PLACES_MAX].contains(&partition.first_place) {
                return Err(contradiction(format!("partition {index} numbers its places incorrectly")));
            }
            let places = || partition.numbered_places().map(|(_, place)| place);
            let begun = places().filter_map(|place| place.moving).map(|moving| moving.since);
            let changed = partition.former.iter().map(|former| former.since);
            let mut known = begun.chain(changed).chain([partition.settled, partition.emptied]);
            if known.any(|generation| !(1..=self.generation).contains(&generation)) {
                let generation = self.generation;
                return Err(contradiction(format!(
                    "partition {index} refers to a generation after {generation}"
                )));
            }
            let is_dropping = |moving: Move| moving.phase == MovePhase::Dropping && moving.from.is_none();
            if places().filter_map(|place| place.moving).any(is_dropping) {
                return Err(contradiction(format!("partition {index} drops chunks from a lost disk")));
            }
        }
        Ok(())
    }

    /// Checks the invariants for a partition's places of one erasure code.
    fn check_places(
        &self,
        partition: usize,
        coding: Coding,
        places: &[Place],
        disks: &[(usize, &TopologyDisk)],
    ) -> Result<(), TopologyError> {
        let have = places.len();
        let n = usize::from(coding.n());
        if have != n {
            return Err(contradiction(format!("partition {partition} has {have} places, {n} are expected")));
        }
        let mut seen = Vec::with_capacity(2 * n);
        for number in places.iter().flat_map(Place::disks) {
            if usize::from(number) >= disks.len() {
                return Err(contradiction(format!(
                    "partition {partition} names disk {number}, which is not in the topology"
                )));
            }
            if seen.contains(&number) {
                return Err(contradiction(format!("partition {partition} names disk {number} twice")));
            }
            seen.push(number);
        }
        let set_of = |place: &Place| disks[usize::from(place.disk)].0;
        if places.iter().any(|place| set_of(place) != set_of(&places[0])) {
            return Err(contradiction(format!("partition {partition} has places in several sets")));
        }
        Ok(())
    }

    /// The disk with this number, even if it was removed.
    pub fn disk(&self, number: u16) -> Option<&TopologyDisk> {
        self.sets.iter().flat_map(|set| &set.disks).find(|disk| disk.number == number)
    }

    /// Returns the index of a disk's set and the disk's index in that set, or `None` if the disk is unknown
    /// or was removed.
    pub fn place_of(&self, disk: DiskUuid) -> Option<(usize, usize)> {
        self.disks().find(|(_, _, d)| d.uuid == disk).map(|(set, index, _)| (set, index))
    }

    /// Returns the eras (ranges of Raft terms) that recoveries of a partition's group have begun and written
    /// in.
    pub fn eras_of(&self, partition: u16) -> Eras {
        self.eras.get(&partition).copied().unwrap_or_default()
    }

    /// The node that has all disks. `None` if there are several nodes, or disks without a node.
    pub fn only_node(&self) -> Option<&NodeAddress> {
        let mut nodes = self.disks().map(|(.., disk)| disk.endpoint.node());
        let first = nodes.next()??;
        nodes.all(|node| node == Some(first)).then_some(first)
    }

    /// All disks that are not removed, with their set and their index in it.
    pub fn disks(&self) -> impl Iterator<Item = (usize, usize, &TopologyDisk)> {
        let all = self.sets.iter().enumerate().flat_map(|(set, of_set)| {
            of_set.disks.iter().enumerate().map(move |(index, disk)| (set, index, disk))
        });
        all.filter(|(_, _, disk)| disk.state != MemberState::Removed)
    }

    /// Returns all moves as (partition, place number, move).
    pub fn moves(&self) -> impl Iterator<Item = (u16, u8, Move)> {
        (0u16..).zip(&self.partitions).flat_map(|(partition, of_partition)| {
            let places = of_partition.numbered_places();
            places.filter_map(move |(place, at)| Some((partition, place, at.moving?)))
        })
    }

    /// All moves except those that only wait to remove chunks from a lost disk.
    pub fn moves_under_way(&self) -> impl Iterator<Item = (u16, u8, Move)> {
        let lost: BTreeSet<u16> =
            self.disks().filter(|(.., disk)| disk.is_lost).map(|(.., disk)| disk.number).collect();
        self.moves().filter(move |(.., moving)| {
            moving.phase == MovePhase::Copying || !moving.from.is_some_and(|from| lost.contains(&from))
        })
    }

    /// Returns all disks, including removed ones, sorted by number. Each disk comes with the index of its
    /// set.
    pub(crate) fn numbered_disks(&self) -> Vec<(usize, &TopologyDisk)> {
        let sets = self.sets.iter().enumerate();
        let mut disks: Vec<_> =
            sets.flat_map(|(set, of_set)| of_set.disks.iter().map(move |d| (set, d))).collect();
        disks.sort_by_key(|(_, disk)| disk.number);
        disks
    }

    /// The disks of all partitions, including those from which places are moving.
    pub(crate) fn used_disks(&self) -> BTreeSet<u16> {
        let places = self.partitions.iter().flat_map(Partition::numbered_places);
        places.flat_map(|(_, place)| place.disks()).collect()
    }

    /// Like [`TopologyJson::used_disks`], but omits disks that only have places of former erasure codes.
    fn needed_disks(&self) -> BTreeSet<u16> {
        self.partitions.iter().flat_map(|partition| &partition.places).flat_map(Place::disks).collect()
    }

    /// Returns the partitions of a set that still have parts to rewrite with the set's current erasure code.
    pub fn recoded_partitions(&self, set: u16) -> impl Iterator<Item = (u16, &FormerPlaces)> {
        let disks: BTreeSet<u16> = self
            .sets
            .iter()
            .skip(set.into())
            .take(1)
            .flat_map(|set| &set.disks)
            .map(|disk| disk.number)
            .collect();
        let of_set = (0u16..).zip(&self.partitions).filter(move |(_, of)| disks.contains(&of.places[0].disk));
        of_set.filter_map(|(partition, of)| Some((partition, of.former.as_ref()?)))
    }

    /// Returns the partitions of a set that have started to rewrite their parts with a new erasure code since
    /// the topology `before`. Partitions that were already rewriting in `before`, and are now returning to
    /// their former code, are not included.
    pub fn newly_recoded_partitions<'a>(
        &'a self,
        before: &'a TopologyJson,
        set: u16,
    ) -> impl Iterator<Item = u16> + 'a {
        let recoded = self.recoded_partitions(set).map(|(partition, _)| partition);
        recoded.filter(|partition| before.partitions[usize::from(*partition)].former.is_none())
    }

    /// Computes [`TopologyJson::founding`] for generation 1: the XXH3-64 of a text with one line each for the
    /// deployment and for every set, disk and partition.
    pub(crate) fn founding_hash(&self) -> u64 {
        let mut text = format!("deployment {}\n", self.deployment);
        // Writing to a string does not fail.
        for set in &self.sets {
            let _ = writeln!(text, "set {} {}", set.pool, set.coding);
            for disk in &set.disks {
                let _ = writeln!(text, "disk {} {}", disk.uuid, disk.endpoint);
            }
        }
        for partition in &self.partitions {
            text.push_str("partition");
            for place in &partition.places {
                let _ = write!(text, " {}", place.disk);
            }
            text.push('\n');
        }
        xxh3_64(text.as_bytes())
    }
}

impl Place {
    /// Returns the place's disk, and the disk from which the place is moving, if any.
    pub fn disks(&self) -> impl Iterator<Item = u16> + use<> {
        [Some(self.disk), self.moving.and_then(|moving| moving.from)].into_iter().flatten()
    }

    /// Whether chunks are still being copied to the place's disk.
    pub(crate) fn is_copying(&self) -> bool {
        self.moving.is_some_and(|moving| moving.phase == MovePhase::Copying)
    }

    /// Returns this place with its move reversed, so that it moves back to the disk `former` starting in
    /// generation `since`.
    pub(crate) fn reversed(&self, former: u16, since: u64) -> Place {
        let may_lack_chunks = self.moving.is_some_and(|moving| moving.may_lack_chunks);
        let moving = Move { goes_back: true, may_lack_chunks, ..Move::begin(Some(self.disk), since) };
        Place { disk: former, moving: Some(moving) }
    }
}

fn contradiction(what: impl Into<String>) -> TopologyError {
    TopologyError::Contradiction(what.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Change;
    use crate::plan::tests::{deployment, disk_uuid, new_disk, topology};

    /// Two sets. A disk of the second set is being replaced.
    fn moving() -> TopologyJson {
        topology(2).after(&Change::ReplaceDisk { old: disk_uuid(1, 2), new: new_disk(1, 9) }).unwrap()
    }

    #[test]
    fn a_file_is_read_back() {
        let lost = moving().after(&Change::LoseDisks { disks: vec![1] }).unwrap();
        let back =
            topology(2).after(&Change::RemoveSet { set: 0 }).unwrap().after(&Change::CancelMoves).unwrap();
        assert!(back.moves().any(|(.., moving)| moving.goes_back));
        let recoded =
            topology(2).after(&Change::Recode { set: Some(1), coding: "2+1".parse().unwrap() }).unwrap();
        let replaced =
            recoded.after(&Change::ReplaceDisk { old: disk_uuid(1, 2), new: new_disk(1, 9) }).unwrap();
        assert!(replaced.moves().any(|(_, place, _)| place < PLACES_MAX));
        assert!(replaced.moves().any(|(_, place, _)| place >= PLACES_MAX));
        for topology in [topology(3), moving(), lost, back, recoded, replaced] {
            assert_eq!(TopologyJson::parse(&topology.to_bytes()), Ok(topology.clone()));
        }
        assert_eq!(topology(3).place_of(disk_uuid(2, 3)), Some((2, 3)));
        assert_eq!(
            (moving().place_of(disk_uuid(1, 2)), moving().place_of(disk_uuid(1, 9))),
            (None, Some((1, 4)))
        );
        assert_eq!(moving().disk(6).unwrap().state, MemberState::Removed);
        assert_eq!((moving().disks().count(), moving().moves().count()), (8, 4));
    }

    #[test]
    fn the_format_of_the_file_never_changes() {
        let text = String::from_utf8(moving().to_bytes()).unwrap();
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!((&value["version"], &value["level"]), (&2.into(), &LEVEL_NEWEST.into()));
        assert_eq!(value["deploymentId"], deployment().to_string());
        assert_eq!(value["founding"], format!("{:016x}", topology(2).founding));
        for line in [
            r#"{"capacity": 1099511627776, "endpoint": "/disk1-2", "number": 6, "state": "removed", "uuid": "#,
            "\n    {\"disks\": [4, 5, 8, 7], \"settled\": 1},\n",
            r#"{"from": null, "mayLackChunks": true, "partition": 4, "phase": "copying", "place": 2, "since": 2}"#,
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn inconsistent_files_are_rejected() {
        type Edit = fn(&mut TopologyJson);
        let changes: [(&str, Edit); 18] = [
            ("begin with 1", |t| t.generation = 0),
            ("0 sets", |t| t.sets.clear()),
            ("its set has 3+1", |t| t.sets[1].coding = Coding::new(3, 1).unwrap()),
            ("after pool 1", |t| t.sets[0].pool = 1),
            ("needs 4 active disks", |t| t.sets[0].disks.truncate(3)),
            ("needs 4 active disks", |t| t.sets[0].state = MemberState::Draining),
            ("no disk 3", |t| t.sets[0].disks[3].number = 2),
            ("in it twice", |t| t.sets[0].disks[0].uuid = t.sets[1].disks[0].uuid),
            ("/disk1-0 is in it twice", |t| {
                t.sets[0].disks[0].endpoint = t.sets[1].disks[0].endpoint.clone()
            }),
            ("is removed and is used", |t| t.partitions[7].places[0].disk = 6),
            ("0 partitions", |t| t.partitions.clear()),
            ("has 3 places", |t| t.partitions[0].places.truncate(3)),
            ("names disk 99", |t| t.partitions[0].places[0].disk = 99),
            ("names disk 1 twice", |t| t.partitions[0].places[0].disk = 1),
            ("in several sets", |t| t.partitions[0].places[0].disk = 4),
            ("generation after 2", |t| t.partitions[0].settled = 3),
            ("from a lost disk", |t| {
                let moving = t.partitions[4].places[2].moving.as_mut().unwrap();
                moving.phase = MovePhase::Dropping;
            }),
            ("its founding", |t| *t = TopologyJson { founding: 1, ..topology(1) }),
        ];
        for (what, change) in changes {
            let mut topology = moving();
            change(&mut topology);
            let result = topology.check();
            assert!(
                matches!(&result, Err(TopologyError::Contradiction(why)) if why.contains(what)),
                "{what}: {result:?}"
            );
        }
    }

    #[test]
    fn a_damaged_file_is_rejected() {
        let good = topology(1).to_bytes();
        for at in (0..good.len()).filter(|at| good[*at].is_ascii_alphanumeric()) {
            let mut bytes = good.clone();
            bytes[at] ^= 1;
            assert!(TopologyJson::parse(&bytes).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_file_of_another_version_is_not_reported_as_damaged() {
        let old = sealed_json::seal(&serde_json::json!({"version": 1, "pools": []}));
        let refused = TopologyJson::parse(&old);
        assert_eq!(refused, Err(TopologyError::Unsupported { found: "1".to_owned(), expected: 2 }));
    }

    #[test]
    fn a_file_of_a_later_level_says_what_to_install_whatever_its_shape() {
        let later = sealed_json::seal(&serde_json::json!({"version": 3, "level": LEVEL_NEWEST + 1}));
        let refused = TopologyJson::parse(&later).unwrap_err();
        assert_eq!(refused, TopologyError::LaterLevel { found: u64::from(LEVEL_NEWEST) + 1 });
        assert!(refused.to_string().contains("install at least the version"), "{refused}");
    }

    #[test]
    fn a_deployment_that_was_founded_otherwise_has_another_founding() {
        // The seal of these sets and partitions, so that no version founds them otherwise.
        assert_eq!(topology(2).founding, 13_505_633_427_751_160_502);
        let sets = || topology(2).sets;
        let mut swapped = sets();
        swapped[0].disks.swap(0, 1);
        let others = [
            TopologyJson::found(DeploymentId::from_bytes([1; 16]), sets(), None),
            TopologyJson::found(deployment(), sets(), Some(16)),
            TopologyJson::found(deployment(), swapped, None),
            topology(1),
        ];
        assert!(others.iter().all(|other| other.founding != topology(2).founding));
        assert_eq!(moving().founding, topology(2).founding);
    }
}
