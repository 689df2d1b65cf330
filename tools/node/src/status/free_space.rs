//! Estimates the free space of each disk, including disks that do not report it.
//!
//! A disk that is out of service is expected to return or to be replaced. It may be the smallest disk, or
//! share a file system with other disks. If it were ignored, more objects would seem to fit after a failure
//! than before.

use buckets_engine::format::{DiskSizes, bytes_needed};
use buckets_engine::object::status::NodeStatus;
use buckets_engine::report::FileSystem;
use buckets_engine::reserve::DiskUsage;
use buckets_ring::topology::TopologyDisk;
use buckets_ring::{MemberState, TopologyJson};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the free bytes of each active disk, keyed by disk number. A disk is omitted if there is no basis
/// for an estimate. `usages` holds the usage that the disks in service have reported.
pub(super) fn of_disks(status: &NodeStatus, usages: &BTreeMap<u16, DiskUsage>) -> BTreeMap<u16, u64> {
    let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    let file_systems = reports.flat_map(|report| &report.file_systems).map(|(disk, of)| (*disk, of));
    estimate(&status.topology, usages, &file_systems.collect())
}

fn estimate(
    topology: &TopologyJson,
    usages: &BTreeMap<u16, DiskUsage>,
    file_systems: &BTreeMap<u16, &FileSystem>,
) -> BTreeMap<u16, u64> {
    let active = || topology.disks().filter(|(.., disk)| disk.state == MemberState::Active);
    let mut free: BTreeMap<u16, u64> = active()
        .filter(|(.., disk)| !disk.is_lost)
        .filter_map(|(.., disk)| Some((disk.number, usages.get(&disk.number)?.share.free_bytes)))
        .collect();
    let mut places: BTreeMap<u16, u64> = BTreeMap::new();
    for place in topology.partitions.iter().flat_map(|partition| &partition.places) {
        *places.entry(place.disk).or_default() += 1;
    }
    // A lost disk whose places the other disks have taken over needs no space.
    let is_silent = |disk: u16| !usages.contains_key(&disk) && places.contains_key(&disk);
    let mut silent: Vec<_> = active().filter(|(.., disk)| is_silent(disk.number)).collect();
    let mut sharing: BTreeMap<&str, Vec<&TopologyDisk>> = BTreeMap::new();
    for (.., disk) in topology.disks().filter(|(.., disk)| usages.contains_key(&disk.number)) {
        if let Some(file_system) = file_systems.get(&disk.number) {
            sharing.entry(&file_system.id).or_default().push(disk);
        }
    }
    // The last disk that reports cannot show whether it has shared its file system, so the worse case is assumed.
    for disks in sharing.values().filter(|disks| disks.len() > 1 || usages.len() == 1) {
        // A non-reporting disk of the same size probably shares this file system too, if its node has other
        // disks on the file system, or if several nodes share the file system.
        let nodes: BTreeSet<_> = disks.iter().map(|disk| disk.endpoint.node()).collect();
        let sizes = [0, usages[&disks[0].number].space.total_bytes];
        let before = silent.len();
        silent.retain(|(.., disk)| {
            !(sizes.contains(&disk.capacity_bytes)
                && (nodes.len() > 1 || nodes.contains(&disk.endpoint.node())))
        });
        let reporting = disks.len() as u64;
        let all = (disks.len() + before - silent.len()) as u64;
        if all > reporting {
            for disk in disks {
                let own = file_systems[&disk.number].own_free_bytes;
                free.entry(disk.number)
                    .and_modify(|free| *free -= free.saturating_sub(own) / all * (all - reporting));
            }
        }
    }
    let others: Vec<_> =
        topology.sets.iter().map(|set| Reported::from_disks(&set.disks, usages, &places)).collect();
    for (set, _, disk) in silent.into_iter().filter(|(.., disk)| disk.capacity_bytes > 0) {
        let Some(others) = &others[set] else { continue };
        let own_bytes = bytes_needed(DiskSizes::OnDemand, 1, disk.capacity_bytes).min(others.own_bytes);
        let stored_bytes = others.bytes_per_place * places.get(&disk.number).unwrap_or(&0);
        free.insert(disk.number, disk.capacity_bytes.saturating_sub(own_bytes + stored_bytes));
    }
    free
}

