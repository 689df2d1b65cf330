//! Encryption of bodies, and the keys involved.
//!
//! What must hold:
//! - Each version has its own data key, except that a renamed object, or a copy that shares its source's
//!   body, keeps the data key of the source. The data key is encrypted with a single-use key, which is
//!   derived from the deployment's, the key service's or the client's key, the version's id and a random
//!   salt. Each part has its own key, derived from the data key and the id under which the part was first
//!   stored.
//! - The deployment's key is stored encrypted with a master key, so a new master key requires only that one
//!   record to be encrypted again. If the deployment's key is replaced, the record keeps the former keys for
//!   decryption.
//! - A body is encrypted in packages of 64 KiB with AES-256-GCM. The nonce consists of the package's number
//!   and a flag for the last package. Therefore no package can be moved, omitted or cut off unnoticed, and a
//!   range read needs only the packages that it touches.
//! - With two layers (DSSE-KMS), the packages and their tags are encrypted a second time, under keys derived
//!   from a second data key. This adds no bytes.
//! - Digests are computed over the plaintext. The exception is the ETag with SSE-KMS and SSE-C, which depends
//!   on the data key so that it reveals nothing about the body.

mod encrypting;
mod given_keys;
mod key_record;
mod stored_keys;

pub(crate) use encrypting::EncryptingBody;
pub use given_keys::{GivenMasterKeys, KeysRead};
pub(crate) use key_record::{DeploymentKeys, KeyRecord};
pub use stored_keys::StoredKeys;

use crate::api::{CustomerKey, ETag, Encryption, EncryptionScheme, ObjectError};
use crate::records::manifest::{ChunkOwner, SealedKey};
use crate::records::packages::{STORED_PACKAGE_BYTES, TAG_BYTES};
use buckets_ring::id::ObjectId;
use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use std::collections::BTreeSet;
use std::sync::Arc;

type Key = [u8; 32];

/// The master keys. The deployment's key is stored encrypted with each of them, so that any one of them can
/// decrypt it.
#[derive(Clone)]
pub struct MasterKeys {
    keys: Vec<Key>,
    /// Keys that are only used for decryption.
    former: Vec<Key>,
    /// See [`MasterKeys::beside_derived`].
    is_beside_derived: bool,
}

impl std::fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} master keys", self.keys.len())
    }
}

/// The key that encrypts the data keys of versions without a customer key.
#[derive(Clone, Copy)]
pub(crate) struct DeploymentKey(Key);

impl MasterKeys {
    /// Returns `None` if `keys` is empty.
    pub fn new(keys: Vec<[u8; 32]>) -> Option<MasterKeys> {
        (!keys.is_empty()).then_some(MasterKeys { keys, former: Vec::new(), is_beside_derived: false })
    }

    /// Marks these keys as decryption-only for as long as master keys can be derived from the deployment's
    /// secret. A node may have these keys from before it was given that secret. The other nodes do not have
    /// them, and could not decrypt anything that was encrypted with them.
    pub fn beside_derived(self) -> MasterKeys {
        MasterKeys { is_beside_derived: true, ..self }
    }

    /// Encrypts the deployment's key. The result is deterministic.
    pub(crate) fn seal(&self, key: &DeploymentKey) -> Bytes {
        let under = |master: &Key| {
            let mut salt = [0; SALT_BYTES];
            salt.copy_from_slice(&derive(master, b"buckets: salt", &key.0)[..SALT_BYTES]);
            seal(master, MASTER_KEY_USE, salt, b"", &key.0)
        };
        let copies: BTreeSet<Vec<u8>> = self.keys.iter().map(under).collect();
        copies.into_iter().flatten().collect()
    }

    /// Adds copies of the deployment's key, encrypted with these master keys, to the copies in `sealed`.
    /// Returns `None` if no copy in `sealed` can be decrypted.
    fn add_copies(&self, sealed: &[u8]) -> Option<Bytes> {
        let own = self.seal(&self.open(sealed)?);
        let copies: BTreeSet<&[u8]> =
            sealed.chunks(SEALED_KEY_BYTES).chain(own.chunks(SEALED_KEY_BYTES)).collect();
        Some(copies.into_iter().flatten().copied().collect())
    }

