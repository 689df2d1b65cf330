//! Tests with a machine that is switched off now and then. Downtime before a write must not delay the expiry
//! of durations, such as the days of lifecycle rules and default retentions. A wrong clock must not be able
//! to exploit this to end a duration early.
//!
//! Days have their real length in these tests, and the process is paused for most of each day.

use crate::model::{self, BUCKET, Cluster, Content, Layout, put_into, put_locked, put_request, upload};
use crate::renames::rename;
use buckets_engine::api::{
    BucketLock, DefaultRetention, ListUploadsRequest, LockChange, NewBucket, ObjectError, ObjectLock,
    Retention, RetentionMode, RetentionPeriod, SettingsChange, VersionId, WriteCondition,
};
use buckets_engine::lifecycle::{
    Expiration, Lifecycle, LifecycleFilter, LifecycleRule, NoncurrentExpiration,
};
use buckets_engine::object::store::Store;
use buckets_env::sim::{SimNode, Simulation, sweep};
use buckets_ring::coding::Coding;
use std::time::Duration;

pub(crate) const HOUR: Duration = Duration::from_secs(3600);
pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);
const DAY_MS: u64 = DAY.as_millis() as u64;
pub(crate) const LAYOUT: Layout = Layout { cores: 2, coding: Coding::SINGLE, partitions: 2 };
const SMALL: Content = Content { seed: 2, len: 100 };

/// One node with one disk.
pub(crate) struct Machine {
    pub(crate) simulation: Simulation,
    pub(crate) node: SimNode,
    pub(crate) cluster: Cluster,
    /// The total time for which the machine was switched off.
    downtime: Duration,
}

impl Machine {
    pub(crate) fn new(seed: u64) -> Machine {
        let (simulation, node) = model::new_node(seed, LAYOUT);
        let cluster = model::start(&node, LAYOUT);
        Machine { simulation, node, cluster, downtime: Duration::ZERO }
    }

    pub(crate) fn run<T>(&self, work: impl AsyncFnOnce(Store) -> T) -> T {
        self.cluster.run(0, work)
    }

    /// Lets `time` pass while the machine is on but paused. Afterwards its workers run for three seconds.
    pub(crate) fn stay_on(&self, time: Duration) {
        self.node.pause(time);
        self.simulation.run_for(time + Duration::from_secs(3));
    }

    pub(crate) fn shut_down_for(&mut self, time: Duration) {
        (0..LAYOUT.cores).for_each(|core| self.cluster.run(core, async |store| store.retire().await));
        self.cut_power_for(time);
    }

    pub(crate) fn cut_power_for(&mut self, time: Duration) {
        self.node.crash();
        self.simulation.run_for(time);
        self.downtime += time;
        self.cluster = model::start(&self.node, LAYOUT);
        self.simulation.run_for(Duration::from_secs(3));
        // The lock clocks resume when they are first read. Workers do that within a minute, but not while the
        // process is paused, so read the clocks here.
        self.run(async |store| store.lock_clock_lag().await);
    }

    fn uptime(&self) -> Duration {
        Duration::from_nanos(self.simulation.now().0) - self.downtime
    }

    fn unix_ms(&self) -> u64 {
        self.node.env(0).unix_millis()
    }

    fn stay_on_until(&self, unix_ms: u64) {
        self.stay_on(Duration::from_millis(unix_ms - self.unix_ms()));
    }

