//! Entry points for fuzzing (feature `fuzz`): each accepts any bytes and panics if an invariant is violated.

use crate::api::{
    AccountId, BucketDocument, BucketInfo, BucketSettings, Checksum, ChecksumAlgorithm, ChecksumKind,
    DocumentId, ETag, ETagKind, ObjectLock, Retention, RetentionMode, Versioning,
};
use crate::net::wire;
use crate::object::sites::SiteVersion;
use crate::records::manifest::{
    Body, ChunkOwner, FormerPart, GarbageRecord, Manifest, ManifestSummary, Part, PartRecord, Placement,
    UploadRecord,
};
use crate::records::root_state::records::{BucketRecord, encode_bucket};
use buckets_env::AlignedBuf;
use buckets_peer::Message;
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use bytes::Bytes;
use std::sync::Arc;

/// Decodes every kind of persistent partition record, and checks that each decoded record survives a round
/// trip through its encoding.
pub fn manifests(data: &[u8]) {
    if let Ok(manifest) = Manifest::decode(data) {
        assert_eq!(Manifest::decode(&manifest.encode()).as_ref(), Ok(&manifest));
        assert!(ManifestSummary::decode(data).is_ok());
        let listed = ManifestSummary::decode_with_headers(data, |_| true);
        assert_eq!(listed.map(|(_, headers)| headers).as_ref(), Ok(&manifest.headers));
        // These functions do arithmetic on the manifest's lengths, which must not panic.
        manifest.info(Versioning::Off);
        manifest.uploaded_parts();
    }
    if let Ok(upload) = UploadRecord::decode(data) {
        assert_eq!(UploadRecord::decode(&upload.encode()).as_ref(), Ok(&upload));
    }
    if let Ok(part) = PartRecord::decode(data) {
        assert_eq!(PartRecord::decode(&part.encode()).as_ref(), Ok(&part));
    }
    if let Ok(garbage) = GarbageRecord::decode(data) {
        assert_eq!(GarbageRecord::decode(&garbage.encode()).as_ref(), Ok(&garbage));
    }
    if let Ok(owner) = ChunkOwner::decode(data) {
        assert_eq!(ChunkOwner::decode(&owner.encode()).as_ref(), Ok(&owner));
    }
}

/// Valid records as seeds for mutations.
pub fn manifest_seeds() -> Vec<Vec<u8>> {
    let part = |number: u16| Part {
        object: ObjectId::from_random([number as u8; 16]),
        number,
        size: 35_000_000,
        encrypted_as: None,
        uncompressed_len: (number == 2).then_some(90_000_000),
        joined_sizes: if number == 2 { Vec::new() } else { vec![5_000_000, 30_000_000] },
        placement: Placement {
            partition: 3,
            generation: 8,
            k: 2,
            m: 2,
            narrowed_by: u8::from(number == 2),
            block_bytes: 262_144,
            disks: vec![3, 0, 1, 2],
            missing: 0b100,
        },
    };
    let manifest = Manifest {
        object: ObjectId::from_random([7; 16]),
        order: 3,
        is_null: false,
        is_being_renamed: true,
        size: 70_000_000,
        etag: ETag { digest: [0xab; 16], kind: ETagKind::Parts(2) },
        modified_unix_ms: 1_700_000_000_123,
        headers: vec![("content-type".into(), "text/plain".into()), ("x-amz-meta-ü".into(), String::new())],
        lock: ObjectLock {
            retention: Some(Retention { mode: RetentionMode::Compliance, until_unix_ms: 77 }),
            legal_hold: Some(true),
        },
        encryption: None,
        checksum: Some(Checksum {
            algorithm: ChecksumAlgorithm::Crc64Nvme,
            kind: ChecksumKind::FullObject,
            value: vec![1, 2, 3, 4, 5, 6, 7, 8],
        }),
        part_checksums: (0..16).collect(),
        body: Body::of_parts(vec![part(1).into(), part(2).into()]),
        former_part: FormerPart::default(),
        sharing: Default::default(),
    };
    let inline = Manifest {
        size: 3,
        checksum: None,
        part_checksums: Vec::new(),
        body: Body::Inline,
        ..manifest.clone()
    };
    let upload = UploadRecord {
        initiated_unix_ms: 5,
        begun_clock_ms: 6,
        headers: vec![("a".into(), "b".into())],
        lock: ObjectLock::default(),
        encryption: None,
        has_late_key: false,
        checksum: Some((ChecksumAlgorithm::Sha256, ChecksumKind::Composite)),
        initiator: "i".into(),
    };
    let etag = ETag { digest: [9; 16], kind: ETagKind::Crc64Nvme };
    let record = PartRecord { etag, modified_unix_ms: 6, checksum: None, part: part(3).into() };
    let owner = ChunkOwner {
        bucket: BucketId::from_random([1; 16]),
        key: "a/b".into(),
        version: ObjectId::from_random([4; 16]),
        upload: Some((UploadId::from_random([2; 16]), 77)),
    };
    let garbage = GarbageRecord {
        parts: vec![part(4).into(), part(5).into()],
        version: Some(owner.version),
        kept: Some(owner.clone()),
    };
    let encoded = [
        manifest.encode(),
        inline.encode(),
        upload.encode(),
        record.encode(),
        garbage.encode(),
        owner.encode(),
    ];
    encoded.iter().map(|record| record.to_vec()).collect()
}

