//! The write-ahead log of one disk, shared by all its replicas and chunks.
//!
//! What must hold:
//! - One write commits a whole batch of records. Records are encoded into the open batch, which is closed
//!   when it is full. When no write is in flight, the flusher task writes the oldest batch, and records that
//!   arrive in the meantime go into a later batch.
//! - A record that no task waits for does not start a write right away ([`Urgency::Lazy`]). Code that starts
//!   waiting for such a record must call [`Wal::hurry`].
//! - At most one batch is in flight, so a crash can tear only the last batch of the log. Any other batch that
//!   fails verification is damaged.
//! - A record is durable once the write of its batch (RWF_DSYNC) has succeeded. A failed write fences the
//!   disk, unless it failed for lack of space, in which case the whole batch is written again.
//! - Segments are filled with zeroes before their first use and are reused, so that appending changes no file
//!   system metadata.

pub(crate) mod batch;
pub(crate) mod record;
pub(crate) mod replay;
pub(crate) mod segment;
pub(crate) mod stored_end;

use crate::chunk_entry::ChunkId;
use crate::counters::{Counters, add};
use crate::error::DiskError;
use crate::fence::Fence;
use crate::limits::{BATCH_CLOSE_BYTES, IO_BYTES_MAX, RECORD_BYTES_MAX};
use batch::{HEADER_BYTES, empty_batch};
use buckets_env::{AlignedBuf, WaitList};
use buckets_ring::id::GroupId;
use record::{ChunkOp, ReplicaOp};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

/// A log sequence number: the position of a record in a disk's log. Starts at 1 and grows by one for each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(pub u64);

/// The minimum initial capacity of a batch's buffer.
const FIRST_BUFFER_BYTES: usize = 64 << 10;

/// Determines how soon a record is written to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// The record is written as soon as no write is in flight. With many writers, a busy core first lets the
    /// other writers add their records.
    Urgent,
    /// The record is written with the next urgent record, when its batch is full, or when the log has been
    /// idle for [`crate::DiskOptions::wal_seal_delay`]. The idle write is postponed if the log already ends
    /// with a `Seal` batch and a queued record finishes a chunk whose data is still being flushed.
    Lazy,
}

/// A batch that is not written yet.
pub(crate) struct OpenBatch {
    pub(crate) buffer: AlignedBuf,
    pub(crate) first_lsn: u64,
    pub(crate) count: u32,
    /// The number of urgent records in the batch. `hurry` raises it from 0 to 1, so that a batch of lazy
    /// records is written too.
    pub(crate) urgent: u32,
}

impl OpenBatch {
    fn new(first_lsn: u64, capacity: usize) -> OpenBatch {
        OpenBatch { buffer: empty_batch(capacity), first_lsn, count: 0, urgent: 0 }
    }

    /// Creates the next batch. Its buffer is twice the size of this batch's content, within
    /// `FIRST_BUFFER_BYTES..=IO_BYTES_MAX`, because a batch that outgrows its buffer has to be copied.
    fn next(&self, first_lsn: u64) -> OpenBatch {
        OpenBatch::new(first_lsn, (2 * self.buffer.len()).clamp(FIRST_BUFFER_BYTES, IO_BYTES_MAX))
    }

    pub(crate) fn payload_bytes(&self) -> usize {
        self.buffer.len() - HEADER_BYTES
    }
}

struct Queue {
    open: OpenBatch,
    closed: VecDeque<OpenBatch>,
    next_lsn: u64,
    /// The LSNs of finish records whose chunk data is not durable yet.
    data_pending: BTreeSet<u64>,
}

struct Inner {
    fence: Fence,
    counters: Counters,
    queue: RefCell<Queue>,
    durable: Cell<u64>,
    durable_wait: Rc<WaitList>,
    ready_wait: Rc<WaitList>,
    close_bytes: usize,
    record_bytes_max: usize,
    lacks_space: Cell<bool>,
}

/// A disk's write-ahead log. Clones are handles of the same log.
#[derive(Clone)]
pub struct Wal {
    inner: Rc<Inner>,
}

