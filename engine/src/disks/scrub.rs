//! Verifies everything on the disks of a core, including data that no client reads, and triggers the repair
//! of damage.
//!
//! What must hold:
//! - A pass verifies the log, the chunk table, every chunk that was on the disk when the pass began, and
//!   every table of the disk's replicas. It resumes after a restart.
//! - Chunks are verified in the order of their ids. On hard disks, they are verified in the order of their
//!   positions instead, and while the pass has time left, it also covers newly added space.
//! - Clients come first: a scrub has one read in flight for each disk, within the disk's budget, and pauses
//!   for longer than its reads take. The further it is behind its schedule, the shorter the pauses are.
//! - While the disks of a single-node deployment are otherwise idle, a scrub reads ahead of its schedule in a
//!   few bursts, so that the disks can sleep in between.
//! - Damage is repaired as if a reader had encountered it. The partition of a damaged chunk rebuilds it from
//!   other chunks. A replica with a damaged table fetches its rows from another voter. The records in a
//!   damaged part of the log are also in memory, and are stored elsewhere. Small files whose content is in
//!   memory are rewritten instead of being verified.
//! - The disk does not know the bucket and key that a chunk belongs to, so it queries its partitions, but
//!   only when damage is found. If nothing refers to the chunk, nothing is lost.
//! - A damaged part of the chunk table loses the chunks whose rows it contained, and nothing else. If other
//!   disks can rebuild these chunks, the rows are dropped, and the partitions are asked which chunks should
//!   be there. The table records for which objects this query is still outstanding, so the query is repeated
//!   after a crash.
//! - A disk that stores chunks without parity, and has had errors recently, verifies its tables when it is
//!   opened.
//! - After each pass, unreferenced chunks are removed.

use crate::core::background::backlog::{Work, pause_after};
use crate::core::background::priority::{Class, REPEAT_PAUSE_FACTOR};
use crate::core::damage::scrubs::{DiskScrub, END, Schedule, position_of};
use crate::core::damage::table_scrub::{TableScrub, read_stretch};
use crate::core::{Core, Next};
use crate::disks::dispensable;
use crate::disks::unreferenced_chunks::search_unreferenced;
use crate::map::{DiskIndex, TokenBucket};
use crate::net::message::results::OwnersPage;
use crate::net::message::{Refusal, ScrubChange, partition_op};
use crate::partition::PagedScan;
use crate::stats::counters::count;
use crate::stats::report::ScrubState;
use crate::times;
use buckets_disk::{
    ChunkId, ChunkReadError, Disk, Lsn, OrderedScrub, ReplicaPlace, Scrub, Scrubbed, ScrubbedSpan, UNIT_BYTES,
};
use buckets_env::Instant;
use buckets_index::IndexError;
use buckets_ring::id::{GroupId, ObjectId};
use buckets_ring::scrub::ScrubOrder;
use std::cell::Cell;
use std::fmt::Display;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

/// Maximum number of retries when reading the tables of an index fails without damage being found.
const READ_RETRIES_MAX: u32 = 4;
/// A scrub reaches the maximum backlog when it is late by 1/50 of the time for a pass.
const LATE_DIVISOR: u32 = 50;
/// The number of bursts in which a pass reads disks that are otherwise idle. By default, that is one burst a
/// day.
const STRETCHES: u64 = 14;
/// Maximum number of bytes that are read at once.
const READ_BYTES_MAX: u32 = 1 << 20;

