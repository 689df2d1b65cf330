//! Reads parts and decrypts them if they are encrypted.

use crate::api::{BodyBlock, ObjectError};
use crate::body::block_reader::BlockStream;
use crate::body::decrypting::DecryptingStream;
use crate::body::encryption::DataKey;
use crate::chunk::{Located, StoredStream};
use crate::core::Core;
use crate::net::message::ClientRead;
use crate::records::packages::stored_range;
use std::ops::Range;
use std::rc::Rc;

/// Reads a range of a part, and decrypts it if it is encrypted.
pub(crate) enum DecryptedPart {
    Plain(StoredStream),
    Encrypted(Box<DecryptingStream<StoredStream>>),
}

impl DecryptedPart {
    /// Opens `range`, which must be within the part's decrypted length. An encrypted part needs `key`.
    /// `has_begun` is true if other parts of the body were read before.
    pub(crate) fn open(
        core: &Rc<Core>,
        part: &Located,
        range: Range<u64>,
        key: Option<&DataKey>,
        has_begun: bool,
        client: ClientRead,
    ) -> Result<DecryptedPart, ObjectError> {
        let extent = part.extent();
        Ok(match (key, extent.encrypted_as) {
            (Some(key), Some(encrypted_as)) => {
                let stream = part.read(core, stored_range(&range, extent.size), has_begun, client)?;
                let key = key.of_part(encrypted_as);
                DecryptedPart::Encrypted(Box::new(DecryptingStream::new(key, stream, range, extent.size)))
            }
            _ => DecryptedPart::Plain(part.read(core, range, has_begun, client)?),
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

    fn read_ahead(&mut self, before: usize) -> Option<usize> {
        match self {
            DecryptedPart::Plain(stream) => stream.read_ahead(before),
            DecryptedPart::Encrypted(stream) => stream.read_ahead(before),
        }
    }

    fn release_buffers(&mut self, unused: usize) -> bool {
        match self {
            DecryptedPart::Plain(stream) => stream.release_buffers(unused),
            DecryptedPart::Encrypted(stream) => stream.release_buffers(unused),
        }
    }
}
