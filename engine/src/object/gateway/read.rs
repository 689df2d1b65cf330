//! Reads the objects of a gateway bucket, from its cache or from its remote store.
//!
//! What must hold: all bytes of a response come from the same object. Each read specifies the object's token
//! (its remote ETag), and fails if the store has a different object by then.

use super::cache::Entry;
use super::{Through, s3_request, unexpected_reply};
use crate::api::{
    BodyBlock, ETag, Gateway, ObjectError, ObjectInfo, ObjectLock, ReadNeeds, RemoteObject, RemoteParts,
    RemoteReply, RemoteRequest, RemoteWrite, S3Request, SeenVersion, VersionId,
};
use crate::core::remotes::{REQUEST_BYTES_MIN, RequestMemory};
use crate::object::get::{BodyStream, ObjectReader, SourceAtStore};
use crate::object::remote_objects::id_of;
use crate::object::store::Store;
use crate::stats::counters::count;
use buckets_ring::id::BucketId;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::LocalBoxFuture;
use futures::{StreamExt, stream};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

/// The unit in which long bodies are fetched and cached.
const BLOCK_BYTES: u64 = 4 << 20;
/// The number of blocks of one body that are looked up or fetched concurrently.
const BLOCKS_MAX: usize = 4;

/// Converts the description of a remote object into the metadata that clients see.
pub(super) fn info_of(key: &str, object: &RemoteObject) -> ObjectInfo {
    ObjectInfo {
        size: object.size,
        etag: ETag::of_token(&object.token).text(),
        version: None,
        modified_unix_ms: object.modified_unix_ms,
        headers: object.headers.clone(),
        lock: ObjectLock::default(),
        encryption: None,
        checksum: object.checksum.clone(),
        parts: Default::default(),
        seen: SeenVersion { object: id_of(key, &object.token), size: object.size, tagging: 0 },
        warm: None,
    }
}

fn is_same(one: &RemoteObject, other: &RemoteObject) -> bool {
    (&one.token, one.size, one.modified_unix_ms, &one.headers, &one.checksum)
        == (&other.token, other.size, other.modified_unix_ms, &other.headers, &other.checksum)
}

pub(super) fn describe_request(key: &str, body_bytes_max: u64) -> RemoteRequest {
    RemoteRequest::Describe { key: key.to_owned(), version: None, body_bytes_max, is_migrated: false }
}

fn s3_read(key: &str, request: S3Request) -> RemoteRequest {
    s3_request(RemoteWrite { key: key.to_owned(), ..RemoteWrite::default() }, request)
}

/// Returns whether a cache entry may be served to this read without revalidating it at the remote store.
fn may_serve(entry: &Entry, needs: &ReadNeeds) -> bool {
    let etag = ETag::of_token(&entry.object.token);
    let needs_store = needs.current || needs.parts && etag.parts() > 0;
    entry.is_fresh && !needs_store
}

/// Returns whether the client specified ETags that do not include the entry's ETag, which suggests that the
/// entry is stale.
fn is_doubted(entry: &Entry, needs: &ReadNeeds) -> bool {
    needs.etags.as_ref().is_some_and(|etags| !etags.contains(&ETag::of_token(&entry.object.token).text()))
}