/// Starts the workers that verify and repair a disk for as long as it is open. `was_fenced` means that the
/// disk has failed to write and was reopened.
pub(crate) async fn scrub_disk(core: Rc<Core>, index: DiskIndex, disk: Disk, was_fenced: bool) {
    let scrub = Rc::new(DiskScrub::new(disk.read_scrub(order_of(&core)).await, core.env.unix_millis()));
    measure_space(&core, &disk, &scrub);
    scrub.errors.set(was_fenced.into());
    core.scrubs.borrow_mut().insert(index, scrub.clone());
    repair_table(&core, index, disk.clone(), scrub.clone());
    note_errors(&core, index, disk.clone(), scrub.clone());
    // A disk that was lost and has returned still has the chunks of objects that were deleted meanwhile. A
    // restart may have interrupted the search for these chunks, so it is started again.
    if core.map.incoming_moves(index).iter().any(|place| place.moving.goes_back) {
        search_unreferenced(&core, index);
    }
    // No record shows which tables were damaged before the start. So a disk verifies all its tables first if
    // it has had errors recently and stores chunks without parity, which no other disk can rebuild.
    let had_errors = scrub.progress(&core.options.scrub, core.env.unix_millis()).error_days > 0;
    let mut verifies_tables = had_errors && core.map.has_only_copies(index);
    core.start_worker("scrub", Next::at_once(), async move |core| {
        if !core.is_open(index, &disk) {
            core.scrubs.borrow_mut().retain(|_, there| !Rc::ptr_eq(there, &scrub));
            return Next::End;
        }
        if verifies_tables {
            verifies_tables = !Pass::new(core, index, &disk, &scrub).verify_all_tables().await;
            return Next::at_once();
        }
        match scrub.state(&core.options.scrub) {
            ScrubState::Scheduled | ScrubState::Requested => {
                Pass::new(core, index, &disk, &scrub).run().await
            }
            ScrubState::Paused | ScrubState::Off => return Next::After(times::POLL),
        }
        Next::at_once()
    });
}

fn order_of(core: &Core) -> ScrubOrder {
    if core.options.hard_disks { ScrubOrder::ByPosition } else { ScrubOrder::ById }
}

/// If the pass reads chunks in the order of their positions, extends it to cover the disk's current chunk
/// space.
fn measure_space(core: &Core, disk: &Disk, scrub: &DiskScrub) {
    if order_of(core) == ScrubOrder::ByPosition {
        scrub.set_units(disk.chunks().units());
    }
}

/// Starts a worker that records on which days a disk has errors. It also corrects the dates that a wrong
/// clock has left in the scrub record.
fn note_errors(core: &Rc<Core>, index: DiskIndex, disk: Disk, scrub: Rc<DiskScrub>) {
    let mut known = 0;
    core.start_worker("disk errors", Next::at_once(), async move |core| {
        if !core.is_open(index, &disk) {
            return Next::End;
        }
        if scrub.correct_begin(core.env.unix_millis()) {
            store(core, &scrub, &disk).await;
        }
        count(&scrub.errors, core.map.disk(index).row_errors.swap(0, Ordering::Relaxed));
        let errors = disk.counters().errors() + scrub.errors.get();
        if std::mem::replace(&mut known, errors) < errors && scrub.note_errors(core.env.unix_millis()) {
            store(core, &scrub, &disk).await;
        }
        Next::After(times::POLL)
    });
}

/// Applies the request of an operator to the scrub of a disk of this core, and tries to store the new state
/// on the disk. A failure to store the state is not returned.
pub(crate) async fn change(core: &Rc<Core>, index: DiskIndex, change: ScrubChange) -> Result<(), Refusal> {
    let disk = core.own_disk(index)?;
    let scrub = core.scrubs.borrow().get(&index).cloned().ok_or(Refusal::DiskFailed)?;
    scrub.change(change, core.env.unix_millis());
    store(core, &scrub, &disk).await;
    Ok(())
}

async fn store(core: &Core, scrub: &DiskScrub, disk: &Disk) {
    let _one_at_a_time = scrub.store_lock.lock().await;
    let Some(record) = scrub.unstored() else { return };
    // The write may fail because the disk is full. The scrub continues anyway, but after a restart it resumes
    // from the last stored record, and so verifies some data again.
    let written = disk.write_scrub(&record, order_of(core)).await;
    if core.attempted("store the progress of a scrub", disk.path().display(), written).is_some() {
        scrub.set_stored(record);
    }
}

/// One pass over a disk, or the rest of a pass. It runs until it is complete or is interrupted, for example
/// by an operator's request or because the disk is closed.
struct Pass<'a> {
    core: &'a Rc<Core>,
    index: DiskIndex,
    disk: &'a Disk,
    scrub: &'a Rc<DiskScrub>,
    /// The value of [`DiskScrub::changes`] when the pass began.
    changes: u64,
    schedule: Schedule,
    chunks: ChunkScrub,
    /// When the next read may begin.
    next_read: Instant,
    /// Until [`DiskScrub::done`] reaches this value, the pass reads without waiting for its schedule.
    stretch_end: u64,
    stored_at: Instant,
    /// The last LSN of the disk's log when `Pass::share` was last called. A change shows that the log has
    /// been written to since.
    logged: Cell<Lsn>,
}

/// See [`ScrubOrder`].
enum ChunkScrub {
    ById(Scrub),
    ByPosition(Box<OrderedScrub>),
}

