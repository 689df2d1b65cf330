//! Holds the bytes of the engine's stored records and row keys still, so that their types can change freely.
//!
//! What must hold: a line of `golden.txt` never changes, because disks have these bytes. A new record adds a
//! line.

use super::lifecycle_rules::Lifecycle;
use super::manifest::{
    self, Body, BodyPart, Borrowed, BucketState, ChunkOwner, Extent, FormerPart, Gap, GarbageRecord, Lending,
    Loan, Manifest, ManifestExtensions, PackEntry, PackedAt, Part, PartRecord, Placement, RemoteForm,
    RenameRecord, RepairRecord, RepairWork, SealedKey, UploadRecord,
};
use super::remote::RemoteRecord;
use super::root_state::records::{BucketRecord, UsageSample, decode_bucket, encode_bucket};
use super::rows::{self, BucketScan, Queued, RowKind};
use crate::api::{
    AccountId, BucketDocument, BucketFeatures, BucketInfo, BucketLock, BucketRemote, BucketSettings,
    BucketSites, ChangeStamps, Checksum, ChecksumAlgorithm, ChecksumKind, DefaultEncryption,
    DefaultRetention, DocumentId, ETag, ETagKind, EncryptionScheme, Epoch, EventDetails, Gateway, Heard,
    IntelligentTiering, Layer, LockStamps, MigrationSource, ObjectLock, Order, RemoteId, RemovedVersion,
    Requester, Retention, RetentionMode, RetentionPeriod, SiteChange, Snapshot, SnapshotKind,
    SnapshotSchedule, Usage, Versioning,
};
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use uuid::Uuid;

const BUCKET: BucketId = BucketId(Uuid::from_bytes([0xb1; 16]));
const OBJECT: ObjectId = ObjectId(Uuid::from_bytes([0x0b; 16]));
const OTHER: ObjectId = ObjectId(Uuid::from_bytes([0x07; 16]));
const UPLOAD: UploadId = UploadId(Uuid::from_bytes([0xa9; 16]));
const REMOTE: RemoteId = RemoteId(513);
const LOCK: ObjectLock = ObjectLock {
    retention: Some(Retention { mode: RetentionMode::Compliance, until_unix_ms: 77 }),
    legal_hold: Some(true),
};
const LOCK_STAMPS: LockStamps = LockStamps { retention: (21, 22), legal_hold: 23 };

/// Fails unless `golden` has exactly these lines, in any order.
pub(crate) fn assert_lines(golden: &str, lines: &[String]) {
    let expected: BTreeSet<&str> = golden.lines().collect();
    let found: BTreeSet<&str> = lines.iter().map(String::as_str).collect();
    let gone = expected.difference(&found).map(|line| format!("- {line}\n"));
    let new = found.difference(&expected).map(|line| format!("+ {line}\n"));
    let differences: String = gone.chain(new).collect();
    assert!(differences.is_empty(), "the bytes differ from golden.txt:\n{differences}");
}

fn line(name: &str, bytes: &[u8]) -> String {
    format!("{name} {}", hex::encode(bytes))
}

/// Returns a line for each example, and checks that its bytes decode to the example.
fn lines<T: Debug + PartialEq, E: Debug>(
    name: &str,
    examples: impl IntoIterator<Item = T>,
    encode: impl Fn(&T) -> Bytes,
    decode: impl Fn(&[u8]) -> Result<T, E>,
) -> Vec<String> {
    let checked = |example: T| {
        let bytes = encode(&example);
        assert_eq!(decode(&bytes).unwrap(), example);
        line(name, &bytes)
    };
    examples.into_iter().map(checked).collect()
}

fn owner() -> ChunkOwner {
    ChunkOwner { bucket: BUCKET, key: "ü".into(), version: OBJECT, upload: Some((UPLOAD, 3)) }
}

fn part() -> Part {
    let placement = Placement {
        partition: 3,
        generation: 70_000,
        k: 2,
        m: 1,
        narrowed_by: 0,
        block_bytes: 4096,
        disks: vec![2, 0, 1],
        missing: 0b100,
    };
    Part {
        object: OTHER,
        number: 1,
        size: 300,
        encrypted_as: None,
        uncompressed_len: None,
        joined_sizes: Vec::new(),
        placement,
    }
}

