//! Limits the number and the speed of the compactions of one disk's indexes.
//!
//! What must hold: while no index lags, compactions are slow, to leave the disk to reads and flushes. The more an index lags, the
//! faster all compactions of its disk go. They are not limited any more well before [`crate::Index::back_pressure`] makes callers
//! wait. Indexes get slots in the order in which they ask, but those that lag much come first, unless they lack space.

use buckets_env::{Env, Instant};
use futures::channel::oneshot;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

/// Bytes merged per second while no index lags.
const RATE_BYTES_MIN: f64 = 32e6;
/// The rate doubles this many times until the limit ends.
const RATE_DOUBLINGS: f64 = 6.0;
/// Shorter pauses are added up.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// Without lag, a compaction computes for one in [`SHARE`] parts of the time. Its pauses shrink as the lag grows, and end at this lag. With short
/// rows, the rate alone would let it compute for half a millisecond without a pause.
const SHARE_LAG_MAX: f64 = 0.25;
const SHARE: u32 = 8;

/// From this lag on, an index gets a slot before the others. With the default options, its level 0 is then half full.
const URGENT_LAG_MIN: f64 = 0.5;

/// Limits the simultaneous compactions of one disk's indexes, each of which takes some megabytes, and their speed. Clones share it.
#[derive(Clone)]
pub struct CompactionSlots {
    inner: Rc<Inner>,
}

struct Inner {
    free: Cell<usize>,
    /// The oldest first; one for each index at most.
    waiters: RefCell<Vec<Waiter>>,
    is_closed: Cell<bool>,
    /// The lag of each index.
    lags: RefCell<Vec<Weak<Cell<f64>>>>,
    /// When the next bytes may be merged.
    next_merge: Cell<Option<Instant>>,
}

struct Waiter {
    lag: Weak<Cell<f64>>,
    sender: oneshot::Sender<Slot>,
}

impl Inner {
    fn max_lag(&self) -> f64 {
        let all = self.lags.borrow();
        all.iter().filter_map(Weak::upgrade).map(|lag| lag.get()).fold(0.0, f64::max)
    }

    /// Removes the waiter that gets the next slot.
    fn next_waiter(&self) -> Option<Waiter> {
        let mut waiters = self.waiters.borrow_mut();
        let is_urgent = |waiter: &Waiter| waiter.lag.upgrade().is_some_and(|lag| lag.get() >= URGENT_LAG_MIN);
        let next = waiters.iter().position(is_urgent).unwrap_or(0);
        (next < waiters.len()).then(|| waiters.remove(next))
    }
}

/// How far compactions lag behind flushes: 0 where level 0 has no more tables than trigger a compaction, 1 where the limit ends.
pub(crate) type Lag = Rc<Cell<f64>>;

impl CompactionSlots {
    /// At most `count` at once. With none, compactions wait until the index is closed.
    pub fn new(count: usize) -> CompactionSlots {
        let inner = Inner {
            free: Cell::new(count),
            waiters: RefCell::default(),
            is_closed: Cell::new(false),
            lags: RefCell::default(),
            next_merge: Cell::new(None),
        };
        CompactionSlots { inner: Rc::new(inner) }
    }

    /// No compaction begins any more, nor is one that has failed tried again.
    pub fn close(&self) {
        self.inner.is_closed.set(true);
    }

    /// How far behind the index with the largest lag is, from 0 to 1.
    pub fn backlog(&self) -> f64 {
        self.inner.max_lag().min(1.0)
    }

    /// Of how many parts of the time a compaction computes for one: see [`Env::with_share`].
    pub fn share(&self) -> u32 {
        (f64::from(SHARE) * (1.0 - self.backlog() / SHARE_LAG_MAX)).max(1.0) as u32
    }

    /// Registers an index, until the returned lag is dropped.
    pub(crate) fn register(&self) -> Lag {
        let lag = Lag::default();
        let mut all = self.inner.lags.borrow_mut();
        all.retain(|lag| lag.strong_count() > 0);
        all.push(Rc::downgrade(&lag));
        lag
    }

