//! The state of the partitions: the progress of splits, and which partitions are lost.

use buckets_ring::id::GroupId;
use serde::{Deserialize, Serialize};

/// GET: returns the Raft groups of the partitions that were lost when their disks were declared lost. POST:
/// [`GiveUpPartitions`].
pub const LOST_PARTITIONS_PATH: &str = "/buckets/admin/v1/partitions/lost";
/// GET: [`LostObjects`], or `null` if no replica of the partition is left.
pub const LOST_OBJECTS_PATH: &str = "/buckets/admin/v1/partitions/lost/objects";
/// Query parameter of [`LOST_OBJECTS_PATH`]. With `true`, the request is about a partition that is not lost
/// itself, and lists its objects whose bodies were stored in abandoned partitions.
pub const LOST_BODIES_PARAMETER: &str = "lostBodies";
/// Query parameter of [`LOST_OBJECTS_PATH`]: the group of the partition.
pub const GROUP_PARAMETER: &str = "group";

/// The state of all partitions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct PartitionsInfo {
    /// The number of partitions.
    pub count: u64,
    /// The number of pending splits. Each split adds one partition.
    pub splits_left: u64,
    /// Whether the pending splits can proceed. Otherwise they are waiting for moves, for a change of erasure
    /// code, for space, or for the replacement of lost disks.
    pub is_splitting: bool,
    /// The number of sets whose places have yet to be spread evenly over their disks, for example after
    /// splits that new disks could not wait for.
    pub uneven_sets: u64,
    /// Partitions that have too few replicas on disks in service.
    pub unavailable: u64,
    /// The fraction of all keys that is in unavailable partitions, from 0 to 1.
    pub unavailable_share: f64,
    /// The numbers of the unavailable partitions' disks that are out of service or declared lost.
    pub missing_disks: Vec<u16>,
    /// The number of partitions whose new Raft groups accept no requests yet: lost partitions that were
    /// abandoned and are being recreated, and the partitions of a new set with a storage class.
    pub opening: u64,
    /// Whether more than half of the root group's voters are out of service. Then no partition can be used.
    pub is_root_unavailable: bool,
}

impl PartitionsInfo {
    /// Returns a human-readable description of the unavailable partitions, such as
    /// `4 of 12 partitions, with 33 % of all keys`.
    pub fn unavailable_text(&self) -> String {
        let percent = match self.unavailable_share * 100.0 {
            small if small < 1.0 => format!("{small:.2}"),
            percent => format!("{percent:.0}"),
        };
        format!("{} of {} partitions, with {percent} % of all keys", self.unavailable, self.count)
    }
}

/// Some keys of a lost partition, according to a replica that may be outdated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LostObjects {
    pub objects: Vec<LostObject>,
    /// The parameter `after` of the next request; `null` at the end.
    pub next: Option<String>,
}

/// A key whose versions are lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostObject {
    pub bucket: String,
    pub key: String,
}

/// Permanently abandons all objects of lost partitions, so that their keys can be written again. The response
/// is [`PartitionsGivenUp`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GiveUpPartitions {
    /// The Raft groups of the partitions, as returned by a GET of [`LOST_PARTITIONS_PATH`].
    pub groups: Vec<GroupId>,
}

/// The answer to [`GiveUpPartitions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionsGivenUp {
    /// A generation of the topology in which the partitions are abandoned.
    pub generation: u64,
}
