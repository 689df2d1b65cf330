//! The disks of this node when it starts.

use super::DaemonError;
use crate::cluster::{ClusterError, ClusterFile};
use crate::config::{NodeCluster, NodeConfig};
use crate::flush_mode;
use crate::format::{self, FormatRequest};
use crate::keys::master_keys::KeySource;
use crate::local_disks::{self, DiskLock};
use buckets_engine::format::DiskSizes;
use buckets_env::real::{self, StartError, Warning};
use buckets_ring::assembly::{Assembly, AssemblyError, FoundDisk, Refusal, assemble};
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::topology::{MemberState, TOPOLOGY_FILE};
use buckets_ring::{BlockChecksum, Coding, Endpoint, FormatJson, TopologyJson};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

/// Erasure code of the disks of `--dev`.
const DEV_CODING: Coding = match Coding::new(2, 2) {
    Some(coding) => coding,
    None => panic!("2+2 is a code"),
};
/// Name of a marker file that exists next to the `--dev` disks while they are being formatted.
const UNFINISHED_FILE: &str = "formatting";

/// Fails if the disks of this node record that all of them were removed from the cluster.
pub(super) fn check_not_removed(config: &NodeConfig) -> Result<(), DaemonError> {
    let Some(NodeCluster { file, node: Some(node) }) = &config.cluster else { return Ok(()) };
    let found = local_disks::identify_all(&config.disks);
    let stored = found.iter().filter_map(local_disks::topology_on);
    let own = stored.filter(|topology| topology.deployment == file.deployment);
    let Some(topology) = own.max_by_key(|topology| topology.generation) else { return Ok(()) };
    let is_removed = |format: FormatJson| {
        let mut ever = topology.sets.iter().flat_map(|set| &set.disks);
        ever.any(|disk| disk.uuid == format.disk && disk.state == MemberState::Removed)
    };
    let has_disks = topology.disks().any(|(.., disk)| disk.endpoint.node() == Some(node));
    if !has_disks && found.iter().filter_map(local_disks::format_on).all(is_removed) {
        return Err(DaemonError::Removed(node.name()));
    }
    Ok(())
}

/// Finds and locks the disks of this node. With `--dev`, first creates the disks.
pub(super) fn open(config: &NodeConfig) -> Result<(Assembly, Vec<DiskLock>), DaemonError> {
    if config.dev {
        create_dev_disks(config)?;
    }
    report_warnings(real::preflight(&[])?);
    let assembly = find_deployment(config)?;
    let locks = assembly.members.iter().map(|member| DiskLock::acquire(&member.endpoint));
    let locks = locks.collect::<Result<Vec<_>, _>>()?;
    let members: Vec<&Endpoint> = assembly.members.iter().map(|member| &member.endpoint).collect();
    crate::mounts::remember(members.iter().map(|disk| Path::new(disk.path())));
    crate::bucket_folders::record(&members).map_err(DaemonError::Setup)?;
    // Remove the first-start marks regardless of how the node was started, because `bucketsd server` would
    // format a marked disk again.
    for disk in members {
        local_disks::remove_first_start_mark(disk)
            .map_err(|error| DaemonError::Setup(format!("{disk} cannot be written: {error}")))?;
    }
    Ok((assembly, locks))
}

/// If the file with the master key that `bucketsd server` generated is missing or damaged, restores it from
/// the backup copy that a single-disk deployment keeps. A missing file is not restored if other master keys
/// are configured.
pub(super) fn restore_master_key(config: &NodeConfig, assembly: &Assembly) {
    let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    crate::minio_cli::restore_master_key(&disks, config.master_keys.is_some());
}

/// Adopts the settings of disks on which `bucketsd server` has stored a master key, regardless of how the
/// node is started. Sets `is_server`, which selects the file sizes, and uses the stored key. If other
/// master keys are configured, the stored key only decrypts.
pub(super) fn adopt_master_key(config: &mut NodeConfig, assembly: &Assembly) {
    let Some(path) = crate::minio_cli::master_key_on_disks(assembly) else { return };
    config.is_server = true;
    config.master_keys.get_or_insert(KeySource::OnDisk(path));
}