impl Pass<'_> {
    fn new<'a>(core: &'a Rc<Core>, index: DiskIndex, disk: &'a Disk, scrub: &'a Rc<DiskScrub>) -> Pass<'a> {
        let now = core.env.now();
        measure_space(core, disk, scrub);
        let chunks = if order_of(core) == ScrubOrder::ByPosition {
            let memory_bytes = core.of_hard_disk(core.limits.sorted_blocks_bytes_max);
            ChunkScrub::ByPosition(Box::new(disk.chunks().scrub_in_order(scrub.position(), memory_bytes)))
        } else {
            let object = ObjectId::from_bytes((u128::from(scrub.position()) << 64).to_be_bytes());
            ChunkScrub::ById(disk.chunks().scrub_from(ChunkId { object, number: 0 }))
        };
        Pass {
            core,
            index,
            disk,
            scrub,
            changes: scrub.changes(),
            schedule: scrub.schedule(&core.options.scrub, now, core.env.unix_millis()),
            chunks,
            next_read: now,
            stretch_end: 0,
            stored_at: now,
            logged: Cell::new(disk.wal().last_lsn()),
        }
    }

    /// Runs the pass. The chunks are divided into as many sections as the disk has replicas, and one replica
    /// is verified before each section. So the stored position among the chunks also shows which replicas
    /// have been verified.
    async fn run(mut self) {
        if self.scrub.position() == 0 && !(self.wait().await && self.verify_metadata().await) {
            return;
        }
        let groups = self.disk.groups();
        let section = END / groups.len().max(1) as u64;
        let mut next = (self.scrub.done() / section) as usize;
        while self.scrub.done() < END {
            if let Some(group) = groups.get(next)
                && !(self.wait().await && self.verify_replica(*group).await)
            {
                return;
            }
            next += 1;
            let end = if next < groups.len() { section * next as u64 } else { END };
            while self.scrub.done() < end {
                if !self.wait().await {
                    return;
                }
                self.verify_chunks(end).await;
            }
        }
        // Waits until all damage is reported. Completing the pass resets the position to the first chunk, so
        // a restart would then forget unreported damage.
        while !self.scrub.unassigned().is_empty() {
            if !self.wait().await {
                return;
            }
            self.core.env.sleep(times::POLL).await;
        }
        if self.wait().await {
            tracing::info!(disk = %self.disk.path().display(), "all data of the disk was verified");
            self.scrub.complete(self.core.env.unix_millis());
            store(self.core, self.scrub, self.disk).await;
            search_unreferenced(self.core, self.index);
        }
    }

    /// Verifies everything except the chunks, without changing the position of the pass. Returns false if it
    /// was interrupted.
    async fn verify_all_tables(mut self) -> bool {
        for group in self.disk.groups() {
            if !(self.wait().await && self.verify_replica(group).await) {
                return false;
            }
        }
        self.wait().await && self.verify_metadata().await
    }

    /// Waits until the next read may begin. Returns false if the pass must stop.
    async fn wait(&mut self) -> bool {
        let env = &self.core.env;
        loop {
            if self.must_end() {
                return false;
            }
            if env.now().since(self.stored_at) >= times::POSITION_STORE_INTERVAL {
                store(self.core, self.scrub, self.disk).await;
                self.stored_at = env.now();
            }
            let now = env.now();
            // New chunk space is included only until the pass is due to finish. Otherwise the pass might
            // never catch up with writers.
            if now < self.schedule.due(END) && self.scrub.done() < END {
                measure_space(self.core, self.disk, self.scrub);
            }
            let done = self.scrub.done();
            let until_due = self.schedule.due(done).since(now);
            if !self.core.do_disks_rest() {
                self.stretch_end = 0;
            } else if done >= self.stretch_end && until_due < times::SCRUB_PAUSE_MIN {
                self.stretch_end = done.saturating_add(END / STRETCHES + 1);
            }
            let until_next_read = self.next_read.since(now);
            let pause =
                if done < self.stretch_end { until_next_read } else { until_due.max(until_next_read) };
            if !self.scrub.has_room() || pause >= times::POLL {
                env.sleep_periodic(times::POLL).await;
            } else if pause < times::SCRUB_PAUSE_MIN {
                return true;
            } else {
                env.sleep(pause).await;
            }
        }
    }

    fn must_end(&self) -> bool {
        self.scrub.changes() != self.changes || !self.core.is_open(self.index, self.disk)
    }

    /// Runs `reads`, which verifies a log segment or a table, and pauses between its individual reads. All
    /// disks begin a pass together, and reading tens of megabytes from each without a pause would stall
    /// clients. Returns when the last pause ended, and the result of `reads`.
    async fn read_with_pauses<T>(&self, reads: impl Future<Output = T>) -> (Instant, T) {
        let env = &self.core.env;
        let mut reads = Box::pin(reads);
        loop {
            let stretch = read_stretch(env, &mut reads);
            match read_within_budget(self.core, self.index, stretch).await {
                (began, Poll::Ready(result)) => return (began, result),
                _ if self.must_end() => {}
                (began, Poll::Pending) => {
                    env.sleep(pause_after(env.now().since(began), self.share()).min(times::POLL)).await
                }
            }
        }
    }

    /// Schedules the next read after a read of `bytes` bytes that started at `began`.
    fn note_read(&mut self, began: Instant, bytes: u64) {
        let core = self.core;
        let disks = core.map.disks_of(core.map.own).count().max(1) as u64;
        let throttle = core.map.throttle().map_or(u64::MAX, |of_node| of_node / disks);
        let rate = core.options.scrub.bytes_per_second_max.min(throttle);
        let within_rate = count_read(&self.scrub.read_limit, rate, began, bytes);
        let took = core.env.now().since(began);
        self.next_read = within_rate.max(end_of_pause(self.next_read, began, took, self.share()));
    }

    /// Returns how far the pass is behind its schedule, from 0 to 1. A pass that an operator has requested is
    /// measured against the duration of a scheduled pass too.
    fn backlog(&self) -> f64 {
        let Some(every) = self.core.options.scrub.every else { return 0.0 };
        let late = self.scrub.late_by(every, self.core.env.unix_millis());
        (late * LATE_DIVISOR).div_duration_f64(every).min(1.0)
    }

    /// Reports the backlog of the scrub, and returns the share of the time that the scrub may use.
    fn share(&self) -> f64 {
        // This core sees the requests that other cores serve only as records in the disk's log, so a growing
        // log counts as client activity.
        let logged = self.disk.wal().last_lsn();
        if self.logged.replace(logged) != logged && self.disk.serves_other_cores() {
            self.core.current.note_work();
        }
        self.core.backlogs.report(Work::Scrub, self.backlog(), self.core.env.now());
        let backlog = if self.core.partitions.repairs.has_more_urgent(0) {
            // Waiting repairs need the same disk budget, so the scrub takes its smallest share.
            0.0
        } else if self.core.must_yield(Work::Scrub) {
            self.backlog()
        } else {
            // The scrub takes its largest share, but still pauses, because the disk's log may be serving the
            // clients of other cores.
            1.0
        };
        Work::Scrub.share(backlog)
    }

    fn advance(&self, position: u64) {
        // If an operator has restarted the pass during the last read, the position must stay at the first
        // chunk.
        if self.scrub.changes() == self.changes {
            self.scrub.advance(position);
        }
    }

    /// Verifies the chunks that one read returns. If no chunk is left, the section that ends at `section_end`
    /// is complete.
    async fn verify_chunks(&mut self, section_end: u64) {
        let end = self.scrub.position_at(section_end);
        match &mut self.chunks {
            ChunkScrub::ById(chunks) => {
                let from = chunks.position().object;
                let (began, read) = read_within_budget(self.core, self.index, chunks.next()).await;
                let to = chunks.position().object;
                self.note_chunk(began, read, (from, to), end);
            }
            ChunkScrub::ByPosition(blocks) => {
                let from = blocks.position();
                let read = blocks.next(self.scrub.position_at(END));
                let (began, read) = read_within_budget(self.core, self.index, read).await;
                // The position must not pass the end of the section: free space may span several sections,
                // and a restart must not skip their replicas.
                let to = blocks.position().min(end);
                let ScrubbedSpan { bytes, damaged, unreadable, .. } = read.unwrap_or_default();
                for (first, last) in damaged.into_iter().map(|object| (object, object)).chain(unreadable) {
                    self.note_damage(first, last, from);
                }
                self.advance(to);
                self.note_read(began, bytes);
            }
        }
    }

    /// Records the result of one step of a scrub in id order, which covered the objects from `from` to `to`.
    /// If no chunk is left, the position becomes `end`.
    fn note_chunk(
        &mut self,
        began: Instant,
        read: Result<Option<Scrubbed>, ChunkReadError>,
        (from, to): (ObjectId, ObjectId),
        end: u64,
    ) {
        match read {
            Ok(Some(verified)) => {
                let object = verified.chunk.object;
                if !verified.damaged.is_empty() {
                    tracing::debug!(disk = %self.disk.path().display(), %object, blocks = verified.damaged.len(), "a chunk is damaged");
                    self.note_damage(object, object, position_of(object));
                }
                self.advance(position_of(object));
                self.note_read(began, verified.bytes);
            }
            Ok(None) => self.advance(end),
            Err(error) => {
                tracing::warn!(disk = %self.disk.path().display(), %error, "a part of the chunk table is damaged: looking for its chunks");
                self.note_damage(from, to, position_of(from));
                self.advance(position_of(to));
                self.note_read(began, UNIT_BYTES);
            }
        }
    }

    /// Verifies the disk's own metadata: its identity, topology file, log and chunk table. Returns false if
    /// the pass must stop.
    async fn verify_metadata(&mut self) -> bool {
        let core = self.core;
        let disk = self.disk;
        self.attempted("rewrite the identity of a disk", disk.rewrite_identity().await);
        if !Disk::has_topology(disk.env(), disk.path()).await {
            self.attempted("write the topology to a disk", disk.write_topology(&core.map.topology()).await);
        }
        let mut log = disk.scrub_log();
        loop {
            let (began, read) = self.read_with_pauses(log.next()).await;
            let Some(segment) = read else { break };
            if segment.is_damaged {
                tracing::warn!(disk = %disk.path().display(), "a part of the log is damaged, but its records are also stored elsewhere");
            }
            self.note_read(began, segment.bytes);
            if !self.wait().await {
                return false;
            }
        }
        let mut unverified = TableScrub::here(disk.chunks().table());
        loop {
            match self.verify_tables(&mut unverified).await {
                Tables::Intact => return true,
                Tables::Interrupted => return false,
                // The worker that `repair_table` starts repairs the damage.
                Tables::Damaged(error) => drop(disk.chunks().table_damaged(error)),
                Tables::Unreadable(error) => {
                    let damage = disk.chunks().table_damaged(error);
                    tracing::error!(disk = %disk.path().display(), %damage, "cannot read the chunk table: check the disk, its cable and the log of the kernel");
                    return true;
                }
            }
        }
    }

    /// Verifies the tables of a replica. Returns false if the pass must stop.
    async fn verify_replica(&mut self, group: GroupId) -> bool {
        let disk = self.index;
        let core = self.core.map.own_core_of_replica(group, disk).unwrap_or(self.core.number);
        let mut tables = match self.disk.find_replica(group) {
            ReplicaPlace::Here(store) => TableScrub::here(store.index()),
            ReplicaPlace::OnOtherCore => {
                TableScrub::OnOtherCore { from: self.core.clone(), core, group, disk, has_begun: false }
            }
            // The replica is removed, or about to be, so there is nothing to verify.
            _ => return true,
        };
        match self.verify_tables(&mut tables).await {
            Tables::Intact => true,
            Tables::Interrupted => false,
            Tables::Unreadable(error) | Tables::Damaged(error) => {
                let uuid = self.disk.uuid();
                self.core.tell(core, move |core| core.report_bad_rows(group, uuid, &error)).is_ok()
            }
        }
    }

    /// Verifies the tables of an index, and stops at the first damaged table.
    async fn verify_tables(&mut self, tables: &mut TableScrub) -> Tables {
        let verified = self.try_verify_tables(tables).await;
        if verified.is_err() {
            // The other core is busy, or the replica is starting or stopping. After a pause, the pass
            // continues with the same index.
            self.core.env.sleep(times::POLL).await;
        }
        verified.unwrap_or(Tables::Interrupted)
    }

    async fn try_verify_tables(&mut self, tables: &mut TableScrub) -> Result<Tables, Refusal> {
        self.attempted("rewrite the root of an index", tables.rewrite_root().await?);
        let mut failed_reads = 0;
        loop {
            let (began, read) = self.read_with_pauses(tables.next()).await;
            match read? {
                None | Some(Err(IndexError::Closed)) => return Ok(Tables::Intact),
                Some(Ok(bytes)) => self.note_read(began, bytes),
                Some(Err(error)) if error.is_damage() => return Ok(Tables::Damaged(error)),
                Some(Err(error)) if failed_reads < READ_RETRIES_MAX => {
                    tracing::debug!(disk = %self.disk.path().display(), %error, "cannot read a table yet");
                    failed_reads += 1;
                    tables.restart();
                    self.next_read = began.after(times::READ_AGAIN_AFTER);
                }
                Some(Err(error)) => return Ok(Tables::Unreadable(error)),
            }
            if !self.wait().await {
                return Ok(Tables::Interrupted);
            }
        }
    }

    /// Records the result of work that is not retried before the next pass. Even the first failure is
    /// therefore logged.
    fn attempted(&self, work: &'static str, result: Result<(), impl Display>) {
        let disk = self.disk.path().display();
        let result = result.inspect_err(|error| tracing::warn!(%disk, %error, "cannot {work}"));
        self.core.attempted(work, disk, result);
    }

    /// Records that the objects from `first` to `last` have damaged chunks, found at `position`, so that
    /// their partitions are notified.
    fn note_damage(&self, first: ObjectId, last: ObjectId, position: u64) {
        if self.scrub.note_damage(first, last, position) {
            // Logged only when the repair task starts, not for each chunk, because there may be thousands of
            // damaged chunks.
            tracing::warn!(
                disk = %self.disk.path().display(),
                "a disk has damaged chunks, which are being repaired: `bucketsctl scrub status` counts them"
            );
            let core = self.core.clone();
            let disk = self.disk.clone();
            let scrub = self.scrub.clone();
            self.core.spawn_part_of_step(repair_damage(core, self.index, disk, scrub));
        }
    }
}