    /// Returns fingerprints that distinguish the master keys without revealing anything else about them. Keys
    /// that are only used for decryption are omitted.
    pub(crate) fn fingerprints(&self) -> BTreeSet<u64> {
        let fingerprint = |key| {
            let [a, b, c, d, e, f, g, h, ..] = derive(key, b"buckets: fingerprint", b"");
            u64::from_le_bytes([a, b, c, d, e, f, g, h])
        };
        self.keys.iter().map(fingerprint).collect()
    }

    /// Decrypts the deployment's key. Returns `None` if it was encrypted with other master keys.
    fn open(&self, sealed: &[u8]) -> Option<DeploymentKey> {
        let open =
            |master| sealed.chunks(SEALED_KEY_BYTES).find_map(|copy| open(master, MASTER_KEY_USE, b"", copy));
        self.keys.iter().chain(&self.former).find_map(open).map(DeploymentKey)
    }
}

/// The master keys of a node.
pub(crate) struct NodeMasterKeys {
    /// The configured master keys.
    pub(crate) given: Option<Arc<GivenMasterKeys>>,
    /// Derives master keys from the deployment's secrets, which may be replaced at any time. If master keys
    /// are configured, the derived keys are only used for decryption, unless the configured keys are marked
    /// with `MasterKeys::beside_derived`.
    derive: Box<dyn Fn() -> Vec<Key>>,
    /// Derives a master key from the former secret, while the deployment's secret is being replaced. That key
    /// is only used for decryption.
    derive_former: Box<dyn Fn() -> Option<Key>>,
    pub(crate) stored: StoredKeys,
}

impl NodeMasterKeys {
    pub(crate) fn new(
        given: Option<Arc<GivenMasterKeys>>,
        derive: Box<dyn Fn() -> Vec<[u8; 32]>>,
    ) -> NodeMasterKeys {
        NodeMasterKeys { given, derive, derive_former: Box::new(|| None), stored: StoredKeys::default() }
    }

    /// Returns the master keys. Fails with `NoMasterKey` if there are none, or with `Unavailable` until a key
    /// service has provided them.
    pub(crate) fn get(&self) -> Result<MasterKeys, ObjectError> {
        let mut masters = self.at_next_start()?;
        masters.former.extend(self.given.iter().flat_map(|given| given.replaced()));
        Ok(masters)
    }

    /// Like [`NodeMasterKeys::get`], but without the keys that a reload has replaced.
    pub(crate) fn at_next_start(&self) -> Result<MasterKeys, ObjectError> {
        let mut masters = self.given_or_derived()?;
        masters.former.extend(self.stored.keys_of_files().chain((self.derive_former)()));
        Ok(masters)
    }

    fn given_or_derived(&self) -> Result<MasterKeys, ObjectError> {
        match &self.given {
            None => MasterKeys::new((self.derive)()).ok_or(ObjectError::NoMasterKey),
            Some(given) => match given.get() {
                Some(given) if given.is_beside_derived => Ok(match MasterKeys::new((self.derive)()) {
                    Some(derived) => MasterKeys { former: given.keys, ..derived },
                    None => given,
                }),
                Some(given) => Ok(MasterKeys { former: (self.derive)(), ..given }),
                None => Err(ObjectError::Unavailable(
                    "the key service has not provided the master keys yet".into(),
                )),
            },
        }
    }

    /// Whether the node is still waiting for a key service to provide the master keys.
    pub(crate) fn are_awaited(&self) -> bool {
        self.given.as_ref().is_some_and(|given| given.get().is_none())
    }
}

const MASTER_KEY_USE: &[u8] = b"buckets: key of the deployment";
const DATA_KEY_USE: &[u8] = b"buckets: data keys";

const SALT_BYTES: usize = 16;
/// The length of an encrypted key: salt, key, tag.
const SEALED_KEY_BYTES: usize = SALT_BYTES + 32 + TAG_BYTES as usize;

/// The data key of a version, from which the keys of its parts are derived.
#[derive(PartialEq, Eq)]
pub(crate) struct DataKey {
    key: Key,
    /// The data key of the second encryption layer, if there is one.
    outer: Option<Key>,
    /// Whether ETags depend on the key.
    hides_md5: bool,
}

/// The key that encrypts the packages of a part.
pub(crate) struct PartKey {
    key: LessSafeKey,
    /// The key of the second encryption layer, if there is one.
    outer: Option<Box<LessSafeKey>>,
}

fn derive(key: &Key, label: &[u8], of: &[u8]) -> Key {
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    mac.update(label);
    mac.update(of);
    let mut derived = [0; 32];
    derived.copy_from_slice(mac.sign().as_ref());
    derived
}