    fn exists(&self, key: &str, version: Option<VersionId>) -> bool {
        self.run(async |store| match store.head(BUCKET, key, version).await {
            Ok(_) => true,
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
                false
            }
            Err(error) => panic!("{error}"),
        })
    }

    fn put(&self, key: &str) -> Option<VersionId> {
        self.run(async |store| put_into(&store, BUCKET, key, SMALL, WriteCondition::Always).await.unwrap())
    }

    fn retained_until(&self, key: &str) -> u64 {
        self.run(async |store| {
            store.head(BUCKET, key, None).await.unwrap().lock.retention.unwrap().until_unix_ms
        })
    }

    fn set_date(&self, key: &str, until_unix_ms: u64) -> Result<(), ObjectError> {
        let change = LockChange::Retention { retention: until(until_unix_ms), bypasses_governance: false };
        self.run(async |store| store.set_lock(BUCKET, key, None, change).await)
    }

    fn put_with_date(&self, key: &str, until_unix_ms: u64) -> Option<VersionId> {
        let lock = ObjectLock { retention: until(until_unix_ms), legal_hold: None };
        self.run(async |store| put_locked(&store, BUCKET, key, SMALL, lock).await.unwrap())
    }

    fn removes(&self, key: &str, version: Option<VersionId>) -> bool {
        self.run(async |store| removes(&store, key, version).await)
    }
}

fn until(until_unix_ms: u64) -> Option<Retention> {
    Some(Retention { mode: RetentionMode::Compliance, until_unix_ms })
}

/// Tries to delete a version. Returns false if the version is locked.
pub(crate) async fn removes(store: &Store, key: &str, version: Option<VersionId>) -> bool {
    match store.delete(BUCKET, key, version, WriteCondition::Always).await {
        Ok(_) => true,
        Err(ObjectError::Locked) => false,
        Err(error) => panic!("{error}"),
    }
}

async fn change(store: &Store, change: SettingsChange) {
    store.change_settings(&store.bucket(BUCKET).await.unwrap(), change).await.unwrap();
}

pub(crate) async fn set_rules(store: &Store, rules: Vec<LifecycleRule>) {
    let rules = Lifecycle { rules, transition_size_varies: true };
    change(store, SettingsChange::Lifecycle(Some(rules.text()))).await;
}

fn rule(prefix: &str) -> LifecycleRule {
    let filter = LifecycleFilter { prefix: Some(prefix.to_owned()), ..LifecycleFilter::default() };
    LifecycleRule { id: prefix.to_owned(), is_enabled: true, filter, ..LifecycleRule::default() }
}

pub(crate) fn expires_after(prefix: &str, days: u32) -> LifecycleRule {
    LifecycleRule {
        expiration: Some(Expiration { days: Some(days), ..Expiration::default() }),
        ..rule(prefix)
    }
}

/// Creates a bucket with a default retention of two days. Its lifecycle rules start the lock clocks of all
/// partitions.
pub(crate) async fn create_locked_bucket(store: &Store) {
    let bucket = NewBucket { name: BUCKET.to_owned(), has_lock: true, ..NewBucket::default() };
    store.add_bucket(bucket).await.unwrap();
    let default = DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Days(2) };
    change(store, SettingsChange::Lock(BucketLock { default: Some(default) })).await;
    let noncurrent = Some(NoncurrentExpiration { days: 1, newer_kept: None });
    set_rules(store, vec![LifecycleRule { noncurrent, ..rule("old") }, expires_after("days", 1)]).await;
}

fn with_rules(seed: u64, rules: Vec<LifecycleRule>) -> Machine {
    let machine = Machine::new(seed);
    machine.run(async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        set_rules(&store, rules).await;
    });
    machine
}