fn parts() -> Vec<BodyPart> {
    let narrow = Placement { narrowed_by: 6, ..part().placement };
    let borrowed = |number, lender, shown_sizes| {
        BodyPart::Borrowed(Borrowed { loan: OTHER, number, len: 30, lender, offset: 9, shown_sizes })
    };
    let lender = || ChunkOwner { upload: None, ..owner() };
    vec![
        Part { encrypted_as: Some(OBJECT), uncompressed_len: Some(900), placement: narrow, ..part() }.into(),
        Part { number: 2, joined_sizes: vec![100, 200], ..part() }.into(),
        BodyPart::Gap(Gap { object: OTHER, number: 4, len: 20 }),
        borrowed(5, lender(), Vec::new()),
        borrowed(6, lender(), vec![10, 20]),
        borrowed(8, ChunkOwner::of_shared_part(1 << 60, OBJECT), Vec::new()),
    ]
}

fn checksum() -> Checksum {
    Checksum { algorithm: ChecksumAlgorithm::Crc32c, kind: ChecksumKind::Composite, value: vec![1, 2, 3, 4] }
}

fn manifests() -> Vec<Manifest> {
    let marker = || Manifest::delete_marker(OBJECT, 9);
    let etag = ETag { digest: [0xe7; 16], kind: ETagKind::Parts(1) };
    let inline = || Manifest { order: 12, is_null: true, size: 300, etag, body: Body::Inline, ..marker() };
    let with_checksums = || Manifest { checksum: Some(checksum()), part_checksums: vec![5; 4], ..inline() };
    let native =
        RemoteForm::Native { key: "k".into(), version: Some("v".into()), token: "t".into(), has_md5: true };
    let mut all = vec![
        marker(),
        Manifest { is_being_renamed: true, headers: vec![("a".into(), "b".into())], lock: LOCK, ..inline() },
        Manifest { body: Body::of_part(part()), ..with_checksums() },
        Manifest { body: Body::of_parts(parts()), ..inline() },
        Manifest { body: Body::Renamed(Box::new(owner())), ..inline() },
        Manifest {
            body: Body::Packed(PackedAt { pack: OTHER, offset: 5 }),
            former_part: FormerPart { compressed_len: Some(200), encrypted_as: Some(OTHER) },
            ..with_checksums()
        },
        Manifest {
            sharing: ManifestExtensions {
                epoch: 5,
                lending: Lending::OnlyLent,
                part_etags: vec![etag],
                sealed_for: Some((BUCKET, OTHER)),
                warm_until_unix_ms: 6,
                changes: Some(Box::new(ChangeStamps { tags: 7, acl: 8, lock: LOCK_STAMPS })),
            },
            ..inline()
        },
        Manifest::of_remote(OBJECT, RemoteForm::Encrypted([7; 32]), vec![Extent::plain(3)]),
        Manifest::of_remote(OBJECT, native, vec![Extent::plain(1 << 32)]),
    ];
    let kms = |bucket_key, has_two_layers| EncryptionScheme::Kms {
        key_id: "k".into(),
        context: "{}".into(),
        bucket_key,
        has_two_layers,
    };
    let customer = EncryptionScheme::Customer { key_md5: [4; 16] };
    for scheme in [EncryptionScheme::S3, kms(false, false), kms(true, false), kms(false, true), customer] {
        all.push(Manifest { encryption: Some(SealedKey { scheme, sealed: vec![5; 4] }), ..inline() });
    }
    all
}

