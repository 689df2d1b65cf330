//! Formats the folders at the first start.
//!
//! Invariants:
//! - A folder is marked with the id of its deployment before it is formatted, and every start removes the
//!   marks before it serves. So a marked folder has no data, and is formatted again after a crash. The mark
//!   does not apply to another deployment that was copied into the folder.
//! - If any folder of the node is formatted and not marked, no folder is formatted, because an empty folder
//!   next to it may be a missing mount.
//! - No deployment is founded in folders whose disks seem not to be mounted ([`crate::mounts`]).
//! - No deployment is founded in a folder that MinIO would take for one of its buckets.
//! - Other files in a folder are never changed.

use super::defaults_mark::DefaultsMark;
use super::error::ServerError;
use super::key_files;
use super::layout::Layout;
use super::minio_volume::{self, MinioData};
use super::rendezvous::{Founding, Rendezvous};
use super::secret;
use crate::cluster::{self, CLUSTER_FILE, ClusterFile, SECRET_BYTES};
use crate::config::NodeConfig;
use crate::format::cluster::{ClusterFormatRequest, plan_cluster};
use crate::format::{self, FormatDisksError, FormatPlan, FormatRequest, Obstacle};
use crate::keys::credentials::{Credentials, write_secret};
use crate::keys::master_keys::{self, MASTER_KEYS_FILE};
use crate::local_disks::{self, DiskLock, first_start_mark, system_dir};
use crate::text::escape::shell_path;
use crate::volume::MINIO_DIR;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_engine::format::DiskSizes;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::format::FORMAT_FILE;
use buckets_ring::id::DeploymentId;
use buckets_ring::topology::partitions_default;
use buckets_ring::{BlockChecksum, Coding, Endpoint, FormatJson};
use buckets_rpc::session::Secret;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::OnceLock;

/// Minimum number of partitions, so that a single-folder deployment can take a few more disks without
/// splitting partitions.
const PARTITIONS_MIN: usize = 4;

/// Returns whether this is the first start, which means that no folder has been in service. Returns false if
/// a folder hangs, because it may have been in service.
pub(super) fn is_due(folders: &[Endpoint]) -> bool {
    local_disks::ask_all(folders, has_served).iter().all(|has_served| *has_served == Some(false))
}

fn has_served(folder: &Endpoint) -> bool {
    match system_dir(folder).symlink_metadata().map_err(|error| error.kind()) {
        // An inaccessible folder counts as new. Marking it will fail too, and that error explains the
        // problem.
        Err(ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::NotADirectory) => false,
        _ => !is_unfinished(folder),
    }
}

/// Returns whether the folder's system directory is left over from an interrupted first start.
fn is_unfinished(folder: &Endpoint) -> bool {
    match fs::read(system_dir(folder).join(FORMAT_FILE)) {
        Ok(bytes) => {
            FormatJson::parse(&bytes).is_ok_and(|format| recorded_id(folder) == Some(format.deployment))
        }
        Err(error) => error.kind() == ErrorKind::NotFound && recorded_id(folder).is_some(),
    }
}

/// Formats the folders of a single node.
pub(super) fn format_local(
    folders: &[Endpoint],
    config: &NodeConfig,
    coding: Coding,
    minio: MinioData,
) -> Result<(), ServerError> {
    format::check_mounted(config, folders)?;
    check_not_in_minio_bucket(folders)?;
    create(folders, minio)?;
    mark_and_clear(folders, "", minio)?;
    let plan = format::plan(&FormatRequest {
        disks: folders.to_vec(),
        coding,
        block_checksum: BlockChecksum::default(),
        partitions: u16::try_from(partitions(folders.len())).ok(),
        overrides: format::Overrides::of_first_start(config),
        create_missing: false,
        sizes: DiskSizes::OnDemand,
    });
    let plan = of_empty_folders(plan)?;
    // Writing the deployment's id into the marks is safe, because the plan found the folders empty and keeps
    // them locked.
    for folder in folders {
        write_secret(&first_start_mark(folder), &plan.topology.deployment.to_string())
            .map_err(|error| not_written(folder, error))?;
    }
    execute(plan, config)?;
    if minio == MinioData::Serve {
        minio_volume::record(folders)?;
    }
    if config.master_keys.is_none() {
        key_files::store(folders, MASTER_KEYS_FILE, &master_keys::generate())
    } else {
        Ok(())
    }
}

