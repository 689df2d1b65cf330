//! Tests of the wire format: every message variant survives encoding and decoding, its bytes never change, and
//! invalid bytes are rejected.

mod remotes;
mod sharing;
mod sites;

use super::payload::BAD_PAYLOAD;
use super::{
    Notice, decode_answer, decode_notice, decode_request, encode_answer, encode_notice, encode_request,
};
use crate::api::{
    AccountId, BodyError, BucketDocument, BucketLock, BucketSettings, ChangeableHeader, Checksum,
    ChecksumAlgorithm, ChecksumKind, CompletePart, Created, DefaultEncryption, DefaultRetention, Deleted,
    Deletion, DocumentId, ETag, ETagKind, EncryptionScheme, IdentityChange, ListEntry, ListRequest,
    ListUploadsRequest, ListedVersion, LockChange, LostKeys, NewBucket, ObjectError, ObjectLock,
    ObjectSummary, PartInfo, PartsPage, PutOutcome, Requester, Retention, RetentionMode, RetentionPeriod,
    SeenVersion, SettingsChange, UploadInfo, UploadsPage, Usage, VersionId, Versioning, WriteCondition,
};
use crate::health::broken_links::LinkReport;
use crate::map::DiskState;
use crate::net::message::{
    Answer, Block, ChunkId, DiskHeartbeat, EndedPhase, Heartbeat, Leadership, PartitionOp, ReadFrom,
    RefoundStep, Refusal, Removal, Reply, Request, RootOp, RootRemains, ScrubChange, SmallBody,
};
use crate::net::message::{ClientRead, LayerRows};
use crate::records::golden::assert_lines;
use crate::records::manifest::{
    Body, ChunkOwner, FormerPart, Manifest, PackedAt, Part, PartRecord, Placement, RenameRecord, SealedKey,
    UploadRecord,
};
use crate::records::root_state::{RootQuery, RootUpdate};
use crate::stats::activity::{Activity, TraceQuery, TracedRequests};
use crate::stats::counters::{CoreCounters, RefusedConnections};
use crate::stats::report::{
    DiskLatency, DiskSpeed, FailingWork, FileSystem, LinkStats, NodeReport, ScrubProgress, ScrubState,
    WaitingEvents, WorkerError, WorkerReport,
};
use crate::stats::slow_commits::SlowCommit;
use crate::stats::verified::{BadPart, DamagedRecord, PlacedPart, Verified, VerifyFrom, WrongUsage};
use buckets_disk::CounterValues;
use buckets_env::{AlignedBuf, AlignedBytes, DiskHealth, DiskSpace};
use buckets_fields::BadField;
use buckets_meta::{GroupBody, GroupMessage, LogPosition, SnapshotRequest};
use buckets_peer::Message;
use buckets_ring::id::{BucketId, DiskUuid, GroupId, ObjectId, UploadId};
use buckets_ring::plan::{Change as TopologyChange, PlaceMove, Rebalancing};
use buckets_ring::topology::{MovePhase, NewDisk, NodeLabels, RecodePhase, Throttle};
use buckets_rpc::secrets::SecretStep;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

const BUCKET: BucketId = BucketId(uuid_of(1));
const UPLOAD: UploadId = UploadId(uuid_of(2));
const OBJECT: ObjectId = ObjectId(uuid_of(3));
const VERSION: VersionId = VersionId::Id { object: OBJECT, order: 5 };
const DEFAULT: DefaultRetention =
    DefaultRetention { mode: RetentionMode::Governance, period: RetentionPeriod::Days(3) };
const SETTINGS: BucketSettings = BucketSettings {
    versioning: Versioning::Suspended,
    lock: Some(BucketLock { default: Some(DEFAULT) }),
    encryption: None,
    lifecycle: Some(DocumentId(11)),
    notification: Some(DocumentId(12)),
    feed: Some(14),
    sharing: None,
};
const RETENTION: Retention = Retention { mode: RetentionMode::Compliance, until_unix_ms: 7 };
const CHUNK: ChunkId = ChunkId { object: OBJECT, number: 9 };

const fn uuid_of(byte: u8) -> uuid::Uuid {
    uuid::Uuid::from_bytes([byte; 16])
}

fn block(len: usize) -> AlignedBytes {
    let mut data = AlignedBuf::with_len(len);
    data.iter_mut().enumerate().for_each(|(at, byte)| *byte = at as u8);
    data.freeze()
}

fn checksum(kind: ChecksumKind) -> Checksum {
    Checksum { algorithm: ChecksumAlgorithm::Crc32c, kind, value: vec![1, 2, 3, 4] }
}

fn part() -> Part {
    let placement = Placement {
        partition: 3,
        generation: 8,
        k: 2,
        m: 1,
        narrowed_by: 0,
        block_bytes: 4096,
        disks: vec![2, 0, 1],
        missing: 0b10,
    };
    Part {
        object: OBJECT,
        number: 4,
        size: 9999,
        encrypted_as: Some(OBJECT),
        uncompressed_len: Some(99_999),
        joined_sizes: Vec::new(),
        placement,
    }
}

fn part_record() -> PartRecord {
    let etag = ETag { digest: [1; 16], kind: ETagKind::Md5 };
    PartRecord { etag, modified_unix_ms: 2, checksum: None, part: part().into() }
}

fn manifest() -> Manifest {
    Manifest {
        object: OBJECT,
        order: 7,
        is_null: true,
        is_being_renamed: false,
        size: 9999,
        etag: ETag { digest: [7; 16], kind: ETagKind::Parts(1) },
        modified_unix_ms: 5,
        headers: vec![("content-type".into(), "text/plain".into())],
        lock: ObjectLock { retention: Some(RETENTION), legal_hold: None },
        encryption: Some(SealedKey { scheme: EncryptionScheme::S3, sealed: vec![1; 68] }),
        checksum: Some(checksum(ChecksumKind::Composite)),
        part_checksums: vec![1, 2, 3, 4],
        body: Body::of_part(part()),
        former_part: FormerPart::default(),
        sharing: Default::default(),
    }
}

fn upload() -> UploadRecord {
    let checksum = Some((ChecksumAlgorithm::Sha1, ChecksumKind::FullObject));
    UploadRecord {
        initiated_unix_ms: 8,
        begun_clock_ms: 9,
        headers: Vec::new(),
        lock: ObjectLock::default(),
        encryption: None,
        has_late_key: false,
        checksum,
        initiator: "i".into(),
    }
}

fn owner() -> ChunkOwner {
    ChunkOwner { bucket: BUCKET, key: "schlüssel".into(), version: OBJECT, upload: Some((UPLOAD, 3)) }
}

fn rename() -> RenameRecord {
    RenameRecord {
        id: [9; 16],
        from: key(),
        to: "b".into(),
        object: OBJECT,
        is_copied: true,
        requester: requester(),
    }
}

fn key() -> String {
    "a/ключ".into()
}

fn requester() -> Option<Box<Requester>> {
    let [principal, address, request_id] = ["AWS:AIDA", "10.0.0.1", "00AB"].map(str::to_owned);
    Some(Box::new(Requester { principal, address, request_id, is_replication: true }))
}

