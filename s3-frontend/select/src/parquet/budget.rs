//! Tracks the remaining memory budget of a Parquet query, and the work that its column readers have done.

use crate::error::{Code, Result};
use crate::limits::STEP_WORK;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

pub(super) struct Budget {
    all: u64,
    left: AtomicU64,
    is_exceeded: AtomicBool,
    /// The total size, after decompression, of the pages that have been read so far.
    processed: AtomicU64,
    work: AtomicU64,
}

/// A reservation of memory in a `Budget`, which is released on drop.
pub(super) struct Reservation(Arc<Budget>, u64);

impl Reservation {
    /// Changes the reservation to `bytes` bytes. Fails if the budget does not have enough memory left.
    pub(super) fn resize(&mut self, bytes: u64) -> Result<()> {
        let Reservation(budget, held) = self;
        if budget.left.try_update(Relaxed, Relaxed, |left| (left + *held).checked_sub(bytes)).is_err() {
            budget.is_exceeded.store(true, Relaxed);
            return Err(Code::OverMaxParquetBlockSize.because(format!(
                "The footer and one page of each needed column take more than {} MiB. Name fewer columns, or write smaller pages or row groups.",
                budget.all.div_ceil(1 << 20)
            )));
        }
        *held = bytes;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.left.fetch_add(self.1, Relaxed);
    }
}

/// A byte buffer whose memory is charged to the budget as long as anything refers to it.
pub(super) struct Buffer {
    pub(super) bytes: Vec<u8>,
    _memory: Reservation,
}

impl Buffer {
    /// Creates an empty buffer. The caller must not grow it beyond `capacity`.
    pub(super) fn new(capacity: usize, budget: &Arc<Budget>) -> Result<Buffer> {
        let memory = budget.take((capacity + size_of::<Buffer>()) as u64)?;
        Ok(Buffer { bytes: Vec::with_capacity(capacity), _memory: memory })
    }

    pub(super) fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Budget {
    pub(super) fn new(bytes: u64) -> Arc<Budget> {
        Arc::new(Budget {
            all: bytes,
            left: bytes.into(),
            is_exceeded: false.into(),
            processed: 0.into(),
            work: 0.into(),
        })
    }

    pub(super) fn take(self: &Arc<Self>, bytes: u64) -> Result<Reservation> {
        let mut held = Reservation(self.clone(), 0);
        held.resize(bytes).map(|()| held)
    }

    pub(super) fn processed(&self) -> u64 {
        self.processed.load(Relaxed)
    }

    pub(super) fn add_processed(&self, bytes: usize) {
        self.processed.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn spend(&self, work: usize) {
        self.work.fetch_add(work as u64, Relaxed);
    }

    /// Whether a reservation of memory has failed.
    pub(super) fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Relaxed)
    }

    /// Whether the work since the last `take_work` has reached `STEP_WORK`, so that the column readers must
    /// pause until the next step.
    pub(super) fn is_step_over(&self) -> bool {
        self.work.load(Relaxed) >= STEP_WORK
    }

    /// Returns the units of work done since the last call, and resets the count.
    pub(super) fn take_work(&self) -> usize {
        self.work.swap(0, Relaxed) as usize
    }
}
