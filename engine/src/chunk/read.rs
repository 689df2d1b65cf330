//! Reads a range of a part as verified blocks.
//!
//! What must hold:
//! - Only the blocks that contain the range are read. If one of them is missing, damaged or slow, any K
//!   blocks of its stripe are read to reconstruct it.
//! - If a client's range is much shorter than a block, only the slices that contain the range are read
//!   ([`sub_block_range`]), as long as nothing fails.
//! - Before a read fails because of damage, it tries the [`Remains`] of the part: a former disk may still
//!   have data that is missing from the current disk.
//! - If a disk is slow to answer, the read also asks other disks (hedging), and uses the first K replies. A
//!   budget limits the number of hedged requests.
//! - Every returned block was verified by the core that read it, or reconstructed from verified blocks.
//! - While one window (batch) of stripes is being sent, the next window is read, if there is spare memory. If
//!   few clients are reading, up to [`WINDOWS_AHEAD_MAX`] windows are read ahead, which may belong to the
//!   following parts.
//! - For a slow client, the stream can drop all that it has read. It then reads the rest in pieces, each twice
//!   as long as the piece before it, so the pieces stay about as long as what the client takes at once.
//! - A read that began before a partition split continues wherever the chunks are. Chunks move with their
//!   key, but once they are garbage, they stay with the partition that had the key at that time.

mod sub_block_range;

use super::partial_recovery::{ReadErrors, Remains};
use super::shared;
use crate::api::{BodyBlock, ObjectError};
use crate::body::block_reader::BlockStream;
use crate::body::compression;
use crate::core::Core;
use crate::core::budgets::budget::Reservation;
use crate::map::DiskIndex;
use crate::net::message::results::SharedBlocks;
use crate::net::message::{Block, ChunkId, ClientRead, Refusal, request};
use crate::records::manifest::{ChunkOwner, Part};
use crate::stats::counters::count;
use crate::stats::timings::Wait;
use crate::times;
use buckets_env::{AlignedBuf, Instant, SenderId};
use buckets_ring::coding::Coding;
use buckets_stripe::{Codec, Piece, StripeLayout};
use futures::channel::oneshot;
use futures::stream::{FuturesUnordered, StreamExt};
use futures::{FutureExt, select_biased};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The default size of a window, which is the number of body bytes read at once. While one window is being
/// sent, the next is read.
pub(super) const WINDOW_BYTES: u32 = 1 << 20;
/// The length of the first piece that is read after the stream has released its buffers.
const FIRST_PIECE_BYTES: u64 = 64 << 10;
/// The maximum number of windows of one body that are read ahead for a client.
const WINDOWS_AHEAD_MAX: usize = 4;
/// The maximum number of windows that are read ahead for background work, and on hard disks, whose windows
/// are larger.
const FEW_WINDOWS_AHEAD: usize = 2;

/// The blocks of a window, by (chunk, stripe).
pub(super) type Window = BTreeMap<(u8, u32), Block>;

/// Returns a range of a part from the cache, if the range lies within a single cached block. Thanks to this
/// shortcut, a small body in a pack usually costs no more to read than an inline body.
pub(crate) fn find_cached(
    core: &Core,
    part: &Part,
    range: Range<u64>,
    client: ClientRead,
) -> Option<BodyBlock> {
    if client == ClientRead::FROM_DISKS {
        return None;
    }
    let layout = StripeLayout::from_stored(part.placement.k, part.placement.block_bytes)?;
    let mut pieces = layout.pieces(part.size, range);
    let (Some(piece), None) = (pieces.next(), pieces.next()) else { return None };
    let chunk = ChunkId { object: part.object, number: piece.chunk };
    slice_of(&core.caches.blocks.borrow_mut().get(chunk, piece.stripe, client)?, &piece)
}

/// Returns the bytes of `piece` within `block`, or `None` if the block is too short.
fn slice_of(block: &Block, piece: &Piece) -> Option<BodyBlock> {
    let start = piece.offset;
    let end = piece.offset + piece.len;
    (end <= block.len).then(|| BodyBlock::Chunk(block.data.slice(start as usize..end as usize)))
}

/// Reads a range of a part.
pub(crate) struct PartStream {
    reader: Rc<PartReader>,
    /// The bytes of the part that the stream has yet to return.
    left: Range<u64>,
    /// The range that is being read: the stream's whole range, or the current piece for a slow client.
    range: Range<u64>,
    /// The length of the piece after `range`.
    piece_bytes: u64,
    ready: VecDeque<BodyBlock>,
    /// Memory reserved for `ready`.
    ready_held: Option<Reservation>,
    /// The stripes that have not been requested yet.
    stripes: Range<u32>,
    /// The windows that are being read ahead, in order.
    ahead: VecDeque<WindowAhead>,
    /// The window size and its reservation, if this stream uses windows larger than [`WINDOW_BYTES`].
    large_windows: Option<Box<(u32, Reservation)>>,
    /// Whether the caller has already received some of the body.
    has_begun: bool,
    /// Whether the stream should first try to read only the slices that contain the range, instead of whole
    /// blocks. Set for short ranges, and cleared by the attempt or by reading ahead.
    is_short: bool,
    /// Memory that each window takes after it is decompressed.
    decompressed_bytes: usize,
}

