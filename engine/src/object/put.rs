//! PutObject and UploadPart: from reading the body to the durable manifest.

use super::lazy_commit;
use super::lone_put::MediumPut;
use super::store::{Kind, Store};
use crate::api::{
    BodyError, BodySource, ChecksumAlgorithm, ChecksumRequest, CompressionRules, EncryptionScheme,
    MIGRATED_FROM, ObjectError, ObjectHeaders, PartInfo, PutOutcome, PutRequest, UploadPartRequest,
    VersionId,
};
use crate::body::block_reader::BlockReader;
use crate::body::compression::{BLOCK_BYTES, CompressingStream, read_block};
use crate::body::encryption::{DataKey, EncryptingBody};
use crate::body::preceded::Preceded;
use crate::chunk::lenders::{self, Destination, PART_BYTES_MIN};
use crate::chunk::{UploadMemory, WriteOptions, drop_part, shared_flush, write_part_with};
use crate::core::Core;
use crate::digest::{BodyDigest, Digested};
use crate::in_place::pin_in_place;
use crate::map::DiskOpening;
use crate::net::message::results::{Committed, Lookup, PartUse};
use crate::net::message::{PartitionOp, Refusal, TypedRequest, partition_op};
use crate::partition::borrowing::new_loan;
use crate::records::manifest::{
    Body, BodyPart, Borrowed, ChunkOwner, FormerPart, Gap, Manifest, ManifestExtensions, Part, PartRecord,
    UploadRecord,
};
use crate::records::packages;
use crate::stats::counters::count;
use buckets_env::AlignedBuf;
use buckets_ring::id::{BucketId, ObjectId};
use bytes::Bytes;
use futures::future::Either;
use futures::future::LocalBoxFuture;
use std::rc::Rc;

/// Maximum size of a body that is stored as one part, in bytes (AWS: 5 GiB).
const PUT_BYTES_MAX: u64 = 5 << 30;
/// Inline bodies of at least this size have their MD5s computed in batches. Hashing a shorter body takes less
/// time than waiting for a batch.
const MD5_TOGETHER_BYTES_MIN: usize = 1 << 10;

impl Store {
    /// Writes the body as the current version of its key. The version is durable when this returns, unless
    /// the deployment flushes in the background.
    pub async fn put(
        &self,
        request: PutRequest,
        body: &mut dyn BodySource,
    ) -> Result<PutOutcome, ObjectError> {
        self.put_boxed(request, body).await
    }

