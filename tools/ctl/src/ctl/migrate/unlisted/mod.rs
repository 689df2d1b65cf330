//! Finds the keys that MinIO serves, but does not list.
//!
//! MinIO stores a key as a folder with the file `xl.meta`, and its listings do not descend into such a folder. So
//! `a/b` is *unlisted* while MinIO has any version of `a`.
//!
//! The S3 API cannot find these keys. A listing with the prefix `a/` is empty, because MinIO sees that the folder
//! `a` is an object. The counts of MinIO's scanner do not reveal the keys either: with several drives, the counts
//! omit them, too. The search therefore uses the admin request `inspect-data`, which returns the files that match
//! a glob from all drives:
//!
//! 1. [`paths`] lists the bucket, and divides the folders of its objects into batches.
//! 2. [`globs`] covers a batch with few globs.
//! 3. [`inspect`] fetches the `xl.meta` files below the folders that each glob matches. Usually there are none.
//! 4. [`found`] collects these files. The reader of MinIO's drives determines each key's versions from them, and
//!    the S3 API serves these versions by their ids.
//!
//! What must hold:
//! - Keys are returned in byte order, so that they can join the source's listing.
//! - A search that may have missed a key is reported as a problem. MinIO leaves out offline drives without an
//!   error, so the drives are counted before and after each batch.
//! - Memory holds one batch and [`FOUND_BYTES_MAX`] of metadata. If a batch has more unlisted keys, it is
//!   searched again for the rest.

mod found;
mod globs;
mod inspect;
mod paths;

use super::Migration;
use super::compare::Key;
use super::copy::Links;
use super::drive_reader::listed_versions;
use super::keys::Keys;
use super::removed_versions::is_removed;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::{Listing, Version};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, S3Connection, S3Request};
use buckets_minio_drives::{MetadataFile, RemoteDrives};
use found::Found;
use inspect::Inspector;
use paths::Paths;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

const FOUND_BYTES_MAX: usize = 64 << 20;
/// The number of globs that MinIO expands at the same time, unless `--parallel` is lower.
const REQUESTS_AT_ONCE_MAX: usize = 8;

/// What the searches of a run have done so far.
#[derive(Default)]
pub(super) struct SearchTally {
    is_running: AtomicBool,
    /// The number of listed objects below which the present search has looked.
    objects: AtomicU64,
    /// The number of keys that the last search of each bucket has found. `--finish` searches more than once.
    keys: Mutex<BTreeMap<String, u64>>,
    requests: AtomicU64,
    micros: AtomicU64,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Searched {
    unlisted_keys: u64,
    requests: u64,
    seconds: f64,
}

impl SearchTally {
    /// Returns the line of progress while the walk waits for the search.
    pub(super) fn progress(&self) -> Option<String> {
        let objects = self.objects.load(Ordering::Relaxed);
        let is_running = self.is_running.load(Ordering::Relaxed);
        is_running
            .then(|| format!("searching for keys that MinIO does not list: below {objects} objects so far"))
    }

    /// Returns `None` if no bucket was searched.
    pub(super) fn result(&self) -> Option<Searched> {
        let unlisted_keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner).values().sum();
        let [requests, micros] = [&self.requests, &self.micros].map(|count| count.load(Ordering::Relaxed));
        (micros > 0).then(|| Searched { unlisted_keys, requests, seconds: micros as f64 / 1e6 })
    }
}

impl Searched {
    pub(super) fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let Searched { unlisted_keys, requests, seconds } = self;
        writeln!(
            out,
            "found {unlisted_keys} keys that MinIO does not list, with {requests} requests in {seconds:.1} s"
        )
    }
}

/// The search in one bucket.
struct Search<'a> {
    migration: &'a Migration<'a>,
    client: &'a AdminClient,
    bucket: &'a SourceBucket,
    inspector: Inspector<'a>,
    paths: Paths<'a>,
    /// The drives as they were after the last batch. `None` before the first batch.
    drives: Option<RemoteDrives>,
    /// The globs of the present batch below which keys were found.
    globs: Vec<String>,
    found: Found,
    /// Only greater keys are returned.
    last_key: String,
}

