//! The comparison that ends a migration, and that `bucketsctl compare` runs alone.
//!
//! It is the walk of a copy in the mode [`Mode::Compare`], so whatever a copy would still change is a difference.
//!
//! What must hold:
//! - The comparison writes nothing.
//! - A key that cannot be compared is a difference.
//! - An unchanged object of MinIO costs no request there, and memory grows only with the number of differences.

use super::Migration;
use super::compare::{Key, Step, WRITTEN_HERE, is_unchecked};
use super::copy::Links;
use super::key_plan::{Examined, Job, Mode, Pass};
use crate::ctl::CtlError;
use crate::ctl::configuration::{Outcome, SourceBucket};
use crate::ctl::progress::pace;
use buckets_client::sigv4::escape_path;
use serde::Serialize;
use std::collections::{HashMap, HashSet};
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

const REPLACED_HERE: &str =
    "a client has replaced it here since the migration was finished, or the source has replaced it";
const LEFT_FROM_REHEARSAL: &str = "it is left from before --reopen, and the source does not have it; delete it here, or keep it with --ignore-problems";
pub(super) const REMOVED_THERE: &str =
    "the source no longer has this version; --delete --delete-versions destroys its copy";

/// What a run has compared so far.
#[derive(Default)]
pub(super) struct Comparison {
    has_begun: AtomicBool,
    keys: AtomicU64,
    versions: AtomicU64,
    unchecked_bodies: AtomicU64,
    /// The first bucket that is not compared to its end, and the key up to which it is compared.
    unfinished: Mutex<Option<(String, String)>>,
}

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Compared {
    keys: u64,
    versions: u64,
    /// The number of copies whose bytes no ETag confirms.
    unchecked_bodies: u64,
}

impl Comparison {
    /// Counts a key. If `is_checked` is true, no body stays unchecked.
    pub(super) fn count(&self, there: &Key, here: &Key, is_checked: bool) {
        self.keys.fetch_add(u64::from(!there.is_empty()), Ordering::Relaxed);
        self.versions.fetch_add(there.objects().len() as u64, Ordering::Relaxed);
        if !is_checked {
            let unchecked =
                there.pairs(here).into_iter().filter(|(original, copy)| is_unchecked(original, copy));
            self.unchecked_bodies.fetch_add(unchecked.count() as u64, Ordering::Relaxed);
        }
    }

    /// Sets the counts back to `earlier`, before the same keys are compared again.
    pub(super) fn rewind(&self, earlier: Compared) {
        self.keys.store(earlier.keys, Ordering::Relaxed);
        self.versions.store(earlier.versions, Ordering::Relaxed);
    }

    /// Notes that the keys of `bucket` after the key `after` may not all have been compared.
    pub(super) fn note_unfinished(&self, bucket: &str, after: String) {
        let mut unfinished = lock(&self.unfinished);
        *unfinished = unfinished.take().into_iter().chain([(bucket.to_owned(), after)]).min();
    }

    /// Returns `BUCKET/KEY`, the position after which the comparison has to continue, unless it is complete.
    pub(super) fn unfinished(&self) -> Option<String> {
        lock(&self.unfinished).as_ref().map(|(bucket, after)| format!("{bucket}/{after}"))
    }

    pub(super) fn result(&self) -> Option<Compared> {
        let [keys, versions, unchecked_bodies] =
            [&self.keys, &self.versions, &self.unchecked_bodies].map(|count| count.load(Ordering::Relaxed));
        self.has_begun.load(Ordering::Relaxed).then_some(Compared { keys, versions, unchecked_bodies })
    }
}

impl Compared {
    pub(super) fn write(self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "compared {} keys with {} versions", self.keys, self.versions)?;
        if self.unchecked_bodies > 0 {
            let count = self.unchecked_bodies;
            writeln!(
                out,
                "no ETag confirms the bytes of {count} versions; --read-twice reads them from both sides"
            )?;
        }
        Ok(())
    }
}

/// The problems and differences that a run has reported.
#[derive(Default)]
pub(super) struct Problems {
    /// The reasons, by the name of what they concern.
    named: Mutex<HashMap<String, Vec<String>>>,
    /// `BUCKET/KEY` of each key with a problem in any of its versions.
    keys: Mutex<HashSet<String>>,
}

#[derive(Serialize)]
pub(super) struct Difference {
    name: String,
    why: String,
}

impl Problems {
    /// Adds a problem, and returns whether it is new.
    pub(super) fn add(&self, name: &str, why: &str) -> bool {
        let mut named = lock(&self.named);
        let reasons = named.entry(name.to_owned()).or_default();
        let is_new = reasons.iter().all(|known| known != why);
        reasons.extend(is_new.then(|| why.to_owned()));
        is_new
    }

    pub(super) fn mark(&self, key: String) {
        lock(&self.keys).insert(key);
    }

    /// Returns whether a key or a setting has a problem.
    pub(super) fn has(&self, name: &str) -> bool {
        lock(&self.keys).contains(name) || lock(&self.named).contains_key(name)
    }

