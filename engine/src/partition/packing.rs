//! Moves small bodies to packs: erasure-coded parts with many bodies each. Until then each voter has them in its index, or they are
//! in chunks of their own that are mostly padding.
//!
//! A pack is stored like an object: in the bucket [`BucketId::PACKS`], with its id as its key. The id is chosen so that the key
//! belongs to this partition. So repairs, rebuilds, moves, scrubs and `pending_chunks` need not know of packs.
//!
//! What must hold:
//! - A version that is to be packed has a row `i`. One batch removes the row and changes the manifest, under the key's latch, and only
//!   if the version still is what was copied ([`commit_copies`]). A copy has the bytes as they were stored, also if they are compressed or encrypted.
//! - The size in the manifest of a pack, less its rows `y`, is what versions still need of it. Whatever removes or moves a packed
//!   body adds such a row in its own batch. So does the batch that adds a pack, for versions that have changed since they were copied.
//! - A version begins to refer to a pack only in the batch that adds the pack. So a pack can be removed once each of the bodies in
//!   its directory was looked up under its key's latch and none was needed. If its directory is lost, the size decides. If its record is
//!   damaged, a search of all versions does.
//! - Packing yields: it takes at most half of the time, needs memory that is free, and leaves a few bodies where they are.
//! - Only new bodies do not wait, where there are many: before the first compaction, packing them costs less than all the compactions that they
//!   would need. They are found among the newest rows of the index, so nothing is kept for each of them.
//! - Bodies do not wait until all sparse packs are emptied, which takes hours after many deletes: they are packed between two of these. Cleaning
//!   still gets as much time as they take, so it frees space however many bodies clients write.
//! - Deletes free space, also where all of it is taken: without room for another pack, what is left of one goes back to the index, which has
//!   room of its own.

use super::change::{Change, row_bytes};
use super::references::{Versions, Walked};
use super::repair::are_holders_there;
use super::rewrite::{check_disks, commit_copies};
use super::scan::{decoded, is_damage, next_row, read_rows};
use super::version::{FoundVersion, Key};
use crate::api::{BodySource, Filling, ObjectError};
use crate::block_reader::BlockReader;
use crate::budget::Reservation;
use crate::chunk::{PartStream, write_part};
use crate::core::Core;
use crate::core::groups::Lead;
use crate::core::latches::KeyLatch;
use crate::core::pace::{Class, Pace, Pacer};
use crate::core::workers::Next;
use crate::counters::count;
use crate::digest::BodyDigest;
use crate::limits::Limits;
use crate::manifest::{Body, ChunkOwner, Manifest, PackEntry, PackedAt, Part, decode_number};
use crate::message::Refusal;
use crate::rows;
use buckets_env::{ALIGNMENT, Instant};
use buckets_ring::coding::Coding;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::{Buf, Bytes};
use futures::FutureExt;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, Range};
use std::rc::Rc;
use std::slice;
use std::time::Duration;

/// Maximum size of the bodies in a pack, in bytes. Their rows must also fit into one proposal.
const PACK_BYTES_MAX: usize = 4 << 20;
/// If the rows of a pack's bodies take more than so many proposals, because manifests are long, it is written again with fewer, and the others stay where
/// they are.
const ROWS_PROPOSALS_MAX: usize = 3;
/// Rows with bodies that are read at once.
const BODY_ROWS_MAX: usize = 32;
/// The length of the directory, at the beginning of a pack.
const LENGTH_BYTES: usize = 4;
/// See [`Content::lay_out`].
static PADDING: &[u8] = &[0; Limits::USUAL.pack_block_bytes as usize / 2];
/// The padding between the bodies of a pack is at most one part in so many of their size.
const PADDING_SHARE_MAX: usize = 16;
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// New bodies are packed if they fill one part in so many of what a partition may have of them. Then most still exist.
const NEW_SHARE_MIN: usize = 3;
/// How often packs are rewritten and removed, at least.
const CLEAN_INTERVAL: Duration = Duration::from_secs(180);
/// Bodies to pack are looked for every hour, or so many times until one is old enough: a node may be restarted more often than that.
const SEARCHES: u32 = 24;
const HOUR: Duration = Duration::from_secs(3600);
/// The class of this work, except for new bodies.
const CLASS: Class = Class::Maintenance(Pace::PACK_OR_JOIN);
/// The names of this work where it fails.
const PACKING: &str = "pack small bodies";
const CLEANING: &str = "rewrite and remove packs";