/// Performs a read as soon as the budget of the disk permits. Also returns when the read began.
async fn read_within_budget<T>(
    core: &Rc<Core>,
    disk: DiskIndex,
    read: impl Future<Output = T>,
) -> (Instant, T) {
    let timed = Box::pin(async { (core.env.now(), read.await) });
    core.within_disk_budgets([disk].into(), READ_BYTES_MAX as usize, 0.0, timed).await
}

/// Returns when the pause after a read ends, so that reads use the fraction `share` of the time. The read was
/// scheduled for `planned`, began at `began` and lasted `took`.
fn end_of_pause(planned: Instant, began: Instant, took: Duration, share: f64) -> Instant {
    planned.max(began).after(took + pause_after(took, share))
}

/// Charges a read to the rate limit, and returns when the limit permits the next read.
fn count_read(limit: &TokenBucket, bytes_per_second: u64, began: Instant, bytes: u64) -> Instant {
    limit.refill(Some(bytes_per_second), began);
    limit.take(bytes);
    began.after(limit.refill(Some(bytes_per_second), began)).before(times::SCRUB_LATE_MAX)
}

/// The result of scrubbing the tables of an index.
enum Tables {
    Intact,
    Damaged(IndexError),
    /// Reading the tables has failed several times. The error may be temporary.
    Unreadable(IndexError),
    /// The verification did not finish, because the pass must stop or the replica is temporarily unavailable.
    Interrupted,
}

