//! Keys of the rows in the indexes of partitions and of the root group.
//!
//! What must hold: within a kind and a bucket, rows are in the byte order of their S3 keys, so that a listing is a
//! range scan; the first byte is the kind; all rows of an object are in one partition.
//!
//! ```text
//! 'o' bucket(16) key                       -> Manifest            current objects
//! 'v' bucket(16) escaped(key) !order(8,BE) -> Manifest            all other versions, newest first
//! 'w' object(16)                           -> order               the order of a version in row 'v'
//! 'n' bucket(16) key                       -> order               the order of the version `null` in row 'v'
//! 'i' bucket(16) escaped(key) !order(8,BE) -> object(16) body     bodies to be packed; without body if it has chunks
//! 'A' object(16)                           -> ChunkOwner          this version may have parts to join or to widen
//! 'u' bucket(16) escaped(key) upload(16)   -> UploadRecord        uploads in progress
//! 'p' bucket(16) upload(16) number(2, BE)  -> PartRecord          their parts
//! 'g' object(16)                           -> GarbageRecord       chunks to remove
//! 'r' object(16)                           -> RepairRecord        missing or damaged chunks
//! 'x' object(16)                           -> Unix ms             abandoned: no record may refer to this part or version any more
//! 'y' pack(16) object(16)                   -> bytes               this version, and maybe others, have no body in this pack any more
//! 's' bucket(16)                           -> BucketState         its settings, and whether it is being removed
//! 'd' bucket(16)                           -> nothing, or time    sealed; when its removal was noticed
//! 'e' clock(8, BE) upload(16)              -> row 'u'             uploads in progress, by age
//! 'f' upload(16) bucket(16) key            -> Manifest            recently completed uploads, to answer a repeated request
//! 'a' Unix ms(8, BE) bucket(16) key        -> nothing             when to check the key for expired versions and uploads
//! 'l' bucket(16)                           -> row                 its lifecycle rules have changed: the next key to check
//! 'm'                                      -> generation          the leader must know this topology or a newer one
//! 'c'                                      -> Unix ms             lock clock: determines when locks and objects expire
//! 't'                                      -> clock, ms           upload clock: determines the age of uploads
//! 'L'                                      -> Unix ms, row        the last long search for lost chunks: its start, where it continues
//! 'q' bucket(16)                           -> sums                objects, noncurrent versions, bytes, bytes of uploads (8 each)
//! 'Q' bucket(16) key                       -> nothing             its damaged record was deleted: the usage must be counted again
//! 'j' term(8, BE) number(8, BE)            -> ids, JSON           an event whose targets are not known yet
//! 'h' target 0 number(16, BE)              -> hash(8), JSON       a notification to send to a target; the hash is that of its key
//! 'k' bucket(16) feed(8, BE) number(16, BE) -> JSON               an entry of the bucket's change feed
//! 'z' bucket(16) escaped(key) object(16)   -> Manifest            the body of a removed version, kept for a renamed object or for loans
//! 'H' bucket(16) escaped(key) object(16) loan(16) -> Loan         somebody else refers to the body of this version
//! 'P' Unix ms(8, BE) loan(16)              -> ChunkOwner          the lender of a new loan, whose borrower may never have been written
//! 'O' bucket(16) escaped(key) epoch(8, BE) -> Manifest            what snapshots see of a version that was replaced in this epoch
//! 'G' bucket(16) key                       -> epoch               since then, this fork does not show the object of its source
//! 'D' object(16)                           -> ChunkOwner          this version may have parts to deduplicate
//! 'M' bucket(16) kind(1)                   -> number(8) row       the bucket's rows have to be looked at: where that continues
//! 'R' bucket(16) epoch(8, BE)              -> sums                its rows 'O' and their bytes; for shared parts: borrowed and kept bytes
//! 'C' remote(8, BE) Unix ms(8, BE) id(16) -> ChunkOwner           then the body of this record may have to move to its storage class
//! 'E' remote(8, BE) Unix ms(8, BE) object(16) -> bytes            then the pieces of this body have to be deleted from the tier
//! 'F' bucket(16) escaped(key) id(16)       -> remote              this key has changed, and has to be mirrored to its former server
//! 'I' bucket(16) escaped(key) !order(8,BE) -> RemovedVersion      this version was removed, and no other site may bring it back
//! 'Y' id(16) bucket(16) key                -> RenameRecord        an object was renamed to this key
//! 'X' Unix ms(8, BE) id(16) bucket(16) key -> nothing             when that was
//! 'Z' bucket(16) key                       -> RenameRecord        the current object is being renamed
//! 'S'                                      -> nothing             the group is closed: its halves may have taken over
//! 'N'                                      -> number              of the last rows that this half has got from the group that split
//! 'b' bucket(16) document(1)               -> text                root group
//! 'B' name                                 -> bucket record       root group
//! 'J' id                                   -> job record          root group
//! 'K'                                      -> the deployment's key, encrypted; root group
//! 'T'                                      -> the topology, or the first of its rows; root group
//! 'T' number(2, BE)                        -> its other rows; root group
//! 'U' name                                 -> identity record     root group
//! 'V' Unix ms(8, BE)                       -> UsageSample         what buckets held then; root group
//! 'W' name                                 -> Unix ms             when the identity record was last used; root group
//! ```

