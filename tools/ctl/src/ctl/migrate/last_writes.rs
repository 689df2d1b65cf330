//! The [comparison](super::comparison) that ends a live migration.
//!
//! Clients have been using the bucket, so its listing differs from the source's even if nothing is missing. The
//! walk therefore only finds the keys that differ. For each of them, the deployment decides which side has
//! changed it, and copies what only the source has changed.
//!
//! What must hold:
//! - This command writes no object to the bucket, so a deleted object never comes back.
//! - A key is a difference unless a record or its times show that the source has not changed it.

use super::Migration;
use super::compare::{Key, second};
use super::comparison::REMOVED_THERE;
use super::copy::Links;
use super::drive_reader::listed_time;
use super::key_plan::{Job, Live, Mode, NEWER_BUCKET, Pass, doubted};
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::Version;
use buckets_admin_api::{
    BatchJob, CATCH_UP_PATH, CatchUp, CatchUpRequest, FORMER_VERSIONS_MAX, FormerServer, FormerVersion,
};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, S3Connection, S3Request};
use buckets_text::date::parse_rfc3339;
use jiff::fmt::rfc2822;
use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

const BOTH_CHANGED: &str = "both the source and a client here have changed it, and the version here stays current; \
                            make both sides agree, or keep this state with --ignore-problems";
const GONE_THERE: &str = "the source no longer has it; if it was deleted there, --delete deletes it here";
const NEWEST_GONE_THERE: &str = "the source has removed its newest version or delete marker; remove that here, too, \
                                 or keep it with --ignore-problems";
const UNKNOWN: &str = "it differs from the source, and no record tells which side has changed it, because it was migrated \
                       before the upgrade was finished; make both sides agree, or keep this state with --ignore-problems";
const OTHER_METADATA: &str = "the source has replaced its metadata; upload it there once more, or keep the metadata here \
                              with --ignore-problems";
const NO_TRACE: &str = "the source has neither a version nor a delete marker of it";
const EMPTIED: &str = "the bucket at the source is empty";
const TOO_MANY_VERSIONS: &str = "the source does not list it, and it has too many versions to be copied";

/// The pause before a conflict is checked again. A write of the mirror can look like a conflict for a moment.
const CONFLICT_PAUSE: Duration = Duration::from_millis(200);

impl<'a> Migration<'a> {
    /// Compares a bucket with its source, and copies what only the source has changed. Returns whether that
    /// has changed the bucket.
    pub(super) fn copy_last_writes(&self, name: &str, from: &FormerServer, job: Option<&BatchJob>) -> bool {
        let changes = || self.tally.late_keys.load(Ordering::Relaxed);
        let before = changes();
        let not_compared = |why: &dyn std::fmt::Display| {
            self.report(name, format_args!("it cannot be compared with the source: {why}"));
        };
        match self.source.buckets(vec![name.to_owned()], &|_, why| not_compared(why)) {
            Ok(mut buckets) => {
                let live = Live {
                    has_all_keys: from.has_all_keys,
                    mirrors: from.mirror,
                    clock_offset_ms: self.clock_offset_ms(name).unwrap_or(0),
                    began_unix_ms: job.map_or(0, |job| job.started_unix_ms),
                };
                self.walk_buckets(&buckets, Mode::CatchUp(live), ("", ""));
                for bucket in &mut buckets {
                    bucket.leave_out_schedule();
                    self.compare_settings(bucket);
                }
            }
            Err(error) => not_compared(&error),
        }
        changes() > before
    }

    /// Returns by how much the source's clock is ahead. The header `Date` has whole seconds, so clocks that
    /// differ by one second count as equal.
    fn clock_offset_ms(&self, bucket: &str) -> Option<i64> {
        let path = format!("/{bucket}");
        let now = |client: &AdminClient| {
            let head = S3Request { method: "HEAD", path: &path, ..S3Request::default() };
            let answer = S3Connection::new(client).exchange(&head).ok()?;
            Some(rfc2822::parse(answer.header("date")?).ok()?.timestamp().as_second())
        };
        let before = now(self.destination)?;
        let there = now(self.source.server().ok()?)?;
        let after = now(self.destination)?;
        Some(if (before - 1..=after + 1).contains(&there) {
            0
        } else {
            (there - before.midpoint(after)) * 1000
        })
    }

