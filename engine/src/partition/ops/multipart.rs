//! Multipart uploads, on the partition's leader.
//!
//! What must hold:
//! - An upload, its parts and the completed object are rows of one partition, so completing an upload is one
//!   batch and moves no data.
//! - The same batch marks the unused parts as garbage.
//! - All parts of an upload are written under the upload's data key, or all without a key. An upload can get its
//!   key after it was created, but only once, and only while it has no parts.
//! - A completed or aborted upload does not exist for later requests, except that a repeated completion
//!   succeeds for a day.

use crate::api::{
    ACL, Checksum, ChecksumAlgorithm, ChecksumKind, CompletePart, Created, ETag, ETagKind, EncryptionScheme,
    EventKind, ListUploadsRequest, ObjectError, ObjectLock, PartInfo, PartsPage, PutOutcome, STORAGE_CLASS,
    UploadInfo, UploadsPage, VersionId,
};
use crate::core::raft::groups::Lead;
use crate::core::{Core, View};
use crate::digest::{PartDigest, multipart_checksum, multipart_md5};
use crate::net::message::{PartitionOp, ReadFrom, Refusal};
use crate::partition::bucket::{bucket_exists, check_encrypted, open_bucket, state_of};
use crate::partition::damaged_rows::note_kept;
use crate::partition::lock::lock_new;
use crate::partition::lock_clock::are_ages_known;
use crate::partition::lost_bodies::is_part_lost;
use crate::partition::proposal::Proposal;
use crate::partition::references::stored_parts;
use crate::partition::scan::{decoded, forget, next_row, read_record, read_row};
use crate::partition::transition::{Cause, NewVersion};
use crate::partition::upload_clock::upload_clock_ms;
use crate::partition::version::{KeyView, check_condition};
use crate::partition::write_lags;
use crate::partition::{abandoned_parts, latch, moves, next_check};
use crate::records::lifecycle_rules::Written;
use crate::records::manifest::{
    Body, BodyPart, ChunkOwner, FormerPart, Manifest, ManifestExtensions, ManifestSummary, PartRecord,
    SealedKey, UploadRecord,
};
use crate::records::rows::{self, RowKind};
use buckets_index::WriteBatch;
use buckets_ring::id::{BucketId, GroupId, ObjectId, UploadId};
use std::ops::Bound;
use std::rc::Rc;

/// Minimum size of every part except the last, in bytes (AWS: 5 MiB).
const PART_BYTES_MIN: u64 = 5 << 20;
/// Maximum size of an object, in bytes: 10,000 parts of 5 GiB, as at AWS.
const OBJECT_BYTES_MAX: u64 = 10_000 * (5 << 30);
/// The maximum total size of the references to lenders (the source objects of copied parts) in one manifest,
/// in bytes.
const LENDERS_BYTES_MAX: usize = 272 << 10;
/// A manifest larger than this many bytes omits the ETags of its parts, because the parts' checksums and the
/// object's headers need room too.
pub(super) const WITH_ETAGS_BYTES_MAX: usize = 760 << 10;
/// The minimum time for which a repeated CompleteMultipartUpload still succeeds, in milliseconds.
const REMEMBERED_MS: u64 = 24 * 3600 * 1000;

pub(in crate::partition) async fn create(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    mut record: UploadRecord,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let open = open_bucket(core, &lead, group, bucket).await?;
    check_encrypted(&open.settings, record.encryption.as_ref())?;
    if record.lock != ObjectLock::default() && open.settings.lock.is_none() {
        return Err(ObjectError::NoObjectLock.into());
    }
    record.initiated_unix_ms = record.initiated_unix_ms.max(open.least_unix_ms);
    record.begun_clock_ms = upload_clock_ms(core, &lead, group).await?;
    let row = rows::upload(bucket, key.as_bytes(), upload);
    let mut batch = WriteBatch::new();
    batch.put(row.clone(), record.encode());
    batch.put(rows::upload_by_age(record.begun_clock_ms, upload), row);
    let noted = write_lags::note(&mut batch, core, &lead, group, record.initiated_unix_ms).await;
    // Recording the lock clock's lag fails if the clock's rows are damaged. Without lifecycle rules, an
    // upload does not depend on that clock, so the failure is ignored.
    if open.settings.lifecycle.is_some() {
        noted?;
    }
    let key = KeyView::new(core, group, &lead.view, bucket, key);
    next_check::schedule(&mut batch, &key, &lead, &open.settings, Written::Upload).await?;
    core.propose(group, lead.term, batch).await?;
    Ok(())
}