/// A window that is being read.
struct WindowAhead {
    stripes: Range<u32>,
    held: Reservation,
    /// A reservation from the `extra_windows` budget. It is `None` for the window that is returned to the
    /// caller next, because only the windows after that one count as extra.
    extra: Option<Reservation>,
    window: oneshot::Receiver<Result<Window, ObjectError>>,
}

impl PartStream {
    /// Creates a stream over `range`, which must be within the part.
    pub(crate) fn new(
        core: &Rc<Core>,
        part: &Part,
        range: Range<u64>,
        owner: &Rc<ChunkOwner>,
        client: ClientRead,
    ) -> Result<PartStream, ObjectError> {
        let mut reader = PartReader::new(core, part, Some(owner.clone()))?;
        if client != ClientRead::FROM_DISKS {
            reader.is_shared = true;
            reader.client = client;
        }
        Ok(PartStream::from_reader(reader, range))
    }

    fn from_reader(reader: PartReader, range: Range<u64>) -> PartStream {
        debug_assert!(
            range.start <= range.end && range.end <= reader.part.size,
            "{range:?} is not in the part"
        );
        let stripes = reader.stripes(&range);
        let decompressed_bytes = reader.part.uncompressed_len.map_or(0, |_| compression::MEMORY_BYTES);
        PartStream {
            large_windows: reader
                .core
                .reserve_large_windows(reader.part.placement.k, range.end - range.start)
                .map(Box::new),
            is_short: reader.is_short(&range),
            reader: Rc::new(reader),
            left: range.clone(),
            range,
            piece_bytes: FIRST_PIECE_BYTES,
            ready: VecDeque::new(),
            ready_held: None,
            stripes,
            ahead: VecDeque::new(),
            has_begun: false,
            decompressed_bytes,
        }
    }

    /// Reads a whole part from its disks, and neither uses nor fills the caches.
    pub(crate) fn uncached(
        core: &Rc<Core>,
        part: &Part,
        owner: &Rc<ChunkOwner>,
    ) -> Result<PartStream, ObjectError> {
        Ok(PartStream::from_reader(PartReader::new(core, part, Some(owner.clone()))?, 0..part.size))
    }

    /// Sets whether the caller has already received other parts of the body.
    pub(crate) fn continuing(self, has_begun: bool) -> PartStream {
        PartStream { has_begun, ..self }
    }

    /// Returns the memory that the next window needs in bytes, including the memory for decompression.
    fn window_bytes(&self) -> usize {
        self.reader.bytes_of(&self.next_window()) + self.decompressed_bytes
    }

    fn next_window(&self) -> Range<u32> {
        let bytes = self.large_windows.as_deref().map_or(WINDOW_BYTES, |(bytes, _)| *bytes);
        let end = self.stripes.end.min(self.stripes.start + self.reader.stripes_per(bytes));
        self.stripes.start..end
    }

    /// Continues with the next piece, after all bytes of `range` were returned. A piece ends at a multiple of
    /// its length, so that two pieces seldom need the same slice or block.
    fn begin_piece(&mut self) {
        let end = (self.left.start + 1).next_multiple_of(self.piece_bytes).min(self.left.end);
        self.range = self.left.start..end;
        self.piece_bytes *= 2;
        self.large_windows = None;
        let large_windows =
            self.reader.core.reserve_large_windows(self.reader.part.placement.k, end - self.left.start);
        self.large_windows = large_windows.map(Box::new);
        self.stripes = self.reader.stripes(&self.range);
        self.is_short = self.reader.is_short(&self.range);
    }

    /// Whether this stream reads ahead from its very start, and also beyond its end into the next parts.
    fn reads_far_ahead(&self) -> bool {
        self.reader.client != ClientRead::BACKGROUND && !self.reader.core.options.hard_disks
    }

    /// Starts reading the next windows, as far as spare memory allows. See [`BlockStream::read_ahead`] for
    /// `before`.
    fn start_windows(&mut self, before: usize) {
        if before == 0
            && let Some(next) = self.ahead.front_mut()
        {
            next.extra = None;
        }
        let windows_max = if self.reads_far_ahead() { WINDOWS_AHEAD_MAX } else { FEW_WINDOWS_AHEAD };
        while !self.stripes.is_empty() && before + self.ahead.len() < windows_max {
            let budgets = &self.reader.core.budgets;
            let sender = self.reader.core.current.sender();
            let earlier = before + self.ahead.len();
            let extra = match earlier {
                0 => None,
                1..FEW_WINDOWS_AHEAD => budgets.extra_windows.try_take(1),
                // `take_spare` leaves half of the `extra_windows` budget free, so that other bodies can still
                // read a second window ahead. Otherwise slow clients, which hold their windows for a long
                // time, could use up the budget.
                _ => budgets.extra_windows.take_spare(SenderId::NODE, 1),
            };
            if earlier > 0 && extra.is_none() {
                return;
            }
            let Some(held) = budgets.body_bytes.take_spare(sender, self.window_bytes()) else { return };
            self.read_next(held, extra);
        }
    }

