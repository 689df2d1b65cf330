//! Cache of decoded manifests, on the core whose replica they were read from.
//!
//! What must hold:
//! - An entry equals the current row of the replica, so a hit replaces reading the row, after the same read
//!   barrier. Before a batch that the replica applies becomes visible, its rows are removed or replaced in
//!   the cache. When all rows are replaced at once (by a snapshot, or when a disk is reopened), they get a
//!   new [`RowsId`], for which there are no entries.
//! - If a batch rewrites the row of a cached version, the entry is updated instead of removed. Moving the
//!   bodies of many hot objects therefore causes no burst of misses. No write adds an entry.
//! - A manifest that was read while a batch was being applied is not cached, because it may date from before
//!   or after the batch.
//! - Missing keys are not cached.
//! - The total size, the number of entries and the age of an entry are limited.
//!
//! Eviction uses the clock algorithm: it approximates least recently used, and a hit only sets a flag. A full
//! cache admits only some of the manifests that were read, because with many millions of manifests, most
//! would be evicted before their next read anyway. A frequently read manifest is still admitted soon.

use super::cache_budget::Claim;
use crate::api::EncryptionScheme;
use crate::records::manifest::{Body, BodyPart, ChunkOwner, Manifest, ManifestSummary, SealedKey};
use crate::records::rows::RowKind;
use crate::times;
use buckets_env::{Instant, prefetch};
use buckets_index::WriteBatch;
use buckets_meta::{RowsId, View};
use buckets_ring::KeyHash;
use buckets_ring::id::{BucketId, ObjectId};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::rc::Rc;
use std::sync::Arc;

/// Maximum number of entries of one core.
const ENTRIES_MAX: usize = 1_000_000;
/// An entry larger than 1/4 of the cache is not cached. A manifest with 10,000 parts takes about 1.5 MB.
const ENTRY_SHARE_MAX: usize = 4;
/// A cache counts as full if less than 1/64 of it is free.
const FREE_SHARE_MIN: usize = 64;
/// A full cache admits one in this many manifests. The number is prime, so that alternating kinds of reads,
/// such as objects and their packs, are each admitted sometimes.
const ADMISSION_INTERVAL: u8 = 7;
/// The overhead of an allocation, in bytes.
const ALLOCATION_BYTES: usize = 16;

/// The manifest cache of one core. Clones share it.
#[derive(Clone)]
pub(crate) struct ManifestCache {
    cache: Rc<RefCell<Cache>>,
}

impl ManifestCache {
    pub(crate) fn new(bytes_max: usize) -> ManifestCache {
        ManifestCache { cache: Rc::new(RefCell::new(Cache::new(bytes_max, ENTRIES_MAX))) }
    }

    /// Creates a cache whose size limit is its claim on the node's memory budget.
    pub(in crate::core) fn growing(claim: Rc<Claim>) -> ManifestCache {
        let manifests = ManifestCache::new(claim.bytes());
        manifests.cache.borrow_mut().claim = Some(claim);
        manifests
    }

    /// Returns the size of the cache in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.cache.borrow().bytes
    }

    /// Sets the size limit, and immediately evicts entries until the cache fits.
    pub(crate) fn set_bytes_max(&self, bytes_max: usize) {
        let mut cache = self.cache.borrow_mut();
        cache.bytes_max = bytes_max;
        while cache.bytes > bytes_max {
            cache.evict();
        }
    }

    /// The cached manifest of a key in the rows of `view`.
    pub(crate) fn get(
        &self,
        view: &View,
        bucket: BucketId,
        key: &str,
        now: Instant,
    ) -> Option<Arc<Manifest>> {
        self.of_rows(view.rows_id()?, bucket, key, now)
    }

    #[inline]
    pub(crate) fn of_rows(
        &self,
        rows: RowsId,
        bucket: BucketId,
        key: &str,
        now: Instant,
    ) -> Option<Arc<Manifest>> {
        self.cache.borrow_mut().get(rows, bucket, key.as_bytes(), now)
    }

    /// Caches a manifest that was read from `view`, if it is admitted. No batch may have been applied since the read began.
    pub(crate) fn insert(&self, view: &View, row: Bytes, manifest: Arc<Manifest>, now: Instant) {
        if let Some(rows) = view.rows_id() {
            self.insert_of_rows(rows, row, manifest, now);
        }
    }

    pub(crate) fn insert_of_rows(&self, rows: RowsId, row: Bytes, manifest: Arc<Manifest>, now: Instant) {
        let mut cache = self.cache.borrow_mut();
        let bytes = cost(&row, &manifest);
        cache.grow_for(bytes);
        if cache.admit(bytes) {
            cache.insert(rows, row, manifest, now);
        }
    }

    /// Returns the time of the last cache hit for a version, or `None` if the version is not cached as the
    /// current one or has had no hit.
    pub(crate) fn last_hit(
        &self,
        view: &View,
        bucket: BucketId,
        key: &str,
        version: ObjectId,
    ) -> Option<Instant> {
        let rows = view.rows_id()?;
        let cache = self.cache.borrow();
        let slot = *cache.slots.get(&hash(rows, bucket, key.as_bytes()))?;
        cache.entries[slot as usize].as_ref().filter(|entry| entry.manifest.object == version)?.last_hit
    }

    /// Updates the cache for a batch that a replica is about to apply.
    pub(crate) fn apply(&self, rows: RowsId, batch: &WriteBatch) {
        let mut cache = self.cache.borrow_mut();
        batch.iter().for_each(|(row, record)| cache.apply(rows, row, record));
    }
}

