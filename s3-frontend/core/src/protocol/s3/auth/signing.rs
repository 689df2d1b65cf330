//! Signing keys, and the chained signatures of a streamed body.

use crate::protocol::date::DateText;
use ring::{digest, hmac};
use std::rc::Rc;
use subtle::ConstantTimeEq;

/// A SHA-256 or a signature, as lower-case hex.
pub(crate) type Hex = [u8; 64];

/// Encodes the 32 bytes of a hash as lower-case hex.
pub fn hex(hash: &[u8]) -> Hex {
    let digit = |value: u8| value + if value < 10 { b'0' } else { b'a' - 10 };
    let mut text = [0; 64];
    for (pair, byte) in text.as_chunks_mut().0.iter_mut().zip(hash) {
        *pair = [digit(byte >> 4), digit(byte & 15)];
    }
    text
}

/// Returns whether the signature `given` by a client equals `computed`. Compares eight bytes at a time, in
/// constant time.
pub(crate) fn is_same(computed: &Hex, given: &[u8]) -> bool {
    let words = |text: &Hex| -> [u64; 8] {
        let (chunks, _) = text.as_chunks::<8>();
        std::array::from_fn(|at| u64::from_ne_bytes(chunks[at]))
    };
    <&Hex>::try_from(given).is_ok_and(|given| bool::from(words(computed).ct_eq(&words(given))))
}

pub fn sha256(data: &[u8]) -> digest::Digest {
    digest::digest(&digest::SHA256, data)
}

pub(crate) fn unhex(text: &str) -> Option<[u8; 32]> {
    let text = text.as_bytes();
    if text.len() != 64 {
        return None;
    }
    let mut bytes = [0; 32];
    for (byte, pair) in bytes.iter_mut().zip(text.as_chunks::<2>().0) {
        let digit = |digit: u8| (digit as char).to_digit(16);
        *byte = (digit(pair[0])? << 4 | digit(pair[1])?) as u8;
    }
    Some(bytes)
}

/// A signing key with its precomputed HMAC state. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SigningKey(Rc<hmac::Key>);

impl SigningKey {
    /// Derives the signing key from a secret key for a scope: one day, one region and one service.
    pub fn derive(secret: &str, scope: &str) -> SigningKey {
        let new = |key: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, key);
        let mut key = new(format!("AWS4{secret}").as_bytes());
        for part in scope.split('/') {
            key = new(hmac::sign(&key, part.as_bytes()).as_ref());
        }
        SigningKey(Rc::new(key))
    }

    /// The HMAC-SHA256 of the concatenated parts.
    pub fn sign(&self, parts: &[&[u8]]) -> Hex {
        let mut context = hmac::Context::with_key(&self.0);
        parts.iter().for_each(|part| context.update(part));
        hex(context.sign().as_ref())
    }
}

/// Verifies the chained signatures of a streamed body. Each signature covers a chunk and the previous
/// signature. The chain starts with the signature of the request head.
#[derive(Debug)]
pub(crate) struct ChunkSigner {
    key: SigningKey,
    date: DateText<16>,
    scope: String,
    previous: Hex,
}

impl ChunkSigner {
    pub(crate) fn new(key: SigningKey, date: DateText<16>, scope: &str, seed: Hex) -> ChunkSigner {
        ChunkSigner { key, date, scope: scope.to_owned(), previous: seed }
    }

    /// Whether `given` is the signature of the next chunk, whose data has this hash.
    pub(crate) fn verify_chunk(&mut self, data_hash: &[u8], given: &[u8]) -> bool {
        const EMPTY_SHA256: &[u8] = b"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n";
        self.verify(b"AWS4-HMAC-SHA256-PAYLOAD\n", EMPTY_SHA256, data_hash, given)
    }

    /// Whether `given` is the signature of the trailer; `lines` are its headers as `name:value\n` each.
    pub(crate) fn verify_trailer(&mut self, lines: &[u8], given: &[u8]) -> bool {
        self.verify(b"AWS4-HMAC-SHA256-TRAILER\n", b"", sha256(lines).as_ref(), given)
    }

    /// Computes the next signature in the chain and compares it with `given`. `kind` and `before_hash` are
    /// complete lines of the string to sign, including their line feeds.
    fn verify(&mut self, kind: &[u8], before_hash: &[u8], hash: &[u8], given: &[u8]) -> bool {
        let date = self.date.as_bytes();
        let scope = self.scope.as_bytes();
        let hash = hex(hash);
        let text = [kind, date, b"\n", scope, b"\n", &self.previous, b"\n", before_hash, &hash];
        self.previous = self.key.sign(&text);
        is_same(&self.previous, given)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_goes_both_ways() {
        let bytes: [u8; 32] = std::array::from_fn(|at| at as u8 * 8);
        let text = hex(&bytes);
        assert_eq!(unhex(std::str::from_utf8(&text).unwrap()), Some(bytes));
        assert_eq!(unhex("00"), None);
        assert_eq!(unhex(&"g".repeat(64)), None);
    }

    #[test]
    fn a_signature_is_only_the_same_if_every_byte_is() {
        let computed = hex(&[7; 32]);
        assert!(is_same(&computed, &computed) && !is_same(&computed, &computed[..63]));
        for at in 0..computed.len() {
            let mut other = computed;
            other[at] ^= 1;
            assert!(!is_same(&computed, &other), "{at}");
        }
    }
}
