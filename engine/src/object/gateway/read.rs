//! Reads the objects of a gateway bucket, from its cache or from its store.
//!
//! What must hold: all bytes of a response are of one object. Each read names its token, and fails if the store has another one by now.

use super::Through;
use super::cache::Entry;
use crate::api::{
    BodyBlock, ETag, Gateway, ObjectError, ObjectInfo, ObjectLock, RemoteObject, RemoteRequest, SeenVersion,
    VersionId,
};
use crate::core::remotes::{Held, REQUEST_BYTES_MIN};
use crate::object::get::{BodyStream, ObjectReader};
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
/// Blocks of one body that are looked for or fetched at the same time.
const BLOCKS_MAX: usize = 4;

/// What clients see of an object.
pub(super) fn info_of(key: &str, object: &RemoteObject) -> ObjectInfo {
    ObjectInfo {
        size: object.size,
        etag: ETag::of_token(&object.token).text(),
        version: None,
        modified_unix_ms: object.modified_unix_ms,
        headers: object.headers.clone(),
        lock: ObjectLock::default(),
        encryption: None,
        checksum: None,
        parts: Vec::new(),
        seen: SeenVersion { object: id_of(key, &object.token), size: object.size, tagging: 0 },
        warm: None,
    }
}

fn is_same(one: &RemoteObject, other: &RemoteObject) -> bool {
    (&one.token, one.size, one.modified_unix_ms, &one.headers)
        == (&other.token, other.size, other.modified_unix_ms, &other.headers)
}

impl Store {
    /// `is_read`: whether the body is wanted. Boxed, so that other reads do not need its memory.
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
            let entry = through.cache.entry(key).await;
            let object = match entry {
                Some(entry) if entry.is_fresh => {
                    return Ok(through.reader(key, entry.object, Some(entry.stored)));
                }
                Some(entry) => match through.check(key, &entry).await? {
                    None => return Ok(through.reader(key, entry.object, Some(entry.stored))),
                    Some(other) => other,
                },
                None => through.describe(key, if is_read { REQUEST_BYTES_MIN } else { 0 }).await?,
            };
            if is_read {
                through.remember(key, &object);
            }
            Ok(through.reader(key, object, None))
        })
    }
}

impl Through {
    pub(super) async fn describe(&self, key: &str, body_bytes_max: u64) -> Result<RemoteObject, ObjectError> {
        let describe = RemoteRequest::Describe {
            key: key.to_owned(),
            version: None,
            body_bytes_max,
            is_migrated: false,
        };
        match self.remote.describe(&self.cache.store.core, describe).await {
            Err(ObjectError::DeleteMarker { .. }) => Err(ObjectError::NoSuchKey),
            described => described,
        }
    }

    /// Asks whether the store still has the object of an entry, which is then fresh. Otherwise returns the one that it has.
    async fn check(&self, key: &str, entry: &Entry) -> Result<Option<RemoteObject>, ObjectError> {
        let asked_unix_ms = self.cache.store.core.wall_unix_ms();
        let object = self.describe(key, 0).await?;
        if !is_same(&object, &entry.object) {
            return Ok(Some(object));
        }
        self.cache.refresh(key, entry.stored.info().seen.object, asked_unix_ms).await;
        Ok(None)
    }

    /// Adds an entry in the background, if there is memory for it.
    fn remember(self: &Rc<Self>, key: &str, object: &RemoteObject) {
        let core = &self.cache.store.core;
        let Some(held) = self.remote.reserve_spare(core, 0).filter(|_| self.cache.is_on()) else { return };
        let (through, key, object) = (self.clone(), key.to_owned(), object.clone());
        core.env.spawn(async move {
            let added = through.cache.add_entry(&key, &object).await;
            drop(held);
            if added.is_ok()
                && through.cache.gateway.cache_seconds > 0
                && let Some(entry) = through.cache.entry(&key).await
            {
                let _ = through.check(&key, &entry).await;
            }
        });
    }

    /// `entry`: what the cache has under the key.
    fn reader(
        self: Rc<Self>,
        key: &str,
        mut object: RemoteObject,
        entry: Option<ObjectReader>,
    ) -> ObjectReader {
        let (core, info) = (self.cache.store.core.clone(), info_of(key, &object));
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
        // It would push all others out.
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

/// The body of an object.
struct Blocks {
    through: Rc<Through>,
    key: String,
    object: RemoteObject,
    is_cached: bool,
}

/// The wanted bytes of a block.
enum Block {
    /// With the range of the body that is left of them.
    Cached(Box<BodyStream>, Range<u64>),
    /// Empty once they were returned. `rest` follows them, and was not fetched for lack of memory.
    Fetched { bytes: Bytes, rest: Range<u64>, _memory: Rc<Held> },
}

impl Blocks {
    /// What is fetched for `wanted`, which is within one block: all of that block if it will be cached.
    fn fetched_for(&self, wanted: &Range<u64>) -> Range<u64> {
        let start = wanted.start / BLOCK_BYTES * BLOCK_BYTES;
        if self.is_cached { start..self.object.size.min(start + BLOCK_BYTES) } else { wanted.clone() }
    }

    /// The memory to fetch that, if it can be spared.
    fn reserve_spare(&self, wanted: &Range<u64>) -> Option<Held> {
        let Range { start, end } = self.fetched_for(wanted);
        self.through.remote.reserve_spare(&self.through.cache.store.core, end - start)
    }

    /// `wanted` is within one block. Without `spare` memory, only its start is fetched.
    async fn get(
        self: Rc<Self>,
        wanted: Range<u64>,
        spare: Option<Held>,
        has_begun: bool,
        may_be_cached: bool,
    ) -> Result<Block, ObjectError> {
        let Through { remote, cache } = &*self.through;
        let (core, number) = (&cache.store.core, wanted.start / BLOCK_BYTES);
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
        let (is_whole, end) = (range == whole, range.end.min(wanted.end));
        let (start, len) = (range.start, range.end - range.start);
        let read = RemoteRequest::Read {
            key: self.key.clone(),
            version: None,
            token: Some(self.object.token.clone()),
            range,
        };
        let (reply, held) = match remote.send(core, read, held).await {
            Err(
                ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. } | ObjectError::PreconditionFailed,
            ) => {
                cache.forget(&self.key).await?;
                return Err(remote.unavailable("the object was replaced or deleted while it was read"));
            }
            sent => sent?,
        };
        let (bytes, held) = (remote.bytes_of(reply, len)?, Rc::new(held));
        if self.is_cached && is_whole {
            let (of, bytes, held) = (self.clone(), bytes.clone(), held.clone());
            core.env.spawn(async move {
                // If this fails, the next reader fetches it again.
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

/// Reads a range of a body, some blocks ahead.
struct Reading {
    of: Rc<Blocks>,
    /// What was not asked for yet.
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
                    // It may have been removed from the cache since it was found.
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
                let (own_core, request) = (core.clone(), core.current.get());
                core.env.spawn(async move { drop(found.send(own_core.current.scope(request, get).await)) });
                self.under_way.push_back(block);
                self.has_begun = true;
            }
            let Some(block) = self.under_way.pop_front() else { return Ok(None) };
            self.current = Some(block.await.unwrap_or(Err(ObjectError::SlowDown))?);
        }
    }
}
