//! Stores the versions that another site sends.
//!
//! What must hold:
//! - A version keeps its id, but its chunks get new ids with each attempt.
//! - A body is verified against the checksum that its original writer stored, if there is such a checksum.

use super::SiteVersion;
use crate::api::{
    BodySource, BucketInfo, ChecksumAlgorithm, CompressionRules, ETagDigest, LABELLED_CLASSES, ObjectError,
    ObjectLock, RemovedVersion, STORAGE_CLASS,
};
use crate::body::encryption::DataKey;
use crate::chunk::{WriteOptions, lenders};
use crate::digest::BodyDigest;
use crate::net::message::partition_op::{AbortUpload, InBucket};
use crate::net::message::results::Merged;
use crate::net::message::{Refusal, SiteOp, TypedRequest, site_op};
use crate::object::invariants;
use crate::object::put::{BodyWriter, Stored, commit, is_compressed};
use crate::object::store::Store;
use crate::partition::borrowing::find_kept;
use crate::partition::classes::Location;
use crate::records::manifest::{Body, ChunkOwner, Manifest, PartRecord, SealedKey, UploadRecord};
use crate::stats::counters::count;
use buckets_ring::id::{ObjectId, UploadId};
use bytes::Bytes;

/// Receives the versions that another site sends for one key of a local bucket.
#[derive(Clone, Copy)]
pub struct Receiver<'a> {
    /// The local object store.
    pub store: &'a Store,
    /// The bucket that receives the versions.
    pub bucket: &'a BucketInfo,
    /// The bucket's compression rules.
    pub compression: Option<&'a CompressionRules>,
    /// The object key.
    pub key: &'a str,
    /// The number of the sending site.
    pub from: u8,
}

