//! Decides which key encrypts the stored secrets, and moves them to the deployment key.
//!
//! A deployment whose disks reveal its secret, and whose master key lies outside the disks, encrypts the stored
//! secrets with the deployment key. The record [`RECORD`] exists from then on, and is never removed.
//!
//! What must hold:
//! - A new deployment gets the record before any other record. An existing deployment gets it only on an
//!   administrator's request, after [all nodes and gateways have proved](super::key_proofs) that they have
//!   the key.
//! - A change that stores a secret is conditional on the record that was in force when the secret was
//!   encrypted. So once a pass over all secrets has begun, no node can add a secret under an outdated key.
//! - The deployment's secret decrypts until the first pass has finished, and never afterwards. A crash at any
//!   point therefore leaves every secret readable, and any node can repeat the pass.
//! - A node that lacks the deployment key never encrypts with the deployment's secret instead.

use crate::api::{IdentityChange, ObjectError, SealState};
use crate::body::secrets::Seal;
use crate::core::Core;
use crate::net::message::{Refusal, root_op};
use crate::records::format_level::LEVEL_OF_KEYED_SEAL;
use crate::records::root_state::RootState;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::rc::Rc;

const RECORD: &str = "seal";
/// The name of an empty record that exists while the deployment key has encrypted only secrets, and no object.
const ONLY_SECRETS_RECORD: &str = "seal/only-secrets";

/// The progress of the passes over all stored secrets. Both fields are numbers of deployment keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    /// The key for which the last pass has begun.
    begun: u16,
    /// The key for which the last pass has finished, or 0 until the first pass has finished.
    finished: u16,
}

impl Record {
    /// A damaged record counts as an unfinished first pass, so that all secrets stay readable.
    fn of(state: &RootState) -> Option<Record> {
        state.identities.get(RECORD).map(|bytes| serde_json::from_slice(bytes).unwrap_or_default())
    }

    fn encode(self) -> Bytes {
        serde_json::to_vec(&self).unwrap_or_default().into()
    }
}

/// A pass that has begun. The front end re-encrypts all stored secrets, and then finishes the pass.
pub struct SealPass(Record);

fn is_empty(state: &RootState) -> bool {
    state.identities.is_empty() && state.buckets.is_empty() && state.sealed_key.is_none()
}

impl Core {
    /// Returns the keys for the stored secrets of `state`.
    pub(crate) fn seal_of(&self, state: &RootState) -> Seal {
        match Record::of(state) {
            None => self.keys.secrets.under_secret(),
            Some(record) => self.keys.secrets.under_deployment_key(self.known_keys(), record.finished == 0),
        }
    }

    /// Returns the condition for storing a secret that was encrypted with the keys of `state`.
    pub(crate) fn condition_of_seal(state: &RootState) -> IdentityChange {
        let present = state.identities.get(RECORD).cloned();
        IdentityChange { name: RECORD.to_owned(), next: present.clone(), present, needs_no_buckets_of: None }
    }

    /// See [`crate::object::store::Store::decrypt_secret`].
    pub(crate) fn decrypt_secret(&self, name: &str, sealed: &[u8]) -> Option<String> {
        Some(self.seal_of(&self.root.state.load()).open(name, sealed)?.text)
    }

    /// Whether the deployment key encrypts new secrets.
    pub(crate) fn is_sealed_by_key(&self) -> bool {
        self.root.state.load().identities.contains_key(RECORD)
    }

    /// See [`crate::object::store::Store::check_seal`].
    pub(crate) fn check_seal(&self) -> Result<(), ObjectError> {
        let has_key = self.root.state.load().sealed_key.is_some();
        if !self.is_sealed_by_key() || !has_key || self.current_key().is_some() {
            return Ok(());
        }
        let why = if self.keys.master.are_awaited() {
            "this node cannot decrypt the stored secrets until its key service provides the master key"
        } else {
            "this node lacks the master key that decrypts the stored secrets; `bucketsctl info` with root's keys says what to do"
        };
        Err(ObjectError::Unavailable(why.to_owned()))
    }

    /// Whether the disks of this node reveal the deployment's secret, but not the deployment key.
    fn gains_from_key(&self, state: &RootState) -> bool {
        let master = &self.keys.master;
        (master.stored.has_secret || master.stored.has_only_id)
            && master.are_of_operator()
            && !state.sealed_key.as_deref().is_some_and(|sealed| master.stored_key_opens(sealed))
    }

    /// See [`crate::object::store::Store::seal_state`].
    pub(crate) fn seal_state(&self) -> SealState {
        let state = self.root.state.load();
        let number = self.deployment_key_status().map_or(1, |key| key.number);
        match Record::of(&state) {
            Some(record) if record.finished == number => SealState::UnderKey,
            Some(_) => SealState::Unfinished,
            None if !is_empty(&state) && self.gains_from_key(&state) => SealState::Due,
            None => SealState::UnderSecret,
        }
    }

