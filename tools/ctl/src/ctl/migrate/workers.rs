//! The threads that bring the keys of a walk up to date, or only name their differences.

use super::Migration;
use super::compare::Step;
use super::copy::{Links, Original};
use super::dry_run::Foreseen;
use super::key_plan::{Examined, Job, Mode, Pass};
use super::summary::Summary;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::progress::{pace, show_progress};
use buckets_client::AdminClientError;
use buckets_client::sigv4::escape_path;
use buckets_tools_node::text::size::ByteSize;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, channel, sync_channel};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The capacity of the queue of keys that wait for a worker thread.
const JOBS_AHEAD: usize = 1000;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

impl<'a> Migration<'a> {
    /// Copies what `buckets` lack at the destination.
    pub(super) fn copy_buckets(&self, buckets: &[SourceBucket]) {
        let began = Instant::now();
        let progress = || {
            let Summary { keys, versions, bytes, .. } = self.summary();
            let per_second = ByteSize((bytes as f64 / began.elapsed().as_secs_f64()) as u64);
            let copied = if self.is_dry_run {
                "to copy".to_owned()
            } else {
                format!("copied, {}", pace(per_second, None))
            };
            format!("{keys} keys compared, {versions} versions ({}) {copied}", ByteSize(bytes))
        };
        // The second pass begins only when all copies of the first pass are complete.
        for pass in [Pass::Everything, Pass::LeftOut] {
            let needs_pass = |bucket: &&SourceBucket| {
                pass == Pass::Everything || !self.is_dry_run && bucket.may_omit_versions()
            };
            if buckets.iter().any(|bucket| needs_pass(&bucket)) {
                self.with_workers(progress, |jobs| {
                    buckets
                        .iter()
                        .filter(needs_pass)
                        .for_each(|bucket| self.walk(bucket, Mode::Copy, pass, "", jobs));
                });
            }
        }
    }

    /// Runs `walk` on a thread of its own, and shows `progress` until the workers have done all jobs that
    /// `walk` has queued.
    pub(super) fn with_workers<'b>(
        &self,
        progress: impl Fn() -> String,
        walk: impl FnOnce(&SyncSender<Job<'b>>) + Send,
    ) {
        let (jobs, queue) = sync_channel::<Job<'b>>(JOBS_AHEAD);
        let queue = Mutex::new(queue);
        let next = &|| queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
        // Nothing is sent on this channel, which closes when the last worker ends.
        let (is_working, end) = channel::<()>();
        thread::scope(|scope| {
            for is_working in std::iter::repeat_n(is_working, self.parallel.into()) {
                scope.spawn(move || {
                    let mut links = self.links();
                    while let Some(job) = next() {
                        self.work(&mut links, job);
                    }
                    drop(is_working);
                });
            }
            scope.spawn(move || walk(&jobs));
            while end.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                show_progress(&self.search.progress().unwrap_or_else(&progress));
            }
            show_progress("");
        });
    }

    /// Does one job, and reports any failure or difference.
    fn work(&self, links: &mut Links<'a>, mut job: Job<'_>) {
        let Job { bucket, mode, .. } = job;
        let key = job.key.clone();
        let after = std::mem::take(&mut job.after);
        let done = match mode {
            _ if self.is_stopped() => Ok(()),
            Mode::Copy => self.bring_up_to_date(links, job),
            Mode::Compare => self.compare_key(links, job),
            Mode::CatchUp(live) => self.catch_up(links, job, live).map_err(|why| (String::new(), why)),
        };
        if self.is_stopped() && mode == Mode::Compare {
            self.comparison.note_unfinished(&bucket.name, after);
        }
        if let Err((version, why)) = done {
            self.report_key(bucket, &key, &version, why);
        }
    }

    /// Reports a problem with a key, or with one of its versions if `version` is not empty.
    pub(super) fn report_key(&self, bucket: &SourceBucket, key: &str, version: &str, why: String) {
        if self.is_stopped() {
            return;
        }
        let name = format!("{}/{key}", bucket.name);
        self.report(
            &if version.is_empty() { name.clone() } else { format!("{name}, version {version}") },
            why,
        );
        self.problems.mark(name);
    }

    /// Copies, deletes or frees one key as needed. An error contains the id of the failed version (possibly
    /// empty) and the reason.
    fn bring_up_to_date(&self, links: &mut Links<'a>, job: Job<'_>) -> Result<(), (String, String)> {
        let bucket = job.bucket;
        let key = job.key.clone();
        let path = escape_path(&format!("/{}/{key}", bucket.name));
        let Examined { step, there, here, lacks_archived } =
            self.examine(links, job, &path).map_err(|why| (String::new(), why))?;
        // The tags and locks come first, so that a failed copy does not leave an old version unprotected.
        let updated = self.update_attributes(links, (bucket, Mode::Copy), &path, &there, &here);
        let mut foreseen: Vec<Foreseen> = Vec::new();
        match step {
            Some(step) if self.is_dry_run => foreseen = self.foresee(links, &path, step)?,
            Some(step) => {
                self.carry_out(links, &path, &step, here.current().map(|current| current.etag.clone()))?
            }
            None => {}
        }
        updated?;
        if self.frees_source && !lacks_archived && !self.is_stopped() {
            self.free(links, bucket, &key, &path, &foreseen)
                .map_err(|why| (String::new(), format!("not freed: {why}")))?;
        }
        Ok(())
    }

    /// Performs the copies and the deletion in `step`. `current` is the ETag of the current object at the
    /// destination.
    pub(super) fn carry_out(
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
            let original =
                Original { path, version, current: current.as_deref(), is_moved: self.frees_source };
            let copied = if step.is_repeated {
                self.write_copy(links, &original)
            } else {
                self.copy(links, &original)
            };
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
}
