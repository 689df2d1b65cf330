//! Writes the misplaced parts of a record to the disks of a storage class.
//!
//! What must hold: bytes from the source server of a migration are committed only if they match the object's
//! ETag, or if that ETag may be no MD5 of them and two reads have returned the same bytes. A source volume
//! verifies its own bytes.

use super::examine::Misplaced;
use super::pieces::{self, Piece, Pieces, PiecesStream, Source};
use crate::api::{
    BodyError, BodySource, ChecksumAlgorithm, CopyForm, ETag, ETagDigest, ObjectError, ReservedSpace,
};
use crate::body::block_reader::{BlockReader, BlockStream};
use crate::body::compression::CompressingStream;
use crate::body::encryption::{DataKey, EncryptingBody};
use crate::chunk::{Located, drop_part, lenders, write_part};
use crate::core::Core;
use crate::core::background::backlog::Work;
use crate::core::background::priority::{Class, Pacer};
use crate::core::led_partitions::latches::KeyLatch;
use crate::core::raft::groups::Lead;
use crate::digest::{BodyDigest, multipart_md5};
use crate::marks::{self, Mark};
use crate::net::message::Refusal;
use crate::partition::classes::Location;
use crate::partition::proposal::Proposal;
use crate::partition::references;
use crate::partition::rewrite::{check_disks, commit_copies, leave_at, settle};
use crate::partition::version::KeyView;
use crate::placement::migration_room;
use crate::records::manifest::{BodyPart, ChunkOwner, Manifest, Part, RemoteForm};
use crate::records::packages;
use crate::stats::counters::count;
use crate::times;
use buckets_ring::id::{GroupId, ObjectId};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Size limit for the parts that one batch replaces. A batch replaces several parts, because each batch
/// rewrites the object's record, which is large if the object has many parts. A batch is also committed after
/// 1/8 of `times::LOAN_ASKED_AFTER`, the time within which a new loan must be recorded.
const BATCH_BYTES: u64 = 64 << 20;
const BATCH_PARTS_MAX: usize = 128;
/// This many adjacent bytes of a large body go to the same partition.
const SPREAD_BYTES: u64 = 128 << 20;
/// The size of the largest multipart body that is fetched from a source server in one batch, and so read only
/// once.
const ONE_BATCH_BYTES_MAX: u64 = 1 << 30;
/// The fault of a body that was damaged on its way from the source server.
const UNSTEADY: &str = "differs between two reads";

/// How the bytes of a piece are checked while they are written.
#[derive(Clone, Copy)]
enum Check {
    /// The reader of the piece verifies the bytes.
    ByReader,
    /// The bytes must have this MD5.
    Md5([u8; 16]),
    /// The bytes must have this MD5 from an ETag. If the ETag may be false, the MD5 of a second read suffices.
    ETag([u8; 16]),
    /// The MD5 of the bytes is returned, and the caller checks it.
    ByCaller,
}

/// Returns the ETag of the object that `piece` belongs to, if the piece is read from the source server of a
/// migration. The flag tells whether that ETag is the MD5 of exactly this piece.
fn etag_at_source(core: &Core, piece: &Piece) -> Option<(ETag, bool)> {
    let Source::Stored(Located::Remote(part), _) = &piece.source else { return None };
    let RemoteForm::Native { token, has_md5, .. } = &part.body().form else { return None };
    let is_md5 = *has_md5 && piece.extent.size == part.body().stored_len();
    core.remote_on_volume(part.remote).is_none().then(|| (ETag::of_token(token), is_md5))
}

/// Returns the check for a piece that is committed without the rest of its body. If no ETag states the MD5 of
/// the piece, this reads the piece to compute the MD5.
async fn check_of(core: &Rc<Core>, piece: &Piece) -> Result<Check, Refusal> {
    match etag_at_source(core, piece) {
        None => Ok(Check::ByReader),
        Some((etag, true)) => Ok(Check::ETag(etag.digest)),
        Some((_, false)) => read_md5(core, piece).await.map(Check::Md5),
    }
}

