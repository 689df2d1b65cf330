//! The fields and records of shared bytes, from format level 5 on.

use super::{VERSION, get_etag, owner, put_etag, put_owner, remote};
use crate::api::{
    AccountId, BucketSharing, BucketSites, ChangeStamps, Layer, Snapshot, SnapshotKind, SnapshotSchedule,
};
use crate::records::manifest::{Borrowed, ChunkOwner, Lending, Loan, SHARED_PARTS, Sharing};
use buckets_fields::{BadField, Fields, PutFields};
use buckets_ring::id::{BucketId, ObjectId};
use bytes::{BufMut, Bytes, BytesMut};

/// How a borrowed part names its lender. A manifest may have 10,000.
const LENDER_IN_FULL: u8 = 0;
const LENDER_AS_BEFORE: u8 = 1;
const LENDER_SHARED_PART: u8 = 2;
const LENDER_CLASS_PART: u8 = 3;

/// Added to the kind of lending if the stamps of changes follow the other fields, from format level 6 on.
const HAS_CHANGES: u8 = 1 << 7;

pub(super) fn has_more_than_epoch(sharing: &Sharing) -> bool {
    sharing.lending != Lending::None
        || !sharing.part_etags.is_empty()
        || sharing.sealed_for.is_some()
        || sharing.changes.is_some()
}

/// Without the fields that have flags of their own.
pub(super) fn put_sharing(out: &mut BytesMut, sharing: &Sharing) {
    out.put_u8(sharing.lending as u8 | sharing.changes.as_ref().map_or(0, |_| HAS_CHANGES));
    out.put_list(&sharing.part_etags, put_etag);
    out.put_optional(sharing.sealed_for, |out, (bucket, version)| {
        out.put_slice(bucket.as_bytes());
        out.put_slice(version.as_bytes());
    });
    sharing.changes.iter().flat_map(|changes| changes.numbers()).for_each(|number| out.put_u64_le(number));
}

pub(super) fn sharing(fields: &mut Fields<'_>) -> Result<Sharing, BadField> {
    let lending = |code: u8| {
        let kind =
            [Lending::None, Lending::Lent, Lending::OnlyLent].get(usize::from(code & !HAS_CHANGES)).copied();
        Some((kind?, code & HAS_CHANGES != 0))
    };
    let ((lending, has_changes), part_etags) = (fields.variant("lending", lending)?, fields.list(get_etag)?);
    let sealed_for = fields.optional(|fields| {
        Ok((BucketId::from_bytes(fields.array()?), ObjectId::from_bytes(fields.array()?)))
    })?;
    let mut changes = None;
    if has_changes {
        let numbers = [fields.u64()?, fields.u64()?, fields.u64()?, fields.u64()?, fields.u64()?];
        changes = Some(Box::new(ChangeStamps::of_numbers(numbers)));
    }
    Ok(Sharing { lending, part_etags, sealed_for, changes, ..Sharing::default() })
}

pub(super) fn put_borrowed<'a>(
    out: &mut BytesMut,
    borrowed: &'a Borrowed,
    last: &mut Option<&'a ChunkOwner>,
) {
    let Borrowed { lender, offset, shown_sizes, .. } = borrowed;
    let number = u64::from_str_radix(&lender.key, 16).ok().filter(|_| lender.is_single_part());
    match number.filter(|number| *lender == ChunkOwner::numbered(lender.bucket, *number, lender.version)) {
        Some(number) => {
            out.put_u8(if lender.bucket == SHARED_PARTS { LENDER_SHARED_PART } else { LENDER_CLASS_PART });
            out.put_u64_le(number);
            out.put_slice(lender.version.as_bytes());
        }
        None if last.replace(lender) == Some(lender) => out.put_u8(LENDER_AS_BEFORE),
        None => {
            out.put_u8(LENDER_IN_FULL);
            put_owner(out, lender);
        }
    }
    out.put_u64_le(*offset);
    out.put_u16_le(shown_sizes.len() as u16);
    shown_sizes.iter().for_each(|size| out.put_u64_le(*size));
}

