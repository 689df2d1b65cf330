//! The cluster file: it describes a deployment of several nodes and is identical on all of them.
//!
//! Invariants:
//! - Every node computes the same topology from the file, which depends on no machine, clock or random number.
//! - `http` or `https` in the endpoints changes neither the topology nor the ids of disks, so that a deployment can switch.
//! - A [`ClusterFile`] is complete and checked. Every error is one sentence that names the file and the field.
//! - Neither errors nor `Debug` output contain the secret.

mod compose;
mod disks;
mod error;
mod nodes;
mod parse;
mod secrets;
#[cfg(test)]
pub(crate) mod tests;

pub use compose::{LocalDeployment, compose_pools};
pub use compose::{NewCluster, write_new};
pub use error::ClusterError;
pub use nodes::is_this_machine;
pub(crate) use parse::secret_of;
pub(crate) use secrets::with_secrets;

use crate::keys::credentials::CredentialsSection;
use crate::text::escape::shell_path;
use buckets_engine::format::DiskSizes;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::topology::TopologySet;
use buckets_ring::{BlockChecksum, Coding, Endpoint, FormatJson, TopologyJson};
use buckets_rpc::secrets::DeploymentSecrets;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

/// The file name of the cluster file's copy that `bucketsd server` keeps in the system directory of each
/// disk.
pub(crate) const CLUSTER_FILE: &str = "cluster.toml";
/// Length of a deployment's secret, in bytes.
pub(crate) const SECRET_BYTES: usize = 32;

/// The addresses at which nodes listen, keyed by their names in the topology. A node without an entry listens
/// at its name.
pub(crate) type Addresses = BTreeMap<NodeAddress, NodeAddress>;

/// A complete, checked cluster file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterFile {
    /// The path from which the file was read.
    pub path: PathBuf,
    pub deployment: DeploymentId,
    /// The secrets with which the nodes authenticate each other.
    pub secrets: DeploymentSecrets,
    pub coding: Coding,
    pub block_checksum: BlockChecksum,
    pub disk_sizes: DiskSizes,
    /// Root credentials of all nodes, if the file has them.
    pub credentials: CredentialsSection,
    /// Whether connections between nodes use TLS: the endpoints are written with `https`.
    pub tls: bool,
    /// The current addresses of the nodes that have moved.
    pub(crate) addresses: Addresses,
    /// All disks in the order of the file. The scheme is always `http` here.
    endpoints: Vec<Endpoint>,
    /// The topology that the file describes. See [`ClusterFile::topology`].
    topology: TopologyJson,
    /// The file's permission bits, if every user of the machine can read or write it.
    exposed_mode: Option<u32>,
}

impl ClusterFile {
    /// A warning if every user of the machine can read or write the file.
    pub fn exposure(&self) -> Option<String> {
        let path = self.path.display();
        self.exposed_mode.map(|mode| {
            format!(
                "the cluster file {path} is open to every user of this machine (mode {mode:03o}), and so is the secret in it; \
                 make the user of bucketsd its owner, and run: chmod 600 {}",
shell_path(&self.path)
            )
        })
    }

    /// A warning if nodes on different machines communicate without TLS.
    pub fn unencrypted(&self) -> Option<String> {
        let is_loopback = |node: &NodeAddress| {
            node.host == "localhost" || node.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        };
        let is_exposed = !self.tls && !self.nodes().iter().all(|node| is_loopback(self.location_of(node)));
        is_exposed.then(|| {
            format!(
                "the endpoints in {} use http: anybody who can read the traffic between the nodes can read the objects; use https to \
                 encrypt it (see \"TLS between nodes\" in docs/reference/tls.md)",
                self.path.display()
            )
        })
    }

    /// Returns the deployment's first topology in which the disks belong to named nodes. It is the same on
    /// every node.
    pub fn topology(&self) -> TopologyJson {
        self.topology.clone()
    }

    /// Whether `bucketsctl node name` wrote this file for disks that were already in service.
    pub(crate) fn is_younger_than_disks(&self) -> bool {
        self.topology.generation > 1
    }

    /// Builds the `format.json` for one of the disks in this file.
    pub fn format_of(&self, disk: DiskUuid) -> FormatJson {
        let uuids = |set: &TopologySet| set.disks.iter().map(|disk| disk.uuid).collect();
        FormatJson {
            deployment: self.deployment,
            disk,
            sets: self.topology.sets.iter().map(uuids).collect(),
            replaces: None,
            coding: self.coding,
            block_checksum: self.block_checksum,
        }
    }
}
