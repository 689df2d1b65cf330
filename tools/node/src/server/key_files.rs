//! The files with keys that `bucketsd server` keeps in the system directory of each disk, so that they last as long as the data.
//!
//! Invariant: a copy is never overwritten. It may be the only one with the right key.

use super::error::ServerError;
use crate::cluster::{CLUSTER_FILE, ClusterFile};
use crate::keys::credentials::{CREDENTIALS_FILE, Credentials, write_secret};
use crate::keys::master_keys::{self, MASTER_KEYS_FILE};
use crate::local_disks::{self, system_dir};
use buckets_engine::map::NodeMap;
use buckets_ring::Endpoint;
use buckets_ring::assembly::Assembly;
use buckets_s3::text_file;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

/// Marks a deployment with the second defaults. It has no key, but must reach new disks in the same way.
pub(super) const DEFAULTS_FILE: &str = "defaults";
/// The content of [`DEFAULTS_FILE`], and a line of the cluster file. It is a comment, because earlier releases refuse unknown fields there.
pub(super) const DEFAULTS_MARK: &str = "# Keep this line: server defaults 2\n";

/// How often new disks are looked for.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a copy has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

struct KeyFile {
    path: PathBuf,
    /// `None` if it is damaged or cannot be read.
    text: Option<Zeroizing<String>>,
}

/// Writes a file to the disks that do not have it, also if that fails for some.
pub(super) fn store(disks: &[Endpoint], name: &str, text: &str) -> Result<(), ServerError> {
    let mut stored = Ok(());
    for path in disks.iter().map(system_dir).filter(|system| system.is_dir()).map(|system| system.join(name))
    {
        let written =
            path.try_exists().and_then(|exists| if exists { Ok(()) } else { write_secret(&path, text) });
        stored = stored.and(written.map_err(|error| ServerError::Write { path, error }));
    }
    stored
}

/// The path of the intact copy that most disks have. If all are damaged, one of them: its reader says what is wrong.
pub(super) fn find(disks: &[Endpoint], name: &'static str) -> Option<PathBuf> {
    let copies = read_all(disks, name);
    let best = best(&copies)?;
    for other in copies.iter().filter(|other| other.text != best.text) {
        tracing::warn!(
            "{} differs from {}, which is used; remove the wrong one, and the next start restores it",
            other.path.display(),
            best.path.display()
        );
    }
    Some(best.path.clone())
}

/// The master key on the disks of a single node that `bucketsd server` has formatted. It is needed however the node is started.
pub(crate) fn master_key_on_disks(assembly: &Assembly) -> Option<PathBuf> {
    let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    find(&disks, MASTER_KEYS_FILE)
}

fn best(copies: &[KeyFile]) -> Option<&KeyFile> {
    let votes = |copy: &&KeyFile| {
        copies.iter().filter(|other| other.text.is_some() && other.text == copy.text).count()
    };
    // In a tie, the first disk wins.
    copies.iter().rev().max_by_key(votes)
}

fn read_all(disks: &[Endpoint], name: &'static str) -> Vec<KeyFile> {
    let read = move |disk: &Endpoint| {
        let path = system_dir(disk).join(name);
        // Kubernetes opens all files of a volume to its `fsGroup` at each start. Some file systems have no modes.
        let _ = fs::set_permissions(&path, Permissions::from_mode(0o600));
        let text = text_file::read(&path).ok().map(Zeroizing::new).filter(|text| is_intact(name, text));
        (text.is_some() || path.is_file()).then_some(KeyFile { path, text })
    };
    local_disks::ask_all(disks, read).into_iter().flatten().flatten().collect()
}

fn is_intact(name: &str, text: &str) -> bool {
    match name {
        CLUSTER_FILE => ClusterFile::parse(Path::new(name), text).is_ok(),
        MASTER_KEYS_FILE => master_keys::parse(text, name).is_ok(),
        DEFAULTS_FILE => true,
        _ => toml::from_str::<Credentials>(text).is_ok(),
    }
}

/// Returns whether all disks have all files now.
fn copy_missing(disks: &[Endpoint]) -> bool {
    let mut is_complete = true;
    for name in [MASTER_KEYS_FILE, CLUSTER_FILE, CREDENTIALS_FILE, DEFAULTS_FILE] {
        if let Some(KeyFile { text: Some(text), .. }) = best(&read_all(disks, name))
            && let Err(error) = store(disks, name, text)
        {
            tracing::warn!("a disk has no copy of the keys: {error}");
            is_complete = false;
        }
    }
    is_complete
}

/// Starts a thread that copies the files to each disk that comes into service. All original disks may be replaced before the next start.
pub(crate) fn copy_to_new_disks(map: Arc<NodeMap>) -> io::Result<()> {
    let copy = move || {
        let mut complete = Vec::new();
        loop {
            let in_service = map.disks_of(map.own).filter(|(index, _)| map.in_service(*index));
            let present: Vec<_> = in_service.map(|(_, disk)| (disk.uuid, disk.path.clone())).collect();
            if present != complete {
                let disks: Vec<Endpoint> =
                    present.iter().filter_map(|(_, path)| path.to_str()?.parse().ok()).collect();
                // A disk that was missing at the start may still have its mark, and holds data from now on.
                let marked =
                    disks.iter().filter(|disk| local_disks::remove_first_start_mark(disk).is_err()).count();
                match copy_missing(&disks) && marked == 0 {
                    true => complete = present,
                    false => std::thread::sleep(RETRY_INTERVAL),
                }
            }
            std::thread::sleep(CHECK_INTERVAL);
        }
    };
    std::thread::Builder::new().name("key-files".to_owned()).spawn(copy).map(drop)
}
