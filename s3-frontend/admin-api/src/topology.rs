//! Changes of sets and disks, and the moves of data that follow from these changes.

use crate::{DomainFailures, NodeFailures};
use buckets_ring::id::DiskUuid;
use buckets_ring::topology::{NodeLabels, Throttle};
use buckets_ring::{Coding, TimesOfDay};
use serde::{Deserialize, Deserializer, Serialize};

/// GET: the remaining [`TopologyMoves`]. POST: applies a [`TopologyChange`].
pub const TOPOLOGY_PATH: &str = "/buckets/admin/v1/topology";
/// GET: the current `topology.json`.
pub const TOPOLOGY_FILE_PATH: &str = "/buckets/admin/v1/topology/file";
/// Query parameter of POST on [`TOPOLOGY_PATH`]: with `true`, the change is planned but not applied. Values
/// other than `true` and `false` are refused.
pub const DRY_RUN_PARAMETER: &str = "dryRun";

/// A change of the topology, for example `{"removeSet":{"set":0}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum TopologyChange {
    /// Adds a set of at least K+M disks.
    AddSet { disks: Vec<AddedDisk> },
    /// Adds a set that stores only the bodies of objects with the given storage class.
    AddClassSet {
        disks: Vec<AddedDisk>,
        class: String,
        /// The erasure code of the new set. Defaults to the code of the newest set with this class, or else
        /// of the newest set without a class.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, ts(as = "Option<crate::typescript::Coding>"))]
        erasure: Option<Coding>,
    },
    /// Adds disks to a set.
    AddDisks { set: u16, disks: Vec<AddedDisk> },
    /// Removes disks, after their data was moved to other disks.
    RemoveDisks {
        /// The numbers of the disks to remove.
        disks: Vec<u16>,
        /// Remove the disks even if too few would be left to read some objects.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accept_loss: bool,
    },
    /// Removes a set, after its data was moved to other sets.
    RemoveSet { set: u16 },
    /// Switches new objects to another erasure code, and re-encodes the existing objects.
    Recode {
        /// The set to re-encode. If omitted, all active sets without a storage class are re-encoded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        set: Option<u16>,
        #[cfg_attr(test, ts(as = "crate::typescript::Coding"))]
        erasure: Coding,
    },
    /// Limits moves and repairs.
    SetThrottle(ThrottleChange),
    /// Sets whether uploads are refused before they use up the space that is needed to rebuild a lost node.
    KeepReserve(bool),
    /// Sets the rack and zone of a node. The chunks of an object are spread over zones and racks if there are enough of them.
    LabelNode {
        /// The [`crate::NodeInfo::name`] of the node. The node may also be one that will be added later.
        node: String,
        /// The new labels, which replace the node's former labels.
        #[serde(deserialize_with = "requested_labels")]
        #[cfg_attr(test, ts(as = "crate::typescript::NodeLabels"))]
        labels: NodeLabels,
    },
    /// Gives the machine of a deployment with local disks a node name, so that other nodes can join.
    NameNode {
        /// The new node name, as `host:port`.
        node: String,
    },
    /// Moves data from fuller disks to emptier ones.
    Rebalance {},
    /// Reverts the moves in progress: disks that are being removed stay, and disks that were just added are
    /// removed again. If the moves were part of a rebalancing, the rebalancing schedule is set to `never`.
    CancelMoves {},
    /// Raises the format level to the newest one that all nodes understand. Nodes and gateways of older versions are refused from then on.
    FinishUpgrade {},
    /// Declares disks lost, so that the deployment continues without them. The disks stay in the topology,
    /// and can still return until they are removed or replaced.
    LoseDisks {
        /// The numbers of the lost disks.
        disks: Vec<u16>,
        /// Declare the disks lost even if too few would be left to read some objects.
        #[serde(default)]
        accept_loss: bool,
    },
}

/// Deserializes the labels of a request, rejecting unknown fields, because a misspelt label would remove the
/// current label. In responses, [`NodeLabels`] still accepts unknown fields.
fn requested_labels<'de, D: Deserializer<'de>>(deserializer: D) -> Result<NodeLabels, D::Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Labels {
        zone: Option<String>,
        rack: Option<String>,
    }
    let Labels { zone, rack } = Labels::deserialize(deserializer)?;
    Ok(NodeLabels { zone, rack })
}

/// New limits for moves and repairs. An omitted field keeps its value, so a concurrent change by another
/// operator is not overwritten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ThrottleChange {
    /// Whether moves of intact chunks are paused. See [`Throttle::paused`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The new [`Throttle::bytes_per_second`]; 0 means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The times of day at which automatic rebalancing may move data. See [`Throttle::rebalance`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(as = "Option<String>"))]
    pub rebalance: Option<TimesOfDay>,
}

impl ThrottleChange {
    /// The limits after this change.
    #[must_use]
    pub fn apply(self, present: Throttle) -> Throttle {
        Throttle {
            paused: self.paused.unwrap_or(present.paused),
            bytes_per_second: self.bytes_per_second.or(present.bytes_per_second).filter(|bytes| *bytes > 0),
            rebalance: self.rebalance.unwrap_or(present.rebalance),
        }
    }
}

