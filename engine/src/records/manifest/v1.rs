//! Version 1 of the record format. Integers are little-endian, and strings are length-prefixed. See
//! `docs/formats/records.md`.

mod bucket_features;
mod extensions;
mod loans;
mod remote;

pub(super) use loans::{encode_loan, loan};

use super::{
    Body, BodyPart, BucketState, ChunkOwner, ETag, ETagKind, FormerPart, Gap, GarbageRecord, Manifest,
    ManifestExtensions, ManifestSummary, PackEntry, PackedAt, Part, PartRecord, Placement, RenameRecord,
    RepairRecord, RepairWork, SealedKey, UploadRecord,
};
use crate::api::{
    BucketLock, BucketSettings, Checksum, ChecksumAlgorithm, ChecksumKind, DefaultEncryption,
    DefaultRetention, DocumentId, EncryptionScheme, ObjectHeaders, ObjectLock, Requester, Retention,
    RetentionMode, RetentionPeriod, Versioning,
};
use crate::records::packages;
use buckets_fields::{BadField, Fields, PutFields};
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use bytes::{BufMut, Bytes, BytesMut};

pub(super) const VERSION: u8 = 1;

const BODY_INLINE: u8 = 0;
const BODY_CHUNKED: u8 = 1;
const BODY_DELETED: u8 = 2;
const BODY_PACKED: u8 = 3;
const BODY_RENAMED: u8 = 4;
const BODY_REMOTE: u8 = 5;

/// Manifest flag: the record contains the `compressed_len` of its [`FormerPart`]. `HAS_ENCRYPTED_AS` marks
/// the presence of `encrypted_as` in the same way.
const HAS_COMPRESSED_LEN: u8 = 1 << 2;
const HAS_ENCRYPTED_AS: u8 = 1 << 3;
/// Manifest flag: the body is inline or in a pack, and the record contains the checksum of the single part in
/// which the body was uploaded.
const HAS_PART_CHECKSUM: u8 = 1 << 4;
/// Manifest flag: the record contains the snapshot epoch of its [`ManifestExtensions`]. `HAS_EXTENSIONS`
/// covers the extension fields that have no flag of their own.
const HAS_EPOCH: u8 = 1 << 5;
const HAS_EXTENSIONS: u8 = 1 << 6;
/// Manifest flag: the record contains [`ManifestExtensions::warm_until_unix_ms`].
const HAS_RESTORE_EXPIRY: u8 = 1 << 7;
/// Part flag: the record contains the length of a compressed part before compression, or the length of a gap.
const HAS_PLAIN_LEN: u8 = 1 << 1;
/// The value of the flags byte that marks a part as borrowed.
const BORROWED: u8 = 1 << 4;

/// Marks a CRC64 ETag. It is stored in the field for the number of parts, which never exceeds 10,000.
const ETAG_OF_CRC64: u16 = u16::MAX;

pub(super) fn encode_manifest(manifest: &Manifest) -> Bytes {
    let mut out = BytesMut::with_capacity(256);
    out.put_u8(VERSION);
    out.put_slice(manifest.object.as_bytes());
    out.put_u64_le(manifest.order);
    let FormerPart { compressed_len, encrypted_as } = manifest.former_part;
    let part_checksum = if matches!(manifest.body, Body::Inline | Body::Packed(_)) {
        manifest.only_part_checksum()
    } else {
        None
    };
    let former = compressed_len.map_or(0, |_| HAS_COMPRESSED_LEN)
        | encrypted_as.map_or(0, |_| HAS_ENCRYPTED_AS)
        | part_checksum.map_or(0, |_| HAS_PART_CHECKSUM)
        | if manifest.sharing.epoch > 0 { HAS_EPOCH } else { 0 }
        | if extensions::has_more_than_epoch(&manifest.sharing) { HAS_EXTENSIONS } else { 0 }
        | if manifest.sharing.warm_until_unix_ms > 0 { HAS_RESTORE_EXPIRY } else { 0 };
    out.put_u8(u8::from(manifest.is_null) | u8::from(manifest.is_being_renamed) << 1 | former);
    out.put_u8(match &manifest.body {
        Body::Inline => BODY_INLINE,
        Body::Chunked(_) => BODY_CHUNKED,
        Body::Deleted => BODY_DELETED,
        Body::Packed(_) => BODY_PACKED,
        Body::Renamed(_) => BODY_RENAMED,
        Body::Remote(_) => BODY_REMOTE,
    });
    out.put_u64_le(manifest.size);
    put_etag(&mut out, &manifest.etag);
    out.put_u64_le(manifest.modified_unix_ms);
    put_checksum(&mut out, manifest.checksum.as_ref());
    if former & HAS_EPOCH != 0 {
        out.put_u64_le(manifest.sharing.epoch);
    }
    put_headers(&mut out, &manifest.headers);
    put_lock(&mut out, &manifest.lock);
    put_sealed_key(&mut out, manifest.encryption.as_ref());
    if former & HAS_EXTENSIONS != 0 {
        extensions::put(&mut out, &manifest.sharing);
    }
    if former & HAS_RESTORE_EXPIRY != 0 {
        out.put_u64_le(manifest.sharing.warm_until_unix_ms);
    }
    compressed_len.iter().for_each(|len| out.put_u32_le(*len));
    encrypted_as.iter().for_each(|id| out.put_slice(id.as_bytes()));
    out.put_slice(part_checksum.unwrap_or_default());
    match &manifest.body {
        Body::Chunked(parts) => {
            put_parts(&mut out, &parts.all);
            // The length of the part checksums is not stored, because it follows from the checksum algorithm
            // and the number of parts. The checksums are omitted if they do not fit into the record, so that
            // they do not limit the number of parts. GetObjectAttributes then reports no part checksums.
            let fit = out.len() + 1 + manifest.part_checksums.len() <= buckets_index::VALUE_BYTES_MAX;
            out.put_bool(fit && !manifest.part_checksums.is_empty());
            if fit {
                out.put_slice(&manifest.part_checksums);
            }
        }
        Body::Packed(at) => put_packed_at(&mut out, *at),
        Body::Renamed(kept) => put_owner(&mut out, kept),
        Body::Remote(body) => remote::put_body(&mut out, body),
        Body::Inline | Body::Deleted => {}
    }
    out.freeze()
}