#[test]
fn earlier_downtime_delays_the_dates_of_rules_but_not_their_days() {
    sweep(0..4, |seed| {
        let mut machine = with_rules(seed, vec![expires_after("days", 1)]);
        let mut random = machine.simulation.rng();
        for _ in 0..3 {
            machine.stay_on(HOUR * random.below(24) as u32);
            machine.shut_down_for(DAY * 5 + HOUR * random.below(24) as u32);
        }
        machine.stay_on(Duration::from_millis(random.below(DAY_MS)));
        let due = (machine.unix_ms() + DAY_MS).next_multiple_of(DAY_MS);
        machine.run(async |store| {
            assert!(store.lock_clock_lag().await > DAY * 14);
            for key in ["days", "date", "later rule", "source"] {
                put_into(&store, BUCKET, key, SMALL, WriteCondition::Always).await.unwrap();
            }
            let source = store.open_to_copy(BUCKET, "source", None).await.unwrap();
            store.copy(put_request(BUCKET, "days, copied", SMALL), source).await.unwrap();
            rename(&store, "source", "days, renamed", SMALL).await.unwrap();
            upload(&store, "upload", SMALL).await.unwrap();
            let expiration = Some(Expiration { date: Some(due), ..Expiration::default() });
            let rules = vec![
                expires_after("days", 1),
                expires_after("later rule", 1),
                LifecycleRule { expiration, ..rule("date") },
                LifecycleRule { abort_uploads_days: Some(1), ..rule("upload") },
            ];
            set_rules(&store, rules).await;
        });
        // Restart, so that the next leader has to read the stored lags of the writes.
        machine.shut_down_for(Duration::ZERO);
        for (unix_ms, is_due) in [(due - 120_000, false), (due + 120_000, true)] {
            machine.stay_on_until(unix_ms);
            for key in ["days", "days, copied", "days, renamed", "later rule"] {
                assert_eq!(machine.exists(key, None), !is_due, "{key}");
            }
            assert!(machine.exists("date", None));
            machine.run(async |store| {
                let request = ListUploadsRequest { max_uploads: 10, ..ListUploadsRequest::default() };
                assert_eq!(store.list_uploads(BUCKET, request).await.unwrap().uploads.is_empty(), is_due);
            });
        }
    });
}

/// After a week of uptime, the wall clock is trusted, and checks are scheduled by it.
#[test]
fn downtime_before_a_week_of_uptime_delays_nothing_after_the_next_restart() {
    let mut machine = with_rules(0, vec![expires_after("", 1)]);
    machine.shut_down_for(DAY * 100);
    machine.stay_on(HOUR);
    machine.stay_on(DAY * 8);
    machine.put("key");
    machine.shut_down_for(HOUR);
    machine.stay_on(DAY - HOUR * 2);
    assert!(machine.exists("key", None));
    machine.stay_on(DAY + HOUR * 2);
    assert!(!machine.exists("key", None));
}

/// A board without a battery starts with the time of its last shutdown, or with an even earlier one.
#[test]
fn a_write_before_the_clock_is_set_gets_all_its_days() {
    for behind_days in [100, 3000] {
        let mut machine = with_rules(0, vec![expires_after("", 20)]);
        machine.node.jump_wall_clock(-behind_days * DAY_MS as i64);
        machine.shut_down_for(DAY * 100);
        machine.put("before");
        machine.node.jump_wall_clock(behind_days * DAY_MS as i64);
        machine.put("after");
        for day in 1..20 {
            machine.stay_on(DAY);
            assert!(machine.exists("before", None) && machine.exists("after", None), "day {day}");
        }
        (0..3).for_each(|_| machine.stay_on(DAY));
        assert!(!machine.exists("before", None) && !machine.exists("after", None));
    }
}

/// The node restarts before the clock is set, afterwards, or at both times. Then the wall clock is steady for
/// more than a week, so that it is trusted.
#[test]
fn a_write_before_the_clock_is_set_keeps_its_days_through_restarts() {
    sweep(0..6, |seed| {
        let mut machine = with_rules(seed, vec![expires_after("", 20)]);
        machine.node.jump_wall_clock(-100 * DAY_MS as i64);
        machine.shut_down_for(DAY * 100);
        machine.put("before");
        if seed % 2 == 1 {
            machine.shut_down_for(Duration::ZERO);
        }
        machine.node.jump_wall_clock(100 * DAY_MS as i64);
        match seed % 3 {
            0 => machine.shut_down_for(Duration::ZERO),
            1 => {
                machine.simulation.run_for(Duration::from_secs(70));
                machine.cut_power_for(Duration::ZERO);
            }
            _ => {}
        }
        machine.put("after");
        for day in 1..20 {
            machine.stay_on(DAY);
            assert!(machine.exists("before", None) && machine.exists("after", None), "day {day}");
        }
        (0..3).for_each(|_| machine.stay_on(DAY));
        assert!(!machine.exists("before", None) && !machine.exists("after", None));
    });
}

