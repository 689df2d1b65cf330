//! The description of a version that sites exchange: its manifest, without the data that is specific to one
//! site.

use crate::api::{
    BucketInfo, ChecksumKind, ChecksumRequest, ETagKind, Encryption, EncryptionScheme, ObjectError,
    ObjectHeaders, ObjectInfo, REPLICATION_PENDING, REPLICATION_TO, VersionId, Versioning,
};
use crate::records::manifest::{Body, FormerPart, Manifest, ManifestExtensions, SealedKey};
use buckets_fields::{BadField, Fields, PutFields};
use buckets_ring::id::ObjectId;
use bytes::{BufMut, Bytes, BytesMut};
use std::ops::Range;
use xxhash_rust::xxh3::Xxh3;

/// The maximum length of a stored part, in bytes.
const PART_BYTES_MAX: u64 = 5 << 30;
const PARTS_MAX: usize = 10_000;

/// A version, without its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteVersion {
    /// The version's manifest. For an encrypted version, it contains only the encryption scheme and no data
    /// key.
    pub(super) manifest: Manifest,
    /// The length and the checksum of each non-empty part. The checksum is empty if unknown. A body that was
    /// not uploaded in parts counts as one part, or is divided into parts of `PART_BYTES_MAX` if it is longer
    /// than that.
    pub(super) parts: Vec<(u64, Vec<u8>)>,
}

impl SiteVersion {
    /// The part number that denotes the whole body.
    pub(super) const WHOLE_BODY: u16 = 0;

    pub(crate) fn from_manifest(stored: &Manifest) -> Result<SiteVersion, ObjectError> {
        let scheme = stored.encryption.as_ref().map(|key| key.scheme.clone());
        if matches!(scheme, Some(EncryptionScheme::Customer { .. })) {
            return Err(ObjectError::Unsupported("it is encrypted with a key of its writer (SSE-C)".into()));
        }
        let uploaded = stored.uploaded_parts().into_iter().filter(|part| part.size > 0);
        let mut parts: Vec<_> = uploaded.map(|part| (part.size, part.checksum.unwrap_or_default())).collect();
        if parts.iter().map(|(size, _)| size).sum::<u64>() != stored.size {
            let starts = (0..stored.size).step_by(PART_BYTES_MAX as usize);
            parts = starts.map(|start| (PART_BYTES_MAX.min(stored.size - start), Vec::new())).collect();
        }
        let is_own = |(name, _): &&(String, String)| !name.starts_with(REPLICATION_TO);
        let ManifestExtensions { part_etags, changes, .. } = stored.sharing.clone();
        let manifest = Manifest {
            is_being_renamed: false,
            headers: stored.headers.iter().filter(is_own).cloned().collect(),
            encryption: scheme.map(|scheme| SealedKey { scheme, sealed: Vec::new() }),
            part_checksums: Vec::new(),
            body: if stored.is_delete_marker() { Body::Deleted } else { Body::Inline },
            former_part: FormerPart::default(),
            sharing: ManifestExtensions { part_etags, changes, ..ManifestExtensions::default() },
            checksum: stored.checksum.clone(),
            ..*stored
        };
        Ok(SiteVersion { manifest, parts })
    }

    /// Like [`SiteVersion::from_manifest`], but keeps the headers that record the version's copies at
    /// replication targets. A pending copy is omitted, because a backup does not contain its entry in the
    /// replication queue.
    pub(crate) fn for_backup(stored: &Manifest) -> Result<SiteVersion, ObjectError> {
        let mut version = SiteVersion::from_manifest(stored)?;
        let is_settled_copy = |(name, status): &&(String, String)| {
            name.starts_with(REPLICATION_TO) && status != REPLICATION_PENDING
        };
        version.manifest.headers.extend(stored.headers.iter().filter(is_settled_copy).cloned());
        Ok(version)
    }

    /// The length of the version's body, in bytes.
    pub fn size(&self) -> u64 {
        self.manifest.size
    }

    /// Whether the version is a delete marker, which has no body.
    pub fn is_delete_marker(&self) -> bool {
        self.manifest.is_delete_marker()
    }

    /// The version's headers.
    pub fn headers(&self) -> &ObjectHeaders {
        &self.manifest.headers
    }

    /// The version id that clients see.
    pub fn id(&self) -> VersionId {
        self.manifest.version()
    }

    /// The metadata that clients see, without the list of parts.
    pub fn info(&self) -> ObjectInfo {
        self.manifest.info(Versioning::Enabled)
    }

    /// The lengths of the version's non-empty parts.
    pub fn part_sizes(&self) -> impl Iterator<Item = u64> {
        self.parts.iter().map(|(size, _)| *size)
    }

    /// Returns an id of the version's content. The id differs between any two writes, including writes of the
    /// `null` version, and changes after an append. Tags, ACLs and locks do not affect it.
    pub fn content_id(&self) -> u128 {
        let Manifest { object, etag, size, .. } = self.manifest;
        let mut hash = Xxh3::new();
        hash.update(object.as_bytes());
        hash.update(&etag.digest);
        hash.update(&size.to_le_bytes());
        hash.digest128()
    }

    /// Whether the version's ETag is an MD5, and not a CRC. The ETag of a multipart object does not reveal
    /// that, so `has_md5_parts` decides for such an object.
    pub fn has_md5_etag(&self, has_md5_parts: bool) -> bool {
        match self.manifest.etag.kind {
            ETagKind::Md5 => true,
            ETagKind::Crc64Nvme => false,
            ETagKind::Parts(_) => has_md5_parts,
        }
    }

