//! CopyObject, UploadPartCopy and restores from snapshots. A copy borrows the body of its source instead of
//! copying the bytes, whenever the result satisfies the request.

use super::get::{LendableBody, ObjectReader};
use super::put::{Stored, commit_part, is_compressed, owner_of_part};
use super::store::Store;
use crate::api::{
    Checksum, ChecksumAlgorithm, ChecksumKind, ETag, ETagDigest, ETagKind, Encryption, EncryptionScheme,
    INTELLIGENT_TIERING, ObjectError, ObjectHeaders, ObjectInfo, PartInfo, PutOutcome, PutRequest,
    STORAGE_CLASS, UploadPartRequest,
};
use crate::digest::{PartDigest, multipart_checksum};
use crate::partition::borrowing::{borrow, borrow_all};
use crate::partition::classes::Location;
use crate::records::manifest::{BodyPart, Borrowed, ChunkOwner, Manifest, PartRecord, SealedKey};
use crate::stats::counters::count;
use buckets_ring::id::{BucketId, ObjectId};
use bytes::Bytes;
use std::ops::Range;

/// Parts of an upload up to this number may borrow from any source part. A later part borrows only from a
/// source part with the same number. This limits the size of the manifest: parts with matching numbers
/// usually come from a single object, whereas the manifest must name the source of each other part
/// separately.
const PARTS_OF_ANY_SOURCE: u16 = 256;

/// How a copy gets the data key of its source.
enum DataKeyOfCopy {
    /// The data key is encrypted anew for the copy. `None` if the body is not encrypted.
    Own(Option<SealedKey>),
    /// The copy uses the source's encrypted data key unchanged.
    OfSource,
}

impl Store {
    /// Writes the whole source as the current version of another key, as [`Store::put`] does. If the source
    /// was opened with [`Store::open_to_copy`], the copy may share the source's ETag and parts. If the request
    /// names a checksum algorithm, the copy gets a checksum of the whole object, and never a composite one.
    pub async fn copy(&self, request: PutRequest, source: ObjectReader) -> Result<PutOutcome, ObjectError> {
        if source.at_store.is_some()
            && let Some(outcome) = Box::pin(self.copy_through(&request, &source)).await?
        {
            return Ok(outcome);
        }
        let owner = self.new_version(&request).await?;
        let lendable =
            source.lendable.as_deref().filter(|lendable| self.may_share(lendable, source.info(), &request));
        let data_key = match lendable {
            Some(lendable) => self.data_key_of_copy(lendable, &request, &owner).await?,
            None => None,
        };
        self.share_or_copy(request, source, owner, data_key).await
    }

    /// Restores an object from a snapshot to its original key, unchanged. No customer key (SSE-C) is needed.
    /// The encryption changes only if the object was unencrypted and the bucket encrypts all new objects by
    /// now.
    pub async fn restore(
        &self,
        mut request: PutRequest,
        source: ObjectReader,
    ) -> Result<PutOutcome, ObjectError> {
        let owner = self.new_version(&request).await?;
        request.encryption = None;
        let is_plain = source.info().encryption.is_none();
        let is_as_it_was = !is_plain || self.encryption_for(&request.bucket, None).is_none();
        let has_same_key =
            source.lendable.as_ref().is_some_and(|lendable| lendable.sealed_for.key == request.key);
        self.share_or_copy(
            request,
            source,
            owner,
            (is_as_it_was && has_same_key).then_some(DataKeyOfCopy::OfSource),
        )
        .await
    }

    async fn new_version(&self, request: &PutRequest) -> Result<ChunkOwner, ObjectError> {
        let version = ObjectId::from_random(self.core.env.random_id());
        Ok(ChunkOwner::of_version(self.known_bucket(&request.bucket).await?, &request.key, version))
    }

    /// Returns whether a copy may borrow the source's body. The source must be large enough to be worth a
    /// loan, and must already have the storage class, checksum, kind of ETag and compression that the request
    /// needs. Encryption is not checked here.
    fn may_share(&self, lendable: &LendableBody, info: &ObjectInfo, request: &PutRequest) -> bool {
        let source = &lendable.manifest;
        let has_checksum = request.checksum.as_ref().is_none_or(|wanted| {
            whole_checksum(info).is_some_and(|known| known.algorithm == wanted.algorithm)
        });
        let stored_class = |headers: &ObjectHeaders| {
            let (_, class) = headers.iter().find(|(name, _)| name == STORAGE_CLASS)?;
            (class == INTELLIGENT_TIERING || Location::of_class(&self.core, class).is_some())
                .then(|| class.clone())
        };
        let is_gateway = self.look_at_bucket(&request.bucket, |bucket| bucket.settings.gateway().is_some());
        self.is_worth_a_loan(source, source.size)
            && stored_class(&source.headers) == stored_class(&request.headers)
            && is_gateway == Some(false)
            && has_checksum
            && has_fitting_etag(source.etag, request.etags)
            && (may_be_compressed(source)
                || !is_compressed(request.compression.as_deref(), &request.key, &request.headers))
    }

