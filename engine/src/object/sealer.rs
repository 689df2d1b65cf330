//! Encrypts and decrypts the secrets in identity records. `root::seal` decides which key does that.

use super::store::Store;
use crate::api::{IdentityChange, ObjectError, SealState};
pub use crate::body::secrets::OpenedSecret;
use crate::body::secrets::Seal;
use crate::core::Core;
pub use crate::root::seal::SealPass;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::cell::Cell;

/// Encrypts secrets for a change of identity records. The change must be made with [`Sealer::commit`], or must
/// include [`Sealer::condition`].
pub struct Sealer {
    store: Store,
    seal: Seal,
    /// The condition that the deployment still uses `seal`, or the reason why this node cannot encrypt.
    condition: Result<IdentityChange, ObjectError>,
    is_used: Cell<bool>,
    /// Whether the disks reveal the secrets that are encrypted now. See [`OpenedSecret::was_exposed`].
    is_exposed: bool,
}

impl Sealer {
    /// Fails with `Unavailable` if this node cannot encrypt secrets.
    pub fn check(&self) -> Result<(), ObjectError> {
        self.condition.as_ref().map(drop).map_err(Clone::clone)
    }

    /// Encrypts a secret, whose decryption requires the same `name`. If [`Sealer::check`] fails, the result is
    /// useless, and cannot be committed.
    pub fn encrypt(&self, name: &str, secret: &str) -> Bytes {
        self.encrypt_marked(name, secret, false)
    }

    fn encrypt_marked(&self, name: &str, secret: &str, was_exposed: bool) -> Bytes {
        self.is_used.set(true);
        self.seal
            .encrypt(name, secret, was_exposed || self.is_exposed, self.store.core.env.random_id())
            .unwrap_or_default()
    }

    /// Re-encrypts a stored secret with the current key. Returns `None` if the secret already uses that key,
    /// or cannot be decrypted.
    pub fn renew(&self, name: &str, sealed: &[u8]) -> Option<Bytes> {
        self.rewrite(name, sealed, |opened| (!opened.is_current).then(|| opened.text.clone()))
    }

    /// Replaces the text of a stored secret with the result of `change`, and keeps
    /// [`OpenedSecret::was_exposed`]. Returns `None` if `change` does, or if the secret cannot be decrypted.
    pub fn rewrite(
        &self,
        name: &str,
        sealed: &[u8],
        change: impl FnOnce(&OpenedSecret) -> Option<String>,
    ) -> Option<Bytes> {
        let opened = self.seal.open(name, sealed)?;
        Some(self.encrypt_marked(name, &change(&opened)?, opened.was_exposed))
    }

    /// Returns the condition under which the secrets that were encrypted so far may be stored, or `None` if
    /// nothing was encrypted. Fails like [`Sealer::check`] if something was encrypted.
    pub fn condition(&self) -> Result<Option<IdentityChange>, ObjectError> {
        self.is_used.get().then(|| self.condition.clone()).transpose()
    }

    /// Like [`Store::change_identities`]. Also fails with `OperationAborted` if the deployment has begun to use
    /// another key, in which case the caller needs a new `Sealer`.
    pub async fn commit(&self, mut changes: Vec<IdentityChange>) -> Result<(), ObjectError> {
        changes.extend(self.condition()?);
        self.store.change_identities(changes).await
    }
}

impl Store {
    /// Returns a `Sealer` with the keys that are in force now. Sends requests only in a new deployment.
    pub fn sealer(&self) -> LocalBoxFuture<'_, Sealer> {
        Box::pin(async move {
            let core = &self.core;
            let prepared = core.prepare_seal().await;
            let state = core.root.state.load();
            let seal = core.seal_of(&state);
            // Another core may have replaced the state since `prepare_seal` has checked it.
            let usable = prepared.and_then(|()| core.check_seal()).and_then(|()| {
                let missing =
                    || ObjectError::Unavailable("the deployment's key has not been created yet".into());
                seal.can_encrypt().then_some(()).ok_or_else(missing)
            });
            let condition = usable.map(|()| Core::condition_of_seal(&state));
            let is_exposed =
                state.sealed_key.as_deref().is_some_and(|key| core.keys.master.stored_key_opens(key));
            Sealer { store: self.clone(), seal, condition, is_used: Cell::new(false), is_exposed }
        })
    }

    /// Decrypts a secret. Returns `None` if it was encrypted for another name, or with a key that this node
    /// does not have. [`Store::check_seal`] tells whether the node itself is the cause.
    pub fn decrypt_secret(&self, name: &str, sealed: &[u8]) -> Option<String> {
        self.core.decrypt_secret(name, sealed)
    }

    /// Like [`Store::decrypt_secret`], but also tells how the secret is protected.
    pub fn open_secret(&self, name: &str, sealed: &[u8]) -> Option<OpenedSecret> {
        self.core.seal_of(&self.core.root.state.load()).open(name, sealed)
    }

    /// Fails with `Unavailable` while the deployment key encrypts the stored secrets, and this node cannot
    /// decrypt that key. Sends no requests.
    pub fn check_seal(&self) -> Result<(), ObjectError> {
        self.core.check_seal()
    }

    /// Whether [`Store::check_seal`] fails although this node does not wait for a key service.
    pub fn lacks_key_of_secrets(&self) -> bool {
        self.check_seal().is_err() && !self.core.keys.master.are_awaited()
    }

    /// Whether this node has, or waits for, master keys that its disks do not reveal.
    pub fn has_own_master_key(&self) -> bool {
        self.core.keys.master.are_of_operator()
    }

    /// Returns which key encrypts the stored secrets, as far as this node knows. Sends no requests.
    pub fn seal_state(&self) -> SealState {
        self.core.seal_state()
    }

    /// Returns whether some node is in [`SealState::Due`]. Fails with `Conflict` if that is so, but a node or a
    /// connected gateway lacks the master key. Changes nothing.
    pub fn is_seal_switch_due(&self) -> LocalBoxFuture<'_, Result<bool, ObjectError>> {
        Box::pin(self.core.is_seal_switch_due())
    }

    /// Begins or resumes a pass that moves all stored secrets to the current deployment key. Returns `None` if
    /// no pass is needed. A deployment that does not use that key for secrets yet begins to do so only if
    /// `switches` is true, the switch [is due](Store::is_seal_switch_due), and the format level allows it.
    /// Fails with `Conflict` if a node or a connected gateway cannot decrypt the key at that point.
    pub fn begin_seal_pass(
        &self,
        switches: bool,
    ) -> LocalBoxFuture<'_, Result<Option<SealPass>, ObjectError>> {
        Box::pin(self.core.begin_seal_pass(switches))
    }

    /// Records that a pass is complete. From then on, the deployment's secret decrypts no stored secret. The
    /// caller must first have re-encrypted all stored secrets with [`Sealer::renew`].
    pub fn finish_seal_pass(&self, pass: SealPass) -> LocalBoxFuture<'_, Result<(), ObjectError>> {
        Box::pin(self.core.finish_seal_pass(pass))
    }
}
