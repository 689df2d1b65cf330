//! Changes of the deployment's disks by operators.

use super::lost_partitions::check_new_places;
use super::store::Store;
use crate::api::ObjectError;
use crate::disks::{admission, dispensable, kept_chunks};
use crate::map::{DiskIndex, MappedNode, NodeState, Voters};
use crate::net::message::{Refusal, request};
use crate::placement::level_sets::missing_for_return;
use crate::placement::{lost_root, rebalance, recovery, upload_room};
use crate::stats::report::CheckSpace;
use crate::times;
use buckets_ring::id::GroupId;
use buckets_ring::placement;
use buckets_ring::plan::{Change as TopologyChange, Rebalancing};
use buckets_ring::topology::TopologyJson;
use std::collections::BTreeSet;
use std::sync::Arc;

pub use crate::placement::lost_root::SALVAGE_THEN_RESTORE;

const HAS_CLUSTER_FILE: &str = "this node already has a name from its cluster file";
const NO_CLUSTER_FILE: &str = "this node runs without a cluster file and cannot connect to other nodes: if there is none, \
                               `bucketsctl node name` writes one; restart bucketsd with it (--cluster FILE) first";

impl Store {
    /// Estimates how many more bytes of objects clients can upload. Each call queries all nodes.
    pub async fn room_for_uploads(&self) -> Result<u64, ObjectError> {
        Ok(upload_room::measure(&self.core).await?)
    }

    /// The newest topology that this node knows.
    pub fn topology(&self) -> Arc<TopologyJson> {
        self.core.map.topology()
    }

    /// Changes the disks of the deployment. Data moves in the background, while all requests are served. Fails with
    /// `Conflict` and the reason if the change is not possible.
    pub async fn change_topology(&self, change: TopologyChange) -> Result<Arc<TopologyJson>, ObjectError> {
        if matches!(
            change,
            TopologyChange::CancelMoves
                | TopologyChange::Recode { .. }
                | TopologyChange::LoseDisks { .. }
                | TopologyChange::RefoundPartitions { .. }
        ) {
            // Contact all nodes first, because these changes are validated against the current states of the
            // disks.
            self.core.watch_all_nodes().await;
        }
        self.check_change(&change)?;
        match change {
            TopologyChange::LoseDisks { disks } => recovery::lose_disks(&self.core, disks).await?,
            TopologyChange::RefoundPartitions { groups } => {
                let lost = self.lost_partitions().await?;
                if let Some(group) =
                    groups.iter().find(|group| !lost.contains(group) && !self.core.map.has_left(**group))
                {
                    return Err(ObjectError::Conflict(format!("{group} is not lost: it can be read")));
                }
                check_new_places(&self.topology(), &groups)?;
                self.core.change_topology(TopologyChange::RefoundPartitions { groups }).await?;
            }
            change => self.core.change_topology(change).await?,
        }
        self.core.refresh_root().await?;
        Ok(self.topology())
    }

    /// Lets the node `name` format the empty directories that it finds at the paths of its disks, and use
    /// them as replacement disks. Fails with `Conflict` if the node has no such directories, or if objects
    /// need the former disks.
    pub async fn admit_empty_disks(&self, name: &str) -> Result<(), ObjectError> {
        let core = &self.core;
        let refuse = |why: &str| Err(ObjectError::Conflict(format!("node {name} {why}")));
        match core.map.nodes().find(|(_, node)| node.name == name) {
            None => refuse("does not exist; `bucketsctl node list` shows the names"),
            Some((index, _)) if index == core.map.own => admission::admit(core).await,
            Some((_, node)) if node.state() != NodeState::Up => {
                refuse("does not answer; start it with its empty disks first")
            }
            Some((index, _)) => {
                core.nodes.ask_node(index, request::AdmitEmptyDisks, times::ADMISSION_TIMEOUT).await?;
                Ok(())
            }
        }
    }

    /// Fails with `Conflict`, naming some objects, if objects need damaged chunks that stayed on `disk` after
    /// its other data moved away. Any other error means that the answer is unknown. Callers need not check a
    /// disk that still has places assigned, because such a disk runs this check itself before it leaves.
    pub async fn check_kept_chunks(&self, disk: DiskIndex) -> Result<(), ObjectError> {
        self.core.watch_all_nodes().await;
        Ok(kept_chunks::check(&self.core, disk).await?)
    }