/// No node sees the clock jump, so the correction looks like downtime. The lock clock catches up by an eighth,
/// so the rule's 27 days take at least 24 days.
#[test]
fn a_write_keeps_its_days_if_the_clock_is_set_while_the_node_is_stopped() {
    sweep(0..2, |seed| {
        let mut machine = with_rules(seed, vec![expires_after("", 27)]);
        machine.put("before");
        machine.shut_down_for(DAY * 100);
        machine.put("after");
        for day in 1..24 {
            machine.stay_on(DAY);
            if seed == 1 && day == 10 {
                // The trust in the wall clock has been stored by now.
                machine.shut_down_for(Duration::ZERO);
            }
            assert!(machine.exists("before", None) && machine.exists("after", None), "day {day}");
        }
        (0..6).for_each(|_| machine.stay_on(DAY));
        assert!(!machine.exists("before", None) && !machine.exists("after", None));
    });
}

#[test]
fn downtime_that_the_lock_clock_has_regained_delays_no_rule() {
    let mut machine = with_rules(0, vec![expires_after("", 40)]);
    machine.put("key");
    let due = (machine.unix_ms() + 40 * DAY_MS).next_multiple_of(DAY_MS);
    machine.shut_down_for(DAY * 3);
    (0..35).for_each(|_| machine.stay_on(DAY));
    machine.stay_on_until(due - 120_000);
    assert!(machine.exists("key", None));
    machine.stay_on_until(due + 120_000);
    assert!(!machine.exists("key", None));
}

#[test]
fn earlier_downtime_delays_explicit_dates_but_no_default_retention() {
    sweep(0..2, |seed| {
        let mut machine = Machine::new(seed);
        machine.run(async |store| create_locked_bucket(&store).await);
        machine.shut_down_for(DAY * 20);
        let [default, extended, same_date, _, old, _] =
            ["default", "extended", "same date", "shortened", "old", "old"].map(|key| machine.put(key));
        let end = machine.retained_until("same date");
        let explicit = machine.put_with_date("explicit", end);
        machine.set_date("extended", end + 1000).unwrap();
        machine.set_date("same date", end).unwrap();
        machine.shut_down_for(Duration::ZERO);
        machine.stay_on_until(end - 120_000);
        assert!(!machine.removes("default", default) && machine.exists("old", old));
        assert_eq!(machine.set_date("shortened", end - 60_000), Err(ObjectError::Locked));
        machine.stay_on_until(end + 120_000);
        assert!(machine.removes("default", default) && !machine.exists("old", old));
        assert_eq!(machine.set_date("shortened", end - 60_000), Ok(()));
        for (key, version) in [("extended", extended), ("same date", same_date), ("explicit", explicit)] {
            assert!(!machine.removes(key, version), "{key}");
        }
    });
}

/// The lock clock has caught up by almost three hours when the wall clock jumps.
#[test]
fn what_the_lock_clock_regains_of_earlier_downtime_shortens_no_duration() {
    let mut machine = Machine::new(0);
    machine.run(async |store| create_locked_bucket(&store).await);
    machine.shut_down_for(DAY * 20);
    machine.stay_on_until(machine.unix_ms().next_multiple_of(DAY_MS) + DAY_MS - 60_000);
    let [locked, _] = ["locked", "days"].map(|key| machine.put(key));
    let written = machine.unix_ms();
    machine.stay_on(DAY - HOUR);
    machine.node.jump_wall_clock(30 * DAY_MS as i64);
    machine.shut_down_for(Duration::ZERO);
    machine.stay_on(HOUR / 2);
    assert!(machine.exists("days", None));
    machine.stay_on(DAY);
    assert!(!machine.exists("days", None) && !machine.removes("locked", locked));
    machine.stay_on_until(written + 32 * DAY_MS + 120_000);
    assert!(machine.removes("locked", locked));
}

