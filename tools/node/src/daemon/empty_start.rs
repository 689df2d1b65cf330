//! Starts a cluster node that has no formatted disk. The node runs with its disks marked absent, so that the
//! other nodes see it alive and can report and admit it. A node that is not part of the deployment runs as a
//! gateway instead, until it is added.
//!
//! Invariant: nothing is written to the disk directories.

use super::DaemonError;
use super::cluster_secret::ClusterSecret;
use super::disks::without_disks;
use super::network::{gateway_address, network};
use crate::cluster::ClusterFile;
use crate::config::{NodeCluster, NodeConfig};
use crate::cores::{Cores, idle_node};
use crate::local_disks;
use buckets_engine::map::{INLINE_BYTES_DEFAULT, NodeMap};
use buckets_engine::node;
use buckets_peer::Tls;
use buckets_ring::TopologyJson;
use buckets_ring::assembly::{Assembly, FoundFile, Refusal, RefusedDisk};
use buckets_ring::endpoint::NodeAddress;
use std::sync::Arc;
use std::time::Duration;

/// Interval between checks of whether another node has sent the topology.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct EmptyStart {
    /// The deployment as this node sees it, without any member disks.
    pub(super) assembly: Assembly,
    /// A message that explains why the node is not ready and what the operator should do.
    pub(super) advice: String,
}

/// Prepares the start of a cluster node whose disks are all unformatted. Returns `None` if a directory is
/// formatted or unreadable, or if this node knows no other node that could admit it. `fetched` is the
/// topology, if a running node has just sent it.
pub(super) fn prepare(
    config: &mut NodeConfig,
    fetched: Option<&TopologyJson>,
    tls: Option<Tls>,
) -> Result<Option<EmptyStart>, DaemonError> {
    let Some(cluster) = &mut config.cluster else { return Ok(None) };
    let Some(node) = cluster.node.clone() else { return Ok(None) };
    if local_disks::identify_all(&config.disks).iter().any(|disk| disk.format != FoundFile::Absent) {
        return Ok(None);
    }
    let mut assembly = without_disks(&cluster.file);
    match fetched {
        Some(topology) => assembly.topology = topology.clone(),
        None if assembly.topology.only_node() == Some(&node) => return Ok(None),
        None if unformatted(&assembly.topology, &node).is_empty() => {
            assembly.topology = ask_for_topology(&cluster.file, &assembly, tls)?;
        }
        None => {}
    }
    assembly.refused = unformatted(&assembly.topology, &node);
    let name = node.name();
    let advice = if assembly.refused.is_empty() {
        cluster.node = None;
        format!(
            "the disks of this node are empty, and the deployment has no node {name}: if it is new, run `bucketsctl node add` here"
        )
    } else {
        let if_new =
            if fetched.is_none() { "; only for a new deployment, run `bucketsctl format` here" } else { "" };
        format!(
            "the disks of this node are empty: check that they are mounted; if they are lost, run `bucketsctl node admit {name}` at any node{if_new}"
        )
    };
    tracing::warn!("{advice}");
    Ok(Some(EmptyStart { assembly, advice }))
}

/// Returns the disks that `topology` expects at `node`, each marked as unformatted.
fn unformatted(topology: &TopologyJson, node: &NodeAddress) -> Vec<RefusedDisk> {
    let disks = topology.disks().map(|(.., disk)| disk).filter(|disk| disk.endpoint.node() == Some(node));
    disks
        .map(|disk| RefusedDisk {
            endpoint: disk.endpoint.clone(),
            expected: Some(disk.uuid),
            reason: Refusal::Unformatted,
        })
        .collect()
}

/// Runs one core as a gateway until it has received the current topology. Only the current topology shows
/// whether a node was added after the cluster file was written.
fn ask_for_topology(
    file: &ClusterFile,
    known: &Assembly,
    tls: Option<Tls>,
) -> Result<TopologyJson, DaemonError> {
    tracing::warn!(
        "this node has empty disks and is not in the cluster file: waiting for the nodes that are"
    );
    let map = NodeMap::new(known, Some(&gateway_address()), 1, INLINE_BYTES_DEFAULT);
    let map = Arc::new(map.ok_or(DaemonError::NoSets)?);
    let secret = ClusterSecret::new(file, map.clone(), Arc::default());
    let network =
        network(&NodeCluster { file: file.clone(), node: None }, &secret, &map, tls, Arc::default())?;
    let cores =
        Cores::<()>::start(map.clone(), &idle_node(), Some(&network), 1, |_, env, setup, _| async move {
            match node::start(env.clone(), setup).await {
                Ok(store) => {
                    while store.ready().is_err() {
                        env.sleep(POLL_INTERVAL).await;
                    }
                    store.close().await;
                }
                Err(error) => tracing::error!(%error, "cannot ask other nodes for the topology"),
            }
        });
    cores.map_err(DaemonError::Core)?.join();
    Ok(TopologyJson::clone(&map.topology()))
}
