//! A Raft proposal under construction, and the follow-up work to do once it is committed.

use super::events::{Notification, encode as encode_event};
use super::lock_clock;
use super::scan::read_row;
use crate::api::{
    BucketSettings, Event, EventDetails, Expiration, ObjectError, OrderKind, Requester, SiteChange,
    queue_of_site, queue_to_compare,
};
use crate::core::Core;
use crate::core::invariants::{Violation, expect_stored, require};
use crate::core::led_partitions::event_queue::EventWork;
use crate::net::message::Refusal;
use crate::records::manifest::{
    Body, BodyPart, ChunkOwner, GarbageRecord, Manifest, PackedAt, Part, Placement, RepairRecord, RepairWork,
    encode_number,
};
use crate::records::rows::{self, RowKind};
use crate::stats::counters::count;
use buckets_index::WriteBatch;
use buckets_meta::{SUMS, SumChange, parse_sums};
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The maximum number of bytes that one byte of text takes after JSON escaping.
const ESCAPED_BYTES_MAX: usize = "\\u0000".len();

/// The approximate size of a row in the queue for another site, excluding its value, in bytes.
const SITE_ROW_BYTES: usize = 48;

/// The number of an upload's parts that share a garbage row. Rows are freed concurrently, and the parts of one
/// row one after the other, so a large upload gets several rows.
const UPLOAD_PARTS_PER_GARBAGE_ROW: usize = 32;

/// Returns the approximate overhead of the rows of a small body, in bytes. It applies in a memtable, and in
/// the proposal that moves the body to a pack.
pub(super) fn row_bytes(key: &str) -> usize {
    2 * key.len() + 320
}

#[derive(Default)]
pub(super) struct Proposal {
    pub(super) batch: WriteBatch,
    /// The client that requested the change, which is reported in the events.
    requester: Option<Box<Requester>>,
    /// The change that this proposal makes to the usage of a bucket.
    usage: Option<(BucketId, UsageChange)>,
    /// The amounts that this proposal adds to `Sums` rows, keyed by row.
    sums: BTreeMap<Bytes, [i64; 2]>,
    /// The events of buckets that have notifications. Their numbers are assigned in `commit`.
    events: Vec<Event>,
    /// What lifecycle rules delete in this batch, if the front end has asked for reports of that.
    pub(super) expirations: Vec<Expiration>,
    /// The changes to queue for other sites. Each entry is the site number, whether the change names a whole
    /// bucket instead of a key, and the value of the queue row.
    for_sites: Vec<(u8, bool, Bytes)>,
    /// An upper bound on the size of the keys and principals in the events, plus the rows for other sites, in
    /// bytes. The rest of a removal event is short.
    event_bytes: usize,
    /// Whether the events are added even if the event queue is full. Set when an earlier change has already
    /// checked that there is room.
    pub(super) adds_all_events: bool,
    /// The bodies that packs no longer need to keep, keyed by pack id. The value is the id of one of these
    /// bodies, and their total size.
    released: BTreeMap<ObjectId, (ObjectId, u64)>,
    /// The garbage rows in the batch.
    garbage: Vec<ObjectId>,
    /// The ids of the parts with chunks that the garbage rows of this batch free.
    freed_parts: Vec<ObjectId>,
    /// New parts in the batch, and the records that refer to them.
    new_parts: Vec<(Part, ChunkOwner)>,
    /// Size of the inline bodies in the batch, with their [`row_bytes`].
    pub(super) inline_bytes: usize,
    /// Whether this proposal removes a damaged record.
    pub(super) removes_damage: bool,
}

/// The signed amounts that a proposal adds to a bucket's [`Usage`].
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct UsageChange {
    pub(super) objects: i64,
    pub(super) noncurrent_versions: i64,
    pub(super) bytes: i64,
    pub(super) upload_bytes: i64,
}

impl Proposal {
    /// Creates an empty proposal on behalf of `requester`.
    pub(super) fn requested_by(requester: Option<Box<Requester>>) -> Proposal {
        Proposal { requester, ..Proposal::default() }
    }

