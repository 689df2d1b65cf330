//! Records in the index of a partition: object versions, uploads, parts and others.
//!
//! What must hold:
//! - A record starts with its format version, so that old records stay readable. The exceptions are records
//!   that consist only of numbers.
//! - A record is decoded only if every length in it is valid.
//! - Encoding is deterministic, so that replicas that apply the same batch have the same bytes.

mod extensions;
mod loans;
mod part;
mod remote;
mod sites;
mod v1;
mod whiteout;

pub use extensions::ManifestExtensions;
pub(crate) use loans::{ExpectedLender, SHARED_PARTS};
pub use loans::{Lending, Loan};
pub use part::{BodyPart, Borrowed, Gap, Part, Parts, Placement};
pub use remote::{Extent, RemoteBody, RemoteForm};
pub(crate) use remote::{PIECE_BYTES, piece_key, piece_prefix, tier_folder};
pub(crate) use v1::{
    get_etag, get_requester, get_scheme, put_etag, put_requester, put_scheme, put_sealed_key, sealed_key,
};
pub(crate) use whiteout::{Baseline, Fingerprint, Whiteout, fingerprint_of, hash_of_state, hash_of_tags};

use crate::api::{
    ACL, BucketSettings, Checksum, ChecksumAlgorithm, ChecksumKind, ETag, ETagKind, EncryptionScheme, Epoch,
    ObjectHeaders, ObjectInfo, ObjectLock, Order, PutOutcome, Requester, RestoreStatus, SeenVersion,
    StoredPart, TAGGING, UploadedParts, VersionId, Versioning,
};
use crate::digest::ChecksumHasher;
use crate::records::packages;
use buckets_env::ALIGNMENT;
use buckets_fields::{BadField, Fields};
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use bytes::{BufMut, Bytes, BytesMut};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Chunks shorter than this, in bytes, may take much more space than their data, because blocks are padded to pages.
const SMALL_CHUNK_BYTES: u64 = 16 << 10;
/// A body is not moved to a pack to save space if its padding is less than `1 / PADDING_SHARE_MIN` of the
/// chunk size.
const PADDING_SHARE_MIN: u64 = 6;
/// A short body with more data chunks than this moves to a pack even if the chunks have little padding,
/// because a GET has to read every data chunk.
const FEW_DATA_CHUNKS: u8 = 4;
/// Maximum stored length of a body that moves to a pack only to save reads. It equals two blocks of a pack.
const SHORT_BODY_BYTES_MAX: u64 = 64 << 10;
/// Bodies with more plaintext bytes than this stay in their chunks however well they compress, because a
/// rename or an append has to copy a packed body.
const PACKED_BYTES_MAX: u64 = 1 << 20;

/// The error for a record that has a newer format, or that is damaged although the index's checksums match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a {record} record is damaged or has an unknown version")]
pub struct BadRecord {
    record: &'static str,
}

impl BadRecord {
    /// The error for a row whose key cannot be decoded, regardless of the row's value.
    pub(crate) const ROW_KEY: BadRecord = BadRecord { record: "row key" };
}

impl From<BadRecord> for BadField {
    fn from(bad: BadRecord) -> BadField {
        BadField::Invalid(bad.record)
    }
}

