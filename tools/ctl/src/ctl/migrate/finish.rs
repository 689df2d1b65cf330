//! `bucketsctl migrate --finish` for live migrations: waits until no work is left,
//! [compares both sides](super::last_writes), and then ends the migrations.
//!
//! What must hold:
//! - Without `--ignore-problems`, a bucket is cut from its source only after a comparison that has found
//!   nothing to copy and no difference.
//! - Keys are abandoned only with `--ignore-problems`, and never while the job may still import them.
//! - The command does not wait indefinitely for work that makes no progress, and it reports everything that
//!   it leaves behind.

use super::{Migration, TaskArgs};
use crate::ctl::CtlError;
use crate::ctl::job::progress_of;
use crate::ctl::progress::show_progress;
use buckets_admin_api::{
    BatchJob, BatchState, FalseETags, FormerServer, LeftToMigrate, LiveMigration, MIGRATION_LACKS_SPACE,
    MigrationRequest,
};
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::text::size::ByteSize;
use std::thread;
use std::time::{Duration, Instant};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for a change in the number of bytes that a live migration has left to fetch. The wait is
/// long because that number only changes after a whole part has arrived.
const BODIES_PATIENCE: Duration = Duration::from_secs(120);
/// If no body has arrived for this long, both sides are compared early. A body never arrives if its object was
/// replaced at the source, and the comparison imports the new object instead.
const REPLACED_BODIES_PATIENCE: Duration = Duration::from_secs(5);
/// The maximum number of comparisons of one bucket that find something to copy.
const ROUNDS_MAX: u32 = 3;
/// How long to wait for the number of unmirrored changes to reach a new minimum.
const MIRROR_PATIENCE: Duration = Duration::from_secs(30);

const USERS_DIFFER: &str =
    "its migration goes on, because the users differ; solve that, or add --ignore-problems";
const BUCKETS_DIFFER: &str = "its migration goes on, because it differs from the source; solve that, or add --ignore-problems; \
                              to copy its settings again, run the command with --live instead of --finish";
const NODES_CHECK_ETAGS: &str =
    "the nodes take --accept-etag-mismatch only from a run with --live instead of --finish; run that first";

/// Tracks the number of changes that still have to be mirrored to the source. Tracking starts once the wait
/// for keys and bodies is over.
struct Backlog {
    last: u64,
    fewest: u64,
    fewest_since: Instant,
    has_grown: bool,
    has_shrunk: bool,
}

