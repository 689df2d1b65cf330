//! Limits on the resources that the requests and background work of a core may use at the same time.

pub(crate) mod budget;
pub(super) mod migration_room;

use super::Core;
use super::reads::hedges::Hedges;
use crate::api::ObjectError;
use crate::body::compression::MEMORY_BYTES;
use crate::core::budgets::budget::{Budget, Reservation};
use crate::digest::lanes::ReserveLag;
use crate::sizing::Sizing;
use crate::stats::timings::Wait;
use crate::times;
use buckets_env::SenderId;
use std::time::Duration;

/// The minimum memory of one core for bodies being read or written, in bytes. It is in addition to the
/// caches. A node with little memory uses a lower minimum.
const BODY_BYTES_MIN: usize = 64 << 20;
/// All cores together may use 1/16 of the available memory for bodies, if that exceeds their minimum
/// (`BODY_BYTES_MIN`).
const BODY_MEMORY_SHARE: usize = 16;
/// Slow uploads must leave 1/8 of the memory for bodies to the other requests of their sender.
const SPARE_BODY_SHARE: usize = 8;
/// On a node with ample memory, the buffers and small stripes of slow uploads may use 1/2 of the available
/// memory that is left beside requests, bodies and compression.
const SLOW_UPLOAD_SHARE: usize = 2;
/// On a node with ample memory, the stripes of usual size that slow clients are sending may use 1/4 of the
/// available memory that is left beside requests, bodies and compression.
const SLOW_STRIPE_SHARE: usize = 4;
/// The memory that the requests in progress on one core may hold without a reservation, such as the first bytes
/// of uploads that wait for memory.
const REQUESTS_BYTES: usize = 256 << 20;
/// New slow uploads get stripes of usual size until they fill 1/8 of the budget for such stripes, or as much as
/// 1/4 of the memory for bodies if that is more. The rest is left to uploads that become slow later.
const MANY_SLOW_STRIPES_SHARE: usize = 8;
/// A core takes at most one slow upload for each 256 KiB of its memory, although a plain upload holds only a
/// small stripe. So a core has no more slow uploads than its server has room for slow transfers.
const BYTES_PER_SLOW_UPLOAD: usize = 256 << 10;
/// The number of slow transfers for which a core's server has room with its default limits.
const SLOW_UPLOADS_MAX: usize = 5376;
/// On a node with little memory, slow uploads may use 1/4 of the available memory.
const LIMITED_SLOW_UPLOAD_SHARE: usize = 4;
/// The body memory that a copy holds, as a multiple of the stripe size: two stripes being written, with their
/// parity, and two windows being read.
///
/// The number of concurrent copies is limited, because copies that have begun to write could otherwise hold
/// all body memory, and none of them could read. Copies of bodies may use half of the memory, and copies of
/// parts the other half. The halves are separate because a copy of a body may have to wait for a copy of its
/// new part.
///
/// While memory is plentiful, some copies take more stripes and windows than this. That cannot block the
/// other copies: a copy that waits for memory keeps at most half of its allowance (three windows or one
/// stripe), apart from a few windows counted in [`AHEAD_MAX`].
const COPY_FACTOR: usize = 6;
/// Approximate size of a full stripe.
const STRIPE_BYTES: u64 = 1 << 20;
/// A part smaller than this is accounted at this size, because its blocks are padded.
const SMALL_PART_BYTES: u64 = 64 << 10;
/// The maximum number of small bodies that a core copies concurrently for renames.
const SMALL_COPIES_MAX: usize = 64;
/// The size of each of two per-core budgets:
/// - `extra_stripes`: stripes whose write began while earlier stripes of the same body were in flight.
/// - `extra_windows`: windows that are read ahead beyond the first window of their body, including windows
///   that wait for slow clients.
///
/// The limit can be low, because many concurrent bodies keep the disks busy without extra stripes or windows.
const AHEAD_MAX: usize = 16;
/// How much body memory one core may use for bytes that have been written but not hashed yet. The pool of
/// free buffers has the same size, so these bytes need no new pages.
const HASH_LAG_BYTES_MAX: usize = 16 << 20;
/// The number of bytes of each chunk that are read at once from a hard disk. Such a read takes three times as
/// long as a seek, and fits into one reply between nodes.
const LARGE_READ_BYTES: u32 = 4 << 20;
/// The maximum number of body bytes in one read window on hard disks.
const LARGE_WINDOW_BYTES_MAX: u32 = 16 << 20;
/// One body gets at most 1/4 of the remaining budget for large windows, so that later bodies get some too.
const LARGE_WINDOW_DIVISOR: usize = 4;
/// The maximum number of large windows that one body holds: one being sent, and two being read ahead.
const WINDOWS_PER_BODY: usize = 3;
/// The memory of one core for blocks that are being compressed, in bytes. A task that holds some of this
/// memory may wait for other memory, but not the other way round.
const COMPRESSION_BYTES_MAX: usize = 64 << 20;
/// The memory of one core for chunks that are being repaired, in bytes. It is enough for one ordinary read
/// window for each part in progress, or for two of the large windows of hard disks.
const REPAIR_BYTES_MAX: usize = 64 << 20;
/// The memory of one core for chunks that are being repaired, on a node with little memory.
const LIMITED_REPAIR_BYTES_MAX: usize = 16 << 20;
/// The maximum number of concurrent listings on one core. Each listing collects entries from all partitions,
/// which takes several MB if the keys are long.
const LISTINGS_MAX: usize = 64;

