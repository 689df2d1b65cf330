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

/// A callback that receives a path and the reason why it is reported.
type Report<'r> = &'r mut dyn FnMut(&Path, &str);

impl Drives {
    /// Reports the files in a bucket's folders that no key refers to. Symbolic links are not reported here,
    /// but by [`Drives::keys`].
    pub fn find_strays(&self, bucket: &str, report: Report<'_>) {
        for root in self.roots() {
            Search { drives: self, bucket, top: &root.join(bucket), report }.visit(&root.join(bucket), false);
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

/// A recursive search of a bucket's folder on one drive. The kernel's maximum path length bounds the depth of
/// the recursion.
struct Search<'s> {
    drives: &'s Drives,
    bucket: &'s str,
    top: &'s Path,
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
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let Some(kind) = found(entry.file_type())? else { continue };
            let name = entry.file_name();
            if kind.is_dir() {
                let is_named = Uuid::try_parse_ascii(name.as_encoded_bytes()).is_ok_and(|id| {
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
            // Check that the file still exists, because its key may have just been removed.
            if !is_known && may_exist(&entry.path()) {
                (self.report)(&entry.path(), NO_OBJECT);
            }
        }
        Ok(())
    }

    fn key_at(&self, folder: &Path) -> String {
        let path = folder.strip_prefix(self.top).unwrap_or(folder).to_string_lossy();
        path.strip_suffix(FOLDER_SUFFIX).map_or_else(|| path.to_string(), |stem| format!("{stem}/"))
    }
}
