//! Checks that a server makes before it takes over MinIO's drives: their format, their encryption key, and
//! the state of MinIO that would be left behind.

use crate::drives::Drives;
use crate::encryption::WRONG_KEY;
use crate::files::SYSTEM;
use crate::key::{Key, META};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::SystemTime;

/// About this many keys, divided evenly among the buckets, are read in search of an encrypted object.
const SAMPLED_KEYS_MAX: usize = 10_000;
/// The paths below `config/` that `other_state` does not report, because other code reads these files or they
/// have no effect.
const KNOWN_FILES: [&str; 10] = [
    "config.json",
    "history/",
    "iam/format.json",
    "iam/groups/",
    "iam/policies/",
    "iam/policydb/groups/",
    "iam/policydb/sts-users/",
    "iam/policydb/users/",
    "iam/service-accounts/",
    "iam/users/",
];
/// The paths below `config/` of MinIO state that is not read, each with a description of that state.
const OTHER_FILES: [(&str, &str); 3] = [
    ("iam/sts/", "temporary credentials"),
    ("site-replication/", "site replication"),
    ("tier-config.bin", "remote tiers"),
];

/// Whether the folder has MinIO's former format (FS mode), in which each object is a plain file.
pub fn has_plain_files(root: &Path) -> bool {
    let text = fs::read(root.join(SYSTEM).join("format.json")).unwrap_or_default();
    serde_json::from_slice::<Value>(&text).is_ok_and(|json| json["format"] == "fs")
}

impl Drives {
    /// Describes a file or object that MinIO encrypted with a different key than the given static key.
    /// Returns `None` if there is no sign that the key is wrong.
    pub fn wrong_key(&self) -> Option<String> {
        self.static_key.as_ref()?;
        let errors = [self.configured().err(), self.identities().err()];
        let mut reasons = errors.iter().flatten().map(ToString::to_string);
        reasons.find(|why| why.ends_with(WRONG_KEY)).or_else(|| self.wrong_key_of_objects())
    }

    /// Tests the static key on a sample of objects, and describes an object that the key cannot decrypt.
    /// Testing the settings is not enough: if the key was added to MinIO later, it encrypts only objects.
    /// Returns `None` as soon as one object can be decrypted, which proves that the key is right.
    fn wrong_key_of_objects(&self) -> Option<String> {
        let (buckets, _) = self.buckets().ok()?;
        let mut wrong = None;
        for bucket in &buckets {
            for name in self.keys(bucket, "").take(SAMPLED_KEYS_MAX.div_ceil(buckets.len())).flatten() {
                let Ok(key) = self.key(bucket, &name) else { continue };
                for object in key.versions.iter().flat_map(|version| &version.object) {
                    match &object.obstacle {
                        None if object.headers.contains_key("x-amz-server-side-encryption") => return None,
                        Some(why) if why.ends_with(WRONG_KEY) => {
                            wrong = Some(format!("{bucket}/{name}: {why}"))
                        }
                        _ => {}
                    }
                }
            }
        }
        wrong
    }

    /// Describes the state of MinIO that no other method reads, such as its tiers. An unknown file is
    /// reported by its path.
    pub fn other_state(&self) -> Vec<String> {
        let mut found = BTreeSet::new();
        for path in self.system_paths("config/") {
            let rest = path.trim_start_matches("config/");
            if let Some((_, what)) = OTHER_FILES.iter().find(|(start, _)| rest.starts_with(start)) {
                found.insert((*what).to_owned());
            } else if !KNOWN_FILES.iter().any(|start| rest.starts_with(start)) {
                found.insert(format!("{SYSTEM}/{path}"));
            }
        }
        if self.system_paths("batch-jobs/").any(|path| !path.starts_with("batch-jobs/reports/")) {
            found.insert("batch jobs".to_owned());
        }
        found.into_iter().collect()
    }

    /// Returns the paths of the files modified after `time` that contain users, policies, MinIO's settings,
    /// or the settings of `buckets`. A file that cannot be read counts as modified.
    pub fn settings_changed_after(&self, time: SystemTime, buckets: &[String]) -> Vec<String> {
        let is_lasting =
            |path: &String| !path.starts_with("config/history/") && !path.starts_with("config/iam/sts/");
        let of_buckets = buckets.iter().map(|bucket| format!("buckets/{bucket}/.metadata.bin"));
        let paths = self.system_paths("config/").filter(is_lasting).chain(of_buckets);
        let is_changed =
            |path: &String| self.key(SYSTEM, path).map_or(true, |key| key.is_changed_after(time));
        paths.filter(is_changed).map(|path| format!("{SYSTEM}/{path}")).collect()
    }

    /// Lists the paths of MinIO's own files that begin with `prefix`. For a folder that cannot be read, the
    /// folder's path is returned instead of its files.
    fn system_paths(&self, prefix: &str) -> impl Iterator<Item = String> {
        self.keys(SYSTEM, prefix).map(|found| found.unwrap_or_else(|(path, _)| path))
    }
}

impl Key {
    /// Returns whether MinIO has changed, or may have changed, the key's versions, tags or locks after
    /// `time`.
    pub fn is_changed_after(&self, time: SystemTime) -> bool {
        self.files.iter().filter(|file| !file.is_freed).any(|file| {
            let modified = fs::metadata(file.folder.join(META)).and_then(|found| found.modified());
            !modified.is_ok_and(|modified| modified <= time)
        })
    }
}
