//! The threads that make the blocking system calls of one core where io_uring is not available, or does not
//! support the call.
//!
//! What must hold:
//! - Each device has its own threads, so a hanging disk does not delay other disks. Threads are started on
//!   demand, and all but one exit when idle. The last thread also exits if, on that device, the core only
//!   reads files that other cores have opened.
//! - While calls are waiting and the thread limit allows it, one thread is being woken or started for them.
//!   That thread wakes the next thread before it blocks in its own call. The core therefore makes one system
//!   call for many operations, and short calls need few threads.
//! - A finished call is passed back to the core with everything it owns, so buffers return to the core's
//!   pool.
//! - A call whose future was dropped before the call began is not executed, and such calls do not pile up in
//!   the queue of a hanging disk.

use super::disk_call::QueueId;
use super::kernel;
use futures::channel::oneshot;
use rustix::thread::{sched_getaffinity, sched_setaffinity};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Maximum number of threads for one device. This also limits how many of a core's operations are in flight
/// on that device.
const THREADS_PER_DEVICE_MAX: usize = 16;
/// Maximum number of threads for operations on paths (open, rename, remove). All disks share that queue, so
/// the limit is high enough that one hanging disk should not occupy every thread.
const THREADS_FOR_NAMES_MAX: usize = 128;
/// Surplus threads exit after being idle for this time. A container may limit the number of threads, so
/// threads started for a burst must not linger.
const IDLE_MAX: Duration = Duration::from_secs(1);
const STACK_BYTES: usize = 256 << 10;

trait Job: Send {
    /// Executes the job on a disk thread.
    fn run(&mut self);
    /// Completes the job on the core's thread, after `run`.
    fn finish(self: Box<Self>) {}
    fn is_abandoned(&self) -> bool {
        false
    }
}

struct Call<F, T> {
    call: F,
    result: Option<T>,
    answer: oneshot::Sender<T>,
}

impl<F: Fn() -> T + Send, T: Send> Job for Call<F, T> {
    fn run(&mut self) {
        self.result = (!self.is_abandoned()).then(&self.call);
    }

    fn is_abandoned(&self) -> bool {
        self.answer.is_canceled()
    }

    fn finish(self: Box<Self>) {
        if let Some(result) = self.result {
            // If the caller has stopped waiting, the result is dropped here, which closes any file that the
            // call opened.
            let _ = self.answer.send(result);
        }
    }
}

struct Close(Option<OwnedFd>);

impl Job for Close {
    fn run(&mut self) {
        self.0 = None;
    }
}

/// The handle through which a core submits jobs to its disk threads and collects the results.
pub(super) struct DiskThreads {
    /// The job queues, indexed by [`QueueId`].
    queues: RefCell<Vec<Queue>>,
    ended: Arc<Ended>,
    /// The number of jobs that were queued and that `reap` has not collected yet.
    outstanding: Cell<usize>,
}

struct Queue {
    /// The device that this queue serves, or `None` for [`QueueId::NAMES`].
    device: Option<u64>,
    unsubmitted: Vec<Box<dyn Job>>,
    /// Whether starting a thread for the submitted jobs has failed, so that the next `submit` must try again.
    lacks_thread: bool,
    pool: Arc<Pool>,
}

/// Completed jobs that are waiting for the core to collect them.
struct Ended {
    state: Mutex<EndedState>,
    wake_up: OwnedFd,
}

#[derive(Default)]
struct EndedState {
    jobs: Vec<Box<dyn Job>>,
    is_core_asleep: bool,
}

/// The threads of one queue.
struct Pool {
    state: Mutex<PoolState>,
    is_needed: Condvar,
    threads_max: usize,
    ended: Arc<Ended>,
}

#[derive(Default)]
struct PoolState {
    jobs: VecDeque<Box<dyn Job>>,
    threads: usize,
    idle: usize,
    /// Whether a thread was woken or started, and has not checked `jobs` yet.
    is_thread_coming: bool,
    /// Whether a thread has taken a job since the core last found the queue too long. If not, the disk may be
    /// hanging.
    has_taken_job: bool,
    is_closed: bool,
    /// Number of threads that stay alive when idle.
    threads_min: usize,
}

impl DiskThreads {
    /// Creates the disk thread pools of a core. Threads write to the eventfd `wake_up` when a job completes
    /// while the core sleeps.
    pub(super) fn new(wake_up: OwnedFd) -> DiskThreads {
        let ended = Arc::new(Ended { state: Mutex::default(), wake_up });
        let names = Queue::new(None, THREADS_FOR_NAMES_MAX, &ended);
        lock(&names.pool.state).threads_min = 1;
        DiskThreads { queues: RefCell::new(vec![names]), ended, outstanding: Cell::new(0) }
    }