fn partition_ops() -> Vec<PartitionOp> {
    let expected = || Some((ChecksumAlgorithm::Sha256, vec![5; 32]));
    let condition = || WriteCondition::IfMatch("abc-2".into());
    let bucket = BUCKET;
    let upload = UPLOAD;
    let put = |created_by| PartitionOp::Put {
        bucket,
        key: key(),
        manifest: Box::new(manifest()),
        inline: Some(Bytes::from_static(b"body")),
        condition: WriteCondition::IfAbsent,
        created_by,
        requester: requester(),
    };
    vec![
        PartitionOp::Get { bucket, key: key(), version: Some(VERSION), body: true },
        put(Created::Put),
        put(Created::Post),
        put(Created::Copy),
        PartitionOp::Delete {
            bucket,
            deletions: vec![
                Deletion {
                    key: key(),
                    version: Some(VersionId::Null),
                    condition: condition(),
                    bypasses_governance: true,
                },
                Deletion {
                    condition: WriteCondition::IfUnchanged(SeenVersion {
                        object: OBJECT,
                        size: 8,
                        tagging: 9,
                    }),
                    ..Deletion::default()
                },
                Deletion::default(),
            ],
            requester: None,
        },
        PartitionOp::List {
            bucket,
            request: ListRequest {
                prefix: "p".into(),
                delimiter: Some("/".into()),
                after: None,
                versions: true,
                with_acls: true,
                with_metadata: false,
                after_version: Some(VERSION),
                max_keys: 1001,
            },
        },
        PartitionOp::CreateUpload { bucket, key: key(), upload, record: self::upload() },
        PartitionOp::GetUpload { bucket, key: key(), upload },
        PartitionOp::PutPart { bucket, key: key(), upload, record: Box::new(part_record()), late_key: None },
        PartitionOp::CompleteUpload {
            bucket,
            key: key(),
            upload,
            object: OBJECT,
            parts: vec![
                CompletePart { number: 1, etag: "e".into(), checksum: expected() },
                CompletePart { number: 10_000, etag: String::new(), checksum: None },
            ],
            checksum: expected(),
            has_checksums_without_key: false,
            condition: WriteCondition::Always,
            modified_unix_ms: u64::MAX,
            requester: requester(),
        },
        PartitionOp::AbortUpload { bucket, key: key(), upload },
        PartitionOp::ListParts { bucket, key: key(), upload, after: 7, max: 1000 },
        PartitionOp::ListUploads {
            bucket,
            request: ListUploadsRequest {
                prefix: "p".into(),
                delimiter: None,
                after: Some((key(), Some(UPLOAD))),
                max_uploads: usize::MAX,
            },
        },
        PartitionOp::Seal { bucket, attempt: 3 },
        PartitionOp::Unseal { bucket, attempt: 4 },
        PartitionOp::AbandonIfUnreferenced { owner: owner(), object: OBJECT },
        PartitionOp::ReportBadChunk { owner: owner(), object: OBJECT, chunks: 5 },
        PartitionOp::EnqueueRepairs { disk: 513, before: None, from: Bytes::from_static(b"u row") },
        PartitionOp::EnqueueRepairs { disk: 513, before: Some(7), from: Bytes::from_static(b"u row") },
        PartitionOp::FindOwners {
            disk: 513,
            objects: vec![(ObjectId::from_bytes([0; 16]), OBJECT), (OBJECT, OBJECT)],
            from: Bytes::from_static(b"u row"),
        },
        PartitionOp::FindNeeded {
            disk: 513,
            generation: 7,
            objects: (ObjectId::from_bytes([0; 16]), OBJECT),
            from: Bytes::from_static(b"u row"),
        },
        PartitionOp::DropMovedChunks { disk: 513, place: 3, before: 7, from: Bytes::from_static(b"u row") },
        PartitionOp::HasReplica { disk: 513 },
        PartitionOp::GetUsages { only: Some(bucket), after: None },
        PartitionOp::GetUsages { only: None, after: Some(bucket) },
        PartitionOp::GetFeed { bucket, feed: 14, after: Some(1 << 70), max: 3 },
        PartitionOp::GetFeed { bucket, feed: 14, after: None, max: 0 },
        PartitionOp::Append {
            bucket,
            key: key(),
            object: OBJECT,
            offset: 7,
            record: Box::new(part_record()),
            condition: WriteCondition::Extends(OBJECT),
            requester: None,
        },
        PartitionOp::RetainVersions { versions: vec![(OBJECT, Duration::from_millis(700))] },
        PartitionOp::RepairsPending { disk: 513, from: Bytes::from_static(b"r row") },
        PartitionOp::BeginRename { bucket, rename: rename() },
        PartitionOp::PutRenamed {
            bucket,
            rename: rename(),
            manifest: Box::new(Manifest {
                body: Body::Renamed(Box::new(owner())),
                part_checksums: Vec::new(),
                ..manifest()
            }),
            inline: Some(Bytes::from_static(b"body")),
            condition: condition(),
        },
        PartitionOp::EndRename { bucket, rename: rename(), has_happened: None },
        PartitionOp::EndRename { bucket, rename: rename(), has_happened: Some(true) },
        PartitionOp::DecideRename { bucket, rename: rename() },
        PartitionOp::FindRename { bucket, rename: rename() },
        PartitionOp::PutRenamed {
            bucket,
            rename: rename(),
            manifest: Box::new(manifest()),
            inline: None,
            condition: WriteCondition::IfModified { after: Some(-1), until: None },
        },
        PartitionOp::GetKept { owner: owner() },
        PartitionOp::ReleaseKept { owner: owner() },
        PartitionOp::Verify { from: None, referenced_to: Some(OBJECT) },
        PartitionOp::Verify { from: Some(verify_from()), referenced_to: None },
        PartitionOp::SetHeader {
            bucket,
            key: key(),
            version: None,
            header: ChangeableHeader::Tagging,
            value: Some("a=b".into()),
            condition: condition(),
            requester: requester(),
        },
        PartitionOp::SetHeader {
            bucket,
            key: key(),
            version: Some(VERSION),
            header: ChangeableHeader::Acl,
            value: None,
            condition: WriteCondition::IfSame {
                etag: Some("e".into()),
                size: Some(1 << 40),
                modified_unix_s: Some(-1),
            },
            requester: None,
        },
        PartitionOp::SetHeader {
            bucket,
            key: key(),
            version: Some(VERSION),
            header: ChangeableHeader::ReplicationTo("backup".into()),
            value: Some("COMPLETED".into()),
            condition: WriteCondition::Always,
            requester: None,
        },
        PartitionOp::SetSettings { bucket, number: 5, settings: SETTINGS },
        PartitionOp::SetLock { bucket, key: key(), version: None, change: LockChange::LegalHold(true) },
        PartitionOp::SetLock {
            bucket,
            key: key(),
            version: Some(VERSION),
            change: LockChange::Retention { retention: Some(RETENTION), bypasses_governance: true },
        },
    ]
}