fn put_packed_at(out: &mut BytesMut, PackedAt { pack, offset }: PackedAt) {
    out.put_slice(pack.as_bytes());
    out.put_u32_le(offset);
}

/// The offset of the byte that stores the kind of body in a manifest record.
const BODY_AT: usize = 1 + 16 + 8 + 1;

/// Patches a manifest record so that it points to a pack instead of an inline body. Returns the record's
/// summary and the new record. Returns `None` if the body is not inline, or if the version is being renamed.
pub(super) fn move_inline_body(record: &[u8], to: PackedAt) -> Option<(ManifestSummary, Bytes)> {
    let mut fields = Fields::new(record);
    fields.expect("record version", VERSION).ok()?;
    let Head { summary, is_being_renamed, body, .. } = head(&mut fields).ok()?;
    if body != BODY_INLINE || is_being_renamed {
        return None;
    }
    // The pack position can simply be appended: the body's location is the last field of a record, and is
    // empty for an inline body.
    let mut moved = BytesMut::with_capacity(record.len() + 16 + 4);
    moved.put_slice(record);
    moved[BODY_AT] = BODY_PACKED;
    put_packed_at(&mut moved, to);
    Some((summary, moved.freeze()))
}

pub(super) fn summary(fields: &mut Fields<'_>) -> Result<ManifestSummary, BadField> {
    let Head { summary, .. } = head(fields)?;
    fields.take_rest();
    Ok(summary)
}

// Inlined so that fields that a listing does not need are not decoded, and the other fields are copied only
// once.
#[inline]
pub(super) fn summary_with_headers(
    fields: &mut Fields<'_>,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<(ManifestSummary, ObjectHeaders), BadField> {
    let Head { summary, .. } = head(fields)?;
    let mut headers = ObjectHeaders::new();
    for _ in 0..fields.u16()? {
        let mut header = *fields;
        let name = fields.bytes()?;
        let _value = fields.bytes()?;
        if is_wanted(name) {
            headers.push((header.text()?, header.text()?));
        }
    }
    fields.take_rest();
    Ok((summary, headers))
}

struct Head<'a> {
    /// The fields that a listing needs.
    summary: ManifestSummary,
    /// The value of the checksum, if there is one.
    checksum: &'a [u8],
    is_being_renamed: bool,
    flags: u8,
    /// The kind of the body.
    body: u8,
}

/// Length in bytes of the fixed-size manifest fields between the format version and the checksum algorithm.
const HEAD_BYTES: usize = 16 + 8 + 1 + 1 + 8 + (16 + 2) + 8;