mod remote;
mod sharing;

pub(crate) use remote::*;
pub(crate) use sharing::*;

use buckets_ring::id::{BucketId, ObjectId, UploadId};
use bytes::{BufMut, Bytes, BytesMut};
use std::ops::Range;

/// The kind of [`root_bucket`].
pub const ROOT_BUCKET: u8 = b'B';
/// The kind of [`root_job`].
pub const ROOT_JOB: u8 = b'J';
/// The kind of [`root_key`].
pub const ROOT_KEY: u8 = b'K';
/// The kind of [`root_topology`].
pub const ROOT_TOPOLOGY: u8 = b'T';
/// The kind of [`root_identity`]. The kinds from the first to this one are contiguous.
pub const ROOT_IDENTITY: u8 = b'U';

/// Whether every node has a copy of this row of the root group.
pub fn is_on_every_node(row: &[u8]) -> bool {
    matches!(row.first(), Some(&(ROOT_BUCKET | ROOT_JOB | ROOT_KEY | ROOT_TOPOLOGY | ROOT_IDENTITY)))
}

/// The current object of a key.
pub fn object(bucket: BucketId, key: &[u8]) -> Bytes {
    row(b'o', bucket, &[key])
}

/// Whether this is the row of a pack or [`mark_of_move`]. A batch that changes one only moves bodies or chunks: what clients see stays the
/// same.
pub fn is_of_move(row: &[u8]) -> bool {
    row.starts_with(&bucket_start(b'o', BucketId::PACKS))
}

/// Never stored. Batches delete it that only move chunks of objects: see [`is_of_move`].
pub fn mark_of_move() -> Bytes {
    object(BucketId::PACKS, b"")
}

/// The inline body of a version.
pub fn inline_body(bucket: BucketId, key: &[u8], order: u64) -> Bytes {
    escaped_row(b'i', bucket, key, &(!order).to_be_bytes())
}

/// A noncurrent version.
pub fn version(bucket: BucketId, key: &[u8], order: u64) -> Bytes {
    escaped_row(b'v', bucket, key, &(!order).to_be_bytes())
}

/// What is remembered of a removed version, by its [`crate::api::RemovedVersion::place`].
pub(crate) fn removal(bucket: BucketId, key: &[u8], place: u64) -> Bytes {
    escaped_row(b'I', bucket, key, &(!place).to_be_bytes())
}

/// The start of the versions of all keys with this prefix.
pub fn versions_from(bucket: BucketId, prefix: &[u8]) -> Bytes {
    let whole = escaped_row(b'v', bucket, prefix, &[]);
    whole.slice(..whole.len() - 2)
}

/// The end of the versions of a key.
pub fn after_versions(bucket: BucketId, key: &[u8]) -> Bytes {
    escaped_row(b'v', bucket, key, &[0xff; 9])
}

