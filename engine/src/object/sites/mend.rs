//! Finds the damaged parts of a version that a restore has met, and replaces their bytes by those of the backup.
//!
//! What must hold:
//! - Only damage that the disks confirm is a reason. A disk that does not answer is none.
//! - The new bytes match the size, the ETag and the checksum in the record here, and every slice that can still be read. What the sender says
//!   about them counts for nothing. So no locked version can get other content.
//! - The new part has a new id, and the data key of the version.

use super::{Receiver, SiteVersion};
use crate::api::{
    BodyError, BodySource, ChecksumAlgorithm, ETag, ETagDigest, ETagKind, Filling, ObjectError,
};
use crate::chunk::{drop_part, lenders};
use crate::digest::BodyDigest;
use crate::net::message::{PrivateRequest, Reply};
use crate::object::get::health::{ChunkState, HealthCheck};
use crate::object::get::{Found, ObjectReader, Purpose};
use crate::object::put::{BodyWriter, Stored, is_compressed};
use crate::partition::ask_leader_privately;
use crate::records::manifest::{Body, ChunkOwner, Manifest, PartRecord};
use buckets_ring::id::ObjectId;
use futures::{StreamExt, TryStreamExt, stream};
use std::ops::Range;

/// The unit in which bytes are lost.
const SLICE_BYTES: usize = 32 << 10;
/// The number of bytes that one read fetches for the comparison. Only if that read fails is each slice read by itself.
const WINDOW_BYTES: u64 = 2 << 20;
/// A read of a damaged slice takes about a second, because it is repeated.
const SLICES_AT_ONCE: usize = 64;

fn cannot_mend(why: &str) -> ObjectError {
    ObjectError::Unsupported(format!("the deployment has it, but cannot read it, and cannot mend it: {why}"))
}

impl Receiver<'_> {
    /// The numbers of the parts that cannot be read, if the key has this version already. It reads the chunks of the version.
    pub async fn damaged_parts(self, version: &SiteVersion) -> Result<Vec<u16>, ObjectError> {
        let Some(found) = self.find_same(version).await? else { return Ok(Vec::new()) };
        if !self.lacks_chunks(version, true).await? {
            return Ok(Vec::new());
        }
        let own = SiteVersion::of(&found.manifest)?;
        let reader = self.store.reader(self.key, found)?;
        let mut damaged = Vec::new();
        let mut start = 0;
        for (number, size) in (1..).zip(own.part_sizes()) {
            if !is_readable(&reader, start..start + size).await? {
                damaged.push(number);
            }
            start += size;
        }
        Ok(damaged)
    }

    /// Replaces one of the [`Receiver::damaged_parts`] by `body`, which has only the bytes of that part.
    pub async fn mend(
        self,
        number: u16,
        version: &SiteVersion,
        body: &mut dyn BodySource,
    ) -> Result<(), ObjectError> {
        let core = &self.store.core;
        let changed = || ObjectError::Conflict("the version was changed while it was mended".into());
        let found = self.find_same(version).await?.ok_or_else(changed)?;
        let manifest = found.manifest.clone();
        let of_version = ChunkOwner::of_version(self.bucket.id, self.key, manifest.object);
        let owner = found.kept_for.as_deref().cloned().unwrap_or(of_version);
        let own = SiteVersion::of(&manifest)?;
        let (range, part) = own.part(number).ok_or_else(|| cannot_mend("it has other parts here"))?;
        let reader = self.store.reader(self.key, found)?;
        // This fails if the bytes are on disks that do not answer.
        self.lacks_chunks(version, false).await?;
        let data_key = match &manifest.encryption {
            Some(sealed) => {
                Some(core.data_key(sealed, &manifest.sealed_owner(self.bucket.id, self.key), None).await?)
            }
            None => None,
        };
        let is_intact = is_readable(&reader, range.clone()).await?;
        let mut body = ComparedBody { new: body, old: &reader, rest: range.clone(), received: Vec::new() };
        if is_intact {
            // An earlier attempt has mended it, or the restore of the object whose bytes it borrows.
            let mut buffer = vec![0; SLICE_BYTES];
            while body.fill(&mut buffer).await? > 0 {}
            return Ok(());
        }
        let former = stored_at(&manifest, &range).ok_or_else(|| {
            cannot_mend("its parts are stored together; if it is a copy, restore its original first")
        })?;
        let checksum = part.expected_checksum(!own.has_parts());
        let etag = etag_of_part(&manifest, own.parts.len(), number);
        if checksum.is_none() && etag.is_none() {
            return Err(cannot_mend("its record has no digest that could prove the bytes of the backup"));
        }
        let is_crc = etag.is_none_or(|etag| etag.kind == ETagKind::Crc64Nvme);
        let algorithm = checksum.as_ref().map_or(ChecksumAlgorithm::Crc64Nvme, |expected| expected.algorithm);
        let digest =
            BodyDigest::new(if is_crc { ETagDigest::Crc64Nvme } else { ETagDigest::Md5 }, None, algorithm);
        let length = Some(part.size());
        let place = (owner.bucket, owner.key.as_str());
        let destination =
            lenders::destination(core, place, &manifest.headers, length, false, || core.env.random_u64())?;
        let writer = BodyWriter {
            core,
            object: ObjectId::from_random(core.env.random_id()),
            owner: &owner,
            inline_max: 0,
            is_compressed: is_compressed(self.compression, self.key, &manifest.headers),
            key: data_key.as_ref(),
        };
        let (stored, digested) =
            writer.write_to(&destination, length, &mut body, digest, checksum.as_ref()).await?;
        if digested.size != part.size() || etag.is_some_and(|etag| etag != digested.etag) {
            if let Stored::Chunked(written) = &stored {
                drop_part(core, written).await;
            }
            return Err(cannot_mend("the bytes of the backup do not match its ETag"));
        }
        let new =
            stored.part().ok_or_else(|| ObjectError::Internal("a mended part was stored inline".into()))?;
        let record = PartRecord { etag: digested.etag, modified_unix_ms: 0, checksum: None, part: new };
        let group = core.map.group_for(owner.bucket, &owner.key);
        let request = |replica| PrivateRequest::MendPart {
            group,
            replica,
            owner: owner.clone(),
            former,
            part: Box::new(record.clone()),
        };
        // After a failure the chunks stay, because another voter may have committed them. `pending_chunks` decides about them later.
        if !matches!(ask_leader_privately(core, group, request).await?, Reply::Bool(true)) {
            return Err(ObjectError::Unavailable("its body has moved while it was mended".into()));
        }
        if let Stored::Chunked(written) = &stored {
            core.confirm_chunks(written, &owner);
        }
        Ok(())
    }

    /// The version here, if it is the same write and has a body that this bucket stores itself.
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

    /// Whether too many chunks are missing or damaged. Fails if disks that do not answer may have the chunks that a read needs.
    async fn lacks_chunks(self, version: &SiteVersion, reads: bool) -> Result<bool, ObjectError> {
        let check = HealthCheck { reads, repairs: true };
        let health = self.store.health(&self.bucket.name, self.key, version.id(), check).await?;
        if health.is_readable() {
            return Ok(false);
        }
        if health.count(ChunkState::Present) + health.count(ChunkState::Unreachable) >= health.needed {
            let why = "the deployment has it, but on disks that do not answer";
            return Err(ObjectError::Unavailable(why.into()));
        }
        Ok(true)
    }
}