// Inlining is forced, because the compiler otherwise emits a call, which slows down listings. See
// `summary_with_headers`.
#[inline(always)]
fn head<'a>(fields: &mut Fields<'a>) -> Result<Head<'a>, BadField> {
    // The fixed-size head is taken in one piece, so that the compiler can omit the bounds check of each
    // field. A listing decodes thousands of heads.
    let mut head = Fields::new(fields.take(HEAD_BYTES)?);
    let object = ObjectId::from_bytes(*head.take_array()?);
    let order = head.u64()?;
    let flags = head.u8()?;
    let is_null = flags & 1 != 0;
    let is_being_renamed = flags & 2 != 0;
    let body = head.u8()?;
    let is_delete_marker = body == BODY_DELETED;
    let size = head.u64()?;
    let etag = get_etag(&mut head)?;
    let modified_unix_ms = head.u64()?;
    let checksum = algorithm(fields)?;
    let value = fields.take(checksum.map_or(0, |(algorithm, _)| algorithm.value_bytes()))?;
    let epoch = if flags & HAS_EPOCH != 0 { fields.u64()? } else { 0 };
    let summary = ManifestSummary {
        object,
        order,
        is_null,
        is_delete_marker,
        size,
        etag,
        modified_unix_ms,
        checksum,
        epoch,
    };
    Ok(Head { summary, checksum: value, is_being_renamed, flags, body })
}

pub(super) fn manifest(fields: &mut Fields<'_>) -> Result<Manifest, BadField> {
    let Head { summary, checksum: value, is_being_renamed, flags, body } = head(fields)?;
    let ManifestSummary { object, order, is_null, size, etag, modified_unix_ms, checksum, epoch, .. } =
        summary;
    let checksum = checksum.map(|(algorithm, kind)| Checksum { algorithm, kind, value: value.to_vec() });
    let headers = headers(fields)?;
    let lock = lock(fields)?;
    let encryption = sealed_key(fields)?;
    let sharing =
        if flags & HAS_EXTENSIONS != 0 { extensions::get(fields)? } else { ManifestExtensions::default() };
    let warm_until_unix_ms = if flags & HAS_RESTORE_EXPIRY != 0 { fields.u64()? } else { 0 };
    let compressed_len = if flags & HAS_COMPRESSED_LEN != 0 { Some(fields.u32()?) } else { None };
    let encrypted_as =
        if flags & HAS_ENCRYPTED_AS != 0 { Some(ObjectId::from_bytes(fields.array()?)) } else { None };
    let mut part_checksums = match (&checksum, body) {
        _ if flags & HAS_PART_CHECKSUM == 0 => Vec::new(),
        (Some(whole), BODY_INLINE | BODY_PACKED) => fields.take(whole.algorithm.value_bytes())?.to_vec(),
        _ => return Err(BadField::Invalid("the checksum of a part")),
    };
    let body = match body {
        BODY_INLINE => Body::Inline,
        BODY_CHUNKED => {
            let parts = parts(fields)?;
            if fields.bool()? {
                let algorithm =
                    checksum.as_ref().ok_or(BadField::Invalid("the checksums of parts"))?.algorithm;
                let count: usize = parts
                    .iter()
                    .map(|part| part.borrowed().map_or(1, |part| part.shown_sizes.len().max(1)))
                    .sum();
                part_checksums = fields.take(algorithm.value_bytes() * count)?.to_vec();
            }
            Body::of_parts(parts)
        }
        BODY_DELETED => Body::Deleted,
        BODY_PACKED => {
            Body::Packed(PackedAt { pack: ObjectId::from_bytes(fields.array()?), offset: fields.u32()? })
        }
        BODY_RENAMED => Body::Renamed(Box::new(owner(fields)?)),
        BODY_REMOTE => Body::Remote(Box::new(remote::body(fields, size)?)),
        number => return Err(BadField::Unknown { what: "body", number }),
    };
    Ok(Manifest {
        object,
        order,
        is_null,
        is_being_renamed,
        size,
        etag,
        modified_unix_ms,
        headers,
        lock,
        encryption,
        checksum,
        part_checksums,
        body,
        former_part: FormerPart { compressed_len, encrypted_as },
        sharing: ManifestExtensions { epoch, warm_until_unix_ms, ..sharing },
    })
}

pub(super) fn encode_upload(upload: &UploadRecord) -> Bytes {
    let mut out = BytesMut::with_capacity(128);
    out.put_u8(VERSION);
    out.put_u64_le(upload.initiated_unix_ms);
    out.put_u64_le(upload.begun_clock_ms);
    put_headers(&mut out, &upload.headers);
    put_lock(&mut out, &upload.lock);
    put_sealed_key(&mut out, upload.encryption.as_ref());
    put_algorithm(&mut out, upload.checksum);
    out.put_text(&upload.initiator);
    if upload.has_late_key {
        out.put_u8(1);
    }
    out.freeze()
}