    /// Prepares this version, or part of a version, to be restored under `key`. A backup can contain the same
    /// `null` version under two keys, if it was renamed during the backup. To keep the two apart, a `null`
    /// version gets a separate id for each key. This is safe because clients never see that id.
    #[must_use]
    pub fn for_restore(mut self, bucket: &BucketInfo, key: &str) -> SiteVersion {
        if self.manifest.is_null {
            let name = [bucket.id.0.as_bytes(), key.as_bytes()].concat();
            self.manifest.object = ObjectId(uuid::Uuid::new_v5(&self.manifest.object.0, &name));
        }
        self
    }

    /// Whether the version's body is sent in several parts.
    pub fn has_parts(&self) -> bool {
        self.parts.len() > 1
    }

    /// Returns the byte range of part `number` in the body, and a description with everything needed to store
    /// that part. Parts are numbered from 1. The number 0, which only [`super::Receiver::damaged_parts`]
    /// returns, denotes the whole body.
    pub fn part(&self, number: u16) -> Option<(Range<u64>, SiteVersion)> {
        if number == SiteVersion::WHOLE_BODY {
            return Some((0..self.size(), self.clone()));
        }
        let (before, rest) = self.parts.split_at_checked(usize::from(number).checked_sub(1)?)?;
        let start = before.iter().map(|(size, _)| size).sum::<u64>();
        let part = rest.first()?.clone();
        let manifest = Manifest {
            size: part.0,
            sharing: ManifestExtensions::default(),
            headers: self.manifest.headers.clone(),
            encryption: self.manifest.encryption.clone(),
            checksum: self.manifest.checksum.clone(),
            part_checksums: Vec::new(),
            body: Body::Inline,
            ..self.manifest
        };
        Some((start..start + part.0, SiteVersion { manifest, parts: vec![part] }))
    }

    /// Returns the id under which this site stores the version. A `null` version gets an id derived from its
    /// sequence number, so that the id changes when the object grows by an append. This is safe because
    /// clients never see the id of a `null` version.
    pub(super) fn own_id(&self) -> ObjectId {
        let Manifest { object, order, is_null, .. } = self.manifest;
        if is_null { ObjectId(uuid::Uuid::new_v5(&object.0, &order.to_le_bytes())) } else { object }
    }

    pub(super) fn encryption(&self) -> Option<Encryption> {
        Some(match self.manifest.encryption.clone()?.scheme {
            EncryptionScheme::Kms { key_id, context, bucket_key, has_two_layers } => {
                Encryption::Kms { key_id, context, bucket_key: Some(bucket_key), has_two_layers }
            }
            EncryptionScheme::S3 | EncryptionScheme::Customer { .. } => Encryption::S3,
        })
    }

    /// Returns the checksum that the original writer stored for the single part that this value describes.
    /// `is_whole` is true if that part is the whole body.
    pub(super) fn expected_checksum(&self, is_whole: bool) -> Option<ChecksumRequest> {
        let whole = self.manifest.checksum.as_ref()?;
        let value = match self.parts.first() {
            Some((_, value)) if !value.is_empty() => value,
            _ if is_whole && whole.kind == ChecksumKind::FullObject => &whole.value,
            _ => return None,
        };
        Some(ChecksumRequest { algorithm: whole.algorithm, expected: Some(value.clone()) })
    }

    /// Returns the concatenated checksums of all parts, as a manifest stores them. The result is empty if any
    /// part has no checksum.
    pub(super) fn part_checksums(&self) -> Vec<u8> {
        let len = self.manifest.checksum.as_ref().map(|whole| whole.algorithm.value_bytes());
        if self.parts.iter().all(|(_, value)| Some(value.len()) == len) {
            self.parts.iter().flat_map(|(_, value)| value).copied().collect()
        } else {
            Vec::new()
        }
    }

    /// Encodes the version for sending to another site.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_bytes_of(&self.manifest.encode());
        out.put_list(&self.parts, |out, (size, checksum)| {
            out.put_u64_le(*size);
            out.put_short(checksum);
        });
        out.freeze()
    }

    /// Decodes the output of [`SiteVersion::encode`]. Returns `None` if the input is invalid.
    pub fn decode(bytes: &[u8]) -> Option<SiteVersion> {
        SiteVersion::decode_with(bytes, SiteVersion::from_manifest)
    }

    /// Like [`SiteVersion::decode`], but keeps the headers that record the version's copies at replication
    /// targets.
    pub fn decode_from_backup(bytes: &[u8]) -> Option<SiteVersion> {
        SiteVersion::decode_with(bytes, SiteVersion::for_backup)
    }

    fn decode_with(
        bytes: &[u8],
        describe: fn(&Manifest) -> Result<SiteVersion, ObjectError>,
    ) -> Option<SiteVersion> {
        let read = |fields: &mut Fields<'_>| {
            let manifest = Manifest::decode(fields.bytes()?)?;
            let parts = fields.list(|fields| Ok((fields.u64()?, fields.short()?.to_vec())))?;
            fields.end().map(|()| (manifest, parts))
        };
        let read: Result<_, BadField> = read(&mut Fields::new(bytes));
        let (manifest, parts): (Manifest, Vec<(u64, Vec<u8>)>) = read.ok()?;
        let is_valid = parts.len() <= PARTS_MAX
            && parts.iter().all(|(size, _)| (1..=PART_BYTES_MAX).contains(size))
            && parts.iter().map(|(size, _)| size).sum::<u64>() == manifest.size
            && (manifest.body == Body::Inline || manifest.body == Body::Deleted && manifest.size == 0)
            && manifest.order().timestamp().is_valid();
        if !is_valid {
            return None;
        }
        // Rebuild the manifest to strip the site-specific fields, which must never be accepted from another
        // site.
        let manifest = describe(&manifest).ok()?.manifest;
        Some(SiteVersion { manifest, parts })
    }
}