/// Packs bodies that are older than `after`, in the partitions that this core leads; `None`: only rewrites and removes packs. Where the disks are
/// short of space for rows, it packs bodies of any age.
pub(crate) fn pack_bodies(core: &Rc<Core>, after: Option<Duration>) {
    // A search reads all bodies that are not packed, so it should find most of them old enough.
    let age = after.unwrap_or(CLEAN_INTERVAL);
    let search_every = age.clamp(CHECK_INTERVAL_MIN, HOUR.max(age / SEARCHES));
    let pause = search_every.min(CLEAN_INTERVAL);
    let now = core.env.now();
    let mut rounds = Rounds { after, search_every, pause, waited: Duration::ZERO, last: now..now };
    core.work_every("pack", pause, async move |core| {
        rounds.run(core).await;
        for group in core.led_groups() {
            core.attempted(CLEANING, group, clean_in(core, group, &mut rounds).await);
            rounds.run_if_due(core).await;
        }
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
                Some(_) if core.check_space(group).is_err() => Some(Duration::ZERO),
                after => after.filter(|_| is_search),
            };
            if let Some(age) = age {
                core.attempted(PACKING, group, pack_old_in(core, group, age).await);
            }
        }
        self.last = began..core.env.now();
    }

    /// Whether cleaning has to make way for a round. It first gets as much time as the last one took: while clients write more bodies than can be
    /// packed, each round takes hours.
    fn is_due(&self, now: Instant) -> bool {
        now.since(self.last.end) >= self.pause.max(self.last.end.since(self.last.start))
    }

    async fn run_if_due(&mut self, core: &Rc<Core>) {
        if self.is_due(core.env.now()) {
            self.run(core).await;
        }
    }
}

/// Packs new bodies of the partitions that this core leads, when one has many.
pub(crate) fn pack_new_bodies(core: &Rc<Core>) {
    core.start_worker("pack new bodies", Next::at_once(), async |core| {
        if let Some(group) = core.partitions.unpacked_bodies.take_next() {
            // What is not packed as fast as clients write it has to be compacted.
            core.attempted(
                "pack new bodies",
                group,
                core.env.with_long_slices(pack_new_in(core, group)).await,
            );
        }
        let core = core.clone();
        Next::When(Box::pin(async move { core.partitions.unpacked_bodies.until_exceeded().await }))
    });
}

async fn pack_new_in(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    // If the partition is being packed, the next bodies are early enough for these.
    let Some(_latch) = packing_latch(core, group).now_or_never() else { return Ok(()) };
    let Some(mut packer) = Packer::begin(core, group, Class::Clients)? else { return Ok(()) };
    packer.pack_new(core.partitions.unpacked_bodies.bytes_max() / NEW_SHARE_MIN).await
}

/// One task at a time packs the bodies of a partition that are in no pack yet.
async fn packing_latch(core: &Core, group: GroupId) -> KeyLatch {
    core.partitions.latches.lock(group, rows::all_small_bodies().start).await
}

async fn pack_old_in(core: &Rc<Core>, group: GroupId, age: Duration) -> Result<(), Refusal> {
    let _latch = packing_latch(core, group).await;
    let Some(mut packer) = Packer::begin(core, group, CLASS)? else { return Ok(()) };
    // Waiting for a disk is no failure. It would still be reported when the disk is back, and another core leads the partition again.
    // Space is not checked: where rows have none left, packs are what frees some.
    if check_disks(core, group).is_err() {
        return Ok(());
    }
    let added = packer.add_old(age.as_millis() as u64).await;
    let coding = core.map.disks_for(group.as_partition().unwrap_or_default()).coding;
    if packer.next.is_worth_a_pack(coding, core.limits.pack_chunk_bytes_min) {
        packer.write().await?;
    }
    added
}

/// Rewrites and removes the sparse packs of a partition. Needs no [`packing_latch`], because it copies only bodies that are in packs already.
async fn clean_in(core: &Rc<Core>, group: GroupId, rounds: &mut Rounds) -> Result<(), Refusal> {
    let Some(mut packer) = Packer::begin(core, group, CLASS)? else { return Ok(()) };
    for pack in packer.subtract_released().await? {
        match packer.empty(pack).await {
            // The next pass begins with the packs of which nothing is needed any more.
            Err(refusal) if is_no_space(&refusal) => return Err(refusal),
            Err(refusal) => core.note_failed_part(CLEANING, &group, &refusal),
            Ok(()) => {}
        }
        // After each pack: otherwise one pause would be as long as all removals before it, and rounds would wait for it.
        packer.pacer.pause().await;
        rounds.run_if_due(core).await;
        // A round makes its own pauses.
        packer.pacer = Pacer::begin(core, CLASS);
    }
    // However few bodies it has: their former packs can be removed only after this.
    packer.write().await
}

