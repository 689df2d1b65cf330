//! The body of a request as it is sent: plain, or in chunks with a trailing checksum. No I/O.
//!
//! Invariant: the contents of objects are never copied, either for sending or for checksums.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_tools_node::content::{Body, Content, Slices};
use crc_fast::{CrcAlgorithm, Digest};
use std::ops::Range;

pub(crate) const CRC32_HEADER: &str = "x-amz-checksum-crc32";
/// The chunk size of `aws-chunked` bodies, which is the same as botocore uses.
const CHUNK_BYTES: u64 = 1 << 20;
/// The capacity of [`Slices`].
const SLICES_MAX: usize = 16;

enum Piece {
    Text(String),
    Contents(Body, Range<u64>),
}

impl Piece {
    fn bytes(&self) -> u64 {
        match self {
            Piece::Text(text) => text.len() as u64,
            Piece::Contents(_, range) => range.end - range.start,
        }
    }
}

/// The bytes after the head of a request.
#[derive(Default)]
pub(crate) struct Payload {
    pieces: Vec<Piece>,
}

impl Payload {
    pub(crate) fn clear(&mut self) {
        self.pieces.clear();
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.pieces.iter().map(Piece::bytes).sum()
    }

    pub(crate) fn push_text(&mut self, text: String) {
        self.pieces.push(Piece::Text(text));
    }

    pub(crate) fn push_contents(&mut self, body: Body, range: Range<u64>) {
        self.pieces.push(Piece::Contents(body, range));
    }

    /// Adds a range of a body in the encoding `aws-chunked`, with its checksum in the trailer.
    pub(crate) fn push_chunks(&mut self, body: Body, range: Range<u64>, crc32: &str) {
        for start in range.clone().step_by(CHUNK_BYTES as usize) {
            let end = range.end.min(start + CHUNK_BYTES);
            self.push_text(format!("{:x}\r\n", end - start));
            self.push_contents(body, start..end);
            self.push_text("\r\n".to_owned());
        }
        self.push_text(format!("0\r\n{CRC32_HEADER}:{crc32}\r\n\r\n"));
    }

    /// Adds the payload after its first `skip` bytes to `out`, until `out` is full.
    pub(crate) fn slices<'a>(&'a self, content: &'a Content, mut skip: u64, out: &mut Slices<'a>) {
        for piece in &self.pieces {
            if out.as_slice().len() == SLICES_MAX {
                return;
            }
            match piece {
                _ if skip >= piece.bytes() => {}
                Piece::Text(text) => out.push(&text.as_bytes()[skip as usize..]),
                Piece::Contents(body, range) => content.slices(*body, range.start + skip, range.end, out),
            }
            skip = skip.saturating_sub(piece.bytes());
        }
    }

    /// Returns the CRC32 of the payload in Base64, as S3 expects it.
    pub(crate) fn crc32(&self, content: &Content) -> String {
        let mut crc = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
        self.for_each(content, |bytes| crc.update(bytes));
        BASE64.encode((crc.finalize() as u32).to_be_bytes())
    }

    /// Returns the SHA-256 of the payload in hexadecimal. This uses `ring`, which has vectorized code for
    /// CPUs without SHA instructions. The `sha2` crate has none, and would limit the request rate.
    pub(crate) fn sha256(&self, content: &Content) -> String {
        let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
        self.for_each(content, |bytes| hash.update(bytes));
        hex::encode(hash.finish())
    }

    fn for_each(&self, content: &Content, mut visit: impl FnMut(&[u8])) {
        let mut at = 0;
        while at < self.bytes() {
            let mut slices = Slices::default();
            self.slices(content, at, &mut slices);
            for slice in slices.as_slice() {
                visit(slice);
                at += slice.len() as u64;
            }
        }
    }
}
