//! Starts reading the next parts of a body while the last read windows of the current part are still being
//! read and sent. Gives up what was read ahead if the client is slow.
//!
//! What must hold:
//! - A body with many parts has no more windows in flight than a body with one part.
//! - A part gets memory only when the parts before it need no more, and this module never waits for memory.
//!   So a body never waits for memory that it holds itself.

use super::{BodyStream, Current, Segment};
use crate::api::ObjectError;
use crate::body::block_reader::BlockStream;
use crate::chunk::Located;
use std::ops::Range;

impl Current {
    /// Starts the read-ahead of the current part's stream. See [`BlockStream::read_ahead`].
    pub(super) fn read_ahead(&mut self, before: usize) -> Option<usize> {
        match self {
            Current::Stored(stream) => stream.read_ahead(before),
            Current::Compressed(stream) => stream.read_ahead(before),
            Current::SmallCompressed { .. } => None,
        }
    }

    /// See [`BlockStream::release_buffers`].
    fn release_buffers(&mut self, unused: usize) -> bool {
        match self {
            Current::Stored(stream) => stream.release_buffers(unused),
            Current::Compressed(stream) => stream.release_buffers(unused),
            Current::SmallCompressed { .. } => false,
        }
    }
}

impl BodyStream {
    /// Frees all that was read ahead, and the memory of the last block, because the client is slow. The caller
    /// must drop that block, whose last `unused` bytes the stream returns again. Returns false, and changes
    /// nothing, if the block is not from the deployment's own chunks.
    pub fn release_buffers(&mut self, unused: usize) -> bool {
        if !self.current.as_mut().is_some_and(|stream| stream.release_buffers(unused)) {
            return false;
        }
        for segment in &mut self.queue {
            match segment {
                Segment::Opened(stream) => _ = stream.release_buffers(0),
                Segment::EndOfLender { .. } => {}
                _ => break,
            }
        }
        true
    }

    /// Opens the following parts and starts their read-ahead. `windows` is the number of read windows that
    /// the current part has in flight.
    pub(super) async fn read_next_parts_ahead(&mut self, mut windows: usize) -> Result<(), ObjectError> {
        let mut at = 0;
        while let Some(segment) = self.queue.get_mut(at) {
            match segment {
                Segment::Opened(stream) => {
                    let Some(with_these) = stream.read_ahead(windows) else { break };
                    windows = with_these;
                    at += 1;
                }
                Segment::EndOfLender { .. } => at += 1,
                Segment::Part(part @ Located::Chunks(..), range) if !needs_index(part, range) => {
                    let part = part.clone();
                    let range = range.clone();
                    let stream = self.open_part(&part, range).await?;
                    self.queue[at] = Segment::Opened(Box::new(stream));
                }
                Segment::Borrowed { lender, expected, range, depth } => {
                    let lender = lender.clone();
                    let expected = *expected;
                    let range = range.clone();
                    let depth = *depth;
                    let lent = self.ask_lender(&lender, expected, range, depth).await?;
                    self.queue.remove(at);
                    lent.into_iter().rev().for_each(|segment| self.queue.insert(at, segment));
                }
                _ => break,
            }
        }
        Ok(())
    }
}

/// Returns whether opening the part may require reading its index of compressed blocks. Reading the index
/// waits for memory, which read-ahead must not do.
fn needs_index(part: &Located, range: &Range<u64>) -> bool {
    part.extent().uncompressed_len.is_some_and(|len| *range != (0..len))
}
