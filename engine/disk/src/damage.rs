//! The results of inspecting a disk, and the proof that is required to discard damaged data.
//!
//! What must hold: damage alone is never a reason to destroy anything. The operator may restore the damaged
//! file, and the disk may have the only copy of the data.

use buckets_ring::id::DiskUuid;
use std::fmt;
use std::path::{Path, PathBuf};

/// The state of a disk's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The disk still has all data that it has acknowledged, as far as can be determined without reading its
    /// tables and chunks.
    Whole,
    /// The disk still has all acknowledged data, as with `Whole`, but a crash interrupted the last write to
    /// its log.
    TornEnd,
    /// The disk has lost data that it needs.
    Damaged(Damage),
}

/// The files of a disk that are missing or damaged. `Display` shows the first file and its fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Damage {
    /// The missing or damaged files. Never empty.
    pub(crate) files: Vec<DamagedFile>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DamagedFile {
    pub(crate) path: PathBuf,
    /// A description of the fault, phrased to follow the path in a sentence.
    pub(crate) what: String,
    pub(crate) loss: Loss,
}

/// The kind of data that a disk loses because of a damaged file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    SomeChunks,
    /// The chunk table is lost, so no chunk can be found.
    AllChunks,
    /// A Raft replica is lost. It may have forgotten a vote, so it must never take part in its group again.
    Replica,
}

impl Damage {
    /// Returns whether all replicas are intact, so that the disk can stay in use once its lost chunks are
    /// discarded.
    pub fn costs_only_chunks(&self) -> bool {
        !self.costs(Loss::Replica)
    }

    /// Whether the chunk table is lost, and with it every chunk.
    pub fn costs_all_chunks(&self) -> bool {
        self.costs(Loss::AllChunks)
    }

    /// Returns one sentence for each damaged file, without a final full stop.
    pub fn faults(&self) -> impl Iterator<Item = String> {
        self.files.iter().map(|file| format!("{} {}", file.path.display(), file.what))
    }

    /// Returns the path of each damaged file, with a description of the fault that is phrased to follow the
    /// path in a sentence.
    pub fn files(&self) -> impl Iterator<Item = (&Path, &str)> {
        self.files.iter().map(|file| (file.path.as_path(), file.what.as_str()))
    }

    fn costs(&self, loss: Loss) -> bool {
        self.files.iter().any(|file| file.loss == loss)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.faults().next().unwrap_or_default())?;
        match self.files.len() {
            0 | 1 => Ok(()),
            count => write!(f, " (the first of {count} faults)"),
        }
    }
}

/// A token that permits discarding the damaged chunks of one disk. `clippy.toml` forbids calling its
/// constructors anywhere except in the function that makes this decision and in the operator's command.
#[derive(Debug)]
pub struct DiscardProof {
    disk: DiskUuid,
    reason: &'static str,
}

impl DiscardProof {
    /// Creates the proof for the case that the other disks are known to have enough chunks of every object.
    pub fn others_can_rebuild(disk: DiskUuid) -> DiscardProof {
        DiscardProof { disk, reason: "other disks can rebuild its chunks" }
    }

    /// Creates the proof for the case that the operator has accepted that objects may be lost.
    pub fn loss_accepted(disk: DiskUuid) -> DiscardProof {
        DiscardProof { disk, reason: "the operator has accepted the loss" }
    }

    pub(crate) fn assert_covers(&self, disk: DiskUuid) {
        assert_eq!(self.disk, disk, "a proof holds for one disk");
    }
}

impl fmt::Display for DiscardProof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason)
    }
}
