//! Divides the memory of a node that has little of it.
//!
//! What must hold: with [`AMPLE_BYTES`] or more, no limit changes. With less, caches get 1/8 of the memory,
//! bodies at most 1/8, the usual stripes of slow uploads 1/16, and memtables with their log entries 1/4. The
//! rest is for requests, the small stripes of slow uploads, free buffers, the program itself, and the kernel's
//! socket memory.

use buckets_disk::DiskOptions;

/// A node with at least this much memory uses the default limits.
const AMPLE_BYTES: u64 = 2 << 30;
/// The amount of memory per core for which the default limits are designed.
const CORE_BYTES_USUAL: u64 = 1 << 30;
/// The minimum memory per core. The limits of a core do not shrink any further, so a node with less memory
/// must use fewer cores.
pub const CORE_BYTES_MIN: u64 = 256 << 20;
const CACHE_SHARE: u64 = 8;
const MEMTABLES_SHARE: u64 = 4;
const HARD_DISK_BUFFER_SHARE: u64 = 32;
/// An index uses about this many times the size of one memtable, because some memtables wait to be flushed
/// and the log also holds their entries.
const MEMTABLES_PER_INDEX: usize = 5;
const MEMTABLE_BYTES_MIN: usize = 256 << 10;
/// The approximate maximum number of replicas on one disk, with the default number of partitions.
const REPLICAS_PER_DISK: usize = 10;

/// The memory limit within which a node must run. By default there is no limit.
#[derive(Clone, Debug, Default)]
pub struct Sizing {
    /// The node's memory, or `None` if it is enough for the default limits.
    memory_bytes: Option<u64>,
    /// Sentences for operators that describe what the node sacrifices because of its limits.
    pub concessions: Vec<String>,
}

impl Sizing {
    /// Creates the sizing for a process that may use `bytes` of memory, if the amount is known.
    pub fn for_memory(bytes: Option<u64>) -> Sizing {
        Sizing { memory_bytes: bytes.filter(|bytes| *bytes < AMPLE_BYTES), concessions: Vec::new() }
    }

    /// Returns the memory of the node, or `None` if it is enough for the default limits.
    pub fn memory_bytes(&self) -> Option<u64> {
        self.memory_bytes
    }

    /// Returns a fixed total size for the caches, or `None` if they should adapt to the available memory.
    /// Adapting takes seconds, during which requests could exhaust the little memory that a small node has
    /// left.
    pub fn cache_bytes(&self) -> Option<usize> {
        self.memory_bytes.map(|bytes| (bytes / CACHE_SHARE) as usize)
    }

    /// Scales the per-core limit `usual` to the memory that each of the `cores` has. The result is at least
    /// 1/4 of `usual`, which the largest requests need.
    pub fn of_core(&self, usual: usize, cores: usize) -> usize {
        let Some(bytes) = self.memory_bytes else { return usual };
        let of_core = (bytes / cores as u64).clamp(CORE_BYTES_MIN, CORE_BYTES_USUAL);
        (usual as u64 * of_core / CORE_BYTES_USUAL) as usize
    }

    /// Returns the size of a scrub or rebuild buffer for each of the node's hard `disks`, at most `usual`.
    pub(crate) fn of_hard_disk(&self, usual: usize, disks: usize) -> usize {
        self.memory_bytes
            .map_or(usual, |bytes| usual.min((bytes / HARD_DISK_BUFFER_SHARE) as usize / disks.max(1)))
    }

    /// Lowers the memory limits of one disk. `disks` is the number of disks of the node, and `groups` the
    /// number of Raft groups in the deployment. `places` is the number of places on this disk, which is
    /// higher than usual after splits.
    pub(crate) fn limit_disk(&self, options: &mut DiskOptions, disks: usize, groups: usize, places: usize) {
        let Some(bytes) = self.memory_bytes else { return };
        let of_disk = (bytes / MEMTABLES_SHARE) as usize / disks.max(1);
        // Count one index per replica, plus one for the chunk table.
        let indexes = groups.min(REPLICAS_PER_DISK.max(places)) + 1;
        let memtable = (of_disk / indexes / MEMTABLES_PER_INDEX).max(MEMTABLE_BYTES_MIN);
        for (limit, lower) in [
            (&mut options.index.memtable_bytes_max, memtable),
            (&mut options.index.changed_bytes_max, 2 * memtable),
            (&mut options.chunk_memtable_bytes_max, 2 * memtable),
            (&mut options.log_tail_bytes_max, memtable / 2),
            (&mut options.log_retained_bytes_max, of_disk / 2),
        ] {
            *limit = lower.min(*limit);
        }
        options.gathered_bytes_max = options.gathered_bytes_max.map(|bytes| bytes.min(of_disk / 8));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_little_memory_lowers_limits() {
        // (MiB, cores, what is left of 1000, MiB of cache)
        let table = [
            (256, 1, 250, Some(32)),
            (256, 8, 250, Some(32)),
            (1024, 2, 500, Some(128)),
            (2048, 8, 1000, None),
        ];
        for (memory, cores, left, cache) in table {
            let sizing = Sizing::for_memory(Some(memory << 20));
            assert_eq!(
                (sizing.of_core(1000, cores), sizing.cache_bytes().map(|bytes| bytes >> 20)),
                (left, cache)
            );
        }
    }
}