impl Store {
    /// Opens an object of a gateway bucket. `is_read` is true if the body is needed. The future is boxed to
    /// keep the futures of ordinary reads small.
    pub(in crate::object) fn open_through<'a>(
        &'a self,
        (name, bucket): (&'a str, (BucketId, Gateway)),
        key: &'a str,
        version: Option<VersionId>,
        is_read: bool,
    ) -> LocalBoxFuture<'a, Result<ObjectReader, ObjectError>> {
        Box::pin(async move {
            if version.is_some_and(|version| version != VersionId::Null) {
                return Err(ObjectError::NoSuchVersion);
            }
            let through = self.through(name, bucket).await?;
            let needs = self.needs.clone().unwrap_or_default();
            let (object, entry) = through.find(key, &needs, is_read).await?;
            let at_store =
                SourceAtStore { bucket: through.cache.id, key: key.to_owned(), token: object.token.clone() };
            let mut reader = through.reader(key, object, entry);
            reader.at_store = Some(Box::new(at_store));
            Ok(reader)
        })
    }

    /// Queries the remote store of a gateway bucket for part `number` of an object, or for all parts. Returns
    /// `None` for other buckets, and if the store reports no parts for the object.
    pub fn remote_parts<'a>(
        &'a self,
        bucket: &'a str,
        key: &'a str,
        info: &'a ObjectInfo,
        number: Option<u16>,
    ) -> LocalBoxFuture<'a, Result<Option<RemoteParts>, ObjectError>> {
        Box::pin(async move {
            let Some(gateway) = self.as_gateway(bucket).await? else { return Ok(None) };
            let through = self.through(bucket, gateway).await?;
            // Check that the ETag is the remote store's own token. A token that is not in S3's format is
            // shown to clients as a hash, which cannot be sent back to the store.
            let is_token = id_of(key, &info.etag) == info.seen.object;
            if !through.is_s3 || !is_token || ETag::of_token(&info.etag).parts() == 0 {
                return Ok(None);
            }
            let request = s3_read(key, S3Request::Parts { token: info.etag.clone(), number });
            let found = match through.remote.ask(&self.core, request).await {
                Ok(RemoteReply::Parts(found)) => found,
                Ok(_) => return Err(unexpected_reply()),
                Err(error) => return Err(through.failed_read(key, error).await),
            };
            let end = |found: &RemoteParts| {
                found.parts.iter().map(|part| part.size).fold(found.offset, u64::saturating_add)
            };
            if found.as_ref().map(end) > Some(info.size) && number.is_some() {
                return Err(through.remote.unavailable("it names a part beyond the end of the object"));
            }
            Ok(found)
        })
    }
}

impl Through {
    /// Returns the description of an object, and its cache entry if the cache has a valid one.
    async fn find(
        self: &Rc<Self>,
        key: &str,
        needs: &ReadNeeds,
        is_read: bool,
    ) -> Result<(RemoteObject, Option<ObjectReader>), ObjectError> {
        let mut with_checksum = needs.checksum && self.is_s3;
        let body_bytes_max = if is_read { REQUEST_BYTES_MIN } else { 0 };
        let object = match self.cache.entry(key).await {
            None => self.describe(key, body_bytes_max, with_checksum).await?,
            Some(entry) => {
                let is_usable = may_serve(&entry, needs);
                let lacks_checksum = with_checksum && !entry.knows_checksum;
                with_checksum |= entry.knows_checksum;
                let newer = if lacks_checksum {
                    self.describe(key, body_bytes_max, true).await.map(Some)
                } else if !is_usable || is_doubted(&entry, needs) {
                    self.check(key, &entry).await
                } else {
                    Ok(None)
                };
                match newer {
                    Ok(None) => return Ok((entry.object, Some(entry.stored))),
                    Err(ObjectError::Unavailable(_)) if is_usable => {
                        return Ok((entry.object, Some(entry.stored)));
                    }
                    Err(error @ ObjectError::Unavailable(_)) => return Err(error),
                    Err(error) => return self.disprove(key, &entry).await.and(Err(error)),
                    Ok(Some(object)) => self.disprove(key, &entry).await.map(|()| object)?,
                }
            }
        };
        if is_read {
            self.remember(key, &object, with_checksum);
        }
        Ok((object, None))
    }

    /// Removes a cache entry that turned out to be stale, because no later read may be served from it once
    /// one read has seen a newer state. An entry that is not fresh can stay, because it is revalidated before
    /// it is served.
    async fn disprove(&self, key: &str, entry: &Entry) -> Result<(), ObjectError> {
        if entry.is_fresh { self.cache.forget(key).await } else { Ok(()) }
    }

