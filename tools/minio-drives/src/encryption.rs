//! Decrypts the data that MinIO has encrypted under its static key.
//!
//! The static key seals a data key, which is bound to a context. For an object, the data key seals the object
//! key, and the object key encrypts the body in the format DARE 2.0
//! (<https://github.com/minio/sio/blob/master/DARE.md>). MinIO's own files are encrypted with the data key
//! itself.

use crate::blocks::{Blocks, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{AES_256_GCM, Aad, Algorithm, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

const TAG_BYTES: usize = 16;
const PACKAGE_HEADER_BYTES: usize = 16;
pub(crate) const PACKAGE_CONTENT_BYTES: u64 = 64 << 10;
pub(crate) const PACKAGE_BYTES: u64 = PACKAGE_CONTENT_BYTES + (PACKAGE_HEADER_BYTES + TAG_BYTES) as u64;
/// The plaintext size of the fragments in which MinIO encrypts its own files.
const FRAGMENT_BYTES: usize = 16 << 10;
const SEAL_ALGORITHM: &str = "DAREv2-HMAC-SHA256";
/// The suffix of the error message for a wrong static key. Callers recognize that error by this suffix.
pub(crate) const WRONG_KEY: &str = "does not decrypt it";

pub(crate) type Secret = [u8; 32];

/// The value of `MINIO_KMS_SECRET_KEY`.
#[derive(Clone)]
pub struct StaticKey {
    name: String,
    secret: Secret,
}

impl StaticKey {
    /// Parses a key of the form `NAME:SECRET`, where the secret is 32 bytes in Base64. Returns `None` for any
    /// other text.
    pub fn parse(text: &str) -> Option<StaticKey> {
        let (name, secret) = text.trim().split_once(':')?;
        Some(StaticKey { name: name.to_owned(), secret: STANDARD.decode(secret).ok()?.try_into().ok()? })
    }
}

/// How an object is encrypted.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Method {
    S3,
    Kms,
    Customer,
}

/// MinIO's internal metadata fields of a version, which include its sealed encryption keys.
pub(crate) struct Sealed<'a>(pub(crate) &'a BTreeMap<String, Vec<u8>>);

impl Sealed<'_> {
    fn field(&self, name: &str) -> Option<&[u8]> {
        self.0.get(&format!("server-side-encryption-{name}")).map(Vec::as_slice)
    }

    /// Returns the encryption method, or `None` if the version is not encrypted.
    pub(crate) fn method(&self) -> Option<Method> {
        match (self.field("s3-sealed-key"), self.field("kms-sealed-key")) {
            (Some(_), _) => Some(Method::S3),
            (_, Some(_)) => Some(Method::Kms),
            _ => self.field("sealed-key").or(self.field("iv")).map(|_| Method::Customer),
        }
    }

    pub(crate) fn key_name(&self) -> String {
        String::from_utf8_lossy(self.field("s3-kms-key-id").unwrap_or_default()).into_owned()
    }

    pub(crate) fn object_key(
        &self,
        static_key: Option<&StaticKey>,
        bucket: &str,
        key: &str,
    ) -> io::Result<Secret> {
        let (domain, sealed) = match self.method() {
            Some(Method::S3) => ("SSE-S3", "s3-sealed-key"),
            Some(Method::Kms) => ("SSE-KMS", "kms-sealed-key"),
            _ => return Err(io::Error::other("it is encrypted with a key of the client (SSE-C)")),
        };
        let decoded = |name| self.field(name).and_then(|text| STANDARD.decode(text).ok()).unwrap_or_default();
        let path = format!("{bucket}/{}", key.trim_end_matches('/'));
        let mut context: BTreeMap<String, String> =
            serde_json::from_slice(&decoded("context")).unwrap_or_default();
        context.entry(bucket.to_owned()).or_insert_with(|| path.clone());
        let data_key = data_key(static_key, &self.key_name(), &decoded("s3-kms-sealed-key"), &context)?;
        let binding =
            [&decoded("iv"), domain.as_bytes(), SEAL_ALGORITHM.as_bytes(), path.as_bytes()].concat();
        let object_key = unseal(&data_key, &binding, &decoded(sealed)).and_then(|key| key.try_into().ok());
        object_key.ok_or_else(|| io::Error::other("its key is damaged, or sealed in an unknown way"))
    }
}

pub(crate) fn derive(key: &Secret, purpose: &[u8]) -> Secret {
    let mut derived = Secret::default();
    derived.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), purpose).as_ref());
    derived
}

/// Decrypts a short value with a key that is derived from `key` and `purpose`.
pub(crate) fn unseal(key: &Secret, purpose: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let mut value = Vec::new();
    decrypt(derive(key, purpose), sealed, 0).read_to_end(&mut value).ok().map(|_| value)
}

