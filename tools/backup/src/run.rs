//! Makes a generation.
//!
//! What must hold:
//! - A key that has an object during the whole run is in the generation, however often it is replaced.
//! - A bucket's objects are stored with the access that it had while they were listed. Otherwise an object that was deleted before its bucket
//!   became public would come back public. So the export is taken last, and the run is repeated if a bucket's access has changed.
//! - A bucket's catalog is read before its objects are listed, so it names no file that was written too late for the listing.

use crate::archive::{self, Archive, Content, File, in_tree_order};
use crate::backend::LockKind;
use crate::batch::{self, Batch, has_file, state_of};
use crate::earlier::EarlierBodies;
use crate::error::{Result, fail};
use crate::generation::{
    Contents, EXPORT_FILE, FORMAT, Generation, LISTS_FOLDER, MANIFEST_FILE, Manifest, Period, State,
    Succession,
};
use crate::list::{BodyState, Listed};
use crate::prune::Retention;
use crate::repository::Repository;
use crate::source::{Body, Bucket, Failure, Source, buckets};
use crate::{locked, prune};
use buckets_admin_api::backup::{self as api, BucketPage, LastBackup};
use buckets_client::{AdminClient, AdminClientError};
use buckets_engine::object::backup::BackupVersion;
use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// How often the buckets are listed if their access keeps changing.
const PASSES_MAX: u32 = 3;
/// Of a file of the list, on average. A changed tag rewrites one such file.
const LIST_LINES: u64 = 512;
const LIST_BYTES_MAX: usize = 4 << 20;

pub struct Job<'a> {
    /// The library needs readers that borrow nothing.
    pub client: &'static AdminClient,
    /// `None`: no generation is removed.
    pub keep: Option<Duration>,
    /// Fetches the export, as JSON.
    pub export: &'a dyn Fn() -> Result<Vec<u8>>,
    /// Gets a sentence about each thing that the generation lacks.
    pub tell: &'a dyn Fn(&str),
}

#[non_exhaustive]
pub struct Outcome {
    pub generation: Generation,
    /// Of bodies, from the deployment.
    pub bytes_read: u64,
    /// To the target.
    pub bytes_written: u64,
    pub removed_generations: usize,
    /// Whether the generation was stored, but outdated ones or their bodies could not be removed.
    pub has_failed_to_prune: bool,
}

/// Adds a generation, and applies `job.keep` to all generations of the deployment.
pub fn back_up(repository: &Repository, job: &Job<'_>) -> Result<Outcome> {
    run(repository, job, true)
}

/// Adds a generation with the period of its predecessor, and keeps each earlier one at least for its own period. `job.keep` is only used for
/// the first generation of a backup.
pub fn back_up_with_recorded_periods(repository: &Repository, job: &Job<'_>) -> Result<Outcome> {
    run(repository, job, false)
}

