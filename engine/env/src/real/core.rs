//! One core: a named thread with an executor, a reactor, timers and wake-ups.
//!
//! What must hold:
//! - A panic on a core aborts the process, because a node must not continue without one of its cores.
//! - The executor runs the core's tasks. One task, [`drive`], is always runnable, and runs after all other
//!   runnable tasks. It submits operations to the reactor, wakes the receivers of messages, and fires timers.
//!   If no other task has run since its previous iteration, no task is runnable, and `drive` sleeps in the
//!   reactor until a completion, a timer or another core wakes it. A task that another thread wakes without a
//!   [`CoreWaker`] is noticed only in the next iteration.
//! - glommio's CPU topology is not used, because it ignores affinity and cgroups, and panics on some
//!   machines. This module pins the thread, within the affinity of the process, before the executor is
//!   created.

use super::backend::{self, IoBackend};
use super::disk_call::QueueId;
use super::executor::{Executor, Spawner};
use super::location::Location;
use super::long_slices::LongSlices;
use super::reactor::Reactor;
use super::recent_io::{InFlight, RecentIo};
use super::timers::Timers;
use super::turns::{self, Turns};
use super::{CoreWaker, RealEnv, cpus, memory, watchdog, worker};
use crate::{BusyClock, Env};
use futures::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// While tasks are runnable, the event loop checks the reactor at most once in this interval, because each
/// check may be a system call. CPU-bound tasks check the reactor more often ([`WORK_SLICE`]).
const REACTOR_CHECK_INTERVAL: Duration = Duration::from_micros(50);
/// CPU-bound tasks check the reactor and yield once this time has passed since the last check. A request that
/// has just arrived has to wait for that check.
const WORK_SLICE: Duration = Duration::from_micros(25);
/// Tasks that use sockets yield once this time has passed since the last check of the reactor. The slice is
/// longer than most requests take, because a task that yields has to wait for all other runnable tasks before
/// it continues.
const SOCKET_SLICE: Duration = Duration::from_micros(200);
/// How long a core that is shutting down waits for its outstanding disk operations.
const DRAIN_LIMIT: Duration = Duration::from_secs(10);
/// Interval between attempts to open a file, or to run a call on another thread, while no file descriptor is
/// free.
const DESCRIPTOR_RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// How many random numbers are read from the operating system at a time.
const RANDOM_REFILL: usize = 64;

/// Settings of a core.
#[derive(Clone, Debug)]
pub struct CoreOptions {
    /// The CPU to run on, which must be in the affinity mask of the process. If `None`, the core is pinned to
    /// the `index`-th CPU of that mask, wrapping around if there are more cores than CPUs. With `None`, the
    /// core is not pinned at all if the node has fewer cores than CPUs ([`cpus::set_core_count`]) or a quota
    /// for fewer CPUs.
    pub cpu: Option<usize>,
    /// The number of the core in the node, from 0.
    pub index: usize,
    /// The name of the thread. The kernel shows 15 bytes of it.
    pub name: String,
}

/// A running core.
pub struct CoreHandle {
    thread: JoinHandle<()>,
}

impl CoreHandle {
    /// Waits until the core's `main` has ended.
    pub fn join(self) {
        if self.thread.join().is_err() {
            unreachable!("a panic on a core ends the process");
        }
    }
}