/// A version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The id of the write that created this version. If a retried write finds its own id here, the write has
    /// already been executed.
    pub object: ObjectId,
    /// The version's sequence number among the versions of its key (see [`Order`]), assigned by the
    /// partition's leader.
    pub order: u64,
    /// Whether clients know this version as `null`: versioning was off or suspended when it was written.
    pub is_null: bool,
    /// Whether the object is being renamed. Clients cannot change the object until the rename has finished.
    pub is_being_renamed: bool,
    /// The size of the body in bytes.
    pub size: u64,
    /// The [`ETag`] of the version.
    pub etag: ETag,
    /// The modification time in Unix milliseconds, normally by the clock of the node that wrote the version.
    pub modified_unix_ms: u64,
    /// Headers that GET returns.
    pub headers: ObjectHeaders,
    /// The retention and legal hold that prevent the removal of this version.
    pub lock: ObjectLock,
    /// The data key, if the body is encrypted.
    pub encryption: Option<SealedKey>,
    /// The checksum of the whole object.
    pub checksum: Option<Checksum>,
    /// For a multipart object, the concatenated checksums of its parts, by the same algorithm as `checksum`.
    /// May be empty. If the object has a single part, its checksum stays here when the body moves to a pack
    /// or is copied by a rename.
    pub part_checksums: Vec<u8>,
    /// Where the body is stored.
    pub body: Body,
    /// How the body was compressed and encrypted in its original part. Empty unless the body has moved from
    /// its chunks to a pack, and perhaps from there to the index.
    pub former_part: FormerPart,
    /// The fields that most versions do not have.
    pub sharing: ManifestExtensions,
}

/// The details of a body's original part that are still needed to read the body after its stored bytes were
/// copied to a pack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FormerPart {
    /// If the body is compressed, its length in bytes after compression and before encryption.
    pub compressed_len: Option<u32>,
    /// The [`Part::encrypted_as`] of the original part. Also `None` if that id equals the id of the version.
    pub encrypted_as: Option<ObjectId>,
}

/// The encrypted data key of a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedKey {
    /// The kind of key with which the data key is encrypted.
    pub scheme: EncryptionScheme,
    /// The bytes of the encrypted data key. See [`crate::body::encryption`].
    pub sealed: Vec<u8>,
}

/// Returns whether a part is short, and needs far more disk reads than it would in a pack.
fn takes_many_reads(part: &Part) -> bool {
    part.size <= SHORT_BODY_BYTES_MAX && part.placement.k > FEW_DATA_CHUNKS
}

/// Whether the chunks of a part take much more space than their data.
fn has_much_padding(part: &Part) -> bool {
    let chunk = part.size.div_ceil(part.placement.full_k());
    let padding = chunk.next_multiple_of(ALIGNMENT as u64) - chunk;
    chunk < SMALL_CHUNK_BYTES && padding * PADDING_SHARE_MIN >= chunk
}

/// Where a body is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// The body is in an index row next to the manifest. An empty body has no such row.
    Inline,
    /// In a pack, together with other small bodies.
    Packed(PackedAt),
    /// In chunks: one part, or the parts of a multipart object in order.
    Chunked(Parts),
    /// The body is in the chunks of the version that was renamed to this version. The partition of the
    /// original key keeps these chunks.
    Renamed(Box<ChunkOwner>),
    /// The body is in a remote store. Only records that other records borrow from have such a body.
    Remote(Box<RemoteBody>),
    /// There is no body, because this version is a delete marker.
    Deleted,
}

impl Body {
    /// A body that consists of these parts.
    pub fn of_parts(all: Vec<BodyPart>) -> Body {
        Body::Chunked(Parts { all })
    }

    /// A body that consists of one part.
    pub fn of_part(part: impl Into<BodyPart>) -> Body {
        Body::of_parts(vec![part.into()])
    }
}

/// The position of a body in a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackedAt {
    /// The id of the pack's manifest. Its key in [`BucketId::PACKS`] is the text of the id.
    pub pack: ObjectId,
    /// The offset of the body in the pack, in bytes.
    pub offset: u32,
}

impl Manifest {
    /// A delete marker.
    pub(crate) fn delete_marker(object: ObjectId, modified_unix_ms: u64) -> Manifest {
        Manifest {
            object,
            order: 0,
            is_null: false,
            is_being_renamed: false,
            size: 0,
            etag: ETag { digest: [0; 16], kind: ETagKind::Md5 },
            modified_unix_ms,
            headers: Vec::new(),
            lock: ObjectLock::default(),
            encryption: None,
            checksum: None,
            part_checksums: Vec::new(),
            body: Body::Deleted,
            former_part: FormerPart::default(),
            sharing: ManifestExtensions::default(),
        }
    }

