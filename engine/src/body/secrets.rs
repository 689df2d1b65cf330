//! Encrypts the secret keys of users, and other credentials such as those of remote stores, for storage in
//! the root group's records.
//!
//! What must hold:
//! - A secret key is decrypted only when it is needed, for example to check a signature, to sign a request or
//!   to export users.
//! - A secret key that was encrypted for one access key cannot be decrypted for another.
//!
//! The cipher is AES-256-GCM, with a key derived from the deployment's secret. While that secret is being
//! replaced, both the old and the new secret can decrypt. A deployment of local disks has no secret and uses
//! its id instead. The id is on every disk, so anyone who can read a disk can read the secret keys. If such a
//! deployment gets a secret later, the secret keys of older users can still be decrypted.

use crate::body::encryption::aead;
use buckets_peer::{DeploymentSecrets, Secret, SharedSecrets};
use buckets_ring::id::DeploymentId;
use bytes::Bytes;
use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use std::cell::{Ref, RefCell};
use std::sync::Arc;

const KEY_LABEL: &[u8] = b"buckets: secret keys of users";

/// Encrypts and decrypts the secret keys of users.
pub(crate) struct Secrets {
    deployment: DeploymentId,
    source: Option<SharedSecrets>,
    keys: RefCell<Keys>,
}

struct Keys {
    /// The secrets from which `keys` are derived, in addition to the deployment's id.
    of: Option<Arc<DeploymentSecrets>>,
    /// The first key encrypts, and all keys are tried for decryption.
    keys: Vec<LessSafeKey>,
}

impl Keys {
    fn derive(of: Option<Arc<DeploymentSecrets>>, deployment: DeploymentId) -> Keys {
        let Ok(id) = Secret::new(deployment.as_bytes()) else {
            unreachable!("an id is long enough for a secret")
        };
        let secrets = of.iter().flat_map(|secrets| secrets.decrypting()).chain([&id]);
        let keys = secrets.map(|secret| aead(&secret.derive_key(KEY_LABEL))).collect();
        Keys { of, keys }
    }
}

impl Secrets {
    /// Uses the deployment's secrets, if it has any.
    pub(crate) fn new(source: Option<SharedSecrets>, deployment: DeploymentId) -> Secrets {
        let of = source.as_ref().map(SharedSecrets::load);
        Secrets { deployment, source, keys: RefCell::new(Keys::derive(of, deployment)) }
    }

    fn keys(&self) -> Ref<'_, Keys> {
        let newest = self.source.as_ref().map(SharedSecrets::load);
        let is_known = match (&newest, &self.keys.borrow().of) {
            (Some(newest), Some(known)) => Arc::ptr_eq(newest, known),
            _ => newest.is_none(),
        };
        if !is_known {
            self.keys.replace(Keys::derive(newest, self.deployment));
        }
        self.keys.borrow()
    }

    /// Returns the [`fingerprint`] of the current secret, or `None` if there is no secret.
    pub(crate) fn fingerprint(&self) -> Option<u64> {
        Some(fingerprint(&self.keys().of.as_ref()?.current))
    }

    /// The deployment's secrets, if it has any.
    pub(crate) fn source(&self) -> Option<&SharedSecrets> {
        self.source.as_ref()
    }

    /// Encrypts a secret key, and returns the nonce, the ciphertext and the tag. `random` must be unique.
    pub(crate) fn encrypt(&self, access_key: &str, secret_key: &str, random: [u8; 16]) -> Bytes {
        let [nonce @ .., _, _, _, _] = random;
        let mut sealed = nonce.to_vec();
        let mut text = secret_key.as_bytes().to_vec();
        let aad = Aad::from(access_key.as_bytes());
        match self.keys().keys[0].seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            aad,
            &mut text,
        ) {
            Ok(()) => sealed.extend_from_slice(&text),
            Err(_) => unreachable!("fails only for texts of many gigabytes"),
        }
        Bytes::from(sealed)
    }

    /// Decrypts a secret key. Returns `None` if it was encrypted with another secret, or for another access
    /// key.
    pub(crate) fn decrypt(&self, access_key: &str, sealed: &[u8]) -> Option<String> {
        self.keys().keys.iter().find_map(|key| decrypt(key, access_key, sealed))
    }

    /// Re-encrypts a secret key with the deployment's current secret. Returns `None` if it already uses the
    /// current secret, or cannot be decrypted.
    pub(crate) fn renew(&self, access_key: &str, sealed: &[u8], random: [u8; 16]) -> Option<Bytes> {
        let is_current = decrypt(&self.keys().keys[0], access_key, sealed).is_some();
        if is_current {
            return None;
        }
        let secret_key = self.decrypt(access_key, sealed)?;
        Some(self.encrypt(access_key, &secret_key, random))
    }
}

/// Returns a number that distinguishes `secret` from other secrets without revealing it.
pub(crate) fn fingerprint(secret: &Secret) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = *secret.derive_key(b"buckets: fingerprint of the secret");
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

fn decrypt(key: &LessSafeKey, access_key: &str, sealed: &[u8]) -> Option<String> {
    let (nonce, text) = sealed.split_first_chunk::<NONCE_LEN>()?;
    let mut text = text.to_vec();
    let aad = Aad::from(access_key.as_bytes());
    let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), aad, &mut text).ok()?;
    String::from_utf8(opened.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEPLOYMENT: DeploymentId = DeploymentId(uuid::Uuid::from_bytes([1; 16]));

    fn secret(byte: u8) -> Secret {
        Secret::new(&[byte; 32]).unwrap()
    }

    #[test]
    fn a_secret_key_decrypts_only_with_its_access_key_and_the_deployments_secret() {
        let secrets = Secrets::new(Some(secret(1).into()), DEPLOYMENT);
        let sealed = secrets.encrypt("alice", "wonderland", [7; 16]);
        assert!(!sealed.windows(4).any(|bytes| b"wonderland".windows(4).any(|part| part == bytes)));
        assert_eq!(secrets.decrypt("alice", &sealed).as_deref(), Some("wonderland"));
        assert_eq!(secrets.decrypt("bob", &sealed), None);
        assert_eq!(secrets.decrypt("alice", &sealed[..20]), None);
        assert_eq!(secrets.decrypt("alice", b"short"), None);
        for other in [Some(secret(2).into()), None] {
            assert_eq!(Secrets::new(other, DEPLOYMENT).decrypt("alice", &sealed), None);
        }
        let before = Secrets::new(None, DEPLOYMENT).encrypt("alice", "wonderland", [7; 16]);
        assert_eq!(secrets.decrypt("alice", &before).as_deref(), Some("wonderland"));
    }

    #[test]
    fn secret_keys_outlive_a_change_of_the_deployments_secret() {
        let shared = SharedSecrets::from(secret(1));
        let secrets = Secrets::new(Some(shared.clone()), DEPLOYMENT);
        let sealed = secrets.encrypt("alice", "wonderland", [7; 16]);
        assert_eq!(secrets.renew("alice", &sealed, [8; 16]), None);
        shared.replace(DeploymentSecrets { other: Some(secret(1)), ..secret(2).into() });
        assert_eq!(secrets.decrypt("alice", &sealed).as_deref(), Some("wonderland"));
        let renewed = secrets.renew("alice", &sealed, [8; 16]).unwrap();
        shared.replace(secret(2).into());
        assert_eq!(secrets.decrypt("alice", &renewed).as_deref(), Some("wonderland"));
        assert_eq!(secrets.decrypt("alice", &sealed), None);
        assert_eq!(secrets.renew("alice", &sealed, [9; 16]), None);
    }
}