    fn read_next(&mut self, held: Reservation, extra: Option<Reservation>) {
        let stripes = self.next_window();
        self.stripes.start = stripes.end;
        let (window_tx, window_rx) = oneshot::channel();
        let reader = self.reader.clone();
        let wanted = stripes.clone();
        let range = self.range.clone();
        let request = reader.core.current.get();
        self.reader.core.env.spawn(async move {
            let read = reader.read_window(wanted, &range);
            let _ = window_tx.send(reader.core.current.scope(request, read).await);
        });
        self.ahead.push_back(WindowAhead { stripes, held, extra, window: window_rx });
    }

    fn queue_blocks(&mut self, stripes: Range<u32>, window: &Window) -> Result<(), ObjectError> {
        for piece in self.reader.pieces(stripes, &self.range) {
            let block = window
                .get(&(piece.chunk, piece.stripe))
                .and_then(|block| slice_of(block, &piece))
                .ok_or_else(|| ObjectError::Internal("a block is shorter than its manifest says".into()))?;
            self.ready.push_back(block);
        }
        Ok(())
    }
}

impl BlockStream for PartStream {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        loop {
            if let Some(block) = self.ready.pop_front() {
                self.left.start += block.len() as u64;
                return Ok(Some(block));
            }
            // The caller has sent all ready blocks, so their memory can be released.
            self.ready_held = None;
            if self.left.start == self.range.end && !self.left.is_empty() {
                self.begin_piece();
            }
            if std::mem::take(&mut self.is_short) && Box::pin(self.queue_slices()).await? {
                continue;
            }
            if self.ahead.is_empty() && self.next_window() != self.stripes && self.reads_far_ahead() {
                self.start_windows(0);
            }
            let (stripes, held, window) = match self.ahead.pop_front() {
                Some(WindowAhead { stripes, held, window, .. }) => {
                    let ended = |_| ObjectError::Internal("a reading task ended early".into());
                    (stripes, held, self.reader.wait_for(window).await.map_err(ended)??)
                }
                None if self.stripes.is_empty() => return Ok(None),
                // No window is being read ahead and there is nothing else to do, so read directly instead of
                // spawning a task. Small bodies have only one window.
                None => {
                    let core = &self.reader.core;
                    let bytes = self.window_bytes();
                    let held = core.reserve_body_memory(bytes, self.has_begun).await?;
                    let stripes = self.next_window();
                    let read = Box::pin(self.reader.read_window(stripes.clone(), &self.range));
                    let window = self.reader.wait_for(read).await?;
                    self.stripes.start = stripes.end;
                    (stripes, held, window)
                }
            };
            self.ready_held = Some(held);
            self.has_begun = true;
            self.start_windows(0);
            self.queue_blocks(stripes, &window)?;
            if !self.ahead.is_empty() {
                // Submit the disk I/O now, so that the next window is read while this one is sent.
                self.reader.core.env.start_disk_io().await;
            }
        }
    }

    fn read_ahead(&mut self, before: usize) -> Option<usize> {
        if !self.reads_far_ahead() || self.range.end < self.left.end {
            return None;
        }
        // This range continues a longer read, so it is not read as slices.
        self.is_short = false;
        self.start_windows(before);
        // Let the next part read ahead only once all windows of this part have been started, so that it does
        // not take memory that this part needs.
        let windows = before + self.ahead.len();
        (self.stripes.is_empty() && windows < WINDOWS_AHEAD_MAX).then_some(windows)
    }

    fn release_buffers(&mut self, unused: usize) -> bool {
        self.left.start -= unused as u64;
        self.range = self.left.start..self.left.start;
        self.piece_bytes = FIRST_PIECE_BYTES;
        self.stripes = 0..0;
        self.ready.clear();
        self.ready_held = None;
        self.ahead.clear();
        self.large_windows = None;
        self.is_short = false;
        self.has_begun = true;
        true
    }
}

fn hedge_after_min(core: &Core) -> Duration {
    if core.options.hard_disks { times::HEDGE_HARD_DISK_AFTER } else { times::HEDGE_AFTER }
}

/// Waits until reads that start now are late enough to be hedged. The delay is rechecked, because replies
/// that arrive in the meantime can change it.
async fn until_late(core: &Core) {
    let start = core.env.now();
    loop {
        core.env.sleep(hedge_after_min(core)).await;
        if core.env.now().since(start) >= core.budgets.hedges.delay() {
            return;
        }
    }
}

/// Records the latency of a read when dropped, so that a slow read also counts if it is cancelled.
struct ReadTimer<'a> {
    core: &'a Core,
    disk: DiskIndex,
    start: Instant,
    answered: bool,
}

impl ReadTimer<'_> {
    fn note_answer(&mut self, answer: &Result<SharedBlocks, Refusal>) {
        // The latency of a block that was cached, or read for another client, reveals little about the disk,
        // so it is not recorded.
        if answer.as_ref().is_ok_and(|read| read.were_shared) {
            self.start = self.core.env.now();
        } else {
            self.answered = true;
        }
    }
}