const USAGE: Usage = Usage { objects: 1, noncurrent_versions: 1 << 40, bytes: 1 << 50, upload_bytes: 7 };

fn verify_from() -> VerifyFrom {
    VerifyFrom { row: Bytes::from_static(b"v row"), counted: USAGE }
}

fn root_ops() -> Vec<RootOp> {
    let removal = || Removal { name: "photos".into(), id: BUCKET, attempt: 6 };
    vec![
        RootOp::CreateBucket {
            id: BUCKET,
            created_unix_ms: 1,
            bucket: NewBucket {
                name: "photos".into(),
                location: "eu-central-1".into(),
                owner: AccountId::DEFAULT,
                needs_record: Some("account/1".into()),
                has_lock: true,
                documents: vec![(BucketDocument::Policy, Bytes::from_static(b"{}"))],
            },
        },
        RootOp::MarkDeleting { name: "photos".into(), id: BUCKET },
        RootOp::CheckRemovalAborted { id: BUCKET, attempt: 2 },
        RootOp::UnmarkDeleting(removal()),
        RootOp::RemoveBucket(removal()),
        RootOp::SetKey { present: Some(Bytes::from_static(b"old")), sealed: Bytes::from_static(b"new") },
        RootOp::RecordUsage { unix_ms: 7, sample: Bytes::from_static(b"sample"), outdated: vec![5, 6] },
        RootOp::GetUsageHistory { bucket: Some(BUCKET), without_majority: true },
        RootOp::RecordLastUses(vec![("key/a".into(), 1 << 40)]),
        RootOp::GetLastUses { names: vec!["key/a".into(), "key/b".into()], without_majority: true },
        RootOp::ChangeJob { id: "7".into(), present: None, next: Some(Bytes::from_static(b"job")) },
        RootOp::ChangeJob { id: "7".into(), present: Some(Bytes::from_static(b"job")), next: None },
        RootOp::ChangeIdentities(vec![
            IdentityChange {
                name: "a".into(),
                present: None,
                next: Some(Bytes::from_static(b"new")),
                needs_no_buckets_of: None,
            },
            IdentityChange {
                name: "b".into(),
                present: Some(Bytes::from_static(b"old")),
                next: None,
                needs_no_buckets_of: Some(AccountId::DEFAULT),
            },
        ]),
        RootOp::EndPhases(vec![
            EndedPhase::Move { partition: 513, place: 3, since: 7, phase: MovePhase::Copying },
            EndedPhase::Move { partition: 2, place: 0, since: 8, phase: MovePhase::Dropping },
            EndedPhase::Recode { partition: 3, since: 6, phase: RecodePhase::Joining },
            EndedPhase::Recode { partition: 513, since: 7, phase: RecodePhase::Writing },
            EndedPhase::Recode { partition: 2, since: 8, phase: RecodePhase::Ending },
        ]),
        RootOp::GetNewer { query: root_query(), without_majority: true },
        RootOp::GetDocument {
            name: "photos".into(),
            id: BUCKET,
            document: BucketDocument::Tagging,
            without_majority: true,
        },
        RootOp::SetDocument {
            name: "photos".into(),
            id: BUCKET,
            document: BucketDocument::Tagging,
            text: Some(Bytes::from_static(b"a=b")),
        },
        RootOp::BeginSettings {
            name: "photos".into(),
            id: BUCKET,
            change: SettingsChange::Versioning(Versioning::Enabled),
        },
        RootOp::BeginSettings {
            name: "photos".into(),
            id: BUCKET,
            change: SettingsChange::Lock(BucketLock { default: None }),
        },
        RootOp::BeginSettings {
            name: "photos".into(),
            id: BUCKET,
            change: SettingsChange::Encryption(Some(DefaultEncryption::default())),
        },
        RootOp::BeginSettings {
            name: "photos".into(),
            id: BUCKET,
            change: SettingsChange::Lifecycle(Some(Bytes::from_static(b"rules"))),
        },
        RootOp::BeginSettings {
            name: "photos".into(),
            id: BUCKET,
            change: SettingsChange::Notification {
                rules: Some(Bytes::from_static(b"rules")),
                has_feed: true,
                replaces: Some(DocumentId(7)),
            },
        },
        RootOp::EndSettings { name: "photos".into(), id: BUCKET, number: 6 },
    ]
}

const LEADERSHIP: Leadership = Leadership { group: GroupId(5), disk: 6, term: 7 };

fn root_query() -> RootQuery {
    RootQuery { known: 77, is_partial: true, from: Some(Bytes::from_static(b"Bphotos")) }
}

fn root_update() -> RootUpdate {
    let row = Bytes::from_static(b"Bphotos");
    RootUpdate {
        since: 77,
        version: 78,
        is_partial: true,
        changes: vec![(row.clone(), Some(Bytes::from_static(b"record"))), (row.clone(), None)],
        next: Some(row),
    }
}

fn changes() -> Vec<TopologyChange> {
    let disk = |number: u8| NewDisk {
        uuid: DiskUuid::from_bytes([number; 16]),
        endpoint: format!("http://n{number}:9100/d").parse().unwrap(),
        capacity_bytes: 1 << 40,
    };
    vec![
        TopologyChange::AddSet { disks: vec![disk(1), disk(2)] },
        TopologyChange::AddDisks { set: 513, disks: vec![disk(3)] },
        TopologyChange::RemoveDisks { disks: vec![513, 2] },
        TopologyChange::RemoveSet { set: 513 },
        TopologyChange::ReplaceDisk { old: disk(4).uuid, new: disk(5) },
        TopologyChange::LoseDisks { disks: vec![513, 2] },
        TopologyChange::RelieveDisks { disks: vec![513, 2], room: vec![(514, 3), (515, 0)] },
        TopologyChange::ReadmitDisk { disk: 513 },
        TopologyChange::NoteSizes { sizes: vec![(513, 3 << 40), (514, 5)] },
        TopologyChange::LevelSet { set: 513 },
        TopologyChange::CancelMoves,
        TopologyChange::Recode { set: Some(513), coding: "4+2".parse().unwrap() },
        TopologyChange::BeginEra { partition: 513, from: 3, era: 1 << 20 },
        TopologyChange::NoteEra { partition: 513, era: 1 << 20 },
        TopologyChange::MaintainNode { node: "n1:9100".into(), is_drained: true },
        TopologyChange::NameNode { node: "n1:9100".parse().unwrap() },
        TopologyChange::RaiseLevel { level: 513 },
        TopologyChange::SetThrottle(Throttle {
            paused: true,
            bytes_per_second: Some(7),
            rebalance: "22:00-06:00".parse().unwrap(),
        }),
        TopologyChange::Rebalance(Rebalancing {
            generation: 1 << 40,
            is_automatic: true,
            moves: vec![PlaceMove { partition: 513, place: 3, from: 514, to: 515, bytes: 1 << 41 }],
        }),
        TopologyChange::LabelNode {
            node: "n1:9100".into(),
            labels: NodeLabels { zone: None, rack: Some("r2".into()) },
        },
    ]
}