/// Defaults `hard_disks` to true if a fast device is configured or any disk was formatted with one. The disks
/// are not asked whether they rotate, because the answer is often wrong in virtual machines.
pub(super) fn adopt_fast_device(config: &mut NodeConfig, assembly: &Assembly) {
    let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    let devices = local_disks::ask_all(&disks, local_disks::fast_device);
    let without = devices.iter().filter(|device| **device == Some(None)).count();
    if config.fast_device.is_some() && without > 0 {
        tracing::warn!(
            disks = without,
            "some disks were formatted without a fast device, and keep their logs and indexes on the disk itself until they are replaced"
        );
    }
    let has_fast_device = config.fast_device.is_some() || devices.iter().flatten().any(Option::is_some);
    config.hard_disks.get_or_insert(has_fast_device);
}

/// Returns the deployment that this node belongs to. Fails if the node's disks do not match the
/// configuration, or if none of them can be used.
fn find_deployment(config: &NodeConfig) -> Result<Assembly, DaemonError> {
    let assembly = match &config.cluster {
        Some(NodeCluster { file, node: None }) => without_disks(file),
        cluster => identify_disks(&config.disks, cluster.as_ref().map(|cluster| &cluster.file))?,
    };
    check_cluster_file(config, &assembly.topology)?;
    check_disks(config, &assembly)?;
    Ok(assembly)
}

/// Fails if the topology needs a cluster file and there is none, or if there is a cluster file but the
/// topology has no named node. Logs security warnings about the cluster file.
fn check_cluster_file(config: &NodeConfig, topology: &TopologyJson) -> Result<(), DaemonError> {
    let nodes: BTreeSet<Option<&NodeAddress>> =
        topology.disks().map(|(.., disk)| disk.endpoint.node()).collect();
    match &config.cluster {
        None if nodes.len() > 1 => return Err(DaemonError::HasNodes(nodes.len())),
        None if !nodes.contains(&None) => tracing::warn!(
            "this deployment has a cluster file, but was started without it: data that is encrypted with the file's secret (keys of users, \
             objects without master_keys) cannot be used until the next start with --cluster"
        ),
        Some(_) if nodes.contains(&None) => return Err(DaemonError::NoNodeYet),
        _ => {}
    }
    if let Some(NodeCluster { file, .. }) = &config.cluster {
        for warning in [file.exposure(), file.unencrypted()].into_iter().flatten() {
            tracing::warn!("{warning}");
        }
    }
    Ok(())
}

/// Returns the deployment as a gateway sees it at startup, without local disks. If none of the nodes in the
/// cluster file remains, the gateway cannot discover the current nodes. An operator then copies the topology
/// file from a disk of any node to the cluster file's directory, and this function uses that copy.
pub(super) fn without_disks(file: &ClusterFile) -> Assembly {
    let founded = file.topology();
    let path = file.path.with_file_name(TOPOLOGY_FILE);
    let copy = std::fs::read(&path).ok().and_then(|bytes| match TopologyJson::parse(&bytes) {
        Ok(copy) if copy.founding == founded.founding => Some(copy),
        _ => {
            tracing::warn!(path = %path.display(), "ignored: it is not a topology of this deployment");
            None
        }
    });
    Assembly {
        deployment: file.deployment,
        block_checksum: file.block_checksum,
        topology: copy.unwrap_or(founded),
        members: Vec::new(),
        refused: Vec::new(),
    }
}

fn report_warnings(warnings: impl IntoIterator<Item = Warning>) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
}

