//! Repairs a version during a restore: finds its damaged parts and replaces their bytes with the bytes from
//! the backup.
//!
//! What must hold:
//! - Only damage that the disks confirm justifies a replacement. A disk that does not answer does not count
//!   as damage.
//! - The new bytes must match the size, the ETag and the checksum in the local record ([`proof`]), and every
//!   slice that can still be read. The sender's claims about the bytes are not trusted. No part is replaced
//!   before all bytes that were sent have been verified.
//! - A new part gets a new id, and uses the data key of the version.

mod proof;

use super::{Receiver, SiteVersion};
use crate::api::{BodyError, BodySource, ChecksumAlgorithm, ETagDigest, Filling, ObjectError};
use crate::body::encryption::DataKey;
use crate::chunk::{WriteOptions, drop_part, lenders};
use crate::digest::BodyDigest;
use crate::net::message::request;
use crate::object::get::health::{ChunkState, HealthCheck};
use crate::object::get::{Found, ObjectReader, Purpose};
use crate::object::put::{BodyWriter, Stored, is_compressed};
use crate::partition::ask_leader_among_voters;
use crate::records::manifest::{Body, ChunkOwner, Manifest, PartRecord};
use buckets_ring::id::ObjectId;
use futures::{StreamExt, TryStreamExt, stream};
use proof::{DigestedBody, Proof};
use std::ops::Range;

/// The granularity at which damage makes bytes unreadable.
const SLICE_BYTES: usize = 32 << 10;
/// The number of bytes that one read fetches for the comparison. Only if that read fails is each slice read by itself.
const WINDOW_BYTES: u64 = 2 << 20;
/// The number of slices that are compared concurrently. Reading a damaged slice is slow, because the read
/// queries all disks for what is left of the part.
const SLICES_AT_ONCE: usize = 64;

fn cannot_mend(why: &str) -> ObjectError {
    ObjectError::Unsupported(format!(
        "the deployment has this version, but cannot read it, and cannot mend it: {why}"
    ))
}

/// A range of a body that is stored as one unit, and is therefore replaced as one unit.
struct Piece {
    range: Range<u64>,
    /// The id of the part, or of the pack that contains the body.
    id: ObjectId,
    /// Whether clients see this piece as several parts, for example after appended parts were joined.
    is_joined: bool,
    /// Whether the piece is stored at a remote store. An error from that store does not count as confirmed
    /// damage.
    is_remote: bool,
}

impl Piece {
    fn all_of(manifest: &Manifest) -> Vec<Piece> {
        if let Body::Packed(at) = manifest.body {
            return vec![Piece { range: 0..manifest.size, id: at.pack, is_joined: false, is_remote: false }];
        }
        let pieces = manifest.parts_with_ranges().map(|(range, part)| Piece {
            range,
            id: part.id(),
            is_joined: part.shown_count() > 1,
            is_remote: part.remote().is_some(),
        });
        pieces.filter(|piece| !piece.range.is_empty() && piece.range.end <= manifest.size).collect()
    }

    async fn is_damaged(&self, reader: &ObjectReader) -> Result<bool, ObjectError> {
        Ok(!self.is_remote && !is_readable(reader, self.range.clone()).await?)
    }
}

/// The version that is being repaired.
struct Target<'a> {
    manifest: &'a Manifest,
    owner: &'a ChunkOwner,
    reader: &'a ObjectReader,
    data_key: Option<&'a DataKey>,
}

/// New bytes that no record refers to yet.
struct Replacement {
    /// The [`Piece::id`] of the damaged piece.
    former: ObjectId,
    stored: Stored,
}

