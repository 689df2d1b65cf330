//! A file that is open for writing. It is a multipart upload that only a successful CLOSE completes.
//!
//! What must hold:
//! - The object gets exactly the bytes that a file system would contain. If that would require bytes of the
//!   old object, the upload fails and the old object stays.
//! - After one failure, all further writes and size changes of the file fail, and so does its CLOSE.
//! - Gaps are filled with zeros, but a file with gaps replaces an object only if the client has truncated the
//!   file. Gaps are also refused if the client may expect them to contain bytes from another upload of the key
//!   on this node (see `concurrent_uploads`). The write that leaves such a gap fails.
//! - Bytes are accepted only if there is room for them, because many clients ignore the status of CLOSE.

use crate::claims::Claim;
use crate::concurrent_uploads::Rivalry;
use crate::failure::{Failure, Outcome};
use crate::limits::{
    AHEAD_BYTES_MAX, AHEAD_WRITES_MAX, GAP_BYTES_MAX, PART_BYTES_MIN, PARTS_MAX, PARTS_OF_ONE_SIZE,
    PRESET_BYTES_MAX,
};
use crate::path::Object;
use crate::pool::Taken;
use crate::s3::Client;
use crate::s3::objects::{FileInfo, IfExists, unix_seconds};
use crate::session::Session;
use russh_sftp::protocol::OpenFlags;
use std::collections::BTreeMap;

pub(super) const NO_APPEND: &str =
    "Files are only written as a whole: they cannot be changed, appended to or resumed.";
const GAPS_NEED_TRUNCATION: &str = "Files are only written as a whole: a file with gaps replaces another file only if it is truncated first.";
const EMPTYING_FLAGS: OpenFlags = OpenFlags::TRUNCATE.union(OpenFlags::EXCLUDE);
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// Information about the object that existed under the key when the file was opened.
#[derive(Clone, Copy)]
struct OldObject {
    /// Whether the key is known to have an object. False may also mean that the key was not checked, or that
    /// the user may not check it. If the unknown object must not be replaced, a conditional write at CLOSE
    /// protects it.
    is_known_to_exist: bool,
    /// How many bytes of the old object a file system would keep, all of which the client must overwrite.
    /// `None` if the user is not permitted to see the old object's size.
    kept_bytes: Option<u64>,
}

pub(super) struct Upload {
    pub(super) object: Object,
    id: String,
    if_exists: IfExists,
    old: OldObject,
    /// The size that the client has set, or 0.
    set_size: u64,
    /// The size that the client has set before its first write, or 0.
    preset_size: u64,
    /// Whether the client has requested an empty file, with `TRUNCATE` or `EXCLUDE` at OPEN or by setting the
    /// size 0. If not, the client may rely on the old object, or on bytes that it has written through another
    /// handle.
    is_emptied: bool,
    rivalry: Rivalry,
    /// The total length of all writes.
    written_bytes: u64,
    /// The length of the contiguous start of the file, which is the offset of the first unfilled gap.
    size: u64,
    /// The buffer for the current part: the last bytes before offset `size`, which have not been sent to S3
    /// yet.
    part: Vec<u8>,
    part_bytes: usize,
    etags: Vec<String>,
    /// Buffered out-of-order writes that lie beyond a gap, keyed by offset.
    ahead: BTreeMap<u64, Vec<u8>>,
    failure: Option<Failure>,
    claim: Claim,
    memory: Taken,
}

impl Upload {
    pub(super) async fn begin(
        session: &Session,
        object: Object,
        flags: OpenFlags,
        memory: Taken,
    ) -> Outcome<Upload> {
        let s3 = &session.s3;
        if flags.contains(OpenFlags::APPEND) {
            return Err(Failure::unsupported(NO_APPEND));
        }
        let if_exists = if flags.contains(OpenFlags::EXCLUDE) { IfExists::Fail } else { IfExists::Replace };
        let old = find_old_object(s3, &object, flags).await?;
        if flags.contains(OpenFlags::READ) && old.kept_bytes != Some(0) {
            // Refuse at OPEN: the client intends to change only part of an existing file, and might not
            // notice that CLOSE fails.
            return Err(Failure::unsupported(NO_APPEND));
        }
        // Create the upload before reserving space, so that only users who may upload learn whether there is
        // free space.
        let id = s3.create_upload(&object, if_exists).await?;
        let claim = match session.status.claims.open(s3, &object.bucket).await {
            Ok(claim) => claim,
            Err(failure) => {
                abort(s3, &object, &id).await;
                return Err(failure);
            }
        };
        let rivalry = session.status.rivals.enter(&object);
        Ok(Upload {
            object,
            id,
            if_exists,
            old,
            set_size: 0,
            preset_size: 0,
            is_emptied: flags.intersects(EMPTYING_FLAGS),
            rivalry,
            written_bytes: 0,
            size: 0,
            part: Vec::new(),
            part_bytes: PART_BYTES_MIN,
            etags: Vec::new(),
            ahead: BTreeMap::new(),
            failure: None,
            claim,
            memory,
        })
    }