pub(in crate::partition) async fn get(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    from: &ReadFrom,
) -> Result<Box<UploadRecord>, Refusal> {
    let view = core.read_view(group, from).await?;
    let record = upload_record(core, group, &view, bucket, key, upload).await?;
    Ok(Box::new(record))
}

/// Gives `data_key` to an upload that has no key yet. Fails if the upload has parts without encryption.
pub(in crate::partition) async fn encrypt(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    data_key: SealedKey,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let row = rows::upload(bucket, key.as_bytes(), upload);
    let _latch = latch(core, group, row.clone()).await?;
    let _open = open_bucket(core, &lead, group, bucket).await?;
    let record = upload_record(core, group, &lead.view, bucket, key, upload).await?;
    if record.encryption.is_some() {
        return Ok(());
    }
    if !stored_parts(core, group, &lead.view, bucket, upload).await?.is_empty() {
        return Err(ObjectError::Conflict(
            "The source is encrypted, but this multipart upload already has parts without encryption. Create the \
             upload with x-amz-server-side-encryption, or copy from the encrypted source first."
                .into(),
        )
        .into());
    }
    let mut batch = WriteBatch::new();
    batch.put(row, UploadRecord { encryption: Some(data_key), has_late_key: true, ..record }.encode());
    core.propose(group, lead.term, batch).await?;
    Ok(())
}

/// Records a part. `late_key` is the [`UploadRecord::late_key`] under which the part was written.
pub(in crate::partition) async fn put_part(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    record: &PartRecord,
    late_key: Option<&SealedKey>,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    // The latch of the upload's row serializes all changes of the upload. The latch is acquired before
    // `open_bucket`, because a write must not wait for a latch while it holds the bucket open.
    let _latch = latch(core, group, rows::upload(bucket, key.as_bytes(), upload)).await?;
    let _open = open_bucket(core, &lead, group, bucket).await?;
    if upload_record(core, group, &lead.view, bucket, key, upload).await?.late_key() != late_key {
        let why = "the upload became encrypted while this part was written; send the part again";
        return Err(ObjectError::Unavailable(why.into()).into());
    }
    add_part(core, &lead, group, (bucket, key, upload), record, Proposal::default()).await
}

/// Adds a part of an upload to `proposal`, and commits it. The caller holds the upload's latch.
pub(super) async fn add_part(
    core: &Rc<Core>,
    lead: &Lead,
    group: GroupId,
    (bucket, key, upload): (BucketId, &str, UploadId),
    record: &PartRecord,
    mut proposal: Proposal,
) -> Result<(), Refusal> {
    let row = rows::part(bucket, upload, record.part.number());
    let replaced = read_record(core, &lead.view, group, &row, PartRecord::decode).await?;
    if replaced.as_ref().is_some_and(|r| r.part.id() == record.part.id()) {
        return Ok(());
    }
    abandoned_parts::check_not_abandoned(core, group, lead, std::slice::from_ref(&record.part)).await?;
    moves::check_new_parts(core, lead, group, std::slice::from_ref(&record.part)).await?;
    proposal.batch.put(row, record.encode());
    proposal.usage(bucket).upload_bytes += record.part.body_len() as i64;
    if let Some(replaced) = replaced {
        proposal.usage(bucket).upload_bytes -= replaced.part.body_len() as i64;
        proposal.add_garbage(replaced.part.id(), std::slice::from_ref(&replaced.part));
    }
    let version = ObjectId::of_upload(upload);
    let upload = Some((upload, record.part.number()));
    let owner = || ChunkOwner { bucket, key: key.to_owned(), version, upload };
    proposal.add_parts(std::slice::from_ref(&record.part), owner);
    proposal.commit(core, group, lead.term).await?;
    Ok(())
}

