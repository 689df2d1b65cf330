//! Keeps slow clients from using up the memory that quick requests need.
//!
//! A stripe can be written only when it is complete, and all stripes of a part have the same size.
//!
//! 1. While memory is scarce, a new upload reads its first bytes before it reserves memory. A body that may be
//!    compressed always does so. If these bytes arrive slowly, the upload takes a *seat*: a reservation from
//!    the budget for slow uploads, which covers the upload's buffers and one small stripe.
//! 2. Such an upload gets usual stripes if the budget for slow stripes has ample room. Otherwise its part is
//!    written with small blocks.
//! 3. An upload that becomes slow later cannot change its blocks. While memory is scarce, the upload takes a
//!    seat, and moves its stripe to the budget for slow stripes. Once that budget has no room for a sender, and
//!    while memory is scarce, all new uploads of the sender are treated as slow.
//!
//! What must hold:
//! - After these steps, an upload needs body memory only while a complete stripe is encoded and written, and
//!   holds no memory for compression. The upload keeps its seat and its stripe until it ends.
//! - No upload waits for a seat or a slow stripe. A slow upload that gets none is refused, but only if it has
//!   hardly begun, or if it has held up other requests for [`times::SLOW_STRIPE_GRACE`].

use crate::api::{BodyError, BodySource, ObjectError};
use crate::body::compression;
use crate::core::Core;
use crate::core::budgets::budget::Reservation;
use crate::records::packages::PACKAGE_BYTES;
use crate::times;
use buckets_disk::CHUNK_BLOCKS_MAX;
use buckets_env::{AlignedBuf, AlignedBytes};
use buckets_stripe::StripeLayout;
use std::cell::{Cell, OnceCell, RefCell};
use std::pin::pin;
use std::time::Duration;

/// A stripe reserves twice its data size: once for the data, and about as much again for parity.
const COPIES: usize = 2;
/// How many bytes of a new upload show whether its client is slow.
const PROBE_BYTES: u64 = 64 << 10;
/// The size of a small stripe with the widest erasure code.
const SMALL_STRIPE_BYTES_MAX: usize = 128 << 10;

/// What the upload of one body holds, apart from its stripes.
pub(crate) struct UploadMemory {
    /// False for a body that the node copies. Such a body never counts as slow, and is never refused.
    is_from_client: bool,
    seat_bytes: usize,
    /// One of the core's slots for slow uploads, and `seat_bytes` of the memory for slow uploads.
    seat: OnceCell<[Reservation; 2]>,
    /// The memory for compression, until the upload has a seat.
    compression: RefCell<Option<Reservation>>,
    /// Whether [`UploadMemory::read_first`] has been called.
    is_probed: Cell<bool>,
}

impl UploadMemory {
    pub(crate) fn new(is_from_client: bool, is_compressed: bool, is_encrypted: bool) -> UploadMemory {
        // While an upload waits for its client, compression and encryption each hold one unfinished block.
        let to_compress = if is_compressed { compression::BLOCK_BYTES } else { 0 };
        let to_encrypt = if is_encrypted { PACKAGE_BYTES } else { 0 };
        UploadMemory {
            is_from_client,
            seat_bytes: (to_compress + to_encrypt) as usize + SMALL_STRIPE_BYTES_MAX,
            seat: OnceCell::new(),
            compression: RefCell::new(None),
            is_probed: Cell::new(false),
        }
    }

    pub(crate) fn if_from_client(&self) -> Option<&UploadMemory> {
        self.is_from_client.then_some(self)
    }

    /// Runs `read`, which reads the first bytes of the body into memory that is not reserved. Takes a seat if
    /// the client is slow, and fails with `SlowDown` if none is free.
    pub(crate) async fn read_first<T>(
        &self,
        core: &Core,
        read: impl Future<Output = Result<T, BodyError>>,
    ) -> Result<T, ObjectError> {
        self.is_probed.set(true);
        let mut read = pin!(read);
        if let Some(first) = core.env.timeout(times::SLOW_START_AFTER, read.as_mut()).await {
            return Ok(first?);
        }
        if self.is_from_client && !self.take_seat(core) {
            return Err(ObjectError::SlowDown);
        }
        Ok(read.await?)
    }

    /// Reads and returns the first bytes of `body`, if it matters now whether the client is slow.
    pub(super) async fn probe(
        &self,
        core: &Core,
        length: Option<u64>,
        body: &mut dyn BodySource,
    ) -> Result<Option<AlignedBytes>, ObjectError> {
        let matters = core.budgets.is_body_memory_scarce() || core.budgets.are_slow_stripes_many();
        if self.is_probed.get() || !matters {
            return Ok(None);
        }
        let read = async {
            let mut head = AlignedBuf::with_len(length.unwrap_or(PROBE_BYTES).min(PROBE_BYTES) as usize);
            let mut filled = 0;
            while filled < head.len() {
                match body.fill(&mut head[filled..]).await? {
                    0 => break,
                    count => filled += count,
                }
            }
            head.set_len(filled);
            Ok::<_, BodyError>(head.freeze())
        };
        self.read_first(core, read).await.map(Some)
    }

    /// Reserves the memory for compression, unless the upload's seat covers that memory.
    pub(crate) async fn reserve_for_compression(&self, core: &Core) -> Result<(), ObjectError> {
        if !self.has_seat() {
            let held = core.reserve_compression_memory().await?;
            self.compression.replace(Some(held));
        }
        Ok(())
    }

    /// Releases the memory for compression, if the upload holds any.
    pub(crate) fn release_compression(&self) {
        self.compression.replace(None);
    }