fn run(repository: &Repository, job: &Job<'_>, is_period_given: bool) -> Result<Outcome> {
    let mut before = buckets(job.client)?;
    let deployment = before.deployment_id.clone();
    repository.backend.check_outside(job.client, &before)?;
    // It fails before the objects are read, if it does.
    (job.export)()?;
    let snapshots = repository.snapshots()?;
    if snapshots.has_foreign {
        return fail(
            "the repository has snapshots of another program, whose runs could collide with these; choose another place",
        );
    }
    snapshots.unreadable.iter().for_each(|why| (job.tell)(why));
    let last = snapshots.generations.iter().rfind(|one| one.state != State::Unfinished);
    if let Some(last) = last.filter(|last| last.unix_ms > before.unix_ms) {
        (job.tell)(&format!(
            "the server's clock is behind the date of generation {}, so check the clock; the new generation still counts as the last one",
            last.short_id()
        ));
    }
    let retention = if is_period_given {
        Retention::Given(Period::of(job.keep))
    } else {
        Retention::inherited(&snapshots, &deployment, Period::of(job.keep))
    };
    let succession = Succession::after(&snapshots.generations, before.unix_ms, retention.period());
    repository.backend.renew_spares(&repository.cipher(), job.tell)?;
    repository.repair_index(job.tell)?;
    let source = Source::new(job.client, repository.progress.clone());
    let mut bytes_read = 0;
    let mut passes = 0;
    let mut trusts_earlier = true;
    let generation = loop {
        passes += 1;
        repository.progress.begin("copying", 0);
        let earlier = if trusts_earlier { parents(repository, &deployment)? } else { Vec::new() };
        let archive = Archive::new(repository, &deployment, &earlier)?;
        let mut pass = Pass {
            source: &source,
            archive,
            job,
            repository,
            earlier: &earlier,
            earlier_bodies: None,
            found: BTreeMap::new(),
            batches: 0,
            lists: Vec::new(),
        };
        pass.copy_catalogs(&before)?;
        pass.copy_objects(&before, repository)?;
        bytes_read += repository.progress.figures().bytes;
        let export = (job.export)()?;
        let after = buckets(job.client)?;
        let (manifest, contents) = pass.sum_up(&before, &after);
        if !manifest.unsettled.is_empty() && passes < PASSES_MAX {
            before = after;
            continue;
        }
        repository.progress.begin("finishing", 0);
        pass.add_last_files(export, &manifest)?;
        match pass.archive.tree() {
            Ok(tree) => {
                tell_of_buckets(&after, &manifest, job.tell);
                break archive::finish(
                    repository,
                    &deployment,
                    tree,
                    before.unix_ms,
                    &contents,
                    &succession,
                )?;
            }
            Err(error) if !earlier.is_empty() && repository.backend.check_written().is_ok() => {
                (job.tell)(&format!(
                    "an earlier generation is damaged, so all objects are read again: {error}"
                ));
                trusts_earlier = false;
                before = after;
            }
            Err(error) => return Err(error),
        }
    };
    if generation.state == State::Whole {
        record(job, &generation);
    }
    let tidied = tidy(repository, &generation, retention, job.tell);
    if let Err(error) = &tidied {
        (job.tell)(&format!(
            "the generation is stored, but the space of outdated ones is not freed: {error}"
        ));
    }
    Ok(Outcome {
        generation,
        bytes_read,
        bytes_written: repository.backend.bytes_written(),
        has_failed_to_prune: tidied.is_err(),
        removed_generations: tidied.unwrap_or(0),
    })
}

/// The generations that probably have the present objects. A restored deployment begins with those of the former one.
fn parents(repository: &Repository, deployment: &str) -> Result<Vec<Generation>> {
    let all = repository.snapshots()?.generations;
    let (mut own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|one| one.deployment == deployment);
    let last = |of: &[Generation], state| of.iter().rfind(|one| one.state == state).cloned();
    let whole = last(&own, State::Whole).or_else(|| last(&others, State::Whole));
    let incomplete = last(&own, State::Incomplete)
        .filter(|one| whole.as_ref().is_none_or(|whole| whole.order() < one.order()));
    // Unfinished snapshots are joined into a new one, which an append-only target would keep forever.
    let can_continue = !repository.backend.is_append_only();
    own.retain(|one| can_continue && one.state == State::Unfinished);
    Ok(own.into_iter().chain(whole).chain(incomplete).collect())
}

fn tell_of_buckets(all: &BucketPage, manifest: &Manifest, tell: &dyn Fn(&str)) {
    for Bucket { name, is_gateway, snapshots, .. } in &all.buckets {
        if *is_gateway {
            tell(&format!(
                "not in the backup: the objects of the gateway bucket {name}, which are in its store"
            ));
        }
        if *snapshots > 0 {
            tell(&format!("not in the backup: the snapshots of the bucket {name} ({snapshots})"));
        }
    }
    for name in &manifest.unsettled {
        tell(&format!(
            "the access to the bucket {name} changed each time that it was copied, so it may not fit its objects"
        ));
    }
}

/// Lets `info` show the age of the backup. The generation is stored, whatever becomes of this.
fn record(job: &Job<'_>, generation: &Generation) {
    let mut last = LastBackup::default();
    last.generation = generation.short_id().to_owned();
    last.unix_ms = generation.unix_ms;
    last.left_out = generation.contents.left_out;
    let body = serde_json::json!(last).to_string();
    let sent: Result<_, AdminClientError> = crate::patience::Patience::default()
        .ask(|| job.client.send("POST", api::LAST_PATH, &[], body.as_bytes()));
    if let Err(error) = sent {
        (job.tell)(&format!("the deployment has not recorded this backup: {error}"));
    }
}

