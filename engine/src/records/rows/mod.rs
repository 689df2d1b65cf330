//! Keys of the rows in the indexes of partitions and of the root group.
//!
//! What must hold:
//! - The first byte of a row key is the row's kind. [`RowKind`] lists the kinds.
//! - The rows of objects, versions and uploads of a bucket are in the byte order of their S3 keys, so that a
//!   listing is a range scan.
//! - All rows of an S3 key are in one partition.

mod bucket_scan;
mod kind;
mod loans;
mod remote;
mod snapshots;
mod sums;

pub(crate) use bucket_scan::BucketScan;
pub(crate) use kind::{Counted, KeyInRow, KeyInValue, RowKind, Split};
pub(crate) use loans::{kept_of, loan, loans_of, new_loan, parse_loan, parse_new_loan, to_deduplicate};
pub(crate) use remote::{Queued, orders_of, to_mirror, within_key};
pub(crate) use snapshots::{parse_preserved, preserved, preserved_from, whiteout};
pub(crate) use sums::{mirror_sums, parse_sums_epoch, preserved_sums, remote_sums, shared_sums, sums_of};

use crate::api::Order;
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use bytes::{BufMut, Bytes, BytesMut};
use std::ops::Range;

/// Whether every node has a copy of this row of the root group.
pub(crate) fn is_on_every_node(row: &[u8]) -> bool {
    use RowKind::{RootBucket, RootIdentity, RootJob, RootKey, RootTopology};
    matches!(RowKind::from_key(row), Some(RootBucket | RootJob | RootKey | RootTopology | RootIdentity))
}

/// Returns the row key of the current version of an S3 key.
pub fn object(bucket: BucketId, key: &[u8]) -> Bytes {
    row(RowKind::Object, bucket, &[key])
}

/// Returns whether `row` is the row of a pack, or [`mark_of_move`]. A batch that contains such a row must
/// change nothing that clients see, because reads without a majority may ignore the batch.
pub(crate) fn is_of_move(row: &[u8]) -> bool {
    RowKind::from_key(row) == Some(RowKind::Object) && parse_bucket(row) == Some(BucketId::PACKS)
}

/// Returns a marker row key that is never stored. A batch deletes this row to signal that it only moves
/// chunks of objects: see [`is_of_move`].
pub(crate) fn mark_of_move() -> Bytes {
    object(BucketId::PACKS, b"")
}

/// Returns the key of a version's `SmallBody` row, which stores an inline body, or queues a small chunked
/// body for packing.
pub(crate) fn inline_body(bucket: BucketId, key: &[u8], order: impl Into<Order>) -> Bytes {
    escaped_row(RowKind::SmallBody, bucket, key, &newest_first(order.into()))
}

/// Returns the row key of a noncurrent version.
pub fn version(bucket: BucketId, key: &[u8], order: impl Into<Order>) -> Bytes {
    escaped_row(RowKind::Version, bucket, key, &newest_first(order.into()))
}

/// Returns the row key of the record of a removed version. `order` is its
/// [`crate::api::RemovedVersion::row_order`].
pub(crate) fn removal(bucket: BucketId, key: &[u8], order: Order) -> Bytes {
    escaped_row(RowKind::Removal, bucket, key, &newest_first(order))
}

/// Returns the start of the range of noncurrent versions of all keys with this prefix.
pub(crate) fn versions_from(bucket: BucketId, prefix: &[u8]) -> Bytes {
    let whole = escaped_row(RowKind::Version, bucket, prefix, &[]);
    whole.slice(..whole.len() - 2)
}

/// Returns the position after the last noncurrent version of a key.
pub(crate) fn after_versions(bucket: BucketId, key: &[u8]) -> Bytes {
    escaped_row(RowKind::Version, bucket, key, &[0xff; 9])
}

/// Extracts the S3 key and the order (sequence number) from the row key of a version.
pub fn parse_version(row: &[u8]) -> Option<(Vec<u8>, u64)> {
    let rest = row.get(17..)?;
    let (key, order) = rest.split_at_checked(rest.len().checked_sub(8)?)?;
    Some((unescape(key)?, !u64::from_be_bytes(order.try_into().ok()?)))
}

