//! The operations that the leader of a partition executes.

use super::results::{
    BarrierEnd, BarrierStart, Committed, EpochSums, FeedPart, KeyVersions, Listed, Lookup, Membership,
    NeededPage, NewLoan, NextPage, OwnersPage, PackUse, PartUse, PendingRepairs, ReleasedEvents,
    RenameOutcome, RowsPage, WithBody,
};
use super::site_op::SiteOp;
use super::typed::{TypedRequest, requests};
use crate::api::{
    BucketSettings, ChangeableHeader, ChecksumAlgorithm, CompletePart, Created, Deleted, Deletion,
    ListRequest, ListUploadsRequest, LockChange, ObjectError, PartsPage, PutOutcome, Release, RemoteId,
    RemoteVersion, Requester, UploadsPage, Usage, VersionId, WriteCondition,
};
use crate::map::DiskIndex;
use crate::records::manifest::{BodyPart, Loan, SHARED_PARTS};
use crate::records::manifest::{ChunkOwner, Manifest, PartRecord, RenameRecord, SealedKey, UploadRecord};
use crate::stats::verified::{Verified, VerifyFrom};
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of buckets in one reply to [`PartitionOp::GetUsages`].
pub const USAGES_MAX: usize = 10_000;

requests! {
    /// An operation on a partition.
    #[derive(Clone, Debug)]
    pub enum PartitionOp {
        /// Reads a version of an object.
        Get {
            bucket: BucketId,
            key: String,
            /// The version to read, or `None` for the current version.
            version: Option<VersionId>,
            /// Whether to also return an inline body, or the pack that contains the body.
            body: bool,
        } -> Lookup,
        /// Writes a new current version.
        Put {
            bucket: BucketId,
            key: String,
            manifest: Box<Manifest>,
            /// The row with the inline body (the version's id, then the body), if inline.
            inline: Option<Bytes>,
            /// Checked against the current version.
            condition: WriteCondition,
            /// The kind of operation that creates the version.
            created_by: Created,
            /// The client that makes the request. Set only if the bucket has notifications.
            requester: Option<Box<Requester>>,
        } -> Committed,
        /// Deletes keys or removes versions; the reply has one result for each.
        Delete {
            bucket: BucketId,
            deletions: Vec<Deletion>,
            /// The client that makes the request. Set only if the bucket has notifications.
            requester: Option<Box<Requester>>,
        } -> Vec<Result<Deleted, ObjectError>>,
        /// Replaces a header of a version.
        SetHeader {
            bucket: BucketId,
            key: String,
            /// The version to change, or `None` for the current version.
            version: Option<VersionId>,
            header: ChangeableHeader,
            /// The new value of the header, or `None` to remove the header.
            value: Option<String>,
            /// Checked against the version.
            condition: WriteCondition,
            /// The client that makes the request. Set only if the bucket has notifications.
            requester: Option<Box<Requester>>,
        } -> Option<VersionId>,
        /// Reads one page of this partition's entries for a bucket listing.
        List { bucket: BucketId, request: ListRequest } -> Listed,
        /// Starts an upload.
        CreateUpload { bucket: BucketId, key: String, upload: UploadId, record: UploadRecord } -> (),
        /// Reads the record of an upload.
        GetUpload { bucket: BucketId, key: String, upload: UploadId } -> Box<UploadRecord>,
        /// Gives a data key to an upload that has neither a key nor parts. Succeeds without a change if the upload
        /// has a key. Needs format level 13.
        EncryptUpload { bucket: BucketId, key: String, upload: UploadId, data_key: Box<SealedKey> } -> (),
        /// Records a finished part.
        PutPart {
            bucket: BucketId,
            key: String,
            upload: UploadId,
            record: Box<PartRecord>,
            /// The key under which the part was written, if that is an [`UploadRecord::late_key`].
            late_key: Option<Box<SealedKey>>,
        } -> (),
        /// Adds a part to the end of the current object.
        Append {
            bucket: BucketId,
            key: String,
            /// The id of the version that the sender found to be current.
            object: ObjectId,
            /// The size of the version that the sender found, which is the offset of the new part.
            offset: u64,
            /// The new part. The partition assigns its number.
            record: Box<PartRecord>,
            /// Checked against the current version.
            condition: WriteCondition,
            /// The client that makes the request. Set only if the bucket has notifications.
            requester: Option<Box<Requester>>,
        } -> Box<PutOutcome>,
        /// Completes an upload: its object becomes the current version.
        CompleteUpload {
            bucket: BucketId,
            key: String,
            upload: UploadId,
            /// The new version's id, derived from the upload's ([`ObjectId::of_upload`]).
            object: ObjectId,
            /// The list of parts that the client has sent.
            parts: Vec<CompletePart>,
            /// The checksum of the whole object, if the client sent it.
            checksum: Option<(ChecksumAlgorithm, Vec<u8>)>,
            /// As in [`crate::api::CompleteUploadRequest`]. Never true before format level 12.
            has_checksums_without_key: bool,
            /// Checked against the current version.
            condition: WriteCondition,
            /// The modification time of the new version, in Unix milliseconds.
            modified_unix_ms: u64,
            /// The client that makes the request. Set only if the bucket has notifications.
            requester: Option<Box<Requester>>,
        } -> Box<PutOutcome>,
        /// Removes an upload and its parts.
        AbortUpload { bucket: BucketId, key: String, upload: UploadId } -> (),
        /// Lists the parts of an upload.
        ListParts {
            bucket: BucketId,
            key: String,
            upload: UploadId,
            /// Only parts with a higher number than this are listed.
            after: u16,
            /// The maximum number of parts.
            max: usize,
        } -> Box<PartsPage>,
        /// Lists the uploads of a bucket in this partition.
        ListUploads {
            bucket: BucketId,
            /// The client's request, without the delimiter.
            request: ListUploadsRequest,
        } -> Box<UploadsPage>,
        /// Returns the usage of buckets in this partition, for at most [`USAGES_MAX`] buckets, in the order
        /// of their ids.
        GetUsages {
            /// The only bucket to report, or `None` for all buckets.
            only: Option<BucketId>,
            /// Only buckets with a higher id than this are reported.
            after: Option<BucketId>,
        } -> Vec<(BucketId, Usage)>,
        /// Reads one page of the entries that this partition contributes to a bucket's change feed.
        GetFeed {
            bucket: BucketId,
            /// The number of the feed.
            feed: u64,
            /// Only entries after this number are returned. If `None`, only the position of the end of the
            /// feed is returned.
            after: Option<u128>,
            /// The maximum number of entries.
            max: usize,
        } -> FeedPart,
        /// Seals a bucket that is being removed, so that writes to it are refused. Fails if the bucket
        /// contains objects, in which case the seal stays until `Unseal`.
        Seal {
            bucket: BucketId,
            /// The number of this attempt to remove the bucket. The request is refused if a later attempt has
            /// sealed the bucket.
            attempt: u64,
        } -> (),
        /// Allows writes to a bucket again, if this attempt to remove the bucket has sealed it.
        Unseal { bucket: BucketId, attempt: u64 } -> (),
        /// Changes the lock of a version.
        SetLock {
            bucket: BucketId,
            key: String,
            /// The version to change, or `None` for the current version.
            version: Option<VersionId>,
            change: LockChange,
        } -> (),
        /// Records the settings of a bucket.
        SetSettings {
            bucket: BucketId,
            /// The sequence number of this change. Settings with a higher number are not replaced.
            number: u64,
            settings: BucketSettings,
        } -> (),
        /// Returns whether a record refers to this part. If no record does, the part is abandoned, so that no
        /// record can refer to it later.
        AbandonIfUnreferenced {
            /// Identifies the record that would refer to the part.
            owner: ChunkOwner,
            /// The part's id.
            object: ObjectId,
        } -> PartUse,
        /// Queues the repair of chunks that were found to be missing or damaged, for example by a reader or a
        /// scrub.
        ReportBadChunk {
            /// The record that refers to the part.
            owner: ChunkOwner,
            /// The part's id.
            object: ObjectId,
            /// A bit mask of the bad chunks, in which bit `i` represents chunk `i`.
            chunks: u32,
        } -> (),
        /// Queues repairs for the chunks that a disk is missing, for one page of records.
        EnqueueRepairs {
            disk: DiskIndex,
            /// If set to a topology generation, repairs are queued only for older parts, and only in the
            /// places that the disk took over in that generation. If `None`, all parts are checked.
            before: Option<u32>,
            /// The row to start from.
            from: Bytes,
        } -> NextPage,
        /// Finds the objects that chunks of a disk belong to, for one page of records.
        FindOwners {
            disk: DiskIndex,
            /// Sorted ranges of the ids that parts are stored under. Each range is given by its first and
            /// last id.
            objects: Vec<(ObjectId, ObjectId)>,
            /// The row to start from.
            from: Bytes,
        } -> OwnersPage,
        /// Finds the chunks that have to stay on a disk, for one page of records. Refused while a place of
        /// the partition is moving, or one of its disks is out of service or being rebuilt.
        FindNeeded {
            disk: DiskIndex,
            /// The generation of the topology that the disk's node knows.
            generation: u64,
            /// The first and the last id of the range of parts to search for.
            objects: (ObjectId, ObjectId),
            /// The row to start from.
            from: Bytes,
        } -> NeededPage,
        /// Verifies that records and chunks agree, for one page of records. Missing chunks are queued for repair.
        Verify {
            /// Where to continue, or `None` to begin with the first record.
            from: Option<VerifyFrom>,
            /// If set, the reply includes the parts that records refer to, up to this id.
            referenced_to: Option<ObjectId>,
        } -> Box<Verified>,
        /// Returns whether repairs are still queued for missing chunks of the disk, for one page of repair
        /// rows.
        RepairsPending {
            disk: DiskIndex,
            /// The row to start from.
            from: Bytes,
        } -> PendingRepairs,
        /// Removes the chunks of a place from the disk that held it before, for one page of records.
        DropMovedChunks {
            /// The former disk.
            disk: DiskIndex,
            place: u8,
            /// Only parts that were placed before this topology generation are covered.
            before: u32,
            /// The row to start from.
            from: Bytes,
        } -> NextPage,
        /// Whether a disk has, or should have, a replica of the group.
        HasReplica { disk: DiskIndex } -> Membership,
        /// Begins a rename by locking the current object of the source key.
        BeginRename { bucket: BucketId, rename: RenameRecord } -> Arc<Manifest>,
        /// Writes the object under its new key.
        PutRenamed {
            bucket: BucketId,
            rename: RenameRecord,
            manifest: Box<Manifest>,
            /// The row with the inline body (the version's id, then the body), if the body is inline.
            inline: Option<Bytes>,
            /// Checked against the current version of the new key.
            condition: WriteCondition,
        } -> (),
        /// Reads up to `max` records of the renames that the partition remembers, beginning at the row `from`.
        ListRenames { from: Option<Bytes>, max: usize } -> RowsPage,
        /// Finishes a rename: removes the object from its former key if it was written under the new key, and
        /// unlocks it otherwise.
        EndRename {
            bucket: BucketId,
            rename: RenameRecord,
            /// Whether the object was written under the new key, if that is certain. If `None`, the partition
            /// of the new key is queried.
            has_happened: Option<bool>,
        } -> RenameOutcome,
        /// Asks the partition of the new key whether this attempt has renamed the object. If the answer is
        /// no, the attempt can never succeed afterwards.
        DecideRename { bucket: BucketId, rename: RenameRecord } -> Option<Box<RenameRecord>>,
        /// Asks the partition of the new key whether an earlier request has renamed the object.
        FindRename { bucket: BucketId, rename: RenameRecord } -> Option<Box<RenameRecord>>,
        /// Returns the manifest of a version. Also succeeds if the version was removed but its data is kept
        /// for a renamed object or a borrower. Also returns a small body, as `Get` does.
        GetKept { owner: ChunkOwner } -> WithBody,
        /// Removes the chunks that were kept for a renamed version, because the version under the new key is
        /// gone.
        ReleaseKept { owner: ChunkOwner } -> (),
        /// Keeps the chunks of versions that the sender is reading, for some time after they are replaced.
        RetainVersions {
            /// The id of each version, and how long ago its oldest ongoing read began.
            versions: Vec<(ObjectId, Duration)>,
        } -> (),
        /// Adds rows of a splitting partition to one of its halves. Refused until that half has all its
        /// voters.
        TakeRows {
            /// The sequence number of this request, starting at 1. A repeated request changes nothing.
            number: u64,
            /// Each row with its value. A value of `None` deletes the row.
            rows: Vec<(Bytes, Option<Bytes>)>,
        } -> (),
        /// Notifies this partition that versions of another partition no longer need their bodies in this
        /// partition's packs.
        ReleaseFromPacks {
            /// The `RowKind::Released` rows (prefix `y`), with their values.
            rows: Vec<(Bytes, Bytes)>,
        } -> (),
        /// Moves the bodies that this partition has in another partition's pack into a pack of its own.
        LeavePack {
            pack: ObjectId,
            /// The manifest of the pack. `None` if the pack's record is damaged, so that nothing can be
            /// moved.
            manifest: Option<Box<Manifest>>,
        } -> PackUse,
        /// Adds a loan, which keeps bytes of `lender` from being freed while another object uses them. Fails
        /// with `NoSuchKey` if the lender no longer has these bytes.
        Lend { lender: ChunkOwner, id: ObjectId, loan: Loan } -> (),
        /// Adds a new part that belongs to no key, with its first loan. If an equal part already exists,
        /// nothing changes.
        LendNew { lender: ChunkOwner, manifest: Box<Manifest>, id: ObjectId, loan: Loan } -> NewLoan,
        /// Removes loans, and frees the bytes that are no longer needed.
        EndLoans { lender: ChunkOwner, ids: Vec<ObjectId> } -> (),
        /// Returns the lender's manifest and a small body, like `GetKept`. Fails with `NoSuchKey` unless the
        /// lender has all the loans in `ids`.
        GetLent { lender: ChunkOwner, ids: Vec<ObjectId> } -> WithBody,
        /// Returns the record of a deduplicated part. Fails with `NoSuchKey` if there is no such part.
        FindEqual { key: String, digest: String } -> Arc<Manifest>,
        /// Like `Get`, but reads the object as the snapshot with this epoch sees it.
        GetAt { bucket: BucketId, key: String, epoch: u64, body: bool } -> Lookup,
        /// Like `List`, but lists the objects of a snapshot, or whiteouts, as `rows` selects.
        ListLayer { bucket: BucketId, rows: LayerRows, request: ListRequest } -> Listed,
        /// Like `SetSettings`, for settings that begin a snapshot. Also starts a write barrier, which holds
        /// up writes to the bucket until `EndCut`.
        BeginCut { bucket: BucketId, number: u64, settings: BucketSettings } -> BarrierStart,
        /// Ends the write barrier of a snapshot.
        EndCut { bucket: BucketId, number: u64 } -> BarrierEnd,
        /// Returns the totals that this partition stores under a bucket id, such as the data that each
        /// snapshot of the bucket preserves. For `SHARED_PARTS`, the totals are the bytes that objects borrow
        /// and the bytes that are kept for borrowers.
        GetSums { bucket: BucketId } -> Vec<EpochSums>,
        /// Queues a check, due at `due_unix_ms`, of whether the body of `owner` has to move. Sent to an
        /// object that borrows bytes from another object, when that lender has moved or wants its bytes to be
        /// released.
        Relocate { owner: ChunkOwner, queue: Option<RemoteId>, due_unix_ms: u64 } -> (),
        /// Sets the time until which a version's body stays on the local disks instead of in a remote store
        /// (its restore expiry). Fails with `NoSuchVersion` if the version does not exist.
        KeepWarm { owner: ChunkOwner, until_unix_ms: u64 } -> (),
        /// Copies a key from the source server of its bucket's migration (a copy-up).
        TakeOver {
            bucket: BucketId,
            key: String,
            /// The versions of the key on the source server, newest first. If the list is empty, the source
            /// server is queried.
            listed: Vec<RemoteVersion>,
        } -> KeyVersions,
        /// Sends again or discards some of the notifications for `target` that are set aside. `until` is
        /// `None` in the first request, and afterwards the number from the previous reply.
        ReleaseEvents { target: String, how: Release, until: Option<u128> } -> ReleasedEvents,
        /// Queues a key to be written to the migration source again. A former leader was still mirroring the
        /// key to that server, and its outdated write may have arrived after a newer write.
        MirrorAgain { bucket: BucketId, key: String } -> (),
        /// Compares a key with the source server of its bucket's migration, and copies what only the source
        /// has changed since the key's copy-up.
        CatchUp {
            bucket: BucketId,
            key: String,
            /// The versions of the key, newest first, in case the source server does not list the key.
            unlisted: Vec<RemoteVersion>,
            /// The milliseconds by which the source's clock is ahead, in two's complement.
            clock_offset_ms: u64,
        } -> crate::api::CatchUp,
        /// An operation of the replication between sites.
        Site { bucket: BucketId, op: Box<SiteOp> },
    }
}

