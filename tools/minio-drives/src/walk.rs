//! Lists the buckets, and the keys of a bucket in byte order.
//!
//! What must hold:
//! - A key is found if any drive stores it. Where the listing may have missed keys, it returns an error.
//! - Symbolic links are not followed.
//! - Only the names in the folders above the current key, and in a few cached large folders, are held in
//!   memory.

use crate::drives::Drives;
use crate::file_tree::{FileTree, LINK, SPECIAL};
use crate::files::{SYSTEM, found, is_absence, is_dir, is_file, may_exist};
use crate::folder::{Entry, FOLDER_SUFFIX, Folder, Kind, Names, Sets, path_of};
use crate::key::{FREED_META, META, OLD_META};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

/// A folder with at least this many names is sorted once and cached, instead of being sorted for each page of
/// a listing.
const SMALL_FOLDER_NAMES_MAX: usize = 1000;
/// The maximum length of a file name, in bytes.
const NAME_BYTES_MAX: usize = 255;
const KEY_BYTES_MAX: usize = 1024;

/// An iterator over the keys that begin with a prefix. Each error comes with the prefix of the keys that it
/// affects.
pub struct Keys<'d> {
    drives: &'d Drives,
    bucket: String,
    prefix: String,
    /// Keys that sort before this value are skipped.
    from: Vec<u8>,
    /// The folder that contains all keys with the prefix. Becomes `None` once the iterator has entered that
    /// folder.
    top: Option<String>,
    /// The folders above the current key, the innermost last.
    levels: Vec<Level>,
}

struct Level {
    /// The path of the folder relative to the bucket. It is either empty or ends with a slash.
    path: String,
    folder: Arc<Folder>,
    next: usize,
}

impl Drives {
    /// Returns the names of the buckets, and separately the names that do not count as buckets, such as
    /// folders that exist on too few drives.
    pub fn buckets(&self) -> io::Result<(Vec<String>, Vec<String>)> {
        if let Some((_, shown)) = &self.renamed {
            return Ok((vec![shown.clone()], Vec::new()));
        } else if let Some(tree) = &self.tree {
            return self.buckets_of_files(tree);
        }
        let mut buckets = BTreeSet::new();
        let mut others = BTreeSet::new();
        for set in &self.sets {
            let mut counts = BTreeMap::<String, usize>::new();
            for drive in &set.drives {
                let failed = |error| io::Error::other(format!("{}: {error}", drive.root.display()));
                for entry in fs::read_dir(&drive.root).map_err(failed)? {
                    let entry = entry.map_err(failed)?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    if is_bucket_name(&name)
                        && is_dir(&entry.path()).map_err(failed)?
                        && !self.is_ours(&drive.root, &name)
                    {
                        *counts.entry(name).or_default() += 1;
                    }
                }
            }
            let unknown = set.size - set.drives.iter().filter(|drive| !drive.is_healing).count();
            for (name, count) in counts {
                if set.is_covered_by(count + unknown) { &mut buckets } else { &mut others }.insert(name);
            }
        }
        let others = others.difference(&buckets).cloned().collect();
        Ok((buckets.into_iter().collect(), others))
    }

    /// The inode numbers of a bucket's folders, sorted.
    pub fn bucket_inodes(&self, bucket: &str) -> Vec<u64> {
        let folders = self.roots().filter_map(|root| fs::metadata(root.join(bucket)).ok());
        let mut inodes: Vec<u64> = folders.map(|folder| folder.ino()).collect();
        inodes.sort_unstable();
        inodes
    }

    /// Returns whether Buckets keeps its own data in this top-level folder of a drive. A MinIO bucket may
    /// contain keys that look like such data, so a folder for which MinIO has a bucket settings file never
    /// counts.
    pub(crate) fn is_ours(&self, root: &Path, name: &str) -> bool {
        let has_settings =
            |root: &Path| may_exist(&root.join(format!("{SYSTEM}/buckets/{name}/.metadata.bin")));
        root.join(name).join(".buckets.sys").exists() && !self.roots().any(has_settings)
    }

