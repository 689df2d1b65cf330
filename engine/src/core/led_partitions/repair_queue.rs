//! The queue of parts to repair.
//!
//! What must hold: the parts that have lost the most chunks come first, and parts that only move to other
//! disks come last. If the queue is full, a new part displaces a less urgent one. So however many parts move,
//! they cannot keep parts with missing chunks out of the queue. Among equally urgent parts, a hard disk may
//! set the [`order`].

mod order;

use super::unavailable_parts::UnavailableParts;
use crate::map::DiskIndex;
use crate::records::manifest::RepairWork;
use crate::times;
use buckets_disk::ChunkId;
use buckets_env::{Instant, Notify, NotifyAll};
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use order::Order;
use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The retry time that marks a part as held until [`RepairQueue::resume_moves`] is called.
const HELD: Instant = Instant(u64::MAX);

/// Maximum number of unreadable objects that a core reports.
pub(crate) const UNREADABLE_REPORTED_MAX: usize = 10;
/// Maximum number of parts for which a core remembers an [`UnreadablePart`].
const UNREADABLE_PARTS_MAX: usize = 256;

/// The findings of the last repair attempt for a part that cannot be repaired.
#[derive(Clone, Default)]
pub(crate) struct UnreadablePart {
    /// Some of the objects that need the lost bytes: the bucket, and a description of the object and the problem.
    pub(crate) objects: Vec<(BucketId, String)>,
    /// The chunks of the part that remain on its former disks.
    pub(crate) strays: Vec<(ChunkId, DiskIndex)>,
    /// The chunks on former disks that are themselves copies with gaps. They contain no data that is missing
    /// on the current disks.
    pub(crate) spare: Vec<(ChunkId, DiskIndex)>,
}

/// A part with bad or missing chunks.
pub(crate) type BadPart = (GroupId, ObjectId);

/// The parts to repair, in the partitions that this core leads.
pub(crate) struct RepairQueue {
    queue: RefCell<Queue>,
    /// Notified when a hard disk has named the parts to repair next.
    named: Notify,
    /// Notified when the repair of a part has begun.
    begun: NotifyAll,
}

#[derive(Default)]
struct Queue {
    parts_max: usize,
    parts: BTreeMap<BadPart, Queued>,
    /// Waiting parts with the time of their next attempt, by the number of chunks that they have lost.
    waiting: BTreeMap<u8, BTreeSet<(Instant, BadPart)>>,
    /// The parts that hard disks have named as the next to repair, in the order in which they were named.
    named: VecDeque<BadPart>,
    /// The partitions whose parts wait until a hard disk names them as the next to repair.
    orders: BTreeMap<GroupId, Order>,
    /// For each partition: the time until which more repair rows are expected, because a new disk is listing
    /// its missing chunks.
    rows_coming: BTreeMap<GroupId, Instant>,
    /// The total number of bytes to write for the queued parts.
    bytes: u64,
    /// For each partition: the number of bytes to write for all its repair rows, including parts that are not
    /// in the queue.
    row_bytes: BTreeMap<GroupId, u64>,
    /// For each partition: the term in which this core, as its leader, has read all its repair rows.
    counted_in: BTreeMap<GroupId, u64>,
    /// The number of queued parts that have lost no chunks and only move.
    moves: usize,
    /// The number of parts with too few chunks left.
    lost: usize,
    /// Whether there may be repair rows that are not in the queue.
    is_incomplete: bool,
    /// The number of parts repaired since the last scan began, minus the number of attempts that postponed a
    /// part.
    progress: i64,
    /// Some of the parts with too few chunks left.
    unreadable: BTreeMap<BadPart, UnreadablePart>,
    /// Findings about the parts that cannot be judged for good, because their repair waits for a disk.
    unavailable: UnavailableParts,
    /// The parts for which [`RepairQueue::retry_unreadable`] was called during their attempt.
    changed_meanwhile: BTreeSet<BadPart>,
    /// For each disk: when it last refused a chunk because it was full.
    full_disks: BTreeMap<DiskIndex, Instant>,
}

#[derive(Clone, Copy)]
struct Queued {
    turn: Turn,
    work: RepairWork,
    /// The number of attempts that found too few chunks since the part was last readable.
    unreadable_attempts: u32,
}

