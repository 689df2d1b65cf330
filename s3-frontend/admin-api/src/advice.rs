//! Problems that need attention, and whether a node may be stopped. The server makes these judgements, so
//! that `bucketsctl` and the web console agree.
//!
//! Texts begin without a capital letter and end without a full stop.

use serde::{Deserialize, Serialize};

/// Background work that keeps failing. It is tried again until it succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct FailingWork {
    /// The work that is failing, such as `apply lifecycle rules`.
    pub work: String,
    /// The number of partitions or disks for which the work is failing.
    pub subjects: u64,
    /// The partition or disk for which the work has been failing longest; empty if the work does not concern
    /// a partition or a disk.
    pub subject: String,
    /// The node that is attempting the work; empty if the deployment has local disks only.
    pub node: String,
    /// How long the work has been failing on `node`.
    pub seconds: u64,
    /// The most recent error of the work.
    pub error: String,
}

/// A problem that needs attention, with the recommended next step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct Concern {
    pub severity: Severity,
    /// The problem in a few words.
    pub title: String,
    /// An explanation of the problem, and what to do about it.
    pub detail: String,
    /// A helpful command, to be run on the machine that has the problem.
    pub command: Option<String>,
    /// The [`crate::NodeInfo::name`] of the affected node, if the problem concerns one node.
    pub node: Option<String>,
    /// The [`crate::DiskInfo::number`] of the affected disk, if the problem concerns one disk.
    pub disk: Option<u16>,
    /// Whether the concern is about moves or repairs, which `bucketsctl job list` shows.
    pub is_job: bool,
}

/// How urgent something is, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Requests fail, or some data cannot be read.
    Critical,
    /// An operator needs to act.
    Warning,
    /// For information only. Also used for a severity that this version does not know.
    #[serde(other)]
    Note,
}

/// Whether a node may be stopped, and what effect stopping it would have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct StopCheck {
    /// The progress of the node's drain, which shows whether the node is ready to be stopped.
    pub drain: DrainState,
    /// Whether reads or writes of the node's data would fail without the node.
    pub is_needed: bool,
    /// A description of what happens to reads and writes without the node. If the node is needed, the text
    /// also says what to do first.
    pub effect: String,
    /// How many more disks of a set may fail while the node is stopped, with all writes still accepted;
    /// `null` if some writes would be refused even without a further failure.
    pub writes_tolerate: Option<u8>,
    /// How many more disks of a set may fail while the node is stopped, with all data still readable; `null`
    /// if some reads would fail even without a further failure.
    pub reads_tolerate: Option<u8>,
}

/// The progress of a node's drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "state", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum DrainState {
    /// The node is not being drained.
    NotDrained,
    /// The node still leads Raft groups, which other nodes have yet to take over. Also used if it is not
    /// known how many groups the node leads.
    Leading {
        /// The number of Raft groups that the node still leads; `null` if the node does not report it.
        leads: Option<u64>,
    },
    /// The node leads no Raft groups, but some objects are or may be missing chunks, and their repair may
    /// need the chunks on the node's disks.
    Repairing {
        /// The number of parts that are missing chunks; `null` if not known.
        parts: Option<u64>,
    },
    /// The node leads no Raft groups, but writes would stall without it because the replicas on other disks
    /// are far behind, for example after a restart.
    CatchingUp,
    /// The node leads no Raft groups, but uploads would fail without it. These run through the node itself, or
    /// have lost chunks already, for example in the restart of another node.
    Uploading {
        /// The number of these uploads.
        uploads: u64,
        /// How long a drain should wait for the uploads: `shutdown_seconds_max` of the node that answers.
        /// `null` if not known.
        wait_seconds: Option<u64>,
    },
    /// The node may be stopped.
    Drained,
}