/// Runs `main` as the first task of a new core. Returns once the core's executor and reactor are created, or
/// with the error that prevented that. When `main` finishes, the core drops its other tasks, waits up to
/// `DRAIN_LIMIT` for outstanding disk operations, and exits.
pub fn run_core<M, F>(options: CoreOptions, waker: Arc<CoreWaker>, main: M) -> io::Result<CoreHandle>
where
    M: FnOnce(Env) -> F + Send + 'static,
    F: Future<Output = ()> + 'static,
{
    let main: Main = Box::new(move |env| Box::pin(main(env)));
    let cpu = cpus::choose(options.cpu, options.index)?;
    waker.claim(&options.name);
    watchdog::watch(Arc::downgrade(&waker))?;
    worker::start(cpus::pool_threads())?;
    memory::start_freeing()?;
    let (report, started) = mpsc::sync_channel::<io::Result<()>>(1);
    let name = options.name.clone();
    let thread = std::thread::Builder::new().name(options.name).spawn(move || {
        let run = AssertUnwindSafe(|| run_core_here(cpu, &waker, main, &report));
        if let Err(panic) = std::panic::catch_unwind(run) {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let reason = text.or_else(|| panic.downcast_ref().copied()).unwrap_or("no text");
            // `eprintln` would not work here: its output in a test is lost when the process aborts.
            let _ = writeln!(io::stderr(), "core {name} panicked ({reason}): the process ends");
            std::process::abort();
        }
    })?;
    match started.recv() {
        Ok(Ok(())) => Ok(CoreHandle { thread }),
        Ok(Err(error)) => Err(error),
        Err(_) => unreachable!("a core reports before it ends"),
    }
}

/// The first task of a core. It is boxed so that the core's event loop is compiled once, in this crate, and
/// not again with the compiler settings of each calling crate.
type Main = Box<dyn FnOnce(Env) -> LocalBoxFuture<'static, ()> + Send>;

// Not inlined, so that profiles show this function at the bottom of each stack.
#[inline(never)]
fn run_core_here(
    cpu: Option<usize>,
    waker: &Arc<CoreWaker>,
    main: Main,
    report: &mpsc::SyncSender<io::Result<()>>,
) {
    let shares_cpu = cpus::are_oversubscribed();
    if let Some(id) = cpu
        && !core_affinity::set_for_current(core_affinity::CoreId { id })
    {
        tracing::warn!(cpu = id, "cannot pin the core to its CPU");
    }
    // The results of `report.send` are ignored, because sending fails only if the receiving thread has
    // exited.
    let (executor, reactor) = match start_backend(waker) {
        Ok(made) => {
            let _ = report.send(Ok(()));
            made
        }
        Err(error) => {
            let _ = report.send(Err(error));
            return;
        }
    };
    let core = Rc::new(Core {
        reactor,
        spawner: executor.spawner(),
        timers: Timers::default(),
        rest_condition: RefCell::new(Box::new(|| false)),
        waker: waker.clone(),
        tasks: Rc::default(),
        last_check: Cell::new(Instant::now()),
        slice_ended_in: Cell::new(None),
        long_slices: LongSlices::default(),
        turns: Rc::new(Turns::new(Instant::now())),
        recent_io: RecentIo::default(),
        busy_clock: BusyClock::default(),
        shares_cpu,
        random: RefCell::new(Vec::new()),
    });
    executor.run(waker, async move {
        let ended = Rc::new(Cell::new(None));
        let end = ended.clone();
        let env = Env::Real(RealEnv::new(core.clone()));
        let main = main(env);
        core.spawn(Box::pin(async move {
            main.await;
            end.set(Some(Instant::now()));
        }));
        drive(core, ended).await;
    });
    waker.retire();
}

fn start_backend(waker: &CoreWaker) -> io::Result<(Executor, Reactor)> {
    let choice = backend::chosen().map_err(io::Error::other)?;
    let start = |backend| Ok((Executor::new(backend)?, Reactor::new(backend, waker.eventfd()?)?));
    match start(choice.backend) {
        // Recent kernels count io_uring rings as locked memory, summed over all processes of a user. The
        // limit may therefore suffice for only some cores, and the remaining cores fall back to epoll.
        Err(error) if choice.backend == IoBackend::IoUring && !choice.was_asked_for => {
            let concession = format!(
                "some cores use epoll, because io_uring cannot be set up for them ({error}): allow more locked memory"
            );
            tracing::warn!(core = waker.name(), "{concession}");
            backend::concede(concession);
            start(IoBackend::Epoll)
        }
        started => started,
    }
}