/// Waits for all other nodes, formats this node's folders, and stores the cluster file in the folders.
pub(super) fn format_node(
    layout: &Layout,
    node: &NodeAddress,
    config: &NodeConfig,
    root: &Credentials,
) -> Result<(), ServerError> {
    let folders = layout.folders_of(Some(node));
    let no_layout = |error| ServerError::NoLayout(Box::new(error));
    let coding = layout.coding().map_err(no_layout)?;
    let partitions = partitions(layout.pools.iter().flatten().count());
    let compose =
        |Founding { id, secret }| cluster::compose_pools(id, secret, coding, partitions, &layout.pools);
    let path = system_dir(&folders[0]).join(CLUSTER_FILE);
    let Ok(zeros) = Secret::new(&[0; SECRET_BYTES]) else { unreachable!("long enough for a secret") };
    let template = compose(Founding { id: DeploymentId::from_bytes([0; 16]), secret: zeros });
    ClusterFile::parse(&path, &template).map_err(|error| no_layout(error.into()))?;
    create(&folders, MinioData::Refuse)?;

    let key = secret::derive(root, &template);
    let recorded = folders.iter().find_map(recorded_founding).map_or_else(OnceLock::new, OnceLock::from);
    let record = |founding: &Founding| {
        // The folders are checked only here, because a node of a running deployment waits for its disks.
        format::check_mounted(config, &folders)?;
        check_not_in_minio_bucket(&folders)?;
        let mark = format!("{}\n{}", founding.id, STANDARD.encode(founding.secret.as_bytes()));
        mark_and_clear(&folders, &mark, MinioData::Refuse)
    };
    let founding = Rendezvous { own: node, nodes: layout.nodes(), key: &key, recorded }.meet(record)?;
    // Mark and clear all folders again, because an interrupted start may have marked or formatted only some
    // of them.
    record(&founding)?;

    let text = compose(founding) + &DefaultsMark::Third.lines();
    let mut cluster = ClusterFile::parse(&path, &text)?;
    cluster.disk_sizes = DiskSizes::OnDemand;
    let request = ClusterFormatRequest {
        cluster: &cluster,
        node,
        overrides: format::Overrides::of_first_start(config),
    };
    execute(of_empty_folders(plan_cluster(&request))?, config)?;
    key_files::store(&folders, CLUSTER_FILE, &text)
}

fn partitions(disks: usize) -> usize {
    partitions_default(disks).max(PARTITIONS_MIN)
}

fn recorded_id(folder: &Endpoint) -> Option<DeploymentId> {
    uuid::Uuid::parse_str(fs::read_to_string(first_start_mark(folder)).ok()?.lines().next()?)
        .ok()
        .map(DeploymentId)
}

/// Reads the mark of a node that has others beside it. The second line of such a mark is the secret.
fn recorded_founding(folder: &Endpoint) -> Option<Founding> {
    let secret = cluster::secret_of(fs::read_to_string(first_start_mark(folder)).ok()?.lines().nth(1)?)?;
    Some(Founding { id: recorded_id(folder)?, secret })
}

/// Creates the missing folders durably. Warns about unrelated files in the folders, unless MinIO's data is to
/// be served.
pub(super) fn create(folders: &[Endpoint], minio: MinioData) -> Result<(), ServerError> {
    for folder in folders {
        let path = Path::new(folder.path());
        let missing = path.ancestors().take_while(|above| !above.exists()).count();
        let sync_parents =
            |()| path.ancestors().skip(1).take(missing).try_for_each(|above| File::open(above)?.sync_all());
        fs::create_dir_all(path).and_then(sync_parents).map_err(|error| not_written(folder, error))?;
        if minio == MinioData::Refuse
            && let Some(example) = crate::bucket_folders::other_file(folder)
        {
            tracing::warn!(
                "{} has other files, such as {}: they are left alone and do not become buckets or objects; to copy them into a bucket, run `bucketsctl migrate --from-disks {} --into BUCKET --finish`",
                path.display(),
                example,
                shell_path(path)
            );
        }
    }
    Ok(())
}

