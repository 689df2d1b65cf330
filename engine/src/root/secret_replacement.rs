//! Replaces the deployment's secret in the cluster files that the nodes keep in their folders.
//!
//! The node that gets the command leads all nodes through the [steps](SecretStep). Before each step, it stores
//! that step in a record of the root group. The record contains only a fingerprint of the new secret, because
//! logs and disks keep outdated records.
//!
//! What must hold:
//! - The record moves to the next step only after every node has flushed the present step. So all nodes can
//!   connect to each other after a crash at any point, and any node can continue the replacement.
//! - The record changes only by compare-and-swap, and a node refuses a step with an outdated revision. So two
//!   commands at once, or a late message, cannot leave the nodes with different secrets.
//! - A node drops the former secret only if that secret no longer decrypts the deployment key. The front end
//!   re-encrypts all other stored secrets between [`Core::switch_secret`] and [`Core::drop_former_secret`].

use crate::api::{ObjectError, SecretState};
use crate::body::secrets::fingerprint;
use crate::core::Core;
use crate::map::NodeIndex;
use crate::net::message::{Refusal, request};
use crate::net::peers::SecretFile;
use crate::records::format_level::REPLACED_SECRET;
use crate::times;
use buckets_rpc::secret_transfer::{self, TransferKey};
use buckets_rpc::secrets::{SecretChange, SecretStep, SharedSecrets};
use buckets_rpc::session::Secret;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::sync::Arc;

/// The name of the identity record that exists while the secret is being replaced.
const RECORD: &str = "cluster-secret";

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    #[serde(with = "StoredStep")]
    step: SecretStep,
    /// The revision that the cluster files have after this step.
    revision: u64,
    /// The fingerprint of the new secret.
    fingerprint: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "SecretStep", rename_all = "camelCase")]
enum StoredStep {
    Offer,
    Use,
    RefuseFormer,
    DropFormer,
}

/// A replacement in which all nodes use the new secret, and use the former secret only to decrypt.
pub struct SwitchedSecret {
    /// Whether an earlier command has chosen the new secret. That secret may have leaked since then.
    pub is_resumed: bool,
    record: Record,
    new: Secret,
}

impl Core {
    /// See [`crate::object::store::Store::secret_state`].
    pub(crate) fn secret_state(&self) -> SecretState {
        if self.root.state.load().identities.contains_key(RECORD) {
            SecretState::BeingReplaced
        } else if self.keys.secrets.source().is_some_and(|secrets| secrets.load().is_from_password) {
            SecretState::FromPassword
        } else {
            SecretState::Settled
        }
    }

    /// See [`crate::object::store::Store::switch_secret`].
    pub(crate) async fn switch_secret(self: &Rc<Self>) -> Result<SwitchedSecret, ObjectError> {
        self.refresh_root().await?;
        let present = self.secret_record()?;
        let is_new = present.is_none();
        self.check_secret_file(is_new).map_err(|why| conflict(format!("this node {why}")))?;
        REPLACED_SECRET.check(&self.map.topology())?;
        for node in self.map.other_nodes().collect::<Vec<_>>() {
            self.until_answered(node, async || self.transfer_key_of(node, is_new).await).await?;
        }

        let sealed = self.root.state.load().sealed_key.clone();
        if is_new && sealed.is_some_and(|sealed| self.keys.master.stored_key_opens(&sealed)) {
            // The deployment key will be replaced, which needs the same master keys on all nodes.
            self.common_master_keys().await?;
        }

        let (mut record, new) = self.begin_or_resume(present).await?;
        let is_resumed = record.step != SecretStep::Offer;
        loop {
            self.spread_step(record, &new).await?;
            record = match record.step {
                SecretStep::Offer => self.advance(record, SecretStep::Use).await?,
                SecretStep::Use => {
                    self.env.sleep(times::RECONNECT_WITH_NEW_SECRET).await;
                    self.advance(record, SecretStep::RefuseFormer).await?
                }
                SecretStep::RefuseFormer | SecretStep::DropFormer => break,
            };
        }
        // Outdated records on the disks keep the deployment key in the form that the former secret decrypts.
        // So another copy of the same key would protect nothing.
        if self.former_secret_opens_key().await? {
            self.replace_deployment_key().await?;
        }
        Ok(SwitchedSecret { is_resumed, record, new })
    }

