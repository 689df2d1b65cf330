//! Keeps a deployment from encrypting with a master key that its own disks reveal, and retires such a key.
//!
//! What must hold, unless the operator accepts the [stored keys](crate::body::encryption::StoredKeys):
//! - No deployment key is created that a stored key decrypts. A deployment key that exists already keeps
//!   encrypting uploads, so that an upgrade stops no application.
//! - While a stored key decrypts the deployment key, no default encryption is added, and the format level of
//!   a deployment that encrypts is not raised.
//!
//! A stored key is retired only together with the deployment key, because a disk may keep an outdated key
//! record for a long time.

use crate::api::{ObjectError, ReplacedKey};
use crate::core::Core;
use crate::records::remote::DEFAULT_ENCRYPTION_RECORD;
use std::rc::Rc;

impl Core {
    /// Fails with `NoMasterKey` if a disk of this node reveals the key that encrypts new objects, and the
    /// operator has not accepted that. `sealed` is the key record, or `None` if a new key is to be created.
    pub(super) fn check_stored_key_of(&self, sealed: Option<&[u8]>) -> Result<(), ObjectError> {
        let master = &self.keys.master;
        let is_revealed = match sealed {
            None => master.encrypts_with_stored(),
            // A node that decrypts the record adds copies for all its master keys when it becomes the leader.
            Some(sealed) => {
                master.stored_key_opens(sealed)
                    || master.encrypts_with_stored() && self.with_own_copies(sealed).is_ok()
            }
        };
        if is_revealed && !master.stored.are_accepted { Err(ObjectError::NoMasterKey) } else { Ok(()) }
    }

    /// Runs [`Core::check_stored_key_of`] for the key record that this node knows.
    pub(crate) fn check_stored_key(&self) -> Result<(), ObjectError> {
        self.check_stored_key_of(self.root.state.load().sealed_key.as_deref())
    }

    /// See [`crate::object::store::Store::check_key_for_uploads`].
    pub(crate) async fn check_key_for_uploads(self: &Rc<Self>) -> Result<(), ObjectError> {
        let has_no_key = matches!(self.keys.master.get(), Err(ObjectError::NoMasterKey));
        if !has_no_key && self.check_stored_key_of(None).is_ok() {
            return Ok(());
        }
        let refreshed = self.refresh_root().await;
        let state = self.root.state.load();
        if state.sealed_key.is_some() {
            return Ok(());
        }
        refreshed?;
        if state.is_partial {
            return Err(ObjectError::Unavailable("the root group has no majority".to_owned()));
        }
        Err(ObjectError::NoMasterKey)
    }

    /// Whether the deployment may have encrypted objects with a deployment key, or has a setting that needs one.
    pub(crate) fn uses_encryption(&self) -> bool {
        let state = self.root.state.load();
        let mut defaults =
            state.buckets.values().filter_map(|bucket| bucket.info.settings.encryption.as_ref());
        self.has_key_for_objects()
            || self.options.always_encrypts
            || state.identities.contains_key(DEFAULT_ENCRYPTION_RECORD)
            || defaults.any(|default| !self.is_key_of_service(default.kms_key_id.as_deref()))
    }

    /// Fails with `Conflict` if the operator has to retire or accept a stored key before an upgrade ends.
    pub(crate) fn check_stored_key_for_upgrade(&self) -> Result<(), ObjectError> {
        if self.check_stored_key().is_err() && self.uses_encryption() {
            return Err(ObjectError::Conflict(
                "this deployment encrypts with a master key that lies in its data folders: first give the nodes a key of your own, or \
                 accept the stored key; `bucketsctl info` has the steps"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// See [`crate::object::store::Store::retire_stored_keys`].
    pub(crate) async fn retire_stored_keys(self: &Rc<Self>) -> Result<ReplacedKey, ObjectError> {
        if self.map.disks_of(self.map.own).next().is_none() {
            return Err(ObjectError::Conflict(
                "a gateway cannot know which master keys lie in the data folders: send this command to a node with disks"
                    .to_owned(),
            ));
        }
        if self.keys.master.stored.has_file_of_operator {
            return Err(ObjectError::Conflict(
                "the key file of this node lies in a data folder, and only you can move it: `bucketsctl info` has the steps".to_owned(),
            ));
        }
        if self.keys.master.encrypts_with_stored() {
            return Err(ObjectError::Conflict(
                "this node still encrypts with a master key that lies in its data folders: first restart all nodes with a new key of your \
                 own, in MINIO_KMS_SECRET_KEY, BUCKETS_MASTER_KEYS or master_keys"
                    .to_owned(),
            ));
        }
        // A disk that misses the replacement should have a record that the operator's keys decrypt.
        self.add_own_copies().await?;
        self.replace_deployment_key().await
    }
}
