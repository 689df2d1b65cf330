//! Sends the versions of a generation to a deployment.
//!
//! What must hold:
//! - The versions of a key are sent by one thread, newest first. If the newest version fails, the older
//!   versions are not sent, because one of them would become the current object. The exception is a key for
//!   which the deployment reports other content or a damaged version: its older versions are still sent.
//! - Each selected version is either stored, or counted and reported. An unreadable file of the version list
//!   counts as one failure for all versions that it affects.

pub(crate) mod files;
mod send;

use crate::error::{BackupError, Result, fail};
use crate::generation::{EXPORT_FILE, FORMAT, Generation, LISTS_FOLDER, MANIFEST_FILE, Manifest};
use crate::list::Line;
use crate::locked;
use crate::repository::Repository;
use crate::retry_policy::{RetryPolicy, ends_all};
use buckets_admin_api::catalogs::{COPY_KEY, CatalogRestore, CopySource};
use buckets_client::{AdminClient, AdminClientError, S3Connection};
use files::{Files, Folders};
use rustic_core::repofile::Node;
use send::{Sender, Sent};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use xxhash_rust::xxh3::xxh3_64;

/// The number of threads that send versions. Each thread mostly waits for the server to flush, and holds one
/// block of a file in memory.
const THREADS: usize = 16;
const QUEUED_VERSIONS_MAX: usize = 256;

/// The buckets and the key prefix to restore.
pub struct Selection<'a> {
    /// The ids that the buckets have in the deployment, keyed by bucket name.
    pub buckets: BTreeMap<String, String>,
    pub prefix: &'a str,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Restored {
    /// The number of versions that were stored, or that the deployment already had.
    pub versions: u64,
    pub bytes: u64,
    /// How many of `versions` the deployment already had but could not read, and the restore has repaired.
    pub mended: u64,
    /// The number of versions and catalogs that were not restored because the deployment has other content in
    /// their place, which is kept.
    pub displaced: u64,
    /// The number of versions and listings that were never in the generation, plus the older versions of keys
    /// whose newest version is missing, plus the damaged tables that were skipped when a catalog was
    /// restored.
    pub missing: u64,
    /// The number of items that could not be read from the backup or stored in the deployment. Another run
    /// may succeed.
    pub failed: u64,
}

impl std::ops::AddAssign for Restored {
    fn add_assign(&mut self, more: Restored) {
        let Restored { versions, bytes, mended, displaced, missing, failed } = more;
        self.versions += versions;
        self.bytes += bytes;
        self.mended += mended;
        self.displaced += displaced;
        self.missing += missing;
        self.failed += failed;
    }
}

/// An open generation.
pub struct Restore<'a> {
    files: Files<'a>,
    generation: &'a Generation,
    manifest: Manifest,
}

/// A line of the version list, and the result of looking up the file with its body.
type Task = (Line, Result<Option<Node>>);

