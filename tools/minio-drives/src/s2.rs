//! Decompresses S2, which is Snappy's framed format with larger blocks and with copies that repeat the last offset
//! (<https://github.com/klauspost/compress/tree/master/s2>).

use crate::blocks::{Blocks, header};
use crc_fast::{CrcAlgorithm, checksum};
use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError};

const BLOCK_BYTES_MAX: usize = 4 << 20;

/// The least distance of two frames in an [`Index`], in plain bytes.
const INDEX_STEP_BYTES: u64 = 1 << 20;

/// Where a frame begins.
#[derive(Clone, Copy, Default)]
pub(crate) struct Position {
    pub(crate) plain: u64,
    pub(crate) compressed: u64,
}

/// Frames of one stream that readers have passed, in order. Frames do not depend on each other, so a later reader can begin at any.
#[derive(Clone, Default)]
pub(crate) struct Index(Arc<Mutex<Vec<Position>>>);

impl Index {
    /// The last known frame that does not begin after this plain byte.
    pub(crate) fn before(&self, plain: u64) -> Position {
        let frames = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        frames[..frames.partition_point(|frame| frame.plain <= plain)].last().copied().unwrap_or_default()
    }

    fn add(&self, frame: Position) {
        let mut frames = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if frame.plain >= frames.last().map_or(0, |last| last.plain) + INDEX_STEP_BYTES {
            frames.push(frame);
        }
    }
}

/// `at`: where the stream begins.
pub(crate) fn decompress(mut stream: impl Read, mut at: Position, index: Index) -> impl Read {
    Blocks::new(move || {
        let Some([kind, length @ ..]) = header::<4>(&mut stream)? else { return Ok(None) };
        let mut frame = vec![0; little_endian(&length)];
        stream.read_exact(&mut frame)?;
        at.compressed += 4 + frame.len() as u64;
        // The name of the format, padding, or an index.
        if kind >= 0x80 {
            return Ok(Some(Vec::new()));
        }
        let block = frame.split_first_chunk::<4>().and_then(|(masked, content)| {
            let block = match kind {
                0 => decode(content)?,
                1 => content.to_vec(),
                _ => return None,
            };
            let crc = checksum(CrcAlgorithm::Crc32Iscsi, &block) as u32;
            (crc.rotate_right(15).wrapping_add(0xa282_ead8) == u32::from_le_bytes(*masked)).then_some(block)
        });
        let block = block.ok_or_else(|| io::Error::other("its compressed bytes are damaged"))?;
        at.plain += block.len() as u64;
        index.add(at);
        Ok(Some(block))
    })
}

fn decode(mut rest: &[u8]) -> Option<Vec<u8>> {
    let bytes = varint(&mut rest).filter(|bytes| *bytes <= BLOCK_BYTES_MAX)?;
    let (mut block, mut offset) = (Vec::with_capacity(bytes), 0);
    while let Some(&tag) = rest.split_off_first() {
        let mut number = |bytes: usize| rest.split_off(..bytes).map(little_endian);
        let upper = usize::from(tag >> 2);
        let mut length;
        match tag & 3 {
            0 => {
                length = 1 + if upper < 60 { upper } else { number(upper - 59)? };
                block.extend_from_slice(rest.split_off(..length)?);
                continue;
            }
            1 => match (((upper >> 3) << 8) | number(1)?, upper & 7) {
                (0, 5) => length = 8 + number(1)?,
                (0, 6) => length = 4 + (1 << 8) + number(2)?,
                (0, 7) => length = 4 + (1 << 16) + number(3)?,
                (0, short) => length = 4 + short,
                (new, short) => (offset, length) = (new, 4 + short),
            },
            2 => (offset, length) = (number(2)?, 1 + upper),
            _ => (offset, length) = (number(4)?, 1 + upper),
        }
        let start =
            block.len().checked_sub(offset).filter(|_| offset > 0 && block.len() + length <= bytes)?;
        // A copy may be longer than its offset, and then repeats itself.
        while length > 0 {
            let step = length.min(block.len() - start);
            block.extend_from_within(start..start + step);
            length -= step;
        }
    }
    (block.len() == bytes).then_some(block)
}

/// A number with seven bits in each byte, the lowest first.
pub(crate) fn varint(rest: &mut &[u8]) -> Option<usize> {
    let last = rest.iter().take(5).position(|byte| *byte < 0x80)?;
    Some(
        rest.split_off(..=last)?
            .iter()
            .rev()
            .fold(0, |number, byte| (number << 7) | usize::from(byte & 0x7f)),
    )
}

fn little_endian(bytes: &[u8]) -> usize {
    bytes.iter().rev().fold(0, |number, byte| (number << 8) | usize::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The literal `ab`, five bytes from offset 2, and nine more from the same offset.
    const BLOCK: [u8; 9] = [16, 1 << 2, b'a', b'b', (1 << 2) | 1, 2, (5 << 2) | 1, 0, 1];

    #[test]
    fn copies_overlap_and_repeat_their_offset() {
        assert_eq!(decode(&BLOCK).unwrap(), b"ab".repeat(8));
    }

    #[test]
    fn a_damaged_block_is_refused_or_has_its_stated_length() {
        for at in 0..BLOCK.len() {
            assert_eq!(decode(&BLOCK[..at]), None);
            for byte in 0..=255 {
                let mut damaged = BLOCK;
                damaged[at] = byte;
                assert!(decode(&damaged).is_none_or(|block| Some(block.len()) == varint(&mut &damaged[..])));
            }
        }
    }
}