impl Wal {
    /// Creates the log after all records before `next_lsn` have been replayed.
    pub(crate) fn new(fence: Fence, counters: Counters, next_lsn: u64, segment_bytes: u64) -> Wal {
        let wait = |fence: &Fence| {
            let list = Rc::new(WaitList::default());
            fence.wakes(&list);
            list
        };
        let inner = Inner {
            durable_wait: wait(&fence),
            ready_wait: wait(&fence),
            fence,
            counters,
            queue: RefCell::new(Queue {
                open: OpenBatch::new(next_lsn, FIRST_BUFFER_BYTES),
                closed: VecDeque::new(),
                next_lsn,
                data_pending: BTreeSet::new(),
            }),
            durable: Cell::new(next_lsn - 1),
            close_bytes: BATCH_CLOSE_BYTES.min((segment_bytes / 8) as usize),
            record_bytes_max: RECORD_BYTES_MAX.min((segment_bytes / 2) as usize),
            lacks_space: Cell::new(false),
        };
        Wal { inner: Rc::new(inner) }
    }

    /// Waits until the record `lsn` and all earlier records are durable. Fails if the disk was fenced or
    /// closed.
    pub async fn durable(&self, lsn: Lsn) -> Result<(), DiskError> {
        self.hurry(lsn);
        self.inner.durable_wait.wait(lsn.0, || self.durable_now(lsn)).await
    }

    /// Checks whether the record `lsn` is durable, without waiting or starting a write. Returns `None` if the
    /// record is not written yet, and an error if the disk was fenced or closed before it was written.
    pub(crate) fn durable_now(&self, lsn: Lsn) -> Option<Result<(), DiskError>> {
        if self.inner.durable.get() >= lsn.0 {
            return Some(Ok(()));
        }
        self.inner.fence.check().err().map(Err)
    }

    /// Makes the record `lsn` and all before it urgent.
    pub(crate) fn hurry(&self, lsn: Lsn) {
        let mut queue = self.inner.queue.borrow_mut();
        if lsn.0 >= queue.open.first_lsn && queue.open.urgent == 0 {
            queue.open.urgent = 1;
            drop(queue);
            self.wake_flusher();
        }
    }

    /// Returns the LSN of the last durable record.
    pub fn durable_lsn(&self) -> Lsn {
        Lsn(self.inner.durable.get())
    }

    /// Returns the LSN of the last appended record.
    pub fn last_lsn(&self) -> Lsn {
        Lsn(self.inner.queue.borrow().next_lsn - 1)
    }

    /// True while the log waits for space.
    pub fn lacks_space(&self) -> bool {
        self.inner.lacks_space.get()
    }

    pub(crate) fn set_lacks_space(&self, lacks_space: bool) {
        self.inner.lacks_space.set(lacks_space);
    }

    /// Returns the maximum size of a record that this log accepts, in bytes.
    pub(crate) fn record_bytes_max(&self) -> usize {
        self.inner.record_bytes_max
    }

    pub(crate) fn append_replica(
        &self,
        group: GroupId,
        previous: u64,
        op: &ReplicaOp<'_>,
        urgency: Urgency,
    ) -> Result<Lsn, DiskError> {
        self.append(urgency, |out| record::write_replica(out, group, previous, op))
    }

    pub(crate) fn append_chunk(
        &self,
        chunk: ChunkId,
        previous: u64,
        op: &ChunkOp<'_>,
        urgency: Urgency,
    ) -> Result<Lsn, DiskError> {
        self.append(urgency, |out| record::write_chunk(out, chunk, previous, op))
    }

    fn append(&self, urgency: Urgency, encode: impl FnOnce(&mut AlignedBuf)) -> Result<Lsn, DiskError> {
        self.inner.fence.check()?;
        let lsn;
        {
            let mut queue = self.inner.queue.borrow_mut();
            lsn = queue.next_lsn;
            let before = queue.open.buffer.len();
            encode(&mut queue.open.buffer);
            let after = queue.open.buffer.len();
            assert!(
                after - before <= self.inner.record_bytes_max + 64,
                "long records are split by the caller"
            );
            queue.open.count += 1;
            if urgency == Urgency::Urgent {
                queue.open.urgent += 1;
            }
            queue.next_lsn += 1;
            add(&self.inner.counters.wal_payload_bytes, (after - before) as u64);
            if after >= self.inner.close_bytes {
                queue.close_open();
            }
        }
        self.inner.ready_wait.reach_all();
        Ok(Lsn(lsn))
    }

