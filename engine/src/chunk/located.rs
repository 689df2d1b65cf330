//! Reads a part in its stored form, from its chunks or from a remote store.
//!
//! What must hold: no byte from a tier is returned before the encrypted package that contains it has been
//! authenticated. For a migration source, the only check is the server's confirmation that the object is
//! unchanged.

use super::read::PartStream;
use crate::api::{BodyBlock, ObjectError, RemoteId, RemoteRequest};
use crate::body::block_reader::BlockStream;
use crate::body::decrypting::DecryptingStream;
use crate::body::encryption::PartKey;
use crate::core::Core;
use crate::core::remotes::{Remote, RequestMemory, Sent};
use crate::net::message::ClientRead;
use crate::records::manifest::{
    ChunkOwner, Extent, Manifest, PIECE_BYTES, Part, RemoteBody, RemoteForm, piece_key,
};
use crate::records::packages;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// The maximum number of bytes in one request to a remote store. The first request for a body is limited to
/// 1/4 of this size, so that the client gets its first bytes sooner.
const WINDOW_BYTES: u64 = PIECE_BYTES / 2;
/// The maximum number of requests in flight for one body.
const WINDOWS_MAX: usize = 4;

/// Where the stored bytes of a part are.
#[derive(Clone)]
pub(crate) enum Located {
    /// The part is stored as chunks. The `ChunkOwner` identifies the record that owns the part.
    Chunks(Part, Rc<ChunkOwner>),
    Remote(RemotePart),
}

/// An extent of a body in a remote store.
#[derive(Clone)]
pub(crate) struct RemotePart {
    pub(crate) remote: RemoteId,
    /// The record of the remote body.
    record: Arc<Manifest>,
    /// The offset in the remote body at which the extent's stored bytes begin.
    start: u64,
    extent: Extent,
}

impl RemotePart {
    /// Returns the extents that overlap `range` of a body, each with the overlapping range relative to the
    /// extent. The result is empty unless `record` describes a remote body.
    pub(crate) fn all_in(
        lender: &ChunkOwner,
        record: &Arc<Manifest>,
        range: Range<u64>,
    ) -> Vec<(Range<u64>, RemotePart)> {
        let Some((remote, body)) = RemoteId::of_bucket(lender.bucket).zip(record.remote()) else {
            return Vec::new();
        };
        let within = body.extents_with_ranges().take_while(|(plain, ..)| plain.start < range.end).filter_map(
            |(plain, start, extent)| {
                let from = range.start.max(plain.start);
                let to = range.end.min(plain.end);
                (from < to).then(|| {
                    (
                        from - plain.start..to - plain.start,
                        RemotePart { remote, record: record.clone(), start, extent },
                    )
                })
            },
        );
        within.collect()
    }

    pub(crate) fn body(&self) -> &RemoteBody {
        self.record.remote().unwrap_or_else(|| unreachable!("it was made of such a record"))
    }
}

impl Located {
    pub(crate) fn extent(&self) -> Extent {
        match self {
            Located::Chunks(part, _) => part.extent(),
            Located::Remote(part) => part.extent,
        }
    }

    /// Reads a range of the stored bytes. `has_begun` is true if the caller has already received earlier
    /// parts of the body.
    pub(crate) fn read(
        &self,
        core: &Rc<Core>,
        range: Range<u64>,
        has_begun: bool,
        client: ClientRead,
    ) -> Result<StoredStream, ObjectError> {
        let part = match self {
            Located::Chunks(part, owner) => {
                return Ok(StoredStream::Chunks(
                    PartStream::new(core, part, range, owner, client)?.continuing(has_begun),
                ));
            }
            Located::Remote(part) => part,
        };
        let range = part.start + range.start..part.start + range.end;
        let stored = part.body().tier_bytes();
        let windows = |left| Windows {
            core: core.clone(),
            part: part.clone(),
            left,
            under_way: VecDeque::new(),
            held: None,
            has_begun,
        };
        Ok(StoredStream::Remote(Box::new(match &part.body().form {
            RemoteForm::Native { .. } => RemoteStream::Native(Box::new(windows(range))),
            RemoteForm::Encrypted(key) => {
                let windows = windows(packages::stored_range(&range, stored));
                RemoteStream::Encrypted(Box::new(DecryptingStream::new(
                    PartKey::of_tier(key),
                    windows,
                    range,
                    stored,
                )))
            }
        })))
    }
}

