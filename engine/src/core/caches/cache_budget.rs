//! The memory for all caches of a node, divided according to demand.
//!
//! 1. A cache that is full immediately claims more from the unclaimed memory.
//! 2. Every second, each cache publishes its demand: the bytes that it holds, plus the bytes for which it had
//!    no room.
//! 3. The cache then returns the memory that exceeds its demand or its fair share. Shares are max-min fair:
//!    first between the kinds of caches, according to their weights, and then between the cores.
//!
//! What must hold: no cache grows while the claims add up to the budget. A cache hit touches no state that
//! cores share, and nothing here takes a lock.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// A cache without any demand keeps 1/4 of an even share (at most `FLOOR_BYTES_MAX`), so that it can start
/// caching before other caches have returned memory.
const FLOOR_SHARE: usize = 4;
/// The maximum number of bytes that a cache keeps without any demand. The cap is needed because a budget that
/// follows the available memory stops growing if much of that budget stays empty.
const FLOOR_BYTES_MAX: usize = 4 << 20;
/// A cache claims at least 1/64 of a core's even share at a time.
const CLAIM_SHARE: usize = 64;

#[derive(Clone, Copy)]
pub(in crate::core) enum Kind {
    Index,
    Manifests,
    Blocks,
}

/// The weight of each [`Kind`] in a budget that was configured.
const CONFIGURED_WEIGHTS: [usize; 3] = [2, 1, 5];
/// The weights in a budget that follows the available memory, which is meant to hold large indexes.
const FOLLOWING_WEIGHTS: [usize; 3] = [4, 1, 3];

/// The size and demand that a cache has published, in bytes.
#[derive(Default)]
struct Usage {
    held: AtomicUsize,
    demand: AtomicUsize,
}

/// The memory budget for all caches of a node. The node's cores share it.
pub(crate) struct CacheBudget {
    pub(in crate::core) follows_memory: bool,
    bytes: AtomicUsize,
    claimed_bytes: AtomicUsize,
    /// The published usage of each cache, indexed by core and kind.
    usages: Vec<[Usage; 3]>,
}

impl CacheBudget {
    /// Creates a budget of `bytes`. If `bytes` is `None`, the budget follows the available memory.
    pub(crate) fn new(bytes: Option<usize>, cores: usize) -> Arc<CacheBudget> {
        let budget = CacheBudget {
            follows_memory: bytes.is_none(),
            bytes: AtomicUsize::new(0),
            claimed_bytes: AtomicUsize::new(0),
            usages: (0..cores).map(|_| Default::default()).collect(),
        };
        budget.set_bytes(bytes.unwrap_or(0));
        Arc::new(budget)
    }

    pub(in crate::core) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(in crate::core) fn set_bytes(&self, bytes: usize) {
        // Cap the budget so that sums and products cannot overflow. No machine has more memory than the cap.
        self.bytes.store(bytes.min(usize::MAX >> 10), Relaxed);
    }

    pub(in crate::core) fn cores(&self) -> usize {
        self.usages.len()
    }

    /// Returns the total size of all caches, as they last published it.
    pub(in crate::core) fn held_bytes(&self) -> usize {
        self.usages.iter().flatten().map(|usage| usage.held.load(Relaxed)).sum()
    }

    fn weights(&self) -> [usize; 3] {
        if self.follows_memory { FOLLOWING_WEIGHTS } else { CONFIGURED_WEIGHTS }
    }

    /// Returns the bytes that one cache of this kind gets if all caches want more memory.
    pub(in crate::core) fn even_share(&self, kind: Kind) -> usize {
        let weights = self.weights();
        self.bytes() * weights[kind as usize] / weights.iter().sum::<usize>() / self.cores()
    }

    /// Returns the bytes that one cache of this kind keeps without any demand.
    fn floor(&self, kind: Kind) -> usize {
        (self.even_share(kind) / FLOOR_SHARE).min(FLOOR_BYTES_MAX)
    }

    /// Returns the most bytes that a cache can get, given the demands of the other caches.
    fn fair_share(&self, core: usize, kind: Kind) -> usize {
        let demands = |kind: usize| self.usages.iter().map(move |usages| usages[kind].demand.load(Relaxed));
        let weights = self.weights().into_iter().enumerate();
        let kinds = weights.map(|(kind, weight)| Demand { bytes: demands(kind).sum(), weight });
        let of_kind = max_min_share(self.bytes(), kinds.collect(), kind as usize);
        let cores = demands(kind as usize).map(|bytes| Demand { bytes, weight: 1 });
        max_min_share(of_kind, cores.collect(), core)
    }

    /// Claims up to `wanted` bytes, and returns how many it got.
    fn claim(&self, wanted: usize) -> usize {
        let mut got = 0;
        let _ = self.claimed_bytes.try_update(Relaxed, Relaxed, |claimed| {
            got = wanted.min(self.bytes().saturating_sub(claimed));
            (got > 0).then_some(claimed + got)
        });
        got
    }
}

struct Demand {
    bytes: usize,
    weight: usize,
}