/// Wraps an operation of the replication between sites as an operation on the partitions of the given bucket.
#[derive(Clone)]
pub(crate) struct InBucket<Op>(pub(crate) BucketId, pub(crate) Op);

impl<Op: TypedRequest<Message = SiteOp>> TypedRequest for InBucket<Op> {
    type Message = PartitionOp;
    type Result = Op::Result;

    fn into_message(self) -> PartitionOp {
        PartitionOp::Site { bucket: self.0, op: Box::new(self.1.into_message()) }
    }
}

/// Selects the rows that `ListLayer` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayerRows {
    /// The objects that the snapshot with this epoch sees.
    Snapshot(u64),
    /// The keys that received a whiteout (a row that hides the key of a lower layer) before the snapshot with
    /// this epoch.
    Covered(u64),
}

impl PartitionOp {
    /// Returns true if the operation counts as a read, and so may be retried. A read changes no objects,
    /// although `Verify` may queue repairs.
    pub fn is_read(&self) -> bool {
        if let PartitionOp::Site { op, .. } = self {
            return op.is_read();
        }
        matches!(
            self,
            PartitionOp::Get { .. }
                | PartitionOp::List { .. }
                | PartitionOp::GetUpload { .. }
                | PartitionOp::ListParts { .. }
                | PartitionOp::ListUploads { .. }
                | PartitionOp::GetUsages { .. }
                | PartitionOp::GetFeed { .. }
                | PartitionOp::FindOwners { .. }
                | PartitionOp::RepairsPending { .. }
                | PartitionOp::Verify { .. }
                | PartitionOp::HasReplica { .. }
                | PartitionOp::FindRename { .. }
                | PartitionOp::ListRenames { .. }
                | PartitionOp::GetKept { .. }
                | PartitionOp::GetLent { .. }
                | PartitionOp::FindEqual { .. }
                | PartitionOp::GetAt { .. }
                | PartitionOp::ListLayer { .. }
                | PartitionOp::GetSums { .. }
        )
    }