/// Converts the row key of a current object to the key that the object would have as a noncurrent version
/// with this order.
pub(crate) fn version_of_object(row: &[u8], order: impl Into<Order>) -> Bytes {
    let (bucket, key) = row.split_at(row.len().min(17));
    let mut out = BytesMut::with_capacity(row.len() + 10);
    out.put_u8(RowKind::Version.byte());
    out.put_slice(&bucket[1..]);
    put_escaped(&mut out, key);
    out.put_slice(&newest_first(order.into()));
    out.freeze()
}

/// Converts the start of a range of versions, either of one key or of all keys with a prefix, to the
/// corresponding position among the rows of current objects.
pub(crate) fn object_at(row: &[u8]) -> Bytes {
    let (bucket, rest) = row.split_at(row.len().min(17));
    let mut out = BytesMut::with_capacity(row.len());
    out.put_u8(RowKind::Object.byte());
    out.put_slice(bucket.get(1..).unwrap_or_default());
    let mut bytes = rest.iter();
    while let Some(byte) = bytes.next() {
        // In an escaped key, a zero byte is followed by 255. Any other byte after a zero marks the end of the
        // key.
        if *byte == 0 && bytes.next() != Some(&0xff) {
            break;
        }
        out.put_u8(*byte);
    }
    out.freeze()
}

/// Returns the key of the row that maps the id of a noncurrent version to its order (sequence number).
pub(crate) fn version_order(object: ObjectId) -> Bytes {
    of_part(RowKind::VersionOrder, object)
}

/// Returns the key of the row that records which noncurrent version of a key is the `null` version.
pub(crate) fn null_version(bucket: BucketId, key: &[u8]) -> Bytes {
    row(RowKind::NullVersion, bucket, &[key])
}

/// Returns the row key of an upload in progress.
pub fn upload(bucket: BucketId, key: &[u8], upload: UploadId) -> Bytes {
    escaped_row(RowKind::Upload, bucket, key, upload.as_bytes())
}

/// Returns the position after the last upload to a key.
pub(crate) fn after_uploads(bucket: BucketId, key: &[u8]) -> Bytes {
    escaped_row(RowKind::Upload, bucket, key, &[0xff; 17])
}

/// Returns the start of the range of uploads to all keys with this prefix.
pub(crate) fn uploads_from(bucket: BucketId, prefix: &[u8]) -> Bytes {
    let whole = escaped_row(RowKind::Upload, bucket, prefix, &[]);
    whole.slice(..whole.len() - 2)
}

/// Extracts the S3 key and the upload id from the row key of an upload.
pub(crate) fn parse_upload(row: &[u8]) -> Option<(Vec<u8>, UploadId)> {
    let rest = row.get(17..)?;
    let split = rest.len().checked_sub(16)?;
    let key = unescape(&rest[..split])?;
    Some((key, UploadId::from_bytes(rest[split..].try_into().ok()?)))
}

/// Returns a scan position that resumes at part `number` of the upload in `row`. No stored row has this key.
pub(crate) fn within_upload(row: &[u8], number: u16) -> Bytes {
    Bytes::from([row, &number.to_be_bytes()[..]].concat())
}

/// Splits a position from `within_upload` into the upload's row key and the part number. Returns `None` for
/// the plain row key of an upload, because that key is not valid without its last two bytes.
pub(crate) fn parse_within_upload(position: &[u8]) -> Option<(Bytes, u16)> {
    let (row, number) = position.split_last_chunk::<2>()?;
    parse_upload(row).map(|_| (Bytes::copy_from_slice(row), u16::from_be_bytes(*number)))
}

/// Returns the row key of a part of an upload.
pub fn part(bucket: BucketId, upload: UploadId, number: u16) -> Bytes {
    row(RowKind::UploadPart, bucket, &[upload.as_bytes(), &number.to_be_bytes()])
}

/// Extracts the part number from the row key of a part.
pub(crate) fn parse_part(row: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(row.get(33..)?.try_into().ok()?))
}

/// Returns the key of the row that lists chunks to remove.
pub fn garbage(object: ObjectId) -> Bytes {
    of_part(RowKind::Garbage, object)
}

/// Returns the key of the row that lists the chunks of a part that have to be rebuilt or moved.
pub fn repair(object: ObjectId) -> Bytes {
    of_part(RowKind::Repair, object)
}

