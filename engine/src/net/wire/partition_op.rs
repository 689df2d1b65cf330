//! The wire format of partition operations.

use super::blocks::InPayload;
use super::codec::{Codec, In, Out, Wire, get, put, values, wire};
use crate::api::{
    ChangeableHeader, CompletePart, Created, Deletion, ListRequest, ListUploadsRequest, LockChange,
    ObjectLock, Release, RemoteVersion, Retention, SeenVersion, WriteCondition,
};
use crate::net::message::{LayerRows, PartitionOp, SiteOp};
use crate::records::manifest::{decode_lock, encode_lock};
use buckets_fields::{BadField, PutFields};

wire! { enum PartitionOp "partition operation" {
    1 => Get { bucket, key, version, body },
    2 (bucket, key, manifest, inline: InPayload, condition, created_by, requester) =>
        Put { bucket, key, manifest, inline, condition, created_by, requester },
    3 => Delete { bucket, deletions, requester },
    4 => List { bucket, request },
    5 => CreateUpload { bucket, key, upload, record },
    6 => GetUpload { bucket, key, upload },
    7 (bucket, key, upload, record) => PutPart { bucket, key, upload, record, late_key: None },
    8 (bucket, key, upload, object, parts, checksum, condition, modified_unix_ms, requester) =>
        CompleteUpload {
            bucket, key, upload, object, parts, checksum, condition, modified_unix_ms, requester,
            has_checksums_without_key: false
        },
    9 => AbortUpload { bucket, key, upload },
    10 => ListParts { bucket, key, upload, after, max },
    11 => ListUploads { bucket, request },
    12 => Seal { bucket, attempt },
    13 => Unseal { bucket, attempt },
    14 => AbandonIfUnreferenced { owner, object },
    15 => Verify { from, referenced_to },
    16 => ReportBadChunk { owner, object, chunks },
    17 => EnqueueRepairs { disk, before, from },
    18 => RepairsPending { disk, from },
    19 => SetHeader { bucket, key, version, header, value, condition, requester },
    20 => SetSettings { bucket, number, settings },
    21 => SetLock { bucket, key, version, change },
    22 => HasReplica { disk },
    23 => DropMovedChunks { disk, place, before, from },
    24 => RetainVersions { versions },
    25 => GetUsages { only, after },
    26 => GetFeed { bucket, feed, after, max },
    27 => Append { bucket, key, object, offset, record, condition, requester },
    28 => FindOwners { disk, objects, from },
    29 => BeginRename { bucket, rename },
    30 (bucket, rename, manifest, inline: InPayload, condition) =>
        PutRenamed { bucket, rename, manifest, inline, condition },
    31 => EndRename { bucket, rename, has_happened },
    32 => DecideRename { bucket, rename },
    33 => FindRename { bucket, rename },
    34 => GetKept { owner },
    35 => ReleaseKept { owner },
    36 => FindNeeded { disk, generation, objects, from },
    37 => TakeRows { number, rows },
    38 => ReleaseFromPacks { rows },
    39 => LeavePack { pack, manifest },
    40 => Lend { lender, id, loan },
    41 => LendNew { lender, manifest, id, loan },
    42 => EndLoans { lender, ids },
    43 => GetLent { lender, ids },
    44 => FindEqual { key, digest },
    45 => GetAt { bucket, key, epoch, body },
    46 => ListLayer { bucket, rows, request },
    47 => BeginCut { bucket, number, settings },
    48 => EndCut { bucket, number },
    49 => GetSums { bucket },
    50 => Relocate { owner, queue, due_unix_ms },
    51 => KeepWarm { owner, until_unix_ms },
    52 => TakeOver { bucket, key, listed },
    53 => MirrorAgain { bucket, key },
    54 => Site { bucket, op },
    55 => CatchUp { bucket, key, unlisted, clock_offset_ms },
    59 => ReleaseEvents { target, how, until },
    60 => ListRenames { from, max },
    61 (bucket, key, upload, object, parts, checksum, condition, modified_unix_ms, requester) =>
        CompleteUpload {
            bucket, key, upload, object, parts, checksum, condition, modified_unix_ms, requester,
            has_checksums_without_key: true
        },
    62 => EncryptUpload { bucket, key, upload, data_key },
    63 (bucket, key, upload, record, late_key) =>
        PutPart { bucket, key, upload, record, late_key: Some(late_key) },
} }

wire! { enum Release "release of events" {
    1 => Resend,
    2 => Discard,
} }

wire! { enum SiteOp "operation between sites" {
    1 => ListEntries { key, of_removals, from },
    2 => GetEntry { key, place },
    3 => DigestKeys { after, until, max },
    4 => GetBacklog { site, is_of_all },
    5 => GetGathering { key, upload },
    6 => GatherPart { key, upload, record, part },
    7 (key, from, manifest, inline: InPayload, parts) => Merge { key, from, manifest, inline, parts },
    8 => MergeRemoval { key, from, removed },
    15 (key, manifest, inline: InPayload, parts, condition) =>
        WriteRestored { key, manifest, inline, parts, condition },
} }

wire! { enum LayerRows "rows of a layer" {
    1 => Snapshot(epoch),
    2 => Covered(epoch),
} }

wire! {
    struct CompletePart { number, etag, checksum }
    struct Deletion { key, version, condition, bypasses_governance }
    struct ListRequest {
        prefix, delimiter, after, versions, with_acls, with_metadata, after_version, max_keys
    }
    struct ListUploadsRequest { prefix, delimiter, after, max_uploads }
    struct RemoteVersion { id, is_delete_marker, modified_unix_ms }
    struct SeenVersion { object, size, tagging }
}

wire! { enum Created "writer" {
    0 => Put,
    1 => Post,
    2 => Copy,
} }

wire! { enum ChangeableHeader "header" {
    0 => Tagging,
    1 => Acl,
    2 => ReplicationTo(target),
} }

wire! { enum LockChange "lock change" {
    1 => Retention { retention, bypasses_governance },
    2 => LegalHold(is_held),
} }

values! {
    // A retention is encoded as an `ObjectLock` without a legal hold.
    Option<Retention>:
        |retention, head| {
            let lock = ObjectLock { retention: *retention, legal_hold: None };
            head.put_bytes_of(&encode_lock(&lock))
        },
        |fields| Ok(decode_lock(fields.bytes()?)?.retention);
}

wire! { enum WriteCondition "condition" {
    1 => Always,
    2 => IfAbsent,
    3 => IfMatch(etag),
    4 => IfSame { etag, size, modified_unix_s },
    5 => Extends(object),
    6 => IfUnchanged(seen),
    7 => IfModified { after, until },
    8 => ExtendsAt(object, size),
    9 => IfNewest { etag, newest },
} }
