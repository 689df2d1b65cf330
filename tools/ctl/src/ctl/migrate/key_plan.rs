//! Determines what must be copied or deleted for each key of a bucket.
//!
//! What must hold:
//! - If the listings are inconclusive for a key, the servers are queried for that key before anything is
//!   copied, deleted or reported.
//! - Without `--delete-unrecorded`, a key that is missing at the source counts as deleted only if this same
//!   source bucket once contained it, and `--free-source` cannot have removed it.

use super::Migration;
use super::compare::{Key, Step, is_unchecked, plan};
use super::copy::Links;
use super::keys::{Keys, Pair, Pairs};
use super::source::{Reader, Source};
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::{Listing, Marker, Page, Version};
use crate::ctl::progress::show_progress;
use buckets_client::{AdminClient, AdminClientError};
use buckets_minio_drives::Drives;
use buckets_tools_node::text::escape::tell;
use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;
use std::thread;

const LEFTOVERS: &str = "some drives have a version that was deleted or never completed; it is not copied, and the files of this key stay";
const NEWER_HERE: &str = "the object here is a copy of a newer one than the source has; to replace it, delete that version here, then run the command again";
const MOVED_HERE: &str = "the object here came with --free-source, and may be the only copy; to replace it, delete it here, then run the command again";
const NO_MARKER: &str = "the source has neither a version nor a delete marker of it, as after --free-source";
pub(super) const NEWER_BUCKET: &str = "the bucket at the source was created after this object, as happens on a drive that is new or not mounted";
const UNMARKED: &str =
    "an earlier release has copied it, and has not recorded whether --free-source removed it";
const EMPTIED: &str = "the bucket at the source is empty, as after --free-source or the loss of its files";

const OTHER_SOURCE: &str = "the source does not have it, but the bucket also has copies from another store";
const GONE_FROM_DRIVES: &str = "the drives no longer have it; if it was deleted there, delete it here, too";

/// What a walk over both listings does about a difference.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    Copy,
    /// Names the difference, and writes nothing.
    Compare,
    /// Lets the deployment copy what only the source of a live migration has changed, and names the rest.
    CatchUp(Live),
}

/// What the comparison has to know about a bucket's live migration.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Live {
    /// Whether the job has imported all keys. Until then, the bucket's listing includes the source's listing.
    pub(super) has_all_keys: bool,
    pub(super) mirrors: bool,
    /// The milliseconds by which the source's clock is ahead of the deployment's clock.
    pub(super) clock_offset_ms: i64,
    /// When the migration began, by the deployment's clock, or 0 if that is not known.
    pub(super) began_unix_ms: u64,
}

/// Which listings are compared.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Pass {
    /// Compares the listings of all versions, or of the current objects if the bucket is unversioned.
    Everything,
    /// Compares the listings of current objects, to find objects that the source omitted from its listing of
    /// versions.
    LeftOut,
}

/// What the record of a bucket's migration tells about the objects at the destination.
#[derive(Clone, Copy, Default)]
pub(super) struct Past {
    /// Whether applications have been using the bucket since the migration finished.
    pub(super) is_finished: bool,
    /// Whether an object that is no copy is left from a rehearsal.
    pub(super) is_after_rehearsal: bool,
    had_other_source: bool,
}

/// A key that a worker thread must examine, and possibly copy or delete.
pub(super) struct Job<'b> {
    pub(super) bucket: &'b SourceBucket,
    pub(super) mode: Mode,
    pub(super) pass: Pass,
    /// The key after which an interrupted comparison has to continue, so that it does not skip this job.
    pub(super) after: String,
    pub(super) key: String,
    /// The versions of the key in the source's listing.
    pub(super) there: Key,
    /// Whether `there` is known to contain all of the key's versions at the source. An empty `there` never
    /// proves that the key is absent, even if this is true.
    pub(super) is_whole: bool,
    /// The versions of the key at the destination, or `None` if they have not been listed yet.
    pub(super) here: Option<Key>,
    /// Whether the source bucket is empty although the destination holds several copies from it, which
    /// suggests that the source has lost its objects.
    pub(super) is_emptied: bool,
    pub(super) past: Past,
}