/// Returns the key of the row that marks a part or version as abandoned, so that no record may refer to it
/// any more.
pub fn abandoned(object: ObjectId) -> Bytes {
    of_part(RowKind::Abandoned, object)
}

/// Returns the key of the row that marks a version that may have small parts to join, or parts to rewrite
/// with more data chunks.
pub(crate) fn to_join(version: ObjectId) -> Bytes {
    of_part(RowKind::ToJoin, version)
}

/// Returns the range of all rows that mark versions with parts to join or to rewrite.
pub(crate) fn all_to_join() -> Range<Bytes> {
    RowKind::ToJoin.all()
}

/// Returns the row key of the kept body of a removed version. A body is kept while it is needed by loans, or
/// by the version that it was renamed to.
pub fn kept(bucket: BucketId, key: &[u8], version: ObjectId) -> Bytes {
    escaped_row(RowKind::KeptBody, bucket, key, version.as_bytes())
}

/// Extracts the S3 key from the row key of a kept body.
pub(crate) fn parse_kept(row: &[u8]) -> Option<Vec<u8>> {
    let rest = row.get(17..)?;
    unescape(&rest[..rest.len().checked_sub(16)?])
}

/// Returns the range of the rows of all kept bodies.
pub fn all_kept() -> Range<Bytes> {
    RowKind::KeptBody.all()
}

/// Returns the key of the row that records that the current object of a key is being renamed.
pub fn being_renamed(bucket: BucketId, key: &[u8]) -> Bytes {
    row(RowKind::BeingRenamed, bucket, &[key])
}

/// Returns the range of the rows of all renames in progress.
pub(crate) fn all_being_renamed() -> Range<Bytes> {
    RowKind::BeingRenamed.all()
}

/// Returns the key of the row that records that an object was renamed to `key`. `id` identifies the client's
/// rename request.
pub fn renamed(id: [u8; 16], bucket: BucketId, key: &[u8]) -> Bytes {
    RowKind::Renamed.row(&[&id, bucket.as_bytes(), key])
}

/// Returns the range of all `Renamed` rows.
pub(crate) fn all_renamed() -> Range<Bytes> {
    RowKind::Renamed.all()
}

/// Extracts the bucket from the key of a `Renamed` row.
pub(crate) fn parse_renamed(row: &[u8]) -> Option<BucketId> {
    row.get(17..33).and_then(|id| id.try_into().ok()).map(BucketId::from_bytes)
}

/// Returns the key of the row that records when an object was renamed, given the rename's [`renamed`] row
/// key.
pub(crate) fn renamed_at(unix_ms: u64, renamed: &[u8]) -> Bytes {
    RowKind::RenamedAt.row(&[&unix_ms.to_be_bytes(), &renamed[1..]])
}

/// Extracts the [`renamed`] row key from the key of a `RenamedAt` row.
pub(crate) fn parse_renamed_at(row: &[u8]) -> Option<Bytes> {
    row.get(9..).map(|rest| RowKind::Renamed.row(&[rest]))
}

/// Returns the range of the `RenamedAt` rows from before `unix_ms`, oldest first.
pub(crate) fn renamed_before(unix_ms: u64) -> Range<Bytes> {
    RowKind::RenamedAt.start()..renamed_at(unix_ms, &RowKind::Renamed.start())
}

/// Returns the key of a row that records that bodies in `pack` are no longer needed. `version` is one of the
/// versions that these bodies belonged to.
pub fn released(pack: ObjectId, version: ObjectId) -> Bytes {
    RowKind::Released.row(&[pack.as_bytes(), version.as_bytes()])
}

/// Extracts the pack id from the key of a `Released` row.
pub(crate) fn parse_released(row: &[u8]) -> Option<ObjectId> {
    row.get(1..17).and_then(|id| id.try_into().ok()).map(ObjectId::from_bytes)
}

/// Returns the range of all `Released` rows, which record bodies in packs that are no longer needed.
pub(crate) fn all_released() -> Range<Bytes> {
    RowKind::Released.all()
}

/// Returns the range of the rows of all bodies that are to be packed.
pub(crate) fn all_small_bodies() -> Range<Bytes> {
    RowKind::SmallBody.all()
}

/// All rows of abandoned parts.
pub(crate) fn all_abandoned() -> Range<Bytes> {
    RowKind::Abandoned.all()
}

