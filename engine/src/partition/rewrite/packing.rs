//! Moves small bodies into packs, which are erasure-coded parts with many bodies each. Until a body is
//! packed, it is stored either in the index of every voter, or in chunks of its own. Such chunks are mostly
//! padding, or force a GET to read many of them.
//!
//! A pack is stored like an object: in the bucket [`BucketId::PACKS`], with its id as its key. The id is
//! chosen so that the key belongs to this partition. So repairs, rebuilds, moves, scrubs and `pending_chunks`
//! need no knowledge of packs.
//!
//! What must hold:
//! - A version that is to be packed has a `SmallBody` row. One batch removes the row and changes the
//!   manifest, under the key's latch, and only if the version is unchanged since it was copied
//!   ([`commit_copies`]). The copy contains the bytes in their stored form, even if they are compressed or
//!   encrypted.
//! - Packing must not cause cache misses for a hot (recently read) body. A hot inline body stays among the
//!   [`crate::partition::cached_bodies`]. A body in chunks is not packed while it is hot, unless space is
//!   short, because any node may have cached its blocks.
//! - After a split, a pack also contains bodies of other partitions: see [`shared`].
//! - Packing yields to clients: it keeps to its share of the time, runs only if memory is free, and leaves
//!   bodies unpacked if there are only a few.
//! - Many new inline bodies are packed at once, with the priority of clients. Before the first compaction,
//!   packing them costs less than all the compactions that they would go through. They are found among the
//!   newest rows of the index, so no state is kept per body.
//! - Deletes free space even when the disks are full. If there is no room for another pack, the remaining
//!   bodies of a pack move back to the index, which has space of its own.

mod cleaning;
mod content;
mod damaged;
mod old_bodies;
mod shared;

pub(in crate::partition) use damaged::{empty_damaged_pack, unreadable_in_pack};
pub(in crate::partition) use shared::{leave_pack, take_released};

use super::{check_disks, commit_copies};
use crate::api::ObjectError;
use crate::chunk::write_part;
use crate::core::Core;
use crate::core::background::backlog::Work;
use crate::core::background::priority::{Class, Pacer};
use crate::core::background::workers::Next;
use crate::core::budgets::budget::Reservation;
use crate::core::led_partitions::latches::KeyLatch;
use crate::core::raft::groups::Lead;
use crate::digest::BodyDigest;
use crate::net::message::Refusal;
use crate::partition::proposal::Proposal;
use crate::partition::scan::next_row;
use crate::partition::version::KeyView;
use crate::records::manifest::{Body, ChunkOwner, Manifest, PackEntry, PackedAt};
use crate::records::rows;
use crate::stats::counters::count;
use crate::times;
use buckets_env::Instant;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use content::{Content, PACK_BYTES_MAX};
use futures::FutureExt;
use std::collections::BTreeSet;
use std::ops::{Bound, Range};
use std::rc::Rc;
use std::time::Duration;

/// Limit on the size of the rows that one pack changes, as a multiple of `proposal_bytes`. If long manifests
/// exceed the limit, the pack is rewritten with fewer bodies, and the remaining bodies stay where they are.
const ROWS_PROPOSALS_MAX: usize = 3;
/// New bodies are packed only if they fill at least `1 / NEW_SHARE_MIN` of a partition's limit for unpacked
/// bodies. If they fill less, most of the new bodies have already been replaced or deleted.
const NEW_SHARE_MIN: usize = 3;
/// The number of searches for packable bodies during a long packing delay (the age at which a body is
/// packed). Searches are at least an hour apart, or one delay apart if the delay is shorter than an hour. For
/// a long delay, one search would not be enough, because a node may be restarted more often than that.
const SEARCHES: u32 = 24;
/// The pacing class for packing old bodies, and for cleaning the packs that a partition owns.
const CLASS: Class = Class::Maintenance(Work::Pack);
/// The name under which failures of packing are reported.
const PACKING: &str = "pack small bodies";
const CLEANING: &str = "rewrite and remove packs";

/// Starts the worker that packs bodies older than `after` in the partitions that this core leads. If `after`
/// is `None`, the worker only rewrites and removes existing packs. Otherwise it also packs bodies of any age
/// where the disks are short of space for rows.
pub(crate) fn pack_bodies(core: &Rc<Core>, after: Option<Duration>) {
    // A search reads all unpacked bodies, so searches should be far enough apart that most of these bodies
    // are old enough to pack.
    let age = after.unwrap_or(times::REWRITE_INTERVAL_MAX);
    let search_every = age.clamp(times::ROUND_INTERVAL_MIN, times::PACK_SEARCH_INTERVAL.max(age / SEARCHES));
    let pause = search_every.min(times::REWRITE_INTERVAL_MAX);
    let now = core.env.now();
    let mut rounds = Rounds { after, search_every, pause, waited: Duration::ZERO, last: now..now };
    let mut cleaner = cleaning::Cleaner::default();
    core.work_every("pack", pause, async move |core| {
        rounds.run(core).await;
        cleaner.run(core, &mut rounds).await;
    });
}