/// Creates an object from the chosen parts and removes the upload in one batch, so that an upload is
/// completed at most once.
pub(in crate::partition) async fn complete(
    core: &Rc<Core>,
    group: GroupId,
    op: PartitionOp,
) -> Result<Box<PutOutcome>, Refusal> {
    let PartitionOp::CompleteUpload {
        bucket,
        key,
        upload,
        object,
        parts,
        checksum,
        has_checksums_without_key,
        condition,
        modified_unix_ms,
        requester,
    } = op
    else {
        return Err(ObjectError::Internal("not a CompleteUpload request".into()).into());
    };
    let lead = core.lead(group)?;
    let upload_row = rows::upload(bucket, key.as_bytes(), upload);
    let _upload_latch = latch(core, group, upload_row.clone()).await?;
    let versions = KeyView::new(core, group, &lead.view, bucket, &key);
    let record = match upload_record(core, group, &lead.view, bucket, &key, upload).await {
        Err(Refusal::Object(ObjectError::NoSuchUpload)) => {
            return completed_before(&versions, &lead, upload, &parts).await;
        }
        record => record?,
    };
    if has_checksums_without_key
        && record
            .encryption
            .as_ref()
            .is_some_and(|key| matches!(key.scheme, EncryptionScheme::Customer { .. }))
    {
        return Err(ObjectError::checksums_need_key().into());
    }
    let stored = stored_parts(core, group, &lead.view, bucket, upload).await?;
    let chosen = choose(&parts, &stored, record.checksum)?;
    for PartRecord { part, .. } in &chosen {
        if is_part_lost(core, part).await? {
            return Err(ObjectError::InvalidPart { number: part.number() }.into());
        }
    }

    let total = chosen.iter().map(|p| p.part.body_len()).sum();
    if total > OBJECT_BYTES_MAX {
        return Err(ObjectError::TooLarge.into());
    }
    // The parts are renumbered, because SDKs download parts 1 to N of an object, whatever numbers the
    // uploader chose.
    let numbered = chosen.iter().zip(1..).map(|(p, number)| p.part.clone().with_number(number));
    let mut manifest = Manifest {
        object,
        order: 0,
        is_null: false,
        is_being_renamed: false,
        size: total,
        etag: etag_of_parts(chosen.iter().map(|p| &p.etag.digest)),
        modified_unix_ms,
        headers: record.headers,
        lock: record.lock,
        encryption: record.encryption,
        checksum: whole_checksum(record.checksum, &chosen, checksum)?,
        part_checksums: Vec::new(),
        body: Body::of_parts(numbered.filter(|part| !part.is_gap()).collect()),
        former_part: FormerPart::default(),
        sharing: ManifestExtensions::default(),
    };
    check_lenders(manifest.parts())?;
    keep_part_etags(&mut manifest, &chosen);
    manifest.part_checksums = part_checksums(manifest.checksum.as_ref(), &chosen);

    let versions = versions.begin(&lead).await?;
    let open = versions.open_bucket().await?;
    let current = versions.current().await?;
    check_condition(&condition, current.as_ref())?;
    versions.check_newest(&condition, current.as_ref()).await?;
    let mut proposal = Proposal::requested_by(requester);
    lock_new(&versions, &open.settings, &mut manifest, &mut proposal).await?;
    let owner = || ChunkOwner::of_version(bucket, &key, object);
    if manifest.own_parts().any(|part| core.map.is_too_narrow(part)) {
        proposal.batch.put(rows::to_join(object), owner().encode());
    }
    let mut outcome = PutOutcome::from_manifest(&manifest);
    let mut answered = answered(&manifest);
    let new = NewVersion { manifest, inline: None };
    let event = Created::from_initiator(&record.initiator).map_or(EventKind::Complete, EventKind::from);
    let transition = versions.write(&open, current, new, Cause::Write(event)).await?;
    let written = versions.apply(&mut proposal, &open, transition).await?;
    outcome.version = written.and_then(|written| written.shown_version(open.settings.versioning));
    if let Some(VersionId::Id { order, .. }) = outcome.version {
        (answered.order, answered.is_null) = (order, false);
    }
    proposal.batch.put(rows::completed(upload, bucket, key.as_bytes()), answered.encode());
    proposal.batch.delete(upload_row);
    proposal.batch.delete(rows::upload_by_age(record.begun_clock_ms, upload));
    for part in &stored {
        proposal.batch.delete(rows::part(bucket, upload, part.part.number()));
        proposal.usage(bucket).upload_bytes -= part.part.body_len() as i64;
        if chosen.binary_search_by_key(&part.part.number(), |chosen| chosen.part.number()).is_err() {
            proposal.add_garbage(part.part.id(), std::slice::from_ref(&part.part));
        }
    }
    versions.commit(&mut proposal).await?;
    Ok(Box::new(outcome))
}