/// The state of a part in the queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// The part waits until this time.
    Waiting(Instant),
    /// A hard disk has named the part as one of the next to repair.
    Named,
    /// The part is being repaired.
    Now,
    /// The part is being repaired, and was added again after that repair began.
    Again,
}

impl RepairQueue {
    pub(crate) fn new(parts_max: usize) -> RepairQueue {
        let queue = RefCell::new(Queue { parts_max, ..Queue::default() });
        RepairQueue { queue, named: Notify::default(), begun: NotifyAll::default() }
    }

    /// Adds parts whose rows are committed.
    pub(crate) fn add(&self, group: GroupId, parts: impl IntoIterator<Item = (ObjectId, RepairWork)>) {
        let queue = &mut *self.queue.borrow_mut();
        for (object, work) in parts {
            let part = (group, object);
            match queue.remove(part) {
                Some(known) => {
                    let work = RepairWork {
                        lost_chunks: known.work.lost_chunks.max(work.lost_chunks),
                        bytes: known.work.bytes.max(work.bytes),
                    };
                    let turn = match known.turn {
                        Turn::Now | Turn::Again => Turn::Again,
                        Turn::Waiting(HELD) if work.lost_chunks > 0 => Turn::Waiting(Instant(0)),
                        waiting @ (Turn::Waiting(_) | Turn::Named) => waiting,
                    };
                    queue.insert(part, Queued { turn, work, ..known });
                }
                None if queue
                    .make_room(work.lost_chunks, !queue.waits_for_order(group, work.lost_chunks)) =>
                {
                    queue.insert(
                        part,
                        Queued { turn: Turn::Waiting(Instant(0)), work, unreadable_attempts: 0 },
                    );
                }
                None => {}
            }
        }
    }

    /// Adds a part whose row was found by a scan. A part that is already queued is left unchanged, because
    /// the queue has better information than the row.
    pub(crate) fn add_found(&self, group: GroupId, object: ObjectId, work: RepairWork) {
        if !self.queue.borrow().parts.contains_key(&(group, object)) {
            self.add(group, [(object, work)]);
        }
    }

    /// Returns whether to scan for more repair rows now. Returns false while parts are queued and at least
    /// half of the attempts since the last scan have failed, because further parts would probably fail too.
    pub(crate) fn wants_more(&self, now: Instant) -> bool {
        let queue = self.queue.borrow();
        queue.is_incomplete && queue.next_due(now).is_none() && (queue.progress > 0 || queue.parts.is_empty())
    }

    /// Begins a scan for more rows.
    pub(crate) fn begin_scan(&self) {
        let mut queue = self.queue.borrow_mut();
        (queue.is_incomplete, queue.progress) = (false, 0);
    }

    /// Records that there are repair rows that are not in the queue.
    pub(crate) fn set_incomplete(&self) {
        self.queue.borrow_mut().is_incomplete = true;
    }