impl<'a> Restore<'a> {
    pub fn open(
        repository: &'a Repository,
        generation: &'a Generation,
        tell: &dyn Fn(&str),
    ) -> Result<Restore<'a>> {
        repository.backend.hide_damaged_indexes()?.iter().for_each(|why| tell(why));
        let files = Files::open(repository)?;
        let manifest = files.read(&Folders::new(&files, generation.tree).file(MANIFEST_FILE)?)?;
        match serde_json::from_slice::<Manifest>(&manifest) {
            Ok(manifest) if manifest.format == FORMAT => Ok(Restore { files, generation, manifest }),
            _ => fail("the generation was written by a later release"),
        }
    }

    /// Reads the generation's export of the deployment's settings and users, as JSON.
    pub fn export(&self) -> Result<Vec<u8>> {
        self.files.read(&Folders::new(&self.files, self.generation.tree).file(EXPORT_FILE)?)
    }

    /// Returns the total size of all versions in the generation. Copies and forks count in full.
    pub fn bytes(&self) -> u64 {
        self.generation.contents.bytes
    }

    /// Returns the buckets whose access settings kept changing during the backup, and so may not match their
    /// objects.
    pub fn unsettled_buckets(&self) -> &[String] {
        &self.manifest.unsettled
    }

    /// Returns whether the generation has an encrypted version whose bucket and key `is_selected` accepts.
    /// Lists that cannot be read are skipped, because [`Restore::objects`] reports them.
    pub fn has_encrypted(&self, is_selected: impl Fn(&str, &str) -> bool) -> Result<bool> {
        let files = &self.files;
        let batches = files.children(self.generation.tree, Some(LISTS_FOLDER))?;
        let lists = batches.iter().filter_map(|batch| files.children(batch.subtree?, None).ok()).flatten();
        let mut lines = lists.filter_map(|list| Line::parse_all(&files.read(&list).ok()?).ok()).flatten();
        Ok(lines.any(|line| {
            is_selected(&line.bucket, &line.key)
                && line.version().is_ok_and(|version| version.info().encryption.is_some())
        }))
    }

    /// Restores the selected objects. This is safe to repeat, because the deployment keeps what it already
    /// has.
    pub fn objects(
        &self,
        client: &AdminClient,
        selection: &Selection<'_>,
        tell: &(dyn Fn(&str) + Sync),
    ) -> Result<Restored> {
        let is_all = selection.prefix.is_empty() && selection.buckets.len() >= self.manifest.buckets.len();
        self.files
            .repository
            .progress
            .begin("restoring", if is_all { self.generation.contents.bytes } else { 0 });
        let run = Run {
            restore: self,
            client,
            selection,
            tell,
            patience: RetryPolicy::default(),
            sum: Mutex::default(),
        };
        for name in self.manifest.unlisted.iter().filter(|name| selection.buckets.contains_key(*name)) {
            tell(&format!("not restored: objects of the bucket {name}, which the backup could not list"));
            locked(&run.sum).missing += 1;
        }
        std::thread::scope(|scope| {
            let run = &run;
            let (queues, threads): (Vec<_>, Vec<_>) = (0..THREADS)
                .map(|_| sync_channel(QUEUED_VERSIONS_MAX))
                .map(|(queue, tasks)| (queue, scope.spawn(move || run.send_all(tasks))))
                .unzip();
            let read = run.read_lists(queues);
            for thread in threads {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            }
            read
        })?;
        if selection.prefix.is_empty() {
            run.restore_catalogs()?;
        }
        Ok(locked(&run.sum).clone())
    }
}

struct Run<'a> {
    restore: &'a Restore<'a>,
    client: &'a AdminClient,
    selection: &'a Selection<'a>,
    tell: &'a (dyn Fn(&str) + Sync),
    patience: RetryPolicy,
    sum: Mutex<Restored>,
}