/// All rows of chunks to remove.
pub(crate) fn all_garbage() -> Range<Bytes> {
    RowKind::Garbage.all()
}

/// Returns the range of all `Repair` rows, which list chunks to rebuild or to move.
pub(crate) fn all_repairs() -> Range<Bytes> {
    RowKind::Repair.all()
}

/// Extracts the id from a row key that consists only of a kind and an id, such as the key of a `Garbage`,
/// `Repair` or `Abandoned` row.
pub(crate) fn parse_part_of(row: &[u8]) -> Option<ObjectId> {
    row.get(1..).and_then(|id| id.try_into().ok()).map(ObjectId::from_bytes)
}

fn of_part(kind: RowKind, object: ObjectId) -> Bytes {
    kind.row(&[object.as_bytes()])
}

/// Returns the row key of a bucket's state in the partition.
pub fn bucket_state(bucket: BucketId) -> Bytes {
    row(RowKind::BucketState, bucket, &[])
}

/// Returns the bucket id if `row` is the row key of a bucket's state.
pub(crate) fn parse_bucket_state(row: &[u8]) -> Option<BucketId> {
    if RowKind::from_key(row) == Some(RowKind::BucketState) { parse_bucket(row) } else { None }
}

/// Returns the key of the row that indexes an upload in progress by age. `begun_clock_ms` is the partition's
/// upload clock at the upload's creation, in milliseconds.
pub(crate) fn upload_by_age(begun_clock_ms: u64, upload: UploadId) -> Bytes {
    RowKind::UploadByAge.row(&[&begun_clock_ms.to_be_bytes(), upload.as_bytes()])
}

/// All uploads in progress, oldest first.
pub(crate) fn all_uploads_by_age() -> Range<Bytes> {
    RowKind::UploadByAge.all()
}

/// Returns the row key of a recently completed upload.
pub fn completed(upload: UploadId, bucket: BucketId, key: &[u8]) -> Bytes {
    RowKind::CompletedUpload.row(&[upload.as_bytes(), bucket.as_bytes(), key])
}

/// Returns the range of the rows of completed uploads that were created before `unix_ms`.
pub(crate) fn completed_that_began_before(unix_ms: u64) -> Range<Bytes> {
    // The first 48 bits of an upload id are its creation time.
    let end = UploadId::new(unix_ms, [0; 16]);
    RowKind::CompletedUpload.start()..RowKind::CompletedUpload.row(&[&end.as_bytes()[..6]])
}

/// Returns the range of the rows of completed uploads that were created at or after `unix_ms`.
pub(crate) fn completed_that_began_since(unix_ms: u64) -> Range<Bytes> {
    completed_that_began_before(unix_ms).end..RowKind::CompletedUpload.end()
}

/// Returns the key of the row that schedules a check of `key` for expired versions at `unix_ms`.
pub(crate) fn expiry_check(unix_ms: u64, bucket: BucketId, key: &[u8]) -> Bytes {
    RowKind::ExpiryCheck.row(&[&unix_ms.to_be_bytes(), bucket.as_bytes(), key])
}

/// Extracts the due time, in Unix milliseconds, from the key of an `ExpiryCheck` row.
pub(crate) fn time_of_expiry_check(row: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*row.get(1..)?.first_chunk()?))
}

/// Extracts the bucket and the S3 key from the key of an `ExpiryCheck` row.
pub(crate) fn parse_expiry_check(row: &[u8]) -> Option<(BucketId, &[u8])> {
    let (bucket, key) = row.get(9..)?.split_first_chunk::<16>()?;
    Some((BucketId::from_bytes(*bucket), key))
}

/// Returns the range of the `ExpiryCheck` rows that are due before `unix_ms`, earliest first.
pub(crate) fn expiry_checks_before(unix_ms: u64) -> Range<Bytes> {
    let from = |unix_ms: u64| RowKind::ExpiryCheck.row(&[&unix_ms.to_be_bytes()]);
    from(0)..from(unix_ms)
}

/// Returns the key of the row that records that a bucket's lifecycle rules have changed, so that all its keys
/// have to be checked.
pub(crate) fn rules_changed(bucket: BucketId) -> Bytes {
    row(RowKind::RulesChanged, bucket, &[])
}

/// Returns the range of all rows that record changed lifecycle rules.
pub(crate) fn all_rules_changed() -> Range<Bytes> {
    RowKind::RulesChanged.all()
}

