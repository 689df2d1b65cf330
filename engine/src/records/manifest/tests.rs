use super::*;
use crate::api::{
    BucketLock, DefaultEncryption, DefaultRetention, DocumentId, Retention, RetentionMode, RetentionPeriod,
};

fn example() -> Manifest {
    Manifest {
        object: ObjectId::from_random([7; 16]),
        order: 12,
        is_null: true,
        is_being_renamed: true,
        size: 70_000_000,
        etag: ETag { digest: [0xab; 16], kind: ETagKind::Parts(2) },
        modified_unix_ms: 1_700_000_000_123,
        headers: vec![("content-type".into(), "text/plain".into()), ("x-amz-meta-ü".into(), String::new())],
        lock: ObjectLock {
            retention: Some(Retention { mode: RetentionMode::Compliance, until_unix_ms: 77 }),
            legal_hold: Some(false),
        },
        encryption: Some(SealedKey {
            scheme: EncryptionScheme::Customer { key_md5: [4; 16] },
            sealed: vec![5; 68],
        }),
        checksum: Some(Checksum {
            algorithm: ChecksumAlgorithm::Crc64Nvme,
            kind: ChecksumKind::FullObject,
            value: vec![1, 2, 3, 4, 5, 6, 7, 8],
        }),
        part_checksums: (0..16).collect(),
        body: Body::of_parts(
            (1..=2)
                .map(|number| Part {
                    object: ObjectId::from_random([number as u8; 16]),
                    number,
                    size: 35_000_000,
                    encrypted_as: (number == 2).then_some(ObjectId::from_random([9; 16])),
                    uncompressed_len: (number == 2).then_some(90_000_000),
                    joined_sizes: Vec::new(),
                    placement: Placement {
                        partition: 3,
                        generation: 70_000,
                        k: 2,
                        m: 2,
                        narrowed_by: if number == 1 { 6 } else { 0 },
                        block_bytes: 262_144,
                        disks: vec![3, 0, 1, 2],
                        missing: 0b100,
                    },
                })
                .map(BodyPart::Own)
                .collect(),
        ),
        former_part: FormerPart::default(),
        sharing: Default::default(),
    }
}

fn example_part(at: usize) -> Part {
    example().own_parts().nth(at).unwrap().clone()
}

#[test]
fn a_manifest_survives_encoding() {
    let manifest = example();
    assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest.clone()));
    assert_eq!(manifest.uploaded_parts().len(), 2);
    assert_eq!(manifest.etag.text(), "abababababababababababababababab-2");
}

#[test]
fn the_list_of_parts_is_built_once_and_only_if_it_is_used() {
    let manifest = Arc::new(example());
    let info = ObjectInfo { parts: manifest.lazy_parts(), ..manifest.info(Versioning::Off) };
    let copy = info.clone();
    // The function that builds the list holds the manifest until it has run.
    assert_eq!(Arc::strong_count(&manifest), 2);
    assert_eq!(info.parts.to_vec(), manifest.uploaded_parts());
    assert_eq!(Arc::strong_count(&manifest), 1);
    assert_eq!(copy.parts.as_ptr(), info.parts.as_ptr());
}

#[test]
fn a_listing_reads_only_the_headers_that_it_shows() {
    let manifest = example();
    let record = manifest.encode();
    for (at, wanted) in ["content-type", "x-amz-meta-ü"].into_iter().enumerate() {
        let read = ManifestSummary::decode_with_headers(&record, |name| name == wanted.as_bytes());
        let (summary, headers) = read.unwrap();
        assert_eq!(
            (summary, headers),
            (ManifestSummary::decode(&record).unwrap(), vec![manifest.headers[at].clone()])
        );
    }
}

/// The largest manifest has 10,000 parts on 32 disks. Each part is encrypted and compressed, and has a
/// SHA-512 checksum.
#[test]
fn the_largest_manifest_can_be_stored() {
    let Part { placement, .. } = example_part(1);
    let placement = Placement { k: 16, m: 16, disks: (0..32).collect(), ..placement };
    let part = |number| BodyPart::Own(Part { number, placement: placement.clone(), ..example_part(1) });
    let whole = Manifest {
        checksum: Some(Checksum {
            algorithm: ChecksumAlgorithm::Sha512,
            kind: ChecksumKind::Composite,
            value: vec![1; 64],
        }),
        part_checksums: vec![2; 64 * 10_000],
        body: Body::of_parts((1..=10_000).map(part).collect()),
        ..example()
    };
    let encoded = whole.encode();
    assert!(encoded.len() <= buckets_index::VALUE_BYTES_MAX, "{} bytes", encoded.len());
    assert_eq!(Manifest::decode(&encoded), Ok(Manifest { part_checksums: Vec::new(), ..whole }));
}

