//! Copies the catalogs, versions and bodies of all buckets from a source into an archive, and counts them.

mod renamed;

use crate::archive::{Archive, Content, File, in_tree_order};
use crate::batch::{self, Batch, has_file, state_of};
use crate::earlier_generations::EarlierBodies;
use crate::error::{Result, fail};
use crate::generation::{Contents, EXPORT_FILE, FORMAT, Generation, LISTS_FOLDER, MANIFEST_FILE, Manifest};
use crate::list::{BodyState, Listed};
use crate::locked;
use crate::repository::Repository;
use crate::source::{Body, Failure, Source};
use crate::stored_keys::StoredKeys;
use buckets_admin_api::backup::BucketPage;
use buckets_engine::object::backup::BackupVersion;
use rustic_core::TreeId;
use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use xxhash_rust::xxh3::xxh3_64;

/// The average number of keys in one file of the version list. Changing an object's tags rewrites one such
/// file.
const LIST_LINES: u64 = 512;
const LIST_BYTES_MAX: usize = 4 << 20;

/// One pass over all buckets, which lists and copies their objects.
pub(crate) struct Pass<'a> {
    source: Arc<dyn Source>,
    archive: Archive<'a>,
    /// Callback that receives a message about each item that is missing from the generation.
    tell: &'a dyn Fn(&str),
    repository: &'a Repository,
    earlier: &'a [Generation],
    /// The index of the bodies in earlier generations. It is opened lazily, when a body first cannot be read.
    earlier_bodies: Option<EarlierBodies<'a>>,
    /// The results of the pass so far, keyed by bucket name.
    found: BTreeMap<String, Found>,
    batches: usize,
    /// The version list files of the previous batch, which are archived with the next batch. A list records
    /// which bodies could be read, so it can only be written after its own batch was archived.
    lists: Vec<File>,
    stored_keys: StoredKeys,
}

#[derive(Default)]
struct Found {
    contents: Contents,
    is_unlisted: bool,
    /// The bucket's Iceberg catalog, or an empty string if the bucket has none.
    catalog: String,
}