    /// See [`crate::object::store::Store::drop_former_secret`].
    pub(crate) async fn drop_former_secret(
        self: &Rc<Self>,
        SwitchedSecret { mut record, new, .. }: SwitchedSecret,
    ) -> Result<(), ObjectError> {
        if record.step != SecretStep::DropFormer {
            record = self.advance(record, SecretStep::DropFormer).await?;
            self.spread_step(record, &new).await?;
        }
        self.swap_secret_record(Some(record), None).await
    }

    /// Returns the step to take first, and the new secret. A secret that was only offered is replaced by
    /// another one, because no node uses it, and this node may never have received it.
    async fn begin_or_resume(
        self: &Rc<Self>,
        present: Option<Record>,
    ) -> Result<(Record, Secret), ObjectError> {
        let own = self.secret_file().map_err(conflict)?.1.load();
        let differs = || {
            conflict(
                "the cluster file of this node does not fit the replacement that has begun: send the command to another node",
            )
        };
        let revision = match present {
            Some(record) if record.step != SecretStep::Offer => {
                let new = own.decrypting().find(|secret| fingerprint(secret) == record.fingerprint);
                return Ok((record, new.ok_or_else(differs)?.clone()));
            }
            Some(record) if own.revision > record.revision => return Err(differs()),
            Some(record) => record.revision + 1,
            None => own.revision + 1,
        };
        let Ok(new) = Secret::new([self.env.random_id(), self.env.random_id()].as_flattened()) else {
            unreachable!("32 bytes are long enough for a secret")
        };
        let record = Record { step: SecretStep::Offer, revision, fingerprint: fingerprint(&new) };
        self.swap_secret_record(present, Some(record)).await?;
        Ok((record, new))
    }

    async fn advance(self: &Rc<Self>, present: Record, step: SecretStep) -> Result<Record, ObjectError> {
        let next = Record { step, revision: present.revision + 1, ..present };
        self.swap_secret_record(Some(present), Some(next)).await?;
        Ok(next)
    }

    fn secret_record(&self) -> Result<Option<Record>, ObjectError> {
        let state = self.root.state.load();
        let parsed = state.identities.get(RECORD).map(|bytes| serde_json::from_slice(bytes)).transpose();
        parsed.map_err(|error| ObjectError::Internal(format!("the record {RECORD} is damaged: {error}")))
    }

    async fn swap_secret_record(
        self: &Rc<Self>,
        present: Option<Record>,
        next: Option<Record>,
    ) -> Result<(), ObjectError> {
        let encode = |record: Option<Record>| Some(Bytes::from(serde_json::to_vec(&record?).ok()?));
        if self.swap_record(RECORD, encode(present), encode(next)).await? {
            return Ok(());
        }
        Err(conflict("another command is replacing the secret"))
    }

    /// Takes the step of `record` on every node, one node at a time.
    async fn spread_step(self: &Rc<Self>, record: Record, new: &Secret) -> Result<(), ObjectError> {
        let Record { step, revision, .. } = record;
        self.change_secret(SecretChange { step, revision, new: new.clone() }).await?;
        for node in self.map.other_nodes().collect::<Vec<_>>() {
            let send = async || {
                let key = self.transfer_key_of(node, false).await?;
                let sealed = secret_transfer::seal(new, &key).ok_or(Refusal::Unknown)?.into();
                let request = request::ChangeSecret { step, revision, sealed };
                self.nodes.ask_node(node, request, times::REQUEST_TIMEOUT).await
            };
            self.until_answered(node, send).await?;
        }
        Ok(())
    }

    async fn transfer_key_of(&self, node: NodeIndex, is_new: bool) -> Result<Bytes, Refusal> {
        let request = request::GetTransferKey { is_new };
        self.nodes.ask_node(node, request, times::QUESTION_TIMEOUT).await?.0.ok_or(Refusal::Unknown)
    }

