//! Tests of the messages about storage classes and remote stores, and of the records that
//! they carry.

use super::{BUCKET, OBJECT, SETTINGS, key, manifest, owner};
use crate::api::{
    BucketFeatures, BucketRemote, BucketSettings, Created, FeatureChange, Gateway, MigrationSource,
    ObjectError, RemoteId, RemoteVersion, SettingsChange, WriteCondition,
};
use crate::net::message::{Answer, PartitionOp, ReadFrom, Refusal, Request, RootOp};
use crate::records::manifest::{
    Body, Borrowed, ChunkOwner, Extent, Loan, Manifest, ManifestExtensions, RemoteForm,
};
use crate::records::packages;
use buckets_ring::coding::Coding;
use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::plan::Change as TopologyChange;
use std::sync::Arc;

const REMOTE: RemoteId = RemoteId(1 << 50);
const GATEWAY: BucketRemote =
    BucketRemote::Gateway(Gateway { remote: REMOTE, cache_bytes: 1 << 40, cache_seconds: 60 });
const ORIGIN: BucketRemote =
    BucketRemote::Origin(MigrationSource { remote: REMOTE, mirrors: true, has_all_keys: false });

fn manifests() -> [Manifest; 3] {
    let transformed =
        Extent { size: packages::stored_len(50), encrypted_as: Some(OBJECT), uncompressed_len: Some(900) };
    let native = RemoteForm::Native {
        key: key(),
        version: Some("v".to_owned()),
        token: "t".to_owned(),
        has_md5: true,
    };
    let lender = ChunkOwner::numbered(BucketId::CLASS_PARTS, 1 << 60, OBJECT);
    let warm = Manifest {
        size: 30,
        part_checksums: Vec::new(),
        body: Body::of_part(Borrowed {
            loan: OBJECT,
            number: 1,
            len: 30,
            lender,
            offset: 9,
            shown_sizes: Vec::new(),
        }),
        sharing: ManifestExtensions { warm_until_unix_ms: 1 << 40, ..ManifestExtensions::default() },
        ..manifest()
    };
    let in_tier =
        Manifest::of_remote(OBJECT, RemoteForm::Encrypted([7; 32]), vec![Extent::plain(3), transformed]);
    [in_tier, Manifest::of_remote(OBJECT, native, vec![Extent::plain(1 << 32)]), warm]
}

pub(super) fn requests() -> Vec<Request> {
    let listed =
        vec![RemoteVersion { id: Some("v".to_owned()), is_delete_marker: true, modified_unix_ms: 1 << 40 }];
    let of_versions = [
        PartitionOp::Relocate { owner: owner(), queue: Some(REMOTE), due_unix_ms: 5 },
        PartitionOp::KeepWarm { owner: owner(), until_unix_ms: 1 << 40 },
        PartitionOp::TakeOver { bucket: BUCKET, key: key(), listed },
        PartitionOp::MirrorAgain { bucket: BUCKET, key: key() },
        PartitionOp::Put {
            bucket: BUCKET,
            key: key(),
            manifest: Box::new(manifest()),
            inline: None,
            condition: WriteCondition::ExtendsAt(OBJECT, 1 << 40),
            created_by: Created::Put,
            requester: None,
        },
    ];
    let loan = || Loan { range: 0..1, borrower: None };
    let with_manifests = manifests().map(|manifest| PartitionOp::LendNew {
        lender: owner(),
        manifest: Box::new(manifest),
        id: OBJECT,
        loan: loan(),
    });
    let with_settings = [GATEWAY, ORIGIN].map(|remote| {
        let sharing = Some(Arc::new(BucketFeatures { remote: Some(remote), ..BucketFeatures::default() }));
        PartitionOp::BeginCut { bucket: BUCKET, number: 5, settings: BucketSettings { sharing, ..SETTINGS } }
    });
    let change = SettingsChange::Sharing(FeatureChange::Remote { from: Some(GATEWAY), to: Some(ORIGIN) });
    let of_root = [
        RootOp::BeginSettings { name: "photos".to_owned(), id: BUCKET, change },
        RootOp::ChangeTopology(Box::new(TopologyChange::AddClassSet {
            disks: Vec::new(),
            class: "HDD".to_owned(),
            coding: Coding::new(12, 4),
        })),
    ];
    let of_partitions = of_versions.into_iter().chain(with_manifests).chain(with_settings);
    let of_partitions =
        of_partitions.map(|op| Request::Partition { group: GroupId(5), op, from: ReadFrom::NewestLog });
    of_partitions.chain(of_root.map(Request::Root)).collect()
}

pub(super) fn answers() -> Vec<Answer> {
    vec![Err(Refusal::Object(ObjectError::Unsupported(key())))]
}