pub(super) fn upload(fields: &mut Fields<'_>) -> Result<UploadRecord, BadField> {
    let initiated_unix_ms = fields.u64()?;
    let begun_clock_ms = fields.u64()?;
    let headers = headers(fields)?;
    let lock = lock(fields)?;
    let encryption = sealed_key(fields)?;
    let checksum = algorithm(fields)?;
    let initiator = fields.text()?;
    let has_late_key = !fields.is_empty();
    if has_late_key {
        fields.expect("mark of a late key", 1)?;
    }
    Ok(UploadRecord {
        initiated_unix_ms,
        begun_clock_ms,
        headers,
        lock,
        encryption,
        has_late_key,
        checksum,
        initiator,
    })
}

pub(super) fn encode_part_record(record: &PartRecord) -> Bytes {
    let mut out = BytesMut::with_capacity(128);
    out.put_u8(VERSION);
    put_etag(&mut out, &record.etag);
    out.put_u64_le(record.modified_unix_ms);
    put_checksum(&mut out, record.checksum.as_ref());
    put_part(&mut out, &record.part, &mut None);
    out.freeze()
}

pub(super) fn part_record(fields: &mut Fields<'_>) -> Result<PartRecord, BadField> {
    Ok(PartRecord {
        etag: get_etag(fields)?,
        modified_unix_ms: fields.u64()?,
        checksum: checksum(fields)?,
        part: part(fields, &mut None)?,
    })
}

pub(super) fn encode_garbage(record: &GarbageRecord) -> Bytes {
    let mut out = BytesMut::with_capacity(64);
    out.put_u8(VERSION);
    put_parts(&mut out, &record.parts);
    out.put_optional(record.version, |out, version| out.put_slice(version.as_bytes()));
    record.kept.iter().for_each(|kept| put_owner(&mut out, kept));
    out.freeze()
}

pub(super) fn garbage(fields: &mut Fields<'_>) -> Result<GarbageRecord, BadField> {
    let parts = parts(fields)?;
    let version = fields.optional(|fields| fields.array().map(ObjectId::from_bytes))?;
    let kept = if fields.is_empty() { None } else { Some(owner(fields)?) };
    Ok(GarbageRecord { parts, version, kept })
}

pub(super) fn encode_rename(record: &RenameRecord) -> Bytes {
    let mut out = BytesMut::with_capacity(128);
    out.put_u8(VERSION);
    out.put_slice(&record.id);
    out.put_text(&record.from);
    out.put_text(&record.to);
    out.put_slice(record.object.as_bytes());
    out.put_bool(record.is_copied);
    put_requester(&record.requester, &mut out);
    out.freeze()
}

pub(super) fn rename(fields: &mut Fields<'_>) -> Result<RenameRecord, BadField> {
    Ok(RenameRecord {
        id: fields.array()?,
        from: fields.text()?,
        to: fields.text()?,
        object: ObjectId::from_bytes(fields.array()?),
        is_copied: fields.bool()?,
        requester: get_requester(fields)?,
    })
}

pub(crate) fn put_requester(requester: &Option<Box<Requester>>, out: &mut BytesMut) {
    out.put_optional(requester.as_deref(), |out, requester| {
        let Requester { principal, address, request_id, is_replication } = requester;
        [principal, address, request_id].iter().for_each(|text| out.put_text(text));
        out.put_bool(*is_replication);
    });
}

pub(crate) fn get_requester(fields: &mut Fields<'_>) -> Result<Option<Box<Requester>>, BadField> {
    fields.optional(|fields| {
        Ok(Box::new(Requester {
            principal: fields.text()?,
            address: fields.text()?,
            request_id: fields.text()?,
            is_replication: fields.bool()?,
        }))
    })
}

pub(super) fn encode_bucket_state(state: &BucketState) -> Bytes {
    let mut out = BytesMut::with_capacity(32);
    out.put_u8(VERSION);
    out.put_bool(state.sealed_by.is_some());
    out.put_u64_le(state.sealed_by.unwrap_or(0));
    out.put_u64_le(state.settings_number);
    put_settings(&mut out, &state.settings);
    out.freeze()
}

pub(super) fn bucket_state(fields: &mut Fields<'_>) -> Result<BucketState, BadField> {
    let is_sealed = fields.bool()?;
    let attempt = fields.u64()?;
    Ok(BucketState {
        sealed_by: is_sealed.then_some(attempt),
        settings_number: fields.u64()?,
        settings: settings(fields)?,
    })
}

/// Encodes the settings of a bucket. They must come last in a record, because their optional fields extend to
/// the end of the record.
pub(super) fn put_settings(out: &mut BytesMut, settings: &BucketSettings) {
    put_first_settings(out, settings);
    settings.sharing.iter().for_each(|of_bucket| bucket_features::put(out, of_bucket));
}

