//! Lets a flush wait for more writers while the core is busy.
//!
//! A flush takes about as much CPU time as a small request, however few writers share it. Without a wait, the first of many requests
//! starts one while the core is still reading the others.
//!
//! What must hold: only the start of a flush changes, by about [`DELAY_MAX`] at most. An idle core never waits, and neither
//! does a flush that follows one with few writers. In the log, each record counts as a writer.

use buckets_env::Env;
use std::time::Duration;

/// A flush waits only if the previous one had at least this many writers.
const MANY_WRITERS: u64 = 4;
/// The longest wait for the next writer, as a multiple of the time that the previous flush took.
const GAP_FLUSHES_MAX: u32 = 2;
/// The longest wait for all writers together. It is far below the latency at which a disk counts as slow.
const DELAY_MAX: Duration = Duration::from_millis(4);
/// A waiting flush yields at most this many times. This ends the wait in the simulator, where running tasks take no time.
const TURNS_MAX: usize = 64;

/// Belongs to the task that flushes a file.
#[derive(Clone, Copy, Default)]
pub(crate) struct GroupCommit {
    /// How long the next flush waits for each further writer. `None`: not at all.
    gap_max: Option<Duration>,
}

impl GroupCommit {
    /// The state after a flush for so many writers.
    pub(crate) fn after_flush(writers: u64, took: Duration) -> GroupCommit {
        GroupCommit { gap_max: (writers >= MANY_WRITERS).then(|| took * GAP_FLUSHES_MAX) }
    }

    /// Lets the other tasks run as long as they add writers. `writers` says how many wait for the flush; `None` ends the wait.
    pub(crate) async fn wait_for_more(self, env: &Env, writers: impl Fn() -> Option<u64>) {
        let Some(gap_max) = self.gap_max else { return };
        let began = env.now();
        let (mut known, mut last_came) = (0, began);
        for _ in 0..TURNS_MAX {
            let (Some(writers), now) = (writers(), env.now()) else { return };
            if writers > known {
                (known, last_came) = (writers, now);
            }
            if now.since(last_came) >= gap_max || now.since(began) >= DELAY_MAX || env.is_idle().await {
                return;
            }
        }
    }
}
