//! Decides when a download gives back its memory because the client reads slowly.
//!
//! What must hold:
//! - While body memory is plentiful and few downloads are slow, every download keeps what it has read ahead.
//! - Otherwise, a download that waits for its client keeps only a few KiB, and the kernel holds few unsent
//!   bytes for it.

use super::Shared;
use super::socket::transport::Transport;
use std::time::Duration;

/// A download is slow if its client takes longer than this for one block, which has at most 1 MiB.
const SLOW_AFTER: Duration = Duration::from_millis(100);
/// While many downloads are slow, a download that is known to be slow waits this long for its client before
/// it gives back its memory again.
const SLOW_AGAIN_AFTER: Duration = Duration::from_millis(10);
/// With more slow downloads than this, a core saves on the buffers of all downloads. The kernel otherwise
/// buffers up to 4 MiB for each of them.
const FEW_MAX: usize = 16;
/// The number of unsent bytes that the kernel keeps for a download that saves memory. TLS keeps as many.
const FEW_UNSENT_BYTES: u32 = 32 << 10;

/// The state of one download.
pub(super) struct DownloadPace<'a> {
    shared: &'a Shared,
    /// Whether this download is counted in `Shared::slow_downloads`.
    is_slow: bool,
    /// Whether the buffers of the connection are limited for this download.
    saves_memory: bool,
}

impl<'a> DownloadPace<'a> {
    pub(super) fn begin(shared: &'a Shared, stream: &mut Transport) -> DownloadPace<'a> {
        let mut pace = DownloadPace { shared, is_slow: false, saves_memory: false };
        pace.set_saves_memory(stream, pace.are_many_slow());
        pace
    }

    /// Ends a download that was sent completely. The connection's next response gets the usual buffers.
    pub(super) fn end(mut self, stream: &mut Transport) {
        self.set_saves_memory(stream, false);
    }

    fn set_saves_memory(&mut self, stream: &mut Transport, saves_memory: bool) {
        if std::mem::replace(&mut self.saves_memory, saves_memory) != saves_memory {
            stream.limit_unsent_bytes(saves_memory.then_some(FEW_UNSENT_BYTES));
        }
    }

    /// Returns whether so many downloads of this core are slow that all downloads have to save memory.
    fn are_many_slow(&self) -> bool {
        self.shared.slow_downloads.get() > FEW_MAX
    }

    /// Completes when a download that is still sending its current block should give back its memory.
    pub(super) async fn until_memory_is_wanted(&self) {
        let env = &self.shared.env;
        env.sleep(if self.is_slow && self.are_many_slow() { SLOW_AGAIN_AFTER } else { SLOW_AFTER }).await;
        while !self.shared.store.wants_buffers_of_slow_downloads(self.are_many_slow()) {
            env.sleep_periodic(SLOW_AFTER).await;
        }
    }

    /// Counts the download as slow until it ends.
    pub(super) fn note_slow(&mut self, stream: &mut Transport) {
        self.set_saves_memory(stream, true);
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
