//! All access to the outside world: disk files, network streams, clocks, randomness, tasks and messages
//! between cores.
//!
//! What must hold:
//! - No other crate of the engine, the RPC or the S3 front end uses glommio or io_uring, reads a clock, draws
//!   a random number or accesses a file. TLS is an exception: certificates are checked against the real wall
//!   clock. The S3 front end's modules `pem_file` and `text_file` are another, because they access files such
//!   as certificates directly.
//! - [`Env`], files and sockets dispatch to the real implementation ([`real`]) or, with the feature `sim`, to
//!   the simulated one ([`sim`]): one thread, virtual time, one seed.
//! - An [`Env`] belongs to one core and is `!Send`. Cores exchange only owned data ([`AlignedBytes`],
//!   [`bytes::Bytes`], plain structs), through a [`CoreSender`].

pub mod buffer;
mod busy_clock;
mod core_link;
mod cpu_cache;
mod fair_lock;
mod fair_queue;
mod fair_shares;
mod fault;
mod file;
mod flush_switch;
mod huge_pages;
mod net;
mod notify;
pub mod panics;
pub mod real;
pub mod release;
mod rotation;
#[cfg(feature = "sim")]
pub mod sim;
pub mod stalls;
mod wait;

pub use buffer::{ALIGNMENT, AlignedBuf, AlignedBytes};
pub use busy_clock::BusyClock;
pub use core_link::{CoreReceiver, CoreSender, Overloaded, WakeCore, core_queue};
pub use cpu_cache::{evict, prefetch};
pub use fair_lock::{FairGuard, FairLock};
pub use fair_queue::{FairQueue, Waiting};
pub use fair_shares::{FairShares, NO_ACCOUNT, SenderId};
pub use fault::{DiskFaults, Fault};
pub use file::{File, OpenMode, SharedFile, WriteMode, is_out_of_space};
pub use flush_switch::FlushSwitch;
pub use net::{DetachedStream, Listener, ReadHalf, Stream, WriteHalf};
pub use notify::{Notify, NotifyAll};
pub use rotation::Rotation;
pub use wait::WaitList;

use std::future::{Future, poll_fn};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The minimum time that background work computes before it pauses ([`Env::with_share`]). This is less than
/// the time slice of computing tasks, about 25 us, so that the work pauses after every slice. Frequent pauses
/// matter because client processes on the same machine may not get the CPU until the core sleeps.
const BACKGROUND_STRETCH: Duration = Duration::from_micros(20);
/// Background work pauses in proportion to how long it has just computed, but that time is capped at this
/// value. A longer time usually means that the process was stopped, or that another process had the CPU. A
/// pause in proportion to it would needlessly delay requests that wait for the work.
const BACKGROUND_STRETCH_MAX: Duration = Duration::from_millis(1);

