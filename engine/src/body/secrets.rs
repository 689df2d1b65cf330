//! Encrypts the secret keys of users, and other credentials such as those of remote stores, for storage in
//! the root group's records.
//!
//! What must hold:
//! - A secret key is decrypted only when it is needed, for example to check a signature, to sign a request or
//!   to export users.
//! - A secret key that was encrypted for one access key cannot be decrypted for another.
//!
//! The cipher is AES-256-GCM. Its key is derived from one of two sources, and [`crate::root::seal`] decides
//! which:
//! - The deployment's secret. While that secret is being replaced, both the old and the new secret can decrypt.
//!   A deployment of local disks has no secret and uses its id instead, which is on every disk. If such a
//!   deployment gets a secret later, the secret keys of older users can still be decrypted.
//! - The deployment key. All former deployment keys can decrypt, too.

use crate::body::encryption::{DeploymentKey, DeploymentKeys, aead};
use buckets_peer::{DeploymentSecrets, Secret, SharedSecrets};
use buckets_ring::id::DeploymentId;
use bytes::Bytes;
use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

const KEY_LABEL: &[u8] = b"buckets: secret keys of users";

/// Keys of the cipher. The first key encrypts, and all keys are tried for decryption.
type Ciphers = Arc<[LessSafeKey]>;

/// Derives and caches the keys for stored secrets.
pub(crate) struct Secrets {
    deployment: DeploymentId,
    source: Option<SharedSecrets>,
    of_secret: RefCell<(Option<Arc<DeploymentSecrets>>, Ciphers)>,
    of_deployment_key: RefCell<Option<(Rc<DeploymentKeys>, Ciphers)>>,
}

/// The keys with which stored secrets are encrypted and decrypted at one moment.
pub(crate) struct Seal {
    /// Empty if the deployment's secret no longer decrypts stored secrets.
    of_secret: Ciphers,
    /// `Some` if the deployment key encrypts stored secrets, and empty if this node lacks that key.
    of_deployment_key: Option<Ciphers>,
}

/// A decrypted secret.
pub struct OpenedSecret {
    /// The plaintext.
    pub text: String,
    /// Whether the secret was once stored without the protection of the deployment key. A disk may keep the
    /// outdated record for a long time.
    pub was_exposed: bool,
    /// Whether the secret is encrypted with the key that also encrypts new secrets.
    pub is_current: bool,
}

fn ciphers_of_secret(secrets: Option<&DeploymentSecrets>, deployment: DeploymentId) -> Ciphers {
    let Ok(id) = Secret::new(deployment.as_bytes()) else {
        unreachable!("an id is long enough for a secret")
    };
    let secrets = secrets.into_iter().flat_map(|secrets| secrets.decrypting()).chain([&id]);
    secrets.map(|secret| aead(&secret.derive_key(KEY_LABEL))).collect()
}

fn ciphers_of_keys<'a>(keys: impl Iterator<Item = &'a DeploymentKey>) -> Ciphers {
    keys.map(|key| aead(&key.derive(KEY_LABEL))).collect()
}

impl Secrets {
    /// Uses the deployment's secrets, if it has any.
    pub(crate) fn new(source: Option<SharedSecrets>, deployment: DeploymentId) -> Secrets {
        let secrets = source.as_ref().map(SharedSecrets::load);
        let ciphers = ciphers_of_secret(secrets.as_deref(), deployment);
        Secrets {
            deployment,
            source,
            of_secret: RefCell::new((secrets, ciphers)),
            of_deployment_key: RefCell::new(None),
        }
    }

    /// Returns the [`fingerprint`] of the current secret, or `None` if there is no secret.
    pub(crate) fn fingerprint(&self) -> Option<u64> {
        Some(fingerprint(&self.source.as_ref()?.load().current))
    }

    /// The deployment's secrets, if it has any.
    pub(crate) fn source(&self) -> Option<&SharedSecrets> {
        self.source.as_ref()
    }