/// The rounds in which old bodies are packed, in all partitions that this core leads.
struct Rounds {
    after: Option<Duration>,
    search_every: Duration,
    /// The time between two rounds.
    pause: Duration,
    /// The sum of the pauses since the last search.
    waited: Duration,
    /// When the last round began and ended.
    last: Range<Instant>,
}

impl Rounds {
    async fn run(&mut self, core: &Rc<Core>) {
        let began = core.env.now();
        self.waited += self.pause;
        let is_search = self.waited >= self.search_every;
        if is_search {
            self.waited = Duration::ZERO;
        }
        for group in core.led_groups() {
            let age = match self.after {
                Some(_) if core.check_space(group).is_err() => {
                    core.backlogs.report(Work::Pack, 1.0, core.env.now());
                    Some(Duration::ZERO)
                }
                after => {
                    if is_search {
                        after
                    } else {
                        None
                    }
                }
            };
            if let Some(age) = age {
                core.attempted(PACKING, group, pack_old_in(core, group, age).await);
            }
        }
        self.last = began..core.env.now();
    }

    /// Returns whether the next packing round is due, so that cleaning has to yield to it. Cleaning first
    /// gets at least as much time as the last round took. Otherwise it would starve while clients write more
    /// bodies than can be packed, because each round then takes hours.
    fn is_due(&self, now: Instant) -> bool {
        now.since(self.last.end) >= self.pause.max(self.last.end.since(self.last.start))
    }

    async fn run_if_due(&mut self, core: &Rc<Core>) {
        if self.is_due(core.env.now()) {
            self.run(core).await;
        }
    }
}

/// Starts the worker that packs the new bodies of a partition that this core leads, as soon as the partition
/// has accumulated many.
pub(crate) fn pack_new_bodies(core: &Rc<Core>) {
    core.start_worker("pack new bodies", Next::at_once(), async |core| {
        if let Some(group) = core.partitions.unpacked_bodies.take_next() {
            // Packing gets long time slices to keep up with clients, because bodies that are not packed in
            // time have to be compacted.
            let packed = core.env.with_long_slices(pack_new_in(core, group)).await;
            core.attempted("pack new bodies", group, packed);
        }
        let core = core.clone();
        Next::When(Box::pin(async move {
            let bodies = &core.partitions.unpacked_bodies;
            core.env.timeout(times::PACK_GAP_MAX, bodies.until_gap_ends()).await;
            bodies.until_exceeded().await;
        }))
    });
}

async fn pack_new_in(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    // If the partition is already being packed, does not wait: later writes trigger the packing of these
    // bodies early enough. Reports a full backlog instead, so that the packing in progress speeds up.
    let Some(_latch) = packing_latch(core, group).now_or_never() else {
        core.backlogs.report(Work::Pack, 1.0, core.env.now());
        return Ok(());
    };
    let Some(mut packer) = Packer::begin(core, group, Class::Clients)? else { return Ok(()) };
    packer.pack_new(core.partitions.unpacked_bodies.bytes_max() / NEW_SHARE_MIN).await
}

/// Takes the latch that lets only one task at a time pack the unpacked bodies of a partition.
async fn packing_latch(core: &Core, group: GroupId) -> KeyLatch {
    core.partitions.latches.lock(group, rows::all_small_bodies().start).await
}

async fn pack_old_in(core: &Rc<Core>, group: GroupId, age: Duration) -> Result<(), Refusal> {
    let _latch = packing_latch(core, group).await;
    let Some(mut packer) = Packer::begin(core, group, CLASS)? else { return Ok(()) };
    // Waiting for a disk is not reported as a failure, because the report would remain even after the disk
    // has returned, if another core leads the partition by then. Free space is not checked, because packing
    // is what frees space when none is left for rows.
    if check_disks(core, group).is_err() {
        return Ok(());
    }
    let added = packer.add_old(age).await;
    let coding = core.map.disks_for(group.as_partition().unwrap_or_default()).coding;
    if packer.next.is_worth_a_pack(coding, core.limits.pack_chunk_bytes_min) {
        packer.write().await?;
    }
    added
}

/// Parses a `SmallBody` row into the version's pack entry and its inline body. The returned body is empty if
/// the body is stored in chunks.
fn parse_body_row(row: &[u8], value: &Bytes) -> Option<(PackEntry, Bytes)> {
    let version = ObjectId::from_bytes(*value.first_chunk::<16>()?);
    let key = String::from_utf8(rows::parse_version(row)?.0).ok()?;
    Some((PackEntry { bucket: rows::parse_bucket(row)?, key, version, offset: 0, len: 0 }, value.slice(16..)))
}