async fn is_readable(reader: &ObjectReader, range: Range<u64>) -> Result<bool, ObjectError> {
    let mut blocks = reader.read_again(range)?;
    loop {
        match Box::pin(blocks.next()).await {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(true),
            Err(ObjectError::SlowDown) => return Err(ObjectError::SlowDown),
            Err(_) => return Ok(false),
        }
    }
}

/// The id of the stored part that has exactly this range of a body, or of the pack that has the body.
fn stored_at(manifest: &Manifest, range: &Range<u64>) -> Option<ObjectId> {
    if let Body::Packed(at) = manifest.body {
        return Some(at.pack);
    }
    let mut parts = manifest.parts_with_ranges();
    parts.find(|(place, part)| place == range && part.shown_count() == 1).map(|(_, part)| part.id())
}

/// The ETag that the bytes of a part must have, if the record says it.
fn etag_of_part(manifest: &Manifest, part_count: usize, number: u16) -> Option<ETag> {
    if manifest.etag.parts() == 0 {
        return (part_count == 1).then_some(manifest.etag);
    }
    let etags = &manifest.sharing.part_etags;
    (etags.len() == part_count).then(|| etags[usize::from(number) - 1])
}

/// The bytes of a backup. Reading fails where they differ from what can still be read of the damaged body.
struct ComparedBody<'a> {
    new: &'a mut dyn BodySource,
    old: &'a ObjectReader,
    /// The range of the old body that has not been compared yet.
    rest: Range<u64>,
    /// The new bytes at the start of `rest`.
    received: Vec<u8>,
}

fn differs() -> BodyError {
    BodyError::Invalid("it differs from what can still be read of the version".into())
}

impl ComparedBody<'_> {
    /// Compares each full window, and the last bytes of the part.
    async fn compare(&mut self, bytes: &[u8]) -> Result<(), BodyError> {
        self.received.extend_from_slice(bytes);
        if self.received.len() as u64 > self.rest.end - self.rest.start {
            return Err(differs());
        }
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

/// Fails if the old body has other bytes from `start` on. Returns false if these cannot be read.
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
            let count = self.new.fill(buf).await?;
            self.compare(&buf[..count]).await?;
            Ok(count)
        })
    }
}