/// The result of examining a key: the work that is needed to bring it up to date.
#[derive(Default)]
pub(super) struct Examined {
    /// The copies and deletion to perform, or `None` if there is nothing to do.
    pub(super) step: Option<Step>,
    /// The versions at the source and at the destination from which `step` follows.
    pub(super) there: Key,
    pub(super) here: Key,
    /// Whether unreadable archived versions were reported and excluded from `step`.
    pub(super) lacks_archived: bool,
}

/// One walk over the listings of a bucket.
struct Walk<'w, 'b> {
    bucket: &'b SourceBucket,
    mode: Mode,
    pass: Pass,
    jobs: &'w SyncSender<Job<'b>>,
    past: Past,
    /// The last key that the walk has passed.
    after: String,
}

impl Past {
    /// Returns whether a rehearsal has left a current object of which the source has no version.
    pub(super) fn is_left_from_rehearsal(self, there: &Key, here: &Key) -> bool {
        self.is_after_rehearsal
            && there.current().is_none()
            && here.current().is_some_and(|current| !current.is_moved())
    }
}

impl<'b> Walk<'_, 'b> {
    /// Returns a job for a key whose versions are not known yet.
    fn job(&self, key: &str) -> Job<'b> {
        let Walk { bucket, mode, pass, past, .. } = *self;
        let key = key.to_owned();
        let after = self.after.clone();
        Job {
            bucket,
            mode,
            pass,
            after,
            key,
            there: Key::default(),
            is_whole: false,
            here: None,
            is_emptied: false,
            past,
        }
    }

    fn send(&self, job: Job<'b>) -> Result<(), String> {
        self.jobs.send(job).map_err(|_| "all threads that copy objects have stopped".to_owned())
    }
}

