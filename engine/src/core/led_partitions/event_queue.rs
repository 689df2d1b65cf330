//! This core's view of the event queues in the partitions that it leads: how many events are waiting, and
//! when to process them.
//!
//! What must hold:
//! - Event numbers ascend within a partition. The events of one key are therefore in the order of its writes,
//!   because a write begins only after the previous write was applied.
//! - Only one task works on a queue at a time, so that events do not overtake each other.
//! - The rows of a queue are proposed in the order of their numbers, and a leader has applied the rows of all
//!   earlier terms. New rows therefore always come after the rows that the leader has seen, and its scans can
//!   begin after the rows that it has removed.

use crate::api::{DocumentId, EVENT_QUEUE_FULL, ObjectError, SITE_QUEUE};
use crate::stats::replication::ReplicationCounters;
use crate::stats::report::WaitingEvents;
use crate::times;
use buckets_env::{Instant, Notify};
use buckets_ring::id::{BucketId, GroupId};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The minimum number of days for which an entry of a change feed is kept.
pub(crate) const FEED_DAYS: u64 = 7;
/// The maximum number of notifications that one queue sends concurrently. `SENDING_OF_TARGET_MAX` is the
/// corresponding limit per core and target. Targets share no limit, so that no target waits for another that
/// does not answer.
const SENDING_OF_QUEUE_MAX: usize = 16;
const SENDING_OF_TARGET_MAX: usize = 64;
/// For the queues of site replication, the concurrency limits for small changes are multiplied by this
/// factor. Other sites are far away, but accept small changes quickly.
const SITE_FACTOR: usize = 4;
/// The maximum number of large objects that one queue sends concurrently. Large objects have separate slots,
/// so that other notifications do not wait for them.
const LARGE_OF_QUEUE_MAX: usize = 4;
const LARGE_OF_TARGET_MAX: usize = 16;
/// The maximum length of a stored failure reason, in characters. A target may answer with a long text.
const WHY_CHARS_MAX: usize = 300;

/// The rows of the notifications that are set aside have this prefix before the name of their target.
pub(crate) const SET_ASIDE_QUEUE: &str = "set-aside/";

/// The queue that has no room for another event.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FullQueue(EventWork);

impl FullQueue {
    /// Returns the error for a write that is refused. The message names the target and the remedies.
    pub(crate) fn refusal(self) -> ObjectError {
        ObjectError::Unavailable(match self.0 {
            EventWork::Route => {
                format!("{EVENT_QUEUE_FULL} to be assigned to their targets. Try again later.")
            }
            EventWork::Notify(target) => format!(
                "{EVENT_QUEUE_FULL} for the target {target}, and `bucketsctl info` shows why. To accept writes and \
                 drop their events instead, start the nodes with BUCKETS_EVENTS_WHEN_FULL=drop."
            ),
        })
    }
}

/// Returns the number of an event or a change. The numbers ascend across all Raft terms.
fn number(term: u64, count: u64) -> u128 {
    u128::from(term) << 64 | u128::from(count)
}

/// A kind of event processing in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EventWork {
    /// Find the targets of new events.
    Route,
    /// Send the notifications for this target.
    Notify(String),
}

/// The number of notifications being sent, keyed by target and by whether they are large.
type Sending = BTreeMap<(String, bool), Rc<Cell<usize>>>;

pub(crate) struct EventQueue {
    /// The maximum number of rows that may wait in one queue.
    waiting_max: usize,
    groups: RefCell<BTreeMap<GroupId, GroupEvents>>,
    /// Notified when some work may have become due earlier than before.
    changed: Notify,
    /// How many notifications are being sent.
    sending: RefCell<Sending>,
    /// When a failure of each target was last logged.
    reported: RefCell<BTreeMap<String, Instant>>,
    pub(crate) replicated: ReplicationCounters,
}

