//! The state of the deployment for status pages. Higher-level crates evaluate it.
//!
//! What must hold:
//! - A size that a node has not reported is `None`, never zero.
//! - `status` requests no reports from other nodes, because monitoring queries every node anyway. Callers
//!   that need the reports of all nodes use `status_of_all`.

use super::store::Store;
use crate::api::{DeploymentKeyStatus, ObjectError};
use crate::map::{CoreId, DiskIndex, DiskState, NodeIndex, NodeState, Voters};
use crate::net::message::{Refusal, ScrubChange, request};
use crate::placement::lost_disks::heal_delays;
use crate::stats::replication::{Amount, Replicated};
use crate::stats::report::{DiskLatency, HealDelay, LinkStats, NodeReport, ScrubProgress, shares};
use buckets_env::{DiskHealth, DiskSpace};
use buckets_ring::id::{DeploymentId, DiskUuid, GroupId};
use buckets_ring::plan::Change as TopologyChange;
use buckets_ring::topology::{MemberState, TopologyJson};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The state of the deployment.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// The id of the deployment.
    pub deployment: DeploymentId,
    /// The topology from which the sets and disks of this status were taken. The node may have a newer
    /// topology by now.
    pub topology: Arc<TopologyJson>,
    /// The status of the deployment key, as this node knows it. `None` until a key is first needed.
    pub deployment_key: Option<DeploymentKeyStatus>,
    /// Time since this node started.
    pub uptime: Duration,
    /// All nodes. A deployment with only local disks has one node without a name.
    pub nodes: Vec<PeerStatus>,
    /// All sets.
    pub sets: Vec<SetStatus>,
    /// The voter counts of every Raft group.
    pub groups: Vec<GroupVoters>,
    /// The report of this node.
    pub own: NodeReport,
}

/// The status of a node, as seen from the local node.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    /// Host and port.
    pub name: String,
    /// Whether this entry describes the local node.
    pub is_own: bool,
    /// Whether the node replies to heartbeats.
    pub state: NodeState,
    /// The node's number of cores, once it has been reported.
    pub cores: Option<u16>,
    /// The newest format level that the node understands. `None` if the node does not answer.
    pub newest_level: Option<u16>,
    /// Statistics of the connections from the local node to the described node. `None` if there are no
    /// connections.
    pub link: Option<LinkStats>,
    /// The number of the node's disks that are in service.
    pub disks_in_service: usize,
    /// The total number of the node's disks.
    pub disks: usize,
    /// For a node that does not reply: why the replacement of its disks by other disks is delayed longer than
    /// usual.
    pub heal_delay: Option<HealDelay>,
    /// The node's report. `None` if it was not requested, or if the node did not reply.
    pub report: Option<NodeReport>,
}

/// The status of an erasure set.
#[derive(Clone, Debug)]
pub struct SetStatus {
    /// The number of the set.
    pub set: u16,
    /// The disks of the set.
    pub disks: Vec<DiskStatus>,
}