    /// Returns the seal that follows from the deployment's secret.
    pub(crate) fn under_secret(&self) -> Seal {
        let mut known = self.of_secret.borrow_mut();
        if let Some(newest) = self.source.as_ref().map(SharedSecrets::load)
            && !known.0.as_ref().is_some_and(|known| Arc::ptr_eq(known, &newest))
        {
            let ciphers = ciphers_of_secret(Some(&newest), self.deployment);
            *known = (Some(newest), ciphers);
        }
        Seal { of_secret: known.1.clone(), of_deployment_key: None }
    }

    /// Returns the seal that follows from the deployment's keys, which are `None` if this node lacks them. If
    /// `accepts_secret` is true, the deployment's secret still decrypts.
    pub(crate) fn under_deployment_key(
        &self,
        keys: Option<Rc<DeploymentKeys>>,
        accepts_secret: bool,
    ) -> Seal {
        let mut known = self.of_deployment_key.borrow_mut();
        if let Some(keys) = keys
            && !known.as_ref().is_some_and(|(known, _)| Rc::ptr_eq(known, &keys))
        {
            let ciphers = ciphers_of_keys(keys.newest_first());
            *known = Some((keys, ciphers));
        }
        Seal {
            of_secret: if accepts_secret { self.under_secret().of_secret } else { Ciphers::default() },
            of_deployment_key: Some(known.as_ref().map(|(_, ciphers)| ciphers.clone()).unwrap_or_default()),
        }
    }
}

impl Seal {
    /// Returns a seal that also decrypts with `keys`, for a salvage.
    pub(crate) fn with_deployment_keys(self, keys: &[DeploymentKey]) -> Seal {
        Seal { of_deployment_key: Some(ciphers_of_keys(keys.iter())), ..self }
    }

    pub(crate) fn can_encrypt(&self) -> bool {
        self.of_deployment_key.as_ref().is_none_or(|ciphers| !ciphers.is_empty())
    }

    /// Encrypts a secret, and returns the nonce, the ciphertext and the tag. `random` must be unique. Returns
    /// `None` if this node lacks the deployment key.
    pub(crate) fn encrypt(
        &self,
        name: &str,
        text: &str,
        was_exposed: bool,
        random: [u8; 16],
    ) -> Option<Bytes> {
        let (key, mark) = match &self.of_deployment_key {
            Some(ciphers) => (ciphers.first()?, &[u8::from(was_exposed)][..]),
            None => (self.of_secret.first()?, &[][..]),
        };
        let [nonce @ .., _, _, _, _] = random;
        let mut text = [mark, text.as_bytes()].concat();
        match key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(name), &mut text) {
            Ok(()) => Some([&nonce[..], &text].concat().into()),
            Err(_) => unreachable!("fails only for texts of many gigabytes"),
        }
    }

    /// Decrypts a secret. Returns `None` if it was encrypted with another key, or for another name.
    pub(crate) fn open(&self, name: &str, sealed: &[u8]) -> Option<OpenedSecret> {
        let under_key = self.of_deployment_key.as_ref().and_then(|ciphers| decrypt(ciphers, name, sealed));
        let (text, was_exposed, is_current) = match under_key {
            Some((at, mut text)) => {
                let was_exposed = *text.first()? != 0;
                text.remove(0);
                (text, was_exposed, at == 0)
            }
            None => {
                let (at, text) = decrypt(&self.of_secret, name, sealed)?;
                (text, true, at == 0 && self.of_deployment_key.is_none())
            }
        };
        Some(OpenedSecret { text: String::from_utf8(text).ok()?, was_exposed, is_current })
    }
}

/// Returns a number that distinguishes `secret` from other secrets without revealing it.
pub(crate) fn fingerprint(secret: &Secret) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = *secret.derive_key(b"buckets: fingerprint of the secret");
    u64::from_le_bytes([a, b, c, d, e, f, g, h])
}

