//! Writes the chunks of a body to the disks of a set, one stripe after another ([`super::stripes`]).
//!
//! What must hold:
//! - The body is read directly into the buffer that is encoded, hashed and written. While one stripe is being
//!   written, the next one is read. If few clients are writing, up to [`FAST_STRIPES_MAX`] writes are in
//!   flight, each with one stripe or several small stripes. Beyond that, only stripes whose hashing lags
//!   behind are buffered ([`crate::digest::lanes`]).
//! - A part is reported as written only if at least K+1 chunks are flushed, so that every acknowledged object
//!   has redundancy, unless the code is 1+0. Chunks that were not written are marked as missing.
//! - If failures during the write leave at least K chunks but fewer than the write quorum, the part is copied
//!   to the remaining disks before it is reported as written. So is a part that has lost chunks in the restart
//!   of one node, and could not be read during the restart of the next. A node that stops waits for the writes
//!   that would have fewer than K chunks without it ([`crate::core::open_uploads`]).
//! - Once enough chunks are written, the write waits only briefly for the rest. A disk or node that hangs
//!   therefore costs a chunk, but does not fail the write.
//! - For each disk that is out of service, the part has one data chunk less, so that it keeps its M parity
//!   chunks. Once only one data chunk is left, the chunks of further such disks are marked as missing, and
//!   are written when the disks return. Slow and full disks get no chunk either, as long as the part keeps M
//!   parity chunks. A pack leaves out a slow disk only if that disk is very slow.
//! - A small body of known length is *narrow*: it uses the number of data chunks that takes the fewest pages,
//!   plus all M parity chunks. It therefore survives the loss of any M disks, and its write tolerates as many
//!   failures as the write of a large body. A narrow part counts as complete, and is not repaired.
//! - A copy that replaces a stored part (`Wanted::All`) must not have less redundancy than that part. The
//!   copy therefore leaves out no disk, and is abandoned unless all its data chunks and all M parity chunks
//!   are written. A small copy is narrow like any other small body.

use super::blocks;
use super::keep_open;
use super::read::PartStream;
use super::slow_uploads::{StripeMemory, UploadMemory};
use super::stripes::{EncodedStripe, Stripe, StripeReader};
use super::write_through::{self, NewBlock};
use crate::api::{BodyBlock, BodyError, BodySource, ObjectError};
use crate::body::block_reader::{BlockReader, BlockStream};
use crate::body::preceded::Preceded;
use crate::core::Core;
use crate::core::background::priority::{Class, Pacer};
use crate::core::budgets::budget::Reservation;
use crate::core::open_uploads::OpenUpload;
use crate::digest::BodyDigest;
use crate::digest::lanes::{BodyHash, LaneHash};
use crate::map::{DiskIndex, NewPlacement};
use crate::net::message::{Block, ChunkId, Refusal, request};
use crate::records::manifest::{ChunkOwner, Part, Placement};
use crate::stats::counters::count;
use crate::stats::timings::Wait;
use crate::times;
use buckets_env::{AlignedBytes, Instant};
use buckets_md5::Md5;
use buckets_md5::sha256::Sha256;
use buckets_ring::coding::Coding;
use buckets_ring::id::{BucketId, ObjectId};
use buckets_ring::placement;
use buckets_stripe::{Codec, StripeLayout, data_chunks_for};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{Either, join_all, select};
use futures::stream::{FuturesUnordered, StreamExt};
use std::cell::Cell;
use std::future::poll_fn;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;

/// The maximum number of stripes of a client's body in flight to fast disks. Stripes that share a write count
/// as one. A core receives a stripe in about 0.3 ms, so this lets it keep receiving while a write takes a few
/// milliseconds.
const FAST_STRIPES_MAX: usize = 8;
/// The maximum number of stripes in flight if the disks are not fast, or if no client is waiting for the
/// body.
const USUAL_STRIPES_MAX: usize = 2;

/// If the erasure code has at most this many data chunks and at most this many parity chunks, a fast upload
/// writes its stripes in pairs. That halves the number of messages and writes. A pair takes no more memory
/// than one stripe of 4+4. With 1+0, two pairs share a write.
const PAIRED_CHUNKS_MAX: usize = 2;
/// Stripes are written in pairs from this stripe number on. For a shorter body, it matters more that the
/// disks start writing early.
const PAIRED_FROM: u32 = 8;

/// How many chunks a new part must have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// The write quorum, so that a waiting client is not held up by slow or failed disks. A pack needs all of
    /// its chunks, but may leave out disks from the start.
    Enough,
    /// All data chunks and all M parity chunks, however long that takes.
    All,
}

/// Writes a body as one part. If the write fails, the part's chunks are removed. `length` is the decoded
/// length of the body, if the client sent it.
pub(crate) fn write_part(
    core: &Rc<Core>,
    object: ObjectId,
    owner: &ChunkOwner,
    length: Option<u64>,
    body: &mut dyn BodySource,
    digest: &mut BodyDigest,
) -> impl Future<Output = Result<Part, ObjectError>> {
    write_part_with(core, object, owner, length, body, digest, (WriteOptions::default(), None))
}

