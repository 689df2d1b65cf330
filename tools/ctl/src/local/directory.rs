//! The directory of a cluster on one machine.
//!
//! ```text
//! buckets-local/
//!   local.toml        first port for S3, cores per node
//!   cluster.toml      cluster file with the root credentials
//!   disk-faults.json  simulated disk faults, if somebody has created it
//!   node1/
//!     disk1/ ...      the disks of node 1
//!     added1/ ...     disks and nodes that a torture test has added
//!     log             output of its processes
//!     pid             id of its process; removed when the node is stopped
//! ```
//!
//! Invariants:
//! - A directory counts as a cluster only if `local.toml` and `cluster.toml` exist and are valid, and the
//!   path of every disk in the cluster file lies directly in its node's directory.
//! - Only the files shown above, and leftovers of a torture test such as `disk1.emptied`, are deleted.
//!   Nothing is deleted if the cluster's directory or a node's directory contains anything else.
//! - Disks are deleted with all their contents.

use super::{LocalError, at, coding};
use buckets_engine::format::DiskSizes;
use buckets_ring::endpoint::{NodeAddress, Scheme};
use buckets_ring::{BlockChecksum, Coding, Endpoint};
use buckets_tools_node::cluster::{self, ClusterFile, NewCluster};
use buckets_tools_node::mounts::missing_mount;
use buckets_tools_node::text::toml_file;
use serde::Deserialize;
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

pub(crate) const DIRECTORY_DEFAULT: &str = "buckets-local";
pub(crate) const NODES_DEFAULT: usize = 3;
pub(crate) const DISKS_DEFAULT: usize = 4;
pub(crate) const CORES_DEFAULT: usize = 1;
pub(crate) const PORT_DEFAULT: u16 = 9000;

const SETTINGS_FILE: &str = "local.toml";
pub(crate) const CLUSTER_FILE: &str = "cluster.toml";
const DISK_FAULTS_FILE: &str = "disk-faults.json";
const LOG_FILE: &str = "log";
const PID_FILE: &str = "pid";
/// Offset from the first S3 port to the first port for connections between nodes. If the number of nodes is
/// larger, that number is used instead.
const NODE_PORT_OFFSET: u16 = 100;
/// The range in which to search for free ports. It lies below the ephemeral ports that the kernel assigns to
/// outgoing connections.
const FREE_PORTS: std::ops::Range<u16> = 10_000..32_000;
/// The search for free ports for connections between nodes tries at most this many ports per node.
const PORTS_TRIED_MAX: u16 = 64;

/// Requested cluster settings. A field that is `None` accepts whatever an existing cluster has, and selects
/// the default for a new cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted {
    pub nodes: Option<usize>,
    /// Disks per node.
    pub disks: Option<usize>,
    pub coding: Option<Coding>,
    /// Cores per node.
    pub cores: Option<usize>,
    /// S3 port of the first node. The other nodes use the following ports.
    pub port: Option<u16>,
}

/// The contents of `local.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    port: u16,
    cores: usize,
}

/// A cluster on this machine whose files have been validated.
#[derive(Clone, Debug)]
pub struct LocalCluster {
    /// Absolute path of the cluster's directory.
    pub directory: PathBuf,
    pub cluster: ClusterFile,
    /// Cores per node.
    pub cores: usize,
    /// The nodes, ordered by node number.
    pub nodes: Vec<LocalNode>,
    port: u16,
}

#[derive(Clone, Debug)]
pub struct LocalNode {
    /// The node's number, starting at 1.
    pub number: usize,
    /// The node's address in the cluster file.
    pub address: NodeAddress,
    /// The address on which the node listens for S3 clients.
    pub listen: SocketAddr,
    pub directory: PathBuf,
}

impl LocalNode {
    pub fn log(&self) -> PathBuf {
        self.directory.join(LOG_FILE)
    }