/// Returns whether the source server of `piece` may have made up the ETag with the bytes `etag`.
fn may_be_false(core: &Core, body: &Misplaced, piece: &Piece, etag: &[u8]) -> bool {
    let Source::Stored(Located::Remote(part), _) = &piece.source else { return false };
    let known = core.known_remotes();
    let source = known.stores.get(&part.remote);
    source.is_some_and(|source| source.may_have_false_etag(core, etag, body.manifest.modified_unix_ms))
}

async fn read_md5(core: &Rc<Core>, piece: &Piece) -> Result<[u8; 16], Refusal> {
    let mut digest = BodyDigest::new(ETagDigest::Md5, None, ChecksumAlgorithm::Md5);
    let mut blocks = PiecesStream::new(core, [piece]);
    while let Some(block) = blocks.next().await? {
        for slice in block.chunks(64 << 10) {
            digest.update(slice);
            core.env.yield_if_needed().await;
        }
    }
    Ok(digest.finish(None, None)?.etag.digest)
}

/// Fetches a whole multipart body from the source server of a migration, and commits it in one batch if the
/// MD5s of its parts yield its ETag. Returns false, and keeps nothing, if the body has to move piece by piece
/// instead: it is too large or too slow for one batch, space is short, or it does not match its ETag.
async fn move_multipart_body(core: &Rc<Core>, group: GroupId, body: &Misplaced) -> Result<bool, Refusal> {
    let [Some(part)] = &body.parts[..] else { return Ok(false) };
    if part.remote().is_none() || part.body_len() > ONE_BATCH_BYTES_MAX {
        return Ok(false);
    }
    let mut pieces = Pieces::new(core, &body.owner);
    let first = pieces.at(Some(part), 0).await?;
    let Some((etag, _)) = etag_at_source(core, &first) else { return Ok(false) };
    let Source::Stored(Located::Remote(stored), _) = &first.source else { return Ok(false) };
    if !(1..=BATCH_PARTS_MAX).contains(&usize::from(etag.parts()))
        || part.body_len() != stored.body().stored_len()
    {
        return Ok(false);
    }
    let began = core.env.now();
    let mut written = Vec::<(Piece, BodyPart)>::new();
    let fetch = async {
        let mut digests = Vec::new();
        let mut offset = 0;
        while offset < part.body_len() {
            let piece = pieces.at(Some(part), offset).await?;
            if core.env.now().since(began) > times::LOAN_ASKED_AFTER / 4 {
                return Ok(false);
            }
            let Some(space) = reserve_space(core, body, &piece).await? else { return Ok(false) };
            let pacer = Pacer::begin(core, Class::Maintenance(Work::Relocation));
            let (copy, md5) =
                write(core, group, body, (&piece, Check::ByCaller), CopyForm::Plain, offset).await?;
            offset += piece.extent.size;
            digests.extend(md5);
            written.push((piece, copy));
            drop(space);
            pacer.pause_at_most(times::MOVE_PART_PAUSE_MAX).await;
        }
        Ok::<_, Refusal>(multipart_md5(digests.iter()) == etag.digest)
    };
    if matches!(fetch.await, Ok(true)) {
        return commit(core, group, body, written).await.map(|_| true);
    }
    // After an error, too, the body moves piece by piece, which keeps the pieces that arrive before the next
    // error.
    let copies: Vec<BodyPart> = written.into_iter().map(|(_, copy)| copy).collect();
    settle(core, &body.owner, &copies, &[]).await;
    Ok(false)
}

