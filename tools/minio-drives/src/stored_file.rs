//! A file that is the body of an object. Other programs may change the file at any time.
//!
//! What must hold: the last byte of a range is only returned if the file still has the size and the times
//! that it had when it was looked up. So a reader that reaches the end has not mixed two states of the file.

use rustix::fs::{FileType, Mode, OFlags, Stat, fstat, openat};
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const NS_PER_SECOND: i128 = 1_000_000_000;
/// Writes that are closer together than this may give a file the same times. The kernel's clock for files
/// advances every 10 ms or faster.
const TICK: Duration = Duration::from_millis(50);
/// Like `TICK`, for file systems that store only whole seconds. FAT stores only even seconds.
const COARSE_TICK: Duration = Duration::from_secs(2);

pub(crate) struct StoredFile {
    folder: Arc<OwnedFd>,
    name: String,
    pub(crate) state: FileState,
}

/// The properties of a file of which at least one changes with each write.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct FileState {
    pub(crate) bytes: u64,
    pub(crate) modified_unix_ns: i128,
    /// The ctime, which programs cannot set back as they can the modification time.
    changed_unix_ns: i128,
}

impl FileState {
    fn new(status: &Stat) -> FileState {
        FileState {
            bytes: status.st_size as u64,
            modified_unix_ns: i128::from(status.st_mtime) * NS_PER_SECOND + i128::from(status.st_mtime_nsec),
            changed_unix_ns: i128::from(status.st_ctime) * NS_PER_SECOND + i128::from(status.st_ctime_nsec),
        }
    }

    /// Returns a text that stands for the ETag of a file whose MD5 is not known. The text is stored with the
    /// file's copy, so it must not change in later releases. It has no inode number in it, because network
    /// file systems renumber their files.
    pub(crate) fn fingerprint(&self) -> String {
        let times = [self.modified_unix_ns.to_le_bytes(), self.changed_unix_ns.to_le_bytes()];
        format!("file{:016x}", xxh3_64(times.as_flattened()))
    }

    /// Waits until a further write would give the file other times than these.
    fn wait_for_next_tick(&self) {
        let tick = if self.changed_unix_ns % NS_PER_SECOND == 0 { COARSE_TICK } else { TICK };
        let changed = UNIX_EPOCH + Duration::from_nanos(self.changed_unix_ns.try_into().unwrap_or(0));
        if let Some(rest) = changed.elapsed().ok().and_then(|age| tick.checked_sub(age)) {
            std::thread::sleep(rest);
        }
    }
}

impl StoredFile {
    pub(crate) fn new(folder: Arc<OwnedFd>, name: &str, status: &Stat) -> StoredFile {
        StoredFile { folder, name: name.to_owned(), state: FileState::new(status) }
    }

    /// Returns a reader for a range of the file's bytes.
    pub(crate) fn read(&self, range: Range<u64>) -> io::Result<FileRange> {
        self.state.wait_for_next_tick();
        // Without `NONBLOCK`, opening would wait for ever if a named pipe has replaced the file.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = File::from(openat(&self.folder, &self.name, flags, Mode::empty())?);
        let reader = FileRange { file, state: self.state, range };
        reader.check_unchanged()?;
        Ok(reader)
    }

    pub(crate) fn content(&self) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        self.read(0..self.state.bytes)?.read_to_end(&mut content)?;
        Ok(content)
    }
}

pub(crate) struct FileRange {
    file: File,
    state: FileState,
    /// The bytes that have not been read yet.
    range: Range<u64>,
}

impl FileRange {
    fn check_unchanged(&self) -> io::Result<()> {
        let status = fstat(&self.file)?;
        let is_file = FileType::from_raw_mode(status.st_mode) == FileType::RegularFile;
        if is_file && FileState::new(&status) == self.state { Ok(()) } else { Err(changed()) }
    }
}

fn changed() -> io::Error {
    io::Error::other("the file changed while it was read; the next run copies it")
}

impl Read for FileRange {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.range.end.saturating_sub(self.range.start).min(buffer.len() as u64) as usize;
        if wanted == 0 {
            return Ok(0);
        }
        let count = self.file.read_at(&mut buffer[..wanted], self.range.start)?;
        if count == 0 {
            return Err(changed());
        }
        if self.range.start + count as u64 == self.range.end {
            self.check_unchanged()?;
        }
        self.range.start += count as u64;
        Ok(count)
    }
}
