//! Delivers object events to notification targets and to the change feeds of buckets.
//!
//! An event is a row that is written in the same batch as the write that causes it. A later batch replaces
//! that row with a notification for each target that the bucket's rules name, and with an entry in the change
//! feed if the bucket has one. A notification is removed after its target has accepted it. A
//! notification that its target cannot store is [set aside](super::set_aside_events).
//!
//! What must hold:
//! - Each notification is sent at least once, despite any crash. The notifications of one key are sent in the
//!   order of its writes.
//! - Entries are only appended to the end of a change feed, so a client that reads on from a position misses
//!   none.
//! - A feed contains every change since it was enabled, and no earlier change: each event names the feed that
//!   its bucket had at the time.
//! - A bucket is removed only after its last events have been turned into notifications, because its rules
//!   are removed with it.
//! - The rows of a queue are committed in the order of their numbers. A leader can therefore begin its scans
//!   after the rows that it has removed, and need not skip their tombstones.

use super::event_retries::{Backoff, RefusedTurns, longer_pause};
use super::in_flight::InFlight;
use super::scan::{count_rows, next_row, read_rows};
use super::{lock_clock, set_aside_events};
use crate::api::{
    ConfirmLead, DocumentId, Event, EventDetails, EventHandler, ObjectError, REPLICATION_QUEUE, Undelivered,
};
use crate::core::Core;
use crate::core::background::workers::Next;
use crate::core::led_partitions::event_queue::{EventWork, FEED_DAYS};
use crate::core::raft::groups::Lead;
use crate::net::message::results::FeedPart;
use crate::net::message::{ReadFrom, Refusal};
use crate::records::rows;
use crate::stats::counters::count;
use crate::stats::replication::{Amount, ReplicationReport};
use crate::stats::report::WaitingEvents;
use crate::times;
use buckets_env::Instant;
use buckets_fields::Fields;
use buckets_index::WriteBatch;
use buckets_ring::id::{BucketId, GroupId};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, Range};
use std::rc::Rc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// The number of rows that are read and changed in one batch.
const ROWS_AT_ONCE: usize = 100;
/// The number of rows that a core samples from the replication queues for one report.
const REPORTED_ROWS_MAX: usize = 1000;
/// Entries of change feeds are kept for an extra 1/24 of a day, because the clocks of nodes differ.
const FEED_MARGIN: u64 = 24;
/// How many times a day the change feeds are trimmed. Trimming reads the first entries of every feed, so it
/// should not run more often.
const FEED_TRIMS_PER_DAY: u64 = 48;

/// A page of a change feed is complete once it reaches this many bytes, because it must fit into a message
/// between nodes.
const FEED_PAGE_BYTES: usize = 1 << 20;

/// The size of the ids that precede the JSON in the record of an event, in bytes.
const HEAD_BYTES: usize = 32;

/// Encodes the record of an event: the bucket id, the id of the bucket's rules, the feed number (0 if there
/// is no feed), and the details as JSON.
pub(super) fn encode(event: &Event) -> Bytes {
    let mut record = BytesMut::with_capacity(256);
    record.put_slice(event.bucket.as_bytes());
    record.put_u64_le(event.rules.0);
    record.put_u64_le(event.feed.unwrap_or(0));
    if serde_json::to_writer((&mut record).writer(), &event.details).is_err() {
        unreachable!("every event can be written as JSON");
    }
    record.freeze()
}

fn decode(row: &[u8], record: &[u8]) -> Option<Event> {
    let mut fields = Fields::new(record);
    Some(Event {
        bucket: BucketId::from_bytes(fields.array().ok()?),
        rules: DocumentId(fields.u64().ok()?),
        feed: Some(fields.u64().ok()?).filter(|feed| *feed > 0),
        details: serde_json::from_slice(fields.take_rest()).ok()?,
        number: rows::parse_event(row)?,
    })
}

/// The bucket and the key of an event.
pub(super) fn key_of_event(row: &[u8], record: &[u8]) -> Option<(BucketId, Vec<u8>)> {
    decode(row, record).map(|event| (event.bucket, event.details.key.into_bytes()))
}

/// Returns the bucket and the key of an entry of a change feed.
pub(super) fn key_of_change(row: &[u8], record: &[u8]) -> Option<(BucketId, Vec<u8>)> {
    Some((rows::parse_bucket(row)?, serde_json::from_slice::<EventDetails>(record).ok()?.key.into_bytes()))
}

/// Returns the bucket and the key of a notification. The record identifies the bucket only through a hash of
/// bucket and key, so the buckets are tried one by one, starting with the earlier matches in `found`.
pub(super) fn key_of_notification(
    core: &Core,
    row: &[u8],
    record: &[u8],
    found: &mut Vec<BucketId>,
) -> Option<(BucketId, Vec<u8>)> {
    let (hash, content) = record.split_first_chunk::<8>()?;
    let key =
        core.hooks.event_handler.borrow().as_ref()?.object_key(rows::parse_notification(row)?, content)?;
    let is_it = |bucket: &BucketId| Notification::hash(*bucket, &key) == u64::from_le_bytes(*hash);
    if let Some(bucket) = found.iter().copied().find(is_it) {
        return Some((bucket, key.into_bytes()));
    }
    let bucket = core.root.state.load().buckets.values().map(|record| record.info.id).find(is_it)?;
    found.push(bucket);
    Some((bucket, key.into_bytes()))
}

