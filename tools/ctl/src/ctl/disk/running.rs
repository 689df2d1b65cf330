//! The information that `disk replace` fetches from a running node. This information is needed because the
//! node with the lost disks may have nothing left that describes the deployment.

use super::super::{CtlError, first_files};
use buckets_admin_api::{NewDiskSettings, ServerInfo};
use buckets_client::AdminClient;
use buckets_ring::assembly::FoundDisk;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::{BlockChecksum, Endpoint, TopologyJson};
use buckets_tools_node::cluster::{ClusterFile, is_this_machine};
use buckets_tools_node::local_disks::{self, format_on, topology_on};
use std::collections::BTreeSet;

pub(super) struct Running {
    pub(super) client: AdminClient,
    pub(super) topology: TopologyJson,
    pub(super) info: ServerInfo,
}

/// The parameters with which the new disks of a node are formatted.
pub(super) struct NewDisks {
    pub(super) block_checksum: BlockChecksum,
    /// The server's settings for new disks. They are fetched only if no disk of the node is left.
    pub(super) settings: Option<NewDiskSettings>,
}

impl Running {
    /// Fetches the topology and state from the server. Fails if the server does not belong to the deployment
    /// that the cluster file describes.
    pub(super) fn ask(client: AdminClient, cluster: Option<&ClusterFile>) -> Result<Running, CtlError> {
        let topology = client.topology()?;
        match cluster {
            Some(file) if file.deployment != topology.deployment => {
                Err(CtlError::OtherServer { found: topology.deployment, expected: file.deployment })
            }
            Some(file) if file.topology().founding != topology.founding => Err(CtlError::Other(format!(
                "{} differs from the cluster file of the server",
                file.path.display()
            ))),
            _ => Ok(Running { info: client.info()?, client, topology }),
        }
    }

    /// Returns the `named` node. Without a name, returns the deployment's only node, or else the node on this
    /// machine that has a disk in `directory`. Returns `None` if the deployment's disks have no node address.
    pub(super) fn own_node(
        &self,
        named: Option<&str>,
        directory: &Endpoint,
    ) -> Result<Option<NodeAddress>, CtlError> {
        let disks = || self.topology.disks().map(|(.., disk)| &disk.endpoint);
        let all: BTreeSet<&NodeAddress> = disks().filter_map(Endpoint::node).collect();
        let found: Vec<&NodeAddress> = match named {
            None if all.len() <= 1 => return Ok(all.first().copied().cloned()),
            None => {
                let nodes = disks().filter(|disk| disk.path() == directory.path()).filter_map(Endpoint::node);
                nodes.filter(|node| is_this_machine(node)).collect()
            }
            Some(name) => {
                let name = name.parse::<NodeAddress>().map(|node| node.name()).unwrap_or_default();
                all.into_iter().filter(|node| node.name() == name).collect()
            }
        };
        match (&found[..], named) {
            ([node], _) => Ok(Some((*node).clone())),
            (_, Some(name)) => Err(CtlError::Other(format!(
                "the deployment has no node `{name}`; `bucketsctl node list` shows the names"
            ))),
            (_, None) => Err(CtlError::Other(format!(
                "say which node has lost {directory} with --node HOST:PORT; `bucketsctl info` shows the whole command"
            ))),
        }
    }

    /// Determines how to format the new disks. `configured` lists this machine's configured disks, if they
    /// are known. `directories` lists the directories to be replaced.
    pub(super) fn new_disks(
        &self,
        node: Option<&NodeAddress>,
        configured: &[Endpoint],
        directories: &[Endpoint],
        cluster: Option<&ClusterFile>,
    ) -> Result<NewDisks, CtlError> {
        let of_node =
            self.topology.disks().map(|(.., disk)| &disk.endpoint).filter(|disk| disk.node() == node);
        // If the deployment's disks have no node address, also look in the configured directories, because
        // the disks may have been moved from the paths in the topology.
        let local = if node.is_none() { configured.iter() } else { [].iter() };
        let disks: Vec<Endpoint> = of_node.chain(local).cloned().collect();
        let found = local_disks::identify_all(&disks);
        let deployment = self.topology.deployment;
        let left = found.iter().filter(|disk| topology_on(disk).is_some()).filter_map(format_on);
        if let Some(format) = left.into_iter().find(|format| format.deployment == deployment) {
            return Ok(NewDisks { block_checksum: format.block_checksum, settings: None });
        }
        let stays = |disk: &&FoundDisk| directories.iter().all(|new| new.path() != disk.endpoint.path());
        let mut others = found.iter().filter(stays).filter_map(format_on);
        if let Some(other) = others.find(|format| format.deployment != deployment) {
            return Err(CtlError::OtherServer { found: deployment, expected: other.deployment });
        }
        if node.is_none() {
            return Err(CtlError::Other(
                "no disk of the server is on this machine: run the command where its bucketsd runs"
                    .to_owned(),
            ));
        }
        let settings = first_files::ask(&self.client)?;
        let told = settings.as_ref().map(|settings| settings.block_checksum);
        match told.or(cluster.map(|file| file.block_checksum)) {
            Some(block_checksum) => Ok(NewDisks { block_checksum, settings }),
            None => Err(CtlError::Other(
                "the server does not say how disks are formatted, because the keys are not root's: copy the cluster file \
                 from another node, and name it with --cluster"
                    .to_owned(),
            )),
        }
    }
}