pub(crate) fn requests() -> Vec<Request> {
    let disk = 513;
    let chunk = CHUNK;
    let owner = || owner().encode();
    let mut all = vec![
        Request::ChunkAppend { disk, chunk, block: 5, data: block(8192), len: 5000, finish: Some(owner()) },
        Request::ChunkAppend { disk, chunk, block: 0, data: block(0), len: 0, finish: None },
        Request::ChunkFinish { disk, chunk, blocks: 7, owner: owner() },
        Request::ChunkRead { disk, chunk, block: 1, count: 2 },
        Request::ChunkDrop { disk, chunk },
        Request::ChunkDropMoved { disk, chunk, partition: 513, place: 3, since: 1 << 20 },
        Request::ChunkConfirm { disk, chunk },
        Request::RootChanged(root_update()),
        Request::Heartbeat,
        Request::ReportSlowNode { by: 513, took: Duration::from_micros(1700) },
        Request::GetRoot(root_query()),
        Request::ChunkAbort { disk, chunk },
        Request::NodeReport,
        Request::Drain(true),
        Request::UploadsNeedNode { sender: 7, uploads: 3, oldest_age: Duration::from_micros(1700) },
        Request::GetTrace(TraceQuery::After { number: 7, filter: Bytes::new() }),
        Request::GetTrace(TraceQuery::After { number: 7, filter: Bytes::from_static(b"{}") }),
        Request::GetTrace(TraceQuery::Slow(Some(7))),
        Request::GetSlowCommits,
        Request::GetTrace(TraceQuery::Warnings),
        Request::ProfileCpu { number: 1 << 40, duration: Duration::from_secs(10) },
        Request::MeasureDisk { disk, bytes: 1 << 30 },
        Request::MeasureNetwork { duration: Duration::from_secs(2) },
        Request::GetTestData { bytes: 1 << 20 },
        Request::OldestPendingChunk { disk },
        Request::ChunkSizes { disk, chunks: vec![chunk, chunk] },
        Request::ListChunks { disk, after: Some(chunk) },
        Request::DigestRows {
            disk,
            group: GroupId::partition(3),
            rows: (Bytes::from_static(b"a"), Some(Bytes::from_static(b"b"))),
            applied: 1 << 40,
        },
        Request::ChangeScrub { disk, change: ScrubChange::Start },
        Request::ChangeScrub { disk, change: ScrubChange::Pause },
        Request::ChangeScrub { disk, change: ScrubChange::Resume },
        Request::KnowsLaterEra { disk, group: GroupId::partition(3), era: 1 << 23 },
        Request::RecoverRoot { lost: vec![513, 2] },
    ];
    let group = GroupId::partition(3);
    let mut from = ReadFrom::NewestLog;
    all.extend(partition_ops().into_iter().map(|op| {
        from = match from {
            ReadFrom::NewestLog => ReadFrom::Leader(vec![(513, 7), (514, 8)]),
            ReadFrom::Leader(_) => ReadFrom::NewestLog,
        };
        Request::Partition { group, op, from: from.clone() }
    }));
    all.extend(root_ops().into_iter().map(Request::Root));
    all.extend(changes().into_iter().map(|change| Request::Root(RootOp::ChangeTopology(Box::new(change)))));
    all
}

/// Returns examples of the requests that split partitions and replace their groups.
fn requests_of_splits() -> Vec<Request> {
    let group = GroupId::incarnation(513, 7);
    let row = || Bytes::from_static(b"o row");
    let groups = vec![(group, ReadFrom::Leader(vec![(513, 7)])), (GroupId(5), ReadFrom::NewestLog)];
    let request = ListRequest { after: Some(key()), max_keys: 7, ..ListRequest::default() };
    let mut all = vec![
        Request::List { groups, bucket: BUCKET, request },
        Request::ListReplica { disk: 513, group, from: None },
        Request::ListReplica { disk: 513, group, from: Some(row()) },
    ];
    let ops = [
        PartitionOp::TakeRows { number: 1 << 40, rows: vec![(row(), Some(row())), (row(), None)] },
        PartitionOp::ReleaseFromPacks { rows: vec![(row(), Bytes::from_static(b"bytes"))] },
        PartitionOp::LeavePack { pack: OBJECT, manifest: Some(Box::new(manifest())) },
        PartitionOp::LeavePack { pack: OBJECT, manifest: None },
    ];
    all.extend(ops.map(|op| Request::Partition { group, op, from: ReadFrom::NewestLog }));
    let changes = [
        TopologyChange::SplitPartitions { partitions: 513 },
        TopologyChange::BeginSplit { group, term: 1 << 40 },
        TopologyChange::CancelSplit { group },
        TopologyChange::FinishSplit { lower: group },
        TopologyChange::SpreadRoot,
        TopologyChange::RefoundPartitions { groups: vec![group, GroupId(5)] },
        TopologyChange::OpenGroup { group },
    ];
    all.extend(changes.map(|change| Request::Root(RootOp::ChangeTopology(Box::new(change)))));
    all
}

fn answers_of_splits() -> Vec<Answer> {
    let keys = LostKeys { keys: vec![(BUCKET, key())], next: Some(Bytes::from_static(b"v row")) };
    vec![Ok(Reply::Keys(keys)), Ok(Reply::Keys(LostKeys::default())), Err(Refusal::Split)]
}

/// Returns examples of the requests that bootstrap the root group again and that list lost objects.
fn requests_of_lost_sets() -> Vec<Request> {
    let steps = [
        RefoundStep::Survey { lost: vec![514, 2] },
        RefoundStep::GetTopology,
        RefoundStep::Save { newest: 514 },
        RefoundStep::Fence { topology: Bytes::from_static(b"{}") },
        RefoundStep::Found { era: 1 << 20 },
    ];
    let list = Request::ListLostBodies { group: GroupId(5), from: Some(Bytes::from_static(b"v row")) };
    steps.into_iter().map(|step| Request::RefoundRoot { disk: 513, step }).chain([list]).collect()
}

fn root_remains() -> Answer {
    Ok(Reply::RootRemains(RootRemains {
        generation: 1,
        held_version: 2,
        copy_version: 3,
        replica_version: 4,
        replica_era: Some(5),
        has_enough_voters: true,
    }))
}