    /// Returns the path of the file that contains the node's process id.
    pub(crate) fn pid_file(&self) -> PathBuf {
        self.directory.join(PID_FILE)
    }

    /// Returns the path of the single disk of a node that is not listed in the cluster file.
    pub fn only_disk(&self) -> PathBuf {
        self.directory.join("disk1")
    }

    pub fn endpoint(&self) -> String {
        format!("http://{}", self.listen)
    }

    /// `host:port`, for `bucketsd --node`.
    pub fn name(&self) -> String {
        format!("{}:{}", self.address.host, self.address.port)
    }
}

impl LocalCluster {
    /// Opens the cluster in `directory`. Fails with `NotOurs` if the directory does not contain a valid local
    /// cluster.
    pub fn open(directory: &Path) -> Result<LocalCluster, LocalError> {
        let not_ours = |why: String| LocalError::NotOurs { directory: directory.to_owned(), why };
        let absolute = fs::canonicalize(directory).map_err(|error| not_ours(error.to_string()))?;
        let path = absolute.join(SETTINGS_FILE);
        let settings = toml_file::read(&path).and_then(|text| toml_file::parse(&path, &text));
        let settings: Settings = settings.map_err(|error| not_ours(error.to_string()))?;
        let cluster =
            ClusterFile::load(&absolute.join(CLUSTER_FILE)).map_err(|error| not_ours(error.to_string()))?;
        let addresses = cluster.nodes();
        let too_many = || not_ours(format!("the port in {SETTINGS_FILE} is too high"));
        let mut nodes = Vec::new();
        for (index, address) in addresses.into_iter().enumerate() {
            let own = absolute.join(format!("node{}", index + 1));
            if let Some(disk) = cluster.disks_of(&address).iter().find(|disk| !is_directly_in(&own, disk)) {
                return Err(not_ours(format!(
                    "its cluster file has a disk at {}; if the directory was moved, move it back",
                    disk.path()
                )));
            }
            let port = u16::try_from(index).ok().and_then(|index| settings.port.checked_add(index));
            nodes.push(LocalNode {
                number: index + 1,
                address,
                listen: SocketAddr::from((Ipv4Addr::LOCALHOST, port.ok_or_else(too_many)?)),
                directory: own,
            });
        }
        let Settings { port, cores } = settings;
        Ok(LocalCluster { directory: absolute, cluster, cores, nodes, port })
    }

    /// Opens the cluster in `directory`, or creates a cluster without formatting its disks. Fails if the
    /// directory contains unrelated files, or a cluster with different settings.
    pub(crate) fn open_or_create(directory: &Path, wanted: &Wanted) -> Result<LocalCluster, LocalError> {
        if !directory.join(CLUSTER_FILE).exists() {
            create(directory, wanted)?;
        }
        let cluster = LocalCluster::open(directory)?;
        cluster.check(wanted)?;
        Ok(cluster)
    }

    fn check(&self, wanted: &Wanted) -> Result<(), LocalError> {
        let disks = self.nodes.first().map_or(0, |node| self.cluster.disks_of(&node.address).len());
        let nodes = self.nodes.len();
        let coding = self.cluster.coding;
        let same = |flag, is: String, wanted: Option<String>| match wanted {
            Some(wanted) if wanted != is => {
                Err(LocalError::Differs { directory: self.directory.clone(), flag, is, wanted })
            }
            _ => Ok(()),
        };
        same("--nodes", nodes.to_string(), wanted.nodes.map(|nodes| nodes.to_string()))?;
        same("--disks", disks.to_string(), wanted.disks.map(|disks| disks.to_string()))?;
        same("--ec", coding.to_string(), wanted.coding.map(|coding| coding.to_string()))?;
        same("--cores", self.cores.to_string(), wanted.cores.map(|cores| cores.to_string()))?;
        same("--port", self.port.to_string(), wanted.port.map(|port| port.to_string()))
    }

