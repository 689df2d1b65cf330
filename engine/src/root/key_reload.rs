//! Takes new master keys while the nodes run.
//!
//! What must hold:
//! - A node with disks that has reloaded its master keys encrypts the deployment key with them, so that its
//!   next start can decrypt the key. A reload removes no copy of the deployment key.
//! - Before a command removes copies, every node reads its master keys again. So the copies that stay are
//!   those for the keys of the next start.
//! - No node knows the gateways, so a gateway reloads by itself when its keys stop decrypting.

use crate::api::ObjectError;
use crate::core::Core;
use crate::map::NodeIndex;
use crate::net::message::request;
use crate::records::format_level::LEVEL_OF_KEY_RELOAD;
use crate::times;
use futures::future::join_all;
use std::rc::Rc;
use std::sync::mpsc::TryRecvError;

impl Core {
    /// Reads this node's master keys again. Returns false if that fails or takes too long.
    async fn read_master_keys(&self) -> bool {
        let Some(outcome) = self.keys.master.given.as_ref().and_then(|given| given.reload()) else {
            return true;
        };
        let end = self.env.now().after(times::KEY_RELOAD_MAX);
        loop {
            match outcome.try_recv() {
                Err(TryRecvError::Empty) if self.env.now() < end => self.env.sleep(times::POLL_FAST).await,
                outcome => return outcome == Ok(true),
            }
        }
    }

    /// Adds copies of the deployment key for this node's master keys, if the node has disks and can decrypt
    /// the deployment key.
    async fn add_copies_after_reload(self: &Rc<Self>) -> Result<(), ObjectError> {
        if self.map.disks_of(self.map.own).next().is_none() {
            return Ok(());
        }
        self.refresh_root().await?;
        let sealed = self.root.state.load().sealed_key.clone();
        if sealed.is_some_and(|sealed| self.with_own_copies(&sealed).is_ok()) {
            self.add_own_copies().await?;
        }
        Ok(())
    }

    /// Reads this node's master keys again, and adds copies of the deployment key for them. Returns false if
    /// the keys cannot be read.
    pub(crate) async fn reload_master_keys(self: &Rc<Self>) -> bool {
        let is_read = self.read_master_keys().await;
        // The change fails if another node has added the same copies first. `follow_master_keys` repeats it
        // after any other failure.
        if is_read && let Err(error) = self.add_copies_after_reload().await {
            tracing::debug!(%error, "the deployment's key was not encrypted with the reloaded master keys");
        }
        is_read
    }

    /// Runs [`Core::reload_master_keys`] on all nodes, or only on this node while the format level is too low
    /// for the request. Fails with `Conflict` if a node does not answer, or cannot read its keys.
    pub(crate) async fn reload_all_master_keys(self: &Rc<Self>) -> Result<(), ObjectError> {
        self.refresh_root().await?;
        let mut nodes = vec![self.map.own];
        if self.map.topology().level >= LEVEL_OF_KEY_RELOAD {
            nodes.extend(self.all_other_node_reports().await?.into_keys());
        }
        join_all(nodes.into_iter().map(|node| self.reload_master_keys_of(node))).await.into_iter().collect()
    }

    async fn reload_master_keys_of(self: &Rc<Self>, node: NodeIndex) -> Result<(), ObjectError> {
        let answer = if node == self.map.own {
            Ok(self.reload_master_keys().await)
        } else {
            let timeout = times::KEY_RELOAD_MAX + times::QUESTION_TIMEOUT;
            self.nodes.ask_node(node, request::ReloadMasterKeys, timeout).await
        };
        // The reason is only logged, because it can quote a key command with its credentials.
        let problem = match answer {
            Ok(true) => return Ok(()),
            Ok(false) => "cannot read its master keys again, and its log says why",
            Err(_) => "does not answer",
        };
        let name = if node == self.map.own {
            "this node".to_owned()
        } else {
            format!("node {}", self.map.node(node).name)
        };
        Err(ObjectError::Conflict(format!(
            "{name} {problem}; no key was dropped or replaced, so repeat the command when that is mended"
        )))
    }
}

/// Starts the task that adds copies of the deployment key after a reload, and that reloads the master keys
/// while they do not decrypt the deployment key.
pub(crate) fn follow_master_keys(core: &Rc<Core>) {
    let given = core.keys.master.given.clone();
    let Some(given) = given.filter(|given| core.number == 0 && given.has_source()) else { return };
    let core = core.clone();
    core.env.clone().spawn(async move {
        let mut changes_with_copies = 0;
        let mut next_reload = core.env.now();
        loop {
            core.env.sleep_periodic(times::POLL).await;
            let changes = given.changes();
            if changes != changes_with_copies {
                let added = core.add_copies_after_reload().await;
                if core.attempted("encrypt the deployment's key with new master keys", "", added).is_some() {
                    changes_with_copies = changes;
                }
            }
            if !core.lacks_master_key() {
                next_reload = core.env.now();
            } else if core.env.now() >= next_reload {
                core.reload_master_keys().await;
                next_reload = core.env.now().after(times::KEY_RELOAD_INTERVAL);
            }
        }
    });
}
