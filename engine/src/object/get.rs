//! GetObject and HeadObject: looks up the manifest of an object, and streams its verified bytes.

mod find;
mod forks;
pub mod health;
mod nearer_node;
mod read_ahead;

use super::decrypt::DecryptedPart;
use super::store::Store;
use crate::api::{
    BodyBlock, BodySource, CustomerKey, Filling, ObjectError, ObjectInfo, ReadNeeds, VersionId,
};
use crate::body::block_reader::{BlockReader, BlockStream};
use crate::body::compression::{BLOCK_BYTES, DecompressingStream};
use crate::body::encryption::DataKey;
use crate::chunk::{Located, PartStream, RemotePart, StoredStream, find_cached};
use crate::core::Core;
use crate::core::budgets::budget::Reservation;
use crate::net::message::{ClientRead, partition_op};
pub(super) use find::{Found, Purpose};
use find::{FoundBody, KEPT_ATTEMPTS, locate, not_found_in_time};

use crate::partition::borrowing::{self, LENDERS_MAX, too_many_lenders};
use crate::partition::retain_reads::{self, Reading};
use crate::records::manifest::{BodyPart, ChunkOwner, ExpectedLender, Manifest, PackedAt, SealedKey};
use crate::stats::counters::count;

use buckets_ring::id::BucketId;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::LocalBoxStream;
use std::collections::VecDeque;

use std::ops::Range;

use std::rc::Rc;
use std::sync::Arc;

/// The length of the key of a pack.
const UUID_CHARS: usize = 36;

impl Store {
    /// Returns the metadata of the given version, or of the current version. Fails with `NoSuchKey`,
    /// `NoSuchVersion` or `DeleteMarker`.
    pub async fn head(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
    ) -> Result<ObjectInfo, ObjectError> {
        match self.as_gateway(bucket).await? {
            Some(gateway) => {
                self.open_through((bucket, gateway), key, version, false).await.map(|reader| reader.info)
            }
            None => Ok(self.find(bucket, key, version, Purpose::Metadata).await?.info),
        }
    }

    /// Opens an object for reading. While the returned reader exists, a locally stored body stays readable
    /// even if the object is replaced or removed, unless this node is paused or cut off from the partition's
    /// leader. Fails like `head`.
    pub async fn open(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
    ) -> Result<ObjectReader, ObjectError> {
        if let Some(gateway) = self.as_gateway(bucket).await? {
            return self.open_through((bucket, gateway), key, version, true).await;
        }
        self.reader(key, self.find(bucket, key, version, Purpose::ClientRead).await?)
    }

    /// Returns whether downloads of slow clients should call [`BodyStream::release_buffers`] now. With many
    /// such downloads, they should even before the memory for bodies is scarce, except on hard disks, where
    /// each small read costs a seek.
    pub fn wants_buffers_of_slow_downloads(&self, are_many: bool) -> bool {
        are_many && !self.core.options.hard_disks || self.core.budgets.is_body_memory_scarce()
    }

    /// Like `open`, but opens the source of [`Store::copy`] or [`Store::copy_part`].
    pub async fn open_to_copy(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
    ) -> Result<ObjectReader, ObjectError> {
        if let Some(gateway) = self.as_gateway(bucket).await? {
            let store =
                self.clone().needing(ReadNeeds { checksum: true, current: true, ..ReadNeeds::default() });
            return store.open_through((bucket, gateway), key, version, true).await;
        }
        let found = self.find(bucket, key, version, Purpose::Body).await?;
        let lendable = Some(Box::new(LendableBody::from_found(&found, key)));
        Ok(ObjectReader { lendable, ..self.reader(key, found)? })
    }

    pub(super) fn reader(&self, key: &str, found: Found) -> Result<ObjectReader, ObjectError> {
        let Found { bucket, manifest, info, body, .. } = found;
        let lock =
            manifest.encryption.clone().map(|sealed| (sealed, Rc::new(manifest.sealed_owner(bucket, key))));
        let source = Source::new(&self.core, manifest, body)?;
        Ok(ObjectReader {
            core: self.core.clone(),
            info,
            lock,
            source,
            customer_key: None,
            lendable: None,
            at_store: None,
        })
    }
}