/// Returns the position of the first key that decrypts `sealed`, and the plaintext.
fn decrypt(keys: &[LessSafeKey], name: &str, sealed: &[u8]) -> Option<(usize, Vec<u8>)> {
    let (nonce, text) = sealed.split_first_chunk::<NONCE_LEN>()?;
    keys.iter().enumerate().find_map(|(at, key)| {
        let mut text = text.to_vec();
        let len =
            key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(name), &mut text).ok()?.len();
        text.truncate(len);
        Some((at, text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEPLOYMENT: DeploymentId = DeploymentId(uuid::Uuid::from_bytes([1; 16]));

    fn secret(byte: u8) -> Secret {
        Secret::new(&[byte; 32]).unwrap()
    }

    fn seal_of(secrets: Option<SharedSecrets>) -> Seal {
        Secrets::new(secrets, DEPLOYMENT).under_secret()
    }

    fn of_alice(seal: &Seal) -> Bytes {
        seal.encrypt("alice", "wonderland", false, [7; 16]).unwrap()
    }

    /// Returns whether Alice's secret was exposed, and whether it is current.
    fn opened(seal: &Seal, sealed: &[u8]) -> Option<(bool, bool)> {
        let OpenedSecret { text, was_exposed, is_current } = seal.open("alice", sealed)?;
        assert_eq!(text, "wonderland");
        Some((was_exposed, is_current))
    }

    #[test]
    fn a_secret_key_decrypts_only_with_its_access_key_and_the_deployments_secret() {
        let seal = seal_of(Some(secret(1).into()));
        let sealed = of_alice(&seal);
        assert!(!sealed.windows(4).any(|bytes| b"wonderland".windows(4).any(|part| part == bytes)));
        assert_eq!(opened(&seal, &sealed), Some((true, true)));
        assert!(seal.open("bob", &sealed).is_none());
        assert_eq!(opened(&seal, &sealed[..20]), None);
        assert_eq!(opened(&seal, b"short"), None);
        for other in [Some(secret(2).into()), None] {
            assert_eq!(opened(&seal_of(other), &sealed), None);
        }
        assert_eq!(opened(&seal, &of_alice(&seal_of(None))), Some((true, false)));
    }

    #[test]
    fn secret_keys_outlive_a_change_of_the_deployments_secret() {
        let shared = SharedSecrets::from(secret(1));
        let secrets = Secrets::new(Some(shared.clone()), DEPLOYMENT);
        let sealed = of_alice(&secrets.under_secret());
        shared.replace(DeploymentSecrets { other: Some(secret(1)), ..secret(2).into() });
        assert_eq!(opened(&secrets.under_secret(), &sealed), Some((true, false)));
        let renewed = of_alice(&secrets.under_secret());
        shared.replace(secret(2).into());
        assert_eq!(opened(&secrets.under_secret(), &renewed), Some((true, true)));
        assert_eq!(opened(&secrets.under_secret(), &sealed), None);
    }

    #[test]
    fn only_the_deployment_key_decrypts_what_it_has_encrypted() {
        let [first, second] = [1, 2].map(|byte| DeploymentKey::of_random([[byte; 16]; 2]));
        let under = |keys: &[DeploymentKey]| seal_of(None).with_deployment_keys(keys);
        let sealed = of_alice(&under(&[first]));
        // These bytes are stored, so they must never change.
        assert_eq!(
            format!("{sealed:x}"),
            "07070707070707070707070709a938d6338ae3e77f2931b34b06ef7deb44053525026c65480497"
        );
        assert_eq!(opened(&under(&[first]), &sealed), Some((false, true)));
        assert_eq!(opened(&under(&[second, first]), &sealed), Some((false, false)));
        assert_eq!(opened(&under(&[second]), &sealed), None);
        assert_eq!(opened(&seal_of(None), &sealed), None);
        let exposed = under(&[first]).encrypt("alice", "wonderland", true, [8; 16]).unwrap();
        assert_eq!(opened(&under(&[first]), &exposed), Some((true, true)));
    }

    #[test]
    fn a_node_without_the_deployment_key_does_not_fall_back_on_the_secret() {
        let secrets = Secrets::new(Some(secret(1).into()), DEPLOYMENT);
        let former = of_alice(&secrets.under_secret());
        let switching = secrets.under_deployment_key(None, true);
        assert_eq!(switching.encrypt("alice", "wonderland", false, [7; 16]), None);
        assert_eq!(opened(&switching, &former), Some((true, false)));
        assert_eq!(opened(&secrets.under_deployment_key(None, false), &former), None);
    }
}