    /// Returns the change with which a new deployment begins, if the deployment key is to encrypt its secrets.
    /// The key itself is created later, so the master keys need not have arrived yet.
    pub(super) fn first_seal(&self, state: &RootState) -> Option<IdentityChange> {
        let is_due =
            is_empty(state) && self.map.topology().level >= LEVEL_OF_KEYED_SEAL && self.gains_from_key(state);
        let first = Record { begun: 1, finished: 1 };
        is_due.then(|| IdentityChange { next: Some(first.encode()), ..Core::condition_of_seal(state) })
    }

    /// Creates the record and the deployment key if a new deployment still lacks them, and fails unless this
    /// node can encrypt secrets.
    pub(crate) async fn prepare_seal(self: &Rc<Self>) -> Result<(), ObjectError> {
        if self.first_seal(&self.root.state.load()).is_some() {
            // The leader writes the record before it executes its first operation.
            self.ask_root(root_op::ChangeIdentities(Vec::new())).await?;
            self.refresh_root().await?;
        }
        if self.is_sealed_by_key() && self.root.state.load().sealed_key.is_none() {
            self.create_key_for_secrets().await?;
        }
        self.check_seal()
    }

    async fn create_key_for_secrets(self: &Rc<Self>) -> Result<(), ObjectError> {
        let create = async {
            self.keys.master.get()?;
            self.refresh_root().await?;
            if self.root.state.load().sealed_key.is_none() {
                self.check_stored_key_of(None)?;
                self.swap_record(ONLY_SECRETS_RECORD, None, Some(Bytes::from_static(b"{}"))).await?;
            }
            self.deployment_key().await
        };
        create.await.map(drop).map_err(|error| match error {
            ObjectError::NoMasterKey => ObjectError::Unavailable(
                "this deployment encrypts its secrets with a master key, which some nodes lack: give all nodes the same master key, or \
                 start them with --accept-stored-master-key"
                    .to_owned(),
            ),
            error => error,
        })
    }

    /// Whether the deployment key exists, and may have encrypted objects.
    pub(super) fn has_key_for_objects(&self) -> bool {
        let state = self.root.state.load();
        state.sealed_key.is_some() && !state.identities.contains_key(ONLY_SECRETS_RECORD)
    }

    /// Records that the deployment key is about to encrypt an object.
    pub(super) async fn use_key_for_objects(self: &Rc<Self>) -> Result<(), ObjectError> {
        let present = self.root.state.load().identities.get(ONLY_SECRETS_RECORD).cloned();
        if present.is_some() {
            Box::pin(self.swap_record(ONLY_SECRETS_RECORD, present, None)).await?;
        }
        Ok(())
    }

    /// See [`crate::object::store::Store::begin_seal_pass`].
    pub(crate) async fn begin_seal_pass(
        self: &Rc<Self>,
        switches: bool,
    ) -> Result<Option<SealPass>, ObjectError> {
        self.refresh_root().await?;
        if !self.is_sealed_by_key() {
            if !switches
                || self.map.topology().level < LEVEL_OF_KEYED_SEAL
                || !self.is_seal_switch_due().await?
            {
                return Ok(None);
            }
            self.create_key_for_secrets().await?;
            self.check_key_proofs().await?;
        }
        self.check_seal()?;
        let state = self.root.state.load_full();
        let Some(key) = self.deployment_key_status() else { return Ok(None) };
        let record = Record::of(&state).unwrap_or_default();
        if record.finished == key.number {
            return Ok(None);
        }
        let begun = Record { begun: key.number, ..record };
        self.swap_seal_record(state.identities.get(RECORD).cloned(), begun).await?;
        Ok(Some(SealPass(begun)))
    }

    /// See [`crate::object::store::Store::finish_seal_pass`].
    pub(crate) async fn finish_seal_pass(
        self: &Rc<Self>,
        SealPass(record): SealPass,
    ) -> Result<(), ObjectError> {
        self.swap_seal_record(Some(record.encode()), Record { finished: record.begun, ..record }).await
    }

    async fn swap_seal_record(
        self: &Rc<Self>,
        present: Option<Bytes>,
        next: Record,
    ) -> Result<(), ObjectError> {
        if self.swap_record(RECORD, present, Some(next.encode())).await? {
            return Ok(());
        }
        Err(ObjectError::Conflict("another command is re-encrypting the stored secrets".to_owned()))
    }

    /// Changes the identity record `name` from `present` to `next`, and fetches the newest records. Returns
    /// false if somebody else has given the record another value.
    pub(super) async fn swap_record(
        self: &Rc<Self>,
        name: &str,
        present: Option<Bytes>,
        next: Option<Bytes>,
    ) -> Result<bool, ObjectError> {
        let change =
            IdentityChange { name: name.to_owned(), present, next: next.clone(), needs_no_buckets_of: None };
        let answer = self.ask_root(root_op::ChangeIdentities(vec![change])).await;
        // Success is judged by the stored record, because a resent request conflicts with its first attempt.
        self.refresh_root().await?;
        match answer {
            _ if self.root.state.load().identities.get(name) == next.as_ref() => Ok(true),
            Ok(_) | Err(Refusal::Object(ObjectError::OperationAborted)) => Ok(false),
            Err(refusal) => Err(refusal.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_keeps_its_bytes() {
        assert_eq!(Record { begun: 2, finished: 1 }.encode(), r#"{"begun":2,"finished":1}"#);
    }
}