    pub(super) fn queue_of(&self, device: u64) -> QueueId {
        let queue = self.queue_of_shared(device);
        lock(&self.queues.borrow()[queue.0 as usize].pool.state).threads_min = 1;
        queue
    }

    /// Returns the queue of `device`, for a file that another core has opened. Unlike `queue_of`, this does
    /// not keep an idle thread alive.
    pub(super) fn queue_of_shared(&self, device: u64) -> QueueId {
        let mut queues = self.queues.borrow_mut();
        let at = queues.iter().position(|queue| queue.device == Some(device)).unwrap_or_else(|| {
            queues.push(Queue::new(Some(device), THREADS_PER_DEVICE_MAX, &self.ended));
            queues.len() - 1
        });
        QueueId(at as u32)
    }

    pub(super) async fn on_file<T: Send + 'static>(
        &self,
        queue: QueueId,
        file: &Arc<OwnedFd>,
        call: impl Fn(&OwnedFd) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = file.clone();
        self.run(queue, move || call(&file)).await
    }

    pub(super) async fn on_names<T: Send + 'static>(
        &self,
        call: impl Fn() -> rustix::io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        Ok(self.run(QueueId::NAMES, call).await?)
    }

    pub(super) fn close(&self, file: OwnedFd) {
        self.enqueue(QueueId::NAMES, Box::new(Close(Some(file))));
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        queue: QueueId,
        call: impl Fn() -> T + Send + 'static,
    ) -> T {
        let (answer, answered) = oneshot::channel();
        self.enqueue(queue, Box::new(Call { call, result: None, answer }));
        answered.await.unwrap_or_else(|_| unreachable!("a call that is waited for is made"))
    }

    fn enqueue(&self, queue: QueueId, job: Box<dyn Job>) {
        self.outstanding.set(self.outstanding.get() + 1);
        self.queues.borrow_mut()[queue.0 as usize].unsubmitted.push(job);
    }

    /// Hands the queued jobs to the threads.
    pub(super) fn submit(&self) {
        let mut queues = self.queues.borrow_mut();
        for queue in queues.iter_mut().filter(|queue| !queue.unsubmitted.is_empty() || queue.lacks_thread) {
            let mut state = lock(&queue.pool.state);
            // If the queue is long and not moving, remove the abandoned jobs. Nothing else shortens the queue
            // of a hanging disk.
            if state.jobs.len() > queue.pool.threads_max && !std::mem::take(&mut state.has_taken_job) {
                let jobs = std::mem::take(&mut state.jobs).into_iter();
                let (abandoned, wanted): (VecDeque<_>, _) = jobs.partition(|job| job.is_abandoned());
                state.jobs = wanted;
                abandoned.into_iter().for_each(|job| self.ended.add(job));
            }
            state.jobs.extend(queue.unsubmitted.drain(..));
            let is_first = state.threads == 0;
            // A failure to start a thread matters only if the pool has none, because a running thread
            // eventually executes all jobs.
            let refusal = match queue.pool.call_thread(state) {
                Err(error) if is_first => Some(error),
                _ => None,
            };
            if let Some(error) = refusal.as_ref()
                && !queue.lacks_thread
            {
                tracing::warn!(%error, "a disk waits for a thread: raise the limit on processes");
            }
            queue.lacks_thread = refusal.is_some();
        }
    }

    /// Must be called before the core sleeps, and be followed by [`DiskThreads::reap`]. Returns false if the
    /// core must not sleep, because jobs have completed.
    pub(super) fn begin_sleep(&self) -> bool {
        let mut ended = lock(&self.ended.state);
        ended.is_core_asleep = ended.jobs.is_empty();
        ended.is_core_asleep
    }

    /// Wakes the tasks whose calls have completed.
    pub(super) fn reap(&self) {
        let EndedState { jobs, .. } = std::mem::take(&mut *lock(&self.ended.state));
        self.outstanding.set(self.outstanding.get() - jobs.len());
        jobs.into_iter().for_each(Job::finish);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.outstanding.get() > 0
    }
}

impl Queue {
    fn new(device: Option<u64>, threads_max: usize, ended: &Arc<Ended>) -> Queue {
        let pool =
            Pool { state: Mutex::default(), is_needed: Condvar::new(), threads_max, ended: ended.clone() };
        Queue { device, unsubmitted: Vec::new(), lacks_thread: false, pool: Arc::new(pool) }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        lock(&self.pool.state).is_closed = true;
        self.pool.is_needed.notify_all();
    }
}

