//! The disks that the partitions of a set are placed on, and how many places the worst partition keeps when
//! disks are lost. This module does no I/O.
//!
//! Invariant: a place counts as readable only if all disks that hold its chunks are present.

use buckets_ring::Coding;
use buckets_ring::topology::{MovePhase, Place, RecodePhase, TopologyJson};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One of the K+M places of a partition. A place stores at most one chunk of each part. Disks are identified
/// by number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PlaceInfo {
    /// The disk that new chunks are written to.
    pub disk: u16,
    /// The disks that together store all chunks of the place; empty while the chunks of a replaced or removed
    /// disk are being rebuilt.
    pub holders: Vec<u16>,
}

/// The places of all partitions of a set, without duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(transparent)]
pub struct Placements(BTreeSet<Vec<PlaceInfo>>);

/// The location of the objects that still have a former erasure code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct FormerCode {
    /// The former erasure code, K+M.
    #[cfg_attr(test, ts(as = "crate::typescript::Coding"))]
    pub erasure: Coding,
    /// The disks that store the chunks with the former code.
    pub placements: Placements,
    /// Whether some partitions still have their voters on these places, so that writes depend on them.
    pub has_voters: bool,
}

impl Placements {
    /// The placements of the set with this number.
    pub fn of(topology: &TopologyJson, set: usize) -> Placements {
        let numbers: BTreeSet<u16> = topology.sets[set].disks.iter().map(|disk| disk.number).collect();
        let of_set =
            topology.partitions.iter().filter(|partition| numbers.contains(&partition.places[0].disk));
        let places = of_set.map(|partition| {
            let mut places: Vec<PlaceInfo> = partition.places.iter().map(PlaceInfo::from_place).collect();
            places.sort();
            places
        });
        Placements(places.collect())
    }

    /// The places of former erasure codes in the partitions of the set with this number.
    pub fn of_former_codes(topology: &TopologyJson, set: usize) -> Vec<FormerCode> {
        let mut of_codes: BTreeMap<Coding, (Placements, bool)> = BTreeMap::new();
        for (_, former) in topology.recoded_partitions(set as u16) {
            let mut places: Vec<PlaceInfo> = former.places.iter().map(PlaceInfo::from_place).collect();
            places.sort();
            let (placements, has_voters) = of_codes.entry(former.coding).or_default();
            placements.0.insert(places);
            *has_voters |= former.phase == RecodePhase::Joining;
        }
        let code = |(erasure, (placements, has_voters))| FormerCode { erasure, placements, has_voters };
        of_codes.into_iter().map(code).collect()
    }

    /// Creates the placements of partitions that have no moves in progress. Each item of `disks` lists the
    /// disks of one partition.
    pub fn new(disks: impl IntoIterator<Item = Vec<u16>>) -> Placements {
        let place = |disk| PlaceInfo { disk, holders: vec![disk] };
        Placements(disks.into_iter().map(|disks| disks.into_iter().map(place).collect()).collect())
    }

    /// Returns the list of places of each partition. Partitions with identical places appear only once.
    pub fn iter(&self) -> impl Iterator<Item = &[PlaceInfo]> {
        self.0.iter().map(Vec::as_slice)
    }

    /// Returns the number of readable places in the worst partition, if only the disks that satisfy
    /// `is_present` are available.
    pub fn readable(&self, coding: Coding, is_present: impl Fn(u16) -> bool) -> u8 {
        let can_be_read = |place: &PlaceInfo| {
            !place.holders.is_empty() && place.holders.iter().all(|disk| is_present(*disk))
        };
        // A set without partitions has no data to lose.
        self.iter().map(|places| count(places, can_be_read)).min().unwrap_or(coding.n())
    }

    /// Returns how many arbitrary devices may fail if each partition may lose `tolerated` places, including
    /// the places that are already unreadable. `device_of` returns the device of a disk, or `None` if the
    /// disk is not present.
    pub fn devices_tolerated<D: Ord>(&self, tolerated: u8, device_of: impl Fn(u16) -> Option<D>) -> u8 {
        let of_partition = |places: &[PlaceInfo]| {
            let mut lost = 0;
            let mut on_devices = BTreeMap::<D, u8>::new();
            for place in places {
                let devices: Option<BTreeSet<D>> =
                    place.holders.iter().map(|disk| device_of(*disk)).collect();
                match devices.filter(|devices| !devices.is_empty()) {
                    Some(devices) => {
                        devices.into_iter().for_each(|device| *on_devices.entry(device).or_default() += 1)
                    }
                    None => lost += 1,
                }
            }
            let mut counts: Vec<u8> = on_devices.into_values().collect();
            counts.sort_unstable();
            let is_tolerated = |places: &u8| {
                lost += places;
                lost <= tolerated
            };
            counts.into_iter().rev().take_while(is_tolerated).count() as u8
        };
        self.iter().map(of_partition).min().unwrap_or(tolerated)
    }

