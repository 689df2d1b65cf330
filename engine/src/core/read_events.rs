//! Sends the events of reads, from the memory of the core that has served the reads.
//!
//! The event of a write is a row of its partition. A read stores nothing, because it must also succeed without a
//! write quorum or free space, and must not fill the queues that make writes wait for a target.
//!
//! What must hold:
//! - No read waits for its event, or fails because of it.
//! - The events of a core take a bounded amount of memory, of which a target that is down gets only a share.
//! - An event that is given up is counted as dropped. The events in memory are lost if the process ends.

use super::Core;
use crate::api::{ConfirmLead, Event, EventHandler, Undelivered};
use crate::sizing::Sizing;
use crate::stats::counters::count;
use crate::stats::report::WaitingEvents;
use crate::times;
use buckets_env::Instant;
use bytes::Bytes;
use futures::FutureExt;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// The memory of one core for the notifications of one target, in bytes. A usual notification takes about 1 KiB.
/// The events whose targets are not known yet have the same limit.
const QUEUE_BYTES_MAX: usize = 8 << 20;
/// All targets together may use the memory of this many full queues.
const FULL_QUEUES_MAX: usize = 4;
/// The approximate memory of an event without its key and headers, in bytes.
const EVENT_BYTES: usize = 512;
/// The maximum number of notifications that one core sends to one target concurrently.
const SENDERS_MAX: usize = 16;
/// The maximum length of a recorded failure reason, in characters.
const WHY_CHARS_MAX: usize = 300;

/// The events of reads that wait on one core.
pub(crate) struct ReadEvents {
    queue_bytes_max: usize,
    /// The events whose targets are not known yet, each with the time of its read.
    unrouted: RefCell<Vec<(Event, Instant)>>,
    /// The memory of the events in `unrouted`, and of those that are being routed. A task is routing them
    /// whenever this is not 0.
    unrouted_bytes: Cell<usize>,
    /// The targets that have senders.
    targets: RefCell<BTreeMap<String, Queue>>,
}

/// The notifications for one target.
#[derive(Default)]
struct Queue {
    /// The notifications that are not being sent, each with the time of its read.
    waiting: VecDeque<(Bytes, Instant)>,
    /// The size of the notifications that wait or are being sent.
    bytes: usize,
    /// The number of tasks that send notifications, or pause after a failure.
    senders: usize,
    /// Why the last attempt has failed, or an empty string if it has succeeded.
    why: String,
}

impl ReadEvents {
    pub(super) fn new(sizing: &Sizing, cores: usize) -> ReadEvents {
        ReadEvents {
            queue_bytes_max: sizing.of_core(QUEUE_BYTES_MAX, cores),
            unrouted: RefCell::default(),
            unrouted_bytes: Cell::new(0),
            targets: RefCell::default(),
        }
    }

    /// Returns the backlog of each target that does not accept its notifications.
    pub(crate) fn held_up(&self, now: Instant) -> Vec<(String, WaitingEvents)> {
        let targets = self.targets.borrow();
        let failing = targets.iter().filter(|(_, queue)| !queue.why.is_empty());
        let backlog = |queue: &Queue| WaitingEvents {
            count: queue.waiting.len() as u64,
            oldest_ms: queue.waiting.iter().map(|(_, read)| now.since(*read).as_millis() as u64).max(),
            why: queue.why.clone(),
            set_aside: 0,
        };
        failing.map(|(target, queue)| (target.clone(), backlog(queue))).collect()
    }

    /// Whether some events have not been sent yet, although their targets work.
    pub(crate) fn are_on_their_way(&self) -> bool {
        let is_on_its_way = |queue: &Queue| queue.bytes > 0 && queue.why.is_empty();
        self.unrouted_bytes.get() > 0 || self.targets.borrow().values().any(is_on_its_way)
    }
}

fn memory_bytes(event: &Event) -> usize {
    let headers = event.details.headers.iter().map(|(name, value)| name.len() + value.len());
    EVENT_BYTES + event.details.key.len() + headers.sum::<usize>()
}

/// Queues the event of a read, or drops the event if too many are waiting.
pub(crate) fn add(core: &Rc<Core>, handler: Rc<dyn EventHandler>, event: Event) {
    let events = &core.read_events;
    let before = events.unrouted_bytes.get();
    let after = before + memory_bytes(&event);
    if after > events.queue_bytes_max {
        return note_dropped(core, "", "too many events wait for the rules of their buckets");
    }
    events.unrouted_bytes.set(after);
    events.unrouted.borrow_mut().push((event, core.env.now()));
    if before == 0 {
        core.env.spawn_as("events", route(core.clone(), handler));
    }
}

