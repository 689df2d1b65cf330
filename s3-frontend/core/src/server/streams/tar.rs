//! Streams many objects as one tar file, which is generated while it is sent.
//!
//! What must hold: no object's content can be extracted under another name. Tar programs create a folder for
//! each name that ends with a slash, and read the bytes that follow as the next entry. An object whose key
//! ends with a slash is therefore written without its content.

use super::receiver::{CheckedObject, Receiver};
use crate::server::Shared;
use crate::server::admission::Taken;
use buckets_engine::api::{BodyBlock, EncryptionScheme, ObjectError};
use buckets_engine::object::get::BodyStream;
use bytes::Bytes;
use tar::{EntryType, Header};

/// Everything in a tar file is padded to a multiple of this.
const BLOCK_BYTES: u64 = 512;
/// The maximum length of the name in a tar header.
const NAME_BYTES: usize = 100;
/// The name of the last file of an archive, which lists the objects that are left out.
const REPORT_NAME: &str = "MISSING.txt";
/// The report names no further objects once it has this length, and only counts them.
const REPORT_BYTES_MAX: usize = 256 << 10;

/// The maximum number of archives that a core sends concurrently. Each archive holds all its keys in memory.
/// A zip file with many keys counts as several archives.
pub(in crate::server) const STREAMS_MAX: usize = 16;

/// A tar file of the objects with the given keys. It omits objects that have been deleted in the meantime.
/// It also omits the following, and names them in a report:
/// - the content of objects whose key ends with a slash,
/// - objects that are encrypted with a customer key (SSE-C),
/// - objects whose key contains a null character, which terminates a name in a tar file,
/// - objects whose key contains the path segment `..`, which would escape the destination folder.
pub struct TarFile {
    _slot: Taken,
    receiver: Receiver,
    keys: std::vec::IntoIter<(String, Option<CheckedObject>)>,
    /// The object that is being sent, and the padding after it.
    current: Option<(BodyStream, usize)>,
    report: Report,
    /// Whether an object could be extracted under [`REPORT_NAME`].
    is_report_name_taken: bool,
    has_ended: bool,
}

impl TarFile {
    /// Creates an empty archive. Returns `None` if the core is already sending too many archives, or if the
    /// sender already holds its fair share of the slots for archives.
    pub(crate) fn new(shared: &Shared, receiver: Receiver) -> Option<TarFile> {
        Some(TarFile {
            _slot: shared.archives.take(shared.store.sender(), 1)?,
            receiver,
            keys: Vec::new().into_iter(),
            current: None,
            report: Report::default(),
            is_report_name_taken: false,
            has_ended: false,
        })
    }

    /// Sets the keys of the objects to send. If access to an object depended on its tags or ACL, its key
    /// comes with a `CheckedObject`. The stream fails if that object's tags or ACL have changed since.
    pub(crate) fn with_keys(self, keys: Vec<(String, Option<CheckedObject>)>) -> TarFile {
        let is_report_name_taken = keys.iter().any(|(key, _)| key.contains(REPORT_NAME));
        TarFile { keys: keys.into_iter(), is_report_name_taken, ..self }
    }

