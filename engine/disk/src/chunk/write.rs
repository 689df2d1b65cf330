//! Writes chunks: the caller appends the blocks, and then finishes the chunk.
//!
//! What must hold:
//! - Except on a hard disk, a block is written from the caller's buffer without a copy.
//! - A chunk requests a flush of its blocks only when it is finished.
//! - Each write runs to completion in its own task, even if the caller is cancelled. The units of an aborted
//!   chunk are freed only after its writes have completed, so units are never allocated to another chunk
//!   while a write to them may be in flight.
//!
//! On a hard disk, a chunk *gathers* (buffers) copies of its blocks and writes several MiB at once. Its units
//! are allocated only at that point. Otherwise chunks that are written concurrently would need a seek for
//! each block. All unfinished chunks get equal shares of the buffer memory.

use super::apply::{Change, Lookup, Replaced, Unapplied, release};
use super::checksummed::{ChecksummedBlocks, padded_bytes};
use super::space::FlushTicket;
use super::{Chunks, PendingChunk};
use crate::checksum_scheme::ChecksumScheme;
use crate::chunk_entry::{ChunkEntry, ChunkId, EXTENT_BYTES, Extent, cut};
use crate::counters::add;
use crate::error::{ChunkWriteError, DiskError};
use crate::limits::{
    ABORTED_WRITERS_MAX, BLOCK_BYTES_MAX, CHUNK_BLOCKS_MAX, GATHERED_CHUNK_BYTES_MAX, OWNER_BYTES_MAX,
    ROW_BLOCKS_MAX, UNIT_BYTES,
};
use crate::wal::record::ChunkOp;
use crate::wal::{Lsn, Urgency};
use buckets_env::{AlignedBuf, AlignedBytes, FairLock, Instant, WaitList, is_out_of_space};
use bytes::{BufMut, Bytes};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// From its second block on, a chunk preallocates as many units as it already uses, but at most this many.
/// Preallocation keeps chunks that are written concurrently from being fragmented.
const AHEAD_UNITS_MAX: u64 = 2048;

/// When the unflushed rows of the chunk table fill this many memtables, writes wait. On a full disk they are
/// refused instead.
const WRITE_MEMTABLES_MAX: usize = 4;
/// On a full disk, deletes are refused when the unflushed rows fill this many memtables. The limit is higher
/// than for writes, because deletes free space.
const DELETE_MEMTABLES_MAX: usize = 8;

/// An unfinished chunk.
pub(crate) struct Writer {
    chunk: ChunkId,
    began: Instant,
    /// The value of [`super::space::Space::losses`] (the number of flushes that failed for lack of space)
    /// when the chunk was begun.
    losses: u64,
    state: RefCell<WriterState>,
    /// Held until appended blocks have been assigned their units, so that later blocks get later units.
    turn: FairLock,
    /// The number of writes in flight.
    inflight: Cell<u32>,
    /// Woken when a write has ended.
    idle: WaitList,
}

struct WriterState {
    scheme: ChecksumScheme,
    extents: Vec<Extent>,
    reserved_units: u64,
    used_units: u64,
    /// The most recent blocks, which are buffered in memory and have no units yet.
    gathered: Vec<AlignedBuf>,
    blocks: u32,
    block_bytes: u32,
    last_block_bytes: u32,
    checksums: Vec<u8>,
    /// When the last block arrived, or [`Chunks::keep_open`] was last called for the chunk.
    touched: Instant,
    failed: Option<ChunkWriteError>,
}

impl Writer {
    fn new(chunk: ChunkId, scheme: ChecksumScheme, now: Instant, losses: u64) -> Writer {
        let state = WriterState {
            scheme,
            extents: Vec::new(),
            reserved_units: 0,
            used_units: 0,
            gathered: Vec::new(),
            blocks: 0,
            block_bytes: 0,
            last_block_bytes: 0,
            checksums: Vec::new(),
            touched: now,
            failed: None,
        };
        Writer {
            chunk,
            began: now,
            losses,
            state: RefCell::new(state),
            turn: FairLock::default(),
            inflight: Cell::new(0),
            idle: WaitList::default(),
        }
    }

    /// Returns all extents that are allocated to the chunk.
    pub(crate) fn extents(&self) -> Vec<Extent> {
        self.state.borrow().extents.clone()
    }