    /// Whether there may be more parts than those in the queue.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.queue.borrow().is_incomplete
    }

    /// The number of parts that wait or are being repaired.
    pub(crate) fn len(&self) -> usize {
        self.queue.borrow().parts.len()
    }

    /// Returns the number of queued parts that have lost no chunks and only move.
    pub(crate) fn moves(&self) -> usize {
        self.queue.borrow().moves
    }

    /// The number of parts with too few chunks left.
    pub(crate) fn lost(&self) -> usize {
        self.queue.borrow().lost
    }

    /// Sets the amount of repair work for a part, after the part was examined.
    pub(crate) fn set_work(&self, part: BadPart, work: RepairWork) {
        self.queue.borrow_mut().update(part, |queued| queued.work = work);
    }

    /// Returns the number of bytes to write for all parts, including parts that are not in the queue.
    pub(crate) fn bytes(&self) -> u64 {
        let queue = self.queue.borrow();
        if queue.is_incomplete && !queue.parts.is_empty() {
            queue.row_bytes.values().sum::<u64>().max(queue.bytes)
        } else {
            // The queue's own total is more accurate, because the rows may not yet reflect what examining the
            // parts has found.
            queue.bytes
        }
    }

    /// Begins to count the rows of a partition, when this core becomes its leader.
    pub(crate) fn begin_count(&self, group: GroupId) {
        self.queue.borrow_mut().row_bytes.insert(group, 0);
    }

    /// Finishes counting the rows of a partition: all rows that existed when this core became the leader in
    /// `term` are known.
    pub(crate) fn end_count(&self, group: GroupId, term: u64) {
        self.queue.borrow_mut().counted_in.insert(group, term);
    }

    /// Returns the number of partitions whose repair rows were all counted in the current term. `leader_term`
    /// returns the term in which this core leads a partition.
    pub(crate) fn counted(&self, leader_term: impl Fn(GroupId) -> Option<u64>) -> usize {
        let queue = self.queue.borrow();
        queue.counted_in.iter().filter(|(group, term)| leader_term(**group) == Some(**term)).count()
    }

    /// Adds `added_bytes`, which may be negative, to the bytes to write for a partition, after repair rows
    /// were found, added, changed or removed.
    pub(crate) fn count_rows(&self, group: GroupId, added_bytes: i64) {
        if let Some(bytes) = self.queue.borrow_mut().row_bytes.get_mut(&group) {
            *bytes = bytes.saturating_add_signed(added_bytes);
        }
    }

    /// Discards the byte counts of all partitions that this core does not lead.
    pub(crate) fn retain_counts(&self, is_led: impl Fn(GroupId) -> bool) {
        self.queue.borrow_mut().row_bytes.retain(|group, _| is_led(*group));
    }

    /// Returns up to `UNREADABLE_REPORTED_MAX` objects of these partitions that need a part with too few
    /// chunks left. Each entry is the bucket, and a description of the object and the problem.
    pub(crate) fn unreadable(&self, groups: &[GroupId]) -> Vec<(BucketId, String)> {
        let queue = self.queue.borrow();
        let of_groups = queue.unreadable.iter().filter(|((group, _), _)| groups.contains(group));
        of_groups.flat_map(|(_, part)| part.objects.iter().cloned()).take(UNREADABLE_REPORTED_MAX).collect()
    }

    pub(crate) fn unavailable(&self) -> RefMut<'_, UnavailableParts> {
        RefMut::map(self.queue.borrow_mut(), |queue| &mut queue.unavailable)
    }

    pub(crate) fn note_unreadable(&self, part: BadPart, found: UnreadablePart) {
        self.unavailable().remove(part);
        let unreadable = &mut self.queue.borrow_mut().unreadable;
        if unreadable.len() < UNREADABLE_PARTS_MAX || unreadable.contains_key(&part) {
            unreadable.insert(part, found);
        }
    }

    /// Returns the findings that were last passed to [`RepairQueue::note_unreadable`] for a part.
    pub(crate) fn unreadable_part(&self, part: BadPart) -> Option<UnreadablePart> {
        self.queue.borrow().unreadable.get(&part).cloned()
    }

    /// Makes the unreadable parts among `objects` due immediately. Called when the objects were deleted or
    /// have a new disk.
    pub(crate) fn retry_unreadable(&self, group: GroupId, objects: impl IntoIterator<Item = ObjectId>) {
        let queue = &mut *self.queue.borrow_mut();
        if queue.lost == 0 {
            return;
        }
        for part in objects.into_iter().map(|object| (group, object)) {
            match queue.parts.get(&part) {
                Some(Queued { turn: Turn::Waiting(_), unreadable_attempts: 1.., .. }) => {
                    queue.update(part, |queued| queued.turn = Turn::Waiting(Instant(0)));
                }
                Some(Queued { turn: Turn::Now | Turn::Again, unreadable_attempts: 1.., .. }) => {
                    queue.changed_meanwhile.insert(part);
                }
                _ => {}
            }
        }
    }

    /// Records that enough chunks of a part could be read.
    pub(crate) fn note_readable(&self, part: BadPart) {
        let queue = &mut *self.queue.borrow_mut();
        queue.unreadable.remove(&part);
        queue.unavailable.remove(part);
        queue.update(part, |queued| queued.unreadable_attempts = 0);
    }

    /// Records that a disk has refused a chunk because it is full.
    pub(crate) fn note_full(&self, disk: DiskIndex, now: Instant) {
        self.queue.borrow_mut().full_disks.insert(disk, now);
    }

    /// Records that a full disk has refused a chunk of a new part, unless the disk is already marked as full
    /// for new parts. If there are too few other disks, every new part still tries the full disk. Recording
    /// each of those refusals would keep the mark fresh, and repairs would skip the disk indefinitely.
    pub(crate) fn note_full_for_writes(&self, disk: DiskIndex, now: Instant) {
        if !self.is_full_for_writes(disk, now) {
            self.note_full(disk, now);
        }
    }

    /// Returns whether repairs skip this disk because it was recently full.
    pub(crate) fn is_full(&self, disk: DiskIndex, now: Instant) -> bool {
        self.was_full(disk, times::FULL_FOR, now)
    }

    /// Returns whether new parts skip this disk because it was recently full.
    pub(crate) fn is_full_for_writes(&self, disk: DiskIndex, now: Instant) -> bool {
        self.was_full(disk, times::FULL_FOR_WRITES, now)
    }

    fn was_full(&self, disk: DiskIndex, within: Duration, now: Instant) -> bool {
        self.queue.borrow().full_disks.get(&disk).is_some_and(|at| now.since(*at) < within)
    }

    /// Returns the partition of the most urgent part that is due, if that part has no known lost chunks and
    /// only moves.
    pub(crate) fn next_move(&self, now: Instant) -> Option<GroupId> {
        let queue = self.queue.borrow();
        let part = queue.next_due(now)?;
        (queue.parts.get(&part)?.work.lost_chunks == 0).then_some(part.0)
    }

    /// Begins the repair of the most urgent part that is due, and returns that part. The caller must call
    /// [`RepairQueue::end`] afterwards.
    pub(crate) fn begin(&self, now: Instant) -> Option<BadPart> {
        let queue = &mut *self.queue.borrow_mut();
        queue.end_old_orders(now);
        let part = queue.next_due(now)?;
        queue.update(part, |queued| queued.turn = Turn::Now);
        self.begun.notify();
        Some(part)
    }

    /// Returns whether a part that has lost more than `lost_chunks` chunks waits for its first attempt.
    /// Postponed parts do not count, because they may fail again.
    pub(crate) fn has_more_urgent(&self, lost_chunks: u8) -> bool {
        let queue = self.queue.borrow();
        let mut first = queue.waiting.range(lost_chunks + 1..).filter_map(|(_, parts)| parts.first());
        first.any(|(at, _)| *at == Instant(0))
    }

    /// Finishes an attempt. If `next` is `None`, removes the part unless it was added again meanwhile.
    /// Otherwise schedules a retry at `next`.
    pub(crate) fn end(&self, part: BadPart, next: Option<Instant>) {
        if next.is_none() {
            self.note_readable(part);
        }
        let queue = &mut *self.queue.borrow_mut();
        let has_changed = queue.changed_meanwhile.remove(&part);
        let Some(queued) = queue.remove(part) else { return };
        queue.progress += match next {
            None => 1,
            Some(HELD) => 0,
            Some(_) => -1,
        };
        let at = match (next, queued.turn) {
            (None | Some(HELD), Turn::Again) => Instant(0),
            (Some(_), _) if has_changed => Instant(0),
            (Some(at), _) => at,
            (None, _) => return,
        };
        queue.insert(part, Queued { turn: Turn::Waiting(at), ..queued });
    }

    /// Holds a part that only moves, until [`RepairQueue::resume_moves`] is called or the part loses a chunk.
    pub(crate) fn hold(&self, part: BadPart) {
        self.end(part, Some(HELD));
    }

    /// Makes all held parts due again.
    pub(crate) fn resume_moves(&self) {
        let queue = &mut *self.queue.borrow_mut();
        let Some(moves) = queue.waiting.get_mut(&0) else { return };
        let held = moves.split_off(&(HELD, (GroupId(0), ObjectId::from_bytes([0; 16]))));
        for (_, part) in held {
            moves.insert((Instant(0), part));
            if let Some(queued) = queue.parts.get_mut(&part) {
                queued.turn = Turn::Waiting(Instant(0));
            }
        }
    }

    /// Schedules a retry at `next` for a part with too few chunks left. The part counts as lost until enough
    /// chunks can be read or it is removed.
    pub(crate) fn end_unreadable(&self, part: BadPart, next: Instant) {
        self.queue.borrow_mut().update(part, |queued| queued.unreadable_attempts += 1);
        self.end(part, Some(next));
    }

    pub(crate) fn unreadable_attempts(&self, part: BadPart) -> u32 {
        self.queue.borrow().parts.get(&part).map_or(0, |queued| queued.unreadable_attempts)
    }
}

