//! Trial clusters on one machine: a directory with a cluster file and the disks of all nodes, and one process per node.
//!
//! Invariants:
//! - Only directories that contain a cluster of `bucketsctl local` are changed or deleted ([`directory`]).
//! - Signals are only sent to a process that is verified to be the `bucketsd` of the node ([`process`]).
//! - A node that has run is never formatted again ([`lifecycle`]): a disk that was removed for a test stays removed.

pub mod coding;
pub mod directory;
pub mod lifecycle;
pub mod process;
pub mod readiness;
pub mod status;

use buckets_ring::Coding;
use buckets_tools_node::cluster::ClusterError;
use buckets_tools_node::format::FormatDisksError;
use buckets_tools_node::mounts::MissingMount;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    #[error(
        "{} is not a cluster of `bucketsctl local start`: {why}; name the right directory with --dir",
        directory.display()
    )]
    NotOurs { directory: PathBuf, why: String },
    #[error("no cluster was created: {0}; mount the disk, or name another directory with --dir")]
    Unmounted(MissingMount),
    #[error(
        "the cluster in {} has {flag} {is}, not {wanted}; leave {flag} out, or name another directory with --dir",
        directory.display()
    )]
    Differs { directory: PathBuf, flag: &'static str, is: String, wanted: String },
    #[error(
        "no K+M tolerates the loss of one of {nodes} nodes with {disks} disks each; choose at least three nodes, another --disks, or set \
         --ec K+M"
    )]
    NoCoding { nodes: usize, disks: usize },
    #[error("{coding} does not fit {nodes} nodes of {disks} disks: {error}")]
    Shape { coding: Coding, nodes: usize, disks: usize, error: ClusterError },
    #[error("port {0} of 127.0.0.1 is in use; choose another first port for S3 with --port")]
    PortInUse(u16),
    #[error(
        "there are no {nodes} free ports for connections between nodes above port {port}; choose a lower --port"
    )]
    NoPorts { port: u16, nodes: usize },
    #[error("there is no node {number}; the nodes are 1 to {nodes}")]
    NoSuchNode { number: usize, nodes: usize },
    #[error("node {0} is not running; start it with: bucketsctl local restart {0}")]
    NotRunning(usize),
    #[error("{} does not exist; install bucketsd beside bucketsctl", .0.display())]
    NoDaemon(PathBuf),
    #[error("node {number} has ended: {why} (see {})", log.display())]
    Ended { number: usize, why: String, log: PathBuf },
    #[error(
        "not ready after {seconds} s: {what}; the nodes keep trying, to watch them: bucketsctl local status --watch"
    )]
    NotReady { seconds: u64, what: String },
    #[error("node {number} has not ended after {seconds} s; kill it with: bucketsctl local kill {number}")]
    NotEnding { number: usize, seconds: u64 },
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Format(#[from] FormatDisksError),
    #[error("{what}: {error}")]
    Io { what: String, error: io::Error },
}

/// Returns a closure for `map_err` that builds the error "`path` cannot be `what`", where `what` is a word
/// such as "written".
fn at(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> LocalError {
    let path = path.display().to_string();
    move |error| LocalError::Io { what: format!("{path} cannot be {what}"), error }
}