    fn has_seat(&self) -> bool {
        self.seat.get().is_some()
    }

    /// Takes a seat if the upload has none and one is free. Returns whether the upload has a seat now.
    fn take_seat(&self, core: &Core) -> bool {
        if !self.has_seat()
            && let Some(slot) = core.budgets.slow_uploads.try_take_for(core.current.sender(), 1)
            && let Some(memory) =
                core.budgets.slow_upload_bytes.try_take_for(core.current.sender(), self.seat_bytes)
        {
            self.seat.get_or_init(|| [slot, memory]);
            self.release_compression();
        }
        self.has_seat()
    }

    /// Returns whether memory is scarce that the upload holds while it fills a stripe in body memory.
    fn holds_scarce_memory(&self, core: &Core) -> bool {
        core.budgets.is_body_memory_scarce()
            || self.compression.borrow().is_some() && core.budgets.is_compression_memory_scarce()
    }

    /// Returns whether further requests of the upload's sender could have to wait for the memory that it holds.
    fn holds_up_others(&self, core: &Core) -> bool {
        !core.budgets.has_body_memory_to_spare(core.current.sender())
            || self.compression.borrow().is_some() && core.budgets.is_compression_memory_scarce()
    }
}

/// The budget that covers a stripe while its bytes arrive.
enum Cover {
    BodyMemory,
    SlowStripe(Reservation),
    /// The stripes are small, and the upload's seat covers one of them.
    Seat,
}

/// Reserves the memory for the stripes of one body.
pub(super) struct StripeMemory<'a> {
    /// `None` for the node's own writes, which always use body memory.
    upload: Option<&'a UploadMemory>,
    cover: Cover,
}

impl<'a> StripeMemory<'a> {
    /// Chooses the layout for a body of `length` bytes, which is `usual` unless the client is known to be slow.
    pub(super) fn with_layout(
        core: &Core,
        upload: Option<&'a UploadMemory>,
        usual: StripeLayout,
        length: Option<u64>,
    ) -> (StripeMemory<'a>, StripeLayout) {
        let covered_by = |cover| StripeMemory { upload, cover };
        if let Some(upload) = upload
            && core.budgets.is_body_memory_scarce()
            && take_slow_stripe(core, usual.stripe_bytes() as usize).is_none()
        {
            // If this upload became slow later, its stripe would have no room.
            upload.take_seat(core);
        }
        if !upload.is_some_and(UploadMemory::has_seat) {
            return (covered_by(Cover::BodyMemory), usual);
        }
        if !core.budgets.are_slow_stripes_many()
            && let Some(held) = take_slow_stripe(core, usual.stripe_bytes() as usize)
        {
            return (covered_by(Cover::SlowStripe(held)), usual);
        }
        let small = usual.with_small_blocks();
        debug_assert!(small.stripe_bytes() as usize <= SMALL_STRIPE_BYTES_MAX);
        // A chunk with small blocks can hold a body of at least 6 GiB, which is more than any body of unknown
        // length may have.
        let body_bytes_max = u64::from(small.stripe_bytes()) * u64::from(CHUNK_BLOCKS_MAX);
        if length.is_some_and(|length| length > body_bytes_max) {
            return (covered_by(Cover::BodyMemory), usual);
        }
        (covered_by(Cover::Seat), small)
    }

    /// Returns whether the client is known to be slow. The body then gets memory for only one stripe at a time.
    pub(super) fn is_slow(&self) -> bool {
        self.upload.is_some_and(UploadMemory::has_seat)
    }

    /// Runs `fill`, which allocates and fills a buffer of `data_bytes`, beginning with the stripe `number`.
    /// Returns the result of `fill`, and the body memory for that buffer and its parity.
    pub(super) async fn fill<T>(
        &mut self,
        core: &Core,
        number: u32,
        data_bytes: usize,
        fill: impl Future<Output = Result<T, ObjectError>>,
    ) -> Result<(T, Reservation), ObjectError> {
        let mut fill = pin!(fill);
        if let Cover::SlowStripe(held) = &mut self.cover {
            held.shrink_to(data_bytes);
        }
        if matches!(self.cover, Cover::BodyMemory) {
            let held = core.reserve_body_memory(COPIES * data_bytes, number > 0).await?;
            let Some(upload) = self.upload else { return Ok((fill.await?, held)) };
            // For how long the upload has held up other requests without a break.
            let mut kept = Duration::ZERO;
            self.cover = loop {
                if let Some(filled) = core.env.timeout(times::SLOW_STRIPE_AFTER, fill.as_mut()).await {
                    return Ok((filled?, held));
                }
                if !upload.holds_scarce_memory(core) {
                    kept = Duration::ZERO;
                    continue;
                }
                if upload.take_seat(core)
                    && let Some(stripe) = take_slow_stripe(core, data_bytes)
                {
                    break Cover::SlowStripe(stripe);
                }
                kept = if upload.holds_up_others(core) {
                    kept + times::SLOW_STRIPE_AFTER
                } else {
                    Duration::ZERO
                };
                if kept >= times::SLOW_STRIPE_GRACE {
                    return Err(ObjectError::SlowDown);
                }
            };
        }
        let filled = fill.await?;
        Ok((filled, core.reserve_body_memory(COPIES * data_bytes, true).await?))
    }
}

fn take_slow_stripe(core: &Core, bytes: usize) -> Option<Reservation> {
    core.budgets.slow_stripe_bytes.try_take_for(core.current.sender(), bytes)
}
