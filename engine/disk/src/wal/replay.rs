//! Reads the log when a disk is opened.
//!
//! What must hold:
//! - Every valid batch from the oldest live segment to the last one is returned once, in order.
//! - Bytes that do not verify are *damage* if a valid batch follows them, or if they cannot be read and the next batch may be there. Otherwise
//!   they are the *torn tail* of a crash: at most one batch is in flight, and it was not acknowledged.
//! - A lost part is returned as the range of missing record numbers, before the records that follow it.

use super::batch::{BatchHeader, BatchKind, BatchSeal};
use super::record::{Checkpoint, Record, read_records};
use super::segment::{self, LiveSegment, Segment};
use crate::limits::IO_BYTES_MAX;
use buckets_env::{ALIGNMENT, AlignedBuf, Env, File, OpenMode};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::Path;

const PAGE: u64 = ALIGNMENT as u64;

/// After the loss of a part that could not be read, segment and batch numbers go on higher by this: more than one log has. Some day that part
/// may be readable again, and must not count as newer than what was written since.
const NUMBERS_SKIPPED: u64 = 1 << 32;

/// A part of the log.
#[derive(Debug)]
pub(crate) enum Item {
    /// The state of all replicas; the next record is `next_lsn`.
    Checkpoint { next_lsn: u64, checkpoint: Checkpoint },
    /// Records from `first_lsn` on.
    Records { first_lsn: u64, records: Vec<Record> },
    /// These records are lost. The range is empty where the damaged place had none.
    Lost(Range<u64>),
}

/// Where the log continues.
pub(crate) struct LogEnd {
    /// Oldest first.
    pub(crate) live: Vec<LiveSegment>,
    /// Complete segment files that are not needed.
    pub(crate) unused: Vec<Segment>,
    /// Others that are not needed, with an unreadable page. They must be removed before the log goes on: a crash may have left the number there
    /// that the next segment gets, and it may be readable again later.
    pub(crate) unreadable_unused: Vec<Segment>,
    /// The page after the last valid batch.
    pub(crate) page: u32,
    pub(crate) next_batch_number: u64,
    pub(crate) next_lsn: u64,
    /// The data of all chunks finished up to this record is durable.
    pub(crate) data_lsn: u64,
    /// The last batch was torn.
    pub(crate) torn_tail: bool,
    /// Records are lost, perhaps because a page could not be read. Another attempt may read it.
    pub(crate) unreadable: bool,
    /// The highest segment number in any file.
    pub(crate) newest_number: u64,
}

/// A segment file.
struct Found {
    segment: Segment,
    pages: u64,
    /// The segment number of its newest batch; `None` where it has no valid batch.
    number: Option<u64>,
}

/// A segment that was read, or is being read.
struct Done {
    live: LiveSegment,
    /// The page after its last valid batch, except the one that says that the next segment has begun.
    end_page: u64,
}

/// Reads a log from its oldest segment to its end.
pub(crate) struct Replay {
    seal: BatchSeal,
    /// Segments to read, oldest first.
    todo: VecDeque<Found>,
    done: Vec<Done>,
    unused: Vec<Segment>,
    reader: Option<Reader>,
    page: u64,
    /// The number of the next batch, after the first valid one.
    expected_number: Option<u64>,
    next_lsn: u64,
    data_lsn: u64,
    /// Something since the last valid batch did not verify.
    suspect: bool,
    /// A page that may have the next batch could not be read.
    hides_batch: bool,
    /// Any page could not be read.
    unreadable: bool,
    /// Slots of the files that had an unreadable page when they were inspected.
    unreadable_slots: Vec<u32>,
    /// A part of the log is missing, or may be.
    has_loss: bool,
    /// Returned by the next call, after the loss before it.
    held: Option<Item>,
    ended: bool,
    torn_tail: bool,
    newest_number: u64,
    /// The last valid batch says that the next segment has begun.
    next_begun: bool,
}