fn settings() -> Vec<BucketSettings> {
    let locked = |period| BucketSettings {
        versioning: Versioning::Enabled,
        lock: Some(BucketLock {
            default: Some(DefaultRetention { mode: RetentionMode::Governance, period }),
        }),
        encryption: Some(DefaultEncryption {
            kms_key_id: Some("k".into()),
            bucket_key: true,
            has_two_layers: false,
        }),
        lifecycle: Some(DocumentId(11)),
        notification: Some(DocumentId(12)),
        feed: Some(13),
        sharing: None,
    };
    let kinds = [SnapshotKind::Manual, SnapshotKind::Scheduled, SnapshotKind::OfFork];
    let snapshot = |(kind, epoch)| Snapshot {
        epoch,
        version: epoch << 60,
        name: "s".into(),
        kind,
        is_complete: epoch < 3,
    };
    let with_snapshots = BucketFeatures {
        epoch: 4,
        snapshots: kinds.into_iter().zip(1..).map(snapshot).collect(),
        schedule: Some(SnapshotSchedule { every_seconds: 3600, keep: 513 }),
        lower: vec![Layer { bucket: BUCKET, epoch: 7 }],
        deduplication: AccountId::parse("111122223333"),
        remote: None,
        sites: Some(BucketSites { own: 1, others: vec![2, 254], forgets_before_unix_ms: 8 }),
    };
    let [gateway, migrated] = [
        BucketRemote::Gateway(Gateway { remote: REMOTE, cache_bytes: 1 << 40, cache_seconds: 60 }),
        BucketRemote::Origin(MigrationSource { remote: REMOTE, mirrors: true, has_all_keys: false }),
    ]
    .map(|remote| BucketFeatures { remote: Some(remote), ..BucketFeatures::default() });
    let with_features = [with_snapshots, gateway, migrated].map(|features| BucketSettings {
        versioning: Versioning::Suspended,
        sharing: Some(Arc::new(features)),
        ..BucketSettings::default()
    });
    let plain =
        [BucketSettings::default(), locked(RetentionPeriod::Days(3)), locked(RetentionPeriod::Years(4))];
    plain.into_iter().chain(with_features).collect()
}

fn records_of_partitions() -> Vec<String> {
    let upload = UploadRecord {
        initiated_unix_ms: 5,
        begun_clock_ms: 6,
        headers: vec![("a".into(), "b".into())],
        lock: LOCK,
        encryption: Some(SealedKey { scheme: EncryptionScheme::S3, sealed: vec![5; 4] }),
        has_late_key: false,
        checksum: Some((ChecksumAlgorithm::Sha256, ChecksumKind::FullObject)),
        initiator: "i".into(),
    };
    let uploaded = [ETagKind::Md5, ETagKind::Crc64Nvme].map(|kind| PartRecord {
        etag: ETag { digest: [0xe7; 16], kind },
        modified_unix_ms: 6,
        checksum: Some(checksum()),
        part: part().into(),
    });
    let garbage = [
        GarbageRecord { parts: vec![part().into()], version: Some(OBJECT), kept: None },
        GarbageRecord { parts: Vec::new(), version: None, kept: Some(owner()) },
    ];
    let [principal, address, request_id] = ["p", "10.0.0.1", "r"].map(str::to_owned);
    let requester = Some(Box::new(Requester { principal, address, request_id, is_replication: true }));
    let rename = RenameRecord {
        id: [6; 16],
        from: "a".into(),
        to: "b".into(),
        object: OBJECT,
        is_copied: true,
        requester,
    };
    let repairs = [0, 2].map(|unrepairable| RepairRecord {
        owner: owner(),
        bad_chunks: 6,
        is_damaged: true,
        unrepairable,
        work: RepairWork { lost_chunks: 2, bytes: 70_000 },
    });
    let states = settings().into_iter().map(|settings| BucketState {
        sealed_by: Some(3),
        settings_number: 4,
        settings,
    });
    let pack = vec![PackEntry { bucket: BUCKET, key: "k".into(), version: OBJECT, offset: 5, len: 9 }];
    let loans = [None, Some(owner())].map(|borrower| Loan { range: 3..1 << 40, borrower });
    let removal = RemovedVersion { order: 1 << 62, is_null: true, lock: LOCK_STAMPS, unix_ms: 24 };
    [
        lines("Manifest", manifests(), Manifest::encode, Manifest::decode),
        lines(
            "Upload",
            [UploadRecord { has_late_key: true, ..upload.clone() }, upload],
            UploadRecord::encode,
            UploadRecord::decode,
        ),
        lines("Part", uploaded, PartRecord::encode, PartRecord::decode),
        lines("Garbage", garbage, GarbageRecord::encode, GarbageRecord::decode),
        lines("Rename", [rename], RenameRecord::encode, RenameRecord::decode),
        lines("Repair", repairs, RepairRecord::encode, RepairRecord::decode),
        lines("BucketState", states, BucketState::encode, BucketState::decode),
        lines("ChunkOwner", [owner()], ChunkOwner::encode, ChunkOwner::decode),
        lines("PackDirectory", [pack], |entries| PackEntry::encode_all(entries), PackEntry::decode_all),
        lines("Loan", loans, Loan::encode, Loan::decode),
        lines("Removal", [removal], RemovedVersion::encode, RemovedVersion::decode),
        lines("Lock", [ObjectLock::default(), LOCK], manifest::encode_lock, manifest::decode_lock),
        lines(
            "Numbers",
            [[513, 0], [513, 514]],
            |numbers| manifest::encode_numbers(*numbers),
            |bytes| manifest::decode_numbers::<2>("numbers", bytes),
        ),
        vec![line("BucketScan", &BucketScan::Preserved.start(BUCKET, 513))],
    ]
    .concat()
}