/// Creates and formats the disks of `--dev`, unless one of them is already formatted. Disks left by an
/// interrupted start are formatted again.
fn create_dev_disks(config: &NodeConfig) -> Result<(), DaemonError> {
    let Some(parent) = config.disks.first().and_then(|disk| Path::new(disk.path()).parent()) else {
        return Ok(());
    };
    let unfinished = parent.join(UNFINISHED_FILE);
    let is_unfinished = unfinished.exists();
    let failed = |error| DaemonError::Setup(format!("{} cannot be written: {error}", parent.display()));
    let found: Vec<_> = config.disks.iter().map(|disk| local_disks::system_dir(disk).try_exists()).collect();
    if found.iter().any(|found| matches!(found, Ok(true))) && !is_unfinished {
        return Ok(());
    }
    // An I/O error must not be mistaken for an unformatted disk, because the marker file that is written next
    // allows a later start to wipe the disks.
    if let Some(error) = found.into_iter().find_map(Result::err) {
        return Err(failed(error));
    }
    format::check_mounted(config, &config.disks)?;
    let sync = || File::open(parent).and_then(|parent| parent.sync_all());
    std::fs::create_dir_all(parent)
        .and_then(|()| File::create(&unfinished))
        .and_then(|_| sync())
        .map_err(failed)?;
    let request = FormatRequest {
        disks: config.disks.clone(),
        coding: DEV_CODING,
        block_checksum: BlockChecksum::Xxh3,
        partitions: None,
        overrides: format::Overrides { force: is_unfinished, unmounted: config.formats_unmounted },
        create_missing: true,
        sizes: DiskSizes::Dev,
    };
    let plan = format::plan(&request)?.with_configured_fast_device(config)?;
    format::execute(plan)?;
    flush_mode::record(config.flush, &config.disks).map_err(DaemonError::Setup)?;
    std::fs::remove_file(&unfinished).and_then(|()| sync()).map_err(failed)
}

/// Identifies the disks. Missing and wrong disks are left out.
fn identify_disks(disks: &[Endpoint], cluster: Option<&ClusterFile>) -> Result<Assembly, DaemonError> {
    let found = local_disks::identify_all(disks);
    let assembly = match cluster {
        Some(file) => assemble_in_cluster(file, &found)?,
        None => assemble(&found)?,
    };
    for refused in &assembly.refused {
        match refused.reason {
            Refusal::Replacement { .. } => tracing::info!("{refused}"),
            _ => tracing::error!("a disk is not used: {refused}"),
        }
    }
    Ok(assembly)
}

/// Assembles the disks of a cluster node. Fails with `NoOtherNode` if the node cannot find the deployment: no
/// disk is a member or stores a topology, and the cluster file lists only one node.
fn assemble_in_cluster(file: &ClusterFile, found: &[FoundDisk]) -> Result<Assembly, DaemonError> {
    let assembly = file.assemble(found).map_err(|error| match error {
        ClusterError::Assembly(error) if matches!(*error, AssemblyError::NoneFormatted(_)) => {
            DaemonError::NoneFormatted(*error)
        }
        error => error.into(),
    })?;
    let has_topology = found.iter().any(|disk| local_disks::topology_on(disk).is_some());
    if assembly.members.is_empty() && !has_topology && file.nodes().len() == 1 {
        Err(DaemonError::NoOtherNode)
    } else {
        Ok(assembly)
    }
}

/// Checks the ownership and writability of the disks. Like a missing disk, an unwritable disk does not
/// prevent the start: its core opens it once it becomes writable. Fails if no disk is writable, because the
/// node then runs as the wrong user or has the wrong disks.
fn check_disks(config: &NodeConfig, assembly: &Assembly) -> Result<(), DaemonError> {
    let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    for disk in disks.iter().map(|disk| Path::new(disk.path())) {
        match local_disks::foreign_owner(disk) {
            // With `bucketsd server`, only warn, because containers often run as root on a folder that
            // belongs to the host's user.
            Some(owner) if config.is_server => tracing::warn!(
                "bucketsd runs as root, but {} belongs to user {owner}: run `chown -R` on it before you start bucketsd as that user",
                disk.display()
            ),
            Some(owner) => return Err(DaemonError::ForeignDisk { disk: disk.to_owned(), owner }),
            None => {}
        }
    }
    let mut failed = Vec::new();
    for checked in local_disks::preflight_all(&disks) {
        match checked {
            Ok(_) => {}
            Err(error @ StartError::Disk { .. }) => failed.push(error),
            Err(error) => return Err(error.into()),
        }
    }
    // Log the warnings from `io_report`, because a preflight check returns only the first missing feature of
    // a file system.
    real::io_report().concessions.iter().for_each(|concession| tracing::warn!("{concession}"));
    if !failed.is_empty() && failed.len() == assembly.members.len() {
        return Err(failed.remove(0).into());
    }
    for error in failed {
        tracing::error!("the node starts without a disk, and will use it once it is writable: {error}");
    }
    Ok(())
}
