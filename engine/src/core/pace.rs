//! Who goes first: clients, then repairs, then maintenance.
//!
//! What must hold:
//! - Only maintenance pauses for clients, and by one rule: it works for one of so many parts of the time ([`Pace`]). So it never stops, and it
//!   does less where disks or cores are busy.
//! - Time in which it waits for the throttle is neither work nor pause.

use super::Core;
use crate::times;
use buckets_env::Instant;
use std::cell::Cell;
use std::time::Duration;

/// The classes of work, the most urgent first.
#[derive(Clone, Copy)]
pub(crate) enum Class {
    /// Requests, and work that has to keep up with them. It neither pauses nor waits for the throttle.
    Clients,
    /// Restores redundancy. It waits for the throttle, but does not pause.
    Repair,
    /// All other work. It pauses, and its copies of stored parts also wait for the throttle.
    Maintenance(Pace),
}

/// How much of the time a kind of maintenance may take.
#[derive(Clone, Copy)]
pub(crate) struct Pace {
    /// It works for one of so many parts of the time.
    parts: u32,
    yields: Yields,
    pause_min: Duration,
    pause_max: Duration,
}

/// When maintenance pauses.
#[derive(Clone, Copy)]
enum Yields {
    Always,
    /// While the core works for any request, also of other cores.
    ToRequests,
    /// While it works for clients, unless a repair waits: that may begin only when moves have ended. The requests of other moves do not count.
    ToClients,
    /// While it works for clients, or has parts to repair.
    ToClientsAndRepairs,
}

impl Pace {
    /// A part that only moves to another disk, without the stripes that have pauses of their own.
    pub(crate) const MOVE_PART: Pace = Pace::new(3, Yields::ToClients).at_most(times::MOVE_PART_PAUSE_MAX);
    /// A stripe of a large one.
    pub(crate) const MOVE_STRIPE: Pace =
        Pace::new(5, Yields::ToClients).at_most(times::MOVE_STRIPE_PAUSE_MAX);
    /// Writing packs and joined parts.
    pub(crate) const PACK_OR_JOIN: Pace = Pace::new(2, Yields::Always);
    /// Writing parts with a new erasure code.
    pub(crate) const RECODE: Pace = Pace::new(9, Yields::ToClientsAndRepairs);
    /// Moving bodies to their storage class.
    pub(crate) const RELOCATION: Pace = Pace::new(2, Yields::ToClients).at_most(times::MOVE_PART_PAUSE_MAX);
    /// Reading the rows of a partition that splits.
    pub(crate) const SPLIT: Pace = Pace::new(4, Yields::ToClients);
    /// The reads of a scrub.
    pub(crate) const SCRUB: Pace = Pace::new(4, Yields::Always);
    /// Searches for the owners of damaged chunks: damage that trickles in must not keep the partitions busy.
    pub(crate) const DAMAGE_SEARCH: Pace = Pace::new(10, Yields::Always);
    /// Searches for lost chunks, and for chunks that nothing refers to.
    pub(crate) const CHUNK_SEARCH: Pace = Pace {
        pause_min: times::PAGE_PAUSE,
        ..Pace::new(50, Yields::Always).at_most(times::SEARCH_PAUSE_MAX)
    };
    /// Attempts that fail again and again: long ones must not keep other work waiting.
    pub(crate) const REPEAT: Pace =
        Pace { pause_min: times::RETRY, ..Pace::new(9, Yields::Always).at_most(times::RETRY_MAX) };
    /// Finding out which bodies of sparse packs are needed.
    pub(crate) const PACK_LOOK_UP: Pace = Pace::new(4, Yields::ToRequests);
    /// Counting the usage of a bucket.
    pub(crate) const USAGE_COUNT: Pace = Pace::new(10, Yields::ToRequests);
    /// Finding the keys that new lifecycle rules apply to. The logs and indexes of all replicas then take several times as much.
    pub(crate) const RULES_SEARCH: Pace = Pace::new(16, Yields::ToRequests);
    /// Preparing expirations, of which the same is true.
    pub(crate) const EXPIRY: Pace = Pace::new(22, Yields::ToRequests);
    /// Counting what is due to expire.
    pub(crate) const EXPIRY_COUNT: Pace = Pace::new(100, Yields::Always);