/// A key for AES-256-GCM.
pub(crate) fn aead(key: &Key) -> LessSafeKey {
    match UnboundKey::new(&AES_256_GCM, key) {
        Ok(key) => LessSafeKey::new(key),
        Err(_) => unreachable!("the key has 32 bytes"),
    }
}

/// Encrypts `key`, and returns the salt, the ciphertext and the tag. `of` identifies what the key belongs to,
/// and decryption requires the same value.
fn seal(under: &Key, label: &[u8], salt: [u8; SALT_BYTES], of: &[u8], key: &Key) -> Vec<u8> {
    let mut text = key.to_vec();
    let under = wrapping(under, label, &salt, of);
    if under.seal_in_place_append_tag(only_nonce(), Aad::empty(), &mut text).is_err() {
        unreachable!("fails only for texts of many gigabytes");
    }
    [&salt[..], &text].concat()
}

fn open(under: &Key, label: &[u8], of: &[u8], sealed: &[u8]) -> Option<Key> {
    let (salt, text) = sealed.split_first_chunk::<SALT_BYTES>()?;
    let mut text = text.to_vec();
    let opened = wrapping(under, label, salt, of).open_in_place(only_nonce(), Aad::empty(), &mut text);
    opened.ok()?[..].try_into().ok()
}

/// Derives a single-use key, which encrypts exactly one other key.
fn wrapping(under: &Key, label: &[u8], salt: &[u8; SALT_BYTES], of: &[u8]) -> LessSafeKey {
    aead(&derive(under, label, &[&salt[..], of].concat()))
}

/// Returns the all-zero nonce, which is safe for a key that is used only once.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

impl DeploymentKey {
    /// Wraps a key from a key service, which is used in place of the deployment's key.
    pub(crate) fn of_service(key: Key) -> DeploymentKey {
        DeploymentKey(key)
    }

    pub(crate) fn of_random(random: [[u8; 16]; 2]) -> DeploymentKey {
        let mut key = [0; 32];
        key.copy_from_slice(&random.concat());
        DeploymentKey(key)
    }

    /// Derives a key for the purpose that `label` names.
    pub(crate) fn derive(&self, label: &[u8]) -> Key {
        derive(&self.0, label, b"")
    }