/// The status of a disk.
#[derive(Clone, Debug)]
pub struct DiskStatus {
    /// The unique id of the disk.
    pub uuid: DiskUuid,
    /// The disk's path, prefixed with the name of its node if the node has a name.
    pub endpoint: String,
    /// The name of the disk's node. Empty if the node has no name.
    pub node: String,
    /// The disk's directory on its node.
    pub path: PathBuf,
    /// The state of the disk.
    pub state: DiskState,
    /// Why the disk is not in service. Empty if the disk is in service.
    pub reason: String,
    /// Whether the disk is slower than the other disks, as measured by the local node or by the disk's own
    /// node.
    pub is_slow: bool,
    /// The disk's latencies: the larger of the values measured by the local node and by the disk's own node.
    pub latency: DiskLatency,
    /// The number of log entries by which the disk's replicas lag, according to the group leaders that were
    /// queried.
    pub entries_behind: u64,
    /// The size of the disk's file system and the free space for objects. `None` if the disk's node did not
    /// report them.
    pub space: Option<DiskSpace>,
    /// The disk's share of `space`, which is divided among all disks on the same file system.
    pub share: Option<DiskSpace>,
    /// The bytes that chunks occupy on the disk. `None` if the disk's node did not report them.
    pub stored_bytes: Option<u64>,
    /// The health data that the drive reports about itself. Empty if the disk's node did not report any.
    pub health: DiskHealth,
    /// The progress of the disk's scrub. `None` if the disk's node did not report it.
    pub scrub: Option<ScrubProgress>,
    /// The disk's counters since the start, by name. Empty if the disk's node did not report them.
    pub counters: Vec<(&'static str, u64)>,
}

/// The voters of a group.
#[derive(Clone, Copy, Debug)]
pub struct GroupVoters {
    /// The Raft group.
    pub group: GroupId,
    /// The voter counts of the group.
    pub voters: Voters,
}

impl Store {
    /// Succeeds if this node can serve requests, and otherwise returns the reason. While any disk of the
    /// deployment is still starting, reads often work but writes do not, so the node is ready only if every
    /// group has a majority of its voters in service. Once no disk is starting, a node that can read only
    /// some partitions counts as ready.
    pub fn ready(&self) -> Result<(), String> {
        let map = &self.core.map;
        if let Some(reason) = map.why_fenced() {
            return Err(reason);
        }
        let present = || map.disks().filter(|(_, disk)| !disk.is_removed());
        let starting = present().find(|(_, disk)| disk.state() == DiskState::Starting);
        if let Some((index, disk)) = starting
            && !map.groups().all(|group| map.voters_in_service(group).are_majority())
        {
            let mut nodes = present().map(|(_, disk)| map.node(disk.node));
            if let Some(awaited) = nodes.find(|node| node.state() != NodeState::Up) {
                return Err(format!("waiting for node {}", awaited.name));
            }
            let name = map.disk_name(index);
            let reason = disk.reason();
            return Err(match &reason[..] {
                "" => format!("disk {name} is being opened"),
                reason => format!("disk {name}: {reason}"),
            });
        }
        // Only a single node checks that some partition is readable. In a cluster, `check_root` already fails
        // if too few voters of the root group are reachable.
        let can_read = |group| map.voters_in_service(group).intersects_every_quorum();
        if !map.has_others() && !map.all_partitions().into_iter().any(can_read) {
            return Err(
                "too few disks are in service to read any object: `bucketsctl info` says why".to_owned()
            );
        }
        self.core.check_root().map_err(|error| error.to_string())
    }

    /// Whether this node is drained: it still serves requests, but load balancers should use other nodes.
    pub fn is_draining(&self) -> bool {
        self.core.map.own_node().is_draining()
    }

    /// Returns how far this node's wall clock is ahead of the clocks of most nodes, in milliseconds. The
    /// result is negative if the clock is behind, and 0 if the clocks agree or no majority agrees on the
    /// time.
    pub fn clock_error_ms(&self) -> i64 {
        self.core.map.own_node().clock_error_ms()
    }

    /// Returns the wall-clock time that most nodes agree on, in Unix milliseconds. Object timestamps use this
    /// time.
    pub fn wall_unix_ms(&self) -> u64 {
        self.core.wall_unix_ms()
    }

    /// Counts what replication has done for a bucket, for [`NodeReport::replication`].
    pub fn count_replicated(&self, bucket: buckets_ring::id::BucketId, what: Replicated<'_>, amount: Amount) {
        self.core.partitions.events.replicated.count(bucket, what, amount, self.core.env.now());
    }

