//! Tests of events on one simulated node that crashes at arbitrary writes.
//!
//! What must hold:
//! - The target gets a notification for each write, although it refuses many attempts.
//! - The notifications of a key arrive in the order of its writes.
//! - Replaying the change feed gives the same result as the listing.

use crate::model::{self, BUCKET, Content, Layout, keep_versions, put, put_into};
use buckets_engine::api::{
    ConfirmLead, Deletion, Event, EventDetails, EventHandler, EventKind, ListEntry, ListRequest,
    ListUploadsRequest, Notifications, ObjectError, Requester, SettingsChange, Undelivered, Versioning,
    WriteCondition,
};
use buckets_engine::format::DiskSizes;
use buckets_engine::lifecycle::{Expiration, Lifecycle, LifecycleRule, NoncurrentExpiration};
use buckets_engine::node::NodeOptions;
use buckets_engine::object::store::Store;
use buckets_engine::report::WaitingEvents;
use buckets_env::sim::{SimRng, sweep};
use buckets_env::{Env, Instant};
use buckets_ring::coding::Coding;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{LocalBoxFuture, join_all, pending, ready};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const KEYS: usize = 4;

fn layout() -> Layout {
    Layout { cores: 2, coding: Coding::new(1, 1).unwrap(), partitions: 2 }
}

/// The notifications that the target has accepted for each key, in order of arrival: event number, kind and
/// size.
type Accepted = Rc<RefCell<BTreeMap<String, Vec<(u128, EventKind, u64)>>>>;

struct Targets {
    accepted: Accepted,
    random: RefCell<SimRng>,
}

impl EventHandler for Targets {
    fn route<'a>(&'a self, event: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>> {
        let text = serde_json::to_vec(&(event.number.to_string(), &event.details)).unwrap();
        // Notifications for the target `away` are never accepted.
        let notifications = ["target", "away"].map(|name| (name.to_owned(), Bytes::from(text.clone())));
        let is_known = !self.random.borrow_mut().one_in(8);
        ready(is_known.then(|| notifications.into())).boxed_local()
    }

    fn notify<'a>(
        &'a self,
        target: &'a str,
        notification: &'a [u8],
        _: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>> {
        let accepts = target == "target" && !self.random.borrow_mut().one_in(4);
        if accepts {
            let (number, details): (String, EventDetails) = serde_json::from_slice(notification).unwrap();
            let mut accepted = self.accepted.borrow_mut();
            let of_key = accepted.entry(details.key).or_default();
            of_key.push((number.parse().unwrap(), details.kind, details.size));
        }
        ready(accepts.then_some(None).ok_or_else(|| Undelivered::ForNow("it refuses".to_owned())))
            .boxed_local()
    }
}

/// A single target, which accepts every notification unless `is_away` is set.
#[derive(Default)]
pub(crate) struct Target {
    is_away: Cell<bool>,
    /// Whether the rules cannot be read, so that events wait.
    is_unknown: Cell<bool>,
    accepted: Cell<u64>,
}

impl EventHandler for Target {
    fn route<'a>(&'a self, event: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>> {
        let notifications = vec![("target".to_owned(), Bytes::from(event.details.unix_ms.to_string()))];
        ready((!self.is_unknown.get()).then_some(notifications)).boxed_local()
    }

    fn notify<'a>(
        &'a self,
        _: &'a str,
        _: &'a [u8],
        _: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>> {
        let answer =
            if self.is_away.get() { Err(Undelivered::ForNow("it is away".to_owned())) } else { Ok(None) };
        self.accepted.set(self.accepted.get() + u64::from(answer.is_ok()));
        ready(answer).boxed_local()
    }

    fn time_of(&self, _: &str, notification: &[u8]) -> Option<u64> {
        std::str::from_utf8(notification).ok()?.parse().ok()
    }
}

/// A single slow target. It always refuses notifications for keys that start with `bad`, and refuses the
/// first attempt for the key `once`.
struct SlowTarget {
    env: Env,
    accepted: RefCell<BTreeMap<String, Instant>>,
    has_refused: Cell<bool>,
}

impl SlowTarget {
    fn new(env: &Env) -> Rc<SlowTarget> {
        Rc::new(SlowTarget { env: env.clone(), accepted: RefCell::default(), has_refused: Cell::default() })
    }
}

