//! Finds the partitions that are unreadable because their disks are lost, and lists what remains of them.
//!
//! What must hold: a partition counts as lost only if the topology indicates that it may be lost, and it does
//! not answer even though all its remaining disks are in service.

use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::plan::{Change, PlanError};
use buckets_ring::topology::{MemberState, TopologyJson};
use bytes::Bytes;
use futures::future::join_all;

use super::store::Store;
use crate::api::{LostKeys, ObjectError};
use crate::map::DiskIndex;
use crate::net::message::{Refusal, partition_op, request};
use crate::placement::lost_root::SALVAGE_THEN_RESTORE;

impl Store {
    /// Returns the groups of the partitions that have too few voters left on disks that were not declared
    /// lost. Takes a few seconds if there are such partitions. Fails with `Conflict` if one of them is
    /// waiting for a disk that may return.
    pub async fn lost_partitions(&self) -> Result<Vec<GroupId>, ObjectError> {
        let core = &self.core;
        let map = &self.core.map;
        core.refresh_root().await?;
        let topology = self.topology();
        let asked = topology.lost_partitions().into_iter().map(async |partition| {
            let group = topology.group_of(partition);
            let any = partition_op::GetUsages { only: Some(BucketId::PACKS), after: None };
            self.check_disks_answer(&self.topology(), partition)?;
            let is_lost =
                matches!(core.ask_group(group, any).await, Err(Refusal::Object(ObjectError::Unavailable(_))));
            self.check_disks_answer(&self.topology(), partition)?;
            Ok((is_lost && !map.has_left(group)).then_some(group))
        });
        join_all(asked).await.into_iter().filter_map(Result::transpose).collect()
    }

    /// A check for dry runs. Assumes that the disks in `lost` are declared lost, and returns the error with
    /// which [`Store::lost_partitions`] or abandoning the lost partitions would then fail.
    pub fn check_giving_up(&self, lost: &[DiskIndex]) -> Result<(), ObjectError> {
        let after = self.topology().after(&Change::LoseDisks { disks: lost.to_vec() });
        let after = after.map_err(|error| ObjectError::Conflict(error.to_string()))?;
        let mut groups = Vec::new();
        for partition in after.lost_partitions() {
            self.check_disks_answer(&after, partition)?;
            let group = after.group_of(partition);
            // A partition whose data is being moved may have more voters than the topology counts, so check
            // the voters that are actually in service.
            if !self.core.map.voters_in_service(group).intersects_every_quorum() {
                groups.push(group);
            }
        }
        check_new_places(&after, &groups)
    }

    fn check_disks_answer(&self, topology: &TopologyJson, partition: u16) -> Result<(), ObjectError> {
        match remaining_disks(topology, partition).into_iter().find(|disk| !self.core.map.in_service(*disk)) {
            Some(disk) => Err(ObjectError::Conflict(format!(
                "partition {partition} may still be read with {}, which is not in service: bring it back, or declare it lost, too",
                self.core.map.disk_name(disk)
            ))),
            None => Ok(()),
        }
    }

    /// Returns a page of the keys that a lost partition had, according to a surviving replica. Returns `None`
    /// if no replica survives.
    pub async fn keys_in_lost_partition(
        &self,
        group: GroupId,
        from: Option<Bytes>,
    ) -> Result<Option<LostKeys>, ObjectError> {
        for disk in remaining_disks(&self.topology(), group.as_partition().unwrap_or_default()) {
            match self.core.ask_disk(disk, request::ListReplica { disk, group, from: from.clone() }).await {
                Ok(keys) => return Ok(Some(keys)),
                // This disk has no replica of the group, so try the next disk.
                Err(Refusal::NotLeader) => {}
                Err(refusal) => return Err(refusal.into()),
            }
        }
        Ok(None)
    }

    /// Returns a page of the keys in `group` that have a version whose body was stored in another partition,
    /// which has been abandoned as lost.
    pub async fn keys_with_lost_bodies(
        &self,
        group: GroupId,
        from: Option<Bytes>,
    ) -> Result<LostKeys, ObjectError> {
        Ok(self.core.ask_core_of_leader(group, request::ListLostBodies { group, from }).await?)
    }
}

/// The disks of a partition that were not declared lost.
fn remaining_disks(topology: &TopologyJson, partition: u16) -> Vec<DiskIndex> {
    let places =
        topology.partitions.get(usize::from(partition)).into_iter().flat_map(|of| of.numbered_places());
    let disks = places.flat_map(|(_, place)| [Some(place.disk), place.moving.and_then(|moving| moving.from)]);
    let remains = |disk: &DiskIndex| {
        topology.disk(*disk).is_some_and(|disk| !disk.is_lost && disk.state != MemberState::Removed)
    };
    disks.flatten().filter(remains).collect()
}

/// Fails if no erasure set can take the lost partitions of `groups`. The error message tells the operator how
/// to proceed.
pub(super) fn check_new_places(topology: &TopologyJson, groups: &[GroupId]) -> Result<(), ObjectError> {
    match topology.after(&Change::RefoundPartitions { groups: groups.to_vec() }) {
        Ok(_) => Ok(()),
        Err(PlanError::NoSetLeft) => Err(ObjectError::Conflict(format!(
            "no set has enough disks left for the lost partitions, so none is given up. Either {SALVAGE_THEN_RESTORE}. Or replace \
             the lost disks of the set that has lost the fewest with `bucketsctl disk replace`, and repeat this command. They can be replaced \
             once they are declared lost, which this command does before it stops here, unless it is a dry run"
        ))),
        Err(error) => Err(ObjectError::Conflict(error.to_string())),
    }
}
