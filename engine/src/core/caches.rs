//! The caches of a core, and their size: configured, or derived from the available memory.
//!
//! What must hold: without a setting, the caches of a node use as much memory as remains available. So nodes on one
//! machine converge to equal shares, and other programs get memory within seconds. The limit is computed every second
//! from the actual size of the caches, so that it never includes memory that others have taken meanwhile.

use super::Core;
use super::block_cache::BlockCache;
use super::bucket_states::BucketStates;
use super::hidden_ranges::HiddenRanges;
use super::paused_listings::PausedListings;
use super::rules::RuleCache;
use crate::core::manifest_cache::ManifestCache;
use crate::limits::Limits;
use crate::times;
use std::cell::RefCell;
use std::rc::Rc;

/// Each time, caches change by this fraction of the difference between the available memory and their size. A single
/// node could use 2; several nodes on one machine, which all do this at the same time, must not overshoot.
const STEP_SHARE: i64 = 8;
/// Minimum size of the caches of all cores, in bytes.
const BYTES_MIN: usize = 64 << 20;
/// Caches shrink in steps of this many bytes, between which other tasks run.
const PIECE_BYTES: usize = 4 << 20;

/// Index blocks get this fraction of a core's caches.
const INDEX_SHARE: usize = 4;
/// Where the caches follow the available memory, bodies get what index blocks do not need. So these may take more: this fraction of the
/// size to which the caches can grow.
const GROWN_INDEX_SHARE: usize = 2;
/// Manifests get this fraction.
const MANIFEST_CACHE_SHARE: usize = 8;

pub(crate) struct Caches {
    /// Blocks of the indexes of all disks.
    pub(crate) index: buckets_index::BlockCache,
    pub(crate) manifests: ManifestCache,
    /// Blocks of chunks, and inline bodies.
    pub(crate) blocks: RefCell<BlockCache>,
    /// Recently used lifecycle rules. Their size does not change.
    pub(crate) rules: RuleCache,
    /// Recently used states of buckets. Their number is limited.
    pub(crate) bucket_states: BucketStates,
    /// What listings have read ahead for their next pages.
    pub(crate) listings: PausedListings,
    /// What listings of forks can skip.
    pub(crate) hidden_ranges: HiddenRanges,
}

impl Caches {
    /// `bytes`: of all of them together.
    pub(crate) fn new(bytes: usize, limits: &Limits) -> Caches {
        let (index_bytes, manifest_bytes) = (bytes / INDEX_SHARE, bytes / MANIFEST_CACHE_SHARE);
        Caches {
            index: buckets_index::BlockCache::new(index_bytes),
            manifests: ManifestCache::new(manifest_bytes),
            // The remaining memory is for bodies.
            blocks: RefCell::new(BlockCache::new(bytes - index_bytes - manifest_bytes, limits)),
            rules: RuleCache::default(),
            bucket_states: BucketStates::default(),
            listings: PausedListings::default(),
            hidden_ranges: HiddenRanges::default(),
        }
    }
}

/// The limit of a core's caches, which hold `held` bytes now, if `available` bytes are left for all cores of the node.
pub(crate) fn limit(held: usize, available: u64, cores: usize) -> usize {
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX / 2);
    let (held, share) = (signed(held as u64), signed(available / cores as u64));
    let limit = held + (share - held) / STEP_SHARE;
    usize::try_from(limit).unwrap_or(0).max(BYTES_MIN / cores)
}

/// The limit for the index blocks among these caches, which hold `index` bytes now. A fraction of [`limit`] alone would keep them small
/// where few bodies are read, because that only grows with what the caches hold.
fn index_limit(index: usize, held: usize, available: u64, cores: usize) -> usize {
    let step = limit(held, available, cores) / INDEX_SHARE;
    let grown = usize::try_from(available / cores as u64).unwrap_or(usize::MAX).midpoint(held);
    (grown / GROWN_INDEX_SHARE).clamp(step, index + step)
}

