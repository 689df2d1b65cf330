//! Replaces the deployment's key.
//!
//! What must hold: the new key is encrypted only with master keys that all nodes have now, so a master key that was replaced does not
//! lead to it. No data key is encrypted with it before it is committed.

use crate::api::{ObjectError, ReplacedKey};
use crate::body::encryption::{DeploymentKey, KeyRecord};
use crate::core::Core;
use crate::map::{CoreId, NodeIndex};
use crate::net::message::{request, root_op};
use crate::records::format_level::REPLACED_KEY;
use crate::records::root_state::RootQuery;
use crate::times;
use futures::future::join_all;
use std::rc::Rc;

impl Core {
    /// See [`crate::object::store::Store::replace_deployment_key`].
    pub(crate) async fn replace_deployment_key(self: &Rc<Self>) -> Result<ReplacedKey, ObjectError> {
        self.refresh_root().await?;
        REPLACED_KEY.check(&self.map.topology())?;
        let masters = self.common_master_keys().await?;
        self.deployment_key().await?;
        let present = self.root.state.load().sealed_key.clone();
        let keys = present.as_deref().and_then(|record| KeyRecord::parse(record)?.open(&masters));
        let next = DeploymentKey::of_random(std::array::from_fn(|_| self.env.random_id()));
        let keys = keys.ok_or(ObjectError::NoMasterKey)?.replaced_by(next, self.wall_unix_ms())?;
        let answer = self.ask_root(root_op::SetKey { present, sealed: keys.record(&masters) }).await;
        // The record decides, not the answer: a request that was sent again conflicts with its own first attempt.
        self.refresh_root().await?;
        let state = self.root.state.load_full();
        let record = state.sealed_key.as_deref().and_then(KeyRecord::parse);
        let Some(key) = record.filter(|record| keys.are_of(record)).map(|record| record.status()) else {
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

    /// Whether a node says in time that it has this version of the root group's state.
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
