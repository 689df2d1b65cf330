//! The replies and refusals that cores send to each other.

use crate::api::{
    BucketSettings, Deleted, ListEntry, LostKeys, ObjectError, PartsPage, PutOutcome, RemovedVersion,
    SiteBacklog, UploadsPage, Usage, VersionId,
};
use crate::map::{DiskIndex, DiskState, NodeIndex};
use crate::records::manifest::{ChunkOwner, Manifest, RenameRecord, UploadRecord};
use crate::records::root_state::RootUpdate;
use crate::stats::activity::TracedRequests;
use crate::stats::report::{DiskSpeed, NodeReport};
use crate::stats::slow_commits::SlowCommit;
use crate::stats::verified::Verified;
use buckets_disk::{Block, ChunkId};
use buckets_ring::id::{BucketId, GroupId};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// The leader of a Raft group, as the leader's core announces it to the other cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The Raft group.
    pub group: GroupId,
    /// The disk of the leading replica.
    pub disk: DiskIndex,
    /// The leader's Raft term. An announcement with a higher term replaces one with a lower term.
    pub term: u64,
}

/// The state of the root group that survives on a disk and on its node. A version field is 0 if that copy of
/// the state does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RootRemains {
    /// The generation of the node's topology.
    pub generation: u64,
    /// The version of the root state in the node's memory.
    pub held_version: u64,
    /// The version of the copy of the root state that is saved on the disk.
    pub copy_version: u64,
    /// The index of the last log entry that the disk's replica has applied.
    pub replica_version: u64,
    /// The era (range of Raft terms between two forced recoveries) of the disk's replica. `None` if the disk
    /// has no replica that the group has added.
    pub replica_era: Option<u64>,
    /// Whether the surviving voters are sure to include one with every committed entry, according to the
    /// membership that the disk's replica knows.
    pub has_enough_voters: bool,
}

/// The state that a node reports in reply to a heartbeat request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The number of cores: it determines which core owns which disk.
    pub cores: u16,
    /// The version of the root group's state that the node has loaded.
    pub root_version: Option<u64>,
    /// The states of the node's disks.
    pub disks: Vec<DiskHeartbeat>,
    /// The groups whose leaders are on this node's disks, as far as the node knows.
    pub leaders: Vec<Leadership>,
    /// The median round trip to the other nodes, rounded to microseconds, once measured.
    pub median_round_trip: Option<Duration>,
    /// The node's wall clock, in Unix milliseconds.
    pub unix_ms: u64,
    /// Whether the node is drained. A drained node is expected to return after a restart.
    pub is_draining: bool,
    /// The newest format level that the node understands.
    pub newest_level: u16,
}

/// The state of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskHeartbeat {
    /// The disk.
    pub disk: DiskIndex,
    /// The state of the disk.
    pub state: DiskState,
    /// The explanation of `state` for operators. Empty if the state is `InService`.
    pub reason: String,
    /// Whether the disk is nearly full (less than about 10% free).
    pub is_nearly_full: bool,
}

/// A small object body, which has no chunks of its own.
#[derive(Clone, Debug)]
pub enum SmallBody {
    /// The bytes of an inline body, as they are stored.
    Inline(Bytes),
    /// The manifest of the pack that contains the body.
    Packed(Arc<Manifest>),
}

/// The source of the objects that a bucket shows but has no rows for. A bucket has at most one such layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LowerLayer {
    /// The objects are in the snapshots that the bucket was forked from.
    ForkSource,
    /// The objects are on the server that the bucket is being migrated from.
    MigrationSource,
}

