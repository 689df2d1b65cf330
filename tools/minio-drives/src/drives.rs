//! Discovers MinIO's drives and groups them into erasure sets.
//!
//! What must hold: `format.json` determines where a drive belongs. The order of the paths does not matter.

use crate::encryption::StaticKey;
use crate::files::{is_absence, may_exist};
use crate::folder::LargeFolders;
use serde_json::Value;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The folder of MinIO's own files.
pub(crate) const SYSTEM: &str = ".minio.sys";

/// The drives of one deployment.
pub struct Drives {
    deployment: String,
    /// The erasure sets of all pools that were found.
    pub(crate) sets: Vec<Set>,
    /// The number of pools of which at least one drive was found.
    pub(crate) pools: usize,
    pub(crate) static_key: Option<StaticKey>,
    pub(crate) large_folders: LargeFolders,
    skipped: Vec<String>,
    /// The last path that was skipped because of a file system error, together with that error.
    pub(crate) failed: Option<String>,
}

/// An erasure set: the drives across which the shards of an object are spread.
pub(crate) struct Set {
    /// The drives of the set that were found.
    pub(crate) drives: Vec<Drive>,
    /// The number of drives that the set had in MinIO, including missing ones.
    pub(crate) size: usize,
}

pub(crate) struct Drive {
    /// The canonical path of the drive, with symbolic links resolved.
    pub(crate) root: PathBuf,
    /// The zero-based position of the drive in its set.
    pub(crate) position: usize,
    /// Whether the drive has replaced another drive and MinIO had not finished healing it, so that objects
    /// may be missing from it.
    pub(crate) is_healing: bool,
}

/// The contents of a drive's `format.json`.
struct Format {
    deployment: String,
    drive: String,
    /// The IDs of the drives in each erasure set of this drive's pool.
    pool: Vec<Vec<String>>,
}

impl Drives {
    /// Finds the drives at these paths. A path without a readable drive is skipped.
    pub fn open(paths: &[PathBuf], static_key: Option<StaticKey>) -> io::Result<Drives> {
        let mut found = Vec::<(Format, PathBuf)>::new();
        let mut skipped = Vec::new();
        let mut failed = None;
        for path in paths {
            let (format, root) =
                match Format::read(path).and_then(|format| Ok((format, path.canonicalize()?))) {
                    Ok(drive) => drive,
                    Err(error) => {
                        skipped.push(format!("{}: {error}", path.display()));
                        if !is_absence(&error) && error.kind() != io::ErrorKind::Other {
                            failed = skipped.last().cloned();
                        }
                        continue;
                    }
                };
            for (other, other_root) in &found {
                let both = |what| {
                    io::Error::other(format!("{} and {} {what}", other_root.display(), root.display()))
                };
                if other.deployment != format.deployment {
                    return Err(both("belong to different deployments of MinIO"));
                } else if other.drive == format.drive {
                    return Err(both("are the same drive"));
                }
            }
            found.push((format, root));
        }
        let mut pools = Vec::new();
        for (format, _) in &found {
            if !pools.contains(&&format.pool) {
                pools.push(&format.pool);
            }
        }
        if pools.is_empty() {
            let why = skipped.first().map_or("no path was given", String::as_str);
            return Err(io::Error::other(format!("no drive of MinIO was found: {why}")));
        }
        let drive = |(position, id): (usize, &String)| {
            let (_, root) = found.iter().find(|(format, _)| format.drive == *id)?;
            let is_healing = may_exist(&root.join(SYSTEM).join("buckets/.healing.bin"));
            Some(Drive { root: root.clone(), position, is_healing })
        };
        let set = |ids: &Vec<String>| Set {
            drives: ids.iter().enumerate().filter_map(drive).collect(),
            size: ids.len(),
        };
        let sets = pools.iter().copied().flatten().map(set).collect();
        Ok(Drives {
            deployment: found[0].0.deployment.clone(),
            sets,
            pools: pools.len(),
            static_key,
            large_folders: LargeFolders::default(),
            skipped,
            failed,
        })
    }

    /// The id of MinIO's deployment, which its admin API also reports.
    pub fn deployment(&self) -> &str {
        &self.deployment
    }

    /// The paths without a readable drive, each with the reason.
    pub fn skipped(&self) -> &[String] {
        &self.skipped
    }

    /// The folders of the drives that were found.
    pub fn roots(&self) -> impl Iterator<Item = &Path> {
        self.sets.iter().flat_map(|set| &set.drives).map(|drive| drive.root.as_path())
    }

    /// Returns the number of drives that MinIO had in the pools that were found, including missing drives.
    pub fn expected(&self) -> usize {
        self.sets.iter().map(|set| set.size).sum()
    }

    /// Returns whether more than half of the drives of each set were found. If so, the files that a removed
    /// key leaves on the missing drives are too few to be mistaken for an object when those drives return.
    pub fn has_majorities(&self) -> bool {
        self.sets.iter().all(|set| 2 * set.drives.len() > set.size)
    }
}

impl Set {
    /// Returns whether a readable version could exist on a group of `drives` drives without being on any
    /// other drive of the set. That is the case if the group is at least half of the set.
    pub(crate) fn can_hide_in(&self, drives: usize) -> bool {
        2 * drives >= self.size
    }

    /// Returns whether every group of `drives` drives is certain to contain every key of the set. Half of the
    /// drives suffice, because each write has reached more than half of them.
    pub(crate) fn is_covered_by(&self, drives: usize) -> bool {
        2 * drives >= self.size
    }
}

impl Format {
    fn read(root: &Path) -> io::Result<Format> {
        let text = fs::read(root.join(SYSTEM).join("format.json"))
            .map_err(|error| io::Error::new(error.kind(), format!("{SYSTEM}/format.json: {error}")))?;
        let json: Value = serde_json::from_slice(&text).unwrap_or_default();
        if json["format"] == "fs" {
            return Err(io::Error::other(
                "it has MinIO's former format of plain files (FS mode); copy the files with rclone, as docs/reference/minio-fs-mode.md describes",
            ));
        }
        let parse = || {
            let format = Format {
                deployment: json["id"].as_str()?.to_owned(),
                drive: json["xl"]["this"].as_str()?.to_owned(),
                pool: serde_json::from_value(json["xl"]["sets"].clone()).ok()?,
            };
            let is_known =
                matches!(json["format"].as_str()?, "xl" | "xl-single") && json["xl"]["version"] == "3";
            (is_known && format.pool.iter().flatten().any(|id| *id == format.drive)).then_some(format)
        };
        parse().ok_or_else(|| {
            io::Error::other(format!("{SYSTEM}/format.json is damaged, or has an unknown format"))
        })
    }
}
