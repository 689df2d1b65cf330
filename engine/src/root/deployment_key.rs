//! The deployment key, which encrypts the data keys of bodies, and is itself stored encrypted with a master
//! key. For KMS keys that clients name, a [key service](crate::body::key_service) may provide other keys in
//! place of the deployment key.
//!
//! What must hold:
//! - The key is created once, and is [replaced](super::key_replacement) only on an administrator's request. A
//!   node that learns late of a replacement can still read data that the new key encrypts.
//! - Every new leader adds copies of the key that are encrypted with its own master keys.
//! - Copies are removed only on an administrator's request, because nodes may have different master keys, by
//!   mistake or during a replacement.
//! - A node that is waiting for its master keys refuses only the requests that need them.

use super::serve;
use crate::api::{
    CustomerKey, DeploymentKeyStatus, Encryption, EncryptionScheme, IdentityChange, ObjectError,
};
use crate::body::encryption::{self, DataKey, DeploymentKey, DeploymentKeys, KeyRecord, MasterKeys};
use crate::body::key_service::KeyServiceError;
use crate::core::Core;
use crate::net::message::{Refusal, RootOp, root_op};
use crate::records::manifest::{ChunkOwner, SealedKey};
use crate::records::root_state::RootState;
use crate::times;
use buckets_ring::id::GroupId;
use bytes::Bytes;
use std::rc::Rc;

/// The name prefix of the identity records that store the keys of a key service, in encrypted form.
const SERVICE_KEY_RECORDS: &str = "kms-key/";

/// Extracts the key name from a KMS key id. Clients send `NAME`, `alias/NAME`, or an ARN that ends in one of
/// these forms. MinIO's ARN is `arn:aws:kms:NAME`.
fn service_key_name(key_id: &str) -> &str {
    key_id.rsplit(['/', ':']).next().unwrap_or_default()
}

/// Returns the name of the key that a key service may hold for `key_id`, and the name of the record that
/// stores this key. Returns `None` for the default key, which is selected by an empty name or by
/// `alias/aws/s3`.
pub(crate) fn service_key_record(key_id: &str) -> Option<(&str, String)> {
    let name = service_key_name(key_id);
    let is_default = name.is_empty() || key_id.ends_with("alias/aws/s3");
    (!is_default).then(|| (name, format!("{SERVICE_KEY_RECORDS}{name}")))
}

fn service_failure(name: &str, error: KeyServiceError) -> ObjectError {
    match error {
        KeyServiceError::Refused(why) => ObjectError::KeyRefused(format!("{name}: {why}")),
        KeyServiceError::Unavailable(why) => ObjectError::Unavailable(format!("the key service: {why}")),
    }
}

impl Core {
    /// Creates the data key of a new version, and its stored form. Fails with `NoMasterKey`, `KeyRefused` or
    /// `Unavailable`.
    pub(crate) async fn new_data_key(
        self: &Rc<Self>,
        encryption: &Encryption,
        owner: &ChunkOwner,
    ) -> Result<(DataKey, SealedKey), ObjectError> {
        let scheme = encryption.scheme();
        let key = match self.service_key(&scheme, true).await? {
            Some(key) => Some(key),
            None => self.key_for(&scheme).await?,
        };
        let new_key = || {
            let random = std::array::from_fn(|_| self.env.random_id());
            encryption::new_data_key(key.as_ref(), encryption, owner, random)
        };
        let made = new_key()?;
        Ok(match scheme {
            EncryptionScheme::Kms { has_two_layers: true, .. } => encryption::two_layers(made, new_key()?),
            _ => made,
        })
    }

    /// Decrypts the data key of a version. Fails with `WrongKey`, `NoMasterKey`, `KeyRefused` or
    /// `Unavailable`, or with `Internal` if the stored data key is damaged.
    pub(crate) async fn data_key(
        self: &Rc<Self>,
        sealed: &SealedKey,
        owner: &ChunkOwner,
        customer: Option<&CustomerKey>,
    ) -> Result<DataKey, ObjectError> {
        self.open(&sealed.scheme, |key| encryption::data_key(key, sealed, owner, customer)).await
    }

