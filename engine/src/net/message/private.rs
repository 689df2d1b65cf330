//! Requests between nodes that cannot be added to the public [`super::Request`], because programs match
//! exhaustively on its variants.
//!
//! What must hold: a node with an older release declines these requests, so their senders must be able to do
//! without them.

use super::LayerRows;
use crate::api::VersionId;
use crate::map::{DiskIndex, NodeIndex};
use crate::records::manifest::{ChunkOwner, PartRecord};
use buckets_disk::ChunkId;
use buckets_env::AlignedBytes;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use buckets_rpc::secrets::SecretStep;
use bytes::Bytes;

/// A request to core 0 of a node. The reply is a [`crate::health::broken_links::LinkReport`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkRequest {
    /// The sender cannot reach these nodes.
    Compare { unreachable: Vec<NodeIndex> },
}

/// A request to any core of the disk's node. The reply is the same as for [`super::Request::ChunkRead`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SliceRequest {
    /// Reads and verifies the slices `first..end` of a block, or the whole block if its chunk has no
    /// checksums for slices.
    Read { disk: DiskIndex, chunk: ChunkId, block: u32, first: u32, end: u32 },
}

/// A request to any core of the disk's node. The reply is the same as for [`super::Request::ChunkAppend`].
#[derive(Clone, Debug)]
pub(crate) enum GapRequest {
    /// Appends one block in which some slices are lost, and marks these slices so that they stay unreadable.
    /// Bit `i` of `gaps` represents slice `i`.
    Append { disk: DiskIndex, chunk: ChunkId, block: u32, len: u32, data: AlignedBytes, gaps: u32 },
    /// Succeeds if the disk returns these blocks as they were written, with or without gaps.
    Verify { disk: DiskIndex, chunk: ChunkId, block: u32, count: u32 },
}

/// A request to a partition. `AwaitRepairRows`, `RepairNext` and `EndRepairOrder` are sent to the partition's
/// leader by the hard disk that sets the order in which the partition's parts are rebuilt or moved. The reply
/// to these three is a bool that indicates whether the request was carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PrivateRequest {
    /// Replies true once no more repair rows are being added for the missing chunks of a new disk.
    AwaitRepairRows { group: GroupId },
    /// Schedules the repair of the parts in `objects` that are in the repair queue, once the repairs of the
    /// previous request have begun. The partition's other queued parts keep waiting for a later request, even
    /// if `objects` is empty.
    RepairNext { group: GroupId, objects: Vec<ObjectId> },
    /// Ends the ordered repair, so that the partition's remaining parts no longer wait.
    EndRepairOrder { group: GroupId },
    /// Asks a replica whether the parts in one page of repair rows can be read without the disks in `gone`.
    /// The reply contains the row at which to continue.
    CheckWithout { group: GroupId, replica: DiskIndex, gone: Vec<DiskIndex>, from: Bytes },
    /// Asks the leader, on the disk `replica`, whether a part in one page of repair rows needs a damaged
    /// chunk that `disk` has kept. The reply contains the row at which to continue.
    CheckKeptChunks { group: GroupId, replica: DiskIndex, disk: DiskIndex, from: Bytes },
    /// Asks the leader, on the disk `replica`, whether any of these parts is known to have a damaged chunk. The reply is a bool.
    IsAnyDamaged { group: GroupId, replica: DiskIndex, objects: Vec<ObjectId> },
    /// Asks the leader, on the disk `replica`, for the next versions of a bucket, skipping versions whose
    /// rows are damaged. The reply is the same as for a listing.
    ListIntact {
        group: GroupId,
        replica: DiskIndex,
        bucket: BucketId,
        /// The layer to list, or `None` for the versions that the bucket currently has.
        rows: Option<LayerRows>,
        after: Option<String>,
        after_version: Option<VersionId>,
        max_keys: usize,
    },
    /// Asks the leader, on the disk `replica`, to replace a part, or a body in a pack, with a part from a
    /// backup. `former` is the id of the old part or pack. The reply is a bool that indicates whether the
    /// record of `owner` contains the new part.
    MendPart {
        group: GroupId,
        replica: DiskIndex,
        owner: ChunkOwner,
        former: ObjectId,
        part: Box<PartRecord>,
    },
}

impl PrivateRequest {
    pub(crate) fn group(&self) -> GroupId {
        match *self {
            PrivateRequest::AwaitRepairRows { group }
            | PrivateRequest::RepairNext { group, .. }
            | PrivateRequest::EndRepairOrder { group }
            | PrivateRequest::CheckWithout { group, .. }
            | PrivateRequest::CheckKeptChunks { group, .. }
            | PrivateRequest::IsAnyDamaged { group, .. }
            | PrivateRequest::ListIntact { group, .. }
            | PrivateRequest::MendPart { group, .. } => group,
        }
    }
}

/// A request to a whole node. Unless its variant names another reply, the reply is a bool that indicates
/// whether the request was carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeRequest {
    /// An operator permits the node to format its empty disks as replacements.
    AdmitEmptyDisks,
    /// Announces that the node with this name listens at `location`, which is `host:port`. `process` is a
    /// random id for each start. `is_accepted` is true if most other nodes have accepted that process.
    Announce { name: String, location: String, process: u64, is_accepted: bool },
    /// Requests statistics. The reply is a document instead of a bool: see [`crate::stats::figures`].
    GetFigures { query: String },
    /// An operator permits the removal of `disk` although damaged objects need its chunks. `generation` is
    /// the topology generation in which the disk is being removed.
    AcceptLoss { disk: DiskIndex, generation: u64 },
    /// Makes the node read its master keys again, and encrypt the deployment key with them. The reply is
    /// false if the node cannot read the keys.
    ReloadMasterKeys,
    /// Requests a document with the public key for the next `ChangeSecret`. `is_new` is true if no replacement
    /// of the secret has begun. Refused if the node cannot take part in the replacement.
    GetTransferKey { is_new: bool },
    /// Takes one step in replacing the deployment's secret. `sealed` is the new secret, encrypted for the key
    /// of the last `GetTransferKey`.
    ChangeSecret { step: SecretStep, revision: u64, sealed: Bytes },
}

impl NodeRequest {
    /// The format level that added the requests `AdmitEmptyDisks` and `Announce`.
    pub(crate) const LEVEL: u16 = 8;
    pub(crate) const FIGURES_LEVEL: u16 = 9;
    pub(crate) const KEY_RELOAD_LEVEL: u16 = 12;
}