fn records_of_the_root_group() -> Vec<String> {
    let info = Arc::new(BucketInfo {
        id: BUCKET,
        name: "photos".into(),
        created_unix_ms: 12,
        location: "eu".into(),
        owner: AccountId::DEFAULT,
        documents: (0..=u8::MAX)
            .filter_map(BucketDocument::of_code)
            .map(|kind| (kind, DocumentId(5)))
            .collect(),
        settings: settings().remove(1),
    });
    let buckets = [
        BucketRecord { info: info.clone(), deleting: None, changing: None },
        BucketRecord {
            info: info.clone(),
            deleting: Some(9),
            changing: Some((8, BucketSettings::default())),
        },
    ];
    let usage =
        UsageSample { total: Usage::from([3, 2, 9, 0]), buckets: vec![(BUCKET, Usage::from([1, 2, 7, 0]))] };
    let heard = Heard { until_unix_ms: 9, held: [("photos".to_owned(), 7)].into() };
    let mut all = lines("Bucket", buckets, encode_bucket, |bytes| decode_bucket("photos", bytes));
    all.extend([line("UsageSample", &usage.encode()), line("Heard", &heard.encode())]);
    all.extend(info.documents.iter().map(|(kind, _)| line(&format!("Document{kind:?}"), &[kind.code()])));
    all
}

fn row_keys() -> Vec<Bytes> {
    let key = b"a\0b";
    let renamed = rows::renamed([6; 16], BUCKET, key);
    let queued = Queued { queue: Some(REMOTE), due_unix_ms: 514, id: OBJECT };
    vec![
        rows::object(BUCKET, key),
        rows::inline_body(BUCKET, key, Order::from(513)),
        rows::version(BUCKET, key, Order::from(513)),
        rows::removal(BUCKET, key, Order::from(513)),
        rows::version_order(OBJECT),
        rows::version_order(rows::within_key(BUCKET, key, OBJECT)),
        rows::null_version(BUCKET, key),
        rows::upload(BUCKET, key, UPLOAD),
        rows::part(BUCKET, UPLOAD, 513),
        rows::upload_by_age(513, UPLOAD),
        rows::completed(UPLOAD, BUCKET, key),
        rows::garbage(OBJECT),
        rows::repair(OBJECT),
        rows::abandoned(OBJECT),
        rows::to_join(OBJECT),
        rows::released(OTHER, OBJECT),
        rows::kept(BUCKET, key, OBJECT),
        rows::being_renamed(BUCKET, key),
        rows::renamed_at(513, &renamed),
        renamed,
        rows::bucket_state(BUCKET),
        rows::sealed_bucket(BUCKET),
        rows::expiry_check(513, BUCKET, key),
        rows::rules_changed(BUCKET),
        rows::event(513),
        rows::notification("hook", 513),
        rows::feed_entry((BUCKET, 513), 514),
        rows::usage(BUCKET),
        rows::deleted_damage(BUCKET, key),
        rows::write_lag(513),
        rows::retention_lag(BUCKET, key, OBJECT),
        rows::loan(BUCKET, key, OBJECT, OTHER),
        rows::new_loan(513, OTHER),
        rows::to_deduplicate(OBJECT),
        rows::preserved(BUCKET, key, Epoch::from(513)),
        rows::whiteout(BUCKET, key),
        rows::preserved_sums(BUCKET, Epoch::from(513)),
        rows::shared_sums(),
        rows::remote_sums(REMOTE),
        rows::mirror_sums(REMOTE),
        rows::to_mirror(BUCKET, key, OBJECT),
        queued.row(RowKind::ToMove),
        queued.row(RowKind::ToErase),
        BucketScan::Duplicates.row(BUCKET),
        rows::lock_clock(),
        rows::upload_clock(),
        RowKind::ClockJumps.start(),
        rows::lost_chunks_search(),
        rows::known_generation(),
        rows::closed(),
        rows::taken_rows(),
        rows::root_key(),
        rows::root_topology(),
        rows::root_topology_row(513),
        rows::root_bucket("photos"),
        rows::bucket_document(BUCKET, 1),
        rows::root_job("7"),
        rows::root_identity("key/a"),
        rows::root_usage(513),
        rows::root_last_use("key/a"),
    ]
}

