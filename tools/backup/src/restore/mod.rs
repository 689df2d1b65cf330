//! Sends the versions of a generation to a deployment.
//!
//! What must hold:
//! - The versions of a key are sent by one thread, newest first. If the newest version fails, the older
//!   versions are not sent, because one of them would become the current object. The exception is a key for
//!   which the deployment reports other content or a damaged version: its older versions are still sent.
//! - Each selected version is either stored, or counted and reported. An unreadable file of the version list
//!   counts as one failure for all versions that it affects.
//! - A version counts as restored only if this run has stored it.

pub(crate) mod files;
mod send;

use crate::error::{BackupError, Result, fail};
use crate::generation::{EXPORT_FILE, FORMAT, Generation, LISTS_FOLDER, MANIFEST_FILE, Manifest, State};
use crate::list::Line;
use crate::locked;
use crate::repository::Repository;
use crate::retry_policy::{RetryPolicy, ends_all};
use buckets_admin_api::backup::RestoreOptions;
use buckets_admin_api::catalogs::{COPY_KEY, CatalogRestore, CopySource};
use buckets_admin_api::{KeySelection, PlannedChange};
use buckets_client::{AdminClient, AdminClientError, S3Connection};
use buckets_engine::object::sites::SiteVersion;
use files::{Files, Folders};
use rustic_core::repofile::Node;
use send::{OfCurrent, OfVersion, Sender, Sent};
use serde::Serialize;
use std::collections::{BTreeMap, HashSet};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use xxhash_rust::xxh3::xxh3_64;

/// The number of threads that send versions. Each thread mostly waits for the server to flush, and holds one
/// block of a file in memory.
const THREADS: usize = 16;
const QUEUED_VERSIONS_MAX: usize = 256;

/// The objects to restore, and how to restore them.
pub struct Selection<'a> {
    /// The ids of the buckets that receive the objects, keyed by the names of the backup's buckets.
    pub buckets: BTreeMap<String, String>,
    pub keys: &'a KeySelection,
    pub options: &'a RestoreOptions,
    /// Whether an object may be replaced by a version whose ACL or tags allow more.
    pub allows_wider_access: bool,
}

impl Selection<'_> {
    fn contains(&self, line: &Line) -> bool {
        // Only current objects are copied. The copy of a catalog is not, because it names the paths of its own
        // bucket.
        let is_copied = || {
            line.is_latest
                && line.key != COPY_KEY
                && !line.version().is_ok_and(|version| version.is_delete_marker())
        };
        self.buckets.contains_key(&line.bucket)
            && self.keys.contains(&line.key)
            && (self.options.to.is_none() || is_copied())
    }

    /// Returns the bucket and the key to which the version of `line` is restored.
    fn destination_of<'a>(&'a self, line: &'a Line) -> (&'a str, String) {
        match &self.options.to {
            Some(to) => (&to.bucket, self.keys.moved(&line.key, &to.prefix)),
            None => (&line.bucket, line.key.clone()),
        }
    }
}