/// Adjusts the caches of a core to the available memory.
pub(crate) fn follow_memory(core: &Rc<Core>) {
    core.work_every("cache sizes", times::POLL, async move |core| {
        let Caches { index, manifests, blocks, .. } = &core.caches;
        // It cannot be read while no file descriptor is free.
        let Some(available) = core.env.available_memory() else { return };
        let held = || index.bytes() + manifests.bytes();
        let all = held() + blocks.borrow().bytes();
        let limit = limit(all, available, core.cores());
        let index_limit = index_limit(index.bytes(), all, available, core.cores());
        resize(core, index.bytes_max(), index_limit, |bytes| index.set_bytes_max(bytes)).await;
        resize(core, manifests.bytes_max(), limit / MANIFEST_CACHE_SHARE, |bytes| {
            manifests.set_bytes_max(bytes)
        })
        .await;
        // Bodies get what the others do not use.
        let (before, bodies) = (blocks.borrow().bytes_max(), limit.saturating_sub(held()));
        resize(core, before, bodies, |bytes| blocks.borrow_mut().set_bytes_max(bytes)).await;
    });
}

async fn resize(core: &Core, from: usize, to: usize, set: impl Fn(usize)) {
    let mut limit = from;
    while limit > to + PIECE_BYTES {
        limit -= PIECE_BYTES;
        set(limit);
        core.env.yield_now().await;
    }
    set(to);
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: usize = 1 << 30;

    /// The caches of nodes that share a machine of 64 GiB, of which other programs use `others`, after `steps` steps.
    fn converge(caches: &mut [usize], others: usize, steps: usize) {
        for _ in 0..steps {
            let available = (64 * GIB - others).saturating_sub(caches.iter().sum());
            caches.iter_mut().for_each(|cache| *cache = 4 * limit(*cache / 4, available as u64, 4));
            assert!(caches.iter().sum::<usize>() + others <= 64 * GIB, "{caches:?}");
        }
    }

    fn is_about(bytes: usize, expected: usize) -> bool {
        bytes.abs_diff(expected) < GIB / 4
    }

    #[test]
    fn caches_use_the_available_memory_and_give_it_back() {
        let mut alone = [0];
        converge(&mut alone, 0, 1);
        assert!(is_about(alone[0], 8 * GIB));
        converge(&mut alone, 0, 20);
        assert!(is_about(alone[0], 32 * GIB), "{alone:?}");
        // Another program takes all that was left.
        converge(&mut alone, 32 * GIB, 5);
        assert!(alone[0] < 21 * GIB, "{alone:?}");
        converge(&mut alone, 32 * GIB, 15);
        assert!(is_about(alone[0], 16 * GIB), "{alone:?}");
    }

    #[test]
    fn nodes_on_one_machine_converge_to_equal_caches() {
        for count in 1..=7 {
            let mut caches = vec![0; count];
            caches[0] = 30 * GIB;
            converge(&mut caches, 0, 60);
            assert!(caches.iter().all(|cache| is_about(*cache, 64 * GIB / (count + 1))), "{caches:?}");
        }
    }

    #[test]
    fn index_blocks_get_half_of_the_caches_whether_bodies_are_read_or_not() {
        for reads_bodies in [false, true] {
            let (mut index, mut bodies) = (0, 0);
            // Another program takes half of the machine after a minute.
            for (memory, expected) in [(64 * GIB, 16 * GIB), (32 * GIB, 8 * GIB)] {
                for _ in 0..60 {
                    let held = index + bodies;
                    let available = memory.saturating_sub(held) as u64;
                    index = index_limit(index, held, available, 1);
                    bodies = if reads_bodies { limit(held, available, 1) - index } else { 0 };
                }
                assert!(is_about(index, expected), "{index} of {memory}");
            }
        }
        // They grow in steps, so that other nodes of the machine notice it.
        assert_eq!(index_limit(0, 0, 64 << 30, 1), 2 * GIB);
    }

    #[test]
    fn the_limit_follows_from_the_actual_size() {
        // The limit of an empty cache stays at an eighth of the available memory, however often it is computed.
        assert_eq!(limit(0, 8 << 30, 1), GIB);
        assert_eq!(limit(0, 0, 4), BYTES_MIN / 4);
        assert_eq!(limit(8 * GIB, 0, 1), 7 * GIB);
    }
}
