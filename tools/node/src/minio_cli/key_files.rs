//! The key files that `bucketsd server` keeps in the system directory of each disk, so that the keys last as
//! long as the data.
//!
//! Invariant: a copy is never overwritten, because it may be the only copy with the right key. The exception is
//! the secret in a cluster file, which gives way to a later revision of the same deployment's secret.
//!
//! A single-disk deployment stores the master key twice on its disk, because the master key is the only file
//! that cannot be recreated.

use super::error::ServerError;
use crate::cluster::{CLUSTER_FILE, ClusterFile, with_secrets};
use crate::keys::credentials::{CREDENTIALS_FILE, Credentials, write_secret};
use crate::keys::master_keys::{self, MASTER_KEYS_FILE};
use crate::local_disks::{self, system_dir};
use buckets_engine::encryption::{MasterKeys, StoredKeys};
use buckets_engine::map::NodeMap;
use buckets_env::Env;
use buckets_ring::Endpoint;
use buckets_ring::assembly::Assembly;
use buckets_ring::id::DiskUuid;
use buckets_rpc::secrets::DeploymentSecrets;
use buckets_text::text_file;
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use zeroize::Zeroizing;

/// Name of the file with the deployment's [mark](super::defaults_mark). It contains no key, but must be
/// copied to new disks like the key files.
pub(super) const DEFAULTS_FILE: &str = "defaults";
/// Name of the file that exists once a node has passed the check of [`super::formerly_ignored`]. This file,
/// too, is copied to new disks.
pub(super) const CONFIRMED_FILE: &str = "variables-confirmed";

const MASTER_KEYS_COPY: &str = "master.keys.copy";
/// The name to which a damaged [`MASTER_KEYS_FILE`] is renamed.
const MASTER_KEYS_DAMAGED: &str = "master.keys.damaged";

/// How often a core checks for new disks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often the copying thread checks the disks when no change was reported. This check is needed because a
/// disk may leave and return between two checks by the core, which then reports nothing.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before a failed copy is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

struct KeyFile {
    path: PathBuf,
    /// The file's contents, or `None` if the file is damaged or cannot be read.
    text: Option<Zeroizing<String>>,
}

impl KeyFile {
    /// Returns the contents if this is an intact cluster file.
    fn cluster(&self) -> Option<ClusterFile> {
        ClusterFile::parse(&self.path, self.text.as_ref()?).ok()
    }

    /// Whether both files are cluster files of one deployment, and this file has missed a change of the secret.
    fn is_behind(&self, other: &KeyFile) -> bool {
        self.cluster().zip(other.cluster()).is_some_and(|(this, other)| {
            this.deployment == other.deployment && this.secrets.revision < other.secrets.revision
        })
    }

    /// Writes `secrets` into this cluster file durably, and returns the new text.
    fn write_secrets(&self, secrets: &DeploymentSecrets) -> Result<String, String> {
        let path = self.path.display();
        let text = self.text.as_ref().and_then(|text| with_secrets(text, secrets));
        let text = text.ok_or_else(|| format!("{path} must have each secret on a line of its own"))?;
        write_secret(&self.path, &text).map_err(|error| format!("{path}: {error}"))?;
        Ok(text)
    }
}

/// Held while a running node writes key files, so that a copy for a returned disk cannot overwrite a newer secret.
static WRITING: Mutex<()> = Mutex::new(());

/// Writes `secrets` into the cluster files on all disks of this node that are in service, and returns the text
/// of one file. A disk that is out of service gets the secrets when it returns.
pub(crate) fn rewrite_cluster_files(map: &NodeMap, secrets: &DeploymentSecrets) -> Result<String, String> {
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    let mut written = Err("no disk in service has the file".to_owned());
    for copy in read_all(&endpoints(&wanted_copies(map).0), CLUSTER_FILE) {
        if copy.cluster().is_some_and(|file| file.deployment == map.deployment) {
            written = Ok(copy.write_secrets(secrets)?);
        }
    }
    written
}

/// Writes the newest secrets into each cluster file that has missed a change.
fn update_cluster_files(disks: &[Endpoint]) -> Result<(), String> {
    let copies = read_all(disks, CLUSTER_FILE);
    let Some((best, file)) = best(&copies).and_then(|best| Some((best, best.cluster()?))) else {
        return Ok(());
    };
    copies
        .iter()
        .filter(|copy| copy.is_behind(best))
        .try_for_each(|copy| copy.write_secrets(&file.secrets).map(drop))
}

fn endpoints(disks: &[(DiskUuid, PathBuf)]) -> Vec<Endpoint> {
    disks.iter().filter_map(|(_, path)| path.to_str()?.parse().ok()).collect()
}

/// Writes a file to each disk that does not have it yet. Continues with the remaining disks if a write fails,
/// and returns the first error.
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