    /// Creates the manifest of a pack of small bodies. `size` is the number of the pack's bytes that are
    /// needed.
    pub(crate) fn of_pack(pack: ObjectId, size: u64, part: &Part, modified_unix_ms: u64) -> Manifest {
        let body = Body::of_part(part.clone());
        Manifest { is_null: true, size, body, ..Manifest::delete_marker(pack, modified_unix_ms) }
    }

    /// Returns the position of this version among the versions of its key.
    pub(crate) fn order(&self) -> Order {
        Order::from(self.order)
    }

    pub(crate) fn set_order(&mut self, order: Order) {
        debug_assert_ne!(order, Order::UNKNOWN);
        self.order = order.get();
    }

    /// Whether this version is a delete marker.
    pub fn is_delete_marker(&self) -> bool {
        matches!(self.body, Body::Deleted)
    }

    /// The version id that clients see.
    pub fn version(&self) -> VersionId {
        if self.is_null { VersionId::Null } else { VersionId::Id { object: self.object, order: self.order } }
    }

    /// The version id that clients see; `None` if the bucket was never versioned.
    pub(crate) fn shown_version(&self, versioning: Versioning) -> Option<VersionId> {
        Some(self.version()).filter(|version| *version != VersionId::Null || versioning != Versioning::Off)
    }

    /// Returns a fingerprint of this version (id, size, tags and ACL), by which a reader can later detect
    /// that the version has changed.
    pub(crate) fn seen(&self) -> SeenVersion {
        let header = |wanted: &str| self.headers.iter().find(|(name, _)| name == wanted);
        let tagging = xxh3_64(header(TAGGING).map_or("", |(_, text)| text).as_bytes());
        // The ACL is hashed along with the tags, because permissions can depend on either.
        let acl = header(ACL).map_or(0, |(_, text)| xxh3_64(text.as_bytes()).rotate_left(1));
        SeenVersion { object: self.object, size: self.size, tagging: tagging ^ acl }
    }

    /// The metadata that the front end returns, with an empty list of parts. See `lazy_parts`.
    pub fn info(&self, versioning: Versioning) -> ObjectInfo {
        ObjectInfo {
            size: self.size,
            etag: self.etag.text(),
            version: self.shown_version(versioning),
            modified_unix_ms: self.modified_unix_ms,
            headers: self.headers.clone(),
            lock: self.lock,
            encryption: self.encryption.as_ref().map(|key| key.scheme.clone()),
            checksum: self.checksum.clone(),
            parts: UploadedParts::default(),
            seen: self.seen(),
            warm: (self.sharing.warm_until_unix_ms > 0).then(|| RestoreStatus {
                until_unix_ms: self.sharing.warm_until_unix_ms,
                is_on_its_way: self.parts().iter().any(|part| part.remote().is_some()),
            }),
        }
    }

    /// Returns [`Manifest::uploaded_parts`] as a list that is built only if it is used.
    pub(crate) fn lazy_parts(self: &Arc<Self>) -> UploadedParts {
        if self.etag.parts() == 0 {
            return UploadedParts::default();
        }
        let manifest = Arc::clone(self);
        UploadedParts::lazy(move || manifest.uploaded_parts())
    }

