//! GetObject and HeadObject: from the manifest to verified bytes.

mod nearer_node;

use super::decrypt::DecryptedPart;
use super::store::Store;
use crate::api::{
    BodyBlock, BodySource, CustomerKey, Filling, ObjectError, ObjectInfo, VersionId, Versioning,
};
use crate::body::block_reader::{BlockReader, BlockStream};
use crate::body::compression::{BLOCK_BYTES, DecompressingStream};
use crate::body::encryption::DataKey;
use crate::chunk::{PartStream, find_cached};
use crate::core::Core;
use crate::core::budget::Reservation;
use crate::net::message::{Answer, PartitionOp, Refusal, Reply, SmallBody};
use crate::partition::retain_reads::{self, Reading};
use crate::partition::{self, find_kept};
use crate::records::manifest::{Body, ChunkOwner, Manifest, PackedAt, Part, SealedKey};
use crate::stats::counters::count;
use buckets_env::panics::never_contain;
use buckets_ring::id::BucketId;
use bytes::Bytes;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

/// The length of the key of a pack.
const UUID_CHARS: usize = 36;
/// How often a read begins again because chunks that another partition keeps are not where its manifest said.
const KEPT_ATTEMPTS: u32 = 3;

impl Store {
    /// The metadata of a version, or of the current one. Fails with `NoSuchKey`, `NoSuchVersion` or `DeleteMarker`.
    pub async fn head(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
    ) -> Result<ObjectInfo, ObjectError> {
        let Found { versioning, manifest, .. } = self.find(bucket, key, version, false).await?;
        Ok(manifest.info(versioning))
    }

    /// Opens an object for reading. It stays readable as long as the result exists, even if the object is replaced or
    /// removed. Fails like `head`.
    pub async fn open(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
    ) -> Result<ObjectReader, ObjectError> {
        self.reader(key, self.find(bucket, key, version, true).await?)
    }

    pub(super) fn reader(
        &self,
        key: &str,
        Found { bucket, versioning, manifest, small, kept_for }: Found,
    ) -> Result<ObjectReader, ObjectError> {
        let info = manifest.info(versioning);
        let version = manifest.object;
        let owner = || Rc::new(ChunkOwner { bucket, key: key.to_owned(), version, upload: None });
        let lock = manifest.encryption.clone().map(|sealed| (sealed, owner()));
        let source = match (&manifest.body, small) {
            (Body::Inline, Some(SmallBody::Inline(body))) if body.len() as u64 == manifest.small_len() => {
                Source::Inline { manifest, body }
            }
            (&Body::Packed(at), Some(SmallBody::Packed(pack))) if at.pack == pack.object => {
                let mut name = [0; UUID_CHARS];
                let name = at.pack.0.hyphenated().encode_lower(&mut name);
                Source::Packed {
                    manifest,
                    at,
                    _reading: retain_reads::begin(&self.core, BucketId::PACKS, name, at.pack),
                    pack,
                }
            }
            (Body::Inline | Body::Packed(_), _) => {
                return Err(ObjectError::Internal("the body does not match the manifest".into()));
            }
            (Body::Deleted, _) => return Err(ObjectError::Internal("a delete marker has no body".into())),
            (Body::Chunked(_), _) => {
                let owner = kept_for.unwrap_or_else(owner);
                let reading = retain_reads::begin(&self.core, owner.bucket, &owner.key, owner.version);
                Source::Chunked { manifest, owner, _reading: reading }
            }
            (Body::Renamed(_), _) => {
                return Err(ObjectError::Internal("the chunks of a renamed object were not found".into()));
            }
        };
        Ok(ObjectReader { core: self.core.clone(), info, lock, source, customer_key: None })
    }