/// Decides whether the copy of `body` is compressed. Data that is compressed on a source volume stays
/// compressed, because its copy has to fit into the same space.
pub(super) async fn form_of_copy(core: &Rc<Core>, body: &Misplaced) -> Result<CopyForm, Refusal> {
    for part in body.parts.iter().flatten() {
        if let Some(volume) = part.remote().and_then(|id| core.remote_on_volume(id))
            && let Source::Stored(Located::Remote(stored), _) =
                Pieces::new(core, &body.owner).at(Some(part), 0).await?.source
            && let RemoteForm::Native { key, version, .. } = &stored.body().form
        {
            return Ok(volume.plan_copy(core, key.clone(), version.clone()).await?);
        }
    }
    Ok(CopyForm::Plain)
}

/// Reserves space for a piece that comes from the source server of a live migration. Returns `None` if the
/// piece has to wait for space.
async fn reserve_space(
    core: &Rc<Core>,
    body: &Misplaced,
    piece: &Piece,
) -> Result<Option<ReservedSpace>, Refusal> {
    let unlimited = || -> Result<Option<ReservedSpace>, Refusal> { Ok(Some(Box::new(()))) };
    let Source::Stored(Located::Remote(part), _) = &piece.source else { return unlimited() };
    let source = core.remote(part.remote).await?;
    // No reservation is needed in three cases: the source is a tier, the source is a volume that has already
    // reserved space for the whole body, or the target is a storage class, whose sets accept no data once
    // they are nearly full.
    if source.record.is_tier || source.volume(core).is_some() || matches!(body.target, Location::Class(_)) {
        return unlimited();
    }
    let space = migration_room::reserve(core, piece.extent.size).await?;
    if space.is_none() {
        source.note_lacked_space();
    }
    Ok(space)
}

/// Moves the misplaced parts of `body` to local disks. If a piece has to wait for space, leaves the rest of
/// the body for a later round.
pub(super) async fn move_body(
    core: &Rc<Core>,
    group: GroupId,
    body: &Misplaced,
    form: CopyForm,
) -> Result<(), Refusal> {
    if Box::pin(move_multipart_body(core, group, body)).await? {
        return Ok(());
    }
    let mut pieces = Pieces::new(core, &body.owner);
    let mut written = Vec::<(Piece, BodyPart)>::new();
    let mut moved = 0;
    let mut bytes = 0;
    let mut began = core.env.now();
    for part in &body.parts {
        let mut offset = 0;
        while offset < part.as_ref().map_or(body.manifest.size, BodyPart::body_len) {
            let piece = pieces.at(part.as_ref(), offset).await?;
            offset += piece.extent.body_len();
            bytes += piece.extent.size;
            let is_full = bytes > BATCH_BYTES
                || written.len() == BATCH_PARTS_MAX
                || core.env.now().since(began) > times::LOAN_ASKED_AFTER / 8;
            if is_full && !written.is_empty() {
                if !commit(core, group, body, std::mem::take(&mut written)).await? {
                    return Ok(());
                }
                (bytes, began) = (piece.extent.size, core.env.now());
            }
            let space = match reserve_space(core, body, &piece).await {
                Ok(Some(space)) => space,
                refused if written.is_empty() => return refused.map(drop),
                refused => return commit(core, group, body, written).await.and(refused.map(drop)),
            };
            let pacer = Pacer::begin(core, Class::Maintenance(Work::Relocation));
            let copied = match check_of(core, &piece).await {
                Ok(check) => write(core, group, body, (&piece, check), form, moved).await,
                Err(refusal) => Err(refusal),
            };
            match copied {
                Ok((copy, _)) => {
                    moved += piece.extent.size;
                    written.push((piece, copy));
                }
                Err(refusal) => return commit(core, group, body, written).await.and(Err(refusal)),
            }
            drop(space);
            pacer.pause_at_most(times::MOVE_PART_PAUSE_MAX).await;
        }
    }
    commit(core, group, body, written).await.map(drop)
}

