//! Cache of verified blocks, on the core that reads them, and of small bodies that have no chunks, on the core that leads their partition.
//!
//! What must hold: a block is cached only if its checksum matched or it was reconstructed from such blocks; ids of parts and versions are
//! never reused, so entries are never invalidated; the size is limited. One long scan must not evict frequently read
//! blocks: a block starts in a probation queue and is protected once it is read again.

use crate::net::message::{Block, ChunkId};
use buckets_env::AlignedBuf;
use buckets_ring::id::ObjectId;
use bytes::Bytes;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use xxhash_rust::xxh3::xxh3_64_with_seed;

type Key = (ChunkId, u32);

/// A cached block is at least one part in this many of its buffer.
const BUFFER_SHARE_MIN: usize = 4;

/// No chunk has this number.
const BODY: u8 = u8::MAX;

#[derive(Clone)]
enum Content {
    Block(Block),
    Body(Bytes),
}

/// A bounded, scan-resistant cache (segmented, with lazy second-chance queues).
pub(crate) struct BlockCache {
    bytes_max: usize,
    entries_max: usize,
    probation_bytes: usize,
    protected_bytes: usize,
    entries: HashMap<Key, Entry, BuildHasherDefault<KeyHasher>>,
    probation: VecDeque<Key>,
    protected: VecDeque<Key>,
}

/// Hashes each field of a key by itself. The streaming XXH3 would first set up half a kilobyte of state.
#[derive(Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

struct Entry {
    content: Content,
    is_protected: bool,
    was_read: bool,
}

impl BlockCache {
    pub(crate) fn new(bytes_max: usize, entries_max: usize) -> BlockCache {
        BlockCache {
            entries_max,
            bytes_max,
            probation_bytes: 0,
            protected_bytes: 0,
            entries: HashMap::default(),
            probation: VecDeque::new(),
            protected: VecDeque::new(),
        }
    }

    /// Its size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.probation_bytes + self.protected_bytes
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Evicts at once what is too much.
    pub(crate) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.evict();
    }

    pub(crate) fn get(&mut self, chunk: ChunkId, block: u32) -> Option<Block> {
        match self.find((chunk, block))? {
            Content::Block(block) => Some(block),
            Content::Body(_) => None,
        }
    }

    /// Caches a copy if the block is a small part of its buffer, which stays in memory as a whole.
    pub(crate) fn insert(&mut self, chunk: ChunkId, number: u32, mut block: Block) {
        if block.data.buffer_len() > BUFFER_SHARE_MIN * block.data.len() {
            block.data = AlignedBuf::padded_copy(&block.data).freeze();
        }
        self.add((chunk, number), Content::Block(block));
    }

    /// The body of a version.
    pub(crate) fn body(&mut self, version: ObjectId) -> Option<Bytes> {
        match self.find((ChunkId { object: version, number: BODY }, 0))? {
            Content::Body(body) => Some(body),
            Content::Block(_) => None,
        }
    }

    /// Caches a copy: the body may be a part of a larger buffer.
    pub(crate) fn insert_body(&mut self, version: ObjectId, body: &Bytes) {
        let key = (ChunkId { object: version, number: BODY }, 0);
        self.add(key, Content::Body(Bytes::copy_from_slice(body)));
    }

    fn find(&mut self, key: Key) -> Option<Content> {
        let entry = self.entries.get_mut(&key)?;
        entry.was_read = true;
        Some(entry.content.clone())
    }

    fn add(&mut self, key: Key, content: Content) {
        let bytes = cost(&content);
        if bytes > self.bytes_max / 8 || self.entries.contains_key(&key) {
            return;
        }
        self.entries.insert(key, Entry { content, is_protected: false, was_read: false });
        self.probation.push_back(key);
        self.probation_bytes += bytes;
        self.evict();
    }

    /// New blocks get a tenth of the cache. If read again there, they become protected instead of evicted.
    fn evict(&mut self) {
        while self.bytes() > self.bytes_max || self.entries.len() > self.entries_max {
            let from_probation = self.probation_bytes > self.bytes_max / 10
                || self.probation.len() > self.entries_max / 10
                || self.protected.is_empty();
            let queue = if from_probation { &mut self.probation } else { &mut self.protected };
            let Some(key) = queue.pop_front() else { return };
            let Some(entry) = self.entries.get_mut(&key) else { continue };
            let bytes = cost(&entry.content);
            if entry.was_read {
                entry.was_read = false;
                if !entry.is_protected {
                    entry.is_protected = true;
                    self.probation_bytes -= bytes;
                    self.protected_bytes += bytes;
                }
                self.protected.push_back(key);
                continue;
            }
            match entry.is_protected {
                true => self.protected_bytes -= bytes,
                false => self.probation_bytes -= bytes,
            }
            self.entries.remove(&key);
        }
    }
}