fn errors() -> Vec<ObjectError> {
    vec![
        ObjectError::NoSuchBucket,
        ObjectError::BucketExists,
        ObjectError::BucketNotEmpty,
        ObjectError::OperationAborted,
        ObjectError::NoSuchKey,
        ObjectError::PreconditionFailed,
        ObjectError::NoSuchUpload,
        ObjectError::InvalidPart { number: 7 },
        ObjectError::InvalidPartOrder,
        ObjectError::PartTooSmall { number: 1, size: 2, minimum: 3 },
        ObjectError::BadDigest,
        ObjectError::BadChecksum { algorithm: ChecksumAlgorithm::Crc32 },
        ObjectError::TooLarge,
        ObjectError::Body(BodyError::Incomplete),
        ObjectError::Body(BodyError::Timeout),
        ObjectError::Body(BodyError::Invalid("why".into())),
        ObjectError::Body(BodyError::Source(Box::new(ObjectError::Body(BodyError::Source(Box::new(
            ObjectError::NoSuchKey,
        )))))),
        ObjectError::SlowDown,
        ObjectError::Unavailable("why".into()),
        ObjectError::NoSpace,
        ObjectError::Conflict("why".into()),
        ObjectError::Internal("why".into()),
        ObjectError::TooManyBuckets,
        ObjectError::NoSuchVersion,
        ObjectError::DeleteMarker { version: VERSION, modified_unix_ms: 8 },
        ObjectError::Locked,
        ObjectError::NoObjectLock,
        ObjectError::WrongKey,
        ObjectError::NoMasterKey,
        ObjectError::KeyRefused("why".into()),
        ObjectError::WrongOffset,
        ObjectError::TooManyParts,
        ObjectError::OtherRename,
        ObjectError::InvalidBucketState("why".into()),
    ]
}

fn report() -> NodeReport {
    let refused = RefusedConnections(vec![0, 3]);
    let link = |round_trip| LinkStats {
        round_trip,
        connected: 1,
        lost: 2,
        unreachable: 3,
        refused: refused.clone(),
    };
    NodeReport {
        counters: CoreCounters {
            bytes_written: 1,
            quorum_loss_reads: u64::MAX,
            parts_to_repair: 2,
            bytes_to_repair: 3 << 40,
            disks: [(3, CounterValues { wal_batches: 9, ..CounterValues::default() })].into(),
            ..CoreCounters::default()
        },
        refused: refused.clone(),
        spaces: [(513, DiskSpace { free_bytes: 4, total_bytes: 5 })].into(),
        file_systems: [(513, FileSystem { id: "boot 7".to_owned(), own_free_bytes: 3, fast_device: None })]
            .into(),
        stored: [(513, 6), (7, u64::MAX)].into(),
        health: [
            (
                7,
                DiskHealth {
                    temperature: Some(41),
                    is_failing: Some(true),
                    wear_percent: Some(104),
                    spare_percent: Some(0),
                    media_errors: Some(u64::MAX),
                },
            ),
            (513, DiskHealth { is_failing: Some(false), ..DiskHealth::default() }),
        ]
        .into(),
        slow: [513].into(),
        paces: [("repair".to_owned(), crate::stats::report::PaceReport::new(0.5, 0.25))].into(),
        latencies: [
            (
                7,
                DiskLatency {
                    read: Some(Duration::from_nanos(90_001)),
                    write: Some(Duration::from_secs(2)),
                    flush: Some(Duration::ZERO),
                },
            ),
            (513, DiskLatency { flush: Some(Duration::from_millis(3)), ..DiskLatency::default() }),
        ]
        .into(),
        behind: [(7, 12), (513, u64::MAX)].into(),
        activity: Activity { uptime_ms: 1, requests: 2, durations: vec![1, 2], ..Activity::default() },
        version: "1.2.3".to_owned(),
        machine: None,
        turns: Default::default(),
        flushes: Default::default(),
        flushes_by_disk: Default::default(),
        unreadable: vec!["photos/ä: 1 of 2 needed chunks can be read".to_owned()],
        workers: [(
            "unfinished renames".to_owned(),
            WorkerReport {
                is_busy: true,
                last_run_seconds: Some(2),
                errors: 35,
                last_error: Some(WorkerError { seconds: 2, text: "it is full".to_owned() }),
            },
        )]
        .into(),
        failing: [(
            "end renames".to_owned(),
            FailingWork {
                subjects: 2,
                subject: "partition 1".to_owned(),
                seconds: 70,
                error: "it is full".to_owned(),
            },
        )]
        .into(),
        replication: None,
        events: [
            (String::new(), WaitingEvents::default()),
            (
                "replication/other site".to_owned(),
                WaitingEvents {
                    count: 3,
                    oldest_ms: Some(90_000),
                    why: "it is away".to_owned(),
                    set_aside: 2,
                },
            ),
        ]
        .into(),
        links: [(1, link(Some(Duration::from_micros(90)))), (2, link(None))].into(),
        scrubs: [
            (
                3,
                ScrubProgress {
                    state: ScrubState::Requested,
                    verified_ppm: 500_000,
                    began_unix_ms: 1_800_000_000_000,
                    completed_unix_ms: Some(1_700_000_000_000),
                    damaged_chunks: 2,
                    repaired_chunks: 3,
                    earlier_repairs: None,
                    error_days: 30,
                },
            ),
            (
                513,
                ScrubProgress { state: ScrubState::Off, completed_unix_ms: None, ..ScrubProgress::default() },
            ),
        ]
        .into(),
        leads: Some(5),
        needed_by_uploads: 2,
        is_draining: true,
        is_node_slow: true,
        cpu_us: Some(7),
        master_keys: [3, u64::MAX].into(),
        secret: Some(5),
        seal: Some(crate::stats::report::SealReport::default()),
        certificates: None,
        key_service_failure: Some("it is sealed".to_owned()),
        clock_error_ms: -3_600_000,
    }
}