    /// Returns a number that distinguishes this key from other keys without revealing it.
    pub(crate) fn fingerprint(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = self.derive(b"buckets: fingerprint");
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}

/// Returns the identity to which a data key is bound: the version of an S3 key, and the KMS key and
/// encryption context that the client named. Because of this binding, write access to the disks is not enough
/// to serve the body of one S3 key for another.
fn identity(owner: &ChunkOwner, scheme: &EncryptionScheme) -> Vec<u8> {
    let named = match scheme {
        EncryptionScheme::Kms { key_id, context, .. } => format!("{key_id}\0{context}"),
        EncryptionScheme::S3 | EncryptionScheme::Customer { .. } => String::new(),
    };
    let ChunkOwner { bucket, key, version, .. } = owner;
    let key_len = (key.len() as u32).to_le_bytes();
    [version.as_bytes(), bucket.as_bytes(), &key_len[..], key.as_bytes(), named.as_bytes()].concat()
}

/// Creates the data key of a new version, and its stored form. `random` must be unique. Fails with `NoMasterKey` if
/// `deployment` is needed and missing.
pub(crate) fn new_data_key(
    deployment: Option<&DeploymentKey>,
    encryption: &Encryption,
    owner: &ChunkOwner,
    random: [[u8; 16]; 3],
) -> Result<(DataKey, SealedKey), ObjectError> {
    let [one, two, salt] = random;
    // The key depends on the version, so that it is unique even if random numbers repeat.
    let key = derive(&DeploymentKey::of_random([one, two]).0, b"buckets: data key", owner.version.as_bytes());
    let scheme = encryption.scheme();
    let under = match encryption {
        Encryption::Customer(customer) => customer.key(),
        Encryption::S3 | Encryption::Kms { .. } => &deployment.ok_or(ObjectError::NoMasterKey)?.0,
    };
    let sealed = seal(under, DATA_KEY_USE, salt, &identity(owner, &scheme), &key);
    Ok((DataKey::new(key, None, &scheme), SealedKey { scheme, sealed }))
}

/// Combines two data keys that were created for the same version. The second key is used for the second
/// encryption layer.
pub(crate) fn two_layers(
    (key, mut stored): (DataKey, SealedKey),
    (outer, outer_stored): (DataKey, SealedKey),
) -> (DataKey, SealedKey) {
    stored.sealed.extend(outer_stored.sealed);
    (DataKey { outer: Some(outer.key), ..key }, stored)
}

/// Decrypts the data key of a version. Fails with `WrongKey`, or with `NoMasterKey` if `deployment` is needed and missing.
pub(crate) fn data_key(
    deployment: Option<&DeploymentKey>,
    sealed: &SealedKey,
    owner: &ChunkOwner,
    customer: Option<&CustomerKey>,
) -> Result<DataKey, ObjectError> {
    let under = key_of_scheme(deployment, &sealed.scheme, customer)?;
    let identity = identity(owner, &sealed.scheme);
    let open = |key: &[u8]| {
        open(under, DATA_KEY_USE, &identity, key).ok_or_else(|| match sealed.scheme {
            EncryptionScheme::Customer { .. } => ObjectError::WrongKey,
            _ => ObjectError::Internal("a data key is damaged".into()),
        })
    };
    let (key, outer) = sealed.sealed.split_at(sealed.sealed.len().min(SEALED_KEY_BYTES));
    let outer = if outer.is_empty() { None } else { Some(open(outer)?) };
    Ok(DataKey::new(open(key)?, outer, &sealed.scheme))
}

/// Decrypts the data key of the version `from`, and encrypts it again for the version `to`, which takes over
/// the same body, as in a rename or a copy. Returns the key and its new stored form. `salts` must be unique.
/// Fails like [`data_key`].
pub(crate) fn renamed_data_key(
    deployment: Option<&DeploymentKey>,
    sealed: &SealedKey,
    [from, to]: [&ChunkOwner; 2],
    customer: Option<&CustomerKey>,
    salts: [[u8; SALT_BYTES]; 2],
) -> Result<(DataKey, SealedKey), ObjectError> {
    let key = data_key(deployment, sealed, from, customer)?;
    let scheme = sealed.scheme.clone();
    let under = key_of_scheme(deployment, &scheme, customer)?;
    let identity = identity(to, &scheme);
    let keys = [Some(&key.key), key.outer.as_ref()].into_iter().flatten().zip(salts);
    let sealed = keys.flat_map(|(key, salt)| seal(under, DATA_KEY_USE, salt, &identity, key)).collect();
    Ok((key, SealedKey { scheme, sealed }))
}

/// The key that data keys are encrypted with.
fn key_of_scheme<'a>(
    deployment: Option<&'a DeploymentKey>,
    scheme: &EncryptionScheme,
    customer: Option<&'a CustomerKey>,
) -> Result<&'a Key, ObjectError> {
    match (scheme, customer) {
        (EncryptionScheme::Customer { .. }, Some(customer)) => Ok(customer.key()),
        // A customer key must be supplied if and only if the body uses SSE-C. If a needless key were
        // accepted, the client would believe that its key protects the body.
        (EncryptionScheme::Customer { .. }, None) | (_, Some(_)) => Err(ObjectError::WrongKey),
        (_, None) => Ok(&deployment.ok_or(ObjectError::NoMasterKey)?.0),
    }
}

impl DataKey {
    fn new(key: Key, outer: Option<Key>, scheme: &EncryptionScheme) -> DataKey {
        DataKey { key, outer, hides_md5: !matches!(scheme, EncryptionScheme::S3) }
    }

    /// Returns the ETag of an encrypted body or part, given the ETag of the plaintext. As on AWS, the two are
    /// equal only with SSE-S3, because the plain ETag would confirm a guess of the body. Within a version,
    /// the same bytes get the same ETag, so that a part can be uploaded again.
    pub(crate) fn etag(&self, plain: ETag) -> ETag {
        if !self.hides_md5 {
            return plain;
        }
        let mut digest = [0; 16];
        digest.copy_from_slice(&derive(&self.key, b"buckets: etag", &plain.digest)[..16]);
        ETag { digest, ..plain }
    }

    /// The key of a part that was first stored under this id.
    pub(crate) fn of_part(&self, part: ObjectId) -> PartKey {
        let of_part = |key: &Key| aead(&derive(key, b"buckets: part", part.as_bytes()));
        PartKey { key: of_part(&self.key), outer: self.outer.as_ref().map(|outer| Box::new(of_part(outer))) }
    }
}

