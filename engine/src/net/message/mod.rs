//! The requests that one core sends to another, and their replies.
//!
//! What must hold: everything here is owned data, so that it can move between cores and be encoded for other nodes; a
//! request names the disk or group it is for, never a memory address; after a request that may change something, the
//! reply says whether it did ([`Refusal::is_definite`]).

#![allow(missing_docs, reason = "fields whose names and types say everything need no comment")]

mod partition_op;
mod site_op;

pub use buckets_disk::{Block, ChunkId};
pub use partition_op::{LayerRows, PartitionOp, USAGES_MAX};
pub use site_op::SiteOp;

use crate::api::{
    BucketDocument, BucketSettings, Deleted, DocumentId, IdentityChange, ListEntry, NewBucket, ObjectError,
    PartsPage, PutOutcome, RemovedVersion, SettingsChange, SiteBacklog, UploadsPage, Usage, VersionId,
};
use crate::api::{ListRequest, LostKeys};
use crate::map::{DiskIndex, DiskState, NodeIndex};
use crate::records::manifest::{ChunkOwner, Manifest, RenameRecord, UploadRecord};
use crate::records::root_state::{RootQuery, RootUpdate};
use crate::stats::activity::{TraceQuery, TracedRequests};
use crate::stats::report::{DiskSpeed, NodeReport};
use crate::stats::slow_commits::SlowCommit;
use crate::stats::verified::Verified;
use buckets_env::AlignedBytes;
use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::plan::Change;
use buckets_ring::topology::{MovePhase, RecodePhase};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// The leader of a group, as the leader's core announces it to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The group.
    pub group: GroupId,
    /// Its leader's disk.
    pub disk: DiskIndex,
    /// A higher term replaces a lower one.
    pub term: u64,
}

