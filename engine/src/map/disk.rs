//! A disk, as all cores of a node see it.

use super::{DiskIndex, NodeIndex};
use buckets_ring::id::DiskUuid;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

/// The state of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskState {
    /// Not opened yet.
    Starting,
    /// In service.
    InService,
    /// Not found, refused, or cannot be opened.
    Absent,
    /// A write or flush failed; the disk is opened again after a pause.
    Fenced,
    /// The disk is damaged, or is an old copy of itself. Its chunks can be read, with their checksums
    /// verified, but nothing is written to the disk and its replicas are stopped. It must be repaired or
    /// replaced.
    ReadOnly,
    /// The disk is in service, but its chunk table was damaged. Any of its chunks may be missing until all
    /// are rebuilt.
    Rebuilding,
}

impl DiskState {
    const ALL: [DiskState; 6] = [
        DiskState::Starting,
        DiskState::InService,
        DiskState::Absent,
        DiskState::Fenced,
        DiskState::ReadOnly,
        DiskState::Rebuilding,
    ];

    /// Returns whether a disk in this state accepts reads and writes.
    pub fn is_in_service(self) -> bool {
        matches!(self, DiskState::InService | DiskState::Rebuilding)
    }

    /// The code in wire messages.
    pub(crate) fn number(self) -> u8 {
        self as u8
    }

    pub(crate) fn from_number(number: u8) -> Option<DiskState> {
        DiskState::ALL.get(usize::from(number)).copied()
    }
}

/// A disk of the topology.
pub struct MappedDisk {
    /// The UUID of the disk.
    pub uuid: DiskUuid,
    /// The path of the disk on its node, from the configuration or else from the topology.
    pub path: PathBuf,
    /// The node that the disk belongs to.
    pub node: NodeIndex,
    /// The position of the disk among the disks of its node.
    pub ordinal: u16,
    /// The number of the disk's erasure set, counted over all pools.
    pub set: u16,
    /// False if the disk belongs to this node and was not found when the process started. Such a disk is
    /// opened once it is found. True for all other disks.
    pub is_member: bool,
    /// Whether the disk was added while this process was running: see [`MappedDisk::is_new`].
    pub(super) is_new: bool,
    pub(super) state: AtomicU8,
    pub(super) reason: Mutex<String>,
    /// A note that is appended to `reason` while there is an empty directory in place of the disk.
    pub(super) empty_note: Mutex<Option<String>>,
    /// Whether the disk was removed from the deployment.
    pub(super) is_removed: AtomicBool,
    /// Whether the disk was declared lost.
    pub(super) is_lost: AtomicBool,
    pub(super) is_nearly_full: AtomicBool,
    /// How often this process has opened the disk. Work that refers to one opening records this number, to
    /// detect that the disk was reopened meanwhile.
    pub(crate) openings: AtomicU64,
    /// See [`MappedDisk::interruptions`].
    pub(super) interruptions: AtomicU64,
    /// How often any core has encountered damaged rows on the disk since the disk's own core last collected
    /// this count.
    pub(crate) row_errors: AtomicU64,
    /// The generation of the topology in which an operator has permitted removing the disk despite its
    /// damaged chunks, or 0 if there is no such permission.
    pub(crate) loss_accepted_in: AtomicU64,
}

/// Identifies the period from one opening of a local disk until the next. State that the disk has only in
/// memory is lost between openings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskOpening {
    pub(crate) disk: DiskIndex,
    /// How often the disk has been opened.
    pub(super) number: u64,
}

impl MappedDisk {
    /// Returns whether the disk was removed from the deployment, after being emptied or declared lost.
    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Acquire)
    }

    /// Returns whether the disk was declared lost and has not returned. The replicas of a lost disk do not
    /// count as voters.
    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Acquire)
    }

    /// Returns whether the disk is nearly full. That is the case from when less than 10% of the disk is free
    /// until 12.5% is free again.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.is_nearly_full.load(Ordering::Acquire)
    }

    pub(crate) fn set_nearly_full(&self, is_nearly_full: bool) {
        self.is_nearly_full.store(is_nearly_full, Ordering::Release);
    }

    /// Returns whether the disk was added while this process was running, in which case its core has to open
    /// it.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the current state of the disk.
    pub fn state(&self) -> DiskState {
        DiskState::from_number(self.state.load(Ordering::Acquire)).unwrap_or(DiskState::ReadOnly)
    }

    /// Returns the explanation of the disk's current state for operators. The text is empty if the state is
    /// `InService`.
    pub fn reason(&self) -> String {
        let reason = self.reason.lock().map(|reason| reason.clone()).unwrap_or_default();
        match self.empty_note.lock().as_deref() {
            Ok(Some(note)) if self.state() == DiskState::Absent => format!("{reason}; {note}"),
            _ => reason,
        }
    }

    /// Sets the state of the disk. For a disk of this node, only the core that owns the disk may call this,
    /// apart from simulations that do not open all disks. For a disk of another node, core 0 sets the state
    /// that the other node reports.
    pub fn set_state(&self, state: DiskState, reason: &str) {
        if let Ok(mut held) = self.reason.lock() {
            reason.clone_into(&mut held);
        }
        if !state.is_in_service() {
            self.note_interruption();
        }
        self.state.store(state as u8, Ordering::Release);
    }

    /// Returns a number that grows whenever the disk may have lost its unfinished chunks: the disk was out of
    /// service, or its node was unreachable or has restarted.
    pub(crate) fn interruptions(&self) -> u64 {
        self.interruptions.load(Ordering::Acquire)
    }

    pub(crate) fn note_interruption(&self) {
        self.interruptions.fetch_add(1, Ordering::AcqRel);
    }
}