/// `loan`, `number` and `len` precede these fields.
pub(super) fn borrowed(
    fields: &mut Fields<'_>,
    loan: ObjectId,
    number: u16,
    len: u64,
    last: &mut Option<ChunkOwner>,
) -> Result<Borrowed, BadField> {
    let invalid = || BadField::Invalid("a borrowed part");
    let lender = match fields.u8()? {
        LENDER_IN_FULL => last.insert(owner(fields)?).clone(),
        LENDER_AS_BEFORE => last.clone().ok_or_else(invalid)?,
        LENDER_SHARED_PART => {
            ChunkOwner::of_shared_part(fields.u64()?, ObjectId::from_bytes(fields.array()?))
        }
        LENDER_CLASS_PART => {
            ChunkOwner::numbered(BucketId::CLASS_PARTS, fields.u64()?, ObjectId::from_bytes(fields.array()?))
        }
        number => return Err(BadField::Unknown { what: "lender", number }),
    };
    let (offset, count) = (fields.u64()?, fields.u16()?);
    let shown_sizes = fields.items(count.into(), Fields::u64)?;
    let sum = shown_sizes.iter().try_fold(0u64, |sum, size| sum.checked_add(*size));
    let fits = len > 0 && offset.checked_add(len).is_some() && number.checked_add(count).is_some();
    if !fits || count > 0 && sum != Some(len) {
        return Err(invalid());
    }
    Ok(Borrowed { loan, number, len, lender, offset, shown_sizes })
}

pub(in crate::records::manifest) fn encode_loan(loan: &Loan) -> Bytes {
    let mut out = BytesMut::with_capacity(96);
    out.put_u8(VERSION);
    out.put_u64_le(loan.range.start);
    out.put_u64_le(loan.range.end);
    out.put_optional(loan.borrower.as_ref(), put_owner);
    out.freeze()
}

pub(in crate::records::manifest) fn loan(fields: &mut Fields<'_>) -> Result<Loan, BadField> {
    Ok(Loan { range: fields.u64()?..fields.u64()?, borrower: fields.optional(owner)? })
}

pub(super) fn put_bucket_sharing(out: &mut BytesMut, sharing: &BucketSharing) {
    out.put_u64_le(sharing.epoch);
    out.put_list(&sharing.snapshots, |out, Snapshot { epoch, version, name, kind, is_complete }| {
        out.put_u64_le(*epoch);
        out.put_u64_le(*version);
        out.put_text(name);
        out.put_u8(kind.code());
        out.put_bool(*is_complete);
    });
    out.put_optional(sharing.schedule, |out, SnapshotSchedule { every_seconds, keep }| {
        out.put_u64_le(every_seconds);
        out.put_u16_le(keep);
    });
    out.put_list(&sharing.lower, |out, Layer { bucket, epoch }| {
        out.put_slice(bucket.as_bytes());
        out.put_u64_le(*epoch);
    });
    out.put_optional(sharing.deduplication, |out, account| out.put_text(account.as_str()));
    out.put_optional(sharing.remote, remote::put_of_bucket);
    if let Some(BucketSites { own, others, forgets_before_unix_ms }) = &sharing.sites {
        out.put_u8(*own);
        out.put_short(others);
        out.put_u64_le(*forgets_before_unix_ms);
    }
}

pub(super) fn bucket_sharing(fields: &mut Fields<'_>) -> Result<BucketSharing, BadField> {
    let epoch = fields.u64()?;
    let snapshots = fields.list(|fields| {
        let (epoch, version, name) = (fields.u64()?, fields.u64()?, fields.text()?);
        let kind = fields.variant("kind of a snapshot", SnapshotKind::of_code)?;
        Ok(Snapshot { epoch, version, name, kind, is_complete: fields.bool()? })
    })?;
    let schedule = fields
        .optional(|fields| Ok(SnapshotSchedule { every_seconds: fields.u64()?, keep: fields.u16()? }))?;
    let lower = fields
        .list(|fields| Ok(Layer { bucket: BucketId::from_bytes(fields.array()?), epoch: fields.u64()? }))?;
    let deduplication =
        fields.optional(|fields| AccountId::parse(&fields.text()?).ok_or(BadField::Invalid("an account")))?;
    let remote = fields.optional(remote::of_bucket)?;
    let mut sites = None;
    if !fields.is_empty() {
        let (own, others) = (fields.u8()?, fields.short()?.to_vec());
        sites = Some(BucketSites { own, others, forgets_before_unix_ms: fields.u64()? });
    }
    Ok(BucketSharing { epoch, snapshots, schedule, lower, deduplication, remote, sites })
}