/// Returns the row key of the event with this sequence number.
pub fn event(number: u128) -> Bytes {
    RowKind::Event.row(&[&number.to_be_bytes()])
}

/// Extracts the sequence number from the row key of an event.
pub(crate) fn parse_event(row: &[u8]) -> Option<u128> {
    row.get(1..)?.try_into().ok().map(u128::from_be_bytes)
}

/// Returns the range of all event rows, oldest first.
pub(crate) fn all_events() -> Range<Bytes> {
    RowKind::Event.all()
}

/// Returns the row key of a notification for `target`. `number` is an ascending sequence number.
pub fn notification(target: &str, number: u128) -> Bytes {
    RowKind::Notification.row(&[target.as_bytes(), &[0], &number.to_be_bytes()])
}

/// Extracts the target's name from the row key of a notification.
pub(crate) fn parse_notification(row: &[u8]) -> Option<&str> {
    let end = row.len().checked_sub(17)?;
    std::str::from_utf8(row.get(1..end)?).ok()
}

/// Returns the range of all notifications for `target`, oldest first.
pub fn notifications(target: &str) -> Range<Bytes> {
    starting_with(RowKind::Notification.row(&[target.as_bytes(), &[0]]))
}

/// Returns the range of the notifications for all targets.
pub(crate) fn all_notifications() -> Range<Bytes> {
    RowKind::Notification.all()
}

/// Returns the row key of an entry in a bucket's change feed.
pub(crate) fn feed_entry((bucket, feed): (BucketId, u64), number: u128) -> Bytes {
    row(RowKind::FeedEntry, bucket, &[&feed.to_be_bytes(), &number.to_be_bytes()])
}

/// Extracts the sequence number from the row key of a change feed entry.
pub(crate) fn parse_feed_entry(row: &[u8]) -> Option<u128> {
    row.get(25..)?.try_into().ok().map(u128::from_be_bytes)
}

/// Returns the range of the change feed entries of all buckets.
pub(crate) fn all_feed_entries() -> Range<Bytes> {
    RowKind::FeedEntry.all()
}

/// Returns the position after the last change feed entry of a bucket.
pub(crate) fn after_feed_entries(bucket: BucketId) -> Bytes {
    row(RowKind::FeedEntry, bucket, &[&[0xff; 25]])
}

/// Returns the row key of a bucket's usage in the partition.
pub fn usage(bucket: BucketId) -> Bytes {
    row(RowKind::Usage, bucket, &[])
}

/// Returns the position after the usage rows of all buckets.
pub(crate) fn after_usages() -> Bytes {
    RowKind::Usage.end()
}

/// Returns the key of the row that records that the damaged record of `key` was deleted, while its size is
/// still included in the bucket's usage.
pub(crate) fn deleted_damage(bucket: BucketId, key: &[u8]) -> Bytes {
    row(RowKind::DeletedDamage, bucket, &[key])
}

/// Returns the range of all rows that record the deletion of a damaged record.
pub(crate) fn all_deleted_damage() -> Range<Bytes> {
    RowKind::DeletedDamage.all()
}

/// Returns the row key of the partition's lock clock, which determines when locks and objects expire.
pub(crate) fn lock_clock() -> Bytes {
    RowKind::LockClock.start()
}

/// Returns the key of the row that stores how far the lock clock was behind for the writes of the day that
/// ends at `day_end_unix_ms`.
pub(crate) fn write_lag(day_end_unix_ms: u64) -> Bytes {
    Bytes::from([&[RowKind::WriteLag.byte()][..], &day_end_unix_ms.to_be_bytes()].concat())
}

/// Extracts the end of the day, in Unix milliseconds, from the key of a `WriteLag` row.
pub(crate) fn parse_write_lag(row: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(row.get(1..)?.try_into().ok()?))
}

/// Returns the key of the row that stores how far the lock clock was behind when a version's default
/// retention began.
pub(crate) fn retention_lag(bucket: BucketId, key: &[u8], version: ObjectId) -> Bytes {
    escaped_row(RowKind::RetentionLag, bucket, key, version.as_bytes())
}

/// Returns the row key of the partition's upload clock, which determines the age of uploads.
pub(crate) fn upload_clock() -> Bytes {
    RowKind::UploadClock.start()
}

