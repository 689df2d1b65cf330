//! The result types of requests, and the replies that carry them.
//!
//! What must hold: the table at the end of this file is part of the wire format between nodes. A result
//! always maps to the same reply, and a `Bool` reply never changes its meaning.

use super::reply::{Heartbeat, LowerLayer, Reply, RootRemains, SmallBody};
use super::typed::in_reply;
use crate::api::{
    BucketSettings, CatchUp, Deleted, ListEntry, LostKeys, ObjectError, PartsPage, PutOutcome,
    RemovedVersion, SiteBacklog, UploadsPage, Usage, VersionId,
};
use crate::map::NodeIndex;
use crate::records::manifest::{ChunkOwner, Manifest, RenameRecord, UploadRecord};
use crate::records::root_state::RootUpdate;
use crate::stats::activity::TracedRequests;
use crate::stats::report::{DiskSpeed, NodeReport};
use crate::stats::slow_commits::SlowCommit;
use crate::stats::verified::Verified;
use buckets_disk::{Block, ChunkId};
use buckets_ring::id::BucketId;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// A manifest, and the object's body if the body is small and was requested.
pub(crate) type WithBody = (Arc<Manifest>, Option<SmallBody>);

/// The epoch of a snapshot, and a partition's two totals for that snapshot, such as the number of objects and
/// their bytes.
pub(crate) type EpochSums = (u64, (u64, u64));

/// The result of looking up a key in a partition.
pub(crate) enum Lookup {
    /// The object was found. The fields are those of [`WithBody`].
    Object(Arc<Manifest>, Option<SmallBody>),
    /// The partition has no matching version of the key, so the object must be looked up in this lower layer
    /// (the source of a fork or of a migration). The wire format has no field for the layer. In a reply from
    /// another node the layer is therefore `None`, and the caller derives it from the bucket's settings.
    Below(Option<LowerLayer>),
}

/// The result of committing a new object version.
pub(crate) enum Committed {
    /// The id of the new version, if the bucket is versioned.
    Version(Option<VersionId>),
    /// The outcome of a copy that was stored with a later modification time than the writer specified.
    WithLaterTime(Box<PutOutcome>),
}

/// One page of a listing.
pub(crate) struct Listed {
    /// The entries of the page, in listing order.
    pub(crate) entries: Vec<ListEntry>,
    /// Whether there are more entries after the last one.
    pub(crate) more: bool,
}

/// One page of the entries that a partition contributes to a change feed.
pub(crate) struct FeedPart {
    /// Entries, each as JSON.
    pub(crate) changes: Vec<Bytes>,
    /// The position after which the next read of the feed continues.
    pub(crate) last: u128,
    /// Whether more entries are already available.
    pub(crate) has_more: bool,
}

/// Whether any record refers to a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartUse {
    /// A record refers to the part.
    Referenced,
    /// No record refers to the part, and no record can do so later.
    Abandoned,
}

/// Whether a partition had bodies in a pack that belongs to another partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PackUse {
    /// The partition had bodies in the pack, or may have had. Readers of those bodies may still need the
    /// pack.
    Needed,
    Unneeded,
}

/// The result of adding a new part together with a loan on it.
pub(crate) enum NewLoan {
    /// The part was added with its loan.
    Added,
    /// An equal part already exists and has this manifest. Nothing was changed.
    HasEqual(Arc<Manifest>),
}

/// Whether a disk needs its replica of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    /// The disk is a member of the group, or should become one.
    Member,
    Removed,
}

/// The outcome of a rename, from the point of view of the source key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RenameOutcome {
    /// Only the new key has the object.
    Renamed,
    /// The source key keeps the object and is unlocked.
    Aborted,
}

/// The result of starting a snapshot's write barrier in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BarrierStart {
    /// Writes were paused before the snapshot's epoch began, and are still waiting.
    Paused,
    /// The snapshot cannot be consistent: either the epoch had already begun, or a rename in progress may
    /// transfer a body to another key.
    Failed,
}

/// The result of ending a snapshot's write barrier in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BarrierEnd {
    /// Writes were paused for the whole duration of the barrier.
    Held,
    /// Writes may have resumed early, because the barrier timed out or the leader changed.
    Broken,
}

