//! `bucketsctl scrub`: how much of the stored data has been verified, and what was found.

use super::describe::disk_rows;
use super::progress::end;
use super::table::Table;
use super::watch::ViewArgs;
use super::{CtlError, Output, ServerArgs, or_unknown};
use buckets_admin_api::{ScrubChange, ScrubInfo, ScrubState, ServerInfo};
use buckets_tools_node::text::age::{duration, unix_ms};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::{self, Write};

#[derive(Debug, clap::Subcommand)]
pub(super) enum ScrubCommand {
    /// Show how much of each disk has been verified, and what damage was found
    Status(ViewArgs),
    /// Verify all data now, as fast as scrub_rate_max and `job throttle` allow; then the schedule applies again
    Start(ServerArgs),
    /// Stop verifying data until `start` or `resume`
    Pause(ServerArgs),
    /// Resume paused scrubs
    Resume(ServerArgs),
}

#[derive(Serialize)]
struct Scrubs {
    disks: Vec<ScrubRow>,
}

#[derive(Serialize)]
struct ScrubRow {
    node: Option<String>,
    path: String,
    /// The disk's number in the deployment.
    number: u16,
    /// The state of the disk's scrub, or `null` if it is not known.
    scrub: Option<ScrubInfo>,
}

pub(super) fn run(command: ScrubCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (server, change, done) = match command {
        ScrubCommand::Status(ViewArgs { server, view }) => {
            return view.show(
                out,
                &server.connect()?,
                |info| Ok(scrubs(info)),
                |out, scrubs, _| write_text(out, scrubs, unix_ms()),
            );
        }
        ScrubCommand::Start(server) => {
            let done = "all data is being verified; `bucketsctl scrub status --watch` shows how far it is";
            (server, ScrubChange::Start, done)
        }
        ScrubCommand::Pause(server) => {
            (server, ScrubChange::Pause, "no data is verified until `bucketsctl scrub start` or `resume`")
        }
        ScrubCommand::Resume(server) => (server, ScrubChange::Resume, "resumed"),
    };
    let changed = server.connect()?.change_scrubs(change)?;
    out.show(&changed, |out| writeln!(out, "{done}"))?;
    if changed.unreached.is_empty() {
        Ok(Exit::Ok)
    } else {
        Err(CtlError::Other(format!(
            "these disks are not in service or did not respond, so nothing changed for them: {}",
            changed.unreached.join(", ")
        )))
    }
}

fn scrubs(info: &ServerInfo) -> Scrubs {
    let row = |disk: super::describe::DiskRow| ScrubRow {
        node: disk.disk.node,
        path: disk.disk.path,
        number: disk.disk.number,
        scrub: disk.disk.scrub,
    };
    Scrubs { disks: disk_rows(info).into_iter().map(row).collect() }
}

/// Estimates the remaining seconds of the disk whose scrub will finish last. Returns `None` if no disk has an
/// estimate.
pub(super) fn seconds_to_end(info: &ServerInfo, now_unix_ms: u64) -> Option<u64> {
    info.disks().filter_map(|disk| seconds_left(&disk.scrub?, now_unix_ms)).max()
}

/// Estimates the remaining seconds of a scrub that an operator has started. Returns `None` if that scrub has
/// verified nothing yet, or if no such scrub is running. Scheduled scrubs get no estimate, because they are
/// paced to fill their interval.
fn seconds_left(scrub: &ScrubInfo, now_unix_ms: u64) -> Option<u64> {
    let elapsed = now_unix_ms.saturating_sub(scrub.began_unix_ms) as f64 / 1000.0;
    let is_known = scrub.state == ScrubState::Running && scrub.verified > 0.0;
    is_known.then(|| (elapsed / scrub.verified - elapsed) as u64)
}

/// Converts a fraction to a percentage. Rounds down, so that 100 means complete.
pub(super) fn percent(part: f64) -> u64 {
    (part * 100.0) as u64
}

