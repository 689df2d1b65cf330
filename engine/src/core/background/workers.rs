//! Background work. A worker consists of a name and a step function. A loop runs the steps of each worker,
//! and records the worker's status for operators.
//!
//! What must hold: the steps of one worker never overlap. Each worker has its own task, so that a waiting
//! step delays no other worker. A step keeps its state in its closure, and reports failures with
//! [`Core::attempted`]. The next step is the retry.
//!
//! Most of the cost of an idle core comes from waking up. So the pauses of its workers are aligned to end
//! together, each up to [`times::IDLE_STEP_INTERVAL`] late.

use crate::core::Core;
use crate::stats::report::{WorkerError, WorkerReport};
use crate::times;
use buckets_env::{Env, Instant};
use buckets_ring::id::GroupId;
use futures::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// When a worker takes its next step.
pub enum Next {
    /// After a pause. An idle core lengthens the pause by up to a second, and a core that rests (see
    /// `idle`) by about one more second.
    After(Duration),
    /// As soon as this future completes.
    When(LocalBoxFuture<'static, ()>),
    /// The worker terminates, for example because its disk was closed.
    End,
}

impl Next {
    /// Schedules the next step without a pause.
    pub fn at_once() -> Next {
        Next::When(Box::pin(async {}))
    }
}

/// The workers of one core. Workers with the same name, such as the scrubs of the core's disks, are reported
/// as one.
#[derive(Default)]
pub(crate) struct Workers {
    by_name: RefCell<BTreeMap<&'static str, Rc<Worker>>>,
    /// The worker whose step is being polled.
    current: RefCell<Option<Rc<Worker>>>,
}

#[derive(Default)]
struct Worker {
    steps_under_way: Cell<u32>,
    last_step_ended: Cell<Option<Instant>>,
    errors: Cell<u64>,
    last_error: RefCell<Option<(Instant, String)>>,
}

impl Workers {
    /// Polls `step` as a step of `worker`.
    async fn run<T>(&self, env: &Env, worker: &Rc<Worker>, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        worker.steps_under_way.set(worker.steps_under_way.get() + 1);
        let result = poll_fn(|context| {
            let outer = self.current.replace(Some(worker.clone()));
            let polled = step.as_mut().poll(context);
            self.current.replace(outer);
            polled
        })
        .await;
        worker.steps_under_way.set(worker.steps_under_way.get() - 1);
        worker.last_step_ended.set(Some(env.now()));
        result
    }

    /// Records an error as the last error of the worker whose step is being polled. Does nothing outside a
    /// worker's step.
    pub(in crate::core) fn note_error(
        &self,
        work: &str,
        subject: &dyn Display,
        error: &dyn Display,
        now: Instant,
    ) {
        let Some(worker) = &*self.current.borrow() else { return };
        let text = match subject.to_string() {
            subject if subject.is_empty() => format!("cannot {work}: {error}"),
            subject => format!("cannot {work} ({subject}): {error}"),
        };
        worker.errors.set(worker.errors.get() + 1);
        worker.last_error.replace(Some((now, text)));
    }

    pub(crate) fn report(&self, now: Instant) -> BTreeMap<String, WorkerReport> {
        let report = |worker: &Worker| WorkerReport {
            is_busy: worker.steps_under_way.get() > 0,
            last_run_seconds: worker.last_step_ended.get().map(|at| now.since(at).as_secs()),
            errors: worker.errors.get(),
            last_error: (worker.last_error.borrow().clone())
                .map(|(at, text)| WorkerError { seconds: now.since(at).as_secs(), text }),
        };
        self.by_name.borrow().iter().map(|(name, worker)| ((*name).to_owned(), report(worker))).collect()
    }
}

impl Core {
    /// Starts a worker. `first` specifies when it takes its first step. The return value of each step
    /// specifies when the next step is due.
    pub(crate) fn start_worker(
        self: &Rc<Self>,
        name: &'static str,
        first: Next,
        mut step: impl AsyncFnMut(&Rc<Core>) -> Next + 'static,
    ) {
        let core = self.clone();
        let worker = self.workers.by_name.borrow_mut().entry(name).or_default().clone();
        self.env.spawn_as(name, async move {
            let mut next = first;
            loop {
                match next {
                    Next::After(pause) if pause < times::POLL_FAST => {
                        core.env.sleep(core.lengthen_if_idle(pause)).await;
                    }
                    Next::After(pause) => core.env.sleep_periodic(core.lengthen_if_idle(pause)).await,
                    Next::When(is_due) => is_due.await,
                    Next::End => return,
                }
                next = core.workers.run(&core.env, &worker, step(&core)).await;
            }
        });
    }

    /// On an idle core, lengthens a pause so that it ends together with the pauses of the other workers.
    fn lengthen_if_idle(&self, pause: Duration) -> Duration {
        let now = self.env.now();
        if pause.is_zero() || !self.has_nothing_to_do(now) {
            return pause;
        }
        let end = now.after(pause).0.checked_next_multiple_of(times::IDLE_STEP_INTERVAL.as_nanos() as u64);
        end.map_or(pause, |end| Instant(end).since(now))
    }

    /// Returns whether this core is idle. Core 0 is never idle, because it works for the whole node.
    fn has_nothing_to_do(&self, now: Instant) -> bool {
        self.number != 0
            && !self.host.has_replicas()
            && now.since(self.started) >= times::START_PERIOD
            && self.open_reads.is_empty()
            && !self.map.disks_of(self.map.own).any(|(disk, _)| self.owns(disk))
            && self.current.is_idle(now)
    }

    /// Starts a worker that pauses for `interval` before each step.
    pub(crate) fn work_every(
        self: &Rc<Self>,
        name: &'static str,
        interval: Duration,
        mut step: impl AsyncFnMut(&Rc<Core>) + 'static,
    ) {
        self.start_worker(name, Next::After(interval), async move |core| {
            step(core).await;
            Next::After(interval)
        });
    }

    /// Starts a worker whose step calls `attempt` for each partition that this core leads. `work` is a phrase
    /// that follows "cannot" in error messages.
    pub(crate) fn work_in_led_groups<T, E: Display>(
        self: &Rc<Self>,
        name: &'static str,
        interval: Duration,
        work: &'static str,
        mut attempt: impl AsyncFnMut(&Rc<Core>, GroupId) -> Result<T, E> + 'static,
    ) {
        self.work_every(name, interval, async move |core| {
            for group in core.led_groups() {
                core.attempted(work, group, attempt(core, group).await);
            }
        });
    }

    /// Continues a part of the current step in a separate task. The step's worker counts as busy meanwhile,
    /// and the errors of the task are attributed to that worker.
    pub(crate) fn spawn_part_of_step(self: &Rc<Self>, part: impl Future<Output = ()> + 'static) {
        let core = self.clone();
        let worker = self.workers.current.borrow().clone().unwrap_or_default();
        self.env.spawn(async move { core.workers.run(&core.env, &worker, part).await });
    }
}