/// Blocks that share a buffer keep it in memory together.
fn cost(content: &Content) -> usize {
    match content {
        Content::Block(block) => block.data.memory_bytes() + 128,
        Content::Body(body) => body.len() + 256,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_ring::id::ObjectId;

    fn chunk(n: u8) -> ChunkId {
        ChunkId { object: ObjectId::from_bytes([n; 16]), number: 0 }
    }

    fn block() -> Block {
        Block { data: AlignedBuf::zeroed(4096).freeze(), len: 4096 }
    }

    const ENTRIES_MAX: usize = 10_000;

    #[test]
    fn a_block_counts_with_the_memory_that_it_takes() {
        // Three pages are in a buffer of four.
        let data = AlignedBuf::zeroed(3 * 4096).freeze();
        let mut cache = BlockCache::new(1 << 20, ENTRIES_MAX);
        cache.insert(chunk(1), 0, Block { data, len: 3 * 4096 });
        assert!(cache.bytes() >= 4 * 4096);
    }

    #[test]
    fn a_shrinking_cache_evicts_the_least_read_blocks() {
        let mut cache = BlockCache::new(64 * 5000, ENTRIES_MAX);
        for number in 0..60 {
            cache.insert(chunk(1), number, block());
        }
        (40..60).for_each(|number| drop(cache.get(chunk(1), number)));
        cache.set_bytes_max(20 * 5000);
        assert!(
            cache.bytes() <= 20 * 5000
                && cache.entries.len() == cache.probation.len() + cache.protected.len()
        );
        assert!((40..60).all(|number| cache.get(chunk(1), number).is_some()));
        cache.set_bytes_max(0);
        assert_eq!((cache.bytes(), cache.entries.len()), (0, 0));
    }

    #[test]
    fn many_tiny_bodies_do_not_evict_frequently_read_ones() {
        let mut cache = BlockCache::new(1 << 30, ENTRIES_MAX);
        let version = |number: u32| ObjectId::from_bytes(u128::from(number).to_be_bytes());
        let body = Bytes::from_static(b"x");
        for number in 0..3 * ENTRIES_MAX as u32 {
            cache.insert_body(version(number), &body);
            // Often enough to be read again before their turn comes.
            if number % 500 == 0 {
                (0..20).for_each(|hot| drop(cache.body(version(hot))));
            }
        }
        assert!(cache.entries.len() <= ENTRIES_MAX);
        assert!((0..20).all(|hot| cache.body(version(hot)).is_some()));
    }

    #[test]
    fn a_scan_does_not_evict_frequently_read_blocks() {
        let mut cache = BlockCache::new(64 * 5000, ENTRIES_MAX);
        for number in 0..20 {
            cache.insert(chunk(1), number, block());
        }
        for number in 0..1000 {
            for hot in 0..20 {
                cache.get(chunk(1), hot);
            }
            cache.insert(chunk(2), number, block());
        }
        assert!((0..20).all(|number| cache.get(chunk(1), number).is_some()));
        assert!(cache.probation_bytes + cache.protected_bytes <= cache.bytes_max);
        let held: usize = cache.entries.values().map(|e| cost(&e.content)).sum();
        assert_eq!(held, cache.probation_bytes + cache.protected_bytes);
    }
}
