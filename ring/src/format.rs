//! The identity of one disk: `<disk>/.buckets.sys/format.json`.
//!
//! What must hold: the file is written when the disk is formatted, and never changes. The current disks of the deployment are in `topology.json`.

use crate::coding::Coding;
use crate::id::{DeploymentId, DiskUuid};
use crate::sealed_json::{self, SealError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The directory with the identity files of a disk.
pub const SYSTEM_DIR: &str = ".buckets.sys";
/// The identity file in [`SYSTEM_DIR`].
pub const FORMAT_FILE: &str = "format.json";
/// The version of the binary formats that this build reads and writes.
pub(crate) const FORMAT_VERSION: u32 = 1;
/// The format version of a disk whose log and indexes are on a separate fast device. Older builds refuse this
/// version, instead of concluding that the log and indexes are lost.
const FORMAT_VERSION_WITH_FAST_DEVICE: u32 = 2;

/// The kind of block checksum. It is chosen when a deployment is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BlockChecksum {
    /// XXH3, 128 bits. Fast.
    #[default]
    Xxh3,
    /// BLAKE2b, 256 bits. Cryptographic.
    Blake2b,
}

impl BlockChecksum {
    /// Length of a checksum in bytes.
    pub const fn bytes(self) -> usize {
        match self {
            BlockChecksum::Xxh3 => 16,
            BlockChecksum::Blake2b => 32,
        }
    }

    /// The name in files and on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            BlockChecksum::Xxh3 => "xxh3",
            BlockChecksum::Blake2b => "blake2b",
        }
    }
}

impl std::fmt::Display for BlockChecksum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for a string that is not the name of a block checksum.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a block checksum; choose xxh3 or blake2b")]
pub struct BlockChecksumError(String);

impl std::str::FromStr for BlockChecksum {
    type Err = BlockChecksumError;

    fn from_str(text: &str) -> Result<BlockChecksum, BlockChecksumError> {
        [BlockChecksum::Xxh3, BlockChecksum::Blake2b]
            .into_iter()
            .find(|kind| kind.name() == text)
            .ok_or_else(|| BlockChecksumError(text.to_owned()))
    }
}

/// Why a `format.json` was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The file is damaged, was edited, or is another kind of file.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The file was written by another program or a later version.
    #[error("its {what} is {found}, this version supports {expected}")]
    Unsupported {
        /// The name of the JSON field with the unsupported value.
        what: &'static str,
        /// The value found in the file.
        found: String,
        /// The value that this build supports.
        expected: String,
    },
    /// The fields of the file contradict each other.
    #[error("its content is inconsistent: {0}")]
    Contradiction(String),
}

/// The identity of a disk and of its deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormatJson {
    /// The deployment.
    pub deployment: DeploymentId,
    /// This disk.
    pub disk: DiskUuid,
    /// The disks of each set when the deployment was created. Empty if this disk was added later.
    pub sets: Vec<Vec<DiskUuid>>,
    /// The failed disk that this disk replaces.
    pub replaces: Option<DiskUuid>,
    /// The erasure code (K+M) that was recorded when the disk was formatted. The current code of each set is
    /// in the topology.
    pub coding: Coding,
    /// The kind of block checksum.
    pub block_checksum: BlockChecksum,
}

