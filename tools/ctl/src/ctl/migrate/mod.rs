//! `bucketsctl migrate`: copies buckets with all their objects from another S3 server or from MinIO's drives,
//! and also copies MinIO's users. With `--live`, the deployment does the copying: see [`live`].
//!
//! What must hold:
//! - The only state is the objects on both sides. A run can therefore be interrupted at any time, and the
//!   next run copies the rest.
//! - Objects that other clients have written to the destination are preserved.
//! - Anything that cannot be copied is reported immediately, and does not delay other objects.
//! - Memory use does not grow with the number of objects, apart from the names of keys with reported
//!   problems.

mod compare;
mod copy;
mod drive_reader;
mod dry_run;
mod encryption;
mod finish;
mod free;
pub(super) mod from_disks;
pub(super) mod identity;
mod key_plan;
mod keys;
pub(super) mod later_writes;
mod live;
mod source;
mod space;

use super::configuration::{Outcome, SourceBucket};
use super::output::Consent;
use super::progress::{interruption, pace, show_progress};
use super::{CtlError, Output, ServerArgs, bucket_name};
use buckets_admin_api::FlushMode;
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_tools_node::keys::credentials::{self, CredentialsError};
use buckets_tools_node::text::age::duration;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use compare::{Key, Step};
use copy::{Links, Original};
use dry_run::Foreseen;
use key_plan::{Examined, Pass};
use serde::Serialize;
use signal_hook::consts::{SIGINT, SIGTERM};
use source::Source;
use std::collections::HashSet;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// How long to wait for data from a server. This also suffices for a slow CompleteMultipartUpload, because
/// Buckets then sends keep-alive data every ten seconds, starting after twenty seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The first non-zero pause between retries. A failed request is first retried immediately, because the
/// server may have closed the connection. Later pauses start at this value and double each time.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(32);
/// The capacity of the queue of keys that wait for a worker thread.
const JOBS_AHEAD: usize = 1000;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub(super) struct MigrateArgs {
    #[command(flatten)]
    task: TaskArgs,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("decisive").args(["finish", "live", "from_disks"]).multiple(true)))]
struct TaskArgs {
    /// URL of the server that has the objects, such as http://minio:9000
    #[arg(value_name = "SOURCE", required_unless_present = "from_disks", requires = "source_credentials")]
    source: Option<String>,
    /// File with the keys for the source, in two lines: `access_key = "..."` and `secret_key = "..."`.
    /// Temporary keys need a third line, `session_token = "..."`
    #[arg(long, value_name = "FILE")]
    source_credentials: Option<PathBuf>,
    /// Instead of a server, read the drives of a MinIO that is stopped, such as '/mnt/disk{1...16}'. Name the
    /// drives of all its pools
    #[arg(long, value_name = "PATTERN", num_args = 1.., conflicts_with_all = ["source", "source_credentials", "live", "mirror", "paused", "delete"])]
    from_disks: Vec<String>,
    /// File with MinIO's static key for the encrypted data on its drives, as NAME:KEY [default:
    /// MINIO_KMS_SECRET_KEY]
    #[arg(long, value_name = "FILE", conflicts_with = "source")]
    source_kms_key: Option<PathBuf>,
    /// Remove each object from MinIO's drives after all its versions have been copied and read back, to make
    /// room for the copies on the same disks
    #[arg(long, conflicts_with = "source")]
    free_source: bool,
    #[command(flatten)]
    consent: Consent,
    /// Region with which requests to the source are signed at first; the source may then report a different
    /// region for each bucket
    #[arg(long, value_name = "NAME", default_value = "us-east-1")]
    source_region: String,
    /// A bucket to copy; may be repeated [default: all]
    #[arg(long, value_name = "BUCKET", value_delimiter = ',', value_parser = bucket_name)]
    bucket: Vec<String>,
    /// Also copy the users, groups, policies and access keys of MinIO. The keys keep their secrets
    #[arg(long)]
    users: bool,
    /// Delete copies of objects that were deleted at the source
    #[arg(long)]
    delete: bool,
    /// Also delete the copies that --delete keeps and reports because the source may have lost their
    /// originals. They may be the only copies
    #[arg(long, requires = "delete", conflicts_with_all = ["from_disks", "live"])]
    delete_unrecorded: bool,
    /// Let applications use this deployment at once: it reads objects that are not copied yet from the
    /// source, and a job copies everything in the background. Nothing else may write to the source from then
    /// on
    #[arg(long, conflicts_with = "delete")]
    live: bool,
    /// Also write the changes of applications to the source until --finish, so that the applications can
    /// switch back to the source
    #[arg(long, requires = "live")]
    mirror: bool,
    /// Keep the copy job paused, so that applications may write to the source until they are switched to this
    /// deployment. Then run the command again without this flag
    #[arg(long, requires = "live", conflicts_with = "finish")]
    paused: bool,
    /// For the last run, when no application writes to the source any more: afterwards, buckets also get
    /// their quotas, lifecycle rules, default retention, notifications, replication rules and access logs,
    /// unless problems were reported. In a live migration, the command waits for the copy job, and then ends
    /// the migration
    #[arg(long)]
    finish: bool,
    /// Finish, or begin with --live, even if problems were reported, for example with objects that you do not
    /// need. With --from-disks, also continue if a whole set or pool is missing
    #[arg(long, requires = "decisive")]
    ignore_problems: bool,
    /// Change nothing, only say what would be done. The objects that would be copied are read, to find any
    /// that cannot be copied
    #[arg(long)]
    dry_run: bool,
    /// Objects that are copied at the same time
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=1000))]
    parallel: u16,
}

