//! Access to the records that the root group stores for the front end (identities and jobs), and to the
//! deployment's secrets and master keys.

use super::store::Store;
use crate::api::{IdentityChange, IdentityRecords, JobRecords, ObjectError, ReplacedKey, SecretState};
use crate::body::encryption::{KeyRecord, StoredKeys};
use crate::core::identity_turns::new_turn;
use crate::net::message::results::LastUses;
use crate::net::message::{Refusal, root_op};
use crate::root::secret_replacement::SwitchedSecret;
use bytes::Bytes;
use std::sync::Arc;

/// The maximum number of last-use times in one message. The root group's leader reads each of them while
/// other changes wait.
const LAST_USES_MAX: usize = 1000;

impl Store {
    /// Returns the current identity records if they differ from `known`. Sends no requests.
    pub fn newer_identities(&self, known: &Arc<IdentityRecords>) -> Option<Arc<IdentityRecords>> {
        let root = self.core.root.state.load();
        (!Arc::ptr_eq(known, &root.identities)).then(|| root.identities.clone())
    }

    /// Returns whether this node has loaded the identity records since it started. Until then, it knows no
    /// identities. Sends no requests.
    pub fn has_loaded_identities(&self) -> bool {
        self.core.root.version().is_some()
    }

    /// Returns whether the space for identity records is nearly used up. The remaining space is reserved for
    /// the operator. Sends no requests.
    pub fn is_nearly_full_of_identities(&self) -> bool {
        self.core.root.state.load().is_nearly_full_of_identities()
    }

    /// Changes identity records atomically. When this returns, the changes are known to this node and to all
    /// nodes that the root group's leader can reach. Fails with `OperationAborted` if a record is not what
    /// the caller expects. In that case this node has fetched the newest records, so the caller can retry.
    pub async fn change_identities(&self, changes: Vec<IdentityChange>) -> Result<(), ObjectError> {
        match self.core.ask_root(root_op::ChangeIdentities(changes)).await {
            Err(Refusal::Object(ObjectError::OperationAborted)) => {
                self.core.refresh_root().await?;
                Err(ObjectError::OperationAborted)
            }
            Ok(_) if self.core.map.has_others() => {
                // Fetch the change explicitly, because the leader does not push it to a node that it still
                // considers unreachable. If the fetch fails, a heartbeat delivers the change.
                let _ = self.core.refresh_root().await;
                Ok(())
            }
            answer => Ok(answer?),
        }
    }

    /// Fetches the newest root state, and fails with `Conflict` unless the flush mode allows replication
    /// targets.
    pub async fn check_stored_targets(&self) -> Result<(), ObjectError> {
        self.check_flushed("replication")?;
        self.core.refresh_root().await
    }

    /// Returns a queue ticket to include in each attempt of [`Store::change_identities`], so that later
    /// changes of the same records wait for this change. Urgent tickets take priority over all other tickets.
    pub fn identity_turn(&self, is_urgent: bool) -> IdentityChange {
        new_turn(&self.core.env, is_urgent)
    }

    /// Records when identity records were last used, in Unix milliseconds. Times older than the recorded time
    /// are ignored, and so are records that do not exist.
    pub async fn record_last_uses(&self, uses: &[(String, u64)]) -> Result<(), ObjectError> {
        for uses in uses.chunks(LAST_USES_MAX) {
            self.core.ask_root(root_op::RecordLastUses(uses.to_vec())).await?;
        }
        Ok(())
    }

    /// Returns when each identity record in `names` was last used, in Unix milliseconds, in the same order as
    /// `names`. An entry is `None` if no use was recorded.
    pub async fn last_uses(&self, names: &[String]) -> Result<Vec<Option<u64>>, ObjectError> {
        let mut uses = Vec::new();
        for names in names.chunks(LAST_USES_MAX) {
            let get = |without_majority| root_op::GetLastUses { names: names.to_vec(), without_majority };
            let LastUses(of_page) = self.core.read_root(get).await?;
            uses.extend(of_page);
        }
        Ok(uses)
    }

    /// The records of all jobs. Sends no requests.
    pub fn jobs(&self) -> Arc<JobRecords> {
        self.core.root.state.load().jobs.clone()
    }

    /// Changes the record of a job from `present` to `next`. Fails with `OperationAborted` if the record
    /// differs from `present`. In that case this node has fetched the newest record, so the caller can retry.
    pub async fn change_job(
        &self,
        id: &str,
        present: Option<Bytes>,
        next: Option<Bytes>,
    ) -> Result<(), ObjectError> {
        match self.core.ask_root(root_op::ChangeJob { id: id.to_owned(), present, next }).await {
            Err(Refusal::Object(ObjectError::OperationAborted)) => {
                self.core.refresh_root().await?;
                Err(ObjectError::OperationAborted)
            }
            answer => Ok(answer?),
        }
    }

    /// Fails with `Conflict` unless all nodes use the same deployment secret.
    pub async fn check_same_secret(&self) -> Result<(), ObjectError> {
        let own = self.core.keys.secrets.fingerprint();
        let reports = self.core.all_other_node_reports().await?;
        if let Some((node, _)) = reports.iter().find(|(_, report)| report.secret != own) {
            return Err(ObjectError::Conflict(format!(
                "node {} uses another secret than this node: reload the cluster file on both, and check their logs",
                self.core.map.node(*node).name
            )));
        }
        Ok(())
    }

