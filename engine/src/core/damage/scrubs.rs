//! The scrub state of a core's disks: the progress, schedule and findings of each scrub. This module only
//! makes the decisions, and `crate::disks::scrub` does the reading. It also records on which days each disk
//! had errors, whether or not a scrub found them.
//!
//! What must hold:
//! - A scheduled pass is spread over the configured time, however much data there is. It takes longer if the
//!   limit on the read rate requires that. After an interruption, the remaining data is spread over the
//!   remaining time.
//! - Damage that no partition knows of yet is found again after a restart, because the stored position never
//!   passes it.
//! - The memory for recorded damage is bounded.

use crate::api::is_in_future;
use crate::core::Core;
use crate::map::{DiskIndex, TokenBucket};
use crate::net::message::{ChunkId, ScrubChange};
use crate::records::manifest::ChunkOwner;
use crate::stats::counters::count;
use crate::stats::report::{ScrubProgress, ScrubState};
use buckets_env::{FairLock, Instant};
use buckets_ring::id::{DiskUuid, ObjectId};
use buckets_ring::scrub::ScrubJson;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The position that marks the end of a pass. No object id begins with this number.
pub(crate) const END: u64 = u64::MAX;

/// The chunk space counts as at least this many units, so that a pass over an empty disk can also be divided
/// into steps.
const UNITS_MIN: u64 = 1024;
/// A scrub pauses while it has found this many damaged ranges whose owning objects are not known yet.
const UNASSIGNED_MAX: usize = 1024;
/// Maximum number of tracked chunks that were reported as damaged and are not repaired yet. The scrub does
/// not wait for their repair, because some may never be repaired.
const WATCHED_MAX: usize = 4096;
/// The number of days for which a disk error is remembered.
const ERROR_DAYS: u32 = 30;
const DAY_MS: u64 = 24 * 3_600_000;

/// How often and how fast the data of disks is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubOptions {
    /// The duration of one pass over all data of a disk. If `None`, a pass runs only when an operator
    /// requests one.
    pub every: Option<Duration>,
    /// Maximum read rate of the scrub of one disk.
    pub bytes_per_second_max: u64,
}

/// The scrub of one open disk.
pub(crate) struct DiskScrub {
    /// The current state of the scrub, which is stored on the disk or will be soon.
    record: Cell<ScrubJson>,
    stored: Cell<ScrubJson>,
    /// The stored position at which a pass ends: [`END`], or the size of the chunk space if that is read in order.
    end: Cell<u64>,
    /// Held while the scrub's record is written to the disk.
    pub(crate) store_lock: FairLock,
    /// The number of operator requests so far. A running pass stops when this number changes.
    changes: Cell<u64>,
    /// Limits the read rate of the scrub.
    pub(crate) read_limit: TokenBucket,
    damage: RefCell<Damage>,
    /// The number of damaged chunks that were repaired.
    repaired: Cell<u64>,
    /// The value of `repaired` from which repairs belong to the current pass.
    repaired_before_pass: Cell<u64>,
    /// See [`ScrubProgress::earlier_repairs`].
    earlier_repairs: Cell<u64>,
    /// The number of errors that the disk's own counters do not include, such as damaged rows.
    pub(crate) errors: Cell<u64>,
    /// Whether a search for unreferenced chunks is running.
    pub(crate) is_searched: Cell<bool>,
}

#[derive(Default)]
struct Damage {
    /// Ranges of object ids with damaged chunks whose owners are not known yet, keyed by the first id. The
    /// value is the last id, and the stored position from which a pass would find the damage again.
    unassigned: BTreeMap<ObjectId, (ObjectId, u64)>,
    /// Chunks that were reported to their partitions, and the damaged block of each.
    watched: BTreeMap<ChunkId, (ChunkOwner, u32)>,
    /// Whether a task is handling the damage.
    is_attended: bool,
}