/// The state that all threads of a migration run share.
struct Migration<'a> {
    source: &'a Source,
    destination: &'a AdminClient,
    is_dry_run: bool,
    may_delete: bool,
    deletes_unrecorded: bool,
    frees_source: bool,
    /// Set when a signal interrupts the command.
    is_stopped: Arc<AtomicBool>,
    tally: Tally,
    /// `BUCKET/KEY` of each key with a reported problem, in buckets that get a second pass (`Pass::LeftOut`)
    /// because their version listing may omit keys. The second pass skips these keys.
    reported: Mutex<HashSet<String>>,
}

/// Counters of the work done so far.
#[derive(Default)]
struct Tally {
    /// The number of keys compared.
    keys: AtomicU64,
    /// The number of versions copied.
    versions: AtomicU64,
    bytes: AtomicU64,
    deleted: AtomicU64,
    /// The number of keys removed from MinIO's drives. `freed_bytes` is the size of their files.
    freed_keys: AtomicU64,
    freed_bytes: AtomicU64,
    /// The number of delete markers at the source that are not copied. `left_out_classes` counts the versions
    /// whose storage class is not copied.
    left_out_markers: AtomicU64,
    left_out_classes: AtomicU64,
    problems: AtomicU64,
}

/// A key that a worker thread must examine, and possibly copy or delete.
struct Job<'b> {
    bucket: &'b SourceBucket,
    pass: Pass,
    key: String,
    /// The versions of the key in the source's listing.
    there: Key,
    /// Whether `there` is known to contain all of the key's versions at the source. An empty `there` never
    /// proves that the key is absent, even if this is true.
    is_whole: bool,
    /// The versions of the key at the destination, or `None` if they have not been listed yet.
    here: Option<Key>,
    /// Whether the source bucket is empty although the destination holds several copies from it, which
    /// suggests that the source has lost its objects.
    is_emptied: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    keys: u64,
    versions: u64,
    bytes: u64,
    deleted: u64,
    /// The keys and bytes removed from MinIO's drives. Present only with `--free-source`.
    #[serde(skip_serializing_if = "Option::is_none")]
    freed: Option<Freed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    left_out: Option<LeftOut>,
    /// The number of problems. Each one is described on standard error.
    problems: u64,
    is_interrupted: bool,
    is_dry_run: bool,
}

/// The number of keys and bytes removed from MinIO's drives.
#[derive(Clone, Copy, Serialize)]
struct Freed {
    keys: u64,
    bytes: u64,
}

/// Counts of the delete markers and storage classes at the source that the copies do not preserve.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
struct LeftOut {
    delete_markers: u64,
    storage_classes: u64,
}

impl TaskArgs {
    fn open_source(&self, ca: Option<&Path>) -> Result<Source, CtlError> {
        let (Some(url), Some(file)) = (&self.source, &self.source_credentials) else {
            let drives = from_disks::open(&self.from_disks, self.source_kms_key.as_deref())?;
            from_disks::check_stopped(&drives, self.free_source)?;
            if self.free_source || !self.ignore_problems {
                from_disks::check_complete(&drives, self.free_source)?;
            }
            return Ok(Source::Drives(drives));
        };
        let (keys, token) = credentials::load_foreign(file).map_err(|error| match error {
            CredentialsError::NotFound { path } => {
                CtlError::Other(format!("{} does not exist", path.display()))
            }
            error => error.into(),
        })?;
        let source = AdminClient::with_ca(url, keys, &self.source_region, ca)?;
        if self.live && token.is_some() {
            return Err(CtlError::Other(
                "a live migration needs keys that do not expire, without a session_token".to_owned(),
            ));
        }
        let source =
            source.with_session_token(token).following_redirects(ca).with_answer_timeout(ANSWER_TIMEOUT);
        Ok(Source::Server(Box::new(source)))
    }
}

