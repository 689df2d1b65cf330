//! Replaces the deployment key, even if its master keys are lost.
//!
//! What must hold:
//! - The new key is encrypted only with the master keys that all nodes currently have, so a replaced master
//!   key cannot decrypt it.
//! - No data key is encrypted with the new key before the new key is committed.

use crate::api::{ObjectError, ReplacedKey};
use crate::body::encryption::{DeploymentKey, DeploymentKeys, KeyRecord, MasterKeys};
use crate::core::Core;
use crate::map::{CoreId, NodeIndex};
use crate::net::message::{request, root_op};
use crate::records::root_state::RootQuery;
use crate::stats::report::{KEY_ONLY_IN_MEMORY, work};
use crate::times;
use bytes::Bytes;
use futures::future::join_all;
use std::rc::Rc;

impl Core {
    /// Replaces the deployment key with a new random key. See
    /// [`crate::object::store::Store::replace_deployment_key`].
    pub(crate) async fn replace_deployment_key(self: &Rc<Self>) -> Result<ReplacedKey, ObjectError> {
        self.refresh_root().await?;
        let masters = self.common_master_keys().await?;
        self.deployment_key().await?;
        let present = self.root.state.load().sealed_key.clone();
        let keys = present.as_deref().and_then(|record| KeyRecord::parse(record)?.open(&masters));
        let next = DeploymentKey::of_random(std::array::from_fn(|_| self.env.random_id()));
        let keys = keys.ok_or(ObjectError::NoMasterKey)?.replaced_by(next, self.wall_unix_ms())?;
        self.commit_keys(present, &keys, &masters).await
    }

    /// Sets aside a deployment key whose master keys are lost, and continues with a new key. See
    /// [`crate::object::store::Store::set_aside_deployment_key`].
    pub(crate) async fn set_aside_deployment_key(self: &Rc<Self>) -> Result<ReplacedKey, ObjectError> {
        let refused = |why: &str| Err(ObjectError::Conflict(why.to_owned()));
        self.refresh_root().await?;
        let masters = match self.keys.master.get() {
            Err(ObjectError::NoMasterKey) => {
                return refused("this node has no master key: first give all nodes a new one");
            }
            masters => masters?,
        };
        let present = self.root.state.load().sealed_key.clone();
        let Some(record) = present.as_deref().and_then(KeyRecord::parse) else {
            return refused("the deployment has no key yet, so none is lost");
        };
        if record.open(&masters).is_some() {
            return refused(
                "the master key is not lost, because this node has it: give it to the nodes that do not have it",
            );
        }
        if self.known_keys().is_some_and(|keys| keys.are_of(&record)) {
            return refused(
                "this node can still decrypt objects until it is restarted: put the former secret back, or download the objects first",
            );
        }
        for (node, report) in self.all_other_node_reports().await? {
            if report
                .failing
                .get(work::DECRYPT_KEY)
                .is_some_and(|failing| failing.error == KEY_ONLY_IN_MEMORY)
            {
                return refused(&format!(
                    "node {} can still decrypt objects until it is restarted: put the former secret back, or download the objects from that node first",
                    self.map.node(node).name
                ));
            }
            if report.master_keys != masters.fingerprints() || !report.failing.contains_key(work::DECRYPT_KEY)
            {
                return refused(&format!(
                    "the master key may not be lost: node {} has other master keys than this node, or \
                     still waits for them; first give all nodes the same master keys",
                    self.map.node(node).name
                ));
            }
        }
        self.check_stored_key_of(None)?;
        let next = DeploymentKey::of_random(std::array::from_fn(|_| self.env.random_id()));
        let keys = record.set_aside_for(next, self.wall_unix_ms())?;
        self.commit_keys(present.clone(), &keys, &masters).await
    }

    /// Replaces the key record `present` with `keys`, and waits a limited time for the other nodes to confirm
    /// the change. The result lists the nodes that have not confirmed it.
    async fn commit_keys(
        self: &Rc<Self>,
        present: Option<Bytes>,
        keys: &DeploymentKeys,
        masters: &MasterKeys,
    ) -> Result<ReplacedKey, ObjectError> {
        let answer = self.ask_root(root_op::SetKey { present, sealed: keys.record(masters) }).await;
        // Success is judged by the stored record, and not by the reply, because a resent request conflicts
        // with its own first attempt.
        self.refresh_root().await?;
        let state = self.root.state.load_full();
        let record = state.sealed_key.as_deref().and_then(KeyRecord::parse);
        let is_new =
            |record: &KeyRecord<'_>| record.open(masters).is_some_and(|stored| stored.has_same_current(keys));
        let Some(key) = record.filter(is_new).map(|record| record.status()) else {
            answer?;
            return Err(ObjectError::Conflict("the key was replaced once more in the meantime".to_owned()));
        };
        let version = state.version;
        let confirmations = self.map.other_nodes().map(|node| async move {
            (!self.confirms(node, version).await).then(|| self.map.node(node).name.clone())
        });
        let late_nodes = join_all(confirmations.collect::<Vec<_>>()).await.into_iter().flatten().collect();
        Ok(ReplacedKey { key, late_nodes })
    }

    /// Returns whether `node` confirms, within the timeout, that it has `version` of the root group's state.
    async fn confirms(&self, node: NodeIndex, version: u64) -> bool {
        let request = request::GetRoot(RootQuery { known: version - 1, ..RootQuery::default() });
        let end = self.env.now().after(times::NODE_FOUND_AFTER_MAX);
        while self.env.now() < end {
            let answer =
                self.nodes.ask(CoreId { node, core: 0 }, request.clone(), times::QUESTION_TIMEOUT).await;
            if matches!(answer, Ok(Some(update)) if !update.is_partial) {
                return true;
            }
            self.env.sleep(times::QUESTION_TIMEOUT).await;
        }
        false
    }
}