    pub(crate) fn touched(&self) -> Instant {
        self.state.borrow().touched
    }

    pub(crate) fn inflight(&self) -> u32 {
        self.inflight.get()
    }
}

impl WriterState {
    fn gathered_bytes(&self) -> usize {
        self.gathered.iter().map(|blocks| blocks.len()).sum()
    }

    /// Returns how many units to allocate so that `units` more fit. Includes a preallocation if the chunk
    /// already has a block and may get more.
    fn wanted(&self, units: u32, is_last: bool) -> u32 {
        let missing = (self.used_units + u64::from(units)).saturating_sub(self.reserved_units);
        let ahead = if is_last { 0 } else { self.used_units.min(AHEAD_UNITS_MAX) };
        missing.max(ahead) as u32
    }

    fn add(&mut self, extents: Vec<Extent>) {
        for extent in extents {
            self.reserved_units += u64::from(extent.units);
            match self.extents.last_mut() {
                Some(last)
                    if last.end() == extent.start && last.units.checked_add(extent.units).is_some() =>
                {
                    last.units += extent.units;
                }
                _ => self.extents.push(extent),
            }
        }
    }

    /// Consumes the next `units` allocated units, and returns their extents.
    fn place(&mut self, units: u32) -> Vec<Extent> {
        assert!(self.used_units + u64::from(units) <= self.reserved_units, "units were allocated");
        let places = cut(&self.extents, self.used_units, units.into());
        self.used_units += u64::from(units);
        places
    }

    /// Removes and returns the units that were preallocated but not used.
    fn trim(&mut self) -> Vec<Extent> {
        let surplus = cut(&self.extents, self.used_units, self.reserved_units - self.used_units);
        self.extents = cut(&self.extents, 0, self.used_units);
        self.reserved_units = self.used_units;
        surplus
    }
}

impl Chunks {
    /// Writes the next blocks of a chunk. `data` is either one block of `len` bytes, padded with zeroes to
    /// whole pages, or several blocks of `len` bytes each that need no padding. Block 0 begins the chunk, and
    /// aborts any unfinished chunk with the same id. All blocks except the last must have the same length.
    /// The blocks are durable only after [`Chunks::finish`]. The next call may be made before this one
    /// returns.
    ///
    /// Fails with `Invalid`, and aborts the chunk, if a block is out of order or has the wrong length.
    pub async fn append(
        &self,
        chunk: ChunkId,
        block: u32,
        data: AlignedBytes,
        len: u32,
    ) -> Result<(), ChunkWriteError> {
        let blocks = ChecksummedBlocks::new(self.inner.kind, self.identity(chunk), block, data, len);
        self.append_checksummed(blocks).await
    }

    /// Like [`Chunks::append`], but with checksums that were computed in advance, on any core.
    pub async fn append_checksummed(&self, blocks: ChecksummedBlocks) -> Result<(), ChunkWriteError> {
        let chunk = ChunkId { object: blocks.identity.object, number: blocks.identity.chunk };
        self.inner.fence.check()?;
        let writer = match blocks.first {
            0 => self.begin(chunk, ChecksumScheme { kind: self.inner.kind, ..blocks.scheme })?,
            _ => self.writer(chunk)?,
        };
        let scheme = writer.state.borrow().scheme;
        let ChecksummedBlocks { first: block, data, len, checksums, .. } =
            blocks.for_chunk(scheme, self.identity(chunk));
        // Take the lock to keep the blocks in order, because earlier blocks may still be waiting for space.
        let turn = writer.turn.lock().await;
        if !self.is_current(&writer) {
            return Err(ChunkWriteError::NotOpen);
        }
        self.check_written(&writer)?;
        self.check_blocks(&writer, block, &data, len)?;
        if let Some(bytes_max) = self.inner.options.gathered_bytes_max {
            self.add_blocks(&writer, &checksums, len);
            // Buffer a copy, because `data` may keep the memory of a whole stripe alive.
            writer.state.borrow_mut().gathered.push(AlignedBuf::padded_copy(&data));
            let share = (bytes_max / self.open_writers()).min(GATHERED_CHUNK_BYTES_MAX);
            let is_enough = writer.state.borrow().gathered_bytes() >= share;
            return if is_enough { self.write_gathered(&writer, false).await } else { Ok(()) };
        }
        let places = self.place(&writer, data.len(), false).await?;
        self.add_blocks(&writer, &checksums, len);
        let ended = self.write_block(&writer, places, data);
        drop(turn);
        writer.idle.wait(0, || ended.get().then_some(())).await;
        self.check_written(&writer)
    }