/// Starts the worker that routes events and sends notifications in the partitions that this core leads.
pub(crate) fn deliver_events(core: &Rc<Core>) {
    core.start_worker("events", when_events_are_due(core), async |core| {
        let Some(handler) = core.hooks.event_handler.borrow().clone() else {
            return when_events_are_due(core);
        };
        for (group, work) in core.partitions.events.take_due(core.env.now()) {
            let core = core.clone();
            let handler = handler.clone();
            core.clone().spawn_part_of_step(async move {
                let result = match &work {
                    EventWork::Route => route_events(&core, group, &*handler).await,
                    EventWork::Notify(target) => notify(&core, group, target, &*handler).await,
                };
                // The subject includes the target, so that a success for one target does not clear the
                // failure of another.
                let subject = match &work {
                    EventWork::Route => group.to_string(),
                    EventWork::Notify(target) => format!("{group}, target {target}"),
                };
                core.attempted("pass on events", subject, result.as_ref());
                match result {
                    Err(_) if core.leader_term(group).is_none() => {
                        core.partitions.events.lost_lead(group, &work)
                    }
                    Err(_) => core.partitions.events.ended(group, &work, false, core.env.now()),
                    Ok(Passed::All) => core.partitions.events.ended(group, &work, true, core.env.now()),
                    Ok(Passed::Until(why)) => {
                        core.partitions.events.note_reason(group, &work, &why);
                        core.partitions.events.ended(group, &work, false, core.env.now());
                        if core.partitions.events.may_report("", core.env.now()) {
                            tracing::warn!(why, "events have to wait, because their targets are not known");
                        }
                    }
                }
            });
        }
        when_events_are_due(core)
    });
}

fn when_events_are_due(core: &Rc<Core>) -> Next {
    let core = core.clone();
    Next::When(Box::pin(async move {
        let now = core.env.now();
        let pause =
            core.partitions.events.next_due().map_or(times::EVENTS_UPKEEP_INTERVAL, |due| due.since(now));
        core.env.timeout(pause, core.partitions.events.changed()).await;
        core.env.sleep(times::EVENTS_GATHER_TIME).await;
    }))
}

/// Starts the worker that counts the events left by earlier leaders and removes old entries of change feeds.
pub(crate) fn maintain_events(core: &Rc<Core>) {
    let trim_interval = Duration::from_millis(core.options.day_ms / FEED_TRIMS_PER_DAY);
    let mut trimmed = core.env.now();
    core.work_every("event cleanup", times::EVENTS_UPKEEP_INTERVAL, async move |core| {
        let trims = core.env.now().since(trimmed) >= trim_interval;
        for group in core.led_groups() {
            core.attempted("count waiting events", group, count_events(core, group).await);
            if trims {
                core.attempted("trim change feeds", group, trim_feeds(core, group).await);
            }
        }
        if trims {
            trimmed = core.env.now();
        }
    });
}

/// Whether a queue was processed completely.
enum Passed {
    All,
    /// Some rows remain in the queue. The string gives the reason.
    Until(String),
}

/// Returns the position at which a scan of the queue for `work` begins: after the rows that are known to have
/// been removed in `term`, or else at the queue's first row.
pub(super) fn start_of(core: &Core, group: GroupId, term: u64, work: &EventWork) -> Bound<Bytes> {
    match (core.partitions.events.removed_until(group, term, work), work) {
        (Some(removed), _) => Bound::Excluded(removed),
        (None, EventWork::Route) => Bound::Included(rows::all_events().start),
        (None, EventWork::Notify(target)) => Bound::Included(rows::notifications(target).start),
    }
}