impl Drop for ReadTimer<'_> {
    fn drop(&mut self) {
        let took = self.core.env.now().since(self.start);
        self.core.current.note(|timings| timings.disk_answered(self.disk, false, took));
        // A read that was cancelled early reveals nothing about the disk's latency.
        if self.answered || took >= hedge_after_min(self.core) {
            self.core.latencies.reads.note(self.disk, took, self.core.env.now());
        }
        if self.answered {
            self.core.budgets.hedges.note_answer(took);
        }
    }
}

/// Reads blocks of a part.
pub(super) struct PartReader {
    core: Rc<Core>,
    codec: Rc<Codec>,
    part: Part,
    layout: StripeLayout,
    /// The record that owns the part. Bad chunks are reported to its partition for repair. If this is `None`,
    /// they are not reported.
    owner: Option<Rc<ChunkOwner>>,
    /// Whether reads go through the caches, and are coalesced with those of other readers.
    is_shared: bool,
    client: ClientRead,
    /// The partition in which the chunks were found, if that is not the key's current partition.
    found_in: Cell<Option<u16>>,
    /// Whether a disk has reported a damaged block.
    has_met_damage: Cell<bool>,
}

impl PartReader {
    pub(super) fn new(
        core: &Rc<Core>,
        part: &Part,
        owner: Option<Rc<ChunkOwner>>,
    ) -> Result<PartReader, ObjectError> {
        let placement = &part.placement;
        let damaged = || ObjectError::Internal("a part's placement is not valid".into());
        let coding = Coding::new(placement.k, placement.m).ok_or_else(damaged)?;
        let layout = StripeLayout::from_stored(placement.k, placement.block_bytes).ok_or_else(damaged)?;
        let core = core.clone();
        let codec = core.codecs.for_coding(coding);
        Ok(PartReader {
            core,
            codec,
            part: part.clone(),
            layout,
            owner,
            is_shared: false,
            client: ClientRead::BACKGROUND,
            found_in: Cell::new(None),
            has_met_damage: Cell::new(false),
        })
    }

    /// The stripes that contain a range.
    pub(super) fn stripes(&self, range: &Range<u64>) -> Range<u32> {
        self.layout.stripes_of(self.part.size, range)
    }

    /// The number of stripes in this many bytes of the body; at least one.
    pub(super) fn stripes_per(&self, bytes: u32) -> u32 {
        (bytes / self.layout.stripe_bytes()).max(1)
    }

    /// Returns an upper bound for the number of body bytes in `stripes`.
    pub(super) fn bytes_of(&self, stripes: &Range<u32>) -> usize {
        let part = usize::try_from(self.part.size).unwrap_or(usize::MAX);
        (stripes.len() * self.layout.stripe_bytes() as usize).min(part)
    }

    fn pieces(&self, stripes: Range<u32>, range: &Range<u64>) -> impl Iterator<Item = Piece> + use<> {
        let layout = self.layout;
        let size = self.part.size;
        let range = range.clone();
        stripes
            .filter_map(move |number| layout.stripe(size, number))
            .flat_map(move |stripe| layout.pieces_of(stripe, range.clone()))
    }

    /// Awaits `read`, and records the wait in the timings of the current request.
    async fn wait_for<T>(&self, read: impl Future<Output = T>) -> T {
        let start = self.core.env.now();
        let read = read.await;
        self.core.current.note(|timings| timings.waited(Wait::ReadChunks, start, self.core.env.now()));
        read
    }

    async fn read_window(&self, stripes: Range<u32>, range: &Range<u64>) -> Result<Window, ObjectError> {
        match self.read_whole_blocks(stripes.clone(), range).await {
            Err(error) if self.has_met_damage.get() => {
                Box::pin(self.read_remains(stripes, range)).await.ok_or(error)
            }
            read => read,
        }
    }

    /// As a last resort, assembles the blocks that contain `range` from whichever disks have their slices.
    /// Bytes outside the range must not be used.
    async fn read_remains(&self, stripes: Range<u32>, range: &Range<u64>) -> Option<Window> {
        let mut part = self.part.clone();
        part.placement.partition = self.partition();
        let remains = Remains::find(&self.core, &part, ReadErrors::MayPass).await.ok()?;
        let mut window = Window::new();
        for stripe in stripes {
            let blocks = remains.read_range(stripe, range.clone()).await.ok()??;
            window.extend(blocks.into_iter().map(|(number, block)| ((number, stripe), block)));
        }
        Some(window)
    }