/// A slot held by a notification while it is being sent. Slots are limited because each notification may hold
/// several MiB of an object in memory.
pub(crate) struct SendingSlot(Rc<Cell<usize>>);

impl Drop for SendingSlot {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

#[derive(Default)]
struct GroupEvents {
    term: u64,
    /// Whether the rows left behind by earlier leaders have been counted.
    is_counted: bool,
    last_event: u64,
    last_change: u64,
    events: Queue,
    targets: BTreeMap<String, Queue>,
    /// The buckets whose writes are rejected, each with a rules id and a target. Writes are rejected as long
    /// as the bucket has those rules and the target's queue is full.
    refused: BTreeMap<BucketId, (DocumentId, String)>,
}

/// The state of one queue of rows: either the events to be routed, or the notifications for one target.
#[derive(Default)]
struct Queue {
    /// The number of waiting rows, as far as this core knows.
    waiting: usize,
    /// The number of the target's notifications that are set aside. They count towards the queue's limit.
    set_aside: usize,
    /// When to process the queue next, or `None` if no processing is scheduled.
    due: Option<Instant>,
    /// `Some(n)` while a task is processing the queue. `n` is the number of rows added since the task began,
    /// which the task may have missed.
    active: Option<usize>,
    /// The most recent retry pause after a failure. It is zero after a success.
    pause: Duration,
    /// The most recent reason why rows were delayed. It is cleared when the queue is found empty, and when a
    /// new leader counts the rows.
    why: String,
    /// In this term, all rows up to this key are known to be removed. Scans begin after this key, so that
    /// they need not skip the tombstones of those rows.
    removed_until: Option<Bytes>,
}

impl Queue {
    fn is_full(&self, waiting_max: usize) -> bool {
        self.waiting + self.set_aside >= waiting_max
    }

    fn add(&mut self, count: usize, now: Instant) {
        self.waiting += count;
        self.due.get_or_insert(now);
        if let Some(added) = &mut self.active {
            *added += count;
        }
    }

    /// Resets the queue after a new leader has found `count` rows in it.
    fn found(&mut self, count: usize, now: Instant) {
        self.waiting = count;
        self.set_aside = 0;
        self.due = Some(now);
        self.pause = Duration::ZERO;
        self.why.clear();
    }

    fn take_due(&mut self, now: Instant) -> bool {
        let is_due = self.active.is_none() && self.due.is_some_and(|due| due <= now);
        if is_due {
            self.active = Some(0);
            self.due = None;
        }
        is_due
    }

    fn ended(&mut self, is_empty: bool, now: Instant) {
        let added = self.active.take().unwrap_or_default();
        if is_empty {
            // Only rows that were added during the processing can still be waiting, so their number is an
            // upper bound.
            self.waiting = self.waiting.min(added);
            self.pause = Duration::ZERO;
            self.why.clear();
            return;
        }
        self.pause = (2 * self.pause).clamp(times::EVENTS_RETRY_MIN, times::EVENTS_RETRY_MAX);
        self.due = Some(now.after(self.pause));
    }
}

impl GroupEvents {
    /// Resets the numbering when a new Raft term begins. A task that is still processing a queue from an
    /// earlier term stays active, so no second task starts on that queue until it has finished.
    fn begin_term(&mut self, term: u64) {
        if self.term < term {
            (self.term, self.is_counted, self.last_event, self.last_change) = (term, false, 0, 0);
            for queue in self.targets.values_mut().chain([&mut self.events]) {
                queue.removed_until = None;
            }
        }
    }

    fn queue(&mut self, work: &EventWork) -> &mut Queue {
        match work {
            EventWork::Route => &mut self.events,
            EventWork::Notify(target) => self.targets.entry(target.clone()).or_default(),
        }
    }
}

impl EventQueue {
    pub(crate) fn new(waiting_max: usize) -> EventQueue {
        EventQueue {
            replicated: ReplicationCounters::default(),
            waiting_max,
            groups: RefCell::default(),
            changed: Notify::default(),
            sending: RefCell::default(),
            reported: RefCell::default(),
        }
    }

