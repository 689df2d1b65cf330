//! A folder in which each object is one file: a folder of plain files, or a volume of MinIO's FS mode.
//!
//! What must hold:
//! - The tree is the folder that was opened, not its path. Each name is opened relative to the handle of its
//!   parent, and never through a symbolic link. So nothing outside the tree is read, even if a folder is
//!   replaced with a link meanwhile.
//! - Nothing is opened for writing.
//! - The files of a MinIO drive, and the data of Buckets, are never listed as plain files.

use crate::files::{SYSTEM, found};
use crate::folder::{Kind, Names, Sets};
use crate::stored_file::StoredFile;
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, statat};
use rustix::io::Errno;
use std::fmt::Write;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

pub(crate) const LINK: &str = "it is a symbolic link, and those are not followed";
pub(crate) const SPECIAL: &str = "it is a device, a socket or a named pipe, and not a file";
/// The beginnings of the names that a node of Buckets uses in its data folders.
const OWN_NAMES: [&str; 4] =
    [".buckets.sys", ".buckets-first-start", ".buckets-preflight-", ".buckets-create-"];
/// The flags that open a folder only to look up names in it.
const LOOKUP: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

pub(crate) struct FileTree {
    /// The canonical path that the folder had when it was opened.
    pub(crate) root: PathBuf,
    pub(crate) kind: TreeKind,
    handle: Arc<OwnedFd>,
}

pub(crate) enum TreeKind {
    /// The whole tree is one bucket.
    Plain {
        bucket: String,
        /// The folders with data of Buckets that listings have left out, and that
        /// [`FileTree::take_left_out`] has not returned yet.
        left_out: Mutex<Vec<PathBuf>>,
    },
    /// Each folder at the top is a bucket, and `.minio.sys` has the metadata.
    FsMode,
}

impl FileTree {
    pub(crate) fn open(path: &Path, kind: TreeKind) -> io::Result<FileTree> {
        let root = path.canonicalize()?;
        let handle = Arc::new(rustix::fs::open(&root, LOOKUP, Mode::empty())?);
        Ok(FileTree { root, kind, handle })
    }

    /// Returns the path in the tree of a key or a prefix. Fails if the tree cannot have this bucket.
    pub(crate) fn path_of(&self, bucket: &str, key: &str) -> io::Result<String> {
        match &self.kind {
            TreeKind::FsMode => Ok(format!("{bucket}/{key}")),
            TreeKind::Plain { bucket: only, .. } if only == bucket => Ok(key.to_owned()),
            TreeKind::Plain { .. } => Err(ErrorKind::NotFound.into()),
        }
    }

    /// Opens the folder at `path`, which is empty for the top of the tree and may end with a slash.
    pub(crate) fn folder(&self, path: &str) -> io::Result<Arc<OwnedFd>> {
        let mut folder = self.handle.clone();
        for name in path.split_terminator('/') {
            folder = match openat(&folder, checked(name)?, LOOKUP | OFlags::NOFOLLOW, Mode::empty()) {
                Err(Errno::NOTDIR) if type_of(&folder, name.as_bytes())? == FileType::Symlink => {
                    return Err(io::Error::other(format!(
                        "the folder {name} is a symbolic link, and those are not followed"
                    )));
                }
                opened => Arc::new(opened?),
            };
        }
        Ok(folder)
    }

    /// Looks up the file at `path` without opening it. Returns `None` if there is nothing, or a folder.
    pub(crate) fn file(&self, path: &str) -> io::Result<Option<StoredFile>> {
        let (above, name) = path.rsplit_once('/').unwrap_or(("", path));
        let Some(folder) = found(self.folder(above))? else { return Ok(None) };
        let status = statat(&folder, checked(name)?, AtFlags::SYMLINK_NOFOLLOW).map_err(io::Error::from);
        let Some(status) = found(status)? else { return Ok(None) };
        match FileType::from_raw_mode(status.st_mode) {
            FileType::RegularFile => Ok(Some(StoredFile::new(folder, name, &status))),
            FileType::Directory => Ok(None),
            FileType::Symlink => Err(io::Error::other(LINK)),
            _ => Err(io::Error::other(SPECIAL)),
        }
    }

    /// Returns the names in the folder at `path`.
    pub(crate) fn list(&self, path: &str) -> io::Result<Names> {
        let folder = self.folder(path)?;
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let mut names = Names::new();
        for entry in Dir::new(File::from(openat(&folder, ".", flags, Mode::empty())?))? {
            let entry = entry?;
            let name = entry.file_name().to_bytes();
            let file_type = match entry.file_type() {
                // Some file systems do not list the types of their files.
                FileType::Unknown => found(type_of(&folder, name))?,
                known => Some(known),
            };
            let kind = match (str::from_utf8(name), file_type) {
                (Ok("." | ".."), _) | (_, None) => continue,
                (Ok(name), _) if self.leaves_out(path, name) => Kind::LeftOut,
                (Err(_), _) => Kind::NotUtf8,
                (_, Some(FileType::RegularFile)) => Kind::File,
                (_, Some(FileType::Directory)) => Kind::Folder,
                (_, Some(FileType::Symlink)) => Kind::Link,
                _ => Kind::Special,
            };
            names.insert((printable(name).into(), kind), Sets::ALL);
        }
        if matches!(self.kind, TreeKind::Plain { .. })
            && let Some(sign) = sign_of_minio(&names)
        {
            return Err(io::Error::other(format!(
                "it contains {sign}, so its files are in MinIO's format, and are not plain files"
            )));
        }
        Ok(names)
    }

    /// Returns whether `name` in the folder `path` belongs to a node of Buckets, whose files include secrets.
    fn leaves_out(&self, path: &str, name: &str) -> bool {
        let TreeKind::Plain { left_out, .. } = &self.kind else { return false };
        let is_own = OWN_NAMES.iter().any(|own| name.starts_with(own));
        if is_own {
            left_out.lock().unwrap_or_else(PoisonError::into_inner).push(self.root.join(path).join(name));
        }
        is_own
    }

    pub(crate) fn take_left_out(&self) -> Vec<PathBuf> {
        let TreeKind::Plain { left_out, .. } = &self.kind else { return Vec::new() };
        std::mem::take(&mut left_out.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Returns a name that shows that a folder is a drive of MinIO, or an object on such a drive.
fn sign_of_minio(names: &Names) -> Option<&'static str> {
    let has = |name: &str, kind| names.contains_key(&(name.into(), kind));
    if has(SYSTEM, Kind::Folder) || has(SYSTEM, Kind::Link) {
        Some(SYSTEM)
    } else if has("xl.meta", Kind::File) {
        Some("xl.meta")
    } else {
        (has("xl.json", Kind::File) && has("part.1", Kind::File)).then_some("xl.json")
    }
}

/// Fails for a name that would not lead into its folder. No file has such a name.
fn checked(name: &str) -> io::Result<&str> {
    if matches!(name, "" | "." | "..") { Err(ErrorKind::NotFound.into()) } else { Ok(name) }
}

fn type_of(folder: &OwnedFd, name: &[u8]) -> io::Result<FileType> {
    Ok(FileType::from_raw_mode(statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode))
}

/// Writes each byte that is not UTF-8 as `\xNN`, so that different names stay different in messages.
fn printable(name: &[u8]) -> String {
    let mut text = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        text.push_str(chunk.valid());
        let _ = write!(text, "{}", chunk.invalid().escape_ascii());
    }
    text
}