    /// Returns the data key of a version that is being renamed, and the same key encrypted for the new
    /// version. Fails like [`Core::data_key`].
    pub(crate) async fn renamed_data_key(
        self: &Rc<Self>,
        sealed: &SealedKey,
        owners: [&ChunkOwner; 2],
        customer: Option<&CustomerKey>,
    ) -> Result<(DataKey, SealedKey), ObjectError> {
        let salts = std::array::from_fn(|_| self.env.random_id());
        let open =
            |key: Option<&DeploymentKey>| encryption::renamed_data_key(key, sealed, owners, customer, salts);
        self.open(&sealed.scheme, open).await
    }

    /// Encrypts the data key of a version for a copy that shares the version's body. Returns `None` if the
    /// data key cannot be decrypted with the key that would encrypt a new data key, for example because the
    /// deployment key has been replaced.
    pub(crate) async fn shared_data_key(
        self: &Rc<Self>,
        sealed: &SealedKey,
        owners: [&ChunkOwner; 2],
        customer: Option<&CustomerKey>,
    ) -> Result<Option<SealedKey>, ObjectError> {
        let key = match self.service_key(&sealed.scheme, true).await? {
            Some(key) => Some(key),
            None => self.key_for(&sealed.scheme).await?,
        };
        let salts = std::array::from_fn(|_| self.env.random_id());
        Ok(encryption::renamed_data_key(key.as_ref(), sealed, owners, customer, salts)
            .ok()
            .map(|(_, sealed)| sealed))
    }

    /// Calls `open` with each key that may have encrypted a data key of this scheme, until a key fits.
    async fn open<T>(
        self: &Rc<Self>,
        scheme: &EncryptionScheme,
        open: impl Fn(Option<&DeploymentKey>) -> Result<T, ObjectError>,
    ) -> Result<T, ObjectError> {
        if let EncryptionScheme::Customer { .. } = scheme {
            return open(None);
        }
        let if_fits = |key: &DeploymentKey| match open(Some(key)) {
            Err(ObjectError::Internal(_)) => None,
            done => Some(done),
        };
        let mut is_refreshed = false;
        loop {
            // If the key service's key does not fit, the data key may predate the key service, so the
            // deployment keys are tried next.
            if let Some(done) = self.service_key(scheme, false).await?.as_ref().and_then(if_fits) {
                return done;
            }
            if let Some(done) = self.known_keys().and_then(|keys| keys.newest_first().find_map(if_fits)) {
                return done;
            }
            if is_refreshed {
                // No known key fits even after a refresh. Either this node does not have the master key, or
                // the data key is damaged.
                let opened = open(Some(&self.deployment_key().await?));
                if opened.is_err() && self.known_keys().is_some_and(|keys| keys.has_lost_keys()) {
                    return Err(ObjectError::NoMasterKey);
                }
                return opened;
            }
            // Refreshes the root state and retries, because another node may have just created or replaced
            // the key.
            self.refresh_root().await?;
            is_refreshed = true;
        }
    }

