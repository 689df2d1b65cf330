//! The gateways that this node has recently heard from. The topology does not list gateways.

use crate::times;
use buckets_env::Instant;
use buckets_peer::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

/// Fingerprints of the keys that a node or gateway would have after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct KeyProof {
    /// The master keys that encrypt. Empty while the process has none.
    pub master_keys: BTreeSet<u64>,
    /// `None` if there is no deployment key, or if the master keys do not decrypt it.
    pub deployment_key: Option<u64>,
}

/// A connected gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct GatewayReport {
    /// The node id that the gateway has chosen at its start.
    pub id: [u8; 16],
    /// The address from which the gateway has connected.
    pub ip: Option<IpAddr>,
    /// The proof that the gateway has recently sent to the reporting node.
    pub proof: Option<KeyProof>,
}

#[derive(Default)]
pub(crate) struct Gateways(Mutex<BTreeMap<NodeId, Gateway>>);

struct Gateway {
    heard: Instant,
    ip: Option<IpAddr>,
    /// False for a process that has only connected, such as a node that announces its new address.
    sends_heartbeats: bool,
    proof: Option<(Instant, KeyProof)>,
}

fn is_recent(time: Instant, now: Instant) -> bool {
    now.since(time) < times::GATEWAY_GONE_AFTER
}

impl Gateways {
    pub(crate) fn note_connection(&self, id: NodeId, ip: Option<IpAddr>, now: Instant) {
        self.note(id, now, |gateway| gateway.ip = ip.map(|ip| ip.to_canonical()));
    }

    pub(crate) fn note_heartbeat(&self, id: NodeId, now: Instant) {
        self.note(id, now, |gateway| gateway.sends_heartbeats = true);
    }

    /// `proof` is the JSON of a [`KeyProof`].
    pub(crate) fn note_proof(&self, id: NodeId, proof: &[u8], now: Instant) {
        let proof = serde_json::from_slice(proof).ok().map(|proof| (now, proof));
        self.note(id, now, |gateway| (gateway.sends_heartbeats, gateway.proof) = (true, proof));
    }

    fn note(&self, id: NodeId, now: Instant, change: impl FnOnce(&mut Gateway)) {
        let mut gateways = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !gateways.contains_key(&id) {
            gateways.retain(|_, gateway| is_recent(gateway.heard, now));
        }
        let new = Gateway { heard: now, ip: None, sends_heartbeats: false, proof: None };
        let gateway = gateways.entry(id).or_insert(new);
        gateway.heard = now;
        change(gateway);
    }

    pub(crate) fn report(&self, now: Instant) -> Vec<GatewayReport> {
        let gateways = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let connected =
            gateways.iter().filter(|(_, gateway)| gateway.sends_heartbeats && is_recent(gateway.heard, now));
        let report = |(id, gateway): (&NodeId, &Gateway)| GatewayReport {
            id: id.0,
            ip: gateway.ip,
            proof: gateway.proof.clone().filter(|(sent, _)| is_recent(*sent, now)).map(|(_, proof)| proof),
        };
        connected.map(report).collect()
    }
}