/// Bucket and key of an object's row (see [`crate::records::rows`]).
fn parse_row(row: &[u8]) -> Option<(BucketId, &[u8])> {
    let (bucket, key) = row.get(1..)?.split_first_chunk()?;
    (RowKind::from_key(row) == Some(RowKind::Object)).then_some((BucketId::from_bytes(*bucket), key))
}

struct Entry {
    hash: u64,
    rows: RowsId,
    row: Bytes,
    manifest: Arc<Manifest>,
    since: Instant,
    bytes: usize,
    /// Whether the entry was hit since the hand of the clock algorithm last passed it.
    was_used: bool,
    last_hit: Option<Instant>,
}

struct Cache {
    /// The cache's claim on the node's memory budget. If `None`, the size limit is fixed.
    claim: Option<Rc<Claim>>,
    bytes_max: usize,
    entries_max: usize,
    bytes: usize,
    /// Indexes of `entries` by hash; two keys with the same hash evict each other.
    slots: HashMap<u64, u32, BuildHasherDefault<IdentityHasher>>,
    /// The slots for entries. `hand` cycles through them to find an entry to evict.
    entries: Vec<Option<Entry>>,
    free: Vec<u32>,
    hand: usize,
    /// Counts the manifests that are offered while the cache is full, modulo [`ADMISSION_INTERVAL`].
    refused: u8,
}

impl Cache {
    fn new(bytes_max: usize, entries_max: usize) -> Cache {
        Cache {
            claim: None,
            bytes_max,
            entries_max,
            bytes: 0,
            slots: HashMap::default(),
            entries: Vec::new(),
            free: Vec::new(),
            hand: 0,
            refused: 0,
        }
    }

    fn get(&mut self, rows: RowsId, bucket: BucketId, key: &[u8], now: Instant) -> Option<Arc<Manifest>> {
        let slot = *self.slots.get(&hash(rows, bucket, key))?;
        let entry = self.entries[slot as usize].as_mut()?;
        // Prefetches the manifest into the CPU cache while the row is compared.
        prefetch::<Manifest>(&entry.manifest);
        if entry.rows != rows || parse_row(&entry.row) != Some((bucket, key)) {
            return None;
        }
        if now.since(entry.since) >= times::CACHED_MANIFEST_AGE_MAX {
            self.remove(slot);
            return None;
        }
        entry.was_used = true;
        entry.last_hit = Some(now);
        Some(entry.manifest.clone())
    }

    /// Tries to claim enough memory for an entry of `bytes` to be admitted without evicting another entry.
    fn grow_for(&mut self, bytes: usize) {
        let Some(claim) = &self.claim else { return };
        let with_room = self.bytes + bytes.max(self.bytes.div_ceil(FREE_SHARE_MIN - 1));
        let needed = with_room.max(bytes * ENTRY_SHARE_MAX);
        if needed > self.bytes_max {
            self.bytes_max = claim.grow(needed, bytes);
        }
    }

    /// Whether the next manifest, whose entry takes `bytes`, is to be cached.
    fn admit(&mut self, bytes: usize) -> bool {
        let has_room = self.bytes + bytes.max(self.bytes_max / FREE_SHARE_MIN) <= self.bytes_max;
        if has_room && self.slots.len() < self.entries_max {
            return true;
        }
        self.refused = (self.refused + 1) % ADMISSION_INTERVAL;
        self.refused == 0
    }

    fn insert(&mut self, rows: RowsId, row: Bytes, manifest: Arc<Manifest>, since: Instant) {
        let Some((bucket, key)) = parse_row(&row) else { return };
        let hash = hash(rows, bucket, key);
        let bytes = cost(&row, &manifest);
        self.add(Entry { hash, rows, row, manifest, since, bytes, was_used: false, last_hit: None });
    }