/// Returns the max-min fair share of `bytes` that `demands[own]` would get if its demand were unlimited.
fn max_min_share(mut bytes: usize, mut demands: Vec<Demand>, own: usize) -> usize {
    let mut weights: usize = demands.iter().map(|demand| demand.weight).sum();
    demands.swap_remove(own);
    demands.sort_unstable_by_key(|demand| demand.bytes / demand.weight);
    for demand in demands {
        bytes -= demand.bytes.min(bytes * demand.weight / weights);
        weights -= demand.weight;
    }
    bytes
}

/// The part of the budget that belongs to one cache of one core. It is that cache's size limit.
pub(in crate::core) struct Claim {
    pub(in crate::core) budget: Arc<CacheBudget>,
    core: usize,
    kind: Kind,
    bytes: Cell<usize>,
    /// The claim does not grow beyond this fair share, so that the memory that it returns remains available
    /// to other caches.
    fair_bytes: Cell<usize>,
    /// The total size of the entries that did not fit since the demand was last published.
    lacked_bytes: Cell<usize>,
}

impl Claim {
    pub(in crate::core) fn new(budget: &Arc<CacheBudget>, core: usize, kind: Kind) -> Claim {
        Claim {
            budget: budget.clone(),
            core,
            kind,
            bytes: Cell::new(budget.claim(budget.floor(kind))),
            fair_bytes: Cell::new(usize::MAX),
            lacked_bytes: Cell::new(0),
        }
    }

    pub(in crate::core) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Tries to grow the claim to `needed` bytes to make room for a new entry, and returns the claim's new
    /// size.
    pub(in crate::core) fn grow(&self, needed: usize, entry_bytes: usize) -> usize {
        let step = self.budget.bytes() / self.budget.cores() / CLAIM_SHARE;
        let wanted = needed.max(self.bytes() + step).min(self.fair_bytes.get());
        self.bytes.set(self.bytes() + self.budget.claim(wanted.saturating_sub(self.bytes())));
        if self.bytes() < needed {
            self.lacked_bytes.set(self.lacked_bytes.get().saturating_add(entry_bytes));
        }
        self.bytes()
    }

    /// Publishes the demand of a cache that holds `held` bytes, and returns how many it has to give back.
    pub(in crate::core) fn publish(&self, held: usize) -> usize {
        let even = self.budget.even_share(self.kind);
        let demand = match self.lacked_bytes.take() {
            0 => held,
            // An entry that did not fit may have been counted many times, so the demand of a large cache is
            // capped at twice its size.
            lacked => self.bytes() + lacked.min(self.bytes().max(even)),
        };
        let demand = demand.max(self.budget.floor(self.kind));
        let usage = &self.budget.usages[self.core][self.kind as usize];
        usage.held.store(held, Relaxed);
        usage.demand.store(demand, Relaxed);
        self.fair_bytes.set(self.budget.fair_share(self.core, self.kind));
        self.bytes().saturating_sub(demand.min(self.fair_bytes.get()))
    }

    /// Returns `bytes` to the budget, after `set_limit` has made the cache evict them.
    pub(in crate::core) fn give_back(&self, bytes: usize, set_limit: impl FnOnce(usize)) {
        self.bytes.set(self.bytes() - bytes);
        set_limit(self.bytes());
        self.budget.claimed_bytes.fetch_sub(bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// The claims of 16 cores in 1 GiB: of indexes, then of manifests, then of blocks.
    fn claims() -> Vec<Claim> {
        let budget = &CacheBudget::new(Some(1024 * MIB), 16);
        let of_kind = |kind| (0..16).map(move |core| Claim::new(budget, core, kind));
        [Kind::Index, Kind::Manifests, Kind::Blocks].into_iter().flat_map(of_kind).collect()
    }

    /// The MiB of each claim after its cache has wanted so many for some seconds.
    fn settle(claims: &[Claim], wanted_mib: impl Fn(usize) -> usize) -> Vec<usize> {
        for _ in 0..20 {
            for (number, claim) in claims.iter().enumerate() {
                let wanted = wanted_mib(number) * MIB;
                if wanted > claim.bytes() {
                    claim.grow(wanted, wanted - claim.bytes());
                }
                assert!(claims.iter().map(Claim::bytes).sum::<usize>() <= 1024 * MIB);
                claim.give_back(claim.publish(wanted.min(claim.bytes())), drop);
            }
        }
        claims.iter().map(|claim| claim.bytes() / MIB).collect()
    }

    #[test]
    fn any_cache_gets_half_of_an_unused_budget_at_once() {
        for number in [0, 17, 47] {
            assert_eq!(claims()[number].grow(512 * MIB, 1), 512 * MIB);
        }
    }

    #[test]
    fn a_cache_that_took_everything_gives_others_their_shares() {
        let claims = claims();
        assert_eq!(settle(&claims, |number| if number == 32 { 5000 } else { 0 })[32], 868);
        let mib = settle(&claims, |number| match number {
            0 => 100,
            32.. => 5000,
            _ => 0,
        });
        assert_eq!((mib[0], mib[32], mib[47]), (100, 52, 52));
        let mib = settle(&claims, |_| 5000);
        assert_eq!((mib[0], mib[16], mib[32]), (16, 8, 40));
        claims[0].budget.set_bytes(512 * MIB);
        assert_eq!(settle(&claims, |_| 5000).iter().sum::<usize>(), 512);
    }
}
