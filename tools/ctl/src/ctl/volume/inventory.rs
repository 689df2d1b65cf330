//! The versions that have been in a bucket's folder since the first start. The conversion may have missed any other one.
//!
//! Only the times of folders show that a key was moved there, and removing keys changes these times. So the inventory is taken once, before
//! the first key of the bucket is removed, and is stored.
//!
//! What must hold: any failure only leaves versions out, and their files then stay.

use super::Folders;
use crate::ctl::progress::show_progress;
use buckets_minio_drives::{Drives, Key, Version};
use buckets_tools_node::keys::credentials::write_secret;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::volume::{Import, system_files};
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

const PROGRESS_KEYS: usize = 1000;

pub(super) struct Inventory {
    /// Of [`Key::fingerprint`], sorted. The file has them as a JSON array.
    fingerprints: Vec<u64>,
}

impl Inventory {
    /// The stored one, or else a new one.
    pub(super) fn of(folders: &Folders, drives: &Drives, bucket: &str, import: &Import) -> Inventory {
        let copies = system_files(&folders.all, &format!("minio-inventory-{bucket}"));
        if let Some(fingerprints) =
            copies.iter().find_map(|path| serde_json::from_slice(&fs::read(path).ok()?).ok())
        {
            return Inventory { fingerprints };
        }
        let fingerprints = take(drives, bucket, import);
        let text = serde_json::to_string(&fingerprints).unwrap_or_default();
        for path in &copies {
            // The command must also work on a volume that is full.
            if let Err(error) = write_secret(path, &text) {
                show_progress("");
                tell(format_args!(
                    "bucketsctl: {}: {error}; a later run may keep the files of deleted objects",
                    path.display()
                ));
            }
        }
        Inventory { fingerprints }
    }

    pub(super) fn has(&self, key: &Key, version: &Version) -> bool {
        self.fingerprints.binary_search(&key.fingerprint(version)).is_ok()
    }
}

fn take(drives: &Drives, bucket: &str, import: &Import) -> Vec<u64> {
    let imported = UNIX_EPOCH + Duration::from_millis(import.unix_ms);
    // Each start changes the times of a drive's own folder, so these alone would often suspect a whole bucket.
    let has_other_inodes = import.bucket_inodes.get(bucket) != Some(&drives.bucket_inodes(bucket));
    let mut fingerprints = Vec::new();
    for (count, name) in drives.keys(bucket, "").flatten().enumerate() {
        if count % PROGRESS_KEYS == 0 {
            show_progress(&format!("{bucket}: {count} keys found"));
        }
        if let Ok(key) = drives.key(bucket, &name)
            && matches!(key.has_arrived_after(imported), Ok(false))
            && matches!(key.may_be_moved_after(imported, has_other_inodes), Ok(false))
        {
            fingerprints.extend(key.versions.iter().map(|version| key.fingerprint(version)));
        }
    }
    fingerprints.sort_unstable();
    fingerprints
}