/// Counts what a restore has done, or what it would do if it is a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Restored {
    /// The number of versions and delete markers that this run has stored.
    pub versions: u64,
    /// The total size of `versions`.
    pub bytes: u64,
    /// How many of `versions` have taken the place of a current object or of a delete marker.
    pub replaced: u64,
    /// The number of versions and delete markers that the deployment already had.
    pub present: u64,
    /// The number of versions that the deployment had but could not read, and the restore has repaired.
    pub mended: u64,
    /// The number of the backup's current objects whose keys have other content now, or a later delete marker,
    /// and were left so.
    pub differing: u64,
    /// The number of old versions and catalogs that were not restored because the deployment has other content
    /// in their place, which is kept.
    pub displaced: u64,
    /// The number of delete markers that were not restored because of what their keys have now.
    pub left_markers: u64,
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
        let Restored {
            versions,
            bytes,
            replaced,
            present,
            mended,
            differing,
            displaced,
            left_markers,
            missing,
            failed,
        } = more;
        self.versions += versions;
        self.bytes += bytes;
        self.replaced += replaced;
        self.present += present;
        self.mended += mended;
        self.differing += differing;
        self.left_markers += left_markers;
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
/// What a dry run would do, and the name of the object or version.
type Planned = (PlannedChange, String);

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
    pub fn has_encrypted(&self, is_selected: impl Fn(&str, &str) -> bool) -> Result<bool> {
        Ok(self.versions(is_selected)?.any(|(.., version)| version.info().encryption.is_some()))
    }

    /// Returns the versions whose bucket and key `is_selected` accepts, each with its bucket and key. The
    /// versions of a key follow each other, newest first. Lists that cannot be read are skipped, because
    /// [`Restore::objects`] reports them.
    pub fn versions(
        &self,
        is_selected: impl Fn(&str, &str) -> bool,
    ) -> Result<impl Iterator<Item = (String, String, SiteVersion)>> {
        let lines = self.lists(self.generation)?.flat_map(|list| self.lines(&list));
        let selected = lines.filter(move |line| is_selected(&line.bucket, &line.key));
        Ok(selected.filter_map(|line| line.version().ok().map(|version| (line.bucket, line.key, version))))
    }

    /// Returns the newest of the deployment's other generations that has a key whose bucket and name
    /// `is_selected` accepts. `all` must be sorted oldest first. Lists that cannot be read are skipped.
    pub fn other_generation_with<'g>(
        &self,
        all: &'g [Generation],
        is_selected: impl Fn(&str, &str) -> bool,
    ) -> Option<&'g Generation> {
        let is_other = |other: &&Generation| {
            other.id != self.generation.id
                && other.deployment == self.generation.deployment
                && other.state != State::Unfinished
        };
        // Generations share the lists that have not changed, so each list is read only once.
        let mut seen = HashSet::new();
        all.iter().rev().filter(is_other).find(|other| {
            let new =
                self.lists(other).into_iter().flatten().filter(|list| seen.insert(list.content.clone()));
            new.flat_map(|list| self.lines(&list)).any(|line| is_selected(&line.bucket, &line.key))
        })
    }

    /// Returns the files that list the versions of a generation.
    fn lists(&self, generation: &Generation) -> Result<impl Iterator<Item = Node>> {
        let batches = self.files.children(generation.tree, Some(LISTS_FOLDER))?.into_iter();
        Ok(batches.filter_map(|batch| self.files.children(batch.subtree?, None).ok()).flatten())
    }

    /// Returns the lines of a list, or none if the list cannot be read.
    fn lines(&self, list: &Node) -> Vec<Line> {
        self.files.read(list).ok().and_then(|bytes| Line::parse_all(&bytes).ok()).unwrap_or_default()
    }

    /// Restores the selected objects. This is safe to repeat, because the deployment keeps what it already
    /// has. A dry run passes each change to `show`, on the calling thread.
    pub fn objects(
        &self,
        client: &AdminClient,
        selection: &Selection<'_>,
        tell: &(dyn Fn(&str) + Sync),
        show: &dyn Fn(PlannedChange, &str),
    ) -> Result<Restored> {
        let options = selection.options;
        let has_whole_buckets = selection.keys.prefix().is_empty() && options.to.is_none();
        let is_all = has_whole_buckets
            && options.is_default()
            && selection.buckets.len() >= self.manifest.buckets.len();
        self.files.repository.progress.begin(
            if options.dry_run { "comparing" } else { "restoring" },
            if is_all { self.generation.contents.bytes } else { 0 },
        );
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
            let (plan, planned) = sync_channel::<Planned>(QUEUED_VERSIONS_MAX);
            let (queues, mut threads): (Vec<_>, Vec<_>) = std::iter::repeat_n(plan, THREADS)
                .map(|plan| {
                    let (queue, tasks) = sync_channel(QUEUED_VERSIONS_MAX);
                    (queue, scope.spawn(move || run.send_all(tasks, &plan)))
                })
                .unzip();
            threads.push(scope.spawn(move || run.read_lists(queues)));
            planned.into_iter().for_each(|(change, name)| show(change, &name));
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })?;
        if has_whole_buckets {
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
            if self.selection.options.dry_run {
                (self.tell)(&format!(
                    "the catalog of the bucket {bucket} would be restored, unless the bucket has one"
                ));
                continue;
            }
            let request = CatalogRestore {
                from: CopySource::Text(text.clone()),
                skips_damaged: has_all_files,
                ..CatalogRestore::default()
            };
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
                        "not restored: the catalog of the bucket {bucket}: {error} (this refers to `bucketsctl catalog restore`)"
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
                    let is_selected = self.selection.contains(&line)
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

    fn send_all(&self, tasks: Receiver<Task>, plan: &SyncSender<Planned>) -> Result<()> {
        let files = &self.restore.files;
        let mut sender = Sender {
            connection: S3Connection::new(self.client),
            patience: &self.patience,
            files,
            selection: self.selection,
        };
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
                (None, Ok(version), Ok(file)) => match sender.send(&line, &version, file.as_ref()) {
                    Err(error) | Ok(Sent { version: OfVersion::Unmended(error), .. }) if ends_all(&error) => {
                        return Err(BackupError::Server(error));
                    }
                    Ok(sent) => self.count(&line, &version, sent, plan),
                    Err(error) => Err((Lack::Failed, error.to_string())),
                },
            };
            files.repository.progress.add_versions(1);
            let Err((lack, why)) = sent else { continue };
            match lack {
                Lack::Missing => locked(&self.sum).missing += 1,
                Lack::Failed | Lack::Unmended => locked(&self.sum).failed += 1,
            }
            // If the newest version has failed, older versions are held back. That is unnecessary if the key
            // still has a damaged version, because the deployment then keeps older versions noncurrent.
            if is_first && lack != Lack::Unmended {
                held_back = Some(lack);
            }
            (self.tell)(&format!(
                "not restored: {}/{}, version {}: {why}",
                line.bucket, line.key, line.version_id
            ));
        }
        Ok(())
    }

    /// Counts and reports what has happened to the version of `line`. Fails if the version stays damaged.
    fn count(
        &self,
        line: &Line,
        version: &SiteVersion,
        sent: Sent,
        plan: &SyncSender<Planned>,
    ) -> Result<(), (Lack, String)> {
        let is_dry_run = self.selection.options.dry_run;
        let (bucket, key) = self.selection.destination_of(line);
        let object = format!("{bucket}/{key}");
        let is_marker = version.is_delete_marker();
        let named =
            format!("{object}, {} {}", if is_marker { "delete marker" } else { "version" }, line.version_id);
        let show = |change, name: &str| {
            if is_dry_run {
                // The receiver lives until all threads have ended.
                let _ = plan.send((change, name.to_owned()));
            }
        };
        let is_right = matches!(sent.current, OfCurrent::Right);
        let mut counts = Restored::default();
        let mut result = Ok(());
        match sent.version {
            OfVersion::Stored => {
                counts.versions = 1;
                show(
                    PlannedChange::Restore,
                    if line.is_latest && is_right && !is_marker { &object } else { &named },
                );
            }
            OfVersion::Present => counts.present = u64::from(is_right),
            OfVersion::Mended => {
                counts.mended = 1;
                show(PlannedChange::Repair, &named);
                if !is_dry_run {
                    (self.tell)(&format!("mended: {named}"));
                }
            }
            OfVersion::Unmended(error) => result = Err((Lack::Unmended, error.to_string())),
            OfVersion::Displaced if is_marker => {
                counts.left_markers = 1;
                (self.tell)(&format!("left out: {named}: the key has been restored or written since"));
            }
            OfVersion::Displaced if line.is_latest => {}
            OfVersion::Displaced => {
                counts.displaced = 1;
                (self.tell)(&format!(
                    "not restored: {named}: a later write has taken its place, and is kept"
                ));
            }
        }
        match sent.current {
            OfCurrent::Right => {}
            OfCurrent::Replaced => {
                counts.versions = 1;
                counts.replaced = 1;
                show(PlannedChange::Replace, &object);
            }
            OfCurrent::Left(why) => {
                counts.differing = 1;
                show(PlannedChange::Keep, &format!("{object}: {why}"));
                if !is_dry_run {
                    (self.tell)(&format!("left as it is: {object}: {why}"));
                }
            }
        }
        counts.bytes = counts.versions * version.size();
        *locked(&self.sum) += counts;
        result
    }
}

/// The reason why a version was not restored. It selects the counter in [`Restored`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lack {
    Missing,
    Failed,
    Unmended,
}
