//! `bucketsctl node drain` and `undrain`: a drained node leads no partition, so that clients do not notice
//! when the node is stopped.
//!
//! Invariants:
//! - Without `--force`, a node is only drained if the server reports that reads and writes can continue
//!   without that node.
//! - The exit code of `drain` is 0 only if the server reports that the node may be stopped.

use super::super::progress::{Reasons, show_progress};
use super::super::{CtlError, Output, ServerArgs, describe, write_json};
use super::find;
use crate::ctl::seconds;
use buckets_admin_api::{DrainState, NodeCondition, StopCheck};
use buckets_client::AdminClient;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::Write;
use std::time::{Duration, Instant};

/// How often the server is polled for the progress of the drain.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a drain without `--timeout` waits for everything but uploads.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct DrainArgs {
    /// The node, as shown by `bucketsctl node list`; the port is optional
    #[arg(value_name = "HOST[:PORT]")]
    name: String,
    /// Drain the node even if reads or writes would be refused without it; the exit code is then 4, which
    /// means that you should not stop the node
    #[arg(long)]
    force: bool,
    /// How long to wait until other nodes have taken over, and repairs and the uploads that need the node are finished; draining continues
    /// afterwards. Exit code 3: do not stop the node yet, because of repairs or uploads [default: 60, and for uploads the setting
    /// shutdown_seconds_max]
    #[arg(long, value_name = "SECONDS", value_parser = seconds::up_to::<3600>)]
    timeout: Option<u64>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct UndrainArgs {
    /// The node, as shown by `bucketsctl node list`; the port is optional
    #[arg(value_name = "HOST[:PORT]")]
    name: String,
    #[command(flatten)]
    server: ServerArgs,
}

/// A node, and whether it is being drained.
#[derive(Serialize)]
struct NodeDrain<'a> {
    node: &'a str,
    draining: bool,
}

/// The JSON result of a drain. It describes which failures the deployment will tolerate once the node is
/// stopped.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Drained<'a> {
    #[serde(flatten)]
    node: NodeDrain<'a>,
    /// The number of partitions that the node leads. Always 0, because the command fails otherwise.
    leads: u64,
    /// How many more disks of a set may fail while the node is stopped, with all writes still accepted.
    /// `null` if some writes would be refused even without a further failure.
    writes_tolerate: Option<u8>,
    reads_tolerate: Option<u8>,
    /// The number of parts with missing chunks, or `null` if it is unknown.
    parts_to_repair: Option<u64>,
    /// The number of uploads that would fail without the node. They are counted only once no part is left to
    /// repair.
    uploads: u64,
}

pub(super) fn drain(args: DrainArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let client = args.server.connect()?;
    let node = find(&client.info()?, &args.name)?.name.clone();
    let refuse_if_needed = |check: &StopCheck| {
        if args.force || !check.is_needed {
            return Ok(());
        }
        // Undoes a drain that has already begun, because other disks may have failed since then and made the
        // node necessary.
        if check.drain != DrainState::NotDrained {
            client.undrain(&node)?;
        }
        Err(CtlError::Other(format!(
            "node {node} was not drained: {}; --force drains it anyway",
            check.effect
        )))
    };
    refuse_if_needed(&client.stop_check(&node)?)?;
    client.drain(&node)?;
    let check = wait(&client, &node, args.timeout.map(Duration::from_secs), refuse_if_needed);
    show_progress("");
    let check = check?;
    let StopCheck { drain, is_needed, effect, writes_tolerate, reads_tolerate } = check;
    let parts_to_repair = if let DrainState::Repairing { parts } = drain { parts } else { Some(0) };
    let uploads = if let DrainState::Uploading { uploads, .. } = drain { uploads } else { 0 };
    let exit = match parts_to_repair {
        _ if is_needed => Exit::AtRisk,
        Some(0) if uploads == 0 => Exit::Ok,
        _ => Exit::Degraded,
    };
    if out.is_json {
        let node = NodeDrain { node: &node, draining: true };
        write_json(
            out,
            &Drained { node, leads: 0, writes_tolerate, reads_tolerate, parts_to_repair, uploads },
        )?;
        return Ok(exit);
    }
    writeln!(out, "{node} is drained: it leads no partitions, and its /ready returns 503")?;
    match parts_to_repair {
        _ if is_needed => writeln!(out, "DO NOT STOP IT: {effect}")?,
        _ if uploads > 0 => {
            writeln!(out, "DO NOT STOP IT YET: {}; to wait longer, repeat the command", would_fail(uploads))?
        }
        Some(0) => writeln!(out, "it may be stopped: {effect}")?,
        parts => writeln!(
            out,
            "DO NOT STOP IT YET: {} lack chunks and are still being repaired; to wait for them, repeat the command",
            describe::parts(parts)
        )?,
    }
    writeln!(out, "its next start ends the drain; so does: bucketsctl node undrain {node}")?;
    Ok(exit)
}