/// The information that a copy needs to borrow the body of an object.
pub(super) struct LendableBody {
    pub(super) lender: ChunkOwner,
    pub(super) manifest: Arc<Manifest>,
    /// The object version for which the body's data key was encrypted.
    pub(super) sealed_for: ChunkOwner,
}

impl LendableBody {
    fn from_found(found: &Found, key: &str) -> LendableBody {
        let own = || ChunkOwner::of_version(found.bucket, key, found.manifest.object);
        LendableBody {
            lender: found.kept_for.as_deref().map_or_else(own, ChunkOwner::clone),
            manifest: found.manifest.clone(),
            sealed_for: found.manifest.sealed_owner(found.bucket, key),
        }
    }
}

/// An open object.
pub struct ObjectReader {
    core: Rc<Core>,
    info: ObjectInfo,
    /// For an encrypted body: the encrypted data key, and the version that it belongs to.
    lock: Option<(SealedKey, Rc<ChunkOwner>)>,
    source: Source,
    customer_key: Option<CustomerKey>,
    /// Set only if the object was opened as the source of a copy.
    pub(super) lendable: Option<Box<LendableBody>>,
    /// The object's location at the remote store. Set only in a gateway bucket.
    pub(super) at_store: Option<Box<SourceAtStore>>,
}

/// The location of a copy's source object at the remote store of a gateway bucket.
pub(super) struct SourceAtStore {
    pub(super) bucket: BucketId,
    pub(super) key: String,
    pub(super) token: String,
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
    /// A body at a remote store. This variant occurs only for a lender, that is, an object whose bytes
    /// another object borrows.
    Remote {
        manifest: Arc<Manifest>,
        owner: Rc<ChunkOwner>,
    },
    Other(OtherBody),
}

/// A function that reads a range of a body that does not belong to a stored object version.
pub(super) type OtherBody =
    Box<dyn FnOnce(Range<u64>) -> LocalBoxStream<'static, Result<BodyBlock, ObjectError>>>;

impl Source {
    /// Creates the source for a body, and registers the read so that the body's chunks or pack are not freed.
    fn new(core: &Rc<Core>, manifest: Arc<Manifest>, body: FoundBody) -> Result<Source, ObjectError> {
        match body {
            FoundBody::Inline(body) => Ok(Source::Inline { manifest, body }),
            FoundBody::Packed(at, pack) => {
                let mut name = [0; UUID_CHARS];
                let name = at.pack.0.hyphenated().encode_lower(&mut name);
                let _reading = retain_reads::begin(core, BucketId::PACKS, name, at.pack);
                Ok(Source::Packed { manifest, at, pack, _reading })
            }
            FoundBody::Parts(owner) => {
                let _reading = retain_reads::begin(core, owner.bucket, &owner.key, owner.version);
                Ok(Source::Chunked { manifest, owner, _reading })
            }
            FoundBody::NotWanted => {
                Err(ObjectError::Internal("only the metadata of the object was read".into()))
            }
        }
    }

    /// Looks up where `lender` stores `range`. The loan on those bytes lasts as long as the borrowing object
    /// is being read.
    async fn of_lender(
        core: &Rc<Core>,
        lender: &ChunkOwner,
        range: &Range<u64>,
        expected: Option<ExpectedLender>,
    ) -> Result<Source, ObjectError> {
        for _ in 0..KEPT_ATTEMPTS {
            let found = borrowing::find(core, partition_op::GetKept { owner: lender.clone() }).await?;
            let Some((manifest, small)) = found.filter(|(manifest, _)| manifest.has_range(range)) else {
                break;
            };
            if expected.is_some_and(|expected| !expected.matches(&manifest)) {
                return Err(ObjectError::Internal(
                    "another object has replaced the body of this copy".into(),
                ));
            }
            let owner = || Rc::new(lender.clone());
            if manifest.remote().is_some() {
                return Ok(Source::Remote { manifest, owner: owner() });
            }
            if let Some(body) = locate(core, &manifest, small, Purpose::Body, owner).await? {
                return Source::new(core, manifest, body);
            }
        }
        Err(not_found_in_time())
    }

