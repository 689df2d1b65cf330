//! The messages about loans, snapshots and forks, with the records that they carry.

use super::{BUCKET, OBJECT, SETTINGS, key, manifest, owner, part};
use crate::api::{
    AccountId, BucketFeatures, BucketSettings, FeatureChange, Layer, ListRequest, NewBucket, ObjectError,
    SettingsChange, Snapshot, SnapshotKind, SnapshotSchedule,
};
use crate::net::message::{Answer, LayerRows, PartitionOp, ReadFrom, Refusal, Reply, Request, RootOp};
use crate::records::manifest::{
    Body, BodyPart, Borrowed, ChunkOwner, Gap, Lending, Loan, Manifest, ManifestExtensions, Part,
};
use buckets_ring::id::GroupId;
use std::sync::Arc;

const SCHEDULE: SnapshotSchedule = SnapshotSchedule { every_seconds: 3600, keep: 513 };

fn settings() -> BucketSettings {
    let kinds = [SnapshotKind::Manual, SnapshotKind::Scheduled, SnapshotKind::OfFork];
    let snapshot =
        |(kind, epoch)| Snapshot { epoch, version: epoch << 60, name: key(), kind, is_complete: epoch < 3 };
    let sharing = BucketFeatures {
        epoch: 4,
        snapshots: kinds.into_iter().zip(1..).map(snapshot).collect(),
        schedule: Some(SCHEDULE),
        lower: vec![Layer { bucket: BUCKET, epoch: 7 }],
        deduplication: AccountId::parse("111122223333"),
        remote: None,
        sites: None,
    };
    BucketSettings { sharing: Some(Arc::new(sharing)), ..SETTINGS }
}

/// Returns a manifest with one part of its own, a gap, and borrowed parts that cover each way to name a
/// lender.
fn borrowing() -> Manifest {
    let borrowed = |number, lender, shown_sizes| {
        Borrowed { loan: OBJECT, number, len: 30, lender, offset: 9, shown_sizes }.into()
    };
    let parts = vec![
        Part { number: 1, ..part() }.into(),
        BodyPart::Gap(Gap { object: OBJECT, number: 2, len: 20 }),
        borrowed(3, owner(), Vec::new()),
        borrowed(4, owner(), vec![10, 20]),
        borrowed(6, ChunkOwner::of_shared_part(1 << 60, OBJECT), Vec::new()),
    ];
    let plain = manifest();
    Manifest {
        size: parts.iter().map(BodyPart::body_len).sum(),
        part_checksums: Vec::new(),
        body: Body::of_parts(parts),
        sharing: ManifestExtensions {
            epoch: 5,
            lending: Lending::OnlyLent,
            part_etags: vec![plain.etag],
            sealed_for: Some((BUCKET, OBJECT)),
            warm_until_unix_ms: 0,
            changes: None,
        },
        ..plain
    }
}

pub(super) fn requests() -> Vec<Request> {
    let bucket = BUCKET;
    let id = OBJECT;
    let name = || "photos".to_owned();
    let listed = |rows| PartitionOp::ListLayer {
        bucket,
        rows,
        request: ListRequest { max_keys: 7, ..ListRequest::default() },
    };
    let of_partitions = [
        PartitionOp::Lend { lender: owner(), id, loan: Loan { range: 3..1 << 40, borrower: Some(owner()) } },
        PartitionOp::LendNew {
            lender: owner(),
            manifest: Box::new(borrowing()),
            id,
            loan: Loan { range: 0..1, borrower: None },
        },
        PartitionOp::EndLoans { lender: owner(), ids: vec![id, id] },
        PartitionOp::GetLent { lender: owner(), ids: vec![id] },
        PartitionOp::FindEqual { key: key(), digest: "0a".to_owned() },
        PartitionOp::GetAt { bucket, key: key(), epoch: 3, body: true },
        listed(LayerRows::Snapshot(3)),
        listed(LayerRows::Covered(4)),
        PartitionOp::BeginCut { bucket, number: 5, settings: settings() },
        PartitionOp::EndCut { bucket, number: 5 },
        PartitionOp::GetSums { bucket },
    ];
    let changes = [
        FeatureChange::BeginSnapshot { unix_ms: 1 << 40, name: key(), kind: SnapshotKind::Scheduled },
        FeatureChange::RemoveSnapshots(vec![1, 1 << 40]),
        FeatureChange::Schedule(Some(SCHEDULE)),
        FeatureChange::Deduplication(true),
    ];
    let changes = changes.map(|change| RootOp::BeginSettings {
        name: name(),
        id: bucket,
        change: SettingsChange::Sharing(change),
    });
    let fork = NewBucket { name: name(), ..NewBucket::default() };
    let of_root = [
        RootOp::EndSnapshot { name: name(), id: bucket, number: 5 },
        RootOp::CreateFork { id: bucket, created_unix_ms: 6, bucket: fork, settings: settings() },
    ];
    let of_partitions = of_partitions.into_iter().map(|op| Request::Partition {
        group: GroupId(5),
        op,
        from: ReadFrom::NewestLog,
    });
    of_partitions.chain(changes.into_iter().chain(of_root).map(Request::Root)).collect()
}

pub(super) fn answers() -> Vec<Answer> {
    vec![
        Ok(Reply::Sums(vec![(1, (2, 1 << 50))])),
        Ok(Reply::Below(None)),
        Err(Refusal::Object(ObjectError::NoSuchSnapshot)),
    ]
}
