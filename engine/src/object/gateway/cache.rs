//! The cache of a gateway bucket. Cached data is stored as ordinary objects of that bucket, under keys that
//! clients cannot use, so all nodes share the cache.
//!
//! What must hold:
//! - The *entry* of a key contains the object's metadata, and its body if that is short. An entry is served
//!   without revalidation only if the remote store was found to have the same object while the entry existed.
//!   A write through the gateway removes the key's entry after it has changed the remote store. Together,
//!   these rules ensure that the old entry is not served once the write is acknowledged.
//! - A longer body is cached in *blocks*, whose keys depend on the object's token (its remote ETag). Blocks
//!   never change, so they never have to be invalidated.

use crate::api::{
    BodySource, Checksum, ChecksumAlgorithm, ChecksumKind, Deletion, ETagDigest, Gateway, ListEntry,
    ListRequest, ObjectError, ObjectHeaders, ObjectInfo, PutOutcome, PutRequest, RemoteObject,
    WriteCondition,
};
use crate::net::message::partition_op;
use crate::object::get::ObjectReader;
use crate::object::store::Store;
use crate::partition::borrowing;
use crate::records::manifest::ChunkOwner;
use blake2::Digest;
use buckets_ring::id::{BucketId, ObjectId};
use futures::future::LocalBoxFuture;

/// The key prefix of cache entries and cached blocks.
const START: &str = "\u{1}";
/// The key prefix of spooled bodies, which wait to be written to the remote store. Spooled bodies left by a
/// crash are trimmed like the objects of completed uploads.
const SPOOLED: char = '\u{2}';
/// The header in which a cache entry stores its object's checksum: the algorithm code, the kind code and the
/// value, in hexadecimal. The header is empty if the object has no checksum, and absent if the remote store
/// was not asked for it. Older releases neither write nor read this header.
const CHECKSUM: &str = "x-buckets-cached-checksum";
/// The header in which a cache entry stores its object's size, modification time and token (remote ETag).
const FACTS: &str = "x-buckets-cached";
/// The prefix that a cache entry adds to the names of the remote object's headers, so that a header such as
/// the storage class has no local effect.
const OF_OBJECT: &str = "x-buckets-there-";
/// An oversized cache is trimmed to this many tenths of its configured size.
const TRIMMED_TENTHS: u64 = 9;
/// The size that a cache entry is charged for its index rows, in bytes, in addition to its body.
const ENTRY_BYTES: u64 = 1 << 10;
/// The number of entries that eviction samples at a time. At most the older half of a sample is removed,
/// unless the cache is being emptied.
const SAMPLE_KEYS: usize = 1000;

pub(super) struct Cache {
    /// A handle that accesses the bucket's local contents instead of the remote store.
    pub(super) store: Store,
    pub(super) bucket: String,
    pub(super) id: BucketId,
    pub(super) gateway: Gateway,
}

/// The cache entry of a key.
pub(super) struct Entry {
    pub(super) object: RemoteObject,
    /// The locally stored entry. It contains the remote object's body if both have the same length.
    pub(super) stored: ObjectReader,
    /// Whether the entry may be served without revalidating it at the remote store.
    pub(super) is_fresh: bool,
    /// Whether the remote store was asked for the object's checksum. If so, a missing checksum means that the
    /// store reported none.
    pub(super) knows_checksum: bool,
}

/// Returns whether `key` sorts before or among the cache's internal keys. Clients must not use such a key:
/// the object of a completed upload is stored locally under the client's key, and could be confused with
/// cached data.
pub(super) fn is_reserved(key: &str) -> bool {
    key.starts_with(|first| first <= SPOOLED)
}

fn checksum_header(checksum: Option<&Checksum>) -> (String, String) {
    let bytes = checksum
        .map(|checksum| [&[checksum.algorithm.code(), checksum.kind.code()], &checksum.value[..]].concat());
    (CHECKSUM.to_owned(), bytes.iter().flatten().map(|byte| format!("{byte:02x}")).collect())
}

fn checksum_of(entry: &ObjectInfo) -> Option<Checksum> {
    let (_, text) = entry.headers.iter().find(|(name, _)| name == CHECKSUM)?;
    let mut bytes = (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok());
    Some(Checksum {
        algorithm: ChecksumAlgorithm::of_code(bytes.next()??)?,
        kind: ChecksumKind::of_code(bytes.next()??)?,
        value: bytes.collect::<Option<_>>()?,
    })
}

/// Builds a cache key from a hash of `texts`. Hashing bounds the length of the keys, and makes any range of
/// keys a random sample.
fn hashed(texts: &[&str]) -> String {
    let mut hash = blake2::Blake2b::<blake2::digest::consts::U24>::new();
    for text in texts {
        hash.update((text.len() as u64).to_le_bytes());
        hash.update(text);
    }
    format!("{START}{}", hex::encode(hash.finalize()))
}

