//! The progress of a command, which another thread displays.

use crate::locked;
use rustic_core::{ProgressBars, ProgressType, RusticProgress};
use std::sync::{Arc, Mutex};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The name of the current phase, such as `copying`.
    pub phase: &'static str,
    pub versions: u64,
    /// The bytes of the bodies or files that were read so far in this phase.
    pub bytes: u64,
    /// The expected total of bytes for this phase, or 0 if it is unknown.
    pub bytes_total: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Figures>>);

impl Progress {
    pub fn figures(&self) -> Figures {
        locked(&self.0).clone()
    }

    pub(crate) fn begin(&self, phase: &'static str, bytes_total: u64) {
        *locked(&self.0) = Figures { phase, bytes_total, ..Figures::default() };
    }

    pub(crate) fn add_versions(&self, count: u64) {
        locked(&self.0).versions += count;
    }

    pub(crate) fn add_bytes(&self, count: u64) {
        locked(&self.0).bytes += count;
    }
}

/// Tracks the progress of the two long steps of `rustic_core` that this crate cannot count itself: reading
/// pack data and repacking.
#[derive(Debug)]
pub(crate) struct LibraryProgress(pub(crate) Progress);

impl ProgressBars for LibraryProgress {
    fn progress(&self, _: ProgressType, step: &str) -> rustic_core::Progress {
        match step {
            "reading pack data..." | "repacking..." => {
                rustic_core::Progress::new(LibraryProgress(self.0.clone()))
            }
            _ => rustic_core::Progress::hidden(),
        }
    }
}

impl RusticProgress for LibraryProgress {
    fn is_hidden(&self) -> bool {
        false
    }

    fn set_length(&self, bytes: u64) {
        locked(&self.0.0).bytes_total = bytes;
    }

    fn set_title(&self, _: &str) {}

    fn inc(&self, bytes: u64) {
        self.0.add_bytes(bytes);
    }

    fn finish(&self) {}
}
