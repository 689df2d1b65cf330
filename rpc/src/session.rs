//! The keys of one connection, which both sides derive at the end of the handshake.
//!
//! What must hold:
//! - Each direction has its own keys, derived from the deployment's secret and the transcript of the
//!   handshake, which includes both nonces. A frame from another connection, direction or position fails
//!   verification.
//! - A frame's position is its sequence number in its direction. The number is not sent, because each side
//!   counts the frames itself.
//! - Keys are never printed. They are wiped when they are dropped, but the states of the hash functions are
//!   not.
//!
//! A head is authenticated with HMAC-SHA256. A payload is first hashed with XXH3-128 under a per-direction
//! secret, and the HMAC covers that hash. This verifies gigabytes per second, and the hash itself is never
//! sent. Tags are 16 bytes.
//!
//! XXH3 is not a provably universal hash: an attacker on the network who flips chosen bits of a payload may
//! succeed once in about 2^33 attempts, and each failed attempt closes the connection. Use TLS if the network
//! between nodes is not trusted.

use ring::hmac::{Context, HMAC_SHA256, Key};
use subtle::ConstantTimeEq;
use twox_hash::xxhash3_128::{RawHasher, SecretBuffer};
use zeroize::Zeroizing;

/// The length of an authentication tag, in bytes.
pub const TAG_BYTES: usize = 16;
/// Shortest secret of a deployment, in bytes.
pub const SECRET_BYTES_MIN: usize = 16;
/// Length of the secret that XXH3 takes.
const PAYLOAD_SECRET_BYTES: usize = 192;
/// The number of secret bytes that are hashed in front of each payload. The payload secret is shorter, so its
/// start is repeated.
const PAYLOAD_START_BYTES: usize = 256;

/// The authentication tag of one head or payload.
pub type Tag = [u8; TAG_BYTES];

/// The deployment's secret, which every node holds. Wiped when dropped.
#[derive(Clone)]
pub struct Secret(Zeroizing<Vec<u8>>);

/// The error for a secret that is shorter than [`SECRET_BYTES_MIN`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the deployment's secret has {0} bytes, at least {SECRET_BYTES_MIN} are needed")]
pub struct ShortSecret(pub usize);

impl Secret {
    /// Creates a secret from `bytes`, which should be random. A guessable secret can be found by an offline
    /// attack on one recorded handshake.
    pub fn new(bytes: &[u8]) -> Result<Secret, ShortSecret> {
        if bytes.len() < SECRET_BYTES_MIN {
            return Err(ShortSecret(bytes.len()));
        }
        Ok(Secret(Zeroizing::new(bytes.to_vec())))
    }

    /// Derives a key for the purpose named by `label`. The secret cannot be computed from the derived key.
    pub fn derive_key(&self, label: &[u8]) -> Zeroizing<[u8; 32]> {
        let mut mac = self.mac();
        mac.update(label);
        Zeroizing::new(whole(mac))
    }

    /// The bytes of the secret, for the cluster file.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn mac(&self) -> Context {
        Context::with_key(&Key::new(HMAC_SHA256, &self.0))
    }
}

impl PartialEq for Secret {
    /// Compares two secrets in constant time. Their length is not treated as secret.
    fn eq(&self, other: &Secret) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for Secret {}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

/// Finishes an HMAC-SHA256 and returns all 32 bytes, without truncation.
pub(crate) fn whole(mac: Context) -> [u8; 32] {
    let mut whole = [0; 32];
    whole.copy_from_slice(mac.sign().as_ref());
    whole
}

/// The keys of both directions, for one side.
#[derive(Debug)]
pub struct Session {
    /// The version of the protocol.
    pub version: u16,
    /// Authenticates outgoing frames.
    pub sealer: Sealer,
    /// Verifies incoming frames.
    pub opener: Opener,
    /// The secret that both sides have proved.
    pub secret: Secret,
}

impl Session {
    pub(crate) fn new(secret: &Secret, version: u16, transcript: &[u8], is_initiator: bool) -> Session {
        let towards_acceptor = Keys::derive(secret, b"buckets: to the acceptor", transcript);
        let towards_initiator = Keys::derive(secret, b"buckets: to the initiator", transcript);
        let (sending, receiving) = if is_initiator {
            (towards_acceptor, towards_initiator)
        } else {
            (towards_initiator, towards_acceptor)
        };
        let secret = secret.clone();
        Session { version, sealer: Sealer { keys: sending }, opener: Opener { keys: receiving }, secret }
    }
}

/// The keys of one direction.
struct Keys {
    frames: Key,
    payloads: Zeroizing<[u8; PAYLOAD_SECRET_BYTES]>,
    /// The number of the next frame.
    number: u64,
}

impl Keys {
    fn derive(secret: &Secret, label: &[u8], transcript: &[u8]) -> Keys {
        let block = |number: u8| {
            let mut mac = secret.mac();
            mac.update(&[number]);
            mac.update(label);
            mac.update(transcript);
            Zeroizing::new(whole(mac))
        };
        let mut payloads = Zeroizing::new([0; PAYLOAD_SECRET_BYTES]);
        for (number, part) in payloads.as_chunks_mut::<32>().0.iter_mut().enumerate() {
            // The payload secret consists of six HMAC blocks, numbered 1 to 6. Block 0 is the key for frame
            // tags.
            part.copy_from_slice(&*block(number as u8 + 1));
        }
        Keys { frames: Key::new(HMAC_SHA256, &*block(0)), payloads, number: 0 }
    }

    fn head_tag(&self, header: &[u8], head: &[u8]) -> Tag {
        self.tag(b'H', self.number, [header, head])
    }