/// A request to the core that owns a disk or leads a group.
#[derive(Debug)]
pub enum Request {
    /// Writes the next block of a chunk, or several that need no padding, unflushed. The next request may be sent before this one is answered: a core
    /// begins them in the order in which they were sent.
    ChunkAppend {
        disk: DiskIndex,
        chunk: ChunkId,
        /// The number of the first one. Ascending from 0.
        block: u32,
        /// Padded with zeros to a multiple of 4096 bytes.
        data: AlignedBytes,
        /// Length of each without padding, in bytes.
        len: u32,
        /// With the last block, if the writer knows that it is the last: finishes the chunk for this owner as
        /// `ChunkFinish` does.
        finish: Option<Bytes>,
    },
    /// Flushes a chunk's blocks and records the chunk, durably.
    ChunkFinish {
        disk: DiskIndex,
        chunk: ChunkId,
        /// The number of blocks.
        blocks: u32,
        /// The record that will refer to the chunk.
        owner: Bytes,
    },
    /// Reads blocks and verifies their checksums.
    ChunkRead {
        disk: DiskIndex,
        chunk: ChunkId,
        /// The first block.
        block: u32,
        /// The number of blocks.
        count: u32,
    },
    /// The same for a client: from the cache, or together with others. Only between the cores of a node.
    ChunkReadShared { disk: DiskIndex, chunk: ChunkId, block: u32, count: u32 },
    /// Removes a chunk, finished or not. Nothing refers to it, and nothing will.
    ChunkDrop { disk: DiskIndex, chunk: ChunkId },
    /// Removes a chunk from the disk that held this place before. It may arrive late: it does nothing once that move has ended.
    ChunkDropMoved {
        disk: DiskIndex,
        chunk: ChunkId,
        partition: u16,
        place: u8,
        /// The generation that began the move.
        since: u32,
    },
    /// Aborts the writing of a chunk. Unlike `ChunkDrop` it may arrive late, so it does nothing to a finished chunk:
    /// that one may have been written again meanwhile.
    ChunkAbort { disk: DiskIndex, chunk: ChunkId },
    /// The sizes of chunks.
    ChunkSizes { disk: DiskIndex, chunks: Vec<ChunkId> },
    /// Lists chunks that a record has referred to, by id.
    ListChunks {
        disk: DiskIndex,
        /// Exclusive.
        after: Option<ChunkId>,
    },
    /// Computes the digest of rows of a replica, once it has applied an entry.
    DigestRows {
        disk: DiskIndex,
        group: GroupId,
        /// From the first one on, up to the second one, which is excluded; `None`: up to the last row.
        rows: (Bytes, Option<Bytes>),
        /// The index of the entry.
        applied: u64,
    },
    /// The age of the oldest chunk that no manifest refers to yet.
    OldestPendingChunk { disk: DiskIndex },
    /// Whether the replica on a disk knows a later era of its group than `era`.
    KnowsLaterEra { disk: DiskIndex, group: GroupId, era: u64 },
    /// A manifest now refers to the chunk.
    ChunkConfirm { disk: DiskIndex, chunk: ChunkId },
    /// To the leader of a partition.
    Partition {
        group: GroupId,
        op: PartitionOp,
        /// Which replica answers reads.
        from: ReadFrom,
    },
    /// Lists several partitions that the core leads, as one. Fails as a whole if any of them does.
    List {
        /// Each with the replica that answers reads.
        groups: Vec<(GroupId, ReadFrom)>,
        bucket: BucketId,
        request: ListRequest,
    },
    /// Reads a page of the keys that a replica has, however outdated it is.
    ListReplica {
        disk: DiskIndex,
        group: GroupId,
        /// The row to start from; `None`: the first one.
        from: Option<Bytes>,
    },
    /// To the leader of a partition: reads a page of the keys whose bodies were in partitions that were given up.
    ListLostBodies {
        group: GroupId,
        /// The row to start from; `None`: the first one.
        from: Option<Bytes>,
    },
    /// Has a disk take a step in founding the root group again.
    RefoundRoot { disk: DiskIndex, step: RefoundStep },
    /// To the leader of the root group.
    Root(RootOp),
    /// A change of the root group's state. The reply is sent once the node has applied it.
    RootChanged(RootUpdate),
    /// Asks a node for its state; every node sends this periodically to every other one.
    Heartbeat,
    /// Tells a node that its replies take long. Sent as long as that lasts.
    ReportSlowNode {
        by: NodeIndex,
        /// The round trip, rounded to microseconds.
        took: Duration,
    },
    /// Continues the root group without the replicas on these disks, which are permanently lost.
    RecoverRoot { lost: Vec<DiskIndex> },
    /// Asks for newer changes of the root group's state.
    GetRoot(RootQuery),
    /// Asks for the report that status pages and metrics show.
    NodeReport,
    /// Starts, pauses or resumes the scrub of a disk.
    ChangeScrub { disk: DiskIndex, change: ScrubChange },
    /// Asks for lines about requests of clients.
    GetTrace(TraceQuery),
    /// Asks a core for the slow commits of the groups that it leads.
    GetSlowCommits,
    /// Begins a CPU profile of the node, or asks for it.
    ProfileCpu {
        /// The profile, chosen by the sender.
        number: u64,
        /// How long it takes.
        duration: Duration,
    },
    /// Measures how fast a disk is.
    MeasureDisk {
        disk: DiskIndex,
        /// Most bytes that it writes for it.
        bytes: u64,
    },
    /// Asks a core how fast it receives data from all other nodes.
    MeasureNetwork {
        /// How long it requests data.
        duration: Duration,
    },
    /// Asks for so much data, whatever it is, to measure the network.
    GetTestData { bytes: u32 },
    /// `true`: the node hands over all leaderships and accepts none, so that it can be stopped. `false`: it may lead again.
    Drain(bool),
}

