//! How this node connects to other nodes, and the address at which they connect to it.

use super::DaemonError;
use super::addresses::{Setting, free_address};
use super::cluster_secret::ClusterSecret;
use crate::cluster::{Addresses, ClusterFile};
use crate::config::NodeCluster;
use crate::{random, resolve};
use arc_swap::ArcSwap;
use buckets_engine::map::NodeMap;
use buckets_engine::peers::Network;
use buckets_peer::{PeerOptions, Tls};
use buckets_ring::endpoint::{NodeAddress, Scheme};
use std::sync::Arc;

/// Returns a random placeholder address for a gateway. A gateway has no address in the cluster file, and gets
/// a new name at each start.
pub(super) fn gateway_address() -> NodeAddress {
    let host = format!("gateway-{}", hex::encode(random::bytes::<8>()));
    NodeAddress { scheme: Scheme::Http, host, port: 0 }
}

/// Sets up the connections to other nodes. Stores the cluster file's `[addresses]` in `addresses`, which may
/// be updated later.
pub(super) fn network(
    cluster: &NodeCluster,
    secret: &ClusterSecret,
    map: &Arc<NodeMap>,
    tls: Option<Tls>,
    addresses: Arc<ArcSwap<Addresses>>,
) -> Result<Network, DaemonError> {
    let listen = match cluster.location() {
        Some(node) => {
            map.own_node().set_configured_location(&node.name());
            let address = resolve::own_address(&node.name(), node.port);
            let address = free_address(address, Setting::OfClusterFile)?;
            tracing::info!(%address, "listening for other nodes");
            Some(address)
        }
        None => None,
    };
    for (node, address) in &cluster.file.addresses {
        let node = node.name();
        if map.nodes().any(|(_, known)| known.name == node) {
            tracing::info!(node, address = address.name(), "a node has moved, and keeps its name");
        } else {
            tracing::warn!(
                node,
                "[addresses] names a node that this one does not know; `bucketsctl node list` shows the names"
            );
        }
    }
    addresses.store(Arc::new(cluster.file.addresses.clone()));
    resolve::start(map, addresses).map_err(DaemonError::Core)?;
    Ok(Network {
        listen,
        secrets: secret.secrets(),
        secret_file: secret.writable(),
        options: PeerOptions { tls, ..PeerOptions::default() },
    })
}

/// Reloads `[addresses]` from the cluster file. If that fails, the previous addresses stay in use. `of_urls`
/// holds the addresses that come from the URLs given to `bucketsd server`, and its entries override the file.
pub(super) fn renew_addresses(
    cluster: &NodeCluster,
    of_urls: &Addresses,
    current: &ArcSwap<Addresses>,
) -> Result<(), String> {
    let file = ClusterFile::load(&cluster.file.path)
        .map_err(|error| format!("the former addresses of the nodes stay in use: {error}"))?;
    current.store(Arc::new(file.addresses.into_iter().chain(of_urls.clone()).collect()));
    Ok(())
}