    /// If a write of the chunk has failed, aborts the chunk and returns the error.
    fn check_written(&self, writer: &Rc<Writer>) -> Result<(), ChunkWriteError> {
        let Some(error) = writer.state.borrow().failed.clone() else { return Ok(()) };
        if self.is_current(writer) {
            self.abort(writer.chunk);
        }
        Err(error)
    }

    /// Adds the appended blocks to the writer's block count, and stores their checksums.
    fn add_blocks(&self, writer: &Writer, checksums: &[u8], len: u32) {
        let mut state = writer.state.borrow_mut();
        if state.blocks == 0 {
            state.block_bytes = len;
        }
        state.last_block_bytes = len;
        state.blocks += (checksums.len() / state.scheme.bytes_for(len)) as u32;
        state.checksums.extend_from_slice(checksums);
        state.touched = self.inner.env.now();
    }

    /// Allocates and returns the units for the next `bytes` bytes of a chunk. Aborts the chunk if there is no
    /// space. The caller must hold the writer's `turn` lock.
    async fn place(
        &self,
        writer: &Rc<Writer>,
        bytes: usize,
        is_last: bool,
    ) -> Result<Vec<Extent>, ChunkWriteError> {
        let units = (bytes as u64 / UNIT_BYTES) as u32;
        if let Err(error) = self.reserve(writer, units, is_last).await {
            // If another caller has begun the chunk again, do not abort the new attempt.
            if self.is_current(writer) {
                self.abort(writer.chunk);
            }
            return Err(error);
        }
        self.inner.fence.check()?;
        // While space was being allocated, the chunk may have been aborted.
        if !self.is_current(writer) {
            return Err(ChunkWriteError::NotOpen);
        }
        Ok(writer.state.borrow_mut().place(units))
    }

    /// Starts writing the buffered blocks, once the previous write has completed. The caller must hold the
    /// writer's `turn` lock.
    async fn write_gathered(&self, writer: &Rc<Writer>, is_last: bool) -> Result<(), ChunkWriteError> {
        let bytes = writer.state.borrow().gathered_bytes();
        if bytes == 0 {
            return Ok(());
        }
        writer.idle.wait(0, || (writer.inflight.get() == 0).then_some(())).await;
        let places = self.place(writer, bytes, is_last).await?;
        let mut data = AlignedBuf::with_len(bytes);
        data.set_len(0);
        writer.state.borrow_mut().gathered.drain(..).for_each(|blocks| data.put_slice(&blocks));
        self.write_block(writer, places, data.freeze());
        Ok(())
    }

    /// Writes the buffered blocks of chunks that have received no block for `idle_max`. Otherwise a stalled
    /// chunk could keep more than its share of the buffer memory, because the shares shrink when more chunks
    /// are begun.
    pub(crate) fn write_stalled(&self, idle_max: Duration) {
        let env = &self.inner.env;
        let is_stalled = |writer: &&Rc<Writer>| {
            !writer.state.borrow().gathered.is_empty() && env.now().since(writer.touched()) > idle_max
        };
        let stalled: Vec<Rc<Writer>> =
            self.inner.state.borrow().writers.values().filter(is_stalled).cloned().collect();
        for writer in stalled {
            let chunks = self.clone();
            env.spawn(async move {
                let _turn = writer.turn.lock().await;
                // The error is ignored. After an error the chunk is aborted or the disk is fenced, which the
                // next append will report.
                let _ = chunks.write_gathered(&writer, false).await;
            });
        }
    }