    /// Path of the file with simulated disk faults. Nodes use it if it exists when they start.
    pub fn disk_faults(&self) -> PathBuf {
        self.directory.join(DISK_FAULTS_FILE)
    }

    /// Returns the node with this number, or fails with `NoSuchNode`.
    pub fn node(&self, number: usize) -> Result<&LocalNode, LocalError> {
        let node = self.nodes.iter().find(|node| node.number == number);
        node.ok_or(LocalError::NoSuchNode { number, nodes: self.nodes.len() })
    }

    /// Describes an additional node that is not in the cluster file, and picks free ports for it. Errors:
    /// `NoPorts`, `PortInUse`.
    pub fn new_node(&self, directory: PathBuf) -> Result<LocalNode, LocalError> {
        let port = free_port(1).ok_or(LocalError::NoPorts { port: FREE_PORTS.start, nodes: 1 })?;
        let address = NodeAddress {
            scheme: Scheme::Http,
            host: Ipv4Addr::LOCALHOST.to_string(),
            port: choose_ports(port, 1, is_free)?[0],
        };
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        Ok(LocalNode { number: self.nodes.len() + 1, address, listen, directory })
    }

    /// Locks the cluster for starting nodes or deleting the directory, until the result is dropped.
    pub fn lock(&self) -> Result<File, LocalError> {
        let path = self.directory.join(SETTINGS_FILE);
        let lock = File::open(&path).and_then(|file| file.lock().map(|()| file));
        lock.map_err(at("locked", &path))
    }

    /// Fails if the cluster's directory or a node's directory contains unrelated files, which must not be
    /// deleted.
    pub(crate) fn check_deletable(&self) -> Result<(), LocalError> {
        let own = |name: &str| {
            [SETTINGS_FILE, CLUSTER_FILE, DISK_FAULTS_FILE].contains(&name)
                || self.nodes.iter().any(|node| node.directory.ends_with(name))
        };
        let mut others: Vec<String> = names(&self.directory)?.into_iter().filter(|name| !own(name)).collect();
        for node in &self.nodes {
            if !node.directory.try_exists().map_err(at("read", &node.directory))? {
                continue;
            }
            let of_node = names(&node.directory)?.into_iter().filter(|name| !belongs_to_node(name));
            others.extend(of_node.map(|name| format!("node{}/{name}", node.number)));
        }
        match others.first() {
            None => Ok(()),
            Some(name) => {
                let why = format!("it also contains {name}, which would be deleted, too");
                Err(LocalError::NotOurs { directory: self.directory.clone(), why })
            }
        }
    }

    /// Deletes the cluster's directory. No node may be running. If `check_deletable` fails, returns its error
    /// and deletes nothing.
    pub fn delete(self) -> Result<(), LocalError> {
        let _lock = self.lock()?;
        self.check_deletable()?;
        for node in self.nodes.iter().filter(|node| node.directory.exists()) {
            fs::remove_dir_all(&node.directory).map_err(at("deleted", &node.directory))?;
        }
        // The top-level files are deleted after the nodes' directories, so that a partly deleted directory is
        // still recognized as a cluster.
        for file in [DISK_FAULTS_FILE, CLUSTER_FILE, SETTINGS_FILE] {
            let path = self.directory.join(file);
            match fs::remove_file(&path) {
                Err(error) if file == DISK_FAULTS_FILE && error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(at("deleted", &path))?,
            }
        }
        fs::remove_dir(&self.directory).map_err(at("deleted", &self.directory))
    }
}

/// Returns whether `name` is an expected entry of a node's directory. Disks are recognized by their names,
/// because the cluster file does not list disks that were added later. A torture test that is killed while it
/// empties a disk leaves `disk1.emptied` behind.
fn belongs_to_node(name: &str) -> bool {
    let disk = name.strip_suffix(".emptied").unwrap_or(name);
    let number = disk.strip_prefix("disk").or_else(|| disk.strip_prefix("added"));
    [LOG_FILE, PID_FILE].contains(&name) || number.is_some_and(|number| number.parse::<usize>().is_ok())
}