/// Key and order of a version's row.
pub fn parse_version(row: &[u8]) -> Option<(Vec<u8>, u64)> {
    let rest = row.get(17..)?;
    let (key, order) = rest.split_at_checked(rest.len().checked_sub(8)?)?;
    Some((unescape(key)?, !u64::from_be_bytes(order.try_into().ok()?)))
}

/// The row of a current object, if it were a noncurrent version with this order.
pub fn version_of_object(row: &[u8], order: u64) -> Bytes {
    let (bucket, key) = row.split_at(row.len().min(17));
    let mut out = BytesMut::with_capacity(row.len() + 10);
    out.put_u8(b'v');
    out.put_slice(&bucket[1..]);
    put_escaped(&mut out, key);
    out.put_u64(!order);
    out.freeze()
}

/// The row of the current object that corresponds to the start of a range of versions: of one key, or of the keys with
/// a prefix.
pub fn object_at(row: &[u8]) -> Bytes {
    let (bucket, rest) = row.split_at(row.len().min(17));
    let mut out = BytesMut::with_capacity(row.len());
    out.put_u8(b'o');
    out.put_slice(bucket.get(1..).unwrap_or_default());
    let mut bytes = rest.iter();
    while let Some(byte) = bytes.next() {
        // A 0 is followed by 255, otherwise it ends the key.
        if *byte == 0 && bytes.next() != Some(&0xff) {
            break;
        }
        out.put_u8(*byte);
    }
    out.freeze()
}

/// The order of a noncurrent version.
pub fn version_order(object: ObjectId) -> Bytes {
    of_part(b'w', object)
}

/// Which noncurrent version is `null`.
pub fn null_version(bucket: BucketId, key: &[u8]) -> Bytes {
    row(b'n', bucket, &[key])
}

/// An upload in progress.
pub fn upload(bucket: BucketId, key: &[u8], upload: UploadId) -> Bytes {
    escaped_row(b'u', bucket, key, upload.as_bytes())
}

/// The end of the uploads to a key.
pub fn after_uploads(bucket: BucketId, key: &[u8]) -> Bytes {
    escaped_row(b'u', bucket, key, &[0xff; 17])
}

/// The start of the uploads to all keys with this prefix.
pub fn uploads_from(bucket: BucketId, prefix: &[u8]) -> Bytes {
    let whole = escaped_row(b'u', bucket, prefix, &[]);
    whole.slice(..whole.len() - 2)
}

/// Key and upload id of an upload's row.
pub fn parse_upload(row: &[u8]) -> Option<(Vec<u8>, UploadId)> {
    let rest = row.get(17..)?;
    let split = rest.len().checked_sub(16)?;
    let key = unescape(&rest[..split])?;
    Some((key, UploadId::from_bytes(rest[split..].try_into().ok()?)))
}

/// Where a scan of uploads continues: at this part of the upload in this row. No row has this key.
pub fn within_upload(row: &[u8], number: u16) -> Bytes {
    Bytes::from([row, &number.to_be_bytes()[..]].concat())
}

/// The row and the part number of such a position. `None` for the row of an upload, whose key would have no end without the last two bytes.
pub fn parse_within_upload(position: &[u8]) -> Option<(Bytes, u16)> {
    let (row, number) = position.split_last_chunk::<2>()?;
    parse_upload(row).map(|_| (Bytes::copy_from_slice(row), u16::from_be_bytes(*number)))
}

/// A part of an upload.
pub fn part(bucket: BucketId, upload: UploadId, number: u16) -> Bytes {
    row(b'p', bucket, &[upload.as_bytes(), &number.to_be_bytes()])
}

/// The part number of a part's row.
pub fn parse_part(row: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(row.get(33..)?.try_into().ok()?))
}

/// Chunks to remove.
pub fn garbage(object: ObjectId) -> Bytes {
    of_part(b'g', object)
}

/// Chunks to rebuild.
pub fn repair(object: ObjectId) -> Bytes {
    of_part(b'r', object)
}

