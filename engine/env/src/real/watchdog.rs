//! Watches the cores from outside: one thread for each process, started with the first core.
//!
//! What must hold:
//! - A core that makes no progress is woken: glommio can put an executor to sleep that has runnable tasks, and nothing inside it ends that sleep
//!   (see `executor`). A wake-up from another thread does. If the executor has nothing to do, it changes nothing.
//! - A core that makes no progress for more than a second is reported once. The cause is a task that computes or blocks for that long, which
//!   stops all connections and disks of the core, and the core cannot report that itself. If it continues, it logs what ran (`turns`).

use super::CoreWaker;
use std::io;
use std::sync::{Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Longer than a core sleeps.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
pub(super) const STALL_MIN: Duration = Duration::from_secs(1);

/// Called with a core's name and the length of the stall so far.
type Report = dyn Fn(&str, Duration) + Send;

struct Watch {
    cores: Vec<Watched>,
    running: bool,
    report: Option<Box<Report>>,
}

static WATCH: Mutex<Watch> = Mutex::new(Watch { cores: Vec::new(), running: false, report: None });

struct Watched {
    waker: Weak<CoreWaker>,
    ticks: u64,
    since: Instant,
    reported: bool,
}

/// Watches a core until it retires.
pub(super) fn watch(waker: Weak<CoreWaker>) -> io::Result<()> {
    let mut watch = WATCH.lock().unwrap_or_else(PoisonError::into_inner);
    watch.cores.push(Watched { waker, ticks: 0, since: Instant::now(), reported: false });
    if !watch.running {
        std::thread::Builder::new().name("watchdog".to_owned()).spawn(run)?;
        watch.running = true;
    }
    Ok(())
}

/// Calls `report` for each stalled core, in addition to the log.
pub fn on_stall(report: impl Fn(&str, Duration) + Send + 'static) {
    WATCH.lock().unwrap_or_else(PoisonError::into_inner).report = Some(Box::new(report));
}

fn run() {
    loop {
        std::thread::sleep(CHECK_INTERVAL);
        let mut watch = WATCH.lock().unwrap_or_else(PoisonError::into_inner);
        let Watch { cores, report, .. } = &mut *watch;
        let now = Instant::now();
        cores.retain_mut(|core| match core.waker.upgrade() {
            Some(waker) if !waker.is_retired() => {
                if let Some(stall) = core.check(&waker, now) {
                    tracing::error!(core = waker.name(), ms = stall.as_millis() as u64, "a core has stalled");
                    if let Some(report) = report {
                        report(waker.name(), stall);
                    }
                }
                true
            }
            _ => false,
        });
    }
}

impl Watched {
    /// Wakes the core if it has made no progress since the last check. Returns the length of a stall, once for each.
    fn check(&mut self, waker: &CoreWaker, now: Instant) -> Option<Duration> {
        let ticks = waker.ticks();
        if ticks != self.ticks {
            self.ticks = ticks;
            self.since = now;
            self.reported = false;
            return None;
        }
        waker.wake_executor();
        let stall = now.duration_since(self.since);
        if stall < STALL_MIN || self.reported || ticks == 0 {
            return None;
        }
        self.reported = true;
        Some(stall)
    }
}
