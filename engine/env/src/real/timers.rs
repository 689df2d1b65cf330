//! The timers of one core.
//!
//! What must hold: a sleep never finishes early, and a dropped sleep leaves no waker behind.
//!
//! Waking up is the main cost of an idle core. A sleeping core therefore oversleeps the deadline of a long
//! sleep by up to [`SLACK`], and that of a periodic sleep by up to [`PERIODIC_SLACK`], so that tasks run
//! together. While its node rests (is idle), a core wakes up for periodic sleeps only once per
//! [`REST_INTERVAL`]. A core that is awake finishes every sleep on time, so the first request after a rest
//! also starts the overdue periodic tasks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// Sleeps shorter than this wake their core on time. Longer sleeps may finish up to `SLACK` late.
const LONG_SLEEP_MIN: Duration = Duration::from_millis(100);
/// How late a long sleep may finish.
const SLACK: Duration = Duration::from_millis(50);
/// How late a periodic sleep may finish, unless the core is resting. Raft's heartbeats wake the idle
/// cores of a cluster at this interval anyway, so periodic tasks add no wake-ups there.
const PERIODIC_SLACK: Duration = Duration::from_millis(250);
/// Interval at which an idle, resting core wakes up for periodic sleeps. It is a little over a second, so
/// that a task that sleeps for one second is due at every wake-up.
const REST_INTERVAL: Duration = Duration::from_secs(1).saturating_add(SLACK);

/// The wakers of sleeping tasks, keyed by deadline and by a unique number that distinguishes equal deadlines.
type Sleepers = BTreeMap<(Instant, u64), Waker>;

/// The timers of one core, grouped into short, long and periodic sleeps.
#[derive(Clone, Default)]
pub(super) struct Timers {
    short: Rc<RefCell<Sleepers>>,
    long: Rc<RefCell<Sleepers>>,
    periodic: Rc<RefCell<Sleepers>>,
    /// Periodic sleeps do not wake a resting core before this time.
    rest_ends: Rc<Cell<Option<Instant>>>,
    numbers: Rc<Cell<u64>>,
}

impl Timers {
    /// Sleeps for `duration`, or for ever if that exceeds the range of the clock.
    pub(super) fn sleep(&self, duration: Duration) -> Sleep {
        self.sleep_among(if duration < LONG_SLEEP_MIN { &self.short } else { &self.long }, duration)
    }

    /// See [`crate::Env::sleep_periodic`].
    pub(super) fn sleep_periodic(&self, duration: Duration) -> Sleep {
        self.sleep_among(&self.periodic, duration)
    }

    fn sleep_among(&self, sleepers: &Rc<RefCell<Sleepers>>, duration: Duration) -> Sleep {
        let number = self.numbers.get();
        self.numbers.set(number + 1);
        let end = Instant::now().checked_add(duration).map(|end| (end, number));
        Sleep { sleepers: sleepers.clone(), end }
    }

    /// Wakes all tasks whose sleep has ended.
    pub(super) fn fire(&self, now: Instant) {
        if self.rest_ends.get().is_none_or(|end| end <= now) {
            self.rest_ends.set(Some(now + REST_INTERVAL));
        }
        for sleepers in [&self.short, &self.long, &self.periodic] {
            // Remove each waker in a closure, so that `sleepers` is not borrowed while a task is woken.
            let take_due = || {
                let mut sleepers = sleepers.borrow_mut();
                sleepers.first_entry().filter(|first| first.key().0 <= now).map(|first| first.remove())
            };
            while let Some(due) = take_due() {
                due.wake();
            }
        }
    }

    /// The time until the core has to wake up.
    pub(super) fn next(&self, now: Instant, is_resting: bool) -> Duration {
        let left = |sleepers: &RefCell<Sleepers>, slack| match sleepers.borrow().first_key_value() {
            Some(((end, _), _)) => end.saturating_duration_since(now.checked_sub(slack).unwrap_or(now)),
            None => Duration::MAX,
        };
        let mut periodic = left(&self.periodic, PERIODIC_SLACK);
        if is_resting && let Some(end) = self.rest_ends.get() {
            periodic = periodic.max(end.saturating_duration_since(now));
        }
        left(&self.short, Duration::ZERO).min(left(&self.long, SLACK)).min(periodic)
    }
}

