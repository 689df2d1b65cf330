//! The names in a folder of a bucket, sorted in the order of the keys that they represent.
//!
//! File systems list names in arbitrary order, so each page of a listing would have to sort a whole folder.
//! Large folders are therefore cached. The cache needs no invalidation: no names are added while MinIO is
//! stopped, and the stale name of a removed key just yields no versions. Folders of plain files may change,
//! and are not cached.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// The suffix with which MinIO replaces the trailing slash of a key in the name of the key's folder.
pub(crate) const FOLDER_SUFFIX: &str = "__XLDIR__";
/// The memory budget of the cache of large folders, in bytes.
const CACHED_BYTES_MAX: usize = 32 << 20;
/// The minimum number of folders that stay in the cache, regardless of their size. It allows for one folder
/// per running migration job, plus some for the listings of clients.
const CACHED_FOLDERS_MIN: usize = 8;

/// Returns the path of a key's folder, relative to its bucket.
pub fn path_of(key: &str) -> String {
    key.strip_suffix('/').map_or_else(|| key.to_owned(), |name| format!("{name}{FOLDER_SUFFIX}"))
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Link,
    NotUtf8,
    /// A device, a socket or a named pipe among plain files.
    Special,
    /// Data of Buckets among plain files.
    LeftOut,
    /// A file that is the body of a key.
    File,
    /// A folder that represents a key, provided that it contains an `xl.meta`.
    Key,
    /// A folder that may contain longer keys.
    Folder,
}

/// A bit mask of the erasure sets that may contain a folder. If there are more than 32 sets, several sets
/// share a bit.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sets(u32);

impl Sets {
    pub(crate) const ALL: Sets = Sets(u32::MAX);

    pub(crate) fn add(&mut self, set: usize) {
        self.0 |= 1 << (set % 32);
    }

    /// Returns the elements of `all` (one for each erasure set) that this mask selects, each with its index.
    pub(crate) fn select<T>(self, all: &[T]) -> impl Iterator<Item = (usize, &T)> {
        all.iter().enumerate().filter(move |(set, _)| self.0 & (1 << (set % 32)) != 0)
    }
}

/// The names that the drives list in one folder, each with its kind and the erasure sets that contain it.
pub(crate) type Names = BTreeMap<(Box<str>, Kind), Sets>;

#[derive(Clone, Copy)]
pub(crate) struct Entry {
    /// The offset of the entry's name in [`Folder::text`].
    start: usize,
    len: u16,
    pub(crate) kind: Kind,
    pub(crate) sets: Sets,
}

impl Entry {
    fn name(self, text: &str) -> &str {
        &text[self.start..self.start + usize::from(self.len)]
    }
}

/// The sorted entries of one folder. A subfolder `a` has two entries, `a` and `a/`, because a key such as
/// `a.b` sorts between them.
pub(crate) struct Folder {
    text: String,
    entries: Vec<Entry>,
}

impl Folder {
    pub(crate) fn new(names: Names) -> Arc<Folder> {
        let mut text = String::new();
        let mut entries = Vec::with_capacity(2 * names.len());
        for ((name, kind), sets) in names {
            let mut entry = Entry { start: text.len(), len: name.len() as u16, kind, sets };
            text.extend([&*name, "/"]);
            if kind == Kind::Folder {
                entries.push(Entry { len: entry.len + 1, ..entry });
                entry.kind = Kind::Key;
                if let Some(stem) = name.strip_suffix(FOLDER_SUFFIX) {
                    entry = Entry { start: text.len(), len: stem.len() as u16 + 1, ..entry };
                    text.extend([stem, "/"]);
                }
            }
            entries.push(entry);
        }
        entries.sort_unstable_by_key(|entry| (entry.name(&text), entry.kind));
        text.shrink_to_fit();
        Arc::new(Folder { text, entries })
    }

    pub(crate) fn get(&self, at: usize) -> Option<(&str, Entry)> {
        self.entries.get(at).map(|entry| (entry.name(&self.text), *entry))
    }

    /// Returns the number of entries whose keys all sort before `key`.
    pub(crate) fn count_before(&self, key: &[u8]) -> usize {
        self.entries.partition_point(|entry| {
            let name = entry.name(&self.text).as_bytes();
            name < key && !(entry.kind == Kind::Folder && key.starts_with(name))
        })
    }

    fn bytes(&self) -> usize {
        self.text.len() + self.entries.len() * size_of::<Entry>()
    }
}

#[derive(Default)]
pub(crate) struct LargeFolders {
    /// The cached folders with their paths, ordered from least to most recently used.
    cached: Mutex<VecDeque<(String, Arc<Folder>)>>,
    /// Ensures that only one large folder is read at a time, because reading needs several times as much
    /// memory as the cached result.
    loading: Mutex<()>,
}

impl LargeFolders {
    pub(crate) fn get(&self, path: &str) -> Option<Arc<Folder>> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let at = cached.iter().position(|(known, _)| known == path)?;
        let (path, folder) = cached.remove(at)?;
        cached.push_back((path, folder.clone()));
        Some(folder)
    }

    /// Reads a folder, unless another thread has just cached it. The folder is only cached if `read` returns
    /// no error.
    pub(crate) fn load(
        &self,
        path: &str,
        read: impl FnOnce() -> (Names, Option<io::Error>),
    ) -> (Arc<Folder>, Option<io::Error>) {
        let _turn = self.loading.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(folder) = self.get(path) {
            return (folder, None);
        }
        let (names, error) = read();
        let folder = Folder::new(names);
        if error.is_none() {
            let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
            cached.push_back((path.to_owned(), folder.clone()));
            while cached.len() > CACHED_FOLDERS_MIN
                && cached.iter().map(|(_, folder)| folder.bytes()).sum::<usize>() > CACHED_BYTES_MAX
            {
                cached.pop_front();
            }
        }
        (folder, error)
    }
}