fn answers() -> Vec<Answer> {
    let chosen = Some((ChecksumAlgorithm::Crc64Nvme, ChecksumKind::FullObject));
    let replies = vec![
        Reply::Done,
        Reply::Attempt(12),
        Reply::Blocks(vec![
            Block { data: block(4096), len: 4096 },
            Block { data: block(4096), len: 4096 },
            Block { data: block(100), len: 100 },
        ]),
        Reply::Blocks(Vec::new()),
        Reply::Object(Arc::new(manifest()), Some(SmallBody::Inline(Bytes::from_static(b"inline")))),
        Reply::Object(
            Arc::new(Manifest { body: Body::Inline, part_checksums: Vec::new(), ..manifest() }),
            None,
        ),
        Reply::Object(
            Arc::new(Manifest {
                body: Body::Packed(PackedAt { pack: OBJECT, offset: 77 }),
                part_checksums: Vec::new(),
                ..manifest()
            }),
            Some(SmallBody::Packed(Arc::new(manifest()))),
        ),
        Reply::Deleted(vec![
            Ok(Deleted::default()),
            Ok(Deleted { marker: Some(VersionId::Null) }),
            Err(ObjectError::PreconditionFailed),
        ]),
        Reply::Stored(Some(VERSION)),
        Reply::Begun(6, SETTINGS),
        Reply::Listed {
            entries: vec![
                ListEntry::Object(ObjectSummary {
                    key: key().into(),
                    size: 1,
                    etag: ETag { digest: [7; 16], kind: ETagKind::Parts(1) },
                    modified_unix_ms: 2,
                    checksum: chosen,
                    version: Some(ListedVersion {
                        object: OBJECT,
                        order: 3,
                        is_null: false,
                        is_latest: true,
                        is_delete_marker: false,
                    }),
                    headers: vec![("x-amz-acl".into(), "{}".into())],
                }),
                ListEntry::Prefix("a/".into()),
            ],
            more: true,
        },
        Reply::Upload(Box::new(upload())),
        Reply::Completed(Box::new(PutOutcome {
            etag: "e-2".into(),
            checksum: Some(checksum(ChecksumKind::FullObject)),
            size: 3,
            modified_unix_ms: 4,
            version: Some(VERSION),
            encryption: Some(EncryptionScheme::Kms {
                key_id: "k".into(),
                context: "{}".into(),
                bucket_key: true,
                has_two_layers: false,
            }),
        })),
        Reply::Parts(Box::new(PartsPage {
            parts: vec![PartInfo {
                number: 1,
                size: 2,
                etag: "e".into(),
                modified_unix_ms: 3,
                checksum: None,
            }],
            next: Some(1),
            checksum: chosen,
        })),
        Reply::Uploads(Box::new(UploadsPage {
            uploads: vec![UploadInfo {
                key: key(),
                upload: UPLOAD,
                initiated_unix_ms: 1,
                checksum: None,
                initiator: "i".into(),
                headers: vec![("x-amz-acl".into(), "{}".into())],
            }],
            prefixes: vec!["a/".into()],
            next: Some((key(), None)),
        })),
        Reply::Bool(true),
        Reply::NextPage(Some(Bytes::from_static(b"o row"))),
        Reply::NextPage(None),
        Reply::Renamed(None),
        Reply::Renamed(Some(Box::new(rename()))),
        Reply::Owners {
            owners: vec![(owner(), vec![CHUNK, CHUNK])],
            next: Some(Bytes::from_static(b"o row")),
        },
        Reply::Usages(vec![(
            BucketId::from_bytes([1; 16]),
            Usage { objects: 1, noncurrent_versions: 2, bytes: u64::MAX, upload_bytes: 3 },
        )]),
        Reply::Trace(TracedRequests { last: 9, lines: vec![Bytes::from_static(b"{}")] }),
        Reply::SlowCommits(vec![SlowCommit {
            group: GroupId::partition(3),
            ended_ago: Duration::from_millis(7),
            took: Duration::from_millis(200),
            last_flush: Some(513),
        }]),
        Reply::Verified(Box::new(Verified {
            versions: 1,
            upload_parts: 2,
            chunks: 3,
            missing_chunks: 4,
            repairing_chunks: 5,
            silent_chunks: 6,
            bad_parts: vec![BadPart { bucket: BUCKET, what: "k".into(), needed: 7, present: 8, silent: 9 }],
            damaged_records: vec![DamagedRecord { bucket: BUCKET, what: "k".into() }],
            wrong_usages: vec![WrongUsage { bucket: BUCKET, stored: USAGE, counted: Usage::default() }],
            uncounted_buckets: vec![BUCKET],
            referenced: vec![PlacedPart { object: OBJECT, chunks: vec![(1, 513), (1, 514)] }],
            differing_replicas: vec![513],
            silent_replicas: vec![514],
            next: Some(verify_from()),
        })),
        Reply::Needed { chunks: vec![CHUNK], next: Some(Bytes::from_static(b"g row")) },
        Reply::ChunkSizes(vec![None, Some(1 << 40)]),
        Reply::Chunks { chunks: vec![CHUNK], next: Some(CHUNK) },
        Reply::RowsDigest { digest: 1 << 100, applied: 7 },
        Reply::DiskSpeed(DiskSpeed {
            written_per_second: 1 << 30,
            read_per_second: 1 << 31,
            flush: Duration::from_micros(70),
        }),
        Reply::ReceivedPerSecond(vec![(513, 1 << 40), (2, 0)]),
        Reply::Feed { changes: vec![Bytes::from_static(b"{}")], last: 1 << 70, has_more: true },
        Reply::Age(Duration::from_millis(70_000)),
        Reply::Heartbeat(Box::new(Heartbeat {
            cores: 4,
            root_version: Some(9),
            disks: vec![DiskHeartbeat {
                disk: 513,
                state: DiskState::Fenced,
                reason: "why".into(),
                is_nearly_full: true,
            }],
            leaders: vec![LEADERSHIP],
            median_round_trip: Some(Duration::from_micros(1700)),
            unix_ms: 1_800_000_000_000,
            is_draining: true,
            newest_level: 513,
        })),
        Reply::Root(Box::new(root_update())),
        Reply::Document(Some(Bytes::from_static(b"a=b"))),
        Reply::UsageHistory(vec![(7, USAGE)]),
        Reply::LastUses(vec![Some(1 << 40), None]),
        Reply::NodeReport(Box::new(report())),
    ];
    let refusals = [
        Refusal::ChunkMissing,
        Refusal::ChunkDamaged,
        Refusal::DiskFailed,
        Refusal::NoSpace,
        Refusal::NotLeader,
        Refusal::NewerLogOn(9),
        Refusal::Overloaded,
        Refusal::Unknown,
        Refusal::LedBy(LEADERSHIP),
        Refusal::Unreachable,
        Refusal::BeingRenamed,
    ];
    let errors = errors().into_iter().map(Refusal::Object);
    replies.into_iter().map(Ok).chain(refusals.into_iter().chain(errors).map(Err)).collect()
}

fn notices() -> Vec<Notice> {
    let group = |body| {
        let disk = |byte| DiskUuid::from_bytes([byte; 16]);
        GroupMessage { group: GroupId(7), from: disk(1), to: disk(2), body }
    };
    let last = buckets_index::Position { index: 4, term: 3 };
    let all = vec![
        group(GroupBody::SnapshotRequest(SnapshotRequest { session: 1, page: 2, index_min: 3 })),
        group(GroupBody::SnapshotRefused { session: 8 }),
        group(GroupBody::LogPosition(LogPosition {
            round: 5,
            can_lead: true,
            was_slow: false,
            is_non_voter: false,
            last,
        })),
        group(GroupBody::Terms { round: 4, voters: Vec::new() }),
    ];
    let one_by_one = all.iter().map(|message| Notice::Groups(vec![message.clone()]));
    one_by_one.chain([Notice::Groups(Vec::new()), Notice::Groups(all.clone())]).collect()
}

/// Returns the message as a receiver would see it. If `joined` is true, the payload arrives in one piece.
fn arrived(message: &Message, joined: bool) -> Message {
    let mut message = message.clone();
    if joined && message.payload.len() > 1 {
        let whole: Vec<u8> = message.payload.iter().flat_map(|piece| piece.to_vec()).collect();
        let mut one = AlignedBuf::with_len(whole.len());
        one.copy_from_slice(&whole);
        message.payload = vec![one.freeze()];
    }
    message
}