    /// Returns whether the deployment's secret has to be replaced, as far as this node knows.
    pub fn secret_state(&self) -> SecretState {
        self.core.secret_state()
    }

    /// Begins or continues the replacement of the deployment's secret, up to the point at which the former
    /// secret only decrypts. Replaces the deployment key if the former secret decrypts that key. Fails with
    /// `Conflict` unless all nodes answer and keep the cluster file in their folders.
    pub async fn switch_secret(&self) -> Result<SwitchedSecret, ObjectError> {
        self.core.switch_secret().await
    }

    /// Removes the former secret from the cluster files of all nodes. The caller must first have re-encrypted
    /// all stored secrets with [`super::sealer::Sealer::renew`].
    pub async fn drop_former_secret(&self, switched: SwitchedSecret) -> Result<(), ObjectError> {
        self.core.drop_former_secret(switched).await
    }

    /// Stores copies of the deployment key that are encrypted with this node's current master keys, so that
    /// those master keys can decrypt the objects. Fails with `NoMasterKey`.
    pub async fn add_master_keys(&self) -> Result<(), ObjectError> {
        self.core.add_own_copies().await
    }

    /// Removes the deployment key's encrypted copies for the master keys that are no longer in use, so that
    /// those master keys cannot decrypt anything afterwards. Fails with `NoMasterKey`, or with `Conflict` if
    /// another node may still need such a copy.
    ///
    /// Like the functions that replace, retire or set aside a key, this function first makes all nodes read
    /// their master keys again, and fails with `Conflict` if a node cannot do that.
    pub async fn drop_former_master_keys(&self) -> Result<(), ObjectError> {
        self.core.reload_all_master_keys().await?;
        self.core.drop_former_copies().await
    }

    /// Creates a new deployment key, which only the current master keys can decrypt. The new key encrypts the
    /// data keys of all later versions and uploads, and the former keys still decrypt the existing data keys.
    /// Fails with `NoMasterKey`. Fails with `Conflict` unless all nodes report the same master keys.
    pub async fn replace_deployment_key(&self) -> Result<ReplacedKey, ObjectError> {
        self.core.reload_all_master_keys().await?;
        self.core.replace_deployment_key().await
    }

    /// Returns the master keys that this node found in its data folders at its start.
    pub fn stored_keys(&self) -> &StoredKeys {
        &self.core.keys.master.stored
    }

    /// Fails with `NoMasterKey` if a disk of this node reveals the key for new encrypted objects, unless the
    /// operator has accepted that. Sends no requests.
    pub fn check_stored_key(&self) -> Result<(), ObjectError> {
        self.core.check_stored_key()
    }

    /// Fails with `NoMasterKey` if the deployment has no deployment key yet, and this node has no master key
    /// with which it may create one. Sends no requests if the node has such a master key.
    pub async fn check_key_for_uploads(&self) -> Result<(), ObjectError> {
        self.core.check_key_for_uploads().await
    }

    /// Fails with `Conflict` if the deployment [uses encryption](Store::uses_encryption) and
    /// [`Store::check_stored_key`] fails. The format level cannot be raised then.
    pub fn check_stored_key_for_upgrade(&self) -> Result<(), ObjectError> {
        self.core.check_stored_key_for_upgrade()
    }

    /// Returns whether the deployment may have encrypted objects with a deployment key, or has a setting that
    /// needs one. Sends no requests.
    pub fn uses_encryption(&self) -> bool {
        self.core.uses_encryption()
    }

    /// Replaces the deployment key with a key that no stored master key decrypts. The key files in the data
    /// folders are not needed afterwards. Fails like [`Store::replace_deployment_key`], and with `Conflict`
    /// if this node is a gateway, or still encrypts with a stored key.
    pub async fn retire_stored_keys(&self) -> Result<ReplacedKey, ObjectError> {
        self.core.reload_all_master_keys().await?;
        self.core.retire_stored_keys().await
    }

    /// Creates a new deployment key after the master keys were lost. The previous deployment keys stay
    /// stored, and decrypt their objects again if the nodes get one of the lost master keys back. Fails with
    /// `Conflict` unless all nodes report the same master keys and none of these
    /// decrypts the deployment key.
    pub async fn set_aside_deployment_key(&self) -> Result<ReplacedKey, ObjectError> {
        self.core.reload_all_master_keys().await?;
        self.core.set_aside_deployment_key().await
    }

    /// Returns how many deployment keys were set aside because their master keys were lost. Sends no
    /// requests.
    pub fn count_keys_set_aside(&self) -> usize {
        let state = self.core.root.state.load();
        state.sealed_key.as_deref().and_then(KeyRecord::parse).map_or(0, |record| record.lost_key_count())
    }

    /// Returns the names of the keys in the external key management service (KMS) that objects have used.
    pub fn service_key_names(&self) -> Vec<String> {
        self.core.service_key_names()
    }

    /// Fails unless this node can encrypt objects with the SSE-KMS key `key_id`.
    pub async fn check_kms_key(&self, key_id: &str) -> Result<(), ObjectError> {
        self.core.check_kms_key(key_id).await
    }
}
