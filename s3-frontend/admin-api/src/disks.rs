//! The state of the disks.

use crate::ScrubInfo;
use buckets_ring::id::DiskUuid;
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct DiskInfo {
    /// The number of the disk in the deployment.
    pub number: u16,
    /// The position of the disk among the disks of its set.
    pub slot: usize,
    /// Whether the disk's chunks are being moved away so that the disk can be removed.
    pub draining: bool,
    /// Whether the disk was declared lost, either by an operator or because it was missing for too long.
    pub lost: bool,
    #[cfg_attr(test, ts(as = "String"))]
    pub uuid: DiskUuid,
    /// The disk's directory. In a cluster, the name of the node precedes it.
    pub endpoint: String,
    /// The [`crate::NodeInfo::name`] of the disk's node; `null` if the deployment has local disks only.
    pub node: Option<String>,
    pub path: String,
    pub condition: DiskCondition,
    /// Whether the disk's chunk table was damaged. If so, any of its chunks may be missing until they have
    /// been rebuilt.
    pub table_damaged: bool,
    /// Whether the disk is much slower than the other disks.
    pub slow: bool,
    pub latency: LatencyInfo,
    /// What happened to the disk and what to do, if `condition` is not `ok`.
    pub reason: Option<String>,
    /// The size of the disk's file system, in bytes. If several disks share a file system, as in a trial
    /// setup, its size and free space are divided among them.
    pub total_bytes: Option<u64>,
    /// Bytes free for objects. This excludes the node's own reserve, and includes the space that deleted
    /// objects have left inside the disk's files.
    pub free_bytes: Option<u64>,
    /// Bytes that chunks occupy on the disk.
    pub stored_bytes: Option<u64>,
    /// The health data that the drive reports about itself.
    pub health: HealthInfo,
    /// Whether uploads are refused for lack of space, or soon will be.
    pub fullness: FullnessInfo,
    /// How often a damaged block or record was read on the disk since its node started. Finding and repairing
    /// one damaged block takes several reads.
    pub damage_found: Option<u64>,
    /// A copy of `damage_found` under its former name.
    pub corruptions: Option<u64>,
    /// The number of Raft log entries by which the disk's replicas lag behind their leaders.
    pub entries_behind: u64,
    /// The progress of the disk's scrub; `null` if not known.
    pub scrub: Option<ScrubInfo>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum DiskCondition {
    /// The disk is in service and has all of its chunks.
    Ok,
    /// A write or flush failed. The disk is not used until it has been reopened.
    Fenced,
    /// The disk's metadata is damaged. Its chunks are still read, but nothing is written to it. The disk has
    /// to be replaced.
    Damaged,
    /// The disk is in service, but some of its chunks have yet to be rebuilt. Until the rebuild ends, the
    /// disk counts as missing in the set's fault tolerance for reads.
    Rebuilding,
    /// Not found, not readable, or not formatted.
    Missing,
    /// Not known yet, or a state that this version does not know.
    #[serde(other)]
    Unknown,
}

impl DiskCondition {
    /// Whether the disk accepts reads and writes.
    pub fn is_in_service(self) -> bool {
        matches!(self, DiskCondition::Ok | DiskCondition::Rebuilding)
    }
}

impl fmt::Display for DiskCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            DiskCondition::Ok => "ok",
            DiskCondition::Fenced => "fenced",
            DiskCondition::Damaged => "damaged",
            DiskCondition::Rebuilding => "rebuilding",
            DiskCondition::Missing => "missing",
            DiskCondition::Unknown => "unknown",
        })
    }
}

/// How full a disk is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "kebab-case")]
pub enum FullnessInfo {
    /// At least 10% of the disk is free for objects.
    HasSpace,
    /// Less than 10% of the disk is free for objects.
    NearlyFull,
    /// Almost nothing is free: uploads are refused.
    Full,
    /// The disk's node did not report a value, or this version does not know the value.
    #[serde(other)]
    Unknown,
}

/// The health data that a drive reports about itself. A field is `null` if the drive does not report it, or
/// if the node cannot query it. All fields except the temperature require the service `buckets-smart` to run
/// on the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct HealthInfo {
    /// In degrees Celsius.
    pub temperature: Option<u64>,
    /// Whether the drive has partly failed, or predicts that it will fail soon.
    pub failing: Option<bool>,
    /// The percentage of the drive's rated write endurance that is used up. May exceed 100.
    pub wear_percent: Option<u64>,
    /// The percentage of the drive's spare blocks that is left.
    pub spare_percent: Option<u64>,
    /// How often the drive has failed to read or retain data over its lifetime.
    pub media_errors: Option<u64>,
}

/// The average latency of a disk's recent operations in microseconds, as measured by the requesting nodes. A
/// field is `null` if there was no such operation in the last five minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LatencyInfo {
    /// The latency of reading blocks of objects.
    pub read_micros: Option<u64>,
    /// The latency of writing blocks of objects.
    pub write_micros: Option<u64>,
    /// The latency of flushing a metadata change.
    pub flush_micros: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_states_of_newer_servers_are_accepted() {
        assert_eq!(serde_json::from_str::<DiskCondition>("\"healing\"").unwrap(), DiskCondition::Unknown);
        assert_eq!(serde_json::to_string(&DiskCondition::Fenced).unwrap(), "\"fenced\"");
    }
}