    fn put_boxed<'a>(
        &'a self,
        mut request: PutRequest,
        body: &'a mut dyn BodySource,
    ) -> LocalBoxFuture<'a, Result<PutOutcome, ObjectError>> {
        pin_in_place(|| async move {
            let core = &self.core;
            if let Some(length) = request.length.filter(|length| self.puts_in_parts(*length)) {
                return pin_in_place(|| self.put_in_parts(request, length, body)).await;
            }
            let bucket = match self.kind_of(&request.bucket).await? {
                Kind::Own(bucket) => bucket,
                Kind::Gateway(id, gateway) => return self.put_through((id, gateway), request, body).await,
            };
            let is_large = request.length.is_some_and(|length| length >= core.limits.spread_bytes_min);
            let number = || core.env.random_u64();
            let destination = lenders::destination(
                core,
                (bucket, &request.key),
                &request.headers,
                request.length,
                is_large,
                number,
            )?;
            let algorithm = request.checksum.as_ref().map_or(ChecksumAlgorithm::Crc64Nvme, |c| c.algorithm);
            let digest = BodyDigest::new(request.etags, request.content_md5, algorithm);
            let object = ObjectId::from_random(core.env.random_id());
            let owner = ChunkOwner { bucket, key: request.key.clone(), version: object, upload: None };

            let encryption = self.encryption_for(&request.bucket, request.encryption.take());
            let (data_key, sealed_key) = match encryption {
                Some(encryption) => Some(core.new_data_key(&encryption, &owner).await?).unzip(),
                None => (None, None),
            };

            let data_key = data_key.as_ref();
            let is_compressed = is_compressed(request.compression.as_deref(), &request.key, &request.headers);
            let medium = MediumPut::begin(core, request.length);
            let inline_max = match request.length {
                // A body that is written inline is not compressed, so the inline limit is raised only for a
                // body that would not be compressed anyway.
                Some(length) if medium.as_ref().is_some_and(|put| put.is_alone) && !is_compressed => {
                    packages::stored_len(length) as usize
                }
                _ => core.map.inline_bytes_max,
            };
            let opening = match destination {
                Destination::OwnPartition => shared_flush::only_disk(core),
                Destination::Lender(_) => None,
            };
            let options = WriteOptions {
                shares_flush: opening.is_some(),
                may_cache: request.headers.iter().all(|(name, _)| name != MIGRATED_FROM),
            };
            let writer =
                BodyWriter { core, object, owner: &owner, inline_max, is_compressed, key: data_key, options };
            let (stored, digested) = writer
                .write_to(&destination, request.length, body, digest, request.checksum.as_ref())
                .await?;
            let lazy_record = if matches!(stored, Stored::Chunked(_)) { opening } else { None };

            let manifest = Manifest {
                object,
                order: 0,
                is_null: false,
                is_being_renamed: false,
                size: digested.size,
                etag: data_key.map_or(digested.etag, |key| key.etag(digested.etag)),
                modified_unix_ms: core.wall_unix_ms(),
                headers: Vec::new(),
                lock: request.lock,
                encryption: sealed_key,
                checksum: Some(digested.checksum),
                part_checksums: Vec::new(),
                body: stored.part().map_or(Body::Inline, Body::of_part),
                former_part: FormerPart::default(),
                sharing: ManifestExtensions::default(),
            };
            let outcome = self.commit_version(request, &owner, manifest, &stored, lazy_record).await?;
            count(&core.counters.bytes_written, outcome.size);
            Ok(outcome)
        })
    }

    /// Makes a stored body the current version of its key, with the headers of the request. `lazy_record` is
    /// set if the record of the body's chunk may still be only in memory: see [`shared_flush`].
    pub(super) async fn commit_version(
        &self,
        request: PutRequest,
        owner: &ChunkOwner,
        manifest: Manifest,
        stored: &Stored,
        lazy_record: Option<DiskOpening>,
    ) -> Result<PutOutcome, ObjectError> {
        debug_assert!(owner.version == manifest.object && owner.key == request.key && owner.upload.is_none());
        let mut outcome = PutOutcome::from_manifest(&manifest);
        let inline = match stored {
            Stored::Inline(row) if outcome.size > 0 => Some(row.clone()),
            _ => None,
        };
        let op = partition_op::Put {
            bucket: owner.bucket,
            key: request.key,
            manifest: Box::new(Manifest { headers: request.headers, ..manifest }),
            inline,
            condition: request.condition,
            created_by: request.created_by,
            requester: request.requester,
        };
        let core = &self.core;
        let group = core.map.group_for(owner.bucket, &owner.key);
        let answer = match lazy_record {
            Some(opening) => pin_in_place(|| lazy_commit::put(core, group, op, opening)).await,
            None => core.ask_group(group, op).await,
        };
        outcome.version = match settle_chunks(core, answer, stored, owner).await {
            Ok(Committed::Version(version)) => version,
            Ok(Committed::WithLaterTime(copied)) => {
                outcome.modified_unix_ms = copied.modified_unix_ms;
                copied.version
            }

            Err(Refusal::Unknown) => Box::pin(self.find_written(&request.bucket, owner, stored)).await?,
            Err(refusal) => return Err(refusal.into()),
        };
        Ok(outcome)
    }

    /// Checks whether a write was committed although its leader was lost before answering, and returns the
    /// version id if so. If the write is not the key's current version, the outcome stays unknown, because it
    /// may have been overwritten.
    pub(super) async fn find_written(
        &self,
        bucket: &str,
        owner: &ChunkOwner,
        stored: &Stored,
    ) -> Result<Option<VersionId>, ObjectError> {
        let core = &self.core;
        let versioning = self.find_bucket(bucket, |record| record.info.settings.versioning).await;
        // The bucket may have been removed since the write. The outcome of the write is then still unknown.
        let versioning = versioning.map_err(|_| Refusal::Unknown)?;
        let group = core.map.group_for(owner.bucket, &owner.key);
        let get =
            partition_op::Get { bucket: owner.bucket, key: owner.key.clone(), version: None, body: false };
        match core.read_with_majority(group, get).await {
            Ok(Lookup::Object(manifest, _)) if manifest.object == owner.version => {
                if let Stored::Chunked(part) = stored {
                    core.confirm_chunks(part, owner);
                }
                Ok(manifest.shown_version(versioning))
            }
            _ => Err(Refusal::Unknown.into()),
        }
    }

    /// Stores a part of an upload, and returns its description and encryption scheme. The part is durable
    /// when this returns, unless the deployment flushes in the background.
    pub async fn upload_part(
        &self,
        request: UploadPartRequest,
        body: &mut dyn BodySource,
    ) -> Result<(PartInfo, Option<EncryptionScheme>), ObjectError> {
        let core = &self.core;
        let bucket = self.known_bucket(&request.bucket).await?;
        check_length(request.length)?;
        let is_large = request.length.is_some_and(|length| length >= PART_BYTES_MIN);
        let upload = self.upload_record(bucket, &request).await?;
        let number = || lenders::number_of(request.upload, request.number);
        let destination = lenders::destination(
            core,
            (bucket, &request.key),
            &upload.headers,
            request.length,
            is_large,
            number,
        )?;
        let expected = upload.checksum.map(|(algorithm, _)| algorithm);
        let sent = request.checksum.as_ref().map(|checksum| checksum.algorithm);
        if let (Some(expected), Some(sent)) = (expected, sent)
            && expected != sent
        {
            let [expected, sent] = [expected, sent].map(|algorithm| format!("{algorithm:?}").to_lowercase());
            return Err(ObjectError::Conflict(format!(
                "Checksum Type mismatch occurred, expected checksum Type: {expected}, actual checksum Type: {sent}"
            )));
        }
        // An upload that specifies no algorithm gets a CRC64NVME checksum. That requires a CRC64NVME of each
        // part, whichever checksum the client sends with the part.
        let stored_algorithm = expected.unwrap_or(ChecksumAlgorithm::Crc64Nvme);
        let algorithm = sent.unwrap_or(stored_algorithm);
        let digest = BodyDigest::new(request.etags, request.content_md5, algorithm).storing(stored_algorithm);
        let object = ObjectId::from_random(core.env.random_id());
        let owner = owner_of_part(bucket, &request);
        let data_key = match &upload.encryption {
            Some(sealed) => Some(core.data_key(sealed, &owner, request.customer_key.as_ref()).await?),
            None if request.customer_key.is_some() => return Err(ObjectError::WrongKey),
            None => None,
        };
        let key = data_key.as_ref();
        let is_compressed = is_compressed(request.compression.as_deref(), &request.key, &upload.headers);
        let writer = BodyWriter {
            core,
            object,
            owner: &owner,
            inline_max: 0,
            is_compressed,
            key,
            options: WriteOptions::default(),
        };
        let (stored, Digested { etag, checksum, stored: stored_checksum, size }) =
            writer.write_to(&destination, request.length, body, digest, request.checksum.as_ref()).await?;
        let part = stored
            .part()
            .unwrap_or(BodyPart::Gap(Gap { object, number: 0, len: 0 }))
            .with_number(request.number);
        let etag = key.map_or(etag, |key| key.etag(etag));
        let record = PartRecord {
            etag,
            modified_unix_ms: core.wall_unix_ms(),
            checksum: stored_checksum.or_else(|| Some(checksum.clone())),
            part,
        };
        // Clients repeat the checksum of a part when they complete the upload, and with SSE-C they then need the
        // key. A client that has not asked for checksums does not send the key there.
        let is_checksum_shown = request.customer_key.is_none() || expected.is_some() || sent.is_some();
        let info = PartInfo {
            number: request.number,
            size,
            etag: etag.text(),
            modified_unix_ms: record.modified_unix_ms,
            checksum: is_checksum_shown.then_some(checksum),
        };
        commit_part(core, &request, &upload, &owner, record, &stored).await?;
        count(&core.counters.bytes_written, size);
        Ok((info, upload.encryption.map(|key| key.scheme)))
    }

    pub(super) async fn upload_record(
        &self,
        bucket: BucketId,
        request: &UploadPartRequest,
    ) -> Result<UploadRecord, ObjectError> {
        let get = partition_op::GetUpload { bucket, key: request.key.clone(), upload: request.upload };
        Ok(*self.core.ask_group(self.core.map.group_for(bucket, &request.key), get).await?)
    }
}