impl EventHandler for SlowTarget {
    fn route<'a>(&'a self, event: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>> {
        let key = Bytes::from(event.details.key.clone());
        ready(Some(vec![("target".to_owned(), key)])).boxed_local()
    }

    fn notify<'a>(
        &'a self,
        _: &'a str,
        key: &'a [u8],
        _: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>> {
        async move {
            let key = String::from_utf8_lossy(key).into_owned();
            self.env.sleep(Duration::from_millis(if key == "large" { 60_000 } else { 100 })).await;
            if key.starts_with("bad") || (key == "once" && !self.has_refused.replace(true)) {
                Err(Undelivered::ForNow("it refuses".to_owned()))
            } else {
                self.accepted.borrow_mut().insert(key, self.env.now());
                Ok(None)
            }
        }
        .boxed_local()
    }
}

/// Runs a test on a node with one partition, which does not crash.
fn on_one_partition(test: impl AsyncFnOnce(Store)) {
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let (_simulation, node) = model::new_node(1, layout);
    model::start(&node, layout).run(0, test);
}

#[test]
fn a_notification_that_waits_holds_up_only_its_own_key() {
    const OTHERS: usize = 400;
    on_one_partition(async |store| {
        let target = SlowTarget::new(store.env());
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        let write = async |key: &str| {
            put(&store, key, Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        };
        let began = store.env().now();
        write("bad").await;
        write("large").await;
        for number in 0..OTHERS {
            write(&format!("k{number}")).await;
        }
        store.env().sleep(Duration::from_secs(20)).await;
        write("late").await;
        write("once").await;
        store.env().sleep(Duration::from_secs(3)).await;
        for key in ["late", "once"] {
            assert!(target.accepted.borrow_mut().remove(key).is_some(), "{key} waits for the large object");
        }
        store.env().sleep(Duration::from_secs(50)).await;
        let accepted = target.accepted.borrow();
        assert_eq!(accepted.len(), OTHERS + 1);
        let last = accepted.iter().filter(|(key, _)| *key != "large").map(|(_, at)| at.since(began)).max();
        // Sent sequentially, the notifications would take 40 seconds.
        assert!(last.unwrap() < Duration::from_secs(8), "{last:?}");
    });
}

#[test]
fn many_notifications_that_are_always_refused_do_not_stop_the_others() {
    const REFUSED: usize = 300;
    on_one_partition(async |store| {
        let target = SlowTarget::new(store.env());
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        let write = async |key: &str| {
            put(&store, key, Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        };
        for number in 0..REFUSED {
            write(&format!("bad{number}")).await;
        }
        write("good").await;
        store.env().sleep(Duration::from_secs(60)).await;
        assert!(target.accepted.borrow_mut().remove("good").is_some());
        for number in 0..10 {
            write(&format!("later{number}")).await;
        }
        store.env().sleep(Duration::from_secs(60)).await;
        assert_eq!(target.accepted.borrow().len(), 10);
    });
}

/// Two targets: one takes a second for each notification, and the other never responds.
struct HangingTarget {
    env: Env,
    accepted: Cell<u64>,
}

impl EventHandler for HangingTarget {
    fn route<'a>(&'a self, _: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>> {
        let notifications = ["hanging", "target"].map(|name| (name.to_owned(), Bytes::new()));
        ready(Some(notifications.into())).boxed_local()
    }

    fn notify<'a>(
        &'a self,
        target: &'a str,
        _: &'a [u8],
        _: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>> {
        async move {
            if target == "hanging" {
                pending::<()>().await;
            }
            self.env.sleep(Duration::from_secs(1)).await;
            self.accepted.set(self.accepted.get() + 1);
            Ok(None)
        }
        .boxed_local()
    }
}

#[test]
fn a_target_that_never_answers_holds_up_no_other() {
    const WRITES: u64 = 400;
    // With 8 partitions, the limit per core and target prevents the core from sending from all of them at
    // once.
    let layout = Layout { cores: 1, partitions: 8, ..layout() };
    let (_simulation, node) = model::new_node(1, layout);
    model::start(&node, layout).run(0, async |store| {
        let target = Rc::new(HangingTarget { env: store.env().clone(), accepted: Cell::default() });
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        for seed in 0..WRITES {
            let content = Content { seed, len: 1 };
            put(&store, &format!("k{seed}"), content, WriteCondition::Always).await.unwrap();
        }
        store.env().sleep(Duration::from_secs(20)).await;
        assert_eq!(target.accepted.get(), WRITES);
    });
}

/// A target whose rules for the key `k` cannot be read while `is_stuck` is set. Notifications for objects of
/// 9 bytes count as large, and take a minute.
struct StuckTarget {
    env: Env,
    is_stuck: Cell<bool>,
    accepted: RefCell<Vec<u64>>,
    /// How often a notification was read from the queue.
    reads: Cell<usize>,
}

impl EventHandler for StuckTarget {
    fn route<'a>(&'a self, event: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>> {
        let size = Bytes::copy_from_slice(&event.details.size.to_le_bytes());
        let is_known = event.details.key != "k" || !self.is_stuck.get();
        ready(is_known.then(|| vec![("target".to_owned(), size)])).boxed_local()
    }

    fn notify<'a>(
        &'a self,
        _: &'a str,
        size: &'a [u8],
        _: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>> {
        async move {
            let size = u64::from_le_bytes(size.try_into().unwrap());
            self.env.sleep(Duration::from_secs(if size == 9 { 60 } else { 0 })).await;
            self.accepted.borrow_mut().push(size);
            Ok(None)
        }
        .boxed_local()
    }

    fn is_large(&self, _: &str, size: &[u8]) -> bool {
        self.reads.set(self.reads.get() + 1);
        size == 9_u64.to_le_bytes()
    }
}

#[test]
fn events_that_were_routed_late_keep_the_order_of_their_key() {
    on_one_partition(async |store| {
        let env = store.env().clone();
        let is_stuck = Cell::new(true);
        let target =
            Rc::new(StuckTarget { env, is_stuck, accepted: RefCell::default(), reads: Cell::new(0) });
        store.handle_events(target.clone());
        for bucket in [BUCKET, "other"] {
            store.create_bucket(bucket, "").await.unwrap();
            notify_of(&store, bucket, false).await;
        }
        let write = async |bucket: &str, key: &str, len: u64| {
            put_into(&store, bucket, key, Content { seed: 1, len }, WriteCondition::Always).await.unwrap();
        };
        write(BUCKET, "k", 1).await;
        write("other", "large", 9).await;
        store.env().sleep(Duration::from_millis(500)).await;
        write(BUCKET, "k", 2).await;
        target.is_stuck.set(false);
        store.env().sleep(Duration::from_secs(10)).await;
        assert_eq!(*target.accepted.borrow(), [1, 2]);
    });
}

#[test]
fn large_objects_hold_up_only_what_follows_for_their_keys() {
    // More large notifications than may wait in memory.
    const LARGE: usize = 110;
    on_one_partition(async |store| {
        let env = store.env().clone();
        let is_stuck = Cell::new(false);
        let target =
            Rc::new(StuckTarget { env, is_stuck, accepted: RefCell::default(), reads: Cell::new(0) });
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        let write = async |key: &str, len: u64| {
            put(&store, key, Content { seed: 1, len }, WriteCondition::Always).await.unwrap();
        };
        for number in 1..=LARGE {
            write(&format!("large{number}"), 9).await;
        }
        write(&format!("large{LARGE}"), 2).await;
        write("small", 1).await;
        store.env().sleep(Duration::from_secs(30)).await;
        assert_eq!(*target.accepted.borrow(), [1]);
        store.env().sleep(Duration::from_secs(1800)).await;
        assert_eq!(*target.accepted.borrow(), [&[1_u64][..], &[9; LARGE], &[2]].concat());
    });
}

#[test]
fn a_backlog_of_large_objects_is_seldom_read_and_keeps_its_order() {
    // More large notifications than may wait in memory. Sending them takes half an hour.
    const LARGE: usize = 120;
    on_one_partition(async |store| {
        let env = store.env().clone();
        let is_stuck = Cell::new(false);
        let target =
            Rc::new(StuckTarget { env, is_stuck, accepted: RefCell::default(), reads: Cell::new(0) });
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        let write = async |key: &str, len: u64| {
            put(&store, key, Content { seed: 1, len }, WriteCondition::Always).await.unwrap();
        };
        for number in 1..=LARGE {
            write(&format!("large{number}"), 9).await;
        }
        write(&format!("large{LARGE}"), 2).await;
        // New notifications arrive faster than they are sent.
        for number in 0..200 {
            store.env().sleep(Duration::from_secs(10)).await;
            write(&format!("later{number}"), 9).await;
        }
        assert!(target.accepted.borrow().contains(&2), "later ones have overtaken it");
        assert!(target.reads.get() < 10_000, "{} reads", target.reads.get());
    });
}

#[test]
fn many_changes_of_one_key_are_all_notified() {
    const WRITES: u64 = 250;
    on_one_partition(async |store| {
        let target = Rc::new(Target::default());
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        target.is_away.set(true);
        for seed in 0..WRITES {
            put(&store, "k", Content { seed, len: 1 }, WriteCondition::Always).await.unwrap();
        }
        target.is_away.set(false);
        store.env().sleep(Duration::from_secs(60)).await;
        assert_eq!(target.accepted.get(), WRITES);
    });
}

/// An index is flushed if scans keep skipping its tombstones. The test uses `DiskSizes::Dev`, because tiny
/// memtables would fill up before that happens.
#[test]
fn events_that_come_one_by_one_cause_no_flush() {
    const WRITES: u64 = 900;
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    let (_simulation, node) = model::new_node_with_sizes(1, layout, false, DiskSizes::Dev);
    let options = NodeOptions { disk_sizes: DiskSizes::Dev, ..model::options() };
    let tables = || {
        let files = node.files("/").into_iter();
        files.filter(|file| file.extension().is_some_and(|extension| extension == "tbl")).collect::<Vec<_>>()
    };
    model::start_with(&node, layout, &options).run(0, async |store| {
        let target = Rc::new(Target::default());
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        let before = tables();
        for seed in 0..WRITES {
            put(&store, "k", Content { seed, len: 0 }, WriteCondition::Always).await.unwrap();
            store.env().sleep(Duration::from_millis(100)).await;
        }
        // Disks look once a minute for indexes whose scans skip many tombstones. Wait less than a minute,
        // because disks that are idle for a minute flush anyway.
        store.env().sleep(Duration::from_secs(50)).await;
        assert_eq!(target.accepted.get(), WRITES);
        assert_eq!(tables(), before);
    });
}

#[test]
fn operators_see_what_waits_for_a_target_since_when_and_why() {
    on_one_partition(async |store| {
        let target = Rc::new(Target::default());
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        let waiting = async |target: &str| {
            let events = store.status().await.unwrap().own.events;
            events.get(target).cloned().unwrap_or_default()
        };
        target.is_away.set(true);
        for key in ["first", "second"] {
            put(&store, key, Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
            store.env().sleep(Duration::from_secs(60)).await;
        }
        let WaitingEvents { count, oldest_ms, why, .. } = waiting("target").await;
        assert_eq!((count, why.as_str()), (2, "it is away"));
        assert!(oldest_ms.is_some_and(|age| (120_000..121_000).contains(&age)), "{oldest_ms:?}");
        target.is_away.set(false);
        store.env().sleep(Duration::from_secs(60)).await;
        assert_eq!(waiting("target").await, WaitingEvents::default());
        // The rules cannot be read, so the targets of the next event are unknown.
        target.is_unknown.set(true);
        put(&store, "third", Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_secs(60)).await;
        let WaitingEvents { count, oldest_ms, why, .. } = waiting("").await;
        assert_eq!((count, why.contains("cannot be read")), (1, true));
        assert!(oldest_ms.is_some_and(|age| (60_000..61_000).contains(&age)), "{oldest_ms:?}");
    });
}

#[test]
fn a_bucket_is_removed_only_after_its_last_events_unless_its_rules_are() {
    on_one_partition(async |store| {
        let target = Rc::new(Target::default());
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, false).await;
        target.is_unknown.set(true);
        put(&store, "k", Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        store.delete(BUCKET, "k", None, WriteCondition::Always).await.unwrap();
        assert!(matches!(store.delete_bucket(BUCKET).await, Err(ObjectError::Unavailable(_))));
        let bucket = store.bucket(BUCKET).await.unwrap();
        let replaces = bucket.settings.notification;
        let change = SettingsChange::Notification { rules: None, has_feed: false, replaces };
        store.change_settings(&bucket, change).await.unwrap();
        store.delete_bucket(BUCKET).await.unwrap();
    });
}

/// Sets notification rules, and switches the change feed on or off.
pub(crate) async fn notify(store: &Store, has_feed: bool) {
    notify_of(store, BUCKET, has_feed).await;
}

async fn notify_of(store: &Store, bucket: &str, has_feed: bool) {
    let replaces = store.bucket(bucket).await.unwrap().settings.notification;
    let rules = Some(Bytes::from_static(b"rules"));
    let change = SettingsChange::Notification { rules, has_feed, replaces };
    store.change_settings(&store.bucket(bucket).await.unwrap(), change).await.unwrap();
}

/// Writes or deletes one key 20 times, or until the node crashes. The length of a body identifies its write.
async fn write(store: &Store, key: usize, next: &RefCell<u64>, done: &RefCell<Vec<(EventKind, u64)>>) {
    let mut last = None;
    for _ in 0..20 {
        let number = next.replace_with(|number| *number + 1);
        let name = format!("k{key}");
        if number % 5 == 4 {
            // In a versioned bucket, some deletions remove the last version, and others leave a marker.
            let version = match last.take() {
                Some(version) if number.is_multiple_of(2) => Some(version),
                _ => None,
            };
            if let Ok(deleted) = store.delete(BUCKET, &name, version, WriteCondition::Always).await {
                let is_marker = version.is_none() && deleted.marker.is_some();
                let kind = if is_marker { EventKind::DeleteMarker } else { EventKind::Removed };
                done.borrow_mut().push((kind, 0));
            }
        } else {
            let content = Content { seed: number, len: 1 + number };
            if let Ok(version) = put_into(store, BUCKET, &name, content, WriteCondition::Always).await {
                last = version;
                done.borrow_mut().push((EventKind::Put, 1 + number));
            }
        }
    }
}

/// Size, ETag and modification time of each version, by its key and its id.
type Versions = BTreeMap<(String, Option<String>), (u64, String, u64)>;

/// Returns all versions twice: replayed from the change feed, which is read in small pages, and taken from
/// the listing.
pub(crate) async fn replayed_and_listed(store: &Store) -> (Versions, Versions) {
    let mut replayed = Versions::new();
    let mut position = None;
    loop {
        let page = store.feed(BUCKET, position.as_ref(), 3).await.unwrap().unwrap();
        for change in page.changes {
            let version = (change.key, change.version);
            match change.kind {
                EventKind::Removed | EventKind::Expired => drop(replayed.remove(&version)),
                _ => drop(replayed.insert(version, (change.size, change.etag, change.modified_unix_ms))),
            }
        }
        position = Some(page.next);
        if !page.has_more {
            break;
        }
    }
    let is_versioned = store.bucket(BUCKET).await.unwrap().settings.versioning != Versioning::Off;
    let request = ListRequest { versions: true, max_keys: 1000, ..ListRequest::default() };
    let listed = store.list(BUCKET, request).await.unwrap();
    assert!(listed.next.is_none());
    let listed = listed.entries.into_iter().map(|entry| {
        let ListEntry::Object(object) = entry else { panic!("a prefix without a delimiter") };
        let version = object.version.unwrap();
        let etag = if version.is_delete_marker { String::new() } else { object.etag.text() };
        let id = is_versioned.then(|| version.id().to_string());
        ((object.key.to_string(), id), (object.size, etag, object.modified_unix_ms))
    });
    (replayed, listed.collect())
}

#[test]
fn every_write_is_notified_in_the_order_of_its_key() {
    sweep(0..12, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let mut random = simulation.rng();
        let accepted = Accepted::default();
        let numbers: Vec<_> = (0..KEYS).map(|_| RefCell::new(0)).collect();
        let written: Vec<_> = (0..KEYS).map(|_| RefCell::new(Vec::new())).collect();
        for turn in 0..4 {
            let cluster = model::start(&node, layout());
            let lived = cluster.try_run(0, async |store| {
                for of_core in cluster.all_stores().await {
                    let random = RefCell::new(simulation.rng());
                    of_core.handle_events(Rc::new(Targets { accepted: accepted.clone(), random }));
                }
                if turn == 0 {
                    store.create_bucket(BUCKET, "").await.unwrap();
                    if seed % 2 == 1 {
                        keep_versions(&store).await;
                    }
                    notify(&store, true).await;
                }
                if turn == 3 {
                    // Wait until all notifications are accepted.
                    store.env().sleep(Duration::from_secs(600)).await;
                    let (replayed, listed) = replayed_and_listed(&store).await;
                    assert_eq!(replayed, listed);
                    return;
                }
                node.crash_at_io(1 + random.below(600));
                join_all((0..KEYS).map(|key| write(&store, key, &numbers[key], &written[key]))).await;
                store.env().sleep(Duration::from_millis(random.below(3000))).await;
            });
            assert!(turn < 3 || lived.is_ok());
            node.cancel_crash();
            node.crash();
        }
        for (key, written) in written.iter().enumerate() {
            let accepted = accepted.borrow();
            let accepted = accepted.get(&format!("k{key}")).map_or(&[][..], Vec::as_slice);
            // After a crash, some notifications are sent again, so consider only the first of each.
            let mut seen = BTreeSet::new();
            let first: Vec<_> = accepted.iter().filter(|(number, ..)| seen.insert(*number)).collect();
            assert!(first.is_sorted_by_key(|(number, ..)| *number), "k{key}: {first:?}");
            let mut events = first.iter().map(|(_, kind, size)| (*kind, *size));
            for write in written.borrow().iter() {
                // Deleting a missing object causes no event, so the notification of a deletion may be absent.
                let is_notified = write.0 == EventKind::Removed || events.any(|event| event == *write);
                assert!(is_notified, "k{key}: no notification of {write:?}: {first:?}");
            }
        }
    });
}

#[test]
fn a_change_feed_keeps_seven_days() {
    let (_simulation, node) = model::new_node(1, layout());
    let options = NodeOptions { lifecycle_day: Duration::from_secs(60), ..model::options() };
    let cluster = model::start_with(&node, layout(), &options);
    cluster.run(0, async |store| {
        for of_core in cluster.all_stores().await {
            of_core.handle_events(Rc::new(Target::default()));
        }
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, true).await;
        let begin = store.feed_end(BUCKET).await.unwrap();
        for number in 0..300 {
            let content = Content { seed: number, len: 1 };
            put(&store, &format!("k{number}"), content, WriteCondition::Always).await.unwrap();
        }
        // An entry that is written while the clock is behind must not count as old.
        node.jump_wall_clock(-8 * 60_000);
        put(&store, "behind", Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        node.jump_wall_clock(8 * 60_000);
        store.env().sleep(Duration::from_secs(6 * 60)).await;
        let page = store.feed(BUCKET, begin.as_ref(), 1000).await.unwrap().unwrap();
        assert_eq!(page.changes.len(), 301);
        put(&store, "later", Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_secs(2 * 60)).await;
        assert_eq!(store.feed(BUCKET, begin.as_ref(), 1000).await.unwrap(), None);
        let rest = store.feed(BUCKET, None, 1000).await.unwrap().unwrap();
        assert_eq!(rest.changes.iter().map(|change| change.key.as_str()).collect::<Vec<_>>(), ["later"]);
    });
}

/// Otherwise the reply of a partition might not fit into a message between nodes.
#[test]
fn a_page_of_a_change_feed_has_fewer_entries_if_they_are_long() {
    const CHANGES: u64 = 200;
    on_one_partition(async |store| {
        store.handle_events(Rc::new(Target::default()));
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, true).await;
        // Each of these characters takes six bytes in JSON.
        let key = "\u{1}".repeat(1024);
        for len in 0..CHANGES {
            put(&store, &key, Content { seed: 1, len }, WriteCondition::Always).await.unwrap();
        }
        store.env().sleep(Duration::from_secs(10)).await;
        let first = store.feed(BUCKET, None, 1000).await.unwrap().unwrap();
        let rest = store.feed(BUCKET, Some(&first.next), 1000).await.unwrap().unwrap();
        assert_eq!((first.has_more, rest.has_more), (true, false));
        assert!(first.changes.iter().chain(&rest.changes).map(|change| change.size).eq(0..CHANGES));
    });
}

#[test]
fn deletions_succeed_whose_events_do_not_fit_one_log_entry() {
    on_one_partition(async |store| {
        let target = Rc::new(Target::default());
        store.handle_events(target.clone());
        store.create_bucket(BUCKET, "").await.unwrap();
        let mut deletions = Vec::new();
        for number in 0..60 {
            let key = format!("k{number}");
            put(&store, &key, Content { seed: 1, len: 0 }, WriteCondition::Always).await.unwrap();
            deletions.push(Deletion { key, ..Deletion::default() });
        }
        notify(&store, false).await;
        // In a release build, long keys would be enough to make the events too large. In a test build, the
        // rows of long keys alone would fill a proposal, so use a long principal instead.
        let requester = Requester { principal: "\u{1}".repeat(15_000), ..Requester::default() };
        for deleted in store.delete_many(BUCKET, deletions, Some(Box::new(requester))).await {
            deleted.unwrap();
        }
        store.env().sleep(Duration::from_secs(10)).await;
        assert_eq!(target.accepted.get(), 60);
    });
}

/// The oldest entries are kept slightly longer than the feed positions that point to them stay valid.
#[test]
fn a_change_feed_of_more_than_seven_days_can_be_read_from_its_start() {
    const DAY: Duration = Duration::from_secs(60);
    let (_simulation, node) = model::new_node(1, layout());
    let cluster = model::start_with(&node, layout(), &NodeOptions { lifecycle_day: DAY, ..model::options() });
    cluster.run(0, async |store| {
        for of_core in cluster.all_stores().await {
            of_core.handle_events(Rc::new(Target::default()));
        }
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, true).await;
        let put =
            async |key| put(&store, key, Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        for _ in 0..5 {
            put("old").await;
        }
        store.env().sleep(DAY).await;
        put("new").await;
        store.env().sleep(6 * DAY + DAY / 48).await;
        let mut keys = Vec::new();
        let mut after = None;
        loop {
            let page = store.feed(BUCKET, after.as_ref(), 1).await.unwrap().unwrap();
            keys.extend(page.changes.into_iter().map(|change| change.key));
            if !page.has_more {
                break;
            }
            after = Some(page.next);
        }
        assert!(keys.contains(&"new".to_owned()), "{keys:?}");
    });
}

/// Versioning is suspended during the test, so some versions replace others.
#[test]
fn a_change_feed_has_what_lifecycle_rules_remove() {
    const DAY: Duration = Duration::from_secs(60);
    let (_simulation, node) = model::new_node(1, layout());
    let options = NodeOptions { lifecycle_day: DAY, ..model::options() };
    let cluster = model::start_with(&node, layout(), &options);
    cluster.run(0, async |store| {
        for of_core in cluster.all_stores().await {
            of_core.handle_events(Rc::new(Target::default()));
        }
        let change = async |change| {
            store.change_settings(&store.bucket(BUCKET).await.unwrap(), change).await.unwrap();
        };
        store.create_bucket(BUCKET, "").await.unwrap();
        keep_versions(&store).await;
        notify(&store, true).await;
        let rule = LifecycleRule {
            is_enabled: true,
            expiration: Some(Expiration { days: Some(1), ..Expiration::default() }),
            noncurrent: Some(NoncurrentExpiration { days: 1, newer_kept: Some(1) }),
            ..LifecycleRule::default()
        };
        let rules = Lifecycle { rules: vec![rule], ..Lifecycle::default() };
        change(SettingsChange::Lifecycle(Some(rules.text()))).await;
        for seed in 0..6 {
            if seed == 4 {
                change(SettingsChange::Versioning(Versioning::Suspended)).await;
            }
            put(&store, "k", Content { seed, len: 1 }, WriteCondition::Always).await.unwrap();
        }
        // Check in the middle of a day, because versions expire at the beginning of a day.
        store.env().sleep(DAY * 9 / 2).await;
        let (replayed, listed) = replayed_and_listed(&store).await;
        assert_eq!(replayed, listed);
        // The delete marker, and the one version to keep.
        assert_eq!(listed.len(), 2, "{listed:?}");
    });
}

/// The feed must not even contain older events that were delayed until it was switched on again. The clock is
/// set back in between.
#[test]
fn a_change_feed_has_nothing_of_before_it_was_switched_on() {
    let (_simulation, node) = model::new_node(1, layout());
    let cluster = model::start(&node, layout());
    cluster.run(0, async |store| {
        let target = Rc::new(Target::default());
        for of_core in cluster.all_stores().await {
            of_core.handle_events(target.clone());
        }
        let write = async |key: &str| {
            put(&store, key, Content { seed: 1, len: 1 }, WriteCondition::Always).await.unwrap();
        };
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, true).await;
        write("early").await;
        store.env().sleep(Duration::from_secs(1)).await;
        let position = store.feed_end(BUCKET).await.unwrap();
        target.is_unknown.set(true);
        write("waiting").await;
        notify(&store, false).await;
        assert_eq!(store.feed_end(BUCKET).await, Ok(None));
        for key in ["early", "waiting"] {
            store.delete(BUCKET, key, None, WriteCondition::Always).await.unwrap();
        }
        node.jump_wall_clock(-3_600_000);
        notify(&store, true).await;
        write("late").await;
        target.is_unknown.set(false);
        store.env().sleep(Duration::from_secs(60)).await;
        let page = store.feed(BUCKET, None, 100).await.unwrap().unwrap();
        assert_eq!(page.changes.iter().map(|change| change.key.as_str()).collect::<Vec<_>>(), ["late"]);
        assert_eq!(store.feed(BUCKET, position.as_ref(), 100).await, Ok(None));
    });
}

