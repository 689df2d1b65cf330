//! Announces this node's address to the other nodes, so that the node can move to a new address while they
//! keep running.
//!
//! What must hold:
//! - A node keeps its name and its id at any address. Addresses are not stored, and handshakes check the id,
//!   so a wrong address cannot cause data loss.
//! - An announcement is accepted only while its node does not answer at the known address. A process that
//!   announces itself while the node still answers is a clone. The most recent clone is remembered, so that
//!   it cannot replace the node later.
//! - The machine that a node has left may start again, with old copies of the node's disks. So if the
//!   configuration states that a node has moved, only a process that is already accepted can announce the
//!   node's original address.

use crate::core::Core;
use crate::map::{NodeIndex, NodeState};
use crate::net::message::{TypedRequest, request};
use crate::net::wire;
use crate::times;
use buckets_peer::Peer;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::sync::atomic::Ordering;

/// On core 0, starts announcing the configured address of this node. Nodes that cannot reach this node at its
/// known address also refuse its connections, so they seem unreachable from here. The announcement therefore
/// goes to the unreachable nodes. A node that is at its original address announces that address too, because
/// it may have moved back there.
pub(super) fn announce(core: &Rc<Core>) {
    let own = core.map.own_node();
    if core.number != 0 || !own.has_configured_location() {
        return;
    }
    let process = core.env.random_u64().max(1);
    let core = core.clone();
    core.env.clone().spawn(async move {
        let mut peers = BTreeMap::new();
        loop {
            core.env.sleep(times::ANNOUNCE_INTERVAL).await;
            connect_to_unreachable(&core, &mut peers);
            let own = core.map.own_node();
            let request = request::Announce {
                name: own.name.clone(),
                location: own.location(),
                process,
                is_accepted: core.map.is_accepted(),
            };
            let message = wire::encode_request(&request.into_message());
            // Failures are ignored, because the next round repeats the announcement.
            join_all(peers.values().map(|peer| peer.request(message.clone(), times::ANNOUNCE_INTERVAL)))
                .await;
        }
    });
}

fn connect_to_unreachable(core: &Core, peers: &mut BTreeMap<NodeIndex, Peer>) {
    let map = &core.map;
    let is_unreachable =
        |node: &NodeIndex| map.is_other_node(*node) && map.node(*node).state() == NodeState::Unreachable;
    peers.retain(|node, peer| {
        is_unreachable(node) && map.node(*node).address() == Some(peer.address().address)
    });
    for node in map.other_nodes().filter(is_unreachable) {
        if let Entry::Vacant(entry) = peers.entry(node)
            && let Some(peer) = core.nodes.connect_as_gateway(node)
        {
            entry.insert(peer);
        }
    }
}

/// Handles an address announcement from the node `name`. Returns whether it changed the address at which this
/// node contacts that node.
pub(super) fn learn(core: &Core, name: &str, location: &str, process: u64, is_accepted: bool) -> bool {
    let Some((_, node)) = core.map.nodes().find(|(_, node)| node.name == name) else { return false };
    let is_left_behind = location == name && node.configured_location() != name && !is_accepted;
    if node.location() == location || is_left_behind {
        return false;
    }
    if node.state() == NodeState::Up && node.is_watched() && node.silent_for(core.env.now()).is_zero() {
        node.announcing_clone.store(process, Ordering::Release);
    }
    if node.state() != NodeState::Unreachable || node.announcing_clone.load(Ordering::Acquire) == process {
        return false;
    }
    tracing::warn!(node = name, location, "a node has announced another address");
    node.set_announced_location(location);
    true
}
