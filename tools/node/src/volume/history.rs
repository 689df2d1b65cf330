//! The results of imports and merges that are not part of the [`super::Record`]. They are stored in the file
//! `minio-history.json`, of which each folder has a copy.

use crate::keys::credentials::write_secret;
use crate::local_disks::{self, system_dir};
use buckets_ring::Endpoint;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

const FILE: &str = "minio-history.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct History {
    /// Incremented on each write. If the folders' copies differ, the copy with the highest number wins.
    sequence: u64,
    /// Descriptions of what the import deliberately omitted, and of what works differently than in MinIO.
    pub differences: BTreeSet<String>,
    /// The buckets that an unfinished merge is creating, or `None` if no merge is unfinished.
    pub merging: Option<BTreeSet<String>>,
    /// When the last merge ended.
    pub merged_unix_ms: Option<u64>,
    /// The buckets that finished merges have created.
    pub merged_buckets: BTreeSet<String>,
    /// The creation time of each bucket that the import or a merge created. Earlier releases did not record
    /// it.
    pub created_unix_ms: BTreeMap<String, u64>,
    /// The changes at MinIO that merges have not copied.
    pub not_merged: BTreeSet<String>,
}

impl History {
    /// Reads the newest copy of the history from `folders`. Returns `None` if there is no readable copy, as
    /// when an earlier release imported the volume.
    pub fn find(folders: &[Endpoint]) -> Option<History> {
        let read = |folder: &Endpoint| {
            serde_json::from_slice::<History>(&fs::read(system_dir(folder).join(FILE)).ok()?).ok()
        };
        local_disks::ask_all(folders, read).into_iter().flatten().flatten().max_by_key(|copy| copy.sequence)
    }

    pub(crate) fn store(&mut self, folders: &[Endpoint]) -> Result<(), String> {
        self.sequence += 1;
        let text = serde_json::to_string_pretty(self).map_err(|error| error.to_string())?;
        for path in super::system_files(folders, FILE) {
            write_secret(&path, &text)
                .map_err(|error| format!("{} cannot be written: {error}", path.display()))?;
        }
        Ok(())
    }
}