    fn begin(&self, chunk: ChunkId, scheme: ChecksumScheme) -> Result<Rc<Writer>, ChunkWriteError> {
        self.abort(chunk);
        let inner = &self.inner;
        let is_memory_full = inner.table.lacks_space() && self.unflushed_memtables() >= WRITE_MEMTABLES_MAX;
        if is_memory_full || inner.wal.lacks_space() {
            add(&inner.counters.refused_no_space, 1);
            return Err(ChunkWriteError::NoSpace);
        }
        let mut state = inner.state.borrow_mut();
        if state.writers.len() >= inner.options.open_writers_max
            || state.aborted_writers.len() >= ABORTED_WRITERS_MAX
        {
            return Err(ChunkWriteError::TooManyWriters);
        }
        let writer = Rc::new(Writer::new(chunk, scheme, inner.env.now(), inner.space.losses()));
        state.writers.insert(chunk, writer.clone());
        Ok(writer)
    }

    fn writer(&self, chunk: ChunkId) -> Result<Rc<Writer>, ChunkWriteError> {
        self.inner.state.borrow().writers.get(&chunk).cloned().ok_or(ChunkWriteError::NotOpen)
    }

    /// Returns whether `writer` is still the open writer of its chunk, which has not been finished, aborted
    /// or begun again.
    fn is_current(&self, writer: &Rc<Writer>) -> bool {
        self.inner.state.borrow().writers.get(&writer.chunk).is_some_and(|w| Rc::ptr_eq(w, writer))
    }

    /// Checks that `data` holds valid next blocks of the chunk. If not, aborts the chunk and fails.
    fn check_blocks(
        &self,
        writer: &Writer,
        block: u32,
        data: &AlignedBytes,
        len: u32,
    ) -> Result<(), ChunkWriteError> {
        let padded_bytes = padded_bytes(len);
        let blocks = data.len() / padded_bytes.max(1);
        let invalid = {
            let state = writer.state.borrow();
            let fits_others = block == 0 || state.last_block_bytes == state.block_bytes;
            let is_padded = || data.is_aligned() && blocks > 0 && data.len() == blocks * padded_bytes;
            match () {
                () if block != state.blocks => Some("it is out of order"),
                () if block as usize + blocks > CHUNK_BLOCKS_MAX as usize => {
                    Some("the chunk has too many blocks")
                }
                () if len == 0 || data.len() > BLOCK_BYTES_MAX => Some("it is empty or too long"),
                () if !is_padded() => Some("it is not padded to whole pages"),
                () if blocks > 1 && len as usize != padded_bytes => {
                    Some("a write of several blocks must not have padding")
                }
                () if data[data.len() - (padded_bytes - len as usize)..].iter().any(|&byte| byte != 0) => {
                    Some("its padding is not zero")
                }
                () if !fits_others => {
                    Some("the block before it was shorter than the first, so it was the last")
                }
                () if block > 0 && len > state.block_bytes => Some("it is longer than the first one"),
                () => None,
            }
        };
        match invalid {
            Some(what) => {
                self.abort(writer.chunk);
                Err(ChunkWriteError::Invalid(what))
            }
            None => Ok(()),
        }
    }

    /// Allocates space for `units` more units of the writer.
    async fn reserve(&self, writer: &Rc<Writer>, units: u32, is_last: bool) -> Result<(), ChunkWriteError> {
        let space = &self.inner.space;
        space.admit(units.into()).await?;
        let (missing, wanted, goal) = {
            let state = writer.state.borrow();
            if state.used_units + u64::from(units) <= state.reserved_units {
                return Ok(());
            }
            let missing = state.used_units + u64::from(units) - state.reserved_units;
            (missing as u32, state.wanted(units, is_last), state.extents.last().map(Extent::end))
        };
        let long = space.allocate_long(wanted, goal).await;
        let extents = match long.or_else(|| space.allocate_now(wanted, goal)) {
            Some(extents) => extents,
            // The free units do not suffice for the preallocation, so allocate only the missing units.
            None => self.allocate(missing, goal).await?,
        };
        space.grow_ahead();
        if self.is_current(writer) {
            writer.state.borrow_mut().add(extents);
            return Ok(());
        }
        let mut free = space.free.borrow_mut();
        extents.into_iter().for_each(|extent| release(&mut free, extent));
        Err(ChunkWriteError::NotOpen)
    }