impl Queue {
    fn next_due(&self, now: Instant) -> Option<BadPart> {
        let named = self.named.front().and_then(|part| Some((*part, self.parts.get(part)?.work.lost_chunks)));
        for (lost_chunks, parts) in self.waiting.iter().rev() {
            if named.is_some_and(|(_, of_named)| of_named >= *lost_chunks) {
                break;
            }
            if let Some((_, part)) =
                self.first_without_order(*lost_chunks, parts).filter(|(at, _)| *at <= now)
            {
                return Some(part);
            }
            if parts.first().is_some_and(|(at, _)| *at <= now) {
                // The due parts of this urgency wait for a hard disk to set their order, and less urgent
                // parts must not overtake them.
                return self
                    .named
                    .iter()
                    .copied()
                    .find(|(group, _)| self.waits_for_order(*group, *lost_chunks));
            }
        }
        named.map(|(part, _)| part)
    }

    /// Makes room for one more part, which has lost `lost_chunks` chunks, and returns whether there is room.
    /// If the queue is full, a less urgent part is evicted, or a part whose repair has failed, so that it
    /// does not block other parts. A part with lost chunks is never evicted for a part that only moves. If
    /// the new part `may_begin`, an equally urgent part that waits for a hard disk to set its order can be
    /// evicted too.
    fn make_room(&mut self, lost_chunks: u8, may_begin: bool) -> bool {
        if self.parts.len() < self.parts_max {
            return true;
        }
        self.is_incomplete = true;
        let mut last = self.waiting.iter().filter_map(|(lost, parts)| Some((*lost, *parts.last()?)));
        let replaced = last.find(|(lost, (at, _))| {
            *lost < lost_chunks || *at > Instant(0) && (lost_chunks > 0 || *lost == 0)
        });
        let replaced = replaced.map(|(_, (_, part))| part);
        let replaced = replaced.or_else(|| may_begin.then(|| self.one_waiting_for_order(lost_chunks))?);
        if let Some(part) = replaced {
            self.remove(part);
            self.unreadable.remove(&part);
            self.unavailable.remove(part);
        }
        replaced.is_some()
    }

