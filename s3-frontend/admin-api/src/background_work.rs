//! The progress of background work: repairs, lifecycle rules and the delivery of events.

use serde::{Deserialize, Serialize};

/// Progress of repairs: writing lost or damaged chunks again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct RepairInfo {
    /// Parts of objects whose chunks have to be written to a disk.
    pub parts_to_repair: u64,
    /// How many of `parts_to_repair` are missing no chunks and only have to move to other disks.
    pub parts_to_move: u64,
    /// Whether there may be more parts to repair than were counted. Nodes count a limited number of parts,
    /// starting with the parts that are missing the most chunks. Also true while `places_unlisted` is not 0.
    pub more_parts: bool,
    /// The number of places on new disks whose parts have not all been listed yet. The unlisted parts are
    /// missing from the counts of parts and of bytes.
    pub places_unlisted: u64,
    /// How many of `places_unlisted` are missing no chunks, because they are only moving between healthy
    /// disks.
    pub places_only_moving: u64,
    /// The size of the chunks to be written, including the chunks of parts beyond the counting limit.
    pub bytes_to_repair: u64,
    /// Bytes of chunks written per second, averaged over the last 30 seconds.
    pub bytes_per_second: u64,
    /// Chunks repaired since the nodes started.
    pub chunks_repaired: u64,
    /// The total size of the chunks repaired since the nodes started.
    pub bytes_repaired: u64,
    /// Bytes of objects that might still need to be rewritten with another erasure code.
    pub bytes_to_recode: u64,
    /// Bytes of parts that were written again with another erasure code since the nodes started.
    pub bytes_recoded: u64,
    /// Bytes re-encoded with another erasure code per second, averaged over the last 30 seconds.
    pub recoded_bytes_per_second: u64,
    /// The number of partitions whose objects have the new erasure code, and that wait for uploads that may
    /// have begun with the former code.
    #[serde(default, skip_serializing_if = "crate::is_zero")]
    pub recodes_awaiting_uploads: u64,
    /// The number of partitions whose objects have the new erasure code, and that keep the former chunks for
    /// downloads that may still read them.
    #[serde(default, skip_serializing_if = "crate::is_zero")]
    pub recodes_awaiting_readers: u64,
    /// The number of moves to another disk that have copied all chunks, and wait for uploads that began before
    /// the move.
    #[serde(default, skip_serializing_if = "crate::is_zero")]
    pub moves_awaiting_uploads: u64,
    /// The number of Raft log entries by which disks lag behind their leaders. The small normal lag of
    /// healthy disks is not counted.
    pub entries_behind: u64,
    /// Nodes that did not report; their repairs are missing in these sums.
    pub nodes_unknown: u32,
    /// The number of partitions that have no leader, or whose new leader does not yet know what needs repair.
    /// Their repairs are missing from these sums.
    pub partitions_unknown: u32,
}

impl RepairInfo {
    /// Whether the sums cover all nodes and partitions.
    pub fn is_complete(&self) -> bool {
        self.nodes_unknown == 0 && self.partitions_unknown == 0
    }

    /// Returns the number of places that may be missing chunks of parts that have not been counted yet.
    pub fn places_in_doubt(&self) -> u64 {
        self.places_unlisted.saturating_sub(self.places_only_moving)
    }

    /// Returns the number of parts that are known to be missing chunks.
    pub fn parts_lacking(&self) -> u64 {
        self.parts_to_repair.saturating_sub(self.parts_to_move)
    }
}

/// A kind of background work, on the core where it is furthest behind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct BacklogInfo {
    /// The name of the kind of work, as used in metrics.
    pub work: String,
    /// From 0 (on time) to 100 (far behind).
    pub backlog_percent: u8,
    /// The percentage of CPU and disk time that the work may use at this backlog while it competes with
    /// clients.
    pub share_percent: u8,
}

/// Progress of lifecycle rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct ExpirationInfo {
    /// The number of objects that lifecycle rules are due to examine, because the objects may have expired.
    pub objects_due: u64,
    /// Objects, versions and uploads that are removed per second, on average in the last minute.
    pub per_second: u64,
}

/// A target that rejects events about objects, or accepts them too slowly. The target is a webhook, a message
/// broker or a bucket of another deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct LateTarget {
    /// The target's name in the configuration, prefixed with `replication/` for a replication target. Empty
    /// for events whose targets are not known yet.
    pub name: String,
    /// The number of events waiting for this target.
    pub waiting: u64,
    /// How long the oldest event has been waiting.
    pub oldest_seconds: u64,
    /// Why the events are waiting; `null` if not known.
    pub why: Option<String>,
}