/// Returns the plaintext size of an encrypted stream of `stored` bytes.
pub(crate) fn decrypted_bytes(stored: u64) -> Option<u64> {
    let added = (PACKAGE_HEADER_BYTES + TAG_BYTES) as u64;
    stored.checked_sub(added * stored.div_ceil(PACKAGE_CONTENT_BYTES + added))
}

/// Decrypts a stream of DARE 2.0 packages. `sequence` is the number of the first package in `stream`.
///
/// A package header contains the format, the cipher, the payload length minus one, and a nonce whose first
/// bit marks the last package.
pub(crate) fn decrypt(key: Secret, mut stream: impl Read, mut sequence: u32) -> impl Read {
    let mut is_complete = false;
    Blocks::new(move || {
        let damaged = || io::Error::other("its encrypted bytes are damaged, or have an unknown format");
        let Some(header) = header::<PACKAGE_HEADER_BYTES>(&mut stream)? else {
            return if is_complete || sequence == 0 { Ok(None) } else { Err(damaged()) };
        };
        let [format, cipher, low, high, mut nonce @ ..] = header;
        let algorithm = match (format, cipher, is_complete) {
            (0x20, 0, false) => &AES_256_GCM,
            (0x20, 1, false) => &CHACHA20_POLY1305,
            _ => return Err(damaged()),
        };
        let mut package = vec![0; usize::from(u16::from_le_bytes([low, high])) + 1 + TAG_BYTES];
        stream.read_exact(&mut package)?;
        is_complete = nonce[0] >= 0x80;
        nonce[8..].iter_mut().zip(sequence.to_le_bytes()).for_each(|(byte, count)| *byte ^= count);
        sequence = sequence.wrapping_add(1);
        open(algorithm, &key, &nonce, &header[..4], package).map(Some).ok_or_else(damaged)
    })
}

/// Decrypts one of MinIO's own files. The file consists of the byte 1, the length of a JSON header, that
/// header, and the encrypted fragments. `path` must begin with `bucket`.
pub(crate) fn decrypt_file(
    static_key: Option<&StaticKey>,
    bucket: &str,
    path: &str,
    file: &[u8],
) -> io::Result<Vec<u8>> {
    let unknown = || io::Error::other("it is damaged, or encrypted in an unknown way");
    let [1, a, b, c, d, rest @ ..] = file else { return Err(unknown()) };
    let (header, rest) =
        rest.split_at_checked(u32::from_le_bytes([*a, *b, *c, *d]) as usize).ok_or_else(unknown)?;
    let header: Value = serde_json::from_slice(header).map_err(|_| unknown())?;
    let context = BTreeMap::from([(bucket.to_owned(), path.to_owned())]);
    let name = header["keyid"].as_str().unwrap_or_default();
    let key = data_key(static_key, name, &decoded(&header["kmskey"]), &context)?;
    let algorithm = if header["algorithm"] == "AES-256-GCM" { &AES_256_GCM } else { &CHACHA20_POLY1305 };
    let mut content = Vec::new();
    let mut decrypted = decrypt_fragments(algorithm, key, decoded(&header["nonce"]), rest);
    decrypted.read_to_end(&mut content).map_err(|_| unknown())?;
    Ok(content)
}

/// Returns a reader that decrypts a stream of fragments in the format of
/// <https://github.com/secure-io/sio-go>. The reader fails if the stream ends before its last fragment.
pub(crate) fn decrypt_fragments(
    algorithm: &'static Algorithm,
    key: Secret,
    nonce: Vec<u8>,
    mut stream: impl BufRead,
) -> impl Read {
    let nonce = move |sequence: u32| [&nonce[..], &sequence.to_le_bytes()].concat();
    // The associated data of each fragment is a byte that marks the last fragment, followed by the
    // authentication tag of an empty message. This closure computes that tag.
    let tag = || {
        let nonce = Nonce::try_assume_unique_for_key(&nonce(0)).ok()?;
        LessSafeKey::new(UnboundKey::new(algorithm, &key).ok()?)
            .seal_in_place_separate_tag(nonce, Aad::empty(), &mut [])
            .ok()
    };
    let tag = tag();
    let mut sequence = 0_u32;
    let mut is_last = false;
    Blocks::new(move || {
        if is_last {
            return Ok(None);
        }
        let damaged = || io::Error::other("the encrypted data is damaged or incomplete");
        let mut fragment = Vec::new();
        stream.by_ref().take((FRAGMENT_BYTES + TAG_BYTES) as u64).read_to_end(&mut fragment)?;
        is_last = stream.fill_buf()?.is_empty();
        sequence = sequence.checked_add(1).ok_or_else(damaged)?;
        let bound = [&[if is_last { 0x80 } else { 0 }], tag.as_ref().ok_or_else(damaged)?.as_ref()].concat();
        open(algorithm, &key, &nonce(sequence), &bound, fragment).map(Some).ok_or_else(damaged)
    })
}