    /// Lets a disk that is being removed leave even though objects need its damaged chunks. The disk's node
    /// forgets this permission when it is restarted.
    pub async fn accept_loss_on(&self, disk: DiskIndex) -> Result<(), ObjectError> {
        let core = &self.core;
        let generation = core.map.generation();
        if !kept_chunks::accept_loss(core, disk, generation) {
            let node = core.map.core_of(disk).ok_or(Refusal::Unreachable)?.node;
            let request = request::AcceptLoss { disk, generation };
            core.nodes.ask_node(node, request, times::REQUEST_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Succeeds if every object is known to be readable without `disks` and without all other disks that are
    /// out of service. Fails with `Conflict` if objects need these disks, and with `Unavailable` if that
    /// cannot be determined. [`Store::change_topology`] does not run this check.
    pub async fn check_dispensable(&self, disks: &[DiskIndex]) -> Result<(), ObjectError> {
        if disks.is_empty() {
            return Ok(());
        }
        self.core.watch_all_nodes().await;
        dispensable::check(&self.core, disks).await
    }

    /// Bootstraps the root group again if the disks in `lost` held more than half of its voters, and returns
    /// whether it did so. The group's last changes may be lost, so an operator must have accepted that.
    /// [`Change::LoseDisks`] has to follow.
    pub async fn refound_root(&self, lost: &[DiskIndex]) -> Result<bool, ObjectError> {
        self.check_newly_lost(lost)?;
        lost_root::refound(&self.core, lost).await
    }

    /// Checks that the disks in `lost` can be declared lost: either by [`Change::LoseDisks`] alone, or, with
    /// `accepts_loss`, after [`Store::refound_root`]. An error explains the reason and how to proceed. The
    /// check changes nothing, so both a dry run and a real run begin with it.
    ///
    /// [`Change::LoseDisks`]: TopologyChange::LoseDisks
    pub async fn check_recovery(&self, lost: &[DiskIndex], accepts_loss: bool) -> Result<(), ObjectError> {
        self.core.watch_all_nodes().await;
        self.check_newly_lost(lost)?;
        Box::pin(recovery::check_root_continues(&self.core, lost, accepts_loss)).await
    }

    /// Fails with `Unavailable` and instructions for the operator if the root group does not have the
    /// majority that it needs to record a change of the topology.
    pub async fn check_root_has_majority(&self) -> Result<(), ObjectError> {
        let map = &self.core.map;
        if map.voters_in_service(GroupId::ROOT).are_majority() {
            return Ok(());
        }
        // Contact all nodes and check again, because a node that has just started may not have heard from the
        // other nodes yet.
        self.core.watch_all_nodes().await;
        let voters = map.voters_in_service(GroupId::ROOT);
        if voters.are_majority() {
            return Ok(());
        }
        let Voters { in_service, all, .. } = voters;
        let missing = map.disks().filter(|(index, disk)| !map.in_service(*index) && !disk.is_removed());
        let missing: Vec<String> = missing.map(|(index, _)| index.to_string()).collect();
        Err(ObjectError::Unavailable(format!(
            "the deployment cannot be changed while only {in_service} of the {all} disks with its buckets, users and keys are in service: bring \
             the others back. If they are permanently lost, first run `bucketsctl recover {}`",
            missing.join(" ")
        )))
    }

    /// Fails if one of `disks` is in service, like [`Store::check_lost`]. Disks that were already declared
    /// lost are skipped, so that an interrupted recovery can be finished even if those disks have returned.
    fn check_newly_lost(&self, disks: &[DiskIndex]) -> Result<(), ObjectError> {
        let topology = self.topology();
        let is_new = |disk: &DiskIndex| topology.disk(*disk).is_none_or(|disk| !disk.is_lost);
        self.check_lost(&disks.iter().copied().filter(is_new).collect::<Vec<_>>())
    }

    /// Sets the check that this core runs, as leader of the root group, before a topology change that reduces
    /// the available space. The check must run on the leader, because the requester cannot know which other
    /// changes are applied first.
    pub fn check_space_with(&self, check: CheckSpace) {
        self.core.hooks.check_space.set(Some(check));
    }

    /// Fails with `Conflict` and the reason if this node refuses a change that the topology itself would
    /// permit. Dry runs also call this check.
    pub fn check_change(&self, change: &TopologyChange) -> Result<(), ObjectError> {
        let has_network = self.core.nodes.has_network();
        match change {
            TopologyChange::CancelMoves => self.check_returns(),
            TopologyChange::Recode { .. } => self.check_recode(change),
            TopologyChange::LoseDisks { disks } => self.check_lost(disks),
            TopologyChange::NameNode { .. } if has_network => {
                Err(ObjectError::Conflict(HAS_CLUSTER_FILE.to_owned()))
            }
            TopologyChange::NameNode { .. } => self.check_flushed("having other nodes"),
            TopologyChange::AddSet { disks }
            | TopologyChange::AddClassSet { disks, .. }
            | TopologyChange::AddDisks { disks, .. }
                if !has_network && disks.iter().any(|disk| disk.endpoint.node().is_some()) =>
            {
                Err(ObjectError::Conflict(NO_CLUSTER_FILE.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Plans the moves that fill the disks of each set evenly, as far as their partitions allow. Fails with
    /// `Conflict` while any other data is being moved.
    pub async fn plan_rebalancing(&self) -> Result<Rebalancing, ObjectError> {
        let (generation, steps) = rebalance::plan(&self.core, &BTreeSet::new()).await?;
        Ok(Rebalancing { generation, is_automatic: false, moves: steps.into_iter().flatten().collect() })
    }

    /// Returns the format level that the deployment would get if its upgrade were finished now: the newest
    /// level that all nodes understand. Waits a little for nodes that have just started. Fails with
    /// `Conflict` and instructions for the operator if a node does not answer or runs an older version.
    pub async fn level_after_upgrade(&self) -> Result<u16, ObjectError> {
        self.core.all_other_node_reports().await?;
        let map = &self.core.map;
        let level = self.topology().level;
        let nodes = || map.nodes().map(|(_, node)| node);
        let newest = nodes().map(MappedNode::newest_level).max().unwrap_or(level);
        match nodes().min_by_key(|node| node.newest_level()) {
            Some(oldest) if oldest.newest_level() <= level && level < newest => {
                Err(ObjectError::Conflict(format!(
                    "node {} runs an older version, which supports format levels up to {}: install the new version there and restart it; \
                     then finish the upgrade",
                    oldest.name,
                    oldest.newest_level()
                )))
            }
            oldest => Ok(oldest.map_or(level, MappedNode::newest_level)),
        }
    }

    /// Checks a change of the erasure code. Fails if a partition whose objects must be rewritten has a disk
    /// that is out of service, because the new code may tolerate fewer missing disks. A partition that only
    /// returns to its former code does not need all its disks, but a majority of its voters must be in
    /// service.
    fn check_recode(&self, change: &TopologyChange) -> Result<(), ObjectError> {
        let now = self.topology();
        let map = &self.core.map;
        // If the change is invalid, leave it to the root group to report the reason.
        let Ok(next) = now.after(change) else { return Ok(()) };
        for set in 0..next.sets.len() as u16 {
            for partition in next.newly_recoded_partitions(&now, set) {
                let mut places = next.partitions[usize::from(partition)].numbered_places();
                if let Some((_, place)) = places.find(|(_, place)| !map.in_service(place.disk)) {
                    return Err(ObjectError::Conflict(format!(
                        "{} is not in service, and the erasure code can only be changed while all disks of its set are: bring it back, or replace \
                         or remove it first",
                        map.disk_name(place.disk)
                    )));
                }
            }
        }
        for (number, partition) in (0u16..).zip(&next.partitions) {
            let is_changed = partition.former.as_ref().is_some_and(|former| former.since == next.generation);
            let voters = placement::voters(partition.coding, number);
            let voters = voters.as_slice().iter().map(|place| partition.places[usize::from(*place)].disk);
            let (there, gone): (Vec<u16>, Vec<u16>) =
                voters.filter(|disk| !map.disk(*disk).is_lost()).partition(|disk| map.in_service(*disk));
            if is_changed && there.len() <= gone.len() {
                let names: Vec<String> = gone.iter().map(|disk| map.disk_name(*disk)).collect();
                return Err(ObjectError::Conflict(format!(
                    "with {} partition {number} would have no majority of its voters without {}: bring them back first",
                    partition.coding,
                    names.join(", ")
                )));
            }
        }
        Ok(())
    }

    /// Fails if one of these disks is in service.
    fn check_lost(&self, disks: &[DiskIndex]) -> Result<(), ObjectError> {
        let map = &self.core.map;
        match disks.iter().find(|disk| map.in_service(**disk)) {
            Some(there) => Err(ObjectError::Conflict(format!(
                "{} is in service and cannot be declared lost; remove it instead",
                map.disk_name(*there)
            ))),
            None => Ok(()),
        }
    }

    /// Fails if cancelling the moves would return data to a disk that is not in service.
    fn check_returns(&self) -> Result<(), ObjectError> {
        match missing_for_return(&self.core.map, &TopologyChange::CancelMoves) {
            Some(disk) => Err(ObjectError::Conflict(format!(
                "{} would get its chunks back, but is not in service: wait until it is, or let the change continue",
                self.core.map.disk_name(disk)
            ))),
            None => Ok(()),
        }
    }
}