impl Migration<'_> {
    /// Finishes the live migrations from this source, and returns the names of the finished buckets. `is_all`
    /// is true if the command has no other buckets to copy.
    pub(super) fn finish_all(&self, args: &TaskArgs, is_all: bool) -> Result<Vec<String>, CtlError> {
        let all = self.live_buckets(args)?;
        // Until now, the run has only dealt with the users.
        let lacks_users = self.summary().problems > 0;
        let mut finished = Vec::new();
        for name in
            args.bucket.iter().filter(|name| args.live && all.iter().all(|live| live.bucket != **name))
        {
            self.report(name, "it is not in a live migration");
        }
        // Whether any migration uses the source given on the command line. If none does, the user may have
        // named a wrong address, so a bucket with another source may be reported as a problem instead of being
        // skipped.
        let is_source_known = all
            .iter()
            .any(|live| live.from.as_ref().is_some_and(|from| self.is_source(args, &live.bucket, from)));
        let problems = self.summary().problems;
        if args.users && is_source_known && !self.is_dry_run {
            self.compare_users().unwrap_or_else(|error| self.report("--users", error));
        }
        let differ_in_users = (lacks_users || self.summary().problems > problems) && !args.ignore_problems;
        for LiveMigration { bucket, from, .. } in all {
            let ended = match from {
                None => continue,
                Some(from) if self.is_source(args, &bucket, &from) => {
                    if differ_in_users {
                        Err(USERS_DIFFER.to_owned())
                    } else if args.accept_etag_mismatch && from.source.false_etags != Some(FalseETags::All) {
                        Err(NODES_CHECK_ETAGS.to_owned())
                    } else {
                        self.finish(args, &bucket)
                    }
                }
                Some(from) if args.bucket.is_empty() && (is_source_known || !is_all) => {
                    tell(format_args!(
                        "bucketsctl: {bucket}: left out, because it is being migrated from {}",
                        from.location
                    ));
                    continue;
                }
                Some(from) => Err(format!("it is being migrated from {}", from.location)),
            };
            show_progress("");
            match ended {
                Ok(()) => finished.push(bucket),
                Err(_) if self.is_stopped() => break,
                Err(why) => self.report(&bucket, why),
            }
        }
        Ok(finished)
    }

    /// Waits until nothing is left to do for a bucket, and ends its migration.
    fn finish(&self, args: &TaskArgs, bucket: &str) -> Result<(), String> {
        if self.is_dry_run {
            return Ok(());
        }
        let problems = self.summary().problems;
        let of_other_buckets = self.comparison.result().unwrap_or_default();
        // Returns whether the comparison has changed the bucket. Fails if the bucket differs from its source.
        let compare = |from: &FormerServer, job: Option<&BatchJob>| {
            self.comparison.rewind(of_other_buckets);
            let has_copied = self.copy_last_writes(bucket, from, job);
            let differs = self.summary().problems > problems && !args.ignore_problems;
            if differs { Err(BUCKETS_DIFFER.to_owned()) } else { Ok(has_copied) }
        };
        let mut rounds = 0;
        let mut is_compared = false;
        let mut may_compare_early = true;
        let mut backlog = None;
        let mut backlog_of_uploads = None;
        let mut bytes_left = None;
        let mut bytes_left_since = Instant::now();
        while !self.is_stopped() {
            let all = self.retry(|| self.destination.migrations()).map_err(|error| error.to_string())?;
            // If the bucket has no running migration, another client has already finished it.
            let Some(LiveMigration { from: Some(from), job, .. }) =
                all.into_iter().find(|live| live.bucket == bucket)
            else {
                return Ok(());
            };
            let job = job.as_ref();
            show_progress(&format!("{bucket}: {}", progress(&from, job)));
            if let Some(left) = from.left {
                if bytes_left.replace(left.bytes) != Some(left.bytes) {
                    bytes_left_since = Instant::now();
                }
                let has_waited = bytes_left_since.elapsed() > BODIES_PATIENCE;
                let lacks_space = job.is_some_and(|job| {
                    job.state == BatchState::Running && job.why.as_deref() == Some(MIGRATION_LACKS_SPACE)
                });
                if has_waited && lacks_space && !(args.ignore_problems && from.has_all_keys) {
                    return Err(format!(
                        "it is paused: {MIGRATION_LACKS_SPACE}; then run this command again"
                    ));
                }
                let is_stalled = left.bodies > 0 && has_waited;
                let is_fetched = self.is_fetched(args, bucket, (&from, job), left, is_stalled)?;
                // The keys that a cancelled job has not reached are given up, and a comparison would import them.
                let is_given_up = !from.has_all_keys && job.is_none_or(|job| job.state != BatchState::Failed);
                if !is_fetched {
                    let is_waiting = bytes_left_since.elapsed() > REPLACED_BODIES_PATIENCE;
                    if may_compare_early
                        && is_waiting
                        && from.has_all_keys
                        && from.failure.is_none()
                        && !lacks_space
                    {
                        may_compare_early = false;
                        compare(&from, job)?;
                    }
                } else if !is_compared && !is_given_up {
                    // The source lists the mirror's uploads like those of clients, so the mirror gets its time first.
                    if left.changes > 0 && self.has_open_uploads(args, bucket) {
                        let backlog = backlog_of_uploads.get_or_insert_with(|| Backlog::new(left.changes));
                        if !backlog.is_over(left.changes) {
                            thread::sleep(LOOK_INTERVAL);
                            continue;
                        }
                    }
                    backlog_of_uploads = None;
                    // An upload that the source completes after the comparison would never arrive here.
                    self.check_open_uploads(args, bucket).map_err(|why| match left.changes {
                        0 => why,
                        changes => format!(
                            "{why}; the uploads may be those of the mirror, which has {changes} changes left"
                        ),
                    })?;
                    is_compared = !compare(&from, job)?;
                    rounds += u32::from(!is_compared);
                    if rounds >= ROUNDS_MAX {
                        let why = "something still writes to it at the source; stop that, and run the command again";
                        if !args.ignore_problems {
                            return Err(why.to_owned());
                        }
                        self.report(bucket, why);
                        is_compared = true;
                    }
                    continue;
                } else {
                    let backlog = backlog.get_or_insert_with(|| Backlog::new(left.changes));
                    if backlog.is_over(left.changes) {
                        return self.end(
                            args,
                            bucket,
                            (&from, job),
                            left,
                            backlog.is_moving() && from.failure.is_none(),
                        );
                    }
                }
            }
            thread::sleep(LOOK_INTERVAL);
        }
        Err("interrupted".to_owned())
    }

    /// Returns whether the wait for keys and bodies is over. Fails if the operator has to decide how to
    /// proceed.
    fn is_fetched(
        &self,
        args: &TaskArgs,
        bucket: &str,
        (from, job): (&FormerServer, Option<&BatchJob>),
        left: LeftToMigrate,
        is_stalled: bool,
    ) -> Result<bool, String> {
        let id = job.map_or("", |job| job.id.as_str());
        let state = job.map(|job| job.state);
        let stalled = || {
            let seconds = BODIES_PATIENCE.as_secs();
            let bodies = left.bodies;
            format!(
                "none of {bodies} bodies has arrived for {seconds} seconds: {}; run the command again to wait longer",
                cause(from)
            )
        };
        match state {
            Some(BatchState::Paused) => {
                Err(format!("its job is paused; to continue: bucketsctl job resume {id}"))
            }
            Some(BatchState::Running) if is_stalled && !from.has_all_keys => {
                Err(format!("{}, or with --ignore-problems after `bucketsctl job cancel {id}`", stalled()))
            }
            Some(BatchState::Running) if !is_stalled => Ok(false),
            None | Some(BatchState::Cancelled) if args.ignore_problems => Ok(true),
            None | Some(BatchState::Cancelled | BatchState::Failed | BatchState::Unknown)
                if !from.has_all_keys && !args.ignore_problems =>
            {
                Err(self.lacking_keys(bucket, job)
                    + "; run the command with --live instead of --finish to try again, or add --ignore-problems")
            }
            _ if is_stalled && !args.ignore_problems => Err(stalled() + ", or add --ignore-problems"),
            _ => Ok(left.bodies == 0 || is_stalled),
        }
    }

    /// Ends a bucket's live migration, and reports anything left behind. `is_written` means that mirroring
    /// works but applications keep writing, so the source will lag behind in any case.
    fn end(
        &self,
        args: &TaskArgs,
        bucket: &str,
        (from, job): (&FormerServer, Option<&BatchJob>),
        left: LeftToMigrate,
        is_written: bool,
    ) -> Result<(), String> {
        let unmirrored = (left.changes > 0 && !is_written)
            .then(|| format!("{} changes were not mirrored: {}", left.changes, cause(from)));
        if let Some(why) = unmirrored.as_ref()
            && !args.ignore_problems
        {
            return Err(format!("{why}; run the command again, or add --ignore-problems"));
        }
        let finish =
            MigrationRequest::Finish { bucket: bucket.to_owned(), ignore_problems: args.ignore_problems };
        self.change(&finish).map_err(|error| error.to_string())?;
        if left.changes > 0 && is_written {
            show_progress("");
            tell(format_args!(
                "bucketsctl: {bucket}: {} changes were not mirrored, because applications keep writing",
                left.changes
            ));
        }
        let is_complete = from.has_all_keys || job.is_some_and(|job| job.state == BatchState::Done);
        let keys = (!is_complete).then(|| self.lacking_keys(bucket, job));
        let bodies = (left.bodies > 0).then(|| {
            format!("{} bodies ({}) are still fetched from the source", left.bodies, ByteSize(left.bytes))
        });
        [keys, bodies, unmirrored].into_iter().flatten().for_each(|why| self.report(bucket, why));
        Ok(())
    }

    /// Reports the keys that failed most recently, and returns the reason why the job did not import all
    /// keys.
    fn lacking_keys(&self, bucket: &str, job: Option<&BatchJob>) -> String {
        for problem in job.iter().flat_map(|job| &job.problems) {
            self.report(&format!("{bucket}/{}", problem.key), problem.why.as_deref().unwrap_or_default());
        }
        match job {
            Some(BatchJob { why: Some(why), .. }) => why.trim_end_matches('.').to_owned(),
            Some(job) => format!("not all keys were migrated, because its job is {}", job.state),
            None => "not all keys were migrated, because it has no job".to_owned(),
        }
    }
}