/// Removes the unfinished snapshots, and after a whole run the outdated generations. Returns the number of these.
fn tidy(
    repository: &Repository,
    new: &Generation,
    retention: Retention,
    tell: &dyn Fn(&str),
) -> Result<usize> {
    let own = repository.snapshots()?.generations.into_iter().filter(|one| one.deployment == new.deployment);
    let earlier = own.filter(|one| one.id != new.id);
    let (unfinished, finished): (Vec<_>, Vec<_>) = earlier.partition(|one| one.state == State::Unfinished);
    repository.remove(&unfinished)?;
    repository.unmark_healed_generations()?;
    if new.state != State::Whole {
        return Ok(0);
    }
    let without_period = finished.iter().filter(|one| one.keep.is_none()).count();
    if without_period > 0 && matches!(retention, Retention::Inherited(_)) {
        tell(&format!(
            "generations that do not record how long they are kept: {without_period}; only a run with --keep removes them"
        ));
    }
    let outdated = retention.outdated(&finished, new.unix_ms);
    if !outdated.is_empty() && repository.backend.is_append_only() {
        tell(&format!(
            "outdated generations that stay, because the key of the target may not delete: {}; a run with a key that may delete removes them",
            outdated.len()
        ));
        return Ok(0);
    }
    if !outdated.is_empty() {
        repository.progress.begin("removing outdated generations", 0);
        repository.lock_for_restic(LockKind::Exclusive)?;
        repository.remove(&outdated)?;
        prune::free_space(repository)?;
    }
    Ok(outdated.len())
}

/// One listing of all buckets.
struct Pass<'a> {
    source: &'a Arc<Source>,
    archive: Archive<'a>,
    job: &'a Job<'a>,
    repository: &'a Repository,
    earlier: &'a [Generation],
    /// `None` until a body cannot be read.
    earlier_bodies: Option<EarlierBodies<'a>>,
    /// By bucket.
    found: BTreeMap<String, Found>,
    batches: usize,
    /// The list of the last batch. It is archived with the next one, when it is known which bodies were read.
    lists: Vec<File>,
}

#[derive(Default)]
struct Found {
    contents: Contents,
    is_unlisted: bool,
    /// Empty if it has none.
    catalog: String,
}