/// Returns valid encoded versions, in the format that sites exchange and backups store, as fuzzing seeds.
pub fn site_version_seeds() -> Vec<Vec<u8>> {
    let manifests = manifest_seeds().into_iter().filter_map(|record| Manifest::decode(&record).ok());
    manifests
        .filter_map(|manifest| Some(SiteVersion::from_manifest(&manifest).ok()?.encode().to_vec()))
        .collect()
}

/// Decodes messages between nodes, and checks that each decoded message survives a round trip through its
/// encoding. The first byte of `data`, called the shape, determines the number and size of the payload
/// buffers. The rest is the message head.
pub fn wire(data: &[u8]) {
    let Some((shape, head)) = data.split_first() else { return };
    let payload =
        (0..shape % 4).map(|_| AlignedBuf::zeroed(usize::from(shape / 4) * 1024).freeze()).collect();
    let message = Message { head: Bytes::copy_from_slice(head), payload };
    if let Ok(request) = wire::decode_request(message.clone()) {
        let encoded = wire::encode_request(&request);
        let again = wire::decode_request(encoded.clone()).map(|request| wire::encode_request(&request).head);
        assert_eq!(again, Ok(encoded.head));
    }
    if let Ok(answer) = wire::decode_answer(message.clone()) {
        let encoded = wire::encode_answer(&answer);
        let again = wire::decode_answer(encoded.clone()).map(|answer| wire::encode_answer(&answer).head);
        assert_eq!(again, Ok(encoded.head));
    }
    if let Ok(notice) = wire::decode_notice(message) {
        let encoded = wire::encode_notice(&notice);
        let again = wire::decode_notice(encoded.clone()).map(|notice| wire::encode_notice(&notice).head);
        assert_eq!(again, Ok(encoded.head));
    }
}

/// Returns message heads of all kinds as fuzzing seeds. Some of them have a payload.
pub fn wire_seeds() -> Vec<Vec<u8>> {
    let [manifest, _, upload, part, garbage, owner] =
        <[Vec<u8>; 6]>::try_from(manifest_seeds()).unwrap_or_else(|_| unreachable!("six records"));
    let id = [5_u8; 16];
    let of_len = |bytes: &[u8]| [&(bytes.len() as u32).to_le_bytes(), bytes].concat();
    let key = of_len(b"a/key");
    let chunk = [&7_u16.to_le_bytes()[..], &id, &[3]].concat();
    let info = BucketInfo {
        id: BucketId::from_bytes(id),
        name: "a/key".into(),
        created_unix_ms: 4,
        location: "here".into(),
        owner: AccountId::DEFAULT,
        settings: BucketSettings::default(),
        documents: vec![(BucketDocument::Policy, DocumentId(7))],
    };
    let bucket = encode_bucket(&BucketRecord { info: Arc::new(info), deleting: Some(3), changing: None });
    let group = 9_u32.to_le_bytes();
    let number = |number: u64| number.to_le_bytes().to_vec();
    // A seed consists of the shape byte, which selects the number and size of the payload buffers, then the
    // wire version, the message kind, and the variant with its fields.
    let seed = |shape: u8, kind: u8, parts: &[&[u8]]| [&[shape, 1, kind], &parts.concat()[..]].concat();
    let raft = [
        &[1, 1][..],
        &9_u32.to_le_bytes(),
        &[1; 16],
        &[2; 16],
        // A Raft append message with one entry, which follows the log's first entry.
        &[1, 0],
        &[1_u64, 1, 0, 0, 0, 0, 0].map(u64::to_le_bytes).concat(),
        &[0, 0],
        &1_u32.to_le_bytes(),
        &[0],
        &number(1),
        &number(1),
        &of_len(b"entry"),
    ]
    .concat();
    vec![
        // Shape 33 gives the message one payload buffer of 8192 bytes.
        seed(33, 1, &[&[1], &chunk, &[1, 0, 0, 0], &[0, 16, 0, 0], &number(8192), &[1], &of_len(&owner)]),
        seed(0, 1, &[&[3], &chunk, &[1, 0, 0, 0], &[2, 0, 0, 0]]),
        seed(0, 1, &[&[6], &group, &[2], &id, &key, &of_len(&manifest), &[1], &of_len(b"body"), &[1], &[0]]),
        seed(0, 1, &[&[6], &group, &[5], &id, &key, &id, &of_len(&upload), &[0]]),
        seed(0, 1, &[&[6], &group, &[7], &id, &key, &id, &of_len(&part), &[0]]),
        seed(0, 1, &[&[6], &group, &[15], &of_len(&garbage), &[0]]),
        seed(0, 1, &[&[7, 1], &id, &key, &key, &number(4)]),
        seed(0, 1, &[&[8], &number(4), &[1, 0, 0, 0], &key, &of_len(&bucket), &[0; 4], &[0]]),
        seed(0, 2, &[&[0, 4], &of_len(&manifest), &[0]]),
        // Shape 18 gives the message two payload buffers of 4096 bytes.
        seed(18, 2, &[&[0, 3], &[2, 0, 0, 0], &[0, 16, 0, 0], &[0, 16, 0, 0]]),
        seed(0, 2, &[&[0, 6], &[1, 0, 0, 0], &[2], &key, &[1]]),
        seed(0, 2, &[&[1, 9, 17, 17, 19], &key]),
        seed(0, 3, &[&[1], &raft]),
        seed(0, 3, &[&[2], &[1, 0, 0, 0], &[2, 0], &number(3)]),
    ]
}
