//! Gives an unreadable part places of the new erasure code, so that a change of the code can end without it.
//!
//! The part keeps its id, its code and its chunks, because encoding it again would spread its gaps to slices
//! that are still readable. A repair rewrites the part if it ever becomes readable.
//!
//! What must hold:
//! - Every range that could be read stays readable. A chunk stays on its disk if that disk has a new place.
//!   Otherwise all that is left of the chunk is copied to its new disk before the record changes.
//! - No chunk is removed. The repair row of the part names each chunk that has changed its disk, and the
//!   former disk keeps the chunk as long as that row exists.
//! - A part keeps its former places while one of their disks is out of service, moving or being removed,
//!   because releasing these places could remove a disk that the part needs.

use crate::api::ObjectError;
use crate::chunk::{ReadErrors, Remains, copy_remains};
use crate::core::Core;
use crate::map::{DiskIndex, NewPlacement};
use crate::net::message::{ChunkId, Refusal, request};
use crate::partition::moves::check_generation;
use crate::partition::proposal::{Proposal, repair_work};
use crate::partition::references::{self, find_with_chunks};
use crate::partition::scan::read_repair;
use crate::partition::version::KeyView;
use crate::records::manifest::{ChunkOwner, Part, Placement, RepairRecord};
use crate::records::rows;
use buckets_ring::id::GroupId;
use buckets_ring::topology::MemberState;
use std::rc::Rc;

/// Moves `part` from the places of the former code to those of the current code. Returns false if the part has
/// to keep its places: the current code has too few places, or a disk of the part may leave.
pub(super) async fn give_new_places(
    core: &Rc<Core>,
    group: GroupId,
    owner: &ChunkOwner,
    part: &Part,
) -> Result<bool, Refusal> {
    let partition = group.as_partition().unwrap_or_default();
    let target = core.map.disks_for(partition);
    let Some(holders) = settled_disks(core, partition, &part.placement) else { return Ok(false) };
    let Some(indexes) = assign(&holders, &target.disks) else { return Ok(false) };
    let record = read_repair(core, &core.lead(group)?, group, part.object).await?;
    if record.is_none_or(|record| record.unrepairable == 0) {
        return Ok(false);
    }
    let new_disks = (0u8..).zip(indexes.iter().map(|index| target.disks[*index]));
    let moved: Vec<(u8, DiskIndex)> =
        new_disks.filter(|(number, disk)| holders[usize::from(*number)] != *disk).collect();
    copy_chunks(core, owner, part, &moved).await?;

    let latches = references::lock(core, group, owner).await;
    let _row_latch = core.partitions.latches.lock(group, rows::repair(part.object)).await;
    let lead = core.lead(group)?;
    check_generation(core, &lead, group).await?;
    let before = read_repair(core, &lead, group, part.object).await?;
    let Some((mut found, stored)) = find_with_chunks(core, &lead.view, group, owner, part.object).await?
    else {
        return Ok(true);
    };
    let NewPlacement { generation, first_place, disks, .. } = core.map.disks_for(partition);
    let is_unchanged = stored == *part
        && (first_place, &disks) == (target.first_place, &target.disks)
        && settled_disks(core, partition, &part.placement) == Some(holders);
    if !is_unchanged {
        return Err(try_later());
    }
    let before = before.ok_or_else(try_later)?;
    let places = indexes.iter().map(|index| first_place + *index as u8).collect();
    let placement = Placement { partition, generation, disks: places, ..stored.placement.clone() };
    let placed = Part { placement, ..stored };
    let moved_bits = moved.iter().fold(0, |bits, (number, _)| bits | 1 << number);
    let bad_chunks = before.bad_chunks | moved_bits;
    let work = repair_work(core, &placed, placed.placement.missing | bad_chunks, true);
    // The repair decides again whether the new disk of a moved chunk has all that is left of that chunk.
    let unrepairable = before.unrepairable & !moved_bits;
    let record = RepairRecord { owner: owner.clone(), bad_chunks, is_damaged: true, unrepairable, work };
    let mut proposal = Proposal::default();
    proposal.batch.put(rows::repair(part.object), record.encode());
    let key = KeyView::of_owner(core, group, &lead.view, owner).under(&lead, &latches);
    found.rewrite(&mut proposal, &key, owner, |found| *found.part_mut() = placed.into())?;
    proposal.commit(core, group, lead.term).await?;
    core.partitions.repairs.count_rows(group, work.bytes as i64 - before.work.bytes as i64);
    core.partitions.repairs.retry_unreadable(group, [part.object]);
    Ok(true)
}

/// Returns the disk of each chunk, unless a disk of the partition is out of service or has a moving place, or
/// a disk of the part is being removed.
fn settled_disks(core: &Core, partition: u16, placement: &Placement) -> Option<Vec<DiskIndex>> {
    if !core.map.is_at_rest(partition) {
        return None;
    }
    let topology = core.map.topology();
    let stays = |disk: &DiskIndex| topology.disk(*disk).is_some_and(|disk| disk.state == MemberState::Active);
    placement.disks.iter().map(|place| core.map.disk_at(partition, *place).filter(stays)).collect()
}

/// Returns a different index of `new_disks` for each of `holders`: the index of the same disk, if there is one.
fn assign(holders: &[DiskIndex], new_disks: &[DiskIndex]) -> Option<Vec<usize>> {
    let mut free = (0..new_disks.len()).filter(|index| !holders.contains(&new_disks[*index]));
    let own = |holder: &DiskIndex| new_disks.iter().position(|disk| disk == holder);
    holders.iter().map(|holder| own(holder).or_else(|| free.next())).collect()
}

/// Copies what is left of each chunk to its new disk. A copy that the disk already has is never replaced,
/// because that copy may have sectors that can be rescued.
async fn copy_chunks(
    core: &Rc<Core>,
    owner: &ChunkOwner,
    part: &Part,
    moved: &[(u8, DiskIndex)],
) -> Result<(), Refusal> {
    let remains = Remains::find(core, part, ReadErrors::AreDamage).await?;
    for &(number, disk) in moved.iter().filter(|(number, _)| part.placement.missing >> number & 1 == 0) {
        let chunk = ChunkId { object: part.object, number };
        match core.ask_disk(disk, request::ChunkConfirm { disk, chunk }).await {
            Ok(()) | Err(Refusal::ChunkDamaged) => continue,
            Err(Refusal::ChunkMissing) => {}
            Err(refusal) => return Err(refusal),
        }
        if !copy_remains(core, &remains, (number, disk), true, owner.encode()).await? {
            return Err(try_later());
        }
        core.ask_disk(disk, request::ChunkConfirm { disk, chunk }).await?;
    }
    Ok(())
}

fn try_later() -> Refusal {
    ObjectError::Unavailable("a damaged object or its disks have changed while the object was moved".into())
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_stays_on_its_disk_if_it_can_and_shares_no_place() {
        assert_eq!(assign(&[7], &[1, 2, 7, 3]), Some(vec![2]));
        assert_eq!(assign(&[9, 1, 8], &[1, 2, 7, 3]), Some(vec![1, 0, 2]));
        assert_eq!(assign(&[1, 2, 3], &[3, 1]), None);
    }
}
