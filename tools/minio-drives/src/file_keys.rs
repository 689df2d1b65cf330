//! Presents the files of a [`FileTree`] as buckets and keys.
//!
//! What must hold:
//! - A folder is only read as plain files if the caller asks for that, if it has a file, and if it is no part
//!   of a drive of MinIO.
//! - In FS mode, a file whose metadata cannot be read is an error, because the file may be compressed or
//!   encrypted. So is a file without metadata that begins as such a file does.

use crate::drives::Drives;
use crate::encryption::{PACKAGE_BYTES, PACKAGE_CONTENT_BYTES, StaticKey};
use crate::file_tree::{FileTree, TreeKind};
use crate::files::{SYSTEM, found, may_exist};
use crate::folder::Kind;
use crate::fs_json;
use crate::key::{Key, Version};
use crate::object::{Object, Store};
use crate::stored_file::{NS_PER_SECOND, StoredFile};
use crate::walk::is_bucket_name;
use crate::xl_meta::{Part, Record};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// The MD5 of no bytes.
const EMPTY_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

impl Drives {
    /// Opens a folder of plain files as the only bucket, named `bucket`.
    pub fn open_plain(path: &Path, bucket: &str) -> io::Result<Drives> {
        let kind = TreeKind::Plain { bucket: bucket.to_owned(), left_out: Mutex::default() };
        let tree = FileTree::open(path, kind)?;
        if let Some(drive) = tree.root.ancestors().find(|folder| may_exist(&folder.join(SYSTEM))) {
            return Err(io::Error::other(format!(
                "{} is a drive of MinIO, whose files may not have the bytes of its objects; name that folder, and leave out --into, or select one of its buckets with --bucket",
                drive.display()
            )));
        }
        tree.list("")?;
        let drives = Drives::from_tree(tree, None);
        if drives.keys(bucket, "").all(|key| key.is_ok_and(|key| key.ends_with('/'))) {
            return Err(io::Error::other("it has no files; check its name, and whether it is mounted"));
        }
        drives.take_left_out();
        Ok(drives)
    }

    /// Opens a volume for which [`has_plain_files`](crate::has_plain_files) is true.
    pub fn open_fs_mode(path: &Path, static_key: Option<StaticKey>) -> io::Result<Drives> {
        Ok(Drives::from_tree(FileTree::open(path, TreeKind::FsMode)?, static_key))
    }

    /// Returns whether each object is one file, as in a folder of plain files and in MinIO's FS mode.
    pub fn has_files(&self) -> bool {
        self.tree.is_some()
    }

    /// Returns the name of the only bucket, if this is a folder of plain files.
    pub fn plain_bucket(&self) -> Option<&str> {
        match &self.tree.as_ref()?.kind {
            TreeKind::Plain { bucket, .. } => Some(bucket),
            TreeKind::FsMode => None,
        }
    }

    /// Returns the paths with data of Buckets that listings of plain files have left out since the last call.
    pub fn take_left_out(&self) -> Vec<PathBuf> {
        self.tree.as_ref().map(FileTree::take_left_out).unwrap_or_default()
    }

    /// Returns the names of the buckets, and separately the other names at the top of the tree. In FS mode, a
    /// bucket also counts if only its metadata is left, so that its missing folder is reported.
    pub(crate) fn buckets_of_files(&self, tree: &FileTree) -> io::Result<(Vec<String>, Vec<String>)> {
        if let Some(bucket) = self.plain_bucket() {
            return Ok((vec![bucket.to_owned()], Vec::new()));
        }
        let mut buckets = Vec::new();
        let mut others = Vec::new();
        for (name, kind) in tree.list("")?.into_keys() {
            if matches!(kind, Kind::Folder | Kind::Link)
                && is_bucket_name(&name)
                && !self.is_ours(&tree.root, &name)
            {
                buckets.push(name.into());
            } else if !matches!(&*name, SYSTEM | "lost+found") {
                others.push(name.into());
            }
        }
        let described = found(tree.list(&format!("{SYSTEM}/buckets")))?.unwrap_or_default().into_keys();
        let described = described.filter(|(name, kind)| *kind == Kind::Folder && is_bucket_name(name));
        buckets.extend(described.map(|(name, _)| String::from(name)));
        buckets.sort_unstable();
        buckets.dedup();
        others.retain(|name| !buckets.contains(name));
        Ok((buckets, others))
    }