/// Starts a worker that repairs a damaged chunk table: it drops the lost rows, and then reports their chunks
/// to the partitions.
fn repair_table(core: &Rc<Core>, index: DiskIndex, disk: Disk, scrub: Rc<DiskScrub>) {
    // Since when the disk has been failing to read the chunk table.
    let mut fails_since = None;
    let mut pause = times::POLL;
    let mut next_attempt = core.env.now();
    let mut next_search = core.env.now();
    // The worker never pauses for longer than `POLL`, so that it releases a closed disk promptly.
    let soon = || Next::After(times::POLL);
    core.start_worker("chunk table", soon(), async move |core| {
        if !core.is_open(index, &disk) {
            return Next::End;
        } else if core.env.now() < next_attempt {
            return soon();
        }
        let chunks = disk.chunks();
        let path = disk.path().display();
        let dropped = drop_lost_rows(core, index, &disk).await;
        core.attempted("repair a damaged chunk table", &path, dropped.as_ref());
        let now = core.env.now();
        if let Err(error) = dropped {
            let is_unreadable = matches!(&error, NotDropped::Failed(error) if error.is_unreadable());
            let since = if is_unreadable { fails_since.unwrap_or(now) } else { now };
            fails_since = Some(since);
            if now.since(since) >= times::UNREADABLE_FOR
                && core.is_open(index, &disk)
                && !core.map.has_only_copies(index)
            {
                core.make_read_only(index, &format!("its chunk table cannot be read: {error}"));
            }
            (next_attempt, pause) = (now.after(pause), (pause * 2).min(times::RETRY_LATE));
            return soon();
        }
        (fails_since, pause) = (None, times::POLL);
        let lost = chunks.lost_objects();
        if !lost.is_empty() && now >= next_search {
            let found = find_owners(core, index, &disk, &scrub, &lost).await;
            next_search = core.env.now().after(pause_after_search(core.env.now().since(now), found.is_ok()));
            if core.attempted("find the objects of lost chunks", &path, found).is_some() {
                let forgotten = chunks.forget_lost_objects(&lost).await;
                core.attempted("record that lost chunks were reported", &path, forgotten);
            }
        }
        soon()
    });
}