    /// Returns the parts in which a client uploaded the body. The list is empty if the body was uploaded in
    /// one piece, or if it is a `Renamed` or `Remote` body, whose parts this manifest does not list.
    pub(crate) fn uploaded_parts(&self) -> Vec<StoredPart> {
        let is_packed = match &self.body {
            _ if self.etag.parts() == 0 => return Vec::new(),
            Body::Renamed(_) | Body::Remote(_) | Body::Deleted => return Vec::new(),
            Body::Inline | Body::Packed(_) => true,
            // A single part with number 0 was copied from a pack, so it is treated like a packed body.
            Body::Chunked(parts) => matches!(&parts.all[..], [only] if only.number() == 0),
        };
        if is_packed {
            let checksum = self.only_part_checksum().map(<[u8]>::to_vec);
            return vec![StoredPart { number: 1, size: self.size, checksum }];
        }
        let value_bytes = self.checksum.as_ref().map_or(0, |checksum| checksum.algorithm.value_bytes());
        let mut checksums = self.part_checksums.chunks(value_bytes.max(1));
        let mut parts = Vec::with_capacity(self.parts().len());
        for part in self.parts() {
            for (at, size) in part.shown_sizes().enumerate() {
                let checksum = checksums.next().map(<[u8]>::to_vec);
                parts.push(StoredPart { number: part.number() + at as u16, size, checksum });
            }
        }
        // Drops the parts beyond `size`, because a snapshot must not see data that was appended later.
        let mut end = 0;
        parts.retain(|part| {
            end += part.size;
            end <= self.size
        });
        // An empty part has no chunks, and so is not among the stored parts. Only the last part of an upload
        // may be empty, so a missing part is added at the end.
        if parts.len() < usize::from(self.etag.parts()) {
            let has_checksums = parts.iter().all(|part| part.checksum.is_some());
            let whole = if has_checksums { self.checksum.as_ref() } else { None };
            let checksum = whole.map(|whole| ChecksumHasher::new(whole.algorithm).finish());
            parts.push(StoredPart { number: self.etag.parts(), size: 0, checksum });
        }
        parts
    }

    /// Returns the checksum of the only part, if the body was uploaded in exactly one part.
    fn only_part_checksum(&self) -> Option<&[u8]> {
        let value_bytes = self.checksum.as_ref()?.algorithm.value_bytes();
        (self.part_checksums.len() == value_bytes).then_some(self.part_checksums.as_slice())
    }

    /// Returns the length of the body in bytes after compression and before encryption. Returns `None` if the
    /// body is not compressed, or consists of several parts.
    pub(crate) fn compressed_len(&self) -> Option<u64> {
        match self.parts() {
            [part] => part.own().and_then(|part| part.uncompressed_len.map(|_| part.decrypted_len())),
            _ => self.former_part.compressed_len.map(u64::from),
        }
    }

    /// Returns the stored size in bytes of a body that is inline, in a pack or in one part.
    pub(crate) fn small_len(&self) -> u64 {
        let len = self.compressed_len().unwrap_or(self.size);
        if self.encryption.is_some() { packages::stored_len(len) } else { len }
    }

    /// Returns whether the body should move to a pack, because it is inline or in small chunks of its own.
    /// Such a version has a `SmallBody` row through which packing finds it. A joined part is not packed,
    /// because clients see a packed body as a single part.
    pub(crate) fn is_to_be_packed(&self) -> bool {
        match &self.body {
            Body::Inline => self.size > 0,
            Body::Chunked(parts) => {
                matches!(
                    &parts.all[..],
                    [BodyPart::Own(part)]
                        if part.size == self.small_len()
                            && part.joined_sizes.is_empty()
                            && (has_much_padding(part) || takes_many_reads(part))
                            && self.size <= PACKED_BYTES_MAX
                )
            }
            Body::Packed(_) | Body::Renamed(_) | Body::Remote(_) | Body::Deleted => false,
        }
    }

    /// For a body that is to be packed, returns whether it moves only to reduce the number of reads, because
    /// its chunks have little padding.
    pub(crate) fn moves_to_save_reads(&self) -> bool {
        self.only_part().is_some_and(|part| !has_much_padding(part))
    }

    /// Points the manifest to a copy of its stored bytes in a pack. The body must already be in a pack, or be
    /// due for packing.
    pub(crate) fn move_to_pack(&mut self, to: PackedAt) {
        if let Some(part) = self.only_part() {
            let encrypted_as = part.encrypted_as.filter(|id| *id != self.object);
            let compressed_len = self.compressed_len().map(|len| len as u32);
            self.former_part = FormerPart { compressed_len, encrypted_as };
        }
        self.body = Body::Packed(to);
    }