/// Returns the path of the intact copy of the file `name` on which most disks agree. If all copies are
/// damaged, returns one of them, so that the code that reads it reports the error.
pub(super) fn find(disks: &[Endpoint], name: &'static str) -> Option<PathBuf> {
    let copies = read_all(disks, name);
    let best = best(&copies)?;
    for other in copies.iter().filter(|other| other.text != best.text && !other.is_behind(best)) {
        tracing::warn!(
            "{} differs from {}, which is used; remove the wrong one, and the next start restores it",
            other.path.display(),
            best.path.display()
        );
    }
    Some(best.path.clone())
}

/// Returns the path of the master key file on the disks of a single node that `bucketsd server` formatted.
/// The key is needed regardless of how the node is started.
pub(crate) fn master_key_on_disks(assembly: &Assembly) -> Option<PathBuf> {
    let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    find(&disks, MASTER_KEYS_FILE)
}

/// Returns the path and the keys of each intact master key file on the disks, second copies first.
pub(crate) fn master_keys_on_disks(disks: &[Endpoint]) -> Vec<(PathBuf, MasterKeys)> {
    let files = [MASTER_KEYS_COPY, MASTER_KEYS_FILE].into_iter().flat_map(|name| read_all(disks, name));
    files
        .filter_map(|file| Some((file.path, master_keys::parse(&file.text?, MASTER_KEYS_FILE).ok()?)))
        .collect()
}

/// Deletes the master key files on the disks of this node that contain only `retired` keys. A file with
/// another key is kept, because nothing proves that this key is not needed.
pub(crate) fn remove_master_keys(map: &NodeMap, retired: &StoredKeys) -> Result<(), String> {
    let disks: Vec<Endpoint> =
        map.disks_of(map.own).filter_map(|(_, disk)| disk.path.to_str()?.parse().ok()).collect();
    for (path, _) in master_keys_on_disks(&disks).into_iter().filter(|(_, keys)| retired.includes(keys)) {
        let sync_folder = |()| path.parent().map_or(Ok(()), |folder| fs::File::open(folder)?.sync_all());
        fs::remove_file(&path).and_then(sync_folder).map_err(|error| {
            format!("the key is retired, but {} cannot be deleted: {error}", path.display())
        })?;
    }
    Ok(())
}

/// Restores the master key file from its second copy if no disk has an intact file. The copy is renamed,
/// which needs no free space. If the file is intact and the second copy is damaged or outdated, the copy is
/// removed so that it is written again.
///
/// `has_other_keys` means that master keys are configured elsewhere. In that case a missing file stays
/// missing, because the operator may have removed the file to retire its key.
pub(crate) fn restore_master_key(disks: &[Endpoint], has_other_keys: bool) {
    let copies = read_all(disks, MASTER_KEYS_COPY);
    let Some(copy) = best(&copies) else { return };
    let files = read_all(disks, MASTER_KEYS_FILE);
    let path = copy.path.with_file_name(MASTER_KEYS_FILE);
    let name = copy.path.display();
    let restore = || {
        if path.exists() {
            // Do not overwrite a damaged file that was set aside earlier, because it may be all that is left
            // of another key.
            let mut aside = path.with_file_name(MASTER_KEYS_DAMAGED);
            while aside.exists() {
                aside.as_mut_os_string().push(".damaged");
            }
            fs::rename(&path, aside)?;
        }
        fs::rename(&copy.path, &path)
    };
    match (best(&files), &copy.text) {
        (Some(KeyFile { text: Some(_), .. }), None) => match fs::remove_file(&copy.path) {
            Ok(()) => tracing::warn!("{name} is damaged, and is written again"),
            Err(error) => tracing::warn!("{name} is damaged, and cannot be removed: {error}"),
        },
        (Some(KeyFile { path, text: Some(text) }), Some(copied)) if text != copied => {
            // Distinguish key rotation from damage. Rotation adds a line and later removes one, so one set of
            // keys contains the other. Damage to a key adds and removes a line at once.
            let keys = key_lines(text);
            let copied = key_lines(copied);
            let is_edited = keys.is_subset(&copied) || keys.is_superset(&copied);
            if !(is_edited && fs::remove_file(&copy.path).is_ok()) {
                tracing::warn!(
                    "{name} differs from {}, which is used; remove the wrong one, and the next start restores it",
                    path.display()
                );
            }
        }
        (None, _) if has_other_keys => {}
        (None | Some(KeyFile { text: None, .. }), Some(_)) => match restore() {
            Ok(()) => {
                tracing::warn!("{} was missing or damaged, and was restored from {name}", path.display())
            }
            Err(error) => tracing::error!("{} cannot be restored from {name}: {error}", path.display()),
        },
        _ => {}
    }
}

fn key_lines(text: &str) -> BTreeSet<&str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