    /// Adds a part that is not in the queue.
    fn insert(&mut self, part: BadPart, queued: Queued) {
        if let Turn::Waiting(at) = queued.turn {
            self.waiting.entry(queued.work.lost_chunks).or_default().insert((at, part));
        } else if queued.turn == Turn::Named {
            self.named.push_back(part);
        }
        self.bytes += queued.work.bytes;
        self.moves += usize::from(queued.work.lost_chunks == 0);
        self.lost += usize::from(queued.unreadable_attempts > 0);
        self.parts.insert(part, queued);
    }

    /// Changes a part, if it is in the queue.
    fn update(&mut self, part: BadPart, change: impl FnOnce(&mut Queued)) {
        if let Some(mut queued) = self.remove(part) {
            change(&mut queued);
            self.insert(part, queued);
        }
    }

    fn remove(&mut self, part: BadPart) -> Option<Queued> {
        let queued = self.parts.remove(&part)?;
        if let Turn::Waiting(at) = queued.turn
            && let Some(parts) = self.waiting.get_mut(&queued.work.lost_chunks)
        {
            parts.remove(&(at, part));
        } else if queued.turn == Turn::Named {
            self.named.retain(|named| *named != part);
        }
        self.bytes -= queued.work.bytes;
        self.moves -= usize::from(queued.work.lost_chunks == 0);
        self.lost -= usize::from(queued.unreadable_attempts > 0);
        Some(queued)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(3);

    fn object(number: usize) -> ObjectId {
        ObjectId::from_bytes((number as u128).to_be_bytes())
    }

    const QUEUED_PARTS_MAX: usize = 256;

    fn work(lost_chunks: u8, bytes: u64) -> RepairWork {
        RepairWork { lost_chunks, bytes }
    }

    #[test]
    fn a_part_added_during_its_repair_is_repaired_again() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let part = (GROUP, object(7));
        let now = Instant(50);
        queue.add(GROUP, [(part.1, work(1, 0))]);
        assert_eq!(queue.begin(now), Some(part));
        assert_eq!(queue.begin(now), None);
        queue.add(GROUP, [(part.1, work(1, 0))]);
        assert_eq!((queue.begin(now), queue.len()), (None, 1));
        queue.end(part, None);
        assert_eq!(queue.begin(now), Some(part));
        queue.end(part, None);
        assert_eq!((queue.begin(now), queue.len()), (None, 0));
    }