/// An abandoned part.
pub fn abandoned(object: ObjectId) -> Bytes {
    of_part(b'x', object)
}

/// A version that may have small parts to join.
pub fn to_join(version: ObjectId) -> Bytes {
    of_part(b'A', version)
}

/// All such rows.
pub fn all_to_join() -> Range<Bytes> {
    Bytes::from_static(b"A")..Bytes::from_static(b"B")
}

/// The body of a removed version that others still need: the version that it was renamed to, or loans.
pub fn kept(bucket: BucketId, key: &[u8], version: ObjectId) -> Bytes {
    escaped_row(b'z', bucket, key, version.as_bytes())
}

/// The key of such a row.
pub fn parse_kept(row: &[u8]) -> Option<Vec<u8>> {
    let rest = row.get(17..)?;
    unescape(&rest[..rest.len().checked_sub(16)?])
}

/// All such rows.
pub fn all_kept() -> Range<Bytes> {
    Bytes::from_static(b"z")..Bytes::from_static(b"{")
}

/// The current object of a key is being renamed.
pub fn being_renamed(bucket: BucketId, key: &[u8]) -> Bytes {
    row(b'Z', bucket, &[key])
}

/// All such rows.
pub fn all_being_renamed() -> Range<Bytes> {
    Bytes::from_static(b"Z")..Bytes::from_static(b"[")
}

/// An object was renamed to this key.
pub fn renamed(id: [u8; 16], bucket: BucketId, key: &[u8]) -> Bytes {
    Bytes::from([&b"Y"[..], &id, bucket.as_bytes(), key].concat())
}

/// The bucket of such a row.
pub fn parse_renamed(row: &[u8]) -> Option<BucketId> {
    row.get(17..33).and_then(|id| id.try_into().ok()).map(BucketId::from_bytes)
}

/// When an object was renamed, from its row [`renamed`].
pub fn renamed_at(unix_ms: u64, renamed: &[u8]) -> Bytes {
    Bytes::from([&b"X"[..], &unix_ms.to_be_bytes(), &renamed[1..]].concat())
}

/// The row [`renamed`] of such a row.
pub fn parse_renamed_at(row: &[u8]) -> Option<Bytes> {
    row.get(9..).map(|rest| Bytes::from([b"Y", rest].concat()))
}

/// Such rows from before this time, the oldest first.
pub fn renamed_before(unix_ms: u64) -> Range<Bytes> {
    Bytes::from_static(b"X")..renamed_at(unix_ms, b"Y")
}

/// Bodies in a pack are not needed any more. `version`: one of those that had them.
pub fn released(pack: ObjectId, version: ObjectId) -> Bytes {
    Bytes::from([&b"y"[..], pack.as_bytes(), version.as_bytes()].concat())
}

/// The pack of such a row.
pub fn parse_released(row: &[u8]) -> Option<ObjectId> {
    row.get(1..17).and_then(|id| id.try_into().ok()).map(ObjectId::from_bytes)
}

/// All such rows.
pub fn all_released() -> Range<Bytes> {
    Bytes::from_static(b"y")..Bytes::from_static(b"z")
}

/// All bodies that are to be packed.
pub fn all_small_bodies() -> Range<Bytes> {
    Bytes::from_static(b"i")..Bytes::from_static(b"j")
}

/// All rows of abandoned parts.
pub fn all_abandoned() -> Range<Bytes> {
    Bytes::from_static(b"x")..Bytes::from_static(b"y")
}

/// All rows of chunks to remove.
pub fn all_garbage() -> Range<Bytes> {
    Bytes::from_static(b"g")..Bytes::from_static(b"h")
}

/// All rows of missing or damaged chunks.
pub fn all_repairs() -> Range<Bytes> {
    Bytes::from_static(b"r")..Bytes::from_static(b"s")
}

/// The part's id in a row of these kinds.
pub fn parse_part_of(row: &[u8]) -> Option<ObjectId> {
    row.get(1..).and_then(|id| id.try_into().ok()).map(ObjectId::from_bytes)
}

