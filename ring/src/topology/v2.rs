//! Version 2 of the file with the topology.

use super::{
    Eras, FormerPlaces, MemberState, MovePhase, NodeLabels, Partition, Place, Rebalanced, RecodePhase,
    Throttle, TopologyDisk, TopologyError, TopologyJson, TopologySet, contradiction,
};
use super::{Groups, Splits};
use crate::coding::Coding;
use crate::id::{DeploymentId, DiskUuid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const VERSION: u32 = 2;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct File {
    version: u32,
    deployment_id: DeploymentId,
    generation: u64,
    /// 16 hex digits.
    founding: String,
    #[serde(default = "first_level")]
    level: u16,
    erasure: Coding,
    sets: Vec<Set>,
    partitions: Vec<Places>,
    moves: Vec<Move>,
    #[serde(default)]
    throttle: Throttle,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    reserve: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rebalanced: Vec<Rebalanced>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, NodeLabels>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    maintained: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    eras: BTreeMap<u16, Eras>,
    #[serde(default, skip_serializing_if = "is_default")]
    splits: Splits,
    #[serde(default, skip_serializing_if = "is_default")]
    groups: Groups,
}

/// Some of the sets, disks and partitions of a [`File`].
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Piece {
    /// Without their disks.
    sets: Vec<Set>,
    /// Each with its set.
    disks: Vec<(usize, Disk)>,
    partitions: Vec<Places>,
    moves: Vec<Move>,
}

#[derive(Serialize, Deserialize)]
struct Set {
    pool: u16,
    state: MemberState,
    /// Left out if it is that of the deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    erasure: Option<Coding>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    uneven: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    full: bool,
    disks: Vec<Disk>,
}

#[derive(Serialize, Deserialize)]
struct Disk {
    number: u16,
    uuid: DiskUuid,
    endpoint: String,
    capacity: u64,
    state: MemberState,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lost: bool,
    #[serde(default = "first_generation", skip_serializing_if = "is_first_generation")]
    since: u64,
}

/// Of a topology that says none.
fn first_level() -> u16 {
    1
}

fn first_generation() -> u64 {
    1
}

fn is_first_generation(since: &u64) -> bool {
    *since == 1
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Places {
    disks: Vec<u16>,
    settled: u64,
    #[serde(default = "first_generation", skip_serializing_if = "is_first_generation")]
    emptied: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    first_place: u8,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former: Option<Former>,
    #[serde(default, skip_serializing_if = "is_default")]
    incarnation: u16,
}

#[derive(Serialize, Deserialize)]
struct Former {
    erasure: Coding,
    disks: Vec<u16>,
    since: u64,
    phase: RecodePhase,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn numbers(places: &[Place]) -> Vec<u16> {
    places.iter().map(|place| place.disk).collect()
}

/// Their moves are added later.
fn places(disks: Vec<u16>) -> Vec<Place> {
    disks.into_iter().map(|disk| Place { disk, moving: None }).collect()
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Move {
    partition: u16,
    place: u8,
    from: Option<u16>,
    since: u64,
    phase: MovePhase,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    goes_back: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    may_lack_chunks: bool,
}

impl File {
    pub(super) fn from_checked(topology: &TopologyJson) -> File {
        let disk = |d: &TopologyDisk| Disk {
            number: d.number,
            uuid: d.uuid,
            endpoint: d.endpoint.to_string(),
            capacity: d.capacity_bytes,
            state: d.state,
            lost: d.is_lost,
            since: d.since,
        };
        let set = |set: &TopologySet| Set {
            pool: set.pool,
            state: set.state,
            erasure: Some(set.coding).filter(|coding| *coding != topology.founding_coding),
            uneven: set.is_uneven,
            full: set.is_full,
            disks: set.disks.iter().map(disk).collect(),
        };
        let former = |former: &FormerPlaces| Former {
            erasure: former.coding,
            disks: numbers(&former.places),
            since: former.since,
            phase: former.phase,
        };
        let places = |partition: &Partition| Places {
            disks: numbers(&partition.places),
            settled: partition.settled,
            emptied: partition.emptied,
            first_place: partition.first_place,
            former: partition.former.as_ref().map(former),
            incarnation: partition.incarnation,
        };
        let moves = topology.moves().map(|(partition, place, moving)| {
            let super::Move { from, since, phase, goes_back, may_lack_chunks } = moving;
            Move { partition, place, from, since, phase, goes_back, may_lack_chunks }
        });
        File {
            version: VERSION,
            deployment_id: topology.deployment,
            generation: topology.generation,
            founding: format!("{:016x}", topology.founding),
            level: topology.level,
            erasure: topology.founding_coding,
            sets: topology.sets.iter().map(set).collect(),
            partitions: topology.partitions.iter().map(places).collect(),
            moves: moves.collect(),
            throttle: topology.throttle,
            reserve: topology.keeps_reserve,
            rebalanced: topology.rebalanced.clone(),
            labels: topology.labels.clone(),
            maintained: topology.maintained.clone(),
            eras: topology.eras.clone(),
            splits: topology.splits,
            groups: topology.groups.clone(),
        }
    }

    /// Takes out the sets, disks and partitions, `each` consecutive numbers to a piece.
    pub(super) fn take_pieces(&mut self, each: usize) -> Vec<Piece> {
        let disks: usize = self.sets.iter().map(|set| set.disks.len()).sum();
        let count = disks.max(self.sets.len()).max(self.partitions.len()).div_ceil(each);
        let mut pieces: Vec<Piece> = (0..count).map(|_| Piece::default()).collect();
        for (number, mut set) in self.sets.drain(..).enumerate() {
            for disk in set.disks.drain(..) {
                pieces[usize::from(disk.number) / each].disks.push((number, disk));
            }
            pieces[number / each].sets.push(set);
        }
        for (number, partition) in self.partitions.drain(..).enumerate() {
            pieces[number / each].partitions.push(partition);
        }
        for moving in self.moves.drain(..) {
            pieces[usize::from(moving.partition) / each].moves.push(moving);
        }
        pieces
    }

    /// Undoes [`File::take_pieces`].
    pub(super) fn put_pieces(&mut self, pieces: Vec<Piece>) -> Result<(), TopologyError> {
        let mut disks = Vec::new();
        for piece in pieces {
            self.sets.extend(piece.sets);
            disks.extend(piece.disks);
            self.partitions.extend(piece.partitions);
            self.moves.extend(piece.moves);
        }
        for (set, disk) in disks {
            let of_set =
                self.sets.get_mut(set).ok_or_else(|| contradiction(format!("there is no set {set}")))?;
            of_set.disks.push(disk);
        }
        Ok(())
    }

    pub(super) fn into_unchecked(self) -> Result<TopologyJson, TopologyError> {
        let disk = |d: Disk| {
            let endpoint = d.endpoint.parse().map_err(|error| contradiction(format!("{error}")))?;
            Ok(TopologyDisk {
                number: d.number,
                uuid: d.uuid,
                endpoint,
                capacity_bytes: d.capacity,
                state: d.state,
                is_lost: d.lost,
                since: d.since,
            })
        };
        let set = |set: Set| {
            Ok(TopologySet {
                pool: set.pool,
                state: set.state,
                coding: set.erasure.unwrap_or(self.erasure),
                is_uneven: set.uneven,
                is_full: set.full,
                disks: set.disks.into_iter().map(disk).collect::<Result<_, TopologyError>>()?,
            })
        };
        let sets: Vec<TopologySet> = self.sets.into_iter().map(set).collect::<Result<_, TopologyError>>()?;
        let codings: BTreeMap<u16, Coding> =
            sets.iter().flat_map(|set| set.disks.iter().map(|disk| (disk.number, set.coding))).collect();
        let former = |former: Former| FormerPlaces {
            coding: former.erasure,
            places: places(former.disks),
            since: former.since,
            phase: former.phase,
        };
        let partition = |of: Places| Partition {
            coding: of.disks.first().and_then(|disk| codings.get(disk)).copied().unwrap_or(self.erasure),
            first_place: of.first_place,
            places: places(of.disks),
            settled: of.settled,
            emptied: of.emptied,
            former: of.former.map(former),
            incarnation: of.incarnation,
        };
        let mut partitions: Vec<Partition> = self.partitions.into_iter().map(partition).collect();
        if let Some(at) = partitions.iter().position(|of| of.first_place > super::PLACES_MAX) {
            return Err(contradiction(format!("partition {at} numbers its places in a wrong way")));
        }
        for Move { partition, place, from, since, phase, goes_back, may_lack_chunks } in self.moves {
            let of_partition = partitions.get_mut(usize::from(partition));
            match of_partition.and_then(|of_partition| of_partition.place_mut(place)) {
                Some(Place { moving: moving @ None, .. }) => {
                    *moving = Some(super::Move { from, since, phase, goes_back, may_lack_chunks })
                }
                _ => {
                    let what = format!("place {place} of partition {partition} moves twice, or is not in it");
                    return Err(contradiction(what));
                }
            }
        }
        Ok(TopologyJson {
            deployment: self.deployment_id,
            generation: self.generation,
            founding: u64::from_str_radix(&self.founding, 16)
                .map_err(|_| contradiction("its founding is not a hexadecimal number"))?,
            founding_coding: self.erasure,
            level: self.level,
            sets,
            partitions,
            throttle: self.throttle,
            keeps_reserve: self.reserve,
            rebalanced: self.rebalanced,
            labels: self.labels,
            maintained: self.maintained,
            eras: self.eras,
            splits: self.splits,
            groups: self.groups,
        })
    }
}