/// Replaces new events by notifications and entries of change feeds.
async fn route_events(
    core: &Rc<Core>,
    group: GroupId,
    handler: &dyn EventHandler,
) -> Result<Passed, Refusal> {
    let lead = core.lead(group)?;
    let mut left = None;
    // The buckets whose rules could not be read. Their later events are skipped too, so that they do not
    // overtake the waiting events.
    let mut stuck = BTreeSet::new();
    let end = rows::event(core.partitions.events.last_event(group, lead.term) + 1);
    let mut start = start_of(core, group, lead.term, &EventWork::Route);
    loop {
        let found = read_rows(core, &lead, group, start, &end, ROWS_AT_ONCE).await?;
        let Some((first, _)) = found.first() else { return Ok(left.map_or(Passed::All, Passed::Until)) };
        start = Bound::Included(first.clone());
        let _numbering = set_aside_events::lock_numbering(core, group).await;
        let mut batch = WriteBatch::new();
        let mut routed = 0;
        let mut notified = BTreeMap::<String, usize>::new();
        for (row, record) in found {
            if batch.bytes() >= core.limits.proposal_bytes {
                break;
            }
            start = Bound::Excluded(row.clone());
            let Some(event) = decode(&row, &record) else {
                left = Some("this version cannot read an event".to_owned());
                continue;
            };
            if stuck.contains(&event.bucket) {
                continue;
            }
            let Some(notifications) = handler.route(&event).await else {
                left = Some("the notification rules of a bucket cannot be read".to_owned());
                stuck.insert(event.bucket);
                continue;
            };
            for (target, notification) in notifications {
                if core.partitions.events.is_full(group, &target) {
                    if core.options.drops_events {
                        count(&core.counters.events_dropped, 1);
                        continue;
                    }
                    // The queue is full, so new events of this bucket are rejected. An event that is already
                    // committed still gets its notification.
                    core.partitions.events.refuse_for(group, event.bucket, event.rules, &target);
                }
                let notification =
                    Notification::encode(Notification::hash(event.bucket, &event.details.key), &notification);
                // The notification gets a new number instead of the event's number, because later events may
                // have overtaken this event and are already being sent.
                let number = core.partitions.events.next_change(group, lead.term);
                batch.put(rows::notification(&target, number), notification);
                *notified.entry(target).or_default() += 1;
            }
            if let Some(feed) = event.feed {
                let number = core.partitions.events.next_change(group, lead.term);
                batch.put(rows::feed_entry((event.bucket, feed), number), record.slice(HEAD_BYTES..));
            }
            batch.delete(row);
            routed += 1;
        }
        if routed > 0 {
            core.propose(group, lead.term, batch).await?;
            core.partitions.events.removed(group, &EventWork::Route, routed);
            if left.is_none()
                && let Bound::Excluded(last) = &start
            {
                core.partitions.events.note_removed_until(group, lead.term, &EventWork::Route, last.clone());
            }
            for (target, added) in notified {
                core.partitions.events.added(group, &EventWork::Notify(target), added, core.env.now());
            }
        }
        core.env.yield_if_needed().await;
    }
}

/// Waits until all events of a bucket have been turned into notifications. Fails with `Unavailable` after a
/// timeout.
pub(super) async fn wait_until_routed(
    core: &Core,
    lead: &Lead,
    group: GroupId,
    bucket: BucketId,
) -> Result<(), Refusal> {
    let deadline = core.env.now().after(times::LAST_EVENTS_TIMEOUT);
    while has_events(core, lead, group, bucket).await? {
        if core.env.now() >= deadline {
            let why = "notifications for the bucket's last events have not been delivered yet; to discard them, \
             remove the bucket's notification and replication rules";
            return Err(ObjectError::Unavailable(why.into()).into());
        }
        core.env.sleep(times::EVENTS_GATHER_TIME).await;
    }
    Ok(())
}

async fn has_events(core: &Core, lead: &Lead, group: GroupId, bucket: BucketId) -> Result<bool, Refusal> {
    let Range { start, end } = rows::all_events();
    let mut scan = lead.view.scan(Bound::Included(start), Bound::Excluded(end));
    while let Some((_, event)) = next_row(core, group, &mut scan).await? {
        if event.starts_with(bucket.as_bytes()) {
            return Ok(true);
        }
        core.env.yield_if_needed().await;
    }
    Ok(false)
}

/// A queued notification.
pub(super) struct Notification {
    row: Bytes,
    /// The hash of the bucket and the object key. It is equal for all notifications about one key.
    key: u64,
    /// Whether sending the notification can take long: see [`EventHandler::is_large`]. Also set for a
    /// notification that waits behind a large notification of the same key.
    is_large: bool,
    /// Whether [`is_held_up`] was true for this notification when it was read from the queue.
    is_retry: bool,
    content: Bytes,
}

impl Notification {
    pub(super) fn hash(bucket: BucketId, key: &str) -> u64 {
        xxh3_64(&[bucket.as_bytes(), key.as_bytes()].concat())
    }

    pub(super) fn encode(key: u64, content: &[u8]) -> Bytes {
        [&key.to_le_bytes(), content].concat().into()
    }

    fn decode((row, mut record): (Bytes, Bytes), target: &str, handler: &dyn EventHandler) -> Notification {
        let key = record.try_get_u64_le().unwrap_or_default();
        let is_large = handler.is_large(target, &record);
        Notification { row, key, is_large, is_retry: is_held_up(handler, target, &record), content: record }
    }
}

/// Whether a notification waits for a reason that other notifications of its target need not share.
fn is_held_up(handler: &dyn EventHandler, target: &str, notification: &[u8]) -> bool {
    handler.is_refused(target, notification) || handler.is_paused(target, notification)
}