    /// Appends the segments of `range` to `queue`. A body that needs only one segment, such as a small body,
    /// returns that segment instead. Also returns the guard that keeps the data from being freed. `depth` is
    /// the number of lenders between the object and this body.
    fn segments(
        self,
        range: Range<u64>,
        depth: u8,
        queue: &mut VecDeque<Segment>,
    ) -> (Option<Segment>, Option<Reading>) {
        debug_assert!(depth <= LENDERS_MAX);
        match self {
            Source::Other(read) => (Some(Segment::Other(read(range))), None),
            Source::Remote { manifest, owner } => {
                let parts = RemotePart::all_in(&owner, &manifest, range).into_iter();
                queue.extend(parts.map(|(range, part)| Segment::Part(Located::Remote(part), range)));
                (None, None)
            }
            Source::Inline { manifest, body } => (Some(Segment::Inline { manifest, body, range }), None),
            Source::Packed { manifest, at, pack, _reading } => {
                let start = u64::from(at.offset);
                let stored = start..start + manifest.small_len();
                (Some(Segment::Packed { manifest, pack, stored, range }), Some(_reading))
            }
            Source::Chunked { manifest, owner, _reading } => {
                for (range, part) in manifest.parts_in(range) {
                    let borrowed = match part {
                        BodyPart::Own(part) => {
                            queue.push_back(Segment::Part(
                                Located::Chunks(part.clone(), owner.clone()),
                                range,
                            ));
                            continue;
                        }
                        BodyPart::Gap(_) => {
                            queue.push_back(Segment::Gap);
                            continue;
                        }
                        BodyPart::Borrowed(borrowed) => borrowed,
                    };
                    let range = borrowed.in_lender(range);
                    match queue.back_mut() {
                        // Merge adjacent ranges of the same lender, so that the lender is queried only once.
                        Some(Segment::Borrowed { lender, range: before, .. })
                            if before.end == range.start && **lender == borrowed.lender =>
                        {
                            before.end = range.end;
                        }
                        _ => queue.push_back(Segment::Borrowed {
                            lender: Box::new(borrowed.lender.clone()),
                            expected: ExpectedLender::of_part(&manifest, borrowed),
                            range,
                            depth,
                        }),
                    }
                }
                (None, Some(_reading))
            }
        }
    }
}

impl ObjectReader {
    /// Creates a reader for a body that does not belong to a stored object version.
    pub(super) fn of_other(core: &Rc<Core>, info: ObjectInfo, body: OtherBody) -> ObjectReader {
        ObjectReader {
            core: core.clone(),
            info,
            lock: None,
            source: Source::Other(body),
            customer_key: None,
            lendable: None,
            at_store: None,
        }
    }

    /// Replaces the reader's metadata with `info` and keeps its body. `info` must have the same size.
    pub(super) fn shown_as(self, info: ObjectInfo) -> ObjectReader {
        assert_eq!(info.size, self.info.size);
        ObjectReader { info, ..self }
    }

    /// The object's metadata.
    pub fn info(&self) -> &ObjectInfo {
        &self.info
    }

    /// Sets the customer key (SSE-C) of an encrypted body.
    pub fn unlocked_by(self, customer_key: CustomerKey) -> ObjectReader {
        ObjectReader { customer_key: Some(customer_key), ..self }
    }

    /// Keeps the remote store of a gateway bucket from making a copy of this object itself. Such a copy could have
    /// the object's remote tags, or its composite checksum.
    pub fn without_remote_copy(self) -> ObjectReader {
        ObjectReader { at_store: None, ..self }
    }