    pub(super) async fn find(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
        body: bool,
    ) -> Result<Found, ObjectError> {
        let get = async |bucket, versioning| {
            for _ in 0..KEPT_ATTEMPTS {
                let Reply::Object(mut manifest, mut small) = self.ask(bucket, key, version, body).await?
                else {
                    return Err(ObjectError::Internal("unexpected reply to Get".into()));
                };
                let mut kept_for = None;
                if let Body::Renamed(owner) = &manifest.body
                    && (body || manifest.etag.parts() > 0)
                {
                    // Otherwise it was removed or renamed again since. Boxed because it is rare.
                    let Some(kept) = Box::pin(find_kept(&self.core, owner)).await? else { continue };
                    kept_for = Some(Rc::new((**owner).clone()));
                    manifest = Arc::new(manifest.with_chunks_of(&kept));
                }
                if let (Body::Packed(at), None, true) = (&manifest.body, &small, body) {
                    // Since a split, another partition has the pack. Otherwise the body has moved on.
                    let Some(pack) = Box::pin(partition::find_pack(&self.core, at.pack)).await? else {
                        continue;
                    };
                    small = Some(SmallBody::Packed(pack));
                }
                let packed = match &small {
                    Some(SmallBody::Packed(pack)) => pack.parts(),
                    _ => &[],
                };
                let parts = manifest.parts().iter().chain(packed);
                let newest = parts.map(|part| part.placement.generation).max();
                if newest.is_some_and(|generation| u64::from(generation) > self.core.map.generation()) {
                    // This node does not know the disks yet that have the newest part.
                    Box::pin(self.core.refresh_root()).await?;
                }
                return Ok(Found { bucket, versioning, manifest, small, kept_for });
            }
            Err(ObjectError::Unavailable("the object is being renamed or moved: retry the read; if that lasts, its body was in a lost partition".into()))
        };
        self.read_bucket(bucket, get).await
    }

    /// Asks the leader of the key's partition. If that is on this core, it needs no request.
    async fn ask(&self, bucket: BucketId, key: &str, version: Option<VersionId>, body: bool) -> Answer {
        let core = &self.core;
        let group = core.map.group_for(bucket, key);
        if let Some(view) = core.own_view(group) {
            let mut read = pin!(partition::get(core, group, &view, bucket, key, version, body));
            // `None` if everything was in memory.
            let mut waited_since = None;
            let answer = poll_fn(|cx| {
                let polled = never_contain(|| read.as_mut().poll(cx));
                if polled.is_pending() && waited_since.is_none() {
                    waited_since = Some(core.env.now());
                }
                polled
            })
            .await;
            if matches!(answer, Ok(_) | Err(Refusal::Object(_))) {
                if let Some(start) = waited_since {
                    core.note_answer(group, core.map.disk_of(view.disk()), false, start, start);
                }
                return answer;
            }
        }
        // Boxed, so that a read that needs no request does not need its memory either.
        Box::pin(core.ask_group(group, PartitionOp::Get { bucket, key: key.to_owned(), version, body })).await
    }
}

pub(super) struct Found {
    pub(super) bucket: BucketId,
    /// As known to this node; determines whether the version id `null` is returned.
    pub(super) versioning: Versioning,
    pub(super) manifest: Arc<Manifest>,
    /// The body, if it is small and was asked for.
    small: Option<SmallBody>,
    /// If it was renamed: the version whose chunks it has.
    pub(super) kept_for: Option<Rc<ChunkOwner>>,
}

/// An open object.
pub struct ObjectReader {
    core: Rc<Core>,
    info: ObjectInfo,
    /// For an encrypted body: the encrypted data key, and the version that it belongs to.
    lock: Option<(SealedKey, Rc<ChunkOwner>)>,
    source: Source,
    customer_key: Option<CustomerKey>,
}

enum Source {
    Inline {
        manifest: Arc<Manifest>,
        body: Bytes,
    },
    Packed {
        manifest: Arc<Manifest>,
        at: PackedAt,
        pack: Arc<Manifest>,
        /// Keeps the pack from being removed.
        _reading: Reading,
    },
    Chunked {
        manifest: Arc<Manifest>,
        /// The version that the chunks were written for.
        owner: Rc<ChunkOwner>,
        /// Keeps the chunks from being removed.
        _reading: Reading,
    },
}

impl ObjectReader {
    /// The object's metadata.
    pub fn info(&self) -> &ObjectInfo {
        &self.info
    }

    /// Sets the customer key (SSE-C) of an encrypted body.
    pub fn unlocked_by(self, customer_key: CustomerKey) -> ObjectReader {
        ObjectReader { customer_key: Some(customer_key), ..self }
    }

