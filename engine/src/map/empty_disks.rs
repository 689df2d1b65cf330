//! Tracks the disks of this node that have an empty directory in their place. The program that embeds the
//! engine finds these directories and formats them. The engine decides when formatting is permitted
//! ([`crate::disks::admission`]).
//!
//! Other nodes learn of an empty disk from its `reason` text, which heartbeats carry.

use super::{DiskIndex, DiskState, MappedDisk, NodeMap};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// Text that the [`MappedDisk::reason`] of an empty disk contains. Nodes of other versions look for these
/// exact words.
pub const EMPTY_DISK_REASON: &str = "it is empty and waits to be admitted";

#[derive(Default)]
pub(super) struct Admissions {
    is_automatic: AtomicBool,
    /// The disks that may be formatted now.
    granted: Mutex<Vec<DiskIndex>>,
}

impl MappedDisk {
    /// Records whether there is an empty directory in the place of this disk of this node.
    pub fn set_empty(&self, is_empty: bool) {
        if let Ok(mut note) = self.empty_note.lock()
            && note.is_some() != is_empty
        {
            *note = is_empty.then(|| EMPTY_DISK_REASON.to_owned());
        }
    }

    /// Adds `why` to the note that explains to operators why an empty disk is not in use yet. Does nothing
    /// unless the disk is marked as empty.
    pub fn explain_wait(&self, why: &str) {
        if let Ok(Some(note)) = self.empty_note.lock().as_deref_mut() {
            *note = format!("{EMPTY_DISK_REASON}: {why}");
        }
    }

    /// Returns whether the disk's node has an empty directory in place of the disk.
    pub fn awaits_admission(&self) -> bool {
        self.state() == DiskState::Absent && self.reason().contains(EMPTY_DISK_REASON)
    }
}

impl NodeMap {
    /// Lets this node decide without an operator that its empty directories may be formatted as replacement
    /// disks. Call it before the cores start.
    pub fn admit_automatically(&self) {
        self.admissions.is_automatic.store(true, Ordering::Release);
    }

    pub(crate) fn admits_automatically(&self) -> bool {
        self.admissions.is_automatic.load(Ordering::Acquire)
    }

    pub(crate) fn admit(&self, disks: Vec<DiskIndex>) {
        if let Ok(mut granted) = self.admissions.granted.lock() {
            *granted = disks;
        }
    }

    /// Returns the disks whose empty directories were approved for formatting since the last call. The caller
    /// formats these directories as replacements, if they are still empty.
    pub fn take_admitted(&self) -> Vec<DiskIndex> {
        self.admissions.granted.lock().map(|mut granted| std::mem::take(&mut *granted)).unwrap_or_default()
    }
}