impl PartKey {
    /// Creates the key for a body in a tier. `key` must not be used to encrypt anything else.
    pub(crate) fn of_tier(key: &Key) -> PartKey {
        PartKey { key: aead(key), outer: None }
    }

    fn nonce(number: u64, is_last: bool) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[0] = u8::from(is_last);
        nonce[4..].copy_from_slice(&number.to_be_bytes());
        Nonce::assume_unique_for_key(nonce)
    }

    fn seal(&self, number: u64, is_last: bool, package: &mut Vec<u8>) {
        let sealed =
            self.key.seal_in_place_append_tag(PartKey::nonce(number, is_last), Aad::empty(), package);
        if sealed.is_err() {
            unreachable!("fails only for packages of many gigabytes");
        }
        self.cross_outer_layer(number, is_last, package);
    }

    /// Adds the second encryption layer to a package, or removes it. Without tags, AES-GCM encryption and
    /// decryption are the same operation. The tag of the first layer authenticates the package.
    fn cross_outer_layer(&self, number: u64, is_last: bool, package: &mut [u8]) {
        let Some(outer) = &self.outer else { return };
        let nonce = PartKey::nonce(number, is_last);
        if outer.seal_in_place_separate_tag(nonce, Aad::empty(), package).is_err() {
            unreachable!("fails only for packages of many gigabytes");
        }
    }

    /// Decrypts the package that `bytes` holds from `start` on, and removes its tag.
    pub(crate) fn open(
        &self,
        number: u64,
        is_last: bool,
        bytes: &mut Vec<u8>,
        start: usize,
    ) -> Result<(), ObjectError> {
        let package = &mut bytes[start..];
        self.cross_outer_layer(number, is_last, package);
        let opened = self.key.open_in_place(PartKey::nonce(number, is_last), Aad::empty(), package);
        let len = opened.map_err(|_| ObjectError::Internal("an encrypted package is damaged".into()))?.len();
        bytes.truncate(start + len);
        Ok(())
    }

    /// Decrypts a whole inline body.
    pub(crate) fn open_all(&self, stored: &[u8]) -> Result<Bytes, ObjectError> {
        let mut body = Vec::with_capacity(stored.len());
        let mut packages = stored.chunks(STORED_PACKAGE_BYTES as usize).enumerate().peekable();
        while let Some((number, package)) = packages.next() {
            let start = body.len();
            body.extend_from_slice(package);
            self.open(number as u64, packages.peek().is_none(), &mut body, start)?;
        }
        Ok(Bytes::from(body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{BodyBlock, BodySource, ChecksumAlgorithm, ETagDigest, ETagKind, Filling};
    use crate::body::block_reader::BlockStream;
    use crate::body::decrypting::DecryptingStream;
    use crate::digest::BodyDigest;
    use crate::digest::lanes::Lanes;
    use crate::records::packages::{PACKAGE_BYTES, body_len, stored_len, stored_range};
    use buckets_env::sim::Simulation;
    use buckets_ring::id::BucketId;
    use futures::FutureExt;
    use md5::Digest;

    const VERSION: ObjectId = ObjectId(uuid::Uuid::from_bytes([7; 16]));
    const DEPLOYMENT: DeploymentKey = DeploymentKey([1; 32]);

    fn owner(version: u8) -> ChunkOwner {
        let bucket = BucketId::from_bytes([1; 16]);
        let version = ObjectId::from_bytes([version; 16]);
        ChunkOwner { bucket, key: "key".into(), version, upload: None }
    }

    struct Body(Vec<u8>);

    impl BodySource for Body {
        fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
            Box::pin(async move {
                let count = self.0.len().min(buf.len()).min(10_007);
                buf[..count].copy_from_slice(&self.0[..count]);
                self.0.drain(..count);
                Ok(count)
            })
        }
    }

    fn encrypted(key: PartKey, body: &[u8]) -> Vec<u8> {
        let simulation = Simulation::new(1);
        simulation.node("node").run(0, |env| async move {
            let mut source = Body(body.to_vec());
            let mut digest = BodyDigest::new(ETagDigest::Md5, None, ChecksumAlgorithm::Crc32);
            let lanes = Lanes::local(env);
            let mut encrypting = EncryptingBody::new(key, None, &mut source, &mut digest, &lanes);
            let mut stored = Vec::new();
            let mut buf = vec![0; 5000];
            loop {
                match encrypting.fill(&mut buf).await.unwrap() {
                    0 => break,
                    count => stored.extend_from_slice(&buf[..count]),
                }
            }
            encrypting.finish().await;
            let digested = digest.finish(None, None).unwrap();
            assert_eq!(digested.size, body.len() as u64);
            assert_eq!(digested.etag.digest[..], md5::Md5::digest(body)[..]);
            assert_eq!(lanes.rounds() > 0, body.len() as u64 > PACKAGE_BYTES, "long bodies use the lanes");
            stored
        })
    }

    /// For `owner(7)`.
    fn key_of_two_layers() -> (DataKey, SealedKey) {
        let [inner, outer] = [2, 3].map(|random| {
            new_data_key(Some(&DEPLOYMENT), &kms_with(true), &owner(7), [[random; 16]; 3]).unwrap()
        });
        two_layers(inner, outer)
    }

    #[test]
    fn bodies_of_every_length_decrypt_and_damaged_ones_do_not() {
        let lens: [usize; 7] = [0, 1, 65_535, 65_536, 65_537, 131_072, 200_000];
        let (key, _) = new_data_key(Some(&DEPLOYMENT), &Encryption::S3, &owner(7), [[2; 16]; 3]).unwrap();
        let keys = [key, key_of_two_layers().0];
        for (len, key) in lens.into_iter().flat_map(|len| keys.iter().map(move |key| (len, key))) {
            let body: Vec<u8> = (0..len).map(|at| (at * 7) as u8).collect();
            let stored = encrypted(key.of_part(VERSION), &body);
            assert_eq!(stored.len() as u64, stored_len(len as u64));
            assert_eq!(body_len(stored.len() as u64), len as u64);
            assert_eq!(key.of_part(VERSION).open_all(&stored).unwrap(), body);
            if len == 0 {
                continue;
            }
            assert!(key.of_part(ObjectId::from_bytes([8; 16])).open_all(&stored).is_err());
            let mut flipped = stored.clone();
            flipped[len / 2] ^= 1;
            assert!(key.of_part(VERSION).open_all(&flipped).is_err());
            if len > 65_536 {
                // The last package is cut off.
                assert!(key.of_part(VERSION).open_all(&stored[..65_552]).is_err());
            }
        }
    }

    /// A stream of one block.
    struct OneBlock(Option<Bytes>);

    impl BlockStream for OneBlock {
        async fn next(&mut self) -> Result<Option<BodyBlock>, ObjectError> {
            Ok(self.0.take().map(BodyBlock::Inline))
        }
    }

    #[test]
    fn packages_of_one_block_are_returned_together() {
        const PACKAGE: usize = PACKAGE_BYTES as usize;
        let (key, _) = key_of_two_layers();
        let body: Vec<u8> = (0..9 * PACKAGE + 100).map(|at| (at % 251) as u8).collect();
        let stored = Bytes::from(encrypted(key.of_part(VERSION), &body));
        let stored_bytes = stored.len() as u64;
        for (range, lengths) in [
            (0..body.len(), vec![PACKAGE, 4 * PACKAGE, 4 * PACKAGE, 100]),
            (PACKAGE + 10..3 * PACKAGE + 20, vec![PACKAGE - 10, PACKAGE + 20]),
        ] {
            let wanted = range.start as u64..range.end as u64;
            let needed = stored_range(&wanted, stored_bytes);
            let block = OneBlock(Some(stored.slice(needed.start as usize..needed.end as usize)));
            let mut stream = DecryptingStream::new(key.of_part(VERSION), block, wanted, stored_bytes);
            let pieces: Vec<Bytes> =
                std::iter::from_fn(|| stream.next().now_or_never().unwrap().unwrap()).collect();
            assert_eq!(pieces.iter().map(Bytes::len).collect::<Vec<_>>(), lengths);
            assert!(pieces.concat() == body[range]);
        }
    }

    #[test]
    fn the_data_key_of_a_renamed_version_belongs_to_the_new_one_only() {
        let customer = CustomerKey::new([3; 32]);
        let from = owner(7);
        let to = ChunkOwner { key: "other".into(), ..owner(8) };
        for encryption in [Encryption::S3, Encryption::Customer(customer.clone())] {
            let customer = (encryption != Encryption::S3).then_some(&customer);
            let (key, sealed) = new_data_key(Some(&DEPLOYMENT), &encryption, &from, [[2; 16]; 3]).unwrap();
            let renamed = renamed_data_key(Some(&DEPLOYMENT), &sealed, [&from, &to], customer, [[4; 16]; 2]);
            let sealed = renamed.unwrap().1;
            let open = |owner| data_key(Some(&DEPLOYMENT), &sealed, owner, customer).map(|key| key.key);
            assert_eq!(open(&to).unwrap(), key.key);
            assert!(open(&from).is_err());
        }
    }

    #[test]
    fn two_layers_need_both_keys() {
        let (key, sealed) = key_of_two_layers();
        let body = encrypted(key.of_part(VERSION), b"body");
        let opened = |sealed: &SealedKey, version: u8| {
            let key = data_key(Some(&DEPLOYMENT), sealed, &owner(version), None).unwrap();
            key.of_part(VERSION).open_all(&body)
        };
        assert_eq!(opened(&sealed, 7).unwrap(), "body");
        let owners = [&owner(7), &owner(8)];
        let renamed = renamed_data_key(Some(&DEPLOYMENT), &sealed, owners, None, [[4; 16], [5; 16]]);
        assert_eq!(opened(&renamed.unwrap().1, 8).unwrap(), "body");
        for one in sealed.sealed.chunks(SEALED_KEY_BYTES) {
            assert!(opened(&SealedKey { sealed: one.to_vec(), ..sealed.clone() }, 7).is_err());
        }
    }

    #[test]
    fn a_data_key_decrypts_only_with_its_own_key() {
        let open = |sealed: &SealedKey, deployment: Option<DeploymentKey>, customer: Option<&CustomerKey>| {
            data_key(deployment.as_ref(), sealed, &owner(7), customer).map(|key| key.key)
        };
        let kms = |key_id: &str, context: &str| Encryption::Kms {
            key_id: key_id.into(),
            context: context.into(),
            bucket_key: None,
            has_two_layers: false,
        };
        for encryption in [Encryption::S3, kms("k", "{}")] {
            let (key, sealed) =
                new_data_key(Some(&DEPLOYMENT), &encryption, &owner(7), [[2; 16]; 3]).unwrap();
            assert_eq!(open(&sealed, Some(DEPLOYMENT), None), Ok(key.key));
            assert!(open(&sealed, Some(DeploymentKey([3; 32])), None).is_err());
            assert_eq!(open(&sealed, None, None), Err(ObjectError::NoMasterKey));
            for other in [kms("other", "{}"), kms("k", "")] {
                let with_other = SealedKey { scheme: other.scheme(), ..sealed.clone() };
                assert!(open(&with_other, Some(DEPLOYMENT), None).is_err());
            }
            assert!(new_data_key(None, &encryption, &owner(7), [[2; 16]; 3]).is_err());
        }
        let one = CustomerKey::new([1; 32]);
        let two = CustomerKey::new([2; 32]);
        let (key, sealed) =
            new_data_key(None, &Encryption::Customer(one.clone()), &owner(7), [[2; 16]; 3]).unwrap();
        assert_eq!(open(&sealed, None, Some(&one)), Ok(key.key));
        assert_eq!(open(&sealed, None, Some(&two)), Err(ObjectError::WrongKey));
        assert_eq!(open(&sealed, None, None), Err(ObjectError::WrongKey));
    }

    fn default_kms() -> Encryption {
        kms_with(false)
    }

    fn kms_with(has_two_layers: bool) -> Encryption {
        Encryption::Kms { key_id: String::new(), context: String::new(), bucket_key: None, has_two_layers }
    }

    /// Two texts encrypted with the same key and nonce would reveal their difference.
    #[test]
    fn the_key_of_a_data_key_encrypts_nothing_else() {
        let customer = Encryption::Customer(CustomerKey::new([1; 32]));
        let made = |encryption: &Encryption, version: u8, salt: u8| {
            let random = [[2; 16], [2; 16], [salt; 16]];
            new_data_key(Some(&DEPLOYMENT), encryption, &owner(version), random).unwrap()
        };
        for encryption in [Encryption::S3, default_kms(), customer] {
            let (key, sealed) = made(&encryption, 7, 0);
            for (other, other_sealed) in [made(&encryption, 8, 0), made(&encryption, 7, 1)] {
                let text = |sealed: &SealedKey| sealed.sealed[sealed.sealed.len() - 48..][..32].to_vec();
                let difference = |one: &[u8], two: &[u8]| -> Vec<u8> {
                    one.iter().zip(two).map(|(one, two)| one ^ two).collect()
                };
                assert_ne!(
                    difference(&text(&sealed), &text(&other_sealed)),
                    difference(&key.key, &other.key),
                    "{encryption:?}"
                );
            }
            let customer = CustomerKey::new([1; 32]);
            let customer = matches!(encryption, Encryption::Customer(_)).then_some(&customer);
            let open = |owner: ChunkOwner| data_key(Some(&DEPLOYMENT), &sealed, &owner, customer).is_ok();
            assert!(open(owner(7)) && !open(owner(8)));
            assert!(!open(ChunkOwner { key: "other".into(), ..owner(7) }));
            assert!(!open(ChunkOwner { bucket: BucketId::from_bytes([3; 16]), ..owner(7) }));
        }
    }

    #[test]
    fn etags_are_the_md5_with_sse_s3_only() {
        let md5 = ETag { digest: [5; 16], kind: ETagKind::Md5 };
        let etag = |encryption: &Encryption, version: u8| {
            new_data_key(Some(&DEPLOYMENT), encryption, &owner(version), [[2; 16]; 3]).unwrap().0.etag(md5)
        };
        assert_eq!(etag(&Encryption::S3, 1), md5);
        let customer = Encryption::Customer(CustomerKey::new([1; 32]));
        for encryption in [default_kms(), customer] {
            let shown = etag(&encryption, 1);
            assert_ne!(shown, md5);
            assert_eq!(shown, etag(&encryption, 1));
            assert_ne!(shown, etag(&encryption, 2), "the ETag reveals that two versions are equal");
        }
    }

    #[test]
    fn the_deployments_key_survives_a_change_of_master_keys() {
        let masters = |keys: &[u8]| MasterKeys::new(keys.iter().map(|key| [*key; 32]).collect()).unwrap();
        let opened = |keys: &[u8], sealed: &[u8]| masters(keys).open(sealed).map(|key| key.0);
        let old = masters(&[1]).seal(&DEPLOYMENT);
        assert_eq!(opened(&[2, 1], &old), Some(DEPLOYMENT.0));
        assert_eq!(opened(&[2], &old), None);
        // A node is configured with both.
        let both = masters(&[2, 1]).seal(&DEPLOYMENT);
        assert_eq!(both, masters(&[1, 2]).seal(&DEPLOYMENT));
        for keys in [&[1][..], &[2], &[3, 2]] {
            assert_eq!(opened(keys, &both), Some(DEPLOYMENT.0));
        }
        assert_eq!(opened(&[1], &masters(&[2]).seal(&DEPLOYMENT)), None);
        assert_eq!(opened(&[1], &[]), None);
        // A node with other keys removes no copies.
        assert_eq!(masters(&[2, 1]).add_copies(&old).as_ref(), Some(&both));
        assert_eq!(masters(&[2]).add_copies(&both).as_ref(), Some(&both));
        assert_eq!(masters(&[2]).add_copies(&old), None);
        // Keys from a file replace the derived key.
        let given = NodeMasterKeys::new(Some(Arc::new(masters(&[2]).into())), Box::new(|| vec![[1; 32]]))
            .get()
            .unwrap();
        assert_eq!(given.open(&old).map(|key| key.0), Some(DEPLOYMENT.0));
        assert_eq!(given.seal(&DEPLOYMENT), masters(&[2]).seal(&DEPLOYMENT));
    }

    #[test]
    fn keys_from_before_a_node_had_a_secret_lock_no_other_node_out() {
        let derive = || Box::new(|| vec![[7; 32]]);
        let given = |keys: MasterKeys| Some(Arc::new(GivenMasterKeys::from(keys)));
        let own = MasterKeys::new(vec![[9; 32]]).unwrap();
        let other = NodeMasterKeys::new(None, derive()).get().unwrap();
        for (keys, is_readable) in [(own.clone(), false), (own.beside_derived(), true)] {
            let old = keys.seal(&DEPLOYMENT);
            let node = NodeMasterKeys::new(given(keys), derive()).get().unwrap();
            assert_eq!(other.open(&node.seal(&DEPLOYMENT)).is_some(), is_readable);
            assert_eq!(other.fingerprints() == node.fingerprints(), is_readable);
            assert!(node.open(&old).is_some());
        }
    }
}