/// Options for writing a client's body. They are all off for the node's own writes.
#[derive(Clone, Copy, Default)]
pub(crate) struct WriteOptions {
    /// On a single disk, allows the write to return before the chunk's record is durable: see
    /// [`super::shared_flush`].
    pub(crate) shares_flush: bool,
    /// The blocks may be cached while they are written: see [`write_through`].
    pub(crate) may_cache: bool,
}

/// Writes a body as one part like [`write_part`], with the given `WriteOptions`. A client's body comes
/// with the `UploadMemory` that limits what a slow client can hold.
pub(crate) async fn write_part_with(
    core: &Rc<Core>,
    object: ObjectId,
    owner: &ChunkOwner,
    length: Option<u64>,
    body: &mut dyn BodySource,
    digest: &mut BodyDigest,
    (WriteOptions { shares_flush, may_cache }, upload): (WriteOptions, Option<&UploadMemory>),
) -> Result<Part, ObjectError> {
    let place = || PartWriter::place(core, object, owner, length, &[], Wanted::Enough);
    let mut writer = place()?;
    if may_cache {
        writer.cached_bytes_max = write_through::cached_bytes_max(core, owner, length);
    }
    // Check for a single disk again, because the part may have been placed on a disk that was just added.
    writer.is_lazy = shares_flush && core.map.has_single_disk();
    match writer.run(place, length, body, digest, upload).await {
        Ok(size) if writer.is_safe() && !writer.is_exposed_to_next_restart() => Ok(writer.into_part(size)),
        Ok(size) => {
            let is_safe = writer.is_safe();
            let mut lost = writer.lost();
            // The copy reads the chunks that are left, so their nodes are needed until it has ended.
            let open = writer.open.take();
            let returned = open.as_ref().map(OpenUpload::returned_disks).unwrap_or_default();
            lost.retain(|disk| !returned.contains(disk));
            let degraded = writer.into_part(size);
            count(&core.counters.parts_copied, 1);
            let copied = Box::pin(copy_degraded(core, &degraded, owner, lost)).await;
            if copied.is_err() && is_safe {
                if let Some(open) = open {
                    open.end_after_commit();
                }
                return Ok(degraded);
            }
            // Drop the degraded part in the background, because some of its disks may hang.
            let core = core.clone();
            core.env.clone().spawn(async move {
                drop_part(&core, &degraded).await;
            });
            copied
        }
        Err(error) => {
            writer.drop_chunks().await;
            Err(error)
        }
    }
}

/// Copies a part that has lost too many chunks while it was written. The copy avoids the disks in
/// `lost`. The client's body is gone by now, so a copy that loses disks too is repeated without them.
async fn copy_degraded(
    core: &Rc<Core>,
    part: &Part,
    owner: &ChunkOwner,
    mut lost: Vec<DiskIndex>,
) -> Result<Part, ObjectError> {
    let pacer = Pacer::begin(core, Class::Clients);
    let mut failed = Vec::new();
    match copy_noting(core, part, [owner; 2], (&lost, &mut failed), Wanted::Enough, &pacer).await {
        Err(ObjectError::Unavailable(_)) if !failed.is_empty() => {
            lost.extend(failed);
            copy_part(core, part, [owner; 2], &lost, Wanted::Enough, &pacer).await
        }
        copied => copied,
    }
}

/// Copies a part that belongs to `former` into a new part for `owner`. The copy gets a new id and the current
/// erasure code of the owner's partition, and avoids the disks in `lost`.
pub(crate) async fn copy_part(
    core: &Rc<Core>,
    part: &Part,
    owners: [&ChunkOwner; 2],
    lost: &[DiskIndex],
    wanted: Wanted,
    pacer: &Pacer<'_>,
) -> Result<Part, ObjectError> {
    copy_noting(core, part, owners, (lost, &mut Vec::new()), wanted, pacer).await
}

/// Like [`copy_part`]. If the copy fails, `failed` gets the disks that did not take their chunks.
async fn copy_noting(
    core: &Rc<Core>,
    part: &Part,
    [former, owner]: [&ChunkOwner; 2],
    (lost, failed): (&[DiskIndex], &mut Vec<DiskIndex>),
    wanted: Wanted,
    pacer: &Pacer<'_>,
) -> Result<Part, ObjectError> {
    let _turn = core.wait_to_copy_part(part.size).await;
    let object = ObjectId::from_random(core.env.random_id());
    let place = || PartWriter::place(core, object, owner, Some(part.size), lost, wanted);
    let mut writer = place()?;
    let stream = PartStream::uncached(core, part, &Rc::new(former.clone()))?;
    let k = writer.codec.k() as u64;
    let n = writer.disks.len() as u64;
    let mut body = BlockReader::new(PacedStream { pacer, stream, k, n });
    let mut digest = BodyDigest::off();
    match writer.run(place, Some(part.size), &mut body, &mut digest, None).await {
        Ok(size) if writer.is_safe() => {
            Ok(Part { object, placement: writer.into_part(size).placement, ..part.clone() })
        }
        ended => {
            *failed = writer.lost();
            writer.drop_chunks().await;
            Err(match ended {
                // Unwrap the error, because the source is a stored part rather than a client's body.
                Err(ObjectError::Body(BodyError::Source(error))) => *error,
                Err(error) => error,
                Ok(_) => too_few(),
            })
        }
    }
}

