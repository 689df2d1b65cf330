//! Spreads the writes of moves, repairs and new erasure codes over time, so that the throttle also holds while a large part is written.
//!
//! What must hold:
//! - Blocks count before they are written, and take turns in the order in which they come.
//! - No block waits for long: its part has only begun when the throttle had permitted nearly all earlier parts
//!   ([`NodeMap::write_limit`](crate::map::NodeMap::write_limit)). Disks give up chunks whose next block is late.

use crate::api::{BodyBlock, ObjectError};
use crate::block_reader::BlockStream;
use crate::core::Core;
use std::cell::Cell;
use std::time::Duration;

/// A node may write ahead what the throttle permits in this time, because timers are not exact.
const BURST: Duration = Duration::from_millis(100);
/// How often a waiting block checks whether the throttle has changed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until so many bytes may be written. Returns how long that took.
pub(super) async fn wait_to_write(core: &Core, bytes: u64) -> Duration {
    let throttle = || core.map.topology().throttle.bytes_per_second;
    let (limit, began) = (throttle(), core.env.now());
    let pause = core.map.block_limit.pause_before_block(limit, bytes, began).saturating_sub(BURST);
    loop {
        let waited = core.env.now().since(began);
        if waited >= pause || throttle() != limit {
            return waited;
        }
        core.env.sleep(pause.saturating_sub(waited).min(CHECK_INTERVAL)).await;
    }
}

/// The body of a part that is copied, as fast as the throttle permits to write its chunks.
pub(super) struct PacedStream<'a, S> {
    pub(super) core: &'a Core,
    pub(super) stream: S,
    /// The number of data chunks of the copy.
    pub(super) k: u64,
    /// The number of all its chunks.
    pub(super) n: u64,
    /// Sums up the time waited. `None` if the throttle does not apply, because a client is waiting.
    pub(super) waited: Option<&'a Cell<Duration>>,
}

impl<S: BlockStream> BlockStream for PacedStream<'_, S> {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        let Some(block) = self.stream.next().await? else { return Ok(None) };
        if let Some(waited) = self.waited {
            let bytes = (block.len() as u64 * self.n).div_ceil(self.k);
            let pause = wait_to_write(self.core, bytes).await;
            waited.set(waited.get() + pause);
        }
        Ok(Some(block))
    }
}
