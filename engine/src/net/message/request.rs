//! The requests that a core serves. They concern its disks, the groups that it leads, and its node.

use super::partition_op::{LayerRows, PartitionOp};
use super::refound_step::RefoundStep;
use super::reply;
use super::results::{
    ChunkPage, Document, KnownEra, Listed, NextPage, RowsDigest, SharedBlocks, SizesOfChunks,
};
use super::root_op::RootOp;
use super::typed::{TypedRequest, requests};
use crate::api::{ListRequest, LostKeys, VersionId};
use crate::map::{DiskIndex, NodeIndex};
use crate::records::manifest::{ChunkOwner, PartRecord};
use crate::records::root_state::{RootQuery, RootUpdate};
use crate::stats::activity::{TraceQuery, TracedRequests};
use crate::stats::report::{self, DiskSpeed};
use crate::stats::slow_commits::SlowCommit;
use buckets_disk::{Block, ChunkId};
use buckets_env::AlignedBytes;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use buckets_rpc::secrets::SecretStep;
use bytes::Bytes;
use std::time::Duration;

requests! {
    /// A request to a node, or to its core that owns a disk or leads a group.
    #[derive(Debug)]
    pub enum Request {
        /// Writes the next block of a chunk, or several blocks that need no padding, without flushing. The
        /// next request may be sent before this one is answered, because a core starts requests in the order
        /// in which they were sent.
        ChunkAppend {
            disk: DiskIndex,
            chunk: ChunkId,
            /// The number of the first block in `data`. Blocks are numbered upwards from 0.
            block: u32,
            /// The blocks to write, padded with zeros to a multiple of 4096 bytes.
            data: AlignedBytes,
            /// The length of each block without padding, in bytes.
            len: u32,
            /// If set, also finishes the chunk for this owner record, as `ChunkFinish` does. A writer sets it
            /// on the last block if it knows that no more follow.
            finish: Option<Bytes>,
        } -> (),
        /// Appends one block in which some slices are lost, and marks these slices so that they stay
        /// unreadable. Bit `i` of `gaps` represents slice `i`.
        ChunkAppendWithGaps {
            disk: DiskIndex,
            chunk: ChunkId,
            block: u32,
            len: u32,
            data: AlignedBytes,
            gaps: u32,
        } -> (),
        /// Flushes a chunk's blocks and records the chunk, durably.
        ChunkFinish {
            disk: DiskIndex,
            chunk: ChunkId,
            /// The number of blocks.
            blocks: u32,
            /// The encoded `ChunkOwner`, which identifies the record that will refer to the chunk.
            owner: Bytes,
        } -> (),
        /// Reads blocks and verifies their checksums.
        ChunkRead {
            disk: DiskIndex,
            chunk: ChunkId,
            /// The first block.
            block: u32,
            /// The number of blocks.
            count: u32,
        } -> Vec<Block>,
        /// Reads blocks like `ChunkRead`, but for a client: the blocks may come from the cache or from a
        /// concurrent read. Sent only between the cores of one node.
        ChunkReadShared { disk: DiskIndex, chunk: ChunkId, block: u32, count: u32, client: ClientRead } -> SharedBlocks,
        /// Reads and verifies the slices `first..end` of a block, or the whole block if its chunk has no
        /// checksums for slices.
        ChunkReadSlices { disk: DiskIndex, chunk: ChunkId, block: u32, first: u32, end: u32 } -> Vec<Block>,
        /// Succeeds if the disk returns these blocks as they were written, with or without gaps.
        ChunkVerify { disk: DiskIndex, chunk: ChunkId, block: u32, count: u32 } -> (),
        /// Removes a chunk, finished or not. The sender guarantees that no record refers to the chunk, or
        /// ever will.
        ChunkDrop { disk: DiskIndex, chunk: ChunkId } -> (),
        /// Removes a chunk from the previous disk of a place (a slot of a partition) that is being moved. The
        /// request may arrive late, so it is ignored once the move has finished.
        ChunkDropMoved {
            disk: DiskIndex,
            chunk: ChunkId,
            partition: u16,
            place: u8,
            /// The topology generation in which the move began.
            since: u32,
        } -> (),
        /// Aborts the writing of a chunk. Unlike `ChunkDrop`, this request never removes a finished chunk,
        /// because the request may arrive late, after the chunk has been written again.
        ChunkAbort { disk: DiskIndex, chunk: ChunkId } -> (),
        /// Reports that the writer of an unfinished chunk is alive. Sent to other nodes only from format level 13 on.
        ChunkKeepOpen { disk: DiskIndex, chunk: ChunkId } -> (),
        /// Returns the sizes of the given chunks.
        ChunkSizes { disk: DiskIndex, chunks: Vec<ChunkId> } -> SizesOfChunks,
        /// Lists a page of the disk's confirmed chunks (those that a record has referred to), in the order of
        /// their ids.
        ListChunks {
            disk: DiskIndex,
            /// The chunk after which the page starts.
            after: Option<ChunkId>,
        } -> ChunkPage,
        /// Computes the digest of a range of a replica's rows, once the replica has applied the log entry
        /// `applied`.
        DigestRows {
            disk: DiskIndex,
            group: GroupId,
            /// The row range: an inclusive start and an exclusive end. An end of `None` includes the last
            /// row.
            rows: (Bytes, Option<Bytes>),
            /// The index of the log entry that the replica must have applied.
            applied: u64,
        } -> RowsDigest,
        /// Returns the age of the oldest chunk that is unfinished or not yet confirmed as referenced, if
        /// there is such a chunk. Chunks that have been idle for a long time are ignored, because their
        /// writer has presumably crashed.
        OldestPendingChunk { disk: DiskIndex } -> Option<Duration>,
        /// Asks whether the replica on a disk knows an era of its group later than `era`. A group begins a
        /// new era when it is recovered without lost voters.
        KnowsLaterEra { disk: DiskIndex, group: GroupId, era: u64 } -> KnownEra,
        /// Confirms that a record refers to the chunk, so that the chunk is not removed as the leftover of an
        /// interrupted write.
        ChunkConfirm { disk: DiskIndex, chunk: ChunkId } -> (),
        /// An operation for the leader of a partition.
        Partition {
            group: GroupId,
            op: PartitionOp,
            /// Which replica answers reads.
            from: ReadFrom,
        },
        /// Lists several partitions that the core leads and merges the results. The whole request fails if
        /// any partition fails.
        List {
            /// The groups to list, each with the replica that serves its reads.
            groups: Vec<(GroupId, ReadFrom)>,
            bucket: BucketId,
            request: ListRequest,
        } -> Listed,
        /// Reads a page of the keys in a replica, even if the replica is outdated.
        ListReplica {
            disk: DiskIndex,
            group: GroupId,
            /// The row to start from. `None` starts at the first row.
            from: Option<Bytes>,
        } -> LostKeys,
        /// Asks the leader of a partition for a page of the keys whose bodies were stored in partitions that
        /// have been abandoned as lost.
        ListLostBodies {
            group: GroupId,
            /// The row to start from. `None` starts at the first row.
            from: Option<Bytes>,
        } -> LostKeys,
        /// Asks the leader of a partition whether it has added all repair rows for the missing chunks of a new
        /// disk. This request and the next two come from the hard disk that sets the order in which the
        /// partition's parts are rebuilt or moved.
        AwaitRepairRows { group: GroupId } -> bool,
        /// Schedules the repair of the parts in `objects` that are in the repair queue, once the repairs of the
        /// previous request have begun. The partition's other queued parts keep waiting for a later request,
        /// even if `objects` is empty. The result tells whether the parts were scheduled.
        RepairNext { group: GroupId, objects: Vec<ObjectId> } -> bool,
        /// Ends the ordered repair, so that the partition's remaining parts no longer wait. The result is true.
        EndRepairOrder { group: GroupId } -> bool,
        /// Asks the replica on the disk `replica` whether the parts in one page of repair rows can be read
        /// without the disks in `gone`.
        CheckWithout { group: GroupId, replica: DiskIndex, gone: Vec<DiskIndex>, from: Bytes } -> NextPage,
        /// Asks the leader, on the disk `replica`, whether a part in one page of repair rows needs a damaged
        /// chunk that `disk` has kept.
        CheckKeptChunks { group: GroupId, replica: DiskIndex, disk: DiskIndex, from: Bytes } -> NextPage,
        /// Asks the leader, on the disk `replica`, whether any of these parts is known to have a damaged chunk.
        IsAnyDamaged { group: GroupId, replica: DiskIndex, objects: Vec<ObjectId> } -> bool,
        /// Asks the leader, on the disk `replica`, for the next versions of a bucket, skipping versions whose
        /// rows are damaged.
        ListIntact {
            group: GroupId,
            replica: DiskIndex,
            bucket: BucketId,
            /// The layer to list, or `None` for the versions that the bucket currently has.
            rows: Option<LayerRows>,
            after: Option<String>,
            after_version: Option<VersionId>,
            max_keys: usize,
        } -> Listed,
        /// Asks the leader, on the disk `replica`, to replace a part, or a body in a pack, with a part from a
        /// backup. The result tells whether the record of `owner` contains the new part.
        MendPart {
            group: GroupId,
            replica: DiskIndex,
            owner: ChunkOwner,
            /// The id of the old part or pack.
            former: ObjectId,
            part: Box<PartRecord>,
        } -> bool,
        /// Runs one step of bootstrapping the root group again on the given disk.
        RefoundRoot { disk: DiskIndex, step: RefoundStep },
        /// An operation for the leader of the root group.
        Root(RootOp),
        /// A change of the root group's state. The reply is sent once the node has applied it.
        RootChanged(RootUpdate) -> (),
        /// Asks a node for its state. Each node sends this periodically to the nodes that it watches, which
        /// in a small deployment are all other nodes.
        Heartbeat -> Box<reply::Heartbeat>,
        /// Notifies a node that its replies are slow. The request is repeated for as long as they stay slow.
        ReportSlowNode {
            by: NodeIndex,
            /// The measured round-trip time, rounded to microseconds.
            took: Duration,
        } -> (),
        /// Forces the root group to continue without its replicas on the disks in `lost`, which are
        /// permanently lost.
        RecoverRoot { lost: Vec<DiskIndex> } -> (),
        /// Asks for newer changes of the root group's state.
        GetRoot(RootQuery) -> Option<Box<RootUpdate>>,
        /// Asks for the report that status pages and metrics show.
        NodeReport -> Box<report::NodeReport>,
        /// Starts, pauses or resumes the scrub of a disk.
        ChangeScrub { disk: DiskIndex, change: ScrubChange } -> (),
        /// Requests trace lines that describe client requests.
        GetTrace(TraceQuery) -> TracedRequests,
        /// Asks a node for the slow commits of the groups that it leads.
        GetSlowCommits -> Vec<SlowCommit>,
        /// Starts a CPU profile of the node, or polls for the result. The reply contains no document until
        /// the profile is finished.
        ProfileCpu {
            /// The id of the profile, chosen by the sender.
            number: u64,
            /// How long to profile.
            duration: Duration,
        } -> Document,
        /// Measures how fast a disk is.
        MeasureDisk {
            disk: DiskIndex,
            /// The maximum number of bytes to write for the measurement.
            bytes: u64,
        } -> DiskSpeed,
        /// Asks a core how many bytes per second it receives from each other node.
        MeasureNetwork {
            /// How long the core keeps requesting test data.
            duration: Duration,
        } -> Vec<(NodeIndex, u64)>,
        /// Requests `bytes` bytes of arbitrary data, to measure the speed of the network.
        GetTestData { bytes: u32 } -> Vec<Block>,
        /// With `true`, the node hands over all leaderships and accepts no new ones, so that it can be
        /// stopped. With `false`, the node may lead again.
        Drain(bool) -> (),
        /// Tells a node how many uploads of the sending core would fail without it. Sent only to nodes that
        /// support format level 13.
        UploadsNeedNode {
            /// A random id of the sending core.
            sender: u64,
            uploads: u32,
            /// How long ago the oldest of the uploads began, rounded to microseconds.
            oldest_age: Duration,
        } -> (),
        /// Names the nodes that the sender cannot reach. The receiver responds with a
        /// [`crate::health::broken_links::LinkReport`] instead of a reply.
        CompareLinks { unreachable: Vec<NodeIndex> },
        /// An operator permits the node to format its empty disks as replacements. The result is true.
        AdmitEmptyDisks -> bool,
        /// Announces the address of the node with this name. The result tells whether the address was new, and
        /// was accepted.
        Announce {
            name: String,
            /// Where the node listens, as `host:port`.
            location: String,
            /// A random id for each start.
            process: u64,
            /// Whether most other nodes have accepted that process.
            is_accepted: bool,
        } -> bool,
        /// Requests statistics: see [`crate::stats::figures`].
        GetFigures { query: String } -> Document,
        /// An operator permits the removal of `disk` although damaged objects need its chunks. The result tells
        /// whether the disk belongs to the node.
        AcceptLoss {
            disk: DiskIndex,
            /// The topology generation in which the disk is being removed.
            generation: u64,
        } -> bool,
        /// Makes the node read its master keys again, and encrypt the deployment key with them. The result is
        /// false if the node cannot read the keys. Needs format level 12.
        ReloadMasterKeys -> bool,
        /// Requests the public key for the next `ChangeSecret`. Refused if the node cannot take part in the
        /// replacement of the secret. Needs format level 12.
        GetTransferKey {
            /// Whether no replacement of the secret has begun.
            is_new: bool,
        } -> Document,
        /// Takes one step in replacing the deployment's secret. The result is true. Needs format level 12.
        ChangeSecret {
            step: SecretStep,
            revision: u64,
            /// The new secret, encrypted for the key of the last `GetTransferKey`.
            sealed: Bytes,
        } -> bool,
        /// A gateway tells a node which keys it has. Sent only to a node that supports format level 13.
        ProveKey {
            /// A [`crate::map::KeyProof`] as JSON.
            proof: Bytes,
        } -> (),
    }
}