impl Pool {
    /// Wakes or starts a thread if jobs are waiting, unless a thread is already being woken or started.
    fn call_thread(self: &Arc<Self>, mut state: MutexGuard<'_, PoolState>) -> io::Result<()> {
        if state.jobs.is_empty() || state.is_thread_coming {
            return Ok(());
        }
        if state.idle > 0 {
            state.is_thread_coming = true;
            drop(state);
            self.is_needed.notify_one();
        } else if state.threads < self.threads_max {
            let pool = self.clone();
            let thread = std::thread::Builder::new().name("disk-io".to_owned()).stack_size(STACK_BYTES);
            thread.spawn(move || pool.work())?;
            state.threads += 1;
            state.is_thread_coming = true;
        }
        Ok(())
    }

    fn work(self: &Arc<Self>) {
        // Block signals, because on some file systems a signal would make a flush fail.
        kernel::block_signals();
        // This thread has inherited its core's pinning to one CPU, so widen its affinity to the whole
        // process's. A failure only costs performance.
        let _ =
            sched_getaffinity(Some(rustix::process::getpid())).and_then(|all| sched_setaffinity(None, &all));
        lock(&self.state).is_thread_coming = false;
        while let Some(mut job) = self.next_job() {
            job.run();
            self.ended.add(job);
        }
    }

    /// Waits for a job. Returns `None` if this thread should exit.
    fn next_job(self: &Arc<Self>) -> Option<Box<dyn Job>> {
        let mut state = lock(&self.state);
        while state.jobs.is_empty() && !state.is_closed {
            state.idle += 1;
            // A thread that stays alive has no reason to wake up while it is idle.
            let limit = if state.threads > state.threads_min { IDLE_MAX } else { Duration::MAX };
            let waited;
            (state, waited) =
                self.is_needed.wait_timeout(state, limit).unwrap_or_else(PoisonError::into_inner);
            state.idle -= 1;
            state.is_thread_coming = false;
            if waited.timed_out() && state.jobs.is_empty() && state.threads > state.threads_min {
                state.threads -= 1;
                return None;
            }
        }
        let job = state.jobs.pop_front();
        state.has_taken_job = true;
        // If no additional thread can be started, this thread executes the remaining jobs later, so the error
        // is ignored.
        let _ = self.call_thread(state);
        job
    }
}

impl Ended {
    fn add(&self, job: Box<dyn Job>) {
        let mut state = lock(&self.state);
        state.jobs.push(job);
        if std::mem::take(&mut state.is_core_asleep) {
            drop(state);
            // The error is ignored, because the write fails only if the eventfd's 64-bit counter is at its
            // maximum.
            let _ = rustix::io::write(&self.wake_up, &1_u64.to_ne_bytes());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning is ignored, because no code panics while it holds these mutexes.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::pin::pin;
    use std::sync::RwLock;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn holds_soon(disks: &DiskThreads, mut holds: impl FnMut() -> bool) -> bool {
        (0..20_000).any(|_| {
            disks.submit();
            std::thread::sleep(Duration::from_millis(1));
            disks.reap();
            holds()
        })
    }

    #[test]
    fn a_hanging_disk_stops_no_other_and_its_abandoned_calls_are_not_made() {
        static DISK: RwLock<()> = RwLock::new(());
        static BEGUN: AtomicUsize = AtomicUsize::new(0);
        let disks = DiskThreads::new(kernel::eventfd().unwrap());
        let hang = DISK.write().unwrap();
        let call = || {
            BEGUN.fetch_add(1, Ordering::SeqCst);
            drop(DISK.read());
        };
        let calls = (0..2 * THREADS_PER_DEVICE_MAX).map(|_| Box::pin(disks.run(disks.queue_of(1), call)));
        let mut calls: Vec<_> = calls.collect();
        assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
        assert!(holds_soon(&disks, || BEGUN.load(Ordering::SeqCst) == THREADS_PER_DEVICE_MAX));

        let mut other = pin!(disks.run(disks.queue_of(2), || 7));
        assert!(holds_soon(&disks, || other.as_mut().now_or_never() == Some(7)));

        drop(calls);
        for _ in 0..1000 {
            assert!(disks.run(disks.queue_of(1), call).now_or_never().is_none());
            disks.submit();
            disks.reap();
        }
        assert!((THREADS_PER_DEVICE_MAX..3 * THREADS_PER_DEVICE_MAX).contains(&disks.outstanding.get()));
        drop(hang);
        assert!(holds_soon(&disks, || !disks.is_busy()));
        assert_eq!(BEGUN.load(Ordering::SeqCst), THREADS_PER_DEVICE_MAX);
        assert!(holds_soon(&disks, || lock(&disks.queues.borrow()[1].pool.state).threads == 1));
    }
}