/// Moves the misplaced parts of an unfinished upload to local disks, one at a time, because each part has a
/// record of its own.
pub(super) async fn move_upload(core: &Rc<Core>, group: GroupId, body: &Misplaced) -> Result<(), Refusal> {
    for part in body.parts.iter().flatten() {
        let upload = body.owner.upload.map(|(upload, _)| (upload, part.number()));
        let of_part = Misplaced {
            row: body.row.clone(),
            owner: ChunkOwner { upload, ..body.owner.clone() },
            manifest: Manifest::of_shared_part(body.owner.version, part.clone(), None),
            target: body.target.clone(),
            parts: vec![Some(part.clone())],
        };
        move_body(core, group, &of_part, CopyForm::Plain).await?;
        marks::reach(Mark::UploadLeavesTier);
    }
    Ok(())
}

/// Commits the copies in `written`. Returns whether the record still contained all the pieces that were
/// copied.
async fn commit(
    core: &Rc<Core>,
    group: GroupId,
    body: &Misplaced,
    written: Vec<(Piece, BodyPart)>,
) -> Result<bool, Refusal> {
    let owner = &body.owner;
    let copies: Vec<BodyPart> = written.iter().map(|(_, copy)| copy.clone()).collect();
    let refer = async |lead: &Lead, latches: &[KeyLatch], proposal: &mut Proposal| {
        let key = KeyView::of_owner(core, group, &lead.view, owner).under(lead, latches);
        pieces::replace(&key, proposal, owner, written.iter().map(|(piece, copy)| (piece, copy))).await
    };
    let used =
        commit_copies(core, group, owner, &copies, references::lock(core, group, owner), refer).await?;
    marks::reach(Mark::BodyMovesToDisks);
    count(&core.counters.bytes_moved_to_disks, used.iter().map(BodyPart::body_len).sum());
    Ok(used.len() == copies.len())
}

