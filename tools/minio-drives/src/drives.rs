//! Discovers MinIO's drives and groups them into erasure sets.
//!
//! What must hold: `format.json` determines where a drive belongs. The order of the paths does not matter.

use crate::encryption::StaticKey;
use crate::file_tree::FileTree;
use crate::files::{SYSTEM, is_absence, may_exist};
use crate::folder::LargeFolders;
use serde_json::Value;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The drives of one deployment.
pub struct Drives {
    deployment: String,
    /// The erasure sets of all pools that were found.
    pub(crate) sets: Vec<Set>,
    /// The folder whose files are the objects, if the objects are not erasure-coded. There are no sets then.
    pub(crate) tree: Option<FileTree>,
    /// The number of pools of which at least one drive was found.
    pub(crate) pools: usize,
    pub(crate) static_key: Option<StaticKey>,
    pub(crate) large_folders: LargeFolders,
    /// The name on the drives of the only bucket that is shown, and the name under which it is shown.
    pub(crate) renamed: Option<(String, String)>,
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
pub(crate) struct Format {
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
        let is_healing = |root: &Path| may_exist(&root.join(SYSTEM).join("buckets/.healing.bin"));
        Ok(Drives { static_key, failed, ..Drives::group(found, is_healing, skipped)? })
    }

    /// Groups the drives that were `found` into erasure sets. Fails if there is no drive.
    pub(crate) fn group(
        found: Vec<(Format, PathBuf)>,
        is_healing: impl Fn(&Path) -> bool,
        skipped: Vec<String>,
    ) -> io::Result<Drives> {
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
            Some(Drive { root: root.clone(), position, is_healing: is_healing(root) })
        };
        let set = |ids: &Vec<String>| Set {
            drives: ids.iter().enumerate().filter_map(drive).collect(),
            size: ids.len(),
        };
        let sets = pools.iter().copied().flatten().map(set).collect();
        Ok(Drives {
            deployment: found[0].0.deployment.clone(),
            sets,
            tree: None,
            pools: pools.len(),
            static_key: None,
            large_folders: LargeFolders::default(),
            renamed: None,
            skipped,
            failed: None,
        })
    }

    /// A tree for which MinIO has recorded no id is identified by its path.
    pub(crate) fn from_tree(tree: FileTree, static_key: Option<StaticKey>) -> Drives {
        let format = fs::read(tree.root.join(SYSTEM).join("format.json")).unwrap_or_default();
        let format: Value = serde_json::from_slice(&format).unwrap_or_default();
        let id = format["id"].as_str().filter(|id| !id.is_empty());
        Drives {
            deployment: id.map_or_else(|| tree.root.display().to_string(), str::to_owned),
            sets: Vec::new(),
            tree: Some(tree),
            pools: 0,
            static_key,
            large_folders: LargeFolders::default(),
            renamed: None,
            skipped: Vec::new(),
            failed: None,
        }
    }

    /// Shows only the bucket `stored`, under the name `shown`. Such drives are only for reading.
    pub fn with_bucket_as(self, stored: &str, shown: &str) -> io::Result<Drives> {
        let (buckets, _) = self.buckets()?;
        if buckets.iter().all(|bucket| bucket != stored) {
            return Err(io::Error::other(format!("the drives have no bucket {stored}")));
        } else if stored != shown && buckets.iter().any(|bucket| bucket == shown) {
            return Err(io::Error::other(format!(
                "the drives have a bucket {shown}, too; choose another name"
            )));
        }
        Ok(Drives { renamed: Some((stored.to_owned(), shown.to_owned())), ..self })
    }

    /// Returns the name that `bucket` has on the drives.
    pub fn stored_name<'n>(&'n self, bucket: &'n str) -> &'n str {
        self.renamed.as_ref().filter(|(_, shown)| shown == bucket).map_or(bucket, |(stored, _)| stored)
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
        let drives = self.sets.iter().flat_map(|set| &set.drives).map(|drive| drive.root.as_path());
        drives.chain(self.tree.iter().map(|tree| tree.root.as_path()))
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
        Format::parse(&text)
    }

    pub(crate) fn parse(text: &[u8]) -> io::Result<Format> {
        let json: Value = serde_json::from_slice(text).unwrap_or_default();
        if json["format"] == "fs" {
            return Err(io::Error::other(
                "it has MinIO's former format of plain files (FS mode), which is read only if it is the only drive",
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