pub(super) fn run(
    MigrateArgs { task: args, server }: MigrateArgs,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let source = args.open_source(server.access.ca.as_deref())?;
    let destination = server.connect()?.with_answer_timeout(ANSWER_TIMEOUT);
    // Fails early if the destination flushes in the background. If the credentials may not query the state,
    // this check is skipped and the server rejects each copy instead.
    if destination.state().is_ok_and(|state| state.flush == FlushMode::Background) {
        let why = "a migration is not possible while the deployment flushes in the background: restart its node with `--flush always`";
        return Err(CtlError::Other(why.to_owned()));
    }
    if args.free_source && !args.dry_run {
        args.consent.ask(&format!(
            "Each object that is copied is removed from {}, so MinIO will not have it any more.",
            args.from_disks.join(" ")
        ))?;
    }
    let migration = Migration {
        source: &source,
        destination: &destination,
        is_dry_run: args.dry_run,
        may_delete: args.delete,
        deletes_unrecorded: args.delete_unrecorded,
        frees_source: args.free_source,
        is_stopped: interruption(&[SIGINT, SIGTERM])?,
        tally: Tally::default(),
        reported: Mutex::default(),
    };

    if args.live {
        return migration.run_live(&args, out);
    }
    // Buckets that are or were in a live migration are excluded, because copying would bring back objects
    // that applications have deleted there.
    let live = migration.live_buckets(&args)?;
    let others = if live.is_empty() { None } else { Some(migration.other_buckets(&args, &live)?) };
    match (others.as_ref().is_some_and(Vec::is_empty), args.finish && args.source.is_some()) {
        (true, true) => return migration.run_live(&args, out),
        (true, false) => {
            live.iter().for_each(live::leave_out);
            return Err(CtlError::Other("no other bucket is to be copied".to_owned()));
        }
        (false, true) if !live.is_empty() => drop(migration.finish_all(&args, false)?),
        (false, _) => live.iter().for_each(live::leave_out),
    }

    let began = Instant::now();
    let found = match others {
        Some(others) => others,
        None => source.buckets(args.bucket, &|name, why| migration.report(name, why))?,
    };
    migration.check_encryption(&found)?;
    if args.users {
        migration.show(source.copy_users(&destination, args.dry_run)?, out)?;
    }
    let mut buckets = Vec::new();
    for bucket in found {
        if migration.apply_settings(&bucket, false, out)? {
            buckets.push(bucket);
        }
    }
    migration.copy_objects(&buckets, Pass::Everything, args.parallel, began);
    if !args.dry_run && buckets.iter().any(SourceBucket::may_omit_versions) {
        migration.copy_objects(&buckets, Pass::LeftOut, args.parallel, began);
    }
    if args.finish && !migration.is_stopped() {
        // The final settings, such as lifecycle rules, are held back after problems: another run is needed,
        // and the settings would act on the objects which that run copies.
        if migration.summary().problems == 0 || args.ignore_problems {
            for bucket in &buckets {
                migration.apply_settings(bucket, true, out)?;
            }
        } else {
            let why = "buckets did not get the settings that wait for the objects, such as quotas, lifecycle rules and default retention; \
                       solve the other problems, or add --ignore-problems";
            migration.report("--finish", why);
        }
    }
    migration.summarize(args.finish, args.finish && args.ignore_problems, began.elapsed(), out)
}

impl<'a> Migration<'a> {
    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Counts a problem and prints it to standard error.
    fn report(&self, name: &str, why: impl Display) {
        self.tally.problems.fetch_add(1, Ordering::Relaxed);
        show_progress("");
        buckets_tools_node::text::escape::tell(format_args!("bucketsctl: {name}: {why}"));
    }

    fn show(&self, outcomes: Vec<Outcome>, out: &mut Output<'_>) -> Result<(), CtlError> {
        let changed = if self.is_dry_run { "would change" } else { "changed" };
        for (what, done) in outcomes {
            match done {
                Err(error) => self.report(&what, error),
                Ok(()) if out.is_json => {}
                Ok(()) => writeln!(out, "{changed} {what}")?,
            }
        }
        Ok(())
    }