impl<'a> Migration<'a> {
    /// Adds the unlisted keys after the key `after` to `listing`, the source's listing of `bucket`. A run that is
    /// not the last one only checks that the search is possible.
    pub(super) fn add_unlisted_keys<'k>(
        &'k self,
        listing: &mut Keys<'k>,
        client: &'k AdminClient,
        bucket: &'k SourceBucket,
        after: &str,
    ) -> Result<(), String> {
        if self.loses_unlisted_keys || !self.is_minio(client, bucket) {
            return Ok(());
        }
        // In FS mode, `a` is a file, so there is no key `a/b` beside it.
        if self.server_identity(client).is_ok_and(|server| server.is_in_fs_mode) {
            return Ok(());
        }
        let inspector = Inspector::new(self, client, &bucket.name);
        if !self.is_final {
            if listing.peek()?.is_some()
                && let Err(why) = inspector.drives()
            {
                self.report_failed_search(bucket, why);
            }
            return Ok(());
        }
        let whole =
            Listing { bucket: &bucket.name, has_versions: bucket.has_versions(), ..Listing::default() };
        let mut search = Search {
            migration: self,
            client,
            bucket,
            inspector,
            paths: Paths::new(Keys::new(self.pages_there(client, whole))),
            drives: None,
            globs: Vec::new(),
            found: Found::new(FOUND_BYTES_MAX),
            last_key: after.to_owned(),
        };
        let mut keys = 0;
        let tally = &self.search;
        tally.objects.store(0, Ordering::Relaxed);
        listing.merge(move || {
            let began = Instant::now();
            tally.is_running.store(true, Ordering::Relaxed);
            let next = search.next();
            tally.is_running.store(false, Ordering::Relaxed);
            tally.micros.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
            keys += u64::from(matches!(next, Ok(Some(_))));
            tally.keys.lock().unwrap_or_else(PoisonError::into_inner).insert(bucket.name.clone(), keys);
            match next {
                // After a failed search, the listed keys are still copied and compared.
                Err(why) if !self.is_stopped() => {
                    self.report_failed_search(bucket, why);
                    Ok(None)
                }
                next => next,
            }
        })
    }

    /// Returns whether the source is MinIO. If the list of buckets has not shown that, the header `Server` decides.
    fn is_minio(&self, client: &AdminClient, bucket: &SourceBucket) -> bool {
        let path = escape_path(&format!("/{}", bucket.name));
        let head = S3Request { method: "HEAD", path: &path, ..S3Request::default() };
        let is_named = || {
            let answer = self.retry(|| S3Connection::new(client).exchange(&head));
            answer.is_ok_and(|answer| answer.header("server").is_some_and(|name| name.starts_with("MinIO")))
        };
        bucket.is_of_minio() || bucket.may_be_of_minio && is_named()
    }

    fn report_failed_search(&self, bucket: &SourceBucket, why: impl Display) {
        if !self.is_stopped() {
            let problem = format!(
                "cannot see all keys, because MinIO does not list a key a/b beside an object a, and the search for such keys \
                 has failed: {why}; the search needs the right admin:InspectData (part of admin:*), a MinIO that is not too \
                 old, and all its drives online; to leave such keys behind, add --lose-unlisted-keys"
            );
            self.report(&bucket.name, problem);
        }
    }

    /// Returns whether a key that a run without a search has not found in the source's listing is an unlisted key
    /// whose newest version is a delete marker. The source then still has the original of a copy in `here`.
    pub(super) fn has_unlisted_versions(
        &self,
        links: &mut Links<'a>,
        bucket: &SourceBucket,
        path: &str,
        here: &Key,
    ) -> Result<bool, AdminClientError> {
        if !bucket.has_versions() || !bucket.is_of_minio() || self.is_final && !self.loses_unlisted_keys {
            return Ok(false);
        }
        let nothing = Key::default();
        for copy in nothing.copies_of_removed(here).iter().rev() {
            if !self.attempt(links, |links| is_removed(links, path, &nothing, copy.id_of_original()))? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Search<'_> {
    /// Returns the versions of the next unlisted key, or `None` at the end of the bucket.
    fn next(&mut self) -> Result<Option<Vec<Version>>, String> {
        loop {
            while let Some(drives) = &self.drives
                && let Some((key, files)) = self.found.pop()
            {
                let versions = self.versions(drives, &key, &files);
                self.last_key = key;
                match versions {
                    // The files are leftovers on too few drives.
                    Ok(versions) if versions.is_empty() => {}
                    Ok(versions) => return Ok(Some(versions)),
                    Err(why) if self.migration.is_stopped() => return Err(why),
                    Err(why) => self.migration.report_key(self.bucket, &self.last_key, "", why),
                }
            }
            if self.migration.is_stopped() {
                return Err("interrupted".to_owned());
            }
            if !self.found.has_dropped() {
                self.migration
                    .search
                    .objects
                    .fetch_add(self.paths.batch().paths.len() as u64, Ordering::Relaxed);
                self.paths.advance()?;
                let batch = self.paths.batch();
                if batch.paths.is_empty() {
                    return Ok(None);
                } else if batch.after.is_some_and(|after| *after <= *self.last_key) {
                    continue;
                }
                self.globs = batch.globs();
            }
            self.search_batch().map_err(|error| error.to_string())?;
        }
    }

    /// Collects the smallest keys after `last_key` below the objects that `globs` match.
    fn search_batch(&mut self) -> Result<(), AdminClientError> {
        let Search { inspector, last_key, .. } = &*self;
        let drives = match &self.drives {
            Some(drives) => drives,
            None => &inspector.drives()?,
        };
        let end = self.paths.batch().after;
        let found = Mutex::new(Found::new(FOUND_BYTES_MAX));
        let queue = Mutex::new(self.globs.iter());
        let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
        let work = || {
            let mut with_keys = Vec::new();
            while let Some(glob) = next() {
                let mut has_keys = false;
                inspector.keys_below(drives, glob, |key, file| {
                    // A key beyond the batch can match if it was written after the listing.
                    if key > *last_key && end.is_none_or(|end| *key < *end) {
                        has_keys = true;
                        let bytes = file.bytes();
                        found.lock().unwrap_or_else(PoisonError::into_inner).add(key, file, bytes);
                    }
                })?;
                with_keys.extend(has_keys.then(|| glob.clone()));
            }
            Ok(with_keys)
        };
        let threads = REQUESTS_AT_ONCE_MAX.min(self.migration.parallel.into()).min(self.globs.len());
        let with_keys: Result<Vec<Vec<String>>, AdminClientError> = thread::scope(|scope| {
            let workers = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
            let results = workers.into_iter().map(|worker| worker.join());
            results.map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        });
        self.globs = with_keys?.concat();
        self.drives = Some(self.inspector.drives()?);
        self.found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
        Ok(())
    }

    /// Returns the versions of a key as MinIO would list them.
    fn versions(
        &self,
        drives: &RemoteDrives,
        key: &str,
        files: &[MetadataFile],
    ) -> Result<Vec<Version>, String> {
        let stored = drives.key(&self.bucket.name, key, files);
        let stored = stored
            .map_err(|why| format!("MinIO does not list it, and its metadata cannot be read: {why}"))?;
        let path = escape_path(&format!("/{}/{key}", self.bucket.name));
        let mut connection = S3Connection::new(self.client);
        let mut versions = listed_versions(&stored);
        for (version, stored) in versions.iter_mut().zip(&stored.versions) {
            key.clone_into(&mut version.key);
            if !self.bucket.has_versions() {
                version.version_id.clear();
            }
            // Only MinIO can decrypt the ETag of an encrypted object. If MinIO refuses, as with SSE-C, the copy
            // of the version fails and reports the reason.
            if stored.object.as_ref().is_some_and(|object| object.lacks_key()) {
                let query = version.query();
                let head = S3Request { method: "HEAD", path: &path, query: &query, ..S3Request::default() };
                match self.migration.retry(|| connection.exchange(&head)) {
                    Ok(found) => found
                        .header("etag")
                        .unwrap_or_default()
                        .trim_matches('"')
                        .clone_into(&mut version.etag),
                    Err(error) if error.is_temporary() => return Err(error.to_string()),
                    Err(_) => {}
                }
            }
        }
        Ok(versions)
    }
}
