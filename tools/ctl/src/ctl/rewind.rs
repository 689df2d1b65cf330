//! `bucketsctl batch restore --at`: plans a rewind with a dry run, asks for confirmation if necessary, and
//! starts the rewind.
//!
//! What must hold: the rewind skips keys that changed after the dry run began, so it does no more than the
//! user has seen.

use super::batch_progress::{follow, tell_problems};
use super::output::confirm;
use super::rewind_text::describe_changes;
use super::{CtlError, Output, past_time};
use buckets_admin_api::{BatchJob, BatchState, BatchTask, Rewind, RewindChanges, RewindRequest};
use buckets_client::AdminClient;
use buckets_tools_node::text::escape::tell;
use jiff::Timestamp;
use signal_hook::consts::SIGINT;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Debug, clap::Args)]
pub(super) struct RewindArgs {
    /// Return each object to its state at this time, by adding versions and delete markers. The time is an
    /// age such as 10m, or a date such as "2027-03-01 14:30" in local time
    #[arg(long, value_name = "TIME", value_parser = past_time::parse, allow_hyphen_values = true)]
    at: Option<Timestamp>,
    /// With --at: undo only what happened up to this time. A key that was written or deleted later stays as
    /// it is
    #[arg(long, value_name = "TIME", value_parser = past_time::parse, allow_hyphen_values = true, requires = "at")]
    until: Option<Timestamp>,
    /// With --at: keep the objects that have no version from TIME or earlier, instead of hiding them behind
    /// delete markers
    #[arg(long, requires = "at")]
    keep_added: bool,
    /// With --at: also restore versions whose ACL or tags allow more access than the ACL or tags of the
    /// newest version
    #[arg(long, requires = "at")]
    allow_wider_access: bool,
    /// With --at: do not ask before objects are hidden, or before a restore that would cause a lifecycle rule
    /// to remove old versions
    #[arg(long, requires = "at")]
    yes: bool,
}

impl RewindArgs {
    /// Whether the command goes back to a time.
    pub(super) fn is_rewind(&self) -> bool {
        self.at.is_some()
    }
}

/// Starts the rewind of `task`, after a dry run unless `task` is one. `is_interrupted` is set by Ctrl-C.
pub(super) fn start(
    client: &AdminClient,
    task: BatchTask,
    args: &RewindArgs,
    is_interrupted: &AtomicBool,
    out: &mut Output<'_>,
) -> Result<BatchJob, CtlError> {
    let at = args.at.unwrap_or_default();
    if args.until.is_some_and(|until| until <= at) {
        return Err(CtlError::Other("the time of --until must be later than the time of --at".to_owned()));
    }
    let until_unix_ms = args.until.map(|until| until.as_millisecond().unsigned_abs());
    let mut rewind = Rewind {
        at_unix_ms: at.as_millisecond().unsigned_abs(),
        hide_added: !args.keep_added,
        allow_expiry: true,
        allow_wider_access: args.allow_wider_access,
        planned_unix_ms: until_unix_ms,
    };
    // The report describes the job that the user has asked for, and not the dry run that precedes it. But if the
    // server will refuse the report's location, it should do so before the dry run.
    let is_refused =
        task.keys.is_none() && task.report.as_ref().is_some_and(|report| report.are_among(&task.objects));
    let report = if task.dry_run || is_refused { task.report.clone() } else { None };
    let dry_run = BatchTask { dry_run: true, report, ..task.clone() };
    let plan = client.start_rewind(&RewindRequest { start: dry_run, rewind })?;
    say(out, &format!("{} goes back to {}", task.objects, past_time::describe(at)))?;
    if let Some(until) = args.until {
        say(out, &format!("keys that were changed after {} stay as they are", past_time::describe(until)))?;
    }
    if task.dry_run {
        return Ok(plan);
    }
    let plan = follow(client, plan, is_interrupted)?;
    if plan.state != BatchState::Done || is_interrupted.load(Ordering::Relaxed) {
        let why = plan.why.as_deref().unwrap_or("the dry run was cancelled");
        return Err(CtlError::Other(format!("nothing was changed: {why}")));
    }
    for line in describe_changes(&plan) {
        say(out, &line)?;
    }
    let changes = plan.changes.unwrap_or_default();
    if let Some(consequence) = consequence(&changes, args.keep_added)
        && !args.yes
    {
        tell_problems(&plan);
        // While the question is open, Ctrl-C ends the command at once.
        let is_asking = Arc::new(AtomicBool::new(true));
        signal_hook::flag::register_conditional_default(SIGINT, is_asking.clone())?;
        confirm(&consequence, "Continue?")?;
        is_asking.store(false, Ordering::Relaxed);
    }
    rewind.allow_expiry = changes.expiring_now + changes.expiring_later > 0;
    // Without objects to hide in the plan, the user has not agreed to hide any.
    rewind.hide_added &= changes.added > 0;
    rewind.planned_unix_ms = Some(plan.started_unix_ms.min(until_unix_ms.unwrap_or(u64::MAX)));
    Ok(client.start_rewind(&RewindRequest { start: task, rewind })?)
}

/// Prints a line, to standard error if the standard output is JSON.
fn say(out: &mut Output<'_>, line: &str) -> Result<(), CtlError> {
    if out.is_json {
        tell(format_args!("{line}"));
    } else {
        out.show(&(), |out| writeln!(out, "{line}"))?;
    }
    Ok(())
}

/// Returns what the user has to confirm, or `None` if there is nothing.
fn consequence(changes: &RewindChanges, keeps_added: bool) -> Option<String> {
    let mut sentences = Vec::new();
    if changes.added > 0 && !keeps_added {
        sentences.push(
            "Objects without a version of that time will be hidden. They may be new, or their history may have \
             expired or been migrated; --keep-added leaves them.",
        );
    }
    if changes.expiring_now + changes.expiring_later > 0 {
        sentences.push("A lifecycle rule will remove old versions, which cannot be undone.");
    }
    (!sentences.is_empty()).then(|| sentences.join(" "))
}