/// A point on the monotonic clock, in nanoseconds since an arbitrary start. Instants of different nodes cannot be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later than `self`.
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
    /// This instant minus `duration`, saturating.
    pub fn before(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
    /// This instant plus `duration`, saturating.
    pub fn after(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// How a process does its I/O, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IoReport {
    /// `io_uring`, `epoll` or `simulated`.
    pub backend: String,
    /// Why this back end was chosen.
    pub reason: String,
    /// One sentence for each feature that the process has to do without, such as O_DIRECT on a disk.
    pub concessions: Vec<String>,
}

/// The environment of one core. Cheap to clone; `!Send`.
#[derive(Clone)]
pub enum Env {
    /// A thread with io_uring or epoll.
    Real(real::RealEnv),
    /// The simulator.
    #[cfg(feature = "sim")]
    Sim(sim::SimEnv),
}

macro_rules! dispatch {
    ($self:ident, $inner:ident => $body:expr) => {
        match $self {
            Self::Real($inner) => $body,
            #[cfg(feature = "sim")]
            Self::Sim($inner) => $body,
        }
    };
}
pub(crate) use dispatch;

impl Env {
    /// Monotonic time.
    pub fn now(&self) -> Instant {
        dispatch!(self, e => e.now())
    }

    /// Returns the wall-clock time in milliseconds since 1970, for timestamps such as `Last-Modified` and for
    /// signatures. The wall clock can jump, so use `now` to measure durations and to order events on one
    /// node.
    pub fn unix_millis(&self) -> u64 {
        dispatch!(self, e => e.unix_millis())
    }

    /// The CPU time of this process; zero in the simulator.
    pub fn cpu_time(&self) -> Duration {
        dispatch!(self, e => e.cpu_time())
    }

    /// Returns the clock from which other cores can read how busy this core is.
    pub fn busy_clock(&self) -> BusyClock {
        match self {
            Env::Real(env) => env.busy_clock(),
            #[cfg(feature = "sim")]
            Env::Sim(_) => BusyClock::default(),
        }
    }

    /// Returns how many more bytes of memory this process may use before the machine or its control group
    /// runs short, or `None` if that is unknown.
    pub fn available_memory(&self) -> Option<u64> {
        dispatch!(self, e => e.available_memory())
    }

    /// How this process does its I/O.
    pub fn io_report(&self) -> IoReport {
        match self {
            Env::Real(_) => real::io_report(),
            #[cfg(feature = "sim")]
            Env::Sim(_) => IoReport { backend: "simulated".to_owned(), ..IoReport::default() },
        }
    }

    /// Returns a random number from the operating system, or in the simulator from its seed.
    pub fn random_u64(&self) -> u64 {
        dispatch!(self, e => e.random_u64())
    }

    /// Sixteen random bytes, for object ids and UUIDs.
    pub fn random_id(&self) -> [u8; 16] {
        let mut id = [0u8; 16];
        id[..8].copy_from_slice(&self.random_u64().to_le_bytes());
        id[8..].copy_from_slice(&self.random_u64().to_le_bytes());
        id
    }

    /// Runs `task` to completion on this core. The task is cancelled only when the core shuts down, or in the
    /// simulator when its node crashes.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        // `never_contain` keeps an enclosing `contain` from catching a panic inside the executor, because
        // glommio cannot continue after such a panic.
        panics::never_contain(|| dispatch!(self, e => e.spawn(Box::pin(task))));
    }

    /// Like [`Env::spawn`], but `work` is the name under which operators see the task as a cause of
    /// [`stalls`]. Tasks spawned by this task inherit the name.
    pub fn spawn_as(&self, work: &'static str, task: impl Future<Output = ()> + 'static) {
        match self {
            Env::Real(env) => panics::never_contain(|| env.spawn_as(work, Box::pin(task))),
            #[cfg(feature = "sim")]
            Env::Sim(_) => self.spawn(task),
        }
    }

    /// Returns the durations of this core's event loop iterations (turns). Empty in the simulator.
    pub fn turns(&self) -> stalls::Durations {
        match self {
            Env::Real(env) => env.turns(),
            #[cfg(feature = "sim")]
            Env::Sim(_) => stalls::Durations::default(),
        }
    }

    /// Like [`Env::spawn`], for tasks that usually complete immediately, such as a read from memory. Polls
    /// `task` right away, and spawns it only if it has to wait.
    pub fn run_at_once(&self, task: impl Future<Output = ()> + 'static) {
        let mut task = Box::pin(task);
        // A no-op waker is enough, because a pending task is polled again once it is spawned.
        panics::never_contain(|| {
            if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                dispatch!(self, e => e.spawn(task));
            }
        });
    }

    /// Waits for `duration`. Other tasks get to run even if `duration` is zero. On an idle core, a wait of
    /// 100 ms or more may take 50 ms longer.
    pub async fn sleep(&self, duration: Duration) {
        dispatch!(self, e => e.sleep(duration).await)
    }

    /// Sleeps between the rounds of a task that polls for work. Like [`Env::sleep`], but on an idle core even
    /// a short sleep may take 250 ms longer, and about a second longer while the core is resting
    /// ([`Env::rest_while`]).
    pub async fn sleep_periodic(&self, duration: Duration) {
        match self {
            Env::Real(env) => env.sleep_periodic(duration).await,
            #[cfg(feature = "sim")]
            Env::Sim(env) => env.sleep(duration).await,
        }
    }

    /// Like [`Env::timeout`], for a task that checks for work after `duration` or when `event` occurs. The
    /// timeout has the coarse precision of [`Env::sleep_periodic`].
    pub async fn timeout_periodic<T>(&self, duration: Duration, event: impl Future<Output = T>) -> Option<T> {
        match futures::future::select(pin!(event), pin!(self.sleep_periodic(duration))).await {
            futures::future::Either::Left((value, _)) => Some(value),
            futures::future::Either::Right(_) => None,
        }
    }

    /// Puts this core into a resting mode while `condition` holds. In that mode, [`Env::sleep_periodic`]
    /// wakes the core only about once a second. The core calls `condition` each time before it sleeps.
    /// Simulated cores never rest.
    pub fn rest_while(&self, condition: impl Fn() -> bool + 'static) {
        match self {
            Env::Real(env) => env.rest_while(Box::new(condition)),
            #[cfg(feature = "sim")]
            Env::Sim(_) => {}
        }
    }

    /// Whether the condition of [`Env::rest_while`] holds.
    pub fn is_resting(&self) -> bool {
        match self {
            Env::Real(env) => env.is_resting(),
            #[cfg(feature = "sim")]
            Env::Sim(_) => false,
        }
    }

    /// Lets other tasks run if the computing tasks have used up their time slice of about 25 us, or if a
    /// message from another core has arrived. Call it between pieces of CPU work.
    pub async fn yield_if_needed(&self) {
        dispatch!(self, e => e.yield_if_needed().await)
    }

    /// Lets every other runnable task run once. This includes tasks whose disk operation or socket has been
    /// ready for at least about 50 us.
    pub async fn yield_now(&self) {
        dispatch!(self, e => e.yield_now().await)
    }

    /// Lets every other runnable task run once, and returns true if there was no such task. Before returning
    /// true, polls disks and sockets, and offers the CPU to the kernel's threads for disk operations. Other
    /// tasks that are waiting in `is_idle` do not count as runnable.
    pub async fn is_idle(&self) -> bool {
        dispatch!(self, e => e.is_idle().await)
    }

    /// Lets every other runnable task run once. Then submits the queued disk and socket operations to the
    /// kernel, and wakes the tasks whose operations have completed. Without this call, submission waits until
    /// this task's time slice is used up. Call it before a long computation during which disks could be
    /// reading or writing.
    pub async fn start_disk_io(&self) {
        dispatch!(self, e => e.start_disk_io().await)
    }

    /// Runs `work` with longer time slices, for work that must keep up with clients or with the clock. After
    /// each yield, a task has to wait while the core serves one request of every busy connection, so short
    /// slices would starve the task.
    ///
    /// The slices grow with the time that those requests take. Within `work`, [`Env::yield_if_needed`] and
    /// socket calls do not yield before the slice is used up. All long slices together may use 1/3 of a busy
    /// core. Do not use this for the work of a single request.
    pub async fn with_long_slices<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| self.in_long_slice(|| work.as_mut().poll(cx))).await
    }

    fn in_long_slice<T>(&self, poll: impl FnOnce() -> T) -> T {
        dispatch!(self, e => e.in_long_slice(poll))
    }

    /// Runs `work` in the background, computing for `1 / share()` of the time. The work pauses after each
    /// short stretch, which leaves the core to other tasks and the CPU to other processes. `work` must yield
    /// often ([`Env::yield_if_needed`]). `share` is called before each pause. If it returns 1, there is no
    /// pause, and the next stretch is a long slice ([`Env::with_long_slices`]).
    pub async fn with_share<T>(&self, share: impl Fn() -> u32, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let mut is_urgent = false;
        loop {
            let mut computed = Duration::ZERO;
            let stretch = poll_fn(|cx| {
                let start = self.now();
                let polled = if is_urgent {
                    self.in_long_slice(|| work.as_mut().poll(cx))
                } else {
                    work.as_mut().poll(cx)
                };
                computed += self.now().since(start);
                match polled {
                    Poll::Ready(result) => Poll::Ready(Some(result)),
                    Poll::Pending if computed >= BACKGROUND_STRETCH => Poll::Ready(None),
                    Poll::Pending => Poll::Pending,
                }
            });
            if let Some(result) = stretch.await {
                return result;
            }
            let parts = share();
            is_urgent = parts == 1;
            self.sleep(computed.min(BACKGROUND_STRETCH_MAX) * (parts - 1)).await;
        }
    }

    /// Runs a computation that takes many milliseconds on another thread, while this core continues. At most
    /// [`real::pool_threads`] computations run at a time, scheduled fairly among accounts and their users.
    /// `sender` identifies whose request the computation serves. Fails if too many computations of this
    /// sender are waiting.
    pub async fn compute<T: Send + 'static>(
        &self,
        sender: impl Into<SenderId>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Overloaded> {
        dispatch!(self, e => e.compute(sender.into(), work).await)
    }

    /// Creates a queue through which other threads can send messages to this core.
    pub fn queue<T: Send>(&self, capacity: usize) -> (CoreSender<T>, CoreReceiver<T>) {
        core_queue(capacity, dispatch!(self, e => e.waker()))
    }

    /// Passes a callback to `start`, and returns the value with which the callback is invoked. The callback
    /// may be called once, from any thread. Returns `None` if it is not called within `duration`.
    pub async fn called_back<T: Send + 'static>(
        &self,
        duration: Duration,
        start: impl FnOnce(Box<dyn FnOnce(T) + Send>),
    ) -> Option<T> {
        let (sender, answer) = self.queue(1);
        // Sending cannot fail for lack of space, because this is the queue's only message.
        start(Box::new(move |value| {
            let _ = sender.send(value);
        }));
        self.timeout(duration, answer.recv()).await
    }

    /// Waits for the result of `work`. If `duration` elapses first, drops `work` and returns `None`.
    pub async fn timeout<T>(&self, duration: Duration, work: impl Future<Output = T>) -> Option<T> {
        let work = pin!(work);
        let limit = pin!(self.sleep(duration));
        match futures::future::select(work, limit).await {
            futures::future::Either::Left((value, _)) => Some(value),
            futures::future::Either::Right(_) => None,
        }
    }

    /// Opens a file for direct, aligned I/O (O_DIRECT if the file system supports it).
    pub async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        dispatch!(self, e => e.open(path, mode).await)
    }

    /// Whether an existing file can be opened. This is cheaper than [`Env::open`].
    pub async fn can_open(&self, path: &Path) -> bool {
        match self {
            Env::Real(env) => env.can_open(path).await,
            #[cfg(feature = "sim")]
            Env::Sim(env) => env.open(path, OpenMode::Existing).await.is_ok(),
        }
    }

    /// Locks the directory of a disk against other processes. Waits briefly if another process holds the
    /// lock.
    pub async fn lock_directory(&self, path: &Path) -> io::Result<FileLock> {
        dispatch!(self, e => e.lock_directory(path).await)
    }

    /// Opens a directory, and returns an environment in which `path` and the paths below it resolve into this
    /// directory, even if something else is later renamed, linked or mounted at `path`. The directory stays
    /// open until all clones of that environment are dropped.
    pub async fn pin_directory(&self, path: &Path) -> io::Result<Env> {
        match self {
            Env::Real(env) => env.pin_directory(path).await.map(Env::Real),
            // Nothing needs to be pinned, because the simulator has no links or mounts, and never renames
            // directories.
            #[cfg(feature = "sim")]
            Env::Sim(_) => Ok(self.clone()),
        }
    }

    /// Returns the directories that this environment has pinned, in a form that can be sent to another core.
    pub fn pins(&self) -> Pins {
        match self {
            Env::Real(env) => Pins(env.pinned()),
            #[cfg(feature = "sim")]
            Env::Sim(_) => Pins(real::PinnedDirectories::default()),
        }
    }

    /// Returns an environment of this core that resolves paths in the same way as the environment from which
    /// `pins` was taken.
    pub fn with_pins(&self, pins: Pins) -> Env {
        match self {
            Env::Real(env) => Env::Real(env.with_pinned(pins.0)),
            #[cfg(feature = "sim")]
            Env::Sim(_) => self.clone(),
        }
    }

    /// Returns an environment of this core in which `switch` controls the flushing of files that are opened
    /// in the switch's directories.
    pub fn with_flush_switch(&self, switch: &FlushSwitch) -> Env {
        let mut env = self.clone();
        let inner = &mut env;
        dispatch!(inner, e => e.flush_switch = Some(switch.clone()));
        env
    }

    /// Returns an environment of this core in which `open` opens files read-only, and neither locks nor
    /// flushes them. Such an `open` works on a read-only mount, and writes to the opened files fail. The
    /// simulator has no such mounts, and opens files normally.
    pub fn for_reading(&self) -> Env {
        match self {
            Env::Real(env) => Env::Real(env.for_reading()),
            #[cfg(feature = "sim")]
            Env::Sim(_) => self.clone(),
        }
    }

    /// Returns the identity of the directory to which `path` resolves. In the simulator, the identity never
    /// changes.
    pub async fn directory_id(&self, path: &Path) -> io::Result<DirectoryId> {
        match self {
            Env::Real(env) => env.directory_id(path).await,
            #[cfg(feature = "sim")]
            Env::Sim(_) => Ok(DirectoryId::default()),
        }
    }

    /// Creates a directory and its missing parents, durably.
    pub async fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        dispatch!(self, e => e.create_dir_all(path).await)
    }

    /// Returns the sorted names of the entries in a directory. Fails with `NotFound` if the directory does
    /// not exist.
    pub async fn list_dir(&self, path: &Path) -> io::Result<Vec<String>> {
        dispatch!(self, e => e.list_dir(path).await)
    }

    /// Renames a file within one file system, and replaces the target. Durable after [`Env::sync_dir`].
    pub async fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        dispatch!(self, e => e.rename(from, to).await)
    }

    /// Removes a file.
    pub async fn remove_file(&self, path: &Path) -> io::Result<()> {
        dispatch!(self, e => e.remove_file(path).await)
    }

    /// Flushes the entries of a directory: creations, renames and removals.
    pub async fn sync_dir(&self, path: &Path) -> io::Result<()> {
        dispatch!(self, e => e.sync_dir(path).await)
    }

    /// Reads a whole small file, such as a JSON identity file, through the page cache.
    pub async fn read_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        dispatch!(self, e => e.read_file(path).await)
    }

    /// Replaces a small file durably: writes a temporary file, flushes it, renames it and flushes the directory.
    pub async fn write_file_durably(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        dispatch!(self, e => e.write_file_durably(path, content).await)
    }

    /// Free and total space of the file system of `path`.
    pub async fn disk_space(&self, path: &Path) -> io::Result<DiskSpace> {
        dispatch!(self, e => e.disk_space(path).await)
    }

    /// Returns whether files in the directory `path` are copied on write, as on btrfs and ZFS, so that an
    /// overwrite needs new space. Returns false if the file system cannot be queried.
    pub async fn copies_on_write(&self, path: &Path) -> bool {
        dispatch!(self, e => e.copies_on_write(path).await)
    }

    /// The space that a file takes on its file system. Holes take none.
    pub async fn allocated_bytes(&self, path: &Path) -> io::Result<u64> {
        dispatch!(self, e => e.allocated_bytes(path).await)
    }

    /// Returns an id for the file system of `path`, made of the machine's boot id and the device number.
    /// Directories with equal ids are on the same file system. The id changes when the machine restarts.
    pub async fn file_system_id(&self, path: &Path) -> io::Result<String> {
        dispatch!(self, e => e.file_system_id(path).await)
    }

    /// Returns the health data that the drive containing `path` reports about itself.
    pub fn disk_health(&self, path: &Path) -> DiskHealth {
        dispatch!(self, e => e.disk_health(path))
    }

    /// Listens on a TCP address with SO_REUSEPORT, because each core has its own listener. Port 0 chooses a free port.
    pub fn listen(&self, address: std::net::SocketAddr) -> io::Result<Listener> {
        dispatch!(self, e => e.listen(address))
    }

    /// Connects to a TCP address, with TCP_NODELAY. Use [`Env::timeout`] to limit the time; dropping the future cancels the attempt.
    pub async fn connect(&self, address: std::net::SocketAddr) -> io::Result<Stream> {
        dispatch!(self, e => e.connect(address).await)
    }

    /// Attaches a stream that another core of this process has detached.
    pub fn attach(&self, stream: DetachedStream) -> Stream {
        match (self, stream) {
            (Self::Real(e), DetachedStream::Real(socket)) => e.attach(socket),
            #[cfg(feature = "sim")]
            (Self::Sim(e), DetachedStream::Sim(detached)) => e.attach(detached),
            #[cfg(feature = "sim")]
            _ => unreachable!("real and simulated streams are never mixed"),
        }
    }
}