    fn add(&mut self, entry: Entry) {
        let Entry { hash, bytes, .. } = entry;
        if bytes > self.bytes_max / ENTRY_SHARE_MAX {
            return;
        }
        if let Some(slot) = self.slots.get(&hash) {
            self.remove(*slot);
        }
        while self.bytes + bytes > self.bytes_max || self.slots.len() >= self.entries_max {
            self.evict();
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            // The cast is safe, because there are at most `entries_max` slots.
            (self.entries.len() - 1) as u32
        });
        self.entries[slot as usize] = Some(entry);
        self.slots.insert(hash, slot);
        self.bytes += bytes;
    }

    /// Removes the entry of a row, or updates it if the new record belongs to the same version. May also
    /// remove the entry of another key with the same hash, which then has to be read again.
    fn apply(&mut self, rows: RowsId, row: &Bytes, record: Option<&Bytes>) {
        let Some((bucket, key)) = parse_row(row) else { return };
        let slot = self.slots.get(&hash(rows, bucket, key)).copied();
        if let Some(entry) = slot.and_then(|slot| self.remove(slot))
            && entry.rows == rows
            && entry.row == row
            && let Some(record) = record
            && ManifestSummary::decode(record).is_ok_and(|new| new.object == entry.manifest.object)
            && let Ok(manifest) = Manifest::decode(record)
        {
            self.add(Entry { bytes: cost(row, &manifest), manifest: Arc::new(manifest), ..entry });
        }
    }

    fn evict(&mut self) {
        assert!(!self.slots.is_empty(), "an entry fits into an empty cache");
        loop {
            self.hand = (self.hand + 1) % self.entries.len();
            match &mut self.entries[self.hand] {
                Some(entry) if entry.was_used => entry.was_used = false,
                Some(_) => return drop(self.remove(self.hand as u32)),
                None => {}
            }
        }
    }

    fn remove(&mut self, slot: u32) -> Option<Entry> {
        let entry = self.entries[slot as usize].take()?;
        self.slots.remove(&entry.hash);
        self.bytes -= entry.bytes;
        self.free.push(slot);
        Some(entry)
    }
}