impl Core {
    /// The scrubs of the disks of this core.
    pub(crate) fn scrub_progress(&self) -> BTreeMap<DiskIndex, ScrubProgress> {
        let scrubs = self.scrubs.borrow();
        let disks = self.disks.borrow();
        let unix_ms = self.env.unix_millis();
        let progress = |(index, scrub): (&DiskIndex, &Rc<DiskScrub>)| {
            let mut progress = scrub.progress(&self.options.scrub, unix_ms);
            // Adds the lost chunks that no partition has queued for repair yet.
            progress.damaged_chunks += disks.get(index).map_or(0, |disk| disk.chunks().unreported_losses());
            (*index, progress)
        };
        scrubs.iter().map(progress).collect()
    }

    /// Counts damaged rows, or a damaged table, of a replica of this core.
    pub(crate) fn count_damaged_rows(&self, disk: DiskUuid) {
        count(&self.counters.rows_damaged, 1);
        if let Some(disk) = self.map.disk_of(disk) {
            self.map.disk(disk).row_errors.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl DiskScrub {
    /// Resumes from the `stored` record of an earlier process. Without a record, the first pass begins.
    pub(crate) fn new(stored: Option<ScrubJson>, unix_ms: u64) -> DiskScrub {
        let record = stored.unwrap_or(ScrubJson { began_unix_ms: unix_ms, ..ScrubJson::default() });
        DiskScrub {
            record: Cell::new(record),
            stored: Cell::new(stored.unwrap_or_default()),
            end: Cell::new(END),
            store_lock: FairLock::default(),
            changes: Cell::new(0),
            read_limit: TokenBucket::default(),
            damage: RefCell::default(),
            repaired: Cell::new(0),
            repaired_before_pass: Cell::new(0),
            earlier_repairs: Cell::new(0),
            errors: Cell::new(0),
            is_searched: Cell::new(false),
        }
    }

    /// Returns the record to store, or `None` if it has not changed since it was last stored.
    pub(crate) fn unstored(&self) -> Option<ScrubJson> {
        let record = self.record.get();
        let damage = self.damage.borrow();
        let verified = damage.unassigned.values().map(|(_, position)| *position).min().unwrap_or(END);
        let record = ScrubJson { position: record.position.min(verified), ..record };
        Some(record).filter(|record| *record != self.stored.get())
    }

    pub(crate) fn set_stored(&self, record: ScrubJson) {
        self.stored.set(record);
    }

    /// Applies the request of an operator.
    pub(crate) fn change(&self, change: ScrubChange, unix_ms: u64) {
        let record = self.record.get();
        self.record.set(match change {
            ScrubChange::Start => ScrubJson {
                position: 0,
                began_unix_ms: unix_ms,
                is_requested: true,
                is_paused: false,
                ..record
            },
            ScrubChange::Pause => ScrubJson { is_paused: true, ..record },
            ScrubChange::Resume => ScrubJson { is_paused: false, ..record },
        });
        if matches!(change, ScrubChange::Start) {
            self.repaired_before_pass.set(self.repaired.get());
            self.earlier_repairs.set(self.repaired.get());
        }
        self.changes.set(self.changes.get() + 1);
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes.get()
    }

    /// Returns the position of the pass in its stored form: the first 64 bits of an object id, or a unit of
    /// chunk space.
    pub(crate) fn position(&self) -> u64 {
        self.record.get().position
    }

    /// Returns the progress of the pass, from 0 to [`END`].
    pub(crate) fn done(&self) -> u64 {
        let end = self.end.get();
        (u128::from(self.position().min(end)) * u128::from(END) / u128::from(end)) as u64
    }

    /// Returns the first position at which [`DiskScrub::done`] reaches `done`.
    pub(crate) fn position_at(&self, done: u64) -> u64 {
        (u128::from(done) * u128::from(self.end.get())).div_ceil(u128::from(END)) as u64
    }

    /// Sets the size of the chunk space to `units` units. From then on, the position of the pass is a unit
    /// number instead of the start of an object id.
    pub(crate) fn set_units(&self, units: u64) {
        self.end.set(units.max(UNITS_MIN));
    }

    /// Records that everything before `position` is verified.
    pub(crate) fn advance(&self, position: u64) {
        let record = self.record.get();
        self.record.set(ScrubJson { position: record.position.max(position), ..record });
    }

    /// Resets the start time of the pass to now if it lies in the future, and returns true in that case. Such
    /// a pass would never be late, and would get its whole duration again at each restart.
    pub(crate) fn correct_begin(&self, unix_ms: u64) -> bool {
        let record = self.record.get();
        let is_wrong = is_in_future(record.began_unix_ms, unix_ms);
        if is_wrong {
            let completed_unix_ms = record.completed_unix_ms.map(|completed| completed.min(unix_ms));
            self.record.set(ScrubJson { began_unix_ms: unix_ms, completed_unix_ms, ..record });
        }
        is_wrong
    }

    /// Records that a pass has finished, and begins the next pass.
    pub(crate) fn complete(&self, unix_ms: u64) {
        // The chunks that still wait for their repair belong to the pass that has found them.
        let found = self.repaired.get() + self.damage.borrow().watched.len() as u64;
        self.earlier_repairs.set(self.repaired_before_pass.replace(found).min(self.repaired.get()));
        self.record.set(ScrubJson {
            position: 0,
            began_unix_ms: unix_ms,
            completed_unix_ms: Some(unix_ms),
            is_requested: false,
            is_paused: false,
            ..self.record.get()
        });
    }

    pub(crate) fn state(&self, options: &ScrubOptions) -> ScrubState {
        match self.record.get() {
            ScrubJson { is_paused: true, .. } => ScrubState::Paused,
            ScrubJson { is_requested: true, .. } => ScrubState::Requested,
            _ if options.every.is_some() => ScrubState::Scheduled,
            _ => ScrubState::Off,
        }
    }

    /// Returns the schedule for the rest of the pass, from the current position.
    pub(crate) fn schedule(&self, options: &ScrubOptions, now: Instant, unix_ms: u64) -> Schedule {
        let ScrubJson { began_unix_ms, is_requested, .. } = self.record.get();
        let every = if is_requested { Duration::ZERO } else { options.every.unwrap_or_default() };
        // Saturating, because the wall clock may have been set back since the pass began.
        let elapsed = Duration::from_millis(unix_ms.saturating_sub(began_unix_ms));
        Schedule { from: part_of(self.done()), since: now, left: every.saturating_sub(elapsed) }
    }

    /// Returns how far this pass is behind the schedule of a pass that takes `every`.
    pub(crate) fn late_by(&self, every: Duration, unix_ms: u64) -> Duration {
        let ScrubJson { began_unix_ms, .. } = self.record.get();
        Duration::from_millis(unix_ms.saturating_sub(began_unix_ms))
            .saturating_sub(every.mul_f64(part_of(self.done())))
    }

    /// Records that the disk has had errors today. Returns true for the first errors of the day. Days are
    /// counted instead of errors, because a damaged block causes an error at each read, and counters restart
    /// with the process.
    pub(crate) fn note_errors(&self, unix_ms: u64) -> bool {
        let before = self.record.get();
        let error_days = error_days(&before, unix_ms) | 1;
        let record = ScrubJson { last_error_day: unix_ms / DAY_MS, error_days, ..before };
        self.record.replace(record) != record
    }

    pub(crate) fn progress(&self, options: &ScrubOptions, unix_ms: u64) -> ScrubProgress {
        let ScrubJson { began_unix_ms, completed_unix_ms, .. } = self.record.get();
        let damage = self.damage.borrow();
        ScrubProgress {
            state: self.state(options),
            verified_ppm: (part_of(self.done()) * 1e6) as u64,
            began_unix_ms,
            completed_unix_ms,
            damaged_chunks: (damage.unassigned.len() + damage.watched.len()) as u64,
            repaired_chunks: self.repaired.get(),
            earlier_repairs: Some(self.earlier_repairs.get()).filter(|repairs| *repairs > 0),
            error_days: error_days(&self.record.get(), unix_ms).count_ones().into(),
        }
    }

    /// Records that chunks of the objects from `first` to `last` are damaged, as found at `position`. Returns
    /// true if the caller has to start the task that handles the damage.
    pub(crate) fn note_damage(&self, first: ObjectId, last: ObjectId, position: u64) -> bool {
        let mut damage = self.damage.borrow_mut();
        let known = damage.unassigned.entry(first).or_insert((last, position));
        *known = (last.max(known.0), position.min(known.1));
        !std::mem::replace(&mut damage.is_attended, true)
    }

    /// Whether more damage can be recorded.
    pub(crate) fn has_room(&self) -> bool {
        self.damage.borrow().unassigned.len() < UNASSIGNED_MAX
    }

    /// Returns the ranges of object ids that have damaged chunks whose owners are not known yet, in order.
    pub(crate) fn unassigned(&self) -> Vec<(ObjectId, ObjectId)> {
        self.damage.borrow().unassigned.iter().map(|(first, (last, _))| (*first, *last)).collect()
    }

    /// Removes `ranges` from the damage whose owners are not known yet, because their owners were found and
    /// their chunks are tracked, or because nothing refers to the chunks. A range that has grown meanwhile is
    /// kept.
    pub(crate) fn set_assigned(&self, ranges: &[(ObjectId, ObjectId)]) {
        let unassigned = &mut self.damage.borrow_mut().unassigned;
        for (first, last) in ranges {
            if unassigned.get(first).is_some_and(|(known, _)| known == last) {
                unassigned.remove(first);
            }
        }
    }

    /// Tracks a damaged chunk until it is repaired, unless `WATCHED_MAX` chunks are already tracked.
    pub(crate) fn watch(&self, chunk: ChunkId, owner: ChunkOwner, block: u32) {
        let watched = &mut self.damage.borrow_mut().watched;
        if watched.len() < WATCHED_MAX {
            watched.insert(chunk, (owner, block));
        }
    }

    /// Records that a tracked damaged chunk is readable again.
    pub(crate) fn note_repaired(&self, chunk: ChunkId) {
        self.unwatch(chunk);
        self.repaired.set(self.repaired.get() + 1);
    }

    /// Stops tracking a damaged chunk that is no longer needed.
    pub(crate) fn unwatch(&self, chunk: ChunkId) {
        self.damage.borrow_mut().watched.remove(&chunk);
    }

    pub(crate) fn watched(&self) -> Vec<(ChunkId, ChunkOwner, u32)> {
        let damage = self.damage.borrow();
        damage.watched.iter().map(|(chunk, (owner, block))| (*chunk, owner.clone(), *block)).collect()
    }

    /// Returns true if there is no damage left to handle. The next damage then needs a new task.
    pub(crate) fn is_clean(&self) -> bool {
        let mut damage = self.damage.borrow_mut();
        damage.is_attended = !(damage.unassigned.is_empty() && damage.watched.is_empty());
        !damage.is_attended
    }
}

/// Returns the scrub position of an object, which is the first 64 bits of its id.
pub(crate) fn position_of(object: ObjectId) -> u64 {
    let (high, _) = object.0.as_u64_pair();
    high
}

/// Returns a bit mask of the recent days with errors, in which bit i means i days ago. Returns 0 if the clock
/// was set back to before the last day with errors.
fn error_days(record: &ScrubJson, unix_ms: u64) -> u32 {
    let days = (unix_ms / DAY_MS).checked_sub(record.last_error_day);
    let days = days.and_then(|days| u32::try_from(days).ok());
    days.and_then(|days| record.error_days.checked_shl(days)).unwrap_or(0) & ((1 << ERROR_DAYS) - 1)
}

/// Converts a value of [`DiskScrub::done`] to a fraction of all object ids, or of the chunk space. Ids are
/// random, so a fraction of the ids is about the same fraction of the chunks.
fn part_of(done: u64) -> f64 {
    done as f64 / END as f64
}

/// The schedule of a pass, which spreads the remaining work evenly over the remaining time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    from: f64,
    since: Instant,
    left: Duration,
}

impl Schedule {
    /// Returns when the scrub may continue once [`DiskScrub::done`] has reached `done`.
    pub(crate) fn due(&self, done: u64) -> Instant {
        let done = (part_of(done) - self.from) / (1.0 - self.from).max(f64::EPSILON);
        self.since.after(self.left.mul_f64(done.clamp(0.0, 1.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_ring::id::BucketId;

    const HOUR_MS: u64 = 3_600_000;
    const OPTIONS: ScrubOptions =
        ScrubOptions { every: Some(Duration::from_secs(10 * 3600)), bytes_per_second_max: 1 };

    fn at(hours: u64) -> Instant {
        Instant(hours * HOUR_MS * 1_000_000)
    }

    /// Hours since the start at which positions are due, given in tenths of the pass.
    fn due(schedule: Schedule, tenths: [u64; 3]) -> [u64; 3] {
        tenths.map(|tenths| {
            let due = schedule.due(END / 10 * tenths).since(at(0));
            (due.as_secs_f64() / 3600.0).round() as u64
        })
    }

    #[test]
    fn a_pass_is_spread_over_its_time_and_the_rest_over_the_rest() {
        let scrub = DiskScrub::new(None, 50 * HOUR_MS);
        assert_eq!(due(scrub.schedule(&OPTIONS, at(0), 50 * HOUR_MS), [0, 5, 10]), [0, 5, 10]);
        scrub.advance(END / 10 * 2);
        // After four hours without power at 2/10: the rest in four hours.
        assert_eq!(due(scrub.schedule(&OPTIONS, at(0), 56 * HOUR_MS), [2, 6, 10]), [0, 2, 4]);
        // It is late, or was requested: at once.
        assert_eq!(due(scrub.schedule(&OPTIONS, at(1), 90 * HOUR_MS), [2, 6, 10]), [1, 1, 1]);
        scrub.change(ScrubChange::Start, 50 * HOUR_MS);
        assert_eq!(scrub.position(), 0);
        assert_eq!(due(scrub.schedule(&OPTIONS, at(1), 50 * HOUR_MS), [0, 6, 10]), [1, 1, 1]);
        // The clock was set back.
        scrub.complete(90 * HOUR_MS);
        assert_eq!(due(scrub.schedule(&OPTIONS, at(0), HOUR_MS), [0, 5, 10]), [0, 5, 10]);
    }

    #[test]
    fn requests_change_the_state_and_are_stored() {
        let off = ScrubOptions { every: None, ..OPTIONS };
        let scrub = DiskScrub::new(None, 7);
        assert_eq!((scrub.state(&OPTIONS), scrub.state(&off)), (ScrubState::Scheduled, ScrubState::Off));
        scrub.change(ScrubChange::Start, 8);
        assert_eq!(scrub.state(&off), ScrubState::Requested);
        scrub.change(ScrubChange::Pause, 9);
        assert_eq!((scrub.state(&off), scrub.changes()), (ScrubState::Paused, 2));
        let stored = scrub.unstored();
        scrub.set_stored(stored.unwrap());
        assert_eq!(scrub.unstored(), None);
        let later = DiskScrub::new(stored, 100);
        assert_eq!(later.unstored(), None);
        later.change(ScrubChange::Resume, 101);
        assert_eq!(later.state(&off), ScrubState::Requested);
        later.complete(102);
        assert_eq!(later.state(&off), ScrubState::Off);
        assert_eq!(later.progress(&off, 102).completed_unix_ms, Some(102));
    }

    #[test]
    fn errors_count_for_thirty_days() {
        let scrub = DiskScrub::new(None, 0);
        let days = |scrub: &DiskScrub, day: u64| scrub.progress(&OPTIONS, day * DAY_MS).error_days;
        assert_eq!(days(&scrub, 100), 0);
        for (day, is_first) in [(100, true), (100, false), (101, true), (110, true)] {
            assert_eq!(scrub.note_errors(day * DAY_MS + 7), is_first, "day {day}");
        }
        // After a restart, and after a pass.
        let scrub = DiskScrub::new(scrub.unstored(), 0);
        scrub.complete(0);
        assert_eq!(
            [110, 129, 130, 131, 139, 140, 100_000].map(|day| days(&scrub, day)),
            [3, 3, 2, 1, 1, 0, 0]
        );
        // The clock was set back.
        assert_eq!(days(&scrub, 109), 0);
        assert!(scrub.note_errors(109 * DAY_MS));
        assert_eq!(days(&scrub, 109), 1);
    }

    #[test]
    fn damage_that_no_partition_knows_of_is_verified_again_after_a_restart() {
        let scrub = DiskScrub::new(None, 0);
        let id = |high: u64| ObjectId::from_bytes((u128::from(high) << 64 | 5).to_be_bytes());
        scrub.note_damage(id(300), id(300), 300);
        scrub.note_damage(id(200), id(250), 200);
        scrub.advance(1000);
        assert_eq!((scrub.position(), scrub.unstored().unwrap().position), (1000, 200));
        scrub.set_assigned(&[(id(200), id(250))]);
        assert_eq!(scrub.unstored().unwrap().position, 300);
        scrub.set_assigned(&scrub.unassigned());
        assert_eq!(scrub.unstored().unwrap().position, 1000);
    }

    #[test]
    fn damage_is_bounded_and_needs_one_task() {
        let scrub = DiskScrub::new(None, 0);
        let id = |number: usize| ObjectId::from_bytes((number as u128).to_be_bytes());
        assert!(scrub.is_clean());
        assert!(scrub.note_damage(id(0), id(0), 0));
        (1..UNASSIGNED_MAX).for_each(|number| assert!(!scrub.note_damage(id(number), id(number), 0)));
        assert!(!scrub.has_room() && !scrub.is_clean());
        let ranges = scrub.unassigned();
        // This one was found to be larger meanwhile.
        scrub.note_damage(id(3), id(5000), 0);
        scrub.set_assigned(&ranges);
        assert_eq!(scrub.unassigned(), [(id(3), id(5000))]);
        scrub.set_assigned(&scrub.unassigned());
        let owner = ChunkOwner { bucket: BucketId::PACKS, key: "key".into(), version: id(0), upload: None };
        let chunk = |number| ChunkId { object: id(number), number: 0 };
        (0..=WATCHED_MAX).for_each(|number| scrub.watch(chunk(number), owner.clone(), 0));
        assert!(scrub.has_room());
        scrub.note_repaired(chunk(7));
        let ScrubProgress { damaged_chunks, repaired_chunks, .. } = scrub.progress(&OPTIONS, 0);
        assert_eq!((damaged_chunks, repaired_chunks), (WATCHED_MAX as u64 - 1, 1));
        (0..WATCHED_MAX).for_each(|number| scrub.unwatch(chunk(number)));
        assert!(scrub.is_clean() && scrub.note_damage(id(1), id(1), 0));
    }

    #[test]
    fn a_repair_is_reported_until_the_next_pass_is_started_or_complete() {
        let scrub = DiskScrub::new(None, 0);
        let earlier = || scrub.progress(&OPTIONS, 0).earlier_repairs;
        let object = ObjectId::from_bytes([1; 16]);
        let chunk = ChunkId { object, number: 0 };
        let owner = ChunkOwner { bucket: BucketId::PACKS, key: "key".into(), version: object, upload: None };
        scrub.watch(chunk, owner, 0);
        scrub.complete(1);
        scrub.note_repaired(chunk);
        assert_eq!(earlier(), None);
        scrub.complete(2);
        assert_eq!(earlier(), Some(1));
        scrub.note_repaired(chunk);
        scrub.change(ScrubChange::Start, 3);
        assert_eq!(earlier(), Some(2));
    }
}