fn check<T: Debug>(
    values: &[T],
    encode: impl Fn(&T) -> Message,
    decode: impl Fn(Message) -> Result<T, BadField>,
) {
    for value in values {
        let message = encode(value);
        for joined in [false, true] {
            let decoded = decode(arrived(&message, joined)).unwrap();
            assert_eq!(format!("{decoded:?}"), format!("{value:?}"));
            let again = encode(&decoded);
            assert_eq!(again.head, message.head, "{value:?}");
            let bytes = |message: &Message| message.payload.iter().map(|p| p.to_vec()).collect::<Vec<_>>();
            assert_eq!(bytes(&again), bytes(&message));
        }
        for end in 0..message.head.len() {
            let cut = Message { head: message.head.slice(..end), payload: message.payload.clone() };
            assert!(decode(cut).is_err(), "{value:?} cut at {end}");
            for flip in [0x01, 0x80, 0xff] {
                let mut bytes = message.head.to_vec();
                bytes[end] ^= flip;
                let _ = decode(Message { head: Bytes::from(bytes), payload: message.payload.clone() });
            }
        }
        let longer = [&message.head[..], b"!"].concat();
        assert!(decode(Message { head: Bytes::from(longer), payload: message.payload.clone() }).is_err());
        let mut payload = message.payload.clone();
        payload.push(block(4096));
        let more = decode(Message { head: message.head.clone(), payload });
        assert_eq!(more.map(drop).unwrap_err(), BAD_PAYLOAD, "{value:?}");
        if message.payload.iter().any(|piece| !piece.is_empty()) {
            let none = decode(Message::new(message.head.clone())).map(drop);
            assert_eq!(none.unwrap_err(), BAD_PAYLOAD);
        }
    }
}

/// Returns the distinct bytes at offset `at` of the message heads, in ascending order.
fn numbers(heads: impl Iterator<Item = Message>, at: usize) -> Vec<u8> {
    let numbers: BTreeSet<u8> = heads.map(|message| message.head[at]).collect();
    numbers.into_iter().collect()
}

fn first_to(last: u8) -> Vec<u8> {
    (1..=last).collect()
}

/// Returns the variant numbers from 1 to `last`, except the retired numbers in `gone`.
fn first_to_without(last: u8, gone: &[u8]) -> Vec<u8> {
    (1..=last).filter(|number| !gone.contains(number)).collect()
}

fn requests_about_repairs() -> Vec<Request> {
    let group = GroupId(7);
    let from = || Bytes::from_static(b"r");
    vec![
        Request::AwaitRepairRows { group },
        Request::RepairNext { group, objects: vec![OBJECT; 2] },
        Request::EndRepairOrder { group },
        Request::CheckWithout { group, replica: 513, gone: vec![514, 2], from: from() },
        Request::CheckKeptChunks { group, replica: 2, disk: 513, from: from() },
        Request::IsAnyDamaged { group, replica: 513, objects: vec![OBJECT; 2] },
        Request::ListIntact {
            group,
            replica: 513,
            bucket: BUCKET,
            rows: Some(LayerRows::Snapshot(4)),
            after: Some("cat".to_owned()),
            after_version: Some(VERSION),
            max_keys: 70,
        },
        Request::MendPart {
            group,
            replica: 2,
            owner: owner(),
            former: OBJECT,
            part: Box::new(part_record()),
        },
    ]
}

