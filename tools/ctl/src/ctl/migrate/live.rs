//! `bucketsctl migrate --live`: prepares the buckets, and lets the deployment import their objects.
//!
//! What must hold:
//! - Unless `--ignore-problems` is given, a bucket has all its settings, except for its snapshot schedule,
//!   before it serves an object. The settings of a bucket that already contains other objects are not
//!   changed.
//! - This command copies no object to a bucket that is or was migrated live, because that would bring back
//!   objects that applications have deleted.

use super::comparison::Compared;
use super::open_uploads::BEFORE_SWITCH;
use super::unlisted::Searched;
use super::{Migration, Summary, TaskArgs};
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::{Listing, Page};
use crate::ctl::{CtlError, Output};
use buckets_admin_api::{FormerServer, LiveMigration, MigrationRequest, RemoteKeys, RemoteLocation};
use buckets_client::AdminClientError;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::sync::atomic::Ordering;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LiveSummary {
    /// The buckets whose migration has begun or, with `--finish`, has ended.
    buckets: Vec<String>,
    /// The number of keys whose last changes at the source `--finish` has copied.
    late_keys: u64,
    /// Present only after a search for keys that MinIO does not list.
    #[serde(skip_serializing_if = "Option::is_none")]
    search: Option<Searched>,
    /// Present only after a comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    compared: Option<Compared>,
    /// The number of problems. Each one is described on standard error.
    problems: u64,
    is_interrupted: bool,
    is_dry_run: bool,
    /// An estimate of the additional space that the deployment needs to hold the source's objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    lacking_bytes: Option<u64>,
}