/// Unseals a data key. `sealed` contains the encrypted key, 16 bytes from which the sealing key is derived,
/// and a nonce. Until 2024, MinIO stored these three values as JSON fields.
fn data_key(
    static_key: Option<&StaticKey>,
    name: &str,
    sealed: &[u8],
    context: &BTreeMap<String, String>,
) -> io::Result<Secret> {
    let refuse = |why: &str| io::Error::other(format!("it is encrypted with the key `{name}`, {why}"));
    let key =
        static_key.ok_or_else(|| refuse("so MINIO_KMS_SECRET_KEY is needed; keys in KES cannot be used"))?;
    let sealed = match serde_json::from_slice::<Value>(sealed) {
        Ok(json) if json["aead"] == "ChaCha20Poly1305" => {
            return Err(refuse("using an old method for processors without AES"));
        }
        Ok(json) => ["bytes", "iv", "nonce"].map(|field| decoded(&json[field])).concat(),
        Err(_) => sealed.to_vec(),
    };
    let unsealed = || {
        let (rest, nonce) = sealed.split_last_chunk::<12>()?;
        let (content, iv) = rest.split_last_chunk::<16>()?;
        let bound = context_text(context);
        open(&AES_256_GCM, &derive(&key.secret, iv), nonce, bound.as_bytes(), content.to_vec())?
            .try_into()
            .ok()
    };
    unsealed().ok_or_else(|| refuse(&format!("and the given key `{}` {WRONG_KEY}", key.name)))
}

/// Serializes an encryption context as MinIO does: JSON without spaces, with Go's HTML-safe escapes.
fn context_text(context: &BTreeMap<String, String>) -> String {
    let quoted = |text: &str| {
        let escaped = text.chars().map(|character| match character {
            '"' | '\\' => format!("\\{character}"),
            '\n' => "\\n".to_owned(),
            '\r' => "\\r".to_owned(),
            '\t' => "\\t".to_owned(),
            '\0'..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                format!("\\u{:04x}", u32::from(character))
            }
            _ => character.to_string(),
        });
        format!("\"{}\"", escaped.collect::<String>())
    };
    let fields: Vec<_> =
        context.iter().map(|(name, value)| format!("{}:{}", quoted(name), quoted(value))).collect();
    format!("{{{}}}", fields.join(","))
}

/// Decodes a JSON string from Base64. Returns no bytes if the value is not a valid Base64 string.
fn decoded(text: &Value) -> Vec<u8> {
    text.as_str().and_then(|text| STANDARD.decode(text).ok()).unwrap_or_default()
}

fn open(
    algorithm: &'static Algorithm,
    key: &Secret,
    nonce: &[u8],
    bound: &[u8],
    mut sealed: Vec<u8>,
) -> Option<Vec<u8>> {
    let key = LessSafeKey::new(UnboundKey::new(algorithm, key).ok()?);
    let bytes = key
        .open_in_place(Nonce::try_assume_unique_for_key(nonce).ok()?, Aad::from(bound), &mut sealed)
        .ok()?
        .len();
    sealed.truncate(bytes);
    Some(sealed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_key_is_read_in_both_forms_and_only_in_its_context() {
        // Written by MinIO.
        let sealed = "RHf0Q4f3Bc5Tycyk6qyF7jOophfJ9eBbGCcvqtgQZurKGyH5wC+kasmKqCOVAUOKfEtWgoKWD8p/9k2ekdv1FTf/TgbCy9FRbVzu1g==";
        let sealed = STANDARD.decode(sealed).unwrap();
        let key = StaticKey::parse(&format!("my-key:{}", STANDARD.encode([b'k'; 32]))).unwrap();
        let unseal = |sealed: &[u8], path: &str| {
            data_key(Some(&key), "my-key", sealed, &BTreeMap::from([("plain".to_owned(), path.to_owned())]))
                .ok()
        };
        let [bytes, iv, nonce] = [0..48, 48..64, 64..76].map(|range| STANDARD.encode(&sealed[range]));
        let json = serde_json::json!({ "aead": "AES-256-GCM-HMAC-SHA-256", "iv": iv, "nonce": nonce, "bytes": bytes });
        assert_eq!(
            unseal(&sealed, "plain/kms2").unwrap(),
            unseal(json.to_string().as_bytes(), "plain/kms2").unwrap()
        );
        assert_eq!(unseal(&sealed, "plain/other"), None);
    }
}