impl Replay {
    /// Inspects all segment files in `dir`. With `grows_on_demand`, the first one stays as short as it is.
    pub(crate) async fn begin(
        env: &Env,
        dir: &Path,
        seal: BatchSeal,
        segment_bytes: u64,
        grows_on_demand: bool,
    ) -> io::Result<Replay> {
        let segment_pages = segment_bytes / PAGE;
        let mut found = BTreeMap::new();
        let mut unused = Vec::new();
        let (mut unreadable_slots, mut has_loss) = (Vec::new(), false);
        for name in env.list_dir(dir).await? {
            let Some(slot) = segment::slot_of(&name) else { continue };
            let path = segment::path(dir, slot);
            let file = env.open(&path, OpenMode::Existing).await?;
            let size = file.size().await?;
            let pages = (size / PAGE).min(segment_pages);
            let mut segment = Segment { slot, file, bytes: segment_bytes };
            let mut reader = Reader::new(segment.file.clone(), pages);
            let first = reader.header(&seal, 0).await;
            let hides_first = std::mem::take(&mut reader.unreadable);
            let number = match first {
                Some(header) => Some(header.segment),
                None => newest_number(&seal, &mut reader).await,
            };
            // Records are in later pages. If some of these cannot be read either, perhaps nothing else shows that there are any.
            has_loss |= hides_first && reader.unreadable;
            let is_unreadable = hides_first || reader.unreadable;
            if is_unreadable {
                unreadable_slots.push(slot);
            }
            let short = size < segment_bytes;
            match number {
                Some(number) => {
                    if grows_on_demand && slot == 0 {
                        segment.bytes = pages * PAGE;
                    } else if short {
                        restore_size(&segment.file, segment_bytes).await?;
                    }
                    let old: Option<Found> =
                        found.insert(number, Found { segment, pages, number: Some(number) });
                    // Two files with the same number: only a copied file can cause this. The later one is used.
                    unused.extend(old.map(|old| old.segment));
                }
                // A crash interrupted its creation. There may be no space to complete it.
                None if short && !is_unreadable => env.remove_file(&path).await?,
                None => {
                    if short {
                        segment::fill(&segment.file, 0..segment_bytes).await?;
                    }
                    unused.push(segment);
                }
            }
        }
        let mut replay = Replay {
            seal,
            todo: VecDeque::new(),
            done: Vec::new(),
            unused,
            reader: None,
            page: 0,
            expected_number: None,
            next_lsn: 1,
            data_lsn: 0,
            suspect: false,
            hides_batch: false,
            unreadable: !unreadable_slots.is_empty(),
            unreadable_slots,
            has_loss,
            held: None,
            ended: false,
            torn_tail: false,
            newest_number: found.keys().next_back().copied().unwrap_or(0),
            next_begun: false,
        };
        replay.choose_live(found).await;
        Ok(replay)
    }

    /// Separates the segments that are needed, according to the newest checkpoint, from the others.
    async fn choose_live(&mut self, mut found: BTreeMap<u64, Found>) {
        let mut oldest = 0;
        for (number, file) in found.iter().rev() {
            if let Some(checkpoint) = self.newest_checkpoint(&file.segment, *number).await {
                oldest = checkpoint.oldest_segment;
                break;
            }
        }
        let live = found.split_off(&oldest);
        self.unused.extend(found.into_values().map(|file| file.segment));
        // If the oldest segment is missing, records may be lost.
        self.suspect = live.keys().next().is_none_or(|first| *first != oldest.max(1));
        self.todo = live.into_values().collect();
    }

    /// The newest checkpoint of a segment. `None` where it does not begin with one: its first write was torn, or it is damaged.
    async fn newest_checkpoint(&mut self, segment: &Segment, number: u64) -> Option<Checkpoint> {
        let mut reader = Reader::new(segment.file.clone(), segment.bytes / PAGE);
        let mut newest: Option<(u64, Checkpoint)> = None;
        let mut page = 0;
        while page < reader.pages {
            let header = reader.header(&self.seal, page).await.filter(|header| header.segment == number);
            let mut pages = 1;
            if let Some(header) = header
                && header.kind == BatchKind::Checkpoint
                && newest.as_ref().is_none_or(|(newest, _)| *newest < header.number)
                && let Some((_, batch)) = reader.batch(&self.seal, page, number).await
                && let Some(checkpoint) =
                    self.seal.payload(&header, &batch).and_then(|payload| Checkpoint::read(payload).ok())
            {
                newest = Some((header.number, checkpoint));
                pages = header.batch_bytes() as u64 / PAGE;
            }
            if newest.is_none() {
                break;
            }
            page += pages;
        }
        self.unreadable |= reader.unreadable;
        newest.map(|(_, checkpoint)| checkpoint)
    }