    /// Whether the request is known to come from a client, as opposed to replication from another deployment.
    pub(super) fn is_of_client(&self) -> bool {
        self.requester.as_ref().is_some_and(|requester| !requester.is_replication)
    }

    /// Returns the pending change of the bucket's usage. A proposal may change the usage of only one bucket.
    pub(super) fn usage(&mut self, bucket: BucketId) -> &mut UsageChange {
        let (of, usage) = self.usage.get_or_insert_with(|| (bucket, UsageChange::default()));
        assert!(*of == bucket, "all rows of a batch are of one bucket");
        usage
    }

    /// Adds `added` to the two counters of a `Sums` row.
    pub(super) fn add_sums(&mut self, row: Bytes, added: [i64; 2]) {
        self.sums.entry(row).or_default().iter_mut().zip(added).for_each(|(sum, added)| *sum += added);
    }

    /// Subtracts `bytes` from the total of borrowed bytes, because a borrowed part of a record in the batch
    /// gets shorter.
    pub(super) fn shorten_borrowed(&mut self, bytes: u64) {
        self.add_sums(rows::shared_sums(), [-(bytes as i64), 0]);
    }

    /// Updates the total of borrowed bytes for a part that is added (`sign` is 1) or removed (`sign` is -1).
    fn count_borrowed(&mut self, part: &BodyPart, sign: i64) {
        self.add_sums(rows::shared_sums(), [sign * part.borrowed_len() as i64, 0]);
    }

    /// Returns the approximate size of the proposal in bytes, including its events.
    pub(super) fn bytes(&self) -> usize {
        self.batch.bytes() + self.event_bytes
    }

    /// Adds an event if the bucket has notifications.
    pub(super) fn add_event(
        &mut self,
        settings: &BucketSettings,
        bucket: BucketId,
        details: impl FnOnce() -> EventDetails,
    ) {
        if let Some(rules) = settings.notification {
            let details = EventDetails { requester: self.requester.as_deref().cloned(), ..details() };
            let principal = details.requester.as_ref().map_or(0, |requester| requester.principal.len());
            self.event_bytes += ESCAPED_BYTES_MAX * (details.key.len() + principal);
            let former = details.former.iter().flat_map(|former| &former.headers);
            self.event_bytes += former.map(|(name, value)| name.len() + value.len()).sum::<usize>();
            let feed = if details.target.is_none() { settings.feed } else { None };
            self.events.push(Event { bucket, details, rules, feed, number: 0 });
        }
    }

    /// Adds a change to the queues of these sites.
    pub(super) fn tell_sites(&mut self, sites: impl Iterator<Item = u8>, what: &SiteChange) {
        // Cannot fail: the fields are strings and numbers.
        let json = serde_json::to_vec(what).unwrap_or_default();
        let record = Notification::encode(Notification::hash(what.bucket, &what.key), &json);
        for site in sites {
            self.event_bytes += record.len() + SITE_ROW_BYTES;
            self.for_sites.push((site, what.key.is_empty(), record.clone()));
        }
    }

    pub(super) fn tells_sites(&self) -> bool {
        !self.for_sites.is_empty()
    }

    /// Marks `parts` as garbage, in a single garbage row that is named after `object`.
    pub(super) fn add_garbage(&mut self, object: ObjectId, parts: &[BodyPart]) {
        if !parts.is_empty() {
            self.put_garbage(object, &GarbageRecord { parts: parts.to_vec(), version: None, kept: None });
        }
    }

    /// Marks the parts of an upload as garbage. Parts with their own chunks share garbage rows, each of which
    /// is named after its first part.
    pub(super) fn add_garbage_of_upload(&mut self, parts: impl Iterator<Item = BodyPart>) {
        let (own, others): (Vec<BodyPart>, Vec<BodyPart>) = parts.partition(|part| part.own().is_some());
        // `abandon_if_unreferenced` looks for a borrowed part in the row with that part's id.
        for parts in own.chunks(UPLOAD_PARTS_PER_GARBAGE_ROW).chain(others.chunks(1)) {
            self.add_garbage(parts[0].id(), parts);
        }
    }

