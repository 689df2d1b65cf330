//! A file that reserves space for the time when the disk is full.
//!
//! What must hold: on a full disk deletes go on. They need a log segment, and the indexes need space for a table before a compaction
//! frees any. So a file of that size exists while nobody needs the space. It is removed when a flush, a compaction or the log waits for
//! space. It has no data: after a crash it may exist or not.

use crate::identity;
use crate::limits::DiskOptions;
use buckets_env::{Env, OpenMode};
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) struct Reserve {
    env: Env,
    disk: PathBuf,
    path: PathBuf,
    bytes: u64,
    exists: Cell<bool>,
}

impl Reserve {
    pub(crate) fn new(env: &Env, disk: &Path, options: &DiskOptions) -> Reserve {
        Reserve {
            env: env.clone(),
            disk: disk.to_owned(),
            path: identity::reserve_file(disk),
            bytes: options.reserve_file_bytes(),
            exists: Cell::new(true),
        }
    }

    /// Called when the disk is opened. Keeps the file only if `needed` bytes are free beside it, because recovery may need them.
    pub(crate) async fn make_room(&self, needed: u64) -> io::Result<()> {
        if self.can_stay(needed).await { Ok(()) } else { self.remove().await }
    }

    /// Whether the file is whole and `needed` bytes are free beside it, for all disks of the file system.
    async fn can_stay(&self, needed: u64) -> bool {
        let Ok(file) = self.env.open(&self.path, OpenMode::Existing).await else { return false };
        let is_whole = file.size().await.is_ok_and(|size| size == self.bytes);
        is_whole && self.env.disk_space(&self.disk).await.is_ok_and(|space| space.free_bytes >= needed)
    }

    /// Size of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Size of the file if it exists, else 0.
    pub(crate) fn present_bytes(&self) -> u64 {
        if self.exists.get() { self.bytes } else { 0 }
    }

    /// Removes the file when its space is needed, and creates it again when there is space. An error means that the disk has failed.
    pub(crate) async fn update(&self, free_bytes: u64, is_needed: bool) -> io::Result<()> {
        match (self.exists.get(), is_needed) {
            (true, true) => {
                tracing::info!(path = %self.path.display(), "removing the reserve file: the disk is full, and its log or indexes need space");
                self.remove().await
            }
            (false, false) if free_bytes >= self.bytes => self.create().await,
            _ => Ok(()),
        }
    }

    async fn create(&self) -> io::Result<()> {
        let created = async {
            let file = self.env.open(&self.path, OpenMode::CreateNew).await?;
            file.allocate(0, self.bytes).await
        };
        match created.await {
            Ok(()) => {
                self.exists.set(true);
                Ok(())
            }
            // Something else has taken the space meanwhile.
            Err(_) => self.remove().await,
        }
    }

    /// Removes the file, durably. An error means that the disk has failed.
    pub(crate) async fn remove(&self) -> io::Result<()> {
        match self.env.remove_file(&self.path).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        self.exists.set(false);
        // The file system frees the space only after this.
        self.env.sync_dir(&identity::system_dir(&self.disk)).await
    }
}
