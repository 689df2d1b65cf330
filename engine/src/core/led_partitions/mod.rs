//! The in-memory state of the partitions that a core leads. The next leader of a partition builds its own
//! state from the partition's rows.

pub(crate) mod event_queue;
pub(crate) mod garbage_queue;
pub(crate) mod latches;
pub(crate) mod lock_clocks;
pub(crate) mod recent_rate;
pub(crate) mod repair_queue;
pub(crate) mod unavailable_parts;
pub(crate) mod unpacked_bodies;
pub(crate) mod write_barriers;

use crate::limits::Limits;
use crate::map::DiskIndex;
use crate::records::manifest::ChunkOwner;
use crate::stats::counters::CoreCounters;
use crate::stats::slow_commits::SlowCommits;
use crate::times;
use buckets_env::{Instant, NotifyAll};
use buckets_ring::id::GroupId;
use bytes::Bytes;
use event_queue::EventQueue;
use garbage_queue::GarbageQueue;
use latches::Latches;
use lock_clocks::LockClocks;
use recent_rate::RecentRate;
use repair_queue::RepairQueue;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use unpacked_bodies::UnpackedBodies;
use write_barriers::WriteBarriers;

/// Maximum number of damaged records that are remembered. When the limit is reached, all of them are
/// forgotten.
const DAMAGED_RECORDS_MAX: usize = 1000;
/// Maximum number of damaged records that are reported.
const DAMAGED_REPORTED_MAX: usize = 10;
/// Maximum number of versions that wait to have their small parts joined early.
const EARLY_JOINS_MAX: usize = 256;

/// The state of the partitions that a core leads.
pub(crate) struct LedPartitions {
    pub(crate) latches: Latches,
    pub(crate) write_barriers: WriteBarriers,
    pub(crate) garbage: GarbageQueue,
    pub(crate) repairs: RepairQueue,
    pub(crate) events: EventQueue,
    pub(crate) unpacked_bodies: UnpackedBodies,
    pub(crate) early_joins: EarlyJoins,
    /// The rows of renames in progress, and when this core learned of each.
    pub(crate) begun_renames: RefCell<BTreeMap<(GroupId, Bytes), Instant>>,
    pub(crate) lock_clocks: LockClocks,
    /// Records slow commits, including those of the root group.
    pub(crate) slow_commits: SlowCommits,
    pub(crate) progress: Progress,
    pub(crate) damaged_records: DamagedRecords,
    pub(crate) damaged_rows: RefCell<BTreeMap<GroupId, DamagedRows>>,
}

/// A FIFO queue of versions that have enough small parts for these parts to be joined before the next regular
/// round.
#[derive(Default)]
pub(crate) struct EarlyJoins {
    waiting: RefCell<VecDeque<(GroupId, ChunkOwner)>>,
    added: NotifyAll,
}

impl EarlyJoins {
    /// Adds a version, unless it is already queued or the queue is full. The next regular round finds the
    /// version in any case.
    pub(crate) fn add(&self, group: GroupId, owner: ChunkOwner) {
        let mut waiting = self.waiting.borrow_mut();
        if waiting.len() < EARLY_JOINS_MAX && waiting.iter().all(|(_, other)| other.version != owner.version)
        {
            waiting.push_back((group, owner));
        }
        drop(waiting);
        self.added.notify();
    }

    pub(crate) fn take(&self) -> Option<(GroupId, ChunkOwner)> {
        self.waiting.borrow_mut().pop_front()
    }

    /// Waits until at least one version is queued.
    pub(crate) async fn wait(&self) {
        self.added.until(|| (!self.waiting.borrow().is_empty()).then_some(())).await;
    }
}