fn put_first_settings(out: &mut BytesMut, settings: &BucketSettings) {
    out.put_u8(match settings.versioning {
        Versioning::Off => 0,
        Versioning::Enabled => 1,
        Versioning::Suspended => 2,
    });
    match &settings.encryption {
        None => out.put_u8(0),
        Some(DefaultEncryption { kms_key_id, bucket_key, has_two_layers }) => {
            out.put_u8(
                1 | u8::from(kms_key_id.is_some()) << 1
                    | u8::from(*bucket_key) << 2
                    | u8::from(*has_two_layers) << 3,
            );
            kms_key_id.iter().for_each(|key_id| out.put_text(key_id));
        }
    }
    for document in [settings.lifecycle, settings.notification] {
        out.put_optional(document, |out, DocumentId(id)| out.put_u64_le(id));
    }
    out.put_optional(settings.feed, BytesMut::put_u64_le);
    let Some(BucketLock { default }) = &settings.lock else { return out.put_u8(0) };
    let Some(DefaultRetention { mode, period }) = default else { return out.put_u8(1) };
    let (unit, count) = match period {
        RetentionPeriod::Days(days) => (2, days),
        RetentionPeriod::Years(years) => (3, years),
    };
    out.put_u8(unit);
    out.put_u8(mode_code(*mode));
    out.put_u32_le(*count);
}

pub(super) fn settings(fields: &mut Fields<'_>) -> Result<BucketSettings, BadField> {
    let versioning = fields.variant("versioning", |number| match number {
        0 => Some(Versioning::Off),
        1 => Some(Versioning::Enabled),
        2 => Some(Versioning::Suspended),
        _ => None,
    })?;
    let encryption = match fields.u8()? {
        0 => None,
        flags if flags & 1 == 1 && flags < 16 => {
            let kms_key_id = if flags & 2 != 0 { Some(fields.text()?) } else { None };
            let bucket_key = flags & 4 != 0;
            let has_two_layers = flags & 8 != 0;
            Some(DefaultEncryption { kms_key_id, bucket_key, has_two_layers })
        }
        number => return Err(BadField::Unknown { what: "default encryption", number }),
    };
    let mut document = || fields.optional(|fields| fields.u64().map(DocumentId));
    let lifecycle = document()?;
    let notification = document()?;
    let feed = fields.optional(Fields::u64)?;
    let lock = match fields.u8()? {
        0 => None,
        1 => Some(BucketLock { default: None }),
        unit @ 2..=3 => {
            let mode = fields.variant("lock mode", mode)?;
            let period = if unit == 2 { RetentionPeriod::Days } else { RetentionPeriod::Years };
            Some(BucketLock { default: Some(DefaultRetention { mode, period: period(fields.u32()?) }) })
        }
        number => return Err(BadField::Unknown { what: "default retention", number }),
    };
    let sharing = if fields.is_empty() { None } else { Some(bucket_features::get(fields)?.into()) };
    Ok(BucketSettings { versioning, lock, encryption, lifecycle, notification, feed, sharing })
}

/// Encodes an optional encrypted data key. `None` takes one byte.
pub(crate) fn put_sealed_key(out: &mut BytesMut, key: Option<&SealedKey>) {
    put_scheme(out, key.map(|key| &key.scheme));
    if let Some(SealedKey { sealed, .. }) = key {
        out.put_u8(u8::try_from(sealed.len()).unwrap_or(u8::MAX));
        out.put_slice(sealed);
    }
}

pub(crate) fn sealed_key(fields: &mut Fields<'_>) -> Result<Option<SealedKey>, BadField> {
    let Some(scheme) = get_scheme(fields)? else { return Ok(None) };
    let len = fields.u8()?;
    Ok(Some(SealedKey { scheme, sealed: fields.take(len.into())?.to_vec() }))
}

/// Encodes an optional encryption scheme. `None` takes one byte.
pub(crate) fn put_scheme(out: &mut BytesMut, scheme: Option<&EncryptionScheme>) {
    match scheme {
        None => out.put_u8(0),
        Some(EncryptionScheme::S3) => out.put_u8(1),
        Some(EncryptionScheme::Kms { key_id, context, bucket_key, has_two_layers }) => {
            out.put_u8(match (has_two_layers, bucket_key) {
                (true, _) => 5,
                (false, true) => 4,
                (false, false) => 2,
            });
            out.put_text(key_id);
            out.put_text(context);
        }
        Some(EncryptionScheme::Customer { key_md5 }) => {
            out.put_u8(3);
            out.put_slice(key_md5);
        }
    }
}