/// The reply to a request, in the form that is transmitted. Callers and servers use the result type of their
/// request instead, which documents the fields.
#[derive(Debug)]
pub enum Reply {
    Done,
    Attempt(u64),
    Begun(u64, BucketSettings),
    Blocks(Vec<Block>),
    SharedBlocks { blocks: Vec<Block>, were_shared: bool },
    Object(Arc<Manifest>, Option<SmallBody>),
    Stored(Option<VersionId>),
    Renamed(Option<Box<RenameRecord>>),
    Deleted(Vec<Result<Deleted, ObjectError>>),
    Listed { entries: Vec<ListEntry>, more: bool },
    Keys(LostKeys),
    RootRemains(RootRemains),
    Upload(Box<UploadRecord>),
    Completed(Box<PutOutcome>),
    Parts(Box<PartsPage>),
    Uploads(Box<UploadsPage>),
    Bool(bool),
    NextPage(Option<Bytes>),
    Owners { owners: Vec<(ChunkOwner, Vec<ChunkId>)>, next: Option<Bytes> },
    Needed { chunks: Vec<ChunkId>, next: Option<Bytes> },
    Verified(Box<Verified>),
    ChunkSizes(Vec<Option<u64>>),
    Chunks { chunks: Vec<ChunkId>, next: Option<ChunkId> },
    RowsDigest { digest: u128, applied: u64 },
    Usages(Vec<(BucketId, Usage)>),
    Sums(Vec<(u64, (u64, u64))>),
    Below(Option<LowerLayer>),
    Entries { entries: Vec<(u64, u64)>, more: bool },
    Removal(RemovedVersion),
    KeyDigests { keys: Vec<(String, u64)>, more: bool },
    Backlog(Box<SiteBacklog>),
    Lacking(Vec<u16>),
    UsageHistory(Vec<(u64, Usage)>),
    LastUses(Vec<Option<u64>>),
    Trace(TracedRequests),
    SlowCommits(Vec<SlowCommit>),
    DiskSpeed(DiskSpeed),
    ReceivedPerSecond(Vec<(NodeIndex, u64)>),
    Feed { changes: Vec<Bytes>, last: u128, has_more: bool },
    ReleasedEvents { count: u64, until: u128 },
    Rows { rows: Vec<(Bytes, Bytes)>, next: Option<Bytes> },
    Age(Duration),
    Heartbeat(Box<Heartbeat>),
    Root(Box<RootUpdate>),
    Document(Option<Bytes>),
    NodeReport(Box<NodeReport>),
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The chunk is not on the disk.
    #[error("the chunk is not on this disk")]
    ChunkMissing,
    /// The checksum of a block does not match.
    #[error("a block is damaged")]
    ChunkDamaged,
    /// The disk failed, is fenced or absent.
    #[error("the disk is not in service")]
    DiskFailed,
    /// The disk is full.
    #[error("the disk is full")]
    NoSpace,
    /// This replica is not the leader. The request was not executed.
    #[error("not the leader")]
    NotLeader,
    /// Another replica is the leader, and its disk is known. The request was not executed.
    #[error("another replica leads")]
    LedBy(Leadership),
    /// The node cannot be reached. The request was not executed.
    #[error("the node cannot be reached")]
    Unreachable,
    /// The voter on the given disk has a newer log. Returned only for reads without a majority.
    #[error("another disk has a newer log")]
    NewerLogOn(DiskIndex),
    /// A queue is full. The request was not executed.
    #[error("too many requests at once")]
    Overloaded,
    /// The object is being renamed. The request was not executed.
    #[error("the object is being renamed")]
    BeingRenamed,
    /// The partition has split, so its keys belong to other groups. The request was not executed.
    #[error("the partition has split meanwhile")]
    Split,
    /// No reply in time, or the leader was deposed meanwhile: the request may or may not have been executed.
    #[error("the outcome is unknown")]
    Unknown,
    /// The operation itself failed with this error, so the requested change is known not to have succeeded.
    #[error(transparent)]
    Object(#[from] ObjectError),
}

impl Refusal {
    /// Returns true if the request is known to have failed, so that it may be repeated. Returns false if its
    /// outcome is unknown.
    pub fn is_definite(&self) -> bool {
        !matches!(self, Refusal::Unknown)
    }
}

/// A reply, or the reason why the request failed.
pub type Answer = Result<Reply, Refusal>;