fn hash(rows: RowsId, bucket: BucketId, key: &[u8]) -> u64 {
    KeyHash::new(bucket, key).0 ^ rows.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The memory that an entry uses, including its share of the tables, in bytes.
fn cost(row: &Bytes, manifest: &Manifest) -> usize {
    let text = |text: &String| size_of::<String>() + text.len() + ALLOCATION_BYTES;
    let headers: usize = manifest.headers.iter().map(|(name, value)| text(name) + text(value)).sum();
    let parts = match &manifest.body {
        Body::Inline | Body::Packed(_) | Body::Deleted => 0,
        Body::Remote(body) => size_of_val(&**body) + size_of_val(&body.extents[..]) + 2 * ALLOCATION_BYTES,
        Body::Renamed(kept) => size_of::<ChunkOwner>() + kept.key.len() + 2 * ALLOCATION_BYTES,
        Body::Chunked(parts) => {
            let lists = |part: &BodyPart| match part {
                BodyPart::Own(part) => part.placement.disks.len() + size_of_val(part.joined_sizes.as_slice()),
                BodyPart::Borrowed(part) => text(&part.lender.key) + size_of_val(part.shown_sizes.as_slice()),
                BodyPart::Gap(_) => 0,
            };
            parts.all.iter().map(|part| size_of::<BodyPart>() + lists(part) + ALLOCATION_BYTES).sum()
        }
    };
    let parts = parts + manifest.part_checksums.len() + size_of_val(manifest.sharing.part_etags.as_slice());
    let encryption = manifest.encryption.as_ref().map_or(0, |SealedKey { scheme, sealed }| {
        let named = match scheme {
            EncryptionScheme::Kms { key_id, context, .. } => key_id.len() + context.len(),
            EncryptionScheme::S3 | EncryptionScheme::Customer { .. } => 0,
        };
        sealed.len() + named + ALLOCATION_BYTES
    });
    let tables = size_of::<Option<Entry>>() + 2 * size_of::<(u64, u32)>();
    tables + row.len() + size_of::<Manifest>() + headers + parts + encryption + 4 * ALLOCATION_BYTES
}

/// A hasher that returns its input, because the keys of the map are already hashes.
#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("all keys are u64");
    }
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{ETag, ETagKind, ObjectLock};
    use crate::core::caches::cache_budget::{CacheBudget, Kind};
    use crate::records::manifest::{FormerPart, Gap, PackedAt};
    use crate::records::rows;
    use std::time::Duration;

    const ROWS: RowsId = RowsId(1);
    const NOW: Instant = Instant(0);
    const BYTES_MAX: usize = 64 << 10;

    fn bucket() -> BucketId {
        BucketId::from_bytes([7; 16])
    }

    fn manifest(version: u8) -> Arc<Manifest> {
        Arc::new(Manifest {
            object: ObjectId::from_bytes([version; 16]),
            order: 0,
            is_null: true,
            is_being_renamed: false,
            size: 5,
            etag: ETag { digest: [version; 16], kind: ETagKind::Md5 },
            modified_unix_ms: 1,
            headers: vec![("content-type".into(), "text/plain".into())],
            lock: ObjectLock::default(),
            encryption: None,
            checksum: None,
            part_checksums: Vec::new(),
            body: Body::Inline,
            former_part: FormerPart::default(),
            sharing: Default::default(),
        })
    }

    fn row(key: &str) -> Bytes {
        rows::object(bucket(), key.as_bytes())
    }

    impl Cache {
        fn put(&mut self, key: &str, version: u8) {
            self.insert(ROWS, row(key), manifest(version), NOW);
        }

        fn version(&mut self, key: &str) -> Option<u8> {
            self.get(ROWS, bucket(), key.as_bytes(), NOW).map(|manifest| manifest.object.as_bytes()[0])
        }

        fn check(&self) {
            let there = self.entries.iter().flatten();
            assert_eq!(there.clone().map(|entry| entry.bytes).sum::<usize>(), self.bytes);
            assert_eq!(there.count(), self.slots.len());
            assert_eq!(self.entries.len(), self.slots.len() + self.free.len());
            assert!(self.bytes <= self.bytes_max && self.slots.len() <= self.entries_max);
        }
    }

    #[test]
    fn a_manifest_is_cached_until_a_batch_changes_it() {
        let manifest_cache = ManifestCache::new(BYTES_MAX);
        let version = |key: &str| manifest_cache.cache.borrow_mut().version(key);
        for key in ["a", "b", "c"] {
            manifest_cache.cache.borrow_mut().put(key, 1);
        }
        let mut batch = WriteBatch::new();
        batch.put(row("a"), manifest(2).encode());
        batch.delete(row("b"));
        batch.put(rows::inline_body(bucket(), b"c", 0), Bytes::from_static(b"another row"));
        batch.put(Bytes::from_static(b"o"), Bytes::new());
        manifest_cache.apply(RowsId(2), &batch);
        assert_eq!((version("a"), version("b"), version("c")), (Some(1), Some(1), Some(1)));
        manifest_cache.apply(ROWS, &batch);
        assert_eq!((version("a"), version("b"), version("c")), (None, None, Some(1)));
        manifest_cache.cache.borrow_mut().put("a", 2);
        assert_eq!(version("a"), Some(2));
        manifest_cache.cache.borrow().check();
        manifest_cache.set_bytes_max(manifest_cache.bytes() - 1);
        manifest_cache.cache.borrow().check();
        manifest_cache.set_bytes_max(0);
        manifest_cache.cache.borrow().check();
    }

    #[test]
    fn a_version_that_is_rewritten_is_cached_with_its_last_record() {
        let cache = ManifestCache::new(BYTES_MAX);
        let keys = ["moved", "deleted", "damaged", "grown"];
        keys.iter().for_each(|key| cache.insert_of_rows(ROWS, row(key), manifest(1), NOW));
        let at = |offset| {
            let body = Body::Packed(PackedAt { pack: ObjectId::from_bytes([9; 16]), offset });
            Manifest { body, ..Manifest::clone(&manifest(1)) }
        };
        let mut batch = WriteBatch::new();
        keys.iter().chain(&["cold"]).for_each(|key| batch.put(row(key), at(1).encode()));
        batch.put(row("moved"), at(2).encode());
        batch.delete(row("deleted"));
        batch.put(row("damaged"), [&at(2).encode()[..], &[0xff]].concat());
        let headers = vec![("x-amz-meta-long".into(), "a".repeat(BYTES_MAX / ENTRY_SHARE_MAX))];
        batch.put(row("grown"), Manifest { headers, ..at(2) }.encode());
        cache.apply(ROWS, &batch);
        assert_eq!(cache.of_rows(ROWS, bucket(), "moved", NOW), Some(Arc::new(at(2))));
        assert_eq!(cache.cache.borrow().slots.len(), 1);
        cache.cache.borrow().check();
        assert_eq!(cache.of_rows(ROWS, bucket(), "moved", NOW.after(times::CACHED_MANIFEST_AGE_MAX)), None);
    }

    #[test]
    fn entries_belong_to_one_replica_and_bucket() {
        let mut cache = Cache::new(BYTES_MAX, 10);
        cache.put("a", 1);
        assert_eq!(cache.get(RowsId(2), bucket(), b"a", NOW), None);
        assert_eq!(cache.get(ROWS, BucketId::from_bytes([8; 16]), b"a", NOW), None);
        assert_eq!(cache.version("a"), Some(1));
    }

    #[test]
    fn keys_with_the_same_hash_are_not_confused() {
        let mut cache = Cache::new(BYTES_MAX, 10);
        cache.put("a", 1);
        // As if both keys had the same hash.
        let slot = cache.slots.remove(&hash(ROWS, bucket(), b"a")).unwrap();
        cache.slots.insert(hash(ROWS, bucket(), b"b"), slot);
        assert_eq!(cache.version("b"), None);
    }

    #[test]
    fn entries_and_bytes_are_bounded() {
        for (bytes_max, entries_max) in [(BYTES_MAX, 10), (4 << 10, 1000)] {
            let mut cache = Cache::new(bytes_max, entries_max);
            for number in 0..500 {
                // Some are too large to be cached.
                cache.put(&format!("{number}{}", "k".repeat(number)), 1);
                if number % 3 == 0 {
                    cache.apply(ROWS, &row(&format!("{}{}", number / 2, "k".repeat(number / 2))), None);
                }
                cache.check();
            }
        }
        let mut small = Cache::new(1000, 10);
        small.put("a", 1);
        assert_eq!((small.version("a"), small.bytes), (None, 0));
    }

    #[test]
    fn a_manifest_with_ten_thousand_parts_is_cached_and_stays_when_unused_memory_is_returned() {
        let claim = Rc::new(Claim::new(&CacheBudget::new(Some(64 << 20), 4), 0, Kind::Manifests));
        let cache = ManifestCache::growing(claim.clone());
        let part = BodyPart::Gap(Gap { object: ObjectId::from_bytes([2; 16]), number: 1, len: 1 });
        let large = Manifest { body: Body::of_parts(vec![part; 10_000]), ..Manifest::clone(&manifest(1)) };
        cache.insert_of_rows(ROWS, row("large"), Arc::new(large), NOW);
        claim.give_back(claim.publish(cache.bytes()), |bytes| cache.set_bytes_max(bytes));
        assert_eq!(claim.bytes(), cache.bytes());
        cache.insert_of_rows(ROWS, row("small"), manifest(2), NOW);
        let mut cache = cache.cache.borrow_mut();
        assert_eq!((cache.version("large"), cache.version("small")), (Some(1), Some(2)));
        cache.check();
    }

    #[test]
    fn used_entries_outlive_unused_ones() {
        let mut cache = Cache::new(1 << 20, 100);
        cache.put("hot", 1);
        for number in 0..1000 {
            assert_eq!(cache.version("hot"), Some(1));
            cache.put(&number.to_string(), 1);
        }
        assert_eq!(cache.slots.len(), 100);
        assert!((910..1000).all(|number| cache.version(&number.to_string()).is_some()));
    }

    #[test]
    fn a_full_cache_admits_few_manifests_but_soon_one_that_is_read_often() {
        let cache = ManifestCache::new(BYTES_MAX);
        let is_admitted = |key: &str| {
            cache.insert_of_rows(ROWS, row(key), manifest(1), NOW);
            cache.of_rows(ROWS, bucket(), key, NOW).is_some()
        };
        let admitted = |keys: std::ops::Range<u32>| keys.filter(|key| is_admitted(&key.to_string())).count();
        assert_eq!(admitted(1000..1020), 20);
        assert!(admitted(2000..3000) < 1000);
        assert_eq!(admitted(3000..3700), 700 / usize::from(ADMISSION_INTERVAL));
        assert!((0..ADMISSION_INTERVAL).any(|_| is_admitted("read")));
        cache.cache.borrow().check();
    }

    #[test]
    fn entries_expire() {
        let mut cache = Cache::new(BYTES_MAX, 10);
        cache.put("a", 1);
        let at = |age: Duration| NOW.after(age);
        assert!(
            cache
                .get(ROWS, bucket(), b"a", at(times::CACHED_MANIFEST_AGE_MAX - Duration::from_nanos(1)))
                .is_some()
        );
        assert!(cache.get(ROWS, bucket(), b"a", at(times::CACHED_MANIFEST_AGE_MAX)).is_none());
        assert_eq!(cache.bytes, 0);
        cache.check();
    }
}
