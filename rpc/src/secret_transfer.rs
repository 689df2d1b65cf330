//! Encrypts a new secret for its way to another node.
//!
//! What must hold: a recording of the exchange does not reveal the new secret, even to somebody who learns the
//! former secret. So the key comes from an X25519 agreement with keys that are used once. The caller must
//! authenticate both messages.
//!
//! ```text
//! recipient   its public key (32)  ->
//!         <-  the sender's public key (32), the secret encrypted with AES-256-GCM, the tag (16)
//! ```
//!
//! The keys come from the operating system's random generator, because `ring` accepts no other source.

use crate::session::Secret;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::SystemRandom;
use zeroize::Zeroizing;

/// The length of a public key, in bytes.
pub const PUBLIC_KEY_BYTES: usize = 32;
/// The number of bytes by which the result of [`seal`] is longer than the secret.
pub const OVERHEAD_BYTES: usize = PUBLIC_KEY_BYTES + 16;

/// The key pair of one side, for one transfer.
pub struct TransferKey {
    private: EphemeralPrivateKey,
    public: [u8; PUBLIC_KEY_BYTES],
}

impl TransferKey {
    /// Generates a key pair.
    pub fn generate() -> TransferKey {
        let generated = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).and_then(|private| {
            let public = private.compute_public_key()?.as_ref().try_into()?;
            Ok(TransferKey { private, public })
        });
        generated.unwrap_or_else(|_| unreachable!("Linux always provides random bytes"))
    }

    /// The public key, which the recipient sends to the node that has the secret.
    pub fn public(&self) -> [u8; PUBLIC_KEY_BYTES] {
        self.public
    }

    /// Decrypts a secret. Returns `None` if the secret was sealed for another key.
    pub fn open(self, sealed: &[u8]) -> Option<Secret> {
        let (sender, text) = sealed.split_first_chunk::<PUBLIC_KEY_BYTES>()?;
        let recipient = self.public;
        let key = self.agree(sender, [&recipient, sender])?;
        let mut text = Zeroizing::new(text.to_vec());
        Secret::new(key.open_in_place(only_nonce(), Aad::empty(), &mut text).ok()?).ok()
    }

    /// Derives the cipher's key. `both` contains the public keys of the recipient and of the sender.
    fn agree(self, other: &[u8], both: [&[u8]; 2]) -> Option<LessSafeKey> {
        let derive = |shared: &[u8]| {
            let extracted = Salt::new(HKDF_SHA256, b"buckets: transfer of a secret").extract(shared);
            extracted.expand(&both, &AES_256_GCM).map(UnboundKey::from).ok()
        };
        agree_ephemeral(self.private, &UnparsedPublicKey::new(&X25519, other), derive)
            .ok()?
            .map(LessSafeKey::new)
    }
}

/// Encrypts `secret` for the owner of the public key `recipient`. Returns `None` if that key is not valid.
pub fn seal(secret: &Secret, recipient: &[u8]) -> Option<Vec<u8>> {
    let own = TransferKey::generate();
    let sender = own.public;
    let key = own.agree(recipient, [recipient, &sender])?;
    let mut text = Zeroizing::new(secret.as_bytes().to_vec());
    let tag = key.seal_in_place_separate_tag(only_nonce(), Aad::empty(), &mut text).ok()?;
    Some([&sender[..], &text, tag.as_ref()].concat())
}

/// A constant nonce is safe, because each key encrypts one message.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recipient_can_open_a_secret() {
        let secret = Secret::new(&[5; 32]).unwrap();
        let recipient = TransferKey::generate();
        let sealed = seal(&secret, &recipient.public()).unwrap();
        assert_eq!(sealed.len(), 32 + OVERHEAD_BYTES);
        assert!(!sealed.windows(8).any(|bytes| bytes == [5; 8]));
        assert_eq!(TransferKey::generate().open(&sealed), None);
        assert_eq!(recipient.open(&sealed), Some(secret.clone()));
        assert_eq!(seal(&secret, &[0; PUBLIC_KEY_BYTES]), None);
        assert_eq!(seal(&secret, b"short"), None);
    }
}
