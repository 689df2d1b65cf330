//! Features that may be stored or sent only from a certain format level on.
//!
//! What must hold: code that writes a record of such a feature first checks the format level, with
//! [`Feature::check`] or against one of the `LEVEL_OF_*` constants. The format level never decreases, so one
//! check is enough.

use crate::api::ObjectError;
use buckets_ring::format::LEVEL_OF_FAST_DEVICES;
use buckets_ring::topology::LEVEL_OF_SPLITS;
use buckets_ring::topology::{LEVEL_NEWEST, LEVEL_OF_ROOT_COPIES, TopologyJson};

/// A feature whose data cannot be read by builds of an earlier format level. docs/formats.md lists what each
/// level adds.
pub(crate) struct Feature {
    level: u16,
    /// The name of the feature, worded as the subject of the error message "... needs format level N".
    name: &'static str,
}

pub(crate) const REPLACED_KEY: Feature = Feature::since(2, "replacing the deployment's key");

pub(crate) const REPLACED_SECRET: Feature = Feature::since(12, "replacing the secret with one command");

pub(crate) const RESTORE_AS_NEW: Feature = Feature::since(12, "a restore with --replace or --to");

pub(crate) const LOST_KEY: Feature = Feature::since(8, "setting aside the deployment's key");

pub(crate) const LOST_PARTITIONS: Feature = Feature::since(LEVEL_OF_SPLITS, "giving up lost partitions");

pub(crate) const LOST_BODIES: Feature =
    Feature::since(LEVEL_OF_ROOT_COPIES, "naming the objects whose bodies are lost");

pub(crate) const FAST_DEVICE: Feature = Feature::since(LEVEL_OF_FAST_DEVICES, "a disk with a fast device");

/// The format level from which records can borrow parts from other records.
pub(crate) const LEVEL_OF_SHARING: u16 = 5;

pub(crate) const SHARING: Feature = Feature::since(LEVEL_OF_SHARING, "a snapshot, a fork or deduplication");

pub(crate) const REMOTES: Feature =
    Feature::since(LEVEL_OF_SHARING, "a tier, a gateway bucket or a live migration");

pub(crate) const SITES: Feature = Feature::since(6, "being one of several sites");

pub(crate) const STORED_TARGETS: Feature =
    Feature::since(6, "a target of replication that is not in the configuration");

/// Covers the event kind `ToReplicate` and the write condition `IfNewest`, which earlier builds cannot read.
pub(crate) const ORDERED_REPLICATION: Feature = Feature::since(6, "replicating existing objects in order");

/// Covers the events and queued changes that describe how an object lock has changed.
pub(crate) const LOCK_EDITS: Feature = Feature::since(10, "replicating changes of locks");

/// Covers objects in the internal bucket of the Iceberg catalogs. Earlier builds would treat them as objects
/// of a removed bucket.
pub(crate) const CATALOGS: Feature = Feature::since(10, "an Iceberg catalog");

/// The format level from which a partition stores how far its lock clock was behind at the time of a write.
/// The lock clock determines when locks and objects expire.
pub(crate) const LEVEL_OF_LAGS: u16 = 10;

/// The format level from which chunks have checksums for the slices of their blocks.
pub(crate) const LEVEL_OF_SLICES: u16 = 10;

/// The format level from which a partition stores the forward jumps of its date.
pub(crate) const LEVEL_OF_JUMPS: u16 = 12;

/// The format level from which the whiteout of a migrated key holds its [`super::manifest::Baseline`].
pub(crate) const LEVEL_OF_BASELINES: u16 = 12;

/// The feature of setting notifications aside: their rows, and the request that resends or discards them.
pub(crate) const SET_ASIDE_EVENTS: Feature = Feature::since(12, "setting events aside");

/// Covers the request that lists the renames which a partition remembers.
pub(crate) const LISTED_RENAMES: Feature =
    Feature::since(12, "finding the objects that clients have renamed");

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
