//! Tracks, for this node, the usage of the accounts, users and buckets that have rate limits.
//!
//! What must hold: a limit applies to all cores of the node together, whichever core a client is connected
//! to. Requests without limits do not access the shared usage counters.

use super::query_memory::QueryMemory;
use arc_swap::ArcSwap;
use buckets_env::Instant;
use rpds::HashTrieMapSync;
use std::any::Any;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// When this many limit holders are tracked, the entries without a request in progress are removed.
const KNOWN_MAX: usize = 10_000;
const SECOND: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LimitHolder<'a> {
    /// An account, identified by its id.
    Account(&'a str),
    /// A user, identified by its ARN.
    User(&'a str),
    /// A bucket, identified by its name.
    Bucket(&'a str),
    /// The requests to the named bucket that come from outside its account, and that can only be authorized
    /// after their bodies have been read.
    StrangersAt(&'a str),
    /// The traffic that this node sends to the site with this number.
    Site(u8),
}

/// The usage that counts against rate limits on one node. All cores of the node share it.
#[derive(Debug, Default)]
pub struct NodeUsage {
    /// The usage of each holder, keyed by the hash of its [`LimitHolder`]. Hashing saves the memory for
    /// names, and a collision is as unlikely as guessing a secret key.
    known: ArcSwap<HashTrieMapSync<u64, Arc<Usage>>>,
    hasher: RandomState,
    query_memory: OnceLock<Arc<QueryMemory>>,
    /// State that the services of all cores share.
    of_services: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// The usage of one `LimitHolder`, such as an account, a user or a bucket.
#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) in_progress: AtomicU32,
    pub(super) requests: TokenBucket,
    pub(super) bytes: TokenBucket,
    /// Limits the rate of refusals that are sent without a delay.
    pub(super) refusals: TokenBucket,
}

impl NodeUsage {
    /// Returns the memory that S3 Select queries, archive extraction and the Iceberg catalog share. All cores
    /// must pass the same `bytes_max`.
    pub(crate) fn query_memory(&self, bytes_max: u64) -> &Arc<QueryMemory> {
        self.query_memory.get_or_init(|| Arc::new(QueryMemory::new(bytes_max)))
    }

    /// Returns the state that the services of all cores share. All callers must use the same type `T`.
    pub fn of_services<T: Any + Default + Send + Sync>(&self) -> &T {
        let shared = self.of_services.get_or_init(|| Box::new(T::default()));
        shared.downcast_ref().unwrap_or_else(|| unreachable!("a node has one kind of services"))
    }

    pub(super) fn hash(&self, value: impl Hash) -> u64 {
        self.hasher.hash_one(value)
    }

    pub(super) fn for_subject(&self, subject: u64) -> Arc<Usage> {
        loop {
            if let Some(usage) = self.known.load().get(&subject) {
                return usage.clone();
            }
            // Another core may insert the same subject concurrently. Only one of the two entries is kept.
            self.known.rcu(|known| match known.size() {
                _ if known.contains_key(&subject) => HashTrieMapSync::clone(known),
                KNOWN_MAX.. => {
                    let in_use = known.iter().filter(|(_, usage)| usage.is_in_use());
                    let kept = in_use.map(|(subject, usage)| (*subject, usage.clone()));
                    // The new entry is added in the same update, because all existing entries may be in use,
                    // so that the map would stay full.
                    kept.chain([(subject, Arc::default())]).collect()
                }
                _ => known.insert(subject, Arc::default()),
            });
        }
    }
}

impl Usage {
    fn is_in_use(&self) -> bool {
        self.in_progress.load(Ordering::Relaxed) > 0
    }
}

/// A token bucket whose capacity is one second's worth of tokens. Its state is stored as the time at which it
/// will be full.
#[derive(Debug, Default)]
pub(super) struct TokenBucket {
    full_at: AtomicU64,
}

impl TokenBucket {
    /// Takes a token. Returns false if none is available.
    pub(super) fn take(&self, now: Instant, per_second: u64) -> bool {
        let after = |full_at: u64| {
            let after = full_at.max(now.0) + SECOND / per_second;
            (after <= now.0 + SECOND).then_some(after)
        };
        self.full_at.try_update(Ordering::Relaxed, Ordering::Relaxed, after).is_ok()
    }

    /// Takes `tokens` even if fewer are available, and returns how long to wait until the debt is paid off.
    pub(super) fn owe(&self, now: Instant, tokens: u64, per_second: u64) -> Duration {
        let cost = u128::from(tokens) * u128::from(SECOND) / u128::from(per_second);
        let cost = u64::try_from(cost).unwrap_or(u64::MAX);
        let after = |full_at: u64| full_at.max(now.0).saturating_add(cost);
        let (Ok(before) | Err(before)) =
            self.full_at.try_update(Ordering::Relaxed, Ordering::Relaxed, |full_at| Some(after(full_at)));
        Duration::from_nanos(after(before).saturating_sub(now.0 + SECOND))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_gives_what_a_second_allows_at_once_and_then_its_rate() {
        let bucket = TokenBucket::default();
        let taken = |now| (0..100).map(|_| usize::from(bucket.take(Instant(now), 10))).sum::<usize>();
        assert_eq!(taken(5 * SECOND), 10);
        assert_eq!(taken(5 * SECOND + SECOND / 2), 5);
        assert_eq!(taken(60 * SECOND), 10);
    }

    #[test]
    fn what_is_owed_has_to_be_waited_for() {
        let bucket = TokenBucket::default();
        let now = Instant(SECOND);
        assert_eq!(bucket.owe(now, 1000, 1000), Duration::ZERO);
        assert_eq!(bucket.owe(now, 500, 1000), Duration::from_millis(500));
        assert_eq!(bucket.owe(now, 500, 1000), Duration::from_secs(1));
        assert_eq!(bucket.owe(Instant(4 * SECOND), 500, 1000), Duration::ZERO);
    }

    #[test]
    fn what_is_not_in_use_is_forgotten() {
        let usage = NodeUsage::default();
        let used = usage.for_subject(0);
        used.in_progress.store(1, Ordering::Relaxed);
        (1..=KNOWN_MAX as u64).for_each(|subject| drop(usage.for_subject(subject)));
        assert!(usage.known.load().size() < 10);
        assert!(Arc::ptr_eq(&used, &usage.for_subject(0)));
    }

    #[test]
    fn one_more_is_added_while_all_others_are_in_use() {
        let (done, added) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let usage = NodeUsage::default();
            for subject in 0..=KNOWN_MAX as u64 {
                usage.for_subject(subject).in_progress.store(1, Ordering::Relaxed);
            }
            done.send(usage.known.load().size()).unwrap();
        });
        assert_eq!(added.recv_timeout(Duration::from_secs(60)), Ok(KNOWN_MAX + 1));
    }
}
