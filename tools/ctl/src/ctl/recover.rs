//! `bucketsctl recover`: declares disks permanently lost, and abandons the partitions that were lost with
//! these disks.
//!
//! Invariants:
//! - The report of lost objects is flushed to disk before a partition is abandoned, because abandoning a
//!   partition removes the replicas that record its keys.
//! - The command can be repeated after an interruption at any step.

use super::change::{self, ChangeArgs};
use super::disk::named;
use super::progress::show_progress;
use super::{CtlError, Output, ServerArgs};
use buckets_admin_api::{LostObjects, ServerInfo, TopologyChange, TopologyMoves};
use buckets_client::{AdminClient, AdminClientError};
use buckets_engine::object::topology::SALVAGE_THEN_RESTORE;
use buckets_ring::id::GroupId;
use buckets_ring::{MemberState, TopologyJson};
use buckets_tools_node::text::age::unix_ms;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Timeout for the server's response. It is long because the server waits for lost partitions before it
/// concludes that they are unavailable.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for abandoned partitions to accept requests again. They usually do so after a few
/// seconds.
const OPENING_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const NEXT: &str =
    "replace them (bucketsctl disk replace, on their nodes), or remove them (bucketsctl disk remove)";
const ROOT_IS_LOST: &str = "the buckets, users and keys are restored from a copy, which may lack the last changes before the loss: \
                            check that revoked keys and permissions are still revoked";

#[derive(Debug, clap::Args)]
pub(super) struct RecoverArgs {
    /// The numbers, UUIDs or endpoints of the lost disks, as `bucketsctl disk list --json` shows them
    #[arg(value_name = "DISK", required = true)]
    disks: Vec<String>,
    /// Continue even if objects are lost with these disks, and abandon those objects permanently
    #[arg(long)]
    accept_loss: bool,
    /// The file to which the buckets and keys of lost objects are appended, as lines of JSON [default: lost-objects-TIME.jsonl]
    #[arg(long, value_name = "FILE", requires = "accept_loss")]
    report: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// A summary of the partitions and objects that were abandoned.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct GivenUp {
    partitions: usize,
    /// Number of abandoned partitions that have no replica left, so that their keys are unknown.
    unknown_partitions: usize,
    /// Number of lost objects, each of which was added to the report as one line.
    objects: u64,
    /// How many of the reported `objects` are in surviving partitions and have lost only their bodies. `None`
    /// if the search for such objects did not complete.
    lost_bodies: Option<u64>,
    report: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Recovered<'a> {
    #[serde(flatten)]
    moves: &'a TopologyMoves,
    given_up: &'a GivenUp,
    /// Whether buckets and users were restored from a copy.
    is_root_restored: bool,
}

pub(super) fn run(args: RecoverArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let RecoverArgs { disks, accept_loss, report, server, change } = args;
    let client = server.connect()?.with_answer_timeout(ANSWER_TIMEOUT);
    let info = client.info()?;
    let disks = numbers(&client, &info, &disks, accept_loss)?;
    if disks.is_empty() {
        wait_until_open(&client, info.generation)?;
        let moves = TopologyMoves { generation: info.generation, ..TopologyMoves::default() };
        return out.show(&moves, |out| writeln!(out, "nothing to do: these disks have left the deployment"));
    }
    let path = report.unwrap_or_else(|| format!("lost-objects-{}.jsonl", unix_ms() / 1000).into());
    let consequence = if accept_loss { consequence(&info) } else { None };
    if consequence.is_some() {
        check_writable(&path).map_err(|error| report_not_written(&path, &error))?;
    }
    let is_root_lost = accept_loss && info.partitions.is_root_unavailable;
    let root_era = || client.topology().ok().map(|topology| topology.groups.refounded.era);
    let request = TopologyChange::LoseDisks { disks, accept_loss };
    let era_before = root_era();
    let moves = client.change_topology(&request, change.dry_run)?;
    // After an interrupted attempt, the server's `info` response already lists the voters of the new root
    // group, so `is_root_lost` is false. Therefore also check whether the root group's era (its incarnation
    // number) has increased.
    let is_root_restored = is_root_lost || era_before.is_some() && root_era() > era_before;
    if !out.is_json {
        if let Some(consequence) = consequence {
            writeln!(out, "{consequence}")?;
            if change.dry_run {
                writeln!(
                    out,
                    "to keep what the remaining disks have of these objects instead, {SALVAGE_THEN_RESTORE}"
                )?;
            }
        }
        if is_root_restored {
            writeln!(out, "{ROOT_IS_LOST}")?;
        }
        out.flush()?;
    }
    let lost = if accept_loss && !change.dry_run { client.lost_partitions()? } else { Vec::new() };
    if lost.is_empty() {
        return change.follow(out, &client, &request, &moves, NEXT);
    }
    let mut given_up = write_report(&path, &lost, |group, after| client.lost_objects(group, after))?;
    if !out.is_json {
        write_findings(out, &given_up)?;
        out.flush()?;
    }
    let generation = client.give_up_partitions(lost)?.generation;
    wait_until_open(&client, generation)?;
    let named = report_lost_bodies(&client, &path);
    given_up.lost_bodies = named.as_ref().ok().copied();
    given_up.objects += given_up.lost_bodies.unwrap_or(0);
    if change.wait {
        change::wait(&client, generation, false)?;
    }
    let moves = TopologyMoves { generation, ..client.moves().unwrap_or(moves) };
    out.show(&Recovered { moves: &moves, given_up: &given_up, is_root_restored }, |out| {
        writeln!(out, "done: {} partitions were given up; all keys can be written and listed again", given_up.partitions)?;
        match &named {
            Ok(0) => {}
            Ok(objects) => writeln!(out, "next: delete or restore the last {objects} objects in the report: they are still listed, but their data was on these disks")?,
            Err(why) => writeln!(out, "next: run `bucketsctl verify`, which names objects of other partitions that had their data on these disks; the search for them failed: {why}")?,
        }
        for bucket in client.buckets().unwrap_or_default() {
            if bucket.fork_of.is_some() {
                writeln!(out, "next: check the fork {}: it lacks what its source has lost, and shows the source's objects where it has lost its own", bucket.name)?;
            }
            if bucket.snapshots > 0 {
                writeln!(out, "next: the snapshots of {} do not contain the lost objects, so restore these snapshots only with --keep-added", bucket.name)?;
            }
        }
        writeln!(out, "next: if `bucketsctl disk list` still shows the disks, {NEXT}")
    })
}