/// A step in founding a lost root group again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RefoundStep {
    /// Asks what is left of the group without these disks.
    Survey { lost: Vec<DiskIndex> },
    /// Asks for the node's topology.
    GetTopology,
    /// Saves the newest state on the disk: its own, or that in the memory of the node of the disk `newest`.
    Save { newest: DiskIndex },
    /// Applies and stores the topology that ends the former group.
    Fence { topology: Bytes },
    /// Founds the group of this era from the saved state.
    Found { era: u64 },
}

/// What a disk and its node have of the root group. A version is 0 if there is no such state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RootRemains {
    /// That of the node's topology.
    pub generation: u64,
    /// That of the state in the node's memory.
    pub held_version: u64,
    /// That of the copy on the disk.
    pub copy_version: u64,
    /// The last entry that the disk's replica has applied.
    pub replica_version: u64,
    /// `None` if the disk has no replica that the group has added.
    pub replica_era: Option<u64>,
    /// Whether enough of that replica's voters are left to know every committed entry.
    pub has_enough_voters: bool,
}

/// What an operator wants of a scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrubChange {
    /// Begin a pass now, and do not wait for the schedule.
    Start,
    /// Verify nothing until the next `Start` or `Resume`.
    Pause,
    /// Go on.
    Resume,
}

impl Request {
    /// True if the leader may commit something for it, and so must finish it.
    pub fn must_complete(&self) -> bool {
        match self {
            Request::Partition { op, .. } => !op.is_read(),
            Request::Root(_) | Request::RefoundRoot { .. } => true,
            _ => false,
        }
    }
}

/// Where a read gets its data, so that it sees every write acknowledged before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// From the leader, once a majority confirms its term. Contains the terms of the sender's own voters, taken after
    /// the read began: the leader need not ask them.
    Leader(Vec<(DiskIndex, u64)>),
    /// From the voter with the newest log among half of the voters, because there is no majority.
    NewestLog,
}

impl ReadFrom {
    /// From the leader, or from the newest log if there is no majority.
    pub fn leader_or_newest_log(without_majority: bool) -> ReadFrom {
        if without_majority { ReadFrom::NewestLog } else { ReadFrom::Leader(Vec::new()) }
    }
}

