//! Why a change of the topology is rejected, and what an operator can do instead.

use crate::coding::Coding;
use crate::endpoint::Endpoint;
use crate::id::DiskUuid;
use crate::topology::{DISKS_MAX, SETS_MAX, TopologyError};

/// Why a change was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// The name of the storage class is invalid. The string explains what is expected.
    #[error("{0}")]
    ClassName(String),
    /// An earlier change is in progress.
    #[error(
        "an earlier change is not finished: {moves} pieces of data still have to move between disks; wait for them (bucketsctl job list --watch), \
         or revert the change (bucketsctl job cancel), then try again"
    )]
    Moving {
        /// Number of places that are moving.
        moves: usize,
    },
    /// Existing objects are still being rewritten with another erasure code.
    #[error(
        "objects of set {set} are still being rewritten with {to} instead of {from}: wait until `bucketsctl job list` no longer shows \
         this, or return to the old code (bucketsctl set recode {from} --set {set})"
    )]
    Recoding {
        /// The set.
        set: usize,
        /// The former code.
        from: Coding,
        /// The present code.
        to: Coding,
    },
    /// The requested erasure code is 1+0, which has no redundancy.
    #[error("with 1+0 the loss of any disk would lose data; choose a code with parity chunks, such as 1+1")]
    NoParity,
    /// A set has fewer than the K+M disks that the requested erasure code needs.
    #[error(
        "{coding} needs {} disks, and set {set} has {disks} that can be used; add {} to it first (bucketsctl disk add --set {set})",
        .coding.n(),
        usize::from(.coding.n()) - .disks
    )]
    TooFewDisks {
        /// The set.
        set: usize,
        /// The number of active disks in the set.
        disks: usize,
        /// The requested erasure code.
        coding: Coding,
    },
    /// Partitions would move to a set with another code.
    #[error(
        "partition {partition} would move from a set with {from} to one with {to}: give both the same code first (bucketsctl set recode {to} \
         --set SET, for the set with {from})"
    )]
    OtherCode {
        /// One of the partitions that would move.
        partition: usize,
        /// The partition's current erasure code.
        from: Coding,
        /// The erasure code of the set to which the partition would move.
        to: Coding,
    },
    /// With the requested erasure code, the loss of a node would lose data.
    #[error(
        "with {coding} each node may hold at most {} of the {} chunks of an object, or its loss would lose data, so the nodes of set \
         {set} can only take {room} of them; add disks of other nodes to it first, or choose a code with more parity chunks",
        .coding.read_failures_tolerated(), .coding.n()
    )]
    TooFewNodes {
        /// The set.
        set: usize,
        /// The requested erasure code.
        coding: Coding,
        /// The number of chunks of an object that the set's nodes can safely hold.
        room: usize,
    },
    /// A lost disk blocks the change. Even if other disks have taken its places, it may still return with its
    /// data.
    #[error(
        "disk {0} is lost: replace it, or remove it (bucketsctl disk remove {0}), or wait until it is back; then try again"
    )]
    Lost(u16),
    /// No move can be cancelled.
    #[error(
        "nothing can be reverted: no data is moving, except to replace lost disks, and what has already moved stays where it is"
    )]
    NothingToCancel,
    /// Moves were planned for an earlier topology.
    #[error("the disks have changed since these moves were planned; try again")]
    Outdated,
    /// No disk was given.
    #[error("no disk is named; name at least one")]
    NoDisks,
    /// There is no such set, or it was removed or is being removed.
    #[error("set {0} is not an active set; `bucketsctl info` lists them")]
    NotActiveSet(u16),
    /// There is no such disk, or it was removed or is being removed.
    #[error("disk {0} is not an active disk; `bucketsctl disk list` lists them")]
    NotActiveDisk(u16),
    /// The disk to be replaced is not in the topology.
    #[error(
        "disk {0} is not in the topology, or was removed: nothing has to take its place; add the new disk to a set"
    )]
    NotReplaceable(DiskUuid),
    /// The disk to be added is already in the topology.
    #[error(
        "disk {0} is in the deployment already, so it does not have to be added; if its node does not answer yet, start bucketsd there"
    )]
    KnownDisk(DiskUuid),
    /// The disk was removed from the topology.
    #[error(
        "disk {0} was removed from the deployment; empty it first (mkfs, or remove its .buckets.sys), so that it becomes a new disk"
    )]
    RemovedDisk(DiskUuid),
    /// Another disk has this location.
    #[error(
        "the deployment has another disk at {}; if that one is lost, replace it (bucketsctl disk replace {}), otherwise remove it first \
         (bucketsctl disk remove)",
        .0,
        .0.path()
    )]
    KnownEndpoint(Endpoint),
    /// The disk has no node, but the deployment has nodes.
    #[error("{0} is a directory of no node, and the deployment has nodes; name the node with --cluster FILE")]
    WithoutNode(Endpoint),
    /// The disk's endpoint names a node, but the deployment has only local disks.
    #[error(
        "{0} is a disk of a node, and the deployment has local disks only; name a directory of its machine, or let other nodes join first \
         (bucketsctl node name)"
    )]
    WithNode(Endpoint),
    /// Other replicas have already recovered the partition's Raft group in a later era (range of Raft terms).
    #[error("partition {0} has continued in a later era, without the replicas that made this request")]
    LaterEra(u16),
    /// The format level cannot be lowered, because records of the current level may already have been
    /// written.
    #[error("the deployment already has format level {0}, and cannot return to an earlier one")]
    EarlierLevel(u16),
    /// The node cannot be named or renamed, because the deployment has several nodes.
    #[error(
        "the deployment has nodes already, such as {0}; add disks of other nodes with `set add` or `disk add`"
    )]
    HasNodes(String),
    /// A new set has fewer than K+M disks.
    #[error(
        "a set of {coding} needs {} disks or more, and {disks} are named; fewer can be added to an existing set (bucketsctl disk add)",
        .coding.n()
    )]
    SmallSet {
        /// Number of disks given.
        disks: usize,
        /// The erasure code of the new set.
        coding: Coding,
    },
    /// A set would have fewer than K+M disks.
    #[error(
        "set {set} would have {disks} disks left, and {coding} needs {}; add {} to it first (bucketsctl disk add --set {set}), or remove the \
         whole set",
        .coding.n(),
        usize::from(.coding.n()) - .disks
    )]
    TooFewLeft {
        /// The set.
        set: usize,
        /// The number of disks that the set would have left.
        disks: usize,
        /// The set's erasure code.
        coding: Coding,
    },
    /// The last active set without a storage class cannot be removed.
    #[error(
        "set {0} is the only active set without a storage class, so its partitions cannot move anywhere; add another set first (bucketsctl set add)"
    )]
    LastSet(u16),
    /// There are too few partitions for the new disks.
    #[error("the deployment has {partitions} partitions, too few for more disks: some would store nothing")]
    TooFewPartitions {
        /// Number of partitions.
        partitions: usize,
    },
    /// An attempt to split a partition cannot begin or continue.
    #[error("partition {0} has changed, and does not split now")]
    NoSplit(u16),
    /// A partition that was to be discarded as lost still has enough voters.
    #[error("partition {0} is not lost")]
    NotLost(u16),
    /// No set has enough disks left for the lost partitions, or no partition is left on whose disks the root
    /// group could be recreated.
    #[error(
        "no set has enough disks left for the lost partitions: replace the lost disks first, or add a set"
    )]
    NoSetLeft,
    /// A bug: the planned topology is not valid.
    #[error("the change cannot be made, which is a bug: {0}")]
    Invalid(TopologyError),
    /// The limit on the number of sets, disks or partitions is reached.
    #[error("a deployment has at most {SETS_MAX} sets and {DISKS_MAX} disks, including removed ones")]
    TooMany,
}