#[test]
fn the_directory_of_a_pack_survives_encoding() {
    let entry = |key: &str, offset| PackEntry {
        bucket: BucketId::from_random([1; 16]),
        key: key.into(),
        version: ObjectId::from_random([2; 16]),
        offset,
        len: 9,
    };
    let entries = [entry("", 0), entry("a/ü", u32::MAX)];
    let record = PackEntry::encode_all(&entries);
    assert_eq!(PackEntry::decode_all(&record), Ok(entries.to_vec()));
    let of_entries: usize = entries.iter().map(|entry| PackEntry::bytes(&entry.key)).sum();
    assert_eq!(record.len(), PackEntry::encode_all(&[]).len() + of_entries);
    let packed = Manifest {
        body: Body::Packed(PackedAt { pack: ObjectId::from_random([3; 16]), offset: 5 }),
        part_checksums: Vec::new(),
        ..example()
    };
    assert_eq!(Manifest::decode(&packed.encode()), Ok(packed));
}

#[test]
fn the_record_of_an_inline_body_that_moves_to_a_pack_stays_the_same_otherwise() {
    let to = PackedAt { pack: ObjectId::from_random([3; 16]), offset: 5 };
    let inline = Manifest {
        is_being_renamed: false,
        size: 9,
        encryption: None,
        part_checksums: Vec::new(),
        body: Body::Inline,
        ..example()
    };
    let bucket = BucketId::from_random([1; 16]);
    let copied = PackEntry { bucket, key: "k".into(), version: inline.object, offset: 5, len: 9 };
    let moved = |manifest: &Manifest| Manifest::move_inline_body(&manifest.encode(), &copied, to);
    let packed = Manifest { body: Body::Packed(to), ..inline.clone() };
    assert_eq!(moved(&inline), Some((12.into(), packed.encode())));
    let others = [
        Manifest { object: ObjectId::from_random([2; 16]), ..inline.clone() },
        Manifest { is_being_renamed: true, ..inline.clone() },
        Manifest { size: 10, ..inline },
        packed,
    ];
    assert!(others.iter().all(|other| moved(other).is_none()));
}

/// Returns the manifest of a multipart upload with a single part, which is compressed and encrypted.
fn small_upload(size: u64) -> Manifest {
    let part = Part { size: 3016, uncompressed_len: Some(size), ..example_part(1) };
    let etag = ETag { kind: ETagKind::Parts(1), ..example().etag };
    Manifest { size, etag, part_checksums: Vec::new(), body: Body::of_part(part), ..example() }
}

#[test]
fn a_body_keeps_its_compression_and_its_key_wherever_it_moves() {
    let mut manifest = small_upload(200_000);
    assert!(manifest.is_to_be_packed());
    let former =
        FormerPart { compressed_len: Some(3000), encrypted_as: manifest.only_part().unwrap().encrypted_as };
    let check = |manifest: &Manifest| {
        assert_eq!((manifest.former_part, manifest.small_len()), (former, 3016));
        assert_eq!(Manifest::decode(&manifest.encode()).as_ref(), Ok(manifest));
    };
    for offset in 0..2 {
        manifest.move_to_pack(PackedAt { pack: ObjectId::from_random([3; 16]), offset });
        check(&manifest);
        manifest.body = Body::Inline;
        check(&manifest);
    }
}