    /// Reads a range of the body. Panics if `range` exceeds the body.
    pub fn read(self, range: Range<u64>) -> BodyStream {
        assert!(range.start <= range.end && range.end <= self.info.size);
        let (mut next, mut queue) = (None, VecDeque::new());
        let mut reading = None;
        let lock = self.lock.map(|(sealed, owner)| (sealed, owner, self.customer_key));
        match self.source {
            Source::Inline { manifest, body } => {
                next = Some(Segment::Inline { manifest, body, range });
            }
            Source::Packed { manifest, at, pack, _reading } => {
                let start = u64::from(at.offset);
                let stored = start..start + manifest.small_len();
                next = Some(Segment::Packed { manifest, pack, stored, range });
                reading = Some(_reading);
            }
            Source::Chunked { manifest, owner, _reading } => {
                let mut start = 0;
                for part in manifest.parts() {
                    let end = start + part.body_len();
                    let (from, to) = (range.start.max(start), range.end.min(end));
                    if from < to {
                        let range = from - start..to - start;
                        queue.push_back(Segment::Part(part.clone(), range, owner.clone()));
                    }
                    start = end;
                }
                reading = Some(_reading);
            }
        }
        BodyStream {
            core: self.core,
            next,
            queue,
            current: None,
            lock,
            key: None,
            has_begun: false,
            _reading: reading,
        }
    }
}

enum Segment {
    /// As stored, possibly compressed and encrypted.
    Inline {
        manifest: Arc<Manifest>,
        body: Bytes,
        range: Range<u64>,
    },
    Packed {
        manifest: Arc<Manifest>,
        pack: Arc<Manifest>,
        /// Where the pack has the body, possibly compressed and encrypted.
        stored: Range<u64>,
        range: Range<u64>,
    },
    Part(Part, Range<u64>, Rc<ChunkOwner>),
}

/// The stream of the current part.
enum Current {
    Stored(DecryptedPart),
    Compressed(Box<DecompressingStream<DecryptedPart>>),
    /// A compressed body from a pack or from the index.
    SmallCompressed {
        stream: Box<DecompressingStream<InMemory>>,
        _memory: Reservation,
    },
}

/// Bytes that were already read.
struct InMemory(Bytes);

impl BlockStream for InMemory {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        let bytes = std::mem::take(&mut self.0);
        Ok(if bytes.is_empty() { None } else { Some(BodyBlock::Inline(bytes)) })
    }
}

impl Current {
    /// Reads a range of a small body of `size` plain bytes.
    async fn decompressing(
        core: &Core,
        compressed: Bytes,
        size: u64,
        range: Range<u64>,
    ) -> Result<Current, ObjectError> {
        let memory =
            core.reserve_body_memory(compressed.len() + size.min(BLOCK_BYTES) as usize, false).await?;
        let open =
            |range: Range<u64>| Ok(InMemory(compressed.slice(range.start as usize..range.end as usize)));
        let (zstd, stored) = (core.codecs.zstd.clone(), compressed.len() as u64);
        let stream = DecompressingStream::open(zstd, range, size, stored, open).await?;
        Ok(Current::SmallCompressed { stream: Box::new(stream), _memory: memory })
    }

    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        match self {
            Current::Stored(stream) => stream.next().await,
            Current::Compressed(stream) => stream.next().await,
            Current::SmallCompressed { stream, .. } => stream.next().await,
        }
    }
}

/// Streams a range of a body.
pub struct BodyStream {
    core: Rc<Core>,
    /// Comes before those in `queue`. Small bodies have only this one, and no queue has to be allocated for them.
    next: Option<Segment>,
    queue: VecDeque<Segment>,
    current: Option<Current>,
    /// For an encrypted body: the encrypted data key, the version that it belongs to, and the customer key.
    lock: Option<(SealedKey, Rc<ChunkOwner>, Option<CustomerKey>)>,
    /// The decrypted data key.
    key: Option<DataKey>,
    /// Whether a part was read.
    has_begun: bool,
    _reading: Option<Reading>,
}

impl BodyStream {
    /// Whether it has returned everything and reserves no memory. For a block from chunks, memory stays reserved until `next` is called
    /// again.
    pub fn has_ended(&self) -> bool {
        self.next.is_none() && self.queue.is_empty() && self.current.is_none()
    }

    /// The memory of its list of parts, which it has until it is dropped.
    pub fn list_bytes(&self) -> usize {
        self.queue.capacity() * size_of::<Segment>()
    }

