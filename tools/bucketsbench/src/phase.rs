//! Runs the threads of one phase, and measures the CPU time of client and servers meanwhile.
//!
//! Invariants: CPU time and operations are measured over the same time. The measuring thread wakes up once a second.

use crate::measure::{Live, Tally};
use crate::process_usage::{ProcessUsage, own_cpu};
use crate::workload::Window;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The settings of a phase.
pub(crate) struct Schedule<'a> {
    /// Name in the progress output.
    pub(crate) name: &'a str,
    pub(crate) threads: usize,
    /// The CPUs to which the threads are pinned, round-robin. If this is empty, the threads are not pinned.
    pub(crate) cpus: &'a [usize],
    pub(crate) window: Window,
    pub(crate) server_pids: &'a [u32],
}

/// The result of a phase.
pub(crate) struct Outcome {
    pub(crate) tally: Tally,
    /// The duration of the measurement.
    pub(crate) elapsed: Duration,
    pub(crate) client_cpu: Duration,
    /// For each server process, its usage before and after; `None` if it could not be read.
    pub(crate) servers: Vec<Option<(ProcessUsage, ProcessUsage)>>,
    /// The number of operations that succeeded in each second of the measurement.
    pub(crate) seconds: Vec<u64>,
}

/// Why a phase failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PhaseError {
    #[error("a client thread failed: {0}")]
    Thread(#[from] io::Error),
    #[error("a client thread panicked")]
    Panicked,
}

/// CPU time and other usage at one moment.
struct Snapshot {
    client_cpu: Duration,
    servers: Vec<Option<ProcessUsage>>,
}

impl Schedule<'_> {
    /// Spawns the threads, runs `thread(index, live)` on each, and merges their results.
    pub(crate) fn run(
        &self,
        thread: impl Fn(usize, &Arc<Live>) -> io::Result<Tally> + Sync,
    ) -> Result<Outcome, PhaseError> {
        let lives: Vec<Arc<Live>> = (0..self.threads).map(|_| Arc::default()).collect();
        let thread = &thread;
        let lives = &lives;
        std::thread::scope(|scope| {
            let (ended, ends) = mpsc::channel::<()>();
            let mut handles = Vec::new();
            for (index, live) in lives.iter().enumerate() {
                let ended = ended.clone();
                let work = move || {
                    if !self.cpus.is_empty() {
                        pin(self.cpus[index % self.cpus.len()])?;
                    }
                    let result = thread(index, live);
                    drop(ended);
                    result
                };
                let builder = std::thread::Builder::new().name(format!("client-{index}"));
                handles.push(builder.spawn_scoped(scope, work)?);
            }
            drop(ended);
            let (before, after, seconds) = self.watch(lives, &ends);
            let mut tally = Tally::new();
            for handle in handles {
                tally.merge(handle.join().map_err(|_| PhaseError::Panicked)??);
            }
            let servers =
                before.servers.into_iter().zip(after.servers).map(|(before, after)| before.zip(after));
            Ok(Outcome {
                elapsed: self.elapsed(&tally),
                client_cpu: after.client_cpu.saturating_sub(before.client_cpu),
                servers: servers.collect(),
                seconds,
                tally,
            })
        })
    }

    fn elapsed(&self, tally: &Tally) -> Duration {
        let Window { measure_from, until } = self.window;
        let end = match (until, tally.last_end) {
            (Some(until), _) if !tally.exhausted => until,
            (_, Some(last_end)) => last_end,
            (_, None) => measure_from,
        };
        end.saturating_duration_since(measure_from)
    }

    /// Waits for the end of the phase, waking up once a second. Returns the usage at the start and the end of the measured time, and the operations of each
    /// second.
    fn watch(&self, lives: &[Arc<Live>], ends: &mpsc::Receiver<()>) -> (Snapshot, Snapshot, Vec<u64>) {
        let Window { measure_from, until } = self.window;
        let sleep_to = |to: Instant| {
            // Nothing is ever sent. The channel is disconnected when all threads have ended.
            let left = to.saturating_duration_since(Instant::now());
            ends.recv_timeout(left) == Err(RecvTimeoutError::Disconnected)
        };
        let mut over = sleep_to(measure_from);
        let before = self.snapshot();
        let mut seconds = Vec::new();
        let [mut counted, bytes, _] = Live::sum(lives);
        let mut progress = Progress::new(self.name, [counted, bytes]);
        let mut next = measure_from;
        while !over && until.is_none_or(|until| Instant::now() < until) {
            next += Duration::from_secs(1);
            over = sleep_to(until.map_or(next, |until| until.min(next)));
            let [operations, bytes, errors] = Live::sum(lives);
            if Instant::now() >= next {
                seconds.push(operations - counted);
                counted = operations;
                progress.show(operations, bytes, errors, next - measure_from);
            }
        }
        progress.clear();
        let after = self.snapshot();
        (before, after, seconds)
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot {
            client_cpu: own_cpu(),
            servers: self.server_pids.iter().map(|pid| ProcessUsage::for_pid(*pid).ok()).collect(),
        }
    }
}

fn pin(cpu: usize) -> io::Result<()> {
    let mut set = rustix::thread::CpuSet::new();
    if cpu >= rustix::thread::CpuSet::MAX_CPU {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("there is no CPU {cpu}")));
    }
    set.set(cpu);
    rustix::thread::sched_setaffinity(None, &set).map_err(|error| {
        io::Error::new(io::Error::from(error).kind(), format!("CPU {cpu} cannot be used: {error}"))
    })
}

/// A line on the terminal that is updated every second.
struct Progress<'a> {
    name: &'a str,
    terminal: bool,
    shown: [u64; 2],
}

impl<'a> Progress<'a> {
    fn new(name: &'a str, shown: [u64; 2]) -> Progress<'a> {
        Progress { name, terminal: io::stderr().is_terminal(), shown }
    }

    fn show(&mut self, operations: u64, bytes: u64, errors: u64, after: Duration) {
        let [shown_operations, shown_bytes] = std::mem::replace(&mut self.shown, [operations, bytes]);
        if self.terminal {
            // Errors are ignored, because the progress is not essential.
            let _ = write!(
                io::stderr(),
                "\r\x1b[K{} {:>4} s: {} operations/s, {:.1} MB/s, {errors} errors",
                buckets_tools_node::text::escape::line(self.name),
                after.as_secs(),
                operations - shown_operations,
                (bytes - shown_bytes) as f64 / 1e6,
            );
        }
    }

    fn clear(&self) {
        if self.terminal {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}
