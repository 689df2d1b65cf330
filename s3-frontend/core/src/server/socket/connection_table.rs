//! The connections of a core. One task checks their deadlines, and the table picks the connection to evict
//! when there are too many.
//!
//! What must hold:
//! - A deadline costs a few stores and no timer, because every read and write of every connection has one.
//! - A missed deadline is noticed within [`SWEEP_INTERVAL`], or up to about two seconds later on an idle
//!   core.
//! - A connection is never evicted while it serves a request that has been admitted.
//! - An evicted connection serves at most one more request.

use buckets_env::{Instant, SenderId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// How often deadlines are checked.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

/// The error for an operation whose deadline has passed, or whose connection was evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimedOut;

/// What a connection is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionState {
    /// The connection waits for its first request.
    New,
    /// The connection waits for its next request.
    Idle,
    /// The connection is serving a request, and may be waiting to read or write.
    Active,
}

impl ConnectionState {
    /// Returns how long a draining server waits for a request on a connection in this state. A short wait is
    /// enough: a new client sends its first request at once, and a busy client sends the next one as soon as
    /// it has a response. The response to that request announces that the connection closes. Closing
    /// immediately could reset the connection while a request is on its way.
    pub(crate) fn drain_timeout(self) -> Option<Duration> {
        match self {
            ConnectionState::New => Some(Duration::from_secs(5)),
            ConnectionState::Idle => Some(Duration::from_millis(500)),
            ConnectionState::Active => None,
        }
    }
}

/// What an admitted request holds of the core's limits on requests.
#[derive(Clone, Copy)]
pub(crate) enum Held {
    Slot,
    /// A slot, and the request has been found waiting for its client.
    SlotAfterWaiting,
    PlaceOfSlowTransfer,
}

/// The number of eviction candidates that one search returns. They are found in batches because a search
/// visits all connections.
const EVICTION_BATCH: usize = 256;

/// The state of one connection in the connection table.
pub struct TrackedConnection {
    deadline: Cell<Instant>,
    /// The earliest deadline in the whole table, shared with the `ConnectionTable`.
    earliest_deadline: Rc<Cell<Instant>>,
    state: Cell<ConnectionState>,
    expired: Cell<bool>,
    waker: RefCell<Option<Waker>>,
    /// When the connection was opened or its last authenticated request finished, or `None` while an admitted
    /// request is in progress. Unauthenticated requests do not update this time, except on a server for
    /// websites.
    idle_since: Cell<Option<Instant>>,
    /// Whether the connection was evicted to make room for another one. Its reads and writes then time out
    /// instead of waiting, unless they belong to an admitted request.
    evicted: Cell<bool>,
    /// How long the response to the current request is delayed.
    response_delay: Cell<Option<Duration>>,
    /// The sender of the admitted request that is in progress, and what that request holds.
    pub(crate) held: Cell<Option<(SenderId, Held)>>,
}

impl TrackedConnection {
    fn new(now: Instant, earliest_deadline: Rc<Cell<Instant>>) -> TrackedConnection {
        TrackedConnection {
            deadline: Cell::new(Instant(u64::MAX)),
            earliest_deadline,
            state: Cell::new(ConnectionState::Active),
            expired: Cell::new(false),
            waker: RefCell::new(None),
            idle_since: Cell::new(Some(now)),
            evicted: Cell::new(false),
            response_delay: Cell::new(None),
            held: Cell::new(None),
        }
    }

    /// Marks the start of a request. The connection stays open until the request finishes, even if it was
    /// evicted. Returns the time since which the connection was idle.
    pub(crate) fn begin_request(&self) -> Option<Instant> {
        self.idle_since.take()
    }

