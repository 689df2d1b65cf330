//! Entry points for fuzzing (feature `fuzz`). Each fuzz target accepts arbitrary bytes and panics if an
//! invariant is violated.

use crate::protocol::date;
use crate::protocol::http::body::{Chunked, Framer, FramingError};
use crate::protocol::http::head::Head;
use crate::protocol::http::target::Target;
use crate::protocol::s3::auth::signing::{ChunkSigner, SigningKey, hex};
use crate::protocol::s3::auth::{self, Expected};
use crate::protocol::s3::aws_chunked::AwsChunked;
use crate::protocol::s3::xml::reader;
use crate::server;
use futures::FutureExt;
use tar::{EntryType, Header};

const UNIX_SECONDS: i64 = 1_700_000_000;

/// Fuzzes the parser of HTTP request heads. The result must not depend on the bytes that follow the head.
pub fn http_head(data: &[u8]) {
    let mut head = Head::default();
    if let Ok(Some(used)) = head.parse(data) {
        assert!(used <= data.len());
        let mut again = Head::default();
        assert_eq!(again.parse(&data[..used]), Ok(Some(used)));
        assert_eq!((again.keep_alive(), again.method()), (head.keep_alive(), head.method()));
        assert!(!matches!(again.parse(&data[..used - 1]), Ok(Some(_))), "a head ends twice");
    }
}

/// Fuzzes the parser of request targets, including the query string.
pub fn query_string(data: &[u8]) {
    let mut target = Target::default();
    if target.parse(data).is_err() {
        assert!(target.path().is_empty() && target.query_is_empty());
    }
    for (name, value) in target.query_pairs() {
        assert!(target.has_query(name));
        let _ = value.len();
    }
    let _ = (target.path().len(), target.authority());
}

/// Fuzzes the decoder of HTTP chunked encoding. The result must not depend on how the input is split into
/// pieces.
pub fn http_chunked(data: &[u8]) {
    let whole = decode(Chunked::new(), data, usize::MAX);
    for piece in [1, 7] {
        assert_eq!(decode(Chunked::new(), data, piece), whole, "in pieces of {piece}");
    }
}

/// Fuzzes the `aws-chunked` decoder with a checksum trailer, both with and without chunk signatures.
pub fn aws_chunked(data: &[u8]) {
    let framings: [fn() -> AwsChunked; 2] = [
        || AwsChunked::new(None, Some("x-amz-checksum-crc32")),
        || {
            let scope = "20231114/us-east-1/s3/aws4_request";
            let key = SigningKey::derive("secret", scope);
            let signer = ChunkSigner::new(key, date::amz_date(UNIX_SECONDS), scope, hex(&[7; 32]));
            AwsChunked::new(Some(Box::new(signer)), Some("x-amz-checksum-crc32"))
        },
    ];
    for framing in framings {
        let whole = decode(framing(), data, usize::MAX);
        for piece in [1, 13] {
            assert_eq!(decode(framing(), data, piece), whole, "in pieces of {piece}");
        }
    }
}

/// Decodes a body that arrives in pieces of `piece_bytes`. Returns (the decoded data, whether the body is
/// complete, the number of input bytes left after the body).
fn decode(
    mut framing: impl Framer,
    mut data: &[u8],
    piece_bytes: usize,
) -> Result<(Vec<u8>, bool, usize), FramingError> {
    let mut out = Vec::new();
    while !data.is_empty() && !framing.is_done() {
        let mut piece = &data[..data.len().min(piece_bytes)];
        let begun_with = piece.len();
        while !piece.is_empty() && !framing.is_done() {
            let take = framing.data_left().min(piece.len() as u64) as usize;
            let used = match take {
                0 => framing.skip_framing(piece)?,
                _ => {
                    framing.advance(&piece[..take]);
                    out.extend_from_slice(&piece[..take]);
                    take
                }
            };
            assert!(used > 0 && used <= piece.len(), "no bytes taken, or more than there were");
            piece = &piece[used..];
        }
        data = &data[begun_with - piece.len()..];
    }
    Ok((out, framing.is_done(), data.len()))
}

/// Fuzzes request authentication. No input may authenticate successfully, because the fuzzer does not know
/// the secret key.
pub fn sigv4(data: &[u8]) {
    let mut head = Head::default();
    let Ok(Some(_)) = head.parse(data) else { return };
    let mut target = Target::default();
    if target.parse(head.target()).is_err() {
        return;
    }
    let expected = Expected { region: "us-east-1", accepts_region: &|_| false, unix_seconds: UNIX_SECONDS };
    let user = |_: &str, scope: &str| Ok(((), SigningKey::derive("a secret that is in no input", scope)));
    assert!(auth::authenticate(&head, &target, expected, user).is_err());
}

/// Fuzzes the parsers of the XML documents that S3 clients send.
pub fn xml(data: &[u8]) {
    let mut depth = 0;
    let _ = reader::read(data, |path, _| {
        depth = depth.max(path.split('/').count());
        Ok(())
    });
    assert!(depth <= crate::protocol::limits::XML_DEPTH_MAX);
    server::op::fuzz_documents(data);
}

/// Fuzzes the tar reader. The header checksums are corrected first, because otherwise almost every mutated
/// header would be rejected.
pub fn tar_archive(data: &[u8]) {
    let mut archive = data.to_vec();
    for block in archive.as_chunks_mut::<{ size_of::<Header>() }>().0 {
        let mut header = Header::from_byte_slice(block).clone();
        if header.cksum().is_ok() {
            header.set_cksum();
            block.copy_from_slice(header.as_bytes());
        }
    }
    assert!(server::op::tar_reader::fuzz(archive.into()).now_or_never().is_some());
}

/// Returns seed inputs for the tar fuzzer. Each archive contains one kind of member, followed by a regular
/// file.
pub fn tar_archive_seeds() -> Vec<Vec<u8>> {
    let member = |kind: EntryType, content: &str| {
        let mut header = Header::new_ustar();
        header.as_old_mut().name[0] = b'a';
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_cksum();
        let mut bytes = [header.as_bytes().as_slice(), content.as_bytes()].concat();
        bytes.resize(bytes.len().next_multiple_of(size_of::<Header>()), 0);
        bytes
    };
    let first = [
        member(EntryType::XHeader, "12 path=a/b\n9 size=5\n28 minio.metadata.expires=0\n"),
        member(EntryType::GNULongName, "long/name\0"),
        member(EntryType::Directory, ""),
        member(EntryType::Symlink, ""),
        member(EntryType::Regular, &"x".repeat(600)),
    ];
    first.map(|first| [first, member(EntryType::Regular, "hello")].concat()).into()
}