fn best(copies: &[KeyFile]) -> Option<&KeyFile> {
    let votes = |copy: &&KeyFile| {
        copies.iter().filter(|other| other.text.is_some() && other.text == copy.text).count()
    };
    let is_newest = |copy: &&KeyFile| !copies.iter().any(|other| copy.is_behind(other));
    // In a tie, the first disk wins.
    copies.iter().rev().filter(is_newest).max_by_key(votes)
}

fn read_all(disks: &[Endpoint], name: &'static str) -> Vec<KeyFile> {
    let read = move |disk: &Endpoint| {
        let path = system_dir(disk).join(name);
        // Reset the permissions, because Kubernetes opens all files of a volume to its `fsGroup` at each
        // start. Errors are ignored, because some file systems do not support modes.
        let _ = fs::set_permissions(&path, Permissions::from_mode(0o600));
        let text = text_file::read(&path).ok().map(Zeroizing::new).filter(|text| is_intact(name, text));
        (text.is_some() || path.is_file()).then_some(KeyFile { path, text })
    };
    local_disks::ask_all(disks, read).into_iter().flatten().flatten().collect()
}

fn is_intact(name: &str, text: &str) -> bool {
    match name {
        CLUSTER_FILE => ClusterFile::parse(Path::new(name), text).is_ok(),
        MASTER_KEYS_FILE | MASTER_KEYS_COPY => master_keys::parse(text, name).is_ok(),
        DEFAULTS_FILE | CONFIRMED_FILE => true,
        _ => toml::from_str::<Credentials>(text).is_ok(),
    }
}

/// Copies each key file that is intact on some disk to the disks that do not have it. Returns `false` if a
/// copy could not be written.
fn copy_missing(disks: &[Endpoint], keeps_second_copy: bool) -> bool {
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    let mut is_complete = true;
    if let Err(error) = update_cluster_files(disks) {
        tracing::warn!("a disk has an outdated secret: {error}");
        is_complete = false;
    }
    let files = [MASTER_KEYS_FILE, CLUSTER_FILE, CREDENTIALS_FILE, DEFAULTS_FILE, CONFIRMED_FILE]
        .map(|name| (name, name));
    for (from, to) in
        files.into_iter().chain(keeps_second_copy.then_some((MASTER_KEYS_FILE, MASTER_KEYS_COPY)))
    {
        if let Some(KeyFile { text: Some(text), .. }) = best(&read_all(disks, from))
            && let Err(error) = store(disks, to, text)
        {
            tracing::warn!("a disk has no copy of the keys: {error}");
            is_complete = false;
        }
    }
    is_complete
}

/// Returns this node's disks that are in service, and whether the master key must be stored twice.
fn wanted_copies(map: &NodeMap) -> (Vec<(DiskUuid, PathBuf)>, bool) {
    let in_service = map.disks_of(map.own).filter(|(index, _)| map.in_service(*index));
    let present = in_service.map(|(_, disk)| (disk.uuid, disk.path.clone())).collect();
    let keeps_second_copy = map.disks_of(map.own).count() == 1;
    (present, keeps_second_copy)
}

/// Wakes the thread of [`copy_to_new_disks`] when the disks change. This runs on a core, which wakes up for other periodic work anyway.
pub(crate) async fn report_disk_changes(env: Env, map: Arc<NodeMap>, changes: SyncSender<()>) {
    let mut reported = None;
    loop {
        let wanted = Some(wanted_copies(&map));
        if wanted != reported {
            reported = wanted;
            // If the channel is full, a wake-up is already pending, so the thread will check the disks
            // anyway.
            let _ = changes.try_send(());
        }
        env.sleep_periodic(CHECK_INTERVAL).await;
    }
}

/// Starts a thread that copies the key files to each disk that comes into service. Copying cannot wait for
/// the next start, because all original disks may be replaced by then.
pub(crate) fn copy_to_new_disks(map: Arc<NodeMap>, changes: Receiver<()>) -> io::Result<()> {
    let copy = move || {
        let mut complete = (Vec::new(), false);
        loop {
            let (present, keeps_second_copy) = wanted_copies(&map);
            if (&present, keeps_second_copy) != (&complete.0, complete.1) {
                let disks = endpoints(&present);
                // A disk that was missing at startup may still have its first-start mark. Remove the mark,
                // because the disk holds data from now on.
                let marked =
                    disks.iter().filter(|disk| local_disks::remove_first_start_mark(disk).is_err()).count();
                if copy_missing(&disks, keeps_second_copy) && marked == 0 {
                    complete = (present, keeps_second_copy);
                } else {
                    std::thread::sleep(RETRY_INTERVAL)
                }
            } else if changes.recv_timeout(RECHECK_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    };
    std::thread::Builder::new().name("key-files".to_owned()).spawn(copy).map(drop)
}