    async fn read_whole_blocks(
        &self,
        stripes: Range<u32>,
        range: &Range<u64>,
    ) -> Result<Window, ObjectError> {
        let mut window = Window::new();
        let mut wanted = BTreeSet::new();
        for piece in self.pieces(stripes.clone(), range) {
            let cached = if self.is_shared {
                self.core.caches.blocks.borrow_mut().get(
                    self.chunk_id(piece.chunk),
                    piece.stripe,
                    self.client,
                )
            } else {
                None
            };
            let is_right =
                |block: &Block| self.fits(&(piece.stripe..piece.stripe + 1), std::slice::from_ref(block));
            match cached.filter(is_right) {
                Some(block) => drop(window.insert((piece.chunk, piece.stripe), block)),
                None => drop(wanted.insert((piece.chunk, piece.stripe))),
            }
        }
        let (Some(first), Some(last)) = (wanted.iter().map(|w| w.1).min(), wanted.iter().map(|w| w.1).max())
        else {
            return Ok(window);
        };
        let chunks: BTreeSet<u8> = wanted.iter().map(|w| w.0).collect();
        if last == first + 1 && chunks.len() == wanted.len() {
            // The range crosses a stripe boundary and needs different chunks on each side, so the two stripes
            // are read separately.
            let read = async |stripe: u32| {
                let chunks = wanted.iter().filter(|w| w.1 == stripe).map(|w| w.0).collect();
                self.read_chunks(stripe..stripe + 1, &chunks).await
            };
            let (before, after) = Box::pin(futures::future::try_join(read(first), read(last))).await?;
            window.extend(before.into_iter().chain(after));
            return Ok(window);
        }
        window.extend(self.read_chunks(first..last + 1, &chunks).await?);
        Ok(window)
    }

    fn first_block_bytes(&self) -> u32 {
        self.layout.stripe(self.part.size, 0).map_or(0, |stripe| stripe.block_bytes)
    }

    /// Returns the part's disks that are currently slow.
    fn slow_disks(&self) -> Vec<DiskIndex> {
        let chunks = 0..self.part.placement.disks.len() as u8;
        let disks: Vec<DiskIndex> = chunks.filter_map(|number| self.disk_of(number)).collect();
        let latencies = &self.core.latencies.reads;
        let now = self.core.env.now();
        let mut slow = latencies.slow_among(&disks, now);
        if self.client == ClientRead::BACKGROUND && self.core.options.hard_disks {
            // Moving data off a disk keeps that disk's queue full, so it looks slow next to the idle disks.
            // Reconstructing its blocks would make K other disks seek, so only very slow disks are avoided.
            slow.retain(|disk| latencies.takes_longer_than(*disk, times::HEDGE_HARD_DISK_AFTER, now));
        }
        slow
    }

    /// Reads the blocks of the `wanted` chunks in the given `stripes`.
    pub(super) async fn read_chunks(
        &self,
        stripes: Range<u32>,
        wanted: &BTreeSet<u8>,
    ) -> Result<Window, ObjectError> {
        match self.read_in_partition(stripes.clone(), wanted).await {
            Err(error) if self.has_key_moved() => {
                Box::pin(self.read_in_lineage(stripes, wanted)).await.ok_or(error)
            }
            read => read,
        }
    }

    /// Tries each partition that has had the key since the part's record was read, and remembers the one that has the chunks.
    async fn read_in_lineage(&self, stripes: Range<u32>, wanted: &BTreeSet<u8>) -> Option<Window> {
        let topology = self.core.map.topology();
        let first = self.part.placement.partition;
        let present = self.partition_of_key();
        for partition in topology.lineage(present).take_while(|partition| *partition >= first) {
            // This reader gets no owner, so that it does not report missing chunks.
            let mut reader = PartReader::new(&self.core, &self.part, None).ok()?;
            reader.part.placement.partition = partition;
            if let Ok(window) = reader.read_in_partition(stripes.clone(), wanted).await {
                self.found_in.set((partition != present).then_some(partition));
                return Some(window);
            }
        }
        None
    }

    async fn read_in_partition(
        &self,
        stripes: Range<u32>,
        wanted: &BTreeSet<u8>,
    ) -> Result<Window, ObjectError> {
        match self.read_together(stripes.clone(), wanted).await {
            Err(_) if stripes.len() > 1 => Box::pin(self.read_separately(stripes, wanted)).await,
            read => read,
        }
    }

    /// Reads each stripe by itself. If one block of a multi-block read is damaged, the disk returns none of
    /// them, but each single stripe may still have enough intact blocks.
    async fn read_separately(
        &self,
        stripes: Range<u32>,
        wanted: &BTreeSet<u8>,
    ) -> Result<Window, ObjectError> {
        let mut window = Window::new();
        for stripe in stripes {
            window.extend(self.read_together(stripe..stripe + 1, wanted).await?);
        }
        Ok(window)
    }