/// Fails if the names of the source objects of copied parts would not fit into the manifest.
fn check_lenders(parts: &[BodyPart]) -> Result<(), ObjectError> {
    let lenders = parts.iter().filter_map(|part| Some(&part.borrowed()?.lender));
    let mut lenders: Vec<&ChunkOwner> = lenders.filter(|lender| !lender.is_single_part()).collect();
    lenders.dedup();
    if lenders.iter().map(|lender| lender.encode().len()).sum::<usize>() <= LENDERS_BYTES_MAX {
        Ok(())
    } else {
        Err(ObjectError::Conflict(
            "The parts were copied from too many objects with long keys. Copy fewer objects into one.".into(),
        ))
    }
}

/// Stores the ETags of the parts in the manifest, for later copies of these parts. The ETags are omitted if
/// the object is encrypted, or if its record would be too long.
fn keep_part_etags(manifest: &mut Manifest, chosen: &[PartRecord]) {
    if manifest.encryption.is_none() {
        manifest.sharing.part_etags = chosen.iter().map(|part| part.etag).collect();
        if manifest.encode().len() > WITH_ETAGS_BYTES_MAX {
            manifest.sharing.part_etags.clear();
        }
    }
}

/// Answers a repeated completion of an upload that is already completed, whose client may not have received
/// the first reply. If the repeated request lists the same parts, it succeeds regardless of its write
/// condition, and of what has happened to the object since.
async fn completed_before(
    key: &KeyView<'_>,
    lead: &Lead,
    upload: UploadId,
    parts: &[CompletePart],
) -> Result<Box<PutOutcome>, Refusal> {
    let KeyView { core, group, view, bucket, key } = *key;
    let row = rows::completed(upload, bucket, key.as_bytes());
    let record = read_row(core, view, group, &row).await?;
    let settings = state_of(core, view, group, bucket).await?.settings;
    // This path proposes nothing, so leadership has to be confirmed explicitly.
    core.confirm_leader(group, lead.term).await?;
    match record.map(|record| decoded(Manifest::decode(&record))).transpose()? {
        // An empty part list fails with the same error as for an upload in progress.
        // `Store::check_completable` relies on this.
        Some(_) if parts.is_empty() => Err(ObjectError::InvalidPartOrder.into()),
        Some(manifest) if etag_of(parts) == Some(manifest.etag) => {
            let version = manifest.shown_version(settings.versioning);
            Ok(Box::new(PutOutcome { version, ..PutOutcome::from_manifest(&manifest) }))
        }
        _ => Err(ObjectError::NoSuchUpload.into()),
    }
}