    /// Returns whether the listings show that the bucket has all that the source has of a key.
    pub(super) fn is_imported(&self, bucket: &SourceBucket, live: Live, there: &Key, here: &Key) -> bool {
        let is_same = |(original, copy): (&Version, &Version)| {
            (original.size, &original.etag) == (copy.size, &copy.etag)
                && second(&original.last_modified) == second(&copy.last_modified)
                && !self.may_differ_in_attributes(bucket, original, copy)
        };
        let outline = |key: &Key| (key.objects().len(), key.markers.len(), key.current().is_some());
        live.has_all_keys
            && outline(there) == outline(here)
            && there.objects().iter().zip(here.objects()).all(is_same)
            && self.may_differ_in_metadata((bucket, Mode::CatchUp(live)), there, here).is_none()
    }

    /// Lets the deployment copy what only the source has changed in a key, and fails with any other difference.
    pub(super) fn catch_up(&self, links: &mut Links<'a>, job: Job<'_>, live: Live) -> Result<(), String> {
        let Job { bucket, ref key, ref there, .. } = job;
        if job.pass == Pass::Everything {
            self.comparison.count(there, &Key::default(), true);
        }
        let mut versions = if bucket.has_versions() { former_versions(there) } else { Vec::new() };
        let has_too_many = versions.len() > FORMER_VERSIONS_MAX;
        if has_too_many {
            versions.clear();
        }
        let request = CatchUpRequest {
            bucket: bucket.name.clone(),
            key: key.clone(),
            clock_offset_ms: live.clock_offset_ms,
            versions,
        };
        let mut outcome = self.ask_to_catch_up(&request).map_err(|error| error.to_string())?;
        if outcome == CatchUp::Conflict && live.mirrors {
            thread::sleep(CONFLICT_PAUSE);
            outcome = self.ask_to_catch_up(&request).map_err(|error| error.to_string())?;
        }
        let path = escape_path(&format!("/{}/{key}", bucket.name));
        match outcome {
            CatchUp::Settled if has_too_many && self.find_here(bucket, key)?.objects().len() < 2 => {
                return Err(TOO_MANY_VERSIONS.to_owned());
            }
            CatchUp::Settled => {
                if let Some(here) = &job.here {
                    let step = self
                        .step_for_metadata(links, (bucket, job.mode), &path, there, here)
                        .map_err(|error| error.to_string());
                    // A client may have replaced or deleted the object since the listing.
                    if step != Ok(None) && self.find_here(bucket, key)?.current() == here.current() {
                        return Err(step.err().unwrap_or_else(|| OTHER_METADATA.to_owned()));
                    }
                }
                return self.follow_removed_versions(links, &job, live, &path, false);
            }
            CatchUp::Conflict => return Err(BOTH_CHANGED.to_owned()),
            CatchUp::Unknown => return self.judge_by_time(links, &job, live, &path),
            CatchUp::Removed => self.follow_removal(links, &job, &path)?,
            CatchUp::Copied => {}
        }
        self.tally.late_keys.fetch_add(1, Ordering::Relaxed);
        self.follow_removed_versions(links, &job, live, &path, true)
    }

    fn ask_to_catch_up(&self, request: &CatchUpRequest) -> Result<CatchUp, AdminClientError> {
        let invalid = |error: serde_json::Error| self.destination.answer(error.to_string());
        let body = serde_json::to_vec(request).map_err(invalid)?;
        // A key that cannot be migrated gets one of these statuses, and a retry would not help.
        let answer = self.retry(|| match self.destination.send("POST", CATCH_UP_PATH, &[], &body) {
            Err(error @ AdminClientError::Refused { status: 409 | 501, .. }) => Ok(Err(error)),
            answer => answer.map(Ok),
        })??;
        serde_json::from_slice(&answer).map_err(invalid)
    }

    /// Deletes a key that only the source has removed, if the flags allow that.
    fn follow_removal(&self, links: &mut Links<'a>, job: &Job<'_>, path: &str) -> Result<(), String> {
        // The listing from before the deployment's answer names an object that no client had replaced.
        let current = job.here.as_ref().and_then(Key::current);
        let (Some(current), true) = (current, job.there.is_empty()) else {
            return Err(NEWEST_GONE_THERE.to_owned());
        };
        let created = job.bucket.created.as_deref();
        let doubt = if created.is_some_and(|created| second(&current.last_modified) < second(created)) {
            Some(NEWER_BUCKET)
        } else if job.bucket.has_versions() {
            Some(NO_TRACE)
        } else {
            job.is_emptied.then_some(EMPTIED)
        };
        match doubt {
            Some(why) if !self.deletes_unrecorded => Err(doubted(why)),
            _ if self.may_delete => {
                self.delete(links, path, &current.etag).map_err(|error| error.to_string())
            }
            _ => Err(GONE_THERE.to_owned()),
        }
    }