/// Returns the key of the row that stores the progress of a long-running search for lost chunks, so that a
/// new leader can resume the search.
pub fn lost_chunks_search() -> Bytes {
    RowKind::LostChunksSearch.start()
}

/// Returns the key of the row that marks a bucket as sealed for removal. The row's value is empty until the
/// partition notices that the bucket was removed, and then stores that time.
pub fn sealed_bucket(bucket: BucketId) -> Bytes {
    row(RowKind::SealedBucket, bucket, &[])
}

/// Returns the range of the rows of all sealed buckets.
pub(crate) fn all_sealed_buckets() -> Range<Bytes> {
    RowKind::SealedBucket.all()
}

/// Extracts the bucket id from a row key in which the bucket directly follows the kind.
pub fn parse_bucket(row: &[u8]) -> Option<BucketId> {
    row.get(1..17).and_then(|id| id.try_into().ok()).map(BucketId::from_bytes)
}

/// The prefix of all rows of a kind and bucket.
pub(crate) fn bucket_start(kind: impl Into<u8>, bucket: BucketId) -> Bytes {
    Bytes::from([&[kind.into()][..], bucket.as_bytes()].concat())
}

/// The S3 key of an object's row.
pub fn parse_object(row: &[u8]) -> Option<&[u8]> {
    row.get(17..)
}

/// Returns the row key of the deployment key in the root group.
pub fn root_key() -> Bytes {
    RowKind::RootKey.start()
}

/// Returns the key of the first row of the topology in the root group.
pub(crate) fn root_topology() -> Bytes {
    RowKind::RootTopology.start()
}

/// Returns the key of the topology row with this index. The row with index 0 is [`root_topology`].
pub(crate) fn root_topology_row(index: usize) -> Bytes {
    match index {
        0 => root_topology(),
        _ => RowKind::RootTopology.row(&[&(index as u16).to_be_bytes()]),
    }
}

/// Returns the key of the row that closes a partition's Raft group during a split. A closed group serves no
/// requests, because the two halves of the split may have taken over.
pub fn closed() -> Bytes {
    RowKind::Closed.start()
}

/// Returns the key of the row in which a half of a split stores the sequence number of the last `TakeRows`
/// request that it has applied.
pub(crate) fn taken_rows() -> Bytes {
    RowKind::TakenRows.start()
}

/// Returns the bucket and the S3 key that a row key contains. Returns `None` for kinds of rows whose row keys
/// contain no S3 key, and for damaged row keys.
pub fn parse_key(row: &[u8]) -> Option<(BucketId, Vec<u8>)> {
    let Split::ByKey(position) = RowKind::from_key(row)?.split() else { return None };
    match position {
        KeyInRow::Plain { after } => {
            let (bucket, key) = row.get(1 + after..)?.split_first_chunk::<16>()?;
            Some((BucketId::from_bytes(*bucket), key.to_vec()))
        }
        KeyInRow::Escaped { before } => {
            Some((parse_bucket(row)?, unescape(row.get(17..row.len().checked_sub(before)?)?)?))
        }
    }
}

/// Extracts the upload id from the row key of a part.
pub(crate) fn parse_upload_of_part(row: &[u8]) -> Option<UploadId> {
    row.get(17..33).and_then(|id| id.try_into().ok()).map(UploadId::from_bytes)
}

/// Returns the key of the row that stores the minimum topology generation that the partition's leader must
/// know.
pub(crate) fn known_generation() -> Bytes {
    RowKind::KnownGeneration.start()
}

/// Returns the row key of a bucket's record in the root group.
pub fn root_bucket(name: &str) -> Bytes {
    root(RowKind::RootBucket, name)
}

/// Returns the row key of a job in the root group.
pub fn root_job(id: &str) -> Bytes {
    root(RowKind::RootJob, id)
}

/// Returns the row key of an identity record in the root group.
pub(crate) fn root_identity(name: &str) -> Bytes {
    root(RowKind::RootIdentity, name)
}

/// Returns the row key of the sample of bucket usage that was taken at `unix_ms`, in the root group.
pub(crate) fn root_usage(unix_ms: u64) -> Bytes {
    RowKind::RootUsage.row(&[&unix_ms.to_be_bytes()])
}