    /// Returns the key that the key service holds for the KMS key id in `scheme`, or `None` if it holds no
    /// such key. If `creates` is true, a missing key is created.
    async fn service_key(
        self: &Rc<Self>,
        scheme: &EncryptionScheme,
        creates: bool,
    ) -> Result<Option<DeploymentKey>, ObjectError> {
        let EncryptionScheme::Kms { key_id, .. } = scheme else { return Ok(None) };
        let name = service_key_name(key_id);
        if name.is_empty() && !key_id.is_empty() && creates && self.keys.service.is_some() {
            return Err(ObjectError::KeyRefused(format!("{key_id} does not end with the name of a key")));
        }
        let Some((name, record)) = service_key_record(key_id) else { return Ok(None) };
        let stored = || self.root.state.load().identities.get(&record).cloned();
        let Some(keys) = &self.keys.service else {
            return match stored() {
                None => Ok(None),
                Some(_) => Err(ObjectError::KeyRefused(format!(
                    "a key service has the key {name}, and this node does not know that service ([kms] in the configuration)"
                ))),
            };
        };
        if let Some(key) = keys.known(&self.env, name) {
            return Ok(Some(key));
        }
        let failed = |error| service_failure(name, error);
        if stored().is_none() && creates {
            self.refresh_root().await?;
        }
        if stored().is_none() && creates {
            let next = Some(keys.create(&self.env, name).await.map_err(failed)?);
            let change =
                IdentityChange { name: record.clone(), present: None, next, needs_no_buckets_of: None };
            match self.ask_root(root_op::ChangeIdentities(vec![change])).await {
                // `OperationAborted` means that another node has created the key first.
                Ok(_) | Err(Refusal::Object(ObjectError::OperationAborted)) => {}
                Err(refusal) => return Err(refusal.into()),
            }
            self.refresh_root().await?;
        }
        match stored() {
            Some(sealed) => keys.open(&self.env, name, sealed).await.map(Some).map_err(failed),
            None if creates => Err(ObjectError::Unavailable("the key has not been created yet".to_owned())),
            None => Ok(None),
        }
    }

    /// Whether the key service protects the objects with this SSE-KMS key id. `None` stands for SSE-S3.
    pub(crate) fn is_key_of_service(&self, key_id: Option<&str>) -> bool {
        self.keys.service.is_some() && key_id.and_then(service_key_record).is_some()
    }

    /// The names of the key service's keys that objects have used.
    pub(crate) fn service_key_names(&self) -> Vec<String> {
        let state = self.root.state.load();
        let records = state.identities.range(SERVICE_KEY_RECORDS.to_owned()..);
        records.map_while(|(record, _)| record.strip_prefix(SERVICE_KEY_RECORDS)).map(str::to_owned).collect()
    }

    /// Fails unless this node can use the SSE-KMS key `key_id`. A key of a key service is requested from the
    /// service even if it is cached. If the key does not exist yet, the service generates one as a test, and
    /// the result is discarded.
    pub(crate) async fn check_kms_key(self: &Rc<Self>, key_id: &str) -> Result<(), ObjectError> {
        let name = service_key_name(key_id);
        let is_default = key_id.is_empty() || key_id.ends_with("alias/aws/s3");
        let stored = self.root.state.load().identities.get(&format!("{SERVICE_KEY_RECORDS}{name}")).cloned();
        let asked = match (&self.keys.service, stored) {
            (Some(keys), Some(sealed)) if !is_default => keys.open(&self.env, name, sealed).await.map(drop),
            (Some(keys), None) if !is_default => keys.create(&self.env, name).await.map(drop),
            (None, Some(_)) if !is_default => {
                Err(KeyServiceError::Refused("this node has no [kms] in its configuration".to_owned()))
            }
            _ => return self.deployment_key().await.map(drop),
        };
        asked.map_err(|error| service_failure(name, error))
    }

    /// Returns the deployment key for `scheme`, or `None` if the client provides the key.
    async fn key_for(
        self: &Rc<Self>,
        scheme: &EncryptionScheme,
    ) -> Result<Option<DeploymentKey>, ObjectError> {
        match scheme {
            EncryptionScheme::Customer { .. } => Ok(None),
            EncryptionScheme::S3 | EncryptionScheme::Kms { .. } => {
                let key = self.deployment_key().await?;
                self.use_key_for_objects().await?;
                Ok(Some(key))
            }
        }
    }

    /// Returns the deployment's keys, if this node has decrypted them. The decrypted keys stay cached even if
    /// this node cannot decrypt a newer key record, because other nodes may replace the master keys that
    /// encrypt the record. So the result may be missing the newest key.
    pub(crate) fn known_keys(&self) -> Option<Rc<DeploymentKeys>> {
        let state = self.root.state.load();
        let mut known = self.keys.deployment.borrow_mut();
        if let Some(record) = state.sealed_key.as_deref().and_then(KeyRecord::parse)
            && !known.as_ref().is_some_and(|known| known.are_of(&record))
            && let Some(keys) = self.keys.master.get().ok().and_then(|masters| record.open(&masters))
        {
            *known = Some(Rc::new(keys));
        }
        known.clone()
    }