    /// The placements once all moves and rebuilds have ended.
    #[must_use]
    pub fn settled(&self) -> Placements {
        Placements::new(self.iter().map(|places| places.iter().map(|place| place.disk).collect()))
    }

    /// Returns the number of writable places in the worst partition, and the number that a write needs, if
    /// only the disks that satisfy `is_present` are available. Disks that were declared lost do not vote.
    pub fn writable(
        &self,
        coding: Coding,
        is_present: impl Fn(u16) -> bool,
        is_lost: impl Fn(u16) -> bool,
    ) -> (u8, u8) {
        let left_and_needed = |places: &[PlaceInfo]| {
            let lost = count(places, |place| is_lost(place.disk));
            let left = count(places, |place| is_present(place.disk) && !is_lost(place.disk));
            (left, coding.needed_for_writes(lost))
        };
        let worst = self.iter().map(left_and_needed);
        let worst = worst.min_by_key(|(left, needed)| i16::from(*left) - i16::from(*needed));
        worst.unwrap_or((coding.n(), coding.needed_for_writes(0)))
    }
}

/// Counts the places that satisfy `counts`. The result fits a `u8`, because a partition has at most 32
/// places.
fn count(places: &[PlaceInfo], counts: impl Fn(&PlaceInfo) -> bool) -> u8 {
    places.iter().filter(|place| counts(place)).count() as u8
}

impl PlaceInfo {
    fn from_place(place: &Place) -> PlaceInfo {
        let holders = match place.moving {
            Some(moving) if moving.phase == MovePhase::Copying => {
                moving.from.map_or(Vec::new(), |from| vec![place.disk, from])
            }
            _ => vec![place.disk],
        };
        PlaceInfo { disk: place.disk, holders }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_ring::id::{DeploymentId, DiskUuid};
    use buckets_ring::plan::Change;
    use buckets_ring::topology::{NewDisk, TopologySet};

    fn new_disk(number: u8) -> NewDisk {
        let endpoint = format!("/d{number}").parse().unwrap();
        NewDisk { uuid: DiskUuid::from_bytes([number; 16]), endpoint, capacity_bytes: 0 }
    }

    #[test]
    fn the_worst_partition_counts() {
        let coding: Coding = "2+2".parse().unwrap();
        let set = TopologySet::new(0, coding, (0..8).map(new_disk).collect());
        let topology = TopologyJson::found(DeploymentId::from_bytes([1; 16]), vec![set], None);
        let placements = Placements::of(&topology, 0);
        // Each partition uses four of the eight disks, so the result depends on which disks are lost.
        let left = |lost: &[u16]| placements.readable(coding, |disk| !lost.contains(&disk));
        assert_eq!((left(&[]), left(&[0]), left(&[0, 4]), left(&[0, 1])), (4, 3, 3, 2));
        assert_eq!(Placements::default().readable(coding, |_| false), 4);
    }

    #[test]
    fn disks_on_one_device_fail_together() {
        let placements = Placements::new([vec![0, 1, 2, 3]]);
        // The device of each disk of 2+2; `-` is a missing disk.
        for (devices, expected) in
            [("abcd", 2), ("aabb", 1), ("abcc", 1), ("abbb", 0), ("aaaa", 0), ("-bcd", 1), ("-abb", 0)]
        {
            let device_of = |disk: u16| devices.chars().nth(disk.into()).filter(|device| *device != '-');
            assert_eq!(placements.devices_tolerated(2, device_of), expected, "{devices}");
        }
    }

    #[test]
    fn a_moving_place_needs_both_disks_and_a_lost_place_has_none() {
        let coding: Coding = "2+2".parse().unwrap();
        let set = TopologySet::new(0, coding, (0..4).map(new_disk).collect());
        let topology = TopologyJson::found(DeploymentId::from_bytes([1; 16]), vec![set], Some(4));
        let replaced = Change::ReplaceDisk { old: DiskUuid::from_bytes([3; 16]), new: new_disk(9) };
        let placements = Placements::of(&topology.after(&replaced).unwrap(), 0);
        let nothing = |_| false;
        assert_eq!(placements.readable(coding, |_| true), 3);
        assert_eq!(placements.writable(coding, |_| true, nothing), (4, 3));
        let moved = Change::AddSet { disks: (10..14).map(new_disk).collect() };
        let placements = Placements::of(&topology.after(&moved).unwrap(), 1);
        let without_old = |disk: u16| disk != 3;
        assert_eq!(placements.readable(coding, without_old), 3);
        assert_eq!(placements.writable(coding, without_old, nothing), (4, 3));
    }
}