    /// Drains the node `name`, given as `host:port`. The node hands over its leaderships and leads nothing
    /// until it is restarted, or until this is called with `draining` false. For a node that is down, `false`
    /// only ends the extra delay before its disks are declared lost. Fails with `Conflict` if there is no
    /// such node, or if the deployment has only one node.
    pub async fn drain(&self, name: &str, draining: bool) -> Result<(), ObjectError> {
        let map = &self.core.map;
        if map.node_count() == 1 {
            return Err(ObjectError::Conflict(
                "the deployment has only one node: no other node could lead instead".to_owned(),
            ));
        }
        let Some((node, _)) = map.nodes().find(|(_, node)| node.name == name) else {
            return Err(ObjectError::Conflict(format!(
                "there is no node `{name}`; write host:port as the cluster file does"
            )));
        };
        let to = CoreId { node, core: 0 };
        match self.core.ask_at(to, request::Drain(draining)).await {
            Ok(_) => Ok(()),
            Err(_) if !draining && map.node(node).state() != NodeState::Up => {
                self.change_topology(TopologyChange::MaintainNode {
                    node: name.to_owned(),
                    is_drained: false,
                })
                .await?;
                Ok(())
            }
            Err(refusal @ (Refusal::Unreachable | Refusal::Unknown)) => {
                Err(ObjectError::Unavailable(format!("node {name} did not answer: {refusal}")))
            }
            Err(Refusal::Overloaded) => Err(ObjectError::Unavailable(format!(
                "node {name} declined: it is busy, or runs a version that cannot be drained"
            ))),
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Starts, pauses or resumes the scrubs of all disks. Returns the names of the disks for which the
    /// request failed.
    pub async fn change_scrubs(&self, change: ScrubChange) -> Vec<String> {
        let core = &self.core;
        let changes = core.map.disks().filter(|(_, disk)| !disk.is_removed()).map(|(disk, _)| async move {
            let answer = core.ask_owner(disk, request::ChangeScrub { disk, change }).await;
            answer.is_err().then(|| core.map.disk_name(disk))
        });
        join_all(changes.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }

    /// Returns the state of the deployment as far as this node knows it, without requesting the reports of
    /// other nodes.
    pub async fn status(&self) -> Result<NodeStatus, ObjectError> {
        self.status_with(BTreeMap::new()).await
    }

    /// Returns the state of the deployment, including the reports of the other nodes. Each node that is up
    /// has one second to send its report.
    pub async fn status_of_all(&self) -> Result<NodeStatus, ObjectError> {
        self.status_with(self.core.other_node_reports().await).await
    }

    async fn status_with(
        &self,
        mut report: BTreeMap<NodeIndex, NodeReport>,
    ) -> Result<NodeStatus, ObjectError> {
        let core = &self.core;
        let map = &self.core.map;
        let own = core.node_report().await?;
        report.insert(map.own, own.clone());
        let topology = map.topology();
        let shares = shares(&report);
        let sets = (0u16..).zip(&topology.sets).filter(|(_, set)| set.state != MemberState::Removed);
        let sets = sets.map(|(number, set)| {
            let disks = set.disks.iter().filter(|disk| disk.state != MemberState::Removed);
            SetStatus {
                set: number,
                disks: disks.map(|disk| self.disk_status(disk.number, &report, &shares)).collect(),
            }
        });
        let sets = sets.collect();
        let groups = map.groups().map(|group| GroupVoters { group, voters: map.voters_in_service(group) });
        let heal_delays = heal_delays(map);
        let nodes = map.nodes().map(|(index, node)| PeerStatus {
            name: node.name.clone(),
            is_own: index == map.own,
            state: node.state(),
            cores: node.cores(),
            newest_level: (node.state() == NodeState::Up).then(|| node.newest_level()),
            link: own.links.get(&index).cloned(),
            disks_in_service: map.disks_of(index).filter(|(disk, _)| map.in_service(*disk)).count(),
            disks: map.disks_of(index).count(),
            heal_delay: if node.state() != NodeState::Up { heal_delays.get(&index).copied() } else { None },
            report: report.remove(&index),
        });
        Ok(NodeStatus {
            deployment: map.deployment,
            topology,
            deployment_key: core.deployment_key_status(),
            uptime: core.env.now().since(core.started),
            nodes: nodes.collect(),
            sets,
            groups: groups.collect(),
            own,
        })
    }

    fn disk_status(
        &self,
        index: DiskIndex,
        report: &BTreeMap<NodeIndex, NodeReport>,
        shares: &BTreeMap<DiskIndex, DiskSpace>,
    ) -> DiskStatus {
        let map = &self.core.map;
        let disk = map.disk(index);
        let of_node = report.get(&disk.node);
        let counters = of_node.and_then(|report| report.counters.disks.get(&index));
        let observers = || [of_node, report.get(&map.own)].into_iter().flatten();
        DiskStatus {
            uuid: disk.uuid,
            endpoint: map.disk_name(index),
            node: map.node(disk.node).name.clone(),
            path: disk.path.clone(),
            state: disk.state(),
            reason: disk.reason(),
            is_slow: observers().any(|report| report.slow.contains(&index)),
            latency: observers()
                .filter_map(|report| report.latencies.get(&index).copied())
                .fold(DiskLatency::default(), DiskLatency::longest),
            entries_behind: report.values().filter_map(|report| report.behind.get(&index)).sum(),
            scrub: of_node.and_then(|report| report.scrubs.get(&index).copied()),
            space: of_node.and_then(|report| report.spaces.get(&index).copied()),
            share: shares.get(&index).copied(),
            stored_bytes: of_node.and_then(|report| report.stored.get(&index).copied()),
            health: of_node.and_then(|report| report.health.get(&index).copied()).unwrap_or_default(),
            counters: counters.map(|counters| counters.named()).unwrap_or_default(),
        }
    }
}
