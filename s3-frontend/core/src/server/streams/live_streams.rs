//! Limits the responses that last for as long as the client listens: events of buckets, and requests of clients as they end.

use buckets_engine::api::AccountId;
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// How often a stream sends something, and looks for news if it may.
pub(in crate::server) const INTERVAL: Duration = Duration::from_secs(1);
/// Clients connect again then, if they still may.
pub(in crate::server) const STREAM_TIME_MAX: Duration = Duration::from_secs(3600);
/// To look for events, a stream asks all partitions. All streams of a core together ask one of them this often.
const ASK_INTERVAL: Duration = Duration::from_micros(500);
/// Streams of a core, of each kind.
const STREAMS_MAX: usize = 64;
/// Those that count for one account.
const ACCOUNT_STREAMS_MAX: usize = STREAMS_MAX / 2;

/// The streams of a core. Neither kind takes slots from the other.
#[derive(Default)]
pub struct LiveStreams {
    pub(crate) of_events: Slots,
    pub of_requests: Slots,
}

/// The account for which each stream counts. A slot is free again when its stream is dropped.
#[derive(Clone, Default)]
pub struct Slots(Rc<RefCell<Vec<Weak<AccountId>>>>);

impl Slots {
    /// A slot for another stream, which has to keep it. `None` if the core or the account has too many already.
    pub(in crate::server) fn take(&self, account: AccountId) -> Option<Rc<AccountId>> {
        let mut slots = self.0.borrow_mut();
        slots.retain(|slot| slot.strong_count() > 0);
        let of_account = slots.iter().filter_map(Weak::upgrade).filter(|of| **of == account).count();
        if slots.len() >= STREAMS_MAX || of_account >= ACCOUNT_STREAMS_MAX {
            return None;
        }
        let slot = Rc::new(account);
        slots.push(Rc::downgrade(&slot));
        Some(slot)
    }

    /// How long a stream that has asked so many partitions leaves them alone.
    pub(in crate::server) fn pause(&self, partitions: usize) -> Duration {
        let streams = self.0.borrow().iter().filter(|slot| slot.strong_count() > 0).count();
        ASK_INTERVAL * (streams * partitions) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_of_an_account_leave_slots_and_partitions_to_others() {
        let slots = Slots::default();
        let [account, other] = ["1", "2"].map(|digit| AccountId::parse(&digit.repeat(12)).unwrap());
        let first = slots.take(account);
        assert!(first.is_some() && slots.pause(240) < INTERVAL);
        let more: Vec<_> = (1..ACCOUNT_STREAMS_MAX).map(|_| slots.take(account).unwrap()).collect();
        assert!(slots.take(account).is_none());
        // 2000 partitions in a second.
        assert_eq!(slots.pause(240), Duration::from_millis(32 * 240 / 2));
        let others: Vec<_> = (0..ACCOUNT_STREAMS_MAX).map(|_| slots.take(other).unwrap()).collect();
        assert!(slots.take(AccountId::DEFAULT).is_none());
        drop((more, others));
        assert_eq!(slots.pause(240), Duration::from_millis(240 / 2));
        assert!(slots.take(account).is_some());
    }
}