/// Extracts the time from a row key that [`root_usage`] returned.
pub(crate) fn parse_root_usage(row: &[u8]) -> Option<u64> {
    let (kind, unix_ms) = row.split_first()?;
    (*kind == RowKind::RootUsage.byte()).then_some(u64::from_be_bytes(unix_ms.try_into().ok()?))
}

/// Returns the key of the root group's row that stores when an identity record was last used.
pub(crate) fn root_last_use(name: &str) -> Bytes {
    root(RowKind::RootLastUse, name)
}

/// Returns the row key of a bucket's document in the root group.
pub(crate) fn bucket_document(bucket: BucketId, document: u8) -> Bytes {
    row(RowKind::RootDocument, bucket, &[&[document]])
}

/// Returns the range of all rows whose keys begin with `start`.
pub(crate) fn starting_with(start: Bytes) -> Range<Bytes> {
    let end = after_prefix(&start).unwrap_or_default();
    start..end
}

/// The smallest key after all keys with this prefix; `None` if there is none.
pub(crate) fn after_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(Bytes::from(end))
}

/// Encodes an order for use in a row key, inverted so that higher orders sort first.
fn newest_first(order: Order) -> [u8; 8] {
    (!order.get()).to_be_bytes()
}

fn root(kind: RowKind, name: &str) -> Bytes {
    kind.row(&[name.as_bytes()])
}

fn row(kind: RowKind, bucket: BucketId, parts: &[&[u8]]) -> Bytes {
    let len = 17 + parts.iter().map(|part| part.len()).sum::<usize>();
    let mut out = BytesMut::with_capacity(len);
    out.put_u8(kind.byte());
    out.put_slice(bucket.as_bytes());
    parts.iter().for_each(|part| out.put_slice(part));
    out.freeze()
}

/// Builds a row key from the kind, the bucket, the escaped S3 key and the suffix `end`.
fn escaped_row(kind: RowKind, bucket: BucketId, key: &[u8], end: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(17 + key.len() + 2 + end.len());
    out.put_u8(kind.byte());
    out.put_slice(bucket.as_bytes());
    put_escaped(&mut out, key);
    out.put_slice(end);
    out.freeze()
}

/// Appends an escaped key that preserves the sort order and marks its own end: a zero byte becomes `0, 255`,
/// and the terminator is `0, 1`.
fn put_escaped(out: &mut impl BufMut, key: &[u8]) {
    for piece in key.split_inclusive(|byte| *byte == 0) {
        out.put_slice(piece);
        if piece.ends_with(&[0]) {
            out.put_u8(0xff);
        }
    }
    out.put_slice(&[0, 1]);
}