    /// Creates or updates a bucket at the destination with the source's settings. Returns `false` if the
    /// bucket cannot accept the objects.
    fn apply_settings(
        &self,
        bucket: &SourceBucket,
        is_copied: bool,
        out: &mut Output<'_>,
    ) -> Result<bool, CtlError> {
        match bucket.apply(self.destination, is_copied, self.is_dry_run) {
            Ok(outcomes) => self.show(outcomes, out).map(|()| true),
            Err(error) => {
                self.report(&bucket.name, error);
                Ok(false)
            }
        }
    }

    /// Copies the missing objects of `buckets`, using `parallel` worker threads.
    fn copy_objects(&self, buckets: &[SourceBucket], pass: Pass, parallel: u16, began: Instant) {
        let (jobs, queue) = sync_channel::<Job<'_>>(JOBS_AHEAD);
        let queue = Mutex::new(queue);
        let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
        let work = &|| {
            let mut links = self.links();
            while let Some(job) = next() {
                self.work(&mut links, job);
            }
        };
        thread::scope(|scope| {
            let workers: Vec<_> = (0..parallel).map(|_| scope.spawn(work)).collect();
            scope.spawn(move || {
                for bucket in
                    buckets.iter().filter(|bucket| pass == Pass::Everything || bucket.may_omit_versions())
                {
                    if let Err(why) = self.compare(bucket, pass, &jobs) {
                        self.report(&bucket.name, why);
                    }
                }
            });
            while !workers.iter().all(thread::ScopedJoinHandle::is_finished) {
                thread::sleep(PROGRESS_INTERVAL);
                let Summary { keys, versions, bytes, .. } = self.summary();
                let per_second = ByteSize((bytes as f64 / began.elapsed().as_secs_f64()) as u64);
                let copied = if self.is_dry_run {
                    "to copy".to_owned()
                } else {
                    format!("copied, {}", pace(per_second, None))
                };
                let bytes = ByteSize(bytes);
                show_progress(&format!("{keys} keys compared, {versions} versions ({bytes}) {copied}"));
            }
            show_progress("");
        });
    }

    /// Brings one key up to date at the destination, and reports any failure.
    fn work(&self, links: &mut Links<'a>, job: Job<'_>) {
        let bucket = job.bucket;
        let key = job.key.clone();
        if let Err((version, why)) = self.bring_up_to_date(links, job) {
            self.report_key(bucket, &key, &version, why);
        }
    }

    /// Reports a problem with a key, or with one of its versions if `version` is not empty.
    fn report_key(&self, bucket: &SourceBucket, key: &str, version: &str, why: String) {
        if self.is_stopped() {
            return;
        }
        let name = format!("{}/{key}", bucket.name);
        self.report(
            &if version.is_empty() { name.clone() } else { format!("{name}, version {version}") },
            why,
        );
        if bucket.may_omit_versions() {
            self.reported.lock().unwrap_or_else(PoisonError::into_inner).insert(name);
        }
    }

    /// Copies, deletes or frees one key as needed. An error contains the id of the failed version (possibly
    /// empty) and the reason.
    fn bring_up_to_date(&self, links: &mut Links<'a>, job: Job<'_>) -> Result<(), (String, String)> {
        if self.is_stopped() {
            return Ok(());
        }
        let bucket = job.bucket;
        let key = job.key.clone();
        let path = escape_path(&format!("/{}/{key}", bucket.name));
        let Examined { step, current, lacks_archived } =
            self.examine(links, job, &path).map_err(|why| (String::new(), why))?;
        let mut foreseen: Vec<Foreseen> = Vec::new();
        match step {
            Some(step) if self.is_dry_run => foreseen = self.foresee(links, &path, step)?,
            Some(step) => self.carry_out(links, &path, &step, current)?,
            None => {}
        }
        if self.frees_source && !lacks_archived && !self.is_stopped() {
            self.free(links, bucket, &key, &path, &foreseen)
                .map_err(|why| (String::new(), format!("not freed: {why}")))?;
        }
        Ok(())
    }