impl FormatJson {
    /// Returns the content of the `format.json` file.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.to_bytes_with(None)
    }

    /// Returns the content of the `format.json` file. `fast_device` is the folder below which the disk keeps
    /// its log and indexes, if they are on a separate device.
    pub fn to_bytes_with(&self, fast_device: Option<&Path>) -> Vec<u8> {
        sealed_json::seal(&v1::File {
            version: v1::VERSION.to_owned(),
            format: v1::FORMAT.to_owned(),
            id: self.deployment,
            format_version: format_version(fast_device.is_some()),
            fast_device: fast_device.map(|folder| folder.to_string_lossy().into_owned()),
            erasure: self.coding,
            block_checksum: self.block_checksum,
            xl: v1::Xl {
                version: v1::XL_VERSION.to_owned(),
                this: self.disk,
                distribution_algo: v1::DISTRIBUTION.to_owned(),
                sets: self.sets.clone(),
                replaces: self.replaces,
            },
        })
    }

    /// Parses and checks a file. Each set must have at least K+M disks, no disk may occur twice, and this disk must be in one of the sets if there
    /// are any.
    pub fn parse(bytes: &[u8]) -> Result<FormatJson, FormatError> {
        FormatJson::parse_with_fast_device(bytes).map(|(format, _)| format)
    }

    /// Like `parse`, but also returns the fast device's folder that was passed to
    /// [`FormatJson::to_bytes_with`].
    pub fn parse_with_fast_device(bytes: &[u8]) -> Result<(FormatJson, Option<PathBuf>), FormatError> {
        let file: v1::File = sealed_json::open(bytes)?;
        let known = [
            ("version", file.version.as_str(), v1::VERSION),
            ("format", file.format.as_str(), v1::FORMAT),
            ("xl.version", file.xl.version.as_str(), v1::XL_VERSION),
            ("xl.distributionAlgo", file.xl.distribution_algo.as_str(), v1::DISTRIBUTION),
        ];
        for (what, found, expected) in known {
            if found != expected {
                return Err(unsupported(what, found, expected));
            }
        }
        let version = format_version(file.fast_device.is_some());
        if file.format_version != version {
            return Err(unsupported("formatVersion", &file.format_version.to_string(), &version.to_string()));
        }
        let format = FormatJson {
            deployment: file.id,
            disk: file.xl.this,
            sets: file.xl.sets,
            replaces: file.xl.replaces,
            coding: file.erasure,
            block_checksum: file.block_checksum,
        };
        match format.contradiction() {
            Some(what) => Err(FormatError::Contradiction(what)),
            None => Ok((format, file.fast_device.map(PathBuf::from))),
        }
    }

    /// Returns a copy of this identity for another disk of the same sets.
    pub fn for_disk(&self, disk: DiskUuid) -> FormatJson {
        FormatJson { disk, ..self.clone() }
    }

    fn contradiction(&self) -> Option<String> {
        let n = usize::from(self.coding.n());
        if let Some((index, set)) = self.sets.iter().enumerate().find(|(_, set)| set.len() < n) {
            return Some(format!("set {index} has {} disks, {} needs {n}", set.len(), self.coding));
        }
        let mut seen = BTreeSet::new();
        if let Some(twice) = self.sets.iter().flatten().find(|disk| !seen.insert(**disk)) {
            return Some(format!("disk {twice} occurs twice in its sets"));
        }
        if !self.sets.is_empty() && !seen.contains(&self.disk) {
            return Some(format!("its own disk, {}, is in none of its sets", self.disk));
        }
        let replaced = self.replaces.filter(|old| *old == self.disk || !self.sets.is_empty());
        replaced
            .map(|old| format!("it replaces disk {old}, but is that disk itself, or one of the first disks"))
    }
}

fn format_version(has_fast_device: bool) -> u32 {
    if has_fast_device { FORMAT_VERSION_WITH_FAST_DEVICE } else { FORMAT_VERSION }
}

fn unsupported(what: &'static str, found: &str, expected: &str) -> FormatError {
    FormatError::Unsupported { what, found: found.to_owned(), expected: expected.to_owned() }
}

mod v1 {
    use crate::coding::Coding;
    use crate::id::{DeploymentId, DiskUuid};
    use serde::{Deserialize, Serialize};