/// Packs the bodies of one partition.
struct Packer<'a> {
    core: &'a Rc<Core>,
    group: GroupId,
    lead: Lead,
    next: Content,
    pacer: Pacer<'a>,
    _memory: Reservation,
}

impl<'a> Packer<'a> {
    /// Creates a packer for `group`. Returns `None` if too little memory is free to build a pack.
    fn begin(core: &'a Rc<Core>, group: GroupId, class: Class) -> Result<Option<Packer<'a>>, Refusal> {
        let Some(memory) = core.budgets.body_bytes.try_take(PACK_BYTES_MAX) else { return Ok(None) };
        let lead = core.lead(group)?;
        let next = Content::default();
        Ok(Some(Packer { core, group, lead, next, pacer: Pacer::begin(core, class), _memory: memory }))
    }

    /// Packs the inline bodies among the newest rows of the index. Stops when the bodies for a pack, together
    /// with their rows, take less than `bytes_min`.
    async fn pack_new(&mut self, bytes_min: usize) -> Result<(), Refusal> {
        check_disks(self.core, self.group)?;
        let Range { start, end } = rows::all_small_bodies();
        let mut start = Some(start);
        while let Some(from) = start {
            start = self.add_new(from, &end).await?;
            // Too little is left for a pack if most of the new bodies were replaced or deleted after they
            // were written.
            if self.next.body_bytes + self.next.row_bytes < bytes_min {
                return Ok(());
            }
            self.write().await?;
        }
        Ok(())
    }

    /// Adds the inline bodies among the newest rows to the next pack, starting at row `from`. If the pack
    /// fills up, returns the row at which to continue. The scan must not stay open while the pack is written,
    /// because it keeps overwritten values in memory.
    async fn add_new(&mut self, from: Bytes, end: &Bytes) -> Result<Option<Bytes>, Refusal> {
        let core = self.core;
        let group = self.group;
        let mut scan = self.lead.view.scan_newest(Bound::Included(from), Bound::Excluded(end.clone()));
        while let Some((row, value)) = next_row(core, group, &mut scan).await? {
            core.env.yield_if_needed().await;
            let Some((entry, inline)) = parse_body_row(&row, &value) else {
                continue;
            };
            // Only inline bodies are added. The other bodies are in chunks of their own, which no compaction
            // rewrites.
            if !inline.is_empty() {
                if !self.next.has_room(&self.core.limits, &entry.key, inline.len()) {
                    return Ok(Some(row));
                }
                self.next.add(entry, inline, Body::Inline);
            }
        }
        Ok(None)
    }

    /// Adds a body to the next pack. If that pack is full, writes it first and starts a new one. `from` is
    /// where the version currently stores the body.
    async fn add(&mut self, entry: PackEntry, body: Bytes, from: Body) -> Result<(), Refusal> {
        if !self.next.has_room(&self.core.limits, &entry.key, body.len()) {
            self.write().await?;
        }
        self.next.add(entry, body, from);
        Ok(())
    }

    /// Writes the next pack.
    async fn write(&mut self) -> Result<(), Refusal> {
        let content = std::mem::take(&mut self.next);
        self.write_content(content).await
    }

    /// Writes a pack, and then pauses so that packing stays within its share of the core's time.
    async fn write_content(&self, mut content: Content) -> Result<(), Refusal> {
        if content.entries.is_empty() {
            return Ok(());
        }
        let mut written = loop {
            match self.write_pack(&mut content).await {
                Ok(Some(bodies_max)) => content.truncate(bodies_max),
                written => break written.map(drop),
            }
        };
        // If all disks are in service and some chunks could not be written, some disks are probably full. The
        // error is then handled like `NoSpace`: bodies that came from other packs move back to the index.
        let is_unavailable = matches!(&written, Err(Refusal::Object(ObjectError::Unavailable(_))));
        if written.as_ref().is_err_and(is_no_space)
            || is_unavailable && check_disks(self.core, self.group).is_ok()
        {
            written = self.unpack(&content).await.and(Err(Refusal::NoSpace));
        }
        self.pacer.pause().await;
        written
    }

    /// Writes a pack, and points every version to it that is unchanged since its body was copied. Returns
    /// `Some(n)` and discards the pack if the rows of only `n` bodies fit into one proposal, because the
    /// remaining bodies would permanently waste space in the pack.
    async fn write_pack(&self, content: &mut Content) -> Result<Option<usize>, Refusal> {
        let core = self.core;
        let group = self.group;
        let pack = self.new_id()?;
        let owner = owner_of(pack);
        let mut pieces = content.lay_out(&core.limits);
        let length = Some(pieces.bytes() as u64);
        let part = write_part(core, pack, &owner, length, &mut pieces, &mut BodyDigest::off()).await?;
        let pack_row = rows::object(owner.bucket, owner.key.as_bytes());
        let mut bodies = 0;
        let mut bodies_max = None;
        let refer = async |lead: &Lead, latches: &[KeyLatch], proposal: &mut Proposal| {
            let mut size = 0;
            for (at, (entry, (_, from))) in content.entries.iter().zip(&content.bodies).enumerate() {
                if proposal.batch.bytes() > ROWS_PROPOSALS_MAX * core.limits.proposal_bytes {
                    (bodies, bodies_max) = (0, Some(at));
                    break;
                }
                let key =
                    KeyView::new(core, group, &lead.view, entry.bucket, &entry.key).under(lead, latches);
                let bytes = u64::from(entry.len) + PackEntry::bytes(&entry.key) as u64;
                size += bytes;
                let to = PackedAt { pack, offset: entry.offset };
                if key.move_body(proposal, entry, from, to).await? {
                    bodies += 1;
                } else {
                    // The version has changed, so its bytes are released at once. Cleaning normally examines
                    // only packs with a `Released` row, and this pack may already be sparse.
                    proposal.release(to, entry.version, bytes)
                }
                core.env.yield_if_needed().await;
            }
            if bodies == 0 {
                return Ok(Vec::new());
            }
            let usage = proposal.usage(BucketId::PACKS);
            (usage.objects, usage.bytes) = (1, size as i64);
            let manifest = Manifest::of_pack(pack, size, &part, core.env.unix_millis());
            proposal.batch.put(pack_row.clone(), manifest.encode());
            Ok(vec![part.clone().into()])
        };
        let lock = self.lock(pack_row.clone(), &content.entries);
        commit_copies(core, group, &owner, &[part.clone().into()], lock, refer).await?;
        count(&core.counters.bodies_packed, bodies);
        Ok(bodies_max)
    }

    /// Takes the latches of a pack and of its bodies' keys in ascending order, as is required whenever
    /// several latches are held. Waits even for keys that are being changed, because otherwise the versions
    /// of a constantly changing key could never be packed.
    async fn lock(&self, pack_row: Bytes, entries: &[PackEntry]) -> Vec<KeyLatch> {
        let keys = entries.iter().map(|entry| rows::object(entry.bucket, entry.key.as_bytes()));
        let mut latches = Vec::with_capacity(entries.len() + 1);
        for key in keys.chain([pack_row]).collect::<BTreeSet<Bytes>>() {
            latches.push(self.core.partitions.latches.lock(self.group, key).await);
            self.core.env.yield_if_needed().await;
        }
        latches
    }

    /// Moves bodies from packs back to the index.
    async fn unpack(&self, content: &Content) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        core.check_space(group)?;
        let bodies = content.entries.iter().zip(&content.bodies);
        for (entry, (body, from)) in bodies.filter(|(_, (_, from))| matches!(from, Body::Packed(_))) {
            let latch =
                [core.partitions.latches.lock(group, rows::object(entry.bucket, entry.key.as_bytes())).await];
            let lead = core.lead(group)?;
            let key = KeyView::new(core, group, &lead.view, entry.bucket, &entry.key).under(&lead, &latch);
            if let Some(version) = key.version_with_body(entry.version, |found| found.body == *from).await? {
                let mut proposal = Proposal::default();
                key.make_inline(&mut proposal, version, body)?;
                key.commit(&mut proposal).await?;
            }
        }
        Ok(())
    }