/// Streams the body of a part no faster than the operator's bandwidth limit (the throttle) allows a copy to
/// be written. The copy has `k` data chunks and `n` chunks in total.
struct PacedStream<'a> {
    pacer: &'a Pacer<'a>,
    stream: PartStream,
    k: u64,
    n: u64,
}

impl BlockStream for PacedStream<'_> {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        let Some(block) = self.stream.next().await? else { return Ok(None) };
        self.pacer.wait_to_write((block.len() as u64 * self.n).div_ceil(self.k)).await;
        Ok(Some(block))
    }
}

fn too_few() -> ObjectError {
    ObjectError::Unavailable("too few disks accepted the write".into())
}

/// Removes the chunks of a part that nothing refers to. Chunks on lost disks are removed when those disks
/// return ([`crate::disks::unreferenced_chunks`]).
pub(crate) async fn drop_part(core: &Rc<Core>, part: &Part) -> Vec<Result<(), Refusal>> {
    let places = part.placement.disks.iter().enumerate();
    // During a move, two disks may have the chunk.
    let chunks = places.flat_map(|(number, place)| {
        let place = core.map.place(part.placement.partition, *place);
        let disks = place.map(|place| [Some(place.disk), place.moving.and_then(|moving| moving.from)]);
        let chunk = ChunkId { object: part.object, number: number as u8 };
        let is_there =
            |disk: &DiskIndex| !core.map.disk(*disk).is_lost() && !core.map.disk(*disk).is_removed();
        disks.into_iter().flatten().flatten().filter(is_there).map(move |disk| (disk, chunk))
    });
    join_all(chunks.map(|(disk, chunk)| core.ask_disk(disk, request::ChunkDrop { disk, chunk }))).await
}

/// The number of a chunk, and whether its disk has written it.
type ChunkAnswer = (usize, Result<(), Refusal>);

struct PartWriter<'a> {
    core: &'a Rc<Core>,
    object: ObjectId,
    owner: Bytes,
    partition: u16,
    /// The disks of the partition.
    target: NewPlacement,
    codec: Rc<Codec>,
    layout: StripeLayout,
    /// See [`Placement::narrowed_by`].
    narrowed_by: u8,
    /// For each chunk, the index of its disk in `target`.
    places: Vec<u8>,
    /// The disk of each chunk. An entry is `None` if the disk was left out from the start, or if writing the
    /// chunk failed.
    disks: Vec<Cell<Option<DiskIndex>>>,
    /// The number of chunks that are sent to a disk. The chunks of absent disks have higher numbers.
    present: usize,
    /// A slow disk that gets a chunk of this part, to probe whether it has recovered.
    on_trial: Option<DiskIndex>,
    wanted: Wanted,
    /// The number of chunks that must be flushed.
    quorum: usize,
    /// Whether the part is a pack of many small bodies.
    is_pack: bool,
    /// Data blocks are cached only within this many bytes from the start of the body.
    cached_bytes_max: u64,
    /// Whether the chunk's record is flushed with the next write of the log, instead of being waited for.
    is_lazy: bool,
    full: Cell<bool>,
    /// The running MD5 of the body, or `None` if it is not needed.
    md5: Option<BodyHash<Md5>>,
    /// The running SHA-256, if the body has delegated that computation to this writer.
    sha256: Option<BodyHash<Sha256>>,
    /// Set in a cluster, if the part may have several stripes and does not need all its chunks.
    open: Option<OpenUpload>,
}