/// A row of a body that is to be packed.
struct BodyRow {
    bucket: BucketId,
    key: String,
    version: ObjectId,
    /// Empty if the body is in chunks.
    inline: Bytes,
}

impl BodyRow {
    fn parse(row: &[u8], value: &Bytes) -> Option<BodyRow> {
        let (version, _) = value.split_first_chunk::<16>()?;
        Some(BodyRow {
            bucket: rows::parse_bucket(row)?,
            key: String::from_utf8(rows::parse_version(row)?.0).ok()?,
            version: ObjectId::from_bytes(*version),
            inline: value.slice(16..),
        })
    }
}

/// What a pack will contain.
#[derive(Default)]
struct Content {
    entries: Vec<PackEntry>,
    /// For each entry its bytes, and where its version has them.
    bodies: Vec<(Bytes, Body)>,
    body_bytes: usize,
    /// Size of the rows that change with it.
    row_bytes: usize,
}

impl Content {
    fn has_room(&self, limits: &Limits, key: &str, body_bytes: usize) -> bool {
        self.body_bytes + body_bytes <= PACK_BYTES_MAX
            && self.row_bytes + row_bytes(key) <= limits.proposal_bytes
    }

    /// `body`: its bytes, and where the version has them.
    fn add(&mut self, bucket: BucketId, key: String, version: ObjectId, body: (Bytes, Body)) {
        let len = body.0.len();
        self.body_bytes += len;
        self.row_bytes += row_bytes(&key);
        self.entries.push(PackEntry { bucket, key, version, offset: 0, len: len as u32 });
        self.bodies.push(body);
    }

    /// Keeps only so many of the first bodies.
    fn truncate(&mut self, bodies: usize) {
        for (entry, (body, _)) in self.entries.drain(bodies..).zip(self.bodies.drain(bodies..)) {
            self.body_bytes -= body.len();
            self.row_bytes -= row_bytes(&entry.key);
        }
    }

    /// Whether the bodies take at least `bytes_min` for each disk. One in chunks counts with all their pages, because it may be compressed to a
    /// few bytes. An inline one counts with what it would take in a pack.
    fn is_worth_a_pack(&self, coding: Coding, bytes_min: usize) -> bool {
        let (k, n) = (usize::from(coding.k()), usize::from(coding.n()));
        let in_chunks = |Part { size, placement, .. }: &Part| {
            let chunk_bytes = (*size as usize).div_ceil(usize::from(placement.k));
            chunk_bytes.next_multiple_of(ALIGNMENT) * placement.disks.len()
        };
        let mut bytes = 0;
        for (body, from) in &self.bodies {
            bytes += match from {
                Body::Chunked(parts) => parts.iter().map(in_chunks).sum::<usize>(),
                _ => (body.len() * n).div_ceil(k),
            };
        }
        bytes >= n * bytes_min
    }

    /// The bytes of the pack. Sets the offsets of the entries.
    fn lay_out(&mut self, limits: &Limits) -> Pieces {
        let block = limits.pack_block_bytes as usize;
        let mut at = LENGTH_BYTES + PackEntry::encode_all(&self.entries).len();
        let mut padding_left = self.body_bytes / PADDING_SHARE_MAX;
        for (entry, (body, _)) in self.entries.iter_mut().zip(&self.bodies) {
            // So that most reads need one block. (Those of the last stripe are shorter.)
            let left = block - at % block;
            if left <= padding_left.min(body.len() / 2) && body.len() <= block {
                at += left;
                padding_left -= left;
            }
            entry.offset = at as u32;
            at += body.len();
        }
        let directory = PackEntry::encode_all(&self.entries);
        let mut end = LENGTH_BYTES + directory.len();
        let length = Bytes::copy_from_slice(&(directory.len() as u32).to_le_bytes());
        let mut pieces = VecDeque::from([length, directory]);
        for (entry, (body, _)) in self.entries.iter().zip(&self.bodies) {
            pieces.push_back(Bytes::from_static(&PADDING[..entry.offset as usize - end]));
            pieces.push_back(body.clone());
            end = entry.offset as usize + body.len();
        }
        Pieces(pieces)
    }
}

/// The bytes of a pack, in the memory of its bodies.
struct Pieces(VecDeque<Bytes>);

impl Pieces {
    fn bytes(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }
}