fn would_fail(uploads: u64) -> String {
    let plural = if uploads == 1 { "" } else { "s" };
    format!("{uploads} upload{plural} would fail without it")
}

/// Waits until the node is drained and no repairs or uploads need it, and returns the last stop check. Once
/// `timeout` has passed, returns that check if only repairs or uploads remain, and fails otherwise.
fn wait(
    client: &AdminClient,
    node: &str,
    timeout: Option<Duration>,
    refuse_if_needed: impl Fn(&StopCheck) -> Result<(), CtlError>,
) -> Result<StopCheck, CtlError> {
    let start = Instant::now();
    // Without `--timeout`, the time spent waiting for uploads does not count against the other waits.
    let mut uploads_seen_after = Duration::ZERO;
    let mut reasons = Reasons::default();
    loop {
        let answer = client.stop_check(node);
        let drain = answer.as_ref().ok().map(|check| check.drain);
        let limit = timeout.unwrap_or_else(|| match drain {
            Some(DrainState::Uploading { wait_seconds, .. }) => {
                uploads_seen_after = start.elapsed();
                wait_seconds.map_or(TIMEOUT_DEFAULT, Duration::from_secs)
            }
            _ => uploads_seen_after + TIMEOUT_DEFAULT,
        });
        let is_late = start.elapsed() >= limit;
        // Checks again whether reads and writes can continue without this node, because another node may have
        // been drained at the same time. If this node has become necessary, its drain is undone, unless
        // `--force` is given.
        if let Ok(check) = &answer
            && check.drain != DrainState::NotDrained
        {
            refuse_if_needed(check)?;
        }
        let state = match drain {
            Some(DrainState::Drained) => return Ok(answer?),
            Some(DrainState::Repairing { .. } | DrainState::Uploading { .. }) if is_late => {
                return Ok(answer?);
            }
            Some(DrainState::Uploading { uploads, .. }) => format!("is drained, but {}", would_fail(uploads)),
            Some(DrainState::Repairing { parts }) => {
                format!("is drained, but {} lack chunks", describe::parts(parts))
            }
            Some(DrainState::CatchingUp) => "waits for disks of other nodes to catch up".to_owned(),
            Some(DrainState::Leading { leads: Some(leads) }) => format!("leads {leads} partitions"),
            Some(DrainState::Leading { leads: None }) | None => "does not report what it leads".to_owned(),
            Some(DrainState::NotDrained) => {
                return Err(CtlError::Other(format!(
                    "node {node} is no longer draining: it was restarted or undrained; drain it again"
                )));
            }
        };
        if is_late {
            let error = answer.err().map_or(String::new(), |error| format!(" ({error})"));
            return Err(CtlError::Other(format!(
                "after {} s node {node} still {state}{error}: clients would notice a short interruption if you stopped it now; draining \
                 continues: repeat the command to wait, or revert it with `bucketsctl node undrain {node}`",
                limit.as_secs()
            )));
        }
        let line = format!("{node} {state}");
        show_progress(&line);
        reasons.note(matches!(drain, Some(DrainState::Uploading { .. })).then_some(line.as_str()));
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub(super) fn undrain(args: UndrainArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let client = args.server.connect()?;
    let info = client.info()?;
    let found = find(&info, &args.name)?;
    let node = &found.name;
    client.undrain(node)?;
    out.show(&NodeDrain { node, draining: false }, |out| match found.condition {
        NodeCondition::Unreachable | NodeCondition::Awaited => {
            writeln!(
                out,
                "{node} does not respond: its data is rebuilt on other disks as after any other failure"
            )
        }
        _ => writeln!(out, "{node} is ready again, and leads partitions within seconds"),
    })
}