/// Whether a key of a migrating bucket has any versions after it was copied up from the migration source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyVersions {
    /// The key may have versions. The caller must read the key's rows to find out.
    MayExist,
    /// Neither the migration source nor the bucket has a version of the key.
    Absent,
}

/// Whether a replica knows a later era of its group than the requested era. A group begins a new era when it
/// is recovered without lost voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KnownEra {
    Later,
    /// The replica knows no later era, or the disk has no replica.
    NotLater,
}

/// The row from which a scan continues; `None` at the end.
pub(crate) struct NextPage(pub(crate) Option<Bytes>);

/// Whether a page of repair rows names chunks that still have to be repaired on a given disk.
pub(crate) enum PendingRepairs {
    /// The page names chunks that still have to be repaired on the disk, or the membership of the group is
    /// still changing.
    Found,
    /// The page names no chunk that still has to be repaired on the disk. The field is the row from which the
    /// scan continues, as in [`NextPage`].
    NoneBefore(Option<Bytes>),
}

/// One page of the records that refer to the requested chunks.
pub(crate) struct OwnersPage {
    /// Each owner record with its chunks. A record is listed only once, because a record with 10,000 parts
    /// would otherwise not fit into the reply.
    pub(crate) owners: Vec<(ChunkOwner, Vec<ChunkId>)>,
    /// The row from which the scan continues, as in [`NextPage`].
    pub(crate) next: Option<Bytes>,
}

/// The chunks that have to stay on a disk because one page of records refers to them.
pub(crate) struct NeededPage {
    pub(crate) chunks: Vec<ChunkId>,
    /// The row from which the scan continues, as in [`NextPage`].
    pub(crate) next: Option<Bytes>,
}

/// A page of the chunks of a disk.
pub(crate) struct ChunkPage {
    /// The chunk ids, in ascending order.
    pub(crate) chunks: Vec<ChunkId>,
    /// The chunk after which the next page starts, or `None` on the last page.
    pub(crate) next: Option<ChunkId>,
}

/// Chunk sizes in bytes, in the order of the request. An entry is `None` if the disk does not store that
/// chunk.
pub(crate) struct SizesOfChunks(pub(crate) Vec<Option<u64>>);

/// Consecutive blocks of a chunk.
pub(crate) struct SharedBlocks {
    pub(crate) blocks: Vec<Block>,
    /// Whether all blocks were cached or were already being read for another request.
    pub(crate) were_shared: bool,
}

/// The digest of a range of a replica's rows.
pub(crate) struct RowsDigest {
    pub(crate) digest: u128,
    /// The index of the last entry that the replica had applied.
    pub(crate) applied: u64,
}

/// A page of a key's versions or removal records, as pairs of sequence number and digest.
pub(crate) struct EntryDigests {
    pub(crate) entries: Vec<(u64, u64)>,
    pub(crate) more: bool,
}

/// The version or removal record that a key has at one sequence number.
pub(crate) enum Entry {
    Version(Arc<Manifest>),
    Removal(RemovedVersion),
    Nothing,
}

/// A page of keys, each with the digest of its versions.
pub(crate) struct DigestsPage {
    pub(crate) keys: Vec<(String, u64)>,
    pub(crate) more: bool,
}

/// The result of merging an object version from another site.
pub(crate) enum Merged {
    /// The version was merged, or is not needed.
    Done,
    /// The version is needed, but the listed parts of its body are missing. Parts are numbered from 1.
    Lacking(Vec<u16>),
}

/// The notifications that one request has sent again or discarded.
pub(crate) struct ReleasedEvents {
    /// 0 means that no notification up to `until` is left.
    pub(crate) count: u64,
    /// The number of the last row that the series of requests releases.
    pub(crate) until: u128,
}

/// Rows with their values, and the row at which the next page begins.
pub(crate) struct RowsPage {
    pub(crate) rows: Vec<(Bytes, Bytes)>,
    pub(crate) next: Option<Bytes>,
}

/// The number of a new attempt to remove a bucket.
pub(crate) struct RemovalAttempt(pub(crate) u64);

/// A change of the settings of a bucket that the root group has recorded.
pub(crate) struct BegunSettings {
    pub(crate) number: u64,
    pub(crate) settings: BucketSettings,
}