impl BodySource for Pieces {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            let mut filled = 0;
            while filled < buf.len()
                && let Some(piece) = self.0.front_mut()
            {
                let end = buf.len().min(filled + piece.len());
                piece.copy_to_slice(&mut buf[filled..end]);
                filled = end;
                if piece.is_empty() {
                    self.0.pop_front();
                }
            }
            Ok(filled)
        })
    }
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
    /// `None`: too little memory is free.
    fn begin(core: &'a Rc<Core>, group: GroupId, class: Class) -> Result<Option<Packer<'a>>, Refusal> {
        let Some(memory) = core.budgets.body_bytes.try_take(PACK_BYTES_MAX) else { return Ok(None) };
        let (lead, next) = (core.lead(group)?, Content::default());
        Ok(Some(Packer { core, group, lead, next, pacer: Pacer::begin(core, class), _memory: memory }))
    }

    /// Packs the inline bodies among the newest rows, if those of each pack take at least `bytes_min` with their rows.
    async fn pack_new(&mut self, bytes_min: usize) -> Result<(), Refusal> {
        check_disks(self.core, self.group)?;
        let Range { start, end } = rows::all_small_bodies();
        let mut start = Some(start);
        while let Some(from) = start {
            start = self.add_new(from, &end).await?;
            // Most were replaced or deleted since.
            if self.next.body_bytes + self.next.row_bytes < bytes_min {
                return Ok(());
            }
            self.write().await?;
        }
        Ok(())
    }

    /// Adds inline bodies among the newest rows, from this row on. Returns where to continue if the pack is full: the scan must not last while that is
    /// written, because it keeps former values in memory.
    async fn add_new(&mut self, from: Bytes, end: &Bytes) -> Result<Option<Bytes>, Refusal> {
        let (core, group) = (self.core, self.group);
        let mut scan = self.lead.view.scan_newest(Bound::Included(from), Bound::Excluded(end.clone()));
        while let Some((row, value)) = next_row(core, group, &mut scan).await? {
            core.env.yield_if_needed().await;
            let Some(BodyRow { bucket, key, version, inline }) = BodyRow::parse(&row, &value) else {
                continue;
            };
            // The others are in chunks of their own, and no compaction writes these again.
            if !inline.is_empty() {
                if !self.next.has_room(&self.core.limits, &key, inline.len()) {
                    return Ok(Some(row));
                }
                self.next.add(bucket, key, version, (inline, Body::Inline));
            }
        }
        Ok(None)
    }

    /// Adds the bodies that are older than this.
    async fn add_old(&mut self, age_ms: u64) -> Result<(), Refusal> {
        let (core, group, view) = (self.core, self.group, self.lead.view.clone());
        let Range { start, end } = rows::all_small_bodies();
        let mut start = Bound::Included(start);
        loop {
            let found = read_rows(core, &self.lead, group, start, &end, BODY_ROWS_MAX).await?;
            let Some((last, _)) = found.last().cloned() else { return Ok(()) };
            for (row, value) in found {
                let Some(BodyRow { bucket, key, version, inline }) = BodyRow::parse(&row, &value) else {
                    continue;
                };
                let versions = Key { core, group, view: &view, bucket, key: &key };
                let found = match versions.version_of_write(version).await {
                    // The others do not wait for it.
                    Err(refusal) if is_damage(&refusal) => continue,
                    found => found?,
                };
                // Wall clocks decide only when a body moves.
                let is_old = |manifest: &Manifest| {
                    core.env.unix_millis().abs_diff(manifest.modified_unix_ms) >= age_ms
                };
                core.env.yield_if_needed().await;
                let Some(manifest) = found.map(|found| found.manifest).filter(is_old) else { continue };
                let body = match manifest.parts() {
                    [part] => {
                        let owner = ChunkOwner { bucket, key: key.clone(), version, upload: None };
                        read(core, part, 0..part.size, &Rc::new(owner)).await.map(Bytes::from)
                    }
                    _ => Ok(inline),
                };
                match body {
                    Ok(body) if manifest.is_to_be_packed() && body.len() as u64 == manifest.small_len() => {
                        self.add(bucket, key, version, (body, manifest.body)).await?;
                    }
                    Ok(_) => {}
                    // The others do not wait for it.
                    Err(refusal) => core.note_failed_part(PACKING, &group, &refusal),
                }
            }
            start = Bound::Excluded(last);
        }
    }

    /// Adds a body to the next pack, which is written first if it is full. `body`: its bytes, and where the version has them.
    async fn add(
        &mut self,
        bucket: BucketId,
        key: String,
        version: ObjectId,
        body: (Bytes, Body),
    ) -> Result<(), Refusal> {
        if !self.next.has_room(&self.core.limits, &key, body.0.len()) {
            self.write().await?;
        }
        self.next.add(bucket, key, version, body);
        Ok(())
    }

    /// Writes the pack, then pauses for that and the work before it.
    async fn write(&mut self) -> Result<(), Refusal> {
        let mut content = std::mem::take(&mut self.next);
        if content.entries.is_empty() {
            return Ok(());
        }
        let mut written = loop {
            match self.write_pack(&mut content).await {
                Ok(Some(bodies_max)) => content.truncate(bodies_max),
                written => break written.map(drop),
            }
        };
        // If all disks are in service and some chunks could not be written, some disks are probably full.
        let is_unavailable = matches!(&written, Err(Refusal::Object(ObjectError::Unavailable(_))));
        if written.as_ref().is_err_and(is_no_space)
            || is_unavailable && check_disks(self.core, self.group).is_ok()
        {
            written = self.unpack(&content).await.and(Err(Refusal::NoSpace));
        }
        self.pacer.pause().await;
        written
    }

    /// Writes a pack, and points the versions to it that are still what was copied. `Some`: it is not used, because only the rows of so many bodies
    /// fit into one proposal. The others would take space in it for good.
    async fn write_pack(&self, content: &mut Content) -> Result<Option<usize>, Refusal> {
        let (core, group, pack) = (self.core, self.group, self.new_id());
        let owner = owner_of(pack);
        let mut pieces = content.lay_out(&core.limits);
        let length = Some(pieces.bytes() as u64);
        let part = write_part(core, pack, &owner, length, &mut pieces, &mut BodyDigest::off()).await?;
        let pack_row = rows::object(owner.bucket, owner.key.as_bytes());
        let (mut bodies, mut bodies_max) = (0, None);
        let refer = async |lead: &Lead, change: &mut Change| {
            let mut size = 0;
            for (at, (entry, (_, from))) in content.entries.iter().zip(&content.bodies).enumerate() {
                if change.batch.bytes() > ROWS_PROPOSALS_MAX * core.limits.proposal_bytes {
                    (bodies, bodies_max) = (0, Some(at));
                    break;
                }
                let key = Key { core, group, view: &lead.view, bucket: entry.bucket, key: &entry.key };
                let bytes = u64::from(entry.len) + PackEntry::bytes(&entry.key) as u64;
                size += bytes;
                match key.move_body(change, entry, from, PackedAt { pack, offset: entry.offset }).await? {
                    true => bodies += 1,
                    // Cleaning looks only at packs with a row `y`, and this one may be sparse already.
                    false => change.release(pack, entry.version, bytes),
                }
                core.env.yield_if_needed().await;
            }
            if bodies == 0 {
                return Ok(Vec::new());
            }
            let usage = change.usage(BucketId::PACKS);
            (usage.objects, usage.bytes) = (1, size as i64);
            let manifest = Manifest::of_pack(pack, size, &part, core.env.unix_millis());
            change.batch.put(pack_row.clone(), manifest.encode());
            Ok(vec![part.clone()])
        };
        let lock = self.lock(pack_row.clone(), &content.entries);
        commit_copies(core, group, &owner, slice::from_ref(&part), lock, refer).await?;
        count(&core.counters.bodies_packed, bodies);
        Ok(bodies_max)
    }

    /// Takes the latches of a pack and its bodies, in ascending order, as always when several are held. Also of keys that are just being changed: the
    /// versions of one that always is could never be packed otherwise.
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
        let (core, group) = (self.core, self.group);
        core.check_space(group)?;
        let bodies = content.entries.iter().zip(&content.bodies);
        for (entry, (body, from)) in bodies.filter(|(_, (_, from))| matches!(from, Body::Packed(_))) {
            let _latch =
                core.partitions.latches.lock(group, rows::object(entry.bucket, entry.key.as_bytes())).await;
            let lead = core.lead(group)?;
            let key = Key { core, group, view: &lead.view, bucket: entry.bucket, key: &entry.key };
            let version = key.version_of_write(entry.version).await?;
            if let Some(version) = version.filter(|version| version.manifest.body == *from) {
                let mut change = Change::default();
                key.make_inline(&mut change, version, body);
                change.commit(core, group, lead.term).await?;
            }
        }
        Ok(())
    }

    /// An id whose text belongs to this partition.
    fn new_id(&self) -> ObjectId {
        loop {
            let id = ObjectId::from_random(self.core.env.random_id());
            if self.core.map.group_for(BucketId::PACKS, &id.to_string()) == self.group {
                return id;
            }
        }
    }

    /// Subtracts from the packs what is not needed of them any more. Returns the packs of which less than half is needed, those
    /// of which least is needed first, and then those with a damaged record; they keep their rows.
    async fn subtract_released(&self) -> Result<Vec<ObjectId>, Refusal> {
        let (core, group) = (self.core, self.group);
        let Range { start, end } = rows::all_released();
        let (mut start, mut sparse) = (Bound::Included(start), BTreeMap::new());
        loop {
            let found =
                read_rows(core, &self.lead, group, start, &end, core.limits.released_rows_max).await?;
            let Some((last, _)) = found.last().cloned() else {
                let mut sparse: Vec<(ObjectId, u64)> = sparse.into_iter().collect();
                sparse.sort_by_key(|(_, needed)| *needed);
                return Ok(sparse.into_iter().map(|(pack, _)| pack).collect());
            };
            // One proposal for all of them: among many packs, nearly each deleted body was in another one.
            let (mut change, mut latches) = (Change::default(), Vec::new());
            for of_pack in
                found.chunk_by(|(one, _), (next, _)| rows::parse_released(one) == rows::parse_released(next))
            {
                let Some(pack) = rows::parse_released(&of_pack[0].0) else { continue };
                // Its first rows were on an earlier page, and have made it sparse already.
                if let Some(needed) = sparse.get_mut(&pack) {
                    *needed = u64::saturating_sub(*needed, sum(of_pack).unwrap_or(0));
                    continue;
                }
                // In ascending order, as always when several latches are held.
                let row = rows::object(BucketId::PACKS, pack.to_string().as_bytes());
                latches.push(core.partitions.latches.lock(group, row).await);
                match self.subtract(&mut change, pack, of_pack).await {
                    Err(refusal) if is_damage(&refusal) => drop(sparse.insert(pack, u64::MAX)),
                    needed => sparse.extend(needed?.map(|needed| (pack, needed))),
                }
                core.env.yield_if_needed().await;
            }
            if !change.batch.is_empty() {
                change.commit(core, group, self.lead.term).await?;
            }
            start = Bound::Excluded(last);
        }
    }

    /// Adds the new size of a pack to `change`, under the pack's latch. Returns how much of it is needed if that is less than half. Then nothing is
    /// added, nor after an error.
    async fn subtract(
        &self,
        change: &mut Change,
        pack: ObjectId,
        released: &[(Bytes, Bytes)],
    ) -> Result<Option<u64>, Refusal> {
        let (core, group, name) = (self.core, self.group, pack.to_string());
        let key = Key { core, group, view: &self.lead.view, bucket: BucketId::PACKS, key: &name };
        // A row without a pack is of a body that was removed together with it.
        if let Some(mut manifest) = key.current().await? {
            // If a row is damaged, the directory says what is needed.
            let needed = sum(released).map_or(0, |released| manifest.size.saturating_sub(released));
            if needed * 2 < manifest.parts().iter().map(|part| part.size).sum::<u64>() {
                return Ok(Some(needed));
            }
            change.usage(BucketId::PACKS).bytes += needed as i64 - manifest.size as i64;
            manifest.size = needed;
            key.rewrite(change, &FoundVersion { manifest, is_current: true });
        }
        released.iter().for_each(|(row, _)| change.batch.delete(row.clone()));
        Ok(None)
    }

    /// Adds what is needed of a pack to the next one. Removes the pack if that is nothing.
    async fn empty(&mut self, pack: ObjectId) -> Result<(), Refusal> {
        let (core, group, view) = (self.core, self.group, self.lead.view.clone());
        let owner = Rc::new(owner_of(pack));
        let key = Key { core, group, view: &view, bucket: owner.bucket, key: &owner.key };
        let manifest = match key.current().await {
            Err(refusal) if is_damage(&refusal) => return self.remove_damaged(&owner).await,
            manifest => manifest?,
        };
        let Some(manifest) = manifest else { return Ok(()) };
        let [part] = manifest.parts() else {
            return Err(ObjectError::Internal("a pack does not have one part".into()).into());
        };
        let directory = match read_directory(core, part, &owner).await {
            Err(refusal) => {
                let released = sum(&self.released_of(pack).await?)?;
                if released < manifest.size || !are_holders_there(core, part) {
                    return Err(refusal);
                }
                tracing::info!(%group, %pack, "the chunks of a pack are lost, but no object needs them any more");
                Vec::new()
            }
            directory => directory?,
        };
        let look_up = async {
            let mut needed = Vec::new();
            for entry in directory {
                let PackEntry { bucket, key, version, offset, .. } = &entry;
                let versions = Key { core, group, view: &view, bucket: *bucket, key };
                let latch = core.partitions.latches.lock(group, rows::object(*bucket, key.as_bytes())).await;
                let version = versions.version_of_write(*version).await?;
                drop(latch);
                let is_here = Body::Packed(PackedAt { pack, offset: *offset });
                if version.is_some_and(|version| version.manifest.body == is_here) {
                    needed.push(entry);
                }
                core.env.yield_if_needed().await;
            }
            Ok::<_, Refusal>(needed)
        };
        let needed = core.compute_as(Class::Maintenance(Pace::PACK_LOOK_UP), look_up).await?;
        if needed.is_empty() {
            return self.remove(&owner).await;
        }
        // It is removed in a later round, once the next pack has these bodies.
        for PackEntry { bucket, key, version, offset, len } in needed {
            let range = u64::from(offset)..u64::from(offset) + u64::from(len);
            let body = read(core, part, range, &owner).await?;
            self.add(bucket, key, version, (body.into(), Body::Packed(PackedAt { pack, offset }))).await?;
        }
        Ok(())
    }

    async fn remove(&self, owner: &ChunkOwner) -> Result<(), Refusal> {
        let (core, group) = (self.core, self.group);
        let row = rows::object(owner.bucket, owner.key.as_bytes());
        let _latch = core.partitions.latches.lock(group, row.clone()).await;
        let key = Key { core, group, view: &self.lead.view, bucket: owner.bucket, key: &owner.key };
        let Some(manifest) = key.current().await? else { return Ok(()) };
        let mut change = Change::default();
        change.batch.delete(row);
        change.add_garbage(manifest.object, manifest.parts());
        let usage = change.usage(owner.bucket);
        (usage.objects, usage.bytes) = (-1, -(manifest.size as i64));
        for (row, _) in self.released_of(owner.version).await? {
            change.batch.delete(row);
        }
        change.commit(core, group, self.lead.term).await?;
        count(&core.counters.packs_removed, 1);
        Ok(())
    }

    /// Removes the damaged record of a pack, unless a version may need it. Its chunks are removed like others that nothing refers to.
    async fn remove_damaged(&self, owner: &ChunkOwner) -> Result<(), Refusal> {
        let (core, group) = (self.core, self.group);
        let search = self.may_be_needed(owner.version);
        if core.compute_as(Class::Maintenance(Pace::PACK_LOOK_UP), search).await? {
            return Ok(());
        }
        let row = rows::object(owner.bucket, owner.key.as_bytes());
        let _latch = core.partitions.latches.lock(group, row.clone()).await;
        let mut change = Change::default();
        change.batch.delete(row);
        change.batch.put(rows::deleted_damage(owner.bucket, owner.key.as_bytes()), Bytes::new());
        change.removes_damage = true;
        for (row, _) in self.released_of(owner.version).await? {
            change.batch.delete(row);
        }
        change.commit(core, group, self.lead.term).await?;
        count(&core.counters.packs_removed, 1);
        Ok(())
    }

    /// Whether a version of the partition has its body in this pack. One with a damaged record may have, unless it is a pack itself.
    async fn may_be_needed(&self, pack: ObjectId) -> Result<bool, Refusal> {
        let (core, group) = (self.core, self.group);
        let failed = |error| core.index_refusal(group, &error);
        let mut versions = Versions::of_partition(&self.lead.view, Bytes::from_static(b"v"));
        while let Some(Walked { row, record, .. }) = versions.next().await.map_err(failed)? {
            let may_refer = match Manifest::decode(&record) {
                Ok(manifest) => matches!(manifest.body, Body::Packed(at) if at.pack == pack),
                Err(_) => rows::parse_bucket(&row) != Some(BucketId::PACKS),
            };
            if may_refer {
                return Ok(true);
            }
            core.env.yield_if_needed().await;
        }
        Ok(false)
    }

    /// The rows with what is not needed of a pack any more.
    async fn released_of(&self, pack: ObjectId) -> Result<Vec<(Bytes, Bytes)>, Refusal> {
        let [first, last] = [[0; 16], [0xff; 16]].map(|id| rows::released(pack, ObjectId::from_bytes(id)));
        read_rows(self.core, &self.lead, self.group, Bound::Included(first), &last, usize::MAX).await
    }
}