    /// Allocates units. If there is no space, waits for the logged deletions to be applied, which may free
    /// some, and tries again.
    async fn allocate(&self, units: u32, goal: Option<u64>) -> Result<Vec<Extent>, ChunkWriteError> {
        match self.inner.space.allocate(units, goal).await {
            // Do not wait if the log itself is waiting for space, because the deletions cannot become durable
            // then.
            Err(ChunkWriteError::NoSpace)
                if !self.inner.state.borrow().unapplied.is_empty() && !self.inner.wal.lacks_space() =>
            {
                self.all_applied().await?;
                self.inner.space.allocate_now(units, goal).ok_or(ChunkWriteError::NoSpace)
            }
            other => other,
        }
    }

    /// Starts a write in its own task. When the write has completed, the returned flag becomes true and the
    /// writer's `idle` list is woken.
    fn write_block(&self, writer: &Rc<Writer>, places: Vec<Extent>, data: AlignedBytes) -> Rc<Cell<bool>> {
        writer.inflight.set(writer.inflight.get() + 1);
        self.inner.writes.set(self.inner.writes.get() + 1);
        let ended = Rc::new(Cell::new(false));
        let chunks = self.clone();
        let writer = writer.clone();
        let ends = ended.clone();
        let write = async move {
            let inner = &chunks.inner;
            let parts = inner.space.parts(&places);
            let written = match parts {
                Some(parts) => inner.space.write(&parts, &data).await,
                None => unreachable!("allocated units exist"),
            };
            writer.inflight.set(writer.inflight.get() - 1);
            inner.writes.set(inner.writes.get() - 1);
            match written {
                Ok(()) => {
                    add(&inner.counters.block_writes, 1);
                    add(&inner.counters.block_write_bytes, data.len() as u64);
                }
                Err(error) if is_out_of_space(&error) => {
                    inner.space.note_refused_write();
                    add(&inner.counters.refused_no_space, 1);
                    writer.state.borrow_mut().failed = Some(ChunkWriteError::NoSpace);
                }
                Err(error) => {
                    inner.fence.fail("write of a block", &error);
                    writer.state.borrow_mut().failed = inner.fence.check().err().map(Into::into);
                }
            }
            chunks.free_aborted();
            ends.set(true);
            writer.idle.reach_all();
            inner.progress.reach_all();
        };
        match self.inner.options.gathered_bytes_max {
            // Start the write immediately, so that a hard disk receives writes in the order in which their
            // units were allocated, regardless of task scheduling.
            Some(_) => self.inner.env.run_at_once(write),
            None => self.inner.env.spawn(write),
        }
        ended
    }

    /// Frees the units of aborted chunks that have no write in flight.
    fn free_aborted(&self) {
        let mut state = self.inner.state.borrow_mut();
        if state.aborted_writers.is_empty() {
            return;
        }
        let mut free = self.inner.space.free.borrow_mut();
        state.aborted_writers.retain(|writer| {
            let done = writer.inflight() == 0;
            if done {
                writer.extents().into_iter().for_each(|extent| release(&mut free, extent));
            }
            !done
        });
    }

    /// Aborts a chunk if it is unfinished.
    pub fn abort(&self, chunk: ChunkId) {
        let mut state = self.inner.state.borrow_mut();
        let Some(writer) = state.writers.remove(&chunk) else { return };
        state.aborted_writers.push(writer);
        drop(state);
        add(&self.inner.counters.chunks_abandoned, 1);
        self.free_aborted();
    }

    /// Makes a chunk of `blocks` blocks durable and readable, replacing any older chunk with the same id.
    /// `owner` identifies the object that refers to the chunk, and is kept until [`Chunks::confirm`].
    ///
    /// Among other cases, fails with `NotOpen` if another caller has begun the chunk again and has written
    /// fewer blocks.
    pub async fn finish(&self, chunk: ChunkId, blocks: u32, owner: Bytes) -> Result<(), ChunkWriteError> {
        self.finish_with(chunk, blocks, owner, Urgency::Urgent).await
    }

    /// Like [`Chunks::finish`], but returns as soon as the chunk's data is durable, and does not start a log
    /// write for the chunk's record.
    ///
    /// The record becomes durable, and the chunk readable, no later than any record that is appended to the
    /// log after this call. A crash or a fence before that point may lose the chunk. Therefore only a later
    /// record in the log of the same open [`crate::Disk`] may refer to the chunk.
    pub async fn finish_lazily(
        &self,
        chunk: ChunkId,
        blocks: u32,
        owner: Bytes,
    ) -> Result<(), ChunkWriteError> {
        self.finish_with(chunk, blocks, owner, Urgency::Lazy).await
    }

