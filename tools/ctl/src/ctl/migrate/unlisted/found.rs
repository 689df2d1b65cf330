//! Collects the metadata of unlisted keys within a fixed amount of memory.
//!
//! What must hold: the keys that are kept are the smallest ones, and each has all the files that were added for
//! it. MinIO sends the files of one drive after the other, so no key is complete before the response ends.

use buckets_minio_drives::MetadataFile;
use std::collections::BTreeMap;

pub(super) struct Found<File = MetadataFile> {
    /// The files of each key, and the memory that they take together with the key.
    keys: BTreeMap<String, (Vec<File>, usize)>,
    bytes: usize,
    bytes_max: usize,
    /// The smallest key that was dropped for lack of memory.
    dropped: Option<String>,
}

impl<File> Found<File> {
    pub(super) fn new(bytes_max: usize) -> Found<File> {
        Found { keys: BTreeMap::new(), bytes: 0, bytes_max, dropped: None }
    }

    pub(super) fn add(&mut self, key: String, file: File, file_bytes: usize) {
        if self.dropped.as_ref().is_some_and(|dropped| key >= *dropped) {
            return;
        }
        let added = file_bytes + if self.keys.contains_key(&key) { 0 } else { key.len() };
        let (files, bytes) = self.keys.entry(key).or_default();
        files.push(file);
        *bytes += added;
        self.bytes += added;
        while self.bytes > self.bytes_max
            && self.keys.len() > 1
            && let Some((key, (_, bytes))) = self.keys.pop_last()
        {
            self.bytes -= bytes;
            self.dropped = Some(key);
        }
    }

    /// Returns whether keys were dropped, so that the search has to be repeated for them.
    pub(super) fn has_dropped(&self) -> bool {
        self.dropped.is_some()
    }

    /// Removes the smallest key, and returns it with its files.
    pub(super) fn pop(&mut self) -> Option<(String, Vec<File>)> {
        self.keys.pop_first().map(|(key, (files, _))| (key, files))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_searches_return_each_key_once_with_the_files_of_all_drives() {
        for bytes_max in [0, 25, 70, 1000] {
            let mut all = Vec::<String>::new();
            loop {
                let mut found = Found::new(bytes_max);
                for drive in 0..3 {
                    for key in ["d", "a", "e", "c", "b"].map(str::to_owned) {
                        if all.last().is_none_or(|last| key > *last) {
                            found.add(key, drive, 10);
                        }
                        assert!(found.bytes <= bytes_max || found.keys.len() <= 1);
                    }
                }
                while let Some((key, files)) = found.pop() {
                    assert_eq!(files, [0, 1, 2]);
                    all.push(key);
                }
                if !found.has_dropped() {
                    break;
                }
            }
            assert_eq!(all, ["a", "b", "c", "d", "e"], "{bytes_max}");
        }
    }
}