/// Figures derived from the usage reports of one set's disks.
struct Reported {
    bytes_per_place: u64,
    /// The smallest number of bytes that any reporting disk uses for anything other than chunks.
    own_bytes: u64,
}

impl Reported {
    /// Derives the figures from the `usages` of `disks`. Returns `None` if no disk with partition slots has
    /// reported its usage. `places` maps each disk number to the number of partition slots on that disk.
    fn from_disks(
        disks: &[TopologyDisk],
        usages: &BTreeMap<u16, DiskUsage>,
        places: &BTreeMap<u16, u64>,
    ) -> Option<Reported> {
        let known = || disks.iter().filter_map(|disk| usages.get(&disk.number).zip(places.get(&disk.number)));
        let stored: u64 = known().map(|(usage, _)| usage.stored_bytes).sum();
        let own = |usage: &DiskUsage| {
            usage.space.total_bytes.saturating_sub(usage.space.free_bytes + usage.stored_bytes)
        };
        Some(Reported {
            bytes_per_place: stored.checked_div(known().map(|(_, places)| places).sum())?,
            own_bytes: known().map(|(usage, _)| own(usage)).min()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{new_disk, topology};
    use buckets_env::DiskSpace;
    use buckets_ring::topology::NewDisk;

    const MIB: u64 = 1 << 20;

    /// What fits on three nodes with 2+1 while the first is down. Each disk has 100 MiB of chunks, and needs as much for itself.
    fn fitting_mib(sizes_mib: [u64; 3], file_systems: [&str; 2]) -> u64 {
        let disk = |number: u8| NewDisk {
            capacity_bytes: sizes_mib[usize::from(number)] * MIB,
            ..new_disk(number, &format!("http://n{number}:9100/d"))
        };
        let topology = topology("2+1", (0..3).map(disk).collect(), 4);
        let sharers = if file_systems[0] == file_systems[1] { 2 } else { 1 };
        let usage = |number: u16| {
            let total_bytes = sizes_mib[usize::from(number)] * MIB;
            let space = DiskSpace { free_bytes: total_bytes - 200 * MIB, total_bytes };
            let share =
                DiskSpace { free_bytes: space.free_bytes / sharers, total_bytes: total_bytes / sharers };
            (number, DiskUsage { space, share, stored_bytes: 100 * MIB })
        };
        let file_systems = file_systems.map(|id| FileSystem { id: id.to_owned(), ..FileSystem::default() });
        let free = estimate(&topology, &[1, 2].map(usage).into(), &(1..).zip(&file_systems).collect());
        topology.fitting_bytes(&free)[0] / MIB
    }

    #[test]
    fn as_much_fits_as_before_a_node_went_down() {
        assert_eq!(fitting_mib([1000, 1000, 1000], ["a", "b"]), 2 * 800);
        assert_eq!(fitting_mib([1000, 2000, 2000], ["a", "b"]), 2 * 800);
        assert_eq!(fitting_mib([2000, 1000, 2000], ["a", "b"]), 2 * 800);
        assert_eq!(fitting_mib([3200, 3200, 3200], ["a", "a"]), 2 * 1000);
    }

    #[test]
    fn no_more_fits_when_one_of_four_folders_is_left() {
        let folder =
            |number: u8| NewDisk { capacity_bytes: 4000 * MIB, ..new_disk(number, &format!("/d{number}")) };
        let topology = topology("2+2", (0..4).map(folder).collect(), 4);
        let space = DiskSpace { free_bytes: 4000 * MIB, total_bytes: 4000 * MIB };
        let usages = [(0, DiskUsage { space, share: space, stored_bytes: 0 })].into();
        let free = estimate(&topology, &usages, &[(0, &FileSystem::default())].into());
        assert_eq!(topology.fitting_bytes(&free)[0], 2000 * MIB);
    }
}
