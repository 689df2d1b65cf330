//! Chooses other partitions for large bodies, so that one key does not fill the disks of its own.
//!
//! What must hold: nothing is spread while every partition has all disks, or before the format level of borrowed parts.

use crate::api::ObjectError;
use crate::core::Core;
use crate::records::format_level::LEVEL_OF_SHARING;
use crate::records::manifest::ChunkOwner;
use buckets_ring::id::{BucketId, ObjectId, UploadId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Parts of uploads are spread from this length on: all but the last one have it.
pub(super) const PART_BYTES_MIN: u64 = 5 << 20;
/// So many adjacent parts go to the same partition. An object is lost with any set that it uses, so a small one should use few.
const PARTS_TOGETHER: u16 = 16;
/// Partitions that are tried for one whose set is not full.
const ATTEMPTS: u64 = 16;

/// The number that decides where a part of an upload goes.
pub(super) fn number_of(upload: UploadId, part: u16) -> u64 {
    xxh3_64_with_seed(upload.as_bytes(), (part.saturating_sub(1) / PARTS_TOGETHER).into())
}

/// The record for a large body; `None` if it stays with its key.
pub(super) fn home(core: &Core, number: u64) -> Option<ChunkOwner> {
    let topology = core.map.topology();
    let has_other_disks = topology.disks().nth(topology.partitions.first()?.places.len()).is_some();
    if topology.level < LEVEL_OF_SHARING || !has_other_disks {
        return None;
    }
    let version = ObjectId::from_random(core.env.random_id());
    let mut homes =
        (0..ATTEMPTS).map(|attempt| ChunkOwner::of_shared_part(number.wrapping_add(attempt), version));
    // Another set that is down does not keep a key from being written.
    let takes_writes = |home: &ChunkOwner| {
        let disks = core.map.disks_for_key(home.bucket, &home.key);
        let in_service = disks.disks.iter().filter(|disk| core.map.in_service(**disk)).count();
        !core.map.is_full(home.bucket, &home.key)
            && in_service >= disks.disks.len().min(usize::from(disks.coding.k()) + 1)
            && core.map.voters_in_service(core.map.group_for(home.bucket, &home.key)).are_majority()
    };
    homes.find(takes_writes)
}

/// As [`Core::check_reserve`]. A home has room.
pub(super) fn check_reserve(
    core: &Core,
    home: Option<&ChunkOwner>,
    bucket: BucketId,
    key: &str,
) -> Result<(), ObjectError> {
    home.map_or_else(|| core.check_reserve(bucket, key), |_| Ok(()))
}