pub(crate) struct Budgets {
    /// Memory for bodies being read or written.
    pub(crate) body_bytes: Budget,
    /// The total size of `body_bytes`.
    body_bytes_max: usize,
    /// Limits the number of slow uploads.
    pub(crate) slow_uploads: Budget,
    /// Memory for the buffers and the small stripes of slow uploads. It is in addition to `body_bytes`.
    pub(crate) slow_upload_bytes: Budget,
    /// Memory for the stripes of usual size that slow clients are sending. It is in addition to `body_bytes`.
    pub(crate) slow_stripe_bytes: Budget,
    /// With less than this many bytes of `slow_stripe_bytes` unreserved, new slow uploads get small stripes.
    slow_stripe_bytes_kept: usize,
    /// Limits how much of `body_bytes` is held by copies of bodies.
    body_copy_bytes: Budget,
    /// Limits how much of `body_bytes` is held by copies of parts.
    part_copy_bytes: Budget,
    /// Slots for small bodies that a rename copies while their object is locked. They have a separate budget
    /// so that they do not wait for other copies.
    pub(crate) small_copies: Budget,
    /// See [`AHEAD_MAX`].
    pub(crate) extra_stripes: Budget,
    /// See [`AHEAD_MAX`].
    pub(crate) extra_windows: Budget,
    /// See [`HASH_LAG_BYTES_MAX`].
    hash_lag_bytes: Budget,
    /// The budget for read windows that are larger than usual, counted as the sum of the bodies' window
    /// sizes. It only exists with hard disks and ample memory. `body_bytes` has extra room for these windows,
    /// so they take nothing from other requests.
    large_windows: Option<Budget>,
    compression_bytes: Budget,
    /// The total size of `compression_bytes`.
    compression_bytes_max: usize,
    repair_bytes: Budget,
    /// Allows only one write at a time for the large parts that are moved while the core serves clients.
    pub(crate) moving_stripes: Budget,
    /// See [`LISTINGS_MAX`].
    listings: Budget,
    pub(crate) hedges: Hedges,
}

