//! Storage classes. A set with a storage class stores only the bodies of objects of that class.
//!
//! What must hold:
//! - Such a set has only *keyless* partitions. No key hashes to them. Instead, a key in
//!   [`BucketId::CLASS_PARTS`] contains the number of its partition. So keyless partitions have no rows for
//!   clients' keys, and never split.
//! - [`KeyRanges`] counts only the partitions with keys. The *index* of such a partition is its position
//!   among them, and equals its number until a class is added.

use super::{TopologyError, TopologyJson, contradiction};
use crate::id::BucketId;
use crate::key::{KeyHash, KeyRanges};

/// The longest name of a storage class, in bytes.
pub const CLASS_BYTES_MAX: usize = 32;

/// Checks that `name` is a valid storage class for a set or a remote tier. The error message describes what
/// is expected.
pub fn check_class_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || b"_-".contains(&byte);
    let is_name = name.starts_with(|first: char| first.is_ascii_uppercase()) && name.bytes().all(is_allowed);
    match name {
        "STANDARD" | "INTELLIGENT_TIERING" => {
            Err(format!("the storage class {name} is built in; choose another name"))
        }
        _ if is_name && name.len() <= CLASS_BYTES_MAX => Ok(()),
        _ => Err(format!(
            "the name of a storage class has at most {CLASS_BYTES_MAX} capital letters, digits, _ and -, and begins with a letter, such as COLD"
        )),
    }
}

/// Returns the partition that a key in [`BucketId::CLASS_PARTS`] refers to. The first four characters of the
/// key are the partition number in hexadecimal.
pub fn partition_of_class_part(key: &[u8]) -> Option<u16> {
    u16::from_str_radix(str::from_utf8(key.get(..4)?).ok()?, 16).ok()
}

impl TopologyJson {
    /// Returns the mapping from key hashes to partitions. It identifies a partition by its index among the
    /// partitions with keys.
    pub fn key_ranges(&self) -> KeyRanges {
        let count = (self.partitions.len() - self.groups.keyless.len()) as u16;
        KeyRanges { founded: count - self.splits.done, count }
    }

    /// Whether a partition is keyless: it stores only object bodies of a storage class, and no keys.
    pub fn is_keyless(&self, partition: u16) -> bool {
        self.groups.keyless.binary_search(&partition).is_ok()
    }

    /// Returns the position of a partition among the partitions with keys, or `None` if the partition is
    /// keyless.
    pub fn index_of(&self, partition: u16) -> Option<u16> {
        self.groups.keyless.binary_search(&partition).err().map(|before| partition - before as u16)
    }

    /// Returns the number of the partition at `index` among the partitions with keys. If that partition does
    /// not exist yet, returns the number that it will get.
    pub fn partition_at(&self, index: u16) -> u16 {
        let keyless = &self.groups.keyless;
        let mut low = 0;
        let mut high = keyless.len();
        while low < high {
            let middle = low.midpoint(high);
            // `keyless[middle] - middle` is the number of partitions with keys that precede this keyless
            // partition.
            if usize::from(keyless[middle]) - middle <= usize::from(index) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        index.saturating_add(low as u16)
    }

    /// Returns the partition of a key. Returns `None` if the key belongs to a part of a storage class and
    /// names a partition that this generation does not have yet.
    pub fn partition_of(&self, bucket: BucketId, key: &[u8]) -> Option<u16> {
        match bucket {
            BucketId::CLASS_PARTS => {
                partition_of_class_part(key).filter(|partition| self.is_keyless(*partition))
            }
            _ => Some(self.partition_at(self.key_ranges().partition(KeyHash::new(bucket, key)))),
        }
    }

    /// Returns the number of the partition that splits next. See [`KeyRanges::next_to_split`].
    pub fn next_to_split(&self) -> u16 {
        self.partition_at(self.key_ranges().next_to_split())
    }

    /// Returns the number that the upper half of `partition` gets when it splits. See
    /// [`KeyRanges::upper_half`].
    pub(crate) fn upper_half(&self, partition: u16) -> Option<u16> {
        self.key_ranges().upper_half(self.index_of(partition)?).map(|index| self.partition_at(index))
    }

    /// Returns the partition from which `partition` was split off. See [`KeyRanges::parent`].
    pub fn parent(&self, partition: u16) -> Option<u16> {
        self.key_ranges().parent(self.index_of(partition)?).map(|index| self.partition_at(index))
    }

    /// Returns `partition`, followed by the partitions from which it was successively split off. See
    /// [`KeyRanges::lineage`].
    pub fn lineage(&self, partition: u16) -> impl Iterator<Item = u16> {
        std::iter::successors(Some(partition), |partition| self.parent(*partition))
    }

    pub(super) fn check_classes(&self) -> Result<(), TopologyError> {
        let keyless = &self.groups.keyless;
        let count = self.partitions.len();
        let has_classes = self.sets.iter().any(|set| set.class.is_some());
        if keyless.is_empty() && !has_classes {
            return Ok(());
        }
        let is_in_order = keyless.is_sorted_by(|one, next| one < next);
        if !is_in_order
            || keyless.last().is_some_and(|last| usize::from(*last) >= count)
            || keyless.len() + usize::from(self.splits.done) >= count
        {
            return Err(contradiction("its keyless partitions are not among its partitions"));
        }
        let mut homes = (0u16..).zip(self.homes());
        match homes.find(|(partition, set)| self.sets[*set].class.is_some() && !self.is_keyless(*partition)) {
            Some((partition, set)) => Err(contradiction(format!(
                "partition {partition} has keys, but its set {set} has a storage class"
            ))),
            None => Ok(()),
        }
    }
}