    /// Marks the data of the chunk finished by record `lsn` as not durable, until [`Wal::data_durable`] is called.
    pub(crate) fn data_pending(&self, lsn: Lsn) {
        self.inner.queue.borrow_mut().data_pending.insert(lsn.0);
    }

    pub(crate) fn data_durable(&self, lsn: Lsn) {
        self.inner.queue.borrow_mut().data_pending.remove(&lsn.0);
    }

    /// Returns the LSN up to which the data of all finished chunks is durable.
    pub(crate) fn data_lsn(&self) -> u64 {
        let queue = self.inner.queue.borrow();
        queue.data_pending.first().map_or(queue.next_lsn, |first| *first) - 1
    }

    /// Returns whether a record that is still queued for the flusher finishes a chunk whose data is still
    /// being flushed.
    pub(crate) fn has_record_of_unflushed_chunk(&self) -> bool {
        let first_unwritten = self.next_unwritten_lsn();
        self.inner.queue.borrow().data_pending.last().is_some_and(|lsn| *lsn >= first_unwritten)
    }

    /// Returns whether any record, lazy or urgent, is queued for the flusher.
    pub(crate) fn has_records(&self) -> bool {
        let queue = self.inner.queue.borrow();
        queue.open.count > 0 || !queue.closed.is_empty()
    }

    /// Whether there is a batch that is full or has an urgent record.
    pub(crate) fn has_due_batch(&self) -> bool {
        let queue = self.inner.queue.borrow();
        (queue.open.count > 0 && queue.open.urgent > 0) || !queue.closed.is_empty()
    }

    /// Returns the number of urgent records in the next batch, if that batch is ready to be written but can
    /// still take more records. Otherwise returns `None`.
    pub(crate) fn due_records_if_open(&self) -> Option<u32> {
        let queue = self.inner.queue.borrow();
        (self.has_due_batch() && queue.closed.is_empty()).then_some(queue.open.urgent)
    }

    /// Removes and returns the next batch to write, even if it contains only lazy records. Returns `None` if
    /// no records are queued.
    pub(crate) fn take_batch(&self) -> Option<OpenBatch> {
        let mut queue = self.inner.queue.borrow_mut();
        if let Some(batch) = queue.closed.pop_front() {
            return Some(batch);
        }
        if queue.open.count == 0 {
            return None;
        }
        let next = queue.open.next(queue.next_lsn);
        Some(std::mem::replace(&mut queue.open, next))
    }

    /// Waits until a batch is ready to be written, the fence is closed, or the predicate `or` returns true.
    /// The predicate is checked whenever the flusher is woken.
    pub(crate) async fn batch_ready(&self, or: impl Fn() -> bool) {
        let inner = &self.inner;
        inner
            .ready_wait
            .wait(0, || (self.has_due_batch() || inner.fence.is_closed() || or()).then_some(()))
            .await;
    }

    /// Wakes the flusher.
    pub(crate) fn wake_flusher(&self) {
        self.inner.ready_wait.reach_all();
    }

    /// Returns the LSN of the first record that the flusher has not taken yet, or of the next record to be
    /// appended if none is queued.
    pub(crate) fn next_unwritten_lsn(&self) -> u64 {
        let queue = self.inner.queue.borrow();
        queue.closed.front().map_or(queue.open.first_lsn, |batch| batch.first_lsn)
    }

    /// Marks everything before `end_lsn` as durable.
    pub(crate) fn set_durable(&self, end_lsn: u64) {
        self.inner.durable.set(end_lsn - 1);
        self.inner.durable_wait.reach(end_lsn - 1);
    }
}

impl Queue {
    fn close_open(&mut self) {
        let next = self.open.next(self.next_lsn);
        let full = std::mem::replace(&mut self.open, next);
        self.closed.push_back(full);
    }
}
