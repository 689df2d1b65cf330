//! Chooses a *lender* for a body: a record in another partition that stores the body, and from which the
//! version borrows it. Lenders are used for large bodies, so that one key does not fill the disks of its own
//! partition, and for bodies with a storage class.
//!
//! What must hold: large bodies get no lender while every partition uses all disks, because another partition
//! would fill the same disks.

use crate::api::{CLASS_BODY_BYTES_MIN, ObjectError, ObjectHeaders, STORAGE_CLASS};
use crate::core::Core;
use crate::map::DiskIndex;
use crate::records::manifest::ChunkOwner;
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use buckets_ring::topology::{MemberState, TopologyJson};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Upload parts of at least this length may be spread over partitions. Every part of an upload except the
/// last is at least this long.
pub(crate) const PART_BYTES_MIN: u64 = 5 << 20;
/// The number of consecutive parts of an upload that go to the same partition. Parts are grouped so that an
/// object with few parts uses few erasure sets, because the object is lost if any of its sets is lost.
const PARTS_TOGETHER: u16 = 16;
/// The number of partitions that are tried in the search for one whose set is not full.
const ATTEMPTS: u64 = 16;

/// Returns the hash that determines the partition of an upload's part.
pub(crate) fn number_of(upload: UploadId, part: u16) -> u64 {
    xxh3_64_with_seed(upload.as_bytes(), (part.saturating_sub(1) / PARTS_TOGETHER).into())
}

/// Chooses the lender for a large body. Returns `None` if the body is to stay in the partition of its key.
pub(crate) fn of_large_body(core: &Core, number: u64) -> Option<ChunkOwner> {
    let topology = core.map.topology();
    let has_other_disks = topology.disks().nth(topology.partitions.first()?.places.len()).is_some();
    if !has_other_disks {
        return None;
    }
    let version = ObjectId::from_random(core.env.random_id());
    let mut lenders =
        (0..ATTEMPTS).map(|attempt| ChunkOwner::of_shared_part(number.wrapping_add(attempt), version));
    lenders.find(|lender| takes_writes(core, lender))
}

/// Whether the lender's partition can currently accept writes. This is checked so that the outage of another
/// set does not prevent a key from being written.
fn takes_writes(core: &Core, lender: &ChunkOwner) -> bool {
    let disks = core.map.disks_for_key(lender.bucket, &lender.key);
    let has_room =
        |disk: &&DiskIndex| lender.bucket != BucketId::CLASS_PARTS || !core.map.disk(**disk).is_nearly_full();
    let usable = disks.disks.iter().filter(|disk| core.map.in_service(**disk)).filter(has_room).count();
    let group = core.map.group_for(lender.bucket, &lender.key);
    !core.map.is_full(lender.bucket, &lender.key)
        && usable >= disks.disks.len().min(usize::from(disks.coding.k()) + 1)
        && core.map.is_serving(group)
        && core.map.voters_in_service(group).are_majority()
}

/// Chooses a lender on a set with the given storage class. Returns `None` if no such set currently accepts
/// writes.
pub(crate) fn of_class(core: &Core, class: &str, number: u64) -> Option<ChunkOwner> {
    let topology = core.map.topology();
    if !has_set(&topology, class) {
        return None;
    }
    let is_of_class = |partition: &u16| core.map.class_of(*partition).as_deref() == Some(class);
    let mut partitions: Vec<u16> = topology.groups.keyless.iter().copied().filter(is_of_class).collect();
    let first = number.checked_rem(partitions.len() as u64)?;
    partitions.rotate_left(first as usize);
    let version = ObjectId::from_random(core.env.random_id());
    let lender = |partition: u16| {
        ChunkOwner::numbered(BucketId::CLASS_PARTS, u64::from(partition) << 48 | number >> 16, version)
    };
    partitions.into_iter().map(lender).find(|lender| takes_writes(core, lender))
}

/// Whether a set in use has this storage class.
pub(crate) fn has_set(topology: &TopologyJson, class: &str) -> bool {
    topology.sets.iter().any(|set| set.state == MemberState::Active && set.class.as_deref() == Some(class))
}

/// The partition that gets the chunks of a new body.
pub(crate) enum Destination {
    /// The partition of the object's key.
    OwnPartition,
    /// The partition of this record, which lends the body to the object.
    Lender(ChunkOwner),
}

/// Chooses the partition that gets the chunks of a new body with the given headers.
///
/// A body with a storage class goes to a set of that class, unless its length is unknown or below
/// `CLASS_BODY_BYTES_MIN`. If no such set currently accepts writes, the body is stored like any other body,
/// and is moved later. Any other body stays in the partition of its key, or may go to another partition if
/// `is_large` is true. Fails like [`Core::check_reserve`].
pub(crate) fn destination(
    core: &Core,
    (bucket, key): (BucketId, &str),
    headers: &ObjectHeaders,
    length: Option<u64>,
    is_large: bool,
    number: impl Fn() -> u64,
) -> Result<Destination, ObjectError> {
    if length >= Some(CLASS_BODY_BYTES_MIN)
        && let Some((_, class)) = headers.iter().find(|(name, _)| name == STORAGE_CLASS)
        && let Some(lender) = of_class(core, class, number())
    {
        return Ok(Destination::Lender(lender));
    }
    if is_large && let Some(lender) = of_large_body(core, number()) {
        return Ok(Destination::Lender(lender));
    }
    core.check_reserve(bucket, key).map(|()| Destination::OwnPartition)
}
