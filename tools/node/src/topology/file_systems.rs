//! Finds out which disks share a file system, so that a change of the topology does not count its space twice.

use buckets_engine::object::status::NodeStatus;
use buckets_env::Env;
use buckets_ring::TopologyJson;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::topology::TopologyDisk;
use std::collections::BTreeMap;
use std::path::Path;

/// The id of each disk's file system, keyed by disk number.
pub(crate) type FileSystems = BTreeMap<u16, String>;

/// Returns the file systems of the disks of `after`, the topology after a change. A disk is omitted if nothing
/// shows that it shares a file system.
pub(crate) async fn find(env: &Env, status: &NodeStatus, after: &TopologyJson) -> FileSystems {
    let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    let reported = reports.flat_map(|report| &report.file_systems);
    let reported: FileSystems = reported.map(|(disk, of)| (*disk, of.id.clone())).collect();
    let own = status.nodes.iter().find(|node| node.is_own).map(|node| node.name.as_str());
    let mut found = reported.clone();
    for (.., disk) in after.disks().filter(|(.., disk)| !reported.contains_key(&disk.number)) {
        let is_new = status.topology.disk(disk.number).is_none();
        let is_own = node_of(disk).is_none_or(|node| Some(node.as_str()) == own);
        let id = if is_new && is_own {
            env.file_system_id(Path::new(disk.endpoint.path())).await.ok()
        } else {
            guess(disk, after, &reported)
        };
        found.extend(id.map(|id| (disk.number, id)));
    }
    found
}

/// Returns a file system that has exactly the size of `disk`, and that is shared already: by disks of the node
/// of `disk`, or by several nodes.
fn guess(disk: &TopologyDisk, topology: &TopologyJson, reported: &FileSystems) -> Option<String> {
    let mut nodes_on: BTreeMap<&String, Vec<Option<String>>> = BTreeMap::new();
    for (.., other) in topology.disks().filter(|(.., other)| other.capacity_bytes == disk.capacity_bytes) {
        if let Some(id) = reported.get(&other.number) {
            nodes_on.entry(id).or_default().push(node_of(other));
        }
    }
    let node = node_of(disk);
    let is_shared = |nodes: &[Option<String>]| {
        nodes.len() > 1 && nodes.iter().any(|other| *other == node || *other != nodes[0])
    };
    nodes_on.into_iter().find(|(_, nodes)| is_shared(nodes)).map(|(id, _)| id.clone())
}

fn node_of(disk: &TopologyDisk) -> Option<String> {
    disk.endpoint.node().map(NodeAddress::name)
}