impl Backlog {
    fn new(changes: u64) -> Backlog {
        Backlog {
            last: changes,
            fewest: changes,
            fewest_since: Instant::now(),
            has_grown: false,
            has_shrunk: false,
        }
    }

    /// Records the current number of unmirrored changes. Returns `true` if it is zero, or has not reached a
    /// new minimum for `MIRROR_PATIENCE`.
    fn is_over(&mut self, changes: u64) -> bool {
        self.has_grown |= changes > self.last;
        self.has_shrunk |= changes < self.last;
        self.last = changes;
        if changes < self.fewest {
            (self.fewest, self.fewest_since, self.has_grown, self.has_shrunk) =
                (changes, Instant::now(), false, false);
        }
        changes == 0 || self.fewest_since.elapsed() > MIRROR_PATIENCE
    }

    /// Returns whether the backlog has both grown and shrunk since it reached its minimum. That indicates
    /// that mirroring works, but applications keep writing.
    fn is_moving(&self) -> bool {
        self.has_grown && self.has_shrunk
    }
}

fn cause(from: &FormerServer) -> &str {
    from.failure.as_deref().unwrap_or("`bucketsctl worker list` says why")
}

/// Describes the remaining work of a live migration in one line.
fn progress(from: &FormerServer, job: Option<&BatchJob>) -> String {
    let left = from.left.map(|LeftToMigrate { bytes, changes, .. }| {
        if from.mirror {
            format!("{} to fetch, {changes} changes to mirror", ByteSize(bytes))
        } else {
            format!("{} to fetch", ByteSize(bytes))
        }
    });
    [job.map(progress_of), left].into_iter().flatten().collect::<Vec<_>>().join("; ")
}
