//! Features that may be stored or sent only once the deployment has the newest format level.
//!
//! What must hold: code that writes a record of such a feature first checks the format level, with
//! [`Feature::check`] or against one of the `LEVEL_OF_*` constants. The format level never decreases, so one
//! check is enough.

use crate::api::ObjectError;
use buckets_ring::topology::{LEVEL_NEWEST, TopologyJson};

/// A feature whose data cannot be read by an earlier release. docs/formats.md lists what each
/// level adds.
pub(crate) struct Feature {
    level: u16,
    /// The name of the feature, worded as the subject of the error message "... needs format level N".
    name: &'static str,
}

pub(crate) const REPLACED_SECRET: Feature = Feature::since(12, "replacing the secret with one command");

pub(crate) const RESTORE_AS_NEW: Feature = Feature::since(12, "a restore with --replace or --to");

/// The format level from which a partition stores the forward jumps of its date.
pub(crate) const LEVEL_OF_JUMPS: u16 = 12;

/// The format level from which the whiteout of a migrated key holds its [`super::manifest::Baseline`].
pub(crate) const LEVEL_OF_BASELINES: u16 = 12;

/// The format level from which a node can be asked to read its master keys again.
pub(crate) const LEVEL_OF_KEY_RELOAD: u16 = 12;

/// The format level from which a partition is told that a completion has checksums but no SSE-C key.
pub(crate) const LEVEL_OF_KEYLESS_COMPLETIONS: u16 = 12;

/// The format level from which the deployment key can encrypt the stored secrets.
pub(crate) const LEVEL_OF_KEYED_SEAL: u16 = 13;

/// The format level from which a writer asks the disks of other nodes to keep its unfinished chunks open.
pub(crate) const LEVEL_OF_KEPT_CHUNKS: u16 = 13;
/// A node that supports this format level is told about the uploads that would fail without it, also before
/// the deployment has reached the level.
pub(crate) const LEVEL_OF_NEEDED_NODES: u16 = 13;

/// The feature of setting notifications aside: their rows, and the request that resends or discards them.
pub(crate) const SET_ASIDE_EVENTS: Feature = Feature::since(12, "setting events aside");

/// Covers the request that lists the renames which a partition remembers.
pub(crate) const LISTED_RENAMES: Feature =
    Feature::since(12, "finding the objects that clients have renamed");

/// Covers the mark in the record of an upload that got its data key late, and the requests about such a key.
pub(crate) const LATE_KEYS: Feature = Feature::since(
    13,
    "a multipart copy of an encrypted object without x-amz-server-side-encryption (aws s3 cp --sse AES256)",
);

impl Feature {
    const fn since(level: u16, name: &'static str) -> Feature {
        assert!(level <= LEVEL_NEWEST);
        Feature { level, name }
    }

    /// Fails with `Conflict` while the deployment's format level is too low for this feature. The message
    /// explains how to upgrade.
    pub(crate) fn check(&self, topology: &TopologyJson) -> Result<(), ObjectError> {
        if topology.level >= self.level {
            return Ok(());
        }
        Err(ObjectError::Conflict(format!(
            "{} needs format level {}, and the deployment has level {}: when all nodes and gateways run this version, run `bucketsctl \
             upgrade finish`",
            self.name, self.level, topology.level
        )))
    }
}