impl<'a> PartWriter<'a> {
    /// Chooses the disks and the erasure code. `length` is the stored length of the body.
    fn place(
        core: &'a Rc<Core>,
        object: ObjectId,
        owner: &ChunkOwner,
        length: Option<u64>,
        without: &[DiskIndex],
        wanted: Wanted,
    ) -> Result<PartWriter<'a>, ObjectError> {
        let is_pack = owner.bucket == BucketId::PACKS;
        let target = core.map.disks_for_key(owner.bucket, &owner.key);
        let owner = owner.encode();
        let partition = target.partition;
        let planned = target.coding;
        let takes = |place: &u8| {
            let disk = target.disks[usize::from(*place)];
            core.map.in_service(disk) && !without.contains(&disk)
        };
        let order = placement::place(object, planned.n(), 0);
        let mut places: Vec<u8> = order.as_slice().iter().copied().filter(takes).collect();
        let (on_trial, needed) = match wanted {
            Wanted::Enough => {
                leave_out_full(core, &target.disks, planned, &mut places);
                let needed = planned.needed_for_data();
                (leave_out_slow(core, &target.disks, planned, is_pack, &mut places), needed)
            }
            Wanted::All => (None, planned.n()),
        };
        let missing = usize::from(planned.n()) - places.len();
        let possible = if places.len() >= usize::from(needed) {
            u8::try_from(missing).ok().and_then(|missing| planned.degraded(missing))
        } else {
            None
        };
        let possible = possible.ok_or_else(|| {
            ObjectError::Unavailable(format!(
                "{missing} of the {} disks of a partition are not available; writes need at least {needed}",
                planned.n()
            ))
        })?;
        let k = match length {
            Some(length) if !is_pack => data_chunks_for(length, possible.k(), possible.m()),
            _ => possible.k(),
        };
        let narrowed_by = possible.k() - k;
        // The order begins at a random place, so small parts that use fewer disks are still spread evenly.
        places.truncate(usize::from(possible.n() - narrowed_by));
        let quorum = match wanted {
            // The write quorum is at least k + 1 chunks, unless the code has no parity.
            Wanted::Enough if !is_pack => possible.write_quorum() - narrowed_by,
            // A pack also needs all its chunks, because it replaces inline bodies that were replicated to all
            // voters. If a chunk fails, the pack is rewritten to the remaining disks.
            Wanted::Enough | Wanted::All => possible.n() - narrowed_by,
        };
        // The part always keeps the planned number of parity chunks. Only a part with a single data chunk can
        // need more disks for that than are available.
        let coding = Coding::new(k, planned.m()).unwrap_or(possible);
        let absent = order.as_slice().iter().copied().filter(|place| !places.contains(place));
        let absent: Vec<u8> = absent.take(usize::from(coding.m() - possible.m())).collect();
        let codec = core.codecs.for_coding(coding);
        let layout = match StripeLayout::from_stored(coding.k(), core.limits.pack_block_bytes) {
            Some(of_packs) if is_pack => of_packs,
            _ => StripeLayout::for_data_chunks(coding.k()),
        };
        let disks = places.iter().map(|place| Some(target.disks[usize::from(*place)]));
        let disks = disks.chain(absent.iter().map(|_| None)).map(Cell::new).collect();
        let present = places.len();
        places.extend(absent);
        debug_assert!(
            k <= quorum && usize::from(quorum) <= present,
            "{quorum} of {present} chunks, {k} with data"
        );
        debug_assert!(places.len() <= usize::from(coding.n()), "a place would get no chunk");
        Ok(PartWriter {
            core,
            object,
            owner,
            partition,
            target,
            codec,
            layout,
            narrowed_by,
            places,
            disks,
            present,
            on_trial,
            wanted,
            quorum: quorum.into(),
            is_pack,
            cached_bytes_max: 0,
            is_lazy: false,
            full: Cell::new(false),
            md5: None,
            sha256: None,
            open: None,
        })
    }

    /// Writes the whole body, and returns its length. `place` is called to choose the disks again if the
    /// topology has changed.
    async fn run(
        &mut self,
        place: impl Fn() -> Result<PartWriter<'a>, ObjectError>,
        length: Option<u64>,
        body: &mut dyn BodySource,
        digest: &mut BodyDigest,
        upload: Option<&UploadMemory>,
    ) -> Result<u64, ObjectError> {
        let generation = self.core.map.generation();
        let codecs = &self.core.codecs;
        let computes_sha256 = codecs.sha256_lanes.is_some() && body.delegate_sha256();
        let head = match upload {
            Some(upload) => upload.probe(self.core, length, body).await?,
            None => None,
        };
        let mut whole_body = Preceded::new(head, body);
        let usual_layout = self.layout;
        let (memory, layout) = StripeMemory::with_layout(self.core, upload, usual_layout, length);
        self.layout = layout;
        // A single stripe is written at one moment, so it cannot lose chunks in one restart after another.
        let is_long = length.is_none_or(|length| length > u64::from(layout.stripe_bytes()));
        if is_long && self.wanted == Wanted::Enough {
            self.open = self.core.open_upload();
        }
        let mut reader = StripeReader { core: self.core, length, body: &mut whole_body, digest, memory };
        let first = reader.fill(self.layout, self.written_at_once(0), 0).await?;
        // The topology may have changed while a slow client was sending the first stripe. A move waits only
        // for writes that a disk knows of, and no disk knows of this write yet, so choose the disks again.
        if self.core.map.generation() != generation
            && let Ok(newer) = place()
            && newer.layout == usual_layout
        {
            // The new writer does not use a lazy chunk record, because it may use disks whose logs do not get
            // the manifest.
            let open = self.open.take();
            *self = PartWriter { cached_bytes_max: self.cached_bytes_max, layout, open, ..newer };
        }
        if let Some(open) = &self.open {
            open.begin_chunks(self.codec.k(), self.disks.iter().filter_map(Cell::get));
        }
        self.md5 = reader.digest.needs_md5().then(|| codecs.md5_lanes.begin(length));
        if computes_sha256 {
            self.sha256 = codecs.sha256_lanes.as_ref().map(|lanes| lanes.begin(length));
        }
        let codec = self.codec.clone();
        let mut next = first.map(|stripe| stripe.encode(&codec));
        let mut size = 0;
        let mut stripes = 0;
        let mut finished = false;
        let mut writes = Vec::new();
        let mut outcome = Ok(());
        // The reservation from the `extra_stripes` budget, which the next stripe needs if earlier stripes are
        // still in flight.
        let mut extra = None;
        while let Some(encoded) = next {
            size += encoded.stripe.body_bytes as u64;
            stripes = encoded.stripe.number + encoded.stripe.count;
            finished = encoded.stripe.is_last;
            writes.push(Box::pin(self.write(encoded, extra.take())));
            if finished {
                break;
            }
            let core = self.core;
            let numbers = self.written_at_once(stripes);
            let fill = async {
                // Submit the disk I/O now, so that this stripe is written while the next one is received.
                core.env.start_disk_io().await;
                let filled = reader.fill(layout, numbers, size).await;
                // Encode immediately, while the data is still in the CPU cache. The disks may need longer to
                // finish the previous write.
                filled.map(|stripe| stripe.map(|stripe| stripe.encode(&codec)))
            };
            let all_written = wait_for_writes(&mut writes, 0, &mut outcome);
            let filled = match select(pin!(all_written), pin!(fill)).await {
                Either::Left(((), fill)) => keep_open::during(core, self.object, &self.disks, fill).await,
                Either::Right((filled, _)) => filled,
            };
            while !writes.is_empty() {
                if writes.len() < self.stripes_max() {
                    extra = core.budgets.extra_stripes.try_take(1);
                }
                if extra.is_some() {
                    break;
                }
                let left = writes.len() - 1;
                wait_for_writes(&mut writes, left, &mut outcome).await;
            }
            if writes.is_empty() && self.yields_to_clients() {
                core.env.sleep(times::PACK_WRITE_PAUSE).await;
            }
            next = match filled {
                Ok(filled) if outcome.is_ok() => filled,
                Ok(_) => None,
                Err(error) => {
                    outcome = outcome.and(Err(error));
                    None
                }
            };
        }
        drop(extra);
        // Wait for the writes even after an error, because the chunks are removed next.
        wait_for_writes(&mut writes, 0, &mut outcome).await;
        // A full disk aborts the chunk, and then rejects later stripes with a different error, which may
        // arrive first. Report `NoSpace` in that case too.
        outcome.map_err(|error| match error {
            ObjectError::Unavailable(_) if self.full.get() => ObjectError::NoSpace,
            error => error,
        })?;
        debug_assert!(length.is_none_or(|length| length == size), "{size} bytes were written of {length:?}");
        if !finished {
            self.finish(stripes).await?;
        }
        drop(writes);
        let StripeReader { body, digest, .. } = reader;
        if let Some(sha256) = self.sha256.take() {
            body.verify_sha256(sha256.finish().await.finish())?;
        }
        if let Some(md5) = self.md5.take() {
            digest.set_md5(md5.finish().await);
        }
        Ok(size)
    }

    /// The stripes that may share one write to each disk, beginning with `first`.
    fn written_at_once(&self, first: u32) -> Range<u32> {
        let has_small_stripes = self.codec.k().max(self.codec.m()) <= PAIRED_CHUNKS_MAX;
        let count = if self.is_pack {
            // The blocks of a pack are small, so one write combines as many as fit into one block of an
            // ordinary body.
            let blocks =
                StripeLayout::for_data_chunks(self.layout.k()).block_bytes() / self.layout.block_bytes();
            if self.yields_to_clients() { blocks.div_ceil(2) } else { blocks }
        } else if has_small_stripes && first >= PAIRED_FROM && self.is_fast_upload() {
            if self.disks.len() == 1 { 4 } else { 2 }
        } else {
            1
        };
        first..first + count
    }

    /// How many stripes may be in flight now. Stripes that share a write count as one.
    fn stripes_max(&self) -> usize {
        if self.yields_to_clients() {
            1
        } else if self.is_fast_upload() {
            FAST_STRIPES_MAX
        } else {
            USUAL_STRIPES_MAX
        }
    }

    /// Whether this writer yields to clients, by making one short write at a time and pausing after each.
    fn yields_to_clients(&self) -> bool {
        self.is_pack && self.core.do_packs_yield()
    }

    /// Whether a client is waiting for this write, and all of the part's disks are fast.
    fn is_fast_upload(&self) -> bool {
        let now = self.core.env.now();
        let latencies = &self.core.latencies.writes;
        let is_fast = |disk| !latencies.has_queue(disk, times::FAST_WRITE_MAX, now);
        self.wanted == Wanted::Enough && !self.is_pack && self.disks.iter().filter_map(Cell::get).all(is_fast)
    }

    /// Writes the blocks of a stripe to all disks in parallel, while the body is hashed. Holds `_extra` until the write has ended.
    async fn write(
        &self,
        EncodedStripe { stripe, parity }: EncodedStripe,
        _extra: Option<Reservation>,
    ) -> Result<(), ObjectError> {
        let k = self.codec.k();
        let Stripe { number, count, body_bytes, block_bytes, slot_bytes, data, held: _held, is_last } =
            stripe;
        let data = data.freeze();
        let parity = parity.freeze();
        let slot = |chunk: usize| -> AlignedBytes {
            let (buffer, at) = if chunk < k { (&data, chunk) } else { (&parity, chunk - k) };
            buffer.slice(at * slot_bytes..(at + 1) * slot_bytes)
        };
        // Cache the blocks right before sending the appends, so that a core that gets both messages is woken
        // only once.
        self.cache_blocks(number..number + count, block_bytes as u32, slot);
        let appends = self.disks.iter().enumerate().map(|(chunk, disk)| {
            let request = disk.get().map(|disk| {
                let append = request::ChunkAppend {
                    disk,
                    chunk: ChunkId { object: self.object, number: chunk as u8 },
                    block: number,
                    data: slot(chunk),
                    len: block_bytes as u32,
                    finish: is_last.then(|| self.owner.clone()),
                };
                (disk, append)
            });
            let core = self.core;
            let is_lazy = self.is_lazy && is_last;
            request.map(|(disk, append)| async move {
                // `append_with_lazy_record` is called directly instead of being sent as a request. It cannot
                // overtake an earlier append in another core's queue, because with a single disk this core
                // has served all appends of the chunk itself.
                let send = || {
                    if is_lazy && core.map.has_single_disk() {
                        Either::Left(blocks::append_with_lazy_record(core, append))
                    } else {
                        Either::Right(core.ask_disk(disk, append))
                    }
                };
                (chunk, timed(core, disk, send).await)
            })
        });
        let written = pin!(self.gather(appends.flatten()).map(|answers| self.note(answers)));
        // Iterate over the blocks in body order. Each slot holds one block of each stripe.
        let body = (0..count as usize * k).map(|block| {
            let at = block % k * slot_bytes + block / k * block_bytes;
            data.slice(at..at + block_bytes.min(body_bytes.saturating_sub(block * block_bytes)))
        });
        let written = pin!(hash_during(self.sha256.as_ref(), body.clone(), is_last, written));
        hash_during(self.md5.as_ref(), body, is_last, written).await
    }

    /// Caches the data blocks of `stripes`, each of `block_bytes`. `slot` returns the blocks of one chunk, with their padding.
    fn cache_blocks(&self, stripes: Range<u32>, block_bytes: u32, slot: impl Fn(usize) -> AlignedBytes) {
        if u64::from(stripes.start) * u64::from(self.layout.stripe_bytes()) >= self.cached_bytes_max {
            return;
        }
        let data_disks = self.disks.iter().take(self.codec.k()).enumerate();
        let blocks = data_disks.filter_map(|(at, disk)| Some((at, disk.get()?))).flat_map(|(at, disk)| {
            let chunk = ChunkId { object: self.object, number: at as u8 };
            let slot = slot(at);
            let padded_bytes = slot.len() / stripes.len();
            stripes.clone().enumerate().map(move |(index, number)| {
                let data = slot.slice(index * padded_bytes..(index + 1) * padded_bytes);
                NewBlock { disk, chunk, number, block: Block { data, len: block_bytes } }
            })
        });
        let first_block_bytes = if stripes.start == 0 { block_bytes } else { self.layout.block_bytes() };
        write_through::cache(self.core, first_block_bytes, blocks);
    }

    /// Flushes and records all chunks, which have `blocks` blocks.
    async fn finish(&self, blocks: u32) -> Result<(), ObjectError> {
        let finishes = self.disks.iter().enumerate().map(|(number, disk)| {
            let chunk = ChunkId { object: self.object, number: number as u8 };
            let core = self.core;
            let owner = self.owner.clone();
            let disk = disk.get();
            disk.map(|disk| async move {
                let send = || core.ask_disk(disk, request::ChunkFinish { disk, chunk, blocks, owner });
                (number, timed(core, disk, send).await)
            })
        });
        let answers = self.gather(finishes.flatten()).await;
        self.note(answers)
    }

    /// Collects the disks' replies, each with its chunk number, and records the time spent waiting.
    async fn gather<F: Future<Output = ChunkAnswer>>(
        &self,
        asks: impl Iterator<Item = F>,
    ) -> Vec<ChunkAnswer> {
        let env = &self.core.env;
        let start = env.now();
        let answers = self.gather_in_time(asks).await;
        self.core.current.note(|timings| timings.waited(Wait::WriteChunks, start, env.now()));
        answers
    }

    /// Collects the disks' replies. Once enough chunks are written, disks that do not reply within a short
    /// time count as failed.
    async fn gather_in_time<F: Future<Output = ChunkAnswer>>(
        &self,
        asks: impl Iterator<Item = F>,
    ) -> Vec<ChunkAnswer> {
        let mut asks: FuturesUnordered<F> = asks.collect();
        let mut answers: Vec<ChunkAnswer> = Vec::with_capacity(asks.len());
        let mut written = 0;
        let awaited = match self.wanted {
            // Wait without a timeout for only K chunks, because a node that hangs may hold the other M disks.
            // K chunks are enough to copy the part to other disks.
            Wanted::Enough => self.codec.k(),
            Wanted::All => self.disks.len(),
        };
        while written < awaited
            && let Some(answer) = asks.next().await
        {
            written += usize::from(answer.1.is_ok());
            answers.push(answer);
        }
        if asks.is_empty() {
            return answers;
        }
        let core = self.core;
        let start = core.env.now();
        let mut timeout = pin!(core.env.sleep(times::TRIAL_TIMEOUT).fuse());
        let mut waits_for_trial = true;
        loop {
            futures::select_biased! {
                answer = asks.select_next_some() => answers.push(answer),
                complete => break,
                () = timeout => {
                    if !waits_for_trial {
                        break;
                    }
                    waits_for_trial = false;
                    let late = if core.options.hard_disks {
                        times::LATE_HARD_DISK_TIMEOUT
                    } else {
                        times::LATE_CHUNK_TIMEOUT
                    };
                    timeout.set(core.env.sleep(late - times::TRIAL_TIMEOUT).fuse());
                }
            }
            if asks.is_empty() {
                return answers;
            }
            if !waits_for_trial && self.has_all_but_trial(&answers) {
                break;
            }
        }
        for (chunk, disk) in self.late(&answers) {
            let now = core.env.now();
            // Record at least `LATE_CHUNK_TIMEOUT`. A probe of a slow disk times out sooner, but is equally
            // good evidence that the disk is slow.
            core.latencies.writes.note(disk, now.since(start).max(times::LATE_CHUNK_TIMEOUT), now);
            core.current.note(|timings| timings.disk_answered(disk, true, now.since(start)));
            count(&core.counters.chunks_abandoned, 1);
            // The abort only affects an unfinished chunk, so it is harmless if the chunk has been finished in
            // the meantime.
            let name = ChunkId { object: self.object, number: chunk as u8 };
            let core = core.clone();
            core.env.clone().spawn(async move {
                let _ = core.ask_disk(disk, request::ChunkAbort { disk, chunk: name }).await;
            });
            answers.push((chunk, Err(Refusal::Unknown)));
        }
        answers
    }

    /// The chunks whose disks have not replied.
    fn late(&self, answers: &[ChunkAnswer]) -> Vec<(usize, DiskIndex)> {
        let written_to = self.disks.iter().enumerate().filter_map(|(chunk, disk)| Some((chunk, disk.get()?)));
        written_to.filter(|(chunk, _)| answers.iter().all(|(answered, _)| answered != chunk)).collect()
    }

    /// Whether a quorum of chunks is written, and the only missing reply is from the slow disk that is being
    /// probed.
    fn has_all_but_trial(&self, answers: &[ChunkAnswer]) -> bool {
        let written = answers.iter().filter(|(_, answer)| answer.is_ok()).count();
        written >= self.quorum && self.late(answers).iter().all(|(_, disk)| Some(*disk) == self.on_trial)
    }

    /// Marks failed chunks as missing; fails if too few are left.
    fn note(&self, answers: Vec<ChunkAnswer>) -> Result<(), ObjectError> {
        let mut last = None;
        for (chunk, answer) in answers {
            if let Err(refusal) = answer {
                tracing::debug!(chunk, %refusal, object = %self.object, "writing a chunk failed");
                let is_full = refusal == Refusal::NoSpace;
                self.full.set(self.full.get() || is_full);
                let failed = self.disks[chunk].take();
                if let (Some(open), Some(disk)) = (&self.open, failed) {
                    open.note_failed(disk);
                }
                if is_full {
                    let disk = self.target.disks[usize::from(self.places[chunk])];
                    self.core.partitions.repairs.note_full_for_writes(disk, self.core.env.now());
                }
                last = Some(refusal);
            }
        }
        // A part that is still readable can be copied to the remaining disks, unless a disk was full. A pack
        // is copied even then, because the other disks may have room.
        let may_copy = self.wanted == Wanted::Enough && (!self.full.get() || self.is_pack);
        if self.is_safe() || may_copy && self.written() >= self.codec.k() {
            return Ok(());
        }
        Err(match last {
            _ if self.full.get() => ObjectError::NoSpace,
            Some(Refusal::Overloaded) => ObjectError::SlowDown,
            Some(Refusal::Object(error)) => error,
            _ => too_few(),
        })
    }

    /// The number of chunks that have not failed.
    fn written(&self) -> usize {
        self.disks.iter().filter(|disk| disk.get().is_some()).count()
    }

    /// Whether the part may be acknowledged.
    fn is_safe(&self) -> bool {
        self.written() >= self.quorum
    }

    /// See [`OpenUpload::is_exposed_to_next_restart`].
    fn is_exposed_to_next_restart(&self) -> bool {
        self.written() < self.present
            && self.open.as_ref().is_some_and(OpenUpload::is_exposed_to_next_restart)
    }

    /// Returns the disks on which writing a chunk failed. Disks that were absent from the start are not
    /// included, because they may have returned.
    fn lost(&self) -> Vec<DiskIndex> {
        let written = self.disks.iter().zip(&self.places).take(self.present);
        let lost = written.filter(|(disk, _)| disk.get().is_none());
        lost.map(|(_, place)| self.target.disks[usize::from(*place)]).collect()
    }

    fn into_part(self, size: u64) -> Part {
        let missing = self
            .disks
            .iter()
            .enumerate()
            .filter(|(_, disk)| disk.get().is_none())
            .fold(0u32, |missing, (chunk, _)| missing | 1 << chunk);
        count(&self.core.counters.chunks_unplaced, u64::from(missing.count_ones()));
        if let Some(open) = self.open {
            open.end_after_commit();
        }
        let placement = Placement {
            partition: self.partition,
            generation: self.target.generation,
            k: self.codec.k() as u8,
            m: self.codec.m() as u8,
            narrowed_by: self.narrowed_by,
            block_bytes: self.layout.block_bytes(),
            disks: self.places.iter().map(|place| self.target.first_place + place).collect(),
            missing,
        };
        Part {
            object: self.object,
            number: 0,
            size,
            encrypted_as: None,
            uncompressed_len: None,
            joined_sizes: Vec::new(),
            placement,
        }
    }

    async fn drop_chunks(&self) {
        let drops = self.disks.iter().enumerate().filter_map(|(chunk, disk)| {
            let chunk = ChunkId { object: self.object, number: chunk as u8 };
            disk.get().map(|disk| self.core.ask_disk(disk, request::ChunkDrop { disk, chunk }))
        });
        join_all(drops).await;
    }
}