    const fn new(parts: u32, yields: Yields) -> Pace {
        Pace { parts, yields, pause_min: Duration::ZERO, pause_max: Duration::MAX }
    }

    const fn at_most(self, pause_max: Duration) -> Pace {
        Pace { pause_max, ..self }
    }

    /// The pause after work that took so long.
    pub(crate) fn pause_after(self, took: Duration) -> Duration {
        (took * (self.parts - 1)).clamp(self.pause_min, self.pause_max)
    }
}

impl Core {
    /// The pace to which work of this class has to keep at present, if any.
    pub(crate) fn pace_of(&self, class: Class) -> Option<Pace> {
        let Class::Maintenance(pace) = class else { return None };
        let now = self.env.now();
        let yields = match pace.yields {
            Yields::Always => true,
            Yields::ToRequests => !self.current.is_idle(now),
            Yields::ToClients => self.current.has_clients(now) && !self.partitions.repairs.has_more_urgent(0),
            Yields::ToClientsAndRepairs => self.current.has_clients(now) || self.partitions.repairs.len() > 0,
        };
        yields.then_some(pace)
    }

    /// Does work of which only the time counts in which it computes ([`buckets_env::Env::with_share`]).
    pub(crate) async fn compute_as<T>(&self, class: Class, work: impl Future<Output = T>) -> T {
        self.env.with_share(|| self.pace_of(class).map_or(1, |pace| pace.parts), work).await
    }
}

/// Makes the pauses of work of which all time counts, because it mostly waits for disks.
pub(crate) struct Pacer<'a> {
    core: &'a Core,
    class: Class,
    /// When the work since the last pause began; later by the time that does not count.
    began: Cell<Instant>,
}

impl Pacer<'_> {
    pub(crate) fn begin(core: &Core, class: Class) -> Pacer<'_> {
        Pacer { core, class, began: Cell::new(core.env.now()) }
    }

    /// How long the work since the last pause has taken.
    pub(crate) fn took(&self) -> Duration {
        self.core.env.now().since(self.began.get())
    }

    /// The time from `since` until now does not count as work.
    pub(crate) fn leave_out(&self, since: Instant) {
        self.began.set(self.began.get().after(self.core.env.now().since(since)));
    }

    /// Waits until the throttle permits to write a block of so many bytes, if its class has to.
    pub(crate) async fn wait_to_write(&self, bytes: u64) {
        if matches!(self.class, Class::Clients) {
            return;
        }
        let Core { env, map, .. } = self.core;
        let (limit, began) = (map.throttle(), env.now());
        let until = began.after(map.pause_before_block(bytes, began).saturating_sub(times::THROTTLE_BURST));
        while env.now() < until && map.throttle() == limit {
            env.sleep(until.since(env.now()).min(times::POLL_FAST)).await;
        }
        self.leave_out(began);
    }

    /// Pauses for the work since the last pause, as long as its class has to. So a single request does not stop it for seconds.
    pub(crate) async fn pause(&self) {
        let env = &self.core.env;
        if let Some(pace) = self.core.pace_of(self.class) {
            let until = env.now().after(pace.pause_after(self.took()));
            loop {
                env.sleep(until.since(env.now()).min(times::POLL_FAST)).await;
                if env.now() >= until || self.core.pace_of(self.class).is_none() {
                    break;
                }
            }
        }
        self.began.set(self.core.env.now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_fills_the_other_parts_of_the_time_within_its_limits() {
        let pause = |pace: Pace, took_ms| pace.pause_after(Duration::from_millis(took_ms)).as_millis();
        assert_eq!([0, 7, 60_000].map(|took| pause(Pace::PACK_OR_JOIN, took)), [0, 7, 60_000]);
        assert_eq!([10, 25, 26].map(|took| pause(Pace::MOVE_STRIPE, took)), [40, 100, 100]);
        assert_eq!([0, 1000, 100_000].map(|took| pause(Pace::REPEAT, took)), [5000, 8000, 600_000]);
    }
}
