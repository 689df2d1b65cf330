//! Remembers which object a pass has stored for each key, and in which file of the version list. With that, the pass
//! can replace an object that a rename has overwritten since the listing.
//!
//! Only versions with the id `null` are remembered, because objects in versioned buckets cannot be renamed.

use crate::list::{BodyState, Listed};
use buckets_engine::api::VersionId;
use buckets_engine::object::backup::BackupVersion;
use std::collections::HashMap;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Default)]
pub(crate) struct StoredKeys {
    /// For the hash of a bucket's name and a key: the object's [`fingerprint`], and an index into `lists`.
    by_key: HashMap<u64, (u32, u32)>,
    lists: Vec<String>,
}

fn hash(bucket: &str, key: &str) -> u64 {
    xxh3_64(format!("{bucket}/{key}").as_bytes())
}

fn fingerprint(version: &BackupVersion) -> u32 {
    version.described.as_ref().map_or(0, |described| described.content_id() as u32)
}

impl StoredKeys {
    /// Notes that the line of `listed` is in the file `list`.
    pub(crate) fn add(&mut self, listed: &Listed, list: &str) {
        if listed.version.id != VersionId::Null || matches!(listed.state, BodyState::Gone) {
            return;
        }
        if self.lists.last().is_none_or(|last| last != list) {
            self.lists.push(list.to_owned());
        }
        let stored = (fingerprint(&listed.version), self.lists.len() as u32 - 1);
        self.by_key.insert(hash(&listed.bucket.name, &listed.version.key), stored);
    }

    /// Whether the pass has stored this very object under its key.
    pub(crate) fn has(&self, bucket: &str, version: &BackupVersion) -> bool {
        self.by_key
            .get(&hash(bucket, &version.key))
            .is_some_and(|(stored, _)| *stored == fingerprint(version))
    }

    /// Forgets a key, and returns the path of the file that has its line.
    pub(crate) fn remove(&mut self, bucket: &str, key: &str) -> Option<String> {
        self.by_key.remove(&hash(bucket, key)).map(|(_, list)| self.lists[list as usize].clone())
    }
}