/// An operation on the root group.
#[derive(Clone, Debug)]
pub enum RootOp {
    /// Returns what the leader's state has beyond the sender's. Changes nothing.
    GetNewer {
        /// What the sender knows.
        query: RootQuery,
        /// Answer without a majority, as far as possible.
        without_majority: bool,
    },
    /// Reads a document of a bucket.
    GetDocument {
        name: String,
        /// Fails if the bucket has another id.
        id: BucketId,
        document: BucketDocument,
        /// Answer without a majority, as far as possible.
        without_majority: bool,
    },
    /// Sets or removes a document of a bucket.
    SetDocument {
        name: String,
        /// Fails if the bucket has another id.
        id: BucketId,
        document: BucketDocument,
        /// `None` removes it.
        text: Option<Bytes>,
    },
    /// The same for a document that was made from the present one.
    ReplaceDocument {
        name: String,
        /// Fails if the bucket has another id.
        id: BucketId,
        document: BucketDocument,
        /// The present one. If the bucket has another one by now, nothing changes.
        replaces: Option<DocumentId>,
        /// `None` removes it.
        text: Option<Bytes>,
    },
    /// Adds a bucket.
    CreateBucket {
        id: BucketId,
        /// Unix milliseconds.
        created_unix_ms: u64,
        /// The bucket. Its lock is enabled by an unfinished change of settings.
        bucket: NewBucket,
    },
    /// Notes an attempt to remove a bucket. This ends any earlier one, whose client may be gone. The reply is the number of the new attempt.
    MarkDeleting {
        name: String,
        /// Fails if the bucket has another id.
        id: BucketId,
    },
    /// Succeeds if this attempt has ended without removing the bucket, and so cannot continue. Fails if it is in
    /// progress or has removed the bucket.
    CheckRemovalAborted { id: BucketId, attempt: u64 },
    /// Cancels a removal that a partition refused: the bucket stays.
    UnmarkDeleting(Removal),
    /// The last step of a removal.
    RemoveBucket(Removal),
    /// Records the new settings of a bucket, before they are sent to its partitions.
    BeginSettings {
        name: String,
        /// Fails if the bucket has another id.
        id: BucketId,
        change: SettingsChange,
    },
    /// Records that all partitions have the settings of this change. Refused if a later change has begun.
    EndSettings {
        name: String,
        /// Fails if the bucket has another id.
        id: BucketId,
        /// The number of the change.
        number: u64,
    },
    /// Records that the snapshot of this change is consistent, and ends the change unless a later one has begun.
    EndSnapshot { name: String, id: BucketId, number: u64 },
    /// Adds a bucket whose partitions have these settings already. Fails with `NoSuchSnapshot`.
    CreateFork { id: BucketId, created_unix_ms: u64, bucket: NewBucket, settings: BucketSettings },
    /// Stores the deployment's key, encrypted: see `root::deployment_key`.
    SetKey {
        /// The value to replace.
        present: Option<Bytes>,
        /// The same key, encrypted with a master key.
        sealed: Bytes,
    },
    /// Changes the disks of the deployment.
    ChangeTopology(Box<Change>),
    /// Ends phases of moves and of changes of erasure codes, all in one new generation of the topology.
    EndPhases(Vec<EndedPhase>),
    /// Changes the record of a job. Fails with `OperationAborted` if it is not what the sender expects.
    ChangeJob {
        id: String,
        /// What it must be now; `None`: it must not exist.
        present: Option<Bytes>,
        /// What it becomes; `None` removes it.
        next: Option<Bytes>,
    },
    /// Adds a sample of what buckets hold.
    RecordUsage {
        /// When that was.
        unix_ms: u64,
        /// See `root_state::records::UsageSample`.
        sample: Bytes,
        /// The times of samples that are removed.
        outdated: Vec<u64>,
    },
    /// Reads what a bucket held in the past; `None`: all buckets together.
    GetUsageHistory {
        bucket: Option<BucketId>,
        /// Answer without a majority, as far as possible.
        without_majority: bool,
    },
    /// Changes identity records, all or none. Fails with `OperationAborted` if one is not what the sender expects.
    ChangeIdentities(Vec<IdentityChange>),
    /// Records when identity records were last used, in Unix milliseconds. Older times than the recorded ones change nothing.
    RecordLastUses(Vec<(String, u64)>),
    /// Reads when identity records were last used.
    GetLastUses {
        /// Their names.
        names: Vec<String>,
        /// Answer without a majority, as far as possible.
        without_majority: bool,
    },
}

/// A finished phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndedPhase {
    /// Of a move: the new disk has all chunks, or the former disk has none left.
    Move {
        partition: u16,
        place: u8,
        /// The generation that began the move.
        since: u64,
        phase: MovePhase,
    },
    /// Of a change of the erasure code.
    Recode {
        partition: u16,
        /// The generation that brought the new code.
        since: u64,
        phase: RecodePhase,
    },
}

impl EndedPhase {
    /// The partition.
    pub fn partition(self) -> u16 {
        let (EndedPhase::Move { partition, .. } | EndedPhase::Recode { partition, .. }) = self;
        partition
    }
}

/// An attempt to remove a bucket.
#[derive(Clone, Debug)]
pub struct Removal {
    /// The bucket's name.
    pub name: String,
    /// Fails if the bucket has another id.
    pub id: BucketId,
    /// Its number. A later attempt has a higher one and replaces this one, which then changes nothing.
    pub attempt: u64,
}

