//! The hash of a key, which determines the key's partition.
//!
//! What must hold: these functions never change, because they are used to find stored objects. The bucket's
//! id is random and not known to clients, so that no client can choose keys that all fall into one partition.

use crate::id::BucketId;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The 64-bit hash of (bucket, key).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash(pub u64);

impl KeyHash {
    /// XXH3-64 of the key, with the XXH3-64 of the bucket's id as its seed.
    pub fn new(bucket: BucketId, key: &[u8]) -> KeyHash {
        KeyHash(xxh3_64_with_seed(key, xxh3_64(bucket.as_bytes())))
    }

    /// Returns the key's partition, in 0..`partitions`. The partitions cover consecutive hash ranges of equal
    /// size.
    pub fn partition(self, partitions: u16) -> u16 {
        assert!(partitions > 0);
        ((u128::from(self.0) * u128::from(partitions)) >> 64) as u16
    }
}

/// Maps key hashes to partitions.
///
/// A partition splits in the middle: the lower half keeps its number, and the upper half gets the next free
/// number. Partitions split in the order of their numbers, in *rounds* that each double their count. So the
/// initial and the current count determine all ranges, as in linear hashing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRanges {
    /// The number of partitions with which the deployment was founded.
    pub founded: u16,
    /// The current number of partitions, not counting the partitions of storage classes, to which no key
    /// hashes.
    pub count: u16,
}

impl KeyRanges {
    /// The partition of a key.
    pub fn partition(self, hash: KeyHash) -> u16 {
        let mut partition = u32::from(hash.partition(self.founded));
        // The relative position of the hash within the range of its initial partition, scaled to 64 bits.
        let mut within = hash.0.wrapping_mul(self.founded.into());
        let mut round = u32::from(self.founded);
        while partition + round < u32::from(self.count) {
            partition += round * (within >> 63) as u32;
            (within, round) = (within << 1, 2 * round);
        }
        partition as u16
    }

    /// Returns how many partitions there were at the start of the round of splits during which there are
    /// `count` partitions. Each round doubles the number.
    fn round_of(self, count: u16) -> u16 {
        self.founded << (count / self.founded).ilog2()
    }

    /// The partition that splits next.
    pub fn next_to_split(self) -> u16 {
        self.count - self.round_of(self.count)
    }

    /// Returns the number of partitions after the current round of splits, or `None` if that number exceeds
    /// `u16::MAX`.
    pub(crate) fn after_round(self) -> Option<u16> {
        self.round_of(self.count).checked_mul(2)
    }

    /// Returns the number that the upper half of `partition` gets when it splits, or `None` if the partition
    /// does not split in the rest of the current round of splits.
    pub(crate) fn upper_half(self, partition: u16) -> Option<u16> {
        let round = self.round_of(self.count);
        (self.next_to_split()..round).contains(&partition).then(|| round.checked_add(partition))?
    }

    /// Returns the partition from which `partition` was split off, or will be. Returns `None` for the
    /// deployment's initial partitions.
    pub fn parent(self, partition: u16) -> Option<u16> {
        (partition >= self.founded).then(|| partition - self.round_of(partition))
    }

    /// Returns `partition`, followed by the partitions from which it was successively split off, ending with
    /// one of the deployment's initial partitions.
    pub fn lineage(self, partition: u16) -> impl Iterator<Item = u16> {
        std::iter::successors(Some(partition), move |partition| self.parent(*partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_moves_the_upper_half_of_one_partition_and_no_other_key() {
        let bucket = BucketId::from_bytes([7; 16]);
        let hashes: Vec<KeyHash> =
            (0..20_000u32).map(|key| KeyHash::new(bucket, &key.to_le_bytes())).collect();
        for founded in [1, 3, 4] {
            for count in founded..8 * founded {
                let before = KeyRanges { founded, count };
                let after = KeyRanges { founded, count: count + 1 };
                let split = before.next_to_split();
                assert_eq!((before.upper_half(split), after.parent(count)), (Some(count), Some(split)));
                let (moved, stayed): (Vec<KeyHash>, Vec<KeyHash>) =
                    hashes.iter().partition(|hash| before.partition(**hash) != after.partition(**hash));
                assert!(
                    moved
                        .iter()
                        .all(|hash| (before.partition(*hash), after.partition(*hash)) == (split, count))
                );
                let lower: Vec<KeyHash> =
                    stayed.into_iter().filter(|hash| after.partition(*hash) == split).collect();
                assert!(lower.iter().max() < moved.iter().min());
                assert!(lower.len().abs_diff(moved.len()) < lower.len() / 4);
            }
        }
    }

    #[test]
    fn the_partitions_of_split_ranges_never_change() {
        let of = |count| {
            [0, 0x2aaa_aaaa_aaaa_aaab, 1 << 63, u64::MAX]
                .map(|hash| KeyRanges { founded: 3, count }.partition(KeyHash(hash)))
        };
        assert_eq!([of(3), of(4), of(6), of(12)], [[0, 0, 1, 2], [0, 3, 1, 2], [0, 3, 4, 5], [0, 3, 4, 11]]);
        assert_eq!(KeyRanges { founded: 3, count: 12 }.lineage(11).collect::<Vec<_>>(), [11, 5, 2]);
    }

    #[test]
    fn the_partition_of_a_key_never_changes() {
        let bucket = BucketId::from_bytes([7; 16]);
        let of = |key: &[u8]| {
            let hash = KeyHash::new(bucket, key);
            (hash.0, hash.partition(6), hash.partition(256))
        };
        assert_eq!(of(b""), (5833663126066131417, 1, 80));
        assert_eq!(of(b"photos/2024/cat.jpg"), (12614853789180873643, 4, 175));
        assert_eq!(of(&[b'k'; 1024]), (6379890424395629246, 2, 88));
    }

    #[test]
    fn keys_are_spread_evenly() {
        let bucket = BucketId::from_bytes([1; 16]);
        for partitions in [1u16, 4, 6, 20, 256] {
            let mut counts = vec![0u32; usize::from(partitions)];
            let per_partition = 1000;
            for i in 0..per_partition * u32::from(partitions) {
                let hash = KeyHash::new(bucket, format!("key-{i}").as_bytes());
                counts[usize::from(hash.partition(partitions))] += 1;
            }
            let least = counts.iter().min().unwrap();
            let most = counts.iter().max().unwrap();
            assert!(*least > 850 && *most < 1150, "{partitions}: {least}..{most}");
        }
    }
}