pub(super) fn owner_of_part(bucket: BucketId, request: &UploadPartRequest) -> ChunkOwner {
    let version = ObjectId::of_upload(request.upload);
    ChunkOwner { bucket, key: request.key.clone(), version, upload: Some((request.upload, request.number)) }
}

/// Adds a stored part to its upload. `upload` is the upload's record as it was when the part was begun.
pub(super) async fn commit_part(
    core: &Rc<Core>,
    request: &UploadPartRequest,
    upload: &UploadRecord,
    owner: &ChunkOwner,
    record: PartRecord,
    stored: &Stored,
) -> Result<(), Refusal> {
    let object = record.part.id();
    let record = Box::new(record);
    let op = partition_op::PutPart {
        bucket: owner.bucket,
        key: request.key.clone(),
        upload: request.upload,
        record,
        late_key: upload.late_key().cloned().map(Box::new),
    };
    match commit(core, op, stored, owner).await {
        Err(Refusal::Unknown) => Box::pin(find_part(core, object, owner, stored)).await,
        answer => answer,
    }
}

/// Commits a part that was written for `lender` to the lender's record, and returns it as a part that
/// `borrower` borrows.
async fn leave_at(
    core: &Rc<Core>,
    lender: &ChunkOwner,
    stored: Stored,
    borrower: &ChunkOwner,
) -> Result<Stored, ObjectError> {
    debug_assert!(lender.is_single_part() && !borrower.is_single_part());
    let Stored::Chunked(part) = &stored else { return Ok(stored) };
    let (id, loan, borrowed) = new_loan(core, lender, 0..part.body_len(), borrower);
    let manifest = Box::new(Manifest::of_shared_part(lender.version, part.clone().into(), None));
    let op = partition_op::LendNew { lender: lender.clone(), manifest, id, loan };
    let answer = match commit(core, op, &stored, lender).await {
        // The leader was lost during the commit. Ask the next leader whether the part was committed.
        Err(Refusal::Unknown) => find_part(core, part.object, lender, &stored).await,
        answer => answer.map(drop),
    };
    Ok(answer.map(|()| Stored::Borrowed(borrowed))?)
}