    /// The next verified bytes, never empty; `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        if self.key.is_none()
            && let Some((sealed, owner, customer_key)) = &self.lock
        {
            self.key = Some(Box::pin(self.core.data_key(sealed, owner, customer_key.as_ref())).await?);
        }
        loop {
            if let Some(stream) = &mut self.current {
                if let Some(block) = stream.next().await? {
                    count(&self.core.counters.bytes_read, block.len() as u64);
                    if !matches!(stream, Current::Stored(_)) {
                        self.core.env.yield_if_needed().await;
                    }
                    return Ok(Some(block));
                }
                self.current = None;
            }
            match self.next.take().or_else(|| self.queue.pop_front()) {
                None => return Ok(None),
                Some(Segment::Inline { range, .. } | Segment::Packed { range, .. }) if range.is_empty() => {}
                Some(Segment::Inline { manifest, body, range }) => {
                    let part = manifest.former_part.encrypted_as.unwrap_or(manifest.object);
                    let body = match &self.key {
                        Some(key) => key.of_part(part).open_all(&body)?,
                        None => body,
                    };
                    if manifest.compressed_len().is_some() {
                        let stream = Box::pin(Current::decompressing(&self.core, body, manifest.size, range));
                        self.current = Some(stream.await?);
                        continue;
                    }
                    // The body is in memory, so its length is a `usize`.
                    let body = body.slice(range.start as usize..range.end as usize);
                    count(&self.core.counters.bytes_read, body.len() as u64);
                    return Ok(Some(BodyBlock::Inline(body)));
                }
                Some(Segment::Packed { manifest, pack, stored, range }) => {
                    let [part] = pack.parts() else {
                        return Err(ObjectError::Internal("a pack does not have one part".into()));
                    };
                    if stored.end > part.size {
                        return Err(ObjectError::Internal("a pack is shorter than a manifest says".into()));
                    }
                    let wanted = stored.start + range.start..stored.start + range.end;
                    let is_plain = self.key.is_none() && manifest.compressed_len().is_none();
                    if is_plain && let Some(body) = find_cached(&self.core, part, wanted.clone()) {
                        count(&self.core.counters.bytes_read, body.len() as u64);
                        return Ok(Some(body));
                    }
                    let (bucket, key) = (BucketId::PACKS, pack.object.to_string());
                    let owner = Rc::new(ChunkOwner { bucket, key, version: pack.object, upload: None });
                    if is_plain {
                        let stream = PartStream::new(&self.core, part, wanted, &owner)?;
                        self.current = Some(Current::Stored(DecryptedPart::Plain(stream)));
                        continue;
                    }
                    let bytes = (stored.end - stored.start) as usize;
                    let mut stream = BlockReader::new(PartStream::new(&self.core, part, stored, &owner)?);
                    let body = stream.read_exact(bytes).await?.into();
                    self.next = Some(Segment::Inline { manifest, body, range });
                }
                Some(Segment::Part(part, range, owner)) => {
                    let has_begun = std::mem::replace(&mut self.has_begun, true);
                    let (core, key) = (&self.core, self.key.as_ref());
                    let open = |range| DecryptedPart::open(core, &part, range, &owner, key, has_begun);
                    self.current = Some(match part.uncompressed_len {
                        None => Current::Stored(open(range)?),
                        Some(len) => {
                            let (zstd, stored) = (self.core.codecs.zstd.clone(), part.decrypted_len());
                            let stream = DecompressingStream::open(zstd, range, len, stored, open);
                            Current::Compressed(Box::new(Box::pin(stream).await?))
                        }
                    });
                }
            }
        }
    }
}

impl BlockStream for BodyStream {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        BodyStream::next(self).await
    }
}

/// A stored body as the source of a copy.
pub struct CopySource {
    body: BlockReader<BodyStream>,
    _turn: Option<Reservation>,
}

impl CopySource {
    /// Copies the output of `stream`, after some copies before it.
    pub async fn new(stream: BodyStream) -> CopySource {
        let turn = stream.core.wait_to_copy_body().await;
        CopySource { body: BlockReader::new(stream), _turn: Some(turn) }
    }

    /// For whoever only reads the body, and writes nothing meanwhile.
    pub fn only_read(stream: BodyStream) -> CopySource {
        CopySource { body: BlockReader::new(stream), _turn: None }
    }
}

impl BodySource for CopySource {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        self.body.fill(buf)
    }
}
