//! `bucketsctl node name`: gives the machine of a deployment with local disks a node name, and writes the cluster file that other nodes
//! need to join.

use super::super::change::ChangeArgs;
use super::super::{AccessArgs, CtlError, Output, OwnDisksArgs};
use buckets_admin_api::TopologyChange;
use buckets_engine::format::DiskSizes;
use buckets_ring::assembly::{FoundFile, assemble};
use buckets_ring::endpoint::{NodeAddress, Scheme};
use buckets_ring::{Endpoint, TopologyJson};
use buckets_tools_node::cluster::{self, ClusterFile, LocalDeployment};
use buckets_tools_node::local_disks;
use buckets_tools_node::minio_cli::DefaultsMark;
use buckets_tools_node::text::escape::{shell_path, shell_word};
use buckets_tools_node::verdict::Exit;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long to wait until a disk stores the new topology. A server normally writes the topology to its disks
/// within a second.
const WRITTEN_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct NameArgs {
    /// Where other nodes will reach this machine: its host name or address, and a free port other than the one for S3 clients
    #[arg(value_name = "HOST:PORT")]
    name: NodeAddress,
    /// The cluster file to write; an existing one is never overwritten
    #[arg(long, value_name = "FILE", default_value = "cluster.toml")]
    out: PathBuf,
    /// The disks are directories for tests, like those of `bucketsd --dev`
    #[arg(long)]
    small_disks: bool,
    #[command(flatten)]
    own: OwnDisksArgs,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(in crate::ctl) fn name(args: NameArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let NameArgs { name, out: path, small_disks, own, access, change } = args;
    let node = NodeAddress { scheme: Scheme::Http, ..name };
    let client = access.connect(own.config.as_deref(), None)?;
    let (disks, None) = own.resolve()? else { return Err(CtlError::HasNodes) };
    let assembly = assemble(&disks.iter().map(local_disks::identify).collect::<Vec<_>>())?;
    let found = client.info()?.deployment_id;
    if found != assembly.deployment {
        return Err(CtlError::OtherServer { found, expected: assembly.deployment });
    }
    let disk_sizes = if small_disks { DiskSizes::Dev } else { DiskSizes::Full };
    let local = LocalDeployment { assembly: &assembly, disk_sizes, root: client.credentials() };
    // With the mark in the cluster file, the nodes that join allow the same origins as this node.
    let text = local.compose(&node) + &DefaultsMark::in_folders(&disks).lines();
    let file = ClusterFile::parse(&path, &text)?;
    if file.topology().founding != assembly.topology.founding {
        return Err(CtlError::HasNodes);
    }
    let request = TopologyChange::NameNode { node: node.name() };
    client.change_topology(&request, true)?;
    // An earlier attempt may have written the cluster file and then failed. Such a file differs from the
    // newly composed one only in its secret, so the comparison ignores the secret.
    let is_written = ClusterFile::load(&path).is_ok_and(|mut written| {
        written.secrets = file.secrets.clone();
        written == file
    });
    if !change.dry_run && !is_written {
        cluster::write_new(&path, &text)
            .map_err(|error| CtlError::NotWritten { path: path.clone(), error })?;
    }
    let next = format!(
        "restart bucketsd here with --cluster {} --node {} instead of --disks (`bucketsd server` keeps its folders; add \
         --master-keys if --dev created that file); then copy these files to the machines that will join (\"Add nodes\" in docs/reference/scaling.md)",
        shell_path(&path),
        shell_word(&node.name())
    );
    let exit = change.make(out, &client, &request, &next)?;
    if !change.dry_run {
        let present = assembly.members.iter().map(|member| &member.endpoint);
        present.into_iter().try_for_each(|disk| wait_until_named(disk, &node))?;
    }
    Ok(exit)
}

/// Waits until a disk stores the new topology, because the node reads the topology from its disks at the next
/// start.
fn wait_until_named(disk: &Endpoint, node: &NodeAddress) -> Result<(), CtlError> {
    let deadline = Instant::now() + WRITTEN_MAX;
    let is_named = || match local_disks::identify(disk).topology {
        FoundFile::Bytes(bytes) => {
            TopologyJson::parse(&bytes).is_ok_and(|known| known.only_node() == Some(node))
        }
        _ => false,
    };
    while !is_named() {
        if Instant::now() > deadline {
            return Err(CtlError::Other(format!(
                "{disk} does not have the new node name after {WRITTEN_MAX:?}: do not restart bucketsd yet; check its log, then repeat the \
                 command"
            )));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