fn of_part(kind: u8, object: ObjectId) -> Bytes {
    let mut out = BytesMut::with_capacity(17);
    out.put_u8(kind);
    out.put_slice(object.as_bytes());
    out.freeze()
}

/// The state of a bucket in the partition.
pub fn bucket_state(bucket: BucketId) -> Bytes {
    row(b's', bucket, &[])
}

/// The bucket whose state is in this row.
pub fn parse_bucket_state(row: &[u8]) -> Option<BucketId> {
    if row.first() == Some(&b's') { parse_bucket(row) } else { None }
}

/// An upload in progress, sorted by the partition's upload clock when it was created, in milliseconds.
pub fn upload_by_age(begun_clock_ms: u64, upload: UploadId) -> Bytes {
    let mut out = BytesMut::with_capacity(25);
    out.put_u8(b'e');
    out.put_u64(begun_clock_ms);
    out.put_slice(upload.as_bytes());
    out.freeze()
}

/// All uploads in progress, oldest first.
pub fn all_uploads_by_age() -> Range<Bytes> {
    Bytes::from_static(b"e")..Bytes::from_static(b"f")
}

/// A recently completed upload.
pub fn completed(upload: UploadId, bucket: BucketId, key: &[u8]) -> Bytes {
    Bytes::from([&b"f"[..], upload.as_bytes(), bucket.as_bytes(), key].concat())
}

/// All such rows of uploads created before a point in time.
pub fn completed_that_began_before(unix_ms: u64) -> Range<Bytes> {
    // The first 48 bits of an id are its time of creation.
    let end = UploadId::new(unix_ms, [0; 16]);
    Bytes::from_static(b"f")..Bytes::from([&b"f"[..], &end.as_bytes()[..6]].concat())
}

/// All such rows of uploads created since a point in time.
pub fn completed_that_began_since(unix_ms: u64) -> Range<Bytes> {
    completed_that_began_before(unix_ms).end..Bytes::from_static(b"g")
}

/// When to check a key for expired versions.
pub fn expiry_check(unix_ms: u64, bucket: BucketId, key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(25 + key.len());
    out.put_u8(b'a');
    out.put_u64(unix_ms);
    out.put_slice(bucket.as_bytes());
    out.put_slice(key);
    out.freeze()
}

/// When the key of such a row is due, in Unix milliseconds.
pub fn time_of_expiry_check(row: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*row.get(1..)?.first_chunk()?))
}

/// Bucket and key of such a row.
pub fn parse_expiry_check(row: &[u8]) -> Option<(BucketId, &[u8])> {
    let (bucket, key) = row.get(9..)?.split_first_chunk::<16>()?;
    Some((BucketId::from_bytes(*bucket), key))
}

/// All such rows before a point in time, the earliest first.
pub fn expiry_checks_before(unix_ms: u64) -> Range<Bytes> {
    let from = |unix_ms: u64| Bytes::from([&b"a"[..], &unix_ms.to_be_bytes()].concat());
    from(0)..from(unix_ms)
}

/// The lifecycle rules of a bucket have changed, and all its keys have to be checked.
pub fn rules_changed(bucket: BucketId) -> Bytes {
    row(b'l', bucket, &[])
}

/// All such rows.
pub fn all_rules_changed() -> Range<Bytes> {
    Bytes::from_static(b"l")..Bytes::from_static(b"m")
}

/// An event.
pub fn event(number: u128) -> Bytes {
    Bytes::from([&b"j"[..], &number.to_be_bytes()].concat())
}

/// The number of an event's row.
pub fn parse_event(row: &[u8]) -> Option<u128> {
    row.get(1..)?.try_into().ok().map(u128::from_be_bytes)
}

/// All events, the first ones first.
pub fn all_events() -> Range<Bytes> {
    Bytes::from_static(b"j")..Bytes::from_static(b"k")
}

/// A notification for a target. The numbers ascend.
pub fn notification(target: &str, number: u128) -> Bytes {
    Bytes::from([&b"h"[..], target.as_bytes(), &[0], &number.to_be_bytes()].concat())
}

