//! Scrubs, which read the data of a disk and compare the data with its checksums.

use serde::{Deserialize, Serialize};
use std::fmt;

/// POST: a [`ScrubChange`]; returns [`ScrubChanged`].
pub const SCRUB_PATH: &str = "/buckets/admin/v1/scrub";

/// The progress of a disk's scrub, which reads the data and compares it with its checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct ScrubInfo {
    /// Whether the scrub is off, paused, scheduled or started by an operator.
    pub state: ScrubState,
    /// The fraction of the disk's data that the current pass has verified, from 0 to 1.
    pub verified: f64,
    /// When the current pass began, in Unix milliseconds.
    pub began_unix_ms: u64,
    /// When the last full pass ended, in Unix milliseconds; `null` if there was none.
    pub completed_unix_ms: Option<u64>,
    /// Bytes verified since the disk was opened.
    pub verified_bytes: u64,
    /// Damaged blocks found since the disk was opened.
    pub damaged_blocks: u64,
    /// Damaged chunks repaired since the disk was opened.
    pub repaired_chunks: u64,
    /// The part of `repaired_chunks` that was found before the last full pass, or before the pass that an
    /// operator has started since.
    #[serde(default, skip_serializing_if = "crate::is_zero")]
    pub earlier_repairs: u64,
    /// Damaged chunks that are not repaired yet.
    pub damaged_chunks: u64,
    /// On how many of the last 30 days the disk had errors: it returned damaged data, or failed to read or write.
    pub error_days: u64,
}

impl ScrubInfo {
    /// The repaired chunks that are a result of the latest scrub.
    pub fn latest_repairs(&self) -> u64 {
        self.repaired_chunks.saturating_sub(self.earlier_repairs)
    }
}

/// Whether the data of a disk is being verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum ScrubState {
    /// There is no schedule, so a scrub runs only if an operator starts it.
    Off,
    /// Paused by an operator.
    Paused,
    /// The scrub runs on schedule, spread evenly over the configured period.
    Scheduled,
    /// An operator started the scrub, which runs as fast as the limits permit.
    Running,
    /// A state that this version does not know.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for ScrubState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            ScrubState::Off => "off",
            ScrubState::Paused => "paused",
            ScrubState::Scheduled => "scheduled",
            ScrubState::Running => "running",
            ScrubState::Unknown => "unknown",
        })
    }
}

/// What to do with the scrubs of all disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum ScrubChange {
    /// Verify all data now.
    Start,
    /// Pause all scrubs until they are started or resumed.
    Pause,
    /// Resume paused scrubs.
    Resume,
}

/// The answer to a [`ScrubChange`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct ScrubChanged {
    /// Endpoints of the disks that are not in service or did not respond. The change was not applied to these
    /// disks.
    pub unreached: Vec<String>,
}