/// Succeeds if a part of an upload was committed although its leader was lost before answering. The commit is
/// not retried, because another request may have replaced the part since, which would make its chunks
/// garbage.
async fn find_part(
    core: &Rc<Core>,
    object: ObjectId,
    owner: &ChunkOwner,
    stored: &Stored,
) -> Result<(), Refusal> {
    let query = partition_op::AbandonIfUnreferenced { owner: owner.clone(), object };
    let Ok(PartUse::Referenced) = core.ask_group(core.map.group_for(owner.bucket, &owner.key), query).await
    else {
        return Err(Refusal::Unknown);
    };
    if let Stored::Chunked(part) = stored {
        core.confirm_chunks(part, owner);
    }
    Ok(())
}

/// A body that has been stored, but whose object or part record is not committed yet.
pub(super) enum Stored {
    /// The value of the row with the inline body: the object's id, then the body.
    Inline(Bytes),
    /// Written to the disks.
    Chunked(Part),
    /// The body belongs to another record, which has recorded the loan.
    Borrowed(Borrowed),
}

impl Stored {
    /// Returns the part that a record uses to refer to this body, or `None` for an inline body.
    pub(super) fn part(&self) -> Option<BodyPart> {
        match self {
            Stored::Inline(_) => None,
            Stored::Chunked(part) => Some(part.clone().into()),
            Stored::Borrowed(part) => Some(part.clone().into()),
        }
    }
}

/// Stores the body of an object, or of a part.
#[derive(Clone, Copy)]
pub(super) struct BodyWriter<'a> {
    pub(super) core: &'a Rc<Core>,
    /// The id of the stored part.
    pub(super) object: ObjectId,
    pub(super) owner: &'a ChunkOwner,
    /// The body is stored inline if its stored length is at most this many bytes.
    pub(super) inline_max: usize,
    /// Whether to try compression. The body is compressed only if that is worthwhile.
    pub(super) is_compressed: bool,
    /// The key that encrypts the body, if it is to be encrypted.
    pub(super) key: Option<&'a DataKey>,
    /// The options for writing chunks. If [`WriteOptions::shares_flush`] is set, the caller must commit the
    /// body as [`shared_flush`] describes, because the chunk's record may not be durable yet.
    pub(super) options: WriteOptions,
}

/// Returns whether the bucket's compression rules match a new object with this key and these headers.
pub(super) fn is_compressed(rules: Option<&CompressionRules>, key: &str, headers: &ObjectHeaders) -> bool {
    rules.is_some_and(|rules| rules.match_object(key, headers))
}