fn requests_to_nodes() -> Vec<Request> {
    let mut all = vec![
        Request::CompareLinks { unreachable: vec![513, 2] },
        Request::AdmitEmptyDisks,
        Request::Announce {
            name: "n1:9100".into(),
            location: "n2:9100".into(),
            process: 7,
            is_accepted: true,
        },
        Request::GetFigures { query: "/metrics".into() },
        Request::AcceptLoss { disk: 513, generation: 7 },
        Request::ReloadMasterKeys,
        Request::GetTransferKey { is_new: true },
    ];
    let steps = [SecretStep::Offer, SecretStep::Use, SecretStep::RefuseFormer, SecretStep::DropFormer];
    all.extend(steps.map(|step| Request::ChangeSecret { step, revision: 7, sealed: "sealed".into() }));
    all.push(Request::ProveKey { proof: r#"{"master_keys":[3],"deployment_key":5}"#.into() });
    all
}

fn all_requests() -> Vec<Request> {
    let name = || "photos".to_owned();
    let data_key = || Box::new(SealedKey { scheme: EncryptionScheme::S3, sealed: vec![1; 4] });
    let of_partitions = [
        PartitionOp::EncryptUpload { bucket: BUCKET, key: key(), upload: UPLOAD, data_key: data_key() },
        PartitionOp::PutPart {
            bucket: BUCKET,
            key: key(),
            upload: UPLOAD,
            record: Box::new(part_record()),
            late_key: Some(data_key()),
        },
        PartitionOp::CatchUp { bucket: BUCKET, key: key(), unlisted: Vec::new(), clock_offset_ms: 7 },
        PartitionOp::ReleaseEvents { target: key(), how: crate::api::Release::Discard, until: Some(1 << 70) },
        PartitionOp::ListRenames { from: Some(Bytes::from_static(b"row")), max: 7 },
        PartitionOp::CompleteUpload {
            bucket: BUCKET,
            key: key(),
            upload: UPLOAD,
            object: OBJECT,
            parts: Vec::new(),
            checksum: None,
            has_checksums_without_key: true,
            condition: WriteCondition::Always,
            modified_unix_ms: u64::MAX,
            requester: None,
        },
    ];
    let changes = [
        TopologyChange::KeepReserve(true),
        TopologyChange::NoteFull { sets: vec![513, 2] },
        TopologyChange::Divert { generation: 1 << 40, partition: 513, set: None },
        TopologyChange::Divert { generation: 1 << 40, partition: 513, set: Some(514) },
    ];
    let id = Some(DocumentId(7));
    let settings = [
        SettingsChange::Replication { rules: Some("rules".into()), has_feed: true, replaces: id },
        SettingsChange::SuspendVersioning { checked_rules: id },
    ];
    let documents = [None, id].map(|replaces| RootOp::ReplaceDocument {
        name: name(),
        id: BUCKET,
        document: BucketDocument::Tagging,
        replaces,
        text: Some(Bytes::from_static(b"a=b")),
    });
    let mut all = requests();
    all.extend(requests_of_splits());
    all.extend(requests_of_lost_sets());
    all.extend(requests_about_repairs());
    all.extend(requests_to_nodes());
    all.extend(sharing::requests());
    all.extend(remotes::requests());
    all.extend(sites::requests());
    all.extend(of_partitions.map(|op| Request::Partition {
        group: GroupId(5),
        op,
        from: ReadFrom::NewestLog,
    }));
    all.extend(changes.map(|change| Request::Root(RootOp::ChangeTopology(Box::new(change)))));
    all.extend(
        settings.map(|change| Request::Root(RootOp::BeginSettings { name: name(), id: BUCKET, change })),
    );
    all.extend(documents.map(Request::Root));
    let client = ClientRead::BACKGROUND;
    let disk = 513;
    let chunk = CHUNK;
    all.extend([
        Request::ChunkReadShared { disk, chunk, block: 1, count: 2, client },
        Request::ChunkReadSlices { disk, chunk, block: 70_000, first: 2, end: 5 },
        Request::ChunkAppendWithGaps { disk, chunk, block: 70_000, len: 100, data: block(4096), gaps: 0b101 },
        Request::ChunkVerify { disk, chunk, block: 1, count: 2 },
        Request::ChunkKeepOpen { disk, chunk },
    ]);
    all
}

fn all_answers() -> Vec<Answer> {
    let mut all = answers();
    all.extend(answers_of_splits());
    all.extend(sharing::answers());
    all.extend(remotes::answers());
    all.extend(sites::answers());
    all.extend([
        root_remains(),
        Ok(Reply::SharedBlocks { blocks: Vec::new(), were_shared: true }),
        Ok(Reply::ReleasedEvents { count: 3, until: 1 << 70 }),
        Ok(Reply::Rows { rows: vec![("row".into(), "value".into())], next: Some("next".into()) }),
    ]);
    all
}

fn link_report() -> LinkReport {
    LinkReport { unreachable: vec![7], reached: vec![513, 2], leading: vec![513] }
}

#[test]
fn every_request_survives() {
    let requests = all_requests();
    check(&requests, encode_request, decode_request);
    // Checks that the examples cover all variants. A new variant does not compile without a number.
    let tags = |is_chosen: fn(&Request) -> bool, at| {
        numbers(requests.iter().filter(|request| is_chosen(request)).map(encode_request), at)
    };
    let unused = [9, 10, 47, 48, 49, 54, 55, 56, 57, 58, 59, 62, 63, 64, 67, 69, 73, 74, 75, 76, 77, 79];
    assert_eq!(tags(|_| true, 2), first_to_without(80, &unused));
    assert_eq!(tags(|one| matches!(one, Request::Partition { .. }), 7), first_to_without(63, &[56, 57, 58]));
    assert_eq!(tags(|one| matches!(one, Request::Root(_)), 3), first_to(22));
    let changes = tags(|one| matches!(one, Request::Root(RootOp::ChangeTopology(_))), 4);
    assert_eq!(changes, first_to_without(32, &[19]));
}

#[test]
fn every_reply_survives() {
    check(&all_answers(), encode_answer, decode_answer);
    check(&[link_report()], super::encode_link_report, super::decode_link_report);
    let with =
        |is_refusal: bool| all_answers().into_iter().filter(move |answer| answer.is_err() == is_refusal);
    assert_eq!(
        numbers(with(false).map(|answer| encode_answer(&answer)), 3),
        first_to_without(52, &[12, 13, 34, 48, 49, 50])
    );
    assert_eq!(numbers(with(true).map(|answer| encode_answer(&answer)), 3), first_to(13));
    let errors = with(true).filter(|answer| matches!(answer, Err(Refusal::Object(_))));
    assert_eq!(numbers(errors.map(|answer| encode_answer(&answer)), 4), first_to(36));
}

#[test]
fn every_notice_survives() {
    check(&notices(), encode_notice, decode_notice);
}

fn long_notice() -> Notice {
    let disk = |byte| DiskUuid::from_bytes([byte; 16]);
    let body = GroupBody::Terms { round: 4, voters: vec![(GroupId(7), disk(3)); 200] };
    Notice::Groups(vec![GroupMessage { group: GroupId(7), from: disk(1), to: disk(2), body }])
}

#[test]
fn a_long_batch_between_replicas_is_sent_as_payload() {
    let long = long_notice();
    assert!(encode_notice(&long).head.len() < 10);
    check(&[long], encode_notice, decode_notice);
}

/// The nodes of the last release understand only this exact encoding. So a line of `golden.txt` never changes,
/// and a new message adds a line. A line has the head of a message, and then the hash of each piece of its
/// payload. The node report is left out, because it is JSON to which each release may add members.
#[test]
fn the_bytes_of_messages_never_change() {
    let mut messages: Vec<Message> = all_requests().iter().map(encode_request).collect();
    let is_fixed = |answer: &&Answer| !matches!(answer, Ok(Reply::NodeReport(_)));
    messages.extend(all_answers().iter().filter(is_fixed).map(encode_answer));
    messages.push(super::encode_link_report(&link_report()));
    messages.extend(notices().iter().chain([&long_notice()]).map(encode_notice));
    let line = |Message { head, payload }: &Message| {
        let hashes = payload.iter().map(|piece| format!(" {:016x}", xxh3_64(piece)));
        std::iter::once(hex::encode(head)).chain(hashes).collect::<String>()
    };
    assert_lines(include_str!("tests/golden.txt"), &messages.iter().map(line).collect::<Vec<_>>());
}

#[test]
fn unknown_variants_are_named() {
    let request = |bytes: &'static [u8]| decode_request(Message::new(Bytes::from_static(bytes))).map(drop);
    assert_eq!(request(&[2, 1, 1]), Err(BadField::Unknown { what: "format version", number: 2 }));
    assert_eq!(request(&[1, 2, 1]), Err(BadField::Unknown { what: "message of kind", number: 2 }));
    assert_eq!(request(&[1, 1, 99]), Err(BadField::Unknown { what: "request", number: 99 }));
    let answer = |bytes: &'static [u8]| decode_answer(Message::new(Bytes::from_static(bytes))).map(drop);
    assert_eq!(answer(&[1, 2, 1, 99]), Err(BadField::Unknown { what: "refusal", number: 99 }));
    let notice = |bytes: &'static [u8]| decode_notice(Message::new(Bytes::from_static(bytes))).map(drop);
    assert_eq!(notice(&[1, 3, 99]), Err(BadField::Unknown { what: "notice", number: 99 }));
}

#[test]
fn counters_of_a_newer_version_are_ignored() {
    let mut newer = encode_answer(&Ok(Reply::NodeReport(Box::default())));
    let head = newer.head.to_vec();
    // Renames the first counter to an unknown one.
    let name = head.windows(13).position(|window| window == b"bytes_written").unwrap();
    let mut renamed = head.clone();
    renamed[name] = b'B';
    newer.head = Bytes::from(renamed);
    assert!(decode_answer(newer).is_ok());
}

#[test]
fn the_nesting_of_errors_is_limited() {
    let mut deep = ObjectError::NoSuchKey;
    for _ in 0..100 {
        deep = ObjectError::Body(BodyError::Source(Box::new(deep)));
    }
    let decoded = decode_answer(encode_answer(&Err(Refusal::Object(deep)))).unwrap();
    assert!(matches!(decoded, Err(Refusal::Object(ObjectError::Body(BodyError::Source(_))))));
    let mut head = vec![1, 2, 1, 9];
    head.resize(1_000_000, 17);
    assert!(decode_answer(Message::new(Bytes::from(head))).is_err());
}

#[test]
fn blocks_of_invalid_length_are_refused() {
    let chunk = CHUNK;
    for (bytes, len) in [(5000, 5000), (4096, 4097)] {
        for request in [
            Request::ChunkAppend { disk: 1, chunk, block: 0, data: block(bytes), len, finish: None },
            Request::ChunkAppendWithGaps { disk: 1, chunk, block: 0, data: block(bytes), len, gaps: 1 },
        ] {
            assert_eq!(decode_request(encode_request(&request)).map(drop), Err(BAD_PAYLOAD));
        }
    }
}