impl Budgets {
    /// Creates the budgets for one core of a node that has `cores` cores, and `available` bytes of free memory.
    pub(super) fn new(available: Option<u64>, cores: usize, sizing: &Sizing, hard_disks: bool) -> Budgets {
        let of_core = usize::try_from(available.unwrap_or(0)).unwrap_or(usize::MAX) / cores;
        let sized = |usual| sizing.of_core(usual, cores);
        // On a node with little memory, the other budgets shrink first. The minimum for bodies shrinks only
        // once they are down to half, because every large transfer needs body memory.
        let body_bytes_min = sized(2 * BODY_BYTES_MIN).min(BODY_BYTES_MIN);
        let body_bytes = (of_core / BODY_MEMORY_SHARE).max(body_bytes_min);
        let large_windows = (hard_disks && sizing.memory_bytes().is_none()).then_some(body_bytes / 2);
        let body_bytes_max = body_bytes + WINDOWS_PER_BODY * large_windows.unwrap_or(0);
        let compression_bytes_max = sized(COMPRESSION_BYTES_MAX);
        let ample = if sizing.memory_bytes().is_none() { of_core } else { 0 };
        let limited = of_core / LIMITED_SLOW_UPLOAD_SHARE;
        let slow_uploads = ample.max(limited).max(2 * body_bytes) / BYTES_PER_SLOW_UPLOAD;
        // Slow uploads can fill all of these budgets at once, so the sum must stay below the core's memory.
        let left = ample.saturating_sub(REQUESTS_BYTES + body_bytes + compression_bytes_max);
        let slow_upload_bytes = (left / SLOW_UPLOAD_SHARE).max(limited).max(body_bytes);
        let slow_stripe_bytes = (left / SLOW_STRIPE_SHARE).max(body_bytes / 2);
        let many_slow_stripes = (slow_stripe_bytes / MANY_SLOW_STRIPES_SHARE).max(body_bytes / 4);
        Budgets {
            body_bytes: Budget::new(body_bytes_max),
            body_bytes_max,
            slow_uploads: Budget::new(slow_uploads.min(SLOW_UPLOADS_MAX)),
            slow_upload_bytes: Budget::new(slow_upload_bytes),
            slow_stripe_bytes: Budget::new(slow_stripe_bytes),
            slow_stripe_bytes_kept: slow_stripe_bytes - many_slow_stripes,
            large_windows: large_windows.map(Budget::new),
            body_copy_bytes: Budget::new(body_bytes / 2),
            part_copy_bytes: Budget::new(body_bytes / 2),
            small_copies: Budget::new(sized(SMALL_COPIES_MAX)),
            extra_stripes: Budget::new(sized(AHEAD_MAX)),
            extra_windows: Budget::new(sized(AHEAD_MAX)),
            hash_lag_bytes: Budget::new(sized(HASH_LAG_BYTES_MAX)),
            compression_bytes: Budget::new(compression_bytes_max),
            compression_bytes_max,
            repair_bytes: Budget::new(
                sizing.memory_bytes().map_or(REPAIR_BYTES_MAX, |_| LIMITED_REPAIR_BYTES_MAX),
            ),
            moving_stripes: Budget::new(1),
            listings: Budget::new(sized(LISTINGS_MAX)),
            hedges: Hedges::new(),
        }
    }

    /// Returns a function that reserves memory for body bytes whose hashing lags behind. It only takes memory
    /// that no request needs.
    pub(super) fn for_hash_lag(&self) -> ReserveLag {
        let lag_bytes = self.hash_lag_bytes.clone();
        let body_bytes = self.body_bytes.clone();
        Box::new(move |bytes| {
            Some(Box::new([lag_bytes.try_take(bytes)?, body_bytes.take_spare(SenderId::NODE, bytes)?]))
        })
    }

    /// Returns whether more than half of the memory for bodies is reserved. Transfers of slow clients then
    /// give their memory back.
    pub(crate) fn is_body_memory_scarce(&self) -> bool {
        self.body_bytes_in_use() > self.body_bytes_max / 2
    }

    /// Returns whether `sender` could reserve the memory for a few more stripes without waiting.
    pub(crate) fn has_body_memory_to_spare(&self, sender: SenderId) -> bool {
        self.body_bytes.try_take_for(sender, self.body_bytes_max / SPARE_BODY_SHARE).is_some()
    }

    /// Returns whether more than half of the memory for compression is reserved.
    pub(crate) fn is_compression_memory_scarce(&self) -> bool {
        self.compression_bytes.unreserved() < self.compression_bytes_max / 2
    }

    /// Returns whether slow uploads hold so many stripes of usual size that new ones must use small stripes.
    pub(crate) fn are_slow_stripes_many(&self) -> bool {
        self.slow_stripe_bytes.unreserved() < self.slow_stripe_bytes_kept
    }

    /// The memory that bodies have reserved.
    pub(super) fn body_bytes_in_use(&self) -> usize {
        self.body_bytes_max - self.body_bytes.unreserved()
    }
}

impl Core {
    /// Returns the best read window size on hard disks for a part with `k` data chunks, or `None` if the
    /// normal window size must be used.
    pub(crate) fn large_window_bytes(&self, k: u8) -> Option<u32> {
        let bytes = (LARGE_READ_BYTES * u32::from(k)).min(LARGE_WINDOW_BYTES_MAX);
        self.budgets.large_windows.is_some().then_some(bytes)
    }

    /// Reserves large read windows for a read of `len` bytes from a part with `k` data chunks. Returns the
    /// window size, which is smaller if many other bodies are being read. The size is valid while the
    /// reservation is held.
    pub(crate) fn reserve_large_windows(&self, k: u8, len: u64) -> Option<(u32, Reservation)> {
        let budget = self.budgets.large_windows.as_ref()?;
        let share = 1_u64 << (budget.unreserved() / LARGE_WINDOW_DIVISOR).checked_ilog2()?;
        let bytes = u64::from(self.large_window_bytes(k)?).min(share).min(len.next_power_of_two());
        if bytes <= STRIPE_BYTES {
            return None;
        }
        Some((bytes as u32, budget.try_take(bytes as usize)?))
    }