impl<'a> BodyWriter<'a> {
    /// Like [`BodyWriter::write_verified`], but if the destination is a lender, the body is stored there and
    /// borrowed. The function is not `async`, so that its future does not hold a second copy of the digest.
    pub(super) fn write_to(
        self,
        destination: &'a Destination,
        length: Option<u64>,
        body: &'a mut dyn BodySource,
        digest: BodyDigest,
        checksum: Option<&'a ChecksumRequest>,
    ) -> impl Future<Output = Result<(Stored, Digested), ObjectError>> {
        match destination {
            Destination::OwnPartition => Either::Left(self.write_verified(length, body, digest, checksum)),
            Destination::Lender(lender) => Either::Right(Box::pin(async move {
                let writer = BodyWriter { owner: lender, ..self };
                let (stored, digested) = writer.write_verified(length, body, digest, checksum).await?;
                Ok((leave_at(self.core, lender, stored, self.owner).await?, digested))
            })),
        }
    }

    /// Reads and stores the whole body, and compares its digests with those that the client has sent.
    pub(super) async fn write_verified(
        self,
        length: Option<u64>,
        body: &mut dyn BodySource,
        mut digest: BodyDigest,
        checksum: Option<&ChecksumRequest>,
    ) -> Result<(Stored, Digested), ObjectError> {
        let stored = self.write(length, body, &mut digest).await?;
        match digest.finish(checksum, body.trailing_checksum()) {
            Ok(digested) => Ok((stored, digested)),
            Err(error) => {
                discard(self.core, &stored).await;
                Err(error)
            }
        }
    }

    /// Reads and stores the whole body.
    pub(super) async fn write(
        self,
        length: Option<u64>,
        body: &mut dyn BodySource,
        digest: &mut BodyDigest,
    ) -> Result<Stored, ObjectError> {
        let core = self.core;
        let inline_max = core.map.inline_bytes_max;
        let memory = &UploadMemory::new(body.is_from_client(), self.is_compressed, self.key.is_some());
        if !self.is_compressed || length.is_some_and(|length| length <= inline_max as u64) {
            return self.write_encrypted(length, body, digest, memory).await;
        }
        // Boxed to keep the future of a small PUT small.
        Box::pin(async {
            let first = memory.read_first(core, read_block(body)).await?;
            memory.reserve_for_compression(core).await?;
            // A body that is small enough to be inline is not compressed, because that would not save disk
            // space.
            let may_be_inline = first.len() <= inline_max && (first.len() as u64) < BLOCK_BYTES;
            let compressed = if may_be_inline { None } else { core.codecs.zstd.compress_first(&first) };
            let Some(compressed) = compressed else {
                memory.release_compression();
                let mut body = Preceded::new(Some(first), body);
                return self.write_encrypted(length, &mut body, digest, memory).await;
            };
            let sizes = length.map_or(0..=PUT_BYTES_MAX, |length| length..=length);
            let zstd = &core.codecs.zstd;
            let lanes = &core.codecs.md5_lanes;
            let first = (first, compressed);
            let stream = CompressingStream::start(zstd, lanes, first, sizes, body, digest).await?;
            let length = stream.stored_len();
            let mut body = BlockReader::new(stream);
            let in_chunks = BodyWriter { inline_max: 0, ..self };
            let stored = in_chunks.write_encrypted(length, &mut body, &mut BodyDigest::off(), memory).await?;
            Ok(match stored {
                Stored::Chunked(part) => {
                    Stored::Chunked(Part { uncompressed_len: Some(body.stream().size()), ..part })
                }
                inline => inline,
            })
        })
        .await
    }

    /// Stores a body, encrypted if there is a key.
    async fn write_encrypted(
        self,
        length: Option<u64>,
        body: &mut dyn BodySource,
        digest: &mut BodyDigest,
        memory: &UploadMemory,
    ) -> Result<Stored, ObjectError> {
        let Some(key) = self.key else { return self.write_bytes(length, body, digest, memory).await };
        let lanes = &self.core.codecs.md5_lanes;
        let mut body = EncryptingBody::new(key.of_part(self.object), length, body, digest, lanes);
        let length = length.map(packages::stored_len);
        let stored = self.write_bytes(length, &mut body, &mut BodyDigest::off(), memory).await?;
        body.finish().await;
        Ok(match stored {
            Stored::Chunked(part) => Stored::Chunked(Part { encrypted_as: Some(self.object), ..part }),
            inline => inline,
        })
    }