/// Tracks which notifications a target has rejected, and when to retry them.
#[derive(Default)]
struct Refusals {
    /// The keys whose next notification was rejected, each with the end and the length of its current pause.
    keys: BTreeMap<u64, (Instant, Duration)>,
    /// The backoff for a target that seems to reject everything. Nothing is sent to the target during a
    /// pause.
    of_target: Backoff,
    turns: RefusedTurns,
}

impl Refusals {
    /// Records a rejection, and returns when its key may be retried. A first rejection for a reason that is
    /// specific to its key pauses only that key. It counts towards neither `of_target` nor `turns.backoff`,
    /// because many such rejections could otherwise block all retries.
    fn add(&mut self, refused: &Notification, is_about_key: bool, now: Instant) -> Instant {
        if refused.is_retry {
            self.turns.backoff.add_refusal(now);
        } else if !is_about_key {
            self.of_target.add_refusal(now);
        }
        let (until, pause) = self.keys.entry(refused.key).or_default();
        *pause = longer_pause(*pause, times::EVENTS_RETRY_MAX);
        *until = now.after(*pause);
        *until
    }

    fn remove(&mut self, accepted: &Notification) {
        self.keys.remove(&accepted.key);
        self.of_target = Backoff::default();
        if accepted.is_retry {
            self.turns.backoff = Backoff::default();
        }
    }

    fn pauses_until(&self, key: u64, now: Instant) -> Option<Instant> {
        self.keys.get(&key).map(|(until, _)| *until).filter(|until| *until > now)
    }
}

/// The state of the delivery to one target. The queue is read repeatedly from its first notification to its
/// last, so that no key starves.
struct Delivery<'a> {
    core: &'a Rc<Core>,
    group: GroupId,
    lead: &'a Lead,
    target: &'a str,
    handler: &'a dyn EventHandler,
    work: EventWork,
    /// The position at which reading the queue continues.
    next: Bound<Bytes>,
    /// The last row of the queue when the current pass began.
    reads_until: Bytes,
    /// How many notifications had been added when the end of the queue was reached. `None` if there are more
    /// rows to read.
    read_at: Option<usize>,
    /// Notifications that have been read into memory. They are sent in this order, except that a notification
    /// may have to wait for others.
    waiting: VecDeque<Notification>,
    /// The keys that have a notification in flight, each with whether that notification is large.
    busy: BTreeMap<u64, bool>,
    /// The keys that were skipped in the current pass over the queue.
    left: BTreeSet<u64>,
    /// When the first of the skipped keys is due to be read again.
    next_turn: Instant,
    /// When to reread the large notifications that were skipped because they did not fit in memory. They are
    /// reread only once a large notification can be sent, because a backlog may last for days.
    next_large_turn: Option<Instant>,
    refusals: Refusals,
    /// The rows of notifications that are being sent, or that were accepted and are not deleted yet.
    sent_rows: BTreeSet<Bytes>,
    /// The rows of accepted notifications whose deletion has not been committed yet.
    accepted: Vec<Bytes>,
    recorded: Instant,
}

