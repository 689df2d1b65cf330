//! Errors of `bucketsd server`. No error contains a password.

use crate::cluster::ClusterError;
use crate::config::ConfigError;
use crate::format::FormatDisksError;
use crate::keys::credentials::CredentialsError;
use crate::local_disks::LockError;
use buckets_ring::endpoint::EndpointError;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// An invalid command line. clap also reports `--help` and `--version` this way.
    #[error(transparent)]
    Usage(#[from] clap::Error),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error(transparent)]
    Format(#[from] FormatDisksError),
    #[error(transparent)]
    Lock(#[from] LockError),
    /// An invalid setting. `name` is the variable or flag.
    #[error("{name}: {what}")]
    Setting { name: String, what: String },
    /// Contains the names of the variables.
    #[error(
        "{0}: an earlier release may have ignored these variables in this deployment, and they would now allow more or check less. Remove \
         them, or start once with --confirm-variables (see \"Variables that now take effect\" in CHANGELOG.md)"
    )]
    UnconfirmedVariables(String),
    #[error("no folder for the data: name one, as in `bucketsd server /data`, or set MINIO_VOLUMES")]
    NoFolders,
    #[error("the URLs have different schemes; use https for all, or http for all")]
    MixedSchemes,
    #[error("several nodes of one host have the folder {0}; write a URL for each, with a folder of its own")]
    SharedFolder(String),
    /// The URLs and variables describe no new deployment of several nodes. Contains the reason.
    #[error(
        "{0}. If the deployment exists already, and this node has lost its disks, leave the settings as they are, and start this \
         node while another node in its URLs is running"
    )]
    NoLayout(Box<ServerError>),
    /// No set size divides the pools evenly. Contains the number of folders in each pool.
    #[error("{0} folders cannot be divided into sets of one size from 2 to 16; add or remove a folder")]
    NoSetSize(String),
    #[error(
        "{0} contains the data of MinIO (.minio.sys), which has another format. Nothing was changed. To serve it in place and convert it in the \
         background, stop MinIO and set BUCKETS_MINIO_VOLUME=on (see docs/reference/minio-volume.md). To copy it to other folders instead, use \
         `bucketsctl migrate --from-disks`"
    )]
    MinioData(String),
    #[error(
        "{0} contains the data of MinIO (.minio.sys), which only the first start of a single node can serve in place. Nothing was changed. Start \
         Buckets on folders without it, and copy everything while MinIO is stopped: bucketsctl migrate --from-disks 'DRIVES' --users \
         (see \"Read the drives\" in docs/reference/minio.md)"
    )]
    ForeignMinioData(String),
    #[error(
        "nothing was formatted: {} lies on a drive of MinIO, which would take that folder for a bucket and could delete it. Use a folder \
         whose name no bucket can have, such as {}",
        .0.display(),
        .0.with_file_name("_buckets").display()
    )]
    InMinioBucket(PathBuf),
    /// MinIO's files cannot be served in place, or the state of their takeover cannot be written. Contains
    /// the complete message.
    #[error("{0}")]
    MinioVolume(String),
    #[error(
        "{} cannot be written: {error}; it must be a folder that user {} may write to",
        path.display(),
        rustix::process::geteuid().as_raw()
    )]
    Write { path: PathBuf, error: io::Error },
    #[error("{0} was mounted or formatted during this start, and is not changed; start again")]
    Appeared(String),
    #[error(
        "nothing was formatted: {0} is not mounted, although other folders of this node are; mount a disk there, too, or start once with \
         --format-unmounted"
    )]
    NotMounted(String),
    #[error(
        "several nodes need the same root keys: set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD on all of them"
    )]
    NoRoot,
    #[error(
        "cannot listen for other nodes on {address}: {error}; stop the program that uses the port, or give all nodes another \
         --node-port-offset"
    )]
    Listen { address: SocketAddr, error: io::Error },
    #[error(
        "the folders of this node are empty, but a server runs already at {0}, so nothing was formatted. Check that the disks are mounted. If \
         they are lost, `bucketsctl info` at another node shows the command that replaces them. If this node is new, see \"Lost and new disks\" in docs/reference/server.md"
    )]
    AlreadyFounded(String),
    #[error(
        "the folders are formatted, but have no cluster file: copy .buckets.sys/cluster.toml from a folder of another node to {}, or name it \
         with --cluster. If they belong to a single node, name them without URLs",
        .0.display()
    )]
    NoClusterFile(PathBuf),
    #[error(
        "the deployment on these disks has no node {0}: start with the host names, ports and --node-port-offset that it had before, or see \"Change addresses\" in docs/reference/scaling.md"
    )]
    RenamedNode(String),
}

impl ServerError {
    pub(super) fn setting(name: &str, what: impl Into<String>) -> ServerError {
        ServerError::Setting { name: name.to_owned(), what: what.into() }
    }
}