pub(crate) fn get_scheme(fields: &mut Fields<'_>) -> Result<Option<EncryptionScheme>, BadField> {
    Ok(Some(match fields.u8()? {
        0 => return Ok(None),
        1 => EncryptionScheme::S3,
        number @ (2 | 4 | 5) => EncryptionScheme::Kms {
            key_id: fields.text()?,
            context: fields.text()?,
            bucket_key: number == 4,
            has_two_layers: number == 5,
        },
        3 => EncryptionScheme::Customer { key_md5: fields.array()? },
        number => return Err(BadField::Unknown { what: "encryption", number }),
    }))
}

/// Encodes an object lock. A lock without a retention takes one byte.
pub(super) fn put_lock(out: &mut BytesMut, lock: &ObjectLock) {
    let retention = lock.retention.map_or(0, |retention| mode_code(retention.mode));
    let legal_hold = lock.legal_hold.map_or(0, |is_held| 1 + u8::from(is_held));
    out.put_u8(retention | legal_hold << 2);
    if let Some(retention) = lock.retention {
        out.put_u64_le(retention.until_unix_ms);
    }
}

pub(super) fn lock(fields: &mut Fields<'_>) -> Result<ObjectLock, BadField> {
    let flags = fields.u8()?;
    let unknown = BadField::Unknown { what: "lock", number: flags };
    let legal_hold = match flags >> 2 {
        0 => None,
        held @ 1..=2 => Some(held == 2),
        _ => return Err(unknown),
    };
    let retention = match flags & 3 {
        0 => None,
        code => Some(Retention { mode: mode(code).ok_or(unknown)?, until_unix_ms: fields.u64()? }),
    };
    Ok(ObjectLock { retention, legal_hold })
}

fn mode_code(mode: RetentionMode) -> u8 {
    match mode {
        RetentionMode::Governance => 1,
        RetentionMode::Compliance => 2,
    }
}

fn mode(code: u8) -> Option<RetentionMode> {
    match code {
        1 => Some(RetentionMode::Governance),
        2 => Some(RetentionMode::Compliance),
        _ => None,
    }
}

pub(super) fn encode_owner(owner: &ChunkOwner) -> Bytes {
    let mut out = BytesMut::with_capacity(64);
    out.put_u8(VERSION);
    put_owner(&mut out, owner);
    out.freeze()
}

fn put_owner(out: &mut BytesMut, owner: &ChunkOwner) {
    out.put_slice(owner.bucket.as_bytes());
    out.put_text(&owner.key);
    out.put_slice(owner.version.as_bytes());
    out.put_optional(owner.upload, |out, (upload, number)| {
        out.put_slice(upload.as_bytes());
        out.put_u16_le(number);
    });
}

/// Size of a pack directory entry without its key, in bytes.
pub(super) const PACK_ENTRY_BYTES: usize = 16 + 4 + 16 + 4 + 4;

pub(super) fn encode_pack_entries(entries: &[PackEntry]) -> Bytes {
    let mut out = BytesMut::with_capacity(128 * entries.len());
    out.put_u8(VERSION);
    out.put_list(entries, |out, PackEntry { bucket, key, version, offset, len }| {
        out.put_slice(bucket.as_bytes());
        out.put_text(key);
        out.put_slice(version.as_bytes());
        out.put_u32_le(*offset);
        out.put_u32_le(*len);
    });
    out.freeze()
}

pub(super) fn pack_entries(fields: &mut Fields<'_>) -> Result<Vec<PackEntry>, BadField> {
    fields.list(|fields| {
        Ok(PackEntry {
            bucket: BucketId::from_bytes(fields.array()?),
            key: fields.text()?,
            version: ObjectId::from_bytes(fields.array()?),
            offset: fields.u32()?,
            len: fields.u32()?,
        })
    })
}

pub(super) fn encode_repair(record: &RepairRecord) -> Bytes {
    let mut out = BytesMut::with_capacity(64);
    out.put_u8(VERSION);
    out.put_u32_le(record.bad_chunks);
    out.put_bool(record.is_damaged);
    out.put_u8(record.work.lost_chunks);
    out.put_u64_le(record.work.bytes);
    put_owner(&mut out, &record.owner);
    // `unrepairable` is written only if it is not 0, so that earlier releases, which do not know the field,
    // can still read all other repair records.
    if record.unrepairable != 0 {
        out.put_u32_le(record.unrepairable);
    }
    out.freeze()
}

pub(super) fn repair(fields: &mut Fields<'_>) -> Result<RepairRecord, BadField> {
    let bad_chunks = fields.u32()?;
    let is_damaged = fields.bool()?;
    let work = RepairWork { lost_chunks: fields.u8()?, bytes: fields.u64()? };
    let owner = owner(fields)?;
    let unrepairable = if fields.is_empty() { 0 } else { fields.u32()? };
    Ok(RepairRecord { bad_chunks, is_damaged, unrepairable, work, owner })
}