    async fn finish_with(
        &self,
        chunk: ChunkId,
        blocks: u32,
        owner: Bytes,
        urgency: Urgency,
    ) -> Result<(), ChunkWriteError> {
        if owner.len() > OWNER_BYTES_MAX {
            return Err(ChunkWriteError::Invalid("the owner is too long"));
        }
        let writer = self.writer(chunk)?;
        if blocks == 0 {
            return Err(ChunkWriteError::Invalid("the chunk has no blocks"));
        }
        if self.inner.options.gathered_bytes_max.is_some() {
            let _turn = writer.turn.lock().await;
            self.write_gathered(&writer, true).await?;
        }
        writer.idle.wait(0, || (writer.inflight.get() == 0).then_some(())).await;
        self.check_written(&writer)?;
        if writer.state.borrow().blocks != blocks || !writer.state.borrow().gathered.is_empty() {
            return Err(ChunkWriteError::NotOpen);
        }
        let tickets = self.flush_files(&writer);
        let (lsn, ready) = self.log_finish(&writer, blocks, owner, tickets, urgency).await?;
        // Check the flushes now, because a flush may have finished before the record was queued.
        self.data_flushed();
        if urgency == Urgency::Urgent {
            self.inner.wal.durable(lsn).await?;
        }
        self.finished(&ready).await?;
        // Do not acknowledge the chunk if any flush has failed for lack of space since the chunk was begun.
        // Such a chunk has been withdrawn (deleted again), unless the failure came after its own flush.
        if writer.losses == self.inner.space.losses() { Ok(()) } else { Err(ChunkWriteError::NoSpace) }
    }

    fn flush_files(&self, writer: &Writer) -> Vec<FlushTicket> {
        let inner = &self.inner;
        let extents = writer.extents();
        let Some(parts) = inner.space.parts(&extents) else { unreachable!("allocated units exist") };
        let mut files: Vec<usize> = parts.iter().map(|part| part.file).collect();
        files.sort_unstable();
        files.dedup();
        files
            .into_iter()
            .map(|file| {
                let chunks = self.clone();
                inner.space.flush(file, move || chunks.data_flushed())
            })
            .collect()
    }

    /// Logs the finish record while the data is being flushed. If the chunk may replace an older version,
    /// waits for the flushes first. Returns the record's LSN, and a flag that is set when the data is durable
    /// or the chunk has been withdrawn.
    async fn log_finish(
        &self,
        writer: &Rc<Writer>,
        blocks: u32,
        owner: Bytes,
        flushes: Vec<FlushTicket>,
        urgency: Urgency,
    ) -> Result<(Lsn, Rc<Cell<bool>>), ChunkWriteError> {
        let inner = &self.inner;
        let chunk = writer.chunk;
        let _lock = inner.locks.lock(chunk).await;
        // Look up the older version of the chunk that this one replaces. Usually there is none.
        let replaced = self.replaced(chunk).await;
        let replaced = replaced.unwrap_or(Replaced { is_unread: true, ..Replaced::default() });
        if replaced.rows > 0 || replaced.is_unread {
            self.flushes_ended(&flushes).await?;
        }
        let mut state = inner.state.borrow_mut();
        let current = state.writers.get(&chunk).is_some_and(|w| Rc::ptr_eq(w, writer));
        // Refuse if the chunk was aborted or has received more blocks, because blocks written after the flush
        // began are not durable.
        if !current || writer.state.borrow().blocks != blocks {
            return Err(ChunkWriteError::NotOpen);
        }
        // Free space may be so fragmented that the chunk's extents do not fit into one log record. Treat that
        // as a full disk.
        let is_too_scattered = writer.record_bytes() + owner.len() > inner.wal.record_bytes_max();
        if is_too_scattered || writer.losses != inner.space.losses() {
            drop(state);
            self.abort(chunk);
            return Err(ChunkWriteError::NoSpace);
        }
        // Check the fence first: the entry can be taken from the writer only once, so logging it must not
        // fail.
        inner.fence.check()?;
        let (entry, surplus) = writer.entry();
        let op = ChunkOp::Finish { entry: &entry, owner: &owner };
        let lsn = inner.wal.append_chunk(chunk, state.chain, &op, urgency)?;
        inner.wal.data_pending(lsn);
        state.writers.remove(&chunk);
        let since = inner.env.now();
        state.pending.insert(chunk, PendingChunk { chunk, owner: owner.clone(), began: writer.began, since });
        let change = Change::Finish { entry: Rc::new(entry), owner, replaced };
        let ready = Rc::new(Cell::new(false));
        state.queue(Unapplied {
            lsn: lsn.0,
            chunk,
            change,
            flushes,
            losses: Some(writer.losses),
            ready: ready.clone(),
        });
        drop(state);
        let mut free = inner.space.free.borrow_mut();
        surplus.into_iter().for_each(|extent| release(&mut free, extent));
        Ok((lsn, ready))
    }