    /// Returns whether a failure of `target` may be logged now. An empty `target` stands for a failure to
    /// find the targets of events.
    pub(crate) fn may_report(&self, target: &str, now: Instant) -> bool {
        let mut reported = self.reported.borrow_mut();
        let may_report =
            reported.get(target).is_none_or(|at| now.since(*at) >= times::TARGET_FAILURE_LOG_INTERVAL);
        if may_report {
            reported.insert(target.to_owned(), now);
        }
        may_report
    }

    fn sending_to(&self, target: &str, is_large: bool) -> Rc<Cell<usize>> {
        self.sending.borrow_mut().entry((target.to_owned(), is_large)).or_default().clone()
    }

    /// Whether a queue may send another notification, given that it is already sending `of_queue`
    /// notifications of this size class. Each queue may always send one.
    pub(crate) fn may_send(&self, target: &str, is_large: bool, of_queue: usize) -> bool {
        let (of_queue_max, of_target_max) = if is_large {
            (LARGE_OF_QUEUE_MAX, LARGE_OF_TARGET_MAX)
        } else if target.starts_with(SITE_QUEUE) {
            (SITE_FACTOR * SENDING_OF_QUEUE_MAX, SITE_FACTOR * SENDING_OF_TARGET_MAX)
        } else {
            (SENDING_OF_QUEUE_MAX, SENDING_OF_TARGET_MAX)
        };
        of_queue == 0 || of_queue < of_queue_max && self.sending_to(target, is_large).get() < of_target_max
    }

    pub(crate) fn begin_sending(&self, target: &str, is_large: bool) -> SendingSlot {
        let sending = self.sending_to(target, is_large);
        sending.set(sending.get() + 1);
        SendingSlot(sending)
    }

    pub(crate) fn waiting_max(&self) -> usize {
        self.waiting_max
    }

    /// Waits until some work may be due earlier than [`EventQueue::next_due`] has reported. Only one task may
    /// wait at a time.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns when the next queue is due for processing, or `None` if no processing is scheduled. Queues
    /// that a task is already processing are ignored.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let groups = self.groups.borrow();
        let queues = groups.values().flat_map(|events| events.targets.values().chain([&events.events]));
        queues.filter(|queue| queue.active.is_none()).filter_map(|queue| queue.due).min()
    }

    fn of_term<T>(&self, group: GroupId, term: u64, change: impl FnOnce(&mut GroupEvents) -> T) -> T {
        let mut groups = self.groups.borrow_mut();
        let events = groups.entry(group).or_default();
        events.begin_term(term);
        change(events)
    }

    /// Whether the rows of a partition were counted in this term.
    pub(crate) fn is_counted(&self, group: GroupId, term: u64) -> bool {
        self.groups.borrow().get(&group).is_some_and(|events| events.term == term && events.is_counted)
    }

    /// Records the counts that a new leader has found: the number of unrouted `events`, and the number of
    /// `notifications` per target.
    pub(crate) fn found(
        &self,
        group: GroupId,
        term: u64,
        events: usize,
        notifications: BTreeMap<String, usize>,
        now: Instant,
    ) {
        self.of_term(group, term, |known| {
            if known.term != term || known.is_counted {
                return;
            }
            known.is_counted = true;
            known.events.found(events, now);
            // Reset the remembered counts, because another leader may have delivered those notifications in
            // the meantime.
            known.targets.values_mut().for_each(|target| target.found(0, now));
            known.refused.clear();
            for (target, count) in notifications {
                match target.strip_prefix(SET_ASIDE_QUEUE) {
                    Some(target) => known.targets.entry(target.to_owned()).or_default().set_aside = count,
                    None => known.targets.entry(target).or_default().add(count, now),
                }
            }
        });
        self.changed.notify();
    }