impl Pass<'_> {
    fn copy_catalogs(&mut self, all: &BucketPage) -> Result<()> {
        for bucket in all.buckets.iter().filter(|bucket| bucket.may_have_catalog) {
            match self.source.catalog(bucket) {
                Ok(catalog) if catalog.is_empty() => {}
                Ok(catalog) => self.found.entry(bucket.name.clone()).or_default().catalog = catalog,
                Err(Failure::Gone) => {}
                Err(Failure::Fatal(error)) => return Err(error),
                Err(Failure::Unreadable(why)) => {
                    (self.job.tell)(&format!(
                        "not in the backup: the catalog of the bucket {}, if it has one: {why}",
                        bucket.name
                    ));
                    self.found.entry(bucket.name.clone()).or_default().contents.problems += 1;
                }
            }
        }
        Ok(())
    }

    fn copy_objects(&mut self, all: &BucketPage, repository: &Repository) -> Result<()> {
        let buckets: Vec<_> =
            all.buckets.iter().filter(|bucket| !bucket.is_gateway).cloned().map(Arc::new).collect();
        let source = self.source;
        std::thread::scope(|scope| {
            let (sender, batches) = sync_channel(0);
            let listing =
                scope.spawn(move || batch::list(source, &buckets, |batch| sender.send(batch).is_ok()));
            for batch in batches {
                let count = batch.versions.len();
                self.copy_batch(batch)?;
                repository.progress.add_versions(count as u64);
            }
            listing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn copy_batch(&mut self, Batch { mut versions, unlisted }: Batch) -> Result<()> {
        let mut files = std::mem::take(&mut self.lists);
        for (number, listed) in versions.iter().enumerate() {
            let body = || self.source.body(&listed.bucket, &listed.version);
            files.extend(listed.file.clone().and_then(|path| file_of(path, &listed.version, number, body())));
        }
        files.sort_unstable_by(|a, b| in_tree_order(&a.path, &b.path));
        let failures = self.archive.add(files.into_iter())?;
        note_failures(&mut versions, failures)?;
        self.copy_from_earlier(&mut versions)?;
        self.copy_successors(&mut versions)?;
        for (bucket, why) in unlisted {
            (self.job.tell)(&format!(
                "missing: objects of the bucket {}, which cannot be listed: {why}",
                bucket.name
            ));
            let found = self.found.entry(bucket.name.clone()).or_default();
            found.contents.problems += 1;
            found.is_unlisted = true;
        }
        versions.iter().for_each(|listed| self.count(listed));
        self.lists = list_files(self.batches, &versions).or_else(|error| fail(error.to_string()))?;
        self.batches += 1;
        Ok(())
    }

    /// Takes the bodies that the deployment could not read from earlier generations, if these have them.
    fn copy_from_earlier(&mut self, versions: &mut [Listed]) -> Result<()> {
        if self.earlier.is_empty() {
            return Ok(());
        }
        let mut files = Vec::new();
        for (number, listed) in versions.iter_mut().enumerate() {
            let (BodyState::Missing(why), Some(path), Some(described)) =
                (&listed.state, &listed.file, &listed.version.described)
            else {
                continue;
            };
            let bodies = match &mut self.earlier_bodies {
                Some(bodies) => bodies,
                unopened => unopened.insert(EarlierBodies::open(self.repository, self.earlier)?),
            };
            let Some(reader) = bodies.find(&listed.bucket.name, described) else { continue };
            (self.job.tell)(&format!(
                "taken from an earlier generation: {}/{}, version {}, which the deployment cannot read: {why}",
                listed.bucket.name, listed.version.key, listed.version.id
            ));
            files.push(File {
                path: path.clone(),
                size: described.size(),
                modified_unix_ms: Some(described.info().modified_unix_ms),
                content_id: described.content_id(),
                content: Content::Earlier(number, reader),
            });
            listed.state = BodyState::Copied;
        }
        files.sort_unstable_by(|a, b| in_tree_order(&a.path, &b.path));
        let failures = self.archive.add(files.into_iter())?;
        note_failures(versions, failures)
    }

    /// Replaces each newest version that was gone by the one that its key has now.
    fn copy_successors(&mut self, versions: &mut [Listed]) -> Result<()> {
        let mut gone = Vec::new();
        for (number, listed) in versions.iter().enumerate() {
            if let (BodyState::Gone, true, Some(path)) = (&listed.state, listed.is_latest, &listed.file) {
                let older = versions[number + 1..].iter().take_while(|older| !older.is_latest);
                let copied = older.filter(|older| !matches!(older.state, BodyState::Gone));
                let known: Vec<_> = copied.map(|older| older.version.id).collect();
                gone.push((path.clone(), number, listed.bucket.clone(), listed.version.key.clone(), known));
            }
        }
        gone.sort_unstable_by(|a, b| in_tree_order(&a.0, &b.0));
        let answers = Arc::new(Mutex::new(Vec::new()));
        let (source, noted) = (self.source.clone(), answers.clone());
        let files = gone.into_iter().filter_map(move |(path, number, bucket, key, known)| {
            let (answer, file) = match source.newest(&bucket, &key) {
                Ok((version, _)) if known.contains(&version.id) => (Err(Failure::Gone), None),
                Ok((version, body)) => {
                    let file = file_of(path, &version, number, body).filter(|_| has_file(&version));
                    (Ok(version), file)
                }
                Err(failure) => (Err(failure), None),
            };
            locked(&noted).push((number, answer));
            file
        });
        let broken = self.archive.add(files)?;
        let mut failures = Vec::new();
        for (number, answer) in std::mem::take(&mut *locked(&answers)) {
            let listed = &mut versions[number];
            match answer {
                Ok(version) => {
                    listed.file.take_if(|_| !has_file(&version));
                    listed.state = state_of(&version);
                    listed.version = version;
                }
                Err(failure) => failures.push((number, failure)),
            }
        }
        // The key has an object, but its connection broke, and it was replaced again.
        failures.extend(broken.into_iter().map(|(number, failure)| match failure {
            Failure::Gone => {
                (number, Failure::Unreadable("it was replaced each time that it was read".to_owned()))
            }
            failure => (number, failure),
        }));
        note_failures(versions, failures)
    }

    fn count(&mut self, listed: &Listed) {
        let name = &listed.bucket.name;
        let contents = &mut self.found.entry(name.clone()).or_default().contents;
        let BackupVersion { key, id, described, unreadable, .. } = &listed.version;
        match &listed.state {
            BodyState::Gone => {}
            BodyState::Copied => {
                contents.versions += 1;
                contents.bytes += described.as_ref().map_or(0, |described| described.size());
            }
            BodyState::Missing(why) => {
                let is_problem = described.is_some() || unreadable.is_some();
                *if is_problem { &mut contents.problems } else { &mut contents.left_out } += 1;
                (self.job.tell)(&format!("missing: {name}/{key}, version {id}: {why}"));
            }
        }
    }

    /// Counts what was found in the buckets that still exist.
    fn sum_up(&self, before: &BucketPage, after: &BucketPage) -> (Manifest, Contents) {
        let mut manifest = Manifest {
            format: FORMAT,
            buckets: Vec::new(),
            unlisted: Vec::new(),
            unsettled: Vec::new(),
            catalogs: BTreeMap::new(),
        };
        let mut sum = Contents { buckets: after.buckets.len() as u64, ..Contents::default() };
        let accesses: BTreeMap<_, _> =
            before.buckets.iter().map(|bucket| (&bucket.id, &bucket.access)).collect();
        for bucket in &after.buckets {
            let (Some(access), Some(found)) = (accesses.get(&bucket.id), self.found.get(&bucket.name)) else {
                continue;
            };
            manifest.buckets.push(bucket.name.clone());
            if !found.catalog.is_empty() {
                manifest.catalogs.insert(bucket.name.clone(), found.catalog.clone());
            }
            if found.is_unlisted {
                manifest.unlisted.push(bucket.name.clone());
            }
            if **access != bucket.access {
                manifest.unsettled.push(bucket.name.clone());
                sum.problems += 1;
            }
            sum.versions += found.contents.versions;
            sum.bytes += found.contents.bytes;
            sum.left_out += found.contents.left_out;
            sum.problems += found.contents.problems;
        }
        (manifest, sum)
    }

    fn add_last_files(&mut self, export: Vec<u8>, manifest: &Manifest) -> Result<()> {
        let mut files = vec![
            File::of_unshared_json(EXPORT_FILE.to_owned(), export),
            File::of_unshared_json(
                MANIFEST_FILE.to_owned(),
                serde_json::json!(manifest).to_string().into_bytes(),
            ),
        ];
        files.append(&mut self.lists);
        self.archive.add(files.into_iter()).map(drop)
    }
}

fn file_of(path: String, version: &BackupVersion, number: usize, body: Body) -> Option<File> {
    let described = version.described.as_ref()?;
    Some(File {
        path,
        size: described.size(),
        modified_unix_ms: Some(described.info().modified_unix_ms),
        content_id: described.content_id(),
        content: Content::Body(number, Box::new(body)),
    })
}

fn note_failures(versions: &mut [Listed], failures: Vec<(usize, Failure)>) -> Result<()> {
    for (number, failure) in failures {
        versions[number].state = match failure {
            Failure::Gone => BodyState::Gone,
            Failure::Unreadable(why) => BodyState::Missing(why),
            Failure::Fatal(error) => return Err(error),
        };
    }
    Ok(())
}

/// The lines of a batch, in files whose names have their order.
fn list_files(batch: usize, versions: &[Listed]) -> serde_json::Result<Vec<File>> {
    let mut texts = vec![Vec::new()];
    for listed in versions {
        let is_boundary =
            listed.is_latest && xxh3_64(listed.version.key.as_bytes()).is_multiple_of(LIST_LINES);
        if is_boundary || texts.last().is_some_and(|text| text.len() >= LIST_BYTES_MAX) {
            texts.push(Vec::new());
        }
        let last = texts.len() - 1;
        listed.write(&mut texts[last])?;
    }
    let numbered = texts.into_iter().filter(|text| !text.is_empty()).enumerate();
    Ok(numbered
        .map(|(number, text)| File::of_bytes(format!("{LISTS_FOLDER}/{batch:07}/{number:05}.jsonl"), text))
        .collect())
}