impl<'a> Migration<'a> {
    /// Walks the listings of a bucket on both sides, from the key `after` on, and queues a job for each key that
    /// may differ.
    pub(super) fn walk<'b>(
        &self,
        bucket: &'b SourceBucket,
        mode: Mode,
        pass: Pass,
        after: &str,
        jobs: &SyncSender<Job<'b>>,
    ) {
        let has_versions = bucket.has_versions() && pass == Pass::Everything;
        let listing =
            Listing { bucket: &bucket.name, start_after: after, has_versions, ..Listing::default() };
        let mut walk = Walk { bucket, mode, pass, jobs, past: Past::default(), after: after.to_owned() };
        let walked = thread::scope(|scope| {
            let record =
                self.stored_record(&bucket.name).map_err(|error| error.to_string())?.unwrap_or_default();
            walk.past = Past {
                is_finished: record.is_finished,
                is_after_rehearsal: record.was_rehearsed && !record.is_finished,
                had_other_source: record.had_other_source,
            };
            let here = Keys::fetched_ahead(scope, self.pages_here(listing));
            match self.source {
                Source::Server(client) => {
                    let of_source = Listing { has_metadata: self.needs_listed_metadata(bucket), ..listing };
                    let mut there = Keys::fetched_ahead(scope, self.pages_there(client, of_source));
                    let is_emptied = after.is_empty()
                        && there.peek()?.is_none()
                        && (matches!(mode, Mode::CatchUp(_))
                            || has_several_copies(Keys::new(self.pages_here(listing)))?);
                    if pass == Pass::Everything {
                        self.add_unlisted_keys(&mut there, client, bucket, after)?;
                    }
                    self.walk_server(&mut walk, Pairs::new(there, here), is_emptied)
                }
                Source::Drives(drives) => self.walk_drives(&mut walk, drives, here),
            }
        });
        if mode == Mode::Compare && (self.is_stopped() || walked.is_err()) {
            self.comparison.note_unfinished(&bucket.name, walk.after);
        }
        if let Err(why) = walked
            && !self.is_stopped()
        {
            self.report(&bucket.name, why);
        }
    }

    fn walk_server(
        &self,
        walk: &mut Walk<'_, '_>,
        mut pairs: Pairs<'_>,
        is_emptied: bool,
    ) -> Result<(), String> {
        let Walk { bucket, mode, pass, .. } = *walk;
        while !self.is_stopped() {
            let Some(Pair { key, there, here }) = pairs.next()? else { break };
            // In a versioned bucket, the source's entries for this key count as complete only if they include
            // the newest version. The source may return that version at another position of its listing.
            let is_whole = pass == Pass::Everything && there.iter().any(|version| version.is_latest)
                || !bucket.has_versions();
            let is_listed = !there.is_empty();
            let there = Key::from_versions(there);
            match (pass, here) {
                (Pass::LeftOut, here) => {
                    let is_found = here.is_some_and(|here| here.has_current_of(&there)) || !is_listed;
                    if !is_found && !self.problems.has(&format!("{}/{key}", bucket.name)) {
                        walk.send(Job { there, is_whole, is_emptied, ..walk.job(&key) })?;
                    }
                }
                (Pass::Everything, Some(here))
                    if (is_whole || !is_listed) && self.is_settled(walk, &there, &here) =>
                {
                    self.count(mode, &there, &here);
                }
                (Pass::Everything, here) => {
                    let is_whole = is_whole || !is_listed && !bucket.may_omit_versions();
                    walk.send(Job { there, is_whole, here, is_emptied, ..walk.job(&key) })?;
                }
            }
            // Other servers may list their keys out of order, so their comparison continues with a whole bucket.
            if bucket.is_of_minio() {
                walk.after = key;
            }
        }
        Ok(())
    }

    /// Returns whether the listings alone show that a key needs no work.
    fn is_settled(&self, walk: &Walk<'_, '_>, there: &Key, here: &Key) -> bool {
        let Walk { bucket, mode, past, .. } = *walk;
        if mode == Mode::Compare && past.is_left_from_rehearsal(there, here) {
            return false;
        }
        if let Mode::CatchUp(live) = mode {
            return self.is_imported(bucket, live, there, here);
        }
        let looks_for_removed = bucket.has_versions() && (mode == Mode::Compare || self.deletes_versions);
        let is_equal = |(original, copy): &(&Version, &Version)| {
            !self.may_differ_in_attributes(bucket, original, copy)
                && !(mode == Mode::Compare && self.reads_twice && is_unchecked(original, copy))
        };
        plan(there, here, self.may_delete) == Ok(None)
            && there.pairs(here).iter().all(is_equal)
            && self.may_differ_in_metadata((bucket, mode), there, here).is_none()
            && (!looks_for_removed || there.copies_of_removed(here).is_empty())
    }

    /// Queues a job for each key on the drives, whose versions the worker threads then read. Keys that exist
    /// only at the destination are kept, because `--free-source` may have removed them from the drives.
    fn walk_drives(
        &self,
        walk: &mut Walk<'_, '_>,
        drives: &Drives,
        mut here: Keys<'_>,
    ) -> Result<(), String> {
        let Walk { bucket, mode, past, .. } = *walk;
        let only_here = |key: &str, copies: Key| {
            let is_left = !self.frees_source && past.is_left_from_rehearsal(&Key::default(), &copies);
            if mode != Mode::Compare || !is_left && !self.is_gone_from_drives(&copies) {
                return;
            }
            match drives.has_files().then(|| drives.key(&bucket.name, key)) {
                // A folder is listed as a key only while it is empty, and is not gone when it gets files.
                Some(Ok(found)) if key.ends_with('/') && !found.versions.is_empty() => {}
                // A file in a folder that cannot be read may still exist.
                Some(Err(why)) => self.report_key(bucket, key, "", why.to_string()),
                _ => self.report_key(bucket, key, "", GONE_FROM_DRIVES.to_owned()),
            }
        };
        let start = walk.after.clone();
        for key in drives.keys(&bucket.name, "") {
            match key {
                _ if self.is_stopped() => return Ok(()),
                Ok(key) if key <= start => {}
                Ok(key) => {
                    let here = Some(here.skip_to(Some(&key), only_here)?);
                    walk.send(Job { here, ..walk.job(&key) })?;
                    walk.after = key;
                }
                Err((prefix, why)) => self.report(&format!("{}/{prefix}", bucket.name), why),
            }
        }
        // A run with `--finish` searches only during its comparison, unless it is a dry run, which has none.
        if mode == Mode::Compare || !self.is_final || self.is_dry_run {
            drives.find_plain_files(&bucket.name, &mut |path, why| self.report(&path.to_string_lossy(), why));
        }
        if mode == Mode::Compare { here.skip_to(None, only_here).map(drop) } else { Ok(()) }
    }

    /// Returns whether the copies of a key that the drives do not have are a difference.
    fn is_gone_from_drives(&self, here: &Key) -> bool {
        !self.frees_source && here.current().is_some_and(Version::follows_source)
    }

    /// Determines what must be copied or deleted for a job's key.
    pub(super) fn examine(
        &self,
        links: &mut Links<'a>,
        Job { bucket, mode, pass, key, mut there, is_whole, here, is_emptied, past, .. }: Job<'_>,
        path: &str,
    ) -> Result<Examined, String> {
        match &mut links.source {
            Reader::Drives(reader) => {
                reader.load(bucket, &key)?;
                if reader.key.leftovers > 0 && (mode == Mode::Copy || self.is_dry_run) {
                    show_progress("");
                    tell(format_args!("bucketsctl: {}/{key}: {LEFTOVERS}", bucket.name));
                }
                there = reader.listed();
                if there.is_empty() {
                    let is_gone =
                        mode == Mode::Compare && here.is_some_and(|here| self.is_gone_from_drives(&here));
                    return if is_gone { Err(GONE_FROM_DRIVES.to_owned()) } else { Ok(Examined::default()) };
                }
            }
            &mut Reader::Server(client, _) => {
                // The key was missing from the source's listing at this position. If the source has the key
                // after all, the listing will return the key later, and another job will handle it.
                if there.is_empty() && self.is_at_source(links, path).map_err(|error| error.to_string())? {
                    return Ok(Examined::default());
                }
                if !is_whole {
                    let listing = Listing {
                        has_metadata: self.needs_listed_metadata(bucket),
                        ..listing_of(bucket, &key)
                    };
                    // Lists the key again, but keeps the earlier entries if nothing is found: SeaweedFS lists
                    // no versions of an object that represents a folder.
                    there = Some(Keys::new(self.pages_there(client, listing)).find(&key, false)?)
                        .filter(|found| !found.is_empty())
                        .unwrap_or(there);
                }
            }
        }
        let mut here = here.map_or_else(|| self.find_here(bucket, &key), Ok)?;
        if there.is_empty()
            && self.has_unlisted_versions(links, bucket, path, &here).map_err(|error| error.to_string())?
        {
            return Ok(Examined::default());
        }
        let needs_record = there.is_empty() && !self.deletes_unrecorded;
        let doubt = match needs_record {
            false => None,
            true if past.had_other_source => Some(OTHER_SOURCE),
            true => doubt_of_deletion(bucket, &here, is_emptied),
        };
        if mode == Mode::Copy && self.deletes_versions && bucket.has_versions() {
            let removed = there.copies_of_removed(&here);
            if !removed.is_empty() {
                doubt.map_or(Ok(()), |why| Err(doubted(why)))?;
                self.destroy_copies(links, path, &there, &removed)?;
                here = self.find_here(bucket, &key)?;
            }
        }
        let lacks_archived = self.leave_out_archived(links, (bucket, &key), path, &mut there, &here)?;
        let step = match plan(&there, &here, self.may_delete && mode == Mode::Copy) {
            Ok(None) => Ok(self
                .step_for_metadata(links, (bucket, mode), path, &there, &here)
                .map_err(|error| error.to_string())?),
            step => step,
        };
        if pass == Pass::Everything || step != Ok(None) {
            self.count(mode, &there, &here);
        }
        // If the destination has a copy of a newer original, the source is probably outdated or a different
        // one. A server with versioning is exempt: it may have removed the newer version, whose copy stays at
        // the destination.
        // Files are exempt, too, because programs give a file any time.
        let may_be_outdated =
            !self.source.has_files() && (matches!(self.source, Source::Drives(_)) || !bucket.has_versions());
        if may_be_outdated && !there.is_empty() && step != Ok(None) && here.has_newer_than(&there) {
            return Err(NEWER_HERE.to_owned());
        }
        if let Some(why) = doubt
            && step != Ok(None)
        {
            return Err(doubted(why));
        }
        if matches!(step, Ok(Some(_)))
            && !bucket.has_versions()
            && here.current().is_some_and(Version::is_moved)
        {
            return Err(MOVED_HERE.to_owned());
        }
        Ok(Examined { step: step?, there, here, lacks_archived })
    }

    /// Reports the archived noncurrent versions that the source cannot read, and removes them from `there`.
    /// Returns whether there were any.
    fn leave_out_archived(
        &self,
        links: &mut Links<'a>,
        (bucket, key): (&SourceBucket, &str),
        path: &str,
        there: &mut Key,
        here: &Key,
    ) -> Result<bool, String> {
        let mut lacks_any = false;
        for version in there.archived_without_copy(here) {
            let begun = self.attempt(links, |links| links.source.begin(path, &version));
            links.source.close();
            match begun {
                Ok(_) => {}
                Err(why @ (AdminClientError::Refused { .. } | AdminClientError::Unsuitable(_))) => {
                    self.report_key(
                        bucket,
                        key,
                        &version.version_id,
                        format!("this archived version is left out: {why}"),
                    );
                    there.leave_out(&version);
                    lacks_any = true;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(lacks_any)
    }

    /// Counts a compared key, and its delete markers and storage classes that are not copied.
    fn count(&self, mode: Mode, there: &Key, here: &Key) {
        if mode != Mode::Copy {
            // The destination has checked each plain file against a checksum, and each body of a live migration.
            let is_checked = self.reads_twice || self.source.is_plain() || mode != Mode::Compare;
            return self.comparison.count(there, here, is_checked);
        }
        self.tally.keys.fetch_add(1, Ordering::Relaxed);
        self.tally.left_out_markers.fetch_add(there.left_out_markers as u64, Ordering::Relaxed);
        self.tally.left_out_classes.fetch_add(there.with_storage_class() as u64, Ordering::Relaxed);
    }

    /// Lists the versions of a key that the destination has at this moment.
    pub(super) fn find_here(&self, bucket: &SourceBucket, key: &str) -> Result<Key, String> {
        Keys::new(self.pages_here(listing_of(bucket, key))).find(key, true)
    }

    /// Returns a function that fetches the pages of a listing at the source.
    pub(super) fn pages_there(
        &self,
        client: &AdminClient,
        listing: Listing<'_>,
    ) -> impl FnMut(Option<&Marker>) -> Result<Page, String> + Send {
        let fetch = move |after: Option<&Marker>| match Page::fetch(client, &listing, after) {
            // MinIO uses the names of metadata as names of XML elements, even if that makes the page ill-formed.
            Err(AdminClientError::Answer { .. }) if listing.has_metadata => {
                Page::fetch(client, &Listing { has_metadata: false, ..listing }, after)
            }
            fetched => fetched,
        };
        move |after| self.retry(|| fetch(after)).map_err(|error| error.to_string())
    }

    /// Returns a function that fetches the pages of a listing at the destination, with their metadata.
    fn pages_here(&self, listing: Listing<'_>) -> impl FnMut(Option<&Marker>) -> Result<Page, String> + Send {
        let listing = Listing { has_metadata: true, ..listing };
        move |after| match self.retry(|| Page::fetch(self.destination, &listing, after)) {
            // A run that writes nothing has not created the bucket, so a missing bucket counts as empty.
            Err(AdminClientError::Refused { status: 404, .. }) if self.is_dry_run => {
                Ok(Page { versions: Vec::new(), folders: Vec::new(), next: None })
            }
            fetched => fetched.map_err(|error| error.to_string()),
        }
    }
}

/// Returns whether `--delete` would remove more than one object if the source were empty. One object is not
/// suspicious, because deleting the only object of a bucket is normal.
fn has_several_copies(mut here: Keys<'_>) -> Result<bool, String> {
    let mut count = 0;
    while count < 2
        && let Some(key) = here.next()?
    {
        count += usize::from(key.current().is_some_and(Version::follows_source));
    }
    Ok(count == 2)
}

/// Returns a reason to doubt that a key missing from the source was really deleted there, or `None` if there
/// is no such reason.
fn doubt_of_deletion(bucket: &SourceBucket, here: &Key, is_emptied: bool) -> Option<&'static str> {
    if bucket.created.as_deref().is_some_and(|created| here.has_older_than(created)) {
        Some(NEWER_BUCKET)
    } else if bucket.has_versions() && bucket.may_be_of_minio {
        Some(NO_MARKER)
    } else if bucket.may_be_of_minio && !here.current().is_some_and(Version::is_only_copied) {
        Some(UNMARKED)
    } else if is_emptied {
        Some(EMPTIED)
    } else {
        None
    }
}

pub(super) fn doubted(why: &str) -> String {
    format!("{why}, so this may be the only copy; if it was deleted there, add --delete --delete-unrecorded")
}

/// Returns the narrowest listing request that includes `key`.
fn listing_of<'l>(bucket: &'l SourceBucket, key: &'l str) -> Listing<'l> {
    let has_versions = bucket.has_versions();
    Listing { bucket: &bucket.name, prefix: key, has_versions, is_shallow: true, ..Listing::default() }
}
