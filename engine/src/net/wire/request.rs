//! The wire format of requests.

use super::codec::{Codec, In, Out, Wire, get, put, wire};
use super::values::{Micros, Micros32};
use crate::net::message::{ClientRead, ReadFrom, RefoundStep, Request, ScrubChange};
use crate::stats::activity::TraceQuery;
use buckets_fields::BadField;
use buckets_rpc::secrets::SecretStep;
use bytes::Bytes;

// The tags 9 and 10 belonged to requests that have been removed.
wire! { enum Request "request" {
    1 => ChunkAppend { disk, chunk, block, len, data, finish },
    2 => ChunkFinish { disk, chunk, blocks, owner },
    3 => ChunkRead { disk, chunk, block, count },
    4 => ChunkDrop { disk, chunk },
    5 => ChunkConfirm { disk, chunk },
    6 => Partition { group, op, from },
    7 => Root(op),
    8 => RootChanged(update),
    11 => Heartbeat,
    12 => GetRoot(query),
    13 => ChunkAbort { disk, chunk },
    14 => NodeReport,
    15 => Drain(is_draining),
    16 (by, took: Micros32) => ReportSlowNode { by, took },
    17 => OldestPendingChunk { disk },
    18 => RecoverRoot { lost },
    19 => KnowsLaterEra { disk, group, era },
    20 => ChunkDropMoved { disk, chunk, partition, place, since },
    // A query with a filter has tag 31.
    21 (number, filter: Unsent) => GetTrace(TraceQuery::After { number, filter }) if filter.is_empty(),
    22 (request) => GetTrace(TraceQuery::Slow(request)),
    23 => GetSlowCommits,
    24 () => GetTrace(TraceQuery::Warnings),
    25 => MeasureDisk { disk, bytes },
    26 => ChangeScrub { disk, change },
    27 => ChunkSizes { disk, chunks },
    28 => ListChunks { disk, after },
    29 => DigestRows { disk, group, rows, applied },
    30 => ProfileCpu { number, duration },
    31 (number, filter) => GetTrace(TraceQuery::After { number, filter }),
    32 => MeasureNetwork { duration },
    33 => GetTestData { bytes },
    34 => List { groups, bucket, request },
    35 => ListReplica { disk, group, from },
    36 => ListLostBodies { group, from },
    37 => RefoundRoot { disk, step },
    38 (disk, chunk, block, count, client: Unsent) => ChunkReadShared { disk, chunk, block, count, client },
    39 => AwaitRepairRows { group },
    40 => RepairNext { group, objects },
    41 => EndRepairOrder { group },
    42 => CheckWithout { group, replica, gone, from },
    43 => CheckKeptChunks { group, replica, disk, from },
    44 => IsAnyDamaged { group, replica, objects },
    45 => ListIntact { group, replica, bucket, rows, after, after_version, max_keys },
    46 => MendPart { group, replica, owner, former, part },
    50 => CompareLinks { unreachable },
    51 => ChunkReadSlices { disk, chunk, block, first, end },
    52 => ChunkAppendWithGaps { disk, chunk, block, len, data, gaps },
    53 => ChunkVerify { disk, chunk, block, count },
    60 => AdmitEmptyDisks,
    61 => Announce { name, location, process, is_accepted },
    65 => GetFigures { query },
    66 => AcceptLoss { disk, generation },
    68 => ReloadMasterKeys,
    70 => GetTransferKey { is_new },
    71 => ChangeSecret { step, revision, sealed },
    72 => ProveKey { proof },
    78 => ChunkKeepOpen { disk, chunk },
    80 (sender, uploads, oldest_age: Micros) => UploadsNeedNode { sender, uploads, oldest_age },
} }

wire! { enum SecretStep "step in replacing the secret" {
    1 => Offer,
    2 => Use,
    3 => RefuseFormer,
    4 => DropFormer,
} }

wire! { enum RefoundStep "step in founding the root group" {
    1 => Survey { lost },
    2 => GetTopology,
    3 => Save { newest },
    4 => Fence { topology },
    5 => Found { era },
} }

wire! { enum ReadFrom "replica to read from" {
    0 => NewestLog,
    1 => Leader(voters),
} }

wire! { enum ScrubChange "change of a scrub" {
    1 => Start,
    2 => Pause,
    3 => Resume,
} }

/// The codec for fields that are not sent: an empty filter, and values that are meaningful only within one
/// node. The receiver gets a default value.
enum Unsent {}

impl Codec<ClientRead> for Unsent {
    fn put(_: &ClientRead, _: &mut Out) {}

    fn get(_: &mut In<'_>) -> Result<ClientRead, BadField> {
        Ok(ClientRead::BACKGROUND)
    }
}

impl Codec<Bytes> for Unsent {
    fn put(_: &Bytes, _: &mut Out) {}

    fn get(_: &mut In<'_>) -> Result<Bytes, BadField> {
        Ok(Bytes::new())
    }
}
