//! Reads parts as they were before they were encrypted.

use crate::api::{BodyBlock, ObjectError};
use crate::body::block_reader::{BlockReader, BlockStream};
use crate::body::encryption::{DataKey, PartKey};
use crate::chunk::PartStream;
use crate::core::Core;
use crate::records::manifest::{ChunkOwner, Part};
use crate::records::packages::{PACKAGE_BYTES, TAG_BYTES, body_len, stored_range};
use bytes::Bytes;
use std::ops::Range;
use std::rc::Rc;

/// Reads a range of a part, and decrypts it if it is encrypted.
pub(crate) enum DecryptedPart {
    Plain(PartStream),
    Encrypted(Box<DecryptingStream>),
}

impl DecryptedPart {
    /// `range` must be within the [`Part::decrypted_len`]. An encrypted part needs the `key`. `has_begun`: whether other parts were read before.
    pub(crate) fn open(
        core: &Rc<Core>,
        part: &Part,
        range: Range<u64>,
        owner: &Rc<ChunkOwner>,
        key: Option<&DataKey>,
        has_begun: bool,
    ) -> Result<DecryptedPart, ObjectError> {
        let read =
            |range| PartStream::new(core, part, range, owner).map(|stream| stream.continuing(has_begun));
        Ok(match (key, part.encrypted_as) {
            (Some(key), Some(encrypted_as)) => {
                let stream = read(stored_range(&range, part.size))?;
                let key = key.of_part(encrypted_as);
                DecryptedPart::Encrypted(Box::new(DecryptingStream::new(key, stream, range, part.size)))
            }
            _ => DecryptedPart::Plain(read(range)?),
        })
    }
}

impl BlockStream for DecryptedPart {
    async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
        match self {
            DecryptedPart::Plain(stream) => stream.next().await,
            DecryptedPart::Encrypted(stream) => Ok(stream.next().await?.map(BodyBlock::Inline)),
        }
    }
}

/// Reads and decrypts a range of an encrypted part.
pub(crate) struct DecryptingStream {
    key: PartKey,
    stream: BlockReader<PartStream>,
    /// The next package, and the last one of the part.
    number: u64,
    last: u64,
    /// The range of the plain body that is left.
    wanted: Range<u64>,
    body_len: u64,
}

impl DecryptingStream {
    /// `stream` must read the [`stored_range`] of a part whose stored size is `stored`.
    fn new(key: PartKey, stream: PartStream, range: Range<u64>, stored: u64) -> DecryptingStream {
        let body_len = body_len(stored);
        DecryptingStream {
            key,
            stream: BlockReader::new(stream),
            number: range.start / PACKAGE_BYTES,
            last: body_len.saturating_sub(1) / PACKAGE_BYTES,
            wanted: range,
            body_len,
        }
    }

    /// The next bytes, never empty; `None` at the end of the range.
    async fn next(&mut self) -> Result<Option<Bytes>, ObjectError> {
        if self.wanted.is_empty() {
            return Ok(None);
        }
        let start = self.number * PACKAGE_BYTES;
        let body_bytes = PACKAGE_BYTES.min(self.body_len - start);
        let mut package = self.stream.read_exact((body_bytes + TAG_BYTES) as usize).await?;
        self.key.open(self.number, self.number == self.last, &mut package)?;
        self.number += 1;
        let end = self.wanted.end.min(start + body_bytes);
        let piece = Bytes::from(package).slice((self.wanted.start - start) as usize..(end - start) as usize);
        self.wanted.start = end;
        Ok(Some(piece))
    }
}