    /// Returns the time since which the connection is idle, or `None` while an admitted request is in
    /// progress.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        self.idle_since.get()
    }

    /// Whether the connection was evicted, and must therefore close after its current request. If it stayed
    /// open, clients that pipeline their requests could exceed the limit on connections.
    pub(crate) fn is_evicted(&self) -> bool {
        self.evicted.get()
    }

    /// Marks the end of a request. The connection counts as idle from the time `since`.
    pub(crate) fn end_request(&self, since: Instant) {
        self.idle_since.set(Some(since));
    }

    /// Delays the response to the current request by `delay`. Used for requests that a rate limit has
    /// refused.
    pub(crate) fn delay_response(&self, delay: Duration) {
        self.response_delay.set(Some(delay));
    }

    pub(crate) fn take_response_delay(&self) -> Option<Duration> {
        self.response_delay.take()
    }

    /// Returns the result of `work`. If `deadline` passes first, drops `work` and returns `TimedOut`.
    pub(crate) async fn with_deadline<T>(
        &self,
        deadline: Instant,
        state: ConnectionState,
        work: impl Future<Output = T>,
    ) -> Result<T, TimedOut> {
        let mut work = pin!(work);
        self.set_deadline(deadline);
        self.state.set(state);
        self.expired.set(self.evicted.get() && self.idle_since.get().is_some());
        let result = std::future::poll_fn(|cx| {
            if let Poll::Ready(value) = work.as_mut().poll(cx) {
                return Poll::Ready(Ok(value));
            }
            if self.expired.get() {
                return Poll::Ready(Err(TimedOut));
            }
            let mut waker = self.waker.borrow_mut();
            match waker.as_ref() {
                Some(known) if known.will_wake(cx.waker()) => {}
                _ => *waker = Some(cx.waker().clone()),
            }
            Poll::Pending
        })
        .await;
        self.deadline.set(Instant(u64::MAX));
        self.state.set(ConnectionState::Active);
        result
    }

    fn set_deadline(&self, deadline: Instant) {
        self.deadline.set(deadline);
        self.earliest_deadline.set(self.earliest_deadline.get().min(deadline));
    }

    fn expire(&self) {
        self.expired.set(true);
        if let Some(waker) = self.waker.borrow().as_ref() {
            waker.wake_by_ref();
        }
    }
}

/// All connections of a core.
#[derive(Default)]
pub(crate) struct ConnectionTable {
    next: Cell<u64>,
    all: RefCell<BTreeMap<u64, Rc<TrackedConnection>>>,
    /// No connection has a deadline before this time, so an earlier sweep can return immediately.
    earliest_deadline: Rc<Cell<Instant>>,
    /// The eviction candidates from the last search, sorted so that the connection that has been idle longest
    /// comes last. A candidate that has finished another request since the search is skipped.
    longest_idle: RefCell<Vec<(Instant, u64)>>,
}

impl ConnectionTable {
    /// Adds a connection, which is removed when the entry is dropped.
    pub(crate) fn add(self: &Rc<Self>, now: Instant) -> TableEntry {
        let number = self.next.get();
        self.next.set(number + 1);
        let connection = Rc::new(TrackedConnection::new(now, self.earliest_deadline.clone()));
        self.all.borrow_mut().insert(number, connection.clone());
        TableEntry { table: self.clone(), number, connection }
    }

    /// Times out the operations whose deadline has passed.
    pub(crate) fn sweep(&self, now: Instant) {
        if now < self.earliest_deadline.get() {
            return;
        }
        let mut earliest = Instant(u64::MAX);
        for connection in self.all.borrow().values() {
            earliest = earliest.min(connection.deadline.get());
            if connection.deadline.get() <= now {
                connection.expire();
            }
        }
        self.earliest_deadline.set(earliest);
    }

    /// Calls `visit` for each connection that waits until its client sends or takes bytes of a request or response.
    pub(crate) fn for_each_waiting(&self, visit: impl Fn(&TrackedConnection)) {
        for connection in self.all.borrow().values() {
            if connection.state.get() == ConnectionState::Active
                && connection.deadline.get() < Instant(u64::MAX)
            {
                visit(connection);
            }
        }
    }

    /// Evicts the connection that has been idle the longest. Returns false if there is no idle connection to
    /// evict.
    pub(crate) fn evict_longest_idle(&self) -> bool {
        let mut longest_idle = self.longest_idle.borrow_mut();
        if self.evict_one_of(&mut longest_idle) {
            return true;
        }
        longest_idle.extend(self.all.borrow().iter().filter_map(|(number, connection)| {
            if connection.evicted.get() {
                return None;
            }
            let since = connection.idle_since.get()?;
            Some((since, *number))
        }));
        if longest_idle.len() > EVICTION_BATCH {
            longest_idle.select_nth_unstable(EVICTION_BATCH);
            longest_idle.truncate(EVICTION_BATCH);
        }
        longest_idle.sort_unstable_by(|a, b| b.cmp(a));
        self.evict_one_of(&mut longest_idle)
    }

    /// Evicts the last of `candidates` that is still idle, and removes that candidate and all later ones from
    /// the list.
    fn evict_one_of(&self, candidates: &mut Vec<(Instant, u64)>) -> bool {
        let all = self.all.borrow();
        while let Some((since, number)) = candidates.pop() {
            if let Some(connection) =
                all.get(&number).filter(|connection| connection.idle_since.get() == Some(since))
            {
                connection.evicted.set(true);
                connection.expire();
                return true;
            }
        }
        false
    }

