//! Sends a body whose checksum is not known beforehand, with the checksum in a trailer. The body is so
//! checked from end to end, and is read only once.
//!
//! ```text
//! LENGTH CR LF  BODY CR LF  0 CR LF  x-amz-checksum-crc64nvme:VALUE CR LF  CR LF
//! ```
//!
//! The checksum is a CRC64NVME, because the destination computes that checksum for each body anyway.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_client::{AdminClientError, BodyBlocks, Response, S3Connection, S3Request};
use buckets_engine::api::ChecksumAlgorithm;
use buckets_engine::digest::ChecksumHasher;
use std::io;

const CHECKSUM: &str = "x-amz-checksum-crc64nvme";
const ENCODING: &str = "content-encoding";

/// A body in the framing `aws-chunked`, as one chunk.
struct Framed<'s, S, P> {
    source: &'s mut S,
    pass: P,
    /// The line before the body, and later the lines after the body.
    framing: String,
    stage: Stage,
}

enum Stage {
    Start,
    Body(ChecksumHasher),
    End,
}

/// Like [`S3Connection::forward`], but the destination keeps the body only if the body arrives as `source` has
/// returned it. `length` must not be 0, because an empty chunk would end the body.
pub(super) fn forward_checked(
    destination: &mut S3Connection<'_>,
    request: &S3Request<'_>,
    source: &mut impl BodyBlocks,
    length: u64,
    pass: impl Fn(usize) -> io::Result<()>,
) -> Result<Response, AdminClientError> {
    assert!(length > 0);
    let own_encoding = request.headers.iter().find(|(name, _)| *name == ENCODING);
    let encoding = own_encoding.map(|(_, encoding)| format!("aws-chunked,{encoding}"));
    let decoded_length = length.to_string();
    let added = [
        (ENCODING, encoding.as_deref().unwrap_or("aws-chunked")),
        ("x-amz-decoded-content-length", decoded_length.as_str()),
        ("x-amz-trailer", CHECKSUM),
    ];
    let others = request.headers.iter().copied().filter(|(name, _)| *name != ENCODING);
    let headers: Vec<_> = others.chain(added).collect();
    let framing = format!("{length:x}\r\n");
    let framed_length = length + (framing.len() + ending(&[0; 8]).len()) as u64;
    let mut framed = Framed { source, pass, framing, stage: Stage::Start };
    destination.forward(&S3Request { headers: &headers, ..*request }, &mut framed, framed_length, |_| Ok(()))
}

fn ending(checksum: &[u8]) -> String {
    format!("\r\n0\r\n{CHECKSUM}:{}\r\n\r\n", STANDARD.encode(checksum))
}

impl<S: BodyBlocks, P: Fn(usize) -> io::Result<()>> BodyBlocks for Framed<'_, S, P> {
    fn next_block(&mut self) -> Result<&[u8], AdminClientError> {
        match std::mem::replace(&mut self.stage, Stage::End) {
            Stage::Start => self.stage = Stage::Body(ChecksumHasher::new(ChecksumAlgorithm::Crc64Nvme)),
            Stage::Body(mut checksum) => {
                let block = self.source.next_block()?;
                if !block.is_empty() {
                    (self.pass)(block.len())
                        .map_err(|error| AdminClientError::Unsuitable(error.to_string()))?;
                    checksum.update(block);
                    self.stage = Stage::Body(checksum);
                    return Ok(block);
                }
                self.framing = ending(&checksum.finish());
            }
            Stage::End => self.framing.clear(),
        }
        Ok(self.framing.as_bytes())
    }

    fn invalid(&self, what: String) -> AdminClientError {
        self.source.invalid(what)
    }
}