    /// Fails unless the queues have room for another event of this bucket.
    pub(crate) fn check_room(
        &self,
        group: GroupId,
        term: u64,
        bucket: BucketId,
        rules: DocumentId,
    ) -> Result<(), FullQueue> {
        let is_full = |queue: &Queue| queue.is_full(self.waiting_max);
        self.of_term(group, term, |events| {
            if is_full(&events.events) {
                return Err(FullQueue(EventWork::Route));
            }
            if let Some((refused_rules, target)) = events.refused.get(&bucket) {
                if *refused_rules == rules && events.targets.get(target).is_some_and(is_full) {
                    return Err(FullQueue(EventWork::Notify(target.clone())));
                }
                events.refused.remove(&bucket);
            }
            Ok(())
        })
    }

    /// Changes the number of notifications that are set aside, because the leader of `term` has added or
    /// removed such rows.
    pub(crate) fn change_set_aside(
        &self,
        group: GroupId,
        term: u64,
        work: &EventWork,
        change: impl FnOnce(usize) -> usize,
    ) {
        self.of_term(group, term, |events| {
            if events.term == term {
                let queue = events.queue(work);
                queue.set_aside = change(queue.set_aside);
            }
        });
    }

    /// Allocates the number of a new event.
    pub(crate) fn next_event(&self, group: GroupId, term: u64) -> u128 {
        self.of_term(group, term, |events| {
            events.last_event += 1;
            number(term, events.last_event)
        })
    }

    /// Returns the last event number that was allocated in this term. If there is none, returns a number
    /// higher than all numbers of earlier terms.
    pub(crate) fn last_event(&self, group: GroupId, term: u64) -> u128 {
        self.of_term(group, term, |events| number(term, events.last_event))
    }

    /// Allocates the number of a new change feed entry or a new notification.
    pub(crate) fn next_change(&self, group: GroupId, term: u64) -> u128 {
        self.of_term(group, term, |events| {
            events.last_change += 1;
            number(term, events.last_change)
        })
    }

    /// Returns the last number that was allocated in this term for a change feed entry or a notification. If
    /// there is none, returns a number higher than all numbers of earlier terms. See also
    /// [`EventQueue::last_event`].
    pub(crate) fn last_change(&self, group: GroupId, term: u64) -> u128 {
        self.of_term(group, term, |events| number(term, events.last_change))
    }

    /// Records that `count` rows were added to a queue.
    pub(crate) fn added(&self, group: GroupId, work: &EventWork, count: usize, now: Instant) {
        if count > 0
            && let Some(events) = self.groups.borrow_mut().get_mut(&group)
        {
            events.queue(work).add(count, now);
            self.changed.notify();
        }
    }

    /// Records that `count` rows were removed from a queue.
    pub(crate) fn removed(&self, group: GroupId, work: &EventWork, count: usize) {
        if let Some(events) = self.groups.borrow_mut().get_mut(&group) {
            let queue = events.queue(work);
            queue.waiting = queue.waiting.saturating_sub(count);
            queue.pause = Duration::ZERO;
        }
    }

    /// Records that the leader of `term` has found the queue to be empty up to and including `row`.
    pub(crate) fn note_removed_until(&self, group: GroupId, term: u64, work: &EventWork, row: Bytes) {
        self.of_term(group, term, |events| {
            if events.term == term {
                events.queue(work).removed_until = Some(row);
            }
        });
    }

    /// Returns the row that was last passed to [`EventQueue::note_removed_until`] in this term.
    pub(crate) fn removed_until(&self, group: GroupId, term: u64, work: &EventWork) -> Option<Bytes> {
        self.of_term(group, term, |events| {
            if events.term == term { events.queue(work).removed_until.clone() } else { None }
        })
    }

    /// Whether too many notifications wait for a target.
    pub(crate) fn is_full(&self, group: GroupId, target: &str) -> bool {
        let groups = self.groups.borrow();
        let queue = groups.get(&group).and_then(|events| events.targets.get(target));
        queue.is_some_and(|queue| queue.is_full(self.waiting_max))
    }