    /// Marks the chunks of a removed version as garbage. For a renamed version, these are the chunks that are
    /// kept under its former key.
    pub(super) fn add_garbage_of(&mut self, version: &Manifest) {
        match (&version.body, version.order().kind(), version.parts()) {
            (Body::Renamed(kept), ..) => {
                let record = GarbageRecord { parts: Vec::new(), version: None, kept: Some((**kept).clone()) };
                self.put_garbage(version.object, &record);
            }
            // The garbage row cannot be named after the version id here, because several keys may have been
            // migrated with the same id. A kept body is treated the same way: it does not record whether it
            // was migrated, and its version may return and need the id for another garbage row.
            (_, OrderKind::Migrated | OrderKind::KeptBody | OrderKind::Unknown, _) => {
                self.add_former_body(version)
            }
            // A fork may have copied up the same version id under several keys, so the garbage row is named
            // after a part instead.
            (.., [BodyPart::Borrowed(_)]) if version.is_null => self.add_former_body(version),
            (.., parts) => self.add_garbage(version.object, parts),
        }
    }

    /// Marks all parts of a record as garbage, for a record whose id may be needed for another garbage row
    /// later. The row is named after the first part instead, because a part becomes garbage only once.
    pub(super) fn add_former_body(&mut self, record: &Manifest) {
        let parts: Vec<BodyPart> = record.parts().iter().filter(|part| !part.is_gap()).cloned().collect();
        let Some(first) = parts.first() else { return };
        // The bits of the part id are inverted, because a part may have the same id as its version.
        let row = ObjectId::from_bytes(first.id().as_bytes().map(|byte| !byte));
        self.add_unneeded_parts(row, record.object, parts);
    }

    fn put_garbage(&mut self, object: ObjectId, record: &GarbageRecord) {
        self.batch.put(rows::garbage(object), record.encode());
        self.garbage.push(object);
        for part in &record.parts {
            match part {
                BodyPart::Own(own) => self.freed_parts.push(own.object),
                BodyPart::Borrowed(_) => self.count_borrowed(part, -1),
                BodyPart::Gap(_) => {}
            }
        }
    }

    /// Marks replaced parts as garbage while their version continues to exist. `row` must be a new id,
    /// because the version's own id names the row for its other parts when the version is removed. The batch
    /// must not change anything else that clients see.
    pub(super) fn add_replaced_parts(&mut self, row: ObjectId, version: ObjectId, parts: Vec<BodyPart>) {
        self.batch.delete(rows::mark_of_move());
        self.add_unneeded_parts(row, version, parts);
    }

    /// Marks parts of a version as garbage, in a row named `row`. Unlike `add_replaced_parts`, this may be
    /// used in any batch.
    pub(super) fn add_unneeded_parts(&mut self, row: ObjectId, version: ObjectId, parts: Vec<BodyPart>) {
        /// The maximum number of borrowed parts that get their own garbage row. More rows might not fit into
        /// a batch.
        const OWN_ROWS_MAX: usize = 256;
        let record = |parts| GarbageRecord { parts, version: Some(version), kept: None };
        let mut others = Vec::new();
        let mut own_rows = 0;
        for part in parts {
            // A borrowed part gets a garbage row under its own id. When the lender asks whether the loan is
            // still needed (`abandon_if_unreferenced`), the part is found in that row, so the loan does not
            // end while the part may still be read.
            if part.borrowed().is_some() && own_rows < OWN_ROWS_MAX {
                own_rows += 1;
                self.put_garbage(part.id(), &record(vec![part]));
            } else {
                others.push(part);
            }
        }
        if own_rows == 0 || !others.is_empty() {
            self.put_garbage(row, &record(others));
        }
    }

