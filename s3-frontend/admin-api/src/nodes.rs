//! The state of the nodes, and of the connections between them.

use crate::RepairInfo;
use buckets_ring::topology::NodeLabels;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// GET: [`crate::StopCheck`]. POST: drains a node. DELETE: cancels the drain.
pub const DRAIN_PATH: &str = "/buckets/admin/v1/nodes/drain";
/// Query parameter of [`DRAIN_PATH`] and [`crate::PROFILE_PATH`]: [`NodeInfo::name`].
pub const NODE_PARAMETER: &str = "node";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct NodeInfo {
    /// `host:port`, as in the cluster file.
    pub name: String,
    #[cfg_attr(test, ts(as = "crate::typescript::NodeLabels"))]
    pub labels: NodeLabels,
    /// Whether this is the node that answers the request.
    pub own: bool,
    /// Whether the node is responding.
    pub condition: NodeCondition,
    /// Why the rebuild of the node's data on other disks is delayed; `null` if the node is responding or
    /// there is no extra delay.
    pub heal_delay: Option<HealDelay>,
    /// Whether the node responds much more slowly than it used to, or than other nodes do. Other nodes are
    /// then preferred as leaders of Raft groups.
    pub slow: bool,
    /// How far the node's clock is ahead of most other nodes' clocks (negative if behind). 0 if the clocks
    /// agree; `null` if not known.
    pub clock_error_seconds: Option<i64>,
    /// The number of Raft groups that the node leads, including the root group; `null` if not known.
    pub leads: Option<u64>,
    /// The number of uploads that would fail without the node: uploads through other nodes and gateways that
    /// need its chunks, and, if the node is drained, its own uploads that began before the drain.
    #[serde(default, skip_serializing_if = "crate::is_zero")]
    pub needed_by_uploads: u64,
    /// The number of the node's cores; `null` if not known.
    pub cores: Option<u16>,
    /// The newest format level that the node supports; `null` if the node does not respond.
    pub newest_level: Option<u16>,
    /// The version of `bucketsd` on the node; `null` if the node does not respond.
    pub version: Option<String>,
    /// How long the node has been running; `null` if it does not respond.
    pub uptime_seconds: Option<u64>,
    /// The number of the node's disks that are in service.
    pub disks_in_service: u32,
    /// The total number of the node's disks.
    pub disks_total: u32,
    /// The smoothed round-trip time to the node, in microseconds.
    pub round_trip_micros: Option<u64>,
    /// Connections from the reporting node to this node; `null` for the reporting node itself.
    pub connections: Option<ConnectionsInfo>,
    /// The connections that the node has refused since it started, counted by reason. Reasons that did not
    /// occur are omitted.
    pub refused: Option<BTreeMap<String, u64>>,
    /// Repairs in the partitions that the node leads.
    pub repairs: Option<RepairInfo>,
}

/// Whether a node is responding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum NodeCondition {
    /// The node is responding.
    Up,
    /// The node is responding, and is handing over the leadership of all its Raft groups so that it can be
    /// stopped.
    Draining,
    /// The node has not responded since the reporting node started.
    Awaited,
    /// The node has stopped responding.
    Unreachable,
    /// A state that this version does not know.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for NodeCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            NodeCondition::Up => "up",
            NodeCondition::Draining => "draining",
            NodeCondition::Awaited => "awaited",
            NodeCondition::Unreachable => "unreachable",
            NodeCondition::Unknown => "unknown",
        })
    }
}

/// Why the data of an unresponsive node is rebuilt on other disks only after six times `heal_after`, which is
/// later than usual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "kebab-case")]
pub enum HealDelay {
    /// The node was drained.
    Drained,
    /// More than one node and more than a third of all nodes are unresponsive, so the network is probably the
    /// cause.
    ManyNodesGone,
    /// A reason that this version does not know.
    #[serde(other)]
    Unknown,
}

/// Counters of the connections from one node to another since the connecting node started, summed over all
/// cores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct ConnectionsInfo {
    pub made: u64,
    pub lost: u64,
    /// Connection attempts that got no response.
    pub unreachable: u64,
    /// Refused attempts, by reason; reasons that did not occur are left out.
    pub refused: BTreeMap<String, u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_states_of_newer_servers_are_accepted() {
        assert_eq!(serde_json::from_str::<NodeCondition>("\"leaving\"").unwrap(), NodeCondition::Unknown);
        assert_eq!(serde_json::to_string(&NodeCondition::Up).unwrap(), "\"up\"");
    }
}
