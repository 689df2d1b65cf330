//! Spreads the writes of moves, repairs and new erasure codes over time, so that the throttle also holds while a large part is written.
//!
//! What must hold:
//! - Blocks count before they are written, and take turns in the order in which they come.
//! - No block waits for long: its part has only begun when the throttle had permitted nearly all earlier parts
//!   ([`NodeMap::write_limit`](crate::map::NodeMap::write_limit)). Disks give up chunks whose next block is late.
//! - While a core serves clients, the large parts that it only moves take turns: one stripe at a time, each followed by a pause. A request waits for
//!   its disks several times in a row, each time behind whatever a move has queued or left unflushed there.

use crate::api::{BodyBlock, ObjectError};
use crate::block_reader::BlockStream;
use crate::budget::Reservation;
use crate::core::Core;
use buckets_env::Instant;
use std::cell::Cell;
use std::time::Duration;

/// A node may write ahead what the throttle permits in this time, because timers are not exact.
const BURST: Duration = Duration::from_millis(100);
/// How often a waiting block checks whether the throttle has changed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a [`Turn`] is so many times as long as its stripe took, up to the maximum. Other parts wait meanwhile, with unfinished chunks.
const TURN_PAUSE_FACTOR: u32 = 4;
const TURN_PAUSE_MAX: Duration = Duration::from_millis(100);

/// The permission to move one stripe beside clients.
pub(super) struct Turn<'a> {
    core: &'a Core,
    _held: Reservation,
    requested: Instant,
    began: Instant,
}

impl Turn<'_> {
    /// Waits for the next one. `None` if a move need not yield now.
    pub(super) async fn take(core: &Core) -> Option<Turn<'_>> {
        if !must_yield(core) {
            return None;
        }
        let requested = core.env.now();
        let held = core.wait_for(&core.budgets.moving_stripes, 1).await;
        Some(Turn { core, _held: held, requested, began: core.env.now() })
    }

    /// Pauses after the stripe, which has waited for the throttle for the time `throttled`. Returns the time since the turn was requested.
    pub(super) async fn end(self, throttled: Duration) -> Duration {
        let env = &self.core.env;
        if must_yield(self.core) {
            let took = env.now().since(self.began).saturating_sub(throttled);
            env.sleep((took * TURN_PAUSE_FACTOR).min(TURN_PAUSE_MAX)).await;
        }
        env.now().since(self.requested)
    }
}

/// Not while a part that lacks chunks waits: it may begin only when moves have ended.
fn must_yield(core: &Core) -> bool {
    core.current.has_clients(core.env.now()) && !core.partitions.repairs.has_more_urgent(0)
}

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