    /// Waits until `ready` is set, which happens when the chunk's data is durable or the chunk is withdrawn.
    async fn finished(&self, ready: &Rc<Cell<bool>>) -> Result<(), ChunkWriteError> {
        let inner = &self.inner;
        inner
            .progress
            .wait(0, || if ready.get() { Some(Ok(())) } else { inner.fence.check().err().map(Err) })
            .await?;
        add(&inner.counters.chunks_finished, 1);
        // Wait while too many rows are unflushed. On a full disk `begin` refuses new chunks instead.
        inner
            .progress
            .wait(0, || {
                if self.unflushed_memtables() >= WRITE_MEMTABLES_MAX && !inner.table.lacks_space() {
                    inner.fence.check().err().map(Err)
                } else {
                    Some(Ok(()))
                }
            })
            .await?;
        Ok(())
    }

    /// The chunk version that a new record of `chunk` replaces or deletes.
    pub(crate) async fn replaced(&self, chunk: ChunkId) -> Result<Replaced, ChunkWriteError> {
        let found = self.inner.state.borrow().newest(chunk);
        match found {
            Lookup::Found(entry, _) => {
                Ok(Replaced { extents: entry.extents.clone(), rows: entry.rows(), is_unread: false })
            }
            Lookup::Deleted => Ok(Replaced::default()),
            Lookup::InTable => {
                let found = super::read::extents_in_table(&self.inner.env, &self.inner.table, chunk).await;
                found.map_err(|error| {
                    let what = error.to_string().into();
                    if !error.is_damage() {
                        return ChunkWriteError::TableUnreadable { what };
                    }
                    add(&self.inner.counters.table_damages, 1);
                    ChunkWriteError::TableDamaged { what }
                })
            }
        }
    }

    /// Confirms that an object refers to a finished chunk, so that the chunk is no longer pending. Does not
    /// start a log write, so after a crash the chunk may be pending again. Returns false if the chunk was not
    /// pending or is not durable yet.
    pub fn confirm(&self, chunk: ChunkId) -> Result<bool, DiskError> {
        let inner = &self.inner;
        let mut state = inner.state.borrow_mut();
        let is_durable = match (state.newest(chunk), state.readable(chunk, inner.wal.durable_lsn().0)) {
            (Lookup::Found(_, newest), Lookup::Found(_, readable)) => newest == readable,
            (newest, _) => matches!(newest, Lookup::InTable),
        };
        if !state.pending.contains_key(&chunk) || !is_durable {
            return Ok(false);
        }
        let lsn = inner.wal.append_chunk(chunk, state.chain, &ChunkOp::Confirm, Urgency::Lazy)?;
        state.pending.remove(&chunk);
        state.queue(Unapplied {
            lsn: lsn.0,
            chunk,
            change: Change::Confirm,
            flushes: Vec::new(),
            losses: None,
            ready: Rc::new(Cell::new(true)),
        });
        Ok(true)
    }

    /// Durably deletes a chunk, whether finished or not. The chunk becomes unreadable immediately, and its
    /// space is freed once no read of it is in flight. Returns false if there was no finished chunk.
    pub async fn delete(&self, chunk: ChunkId) -> Result<bool, ChunkWriteError> {
        self.abort(chunk);
        self.delete_if(chunk, || true).await
    }

