//! Finds the files on the drives that belong to no key. MinIO does not show these files, so no copy of its
//! objects includes them.
//!
//! What must hold: paths that cannot be examined are reported, too.

use crate::drives::Drives;
use crate::files::{SYSTEM, found, may_exist};
use crate::folder::FOLDER_SUFFIX;
use crate::key::{FREED_META, META, OLD_META};
use crate::removal::is_part;
use std::fs;
use std::io;
use std::path::Path;
use uuid::Uuid;

const NO_OBJECT: &str = "it belongs to no object";
const PLAIN_FILE: &str = "it is a plain file that MinIO does not show, and is not copied; to copy it, move it to a folder \
                          outside the drives, and copy that folder into another bucket with --from-disks and --into";
/// The copy of `xl.meta` that MinIO keeps while it replaces a version.
const META_BACKUP: &str = "xl.meta.bkp";

/// A callback that receives a path and the reason why it is reported.
type Report<'r> = &'r mut dyn FnMut(&Path, &str);

impl Drives {
    /// Reports the files in a bucket's folders that no key refers to. Symbolic links are not reported here,
    /// but by [`Drives::keys`].
    pub fn find_strays(&self, bucket: &str, report: Report<'_>) {
        self.search(bucket, Wanted::Strays, report);
    }

    /// Like [`Drives::find_strays`], but leaves out the shards that MinIO has left behind, and so reads no key.
    pub fn find_plain_files(&self, bucket: &str, report: Report<'_>) {
        if !self.has_files() {
            self.search(self.stored_name(bucket), Wanted::PlainFiles, report);
        }
    }

    fn search(&self, bucket: &str, wanted: Wanted, report: Report<'_>) {
        for root in self.roots() {
            let top = &root.join(bucket);
            Search { drives: self, bucket, top, wanted, report }.visit(top, false);
        }
    }

    /// Reports the top-level entries of the drives other than `folders` and system folders. Also reports
    /// MinIO's incomplete multipart uploads.
    pub fn find_strays_beside(&self, folders: &[String], report: Report<'_>) {
        for root in self.roots() {
            let mut list = || -> io::Result<()> {
                for entry in fs::read_dir(root)? {
                    let entry = entry?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    let is_system = name == SYSTEM || name == "lost+found" || name.starts_with(".buckets");
                    if !is_system && !folders.contains(&name) {
                        report(&entry.path(), "it belongs to no bucket");
                    }
                }
                Ok(())
            };
            if let Err(error) = list() {
                report(root, &error.to_string());
            }
        }
        if self.keys(SYSTEM, "multipart/").next().is_some() {
            report(&Path::new(SYSTEM).join("multipart"), "it has uploads that were never completed");
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Wanted {
    Strays,
    /// The strays that MinIO has not written in its present format.
    PlainFiles,
}

/// A recursive search of a bucket's folder on one drive. The kernel's maximum path length bounds the depth of
/// the recursion.
struct Search<'s> {
    drives: &'s Drives,
    bucket: &'s str,
    top: &'s Path,
    wanted: Wanted,
    report: Report<'s>,
}

impl Search<'_> {
    /// Searches a folder and reports any error in reading it. `has_body` is true if a key refers to this
    /// folder as the location of its parts.
    fn visit(&mut self, folder: &Path, has_body: bool) {
        if let Err(error) = found(self.list(folder, has_body)) {
            (self.report)(folder, &error.to_string());
        }
    }

    fn list(&mut self, folder: &Path, has_body: bool) -> io::Result<()> {
        let mut key = None;
        let only_plain = self.wanted == Wanted::PlainFiles;
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let Some(kind) = found(entry.file_type())? else { continue };
            let name = entry.file_name();
            if kind.is_dir() {
                let is_named = Uuid::try_parse_ascii(name.as_encoded_bytes()).is_ok_and(|id| {
                    if only_plain {
                        return true;
                    }
                    // If the key cannot be read, assume that the folder belongs to it. The code that iterates
                    // over the keys reports unreadable keys.
                    let key = key.get_or_insert_with(|| self.drives.key(self.bucket, &self.key_at(folder)));
                    key.as_ref().map_or(true, |key| key.body_folders.contains(&id))
                });
                self.visit(&entry.path(), is_named);
                continue;
            }
            let is_meta = folder != self.top && [META, FREED_META, OLD_META].iter().any(|meta| name == *meta);
            let is_known = kind.is_symlink() || kind.is_file() && (is_meta || has_body && is_part(&name));
            // The parts of an object from before 2020 lie beside its metadata, or in the subfolder `legacy`.
            let is_old_part = || {
                let key_folder =
                    if folder.ends_with("legacy") { folder.parent().unwrap_or(folder) } else { folder };
                is_part(&name) && [META, OLD_META].iter().any(|meta| may_exist(&key_folder.join(meta)))
            };
            let is_ignored = is_known || only_plain && (name == META_BACKUP || is_old_part());
            // Check that the file still exists, because its key may have just been removed.
            if !is_ignored && may_exist(&entry.path()) {
                (self.report)(&entry.path(), if only_plain { PLAIN_FILE } else { NO_OBJECT });
            }
        }
        Ok(())
    }

    fn key_at(&self, folder: &Path) -> String {
        let path = folder.strip_prefix(self.top).unwrap_or(folder).to_string_lossy();
        path.strip_suffix(FOLDER_SUFFIX).map_or_else(|| path.to_string(), |stem| format!("{stem}/"))
    }
}