    /// Returns the order of a version and its updated record, after its inline body was copied to a pack.
    /// Returns `None` if `record` belongs to another write, if the body is compressed or not inline, or if
    /// the version is being renamed. Only the head of the record is decoded, because thousands of bodies move
    /// at a time.
    pub(crate) fn move_inline_body(
        record: &[u8],
        copied: &PackEntry,
        to: PackedAt,
    ) -> Option<(Order, Bytes)> {
        let (version, moved) = v1::move_inline_body(record, to)?;
        let stored_lens = [version.size, packages::stored_len(version.size)];
        let is_it = version.object == copied.version && stored_lens.contains(&copied.len.into());
        is_it.then_some((version.order(), moved))
    }

    /// Returns a copy of this manifest that refers to the chunks in `kept`, the record that keeps the body
    /// for this version.
    pub(crate) fn with_chunks_of(&self, kept: &Manifest) -> Manifest {
        Manifest { part_checksums: kept.part_checksums.clone(), body: kept.body.clone(), ..self.clone() }
    }

    /// Returns all parts of the body. The slice is empty unless the body is `Chunked`, for example if it is
    /// inline, packed, or kept under the former key of a renamed object.
    pub fn parts(&self) -> &[BodyPart] {
        match &self.body {
            Body::Inline | Body::Packed(_) | Body::Renamed(_) | Body::Remote(_) | Body::Deleted => &[],
            Body::Chunked(parts) => &parts.all,
        }
    }

    /// Returns whether the lengths of the parts add up to the version's size. A delete marker must have size
    /// 0, and any other body without parts passes.
    pub(crate) fn has_all_bytes(&self) -> bool {
        match &self.body {
            Body::Chunked(parts) => {
                parts.all.iter().map(BodyPart::body_len).fold(0, u64::saturating_add) == self.size
            }
            Body::Deleted => self.size == 0,
            Body::Inline | Body::Packed(_) | Body::Renamed(_) | Body::Remote(_) => true,
        }
    }

    /// Returns the parts that have chunks of their own.
    pub(crate) fn own_parts(&self) -> impl Iterator<Item = &Part> {
        self.parts().iter().filter_map(BodyPart::own)
    }

    /// Returns the parts whose bytes are stored by other records.
    pub(crate) fn borrowed_parts(&self) -> impl Iterator<Item = &Borrowed> {
        self.parts().iter().filter_map(BodyPart::borrowed)
    }

    /// Returns the only part, if the body consists of exactly one part with chunks of its own. This is the
    /// case for packs and for shared parts.
    pub(crate) fn only_part(&self) -> Option<&Part> {
        if let [BodyPart::Own(part)] = self.parts() { Some(part) } else { None }
    }

    /// Returns all parts of the body as a mutable slice.
    pub(crate) fn parts_mut(&mut self) -> &mut [BodyPart] {
        match &mut self.body {
            Body::Inline | Body::Packed(_) | Body::Renamed(_) | Body::Remote(_) | Body::Deleted => &mut [],
            Body::Chunked(parts) => &mut parts.all,
        }
    }

    /// Encodes the record in the newest format.
    pub fn encode(&self) -> Bytes {
        v1::encode_manifest(self)
    }

    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<Manifest, BadRecord> {
        decode_versioned("manifest", record, v1::manifest)
    }
}

impl PutOutcome {
    /// Builds the result that the writer of `manifest` receives. `version` is left unset, because it depends
    /// on the bucket's versioning.
    pub(crate) fn from_manifest(manifest: &Manifest) -> PutOutcome {
        PutOutcome {
            etag: manifest.etag.text(),
            checksum: manifest.checksum.clone(),
            size: manifest.size,
            modified_unix_ms: manifest.modified_unix_ms,
            version: None,
            encryption: manifest.encryption.as_ref().map(|key| key.scheme.clone()),
        }
    }
}