    /// Durably deletes a finished chunk, but only if `condition` is true at the moment when the chunk would
    /// disappear. Returns whether this call deleted the chunk.
    pub async fn delete_if(
        &self,
        chunk: ChunkId,
        condition: impl Fn() -> bool,
    ) -> Result<bool, ChunkWriteError> {
        let inner = &self.inner;
        inner.fence.check()?;
        if inner.table.lacks_space() && self.unflushed_memtables() >= DELETE_MEMTABLES_MAX {
            return Err(ChunkWriteError::NoSpace);
        }
        let existed = self.log_delete(chunk, condition).await?;
        // Also wait for a deletion that another caller has logged.
        let is_logged = matches!(inner.state.borrow().newest(chunk), Lookup::Deleted);
        if is_logged {
            inner.wal.durable(Lsn(self.chain())).await?;
        }
        Ok(existed)
    }

    async fn log_delete(
        &self,
        chunk: ChunkId,
        condition: impl Fn() -> bool,
    ) -> Result<bool, ChunkWriteError> {
        let inner = &self.inner;
        let _lock = inner.locks.lock(chunk).await;
        let replaced = match self.replaced(chunk).await {
            // The chunk's units are unknown, but its rows can still be removed, or at least the first row.
            Err(ChunkWriteError::TableDamaged { .. }) => {
                let rows = self.row(chunk, 0).await.map_or(1, |first| first.blocks.div_ceil(ROW_BLOCKS_MAX));
                Replaced { extents: Vec::new(), rows, is_unread: true }
            }
            other => other?,
        };
        // A pending chunk is deleted even if it has no rows, because its rows may have been lost.
        if replaced.rows == 0 && !self.is_pending(chunk) || !condition() {
            return Ok(false);
        }
        let mut state = inner.state.borrow_mut();
        let lsn = inner.wal.append_chunk(chunk, state.chain, &ChunkOp::Delete, Urgency::Urgent)?;
        state.pending.remove(&chunk);
        state.queue(Unapplied {
            lsn: lsn.0,
            chunk,
            change: Change::Delete { replaced },
            flushes: Vec::new(),
            losses: None,
            ready: Rc::new(Cell::new(true)),
        });
        add(&inner.counters.chunks_deleted, 1);
        Ok(true)
    }

    /// Records that the writer of a chunk is alive and waits for the next block. Does nothing unless the chunk is
    /// unfinished.
    pub fn keep_open(&self, chunk: ChunkId) {
        if let Ok(writer) = self.writer(chunk) {
            writer.state.borrow_mut().touched = self.inner.env.now();
        }
    }

    /// Aborts the unfinished chunks that have neither received a block nor been kept open for
    /// `writer_idle_max`.
    pub(crate) fn expire_writers(&self) {
        let inner = &self.inner;
        let now = inner.env.now();
        let expired: Vec<ChunkId> = {
            let state = inner.state.borrow();
            let old = |writer: &&Rc<Writer>| now.since(writer.touched()) > inner.options.writer_idle_max;
            state.writers.values().filter(old).map(|writer| writer.chunk).collect()
        };
        for chunk in expired {
            tracing::info!(object = %chunk.object, chunk = chunk.number, "an unfinished chunk has expired");
            self.abort(chunk);
        }
    }
}

impl Writer {
    pub(super) fn began(&self) -> Instant {
        self.began
    }

    /// Returns the size of the extents and checksums in the chunk's finish record. This excludes the owner
    /// and the fixed-size fields.
    fn record_bytes(&self) -> usize {
        let state = self.state.borrow();
        state.extents.len() * EXTENT_BYTES + state.checksums.len()
    }

    /// Returns the entry of the finished chunk, and the preallocated extents that the chunk did not use.
    fn entry(&self) -> (ChunkEntry, Vec<Extent>) {
        let mut state = self.state.borrow_mut();
        let surplus = state.trim();
        let entry = ChunkEntry {
            scheme: state.scheme,
            block_bytes: state.block_bytes,
            last_block_bytes: state.last_block_bytes,
            blocks: state.blocks,
            extents: state.extents.clone(),
            checksums: Bytes::from(std::mem::take(&mut state.checksums)),
        };
        assert!(entry.is_consistent(), "the writer made an inconsistent entry: {entry:?}");
        (entry, surplus)
    }
}
