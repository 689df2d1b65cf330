//! Checks that every node and every connected gateway has the deployment key, before that key begins to
//! [encrypt the stored secrets](super::seal).
//!
//! A node puts its proof into its report. A gateway accepts no requests, so it keeps sending its proof to one
//! node, and each node reports the gateways that it has recently heard from.
//!
//! What must hold:
//! - A proof covers only the master keys that the next start of its process would have.
//! - A gateway that sends heartbeats but no proof, as one of an older version does, counts as lacking the key.

use crate::api::{ObjectError, SealState};
use crate::body::encryption::KeyRecord;
use crate::core::Core;
use crate::map::{GatewayReport, KeyProof, NodeState};
use crate::net::message::request;
use crate::records::format_level::LEVEL_OF_KEYED_SEAL;
use crate::stats::report::SealReport;
use crate::times;
use std::rc::Rc;

impl KeyProof {
    /// Whether the process of `other` decrypts the same deployment key, or could decrypt a key that the process
    /// of `self` creates.
    fn is_shared_by(&self, other: &KeyProof) -> bool {
        match self.deployment_key {
            Some(key) => other.deployment_key == Some(key),
            None => !self.master_keys.is_disjoint(&other.master_keys),
        }
    }
}

impl Core {
    fn key_proof(&self) -> KeyProof {
        let Ok(masters) = self.keys.master.at_next_start() else { return KeyProof::default() };
        let state = self.root.state.load();
        let keys = state.sealed_key.as_deref().and_then(|sealed| KeyRecord::parse(sealed)?.open(&masters));
        KeyProof {
            master_keys: masters.fingerprints(),
            deployment_key: keys.map(|keys| keys.current.fingerprint()),
        }
    }

    pub(crate) fn seal_report(&self) -> SealReport {
        SealReport {
            is_due: self.seal_state() == SealState::Due,
            proof: self.key_proof(),
            gateways: self.map.gateways.report(self.env.now()),
        }
    }

    /// See [`crate::object::store::Store::is_seal_switch_due`].
    pub(crate) async fn is_seal_switch_due(self: &Rc<Self>) -> Result<bool, ObjectError> {
        self.refresh_root().await?;
        if self.is_sealed_by_key() {
            return Ok(false);
        }
        let is_due = self.seal_state() == SealState::Due
            || self
                .all_other_node_reports()
                .await?
                .into_values()
                .any(|report| report.seal.is_some_and(|seal| seal.is_due));
        if is_due {
            self.check_key_proofs().await?;
        }
        Ok(is_due)
    }

    /// Fails with `Conflict` unless all nodes and connected gateways have the deployment key. Waits for a
    /// while, because a gateway learns of a new key only from its next heartbeat.
    pub(super) async fn check_key_proofs(self: &Rc<Self>) -> Result<(), ObjectError> {
        let end = self.env.now().after(times::NODE_FOUND_AFTER_MAX);
        while let Some(who) = self.find_process_without_key().await? {
            if self.env.now() >= end {
                return Err(ObjectError::Conflict(format!(
                    "the stored secrets cannot be encrypted with the master key yet, because {who}: all nodes and gateways need this \
                     version and the same master key; then repeat the command"
                )));
            }
            self.env.sleep(times::REPORT_RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns a clause that names a node or gateway that has given no proof.
    async fn find_process_without_key(self: &Rc<Self>) -> Result<Option<String>, ObjectError> {
        let SealReport { proof: own, mut gateways, .. } = self.seal_report();
        if self.keys.master.are_awaited() {
            return Ok(Some("this node still waits for its key service".to_owned()));
        }
        let has_key = self.root.state.load().sealed_key.is_some();
        if own.master_keys.is_empty() || has_key && own.deployment_key.is_none() {
            return Ok(Some("this node lacks that key".to_owned()));
        }
        for (node, report) in self.all_other_node_reports().await? {
            match report.seal {
                Some(seal) if own.is_shared_by(&seal.proof) => gateways.extend(seal.gateways),
                _ => {
                    let name = &self.map.node(node).name;
                    return Ok(Some(format!("node {name} does not have the master key of this node")));
                }
            }
        }
        let has_proved = |gateway: &&GatewayReport| {
            let mut proofs =
                gateways.iter().filter(|other| other.id == gateway.id).flat_map(|other| &other.proof);
            proofs.any(|proof| own.is_shared_by(proof))
        };
        let lacking = gateways.iter().filter(|gateway| !has_proved(gateway)).max_by_key(|gateway| gateway.ip);
        Ok(lacking.map(|gateway| {
            let place = gateway.ip.map(|ip| format!(" at {ip}")).unwrap_or_default();
            format!("a gateway{place} has not proved that it has that key")
        }))
    }
}

/// On a gateway, starts the task that sends the gateway's proof, until the deployment key encrypts the secrets.
pub(crate) fn send_from_gateway(core: &Rc<Core>) {
    if core.number != 0 || core.map.disks_of(core.map.own).next().is_some() {
        return;
    }
    let core = core.clone();
    core.env.clone().spawn(async move {
        while !core.is_sealed_by_key() {
            core.env.sleep_periodic(times::POLL).await;
            let receiver = core.map.other_nodes().find(|node| {
                let node = core.map.node(*node);
                node.state() == NodeState::Up && node.newest_level() >= LEVEL_OF_KEYED_SEAL
            });
            if let Some(node) = receiver {
                let proof = serde_json::to_vec(&core.key_proof()).unwrap_or_default().into();
                // A failure is ignored, because the next round sends the proof again.
                let _ =
                    core.nodes.ask_node(node, request::ProveKey { proof }, times::HEARTBEAT_TIMEOUT).await;
            }
        }
    });
}