fn unescape(escaped: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(escaped.len());
    let mut rest = escaped;
    loop {
        let (piece, after) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
        out.extend_from_slice(piece);
        rest = match after {
            [0, 0xff, after @ ..] => after,
            [0, 1] => return Some(out),
            _ => return None,
        };
        out.push(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upload_rows_sort_by_key_then_upload_and_read_back() {
        let bucket = BucketId::from_random([1; 16]);
        let low = UploadId::from_bytes([0; 16]);
        let high = UploadId::from_bytes([0xff; 16]);
        let keys: [&[u8]; 5] = [b"a", b"a\0", b"a\0b", b"a\x01", b"b"];
        let mut rows = Vec::new();
        for key in keys {
            for id in [low, high] {
                let row = upload(bucket, key, id);
                assert_eq!(parse_upload(&row), Some((key.to_vec(), id)));
                assert!(row >= uploads_from(bucket, key));
                assert_eq!(parse_within_upload(&row), None);
                assert_eq!(parse_within_upload(&within_upload(&row, 1)), Some((row.clone(), 1)));
                rows.push(row);
            }
        }
        assert!(rows.is_sorted());
    }

    #[test]
    fn versions_sort_by_key_and_newest_first_and_read_back() {
        let bucket = BucketId::from_random([1; 16]);
        let keys: [&[u8]; 5] = [b"a", b"a\0", b"a\0b", b"a\x01", b"b"];
        let mut rows = Vec::new();
        for key in keys {
            for order in [u64::MAX, 300, 2, 1, 0] {
                let row = version(bucket, key, order);
                assert_eq!(parse_version(&row), Some((key.to_vec(), order)));
                assert!(row >= versions_from(bucket, key) && row < after_versions(bucket, key));
                assert_eq!(version_of_object(&object(bucket, key), order), row);
                assert_eq!(object_at(&row), object(bucket, key));
                rows.push(row);
            }
            rows.push(after_versions(bucket, key));
            assert_eq!(object_at(&versions_from(bucket, key)), object(bucket, key));
        }
        assert!(rows.is_sorted());
    }

    #[test]
    fn every_row_that_splits_by_its_key_has_that_key() {
        let bucket = BucketId::from_random([1; 16]);
        let key = &b"a\0b"[..];
        let id = ObjectId::from_bytes([0; 16]);
        let upload_id = UploadId::from_bytes([0; 16]);
        let rows = [
            object(bucket, key),
            null_version(bucket, key),
            deleted_damage(bucket, key),
            being_renamed(bucket, key),
            whiteout(bucket, key),
            expiry_check(5, bucket, key),
            completed(upload_id, bucket, key),
            renamed([0; 16], bucket, key),
            renamed_at(5, &renamed([0; 16], bucket, key)),
            version(bucket, key, 5),
            inline_body(bucket, key, 5),
            preserved(bucket, key, 5.into()),
            removal(bucket, key, 5.into()),
            upload(bucket, key, upload_id),
            kept(bucket, key, id),
            to_mirror(bucket, key, id),
            loan(bucket, key, id, id),
            retention_lag(bucket, key, id),
        ];
        for kind in (0..=u8::MAX).filter_map(|byte| RowKind::from_key(&[byte])) {
            let found =
                rows.iter().find(|row| RowKind::from_key(row) == Some(kind)).and_then(|row| parse_key(row));
            let expected = matches!(kind.split(), Split::ByKey(_)).then(|| (bucket, key.to_vec()));
            assert_eq!(found, expected, "{kind:?}");
            assert_eq!(parse_key(&kind.start()), None);
        }
    }

    #[test]
    fn expiry_checks_sort_by_time_and_read_back() {
        let bucket = BucketId::from_random([1; 16]);
        let rows =
            [expiry_check(5, bucket, b"b"), expiry_check(6, bucket, b"a"), expiry_check(256, bucket, b"a")];
        assert!(rows.is_sorted());
        assert_eq!(parse_expiry_check(&rows[0]), Some((bucket, &b"b"[..])));
        let due = expiry_checks_before(6);
        assert_eq!(rows.iter().filter(|row| due.contains(*row)).count(), 1);
    }

    #[test]
    fn rows_of_renames_read_back_and_are_in_their_ranges() {
        let bucket = BucketId::from_random([1; 16]);
        let kept = kept(bucket, b"a\0b", ObjectId::from_bytes([0xff; 16]));
        assert_eq!((parse_bucket(&kept), parse_kept(&kept)), (Some(bucket), Some(b"a\0b".to_vec())));
        assert!(all_kept().contains(&kept));
        let renamed = renamed([0xff; 16], bucket, b"k");
        assert_eq!(parse_renamed(&renamed), Some(bucket));
        let at = renamed_at(5, &renamed);
        assert_eq!(parse_renamed_at(&at), Some(renamed));
        assert!(renamed_before(6).contains(&at) && !renamed_before(5).contains(&at));
        assert!(all_being_renamed().contains(&being_renamed(bucket, b"k")));
    }

    #[test]
    fn completed_uploads_sort_by_their_creation() {
        let bucket = BucketId::from_random([1; 16]);
        let row = |unix_ms| completed(UploadId::new(unix_ms, [0xff; 16]), bucket, b"k");
        let before = completed_that_began_before(1 << 40);
        assert!(before.contains(&row(0)) && before.contains(&row((1 << 40) - 1)));
        let since = completed_that_began_since(1 << 40);
        assert!(!before.contains(&row(1 << 40)) && since.contains(&row(1 << 40)));
        assert!(!since.contains(&row((1 << 40) - 1)) && since.contains(&row((1 << 48) - 1)));
    }

    #[test]
    fn the_end_of_a_prefix_is_after_all_its_keys() {
        assert_eq!(after_prefix(b"ab").as_deref(), Some(&b"ac"[..]));
        assert_eq!(after_prefix(b"a\xff\xff").as_deref(), Some(&b"b"[..]));
        assert_eq!(after_prefix(b"\xff"), None);
        assert_eq!(after_prefix(b""), None);
    }
}