    /// Returns the key that encrypts new data keys. Returns `None` if this node knows no key, or only a key
    /// that it knows has been replaced.
    pub(crate) fn current_key(&self) -> Option<DeploymentKey> {
        let keys = self.known_keys()?;
        let state = self.root.state.load();
        let is_of = |record| KeyRecord::parse(record).is_some_and(|record| keys.are_of(&record));
        // A missing key record is accepted, because a state that was read without a majority may not contain
        // it.
        state.sealed_key.as_deref().is_none_or(is_of).then_some(keys.current)
    }

    /// Returns the status of the current deployment key as this node knows it, or `None` if no key has been
    /// created yet.
    pub(crate) fn deployment_key_status(&self) -> Option<DeploymentKeyStatus> {
        Some(KeyRecord::parse(self.root.state.load().sealed_key.as_deref()?)?.status())
    }

    /// Returns whether the deployment has a key that this node could not decrypt after a restart. Returns
    /// false while the node is still waiting for a key service to provide its master keys.
    pub(crate) fn lacks_master_key(&self) -> bool {
        let state = self.root.state.load();
        let Some(record) = state.sealed_key.as_deref().and_then(KeyRecord::parse) else { return false };
        match self.keys.master.at_next_start() {
            Ok(masters) => record.open(&masters).is_none(),
            Err(error) => error == ObjectError::NoMasterKey,
        }
    }

    /// The deployment's current key, created when first needed.
    pub(crate) async fn deployment_key(self: &Rc<Self>) -> Result<DeploymentKey, ObjectError> {
        if let Some(key) = self.current_key() {
            return Ok(key);
        }
        let masters = self.keys.master.get()?;
        self.refresh_root().await?;
        if self.root.state.load().sealed_key.is_none() {
            self.check_stored_key_of(None)?;
            let made = DeploymentKey::of_random(std::array::from_fn(|_| self.env.random_id()));
            match self.ask_root(root_op::SetKey { present: None, sealed: masters.seal(&made) }).await {
                // `Conflict` means that another node has created the key first.
                Ok(_) | Err(Refusal::Object(ObjectError::Conflict(_))) => {}
                Err(refusal) => return Err(refusal.into()),
            }
            self.refresh_root().await?;
        }
        match self.current_key() {
            Some(key) => Ok(key),
            None if self.root.state.load().sealed_key.is_some() => Err(ObjectError::NoMasterKey),
            None => Err(ObjectError::Unavailable("the deployment's key has not been created yet".into())),
        }
    }

    /// Returns the key record `sealed` with additional copies of the deployment key, encrypted with this
    /// node's master keys. Fails if this node cannot decrypt the record.
    pub(super) fn with_own_copies(&self, sealed: &[u8]) -> Result<Bytes, ObjectError> {
        let masters = self.keys.master.get()?;
        KeyRecord::parse(sealed)
            .and_then(|record| record.with_copies_for(&masters))
            .ok_or(ObjectError::NoMasterKey)
    }

    /// Adds copies of the deployment key that are encrypted with this node's current master keys.
    pub(crate) async fn add_own_copies(self: &Rc<Self>) -> Result<(), ObjectError> {
        self.refresh_root().await?;
        let Some(present) = self.root.state.load().sealed_key.clone() else { return Ok(()) };
        let sealed = self.with_own_copies(&present)?;
        if sealed != present {
            self.ask_root(root_op::SetKey { present: Some(present), sealed }).await?;
        }
        Ok(())
    }

