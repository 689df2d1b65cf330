//! Removes the files of a key.
//!
//! What must hold:
//! - First `xl.meta` is renamed on each drive, and the renames are flushed. As long as one drive still has
//!   the old name, the key is complete and is read as before. After the last rename, the key has no versions.
//!   So an interruption never leaves only some of the versions, which would look like a change of the key.
//! - The renamed files are removed last, because they refer to the other files.
//! - Only the metadata files and the parts that they refer to are removed. Folders are only removed if they
//!   are empty, because longer keys are stored in the same folder.
//! - Nothing is removed through a symbolic link, or while the key's metadata on a drive cannot be read.

use crate::drives::Drives;
use crate::files::{is_absence, is_dir, is_file, is_link};
use crate::key::{FREED_META, Key, META, OLD_META};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

impl Drives {
    /// Returns the files that [`Drives::remove`] would remove. Fails if the removal would be refused.
    pub fn files_to_remove(&self, key: &Key) -> io::Result<Vec<PathBuf>> {
        let metas =
            key.files.iter().map(|file| file.folder.join(if file.is_freed { FREED_META } else { META }));
        Ok(self.parts_to_remove(key)?.into_iter().chain(metas).collect())
    }

    fn parts_to_remove(&self, key: &Key) -> io::Result<Vec<PathBuf>> {
        if self.has_files() {
            return Err(io::Error::other("plain files are never removed"));
        }
        if let Some(why) = &self.failed {
            return Err(io::Error::other(format!("{why}; repair or unmount this drive")));
        }
        if let Some(file) = key.files.iter().find(|file| file.digest.is_none()) {
            return Err(named(&file.folder, &io::Error::other("its metadata cannot be read")));
        }
        if self.key(&key.bucket, &key.name)?.files != key.files {
            return Err(io::Error::other("it has changed on the drives; is MinIO running?"));
        }
        let mut parts = Vec::new();
        // Check every drive, because a drive may contain parts of the key without an `xl.meta`.
        for folder in self.roots().map(|root| key.folder(root)) {
            parts.extend(checked_parts(key, &folder).map_err(|error| named(&folder, &error))?);
        }
        Ok(parts)
    }

    /// Removes a key with all its versions, unless the key has changed since it was read. Returns the total
    /// size of the removed files in bytes.
    pub fn remove(&self, key: &Key) -> io::Result<u64> {
        let parts = self.parts_to_remove(key)?;
        for file in key.files.iter().filter(|file| !file.is_freed) {
            fs::rename(file.folder.join(META), file.folder.join(FREED_META))
                .map_err(|error| named(&file.folder, &error))?;
        }
        for file in &key.files {
            File::open(&file.folder)
                .and_then(|folder| folder.sync_all())
                .map_err(|error| named(&file.folder, &error))?;
        }
        let mut bytes = 0;
        for path in parts.into_iter().chain(key.files.iter().map(|file| file.folder.join(FREED_META))) {
            bytes += fs::symlink_metadata(&path).map_or(0, |found| found.len());
            fs::remove_file(&path).map_err(|error| named(&path, &error))?;
        }
        self.roots().for_each(|root| remove_empty_folders(key, root));
        Ok(bytes)
    }
}

/// Returns the part files of all the key's bodies on one drive. Fails if the folder is not as MinIO would
/// leave it, for example if it contains a symbolic link.
fn checked_parts(key: &Key, folder: &Path) -> io::Result<Vec<PathBuf>> {
    let link = || io::Error::other("it has a symbolic link");
    match folder.canonicalize() {
        Err(error) if is_absence(&error) => return Ok(Vec::new()),
        real => (real? == folder).then_some(()).ok_or_else(link)?,
    }
    if is_link(&folder.join(META))? || is_link(&folder.join(FREED_META))? {
        return Err(link());
    } else if is_dir(&folder.join(FREED_META))? || is_file(&folder.join(OLD_META))? {
        return Err(io::Error::other(format!("{FREED_META} or {OLD_META} is in the way")));
    }
    let mut parts = Vec::new();
    for body in key.body_folders.iter().map(|name| folder.join(name.to_string())) {
        let entries = match fs::read_dir(&body) {
            _ if is_link(&body)? => return Err(link()),
            Err(error) if is_absence(&error) => continue,
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let kind = entry.file_type()?;
            let name = entry.file_name();
            if kind.is_symlink() {
                return Err(link());
            }
            if kind.is_file() && is_part(&name) {
                parts.push(entry.path());
            }
        }
    }
    Ok(parts)
}

pub(crate) fn is_part(name: &OsStr) -> bool {
    let number = name.to_str().and_then(|name| name.strip_prefix("part."));
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Removes the empty folders of a key on one drive. Errors are ignored, because a leftover folder does no
/// harm.
fn remove_empty_folders(key: &Key, root: &Path) {
    let folder = key.folder(root);
    let bucket = root.join(&key.bucket);
    if !folder.canonicalize().is_ok_and(|real| real == folder) {
        return;
    }
    for body in &key.body_folders {
        drop(fs::remove_dir(folder.join(body.to_string())));
    }
    drop(folder.ancestors().take_while(|folder| *folder != bucket).try_for_each(fs::remove_dir));
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}