/// The lock on a file or directory, against other processes. It is released when all clones are dropped.
#[derive(Clone, Debug)]
pub struct FileLock {
    /// The file descriptor that holds the lock. `None` in the simulator.
    _locked: Option<Arc<OwnedFd>>,
}

/// The open directories that an environment has pinned. See [`Env::pins`].
#[derive(Clone)]
pub struct Pins(real::PinnedDirectories);

/// The identity of a directory, which distinguishes it from other directories that have had the same path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryId {
    /// The number of the directory's device, which may change when the file system is mounted again.
    pub device: u64,
    /// The directory's inode number, which may be reused after the directory is removed and closed.
    pub inode: u64,
    /// The directory's creation time, in seconds and nanoseconds. `None` if the file system does not report
    /// it.
    pub created: Option<(i64, u32)>,
}

/// The health data that a drive reports about itself. A field is `None` if the drive does not report that
/// value, or if only root can read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
pub struct DiskHealth {
    /// The drive's temperature, in degrees Celsius.
    pub temperature: Option<u64>,
    /// Whether the drive has partly failed, or predicts that it will fail soon.
    pub is_failing: Option<bool>,
    /// The percentage of the drive's rated write endurance that is used up. May exceed 100.
    pub wear_percent: Option<u64>,
    /// The percentage of the drive's spare blocks that remain.
    pub spare_percent: Option<u64>,
    /// The number of times in its lifetime that the drive failed to return or retain data.
    pub media_errors: Option<u64>,
}

/// Size of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
pub struct DiskSpace {
    /// The free space that an unprivileged process may use, in bytes.
    pub free_bytes: u64,
    /// The total size of the file system, in bytes.
    pub total_bytes: u64,
}