pub(super) fn owner(fields: &mut Fields<'_>) -> Result<ChunkOwner, BadField> {
    let bucket = BucketId::from_bytes(fields.array()?);
    let key = fields.text()?;
    let version = ObjectId::from_bytes(fields.array()?);
    let upload = fields.optional(|fields| Ok((UploadId::from_bytes(fields.array()?), fields.u16()?)))?;
    Ok(ChunkOwner { bucket, key, version, upload })
}

fn put_parts(out: &mut BytesMut, parts: &[BodyPart]) {
    out.put_u16_le(u16::try_from(parts.len()).unwrap_or(u16::MAX));
    let mut last_lender = None;
    parts.iter().for_each(|part| put_part(out, part, &mut last_lender));
}

fn parts(fields: &mut Fields<'_>) -> Result<Vec<BodyPart>, BadField> {
    let count = fields.u16()?;
    let mut last_lender = None;
    fields.items(count.into(), |fields| part(fields, &mut last_lender))
}

/// Encodes one part. `last_lender` is the last lender that an earlier part of the same record has written out
/// in full. A part with that same lender only refers back to it.
fn put_part<'a>(out: &mut BytesMut, part: &'a BodyPart, last_lender: &mut Option<&'a ChunkOwner>) {
    out.put_slice(part.id().as_bytes());
    out.put_u16_le(part.number());
    match part {
        BodyPart::Own(part) => put_own_part(out, part),
        BodyPart::Borrowed(part) => {
            out.put_u64_le(part.len);
            out.put_u8(BORROWED);
            loans::put_borrowed(out, part, last_lender);
        }
        BodyPart::Gap(gap) => put_gap(out, gap.len),
    }
}

/// A gap is stored like a part of size 0 with the erasure code 1+0 and a missing chunk. Readers ignore this
/// dummy placement.
fn put_gap(out: &mut BytesMut, len: u64) {
    out.put_u64_le(0);
    out.put_u8(if len > 0 { HAS_PLAIN_LEN } else { 0 });
    if len > 0 {
        out.put_u64_le(len);
    }
    let disks = vec![0];
    put_placement(
        out,
        &Placement {
            partition: 0,
            generation: 0,
            k: 1,
            m: 0,
            narrowed_by: 0,
            block_bytes: 4096,
            disks,
            missing: 1,
        },
    );
}

fn put_own_part(out: &mut BytesMut, part: &Part) {
    debug_assert!(part.size > 0, "it would be read as a gap");
    out.put_u64_le(part.size);
    let placement = &part.placement;
    let is_narrow = placement.narrowed_by > 0;
    let transformed = u8::from(part.encrypted_as.is_some()) | u8::from(part.uncompressed_len.is_some()) << 1;
    let is_joined = !part.joined_sizes.is_empty();
    out.put_u8(transformed | u8::from(is_narrow) << 2 | u8::from(is_joined) << 3);
    part.encrypted_as.iter().for_each(|id| out.put_slice(id.as_bytes()));
    part.uncompressed_len.iter().for_each(|len| out.put_u64_le(*len));
    if is_narrow {
        out.put_u8(placement.narrowed_by);
    }
    if is_joined {
        out.put_u16_le(part.joined_sizes.len() as u16);
        part.joined_sizes.iter().for_each(|size| out.put_u32_le(*size));
    }
    put_placement(out, placement);
}

fn put_placement(out: &mut BytesMut, placement: &Placement) {
    out.put_u16_le(placement.partition);
    out.put_u32_le(placement.generation);
    out.put_u8(placement.k);
    out.put_u8(placement.m);
    out.put_u32_le(placement.block_bytes);
    out.put_u32_le(placement.missing);
    assert_eq!(placement.disks.len(), usize::from(placement.k) + usize::from(placement.m));
    out.put_slice(&placement.disks);
}