#[test]
fn the_bytes_of_records_and_row_keys_never_change() {
    let kind_of = |key: &Bytes| RowKind::from_key(key).unwrap();
    let keys = row_keys().iter().map(|key| line(&format!("KeyOf{:?}", kind_of(key)), key)).collect();
    let all = [records_of_partitions(), records_of_the_root_group(), keys].concat();
    assert_lines(include_str!("golden.txt"), &all);
    let all_kinds: BTreeSet<_> = (0..=u8::MAX).filter_map(|byte| RowKind::from_key(&[byte])).collect();
    assert_eq!(row_keys().iter().map(kind_of).collect::<BTreeSet<_>>(), all_kinds);
}

fn assert_survives<T: Serialize + DeserializeOwned>(text: &str) {
    let record: T = serde_json::from_str(text).unwrap();
    assert_eq!(
        serde_json::to_value(record).unwrap(),
        serde_json::from_str::<serde_json::Value>(text).unwrap()
    );
}

#[test]
fn the_members_of_json_records_never_change() {
    assert_survives::<Lifecycle>(
        r#"{"transition_size_varies": true, "rules": [{"id": "a", "is_enabled": true, "abort_uploads_days": 1,
        "filter": {"syntax": "And", "prefix": "p", "tags": ["a=b"], "size_above": 2, "size_below": 3},
        "expiration": {"days": 4, "date": 5, "deletes_markers": true}, "noncurrent": {"days": 6, "newer_kept": 7},
        "transitions": [{"class": "COLD", "days": 8, "date": 9, "newer_kept": null}],
        "noncurrent_transitions": [{"class": "COLD", "days": 8, "date": null, "newer_kept": 10}]}]}"#,
    );
    assert_survives::<RemoteRecord>(
        r#"{"id": 1, "name": "COLD", "isTier": true, "isDraining": true, "isAbandoned": true, "addedUnixMs": 2,
        "address": "a", "sealedKeys": [3]}"#,
    );
    assert_survives::<IntelligentTiering>(r#"{"class": "COLD", "days": 30}"#);
    assert_survives::<EventDetails>(
        r#"{"kind": "ToReplicate", "key": "k", "version": "v", "size": 1, "etag": "e", "tagging": "a=b",
        "headers": [["a", "b"]], "modifiedUnixMs": 2, "unixMs": 3, "target": "t",
        "requester": {"principal": "p", "address": "a", "requestId": "r", "isReplication": true},
        "former": {"isDeleteMarker": true, "size": 4, "etag": "f", "headers": [["c", "d"]]}}"#,
    );
    let removed = r#"{"removed": {"order": 1, "isNull": true, "unixMs": 2,
        "lock": {"retention": [3, 4], "legalHold": 5}}}"#;
    for kind in [r#"{"written": {"order": 1, "bytes": 2}}"#, r#"{"changed": 1}"#, removed, r#""unknown""#] {
        let bucket = BUCKET.0;
        assert_survives::<SiteChange>(&format!(
            r#"{{"bucket": "{bucket}", "key": "k", "unixMs": 6, "kind": {kind}}}"#
        ));
    }
}
