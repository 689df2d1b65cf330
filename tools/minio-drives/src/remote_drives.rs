//! Determines the versions of keys on the drives of a running MinIO, from its responses to `inspect-data`.
//!
//! A response has the files of each drive that match a glob, as `HOST/DRIVE/BUCKET/PATH`. If any file matches,
//! the `format.json` of each drive follows. MinIO leaves out drives that are offline, and reports no error.
//!
//! What must hold: a response that lacks the `format.json` of a drive is an error, unless nothing has matched.

use crate::drives::{Drives, Format};
use crate::folder::FOLDER_SUFFIX;
use crate::key::{Key, META, OLD_META};
use crate::support_archive::SupportArchive;
use crate::xl_meta::{too_old, without_shards};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The drives of a running MinIO, all of which were online.
pub struct RemoteDrives {
    drives: Drives,
    /// The prefix `HOST/DRIVE` of each drive's files in a response, sorted.
    roots: Vec<String>,
}

/// The metadata of one key on one drive, without inline shards.
pub struct MetadataFile {
    /// An index into [`RemoteDrives::roots`].
    drive: usize,
    /// `None` for an `xl.json`, which cannot be parsed.
    content: Option<Box<[u8]>>,
}

impl MetadataFile {
    /// The memory that the file takes.
    pub fn bytes(&self) -> usize {
        size_of::<MetadataFile>() + self.content.as_ref().map_or(0, |content| content.len())
    }
}

impl RemoteDrives {
    /// The parameters `volume` and `file` of the request whose response [`RemoteDrives::read`] takes.
    pub const FORMATS: (&str, &str) = (".minio.sys", "format.json");
    /// A glob that matches the names of the metadata files `xl.meta` and `xl.json`.
    pub const METADATA_GLOB: &str = "xl.[jm][es][ot][an]";

    /// Finds the drives in a response with the `format.json` of each drive. Fails if a drive is missing.
    pub fn read(response: impl Read) -> io::Result<RemoteDrives> {
        let mut archive = SupportArchive::open(response)?;
        let mut formats = BTreeMap::new();
        while let Some(path) = archive.next_path()? {
            if let Some(root) = root_of_format(&path) {
                formats.insert(root.to_owned(), Format::parse(&archive.content()?)?);
            }
        }
        let roots: Vec<String> = formats.keys().cloned().collect();
        let found = formats.into_iter().map(|(root, format)| (format, PathBuf::from(root))).collect();
        let drives = Drives::group(found, |_| false, vec!["the response names no drive".to_owned()])?;
        check_online(drives.roots().count(), drives.expected())?;
        Ok(RemoteDrives { drives, roots })
    }

    /// Returns whether a response has any file or folder of `bucket`. Stops before the content of the first
    /// such file.
    pub fn has_match(&self, bucket: &str, response: impl Read) -> io::Result<bool> {
        let mut archive = SupportArchive::open(response)?;
        while let Some(path) = archive.next_path()? {
            if self.locate(bucket, &path).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Calls `found` with each metadata file of `bucket` in a response, and with the file's key.
    pub fn read_metadata(
        &self,
        bucket: &str,
        response: impl Read,
        mut found: impl FnMut(String, MetadataFile),
    ) -> io::Result<()> {
        let mut archive = SupportArchive::open(response)?;
        let mut has_match = false;
        let mut online = 0;
        while let Some(path) = archive.next_path()? {
            let Some((drive, path)) = self.locate(bucket, &path) else {
                online += usize::from(root_of_format(&path).is_some());
                continue;
            };
            has_match = true;
            let (folder, content) = match path.rsplit_once('/') {
                Some((folder, META)) => (folder, Some(without_shards(&archive.content()?).into())),
                Some((folder, OLD_META)) => (folder, None),
                _ => continue,
            };
            let key = folder
                .strip_suffix(FOLDER_SUFFIX)
                .map_or_else(|| folder.to_owned(), |name| format!("{name}/"));
            found(key, MetadataFile { drive, content });
        }
        if has_match { check_online(online, self.roots.len()) } else { Ok(()) }
    }

    /// Determines the versions of a key from its metadata `files` on all drives. The bodies of the returned
    /// versions can only be read through MinIO's S3 API.
    pub fn key(&self, bucket: &str, name: &str, files: &[MetadataFile]) -> io::Result<Key> {
        self.drives.key_from(bucket, name, &|root, _| {
            let on_drive = files.iter().filter(|file| Path::new(&self.roots[file.drive]) == root);
            let file = on_drive.max_by_key(|file| file.content.is_some())?;
            Some((false, file.content.as_deref().map(<[u8]>::to_vec).ok_or_else(too_old)))
        })
    }

    /// Splits the path of an entry of a response into the index of its drive and its path inside `bucket`.
    fn locate<'p>(&self, bucket: &str, path: &'p str) -> Option<(usize, &'p str)> {
        self.roots.iter().enumerate().find_map(|(drive, root)| {
            let in_drive = path.strip_prefix(root.as_str())?.strip_prefix('/')?;
            Some((drive, in_drive.strip_prefix(bucket)?.strip_prefix('/')?))
        })
    }
}

/// Returns the prefix `HOST/DRIVE` if `path` is the path of a drive's `format.json`.
fn root_of_format(path: &str) -> Option<&str> {
    path.strip_suffix("/.minio.sys/format.json")
}

fn check_online(online: usize, expected: usize) -> io::Result<()> {
    if online < expected {
        return Err(io::Error::other(format!("only {online} of MinIO's {expected} drives have answered")));
    }
    Ok(())
}