/// The head of a manifest, with the fields that a listing needs. It can be decoded without the rest of the
/// record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestSummary {
    /// The id of the write that created the version. See [`Manifest::object`].
    pub object: ObjectId,
    /// The version's sequence number within its key. See [`Manifest::order`].
    pub order: u64,
    /// Whether clients know the version as `null`. See [`Manifest::is_null`].
    pub is_null: bool,
    /// Whether the version is a delete marker. See [`Manifest::is_delete_marker`].
    pub is_delete_marker: bool,
    /// The size of the body in bytes.
    pub size: u64,
    /// The [`ETag`] of the version.
    pub etag: ETag,
    /// The modification time in Unix milliseconds.
    pub modified_unix_ms: u64,
    /// Algorithm and kind of the checksum of the whole object.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The bucket's snapshot epoch in which the version became current, or was last changed after a snapshot.
    /// See [`ManifestExtensions::epoch`].
    pub epoch: u64,
}

impl ManifestSummary {
    /// Returns the position of the version among the versions of its key. See [`Manifest::order`].
    pub(crate) fn order(&self) -> Order {
        Order::from(self.order)
    }

    /// Returns the bucket's snapshot epoch in which the version became current, or was last changed after a
    /// snapshot. See [`Manifest::epoch`].
    pub(crate) fn epoch(&self) -> Epoch {
        Epoch::from(self.epoch)
    }

    /// Decodes the head of a manifest record of any known format.
    pub fn decode(record: &[u8]) -> Result<ManifestSummary, BadRecord> {
        decode_versioned("manifest", record, v1::summary)
    }

    /// Decodes the head of a manifest record, and also the headers whose names `is_wanted` accepts.
    pub(crate) fn decode_with_headers(
        record: &[u8],
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<(ManifestSummary, ObjectHeaders), BadRecord> {
        decode_versioned("manifest", record, |fields| v1::summary_with_headers(fields, is_wanted))
    }
}

/// An upload in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRecord {
    /// When the upload was created, in Unix milliseconds.
    pub initiated_unix_ms: u64,
    /// The time at which this upload was created, in milliseconds on the partition's upload clock, which
    /// measures the age of uploads. Set by the leader.
    pub begun_clock_ms: u64,
    /// The headers of the object.
    pub headers: ObjectHeaders,
    /// The lock of the object.
    pub lock: ObjectLock,
    /// The data key of the object.
    pub encryption: Option<SealedKey>,
    /// Whether the upload was created without encryption, and got its data key for a copy of an encrypted
    /// object. Never true before format level 13.
    pub has_late_key: bool,
    /// The checksum algorithm and kind that the client chose when it created the upload.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The user who created the upload, under the name that the front end uses.
    pub initiator: String,
}

impl UploadRecord {
    /// Returns the data key, if the upload got the key after it was created.
    pub fn late_key(&self) -> Option<&SealedKey> {
        if self.has_late_key { self.encryption.as_ref() } else { None }
    }

    /// Encodes the record.
    pub fn encode(&self) -> Bytes {
        v1::encode_upload(self)
    }
    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<UploadRecord, BadRecord> {
        decode_versioned("upload", record, v1::upload)
    }
}

/// An uploaded part of an upload in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartRecord {
    /// The [`ETag`] of the part. It is never a multipart ETag.
    pub etag: ETag,
    /// When the part was uploaded, in Unix milliseconds.
    pub modified_unix_ms: u64,
    /// The checksum of the part.
    pub checksum: Option<Checksum>,
    /// Where the bytes are stored.
    pub part: BodyPart,
}

impl PartRecord {
    /// Encodes the record.
    pub fn encode(&self) -> Bytes {
        v1::encode_part_record(self)
    }
    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<PartRecord, BadRecord> {
        decode_versioned("part", record, v1::part_record)
    }
}

/// Chunks that nothing refers to any more, and that are to be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GarbageRecord {
    /// The parts to remove.
    pub parts: Vec<BodyPart>,
    /// The version that the parts belonged to, if it still exists with other parts. Readers of that version
    /// may still need the removed parts. If `None`, the id in the row's key is the version's id.
    pub version: Option<ObjectId>,
    /// Set instead of `parts` if the removed version was a renamed object. Names the original version, whose
    /// record keeps the chunks.
    pub kept: Option<ChunkOwner>,
}

