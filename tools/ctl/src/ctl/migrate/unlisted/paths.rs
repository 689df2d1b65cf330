//! Turns the listing of a bucket into batches of the folders in which MinIO stores the listed objects.
//!
//! What must hold: the paths are sorted, and no path begins with another path. The keys below the paths are
//! therefore sorted in the same way.

use super::super::keys::Keys;
use super::globs::{Batch, best_cut};
use buckets_minio_drives::path_of;
use std::collections::BTreeSet;

/// The largest number of paths in a batch. MinIO reads all names of a folder for each request, so a large
/// folder is searched faster with large batches.
const BATCH_PATHS_MAX: usize = 20_000;

pub(super) struct Paths<'a> {
    listing: Keys<'a>,
    /// The paths that a later key may still precede: `a.txt` follows `a`, but `a.txt/` precedes `a/`.
    waiting: BTreeSet<String>,
    /// The last path of the previous batch.
    before: Option<String>,
    /// The paths of the present batch, and any paths after it that are known.
    sorted: Vec<String>,
    /// The number of paths in the present batch.
    len: usize,
}

impl<'a> Paths<'a> {
    pub(super) fn new(listing: Keys<'a>) -> Paths<'a> {
        Paths { listing, waiting: BTreeSet::new(), before: None, sorted: Vec::new(), len: 0 }
    }

    pub(super) fn batch(&self) -> Batch<'_> {
        let after = self.sorted.get(self.len).map(String::as_str);
        Batch { before: self.before.as_deref(), paths: &self.sorted[..self.len], after }
    }

    /// Moves on to the next batch, which is empty at the end of the listing.
    pub(super) fn advance(&mut self) -> Result<(), String> {
        self.before = self.sorted.drain(..self.len).next_back();
        while self.sorted.len() <= BATCH_PATHS_MAX {
            let key = self.listing.peek()?.map(str::to_owned);
            while self.waiting.first().is_some_and(|path| key.as_ref().is_none_or(|key| path < key))
                && let Some(path) = self.waiting.pop_first()
            {
                match self.sorted.last() {
                    // MinIO lists a key below an object if the two are in different erasure sets.
                    Some(last) if path.starts_with(last) => {}
                    Some(last) if path < *last => return Err(format!("the listing is not sorted at {path}")),
                    _ => self.sorted.push(path),
                }
            }
            let Some(key) = key else {
                self.len = self.sorted.len();
                return Ok(());
            };
            self.waiting.insert(format!("{}/", path_of(&key)));
            self.listing.next()?;
        }
        self.len = best_cut(&self.sorted, BATCH_PATHS_MAX / 2..BATCH_PATHS_MAX + 1, BATCH_PATHS_MAX);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::listing::{Page, Version};

    fn paths_of(keys: Vec<String>) -> Paths<'static> {
        Paths::new(Keys::new(move |_| {
            let versions = keys.iter().map(|key| Version { key: key.clone(), ..Version::default() });
            Ok(Page { versions: versions.collect(), folders: Vec::new(), next: None })
        }))
    }

    #[test]
    fn paths_are_sorted_like_the_keys_below_them() {
        let mut paths = paths_of(["a", "a.txt", "a/listed", "b/", "b/c", "b0"].map(str::to_owned).into());
        paths.advance().unwrap();
        assert_eq!(paths.batch().paths, ["a.txt/", "a/", "b/c/", "b0/", "b__XLDIR__/"]);
    }

    #[test]
    fn a_large_folder_is_cut_where_one_glob_covers_each_batch() {
        let mut paths = paths_of((0..45_000).map(|number| format!("logs/{number:05}")).collect());
        let mut globs = Vec::new();
        while paths.advance().map(|()| paths.len > 0).unwrap() {
            globs.extend(paths.batch().globs());
        }
        let rest = "[0-9][0-9][0-9]/";
        assert_eq!(globs, ["[0-1][0-9]", "[2-3][0-9]", "4[0-4]"].map(|start| format!("logs/{start}{rest}")));
    }
}
