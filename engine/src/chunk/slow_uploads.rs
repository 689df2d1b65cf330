//! Keeps slow clients from using up the memory for bodies while their stripes arrive.
//!
//! What must hold:
//! - While that memory is scarce, an upload whose stripe arrives slowly moves to a separate budget, and stays
//!   there. It then needs body memory only while a complete stripe is encoded and written.
//! - If the separate budget is full, the upload keeps its body memory.

use crate::api::{BodySource, ObjectError};
use crate::core::Core;
use crate::core::budgets::budget::Reservation;
use crate::times;
use std::pin::pin;

/// A stripe reserves twice its data size: once for the data, and about as much again for parity.
const COPIES: usize = 2;

/// Reserves the memory for the stripes of one body.
pub(super) struct StripeMemory {
    /// See [`BodySource::buffer_bytes`].
    source_bytes: usize,
    /// The body's share of the budget for slow uploads, once the body has moved to that budget.
    of_slow_upload: Option<Reservation>,
}

impl StripeMemory {
    pub(super) fn new(body: &dyn BodySource) -> StripeMemory {
        StripeMemory { source_bytes: body.buffer_bytes(), of_slow_upload: None }
    }

    /// Returns whether the body has moved to the budget for slow uploads, which covers one stripe at a time.
    pub(super) fn is_slow(&self) -> bool {
        self.of_slow_upload.is_some()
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
        let slow_bytes = data_bytes + self.source_bytes;
        if let Some(held) = &mut self.of_slow_upload {
            held.shrink_to(slow_bytes);
        } else {
            let held = core.reserve_body_memory(COPIES * data_bytes, number > 0).await?;
            while self.of_slow_upload.is_none() {
                if let Some(filled) = core.env.timeout(times::SLOW_STRIPE_AFTER, fill.as_mut()).await {
                    return Ok((filled?, held));
                }
                if core.budgets.is_body_memory_scarce() {
                    self.of_slow_upload =
                        core.budgets.slow_upload_bytes.try_take_for(core.current.sender(), slow_bytes);
                }
            }
        }
        let filled = fill.await?;
        Ok((filled, core.reserve_body_memory(COPIES * data_bytes, true).await?))
    }
}
