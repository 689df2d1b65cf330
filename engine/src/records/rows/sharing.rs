//! Keys of the rows of loans, snapshots, forks and deduplication.

use super::{
    RowKind, bucket_start, escaped_row, of_part, parse_bucket, parse_kept, parse_version, row, starting_with,
};
use crate::api::Epoch;
use crate::records::manifest::{ChunkOwner, SHARED_PARTS};
use buckets_ring::id::{BucketId, ObjectId};
use bytes::Bytes;
use std::ops::Range;

/// What is kept of the versions of a key.
pub(crate) fn kept_of(bucket: BucketId, key: &[u8]) -> Range<Bytes> {
    starting_with(escaped_row(RowKind::KeptBody, bucket, key, &[]))
}

/// A loan of the body of a version.
pub(crate) fn loan(bucket: BucketId, key: &[u8], version: ObjectId, loan: ObjectId) -> Bytes {
    escaped_row(RowKind::Loan, bucket, key, [*version.as_bytes(), *loan.as_bytes()].as_flattened())
}

/// All its loans.
pub(crate) fn loans_of(bucket: BucketId, key: &[u8], version: ObjectId) -> Range<Bytes> {
    starting_with(escaped_row(RowKind::Loan, bucket, key, version.as_bytes()))
}

/// The lender and the id of a loan.
pub(crate) fn parse_loan(row: &[u8]) -> Option<(ChunkOwner, ObjectId)> {
    let (of_lender, loan) = row.split_last_chunk()?;
    let key = String::from_utf8(parse_kept(of_lender)?).ok()?;
    let version = ObjectId::from_bytes(*of_lender.last_chunk()?);
    Some((ChunkOwner { bucket: parse_bucket(row)?, key, version, upload: None }, ObjectId::from_bytes(*loan)))
}

/// A loan whose borrower has to be asked for it.
pub(crate) fn new_loan(unix_ms: u64, loan: ObjectId) -> Bytes {
    RowKind::NewLoan.row(&[&unix_ms.to_be_bytes(), loan.as_bytes()])
}

/// The time and the loan of such a row.
pub(crate) fn parse_new_loan(row: &[u8]) -> Option<(u64, ObjectId)> {
    let (unix_ms, loan) = row.get(1..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*unix_ms), ObjectId::from_bytes(loan.try_into().ok()?)))
}

/// What snapshots see of the version that was replaced in the epoch `until`.
pub(crate) fn preserved(bucket: BucketId, key: &[u8], until: Epoch) -> Bytes {
    escaped_row(RowKind::Preserved, bucket, key, &until.get().to_be_bytes())
}

/// The start of such rows of all keys from this one on.
pub(crate) fn preserved_from(bucket: BucketId, key: &[u8]) -> Bytes {
    let whole = escaped_row(RowKind::Preserved, bucket, key, &[]);
    whole.slice(..whole.len() - 2)
}

/// The key and the epoch of such a row.
pub(crate) fn parse_preserved(row: &[u8]) -> Option<(Vec<u8>, Epoch)> {
    parse_version(row).map(|(key, inverted)| (key, Epoch::from(!inverted)))
}

/// A fork, or a bucket that is being migrated, does not show the object that its source has with this key.
pub(crate) fn covered(bucket: BucketId, key: &[u8]) -> Bytes {
    row(RowKind::Whiteout, bucket, &[key])
}

/// A version that may have parts to deduplicate.
pub(crate) fn to_deduplicate(version: ObjectId) -> Bytes {
    of_part(RowKind::ToDeduplicate, version)
}

/// Why the rows of a bucket have to be looked at.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BucketScan {
    /// A snapshot was removed.
    Preserved,
    /// Deduplication was switched on.
    Duplicates,
    /// A migration has ended.
    Covered,
    /// The other sites know of more removals, or are gone.
    Removals,
}

impl BucketScan {
    /// The kinds of the rows that it reads, in order.
    pub(crate) fn kinds(self) -> &'static [RowKind] {
        match self {
            BucketScan::Preserved => &[RowKind::Preserved],
            BucketScan::Duplicates => &[RowKind::Object, RowKind::Version, RowKind::KeptBody],
            BucketScan::Covered => &[RowKind::Whiteout],
            BucketScan::Removals => &[RowKind::Removal],
        }
    }

    /// The row that asks for it.
    pub(crate) fn row(self, bucket: BucketId) -> Bytes {
        row(RowKind::BucketScan, bucket, &[&[self.kinds()[0].byte()]])
    }

    /// The value of that row at the start. `number`: that of the settings that ask for it.
    pub(crate) fn start(self, bucket: BucketId, number: u64) -> Bytes {
        Bytes::from([&number.to_le_bytes()[..], &bucket_start(self.kinds()[0], bucket)].concat())
    }

    /// The scan and the bucket of such a row.
    pub(crate) fn parse(row: &[u8]) -> Option<(BucketScan, BucketId)> {
        let bucket = parse_bucket(row)?;
        let all = [BucketScan::Preserved, BucketScan::Duplicates, BucketScan::Covered, BucketScan::Removals];
        all.into_iter().find(|scan| scan.row(bucket) == row).map(|scan| (scan, bucket))
    }
}

/// The number and the length of the objects that are preserved with this epoch.
pub(crate) fn preserved_sums(bucket: BucketId, until: Epoch) -> Bytes {
    row(RowKind::Sums, bucket, &[&until.get().to_be_bytes()])
}

/// The borrowed and the kept bytes of the partition.
pub(crate) fn shared_sums() -> Bytes {
    preserved_sums(SHARED_PARTS, Epoch::FIRST)
}

/// The epoch of such a row.
pub(crate) fn parse_sums_epoch(row: &[u8]) -> Option<Epoch> {
    Some(u64::from_be_bytes(row.get(17..)?.try_into().ok()?).into())
}