/// Runs `write`, and meanwhile adds the pieces to the hash, if there is one.
async fn hash_during<H: LaneHash, T>(
    hash: Option<&BodyHash<H>>,
    pieces: impl Iterator<Item = AlignedBytes>,
    is_last: bool,
    write: impl Future<Output = T>,
) -> T {
    match hash {
        Some(hash) => hash.update_during(pieces.collect(), is_last, write).await,
        None => write.await,
    }
}

/// Waits until at most `left` stripes are being written. `outcome` keeps the first error.
async fn wait_for_writes(
    writes: &mut Vec<Pin<Box<impl Future<Output = Result<(), ObjectError>>>>>,
    left: usize,
    outcome: &mut Result<(), ObjectError>,
) {
    poll_fn(|cx| {
        // Poll the oldest write first. A disk only accepts blocks in order, and the blocks of several stripes
        // may be waiting for the same connection. The hashes need the same order.
        writes.retain_mut(|write| match write.as_mut().poll(cx) {
            Poll::Pending => true,
            Poll::Ready(written) => {
                if outcome.is_ok() {
                    *outcome = written;
                }
                false
            }
        });
        if writes.len() > left { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;
}

/// Removes full disks from `places`, if the remaining disks can hold a part with all its parity chunks.
fn leave_out_full(core: &Core, of_partition: &[DiskIndex], planned: Coding, places: &mut Vec<u8>) {
    let now = core.env.now();
    let is_full = |disk| core.partitions.repairs.is_full_for_writes(disk, now);
    let has_space = |place: &u8| !is_full(of_partition[usize::from(*place)]);
    let needed = planned.k().max(1 + planned.m());
    if places.iter().copied().filter(has_space).count() >= usize::from(needed) {
        places.retain(has_space);
    }
}

/// Removes slow disks from `places`, because they would delay every write. If more disks are slow than can be
/// left out, the disks that were most recently seen to be slow are removed first, because the others may have
/// recovered. For a pack, only disks slower than [`times::PACK_WRITE_MAX`] are removed.
///
/// Returns the disk that this part probes, if any. That disk was slow when it was last used, and stays in
/// `places` to test whether it has recovered.
fn leave_out_slow(
    core: &Core,
    of_partition: &[DiskIndex],
    planned: Coding,
    is_pack: bool,
    places: &mut Vec<u8>,
) -> Option<DiskIndex> {
    let now = core.env.now();
    let latencies = &core.latencies.writes;
    let disk_at = |place: &u8| of_partition[usize::from(*place)];
    let others: Vec<DiskIndex> = places.iter().map(disk_at).collect();
    let on_trial = others.iter().copied().find(|disk| latencies.is_on_trial(*disk, &others, now));
    let may_leave_out = |disk: DiskIndex| {
        Some(disk) != on_trial && (!is_pack || latencies.takes_longer_than(disk, times::PACK_WRITE_MAX, now))
    };
    let missing = usize::from(planned.n()) - places.len();
    // Limit how many disks are left out: the code needs at least one data chunk to keep its parity, and a
    // write needs at least K disks.
    let spare = places.len().saturating_sub(usize::from(planned.k()));
    for _ in 0..(usize::from(planned.k()) - 1).saturating_sub(missing).min(spare) {
        let slow_at = |disk: DiskIndex| {
            // Only one slow disk is probed at a time. Other disks that are due for a probe wait for the next
            // part, and are the last to be left out.
            let waits = on_trial.is_some() && latencies.is_on_trial(disk, &others, now);
            latencies.slow_at(disk, &others, now).or(waits.then_some(Instant(0)))
        };
        let candidates = places.iter().map(disk_at).enumerate().filter(|(_, disk)| may_leave_out(*disk));
        let Some((_, at)) = candidates.filter_map(|(at, disk)| Some((slow_at(disk)?, at))).max() else {
            break;
        };
        places.remove(at);
        count(&core.counters.slow_disks_left_out, 1);
    }
    on_trial
}

/// Calls `send` to write to a disk, and records the latency of that write.
async fn timed<F: Future<Output = Result<(), Refusal>>>(
    core: &Core,
    disk: DiskIndex,
    send: impl FnOnce() -> F,
) -> Result<(), Refusal> {
    let start = core.env.now();
    let under_way = core.latencies.writes.begin(disk, start);
    let answer = send().await;
    let now = core.env.now();
    core.current.note(|timings| timings.disk_answered(disk, true, now.since(start)));
    if answer.is_ok() {
        under_way.ended(now);
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::task::Waker;

    /// Both wait for a connection to a node. Another node wakes the second one first.
    #[test]
    fn the_blocks_of_the_first_stripe_are_sent_first() {
        let sent = RefCell::new(Vec::new());
        let wakers = RefCell::new(Vec::new());
        let write = |stripe: u32| {
            let sent = &sent;
            let wakers = &wakers;
            Box::pin(poll_fn(move |cx| {
                sent.borrow_mut().push(stripe);
                wakers.borrow_mut().push(cx.waker().clone());
                Poll::<Result<(), ObjectError>>::Pending
            }))
        };
        let mut writes = vec![write(1), write(2)];
        let mut outcome = Ok(());
        for _ in 0..2 {
            assert!(wait_for_writes(&mut writes, 0, &mut outcome).now_or_never().is_none());
            assert_eq!(sent.take(), [1, 2]);
            wakers.take().into_iter().rev().for_each(Waker::wake);
        }
    }
}