    fn is_worth_a_loan(&self, source: &Manifest, bytes: u64) -> bool {
        // Bodies in a tier can be borrowed, but bodies on a migration source cannot, because writes that are
        // mirrored to that server replace them.
        let is_tier = |remote| {
            self.core.known_remotes().stores.get(&remote).is_some_and(|remote| remote.record.is_tier)
        };
        bytes > self.core.limits.rename_copied_bytes_max
            && source.parts().iter().filter_map(BodyPart::remote).all(is_tier)
            && !source.parts().is_empty()
    }

    /// Returns the source's data key, encrypted for the copy. Returns `None` if the copy needs a different
    /// kind of encryption or a different key.
    async fn data_key_of_copy(
        &self,
        lendable: &LendableBody,
        request: &PutRequest,
        owner: &ChunkOwner,
    ) -> Result<Option<DataKeyOfCopy>, ObjectError> {
        let wanted = self.encryption_for(&request.bucket, request.encryption.clone());
        match (&lendable.manifest.encryption, &wanted) {
            (None, None) => Ok(Some(DataKeyOfCopy::Own(None))),
            (Some(sealed), Some(wanted)) if sealed.scheme == wanted.scheme() => {
                let customer = if let Encryption::Customer(key) = wanted { Some(key) } else { None };
                let sealed =
                    self.core.shared_data_key(sealed, [&lendable.sealed_for, owner], customer).await?;
                Ok(sealed.map(|sealed| DataKeyOfCopy::Own(Some(sealed))))
            }
            _ => Ok(None),
        }
    }

    /// Writes the copy by borrowing the source's body if possible. If `data_key` is `None`, the bytes are
    /// copied instead.
    async fn share_or_copy(
        &self,
        request: PutRequest,
        source: ObjectReader,
        owner: ChunkOwner,
        data_key: Option<DataKeyOfCopy>,
    ) -> Result<PutOutcome, ObjectError> {
        let core = &self.core;
        let size = source.info().size;
        if let (Some(lendable), Some(data_key)) = (source.lendable.as_deref(), data_key) {
            match (
                borrow_all(core, (lendable.lender.clone(), lendable.manifest.clone()), &owner).await?,
                data_key,
            ) {
                (Some(copy), data_key) => {
                    let mut copy =
                        Manifest { modified_unix_ms: core.wall_unix_ms(), lock: request.lock, ..copy };
                    match data_key {
                        DataKeyOfCopy::Own(sealed) => {
                            copy.encryption = sealed;
                            if request.checksum.is_some() {
                                copy.checksum = whole_checksum(source.info());
                            }
                        }
                        DataKeyOfCopy::OfSource => {
                            let ChunkOwner { bucket, version, .. } = lendable.sealed_for;
                            copy.sharing.sealed_for = copy.encryption.as_ref().map(|_| (bucket, version));
                        }
                    }
                    let stored = copy
                        .borrowed_parts()
                        .next()
                        .cloned()
                        .map_or(Stored::Inline(Bytes::new()), Stored::Borrowed);
                    let outcome = self.commit_version(request, &owner, copy, &stored, None).await?;
                    count(&core.counters.bytes_copied_by_reference, size);
                    return Ok(outcome);
                }
                (None, DataKeyOfCopy::OfSource) => return Err(ObjectError::NoSuchSnapshot),
                // The source was removed in the meantime, so it cannot be borrowed. The open reader can still
                // read it, so fall back to copying the bytes.
                (None, DataKeyOfCopy::Own(_)) => {}
            }
        }
        let is_gateway = self.look_at_bucket(&request.bucket, |bucket| bucket.settings.gateway().is_some());
        self.put(request, &mut source.copied(0..size, is_gateway == Some(true)).await).await
    }

    /// Stores a range of the source as a part of an upload, as [`Store::upload_part`] does.
    pub async fn copy_part(
        &self,
        request: UploadPartRequest,
        source: ObjectReader,
        range: Range<u64>,
    ) -> Result<(PartInfo, Option<EncryptionScheme>), ObjectError> {
        let bucket = self.known_bucket(&request.bucket).await?;
        if let Some(lendable) = source.lendable.as_deref()
            && let Some(info) = self.share_part(bucket, &request, lendable, &range).await?
        {
            return Ok((info, None));
        }
        self.upload_part(request, &mut source.copied(range, false).await).await
    }

