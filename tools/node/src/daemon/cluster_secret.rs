//! Keeps the secrets of a running node equal to those in its cluster file, and rewrites a cluster file that the
//! node keeps in its folders.
//!
//! Invariants:
//! - A changed secret takes effect only after the file has been flushed on every disk that is in service.
//! - The secrets never go back to a lower revision, even if a disk that has missed a change is read.
//! - A cluster file outside the folders is never written, and its text never reaches the disks.

use crate::cluster::ClusterFile;
use crate::minio_cli::rewrite_cluster_files;
use arc_swap::ArcSwapOption;
use buckets_engine::map::NodeMap;
use buckets_engine::peers::SecretFile;
use buckets_peer::SharedSecrets;
use buckets_ring::format::SYSTEM_DIR;
use buckets_rpc::secrets::SecretChange;
use buckets_text::text_file;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

/// The cluster file of a running node. Clones share their state.
#[derive(Clone)]
pub(super) struct ClusterSecret {
    path: PathBuf,
    map: Arc<NodeMap>,
    secrets: SharedSecrets,
    /// The text that this node hands out to nodes that have lost all their disks.
    text: Arc<ArcSwapOption<String>>,
    /// Held while the secrets are changed, so that a reload does not undo a step of a replacement.
    changing: Arc<Mutex<()>>,
}

impl ClusterSecret {
    pub(super) fn new(file: &ClusterFile, map: Arc<NodeMap>, text: Arc<ArcSwapOption<String>>) -> Self {
        let secrets = file.secrets.clone().into();
        let new = ClusterSecret { path: file.path.clone(), map, secrets, text, changing: Arc::default() };
        new.reload_text();
        new
    }

    pub(super) fn secrets(&self) -> SharedSecrets {
        self.secrets.clone()
    }

    /// Returns the file for the engine to rewrite, if the node keeps its cluster file in its folders.
    pub(super) fn writable(&self) -> Option<Arc<dyn SecretFile>> {
        let is_on_own_disk =
            self.map.disks_of(self.map.own).any(|(_, disk)| self.path.starts_with(&disk.path));
        (is_on_own_disk && self.is_in_folders() && self.path.exists()).then(|| Arc::new(self.clone()) as _)
    }

    /// Reloads the secrets from the cluster file. If that fails, the previous secrets stay in use.
    pub(super) fn reload(&self) -> Result<(), String> {
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let present = self.secrets.load();
        match ClusterFile::load(&self.path) {
            Ok(file) if file.secrets == *present => self.reload_text(),
            Ok(file) if self.is_in_folders() && file.secrets.revision < present.revision => {
                return Err(format!(
                    "the present secret stays in use, because {} is outdated",
                    self.path.display()
                ));
            }
            Ok(file) => {
                let accepts_other = file.secrets.other.is_some();
                self.secrets.replace(file.secrets);
                self.reload_text();
                tracing::info!(
                    accepts_other,
                    "connections between nodes use the new secret from the cluster file"
                );
            }
            Err(error) => return Err(format!("the deployment's old secret stays in use: {error}")),
        }
        Ok(())
    }

    fn is_in_folders(&self) -> bool {
        self.path.parent().is_some_and(|directory| directory.ends_with(SYSTEM_DIR))
    }

    fn reload_text(&self) {
        if self.is_in_folders()
            && let Ok(text) = text_file::read(&self.path)
            && ClusterFile::parse(&self.path, &text).is_ok()
        {
            self.text.store(Some(Arc::new(text)));
        }
    }

    fn change_now(&self, change: &SecretChange) -> Result<(), String> {
        let _changing = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let next = self.secrets.load().after(change).ok_or("another command has changed the secret")?;
        let text = rewrite_cluster_files(&self.map, &next)?;
        self.text.store(Some(Arc::new(text)));
        self.secrets.replace(next);
        tracing::info!(revision = change.revision, "the secret in the cluster file was changed");
        Ok(())
    }
}

impl SecretFile for ClusterSecret {
    fn change(&self, change: SecretChange, done: Box<dyn FnOnce(Result<(), String>) + Send>) {
        let file = self.clone();
        let thread = std::thread::Builder::new().name("cluster-file".to_owned());
        if let Err(error) = thread.spawn(move || done(file.change_now(&change))) {
            tracing::error!("the cluster file cannot be changed: {error}");
        }
    }
}