    pub(super) fn info(&self) -> FileInfo {
        FileInfo { size: self.length(), modified_unix_seconds: unix_seconds() }
    }

    /// Returns the size of the file, including its gaps.
    fn length(&self) -> u64 {
        self.end_of_writes().max(self.set_size)
    }

    fn end_of_writes(&self) -> u64 {
        self.ahead.last_key_value().map_or(self.size, |(start, bytes)| start + bytes.len() as u64)
    }

    /// Marks the upload as failed and releases its reserved space. Returns the upload's first failure, which
    /// later failures do not replace.
    pub(super) fn fail(&mut self, failure: Failure) -> Failure {
        self.claim.give_up();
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
        let begins_late = offset > 0 && self.written_bytes == 0;
        let resumes = begins_late && (self.old.kept_bytes == Some(offset) || self.may_continue_a_rival());
        if overlaps || resumes {
            return Err(Failure::unsupported(NO_APPEND));
        }
        let has_zeros = self.size > self.written_bytes;
        // A write out of order cannot be told from a write after a hole. Over an object that the client may
        // want to keep, both fail now, because the client might not notice a refusal at CLOSE.
        if has_zeros || (offset > self.size && (self.keeps_old_object() || self.is_too_far_ahead(end))) {
            self.check_gaps_are_allowed()?;
        }
        self.written_bytes += data.len() as u64;
        self.claim_room(s3, self.length().max(end)).await?;
        self.rivalry.note_accepted_bytes();
        // While this write is too far ahead to be buffered, treat the earliest gaps as holes and fill them
        // with zeros. A later write into such a hole fails as an overlap.
        while offset > self.size && self.is_too_far_ahead(end) {
            let mut until = self.ahead.first_key_value().map_or(offset, |(start, _)| offset.min(*start));
            if self.ahead.len() < AHEAD_WRITES_MAX {
                until = until.min(end - AHEAD_BYTES_MAX as u64);
            }
            self.append_zeros(s3, until).await?;
        }
        if offset > self.size {
            self.ahead.insert(offset, data.to_vec());
            return Ok(());
        }
        self.append(s3, data).await?;
        self.append_waiting_writes(s3).await
    }

    fn is_too_far_ahead(&self, end: u64) -> bool {
        end > self.size + AHEAD_BYTES_MAX as u64 || self.ahead.len() >= AHEAD_WRITES_MAX
    }

    fn may_continue_a_rival(&self) -> bool {
        !self.is_emptied && self.rivalry.has_rivals()
    }

    /// Whether a file system would show bytes of an old object in the gaps of this file.
    fn keeps_old_object(&self) -> bool {
        self.old.is_known_to_exist && !self.is_emptied
    }

    fn check_gaps_are_allowed(&self) -> Outcome<()> {
        if self.may_continue_a_rival() {
            return Err(Failure::unsupported(NO_APPEND));
        }
        if self.keeps_old_object() { Err(Failure::unsupported(GAPS_NEED_TRUNCATION)) } else { Ok(()) }
    }

    /// Reserves the space to store a file of `length` bytes. Fails if the file does not fit or its gaps are
    /// too large.
    async fn claim_room(&mut self, s3: &Client, length: u64) -> Outcome<()> {
        let gap_bytes = length - self.written_bytes;
        if length > self.preset_size && gap_bytes > GAP_BYTES_MAX {
            let gib = GAP_BYTES_MAX >> 30;
            return Err(Failure::other(format!("The gaps of a file must not exceed {gib} GiB in total.")));
        }
        let sent_bytes = self.size - self.part.len() as u64;
        self.claim.resize(s3, length - sent_bytes, gap_bytes > AHEAD_BYTES_MAX as u64).await
    }

    async fn append_waiting_writes(&mut self, s3: &Client) -> Outcome<()> {
        while let Some(next) = self.ahead.remove(&self.size) {
            self.append(s3, &next).await?;
        }
        Ok(())
    }

    /// Fills the first gap with zeros up to the offset `until`, which must not lie beyond the end of that
    /// gap.
    async fn append_zeros(&mut self, s3: &Client, until: u64) -> Outcome<()> {
        while self.size < until {
            let count = (until - self.size).min(ZEROS.len() as u64);
            self.append(s3, &ZEROS[..count as usize]).await?;
        }
        self.append_waiting_writes(s3).await
    }