    /// Like [`ObjectReader::read`], but keeps the reader open. Works only for an object that is stored
    /// locally. Caches do not count the read as a repeated access.
    pub(super) fn read_again(&self, range: Range<u64>) -> Result<BodyStream, ObjectError> {
        let (manifest, body) = match &self.source {
            Source::Inline { manifest, body } => (manifest, FoundBody::Inline(body.clone())),
            Source::Packed { manifest, at, pack, .. } => (manifest, FoundBody::Packed(*at, pack.clone())),
            Source::Chunked { manifest, owner, .. } => (manifest, FoundBody::Parts(owner.clone())),
            Source::Remote { .. } | Source::Other(_) => {
                return Err(ObjectError::Internal("this body can be read only once".into()));
            }
        };
        let again = ObjectReader {
            core: self.core.clone(),
            info: self.info.clone(),
            lock: self.lock.clone(),
            source: Source::new(&self.core, manifest.clone(), body)?,
            customer_key: self.customer_key.clone(),
            lendable: None,
            at_store: None,
        };
        Ok(BodyStream { caching: Caching::Background, ..again.read(range) })
    }

    /// Like [`ObjectReader::read_again`], but bypasses the block caches.
    pub(super) fn read_from_disks(&self, range: Range<u64>) -> Result<BodyStream, ObjectError> {
        Ok(BodyStream { caching: Caching::Bypassed, ..self.read_again(range)? })
    }

    /// Reads a range of the body. Panics if `range` exceeds the body.
    pub fn read(self, range: Range<u64>) -> BodyStream {
        assert!(range.start <= range.end && range.end <= self.info.size);
        let mut queue = VecDeque::new();
        let lock = self.lock.map(|(sealed, owner)| (sealed, owner, self.customer_key));
        let (next, reading) = self.source.segments(range, 0, &mut queue);
        BodyStream {
            core: self.core,
            next,
            queue,
            current: None,
            lock,
            key: None,
            has_begun: false,
            caching: Caching::Client,
            _reading: reading,
        }
    }
}

enum Segment {
    /// An inline body as it is stored, possibly compressed and encrypted.
    Inline {
        manifest: Arc<Manifest>,
        body: Bytes,
        range: Range<u64>,
    },
    Packed {
        manifest: Arc<Manifest>,
        pack: Arc<Manifest>,
        /// The byte range of the body within the pack. The stored bytes may be compressed and encrypted.
        stored: Range<u64>,
        range: Range<u64>,
    },
    Part(Located, Range<u64>),
    /// A part that is being read ahead.
    Opened(Box<Current>),
    /// Bytes that the lender has already freed. Reading this segment fails.
    Gap,
    Other(LocalBoxStream<'static, Result<BodyBlock, ObjectError>>),
    Borrowed {
        lender: Box<ChunkOwner>,
        expected: Option<ExpectedLender>,
        range: Range<u64>,
        /// The number of lenders between the object and the borrowing body. See [`Source::segments`].
        depth: u8,
    },
    /// A marker after the segments of a lender. It keeps the lender's chunks from being freed until those
    /// segments have been read.
    EndOfLender {
        _reading: Reading,
    },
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
    /// Opens a stream that decompresses `range` of a small body whose uncompressed length is `size`.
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
        let zstd = core.codecs.zstd.clone();
        let stored = compressed.len() as u64;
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
    /// The segment to read before the segments in `queue`. A small body has only this segment, which avoids
    /// allocating a queue.
    next: Option<Segment>,
    queue: VecDeque<Segment>,
    current: Option<Current>,
    /// For an encrypted body: the encrypted data key, the version that it belongs to, and the customer key.
    lock: Option<(SealedKey, Rc<ChunkOwner>, Option<CustomerKey>)>,
    /// The decrypted data key.
    key: Option<DataKey>,
    /// Whether a part has already been opened.
    has_begun: bool,
    caching: Caching,
    _reading: Option<Reading>,
}

/// How a [`BodyStream`] uses the block cache.
#[derive(Clone, Copy)]
enum Caching {
    Client,
    /// A read by background work. See [`ClientRead::BACKGROUND`].
    Background,
    /// A read that bypasses the cache. See [`ClientRead::FROM_DISKS`].
    Bypassed,
}

impl BodyStream {
    /// Returns whether the stream has returned all data and holds no reserved memory. The memory for a block
    /// that was read from chunks stays reserved until `next` is called again.
    pub fn has_ended(&self) -> bool {
        self.next.is_none() && self.queue.is_empty() && self.current.is_none()
    }

