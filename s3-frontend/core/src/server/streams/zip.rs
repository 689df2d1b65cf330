//! Streams the objects of a folder as one zip file, which is generated while it is sent.
//!
//! What must hold:
//! - Every object is extracted below one folder, which has the name of the archive.
//! - Every listed object is either in the archive, or named in a report next to that folder.
//! - If an object cannot be read, the stream fails before the central directory. Without the central
//!   directory, the bytes that were sent are not a valid zip file.

use super::receiver::{CheckedObject, Receiver};
use super::windows_names;
use super::zip_format::{Blocks, Member, write_end};
use crate::protocol::s3::error::{Code, S3Result};
use crate::server::Shared;
use crate::server::admission::Taken;
use buckets_engine::api::{BodyBlock, EncryptionScheme, ObjectError};
use buckets_engine::object::get::BodyStream;
use buckets_engine::object::store::Store;
use flate2::Crc;
use std::borrow::Cow;

/// The memory for entries that one slot of `Shared::archives` stands for. A tar file of 10,000 long keys needs
/// as much.
const SLOT_BYTES: usize = 10 << 20;
/// The maximum number of slots of one archive. They hold about 500,000 entries with names of 40 bytes.
const SLOTS_MAX: usize = 8;
/// The memory of an entry besides its name. It includes the unused capacity of the list.
const ENTRY_BYTES: usize = 2 * size_of::<Entry>() + 16;
/// The central directory and the report are sent in blocks of about this size.
const BLOCK_BYTES: usize = 64 << 10;

/// A listed object. The central directory at the end names all objects again, so all entries stay in memory.
struct Entry {
    /// The object's key without `ZipStream::folder`.
    path: Box<str>,
    checked: Option<Box<CheckedObject>>,
    member: Member,
    left_out: Option<LeftOut>,
}

/// Why an object is not in the archive.
#[derive(Clone, Copy)]
enum LeftOut {
    UnsafeName,
    FolderWithContent,
    NameOfFolder,
    EncodedNameIsTaken,
    CustomerKey,
    Deleted,
}

impl Entry {
    /// Returns the entry's line in the report, or `None` if the object is not left out.
    fn report_line(&self) -> Option<String> {
        let reason = match self.left_out? {
            LeftOut::UnsafeName => "its name is not safe as the name of a file",
            LeftOut::FolderWithContent => "it has content, but its name ends with a slash",
            LeftOut::NameOfFolder => "a folder has the same name",
            LeftOut::EncodedNameIsTaken => {
                "its name must be encoded for Windows, and another object has that name"
            }
            LeftOut::CustomerKey => "it is encrypted with a key of the client (SSE-C)",
            LeftOut::Deleted => "it was deleted during the download",
        };
        Some(format!("{} is missing: {reason}.\n", serde_json::Value::from(&*self.path)))
    }
}

/// What the stream sends next. Each `usize` is an index of `ZipStream::entries`.
#[derive(Clone, Copy)]
enum Stage {
    Header(usize),
    Content(usize),
    Report(usize),
    Directory(usize),
    Ended,
}

/// A zip file of the objects that were added with [`ZipStream::add`].
pub struct ZipStream {
    slots: Vec<Taken>,
    receiver: Receiver,
    store: Store,
    /// The common beginning of all keys. It is empty or ends with a slash.
    folder: String,
    /// The name of the archive without `.zip`, and of the folder in the archive.
    name: String,
    entries: Vec<Entry>,
    entry_bytes: usize,
    stage: Stage,
    body: Option<BodyStream>,
    /// The checksum of the file that is being sent.
    crc: Crc,
    blocks: Blocks,
    /// The file that names the objects which are left out, if there are any.
    report: Option<Member>,
    /// The number of bytes that `next` has returned.
    position: u64,
    directory_start: u64,
}