    async fn read_together(&self, stripes: Range<u32>, wanted: &BTreeSet<u8>) -> Result<Window, ObjectError> {
        let k = self.codec.k();
        let mut spare: VecDeque<u8> = VecDeque::new();
        let mut reads = FuturesUnordered::new();
        // The chunks that are being read. Bit `i` is chunk `i`.
        let mut under_way = 0_u32;
        // The chunks whose reads have failed. Bit `i` is chunk `i`.
        let mut failed = 0_u32;
        let slow = self.slow_disks();
        let mut have = if slow.is_empty() || !self.is_shared {
            BTreeMap::new()
        } else {
            Box::pin(self.find_cached_of(&slow, &stripes, wanted)).await
        };
        for number in self.reading_order(&slow) {
            match self.disk_of(number) {
                Some(_) if have.contains_key(&number) => {}
                // Slow disks are read last even if their chunks are wanted, because reconstructing from the
                // other disks is faster.
                Some(disk)
                    if wanted.contains(&number) && !slow.contains(&disk) && !self.may_be_missing(number) =>
                {
                    under_way |= 1 << number;
                    reads.push(self.read_chunk(number, disk, stripes.clone()));
                }
                Some(_) => spare.push_back(number),
                None => {}
            }
        }
        // If all wanted chunks are cached or being read, no other chunk is requested yet. Otherwise any K
        // chunks are needed, to reconstruct the wanted ones.
        let mut need_any_k = have.len() + reads.len() < wanted.len();
        self.core.budgets.hedges.save();
        let mut hedge = Box::pin(until_late(&self.core).fuse());
        let mut last_refusal = Refusal::ChunkMissing;
        loop {
            let all_wanted = wanted.iter().all(|number| have.contains_key(number));
            if all_wanted || (need_any_k && have.len() >= k) {
                break;
            }
            while need_any_k && have.len() + reads.len() < k {
                let Some(number) = spare.pop_front() else {
                    let may_come = |number: &u8| have.contains_key(number) || under_way >> number & 1 == 1;
                    if wanted.iter().all(may_come) {
                        // The wanted chunks are late, but too few other chunks are left to reconstruct them,
                        // so keep waiting.
                        break;
                    }
                    let found = have.len() + reads.len();
                    return Err(ObjectError::Unavailable(format!(
                        "only {found} of {k} required chunks can be read ({last_refusal})"
                    )));
                };
                if let Some(disk) = self.disk_of(number) {
                    under_way |= 1 << number;
                    reads.push(self.read_chunk(number, disk, stripes.clone()));
                }
            }
            select_biased! {
                (number, answer) = reads.select_next_some() => {
                    under_way &= !(1 << number);
                    match answer {
                        Ok(blocks) => drop(have.insert(number, blocks)),
                        Err(refusal) => {
                            self.report_failure(number, &stripes, &refusal);
                            failed |= 1 << number;
                            last_refusal = refusal;
                            need_any_k = true;
                        }
                    }
                },
                () = hedge => {
                    // Read one more disk for each late read, as far as the hedge budget allows. Late replies
                    // are still used.
                    for _ in 0..reads.len().min(spare.len()) {
                        if !self.core.budgets.hedges.take() {
                            break;
                        }
                        let Some(number) = spare.pop_front() else { break };
                        let Some(disk) = self.disk_of(number) else { continue };
                        count(&self.core.counters.reads_hedged, 1);
                        under_way |= 1 << number;
                        reads.push(self.read_chunk(number, disk, stripes.clone()));
                        need_any_k = true;
                    }
                    // Restart the hedge timer: the additional disks may hang too, because one node has
                    // several disks.
                    if !spare.is_empty() {
                        hedge.set(until_late(&self.core).fuse());
                    }
                }
            }
        }
        drop(reads);
        self.assemble(stripes, wanted, have, failed).await
    }

    /// Returns the cached blocks of the `wanted` chunks that are on one of `disks`. Each block is looked up
    /// on its home, the core that caches it.
    async fn find_cached_of(
        &self,
        disks: &[DiskIndex],
        stripes: &Range<u32>,
        wanted: &BTreeSet<u8>,
    ) -> BTreeMap<u8, Vec<Block>> {
        let block_bytes = self.first_block_bytes();
        let mut cached = BTreeMap::new();
        for number in wanted.iter().copied() {
            let Some(disk) = self.disk_of(number).filter(|disk| disks.contains(disk)) else { continue };
            let chunk = self.chunk_id(number);
            let found =
                shared::find_at_homes(&self.core, disk, chunk, stripes.clone(), block_bytes, self.client);
            cached.extend(
                found.await.filter(|blocks| self.fits(stripes, blocks)).map(|blocks| (number, blocks)),
            );
        }
        cached
    }

    /// Caches a reconstructed block of the chunk `number`. If the chunk's disk was only slow, the block goes
    /// to its home core, where all cores look for it. Otherwise only this core keeps a copy, so that reads on
    /// other cores still notice and report the bad chunk.
    fn cache_reconstructed(&self, number: u8, stripe: u32, block: Block, has_failed: bool) {
        let chunk = self.chunk_id(number);
        match self.disk_of(number) {
            Some(disk) if !has_failed && !self.may_be_missing(number) => {
                shared::cache_at_home(
                    &self.core,
                    disk,
                    (chunk, stripe),
                    block,
                    self.first_block_bytes(),
                    self.client,
                );
            }
            _ => self.core.caches.blocks.borrow_mut().insert_copy(chunk, stripe, block, self.client),
        }
    }

