//! The wire format of replies and refusals.

use super::blocks::InPayload;
use super::codec::{Codec, In, Out, Wire, get, put, wire};
use super::values::{Micros, Micros32};
use crate::api::LostKeys;
use crate::api::{
    BodyError, Deleted, ListEntry, ListedVersion, ObjectError, ObjectSummary, PartInfo, PartsPage,
    PutOutcome, SiteBacklog, UploadInfo, UploadsPage, VersionId,
};
use crate::health::broken_links::LinkReport;
use crate::net::message::{DiskHeartbeat, Heartbeat, LowerLayer, Refusal, Reply, RootRemains, SmallBody};
use crate::stats::activity::TracedRequests;
use crate::stats::report::DiskSpeed;
use crate::stats::slow_commits::SlowCommit;
use crate::stats::verified::{BadPart, DamagedRecord, PlacedPart, Verified, WrongUsage};
use buckets_fields::BadField;

/// Maximum nesting of errors that have another error as their source.
const NESTED_ERRORS_MAX: u32 = 4;

/// The maximum number of deletion results in one reply. S3 allows a request to delete only 1000 keys.
const DELETED_MAX: u32 = 10_000;

wire! { enum Result<Reply, Refusal> "reply" {
    0 => Ok(reply),
    1 => Err(refusal),
} }

wire! { struct LinkReport { unreachable, reached, leading } }

// The tags 12, 13 and 34 belonged to replies that have been removed.
wire! { enum Reply "reply" {
    1 => Done,
    2 => Attempt(attempt),
    3 => Blocks(blocks),
    4 => Object(manifest, body),
    5 (results: Deletions) => Deleted(results),
    6 => Listed { entries, more },
    7 => Upload(record),
    8 => Completed(outcome),
    9 => Parts(page),
    10 => Uploads(page),
    11 => Bool(value),
    14 => Heartbeat(heartbeat),
    15 => Root(update),
    16 => NodeReport(report),
    17 => NextPage(next),
    18 => Stored(version),
    19 => Begun(number, settings),
    20 => Document(text),
    21 => Age(age),
    22 => Usages(usages),
    23 => Feed { changes, last, has_more },
    24 => Trace(requests),
    25 => SlowCommits(commits),
    26 => DiskSpeed(speed),
    27 => Owners { owners, next },
    28 => Verified(verified),
    29 => ChunkSizes(sizes),
    30 => Chunks { chunks, next },
    31 => RowsDigest { digest, applied },
    32 => Renamed(rename),
    33 => UsageHistory(samples),
    35 => ReceivedPerSecond(nodes),
    36 => LastUses(uses),
    37 => Needed { chunks, next },
    38 (keys, next) => Keys(LostKeys { keys, next }),
    39 => RootRemains(remains),
    40 => SharedBlocks { blocks, were_shared },
    41 => Sums(sums),
    42 (layer: Unsent) => Below(layer),
    43 => Entries { entries, more },
    44 => Removal(removed),
    45 => KeyDigests { keys, more },
    46 => Backlog(backlog),
    47 => Lacking(parts),
    51 => ReleasedEvents { count, until },
    52 => Rows { rows, next },
} }

wire! { enum Option<SmallBody> "body" {
    0 => None,
    1 (body: InPayload) => Some(SmallBody::Inline(body)),
    2 (pack) => Some(SmallBody::Packed(pack)),
} }

wire! { enum ListEntry "listing entry" {
    1 => Object(summary),
    2 => Prefix(prefix),
} }

wire! {
    struct BadPart { bucket, what, needed, present, silent }
    struct RootRemains { generation, held_version, copy_version, replica_version, replica_era, has_enough_voters }
    struct DamagedRecord { bucket, what }
    struct Deleted { marker }
    struct DiskHeartbeat { disk, state, reason, is_nearly_full }
    struct (written_per_second, read_per_second, flush: Micros) =>
        DiskSpeed { written_per_second, read_per_second, flush }
    struct (
        cores, root_version, disks, leaders, median_round_trip: Micros32, unix_ms, is_draining, newest_level
    ) => Heartbeat {
        cores, root_version, disks, leaders, median_round_trip, unix_ms, is_draining, newest_level
    }
    struct ListedVersion { object, order, is_null, is_latest, is_delete_marker }
    struct ObjectSummary { key, size, etag, modified_unix_ms, checksum, version, headers }
    struct PartInfo { number, size, etag, modified_unix_ms, checksum }
    struct PartsPage { parts, next, checksum }
    struct PlacedPart { object, chunks }
    struct PutOutcome { etag, checksum, size, modified_unix_ms, version, encryption }
    struct (group, ended_ago: Micros, took: Micros, last_flush) =>
        SlowCommit { group, ended_ago, took, last_flush }
    struct SiteBacklog { changes, bytes, oldest_ms, why }
    struct TracedRequests { last, lines }
    struct UploadInfo { key, upload, initiated_unix_ms, checksum, initiator, headers }
    struct UploadsPage { uploads, prefixes, next }
    struct Verified {
        versions, upload_parts, chunks, missing_chunks, repairing_chunks, silent_chunks, bad_parts,
        damaged_records, wrong_usages, uncounted_buckets, referenced, differing_replicas, silent_replicas,
        next
    }
    struct WrongUsage { bucket, stored, counted }
}