    /// Performs the copies and the deletion in `step`. `current` is the ETag of the current object at the
    /// destination.
    fn carry_out(
        &self,
        links: &mut Links<'a>,
        path: &str,
        step: &Step,
        mut current: Option<String>,
    ) -> Result<(), (String, String)> {
        let reason = |error| match error {
            AdminClientError::Refused { status: 412, .. } => {
                "it was changed while it was copied; the next run compares it again".to_owned()
            }
            error => error.to_string(),
        };
        for version in &step.missing {
            if self.is_stopped() {
                return Ok(());
            }
            // A failure skips all newer versions too, so that the copied history has no gaps.
            let copied = self.copy(
                links,
                &Original { path, version, current: current.as_deref(), is_moved: self.frees_source },
            );
            current = Some(copied.map_err(|error| (version.version_id.clone(), reason(error)))?);
            self.tally.versions.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(etag) = current
            && step.deletes
            && !self.is_stopped()
        {
            self.delete(links, path, &etag).map_err(|error| (String::new(), reason(error)))?;
            self.tally.deleted.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Retries a request with exponential backoff until the request succeeds, fails permanently or runs out
    /// of retries, or until the command is interrupted.
    fn retry<T>(&self, request: impl FnMut() -> Result<T, AdminClientError>) -> Result<T, AdminClientError> {
        let longer = |pause: &Duration| Some((2 * *pause).max(PAUSE_MIN)).filter(|pause| *pause <= PAUSE_MAX);
        let pauses = std::iter::successors(Some(Duration::ZERO), longer);
        let may_pass = |error: &AdminClientError| {
            error.is_temporary() && !matches!(error, AdminClientError::Unsuitable(_))
        };
        retry(pauses, |error| may_pass(error) && !self.is_stopped(), request)
    }

    /// Adds `bytes` to the count of copied bytes. Fails if the command was interrupted.
    fn pass(&self, bytes: usize) -> io::Result<()> {
        self.tally.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if self.is_stopped() { Err(io::Error::other("interrupted")) } else { Ok(()) }
    }

    fn summary(&self) -> Summary {
        let Tally { keys, versions, bytes, deleted, freed_keys, freed_bytes, problems, .. } = &self.tally;
        let delete_markers = self.tally.left_out_markers.load(Ordering::Relaxed);
        let storage_classes = self.tally.left_out_classes.load(Ordering::Relaxed);
        let left_out =
            (delete_markers + storage_classes > 0).then_some(LeftOut { delete_markers, storage_classes });
        let [keys, versions, bytes, deleted, freed_keys, freed_bytes, problems] =
            [keys, versions, bytes, deleted, freed_keys, freed_bytes, problems]
                .map(|count| count.load(Ordering::Relaxed));
        let freed = self.frees_source.then_some(Freed { keys: freed_keys, bytes: freed_bytes });
        let is_interrupted = self.is_stopped();
        let is_dry_run = self.is_dry_run;
        Summary { keys, versions, bytes, deleted, freed, left_out, problems, is_interrupted, is_dry_run }
    }

    /// Prints a summary of the run and the operator's next step, and returns the exit code.
    fn summarize(
        &self,
        is_finish: bool,
        ignores_problems: bool,
        elapsed: Duration,
        out: &mut Output<'_>,
    ) -> Result<Exit, CtlError> {
        let summary = self.summary();
        let Summary { keys, versions, deleted, problems, is_interrupted, is_dry_run, .. } = summary;
        let bytes = ByteSize(summary.bytes);
        let time = duration(elapsed.as_secs());
        let next = match problems {
            _ if is_interrupted => "interrupted; run the same command again to copy the rest".to_owned(),
            // Does not suggest another run, because the final settings have been applied and would act on
            // that run's copies.
            1.. if ignores_problems && !is_dry_run => format!(
                "finished despite {problems} problems, see the messages; if you do not need what they name, let the applications use this deployment"
            ),
            1.. => format!(
                "{problems} problems, see the messages; solve them, then run the same command again"
            ),
            0 if is_dry_run => "nothing was changed".to_owned(),
            0 if is_finish => "done; now let the applications use this deployment".to_owned(),
            0 if matches!(self.source, Source::Drives(_)) => "next: run the same command with --finish".to_owned(),
            0 => "next: run the same command again, until it has little left to copy; then stop the applications that write, and add --finish"
                .to_owned(),
        };
        out.show(&summary, |out| {
            let would = if is_dry_run { "would have " } else { "" };
            writeln!(
                out,
                "{would}copied {versions} versions ({bytes}) and deleted {deleted} objects, of {keys} keys, in {time}"
            )?;
            if let Some(Freed { keys, bytes }) = summary.freed {
                writeln!(out, "{would}removed {keys} keys ({}) from MinIO's drives", ByteSize(bytes))?;
            }
            if let Some(LeftOut { delete_markers, storage_classes }) = summary.left_out {
                writeln!(out, "copies do not keep {delete_markers} old delete markers, and the storage classes of {storage_classes} versions")?;
            }
            writeln!(out, "{next}")
        })?;
        Ok(if is_interrupted || problems > 0 { Exit::Error } else { Exit::Ok })
    }
}