    /// Adds a part that borrows a range of the source. Returns `None` if the bytes have to be copied instead.
    async fn share_part(
        &self,
        bucket: BucketId,
        request: &UploadPartRequest,
        lendable: &LendableBody,
        range: &Range<u64>,
    ) -> Result<Option<PartInfo>, ObjectError> {
        let core = &self.core;
        let source = &lendable.manifest;
        let size = range.end - range.start;
        let is_plain = source.encryption.is_none() && request.customer_key.is_none();
        let whole = whole_part(source, range).filter(|(number, etag, _)| {
            (request.number <= PARTS_OF_ANY_SOURCE || request.number == *number)
                && has_fitting_etag(*etag, request.etags)
        });
        let Some((_, etag, checksum)) = whole else {
            return Ok(None);
        };
        if !is_plain || !self.is_worth_a_loan(source, size) {
            return Ok(None);
        }
        let upload = self.upload_record(bucket, request).await?;
        // An upload that specifies no checksum algorithm defaults to CRC64NVME, but omits the checksum if the
        // source has none.
        let algorithm = upload.checksum.map_or(ChecksumAlgorithm::Crc64Nvme, |(algorithm, _)| algorithm);
        let checksum = checksum.filter(|checksum| checksum.algorithm == algorithm);
        let is_to_be_compressed = !may_be_compressed(source)
            && is_compressed(request.compression.as_deref(), &request.key, &upload.headers);
        let class = |headers: &ObjectHeaders| headers.iter().find(|(name, _)| name == STORAGE_CLASS).cloned();
        if upload.encryption.is_some()
            || class(&upload.headers) != class(&source.headers)
            || upload.checksum.is_some() && checksum.is_none()
            || is_to_be_compressed
        {
            return Ok(None);
        }
        let owner = owner_of_part(bucket, request);
        let Some(part) =
            borrow(core, (lendable.lender.clone(), source.clone()), range.clone(), &owner).await?
        else {
            return Ok(None);
        };
        let number = request.number;
        let modified_unix_ms = core.wall_unix_ms();
        let record = PartRecord {
            etag,
            modified_unix_ms,
            checksum: checksum.clone(),
            part: Borrowed { number, ..part.clone() }.into(),
        };
        commit_part(core, request, &upload, &owner, record, &Stored::Borrowed(part)).await?;
        count(&core.counters.bytes_copied_by_reference, size);
        Ok(Some(PartInfo { number, size, etag: etag.text(), modified_unix_ms, checksum }))
    }
}

/// Returns the checksum of the whole object, if it is known without reading the body. Instead of a composite
/// CRC, the result is the CRC that the CRCs of the parts combine to.
fn whole_checksum(object: &ObjectInfo) -> Option<Checksum> {
    let Checksum { algorithm, kind, .. } = *object.checksum.as_ref()?;
    if kind == ChecksumKind::FullObject {
        return object.checksum.clone();
    }
    let kind = ChecksumKind::FullObject;
    let of_parts =
        object.parts.iter().map(|part| Some(Checksum { algorithm, kind, value: part.checksum.clone()? }));
    let checksums: Vec<Option<Checksum>> = of_parts.collect();
    let parts = object.parts.iter().zip(&checksums);
    let parts: Vec<_> =
        parts.map(|(part, sum)| PartDigest { size: part.size, checksum: sum.as_ref() }).collect();
    multipart_checksum(algorithm, kind, &parts)
}

/// Returns whether a copy may keep the source's ETag. If MD5 ETags are wanted, a CRC64NVME ETag cannot be
/// kept.
fn has_fitting_etag(known: ETag, wanted: ETagDigest) -> bool {
    known.kind != ETagKind::Crc64Nvme || wanted == ETagDigest::Crc64Nvme
}

/// Returns whether any part of `source` may be compressed. A borrowed part counts, because its compression is
/// unknown.
fn may_be_compressed(source: &Manifest) -> bool {
    source.parts().iter().any(|part| part.own().is_none_or(|part| part.uncompressed_len.is_some()))
}

/// Returns the part number, ETag and checksum of `range`, if the range was uploaded as exactly one object or
/// part and its ETag is known.
fn whole_part(source: &Manifest, range: &Range<u64>) -> Option<(u16, ETag, Option<Checksum>)> {
    if source.etag.parts() == 0 {
        return (*range == (0..source.size)).then(|| (1, source.etag, source.checksum.clone()));
    }
    let mut end = 0;
    let (at, part) = source.uploaded_parts().into_iter().enumerate().find(|(_, part)| {
        end += part.size;
        *range == (end - part.size..end)
    })?;
    let checksum = source.checksum.as_ref().zip(part.checksum);
    let checksum = checksum.map(|(whole, value)| Checksum {
        algorithm: whole.algorithm,
        kind: ChecksumKind::FullObject,
        value,
    });
    Some((part.number, *source.sharing.part_etags.get(at)?, checksum))
}