fn is_no_space(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::NoSpace | Refusal::Object(ObjectError::NoSpace))
}

fn owner_of(pack: ObjectId) -> ChunkOwner {
    ChunkOwner { bucket: BucketId::PACKS, key: pack.to_string(), version: pack, upload: None }
}

fn sum(released: &[(Bytes, Bytes)]) -> Result<u64, Refusal> {
    released.iter().map(|(_, bytes)| decoded(decode_number("released body", bytes))).sum()
}

async fn read(
    core: &Rc<Core>,
    part: &Part,
    range: Range<u64>,
    owner: &Rc<ChunkOwner>,
) -> Result<Vec<u8>, Refusal> {
    if range.end > part.size {
        return Err(ObjectError::Internal("a pack is shorter than its directory says".into()).into());
    }
    let bytes = (range.end - range.start) as usize;
    Ok(BlockReader::new(PartStream::new(core, part, range, owner)?).read_exact(bytes).await?)
}

async fn read_directory(
    core: &Rc<Core>,
    part: &Part,
    owner: &Rc<ChunkOwner>,
) -> Result<Vec<PackEntry>, Refusal> {
    let start = LENGTH_BYTES as u64;
    let mut length = [0; LENGTH_BYTES];
    length.copy_from_slice(&read(core, part, 0..start, owner).await?);
    let end = start + u64::from(u32::from_le_bytes(length));
    decoded(PackEntry::decode_all(&read(core, part, start..end, owner).await?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Placement;

    /// Sixty bodies, each of the length for its number.
    fn content_with(len: impl Fn(usize) -> usize) -> Content {
        let mut content = Content::default();
        for number in 0..60u8 {
            let (bucket, version) = (BucketId::from_bytes([1; 16]), ObjectId::from_bytes([number; 16]));
            let body = Bytes::from(vec![number; len(usize::from(number))]);
            content.add(bucket, format!("key-{number}"), version, (body, Body::Inline));
        }
        content
    }

    #[test]
    fn cleaning_gets_as_much_time_as_a_long_round_of_packing_took() {
        let at = |seconds| Instant(0).after(Duration::from_secs(seconds));
        let pause = Duration::from_secs(180);
        let rounds =
            |last| Rounds { after: Some(pause), search_every: pause, pause, waited: Duration::ZERO, last };
        let (short, long) = (rounds(at(0)..at(10)), rounds(at(0)..at(3600)));
        assert!(!short.is_due(at(189)) && short.is_due(at(190)));
        assert!(!long.is_due(at(7199)) && long.is_due(at(7200)));
    }

    /// In chunks of their own, sixty bodies of a hundred bytes take more than a mebibyte.
    #[test]
    fn tiny_bodies_are_worth_a_pack_only_if_they_are_in_chunks() {
        let is_worth = |content: &Content| content.is_worth_a_pack(Coding::new(8, 4).unwrap(), 32 << 10);
        assert!(!is_worth(&content_with(|_| 4300)) && is_worth(&content_with(|_| 4400)));
        let mut content = content_with(|_| 100);
        assert!(!is_worth(&content));
        let placement = Placement {
            partition: 0,
            generation: 1,
            k: 1,
            m: 4,
            narrowed_by: 7,
            block_bytes: 4096,
            disks: (0..5).collect(),
            missing: 0,
        };
        let (object, uncompressed_len) = (ObjectId::from_bytes([1; 16]), Some(20_000));
        let part = Part {
            object,
            number: 0,
            size: 100,
            encrypted_as: None,
            uncompressed_len,
            joined_sizes: Vec::new(),
            placement,
        };
        for (_, from) in &mut content.bodies {
            *from = Body::Chunked(vec![part.clone()]);
        }
        assert!(is_worth(&content));
        content.bodies.truncate(19);
        assert!(!is_worth(&content));
    }

    /// A body of two thirds of a block would get a whole one.
    #[test]
    fn a_pack_has_little_padding_whatever_the_size_of_its_bodies() {
        for percent in 1..=120 {
            let mut content = content_with(|_| Limits::SMALL.pack_block_bytes as usize * percent / 100);
            let bytes = content.lay_out(&Limits::SMALL).bytes()
                - LENGTH_BYTES
                - PackEntry::encode_all(&content.entries).len();
            assert!(bytes * 100 <= content.body_bytes * 107, "bodies of {percent} % of a block");
        }
    }

    #[test]
    fn bodies_are_where_the_directory_says_and_most_in_one_block() {
        let mut content = content_with(|number| if number == 7 { 0 } else { 5000 + 50 * number });
        let mut pieces = content.lay_out(&Limits::SMALL);
        let mut pack = vec![1; pieces.bytes()];
        for part in pack.chunks_mut(1000) {
            assert_eq!(pieces.fill(part).now_or_never().unwrap().unwrap(), part.len());
        }
        let end = LENGTH_BYTES + u32::from_le_bytes(pack[..4].try_into().unwrap()) as usize;
        let directory = PackEntry::decode_all(&pack[LENGTH_BYTES..end]).unwrap();
        assert_eq!(directory, content.entries);
        let padding_left = content.body_bytes / PADDING_SHARE_MAX - (pack.len() - end - content.body_bytes);
        for (entry, (body, _)) in directory.iter().zip(&content.bodies) {
            let range = entry.offset as usize..(entry.offset + entry.len) as usize;
            assert!(range.start >= end && pack[range.clone()] == body[..]);
            let block = Limits::SMALL.pack_block_bytes as usize;
            let left = block - range.start % block;
            assert!(range.len() <= left || left > padding_left.min(range.len() / 2), "{range:?}");
        }
    }
}
