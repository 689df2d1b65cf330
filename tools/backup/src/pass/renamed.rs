//! Adds the objects that clients have renamed during a pass, under their new keys.
//!
//! What must hold: the version list has one object for a key. If the pass has stored another object for the new
//! key, that object's line is taken out of the list.

use super::Pass;
use crate::archive::{File, in_tree_order};
use crate::batch::{Batch, has_file, state_of};
use crate::error::{Result, fail};
use crate::layout::Layout;
use crate::list::Listed;
use crate::renames::{BucketKey, Renames};
use crate::restore::files::{Files, Folders};
use crate::source::{Bucket, Failure};
use buckets_admin_api::backup::BucketPage;
use buckets_engine::api::VersionId;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The folder of these bodies. Their paths could collide with the files and folders below `objects`.
const RENAMED_FOLDER: &str = "renamed";
/// How often a pass follows objects that are renamed again while it looks for them.
const ROUNDS_MAX: u64 = 20;
const BATCH_VERSIONS: usize = 4096;

/// Why a generation may lack renamed objects.
pub(crate) struct Doubt {
    pub(crate) why: String,
    /// Whether another pass may succeed.
    pub(crate) may_pass: bool,
}

fn doubt(why: impl Into<String>, may_pass: bool) -> Result<Option<Doubt>> {
    Ok(Some(Doubt { why: why.into(), may_pass }))
}

/// The fields of a line of the version list that are needed to take the line out.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredLine {
    bucket: String,
    key: String,
    version_id: String,
    missing: Option<String>,
    #[serde(default)]
    size: u64,
}

impl Pass<'_> {
    /// Copies the objects that the listings of `all` have missed because of renames. Call this after
    /// [`Pass::copy`].
    pub(crate) fn copy_renamed(&mut self, all: &BucketPage, renames: &mut Renames) -> Result<Option<Doubt>> {
        let buckets =
            all.buckets.iter().map(|bucket| (bucket.id.as_str(), Arc::new(bucket.clone()))).collect();
        for round in 1..=ROUNDS_MAX {
            let keys = match renames.next_keys() {
                Ok(keys) => keys,
                Err(Failure::Fatal(error)) => return Err(error),
                Err(Failure::Unreadable(why)) => return doubt(why, false),
                Err(Failure::Gone) => return doubt("the deployment does not list its renames", false),
            };
            if renames.has_gap {
                return doubt("the run took so long that the deployment has forgotten some renames", true);
            }
            if keys.is_empty() {
                return Ok(None);
            }
            if let Some(doubt) = self.copy_keys(round, &keys, &buckets, renames)? {
                return Ok(Some(doubt));
            }
        }
        doubt("clients keep renaming the same objects", true)
    }

    fn copy_keys(
        &mut self,
        round: u64,
        keys: &BTreeSet<BucketKey>,
        buckets: &BTreeMap<&str, Arc<Bucket>>,
        renames: &mut Renames,
    ) -> Result<Option<Doubt>> {
        let mut layout = Layout::new(&format!("{RENAMED_FOLDER}/{round}"));
        let mut outdated = BTreeMap::<String, BTreeSet<(String, String)>>::new();
        let mut batch = Batch::default();
        let mut found_doubt = None;
        for (bucket_id, key) in keys {
            // A bucket that was created during the pass is not part of the generation.
            let Some(bucket) = buckets.get(bucket_id.as_str()) else { continue };
            let (why, may_pass) = match renames.server.describe_newest(bucket, key) {
                Err(Failure::Fatal(error)) => return Err(error),
                Err(Failure::Gone) => continue,
                Err(Failure::Unreadable(why)) => {
                    (format!("{}/{key} cannot be read: {why}", bucket.name), false)
                }
                Ok(version) if version.id != VersionId::Null => {
                    (format!("the bucket {} got versioning meanwhile", bucket.name), true)
                }
                Ok(version) if self.stored_keys.has(&bucket.name, &version) => continue,
                Ok(version) => {
                    if let Some(list) = self.stored_keys.remove(&bucket.name, key) {
                        outdated.entry(list).or_default().insert((bucket.name.clone(), key.clone()));
                    }
                    let file = has_file(&version).then(|| layout.place(&bucket.name, key, None));
                    let state = state_of(&version);
                    batch.versions.push(Listed {
                        bucket: bucket.clone(),
                        version,
                        is_latest: true,
                        file,
                        state,
                    });
                    if batch.versions.len() >= BATCH_VERSIONS {
                        self.copy_late_batch(std::mem::take(&mut batch), renames)?;
                    }
                    continue;
                }
            };
            found_doubt.get_or_insert(Doubt { why, may_pass });
        }
        self.copy_late_batch(batch, renames)?;
        match self.take_out_lines(round, outdated) {
            Ok(()) => Ok(found_doubt),
            // The lists may share damaged blocks with an earlier generation.
            Err(error) if self.repository.backend.check_written().is_ok() => doubt(error.to_string(), true),
            Err(error) => Err(error),
        }
    }

    fn copy_late_batch(&mut self, batch: Batch, renames: &mut Renames) -> Result<()> {
        if !batch.versions.is_empty() {
            let count = self.copy_batch(batch)?.len();
            self.repository.progress.add_versions(count as u64);
            renames.keep_up();
        }
        Ok(())
    }

    /// Stores files of the version list again, without the lines of some keys. `outdated` has the names of the
    /// buckets and the keys for the path of each file.
    fn take_out_lines(
        &mut self,
        round: u64,
        outdated: BTreeMap<String, BTreeSet<(String, String)>>,
    ) -> Result<()> {
        if outdated.is_empty() {
            return Ok(());
        }
        self.archive.add(std::mem::take(&mut self.lists).into_iter())?;
        let tree = self.archive.tree()?;
        let files = Files::open(self.repository)?;
        let mut folders = Folders::new(&files, tree);
        let mut lists = Vec::new();
        for (path, keys) in outdated {
            let mut kept = Vec::new();
            for text in files.read(&folders.file(&path)?)?.split_inclusive(|byte| *byte == b'\n') {
                let line: StoredLine =
                    serde_json::from_slice(text).or_else(|error| fail(error.to_string()))?;
                if line.version_id != VersionId::Null.to_string()
                    || !keys.contains(&(line.bucket.clone(), line.key))
                {
                    kept.extend_from_slice(text);
                } else if line.missing.is_none() {
                    let contents = &mut self.found.entry(line.bucket).or_default().contents;
                    contents.versions = contents.versions.saturating_sub(1);
                    contents.bytes = contents.bytes.saturating_sub(line.size);
                }
            }
            // If two files have the same path, the generation gets the file with the later time.
            lists.push(File { modified_unix_ms: Some(round * 1000), ..File::of_bytes(path, kept) });
        }
        lists.sort_unstable_by(|a, b| in_tree_order(&a.path, &b.path));
        self.archive.add(lists.into_iter()).map(drop)
    }
}