    /// Records that a pack no longer needs to keep the body of this version, which occupies `bytes` bytes in
    /// the pack. `commit` writes one row per pack, because bodies that were written together often share a
    /// pack and are deleted together.
    pub(super) fn release(&mut self, at: PackedAt, version: ObjectId, bytes: u64) {
        // The offset is mixed into the id, because a pack may contain several bodies with the id of one
        // migrated version.
        let body = ObjectId::from_bytes((version.0.as_u128() ^ u128::from(at.offset) << 96).to_be_bytes());
        self.released.entry(at.pack).or_insert((body, 0)).1 += bytes;
    }

    /// Adds new parts that a record of the batch refers to.
    pub(super) fn add_parts(&mut self, parts: &[BodyPart], owner: impl Fn() -> ChunkOwner) {
        for part in parts {
            match part {
                BodyPart::Own(own) => self.new_parts.push((own.clone(), owner())),
                BodyPart::Borrowed(_) => self.count_borrowed(part, 1),
                BodyPart::Gap(_) => {}
            }
        }
    }

    /// Checks the invariants that every batch must satisfy.
    fn check(&mut self) -> Result<(), Violation> {
        self.freed_parts.sort_unstable();
        let is_freed = |(part, _): &(Part, ChunkOwner)| self.freed_parts.binary_search(&part.object).is_ok();
        require("no new part is garbage", !self.new_parts.iter().any(is_freed))?;
        // Duplicate garbage ids can only come from records that are already stored. Deleting such records
        // must remain possible, so this check uses `expect_stored` instead of `require`.
        let rows = &self.garbage;
        let are_distinct = rows.len() < 2 || rows.iter().collect::<BTreeSet<_>>().len() == rows.len();
        expect_stored("no garbage row of a batch overwrites another", are_distinct)
    }