impl Migration<'_> {
    /// Begins or finishes live migrations.
    pub(super) fn run_live(&self, args: &TaskArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
        if args.delete && !args.finish {
            return Err(CtlError::Other("with --live, --delete needs --finish".to_owned()));
        }
        let buckets =
            if args.finish { self.finish_with_users(args, out)? } else { self.begin_all(args, out)? };
        let lacking_bytes = if args.finish { 0 } else { self.warn_of_lacking_space(&buckets) };
        let Summary { problems, is_interrupted, is_dry_run, .. } = self.summary();
        let next: &[&str] = match problems {
            _ if is_interrupted => &["interrupted; the jobs keep running; run the same command again"],
            _ if is_dry_run => &["nothing was changed"],
            1.. if args.ignore_problems && !args.finish => &[
                "there were problems, see the messages; applications may use the buckets that are named above",
                "next: when none of them writes to the source any more, run the same command with --finish",
            ],
            1.. if args.ignore_problems => {
                &["there were problems, see the messages; keep the source if you need what they name"]
            }
            1.. => &["there were problems, see the messages; solve them, then run the same command again"],
            0 if buckets.is_empty() => &["nothing is left to do"],
            0 if args.finish => &["done; these buckets do not use the source any more"],
            0 if lacking_bytes > 0 => &[
                "do not point the applications to this deployment yet: the copying will pause when only the space for clients is left",
                "next: add disks with `bucketsctl disk add`, or delete objects; then run the same command again",
            ],
            0 if args.paused => &[
                "now point the applications to this deployment",
                "next: when none of them writes to the source any more, run the same command without --paused",
            ],
            0 => &[
                "now point the applications to this deployment; what they still write to the source appears here only with --finish",
                "`bucketsctl job list` shows the progress; keep the source running",
                "next: when nothing writes to the source any more, run the same command with --finish, which waits until everything is here",
            ],
        };
        let lacking_bytes = (lacking_bytes > 0).then_some(lacking_bytes);
        let late_keys = self.tally.late_keys.load(Ordering::Relaxed);
        let compared = self.comparison.result();
        let search = self.search.result();
        let summary = LiveSummary {
            buckets,
            late_keys,
            search,
            compared,
            problems,
            is_interrupted,
            is_dry_run,
            lacking_bytes,
        };
        out.show(&summary, |out| {
            let what = match (args.finish, is_dry_run) {
                (true, true) => "would finish",
                (true, false) => "finished",
                (false, true) => "would begin",
                (false, false) => "began",
            };
            if late_keys > 0 {
                writeln!(out, "copied the changes of {late_keys} keys that reached the source late")?;
            }
            search.map_or(Ok(()), |search| search.write(out))?;
            compared.map_or(Ok(()), |compared| compared.write(out))?;
            for bucket in &summary.buckets {
                writeln!(out, "{what} the live migration of {bucket}")?;
            }
            if !args.finish && !summary.buckets.is_empty() {
                writeln!(out, "{BEFORE_SWITCH}")?;
            }
            next.iter().try_for_each(|line| writeln!(out, "{line}"))
        })?;
        let would_not_fit = is_dry_run && lacking_bytes.is_some();
        Ok(if is_interrupted || problems > 0 || would_not_fit { Exit::Error } else { Exit::Ok })
    }

    /// Copies or compares the users for the last time, and then finishes the migrations, whose buckets it returns.
    fn finish_with_users(&self, args: &TaskArgs, out: &mut Output<'_>) -> Result<Vec<String>, CtlError> {
        let all = self.live_buckets(args)?;
        let is_running = |live: &LiveMigration| {
            live.from.as_ref().is_some_and(|from| self.is_source(args, &live.bucket, from))
        };
        // After the end, MinIO's users no longer count: an operator may have removed them there.
        if !all.iter().any(is_running) {
            return self.finish_all(args, true);
        }
        if args.users {
            self.show(self.source.copy_users(self.destination, self.is_dry_run)?, out)?;
        } else {
            self.compare_former_users();
        }
        let finished = self.finish_all(args, true)?;
        self.find_left_buckets(args, &Vec::from_iter(all.into_iter().map(|live| live.bucket)));
        Ok(finished)
    }

    /// Returns the running live migrations of the buckets that the command selects, and the finished ones that
    /// the command leaves out.
    pub(super) fn live_buckets(&self, args: &TaskArgs) -> Result<Vec<LiveMigration>, CtlError> {
        let mut all = match self.destination.migrations() {
            // A plain copy needs no admin permissions. `admit` then refuses the buckets of live migrations.
            Err(AdminClientError::Refused { status: 403, code, .. })
                if !args.live && code == "AccessDenied" =>
            {
                Vec::new()
            }
            Err(error @ AdminClientError::Refused { .. }) if error.is_temporary() => {
                self.retry(|| self.destination.migrations())?
            }
            all => all?,
        };
        all.retain(|live| args.bucket.is_empty() || args.bucket.contains(&live.bucket));
        all.retain(|live| args.into.as_ref().is_none_or(|only| *only == live.bucket));
        // A finished bucket is left out only by a run that may continue or end other migrations. Otherwise its
        // record decides, which may also say that the migration has been reopened.
        let leaves_out = !args.reopen && (args.finish || all.iter().any(|live| live.from.is_some()));
        let mut kept = Vec::new();
        for live in all {
            let is_reopened = || {
                let known = self.retry(|| self.destination.migration_of(&live.bucket));
                known.is_ok_and(|known| known.record.is_some_and(|record| !record.is_finished))
            };
            if live.from.is_some() || (leaves_out && !is_reopened()) {
                kept.push(live);
            }
        }
        Ok(kept)
    }

    /// Returns the source's buckets that the command selects, except those in `live`.
    pub(super) fn other_buckets(
        &self,
        args: &TaskArgs,
        live: &[LiveMigration],
    ) -> Result<Vec<SourceBucket>, CtlError> {
        let is_other = |name: &String| live.iter().all(|live| live.bucket != *name);
        let named: Vec<String> = args.bucket.iter().filter(|name| is_other(name)).cloned().collect();
        if named.is_empty() && !args.bucket.is_empty() {
            return Ok(Vec::new());
        }
        let mut buckets = self.source.buckets(named, &|name, why| self.report(name, why))?;
        buckets.retain(|bucket| is_other(&bucket.name));
        Ok(buckets)
    }

    /// Begins the live migrations, and returns the buckets that serve the source's objects as a result.
    fn begin_all(&self, args: &TaskArgs, out: &mut Output<'_>) -> Result<Vec<String>, CtlError> {
        let (running, finished): (Vec<_>, Vec<_>) =
            self.live_buckets(args)?.into_iter().partition(|live| live.from.is_some());
        let mut buckets = self.other_buckets(args, &finished)?;
        self.admit(args, &buckets)?;
        self.check_encryption(
            buckets.iter().filter(|bucket| running.iter().all(|live| live.bucket != bucket.name)),
        )?;
        self.compare_origins(&buckets, true);
        if args.users && (!buckets.is_empty() || finished.is_empty()) {
            self.show(self.source.copy_users(self.destination, self.is_dry_run)?, out)?;
        }
        finished.iter().for_each(leave_out);
        let mut begun = Vec::new();
        for bucket in buckets.iter_mut().take_while(|_| !self.is_stopped()) {
            let from =
                running.iter().find(|live| live.bucket == bucket.name).and_then(|live| live.from.as_ref());
            let checked = self.check_destination(&bucket.name, from).and_then(|()| match from {
                None => self.check_open_uploads(args, &bucket.name),
                Some(_) => Ok(()),
            });
            if let Err(why) = checked {
                self.report(&bucket.name, why);
                continue;
            }
            bucket.leave_out_schedule();
            let problems = self.summary().problems;
            if !self.apply_settings(bucket, true, out)? {
                continue;
            }
            // Without `--ignore-problems`, a migration does not begin if any of the bucket's settings could
            // not be copied. Without its policy or encryption, the bucket could expose objects or store them
            // unencrypted.
            if from.is_none()
                && !args.ignore_problems
                && (self.summary().problems > problems || bucket.has_unread_settings())
            {
                self.report(&bucket.name, "its migration has not begun, because it lacks settings; solve that, or add --ignore-problems");
                continue;
            }
            match self.begin(args, bucket, from) {
                Ok(()) => begun.push(bucket.name.clone()),
                Err(error) => self.report(&bucket.name, error),
            }
        }
        Ok(begun)
    }

    /// Fails unless the bucket is new, empty, or being migrated from a server.
    fn check_destination(&self, bucket: &str, from: Option<&FormerServer>) -> Result<(), String> {
        if let Some(from) = from {
            return if from.location.is_on_volume() {
                Err(format!("it is being migrated from {}", from.location))
            } else {
                Ok(())
            };
        }
        let listing = Listing { bucket, has_versions: true, ..Listing::default() };
        match self.retry(|| Page::fetch(self.destination, &listing, None)) {
            Ok(page) if page.versions.is_empty() => Ok(()),
            Ok(_) => Err("it has objects here already; a live migration needs an empty bucket, so continue without --live".to_owned()),
            Err(AdminClientError::Refused { status: 404, .. }) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn begin(
        &self,
        args: &TaskArgs,
        bucket: &SourceBucket,
        from: Option<&FormerServer>,
    ) -> Result<(), AdminClientError> {
        if self.is_dry_run {
            return Ok(());
        }
        let source = self.live_identity(args, &bucket.name, from)?;
        let region =
            Some(bucket.location()).filter(|location| !location.is_empty()).unwrap_or(&args.source_region);
        let location = RemoteLocation {
            endpoint: source.addresses.first().cloned(),
            region: Some(region.to_owned()),
            bucket: bucket.name.clone(),
            ..RemoteLocation::default()
        };
        let keys = self.source.server()?.credentials();
        let keys = RemoteKeys::AccessKey {
            access_key: keys.access_key.clone(),
            secret_key: keys.secret_key.clone(),
        };
        let bucket = bucket.name.clone();
        let location = Box::new(location);
        self.change(&MigrationRequest::Begin {
            bucket,
            location,
            keys,
            mirror: args.mirror,
            paused: args.paused,
            source,
            replace_source: args.replace_source,
        })
    }

    pub(super) fn change(&self, request: &MigrationRequest) -> Result<(), AdminClientError> {
        self.retry_change(|| self.destination.change_migration(request))
    }

    /// Sends a change with retries. Status 409 is not retried, unless its code is `OperationAborted`.
    pub(super) fn retry_change(
        &self,
        send: impl Fn() -> Result<(), AdminClientError>,
    ) -> Result<(), AdminClientError> {
        let is_final = |error: &AdminClientError| matches!(error, AdminClientError::Refused { status: 409, code, .. } if code != "OperationAborted");
        self.retry(|| match send() {
            Err(error) if is_final(&error) => Ok(Err(error)),
            changed => changed.map(Ok),
        })?
    }
}

/// Prints why a bucket that is or was migrated live is skipped.
pub(super) fn leave_out(live: &LiveMigration) {
    let why = match live.from {
        Some(_) => "it is in a live migration, which --finish ends",
        None => "its live migration was finished",
    };
    tell(format_args!("bucketsctl: {}: left out, because {why}", live.bucket));
}