    /// Returns the known number of notifications that are waiting for a target, and the reason for the delay.
    pub(crate) fn waiting_for(&self, group: GroupId, target: &str) -> (usize, String) {
        let groups = self.groups.borrow();
        let queue = groups.get(&group).and_then(|events| events.targets.get(target));
        queue.map(|queue| (queue.waiting, queue.why.clone())).unwrap_or_default()
    }

    /// Rejects new events of a bucket while it has these `rules` and the queue for `target` is full.
    pub(crate) fn refuse_for(&self, group: GroupId, bucket: BucketId, rules: DocumentId, target: &str) {
        if let Some(events) = self.groups.borrow_mut().get_mut(&group) {
            events.refused.insert(bucket, (rules, target.to_owned()));
        }
    }

    /// Returns the work that is due, and marks it as in progress. That work does not become due again until
    /// [`EventQueue::ended`] is called.
    pub(crate) fn take_due(&self, now: Instant) -> Vec<(GroupId, EventWork)> {
        let mut due = Vec::new();
        for (group, events) in self.groups.borrow_mut().iter_mut() {
            if events.events.take_due(now) {
                due.push((*group, EventWork::Route));
            }
            let targets = events.targets.iter_mut().filter_map(|(target, queue)| {
                queue.take_due(now).then(|| (*group, EventWork::Notify(target.clone())))
            });
            due.extend(targets);
        }
        due
    }

    /// Records that the work on a queue has finished. `is_empty` means that no rows were left. Otherwise the
    /// work is due again after a pause.
    pub(crate) fn ended(&self, group: GroupId, work: &EventWork, is_empty: bool, now: Instant) {
        self.changed.notify();
        if let Some(events) = self.groups.borrow_mut().get_mut(&group) {
            events.queue(work).ended(is_empty, now);
        }
    }

    /// Records the reason why the rows of a queue have to wait.
    pub(crate) fn note_reason(&self, group: GroupId, work: &EventWork, why: &str) {
        if let Some(events) = self.groups.borrow_mut().get_mut(&group) {
            events.queue(work).why = why.chars().take(WHY_CHARS_MAX).collect();
        }
    }

    /// Returns the number of rows that were added to a queue since the current work on it began.
    pub(crate) fn added_meanwhile(&self, group: GroupId, work: &EventWork) -> usize {
        let mut groups = self.groups.borrow_mut();
        groups.get_mut(&group).and_then(|events| events.queue(work).active).unwrap_or_default()
    }

    /// Records that the work on a queue has stopped because this core does not lead the partition. The next
    /// leader counts the remaining rows.
    pub(crate) fn lost_lead(&self, group: GroupId, work: &EventWork) {
        if let Some(events) = self.groups.borrow_mut().get_mut(&group) {
            let queue = events.queue(work);
            queue.active = None;
            queue.due = None;
        }
    }