    /// The next item; `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<Item> {
        if let Some(item) = self.held.take() {
            return Some(item);
        }
        while !self.ended {
            if self.reader.is_none() && !self.next_segment() {
                return self.finish();
            }
            if let Some(item) = self.next_in_segment().await {
                return Some(item);
            }
        }
        None
    }

    fn next_segment(&mut self) -> bool {
        let Some(found) = self.todo.pop_front() else { return false };
        self.reader = Some(Reader::new(found.segment.file.clone(), found.pages));
        self.page = 0;
        let number = found.number.unwrap_or(0);
        let live = LiveSegment { segment: found.segment, number, end_lsn: self.next_lsn, end_page: 0 };
        self.done.push(Done { live, end_page: 0 });
        true
    }

    /// The next item of the current segment; `None` at its end.
    async fn next_in_segment(&mut self) -> Option<Item> {
        let number = self.done.last()?.live.number;
        // A batch with an older number is from an earlier use of the segment, or was given up.
        let oldest = self.expected_number.unwrap_or(0);
        // The next batch begins here, if there is one.
        let start = self.page;
        loop {
            let reader = self.reader.as_mut()?;
            if self.page >= reader.pages {
                self.reader = None;
                return None;
            }
            let at = self.page;
            let header = reader.header(&self.seal, at).await;
            let header = header.filter(|header| header.segment == number && header.number >= oldest);
            let batch = match &header {
                Some(header) => reader.content(at, header).await,
                None => None,
            };
            if std::mem::take(&mut reader.unreadable) {
                self.unreadable = true;
                // Nothing was written to the pages after the last batch. One of them may be damaged for long.
                self.hides_batch |= at == start || header.is_some();
            }
            if let (Some(header), Some(batch)) = (header, batch)
                && let Some(item) = decode(&self.seal, &header, &batch)
            {
                self.page += header.batch_bytes() as u64 / PAGE;
                return Some(self.accept(&header, item));
            }
            // With a header there was a batch, and it is damaged.
            self.suspect |= header.is_some();
            self.page += 1;
        }
    }

    fn accept(&mut self, header: &BatchHeader, item: Item) -> Item {
        let first = self.expected_number.is_none();
        let contiguous = match self.expected_number {
            Some(expected) if self.begins_segment_after_crash(header, expected) => true,
            Some(expected) => header.number == expected,
            // The log begins with the checkpoint of its oldest segment.
            None => !self.suspect && header.page == 0 && header.kind == BatchKind::Checkpoint,
        };
        let lost =
            if first { 0..header.first_lsn } else { self.next_lsn..header.first_lsn.max(self.next_lsn) };
        self.expected_number = Some(header.number + 1);
        self.next_lsn = header.end_lsn();
        self.data_lsn = self.data_lsn.max(header.data_lsn);
        self.suspect = false;
        self.hides_batch = false;
        self.next_begun = header.kind == BatchKind::Next;
        if let Some(segment) = self.done.last_mut() {
            segment.live.end_lsn = self.next_lsn;
            if !self.next_begun {
                segment.end_page = self.page;
            }
        }
        if contiguous {
            return item;
        }
        self.has_loss = true;
        self.held = Some(item);
        Item::Lost(lost)
    }

    /// True for the first batch of a segment where a crash came before the previous segment could say that this one has begun.
    fn begins_segment_after_crash(&self, header: &BatchHeader, expected: u64) -> bool {
        header.kind == BatchKind::Checkpoint
            && header.page == 0
            && header.number == expected + 1
            && header.first_lsn == self.next_lsn
    }

    /// Ends the replay. The part after the last valid batch may be torn or unreadable.
    fn finish(&mut self) -> Option<Item> {
        self.ended = true;
        let nothing = self.expected_number.is_none();
        self.torn_tail = self.suspect && !nothing;
        if nothing || self.hides_batch || self.next_begun {
            self.has_loss = true;
            return Some(Item::Lost(if nothing { 0 } else { self.next_lsn }..u64::MAX));
        }
        None
    }

    /// Where the log continues, after [`Replay::next`] has returned `None`.
    pub(crate) fn end(mut self) -> LogEnd {
        assert!(self.ended);
        // If the newest segment has no valid batch, its first write was torn, and the previous one continues.
        while let Some(empty) = self.done.pop_if(|done| done.end_page == 0) {
            self.unused.push(empty.live.segment);
        }
        let page = self.done.last().map_or(0, |done| done.end_page);
        let unreadable = self.unreadable && self.has_loss;
        let skipped = if unreadable { NUMBERS_SKIPPED } else { 0 };
        let live = |done: Done| LiveSegment { end_page: done.end_page as u32, ..done.live };
        let is_unreadable = |segment: &Segment| self.unreadable_slots.contains(&segment.slot);
        let (unreadable_unused, unused) = self.unused.into_iter().partition(is_unreadable);
        LogEnd {
            live: self.done.into_iter().map(live).collect(),
            unused,
            unreadable_unused,
            page: page as u32,
            next_batch_number: self.expected_number.unwrap_or(1) + skipped,
            next_lsn: self.next_lsn,
            data_lsn: self.data_lsn,
            torn_tail: self.torn_tail,
            unreadable,
            newest_number: self.newest_number + skipped,
        }
    }
}