impl<'a> Delivery<'a> {
    fn new(
        core: &'a Rc<Core>,
        group: GroupId,
        lead: &'a Lead,
        target: &'a str,
        handler: &'a dyn EventHandler,
    ) -> Delivery<'a> {
        let mut delivery = Delivery {
            core,
            group,
            lead,
            target,
            handler,
            work: EventWork::Notify(target.to_owned()),
            next: Bound::Unbounded,
            reads_until: Bytes::new(),
            read_at: None,
            waiting: VecDeque::new(),
            busy: BTreeMap::new(),
            left: BTreeSet::new(),
            next_turn: Instant::default(),
            next_large_turn: None,
            refusals: Refusals::default(),
            sent_rows: BTreeSet::new(),
            accepted: Vec::new(),
            recorded: core.env.now(),
        };
        delivery.begin_reading();
        delivery
    }

    fn begin_reading(&mut self) {
        let last = self.core.partitions.events.last_change(self.group, self.lead.term);
        self.next = start_of(self.core, self.group, self.lead.term, &self.work);
        self.reads_until = rows::notification(self.target, last);
        self.refusals.turns.begin_reading(&self.reads_until);
        self.waiting.clear();
        self.left.clear();
        self.next_turn = Instant(u64::MAX);
        self.next_large_turn = None;
    }

    fn may_send(&self, is_large: bool) -> bool {
        let of_queue = self.busy.values().filter(|of_key| **of_key == is_large).count();
        self.core.partitions.events.may_send(self.target, is_large, of_queue)
    }

    /// Whether the limits and the target's backoff allow sending another notification now.
    fn takes_more(&self) -> bool {
        !self.refusals.of_target.pauses(self.core.env.now())
            && self.may_send(false)
            && self.accepted.len() < self.core.limits.waiting_notifications_max
    }

    fn is_free(&self, next: &Notification, may_send_large: bool) -> bool {
        (may_send_large || !next.is_large) && !self.busy.contains_key(&next.key)
    }

    /// Takes the next notification that can be sent, and marks its key as busy.
    fn take(&mut self) -> Option<Notification> {
        let may_send_large = self.may_send(true);
        let free = self.waiting.iter().position(|next| self.is_free(next, may_send_large))?;
        let free = self.waiting.remove(free)?;
        self.busy.insert(free.key, free.is_large);
        self.sent_rows.insert(free.row.clone());
        Some(free)
    }

    /// Whether it is time to reread the skipped notifications. Called only while no notification in memory
    /// can be sent.
    fn is_next_turn(&self) -> bool {
        let now = self.core.env.now();
        now >= self.next_turn || self.next_large_turn.is_some_and(|turn| now >= turn) && self.may_send(true)
    }

    /// Reads more notifications from the queue, because none in memory can be sent. Returns false if there is
    /// nothing more to read.
    async fn read(&mut self) -> Result<bool, Refusal> {
        let Delivery { core, group, lead, target, handler, .. } = *self;
        let added = core.partitions.events.added_meanwhile(group, &self.work);
        let is_at_end = self.read_at == Some(added);
        let has_read_all =
            is_at_end || matches!(&self.next, Bound::Excluded(last) if *last >= self.reads_until);
        if has_read_all && self.is_next_turn() {
            self.begin_reading();
        } else if is_at_end {
            return Ok(false);
        }
        let end = rows::notifications(target).end;
        let found = read_rows(core, lead, group, self.next.clone(), &end, ROWS_AT_ONCE).await?;
        self.read_at = (found.len() < ROWS_AT_ONCE).then_some(added);
        if let Some((last, _)) = found.last() {
            self.next = Bound::Excluded(last.clone());
        }
        let now = core.env.now();
        let may_send_large = self.may_send(true);
        for found in found {
            let mut notification = Notification::decode(found, target, handler);
            let key = notification.key;
            // A notification must not be sent twice, or overtake a skipped notification of the same key.
            if self.sent_rows.contains(&notification.row) || self.left.contains(&key) {
                continue;
            }
            // A notification behind a large notification of the same key is treated as large too, so that it
            // cannot overtake.
            notification.is_large = notification.is_large
                || self.waiting.iter().any(|before| before.is_large && before.key == key);
            // Once a large notification has been skipped, later large notifications are not buffered either.
            // Otherwise they would keep filling the free space in memory, and the skipped notification might
            // never be sent.
            let lacks_room = self.waiting.len() >= self.core.limits.waiting_notifications_max
                || notification.is_large && self.next_large_turn.is_some();
            let soon = now.after(times::EVENTS_RETRY_MIN);
            let pause_ends = self.refusals.pauses_until(key, now).map(|until| until.max(soon));
            if notification.is_retry
                && (pause_ends.is_some() || !self.refusals.turns.take(&notification.row, now))
            {
                self.pass_over_refused(key, pause_ends.unwrap_or(soon));
            } else if let Some(until) = pause_ends {
                self.pass_over(key, until);
            } else if !lacks_room || self.is_free(&notification, may_send_large) {
                self.waiting.push_back(notification);
            } else if notification.is_large {
                self.left.insert(key);
                self.next_large_turn.get_or_insert(now.after(times::EVENTS_READ_AGAIN_PAUSE));
            } else {
                self.pass_over(key, now.after(times::EVENTS_READ_AGAIN_PAUSE));
            }
        }
        core.env.yield_if_needed().await;
        Ok(true)
    }

    fn pass_over(&mut self, key: u64, until: Instant) {
        self.left.insert(key);
        self.next_turn = self.next_turn.min(until);
    }

    /// Skips a key that the target rejects for a reason specific to that key. The key triggers no new pass
    /// over the queue while retries are paused.
    fn pass_over_refused(&mut self, key: u64, until: Instant) {
        self.pass_over(key, until.max(self.refusals.turns.backoff.until()));
    }

    /// Whether the queue is fully delivered, provided that no notification is in flight.
    fn is_done(&self) -> bool {
        self.read_at.is_some() && self.waiting.is_empty() && self.left.is_empty() && self.accepted.is_empty()
    }

    fn note_accepted(&mut self, sent: Notification) {
        self.busy.remove(&sent.key);
        self.refusals.remove(&sent);
        self.accepted.push(sent.row);
    }

    fn note_refused(&mut self, refused: &Notification, why: &str) {
        let Delivery { core, group, target, .. } = *self;
        let key = refused.key;
        if core.partitions.events.may_report(target, core.env.now()) {
            tracing::warn!(target, why, "a target does not accept an event or an object: it is tried again");
        }
        core.partitions.events.note_reason(group, &self.work, why);
        self.busy.remove(&key);
        self.sent_rows.remove(&refused.row);
        self.waiting.retain(|next| next.key != key);
        let is_about_key = is_held_up(self.handler, target, &refused.content);
        let until = self.refusals.add(refused, is_about_key, core.env.now());
        if is_about_key { self.pass_over_refused(key, until) } else { self.pass_over(key, until) }
    }

    /// Sets aside a notification that the target cannot store, so that the later notifications of its key are
    /// sent. If that is not possible now, the notification stays in the queue and is retried.
    async fn set_aside(&mut self, unfit: Notification, why: &str) -> Result<(), Refusal> {
        let Delivery { core, group, lead, target, handler, .. } = *self;
        let record = Notification::encode(unfit.key, &unfit.content);
        if set_aside_events::add(core, group, lead.term, target, (unfit.row.clone(), record)).await? {
            let key = handler.object_key(target, &unfit.content);
            tracing::warn!(target, key, why, "a target cannot store an event: it is set aside");
            self.busy.remove(&unfit.key);
            self.sent_rows.remove(&unfit.row);
            self.refusals.remove(&unfit);
        } else {
            self.note_refused(&unfit, why);
        }
        Ok(())
    }

    /// Deletes the rows of accepted notifications. The deletions are batched while other notifications are in
    /// flight (`is_under_way`), and immediate otherwise.
    async fn record(&mut self, is_under_way: bool) -> Result<(), Refusal> {
        let Delivery { core, group, lead, .. } = *self;
        let is_due = self.accepted.len() >= ROWS_AT_ONCE
            || core.env.now().since(self.recorded) >= times::EVENTS_RECORD_INTERVAL
            || !is_under_way;
        if self.accepted.is_empty() || !is_due {
            return Ok(());
        }
        self.recorded = core.env.now();
        let mut batch = WriteBatch::new();
        self.accepted.iter().for_each(|row| batch.delete(row.clone()));
        match core.propose(group, lead.term, batch).await {
            // The rows stay in `accepted`, so a later call retries their deletion.
            Err(Refusal::Overloaded) => return Ok(()),
            done => done?,
        };
        core.partitions.events.removed(group, &self.work, self.accepted.len());
        count(&core.counters.events_delivered, self.accepted.len() as u64);
        for row in self.accepted.drain(..) {
            self.sent_rows.remove(&row);
        }
        Ok(())
    }
}