    /// Returns the number of waiting rows, and the reason for the wait, for each queue of the partitions that
    /// this core leads. `oldest_ms` is `None`, because the age of the rows is not known here.
    pub(crate) fn waiting(
        &self,
        leads: impl Fn(GroupId, u64) -> bool,
    ) -> Vec<(GroupId, EventWork, WaitingEvents)> {
        let mut waiting = Vec::new();
        for (group, events) in
            self.groups.borrow().iter().filter(|(group, events)| leads(**group, events.term))
        {
            let targets =
                events.targets.iter().map(|(target, queue)| (EventWork::Notify(target.clone()), queue));
            waiting.extend(targets.chain([(EventWork::Route, &events.events)]).map(|(work, queue)| {
                let count = queue.waiting as u64;
                let set_aside = queue.set_aside as u64;
                (*group, work, WaitingEvents { count, oldest_ms: None, why: queue.why.clone(), set_aside })
            }));
        }
        waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    const GROUP: GroupId = GroupId(1);

    #[test]
    fn writes_are_refused_only_while_the_target_of_their_rules_is_full() {
        let queue = EventQueue::new(10);
        let now = Instant(0);
        let bucket = BucketId::from_bytes([1; 16]);
        let rules = DocumentId(1);
        let has_room = |term, rules| queue.check_room(GROUP, term, bucket, rules).is_ok();
        let notify = EventWork::Notify("away".to_owned());
        queue.found(GROUP, 1, 0, BTreeMap::new(), now);
        queue.added(GROUP, &notify, 10, now);
        queue.refuse_for(GROUP, bucket, rules, "away");
        assert!(!has_room(1, rules));
        assert!(has_room(1, DocumentId(2)));
        queue.refuse_for(GROUP, bucket, rules, "away");
        // Another leader has delivered everything meanwhile.
        queue.found(GROUP, 3, 0, BTreeMap::new(), now);
        assert!(has_room(3, rules));
        assert!(!queue.is_full(GROUP, "away"));
    }

    #[test]
    fn a_new_leader_counts_set_aside_events_towards_the_limit() {
        let queue = EventQueue::new(10);
        let found = [("zone".to_owned(), 4), (format!("{SET_ASIDE_QUEUE}zone"), 6)];
        queue.found(GROUP, 1, 0, found.into(), Instant(0));
        assert!(queue.is_full(GROUP, "zone"));
        let notify = EventWork::Notify("zone".to_owned());
        assert_eq!(queue.take_due(Instant(0)), [(GROUP, EventWork::Route), (GROUP, notify.clone())]);
        queue.change_set_aside(GROUP, 1, &notify, |count| count - 1);
        assert!(!queue.is_full(GROUP, "zone"));
    }

    #[test]
    fn a_target_that_fails_in_many_partitions_is_logged_once_in_a_while() {
        let queue = EventQueue::new(10);
        let reports = |now| [1, 2, 3].map(|_| queue.may_report("away", now));
        assert_eq!(reports(Instant(0)), [true, false, false]);
        assert!(queue.may_report("other", Instant(0)));
        assert_eq!(reports(Instant(0).after(times::TARGET_FAILURE_LOG_INTERVAL)), [true, false, false]);
    }

    #[test]
    fn each_term_reads_a_queue_from_its_start() {
        let queue = EventQueue::new(10);
        let row = Bytes::from_static(b"row");
        for (term, work) in [(1, EventWork::Route), (3, EventWork::Notify("target".to_owned()))] {
            queue.note_removed_until(GROUP, term, &work, row.clone());
            assert_eq!(queue.removed_until(GROUP, term, &work), Some(row.clone()));
            assert_eq!(queue.removed_until(GROUP, term + 1, &work), None);
            // Work of the earlier term ends late.
            queue.note_removed_until(GROUP, term, &work, row.clone());
            assert_eq!(queue.removed_until(GROUP, term + 1, &work), None);
        }
    }

    #[test]
    fn new_work_ends_the_wait_for_it() {
        let queue = EventQueue::new(10);
        assert!(queue.next_due().is_none() && queue.changed().now_or_never().is_none());
        queue.found(GROUP, 1, 0, BTreeMap::new(), Instant(0));
        assert!(queue.changed().now_or_never().is_some());
        assert_eq!(queue.take_due(Instant(0)), [(GROUP, EventWork::Route)]);
        queue.ended(GROUP, &EventWork::Route, true, Instant(1));
        assert!(queue.changed().now_or_never().is_some() && queue.changed().now_or_never().is_none());
        assert_eq!(queue.next_due(), None);
        queue.added(GROUP, &EventWork::Route, 1, Instant(5));
        assert!(queue.changed().now_or_never().is_some());
        assert_eq!(queue.next_due(), Some(Instant(5)));
    }
}