    /// Returns the memory used by the stream's queue of segments, in bytes. The stream holds this memory
    /// until it is dropped.
    pub fn list_bytes(&self) -> usize {
        self.queue.capacity() * size_of::<Segment>()
    }

    /// Reads all that is left into memory.
    pub async fn into_vec(mut self) -> Result<Vec<u8>, ObjectError> {
        let mut bytes = Vec::new();
        while let Some(block) = Box::pin(self.next()).await? {
            bytes.extend_from_slice(&block);
        }
        Ok(bytes)
    }

    fn begin_read(&self, range: &Range<u64>) -> ClientRead {
        match self.caching {
            Caching::Client => self.core.caches.blocks.borrow_mut().begin_read(self.core.number, range),
            Caching::Background => ClientRead::BACKGROUND,
            Caching::Bypassed => ClientRead::FROM_DISKS,
        }
    }

    /// Returns the next verified bytes, which are never empty, or `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        if self.key.is_none()
            && let Some((sealed, owner, customer_key)) = &self.lock
        {
            self.key = Some(Box::pin(self.core.data_key(sealed, owner, customer_key.as_ref())).await?);
        }
        loop {
            if !self.queue.is_empty()
                && let Some(windows) = self.current.as_mut().and_then(|stream| stream.read_ahead(0))
            {
                Box::pin(self.read_next_parts_ahead(windows)).await?;
            }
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
                Some(Segment::EndOfLender { .. }) => {}
                Some(Segment::Borrowed { lender, expected, range, depth }) => {
                    let lent = Box::pin(self.ask_lender(&lender, expected, range, depth)).await?;
                    lent.into_iter().rev().for_each(|segment| self.queue.push_front(segment));
                }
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
                    debug_assert_eq!(body.len() as u64, manifest.size);
                    // The casts cannot truncate, because the body is in memory and so its length fits into a
                    // `usize`.
                    let body = body.slice(range.start as usize..range.end as usize);
                    count(&self.core.counters.bytes_read, body.len() as u64);
                    return Ok(Some(BodyBlock::Inline(body)));
                }
                Some(Segment::Packed { manifest, pack, stored, range }) => {
                    let Some(part) = pack.only_part() else {
                        return Err(ObjectError::Internal("a pack does not have one part".into()));
                    };
                    if stored.end > part.size {
                        return Err(ObjectError::Internal("a pack is shorter than a manifest says".into()));
                    }
                    let wanted = stored.start + range.start..stored.start + range.end;
                    let is_plain = self.key.is_none() && manifest.compressed_len().is_none();
                    let client = self.begin_read(if is_plain { &wanted } else { &stored });
                    if is_plain && let Some(body) = find_cached(&self.core, part, wanted.clone(), client) {
                        count(&self.core.counters.bytes_read, body.len() as u64);
                        return Ok(Some(body));
                    }
                    let bucket = BucketId::PACKS;
                    let key = pack.object.to_string();
                    let owner = Rc::new(ChunkOwner { bucket, key, version: pack.object, upload: None });
                    if is_plain {
                        let stream = PartStream::new(&self.core, part, wanted, &owner, client)?;
                        self.current =
                            Some(Current::Stored(DecryptedPart::Plain(StoredStream::Chunks(stream))));
                        continue;
                    }
                    let bytes = (stored.end - stored.start) as usize;
                    let mut stream =
                        BlockReader::new(PartStream::new(&self.core, part, stored, &owner, client)?);
                    let body = stream.read_exact(bytes).await?.into();
                    self.next = Some(Segment::Inline { manifest, body, range });
                }
                Some(Segment::Other(mut stream)) => {
                    if let Some(block) = stream.next().await.transpose()? {
                        self.next = Some(Segment::Other(stream));
                        return Ok(Some(block));
                    }
                }
                Some(Segment::Gap) => return Err(not_found_in_time()),
                Some(Segment::Part(part, range)) => self.current = Some(self.open_part(&part, range).await?),
                Some(Segment::Opened(stream)) => self.current = Some(*stream),
            }
        }
    }

    /// Queries the lender and returns the segments that replace a [`Segment::Borrowed`].
    async fn ask_lender(
        &self,
        lender: &ChunkOwner,
        expected: Option<ExpectedLender>,
        range: Range<u64>,
        depth: u8,
    ) -> Result<VecDeque<Segment>, ObjectError> {
        if depth >= LENDERS_MAX {
            return Err(too_many_lenders());
        }
        let source = Source::of_lender(&self.core, lender, &range, expected).await?;
        let mut lent = VecDeque::new();
        let (small, reading) = source.segments(range, depth + 1, &mut lent);
        lent.extend(small);
        lent.extend(reading.map(|_reading| Segment::EndOfLender { _reading }));
        Ok(lent)
    }

    /// Opens a range of a part. Reads no data yet, except the block index of a compressed part if only some
    /// of its blocks are needed.
    async fn open_part(&mut self, part: &Located, range: Range<u64>) -> Result<Current, ObjectError> {
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        let core = &self.core;
        let key = self.key.as_ref();
        let extent = part.extent();
        let client = self.begin_read(&range);
        let open = |range| DecryptedPart::open(core, part, range, key, has_begun, client);
        Ok(match extent.uncompressed_len {
            None => Current::Stored(open(range)?),
            Some(len) => {
                let zstd = core.codecs.zstd.clone();
                let stored = extent.decrypted_len();
                let stream = DecompressingStream::open(zstd, range, len, stored, open);
                Current::Compressed(Box::new(Box::pin(stream).await?))
            }
        })
    }
}