    /// Returns the next block of the archive, which is never empty, or `None` at the end.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Result<Option<BodyBlock>, ObjectError> {
        if let Some((body, padding)) = &mut self.current {
            if let Some(block) = body.next().await? {
                return Ok(Some(block));
            }
            let padding = zeros(*padding);
            self.current = None;
            if !padding.is_empty() {
                return Ok(Some(padding));
            }
        }
        for (key, checked) in self.keys.by_ref() {
            self.receiver.check(shared)?;
            let store = self.receiver.store(shared);
            let object = match store.open(self.receiver.bucket_name(), &key, None).await {
                Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => continue,
                object => object?,
            };
            if key.contains('\0') || key.split('/').any(|part| part == "..") {
                self.report.add(&key, "its name is not safe as the name of a file");
                continue;
            }
            if matches!(object.info().encryption, Some(EncryptionScheme::Customer { .. })) {
                self.report.add(&key, "it is encrypted with a key of the client (SSE-C)");
                continue;
            }
            if checked.is_some_and(|checked| checked != CheckedObject::from_info(object.info())) {
                return Err(ObjectError::Conflict(
                    "an object and the permission to read it have changed".to_owned(),
                ));
            }
            let size = if is_folder(&key) { 0 } else { object.info().size };
            if size != object.info().size {
                self.report.add(&key, "it has content, but its name ends with a slash");
            }
            self.receiver.note_read(&key, object.info());
            // Make the name relative, because some programs extract an absolute name to that absolute path.
            let name = if key.starts_with('/') { format!(".{key}") } else { key };
            let headers = headers(&name, size, object.info().modified_unix_ms / 1000);
            let padding = size.next_multiple_of(BLOCK_BYTES) - size;
            self.current = Some((object.read(0..size), padding as usize));
            return Ok(Some(BodyBlock::Inline(headers.into())));
        }
        if !self.report.lines.is_empty() {
            return Ok(Some(self.take_report(shared)));
        }
        // Two empty blocks end the file.
        Ok((!std::mem::replace(&mut self.has_ended, true)).then(|| zeros(2 * BLOCK_BYTES as usize)))
    }

    /// Returns the report as a whole entry of the archive, with its header and padding.
    fn take_report(&mut self, shared: &Shared) -> BodyBlock {
        let report = std::mem::take(&mut self.report).into_text();
        let name = if self.is_report_name_taken {
            format!("{:016x}-{REPORT_NAME}", shared.env.random_u64())
        } else {
            REPORT_NAME.to_owned()
        };
        let mut bytes = headers(&name, report.len() as u64, shared.env.unix_millis() / 1000);
        bytes.extend_from_slice(report.as_bytes());
        bytes.resize(bytes.len().next_multiple_of(BLOCK_BYTES as usize), 0);
        BodyBlock::Inline(bytes.into())
    }
}

/// The objects that were left out so far.
#[derive(Default)]
struct Report {
    lines: Vec<String>,
    /// The total length of `lines`.
    bytes: usize,
    /// The number of objects that have no line because of [`REPORT_BYTES_MAX`].
    unnamed: usize,
}

impl Report {
    fn add(&mut self, key: &str, reason: &str) {
        if self.bytes < REPORT_BYTES_MAX {
            let line = format!("{} is missing: {reason}.\n", serde_json::Value::from(key));
            self.bytes += line.len();
            self.lines.push(line);
        } else {
            self.unnamed += 1;
        }
    }

    fn into_text(mut self) -> String {
        if self.unnamed > 0 {
            self.lines.push(format!("{} more objects are missing.\n", self.unnamed));
        }
        self.lines.concat()
    }
}

fn zeros(count: usize) -> BodyBlock {
    BodyBlock::Inline(Bytes::from(vec![0; count]))
}

fn is_folder(key: &str) -> bool {
    key.ends_with('/')
}

fn headers(key: &str, size: u64, modified_unix_s: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(BLOCK_BYTES as usize);
    if key.len() > NAME_BYTES {
        // A long name is stored in full in a preceding entry, as GNU tar does.
        bytes.extend_from_slice(&header("././@LongLink", EntryType::GNULongName, key.len() as u64 + 1, 0));
        bytes.extend_from_slice(key.as_bytes());
        bytes.resize((bytes.len() + 1).next_multiple_of(BLOCK_BYTES as usize), 0);
    }
    let kind = if is_folder(key) { EntryType::Directory } else { EntryType::Regular };
    bytes.extend_from_slice(&header(key, kind, size, modified_unix_s));
    bytes
}

fn header(name: &str, kind: EntryType, size: u64, modified_unix_s: u64) -> [u8; BLOCK_BYTES as usize] {
    let mut header = Header::new_gnu();
    if let Some(gnu) = header.as_gnu_mut() {
        let name = &name.as_bytes()[..name.len().min(NAME_BYTES)];
        gnu.name[..name.len()].copy_from_slice(name);
    }
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(if kind == EntryType::Directory { 0o755 } else { 0o644 });
    header.set_mtime(modified_unix_s);
    header.set_cksum();
    *header.as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_report_counts_the_objects_that_it_does_not_name() {
        let mut report = Report::default();
        // With the quotes and the fixed text, each line has 1 KiB.
        let key = "k".repeat(1005);
        for _ in 0..300 {
            report.add(&key, "no");
        }
        let text = report.into_text();
        assert_eq!(text.split_at(REPORT_BYTES_MAX).1, "44 more objects are missing.\n");
    }
}