fn write_text(out: &mut dyn Write, scrubs: &Scrubs, now_unix_ms: u64) -> io::Result<()> {
    let mut table = Table::new(&["NODE", "PATH", "STATE", "VERIFIED", "LAST FULL PASS", "DAMAGED CHUNKS"]);
    for ScrubRow { node, path, scrub, .. } in &scrubs.disks {
        let last = |scrub: ScrubInfo| match scrub.completed_unix_ms {
            Some(ended) => format!("{} ago", duration(now_unix_ms.saturating_sub(ended) / 1000)),
            None => "none".to_owned(),
        };
        let verified = |scrub: ScrubInfo| {
            format!("{} %{}", percent(scrub.verified), end(seconds_left(&scrub, now_unix_ms)))
        };
        let damage = |scrub: ScrubInfo| match (scrub.damaged_chunks, scrub.latest_repairs()) {
            (0, 0) => "none".to_owned(),
            (0, repaired) => format!("{repaired} repaired"),
            (left, repaired) => format!("{repaired} repaired, {left} NOT REPAIRED YET"),
        };
        table.row(vec![
            node.clone().unwrap_or_else(|| "-".to_owned()),
            path.clone(),
            or_unknown(scrub.map(|scrub| scrub.state)),
            or_unknown(scrub.map(verified)),
            or_unknown(scrub.map(last)),
            or_unknown(scrub.map(damage)),
        ]);
    }
    table.write(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::DiskCondition::{Missing, Ok};
    use buckets_tools_node::fixture::{info, written};

    #[test]
    fn each_disk_shows_its_progress_and_damage() {
        let mut info = info([Ok, Ok, Missing, Ok]);
        let disks = &mut info.sets[0].disks;
        let scrub = disks[1].scrub.as_mut().unwrap();
        (scrub.completed_unix_ms, scrub.repaired_chunks, scrub.earlier_repairs) = (Some(1_000), 5, 2);
        let scrub = disks[3].scrub.as_mut().unwrap();
        (scrub.state, scrub.damaged_chunks) = (ScrubState::Running, 1);
        let expected = "\
NODE     PATH        STATE      VERIFIED                        LAST FULL PASS  DAMAGED CHUNKS
n1:9100  /mnt/disk0  scheduled  0 %                             none            none
n1:9100  /mnt/disk2  ?          ?                               ?               ?
n2:9100  /mnt/disk1  scheduled  25 %                            1 d 1 h ago     3 repaired
n2:9100  /mnt/disk3  running    75 %, done in about 8 h 20 min  none            0 repaired, 1 NOT REPAIRED YET
";
        assert_eq!(written(|out| write_text(out, &scrubs(&info), 90_001_000)), expected);
        assert_eq!(seconds_to_end(&info, 90_001_000), Some(30_000));
        let summary = info.scrub_summary().unwrap();
        assert_eq!(summary.result, "1 damaged chunk not repaired yet, 1 disk not verified");
        assert_eq!((summary.completed_unix_ms, summary.has_problems), (None, true));
    }

    #[test]
    fn a_started_scrub_does_not_go_back_when_a_disk_has_finished_it() {
        let mut info = info([Ok; 4]);
        let running = ScrubInfo { state: ScrubState::Running, verified: 0.5, ..ScrubInfo::default() };
        let finished =
            ScrubInfo { state: ScrubState::Scheduled, completed_unix_ms: Some(7), ..ScrubInfo::default() };
        info.sets[0].disks.iter_mut().for_each(|disk| disk.scrub = Some(running));
        for (disk, expected) in [50, 62, 75, 87].into_iter().enumerate() {
            let summary = info.scrub_summary().unwrap();
            assert_eq!((summary.state, percent(summary.verified)), (ScrubState::Running, expected));
            info.sets[0].disks[disk].scrub = Some(finished);
        }
        let summary = info.scrub_summary().unwrap();
        assert_eq!((summary.completed_unix_ms, summary.result.as_str()), (Some(7), "no damage"));
    }
}