    /// Reads a key, which has at most one version. A key that ends with a slash is a folder.
    pub(crate) fn key_of_file(&self, tree: &FileTree, bucket: &str, name: &str) -> io::Result<Key> {
        let mut key = Key::default();
        let Some(path) = found(tree.path_of(bucket, name))? else { return Ok(key) };
        let (record, parts, store) = if name.ends_with('/') {
            if found(tree.folder(&path))?.is_none() {
                return Ok(key);
            }
            let headers = [("etag".to_owned(), EMPTY_ETAG.to_owned())].into();
            (Record { headers, ..Record::default() }, Vec::new(), Store::Nothing)
        } else {
            let Some(file) = tree.file(&path)? else { return Ok(key) };
            let has_metadata = matches!(tree.kind, TreeKind::FsMode) && bucket != SYSTEM;
            let described = if has_metadata { metadata(tree, &path)? } else { None };
            if has_metadata && described.is_none() && may_be_encoded(&file, name)? {
                return Err(io::Error::other(format!(
                    "MinIO seems to have compressed or encrypted its file, which cannot be decoded without {SYSTEM}/buckets/{path}/fs.json; \
                     restore that file, or upload the object with an S3 client"
                )));
            }
            let (record, parts) = describe(&file, described)?;
            (record, parts, Store::File(file))
        };
        let object = Object::new((bucket, name), &record, parts, store, self.static_key.as_ref());
        key.versions.push(Version {
            id: String::new(),
            modified_unix_ns: record.modified_unix_ns,
            object: Some(Arc::new(object)),
        });
        Ok(key)
    }
}

/// Fails if the folder of a bucket in FS mode is missing, or is empty although MinIO has metadata of objects.
pub(crate) fn check_mounted(tree: &FileTree, bucket: &str) -> io::Result<()> {
    let described = format!("{SYSTEM}/buckets/{bucket}");
    let is_object = |(name, kind): &(Box<str>, Kind)| *kind == Kind::Folder && !name.starts_with('.');
    let state = match found(tree.list(bucket))? {
        None => "missing",
        Some(names) if !names.is_empty() => return Ok(()),
        Some(_) if !found(tree.list(&described))?.unwrap_or_default().keys().any(is_object) => return Ok(()),
        Some(_) => "empty",
    };
    Err(io::Error::other(format!(
        "its folder is {state}, although {described} describes its contents; mount the folder, or remove {described}"
    )))
}

/// Reads the `fs.json` of the file at `path`. A file that was put into the volume by hand has none.
fn metadata(tree: &FileTree, path: &str) -> io::Result<Option<(Record, Vec<Part>)>> {
    let path = format!("{SYSTEM}/buckets/{path}/fs.json");
    let named = |error| io::Error::other(format!("{path}: {error}"));
    let Some(file) = tree.file(&path).map_err(named)? else { return Ok(None) };
    fs_json::parse(&file.content().map_err(named)?).map(Some).ok_or_else(|| {
        io::Error::other(format!(
            "{path} is damaged; if MinIO neither compressed nor encrypted the object, remove that file to copy the object without its metadata"
        ))
    })
}

/// Returns whether `file` begins like a body that MinIO has compressed or encrypted. A file whose `name` promises
/// one of these formats of compression is taken as it is.
fn may_be_encoded(file: &StoredFile, name: &str) -> io::Result<bool> {
    let mut start = [0; 10];
    if file.state.bytes < start.len() as u64 {
        return Ok(false);
    }
    file.read(0..start.len() as u64)?.read_exact(&mut start)?;
    Ok(match start {
        [0xff, 6, 0, 0, magic @ ..] if [*b"S2sTwO", *b"sNaPpY"].contains(&magic) => {
            ![".s2", ".sz", ".snappy"].iter().any(|extension| name.ends_with(extension))
        }
        // The header of an encrypted package: the version, the cipher, and the length of the content minus 1.
        [0x20, 0 | 1, low, high, ..] => {
            let content = u64::from(u16::from_le_bytes([low, high])) + 1;
            content + (PACKAGE_BYTES - PACKAGE_CONTENT_BYTES) == file.state.bytes.min(PACKAGE_BYTES)
        }
        _ => false,
    })
}