    /// Returns a random pack id that, used as a key, belongs to this partition.
    fn new_id(&self) -> Result<ObjectId, Refusal> {
        // No id maps to a group that has split, so without this condition the loop would never end.
        while self.core.map.is_serving(self.group) {
            let id = ObjectId::from_random(self.core.env.random_id());
            if self.core.map.group_for(BucketId::PACKS, &id.to_string()) == self.group {
                return Ok(id);
            }
        }
        Err(Refusal::NotLeader)
    }
}

fn is_no_space(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::NoSpace | Refusal::Object(ObjectError::NoSpace))
}

fn owner_of(pack: ObjectId) -> ChunkOwner {
    ChunkOwner { bucket: BucketId::PACKS, key: pack.to_string(), version: pack, upload: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleaning_gets_as_much_time_as_a_long_round_of_packing_took() {
        let at = |seconds| Instant(0).after(Duration::from_secs(seconds));
        let pause = Duration::from_secs(180);
        let rounds =
            |last| Rounds { after: Some(pause), search_every: pause, pause, waited: Duration::ZERO, last };
        let short = rounds(at(0)..at(10));
        let long = rounds(at(0)..at(3600));
        assert!(!short.is_due(at(189)) && short.is_due(at(190)));
        assert!(!long.is_due(at(7199)) && long.is_due(at(7200)));
    }
}