fn object_of(entry: &ObjectInfo) -> Option<RemoteObject> {
    let (_, facts) = entry.headers.iter().find(|(name, _)| name == FACTS)?;
    let mut facts = facts.splitn(3, ' ');
    let size = facts.next()?.parse().ok()?;
    let modified_unix_ms = facts.next()?.parse().ok()?;
    let own =
        |(name, value): &(String, String)| Some((name.strip_prefix(OF_OBJECT)?.to_owned(), value.clone()));
    let headers = entry.headers.iter().filter_map(own).collect();
    Some(RemoteObject {
        size,
        modified_unix_ms,
        token: facts.next()?.to_owned(),
        headers,
        checksum: checksum_of(entry),
        ..RemoteObject::default()
    })
}

impl Cache {
    pub(super) fn is_on(&self) -> bool {
        self.gateway.cache_bytes > 0
    }

    /// Opens a cached object. Also returns `None` if it cannot be read, because the remote store still has
    /// the data. The future is boxed because the call is recursive.
    fn open(&self, key: String) -> LocalBoxFuture<'_, Option<ObjectReader>> {
        Box::pin(async move {
            if self.is_on() { self.store.open(&self.bucket, &key, None).await.ok() } else { None }
        })
    }

    pub(super) async fn entry(&self, key: &str) -> Option<Entry> {
        let stored = self.open(hashed(&[key])).await?;
        // The time to live may have been longer when the entry was last validated, so an expiry beyond the
        // current time to live does not count as fresh.
        let now = self.store.core.wall_unix_ms();
        let is_fresh = stored
            .info()
            .warm
            .is_some_and(|warm| (now + 1..=self.fresh_until(now)).contains(&warm.until_unix_ms));
        let knows_checksum = stored.info().headers.iter().any(|(name, _)| name == CHECKSUM);
        Some(Entry { object: object_of(stored.info())?, stored, is_fresh, knows_checksum })
    }

    fn fresh_until(&self, unix_ms: u64) -> u64 {
        unix_ms.saturating_add(self.gateway.cache_seconds.saturating_mul(1000))
    }

    pub(super) async fn block(&self, key: &str, token: &str, number: u64) -> Option<ObjectReader> {
        self.open(hashed(&[key, token, &number.to_string()])).await
    }

    async fn put(&self, key: String, headers: ObjectHeaders, mut body: &[u8]) -> Result<(), ObjectError> {
        let bucket = self.bucket.clone();
        let length = Some(body.len() as u64);
        let request = PutRequest {
            bucket,
            key,
            headers,
            length,
            etags: ETagDigest::Crc64Nvme,
            ..PutRequest::default()
        };
        self.store.put(request, &mut body).await.map(drop)
    }

    /// Stores a body temporarily on the local disks, and returns its key and a reader. The caller must delete
    /// the key afterwards.
    pub(super) async fn spool(
        &self,
        body: &mut dyn BodySource,
    ) -> Result<(String, ObjectReader), ObjectError> {
        let key = format!("{SPOOLED}{}", ObjectId::from_random(self.store.core.env.random_id()));
        let request = PutRequest {
            bucket: self.bucket.clone(),
            key: key.clone(),
            etags: ETagDigest::Md5,
            ..PutRequest::default()
        };
        self.store.put(request, body).await?;
        self.store.open(&self.bucket, &key, None).await.map(|object| (key, object))
    }

    /// Adds a cache entry for `object`. The entry is not fresh until it has been revalidated.
    pub(super) async fn add_entry(
        &self,
        key: &str,
        object: &RemoteObject,
        knows_checksum: bool,
    ) -> Result<(), ObjectError> {
        let facts =
            (FACTS.to_owned(), format!("{} {} {}", object.size, object.modified_unix_ms, object.token));
        let headers = object
            .headers
            .iter()
            .map(|(name, value)| (format!("{OF_OBJECT}{name}"), value.clone()))
            .chain([facts])
            .chain(knows_checksum.then(|| checksum_header(object.checksum.as_ref())));
        self.put(hashed(&[key]), headers.collect(), object.body.as_deref().unwrap_or_default()).await
    }

    pub(super) async fn add_block(
        &self,
        key: &str,
        token: &str,
        number: u64,
        body: &[u8],
    ) -> Result<(), ObjectError> {
        self.put(hashed(&[key, token, &number.to_string()]), Vec::new(), body).await
    }

    /// Caches the outcome of a completed upload, for a client that repeats the completion request.
    pub(super) async fn note_completed(&self, key: &str, upload: ObjectId, outcome: &PutOutcome) {
        let facts =
            (FACTS.to_owned(), format!("{} {} {}", outcome.size, outcome.modified_unix_ms, outcome.etag));
        // If this fails, a client that repeats the completion gets `NoSuchUpload`.
        let _ = self
            .put(
                hashed(&[key, &upload.to_string()]),
                vec![facts, checksum_header(outcome.checksum.as_ref())],
                b"",
            )
            .await;
    }

    /// Returns the cached outcome of a completed upload, unless it has been trimmed from the cache.
    pub(super) async fn completed(&self, key: &str, upload: ObjectId) -> Option<PutOutcome> {
        let noted =
            Box::pin(self.store.head(&self.bucket, &hashed(&[key, &upload.to_string()]), None)).await.ok()?;
        let RemoteObject { size, modified_unix_ms, token, checksum, .. } = object_of(&noted)?;
        Some(PutOutcome { etag: token, checksum, size, modified_unix_ms, version: None, encryption: None })
    }

    /// Marks the cache entry with the id `entry` as fresh, if it still exists. `asked_unix_ms` is when the
    /// remote store was queried, which must be after the entry was read.
    pub(super) async fn refresh(&self, key: &str, entry: ObjectId, asked_unix_ms: u64) {
        if self.gateway.cache_seconds > 0 {
            let owner = ChunkOwner::of_version(self.id, &hashed(&[key]), entry);
            // A failure is ignored, because the next reader just revalidates the entry again.
            let _ = borrowing::ask(
                &self.store.core,
                partition_op::KeepWarm { owner, until_unix_ms: self.fresh_until(asked_unix_ms) },
            )
            .await;
        }
    }

    /// Removes the cache entry of a key. This is needed even while the cache is off, because some nodes may
    /// not know that yet. The future is boxed because the call is recursive.
    pub(super) fn forget(&self, key: &str) -> LocalBoxFuture<'_, Result<(), ObjectError>> {
        let key = hashed(&[key]);
        Box::pin(async move {
            self.store.delete(&self.bucket, &key, None, WriteCondition::Always).await.map(drop)
        })
    }
}