/// The core's event loop, which the module documentation describes. Returns once `ended` is set and the
/// outstanding disk operations have completed, or `DRAIN_LIMIT` has passed.
async fn drive(core: Rc<Core>, ended: Rc<Cell<Option<Instant>>>) {
    let mut is_idle = false;
    loop {
        core.waker.tick();
        let mut now = Instant::now();
        core.end_turn(now);
        if is_idle && core.waker.begin_sleep() {
            core.sleep(now);
            core.waker.end_sleep();
            now = Instant::now();
            core.last_check.set(now);
        }
        core.turns.begin(now);
        core.check_reactor_if_due(now);
        core.wake_receivers();
        core.timers.fire(now);
        if let Some(since) = ended.get() {
            core.tasks.drop_all();
            if !core.reactor.is_busy() || since.elapsed() > DRAIN_LIMIT {
                return;
            }
        }
        // Every woken task runs during the following yield. If the poll count stays the same, no task is
        // runnable and the core is idle.
        let polled = core.tasks.polled.get();
        yield_once().await;
        is_idle = core.tasks.polled.get() == polled;
    }
}

/// Yields once, so that every task that is currently runnable can run.
async fn yield_once() {
    let mut has_yielded = false;
    std::future::poll_fn(|cx| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The tasks of one core, tracked so that the core can drop them at shutdown. An executor that exits never
/// drops its remaining tasks, so their files would stay open if the process kept running.
#[derive(Default)]
struct Tasks {
    slots: RefCell<Vec<Option<TaskSlot>>>,
    /// Positions in `slots` without a task.
    free: RefCell<Vec<usize>>,
    /// Total number of task polls.
    polled: Cell<u64>,
    /// Number of task polls that did no work and only resumed [`Core::is_idle`].
    polled_for_nothing: Cell<u64>,
}

type TaskSlot = Rc<RefCell<Option<LocalBoxFuture<'static, ()>>>>;

impl Tasks {
    /// Stores `task` in a free slot. Returns the slot's index and the slot.
    fn add(&self, task: LocalBoxFuture<'static, ()>) -> (usize, TaskSlot) {
        let slot = Rc::new(RefCell::new(Some(task)));
        let mut slots = self.slots.borrow_mut();
        let at = self.free.borrow_mut().pop().unwrap_or(slots.len());
        if at == slots.len() {
            slots.push(None);
        }
        slots[at] = Some(slot.clone());
        (at, slot)
    }

    fn remove(&self, at: usize) {
        self.slots.borrow_mut()[at] = None;
        self.free.borrow_mut().push(at);
    }

    /// Yields to every runnable task. Returns whether any task ran, not counting tasks that were themselves
    /// waiting in this function.
    async fn run_others(&self) -> bool {
        let work = || self.polled.get().wrapping_sub(self.polled_for_nothing.get());
        let before = work();
        yield_once().await;
        self.polled_for_nothing.set(self.polled_for_nothing.get().wrapping_add(1));
        work() != before
    }

    /// Drops all tasks. Must not be called from one of these tasks.
    fn drop_all(&self) {
        let slots: Vec<TaskSlot> = self.slots.borrow().iter().flatten().cloned().collect();
        for slot in slots {
            let task = slot.borrow_mut().take();
            drop(task);
        }
    }
}

/// Whether the process, or the machine, has too many open files.
fn lacks_descriptor(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// The state of one core that its modules share.
pub(super) struct Core {
    pub(super) reactor: Reactor,
    spawner: Spawner,
    pub(super) timers: Timers,
    /// The predicate that reports whether the core is resting, in which case periodic timers wake it only
    /// about once a second. See [`Env::rest_while`].
    pub(super) rest_condition: RefCell<Box<dyn Fn() -> bool>>,
    pub(super) long_slices: LongSlices,
    pub(super) turns: Rc<Turns>,
    pub(super) recent_io: RecentIo,
    pub(super) busy_clock: BusyClock,
    /// Whether the node has more cores than CPUs.
    shares_cpu: bool,
    waker: Arc<CoreWaker>,
    tasks: Rc<Tasks>,
    /// When the reactor was checked last.
    last_check: Cell<Instant>,
    /// The value of [`Tasks::polled`] during the most recent poll that used up its time slice.
    slice_ended_in: Cell<Option<u64>>,
    /// Random numbers from the operating system that were not used yet.
    random: RefCell<Vec<u64>>,
}

impl Core {
    /// Queues a task on this core. The new task inherits the work name of the running task, to which its run
    /// time is attributed.
    pub(super) fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        self.spawn_as(self.turns.work.get(), task);
    }

    /// Queues a task on this core, and attributes its run time to the name `work`. See [`Env::spawn_as`].
    pub(super) fn spawn_as(&self, work: &'static str, task: LocalBoxFuture<'static, ()>) {
        let turns = self.turns.clone();
        let tasks = self.tasks.clone();
        let (at, slot) = tasks.add(task);
        self.spawner.spawn(async move {
            std::future::poll_fn(|cx| {
                tasks.polled.set(tasks.polled.get().wrapping_add(1));
                turns.work.set(work);
                let polled = match &mut *slot.borrow_mut() {
                    Some(task) => task.as_mut().poll(cx),
                    None => Poll::Ready(()),
                };
                turns.ran(work, Instant::now());
                polled
            })
            .await;
            tasks.remove(at);
        });
    }

    /// See [`Env::is_resting`].
    pub(super) fn is_resting(&self) -> bool {
        self.rest_condition.borrow()()
    }

    /// Waits in the reactor until a completion, a timer or another core wakes this core.
    fn sleep(&self, now: Instant) {
        let is_resting = self.is_resting();
        let limit = self.timers.next(now, is_resting).min(watchdog::SLEEP_MAX);
        // The watchdog keeps watching a resting core that has disk operations, because submitting an
        // operation may block, and the watchdog has to detect that.
        if is_resting && !self.reactor.is_busy() {
            watchdog::unwatched(&self.waker, limit, || self.reactor.wait(limit));
        } else {
            self.reactor.wait(limit);
        }
    }

    fn end_turn(&self, now: Instant) {
        let took = self.turns.end(now, self.waker.name());
        self.long_slices.end_turn(took);
        let worked = if self.shares_cpu { self.turns.cpu_time() } else { self.busy_clock.read() + took };
        self.busy_clock.set(worked);
    }

    /// Records the start of a disk operation by the running task.
    pub(super) fn begin_io(&self, queue: QueueId, call: &'static str, bytes: u64) -> InFlight<'_> {
        self.recent_io.begin(queue, self.turns.work.get(), call, bytes)
    }

    /// Returns a handle that wakes this core from any thread.
    pub(super) fn waker(&self) -> Arc<CoreWaker> {
        self.waker.clone()
    }

    /// A random number from the operating system.
    pub(super) fn random_u64(&self) -> u64 {
        let mut unused = self.random.borrow_mut();
        if unused.is_empty() {
            let mut bytes = [0u8; RANDOM_REFILL * 8];
            if let Err(error) = getrandom::fill(&mut bytes) {
                panic!("the operating system returns no random numbers: {error}");
            }
            let (words, _) = bytes.as_chunks::<8>();
            unused.extend(words.iter().map(|word| u64::from_le_bytes(*word)));
        }
        match unused.pop() {
            Some(number) => number,
            None => unreachable!("filled above"),
        }
    }

    /// Opens a file or directory with `flags` (`libc::O_*`). While no file descriptor is free, it waits and
    /// retries instead of failing, because that error does not indicate a disk fault.
    pub(super) async fn open(&self, location: Location, flags: i32) -> io::Result<OwnedFd> {
        let mut has_waited = false;
        loop {
            match self.reactor.open(location.clone(), flags).await {
                Err(error) if lacks_descriptor(&error) => {
                    if !std::mem::replace(&mut has_waited, true) {
                        tracing::warn!(%error, path = %location.path.to_string_lossy(), "a file cannot be opened yet: raise LimitNOFILE");
                    }
                    self.timers.sleep(DESCRIPTOR_RETRY_INTERVAL).await;
                }
                opened => return opened,
            }
        }
    }

    /// Runs a rare system call that io_uring does not support. The call runs on another thread, because a
    /// failing disk may be slow to respond. While no file descriptor is free, or the call returns
    /// `WouldBlock`, this function waits and retries, because these errors do not indicate a disk fault.
    pub(super) async fn on_thread<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> io::Result<T> + Clone + Send + 'static,
    ) -> io::Result<T> {
        loop {
            let call = call.clone();
            match self.reactor.on_thread(move || call.clone()()).await {
                Err(error) if lacks_descriptor(&error) || error.kind() == io::ErrorKind::WouldBlock => {
                    self.timers.sleep(DESCRIPTOR_RETRY_INTERVAL).await;
                }
                answer => return answer,
            }
        }
    }

    /// Wakes the tasks that receive messages if another thread has sent this core a wake-up, and returns
    /// whether there was a wake-up. Many functions call this, so that a busy core notices messages without a
    /// system call.
    pub(super) fn wake_receivers(&self) -> bool {
        self.waker.wake_receivers()
    }

    /// Submits the queued operations to the kernel, and wakes the tasks whose operations have completed.
    pub(super) fn check_reactor(&self) {
        self.turns.ran(self.turns.work.get(), Instant::now());
        self.reactor.submit_and_reap();
        self.last_check.set(Instant::now());
        self.turns.ran(turns::SUBMISSION, self.last_check.get());
    }

    fn check_reactor_if_due(&self, now: Instant) {
        if now.duration_since(self.last_check.get()) >= REACTOR_CHECK_INTERVAL {
            self.check_reactor();
        }
    }

    /// Lets other tasks run before a socket is used, if the time slice is used up or if messages have arrived.
    pub(super) async fn yield_if_needed(&self) {
        if self.long_slices.has_time_left() {
            return;
        }
        if self.wake_receivers() || self.last_check.get().elapsed() >= SOCKET_SLICE {
            yield_once().await;
        }
    }

    /// Lets other tasks run after a piece of CPU-bound work, if the time slice is used up or if messages have
    /// arrived. The reactor is checked before yielding. Otherwise the yielding task would be queued ahead of
    /// requests that have arrived meanwhile, and those requests would also wait for its next slice.
    ///
    /// The slice stays used up until the task returns to the executor, because a task may poll many futures
    /// and continues with the next future when one of them yields.
    pub(super) async fn yield_after_work(&self) {
        // Incoming messages do not cut a long time slice short, because on a busy node they arrive
        // constantly.
        if self.long_slices.has_time_left() {
            return;
        }
        let this_poll = Some(self.tasks.polled.get());
        if self.slice_ended_in.get() != this_poll && self.last_check.get().elapsed() >= WORK_SLICE {
            self.slice_ended_in.set(this_poll);
            self.check_reactor();
        }
        if self.wake_receivers() || self.slice_ended_in.get() == this_poll {
            yield_once().await;
        }
    }

    /// Yields to every runnable task. If a check of the reactor is due, it happens first, so that tasks whose
    /// operations have completed run too.
    pub(super) async fn yield_now(&self) {
        self.wake_receivers();
        self.check_reactor_if_due(Instant::now());
        yield_once().await;
    }

    /// See [`Env::is_idle`].
    pub(super) async fn is_idle(&self) -> bool {
        if self.tasks.run_others().await {
            return false;
        }
        self.check_reactor();
        if self.reactor.is_busy() {
            // Operations that would block run on other threads, which may share this CPU. Yield the CPU to
            // them, because next to a core that never sleeps they could otherwise wait until the core's
            // scheduler time slice expires.
            std::thread::yield_now();
            self.check_reactor();
        }
        self.wake_receivers();
        !self.tasks.run_others().await
    }
}