    /// Returns the size of a scrub or rebuild buffer for each hard disk of this node, at most `usual_bytes`.
    pub(crate) fn of_hard_disk(&self, usual_bytes: usize) -> usize {
        self.options.sizing.of_hard_disk(usual_bytes, self.map.disks_of(self.map.own).count())
    }

    /// Waits for memory for blocks that are repaired.
    pub(crate) async fn repair_memory(&self, bytes: usize) -> Reservation {
        self.wait_for(&self.budgets.repair_bytes, bytes).await
    }

    /// Reserves memory for the next bytes of a body. Fails with `SlowDown` after a timeout. The timeout is
    /// longer if `has_begun` is true, which means that the client has already sent or received part of the
    /// body.
    pub(crate) async fn reserve_body_memory(
        &self,
        bytes: usize,
        has_begun: bool,
    ) -> Result<Reservation, ObjectError> {
        let timeout = if has_begun { times::MORE_MEMORY_TIMEOUT } else { times::BODY_MEMORY_TIMEOUT };
        self.reserve(&self.budgets.body_bytes, bytes, timeout).await
    }

    /// Waits for permission to copy a body. The copy must still reserve its memory separately.
    pub(crate) async fn wait_to_copy_body(&self) -> Reservation {
        self.wait_for(&self.budgets.body_copy_bytes, COPY_FACTOR * STRIPE_BYTES as usize).await
    }

    /// Waits for permission to copy a part of `size` bytes. The copy must still reserve its memory
    /// separately.
    pub(crate) async fn wait_to_copy_part(&self, size: u64) -> Reservation {
        let stripe_bytes = size.clamp(SMALL_PART_BYTES, STRIPE_BYTES) as usize;
        self.wait_for(&self.budgets.part_copy_bytes, COPY_FACTOR * stripe_bytes).await
    }

    /// Reserves memory for the blocks of a body that is compressed. Fails with `SlowDown` after a timeout.
    pub(crate) async fn reserve_compression_memory(&self) -> Result<Reservation, ObjectError> {
        self.reserve(&self.budgets.compression_bytes, MEMORY_BYTES, times::BODY_MEMORY_TIMEOUT).await
    }

    /// Waits until a listing may begin. Fails with `SlowDown` after a timeout.
    pub(crate) async fn reserve_listing(&self) -> Result<Reservation, ObjectError> {
        self.reserve(&self.budgets.listings, 1, times::BODY_MEMORY_TIMEOUT).await
    }

    /// Reserves `amount` from `budget` on behalf of the current request's sender, waiting in the queue if
    /// necessary.
    pub(crate) async fn wait_for(&self, budget: &Budget, amount: usize) -> Reservation {
        budget.take(self.current.sender(), amount).await
    }

    async fn reserve(
        &self,
        budget: &Budget,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reservation, ObjectError> {
        if let Some(held) = budget.try_take_for(self.current.sender(), bytes) {
            return Ok(held);
        }
        let start = self.env.now();
        let held = self.env.timeout(timeout, self.wait_for(budget, bytes)).await;
        self.current.note(|timings| timings.waited(Wait::Memory, start, self.env.now()));
        held.ok_or(ObjectError::SlowDown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sizing::CORE_BYTES_MIN;

    #[test]
    fn the_budgets_that_slow_uploads_can_fill_fit_into_the_memory_with_any_number_of_cores() {
        for mebibytes in [256, 511, 512, 1024, 2047, 2048, 4096, 65_536] {
            let memory: u64 = mebibytes << 20;
            for cores in 1..=(memory / CORE_BYTES_MIN) as usize {
                let budgets = Budgets::new(Some(memory), cores, &Sizing::for_memory(Some(memory)), false);
                let filled = [
                    budgets.body_bytes,
                    budgets.compression_bytes,
                    budgets.slow_upload_bytes,
                    budgets.slow_stripe_bytes,
                ];
                let sum = cores * filled.iter().map(Budget::unreserved).sum::<usize>();
                assert!(sum as u64 <= memory / 8 * 7, "{sum} bytes with {mebibytes} MiB and {cores} cores");
            }
        }
    }
}
