//! Says which chunks a partition needs on a disk, so that the disk can remove the others.
//!
//! What must hold:
//! - As long as the partition is not complete, it says nothing: any chunk may be the last copy.
//! - A page is read with one topology.
//! - Records are read in the order in which parts move between them: uploads, versions, what is kept of renamed versions, garbage. Repairs come
//!   last, because they may copy a chunk from any disk.

use super::missing_chunks::chunk_on;
use super::references::{self, OnDamage, Page};
use super::scan::read_page;
use super::{garbage, moves};
use crate::api::ObjectError;
use crate::core::Core;
use crate::manifest::Part;
use crate::map::DiskIndex;
use crate::message::{Answer, ChunkId, Reply};
use crate::rows;
use buckets_ring::id::{GroupId, ObjectId};
use buckets_ring::topology::PLACES_MAX;
use bytes::Bytes;
use std::rc::Rc;

/// The chunks of the parts with an id in this range that have to stay on the disk, for one page of records.
pub(super) async fn find_needed(
    core: &Rc<Core>,
    group: GroupId,
    disk: DiskIndex,
    generation: u64,
    objects: (ObjectId, ObjectId),
    from: Bytes,
) -> Answer {
    let lead = core.lead(group)?;
    // From now on, no leader decides with an older topology.
    moves::record_generation(core, &lead, group, generation as u32).await?;
    let known = core.map.generation();
    let check_rest = || match core.map.is_at_rest(group.as_partition().unwrap_or_default()) {
        true if core.map.generation() == known => Ok(()),
        _ => Err(ObjectError::Unavailable("the partition is not complete".into())),
    };
    check_rest()?;
    let chunks_of = |part: &Part| {
        if u64::from(part.placement.generation) > known {
            // Its writer knew a newer topology, in which the disk may have another place.
            return all_chunks(part.object);
        }
        let number = chunk_on(core, part, disk);
        number.map(|number| ChunkId { object: part.object, number }).into_iter().collect()
    };
    let is_wanted =
        |part: &Part| (objects.0..=objects.1).contains(&part.object) && !chunks_of(part).is_empty();
    let (needed, next): (Vec<ChunkId>, _) = match from.first() {
        Some(b'g') => {
            let (parts, next) = garbage::page(core, &lead, group, from, OnDamage::Fail).await?;
            let needed = parts.iter().filter(|part| is_wanted(part)).flat_map(chunks_of).collect();
            (needed, Some(next.unwrap_or(Bytes::from_static(REPAIRS))))
        }
        Some(b'r') => {
            let start = from.max(rows::repair(objects.0));
            let end = Bytes::from([&rows::repair(objects.1)[..], &[0]].concat());
            let (found, next) = read_page(core, &lead, group, start..end, core.limits.page_rows_max).await?;
            let repaired = found.iter().filter_map(|(row, _)| rows::parse_part_of(row));
            (repaired.flat_map(all_chunks).collect(), next)
        }
        _ => {
            let Page { parts, next, .. } =
                references::page(core, &lead, group, from, is_wanted, OnDamage::Fail).await?;
            let needed = parts.iter().flat_map(|(_, part)| chunks_of(part)).collect();
            (needed, Some(next.unwrap_or(Bytes::from_static(GARBAGE))))
        }
    };
    check_rest()?;
    core.confirm_leader(group, lead.term).await?;
    Ok(Reply::Needed { chunks: needed, next })
}

/// All chunks that a part can have.
fn all_chunks(object: ObjectId) -> Vec<ChunkId> {
    (0..PLACES_MAX).map(|number| ChunkId { object, number }).collect()
}

const GARBAGE: &[u8] = b"g";
const REPAIRS: &[u8] = b"r";