    /// Repeats `request` for a while, because a step may close the connection that carries its reply.
    async fn until_answered<T>(
        &self,
        node: NodeIndex,
        request: impl AsyncFn() -> Result<T, Refusal>,
    ) -> Result<T, ObjectError> {
        let name = &self.map.node(node).name;
        let end = self.env.now().after(times::NODE_FOUND_AFTER_MAX);
        loop {
            match request().await {
                Ok(answer) => return Ok(answer),
                Err(Refusal::Object(ObjectError::Conflict(why))) => return Err(conflict(why)),
                Err(_) if self.env.now() < end => self.env.sleep(times::POLL).await,
                Err(_) => {
                    return Err(conflict(format!(
                        "replacing the secret needs all nodes, and node {name} does not answer: start it, and repeat the command"
                    )));
                }
            }
        }
    }

    /// Serves [`request::GetTransferKey`].
    pub(crate) fn new_transfer_key(&self, is_new: bool) -> Result<Bytes, ObjectError> {
        self.check_secret_file(is_new).map_err(|why| self.conflict_of_node(why))?;
        let key = TransferKey::generate();
        let public = Bytes::copy_from_slice(&key.public());
        self.keys.transfer.set(Some(key));
        Ok(public)
    }

    /// Serves [`request::ChangeSecret`].
    pub(crate) async fn receive_secret(
        self: &Rc<Self>,
        step: SecretStep,
        revision: u64,
        sealed: &[u8],
    ) -> Result<(), ObjectError> {
        let new = self.keys.transfer.take().and_then(|key| key.open(sealed));
        let new = new.ok_or_else(|| ObjectError::Unavailable("the secret is for another key".to_owned()))?;
        self.change_secret(SecretChange { step, revision, new }).await
    }

    /// Takes a step on this node.
    async fn change_secret(self: &Rc<Self>, change: SecretChange) -> Result<(), ObjectError> {
        let (file, _) = self.secret_file().map_err(|why| self.conflict_of_node(why))?;
        // This check also fetches the re-encrypted secrets, which the node needs from now on.
        if change.step == SecretStep::DropFormer && self.former_secret_opens_key().await? {
            return Err(self.conflict_of_node(
                "still needs the former secret for the deployment's key: repeat the command",
            ));
        }
        match self.env.called_back(times::SECRET_FILE_TIMEOUT, |done| file.change(change, done)).await {
            Some(Ok(())) => Ok(()),
            Some(Err(why)) => Err(self.conflict_of_node(&format!("cannot change its cluster file: {why}"))),
            None => Err(ObjectError::Unavailable("the cluster file has not been written yet".to_owned())),
        }
    }

    async fn former_secret_opens_key(self: &Rc<Self>) -> Result<bool, ObjectError> {
        self.refresh_root().await?;
        let sealed = self.root.state.load().sealed_key.clone();
        Ok(sealed.is_some_and(|sealed| self.keys.master.former_secret_opens(&sealed)))
    }

    /// Returns the cluster file that this node may write, and the secrets from it. An error continues a
    /// sentence about the node.
    fn secret_file(&self) -> Result<(&Arc<dyn SecretFile>, &SharedSecrets), &'static str> {
        let Some(secrets) = self.keys.secrets.source() else {
            return Err("has no cluster file, so there is no secret to replace");
        };
        let Some(file) = &self.keys.secret_file else {
            return Err(
                "does not keep the cluster file in its folders: it is a gateway, its disks are empty, or it has a file of your own, which \
                 Buckets never writes; send the command to a node with disks, or see docs/reference/credentials.md for a file of your own",
            );
        };
        Ok((file, secrets))
    }

    /// Fails unless this node can take part in a replacement. `is_new` is true if no replacement has begun.
    fn check_secret_file(&self, is_new: bool) -> Result<(), &'static str> {
        if self.secret_file()?.1.load().decrypting().count() > 1 && is_new {
            return Err(
                "has a second secret in its cluster file, which stored keys may need: first finish the steps in \
                        docs/reference/credentials.md that have added this secret",
            );
        }
        if !self.map.disks_of(self.map.own).any(|(disk, _)| self.map.in_service(disk)) {
            return Err(
                "has no disk in service, and so cannot store a new secret: repeat the command when its disks are back",
            );
        }
        Ok(())
    }

    fn conflict_of_node(&self, why: &str) -> ObjectError {
        conflict(format!("node {} {why}", self.map.own_node().name))
    }
}

fn conflict(why: impl Into<String>) -> ObjectError {
    ObjectError::Conflict(why.into())
}
