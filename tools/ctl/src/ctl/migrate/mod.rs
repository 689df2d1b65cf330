//! `bucketsctl migrate`: copies buckets with all their objects from another S3 server, from MinIO's drives
//! or from a folder of plain files, and also copies MinIO's users. With `--live`, the deployment does the
//! copying: see [`live`].
//!
//! What must hold:
//! - Only the objects on both sides say what is left to copy. A run can therefore be interrupted at any time,
//!   and the next run copies the rest.
//! - The deployment's [records] decide whether a run may touch a bucket.
//! - Objects that other clients have written to the destination are preserved.
//! - Anything that cannot be copied is reported immediately, and does not delay other objects.
//! - `--finish` succeeds only after a [comparison] has found no difference.
//! - Memory use does not grow with the number of objects, apart from the names of keys with reported
//!   problems.

mod args;
mod attributes;
mod bucket_list;
mod changed_metadata;
mod compare;
mod compare_command;
mod comparison;
mod converted;
mod copy;
mod drive_reader;
mod dry_run;
mod encryption;
mod false_etags;
mod finish;
mod former_users;
mod free;
pub(super) mod from_disks;
pub(super) mod identity;
mod key_plan;
mod keys;
mod last_writes;
pub(super) mod later_writes;
mod live;
mod open_uploads;
mod origins;
mod read_back;
mod records;
mod removed_versions;
mod source;
mod source_rights;
mod space;
mod summary;
mod trailer;
mod unlisted;
mod workers;

pub(super) use args::MigrateArgs;
pub(super) use compare_command::{CompareArgs, run as compare};
pub(super) use converted::compare_settings_and_users;

use super::configuration::{Outcome, SourceBucket};
use super::progress::{interruption, show_progress};
use super::{CtlError, Output};
use args::TaskArgs;
use buckets_admin_api::{FlushMode, LiveMigration};
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_tools_node::verdict::Exit;
use comparison::{Comparison, Problems};
use identity::ServerIdentity;
use signal_hook::consts::{SIGINT, SIGTERM};
use source::Source;
use source_rights::SourceRights;
use std::fmt::Display;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use summary::{Summary, Tally};
use unlisted::SearchTally;

/// How long to wait for data from a server. This also suffices for a slow CompleteMultipartUpload, because
/// Buckets then sends keep-alive data every ten seconds, starting after twenty seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The first non-zero pause between retries. A failed request is first retried immediately, because the
/// server may have closed the connection. Later pauses start at this value and double each time.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(32);

/// The state that all threads of a migration run share.
struct Migration<'a> {
    source: &'a Source,
    destination: &'a AdminClient,
    /// Whether nothing is written, as in a dry run and in `bucketsctl compare`.
    is_dry_run: bool,
    may_delete: bool,
    deletes_unrecorded: bool,
    deletes_versions: bool,
    frees_source: bool,
    loses_unlisted_keys: bool,
    accepts_etag_mismatch: bool,
    /// Whether this run is to leave no difference, so that it also makes the checks that cost a request for
    /// each version.
    is_final: bool,
    reads_twice: bool,
    /// The number of worker threads.
    parallel: u16,
    /// Set when a signal interrupts the command.
    is_stopped: Arc<AtomicBool>,
    /// The identity of the source, once a source that is a server has answered.
    server_identity: OnceLock<ServerIdentity>,
    source_rights: SourceRights,
    tally: Tally,
    search: SearchTally,
    comparison: Comparison,
    problems: Problems,
    /// Set if `bucketsctl compare` reads a volume that the destination serves in place.
    converted: Option<converted::Converted>,
}

pub(super) fn run(
    MigrateArgs { task: mut args, server }: MigrateArgs,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let ca = server.access.ca.clone();
    let ca = ca.as_deref();
    let source = args.open_source(ca)?;
    if let Source::Drives(drives) = &source {
        from_disks::check_not_served(drives)?;
    }
    let destination = server.connect()?.with_answer_timeout(ANSWER_TIMEOUT);
    let source = source.apart_from(&destination)?;
    // Fails early if the destination flushes in the background. If the credentials may not query the state,
    // this check is skipped and the server rejects each copy instead.
    if destination.info().is_ok_and(|info| info.flush == FlushMode::Background) {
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
        is_stopped: interruption(&[SIGINT, SIGTERM])?,
        ..Migration::new(&source, &destination, &args)
    };
    migration.refuse_own_address()?;
    migration.check_further_addresses(&args, ca)?;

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
        None => source.buckets(args.bucket.clone(), &|name, why| migration.report(name, why))?,
    };
    migration.check_encryption(&found)?;
    let mut records = migration.admit(&args, &found)?;
    migration.compare_origins(&found, args.finish);
    if args.users {
        migration.show(source.copy_users(&destination, args.dry_run)?, out)?;
    }
    let mut buckets = Vec::new();
    for bucket in found {
        if migration.apply_settings(&bucket, false, out)?
            && migration.record_new_bucket(&mut records, &bucket.name)
        {
            buckets.push(bucket);
        }
    }
    migration.copy_buckets(&buckets);
    if args.finish && !migration.is_stopped() {
        migration.finish_copy(&args, &live, buckets, out)?;
        migration.record_end(&args, records)?;
    }
    if let Source::Drives(drives) = &source {
        from_disks::tell_left_out(drives);
    }
    migration.summarize(args.finish, args.finish && args.ignore_problems, began.elapsed(), out)
}