    /// Returns all problems, sorted by name.
    pub(super) fn all(&self) -> Vec<Difference> {
        let named = lock(&self.named);
        let of = |(name, reasons): (&String, &Vec<String>)| {
            Vec::from_iter(reasons.iter().map(|why| Difference { name: name.clone(), why: why.clone() }))
        };
        let mut all = Vec::from_iter(named.iter().flat_map(of));
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<'a> Migration<'a> {
    /// Compares the objects of `buckets`, and reports each difference.
    pub(super) fn compare_buckets(&self, buckets: &[SourceBucket]) {
        self.walk_buckets(buckets, Mode::Compare, ("", ""));
    }

    /// Compares the objects of `buckets` in this mode, and begins after a key of a bucket.
    pub(super) fn walk_buckets(&self, buckets: &[SourceBucket], mode: Mode, (first, after): (&str, &str)) {
        self.comparison.has_begun.store(true, Ordering::Relaxed);
        let began = Instant::now();
        let progress = || {
            let keys = self.comparison.keys.load(Ordering::Relaxed);
            let per_second = (keys as f64 / began.elapsed().as_secs_f64()) as u64;
            format!(
                "comparing: {keys} keys, {} differences, {}",
                self.summary().problems,
                pace(per_second, None)
            )
        };
        self.with_workers(progress, |jobs| {
            for bucket in buckets.iter().filter(|bucket| bucket.name.as_str() >= first) {
                let after = if bucket.name == first { after } else { "" };
                self.walk(bucket, mode, Pass::Everything, after, jobs);
                if bucket.may_omit_versions() {
                    self.walk(bucket, mode, Pass::LeftOut, after, jobs);
                }
                if self.is_stopped() {
                    break;
                }
            }
        });
    }

    /// Fails with the first difference of a key. An error contains the id of the version that differs, which
    /// may be empty, and the difference.
    pub(super) fn compare_key(&self, links: &mut Links<'a>, job: Job<'_>) -> Result<(), (String, String)> {
        let Job { bucket, past, .. } = job;
        let name = format!("{}/{}", bucket.name, job.key);
        if self.problems.has(&name) {
            return Ok(());
        }
        let path = escape_path(&format!("/{name}"));
        if self.is_converted(links, &job, &path).map_err(|why| (String::new(), why))? {
            return Ok(());
        }
        let Examined { step, there, here, .. } = self.examine(links, job, &path).map_err(|why| {
            (
                String::new(),
                if past.is_finished && why == WRITTEN_HERE { REPLACED_HERE.to_owned() } else { why },
            )
        })?;
        if let Some(step) = step {
            let (version, why) = difference(&step, &there, &here);
            let hint = if past.is_finished {
                "; a client may have changed it since the migration was finished"
            } else {
                ""
            };
            return Err((version, why + hint));
        }
        if past.is_left_from_rehearsal(&there, &here) {
            return Err((String::new(), LEFT_FROM_REHEARSAL.to_owned()));
        }
        if bucket.has_versions()
            && let Some(copy) = there.copies_of_removed(&here).first()
        {
            return Err((copy.id_of_original().to_owned(), REMOVED_THERE.to_owned()));
        }
        self.update_attributes(links, (bucket, Mode::Compare), &path, &there, &here)?;
        self.read_unchecked(links, &path, &there, &here)
    }

    /// With `--read-twice`, compares the bytes of the copies that no ETag confirms.
    pub(super) fn read_unchecked(
        &self,
        links: &mut Links<'a>,
        path: &str,
        there: &Key,
        here: &Key,
    ) -> Result<(), (String, String)> {
        for (original, copy) in there.pairs(here) {
            if self.reads_twice && is_unchecked(original, copy) {
                let read = self.attempt(links, |links| self.read_both(links, path, original, copy));
                read.map_err(|error| (original.version_id.clone(), error.to_string()))?;
            }
        }
        Ok(())
    }

    /// Reports each setting of a bucket that a run with `--finish` would still change.
    pub(super) fn compare_settings(&self, bucket: &SourceBucket) {
        match bucket.apply(self.destination, true, true) {
            Ok(due) => self.report_due(due),
            Err(error) => self.report(&bucket.name, error),
        }
    }

    /// Reports each user, group, policy and access key that a run with `--users` would still change.
    pub(super) fn compare_users(&self) -> Result<(), CtlError> {
        self.report_due(self.source.copy_users(self.destination, true)?);
        Ok(())
    }

    fn report_due(&self, changes: Vec<Outcome>) {
        for (what, foreseen) in changes.into_iter().filter(|(what, _)| !self.problems.has(what)) {
            match foreseen {
                Ok(()) => self.report(&what, "it differs from the source"),
                Err(error) => self.report(&what, error),
            }
        }
    }
}

/// Describes why `step` is needed, and returns the id of the version that it concerns.
fn difference(step: &Step, there: &Key, here: &Key) -> (String, String) {
    let Some(first) = step.missing.first() else {
        return (String::new(), "it is deleted at the source, but not here".to_owned());
    };
    let pairs = there.pairs(here);
    let has_copy = pairs.iter().any(|(original, _)| *original == first);
    let why = match here.current() {
        Some(current) if pairs.contains(&(first, current)) && step.missing.len() == 1 => {
            "it has other metadata here"
        }
        _ if has_copy => "it is the current version at the source, but not here",
        Some(_) if first.version_id.is_empty() => "the object here is not the one that the source has now",
        _ => "it is missing here",
    };
    (first.version_id.clone(), why.to_owned())
}
