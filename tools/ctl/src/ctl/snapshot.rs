//! `bucketsctl snapshot`

use super::identity::date;
use super::progress::show_progress;
use super::removal_notice::say;
use super::seconds;
use super::selection::{self, Place, PrefixArg};
use super::table::Table;
use super::{Confirmation, Consent, CtlError, Output, ServerArgs, bucket_name};
use buckets_admin_api::{
    ChangedKey, KeyChange, KeySelection, PlannedChange, REMOVE_OLDER_PARAMETER, SNAPSHOTS_PATH,
    SnapshotChanges, SnapshotInfo, SnapshotKind, SnapshotRange, SnapshotRequest, SnapshotSchedule,
};
use buckets_client::{AdminClient, AdminClientError};
use buckets_tools_node::text::age::duration;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::Write;

#[derive(Debug, clap::Subcommand)]
pub(super) enum SnapshotCommand {
    /// Take a snapshot of the current objects of a bucket; nothing is copied
    ///
    /// Any S3 client can then list and read it as the bucket BUCKET--snapshot-NAME.
    #[command(visible_alias = "take")]
    Create {
        #[command(flatten)]
        bucket: BucketArgs,
        /// A name for it; without one, it is known by its version
        name: Option<String>,
    },
    /// List the snapshots of a bucket, and how much data each one holds
    List(BucketArgs),
    /// Remove a snapshot, and free the data that nothing else uses
    Remove(SnapshotArgs),
    /// Show or set when snapshots are taken, and how many scheduled snapshots are kept
    Schedule(ScheduleArgs),
    /// List the objects that were added (+), changed (~) or deleted (-) since a snapshot
    Diff(RangeArgs),
    /// When a bucket, a folder or a key was damaged after a snapshot: return it to its state in the snapshot
    ///
    /// Objects that were added since are deleted. To be able to undo it, take another snapshot first.
    Restore {
        #[command(flatten)]
        range: RangeArgs,
        /// Delete nothing: only restore the objects that were changed or deleted
        #[arg(long)]
        keep_added: bool,
        /// Change nothing, only name and count what would be done
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, clap::Args)]
pub(super) struct BucketArgs {
    /// The bucket
    #[arg(value_parser = bucket_name)]
    bucket: String,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct SnapshotArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// The name or the version of the snapshot
    snapshot: String,
}

#[derive(Debug, clap::Args)]
pub(super) struct RangeArgs {
    /// The objects: all in a bucket, or one key and the folder with that name
    #[arg(value_name = "BUCKET[/PATH]")]
    objects: Place,
    /// The name or the version of the snapshot
    snapshot: String,
    #[command(flatten)]
    prefix: PrefixArg,
    #[command(flatten)]
    server: ServerArgs,
}