/// Whether every batch of a segment verifies.
pub(crate) async fn is_intact(env: &Env, seal: &BatchSeal, segment: &LiveSegment) -> bool {
    let end = u64::from(segment.end_page);
    let mut reader = Reader::new(segment.segment.file.clone(), end);
    let mut page = 0;
    while page < end {
        let Some((header, batch)) = reader.batch(seal, page, segment.number).await else { return false };
        if seal.payload(&header, &batch).is_none() {
            return false;
        }
        page += header.batch_bytes() as u64 / PAGE;
        env.yield_if_needed().await;
    }
    true
}

/// Restores the size of a truncated segment. The missing part is damage, which the replay finds.
async fn restore_size(file: &File, segment_bytes: u64) -> io::Result<()> {
    file.allocate(0, segment_bytes).await?;
    file.sync_data().await
}

/// The item in a batch; `None` where it does not verify.
fn decode(seal: &BatchSeal, header: &BatchHeader, batch: &[u8]) -> Option<Item> {
    let payload = seal.payload(header, batch)?;
    match header.kind {
        BatchKind::Checkpoint => {
            Some(Item::Checkpoint { next_lsn: header.first_lsn, checkpoint: Checkpoint::read(payload).ok()? })
        }
        BatchKind::Records => Some(Item::Records {
            first_lsn: header.first_lsn,
            records: read_records(payload, header.record_count).ok()?,
        }),
        BatchKind::Seal | BatchKind::Next => {
            Some(Item::Records { first_lsn: header.first_lsn, records: Vec::new() })
        }
    }
}

/// The segment number of the newest batch after the first page, for a file whose first page has none: it is damaged or unused.
async fn newest_number(seal: &BatchSeal, reader: &mut Reader) -> Option<u64> {
    let mut newest = None;
    for page in 1..reader.pages {
        newest = newest.max(reader.header(seal, page).await.map(|header| header.segment));
    }
    newest
}

/// Reads a segment through a buffer.
struct Reader {
    file: File,
    pages: u64,
    window: Option<AlignedBuf>,
    window_page: u64,
    /// Pages before this one are read one by one, because one of them cannot be read.
    single_until: u64,
    /// A page could not be read.
    unreadable: bool,
}

impl Reader {
    fn new(file: File, pages: u64) -> Reader {
        Reader { file, pages, window: None, window_page: 0, single_until: 0, unreadable: false }
    }

    /// The header in `page`, if it is valid and was written for this page.
    async fn header(&mut self, seal: &BatchSeal, page: u64) -> Option<BatchHeader> {
        let bytes = self.page(page).await?;
        let header = seal.header(bytes)?;
        let fits = page + header.batch_bytes() as u64 / PAGE <= self.pages;
        (u64::from(header.page) == page && fits).then_some(header)
    }

    /// The batch of segment `number` at `page`. Its header is valid; its payload is not verified yet.
    async fn batch(&mut self, seal: &BatchSeal, page: u64, number: u64) -> Option<(BatchHeader, AlignedBuf)> {
        let header = self.header(seal, page).await.filter(|header| header.segment == number)?;
        Some((header, self.content(page, &header).await?))
    }

    /// The whole batch at `page`, which begins with this header.
    async fn content(&mut self, page: u64, header: &BatchHeader) -> Option<AlignedBuf> {
        let mut batch = AlignedBuf::with_len(header.batch_bytes());
        for (i, part) in batch.chunks_mut(ALIGNMENT).enumerate() {
            part.copy_from_slice(self.page(page + i as u64).await?);
        }
        Some(batch)
    }

    async fn page(&mut self, page: u64) -> Option<&[u8]> {
        // The creation of the segment may have been interrupted.
        if page >= self.pages {
            return None;
        }
        let inside = self.window.as_ref().is_some_and(|window| {
            (self.window_page..self.window_page + window.len() as u64 / PAGE).contains(&page)
        });
        if !inside {
            let most = if page < self.single_until { 1 } else { (IO_BYTES_MAX / ALIGNMENT) as u64 };
            let pages = (self.pages - page).min(most);
            let mut read = self.file.read_at(page * PAGE, pages as usize * ALIGNMENT).await;
            if read.is_err() && pages > 1 {
                // One bad sector must not hide its neighbours. A disk may take seconds for each read that contains it.
                self.single_until = page + pages;
                read = self.file.read_at(page * PAGE, ALIGNMENT).await;
            }
            match read {
                Ok(window) => {
                    self.window = Some(window);
                    self.window_page = page;
                }
                Err(error) => {
                    if !std::mem::replace(&mut self.unreadable, true) {
                        // If that costs records, the disk says so when it is opened.
                        tracing::debug!(page, %error, "a page of the log cannot be read");
                    }
                    return None;
                }
            }
        }
        let at = (page - self.window_page) as usize * ALIGNMENT;
        self.window.as_ref().map(|window| &window[at..at + ALIGNMENT])
    }
}