impl<'a> Pass<'a> {
    /// Starts a pass. Unchanged bodies, and bodies that the source cannot read, are taken from the
    /// generations in `earlier`.
    pub(crate) fn new(
        repository: &'a Repository,
        deployment: &'a str,
        source: Arc<dyn Source>,
        earlier: &'a [Generation],
        tell: &'a dyn Fn(&str),
    ) -> Result<Pass<'a>> {
        Ok(Pass {
            source,
            archive: Archive::new(repository, deployment, earlier)?,
            tell,
            repository,
            earlier,
            earlier_bodies: None,
            found: BTreeMap::new(),
            batches: 0,
            lists: Vec::new(),
            stored_keys: StoredKeys::default(),
        })
    }

    /// Copies the catalogs, and then the objects. `copied` is called for each version in listing order, after
    /// its body was stored or has failed.
    pub(crate) fn copy(&mut self, all: &BucketPage, copied: &mut dyn FnMut(&Listed)) -> Result<()> {
        self.copy_catalogs(all)?;
        self.copy_objects(all, copied)
    }

    /// The tree with all files. See [`Archive::tree`].
    pub(crate) fn tree(mut self) -> Result<TreeId> {
        self.archive.tree()
    }

    fn copy_catalogs(&mut self, all: &BucketPage) -> Result<()> {
        for bucket in all.buckets.iter().filter(|bucket| bucket.may_have_catalog) {
            match self.source.catalog(bucket) {
                Ok(catalog) if catalog.is_empty() => {}
                Ok(catalog) => self.found.entry(bucket.name.clone()).or_default().catalog = catalog,
                Err(Failure::Gone) => {}
                Err(Failure::Fatal(error)) => return Err(error),
                Err(Failure::Unreadable(why)) => {
                    (self.tell)(&format!(
                        "not in the backup: the catalog of the bucket {}, if it has one: {why}",
                        bucket.name
                    ));
                    self.found.entry(bucket.name.clone()).or_default().contents.problems += 1;
                }
            }
        }
        Ok(())
    }

    fn copy_objects(&mut self, all: &BucketPage, copied: &mut dyn FnMut(&Listed)) -> Result<()> {
        let buckets: Vec<_> =
            all.buckets.iter().filter(|bucket| !bucket.is_gateway).cloned().map(Arc::new).collect();
        let source = self.source.clone();
        std::thread::scope(|scope| {
            let (sender, batches) = sync_channel(0);
            let listing =
                scope.spawn(move || batch::list(&*source, &buckets, |batch| sender.send(batch).is_ok()));
            for batch in batches {
                let count = batch.versions.len();
                self.copy_batch(batch)?.iter().for_each(&mut *copied);
                self.repository.progress.add_versions(count as u64);
            }
            listing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn copy_batch(&mut self, Batch { mut versions, unlisted }: Batch) -> Result<Vec<Listed>> {
        let mut files = std::mem::take(&mut self.lists);
        for (number, listed) in versions.iter().enumerate() {
            let body = || self.source.clone().body(&listed.bucket, &listed.version);
            files.extend(listed.file.clone().and_then(|path| file_of(path, &listed.version, number, body())));
        }
        files.sort_unstable_by(|a, b| in_tree_order(&a.path, &b.path));
        let failures = self.archive.add(files.into_iter())?;
        note_failures(&mut versions, failures)?;
        self.copy_from_earlier(&mut versions)?;
        self.copy_successors(&mut versions)?;
        for (bucket, why) in unlisted {
            (self.tell)(&format!(
                "missing: objects of the bucket {}, which cannot be listed: {why}",
                bucket.name
            ));
            let found = self.found.entry(bucket.name.clone()).or_default();
            found.contents.problems += 1;
            found.is_unlisted = true;
        }
        versions.iter().for_each(|listed| self.count(listed));
        self.lists = list_files(self.batches, &versions, &mut self.stored_keys)
            .or_else(|error| fail(error.to_string()))?;
        self.batches += 1;
        Ok(versions)
    }

    /// For each body that the deployment could not read, takes a copy from an earlier generation, if there is
    /// one.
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
            (self.tell)(&format!(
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

    /// For each key whose newest version was removed after the listing, copies the key's current version
    /// instead.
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
        let source = self.source.clone();
        let noted = answers.clone();
        let files = gone.into_iter().filter_map(move |(path, number, bucket, key, known)| {
            let (answer, file) = match source.clone().newest(&bucket, &key) {
                Ok((version, _)) if known.contains(&version.id) => (Err(Failure::Gone), None),
                Ok((version, body)) => {
                    let file = if let Some(file) = file_of(path, &version, number, body)
                        && has_file(&version)
                    {
                        Some(file)
                    } else {
                        None
                    };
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
                    if !has_file(&version) {
                        listed.file = None;
                    }
                    listed.state = state_of(&version);
                    listed.version = version;
                }
                Err(failure) => failures.push((number, failure)),
            }
        }
        // `Gone` means here that the connection broke during the read and the object was replaced again. The
        // key still has an object, so this counts as unreadable.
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
                (self.tell)(&format!("missing: {name}/{key}, version {id}: {why}"));
            }
        }
    }

    /// Builds the manifest and sums up the counts, for the buckets that still exist after the pass.
    pub(crate) fn sum_up(&self, before: &BucketPage, after: &BucketPage) -> (Manifest, Contents) {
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

    pub(crate) fn add_last_files(&mut self, export: Vec<u8>, manifest: &Manifest) -> Result<()> {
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

fn file_of(path: String, version: &BackupVersion, number: usize, body: Box<dyn Body>) -> Option<File> {
    let described = version.described.as_ref()?;
    Some(File {
        path,
        size: described.size(),
        modified_unix_ms: Some(described.info().modified_unix_ms),
        content_id: described.content_id(),
        content: Content::Body(number, body),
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

/// Serializes the versions of a batch as JSON lines, in files whose names sort in listing order.
fn list_files(
    batch: usize,
    versions: &[Listed],
    stored_keys: &mut StoredKeys,
) -> serde_json::Result<Vec<File>> {
    let path = |number: usize| format!("{LISTS_FOLDER}/{batch:07}/{number:05}.jsonl");
    let mut lists = vec![(path(0), Vec::new())];
    for listed in versions {
        let is_boundary =
            listed.is_latest && xxh3_64(listed.version.key.as_bytes()).is_multiple_of(LIST_LINES);
        let bytes = lists.last().map_or(0, |(_, text)| text.len());
        if is_boundary && bytes > 0 || bytes >= LIST_BYTES_MAX {
            lists.push((path(lists.len()), Vec::new()));
        }
        let last = lists.len() - 1;
        let (path, text) = &mut lists[last];
        listed.write(text)?;
        stored_keys.add(listed, path);
    }
    let with_lines = lists.into_iter().filter(|(_, text)| !text.is_empty());
    Ok(with_lines.map(|(path, text)| File::of_bytes(path, text)).collect())
}
