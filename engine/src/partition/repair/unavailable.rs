//! Names the objects of a damaged part that cannot be read while its repair waits for a disk.
//!
//! [`super::damaged_parts`] judges a part only once all its disks are back or gone for good. Until then,
//! clients cannot read the objects either, so operators must not be told that all data is readable.
//!
//! What must hold: nothing is written, and an object is named only after a read from the disks has failed.

use crate::chunk::{ReadErrors, Remains};
use crate::core::Core;
use crate::core::led_partitions::unavailable_parts::Faults;
use crate::map::DiskIndex;
use crate::net::message::Refusal;
use crate::partition::references::Found;
use crate::partition::rewrite::packing::unreadable_in_pack;
use crate::records::manifest::{Part, Placement, RepairRecord};
use buckets_ring::id::{BucketId, GroupId};
use std::rc::Rc;

/// Why the repair of a part has to wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// No disk takes the lacking chunks, so nothing was read.
    ForTarget,
    /// Too few chunks could be read.
    ForSources,
}

/// Finds out whether the objects of a part can be read, unless that is known, and notes the result for the
/// node's report.
pub(super) async fn examine(
    core: &Rc<Core>,
    group: GroupId,
    (found, part): (&Found, &Part),
    record: &RepairRecord,
    wait: Wait,
) {
    let repairs = &core.partitions.repairs;
    let key = (group, part.object);
    let (faults, sources) = faults_of(core, part, record);
    let is_in_doubt = match wait {
        Wait::ForTarget => sources < usize::from(part.placement.k),
        // If no disk is away, the next attempts judge the part for good.
        Wait::ForSources => !faults.away.is_empty(),
    };
    if !is_in_doubt || repairs.unreadable_part(key).is_some() {
        return repairs.unavailable().remove(key);
    }
    if !repairs.unavailable().is_due(key, &faults, core.env.now()) {
        return;
    }
    let named = async {
        let remains = Remains::find(core, part, ReadErrors::MayPass).await?;
        let objects = if remains.has_range(0..part.size).await? {
            Vec::new()
        } else if record.owner.bucket == BucketId::PACKS {
            unreadable_in_pack(core, group, &record.owner, part, &remains).await?
        } else {
            vec![(record.owner.bucket, found.describe(&record.owner))]
        };
        // A disk that is silent without counting as away may have failed only just now.
        if remains.has_met_silence() { Err(Refusal::Unreachable) } else { Ok(objects) }
    };
    match named.await {
        Ok(objects) => {
            let away: Vec<String> = faults.away.iter().map(|disk| core.map.disk_name(*disk)).collect();
            let why = match away.join(", ") {
                disks if disks.is_empty() => "too many chunks are damaged".to_owned(),
                disks => format!("chunks are damaged, and the rest are too few without {disks}"),
            };
            let objects = objects.into_iter().map(|(bucket, name)| (bucket, format!("{name}: {why}")));
            repairs.unavailable().note(key, faults, objects.collect(), core.env.now());
        }
        Err(refusal) => {
            tracing::debug!(%group, object = %part.object, %refusal, "a damaged part cannot be examined yet");
        }
    }
}

/// Returns what is known to be wrong with a part, and the number of its chunks that should be readable.
fn faults_of(core: &Core, part: &Part, record: &RepairRecord) -> (Faults, usize) {
    let Placement { partition, generation, disks, missing, .. } = &part.placement;
    let lacking = missing | record.bad_chunks;
    let written = (0u8..).zip(disks).filter(|(number, _)| missing >> number & 1 == 0);
    let holders = written
        .filter_map(|(number, place)| Some((number, core.map.disk_with(*partition, *place, *generation)?)));
    let (there, away): (Vec<(u8, DiskIndex)>, Vec<_>) =
        holders.partition(|(_, disk)| core.map.is_readable(*disk));
    let away = away.into_iter().map(|(_, disk)| disk).filter(|disk| !core.map.is_given_up(*disk)).collect();
    (Faults { away, lacking }, there.iter().filter(|(number, _)| lacking >> number & 1 == 0).count())
}
