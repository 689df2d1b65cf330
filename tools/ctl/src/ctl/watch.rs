//! Shows the server's state once, or repeatedly with `--watch`.
//!
//! Invariants:
//! - The rate of repairs is measured, not estimated.
//! - `--watch` continues if the server is temporarily unreachable.

use super::progress::seconds_left;
use super::seconds;
use super::{CtlError, Output, ServerArgs};
use buckets_admin_api::{RepairInfo, ServerInfo};
use buckets_client::{AdminClient, AdminClientError};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::collections::VecDeque;
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// The time window over which `entries_per_second`, the rate at which lagging disks catch up, is averaged.
const RATE_WINDOW: Duration = Duration::from_secs(30);
/// Default interval of --watch, in seconds.
const WATCH_SECONDS: &str = "2";

/// The arguments of commands that only display state.
#[derive(Debug, clap::Args)]
pub(super) struct ViewArgs {
    #[command(flatten)]
    pub(super) server: ServerArgs,
    #[command(flatten)]
    pub(super) view: View,
}

/// The flags of commands that show a state.
#[derive(Debug, clap::Args)]
pub(super) struct View {
    /// Update the output at this interval, until Ctrl-C [default: 2]
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true, default_missing_value = WATCH_SECONDS,
          value_parser = seconds::up_to::<3600>)]
    watch: Option<u64>,
}

impl View {
    /// Shows the part of the server's state that `choose` selects, either as JSON or formatted by `text`.
    pub(super) fn show<T: Serialize>(
        &self,
        out: &mut Output<'_>,
        client: &AdminClient,
        choose: impl Fn(&ServerInfo) -> Result<T, CtlError>,
        text: impl Fn(&mut dyn Write, &T, Option<&RepairRate>) -> io::Result<()>,
    ) -> Result<Exit, CtlError> {
        let info = client.info()?;
        let Some(seconds) = self.watch else {
            let chosen = choose(&info)?;
            out.show(&chosen, |out| {
                text(out, &chosen, RepairProgress::default().add(Instant::now(), info.repairs).as_ref())
            })?;
            return Ok(info.health().into());
        };
        let mut progress = RepairProgress::default();
        let mut last: Result<ServerInfo, AdminClientError> = Ok(info);
        loop {
            let rate = last.as_ref().ok().and_then(|info| progress.add(Instant::now(), info.repairs));
            match &last {
                Ok(info) => {
                    let chosen = choose(info)?;
                    out.update(&chosen, |out| text(out, &chosen, rate.as_ref()))?;
                }
                Err(error) => {
                    out.update(&Failure { error: error.to_string() }, |out| writeln!(out, "{error}"))?;
                }
            }
            std::thread::sleep(Duration::from_secs(seconds));
            last = client.info();
        }
    }
}

#[derive(Serialize)]
struct Failure {
    error: String,
}

pub(super) fn line(out: &mut dyn Write, value: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, value)?;
    writeln!(out)
}

/// How fast repairs proceed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RepairRate {
    pub(super) bytes_per_second: u64,
    /// Estimated time until all parts are repaired. `None` if there is no progress, or if the parts that need
    /// repair have not all been found yet.
    pub(super) seconds_left: Option<u64>,
    pub(super) recoded_bytes_per_second: u64,
    /// Estimated time until all objects have their new erasure code; `None` if there is no progress.
    pub(super) recode_seconds_left: Option<u64>,
    /// The rate at which lagging disks catch up, in log entries per second. Nodes do not measure this rate,
    /// so it is computed from several samples.
    pub(super) entries_per_second: u64,
}

/// Recent samples of the repair state, from which rates are computed.
#[derive(Default)]
pub(super) struct RepairProgress {
    samples: VecDeque<(Instant, RepairInfo)>,
}

impl RepairProgress {
    /// Adds a sample and returns the current rates.
    pub(super) fn add(&mut self, now: Instant, repairs: Option<RepairInfo>) -> Option<RepairRate> {
        let repairs = repairs?;
        // Discard the samples if the number of nodes that do not report has changed. When a node stops
        // reporting, the lag of its disks drops out of the total, which would look like progress.
        if self.samples.back().is_some_and(|(_, before)| before.nodes_unknown != repairs.nodes_unknown) {
            self.samples.clear();
        }
        self.samples.push_back((now, repairs));
        while self.samples.get(1).is_some_and(|(at, _)| now.duration_since(*at) >= RATE_WINDOW) {
            self.samples.pop_front();
        }
        let (since, first) = self.samples.front()?;
        let caught_up = first.entries_behind.saturating_sub(repairs.entries_behind) as f64;
        let seconds = now.duration_since(*since).as_secs_f64();
        let RepairInfo { bytes_per_second, recoded_bytes_per_second, .. } = repairs;
        Some(RepairRate {
            bytes_per_second,
            seconds_left: if repairs.places_unlisted == 0 {
                seconds_left(repairs.bytes_to_repair, bytes_per_second)
            } else {
                None
            },
            recoded_bytes_per_second,
            recode_seconds_left: seconds_left(repairs.bytes_to_recode, recoded_bytes_per_second),
            entries_per_second: if seconds > 0.0 { (caught_up / seconds) as u64 } else { 0 },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_also_if_not_all_parts_are_counted() {
        let now = Instant::now();
        let repairs = RepairInfo {
            bytes_to_repair: 1000,
            bytes_per_second: 30,
            more_parts: true,
            ..RepairInfo::default()
        };
        let seconds_left = |repairs| {
            RepairProgress::default().add(now, Some(repairs)).and_then(|rate: RepairRate| rate.seconds_left)
        };
        assert_eq!(seconds_left(repairs), Some(34));
        assert_eq!(seconds_left(RepairInfo { places_unlisted: 1, ..repairs }), None);
        assert_eq!(seconds_left(RepairInfo { bytes_to_repair: 1000, ..RepairInfo::default() }), None);
    }

    #[test]
    fn the_lag_of_disks_is_compared_with_the_recent_past() {
        let start = Instant::now();
        let mut progress = RepairProgress::default();
        let mut add = |seconds, entries_behind, nodes_unknown| {
            let repairs = RepairInfo { entries_behind, nodes_unknown, ..RepairInfo::default() };
            let rate = progress.add(start + Duration::from_secs(seconds), Some(repairs));
            rate.map(|rate| rate.entries_per_second)
        };
        assert_eq!([add(0, 9000, 0), add(10, 8000, 0), add(20, 8000, 0)], [Some(0), Some(100), Some(50)]);
        assert_eq!([add(60, 8000, 0), add(70, 10, 1), add(71, 0, 1)], [Some(0), Some(0), Some(10)]);
        assert_eq!(progress.add(start, None), None);
    }
}