impl Receiver<'_> {
    /// If the key already has this version but cannot read it, returns the numbers of the parts that must be
    /// sent to [`Receiver::mend`]. Reads the version's chunks to find the damage. Returns only the number 0,
    /// which means the whole body, if a damaged part cannot be verified or replaced separately.
    pub async fn damaged_parts(self, version: &SiteVersion) -> Result<Vec<u16>, ObjectError> {
        let Some(found) = self.find_same(version).await? else { return Ok(Vec::new()) };
        if !self.lacks_chunks(version, true).await? {
            return Ok(Vec::new());
        }
        let manifest = found.manifest.clone();
        let own = SiteVersion::from_manifest(&manifest)?;
        let ends = own.part_sizes().scan(0, |end, size| {
            *end += size;
            Some(*end - size..*end)
        });
        let ranges: Vec<Range<u64>> = ends.collect();
        let reader = self.store.reader(self.key, found)?;
        let mut damaged = Vec::new();
        for piece in Piece::all_of(&manifest) {
            if !piece.is_damaged(&reader).await? {
                continue;
            }
            match (1..).zip(&ranges).find(|(_, range)| **range == piece.range) {
                Some((number, _)) if Proof::for_part(&manifest, &own, number).is_some() => {
                    damaged.push(number)
                }
                _ => return Ok(vec![SiteVersion::WHOLE_BODY]),
            }
        }
        Ok(damaged)
    }

    /// Repairs part `number`, which [`Receiver::damaged_parts`] has returned, by replacing its damaged pieces
    /// with data from `body`. `body` contains only the bytes of that part.
    pub async fn mend(
        self,
        number: u16,
        version: &SiteVersion,
        body: &mut dyn BodySource,
    ) -> Result<(), ObjectError> {
        let core = &self.store.core;
        let changed = || ObjectError::Conflict("the version was changed while it was being repaired".into());
        let found = self.find_same(version).await?.ok_or_else(changed)?;
        let manifest = found.manifest.clone();
        let of_version = ChunkOwner::of_version(self.bucket.id, self.key, manifest.object);
        let owner = found.kept_for.as_deref().cloned().unwrap_or(of_version);
        let own = SiteVersion::from_manifest(&manifest)?;
        let (range, _) =
            own.part(number).ok_or_else(|| cannot_mend("its parts differ from those in the backup"))?;
        let mut pieces = Piece::all_of(&manifest);
        pieces.retain(|piece| range.start <= piece.range.start && piece.range.end <= range.end);
        if pieces.iter().map(|piece| piece.range.end - piece.range.start).sum::<u64>()
            != range.end - range.start
        {
            return Err(ObjectError::Unavailable("its body has moved while it was being repaired".into()));
        }
        let proof = Proof::for_part(&manifest, &own, number).ok_or_else(|| {
            cannot_mend("its record has no digest against which the bytes of the backup could be verified")
        })?;
        let reader = self.store.reader(self.key, found)?;
        // Called only for its error: the call fails if the bytes may be on disks that do not answer.
        self.lacks_chunks(version, false).await?;
        let data_key = match &manifest.encryption {
            Some(sealed) => {
                Some(core.data_key(sealed, &manifest.sealed_owner(self.bucket.id, self.key), None).await?)
            }
            None => None,
        };
        let target =
            Target { manifest: &manifest, owner: &owner, reader: &reader, data_key: data_key.as_ref() };
        let mut body = DigestedBody::new(&proof, body);
        let mut replacements = Vec::new();
        let verified = async {
            for piece in &pieces {
                replacements.extend(Box::pin(self.receive_piece(&target, piece, &mut body)).await?);
            }
            let digests = body.finish().await?;
            // If nothing needs replacing, all bytes were readable and matched. An earlier attempt, or the
            // restore of the lender, has already repaired them.
            if replacements.is_empty() {
                return Ok(());
            }
            proof.check(&core.env, &digests, target.data_key).await.map_err(cannot_mend)
        };
        let mut outcome = verified.await;
        for replacement in replacements {
            if outcome.is_ok() {
                outcome = self.commit_replacement(&target, replacement).await;
            } else if let Stored::Chunked(unused) = &replacement.stored {
                drop_part(core, unused).await;
            }
        }
        outcome
    }

    /// Reads the bytes of one piece from `body`, and compares them with the stored bytes that are still
    /// readable. Stores the new bytes if the piece is damaged.
    async fn receive_piece(
        self,
        target: &Target<'_>,
        piece: &Piece,
        body: &mut dyn BodySource,
    ) -> Result<Option<Replacement>, ObjectError> {
        let core = &self.store.core;
        let Target { manifest, owner, reader, data_key } = *target;
        let is_damaged = piece.is_damaged(reader).await?;
        let mut body =
            ComparedBody { new: body, old: reader, rest: piece.range.clone(), received: Vec::new() };
        if !is_damaged {
            let mut buffer = vec![0; SLICE_BYTES];
            while body.fill(&mut buffer).await? > 0 {}
            return Ok(None);
        }
        if piece.is_joined && data_key.is_some() {
            return Err(cannot_mend(
                "it is an encrypted copy of an object with several parts; restore its original first",
            ));
        }
        let length = Some(piece.range.end - piece.range.start);
        let place = (owner.bucket, owner.key.as_str());
        let destination =
            lenders::destination(core, place, &manifest.headers, length, false, || core.env.random_u64())?;
        let writer = BodyWriter {
            core,
            object: ObjectId::from_random(core.env.random_id()),
            owner,
            inline_max: 0,
            is_compressed: !piece.is_joined && is_compressed(self.compression, self.key, &manifest.headers),
            key: data_key,
            options: WriteOptions::default(),
        };
        let digest = BodyDigest::new(ETagDigest::Crc64Nvme, None, ChecksumAlgorithm::Crc64Nvme);
        let (stored, _) = writer.write_to(&destination, length, &mut body, digest, None).await?;
        Ok(Some(Replacement { former: piece.id, stored }))
    }

    /// Makes the record of the version refer to the new bytes.
    async fn commit_replacement(
        self,
        target: &Target<'_>,
        replacement: Replacement,
    ) -> Result<(), ObjectError> {
        let core = &self.store.core;
        let owner = target.owner;
        let Replacement { former, stored } = replacement;
        let new =
            stored.part().ok_or_else(|| ObjectError::Internal("a repaired part was stored inline".into()))?;
        let record =
            PartRecord { etag: target.manifest.etag, modified_unix_ms: 0, checksum: None, part: new };
        let group = core.map.group_for(owner.bucket, &owner.key);
        let request = |replica| request::MendPart {
            group,
            replica,
            owner: owner.clone(),
            former,
            part: Box::new(record.clone()),
        };
        // After a failure the chunks are kept, because another voter may have committed them.
        // `pending_chunks` decides later whether to remove them.
        if !ask_leader_among_voters(core, group, request).await? {
            return Err(ObjectError::Unavailable("its body has moved while it was being repaired".into()));
        }
        if let Stored::Chunked(written) = &stored {
            core.confirm_chunks(written, owner);
        }
        Ok(())
    }

    /// Returns the local copy of `version`, if it comes from the same write and this bucket stores its body
    /// itself.
    async fn find_same(self, version: &SiteVersion) -> Result<Option<Found>, ObjectError> {
        let settings = &self.bucket.settings;
        if version.size() == 0 || settings.remote().is_some() || !settings.lower().is_empty() {
            return Ok(None);
        }
        let store = self.store.only(self.bucket.id);
        let found = match store.find(&self.bucket.name, self.key, Some(version.id()), Purpose::Body).await {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
                return Ok(None);
            }
            found => found?,
        };
        let identity = |of: &Manifest| (of.modified_unix_ms, of.etag, of.size);
        Ok((identity(&found.manifest) == identity(&version.manifest)).then_some(found))
    }

    /// Returns whether too many chunks are missing or damaged for a read. Fails if disks that do not answer
    /// may have the chunks that a read needs.
    async fn lacks_chunks(self, version: &SiteVersion, reads: bool) -> Result<bool, ObjectError> {
        let check = HealthCheck { reads, repairs: true };
        let health = self.store.health(&self.bucket.name, self.key, version.id(), check).await?;
        if health.is_readable() {
            return Ok(false);
        }
        if health.count(ChunkState::Present) + health.count(ChunkState::Unreachable) >= health.needed {
            let why = "the deployment has this version, but on disks that do not answer";
            return Err(ObjectError::Unavailable(why.into()));
        }
        Ok(true)
    }
}