/// The target in such a row.
pub fn parse_notification(row: &[u8]) -> Option<&str> {
    let end = row.len().checked_sub(17)?;
    std::str::from_utf8(row.get(1..end)?).ok()
}

/// All notifications for a target, the first ones first.
pub fn notifications(target: &str) -> Range<Bytes> {
    let start = [&b"h"[..], target.as_bytes()].concat();
    Bytes::from([&start[..], &[0]].concat())..Bytes::from([&start[..], &[1]].concat())
}

/// The notifications for all targets.
pub fn all_notifications() -> Range<Bytes> {
    Bytes::from_static(b"h")..Bytes::from_static(b"i")
}

/// An entry of a bucket's change feed.
pub fn change((bucket, feed): (BucketId, u64), number: u128) -> Bytes {
    row(b'k', bucket, &[&feed.to_be_bytes(), &number.to_be_bytes()])
}

/// The number of a change feed's entry.
pub fn parse_change(row: &[u8]) -> Option<u128> {
    row.get(25..)?.try_into().ok().map(u128::from_be_bytes)
}

/// The change feeds of all buckets.
pub fn all_changes() -> Range<Bytes> {
    Bytes::from_static(b"k")..Bytes::from_static(b"l")
}

/// The end of a bucket's change feeds.
pub fn after_changes(bucket: BucketId) -> Bytes {
    row(b'k', bucket, &[&[0xff; 25]])
}

/// The usage of a bucket in the partition.
pub fn usage(bucket: BucketId) -> Bytes {
    row(b'q', bucket, &[])
}

/// The end of all such rows.
pub fn after_usages() -> Bytes {
    Bytes::from_static(b"r")
}

/// The damaged record of this key was deleted, and its size is still in the usage.
pub fn deleted_damage(bucket: BucketId, key: &[u8]) -> Bytes {
    row(b'Q', bucket, &[key])
}

/// All such rows.
pub fn all_deleted_damage() -> Range<Bytes> {
    Bytes::from_static(b"Q")..Bytes::from_static(b"R")
}

/// The partition's lock clock.
pub fn lock_clock() -> Bytes {
    Bytes::from_static(b"c")
}

/// The partition's upload clock.
pub fn upload_clock() -> Bytes {
    Bytes::from_static(b"t")
}

/// How far the last long search for lost chunks is.
pub fn lost_chunks_search() -> Bytes {
    Bytes::from_static(b"L")
}

/// A sealed bucket. The value is empty until its removal was noticed, and then the time of that.
pub fn sealed_bucket(bucket: BucketId) -> Bytes {
    row(b'd', bucket, &[])
}

/// All such rows.
pub fn all_sealed_buckets() -> Range<Bytes> {
    Bytes::from_static(b"d")..Bytes::from_static(b"e")
}

/// The bucket in a row that has one.
pub fn parse_bucket(row: &[u8]) -> Option<BucketId> {
    row.get(1..17).and_then(|id| id.try_into().ok()).map(BucketId::from_bytes)
}

/// The prefix of all rows of a kind and bucket.
pub fn bucket_start(kind: u8, bucket: BucketId) -> Bytes {
    row(kind, bucket, &[])
}

/// The S3 key of an object's row.
pub fn parse_object(row: &[u8]) -> Option<&[u8]> {
    row.get(17..)
}

/// The deployment's key, in the root group.
pub fn root_key() -> Bytes {
    Bytes::from_static(&[ROOT_KEY])
}

/// The topology, in the root group.
pub fn root_topology() -> Bytes {
    Bytes::from_static(&[ROOT_TOPOLOGY])
}

/// The row with this index among those of the topology. The first one is [`root_topology`].
pub fn root_topology_row(index: usize) -> Bytes {
    match index {
        0 => root_topology(),
        _ => Bytes::from([&[ROOT_TOPOLOGY][..], &(index as u16).to_be_bytes()].concat()),
    }
}

/// The group takes no requests, because its halves may have taken over.
pub fn closed() -> Bytes {
    Bytes::from_static(b"S")
}