    /// Converts the error of a request that failed after the object had been found into the error for the
    /// client. Invalidates the cache entry if the object may have changed.
    async fn failed_read(&self, key: &str, error: ObjectError) -> ObjectError {
        let error = match error {
            ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. } | ObjectError::PreconditionFailed => {
                self.remote.unavailable("the object was replaced or deleted while it was read")
            }
            ObjectError::RemoteRefusal { .. } => error,
            _ => return error,
        };
        self.cache.forget(key).await.err().unwrap_or(error)
    }

    pub(super) async fn describe(
        &self,
        key: &str,
        body_bytes_max: u64,
        with_checksum: bool,
    ) -> Result<RemoteObject, ObjectError> {
        let describe = if with_checksum {
            s3_read(key, S3Request::Describe { body_bytes_max })
        } else {
            describe_request(key, body_bytes_max)
        };
        match self.remote.describe(&self.cache.store.core, describe).await {
            Err(ObjectError::DeleteMarker { .. }) => Err(ObjectError::NoSuchKey),
            described => described,
        }
    }

    /// Revalidates a cache entry. If the remote store still has the same object, marks the entry as fresh and
    /// returns `None`. Otherwise returns the store's current object.
    async fn check(&self, key: &str, entry: &Entry) -> Result<Option<RemoteObject>, ObjectError> {
        let asked_unix_ms = self.cache.store.core.wall_unix_ms();
        let object = self.describe(key, 0, entry.knows_checksum).await?;
        if !is_same(&object, &entry.object) {
            return Ok(Some(object));
        }
        self.cache.refresh(key, entry.stored.info().seen.object, asked_unix_ms).await;
        Ok(None)
    }

    /// Adds a cache entry in the background, if there is spare memory.
    fn remember(self: &Rc<Self>, key: &str, object: &RemoteObject, knows_checksum: bool) {
        let core = &self.cache.store.core;
        let Some(held) = self.remote.reserve_spare(core, 0) else { return };
        if !self.cache.is_on() {
            return;
        }
        let through = self.clone();
        let key = key.to_owned();
        let object = object.clone();
        core.env.spawn(async move {
            let added = through.cache.add_entry(&key, &object, knows_checksum).await;
            drop(held);
            if added.is_ok()
                && through.cache.gateway.cache_seconds > 0
                && let Some(entry) = through.cache.entry(&key).await
            {
                let _ = through.check(&key, &entry).await;
            }
        });
    }

    /// Creates the reader for a remote object. `entry` is the key's cache entry, if there is one.
    fn reader(
        self: Rc<Self>,
        key: &str,
        mut object: RemoteObject,
        entry: Option<ObjectReader>,
    ) -> ObjectReader {
        let core = self.cache.store.core.clone();
        let info = info_of(key, &object);
        if let Some(entry) = entry.filter(|entry| entry.info().size == object.size) {
            count(&core.counters.gateway_cached_bytes_read, object.size);
            return entry.shown_as(info);
        }
        if let Some(body) = object.body.take() {
            let read = move |range: Range<u64>| {
                let bytes = Some(body.slice(range.start as usize..range.end as usize))
                    .filter(|bytes| !bytes.is_empty());
                stream::iter(bytes.map(|bytes| Ok(BodyBlock::Inline(bytes)))).boxed_local()
            };
            return ObjectReader::of_other(&core, info, Box::new(read));
        }
        // An object larger than half of the cache is not cached, because it would evict the other objects.
        let is_cached = object.size <= self.cache.gateway.cache_bytes / 2;
        let of = Rc::new(Blocks { through: self, key: key.to_owned(), object, is_cached });
        let read = move |left: Range<u64>| {
            let reading = Reading { of, left, under_way: VecDeque::new(), current: None, has_begun: false };
            stream::try_unfold(reading, async |mut reading| {
                Ok(reading.next().await?.map(|block| (block, reading)))
            })
            .boxed_local()
        };
        ObjectReader::of_other(&core, info, Box::new(read))
    }
}

/// The body of a remote object, which is read in blocks.
struct Blocks {
    through: Rc<Through>,
    key: String,
    object: RemoteObject,
    is_cached: bool,
}

/// The wanted bytes of a block.
enum Block {
    /// A stream from the cache, and the range of the body that it has yet to return.
    Cached(Box<BodyStream>, Range<u64>),
    /// Bytes fetched from the remote store. `bytes` is empty once it has been returned. `rest` is the
    /// following range, which was not fetched for lack of memory.
    Fetched { bytes: Bytes, rest: Range<u64>, _memory: Rc<RequestMemory> },
}

impl Blocks {
    /// Returns the range to fetch for `wanted`, which lies within one block: the whole block if it will be
    /// cached, and otherwise just `wanted`.
    fn fetched_for(&self, wanted: &Range<u64>) -> Range<u64> {
        let start = wanted.start / BLOCK_BYTES * BLOCK_BYTES;
        if self.is_cached { start..self.object.size.min(start + BLOCK_BYTES) } else { wanted.clone() }
    }

    /// Reserves the memory for fetching `wanted`, if there is spare memory.
    fn reserve_spare(&self, wanted: &Range<u64>) -> Option<RequestMemory> {
        let Range { start, end } = self.fetched_for(wanted);
        self.through.remote.reserve_spare(&self.through.cache.store.core, end - start)
    }

