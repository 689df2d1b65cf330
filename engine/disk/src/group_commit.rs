//! Lets a write of the log wait for more records while the core is busy.
//!
//! A flushed write takes about as much CPU time as a small request, however few records it has. Without a wait, the first of many requests
//! starts one while the core is still reading the others.
//!
//! What must hold: only the start of a write changes, by about [`DELAY_MAX`] at most. An idle core never waits, and neither does a write
//! that follows one with few records. Only urgent records count: a single writer adds lazy ones, too.

use crate::wal::Wal;
use buckets_env::Env;
use std::time::Duration;

/// A write waits only if the previous one had at least this many records.
const MANY_RECORDS: u32 = 4;
/// For each record that it has, a batch waits for the next one as long as the previous write took: at most this many times.
const GAP_WRITES_MAX: u32 = 4;
/// The longest wait for all records together. It is far below the latency at which a disk counts as slow.
const DELAY_MAX: Duration = Duration::from_millis(4);
/// A waiting write yields at most this many times. This ends the wait in the simulator, where running tasks take no time.
const TURNS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct GroupCommit {
    /// How long the previous write took, if it had many records.
    took: Option<Duration>,
}

impl GroupCommit {
    pub(crate) fn note_write(&mut self, records: u32, took: Duration) {
        self.took = (records >= MANY_RECORDS).then_some(took);
    }

    /// Lets the other tasks run as long as they add records to a batch that is due.
    pub(crate) async fn wait_for_more(&self, env: &Env, wal: &Wal) {
        let Some(took) = self.took else { return };
        let began = env.now();
        let (mut known, mut last_came) = (0, began);
        for _ in 0..TURNS_MAX {
            let (Some(records), now) = (wal.due_records_if_open(), env.now()) else { return };
            if records > known {
                (known, last_came) = (records, now);
            }
            let gap_max = took * records.min(GAP_WRITES_MAX);
            if now.since(last_came) >= gap_max || now.since(began) >= DELAY_MAX || env.is_idle().await {
                return;
            }
        }
    }
}