impl GarbageRecord {
    /// Encodes the record.
    pub fn encode(&self) -> Bytes {
        v1::encode_garbage(self)
    }
    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<GarbageRecord, BadRecord> {
        decode_versioned("garbage", record, v1::garbage)
    }
}

/// A rename that is in progress or has happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenameRecord {
    /// Identifies the client's rename request. It is a hash of the client's idempotency token, so a retried
    /// request has the same id. Without a token, the id is random.
    pub id: [u8; 16],
    /// The former key.
    pub from: String,
    /// The new key.
    pub to: String,
    /// The id of the new version. Each attempt uses a different id.
    pub object: ObjectId,
    /// Whether the new version has a copy of the body, instead of the chunks of the former version. This is
    /// known once the new version is written.
    pub is_copied: bool,
    /// The client that requested the rename, recorded for event notifications.
    pub requester: Option<Box<Requester>>,
}

impl RenameRecord {
    /// Encodes the record.
    pub fn encode(&self) -> Bytes {
        v1::encode_rename(self)
    }
    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<RenameRecord, BadRecord> {
        decode_versioned("rename", record, v1::rename)
    }
}

/// The state of a bucket in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketState {
    /// The id of the removal attempt that has sealed the bucket, if any. While it is set, writes are refused.
    pub sealed_by: Option<u64>,
    /// The sequence number of the change that set `settings`.
    pub settings_number: u64,
    /// The settings that apply to the bucket's objects.
    pub settings: BucketSettings,
}

impl BucketState {
    /// Encodes the record.
    pub fn encode(&self) -> Bytes {
        v1::encode_bucket_state(self)
    }
    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<BucketState, BadRecord> {
        decode_versioned("bucket state", record, v1::bucket_state)
    }
}

/// Identifies the record that refers, or will refer, to a chunk. It is stored with the chunk before the
/// manifest is written, so that a chunk without a manifest can be recognized after a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkOwner {
    /// The bucket.
    pub bucket: BucketId,
    /// The key.
    pub key: String,
    /// The version that contains the part, or that the upload will become.
    pub version: ObjectId,
    /// For a part of an upload: the upload and the part number.
    pub upload: Option<(UploadId, u16)>,
}

impl ChunkOwner {
    /// Encodes the record.
    pub fn encode(&self) -> Bytes {
        v1::encode_owner(self)
    }
    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<ChunkOwner, BadRecord> {
        decode_versioned("chunk owner", record, v1::owner)
    }
}

/// An entry of a pack's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackEntry {
    /// The bucket.
    pub bucket: BucketId,
    /// The key.
    pub key: String,
    /// The version that the body belongs to.
    pub version: ObjectId,
    /// The position of the body in the pack, in bytes.
    pub offset: u32,
    /// The stored size of the body in bytes.
    pub len: u32,
}

impl PackEntry {
    /// Size of the directory's entry for a key, in bytes.
    pub(crate) fn bytes(key: &str) -> usize {
        v1::PACK_ENTRY_BYTES + key.len()
    }

    /// Encodes the directory of a pack. Its size does not depend on the offsets.
    pub(crate) fn encode_all(entries: &[PackEntry]) -> Bytes {
        v1::encode_pack_entries(entries)
    }

    /// Decodes the directory of a pack, of any known format.
    pub(crate) fn decode_all(record: &[u8]) -> Result<Vec<PackEntry>, BadRecord> {
        decode_versioned("pack directory", record, v1::pack_entries)
    }
}

/// A pending repair of a part. The chunks to write are the chunks that the part's placement marks as missing,
/// plus `bad_chunks`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepairRecord {
    /// The record that refers to the part.
    pub owner: ChunkOwner,
    /// Bit `i` is set if chunk `i` is missing or damaged, or if its place has moved.
    pub bad_chunks: u32,
    /// Whether one of the chunks was found missing or damaged, for example by a reader or a rebuild. If so,
    /// the repair runs even while moves of data are paused or restricted to other hours.
    pub is_damaged: bool,
    /// Bit `i` is set if chunk `i` could not be fully reconstructed, because too little is left of it and of
    /// the other chunks. Moves do not wait for such a chunk.
    pub unrepairable: u32,
    /// The urgency and size of the repair, as known when the record was written.
    pub work: RepairWork,
}