impl ZipStream {
    /// Begins an archive for keys that start with `prefix`. Fails with `SlowDown` if the core is already
    /// sending too many archives, or the sender has used up its share.
    pub(crate) fn new(
        shared: &Shared,
        receiver: Receiver,
        store: Store,
        prefix: &str,
    ) -> S3Result<ZipStream> {
        let folder = &prefix[..prefix.rfind('/').map_or(0, |slash| slash + 1)];
        Ok(ZipStream {
            slots: vec![take_slot(shared)?],
            name: archive_name(receiver.bucket_name(), folder),
            receiver,
            store,
            folder: folder.to_owned(),
            entries: Vec::new(),
            entry_bytes: 0,
            stage: Stage::Header(0),
            body: None,
            crc: Crc::new(),
            blocks: Blocks::default(),
            report: None,
            position: 0,
            directory_start: 0,
        })
    }

    /// Returns the name of the archive without `.zip`.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of objects that are known to be left out.
    pub(crate) fn left_out_count(&self) -> usize {
        self.entries.iter().filter(|entry| entry.left_out.is_some()).count()
    }

    /// Adds an object of `size` bytes, in the order of the listing. With `checked`, the object is only sent if its tags and ACL are
    /// unchanged. Fails if there is no memory for the entry.
    pub(crate) fn add(
        &mut self,
        shared: &Shared,
        key: &str,
        size: u64,
        checked: Option<CheckedObject>,
    ) -> S3Result<()> {
        let path = key.strip_prefix(&self.folder).ok_or(Code::InternalError)?;
        self.entry_bytes += ENTRY_BYTES + path.len() + checked.as_ref().map_or(0, CheckedObject::held_bytes);
        if self.entry_bytes > self.slots.len() * SLOT_BYTES {
            if self.slots.len() == SLOTS_MAX {
                return Err(Code::InvalidRequest.with_message(format!(
                    "The folder has too many objects for one zip file: only the first {} would fit. Download its \
                     subfolders one by one, or use an S3 client.",
                    self.entries.len()
                )));
            }
            self.slots.push(take_slot(shared)?);
        }
        leave_out_files_above(&mut self.entries, path);
        self.entries.push(Entry {
            path: path.into(),
            checked: checked.map(Box::new),
            member: Member::default(),
            left_out: why_no_file(path, size),
        });
        Ok(())
    }