    pub(super) const VERSION: &str = "1";
    pub(super) const FORMAT: &str = "erasure";
    pub(super) const XL_VERSION: &str = "3";
    pub(super) const DISTRIBUTION: &str = "xxh3-partitions";

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    pub(super) struct File {
        pub(super) version: String,
        pub(super) format: String,
        pub(super) id: DeploymentId,
        pub(super) format_version: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) fast_device: Option<String>,
        pub(super) erasure: Coding,
        pub(super) block_checksum: super::BlockChecksum,
        pub(super) xl: Xl,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    pub(super) struct Xl {
        pub(super) version: String,
        pub(super) this: DiskUuid,
        pub(super) distribution_algo: String,
        pub(super) sets: Vec<Vec<DiskUuid>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(super) replaces: Option<DiskUuid>,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(n: u8) -> DiskUuid {
        DiskUuid::from_bytes([n; 16])
    }

    fn format() -> FormatJson {
        FormatJson {
            deployment: DeploymentId::from_bytes([0xd0; 16]),
            disk: disk(3),
            sets: vec![(1..=4).map(disk).collect(), (5..=8).map(disk).collect()],
            replaces: None,
            coding: Coding::new(2, 2).unwrap(),
            block_checksum: BlockChecksum::Xxh3,
        }
    }

    /// A file that was changed by `edit`, with a correct checksum.
    fn resealed(edit: impl Fn(&mut serde_json::Value)) -> Vec<u8> {
        let mut value: serde_json::Value = serde_json::from_slice(&format().to_bytes()).unwrap();
        value.as_object_mut().unwrap().remove("checksum");
        edit(&mut value);
        sealed_json::seal(&value)
    }

    #[test]
    fn a_file_is_read_back() {
        let format = format();
        assert_eq!(FormatJson::parse(&format.to_bytes()), Ok(format.clone()));
        assert_eq!(FormatJson::parse(&format.for_disk(disk(7)).to_bytes()).unwrap().disk, disk(7));
        for replaces in [None, Some(disk(3))] {
            let later = FormatJson { disk: disk(9), sets: Vec::new(), replaces, ..format.clone() };
            assert_eq!(FormatJson::parse(&later.to_bytes()), Ok(later));
        }
    }

    #[test]
    fn the_format_of_the_file_never_changes() {
        let value: serde_json::Value = serde_json::from_slice(&format().to_bytes()).unwrap();
        assert_eq!(value["version"], "1");
        assert_eq!(value["format"], "erasure");
        assert_eq!(value["id"], "d0d0d0d0-d0d0-d0d0-d0d0-d0d0d0d0d0d0");
        assert_eq!(value["xl"]["version"], "3");
        assert_eq!(value["xl"]["this"], disk(3).to_string());
        assert_eq!(value["xl"]["sets"][1][0], disk(5).to_string());
        assert_eq!(value["erasure"]["parity"], 2);
        assert_eq!(value["blockChecksum"], "xxh3");
        assert_eq!(value["checksum"], "xxh3-128:e5cd8e5098589ac8eff853363950eebd");
    }

    #[test]
    fn a_fast_device_raises_the_version() {
        let file = format().to_bytes_with(Some(Path::new("/ssd")));
        assert_eq!(FormatJson::parse_with_fast_device(&file), Ok((format(), Some("/ssd".into()))));
        let value: serde_json::Value = serde_json::from_slice(&file).unwrap();
        assert_eq!((&value["formatVersion"], &value["fastDevice"]), (&2.into(), &"/ssd".into()));
    }

    #[test]
    fn the_order_of_members_and_white_space_do_not_matter() {
        let value: serde_json::Value = serde_json::from_slice(&format().to_bytes()).unwrap();
        let members = value.as_object().unwrap();
        let backwards: Vec<String> =
            members.iter().rev().map(|(name, value)| format!("\"{name}\":{value}")).collect();
        assert_eq!(FormatJson::parse(format!("{{{}}}", backwards.join(",")).as_bytes()), Ok(format()));
    }

    #[test]
    fn damaged_files_are_rejected() {
        let good = format().to_bytes();
        for at in 0..good.len() {
            for flip in [1u8, 0x20, 0x80] {
                let mut bytes = good.clone();
                bytes[at] ^= flip;
                // The changed file may have the same meaning, for example if white space was replaced by other white space.
                assert!(
                    FormatJson::parse(&bytes).map_or(true, |read| read == format()),
                    "byte {at} ^ {flip}"
                );
            }
        }
        for len in 0..good.len() - 2 {
            assert!(FormatJson::parse(&good[..len]).is_err(), "cut to {len}");
        }
    }

    #[test]
    fn other_versions_and_inconsistent_files_are_rejected() {
        let refused = |edit: &dyn Fn(&mut serde_json::Value)| FormatJson::parse(&resealed(edit)).unwrap_err();
        assert!(matches!(refused(&|v| v["formatVersion"] = 2.into()), FormatError::Unsupported { .. }));
        assert!(matches!(refused(&|v| v["format"] = "xl".into()), FormatError::Unsupported { .. }));
        assert!(matches!(
            refused(&|v| v["xl"]["this"] = disk(9).to_string().into()),
            FormatError::Contradiction(_)
        ));
        assert!(matches!(refused(&|v| v["erasure"]["data"] = 3.into()), FormatError::Contradiction(_)));
        assert!(matches!(
            refused(&|v| v["erasure"]["data"] = 0.into()),
            FormatError::Seal(SealError::Shape(_))
        ));
        let replaces = |v: &mut serde_json::Value| v["xl"]["replaces"] = disk(9).to_string().into();
        assert!(matches!(refused(&replaces), FormatError::Contradiction(_)));
        let twice = |v: &mut serde_json::Value| v["xl"]["sets"][0][0] = disk(8).to_string().into();
        assert!(matches!(refused(&twice), FormatError::Contradiction(_)));
    }
}