    /// Returns the keys that begin with `prefix`. If `prefix` ends with a slash, the key that equals `prefix`
    /// is not included.
    pub fn keys(&self, bucket: &str, prefix: &str) -> Keys<'_> {
        let top = &prefix[..prefix.rfind('/').map_or(0, |at| at + 1)];
        Keys {
            drives: self,
            bucket: self.stored_name(bucket).to_owned(),
            prefix: prefix.to_owned(),
            from: prefix.into(),
            top: top.split_terminator('/').all(is_folder_name).then(|| top.to_owned()),
            levels: Vec::new(),
        }
    }
}

/// Returns whether MinIO can store this key. The path of a key that fails this check could lead to a
/// different key, or out of the bucket.
pub fn is_storable(key: &str) -> bool {
    !key.ends_with(FOLDER_SUFFIX) && path_of(key).split('/').all(is_folder_name)
}

fn is_folder_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && name.len() <= NAME_BYTES_MAX && !name.contains('\0')
}

/// Returns whether `name` is a valid bucket name under the lax rules of early MinIO releases.
pub(crate) fn is_bucket_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte);
    name.len() >= 3
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(is_allowed)
}

impl Iterator for Keys<'_> {
    type Item = Result<String, (String, io::Error)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (key, kind, sets) = match self.top.take() {
                Some(top) => (top, Kind::Folder, Sets::ALL),
                None => self.next_entry().map(|(key, entry)| (key, entry.kind, entry.sets))?,
            };
            let error = match (kind, &self.drives.tree) {
                (Kind::LeftOut, _) | (Kind::Key, Some(_)) => continue,
                (Kind::File | Kind::Folder, Some(_)) if key.len() > KEY_BYTES_MAX => io::Error::other(
                    format!("its path is longer than a key may be, which is {KEY_BYTES_MAX} bytes"),
                ),
                (Kind::File, _) => return Some(Ok(key)),
                (Kind::Special, _) => io::Error::other(SPECIAL),
                (Kind::Link, Some(_)) => io::Error::other(LINK),
                (Kind::Link, None) => {
                    io::Error::other("it is a symbolic link on a drive, and those are not followed")
                }
                (Kind::NotUtf8, _) => io::Error::other("its name is not UTF-8"),
                (Kind::Key, None) if self.is_key(&key, sets) => return Some(Ok(key)),
                (Kind::Key, None) => continue,
                (Kind::Folder, Some(tree)) => match self.enter_tree(tree, &key) {
                    Ok(true) => return Some(Ok(key)),
                    Ok(false) => continue,
                    Err(error) => error,
                },
                (Kind::Folder, None) => match self.enter(&key, sets) {
                    None => continue,
                    Some(error) => error,
                },
            };
            return Some(Err((key, error)));
        }
    }
}