    /// Replicates the changes that were decided in `term`. Afterwards the proposal is empty.
    pub(super) async fn commit(&mut self, core: &Rc<Core>, group: GroupId, term: u64) -> Result<(), Refusal> {
        let checked = self.check();
        let next = Proposal::requested_by(self.requester.clone());
        let Proposal {
            mut batch,
            usage,
            sums: other_sums,
            events,
            expirations,
            for_sites,
            adds_all_events,
            released,
            garbage,
            freed_parts,
            new_parts,
            inline_bytes,
            removes_damage,
            ..
        } = std::mem::replace(self, next);
        core.enforce(checked, &group)?;
        for (pack, (version, bytes)) in &released {
            batch.put(rows::released(*pack, *version), encode_number(*bytes));
        }
        // The timestamp of a change feed entry determines its age, so it must not come from a wall clock that
        // is behind.
        let least_unix_ms = if events.iter().any(|event| event.feed.is_some()) {
            lock_clock::least_unix_ms(core, &core.lead(group)?, group).await?
        } else {
            0
        };
        // This call may have to wait, so it comes before the checks of the event queue and of the new parts.
        // Nothing may be awaited between those checks and proposing the batch.
        core.check_may_write(group, term).await?;
        let usage = usage.filter(|(_, added)| *added != UsageChange::default()).map(|(bucket, added)| {
            let UsageChange { objects, noncurrent_versions, bytes, upload_bytes } = added;
            (rows::usage(bucket), [objects, noncurrent_versions, bytes, upload_bytes])
        });
        let mut sums = Vec::new();
        for (row, added) in
            usage.into_iter().chain(other_sums.into_iter().map(|(row, [a, b])| (row, [a, b, 0, 0])))
        {
            sums.push(sum_change(core, group, term, row, added).await?);
        }
        // Event numbers can be assigned only while this core still leads in `term`.
        let check_term =
            || if core.leader_term(group) == Some(term) { Ok(()) } else { Err(Refusal::NotLeader) };
        let mut queued: Vec<(EventWork, usize)> = Vec::new();
        let mut count_queued = |work: EventWork| match queued.iter_mut().find(|(known, _)| *known == work) {
            Some((_, rows)) => *rows += 1,
            None => queued.push((work, 1)),
        };
        // Nothing may be awaited from here until the batch is proposed. An event that is overtaken by one
        // with a higher number would not be routed in this term.
        for mut event in events {
            check_term()?;
            event.details.unix_ms = event.details.unix_ms.max(least_unix_ms);
            match core.partitions.events.check_room(group, term, event.bucket, event.rules) {
                Err(_) if !adds_all_events && core.options.drops_events && event.feed.is_none() => {
                    count(&core.counters.events_dropped, 1);
                }
                // The event queue is full, so the write is rejected instead of going unreported. An event for
                // a change feed is not dropped even with `drops_events`, because a feed must contain every
                // change.
                Err(full) if !adds_all_events => return Err(full.refusal().into()),
                _ => {
                    batch.put(
                        rows::event(core.partitions.events.next_event(group, term)),
                        encode_event(&event),
                    );
                    count_queued(EventWork::Route);
                }
            }
        }
        for (site, is_whole_bucket, record) in for_sites {
            check_term()?;
            // An unreachable site must not block writes. If its queue is full, the whole bucket is compared
            // with that site instead.
            let queue = Some(queue_of_site(site))
                .filter(|queue| !is_whole_bucket && !core.partitions.events.is_full(group, queue))
                .unwrap_or_else(|| queue_to_compare(site));
            batch.put(rows::notification(&queue, core.partitions.events.next_change(group, term)), record);
            count_queued(EventWork::Notify(queue));
        }
        let mut repairs = Vec::new();
        // The new parts are checked against the moves known at the time of the proposal, to find chunks that
        // a writer with an older topology has put on former disks.
        for (part, owner) in new_parts {
            check_placement(core, &part)?;
            // Repairs write only the chunks for which a part has places, so a missing parity place would
            // never be filled.
            let has_parity = core.map.has_all_parity(&part.placement);
            core.enforce(require("a new part has places for all parity chunks", has_parity), &part.object)?;
            // A part that was written with too few data chunks, because disks were left out, takes extra
            // space and is queued to be rewritten. The parts of a multipart upload are not queued here,
            // because completing the upload queues them.
            if core.map.is_too_narrow(&part) && owner.upload.is_none() && owner.bucket != BucketId::PACKS {
                batch.put(rows::to_join(owner.version), owner.encode());
            }
            let left_behind = core.map.left_behind(&part.placement);
            let lacking = part.placement.missing | left_behind;
            if lacking != 0 {
                let work = repair_work(core, &part, lacking, false);
                let record =
                    RepairRecord { owner, bad_chunks: left_behind, is_damaged: false, unrepairable: 0, work };
                batch.put(rows::repair(part.object), record.encode());
                repairs.push((part.object, work));
            }
        }
        let proposed = core.propose_with_sums(group, term, batch, sums).await;
        // The queued rows are counted even if the proposal failed, because it may still have been committed.
        for (work, rows) in queued {
            core.partitions.events.added(group, &work, rows, core.env.now());
        }
        if !expirations.is_empty()
            && let Some(report) = &*core.hooks.expirations.borrow()
        {
            report(&expirations, proposed.is_ok());
        }
        proposed?;
        if removes_damage {
            core.partitions.damaged_records.forget();
        }
        if inline_bytes > 0 {
            core.partitions.unpacked_bodies.add(group, inline_bytes);
        }
        core.partitions.garbage.add(group, term, garbage, core.env.now());
        core.partitions.repairs.retry_unreadable(group, released.into_keys().chain(freed_parts));
        let bytes: u64 = repairs.iter().map(|(_, work)| work.bytes).sum();
        core.partitions.repairs.count_rows(group, bytes as i64);
        core.partitions.repairs.add(group, repairs);
        Ok(())
    }
}

async fn sum_change(
    core: &Rc<Core>,
    group: GroupId,
    term: u64,
    row: Bytes,
    added: [i64; SUMS],
) -> Result<SumChange, Refusal> {
    let sums = core.host.begin_sums(group, term, row.clone()).ok_or(Refusal::NotLeader)?;
    let known = match sums.appended() {
        Some(known) => known,
        None => {
            let value = read_row(core, &core.lead(group)?.view, group, &row).await?;
            value.as_deref().and_then(parse_sums).unwrap_or_default()
        }
    };
    // A deletion subtracts only what its versions have added. So if the usage becomes negative, the stored
    // usage was already wrong.
    let is_negative = |(known, added): (u64, i64)| added < 0 && known.checked_add_signed(added).is_none();
    let is_usage = RowKind::from_key(&row) == Some(RowKind::Usage);
    let holds = !(is_usage && known.into_iter().zip(added).any(is_negative));
    core.enforce(expect_stored("the usage of a bucket counts all its versions", holds), &group)?;
    Ok(sums.add(known, added))
}