/// The content of a document, or `None` if the document does not exist.
pub(crate) struct Document(pub(crate) Option<Bytes>);

/// A topology in its stored format.
pub(crate) struct TopologyFile(pub(crate) Bytes);

/// Times of last use in Unix milliseconds, in the order of the requested names. An entry is `None` if no use
/// was recorded.
pub(crate) struct LastUses(pub(crate) Vec<Option<u64>>);

in_reply! {
    () { [()] = [Reply::Done] }
    bool { [value] = [Reply::Bool(value)] }

    // Objects and uploads.
    Lookup {
        [Lookup::Object(manifest, body)] = [Reply::Object(manifest, body)],
        [Lookup::Below(layer)] = [Reply::Below(layer)],
    }
    WithBody { [(manifest, body)] = [Reply::Object(manifest, body)] }
    Arc<Manifest> { [manifest] = [Reply::Object(manifest, None)] }
    Committed {
        [Committed::Version(version)] = [Reply::Stored(version)],
        [Committed::WithLaterTime(outcome)] = [Reply::Completed(outcome)],
    }
    Option<VersionId> { [version] = [Reply::Stored(version)] }
    Box<PutOutcome> { [outcome] = [Reply::Completed(outcome)] }
    Vec<Result<Deleted, ObjectError>> { [results] = [Reply::Deleted(results)] }
    Listed { [Listed { entries, more }] = [Reply::Listed { entries, more }] }
    Box<UploadRecord> { [record] = [Reply::Upload(record)] }
    Box<PartsPage> { [page] = [Reply::Parts(page)] }
    Box<UploadsPage> { [page] = [Reply::Uploads(page)] }
    Option<Box<RenameRecord>> { [rename] = [Reply::Renamed(rename)] }
    RenameOutcome { [RenameOutcome::Renamed] = [Reply::Bool(true)], [RenameOutcome::Aborted] = [Reply::Bool(false)] }
    FeedPart { [FeedPart { changes, last, has_more }] = [Reply::Feed { changes, last, has_more }] }
    ReleasedEvents { [ReleasedEvents { count, until }] = [Reply::ReleasedEvents { count, until }] }
    RowsPage { [RowsPage { rows, next }] = [Reply::Rows { rows, next }] }
    Vec<(BucketId, Usage)> { [usages] = [Reply::Usages(usages)] }

    // Shared bytes, snapshots and migrations.
    PartUse { [PartUse::Referenced] = [Reply::Bool(true)], [PartUse::Abandoned] = [Reply::Bool(false)] }
    PackUse { [PackUse::Needed] = [Reply::Bool(true)], [PackUse::Unneeded] = [Reply::Bool(false)] }
    NewLoan { [NewLoan::Added] = [Reply::Done], [NewLoan::HasEqual(equal)] = [Reply::Object(equal, None)] }
    BarrierStart { [BarrierStart::Paused] = [Reply::Bool(true)], [BarrierStart::Failed] = [Reply::Bool(false)] }
    BarrierEnd { [BarrierEnd::Held] = [Reply::Bool(true)], [BarrierEnd::Broken] = [Reply::Bool(false)] }
    Vec<EpochSums> { [sums] = [Reply::Sums(sums)] }
    KeyVersions { [KeyVersions::MayExist] = [Reply::Bool(true)], [KeyVersions::Absent] = [Reply::Bool(false)] }
    CatchUp {
        [CatchUp::Settled] = [Reply::Attempt(0)],
        [CatchUp::Copied] = [Reply::Attempt(1)],
        [CatchUp::Removed] = [Reply::Attempt(2)],
        [CatchUp::Conflict] = [Reply::Attempt(3)],
        [CatchUp::Unknown] = [Reply::Attempt(4)],
    }

    // Sites.
    EntryDigests { [EntryDigests { entries, more }] = [Reply::Entries { entries, more }] }
    Entry {
        [Entry::Version(manifest)] = [Reply::Object(manifest, None)],
        [Entry::Removal(removed)] = [Reply::Removal(removed)],
        [Entry::Nothing] = [Reply::Done],
    }
    DigestsPage { [DigestsPage { keys, more }] = [Reply::KeyDigests { keys, more }] }
    Box<SiteBacklog> { [backlog] = [Reply::Backlog(backlog)] }
    Option<Box<UploadRecord>> { [Some(record)] = [Reply::Upload(record)], [None] = [Reply::Done] }
    Merged { [Merged::Done] = [Reply::Done], [Merged::Lacking(parts)] = [Reply::Lacking(parts)] }

    // Chunks, replicas and repairs.
    Vec<Block> { [blocks] = [Reply::Blocks(blocks)] }
    SharedBlocks { [SharedBlocks { blocks, were_shared }] = [Reply::SharedBlocks { blocks, were_shared }] }
    SizesOfChunks { [SizesOfChunks(sizes)] = [Reply::ChunkSizes(sizes)] }
    ChunkPage { [ChunkPage { chunks, next }] = [Reply::Chunks { chunks, next }] }
    Option<Duration> { [Some(age)] = [Reply::Age(age)], [None] = [Reply::Done] }
    NextPage { [NextPage(next)] = [Reply::NextPage(next)] }
    PendingRepairs {
        [PendingRepairs::Found] = [Reply::Bool(true)],
        [PendingRepairs::NoneBefore(next)] = [Reply::NextPage(next)],
    }
    OwnersPage { [OwnersPage { owners, next }] = [Reply::Owners { owners, next }] }
    NeededPage { [NeededPage { chunks, next }] = [Reply::Needed { chunks, next }] }
    Box<Verified> { [page] = [Reply::Verified(page)] }
    RowsDigest { [RowsDigest { digest, applied }] = [Reply::RowsDigest { digest, applied }] }
    Membership { [Membership::Member] = [Reply::Bool(true)], [Membership::Removed] = [Reply::Bool(false)] }
    KnownEra { [KnownEra::Later] = [Reply::Bool(true)], [KnownEra::NotLater] = [Reply::Bool(false)] }
    LostKeys { [keys] = [Reply::Keys(keys)] }

    // The root group.
    Option<Box<RootUpdate>> { [Some(update)] = [Reply::Root(update)], [None] = [Reply::Done] }
    RemovalAttempt { [RemovalAttempt(attempt)] = [Reply::Attempt(attempt)] }
    BegunSettings { [BegunSettings { number, settings }] = [Reply::Begun(number, settings)] }
    Document { [Document(text)] = [Reply::Document(text)] }
    Vec<(u64, Usage)> { [samples] = [Reply::UsageHistory(samples)] }
    LastUses { [LastUses(uses)] = [Reply::LastUses(uses)] }
    RootRemains { [remains] = [Reply::RootRemains(remains)] }
    TopologyFile { [TopologyFile(file)] = [Reply::Document(Some(file))] }

    // Nodes.
    Box<Heartbeat> { [heartbeat] = [Reply::Heartbeat(heartbeat)] }
    Box<NodeReport> { [report] = [Reply::NodeReport(report)] }
    TracedRequests { [requests] = [Reply::Trace(requests)] }
    Vec<SlowCommit> { [commits] = [Reply::SlowCommits(commits)] }
    DiskSpeed { [speed] = [Reply::DiskSpeed(speed)] }
    Vec<(NodeIndex, u64)> { [nodes] = [Reply::ReceivedPerSecond(nodes)] }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::message::{Refusal, TypedRequest, partition_op};
    use crate::net::wire::{decode_answer, encode_answer};

    #[test]
    fn a_reply_of_the_wrong_kind_leaves_the_outcome_unknown() {
        assert_eq!(partition_op::PutPart::result_of(Ok(Reply::Done)), Ok(()));
        assert_eq!(partition_op::PutPart::result_of(Ok(Reply::Bool(true))), Err(Refusal::Unknown));
        assert_eq!(partition_op::PutPart::result_of(Err(Refusal::NoSpace)), Err(Refusal::NoSpace));
    }

    #[test]
    fn the_lower_layer_is_not_sent_to_other_nodes() {
        for layer in [LowerLayer::ForkSource, LowerLayer::MigrationSource] {
            let message = encode_answer(&partition_op::Get::answer(Ok(Lookup::Below(Some(layer)))));
            assert_eq!(message.head[..], [1, 2, 0, 42]);
            let received = partition_op::Get::result_of(decode_answer(message).unwrap());
            assert!(matches!(received, Ok(Lookup::Below(None))));
        }
    }
}