/// Sends the notifications for a target until none is left, in order within each key. A notification that is
/// rejected or slow delays only its own key.
async fn notify(
    core: &Rc<Core>,
    group: GroupId,
    target: &str,
    handler: &dyn EventHandler,
) -> Result<Passed, Refusal> {
    let lead = core.lead(group)?;
    let of_lead = core.clone();
    let term = lead.term;
    let confirm_lead: &ConfirmLead = &move || {
        let core = of_lead.clone();
        async move { core.confirm_leader(group, term).await.is_ok() }.boxed_local()
    };
    let send = |notification: Notification| {
        let sending = core.partitions.events.begin_sending(target, notification.is_large);
        async move {
            let _sending = sending;
            let sent = handler.notify(target, &notification.content, confirm_lead).await;
            (notification, sent)
        }
    };
    let mut under_way = InFlight::new();
    let mut delivery = Delivery::new(core, group, &lead, target, handler);
    loop {
        // Stop if the term has changed, because another leader may already have sent later notifications.
        if core.leader_term(group) != Some(term) {
            return Err(Refusal::NotLeader);
        }
        // The results of sends are not handled while the loop below reads the queue, so the loop has a deadline.
        let next_look = core.env.now().after(times::EVENTS_LOOK_INTERVAL);
        while delivery.takes_more() && (under_way.is_empty() || core.env.now() < next_look) {
            if let Some(next) = delivery.take() {
                under_way.push(send(next));
            } else if !under_way.beside(delivery.read()).await? {
                break;
            }
        }
        if under_way.is_empty() {
            if delivery.is_done() {
                if let Bound::Excluded(last) = &delivery.next {
                    core.partitions.events.note_removed_until(group, term, &delivery.work, last.clone());
                }
                return Ok(Passed::All);
            }
            core.env.sleep(times::EVENTS_LOOK_INTERVAL).await;
        }
        // The wait has a timeout because new notifications may arrive in the meantime, and they need not wait
        // for a large object.
        match core.env.timeout(times::EVENTS_LOOK_INTERVAL, under_way.next()).await.flatten() {
            Some((sent, Ok(None))) => delivery.note_accepted(sent),
            Some((begun, Ok(Some(rest)))) => {
                let mut batch = WriteBatch::new();
                batch.put(begun.row.clone(), Notification::encode(begun.key, &rest));
                match under_way.beside(core.propose(group, term, batch)).await {
                    // Saving the progress is optional: without it, the transfer only restarts from an earlier
                    // point after a crash.
                    Ok(_) | Err(Refusal::Overloaded) => {}
                    Err(refusal) => return Err(refusal),
                }
                under_way.push(send(Notification { content: rest, ..begun }));
            }
            Some((refused, Err(Undelivered::ForNow(why)))) => delivery.note_refused(&refused, &why),
            Some((unfit, Err(Undelivered::ForGood(why)))) => {
                under_way.beside(delivery.set_aside(unfit, &why)).await?;
            }
            None => {}
        }
        let is_under_way = !under_way.is_empty();
        under_way.beside(delivery.record(is_under_way)).await?;
    }
}