/// The pauses between the retries of a request.
fn pauses() -> impl Iterator<Item = Duration> {
    let longer = |pause: &Duration| Some((2 * *pause).max(PAUSE_MIN)).filter(|pause| *pause <= PAUSE_MAX);
    std::iter::successors(Some(Duration::ZERO), longer)
}

impl<'a> Migration<'a> {
    fn new(source: &'a Source, destination: &'a AdminClient, args: &TaskArgs) -> Migration<'a> {
        Migration {
            source,
            destination,
            is_dry_run: args.dry_run,
            may_delete: args.delete,
            deletes_unrecorded: args.delete_unrecorded,
            deletes_versions: args.delete_versions,
            frees_source: args.free_source,
            loses_unlisted_keys: args.lose_unlisted_keys,
            accepts_etag_mismatch: args.accept_etag_mismatch,
            is_final: args.finish,
            reads_twice: args.read_twice,
            parallel: args.parallel,
            is_stopped: Arc::default(),
            server_identity: OnceLock::new(),
            source_rights: SourceRights::default(),
            tally: Tally::default(),
            search: SearchTally::default(),
            comparison: Comparison::default(),
            problems: Problems::default(),
            converted: None,
        }
    }

    /// Ends a run with `--finish` that has copied `copied`: compares both sides, and then applies the settings
    /// that have waited for the objects. The buckets in `live` are left out.
    fn finish_copy(
        &self,
        args: &TaskArgs,
        live: &[LiveMigration],
        copied: Vec<SourceBucket>,
        out: &mut Output<'_>,
    ) -> Result<(), CtlError> {
        // The buckets are read again, because their settings may have changed while the objects were copied.
        let buckets = if self.is_dry_run { copied } else { self.other_buckets(args, live)? };
        if !self.is_dry_run {
            let names = buckets.iter().map(|bucket| bucket.name.as_str());
            self.find_removed_buckets(args, &Vec::from_iter(names));
            self.compare_buckets(&buckets);
            if args.users {
                self.compare_users()?;
            }
        }
        if !args.users {
            self.compare_former_users();
        }
        if self.is_stopped() {
            return Ok(());
        }
        // The final settings, such as lifecycle rules, are held back after problems: another run is needed,
        // and the settings would act on the objects which that run copies.
        if self.summary().problems > 0 && !args.ignore_problems {
            let why = "buckets did not get the settings that wait for the objects, such as quotas, lifecycle rules and default retention; \
                       solve the other problems, or add --ignore-problems";
            self.report("--finish", why);
            return Ok(());
        }
        for bucket in &buckets {
            if self.apply_settings(bucket, true, out)? && !self.is_dry_run {
                self.compare_settings(bucket);
            }
        }
        Ok(())
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Counts a problem and prints it to standard error, unless this run has reported the same problem before.
    fn report(&self, name: &str, why: impl Display) {
        if !self.problems.add(name, &why.to_string()) {
            return;
        }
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

    /// Retries a request with exponential backoff until the request succeeds, fails permanently or runs out
    /// of retries, or until the command is interrupted.
    fn retry<T>(&self, request: impl FnMut() -> Result<T, AdminClientError>) -> Result<T, AdminClientError> {
        let may_pass = |error: &AdminClientError| {
            error.is_temporary() && !matches!(error, AdminClientError::Unsuitable(_))
        };
        retry(pauses(), |error| may_pass(error) && !self.is_stopped(), request)
    }

    /// Adds `bytes` to the count of copied bytes. Fails if the command was interrupted.
    fn pass(&self, bytes: usize) -> io::Result<()> {
        self.tally.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if self.is_stopped() { Err(io::Error::other("interrupted")) } else { Ok(()) }
    }
}