fn is_directly_in(directory: &Path, disk: &Endpoint) -> bool {
    Path::new(disk.path()).parent() == Some(directory)
}

fn names(directory: &Path) -> Result<Vec<String>, LocalError> {
    let names = fs::read_dir(directory).and_then(|entries| {
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect::<io::Result<_>>()
    });
    names.map_err(at("read", directory))
}

/// Writes `local.toml` and `cluster.toml` into a directory that contains nothing else.
fn create(directory: &Path, wanted: &Wanted) -> Result<(), LocalError> {
    let nodes = wanted.nodes.unwrap_or(NODES_DEFAULT);
    let disks = wanted.disks.unwrap_or(DISKS_DEFAULT);
    let coding = match wanted.coding {
        Some(coding) => coding,
        None => coding::for_nodes(nodes, disks).ok_or(LocalError::NoCoding { nodes, disks })?,
    };
    if directory.exists()
        // The settings file is tolerated, because an interrupted creation may have left it behind.
        && let Some(name) = names(directory)?.into_iter().find(|name| name != SETTINGS_FILE)
    {
        let why = format!("it has no {CLUSTER_FILE}, but contains {name}");
        return Err(LocalError::NotOurs { directory: directory.to_owned(), why });
    }
    // Checks the settings before anything is created.
    let absolute = std::path::absolute(directory).map_err(at("created", directory))?;
    if let Some(missing) = missing_mount(&absolute) {
        return Err(LocalError::Unmounted(missing));
    }
    let any_ports: Vec<u16> = (1..=u16::MAX).take(nodes).collect();
    compose(&absolute, &any_ports, disks, coding)?;
    let port = wanted.port.unwrap_or(PORT_DEFAULT);
    let node_ports = choose_ports(port, nodes, is_free)?;
    fs::create_dir_all(directory).map_err(at("created", directory))?;
    let absolute = fs::canonicalize(directory).map_err(at("created", directory))?;
    let text = compose(&absolute, &node_ports, disks, coding)?;
    let settings = absolute.join(SETTINGS_FILE);
    fs::write(&settings, settings_text(port, wanted.cores.unwrap_or(CORES_DEFAULT)))
        .map_err(at("written", &settings))?;
    let path = absolute.join(CLUSTER_FILE);
    cluster::write_new(&path, &text).map_err(at("written", &path))
}

fn settings_text(port: u16, cores: usize) -> String {
    format!(
        "# A local cluster, created by `bucketsctl local start`. `bucketsctl local remove` deletes the directory of this file.\n\
         # Port for S3 of the first node; the other nodes use the following ports.\n\
         port = {port}\n\
         cores = {cores}\n"
    )
}

/// Returns the validated text of a cluster file for nodes below `directory`.
fn compose(directory: &Path, node_ports: &[u16], disks: usize, coding: Coding) -> Result<String, LocalError> {
    let place = directory.display();
    let pattern = |(index, port): (usize, &u16)| {
        format!("http://127.0.0.1:{port}{place}/node{}/disk{{1...{disks}}}", index + 1)
    };
    let patterns: Vec<String> = node_ports.iter().enumerate().map(pattern).collect();
    let new = NewCluster {
        coding,
        block_checksum: BlockChecksum::default(),
        partitions: None,
        disk_sizes: DiskSizes::Dev,
        patterns: &patterns,
    };
    let text = new.compose();
    ClusterFile::parse(&directory.join(CLUSTER_FILE), &text).map_err(|error| LocalError::Shape {
        coding,
        nodes: node_ports.len(),
        disks,
        error,
    })?;
    Ok(text)
}