/// How urgent the repair of a part is, and how much it writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairWork {
    /// Number of chunks that no disk has, but at least 1 if the part was found to be damaged. If it is 0, the
    /// repair only moves chunks to other disks.
    pub lost_chunks: u8,
    /// Bytes to write.
    pub bytes: u64,
}

impl RepairRecord {
    /// Encodes the record.
    pub fn encode(&self) -> Bytes {
        v1::encode_repair(self)
    }
    /// Decodes a record of any known format.
    pub fn decode(record: &[u8]) -> Result<RepairRecord, BadRecord> {
        decode_versioned("repair", record, v1::repair)
    }
}

fn decode_versioned<T>(
    record: &'static str,
    bytes: &[u8],
    v1: impl FnOnce(&mut Fields<'_>) -> Result<T, BadField>,
) -> Result<T, BadRecord> {
    let decode = || {
        let mut fields = Fields::new(bytes);
        fields.expect("record version", v1::VERSION)?;
        let value = v1(&mut fields)?;
        fields.end()?;
        Ok(value)
    };
    decode().map_err(|_: BadField| BadRecord { record })
}

/// Encodes a record that is one number and never changes its format, such as a clock, a generation, or the
/// order of a version.
pub(crate) fn encode_number(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_le_bytes())
}

/// Decodes a record that consists of one number. `record` names the kind of record in the error.
pub(crate) fn decode_number(record: &'static str, bytes: &[u8]) -> Result<u64, BadRecord> {
    let mut fields = Fields::new(bytes);
    let number = fields.u64().and_then(|number| fields.end().map(|()| number));
    number.map_err(|_| BadRecord { record })
}

/// Encodes a record of several numbers. If all numbers after the first are 0, they are omitted, and the
/// record equals the output of [`encode_number`].
pub(crate) fn encode_numbers<const N: usize>(numbers: [u64; N]) -> Bytes {
    let len = if numbers.iter().skip(1).all(|number| *number == 0) { 1 } else { N };
    numbers.iter().take(len).flat_map(|number| number.to_le_bytes()).collect()
}

/// Decodes a record of `N` numbers. If the record contains only one number, the remaining numbers are 0.
pub(crate) fn decode_numbers<const N: usize>(
    record: &'static str,
    bytes: &[u8],
) -> Result<[u64; N], BadRecord> {
    if bytes.len() != 8 && bytes.len() != 8 * N {
        return Err(BadRecord { record });
    }
    let mut numbers = [0; N];
    for (number, bytes) in numbers.iter_mut().zip(bytes.chunks(8)) {
        *number = decode_number(record, bytes)?;
    }
    Ok(numbers)
}

/// Encodes the settings of a bucket.
pub(crate) fn encode_settings(settings: &BucketSettings) -> Bytes {
    let mut out = BytesMut::with_capacity(8);
    out.put_u8(v1::VERSION);
    v1::put_settings(&mut out, settings);
    out.freeze()
}

/// Decodes the settings of a bucket.
pub(crate) fn decode_settings(record: &[u8]) -> Result<BucketSettings, BadRecord> {
    decode_versioned("bucket settings", record, v1::settings)
}

/// Encodes the lock of a version.
pub(crate) fn encode_lock(lock: &ObjectLock) -> Bytes {
    let mut out = BytesMut::with_capacity(16);
    out.put_u8(v1::VERSION);
    v1::put_lock(&mut out, lock);
    out.freeze()
}

/// Decodes the lock of a version.
pub(crate) fn decode_lock(record: &[u8]) -> Result<ObjectLock, BadRecord> {
    decode_versioned("lock", record, v1::lock)
}

#[cfg(test)]
mod tests;