    /// Shortens the deadlines of connections that wait for a request.
    pub(crate) fn drain(&self, now: Instant) {
        for connection in self.all.borrow().values() {
            if let Some(timeout) = connection.state.get().drain_timeout() {
                connection.set_deadline(connection.deadline.get().min(now.after(timeout)));
            }
        }
    }
}

/// A connection and its key in the table.
pub(crate) struct TableEntry {
    table: Rc<ConnectionTable>,
    number: u64,
    connection: Rc<TrackedConnection>,
}

impl std::ops::Deref for TableEntry {
    type Target = TrackedConnection;
    fn deref(&self) -> &TrackedConnection {
        &self.connection
    }
}

impl Drop for TableEntry {
    fn drop(&mut self) {
        self.table.all.borrow_mut().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_wait_ends_with_its_work_or_its_deadline() {
        let table = Rc::new(ConnectionTable::default());
        let entry = table.add(Instant(0));
        assert_eq!(
            entry.with_deadline(Instant(5), ConnectionState::Active, async { 7 }).now_or_never(),
            Some(Ok(7))
        );
        // The deadline of finished work does not count.
        table.sweep(Instant(10));
        let mut wait =
            Box::pin(entry.with_deadline(Instant(20), ConnectionState::Active, std::future::pending::<()>()));
        assert_eq!(wait.as_mut().now_or_never(), None);
        table.sweep(Instant(19));
        assert_eq!(wait.as_mut().now_or_never(), None);
        table.sweep(Instant(20));
        assert_eq!(wait.as_mut().now_or_never(), Some(Err(TimedOut)));
    }

    #[test]
    fn deadlines_are_noticed_in_whichever_order_they_were_set() {
        let table = Rc::new(ConnectionTable::default());
        let entries = [(); 2].map(|()| table.add(Instant(0)));
        let wait = |at: usize, deadline| {
            let never = std::future::pending::<()>();
            let mut wait =
                Box::pin(entries[at].with_deadline(Instant(deadline), ConnectionState::Idle, never));
            assert_eq!(wait.as_mut().now_or_never(), None);
            wait
        };
        let late = wait(0, 30);
        table.sweep(Instant(1));
        let early = wait(1, 20);
        table.sweep(Instant(20));
        assert_eq!(early.now_or_never(), Some(Err(TimedOut)));
        table.sweep(Instant(21));
        table.sweep(Instant(30));
        assert_eq!(late.now_or_never(), Some(Err(TimedOut)));
    }

    #[test]
    fn the_longest_idle_connection_is_evicted_first_and_never_one_with_a_request() {
        let table = Rc::new(ConnectionTable::default());
        let count = EVICTION_BATCH as u64 + 10;
        let all: Vec<TableEntry> = (0..count).map(|at| table.add(Instant(at))).collect();
        let is_evicted = |at: usize| {
            let wait = all[at].with_deadline(
                Instant(u64::MAX),
                ConnectionState::Active,
                std::future::pending::<()>(),
            );
            wait.now_or_never() == Some(Err(TimedOut))
        };
        all[0].begin_request();
        all[1].begin_request();
        all[1].end_request(Instant(count));
        for at in 2..all.len() {
            assert!(!is_evicted(at));
            assert!(table.evict_longest_idle());
            assert!(is_evicted(at), "{at}");
        }
        assert!(!is_evicted(1));
        assert!(table.evict_longest_idle());
        assert!(is_evicted(1));
        assert!(!table.evict_longest_idle());
        assert!(!is_evicted(0));
        // A request that came in time is served, and is the last one: the connection makes way for one other.
        all[1].begin_request();
        assert!(!is_evicted(1) && all[1].is_evicted());
        all[1].end_request(Instant(count + 1));
        assert!(is_evicted(1) && !table.evict_longest_idle());
    }

    #[test]
    fn a_drain_shortens_the_waits_for_requests_alone() {
        let table = Rc::new(ConnectionTable::default());
        let second = 1_000_000_000;
        for (state, ends_after) in
            [(ConnectionState::Idle, 1), (ConnectionState::New, 5), (ConnectionState::Active, 20)]
        {
            let entry = table.add(Instant(0));
            let mut wait =
                Box::pin(entry.with_deadline(Instant(20 * second), state, std::future::pending::<()>()));
            assert_eq!(wait.as_mut().now_or_never(), None);
            table.drain(Instant(0));
            table.sweep(Instant(ends_after * second - second));
            assert_eq!(wait.as_mut().now_or_never(), None, "{state:?}");
            table.sweep(Instant(ends_after * second));
            assert_eq!(wait.as_mut().now_or_never(), Some(Err(TimedOut)), "{state:?}");
        }
        assert!(table.all.borrow().is_empty());
    }
}