    async fn append(&mut self, s3: &Client, mut data: &[u8]) -> Outcome<()> {
        while !data.is_empty() {
            if self.etags.len() == PARTS_MAX {
                return Err(Failure::other(
                    "The file is too large for the memory that this node has for SFTP.",
                ));
            }
            let (now, later) = data.split_at(data.len().min(self.part_bytes - self.part.len()));
            if !self.part.is_empty() {
                // Allocate the buffer for a whole part at the second write. A file that consists of a single
                // write then uses no more memory than its size.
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
        let etag = s3
            .upload_part(&self.object, &self.id, self.etags.len() + 1, &self.part, self.claim.quotas())
            .await?;
        self.etags.push(etag);
        self.claim.note_stored_part(self.part.len() as u64);
        self.part.clear();
        let wanted = PART_BYTES_MIN << (self.etags.len().min(PARTS_MAX - 1) / PARTS_OF_ONE_SIZE);
        if self.part_bytes < wanted && self.memory.try_grow(self.part_bytes) {
            self.part_bytes *= 2;
            self.part = Vec::new();
        }
        Ok(())
    }

    /// Sets the file size, like `ftruncate`. This can cut off bytes of the old object, but fails if it would
    /// cut off bytes that the client has written.
    pub(super) async fn set_size(&mut self, s3: &Client, size: u64) -> Outcome<()> {
        self.check()?;
        if size < self.end_of_writes() {
            return Err(self.fail(Failure::unsupported(NO_APPEND)));
        }
        if self.written_bytes == 0 {
            self.preset_size = size.min(PRESET_BYTES_MAX);
        } else if size > self.written_bytes.max(self.set_size) {
            // `cp` finishes a sparse file by setting a size beyond the written bytes. Check the gaps now,
            // because `cp` would not notice a refusal at CLOSE.
            self.check_gaps_are_allowed().map_err(|failure| self.fail(failure))?;
        }
        let claimed = self.claim_room(s3, size).await;
        claimed.map_err(|failure| self.fail(failure))?;
        self.set_size = size;
        self.is_emptied |= size == 0;
        // No bytes of the old object need to be tracked any further. Old bytes beyond the new size are
        // discarded. Old bytes below the new size are covered by the check for gaps, because `length`
        // includes the new size.
        self.old.kept_bytes = Some(0);
        Ok(())
    }

    /// Stores the object. The upload must be aborted if this fails.
    pub(super) async fn complete(&mut self, s3: &Client) -> Outcome<()> {
        self.check()?;
        let length = self.length();
        if self.old.kept_bytes.is_some_and(|kept_bytes| length < kept_bytes) {
            return Err(Failure::unsupported(NO_APPEND));
        }
        let has_gaps = self.written_bytes < length;
        if has_gaps {
            self.check_gaps_are_allowed()?;
        }
        while self.size < length {
            let until = self.ahead.first_key_value().map_or(length, |(start, _)| *start);
            self.append_zeros(s3, until).await?;
        }
        if !self.part.is_empty() || self.etags.is_empty() {
            self.send_part(s3).await?;
        }
        // Forbid replacing an existing object if zeros would stand for its bytes, or if the size of the old
        // object is unknown and might exceed that of the new file.
        let may_lose_bytes = (has_gaps && !self.is_emptied) || self.old.kept_bytes.is_none();
        let if_exists = if may_lose_bytes { IfExists::Fail } else { self.if_exists };
        s3.complete_upload(&self.object, &self.id, &self.etags, if_exists, self.claim.quotas()).await?;
        self.claim.note_stored_file();
        self.rivalry.note_stored_file();
        Ok(())
    }

    pub(super) async fn abort(self, s3: &Client) {
        abort(s3, &self.object, &self.id).await;
    }
}

async fn abort(s3: &Client, object: &Object, id: &str) {
    if let Err(failure) = s3.abort_upload(object, id).await {
        // The failure is only logged, because the node removes incomplete uploads when they reach the
        // configured `upload_age_max`.
        tracing::debug!(error = failure.message, "an SFTP upload was not aborted");
    }
}

async fn find_old_object(s3: &Client, object: &Object, flags: OpenFlags) -> Outcome<OldObject> {
    const ABSENT: OldObject = OldObject { is_known_to_exist: false, kept_bytes: Some(0) };
    let may_create = flags.contains(OpenFlags::CREATE);
    if may_create && flags.contains(OpenFlags::EXCLUDE) {
        return Ok(ABSENT);
    }
    let is_emptied = flags.intersects(EMPTYING_FLAGS);
    match s3.head(object).await {
        Ok(found) => {
            let kept_bytes = if is_emptied { 0 } else { found.info.size };
            Ok(OldObject { is_known_to_exist: true, kept_bytes: Some(kept_bytes) })
        }
        Err(failure) if may_create && (is_emptied || failure.is_missing()) => Ok(ABSENT),
        Err(failure) if may_create && failure.is_denied() => Ok(OldObject { kept_bytes: None, ..ABSENT }),
        Err(failure) => Err(failure),
    }
}
