//! Takes the events of reads from the front end. [`crate::core::read_events`] sends them.

use super::store::Store;
use crate::api::{DocumentId, Event, EventDetails, ReadKind};
use crate::core::read_events;
use crate::times;
use buckets_ring::id::BucketId;

/// The number of an event of a read consists of the time in milliseconds, and of this many random bits. It has
/// at most 64 bits, and so is lower than the number of every change, which begins with a Raft term.
const RANDOM_BITS: u32 = 20;

impl Store {
    /// Returns the event for a read of `key`, unless the bucket's `rules` are known to call for no such event.
    /// Sends no requests.
    pub fn event_of_read(
        &self,
        (bucket, rules): (BucketId, DocumentId),
        kind: ReadKind,
        key: &str,
        details: impl FnOnce() -> EventDetails,
    ) -> Option<Box<Event>> {
        if !self.core.hooks.event_handler.borrow().as_ref()?.may_want_read(bucket, rules, kind, key) {
            return None;
        }
        let details = details();
        let number = details.unix_ms << RANDOM_BITS | self.core.env.random_u64() >> (u64::BITS - RANDOM_BITS);
        Some(Box::new(Event { bucket, details, rules, feed: None, number: number.into() }))
    }

    /// Sends the event of a read in the background. The event waits only in memory, and is dropped if too many
    /// events are waiting.
    pub fn report_read(&self, event: Event) {
        let handler = self.core.hooks.event_handler.borrow().clone();
        if let Some(handler) = handler {
            read_events::add(&self.core, handler, event);
        }
    }

    /// Waits briefly until the events of this core's reads have reached the targets that work.
    pub async fn send_last_read_events(&self) {
        let env = &self.core.env;
        let deadline = env.now().after(times::LAST_READ_EVENTS_TIMEOUT);
        while self.core.read_events.are_on_their_way() && env.now() < deadline {
            env.sleep(times::EVENTS_GATHER_TIME).await;
        }
    }
}
