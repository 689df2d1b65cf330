//! Injects the simulator's kinds of disk faults on a real node, for tests of the whole daemon.
//!
//! What must hold:
//! - If no faults were ever set, the only cost for a read, write or flush is checking an `Option`.
//! - Faults affect operations on file content (reads, writes, flushes), never operations on file names.

use super::core::Core;
use crate::{DiskFaults, Fault};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The injected faults, keyed by directory. `None` until `set_disk_faults` is first called.
static FAULTS: Mutex<Option<BTreeMap<PathBuf, DiskFaults>>> = Mutex::new(None);

/// Sets the faults of all files below the given directories, and clears the faults of all other files. Has no
/// effect on files that were opened before the first call.
pub fn set_disk_faults(faults: BTreeMap<PathBuf, DiskFaults>) {
    *FAULTS.lock().unwrap_or_else(PoisonError::into_inner) = Some(faults);
}

/// The faults of a file or directory.
pub(super) fn faults_of(path: &Path) -> DiskFaults {
    let faults = FAULTS.lock().unwrap_or_else(PoisonError::into_inner);
    let of_directory = faults.iter().flatten().find(|(directory, _)| path.starts_with(directory));
    of_directory.map(|(_, faults)| *faults).unwrap_or_default()
}

/// Injects faults into the operations of one file.
pub(super) struct FaultInjector {
    core: Rc<Core>,
    path: PathBuf,
}

impl FaultInjector {
    /// Creates an injector for the file at `path`. Returns `None` if no faults were ever set.
    pub(super) fn new(core: &Rc<Core>, path: &Path) -> Option<FaultInjector> {
        let faults = FAULTS.lock().unwrap_or_else(PoisonError::into_inner);
        faults.is_some().then(|| FaultInjector { core: core.clone(), path: path.to_owned() })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn faults(&self) -> DiskFaults {
        faults_of(&self.path)
    }

    /// Whether the disk is set to appear full, so that none of its files can grow.
    pub(super) fn is_disk_full(&self) -> bool {
        self.faults().full
    }

    /// Decides at random, with the configured probability, whether to inject `fault` into the current
    /// operation.
    pub(super) fn has_fault(&self, fault: Fault) -> bool {
        let per_million = u64::from(self.faults().per_million(fault));
        per_million > 0 && self.core.random_u64() % 1_000_000 < per_million
    }

    /// Returns EIO if `fault` is randomly chosen for the current operation.
    pub(super) fn check(&self, fault: Fault) -> io::Result<()> {
        if self.has_fault(fault) { Err(io::Error::from_raw_os_error(libc::EIO)) } else { Ok(()) }
    }

    /// Sleeps for the flush delay that is configured for this file's disk, if any.
    pub(super) async fn delay_flush(&self) {
        let delay = Duration::from_millis(self.faults().flush_delay_ms.into());
        if !delay.is_zero() {
            self.core.timers.sleep(delay).await;
        }
    }

    /// Runs `work`, and then sleeps for the extra time that the disk's `slow_factor` and `delay_ms` specify.
    pub(super) async fn slowed<T>(&self, work: impl Future<Output = T>) -> T {
        let began = std::time::Instant::now();
        let done = work.await;
        let DiskFaults { slow_factor, delay_ms, .. } = self.faults();
        let longer = began.elapsed() * slow_factor.saturating_sub(1) + Duration::from_millis(delay_ms.into());
        if !longer.is_zero() {
            self.core.timers.sleep(longer).await;
        }
        done
    }
}