/// Moves events to the queues of their targets, until no event is left.
async fn route(core: Rc<Core>, handler: Rc<dyn EventHandler>) {
    let events = &core.read_events;
    while events.unrouted_bytes.get() > 0 {
        // The buckets whose rules could not be read. Their events get another attempt in the next round.
        let mut stuck = BTreeSet::new();
        for (event, read) in events.unrouted.take() {
            core.env.yield_if_needed().await;
            let routed = if stuck.contains(&event.bucket) { None } else { handler.route(&event).await };
            if let Some(notifications) = routed {
                for (target, notification) in notifications {
                    enqueue(&core, &handler, target, (notification, read));
                }
            } else if core.env.now().since(read) < times::READ_EVENT_ROUTING_MAX {
                stuck.insert(event.bucket);
                events.unrouted.borrow_mut().push((event, read));
                continue;
            } else {
                stuck.insert(event.bucket);
                note_dropped(&core, "", "the notification rules of a bucket cannot be read");
            }
            // This task ends without another `await` once the count is 0, so two tasks never route at once.
            events.unrouted_bytes.update(|bytes| bytes - memory_bytes(&event));
        }
        if !stuck.is_empty() && events.unrouted_bytes.get() > 0 {
            core.env.sleep(times::EVENTS_LOOK_INTERVAL).await;
        }
    }
}

fn enqueue(core: &Rc<Core>, handler: &Rc<dyn EventHandler>, target: String, notification: (Bytes, Instant)) {
    let events = &core.read_events;
    let mut targets = events.targets.borrow_mut();
    let bytes = notification.0.len();
    let of_all: usize = targets.values().map(|queue| queue.bytes).sum();
    let of_target = targets.get(&target).map_or(0, |queue| queue.bytes);
    if of_target + bytes > events.queue_bytes_max || of_all + bytes > FULL_QUEUES_MAX * events.queue_bytes_max
    {
        return note_dropped(core, &target, "too many events of reads wait for the target");
    }
    let queue = targets.entry(target.clone()).or_default();
    queue.bytes += bytes;
    queue.waiting.push_back(notification);
    if queue.senders < SENDERS_MAX {
        queue.senders += 1;
        drop(targets);
        core.env.spawn_as("events", send(core.clone(), handler.clone(), target));
    }
}

/// Sends the notifications for `target` one after another, until none is waiting.
async fn send(core: Rc<Core>, handler: Rc<dyn EventHandler>, target: String) {
    // The event of a read belongs to no partition, so there is no leadership to confirm.
    let confirm_lead: &ConfirmLead = &|| async { true }.boxed_local();
    let mut pause = Duration::ZERO;
    while let Some((notification, read)) = take_next(&core, &target) {
        let sent = handler.notify(&target, &notification, confirm_lead).await;
        let may_wait = core.env.now().since(read) < times::READ_EVENT_DELIVERY_MAX;
        if let Some(queue) = core.read_events.targets.borrow_mut().get_mut(&target) {
            queue.why = match &sent {
                Err(Undelivered::ForNow(why)) => why.chars().take(WHY_CHARS_MAX).collect(),
                Ok(_) | Err(Undelivered::ForGood(_)) => String::new(),
            };
            match &sent {
                // The notification goes to the end, so that a target that refuses only some events gets the others.
                Err(Undelivered::ForNow(_)) if may_wait => queue.waiting.push_back((notification, read)),
                Err(Undelivered::ForNow(why) | Undelivered::ForGood(why)) => {
                    queue.bytes -= notification.len();
                    note_dropped(&core, &target, why);
                }
                Ok(_) => {
                    queue.bytes -= notification.len();
                    count(&core.counters.events_delivered, 1);
                }
            }
        }
        if matches!(sent, Err(Undelivered::ForNow(_))) {
            pause = (2 * pause).clamp(times::EVENTS_RETRY_MIN, times::TARGET_AWAY_MAX);
            core.env.sleep(pause).await;
        } else {
            pause = Duration::ZERO;
            core.env.yield_if_needed().await;
        }
    }
}

/// Takes the next notification for a sender. If there is none, the sender no longer counts, and must end.
fn take_next(core: &Core, target: &str) -> Option<(Bytes, Instant)> {
    let mut targets = core.read_events.targets.borrow_mut();
    let queue = targets.get_mut(target)?;
    let next = queue.waiting.pop_front();
    if next.is_none() {
        queue.senders -= 1;
        if queue.senders == 0 {
            targets.remove(target);
        }
    }
    next
}

fn note_dropped(core: &Core, target: &str, why: &str) {
    count(&core.counters.events_dropped, 1);
    if core.partitions.events.may_report(target, core.env.now()) {
        tracing::warn!(target, why, "events of reads are dropped");
    }
}