/// Writes a copy of `piece`. Returns the part that replaces the piece in the record, and the MD5 of the piece
/// if `check` needs it. `before` is the number of bytes that have moved before this piece.
async fn write(
    core: &Rc<Core>,
    group: GroupId,
    body: &Misplaced,
    (piece, check): (&Piece, Check),
    form: CopyForm,
    before: u64,
) -> Result<(BodyPart, Option<[u8; 16]>), Refusal> {
    let number = core.env.random_u64();
    let size = piece.extent.size;
    let home = match &body.target {
        Location::Class(class) => Some(lenders::of_class(core, class, number).ok_or_else(|| {
            ObjectError::Unavailable(format!("the sets of the class {class} are full, or have too few disks"))
        })?),
        _ if body.manifest.size >= core.limits.spread_bytes_min => lenders::of_large_body(
            core,
            xxh3_64_with_seed(body.owner.version.as_bytes(), before / SPREAD_BYTES),
        ),
        _ => None,
    };
    let owner = home.as_ref().unwrap_or(&body.owner);
    core.lead(group)?;
    check_disks(core, core.map.group_for(owner.bucket, &owner.key))?;
    core.check_reserve(owner.bucket, &owner.key)?;
    let is_native = matches!(
        &piece.source,
        Source::Stored(Located::Remote(part), _) if matches!(part.body().form, RemoteForm::Native { .. })
    );
    let data_key = match body.manifest.encryption.as_ref() {
        Some(sealed) if is_native => Some(
            core.data_key(sealed, &body.manifest.sealed_owner(body.owner.bucket, &body.owner.key), None)
                .await?,
        ),
        _ => None,
    };
    // A copy from a remote store takes no copy permit, so that a slow store does not block other copies.
    let _turn = if matches!(piece.source, Source::Stored(Located::Remote(_), _)) {
        None
    } else {
        Some(core.wait_to_copy_body().await)
    };
    let mut source = BlockReader::new(PiecesStream::new(core, [piece]));
    let mut digest = match check {
        Check::ByReader => BodyDigest::off(),
        Check::Md5(_) | Check::ETag(_) | Check::ByCaller => {
            BodyDigest::new(ETagDigest::Md5, None, ChecksumAlgorithm::Md5)
        }
    };
    let written = if is_native && form != CopyForm::Plain {
        Box::pin(write_compressed(core, owner, data_key.as_ref(), size, &mut source, &mut digest)).await
    } else {
        write_encrypted(core, owner, data_key.as_ref(), Some(size), &mut source, &mut digest).await
    };
    let written = written.map_err(|error| {
        if let ObjectError::Body(BodyError::Source(error)) = error { *error } else { error }
    })?;
    let md5 = match check {
        Check::ByReader => None,
        Check::Md5(_) | Check::ETag(_) | Check::ByCaller => {
            digest.finish(None, None).ok().map(|digests| digests.etag.digest)
        }
    };
    drop(source);
    let fault = match check {
        Check::ByReader | Check::ByCaller => Ok(None),
        Check::Md5(expected) | Check::ETag(expected) if md5 == Some(expected) => Ok(None),
        Check::Md5(_) => Ok(Some(UNSTEADY)),
        Check::ETag(stated) if may_be_false(core, body, piece, &stated) => {
            let again = Box::pin(read_md5(core, piece)).await;
            let fault = again.map(|again| (md5 != Some(again)).then_some(UNSTEADY));
            count(&core.counters.migrated_false_etags, u64::from(matches!(fault, Ok(None))));
            fault
        }
        Check::ETag(_) => Ok(Some(
            "does not match its ETag, and may be damaged; to keep such bodies, run `bucketsctl migrate` \
             again with --live and --accept-etag-mismatch",
        )),
    };
    if !matches!(fault, Ok(None)) {
        drop_part(core, &written).await;
    }
    if let Some(fault) = fault? {
        let key = body.owner.key.escape_debug();
        let why = format!("the former server has sent a body for {key} that {fault}");
        return Err(ObjectError::Unavailable(why).into());
    }
    let copy = Part {
        encrypted_as: written.encrypted_as.or(piece.extent.encrypted_as),
        uncompressed_len: written.uncompressed_len.or(piece.extent.uncompressed_len),
        ..written
    };
    let copy = match &home {
        Some(home) => leave_at(core, home, copy, None, &body.owner)
            .await?
            .unwrap_or_else(|_| unreachable!("it has no digest"))
            .into(),
        None => copy.into(),
    };
    Ok((copy, md5))
}

async fn write_compressed(
    core: &Rc<Core>,
    owner: &ChunkOwner,
    key: Option<&DataKey>,
    size: u64,
    source: &mut dyn BodySource,
    digest: &mut BodyDigest,
) -> Result<Part, ObjectError> {
    let _memory = core.reserve_compression_memory().await?;
    let stream =
        CompressingStream::with_known_size(&core.codecs.zstd, &core.codecs.md5_lanes, size, source, digest)
            .await?;
    let length = stream.stored_len();
    let part =
        write_encrypted(core, owner, key, length, &mut BlockReader::new(stream), &mut BodyDigest::off())
            .await?;
    Ok(Part { uncompressed_len: Some(size), ..part })
}

/// Writes a part, encrypted if there is a key.
async fn write_encrypted(
    core: &Rc<Core>,
    owner: &ChunkOwner,
    key: Option<&DataKey>,
    length: Option<u64>,
    source: &mut dyn BodySource,
    digest: &mut BodyDigest,
) -> Result<Part, ObjectError> {
    let object = ObjectId::from_random(core.env.random_id());
    let Some(key) = key else { return write_part(core, object, owner, length, source, digest).await };
    let mut encrypted =
        EncryptingBody::new(key.of_part(object), length, source, digest, &core.codecs.md5_lanes);
    let length = length.map(packages::stored_len);
    let part = write_part(core, object, owner, length, &mut encrypted, &mut BodyDigest::off()).await?;
    encrypted.finish().await;
    Ok(Part { encrypted_as: Some(object), ..part })
}