/// Evicts entries and blocks until the cache is no larger than `cache_bytes`. Also removes the local objects
/// of uploads that were completed before `completed_before_unix_ms`. `store` must be a handle to the bucket's
/// local contents.
pub(in crate::object) async fn trim(
    store: &Store,
    bucket: &str,
    cache_bytes: u64,
    completed_before_unix_ms: u64,
) -> Result<(), ObjectError> {
    let page = async |prefix: &str, after| {
        let request =
            ListRequest { prefix: prefix.to_owned(), after, max_keys: SAMPLE_KEYS, ..ListRequest::default() };
        let object = |entry| if let ListEntry::Object(object) = entry { Some(object) } else { None };
        Ok::<Vec<_>, ObjectError>(
            store.list(bucket, request).await?.entries.into_iter().filter_map(object).collect(),
        )
    };
    let remove = async |keys: Vec<String>| {
        let deletions = keys.into_iter().map(|key| Deletion { key, ..Deletion::default() }).collect();
        store.delete_many(bucket, deletions, None).await.into_iter().try_for_each(|deleted| deleted.map(drop))
    };
    let usage = store.usage(bucket).await?;
    let mut bytes = usage.bytes + usage.objects * ENTRY_BYTES;
    let completed = page("", Some(format!("{START}g"))).await?;
    bytes = completed.iter().fold(bytes, |bytes, object| bytes.saturating_sub(object.size + ENTRY_BYTES));
    remove(
        completed
            .iter()
            .filter(|object| object.modified_unix_ms < completed_before_unix_ms)
            .map(|object| object.key.to_string())
            .collect(),
    )
    .await?;
    let wanted = if bytes > cache_bytes { cache_bytes / 10 * TRIMMED_TENTHS } else { bytes };
    while bytes > wanted {
        let mut sample = page(START, Some(hashed(&[&store.core.env.random_u64().to_string()]))).await?;
        if sample.len() < SAMPLE_KEYS {
            sample = page(START, None).await?;
        }
        if sample.is_empty() {
            break;
        }
        sample.sort_by_key(|object| object.modified_unix_ms);
        let mut keys = Vec::new();
        for object in &sample[..if wanted == 0 { sample.len() } else { sample.len().div_ceil(2) }] {
            if bytes > wanted {
                bytes = bytes.saturating_sub(object.size + ENTRY_BYTES);
                keys.push(object.key.to_string());
            }
        }
        remove(keys).await?;
    }
    Ok(())
}