    /// Returns the bucket and the key that determine the operation's partition, or `None` if the operation
    /// has no key or several keys.
    pub(crate) fn key(&self) -> Option<(BucketId, &str)> {
        match self {
            PartitionOp::Get { bucket, key, .. }
            | PartitionOp::GetAt { bucket, key, .. }
            | PartitionOp::TakeOver { bucket, key, .. }
            | PartitionOp::CatchUp { bucket, key, .. }
            | PartitionOp::MirrorAgain { bucket, key }
            | PartitionOp::Put { bucket, key, .. }
            | PartitionOp::SetHeader { bucket, key, .. }
            | PartitionOp::SetLock { bucket, key, .. }
            | PartitionOp::Append { bucket, key, .. }
            | PartitionOp::CreateUpload { bucket, key, .. }
            | PartitionOp::GetUpload { bucket, key, .. }
            | PartitionOp::EncryptUpload { bucket, key, .. }
            | PartitionOp::PutPart { bucket, key, .. }
            | PartitionOp::ListParts { bucket, key, .. }
            | PartitionOp::CompleteUpload { bucket, key, .. }
            | PartitionOp::AbortUpload { bucket, key, .. } => Some((*bucket, key)),
            PartitionOp::BeginRename { bucket, rename } | PartitionOp::EndRename { bucket, rename, .. } => {
                Some((*bucket, &rename.from))
            }
            PartitionOp::PutRenamed { bucket, rename, .. }
            | PartitionOp::DecideRename { bucket, rename }
            | PartitionOp::FindRename { bucket, rename } => Some((*bucket, &rename.to)),
            PartitionOp::AbandonIfUnreferenced { owner, .. }
            | PartitionOp::ReportBadChunk { owner, .. }
            | PartitionOp::GetKept { owner }
            | PartitionOp::Relocate { owner, .. }
            | PartitionOp::KeepWarm { owner, .. }
            | PartitionOp::ReleaseKept { owner }
            | PartitionOp::Lend { lender: owner, .. }
            | PartitionOp::LendNew { lender: owner, .. }
            | PartitionOp::EndLoans { lender: owner, .. }
            | PartitionOp::GetLent { lender: owner, .. } => Some((owner.bucket, &owner.key)),
            PartitionOp::Site { bucket, op } => Some((*bucket, op.key()?)),
            PartitionOp::FindEqual { key, .. } => Some((SHARED_PARTS, key)),
            _ => None,
        }
    }

    /// Returns the parts that the sender of the operation has written.
    pub(crate) fn new_parts(&mut self) -> &mut [BodyPart] {
        match self {
            PartitionOp::Put { manifest, .. }
            | PartitionOp::PutRenamed { manifest, .. }
            | PartitionOp::LendNew { manifest, .. } => manifest.parts_mut(),
            PartitionOp::PutPart { record, .. } | PartitionOp::Append { record, .. } => {
                std::slice::from_mut(&mut record.part)
            }
            PartitionOp::Site { op, .. } => op.new_parts(),
            _ => &mut [],
        }
    }

    /// Returns whether this operation counts as client activity. True for the operations that clients request
    /// most often, which moves of data never use.
    pub(crate) fn is_of_client(&self) -> bool {
        if matches!(self, PartitionOp::List { bucket: BucketId::CATALOGS, .. }) {
            return false;
        }
        matches!(
            self,
            PartitionOp::Get { .. }
                | PartitionOp::Put { .. }
                | PartitionOp::Delete { .. }
                | PartitionOp::List { .. }
                | PartitionOp::PutPart { .. }
                | PartitionOp::Append { .. }
        )
    }
}
