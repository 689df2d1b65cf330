//! The messages about sites, with the records that they carry.

use super::{BUCKET, OBJECT, SETTINGS, key, manifest};
use crate::api::{
    BucketFeatures, BucketSettings, BucketSites, ChangeStamps, Deletion, FeatureChange, LockStamps,
    ObjectLock, RemovedVersion, SettingsChange, SiteBacklog, WriteCondition,
};
use crate::net::message::{Answer, PartitionOp, ReadFrom, Reply, Request, RootOp, SiteOp};
use crate::records::manifest::{BodyPart, Gap, Manifest, ManifestExtensions, PartRecord, UploadRecord};
use buckets_ring::id::{GroupId, UploadId};
use bytes::Bytes;
use std::sync::Arc;

const LOCK: LockStamps = LockStamps { retention: (1 << 40, 1 << 62), legal_hold: 1 << 61 };
const REMOVED: RemovedVersion =
    RemovedVersion { order: 1 << 62, is_null: true, lock: LOCK, unix_ms: 1 << 41 };

pub(super) fn requests() -> Vec<Request> {
    let upload = UploadId::from_bytes([0xc4; 16]);
    let record = Box::new(UploadRecord {
        initiated_unix_ms: 1,
        begun_clock_ms: 2,
        headers: Vec::new(),
        lock: ObjectLock::default(),
        encryption: None,
        has_late_key: false,
        checksum: None,
        initiator: String::new(),
    });
    let part = Box::new(PartRecord {
        etag: manifest().etag,
        modified_unix_ms: 3,
        checksum: None,
        part: BodyPart::Gap(Gap { object: OBJECT, number: 1, len: 0 }),
    });
    let changes = Some(Box::new(ChangeStamps { tags: 5, acl: 6, lock: LOCK }));
    let changed = Box::new(Manifest {
        sharing: ManifestExtensions { changes, ..ManifestExtensions::default() },
        ..manifest()
    });
    let of_bucket = [
        SiteOp::ListEntries { key: key(), of_removals: true, from: 1 << 62 },
        SiteOp::GetEntry { key: key(), place: u64::MAX },
        SiteOp::DigestKeys { after: key(), until: Some("z".to_owned()), max: 7 },
        SiteOp::GetBacklog { site: 3, is_of_all: true },
        SiteOp::GetGathering { key: key(), upload },
        SiteOp::GatherPart { key: key(), upload, record, part },
        SiteOp::Merge {
            key: key(),
            from: 2,
            manifest: changed,
            inline: Some(Bytes::from_static(b"body")),
            parts: Some(vec![1 << 32]),
        },
        SiteOp::MergeRemoval { key: key(), from: 2, removed: REMOVED },
        SiteOp::WriteRestored {
            key: key(),
            manifest: Box::new(manifest()),
            inline: Some(Bytes::from_static(b"body")),
            parts: Some(vec![1 << 32]),
            condition: WriteCondition::IfNewest { etag: Some(key()), newest: Some(OBJECT) },
        },
    ];
    let sites = Some(BucketSites { own: 1, others: vec![2, 254], forgets_before_unix_ms: 1 << 40 });
    let sharing = Some(Arc::new(BucketFeatures { sites: sites.clone(), ..BucketFeatures::default() }));
    let settings = PartitionOp::SetSettings {
        bucket: BUCKET,
        number: 5,
        settings: BucketSettings { sharing, ..SETTINGS },
    };
    let deletions = [(Some(key()), Some(OBJECT)), (None, None)].map(|(etag, newest)| Deletion {
        key: key(),
        condition: WriteCondition::IfNewest { etag, newest },
        ..Deletion::default()
    });
    let delete = PartitionOp::Delete { bucket: BUCKET, deletions: deletions.into(), requester: None };
    let of_partitions =
        of_bucket.into_iter().map(|op| PartitionOp::Site { bucket: BUCKET, op: Box::new(op) });
    let of_partitions = of_partitions.chain([settings, delete]).map(|op| Request::Partition {
        group: GroupId(5),
        op,
        from: ReadFrom::NewestLog,
    });
    let change = SettingsChange::Sharing(FeatureChange::Sites(sites));
    of_partitions
        .chain([Request::Root(RootOp::BeginSettings { name: "photos".to_owned(), id: BUCKET, change })])
        .collect()
}

pub(super) fn answers() -> Vec<Answer> {
    vec![
        Ok(Reply::Entries { entries: vec![(1 << 62, 9)], more: true }),
        Ok(Reply::Removal(REMOVED)),
        Ok(Reply::KeyDigests { keys: vec![(key(), 1 << 63)], more: true }),
        Ok(Reply::Backlog(Box::new(SiteBacklog { changes: 1, bytes: 2, oldest_ms: 3, why: key() }))),
        Ok(Reply::Lacking(vec![1, 10_000])),
    ]
}