    /// Waits for a free slot for the index with this lag; for ever after [`CompactionSlots::close`].
    pub(crate) async fn take(&self, lag: &Lag) -> Slot {
        let (sender, receiver) = oneshot::channel();
        self.inner.waiters.borrow_mut().push(Waiter { lag: Rc::downgrade(lag), sender });
        self.hand_out();
        match receiver.await {
            Ok(slot) if !self.inner.is_closed.get() => slot,
            _ => std::future::pending().await,
        }
    }

    /// Gives the free slots to waiters.
    fn hand_out(&self) {
        let inner = &self.inner;
        inner.waiters.borrow_mut().retain(|waiter| !waiter.sender.is_canceled());
        while inner.free.get() > 0
            && let Some(waiter) = inner.next_waiter()
        {
            inner.free.set(inner.free.get() - 1);
            // If the waiter ends before it has received the slot, the slot is dropped and so handed out again.
            drop(waiter.sender.send(Slot { slots: self.clone() }));
        }
    }
}

/// A slot in use.
pub(crate) struct Slot {
    slots: CompactionSlots,
}

impl Slot {
    /// See [`CompactionSlots::share`].
    pub(crate) fn share(&self) -> u32 {
        self.slots.share()
    }

    /// Call after merging `bytes`. Waits as the rate demands.
    pub(crate) async fn throttle(&self, env: &Env, bytes: u64) {
        let inner = &self.slots.inner;
        let lag = inner.max_lag();
        if lag >= 1.0 {
            return;
        }
        let cost = Duration::from_secs_f64(bytes as f64 / (RATE_BYTES_MIN * (RATE_DOUBLINGS * lag).exp2()));
        let now = env.now();
        let next_merge = inner.next_merge.get().map_or(now, |next| next.max(now)).after(cost);
        inner.next_merge.set(Some(next_merge));
        if next_merge.since(now) >= PAUSE_MIN {
            env.sleep(next_merge.since(now)).await;
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let inner = &self.slots.inner;
        inner.free.set(inner.free.get() + 1);
        self.slots.hand_out();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_env::sim::Simulation;
    use futures::FutureExt;

    #[test]
    fn compactions_pause_after_each_slice_until_an_index_lags() {
        let slots = CompactionSlots::new(1);
        let (_on_time, lagging) = (slots.register(), slots.register());
        let slot = slots.take(&lagging).now_or_never().unwrap();
        let shares = [0.0, 0.125, 0.25, 1.0].map(|lag| {
            lagging.set(lag);
            slot.share()
        });
        assert_eq!(shares, [SHARE, SHARE / 2, 1, 1]);
    }

    #[test]
    fn a_slot_is_not_lost_with_a_waiter_that_ends() {
        let slots = CompactionSlots::new(1);
        let lag = slots.register();
        let slot = slots.take(&lag).now_or_never().unwrap();
        assert!(slots.take(&lag).now_or_never().is_none());
        let (mut ending, mut last) = (Box::pin(slots.take(&lag)), Box::pin(slots.take(&lag)));
        assert!(ending.as_mut().now_or_never().is_none() && last.as_mut().now_or_never().is_none());
        drop(slot);
        assert!(last.as_mut().now_or_never().is_none());
        drop(ending);
        assert!(last.now_or_never().is_some());
    }

    #[test]
    fn the_largest_lag_sets_the_rate_of_all_compactions() {
        let simulation = Simulation::new(1);
        let seconds_with = |lag: f64| {
            simulation.node("node").run(0, |env| async move {
                let slots = CompactionSlots::new(2);
                let (_on_time, lagging) = (slots.register(), slots.register());
                slots.register().set(7.0);
                lagging.set(lag);
                let (one, other) = (slots.take(&lagging).await, slots.take(&lagging).await);
                let start = env.now();
                for _ in 0..100 {
                    futures::join!(one.throttle(&env, 160_000), other.throttle(&env, 160_000));
                }
                env.now().since(start).as_secs_f64()
            })
        };
        let near = |seconds: f64, expected: f64| (seconds - expected).abs() < 0.01;
        let (idle, late, last) = (seconds_with(0.0), seconds_with(0.5), seconds_with(1.0));
        assert!(near(idle, 1.0) && near(late, 0.125) && near(last, 0.0), "{idle} {late} {last}");
    }
}