/// Chooses free ports for connections between nodes, above the S3 ports. Fails if an S3 port is in use, or if
/// too few ports are free.
fn choose_ports(port: u16, nodes: usize, is_free: impl Fn(u16) -> bool) -> Result<Vec<u16>, LocalError> {
    let none = || LocalError::NoPorts { port, nodes };
    let count = u16::try_from(nodes).map_err(|_| none())?;
    let after = port.checked_add(count).ok_or_else(none)?;
    if let Some(used) = (port..after).find(|port| !is_free(*port)) {
        return Err(LocalError::PortInUse(used));
    }
    let first = port.saturating_add(count.max(NODE_PORT_OFFSET));
    let last = first.saturating_add(count.saturating_mul(PORTS_TRIED_MAX));
    let ports: Vec<u16> = (first..last).filter(|port| is_free(*port)).take(nodes).collect();
    if ports.len() == nodes { Ok(ports) } else { Err(none()) }
}

/// Finds `nodes` consecutive free S3 ports and returns the first. Meant for clusters that need no well-known
/// port. The search starts at a port derived from the process id, so that concurrent processes rarely
/// collide.
pub(crate) fn free_port(nodes: usize) -> Option<u16> {
    // Each process id maps to two port ranges: one for S3 and one for connections between nodes.
    let first = FREE_PORTS.start + (std::process::id() % 100) as u16 * 2 * NODE_PORT_OFFSET;
    let mut ports =
        (first..FREE_PORTS.end).chain(FREE_PORTS.start..first).step_by(2 * usize::from(NODE_PORT_OFFSET));
    ports.find(|port| choose_ports(*port, nodes, is_free).is_ok())
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn created(wanted: &Wanted) -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cluster");
        fs::create_dir(&path).unwrap();
        let nodes: Vec<u16> = (0..wanted.nodes.unwrap_or(NODES_DEFAULT) as u16).map(|at| 9100 + at).collect();
        let absolute = fs::canonicalize(&path).unwrap();
        let coding = wanted.coding.unwrap_or(Coding::new(8, 4).unwrap());
        let text = compose(&absolute, &nodes, wanted.disks.unwrap_or(DISKS_DEFAULT), coding).unwrap();
        fs::write(path.join(SETTINGS_FILE), settings_text(9000, 2)).unwrap();
        cluster::write_new(&path.join(CLUSTER_FILE), &text).unwrap();
        (directory, path)
    }

    #[test]
    fn a_created_cluster_can_be_opened() {
        let (_directory, path) = created(&Wanted::default());
        let cluster = LocalCluster::open_or_create(&path, &Wanted::default()).unwrap();
        assert_eq!((cluster.cores, cluster.nodes.len()), (2, 3));
        assert_eq!(cluster.cluster.disk_sizes, DiskSizes::Dev);
        let last = cluster.node(3).unwrap();
        assert_eq!(
            (last.name().as_str(), last.endpoint().as_str()),
            ("127.0.0.1:9102", "http://127.0.0.1:9002")
        );
        assert_eq!(cluster.cluster.disks_of(&last.address).len(), 4);
        assert!(cluster.node(0).is_err() && cluster.node(4).is_err());
        let same = Wanted {
            nodes: Some(3),
            disks: Some(4),
            coding: Coding::new(8, 4),
            cores: Some(2),
            port: Some(9000),
        };
        LocalCluster::open_or_create(&path, &same).unwrap();
        for (wanted, flag) in [
            (Wanted { nodes: Some(6), ..same }, "--nodes"),
            (Wanted { disks: Some(2), ..same }, "--disks"),
            (Wanted { coding: Coding::new(4, 2), ..same }, "--ec"),
            (Wanted { cores: Some(1), ..same }, "--cores"),
            (Wanted { port: Some(9001), ..same }, "--port"),
        ] {
            let error = LocalCluster::open_or_create(&path, &wanted).unwrap_err().to_string();
            assert!(error.contains(flag), "{error}");
        }
    }

    #[test]
    fn other_directories_are_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("photos");
        let open = || LocalCluster::open(&path).unwrap_err().to_string();
        assert!(open().contains("is not a cluster"), "{}", open());
        fs::create_dir(&path).unwrap();
        fs::write(path.join("holiday.jpg"), "precious").unwrap();
        assert!(open().contains(SETTINGS_FILE), "{}", open());
        let error = LocalCluster::open_or_create(&path, &Wanted::default()).unwrap_err().to_string();
        assert!(error.contains("holiday.jpg"), "{error}");
        fs::write(path.join(SETTINGS_FILE), "port = 1\nholiday = true").unwrap();
        assert!(open().contains("holiday"), "{}", open());
        assert_eq!(names(&path).unwrap().len(), 2);
    }

    #[test]
    fn a_directory_with_other_files_is_not_deleted() {
        let (_directory, path) = created(&Wanted::default());
        fs::create_dir_all(path.join("node1/disk1")).unwrap();
        fs::write(path.join(DISK_FAULTS_FILE), "{}").unwrap();
        fs::write(path.join("notes.txt"), "precious").unwrap();
        let error = LocalCluster::open(&path).unwrap().delete().unwrap_err().to_string();
        assert!(error.contains("notes.txt") && path.join("node1/disk1").exists(), "{error}");
        fs::remove_file(path.join("notes.txt")).unwrap();
        LocalCluster::open(&path).unwrap().delete().unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn other_files_in_the_directory_of_a_node_are_not_deleted() {
        let (_directory, path) = created(&Wanted::default());
        for own in ["node1/disk1", "node2/disk5", "node2/added1", "node2/disk1.emptied"] {
            fs::create_dir_all(path.join(own)).unwrap();
        }
        for file in [LOG_FILE, PID_FILE, "disks.txt"] {
            fs::write(path.join("node2").join(file), "").unwrap();
        }
        let error = LocalCluster::open(&path).unwrap().delete().unwrap_err().to_string();
        assert!(error.contains("node2/disks.txt") && path.join("node1/disk1").exists(), "{error}");
        fs::remove_file(path.join("node2/disks.txt")).unwrap();
        LocalCluster::open(&path).unwrap().delete().unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn a_moved_directory_is_reported() {
        let (_directory, path) = created(&Wanted::default());
        let elsewhere = path.with_file_name("elsewhere");
        fs::rename(&path, &elsewhere).unwrap();
        let error = LocalCluster::open(&elsewhere).unwrap_err().to_string();
        assert!(error.contains("move it back"), "{error}");
    }

    #[test]
    fn impossible_settings_leave_nothing_behind() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cluster");
        for (wanted, word) in [
            (Wanted { nodes: Some(2), ..Wanted::default() }, "one of 2 nodes"),
            (Wanted { coding: Coding::new(4, 1), ..Wanted::default() }, "4+1 does not fit 3 nodes"),
            (Wanted { port: Some(65534), ..Wanted::default() }, "lower --port"),
        ] {
            let error = LocalCluster::open_or_create(&path, &wanted).unwrap_err().to_string();
            assert!(error.contains(word) && !path.exists(), "{error}");
        }
    }

    #[test]
    fn ports_between_nodes_are_free_and_above_those_for_s3() {
        assert_eq!(choose_ports(9000, 3, |_| true).unwrap(), [9100, 9101, 9102]);
        assert_eq!(choose_ports(9000, 3, |port| port != 9101).unwrap(), [9100, 9102, 9103]);
        assert!(matches!(choose_ports(9000, 3, |port| port != 9002), Err(LocalError::PortInUse(9002))));
        assert!(matches!(choose_ports(65500, 3, |_| true), Err(LocalError::NoPorts { .. })));
        assert!(matches!(choose_ports(9000, 3, |port| port < 9100), Err(LocalError::NoPorts { .. })));
    }
}