    #[test]
    fn adding_a_waiting_part_again_does_not_make_it_due_earlier() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let [first, second] = [1, 2].map(object);
        queue.add(GROUP, [(first, work(1, 0))]);
        assert_eq!(queue.begin(Instant(1)), Some((GROUP, first)));
        queue.end((GROUP, first), Some(Instant(90)));
        queue.add(GROUP, [(first, work(1, 0)), (second, work(1, 0))]);
        assert_eq!(queue.begin(Instant(10)), Some((GROUP, second)));
        queue.end((GROUP, second), None);
        assert_eq!(queue.begin(Instant(89)), None);
        assert_eq!(queue.begin(Instant(90)), Some((GROUP, first)));
    }

    #[test]
    fn the_most_endangered_parts_come_first_and_moves_last() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let now = Instant(50);
        let lost = [0, 2, 1, 0, 3, 1];
        queue.add(GROUP, (0..).zip(lost).map(|(number, lost)| (object(number), work(lost, 10))));
        // What could not be repaired does not keep the others waiting, but comes before them when it is due again.
        assert_eq!(queue.begin(now), Some((GROUP, object(4))));
        queue.end((GROUP, object(4)), Some(Instant(60)));
        assert_eq!(queue.begin(now), Some((GROUP, object(1))));
        // It is more damaged than was known.
        queue.add(GROUP, [(object(5), work(2, 20))]);
        assert_eq!(queue.next_move(now), None);
        let rest: Vec<BadPart> = std::iter::from_fn(|| queue.begin(Instant(60))).collect();
        assert_eq!(rest, [4, 5, 2, 0, 3].map(|number| (GROUP, object(number))));
        assert_eq!((queue.moves(), queue.bytes()), (2, 70));
    }

    #[test]
    fn a_part_that_lacks_chunks_takes_the_place_of_one_that_only_moves() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let now = Instant(50);
        queue.add(GROUP, (0..QUEUED_PARTS_MAX).map(|number| (object(number), work(0, 10))));
        assert!(!queue.is_incomplete());
        let [moved, damaged, endangered] = [0, 1, 2].map(|more| object(QUEUED_PARTS_MAX + more));
        queue.add(GROUP, [(moved, work(0, 10)), (damaged, work(1, 30)), (endangered, work(2, 30))]);
        assert!(queue.is_incomplete());
        assert_eq!((queue.len(), queue.moves()), (QUEUED_PARTS_MAX, QUEUED_PARTS_MAX - 2));
        assert_eq!(queue.bytes(), QUEUED_PARTS_MAX as u64 * 10 + 40);
        assert_eq!(queue.begin(now), Some((GROUP, endangered)));
        assert_eq!(queue.begin(now), Some((GROUP, damaged)));
        // No move takes their places, even if they have to wait.
        queue.end((GROUP, damaged), Some(Instant(90)));
        queue.add(GROUP, [(moved, work(0, 10))]);
        assert_eq!((queue.len(), queue.moves()), (QUEUED_PARTS_MAX, QUEUED_PARTS_MAX - 2));
    }

    #[test]
    fn the_bytes_of_parts_that_are_not_in_the_queue_count() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        queue.begin_count(GROUP);
        let parts = QUEUED_PARTS_MAX + 50;
        queue.count_rows(GROUP, parts as i64 * 10);
        queue.count_rows(GroupId(4), 70);
        queue.add(GROUP, (0..parts).map(|number| (object(number), work(1, 10))));
        assert_eq!(queue.bytes(), parts as u64 * 10);
        queue.count_rows(GROUP, -300);
        assert_eq!(queue.bytes(), parts as u64 * 10 - 300);
        queue.retain_counts(|group| group != GROUP);
        assert_eq!(queue.bytes(), QUEUED_PARTS_MAX as u64 * 10);
    }

    #[test]
    fn parts_that_cannot_be_repaired_are_replaced_by_others() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let now = Instant(50);
        queue.add(GROUP, (0..QUEUED_PARTS_MAX).map(|number| (object(number), work(1, 10))));
        assert!(!queue.wants_more(now));
        // None has been attempted yet.
        queue.add(GROUP, [(object(QUEUED_PARTS_MAX), work(1, 10))]);
        assert_eq!(queue.begin(now), Some((GROUP, object(0))));
        queue.end((GROUP, object(0)), Some(Instant(90)));
        queue.add(GROUP, [(object(QUEUED_PARTS_MAX + 1), work(1, 70))]);
        assert_eq!((queue.len(), queue.bytes()), (QUEUED_PARTS_MAX, QUEUED_PARTS_MAX as u64 * 10 + 60));
        while let Some(part) = queue.begin(now) {
            assert!(![object(0), object(QUEUED_PARTS_MAX)].contains(&part.1));
            // One has to wait, and does not keep the others from being found.
            queue.end(part, (part.1 == object(1)).then_some(Instant(90)));
        }
        assert!(queue.wants_more(now));
        queue.begin_scan();
        queue.set_incomplete();
        // That scan found only parts that have to wait.
        assert!(!queue.wants_more(now));
    }

    #[test]
    fn a_lost_part_is_reported_until_it_can_be_read() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let part = (GROUP, object(7));
        let bucket = BucketId::from_bytes([1; 16]);
        let found =
            UnreadablePart { objects: vec![(bucket, "1 of 2".to_owned())], ..UnreadablePart::default() };
        let reported = || (queue.lost(), queue.unreadable(&[GROUP]).len());
        queue.add(GROUP, [(part.1, work(3, 10))]);
        assert_eq!((queue.begin(Instant(50)), reported()), (Some(part), (0, 0)));
        queue.note_unreadable(part, found.clone());
        queue.end_unreadable(part, Instant(60));
        // The next attempts find out nothing.
        for at in [60, 70] {
            assert_eq!((queue.begin(Instant(at)), reported()), (Some(part), (1, 1)));
            queue.end(part, Some(Instant(at + 10)));
            assert_eq!(reported(), (1, 1));
        }
        assert_eq!(queue.begin(Instant(80)), Some(part));
        queue.note_readable(part);
        assert_eq!((queue.len(), reported()), (1, (0, 0)));
        // It was deleted.
        queue.note_unreadable(part, found.clone());
        queue.end_unreadable(part, Instant(90));
        assert_eq!((queue.begin(Instant(90)), reported()), (Some(part), (1, 1)));
        queue.end(part, None);
        assert_eq!((queue.len(), reported()), (0, (0, 0)));
    }

    #[test]
    fn repairs_try_a_full_disk_although_it_refuses_each_write() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let disk = 3;
        let at = |seconds| Instant(0).after(Duration::from_secs(seconds));
        (0..40).for_each(|second| queue.note_full_for_writes(disk, at(second)));
        assert_eq!([20, 40].map(|second| queue.is_full(disk, at(second))), [true, false]);
        assert_eq!([40, 600].map(|second| queue.is_full_for_writes(disk, at(second))), [true, false]);
    }

    #[test]
    fn a_held_part_is_tried_again_if_it_lacks_something_or_when_moves_go_on() {
        let queue = RepairQueue::new(QUEUED_PARTS_MAX);
        let now = Instant(u64::MAX - 1);
        let [first, second] = [1, 2].map(object);
        queue.add(GROUP, [first, second].map(|part| (part, work(0, 10))));
        while let Some(part) = queue.begin(now) {
            queue.hold(part);
        }
        // A scan finds their rows.
        [first, second].into_iter().for_each(|part| queue.add_found(GROUP, part, work(1, 10)));
        assert_eq!(queue.begin(now), None);
        queue.add(GROUP, [(second, work(1, 20))]);
        assert_eq!(queue.begin(now), Some((GROUP, second)));
        assert_eq!(queue.begin(now), None);
        // Damaged while it was looked at.
        queue.add(GROUP, [(second, work(1, 20))]);
        queue.set_work((GROUP, second), work(0, 20));
        queue.hold((GROUP, second));
        assert_eq!(queue.begin(now), Some((GROUP, second)));
        queue.end((GROUP, second), None);
        queue.resume_moves();
        assert_eq!((queue.begin(now), queue.begin(now)), (Some((GROUP, first)), None));
        queue.end((GROUP, first), None);
        assert_eq!((queue.len(), queue.bytes()), (0, 0));
    }
}