/// Fails if the disks that received the chunks of a new part may have been emptied since the part was placed.
pub(super) fn check_placement(core: &Core, part: &Part) -> Result<(), Refusal> {
    if u64::from(part.placement.generation) < core.map.min_generation(part.placement.partition) {
        let why = "the disks of the partition have changed since the write began; retry the write";
        Err(ObjectError::Unavailable(why.into()).into())
    } else {
        Ok(())
    }
}

/// Returns the total size of the chunks of `part` that the bit mask `chunks` selects, in bytes.
pub(super) fn bytes_of(part: &Part, chunks: u32) -> u64 {
    part.size.div_ceil(u64::from(part.placement.k).max(1)) * u64::from(chunks.count_ones())
}

/// Estimates the repair of the chunks of `part` that the bit mask `chunks` selects: how many are lost, and
/// how many bytes have to be written.
pub(super) fn repair_work(core: &Core, part: &Part, chunks: u32, is_damaged: bool) -> RepairWork {
    let Placement { partition, generation, disks, missing, .. } = &part.placement;
    // The chunks of places that are being moved. The former disks should still store these chunks.
    let moving = core.map.left_behind(&part.placement) & !missing;
    let is_lost = |(number, place): &(u8, &u8)| {
        chunks >> number & 1 == 1
            && (moving >> number & 1 == 0 || core.map.may_be_missing(*partition, **place, *generation))
    };
    let lost = (0u8..).zip(disks).filter(is_lost).count() as u8;
    RepairWork { lost_chunks: lost.max(is_damaged.into()), bytes: bytes_of(part, chunks) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(number: u8) -> BodyPart {
        let placement = Placement {
            partition: 0,
            generation: 1,
            k: 1,
            m: 1,
            narrowed_by: 0,
            block_bytes: 4096,
            disks: vec![0, 1],
            missing: 0,
        };
        let object = ObjectId::from_bytes([number; 16]);
        Part {
            object,
            number: 0,
            size: 1,
            encrypted_as: None,
            uncompressed_len: None,
            joined_sizes: Vec::new(),
            placement,
        }
        .into()
    }

    #[test]
    fn the_parts_of_an_upload_share_garbage_rows() {
        let mut proposal = Proposal::default();
        proposal.add_garbage_of_upload((1..=70).map(part));
        assert_eq!(proposal.garbage, [1, 33, 65].map(|number| part(number).id()));
        let records =
            proposal.batch.iter().map(|(_, record)| GarbageRecord::decode(record.unwrap()).unwrap());
        let listed: Vec<ObjectId> = records.flat_map(|record| record.parts).map(|part| part.id()).collect();
        assert_eq!(listed, Vec::from_iter((1..=70).map(|number| part(number).id())));
        assert_eq!(proposal.check(), Ok(()));
    }

    #[test]
    fn a_batch_neither_frees_its_new_parts_nor_overwrites_its_garbage() {
        let version = ObjectId::from_bytes([9; 16]);
        let mut proposal = Proposal::default();
        proposal.add_parts(&[part(1)], || ChunkOwner::of_version(BucketId::PACKS, "key", version));
        proposal.add_garbage(version, &[part(3), part(2)]);
        assert_eq!(proposal.check(), Ok(()));
        proposal.add_garbage(version, &[part(4)]);
        assert_eq!(proposal.check(), Err(Violation::Stored("no garbage row of a batch overwrites another")));
        proposal.add_garbage(part(1).id(), &[part(1)]);
        assert_eq!(proposal.check(), Err(Violation::Introduced("no new part is garbage")));
    }
}