/// Counts the events and notifications that earlier leaders have left.
pub(crate) async fn count_events(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    if core.partitions.events.is_counted(group, lead.term) {
        return Ok(());
    }
    let max = core.partitions.events.waiting_max();
    let events = count_rows(core, &lead, group, rows::all_events(), max).await?;
    let mut notifications = BTreeMap::new();
    let Range { mut start, end } = rows::all_notifications();
    while let Some((row, _)) = read_rows(core, &lead, group, Bound::Included(start), &end, 1).await?.first()
        && let Some(target) = rows::parse_notification(row)
    {
        let of_target = rows::notifications(target);
        start = of_target.end.clone();
        notifications.insert(target.to_owned(), count_rows(core, &lead, group, of_target, max).await?);
    }
    core.partitions.events.found(group, lead.term, events, notifications, core.env.now());
    Ok(())
}

/// Returns the backlog of each target in the partitions that this core leads, and among the events of its
/// reads. The entry with an empty name counts the events whose targets are not known yet.
pub(crate) async fn waiting_events(core: &Core) -> BTreeMap<String, WaitingEvents> {
    let leads = |group, term| core.leader_term(group) == Some(term);
    let mut of_targets = BTreeMap::from([(String::new(), WaitingEvents::default())]);
    let deadline = core.env.now().after(times::DISK_QUESTION_TIMEOUT);
    for (group, work, mut waiting) in core.partitions.events.waiting(leads) {
        if waiting.count > 0 {
            let age = age_of_first(core, group, &work);
            waiting.oldest_ms = core.env.timeout(deadline.since(core.env.now()), age).await.flatten();
        }
        let target = match work {
            EventWork::Route => String::new(),
            EventWork::Notify(target) => target,
        };
        of_targets.entry(target).or_default().add(waiting);
    }
    for (target, waiting) in core.read_events.held_up(core.env.now()) {
        of_targets.entry(target).or_default().add(waiting);
    }
    of_targets
}

/// Adds the backlog of each replication target to `report`, for the partitions that this core leads.
pub(crate) async fn add_waiting_copies(core: &Core, report: &mut ReplicationReport) {
    let Some(handler) = core.hooks.event_handler.borrow().clone() else { return };
    let mut queues = core.partitions.events.waiting(|group, term| core.leader_term(group) == Some(term));
    queues.retain(|(_, _, waiting)| waiting.count > 0);
    let rows_max = REPORTED_ROWS_MAX.div_ceil(queues.len().max(1));
    let deadline = core.env.now().after(times::DISK_QUESTION_TIMEOUT);
    for (group, work, waiting) in queues {
        let EventWork::Notify(queue) = &work else { continue };
        let Some(target) = queue.strip_prefix(REPLICATION_QUEUE) else { continue };
        let Ok(lead) = core.lead(group) else { continue };
        let end = rows::notifications(queue).end;
        let read = read_rows(core, &lead, group, start_of(core, group, lead.term, &work), &end, rows_max);
        let Some(Ok(found)) = core.env.timeout(deadline.since(core.env.now()), read).await else { continue };
        let sampled = found.len() as u64;
        let total = if found.len() < rows_max { sampled } else { waiting.count.max(sampled) };
        for (number, (_, record)) in (0..).zip(found) {
            let content = record.get(size_of::<u64>()..).unwrap_or_default();
            if let Some((bucket, bytes)) = handler.bucket_and_size(content) {
                // Each sampled row represents an equal share of the whole queue.
                let count = total / sampled + u64::from(number < total % sampled);
                let amount = Amount { count, bytes: count * bytes };
                let figures = report.target_mut(bucket, target);
                figures.waiting.add(amount);
                if handler.is_refused(queue, content) {
                    figures.failed.add(amount);
                    figures.failed_last_hour.add(amount);
                    figures.failed_last_minute.add(amount);
                }
            }
            core.env.yield_if_needed().await;
        }
    }
}

/// How long the first row of a queue has been waiting, in milliseconds.
async fn age_of_first(core: &Core, group: GroupId, work: &EventWork) -> Option<u64> {
    let unix_ms = time_of_first(core, group, work).await.ok()??;
    Some(core.wall_unix_ms().saturating_sub(unix_ms))
}

/// When the first row of a queue was written, in Unix milliseconds; `None` if the queue is empty.
async fn time_of_first(core: &Core, group: GroupId, work: &EventWork) -> Result<Option<u64>, Refusal> {
    let lead = core.lead(group)?;
    let Range { start, end } = match work {
        EventWork::Route => rows::all_events(),
        EventWork::Notify(target) => rows::notifications(target),
    };
    let found = read_rows(core, &lead, group, Bound::Included(start), &end, 1).await?;
    let Some((row, record)) = found.into_iter().next() else { return Ok(None) };
    let unix_ms = match work {
        EventWork::Route => decode(&row, &record).map(|event| event.details.unix_ms),
        EventWork::Notify(target) => {
            let handler = core.hooks.event_handler.borrow().clone();
            handler.and_then(|handler| {
                handler.time_of(target, &Notification::decode((row, record), target, &*handler).content)
            })
        }
    };
    let unknown = || ObjectError::Internal("this version cannot read the time of an event".into());
    Ok(Some(unix_ms.ok_or_else(unknown)?))
}