    /// Returns the master keys of this node. Fails with `Conflict` unless all other nodes report the same
    /// master keys.
    pub(super) async fn common_master_keys(self: &Rc<Self>) -> Result<MasterKeys, ObjectError> {
        let masters = self.keys.master.get()?;
        let present = masters.fingerprints();
        let reports = self.all_other_node_reports().await?;
        if let Some((node, _)) = reports.iter().find(|(_, report)| report.master_keys != present) {
            return Err(ObjectError::Conflict(format!(
                "node {} has other master keys than this node: first give all nodes only the new \
                 master key, and reload them. Otherwise, that node would add the old key again, or could \
                 not decrypt objects after its next start",
                self.map.node(*node).name
            )));
        }
        Ok(masters)
    }

    /// Removes all copies of the deployment key, except for the copies that are encrypted with the master
    /// keys of this node or of the root group's leader. Fails with `Conflict` if another node may need a
    /// former copy.
    pub(crate) async fn drop_former_copies(self: &Rc<Self>) -> Result<(), ObjectError> {
        let masters = self.common_master_keys().await?;
        self.refresh_root().await?;
        let Some(present) = self.root.state.load().sealed_key.clone() else { return Ok(()) };
        if self.keys.master.stored_key_opens(&present) && !self.keys.master.encrypts_with_stored() {
            return Err(ObjectError::Conflict(
                "the former master key lies in the data folders, beside records that it decrypts, so the deployment's key has to be \
                 replaced, too: run `bucketsctl master-key retire-stored`"
                    .to_owned(),
            ));
        }
        let keys = KeyRecord::parse(&present).and_then(|record| record.open(&masters));
        let refusal = "the master keys of the nodes do not decrypt the deployment's key: put the former key back in place of \
                       the new key on all nodes, and reload them; then begin the change again, as \"Change the master key\" in \
                       docs/reference/encryption.md says, and restart no node until this command has succeeded";
        let sealed = keys.ok_or_else(|| ObjectError::Conflict(refusal.to_owned()))?.record(&masters);
        self.ask_root(root_op::SetKey { present: Some(present), sealed }).await?;
        Ok(())
    }
}

/// Adds a copy of the deployment key that is encrypted with the master keys of this node. Every new leader of
/// the root group does this. So a master key that no [reload](super::key_reload) can change is replaced by
/// restarting the nodes with both the old and the new key, and then with only the new key.
pub(super) async fn renew(core: &Rc<Core>, state: &RootState) -> Result<(), Refusal> {
    if !core.keys.master.are_awaited() {
        return add_copies(core, state).await;
    }
    // Waits for the master keys in a separate task, so that the new leader's other work is not delayed.
    let core = core.clone();
    core.env.clone().spawn(async move {
        while core.keys.master.are_awaited() {
            core.env.sleep(times::POLL).await;
        }
        // Stops if another core has become the leader, because that leader adds its own copies.
        while core.lead(GroupId::ROOT).is_ok() {
            let state = core.root.state.load_full();
            let added = add_copies(&core, &state).await;
            if core.attempted("encrypt the deployment's key with the master keys", "", added).is_some() {
                return;
            }
            core.env.sleep(times::POLL).await;
        }
    });
    Ok(())
}

async fn add_copies(core: &Rc<Core>, state: &RootState) -> Result<(), Refusal> {
    let (Some(sealed), Ok(masters)) = (&state.sealed_key, core.keys.master.get()) else { return Ok(()) };
    let Some(renewed) = KeyRecord::parse(sealed).and_then(|record| record.with_copies_for(&masters)) else {
        tracing::error!(
            "none of this node's master keys can decrypt the deployment's key, so it cannot read encrypted \
             objects: if the master key was replaced, put the former key back, and reload the node (restart it if \
             the key is in a variable); `bucketsctl info` says what to do in other cases"
        );
        return Ok(());
    };
    if renewed != *sealed {
        serve(core, RootOp::SetKey { present: Some(sealed.clone()), sealed: renewed }).await?;
        tracing::info!("the deployment's key is now also encrypted with the master keys of this node");
    }
    Ok(())
}