/// Returns whether `range` can be read from the disks. A cached copy does not count, because a restart would
/// lose it.
async fn is_readable(reader: &ObjectReader, range: Range<u64>) -> Result<bool, ObjectError> {
    let mut blocks = reader.read_from_disks(range)?;
    loop {
        match Box::pin(blocks.next()).await {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(true),
            Err(ObjectError::SlowDown) => return Err(ObjectError::SlowDown),
            Err(_) => return Ok(false),
        }
    }
}

/// A body source that yields the backup's bytes for one piece. Reading fails if they differ from the bytes of
/// the damaged body that are still readable.
struct ComparedBody<'a> {
    new: &'a mut dyn BodySource,
    old: &'a ObjectReader,
    /// The range of the old body that has not been compared yet.
    rest: Range<u64>,
    /// New bytes that were received but not compared yet. They correspond to the start of `rest`.
    received: Vec<u8>,
}

fn differs() -> BodyError {
    BodyError::Invalid("it differs from what can still be read of the version".into())
}

impl ComparedBody<'_> {
    /// Buffers `bytes`, and compares each complete window, or the final bytes of the piece, with the old
    /// body.
    async fn compare(&mut self, bytes: &[u8]) -> Result<(), BodyError> {
        self.received.extend_from_slice(bytes);
        loop {
            let length = WINDOW_BYTES.min(self.rest.end - self.rest.start) as usize;
            if length == 0 || self.received.len() < length {
                return Ok(());
            }
            let window = &self.received[..length];
            if !compare_at(self.old, self.rest.start, window).await? {
                let starts = (self.rest.start..).step_by(SLICE_BYTES);
                let old = self.old;
                let slices = starts.zip(window.chunks(SLICE_BYTES));
                let comparisons: Vec<_> =
                    slices.map(|(start, slice)| compare_at(old, start, slice)).collect();
                let mut results = stream::iter(comparisons).buffer_unordered(SLICES_AT_ONCE);
                while results.try_next().await?.is_some() {}
            }
            self.received.drain(..length);
            self.rest.start += length as u64;
        }
    }
}

/// Compares `new` with the old body at offset `start`. Fails if the bytes differ, and returns false if the
/// old bytes cannot be read.
async fn compare_at(old: &ObjectReader, start: u64, new: &[u8]) -> Result<bool, BodyError> {
    let of_source = |error| BodyError::Source(Box::new(error));
    let blocks = old.read_again(start..start + new.len() as u64).map_err(of_source)?;
    match blocks.into_vec().await {
        Ok(bytes) if bytes == new => Ok(true),
        Ok(_) => Err(differs()),
        Err(ObjectError::SlowDown) => Err(of_source(ObjectError::SlowDown)),
        Err(_) => Ok(false),
    }
}

impl BodySource for ComparedBody<'_> {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            let missing = self.rest.end - self.rest.start - self.received.len() as u64;
            let wanted = missing.min(buf.len() as u64) as usize;
            if wanted == 0 {
                return Ok(0);
            }
            let count = self.new.fill(&mut buf[..wanted]).await?;
            if count == 0 {
                return Err(BodyError::Incomplete);
            }
            self.compare(&buf[..count]).await?;
            Ok(count)
        })
    }
}