/// A future that completes at a deadline. The time counts from the future's creation, not from its first
/// poll.
pub(super) struct Sleep {
    sleepers: Rc<RefCell<Sleepers>>,
    end: Option<(Instant, u64)>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(end) = self.end else { return Poll::Pending };
        if end.0 <= Instant::now() {
            return Poll::Ready(());
        }
        self.sleepers
            .borrow_mut()
            .entry(end)
            .and_modify(|waker| waker.clone_from(cx.waker()))
            .or_insert_with(|| cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(end) = self.end {
            let waker = self.sleepers.borrow_mut().remove(&end);
            // Drop the waker only after the borrow has ended. It may be the last reference to a task, and
            // dropping that task may call this function again.
            drop(waker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_long_sleep_ends_with_a_short_one_that_follows_soon() {
        let timers = Timers::default();
        let now = Instant::now() + Duration::from_secs(3600);
        let after = |millis| now + Duration::from_millis(millis);
        // They end when this test says, however long it takes.
        let sleep = |duration, end| {
            let mut sleep = timers.sleep(duration);
            sleep.end = Some((after(end), end));
            assert_eq!((&mut sleep).now_or_never(), None);
            sleep
        };
        let _long = [sleep(LONG_SLEEP_MIN, 10), sleep(LONG_SLEEP_MIN, 31)];
        assert_eq!(timers.next(now, false), Duration::from_millis(10) + SLACK);
        let _short = sleep(LONG_SLEEP_MIN / 2, 30);
        assert_eq!(timers.next(now, false), Duration::from_millis(30));
        timers.fire(after(30));
        assert_eq!(timers.next(after(30), false), Duration::from_millis(1) + SLACK);
        timers.fire(after(31));
        assert_eq!(timers.next(after(31), false), Duration::MAX);
    }

    /// Runs tasks with these pauses, in milliseconds, for 21 simulated seconds. Returns the core's wake-ups, and the steps of each task.
    fn count_steps<const N: usize>(pauses: [u64; N], is_resting: bool) -> (usize, [usize; N]) {
        let timers = Timers::default();
        let start = Instant::now() + Duration::from_secs(3600);
        let pause = |task: usize, now: Instant| {
            let mut sleep = timers.sleep_periodic(Duration::ZERO);
            // The step before the pause takes a millisecond.
            sleep.end = Some((now + Duration::from_millis(1 + pauses[task]), task as u64));
            assert_eq!((&mut sleep).now_or_never(), None);
            sleep
        };
        let mut sleeps: [Sleep; N] = std::array::from_fn(|task| pause(task, start));
        let mut steps = [0; N];
        let mut wake_ups = 0;
        let mut now = start;
        timers.fire(now);
        while now < start + Duration::from_secs(21) {
            now += timers.next(now, is_resting);
            wake_ups += 1;
            timers.fire(now);
            for (task, sleep) in sleeps.iter_mut().enumerate() {
                if !timers.periodic.borrow().contains_key(&sleep.end.unwrap()) {
                    steps[task] += 1;
                    *sleep = pause(task, now);
                }
            }
        }
        (wake_ups, steps)
    }

    #[test]
    fn periodic_tasks_of_a_resting_core_run_together_once_a_second() {
        assert_eq!(count_steps([50, 250, 500, 1000, 5000], true), (20, [20, 20, 20, 20, 4]));
        let (_, [steps]) = count_steps([500], false);
        assert_eq!(steps, 28);
    }

    #[test]
    fn periodic_tasks_wake_an_idle_core_at_most_four_times_a_second() {
        let (wake_ups, _) = count_steps([100, 250, 300, 500, 1000], false);
        assert!(wake_ups <= 4 * 21, "{wake_ups}");
    }

    #[test]
    fn a_rest_delays_only_periodic_sleeps_and_only_while_the_core_sleeps() {
        let timers = Timers::default();
        let now = Instant::now() + Duration::from_secs(3600);
        let ending = |mut sleep: Sleep, millis| {
            sleep.end = Some((now + Duration::from_millis(millis), millis));
            assert_eq!((&mut sleep).now_or_never(), None);
            sleep
        };
        timers.fire(now);
        let _periodic = ending(timers.sleep_periodic(LONG_SLEEP_MIN), 100);
        assert_eq!(timers.next(now, true), REST_INTERVAL);
        assert_eq!(timers.next(now, false), Duration::from_millis(100) + PERIODIC_SLACK);
        let timeout = ending(timers.sleep(LONG_SLEEP_MIN), 300);
        assert_eq!(timers.next(now, true), Duration::from_millis(300) + SLACK);
        drop(timeout);
        timers.fire(now + Duration::from_millis(100));
        assert_eq!(timers.next(now, true), Duration::MAX);
    }
}