    /// Returns the next block of the archive, which is never empty, or `None` at the end.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Result<Option<BodyBlock>, ObjectError> {
        let mut out = Vec::new();
        while out.is_empty() {
            self.stage = match self.stage {
                Stage::Header(index) => self.begin_file(shared, index, &mut out).await?,
                Stage::Content(index) => {
                    if let Some(body) = &mut self.body
                        && let Some(block) = body.next().await?
                    {
                        self.crc.update(&block);
                        self.blocks.write(&block, &mut out);
                        Stage::Content(index)
                    } else {
                        self.body = None;
                        self.blocks.finish(&mut out);
                        let member = &mut self.entries[index].member;
                        member.crc32 = self.crc.sum();
                        member.write_data_descriptor(&mut out);
                        self.begin_file(shared, index + 1, &mut out).await?
                    }
                }
                Stage::Report(index) => self.write_report(index, &mut out),
                Stage::Directory(index) => self.write_directory(index, &mut out),
                Stage::Ended => return Ok(None),
            };
            shared.env.yield_if_needed().await;
        }
        self.position += out.len() as u64;
        Ok(Some(BodyBlock::Inline(out.into())))
    }

    /// Opens the object of an entry and appends its header, unless the object is left out.
    async fn begin_file(
        &mut self,
        shared: &Shared,
        index: usize,
        out: &mut Vec<u8>,
    ) -> Result<Stage, ObjectError> {
        let offset = self.position + out.len() as u64;
        self.crc.reset();
        if self.entries.get(index).is_some_and(|entry| is_encoded_name_taken(&self.entries, &entry.path)) {
            self.entries[index].left_out.get_or_insert(LeftOut::EncodedNameIsTaken);
        }
        let Some(entry) = self.entries.get_mut(index) else {
            return Ok(self.begin_report(offset, shared.env.unix_millis(), out));
        };
        let skipped = Stage::Header(index + 1);
        if entry.left_out.is_some() {
            return Ok(skipped);
        }
        self.receiver.check(shared)?;
        let key = format!("{}{}", self.folder, entry.path);
        let object = match self.store.open(self.receiver.bucket_name(), &key, None).await {
            Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => {
                entry.left_out = Some(LeftOut::Deleted);
                return Ok(skipped);
            }
            object => object?,
        };
        let info = object.info();
        if entry.checked.take().is_some_and(|checked| *checked != CheckedObject::from_info(info)) {
            return Err(ObjectError::Conflict(
                "an object and the permission to read it have changed".to_owned(),
            ));
        }
        let size = info.size;
        entry.left_out = match info.encryption {
            Some(EncryptionScheme::Customer { .. }) => Some(LeftOut::CustomerKey),
            // The object may have been replaced since it was listed.
            _ => why_no_file(&entry.path, size),
        };
        if entry.left_out.is_some() {
            return Ok(skipped);
        }
        self.receiver.note_read(&key, info);
        entry.member = Member { offset, size, crc32: 0, modified_unix_s: seconds(info.modified_unix_ms) };
        entry.member.write_local_header(&member_name(&self.name, &entry.path), out);
        self.body = Some(object.read(0..size));
        Ok(Stage::Content(index))
    }

    /// Appends the header of the report, if any object is left out.
    fn begin_report(&mut self, offset: u64, unix_ms: u64, out: &mut Vec<u8>) -> Stage {
        if self.left_out_count() == 0 {
            self.directory_start = offset;
            return Stage::Directory(0);
        }
        let report = Member { offset, modified_unix_s: seconds(unix_ms), ..Member::default() };
        // The header does not need the size, because the report is always far smaller than 4 GiB.
        report.write_local_header(&self.report_name(), out);
        self.report = Some(report);
        Stage::Report(0)
    }

    /// Appends the next lines of the report.
    fn write_report(&mut self, mut index: usize, out: &mut Vec<u8>) -> Stage {
        let mut lines = Vec::new();
        while let Some(entry) = self.entries.get(index)
            && lines.len() < BLOCK_BYTES
        {
            lines.extend(entry.report_line().unwrap_or_default().into_bytes());
            index += 1;
        }
        let report = self.report.get_or_insert_default();
        self.crc.update(&lines);
        self.blocks.write(&lines, out);
        report.size += lines.len() as u64;
        if index < self.entries.len() {
            return Stage::Report(index);
        }
        self.blocks.finish(out);
        report.crc32 = self.crc.sum();
        report.write_data_descriptor(out);
        self.directory_start = self.position + out.len() as u64;
        Stage::Directory(0)
    }

    /// Appends the next records of the central directory. The end of the archive follows the last record.
    fn write_directory(&self, first: usize, out: &mut Vec<u8>) -> Stage {
        for (index, entry) in self.entries.iter().enumerate().skip(first) {
            if out.len() >= BLOCK_BYTES {
                return Stage::Directory(index);
            }
            if entry.left_out.is_none() {
                entry.member.write_central_header(&member_name(&self.name, &entry.path), out);
            }
        }
        let mut members = self.entries.len() - self.left_out_count();
        if let Some(report) = &self.report {
            report.write_central_header(&self.report_name(), out);
            members += 1;
        }
        write_end(members as u64, self.directory_start..self.position + out.len() as u64, out);
        Stage::Ended
    }

    /// The report is outside the folder, so no object can have its name.
    fn report_name(&self) -> String {
        windows_names::encoded(&format!("{}-MISSING.txt", self.name)).into_owned()
    }
}

/// Leaves out each file that has the name of one of the folders of `path`, because a file system cannot hold both.
/// `entries` must be sorted by their paths.
fn leave_out_files_above(entries: &mut [Entry], path: &str) {
    for (end, _) in path.match_indices('/').filter(|(end, _)| *end > 0) {
        if let Ok(found) = entries.binary_search_by(|entry| (*entry.path).cmp(&path[..end])) {
            entries[found].left_out.get_or_insert(LeftOut::NameOfFolder);
        }
    }
}