/// Deletes the records of completions that are too old to be repeated. Does nothing while the nodes' clocks
/// differ or shortly after a clock jump, because the age of the records is unknown.
pub(in crate::partition) async fn forget_completed(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    if !are_ages_known(core) {
        return Ok(());
    }
    let now = core.wall_unix_ms();
    let before = now.saturating_sub(REMEMBERED_MS);
    let is_old = |row: &[u8], record: &[u8]| match ManifestSummary::decode(record) {
        Ok(summary) => summary.modified_unix_ms < before,
        Err(_) => {
            note_kept(core, group, "a completed upload", row, record);
            false
        }
    };
    // Completed uploads whose start time lies in the future are checked too, because the clock may have been
    // ahead when they were created.
    for range in [rows::completed_that_began_before(before), rows::completed_that_began_since(now)] {
        forget(core, group, range, is_old).await?;
    }
    Ok(())
}

/// Builds the record of a completed upload: a `null` version with only the fields that
/// [`PutOutcome::from_manifest`] needs.
fn answered(manifest: &Manifest) -> Manifest {
    let Manifest { object, size, etag, modified_unix_ms, .. } = *manifest;
    Manifest {
        object,
        order: 0,
        is_null: true,
        is_being_renamed: false,
        size,
        etag,
        modified_unix_ms,
        headers: Vec::new(),
        lock: ObjectLock::default(),
        encryption: manifest.encryption.clone(),
        checksum: manifest.checksum.clone(),
        part_checksums: Vec::new(),
        body: Body::of_parts(Vec::new()),
        former_part: FormerPart::default(),
        sharing: ManifestExtensions::default(),
    }
}

fn etag_of_parts<'a>(digests: impl ExactSizeIterator<Item = &'a [u8; 16]>) -> ETag {
    let kind = ETagKind::Parts(digests.len() as u16);
    ETag { digest: multipart_md5(digests), kind }
}

/// The ETag of the object that consists of the listed parts; `None` if a listed ETag is invalid.
fn etag_of(list: &[CompletePart]) -> Option<ETag> {
    let digests = list.iter().map(|named| {
        let hex = named.etag.strip_suffix("-1").unwrap_or(&named.etag);
        let hex = Some(hex).filter(|hex| hex.len() == 32)?;
        u128::from_str_radix(hex, 16).ok().map(u128::to_be_bytes)
    });
    let digests = digests.collect::<Option<Vec<[u8; 16]>>>()?;
    Some(etag_of_parts(digests.iter()))
}

/// Removes an upload and its parts, whose chunks become garbage in the same batch. Fails with `NoSuchUpload`
/// if the upload does not exist or was already completed.
pub(in crate::partition) async fn abort(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
) -> Result<(), Refusal> {
    let _latch = core.partitions.latches.lock(group, rows::upload(bucket, key.as_bytes(), upload)).await;
    remove(core, group, bucket, key, upload).await
}

/// Works like [`abort`], for a caller that already holds the upload's latch.
pub(in crate::partition) async fn remove(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let upload_row = rows::upload(bucket, key.as_bytes(), upload);
    let record = if upload.is_of_copy() {
        read_record(core, &lead.view, group, &upload_row, UploadRecord::decode)
            .await?
            .ok_or(ObjectError::NoSuchUpload)?
    } else {
        upload_record(core, group, &lead.view, bucket, key, upload).await?
    };
    let stored = stored_parts(core, group, &lead.view, bucket, upload).await?;
    let mut proposal = Proposal::default();
    proposal.batch.delete(upload_row);
    proposal.batch.delete(rows::upload_by_age(record.begun_clock_ms, upload));
    for part in &stored {
        proposal.batch.delete(rows::part(bucket, upload, part.part.number()));
        proposal.usage(bucket).upload_bytes -= part.part.body_len() as i64;
    }
    proposal.add_garbage_of_upload(stored.into_iter().map(|record| record.part));
    proposal.commit(core, group, lead.term).await?;
    Ok(())
}