/// How far a half is filled with the rows of the group that splits.
pub fn taken_rows() -> Bytes {
    Bytes::from_static(b"N")
}

/// The bucket and the S3 key in a row; `None` for kinds that have no key, and for damaged rows.
pub fn parse_key(row: &[u8]) -> Option<(BucketId, Vec<u8>)> {
    let plain_after = |skipped: usize| {
        let (bucket, key) = row.get(skipped..)?.split_first_chunk::<16>()?;
        Some((BucketId::from_bytes(*bucket), key.to_vec()))
    };
    match row.first()? {
        b'o' | b'n' | b'Q' | b'Z' | b'G' => plain_after(1),
        b'a' => plain_after(9),
        b'f' | b'Y' => plain_after(17),
        b'X' => plain_after(25),
        b'v' | b'i' | b'O' | b'I' => Some((parse_bucket(row)?, parse_version(row)?.0)),
        b'H' => Some((parse_bucket(row)?, parse_kept(row.get(..row.len().checked_sub(16)?)?)?)),
        b'u' | b'z' | b'F' => Some((parse_bucket(row)?, parse_kept(row)?)),
        _ => None,
    }
}

/// The upload of a part's row.
pub fn parse_upload_of_part(row: &[u8]) -> Option<UploadId> {
    row.get(17..33).and_then(|id| id.try_into().ok()).map(UploadId::from_bytes)
}

/// The generation of the topology that the partition's leader must know.
pub fn known_generation() -> Bytes {
    Bytes::from_static(b"m")
}

/// A bucket, in the root group.
pub fn root_bucket(name: &str) -> Bytes {
    root(ROOT_BUCKET, name)
}

/// A job, in the root group.
pub fn root_job(id: &str) -> Bytes {
    root(ROOT_JOB, id)
}

/// An identity record, in the root group.
pub fn root_identity(name: &str) -> Bytes {
    root(ROOT_IDENTITY, name)
}

/// What buckets held at a time, in the root group.
pub fn root_usage(unix_ms: u64) -> Bytes {
    let mut out = BytesMut::with_capacity(9);
    out.put_u8(b'V');
    out.put_u64(unix_ms);
    out.freeze()
}

/// The time of [`root_usage`].
pub fn parse_root_usage(row: &[u8]) -> Option<u64> {
    let (kind, unix_ms) = row.split_first()?;
    (*kind == b'V').then_some(u64::from_be_bytes(unix_ms.try_into().ok()?))
}

/// When an identity record was last used, in the root group.
pub fn root_last_use(name: &str) -> Bytes {
    root(b'W', name)
}

/// A document of a bucket, in the root group.
pub fn bucket_document(bucket: BucketId, document: u8) -> Bytes {
    row(b'b', bucket, &[&[document]])
}

/// The smallest key after all keys with this prefix; `None` if there is none.
pub fn after_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(Bytes::from(end))
}

fn root(kind: u8, name: &str) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + name.len());
    out.put_u8(kind);
    out.put_slice(name.as_bytes());
    out.freeze()
}

fn row(kind: u8, bucket: BucketId, parts: &[&[u8]]) -> Bytes {
    let len = 17 + parts.iter().map(|part| part.len()).sum::<usize>();
    let mut out = BytesMut::with_capacity(len);
    out.put_u8(kind);
    out.put_slice(bucket.as_bytes());
    parts.iter().for_each(|part| out.put_slice(part));
    out.freeze()
}

/// A row in which `end` follows the escaped key.
fn escaped_row(kind: u8, bucket: BucketId, key: &[u8], end: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(17 + key.len() + 2 + end.len());
    out.put_u8(kind);
    out.put_slice(bucket.as_bytes());
    put_escaped(&mut out, key);
    out.put_slice(end);
    out.freeze()
}

/// Preserves the order and marks the end: 0 becomes 0,255 and the end is 0,1.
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
        let (low, high) = (UploadId::from_bytes([0; 16]), UploadId::from_bytes([0xff; 16]));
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