/// Rows that background work keeps because it cannot decode them. Each row's key maps to a description of
/// what the row is about, and to the hash of the row's value.
pub(crate) type DamagedRows = BTreeMap<Bytes, (&'static str, u64)>;

/// The rows of damaged records that scans have encountered, each with its partition and the time when it was
/// last seen.
#[derive(Default)]
pub(crate) struct DamagedRecords(RefCell<BTreeMap<Bytes, (GroupId, Instant)>>);

impl DamagedRecords {
    /// Records that a scan has encountered a damaged record in this row. Returns true if the row was not
    /// known yet.
    pub(crate) fn note(&self, group: GroupId, row: &[u8], now: Instant) -> bool {
        let mut met = self.0.borrow_mut();
        if met.len() >= DAMAGED_RECORDS_MAX {
            met.clear();
        }
        met.insert(Bytes::copy_from_slice(row), (group, now)).is_none()
    }

    /// Forgets all damaged records. Called when one of them was deleted: scans will find the remaining ones
    /// again.
    pub(crate) fn forget(&self) {
        self.0.borrow_mut().clear();
    }

    /// Returns the rows of up to `DAMAGED_REPORTED_MAX` recently seen damaged records in these partitions,
    /// for operators.
    pub(crate) fn reported(&self, groups: &[GroupId], now: Instant) -> Vec<Bytes> {
        let met = self.0.borrow();
        let is_recent = |(_, (group, at)): &(&Bytes, &(GroupId, Instant))| {
            groups.contains(group) && now.since(*at) < times::DAMAGE_REPORTED_FOR
        };
        met.iter().filter(is_recent).map(|(row, _)| row.clone()).take(DAMAGED_REPORTED_MAX).collect()
    }
}

/// See [`crate::map::PlaceMove::name`].
type MoveNames = BTreeSet<(u16, u8, u32)>;

/// The progress of background work, for operators.
#[derive(Default)]
pub(crate) struct Progress {
    /// The recent growth rate of the counter `bytes_repaired`.
    pub(crate) repair_rate: RecentRate,
    /// For each disk of this core whose chunk table was damaged: the number of its places that may be missing
    /// chunks for which no repair is queued yet.
    pub(crate) unlisted: RefCell<BTreeMap<DiskIndex, u64>>,
    /// For each disk of this core: the incoming moves whose repairs have all been queued.
    pub(crate) listed_moves: RefCell<BTreeMap<DiskIndex, MoveNames>>,
    /// For each disk of this core: the number of incoming moves that only wait for earlier uploads.
    pub(crate) moves_awaiting_uploads: RefCell<BTreeMap<DiskIndex, u64>>,
    /// For each partition whose erasure code has changed: the number of bytes that have not been examined
    /// yet.
    pub(crate) recoding: RefCell<BTreeMap<GroupId, u64>>,
    /// The partitions in which a change of the erasure code only waits for clients.
    pub(crate) recode_waits: RefCell<BTreeMap<GroupId, RecodeWait>>,
    /// The recent growth rate of the counter `bytes_recoded`.
    pub(crate) recode_rate: RecentRate,
    /// The number of objects that were due to be examined by lifecycle rules at the last count.
    pub(crate) objects_due: Cell<u64>,
    /// The recent rate at which lifecycle rules have removed objects, versions and uploads.
    pub(crate) expiration_rate: RecentRate,
}

/// What a partition waits for after its parts were rewritten with a new erasure code.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecodeWait {
    /// Uploads may have begun with the former code.
    Uploads,
    /// Downloads may still read the former chunks.
    Readers,
}

impl LedPartitions {
    pub(super) fn new(
        limits: &Limits,
        events_waiting_max: usize,
        unpacked_bytes_max: usize,
    ) -> LedPartitions {
        LedPartitions {
            latches: Latches::default(),
            write_barriers: WriteBarriers::default(),
            garbage: GarbageQueue::default(),
            repairs: RepairQueue::new(limits.queued_repairs_max),
            events: EventQueue::new(events_waiting_max),
            unpacked_bodies: UnpackedBodies::new(unpacked_bytes_max),
            early_joins: EarlyJoins::default(),
            begun_renames: RefCell::default(),
            lock_clocks: LockClocks::default(),
            slow_commits: SlowCommits::default(),
            progress: Progress::default(),
            damaged_records: DamagedRecords::default(),
            damaged_rows: RefCell::default(),
        }
    }

    /// Sets the gauges of background work.
    pub(super) fn measure(&self, counters: &mut CoreCounters) {
        counters.parts_to_repair = self.repairs.len() as u64;
        counters.parts_to_move = self.repairs.moves() as u64;
        counters.parts_unrepairable = self.repairs.lost() as u64;
        counters.repairs_uncounted = self.repairs.is_incomplete().into();
        counters.bytes_to_repair = self.repairs.bytes();
        counters.repair_bytes_per_second = self.progress.repair_rate.per_second();
        counters.recode_bytes_per_second = self.progress.recode_rate.per_second();
        counters.bytes_to_recode = self.progress.recoding.borrow().values().sum();
        let waits = self.progress.recode_waits.borrow();
        let waiting_for = |wait| waits.values().filter(|other| **other == wait).count() as u64;
        counters.recodes_awaiting_uploads = waiting_for(RecodeWait::Uploads);
        counters.recodes_awaiting_readers = waiting_for(RecodeWait::Readers);
        counters.objects_due = self.progress.objects_due.get();
        counters.expirations_per_second = self.progress.expiration_rate.per_second();
    }
}
