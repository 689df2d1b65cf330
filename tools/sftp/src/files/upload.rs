//! A file that is written: a multipart upload that only a successful CLOSE completes.
//!
//! What must hold: the object gets exactly the bytes that a file system would have. Where that would need bytes of the old object, or zeros
//! for a gap, the upload fails and the old object stays. After one failure, all further requests for the file fail.

use crate::failure::{Failure, Outcome};
use crate::limits::{AHEAD_BYTES_MAX, AHEAD_WRITES_MAX, PART_BYTES_MIN, PARTS_MAX, PARTS_OF_ONE_SIZE};
use crate::path::Object;
use crate::pool::Taken;
use crate::s3::Client;
use crate::s3::objects::{FileInfo, IfExists, unix_seconds};
use russh_sftp::protocol::OpenFlags;
use std::collections::BTreeMap;

pub(super) const NO_APPEND: &str =
    "Files are only written as a whole: they cannot be changed, appended to or resumed.";

pub(super) struct Upload {
    pub(super) object: Object,
    id: String,
    if_exists: IfExists,
    /// The size that the file has without the writes, which must cover it. `None`: the user may not know the old object.
    size_min: Option<u64>,
    /// Bytes that have arrived without a gap.
    size: u64,
    /// The last of them, which are not sent yet.
    part: Vec<u8>,
    part_bytes: usize,
    etags: Vec<String>,
    /// Writes behind a gap, by their offsets.
    ahead: BTreeMap<u64, Vec<u8>>,
    failure: Option<Failure>,
    memory: Taken,
}

impl Upload {
    pub(super) async fn begin(
        s3: &Client,
        object: Object,
        flags: OpenFlags,
        memory: Taken,
    ) -> Outcome<Upload> {
        if flags.contains(OpenFlags::APPEND) {
            return Err(Failure::unsupported(NO_APPEND));
        }
        let if_exists = if flags.contains(OpenFlags::EXCLUDE) { IfExists::Fail } else { IfExists::Replace };
        let size_min = size_after_open(s3, &object, flags).await?;
        if flags.contains(OpenFlags::READ) && size_min != Some(0) {
            // The client wants to change a part of the file, and might not notice that CLOSE fails.
            return Err(Failure::unsupported(NO_APPEND));
        }
        let id = s3.create_upload(&object, if_exists).await?;
        Ok(Upload {
            object,
            id,
            if_exists,
            size_min,
            size: 0,
            part: Vec::new(),
            part_bytes: PART_BYTES_MIN,
            etags: Vec::new(),
            ahead: BTreeMap::new(),
            failure: None,
            memory,
        })
    }

    pub(super) fn info(&self) -> FileInfo {
        FileInfo { size: self.size, modified_unix_seconds: unix_seconds() }
    }

    /// Makes the upload fail, unless it has already. Returns the first failure.
    pub(super) fn fail(&mut self, failure: Failure) -> Failure {
        self.failure.get_or_insert(failure).clone()
    }

    fn check(&self) -> Outcome<()> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    pub(super) async fn write(&mut self, s3: &Client, offset: u64, data: &[u8]) -> Outcome<()> {
        self.check()?;
        let written = self.insert(s3, offset, data).await;
        written.map_err(|failure| self.fail(failure))
    }

    async fn insert(&mut self, s3: &Client, offset: u64, data: &[u8]) -> Outcome<()> {
        if data.is_empty() {
            return Ok(());
        }
        let end = offset.saturating_add(data.len() as u64);
        let before = self.ahead.range(..end).next_back();
        let overlaps =
            offset < self.size || before.is_some_and(|(start, bytes)| start + bytes.len() as u64 > offset);
        let is_too_far = end > self.size + AHEAD_BYTES_MAX as u64 || self.ahead.len() >= AHEAD_WRITES_MAX;
        if overlaps || (offset > self.size && is_too_far) {
            return Err(Failure::unsupported(NO_APPEND));
        }
        if offset > self.size {
            self.ahead.insert(offset, data.to_vec());
            return Ok(());
        }
        self.append(s3, data).await?;
        while let Some(next) = self.ahead.remove(&self.size) {
            self.append(s3, &next).await?;
        }
        Ok(())
    }

    async fn append(&mut self, s3: &Client, mut data: &[u8]) -> Outcome<()> {
        while !data.is_empty() {
            let (now, later) = data.split_at(data.len().min(self.part_bytes - self.part.len()));
            if !self.part.is_empty() {
                // A file of one write takes no more than its bytes. Others get a whole part at once.
                self.part.reserve_exact(self.part_bytes - self.part.len());
            }
            self.part.extend_from_slice(now);
            self.size += now.len() as u64;
            if self.part.len() == self.part_bytes {
                self.send_part(s3).await?;
            }
            data = later;
        }
        Ok(())
    }

    async fn send_part(&mut self, s3: &Client) -> Outcome<()> {
        if self.etags.len() == PARTS_MAX {
            return Err(Failure::other("The file is too large for the memory that this node has for SFTP."));
        }
        let etag = s3.upload_part(&self.object, &self.id, self.etags.len() + 1, &self.part).await?;
        self.etags.push(etag);
        self.part.clear();
        let wanted = PART_BYTES_MIN << (self.etags.len().min(PARTS_MAX - 1) / PARTS_OF_ONE_SIZE);
        if self.part_bytes < wanted && self.memory.try_grow(self.part_bytes) {
            self.part_bytes *= 2;
            self.part = Vec::new();
        }
        Ok(())
    }

    /// As `ftruncate`. It can cut off bytes of the old object, but none that were written.
    pub(super) fn set_size(&mut self, size: u64) -> Outcome<()> {
        self.check()?;
        let last = self.ahead.last_key_value();
        if size < last.map_or(self.size, |(start, bytes)| start + bytes.len() as u64) {
            return Err(self.fail(Failure::unsupported(NO_APPEND)));
        }
        self.size_min = Some(size);
        Ok(())
    }

    /// Stores the object. The upload must be aborted if this fails.
    pub(super) async fn complete(&mut self, s3: &Client) -> Outcome<()> {
        self.check()?;
        if !self.ahead.is_empty() || self.size_min.is_some_and(|size| self.size < size) {
            return Err(Failure::unsupported(NO_APPEND));
        }
        if !self.part.is_empty() || self.etags.is_empty() {
            self.send_part(s3).await?;
        }
        // An old object of unknown size may be longer.
        let if_exists = if self.size_min.is_some() { self.if_exists } else { IfExists::Fail };
        s3.complete_upload(&self.object, &self.id, &self.etags, if_exists).await
    }

    pub(super) async fn abort(self, s3: &Client) {
        if let Err(failure) = s3.abort_upload(&self.object, &self.id).await {
            // Like that of a killed process, it is removed at `upload_age_max`.
            tracing::debug!(error = failure.message, "an SFTP upload was not aborted");
        }
    }
}

/// The size that a file system would give the file; `None` if the user may not know it.
async fn size_after_open(s3: &Client, object: &Object, flags: OpenFlags) -> Outcome<Option<u64>> {
    let may_create = flags.contains(OpenFlags::CREATE);
    let is_emptied = flags.intersects(OpenFlags::TRUNCATE | OpenFlags::EXCLUDE);
    if may_create && is_emptied {
        return Ok(Some(0));
    }
    match s3.head(object).await {
        Ok(found) => Ok(Some(if is_emptied { 0 } else { found.info.size })),
        Err(failure) if may_create && failure.is_missing() => Ok(Some(0)),
        Err(failure) if may_create && failure.is_denied() => Ok(None),
        Err(failure) => Err(failure),
    }
}