/// A formatted disk that belongs to no set yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AddedDisk {
    #[cfg_attr(test, ts(as = "String"))]
    pub uuid: DiskUuid,
    /// The disk's directory or, in a cluster, its URL, such as `http://node4:9100/mnt/disk1`.
    pub endpoint: String,
    /// The size of the disk's file system; 0 if not known.
    #[serde(default)]
    pub capacity_bytes: u64,
}

/// Data that moves between disks. A partition has K+M places, each on its own disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct TopologyMoves {
    /// A generation of the topology that contains the moves. When waiting for the moves to finish, ignore
    /// responses from nodes with an older generation.
    pub generation: u64,
    /// Partitions with at least one place that moves.
    pub partitions: u64,
    /// The moves, grouped by source and target disk.
    pub moves: Vec<DiskMoves>,
    /// The sets whose objects are being re-encoded with another erasure code.
    pub recoded: Vec<RecodedSet>,
    /// How many nodes may fail while data moves, in addition to the nodes that are already down. Present only
    /// in the response to a topology change that moves data, and only if there are several nodes.
    pub nodes_may_fail: Option<NodeFailures>,
    /// The effect of the change once all moves have finished. Present only if disks are added or removed or
    /// nodes get labels, and if the moves begin immediately or after splits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub outcome: Option<Outcome>,
    /// The number of partitions after the splits that precede these moves. Present only if there are such
    /// splits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub partitions_after_splits: Option<u64>,
}

/// The effect of a change of disks on capacity and fault tolerance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// Bytes of objects that fit on all disks now; `null` if the size of a disk is not known.
    pub capacity_before: Option<u64>,
    /// Bytes of objects that fit on all disks after the change; `null` if the size of a disk is not known.
    pub capacity_after: Option<u64>,
    /// Which nodes may fail at the same time after the change, in the worst set; `null` if there is only one
    /// node.
    pub tolerates: Option<DomainFailures>,
}

/// A set whose objects are being re-encoded with another erasure code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct RecodedSet {
    /// The number of the set.
    pub set: u16,
    /// The former code.
    #[cfg_attr(test, ts(as = "crate::typescript::Coding"))]
    pub from: Coding,
    /// The code of new objects.
    #[cfg_attr(test, ts(as = "crate::typescript::Coding"))]
    pub to: Coding,
    /// The number of partitions in which objects may still have the former erasure code.
    pub partitions: u64,
    /// How many nodes may fail once all objects have the new code. Present only in the response to the
    /// topology change, and only if there are several nodes.
    pub nodes_may_fail: Option<NodeFailures>,
}

/// The data that moves from one disk to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct DiskMoves {
    /// The endpoint of the source disk; `null` if that disk was replaced or removed, so that its chunks are
    /// reconstructed instead of copied.
    pub from: Option<String>,
    /// Target endpoint.
    pub to: String,
    /// The number of partition places that move.
    pub places: u64,
    /// The estimated number of bytes to move; `null` if not known. The estimate is based on the space that
    /// chunks occupy on the source disk or, if that is unknown, on the other disks of the same partitions.
    pub bytes_at_most: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topology_changes_have_their_documented_form() {
        let disk = r#"{"uuid":"381f6ae1-344d-5652-97c3-9c084dd2b74e","endpoint":"/d1","capacityBytes":7}"#;
        for text in [
            format!(r#"{{"addSet":{{"disks":[{disk}]}}}}"#),
            format!(r#"{{"addDisks":{{"set":1,"disks":[{disk}]}}}}"#),
            r#"{"removeDisks":{"disks":[3,4]}}"#.to_owned(),
            r#"{"removeSet":{"set":0}}"#.to_owned(),
            r#"{"recode":{"erasure":{"data":4,"parity":2}}}"#.to_owned(),
        ] {
            let change: TopologyChange = serde_json::from_str(&text).unwrap();
            assert_eq!(serde_json::to_string(&change).unwrap(), text);
        }
        assert!(serde_json::from_str::<TopologyChange>(r#"{"removeSet":{"sets":0}}"#).is_err());
    }

    #[test]
    fn unknown_labels_are_refused_in_requests_only() {
        let request = |labels: &str| format!(r#"{{"labelNode":{{"node":"n1:9100","labels":{labels}}}}}"#);
        for text in ["{}", r#"{"rack":"r1"}"#, r#"{"zone":"a","rack":"r1"}"#].map(request) {
            let change: TopologyChange = serde_json::from_str(&text).unwrap();
            assert_eq!(serde_json::to_string(&change).unwrap(), text);
        }
        let misspelt = r#"{"Rack":"r1"}"#;
        assert!(serde_json::from_str::<TopologyChange>(&request(misspelt)).is_err());
        assert_eq!(serde_json::from_str::<NodeLabels>(misspelt).unwrap(), NodeLabels::default());
    }
}