impl Keys<'_> {
    /// Skips `key` and all keys that sort before it.
    pub fn skip_key(&mut self, key: &str) {
        self.skip_before([key.as_bytes(), &[0]].concat());
    }

    /// Skips all keys that begin with `prefix` or sort before it.
    pub fn skip_prefix(&mut self, prefix: &str) {
        // The byte 0xff never occurs in UTF-8, so this bound sorts after every key with the prefix.
        self.skip_before([prefix.as_bytes(), &[0xff]].concat());
    }

    fn skip_before(&mut self, from: Vec<u8>) {
        if from > self.from {
            self.from = from;
        }
    }

    /// The next entry that is not skipped, with its path.
    fn next_entry(&mut self) -> Option<(String, Entry)> {
        loop {
            let level = self.levels.last_mut()?;
            let first = match self.from.strip_prefix(level.path.as_bytes()) {
                Some(rest) => level.folder.count_before(rest),
                None if self.from.as_slice() > level.path.as_bytes() => usize::MAX,
                None => 0,
            };
            level.next = level.next.max(first);
            let Some((name, entry)) = level.folder.get(level.next) else {
                self.levels.pop();
                continue;
            };
            let path = format!("{}{name}", level.path);
            level.next += 1;
            return path.starts_with(&self.prefix).then_some((path, entry));
        }
    }

    /// Returns whether any drive has a metadata file for `key`. A file system error counts as true, which
    /// leaves the decision to [`Drives::key`].
    fn is_key(&self, key: &str, sets: Sets) -> bool {
        let folder = format!("{}/{}", self.bucket, path_of(key));
        let drives = || sets.select(&self.drives.sets).flat_map(|(_, set)| &set.drives);
        let has = |name| drives().any(|drive| is_file(&drive.root.join(&folder).join(name)).unwrap_or(true));
        [META, FREED_META, OLD_META].into_iter().any(has)
    }

    /// Descends into a folder, so that its entries are visited next. Returns an error if too few drives can
    /// list the folder.
    fn enter(&mut self, path: &str, sets: Sets) -> Option<io::Error> {
        let on_drives = format!("{}/{path}", self.bucket);
        let large = &self.drives.large_folders;
        let (folder, error) = match large.get(&on_drives) {
            Some(folder) => (folder, None),
            None => match self.read(&on_drives, sets, SMALL_FOLDER_NAMES_MAX) {
                (names, error) if names.len() < SMALL_FOLDER_NAMES_MAX => (Folder::new(names), error),
                _ => large.load(&on_drives, || self.read(&on_drives, sets, usize::MAX)),
            },
        };
        self.levels.push(Level { path: path.to_owned(), folder, next: 0 });
        error
    }

    /// Like `enter`, for a folder of files. Returns whether the folder is empty, and is therefore a key itself.
    fn enter_tree(&mut self, tree: &FileTree, path: &str) -> io::Result<bool> {
        // File systems make this folder by themselves, and only root may read it.
        let is_lost_and_found = path.rsplit('/').nth(1) == Some("lost+found");
        let names = match tree.path_of(&self.bucket, path).and_then(|path| tree.list(&path)) {
            Err(error) if is_absence(&error) && !path.is_empty() => return Ok(false),
            Err(error) if is_lost_and_found && error.kind() == io::ErrorKind::PermissionDenied => {
                return Ok(false);
            }
            names => names?,
        };
        let is_key = names.is_empty() && !is_lost_and_found && path != self.prefix;
        self.levels.push(Level { path: path.to_owned(), folder: Folder::new(names), next: 0 });
        Ok(is_key && path.as_bytes() >= self.from.as_slice())
    }

    /// Reads at most `max` names of a folder. Only the erasure sets in `sets` are read, because the other
    /// sets do not contain the folder.
    fn read(&self, path: &str, sets: Sets, max: usize) -> (Names, Option<io::Error>) {
        let mut names = Names::new();
        let mut failure = None;
        for (number, set) in sets.select(&self.drives.sets) {
            let mut answers = set.drives.len();
            for drive in &set.drives {
                let listed = list(&drive.root.join(path), number, max, &mut names);
                if let Some(error) = listed.err().filter(|error| !is_absence(error)) {
                    answers -= 1;
                    if !set.is_covered_by(answers) || set.can_hide_in(set.drives.len() - answers) {
                        failure = Some(error);
                    }
                }
            }
        }
        (names, failure)
    }
}

/// Adds the subfolders and symbolic links in `folder` to `names`, until there are `max` names. `set` is the
/// index of the erasure set on whose drive `folder` is stored.
fn list(folder: &Path, set: usize, max: usize, names: &mut Names) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        if names.len() >= max {
            break;
        }
        let entry = entry?;
        // Skip an entry that has just been removed, instead of failing the listing.
        let Some(file_type) = found(entry.file_type())? else { continue };
        let name = entry.file_name();
        let kind = match name.to_str() {
            _ if file_type.is_symlink() => Kind::Link,
            _ if !file_type.is_dir() => continue,
            None => Kind::NotUtf8,
            Some(_) => Kind::Folder,
        };
        names.entry((name.to_string_lossy().into(), kind)).or_default().add(set);
    }
    Ok(())
}