fn part(fields: &mut Fields<'_>, last_lender: &mut Option<ChunkOwner>) -> Result<BodyPart, BadField> {
    let object = ObjectId::from_bytes(fields.array()?);
    let number = fields.u16()?;
    let size = fields.u64()?;
    let flags = fields.u8()?;
    if flags == BORROWED {
        return loans::borrowed(fields, object, number, size, last_lender).map(BodyPart::Borrowed);
    }
    if flags > 15 {
        return Err(BadField::Invalid("the flags of a part"));
    }
    let encrypted_as = if flags & 1 != 0 { Some(ObjectId::from_bytes(fields.array()?)) } else { None };
    let uncompressed_len = if flags & HAS_PLAIN_LEN != 0 { Some(fields.u64()?) } else { None };
    let is_narrow = flags & 4 != 0;
    let narrowed_by = if is_narrow { fields.u8()? } else { 0 };
    let mut joined_sizes = Vec::new();
    if flags & 8 != 0 {
        let count = fields.u16()?;
        joined_sizes = fields.items(count.into(), Fields::u32)?;
        let sum: u64 = joined_sizes.iter().map(|size| u64::from(*size)).sum();
        let is_plain = encrypted_as.is_none() && uncompressed_len.is_none();
        if count < 2 || number.checked_add(count).is_none() || sum != size || !is_plain {
            return Err(BadField::Invalid("the sizes of joined parts"));
        }
    }
    let partition = fields.u16()?;
    let generation = fields.u32()?;
    let k = fields.u8()?;
    let m = fields.u8()?;
    let block_bytes = fields.u32()?;
    let missing = fields.u32()?;
    let disks = fields.take(usize::from(k) + usize::from(m))?.to_vec();
    // A placement can have at most 32 chunks, because `missing` is a `u32` with one bit per chunk.
    if k == 0 || block_bytes == 0 || disks.len() > u32::BITS as usize || is_narrow && narrowed_by == 0 {
        return Err(BadField::Invalid("a placement"));
    }
    if encrypted_as.is_some() && !packages::is_stored_len(size) {
        return Err(BadField::Invalid("the size of an encrypted part"));
    }
    if size == 0 {
        return Ok(BodyPart::Gap(Gap { object, number, len: uncompressed_len.unwrap_or(0) }));
    }
    Ok(BodyPart::Own(Part {
        object,
        number,
        size,
        encrypted_as,
        uncompressed_len,
        joined_sizes,
        placement: Placement { partition, generation, k, m, narrowed_by, block_bytes, disks, missing },
    }))
}

fn put_headers(out: &mut BytesMut, headers: &ObjectHeaders) {
    out.put_u16_le(u16::try_from(headers.len()).unwrap_or(u16::MAX));
    for (name, value) in headers {
        out.put_text(name);
        out.put_text(value);
    }
}

fn headers(fields: &mut Fields<'_>) -> Result<ObjectHeaders, BadField> {
    let count = fields.u16()?;
    fields.items(count.into(), |fields| Ok((fields.text()?, fields.text()?)))
}

pub(crate) fn put_etag(out: &mut BytesMut, etag: &ETag) {
    out.put_slice(&etag.digest);
    out.put_u16_le(match etag.kind {
        ETagKind::Md5 => 0,
        ETagKind::Parts(parts) => parts,
        ETagKind::Crc64Nvme => ETAG_OF_CRC64,
    });
}

#[inline]
pub(crate) fn get_etag(fields: &mut Fields<'_>) -> Result<ETag, BadField> {
    let digest = *fields.take_array()?;
    let kind = match fields.u16()? {
        0 => ETagKind::Md5,
        ETAG_OF_CRC64 => ETagKind::Crc64Nvme,
        parts => ETagKind::Parts(parts),
    };
    Ok(ETag { digest, kind })
}

fn put_checksum(out: &mut BytesMut, checksum: Option<&Checksum>) {
    put_algorithm(out, checksum.map(|checksum| (checksum.algorithm, checksum.kind)));
    // The length of the value is not stored, because it follows from the algorithm.
    checksum.iter().for_each(|checksum| out.put_slice(&checksum.value));
}

fn checksum(fields: &mut Fields<'_>) -> Result<Option<Checksum>, BadField> {
    let Some((algorithm, kind)) = algorithm(fields)? else { return Ok(None) };
    let value = fields.take(algorithm.value_bytes())?.to_vec();
    Ok(Some(Checksum { algorithm, kind, value }))
}

/// Encodes an optional checksum algorithm and kind. `None` takes one byte.
fn put_algorithm(out: &mut BytesMut, checksum: Option<(ChecksumAlgorithm, ChecksumKind)>) {
    let Some((algorithm, kind)) = checksum else { return out.put_u8(0) };
    out.put_u8(algorithm.code());
    out.put_u8(kind.code());
}

fn algorithm(fields: &mut Fields<'_>) -> Result<Option<(ChecksumAlgorithm, ChecksumKind)>, BadField> {
    let algorithm = fields.variant("checksum algorithm", |code| match code {
        0 => Some(None),
        code => ChecksumAlgorithm::of_code(code).map(Some),
    })?;
    let Some(algorithm) = algorithm else { return Ok(None) };
    Ok(Some((algorithm, fields.variant("checksum kind", ChecksumKind::of_code)?)))
}