impl Run<'_> {
    /// Restores the Iceberg catalog of each selected bucket that has no catalog yet.
    fn restore_catalogs(&self) -> Result<()> {
        // Damaged tables are only skipped if no file has failed. Another run may restore the failed files,
        // but could not add their tables to an existing catalog.
        let has_all_files = locked(&self.sum).failed == 0;
        let catalogs = self.restore.manifest.catalogs.iter();
        for (bucket, text) in catalogs.filter(|(bucket, _)| self.selection.buckets.contains_key(*bucket)) {
            let mut request = CatalogRestore::default();
            request.from = CopySource::Text(text.clone());
            request.skips_damaged = has_all_files;
            match self.patience.ask(|| self.client.restore_catalog(bucket, &request)) {
                Ok(restored) => {
                    for why in &restored.skipped {
                        (self.tell)(&format!("not restored: a table of the bucket {bucket}: {why}"));
                        locked(&self.sum).missing += 1;
                    }
                }
                Err(error) if ends_all(&error) => return Err(BackupError::Server(error)),
                Err(error) => {
                    (self.tell)(&format!(
                        "not restored: the catalog of the bucket {bucket}; see `bucketsctl catalog restore`: {error}"
                    ));
                    let mut sum = locked(&self.sum);
                    match error {
                        AdminClientError::Refused { status: 409, .. } => sum.displaced += 1,
                        _ => sum.failed += 1,
                    }
                }
            }
        }
        Ok(())
    }

    fn read_lists(&self, queues: Vec<SyncSender<Task>>) -> Result<()> {
        let Restore { files, generation, manifest } = self.restore;
        let mut folders = Folders::new(files, generation.tree);
        // An unreadable list file may contain the newest version of the key with which the next file begins.
        // An older version of that key must not become current, so after such a gap, lines are skipped until
        // a line has `is_latest` set.
        let mut is_after_gap = false;
        for batch in files.children(generation.tree, Some(LISTS_FOLDER))? {
            let lists = batch.subtree.map_or(Ok(Vec::new()), |tree| files.children(tree, None));
            let lists: Vec<Result<Node>> =
                lists.map_or_else(|error| vec![Err(error)], |all| all.into_iter().map(Ok).collect());
            for list in lists {
                let lines = match list.and_then(|list| Line::parse_all(&files.read(&list)?)) {
                    Ok(lines) => lines,
                    Err(error) => {
                        (self.tell)(&format!(
                            "not restored: the versions in a part of the list that cannot be read: {error}"
                        ));
                        locked(&self.sum).failed += 1;
                        is_after_gap = true;
                        continue;
                    }
                };
                for line in lines {
                    is_after_gap &= !line.is_latest;
                    let is_selected = self.selection.buckets.contains_key(&line.bucket)
                        && line.key.starts_with(self.selection.prefix)
                        && manifest.buckets.binary_search(&line.bucket).is_ok();
                    if is_after_gap || !is_selected {
                        continue;
                    }
                    let file = line.file.as_deref().map(|path| folders.file(path)).transpose();
                    let queue = &queues[xxh3_64(line.key.as_bytes()) as usize % THREADS];
                    if queue.send((line, file)).is_err() {
                        // The sending thread has terminated, and reports its own error.
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    fn send_all(&self, tasks: Receiver<Task>) -> Result<()> {
        let files = &self.restore.files;
        let mut sender =
            Sender { connection: S3Connection::new(self.client), patience: &self.patience, files };
        // `last` is the bucket and key of the previous version. `held_back` is the reason why further
        // versions of that key are not sent.
        let mut last: Option<(String, String)> = None;
        let mut held_back: Option<Lack> = None;
        for (line, file) in tasks {
            let is_first =
                last.as_ref().is_none_or(|(bucket, key)| (bucket, key) != (&line.bucket, &line.key));
            if is_first {
                last = Some((line.bucket.clone(), line.key.clone()));
                held_back = None;
            }
            let sent = match (held_back, line.version(), file) {
                (Some(lack), ..) => {
                    Err((lack, "it would take the place of the newest version of its key".to_owned()))
                }
                (None, Err(why), _) => {
                    Err((if line.missing.is_some() { Lack::Missing } else { Lack::Failed }, why))
                }
                (None, _, Err(error)) => Err((Lack::Failed, error.to_string())),
                (None, Ok(version), Ok(file)) => {
                    match sender.send(&line, &self.selection.buckets[&line.bucket], &version, file.as_ref()) {
                        Ok(Sent::Stored) => Ok(version.size()),
                        Ok(Sent::Mended) => {
                            locked(&self.sum).mended += 1;
                            (self.tell)(&format!(
                                "mended: {}/{}, version {}",
                                line.bucket, line.key, line.version_id
                            ));
                            Ok(version.size())
                        }
                        // The object `COPY_KEY` is a copy of the bucket's catalog. An existing copy is meant
                        // to be kept, like an existing catalog, so this is not an error.
                        Ok(Sent::Displaced) if line.key == COPY_KEY => Ok(0),
                        Ok(Sent::Displaced) => Err((
                            Lack::Displaced,
                            "its key now holds different content, which is kept".to_owned(),
                        )),
                        Err(error) | Ok(Sent::Unmended(error)) if ends_all(&error) => {
                            return Err(BackupError::Server(error));
                        }
                        Ok(Sent::Unmended(error)) => Err((Lack::Unmended, error.to_string())),
                        Err(error) => Err((Lack::Failed, error.to_string())),
                    }
                }
            };
            files.repository.progress.add_versions(1);
            let mut sum = locked(&self.sum);
            match sent {
                Ok(bytes) => {
                    sum.versions += 1;
                    sum.bytes += bytes;
                }
                Err((lack, why)) => {
                    *match lack {
                        Lack::Displaced => &mut sum.displaced,
                        Lack::Missing => &mut sum.missing,
                        Lack::Failed | Lack::Unmended => &mut sum.failed,
                    } += 1;
                    // If the newest version has failed, older versions are held back. That is unnecessary if
                    // the key still has other content or a damaged version, because the deployment then keeps
                    // older versions noncurrent.
                    if is_first && !matches!(lack, Lack::Displaced | Lack::Unmended) {
                        held_back = Some(lack);
                    }
                    (self.tell)(&format!(
                        "not restored: {}/{}, version {}: {why}",
                        line.bucket, line.key, line.version_id
                    ));
                }
            }
        }
        Ok(())
    }
}

/// The reason why a version was not restored. It selects the counter in [`Restored`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lack {
    Displaced,
    Missing,
    Failed,
    Unmended,
}