impl RangeArgs {
    /// Returns the selected keys, and the request for their first page.
    fn first_page(&self) -> Result<(KeySelection, SnapshotRange), CtlError> {
        let keys = self.prefix.select(&self.objects)?;
        let range = SnapshotRange {
            snapshot: self.snapshot.clone(),
            prefix: keys.prefix().to_owned(),
            is_path: keys.is_path(),
            ..SnapshotRange::default()
        };
        Ok((keys, range))
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct ScheduleArgs {
    #[command(flatten)]
    bucket: BucketArgs,
    /// The time between two snapshots, such as 15m, 1h or 1d
    #[arg(long, value_name = "TIME", value_parser = seconds::with_unit, requires = "keep")]
    every: Option<u64>,
    /// How many scheduled snapshots are kept
    #[arg(long, value_name = "NUMBER", requires = "every")]
    keep: Option<u16>,
    /// Turn off the schedule; the snapshots that it has taken are kept
    #[arg(long, conflicts_with_all = ["every", "keep"])]
    off: bool,
    /// Remove the existing snapshots beyond --keep now. Without this flag, they are kept for as long as the
    /// previous schedule would have kept them
    #[arg(long, requires = "keep", conflicts_with = "off")]
    yes: bool,
}

pub(super) fn run(command: SnapshotCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        SnapshotCommand::Create { bucket: BucketArgs { bucket, server }, name } => {
            let take = SnapshotRequest::Take { name: name.unwrap_or_default() };
            let client = server.connect()?;
            let taken: SnapshotInfo = client.ask_snapshots(&bucket, &take)?;
            let has_name = |other: &&SnapshotInfo| other.name == taken.name;
            let is_unique =
                client.snapshots(&bucket).is_ok_and(|all| all.snapshots.iter().filter(has_name).count() == 1);
            out.show(&taken, |out| {
                writeln!(
                    out,
                    "{bucket}: snapshot taken; read it as the bucket {}",
                    s3_name(&taken, is_unique)
                )
            })
        }
        SnapshotCommand::List(BucketArgs { bucket, server }) => {
            let snapshots = server.connect()?.snapshots(&bucket)?.snapshots;
            out.show(&snapshots, |out| {
                if snapshots.is_empty() {
                    writeln!(
                        out,
                        "{bucket} has no snapshots; to take one: bucketsctl snapshot create {bucket}"
                    )
                } else {
                    table(&snapshots).write(out)
                }
            })
        }
        SnapshotCommand::Remove(SnapshotArgs { bucket: BucketArgs { bucket, server }, snapshot }) => {
            server
                .connect()?
                .change_snapshots(&bucket, &SnapshotRequest::Remove { snapshot: snapshot.clone() })?;
            out.show(&Confirmation::Removed(&snapshot), |out| {
                writeln!(out, "{bucket}: snapshot {snapshot} removed")
            })
        }
        SnapshotCommand::Schedule(args) => schedule(args, out),
        SnapshotCommand::Diff(range) => diff(range, out),
        SnapshotCommand::Restore { range, keep_added, dry_run, consent } => {
            restore(range, keep_added, dry_run, &consent, out)
        }
    }
}

fn schedule(args: ScheduleArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let ScheduleArgs { bucket: BucketArgs { bucket, server }, every, keep, off, yes } = args;
    let client = server.connect()?;
    let mut schedule = every.zip(keep).map(|(every_seconds, keep)| SnapshotSchedule { every_seconds, keep });
    match schedule {
        Some(new) if yes => schedule_and_remove_older(&client, &bucket, new)?,
        Some(new) => {
            client.change_snapshots(&bucket, &SnapshotRequest::Schedule(schedule))?;
            say_what_stays(&client, &bucket, new);
        }
        None if off => client.change_snapshots(&bucket, &SnapshotRequest::Schedule(None))?,
        None => schedule = client.snapshots(&bucket)?.schedule,
    }
    out.show(&schedule, |out| match schedule {
        Some(SnapshotSchedule { every_seconds, keep }) => {
            writeln!(out, "{bucket}: a snapshot every {}, of which {keep} are kept", duration(every_seconds))
        }
        None => writeln!(out, "{bucket}: no snapshots are scheduled"),
    })
}

/// Returns the scheduled snapshots of a bucket, oldest first.
fn scheduled_snapshots(client: &AdminClient, bucket: &str) -> Result<Vec<SnapshotInfo>, AdminClientError> {
    let mut snapshots = client.snapshots(bucket)?.snapshots;
    snapshots.retain(|snapshot| snapshot.kind == SnapshotKind::Scheduled);
    Ok(snapshots)
}

fn schedule_and_remove_older(
    client: &AdminClient,
    bucket: &str,
    schedule: SnapshotSchedule,
) -> Result<(), AdminClientError> {
    let mut older = scheduled_snapshots(client, bucket)?;
    // Announce no removals if `keep` is 0, because the server will reject such a schedule.
    older.truncate(if schedule.keep == 0 { 0 } else { older.len().saturating_sub(schedule.keep.into()) });
    for snapshot in older.iter().filter(|snapshot| snapshot.forks.is_empty()) {
        say(&format!(
            "{bucket}: this change removes snapshot {} of {}",
            snapshot.version,
            date(snapshot.created_unix_ms)
        ));
    }
    let request = serde_json::json!(SnapshotRequest::Schedule(Some(schedule))).to_string();
    let query = [("bucket", bucket), (REMOVE_OLDER_PARAMETER, "true")];
    client.send("POST", SNAPSHOTS_PATH, &query, request.as_bytes()).map(drop)
}

/// After a schedule change, prints how many snapshots are still retained under a previous schedule.
pub(super) fn say_what_stays(client: &AdminClient, bucket: &str, schedule: SnapshotSchedule) {
    // The schedule has already been set, so a failure of this request must not fail the command.
    let Ok(snapshots) = scheduled_snapshots(client, bucket) else { return };
    let promised = snapshots.iter().filter(|snapshot| !snapshot.name.is_empty()).count();
    if promised > 0 {
        say(&format!(
            "{bucket}: existing snapshots stay as long as their schedule had promised ({promised} of them; `bucketsctl snapshot list \
             {bucket}` shows how long). To keep only the newest {keep} now: bucketsctl snapshot schedule {bucket} --every {minutes}m \
             --keep {keep} --yes",
            keep = schedule.keep,
            minutes = schedule.every_seconds.div_ceil(60),
        ));
    }
}

/// Returns the bucket name under which S3 clients can read a snapshot. The result contains the snapshot's
/// name if that name is unique and safe to use in a bucket name, where clients accept only a few characters.
/// Otherwise the result contains the snapshot's version.
fn s3_name(snapshot: &SnapshotInfo, is_unique: bool) -> String {
    let named = format!("{}--snapshot-{}", snapshot.bucket, snapshot.name);
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_split_right = named.rfind("--snapshot-") == Some(snapshot.bucket.len());
    if is_unique && is_split_right && snapshot.name.bytes().all(is_plain) && !named.ends_with('-') {
        named
    } else {
        format!("{}--snapshot-{}", snapshot.bucket, snapshot.version)
    }
}

/// Builds the table of snapshots. Also used by `bucketsctl info`.
pub(super) fn table(snapshots: &[SnapshotInfo]) -> Table {
    let mut table =
        Table::new(&["BUCKET", "SNAPSHOT", "NAME", "TAKEN", "BY", ">HOLDS OBJECTS", ">SIZE", "FORKS"]);
    for snapshot in snapshots {
        let by = match snapshot.kind {
            SnapshotKind::Manual => "command",
            SnapshotKind::Scheduled => "schedule",
            SnapshotKind::OfFork => "fork",
            SnapshotKind::Unknown => "unknown",
        };
        table.row(vec![
            snapshot.bucket.clone(),
            snapshot.version.clone(),
            snapshot.name.clone(),
            date(snapshot.created_unix_ms),
            by.to_owned(),
            snapshot.held_objects.to_string(),
            ByteSize(snapshot.held_bytes).to_string(),
            snapshot.forks.join(", "),
        ]);
    }
    table
}

/// Sends `request` for one page of keys after another, and passes each response to `take`.
fn for_each_page(
    client: &AdminClient,
    (bucket, mut range): (&str, SnapshotRange),
    request: fn(SnapshotRange) -> SnapshotRequest,
    mut take: impl FnMut(SnapshotChanges) -> Result<(), CtlError>,
) -> Result<(), CtlError> {
    loop {
        let page: SnapshotChanges = client.ask_snapshots(bucket, &request(range.clone()))?;
        range.after.clone_from(&page.next);
        take(page)?;
        if range.after.is_none() {
            return Ok(());
        }
    }
}

fn diff(args: RangeArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (_, range) = args.first_page()?;
    for_each_page(
        &args.server.connect()?,
        (&args.objects.bucket, range),
        SnapshotRequest::Compare,
        |page| {
            for changed in page.changes {
                let sign = match changed.change {
                    KeyChange::Added => '+',
                    KeyChange::Changed => '~',
                    KeyChange::Deleted => '-',
                };
                if out.is_json {
                    super::watch::line(out, &changed)?
                } else {
                    writeln!(out, "{sign} {}", changed.key)?
                }
            }
            Ok(())
        },
    )?;
    Ok(Exit::Ok)
}

#[derive(Default, Serialize)]
struct Restored {
    restored: u64,
    deleted: u64,
    /// The number of objects that were already as in the snapshot.
    unchanged: u64,
    /// The number of added objects that `--keep-added` has left.
    kept: u64,
    /// The first `FAILURES_SHOWN_MAX` keys that could not be restored.
    failures: Vec<ChangedKey>,
    failed: u64,
}

const FAILURES_SHOWN_MAX: usize = 100;

impl Restored {
    fn add(&mut self, page: SnapshotChanges) {
        self.unchanged += page.unchanged;
        self.kept += page.kept.len() as u64;
        for changed in page.changes {
            match (&changed.error, changed.change) {
                (Some(_), _) => {
                    self.failed += 1;
                    self.failures.extend((self.failures.len() < FAILURES_SHOWN_MAX).then_some(changed));
                }
                (None, KeyChange::Added) => self.deleted += 1,
                (None, _) => self.restored += 1,
            }
        }
    }
}

/// Names the keys of one page of a dry run.
fn write_plan(out: &mut dyn Write, bucket: &str, page: &SnapshotChanges) -> std::io::Result<()> {
    let changes = page.changes.iter().filter(|changed| changed.error.is_none()).map(|changed| {
        let change = match changed.change {
            KeyChange::Added => PlannedChange::Delete,
            KeyChange::Changed => PlannedChange::Replace,
            KeyChange::Deleted => PlannedChange::Restore,
        };
        (change, &changed.key)
    });
    let mut planned = changes.chain(page.kept.iter().map(|key| (PlannedChange::Keep, key)));
    planned.try_for_each(|(change, key)| selection::write_planned(out, change, &format!("{bucket}/{key}")))
}

/// Counts in a dry run what a restore of `range` would change. Also returns, for each page, the request that
/// changes nothing but what was counted.
fn preview(
    client: &AdminClient,
    bucket: &str,
    range: &SnapshotRange,
) -> Result<(Restored, Vec<SnapshotRange>), CtlError> {
    let mut sum = Restored::default();
    let mut ranges = Vec::new();
    let mut after = None;
    let dry_run = SnapshotRange { dry_run: true, ..range.clone() };
    let ended = for_each_page(client, (bucket, dry_run), SnapshotRequest::Restore, |mut page| {
        let too_old = "the node is too old to restore only what was counted; upgrade it, or add --yes";
        let plan = page.plan.take().ok_or_else(|| CtlError::Other(too_old.to_owned()))?;
        let after = std::mem::replace(&mut after, page.next.clone());
        ranges.push(SnapshotRange { after, plan: Some(plan), ..range.clone() });
        sum.add(page);
        show_progress(&format!("{} changes counted", sum.restored + sum.deleted));
        Ok(())
    });
    show_progress("");
    ended.map(|()| (sum, ranges))
}

fn restore(
    args: RangeArgs,
    keep_added: bool,
    dry_run: bool,
    consent: &Consent,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let (keys, range) = args.first_page()?;
    let RangeArgs { objects: Place { bucket, .. }, snapshot, server, .. } = args;
    let selected = selection::describe(&bucket, &keys);
    let client = server.connect()?;
    let range = SnapshotRange { keep_added, dry_run, ..range };
    let ranges = if dry_run || consent.is_given() {
        vec![range]
    } else {
        let (Restored { restored, deleted, .. }, ranges) = preview(&client, &bucket, &range)?;
        consent.ask(&format!(
            "In {selected}, {restored} objects return to their state in snapshot {snapshot}, and {deleted} that were \
             added since are deleted."
        ))?;
        ranges
    };
    let would = if dry_run { "would be " } else { "" };
    let mut sum = Restored::default();
    let mut take = |page: SnapshotChanges| -> Result<(), CtlError> {
        if dry_run && !out.is_json {
            write_plan(out, &bucket, &page)?;
        }
        let at = page.next.clone().unwrap_or_default();
        sum.add(page);
        show_progress(&format!(
            "{} {would}restored, {} {would}deleted; at {}",
            sum.restored,
            sum.deleted,
            at.escape_debug()
        ));
        Ok(())
    };
    let ended = ranges
        .into_iter()
        .try_for_each(|range| for_each_page(&client, (&bucket, range), SnapshotRequest::Restore, &mut take));
    show_progress("");
    ended.map_err(|error| match sum.restored + sum.deleted {
        done if done > 0 && !dry_run => CtlError::Other(format!(
            "{error}; {done} keys were restored before the error; run the same command again to restore the rest"
        )),
        _ => error,
    })?;
    let Restored { restored, deleted, unchanged, kept, failed, .. } = sum;
    if restored + deleted + unchanged + kept + failed == 0
        && let Some(advice) = selection::advice_for_more(&keys)
    {
        return Err(CtlError::Other(format!("neither the snapshot nor the bucket has {selected}; {advice}")));
    }
    out.show(&sum, |out| {
        for ChangedKey { key, error, .. } in &sum.failures {
            writeln!(out, "{}: {}", key.escape_debug(), error.as_deref().unwrap_or_default())?;
        }
        let kept = if keep_added { format!(", {kept} added since and kept") } else { String::new() };
        writeln!(
            out,
            "{bucket}: {restored} objects {would}restored, {deleted} {would}deleted, {unchanged} already as in the snapshot{kept}"
        )
    })?;
    match failed {
        0 => Ok(Exit::Ok),
        _ if dry_run => Err(CtlError::Other(format!("{failed} keys cannot be restored"))),
        _ => Err(CtlError::Other(format!(
            "{failed} keys could not be restored; the same command tries them again"
        ))),
    }
}