/// Completes what MinIO has `described` of a file, if anything, with the file's time and size.
fn describe(file: &StoredFile, described: Option<(Record, Vec<Part>)>) -> io::Result<(Record, Vec<Part>)> {
    let state = file.state;
    let (mut record, mut parts) = described.unwrap_or_else(|| {
        let headers = [("x-amz-meta-mtime".to_owned(), decimal_seconds(state.modified_unix_ns))].into();
        (Record { headers, ..Record::default() }, Vec::new())
    });
    record.modified_unix_ns = state.modified_unix_ns.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
    // MinIO makes up an ETag that ends with `-1` for a file whose MD5 it has not computed.
    let is_digest = |etag: &String| !etag.is_empty() && (!etag.contains('-') || !parts.is_empty());
    if !record.headers.get("etag").is_some_and(is_digest) {
        record.headers.remove("etag");
    }
    if parts.is_empty() {
        parts.push(Part { number: 1, stored_bytes: state.bytes, uploaded_bytes: None });
    }
    if parts.iter().try_fold(0_u64, |sum, part| sum.checked_add(part.stored_bytes)) != Some(state.bytes) {
        return Err(io::Error::other("its file does not have the size that MinIO has recorded"));
    }
    Ok((record, parts))
}

/// Formats a time as rclone does in `x-amz-meta-mtime`: seconds since 1970, with a fraction if there is one.
fn decimal_seconds(unix_ns: i128) -> String {
    let sign = if unix_ns < 0 { "-" } else { "" };
    let text = format!("{sign}{}.{:09}", unix_ns.abs() / NS_PER_SECOND, unix_ns.abs() % NS_PER_SECOND);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::Read;
    use std::os::unix::fs::{FileExt, symlink};

    fn object(drives: &Drives, key: &str) -> Arc<Object> {
        drives.key("b", key).unwrap().versions.remove(0).object.unwrap()
    }

    #[test]
    fn times_are_written_as_rclone_writes_them() {
        let texts = [0, 10 * NS_PER_SECOND, 1_500_000_000, 1, -500_000_000].map(decimal_seconds);
        assert_eq!(texts, ["0", "10", "1.5", "0.000000001", "-0.5"]);
    }

    #[test]
    fn a_file_that_changes_while_it_is_read_is_not_read_to_its_end() {
        let changes: [fn(&fs::File); 3] = [
            |file| file.write_all_at(b"B", 0).unwrap(),
            |file| file.write_all_at(b"B", 4).unwrap(),
            |file| file.set_len(3).unwrap(),
        ];
        for change in changes {
            let folder = tempfile::tempdir().unwrap();
            let file = fs::File::create(folder.path().join("a")).unwrap();
            file.write_all_at(b"aaaa", 0).unwrap();
            let modified = file.metadata().unwrap().modified().unwrap();
            let drives = Drives::open_plain(folder.path(), "b").unwrap();
            let before = object(&drives, "a");
            let mut body = before.read_from(0).unwrap();
            body.read_exact(&mut [0; 2]).unwrap();
            change(&file);
            file.set_modified(modified).unwrap();
            assert!(body.read_exact(&mut [0; 2]).unwrap_err().to_string().contains("changed"));
            assert_ne!(object(&drives, "a").etag, before.etag);
        }
    }

    #[test]
    fn a_link_that_replaces_a_folder_or_a_file_is_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        for name in ["tree/a", "tree/z", "outside"] {
            fs::create_dir_all(path(name)).unwrap();
            fs::write(path(name).join("file"), &name[..6]).unwrap();
        }
        let drives = Drives::open_plain(&path("tree"), "b").unwrap();
        let mut keys = drives.keys("b", "");
        assert_eq!(keys.next().unwrap().unwrap(), "a/file");
        let looked_up = object(&drives, "a/file");
        fs::remove_dir_all(path("tree/z")).unwrap();
        symlink(path("outside"), path("tree/z")).unwrap();
        fs::remove_file(path("tree/a/file")).unwrap();
        symlink(path("outside/file"), path("tree/a/file")).unwrap();

        assert!(keys.next().unwrap().unwrap_err().1.to_string().contains("symbolic link"));
        assert!(keys.next().is_none());
        assert!(looked_up.read_from(0).is_err());
        assert!(drives.key("b", "z/file").is_err() && drives.key("b", "a/file").is_err());
        assert!(drives.key("b", "../outside/file").unwrap().versions.is_empty());
    }
}