/// Whether a version that was written at `unix_ms` may still be waiting for replication to a target. Changes
/// are queued in the order of their writes, so if only later changes are waiting, the version has been copied
/// or abandoned. The clocks of nodes are assumed to differ by less than a day.
pub(super) async fn may_wait_for_copy(core: &Core, group: GroupId, target: &str, unix_ms: u64) -> bool {
    let is_later = |first: Option<u64>| first.is_none_or(|first| first > unix_ms + core.options.day_ms);
    // The two queues are checked in the order in which a change passes through them, so that a change that
    // moves on in between is not missed.
    for work in [EventWork::Route, EventWork::Notify(format!("{REPLICATION_QUEUE}{target}"))] {
        if !time_of_first(core, group, &work).await.is_ok_and(is_later) {
            return true;
        }
    }
    false
}

/// Removes old entries of change feeds.
async fn trim_feeds(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let age_ms = FEED_DAYS * core.options.day_ms + core.options.day_ms / FEED_MARGIN;
    // The plain wall clock is not used: if it jumped ahead, entries would be deleted early and nobody would
    // notice. `now` is at least `least_unix_ms`, because a lock clock that is ahead also makes the timestamps
    // of the entries run ahead.
    let now = lock_clock::expiry_unix_ms(core, &lead, group).await?;
    let now = now.max(lock_clock::least_unix_ms(core, &lead, group).await?);
    let oldest_unix_ms = now.saturating_sub(age_ms);
    let is_old = |record: &[u8]| {
        serde_json::from_slice::<EventDetails>(record).is_ok_and(|change| change.unix_ms < oldest_unix_ms)
    };
    let Range { start, end } = rows::all_feed_entries();
    let mut start = Bound::Included(start);
    loop {
        let found = read_rows(core, &lead, group, start, &end, ROWS_AT_ONCE).await?;
        let Some(bucket) = found.first().and_then(|(row, _)| rows::parse_bucket(row)) else { return Ok(()) };
        let mut batch = WriteBatch::new();
        let of_bucket: Vec<_> =
            found.iter().filter(|(row, _)| rows::parse_bucket(row) == Some(bucket)).collect();
        // All entries before an old entry count as old too, whatever their timestamps are.
        let old = of_bucket.iter().rposition(|(_, record)| is_old(record)).map_or(0, |last| last + 1);
        of_bucket[..old].iter().for_each(|(row, _)| batch.delete(row.clone()));
        start = match batch.len() {
            // The bucket may have more old entries, so continue after the last deleted row. A scan from the
            // bucket's first row would have to skip the tombstones of all earlier pages.
            ROWS_AT_ONCE => Bound::Excluded(of_bucket[old - 1].0.clone()),
            _ => Bound::Included(rows::after_feed_entries(bucket)),
        };
        if !batch.is_empty() {
            core.propose(group, lead.term, batch).await?;
        }
        core.env.yield_if_needed().await;
    }
}

/// Returns the entries of a change feed that follow the number `after`, and the number to continue from. If
/// `after` is `None`, returns only the number of the feed's current end.
pub(super) async fn read_feed(
    core: &Rc<Core>,
    group: GroupId,
    feed: (BucketId, u64),
    after: Option<u128>,
    max: usize,
    from: &ReadFrom,
) -> Result<FeedPart, Refusal> {
    let Some(after) = after else {
        let lead = core.lead(group)?;
        let last = core.partitions.events.last_change(group, lead.term);
        core.confirm_leader(group, lead.term).await?;
        return Ok(FeedPart { changes: Vec::new(), last, has_more: false });
    };
    let view = core.read_view(group, from).await?;
    let start = Bound::Excluded(rows::feed_entry(feed, after));
    let mut scan = view.scan(start, Bound::Included(rows::feed_entry(feed, u128::MAX)));
    let mut changes = Vec::new();
    let mut bytes = 0;
    let mut last = after;
    while let Some((row, record)) = next_row(core, group, &mut scan).await? {
        if changes.len() == max || bytes >= FEED_PAGE_BYTES {
            return Ok(FeedPart { changes, last, has_more: true });
        }
        let damaged = || ObjectError::Internal("an entry of a change feed is damaged".into());
        last = rows::parse_feed_entry(&row).ok_or_else(damaged)?;
        bytes += record.len();
        changes.push(record);
        core.env.yield_if_needed().await;
    }
    Ok(FeedPart { changes, last, has_more: false })
}