fn check_not_in_minio_bucket(folders: &[Endpoint]) -> Result<(), ServerError> {
    let bucket = folders.iter().find_map(|folder| minio_bucket_around(Path::new(folder.path())));
    bucket.map_or(Ok(()), |bucket| Err(ServerError::InMinioBucket(bucket.to_owned())))
}

/// Returns the folder at or above `path` that MinIO would take for a bucket: a folder at the top of one of
/// MinIO's drives, whose name begins with a letter or digit.
fn minio_bucket_around(path: &Path) -> Option<&Path> {
    path.ancestors().find(|folder| {
        let first = folder.file_name().and_then(|name| name.as_encoded_bytes().first());
        first.is_some_and(u8::is_ascii_alphanumeric) && folder.with_file_name(MINIO_DIR).exists()
    })
}

/// Removes what an interrupted first start has formatted, and writes a first-start mark that contains `text`
/// into each folder.
fn mark_and_clear(folders: &[Endpoint], text: &str, minio: MinioData) -> Result<(), ServerError> {
    // Lock the folders and check them again: another process may have started, or a disk may have been
    // mounted, since they were inspected.
    let _locks = folders.iter().map(DiskLock::acquire).collect::<Result<Vec<_>, _>>()?;
    if minio == MinioData::Refuse
        && let Some(folder) = minio_volume::find(folders)
    {
        return Err(ServerError::MinioData(folder));
    }
    for folder in folders {
        let is_formatted = system_dir(folder).try_exists().map_err(|error| not_written(folder, error))?;
        if is_formatted && !is_unfinished(folder) {
            return Err(ServerError::Appeared(folder.path().to_owned()));
        }
    }
    for folder in folders {
        // Remove the system directory before replacing the mark, because only the old mark shows that the
        // directory is safe to remove.
        let cleared = match fs::remove_dir_all(system_dir(folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| File::open(folder.path())?.sync_all()),
        };
        cleared
            .and_then(|()| write_secret(&first_start_mark(folder), text))
            .map_err(|error| not_written(folder, error))?;
    }
    Ok(())
}

/// Returns the plan if it destroys nothing, which a plan with `force` does not promise. Rewrites the error for
/// a missing mount, which recommends `--force`, because `bucketsd server` does not have that flag.
fn of_empty_folders(plan: Result<FormatPlan, FormatDisksError>) -> Result<FormatPlan, ServerError> {
    if let Err(FormatDisksError::Refused(refused)) = &plan
        && let Some(disk) = refused.iter().find(|disk| matches!(disk.obstacle, Obstacle::NotMounted))
    {
        return Err(ServerError::NotMounted(disk.endpoint.path().to_owned()));
    }
    let plan = plan?;
    match plan.disks.iter().find(|disk| disk.destroys.is_some()) {
        Some(disk) => Err(ServerError::Appeared(disk.endpoint.path().to_owned())),
        None => Ok(plan),
    }
}

fn execute(plan: FormatPlan, config: &NodeConfig) -> Result<(), ServerError> {
    let plan = plan.with_configured_fast_device(config)?;
    for warning in plan.fast_device_warnings() {
        tracing::warn!("{warning}");
    }
    let folders = plan.disks.len();
    let sets = plan.topology.sets.len();
    let code = plan.topology.founding_coding;
    tracing::info!(folders, sets, %code, "first start: initializing the data folders");
    format::execute(plan).map_err(|error| match error {
        FormatDisksError::Disk { disk, what } => not_written(&disk, io::Error::other(what)),
        other => other.into(),
    })
}

fn not_written(folder: &Endpoint, error: io::Error) -> ServerError {
    ServerError::Write { path: folder.path().into(), error }
}