    /// Returns the wanted blocks, reconstructing those that were not read. Bit `i` of `failed` is set if reading chunk `i` has failed.
    async fn assemble(
        &self,
        stripes: Range<u32>,
        wanted: &BTreeSet<u8>,
        have: BTreeMap<u8, Vec<Block>>,
        failed: u32,
    ) -> Result<Window, ObjectError> {
        let mut window = Window::new();
        let lost: Vec<u8> = wanted.iter().copied().filter(|number| !have.contains_key(number)).collect();
        debug_assert!(have.values().all(|blocks| self.fits(&stripes, blocks)));
        debug_assert!(lost.is_empty() || have.len() >= usize::from(self.part.placement.k));
        for (i, stripe) in stripes.clone().enumerate() {
            for (number, blocks) in have.iter().filter(|(number, _)| wanted.contains(number)) {
                window.insert((*number, stripe), blocks[i].clone());
            }
            if lost.is_empty() {
                continue;
            }
            let shape = self
                .layout
                .stripe(self.part.size, stripe)
                .ok_or_else(|| ObjectError::Internal("a stripe is outside its part".into()))?;
            let len = shape.block_bytes as usize;
            let slot = shape.block_disk_bytes() as usize;
            let mut reconstructed: Vec<AlignedBuf> = lost.iter().map(|_| AlignedBuf::zeroed(slot)).collect();
            {
                let present: Vec<(u8, &[u8])> =
                    have.iter().map(|(number, blocks)| (*number, &blocks[i].data[..len])).collect();
                let mut out: Vec<&mut [u8]> = reconstructed.iter_mut().map(|buf| &mut buf[..len]).collect();
                self.codec
                    .reconstruct(&present, &lost, &mut out)
                    .map_err(|e| ObjectError::Internal(e.to_string()))?;
            }
            count(&self.core.counters.blocks_reconstructed, lost.len() as u64);
            for (number, buf) in lost.iter().zip(reconstructed) {
                let block = Block { data: buf.freeze(), len: len as u32 };
                if self.is_shared {
                    self.cache_reconstructed(*number, stripe, block.clone(), failed >> number & 1 == 1);
                }
                window.insert((*number, stripe), block);
            }
            self.core.env.yield_if_needed().await;
        }
        Ok(window)
    }

    async fn read_chunk(
        &self,
        number: u8,
        disk: DiskIndex,
        stripes: Range<u32>,
    ) -> (u8, Result<Vec<Block>, Refusal>) {
        // The timer also records a read that is cancelled because other disks were faster.
        let mut noted = ReadTimer { core: &self.core, disk, start: self.core.env.now(), answered: false };
        let read = |disk| self.read_from(disk, number, &stripes);
        let mut answer = read(disk).await;
        let other = match answer {
            Err(Refusal::ChunkMissing) => self.other_holder(number, disk),
            // A chunk that is repaired while its place moves is written to the new disk, so try that disk. If
            // the damaged copy is on the new disk, the former disk may still have an intact copy.
            Err(Refusal::ChunkDamaged) => self
                .repaired_on(number)
                .filter(|new| *new != disk)
                .or_else(|| self.other_holder(number, disk)),
            _ => None,
        };
        if let Some(other) = other {
            let of_other = read(other).await;
            // If the other disk has the chunk, its reply replaces the error. Damage is still reported if the
            // damaged copy is on the disk that will keep the chunk, because that copy has yet to be repaired.
            if of_other.is_ok() || matches!(answer, Err(Refusal::ChunkMissing)) {
                if matches!(answer, Err(Refusal::ChunkDamaged)) && self.repaired_on(number) == Some(disk) {
                    self.report_failure(number, &stripes, &Refusal::ChunkDamaged);
                }
                answer = of_other;
            }
        }
        noted.note_answer(&answer);
        let checked = |read: SharedBlocks| {
            self.fits(&stripes, &read.blocks).then_some(read.blocks).ok_or(Refusal::ChunkDamaged)
        };
        (number, answer.and_then(checked))
    }

    async fn read_from(
        &self,
        disk: DiskIndex,
        number: u8,
        stripes: &Range<u32>,
    ) -> Result<SharedBlocks, Refusal> {
        let chunk = self.chunk_id(number);
        if self.is_shared {
            let block_bytes = self.first_block_bytes();
            return shared::read(&self.core, disk, chunk, stripes.clone(), block_bytes, self.client).await;
        }
        let request =
            request::ChunkRead { disk, chunk, block: stripes.start, count: stripes.end - stripes.start };
        Ok(SharedBlocks { blocks: self.core.ask_disk(disk, request).await?, were_shared: false })
    }

    /// Whether the number and lengths of the blocks match the manifest.
    pub(super) fn fits(&self, stripes: &Range<u32>, blocks: &[Block]) -> bool {
        blocks.len() == stripes.len()
            && stripes.clone().zip(blocks).all(|(number, block)| {
                self.layout.stripe(self.part.size, number).is_some_and(|shape| {
                    shape.block_bytes == block.len && block.data.len() >= block.len as usize
                })
            })
    }