/// A lock or an expiring object, and the earliest time at which it may end.
struct Written {
    key: String,
    version: Option<VersionId>,
    /// The wall clock must have reached this time.
    end_unix_ms: u64,
    /// The machine's total uptime since its first start must have reached this duration.
    uptime_min: Duration,
}

/// The wall clock may be ahead or behind at any time, including at the write. A duration may end only after
/// an uptime of at least 8/9 of its length. An explicit date needs an uptime of 8/9 of the time from the
/// start of the lock clock to that date.
#[test]
fn no_downtime_or_wrong_clock_ends_a_lock_or_a_rule_too_early() {
    sweep(0..3, |seed| {
        let mut machine = Machine::new(seed);
        machine.run(async |store| create_locked_bucket(&store).await);
        let mut random = machine.simulation.rng();
        let began_unix_ms = machine.unix_ms();
        let of_date = |unix_ms: u64| Duration::from_millis(unix_ms.saturating_sub(began_unix_ms)) * 8 / 9;
        let mut locked = Vec::<Written>::new();
        let mut expiring = Vec::<Written>::new();
        let mut ahead_ms = 0;
        let mut ended = 0;
        for step in 0..80 {
            match random.below(10) {
                0 => machine.cut_power_for(HOUR * random.below(200) as u32),
                1 => machine.shut_down_for(HOUR * random.below(200) as u32),
                2 => {
                    let days = *random.pick(&[0, 0, -30, -3, 1, 30, 400]);
                    machine.node.jump_wall_clock(days * DAY_MS as i64 - ahead_ms);
                    ahead_ms = days * DAY_MS as i64;
                }
                3 | 4 => {
                    let key = format!("locked{step}");
                    let uptime = machine.uptime();
                    let version = machine.put(&key);
                    let end_unix_ms = machine.retained_until(&key);
                    locked.push(Written { key, version, end_unix_ms, uptime_min: uptime + DAY * 2 * 8 / 9 });
                    let key = format!("days{step}");
                    let end_unix_ms = machine.unix_ms() + DAY_MS;
                    machine.put(&key);
                    expiring.push(Written {
                        key,
                        version: None,
                        end_unix_ms,
                        uptime_min: uptime + DAY * 8 / 9,
                    });
                }
                5 => {
                    if let Some(last) = locked.last_mut() {
                        last.end_unix_ms += random.below(2) * DAY_MS;
                        last.uptime_min = last.uptime_min.max(of_date(last.end_unix_ms));
                        machine.set_date(&last.key, last.end_unix_ms).unwrap();
                    }
                }
                _ => machine.stay_on(HOUR * (1 + random.below(14) as u32)),
            }
            // Restart regularly, so that the wall clock is never steady for a week, after which it would be
            // trusted.
            if step % 10 == 9 {
                machine.shut_down_for(Duration::ZERO);
            }
            let mut stays = |written: &Written, is_gone: bool| {
                // Allow 60 seconds of tolerance, because a restart or a crash before the first step may have
                // taken some seconds.
                let has_lasted = machine.uptime() + Duration::from_secs(60) >= written.uptime_min;
                let is_over = has_lasted && machine.unix_ms() >= written.end_unix_ms;
                assert!(is_over || !is_gone, "{} has ended early, in step {step}", written.key);
                ended += usize::from(is_gone);
                !is_gone
            };
            locked.retain(|written| stays(written, machine.removes(&written.key, written.version)));
            expiring.retain(|written| stays(written, !machine.exists(&written.key, None)));
        }
        machine.node.jump_wall_clock(500 * DAY_MS as i64 - ahead_ms);
        machine.shut_down_for(Duration::ZERO);
        machine.stay_on(DAY * 3);
        ended += expiring.iter().filter(|written| !machine.exists(&written.key, None)).count();
        assert!(ended > 0);
    });
}