#[expect(clippy::too_many_arguments, reason = "the fields of one operation")]
pub(in crate::partition) async fn list_parts(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    after: u16,
    max: usize,
    from: &ReadFrom,
) -> Result<Box<PartsPage>, Refusal> {
    let view = core.read_view(group, from).await?;
    let stored = stored_parts(core, group, &view, bucket, upload).await?;
    // The upload's record is read last. If it still exists, the upload had not been completed when its parts
    // were read.
    let record = upload_record(core, group, &view, bucket, key, upload).await?;
    let mut following = stored.into_iter().filter(|p| p.part.number() > after);
    let parts: Vec<PartInfo> = following
        .by_ref()
        .take(max)
        .map(|p| PartInfo {
            number: p.part.number(),
            size: p.part.body_len(),
            etag: p.etag.text(),
            modified_unix_ms: p.modified_unix_ms,
            checksum: p.checksum,
        })
        .collect();
    // A request for zero parts gets an empty page that is not truncated, as in other listings. Otherwise the
    // client would repeat the request forever.
    let next = match parts.last() {
        Some(last) if following.next().is_some() => Some(last.number),
        _ => None,
    };
    Ok(Box::new(PartsPage { parts, next, checksum: record.checksum }))
}

pub(in crate::partition) async fn list_uploads(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    request: &ListUploadsRequest,
    from: &ReadFrom,
) -> Result<Box<UploadsPage>, Refusal> {
    let view = core.read_view(group, from).await?;
    let prefix_row = rows::uploads_from(bucket, request.prefix.as_bytes());
    let start = match &request.after {
        Some((key, Some(upload))) => Bound::Excluded(rows::upload(bucket, key.as_bytes(), *upload)),
        Some((key, None)) => {
            Bound::Excluded(rows::upload(bucket, key.as_bytes(), UploadId::from_bytes([0xff; 16])))
        }
        None => Bound::Included(prefix_row.clone()),
    };
    let end = Bound::Excluded(RowKind::Upload.in_bucket(bucket).end);
    let mut scan = view.scan(start, end);
    let mut page = UploadsPage { uploads: Vec::new(), prefixes: Vec::new(), next: None };
    while let Some((row, record)) = next_row(core, group, &mut scan).await? {
        let Some((key, upload)) = rows::parse_upload(&row).filter(|(_, upload)| !upload.is_of_copy()) else {
            continue;
        };
        let Ok(key) = String::from_utf8(key) else { continue };
        if !key.starts_with(&request.prefix) {
            if row < prefix_row {
                scan.seek(&prefix_row);
                continue;
            }
            break;
        }
        if page.uploads.len() == request.max_uploads {
            page.next = page.uploads.last().map(|last| (last.key.clone(), Some(last.upload)));
            break;
        }
        let record = decoded(UploadRecord::decode(&record))?;
        let is_shown = |(name, _): &(String, String)| [STORAGE_CLASS, ACL].contains(&name.as_str());
        page.uploads.push(UploadInfo {
            key,
            upload,
            initiated_unix_ms: record.initiated_unix_ms,
            checksum: record.checksum,
            initiator: record.initiator,
            headers: record.headers.into_iter().filter(is_shown).collect(),
        });
        core.env.yield_if_needed().await;
    }
    // The bucket is checked even if uploads were found, because a removed bucket keeps its uploads for a
    // while.
    bucket_exists(core, group, &view, bucket).await?;
    Ok(Box::new(page))
}

async fn upload_record(
    core: &Rc<Core>,
    group: GroupId,
    view: &View,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
) -> Result<UploadRecord, Refusal> {
    let row = rows::upload(bucket, key.as_bytes(), upload);
    if let Some(record) = read_record(core, view, group, &row, UploadRecord::decode).await?
        && !upload.is_of_copy()
    {
        return Ok(record);
    }
    bucket_exists(core, group, view, bucket).await?;
    Err(ObjectError::NoSuchUpload.into())
}