/// A stream over a range of a part's stored bytes.
pub(crate) enum StoredStream {
    Chunks(PartStream),
    Remote(Box<RemoteStream>),
}

impl BlockStream for StoredStream {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        match self {
            StoredStream::Chunks(stream) => stream.next().await,
            // Boxed to keep the futures of ordinary reads small.
            StoredStream::Remote(stream) => Box::pin(stream.next()).await,
        }
    }

    fn read_ahead(&mut self, before: usize) -> Option<usize> {
        match self {
            StoredStream::Chunks(stream) => stream.read_ahead(before),
            StoredStream::Remote(_) => None,
        }
    }

    fn release_buffers(&mut self, unused: usize) -> bool {
        match self {
            StoredStream::Chunks(stream) => stream.release_buffers(unused),
            StoredStream::Remote(_) => false,
        }
    }
}

/// A stream over a range of a part's stored bytes in a remote store.
pub(crate) enum RemoteStream {
    Native(Box<Windows>),
    Encrypted(Box<DecryptingStream<Windows>>),
}

impl RemoteStream {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        match self {
            RemoteStream::Native(windows) => windows.next().await,
            RemoteStream::Encrypted(stream) => match stream.next().await {
                Err(ObjectError::Internal(_)) => Err(ObjectError::Unavailable(
                    "a tier has returned other bytes than were written to it".into(),
                )),
                next => Ok(next?.map(BodyBlock::Inline)),
            },
        }
    }
}

/// Reads a byte range from a remote store, with several requests in flight.
pub(crate) struct Windows {
    core: Rc<Core>,
    part: RemotePart,
    /// The range that has not been requested yet.
    left: Range<u64>,
    /// The requests in flight, each with the number of bytes that it requests.
    under_way: VecDeque<(u64, Sent)>,
    /// The memory reservation for the most recently returned block.
    held: Option<RequestMemory>,
    has_begun: bool,
}

impl Windows {
    fn next_window(&self) -> Range<u64> {
        let Range { start, end } = self.left;
        let bytes = if self.has_begun { WINDOW_BYTES } else { WINDOW_BYTES / 4 };
        start..end.min((start / bytes + 1) * bytes)
    }

    fn send(&mut self, remote: &Remote, window: Range<u64>, held: RequestMemory) {
        (self.left.start, self.has_begun) = (window.end, true);
        let len = window.end - window.start;
        let request = match &self.part.body().form {
            RemoteForm::Native { key, version, token, .. } => RemoteRequest::Read {
                key: key.clone(),
                version: version.clone(),
                token: Some(token.clone()),
                range: window,
            },
            RemoteForm::Encrypted(_) => {
                let number = window.start / PIECE_BYTES;
                let start = window.start % PIECE_BYTES;
                let key = piece_key(self.core.map.deployment, self.part.record.object, number);
                RemoteRequest::Read { key, version: None, token: None, range: start..start + len }
            }
        };
        self.under_way.push_back((len, remote.send(&self.core, request, held)));
    }
}

impl BlockStream for Windows {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        self.held = None;
        if self.left.is_empty() && self.under_way.is_empty() {
            return Ok(None);
        }
        let remote = self.core.remote(self.part.remote).await?;
        while !self.left.is_empty() && self.under_way.len() < WINDOWS_MAX {
            let window = self.next_window();
            let (window, held) = match remote.reserve_spare(&self.core, window.end - window.start) {
                Some(held) => (window, held),
                None if self.under_way.is_empty() => {
                    remote.reserve_short_read(&self.core, window, self.has_begun).await?
                }
                None => break,
            };
            self.send(&remote, window, held);
        }
        let Some((len, sent)) = self.under_way.pop_front() else { return Ok(None) };
        let (reply, held) = sent.await.map_err(|error| match error {
            ObjectError::Unavailable(_) => error,
            ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. } => {
                remote.unavailable("it does not have the bytes of this object any more")
            }
            ObjectError::PreconditionFailed => {
                remote.unavailable("the object was replaced there before it was fetched")
            }
            error => remote.unavailable(&error.to_string()),
        })?;
        self.held = Some(held);
        Ok(Some(BodyBlock::Inline(remote.bytes_of(reply, len)?)))
    }
}