    /// Stores a body, inline if it is small.
    async fn write_bytes(
        self,
        length: Option<u64>,
        body: &mut dyn BodySource,
        digest: &mut BodyDigest,
        memory: &UploadMemory,
    ) -> Result<Stored, ObjectError> {
        let BodyWriter { core, object, owner, inline_max, options, .. } = self;
        let options = (options, memory.if_from_client());
        match length {
            Some(length) if length <= inline_max as u64 => {
                let mut row = inline_row(object, length as usize);
                let mut filled = 16;
                while filled < row.len() {
                    let n = body.fill(&mut row[filled..]).await?;
                    if n == 0 {
                        return Err(BodyError::Incomplete.into());
                    }
                    filled += n;
                }
                if body.fill(&mut [0]).await? != 0 {
                    let longer = BodyError::Invalid("the body is longer than announced".into());
                    return Err(longer.into());
                }
                Ok(hash_row(core, row, digest).await)
            }
            // Boxed to keep the future of a small PUT small.
            Some(_) => Ok(Stored::Chunked(
                pin_in_place(|| write_part_with(core, object, owner, length, body, digest, options)).await?,
            )),
            None => {
                let mut head = inline_row(object, inline_max + 1);
                let mut filled = 16;
                while filled < head.len() {
                    let n = body.fill(&mut head[filled..]).await?;
                    if n == 0 {
                        head.set_len(filled);
                        return Ok(hash_row(core, head, digest).await);
                    }
                    filled += n;
                }
                let head = head.freeze().slice(16..filled);
                let mut body = Preceded::new(Some(head), body);
                let written = write_part_with(core, object, owner, None, &mut body, digest, options);
                Ok(Stored::Chunked(Box::pin(written).await?))
            }
        }
    }
}

/// Allocates the row for an inline body of `len` bytes, starting with the object id. The rest of the buffer
/// is not zeroed, so the caller must fill it.
fn inline_row(object: ObjectId, len: usize) -> AlignedBuf {
    let mut row = AlignedBuf::with_len(16 + len);
    row[..16].copy_from_slice(object.as_bytes());
    row
}

/// Adds the whole body of a row to the digest.
async fn hash_row(core: &Core, row: AlignedBuf, digest: &mut BodyDigest) -> Stored {
    let row = row.freeze();
    let body = row.slice(16..row.len());
    if digest.needs_md5() && body.len() >= MD5_TOGETHER_BYTES_MIN {
        digest.update_all_but_md5(&body);
        digest.set_md5(core.codecs.small_md5_lanes.hash(body).await);
    } else {
        digest.update(&body);
    }
    Stored::Inline(Bytes::from_owner(row))
}

/// Sends `op`, which commits the record of a stored body, to the partition of `owner`. Confirms the body's
/// chunks if the commit succeeds, and discards them if it has definitely failed.
pub(super) async fn commit<Q: TypedRequest<Message = PartitionOp>>(
    core: &Rc<Core>,
    op: Q,
    stored: &Stored,
    owner: &ChunkOwner,
) -> Result<Q::Result, Refusal> {
    let answer = core.ask_group(core.map.group_for(owner.bucket, &owner.key), op).await;
    settle_chunks(core, answer, stored, owner).await
}

/// Confirms the chunks of a body if its commit succeeded, and removes them if the commit certainly failed.
/// Returns `answer`.
async fn settle_chunks<T>(
    core: &Rc<Core>,
    answer: Result<T, Refusal>,
    stored: &Stored,
    owner: &ChunkOwner,
) -> Result<T, Refusal> {
    match answer {
        Ok(reply) => {
            if let Stored::Chunked(part) = stored {
                core.confirm_chunks(part, owner);
            }
            Ok(reply)
        }
        Err(refusal) => {
            if refusal.is_definite() {
                discard(core, stored).await;
            }
            // If the write may have succeeded, the chunks stay; `pending_chunks` decides about them later.
            Err(refusal)
        }
    }
}

async fn discard(core: &Rc<Core>, stored: &Stored) {
    if let Stored::Chunked(part) = stored {
        drop_part(core, part).await;
    }
}

pub(super) fn check_length(length: Option<u64>) -> Result<(), ObjectError> {
    match length {
        Some(length) if length > PUT_BYTES_MAX => Err(ObjectError::TooLarge),
        _ => Ok(()),
    }
}