/// Wraps an operation on the root group as a request to a core.
pub(crate) struct ToRoot<Op>(pub(crate) Op);

impl<Op: TypedRequest<Message = RootOp>> TypedRequest for ToRoot<Op> {
    type Message = Request;
    type Result = Op::Result;

    fn into_message(self) -> Request {
        Request::Root(self.0.into_message())
    }
}

/// Wraps a step of bootstrapping the root group again as a request to the core that owns the given disk.
pub(crate) struct OnDisk<Step>(pub(crate) DiskIndex, pub(crate) Step);

impl<Step: TypedRequest<Message = RefoundStep>> TypedRequest for OnDisk<Step> {
    type Message = Request;
    type Result = Step::Result;

    fn into_message(self) -> Request {
        Request::RefoundRoot { disk: self.0, step: self.1.into_message() }
    }
}

/// An operator's command to the scrub of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrubChange {
    /// Begin a pass now, and do not wait for the schedule.
    Start,
    /// Verify nothing until the next `Start` or `Resume`.
    Pause,
    /// Continue a paused scrub.
    Resume,
}

impl Request {
    /// Returns the disk that a chunk request addresses, or `None` for other requests.
    pub(crate) fn disk_of_chunks(&self) -> Option<DiskIndex> {
        match self {
            Request::ChunkAbort { disk, .. }
            | Request::ChunkAppend { disk, .. }
            | Request::ChunkAppendWithGaps { disk, .. }
            | Request::ChunkConfirm { disk, .. }
            | Request::ChunkDrop { disk, .. }
            | Request::ChunkDropMoved { disk, .. }
            | Request::ChunkFinish { disk, .. }
            | Request::ChunkKeepOpen { disk, .. }
            | Request::ChunkRead { disk, .. }
            | Request::ChunkReadShared { disk, .. }
            | Request::ChunkReadSlices { disk, .. }
            | Request::ChunkSizes { disk, .. }
            | Request::ChunkVerify { disk, .. }
            | Request::ListChunks { disk, .. }
            | Request::OldestPendingChunk { disk } => Some(*disk),
            _ => None,
        }
    }

