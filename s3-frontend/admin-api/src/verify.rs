//! Verification that all stored data is still present.

use buckets_ring::id::{GroupId, ObjectId};
use serde::{Deserialize, Serialize};

/// POST: a [`VerifyRequest`]. Nothing is kept on the server between two requests.
pub const VERIFY_PATH: &str = "/buckets/admin/v1/verify";
/// Maximum number of groups in one request.
pub const VERIFIED_GROUPS_MAX: usize = 16;

/// One step of a verification. To find chunks that no record refers to, list the chunks, verify all records,
/// and then request the sizes of the chunks that no record referred to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum VerifyRequest {
    /// Returns a [`VerifyPlan`].
    Plan {},
    /// Returns a `Result` with one page of a disk's chunks as [`ListedChunks`], or with the reason why they
    /// cannot be listed.
    ListChunks {
        disk: u16,
        /// [`ListedChunks::next`] of the last answer.
        after: Option<ChunkId>,
    },
    /// Verifies records for about half a second, and returns [`VerifiedRecords`] for each group.
    Records {
        /// The groups to verify, each with its start position. At most [`VERIFIED_GROUPS_MAX`].
        groups: Vec<VerifyPosition>,
        /// If set, the response also lists the parts that the records refer to, as long as the part's id is
        /// not above this id.
        referenced_to: Option<ObjectId>,
    },
    /// Returns a `Result` with the size in bytes of each chunk, or with the reason why the sizes are
    /// unavailable. The size is `null` for a chunk that the disk does not have.
    ChunkSizes {
        disk: u16,
        /// The chunks to look up, at most 10,000.
        chunks: Vec<ChunkId>,
    },
}

/// The id of a chunk, consisting of the id of its part and the chunk's number within the part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkId(pub ObjectId, pub u8);

/// The Raft groups and disks that a verification has to cover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyPlan {
    /// The groups of all partitions, and the root group.
    pub groups: Vec<GroupId>,
    /// The disks whose chunks can be listed.
    pub disks: Vec<ListedDisk>,
    /// The disks whose chunks cannot be listed, each with the reason.
    pub absent_disks: Vec<String>,
    /// The number of versions of objects, according to the usage of all buckets; `null` if a partition does not answer.
    pub versions: Option<u64>,
}

/// A disk whose chunks can be listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedDisk {
    /// The number of the disk.
    pub disk: u16,
    /// A human-readable name of the disk.
    pub name: String,
}

/// One page of a disk's chunks. Only chunks that a record has referred to at some point are listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedChunks {
    /// The chunks, ordered by id.
    pub chunks: Vec<ChunkId>,
    /// The value of `after` for the next page; `null` on the last page.
    pub next: Option<ChunkId>,
}

/// The position at which to continue verifying a Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifyPosition {
    pub group: GroupId,
    /// [`VerifiedRecords::next`] of the last answer; `null` to begin.
    pub from: Option<String>,
}

/// The results of verifying one batch of a Raft group's records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifiedRecords {
    /// The reason why no record of the group could be verified; `null` if the request succeeded.
    pub error: Option<String>,
    /// The number of object versions, including delete markers.
    pub versions: u64,
    /// Parts of uploads in progress.
    pub upload_parts: u64,
    /// The number of chunks of the counted versions and upload parts.
    pub chunks: u64,
    /// The number of chunks that this verification has newly found to be missing. They are now being
    /// repaired.
    pub missing_chunks: u64,
    /// Chunks that were known to be missing and are being repaired.
    pub repairing_chunks: u64,
    /// Chunks on disks that do not answer.
    pub unreachable_chunks: u64,
    /// Objects with missing chunks, or with too few to be read.
    pub bad_objects: Vec<BadObject>,
    /// Objects and parts of uploads whose records cannot be decoded. It is not known which chunks these refer to.
    pub damaged_records: Vec<String>,
    /// Buckets whose usage is wrong in this partition.
    pub wrong_usages: Vec<WrongUsage>,
    /// Buckets that are too large to be counted while clients write to them.
    pub uncounted_buckets: Vec<String>,
    /// The parts that the verified records refer to. Listed only if `referenced_to` is set in
    /// [`VerifyRequest::Records`].
    pub referenced: Vec<PlacedPart>,
    /// Disks whose replica differs from the leader's replica.
    pub differing_replicas: Vec<String>,
    /// Disks whose replica does not answer or lags behind.
    pub silent_replicas: Vec<String>,
    /// The position from which the next request continues; `null` once the group is finished.
    pub next: Option<String>,
}

/// A part, and where its chunks belong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlacedPart {
    pub object: ObjectId,
    /// Pairs of a chunk number and a disk number. A moving chunk appears with two disks. The list is empty
    /// while the part is being repaired, because any disk may then hold its last remaining chunks.
    pub chunks: Vec<(u8, u16)>,
}

/// An object with missing chunks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BadObject {
    /// A human-readable description of the bucket, key and version.
    pub object: String,
    /// The number of chunks that are needed to read the object.
    pub needed_chunks: u8,
    /// The number of chunks that are present.
    pub present_chunks: u8,
    /// The number of chunks on disks that do not answer.
    pub unreachable_chunks: u8,
}

/// A mismatch between the recorded and the actual usage of a bucket in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WrongUsage {
    pub bucket: String,
    /// The usage that the partition has recorded.
    pub recorded: VersionSums,
    /// The usage computed by summing the bucket's versions in the partition.
    pub counted: VersionSums,
}

/// Usage totals over a set of object versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionSums {
    /// Current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total size of all bodies.
    pub bytes: u64,
    /// The total size of all parts of uploads in progress. A mismatch in this field is reported as a separate
    /// `WrongUsage`, in which the other fields are 0.
    pub upload_bytes: u64,
}