impl Receiver<'_> {
    /// Applies the other site's removal of a version, unless the version's lock was changed at this site in
    /// the meantime.
    pub async fn removal(self, removed: RemovedVersion) -> Result<(), ObjectError> {
        if !removed.order().timestamp().is_valid() {
            return Err(ObjectError::Unsupported("no version has such an order".into()));
        }
        let op = site_op::MergeRemoval { key: self.key.to_owned(), from: self.from, removed };
        Ok(self.store.ask_about(self.bucket.id, self.key, op).await?)
    }

    /// Merges a version whose body was not sent. Returns the numbers of the parts that must be sent first, or
    /// an empty list if the merge is complete.
    pub async fn described(self, version: &SiteVersion) -> Result<Vec<u16>, ObjectError> {
        let parts =
            (!version.is_delete_marker()).then(|| version.parts.iter().map(|(size, _)| *size).collect());
        let manifest = Box::new(self.manifest_of(version));
        let op = site_op::Merge { key: self.key.to_owned(), from: self.from, manifest, inline: None, parts };
        match self.store.ask_about(self.bucket.id, self.key, op).await? {
            Merged::Done => Ok(Vec::new()),
            Merged::Lacking(parts) => Ok(parts),
        }
    }

    /// Merges a version that has at most one part, together with its body.
    pub async fn whole(self, version: &SiteVersion, body: &mut dyn BodySource) -> Result<(), ObjectError> {
        let (manifest, inline, stored, owner) = self.store_whole(version, body).await?;
        let manifest = Box::new(manifest);
        let op = site_op::Merge { key: self.key.to_owned(), from: self.from, manifest, inline, parts: None };
        match self.commit(op, &stored, &owner).await {
            Err(Refusal::Object(ObjectError::PreconditionFailed)) => Ok(()),
            answer => Ok(answer.map(drop)?),
        }
    }

    /// Stores the body of a version that has at most one part. Returns what has to be committed: the manifest,
    /// the row of an inline body, the stored body and its owner.
    pub(super) async fn store_whole(
        self,
        version: &SiteVersion,
        body: &mut dyn BodySource,
    ) -> Result<(Manifest, Option<Bytes>, Stored, ChunkOwner), ObjectError> {
        if version.has_parts() || version.is_delete_marker() {
            return Err(ObjectError::Unsupported("this version cannot be sent with its body".into()));
        }
        let mut manifest = self.manifest_of(version);
        if manifest.is_null {
            // A `null` version can get a random id, because clients never see that id. The id is not needed
            // to find separately sent parts either, because this body arrives whole.
            manifest.object = ObjectId::from_random(self.store.core.env.random_id());
        }
        let owner = ChunkOwner::of_version(self.bucket.id, self.key, manifest.object);
        let (data_key, sealed) = self.new_key(version, &owner).await?.unzip();
        let stored = self.write(version, &manifest, &owner, data_key.as_ref(), body).await?;
        let mut inline = None;
        if let Stored::Inline(row) = &stored {
            inline = (manifest.size > 0).then(|| row.clone());
        }
        if let Some(part) = stored.part() {
            manifest.body = Body::of_part(part.with_number(manifest.etag.parts().min(1)));
        }
        if sealed.is_some() {
            manifest.sharing.part_etags.clear();
        }
        Ok((Manifest { encryption: sealed, ..manifest }, inline, stored, owner))
    }

    /// Stores one part of a version that has several parts. `part` must come from [`SiteVersion::part`].
    pub async fn part(
        self,
        number: u16,
        part: &SiteVersion,
        body: &mut dyn BodySource,
    ) -> Result<(), ObjectError> {
        let core = &self.store.core;
        let manifest = self.manifest_of(part);
        let upload =
            if part.parts.len() == 1 && number > 0 { UploadId::of_copy(manifest.object) } else { None };
        let upload = upload.ok_or_else(|| ObjectError::Unsupported("this is no part of a version".into()))?;
        let of_version = ChunkOwner::of_version(self.bucket.id, self.key, manifest.object);
        let get = site_op::GetGathering { key: self.key.to_owned(), upload };
        let (data_key, encryption) = match self.store.ask_about(self.bucket.id, self.key, get).await? {
            Some(record) => match record.encryption {
                Some(sealed) => Some((core.data_key(&sealed, &of_version, None).await?, sealed)),
                None => None,
            },
            None => self.new_key(part, &of_version).await?,
        }
        .unzip();
        let owner = ChunkOwner { upload: Some((upload, number)), ..of_version };
        let stored = self.write(part, &manifest, &owner, data_key.as_ref(), body).await?;
        let Some(written) = stored.part() else {
            return Err(ObjectError::Internal("a part of a version was stored inline".into()));
        };
        let now = core.wall_unix_ms();
        let record = Box::new(UploadRecord {
            initiated_unix_ms: now,
            begun_clock_ms: 0,
            headers: Vec::new(),
            lock: ObjectLock::default(),
            encryption,
            has_late_key: false,
            checksum: None,
            initiator: String::new(),
        });
        let written = written.with_number(number);
        let part = Box::new(PartRecord {
            etag: manifest.etag,
            modified_unix_ms: now,
            checksum: None,
            part: written,
        });
        let op = site_op::GatherPart { key: self.key.to_owned(), upload, record, part };
        Ok(self.commit(op, &stored, &owner).await?)
    }

    /// Frees the parts collected so far for a version that the other site no longer has.
    pub async fn abandon(self, version: &SiteVersion) -> Result<(), ObjectError> {
        let Some(upload) = UploadId::of_copy(version.own_id()) else { return Ok(()) };
        let core = &self.store.core;
        let op = AbortUpload { bucket: self.bucket.id, key: self.key.to_owned(), upload };
        match core.ask_group(core.map.group_for(self.bucket.id, self.key), op).await {
            Err(Refusal::Object(ObjectError::NoSuchUpload)) => Ok(()),
            aborted => Ok(aborted?),
        }
    }

    pub(super) fn manifest_of(self, version: &SiteVersion) -> Manifest {
        let mut manifest = Manifest {
            object: version.own_id(),
            encryption: None,
            part_checksums: version.part_checksums(),
            ..version.manifest.clone()
        };
        let is_known = |class: &str| {
            LABELLED_CLASSES.contains(&class) || Location::of_class(&self.store.core, class).is_some()
        };
        manifest.headers.retain(|(name, value)| name != STORAGE_CLASS || is_known(value));
        manifest
    }

    /// Returns the data key for a received version, or `None` if it is stored unencrypted. A version that was
    /// unencrypted at the sender gets this bucket's default encryption. If the version existed here before
    /// and its body is still kept, that body's data key is reused, because copies and snapshots will read the
    /// new body with that key.
    async fn new_key(
        self,
        version: &SiteVersion,
        owner: &ChunkOwner,
    ) -> Result<Option<(DataKey, SealedKey)>, ObjectError> {
        let core = &self.store.core;
        if owner.version == version.own_id()
            && let Some(kept) = find_kept(core, owner).await?
        {
            let Some(sealed) = &kept.encryption else { return Ok(None) };
            let sealed_for = kept.sealed_owner(owner.bucket, &owner.key);
            return core.renamed_data_key(sealed, [&sealed_for, owner], None).await.map(Some);
        }
        match self.store.encryption_for(&self.bucket.name, version.encryption()) {
            Some(encryption) => core.new_data_key(&encryption, owner).await.map(Some),
            None => Ok(None),
        }
    }

    /// Writes the body of `sent`, which must describe a single part.
    async fn write(
        self,
        sent: &SiteVersion,
        manifest: &Manifest,
        owner: &ChunkOwner,
        key: Option<&DataKey>,
        body: &mut dyn BodySource,
    ) -> Result<Stored, ObjectError> {
        let core = &self.store.core;
        let length = manifest.size;
        let is_whole = owner.upload.is_none();
        let is_large =
            length >= if is_whole { core.limits.spread_bytes_min } else { lenders::PART_BYTES_MIN };
        let number = || core.env.random_u64();
        let destination = lenders::destination(
            core,
            (self.bucket.id, self.key),
            &manifest.headers,
            Some(length),
            is_large,
            number,
        )?;
        // An encrypted body is not stored inline: packs identify an inline body by its version id, and this
        // version may have been stored here before with a different data key.
        let is_inline =
            is_whole && (length == 0 || key.is_none() && length <= core.map.inline_bytes_max as u64);
        let writer = BodyWriter {
            core,
            // An inline body must begin with the id of its version. Any other body gets a new id with each
            // attempt.
            object: if is_inline { manifest.object } else { ObjectId::from_random(core.env.random_id()) },
            owner,
            inline_max: if is_inline { core.map.inline_bytes_max } else { 0 },
            is_compressed: is_compressed(self.compression, self.key, &manifest.headers),
            key,
            options: WriteOptions::default(),
        };
        let expected = sent.expected_checksum(is_whole);
        let algorithm = expected.as_ref().map_or(ChecksumAlgorithm::Crc64Nvme, |expected| expected.algorithm);
        let digest = BodyDigest::new(ETagDigest::Crc64Nvme, None, algorithm);
        let (stored, _) =
            writer.write_to(&destination, Some(length), body, digest, expected.as_ref()).await?;
        if let Some(part) = stored.part() {
            core.enforce(invariants::has_new_id(manifest.object, &part), &self.key)?;
        }
        count(&core.counters.bytes_written, length);
        Ok(stored)
    }

    pub(super) async fn commit<Op: TypedRequest<Message = SiteOp>>(
        self,
        op: Op,
        stored: &Stored,
        owner: &ChunkOwner,
    ) -> Result<Op::Result, Refusal> {
        commit(&self.store.core, InBucket(self.bucket.id, op), stored, owner).await
    }
}