wire! { enum Refusal "refusal" {
    1 => ChunkMissing,
    2 => ChunkDamaged,
    3 => DiskFailed,
    4 => NoSpace,
    5 => NotLeader,
    6 => NewerLogOn(disk),
    7 => Overloaded,
    8 => Unknown,
    9 => Object(error),
    10 => LedBy(leadership),
    11 => Unreachable,
    12 => BeingRenamed,
    13 => Split,
} }

wire! { enum ObjectError "error" {
    1 => NoSuchBucket,
    2 => BucketExists,
    3 => BucketNotEmpty,
    4 => OperationAborted,
    5 => NoSuchKey,
    6 => PreconditionFailed,
    7 => NoSuchUpload,
    8 => InvalidPart { number },
    9 => InvalidPartOrder,
    10 => PartTooSmall { number, size, minimum },
    11 => BadDigest,
    12 => BadChecksum { algorithm },
    13 => TooLarge,
    14 () => Body(BodyError::Incomplete),
    15 () => Body(BodyError::Timeout),
    16 (text) => Body(BodyError::Invalid(text)),
    17 (source: Nested) => Body(BodyError::Source(source)),
    18 => SlowDown,
    19 => Unavailable(text),
    20 => NoSpace,
    21 => Conflict(text),
    22 => Internal(text),
    23 => TooManyBuckets,
    24 => NoSuchVersion,
    25 (version: Marker, modified_unix_ms) => DeleteMarker { version, modified_unix_ms },
    26 => Locked,
    27 => NoObjectLock,
    28 => InvalidBucketState(text),
    29 => WrongKey,
    30 => NoMasterKey,
    31 => WrongOffset,
    32 => TooManyParts,
    33 => OtherRename,
    34 => KeyRefused(text),
    35 => NoSuchSnapshot,
    36 => Unsupported(why),
    // This error arises only on the node that answers the client, and is never sent, so no format level
    // guards it.
    37 => RemoteRefusal { status, code },
} }

/// The codec for an error that is the source of another error. At the maximum depth, an error that has a
/// further source is sent as plain text.
enum Nested {}

impl Codec<Box<ObjectError>> for Nested {
    fn put(source: &Box<ObjectError>, out: &mut Out) {
        out.error_depth += 1;
        match &**source {
            ObjectError::Body(BodyError::Source(_)) if out.error_depth == NESTED_ERRORS_MAX => {
                put(&ObjectError::Internal(source.to_string()), out);
            }
            source => put(source, out),
        }
        out.error_depth -= 1;
    }

    fn get(input: &mut In<'_>) -> Result<Box<ObjectError>, BadField> {
        if input.error_depth == NESTED_ERRORS_MAX {
            return Err(BadField::Invalid("the depth of an error"));
        }
        input.error_depth += 1;
        let source = get(input)?;
        input.error_depth -= 1;
        Ok(source)
    }
}

/// The codec for the layer in [`Reply::Below`]. The wire format has no field for the layer, so it is decoded
/// as `None`.
enum Unsent {}

impl Codec<Option<LowerLayer>> for Unsent {
    fn put(_: &Option<LowerLayer>, _: &mut Out) {}

    fn get(_: &mut In<'_>) -> Result<Option<LowerLayer>, BadField> {
        Ok(None)
    }
}

/// The codec for the version id of a delete marker. The id is encoded as an optional version that must be
/// present.
enum Marker {}

impl Codec<VersionId> for Marker {
    fn put(version: &VersionId, out: &mut Out) {
        put(&Some(*version), out);
    }

    fn get(input: &mut In<'_>) -> Result<VersionId, BadField> {
        get::<Option<_>>(input)?.ok_or(BadField::Invalid("a delete marker"))
    }
}

wire! { enum Result<Deleted, ObjectError> "result of a deletion" {
    0 => Err(error),
    1 => Ok(deleted),
} }

/// The codec for a list of deletion results. The decoder limits their number, because a result may take only
/// two bytes in a message but takes much more in memory.
enum Deletions {}

impl Codec<Vec<Result<Deleted, ObjectError>>> for Deletions {
    fn put(results: &Vec<Result<Deleted, ObjectError>>, out: &mut Out) {
        put(results, out);
    }

    fn get(input: &mut In<'_>) -> Result<Vec<Result<Deleted, ObjectError>>, BadField> {
        let mut count = input.fields;
        if count.u32()? > DELETED_MAX {
            return Err(BadField::Invalid("the number of deleted keys"));
        }
        get(input)
    }
}
