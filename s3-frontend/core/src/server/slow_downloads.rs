//! Decides when a download gives back its memory because the client reads slowly.
//!
//! What must hold:
//! - While body memory is plentiful and few downloads are slow, every download keeps what it has read ahead.
//! - Otherwise, a download that waits for its client keeps only a few KiB, and the kernel holds few unsent
//!   bytes for it.

use super::Shared;
use std::time::Duration;

/// A download is slow if its client takes longer than this for one block, which has at most 1 MiB.
const SLOW_AFTER: Duration = Duration::from_millis(100);
/// While many downloads are slow, a download that is known to be slow waits this long for its client before
/// it gives back its memory again.
const SLOW_AGAIN_AFTER: Duration = Duration::from_millis(10);
/// With more slow downloads than this, a core saves on the buffers of all downloads. The kernel otherwise
/// buffers up to 4 MiB for each of them.
const FEW_MAX: usize = 16;

/// The state of one download.
pub(super) struct DownloadPace<'a> {
    shared: &'a Shared,
    /// Whether this download is counted in `Shared::slow_downloads`.
    is_slow: bool,
}

impl<'a> DownloadPace<'a> {
    pub(super) fn new(shared: &'a Shared) -> DownloadPace<'a> {
        DownloadPace { shared, is_slow: false }
    }

    /// Returns whether so many downloads of this core are slow that all downloads have to save memory.
    pub(super) fn are_many_slow(&self) -> bool {
        self.shared.slow_downloads.get() > FEW_MAX
    }

    /// Completes when a download that is still sending its current block should give back its memory.
    pub(super) async fn until_memory_is_wanted(&self) {
        let env = &self.shared.env;
        env.sleep(if self.is_slow && self.are_many_slow() { SLOW_AGAIN_AFTER } else { SLOW_AFTER }).await;
        while !self.are_many_slow() && !self.shared.store.is_body_memory_scarce() {
            env.sleep_periodic(SLOW_AFTER).await;
        }
    }

    /// Counts the download as slow until it ends.
    pub(super) fn note_slow(&mut self) {
        if !std::mem::replace(&mut self.is_slow, true) {
            self.shared.slow_downloads.update(|count| count + 1);
            self.shared.counters().slow_downloads_total.add(1);
        }
    }
}

impl Drop for DownloadPace<'_> {
    fn drop(&mut self) {
        self.shared.slow_downloads.update(|count| count - usize::from(self.is_slow));
    }
}