    /// Gets `wanted`, which lies within one block, from the cache or from the remote store. If `spare` is
    /// `None`, memory is scarce, and the result might contain only the start of the range.
    async fn get(
        self: Rc<Self>,
        wanted: Range<u64>,
        spare: Option<RequestMemory>,
        has_begun: bool,
        may_be_cached: bool,
    ) -> Result<Block, ObjectError> {
        let Through { remote, cache, .. } = &*self.through;
        let core = &cache.store.core;
        let number = wanted.start / BLOCK_BYTES;
        let whole = self.fetched_for(&wanted);
        if self.is_cached
            && may_be_cached
            && let Some(block) = cache.block(&self.key, &self.object.token, number).await
            && block.info().size == whole.end - whole.start
        {
            return Ok(Block::Cached(
                Box::new(block.read(wanted.start - whole.start..wanted.end - whole.start)),
                wanted,
            ));
        }
        let (range, held) = match spare {
            Some(held) => (whole.clone(), held),
            None => remote.reserve_short_read(core, wanted.clone(), has_begun).await?,
        };
        let is_whole = range == whole;
        let end = range.end.min(wanted.end);
        let start = range.start;
        let len = range.end - range.start;
        let read = RemoteRequest::Read {
            key: self.key.clone(),
            version: None,
            token: Some(self.object.token.clone()),
            range,
        };
        let (reply, held) = match remote.send(core, read, held).await {
            Ok(sent) => sent,
            Err(error) => return Err(self.through.failed_read(&self.key, error).await),
        };
        let bytes = remote.bytes_of(reply, len)?;
        let held = Rc::new(held);
        if self.is_cached && is_whole {
            let of = self.clone();
            let bytes = bytes.clone();
            let held = held.clone();
            core.env.spawn(async move {
                // A failure is ignored, because the next reader just fetches the block again.
                let _ = of.through.cache.add_block(&of.key, &of.object.token, number, &bytes).await;
                drop(held);
            });
        }
        Ok(Block::Fetched {
            bytes: bytes.slice((wanted.start - start) as usize..(end - start) as usize),
            rest: end..wanted.end,
            _memory: held,
        })
    }
}

/// Reads a range of a remote body, prefetching a few blocks.
struct Reading {
    of: Rc<Blocks>,
    /// The part of the range that has not been requested yet.
    left: Range<u64>,
    under_way: VecDeque<oneshot::Receiver<Result<Block, ObjectError>>>,
    current: Option<Block>,
    has_begun: bool,
}

impl Reading {
    /// Gets the rest of the current block.
    async fn go_on_with(&mut self, rest: Range<u64>, may_be_cached: bool) -> Result<(), ObjectError> {
        self.current = None;
        let spare = self.of.reserve_spare(&rest);
        self.current = Some(self.of.clone().get(rest, spare, true, may_be_cached).await?);
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        let core = self.of.through.cache.store.core.clone();
        loop {
            match &mut self.current {
                Some(Block::Fetched { bytes, .. }) if !bytes.is_empty() => {
                    return Ok(Some(BodyBlock::Inline(std::mem::take(bytes))));
                }
                Some(Block::Fetched { rest, .. }) if !rest.is_empty() => {
                    let rest = rest.clone();
                    self.go_on_with(rest, true).await?;
                    continue;
                }
                Some(Block::Cached(stream, left)) if !left.is_empty() => {
                    // The block may have been evicted since it was found in the cache. In that case, fetch
                    // the rest from the remote store.
                    let Ok(Some(block)) = stream.next().await else {
                        let left = left.clone();
                        self.go_on_with(left, false).await?;
                        continue;
                    };
                    left.start += block.len() as u64;
                    count(&core.counters.gateway_cached_bytes_read, block.len() as u64);
                    return Ok(Some(block));
                }
                _ => self.current = None,
            }
            while !self.left.is_empty() && self.under_way.len() < BLOCKS_MAX {
                let wanted =
                    self.left.start..self.left.end.min((self.left.start / BLOCK_BYTES + 1) * BLOCK_BYTES);
                let spare = self.of.reserve_spare(&wanted);
                if spare.is_none() && !self.under_way.is_empty() {
                    break;
                }
                self.left.start = wanted.end;
                let (found, block) = oneshot::channel();
                let get = self.of.clone().get(wanted, spare, self.has_begun, true);
                let own_core = core.clone();
                let request = core.current.get();
                core.env.spawn(async move { drop(found.send(own_core.current.scope(request, get).await)) });
                self.under_way.push_back(block);
                self.has_begun = true;
            }
            let Some(block) = self.under_way.pop_front() else { return Ok(None) };
            self.current = Some(block.await.unwrap_or(Err(ObjectError::SlowDown))?);
        }
    }
}