/// Validates the client's part list, and returns the stored parts that it names. `requested` is the checksum
/// algorithm and kind with which the upload was created.
fn choose(
    list: &[CompletePart],
    stored: &[PartRecord],
    requested: Option<(ChecksumAlgorithm, ChecksumKind)>,
) -> Result<Vec<PartRecord>, ObjectError> {
    if list.is_empty() || !list.is_sorted_by(|a, b| a.number < b.number) {
        return Err(ObjectError::InvalidPartOrder);
    }
    let mut chosen = Vec::with_capacity(list.len());
    for named in list {
        let invalid = || ObjectError::InvalidPart { number: named.number };
        let at = stored.binary_search_by_key(&named.number, |p| p.part.number()).map_err(|_| invalid())?;
        let part = &stored[at];
        let same_etag = named.etag.eq_ignore_ascii_case(&part.etag.text());
        let same_checksum =
            named.checksum.as_ref().is_none_or(|sent| fits(sent, part.checksum.as_ref(), requested));
        if !same_etag || !same_checksum {
            return Err(invalid());
        }
        if let (None, Some((algorithm, ChecksumKind::Composite))) = (&named.checksum, requested) {
            let algorithm = format!("{algorithm:?}").to_lowercase();
            return Err(ObjectError::Conflict(format!(
                "The upload was created using a {algorithm} checksum. The complete request must include the checksum for each part. It \
                 was missing for part {} in the request.",
                named.number
            )));
        }
        chosen.push(part.clone());
    }
    let all_but_last = &chosen[..chosen.len() - 1];
    match all_but_last.iter().find(|p| p.part.body_len() < PART_BYTES_MIN) {
        Some(small) => Err(ObjectError::PartTooSmall {
            number: small.part.number(),
            size: small.part.body_len(),
            minimum: PART_BYTES_MIN,
        }),
        None => Ok(chosen),
    }
}

/// Whether a part checksum from the client matches the stored checksum. An upload that was created without an
/// algorithm stores only CRC64NVME checksums. Checksums of other algorithms are then accepted, because any
/// that the client sent with a part were verified at that time.
fn fits(
    (algorithm, value): &(ChecksumAlgorithm, Vec<u8>),
    stored: Option<&Checksum>,
    requested: Option<(ChecksumAlgorithm, ChecksumKind)>,
) -> bool {
    match stored.filter(|stored| stored.algorithm == *algorithm) {
        Some(stored) => stored.value == *value,
        None => requested.is_none() && *algorithm != ChecksumAlgorithm::Crc64Nvme,
    }
}

/// Returns the concatenated checksums of the non-empty parts. The result is empty unless each of these parts
/// has a checksum of the object's algorithm.
fn part_checksums(whole: Option<&Checksum>, chosen: &[PartRecord]) -> Vec<u8> {
    let value = |part: &PartRecord| {
        let checksum =
            part.checksum.as_ref().filter(|c| whole.is_some_and(|whole| whole.algorithm == c.algorithm));
        checksum.map(|checksum| checksum.value.clone())
    };
    let values: Option<Vec<_>> = chosen.iter().filter(|part| !part.part.is_gap()).map(value).collect();
    values.unwrap_or_default().concat()
}

/// The checksum of the whole object; fails if the client sent a different one.
fn whole_checksum(
    requested: Option<(ChecksumAlgorithm, ChecksumKind)>,
    chosen: &[PartRecord],
    sent: Option<(ChecksumAlgorithm, Vec<u8>)>,
) -> Result<Option<Checksum>, ObjectError> {
    let (algorithm, kind) = requested.unwrap_or((ChecksumAlgorithm::Crc64Nvme, ChecksumKind::FullObject));
    // As at AWS, a checksum of another algorithm is ignored if the upload was created without an algorithm.
    let sent = sent.filter(|(sent, _)| requested.is_some() || *sent == algorithm);
    let parts: Vec<PartDigest<'_>> = chosen
        .iter()
        .map(|p| PartDigest { size: p.part.body_len(), checksum: p.checksum.as_ref() })
        .collect();
    let checksum = multipart_checksum(algorithm, kind, &parts);
    match sent {
        // The checksums of the parts were verified when they were uploaded, but the client's checksum of the
        // whole object still has to be compared.
        Some((algorithm, value))
            if checksum
                .as_ref()
                .is_none_or(|known| (known.algorithm, &known.value) != (algorithm, &value)) =>
        {
            Err(ObjectError::BadChecksum { algorithm })
        }
        _ => Ok(checksum),
    }
}