/// The new bucket may belong to another account.
#[test]
fn a_request_for_a_removed_bucket_sees_no_changes_or_uploads_of_a_new_one_of_its_name() {
    let (_simulation, node) = model::new_node(0, layout());
    model::start(&node, layout()).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let of_first = store.only(store.bucket(BUCKET).await.unwrap().id);
        store.delete_bucket(BUCKET).await.unwrap();
        store.create_bucket(BUCKET, "").await.unwrap();
        notify(&store, true).await;
        let (upload, _) = model::upload(&store, "key", Content { seed: 1, len: 1 }).await.unwrap();
        for (store, error) in [(&store, None), (&of_first, Some(ObjectError::NoSuchBucket))] {
            let uploads = ListUploadsRequest { max_uploads: 10, ..ListUploadsRequest::default() };
            assert_eq!(store.list_uploads(BUCKET, uploads).await.err(), error);
            assert_eq!(store.list_parts(BUCKET, "key", upload, 0, 10).await.err(), error);
            assert_eq!(store.upload_settings(BUCKET, "key", upload).await.err(), error);
            assert_eq!(store.feed(BUCKET, None, 10).await.err(), error);
            assert_eq!(store.feed_end(BUCKET).await.err(), error);
        }
    });
}

#[test]
fn too_many_waiting_notifications_refuse_writes_or_are_dropped() {
    const WAITING_MAX: usize = 5;
    const WRITES: u64 = 20;
    let layout = Layout { cores: 1, partitions: 1, ..layout() };
    for drops_events in [false, true] {
        let (_simulation, node) = model::new_node(1, layout);
        let options = NodeOptions { events_waiting_max: WAITING_MAX, drops_events, ..model::options() };
        model::start_with(&node, layout, &options).run(0, async |store| {
            let target = Rc::new(Target::default());
            store.handle_events(target.clone());
            store.create_bucket(BUCKET, "").await.unwrap();
            notify(&store, false).await;
            target.is_away.set(true);
            let write = async |seed| put(&store, "k", Content { seed, len: 1 }, WriteCondition::Always).await;
            let mut written = 0;
            for number in 0..WRITES {
                match write(number).await {
                    Ok(()) => written += 1,
                    Err(error) => {
                        let named =
                            format!("{} for the target target,", buckets_engine::api::EVENT_QUEUE_FULL);
                        assert!(
                            matches!(&error, ObjectError::Unavailable(why) if why.starts_with(&named)),
                            "{error}"
                        );
                    }
                }
                store.env().sleep(Duration::from_millis(100)).await;
            }
            // The write whose event finds the queue full has already succeeded, which explains the extra
            // write.
            assert_eq!(written, if drops_events { WRITES } else { WAITING_MAX as u64 + 1 });
            target.is_away.set(false);
            store.env().sleep(Duration::from_secs(60)).await;
            write(WRITES).await.unwrap();
            store.env().sleep(Duration::from_secs(60)).await;
            let dropped = store.status().await.unwrap().own.counters.events_dropped;
            assert_eq!(dropped, if drops_events { WRITES - WAITING_MAX as u64 } else { 0 });
            assert_eq!(target.accepted.get() + dropped, written + 1);
        });
    }
}