/// The state of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The number of cores: it determines which core owns which disk.
    pub cores: u16,
    /// The version of the root group's state that it has.
    pub root_version: Option<u64>,
    /// Its disks.
    pub disks: Vec<DiskHeartbeat>,
    /// The groups led by disks of this node, as far as it knows.
    pub leaders: Vec<Leadership>,
    /// The median round trip to the other nodes, rounded to microseconds, once measured.
    pub median_round_trip: Option<Duration>,
    /// Its wall clock, in Unix milliseconds.
    pub unix_ms: u64,
    /// Whether it is drained. It will be back after a restart.
    pub is_draining: bool,
    /// The newest format level that it understands.
    pub newest_level: u16,
}

/// The state of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskHeartbeat {
    /// The disk.
    pub disk: DiskIndex,
    /// The state.
    pub state: DiskState,
    /// Why it is not in service; empty if it is.
    pub reason: String,
    /// Whether less than a tenth of it is free.
    pub is_nearly_full: bool,
}

/// A body that is not in chunks of its own.
#[derive(Clone, Debug)]
pub enum SmallBody {
    /// Its bytes, as stored.
    Inline(Bytes),
    /// The manifest of its pack.
    Packed(Arc<Manifest>),
}

/// The reply to a request.
#[derive(Debug)]
pub enum Reply {
    /// Done, and durable where the request requires it.
    Done,
    /// To `MarkDeleting`.
    Attempt(u64),
    /// To `BeginSettings`: the number of the change, and the new settings.
    Begun(u64, BucketSettings),
    /// To `ChunkRead` and `GetTestData`.
    Blocks(Vec<Block>),
    /// To `ChunkReadShared`. `were_shared`: no disk was read for this request.
    SharedBlocks { blocks: Vec<Block>, were_shared: bool },
    /// To `Get`, `BeginRename` and `GetKept`.
    Object(Arc<Manifest>, Option<SmallBody>),
    /// To `Put`: the new version, if the bucket is versioned.
    Stored(Option<VersionId>),
    /// To `DecideRename` and `FindRename`: the attempt that has renamed the object.
    Renamed(Option<Box<RenameRecord>>),
    /// To `Delete`: one result for each deletion.
    Deleted(Vec<Result<Deleted, ObjectError>>),
    /// To `List`.
    Listed {
        /// In order.
        entries: Vec<ListEntry>,
        /// Whether the partition has more entries after the last one.
        more: bool,
    },
    /// To `ListReplica` and `ListLostBodies`.
    Keys(LostKeys),
    /// To the steps `Survey` and `Save` of `RefoundRoot`.
    RootRemains(RootRemains),
    /// To `GetUpload`.
    Upload(Box<UploadRecord>),
    /// To `CompleteUpload` and `Append`, and to the `Put` of a copy that was stored with a later time than its writer has said.
    Completed(Box<PutOutcome>),
    /// To `ListParts`.
    Parts(Box<PartsPage>),
    /// To `ListUploads`.
    Uploads(Box<UploadsPage>),
    /// To `AbandonIfUnreferenced`, `HasReplica`, `KnowsLaterEra`, `EndRename` and `LeavePack`, and to `RepairsPending` if there are any.
    Bool(bool),
    /// To `EnqueueRepairs`, `DropMovedChunks` and `RepairsPending`: the row to continue from; `None` at the end.
    NextPage(Option<Bytes>),
    /// To `FindOwners`.
    Owners {
        /// The records that refer to the chunks that were found. Each is there once: one with 10,000 parts would not fit otherwise.
        owners: Vec<(ChunkOwner, Vec<ChunkId>)>,
        /// The row to continue from; `None` at the end.
        next: Option<Bytes>,
    },
    /// To `FindNeeded`.
    Needed {
        /// The chunks that have to stay on the disk.
        chunks: Vec<ChunkId>,
        /// The row to continue from; `None` at the end.
        next: Option<Bytes>,
    },
    /// To `Verify`.
    Verified(Box<Verified>),
    /// To `ChunkSizes`: in bytes; `None` for those that the disk does not have.
    ChunkSizes(Vec<Option<u64>>),
    /// To `ListChunks`.
    Chunks {
        /// In order.
        chunks: Vec<ChunkId>,
        /// What to continue after; `None` at the end.
        next: Option<ChunkId>,
    },
    /// To `DigestRows`.
    RowsDigest {
        /// See there.
        digest: u128,
        /// The index of the last entry that the replica had applied.
        applied: u64,
    },
    /// To `GetUsages`.
    Usages(Vec<(BucketId, Usage)>),
    /// To `GetSums`: by epoch.
    Sums(Vec<(u64, (u64, u64))>),
    /// To `Get` and `GetAt`: this fork shows what its source has with that key.
    Below,
    /// To [`SiteOp::ListEntries`]: places and digests.
    Entries { entries: Vec<(u64, u64)>, more: bool },
    /// To [`SiteOp::GetEntry`].
    Removal(RemovedVersion),
    /// To [`SiteOp::DigestKeys`].
    KeyDigests { keys: Vec<(String, u64)>, more: bool },
    /// To [`SiteOp::GetBacklog`].
    Backlog(Box<SiteBacklog>),
    /// To [`SiteOp::Merge`]: the numbers of parts, from 1.
    Lacking(Vec<u16>),
    /// To `GetUsageHistory`: Unix milliseconds, and what the bucket held then; oldest first.
    UsageHistory(Vec<(u64, Usage)>),
    /// To `GetLastUses`: Unix milliseconds, in the order of the names; `None` where no use was recorded.
    LastUses(Vec<Option<u64>>),
    /// To `GetTrace`.
    Trace(TracedRequests),
    /// To `GetSlowCommits`.
    SlowCommits(Vec<SlowCommit>),
    /// To `MeasureDisk`.
    DiskSpeed(DiskSpeed),
    /// To `MeasureNetwork`: the bytes per second that each other node has sent.
    ReceivedPerSecond(Vec<(NodeIndex, u64)>),
    /// To `GetFeed`.
    Feed {
        /// Entries, each as JSON.
        changes: Vec<Bytes>,
        /// Where to continue.
        last: u128,
        /// Whether there are more already.
        has_more: bool,
    },
    /// To `OldestPendingChunk`; zero if there is none.
    Age(Duration),
    /// To `Heartbeat`.
    Heartbeat(Box<Heartbeat>),
    /// To `GetRoot` and `GetNewer`, if there is something newer.
    Root(Box<RootUpdate>),
    /// To `GetDocument`, and to `ProfileCpu`: `None` until the profile is finished.
    Document(Option<Bytes>),
    /// To `NodeReport`.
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
    /// Another replica leads. Nothing happened.
    #[error("not the leader")]
    NotLeader,
    /// Another replica leads, and its disk is known. Nothing happened.
    #[error("another replica leads")]
    LedBy(Leadership),
    /// The node cannot be reached. Nothing happened.
    #[error("the node cannot be reached")]
    Unreachable,
    /// Only without a majority: the voter on this disk has a newer log.
    #[error("another disk has a newer log")]
    NewerLogOn(DiskIndex),
    /// A queue is full. Nothing happened.
    #[error("too many requests at once")]
    Overloaded,
    /// The object is being renamed. Nothing happened.
    #[error("the object is being renamed")]
    BeingRenamed,
    /// Other groups have the keys of this one now. Nothing happened.
    #[error("the partition has split meanwhile")]
    Split,
    /// No reply in time, or the leader was deposed meanwhile: the request may or may not have been executed.
    #[error("the outcome is unknown")]
    Unknown,
    /// The error of the operation itself. Nothing happened.
    #[error(transparent)]
    Object(#[from] ObjectError),
}

impl Refusal {
    /// True if nothing was changed, so that the request may be repeated.
    pub fn is_definite(&self) -> bool {
        !matches!(self, Refusal::Unknown)
    }
}

/// A reply, or why there is none.
pub type Answer = Result<Reply, Refusal>;