#[test]
fn a_body_keeps_the_checksum_of_its_part_wherever_it_moves() {
    let algorithm = ChecksumAlgorithm::Sha256;
    let kind = ChecksumKind::Composite;
    let mut manifest = Manifest {
        is_being_renamed: false,
        checksum: Some(Checksum { algorithm, kind, value: vec![1; 32] }),
        part_checksums: vec![2; 32],
        ..small_upload(200_000)
    };
    assert!(manifest.is_to_be_packed());
    let to = PackedAt { pack: ObjectId::from_random([3; 16]), offset: 5 };
    manifest.move_to_pack(to);
    let inline = Manifest { body: Body::Inline, ..manifest.clone() };
    for moved in [&manifest, &inline] {
        assert_eq!(Manifest::decode(&moved.encode()).as_ref(), Ok(moved));
        let part = StoredPart { number: 1, size: 200_000, checksum: Some(vec![2; 32]) };
        assert_eq!(moved.uploaded_parts(), [part]);
    }
    assert_eq!(v1::move_inline_body(&inline.encode(), to).unwrap().1, manifest.encode());
}

#[test]
fn a_long_body_is_not_packed_however_well_it_is_compressed() {
    assert!(small_upload(PACKED_BYTES_MAX).is_to_be_packed());
    assert!(!small_upload(PACKED_BYTES_MAX + 1).is_to_be_packed());
}

#[test]
fn a_joined_part_is_shown_as_its_former_parts_and_is_not_packed() {
    let joined = |joined_sizes| {
        let part = Part { size: 300, joined_sizes, ..example_part(0) };
        let body = Body::of_part(part);
        Manifest { size: 300, encryption: None, part_checksums: Vec::new(), body, ..example() }
    };
    let manifest = joined(vec![100, 200]);
    assert_eq!(Manifest::decode(&manifest.encode()).as_ref(), Ok(&manifest));
    assert!(manifest.encode().windows(10).any(|bytes| bytes == [2, 0, 100, 0, 0, 0, 200, 0, 0, 0]));
    let shown = [(1, 100), (2, 200)].map(|(number, size)| StoredPart { number, size, checksum: None });
    assert_eq!(manifest.uploaded_parts(), shown);
    assert!(!manifest.is_to_be_packed() && joined(Vec::new()).is_to_be_packed());
    for wrong in [vec![300], vec![100, 199]] {
        assert!(Manifest::decode(&joined(wrong).encode()).is_err());
    }
}

#[test]
fn every_truncation_and_extension_is_refused() {
    let record = example().encode();
    for len in 0..record.len() {
        assert!(Manifest::decode(&record[..len]).is_err(), "{len} of {}", record.len());
    }
    let mut longer = record.to_vec();
    longer.push(0);
    assert!(Manifest::decode(&longer).is_err());
}

#[test]
fn a_gap_is_stored_as_a_part_of_size_zero_and_has_no_chunks() {
    let gap = BodyPart::Gap(Gap { object: ObjectId::from_bytes([7; 16]), number: 2, len: 20 });
    let garbage = GarbageRecord { parts: vec![gap], version: None, kept: None };
    let part = [&[7; 16][..], &[2, 0], &[0; 8], &[2], &20u64.to_le_bytes()].concat();
    let placement = |partition| [partition, 0, 0, 0, 0, 0, 1, 0, 0, 16, 0, 0, 1, 0, 0, 0, 0];
    let record = |partition| [&[1, 1, 0], &part[..], &placement(partition), &[0]].concat();
    assert_eq!(garbage.encode(), record(0));
    // Older releases store the record's partition in the placement of a gap. Such records must still decode.
    assert_eq!(GarbageRecord::decode(&record(5)), Ok(garbage));
}

#[test]
fn parts_with_impossible_lengths_are_refused() {
    let decoded = |change: fn(&mut Part)| {
        let mut manifest = example();
        change(manifest.parts_mut()[1].own_mut().unwrap());
        Manifest::decode(&manifest.encode())
    };
    // The last encrypted package must contain at least one byte in addition to its 16-byte tag.
    assert!(decoded(|part| part.size = 17).is_ok() && decoded(|part| part.size = 65_552).is_ok());
    assert!(decoded(|part| part.size = 16).is_err() && decoded(|part| part.size = 65_553).is_err());
    // 33 chunks are more than the bit mask of missing chunks can describe.
    assert!(decoded(|part| (part.placement.k, part.placement.disks) = (31, vec![0; 33])).is_err());
}

#[test]
fn every_kind_of_kms_encryption_survives_encoding() {
    for (bucket_key, has_two_layers) in [(false, false), (true, false), (false, true)] {
        let key_id = "k".to_owned();
        let context = "{}".to_owned();
        let scheme = EncryptionScheme::Kms { key_id, context, bucket_key, has_two_layers };
        let encryption = Some(SealedKey { scheme, sealed: vec![5; 128] });
        let manifest = Manifest { encryption, ..example() };
        assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
    }
}