    /// Counts a failed read, requests the repair of a bad chunk, and logs the failure if it is new.
    fn report_failure(&self, number: u8, stripes: &Range<u32>, refusal: &Refusal) {
        if *refusal == Refusal::ChunkMissing && (self.may_be_missing(number) || self.has_key_moved()) {
            return;
        }
        match refusal {
            Refusal::ChunkMissing => count(&self.core.counters.chunks_missing, 1),
            Refusal::ChunkDamaged => {
                self.has_met_damage.set(true);
                count(&self.core.counters.blocks_damaged, 1);
            }
            _ => {}
        }
        let object = self.part.object;
        let disk = self.disk_of(number);
        let is_new = match (refusal, &self.owner, disk) {
            (Refusal::ChunkMissing | Refusal::ChunkDamaged, Some(owner), _) => {
                self.core.report_bad_chunk(owner, object, number)
            }
            (Refusal::DiskFailed, Some(owner), Some(disk)) => {
                self.core.report_unread_blocks(owner, disk, self.chunk_id(number), stripes)
            }
            _ => false,
        };
        // Only log new failures. Otherwise anyone who may read the object could flood the log.
        if is_new {
            let disk = disk.map(|disk| self.core.map.disk_name(disk));
            let disk = disk.as_deref();
            tracing::warn!(%object, chunk = number, disk, %refusal, "reading a chunk failed, reading others instead");
        }
    }

    /// Returns the chunk numbers from cheapest to most expensive to read: data chunks, parity chunks, chunks
    /// on slow disks, and chunks on new disks that may not have them yet.
    fn reading_order(&self, slow: &[DiskIndex]) -> Vec<u8> {
        let mut order: Vec<u8> = (0..self.part.placement.disks.len() as u8).collect();
        order.sort_by_key(|number| {
            (self.may_be_missing(*number), self.disk_of(*number).is_some_and(|disk| slow.contains(&disk)))
        });
        order
    }

    /// The number of chunks that cannot be read, or may be missing.
    pub(super) fn lacking_chunks(&self) -> usize {
        let chunks = 0..self.part.placement.disks.len() as u8;
        chunks.filter(|number| self.disk_of(*number).is_none() || self.may_be_missing(*number)).count()
    }

    /// The disks that [`PartReader::read_chunks`] reads if none fails or is late.
    pub(super) fn sources(&self, wanted: &BTreeSet<u8>) -> BTreeSet<DiskIndex> {
        let slow = self.slow_disks();
        let holder = |number: &u8| {
            self.disk_of(*number).filter(|disk| !slow.contains(disk) && !self.may_be_missing(*number))
        };
        let holders: Option<BTreeSet<DiskIndex>> = wanted.iter().map(holder).collect();
        holders.unwrap_or_else(|| {
            let disks = self.reading_order(&slow).into_iter().filter_map(|number| self.disk_of(number));
            disks.take(self.codec.k()).collect()
        })
    }

    /// The partition whose disks are read.
    fn partition(&self) -> u16 {
        self.found_in.get().unwrap_or_else(|| self.partition_of_key())
    }

    /// Whether a split has moved the key to another partition since the part's record was read.
    fn has_key_moved(&self) -> bool {
        self.partition_of_key() != self.part.placement.partition
    }

    /// Returns the key's current partition. The original partition may have split since the read began, and
    /// the halves may have moved to different disks.
    fn partition_of_key(&self) -> u16 {
        match &self.owner {
            Some(owner) if self.core.map.has_split() => self.core.map.partition_for(owner.bucket, &owner.key),
            _ => self.part.placement.partition,
        }
    }

    /// During a move, the other disk that may have a chunk.
    fn other_holder(&self, number: u8, than: DiskIndex) -> Option<DiskIndex> {
        let placement = &self.part.placement;
        let place = placement.disks.get(usize::from(number))?;
        self.core.map.other_holder(self.partition(), *place, than)
    }

    /// Returns the disk on which a chunk is repaired: the disk that holds the chunk's place, or to which the
    /// place is moving.
    fn repaired_on(&self, number: u8) -> Option<DiskIndex> {
        let placement = &self.part.placement;
        let place = placement.disks.get(usize::from(number))?;
        self.core.map.disk_at(self.partition(), *place).filter(|disk| self.core.map.is_readable(*disk))
    }

    /// Whether the disk of a chunk replaces a lost one and may not have the chunk yet.
    pub(super) fn may_be_missing(&self, number: u8) -> bool {
        let placement = &self.part.placement;
        let place = placement.disks.get(usize::from(number));
        place
            .is_some_and(|place| self.core.map.may_be_missing(self.partition(), *place, placement.generation))
    }

    /// The disk of a chunk; `None` if the chunk was not written or its disk cannot be read.
    fn disk_of(&self, number: u8) -> Option<DiskIndex> {
        let placement = &self.part.placement;
        if placement.missing & (1 << number) != 0 {
            return None;
        }
        let place = *placement.disks.get(usize::from(number))?;
        let disk = self.core.map.disk_to_read(self.partition(), place, placement.generation)?;
        self.core.map.is_readable(disk).then_some(disk)
    }

    fn chunk_id(&self, number: u8) -> ChunkId {
        ChunkId { object: self.part.object, number }
    }
}