/// Why a chunk table stays damaged.
#[derive(Debug, thiserror::Error)]
enum NotDropped {
    #[error(transparent)]
    Failed(#[from] IndexError),
    #[error("{0}")]
    Unproven(String),
}

async fn drop_lost_rows(core: &Rc<Core>, index: DiskIndex, disk: &Disk) -> Result<(), NotDropped> {
    let Some(lost) = disk.chunks().find_lost_rows().await? else { return Ok(()) };
    match core.while_open(index, disk, dispensable::prove(core, index)).await.flatten() {
        Some(proof) => Ok(disk.chunks().discard_rows(lost, &proof).await?),
        None => {
            let damage = lost.damage().map(|damage| damage.to_string()).unwrap_or_default();
            Err(NotDropped::Unproven(format!("{damage}; {}", dispensable::way_on(disk.path()))))
        }
    }
}

/// Returns the pause after a search for the objects that own damaged chunks. `took` is the duration of the
/// search, and `is_done` is whether it succeeded.
fn pause_after_search(took: Duration, is_done: bool) -> Duration {
    let pause = took * REPEAT_PAUSE_FACTOR;
    // A failed search may be retried sooner, but the pause still lasts at least as long as the search did.
    // The search may keep failing for days if disks are full, and must not run continuously.
    if is_done { pause } else { pause.min(took.max(times::DAMAGE_SEARCH_RETRY)) }
}

/// Reports damaged chunks to their partitions, until no tracked damage is left or the disk is closed.
async fn repair_damage(core: Rc<Core>, index: DiskIndex, disk: Disk, scrub: Rc<DiskScrub>) {
    let mut pause = times::REPAIR_CHECK_FIRST;
    let mut next_search = core.env.now();
    while core.is_open(index, &disk) && !scrub.is_clean() {
        let ranges = scrub.unassigned();
        let began = core.env.now();
        if !ranges.is_empty() && began >= next_search {
            let found = find_owners(&core, index, &disk, &scrub, &ranges).await;
            let now = core.env.now();
            next_search = now.after(pause_after_search(now.since(began), found.is_ok()));
            if core.attempted("find the objects of damaged chunks", disk.path().display(), found).is_some() {
                scrub.set_assigned(&ranges);
                pause = times::REPAIR_CHECK_FIRST;
            }
        }
        let left = scrub.unassigned().len();
        let now = core.env.now();
        let next_check = now.after(pause);
        let until =
            if left == 0 { next_check } else { next_search.clamp(now.after(times::POLL), next_check) };
        pause = (pause * 2).min(times::RETRY_LATE);
        // The pause ends early if new damage is found.
        while core.env.now() < until && scrub.unassigned().len() <= left {
            core.env.sleep(times::POLL).await;
            // A closed disk is released immediately, because an operator may want to unmount it.
            if !core.is_open(index, &disk) {
                return;
            }
        }
        for (chunk, owner, block) in scrub.watched() {
            match disk.chunks().read(chunk, block, 1).await {
                Ok(_) => scrub.note_repaired(chunk),
                Err(ChunkReadError::Missing) => scrub.unwatch(chunk),
                Err(_) => {
                    core.report_bad_chunk(&owner, chunk.object, chunk.number);
                }
            }
        }
    }
}

/// Asks the partitions of a disk which objects have chunks in these sorted ranges, and reports the chunks
/// that are damaged. Chunk data is read only for the first object of each range. A range of several objects
/// stems from damage in the chunk table, so for its other objects only the table rows are checked.
async fn find_owners(
    core: &Rc<Core>,
    index: DiskIndex,
    disk: &Disk,
    scrub: &DiskScrub,
    ranges: &[(ObjectId, ObjectId)],
) -> Result<(), Refusal> {
    let mut result = Ok(());
    for group in core.map.partitions_with_chunks_on(index) {
        // An error does not stop the loop, so that a partition without a leader does not prevent repairs in
        // the other partitions.
        if let Err(refusal) = report_damage(core, index, disk, scrub, ranges, group).await {
            result = Err(refusal);
        }
        if !core.is_open(index, disk) {
            return Err(Refusal::DiskFailed);
        }
    }
    result
}

/// Finds the damaged chunks in `ranges` that belong to one partition, and reports them. Succeeds when the
/// partition has recorded all of the damage.
async fn report_damage(
    core: &Rc<Core>,
    index: DiskIndex,
    disk: &Disk,
    scrub: &DiskScrub,
    ranges: &[(ObjectId, ObjectId)],
    group: GroupId,
) -> Result<(), Refusal> {
    // If the partition's place is moving away, its chunks are repaired on the new disk, so they are not
    // tracked on this disk.
    let stays = core.map.partitions_on(index).contains(&group);
    let mut scan = PagedScan::of_records(group, Class::Repair);
    let request = |from| partition_op::FindOwners { disk: index, objects: ranges.to_vec(), from };
    while let Some(OwnersPage { owners, .. }) = scan.next_page(core, request).await? {
        let chunks = owners
            .into_iter()
            .flat_map(|(owner, chunks)| chunks.into_iter().map(move |chunk| (owner.clone(), chunk)));
        for (owner, chunk) in chunks {
            let reads_data = ranges.binary_search_by_key(&chunk.object, |(first, _)| *first).is_ok();
            match first_damage(disk, chunk, reads_data).await {
                Ok(None) => continue,
                Ok(Some(block)) if stays => scrub.watch(chunk, owner.clone(), block),
                // `Missing` means that the chunk's row in the chunk table is lost, so the chunk is reported
                // too.
                Ok(Some(_)) | Err(Missing) => {}
            }
            let chunks = 1 << chunk.number;
            core.ask_group(group, partition_op::ReportBadChunk { owner, object: chunk.object, chunks })
                .await?;
        }
    }
    Ok(())
}

/// The chunk is not on the disk.
struct Missing;

/// Returns the first block of a chunk that cannot be read. If `reads_data` is false, only the chunk's rows in
/// the chunk table are checked.
async fn first_damage(disk: &Disk, chunk: ChunkId, reads_data: bool) -> Result<Option<u32>, Missing> {
    let chunks = disk.chunks();
    let shape = match chunks.shape(chunk).await {
        Ok(shape) => shape.ok_or(Missing)?,
        Err(_) => return Ok(Some(0)),
    };
    if !reads_data {
        return Ok(None);
    }
    let mut at_once = (READ_BYTES_MAX / shape.block_bytes).max(1);
    let mut first = 0;
    while first < shape.blocks {
        let blocks = at_once.min(shape.blocks - first);
        match chunks.read(chunk, first, blocks).await {
            Ok(_) => first += blocks,
            Err(ChunkReadError::Missing) => return Err(Missing),
            Err(ChunkReadError::Damaged { block }) => return Ok(Some(block)),
            // One of the blocks is unreadable. They are read one at a time to find out which.
            Err(_) if blocks > 1 => at_once = 1,
            Err(_) => return Ok(Some(first)),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_timer_does_not_lower_the_rate() {
        let millis = Duration::from_millis;
        let limit = TokenBucket::default();
        let at = |time| Instant(0).after(millis(time));
        // The rate permits a read every half second.
        let next = |began| (count_read(&limit, 1000, at(began), 500).0 as f64 / 1e6).round() as u64;
        // The third one begins 50 ms late.
        assert_eq!([1000, 1440, 1990].map(next), [1440, 1940, 2440]);
        // Neither is a long interruption made up for, nor does a busy disk get a shorter pause.
        assert_eq!(next(5000), 5440);
        assert_eq!(end_of_pause(at(1000), at(1050), millis(125), 0.25), at(1550));
    }

    #[test]
    fn a_failed_search_is_repeated_soon_but_not_all_the_time() {
        let pauses = |took, is_done| pause_after_search(Duration::from_secs(took), is_done).as_secs();
        assert_eq!([2, 30, 3600].map(|took| pauses(took, true)), [18, 270, 32_400]);
        assert_eq!([2, 30, 3600].map(|took| pauses(took, false)), [18, 60, 3600]);
    }
}