#[test]
fn the_other_records_survive_encoding() {
    let upload = UploadRecord {
        initiated_unix_ms: 5,
        begun_clock_ms: 6,
        headers: vec![("a".into(), "b".into())],
        lock: ObjectLock { retention: None, legal_hold: Some(true) },
        encryption: Some(SealedKey { scheme: EncryptionScheme::S3, sealed: vec![5; 68] }),
        has_late_key: false,
        checksum: Some((ChecksumAlgorithm::Sha256, ChecksumKind::Composite)),
        initiator: "i".into(),
    };
    assert_eq!(UploadRecord::decode(&upload.encode()), Ok(upload));
    for kind in [ETagKind::Md5, ETagKind::Crc64Nvme] {
        let part = example().parts()[0].clone();
        let etag = ETag { digest: [9; 16], kind };
        let part = PartRecord { etag, modified_unix_ms: 6, checksum: None, part };
        assert_eq!(PartRecord::decode(&part.encode()), Ok(part));
    }
    let owner = ChunkOwner {
        bucket: BucketId::from_random([1; 16]),
        key: "a/b".into(),
        version: ObjectId::from_random([4; 16]),
        upload: Some((UploadId::from_random([2; 16]), 77)),
    };
    assert_eq!(ChunkOwner::decode(&owner.encode()), Ok(owner.clone()));
    for kept in [None, Some(owner.clone())] {
        let version = kept.as_ref().map(|_| example().object);
        let garbage = GarbageRecord { parts: example().parts().to_vec(), version, kept };
        assert_eq!(GarbageRecord::decode(&garbage.encode()), Ok(garbage));
    }
    let work = RepairWork { lost_chunks: 2, bytes: 70_000 };
    let repair = |unrepairable| RepairRecord {
        owner: owner.clone(),
        bad_chunks: 6,
        is_damaged: true,
        unrepairable,
        work,
    };
    for unrepairable in [0, 2] {
        assert_eq!(RepairRecord::decode(&repair(unrepairable).encode()), Ok(repair(unrepairable)));
    }
    // With `unrepairable` at 0, the record has the length that earlier releases wrote, so they can still read
    // it.
    assert_eq!(repair(0).encode().len(), 1 + 4 + 1 + 1 + 8 + owner.encode().len() - 1);
    let renamed = Manifest { body: Body::Renamed(Box::new(owner)), part_checksums: Vec::new(), ..example() };
    assert_eq!(Manifest::decode(&renamed.encode()), Ok(renamed));
    let [principal, address, request_id] = ["user/ü", "10.0.0.1", "R1"].map(str::to_owned);
    for requester in
        [None, Some(Box::new(Requester { principal, address, request_id, is_replication: true }))]
    {
        let rename = RenameRecord {
            id: [6; 16],
            from: "a".into(),
            to: "b/ü".into(),
            object: ObjectId::from_random([7; 16]),
            is_copied: requester.is_none(),
            requester,
        };
        assert_eq!(RenameRecord::decode(&rename.encode()), Ok(rename));
    }
    for period in [None, Some(RetentionPeriod::Days(3)), Some(RetentionPeriod::Years(u32::MAX))] {
        let default = period.map(|period| DefaultRetention { mode: RetentionMode::Governance, period });
        for lock in [None, Some(BucketLock { default })] {
            let encryption = period.map(|_| DefaultEncryption {
                kms_key_id: lock.as_ref().map(|_| "k".into()),
                bucket_key: true,
                has_two_layers: lock.is_none(),
            });
            let lifecycle = period.map(|_| DocumentId(u64::MAX - 1));
            let settings = BucketSettings {
                versioning: Versioning::Suspended,
                lock,
                encryption,
                lifecycle,
                notification: lifecycle,
                feed: period.map(|_| 8),
                sharing: None,
            };
            let state = BucketState { sealed_by: Some(3), settings_number: 4, settings };
            assert_eq!(BucketState::decode(&state.encode()), Ok(state));
        }
    }
    let marker = Manifest::delete_marker(ObjectId::from_random([3; 16]), 9);
    assert_eq!(Manifest::decode(&marker.encode()), Ok(marker));
}
