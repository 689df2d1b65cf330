//! Writes new cluster files.

use super::SECRET_BYTES;
use crate::keys::credentials::Credentials;
use crate::random;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_engine::format::DiskSizes;
use buckets_ring::assembly::Assembly;
use buckets_ring::endpoint::{self, NodeAddress};
use buckets_ring::id::DeploymentId;
use buckets_ring::topology::{LEVEL_NEWEST, TopologyDisk, partitions_default};
use buckets_ring::{BlockChecksum, Coding, Endpoint};
use buckets_rpc::secrets::DeploymentSecrets;
use buckets_rpc::session::Secret;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The settings of a new deployment with one pool. Ids and secrets are generated.
#[derive(Clone, Copy, Debug)]
pub struct NewCluster<'a> {
    pub coding: Coding,
    pub block_checksum: BlockChecksum,
    /// The initial number of partitions. If `None`, [`partitions_default`] is used.
    pub partitions: Option<u16>,
    pub disk_sizes: DiskSizes,
    /// Endpoint patterns of all disks of all nodes.
    pub patterns: &'a [String],
}

/// A deployment with local disks, for which a cluster file is needed because nodes will be added.
pub struct LocalDeployment<'a> {
    /// The deployment's identity and topology, as read from its disks.
    pub assembly: &'a Assembly,
    /// Sizes of the disks' log and space files.
    pub disk_sizes: DiskSizes,
    /// Root credentials of all nodes.
    pub root: &'a Credentials,
}

impl LocalDeployment<'_> {
    /// Returns the text of this deployment's cluster file, with a new secret. The file lists the disks with
    /// which the deployment was created, all on `node`.
    pub fn compose(&self, node: &NodeAddress) -> String {
        let Assembly { deployment, block_checksum, topology, .. } = self.assembly;
        let mut disks: Vec<&TopologyDisk> =
            topology.sets.iter().flat_map(|set| &set.disks).filter(|disk| disk.since == 1).collect();
        disks.sort_by_key(|disk| disk.number);
        let patterns: Vec<String> =
            disks.iter().map(|disk| disk.endpoint.clone().at(node).to_string()).collect();
        let cluster = NewCluster {
            coding: topology.founding_coding,
            block_checksum: *block_checksum,
            partitions: Some(topology.key_ranges().founded),
            disk_sizes: self.disk_sizes,
            patterns: &patterns,
        };
        let formatted = disks
            .iter()
            .map(|disk| format!("  {{ id = \"{}\", bytes = {} }},\n", disk.uuid, disk.capacity_bytes));
        format!(
            "{}# These disks were formatted before this file existed.\nformatted = [\n{}]\n",
            cluster.compose_with(*deployment, topology.level, &random::bytes(), self.root),
            formatted.collect::<String>()
        )
    }
}

impl NewCluster<'_> {
    /// Returns the text of the new deployment's cluster file, with a new id, secret and root credentials.
    pub fn compose(&self) -> String {
        let deployment = DeploymentId::from_random(random::bytes());
        self.compose_with(deployment, LEVEL_NEWEST, &random::bytes(), &Credentials::generate())
    }

    pub(super) fn compose_with(
        &self,
        deployment: DeploymentId,
        level: u16,
        secret: &[u8; SECRET_BYTES],
        root: &Credentials,
    ) -> String {
        let NewCluster { coding, block_checksum, partitions, disk_sizes, patterns } = self;
        let quoted = |text: &String| toml::Value::String(text.clone()).to_string();
        let endpoints: Vec<String> = patterns.iter().map(quoted).collect();
        // Invalid patterns are ignored here, because they are reported when the file is parsed.
        let disks = endpoint::expand(patterns).map_or(0, |disks| disks.len());
        let partitions = partitions.map_or_else(|| partitions_default(disks), usize::from);
        // Omit `level` if it is the default of 1, so that builds that do not know format levels can read the
        // file.
        let level = if level == 1 { String::new() } else { format!("level = {level}\n") };
        let small_disks = match disk_sizes {
            DiskSizes::Full | DiskSizes::OnDemand => "",
            DiskSizes::Dev => "# The disks are directories for tests.\nsmall_disks = true\n",
            DiskSizes::Tiny => unreachable!("only simulations have disks of this size"),
        };
        format!(
            "# The cluster file, identical on every node. Anybody who knows the secret can join as a node, so only bucketsd may read\n\
             # this file.\n\
             deployment = \"{deployment}\"\n\
             secret = \"{}\"\n\
             ec = \"{coding}\"\n\
             checksum = \"{block_checksum}\"\n\
             partitions = {partitions}\n\
             {level}\
             {small_disks}\
             \n\
             # The root user.\n\
             [credentials]\n\
             access_key = {}\n\
             secret_key = {}\n\
             \n\
             [[pools]]\n\
             endpoints = [{}]\n",
            STANDARD.encode(secret),
            quoted(&root.access_key),
            quoted(&root.secret_key),
            endpoints.join(", ")
        )
    }
}

/// The beginning of each cluster file that `bucketsd server` has written, in all releases.
pub(super) const SERVER_HEADING: &str =
    "# The cluster file, written at the first start of `bucketsd server`.";

/// The text of the cluster file that `bucketsd server` stores on the disks. It has no root keys.
pub fn compose_pools(
    deployment: DeploymentId,
    secret: Secret,
    coding: Coding,
    partitions: usize,
    pools: &[Vec<Endpoint>],
) -> String {
    let pool = |disks: &Vec<Endpoint>| {
        let endpoints = toml::Value::Array(disks.iter().map(|disk| disk.to_string().into()).collect());
        format!("\n[[pools]]\nendpoints = {endpoints}\n")
    };
    format!(
        "{SERVER_HEADING} Anybody who knows the secret can join as a node.\n\
         deployment = \"{deployment}\"\n\
         {}\
         ec = \"{coding}\"\n\
         partitions = {partitions}\n\
         level = {LEVEL_NEWEST}\n\
         {}",
        // The revision 0 is that of the secrets that earlier releases have derived from the root password.
        super::secrets::lines(&DeploymentSecrets { revision: 1, ..secret.into() }),
        pools.iter().map(pool).collect::<String>()
    )
}

/// Creates a file that only its owner can read. Never overwrites an existing file, which may hold the only
/// copy of a deployment's secret.
pub fn write_new(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    let written = written.and_then(|()| File::open(directory)?.sync_all());
    if written.is_err() {
        // Remove the incomplete file, which would block the next attempt. If that fails too, the write error
        // is still the one to report.
        let _ = fs::remove_file(path);
    }
    written
}