/// Appends to the report the objects in surviving partitions whose bodies were lost, and returns their
/// number. The search reads all records and can take long, so it runs only after the lost partitions accept
/// requests again.
fn report_lost_bodies(client: &AdminClient, path: &Path) -> Result<u64, String> {
    let topology = client.topology().map_err(|error| error.to_string())?;
    let groups: Vec<GroupId> =
        (0..topology.partitions.len() as u16).map(|number| topology.group_of(number)).collect();
    let page = |group, after: Option<&str>| client.objects_with_lost_bodies(group, after).map(Some);
    let not_written = |error: io::Error| CtlError::Other(format!("{}: {error}", path.display()));
    append_keys(path, &groups, page, not_written)
        .map(|named| named.objects)
        .map_err(|error| error.to_string())
}

/// Resolves disk names to disk numbers. With `skips_removed`, disks that have left the deployment are
/// skipped, because an earlier run of `bucketsctl recover` may have removed their set.
fn numbers(
    client: &AdminClient,
    info: &ServerInfo,
    names: &[String],
    skips_removed: bool,
) -> Result<Vec<u16>, CtlError> {
    let mut numbers = Vec::new();
    for name in names {
        match named(info, name) {
            Ok(number) => numbers.push(number),
            Err(_)
                if skips_removed && client.topology().is_ok_and(|topology| is_removed(&topology, name)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(numbers)
}

fn is_removed(topology: &TopologyJson, name: &str) -> bool {
    let disks = topology.sets.iter().flat_map(|set| &set.disks);
    disks.filter(|disk| disk.state == MemberState::Removed).any(|disk| {
        let endpoint = disk.endpoint.to_string();
        let without_scheme = endpoint.split_once("://").map_or(endpoint.as_str(), |(_, rest)| rest);
        [disk.number.to_string().as_str(), disk.uuid.to_string().as_str(), endpoint.as_str(), without_scheme]
            .contains(&name)
    })
}

/// Describes what `--accept-loss` will do to the partitions that are currently unavailable. Returns `None` if
/// there are none.
fn consequence(info: &ServerInfo) -> Option<String> {
    let affected = (info.partitions.unavailable > 0).then(|| info.partitions.unavailable_text())?;
    Some(format!(
        "{affected}, are unavailable: their objects are given up for good, even if the disks come back"
    ))
}

/// Appends the keys of lost partitions to a file, and flushes it. `page` fetches the next page of a
/// partition's keys after the given position.
fn write_report(
    path: &Path,
    lost: &[GroupId],
    page: impl Fn(GroupId, Option<&str>) -> Result<Option<LostObjects>, AdminClientError>,
) -> Result<GivenUp, CtlError> {
    append_keys(path, lost, page, |error| report_not_written(path, &error))
}

fn report_not_written(path: &Path, error: &io::Error) -> CtlError {
    let path = path.display();
    CtlError::Other(format!(
        "{path}: {error}; no object was given up: repeat the command with another --report FILE"
    ))
}

/// Fails unless lines can be appended to the report. Leaves no new file behind.
fn check_writable(path: &Path) -> io::Result<()> {
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Ok(_) => std::fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            OpenOptions::new().append(true).create(true).mode(0o600).open(path).map(drop)
        }
        Err(error) => Err(error),
    }
}

/// Fetches all pages of keys for the partitions in `lost`, appends them to a file, and flushes the file.
fn append_keys(
    path: &Path,
    lost: &[GroupId],
    page: impl Fn(GroupId, Option<&str>) -> Result<Option<LostObjects>, AdminClientError>,
    not_written: impl Fn(io::Error) -> CtlError + Copy,
) -> Result<GivenUp, CtlError> {
    let mut file =
        OpenOptions::new().append(true).create(true).mode(0o600).open(path).map_err(not_written)?;
    let mut given_up =
        GivenUp { partitions: lost.len(), report: path.display().to_string(), ..GivenUp::default() };
    for (done, group) in lost.iter().enumerate() {
        let mut after: Option<String> = None;
        loop {
            show_progress(&format!(
                "{} lost objects in {done} of {} partitions",
                given_up.objects,
                lost.len()
            ));
            let Some(LostObjects { objects, next }) = page(*group, after.as_deref())? else {
                given_up.unknown_partitions += 1;
                break;
            };
            let lines: String =
                objects.iter().map(|object| format!("{}\n", serde_json::json!(object))).collect();
            file.write_all(lines.as_bytes()).map_err(not_written)?;
            given_up.objects += objects.len() as u64;
            after = next;
            if after.is_none() {
                break;
            }
        }
    }
    show_progress("");
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    file.sync_all().and_then(|()| File::open(directory)?.sync_all()).map_err(not_written)?;
    Ok(given_up)
}

fn write_findings(out: &mut dyn Write, given_up: &GivenUp) -> io::Result<()> {
    let GivenUp { partitions, unknown_partitions, objects, report, .. } = given_up;
    writeln!(
        out,
        "{report} names {objects} lost objects; the newest lost objects may be missing from the report"
    )?;
    if *unknown_partitions > 0 {
        writeln!(
            out,
            "nothing is known of the objects in {unknown_partitions} of the {partitions} lost partitions: no replica is left"
        )?;
    }
    Ok(())
}

/// Waits until the partitions that were abandoned in topology `generation` accept requests again.
fn wait_until_open(client: &AdminClient, generation: u64) -> Result<(), CtlError> {
    let began = Instant::now();
    let is_open = |info: ServerInfo| info.generation >= generation && info.partitions.opening == 0;
    while !client.info().is_ok_and(is_open) {
        if began.elapsed() > OPENING_TIMEOUT {
            return Err(CtlError::Other(
                "the lost partitions were given up, but accept no requests yet; the nodes keep trying, and `bucketsctl info` shows what is missing".to_owned(),
            ));
        }
        show_progress("waiting until the partitions accept requests");
        std::thread::sleep(POLL_INTERVAL);
    }
    show_progress("");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::{DiskCondition, LostObject, PartitionsInfo};
    use buckets_tools_node::fixture::{info, written};

    /// The first partition has two pages, and no replica is left of the others.
    fn report(path: &Path) -> Result<GivenUp, CtlError> {
        write_report(path, &[0, 1].map(GroupId::partition), |group, after| {
            let (key, next) = if after.is_none() { ("a\n", Some("more".to_owned())) } else { ("b", None) };
            let objects = vec![LostObject { bucket: "photos".to_owned(), key: key.to_owned() }];
            Ok((group == GroupId::partition(0)).then_some(LostObjects { objects, next }))
        })
    }

    #[test]
    fn the_report_has_all_pages_and_keeps_what_an_earlier_attempt_wrote() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lost.jsonl");
        let given_up = report(&path).unwrap();
        assert_eq!((given_up.partitions, given_up.unknown_partitions, given_up.objects), (2, 1, 2));
        assert!(written(|out| write_findings(out, &given_up)).contains(" in 1 of the 2 lost partitions"));
        report(&path).unwrap();
        let lines = "{\"bucket\":\"photos\",\"key\":\"a\\n\"}\n{\"bucket\":\"photos\",\"key\":\"b\"}\n";
        assert_eq!(std::fs::read_to_string(&path).unwrap(), lines.repeat(2));
        let error = report(&directory.path().join("missing/lost.jsonl")).unwrap_err().to_string();
        assert!(error.contains("no object was given up"), "{error}");
    }

    #[test]
    fn the_consequence_names_the_unavailable_partitions() {
        let mut info = info([DiskCondition::Ok; 4]);
        assert_eq!(consequence(&info), None);
        info.partitions =
            PartitionsInfo { count: 8, unavailable: 2, unavailable_share: 0.25, ..PartitionsInfo::default() };
        let text = consequence(&info).unwrap();
        assert!(
            text.starts_with("2 of 8 partitions, with 25 % of all keys, ") && text.contains("for good"),
            "{text}"
        );
    }
}