    fn payload_tag(&self, number: u64, hash: &PayloadHash) -> Tag {
        self.tag(b'P', number, [&hash.0.finish_128().to_le_bytes(), &[]])
    }

    fn tag(&self, kind: u8, number: u64, parts: [&[u8]; 2]) -> Tag {
        let mut mac = Context::with_key(&self.frames);
        mac.update(&[kind]);
        mac.update(&number.to_le_bytes());
        for part in parts {
            mac.update(part);
        }
        let mut tag = [0; TAG_BYTES];
        tag.copy_from_slice(&whole(mac)[..TAG_BYTES]);
        tag
    }

    fn payload_hash(&self) -> PayloadHash {
        PayloadHash::new(*self.payloads)
    }
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keys(at frame {})", self.number)
    }
}

/// Tags outgoing frames, in order.
#[derive(Debug)]
pub struct Sealer {
    keys: Keys,
}

impl Sealer {
    pub(crate) fn payload_tag<P: AsRef<[u8]>>(&self, pieces: &[P]) -> Tag {
        let mut hash = self.keys.payload_hash();
        pieces.iter().for_each(|piece| hash.update(piece.as_ref()));
        self.keys.payload_tag(self.keys.number, &hash)
    }

    /// Returns the tag for the next frame's head, and advances the frame counter.
    pub(crate) fn head_tag(&mut self, header: &[u8], head: &[u8]) -> Tag {
        let tag = self.keys.head_tag(header, head);
        self.keys.number += 1;
        tag
    }
}

/// Verifies incoming frames, in order.
#[derive(Debug)]
pub struct Opener {
    keys: Keys,
}

impl Opener {
    /// Whether `tag` authenticates `header` and `head` as the next frame. If so, advances the frame counter.
    pub(crate) fn takes_head(&mut self, header: &[u8], head: &[u8], tag: &Tag) -> bool {
        let good = self.keys.head_tag(header, head).ct_eq(tag).into();
        self.keys.number += u64::from(good);
        good
    }

    /// Returns a verifier for the payload of the last frame whose head was accepted.
    pub(crate) fn payload_check(&self, tag: Tag) -> PayloadCheck {
        PayloadCheck { hash: self.keys.payload_hash(), number: self.keys.number - 1, tag }
    }

    /// Whether the bytes that `check` has hashed match the frame's payload tag.
    pub fn takes_payload(&self, check: &PayloadCheck) -> bool {
        self.keys.payload_tag(check.number, &check.hash).ct_eq(&check.tag).into()
    }
}

/// Hashes a payload while it arrives.
pub struct PayloadCheck {
    hash: PayloadHash,
    number: u64,
    tag: Tag,
}

impl PayloadCheck {
    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
    }
}

impl std::fmt::Debug for PayloadCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PayloadCheck(of frame {})", self.number)
    }
}

struct PayloadHash(Box<RawHasher<[u8; PAYLOAD_SECRET_BYTES]>>);

impl PayloadHash {
    fn new(secret: [u8; PAYLOAD_SECRET_BYTES]) -> PayloadHash {
        let Ok(buffer) = SecretBuffer::new(0, secret) else {
            unreachable!("XXH3 takes secrets of 136 bytes or more")
        };
        let mut hash = PayloadHash(Box::new(RawHasher::new(buffer)));
        // XXH3 uses a custom secret only for inputs of more than 240 bytes, so every payload is prefixed with
        // 256 bytes: the secret, followed by its first 64 bytes again.
        hash.update(&secret);
        hash.update(&secret[..PAYLOAD_START_BYTES - PAYLOAD_SECRET_BYTES]);
        hash
    }

    fn update(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared_but_not_shown() {
        let secret = |last: u8| Secret::new(&[[0; SECRET_BYTES_MIN].as_slice(), &[last]].concat()).unwrap();
        assert_eq!(secret(1), secret(1));
        assert_ne!(secret(1), secret(2));
        assert_ne!(secret(0), Secret::new(&[0; SECRET_BYTES_MIN]).unwrap());
        assert_eq!(format!("{:?}", secret(1)), "Secret");
    }

    #[test]
    fn payloads_of_any_length_are_hashed_under_the_secret() {
        let hashed = |secret: u8, len: usize| {
            let mut hash = PayloadHash::new([secret; PAYLOAD_SECRET_BYTES]);
            hash.update(&vec![7; len]);
            hash.0.finish_128()
        };
        for len in [0, 1, 16, 240, 241, 5000] {
            assert_ne!(hashed(1, len), hashed(2, len), "{len}");
        }
    }

    #[test]
    #[ignore = "a measurement"]
    fn speed() {
        let data = vec![7_u8; 256 << 10];
        let secret = [9_u8; PAYLOAD_SECRET_BYTES];
        let rate = |name: &str, run: &dyn Fn() -> u128| {
            let mut best = f64::MAX;
            let mut sum = 0;
            for _ in 0..2000 {
                let start = std::time::Instant::now();
                sum ^= run();
                best = best.min(start.elapsed().as_secs_f64());
            }
            println!("{name}: {:.2} GB/s ({sum})", data.len() as f64 / best / 1e9);
        };
        rate("streamed", &|| {
            let mut hash = PayloadHash::new(secret);
            hash.update(&data);
            hash.0.finish_128()
        });
        let mut to = vec![0_u8; 256 << 10];
        let start = std::time::Instant::now();
        for _ in 0..2000 {
            to.copy_from_slice(std::hint::black_box(&data));
            std::hint::black_box(&mut to);
        }
        println!("copied: {:.2} GB/s", 2000.0 * data.len() as f64 / start.elapsed().as_secs_f64() / 1e9);
    }
}
