//! A bounded map for the data about buckets that one core caches.
//!
//! Eviction uses the clock algorithm: the oldest entry goes first, but an entry that was read gets a second
//! chance. The order of evictions does not depend on hashes, so a run of the simulator can be replayed.
//!
//! What must hold: the weights of the entries add up to at most `WEIGHT_MAX`, unless there is only one entry.

use std::borrow::Borrow;
use std::cell::Cell;
use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

/// A cache whose entries have weights. The user chooses the unit, such as bytes, or 1 for each entry.
pub(crate) struct ClockCache<K, V, const WEIGHT_MAX: usize> {
    entries: HashMap<K, Entry<V>>,
    /// Each key of `entries` once. The next candidate for eviction is at the front.
    queue: VecDeque<K>,
    weight: usize,
}

struct Entry<V> {
    value: V,
    weight: usize,
    /// Whether the entry was read or replaced since it last entered the queue.
    was_used: Cell<bool>,
}

impl<K, V, const WEIGHT_MAX: usize> Default for ClockCache<K, V, WEIGHT_MAX> {
    fn default() -> Self {
        ClockCache { entries: HashMap::new(), queue: VecDeque::new(), weight: 0 }
    }
}

impl<K: Clone + Eq + Hash, V, const WEIGHT_MAX: usize> ClockCache<K, V, WEIGHT_MAX> {
    pub(crate) fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        let entry = self.entries.get(key)?;
        entry.was_used.set(true);
        Some(&entry.value)
    }

    /// Whether a new entry of this `weight` fits without an eviction.
    pub(crate) fn has_room_for(&self, weight: usize) -> bool {
        self.weight + weight <= WEIGHT_MAX
    }

    /// Adds or replaces an entry, and evicts other entries until the cache is within its limit.
    pub(crate) fn insert(&mut self, key: K, value: V, weight: usize) {
        debug_assert!(weight > 0, "the weights also limit the number of entries");
        let former_weight = self.entries.remove(&key).map(|former| former.weight);
        match former_weight {
            Some(former_weight) => self.weight -= former_weight,
            None => self.queue.push_back(key.clone()),
        }
        // `key` is in the queue but has no entry during this loop, so the loop cannot evict `key`.
        while !self.has_room_for(weight)
            && !self.entries.is_empty()
            && let Some(oldest) = self.queue.pop_front()
        {
            if self.entries.get(&oldest).is_none_or(|entry| entry.was_used.take()) {
                self.queue.push_back(oldest);
            } else if let Some(evicted) = self.entries.remove(&oldest) {
                self.weight -= evicted.weight;
            }
        }
        self.entries.insert(key, Entry { value, weight, was_used: Cell::new(former_weight.is_some()) });
        self.weight += weight;
        debug_assert_eq!(self.queue.len(), self.entries.len());
    }
}

#[cfg(test)]
mod tests {
    use super::ClockCache;

    #[test]
    fn a_full_cache_evicts_one_unused_entry_for_each_new_one() {
        let mut cache = ClockCache::<u32, u32, 100>::default();
        cache.insert(0, 7, 1);
        for key in 1..1000 {
            assert_eq!(cache.get(&0_u32), Some(&7));
            cache.insert(key, key, 1);
            assert_eq!(cache.entries.len(), (key as usize + 1).min(100));
        }
        assert!((910..1000_u32).all(|key| cache.get(&key) == Some(&key)));
    }

    #[test]
    fn a_replaced_entry_counts_with_its_new_weight() {
        let mut cache = ClockCache::<u32, u32, 10>::default();
        (0..5).for_each(|key| cache.insert(key, 0, 2));
        cache.insert(0, 1, 2);
        assert_eq!((cache.entries.len(), cache.weight), (5, 10));
        cache.insert(0, 2, 6);
        assert_eq!((cache.entries.len(), cache.weight, cache.get(&0_u32)), (3, 10, Some(&2)));
        cache.insert(9, 3, 11);
        assert_eq!((cache.entries.len(), cache.weight, cache.get(&9_u32)), (1, 11, Some(&3)));
        cache.insert(1, 4, 1);
        assert_eq!((cache.entries.len(), cache.weight), (1, 1));
    }
}