    /// Fails if the source has removed an old version that was imported, or destroys the copy if the flags allow
    /// that. `is_changed` says that this run has changed the key here since the job's listing.
    fn follow_removed_versions(
        &self,
        links: &mut Links<'a>,
        job: &Job<'_>,
        live: Live,
        path: &str,
        is_changed: bool,
    ) -> Result<(), String> {
        let Job { bucket, ref key, ref there, ref here, .. } = *job;
        let began = listed_time(i128::from(live.began_unix_ms) * 1_000_000);
        let originals: HashSet<_> = there
            .objects()
            .iter()
            .map(|original| (&original.etag, second(&original.last_modified)))
            .collect();
        // An imported version keeps its time, and its id has the hyphens that the ids of clients' writes lack.
        // MinIO gives a folder the id `null` even with versioning.
        let is_imported = |copy: &Version| {
            copy.version_id.contains('-')
                || copy.last_modified < began
                || key.ends_with('/') && copy.version_id == "null" && copy.size == Some(0)
        };
        let is_removed = |copy: &&Version| {
            (is_changed || !copy.is_latest)
                && is_imported(copy)
                && !originals.contains(&(&copy.etag, second(&copy.last_modified)))
        };
        let mut removed = Vec::from_iter(here.iter().flat_map(Key::objects).filter(is_removed));
        if is_changed && !removed.is_empty() && bucket.has_versions() {
            let now = self.find_here(bucket, key)?;
            let is_old_version = |copy: &Version, found: &Version| {
                !found.is_latest
                    && (&found.version_id, &found.last_modified) == (&copy.version_id, &copy.last_modified)
            };
            removed.retain(|copy| now.objects().iter().any(|found| is_old_version(copy, found)));
        }
        match removed.first() {
            Some(copy) if bucket.has_versions() && !self.deletes_versions => {
                Err(format!("version {}: {REMOVED_THERE}", copy.version_id))
            }
            Some(_) if bucket.has_versions() => self.destroy_copies(links, path, there, &removed),
            _ => Ok(()),
        }
    }

    /// Judges a key of which the deployment has no record. The key passes only if every version that the source
    /// has written since the migration began is here, and no object from before that time is current only here.
    fn judge_by_time(
        &self,
        links: &mut Links<'a>,
        job: &Job<'_>,
        live: Live,
        path: &str,
    ) -> Result<(), String> {
        let Job { bucket, ref key, ref there, .. } = *job;
        let here = self.find_here(bucket, key)?;
        let began_unix_ms = i128::from(live.began_unix_ms) + i128::from(live.clock_offset_ms);
        let began = listed_time(began_unix_ms * 1_000_000);
        let pairs = there.pairs(&here);
        let is_lost = |original: &Version| {
            original.last_modified >= began && pairs.iter().all(|(paired, _)| *paired != original)
        };
        let is_mirrored = live.mirrors
            && (here.has_current_of(there) || here.current().is_none() && there.current().is_none());
        let is_deleted_there = there.current().is_none()
            && here.current().is_some_and(|current| {
                live.began_unix_ms == 0
                    || second(&current.last_modified) < second(&began)
                    || pairs.iter().any(|(_, copy)| *copy == current)
            });
        if is_deleted_there || !is_mirrored && there.objects().iter().any(is_lost) {
            return Err(UNKNOWN.to_owned());
        }
        let compared = self.update_attributes(links, (bucket, Mode::Compare), path, there, &here);
        compared.map_err(|(_, why)| why)
    }
}

/// Returns the versions and delete markers of a key, newest first.
fn former_versions(there: &Key) -> Vec<FormerVersion> {
    let mut all = Vec::from_iter(there.objects().iter().rev().chain(&there.markers));
    all.sort_by(|one, other| {
        (other.is_latest, &other.last_modified).cmp(&(one.is_latest, &one.last_modified))
    });
    let former = |version: &Version| FormerVersion {
        id: version.version_id.clone(),
        is_delete_marker: version.size.is_none(),
        modified_unix_ms: parse_rfc3339(&version.last_modified).unwrap_or(0) as u64,
    };
    all.into_iter().map(former).collect()
}