/// Whether a segment of `path` must be encoded for Windows, and another file or folder already has the encoded
/// name. `entries` must be sorted by their paths.
fn is_encoded_name_taken(entries: &[Entry], path: &str) -> bool {
    let first_from = |name: &str| {
        let found = entries.get(entries.partition_point(|entry| *entry.path < *name));
        found.map_or("", |entry| &*entry.path)
    };
    let mut start = 0;
    path.split('/').any(|segment| {
        let parent = &path[..start];
        start += segment.len() + 1;
        let Cow::Owned(name) = windows_names::encoded(segment) else { return false };
        let file = format!("{parent}{name}");
        let folder = format!("{file}/");
        first_from(&file) == file || first_from(&folder).starts_with(&folder)
    })
}

fn take_slot(shared: &Shared) -> S3Result<Taken> {
    Ok(shared.archives.take(shared.store.sender(), 1).ok_or(Code::SlowDown)?)
}

fn seconds(unix_ms: u64) -> u32 {
    u32::try_from(unix_ms / 1000).unwrap_or(u32::MAX)
}

fn member_name(archive_name: &str, path: &str) -> String {
    let segments = [archive_name].into_iter().chain(path.split('/'));
    Vec::from_iter(segments.map(windows_names::encoded)).join("/")
}

/// Returns the last segment of `folder` as the name of a file, or the bucket's name if the segment is no name.
fn archive_name(bucket: &str, folder: &str) -> String {
    let segment = folder.rsplit('/').nth(1).unwrap_or_default();
    // On Windows, a backslash separates folders, and a name with a colon can stand for a drive.
    let name = segment.replace(|letter: char| letter.is_control() || matches!(letter, '\\' | ':'), "_");
    if is_no_name(&name) { bucket.to_owned() } else { name }
}

/// Returns why an object cannot become a file or a folder at `path`, or `None` if it can.
fn why_no_file(path: &str, size: u64) -> Option<LeftOut> {
    // The empty path belongs to the object that stands for the archive's folder.
    let is_folder = path.is_empty() || path.ends_with('/');
    let mut segments = path.strip_suffix('/').unwrap_or(path).split(['/', '\\']);
    // Some programs drop control characters from names, and what remains could be `..`.
    if !path.is_empty() && (path.contains(char::is_control) || segments.any(is_no_name)) {
        Some(LeftOut::UnsafeName)
    } else {
        (is_folder && size > 0).then_some(LeftOut::FolderWithContent)
    }
}

/// Whether a segment of a path could stand for its own folder or the parent folder. Windows ignores dots and
/// spaces at the end of a name.
fn is_no_name(segment: &str) -> bool {
    segment.trim_end_matches(['.', ' ']).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leads_out_of_the_folder() {
        for path in
            ["../x", "a/../../x", "..\\x", "a/.. /x", "/x", "a//x", "./x", "..", "/", ".\u{1}./x", "x\0y"]
        {
            assert!(matches!(why_no_file(path, 0), Some(LeftOut::UnsafeName)), "{path:?}");
        }
        for path in ["", "a/", "..a", "a../b", ".hidden", "ä b/c:d", "a\\b"] {
            assert!(why_no_file(path, 0).is_none(), "{path:?}");
        }
    }

    #[test]
    fn a_file_with_the_name_of_a_folder_is_left_out() {
        let mut entries: Vec<Entry> = Vec::new();
        for path in ["", "a", "a.txt", "a/b", "a/b/", "c", "cd/e"] {
            leave_out_files_above(&mut entries, path);
            entries.push(Entry {
                path: path.into(),
                checked: None,
                member: Member::default(),
                left_out: None,
            });
        }
        let left_out = entries.iter().filter(|entry| entry.left_out.is_some()).map(|entry| &*entry.path);
        assert_eq!(left_out.collect::<Vec<_>>(), ["a", "a/b"]);
    }

    #[test]
    fn the_archive_has_the_name_of_its_folder() {
        for (folder, name) in [
            ("", "bucket"),
            ("a/ä b/", "ä b"),
            ("a/../", "bucket"),
            ("a//", "bucket"),
            ("C:/", "C_"),
            ("..\\x/", ".._x"),
        ] {
            assert_eq!(archive_name("bucket", folder), name);
        }
    }
}