impl BlockStream for BodyStream {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        BodyStream::next(self).await
    }
}

impl ObjectReader {
    /// Opens a range as the source of a copy. A copy from or to a remote store does not count against the
    /// limit on concurrent copies, because it loads the disks no more than a slow client does.
    pub(super) async fn copied(self, range: Range<u64>, is_to_remote: bool) -> CopySource {
        let is_remote = match &self.source {
            Source::Chunked { manifest, .. } => manifest.parts().iter().any(|part| part.remote().is_some()),
            Source::Remote { .. } | Source::Other(_) => true,
            Source::Inline { .. } | Source::Packed { .. } => false,
        };
        let stream = self.read(range);
        if is_remote || is_to_remote { CopySource::only_read(stream) } else { CopySource::new(stream).await }
    }
}

/// A stored body as the source of a copy.
pub struct CopySource {
    body: BlockReader<BodyStream>,
    _turn: Option<Reservation>,
}

impl CopySource {
    /// Wraps `stream` as the source of a copy. Waits first if too many copies are already running.
    pub async fn new(stream: BodyStream) -> CopySource {
        let turn = stream.core.wait_to_copy_body().await;
        CopySource { body: BlockReader::new(stream), _turn: Some(turn) }
    }

    /// Wraps `stream` without counting it against the limit on concurrent copies. Meant for callers that
    /// write nothing to the local disks while they read the body, and for copies from a remote store.
    pub fn only_read(stream: BodyStream) -> CopySource {
        CopySource { body: BlockReader::new(stream), _turn: None }
    }
}

impl BodySource for CopySource {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        self.body.fill(buf)
    }
}