    /// Returns true if serving this request might commit a change, in which case the request must be run to
    /// completion.
    pub(crate) fn must_complete(&self) -> bool {
        match self {
            Request::Partition { op, .. } => !op.is_read(),
            Request::Root(_) | Request::RefoundRoot { .. } | Request::MendPart { .. } => true,
            _ => false,
        }
    }
}

/// Identifies the client read that needs some blocks, and the range of plaintext bytes that it wants from
/// their part. Caches use this to detect data that is read repeatedly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientRead {
    /// The id of the read, unique within the node.
    pub(crate) id: u64,
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl ClientRead {
    /// Marks a read by the node's background work, which does not predict what clients will read.
    pub(crate) const BACKGROUND: ClientRead = ClientRead { id: 0, start: 0, end: 0 };
    /// Marks a read that checks the current contents of the disks. Such a read bypasses the caches.
    pub(crate) const FROM_DISKS: ClientRead = ClientRead { id: u64::MAX, start: 0, end: 0 };

    pub(crate) fn is_empty(self) -> bool {
        self.start == self.end
    }

    pub(crate) fn overlaps(self, other: ClientRead) -> bool {
        self.start.max(other.start) < self.end.min(other.end)
    }
}

/// Selects the replica that serves a read, so that the read sees every write that was acknowledged before it
/// began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// Read from the leader, once a majority confirms its term. The list contains the terms of the sender's
    /// own voters, sampled after the read began, so the leader does not need to query those voters.
    Leader(Vec<(DiskIndex, u64)>),
    /// Read from the voter with the newest log, provided that at least half of the voters respond. Used when
    /// the group has no majority.
    NewestLog,
}

impl ReadFrom {
    /// Returns `NewestLog` if `without_majority` is set, and `Leader` otherwise.
    pub(crate) fn leader_or_newest_log(without_majority: bool) -> ReadFrom {
        if without_majority { ReadFrom::NewestLog } else { ReadFrom::Leader(Vec::new()) }
    }
}
